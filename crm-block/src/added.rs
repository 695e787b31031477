//! Judges a disk that is added to a volume, and holds a replica of it already.
//!
//! A volume that has all its replicas writes without a new generation. So it may look older than a
//! disk that was removed and has gone on elsewhere, and that disk would overwrite it.

use crate::area::DiskArea;
use crate::refusal::Refused;
use crate::store::{Memory, own_disk};
use crm_proto::block::{ReplicaSpec, VolumeSpec};
use crm_replica::lineage::NEVER;
use crm_replica::meta::Stored;

/// Returns why a person has to decide about this disk, if that is so.
pub(crate) fn refusal(
    spec: &VolumeSpec,
    memory: &Memory,
    area: &DiskArea,
    Stored { head, .. }: &Stored,
) -> Option<Refused> {
    let added_at = spec.added_at?;
    // It has no data, or is the last disk of this replica under another path.
    if head.current == NEVER || memory.disk_id == Some(head.disk) {
        return None;
    }
    let mut others = spec.replicas.iter().filter(|r| !r.node.is_empty() && r.node != spec.me);
    let knows = |other: &ReplicaSpec| area.definition.replicas.iter().any(|r| r.node == other.node);
    let has_dropped_others = !others.any(knows);
    let what = if area.definition.owner.is_some_and(|owner| Some(owner) != spec.owner) {
        "was last used by another cluster, or before a forced takeover"
    } else if has_dropped_others || head.progress.checkpoint > added_at {
        "was last used without the other replicas"
    } else {
        return None;
    };
    let VolumeSpec { name, me, .. } = spec;
    let why = format!(
        "{} {what}. It may have writes that {name} lacks. Copy what you need from it; \
         `crm volume replace {name} {me} --force` then overwrites it",
        own_disk(spec)
    );
    Some(Refused::new("foreign-disk", why))
}
