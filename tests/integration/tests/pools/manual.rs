//! Follows the pages about pools, snapshots and backups, and makes the usual mistakes.

use crate::bed::Bed;
use anyhow::{Result, ensure};
use crm_integration::manual;
use crm_lab::disk::POOL;

const POOLS: &str = include_str!("../../../../docs/tasks/pools.md");
const SNAPSHOTS: &str = include_str!("../../../../docs/tasks/snapshots.md");
const RESTORE: &str = include_str!("../../../../docs/tasks/restore.md");
const BACKUPS: &str = include_str!("../../../../docs/tasks/send-and-receive.md");

pub(crate) fn follow(bed: &Bed, page: &str, heading: &str) -> Result<String> {
    // All nodes see the directory of the lab.
    let shared = bed.lab().dir().display().to_string();
    let each = manual::commands(page, heading)?.into_iter().map(|typed| {
        let command = typed.command.replace("/data/pool", POOL).replace("/backup", &shared);
        bed.sh(&typed.node, &command.replace("ssh spare ", ""))
    });
    each.collect()
}

#[test]
fn volumes_are_placed_moved_and_deleted_without_a_leak() -> Result<()> {
    let Some(bed) = Bed::bare("pools", 3, 100 << 30)? else { return Ok(()) };
    bed.refuses("alpha", "crm volume create r0 1G", "there is no pool")?;
    bed.refuses("alpha", "crm pool create x directory:/run/pool", "nothing was changed")?;
    bed.refuses("alpha", "crm pool create x zfs:tank", "nothing was changed")?;
    let said = follow(&bed, POOLS, "## Make a pool")? + &follow(&bed, POOLS, "## Make a volume")?;
    ensure!(said.contains("not on gamma: others have more room"), "{said}");
    bed.using("alpha", "r0", "echo end | dd of=$D bs=1G seek=299 conv=notrunc,fsync")?;
    bed.write("alpha", "r0", "kept")?;
    follow(&bed, POOLS, "## Keep replicas apart")?;
    bed.refuses("alpha", "crm volume create big 900G", "has room for")?;
    bed.refuses("alpha", "crm volume resize r0 2T", "has room for")?;
    bed.refuses("alpha", "crm pool delete main", "move the volume first")?;
    bed.refuses("alpha", "crm volume move r1 delta", "lacks the attribute failure-domain")?;
    bed.sh("alpha", "crm node attribute gamma set failure-domain attic")?;
    bed.refuses("alpha", "crm volume create r2 1G --replicas 3", "in the failure domain of")?;
    follow(&bed, POOLS, "## Move replicas")?;
    ensure!(bed.nodes("r0")? == ["alpha", "delta"] && bed.read("delta", "r0")? == "kept");
    follow(&bed, POOLS, "## Rebuild what is lost")?;
    bed.is_whole()?;

    // A file that lacks the volume by mistake, and one that names only pools.
    bed.sh("alpha", "crm configure delete r0")?;
    bed.soon("delta", "crm pool status | grep r0 | grep 'may be the last copy'")?;
    bed.sh("alpha", "crm undo")?;
    bed.is_whole()?;
    bed.sh("alpha", "crm configure delete r0 && crm undo")?;
    ensure!(bed.read("alpha", "r0")? == "kept");
    let version = bed.state()?.version;
    bed.sh("alpha", &format!("crm export | sed 's,{POOL}/crm-.*,\"@main\",' >/run/c.yaml"))?;
    bed.sh("alpha", "grep -q @main /run/c.yaml && crm apply /run/c.yaml")?;
    ensure!(bed.state()?.version == version, "`@main` has named other disks");
    bed.sh("alpha", "crm configure volume r3 size=1G replica=alpha:@main replica=delta:@main")?;
    bed.write("delta", "r3", "new")?;
    bed.sh("alpha", "crm configure delete r3")?;
    ensure!(bed.sh("alpha", "crm pool reclaim")?.contains("last copy of their data: 2"));
    let kept = "alpha:$(crm pool status | grep ^alpha | grep -o '/[^ ]*/crm-r3-[^ ]*')";
    let rescue = "crm snapshot clone $(crm snapshot list r3 | grep -o '^r3@[^ ]*') rescued";
    bed.sh("alpha", &format!("crm pool recover {kept} && {rescue}"))?;
    ensure!(bed.read("alpha", "rescued")? == "new");
    bed.refuses("alpha", "crm pool discard r3", "--yes")?;
    let rest = "crm snapshot delete $(crm snapshot list r3 | grep -o '^r3@[^ ]*')";
    bed.sh("alpha", &format!("crm volume delete -y rescued && {rest} && crm pool discard -y r3"))?;
    let gone = "crm volume delete -y r4 && ! crm pool status | grep r4";
    bed.sh("alpha", &format!("crm volume create r4 8M && {gone}"))?;
    bed.refuses("alpha", "crm volume delete r0", "--yes")?;
    follow(&bed, POOLS, "## Delete")?;
    bed.is_whole()
}

#[test]
fn snapshots_are_mounted_cloned_rolled_back_and_sent() -> Result<()> {
    let Some(bed) = Bed::new("snapshots", 2, 2 << 30)? else { return Ok(()) };
    bed.sh("alpha", "crm volume create r0 48M && crm volume create r1 8M")?;
    let with = |on: &str, volume: &str, line: &str| {
        bed.using(
            on,
            volume,
            &format!(
                "mkdir -p /run/m && mount $D /run/m && (cd /run/m && {line}) && umount /run/m"
            ),
        )
    };
    bed.using("alpha", "r0", "mkfs.ext4 -q $D")?;
    with("alpha", "r0", "touch first")?;
    follow(&bed, SNAPSHOTS, "## Take one")?;
    ensure!(bed.copies("r0@monday")? == 2 && bed.copies("r1@both")? == 2);
    bed.refuses("alpha", "crm snapshot create r1 r0 --name monday", "exists already")?;
    with("delta", "r0", "mv first second")?;
    ensure!(follow(&bed, SNAPSHOTS, "## Get a file back")?.contains("first"));
    follow(&bed, SNAPSHOTS, "## Make a volume of it")?;
    ensure!(with("delta", "trial", "ls")?.contains("first"));

    follow(&bed, BACKUPS, "## To files")?;
    follow(&bed, BACKUPS, "## Restore")?;
    follow(&bed, BACKUPS, "## To another cluster")?;
    ensure!(with("delta", "restored", "ls")?.contains("second"));
    with("alpha", "r0", "head -c 5M /dev/urandom >third")?;
    bed.sh("alpha", "crm snapshot create r0 --name day3")?;
    let third = "crm volume send r0@day3 --base day2";
    bed.refuses("alpha", &format!("{third} | crm volume receive restored"), "has changed since")?;
    bed.refuses("alpha", &format!("{third} | crm volume receive trial"), "has not received")?;
    let day2 = bed.using("alpha", "copy", "cksum <$D")?;
    let cut =
        bed.sh("alpha", &format!("{third} | head -c 3M | crm volume receive copy; [ $? = 1 ]"))?;
    let rest = cut.split_once("only the rest: ").and_then(|(_, rest)| rest.lines().next());
    ensure!(rest.is_some_and(|rest| !rest.ends_with(" 0")), "{cut}");
    let rest = format!("{} | crm volume receive copy", rest.unwrap_or_default());
    ensure!(bed.sh("alpha", "crm status --check; true")?.contains("only a part of day3"));
    ensure!(bed.using("alpha", "copy", "cksum <$D")? == day2, "a mixture is visible");
    bed.refuses("delta", "crm volume promote copy.receiving", "only a part of day3")?;
    bed.refuses("alpha", "crm snapshot create copy.receiving", "only a part of day3")?;
    bed.sh("alpha", &rest)?;
    ensure!(bed.using("delta", "copy", "cksum <$D")? == bed.using("delta", "r0", "cksum <$D")?);

    follow(&bed, SNAPSHOTS, "## Roll back")?;
    ensure!(with("delta", "r0", "ls")? == "first\nlost+found");
    bed.sh(
        "alpha",
        "crm snapshot rollback --yes $(crm snapshot list r0 | grep -o 'r0@before-roll[^ ]*')",
    )?;
    ensure!(with("alpha", "r0", "ls")?.contains("third"));
    follow(&bed, SNAPSHOTS, "## On a schedule")?;
    bed.soon("alpha", "crm snapshot list r0 | grep schedule")?;
    follow(&bed, SNAPSHOTS, "## Delete")?;
    bed.is_whole()
}

#[test]
fn a_deleted_service_comes_back_and_its_volume_outlives_it() -> Result<()> {
    let Some(bed) = Bed::new("pools-undo", 2, 1 << 30)? else { return Ok(()) };
    bed.sh("alpha", "crm create nfs /srv 64M --ip 192.168.7.200/24 --yes")?;
    bed.sh("alpha", "crm resource move nfs alpha && mountpoint /srv && touch /srv/kept")?;
    bed.soon("alpha", "crm snapshot create nfs-data --name s")?;
    bed.refuses("alpha", "crm snapshot mount nfs-data@s /srv/old", "`nfs-files` mounts /srv")?;
    bed.sh("alpha", "crm delete nfs --force && crm undo")?;
    bed.soon("alpha", "crm resource move nfs delta")?;
    bed.soon("delta", "ls /srv/kept")?;
    let only_volumes = "crm configure show | grep -E '^(primitive|group|ms) ' | cut -d' ' -f2";
    bed.sh("alpha", &format!("crm --force --wait configure delete $({only_volumes})"))?;
    bed.using("alpha", "nfs-data", "debugfs -R 'ls /' $D | grep kept").map(drop)
}

#[test]
fn a_service_is_restored_when_all_machines_are_gone() -> Result<()> {
    let Some(bed) = Bed::new("restore-old", 2, 2 << 30)? else { return Ok(()) };
    bed.sh("alpha", "crm create nfs /srv 64M --ip 192.168.7.200/24 --yes")?;
    // Nobody flushes these files but the snapshots.
    bed.sh("alpha", "crm resource move nfs alpha && mountpoint /srv && echo one >/srv/first")?;
    follow(&bed, RESTORE, "## What you need")?;
    bed.sh("alpha", "echo two >/srv/second")?;
    follow(&bed, RESTORE, "## Keep it fresh")?;
    let running = "crm volume send nfs-data@day1 --base full >/run/day1 \
        && crm volume receive nfs-data --from /run/day1";
    bed.refuses("alpha", running, "nfs-data@day1 exists already")?;
    bed.sh("alpha", "crm snapshot delete nfs-data@day1")?;
    bed.refuses("alpha", "crm volume receive nfs-data --from /run/day1", "has changed since")?;
    let names = ["cluster.yaml", "nfs-full.crm", "nfs-day1.crm"];
    let saved = names.map(|name| std::fs::read(bed.lab().dir().join(name)));
    drop(bed);

    let Some(bed) = Bed::bare("restore-new", 2, 2 << 30)? else { return Ok(()) };
    for (name, bytes) in names.into_iter().zip(saved) {
        std::fs::write(bed.lab().dir().join(name), bytes?)?;
    }
    follow(&bed, RESTORE, "## Restore")?;
    for node in ["delta", "alpha"] {
        bed.soon(node, &format!("crm resource move nfs {node} && mountpoint /srv"))?;
        ensure!(bed.sh(node, "cat /srv/first /srv/second")?.trim() == "one\ntwo");
    }
    bed.is_whole()
}
