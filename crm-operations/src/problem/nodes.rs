//! The problems of members: those that are out of service, and those that cannot be fenced.

use super::{Code, Problem, Severity, Subject, few};
use crate::status::picture::{NodeRow, NodeState, Picture};
use crate::status::words::{count, node_words};
use crm_core::fencing::{Record, Verdict};
use crm_core::report::StatusReply;

fn problem(code: Code, node: &str, text: String) -> Problem {
    Problem::new(code, Subject::Node(node.to_owned()), text)
}

/// Returns when the last heartbeat of a silent node arrived.
pub(crate) fn last_heard(reply: &StatusReply, node: &str) -> Option<u64> {
    let line = reply.nodes.get(node).filter(|line| !line.alive)?;
    reply.now_ms.checked_sub(line.links.iter().filter_map(|link| link.heard_ms_ago).min()?)
}

fn confirm(node: &str) -> String {
    format!("make sure that {node} is off, then: crm node fence {node} --confirm")
}

pub(super) fn states(picture: &Picture<'_>) -> Vec<Problem> {
    let reply = picture.reply;
    let mut out: Vec<Problem> = picture.nodes.iter().filter_map(|n| state(reply, n)).collect();
    for (name, _) in reply.witnesses.iter().filter(|(_, alive)| !**alive) {
        let offline = problem(Code::WitnessOffline, name, format!("witness {name}: OFFLINE"));
        out.push(offline.remedy("start it; `crm safe` shows what depends on its vote"));
    }
    for (name, _) in reply.reversions.iter().filter(|(_, line)| line.caught_up_ms.is_none()) {
        let text = format!("the log of {name} went back and has not caught up");
        out.push(problem(Code::LogBehind, name, text));
    }
    for (name, line) in reply.nodes.iter().filter(|(_, line)| line.alive && line.links.len() > 1) {
        for link in line.links.iter().filter(|link| !link.up) {
            let text = format!("a link to {name} is down ({})", link.address);
            out.push(
                problem(Code::LinkDown, name, text).since(reply.now_ms.checked_sub(link.for_ms)),
            );
        }
    }
    out
}

fn state(reply: &StatusReply, node: &NodeRow) -> Option<Problem> {
    let name = &node.name;
    let (code, remedy) = match node.state {
        NodeState::Online if node.standby => (Code::NodeStandby, format!("crm node online {name}")),
        NodeState::Online if node.maintenance => {
            (Code::Maintenance, format!("crm node ready {name}"))
        }
        NodeState::Online => return None,
        NodeState::Pending => (
            Code::NodePending,
            format!(
                "if that lasts, run `crm doctor` on {name}: it is heard, but it does not report what it runs"
            ),
        ),
        NodeState::Unclean => {
            (Code::NodeLost, format!("start crmd on {name}, or {}", confirm(name)))
        }
        NodeState::Offline => (Code::NodeOffline, String::new()),
    };
    let text = format!("node {name}: {}", node_words(node));
    Some(problem(code, name, text).remedy(remedy).since(last_heard(reply, name)))
}

/// Returns the nodes that have to be fenced, if the attempts have failed so far.
pub(super) fn fencing(picture: &Picture<'_>) -> Vec<Problem> {
    let fences = &picture.reply.plan.fences;
    let due = |node: &&NodeRow| node.state == NodeState::Unclean || fences.contains_key(&node.name);
    picture
        .nodes
        .iter()
        .filter(due)
        .filter_map(|node| failed_fencing(picture, &node.name))
        .collect()
}

fn failed_fencing(picture: &Picture<'_>, node: &str) -> Option<Problem> {
    let state = &picture.reply.state;
    // A session is the time of a start. Failures before it belong to an earlier loss.
    let start_ms = state.status.nodes.get(node).map_or(0, |status| status.session);
    let from_ms = last_heard(picture.reply, node).unwrap_or(start_ms);
    let records = state.fencing.history.records().rev();
    let about = records.filter(|r| r.target == node && r.action.fences());
    let failed = about.take_while(|r| r.evidence().is_none() && r.ended_ms >= from_ms);
    // A confirmation that was refused is no attempt.
    let failed: Vec<&Record> = failed.filter(|r| r.automatic || !r.attempts.is_empty()).collect();
    let (last, first) = (failed.first()?, failed.last()?);
    let Verdict::Failed { why } = &last.verdict else { return None };
    let run = |record: &&Record| record.attempts.iter().filter(|a| a.node.is_some()).count().max(1);
    let attempts = count(failed.iter().map(run).sum(), "attempt");
    let there =
        picture.resources.iter().filter(|top| top.prims().any(|p| p.role_on(node).is_some()));
    let waiting: Vec<&str> = there.map(|top| top.id()).collect();
    let waiting = if waiting.is_empty() {
        String::new()
    } else {
        format!(", and these wait for it: {}", few(&waiting))
    };
    let text = format!("{node} could not be fenced in {attempts} ({why}){waiting}");
    let problem = problem(Code::FencingFailed, node, text).severity(Severity::Critical);
    Some(problem.since(first.begun_ms).remedy(confirm(node)))
}
