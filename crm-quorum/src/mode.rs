//! Decides what a node may do now. This is the one place where everything that limits a node comes
//! together: raft's majority, the two-node takeover, the votes of service quorum, and whether the
//! other nodes have continued without it. The node's controller obeys the [`Decision`].
//!
//! The model of the takeover (`takeover/model.rs`) checks these decisions in every state that two
//! nodes can reach.

use crate::takeover::Service;

/// How long a node that has lost its leader, or its votes, waits before it acts on that, in
/// milliseconds.
pub const QUORUM_GRACE_MS: u64 = 1_500;
/// How long a daemon that has just started waits for the other nodes before it counts them as lost,
/// in milliseconds.
pub const START_GRACE_MS: u64 = 3_000;

/// What a node may decide now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// Has no leader and makes no decisions yet.
    Joining,
    /// Leads: plans for all nodes.
    Leader,
    /// Another node leads.
    Follower,
    /// Continues without a leader, from its last state: the other of the last two members shows no
    /// sign of life.
    Alone,
    /// Has no quorum: decides only about its own resources.
    NoQuorum,
}

/// What happens to the resources that run on a node without a quorum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Running {
    /// `no-quorum-policy` decides.
    Policy,
    /// They keep running, and nothing new starts.
    Keep,
    /// They stop, whatever `no-quorum-policy` says.
    Stop,
}

/// Why the other nodes act without this one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Superseded {
    /// They have continued in a newer generation (ADR-0010).
    Stale,
    /// They have taken over resources that still run here.
    Overtaken,
    /// They have removed this node from the cluster.
    Removed,
}

/// The main reason for a [`Decision`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reason {
    /// The node is part of a quorum.
    Quorate,
    /// The other nodes act without this one.
    Superseded(Superseded),
    /// The votes deny service quorum.
    Outvoted,
    /// The votes are enough, but raft has no majority.
    OnlyVotes,
    /// The node has not been in a quorum since it booted, so the others may have continued without
    /// it (`wait_for_all`).
    NotSinceBoot,
    /// No leader is known yet.
    NoLeader,
    /// The other of the last two members is lost.
    PeerLost,
    /// Raft has no majority.
    NoMajority,
}

/// The result for one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Decision {
    /// What the node may decide.
    pub mode: Mode,
    /// What happens to the resources that run here while there is no quorum.
    pub running: Running,
    /// Why.
    pub reason: Reason,
}

impl Decision {
    /// Returns whether this node may start resources, or have them started.
    #[must_use]
    pub const fn may_start(&self) -> bool {
        matches!(self.mode, Mode::Leader | Mode::Follower | Mode::Alone)
            && !matches!(self.reason, Reason::Outvoted)
    }
}

/// The newest result of the service quorum options ([`crate::votes`]).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Votes {
    /// The node may run resources.
    pub quorate: bool,
    /// A node that was counted is no longer heard, so a new result is about to arrive.
    pub outdated: bool,
}

/// Everything that a decision depends on, except time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "each is one independent fact")]
pub struct Facts {
    /// The other nodes act without this one.
    pub superseded: Option<Superseded>,
    /// A majority of raft's voters was heard recently.
    pub majority: bool,
    /// This node is raft's leader.
    pub leads: bool,
    /// This node is one of exactly two voters.
    pub last_two_voters: bool,
    /// The takeover's answer for this node.
    pub service: Service,
    /// This node has been in a quorum since it booted.
    pub since_boot: bool,
    /// The result of the votes, if any option of service quorum is set.
    pub votes: Option<Votes>,
    /// Number of members, with this node and witnesses. 0: the state has not arrived yet.
    pub members: usize,
    /// No other member shows any sign of life.
    pub silent: bool,
    /// This node is a witness and runs no resources.
    pub witness: bool,
    /// Another member can run resources (it is not a witness).
    pub peer_runs: bool,
    /// Fencing is enabled.
    pub fencing: bool,
    /// `no-quorum-policy=ignore`.
    pub ignores: bool,
}

impl Facts {
    fn outvoted(&self) -> bool {
        self.votes.is_some_and(|votes| !votes.quorate)
    }

    fn carried(&self) -> bool {
        self.votes.is_some_and(|votes| votes.quorate)
    }

    /// Checks whether this node may continue without the other one of the last two members.
    ///
    /// With fencing, the survivor continues, and takes over when the other one is confirmed off
    /// (votequorum's `two_node`). Without fencing, it continues only where the operator has allowed
    /// that, or where the other member is a witness, which runs nothing. The takeover must be
    /// possible, or the others may have continued without this node.
    fn may_continue_alone(&self) -> bool {
        let last_two = self.members == 2
            || (self.members > 2 && self.last_two_voters && self.carried() && self.fencing);
        last_two
            && self.silent
            && self.service != Service::Denied
            && !self.witness
            && self.votes.is_none_or(|votes| votes.quorate && !votes.outdated)
            && (self.ignores || self.fencing || !self.peer_runs)
    }

    fn running(&self, mode: Mode) -> Running {
        let no_quorum = mode == Mode::NoQuorum;
        if self.superseded.is_some() {
            // The others may have started the resources that run here.
            Running::Stop
        } else if no_quorum && self.carried() {
            Running::Keep
        } else if self.members > 2 && self.ignores {
            // Three and more nodes can rely on a majority. A minority that ignores the lost quorum
            // would be a second cluster (docs/reference/compat.md).
            Running::Stop
        } else if no_quorum
            && !self.outvoted()
            && self.members == 2
            && (self.fencing || self.ignores)
        {
            // The other of two nodes is alive, but there is no leader. This node starts nothing
            // that may run there.
            Running::Keep
        } else {
            Running::Policy
        }
    }

    fn reason(&self, mode: Mode) -> Reason {
        if let Some(why) = self.superseded {
            return Reason::Superseded(why);
        }
        match mode {
            _ if self.outvoted() => Reason::Outvoted,
            Mode::Leader | Mode::Follower => Reason::Quorate,
            Mode::Joining if !self.since_boot => Reason::NotSinceBoot,
            Mode::Joining => Reason::NoLeader,
            Mode::Alone => Reason::PeerLost,
            Mode::NoQuorum if self.carried() => Reason::OnlyVotes,
            Mode::NoQuorum => Reason::NoMajority,
        }
    }
}

/// Makes the decisions of one node. It remembers since when a quorum is missing, because a node
/// waits a moment before it acts on that.
#[derive(Debug, Clone)]
pub struct Decider {
    started_ms: u64,
    /// When raft's majority was lost last.
    lost_ms: u64,
    majority: bool,
    /// Since when the votes deny service quorum.
    outvoted_ms: Option<u64>,
    decision: Decision,
}

impl Decider {
    /// Creates the decider of a daemon that starts now.
    #[must_use]
    pub const fn new(now_ms: u64) -> Self {
        let (mode, running, reason) = (Mode::Joining, Running::Policy, Reason::NoLeader);
        Self {
            started_ms: now_ms,
            lost_ms: now_ms,
            majority: false,
            outvoted_ms: None,
            decision: Decision { mode, running, reason },
        }
    }

    /// Returns the last decision.
    #[must_use]
    pub const fn decision(&self) -> Decision {
        self.decision
    }

    /// Decides from the present facts.
    pub fn decide(&mut self, now_ms: u64, facts: &Facts) -> Decision {
        if self.majority && !facts.majority {
            self.lost_ms = now_ms;
        }
        self.majority = facts.majority;
        self.outvoted_ms = facts.outvoted().then(|| self.outvoted_ms.unwrap_or(now_ms));
        let mode = self.mode(now_ms, facts);
        self.decision = Decision { mode, running: facts.running(mode), reason: facts.reason(mode) };
        self.decision
    }

    fn mode(&mut self, now_ms: u64, facts: &Facts) -> Mode {
        if facts.superseded.is_some() {
            return Mode::NoQuorum;
        }
        if facts.majority {
            // The votes of the others take a moment to arrive.
            let waits = facts.outvoted() && !self.outvoted_for_good(now_ms);
            return match facts.leads {
                true if waits => self.during_grace(),
                true => Mode::Leader,
                false => Mode::Follower,
            };
        }
        if !facts.since_boot || facts.members == 0 {
            return Mode::Joining;
        }
        if facts.may_continue_alone() {
            // After a start, the peer's heartbeats need time to arrive.
            return if now_ms >= self.listening_ms() { Mode::Alone } else { Mode::Joining };
        }
        if self.decision.mode == Mode::Alone {
            // The peer shows some sign of life again. Both nodes get time to agree on a leader.
            self.lost_ms = now_ms;
        }
        if now_ms >= self.grace_ends() { Mode::NoQuorum } else { self.during_grace() }
    }

    /// Returns the mode while the grace period runs. A node that has lost its quorum does not
    /// return to `Joining`.
    const fn during_grace(&self) -> Mode {
        match self.decision.mode {
            Mode::NoQuorum => Mode::NoQuorum,
            Mode::Joining | Mode::Leader | Mode::Follower | Mode::Alone => Mode::Joining,
        }
    }

    /// Returns when the daemon started.
    #[must_use]
    pub const fn started_ms(&self) -> u64 {
        self.started_ms
    }

    /// Returns until when a node that was not heard yet may still be alive.
    #[must_use]
    pub const fn listening_ms(&self) -> u64 {
        self.started_ms + START_GRACE_MS
    }

    fn grace_ends(&self) -> u64 {
        self.listening_ms().max(self.lost_ms + QUORUM_GRACE_MS)
    }

    fn outvoted_from(&self) -> Option<u64> {
        self.outvoted_ms.map(|since| self.listening_ms().max(since + QUORUM_GRACE_MS))
    }

    /// Returns whether raft has a majority, but the votes have denied service quorum for longer
    /// than the grace period.
    #[must_use]
    pub fn outvoted_for_good(&self, now_ms: u64) -> bool {
        self.majority && self.outvoted_from().is_some_and(|from| now_ms >= from)
    }

    /// Returns when time alone may change the decision.
    #[must_use]
    pub fn deadline(&self, now_ms: u64) -> Option<u64> {
        let waits = self.decision.mode == Mode::Joining || !self.majority;
        let grace = waits.then(|| self.grace_ends());
        let all = [grace, Some(self.listening_ms()), self.outvoted_from()];
        all.into_iter().flatten().filter(|at| *at > now_ms).min()
    }
}
