//! Predicts how long the loss of a member interrupts services, from how long things took last time.

use crm_core::incident::{Incident, Interruption};
use crm_core::plan::{ActionKind, Plan};
use crm_core::report::StatusReply;
use serde::Serialize;

/// The parts of the downtime, in milliseconds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct Expected {
    /// Until the others notice the loss.
    pub detection_ms: u64,
    /// Until the node is fenced. `None`: it has to be, and no fencing has been timed yet.
    pub fencing_ms: Option<u64>,
    /// Until the last service has started elsewhere. `None`: nothing has to start.
    pub start_ms: Option<u64>,
}

impl Expected {
    /// Returns the sum; `None` if no service moves.
    #[must_use]
    pub fn total_ms(self) -> Option<u64> {
        Some(self.detection_ms + self.fencing_ms.unwrap_or(0) + self.start_ms?)
    }
}

pub(super) fn expected(reply: &StatusReply, member: &str, plan: &Plan) -> Expected {
    let records = || reply.state.fencing.history.records().rev();
    let timed = || records().filter(|r| r.evidence().is_some() && !r.attempts.is_empty());
    let last = timed().find(|record| record.target == member).or_else(|| timed().next());
    let fencing_ms = last.map(|record| record.ended_ms.saturating_sub(record.begun_ms));
    let fencing_ms = if reply.state.cib.fencing_enabled() { fencing_ms } else { Some(0) };
    Expected { detection_ms: reply.dead_after_ms, fencing_ms, start_ms: longest_path(reply, plan) }
}

/// Returns when the last start or promotion of a plan would end.
fn longest_path(reply: &StatusReply, plan: &Plan) -> Option<u64> {
    let took = |kind: &ActionKind| match kind {
        ActionKind::Op(spec) if spec.interval_ms == 0 && spec.op != "notify" => {
            let nodes = reply.state.status.nodes.values();
            let last = nodes.filter_map(|node| node.resources.get(&spec.resource)?.last.as_ref());
            last.map(|result| result.exec_ms).max().unwrap_or(0)
        }
        _ => 0,
    };
    let own: Vec<u64> = plan.actions.iter().map(|action| took(&action.kind)).collect();
    let mut ends = own.clone();
    // An action may need later ones. The graph has no cycle, so the ends stop rising.
    for _ in 0..ends.len() {
        let before = ends.clone();
        for (at, action) in plan.actions.iter().enumerate() {
            let needs = action.needs.iter().filter_map(|id| ends.get(usize::try_from(id.0).ok()?));
            ends[at] = own[at] + needs.max().copied().unwrap_or(0);
        }
        if ends == before {
            break;
        }
    }
    let starts = plan.actions.iter().zip(ends).filter(|(action, _)| {
        matches!(&action.kind, ActionKind::Op(spec) if matches!(spec.op.as_str(), "start" | "promote"))
    });
    starts.map(|(_, end)| end).max()
}

/// Returns the last incident in which the loss of a member took services down, and for how long.
#[must_use]
pub fn last_real<'a>(incidents: &'a [Incident], member: &str) -> Option<(&'a Incident, u64)> {
    let topic = format!("node:{member}");
    let mut about = incidents.iter().rev().filter(|i| i.topics.first() == Some(&topic));
    about.find_map(|incident| {
        let longest = incident.outages.iter().find(|outage| outage.how == Interruption::Down)?;
        Some((incident, longest.lasted_ms(incident.ended_ms?)))
    })
}
