//! Cleans up the failures on this node whose cause has gone. Otherwise an outage of the switch
//! would ban an address from all nodes for good, a slow pool would ban a volume, and a crash of
//! crm-blockd would ban a file system.

use crate::block::Link;
use crm_agents::native::{carrier, filesystem, volume};
use crm_core::cib::{Volume, volume_of};
use crm_core::report::VolumeStatus;
use crm_core::report::replicas::report;
use crm_core::status::split_key;
use crm_core::store::{Command, State};
use crm_membership::Handle;
use crm_proto::block::{Reply, Request};
use std::collections::BTreeSet;
use std::time::Duration;

/// Time between two looks. A cause counts as gone when it is so at both.
const PAUSE: Duration = Duration::from_secs(2);

/// Why a resource has failed.
#[derive(Clone, Copy)]
enum Cause<'a> {
    /// This interface had no carrier.
    NoCarrier(&'a str),
    /// The data plane did not have this volume yet, as before a pool has made its disk.
    NoReplica(&'a str),
    /// The data plane did not answer a start of this volume.
    Unanswered(&'a str),
    /// The device of this volume was dead or missing at this time.
    Unreadable(&'a str, u64),
}

pub(crate) async fn watch(handle: Handle) {
    let (mut states, node) = (handle.state(), handle.name());
    let mut before = BTreeSet::new();
    while states.wait_for(|state| failures(state, node).next().is_some()).await.is_ok() {
        tokio::time::sleep(PAUSE).await;
        let present = carrier::present().await.unwrap_or_else(|why| {
            tracing::warn!(why, "cannot tell whether a carrier is back");
            Vec::new()
        });
        let loaded = loaded().await;
        let own = |name: &str| loaded.iter().find(|status| status.name == name);
        let state = states.borrow().clone();
        let is_gone = |cause| match cause {
            Cause::NoCarrier(nic) => present.iter().any(|name| name == nic),
            Cause::NoReplica(name) => can_start(&state, name, node),
            Cause::Unanswered(name) => own(name).is_some(),
            // Only once for each promotion: the device may stay unreadable.
            Cause::Unreadable(name, when_ms) => {
                own(name).is_some_and(|it| it.primary && it.promoted_ms > Some(when_ms))
            }
        };
        let back = failures(&state, node).filter(|(_, cause)| is_gone(*cause));
        let back: BTreeSet<String> = back.map(|(id, _)| id.to_owned()).collect();
        for resource in back.intersection(&before) {
            tracing::info!(resource, "the cause of its failure has gone: it may run here again");
            let (resource, node) = (Some(resource.clone()), Some(node.to_owned()));
            if let Err(error) = handle.propose(Command::Cleanup { resource, node }).await {
                tracing::warn!(%error, "cannot clean up the resource yet");
            }
        }
        before = &back - &before;
    }
}

/// Returns the volumes of the data plane here. There are none while it is away.
async fn loaded() -> Vec<VolumeStatus> {
    match Link::new().call(Request::Status { volume: None }).await {
        Ok(Reply::Status(all)) => all,
        other => {
            tracing::debug!(?other, "crm-blockd has not listed its volumes");
            Vec::new()
        }
    }
}

/// Returns whether the node has its replica of a volume now, or is a client and needs none.
fn can_start(state: &State, name: &str, node: &str) -> bool {
    let is_client = |volume: &Volume| {
        volume.name == name
            && volume.is_attached(node)
            && volume.replicas.iter().all(|replica| replica.node != node)
    };
    report(state, name, node).is_some_and(|own| !own.refused)
        || !state.is_witness(node) && state.cib.volumes.iter().any(is_client)
}

/// Returns the resources whose last failure on the node has a cause that can go.
fn failures<'a>(state: &'a State, node: &str) -> impl Iterator<Item = (&'a str, Cause<'a>)> {
    let histories = state.status.nodes.get(node).into_iter().flat_map(|status| &status.resources);
    histories.filter_map(|(key, history)| {
        let (id, failure) = (split_key(key).0, history.last_failure.as_ref()?);
        let managed = || {
            let own = state.cib.primitive(id)?;
            volume_of(&own.agent.to_string(), |key| own.params.get(key))
        };
        let cause = if volume::was_undefined(failure) {
            Cause::NoReplica(managed()?)
        } else if volume::was_unanswered(failure) {
            Cause::Unanswered(managed()?)
        } else if filesystem::was_unreadable(failure) {
            let device = state.cib.primitive(id)?.params.get("device")?;
            let volume = state.cib.volumes.iter().find(|volume| volume.has_device(device))?;
            Cause::Unreadable(&volume.name, failure.when_ms)
        } else {
            Cause::NoCarrier(carrier::lost(failure)?)
        };
        Some((id, cause))
    })
}
