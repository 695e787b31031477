//! The problems of a cluster. `crm status`, its check, `crm cluster health` and `crm doctor` all
//! show this one list (ADR-0035).

pub mod check;
mod cluster;
mod machines;
mod model;
mod nodes;
mod pools;
mod resources;
pub(crate) mod serving;
mod volumes;

pub use machines::{of_address, of_finding};
pub(crate) use model::few;
pub use model::{Code, Problem, Severity, Subject};
pub(crate) use nodes::last_heard;
pub use resources::services;
pub use volumes::volumes;

use crate::status::picture::Picture;
use jiff::tz::TimeZone;

/// Returns all problems, the worst first. Among equals, causes come before their effects.
#[must_use]
pub fn all(picture: &Picture<'_>, zone: &TimeZone) -> Vec<Problem> {
    let mut all = Vec::from_iter(cluster::quorum(picture));
    all.extend(nodes::fencing(picture));
    all.extend(machines::reported(picture));
    all.extend(nodes::states(picture));
    all.extend(services(picture));
    all.extend(pools::pools(picture));
    all.extend(volumes(picture));
    all.extend(resources::failures(picture, zone));
    all.extend(cluster::settings(picture, zone));
    all.sort_by_key(|problem| std::cmp::Reverse(problem.severity));
    all
}
