//! Starts the parts of a node's membership in the required order.

use crate::authority::leadership::{self, Leadership};
use crate::authority::membership_tasks;
use crate::authority::proposer::Proposer;
use crate::authority::recovery;
use crate::authority::votes::{Counter, Votes};
use crate::consensus::log::{LogError, LogStore};
use crate::consensus::machine::Machine;
use crate::consensus::reversion::Lookout;
use crate::consensus::succession::{Begin, Succession};
use crate::consensus::{Peer, Raft, incarnation, voters_of};
use crate::handle::{Handle, Inner};
use crate::identity::tls::{DATA_KEY, Keys, METADATA_MAX, TlsError};
use crate::identity::token::{TokenError, Tokens};
use crate::lifecycle::admission::Admission;
use crate::lifecycle::relocation::Doors;
use crate::lifecycle::{ca, departure, first_start, merge, privacy};
use crate::orders::Inbox;
use crate::server::{self, JoinService, PeerService};
use crate::settings::Settings;
use crate::surrender::{self, Surrender};
use crate::takeover;
use crate::transport::heartbeat::{Change, Heartbeats, Setup};
use crate::transport::listen::{self, Ears, ListenError};
use crate::transport::node_context::NodeContext;
use crate::transport::raft_calls::{MESSAGE_MAX, Network};
use crm_core::store::LEVEL;
use crm_host::durable;
use crm_proto::pb;
use crm_quorum::takeover::Effect;
use futures::{Stream, StreamExt};
use openraft::async_runtime::WatchReceiver;
use std::collections::BTreeMap;
use std::io;
use std::net::UdpSocket;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use thiserror::Error;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{mpsc, watch};
use tonic::service::interceptor::InterceptedService;
use tonic::transport::server::{Connected, TcpConnectInfo};

/// Maximum number of log entries in one call. It is low because an entry may contain a large CIB.
const PAYLOAD_ENTRIES: u64 = 64;
/// Maximum size of a join request in bytes. Anybody may send one.
const JOIN_MAX: usize = 64 << 10;
/// Number of threads for consensus, which are separate from the daemon's. With one thread, an idle
/// node would use a sixth less CPU time, but commit a third fewer changes per second.
const WORKERS: usize = 2;

/// Why a node's membership did not start.
#[derive(Debug, Error)]
pub enum StartError {
    /// A key file cannot be used.
    #[error(transparent)]
    Keys(#[from] TlsError),
    /// The raft log cannot be used.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The list of join tokens cannot be used.
    #[error(transparent)]
    Tokens(#[from] TokenError),
    /// The replicated state's file cannot be used.
    #[error("cannot read or write the state in `{dir}`")]
    State {
        /// The data directory.
        dir: PathBuf,
        /// Why.
        #[source]
        source: io::Error,
    },
    /// The log is empty although this node has been a member. It must not vote again under its old
    /// id, because its earlier votes are lost.
    #[error(
        "`{dir}` was emptied: this node has forgotten its votes; remove it from the cluster and join again"
    )]
    Wiped {
        /// The data directory.
        dir: PathBuf,
    },
    /// The others have removed this node.
    #[error(
        "{words}: its old membership is over; make a token on a member (`crm cluster token`) and run `crm cluster join` here"
    )]
    Departed {
        /// Their message.
        words: String,
    },
    /// This build is older than the cluster allows.
    #[error("{why}")]
    TooOld {
        /// The levels, and what to do.
        why: String,
    },
    /// The node has given up its history, but [`crate::settle`] has not moved the files away yet.
    #[error("`{dir}` holds a line that this node has given up")]
    GivenUp {
        /// The data directory.
        dir: PathBuf,
    },
    /// An address cannot be used.
    #[error(transparent)]
    Listen(#[from] ListenError),
    /// Raft did not start.
    #[error("consensus did not start: {why}")]
    Raft {
        /// Why.
        why: String,
    },
    /// Threads or TLS could not be set up.
    #[error("cannot set up {what}: {why}")]
    SetUp {
        /// What.
        what: &'static str,
        /// Why.
        why: String,
    },
}

/// Starts this node's membership: consensus, heartbeats and the services on the cluster port.
/// `run_dir` must be a directory that is empty after a reboot.
///
/// # Errors
/// When a file cannot be used, an address is taken, or the data directory belongs to another node.
pub async fn start(settings: Settings, run_dir: PathBuf) -> Result<Handle, StartError> {
    let set_up = set_up_error;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(WORKERS)
        .thread_name("crm-raft")
        .enable_all()
        .build()
        .map_err(set_up("threads"))?;
    let starting = runtime.spawn(begin(settings, run_dir));
    match starting.await {
        Ok(Ok(inner)) => {
            *inner.runtime.lock().unwrap_or_else(PoisonError::into_inner) = Some(runtime);
            Ok(Handle(Arc::new(inner)))
        }
        Ok(Err(error)) => {
            runtime.shutdown_background();
            Err(error)
        }
        Err(error) => {
            runtime.shutdown_background();
            Err(StartError::SetUp { what: "consensus", why: error.to_string() })
        }
    }
}

fn set_up_error(what: &'static str) -> impl Fn(io::Error) -> StartError {
    move |e| StartError::SetUp { what, why: e.to_string() }
}

/// Starts the membership on the consensus threads.
async fn begin(settings: Settings, run_dir: PathBuf) -> Result<Inner, StartError> {
    let dir = settings.data_dir.clone();
    let state = |source| StartError::State { dir: dir.clone(), source };
    if let Some(words) = departure::noted(&dir).map_err(state)? {
        departure::delete_keys(&dir, &settings.tls_dir).map_err(state)?;
        return Err(StartError::Departed { words });
    }
    let keys = Keys::load(&settings.tls_dir, &settings.cluster.uuid)?;
    let tokens = Tokens::open(&dir)?;
    privacy::close(&dir, &[&run_dir, &settings.tls_dir]).map_err(state)?;
    if settings.role.is_witness() {
        // Earlier versions gave it to every member.
        durable::remove(&dir.join(DATA_KEY)).map_err(state)?;
    }
    let surrender = surrender::noted(&dir).map_err(state)?;
    if surrender.as_ref().is_some_and(Surrender::is_over) {
        return Err(StartError::GivenUp { dir });
    }
    let identity = format!("{} of cluster {}", settings.raft_id, settings.cluster.uuid);
    let ears = Ears::open(&settings.addresses(), settings.listen).await?;
    let log = LogStore::open(&dir, &identity)?;
    // If the start fails, close the log's file before the error is returned.
    let (machine, founds, incarnation) = look_at(&dir, &log).inspect_err(|_| log.close())?;
    let dial = tonic::transport::Endpoint::connect_lazy;
    let failure = watch::Sender::new(None);
    let (succession, effects) =
        succeed(&settings, &run_dir, incarnation, &log, &machine, failure.clone())?;
    let lookout = Lookout::open(settings.raft_id, incarnation, &log, &succession)?;
    let context = Arc::new(NodeContext::new(settings, keys, machine, succession, lookout, dial));
    surrender.into_iter().for_each(|surrender| merge::take_up(&context, surrender));
    let listen = set_up_error("the cluster port");
    let (move_to, instead) = mpsc::unbounded_channel();
    let incoming = listen::incoming(ears.listeners().map_err(listen)?, instead);
    let incoming = Arc::clone(&context.strangers).watch(incoming);
    let config = raft_config(&context.settings);
    let ground = Ground { context, log, tokens, founds, config, effects, failure };
    let sockets = ears.sockets().map_err(set_up_error("the heartbeats' sockets"))?;
    let beat = |context: &NodeContext, changes| beat(context, incarnation, sockets, changes);
    let mut inner = stand_up(ground, beat, incoming).await?;
    inner.doors = Some(Doors::new(ears, move_to));
    Ok(inner)
}

/// Reads the state, whether this node founds the cluster, and the incarnation of this start. Checks
/// that the state fits the log.
fn look_at(dir: &Path, log: &LogStore) -> Result<(Machine, bool, u64), StartError> {
    let state = |source| StartError::State { dir: dir.to_owned(), source };
    let machine = Machine::open(dir).map_err(state)?;
    let old = machine.states().borrow().may_run(LEVEL);
    old.map_err(|why| StartError::TooOld { why })?;
    log.check_end(machine.last_applied())?;
    let founds = first_start::check(dir, log.is_new())
        .map_err(state)?
        .ok_or_else(|| StartError::Wiped { dir: dir.to_owned() })?;
    Ok((machine, founds, incarnation::next(dir).map_err(state)?))
}

/// What the start has read or created before consensus runs: keys, files and the state of the last
/// run.
pub(crate) struct Ground {
    pub(crate) context: Arc<NodeContext>,
    pub(crate) log: LogStore,
    pub(crate) tokens: Tokens,
    /// This node founds the cluster.
    pub(crate) founds: bool,
    pub(crate) config: openraft::Config,
    /// Actions that the takeover requests.
    pub(crate) effects: mpsc::UnboundedReceiver<Effect>,
    pub(crate) failure: watch::Sender<Option<String>>,
}

/// Starts all parts of the membership. `incoming` are the connections to the cluster port.
pub(crate) async fn stand_up<C>(
    ground: Ground,
    beat: impl FnOnce(&NodeContext, mpsc::UnboundedSender<Change>) -> Result<Heartbeats, StartError>,
    incoming: impl Stream<Item = io::Result<C>> + Send + 'static,
) -> Result<Inner, StartError>
where
    C: Connected<ConnectInfo = TcpConnectInfo> + AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    let Ground { context, log, tokens, founds, config, effects, failure: tell_failure } = ground;
    let failure = tell_failure.subscribe();
    log.report_to(&context.succession);
    context.machine.report_to(&context.succession);
    let dir = context.settings.data_dir.clone();
    let state = |source| StartError::State { dir: dir.clone(), source };
    let raft = new_raft(&context, config, log.clone()).await?;
    // Raft's metrics match its files only after it has started.
    raft.with_raft_state(|_| ()).await.map_err(|e| StartError::Raft { why: e.to_string() })?;
    // Read the members from the log now, before there is a leader.
    context.learn(&raft.metrics().borrow_watched().clone());
    if founds {
        found(&raft, &context).await?;
    }
    if !log.is_new() {
        first_start::done(&dir).map_err(state)?;
    }
    let (counter, votes) =
        Counter::open(Arc::clone(&context), tell_failure.clone()).map_err(state)?;
    let (acts, acted) = mpsc::unbounded_channel();
    let (changes, changed) = mpsc::unbounded_channel();
    let heartbeats = Arc::new(beat(&context, changes)?);
    context.heed(heartbeats.links());
    let proposer = Proposer { context: Arc::clone(&context), raft: raft.clone() };
    let admission = Arc::new(Admission { proposer: proposer.clone(), tokens });
    let (inbox, queues) = Inbox::open();
    let (tell_leadership, leadership) = watch::channel(Leadership::default());
    let stop = watch::Sender::new(false);
    let service = PeerService {
        proposer: proposer.clone(),
        inbox: inbox.clone(),
        admission: Arc::clone(&admission),
    };
    let serving = serve(
        Arc::clone(&context),
        incoming,
        service,
        JoinService { admission: Arc::clone(&admission) },
        stop.subscribe(),
    )?;
    let too_old = tell_failure.clone();
    let exchange = recovery::exchange(proposer.clone(), Arc::clone(&heartbeats), too_old.clone());
    let watching =
        leadership::watch_over(raft.clone(), Arc::clone(&context), tell_leadership, tell_failure);
    let mut tasks = vec![
        tokio::spawn(serving),
        tokio::spawn(watching),
        tokio::spawn(exchange),
        tokio::spawn(counter.count(Arc::clone(&heartbeats), acted)),
        tokio::spawn(membership_tasks::publish_own_facts(proposer.clone(), too_old)),
        tokio::spawn(membership_tasks::welcome(raft.clone(), Arc::clone(&context), changed)),
        tokio::spawn(takeover::carry_out(raft, context, effects)),
    ];
    tasks.extend(do_duties(&proposer, &heartbeats, &leadership, &votes));
    Ok(Inner {
        proposer,
        doors: None,
        admission,
        log,
        heartbeats,
        leadership,
        failure,
        votes,
        acts,
        inbox,
        queues,
        stop,
        runtime: Mutex::new(None),
        tasks: Mutex::new(tasks),
    })
}

/// Starts the permanent tasks of the leader and of every node.
fn do_duties(
    proposer: &Proposer,
    heartbeats: &Arc<Heartbeats>,
    leadership: &watch::Receiver<Leadership>,
    votes: &watch::Receiver<Option<Votes>>,
) -> [tokio::task::JoinHandle<()>; 6] {
    let (raft, context) = (&proposer.raft, &proposer.context);
    let every = Duration::from_millis(context.settings.profile.timing().raft_heartbeat_ms);
    let lead = (proposer.clone(), Arc::clone(heartbeats), leadership.clone(), votes.clone());
    [
        tokio::spawn(leadership::pulse(raft.clone(), every)),
        tokio::spawn(membership_tasks::lead(lead.0, lead.1, lead.2, lead.3)),
        tokio::spawn(membership_tasks::aim(
            raft.clone(),
            Arc::clone(context),
            Arc::clone(heartbeats),
        )),
        tokio::spawn(membership_tasks::reroute(
            raft.clone(),
            Arc::clone(context),
            heartbeats.links(),
        )),
        tokio::spawn(membership_tasks::seek(raft.clone(), Arc::clone(context))),
        tokio::spawn(ca::inherit(proposer.clone())),
    ]
}

/// Starts the takeover, which decides which node may continue alone, with its stored state.
pub(crate) fn succeed(
    settings: &Settings,
    run_dir: &Path,
    incarnation: u64,
    log: &LogStore,
    machine: &Machine,
    failure: watch::Sender<Option<String>>,
) -> Result<(Arc<Succession>, mpsc::UnboundedReceiver<Effect>), StartError> {
    let set_up = |why: String| StartError::SetUp { what: "the takeover", why };
    let mut logged = machine.generations();
    logged.extend(log.generations());
    let at = logged.last().map_or(0, |(at, _)| *at);
    let effective = log.last_membership().unwrap_or_else(|| machine.membership());
    let uuid = &settings.cluster.uuid;
    let begin = Begin {
        data_dir: &settings.data_dir,
        run_dir,
        raft_id: settings.raft_id,
        incarnation,
        cluster: uuid.parse().map_err(|e: crm_quorum::lineage::BadId| set_up(e.to_string()))?,
        effective: voters_of(&effective),
        logged: (logged.into_iter().map(|(_, g)| g).collect(), at),
        failure,
    };
    let (succession, effects) = Succession::open(begin).map_err(|e| set_up(e.to_string()))?;
    Ok((Arc::new(succession), effects))
}

/// Starts the heartbeats.
fn beat(
    context: &NodeContext,
    incarnation: u64,
    sockets: Vec<UdpSocket>,
    changes: mpsc::UnboundedSender<Change>,
) -> Result<Heartbeats, StartError> {
    let setup = Setup {
        raft_id: context.settings.raft_id,
        incarnation,
        timing: context.settings.profile.timing(),
        key: context.keys.heartbeat().clone(),
        sockets,
        realtime: context.settings.realtime,
    };
    Heartbeats::start(setup, changes)
        .map_err(|e| StartError::SetUp { what: "heartbeats", why: e.to_string() })
}

pub(crate) fn raft_config(settings: &Settings) -> openraft::Config {
    let timing = settings.profile.timing();
    let (mut least, mut most) = (timing.election_min_ms, timing.election_max_ms);
    if settings.role.is_witness() {
        // A witness waits longer than the nodes before it stands for election, because it would
        // hand over the leadership at once.
        (least, most) = (most, most + (most - least));
    }
    openraft::Config {
        cluster_name: settings.cluster.name.clone(),
        // This is not the interval of raft's heartbeats, which `leadership::pulse` sends. Raft's
        // clock ticks five times in this time on every node, and a call that a follower has not
        // answered after it is sent again.
        heartbeat_interval: 2 * timing.raft_heartbeat_ms,
        election_timeout_min: least,
        election_timeout_max: most,
        enable_pre_vote: Some(true),
        // A restarted leader must win an election first.
        enable_leader_restore: Some(false),
        // The leader stops counting the entries that a follower has lost, and sends them again.
        // That follower limits its own vote meanwhile (ADR-0031).
        allow_log_reversion: Some(true),
        max_payload_entries: PAYLOAD_ENTRIES,
        ..openraft::Config::default()
    }
}

async fn new_raft(
    context: &Arc<NodeContext>,
    config: openraft::Config,
    log: LogStore,
) -> Result<Raft, StartError> {
    let refused = |why: String| StartError::Raft { why };
    let may_elect = context.succession.brief().may_elect;
    let config = openraft::Config { enable_elect: may_elect, ..config };
    let config = config.validate().map_err(|e| refused(e.to_string()))?;
    let (network, machine) = (Network(Arc::clone(context)), context.machine.clone());
    let raft = Raft::new(context.settings.raft_id, Arc::new(config), network, log, machine)
        .await
        .map_err(|e| refused(e.to_string()))?;
    raft.runtime_config().heartbeat(false);
    Ok(raft)
}

/// Founds a cluster with this node as its only member.
async fn found(raft: &Raft, context: &NodeContext) -> Result<(), StartError> {
    let refused = |why: String| StartError::Raft { why };
    if raft.is_initialized().await.map_err(|e| refused(e.to_string()))? {
        return Ok(());
    }
    let settings = &context.settings;
    let me = Peer { name: settings.name.clone(), address: settings.address.clone() };
    raft.initialize(BTreeMap::from([(settings.raft_id, me)]))
        .await
        .map_err(|e| refused(e.to_string()))
}

fn serve<C>(
    context: Arc<NodeContext>,
    incoming: impl Stream<Item = io::Result<C>> + Send + 'static,
    peer: PeerService,
    join: JoinService,
    mut stop: watch::Receiver<bool>,
) -> Result<impl Future<Output = ()> + Send, StartError>
where
    C: Connected<ConnectInfo = TcpConnectInfo> + AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    let mut renewals = context.keys.renewals();
    let (peer, join) = (Arc::new(peer), Arc::new(join));
    let incoming = Arc::new(tokio::sync::Mutex::new(Box::pin(incoming)));
    let serving = move || {
        let judge = Arc::clone(&context);
        let router = tonic::transport::Server::builder()
            .tls_config(context.keys.server())
            .map_err(|e| StartError::SetUp { what: "TLS", why: format!("{e:?}") })?
            .http2_max_header_list_size(METADATA_MAX)
            .add_service(InterceptedService::new(
                pb::peer_server::PeerServer::from_arc(Arc::clone(&peer))
                    .max_decoding_message_size(MESSAGE_MAX)
                    .max_encoding_message_size(MESSAGE_MAX),
                move |call| server::identify(&judge, call),
            ))
            .add_service(
                pb::join_server::JoinServer::from_arc(Arc::clone(&join))
                    .max_decoding_message_size(JOIN_MAX),
            );
        let connections = futures::stream::unfold(Arc::clone(&incoming), |incoming| async move {
            let next = incoming.lock().await.next().await;
            next.map(|connection| (connection, incoming))
        });
        Ok::<_, StartError>(router.serve_with_incoming(connections))
    };
    let mut now = serving()?;
    Ok(async move {
        loop {
            let ended = tokio::select! {
                biased;
                _ = stop.wait_for(|stop| *stop) => return,
                Ok(()) = renewals.changed() => None,
                result = now => Some(result),
            };
            if let Some(Err(error)) = ended {
                tracing::error!(%error, "the cluster port is not served any more");
                return;
            }
            // New connections use the new certificate; open ones continue.
            now = match serving() {
                Ok(next) => next,
                Err(error) => {
                    tracing::error!(%error, "the cluster port is not served any more");
                    return;
                }
            };
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lifecycle::bootstrap::init;
    use crate::settings::Addresses;
    use crate::settings::Dirs;
    use crm_core::store::{Command, MemberRole};

    fn settings_in(root: &Path) -> Settings {
        let dirs = Dirs {
            settings: root.join("node.yaml"),
            data: root.join("data"),
            tls: root.join("tls"),
        };
        let probe = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = probe.local_addr().unwrap().to_string();
        drop(probe);
        let mut settings = init(&dirs, "lab", "n1", &address).unwrap();
        settings.realtime = false;
        settings
    }

    /// An operator's confirmation right after the start must find its node. The test uses one
    /// thread, so that work that the start does not wait for has not run when it returns.
    #[tokio::test(flavor = "current_thread")]
    async fn members_are_known_when_the_start_returns() {
        let dir = tempfile::tempdir().unwrap();
        let settings = settings_in(dir.path());
        let handle = start(settings.clone(), dir.path().to_owned()).await.unwrap();
        handle.leadership().wait_for(|l| l.me_leader).await.unwrap();
        let added = handle.add_member("n2", "127.0.0.2:1", MemberRole::Node).await;
        let raft_id = added.unwrap();
        handle.shutdown().await;
        let again = Handle(Arc::new(begin(settings, dir.path().to_owned()).await.unwrap()));
        assert_eq!(again.0.proposer.context.raft_id_of("n2"), Some(raft_id));
        again.shutdown().await;
    }

    /// The other members use raft's membership to reach this node before they have the state.
    #[tokio::test(flavor = "multi_thread")]
    async fn rafts_own_membership_follows_a_node_that_moves() {
        let dir = tempfile::tempdir().unwrap();
        let settings = settings_in(dir.path());
        let (file, first) = (dir.path().join("node.yaml"), settings.address.clone());
        let handle = start(settings, dir.path().to_owned()).await.unwrap();
        handle.state().wait_for(|s| s.members.contains_key("n1")).await.unwrap();
        let to = Addresses { address: first.replace("127.0.0.1", "127.0.0.2"), links: vec![first] };
        handle.relocate(to.clone(), &file).await.unwrap();
        let mut metrics = handle.0.proposer.raft.metrics();
        let followed = async {
            while metrics
                .borrow_watched()
                .membership_config
                .nodes()
                .all(|(_, p)| p.address != to.address)
            {
                metrics.changed().await.unwrap();
            }
        };
        tokio::time::timeout(Duration::from_secs(10), followed).await.unwrap();
        handle.shutdown().await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn storage_failure_stops_consensus_and_is_reported() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path();
        let settings = settings_in(root);
        let handle = start(settings, root.to_owned()).await.unwrap();
        handle.leadership().wait_for(|l| l.me_leader).await.unwrap();
        handle.0.log.close();
        let command = Command::SetAttrs { node: "n1".into(), session: None, attrs: Vec::new() };
        handle.propose(command).await.unwrap_err();
        let mut failure = handle.failure();
        let told = failure.wait_for(Option::is_some);
        tokio::time::timeout(Duration::from_secs(10), told).await.unwrap().unwrap();
        // Leadership depends on raft's metrics, which may change a moment later than the failure.
        let mut leadership = handle.leadership();
        let lost = leadership.wait_for(|l| !l.quorate);
        tokio::time::timeout(Duration::from_secs(10), lost).await.unwrap().unwrap();
        handle.shutdown().await;
    }
}
