//! Service quorum as a state machine: it decides whether this node may run resources and fence.
//! Each node has its own. It takes events with the current time, and gives a [`Verdict`] after
//! each.
//!
//! *Consensus quorum* (a raft majority, needed to change the CIB) is separate and not handled here.
//! The two can differ. With `two_node`, one of two nodes runs resources but cannot change the CIB.
//! After `last_man_standing`, two of five nodes run resources, and can change the CIB once raft's
//! membership has followed.
//!
//! # Ballots
//! Votequorum lowers the expected votes on each node separately, and relies on all nodes of a
//! partition doing so at the same time. Here votes are counted against a numbered [`Ballot`], which
//! newer ballots replace by these rules:
//! - A node is quorate only if the nodes that it sees carry *every* ballot that may be in force,
//!   that is, have enough votes for it.
//! - The nodes of a quorate partition may create a new ballot: without lost nodes, with returned
//!   nodes, or with another tie node. Each node lists it in its [`VoteMessage`] beside the old one,
//!   and is bound by it from then on.
//! - A node drops the old ballot once it sees enough nodes to carry the old one that all list the
//!   new one.
//!
//! So any partition that could carry the old ballot contains a node that lists the new one, and
//! that binds all nodes that see it. This is dynamic voting in two phases. It needs no agreed
//! membership.
//!
//! # An example
//! Nodes a to e have one vote each, and `last_man_standing` is set.
//!
//! | step | event | ballots on a, b and c |
//! |---|---|---|
//! | 1 | d and e are cut off; a, b and c have 3 of 5 votes | old: a to e |
//! | 2 | the window ends, and they create a ballot | old, and new: a, b, c |
//! | 3 | each sees that all three list the new one | new |
//! | 4 | c is cut off from a and b, and meets d and e | new |
//!
//! Now a and b have 2 of 3 votes and are quorate. The other three would carry the old ballot, but
//! c shows them the new one, of which they have 1 of 3 votes. If c is cut off before it lists the
//! new ballot, a and b cannot drop the old one. Then they lose the quorum, and c, d and e may have
//! it. If a and b dropped the old ballot at step 2, both sides would be quorate in that case.
//!
//! # Guarantees
//! Two nodes that see no node in common are never both quorate, if each has received the newest
//! [`VoteMessage`] of the peers that it sees since the last change. Whether this holds depends on
//! the options:
//!
//! - Plain majority, `expected_votes`, `wait_for_all`: always, because two majorities overlap.
//! - `auto_tie_breaker`, `last_man_standing`, `allow_downscale`: always, if each node's [`Memory`]
//!   survives its restarts. Where it may not, `wait_for_all` must be set. The reason is the rules
//!   for ballots, and that half of the votes carries a ballot only with its tie node.
//! - Members added and removed: if they change one at a time, and all nodes of a quorate partition
//!   have applied a change before the next one. A node that meets one with a newer change must
//!   apply that first. The log ensures this order. Majorities of n and n + 1 overlap.
//! - `two_node`: **not guaranteed**, because 1 of 2 votes is no majority. Fencing decides.
//! - Expected votes set by hand, or a wait cancelled by hand where memory was lost: **not
//!   guaranteed**. The administrator states that the other nodes are down.
//!
//! A network partition is detected after the dead interval. Until then the losing side still
//! considers itself quorate. Fencing or the watchdog covers that time, with every option.

use crate::options::{Member, Policy, Rules, TieNode};
use crate::verdict::{Count, Reason, Verdict};
use fnv::FnvHasher;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::hash::Hasher;
use thiserror::Error;

/// The nodes and the total against which votes are counted.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Ballot {
    /// Increases with each new ballot. Version 0 comes from the configuration, and the nodes have
    /// not agreed on it yet.
    pub version: u64,
    /// The nodes whose votes are counted.
    pub counted: BTreeSet<String>,
    /// Votes expected; at least those of `counted`.
    pub total: u64,
    /// The node that breaks a tie.
    pub tie: Option<String>,
}

/// The quorum state that a node sends to each peer. A peer is counted once its first `VoteMessage`
/// has arrived.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct VoteMessage {
    /// The sender is quorate.
    pub quorate: bool,
    /// `wait_for_all` keeps the sender from being quorate.
    pub waiting: bool,
    /// The sender is leaving or was removed, so its vote no longer counts.
    pub leaving: bool,
    /// The ballots that may be in force, oldest first.
    pub ballots: Vec<Ballot>,
}

impl VoteMessage {
    /// Returns a hash that identifies this `VoteMessage` in heartbeats (FNV-1a, the same on all
    /// builds).
    #[must_use]
    pub fn fingerprint(&self) -> u64 {
        let flags = [self.quorate, self.waiting, self.leaving].map(u8::from);
        let mut hash = FnvHasher::default();
        hash.write(&flags);
        for ballot in &self.ballots {
            hash.write(&ballot.version.to_le_bytes());
            hash.write(&ballot.total.to_le_bytes());
            // Names contain no zero byte, so it ends a name. An empty name ends the list.
            let tie = ballot.tie.iter();
            for name in ballot.counted.iter().chain([&String::new()]).chain(tie) {
                hash.write(name.as_bytes());
                hash.write(&[0]);
            }
        }
        hash.finish()
    }
}

/// State that a node needs after a restart. When it has changed, store it before the
/// [`VoteMessage`] is sent.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Memory {
    /// The ballots that may be in force, oldest first.
    pub ballots: Vec<Ballot>,
    /// The members for which the ballots were made.
    pub members: Vec<Member>,
    /// The most votes ever expected, for `expected_votes_tracking`.
    pub tracked: u64,
}

/// An input to the state machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// The peers that are alive now, each with its newest [`VoteMessage`]. A peer that is missing
    /// here is gone. Include a peer only while its heartbeats carry the
    /// [`VoteMessage::fingerprint`] of the `VoteMessage` given here, or if they did less than the
    /// dead interval ago.
    View(BTreeMap<String, VoteMessage>),
    /// The members as configured from now on.
    Members(Vec<Member>),
    /// The options as configured from now on. While only some nodes have them, only the weaker
    /// guarantee of the old and the new policy holds.
    Policy(Policy),
    /// The administrator ends the wait of `wait_for_all`.
    CancelWait,
    /// This node leaves cleanly.
    Leave,
    /// Time has passed (see [`Quorum::wake_ms`]).
    Tick,
}

/// Expected votes that cannot be set by hand.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error("cannot expect {votes} votes: {have} are here; give a number from {have} to {}", (have * 2).saturating_sub(1))]
pub struct ExpectedError {
    /// Asked for.
    pub votes: u64,
    /// Present.
    pub have: u64,
}

/// Service quorum of one node.
#[derive(Debug, Clone)]
pub struct Quorum {
    me: String,
    policy: Policy,
    rules: Rules,
    members: BTreeMap<String, Member>,
    peers: BTreeMap<String, VoteMessage>,
    /// Peers that left cleanly and have not returned.
    left: BTreeSet<String>,
    /// Sorted; never empty.
    ballots: Vec<Ballot>,
    tracked: u64,
    waiting: bool,
    leaving: bool,
    /// When lost nodes may be removed from the ballot.
    due_ms: Option<u64>,
    verdict: Verdict,
}

impl Quorum {
    /// Creates the state machine of a node that has just started and sees no peer. `memory` is the
    /// value of [`Quorum::memory`] before the restart, or the default for a new node.
    #[must_use]
    pub fn new(me: &str, policy: Policy, members: &[Member], memory: Memory) -> Self {
        let now = if memory.ballots.is_empty() { members } else { &memory.members };
        let rules = policy.rules(now);
        let mut core = Self {
            me: me.to_owned(),
            waiting: rules.waits,
            rules,
            members: by_name(now),
            peers: BTreeMap::new(),
            left: BTreeSet::new(),
            ballots: memory.ballots,
            tracked: memory.tracked,
            leaving: false,
            due_ms: None,
            verdict: Verdict {
                quorate: false,
                waiting: false,
                count: Count::default(),
                reason: Reason::NoMember,
            },
            policy,
        };
        if core.ballots.is_empty() {
            core.ballots.push(core.first_ballot());
        }
        core.ballots.sort();
        core.reseat(members);
        core.settle(0);
        core
    }

    /// Processes an event and returns the new verdict. `now_ms` never goes back.
    pub fn apply(&mut self, now_ms: u64, event: Event) -> &Verdict {
        match event {
            Event::View(peers) => self.look(now_ms, peers),
            Event::Members(members) => self.reseat(&members),
            Event::Policy(policy) => {
                self.policy = policy;
                // If the new options include `wait_for_all`, a node that is not quorate now has to
                // wait, too.
                self.waiting |= !self.verdict.quorate;
                let members: Vec<Member> = self.members.values().cloned().collect();
                self.reseat(&members);
            }
            Event::CancelWait => self.waiting = false,
            Event::Leave => self.leaving = true,
            Event::Tick => {}
        }
        self.settle(now_ms);
        &self.verdict
    }

    /// Sets the expected votes by hand, for the whole partition. With a lower number than before,
    /// the administrator states that the missing nodes are down. This is not checked, so it needs
    /// fencing.
    ///
    /// # Errors
    /// When the votes present are no majority of `votes`, or are more than `votes`.
    pub fn expect_votes(&mut self, now_ms: u64, votes: u64) -> Result<&Verdict, ExpectedError> {
        let here = self.here();
        let have = self.votes(&here);
        if votes < have || votes / 2 >= have {
            return Err(ExpectedError { votes, have });
        }
        let newest = self.newest();
        let total = votes.max(have);
        let mut counted: BTreeSet<String> = newest.counted.union(&here).cloned().collect();
        if self.votes(&counted) > total {
            counted = here;
        }
        let tie = self.first(&counted).or_else(|| newest.tie.clone());
        let version = newest.version.saturating_add(1);
        self.ballots = vec![Ballot { version, counted, total, tie }];
        self.settle(now_ms);
        Ok(&self.verdict)
    }

    /// Returns the verdict after the last event.
    #[must_use]
    pub const fn verdict(&self) -> &Verdict {
        &self.verdict
    }

    /// Returns the state to send to the peers.
    #[must_use]
    pub fn message(&self) -> VoteMessage {
        VoteMessage {
            quorate: self.verdict.quorate,
            waiting: self.waiting,
            // A removed node must not count for peers that do not have the removal yet.
            leaving: self.leaving || !self.members.contains_key(&self.me),
            ballots: self.ballots.clone(),
        }
    }

    /// Returns the state to store.
    #[must_use]
    pub fn memory(&self) -> Memory {
        Memory {
            ballots: self.ballots.clone(),
            members: self.members.values().cloned().collect(),
            tracked: self.tracked,
        }
    }

    /// Returns when an [`Event::Tick`] will change something, unless another event comes first.
    #[must_use]
    pub const fn wake_ms(&self) -> Option<u64> {
        self.due_ms
    }

    fn newest(&self) -> &Ballot {
        self.ballots
            .last()
            .expect("there is always a ballot: `new` makes one, nothing removes the last")
    }

    fn first_ballot(&self) -> Ballot {
        let counted: BTreeSet<String> = self.members.keys().cloned().collect();
        let tracked = if self.rules.tracking { self.tracked } else { 0 };
        let tie = self.first(&counted);
        Ballot { version: 0, counted, total: self.rules.expected.max(tracked), tie }
    }

    /// Returns the members that are present and not leaving, including this node.
    fn here(&self) -> BTreeSet<String> {
        let peers = self.peers.iter().filter(|(_, word)| !word.leaving).map(|(name, _)| name);
        peers.chain([&self.me]).filter(|n| self.members.contains_key(*n)).cloned().collect()
    }

    fn votes(&self, names: &BTreeSet<String>) -> u64 {
        names.iter().filter_map(|n| self.members.get(n)).map(|m| u64::from(m.votes)).sum()
    }

    /// Returns which of these nodes breaks ties.
    fn first(&self, names: &BTreeSet<String>) -> Option<String> {
        let members = || names.iter().filter_map(|n| self.members.get(n));
        match self.rules.tie.as_ref()? {
            TieNode::Lowest => members().min_by_key(|m| m.id).map(|m| m.name.clone()),
            TieNode::Highest => members().max_by_key(|m| m.id).map(|m| m.name.clone()),
            TieNode::List(list) => list.iter().find(|n| names.contains(*n)).cloned(),
        }
    }

    fn look(&mut self, now_ms: u64, peers: BTreeMap<String, VoteMessage>) {
        let before = self.here();
        self.left.extend(peers.iter().filter(|(_, word)| word.leaving).map(|(n, _)| n.clone()));
        self.left.retain(|name| peers.get(name).is_none_or(|word| word.leaving));
        self.peers = peers;
        let dynamic = self.rules.last_man || self.rules.tie.is_some();
        if dynamic && !before.is_subset(&self.here()) {
            self.due_ms = Some(now_ms.saturating_add(self.rules.window_ms));
        }
    }

    /// Applies new members or options. The administrator ordered the change, so it may lower the
    /// expected votes.
    fn reseat(&mut self, members: &[Member]) {
        let rules = self.policy.rules(members);
        let new = by_name(members);
        if new == self.members && rules == self.rules {
            return;
        }
        let order_changed = rules.tie != self.rules.tie;
        self.rules = rules;
        let old = std::mem::replace(&mut self.members, new);
        let votes_before = |names: &BTreeSet<String>| -> u64 {
            names.iter().filter_map(|n| old.get(n)).map(|m| u64::from(m.votes)).sum()
        };
        let full = self.first_ballot();
        let mut ballots = std::mem::take(&mut self.ballots);
        for ballot in &mut ballots {
            let all = old.keys().all(|name| ballot.counted.contains(name));
            let spare = ballot.total.saturating_sub(votes_before(&ballot.counted));
            let added = self.members.keys().filter(|name| !old.contains_key(*name));
            ballot.counted.extend(added.cloned());
            let before = ballot.counted.len();
            ballot.counted.retain(|name| self.members.contains_key(name));
            let removed = ballot.counted.len() < before;
            ballot.total =
                if all { full.total } else { self.votes(&ballot.counted).saturating_add(spare) };
            if order_changed || (!removed && ballot.tie.is_none()) {
                ballot.tie = self.first(&ballot.counted);
            } else if removed {
                // Without the removed member, half of an old ballot may be bound to a newer one
                // that this node does not know. The next ballot has a tie node again.
                ballot.tie = None;
            }
        }
        ballots.sort();
        ballots.dedup();
        self.ballots = ballots;
    }

    fn settle(&mut self, now_ms: u64) {
        self.merge();
        loop {
            while self.supersede() {}
            self.judge();
            let Some(next) = self.wanted(now_ms) else { break };
            self.ballots.push(next);
        }
        // Each loss is handled once. Otherwise nodes that see different peers could undo each
        // other's ballots forever.
        if !self.verdict.quorate || self.due_ms.is_some_and(|due| due <= now_ms) {
            self.due_ms = None;
        }
        if self.verdict.quorate {
            self.left.clear();
        }
        self.tracked = self.tracked.max(self.newest().total);
    }

    /// Merges the ballots of all visible nodes. A ballot may be in force if any of them lists it,
    /// unless one of them has already dropped its version. Version 0 is only what each node read in
    /// its own configuration. For the same members the higher total counts, if the peer is quorate
    /// or `expected_votes_tracking` is set.
    fn merge(&mut self) {
        let mut all: BTreeSet<Ballot> = self.ballots.iter().cloned().collect();
        let mut over = self.ballots.first().map_or(0, |b| b.version);
        // A removed member counts here too: it may have passed on a ballot before it was removed.
        for word in self.peers.values() {
            over = over.max(word.ballots.first().map_or(0, |b| b.version));
            // Ignore ballots whose members are all removed.
            let binds = |b: &&Ballot| b.version > 0 && !b.counted.is_empty();
            all.extend(word.ballots.iter().filter(binds).cloned());
        }
        all.retain(|b| b.version >= over);
        // None is left if all newer ballots are ignored. Then this node's own stay in force.
        if !all.is_empty() {
            self.ballots = all.into_iter().collect();
        }
        let raises = |word: &&VoteMessage| word.quorate || self.rules.tracking;
        let totals = |mine: &Ballot| {
            let configured = self.peers.values().filter(raises).flat_map(|w| &w.ballots);
            let same = configured.filter(|b| b.version == 0 && b.counted == mine.counted);
            same.map(|b| b.total).max()
        };
        if let Some(mine) = self.ballots.first().filter(|b| b.version == 0)
            && let Some(total) = totals(mine)
            && let Some(mine) = self.ballots.first_mut()
        {
            mine.total = mine.total.max(total);
        }
    }

    /// Drops the ballots that a newer one replaces: the visible nodes that list the newer ballot
    /// carry every older one. Returns false if there are none.
    fn supersede(&mut self) -> bool {
        let here = self.here();
        let newer = self.ballots.iter().rev().find(|ballot| {
            let lists = |word: &VoteMessage| {
                word.ballots.contains(ballot)
                    || word.ballots.first().is_some_and(|b| b.version > ballot.version)
            };
            let bound: BTreeSet<String> = here
                .iter()
                .filter(|name| **name == self.me || self.peers.get(*name).is_some_and(lists))
                .cloned()
                .collect();
            let mut older = self.ballots.iter().filter(|b| b.version < ballot.version);
            older.all(|b| self.carried(b, &bound))
        });
        let over = newer.map_or(0, |ballot| ballot.version);
        let before = self.ballots.len();
        self.ballots.retain(|b| b.version >= over);
        self.ballots.len() < before
    }

    /// Counts the votes of these nodes for a ballot.
    fn count(&self, ballot: &Ballot, who: &BTreeSet<String>) -> Count {
        let have = self.votes(&ballot.counted.intersection(who).cloned().collect());
        let expected = ballot.total;
        let needed = if self.rules.two_node { 1 } else { expected / 2 + 1 };
        Count { have, expected, needed }
    }

    /// Returns the tie node, if there is one and the votes are exactly half.
    fn tie<'a>(&self, ballot: &'a Ballot, count: Count) -> Option<&'a String> {
        self.rules.tie.as_ref()?;
        ballot.tie.as_ref().filter(|_| count.have * 2 == count.expected)
    }

    fn carried(&self, ballot: &Ballot, who: &BTreeSet<String>) -> bool {
        let count = self.count(ballot, who);
        count.have >= count.needed || self.tie(ballot, count).is_some_and(|node| who.contains(node))
    }

    fn judge(&mut self) {
        let here = self.here();
        let failing = self.ballots.iter().rev().find(|b| !self.carried(b, &here));
        let carried = failing.is_none();
        let ballot = failing.unwrap_or_else(|| self.newest());
        let count = self.count(ballot, &here);
        let all = carried && count.have >= count.expected;
        let settled = self.peers.iter().any(|(name, word)| {
            self.members.contains_key(name) && word.quorate && !word.waiting && !word.leaving
        });
        let waiting = self.rules.waits && (!carried || (self.waiting && !all && !settled));
        let reason = self.reason(ballot, &here, carried, waiting);
        let quorate =
            matches!(reason, Reason::Enough(_) | Reason::TwoNode(_) | Reason::TieBroken { .. });
        self.waiting = waiting;
        self.verdict = Verdict { quorate, waiting, count, reason };
    }

    fn reason(
        &self,
        ballot: &Ballot,
        here: &BTreeSet<String>,
        carried: bool,
        waiting: bool,
    ) -> Reason {
        let count = self.count(ballot, here);
        let missing = || ballot.counted.difference(here).cloned().collect();
        if !self.members.contains_key(&self.me) {
            return Reason::NoMember;
        }
        if self.leaving {
            return Reason::Leaving;
        }
        if waiting {
            return Reason::WaitingForAll { count, missing: missing() };
        }
        match (carried, self.tie(ballot, count)) {
            (true, Some(node)) if count.have < count.needed => {
                Reason::TieBroken { count, node: node.clone() }
            }
            (true, _) if count.have * 2 <= count.expected => Reason::TwoNode(count),
            (true, _) => Reason::Enough(count),
            (false, Some(node)) => Reason::TieLost { count, node: node.clone() },
            (false, None) => Reason::TooFew { count, missing: missing() },
        }
    }

    /// Returns the ballot that should replace the newest one, if any. Only a quorate node may
    /// replace it.
    fn wanted(&self, now_ms: u64) -> Option<Ballot> {
        if !self.verdict.quorate {
            return None;
        }
        let here = self.here();
        let base = self.newest();
        let mut next = base.clone();
        let returned: BTreeSet<String> = here.difference(&base.counted).cloned().collect();
        next.total = next.total.saturating_add(self.votes(&returned));
        next.counted.extend(returned);
        self.strike_leavers(&mut next, &here);
        if self.due_ms.is_some_and(|due| due <= now_ms) {
            self.strike_lost(&mut next, &here);
        }
        let first = self.first(&next.counted);
        if first.as_ref() == Some(&self.me) && next.counted.is_subset(&here) {
            next.tie = first;
        }
        let rivals = self.ballots.iter().filter(|b| b.version == base.version).count() > 1;
        if next == *base && !rivals {
            return None;
        }
        next.version = base.version.checked_add(1)?;
        self.carried(&next, &here).then_some(next)
    }

    fn strike_leavers(&self, next: &mut Ballot, here: &BTreeSet<String>) {
        let Some(floor) = self.rules.floor else { return };
        for name in self.left.difference(here) {
            let votes = self.members.get(name).map_or(0, |m| u64::from(m.votes));
            if next.counted.contains(name) && next.total.saturating_sub(votes) >= floor {
                next.counted.remove(name);
                next.total -= votes;
            }
        }
    }

    /// Removes lost nodes from the next ballot, after the window. With `last_man_standing`, all
    /// lost nodes are removed. With `auto_tie_breaker`, one is removed if that makes the number of
    /// votes even, so that there are halves. A majority also moves the tie from a lost node to a
    /// present one. The first node in the order takes the tie back when all are present again (see
    /// `wanted`).
    fn strike_lost(&self, next: &mut Ballot, here: &BTreeSet<String>) {
        if next.counted.is_subset(here) {
            return;
        }
        let count = self.count(next, here);
        if self.rules.last_man && (count.have >= 2 || self.rules.tie.is_some()) {
            next.counted.clone_from(here);
            next.total = count.have;
        }
        if self.rules.tie.is_none() {
            return;
        }
        let lost = next.counted.difference(here).filter_map(|n| self.members.get(n));
        if next.total % 2 == 1
            && let Some(member) = lost.filter(|m| m.votes % 2 == 1).max_by_key(|m| m.id)
        {
            next.counted.remove(&member.name);
            next.total -= u64::from(member.votes);
        }
        if count.have >= count.needed && next.tie.as_ref().is_none_or(|node| !here.contains(node)) {
            let first = self.first(here);
            next.tie = first.or_else(|| next.tie.take());
        }
    }
}

fn by_name(members: &[Member]) -> BTreeMap<String, Member> {
    members.iter().map(|member| (member.name.clone(), member.clone())).collect()
}
