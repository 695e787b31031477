//! The fencing configuration: devices, the nodes that they reach, the order in which they are
//! tried, and the history of earlier fencing. `crm-controller` carries out the requests.
//!
//! Options mean what Pacemaker's documentation says (pacemaker-fenced(7), "Fencing" in Pacemaker
//! Explained). The differences are in docs/reference/compat.md.

mod answer;
mod coverage;
mod delay;
mod device;
mod history;
mod hosts;
mod monitor;
mod topology;

pub use crate::secret::is_secret;
pub use answer::Answer;
pub use coverage::{Coverage, Finding, LevelCoverage, NodeCoverage, Reached};
pub use delay::{priority_delay_ms, weight};
pub use device::{
    Abilities, Action, Call, Config, Device, Kind, Params, Task, Verb, is_own_parameter,
    watchdog_timeout_ms,
};
pub use history::{Attempt, Evidence, HEALTHY_AFTER_MS, History, Means, Record, Verdict};
pub use hosts::{Answers, LIST_AGE_MAX_MS, Query, Reach};
pub use monitor::{DeviceOp, Operation};
pub use topology::Level;
