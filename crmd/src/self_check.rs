//! Looks for what is wrong with this machine, and publishes it as a transient attribute (ADR-0035).
//! Each look has a loop of its own, so one that hangs delays neither the others nor the main task.

use crate::input::Input;
use crm_agents::exec::{self, Ended, Job};
use crm_agents::native::ext4::is_damaged;
use crm_controller::Event;
use crm_core::cib::{Primitive, Role, Volume};
use crm_core::store::State;
use crm_membership::{Handle, Settings};
use crm_operations::status::node_report::{ATTRIBUTE, Kind, Place, Room, Tracker};
use crm_proto::block::{Reply, Request, VolumeStatus, socket_path};
use futures::future::join_all;
use nix::unistd::{AccessFlags, access};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, timeout};

/// Pause between two looks that cost only system calls.
const PACE: Duration = Duration::from_secs(2);
/// Pause between two looks that start a process or call other nodes.
const SLOW_PACE: Duration = Duration::from_secs(5);
/// How long a daemon may take to answer.
const ANSWER_LIMIT: Duration = Duration::from_secs(3);
/// A call that fails faster than this was answered, for example by an older version.
const PROMPT: Duration = Duration::from_secs(1);
/// How long `stat` may take.
const STAT_LIMIT: Duration = Duration::from_secs(10);
/// Pause after it took longer. A process that waits for a hung mount may not end when it is killed.
const HUNG_PAUSE: Duration = Duration::from_secs(300);

/// The checks of this node.
pub(crate) struct SelfCheck {
    me: String,
    data_dir: PathBuf,
    /// The node listens at another address than the one at which the others call it.
    translated: bool,
    tracker: watch::Sender<Tracker>,
}

impl SelfCheck {
    pub(crate) fn new(settings: &Settings) -> Self {
        Self {
            me: settings.name.clone(),
            data_dir: settings.data_dir.clone(),
            translated: settings.listen.is_some(),
            tracker: watch::Sender::default(),
        }
    }

    /// Runs as long as the daemon does.
    pub(crate) async fn run(self, handle: Handle, events: mpsc::UnboundedSender<Input>) {
        tokio::select! {
            biased;
            () = self.publish(&events) => {}
            () = self.watch_machine(&handle) => {}
            () = self.watch_mounts(&handle) => {}
            () = self.watch_blockd(&handle) => {}
            () = self.watch_peers(&handle) => {}
        }
    }

    async fn publish(&self, events: &mpsc::UnboundedSender<Input>) {
        let (mut tracker, mut published) = (self.tracker.subscribe(), Vec::new());
        while tracker.changed().await.is_ok() {
            let findings = tracker.borrow_and_update().findings();
            if findings == published {
                continue;
            }
            for new in findings.iter().filter(|finding| !published.contains(*finding)) {
                if let Some(problem) = crm_operations::problem::of_finding(&self.me, new) {
                    tracing::warn!("{}", problem.line());
                }
            }
            let value = (!findings.is_empty()).then(|| serde_json::json!(findings).to_string());
            let event = Event::SetAttr { name: ATTRIBUTE.to_owned(), value };
            if events.send(Input::Event(event)).is_err() {
                return;
            }
            published = findings;
        }
    }

    fn note(&self, kind: Kind, names: &BTreeSet<String>) {
        self.tracker.send_modify(|tracker| tracker.note(crm_host::wall_ms(), kind, names));
    }

    fn note_rooms(&self, place: Place, rooms: &BTreeMap<String, Room>) {
        self.tracker.send_modify(|tracker| tracker.note_rooms(crm_host::wall_ms(), place, rooms));
    }

    async fn watch_machine(&self, handle: &Handle) {
        loop {
            let (state, me, dir) = (state(handle), self.me.clone(), self.data_dir.clone());
            let skipped = usize::from(self.translated);
            let look = move || {
                let addresses = state.members.get(&me).into_iter().flat_map(|m| m.addresses());
                (
                    room(&dir),
                    missing_addresses(addresses.skip(skipped)),
                    missing_programs(&state, &me),
                )
            };
            let Ok((room, addresses, programs)) = tokio::task::spawn_blocking(look).await else {
                return;
            };
            let room = room.map(|room| (self.data_dir.display().to_string(), room));
            self.note_rooms(Place::Data, &room.into_iter().collect());
            self.note(Kind::AddressMissing, &addresses);
            self.note(Kind::AlertMissing, &programs);
            sleep(PACE).await;
        }
    }

    /// A child process asks the file systems, because one that hangs would block a thread for ever.
    async fn watch_mounts(&self, handle: &Handle) {
        loop {
            sleep(SLOW_PACE).await;
            let mounts = mounts(&state(handle), &self.me);
            if mounts.is_empty() {
                self.note_rooms(Place::Mount, &BTreeMap::new());
                self.note(Kind::MountDamaged, &BTreeSet::new());
                continue;
            }
            let args = Room::STAT.map(str::to_owned).into_iter().chain(mounts).collect();
            let env = [("PATH".to_owned(), "/usr/bin:/bin".to_owned())].into();
            let job = Job { program: "stat".to_owned(), args, env, leashed: true };
            let outcome = exec::run(&job, STAT_LIMIT).await;
            let rooms = Room::read(&outcome.stdout);
            self.note_rooms(Place::Mount, &rooms);
            // These mounts have just answered, so their paths can be resolved.
            let damaged = || rooms.into_keys().filter(|at| is_damaged(Path::new(at))).collect();
            let Ok(damaged) = tokio::task::spawn_blocking(damaged).await else { return };
            self.note(Kind::MountDamaged, &damaged);
            if !matches!(outcome.ended, Ended::Exit(_)) {
                tracing::warn!("`stat` hangs or is missing: the free space of mounts is not known");
                sleep(HUNG_PAUSE).await;
            }
        }
    }

    async fn watch_blockd(&self, handle: &Handle) {
        loop {
            sleep(PACE).await;
            let state = state(handle);
            let has_volumes = !state.is_witness(&self.me)
                && state.cib.volumes.iter().any(|volume| volume.is_on(&self.me));
            let answer = if has_volumes {
                timeout(ANSWER_LIMIT, volumes()).await.ok().and_then(Result::ok)
            } else {
                Some(Vec::new())
            };
            self.note(
                Kind::BlockdSilent,
                &answer.is_none().then(String::new).into_iter().collect(),
            );
            let primaries = |test: fn(&VolumeStatus) -> bool| {
                let found = answer.iter().flatten().filter(|v| v.primary && test(v));
                found.map(|volume| volume.name.clone()).collect()
            };
            self.note(Kind::VolumeSuspended, &primaries(|v| v.suspended.is_some()));
            self.note(Kind::VolumeFailing, &primaries(|v| v.write_error.is_some()));
            let is_there = has_volumes && answer.is_some();
            let absent = if is_there { not_loaded(&state, &self.me).await } else { None };
            self.note(Kind::VolumeNotLoaded, &absent.unwrap_or_default());
        }
    }

    /// Heartbeats have a thread of their own, and go on when the rest of a daemon hangs. Only the
    /// leader asks: if it hangs itself, another node is elected.
    async fn watch_peers(&self, handle: &Handle) {
        loop {
            sleep(SLOW_PACE).await;
            let leads = handle.leadership().borrow().me_leader;
            let (state, peers) = (state(handle), handle.peers().borrow().clone());
            let asked = state
                .nodes()
                .filter(|n| leads && **n != self.me && peers.get(*n).is_some_and(|p| p.alive));
            let calls = asked.map(|node| async move {
                let start = Instant::now();
                let answer = timeout(ANSWER_LIMIT, handle.missing_agents(node, Vec::new())).await;
                (!matches!(answer, Ok(Ok(_))) && start.elapsed() >= PROMPT).then(|| node.clone())
            });
            let calls: Vec<_> = calls.collect();
            self.note(Kind::PeerSilent, &join_all(calls).await.into_iter().flatten().collect());
        }
    }
}

fn state(handle: &Handle) -> Arc<State> {
    handle.state().borrow().clone()
}

fn room(directory: &Path) -> Option<Room> {
    let space = nix::sys::statvfs::statvfs(directory).ok()?;
    let size = space.fragment_size();
    Some(Room {
        used: space.blocks().saturating_sub(space.blocks_free()).saturating_mul(size),
        free: space.blocks_available().saturating_mul(size),
        no_inodes: space.files() > 0 && space.files_free() == 0,
    })
}

/// Returns those of these `IP:PORT`s that no interface has. Host names are not looked up.
fn missing_addresses<'a>(own: impl Iterator<Item = &'a String>) -> BTreeSet<String> {
    let Ok(interfaces) = nix::ifaddrs::getifaddrs() else { return BTreeSet::new() };
    let present: BTreeSet<IpAddr> = interfaces
        .filter_map(|interface| {
            let address = interface.address?;
            let v4 = address.as_sockaddr_in().map(|a| IpAddr::V4(a.ip()));
            v4.or_else(|| address.as_sockaddr_in6().map(|a| IpAddr::V6(a.ip())))
        })
        .collect();
    let ips = own.filter_map(|address| address.parse::<SocketAddr>().ok()).map(|a| a.ip());
    ips.filter(|ip| !ip.is_loopback() && !present.contains(ip)).map(|ip| ip.to_string()).collect()
}

/// Returns the programs of alerts that this node cannot run. A witness runs none.
fn missing_programs(state: &State, me: &str) -> BTreeSet<String> {
    let agents = state.cib.alerts().filter(|_| !state.is_witness(me)).map(|alert| &alert.agent);
    let programs = agents.filter(|a| a.meta.flag("enabled") != Some(false)).map(|a| &a.value);
    let missing =
        |path: &&String| path.starts_with('/') && access(path.as_str(), AccessFlags::X_OK).is_err();
    programs.filter(missing).cloned().collect()
}

/// Returns the directories at which resources of this node have mounted something for writing.
fn mounts(state: &State, me: &str) -> BTreeSet<String> {
    let Some(status) = state.status.nodes.get(me) else { return BTreeSet::new() };
    let mounted = |p: &&Primitive| {
        p.agent.kind == "Filesystem"
            && status.resources.get(&p.id).is_some_and(|h| h.role == Some(Role::Started))
            && !p.params.get("options").is_some_and(|all| all.split(',').any(|one| one == "ro"))
            && !matches!(p.params.get("fstype"), Some("iso9660" | "squashfs" | "erofs"))
    };
    let primitives = state.cib.primitives().into_iter().filter(mounted);
    primitives.filter_map(|p| p.params.get("directory")).map(str::to_owned).collect()
}

/// Returns the volumes of which this node cannot have a device: crm-blockd still has an old one, or
/// lacks one with `auto-promote`. `None` if it does not say.
async fn not_loaded(state: &State, me: &str) -> Option<BTreeSet<String>> {
    let answer = timeout(ANSWER_LIMIT, ask(&Request::Usage { volume: None })).await;
    let Ok(Ok(Reply::Usage(all))) = answer else { return None };
    let by_name = BTreeMap::from_iter(all.iter().map(|own| (own.volume.as_str(), own)));
    let is_lacking = |volume: &&Volume| {
        let auto_promote = volume.options.auto_promote();
        let is_due = auto_promote && volume.is_attached(me);
        by_name.get(volume.name.as_str()).map_or(is_due, |own| {
            let is_old = own.day0 != volume.day0
                || !volume.is_attached(me)
                || own.auto_promote.is_some_and(|was| was != auto_promote);
            is_old || is_due && own.device.is_none() && own.problem.is_some()
        })
    };
    let own = state.cib.volumes.iter().filter(|volume| volume.is_on(me));
    Some(own.filter(is_lacking).map(|volume| volume.name.clone()).collect())
}

/// Asks crm-blockd for its volumes.
pub(crate) async fn volumes() -> anyhow::Result<Vec<VolumeStatus>> {
    let answer = ask(&Request::Status { volume: None }).await?;
    Ok(if let Reply::Status(all) = answer { all } else { Vec::new() })
}

/// Sends a request to crm-blockd. Unlike a call in a thread, this can be given up at any time.
async fn ask(request: &Request) -> anyhow::Result<Reply> {
    let mut stream = UnixStream::connect(socket_path()).await?;
    let mut request = serde_json::to_vec(request)?;
    request.push(b'\n');
    stream.write_all(&request).await?;
    let mut line = String::new();
    BufReader::new(stream).read_line(&mut line).await?;
    Ok(serde_json::from_str(&line)?)
}
