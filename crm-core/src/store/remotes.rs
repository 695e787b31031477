//! Remote and guest nodes in the replicated state (ADR-0026).

use super::command::Outcome;
use super::state::State;
use crate::cib::{Cib, is_connection};
use crate::status::NodeStatus;

impl State {
    pub(super) fn sync_remote(
        &mut self,
        node: &str,
        replaces: u64,
        mut status: NodeStatus,
    ) -> Outcome {
        let session = |name: &str| self.status.nodes.get(name).map_or(0, |s| s.session);
        let current = status.link.as_ref().is_some_and(|l| session(&l.member) == l.session);
        let follows = [replaces, status.session].contains(&session(node));
        if !current || !follows || self.members.contains_key(node) {
            return Outcome::Stale;
        }
        status.attrs = self.status.nodes.get(node).map(|s| s.attrs.clone()).unwrap_or_default();
        self.status.replace(node, status);
        self.done()
    }

    /// Removes the attributes of remote nodes whose connection is deleted. Such an entry would
    /// count as a lost member.
    pub(super) fn drop_former_remotes(&self, cib: &mut Cib) {
        for (name, _) in self.cib.remote_nodes() {
            if !self.has_old_members()
                && !cib.is_remote_node(&name)
                && !self.members.contains_key(&name)
            {
                cib.nodes.retain(|node| node.name != name);
            }
        }
    }

    /// Returns why a configuration is refused because a remote node has the name of a member.
    pub(super) fn remote_member(&self, cib: &Cib) -> Option<String> {
        let mut remotes = cib.remote_nodes().into_iter().filter(|_| !self.has_old_members());
        let (name, _) = remotes.find(|(name, _)| self.members.contains_key(name))?;
        Some(format!("`{name}` is a member: a remote or guest node needs another name"))
    }

    /// Checks that a node that is no member can be fenced. Its connection may be deleted already.
    pub(super) fn may_fence_remote(&self, name: &str) -> Result<(), String> {
        let used = self.status.nodes.get(name).is_some_and(NodeStatus::in_use);
        let known = !self.has_old_members() && (used || self.cib.is_remote_node(name));
        let connection = self.last_definition(name).map(|found| found.primitive);
        let Some(connection) = connection.filter(|p| known && is_connection(&p.agent)) else {
            return Err(format!("there is no node `{name}`"));
        };
        match connection.meta.get("container") {
            Some(id) => Err(format!("`{name}` is a guest node: it ends when `{id}` is stopped")),
            None => Ok(()),
        }
    }
}
