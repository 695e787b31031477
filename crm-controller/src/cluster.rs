//! What this node knows of all nodes, and the one verdict on each: [`Cluster::node_view`]. The
//! planner, fencing and the volumes all go by that verdict.
//!
//! | verdict | what is known | its resources |
//! |---|---|---|
//! | online | it is heard, and the log has the status of that session | are as the log says |
//! | pending | it shows a sign of life, but its status is not known | may run: wait |
//! | lost | it shows none, and is not confirmed off | may run: fence it |
//! | gone | it is confirmed off, needs no fencing, or runs nothing | may start elsewhere |
//!
//! # What always holds
//!
//! Only *gone* lets the resources of a node start elsewhere. With fencing on, silence alone never
//! leads there, unless the log knows of nothing that ran on the node or `startup-fencing` is off.

use crate::absence::Absences;
use crate::executor::Executor;
use crate::local_node::LocalNode;
use crate::losses::{Losses, Wanted};
use crate::outbox::Outbox;
use crate::peers::Peers;
use crate::votes::Votes;
use crm_core::status::NodeView;
use crm_quorum::mode::{self, Facts, Superseded};
use std::collections::{BTreeMap, BTreeSet};

/// The parts that know something about nodes. Each one guards its own state.
#[derive(Debug)]
pub(crate) struct Cluster {
    pub(crate) me: LocalNode,
    pub(crate) peers: Peers,
    pub(crate) executor: Executor,
    pub(crate) absences: Absences,
    pub(crate) losses: Losses,
    /// The result of the service quorum options, if any is set.
    pub(crate) votes: Option<Votes>,
}

impl Cluster {
    pub(crate) fn new(me: LocalNode) -> Self {
        Self {
            executor: Executor::new(me.session()),
            me,
            peers: Peers::default(),
            absences: Absences::default(),
            losses: Losses::default(),
            votes: None,
        }
    }

    /// Returns the state of `node` for the planner.
    pub(crate) fn node_view(&self, node: &str) -> NodeView {
        let me = &self.me;
        let leaderless = me.leaderless();
        if node == me.name() {
            return if leaderless || me.synced(node, me.session()) {
                NodeView::ONLINE
            } else {
                NodeView::PENDING
            };
        }
        if me.is_remote(node) {
            return self.remote_view(node);
        }
        if !leaderless && self.peers.takes_part(me, node) {
            return NodeView::ONLINE;
        }
        if self.stands_aside(node) {
            return NodeView::GONE;
        }
        if self.alive(node) {
            // The node is alive, by its heartbeats or by its data plane, but its resources are not
            // known now. None of them may be taken over.
            return NodeView::PENDING;
        }
        let never_seen = me.logged_session(node) == 0;
        let unheard = self.peers.session(node) == 0;
        let spared = unheard && me.state().cib.properties.flag("startup-fencing") == Some(false);
        let harmless = spared || never_seen || !me.fencing_enabled() || self.is_fenced(node);
        if harmless { NodeView::GONE } else { NodeView::LOST }
    }

    /// Returns the state of a remote or guest node.
    fn remote_view(&self, node: &str) -> NodeView {
        let me = &self.me;
        let view = match self.executor.remotes().unreported(me, node) {
            Some(remote) if remote.is_open() => self.node_view(me.name()),
            Some(remote) if remote.status().in_use() => NodeView::PENDING,
            Some(_) => NodeView::GONE,
            None if self.losses.gone().get(node) == Some(&me.logged_session(node)) => {
                NodeView::GONE
            }
            None => me.state().status.remote_view(node, |member| {
                (member != me.name() || me.reports_to_log()) && self.node_view(member).online
            }),
        };
        if view.pending && self.is_wanted(node) { NodeView::LOST } else { view }
    }

    pub(crate) fn online(&self, node: &str) -> bool {
        self.node_view(node).online
    }

    /// Checks for any sign of life. A remote node shows them only through its connection.
    pub(crate) fn alive(&self, node: &str) -> bool {
        if self.me.is_remote(node) {
            self.remote_view(node).online
        } else {
            self.peers.alive(&self.me, node)
        }
    }

    /// Returns the newest session of any node.
    pub(crate) fn session_of(&self, node: &str) -> Option<u64> {
        self.executor.remotes().session_of(&self.me, node)
    }

    /// Checks whether the cluster goes on without this node, although it is alive.
    pub(crate) fn stands_aside(&self, node: &str) -> bool {
        self.absences.stands_aside(&self.me, node)
    }

    /// Returns the reason to fence a node that has taken no part for too long.
    pub(crate) fn overdue(&self, node: &str) -> Option<String> {
        self.absences.overdue(&self.me, node).filter(|_| !self.losses.gone().contains_key(node))
    }

    /// Checks whether fencing of `node` is confirmed, so that nothing of its last known session
    /// runs any more.
    pub(crate) fn is_fenced(&self, node: &str) -> bool {
        let ended = self.losses.fenced().get(node).map(|fenced| fenced.session);
        ended.is_some() && ended == self.session_of(node)
    }

    /// Checks whether the last plan wants the present session of `node` fenced.
    pub(crate) fn is_wanted(&self, node: &str) -> bool {
        self.losses
            .wanted()
            .get(node)
            .is_some_and(|wanted| Some(wanted.session) == self.session_of(node))
    }

    fn counted_votes(&self) -> Option<mode::Votes> {
        self.votes.as_ref().map(|votes| votes.counted(|node| self.peers.heard(node)))
    }

    /// Checks whether the votes keep this node from taking anything over: they deny service quorum,
    /// or a new result is about to arrive.
    pub(crate) fn held_by_votes(&self) -> bool {
        self.counted_votes().is_some_and(|votes| !votes.quorate || votes.outdated)
    }

    /// Returns everything that decides what this node may do. `overtaken`: the others have
    /// taken over what still runs here.
    pub(crate) fn facts(&self, overtaken: bool) -> Facts {
        let me = &self.me;
        let voters = &me.leadership().voters;
        let overtaken = overtaken.then_some(Superseded::Overtaken);
        let removed = me.expelled().map(|_| Superseded::Removed);
        let stale = me.leadership().stale.then_some(Superseded::Stale);
        Facts {
            superseded: stale.or(overtaken).or(removed),
            majority: me.quorate(),
            leads: me.leadership().me_leader,
            last_two_voters: voters.len() == 2 && voters.contains(me.name()),
            service: me.leadership().service,
            since_boot: me.leadership().since_boot,
            votes: self.counted_votes(),
            members: me.state().members.len(),
            silent: me.state().members.keys().all(|n| *n == *me.name() || !self.alive(n)),
            witness: me.witness(),
            peer_runs: me.others().next().is_some(),
            fencing: me.fencing_enabled(),
            ignores: me.state().cib.properties.get("no-quorum-policy") == Some("ignore"),
        }
    }

    /// Notes which members take no part.
    pub(crate) fn note_absences(&mut self) {
        let session_of =
            |node: &str| self.executor.remotes().session_of(&self.me, node).unwrap_or(0);
        self.absences.update(&self.me, &self.peers, session_of);
    }

    /// Drops confirmations of fencing whose node has a new session, or is still heard.
    pub(crate) fn expire_confirmations(&mut self) {
        let Self { me, peers, executor, losses, .. } = self;
        losses.retain_fenced(|node, fenced| {
            let heard = node == me.name() || peers.heard(node);
            executor.remotes().session_of(me, node) == Some(fenced.session)
                && !(heard && fenced.should_be_silent(me.now_ms()))
        });
    }

    /// Records the nodes that a plan wants fenced, with the reasons. Returns true if that is a
    /// change.
    pub(crate) fn want_fenced(&mut self, fences: &BTreeMap<String, String>) -> bool {
        let wanted = fences.iter().map(|(node, why)| {
            let session = self.session_of(node).unwrap_or(0);
            (node.clone(), Wanted { session, why: why.clone() })
        });
        self.losses.want(wanted.collect())
    }

    /// Records in the log that a lost node runs nothing, so that its old status does not count when
    /// it returns.
    pub(crate) fn note_gone(&mut self, out: &mut Outbox) {
        let me = &self.me;
        self.losses.forget_logged(me);
        for node in me.others().filter(|_| me.decides()) {
            let session = me.logged_session(node);
            let new = session != 0 && !self.losses.gone().contains_key(node);
            if new && self.node_view(node) == NodeView::GONE {
                self.losses.mark_gone(node.clone(), session);
            }
        }
        let fenced = me.remote_nodes().into_iter().filter(|node| self.is_fenced(node)).collect();
        self.vacate(&fenced);
        self.losses.propose(&self.me, out);
    }

    /// Discards the status of remote nodes that run nothing, if this member decides for the
    /// cluster. Returns whether that changed anything.
    pub(crate) fn vacate(&mut self, nodes: &BTreeSet<String>) -> bool {
        let mut changed = false;
        for node in nodes.iter().filter(|_| self.me.decides()) {
            let session = self.me.logged_session(node);
            changed |= session != 0 && self.losses.mark_gone(node.clone(), session);
            changed |= !self.me.reports_to_log() && self.executor.forget_remote(node);
        }
        changed
    }

    /// Returns when time alone changes a verdict, the mode or the work of the executor.
    pub(crate) fn deadline(&self) -> Option<u64> {
        let me = &self.me;
        [
            me.decider().deadline(me.now_ms()),
            me.disarmed().map(|disarmed| me.now_ms() + (disarmed.until_ms - me.wall_ms())),
            self.peers.deadline(me),
            self.executor.deadline(),
            self.absences.deadline(me),
            self.losses.deadline(me.now_ms()),
        ]
        .into_iter()
        .flatten()
        .min()
    }
}
