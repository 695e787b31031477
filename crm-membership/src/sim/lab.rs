//! The simulated nodes: what each keeps over its restarts, how it starts, and what the run can
//! observe.

use super::clock::Clock;
use super::disk::Disk;
use super::net;
use super::{Dice, mixed};
use crate::consensus::log::LogStore;
use crate::consensus::machine::{Machine, Shelf};
use crate::consensus::reversion::Lookout;
use crate::consensus::succession;
use crate::handle::Handle;
use crate::identity::tls::{CA_CERT, CA_KEY, HEARTBEAT_KEY, Keys, NODE_CERT, NODE_KEY};
use crate::identity::token::Tokens;
use crate::lifecycle::{bootstrap, first_start};
use crate::settings::Dirs;
use crate::settings::Settings;
use crate::start::{Ground, StartError, raft_config, stand_up, succeed};
use crate::transport::heartbeat::{Change, Heartbeats, PeerHealth};
use crate::transport::node_context::NodeContext;
use crm_core::store::{Command, MemberRole, Outcome};
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{mpsc, watch};

const PORT: u16 = 7631;
/// The logs are short, so that returning nodes sometimes need a snapshot.
const SNAPSHOT_EVERY: u64 = 60;
const ENTRIES_KEPT: u64 = 15;

/// A simulated node: its settings, and what it keeps over its restarts.
pub(super) struct Node {
    pub(super) settings: Settings,
    pub(super) disk: Disk,
    pub(super) clock: Arc<Clock>,
    shelf: Arc<Mutex<Option<Vec<u8>>>>,
    /// State of the other nodes, as the heartbeats would report it.
    pub(super) peers: watch::Sender<BTreeMap<String, PeerHealth>>,
    /// The running membership, after its start.
    pub(super) life: Mutex<Option<Handle>>,
    changes: Mutex<Option<mpsc::UnboundedSender<Change>>>,
    /// Number of starts.
    lives: AtomicU64,
}

/// A snapshot of a node's log and state.
pub(super) struct Backup {
    log: Vec<u8>,
    state: Option<Vec<u8>>,
}

/// Data shared by the nodes and the run.
#[derive(Default)]
pub(super) struct World {
    pub(super) nodes: Mutex<BTreeMap<u8, Arc<Node>>>,
    /// Raft ids of nodes that were admitted but have not started yet.
    pub(super) admitted: Mutex<BTreeMap<u8, u64>>,
    /// The witness, if there is one.
    pub(super) witness: Mutex<Option<u8>>,
    pub(super) acknowledged: Mutex<Vec<String>>,
    pub(super) writing: Mutex<bool>,
    pub(super) trace: Mutex<DefaultHasher>,
}

impl World {
    /// Records an event, so that two runs can be compared.
    pub(super) fn note(&self, event: &str) {
        let at = turmoil::sim_elapsed().map_or(0, |at| at.as_micros());
        tracing::info!(at, event);
        (at, event).hash(&mut *self.trace.lock().unwrap());
    }

    pub(super) fn hash(&self) -> u64 {
        self.trace.lock().unwrap().finish()
    }

    pub(super) fn role(&self, number: u8) -> MemberRole {
        let witness = *self.witness.lock().unwrap() == Some(number);
        if witness { MemberRole::Witness } else { MemberRole::Node }
    }

    pub(super) fn node(&self, number: u8) -> Arc<Node> {
        Arc::clone(&self.nodes.lock().unwrap()[&number])
    }
}

pub(super) fn name(number: u8) -> String {
    format!("n{number}")
}

pub(super) fn ip(number: u8) -> IpAddr {
    IpAddr::V4(Ipv4Addr::new(192, 168, 9, number))
}

pub(super) fn address(number: u8) -> String {
    format!("{}:{PORT}", ip(number))
}

fn dirs(root: &Path, number: u8) -> Dirs {
    let root = root.join(name(number));
    Dirs { settings: root.join("node.yaml"), data: root.join("data"), tls: root.join("tls") }
}

/// Returns the settings of the node that founds the cluster. Its keys are those of the cluster.
pub(super) fn founder(root: &Path) -> Settings {
    bootstrap::init(&dirs(root, 1), "lab", &name(1), &address(1)).unwrap()
}

/// Creates the files that `bootstrap::join` writes on a new node, without the call to the cluster.
pub(super) fn newcomer(
    root: &Path,
    founder: &Settings,
    number: u8,
    (raft_id, role): (u64, MemberRole),
) -> Settings {
    let (first, mine) = (dirs(root, 1), dirs(root, number));
    std::fs::create_dir_all(&mine.data).unwrap();
    std::fs::create_dir_all(&mine.tls).unwrap();
    let read = |file: &str| std::fs::read_to_string(first.tls.join(file)).unwrap();
    let ca_key = rcgen::KeyPair::from_pem(&read(CA_KEY)).unwrap();
    let issuer = rcgen::Issuer::from_ca_cert_pem(&read(CA_CERT), ca_key).unwrap();
    let key = rcgen::KeyPair::generate().unwrap();
    let dns = format!("{}.{}", name(number), founder.cluster.uuid);
    let certificate = rcgen::CertificateParams::new(vec![dns]).unwrap();
    let pem = certificate.signed_by(&key, &issuer).unwrap().pem();
    for (file, text) in [
        (CA_CERT, read(CA_CERT)),
        (HEARTBEAT_KEY, read(HEARTBEAT_KEY)),
        (NODE_CERT, pem),
        (NODE_KEY, key.serialize_pem()),
    ] {
        std::fs::write(mine.tls.join(file), text).unwrap();
    }
    first_start::note(&mine.data, first_start::Birth::Joined).unwrap();
    Settings {
        name: name(number),
        address: address(number),
        data_dir: mine.data,
        tls_dir: mine.tls,
        raft_id,
        role,
        ..founder.clone()
    }
}

impl Node {
    pub(super) fn new(settings: Settings) -> Self {
        Self {
            settings,
            disk: Disk::default(),
            clock: Arc::default(),
            shelf: Arc::default(),
            peers: watch::Sender::default(),
            life: Mutex::default(),
            lives: AtomicU64::new(0),
            changes: Mutex::default(),
        }
    }

    pub(super) fn life(&self) -> Option<Handle> {
        self.life.lock().unwrap().clone()
    }

    pub(super) fn back_up(&self) -> Backup {
        Backup { log: self.disk.snapshot(), state: self.shelf.lock().unwrap().clone() }
    }

    /// Restores the node while it is off, so that its next start is a boot.
    pub(super) fn restore(&self, backup: Backup) {
        self.disk.restore(backup.log);
        *self.shelf.lock().unwrap() = backup.state;
        crm_host::durable::remove(&self.settings.data_dir.join(succession::MARK)).unwrap();
    }

    /// Records whether the heartbeats of a peer arrive.
    pub(super) fn hears(&self, peer: &str, alive: bool) {
        let health = PeerHealth { alive, ..PeerHealth::default() };
        let before = self.peers.send_replace({
            let mut all = self.peers.borrow().clone();
            all.insert(peer.to_owned(), health);
            all
        });
        let was = before.get(peer).is_some_and(|health| health.alive);
        if was != alive
            && let Some(changes) = &*self.changes.lock().unwrap()
        {
            let name = peer.to_owned();
            let change =
                if alive { Change::Returned { name, incarnation: 0 } } else { Change::Died(name) };
            drop(changes.send(change));
        }
    }

    /// Starts this node with the real code of `start::begin`, on a simulated network, clock and
    /// disk.
    async fn begin(&self, seed: u64) -> Result<Handle, StartError> {
        let settings = self.settings.clone();
        let dir = settings.data_dir.clone();
        let state = |source| StartError::State { dir: dir.clone(), source };
        let identity = format!("{} of cluster {}", settings.raft_id, settings.cluster.uuid);
        let keys = Keys::load(&settings.tls_dir, &settings.cluster.uuid)?;
        let tokens = Tokens::open(&settings.data_dir)?;
        let mut dice = Dice(mixed(seed));
        // A sync takes some time, and sometimes a long time.
        let pause = move || {
            let slow = if dice.below(50) == 0 { 150 } else { 3 };
            Duration::from_micros(200 + dice.below(slow * 1000))
        };
        let log = LogStore::simulated(self.disk.open(), &identity, pause)?;
        let shelf = Shelf::Memory(Arc::clone(&self.shelf));
        let machine = Machine::on(shelf).map_err(state)?;
        log.check_end(machine.last_applied())?;
        let founds = first_start::check(&dir, log.is_new())
            .map_err(state)?
            .ok_or_else(|| StartError::Wiped { dir: dir.clone() })?;
        let mut config = raft_config(&settings);
        config.snapshot_policy = openraft::SnapshotPolicy::LogsSinceLast(SNAPSHOT_EVERY);
        config.max_in_snapshot_log_to_keep = ENTRIES_KEPT;
        let incarnation = self.lives.fetch_add(1, Ordering::Relaxed) + 1;
        let failure = watch::Sender::new(None);
        let (succession, effects) =
            succeed(&settings, &dir, incarnation, &log, &machine, failure.clone())?;
        let lookout = Lookout::open(settings.raft_id, incarnation, &log, &succession)?;
        let context = NodeContext::new(settings, keys, machine, succession, lookout, net::dial);
        let context = Arc::new(context);
        let ground = Ground { context, log, tokens, founds, config, effects, failure };
        let any = IpAddr::V4(Ipv4Addr::UNSPECIFIED);
        let listener = turmoil::net::TcpListener::bind((any, PORT)).await.map_err(state)?;
        let beat = |_: &NodeContext, changes| {
            *self.changes.lock().unwrap() = Some(changes);
            Ok(Heartbeats::simulated(self.peers.subscribe()))
        };
        Ok(Handle(Arc::new(stand_up(ground, beat, net::incoming(listener)).await?)))
    }
}

/// Runs a node from its start to its end. It writes continuously, and the founder admits new nodes.
pub(super) async fn live(
    world: Arc<World>,
    number: u8,
    seed: u64,
    admit: Vec<u8>,
) -> Result<(), Box<dyn std::error::Error>> {
    let node = world.node(number);
    tokio::spawn(Arc::clone(&node.clock).turn());
    let handle = node.begin(seed).await?;
    *node.life.lock().unwrap() = Some(handle.clone());
    world.note(&format!("n{number} is up"));
    if number == 1 {
        for other in admit {
            if handle.state().borrow().members.contains_key(&name(other)) {
                continue;
            }
            handle.leadership().wait_for(|l| l.me_leader).await?;
            let raft_id =
                handle.add_member(&name(other), &address(other), world.role(other)).await?;
            world.admitted.lock().unwrap().insert(other, raft_id);
            handle.leadership().wait_for(|l| l.voters.contains(&name(other))).await?;
        }
    }
    let (mut dice, mut count) = (Dice(mixed(seed ^ 1)), 0_u64);
    let mut failure = handle.failure();
    loop {
        tokio::time::sleep(Duration::from_millis(10 + dice.below(60))).await;
        if let Some(why) = failure.borrow_and_update().clone() {
            return Err(format!("consensus of n{number} has stopped: {why}").into());
        }
        if !*world.writing.lock().unwrap() || world.role(number).is_witness() {
            continue;
        }
        count += 1;
        let key = format!("{number}-{seed}-{count}");
        let attrs = vec![(key.clone(), Some("x".to_owned()))];
        let command = Command::SetAttrs { node: name(1), session: None, attrs };
        if let Ok(Outcome::Done { .. }) = handle.propose(command).await {
            world.note(&format!("n{number} has {key}"));
            world.acknowledged.lock().unwrap().push(key);
        }
    }
}
