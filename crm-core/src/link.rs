//! The link between a remote or guest node and the member that reports its status (ADR-0026).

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
