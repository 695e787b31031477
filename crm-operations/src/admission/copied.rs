//! A disk that was copied by hand has the metadata of its replica. That lies at the end, so it is
//! newer than the data if the volume was written to meanwhile. Nothing on the copy shows that.

use super::Inspect;
use crm_core::cib::{Replica, Volume, pool_of};
use crm_core::refusal::{Code, Refusal};
use crm_core::store::State;

/// Refuses such a copy in place of a pool's disk, because the pool would remove the original.
pub(super) fn refuse(
    state: &State,
    old: &Volume,
    new: &Volume,
    inspect: Inspect<'_>,
) -> Result<(), Refusal> {
    let is_pooled = |on: &Replica| pool_of(&state.cib.pools, &on.node, &on.disk).is_some();
    for had in old.replicas.iter().filter(|had| is_pooled(had)) {
        if let Some(now) = new.replicas.iter().find(|now| now.node == had.node && !is_pooled(now))
            && let Ok(copy) = inspect(now)
            && !copy.was_left
            && copy.replica.is_some_and(|found| found.day0 == old.day0)
            && inspect(had).is_ok_and(|original| original.target != copy.target)
        {
            let why = format!(
                "nothing was changed: {} on {} is a copy of {} that the cluster has not made. \
                 It may lack writes, and the pool would remove the original",
                now.disk, now.node, old.name
            );
            let remedy = "give a blank disk, which the cluster fills; --force accepts that risk";
            return Err(Refusal::new(Code::DataLoss, why).about(&old.name).remedy(remedy));
        }
    }
    Ok(())
}
