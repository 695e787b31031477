//! The connection to the data plane: sends volume definitions to `crm-blockd`, and receives states
//! and requests for decisions. It is restored after a restart of either side.

use crate::input::Input;
use anyhow::Context;
use crm_controller::{Event, LocalVolumes, VolumeSeen};
use crm_proto::block::{
    Connection, DiskState, Event as BlockEvent, PeerStatus, ReplicaReport, Reply, Request,
    VolumeSpec, VolumeStatus, socket_path,
};
use crm_proto::connection::DaemonConnection;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use tokio::sync::{mpsc, watch};

/// Pause before the next attempt to connect.
const AGAIN: Duration = Duration::from_millis(100);
/// Time limit of one request.
const LIMIT: Duration = Duration::from_secs(30);

/// Sends one request and waits for the reply.
///
/// # Errors
/// When the data plane cannot be reached or does not answer.
pub(crate) async fn call(request: Request) -> anyhow::Result<Reply> {
    let answer = tokio::task::spawn_blocking(move || {
        DaemonConnection::call(&socket_path(), Some(LIMIT), &request)
    });
    answer.await.context("ask crm-blockd")?.context("ask crm-blockd")
}

/// Keeps the connection to the data plane open as long as the daemon runs.
pub(crate) async fn run(
    mut volumes: watch::Receiver<LocalVolumes>,
    events: mpsc::UnboundedSender<Input>,
) {
    loop {
        if let Err(error) = session(&mut volumes, &events).await {
            tracing::debug!(error = format!("{error:#}"), "no link to crm-blockd");
        }
        // Without the connection, the state of the peers' data planes is unknown.
        if events.send(Input::Event(Event::DataPeers(BTreeSet::new()))).is_err() {
            return;
        }
        tokio::time::sleep(AGAIN).await;
    }
}

async fn session(
    volumes: &mut watch::Receiver<LocalVolumes>,
    events: &mpsc::UnboundedSender<Input>,
) -> anyhow::Result<()> {
    let stream = UnixStream::connect(socket_path()).await.context("connect to crm-blockd")?;
    let (read, mut write) = stream.into_split();
    let mut request = serde_json::to_vec(&Request::Watch)?;
    request.push(b'\n');
    write.write_all(&request).await?;
    let mut lines = BufReader::new(read).lines();
    let first = lines.next_line().await?.context("crm-blockd closed the link")?;
    let mut seen = KnownVolumes::default();
    if let Reply::Status(all) = serde_json::from_str(&first).context("read the first status")? {
        for status in all {
            seen.changed(status, events)?;
        }
    }
    let wanted = volumes.borrow_and_update().clone();
    let mut holder = Holder::new(events);
    holder.follow(&wanted).await?;
    seen.specs = wanted.specs;
    loop {
        tokio::select! {
            biased;
            line = lines.next_line() => {
                let line = line?.context("crm-blockd closed the link")?;
                match serde_json::from_str(&line).context("read an event of crm-blockd")? {
                    BlockEvent::Changed(status) => seen.changed(*status, events)?,
                    BlockEvent::MayIDrop { volume, peers, epoch: _ } => {
                        let peers = peers.into_iter().collect();
                        events.send(Input::Event(Event::MayDrop { volume, peers }))?;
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
                holder.follow(&wanted).await?;
                seen.specs = wanted.specs;
            }
        }
    }
}

/// Applies the wanted volumes to the data plane.
struct Holder<'a> {
    events: &'a mpsc::UnboundedSender<Input>,
    /// Volumes whose data was discarded on request of the log. They are kept until the log records
    /// it, so that it happens once.
    given_up: BTreeSet<String>,
    /// Volumes whose definition the data plane refused.
    refused: BTreeSet<String>,
}

impl<'a> Holder<'a> {
    const fn new(events: &'a mpsc::UnboundedSender<Input>) -> Self {
        Self { events, given_up: BTreeSet::new(), refused: BTreeSet::new() }
    }

    async fn follow(&mut self, wanted: &LocalVolumes) -> anyhow::Result<()> {
        let mut refused = BTreeSet::new();
        for spec in &wanted.specs {
            if let Reply::Refused { code, why } = call(Request::Define(spec.clone())).await? {
                tracing::error!(volume = spec.name, code, why, "volume not defined");
                let report = ReplicaReport {
                    problem: Some(why),
                    refused: true,
                    ..ReplicaReport::new(DiskState::Diskless, spec.day0)
                };
                self.events.send(Input::Event(told(&spec.name, Some(&report))?))?;
                refused.insert(spec.name.clone());
            } else if wanted.unmanaged.contains(&spec.name) {
                self.order(Request::Up { volume: spec.name.clone() }).await?;
            }
        }
        for gone in std::mem::replace(&mut self.refused, refused.clone()) {
            if !wanted.specs.iter().any(|spec| spec.name == gone) {
                self.events.send(Input::Event(told(&gone, None)?))?;
            }
        }
        self.given_up.retain(|volume| wanted.given_up.contains(volume));
        for volume in &wanted.given_up {
            if self.given_up.insert(volume.clone()) {
                self.order(Request::Invalidate { volume: volume.clone() }).await?;
            }
        }
        let Some(keep) = &wanted.keep else { return Ok(()) };
        let Reply::Status(all) = call(Request::Status { volume: None }).await? else {
            return Ok(());
        };
        let (kept, gone): (Vec<_>, Vec<_>) = all.into_iter().partition(|v| keep.contains(&v.name));
        for status in kept.iter().filter(|v| !refused.contains(&v.name)) {
            self.events
                .send(Input::Event(told(&status.name, Some(&report(status, &wanted.specs)))?))?;
        }
        for volume in gone.into_iter().map(|v| v.name) {
            tracing::info!(volume, "removing the volume: this node has no replica any more");
            self.order(Request::Down { volume: volume.clone() }).await?;
            self.order(Request::Undefine { volume: volume.clone() }).await?;
            self.events.send(Input::Event(told(&volume, None)?))?;
        }
        Ok(())
    }

    async fn order(&self, request: Request) -> anyhow::Result<()> {
        let said = format!("{request:?}");
        if let Reply::Refused { code, why } = call(request).await? {
            tracing::error!(request = said, code, why, "refused by crm-blockd");
        }
        Ok(())
    }
}

fn report(status: &VolumeStatus, specs: &[VolumeSpec]) -> ReplicaReport {
    let spec = specs.iter().find(|spec| spec.name == status.name);
    let (day0, size_bytes) = (spec.map_or(0, |s| s.day0), spec.map(|s| s.size_bytes));
    let VolumeStatus { disk, disk_bytes, problem, primary, metadata, lost_blocks, peers, .. } =
        status.clone();
    let split_brain =
        peers.into_iter().filter(PeerStatus::is_split_brain).map(|p| p.node).collect();
    ReplicaReport {
        disk,
        disk_bytes,
        problem,
        refused: false,
        primary,
        day0,
        size_bytes,
        split_brain,
        metadata,
        lost_blocks,
    }
}

/// Creates the event that publishes the report of a replica to the other nodes.
fn told(volume: &str, report: Option<&ReplicaReport>) -> anyhow::Result<Event> {
    let value = report.map(serde_json::to_string).transpose()?;
    Ok(Event::SetAttr { name: ReplicaReport::attribute(volume), value })
}

/// The last known state of each volume.
#[derive(Default)]
struct KnownVolumes {
    /// The definitions that the data plane has got.
    specs: Vec<VolumeSpec>,
    connected: BTreeMap<String, BTreeSet<String>>,
}

impl KnownVolumes {
    fn changed(
        &mut self,
        status: VolumeStatus,
        events: &mpsc::UnboundedSender<Input>,
    ) -> anyhow::Result<()> {
        let connected = status.peers.iter().filter(|p| match p.connection {
            Connection::Connected | Connection::SyncSource | Connection::SyncTarget => true,
            Connection::StandAlone | Connection::Connecting => false,
        });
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
        self.connected.insert(status.name.clone(), connected);
        let known = self.specs.iter().any(|spec| spec.name == status.name);
        let report = known.then(|| report(&status, &self.specs));
        events.send(Input::Event(told(&status.name, report.as_ref())?))?;
        let nodes = self.connected.values().flatten().cloned().collect();
        events.send(Input::Event(Event::DataPeers(nodes)))?;
        events.send(Input::Event(Event::Volume(VolumeSeen {
            name: status.name,
            up: status.up,
            score: status.score,
            undecided: status.disk == DiskState::Consistent,
            primary: status.primary,
            away,
            without_data,
            disk: status.disk_id,
            empty: status.empty,
            // A data plane of an older build reports neither.
            checkpoint: Some(status.checkpoint).filter(|n| *n > 0 || status.metadata.is_some()),
            confirmed_checkpoint: status.confirmed_checkpoint,
        })))?;
        Ok(())
    }
}
