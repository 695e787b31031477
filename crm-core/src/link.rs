//! The link between a remote or guest node and the member that reports its status (ADR-0026).

use crate::status::{NodeStatus, NodeView, Status};
use serde::{Deserialize, Serialize};

/// The last connection to a remote or guest node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Link {
    /// The member that made it.
    pub member: String,
    /// Session of that member. An open link counts as cut when this session is over.
    pub session: u64,
    /// Its state.
    pub state: LinkState,
}

/// The state of a [`Link`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum LinkState {
    /// The member reports what happens on the node.
    Open,
    /// It failed.
    Broken,
    /// It was ended while resources may have run on the node.
    Cut,
    /// It was ended after everything on the node had stopped.
    Closed,
}

impl NodeStatus {
    /// Returns whether this is the status of a remote or guest node that may run resources.
    #[must_use]
    pub fn in_use(&self) -> bool {
        self.link.as_ref().is_some_and(|link| link.state != LinkState::Closed)
    }

    /// Begins a new link. Every resource has to be probed again; failures stay on record.
    pub fn open_link(&mut self, member: &str, session: u64) {
        self.link = Some(Link { member: member.to_owned(), session, state: LinkState::Open });
        for history in self.resources.values_mut() {
            history.outdated = true;
            history.monitors.clear();
            history.pending = None;
            history.migrated_to = None;
        }
    }

    /// Records that the link has failed.
    pub const fn break_link(&mut self) {
        if let Some(link) = &mut self.link {
            link.state = LinkState::Broken;
        }
    }

    /// Ends the link. `orderly` says that the result of every operation is known.
    pub fn end_link(&mut self, orderly: bool) {
        let empty = orderly && self.resources.values().all(|history| !history.may_run());
        if let Some(link) = &mut self.link {
            link.state = if empty { LinkState::Closed } else { LinkState::Cut };
        }
    }
}

impl Status {
    /// Returns the member that holds the connection to a remote or guest node.
    #[must_use]
    pub fn holder(&self, node: &str) -> Option<&str> {
        let link = self.nodes.get(node)?.link.as_ref()?;
        let current = self.nodes.get(&link.member)?.session == link.session;
        (current && link.state == LinkState::Open).then_some(&link.member)
    }

    /// Returns the state of a remote or guest node. `online` tells whether a member is online.
    pub fn remote_view(&self, node: &str, online: impl Fn(&str) -> bool) -> NodeView {
        if self.holder(node).is_some_and(online) {
            NodeView::ONLINE
        } else if self.nodes.get(node).is_some_and(NodeStatus::in_use) {
            NodeView::PENDING
        } else {
            NodeView::GONE
        }
    }
}
