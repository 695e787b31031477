//! Remote and guest nodes (ADR-0026): the connections that this member holds, and the status that
//! it reports for their nodes.
//!
//! # What always holds
//!
//! Each connection is a new session of its node, and its proposal names the session that it
//! replaces. If the log has neither, another member has connected, and this one drops the node.
//! So two members never both report for it.

use super::operations::Operations;
use crate::local_node::LocalNode;
use crate::outbox::Outbox;
use crm_core::link::LinkState;
use crm_core::status::NodeStatus;
use crm_core::store::Command;
use std::collections::BTreeMap;

/// A node that this member is connected to, or was until the log knows of the end.
#[derive(Debug, Default)]
pub(crate) struct Remote {
    operations: Operations,
    /// The session of the node that this member last saw in the log.
    replaces: u64,
}

impl Remote {
    pub(crate) const fn status(&self) -> &NodeStatus {
        self.operations.status()
    }

    pub(crate) fn is_open(&self) -> bool {
        self.status().link.as_ref().is_some_and(|link| link.state == LinkState::Open)
    }

    /// Returns its status as this member reports it in `session`.
    fn reported(&self, session: u64) -> NodeStatus {
        let mut status = self.status().clone();
        status.last_seq = self.operations.seq();
        if let Some(link) = &mut status.link {
            link.session = session;
        }
        status
    }

    fn publish(&self, me: &LocalNode, node: &str, out: &mut Outbox) {
        if me.reports_to_log() {
            let (replaces, status) = (self.replaces, Box::new(self.reported(me.session())));
            out.propose(Command::SyncRemote { node: node.to_owned(), replaces, status });
        }
    }
}

/// The remote and guest nodes that this member is connected to.
#[derive(Debug, Default)]
pub(crate) struct Remotes {
    nodes: BTreeMap<String, Remote>,
}

impl Remotes {
    /// Returns a node of which this member knows more than the log, because it cannot report.
    pub(crate) fn unreported(&self, me: &LocalNode, node: &str) -> Option<&Remote> {
        self.nodes.get(node).filter(|_| !me.reports_to_log())
    }

    /// Returns the status of all such nodes.
    pub(crate) fn all_unreported(
        &self,
        me: &LocalNode,
    ) -> impl Iterator<Item = (String, NodeStatus)> {
        let nodes = self.nodes.iter().filter(|_| !me.reports_to_log());
        nodes.map(|(node, remote)| (node.clone(), remote.reported(me.session())))
    }

    /// Returns the newest session of any node.
    pub(crate) fn session_of(&self, me: &LocalNode, node: &str) -> Option<u64> {
        let local = self.unreported(me, node).map(Remote::status);
        local.or_else(|| me.state().status.nodes.get(node)).map(|status| status.session)
    }

    pub(super) fn is_open(&self, node: &str) -> bool {
        self.nodes.get(node).is_some_and(Remote::is_open)
    }

    pub(super) fn operations(&mut self, node: &str) -> Option<&mut Operations> {
        self.nodes.get_mut(node).map(|remote| &mut remote.operations)
    }

    pub(super) fn all_operations(&mut self) -> impl Iterator<Item = &mut Operations> {
        self.nodes.values_mut().map(|remote| &mut remote.operations)
    }

    /// Returns when the next recurring monitor is due.
    pub(super) fn next_due(&self) -> Option<u64> {
        self.nodes.values().filter_map(|remote| remote.operations.next_due()).min()
    }

    /// Opens the link to a node whose connection has started, from its last known status.
    pub(super) fn connect(
        &mut self,
        me: &LocalNode,
        node: &str,
        mut status: NodeStatus,
        out: &mut Outbox,
    ) {
        let replaces = me.logged_session(node);
        status.session = me.wall_ms().max(replaces.max(status.session) + 1);
        status.open_link(me.name(), me.session());
        let remote = self.nodes.entry(node.to_owned()).or_default();
        *remote.operations.status_mut() = status;
        remote.replaces = replaces;
        remote.publish(me, node, out);
    }

    /// Ends the link to a node, on purpose or not.
    pub(super) fn disconnect(
        &mut self,
        me: &LocalNode,
        node: &str,
        on_purpose: bool,
        out: &mut Outbox,
    ) {
        let Some(remote) = self.nodes.get_mut(node).filter(|r| r.is_open()) else { return };
        let orderly = !remote.operations.changing();
        remote.operations.abandon();
        if on_purpose {
            remote.operations.status_mut().end_link(orderly);
        } else {
            remote.operations.status_mut().break_link();
        }
        remote.publish(me, node, out);
    }

    /// Drops a node. Returns false if it was not known.
    pub(super) fn remove(&mut self, node: &str) -> bool {
        self.nodes.remove(node).is_some()
    }

    /// Publishes the status of the remote nodes in a new session of this member. They are probed
    /// again, because another member may have been connected meanwhile.
    pub(super) fn publish(&mut self, me: &LocalNode, out: &mut Outbox) {
        for (node, remote) in &mut self.nodes {
            if remote.is_open() {
                remote.operations.end_monitors();
                remote.operations.status_mut().open_link(me.name(), me.session());
            }
            remote.publish(me, node, out);
        }
    }

    /// Takes the status of the remote nodes from the log, and drops those whose link is over.
    pub(super) fn adopt(&mut self, me: &LocalNode, out: &Outbox) {
        for (name, mut remote) in std::mem::take(&mut self.nodes) {
            let syncs =
                |c: &Command| matches!(c, Command::SyncRemote { node, .. } if *node == name);
            let ours = remote.reported(me.session());
            let logged = me.state().status.nodes.get(&name);
            match logged.filter(|s| s.session == ours.session && s.link == ours.link) {
                _ if out.is_pending(syncs) => {}
                Some(logged) if remote.is_open() => {
                    *remote.operations.status_mut() = out.with_pending(&name, logged);
                    remote.replaces = ours.session;
                }
                // The state here may be older than the answer to the proposal.
                None if [remote.replaces, ours.session].contains(&me.logged_session(&name)) => {}
                Some(_) | None => continue,
            }
            self.nodes.insert(name, remote);
        }
    }
}
