//! Explains one resource or member of a live cluster.

use crate::named;
use crate::safety::{Answer, Safety, Way};
use crate::status::picture::Picture;
use crate::status::{scene, volume_troubles};
use crm_core::cib::{Role, volume_of};
use crm_core::refusal::{Code, Refusal};
use crm_core::report::StatusReply;
use crm_policy::simulate::Policy;
use crm_policy::why::{self, Cause, Facts, Remedy};
use schemars::JsonSchema;
use serde::Serialize;

/// What depends on a member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Dependence {
    /// What stops if it stops in order.
    pub stop: Answer,
    /// What stops if it fails.
    pub loss: Answer,
    /// How long its failure would interrupt the services that move, in milliseconds.
    pub downtime_ms: Option<u64>,
}

/// Returns what depends on a member; `None` if it is away, or without a quorum.
#[must_use]
pub fn dependence(status: &StatusReply, member: &str) -> Option<Dependence> {
    let picture = Picture::new(status);
    let safety = Safety::new(&picture).filter(|safety| safety.members().contains(&member))?;
    let [stop, loss] = [Way::Stop, Way::Loss].map(|way| safety.without(&[member], way));
    Some(Dependence { stop, loss, downtime_ms: safety.downtime(member).total_ms() })
}

/// Returns why a resource is where it is.
///
/// # Errors
/// There is no such resource.
pub fn why(status: &StatusReply, id: &str) -> Result<why::Answer, Refusal> {
    named::resource(&status.state.cib, id)?;
    let document = scene::of_reply(status);
    let empty = || Refusal::new(Code::NotFound, format!("`{id}` contains no resource"));
    let mut answer = why::why(&Facts::new(&document, Policy::Crm), id, None).ok_or_else(empty)?;
    add_volumes(status, &mut answer);
    Ok(answer)
}

/// Adds why a volume is promoted nowhere, if the resource manages it or does not run. The planner
/// sees only that a promotion score is missing.
pub fn add_volumes(status: &StatusReply, answer: &mut why::Answer) {
    let stopped = answer.instances.iter().all(|instance| instance.node.is_none());
    for primitive in status.state.cib.primitives() {
        let managed = volume_of(&primitive.agent.to_string(), |key| primitive.params.get(key));
        let Some(volume) = managed.and_then(|name| status.state.cib.volume(name)) else { continue };
        let manages = answer.instances.iter().any(|instance| instance.resource == primitive.id);
        let promoted = status.state.status.nodes.values().any(|node| {
            node.resources.get(&primitive.id).is_some_and(|h| h.role == Some(Role::Promoted))
        });
        if !manages && (promoted || !stopped) {
            continue;
        }
        for trouble in volume_troubles::all(status, volume) {
            answer.waits.push(Cause {
                code: "volume".to_owned(),
                resource: primitive.id.clone(),
                by: Some(volume.name.clone()),
                score: None,
                text: format!("volume {}: {}", volume.name, trouble.what),
            });
            answer.remedies.push(Remedy { command: String::new(), effect: trouble.remedy });
        }
    }
}
