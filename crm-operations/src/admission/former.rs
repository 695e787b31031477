//! A file does not put a replica back on a plain disk that its volume has left. Such a disk may
//! still have its metadata, so its node would fill it, whatever it has been used for since.

use super::Inspect;
use super::source::is_plain;
use crm_core::cib::{Replica, Volume};
use crm_core::refusal::{Code, Refusal};
use crm_core::report::NoReport;
use crm_core::store::{REVISIONS_KEPT, State};

/// Returns whether a disk that a volume is to get may be one that it has left.
fn may_be_former(state: &State, volume: &Volume, new: &Replica, inspect: Inspect<'_>) -> bool {
    let name = &volume.name;
    let seen = inspect(new).ok();
    let found = seen.as_ref().and_then(|disk| disk.replica.as_ref());
    let own = found.filter(|found| found.day0 == volume.day0);
    let Some(had) = volume.replicas.iter().find(|had| had.node == new.node) else {
        return own.is_some();
    };
    // Another name of the present disk, or a copy of it, is none.
    let target = seen.as_ref().and_then(|disk| disk.target.as_ref());
    if target.is_some() && inspect(had).is_ok_and(|disk| disk.target.as_ref() == target) {
        return false;
    }
    let mut earlier = state.revisions.iter().filter_map(|then| then.cib.volume(name));
    // Neither the node nor the history can tell.
    let is_unknown = state.revisions.len() >= REVISIONS_KEPT
        && state.revisions.iter().all(|then| then.cib.volume(name).is_some())
        && matches!(inspect(new), Err(NoReport::Silent(_)));
    is_unknown
        || seen.as_ref().is_some_and(|disk| disk.was_left)
        || own.is_some_and(|found| found.checkpoint < state.checkpoint(name))
        || earlier.any(|then| then.replicas.contains(new))
}

pub(super) fn refuse(state: &State, wanted: &Volume, inspect: Inspect<'_>) -> Result<(), Refusal> {
    let name = &wanted.name;
    let Some(present) = state.cib.volume(name) else { return Ok(()) };
    let added = wanted.replicas.iter().filter(|new| !present.replicas.contains(new));
    let former =
        added.filter(|new| is_plain(state, new) && may_be_former(state, present, new, inspect));
    let places = Vec::from_iter(former.map(|Replica { node, disk }| format!("{disk} on {node}")));
    if places.is_empty() {
        return Ok(());
    }
    let places = places.join(" and ");
    let why = format!(
        "nothing was changed: {name} may have left {places} before, and would overwrite what was written there since"
    );
    let remedy = "if that is meant, name the disk in `crm volume add-replica` or `crm volume replace --with`";
    Err(Refusal::new(Code::DataLoss, why).about(name).remedy(remedy))
}
