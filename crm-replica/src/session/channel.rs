//! One side of a channel: its paths, and the order of its messages.

use super::frame::{ChannelId, Item};
use super::path::{Path, PathId, Queued};
use std::collections::{BTreeMap, VecDeque};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// The caller waits for the answer.
    Opening {
        since: u64,
    },
    /// The called side has not answered yet.
    Asked,
    Open,
    /// It was closed here, and ends when its queue is empty.
    Closing,
}

#[derive(Debug)]
pub(super) struct Channel<M> {
    pub(super) stage: Stage,
    /// Its id on the other side, once that is known.
    pub(super) remote: Option<ChannelId>,
    /// Whether each of its paths is chosen, or a spare. It is never empty.
    paths: BTreeMap<PathId, bool>,
    pub(super) queue: VecDeque<Queued<M>>,
    /// The number of the next item to send, and of the next one to deliver.
    sent: u64,
    delivered: u64,
    /// Items that have overtaken others on another path.
    early: BTreeMap<u64, Item<M>>,
}

impl<M: Clone> Channel<M> {
    pub(super) fn new(stage: Stage) -> Self {
        let (paths, queue, early) = Default::default();
        Self { stage, remote: None, paths, queue, sent: 0, delivered: 0, early }
    }

    pub(super) fn choose(&mut self, path: PathId, on: bool) {
        self.paths.insert(path, on);
    }

    /// Returns its paths, each with whether it is chosen.
    pub(super) fn uses(&self) -> impl Iterator<Item = (PathId, bool)> {
        self.paths.iter().map(|(path, on)| (*path, *on))
    }

    /// Returns the chosen paths, or the spares if none is left.
    pub(super) fn chosen(&self) -> impl Iterator<Item = PathId> {
        let any = self.paths.values().any(|on| *on);
        self.uses().filter(move |(_, on)| *on == any).map(|(path, _)| path)
    }

    pub(super) fn may_use(&self, path: PathId) -> bool {
        self.paths.contains_key(&path)
    }

    /// Forgets a path. Returns whether none is left.
    pub(super) fn lose(&mut self, path: PathId) -> bool {
        self.paths.remove(&path);
        self.paths.is_empty()
    }

    /// Returns the path for the next item. The one with the fewest bytes on their way is the one
    /// that has room, so each link gets a share that matches its speed.
    pub(super) fn best(&self, paths: &BTreeMap<PathId, Path<M>>, now: u64) -> Option<PathId> {
        let rank = |(id, on): (PathId, bool)| {
            paths.get(&id).map(|path| (path.stands(now), !on, path.full, path.flying, id))
        };
        self.uses().filter_map(rank).min().map(|best| best.4)
    }

    pub(super) fn push(&mut self, item: Item<M>, bytes: u64) {
        self.queue.push_back(Queued { number: self.sent, item, bytes });
        self.sent += 1;
    }

    /// Takes an item that has arrived. Returns it if it is the next one.
    pub(super) fn sort(&mut self, number: u64, item: Item<M>) -> Option<Item<M>> {
        if number == self.delivered {
            self.delivered += 1;
            return Some(item);
        }
        if number > self.delivered {
            self.early.insert(number, item);
        }
        None
    }

    /// Returns the next item if it has arrived already.
    pub(super) fn next_early(&mut self) -> Option<Item<M>> {
        self.early.remove(&self.delivered).inspect(|_| self.delivered += 1)
    }
}
