//! The `volume` agent: runs a replicated volume of crm-blockd as a promotable resource. It also
//! handles `ocf:linbit:drbd`.

use super::context::{Context, Failure};
use super::{Action, Agent, holders, param};
use crm_core::status::{ExecStatus, OpResult, rc};
use crm_proto::block::{
    Connection, DiskState, Event, PeerStatus, Reply, Request, Usage, VolumeStatus, socket_path,
};
use crm_proto::connection::{CallError, DaemonConnection};
use std::fs::{File, TryLockError};
use std::time::{Duration, Instant};

/// How long a start waits for the peers, so that the first promotion score is right.
const SETTLE: Duration = Duration::from_secs(3);
/// How long to wait for a blockd that is restarting before it counts as stopped.
const AWAY: Duration = Duration::from_secs(2);
/// How long to wait for the next worker of blockd, when one has died during a request.
const REPLACED: Duration = Duration::from_secs(10);
/// How long a promotion waits for a peer that connects again.
const RECONNECT: Duration = Duration::from_secs(2);
/// How long a demotion is repeated while the device is in use.
const BUSY: Duration = Duration::from_secs(3);
/// How long a start waits for the definition of its volume. Both follow from the same change of the
/// configuration, but reach the node separately.
const DEFINED: Duration = Duration::from_secs(3);
/// How the reason begins when a start does not find its volume. crmd tries such a start again.
const UNDEFINED: &str = "no replica yet: ";
/// How the reason begins when blockd is away. crmd tries such a start again too.
const UNANSWERED: &str = "talk to crm-blockd (is it running?)";
/// How long a stop waits for the news that the last user of a volume with leases has gone.
const RELEASE: Duration = Duration::from_millis(250);
/// What a stop keeps of its time for its own work while it waits for another node.
const RESERVE: Duration = Duration::from_secs(5);
/// How long a stop waits for a resync to begin, and to show its speed.
const RESYNC: Duration = Duration::from_secs(3);
/// The least time that blockd gets for an answer.
const ANSWER: Duration = Duration::from_secs(1);
/// Pause between two attempts, in milliseconds.
const RETRY_MS: u8 = 30;

/// The agent.
pub(super) static AGENT: Agent = Agent {
    name: "volume",
    replaces: &["ocf:linbit:drbd"],
    about: "Replicated volume: unpromoted = connected and receiving, promoted = its device can be used here",
    promotable: true,
    migratable: false,
    params: &[
        param("volume", false, "Name of the volume (or drbd_resource)"),
        param("drbd_resource", false, "Name of the volume, in the words of ocf:linbit:drbd"),
    ],
    run,
};

fn name(context: &Context) -> Result<String, Failure> {
    context.get("volume").or_else(|| context.get("drbd_resource")).ok_or_else(|| {
        Failure::new(rc::ERR_CONFIGURED, "parameter `volume` (or `drbd_resource`) is required")
    })
}

/// Why a request to blockd failed.
#[derive(Debug)]
enum Refusal {
    /// blockd is not running, or the connection broke. Has the error message.
    Away(String),
    /// blockd refused the request. Has the code and the reason.
    No(String, String),
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Away(why) => Self::io(UNANSWERED, &why),
            Refusal::No(code, why) if code == "unknown-volume" => Self::new(rc::ERR_INSTALLED, why),
            Refusal::No(code, why) => Self::new(rc::ERR_GENERIC, format!("{why} ({code})")),
        }
    }
}

/// Returns whether a start of this agent has failed because blockd did not have its volume yet.
#[must_use]
pub fn was_undefined(failure: &OpResult) -> bool {
    failure.op == "start"
        && (failure.status, failure.rc) == (ExecStatus::Complete, rc::ERR_INSTALLED)
        && failure.reason.starts_with(UNDEFINED)
}

/// Returns whether a start of this agent has failed because blockd was away.
#[must_use]
pub fn was_unanswered(failure: &OpResult) -> bool {
    failure.op == "start" && failure.reason.starts_with(UNANSWERED)
}

/// Sends one request to blockd. If blockd is not running, waits for it up to `away`, because it may
/// be restarting after a crash. While its keeper runs, the next worker gets half of the action's
/// time. A request that is lost with a worker goes to that one: all that this agent sends can be
/// repeated.
fn ask(context: &Context, request: &Request, away: Duration) -> Result<Reply, Refusal> {
    let mut until = Instant::now() + away.min(context.left());
    let for_a_worker = Instant::now() + context.left() / 2;
    let mut lost = false;
    loop {
        let limit = context.left().max(ANSWER);
        match DaemonConnection::call(&socket_path(), Some(limit), request) {
            Ok(Reply::Refused { code, why }) => return Err(Refusal::No(code, why)),
            Ok(reply) => return Ok(reply),
            Err(error) if is_broken(&error) && !lost => {
                (lost, until) = (true, Instant::now() + REPLACED.min(context.left() / 2));
            }
            Err(error) if is_gone(&error) && Instant::now() < until => pause(),
            Err(error) if is_gone(&error) && Instant::now() < for_a_worker && has_keeper() => {
                pause();
            }
            Err(error) => {
                let cause = std::error::Error::source(&error).map(|e| format!(": {e}"));
                return Err(Refusal::Away(format!("{error}{}", cause.unwrap_or_default())));
            }
        }
    }
}

/// Returns whether the keeper of blockd runs. If no worker answers then, the next one is coming,
/// and will have the volumes as they were.
fn has_keeper() -> bool {
    let lock = File::open(crm_host::paths::keeper_lock());
    lock.is_ok_and(|lock| matches!(lock.try_lock_shared(), Err(TryLockError::WouldBlock)))
}

/// Returns whether a request has failed for want of a worker.
fn is_gone(error: &CallError) -> bool {
    is_broken(error) || matches!(error, CallError::Connect { .. })
}

/// Returns whether the other side of a connection has died.
fn is_broken(error: &CallError) -> bool {
    use std::io::ErrorKind::{BrokenPipe, ConnectionReset};
    match error {
        CallError::Closed => true,
        CallError::Io(error) => matches!(error.kind(), BrokenPipe | ConnectionReset),
        CallError::Connect { .. } | CallError::Decode(_) => false,
    }
}

/// Waits before the next attempt. No event reports that a device is free or a socket is open.
pub(super) fn pause() {
    nix::poll::poll(&mut [], RETRY_MS).map(drop).unwrap_or_default();
}

fn status(context: &Context, volume: &str, away: Duration) -> Result<VolumeStatus, Refusal> {
    let unknown = || {
        let why = format!("volume `{volume}` is not defined on this node (`crm volume create`)");
        Refusal::No("unknown-volume".to_owned(), why)
    };
    match ask(context, &Request::Status { volume: Some(volume.to_owned()) }, away)? {
        Reply::Status(all) => all.into_iter().find(|s| s.name == volume).ok_or_else(unknown),
        Reply::Ok | Reply::Disk(_) | Reply::Held(_) | Reply::Usage(_) | Reply::Refused { .. } => {
            Err(Refusal::No(
                "io".to_owned(),
                "blockd gave an answer to another question".to_owned(),
            ))
        }
    }
}

/// Returns the use of a volume with leases. A build without leases refuses the question.
fn usage(context: &Context, volume: &str, away: Duration) -> Result<Option<Usage>, Refusal> {
    match ask(context, &Request::Usage { volume: Some(volume.to_owned()) }, away) {
        Ok(Reply::Usage(mut all)) => Ok(all.pop()),
        Ok(_) | Err(Refusal::No(..)) => Ok(None),
        Err(away @ Refusal::Away(_)) => Err(away),
    }
}

/// Returns the use of a volume with leases on this node.
pub(super) fn use_of(context: &Context, volume: &str) -> Result<Option<Usage>, Failure> {
    Ok(usage(context, volume, Duration::ZERO)?)
}

/// Returns the devices of the volumes that can be used here. There are none without blockd.
pub(super) fn devices(context: &Context) -> Vec<String> {
    let until = Instant::now() + REPLACED.min(context.left() / 2);
    let of = |request| loop {
        match DaemonConnection::call(&socket_path(), Some(AWAY), &request) {
            Ok(Reply::Status(all)) => break all.into_iter().filter_map(|s| s.device).collect(),
            Ok(Reply::Usage(all)) => break all.into_iter().filter_map(|u| u.device).collect(),
            Err(error) if is_gone(&error) && Instant::now() < until && has_keeper() => pause(),
            Ok(Reply::Ok | Reply::Refused { .. } | Reply::Disk(_) | Reply::Held(_)) | Err(_) => {
                break Vec::new();
            }
        }
    };
    [of(Request::Status { volume: None }), of(Request::Usage { volume: None })].concat()
}

/// Returns whether this is the device of a volume that another node writes to.
pub(super) fn has_rival(device: &str) -> bool {
    let Ok(wanted) = std::fs::canonicalize(device) else { return false };
    let is_wanted = |path: &String| std::fs::canonicalize(path).is_ok_and(|path| path == wanted);
    let is_it = |own: &Usage| own.device.as_ref().is_some_and(is_wanted);
    let all = DaemonConnection::call(&socket_path(), Some(AWAY), &Request::Usage { volume: None });
    matches!(all, Ok(Reply::Usage(all)) if all.iter().any(|own| own.rival.is_some() && is_it(own)))
}

/// What runs of a volume on this node.
struct Instance {
    /// `None` on a client, and until the disk of its new replica is made. It may have a device.
    replica: Option<VolumeStatus>,
    usage: Option<Usage>,
}

impl Instance {
    fn of(context: &Context, volume: &str, away: Duration) -> Result<Self, Refusal> {
        let usage = usage(context, volume, away)?;
        let client = usage.as_ref().is_some_and(|usage| usage.client);
        let replica = match (!client).then(|| status(context, volume, away)).transpose() {
            Err(Refusal::No(code, _)) if code == "unknown-volume" && usage.is_some() => None,
            other => other?,
        };
        Ok(Self { replica, usage })
    }

    fn device(&self) -> Option<&str> {
        let own = || self.replica.as_ref()?.device.as_deref();
        self.usage.as_ref().and_then(|usage| usage.device.as_deref()).or_else(own)
    }

    fn is_up(&self) -> bool {
        let client = || self.usage.as_ref().is_some_and(|usage| usage.up);
        self.device().is_some() || self.replica.as_ref().map_or_else(client, |replica| replica.up)
    }

    /// The controller gives clients their score.
    fn score(&self) -> Option<i32> {
        self.replica.as_ref()?.score
    }
}

fn run(context: &Context, action: Action) -> Result<i32, Failure> {
    let volume = name(context)?;
    match action {
        Action::Start => start(context, &volume),
        Action::Stop => stop(context, &volume),
        Action::Promote => {
            promote(context, &volume)?;
            set_score(context, &volume, Instance::of(context, &volume, AWAY)?.score())?;
            Ok(rc::OK)
        }
        Action::Demote => {
            let instance = Instance::of(context, &volume, Duration::ZERO)?;
            if !instance.is_up() {
                let why = format!("volume `{volume}` is not up");
                return Err(Failure::new(rc::NOT_RUNNING, why));
            }
            demote(context, &volume, instance.device())?;
            Ok(rc::OK)
        }
        Action::Monitor | Action::Notify => monitor(context, &volume),
    }
}

fn start(context: &Context, volume: &str) -> Result<i32, Failure> {
    bring_up(context, volume)?;
    if usage(context, volume, AWAY)?.is_some_and(|usage| usage.client) {
        return Ok(rc::OK);
    }
    let settled = settle(context, volume)?;
    set_score(context, volume, settled.score)?;
    Ok(rc::OK)
}

/// Sets the promotion score that was just read, and each later one until it has stayed the same.
/// crmd also sets it at each change. An old value after that would stay until the next monitor.
fn set_score(context: &Context, volume: &str, mut score: Option<i32>) -> Result<(), Failure> {
    loop {
        context.promotion_score(score)?;
        match status(context, volume, Duration::ZERO) {
            Ok(now) if now.score != score => score = now.score,
            // crmd removes the score of a replica that has gone.
            Ok(_) | Err(Refusal::Away(_) | Refusal::No(..)) => return Ok(()),
        }
    }
}

fn bring_up(context: &Context, volume: &str) -> Result<(), Refusal> {
    let until = Instant::now() + DEFINED.min(context.left() / 2);
    let request = Request::Up { volume: volume.to_owned() };
    loop {
        // After a boot, crm-blockd may not be listening yet.
        match ask(context, &request, context.left() / 2) {
            Err(Refusal::No(code, why)) if code == "unknown-volume" => {
                if Instant::now() >= until {
                    return Err(Refusal::No(code, format!("{UNDEFINED}{why}")));
                }
                pause();
            }
            outcome => return outcome.map(drop),
        }
    }
}

/// Promotes the volume. A peer that was connected when this was ordered may be connecting again:
/// replicas do so when one of them has lost its source, or has found that it went back in time.
fn promote(context: &Context, volume: &str) -> Result<(), Refusal> {
    let until = Instant::now() + RECONNECT.min(context.left() / 2);
    let lost = context.meta("lost_peers").unwrap_or_default();
    let lost = lost.split_whitespace().map(str::to_owned).collect();
    let (request, passing): (_, &[&str]) = match context.meta("leased") {
        // The news that the volume has leases may still be on its way.
        Some(_) => (Request::Seize { volume: volume.to_owned() }, &["unknown-volume"]),
        // The leader makes a peer primary for a moment, so that it records the sync of this one.
        None => (
            Request::Promote { volume: volume.to_owned(), lost },
            &["peer-unknown", "no-quorum", "peer-primary"],
        ),
    };
    loop {
        match ask(context, &request, AWAY) {
            Err(Refusal::No(code, _))
                if passing.contains(&code.as_str()) && Instant::now() < until =>
            {
                pause();
            }
            outcome => return outcome.map(drop),
        }
    }
}

/// Demotes the volume. While the device is in use, tries again for a short time, because an unmount
/// may still be in progress. Then fails with the names of the users.
fn demote(context: &Context, volume: &str, device: Option<&str>) -> Result<(), Failure> {
    let until = Instant::now() + BUSY.min(context.left() / 2);
    loop {
        let request = Request::Demote { volume: volume.to_owned() };
        // crm-blockd sees only mounts and exclusive users. It has the device open itself.
        let openers = device.map(holders::openers).unwrap_or_default();
        let answer = match openers.iter().all(|holder| holder.name.starts_with("crm")) {
            true => ask(context, &request, Duration::ZERO),
            false => Err(Refusal::No("busy".to_owned(), "the device is open".to_owned())),
        };
        match answer {
            Ok(_) => return Ok(()),
            Err(Refusal::No(code, _)) if code == "busy" && Instant::now() < until => pause(),
            Err(Refusal::No(code, why)) if code == "busy" => {
                let found = device.map(holders::of_device).unwrap_or_default();
                let by = if found.is_empty() {
                    "an unknown process".to_owned()
                } else {
                    found.join(", ")
                };
                return Err(Failure::new(rc::ERR_GENERIC, format!("{why}; held by {by}")));
            }
            Err(refusal) => return Err(refusal.into()),
        }
    }
}

/// Waits until the volume can be promoted, the state of every peer is known, or the time is over.
/// Returns the status.
fn settle(context: &Context, volume: &str) -> Result<VolumeStatus, Failure> {
    let until = Instant::now() + SETTLE.min(context.left());
    // The watch fails when no event comes in time, and at a reload of blockd. A failed start would
    // stop a replica that works, so the status has to be enough then. It fails if blockd has gone.
    watch_until(volume, until).unwrap_or_default();
    Ok(status(context, volume, AWAY)?)
}

/// Follows the events of blockd until the volume has settled, or the time is over.
fn watch_until(volume: &str, until: Instant) -> Result<(), CallError> {
    let mut line = DaemonConnection::connect(&socket_path(), Some(SETTLE))?;
    line.send(&Request::Watch)?;
    let mut last = match line.receive::<Reply>()? {
        Reply::Status(all) => all.into_iter().find(|s| s.name == volume),
        Reply::Ok | Reply::Disk(_) | Reply::Held(_) | Reply::Usage(_) | Reply::Refused { .. } => {
            None
        }
    };
    while !last.as_ref().is_some_and(done) && Instant::now() < until {
        match line.receive::<Event>()? {
            Event::Changed(now) if now.name == volume => last = Some(*now),
            Event::Changed(_)
            | Event::MayIDrop { .. }
            | Event::InSync { .. }
            | Event::Used(_)
            | Event::MayIResync { .. } => {}
        }
    }
    Ok(())
}

fn done(status: &VolumeStatus) -> bool {
    let met = |p: &PeerStatus| match p.connection {
        Connection::Connecting => p.why.is_some(),
        Connection::Connected
        | Connection::StandAlone
        | Connection::SyncSource
        | Connection::SyncTarget => true,
    };
    status.score == Some(10_000) || status.peers.iter().all(met)
}

fn stop(context: &Context, volume: &str) -> Result<i32, Failure> {
    let left = context.left();
    // All waits for other nodes end then.
    let until = Instant::now() + left.saturating_sub(RESERVE).max(left / 2);
    match outlast_server(context, volume, until) {
        Ok(instance) if instance.is_up() => {
            let stopped = demote(context, volume, instance.device())
                .map(|()| outlast_resync(context, volume, until))
                .and_then(|()| Ok(take_down(context, volume)?));
            // crmd takes down a replica that the log has dropped, and may just have been faster.
            // A failed stop would get this node fenced.
            if stopped.is_err() && !is_down(context, volume) {
                stopped?;
            }
        }
        // Without the daemon or the definition, the volume cannot be up.
        Ok(_) | Err(Refusal::Away(_)) => {}
        Err(Refusal::No(code, _)) if code == "unknown-volume" => {}
        Err(refusal) => return Err(refusal.into()),
    }
    context.promotion_score(None)?;
    Ok(rc::OK)
}

/// Waits until the server of a volume with leases has resigned, unless it still has a user. It
/// resigns a moment after the last demotion. A replica that leaves before that is out of sync, and
/// could not start the volume later without that server. Returns what runs here after the wait.
fn outlast_server(context: &Context, volume: &str, until: Instant) -> Result<Instance, Refusal> {
    let for_the_news = until.min(Instant::now() + RELEASE);
    let serves = |peer: &PeerStatus| peer.primary && peer.connection == Connection::Connected;
    let mut instance = Instance::of(context, volume, Duration::ZERO)?;
    while let Instance { replica: Some(replica), usage: Some(usage) } = &instance
        && replica.peers.iter().any(serves)
        && Instant::now() < if usage.unused { until } else { for_the_news }
    {
        pause();
        // A worker that dies meanwhile is replaced, and brings the replica up again.
        instance = Instance::of(context, volume, AWAY.min(context.left() / 2))?;
    }
    Ok(instance)
}

/// Waits for the resync of a peer that has to go on with the volume, unless it cannot end in time.
/// A crash of blockd starts one, and its target cannot be promoted before the end.
fn outlast_resync(context: &Context, volume: &str, until: Instant) {
    let begun = Instant::now();
    let successors = context.meta("successors").unwrap_or_default();
    let is_needed = |own: VolumeStatus| {
        let is_successor = |peer: &&PeerStatus| successors.split(' ').any(|node| node == peer.node);
        let mut peers = own.peers.iter().filter(is_successor);
        let left = until.saturating_duration_since(Instant::now());
        let is_ready = |peer: &PeerStatus| {
            peer.connection == Connection::Connected && peer.disk == DiskState::UpToDate
        };
        !peers.clone().any(is_ready) && peers.any(|p| will_be_resynced(p, begun.elapsed(), left))
    };
    // If there is no status, the stop goes on and finds out why.
    while !successors.is_empty()
        && Instant::now() < until
        && status(context, volume, AWAY).is_ok_and(is_needed)
    {
        pause();
    }
}

/// Returns whether a resync of this peer may end in the time that is `left`.
fn will_be_resynced(peer: &PeerStatus, waited: Duration, left: Duration) -> bool {
    match peer.connection {
        Connection::SyncSource => {
            let seconds = peer.out_of_sync_bytes.checked_div(peer.resync_rate);
            // The last step, a flush of both disks, shows no progress.
            let is_sent = peer.out_of_sync_bytes == 0;
            waited < RESYNC || is_sent || seconds.is_some_and(|s| s <= left.as_secs())
        }
        Connection::Connecting | Connection::Connected => {
            waited < RESYNC && peer.out_of_sync_bytes > 0
        }
        Connection::StandAlone | Connection::SyncTarget => false,
    }
}

/// Takes a demoted volume down. On a slow disk, a change of its replica's role may still be going
/// on. That ends by itself, and a failed stop would get this node fenced.
fn take_down(context: &Context, volume: &str) -> Result<(), Refusal> {
    let request = Request::Down { volume: volume.to_owned() };
    loop {
        match ask(context, &request, AWAY) {
            Err(Refusal::No(code, _)) if code == "busy" && context.left() > ANSWER => pause(),
            outcome => return outcome.map(drop),
        }
    }
}

/// Returns whether blockd says that a volume is down, or that it does not have it.
fn is_down(context: &Context, volume: &str) -> bool {
    match Instance::of(context, volume, Duration::ZERO) {
        Ok(instance) => !instance.is_up(),
        Err(Refusal::No(code, _)) => code == "unknown-volume",
        Err(Refusal::Away(_)) => false,
    }
}

fn monitor(context: &Context, volume: &str) -> Result<i32, Failure> {
    let recurring = context.meta("interval").is_some_and(|i| i != "0");
    let away = if recurring { AWAY } else { Duration::ZERO };
    let instance = match Instance::of(context, volume, away) {
        Ok(instance) => instance,
        Err(Refusal::Away(why)) => {
            let why = format!("crm-blockd does not run: {why}");
            return Err(Failure::new(rc::NOT_RUNNING, why));
        }
        Err(Refusal::No(code, why)) if code == "unknown-volume" => {
            return Err(Failure::new(rc::NOT_RUNNING, why));
        }
        Err(refusal) => return Err(refusal.into()),
    };
    if !instance.is_up() {
        return Ok(rc::NOT_RUNNING);
    }
    set_score(context, volume, instance.score())?;
    let status = match instance {
        Instance { usage: Some(Usage { device: Some(_), problem, .. }), .. } => {
            let failed =
                |why| Failure::new(rc::FAILED_PROMOTED, format!("volume `{volume}`: {why}"));
            return problem.map_or(Ok(rc::RUNNING_PROMOTED), |why| Err(failed(why)));
        }
        Instance { usage: None, replica: Some(status) } => status,
        // A replica that serves other nodes is not promoted.
        Instance { .. } => return Ok(rc::OK),
    };
    // A secondary whose disk has failed has no promotion score, and the status names the disk. A
    // restart would not repair it.
    if !status.primary {
        return Ok(rc::OK);
    }
    // A primary whose disk has failed works with the disks of its peers. Its low promotion score
    // makes the cluster move it.
    let works = status.score.is_some() && status.suspended.is_none();
    if status.disk == DiskState::Diskless && !works {
        let why = format!("volume `{volume}` has lost its disk");
        return Err(Failure::new(rc::FAILED_PROMOTED, why));
    }
    Ok(rc::RUNNING_PROMOTED)
}
