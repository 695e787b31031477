//! Communication between nodes: links, heartbeats and calls, and the context that all parts of a
//! node share.

pub(crate) mod address_probe;
pub(crate) mod call_metadata;
pub(crate) mod caller;
pub(crate) mod heartbeat;
pub(crate) mod listen;
pub(crate) mod node_context;
pub(crate) mod raft_calls;
pub(crate) mod readmission;
pub(crate) mod route;
pub(crate) mod strangers;
