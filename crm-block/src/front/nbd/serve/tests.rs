//! Tests the NBD server from the client's side.

use super::super::super::MemTarget;
use super::super::in_flight::REPLY_MAGIC;
use super::super::request::REQUEST_MAGIC;
use super::*;
use std::io::{Read, Write};
use std::sync::Mutex;

fn export(target: Arc<dyn Target>, in_flight: &Arc<InFlight>) -> Export {
    Export { lane: Lane::of("v"), size_bytes: 1 << 20, target, in_flight: Arc::clone(in_flight) }
}

fn request(command: u16, flags: u16, offset: u64, len: u32) -> Vec<u8> {
    let mut bytes = REQUEST_MAGIC.to_be_bytes().to_vec();
    bytes.extend(flags.to_be_bytes());
    bytes.extend(command.to_be_bytes());
    bytes.extend([9; 8]);
    bytes.extend(offset.to_be_bytes());
    bytes.extend(len.to_be_bytes());
    bytes
}

fn error_of(client: &mut UnixStream) -> u32 {
    let mut head = [0; 16];
    client.read_exact(&mut head).unwrap();
    assert_eq!(head[..4], REPLY_MAGIC.to_be_bytes());
    assert_eq!(head[8..], [9; 8]);
    u32::from_be_bytes(head[4..8].try_into().unwrap())
}

#[test]
fn written_bytes_come_back_and_out_of_range_is_refused() {
    let (mut client, server) = UnixStream::pair().unwrap();
    let thread = std::thread::spawn(move || {
        let target = Arc::new(MemTarget::new(1 << 20).unwrap());
        serve(&server, export(target, &Arc::default())).unwrap()
    });
    client.write_all(&request(1, FLAG_FUA, 4096, 4096)).unwrap();
    client.write_all(&[5; 4096]).unwrap();
    assert_eq!(error_of(&mut client), 0);
    client.write_all(&request(0, 0, 4096, 4096)).unwrap();
    assert_eq!(error_of(&mut client), 0);
    let mut back = [0; 4096];
    client.read_exact(&mut back).unwrap();
    assert!(back == [5; 4096]);
    client.write_all(&request(0, 0, 1 << 20, 4096)).unwrap();
    assert_eq!(error_of(&mut client), ENOSPC.cast_unsigned());
    client.write_all(&request(6, 0, 0, 8192)).unwrap();
    assert_eq!(error_of(&mut client), 0);
    client.write_all(&request(3, 0, 0, 0)).unwrap();
    assert_eq!(error_of(&mut client), 0);
    client.write_all(&request(2, 0, 0, 0)).unwrap();
    assert_eq!(thread.join().unwrap(), End::Disconnect);
}

#[test]
fn a_read_before_a_disconnect_is_answered_whole() {
    let (mut client, server) = UnixStream::pair().unwrap();
    let target = Arc::new(MemTarget::new(1 << 20).unwrap());
    let thread = std::thread::spawn(move || serve(&server, export(target, &Arc::default())));
    client
        .write_all(&[request(READ, 0, 0, 1 << 20), request(DISCONNECT, 0, 0, 0)].concat())
        .unwrap();
    assert_eq!(error_of(&mut client), 0);
    client.read_exact(&mut vec![0; 1 << 20]).unwrap();
    assert_eq!(thread.join().unwrap().unwrap(), End::Disconnect);
}

proptest::proptest! {
    #![proptest_config(proptest::prelude::ProptestConfig { failure_persistence: None, ..Default::default() })]
    #[test]
    fn whatever_a_user_sends_after_the_handshake_ends_the_connection_at_worst(
        words in proptest::collection::vec(
            (0u16..9, 0u16..4, 0u64..3 << 19, 0u32..3 << 12, proptest::prelude::any::<bool>()),
            0..6,
        ),
        rest in proptest::collection::vec(proptest::prelude::any::<u8>(), 0..60),
    ) {
        let (mut client, server) = UnixStream::pair().unwrap();
        let mut said = Vec::new();
        for (command, flags, offset, len, whole) in words {
            let (offset, len) =
                if whole { (offset & !511, len & !511) } else { (offset, len) };
            said.extend(request(command, flags, offset, len));
            if command == 1 {
                said.extend(vec![3; usize::try_from(len).unwrap()]);
            }
        }
        said.extend(rest);
        let reader = client.try_clone().unwrap();
        // Read the answers, or the server waits for room.
        let listening = std::thread::spawn(move || io::copy(&mut &reader, &mut io::sink()));
        let serving = std::thread::spawn(move || {
            let target = Arc::new(MemTarget::new(1 << 20).unwrap());
serve(&server, export(target, &Arc::default())).unwrap()
        });
        drop(client.write_all(&said));
        // The server may have closed the connection before everything was sent.
        drop(client.shutdown(std::net::Shutdown::Write));
        serving.join().unwrap();
        drop(listening.join().unwrap());
    }
}

/// A volume that keeps its requests until the test completes them.
#[derive(Default)]
struct Slow(Mutex<Vec<(Io, Completion)>>);

impl Slow {
    fn take(&self) -> Vec<(Io, Completion)> {
        std::mem::take(&mut *self.0.lock().unwrap())
    }
}

impl Target for Slow {
    fn submit(&self, io: Io, done: Completion) {
        self.0.lock().unwrap().push((io, done));
    }

    fn size_bytes(&self) -> u64 {
        1 << 20
    }
}

/// Makes the cookie of a request from its tag and how often the kernel has sent it.
type Layout = fn(u32, u32) -> [u8; 8];

fn number(count: u32, tag: u32) -> u64 {
    u64::from(count) << 32 | u64::from(tag)
}

/// Linux before 6.5 sends the number in its own byte order, later ones in the network's.
const LAYOUTS: [Layout; 2] =
    [|count, tag| number(count, tag).to_ne_bytes(), |count, tag| number(count, tag).to_be_bytes()];

/// A connection from the kernel to a volume that replies when the test lets it.
struct Kernel {
    client: UnixStream,
    /// Keeps the connection open for the replies.
    _server: UnixStream,
}

impl Kernel {
    /// Sends `requests`, each with its cookie, and starts them.
    fn sends(slow: &Arc<Slow>, in_flight: &Arc<InFlight>, requests: &[([u8; 8], Vec<u8>)]) -> Self {
        let (mut client, server) = UnixStream::pair().unwrap();
        for (cookie, request) in requests {
            let mut request = request.clone();
            request[8..16].copy_from_slice(cookie);
            client.write_all(&request).unwrap();
        }
        client.shutdown(std::net::Shutdown::Write).unwrap();
        assert_eq!(serve(&server, export(Arc::clone(slow) as _, in_flight)).unwrap(), End::Broken);
        client.set_nonblocking(true).unwrap();
        Self { client, _server: server }
    }

    /// Returns the cookies of the replies that have arrived since the last call.
    fn answers(&mut self) -> Vec<[u8; 8]> {
        let mut bytes = Vec::new();
        let end = self.client.read_to_end(&mut bytes).unwrap_err();
        assert_eq!(end.kind(), io::ErrorKind::WouldBlock);
        let answers = bytes.chunks(16).map(|answer| {
            assert_eq!(answer[..8], [&REPLY_MAGIC.to_be_bytes()[..], &[0; 4]].concat());
            answer[8..].try_into().unwrap()
        });
        answers.collect()
    }
}

/// Makes a write of 4 KiB of `byte`.
fn write_of(offset: u64, byte: u8) -> Vec<u8> {
    let mut bytes = request(1, 0, offset, 4096);
    bytes.extend([byte; 4096]);
    bytes
}

#[test]
fn each_of_several_requests_in_flight_gets_its_own_answer() {
    for layout in LAYOUTS {
        let slow = Arc::<Slow>::default();
        // Every tag is sent for the first time, so the kernel's count is 1 for all.
        let requests: Vec<_> =
            (0..8u8).map(|i| (layout(1, i.into()), write_of(u64::from(i) * 4096, i))).collect();
        let mut kernel = Kernel::sends(&slow, &Arc::default(), &requests);
        let mut begun = slow.take();
        assert_eq!(begun.len(), 8);
        while let Some((io, done)) = begun.pop() {
            let Io::Write { offset, .. } = io else { panic!("{io:?}") };
            done(Ok(None));
            let asked = &requests[usize::try_from(offset / 4096).unwrap()];
            assert_eq!(kernel.answers(), [asked.0]);
        }
    }
}

#[test]
fn a_repeated_write_is_answered_for_itself_whatever_its_tag_is_now() {
    for layout in LAYOUTS {
        let (slow, in_flight) = (Arc::<Slow>::default(), Arc::default());
        let (a, b) = (write_of(0, 1), write_of(8192, 2));
        let first = [(layout(1, 0), a.clone()), (layout(1, 1), b.clone())];
        let mut old = Kernel::sends(&slow, &in_flight, &first);
        // The kernel assigns new tags when it repeats requests, and repeats them until it gets a
        // reply.
        let again = |count| [(layout(count, 1), a.clone()), (layout(count, 0), b.clone())];
        drop(Kernel::sends(&slow, &in_flight, &again(2)));
        let mut new = Kernel::sends(&slow, &in_flight, &again(3));
        let mut begun = slow.take();
        assert_eq!(begun.len(), 2, "a repeated write is not begun again");
        begun.remove(0).1(Ok(None));
        assert_eq!(new.answers(), [layout(3, 1)], "the first write alone is done");
        begun.remove(0).1(Ok(None));
        assert_eq!(new.answers(), [layout(3, 0)]);
        assert!(old.answers().is_empty());
    }
}

#[test]
fn repeated_writes_to_one_place_are_answered_when_their_own_bytes_are_written() {
    let (slow, in_flight) = (Arc::<Slow>::default(), Arc::default());
    let cookie = LAYOUTS[1];
    let first = [(cookie(1, 0), write_of(0, 1)), (cookie(1, 1), write_of(0, 2))];
    drop(Kernel::sends(&slow, &in_flight, &first));
    let again = [(cookie(2, 1), write_of(0, 2)), (cookie(2, 0), write_of(0, 1))];
    let mut new = Kernel::sends(&slow, &in_flight, &again);
    // The second write is the last one to its range, so its repetition joins it. The first one is
    // then written again after it.
    let mut begun = slow.take();
    let written: Vec<u8> = begun.iter().map(|(io, _)| byte_of(io)).collect();
    assert_eq!(written, [1, 2, 1]);
    begun.remove(0).1(Ok(None));
    assert!(new.answers().is_empty(), "the bytes that stand there now may be the other ones");
    begun.remove(0).1(Ok(None));
    assert_eq!(new.answers(), [cookie(2, 1)]);
    begun.remove(0).1(Ok(None));
    assert_eq!(new.answers(), [cookie(2, 0)]);
}

fn byte_of(io: &Io) -> u8 {
    let Io::Write { data, .. } = io else { panic!("{io:?}") };
    data[0]
}

#[test]
fn a_write_that_only_looks_like_one_in_work_is_written() {
    let (slow, in_flight) = (Arc::<Slow>::default(), Arc::default());
    let cookie = LAYOUTS[0];
    drop(Kernel::sends(&slow, &in_flight, &[(cookie(1, 0), write_of(0, 1))]));
    // Other bytes; other bytes around it; the same bytes after those; FUA; the same connection.
    let mut durable = write_of(0, 1);
    durable[5] = 1;
    let mut wide = request(1, 0, 0, 8192);
    wide.extend([7; 8192]);
    let others =
        [write_of(0, 3), wide, write_of(0, 1), durable.clone(), durable].map(|r| (cookie(1, 1), r));
    drop(Kernel::sends(&slow, &in_flight, &others));
    assert_eq!(slow.take().len(), 1 + others.len());
}

#[test]
fn reads_and_flushes_are_begun_again_because_a_write_may_have_ended_meanwhile() {
    let (slow, in_flight) = (Arc::<Slow>::default(), Arc::default());
    let asked = |count| {
        let cookie = LAYOUTS[0];
        [(cookie(count, 0), request(0, 0, 0, 4096)), (cookie(count, 1), request(3, 0, 0, 0))]
    };
    let mut old = Kernel::sends(&slow, &in_flight, &asked(1));
    let mut new = Kernel::sends(&slow, &in_flight, &asked(2));
    let mut begun = slow.take();
    assert_eq!(begun.len(), 4);
    begun.remove(1).1(Ok(None));
    assert_eq!((old.answers(), new.answers()), (vec![asked(1)[1].0], vec![]));
    begun.remove(2).1(Ok(None));
    assert_eq!(new.answers(), [asked(2)[1].0]);
}

#[test]
fn every_command_that_changes_bytes_carries_fua() {
    let cookie = LAYOUTS[1];
    for flags in [0, FLAG_FUA] {
        let mut write = request(WRITE, flags, 0, 4096);
        write.extend([1; 4096]);
        let others = [TRIM, WRITE_ZEROES].map(|command| request(command, flags, 8192, 4096));
        let slow = Arc::<Slow>::default();
        let requests = [write].into_iter().chain(others).map(|request| (cookie(1, 0), request));
        drop(Kernel::sends(&slow, &Arc::default(), &requests.collect::<Vec<_>>()));
        let durable = slow.take().into_iter().map(|(io, _)| match io {
            Io::Write { fua, .. } | Io::Discard { fua, .. } | Io::Zero { fua, .. } => fua,
            Io::Read { .. } | Io::Flush => panic!("{io:?}"),
        });
        assert_eq!(durable.collect::<Vec<_>>(), [flags == FLAG_FUA; 3]);
    }
}

#[test]
fn an_error_that_the_protocol_lacks_is_an_io_error() {
    let sent = |errno| code(&io::Error::from_raw_os_error(errno));
    assert_eq!([nix::libc::ENOTCONN, ENOSPC].map(sent), [EIO, ENOSPC]);
}
