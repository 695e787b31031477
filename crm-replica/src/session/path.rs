//! One side of a path: what was sent on it, and whether it still moves.

use super::frame::{ChannelId, Frame, Item, Packet};
use std::collections::VecDeque;

/// A path stands still if it has brought nothing, or confirmed nothing, for this many milliseconds.
const STANDS_MS: u64 = 250;
/// A tick sends a ping on a path that has been idle for this long: so does each tick.
const IDLE_MS: u64 = 50;
/// When this many bytes have arrived, they are confirmed even if nothing else is to be sent.
const CONFIRM: u64 = 32 << 10;

/// Names a path within its session, on one side.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct PathId(pub u32);

/// An item of a channel that waits for a path.
#[derive(Debug)]
pub(super) struct Queued<M> {
    pub(super) number: u64,
    pub(super) item: Item<M>,
    pub(super) bytes: u64,
}

/// What has to be sent again if its frame is lost.
#[derive(Debug)]
pub(super) struct Sent<M> {
    pub(super) channel: ChannelId,
    /// `None` = the news that the channel is gone.
    pub(super) item: Option<Queued<M>>,
}

#[derive(Debug)]
pub(super) struct Path<M> {
    /// When bytes last arrived.
    pub(super) heard: u64,
    /// Its connection takes no more for now.
    pub(super) full: bool,
    /// Bytes that were sent and are not confirmed.
    pub(super) flying: u64,
    /// Small packets that belong to this path. They go first.
    pub(super) urgent: VecDeque<Packet<M>>,
    /// The size of each frame that is not confirmed, and what to repeat of it.
    unconfirmed: VecDeque<(u64, Option<Sent<M>>)>,
    /// Number of frames that the peer has confirmed, and when it last did or had nothing to.
    confirmed: u64,
    moved: u64,
    /// Number of frames that have arrived, and their bytes that the peer has not been told of.
    got: u64,
    owed: u64,
    spoke: u64,
}

impl<M: Clone> Path<M> {
    pub(super) fn new(now: u64) -> Self {
        Self {
            heard: now,
            full: false,
            flying: 0,
            urgent: VecDeque::new(),
            unconfirmed: VecDeque::new(),
            confirmed: 0,
            moved: now,
            got: 0,
            owed: 0,
            spoke: now,
        }
    }

    pub(super) fn stands(&self, now: u64) -> bool {
        let waits = !self.unconfirmed.is_empty() && self.moved + STANDS_MS <= now;
        waits || self.heard + STANDS_MS <= now
    }

    pub(super) fn keep_alive(&mut self, now: u64) {
        if self.spoke + IDLE_MS <= now && self.urgent.is_empty() && !self.full {
            self.urgent.push_back(Packet::Ping);
        }
    }

    fn frame(
        &mut self,
        now: u64,
        packet: Packet<M>,
        bytes: u64,
        sent: Option<Sent<M>>,
    ) -> Frame<M> {
        if self.unconfirmed.is_empty() {
            self.moved = now;
        }
        self.unconfirmed.push_back((bytes, sent));
        (self.flying, self.owed, self.spoke) = (self.flying + bytes, 0, now);
        Frame { got: self.got, packet }
    }

    pub(super) fn next_urgent(&mut self, now: u64) -> Option<Frame<M>> {
        let packet = self.urgent.pop_front()?;
        let sent = news_in(&packet);
        Some(self.frame(now, packet, 0, sent))
    }

    /// Returns the frame for an item of a channel, which the peer knows as `to`.
    pub(super) fn carry(
        &mut self,
        now: u64,
        channel: ChannelId,
        to: ChannelId,
        queued: Queued<M>,
    ) -> Frame<M> {
        let packet = Packet::Item { to, number: queued.number, item: queued.item.clone() };
        self.frame(now, packet, queued.bytes, Some(Sent { channel, item: Some(queued) }))
    }

    /// Returns a frame that only confirms, if one is due.
    pub(super) fn confirmation(&mut self) -> Option<Frame<M>> {
        (self.owed >= CONFIRM).then(|| {
            self.owed = 0;
            Frame { got: self.got, packet: Packet::Ack }
        })
    }

    pub(super) fn arrived(&mut self, now: u64, frame: &Frame<M>, bytes: u64) {
        self.heard = now;
        if !matches!(frame.packet, Packet::Ack) {
            (self.got, self.owed) = (self.got + 1, self.owed + bytes);
        }
        while self.confirmed < frame.got
            && let Some((bytes, _)) = self.unconfirmed.pop_front()
        {
            (self.confirmed, self.flying, self.moved) =
                (self.confirmed + 1, self.flying - bytes, now);
        }
    }

    /// Returns what the peer may not have got of such channels, oldest first. This path does not
    /// repeat it any more.
    pub(super) fn take_unconfirmed(&mut self, such: impl Fn(ChannelId) -> bool) -> Vec<Sent<M>> {
        let slots = self.unconfirmed.iter_mut().map(|(_, sent)| sent);
        let sent = slots.filter_map(|slot| slot.take_if(|sent| such(sent.channel)));
        sent.chain(self.urgent.iter().filter_map(news_in)).collect()
    }
}

/// Returns what has to be repeated of a packet that is no item.
fn news_in<M>(packet: &Packet<M>) -> Option<Sent<M>> {
    if let Packet::Gone(channel) = packet {
        Some(Sent { channel: *channel, item: None })
    } else {
        None
    }
}
