//! Phrases that the status and its problems share.

use crate::status::picture::{NodeRow, NodeState, exec_word, rc_word};
use crate::time;
use crm_core::status::{ExecStatus, OpResult};
use jiff::tz::TimeZone;

/// Returns a number with its noun: `1 node`, `2 nodes`.
pub fn count(number: usize, noun: &str) -> String {
    let plural = if number == 1 { "" } else { "s" };
    format!("{number} {noun}{plural}")
}

/// Returns Pacemaker's text for the state of a node.
#[must_use]
pub fn node_words(node: &NodeRow) -> String {
    match (node.state, node.standby, node.maintenance) {
        (NodeState::Unclean, ..) => "UNCLEAN (offline)".to_owned(),
        (NodeState::Pending, ..) => "pending".to_owned(),
        (NodeState::Online, true, _) if node.running > 0 => {
            "standby (with active resources)".to_owned()
        }
        (NodeState::Online, true, _) => "standby".to_owned(),
        (NodeState::Online, false, true) => "maintenance".to_owned(),
        (NodeState::Online, false, false) => "online".to_owned(),
        (NodeState::Offline, true, _) => "OFFLINE (standby)".to_owned(),
        (NodeState::Offline, false, true) => "OFFLINE (maintenance)".to_owned(),
        (NodeState::Offline, false, false) => "OFFLINE".to_owned(),
    }
}

/// `nfs 5s-interval monitor on alpha returned 'not running' (reason) at TIME after 20ms`.
pub fn failure_words(node: &str, failure: &OpResult, zone: &TimeZone) -> String {
    let interval = match failure.interval_ms {
        0 => String::new(),
        ms => format!("{}-interval ", time::span(ms)),
    };
    let probe = failure.op == "monitor" && failure.interval_ms == 0;
    let op = if probe { "probe" } else { failure.op.as_str() };
    let reason = failure.reason.trim();
    let result = match (failure.status, reason) {
        (ExecStatus::Complete, "") => format!("returned '{}'", rc_word(failure.rc)),
        (ExecStatus::Complete, _) => format!("returned '{}' ({reason})", rc_word(failure.rc)),
        (status, "") => format!("could not be executed ({})", exec_word(status)),
        (status, _) => format!("could not be executed ({}: {reason})", exec_word(status)),
    };
    let when = time::long(failure.when_ms, zone);
    let took = match failure.exec_ms {
        0 => String::new(),
        ms => format!(" after {}", time::span(ms)),
    };
    format!("{} {interval}{op} on {node} {result} at {when}{took}", failure.resource)
}
