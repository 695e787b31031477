//! Judges a disk that is added to a volume, and holds a replica of it already.
//!
//! A disk that was removed and has gone on elsewhere may look newer than the volume, and would
//! overwrite it.

use crate::area::DiskArea;
use crate::disk::Disk;
use crate::refusal::Refused;
use crate::store::own_disk;
use crm_proto::block::{ReplicaSpec, VolumeSpec};
use crm_replica::lineage::NEVER;
use crm_replica::meta::Stored;
use std::num::NonZeroU64;

/// Returns whether a disk that was last used by this owner with these replicas must not be added.
fn is_foreign(spec: &VolumeSpec, owner: Option<NonZeroU64>, replicas: &[ReplicaSpec]) -> bool {
    let Some(added) = &spec.added else { return false };
    if owner.is_some() {
        return ![spec.owner, Some(added.owner), added.former_owner].contains(&owner);
    }
    // Earlier builds name no owner. They show only that they have dropped the other replicas.
    let mut others = spec.replicas.iter().filter(|r| !r.node.is_empty() && r.node != spec.me);
    !others.any(|other| replicas.iter().any(|known| known.node == other.node))
}

/// Returns whether `old` is from a time when this node was in another cluster. The replica may run
/// by it, and has to stop, because only a start looks at the disk.
pub(crate) fn is_left_over(old: &VolumeSpec, new: &VolumeSpec) -> bool {
    is_added_anew(old, new) && is_foreign(new, old.owner, &old.replicas)
}

/// Returns whether this node has missed the removal of `old`, and has to judge the disk as that of
/// a new replica. It may have been used for something else meanwhile.
pub(crate) fn starts_over(old: &VolumeSpec, new: &VolumeSpec) -> bool {
    let [before, now] = [old, new].map(own_disk);
    let is_same_disk = || before == now || crm_host::are_aliases(before, now);
    is_added_anew(old, new)
        && !old.thin
        && (new.must_be_blank || !new.force && !is_left_over(old, new) && is_same_disk())
}

/// Returns whether the replica of `old` was removed, and `new` adds one to this node again.
fn is_added_anew(old: &VolumeSpec, new: &VolumeSpec) -> bool {
    new.added.as_ref().is_some_and(|added| added.former_disk.is_none()) && old.added != new.added
}

/// Returns why a person has to decide about this disk, if that is so.
pub(crate) fn refusal(
    spec: &VolumeSpec,
    disk: &Disk,
    area: &DiskArea,
    stored: &Stored,
) -> Option<Refused> {
    let former_disk = &spec.added.as_ref()?.former_disk;
    if *former_disk == Some(format!("{:016x}", stored.head.disk)) {
        return None;
    }
    let was_filled = stored.head.current != NEVER;
    // Metadata outlives raw writes to the disk, and samples can miss those.
    if spec.must_be_blank && former_disk.is_none() {
        let size = spec.size_bytes;
        let is_used =
            was_filled || disk.used_blocks(size).next().is_some() || disk.begins_with_data(0..size);
        return is_used.then(|| former(spec));
    }
    let is_foreign = is_foreign(spec, area.definition.owner, &area.definition.replicas);
    (was_filled && is_foreign).then(|| foreign(spec))
}

fn former(spec: &VolumeSpec) -> Refused {
    let VolumeSpec { name, me, .. } = spec;
    let why = format!(
        "{} was a replica once. It may have writes that {name} lacks, or other data by now. Copy \
         what you need from it; `crm volume replace {name} {me} --force` then overwrites it",
        own_disk(spec)
    );
    Refused::new("foreign-disk", why)
}

/// Returns the refusal of a disk that another owner has used last.
pub(crate) fn foreign(spec: &VolumeSpec) -> Refused {
    let VolumeSpec { name, me, .. } = spec;
    let why = format!(
        "{} was last used by another cluster, or on the other side of a takeover. It may have \
         writes that {name} lacks. Copy what you need from it; \
         `crm volume replace {name} {me} --force` then overwrites it",
        own_disk(spec)
    );
    Refused::new("foreign-disk", why)
}
