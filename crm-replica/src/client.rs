//! The requests of a node that uses a volume through its server (ADR-0048). The server may change
//! at any time, and all replicas may lose power while this node lives.
//!
//! What always holds:
//! - Two requests for the same bytes are never under way together, unless both read. So a request
//!   that is repeated cannot overtake another one.
//! - Each answered write is kept until it is durable, or a later one has replaced it.
//! - On a new connection, nothing else is sent before all that is kept has been written again.

use crate::ids::RequestId;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

/// When this many bytes are kept, a flush is sent. At twice as many, writes wait for it.
pub const FLUSH_BYTES: u64 = 32 << 20;
/// The least that a kept write counts.
const LEAST_BYTES: u64 = 4096;
/// What a change counts that needs a flush and is not kept: a discard, or the writes of an earlier
/// process.
const UNKEPT: u64 = 1;

/// A request to a volume.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Op<B> {
    /// Read these bytes.
    Read(Range<u64>),
    /// Change these bytes.
    Change {
        /// Where.
        at: Range<u64>,
        /// To what.
        to: Content<B>,
        /// The answer waits until that is durable.
        fua: bool,
    },
    /// Make all answered changes durable.
    Flush,
}

/// What bytes are changed to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Content<B> {
    /// A buffer, and the offset in the volume of its first byte. Only a part of it may be needed.
    Data(B, u64),
    /// Zeroes.
    Zero,
    /// Anything.
    Discard,
}

impl<B> Op<B> {
    fn conflicts(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Flush, _) | (_, Self::Flush) | (Self::Read(_), Self::Read(_)) => false,
            (
                Self::Read(a) | Self::Change { at: a, .. },
                Self::Read(b) | Self::Change { at: b, .. },
            ) => a.start < b.end && b.start < a.end,
        }
    }
}

/// Who has made a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Origin {
    Application,
    /// It writes again what is kept.
    Repair,
    /// It is a flush that frees what is kept.
    Relief,
}

#[derive(Debug, Clone)]
struct Request<B> {
    id: RequestId,
    op: Op<B>,
    origin: Origin,
    /// [`Client::counted`] when it was sent.
    mark: u64,
}

/// A part of an answered write.
#[derive(Debug, Clone)]
struct Kept<B> {
    end: u64,
    to: Content<B>,
    /// [`Client::counted`] after its answer.
    mark: u64,
}

/// What follows from an answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Answered {
    /// The application gets it.
    Deliver,
    /// Nothing.
    Nothing,
    /// Answered writes may be lost. All requests have to fail from now on.
    Broken,
}

/// The requests of one use of a device.
#[derive(Debug, Clone)]
pub struct Client<B> {
    last: u64,
    queue: VecDeque<Request<B>>,
    /// In the order in which they were sent.
    sent: Vec<Request<B>>,
    /// By their first byte. No two overlap.
    kept: BTreeMap<u64, Kept<B>>,
    /// The bytes of all changes that ever needed a flush.
    counted: u64,
    /// So many of them are durable.
    flushed: u64,
    /// Repairs that are not answered yet.
    repairs: usize,
    flush_bytes: u64,
}

impl<B: Clone> Client<B> {
    /// Returns a client without requests. It sends a flush when `flush_bytes` are kept.
    #[must_use]
    pub fn new(flush_bytes: u64) -> Self {
        let (queue, sent, kept) = (VecDeque::new(), Vec::new(), BTreeMap::new());
        Self { last: 0, queue, sent, kept, counted: UNKEPT, flushed: 0, repairs: 0, flush_bytes }
    }

    fn request(&mut self, op: Op<B>, origin: Origin) -> Request<B> {
        self.last += 1;
        Request { id: RequestId(self.last), op, origin, mark: 0 }
    }

    /// Takes a request of the application.
    pub fn submit(&mut self, op: Op<B>) -> RequestId {
        let request = self.request(op, Origin::Application);
        self.queue.push_back(request);
        RequestId(self.last)
    }

    /// Checks whether all requests are answered, and all writes are durable.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        self.queue.is_empty() && self.sent.is_empty() && self.kept.is_empty()
    }

    /// Checks whether a flush has to go to the server. If not, it can be answered at once.
    #[must_use]
    pub const fn needs_flush(&self) -> bool {
        self.flushed < self.counted
    }

    /// Checks whether answered writes are not durable yet.
    #[must_use]
    pub fn keeps_writes(&self) -> bool {
        !self.kept.is_empty()
    }

    /// Checks whether the writes of an earlier process are durable, as far as a server had them.
    #[must_use]
    pub const fn has_flushed(&self) -> bool {
        self.flushed >= UNKEPT
    }

    /// Checks whether the present server has all that is kept.
    #[must_use]
    pub const fn is_repaired(&self) -> bool {
        self.repairs == 0
    }

    /// Takes back a read that is not sent, if all else is settled.
    pub fn withdraw_only_read(&mut self) -> Option<RequestId> {
        let is_alone = self.queue.len() == 1 && self.sent.is_empty() && self.kept.is_empty();
        self.queue.pop_front_if(|one| is_alone && matches!(one.op, Op::Read(_))).map(|one| one.id)
    }

    /// Checks whether a request has not been sent yet.
    #[must_use]
    pub fn has_more(&self) -> bool {
        !self.queue.is_empty()
    }

    /// Has all answered changes made durable. Only a writer may ask for that.
    pub fn relieve(&mut self) {
        let asked = self.queue.iter().chain(&self.sent).any(|one| one.origin == Origin::Relief);
        if !asked && self.needs_flush() {
            let request = self.request(Op::Flush, Origin::Relief);
            self.queue.insert(self.unsent_repairs(), request);
        }
    }

    fn unsent_repairs(&self) -> usize {
        self.queue.iter().take_while(|one| one.origin == Origin::Repair).count()
    }

    /// Returns the next request that may be sent.
    pub fn next_to_send(&mut self) -> Option<(RequestId, Op<B>)> {
        if self.counted - self.flushed >= self.flush_bytes {
            self.relieve();
        }
        let next = self.queue.front()?;
        let full = self.counted - self.flushed >= 2 * self.flush_bytes && !self.kept.is_empty();
        // Repairs do not overlap, and nothing else is under way beside them.
        let waits = next.origin != Origin::Repair
            && (self.repairs > 0
                || full && matches!(next.op, Op::Change { .. })
                || self.sent.iter().any(|sent| sent.op.conflicts(&next.op)));
        let request = Request { mark: self.counted, ..self.queue.pop_front_if(|_| !waits)? };
        let out = (request.id, request.op.clone());
        self.sent.push(request);
        Some(out)
    }

    /// Takes an answer on the present connection.
    pub fn answered(&mut self, id: RequestId, good: bool) -> Answered {
        let Some(at) = self.sent.iter().position(|sent| sent.id == id) else {
            return Answered::Nothing;
        };
        let Request { op, origin, mark, .. } = self.sent.remove(at);
        match (op, origin) {
            (_, Origin::Repair | Origin::Relief) if !good => return Answered::Broken,
            (_, Origin::Repair) => self.repairs -= 1,
            (Op::Flush, _) if good => {
                self.flushed = self.flushed.max(mark);
                self.kept.retain(|_, kept| kept.mark > mark);
            }
            (Op::Change { at, to, fua }, _) if good => self.keep(at, to, fua),
            (Op::Read(_) | Op::Flush | Op::Change { .. }, _) => {}
        }
        if origin == Origin::Application { Answered::Deliver } else { Answered::Nothing }
    }

    fn keep(&mut self, at: Range<u64>, to: Content<B>, durable: bool) {
        while let Some((&start, old)) = self.kept.range(..at.end).next_back()
            && old.end > at.start
            && !at.is_empty()
        {
            let old = old.clone();
            self.kept.remove(&start);
            if at.end < old.end {
                self.kept.insert(at.end, old.clone());
            }
            if start < at.start {
                self.kept.insert(start, Kept { end: at.start, ..old });
            }
        }
        let bytes = match to {
            _ if durable || at.is_empty() => return,
            Content::Discard => {
                self.counted += UNKEPT;
                return;
            }
            Content::Zero => LEAST_BYTES,
            Content::Data(..) => LEAST_BYTES.max(at.end - at.start),
        };
        self.counted += bytes;
        self.kept.insert(at.start, Kept { end: at.end, to, mark: self.counted });
    }

    /// Notes that the connection has ended. No answer that it still brings may be passed in.
    pub fn disconnected(&mut self) {
        let mut all = std::mem::take(&mut self.sent);
        all.extend(self.queue.drain(..));
        for (start, Kept { end, to, .. }) in self.kept.clone() {
            let repair =
                self.request(Op::Change { at: start..end, to, fua: false }, Origin::Repair);
            self.queue.push_back(repair);
        }
        self.repairs = self.queue.len();
        self.queue.extend(all.into_iter().filter(|one| one.origin == Origin::Application));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(at: Range<u64>, byte: u8, fua: bool) -> Op<u8> {
        Op::Change { to: Content::Data(byte, at.start), at, fua }
    }

    fn all_sent(client: &mut Client<u8>) -> Vec<(RequestId, Op<u8>)> {
        std::iter::from_fn(|| client.next_to_send()).collect()
    }

    fn carry_out(client: &mut Client<u8>, op: Op<u8>) {
        let id = client.submit(op);
        assert_eq!(all_sent(client).len(), 1);
        assert_eq!(client.answered(id, true), Answered::Deliver);
    }

    #[test]
    fn a_new_server_gets_the_newest_unflushed_bytes_before_any_read() {
        let mut client = Client::new(FLUSH_BYTES);
        carry_out(&mut client, write(100..110, 9, false));
        carry_out(&mut client, Op::Flush);
        carry_out(&mut client, write(0..30, 1, false));
        carry_out(&mut client, write(10..20, 2, true));
        let read = client.submit(Op::Read(50..60));
        all_sent(&mut client);
        client.disconnected();
        let (ids, repairs): (Vec<_>, Vec<_>) = all_sent(&mut client).into_iter().unzip();
        let rest = Op::Change { at: 20..30, to: Content::Data(1, 0), fua: false };
        assert_eq!(repairs, [write(0..10, 1, false), rest]);
        assert_eq!(client.answered(ids[0], true), Answered::Nothing);
        assert_eq!(all_sent(&mut client), []);
        client.answered(ids[1], true);
        assert_eq!(all_sent(&mut client), [(read, Op::Read(50..60))]);
    }

    #[test]
    fn a_flush_frees_only_what_was_answered_before_it_was_sent() {
        let mut client = Client::new(FLUSH_BYTES);
        let (late, flush) = (client.submit(write(0..10, 1, false)), client.submit(Op::Flush));
        client.submit(Op::Read(5..6));
        assert_eq!(all_sent(&mut client).len(), 2, "the read waits for the write");
        client.answered(late, true);
        client.answered(flush, true);
        client.disconnected();
        let (repair, op) = all_sent(&mut client).remove(0);
        assert_eq!(op, write(0..10, 1, false));
        assert_eq!(client.answered(repair, false), Answered::Broken);
    }

    #[test]
    fn only_the_first_flush_and_one_after_a_change_need_the_server() {
        let mut client = Client::new(FLUSH_BYTES);
        let discard = Op::Change { at: 0..10, to: Content::Discard, fua: false };
        for change in [write(0..10, 2, false), discard] {
            assert!(client.needs_flush());
            carry_out(&mut client, Op::Flush);
            carry_out(&mut client, write(0..10, 1, true));
            client.submit(Op::Read(50..60));
            all_sent(&mut client);
            assert!(!client.needs_flush());
            carry_out(&mut client, change);
        }
        assert!(client.needs_flush());
    }

    #[test]
    fn a_relief_also_flushes_what_is_not_kept() {
        let mut client = Client::<u8>::new(FLUSH_BYTES);
        client.relieve();
        let [(flush, Op::Flush)] = all_sent(&mut client)[..] else { panic!("no flush") };
        client.answered(flush, true);
        client.relieve();
        assert!(client.is_settled() && !client.needs_flush());
    }

    #[test]
    fn writes_wait_for_a_flush_when_too_much_is_kept() {
        let mut client = Client::new(8192);
        let big = client.submit(write(0..16384, 1, false));
        all_sent(&mut client);
        client.answered(big, true);
        client.submit(write(0..10, 2, false));
        assert_eq!(all_sent(&mut client).len(), 1);
        client.disconnected();
        let (repair, _) = all_sent(&mut client).remove(0);
        client.answered(repair, true);
        let [(flush, Op::Flush)] = all_sent(&mut client)[..] else { panic!("no flush") };
        assert_eq!(client.answered(flush, true), Answered::Nothing);
        assert_eq!(all_sent(&mut client).len(), 1);
    }
}
