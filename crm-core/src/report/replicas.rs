//! Reads the nodes' reports about their replicas from the replicated state, and checks new sizes of
//! volumes against them. The command line and the daemon both use this check.

pub use crate::store::replica_reports::{former_disk, report};

use crate::cib::{Cib, Volume, show_size};
use crate::store::State;

/// Why a volume cannot get a size.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SizeRefusal {
    /// The reason.
    pub why: String,
    /// What to do.
    pub remedy: String,
}

/// Returns the volumes of `base` that get another size in `cib`, with that size. One with
/// another first generation (`day0`) is being rolled back.
pub fn resized<'a>(base: &'a Cib, cib: &Cib) -> impl Iterator<Item = (&'a Volume, u64)> {
    base.volumes.iter().filter_map(|old| {
        let new = cib.volume(&old.name)?;
        (old.day0 == new.day0 && old.size_bytes != new.size_bytes).then_some((old, new.size_bytes))
    })
}

/// Returns why a volume cannot get this size: it would shrink, or a disk may be too small.
#[must_use]
pub fn refused_size(state: &State, volume: &Volume, size: u64) -> Option<SizeRefusal> {
    if size < state.least_size(volume) {
        let (name, now) = (&volume.name, show_size(volume.size_bytes));
        return Some(SizeRefusal {
            why: format!("{name} has {now}: a volume can grow, not shrink"),
            remedy: "write `auto` as its size to keep it; or create a smaller volume, and copy the files".to_owned(),
        });
    }
    volume.replicas.iter().find_map(|replica| {
        let (node, disk) = (&replica.node, &replica.disk);
        if state.storage.disk(node, disk).is_some() || size < volume.size_bytes {
            return None; // its pool enlarges it, or it is large enough
        }
        let report = report(state, &volume.name, node);
        match report.map_or(0, |r| r.disk_bytes) {
            0 => Some(SizeRefusal {
                why: format!("{node} has not reported the size of {disk}"),
                remedy: format!("bring {node} back, then try again"),
            }),
            known if known < size => Some(SizeRefusal {
                why: format!("{disk} on {node} has {known} bytes only"),
                remedy: "make the disk larger first, for example with lvextend".to_owned(),
            }),
            _ => None,
        }
    })
}
