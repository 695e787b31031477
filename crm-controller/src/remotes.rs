//! Remote and guest nodes (ADR-0026): the connections that this member holds, the status that it
//! reports for their nodes, and when such a node counts as running nothing.

use super::own::Own;
use super::{Controller, Mode};
use crm_core::link::LinkState;
use crm_core::status::{NodeStatus, NodeView, rc};
use crm_core::store::Command;
use std::collections::BTreeSet;

/// A node that this member is connected to, or was until the log knows of the end.
#[derive(Debug, Default)]
pub(super) struct Remote {
    pub(super) own: Own,
    /// The session of the node that this member last saw in the log.
    replaces: u64,
}

impl Remote {
    fn is_open(&self) -> bool {
        self.own.status.link.as_ref().is_some_and(|link| link.state == LinkState::Open)
    }

    /// Returns its status as this member reports it in `session`.
    pub(super) fn status(&self, session: u64) -> NodeStatus {
        let mut status = self.own.status.clone();
        status.last_seq = self.own.seq;
        if let Some(link) = &mut status.link {
            link.session = session;
        }
        status
    }
}

impl Controller {
    /// Checks that this member can run operations on `node`.
    pub(super) fn reaches(&self, node: &str) -> Result<(), String> {
        if node == self.me || self.remotes.get(node).is_some_and(Remote::is_open) {
            return Ok(());
        }
        Err(format!("{} is not connected to {node}", self.me))
    }

    /// Returns the operations of a node that this member reaches.
    pub(super) fn operations(&mut self, node: &str) -> &mut Own {
        self.remotes.get_mut(node).map_or(&mut self.own, |remote| &mut remote.own)
    }

    /// Returns the operations of all nodes that this member reaches.
    pub(super) fn all_operations(&mut self) -> impl Iterator<Item = &mut Own> {
        [&mut self.own].into_iter().chain(self.remotes.values_mut().map(|remote| &mut remote.own))
    }

    /// Opens the link to a node whose connection has started.
    pub(super) fn connected(&mut self, node: &str) {
        if self.is_remote(node) {
            let mut status = self.local_state().status.nodes.remove(node).unwrap_or_default();
            let replaces = self.logged_session(node);
            status.session = self.wall_ms.max(replaces.max(status.session) + 1);
            status.open_link(&self.me, self.session);
            let remote = self.remotes.entry(node.to_owned()).or_default();
            remote.own.status = status;
            remote.replaces = replaces;
            self.gone.remove(node);
            self.publish_remote(node);
        }
    }

    /// Ends the link to a node, on purpose or not.
    pub(super) fn disconnect(&mut self, node: &str, on_purpose: bool) {
        let Some(remote) = self.remotes.get_mut(node).filter(|r| r.is_open()) else { return };
        let orderly = !remote.own.changing();
        remote.own.abandon();
        if on_purpose {
            remote.own.status.end_link(orderly);
        } else {
            remote.own.status.break_link();
        }
        self.publish_remote(node);
    }

    /// Records a broken connection as a failure, without waiting for its monitor.
    pub(super) fn remote_lost(&mut self, node: &str) {
        if !self.remotes.get(node).is_some_and(Remote::is_open) {
            return;
        }
        // It is recorded for a monitor, so that the `on-fail` of that monitor applies.
        let history = self.own.status.resources.get(node);
        let interval_ms = history.and_then(|h| h.monitors.keys().next().copied()).unwrap_or(0);
        let reason = "the connection is broken".to_owned();
        self.report_failure(node, interval_ms, rc::ERR_GENERIC, rc::OK, reason);
        self.disconnect(node, false);
    }

    fn publish_remote(&mut self, node: &str) {
        if let Some(remote) = self.remotes.get(node).filter(|_| self.reports_to_log()) {
            let (replaces, status) = (remote.replaces, Box::new(remote.status(self.session)));
            self.propose(Command::SyncRemote { node: node.to_owned(), replaces, status });
        }
    }

    /// Publishes the status of the remote nodes in a new session of this member. They are probed
    /// again, because another member may have been connected meanwhile.
    pub(super) fn publish_remotes(&mut self) {
        for remote in self.remotes.values_mut().filter(|remote| remote.is_open()) {
            remote.own.end_monitors();
            remote.own.status.open_link(&self.me, self.session);
        }
        for node in self.remotes.keys().cloned().collect::<Vec<_>>() {
            self.publish_remote(&node);
        }
    }

    /// Takes the status of the remote nodes from the log, and drops those whose link is over.
    pub(super) fn adopt_remotes(&mut self) {
        for (name, mut remote) in std::mem::take(&mut self.remotes) {
            let syncs =
                |c: &Command| matches!(c, Command::SyncRemote { node, .. } if *node == name);
            let ours = remote.status(self.session);
            let logged = self.state.status.nodes.get(&name);
            match logged.filter(|s| s.session == ours.session && s.link == ours.link) {
                _ if self.pending.iter().any(syncs) => {}
                Some(logged) if remote.is_open() => {
                    remote.own.status = self.with_pending(&name, logged);
                    remote.replaces = ours.session;
                }
                // The state here may be older than the answer to the proposal.
                None if [remote.replaces, ours.session].contains(&self.logged_session(&name)) => {}
                Some(_) | None => continue,
            }
            self.remotes.insert(name, remote);
        }
    }

    fn logged_session(&self, node: &str) -> u64 {
        self.state.status.nodes.get(node).map_or(0, |status| status.session)
    }

    /// Returns the newest session of any node.
    pub(super) fn session_of(&self, node: &str) -> Option<u64> {
        let local = self.remotes.get(node).filter(|_| !self.reports_to_log());
        let status = local.map(|r| &r.own.status).or_else(|| self.state.status.nodes.get(node));
        status.map(|status| status.session)
    }

    /// Returns the remote and guest nodes, also deleted ones that may still run resources.
    pub(super) fn remote_nodes(&self) -> BTreeSet<String> {
        if self.state.has_old_members() {
            return BTreeSet::new();
        }
        let used = self.state.status.nodes.iter().filter(|(_, status)| status.in_use());
        let configured = self.state.cib.remote_nodes().into_iter().map(|(name, _)| name);
        configured.chain(used.map(|(name, _)| name.clone())).collect()
    }

    pub(super) fn is_remote(&self, node: &str) -> bool {
        !self.state.members.contains_key(node) && self.remote_nodes().contains(node)
    }

    /// Returns the state of a remote or guest node.
    pub(super) fn remote_view(&self, node: &str) -> NodeView {
        let view = match self.remotes.get(node).filter(|_| !self.reports_to_log()) {
            Some(remote) if remote.is_open() => self.node_view(&self.me),
            Some(remote) if remote.own.status.in_use() => NodeView::PENDING,
            Some(_) => NodeView::GONE,
            None if self.gone.get(node) == Some(&self.logged_session(node)) => NodeView::GONE,
            None => self.state.status.remote_view(node, |member| {
                (member != self.me || self.reports_to_log()) && self.node_view(member).online
            }),
        };
        if view.pending && self.is_wanted(node) { NodeView::LOST } else { view }
    }

    /// Discards the status of remote nodes that run nothing, if this member decides for the
    /// cluster. Returns whether that changed anything.
    pub(super) fn vacate(&mut self, nodes: &BTreeSet<String>) -> bool {
        let decides = matches!(self.mode(), Mode::Leader | Mode::Alone);
        let mut changed = false;
        for node in nodes.iter().filter(|_| decides) {
            let session = self.logged_session(node);
            if session != 0 && self.gone.insert(node.clone(), session) != Some(session) {
                self.told_gone = false;
                changed = true;
            }
            changed |= !self.reports_to_log() && self.remotes.remove(node).is_some();
        }
        changed
    }
}
