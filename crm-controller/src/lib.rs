//! The controller of a node decides what the node does next. It is a state machine without input or
//! output of its own: `crmd` passes it events and the time, and carries out its effects.
//!
//! It decides the node's mode (lead, follow, continue alone, stop) and runs transitions when it
//! may. It runs the node's own operations, one at a time per resource. It allows the promotion of a
//! replicated volume only if the in-sync record permits it.
//!
//! # What always holds
//!
//! The promise: a resource is not started while it may still run on another node.
//!
//! 1. **One node plans for the cluster** (`lead.rs`): raft's leader, or the survivor of two nodes.
//!    A node without a quorum plans only for itself. [`crm_quorum::mode`] decides which applies. An
//!    order carries the term and the number of its plan. A node that has seen a newer plan refuses
//!    it (`executor.rs`), or a late order of a former leader could undo the present one's work.
//!    What a former leader has begun is waited for (`barrier.rs`).
//! 2. **Silent does not mean stopped** (`cluster.rs`). The resources of a silent node count as
//!    running until its fencing is confirmed (`fences.rs`, `watchdog.rs`). Otherwise a cut cable
//!    would start a second copy. An operator who turns fencing off gives this rule up.
//! 3. **A status counts only in its session.** A node begins a new *session* when its daemon starts
//!    and when it loses the quorum, because the log then misses what happens there. Its heartbeats
//!    carry the number. Until the log has a whole status of that session, the node is pending, and
//!    none of its resources is taken over (`absence.rs` limits this wait). Orders and results of
//!    another session are refused. Otherwise a plan would rest on a status that is out of date.
//! 4. **A node that was overtaken stops first** (`is_overtaken`). If the others have started what
//!    still runs here, it stops that before it publishes its status. Otherwise the planner would
//!    see the resource twice, and stop the healthy copy too.
//! 5. **Only a replica with every acknowledged write is promoted** (`volumes.rs`).
//!
//! An event only updates facts. Then `settle` derives all that is due from the whole state, so a
//! step that could not be taken is tried again after the next event.
//!
//! # The parts
//!
//! Each part owns its state, and its header says what always holds for it. A part knows only those
//! above it in this table. [`Controller`] passes on what has to go the other way.
//!
//! | part | what it owns |
//! |---|---|
//! | `outbox.rs` | effects for the caller, and proposals that the log has not settled |
//! | `barrier.rs` | the nodes on which no unknown change of role is under way |
//! | `local_node.rs` | this node's clocks, copy of the log, session and mode |
//! | `peers.rs` | the signs of life of the other members |
//! | `absence.rs` | members that are alive and take no part |
//! | `losses.rs` | sessions that are fenced, gone, or wanted fenced |
//! | `executor.rs` | operations and their results, here and on remote nodes |
//! | `cluster.rs` | the five parts before it and `votes.rs`; from them, the verdict on each node |
//! | `watchdog.rs` | this node's promise to be reset, and its trust in that of others |
//! | `fences.rs` | fencing requests and their results; `fencer/` tries the devices |
//! | `volumes.rs` | in-sync records, checkpoints, and promotions that wait for them |
//! | `view.rs` | nothing: it builds the planner's input |
//! | `lead.rs` | the running transition |
//! | `handover.rs` | when this node passes the lead on |
//!
//! # An example
//!
//! Alpha leads three nodes. Beta runs a database, and its network fails.
//!
//! | step | alpha | beta |
//! |---|---|---|
//! | 1 | no heartbeats: beta is lost, and the plan fences it first | no quorum: a new session |
//! | 2 | [`Effect::Fence`]; the database is not started | follows `no-quorum-policy` |
//! | 3 | [`Event::FenceAnswered`]: beta is gone, and the log records that | is off |
//! | 4 | orders the start on the third node | boots with a new session |
//! | 5 | hears beta: it is pending | publishes its status |
//! | 6 | beta is online: orders probes there | reports the database as stopped |
//!
//! If the fencing fails, it is tried again, and the database stays down.

mod absence;
mod barrier;
mod cluster;
mod controller;
mod event;
mod executor;
mod fencer;
mod fences;
mod handover;
mod lead;
mod local_node;
mod local_volumes;
mod losses;
mod outbox;
mod peers;
mod view;
mod volumes;
mod votes;
mod watchdog;

pub use absence::{PENDING_MS, STOPPED_MS};
pub use controller::Controller;
pub use crm_quorum::mode::{Mode, QUORUM_GRACE_MS, START_GRACE_MS};
pub use event::{Effect, Event, Leadership, Peer, Start, VolumeSeen};
pub use lead::{RECHECK_MS, RETRY_MS};
pub use local_volumes::LocalVolumes;
pub use votes::Votes;
pub use watchdog::{CONDEMNED, Feed, PROMISE};
