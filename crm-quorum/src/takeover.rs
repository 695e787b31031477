//! Takeover in a cluster of two nodes: how the survivor continues after its peer was confirmed off,
//! and how the peer rejoins (ADR-0010).
//!
//! [`Takeover`] is a state machine: it takes events and calls, and returns effects. The caller
//! carries out the effects in their order. [`Effect::Store`] and [`Effect::Mark`] must be complete
//! before any later effect, and before the next greeting is sent. No effect has a reply. The next
//! step follows from events (who leads, what is in the log), so a late result does no harm, and a
//! lost step is requested again at [`Event::Tick`].
//!
//! # Terms
//!
//! - *Generation*: begins when one node continues alone. The *lineage* lists a node's generations.
//!   Every call and reply carries it in a [`Greeting`]. A node whose lineage is a shorter prefix of
//!   the other's is *stale*. If neither is a prefix, the two have *diverged*.
//! - *Incarnation*: the number of one start of a daemon. It only grows.
//! - [`Mark`]: proof that the peer has not continued without this node. A reboot destroys it.
//!
//! # Why two nodes never both take over
//!
//! Raft with two voters stops when one is gone, and a node cannot tell a dead peer from a cut
//! cable. So silence only leads to fencing. A takeover needs all of these (`settle`):
//!
//! 1. **Nothing was committed without this node** (`pair`). With two voters each committed entry
//!    is in both logs, so the survivor loses none.
//! 2. **The peer was confirmed off**, in the newest incarnation that is known here (`confirm`).
//!    Hearing the peer again voids the confirmation (`hear`).
//! 3. **This node has a mark** (`marked`). It gets one as the only voter, or from a greeting of
//!    the same lineage that repeats its present incarnation (`contact`).
//!
//! Suppose that alpha takes over. By rule 2 beta was off before, so beta has lost its mark. For a
//! new one it needs a greeting in which alpha repeats beta's new incarnation. If alpha hears that
//! incarnation before it decides, its confirmation is void, and it does not take over. If it hears
//! it afterwards, its greeting has the new generation, and beta becomes stale. If both fence at
//! once, each would have to decide after the other went off, and before it went off itself. At most
//! one can.
//!
//! Without rule 1, the survivor could lack entries that a majority of three has committed. Without
//! rule 2, both sides of a cut would continue, or an old confirmation would count against a peer
//! that is back. Without rule 3, the fenced node would boot behind the cut, fence the survivor,
//! and continue from its old log.
//!
//! The proof needs fencing that really powers off or resets. An operator can stand in for the mark
//! ([`Order::CancelWait`]), or for all three rules ([`Order::Force`]). If the operator was wrong,
//! the lineages diverge, and the nodes refuse each other's calls until a merge.
//!
//! # An example
//!
//! The cable between alpha and beta is cut. Both have a mark, and alpha's fencing is faster.
//!
//! | step | alpha | beta |
//! |---|---|---|
//! | 1 | [`Event::Lost`]: starts nothing new, asks for fencing | the same |
//! | 2 | [`Event::Confirmed`]: stores [`Durable::intent`] | is off |
//! | 3 | answers raft in beta's place ([`Effect::SimulatePeers`]) | boots without a mark |
//! | 4 | is elected, logs generation 1, becomes the only voter | waits, and fences nobody |
//! | 5 | the cable is back: refuses beta's raft calls | is stale: [`Effect::Yield`] |
//! | 6 | adds beta as a learner, then as a voter | asks to rejoin, gets a new mark |
//!
//! If alpha crashes after step 2, it finds the intent at its next start and continues at step 3.
//! `takeover/model.rs` checks the rules in every state that two nodes reach within its bounds.

use crate::lineage::{Cause, Evidence, Freshness, Gap, Generation, GenerationId, Lineage, RaftId};
use crate::reversion::Trust;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

mod calls;
mod describe;
mod greeting;
#[cfg(test)]
mod model;
mod state;
#[cfg(test)]
mod tests;

pub use greeting::{Call, Greeting, Refusal};
pub use state::{Refused, State, Wait};

/// One boot of the machine (`/proc/sys/kernel/random/boot_id`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct BootId(pub [u8; 16]);

/// Identifies one start of the daemon on a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Identity {
    /// Raft id of this node.
    pub id: RaftId,
    /// Number of this daemon start, greater than that of every earlier start.
    pub incarnation: u64,
    /// The current boot.
    pub boot: BootId,
}

/// A membership from the raft log. During a change there are two sets of voters, and a majority of
/// each is needed.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub struct Voters {
    /// The sets of voters.
    pub sets: Vec<BTreeSet<RaftId>>,
    /// Log index of the entry.
    pub at: u64,
}

impl Voters {
    fn all(&self) -> BTreeSet<RaftId> {
        self.sets.iter().flatten().copied().collect()
    }

    /// Returns the other voters, once for each set that contains them.
    fn other_than(&self, id: RaftId) -> impl Iterator<Item = RaftId> {
        self.sets.iter().flatten().copied().filter(move |other| *other != id)
    }

    /// Checks that nothing can be committed without this node, neither now nor after the current
    /// membership change. The last set decides, because a majority of it is needed in both cases.
    /// (After `[{1, 2}, {1, 2, 3}]` the membership is `{1, 2, 3}`, which can commit without 1.)
    fn need(&self, id: RaftId) -> bool {
        self.sets.last().is_some_and(|set| set.contains(&id) && set.len() <= 2)
    }

    /// Checks that these two nodes are a majority of every set.
    fn suffice(&self, one: RaftId, two: RaftId) -> bool {
        let votes = |set: &BTreeSet<_>| set.iter().filter(|id| [one, two].contains(id)).count();
        self.sets.iter().all(|set| votes(set) * 2 > set.len())
    }

    fn has(&self, id: RaftId) -> bool {
        !self.sets.is_empty() && self.sets.iter().all(|set| set.contains(&id))
    }

    fn only(&self, id: RaftId) -> bool {
        self.sets.len() == 1 && self.sets.iter().all(|set| set.len() == 1 && set.contains(&id))
    }
}

/// The lineage of the other side, found after both sides continued separately.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Foreign {
    /// The node that reported it.
    pub peer: RaftId,
    /// Its generations, oldest first.
    pub lineage: Vec<GenerationId>,
    /// Number of generations common to both sides. The state at the last common one is the base of
    /// the merge.
    pub common: usize,
}

/// State that must survive restarts and reboots. The caller stores it and passes it to
/// [`Takeover::start`].
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Durable {
    /// The generations in this node's log, applied or not. After a restart the log is ahead of what
    /// is known to be committed, and the lineage must never go back.
    pub lineage: Lineage,
    /// Log index of the newest generation.
    pub since: u64,
    /// The last membership known to be committed.
    pub committed: Voters,
    /// A takeover that is decided. It is always completed, also after a restart.
    pub intent: Option<Generation>,
    /// The other side of a divergence.
    pub diverged: Option<Foreign>,
    /// The newest generation of each lineage that lost a merge. If such a lineage continues after
    /// that, it has diverged again.
    pub disowned: BTreeSet<GenerationId>,
    /// The highest raft id that has ever been a voter.
    pub highest_id: RaftId,
}

impl Durable {
    /// Returns the initial state of a founding node, and of a node that has just joined. A joining
    /// node receives the later generations with the log.
    #[must_use]
    pub fn new(cluster: GenerationId) -> Self {
        Self {
            lineage: Lineage::founded(cluster),
            since: 0,
            committed: Voters::default(),
            intent: None,
            diverged: None,
            disowned: BTreeSet::new(),
            highest_id: 0,
        }
    }
}

/// Proof that no peer has continued without this node in this boot.
///
/// With more than two voters it shows only that the node had a quorum. It is stored in `/run`, so
/// it survives a restart of the daemon but not a reboot. The boot id makes it invalid if `/run`
/// survives a reboot.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Mark {
    /// The boot in which the mark was written.
    pub boot: BootId,
    /// The newest generation at that time.
    pub head: GenerationId,
    /// The peer that was in contact, this node itself while it is the only voter, or 0 with more
    /// than two voters. It allows a takeover from the named peer, or from any if it names this
    /// node.
    pub peer: RaftId,
    /// The newest known incarnation of each peer. While there is a mark, a new incarnation is
    /// stored here before a greeting contains it.
    pub heard: BTreeMap<RaftId, u64>,
}

impl Mark {
    /// Returns the mark of a node about which only this is known: it has been in a quorum since it
    /// booted.
    #[must_use]
    pub const fn without_peer(boot: BootId, head: GenerationId) -> Self {
        Self { boot, head, peer: MAJORITY, heard: BTreeMap::new() }
    }
}

/// An input to the state machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// Raft reports whether this node leads (also if only by the simulated replies of
    /// [`Effect::SimulatePeers`]), and whether a quorum was confirmed recently.
    Leadership {
        /// This node leads.
        leads: bool,
        /// A quorum confirms the current leader, which is this node or another one.
        quorate: bool,
    },
    /// Raft reports the effective membership (the last one in the log) and the last committed one.
    Voters {
        /// The last membership in the log.
        effective: Voters,
        /// The last committed membership.
        committed: Voters,
    },
    /// Generations are durable in this node's log or snapshot. Report them in order, and before the
    /// append is acknowledged. After the start, report all generations in the log and the snapshot,
    /// because an entry is written before the state of this module is stored.
    Logged {
        /// All generations in the entries or the snapshot. Known ones are skipped.
        generations: Vec<Generation>,
        /// Log index of the last one.
        at: u64,
    },
    /// The failure detector reports that the peer is silent on all links.
    Lost {
        /// The peer's raft id.
        peer: RaftId,
    },
    /// A heartbeat of the peer arrived, so the peer is alive. Heartbeats contain no generations.
    Heard {
        /// The peer's raft id.
        peer: RaftId,
        /// Its incarnation.
        incarnation: u64,
    },
    /// Fencing or an operator confirmed that the peer was off.
    Confirmed {
        /// The proof, with the incarnation from the [`Effect::Fence`].
        evidence: Evidence,
        /// A new uuid for the generation that may follow.
        id: GenerationId,
    },
    /// A learner has the whole log.
    CaughtUp {
        /// The peer's raft id.
        peer: RaftId,
    },
    /// Whether this node can rely on its log has changed (ADR-0031).
    Log(Trust),
    /// This member is the only witness. It cannot commit without a node.
    Witness(RaftId),
    /// The work requested by [`Effect::Yield`] is done.
    Stopped,
    /// Time has passed. Steps that are still due are requested again.
    Tick,
}

/// An order from an operator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Order {
    /// Do not wait for the peer: the operator states that it has nothing newer. The peer must still
    /// be confirmed off.
    CancelWait {
        /// The operator's name.
        operator: String,
    },
    /// Continue without the other nodes.
    Force {
        /// The operator's name.
        operator: String,
        /// Continue even if the others may be alive. This makes an UNFENCED generation, and a
        /// divergence if they are alive.
        accept_divergence: bool,
        /// A new uuid for the generation.
        id: GenerationId,
        /// Wall clock in milliseconds.
        at_ms: u64,
    },
    /// Ends a divergence.
    Merge {
        /// Newest generation of the side that wins.
        winner: GenerationId,
    },
}

/// A step of a takeover. It is repeated until events show that it is done.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Reset the backoff and elect this node.
    Elect,
    /// Write the generation to the log.
    Propose(Generation),
    /// Make this node the only voter.
    Alone,
}

/// An action for the caller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Store this durably.
    Store(Box<Durable>),
    /// Replace or remove the mark in `/run`.
    Mark(Option<Mark>),
    /// From now on, simulate the raft replies of these peers: votes granted, appends stored. An
    /// empty set ends the simulation.
    SimulatePeers(BTreeSet<RaftId>),
    /// A step of the takeover.
    Do(Step),
    /// Fence the peer.
    Fence {
        /// The peer's raft id.
        peer: RaftId,
        /// The newest known incarnation of the peer, to be copied into the [`Evidence`].
        incarnation: u64,
    },
    /// Stop or demote all resources here, or fence this node itself; then report
    /// [`Event::Stopped`].
    Yield {
        /// The node that continued without this one.
        by: RaftId,
    },
    /// Send [`Call::Rejoin`].
    AskRejoin {
        /// The member to ask.
        of: RaftId,
    },
    /// Replicate to the peer as a learner; then report [`Event::CaughtUp`].
    AddLearner(RaftId),
    /// Make these the voters.
    ChangeMembers(BTreeSet<RaftId>),
    /// This side lost a merge: keep a copy of the CIB, empty the data directory, and join again
    /// under a new raft id.
    GiveUp {
        /// A node of the winning side.
        to: RaftId,
    },
    /// Show this to the operator at once.
    Alarm(Alarm),
}

/// A condition that the operator must see at once.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Alarm {
    /// This node and the peer continued separately.
    Diverged(Foreign),
    /// A peer that was confirmed off was heard again without a restart. Either the fence device
    /// reported a false success, or the message was late.
    FencingDoubtful(RaftId),
    /// A generation in the log does not follow the ones before.
    BrokenLineage(Gap),
}

/// The peer in the [`Mark`] of a node that was in a quorum of more than two voters. No node has
/// this id.
const MAJORITY: RaftId = 0;

/// Whether this node may run resources.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum Service {
    /// Yes.
    Full,
    /// Running resources continue, but nothing new starts: the peer is lost and not confirmed off,
    /// or a takeover is not complete.
    Hold,
    /// No.
    #[default]
    Denied,
}

/// Faults that tests inject to check that the model finds them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Flaw {
    /// The lineage is compared in votes only.
    VotesOnly,
    /// A node without a mark may take over.
    NoFreshness,
    /// A stale node keeps its quorum.
    StaleKeeps,
    /// A confirmation of an older incarnation counts.
    OldConfirmation,
    /// A node with an emptied log may rejoin under its old raft id.
    IdReused,
    /// A node that has lost its peer continues alone, whatever the takeover says.
    #[cfg(test)]
    AloneAnyway,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Stale {
    by: RaftId,
    theirs: Vec<GenerationId>,
    stopped: bool,
}

/// The takeover state machine of one node.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Takeover {
    me: Identity,
    durable: Durable,
    mark: Option<Mark>,
    effective: Voters,
    leads: bool,
    quorate: bool,
    heard: BTreeMap<RaftId, u64>,
    /// Peers that confirmed, in the current generation, that they know this node's incarnation.
    /// While the daemon runs this is as good as the mark, even before the membership has shrunk to
    /// the two nodes.
    known_by: BTreeSet<RaftId>,
    lost: BTreeSet<RaftId>,
    /// The lost peer whose fencing was already requested.
    asked: Option<RaftId>,
    confirmed: BTreeMap<RaftId, (Evidence, GenerationId)>,
    /// The operator who cancelled the wait for the peer. This replaces the mark.
    word: Option<String>,
    stale: Option<Stale>,
    /// A log that went back may lack committed entries, even with two voters.
    log: Trust,
    /// The peer that this node adds as a learner.
    learner: Option<RaftId>,
    /// The member that was last asked for readmission.
    turned_to: Option<RaftId>,
    witness: Option<RaftId>,
    #[cfg(test)]
    flaw: Option<Flaw>,
}

impl Takeover {
    /// Creates the state machine from the stored state, the mark if there is one, and the last
    /// membership in the log. Also returns the first effects.
    #[must_use]
    pub fn start(
        me: Identity,
        durable: Durable,
        mark: Option<Mark>,
        effective: Voters,
    ) -> (Self, Vec<Effect>) {
        let head = durable.lineage.ids().last().copied();
        let found = mark.is_some();
        let valid = mark.filter(|m| m.boot == me.boot && Some(m.head) == head);
        let mut out = Vec::new();
        if found && valid.is_none() {
            out.push(Effect::Mark(None));
        }
        let core = Self {
            me,
            heard: valid.as_ref().map(|m| m.heard.clone()).unwrap_or_default(),
            durable,
            mark: valid,
            effective,
            leads: false,
            quorate: false,
            known_by: BTreeSet::new(),
            lost: BTreeSet::new(),
            asked: None,
            confirmed: BTreeMap::new(),
            word: None,
            stale: None,
            log: Trust::Sound,
            learner: None,
            turned_to: None,
            witness: None,
            #[cfg(test)]
            flaw: None,
        };
        if core.durable.intent.is_some() {
            out.push(Effect::SimulatePeers(core.simulated_peers()));
        }
        out.extend(core.step().map(Effect::Do));
        (core, out)
    }

    #[cfg(test)]
    fn has(&self, flaw: Flaw) -> bool {
        self.flaw == Some(flaw)
    }

    #[cfg(not(test))]
    #[expect(clippy::unused_self, reason = "tests plant faults per core")]
    const fn has(&self, _: Flaw) -> bool {
        false
    }

    /// Returns the state to store.
    #[must_use]
    pub fn durable(&self) -> &Durable {
        &self.durable
    }

    /// Returns the evicted peers whose raft replies are simulated ([`Effect::SimulatePeers`]).
    #[must_use]
    pub fn simulated_peers(&self) -> BTreeSet<RaftId> {
        self.durable.intent.iter().flat_map(|g| g.evicted.iter().copied()).collect()
    }

    /// Returns the takeover step that is due, if any.
    #[must_use]
    pub fn step(&self) -> Option<Step> {
        let intent = self.durable.intent.as_ref()?;
        Some(if !self.leads {
            Step::Elect
        } else if self.durable.lineage.get(intent.id).is_none() {
            Step::Propose(intent.clone())
        } else {
            Step::Alone
        })
    }

    /// Returns the newest known incarnation of a peer, or 0 if there is none.
    #[must_use]
    pub fn heard_of(&self, peer: RaftId) -> u64 {
        self.heard.get(&peer).copied().unwrap_or(0)
    }

    /// Returns whether the others continued without this node, so that it must stop its resources.
    #[must_use]
    pub const fn is_stale(&self) -> bool {
        self.stale.is_some()
    }

    /// Returns whether raft may start elections here. It may not while this node is stale, or is
    /// not a voter of the newest generation. The only voter asks nobody, so it must be sure that it
    /// has not forgotten other voters.
    #[must_use]
    pub fn may_elect(&self) -> bool {
        let alone = self.effective.only(self.me.id) && self.durable.intent.is_none();
        // A node that is gaining or losing its vote serves nothing. But it may have entries that
        // the leader has lost in a crash, and then nobody else can be elected.
        let named = self.effective.all().contains(&self.me.id);
        let stands = !self.outside() || (named && self.effective.at >= self.durable.since);
        self.stale.is_none() && stands && (!alone || self.log == Trust::Sound)
    }

    /// Returns whether this node has been in a quorum since it booted. If not, the others may have
    /// continued without it. The mark shows it, or a takeover that is under way.
    #[must_use]
    pub const fn since_boot(&self) -> bool {
        self.mark.is_some() || self.durable.intent.is_some()
    }

    /// Returns whether this node may run resources.
    #[must_use]
    pub fn service(&self) -> Service {
        if self.stale.is_some() || self.log == Trust::Behind {
            return Service::Denied;
        }
        if self.durable.intent.is_some() {
            return Service::Hold;
        }
        if self.outside() {
            return Service::Denied;
        }
        if self.quorate && self.proved() {
            return Service::Full;
        }
        let held = self.pair().is_some_and(|peer| self.marked(peer));
        if held && self.durable.diverged.is_none() { Service::Hold } else { Service::Denied }
    }

    /// Returns the next member to ask for readmission, if a request is due. The node that reported
    /// the newer lineage comes first, then the others in turn: only the leader can readmit a node,
    /// and the leader is not known here.
    #[must_use]
    pub fn wants_rejoin(&self) -> Option<RaftId> {
        let first = match &self.stale {
            Some(stale) if stale.stopped => Some(stale.by),
            None if self.outside() => None,
            Some(_) | None => return None,
        };
        let mut whom: BTreeSet<RaftId> = self.heard.keys().copied().collect();
        whom.extend(first);
        let next = |last| whom.iter().find(|id| **id > last).or_else(|| whom.first()).copied();
        self.turned_to.map_or_else(|| first.or_else(|| whom.last().copied()), next)
    }

    fn ask_back(&mut self, out: &mut Vec<Effect>) {
        if let Some(of) = self.wants_rejoin() {
            self.turned_to = Some(of);
            out.push(Effect::AskRejoin { of });
        }
    }

    /// Processes an event and returns the resulting effects.
    pub fn handle(&mut self, event: Event) -> Vec<Effect> {
        let mut out = Vec::new();
        let due = self.step();
        match event {
            Event::Leadership { leads, quorate } => {
                self.leads = leads;
                self.quorate = quorate;
                if !leads {
                    self.learner = None;
                }
            }
            Event::Voters { effective, committed } => self.voters(effective, committed, &mut out),
            Event::Logged { generations, at } => self.logged(generations, at, &mut out),
            Event::Lost { peer } => {
                self.lost.insert(peer);
            }
            Event::Heard { peer, incarnation } => {
                if incarnation >= self.heard.get(&peer).copied().unwrap_or(0) {
                    self.hear(peer, incarnation, &mut out);
                }
            }
            Event::Confirmed { evidence, id } => self.confirm(evidence, id),
            Event::CaughtUp { peer } => {
                if self.leads && self.learner == Some(peer) && self.durable.intent.is_none() {
                    let mut both = self.effective.all();
                    both.insert(peer);
                    out.push(Effect::ChangeMembers(both));
                }
            }
            Event::Log(trust) => {
                self.log = trust;
                if trust == Trust::Behind {
                    self.unmark(&mut out);
                }
            }
            Event::Witness(id) => self.witness = Some(id),
            Event::Stopped => {
                if let Some(stale) = &mut self.stale {
                    stale.stopped = true;
                }
                self.ask_back(&mut out);
            }
            Event::Tick => {
                out.extend(self.step().map(Effect::Do));
                self.ask_back(&mut out);
                return out;
            }
        }
        self.settle(due.as_ref(), &mut out);
        out
    }

    /// Carries out an operator's order.
    ///
    /// # Errors
    /// When the order is not possible in the current state. The error gives the reason.
    pub fn order(&mut self, order: Order) -> Result<Vec<Effect>, Refused> {
        let mut out = Vec::new();
        match order {
            Order::CancelWait { operator } => {
                self.without_quorum()?;
                if self.stale.is_some() || self.durable.diverged.is_some() {
                    return Err(Refused::GoneOn);
                }
                let peer = self.pair().ok_or(Refused::NotAPair)?;
                self.word = Some(operator);
                self.lost.insert(peer);
            }
            Order::Force { operator, accept_divergence, id, at_ms } => {
                let cause = self.forced(operator, accept_divergence)?;
                self.stale = None;
                self.decide(cause, id, at_ms, &mut out);
            }
            Order::Merge { winner } => self.merge(winner, &mut out)?,
        }
        self.settle(None, &mut out);
        Ok(out)
    }

    /// Returns the other voter of two, if neither the effective nor the committed membership can
    /// commit without this node. Its log then has every committed entry (ADR-0010). This also holds
    /// while the membership changes between {me} and {me, peer}, or from three voters to {me,
    /// peer}: the third voter is no longer asked once the first half of that change is committed.
    fn pair(&self) -> Option<RaftId> {
        let (now, known, me) = (&self.effective, &self.durable.committed, self.me.id);
        let mine = |v: &Voters| v.at >= self.durable.since && v.need(me);
        let other = |v: &Voters| v.sets.last()?.iter().find(|id| **id != me).copied();
        let before = |v: &Voters| v.other_than(me).next();
        let peer = other(now).or_else(|| before(now)).filter(|_| mine(now) && mine(known))?;
        let agree = other(known).is_none_or(|id| id == peer);
        (agree && now.suffice(me, peer) && known.suffice(me, peer)).then_some(peer)
    }

    fn head(&self) -> Option<GenerationId> {
        self.durable.lineage.generations().last().map(|g| g.id)
    }

    fn marked(&self, peer: RaftId) -> bool {
        self.has(Flaw::NoFreshness)
            || self.known_by.contains(&peer)
            || self.mark.iter().any(|m| m.peer == peer || m.peer == self.me.id)
    }

    /// Checks, for two voters, that the peer knows this node's current incarnation. Otherwise a
    /// leader whose quorum rests on an earlier incarnation of this node may be about to continue
    /// without it.
    fn proved(&self) -> bool {
        self.partner().is_none_or(|peer| self.marked(peer))
    }

    /// Returns the other voter, if the effective membership has exactly one.
    fn partner(&self) -> Option<RaftId> {
        let mut others = self.effective.other_than(self.me.id);
        let peer = others.next()?;
        others.all(|id| id == peer).then_some(peer)
    }

    /// Checks whether this node is not a voter in the newest generation and has no takeover under
    /// way.
    fn outside(&self) -> bool {
        let votes = self.effective.at >= self.durable.since && self.effective.has(self.me.id);
        !votes && self.durable.intent.is_none()
    }

    /// Checks whether this node's log ends in the change that takes its vote (ADR-0033).
    fn resigned(&self) -> bool {
        let voted = self.effective.sets.first().is_some_and(|set| set.contains(&self.me.id));
        self.outside() && voted && self.effective.at >= self.durable.since
    }

    fn voters(&mut self, effective: Voters, committed: Voters, out: &mut Vec<Effect>) {
        self.effective = effective;
        let highest =
            self.effective.all().last().copied().unwrap_or(0).max(self.durable.highest_id);
        let news =
            committed.at > self.durable.committed.at || self.durable.committed.sets.is_empty();
        if (news && committed != self.durable.committed) || highest != self.durable.highest_id {
            self.durable.highest_id = highest;
            if news {
                self.durable.committed = committed;
            }
            self.store(out);
        }
        if self.learner.is_some_and(|id| self.effective.has(id)) {
            self.learner = None;
        }
    }

    fn logged(&mut self, generations: Vec<Generation>, at: u64, out: &mut Vec<Effect>) {
        let mut grown = false;
        for generation in generations {
            match self.durable.lineage.push(generation) {
                Ok(new) => grown |= new,
                Err(gap) => out.push(Effect::Alarm(Alarm::BrokenLineage(gap))),
            }
        }
        if grown {
            self.durable.since = at;
            self.store(out);
            self.unmark(out);
        }
    }

    fn confirm(&mut self, evidence: Evidence, id: GenerationId) {
        let known = self.heard.get(&evidence.peer).copied().unwrap_or(0);
        if evidence.incarnation >= known || self.has(Flaw::OldConfirmation) {
            self.confirmed.insert(evidence.peer, (evidence, id));
        }
    }

    /// Requests fencing of a lost peer, once per loss. The fencing code does the retries.
    fn ask_fencing(&mut self, out: &mut Vec<Effect>) {
        let wanted = self.may_take_over().filter(|peer| self.lost.contains(peer));
        if let Some(peer) = wanted.filter(|peer| self.asked != Some(*peer)) {
            let incarnation = self.heard.get(&peer).copied().unwrap_or(0);
            self.asked = wanted;
            out.push(Effect::Fence { peer, incarnation });
        }
    }

    /// Returns the peer if all conditions for a takeover hold, except the confirmation that it is
    /// off.
    fn may_take_over(&self) -> Option<RaftId> {
        let free = self.durable.intent.is_none()
            && self.durable.diverged.is_none()
            && self.stale.is_none()
            && self.log != Trust::Behind;
        self.pair().filter(|peer| free && (self.marked(*peer) || self.word.is_some()))
    }

    fn without_quorum(&self) -> Result<(), Refused> {
        if self.durable.intent.is_some() {
            Err(Refused::UnderWay)
        } else if self.service() == Service::Full {
            Err(Refused::HasQuorum)
        } else {
            Ok(())
        }
    }

    fn forced(&self, operator: String, accept: bool) -> Result<Cause, Refused> {
        self.without_quorum()?;
        if self.outside() && !self.resigned() {
            return Err(Refused::NotVoter);
        }
        let mut others = self.effective.all();
        others.extend(self.durable.committed.all());
        others.remove(&self.me.id);
        // Nobody can confirm that a witness is off, and without the nodes it does no harm.
        let harmless = |id: &RaftId| others.len() > 1 && self.witness == Some(*id);
        let may_live = |id: &&RaftId| !self.confirmed.contains_key(id) && !harmless(id);
        let living: BTreeSet<RaftId> = others.iter().filter(may_live).copied().collect();
        let off = self.pair().and_then(|peer| self.confirmed.get(&peer));
        match off {
            Some((evidence, _)) if self.stale.is_none() && self.log != Trust::Behind => {
                let freshness = Freshness::Operator { operator };
                Ok(Cause::Fenced { evidence: evidence.clone(), freshness })
            }
            // A living majority commits without a new generation, and would then be taken for
            // stale.
            _ if !living.is_empty() && (!accept || others.len() > 1) => {
                Err(Refused::MayLive { peers: living })
            }
            _ if accept => Ok(Cause::Forced { operator }),
            _ => Err(Refused::MayMiss),
        }
    }

    fn merge(&mut self, winner: GenerationId, out: &mut Vec<Effect>) -> Result<(), Refused> {
        let foreign = self.durable.diverged.clone().ok_or(Refused::NotDiverged)?;
        if self.head() == Some(winner) {
            self.disown(out);
            return Ok(());
        }
        if foreign.lineage.last() != Some(&winner) {
            return Err(Refused::UnknownWinner);
        }
        self.stale = Some(Stale { by: foreign.peer, theirs: foreign.lineage, stopped: false });
        self.turned_to = None;
        self.unmark(out);
        out.push(Effect::GiveUp { to: foreign.peer });
        Ok(())
    }

    fn decide(&mut self, cause: Cause, id: GenerationId, at_ms: u64, out: &mut Vec<Effect>) {
        let evicted = match &cause {
            Cause::Fenced { evidence, .. } => BTreeSet::from([evidence.peer]),
            Cause::Founded | Cause::Forced { .. } => {
                let mut others = self.effective.all();
                others.extend(self.durable.committed.all());
                others.remove(&self.me.id);
                others
            }
        };
        let number = self.durable.lineage.next();
        let by = self.me.id;
        self.durable.intent = Some(Generation { number, id, by, evicted, cause, at_ms });
        self.confirmed.clear();
        self.word = None;
        self.learner = None;
        self.store(out);
        out.push(Effect::SimulatePeers(self.simulated_peers()));
    }

    /// Derives the effects that follow from the whole state.
    fn settle(&mut self, before: Option<&Step>, out: &mut Vec<Effect>) {
        let mut before = before.cloned();
        let ready = self.may_take_over();
        if let Some((evidence, id)) = ready.and_then(|peer| self.confirmed.remove(&peer)) {
            let operator = self.word.take().filter(|_| !self.marked(evidence.peer));
            let freshness =
                operator.map_or(Freshness::Up, |operator| Freshness::Operator { operator });
            let at_ms = evidence.at_ms;
            self.decide(Cause::Fenced { evidence, freshness }, id, at_ms, out);
            before = None;
        }
        let mine = |v: &Voters| v.only(self.me.id) && v.at > self.durable.since;
        let intent = self.durable.intent.as_ref().map(|g| g.id);
        if intent.is_some_and(|id| self.durable.lineage.get(id).is_some())
            && mine(&self.effective)
            && self.durable.committed == self.effective
        {
            self.durable.intent = None;
            self.store(out);
            out.push(Effect::SimulatePeers(BTreeSet::new()));
        }
        let only = |v: &Voters| v.only(self.me.id);
        let alone = only(&self.effective) && only(&self.durable.committed) && !self.outside();
        let unnamed = self.mark.as_ref().is_none_or(|mark| mark.peer == MAJORITY);
        if self.leads && alone && self.stale.is_none() && unnamed {
            self.set_mark(self.me.id, out);
        }
        let many = self.effective.all().len() > 2;
        if many && self.mark.is_none() && self.service() == Service::Full {
            self.set_mark(MAJORITY, out);
        }
        // Another node votes with this one again, so a divergence is over, with or without a merge.
        let joined = self.effective.other_than(self.me.id).next().is_some() && self.settled();
        if joined && self.durable.intent.is_none() {
            self.disown(out);
        }
        let due = self.step();
        if due != before {
            out.extend(due.map(Effect::Do));
        }
        let back = |stale: &Stale| self.durable.lineage.ids().starts_with(&stale.theirs);
        if self.stale.as_ref().is_some_and(back) && self.settled() {
            self.stale = None;
        }
        self.ask_fencing(out);
    }

    /// Ends a divergence: this node's lineage continues, and the other one is recorded as the
    /// loser.
    fn disown(&mut self, out: &mut Vec<Effect>) {
        if let Some(foreign) = self.durable.diverged.take() {
            self.durable.disowned.extend(foreign.lineage.last());
            self.store(out);
        }
    }

    /// Checks that this node is a voter of the newest generation, in the effective and in the
    /// committed membership.
    fn settled(&self) -> bool {
        let votes = |v: &Voters| v.at >= self.durable.since && v.has(self.me.id);
        votes(&self.effective) && votes(&self.durable.committed)
    }

    fn store(&self, out: &mut Vec<Effect>) {
        out.push(Effect::Store(Box::new(self.durable.clone())));
    }

    /// Writes the mark: this node was up while the cluster had quorum, with this peer or as the
    /// only voter.
    fn set_mark(&mut self, peer: RaftId, out: &mut Vec<Effect>) {
        let Some(head) = self.head().filter(|_| self.log != Trust::Behind) else { return };
        let mark = Mark { boot: self.me.boot, head, peer, heard: self.heard.clone() };
        if self.mark.as_ref() != Some(&mark) {
            out.push(Effect::Mark(Some(mark.clone())));
            self.mark = Some(mark);
        }
    }

    fn unmark(&mut self, out: &mut Vec<Effect>) {
        self.known_by.clear();
        if self.mark.take().is_some() {
            out.push(Effect::Mark(None));
        }
    }
}
