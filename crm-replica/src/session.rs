//! A session between two nodes: the messages of many volumes over several network paths.
//!
//! A *path* is a connection that keeps order and may end or stand still at any time, such as TCP on
//! one link. A *channel* is what the engine of one volume sees as its connection to the peer. One
//! of the two nodes is the *caller*: it opens the channels, and chooses the paths of each.
//!
//! # What holds
//!
//! Each side of a channel gets the messages of the other one once and in order, until the channel
//! ends. It ends only when one side closes it, or when all of its paths have ended.
//!
//! - Each message has a number. The receiver restores the order and drops what it has had.
//! - Each frame says how many frames have arrived on its path. The sender keeps a message until
//!   then, and sends it on another path if this one ends or stands still.
//! - Each side chooses its own id for a channel and never uses it again. A frame names the id of
//!   its receiver. So a late frame of an earlier channel finds nobody, and cannot overwrite newer
//!   data.
//!
//! A session needs no credits. The receiver takes every message at once, and the engine bounds what
//! it has in flight. So a volume with a stuck disk holds up no other.

mod channel;
mod frame;
mod path;

pub use frame::{ChannelId, ENVELOPE, Envelope, Frame, Item, Packet};
pub use path::PathId;

use channel::{Channel, Stage};
use path::{Path, Sent};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Interval at which [`Session::tick`] has to be called, in milliseconds.
pub const TICK_MS: u64 = 100;
/// A path on which nothing arrives for this long ends.
pub const SILENCE_MS: u64 = 1500;
/// The same, when the heartbeats of the peer have stopped too.
pub const SHORT_SILENCE_MS: u64 = 400;
/// A channel that is not accepted within this time ends. It is longer than [`SILENCE_MS`], so that
/// the request cannot arrive after the next one.
const OPENING_MS: u64 = 2000;

/// What has happened in a session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Note<M> {
    /// The caller asks for a channel. Answer with [`Session::accept`] or [`Session::close`].
    Asked {
        /// The new channel.
        channel: ChannelId,
        /// The path on which it has asked.
        path: PathId,
        /// Name of the volume.
        volume: String,
        /// What the caller's replica can do.
        features: u32,
    },
    /// The peer has accepted a channel.
    Opened {
        /// The channel.
        channel: ChannelId,
        /// What its replica can do.
        features: u32,
    },
    /// The next message of a channel.
    Message(ChannelId, M),
    /// A channel has ended, and not by [`Session::close`].
    Closed(ChannelId, End),
    /// A path has ended because it was silent. Close its connection.
    Silent(PathId),
    /// A volume has come up on the peer, so a channel that was refused may be accepted now.
    Invited,
}

/// Why a channel has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    /// The peer has closed it, or has not accepted it.
    ByPeer,
    /// Its last path broke.
    Broken,
    /// Its last path fell silent, or stood still before it broke.
    Silent,
}

/// One side of a session. `M` is a message of a volume.
#[derive(Debug)]
pub struct Session<M> {
    paths: BTreeMap<PathId, Path<M>>,
    channels: BTreeMap<ChannelId, Channel<M>>,
    /// The channels that have something to send. They take turns, so a resync delays the writes of
    /// another volume by one message at most.
    turns: VecDeque<ChannelId>,
    notes: VecDeque<Note<M>>,
    last_id: u64,
    silence_ms: u64,
}

impl<M: Clone> Session<M> {
    /// Creates a session without paths. `random` keeps its ids apart from those of earlier runs.
    #[must_use]
    pub fn new(random: u64) -> Self {
        let (paths, channels, turns, notes) = Default::default();
        Self { paths, channels, turns, notes, last_id: random >> 1, silence_ms: SILENCE_MS }
    }

    /// Sets whether the heartbeats of the peer have stopped.
    pub fn set_unheard(&mut self, unheard: bool) {
        self.silence_ms = if unheard { SHORT_SILENCE_MS } else { SILENCE_MS };
    }

    /// Returns the next thing that has happened.
    pub fn note(&mut self) -> Option<Note<M>> {
        self.notes.pop_front()
    }

    // ---- paths

    /// Adds a path. Its id must be new.
    pub fn add_path(&mut self, now: u64, path: PathId) {
        self.paths.insert(path, Path::new(now));
    }

    /// Removes a path whose connection has ended.
    pub fn end_path(&mut self, now: u64, path: PathId) {
        // The peer may have been the first to notice the silence.
        let stood = self.paths.get(&path).is_some_and(|path| path.stands(now));
        self.remove_path(now, path, if stood { End::Silent } else { End::Broken });
    }

    /// Notes that bytes have arrived on a path, even if they do not complete a frame.
    pub fn heard(&mut self, now: u64, path: PathId) {
        self.paths.entry(path).and_modify(|path| path.heard = now);
    }

    /// Sets whether the connection of a path takes no more frames for now.
    pub fn set_full(&mut self, path: PathId, full: bool) {
        self.paths.entry(path).and_modify(|path| path.full = full);
    }

    /// Returns the paths on which a channel sends while they work.
    pub fn paths_of(&self, channel: ChannelId) -> impl Iterator<Item = PathId> {
        self.channels.get(&channel).into_iter().flat_map(Channel::chosen)
    }

    /// Returns whether all paths of a channel stand still.
    #[must_use]
    pub fn stands(&self, now: u64, channel: ChannelId) -> bool {
        let stands = |(id, _)| self.paths.get(&id).is_none_or(|path| path.stands(now));
        self.channels.get(&channel).is_some_and(|channel| channel.uses().all(stands))
    }

    fn remove_path(&mut self, now: u64, id: PathId, end: End) {
        let Some(mut path) = self.paths.remove(&id) else { return };
        let stranded = |_: &ChannelId, channel: &mut Channel<M>| channel.lose(id);
        for (channel, gone) in self.channels.extract_if(.., stranded).collect::<Vec<_>>() {
            if gone.stage != Stage::Closing {
                self.notes.push_back(Note::Closed(channel, end));
            }
            self.say_gone(now, channel);
        }
        self.repeat(now, path.take_unconfirmed(|_| true));
    }

    /// Sends again what may not have arrived.
    fn repeat(&mut self, now: u64, lost: Vec<Sent<M>>) {
        let mut gone = BTreeSet::new();
        for Sent { channel: id, item } in lost.into_iter().rev() {
            let (Some(channel), Some(item)) = (self.channels.get_mut(&id), item) else {
                // The peer would wait for this item for ever.
                gone.insert(id);
                continue;
            };
            if channel.queue.is_empty() {
                self.turns.push_back(id);
            }
            channel.queue.push_front(item);
        }
        gone.into_iter().for_each(|id| self.say_gone(now, id));
    }

    /// Tells the peer that a channel does not exist here. Without a path it need not be told: its
    /// own paths end too.
    fn say_gone(&mut self, now: u64, channel: ChannelId) {
        if let Some(path) = self.paths.values_mut().min_by_key(|path| path.stands(now)) {
            path.urgent.push_back(Packet::Gone(channel));
        }
    }

    /// Ends silent paths, takes messages off paths that stand still, and keeps idle paths alive.
    pub fn tick(&mut self, now: u64) {
        let ids: Vec<PathId> = self.paths.keys().copied().collect();
        for id in &ids {
            if self.paths[id].heard + self.silence_ms <= now {
                self.notes.push_back(Note::Silent(*id));
                self.remove_path(now, *id, End::Silent);
            }
        }
        let works = |(id, path): (&PathId, &Path<M>)| (!path.stands(now)).then_some(*id);
        let working: Vec<PathId> = self.paths.iter().filter_map(works).collect();
        for id in ids.iter().filter(|id| !working.is_empty() && !working.contains(id)) {
            let channels = &self.channels;
            let has_another = |channel| {
                channels.get(&channel).is_none_or(|c| working.iter().any(|path| c.may_use(*path)))
            };
            let lost = self.paths.get_mut(id).map(|path| path.take_unconfirmed(has_another));
            self.repeat(now, lost.unwrap_or_default());
        }
        self.paths.values_mut().for_each(|path| path.keep_alive(now));
        let late = |_: &ChannelId, channel: &mut Channel<M>| matches!(channel.stage, Stage::Opening { since } if since + OPENING_MS <= now);
        for (channel, _) in self.channels.extract_if(.., late).collect::<Vec<_>>() {
            self.notes.push_back(Note::Closed(channel, End::ByPeer));
            self.say_gone(now, channel);
        }
    }

    // ---- channels

    fn new_id(&mut self) -> ChannelId {
        self.last_id += 1;
        ChannelId(self.last_id)
    }

    /// Asks the peer for a channel on these paths. Returns `None` if none of them exists.
    pub fn open(
        &mut self,
        now: u64,
        volume: &str,
        features: u32,
        paths: &[PathId],
    ) -> Option<ChannelId> {
        let (from, mut channel) = (self.new_id(), Channel::new(Stage::Opening { since: now }));
        let known = paths.iter().filter(|path| self.paths.contains_key(path));
        known.for_each(|path| channel.choose(*path, true));
        let best = channel.best(&self.paths, now)?;
        let packet = Packet::Open { from, features, volume: volume.to_owned() };
        self.paths.get_mut(&best)?.urgent.push_back(packet);
        self.channels.insert(from, channel);
        Some(from)
    }

    /// Accepts a channel that the caller has asked for.
    pub fn accept(&mut self, channel: ChannelId, features: u32) {
        if let Some(asked) = self.channels.get_mut(&channel).filter(|c| c.stage == Stage::Asked) {
            asked.stage = Stage::Open;
            self.enqueue(channel, Item::Accept { from: channel, features }, 0);
        }
    }

    /// Tells the caller that a volume has come up here.
    pub fn invite(&mut self) {
        if let Some(path) = self.paths.values_mut().max_by_key(|path| path.heard) {
            path.urgent.push_back(Packet::Invite);
        }
    }

    /// Lets a channel that was opened here use these paths, in both directions. Its other paths
    /// stay as spares. Without any of these paths, nothing changes.
    pub fn route(&mut self, id: ChannelId, paths: &[PathId]) {
        let Some(channel) = self.channels.get_mut(&id) else { return };
        if !paths.iter().any(|path| self.paths.contains_key(path)) {
            return;
        }
        for (at, path) in &mut self.paths {
            let on = paths.contains(at);
            if on != channel.uses().any(|used| used == (*at, true)) {
                channel.choose(*at, on);
                path.urgent.extend(channel.remote.map(|to| Packet::Route { to, on }));
            }
        }
    }

    /// Sends a message that takes about this many bytes.
    pub fn send(&mut self, channel: ChannelId, message: M, bytes: u64) {
        if self.channels.get(&channel).is_some_and(|channel| channel.stage == Stage::Open) {
            self.enqueue(channel, Item::Message(message), bytes);
        }
    }

    /// Ends a channel. The peer still gets the messages that were sent, if the paths last.
    pub fn close(&mut self, now: u64, id: ChannelId) {
        let Some(channel) = self.channels.get_mut(&id) else { return };
        match std::mem::replace(&mut channel.stage, Stage::Closing) {
            Stage::Closing => {}
            Stage::Asked | Stage::Open => self.enqueue(id, Item::Close, 0),
            Stage::Opening { .. } => {
                self.channels.remove(&id);
                self.say_gone(now, id);
            }
        }
    }

    fn enqueue(&mut self, id: ChannelId, item: Item<M>, bytes: u64) {
        let Some(channel) = self.channels.get_mut(&id) else { return };
        if channel.queue.is_empty() {
            self.turns.push_back(id);
        }
        channel.push(item, bytes);
    }

    // ---- frames

    /// Returns the next frame to send, and its path.
    pub fn poll(&mut self, now: u64) -> Option<(PathId, Frame<M>)> {
        let urgent = |(id, path): (&PathId, &mut Path<M>)| Some((*id, path.next_urgent(now)?));
        if let Some(found) = self.paths.iter_mut().find_map(urgent) {
            return Some(found);
        }
        for _ in 0..self.turns.len() {
            let id = self.turns.pop_front()?;
            if let Some(found) = self.take_turn(now, id) {
                return Some(found);
            }
        }
        // Only a sender with a choice of paths needs to know soon how far each has come.
        let owed = |(id, path): (&PathId, &mut Path<M>)| Some((*id, path.confirmation()?));
        if self.paths.len() > 1 { self.paths.iter_mut().find_map(owed) } else { None }
    }

    fn take_turn(&mut self, now: u64, id: ChannelId) -> Option<(PathId, Frame<M>)> {
        let channel = self.channels.get_mut(&id)?;
        let (at, to) = (channel.best(&self.paths, now)?, channel.remote?);
        let path = self.paths.get_mut(&at)?;
        let queued = if path.full { None } else { channel.queue.pop_front() };
        if !channel.queue.is_empty() {
            self.turns.push_back(id);
        } else if channel.stage == Stage::Closing {
            self.channels.remove(&id);
        }
        Some((at, path.carry(now, id, to, queued?)))
    }

    /// Takes a frame of about this many bytes that has arrived on a path.
    pub fn receive(&mut self, now: u64, at: PathId, frame: Frame<M>, bytes: u64) {
        let Some(path) = self.paths.get_mut(&at) else { return };
        path.arrived(now, &frame, bytes);
        match frame.packet {
            Packet::Ack | Packet::Ping => {}
            Packet::Invite => self.notes.push_back(Note::Invited),
            Packet::Route { to, .. } | Packet::Item { to, .. }
                if !self.channels.contains_key(&to) =>
            {
                path.urgent.push_back(Packet::Gone(to));
            }
            Packet::Route { to, on } => {
                self.channels.entry(to).and_modify(|channel| channel.choose(at, on));
            }
            Packet::Item { to, number, item } => self.deliver(to, number, item),
            Packet::Open { from, features, volume } => {
                let (channel, mut asked) = (self.new_id(), Channel::new(Stage::Asked));
                asked.remote = Some(from);
                asked.choose(at, true);
                self.channels.insert(channel, asked);
                self.notes.push_back(Note::Asked { channel, path: at, volume, features });
            }
            Packet::Gone(remote) => {
                let mut all = self.channels.iter();
                if let Some((id, _)) = all.find(|(_, channel)| channel.remote == Some(remote)) {
                    self.ended_by_peer(*id);
                }
            }
        }
    }

    fn deliver(&mut self, id: ChannelId, number: u64, item: Item<M>) {
        let mut next = self.channels.get_mut(&id).and_then(|channel| channel.sort(number, item));
        while let Some(item) = next {
            let Some(channel) = self.channels.get_mut(&id) else { return };
            match (item, channel.stage) {
                (Item::Close, _) => return self.ended_by_peer(id),
                (Item::Message(message), Stage::Open) => {
                    self.notes.push_back(Note::Message(id, message));
                }
                (Item::Accept { from, features }, Stage::Opening { .. }) => {
                    (channel.stage, channel.remote) = (Stage::Open, Some(from));
                    for (at, on) in channel.uses() {
                        let route = Packet::Route { to: from, on };
                        self.paths.entry(at).and_modify(|path| path.urgent.push_back(route));
                    }
                    self.notes.push_back(Note::Opened { channel: id, features });
                }
                (Item::Message(_) | Item::Accept { .. }, _) => {}
            }
            next = channel.next_early();
        }
    }

    fn ended_by_peer(&mut self, id: ChannelId) {
        if self.channels.remove(&id).is_some_and(|channel| channel.stage != Stage::Closing) {
            self.notes.push_back(Note::Closed(id, End::ByPeer));
        }
    }
}

#[cfg(test)]
mod tests;
