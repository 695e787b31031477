//! The input of the planner: the replicated state, corrected by newer facts of this node.

use super::{Controller, Mode};
use crm_core::cib::Node;
use crm_core::status::NodeStatus;
use crm_core::store::{Disarmed, State};
use crm_core::xml::Document;
use crm_policy::plan::{NodeView, Plan, Rules, Situation, WithoutQuorum, plan_in};
use crm_policy::simulate::live;
use crm_quorum::mode::Running;
use std::collections::BTreeSet;
use std::sync::Arc;

impl Controller {
    /// Returns the state of `node` for the planner.
    pub(super) fn node_view(&self, node: &str) -> NodeView {
        let leaderless = matches!(self.mode(), Mode::Alone | Mode::NoQuorum | Mode::Joining);
        if node == self.me {
            return if leaderless || self.synced(node, self.session) {
                NodeView::ONLINE
            } else {
                NodeView::PENDING
            };
        }
        if self.is_remote(node) {
            return self.remote_view(node);
        }
        if !leaderless && self.takes_part(node) {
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
        let never_seen = self.state.status.nodes.get(node).is_none_or(|n| n.session == 0);
        let unheard = self.peers.get(node).is_none_or(|p| p.session == 0);
        let spared = unheard && self.state.cib.properties.flag("startup-fencing") == Some(false);
        let harmless = spared || never_seen || !self.fencing_wanted() || self.is_fenced(node);
        if harmless { NodeView::GONE } else { NodeView::LOST }
    }

    /// Checks that another member is heard, and that the log has the status of its session.
    pub(super) fn takes_part(&self, node: &str) -> bool {
        self.peers.get(node).is_some_and(|heard| heard.alive && self.synced(node, heard.session))
    }

    pub(super) fn synced(&self, node: &str, session: u64) -> bool {
        session != 0
            && self.state.status.nodes.get(node).is_some_and(|status| status.session == session)
    }

    /// Returns the replicated state with this node's own status, the newest volume records, and no
    /// promotion score for replicas that are behind. It leaves out the revisions: no decision needs
    /// them, and they are most of the bytes.
    pub(super) fn local_state(&self) -> State {
        let mut state = State {
            cluster_name: self.state.cluster_name.clone(),
            cluster_uuid: self.state.cluster_uuid.clone(),
            members: self.state.members.clone(),
            cib: Arc::clone(&self.state.cib),
            version: self.state.version,
            status: self.state.status.clone(),
            volumes: self.state.volumes.clone(),
            replicas: self.state.replicas.clone(),
            fencing: self.state.fencing.clone(),
            departed: self.state.departed.clone(),
            certificates: self.state.certificates.clone(),
            revoked: BTreeSet::new(),
            builds: self.state.builds.clone(),
            level: self.state.level,
            disarmed: self.state.disarmed.clone(),
            trial: None,
            jobs: self.state.jobs.clone(),
            retired: self.state.retired.clone(),
            secrets: self.state.secrets.clone(),
            revisions: Vec::new(),
        };
        if !self.reports_to_log() && !self.witness {
            state.status.nodes.insert(self.me.clone(), self.own.status.clone());
        }
        for (node, session) in &self.gone {
            if state.status.nodes.get(node).is_some_and(|s| s.session == *session) {
                state.status.replace(node, NodeStatus::default());
            }
        }
        for (node, remote) in self.remotes.iter().filter(|_| !self.reports_to_log()) {
            state.status.nodes.insert(node.clone(), remote.status(self.session));
        }
        for (name, record) in &self.volumes.local_records {
            let known = state.volumes.entry(name.clone()).or_default();
            if record.epoch > known.epoch {
                *known = record.clone();
            }
        }
        self.withhold_scores(&mut state);
        state
    }

    /// Returns a state with the sessions and histories of [`Self::local_state`]. Usually the log
    /// has them all. Then nothing is copied, which matters in a large transition.
    pub(super) fn results(&self) -> Arc<State> {
        let logged = |node| self.state.status.nodes.get(node).map(|status| status.session);
        let behind = self.gone.iter().any(|(node, session)| logged(node) == Some(*session));
        if self.reports_to_log() && !behind {
            Arc::clone(&self.state)
        } else {
            Arc::new(self.local_state())
        }
    }

    /// Sets by how many seconds the local time is ahead of UTC, for rules on the time.
    pub const fn set_utc_offset(&mut self, seconds: i32) {
        self.utc_offset_s = seconds;
    }

    /// Returns the rules that now override cluster properties.
    pub(super) fn rules(&self) -> Rules {
        let has_watchdog = !self.relied_upon().is_empty();
        let old_members = self.state.has_old_members();
        let without_quorum = match self.decider.decision().running {
            Running::Policy => None,
            Running::Keep => Some(WithoutQuorum::Freeze),
            Running::Stop => Some(WithoutQuorum::Stop),
        };
        let maintenance =
            if self.expelled.is_some() { Some(false) } else { self.disarmed().map(|_| true) };
        let coordinator = self
            .state
            .cib
            .node(self.leadership.leader.as_ref().unwrap_or(&self.me))
            .map(|node| node.id);
        Rules {
            maintenance,
            without_quorum,
            has_watchdog,
            old_members,
            utc_offset_s: self.utc_offset_s,
            coordinator,
        }
    }

    /// Returns the planner's input other than configuration and status.
    #[must_use]
    pub fn situation(&self) -> Situation {
        let alone = matches!(self.mode(), Mode::Alone | Mode::NoQuorum | Mode::Joining);
        let remotes = self.remote_nodes();
        let nodes = self.state.cib.nodes.iter().map(|n| &n.name).chain(&remotes);
        let me = Some(&self.me).filter(|_| !self.witness);
        Situation {
            nodes: nodes.chain(me).map(|n| (n.clone(), self.node_view(n))).collect(),
            quorate: self.decider.decision().may_start(),
            only: alone.then(|| self.me.clone()),
            blind: self.mode() == Mode::NoQuorum,
            rules: self.rules(),
        }
    }

    /// Returns the suspension of fencing and recovery that is in force, if any. It applies only in
    /// modes with a decision for the cluster. A node without a quorum cannot see whether the
    /// suspension has ended, and applies `no-quorum-policy`.
    pub(super) fn disarmed(&self) -> Option<&Disarmed> {
        let decides = matches!(self.mode(), Mode::Leader | Mode::Follower | Mode::Alone);
        self.state.disarmed_at(self.wall_ms).filter(|_| decides)
    }

    /// Makes the plan for the present moment.
    pub(super) fn make_plan(&self) -> Plan {
        let state = self.planned_state();
        plan_in(&self.situation(), &state.cib, &state.status, self.wall_ms)
    }

    /// Returns what the plan for the present moment is made from, for an explanation of it.
    #[must_use]
    pub fn document(&self) -> Document {
        let state = self.planned_state();
        live(&state.cib, &state.status, self.situation(), self.wall_ms)
    }

    fn planned_state(&self) -> State {
        let mut state = self.local_state();
        if self.expelled.is_some() && !self.witness && state.cib.node(&self.me).is_none() {
            // This node has to stop its resources, but the configuration no longer contains the
            // node.
            let id = state.cib.nodes.iter().map(|n| n.id).max().unwrap_or(0) + 1;
            let me = Node { id, name: self.me.clone(), ..Node::default() };
            Arc::make_mut(&mut state.cib).nodes.push(me);
        }
        state.status.removed = self.state.removed(&state.cib, &state.status);
        state
    }
}
