//! Tests of the commands that look at the disks of all nodes.

use crate::test_bed::Bed;
use crm_proto::block::{
    DiskReport, DiskState, FoundReplica, MetadataPlace, ReplicaReport, ReplicaSpec, largest_volume,
};
use std::io::{Error, Result};

const MIB: u64 = 1 << 20;
const BOTH: &str = "--replica alpha:/dev/a --replica delta:/dev/d";

fn crm(bed: &mut Bed, line: &str) -> (u8, String) {
    let (code, out, said) = bed.crm(&line.split(' ').collect::<Vec<_>>());
    (code, out + &said)
}

fn fit(bed: &mut Bed, (node, disk): (&str, &str), mib: u64, replica: Option<FoundReplica>) {
    let bytes = mib * MIB;
    let report = DiskReport {
        bytes,
        largest_volume_bytes: largest_volume(bytes),
        replica,
        untouched: None,
        lacks_data: false,
        was_left: false,
        released_by: None,
        content: None,
        target: None,
    };
    bed.disks.insert((node.to_owned(), disk.to_owned()), report);
}

/// Alpha has a blank disk of 100 MiB, and delta one of 64 MiB.
fn bed() -> Bed {
    let mut bed = Bed::new();
    bed.state.level = 5;
    fit(&mut bed, ("alpha", "/dev/a"), 100, None);
    fit(&mut bed, ("delta", "/dev/d"), 64, None);
    bed
}

/// As [`bed`], with a volume of 32 MiB that has its metadata on the disks.
fn bed_with_volume(primary: &str) -> Bed {
    let mut bed = bed();
    assert_eq!(crm(&mut bed, &format!("volume create r0 32M {BOTH}")).0, 0);
    for (node, mib) in [("alpha", 100), ("delta", 64)] {
        let report = ReplicaReport {
            disk_bytes: mib * MIB,
            primary: node == primary,
            metadata: Some(MetadataPlace::Disk),
            lost_blocks: vec![8192],
            ..ReplicaReport::new(DiskState::UpToDate, bed.state.cib.volumes[0].day0)
        };
        let attrs = &mut bed.state.status.nodes.entry(node.to_owned()).or_default().attrs;
        attrs.insert(ReplicaReport::attribute("r0"), serde_json::to_string(&report).unwrap());
    }
    bed
}

#[test]
fn max_takes_the_smallest_disk_and_a_size_without_room_gets_a_note() {
    let mut bed = bed();
    let (code, said) = crm(&mut bed, &format!("volume create r0 max {BOTH}"));
    assert!(code == 0 && !said.contains("note"), "{said}");
    assert_eq!(bed.state.cib.volumes[0].size_bytes, largest_volume(64 * MIB));
    let (code, said) = crm(&mut self::bed(), &format!("volume create r1 64M {BOTH}"));
    let fits = format!("A size of {}KiB (`max`) would fit", largest_volume(64 * MIB) >> 10);
    assert!(code == 0 && said.contains("disk of delta, so") && said.contains(&fits), "{said}");
}

#[test]
fn a_volume_that_cannot_be_made_changes_nothing() {
    let mut bed = bed();
    fit(&mut bed, ("alpha", "/dev/old"), 100, Some(found("alpha", &[1], 0)));
    let before = bed.state.clone();
    for (rest, part) in [
        (format!("65M {BOTH}"), "/dev/d on delta has 67108864 bytes only"),
        ("max --replica delta:/dev/none".to_owned(), "`max` needs the size of each disk"),
        ("8M --replica alpha:/dev/old".to_owned(), "crm volume recover alpha:/dev/old"),
    ] {
        let (code, said) = crm(&mut bed, &format!("volume create r0 {rest}"));
        assert!(code == 1 && said.contains(part), "{said}");
        assert_eq!(bed.state, before);
    }
}

#[test]
fn a_volume_that_grows_into_its_metadata_says_where_that_goes() {
    let mut bed = bed_with_volume("");
    assert_eq!(crm(&mut bed, "volume resize r0 max").0, 0);
    assert_eq!(bed.state.cib.volumes[0].size_bytes, largest_volume(64 * MIB));
    let (code, said) = crm(&mut bed_with_volume(""), "volume resize r0 64M");
    assert!(code == 0 && said.contains("it is kept under /var"), "{said}");
}

#[test]
fn the_last_good_replica_stays_although_the_record_names_one_without_a_disk() {
    let mut bed = bed_with_volume("");
    let in_sync = ["alpha", "delta"].map(str::to_owned).into();
    bed.state.volumes.entry("r0".to_owned()).or_default().in_sync = in_sync;
    let report = ReplicaReport::new(DiskState::Diskless, bed.state.cib.volumes[0].day0);
    let attrs = &mut bed.state.status.nodes.entry("delta".to_owned()).or_default().attrs;
    attrs.insert(ReplicaReport::attribute("r0"), serde_json::to_string(&report).unwrap());
    for (line, part) in [
        ("volume remove-replica r0 alpha", "alpha has the only up-to-date replica"),
        ("volume invalidate r0", "no other replica of r0 that is up to date"),
    ] {
        let (code, said) = crm(&mut bed, line);
        assert!(code == 1 && said.contains(part), "{said}");
    }
}

#[test]
fn the_status_names_the_place_of_the_metadata_and_lost_blocks() {
    let (_, said) = crm(&mut bed_with_volume(""), "volume status");
    assert!(said.contains("  metadata: on the disk of alpha, delta\n"), "{said}");
    assert!(said.contains("no replica can supply the blocks at byte 8192\n"), "{said}");
}

#[test]
fn migrate_does_what_it_can_and_names_what_is_left() {
    let mut bed = bed_with_volume("");
    bed.away = Some("delta".to_owned());
    let (code, said) = crm(&mut bed, "volume migrate r0");
    assert!(code == 1 && said.contains("alpha: the metadata of r0 is on /dev/a"), "{said}");
    assert!(said.contains("left:\n  delta is not online"), "{said}");
    bed.state.level = 4;
    assert!(crm(&mut bed, "volume migrate r0").1.contains("needs feature level 5"));
}

/// A machine with XFS on the volume, whose growth fails with the arguments that it got.
fn with_xfs(program: &str, args: &[&str]) -> Result<String> {
    let mounts = r#"{"filesystems": [{"maj:min": "8:1", "fstype": "ext4", "target": "/"},
        {"maj:min": "43:0", "fstype": "xfs", "target": "/srv"}]}"#;
    match program {
        "mountpoint" => Ok("43:0\n".to_owned()),
        "findmnt" => Ok(mounts.to_owned()),
        "test" | "sh" => Ok(String::new()),
        "/sbin/blockdev" => Ok(format!("{}\n", 48 * MIB)),
        _ => Err(Error::other(format!("{program} {}: no", args.join(" ")))),
    }
}

#[test]
fn a_file_system_grows_where_it_is_mounted() {
    let line = "volume resize r0 48M --grow-filesystem";
    for (primary, part, size) in [
        ("", "nothing was changed: r0 is not mounted on any node", 32),
        ("delta", "run on delta: crm volume resize r0 48MiB --grow-filesystem", 32),
        ("alpha", "has not grown: /usr/sbin/xfs_growfs /srv: no", 48),
    ] {
        let mut bed = bed_with_volume(primary);
        bed.programs = with_xfs;
        let (code, said) = crm(&mut bed, line);
        assert!(code == 1 && said.contains(part), "{said}");
        assert_eq!(bed.state.cib.volumes[0].size_bytes, size * MIB);
    }
}

/// A replica with these generations, newest first. A removed replica has left number 0 free.
fn found(node: &str, generations: &[u64], checkpoint: u64) -> FoundReplica {
    let spec = |(node, disk): (&str, &str)| ReplicaSpec {
        links: Vec::new(),
        node: node.to_owned(),
        address: format!("{node}:7795"),
        disk: disk.to_owned(),
    };
    let mut history: Vec<String> = generations.iter().map(|g| format!("{g:016x}")).collect();
    FoundReplica {
        volume: "r0".to_owned(),
        node: node.to_owned(),
        day0: 77,
        owner: None,
        size_bytes: 32 * MIB,
        small_sectors: false,
        device: "/dev/drbd3".to_owned(),
        replicas: [("", ""), ("delta", "/dev/d"), ("alpha", "/dev/a")].map(spec).to_vec(),
        generation: history.remove(0),
        history,
        checkpoint,
        consistent: true,
        up_to_date: true,
    }
}

/// A new cluster on the disks of an old one. `lsblk` has another name for the disk of alpha.
fn reinstalled(delta: Option<FoundReplica>) -> Bed {
    let mut bed = bed();
    bed.programs = |_, _| Ok("/dev/sr0\n/dev/dm-1\n".to_owned());
    for disk in ["/dev/a", "/dev/dm-1"] {
        fit(&mut bed, ("alpha", disk), 100, Some(found("alpha", &[2, 1], 9)));
    }
    fit(&mut bed, ("delta", "/dev/d"), 64, delta);
    bed
}

#[test]
fn one_command_brings_a_volume_back_with_its_newest_replica() {
    let mut bed = reinstalled(Some(found("delta", &[3, 2, 1], 12)));
    let (code, said) = crm(&mut bed, "volume recover --dry-run");
    assert!(code == 0 && said.contains("0000000000000003  12          newest"), "{said}");
    assert!(bed.state.cib.volumes.is_empty());
    assert_eq!(crm(&mut bed, "volume recover --yes").0, 0);
    let volume = &bed.state.cib.volumes[0];
    assert_eq!((volume.day0, volume.size_bytes, volume.port), (77, 32 * MIB, 7795));
    assert_eq!(volume.replicas.iter().map(|r| &r.disk).collect::<Vec<_>>(), ["/dev/d", "/dev/a"]);
    assert_eq!(bed.state.numbers(volume), ["", "delta", "alpha"]);
    assert_eq!(Vec::from_iter(bed.state.up_to_date("r0")), ["delta"]);
    let (code, said) = crm(&mut bed, "volume recover /dev/d --yes");
    assert!(code == 0 && said.contains("r0 is in the configuration already"), "{said}");
}

#[test]
fn recovery_does_not_guess() {
    for (delta, away, part) in [
        (Some(found("delta", &[3, 1], 12)), false, "have diverged"),
        (Some(found("delta", &[1], 2)), true, "is missing: delta is not online"),
        (None, false, "is missing: /dev/d on delta holds no metadata"),
    ] {
        let mut bed = reinstalled(delta);
        bed.away = away.then(|| "delta".to_owned());
        let (code, said) = crm(&mut bed, "volume recover --yes");
        assert!(code == 1 && said.contains(part) && said.contains("--without"), "{said}");
        assert!(bed.state.cib.volumes.is_empty());
        assert_eq!(crm(&mut bed, "volume recover --yes --without delta").0, 0);
        assert_eq!(bed.state.numbers(&bed.state.cib.volumes[0]), ["", "", "alpha"]);
    }
}

#[test]
fn a_saved_configuration_takes_old_disks_only_with_their_newest_data() {
    let mut bed = reinstalled(Some(found("delta", &[3, 2, 1], 12)));
    let (older, newer) = ("replica=alpha:/dev/a", "replica=delta:/dev/d");
    for wrong in [
        format!("r0 size=16MiB {newer} {older}"),
        format!("r0 size=32MiB {older} {newer}"),
        format!("r0 size=32MiB {newer} {older} assume-clean=true"),
        format!("r1 size=32MiB {newer} {older}"),
    ] {
        let (code, said) = crm(&mut bed, &format!("configure volume {wrong}"));
        assert!(code == 1 && said.contains("crm volume recover "), "{wrong}: {said}");
        assert!(bed.state.cib.volumes.is_empty() && !said.contains("replace"), "{said}");
    }
    let (code, said) = crm(&mut bed, "volume recover --yes --without detla");
    assert!(code == 1 && said.contains("their replicas are on: alpha, delta"), "{said}");
    assert_eq!(crm(&mut bed, &format!("configure volume r0 size=32MiB {newer} {older}")).0, 0);
}

#[test]
fn a_new_disk_that_is_missing_or_too_small_changes_nothing() {
    let mut bed = bed_with_volume("");
    fit(&mut bed, ("delta", "/dev/small"), 8, None);
    let before = bed.state.clone();
    for (disk, part) in [("/dev/none", "no such file"), ("/dev/small", "8388608 bytes only")] {
        let (code, said) = crm(&mut bed, &format!("volume replace r0 delta --with delta:{disk}"));
        assert!(code == 1 && said.contains(part) && !said.contains("--force"), "{said}");
        assert_eq!(bed.state, before);
    }
}

#[test]
fn a_replica_is_not_forced_on_a_newer_one_that_can_be_reached() {
    for (checkpoint, away, refused) in [(12, false, true), (12, true, false), (4, false, false)] {
        let mut bed = bed_with_volume("");
        bed.state.volumes.entry("r0".to_owned()).or_default().in_sync.clear();
        let day0 = bed.state.cib.volumes[0].day0;
        for (place, checkpoint) in [(("alpha", "/dev/a"), 9), (("delta", "/dev/d"), checkpoint)] {
            fit(
                &mut bed,
                place,
                64,
                Some(FoundReplica { day0, ..found(place.0, &[1], checkpoint) }),
            );
        }
        bed.away = away.then(|| "delta".to_owned());
        let (code, said) = crm(&mut bed, "volume promote r0 --force");
        assert_eq!(
            (code == 1, said.contains("delta has newer data")),
            (refused, refused),
            "{said}"
        );
    }
}

#[test]
fn the_disk_with_the_newest_data_stays_in_use() {
    let mut bed = bed_with_volume("");
    let day0 = bed.state.cib.volumes[0].day0;
    let at = |checkpoint| Some(FoundReplica { day0, ..found("alpha", &[1], checkpoint) });
    for (disk, replica) in [("a", at(9)), ("blank", None), ("retired", at(3)), ("link", at(9))] {
        fit(&mut bed, ("alpha", &format!("/dev/{disk}")), 100, replica);
    }
    for (disk, code) in [("blank", 1), ("retired", 1), ("link", 0)] {
        let said = crm(&mut bed, &format!("volume replace r0 alpha --with alpha:/dev/{disk}"));
        let named = said.1.contains("the newest data of r0 is on alpha:/dev/a");
        assert_eq!((said.0, named), (code, code == 1), "{}", said.1);
    }
}

#[test]
fn a_stopped_volume_does_not_get_blank_disks_one_after_the_other() {
    let mut bed = bed_with_volume("");
    let day0 = bed.state.cib.volumes[0].day0;
    fit(&mut bed, ("alpha", "/dev/a"), 100, Some(FoundReplica { day0, ..found("alpha", &[1], 9) }));
    fit(&mut bed, ("alpha", "/dev/blank"), 100, None);
    // delta has got its blank disk already.
    bed.state.volumes.entry("r0".to_owned()).or_default().in_sync.insert("delta".to_owned());
    bed.report("r0", "delta", DiskState::Diskless, None);
    let (code, said) = crm(&mut bed, "volume replace r0 alpha --with alpha:/dev/blank");
    assert!(code == 1 && said.contains("no such disk would be left"), "{said}");
}

#[test]
fn a_blank_replica_is_not_forced_on_one_that_is_away() {
    let mut bed = bed_with_volume("");
    let day0 = bed.state.cib.volumes[0].day0;
    fit(&mut bed, ("alpha", "/dev/a"), 100, Some(FoundReplica { day0, ..found("alpha", &[0], 0) }));
    bed.state.volumes.entry("r0".to_owned()).or_default().in_sync.clear();
    let known = bed.state.replicas.entry("r0".to_owned()).or_default();
    known.disks.insert("delta".to_owned(), "d1".to_owned());
    bed.away = Some("delta".to_owned());
    let (code, said) = crm(&mut bed, "volume promote r0 --force");
    assert!(code == 1 && said.contains("crm volume remove-replica r0 delta"), "{said}");
}

#[test]
fn recovery_follows_a_retired_disk_to_its_successor() {
    let mut bed = reinstalled(Some(found("delta", &[3, 2, 1], 12)));
    fit(&mut bed, ("delta", "/dev/old"), 64, Some(found("delta", &[1], 2)));
    assert_eq!(crm(&mut bed, "volume recover delta:/dev/old --yes").0, 0);
    assert_eq!(bed.state.cib.volumes[0].replicas[0].disk, "/dev/d");
    assert_eq!(Vec::from_iter(bed.state.up_to_date("r0")), ["delta"]);
}

#[test]
fn the_replica_under_a_running_service_stays() {
    let mut bed = bed_with_volume("delta");
    let line = "configure primitive disk ocf:linbit:drbd params drbd_resource=r0";
    let reports = bed.state.status.clone();
    assert_eq!(crm(&mut bed, "configure property stonith-enabled=false").0, 0);
    assert_eq!(crm(&mut bed, line).0, 0);
    bed.state.status = reports;
    let (code, said) = crm(&mut bed, "volume remove-replica r0 delta");
    assert!(code == 1 && said.contains("crm node standby delta --wait"), "{said}");
}

#[test]
fn force_does_not_discard_a_good_replica_later() {
    let mut bed = bed_with_volume("alpha");
    assert_eq!(crm(&mut bed, "volume replace r0 alpha --force").0, 0);
    let day0 = bed.state.cib.volumes[0].day0;
    fit(&mut bed, ("alpha", "/dev/a"), 100, Some(FoundReplica { day0, ..found("alpha", &[1], 9) }));
    let known = bed.state.replicas.entry("r0".to_owned()).or_default();
    known.disks.insert("alpha".to_owned(), "a1".to_owned());
    bed.report("r0", "alpha", DiskState::Diskless, None);
    let (code, said) = crm(&mut bed, "volume replace r0 alpha --force");
    assert!(code == 1 && said.contains("only up-to-date replica"), "{said}");
    assert!(bed.state.replicas["r0"].taken.is_empty());
}

#[test]
fn force_applies_a_file_that_does_not_fit_the_old_disks() {
    let mut bed = reinstalled(Some(found("delta", &[3, 2, 1], 12)));
    let text = "volume r0 size=32MiB replica=alpha:/dev/a replica=delta:/dev/d\n";
    let file = crate::test_bed::Scratch::new("old-disks.crm", text);
    assert_eq!(bed.crm(&["apply", &file.path()]).0, 1);
    let (code, _, said) = bed.crm(&["-F", "apply", &file.path()]);
    assert!(code == 0 && bed.state.cib.volume("r0").is_some(), "{said}");
}

#[test]
fn a_plan_refuses_a_size_that_apply_would_refuse() {
    let text = "volume r0 size=16MiB replica=alpha:/dev/a replica=delta:/dev/d\n";
    let file = crate::test_bed::Scratch::new("smaller.crm", text);
    let (code, _, said) = bed_with_volume("").crm(&["plan", &file.path()]);
    assert!(code == 1 && said.contains("can grow, not shrink"), "{said}");
}

#[test]
fn undo_fails_while_a_node_keeps_the_deleted_volume_from_coming_back() {
    let mut bed = bed_with_volume("none");
    let volume = bed.state.cib.volumes[0].clone();
    assert_eq!(crm(&mut bed, "configure delete r0").0, 0);
    bed.state.retired = vec![crm_core::store::Retired {
        was_split: false,
        volume,
        complete: ["delta".into()].into(),
        id: crm_core::storage::VolumeId(1),
        epoch: None,
        checkpoint: None,
    }];
    bed.state.status.nodes.entry("delta".to_owned()).or_default().session = 0;
    let (version, (code, said)) = (bed.state.version, crm(&mut bed, "undo"));
    assert!(code == 1 && said.contains("try again when"), "{said}");
    assert_eq!(bed.state.version, version);
    assert_eq!(crm(&mut bed, "undo --force").0, 0);
}
