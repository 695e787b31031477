//! Tests how the commands show the states of a volume that only a person can end.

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
    bed.state.apply(Command::VolumeInSync { volume: "r0".to_owned(), epoch: 2, in_sync, day0: 0 });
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
    for words in [&["status", "--check"][..], &["status"], &["volume", "status"], &["why", "disks"]]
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
        let report = ReplicaReport { split_brain, ..ReplicaReport::new(DiskState::UpToDate, day0) };
        (ReplicaReport::attribute("r0"), serde_json::to_string(&report).unwrap())
    });
    let (_, out, _) = bed.crm(&["status", "--check"]);
    assert!(out.contains("volume r0: split brain of alpha and delta (either side"), "{out}");
    assert!(out.contains("crm volume resolve r0 --discard NODE)"), "{out}");
}

#[test]
fn a_data_link_that_is_down_is_a_warning() {
    let mut bed = bed(|day0| {
        let links_down = vec![("delta".to_owned(), "10.1.0.2".to_owned())];
        let report = ReplicaReport { links_down, ..ReplicaReport::new(DiskState::UpToDate, day0) };
        (ReplicaReport::attribute("r0"), serde_json::to_string(&report).unwrap())
    });
    let (_, out, _) = bed.crm(&["status", "--check"]);
    assert!(out.contains("the data of volumes to delta is down (10.1.0.2)"), "{out}");
}
