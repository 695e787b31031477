//! Disks in pools that a deleted volume had left before its deletion. They lack its later writes,
//! although their metadata may still say that they are up to date.

use super::source::earlier;
use crm_core::cib::{Replica, Volume};
use crm_core::refusal::{Code, Refusal};
use crm_core::storage::PoolDisk;
use crm_core::store::{Command, Edit, Retired, State};

/// Returns a replica of `new` on such a disk of `old`.
pub(super) fn disk_of<'a>(state: &State, old: &Retired, new: &'a Volume) -> Option<&'a Replica> {
    let is_its = |disk: &PoolDisk| {
        !old.id.is_unknown() && disk.volume_id == old.id && disk.is_kept() && disk.exists()
    };
    let mut others = new.replicas.iter().filter(|r| !old.volume.replicas.contains(r));
    others.find(|r| state.storage.disk(&r.node, &r.disk).is_some_and(is_its))
}

/// Refuses to bring a volume back on such a disk, if it has none of its last ones.
pub(super) fn refuse(state: &State, new: &Volume) -> Result<(), Refusal> {
    let left = state.retired.iter().find_map(|old| disk_of(state, old, new));
    left.filter(|_| earlier(state, new).is_none()).map_or(Ok(()), |Replica { node, disk }| {
        let name = &new.name;
        let why = format!(
            "nothing was changed: {name} had left {disk} on {node} before it was deleted, so that disk may lack writes"
        );
        let remedy = format!(
            "find the deletion in `crm log`, and `crm undo` it; to get the data of this disk: crm pool recover {node}:{disk}"
        );
        Err(Refusal::new(Code::DataLoss, why).about(name).remedy(remedy))
    })
}

/// The same for the volumes that a command recovers from their disks.
pub(super) fn refuse_recovery(state: &State, command: &Command) -> Result<(), Refusal> {
    let Command::Edit { edits, .. } = command else { return Ok(()) };
    edits.iter().try_for_each(|edit| match edit {
        Edit::RecoverVolume(recovered) => refuse(state, &recovered.volume),
        _ => Ok(()),
    })
}
