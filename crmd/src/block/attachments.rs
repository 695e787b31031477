//! Tells the data plane which volumes with leases this node may use, and each new lease. Requests
//! to devices wait for that, so it does not wait for the definitions of replicas.

use super::{Link, RETRY};
use crm_controller::LocalVolumes;
use crm_core::lease::Attachment;
use crm_proto::block::{Reply, Request};
use std::collections::BTreeMap;
use tokio::sync::watch;

/// Runs until the data plane cannot be reached.
pub(super) async fn tell(
    link: &Link,
    mut volumes: watch::Receiver<LocalVolumes>,
) -> anyhow::Result<()> {
    // What the data plane has. A build without leases refuses the question.
    let mut told: BTreeMap<String, Option<Attachment>> = BTreeMap::new();
    if let Reply::Usage(all) = link.call(Request::Usage { volume: None }).await? {
        told.extend(all.into_iter().map(|usage| (usage.volume, None)));
    }
    let mut refusals = BTreeMap::new();
    loop {
        let changes = changes(&volumes.borrow_and_update(), &told);
        let logged = std::mem::take(&mut refusals);
        for (volume, wanted) in changes {
            let detach = || Request::Detach { volume: volume.clone() };
            let request = wanted.clone().map_or_else(detach, |one| Request::Attach(Box::new(one)));
            match (link.call(request).await?, wanted) {
                (Reply::Refused { code, why }, _) => {
                    // The data plane has given it up, and needs even the same attachment again.
                    told.get_mut(&volume).into_iter().for_each(|last| *last = None);
                    if logged.get(&volume) != Some(&why) {
                        tracing::warn!(volume, code, why, "crm-blockd has refused a lease");
                    }
                    refusals.insert(volume, why);
                }
                (_, None) => drop(told.remove(&volume)),
                (_, wanted) => drop(told.insert(volume, wanted)),
            }
        }
        tokio::select! {
            changed = volumes.changed() => changed?,
            () = tokio::time::sleep(RETRY), if !refusals.is_empty() => {}
        }
    }
}

/// Returns the attachments that differ from what was told. `None` = it has to go.
fn changes(
    wanted: &LocalVolumes,
    told: &BTreeMap<String, Option<Attachment>>,
) -> Vec<(String, Option<Attachment>)> {
    let Some(wanted) = &wanted.attachments else { return Vec::new() };
    let new =
        wanted.iter().filter(|(name, one)| told.get(*name).and_then(Option::as_ref) != Some(one));
    let gone = told.keys().filter(|name| !wanted.contains_key(*name));
    let new = new.map(|(name, one)| (name.clone(), Some(one.clone())));
    new.chain(gone.map(|name| (name.clone(), None))).collect()
}
