//! Notices that a node's raft log went back, and decides what that node may do until it has caught
//! up (ADR-0031).
//!
//! A node counts its durable writes to the log, and sends the count in a [`Stamp`] with every call
//! and answer. Each member keeps the newest stamp of each other member, and sends it back. A node
//! that started with fewer writes than such a stamp shows has gone back. The stamp then also tells
//! what it has forgotten at least: its [`Floor`].

use crate::lineage::RaftId;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

#[cfg(test)]
mod tests;

/// Terms that are skipped if a voter is missing. It may have won elections of which only it and the
/// node that went back knew.
pub const TERMS_SKIPPED: u64 = 1000;

/// The id of a log entry. Raft prefers the log that ends with the greater one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Position {
    /// Term of the leader that wrote the entry.
    pub term: u64,
    /// Index of the entry.
    pub index: u64,
}

/// How far a log is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Progress {
    /// Number of durable writes. Unlike `last`, it never falls on a sound node.
    pub writes: u64,
    /// Term of the last vote.
    pub term: u64,
    /// The last entry.
    pub last: Option<Position>,
}

/// What a node says about its own log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stamp {
    /// This start of the daemon.
    pub incarnation: u64,
    /// The incarnation in which the node last caught up after it went back, or 0. Counts of writes
    /// are compared within one epoch only.
    pub epoch: u64,
    /// Number of writes when this incarnation began.
    pub began: u64,
    /// The log now.
    pub progress: Progress,
    /// The node knows that it went back, and has not caught up.
    pub behind: bool,
}

impl Stamp {
    /// Checks whether this incarnation began without writes that an earlier one had.
    fn forgot(&self, earlier: &Self) -> bool {
        earlier.incarnation < self.incarnation && (self.epoch, self.began) < earlier.count()
    }

    const fn count(&self) -> (u64, u64) {
        (self.epoch, self.progress.writes)
    }

    const fn order(&self) -> (u64, (u64, u64)) {
        (self.incarnation, self.count())
    }
}

/// Sent with every call and every answer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Note {
    /// The sender's stamp.
    pub stamp: Stamp,
    /// The newest stamp of the receiver from a time when its log was not known to have gone back.
    pub yours: Option<Stamp>,
    /// The sender has been running since it got that stamp.
    pub stayed_up: bool,
    /// The voters in the sender's log.
    pub voters: BTreeSet<RaftId>,
}

/// What a node that went back is known to have had.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Floor {
    /// It may have voted in this term.
    pub term: u64,
    /// It may have acknowledged this entry.
    pub last: Option<Position>,
}

/// The state to store. It must be durable no later than the next counted write.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Memory {
    epoch: u64,
    /// Set from the moment this node knows that it went back until it has caught up.
    floor: Option<Floor>,
    stamps: BTreeMap<RaftId, Stamp>,
}

/// Whether a node can rely on its own log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Trust {
    /// Nothing speaks against it.
    Sound,
    /// The machine has booted, and the other members have not been asked yet.
    Unchecked,
    /// The log went back, and has not caught up.
    Behind,
}

/// A request for a vote.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Candidacy {
    /// The candidate, which may be this node.
    pub candidate: RaftId,
    /// The term that it wants to lead.
    pub term: u64,
    /// Its last entry.
    pub last: Option<Position>,
}

/// Whether this node may vote for a candidate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Support {
    /// Raft's own rules decide.
    Free,
    /// Only in a term after this one.
    After(u64),
    /// No.
    Withheld,
}

/// An append from a leader that raft has accepted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Appended {
    /// The leader's term.
    pub term: u64,
    /// The log equals the leader's up to here.
    pub matched: Option<Position>,
    /// The leader's last committed entry.
    pub committed: Option<Position>,
}

/// The last time that a member's log went back.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Recovery {
    /// It has not caught up.
    Behind,
    /// It caught up in this incarnation.
    CaughtUp(u64),
}

/// What one node knows about logs that went back: its own and those of its peers.
#[derive(Debug, Clone)]
pub struct Reversion {
    me: RaftId,
    incarnation: u64,
    began: u64,
    memory: Memory,
    /// The node has not been in a quorum since it booted.
    booted: bool,
    /// Every member was called once since the start, with or without success.
    asked: bool,
    /// The newest note of each peer since the start.
    heard: BTreeMap<RaftId, Note>,
    /// Peers whose stored stamp arrived since the start.
    fresh: BTreeSet<RaftId>,
    /// Peers that have been running since before this node went back, and know of it.
    stayed_up: BTreeSet<RaftId>,
    outlived: Option<u64>,
}

impl Reversion {
    /// Starts with the stored state and the number of writes in the log.
    #[must_use]
    pub fn start(me: RaftId, incarnation: u64, memory: Memory, log: Progress) -> Self {
        Self {
            me,
            incarnation,
            began: log.writes,
            memory,
            booted: false,
            asked: false,
            heard: BTreeMap::new(),
            fresh: BTreeSet::new(),
            stayed_up: BTreeSet::new(),
            outlived: None,
        }
    }

    /// Records that the machine has booted. It may have been restored, so it casts no vote before
    /// it has [asked](Self::asked).
    pub const fn booted(&mut self) {
        self.booted = true;
    }

    /// Records that every member was called once, with or without success.
    pub const fn asked(&mut self) {
        self.asked = true;
    }

    /// Returns the state to store.
    #[must_use]
    pub const fn memory(&self) -> &Memory {
        &self.memory
    }

    /// Returns whether this node can rely on its log.
    #[must_use]
    pub const fn trust(&self) -> Trust {
        match self.memory.floor {
            Some(_) => Trust::Behind,
            None if self.booted && !self.asked => Trust::Unchecked,
            None => Trust::Sound,
        }
    }

    /// Returns an incarnation that a peer knows to be further than this one: the clock or the
    /// memory went back with the disk. Peers ignore this daemon until it starts with a greater one.
    #[must_use]
    pub const fn outlived(&self) -> Option<u64> {
        self.outlived
    }

    fn stamp(&self, progress: Progress) -> Stamp {
        let (epoch, behind) = (self.memory.epoch, self.memory.floor.is_some());
        Stamp { incarnation: self.incarnation, epoch, began: self.began, progress, behind }
    }

    /// Returns the note for a call or an answer to `to`.
    #[must_use]
    pub fn note(&self, to: RaftId, log: Progress, voters: BTreeSet<RaftId>) -> Note {
        let yours = self.memory.stamps.get(&to).copied();
        Note { stamp: self.stamp(log), yours, stayed_up: self.fresh.contains(&to), voters }
    }

    /// Checks whether a peer has confirmed the present stamp of this node.
    #[must_use]
    pub fn knows(&self, peer: RaftId, log: Progress) -> bool {
        self.heard.get(&peer).is_some_and(|note| note.yours == Some(self.stamp(log)))
    }

    /// Processes a peer's note. Call it before the call is served or the answer is used, with a
    /// `log` that was read after the note arrived.
    pub fn hear(&mut self, from: RaftId, note: Note, log: Progress) {
        let mine = self.stamp(log);
        let ahead = |known: &Stamp| known.order() > mine.order();
        let proof = note.yours.filter(|known| mine.forgot(known) || ahead(known));
        if let Some(known) = proof {
            self.raise(Floor { term: known.progress.term, last: known.progress.last });
            self.outlived = self.outlived.max(ahead(&known).then_some(known.incarnation));
        }
        // Messages overtake each other.
        if self.heard.get(&from).is_some_and(|last| last.stamp.order() > note.stamp.order()) {
            return;
        }
        if proof.is_some() && note.stayed_up {
            self.stayed_up.insert(from);
        } else {
            self.stayed_up.remove(&from);
        }
        let stamp = note.stamp;
        let follows = |known: &Stamp| known.order() <= stamp.order() && !stamp.forgot(known);
        if !stamp.behind && self.memory.stamps.get(&from).is_none_or(follows) {
            self.memory.stamps.insert(from, stamp);
            self.fresh.insert(from);
        }
        self.heard.insert(from, note);
    }

    /// Records that a leader counts on entries that this node lacks. This is the only proof that a
    /// leader without notes can give.
    pub fn lacks(&mut self, leader: RaftId, floor: Floor) {
        self.raise(floor);
        self.stayed_up.insert(leader);
    }

    fn raise(&mut self, to: Floor) {
        let floor = self.memory.floor.get_or_insert_default();
        *floor = Floor { term: floor.term.max(to.term), last: floor.last.max(to.last) };
    }

    /// Checks whether a peer sends notes. Released builds do not.
    #[must_use]
    pub fn sends_notes(&self, peer: RaftId) -> bool {
        self.heard.contains_key(&peer)
    }

    /// Returns the forgotten term that has replaced a leader of `term`. Its calls must be refused.
    #[must_use]
    pub fn replaced(&self, term: u64) -> Option<u64> {
        self.memory.floor.map(|floor| floor.term).filter(|forgotten| *forgotten > term)
    }

    /// Decides about this node's vote. `voters` are those in its own log.
    #[must_use]
    pub fn support(&self, asks: Candidacy, voters: &BTreeSet<RaftId>) -> Support {
        // This node may have forgotten voters. Raft elects no candidate with a shorter log.
        let voters = self.heard.get(&asks.candidate).map_or(voters, |note| &note.voters);
        let others = voters.iter().filter(|id| ![self.me, asks.candidate].contains(id));
        let others: Vec<Option<&Note>> = others.map(|id| self.heard.get(id)).collect();
        let all_heard = others.iter().all(Option::is_some);
        let Some(floor) = self.memory.floor else {
            let early = self.trust() == Trust::Unchecked && !all_heard;
            return if early { Support::Withheld } else { Support::Free };
        };
        let best = others.iter().flatten().all(|note| note.stamp.progress.last <= asks.last);
        let vouches = self.asked && self.stayed_up.contains(&asks.candidate);
        let after = if !best || self.outlived.is_some() {
            return Support::Withheld;
        } else if all_heard {
            // Each committed entry is on another voter, too. The floor may be higher, by entries
            // that only this node had.
            floor.term
        } else if vouches && asks.last >= floor.last {
            floor.term.saturating_add(TERMS_SKIPPED)
        } else {
            return Support::Withheld;
        };
        if asks.term > after { Support::Free } else { Support::After(after) }
    }

    /// Processes an accepted append. A leader knows all that is committed only after it has
    /// committed an entry of its own term.
    pub fn appended(&mut self, append: Appended) {
        let Appended { term, matched, committed } = append;
        let current = committed.is_some_and(|at| at.term == term) && matched >= committed;
        let reached = |floor: Floor| term >= floor.term && matched >= floor.last;
        if current && self.memory.floor.is_some_and(reached) {
            self.accept();
        }
    }

    /// Makes the present log count again: it has caught up, other voters have elected this node, or
    /// an operator gives up what is missing.
    pub const fn accept(&mut self) {
        if self.outlived.is_none() && self.memory.floor.take().is_some() {
            self.memory.epoch = self.incarnation;
        }
    }

    /// Returns whether the log of a member, which may be this node, has ever gone back.
    #[must_use]
    pub fn recovery(&self, of: RaftId) -> Option<Recovery> {
        let (behind, epoch) = if of == self.me {
            (self.memory.floor.is_some(), self.memory.epoch)
        } else {
            let known = self.memory.stamps.get(&of);
            let lacks = |now: &Stamp| now.behind || known.is_some_and(|known| now.forgot(known));
            let behind = self.heard.get(&of).is_some_and(|note| lacks(&note.stamp));
            (behind, known.map_or(0, |known| known.epoch))
        };
        if behind {
            Some(Recovery::Behind)
        } else {
            (epoch > 0).then_some(Recovery::CaughtUp(epoch))
        }
    }
}
