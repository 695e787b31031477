//! `crm volume promote --force`: makes the data of one replica the data of its volume.
//!
//! The replica begins a new generation first, and the log records the decision afterwards. So the
//! log never names a source whose disk does not know of it.

use super::definition::{FOLLOW_MS, with_volume};
use crate::admission::{Facts, newest};
use crate::named;
use crate::record::work::Work;
use crate::record::{Asker, At, Next, Opening};
use crm_core::operation::{End, Step, Task};
use crm_core::refusal::{Code, Refusal};
use crm_core::report::replicas::{former_disk, report};
use crm_core::report::{DiskState, StatusReply};
use crm_core::store::{Command, Decision, State};

/// Returns the other nodes that have every write, by the record.
fn better(status: &StatusReply, volume: &str, node: &str) -> Vec<String> {
    status.state.up_to_date(volume).into_iter().filter(|other| other != node).collect()
}

/// Returns whether a replica is down because it cannot open its disk, or its pool has lost that.
fn is_missing(state: &State, volume: &str, node: &str) -> bool {
    let mut replicas = state.cib.volume(volume).into_iter().flat_map(|volume| &volume.replicas);
    let disk = replicas.find(|r| r.node == node).and_then(|r| state.storage.disk(node, &r.disk));
    let missing = disk.is_some_and(|disk| disk.missing);
    report(state, volume, node).map_or(missing, |report| {
        report.disk == DiskState::Diskless && (missing || report.problem.is_some())
    })
}

/// Returns whether the replica on `other` says that it lacks data, while the one on `node` is
/// whole. The record is wrong then: `other` was discarded, or has found that it went back in time.
fn has_yielded(state: &State, volume: &str, other: &str, node: &str) -> bool {
    let disk = |on| report(state, volume, on).map(|said| said.disk);
    matches!(disk(other), Some(DiskState::Inconsistent | DiskState::Outdated))
        && matches!(disk(node), Some(DiskState::Consistent | DiskState::UpToDate))
}

pub(super) fn none_better(status: &StatusReply, volume: &str, node: &str) -> Result<(), Refusal> {
    let alive = |other: &String| status.nodes.get(other).is_some_and(|line| line.alive);
    let mut better = better(status, volume, node);
    if let [only] = better.as_slice()
        && has_yielded(&status.state, volume, only, node)
    {
        return Ok(());
    }
    better.retain(|other| !is_missing(&status.state, volume, other));
    better.into_iter().find(alive).map_or(Ok(()), |other| {
        let is_split = |one: &str, from: &str| {
            let said = report(&status.state, volume, one);
            said.is_some_and(|said| said.split_brain.iter().any(|peer| peer == from))
        };
        // Either side may report it first. The record then says only which side the cluster has
        // gone on with.
        let (why, remedy) = if is_split(node, &other) || is_split(&other, node) {
            (
                format!("{volume} has a split brain: {node} and {other} each have data that the other lacks"),
                format!("to keep that of {node}, run on {other}: crm volume resolve {volume} --discard {other}"),
            )
        } else {
            (
                format!("{other} has every write of {volume} and can be reached"),
                format!("promote it there: crm volume promote {volume}, or let the cluster do it"),
            )
        };
        Err(Refusal::new(Code::DataLoss, why).about(volume).about(&other).remedy(remedy))
    })
}

pub(super) fn open(
    status: &StatusReply,
    asker: Asker<'_>,
    volume: String,
    node: String,
    facts: &mut Facts<'_>,
) -> Result<Opening, Refusal> {
    let state = &status.state;
    let mut definition = named::volume(&state.cib, &volume)?.clone();
    named::replica(&definition, &node)?;
    if let Some(path) = former_disk(state, &definition, &node) {
        let why =
            format!("{volume} has been given another disk on {node}, but still runs on {path}");
        let remedy = format!("try again when it has changed over: crm volume status {volume}");
        return Err(Refusal::new(Code::DataLoss, why).about(&volume).remedy(remedy));
    }
    if !facts.force {
        let why = format!("the writes to {volume} that {node} lacks would be lost");
        let remedy = format!("if no better replica is left: crm volume promote {volume} --force");
        return Err(Refusal::new(Code::DataLoss, why).about(&volume).remedy(remedy));
    }
    none_better(status, &volume, &node)?;
    newest::may_trust(status, &volume, &node, facts.inspect)?;
    // A far replica cannot be primary.
    let was_far = definition.far.remove(&node);
    let near = was_far.then(|| asker.commit(state, with_volume(&state.cib, definition)));
    let changes = Vec::from_iter(near);
    Ok(Opening { task: Task::Trust { volume, node }, step: Step::Trust, changes })
}

/// Warns of a replica that may be half copied, and names its last whole data. A resync may have
/// begun without a snapshot, so the one that is named may be of an earlier resync.
fn mixture(state: &State, volume: &str, node: &str) -> String {
    let mut all = state.own_snapshots(volume).into_iter();
    let whole = all.rfind(|one| one.cause.is_resync() && one.copies.contains_key(node));
    let remedy = whole.map_or_else(
        || "go back to a snapshot from before it, or to a backup".to_owned(),
        |whole| format!("roll back to {}", whole.key()),
    );
    format!(
        " If its last resync did not end, it has a mixture of old and new blocks. So check the data. \
         Only if it is damaged, {remedy}: that loses all later writes."
    )
}

pub(super) fn next(at: At<'_>, volume: &str, node: &str) -> Next {
    let status = at.seen.status;
    // The decision holds for the cluster that the person saw, not for one after an outage.
    let begun = at.job.progress.step != Step::Trust || at.job.progress.attempts > 0;
    let late = (!begun && at.age_ms() > FOLLOW_MS).then(|| {
        Refusal::new(Code::Unavailable, format!("{node} did not begin in time"))
            .remedy(format!("see `crm volume status {volume}`, then run the command again"))
    });
    if let Some(trouble) = none_better(status, volume, node).err().or(late) {
        return Next::Go(at.end(End::Failed).because(trouble));
    }
    if at.job.progress.step == Step::Trust {
        return Next::Work(Work::trust(node, volume));
    }
    let missing = match better(status, volume, node) {
        nodes if nodes.is_empty() => "another replica".to_owned(),
        nodes => nodes.join(", "),
    };
    let decision = Command::DecideReplica {
        volume: volume.to_owned(),
        node: node.to_owned(),
        decision: Decision::Trust,
    };
    let mixture = mixture(&status.state, volume, node);
    Next::Go(at.end(End::Finished).with([decision]).saying(format!(
        "{volume}: the data on {node} is now the data of the volume. Writes that only {missing} had are lost; the other replicas copy all data again.{mixture}"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_cluster::Cluster;
    use crm_core::report::ReplicaReport;

    #[test]
    fn a_mixture_is_named_without_a_snapshot_too() {
        let said = mixture(&Cluster::with_service().state, "db-data", "delta");
        assert!(said.contains("mixture") && said.contains("a backup"), "{said}");
    }

    #[test]
    fn a_split_brain_is_named_as_soon_as_one_side_reports_it() {
        for (node, peer) in [("alpha", "delta"), ("delta", "alpha")] {
            let mut cluster = Cluster::with_service();
            let mut said = report(&cluster.state, "db-data", node).unwrap();
            said.split_brain.push(peer.to_owned());
            let attrs =
                vec![(ReplicaReport::attribute("db-data"), serde_json::to_string(&said).ok())];
            cluster.state.apply(Command::SetAttrs { node: node.to_owned(), session: None, attrs });
            let refusal = format!("{:?}", none_better(&cluster.status(), "db-data", "delta"));
            assert!(refusal.contains("--discard alpha"), "{node}: {refusal}");
        }
    }
}
