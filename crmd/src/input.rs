//! The inputs of the daemon's main task, and the clients that wait for it.

use crm_controller::{Event, VolumeSeen};
use crm_core::fencing::Record;
use crm_proto::local::{Reply, Request};
use std::time::Instant;
use tokio::sync::oneshot;

/// An input of the daemon's main task.
#[derive(Debug)]
pub(crate) enum Input {
    /// An event for the controller.
    Event(Event),
    /// The state of a replica, with the day-0 generation of its volume; 0 = not known.
    Volume(VolumeSeen, u64),
    /// An order from the leader.
    Order(crm_membership::Incoming),
    /// Something that the programs of alerts are to hear of.
    Occasion(crm_core::alert::Occasion),
    /// A replica asks whether a resync from this peer may overwrite it.
    Resync { volume: String, peer: String, discards: bool },
    /// A replica is about to be reset, and needs a snapshot first. `attempt` is dropped after it.
    Save { volume: String, attempt: oneshot::Receiver<()> },
    /// A call on the local socket.
    Call(Call),
}

/// A request that the main task has to answer.
#[derive(Debug)]
pub(crate) struct Call {
    pub(crate) request: Request,
    pub(crate) reply: oneshot::Sender<Reply>,
}

/// A client that waits until the cluster is idle.
#[derive(Debug)]
pub(crate) struct Waiter {
    pub(crate) version: u64,
    pub(crate) until: Instant,
    pub(crate) reply: oneshot::Sender<Reply>,
}

/// A client that waits for the end of fencing.
#[derive(Debug)]
pub(crate) struct FenceWaiter {
    pub(crate) target: String,
    /// The last record about the target when the request arrived.
    pub(crate) before: Option<Record>,
    /// It is a confirmation on its way to the log. Without the quorum, nothing acts on it.
    pub(crate) needs_quorum: bool,
    pub(crate) until: Instant,
    pub(crate) reply: oneshot::Sender<Reply>,
}
