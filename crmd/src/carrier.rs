//! Cleans up the failures of service addresses on this node when their interface has its carrier
//! again. Otherwise an outage of the switch would ban an address from all nodes for good.

use crm_agents::native::carrier;
use crm_core::status::split_key;
use crm_core::store::{Command, State};
use crm_membership::Handle;
use std::collections::BTreeSet;
use std::time::Duration;

/// Time between two looks at the interfaces. A carrier counts when it is there at both.
const PAUSE: Duration = Duration::from_secs(2);

pub(crate) async fn watch(handle: Handle) {
    let (mut states, node) = (handle.state(), handle.name());
    let mut before = BTreeSet::new();
    while states.wait_for(|state| failures(state, node).next().is_some()).await.is_ok() {
        tokio::time::sleep(PAUSE).await;
        let present = carrier::present().await.unwrap_or_else(|why| {
            tracing::warn!(why, "cannot tell whether a carrier is back");
            Vec::new()
        });
        let state = states.borrow().clone();
        let back = failures(&state, node).filter(|(_, nic)| present.iter().any(|name| name == nic));
        let back: BTreeSet<String> = back.map(|(key, _)| split_key(key).0.to_owned()).collect();
        for resource in back.intersection(&before) {
            tracing::info!(resource, "the carrier is back: the address may run here again");
            let (resource, node) = (Some(resource.clone()), Some(node.to_owned()));
            if let Err(error) = handle.propose(Command::Cleanup { resource, node }).await {
                tracing::warn!(%error, "cannot clean up the address yet");
            }
        }
        before = &back - &before;
    }
}

/// Returns the resources whose last failure on the node was a lost carrier, with the interface.
fn failures<'a>(state: &'a State, node: &str) -> impl Iterator<Item = (&'a str, &'a str)> {
    let histories = state.status.nodes.get(node).into_iter().flat_map(|status| &status.resources);
    histories.filter_map(|(key, history)| {
        Some((key.as_str(), carrier::lost(history.last_failure.as_ref()?)?))
    })
}
