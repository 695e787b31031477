//! Describes the states of a volume that only a person can end, for all commands that show them.

use crate::replica_reports;
use crm_core::cib::Volume;
use crm_proto::block::{DiskState, MetadataPlace};
use crm_proto::local::StatusReply;
use std::collections::BTreeSet;

/// A state of a volume, and the way out of it.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Trouble {
    pub(crate) what: String,
    pub(crate) remedy: String,
}

/// Returns all troubles of a volume.
pub(crate) fn all(status: &StatusReply, volume: &Volume) -> Vec<Trouble> {
    split_brain(status, volume).into_iter().chain(of_data(status, volume)).collect()
}

/// Returns the troubles that are about missing data.
pub(crate) fn of_data(status: &StatusReply, volume: &Volume) -> Vec<Trouble> {
    gone_back(status, volume).into_iter().chain(lost_blocks(status, volume)).collect()
}

fn lost_blocks(status: &StatusReply, volume: &Volume) -> Option<Trouble> {
    let reports =
        volume.replicas.iter().filter_map(|r| replica_reports::of(status, &volume.name, &r.node));
    let offsets: BTreeSet<u64> = reports.flat_map(|report| report.lost_blocks).collect();
    let offsets: Vec<String> = offsets.iter().map(u64::to_string).collect();
    (!offsets.is_empty()).then(|| Trouble {
        what: format!("no replica can supply the blocks at byte {}", offsets.join(", ")),
        remedy: "a block works again when it is written: restore the files that cannot be read from a backup".to_owned(),
    })
}

/// Returns the nodes whose replica is below the recorded checkpoint.
pub(crate) fn behind<'a>(
    status: &'a StatusReply,
    volume: &'a Volume,
) -> impl Iterator<Item = &'a str> {
    let nodes = volume.replicas.iter().map(|replica| replica.node.as_str());
    nodes.filter(|node| status.state.is_behind(&volume.name, node))
}

/// Returns a warning for a person who has to choose a replica, if the states may be misleading.
pub(crate) fn caution(status: &StatusReply, volume: &Volume) -> Option<&'static str> {
    let mut reports =
        volume.replicas.iter().filter_map(|r| replica_reports::of(status, &volume.name, &r.node));
    reports.any(|report| report.metadata == Some(MetadataPlace::Files)).then_some(
        "With metadata under /var, a disk can be newer than its state says: compare the files first (see \"A replica went back in time\" in the manual)",
    )
}

/// Describes the replicas that are below the recorded checkpoint.
fn gone_back(status: &StatusReply, volume: &Volume) -> Vec<Trouble> {
    let mut good = Vec::from_iter(status.state.up_to_date(&volume.name));
    // Without a quorum, the log does not learn that another one went back too.
    good.retain(|node| {
        replica_reports::of(status, &volume.name, node)
            .is_none_or(|r| r.disk != DiskState::Outdated)
    });
    let reached = replica_reports::living(status, volume);
    let source = good.iter().find(|node| reached.contains(&node.as_str()));
    let trouble = |node: &str| {
        let caution = caution(status, volume).map(|words| format!(". {words}")).unwrap_or_default();
        let force = format!("run on {node}: crm volume promote {} --force{caution}", volume.name);
        let remedy = match source {
            Some(source) => format!("it copies the data of {source} when they are connected"),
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

fn split_brain(status: &StatusReply, volume: &Volume) -> Option<Trouble> {
    let mut nodes = BTreeSet::new();
    for replica in &volume.replicas {
        let report = replica_reports::of(status, &volume.name, &replica.node);
        for peer in report.into_iter().flat_map(|report| report.split_brain) {
            nodes.extend([replica.node.clone(), peer]);
        }
    }
    (!nodes.is_empty()).then(|| Trouble {
        what: format!("split brain of {}", Vec::from_iter(nodes).join(" and ")),
        remedy: format!(
            "run on the node whose changes may be lost: crm volume resolve {} --discard NODE",
            volume.name
        ),
    })
}

#[cfg(test)]
mod tests {
    use crate::test_bed::{Bed, Scratch};
    use crm_core::cib::Role;
    use crm_core::store::{BEHIND_PREFIX, Command};
    use crm_proto::block::{DiskState, ReplicaReport};

    const TEXT: &str = "\
property stonith-enabled=false
volume r0 size=1GiB replica=alpha:/a replica=delta:/d
primitive disk ocf:linbit:drbd params drbd_resource=r0
ms disks disk
commit
";

    /// Both replicas are in the record, and alpha has this attribute.
    fn bed(attribute: impl FnOnce(u64) -> (String, String)) -> Bed {
        let mut bed = Bed::new();
        let file = Scratch::new("troubles.crm", TEXT);
        assert_eq!(bed.crm(&["configure", "-f", &file.path()]).0, 0);
        let in_sync = ["alpha", "delta"].map(str::to_owned).into();
        bed.state.apply(Command::VolumeInSync { volume: "r0".to_owned(), epoch: 2, in_sync });
        bed.state.replicas.entry("r0".to_owned()).or_default().checkpoint = 9;
        bed.runs("alpha", "disk", Role::Started);
        let (name, value) = attribute(bed.state.cib.volumes[0].day0);
        let attrs = vec![(name, Some(value))];
        bed.state.apply(Command::SetAttrs { node: "alpha".to_owned(), session: None, attrs });
        bed
    }

    #[test]
    fn a_replica_that_went_back_is_explained_and_not_promoted_by_hand() {
        let mut bed = bed(|_| (format!("{BEHIND_PREFIX}r0"), "true".to_owned()));
        bed.away = Some("delta".to_owned());
        for words in
            [&["status", "--check"][..], &["status"], &["volume", "status"], &["why", "disks"]]
        {
            let (_, out, _) = bed.crm(words);
            assert!(out.contains("alpha went back to an older state"), "{words:?}: {out}");
            assert!(out.contains("start delta, or ") && out.contains("r0 --force"), "{out}");
        }
        let (code, _, err) = bed.crm(&["volume", "promote", "r0"]);
        assert!(code == 1 && err.contains("lacks acknowledged writes"), "{err}");
    }

    #[test]
    fn an_outdated_replica_is_no_source_and_files_under_var_get_a_caution() {
        let mut bed = bed(|_| (format!("{BEHIND_PREFIX}r0"), "true".to_owned()));
        let outdated = ReplicaReport::new(DiskState::Outdated, bed.state.cib.volumes[0].day0);
        let metadata = Some(crm_proto::block::MetadataPlace::Files);
        let report = serde_json::to_string(&ReplicaReport { metadata, ..outdated }).ok();
        let attrs = vec![(ReplicaReport::attribute("r0"), report)];
        bed.state.apply(Command::SetAttrs { node: "delta".to_owned(), session: None, attrs });
        let (_, out, _) = bed.crm(&["volume", "status"]);
        assert!(!out.contains("data of delta") && out.contains("compare the files first"), "{out}");
    }

    #[test]
    fn the_check_names_a_split_brain() {
        let mut bed = bed(|day0| {
            let split_brain = vec!["delta".to_owned()];
            let report =
                ReplicaReport { split_brain, ..ReplicaReport::new(DiskState::UpToDate, day0) };
            (ReplicaReport::attribute("r0"), serde_json::to_string(&report).unwrap())
        });
        let (_, out, _) = bed.crm(&["status", "--check"]);
        assert!(out.contains("volume r0: split brain of alpha and delta (run on"), "{out}");
    }
}
