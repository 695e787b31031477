//! Messages between replicas: a header of 48 bytes, then a body. Each of them has a crc32c. Numbers
//! are little endian.
//!
//! | offset | what |
//! |---|---|
//! | 0 | magic u32 |
//! | 4 | type u8 |
//! | 5 | flags u8 |
//! | 6 | zero u16 |
//! | 8 | id u64 |
//! | 16 | offset u64 |
//! | 24 | length u64 |
//! | 32 | mask u32 |
//! | 36 | bytes of the body u32 |
//! | 40 | crc32c of the body u32 |
//! | 44 | crc32c of bytes 0..44 u32 |
//!
//! The types from 33 on, and the trail at the end of a hello, go only to peers that have the
//! feature [`crate::Features::checkpoints`]. Flag 1 of a write (FUA) goes only to peers that have
//! [`crate::Features::fua`].

use crate::bitmap::{index, number};
use crate::checksums::Checked;
use crate::ids::{Generation, OpId, ReplicaId, RoundId};
use crate::lineage::{Disk, HISTORY, Hello, Trail};
use crate::meta::MOST_REPLICAS;
use crate::meta::NOBODY;
use crate::progress::{MOST_ENDS, Progress};
use std::borrow::Cow;

/// Size of a header in bytes.
pub const HEAD: usize = 48;
/// Maximum size of a body in bytes.
pub const MOST_BODY: u32 = 16 << 20;
/// Maximum number of runs in one message.
pub const MOST_RUNS: usize = 4096;
/// Maximum number of extents in one message: all of a volume of 8 TiB.
const MOST_EXTENTS: usize = 2 << 20;
const MAGIC: u32 = 0x314b_4c42;

/// A message. `D` is the payload of a write, which the caller that does the input and output holds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Msg<D> {
    /// Keeps the connection alive. The state machine ignores it.
    Ping,
    /// First message of both sides: the state that they compare.
    Hello(Box<Hello>),
    /// Blocks in which the two may differ, according to the sender.
    Bits {
        /// `(first, length)`.
        runs: Vec<(u64, u64)>,
        /// This is the last message of this kind in the handshake.
        last: bool,
    },
    /// The sender has stored what the handshake decided.
    Ready {
        /// The sender will be the target of a sync.
        target: bool,
    },
    /// A write of the application.
    Write {
        /// Id that the reply repeats.
        id: OpId,
        /// Byte offset.
        offset: u64,
        /// Length in bytes.
        len: u64,
        /// Mask of the replicas that get the write.
        mask: u32,
        /// Payload.
        data: D,
        /// The write must be durable before it is acknowledged.
        fua: bool,
    },
    /// The application writes zeroes.
    Zero {
        /// Id that the reply repeats.
        id: OpId,
        /// Byte offset.
        offset: u64,
        /// Length in bytes.
        len: u64,
        /// Mask of the replicas that get the write.
        mask: u32,
    },
    /// The write is on the disk of the sender (without FUA, maybe only in its cache).
    WriteAck {
        /// Id of the request.
        id: OpId,
    },
    /// Requests a flush of everything that was acknowledged.
    Flush {
        /// Id that the reply repeats.
        id: RoundId,
    },
    /// The flush is done.
    FlushAck {
        /// Id of the request.
        id: RoundId,
    },
    /// Data of a resync.
    SyncData {
        /// Id that the reply repeats.
        id: OpId,
        /// Byte offset.
        offset: u64,
        /// Length in bytes.
        len: u64,
        /// Payload.
        data: D,
    },
    /// A range of a resync that is zero.
    SyncZero {
        /// Id that the reply repeats.
        id: OpId,
        /// Byte offset.
        offset: u64,
        /// Length in bytes.
        len: u64,
    },
    /// The data of a resync is on the disk of the sender (maybe only in its cache).
    SyncAck {
        /// Id of the request.
        id: OpId,
    },
    /// The receiver has to become the target of a resync from the sender, on the same connection.
    SyncStart,
    /// The sender has stored that it is the target of a resync.
    SyncStarted,
    /// The resync has sent everything: the receiver takes over the generation and the history of
    /// the sender.
    SyncDone {
        /// State of the source.
        hello: Box<Hello>,
        /// Mask of the replicas that need a full copy, according to the source.
        full: u32,
    },
    /// The target has stored the end of the resync.
    SyncDoneAck,
    /// The state of the sender has changed.
    State {
        /// Its disk.
        disk: Disk,
        /// Whether it is primary.
        primary: bool,
        /// The primary that it is connected to.
        sees_primary: Option<ReplicaId>,
        /// Its generation.
        current: Generation,
    },
    /// The primary continues without `behind`, in a new generation.
    NewGen {
        /// Id that the reply repeats.
        id: RoundId,
        /// New generation.
        generation: Generation,
        /// Mask of the replicas that are left behind.
        behind: u32,
    },
    /// The new generation is stored.
    GenAck {
        /// Id of the request.
        id: RoundId,
    },
    /// Blocks that another replica may lack, according to the sender.
    OutOfSync {
        /// The replica.
        peer: ReplicaId,
        /// `(first, length)`.
        runs: Vec<(u64, u64)>,
    },
    /// Extents that are equal and flushed on all replicas in `mask`.
    Cold {
        /// Extents.
        extents: Vec<u32>,
        /// Mask of the replicas.
        mask: u32,
    },
    /// These replicas have every acknowledged write.
    InSync {
        /// Mask of the replicas.
        mask: u32,
    },
    /// Asks for permission to become primary.
    PromoteAsk {
        /// Id that the reply repeats.
        id: RoundId,
    },
    /// Reply to [`Msg::PromoteAsk`].
    PromoteAns {
        /// Id of the request.
        id: RoundId,
        /// Whether the permission is given.
        ok: bool,
        /// Extents in which the answering replica may differ from the asking one.
        hot: Vec<u32>,
    },
    /// The promotion has ended.
    PromoteDone {
        /// Whether the sender is primary now.
        ok: bool,
    },
    /// The sender detaches cleanly: all that it has acknowledged is durable.
    Leave,
    /// Requests a range that the primary cannot read from its own disk. Sent only to peers that
    /// support it ([`crate::Event::PeerUp`]).
    ReadAsk {
        /// Id that the reply repeats.
        id: OpId,
        /// Byte offset.
        offset: u64,
        /// Length in bytes.
        len: u64,
    },
    /// The data of the range.
    ReadData {
        /// Id of the request.
        id: OpId,
        /// Payload.
        data: D,
    },
    /// The range is zero.
    ReadZero {
        /// Id of the request.
        id: OpId,
    },
    /// The range cannot be read here either.
    ReadFail {
        /// Id of the request.
        id: OpId,
    },
    /// Requests the checksums of a range.
    SumAsk {
        /// Id that the reply repeats.
        id: OpId,
        /// Byte offset.
        offset: u64,
        /// Length in bytes.
        len: u64,
    },
    /// A checksum for each block; 0 = damaged. Empty = the sender cannot take part now.
    Sums {
        /// Id of the request.
        id: OpId,
        /// Checksums.
        sums: Vec<u32>,
    },
    /// The data of the receiver is wrong in this range. It has to read the range from the sender.
    Repair {
        /// Byte offset.
        offset: u64,
        /// Length in bytes.
        len: u64,
    },
    /// The application no longer needs a range. [`Msg::WriteAck`] answers it.
    Trim {
        /// Id that the reply repeats.
        id: OpId,
        /// Byte offset.
        offset: u64,
        /// Length in bytes.
        len: u64,
        /// Mask of the replicas that get the request.
        mask: u32,
    },
    /// The primary's content of space that a resize has added. [`Msg::WriteAck`] answers it.
    Fill {
        /// Id that the reply repeats.
        id: OpId,
        /// Byte offset.
        offset: u64,
        /// Length in bytes.
        len: u64,
        /// Mask of the replicas that get it.
        mask: u32,
        /// Payload; `None` = zeroes.
        data: Option<D>,
    },
    /// A block of a resync that no replica can supply. [`Msg::SyncAck`] answers it.
    SyncLost {
        /// Id that the reply repeats.
        id: OpId,
        /// Byte offset.
        offset: u64,
    },
    /// Requests to make all earlier writes durable, and then to store a checkpoint.
    Checkpoint {
        /// Id that the reply repeats.
        id: RoundId,
        /// Number of the checkpoint. 0 = the sender is not primary, and wants only the progress of
        /// its resync stored.
        number: u64,
        /// [`Progress::filled`] of the sender.
        filled: u64,
    },
    /// The checkpoint is stored.
    CheckpointAck {
        /// Id of the request.
        id: RoundId,
        /// The checkpoint that the sender had before.
        before: u64,
    },
    /// All replicas in `mask` have stored the last checkpoint.
    Confirmed {
        /// Number of the checkpoint.
        number: u64,
        /// [`Progress::confirmed`] of the sender.
        confirmed: u64,
        /// [`Progress::filled`] of the sender.
        filled: u64,
        /// Mask of the replicas.
        mask: u32,
    },
    /// The volume of the sender has grown.
    Grown {
        /// Size in bytes.
        size: u64,
    },
    /// Reply to [`Msg::SumAsk`]. Empty = the sender cannot take part now.
    Checks {
        /// Id of the request.
        id: OpId,
        /// The state of each block.
        blocks: Vec<Checked>,
    },
    /// A comparison has found these checksums to be right.
    Certify {
        /// Byte offset.
        offset: u64,
        /// A checksum for each block; 0 = none.
        sums: Vec<u32>,
    },
}

/// Why received bytes are refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Bad {
    /// The magic number is wrong.
    #[error("not a message of this protocol")]
    Magic,
    /// Damaged header.
    #[error("header checksum differs")]
    HeadSum,
    /// Damaged body.
    #[error("body checksum differs")]
    BodySum,
    /// Unknown type.
    #[error("unknown message type {0}")]
    Type(u8),
    /// Body too long.
    #[error("body of {0} bytes is too long")]
    Length(u32),
    /// The body does not fit the type.
    #[error("malformed body")]
    Body,
}

/// A decoded header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Head {
    kind: u8,
    flags: u8,
    id: u64,
    offset: u64,
    len: u64,
    mask: u32,
    body: u32,
    body_crc: u32,
}

/// An encoded message.
#[derive(Debug)]
pub struct Frame<'a> {
    /// Header.
    pub head: [u8; HEAD],
    /// Body.
    pub body: Cow<'a, [u8]>,
}

const WRITE: u8 = 4;
const SYNC_DATA: u8 = 9;
const READ_DATA: u8 = 27;
const FILL_DATA: u8 = 34;

impl Head {
    fn new(kind: u8) -> Self {
        Self { kind, flags: 0, id: 0, offset: 0, len: 0, mask: 0, body: 0, body_crc: 0 }
    }

    fn bytes(&self) -> [u8; HEAD] {
        let mut b = [0; HEAD];
        b[..4].copy_from_slice(&MAGIC.to_le_bytes());
        b[4] = self.kind;
        b[5] = self.flags;
        b[8..16].copy_from_slice(&self.id.to_le_bytes());
        b[16..24].copy_from_slice(&self.offset.to_le_bytes());
        b[24..32].copy_from_slice(&self.len.to_le_bytes());
        b[32..36].copy_from_slice(&self.mask.to_le_bytes());
        b[36..40].copy_from_slice(&self.body.to_le_bytes());
        b[40..44].copy_from_slice(&self.body_crc.to_le_bytes());
        let crc = crc32c::crc32c(&b[..44]);
        b[44..].copy_from_slice(&crc.to_le_bytes());
        b
    }

    /// Reads a header.
    ///
    /// # Errors
    /// When it is damaged or belongs to another protocol.
    pub fn parse(b: &[u8; HEAD]) -> Result<Self, Bad> {
        let mut input = Input(b);
        if input.u32()? != MAGIC {
            return Err(Bad::Magic);
        }
        let (kind, flags) = (input.u8()?, input.u8()?);
        input.take(2)?;
        let head = Self {
            kind,
            flags,
            id: input.u64()?,
            offset: input.u64()?,
            len: input.u64()?,
            mask: input.u32()?,
            body: input.u32()?,
            body_crc: input.u32()?,
        };
        if input.u32()? != crc32c::crc32c(&b[..44]) {
            return Err(Bad::HeadSum);
        }
        if head.body > MOST_BODY {
            return Err(Bad::Length(head.body));
        }
        Ok(head)
    }

    /// Returns the size in bytes of the body that follows.
    #[must_use]
    pub fn body_len(&self) -> usize {
        index(u64::from(self.body))
    }

    /// Returns whether the body is the payload of a write. If so, use [`Self::with_data`], else
    /// [`Self::decode`].
    #[must_use]
    pub fn carries_data(&self) -> bool {
        matches!(self.kind, WRITE | SYNC_DATA | READ_DATA | FILL_DATA)
    }

    fn check(&self, body: &[u8]) -> Result<(), Bad> {
        if body.len() != self.body_len() {
            return Err(Bad::Body);
        }
        if crc32c::crc32c(body) != self.body_crc { Err(Bad::BodySum) } else { Ok(()) }
    }

    /// Returns the message with its payload.
    ///
    /// # Errors
    /// When the payload is damaged.
    pub fn with_data<D>(&self, data: D, view: impl FnOnce(&D) -> &[u8]) -> Result<Msg<D>, Bad> {
        let bytes = view(&data);
        self.check(bytes)?;
        if bytes.is_empty() || !bytes.len().is_multiple_of(512) {
            return Err(Bad::Body);
        }
        match self.kind {
            WRITE => Ok(Msg::Write {
                id: OpId(self.id),
                offset: self.offset,
                len: number(self.body_len()),
                mask: self.mask,
                data,
                fua: self.flags & 1 != 0,
            }),
            SYNC_DATA => Ok(Msg::SyncData {
                id: OpId(self.id),
                offset: self.offset,
                len: number(self.body_len()),
                data,
            }),
            FILL_DATA => Ok(Msg::Fill {
                id: OpId(self.id),
                offset: self.offset,
                len: number(self.body_len()),
                mask: self.mask,
                data: Some(data),
            }),
            READ_DATA => Ok(Msg::ReadData { id: OpId(self.id), data }),
            other => Err(Bad::Type(other)),
        }
    }

    /// Decodes a message without payload.
    ///
    /// # Errors
    /// When the body is damaged or malformed.
    pub fn decode<D>(&self, body: &[u8]) -> Result<Msg<D>, Bad> {
        self.check(body)?;
        let mut input = Input(body);
        let Self { offset, len, mask, .. } = *self;
        let (id, round) = (OpId(self.id), RoundId(self.id));
        let flag = self.flags & 1 != 0;
        let msg = match self.kind {
            0 => Msg::Ping,
            1 => Msg::Hello(Box::new(hello(&mut input)?)),
            2 => Msg::Bits { runs: runs(&mut input)?, last: flag },
            3 => Msg::Ready { target: flag },
            5 => Msg::Zero { id, offset, len, mask },
            6 => Msg::WriteAck { id },
            7 => Msg::Flush { id: round },
            8 => Msg::FlushAck { id: round },
            10 => Msg::SyncZero { id, offset, len },
            11 => Msg::SyncAck { id },
            12 => Msg::SyncStart,
            13 => Msg::SyncStarted,
            14 => Msg::SyncDone { hello: Box::new(hello(&mut input)?), full: mask },
            15 => Msg::SyncDoneAck,
            16 => Msg::State {
                disk: disk(input.u8()?)?,
                primary: flag,
                sees_primary: node(input.u8()?),
                current: Generation(self.id),
            },
            17 => Msg::NewGen { id: round, generation: Generation(offset), behind: mask },
            18 => Msg::GenAck { id: round },
            19 => Msg::OutOfSync { peer: ReplicaId(input.u8()?), runs: runs(&mut input)? },
            20 => Msg::Cold { extents: extents(&mut input)?, mask },
            21 => Msg::InSync { mask },
            22 => Msg::PromoteAsk { id: round },
            23 => Msg::PromoteAns { id: round, ok: flag, hot: extents(&mut input)? },
            24 => Msg::PromoteDone { ok: flag },
            25 => Msg::Leave,
            26 => Msg::ReadAsk { id, offset, len },
            28 => Msg::ReadZero { id },
            29 => Msg::ReadFail { id },
            30 => Msg::SumAsk { id, offset, len },
            31 => Msg::Sums { id, sums: extents(&mut input)? },
            32 => Msg::Repair { offset, len },
            33 => Msg::Trim { id, offset, len, mask },
            35 => Msg::Fill { id, offset, len, mask, data: None },
            36 => Msg::SyncLost { id, offset },
            37 => Msg::Checkpoint { id: round, number: offset, filled: len },
            38 => Msg::CheckpointAck { id: round, before: offset },
            39 => Msg::Confirmed { number: self.id, confirmed: offset, filled: len, mask },
            40 => Msg::Grown { size: len },
            41 => Msg::Checks { id, blocks: input.list(MOST_EXTENTS, checked)? },
            42 => Msg::Certify { offset, sums: extents(&mut input)? },
            other => return Err(Bad::Type(other)),
        };
        if input.0.is_empty() { Ok(msg) } else { Err(Bad::Body) }
    }
}

struct Input<'a>(&'a [u8]);

impl Input<'_> {
    fn take(&mut self, n: usize) -> Result<&[u8], Bad> {
        if self.0.len() < n {
            return Err(Bad::Body);
        }
        let (head, tail) = self.0.split_at(n);
        self.0 = tail;
        Ok(head)
    }

    fn u8(&mut self) -> Result<u8, Bad> {
        Ok(self.take(1)?[0])
    }

    fn u32(&mut self) -> Result<u32, Bad> {
        let mut raw = [0; 4];
        raw.copy_from_slice(self.take(4)?);
        Ok(u32::from_le_bytes(raw))
    }

    fn u64(&mut self) -> Result<u64, Bad> {
        let mut raw = [0; 8];
        raw.copy_from_slice(self.take(8)?);
        Ok(u64::from_le_bytes(raw))
    }

    fn generation(&mut self) -> Result<Generation, Bad> {
        self.u64().map(Generation)
    }

    fn list<T>(
        &mut self,
        most: usize,
        mut one: impl FnMut(&mut Self) -> Result<T, Bad>,
    ) -> Result<Vec<T>, Bad> {
        let count = index(u64::from(self.u32()?));
        if count > most {
            return Err(Bad::Body);
        }
        (0..count).map(|_| one(self)).collect()
    }
}

fn runs(input: &mut Input<'_>) -> Result<Vec<(u64, u64)>, Bad> {
    input.list(MOST_RUNS, |i| Ok((i.u64()?, i.u64()?)))
}

fn extents(input: &mut Input<'_>) -> Result<Vec<u32>, Bad> {
    input.list(MOST_EXTENTS, Input::u32)
}

fn node(byte: u8) -> Option<ReplicaId> {
    Some(ReplicaId(byte)).filter(|replica| *replica != NOBODY)
}

fn disk(byte: u8) -> Result<Disk, Bad> {
    [Disk::Diskless, Disk::Inconsistent, Disk::Outdated, Disk::Consistent, Disk::UpToDate]
        .get(usize::from(byte))
        .copied()
        .ok_or(Bad::Body)
}

fn disk_byte(disk: Disk) -> u8 {
    match disk {
        Disk::Diskless => 0,
        Disk::Inconsistent => 1,
        Disk::Outdated => 2,
        Disk::Consistent => 3,
        Disk::UpToDate => 4,
    }
}

fn hello(input: &mut Input<'_>) -> Result<Hello, Bad> {
    let (index, disk_now, flags) = (input.u8()?, disk(input.u8()?)?, input.u8()?);
    let (sees_primary, target_of) = (node(input.u8()?), node(input.u8()?));
    Ok(Hello {
        index: ReplicaId(index),
        disk: disk_now,
        primary: flags & 1 != 0,
        crashed: flags & 2 != 0,
        discard: flags & 4 != 0,
        sees_primary,
        target_of,
        size: input.u64()?,
        day0: input.generation()?,
        current: input.generation()?,
        goal: input.generation()?,
        base: input.generation()?,
        bitmap: input.list(MOST_REPLICAS, Input::generation)?,
        history: input.list(HISTORY, Input::generation)?,
        trail: if input.0.is_empty() { None } else { Some(trail(input)?) },
    })
}

fn trail(input: &mut Input<'_>) -> Result<Trail, Bad> {
    let (flags, copy, offer) = (input.u8()?, input.u64()?, input.u64()?);
    let progress = Progress {
        checkpoint: input.u64()?,
        confirmed: input.u64()?,
        filled: input.u64()?,
        floors: input.list(MOST_REPLICAS, Input::u64)?.try_into().map_err(|_| Bad::Body)?,
        ends: input.list(MOST_ENDS, |i| Ok((i.generation()?, i.u64()?)))?,
    };
    let [unbroken, in_doubt, far] = [1, 2, 4].map(|bit| flags & bit != 0);
    Ok(Trail { progress, copy, offer, unbroken, in_doubt, far })
}

fn checked(input: &mut Input<'_>) -> Result<Checked, Bad> {
    let (kind, is, stored) = (input.u8()?, input.u32()?, input.u32()?);
    let known = |sum: u32| (sum != 0).then_some(sum);
    match kind {
        0 => Ok(Checked::Good(is)),
        1 => Ok(Checked::Unknown(is)),
        2 => Ok(Checked::Suspect { is, hint: stored }),
        3 => Ok(Checked::Damaged { is: known(is), expected: known(stored) }),
        _ => Err(Bad::Body),
    }
}

#[derive(Default)]
struct Output(Vec<u8>);

impl Output {
    fn u64(&mut self, value: u64) {
        self.0.extend_from_slice(&value.to_le_bytes());
    }

    fn count(&mut self, n: usize) {
        self.0.extend_from_slice(&u32::try_from(n).unwrap_or(u32::MAX).to_le_bytes());
    }

    fn hello(mut self, h: &Hello) -> Vec<u8> {
        let flags = u8::from(h.primary) | u8::from(h.crashed) << 1 | u8::from(h.discard) << 2;
        self.0.extend_from_slice(&[
            h.index.0,
            disk_byte(h.disk),
            flags,
            h.sees_primary.unwrap_or(NOBODY).0,
            h.target_of.unwrap_or(NOBODY).0,
        ]);
        for value in [h.size, h.day0.0, h.current.0, h.goal.0, h.base.0] {
            self.u64(value);
        }
        for list in [&h.bitmap, &h.history] {
            self.count(list.len());
            list.iter().for_each(|g| self.u64(g.0));
        }
        let Some(Trail { progress, copy, offer, unbroken, in_doubt, far }) = &h.trail else {
            return self.0;
        };
        self.0.push(u8::from(*unbroken) | u8::from(*in_doubt) << 1 | u8::from(*far) << 2);
        for value in [*copy, *offer, progress.checkpoint, progress.confirmed, progress.filled] {
            self.u64(value);
        }
        self.count(progress.floors.len());
        progress.floors.iter().for_each(|floor| self.u64(*floor));
        self.runs(&progress.ends.iter().map(|(g, end)| (g.0, *end)).collect::<Vec<_>>())
    }

    fn checks(mut self, blocks: &[Checked]) -> Vec<u8> {
        self.count(blocks.len());
        for block in blocks {
            let (kind, stored) = match *block {
                Checked::Good(_) => (0, 0),
                Checked::Unknown(_) => (1, 0),
                Checked::Suspect { hint, .. } => (2, hint),
                Checked::Damaged { expected, .. } => (3, expected.unwrap_or(0)),
            };
            self.0.push(kind);
            self.0.extend([block.sum().unwrap_or(0), stored].map(u32::to_le_bytes).as_flattened());
        }
        self.0
    }

    fn runs(mut self, runs: &[(u64, u64)]) -> Vec<u8> {
        self.count(runs.len());
        for (first, len) in runs {
            self.u64(*first);
            self.u64(*len);
        }
        self.0
    }

    fn extents(mut self, extents: &[u32]) -> Vec<u8> {
        self.count(extents.len());
        extents.iter().for_each(|e| self.0.extend_from_slice(&e.to_le_bytes()));
        self.0
    }
}

/// Encodes a message; `view` returns the bytes of its payload.
pub fn encode<'a, D>(msg: &'a Msg<D>, view: impl FnOnce(&'a D) -> &'a [u8]) -> Frame<'a> {
    let (mut head, body) = parts(msg, view);
    head.body = u32::try_from(body.len()).unwrap_or(u32::MAX);
    head.body_crc = crc32c::crc32c(&body);
    Frame { head: head.bytes(), body }
}

fn parts<'a, D>(msg: &'a Msg<D>, view: impl FnOnce(&'a D) -> &'a [u8]) -> (Head, Cow<'a, [u8]>) {
    let out = Output::default();
    let body = match msg {
        Msg::Write { data, .. }
        | Msg::SyncData { data, .. }
        | Msg::ReadData { data, .. }
        | Msg::Fill { data: Some(data), .. } => return (head(msg), Cow::Borrowed(view(data))),
        Msg::Hello(hello) | Msg::SyncDone { hello, .. } => out.hello(hello),
        Msg::Bits { runs, .. } => out.runs(runs),
        Msg::State { disk, sees_primary, .. } => {
            vec![disk_byte(*disk), sees_primary.unwrap_or(NOBODY).0]
        }
        Msg::OutOfSync { peer, runs } => Output(vec![peer.0]).runs(runs),
        Msg::Cold { extents: list, .. }
        | Msg::PromoteAns { hot: list, .. }
        | Msg::Sums { sums: list, .. }
        | Msg::Certify { sums: list, .. } => out.extents(list),
        Msg::Checks { blocks, .. } => out.checks(blocks),
        _ => Vec::new(),
    };
    (head(msg), Cow::Owned(body))
}

fn head<D>(msg: &Msg<D>) -> Head {
    let plain = |kind: u8, id: u64| Head { id, ..Head::new(kind) };
    let flagged = |kind: u8, id: u64, on: bool| Head { flags: u8::from(on), ..plain(kind, id) };
    let range = |kind: u8, id: u64, offset: u64, len: u64| Head { offset, len, ..plain(kind, id) };
    match *msg {
        Msg::Ping => plain(0, 0),
        Msg::Hello(_) => plain(1, 0),
        Msg::Bits { last, .. } => flagged(2, 0, last),
        Msg::Ready { target } => flagged(3, 0, target),
        Msg::Write { id, offset, len, mask, fua, .. } => {
            Head { mask, flags: u8::from(fua), ..range(WRITE, id.0, offset, len) }
        }
        Msg::Zero { id, offset, len, mask } => Head { mask, ..range(5, id.0, offset, len) },
        Msg::WriteAck { id } => plain(6, id.0),
        Msg::Flush { id } => plain(7, id.0),
        Msg::FlushAck { id } => plain(8, id.0),
        Msg::SyncData { id, offset, len, .. } => range(SYNC_DATA, id.0, offset, len),
        Msg::SyncZero { id, offset, len } => range(10, id.0, offset, len),
        Msg::SyncAck { id } => plain(11, id.0),
        Msg::SyncStart => plain(12, 0),
        Msg::SyncStarted => plain(13, 0),
        Msg::SyncDone { full, .. } => Head { mask: full, ..plain(14, 0) },
        Msg::SyncDoneAck => plain(15, 0),
        Msg::State { primary, current, .. } => flagged(16, current.0, primary),
        Msg::NewGen { id, generation, behind } => {
            Head { mask: behind, ..range(17, id.0, generation.0, 0) }
        }
        Msg::GenAck { id } => plain(18, id.0),
        Msg::OutOfSync { .. } => plain(19, 0),
        Msg::Cold { mask, .. } => Head { mask, ..plain(20, 0) },
        Msg::InSync { mask } => Head { mask, ..plain(21, 0) },
        Msg::PromoteAsk { id } => plain(22, id.0),
        Msg::PromoteAns { id, ok, .. } => flagged(23, id.0, ok),
        Msg::PromoteDone { ok } => flagged(24, 0, ok),
        Msg::Leave => plain(25, 0),
        Msg::ReadAsk { id, offset, len } => range(26, id.0, offset, len),
        Msg::ReadData { id, .. } => plain(READ_DATA, id.0),
        Msg::ReadZero { id } => plain(28, id.0),
        Msg::ReadFail { id } => plain(29, id.0),
        Msg::SumAsk { id, offset, len } => range(30, id.0, offset, len),
        Msg::Sums { id, .. } => plain(31, id.0),
        Msg::Repair { offset, len } => range(32, 0, offset, len),
        Msg::Trim { id, offset, len, mask } => Head { mask, ..range(33, id.0, offset, len) },
        Msg::Fill { id, offset, len, mask, ref data } => {
            Head { mask, ..range(if data.is_some() { FILL_DATA } else { 35 }, id.0, offset, len) }
        }
        Msg::SyncLost { id, offset } => range(36, id.0, offset, 0),
        Msg::Checkpoint { id, number, filled } => range(37, id.0, number, filled),
        Msg::CheckpointAck { id, before } => range(38, id.0, before, 0),
        Msg::Confirmed { number, confirmed, filled, mask } => {
            Head { mask, ..range(39, number, confirmed, filled) }
        }
        Msg::Grown { size } => range(40, 0, 0, size),
        Msg::Checks { id, .. } => plain(41, id.0),
        Msg::Certify { offset, .. } => range(42, 0, offset, 0),
    }
}

/// Returns the size of a message on the wire in bytes, without its payload.
#[must_use]
pub fn head_len() -> u64 {
    number(HEAD)
}

#[cfg(test)]
mod tests;
