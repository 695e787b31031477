//! Describes the states of a volume that only a person can end, for all commands that show them.

use super::replicas;
use crm_core::cib::Volume;
use crm_core::report::StatusReply;
use crm_core::report::{DiskState, MetadataPlace};
use std::collections::BTreeSet;

/// A state of a volume, and the way out of it.
#[derive(Debug, PartialEq, Eq)]
pub struct Trouble {
    /// The state.
    pub what: String,
    /// What to do.
    pub remedy: String,
}

/// Returns all troubles of a volume.
pub fn all(status: &StatusReply, volume: &Volume) -> Vec<Trouble> {
    split_brain(status, volume).into_iter().chain(of_data(status, volume)).collect()
}

/// Returns the troubles that are about missing data.
pub fn of_data(status: &StatusReply, volume: &Volume) -> Vec<Trouble> {
    gone_back(status, volume).into_iter().chain(lost_blocks(status, volume)).collect()
}

fn lost_blocks(status: &StatusReply, volume: &Volume) -> Option<Trouble> {
    let reports =
        volume.replicas.iter().filter_map(|r| replicas::of(status, &volume.name, &r.node));
    let offsets: BTreeSet<u64> = reports.flat_map(|report| report.lost_blocks).collect();
    let offsets: Vec<String> = offsets.iter().map(u64::to_string).collect();
    (!offsets.is_empty()).then(|| Trouble {
        what: format!("no replica can supply the blocks at byte {}", offsets.join(", ")),
        remedy: "run no fsck yet, which would overwrite them. If a disk was mounted without the cluster, it still has the data: see \"Blocks are lost\" in the manual. Otherwise restore the files that cannot be read from a backup".to_owned(),
    })
}

/// Returns the nodes whose replica is below the recorded checkpoint.
pub fn behind<'a>(status: &'a StatusReply, volume: &'a Volume) -> impl Iterator<Item = &'a str> {
    let nodes = volume.replicas.iter().map(|replica| replica.node.as_str());
    nodes.filter(|node| status.state.is_behind(&volume.name, node))
}

/// Returns a warning for a person who has to choose a replica, if the states may be misleading.
pub fn caution(status: &StatusReply, volume: &Volume) -> Option<&'static str> {
    let mut reports =
        volume.replicas.iter().filter_map(|r| replicas::of(status, &volume.name, &r.node));
    reports.any(|report| report.metadata == Some(MetadataPlace::Files)).then_some(
        "With metadata under /var, a disk can be newer than its state says: compare the files first (see \"A replica went back in time\" in the manual)",
    )
}

/// Describes the replicas that are below the recorded checkpoint.
fn gone_back(status: &StatusReply, volume: &Volume) -> Vec<Trouble> {
    let mut good = Vec::from_iter(status.state.up_to_date(&volume.name));
    // Without a quorum, the log does not learn that another one went back too.
    good.retain(|node| {
        replicas::of(status, &volume.name, node).is_none_or(|r| r.disk != DiskState::Outdated)
    });
    let reached = replicas::living(status, volume);
    let source = good.iter().find(|node| reached.contains(&node.as_str()));
    let trouble = |node: &str| {
        let caution = caution(status, volume).map(|words| format!(". {words}")).unwrap_or_default();
        let force = format!("run on {node}: crm volume promote {} --force{caution}", volume.name);
        let remedy = match source {
            Some(source) => format!("it is resynced from {source} when they are connected"),
            None if good.is_empty() => format!("to go on without these writes, {force}"),
            None => {
                format!("start {}, or to go on without these writes, {force}", good.join(" or "))
            }
        };
        let what = format!("{node} went back to an older state and lacks acknowledged writes");
        Trouble { what, remedy }
    };
    behind(status, volume).map(trouble).collect()
}

/// Returns the split brain of a volume, if a node reports one.
pub fn split_brain(status: &StatusReply, volume: &Volume) -> Option<Trouble> {
    let mut nodes = BTreeSet::new();
    for replica in &volume.replicas {
        let report = replicas::of(status, &volume.name, &replica.node);
        for peer in report.into_iter().flat_map(|report| report.split_brain) {
            nodes.extend([replica.node.clone(), peer]);
        }
    }
    (!nodes.is_empty()).then(|| Trouble {
        what: format!("split brain of {}", Vec::from_iter(nodes).join(" and ")),
        remedy: format!(
            "either side may have the data that you need, so see `crm volume status` first; then run on the node whose changes may be lost: crm volume resolve {} --discard NODE",
            volume.name
        ),
    })
}
