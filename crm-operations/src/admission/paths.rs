//! Keeps a volume from a path that leads to another device or disk, or may do so later.

use super::Inspect;
use super::restore::is_closed;
use crm_core::cib::{Cib, PoolKind, Replica, Volume, pool_of};
use crm_core::refusal::{Code, Refusal};
use crm_core::report::NoReport;
use crm_core::storage::PoolDisk;
use crm_core::store::State;

/// By how many bytes a pool may round the size of a disk up.
const ROUNDING: u64 = 64 << 20;

/// Refuses to give a volume the path of a deleted one that is open. Its services would use that
/// one.
pub(super) fn devices_are_free(state: &State, cib: &Cib) -> Result<(), Refusal> {
    let is_new = |new: &&Volume| state.cib.volume(&new.name).is_none_or(|v| v.device != new.device);
    let known = || state.cib.volumes.iter().chain(state.retired.iter().map(|old| &old.volume));
    for Volume { name, device, .. } in cib.volumes.iter().filter(is_new) {
        for old in known().filter(|old| old.device == *device && cib.volume(&old.name).is_none()) {
            if state.cib.volume(&old.name).is_none() {
                is_closed(state, &old.name)?;
            } else if let Some(node) = state.user_of(old) {
                let why = format!(
                    "not committed: {name} cannot have {device}, because {} is in use on {node}",
                    old.name
                );
                let remedy = "stop or unmount that one first, or choose another device";
                return Err(Refusal::new(Code::Unavailable, why).about(name).remedy(remedy));
            }
        }
    }
    Ok(())
}

/// Refuses a new disk that is another name of a disk in a pool, which the log guards by its path. A
/// replica may get another name for its own disk.
pub(super) fn no_pool_disk_by_alias(
    state: &State,
    cib: &Cib,
    new: &Volume,
    inspect: Inspect<'_>,
) -> Result<(), Refusal> {
    let had = |own: &Replica| state.cib.volume(&new.name).is_some_and(|v| v.replicas.contains(own));
    let is_plain = |own: &Replica| pool_of(&cib.pools, &own.node, &own.disk).is_none();
    for own in new.replicas.iter().filter(|own| is_plain(own) && !had(own)) {
        let Replica { node, disk } = own;
        let mut pooled = state.storage.disks_of(node).filter(|(_, one)| one.exists()).peekable();
        let Some(seen) = pooled.peek().and_then(|_| inspect(own).ok()) else { continue };
        // Each look is a request to the node, so disks of another size are left out.
        let room = seen.largest_volume_bytes;
        let may_be = |one: &PoolDisk| one.is_stray() || one.size_bytes.abs_diff(room) <= ROUNDING;
        for (path, record) in pooled.filter(|(_, one)| seen.target.is_some() && may_be(one)) {
            let other = Replica { node: node.clone(), disk: path.clone() };
            if !had(&other) && inspect(&other).is_ok_and(|report| report.target == seen.target) {
                let of = &record.volume;
                let why =
                    format!("nothing was changed: {disk} on {node} is {path}, a disk of {of}");
                let remedy = "choose another disk; one in a pool is named by its own path";
                return Err(Refusal::new(Code::DataLoss, why).about(&new.name).remedy(remedy));
            }
        }
    }
    Ok(())
}

/// Gives new paths to the former disks of each added volume that their pools do not show. Such a
/// disk may turn up when a file system is mounted, and would pass for the blank one in its place.
///
/// This comes after the guards, because they know the disks by their former paths.
pub(super) fn renew_missing(state: &State, cib: &mut Cib, inspect: Inspect<'_>) {
    let Cib { volumes, pools, .. } = cib;
    let was_used = |own: &Replica| {
        let deleted = state.retired.iter().map(|old| &old.volume);
        let earlier = state.revisions.iter().flat_map(|then| &then.cib.volumes);
        deleted.chain(earlier).any(|old| old.replicas.contains(own))
    };
    for new in
        volumes.iter_mut().filter(|new| state.has_ids() && state.cib.volume(&new.name).is_none())
    {
        for own in &mut new.replicas {
            let Some((_, site)) = pool_of(pools, &own.node, &own.disk) else { continue };
            // A pool that has yet to report may have a disk that is only inactive. A file never is.
            let is_missing = state.storage.disk(&own.node, &own.disk).is_none()
                && (site.kind == PoolKind::Directory || state.is_absent(own));
            if is_missing && was_used(own) && matches!(inspect(own), Err(NoReport::Unreadable(_))) {
                own.disk = site.new_disk(&own.node, &new.name, [new.day0, state.version]);
            }
        }
    }
}
