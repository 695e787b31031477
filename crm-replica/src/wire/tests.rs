//! Tests that messages come back as they were sent, and that no bytes make the decoder panic.

use super::*;
use proptest::prelude::*;

fn round(msg: &Msg<Vec<u8>>) -> Result<Msg<Vec<u8>>, Bad> {
    let frame = encode(msg, |d| d.as_slice());
    let head = Head::parse(&frame.head)?;
    if head.carries_data() {
        head.with_data(frame.body.to_vec(), |d| d)
    } else {
        head.decode(&frame.body)
    }
}

fn any_hello() -> impl Strategy<Value = Box<Hello>> {
    let lists = (
        proptest::collection::vec(any::<u64>(), 0..=8),
        proptest::collection::vec(any::<u64>(), 0..=32),
    );
    let node = || proptest::option::of(0u8..8);
    (any::<[u64; 4]>(), 0u8..5, any::<[bool; 3]>(), node(), node(), lists).prop_map(
        |(n, d, f, sees_primary, target_of, (bitmap, history))| {
            Box::new(Hello {
                index: ReplicaId(1),
                size: n[0],
                day0: Generation(n[1]),
                current: Generation(n[2]),
                goal: Generation(n[3]),
                base: Generation(n[1]),
                bitmap: bitmap.into_iter().map(Generation).collect(),
                history: history.into_iter().map(Generation).collect(),
                disk: disk(d).unwrap(),
                primary: f[0],
                crashed: f[1],
                discard: f[2],
                sees_primary: sees_primary.map(ReplicaId),
                target_of: target_of.map(ReplicaId),
                trail: f[0].then(|| {
                    let (floors, ends) = ([n[3]; 8], vec![(Generation(n[0]), n[1])]);
                    let progress =
                        Progress { checkpoint: n[0], confirmed: n[1], filled: n[2], floors, ends };
                    Trail {
                        progress,
                        copy: n[2],
                        offer: n[3],
                        unbroken: f[1],
                        in_doubt: f[2],
                        far: n[0] % 2 == 0,
                    }
                }),
            })
        },
    )
}

#[expect(clippy::too_many_lines, reason = "one table")]
fn any_msg() -> impl Strategy<Value = Msg<Vec<u8>>> {
    let runs = || proptest::collection::vec(any::<(u64, u64)>(), 0..20);
    let extents = || proptest::collection::vec(any::<u32>(), 0..20);
    let data = || (1usize..4, any::<u8>()).prop_map(|(n, b)| vec![b; n * 512]);
    prop_oneof![
        Just(Msg::Ping),
        Just(Msg::SyncStart),
        Just(Msg::SyncStarted),
        Just(Msg::SyncDoneAck),
        any_hello().prop_map(Msg::Hello),
        (runs(), any::<bool>()).prop_map(|(runs, last)| Msg::Bits { runs, last }),
        any::<bool>().prop_map(|target| Msg::Ready { target }),
        (any::<(u64, u64, u32, bool)>(), data()).prop_map(|((id, offset, mask, fua), data)| {
            Msg::Write { id: OpId(id), offset, len: number(data.len()), mask, data, fua }
        }),
        any::<(u64, u64, u64, u32)>().prop_map(|(id, offset, len, mask)| Msg::Zero {
            id: OpId(id),
            offset,
            len,
            mask
        }),
        any::<u64>().prop_map(|id| Msg::WriteAck { id: OpId(id) }),
        any::<u64>().prop_map(|id| Msg::Flush { id: RoundId(id) }),
        any::<u64>().prop_map(|id| Msg::FlushAck { id: RoundId(id) }),
        any::<u64>().prop_map(|id| Msg::SyncAck { id: OpId(id) }),
        (any::<(u64, u64)>(), data()).prop_map(|((id, offset), data)| Msg::SyncData {
            id: OpId(id),
            offset,
            len: number(data.len()),
            data
        }),
        any::<(u64, u64, u64)>().prop_map(|(id, offset, len)| Msg::SyncZero {
            id: OpId(id),
            offset,
            len
        }),
        (any_hello(), any::<u32>()).prop_map(|(hello, full)| Msg::SyncDone { hello, full }),
        (0u8..5, any::<bool>(), proptest::option::of(0u8..8), any::<u64>()).prop_map(
            |(d, primary, sees_primary, current)| Msg::State {
                disk: disk(d).unwrap(),
                primary,
                sees_primary: sees_primary.map(ReplicaId),
                current: Generation(current)
            }
        ),
        any::<(u64, u64, u32)>().prop_map(|(id, generation, behind)| Msg::NewGen {
            id: RoundId(id),
            generation: Generation(generation),
            behind
        }),
        any::<u64>().prop_map(|id| Msg::GenAck { id: RoundId(id) }),
        (any::<u8>(), runs())
            .prop_map(|(peer, runs)| Msg::OutOfSync { peer: ReplicaId(peer), runs }),
        (extents(), any::<u32>()).prop_map(|(extents, mask)| Msg::Cold { extents, mask }),
        any::<u32>().prop_map(|mask| Msg::InSync { mask }),
        any::<u64>().prop_map(|id| Msg::PromoteAsk { id: RoundId(id) }),
        (any::<u64>(), any::<bool>(), extents()).prop_map(|(id, ok, hot)| Msg::PromoteAns {
            id: RoundId(id),
            ok,
            hot
        }),
        any::<bool>().prop_map(|ok| Msg::PromoteDone { ok }),
        Just(Msg::Leave),
        any::<[u64; 3]>().prop_map(|[id, offset, len]| Msg::ReadAsk { id: OpId(id), offset, len }),
        (any::<u64>(), data()).prop_map(|(id, data)| Msg::ReadData { id: OpId(id), data }),
        any::<u64>().prop_map(|id| Msg::ReadZero { id: OpId(id) }),
        any::<u64>().prop_map(|id| Msg::ReadFail { id: OpId(id) }),
        any::<[u64; 3]>().prop_map(|[id, offset, len]| Msg::SumAsk { id: OpId(id), offset, len }),
        (any::<u64>(), extents()).prop_map(|(id, sums)| Msg::Sums { id: OpId(id), sums }),
        any::<[u64; 2]>().prop_map(|[offset, len]| Msg::Repair { offset, len }),
        any::<(u64, u64, u64, u32)>().prop_map(|(id, offset, len, mask)| Msg::Trim {
            id: OpId(id),
            offset,
            len,
            mask
        }),
        (any::<(u64, u64, u32)>(), proptest::option::of(data())).prop_map(
            |((id, offset, mask), data)| {
                let len = data.as_ref().map_or(1 << 30, |data| number(data.len()));
                Msg::Fill { id: OpId(id), offset, len, mask, data }
            }
        ),
        any::<[u64; 2]>().prop_map(|[id, offset]| Msg::SyncLost { id: OpId(id), offset }),
        any::<[u64; 3]>().prop_map(|[id, number, filled]| Msg::Checkpoint {
            id: RoundId(id),
            number,
            filled
        }),
        any::<[u64; 2]>().prop_map(|[id, before]| Msg::CheckpointAck { id: RoundId(id), before }),
        any::<([u64; 3], u32)>().prop_map(|([number, confirmed, filled], mask)| {
            Msg::Confirmed { number, confirmed, filled, mask }
        }),
        any::<u64>().prop_map(|size| Msg::Grown { size }),
        (any::<u64>(), 1u32.., 1u32..).prop_map(|(id, is, hint)| {
            let damaged = Checked::Damaged { is: None, expected: Some(hint) };
            let blocks = vec![
                Checked::Good(is),
                Checked::Unknown(is),
                Checked::Suspect { is, hint },
                damaged,
            ];
            Msg::Checks { id: OpId(id), blocks }
        }),
        (any::<u64>(), extents()).prop_map(|(offset, sums)| Msg::Certify { offset, sums }),
    ]
}

/// Returns a header with valid checksums for any content, as a peer with the key could send it
/// on purpose or because of a bug.
fn sealed(kind: u8, flags: u8, numbers: (u64, u64, u64, u32), body: &[u8]) -> [u8; HEAD] {
    let (id, offset, len, mask) = numbers;
    let body_crc = crc32c::crc32c(body);
    let body = u32::try_from(body.len()).unwrap();
    Head { kind, flags, id, offset, len, mask, body, body_crc }.bytes()
}

proptest! {
    #[test]
    fn whatever_a_peer_seals_is_refused_or_is_a_message_that_comes_back(
        (kind, flags, numbers) in (0u8..44, any::<u8>(), any::<(u64, u64, u64, u32)>()),
        counts in proptest::collection::vec(prop_oneof![0u32..9, any::<u32>()], 0..3),
        rest in proptest::collection::vec(prop_oneof![0u8..9, any::<u8>()], 0..200),
    ) {
        let mut body: Vec<u8> = counts.iter().flat_map(|count| count.to_le_bytes()).collect();
        body.extend(rest);
        let head = Head::parse(&sealed(kind, flags, numbers, &body))?;
        let msg = if head.carries_data() {
            head.with_data(body.clone(), |d| d)
        } else {
            head.decode(&body)
        };
        if let Ok(msg) = msg {
            prop_assert_eq!(round(&msg), Ok(msg));
        }
    }

    #[test]
    fn a_header_of_any_bytes_asks_for_no_more_than_the_longest_body(
        mut raw in any::<[[u8; 16]; 3]>(),
        body: u32,
    ) {
        raw[0][..4].copy_from_slice(&MAGIC.to_le_bytes());
        raw[2][4..8].copy_from_slice(&body.to_le_bytes());
        let mut raw: [u8; HEAD] = raw.as_flattened().try_into().unwrap();
        let sum = crc32c::crc32c(&raw[..44]);
        raw[44..].copy_from_slice(&sum.to_le_bytes());
        match Head::parse(&raw) {
            Ok(head) => prop_assert!(head.body_len() <= index(u64::from(MOST_BODY))),
            Err(refused) => prop_assert_eq!(refused, Bad::Length(body)),
        }
    }

    #[test]
    fn every_message_comes_back(msg in any_msg()) {
        prop_assert_eq!(round(&msg), Ok(msg));
    }

    #[test]
    fn damage_is_always_noticed(msg in any_msg(), at: usize, bit in 0u8..8) {
        let frame = encode(&msg, |d| d.as_slice());
        let mut all = frame.head.to_vec();
        all.extend_from_slice(&frame.body);
        let at = at % all.len();
        all[at] ^= 1 << bit;
        let mut raw = [0; HEAD];
        raw.copy_from_slice(&all[..HEAD]);
        let result = Head::parse(&raw).and_then(|h| if h.carries_data() { h.with_data(all[HEAD..].to_vec(), |d| d) } else { h.decode(&all[HEAD..]) });
        prop_assert!(result.is_err());
    }

    #[test]
    fn garbage_never_panics(kind: u8, mut head: [u8; HEAD], body in proptest::collection::vec(any::<u8>(), 0..400)) {
        let _ = Head::parse(&head);
        head[..4].copy_from_slice(&MAGIC.to_le_bytes());
        head[4] = kind % 44;
        head[36..40].copy_from_slice(&u32::try_from(body.len()).unwrap().to_le_bytes());
        head[40..44].copy_from_slice(&crc32c::crc32c(&body).to_le_bytes());
        let crc = crc32c::crc32c(&head[..44]);
        head[44..].copy_from_slice(&crc.to_le_bytes());
        let head = Head::parse(&head).unwrap();
        let _ = head.decode::<Vec<u8>>(&body);
        let _ = head.with_data(body, |d| d);
    }
}
