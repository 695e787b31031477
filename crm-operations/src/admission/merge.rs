//! Guards the volumes in the merge of a diverged cluster (ADR-0016).

use crm_core::cib::{Cib, Volume};
use crm_core::merge::left_behind;
use crm_core::refusal::{Code, Refusal};
use crm_core::store::{DataRecords, State};

/// Checks a merged configuration. `sides` has the node and the records of this side, and then those
/// of the other one.
///
/// # Errors
/// A volume in use would lose its disk, a disk of the other side would be overwritten, or a job
/// works on a volume. The other side may have finished that job, and its own jobs are forgotten.
pub fn may_merge(
    state: &State,
    sides: [(&str, Option<&DataRecords>); 2],
    merged: &Cib,
) -> Result<(), Refusal> {
    let known = || sides.into_iter().filter_map(|(node, records)| Some((node, records?)));
    let is_volume =
        |name: &&str| known().any(|(_, side)| side.definitions.iter().any(|v| v.name == *name));
    for (node, side) in known() {
        for job in &side.jobs {
            if let Some(name) = job.task.claims().into_iter().find(is_volume) {
                let id = job.id;
                let why = format!("nothing was changed: job {id} on {node} still works on {name}");
                let remedy = format!("on {node}: crm job wait {id}, or crm job cancel {id}");
                return Err(Refusal::new(Code::Busy, why).about(name).remedy(remedy));
            }
        }
    }
    let [_, (other, theirs)] = sides;
    if let Some(theirs) = theirs {
        for volume in &merged.volumes {
            fits_there(state, volume, other, theirs)?;
            stays_near(volume, other, theirs)?;
        }
    }
    let mut left =
        left_behind(|node| node != other, &state.cib, &state.volumes, merged).into_iter();
    left.find(|(volume, _)| state.user_of(volume).is_some()).map_or(Ok(()), |(volume, node)| {
        let name = &volume.name;
        let why =
            format!("nothing was changed: {name} is in use, and would lose its disk on {node}");
        let remedy = format!("stop or demote it first; or keep it: --take ours:{name}");
        Err(Refusal::new(Code::InUse, why).about(name).remedy(remedy))
    })
}

/// Refuses to make a replica far that the other side has used alone. A far replica is no source,
/// so the volume would go on without those writes.
fn stays_near(volume: &Volume, node: &str, theirs: &DataRecords) -> Result<(), Refusal> {
    let name = &volume.name;
    let was_near = |its: &Volume| its.day0 == volume.day0 && its.near().any(|r| r.node == node);
    let was_alone = theirs.volumes.get(name).is_some_and(|record| {
        record.in_sync.contains(node) && !volume.near().any(|r| record.in_sync.contains(&r.node))
    });
    if !(volume.far.contains(node) && was_alone && theirs.definitions.iter().any(was_near)) {
        return Ok(());
    }
    let why = format!(
        "nothing was changed: the replica of {name} on {node} would be far, and may have writes that no other one has"
    );
    let remedy = format!("--take theirs:{name}; when it is in sync: crm volume far {name} {node}");
    Err(Refusal::new(Code::DataLoss, why).about(name).about(node).remedy(remedy))
}

/// Refuses a definition that no longer fits what the other side has made of its disk.
fn fits_there(
    state: &State,
    volume: &Volume,
    node: &str,
    theirs: &DataRecords,
) -> Result<(), Refusal> {
    let name = &volume.name;
    let Some(own) = volume.replicas.iter().find(|own| own.node == node) else { return Ok(()) };
    let user = theirs.definitions.iter().find(|its| its.replicas.contains(own));
    let was_used = user.is_some()
        || theirs.storage.disk(node, &own.disk).is_some()
        || state.storage.disk(node, &own.disk).is_none()
            && state.replicas.get(name).is_some_and(|known| known.disks.contains_key(node));
    let change = match user.filter(|its| its.name == *name && its.day0 == volume.day0) {
        Some(its) if its.size_bytes > volume.size_bytes => "has grown",
        None if was_used => "holds other data now",
        Some(_) | None => return Ok(()),
    };
    let why = format!("nothing was changed: the disk of {name} on {node} {change}");
    let remedy = format!("--take theirs:{name}, or first: crm volume remove-replica {name} {node}");
    Err(Refusal::new(Code::DataLoss, why).about(name).about(node).remedy(remedy))
}
