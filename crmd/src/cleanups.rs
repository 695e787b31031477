//! Cleans up the failures on this node whose cause has gone. Otherwise an outage of the switch
//! would ban an address from all nodes for good, a slow pool would ban a volume, and a crash of
//! crm-blockd would ban a file system.

use crate::block::Link;
use crate::change::Client;
use crm_agents::native::{carrier, filesystem, volume};
use crm_core::cib::{Volume, volume_of};
use crm_core::report::replicas::report;
use crm_core::status::{ExecStatus, split_key};
use crm_core::store::{Command, State};
use crm_membership::Handle;
use crm_operations::active_on;
use crm_proto::block::{Reply, Request, Usage};
use crm_proto::local;
use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt;
use std::time::{Duration, Instant};

/// Time between two looks. A cause counts as gone when it is so at both.
const PAUSE: Duration = Duration::from_secs(2);
/// The least time between two cleanups for the same device. It doubles up to [`LONGEST_WAIT`].
const FIRST_WAIT: Duration = Duration::from_secs(30);
const LONGEST_WAIT: Duration = Duration::from_hours(1);

/// Why a resource has failed.
#[derive(Clone, Copy)]
enum Cause<'a> {
    /// This interface had no carrier.
    NoCarrier(&'a str),
    /// The data plane did not have this volume yet, as before a pool has made its disk.
    NoReplica(&'a str),
    /// The data plane did not answer a start of this volume.
    Unanswered(&'a str),
    /// The device of this volume was dead or missing, had no server, or had another writer.
    Unusable(&'a Volume),
}

/// The inode of a device's node. Each promotion, and each start of the data plane, makes a new one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct DeviceId(u64);

/// The volumes of the data plane here, each with its device if that looks usable.
type Loaded = BTreeMap<String, Option<DeviceId>>;

/// The last cleanup for an unusable device. It may look usable, and fail again.
#[derive(Debug, Clone, Copy)]
struct Attempt {
    device: DeviceId,
    at: Instant,
    wait: Duration,
}

impl Attempt {
    /// Returns the attempt that may follow the `last` one now.
    fn after(last: Option<&Self>, device: DeviceId, now: Instant) -> Option<Self> {
        let Some(last) = last.filter(|last| last.device == device) else {
            return Some(Self { device, at: now, wait: FIRST_WAIT });
        };
        let wait = LONGEST_WAIT.min(2 * last.wait);
        (now >= last.at + last.wait).then_some(Self { device, at: now, wait })
    }
}

/// Runs for as long as the daemon. Each question has a loop of its own, because one may hang.
pub(crate) async fn watch(client: Client) {
    tokio::join!(watch_carriers(&client.handle), watch_volumes(&client));
}

async fn watch_carriers(handle: &Handle) {
    let mut before = BTreeSet::new();
    while wait_for(handle, |cause| matches!(cause, Cause::NoCarrier(_))).await {
        let present = carrier::present().await.unwrap_or_else(|why| {
            tracing::warn!(why, "cannot tell whether a carrier is back");
            Vec::new()
        });
        let state = handle.state().borrow().clone();
        let back = failures(&state, handle.name()).filter(|(_, cause)| {
            matches!(cause, Cause::NoCarrier(nic) if present.iter().any(|name| name == nic))
        });
        clean_up(handle, back.map(|(id, _)| id.to_owned()).collect(), &mut before).await;
    }
}

async fn watch_volumes(client: &Client) {
    let handle = &client.handle;
    let mut before = BTreeSet::new();
    let mut attempts = BTreeMap::new();
    while wait_for(handle, |cause| !matches!(cause, Cause::NoCarrier(_))).await {
        let loaded = loaded().await;
        let now = Instant::now();
        let state = handle.state().borrow().clone();
        let node = handle.name();
        let ask = local::Request::WaitIdle { version: state.version, timeout_ms: 0 };
        let is_idle = client.ask_daemon(ask).await == local::Reply::Waited { idle: true };
        // With `auto-promote`, only a start shows whether the device works. It is not worth taking
        // the resource from a node that runs it, or is about to.
        let may_try = |id: &str, volume: &Volume| {
            !volume.options.auto_promote()
                || is_idle
                    && active_on(&state, id).is_empty()
                    && good_copy_is_online(&state, volume)
        };
        // Each resource whose cause has gone, with the attempt that its cleanup would be.
        let gone = failures(&state, node).filter_map(|(id, cause)| {
            let attempt = match cause {
                Cause::NoReplica(name) if can_start(&state, name, node) => None,
                Cause::Unanswered(name) if loaded.contains_key(name) => None,
                Cause::Unusable(volume) if may_try(id, volume) => {
                    Some(Attempt::after(attempts.get(id), (*loaded.get(&volume.name)?)?, now)?)
                }
                Cause::NoCarrier(_)
                | Cause::NoReplica(_)
                | Cause::Unanswered(_)
                | Cause::Unusable(_) => return None,
            };
            Some((id.to_owned(), attempt))
        });
        let gone: BTreeMap<String, Option<Attempt>> = gone.collect();
        let cleaned = clean_up(handle, gone.keys().cloned().collect(), &mut before).await;
        let made = gone.into_iter().filter(|(id, _)| cleaned.contains(id));
        attempts.extend(made.filter_map(|(id, attempt)| Some((id, attempt?))));
    }
}

/// Waits for a failure with such a cause, and then for the next look. False: the daemon ends.
async fn wait_for(handle: &Handle, is_watched: fn(Cause<'_>) -> bool) -> bool {
    let has_one = |state: &State| failures(state, handle.name()).any(|(_, why)| is_watched(why));
    let found = handle.state().wait_for(|state| has_one(state)).await.is_ok();
    tokio::time::sleep(PAUSE).await;
    found
}

/// Cleans up the resources whose cause is `gone` now and was so `before`. Returns them.
async fn clean_up(
    handle: &Handle,
    gone: BTreeSet<String>,
    before: &mut BTreeSet<String>,
) -> BTreeSet<String> {
    let mut cleaned = BTreeSet::new();
    for id in gone.intersection(before) {
        tracing::info!(resource = id, "the cause of its failure has gone: it may run here again");
        let (resource, node) = (Some(id.clone()), Some(handle.name().to_owned()));
        match handle.propose(Command::Cleanup { resource, node }).await {
            Ok(_) => drop(cleaned.insert(id.clone())),
            Err(error) => tracing::warn!(%error, "cannot clean up the resource yet"),
        }
    }
    *before = &gone - before;
    cleaned
}

/// Asks the data plane for its volumes. There are none while it is away.
async fn loaded() -> Loaded {
    let id = |path: Option<String>| Some(DeviceId(std::fs::symlink_metadata(path?).ok()?.ino()));
    let used = |own: Usage| {
        let is_usable = own.problem.is_none() && own.rival.is_none();
        (own.volume, id(own.device.filter(|_| is_usable)))
    };
    let mut found = Loaded::new();
    // With leases, the device belongs to the use and not to the replica. So that answer comes last.
    for request in [Request::Status { volume: None }, Request::Usage { volume: None }] {
        match Link::new().call(request).await {
            Ok(Reply::Status(all)) => {
                found.extend(all.into_iter().map(|it| (it.name, id(it.device))));
            }
            Ok(Reply::Usage(all)) => found.extend(all.into_iter().map(used)),
            other => tracing::debug!(?other, "crm-blockd has not listed its volumes"),
        }
    }
    found
}

/// Checks whether a node with an up-to-date replica is online.
fn good_copy_is_online(state: &State, volume: &Volume) -> bool {
    state.up_to_date(&volume.name).iter().any(|node| state.is_present(node))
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
        let used = || {
            let device = state.cib.primitive(id)?.params.get("device")?;
            state.cib.volumes.iter().find(|volume| volume.has_device(device))
        };
        // Requests wait longer for a server than a start does by default.
        let was_unserved = || {
            (failure.op.as_str(), failure.status) == ("start", ExecStatus::Timeout)
                && used().is_some_and(|volume| volume.options.auto_promote())
        };
        let cause = if volume::was_undefined(failure) {
            Cause::NoReplica(managed()?)
        } else if volume::was_unanswered(failure) {
            Cause::Unanswered(managed()?)
        } else if filesystem::was_unusable(failure) || was_unserved() {
            Cause::Unusable(used()?)
        } else {
            Cause::NoCarrier(carrier::lost(failure)?)
        };
        Some((id, cause))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_device_is_tried_ever_more_rarely_and_a_new_one_at_once() {
        let (start, mut last, mut seconds) = (Instant::now(), None, Vec::new());
        for second in 0..12_000 {
            let now = start + Duration::from_secs(second);
            if let Some(attempt) = Attempt::after(last.as_ref(), DeviceId(1), now) {
                last = Some(attempt);
                seconds.push(second);
                assert!(Attempt::after(last.as_ref(), DeviceId(2), now).is_some());
            }
        }
        assert_eq!(seconds, [0, 30, 90, 210, 450, 930, 1890, 3810, 7410, 11_010]);
    }
}
