//! The input of the planner: the replicated state, corrected by newer facts of this node.
//!
//! It has no state of its own. A plan and its explanation are made from the same view, so they
//! agree.

use crate::cluster::Cluster;
use crate::volumes::Volumes;
use crate::watchdog::Watchdog;
use crm_core::cib::Node;
use crm_core::status::NodeStatus;
use crm_core::store::State;
use crm_core::xml::Document;
use crm_policy::plan::{Plan, Rules, Situation, plan_in};
use crm_policy::simulate::live;
use crm_quorum::mode::Mode;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The parts that a plan depends on.
#[derive(Debug, Clone, Copy)]
pub(crate) struct View<'a> {
    pub(crate) cluster: &'a Cluster,
    volumes: &'a Volumes,
    watchdog: &'a Watchdog,
}

impl<'a> View<'a> {
    pub(crate) const fn new(
        cluster: &'a Cluster,
        volumes: &'a Volumes,
        watchdog: &'a Watchdog,
    ) -> Self {
        Self { cluster, volumes, watchdog }
    }

    /// Returns the replicated state with this node's own status, the newest volume records, and no
    /// promotion score for replicas that are behind. It leaves out the revisions: no decision needs
    /// them, and they are most of the bytes.
    pub(crate) fn local_state(&self) -> State {
        let me = &self.cluster.me;
        let log = me.state();
        let mut state = State {
            cluster_name: log.cluster_name.clone(),
            cluster_uuid: log.cluster_uuid.clone(),
            members: log.members.clone(),
            cib: Arc::clone(&log.cib),
            version: log.version,
            status: log.status.clone(),
            volumes: log.volumes.clone(),
            replicas: log.replicas.clone(),
            fencing: log.fencing.clone(),
            departed: log.departed.clone(),
            certificates: log.certificates.clone(),
            revoked: BTreeSet::new(),
            builds: log.builds.clone(),
            level: log.level,
            disarmed: log.disarmed.clone(),
            trial: None,
            jobs: log.jobs.clone(),
            retired: log.retired.clone(),
            forgotten: log.forgotten.clone(),
            branch: log.branch,
            takeovers: log.takeovers.clone(),
            own_writes: log.own_writes.clone(),
            secrets: log.secrets.clone(),
            alerts: log.alerts.clone(),
            tokens: log.tokens.clone(),
            incidents: log.incidents.clone(),
            storage: Arc::clone(&log.storage),
            leases: log.leases.clone(),
            revisions: Vec::new(),
        };
        if !me.reports_to_log() && !me.witness() {
            state.status.nodes.insert(me.name().clone(), self.cluster.executor.status().clone());
        }
        for (node, session) in self.cluster.losses.gone() {
            if state.status.nodes.get(node).is_some_and(|s| s.session == *session) {
                state.status.replace(node, NodeStatus::default());
            }
        }
        state.status.nodes.extend(self.cluster.executor.remotes().all_unreported(me));
        self.volumes.overlay(me, &mut state);
        state
    }

    /// Returns a state with the sessions and histories of [`Self::local_state`]. Usually the log
    /// has them all. Then nothing is copied, which matters in a large transition.
    pub(crate) fn results(&self) -> Arc<State> {
        let me = &self.cluster.me;
        let logged = |node| me.state().status.nodes.get(node).map(|status| status.session);
        let behind =
            self.cluster.losses.gone().iter().any(|(node, session)| logged(node) == Some(*session));
        if me.reports_to_log() && !behind {
            Arc::clone(me.state())
        } else {
            Arc::new(self.local_state())
        }
    }

    /// Returns the rules that now override cluster properties.
    fn rules(&self) -> Rules {
        let me = &self.cluster.me;
        let leader = me.leadership().leader.as_ref().unwrap_or_else(|| me.name());
        Rules {
            maintenance: me.maintenance(),
            without_quorum: me.without_quorum(),
            has_watchdog: !self.watchdog.relied_upon(me).is_empty(),
            old_members: me.state().has_old_members(),
            utc_offset_s: me.utc_offset_s(),
            coordinator: me.state().cib.node(leader).map(|node| node.id),
        }
    }

    /// Returns the planner's input other than configuration and status.
    pub(crate) fn situation(&self) -> Situation {
        let me = &self.cluster.me;
        let remotes = me.remote_nodes();
        let nodes = me.state().cib.nodes.iter().map(|n| &n.name).chain(&remotes);
        let here = Some(me.name()).filter(|_| !me.witness());
        Situation {
            nodes: nodes.chain(here).map(|n| (n.clone(), self.cluster.node_view(n))).collect(),
            quorate: me.decision().may_start(),
            only: me.leaderless().then(|| me.name().clone()),
            blind: me.mode() == Mode::NoQuorum,
            rules: self.rules(),
        }
    }

    /// Makes the plan for the present moment.
    pub(crate) fn make_plan(&self) -> Plan {
        let me = &self.cluster.me;
        let state = self.planned_state();
        plan_in(&self.situation(), &state.cib, &state.status, me.wall_ms())
    }

    /// Returns what the plan for the present moment is made from, for an explanation of it.
    pub(crate) fn document(&self) -> Document {
        let me = &self.cluster.me;
        let state = self.planned_state();
        live(&state.cib, &state.status, self.situation(), me.wall_ms())
    }

    fn planned_state(&self) -> State {
        let me = &self.cluster.me;
        let mut state = self.local_state();
        if me.expelled().is_some() && !me.witness() && state.cib.node(me.name()).is_none() {
            // This node has to stop its resources, but the configuration no longer contains the
            // node.
            let id = state.cib.nodes.iter().map(|n| n.id).max().unwrap_or(0) + 1;
            let node = Node { id, name: me.name().clone(), ..Node::default() };
            Arc::make_mut(&mut state.cib).nodes.push(node);
        }
        state.status.removed = me.state().removed(&state.cib, &state.status);
        state
    }
}
