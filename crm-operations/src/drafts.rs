//! Finds the volumes that a stream is being written to. Nothing else may use them.

use crm_core::cib::Volume;
use crm_core::operation::{Arrival, Job, Task};
use crm_core::refusal::{Code, Refusal};
use crm_core::store::State;

/// The ending of the name of a draft, and of its device.
pub const ENDING: &str = ".receiving";

/// Returns the open job that receives a stream for a volume, or into a draft of this name.
#[must_use]
pub fn receiving<'a>(state: &'a State, name: &str) -> Option<(&'a Job, &'a Arrival, &'a Volume)> {
    state.jobs.open().find_map(|job| match &job.task {
        Task::Receive { arrival, draft } if arrival.volume.name == name || draft.name == name => {
            Some((job, &**arrival, &**draft))
        }
        _ => None,
    })
}

/// Refuses a volume that has only a part of a stream.
///
/// # Errors
/// It is a draft.
pub fn whole(state: &State, name: &str) -> Result<(), Refusal> {
    let Some((job, arrival, _)) = receiving(state, name).filter(|(.., draft)| draft.name == name)
    else {
        return Ok(());
    };
    let why = format!("{name} has received only a part of {}", arrival.label);
    let remedy = format!(
        "send the rest to `crm volume receive {}` on {}, or: crm job cancel {}",
        arrival.volume.name, arrival.node, job.id
    );
    Err(Refusal::new(Code::Busy, why).about(name).remedy(remedy))
}
