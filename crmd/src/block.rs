//! The connection to the data plane: sends volume definitions to `crm-blockd`, and receives states
//! and requests for decisions. It is restored after a restart of either side.

use crate::input::Input;
use anyhow::Context;
use crm_controller::{Event, LocalVolumes, VolumeSeen};
use crm_core::report::{Proof, VerifyStatus};
use crm_proto::block::{
    Connection, DiskState, Event as BlockEvent, Members, PeerStatus, ReplicaReport, Reply, Request,
    VolumeSpec, VolumeStatus,
};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::mem::{Discriminant, discriminant};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;

mod attachments;
mod link;

pub(crate) use link::Link;

/// Pause before the next attempt to connect.
const AGAIN: Duration = Duration::from_millis(100);
/// Pause before a change that was refused for the moment is tried again.
const RETRY: Duration = Duration::from_secs(2);

/// Keeps the connection to the data plane open as long as the daemon runs.
pub(crate) async fn run(
    link: Link,
    mut volumes: watch::Receiver<LocalVolumes>,
    mut unheard: watch::Receiver<Vec<String>>,
    events: mpsc::UnboundedSender<Input>,
) {
    let mut holder = Holder::new(&link, &events, volumes.clone());
    loop {
        let Err(error) = session(&mut holder, &mut volumes, &mut unheard).await else { continue };
        tracing::debug!(error = format!("{error:#}"), "no link to crm-blockd");
        // Without the connection, the state of the peers' data planes is unknown.
        if events.send(Input::Event(Event::DataPeers(BTreeSet::new()))).is_err() {
            return;
        }
        tokio::time::sleep(AGAIN).await;
    }
}

/// Watches the data plane. Returns when an order has failed, and when the log has been read: each
/// session begins with the whole state and all open questions.
async fn session(
    holder: &mut Holder<'_>,
    volumes: &mut watch::Receiver<LocalVolumes>,
    unheard: &mut watch::Receiver<Vec<String>>,
) -> anyhow::Result<()> {
    let link = holder.link;
    let stream = UnixStream::connect(&link.socket).await.context("connect to crm-blockd")?;
    holder.members = None;
    // The first status does not repeat a refusal, so it must not be reported for these.
    holder.specs.retain(|name, _| !holder.refused.contains_key(name));
    // A failover must not wait for the definitions of many volumes.
    tokio::select! {
        biased;
        ended = tell_unheard(link, unheard) => ended,
        ended = attachments::tell(link, volumes.clone()) => ended,
        ended = watch_volumes(stream, holder, volumes) => ended,
    }
}

/// Tells the data plane whose heartbeats have stopped, now and after each change.
async fn tell_unheard(
    link: &Link,
    unheard: &mut watch::Receiver<Vec<String>>,
) -> anyhow::Result<()> {
    loop {
        let nodes = unheard.borrow_and_update().clone();
        link.inform(Request::Unheard { nodes }).await?;
        unheard.changed().await?;
    }
}

async fn watch_volumes(
    stream: UnixStream,
    holder: &mut Holder<'_>,
    volumes: &mut watch::Receiver<LocalVolumes>,
) -> anyhow::Result<()> {
    let (link, events) = (holder.link, holder.events);
    let (read, mut write) = stream.into_split();
    let mut request = serde_json::to_vec(&Request::Watch)?;
    request.push(b'\n');
    write.write_all(&request).await?;
    let mut lines = BufReader::new(read).lines();
    let first = lines.next_line().await?.context("crm-blockd closed the link")?;
    let mut seen = KnownVolumes::default();
    if let Reply::Status(all) = serde_json::from_str(&first).context("read the first status")? {
        for status in all {
            seen.changed(status, holder, events)?;
        }
    }
    let mut before = volumes.borrow_and_update().clone();
    holder.follow(&before, None).await?;
    loop {
        tokio::select! {
            biased;
            line = lines.next_line() => {
                let line = line?.context("crm-blockd closed the link")?;
                match serde_json::from_str(&line).context("read an event of crm-blockd")? {
                    BlockEvent::Changed(status) => {
                        let is_due = needs_proof(&status, &before);
                        let name = status.name.clone();
                        holder.note_start(&status);
                        seen.changed(*status, holder, events)?;
                        if is_due && !holder.again.contains(&name) {
                            holder.retry(&name);
                        }
                    }
                    BlockEvent::Used(usage) => events.send(Input::Event(Event::Used(usage)))?,
                    BlockEvent::MayIDrop { volume, peers, epoch: _ } => {
                        let peers = peers.into_iter().collect();
                        events.send(Input::Event(Event::MayDrop { volume, peers }))?;
                    }
                    BlockEvent::MayIResync { volume, peer, discards } => {
                        events.send(Input::Resync { volume, peer, discards })?;
                    }
                    BlockEvent::InSync { volume, peers, epoch: _ } => {
                        let peers = peers.into_iter().collect();
                        events.send(Input::Event(Event::Resynced { volume, peers }))?;
                    }
                }
            }
            changed = volumes.changed() => {
                changed?;
                let wanted = volumes.borrow_and_update().clone();
                // The controller drops a report about a volume or replica that its log lacks.
                if wanted.is_current && !before.is_current {
                    return Ok(());
                }
                let leased = before.attachments != wanted.attachments;
                before.attachments.clone_from(&wanted.attachments);
                if !leased || before != wanted {
                    holder.follow(&wanted, Some(&holder.open(&before, &wanted))).await?;
                }
                before = wanted;
            }
            () = link.failed.notified() => return Ok(()),
            () = tokio::time::sleep_until(holder.retry_at), if holder.retries() => {
                holder.follow(&before, Some(&holder.again.clone())).await?;
            }
        }
    }
}

/// Why the data plane has refused a request.
struct Refusal {
    code: String,
    why: String,
}

/// Applies the wanted volumes to the data plane.
struct Holder<'a> {
    link: &'a Link,
    events: &'a mpsc::UnboundedSender<Input>,
    /// What is wanted now. It may change while the data plane waits for a slow disk.
    newest: watch::Receiver<LocalVolumes>,
    /// The members that the data plane has taken on this connection.
    members: Option<Members>,
    /// It has refused newer ones, so they are sent again.
    members_refused: bool,
    /// Volumes whose data was discarded on request of the log. They are kept until the log records
    /// it, so that it happens once.
    given_up: BTreeSet<String>,
    /// The snapshots that are taken before that. A channel closes when its attempt is over.
    saving: BTreeMap<String, oneshot::Sender<()>>,
    /// The definitions that the data plane has got. They outlast a session, because the guards
    /// take a replica without a report for one that is not in use.
    specs: BTreeMap<String, VolumeSpec>,
    /// Those of them that have not been seen up since. Only these are started for a resource that
    /// runs already: any other may be down because that resource is just stopping.
    unstarted: BTreeSet<String>,
    /// Volumes whose definition the data plane refused, with the report that says so.
    refused: BTreeMap<String, ReplicaReport>,
    /// Volumes for which something was refused for the moment, and when they are tried again.
    again: BTreeSet<String>,
    retry_at: Instant,
    /// The last refusal of each kind of request, by volume, so that it is logged once.
    logged: BTreeMap<String, HashMap<Discriminant<Request>, String>>,
}

impl<'a> Holder<'a> {
    fn new(
        link: &'a Link,
        events: &'a mpsc::UnboundedSender<Input>,
        newest: watch::Receiver<LocalVolumes>,
    ) -> Self {
        Self {
            link,
            events,
            newest,
            members: None,
            members_refused: false,
            given_up: BTreeSet::new(),
            saving: BTreeMap::new(),
            specs: BTreeMap::new(),
            unstarted: BTreeSet::new(),
            refused: BTreeMap::new(),
            again: BTreeSet::new(),
            retry_at: Instant::now(),
            logged: BTreeMap::new(),
        }
    }

    /// Returns whether something is to be tried again at `retry_at`.
    fn retries(&self) -> bool {
        self.members_refused || !self.again.is_empty()
    }

    /// Notes that a replica is up, unless it is of an earlier volume of its name.
    fn note_start(&mut self, status: &VolumeStatus) {
        let is_defined = |spec: &VolumeSpec| [0, spec.day0].contains(&status.day0);
        if status.up && self.specs.get(&status.name).is_some_and(is_defined) {
            self.unstarted.remove(&status.name);
        }
    }

    /// Returns whether a replica has come after the start of its resource, which still runs.
    fn has_missed_start(&self, volume: &str, wanted: &LocalVolumes) -> bool {
        self.unstarted.contains(volume)
            && wanted.started.contains(volume)
            && self.newest.borrow().started.contains(volume)
    }

    async fn tell_members(&mut self, wanted: Option<&Members>) -> anyhow::Result<()> {
        self.members_refused = false;
        let Some(members) = wanted.filter(|_| wanted != self.members.as_ref()) else {
            return Ok(());
        };
        let taken = self.link.inform(Request::Members(members.clone())).await?;
        self.members = taken.then(|| members.clone());
        if !taken {
            (self.members_refused, self.retry_at) = (true, Instant::now() + RETRY);
        }
        Ok(())
    }

    /// Returns the volumes that have to be defined when `wanted` follows `before`: those that have
    /// changed, and those that the data plane may not have as they are wanted.
    fn open(&self, before: &LocalVolumes, wanted: &LocalVolumes) -> BTreeSet<String> {
        let known = by_name(before);
        let open = |spec: &&VolumeSpec| {
            let name = &spec.name;
            known.get(name) != Some(*spec)
                || spec.overwrites()
                || self.has_missed_start(name, wanted)
                || before.unmanaged.contains(name) != wanted.unmanaged.contains(name)
                || before.orphans != wanted.orphans && wanted.unmanaged.contains(name)
                || self.logged.get(name).is_some_and(|refusals| !refusals.is_empty())
        };
        wanted.specs.iter().filter(open).map(|spec| spec.name.clone()).collect()
    }

    /// Applies what is wanted now. With `only`, other volumes are not defined again.
    async fn follow(
        &mut self,
        wanted: &LocalVolumes,
        only: Option<&BTreeSet<String>>,
    ) -> anyhow::Result<()> {
        self.again.clear();
        self.tell_members(wanted.members.as_ref()).await?;
        let (mut refused, specs) = (BTreeMap::new(), by_name(wanted));
        let is_new = |spec: &&VolumeSpec| {
            self.specs.get(&spec.name).is_none_or(|known| known.day0 != spec.day0)
        };
        self.unstarted.retain(|name| specs.contains_key(name));
        self.unstarted.extend(wanted.specs.iter().filter(is_new).map(|spec| spec.name.clone()));
        let mut has_made_room = false;
        for spec in &wanted.specs {
            let name = &spec.name;
            if only.is_some_and(|only| !only.contains(name)) {
                refused.extend(self.refused.get(name).map(|told| (name.clone(), told.clone())));
                continue;
            }
            let (refusal, stopped) = self.define(spec, wanted, &mut has_made_room).await?;
            if let Some(Refusal { code, why }) = refusal {
                self.await_pool(spec, &code);
                let own = spec.replicas.iter().find(|replica| replica.node == spec.me);
                let path = own.map(|own| own.disk.clone());
                let mut now =
                    ReplicaReport { path, ..ReplicaReport::new(DiskState::Diskless, spec.day0) };
                // A volume that is busy goes on with its old definition.
                if code == "busy"
                    && let Some(status) = self.status(name).await?
                {
                    now = ReplicaReport { size_bytes: None, ..report(&status, &specs) };
                }
                let report =
                    ReplicaReport { problem: Some(why), refused: true, code: Some(code), ..now };
                self.events.send(Input::Event(told(&spec.name, Some(&report))?))?;
                refused.insert(spec.name.clone(), report);
            } else if stopped
                || wanted.unmanaged.contains(name)
                || self.has_missed_start(name, wanted)
            {
                match self.order(name, Request::Up { volume: spec.name.clone() }).await? {
                    Some(no) => self.await_pool(spec, &no.code),
                    None => drop(self.unstarted.remove(name)),
                }
            }
        }
        for gone in std::mem::replace(&mut self.refused, refused.clone()).into_keys() {
            if !specs.contains_key(&gone) {
                self.events.send(Input::Event(told(&gone, None)?))?;
            }
        }
        self.give_up(wanted).await?;
        let (kept, gone) = self.take_stock(wanted).await?;
        let defined = kept.iter().filter(|v| !refused.contains_key(&v.name));
        for status in defined.clone() {
            self.events.send(Input::Event(told(&status.name, Some(&report(status, &specs)))?))?;
        }
        // Under a former definition, no verification would count.
        for status in defined.filter(|v| needs_proof(v, wanted)) {
            self.order(&status.name, Request::Verify { volume: status.name.clone() }).await?;
        }
        self.specs = specs;
        self.remove(gone, wanted).await.map(drop)
    }

    /// Sends a definition, and clears what is in its way. Returns the refusal that remains, and
    /// whether the replica was stopped for it.
    async fn define(
        &mut self,
        spec: &VolumeSpec,
        wanted: &LocalVolumes,
        has_made_room: &mut bool,
    ) -> anyhow::Result<(Option<Refusal>, bool)> {
        let name = &spec.name;
        // Only a stopped replica takes another disk in place of one that has failed.
        let mut stopped =
            spec.overwrites() && self.stop_if(name, VolumeStatus::is_idle_without_disk).await?;
        let mut refusal = self.order(name, Request::Define(Box::new(spec.clone()))).await?;
        // A volume that is deleted in the same change may still have the disk or the port.
        if refusal.is_some() && !std::mem::replace(has_made_room, true) {
            let (_, gone) = self.take_stock(wanted).await?;
            if self.remove(gone, wanted).await? {
                refusal = self.order(name, Request::Define(Box::new(spec.clone()))).await?;
            }
        }
        // No resource will ever stop this replica, so that it can take another disk. Or its
        // resource has started it on the old one, before the pool had made the new one.
        if refusal.as_ref().is_some_and(|no| no.code == "busy")
            && (wanted.leaving.contains(name) && self.stop_if(name, |s| s.up && !s.primary).await?
                || (wanted.unmanaged.contains(name) || spec.thin)
                    && self.stop_if(name, is_spare).await?)
        {
            stopped = true;
            refusal = self.order(name, Request::Define(Box::new(spec.clone()))).await?;
        }
        Ok((refusal, stopped))
    }

    /// Resets the replicas whose data the log has given up.
    async fn give_up(&mut self, wanted: &LocalVolumes) -> anyhow::Result<()> {
        self.given_up.retain(|volume| wanted.given_up.contains(volume));
        self.saving.retain(|volume, _| wanted.ahead.contains(volume));
        for volume in &wanted.given_up - &self.given_up {
            let request = Request::Invalidate { volume: volume.clone() };
            if wanted.ahead.contains(&volume) && !self.save(&volume).await? {
                self.retry(&volume);
            } else if self.order(&volume, request).await?.is_none() {
                self.given_up.insert(volume);
            }
        }
        Ok(())
    }

    /// Has a snapshot taken of a replica, after its last write. Returns whether that is over.
    async fn save(&mut self, volume: &str) -> anyhow::Result<bool> {
        if let Some(attempt) = self.saving.get(volume) {
            return Ok(attempt.is_closed());
        }
        let is_ready = !self.refused.contains_key(volume)
            && self.status(volume).await?.is_some_and(|status| !status.primary);
        if is_ready {
            let (watcher, attempt) = oneshot::channel();
            self.events.send(Input::Save { volume: volume.to_owned(), attempt })?;
            self.saving.insert(volume.to_owned(), watcher);
        }
        Ok(false)
    }

    /// Returns the volumes of the data plane that stay, and the others.
    async fn take_stock(
        &mut self,
        wanted: &LocalVolumes,
    ) -> anyhow::Result<(Vec<VolumeStatus>, Vec<VolumeStatus>)> {
        let Some(keep) = &wanted.keep else { return Ok(Default::default()) };
        let Reply::Status(all) = self.link.call(Request::Status { volume: None }).await? else {
            return Ok(Default::default());
        };
        let is_earlier = |v: &VolumeStatus| {
            wanted.day0.get(&v.name).is_some_and(|day0| ![0, *day0].contains(&v.day0))
        };
        // A primary that was cut off during a rollback must not go on beside the new volume.
        for earlier in all.iter().filter(|v| wanted.is_current && v.primary && is_earlier(v)) {
            self.order(&earlier.name, Request::Exclude { volume: earlier.name.clone() }).await?;
        }
        let stays = |v: &VolumeStatus| {
            keep.contains(&v.name) && !(wanted.unmade.contains(&v.name) && is_earlier(v))
        };
        Ok(all.into_iter().partition(stays))
    }

    /// Removes volumes from the data plane. Returns whether one has released its disk.
    async fn remove(
        &mut self,
        gone: Vec<VolumeStatus>,
        wanted: &LocalVolumes,
    ) -> anyhow::Result<bool> {
        let mut released = false;
        for status in gone {
            let held = report(&status, &BTreeMap::new());
            let VolumeStatus { name: volume, suspended, day0, .. } = status;
            // Its peers have gone, and no record is left that could let these writes go on.
            if suspended.is_some() {
                self.order(&volume, Request::Exclude { volume: volume.clone() }).await?;
            }
            let down = Request::Down { volume: volume.clone() };
            let checkpoint = wanted.last_checkpoints.get(&(volume.clone(), day0)).copied();
            let undefine = Request::Undefine {
                volume: volume.clone(),
                checkpoint,
                membership: wanted.membership,
            };
            // While the report stays, the deletion and its undo wait for the disk.
            match self.order(&volume, down).await? {
                Some(no) if no.code == "no-space" => continue,
                Some(no) if no.code == "busy" && !wanted.day0.contains_key(&volume) => {
                    self.events.send(Input::Event(told(&volume, Some(&held))?))?;
                    continue;
                }
                Some(_) => {}
                None => match self.order(&volume, undefine).await? {
                    Some(no) if matches!(no.code.as_str(), "no-space" | "io") => continue,
                    Some(_) => {}
                    None => {
                        let why = "this node has no replica any more";
                        tracing::info!(volume, "removed the volume: {why}");
                        self.logged.remove(&volume);
                        // A new volume may have been refused because this one had its disk.
                        self.refused.clone().keys().for_each(|other| self.retry(other));
                        released = true;
                    }
                },
            }
            self.events.send(Input::Event(told(&volume, None)?))?;
        }
        Ok(released)
    }

    /// Tries a refused disk again if it is in a thin pool, which may be mounted or activated late.
    fn await_pool(&mut self, spec: &VolumeSpec, code: &str) {
        if spec.thin && code == "disk" {
            self.retry(&spec.name);
        }
    }

    fn retry(&mut self, volume: &str) {
        self.again.insert(volume.to_owned());
        self.retry_at = Instant::now() + RETRY;
    }

    async fn status(&self, volume: &str) -> anyhow::Result<Option<VolumeStatus>> {
        let reply = self.link.call(Request::Status { volume: Some(volume.to_owned()) }).await?;
        Ok(if let Reply::Status(all) = reply { all.into_iter().next() } else { None })
    }

    /// Stops a replica whose status passes `test`. Returns whether it has done so.
    async fn stop_if(
        &mut self,
        volume: &str,
        test: fn(&VolumeStatus) -> bool,
    ) -> anyhow::Result<bool> {
        let wanted = self.status(volume).await?.as_ref().is_some_and(test);
        let down = Request::Down { volume: volume.to_owned() };
        Ok(wanted && self.order(volume, down).await?.is_none())
    }

    /// Sends a request. Returns the reason if it is refused.
    async fn order(&mut self, volume: &str, request: Request) -> anyhow::Result<Option<Refusal>> {
        let (kind, said) = (discriminant(&request), format!("{request:?}"));
        let reply = self.link.call(request).await?;
        let logged = self.logged.entry(volume.to_owned()).or_default();
        let Reply::Refused { code, why } = reply else {
            logged.remove(&kind);
            return Ok(None);
        };
        if logged.insert(kind, why.clone()).as_ref() != Some(&why) {
            tracing::error!(volume, code, why, request = said, "refused by crm-blockd");
        }
        if link::passes(&code) {
            self.retry(volume);
        }
        Ok(Some(Refusal { code, why }))
    }
}

/// Returns whether a verification of the last replica has to start. One that has failed is not
/// repeated.
fn needs_proof(status: &VolumeStatus, wanted: &LocalVolumes) -> bool {
    wanted.specs.iter().any(|spec| spec.owes_proof && spec.name == status.name)
        && status.disk == DiskState::UpToDate
        && status.verify.as_ref().is_none_or(|last| !last.running && !last.is_proof)
}

/// Returns whether a replica is up but not needed: it is secondary, and a peer has all data.
fn is_spare(status: &VolumeStatus) -> bool {
    let good = |peer: &PeerStatus| {
        peer.disk == DiskState::UpToDate
            && matches!(peer.connection, Connection::Connected | Connection::SyncTarget)
    };
    status.up && !status.primary && status.peers.iter().any(good)
}

fn by_name(volumes: &LocalVolumes) -> BTreeMap<String, VolumeSpec> {
    volumes.specs.iter().map(|spec| (spec.name.clone(), spec.clone())).collect()
}

fn report(status: &VolumeStatus, specs: &BTreeMap<String, VolumeSpec>) -> ReplicaReport {
    let spec = specs.get(&status.name);
    let day0 = if status.day0 == 0 { spec.map_or(0, |s| s.day0) } else { status.day0 };
    let size_bytes = spec.map(|s| s.size_bytes);
    let VolumeStatus { disk, disk_bytes, problem, primary, metadata, lost_blocks, peers, .. } =
        status.clone();
    let links_down = peers.iter().flat_map(links_down).collect();
    let far = spec.is_some_and(|spec| spec.far.contains(&spec.me));
    let sources = peers.iter().filter(|peer| far && peer.disk == DiskState::UpToDate);
    let sources = sources.map(|peer| peer.node.clone()).collect();
    let split_brain =
        peers.into_iter().filter(PeerStatus::is_split_brain).map(|p| p.node).collect();
    ReplicaReport {
        disk,
        disk_bytes,
        problem,
        refused: false,
        code: None,
        primary,
        day0,
        size_bytes,
        split_brain,
        metadata,
        lost_blocks,
        links_down,
        unconnected: spec.map(|spec| unconnected(status, spec)).unwrap_or_default(),
        sources,
        path: status.disk_path.clone(),
        proof: Some(status.verify.as_ref().map_or(Proof::Missing, VerifyStatus::proof)),
    }
}

/// Returns the peers that a majority lacks. Other volumes name none, because each change of a
/// report is an entry in the log.
fn unconnected(status: &VolumeStatus, spec: &VolumeSpec) -> Vec<String> {
    let near = Vec::from_iter(status.peers.iter().filter(|peer| !spec.far.contains(&peer.node)));
    let needs_majority = status.up && near.len() >= 2 && !spec.far.contains(&spec.me);
    let missed = near.into_iter().filter(|peer| needs_majority && !peer.is_connected());
    missed.map(|peer| peer.node.clone()).collect()
}

/// Returns the links to a peer that are down while another one works.
fn links_down(peer: &PeerStatus) -> impl Iterator<Item = (String, String)> {
    let works = peer.links.iter().any(|link| link.up);
    let down = peer.links.iter().filter(move |link| works && !link.up);
    down.map(|link| (peer.node.clone(), link.host.clone()))
}

/// Creates the event that publishes the report of a replica to the other nodes.
fn told(volume: &str, report: Option<&ReplicaReport>) -> anyhow::Result<Event> {
    let value = report.map(serde_json::to_string).transpose()?;
    Ok(Event::SetAttr { name: ReplicaReport::attribute(volume), value })
}

/// The last known state of each volume.
#[derive(Default)]
struct KnownVolumes {
    connected: BTreeMap<String, BTreeSet<String>>,
    /// Volumes that are up without their disk.
    diskless: BTreeSet<String>,
}

impl KnownVolumes {
    fn changed(
        &mut self,
        status: VolumeStatus,
        holder: &Holder<'_>,
        events: &mpsc::UnboundedSender<Input>,
    ) -> anyhow::Result<()> {
        let connected = status.peers.iter().filter(|p| p.is_connected());
        let connected: BTreeSet<String> = connected.map(|p| p.node.clone()).collect();
        let peers = status.peers.iter().map(|p| p.node.clone());
        let away = peers.filter(|node| !connected.contains(node)).collect();
        let hollow = |p: &&PeerStatus| {
            connected.contains(&p.node)
                && matches!(
                    p.disk,
                    DiskState::Outdated | DiskState::Inconsistent | DiskState::Diskless
                )
        };
        let without_data = status.peers.iter().filter(hollow).map(|p| p.node.clone()).collect();
        let is_busy = |p: &PeerStatus| {
            p.primary || matches!(p.connection, Connection::SyncSource | Connection::SyncTarget)
        };
        let same = self.connected.get(&status.name) == Some(&connected);
        let first = self.connected.insert(status.name.clone(), connected).is_none();
        if !status.up || status.disk != DiskState::Diskless {
            self.diskless.remove(&status.name);
        } else if self.diskless.insert(status.name.clone()) {
            let (volume, why) = (&status.name, status.problem.as_deref());
            tracing::error!(volume, why, "the replica on this node has lost its disk");
        }
        // Each new attempt reports the status together with the refusal, which must not flicker.
        // Nor must the report of a deleted volume that cannot stop yet.
        let known = holder.specs.contains_key(&status.name);
        let refusal = holder.refused.get(&status.name);
        let is_refused = refusal.is_some() || !known && status.up;
        if !(is_refused && holder.again.contains(&status.name)) {
            // The data plane may have stopped an earlier replica for the refused one. The status of
            // that replica must not take the place of the refusal.
            let refusal = refusal.filter(|_| !status.up).cloned();
            let report = refusal.or_else(|| known.then(|| report(&status, &holder.specs)));
            events.send(Input::Event(told(&status.name, report.as_ref())?))?;
        }
        if !same {
            let nodes = self.connected.values().flatten().cloned().collect();
            events.send(Input::Event(Event::DataPeers(nodes)))?;
        }
        let seen = VolumeSeen {
            name: status.name,
            up: status.up,
            score: status.score,
            undecided: status.disk == DiskState::Consistent,
            needs_resync: matches!(status.disk, DiskState::Inconsistent | DiskState::Outdated),
            primary: status.primary,
            away,
            without_data,
            follows: status.peers.iter().find(|p| p.primary).map(|p| p.node.clone()),
            idle: !status.primary && !status.peers.iter().any(is_busy),
            disk: status.disk_id,
            path: status.disk_path,
            owner: status.owner,
            replaced: status.replaced,
            empty: status.empty,
            earlier: false,
            first,
            // A data plane of an older build reports neither.
            checkpoint: Some(status.checkpoint).filter(|n| *n > 0 || status.metadata.is_some()),
            confirmed_checkpoint: status.confirmed_checkpoint,
        };
        Ok(events.send(Input::Volume(seen, status.day0))?)
    }
}

#[cfg(test)]
mod tests;
