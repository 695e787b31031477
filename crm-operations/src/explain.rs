//! Explains one resource, volume or member of a live cluster.

use crate::barred::banned;
use crate::problem::few;
use crate::safety::{Answer, Safety, Way};
use crate::status::picture::Picture;
use crate::status::{scene, volume_troubles};
use crate::storage::placing::{self, Request};
use crate::{named, overview};
use crm_core::cib::{Role, pool_of, volume_of};
use crm_core::refusal::{Code, Refusal};
use crm_core::report::StatusReply;
use crm_policy::replicas::Reason;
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

/// Why a volume is on its nodes and not on the others.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Whereabouts {
    /// The name of the volume.
    pub volume: String,
    /// All in a few sentences.
    pub answer: String,
    /// The node that would get one more replica.
    pub next: Option<String>,
    /// All nodes.
    pub nodes: Vec<Candidate>,
}

/// What a node is for a volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Candidate {
    /// Its name.
    pub node: String,
    /// `has a replica`, `next`, `possible` or `cannot`.
    pub standing: &'static str,
    /// Why.
    pub text: String,
}

/// Returns why each node has a replica of a volume or not, and where the next one would go.
///
/// # Errors
/// There is no such volume.
pub fn volume(status: &StatusReply, name: &str) -> Result<Whereabouts, Refusal> {
    let (cib, volume) = (&status.state.cib, named::volume(&status.state.cib, name)?);
    let place = |count| {
        let ask = Request { count, barred: banned(cib, name), ..Request::default() };
        placing::replicas(status, volume, ask)
    };
    // A wish for no replica still judges each node.
    let placed = place(1).or_else(|_| place(0));
    let next = placed.as_ref().ok().and_then(|placed| Some(placed.replicas.first()?.node.clone()));
    let overview::Volume { replicas, lease, .. } = overview::volume(status, volume);
    let judge = |node: &String| {
        if let Some(replica) = replicas.iter().find(|replica| replica.node == *node) {
            let origin = pool_of(&cib.pools, node, &replica.disk).map_or_else(
                || format!("the configuration names its disk {}", replica.disk),
                |(pool, _)| format!("it has a disk in the pool {}", pool.name),
            );
            return ("has a replica", format!("{origin}; {}", replica.state));
        }
        let Ok(placed) = &placed else {
            return ("cannot", "the configuration names no disk of it".to_owned());
        };
        match placed.left_out.get(node) {
            None => ("next", format!("it has the most room in the pool {}", placed.pool)),
            Some(reason @ Reason::Fuller) => ("possible", reason.to_string()),
            Some(reason) => ("cannot", reason.to_string()),
        }
    };
    let candidate = |node: &crm_core::cib::Node| {
        let (standing, text) = judge(&node.name);
        Candidate { node: node.name.clone(), standing, text }
    };
    let nodes = Vec::from_iter(cib.nodes.iter().map(candidate));
    let outlook = match (&next, &placed) {
        (Some(node), _) => format!("The next replica would go to {node}."),
        _ if nodes.len() <= replicas.len() => "There is no other node.".to_owned(),
        (None, Ok(placed)) => format!("No other node can take one in the pool {}.", placed.pool),
        (None, Err(refusal)) => format!("The cluster cannot place another one: {}.", refusal.why),
    };
    let on = Vec::from_iter(replicas.iter().map(|replica| replica.node.as_str())).join(", ");
    let used = lease.map(|lease| match lease.clients.as_slice() {
        [] => format!(" Now: {}.", lease.words()),
        clients => format!(" Clients: {}. Now: {}.", few(clients), lease.words()),
    });
    let answer = format!("{name} has a replica on {on}. {outlook}{}", used.unwrap_or_default());
    Ok(Whereabouts { volume: name.to_owned(), answer, next, nodes })
}
