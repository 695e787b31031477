//! The context that all parts of a node's membership share: settings, keys, the list of members,
//! and the channels to them.

use crate::consensus::machine::Machine;
use crate::consensus::reversion::Lookout;
use crate::consensus::succession::Succession;
use crate::consensus::{Metrics, Peer, Types, position_of};
use crate::identity::tls::Keys;
use crate::settings::{Addresses, Seat, Settings};
use crate::surrender::Surrender;
use crate::transport::heartbeat::Links;
use crate::transport::route::{self, Path};
use crate::transport::strangers::Strangers;
use crm_core::store::Certificate;
use crm_quorum::reversion::{Candidacy, Recovery, Support};
use openraft::raft::VoteRequest;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::transport::{Channel, Endpoint};

/// The last call from a leader that raft accepted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LeaderSign {
    pub(crate) raft_id: u64,
    pub(crate) term: u64,
    pub(crate) at: Instant,
    /// The leader reported that it has a quorum.
    pub(crate) quorate: bool,
}

/// How far the clean stop of this node is (ADR-0033).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stop {
    /// It does not stop.
    Running,
    /// It is ready to give up its vote.
    Announced,
    /// The others no longer need its vote.
    Released,
}

/// Opens a connection to an endpoint, over the real network or over a simulated one.
pub(crate) type Dial = fn(&Endpoint) -> Channel;

/// The open channels and the selected links.
#[derive(Debug, Default)]
struct Lines {
    /// Channels by raft id and link, each with the peer's name and address for which it was made.
    channels: BTreeMap<(u64, usize), (String, String, Channel)>,
    routes: BTreeMap<u64, Route>,
}

/// The link selected for calls to a peer.
#[derive(Debug, Default)]
struct Route {
    link: usize,
    /// When a call on each link last failed.
    failures: BTreeMap<usize, std::time::Instant>,
}

/// The shared context of one node.
#[derive(Debug)]
pub(crate) struct NodeContext {
    pub(crate) settings: Settings,
    pub(crate) keys: Keys,
    pub(crate) machine: Machine,
    pub(crate) succession: Arc<Succession>,
    pub(crate) lookout: Lookout,
    pub(crate) leader_sign: watch::Sender<Option<LeaderSign>>,
    /// This node is the leader, and a quorum answered within the lease.
    pub(crate) leading: AtomicBool,
    /// When the leadership was last evaluated.
    pub(crate) judged: Mutex<Instant>,
    /// The others have removed this node; their message.
    pub(crate) expelled: watch::Sender<Option<String>>,
    /// Set while this node gives up its history after a divergence (ADR-0016).
    pub(crate) surrender: watch::Sender<Option<Surrender>>,
    pub(crate) stop: watch::Sender<Stop>,
    /// The connections to the cluster port that have not identified themselves.
    pub(crate) strangers: Arc<Strangers>,
    /// Raft's membership after its last change.
    roster: Mutex<BTreeMap<u64, Peer>>,
    voters: Mutex<BTreeSet<u64>>,
    lines: Mutex<Lines>,
    /// Addresses on which this node listens.
    own: Mutex<Addresses>,
    /// Locked while this node's addresses change. They are not reported to the cluster meanwhile.
    pub(crate) moving: tokio::sync::Mutex<()>,
    /// State of the links, set when the heartbeats start.
    links: OnceLock<watch::Receiver<Links>>,
    dial: Dial,
    /// Runtime of the consensus threads. The channels' tasks always run there, whichever thread
    /// opens a channel.
    threads: tokio::runtime::Handle,
}

impl NodeContext {
    /// Creates the context. Must run on the consensus threads.
    pub(crate) fn new(
        settings: Settings,
        keys: Keys,
        machine: Machine,
        succession: Arc<Succession>,
        lookout: Lookout,
        dial: Dial,
    ) -> Self {
        Self {
            dial,
            threads: tokio::runtime::Handle::current(),
            own: Mutex::new(settings.addresses()),
            moving: tokio::sync::Mutex::new(()),
            links: OnceLock::new(),
            settings,
            keys,
            machine,
            succession,
            lookout,
            voters: Mutex::default(),
            leader_sign: watch::Sender::new(None),
            leading: AtomicBool::new(false),
            judged: Mutex::new(Instant::now()),
            expelled: watch::Sender::new(None),
            surrender: watch::Sender::new(None),
            stop: watch::Sender::new(Stop::Running),
            strangers: Arc::default(),
            roster: Mutex::new(BTreeMap::new()),
            lines: Mutex::default(),
        }
    }

    pub(crate) fn is_leading(&self) -> bool {
        self.leading.load(Ordering::Acquire)
    }

    /// Checks whether a member, which may be this one, is a witness that may change nothing.
    pub(crate) fn is_restricted(&self, raft_id: u64) -> bool {
        let states = self.machine.states();
        states.borrow().members.values().any(|m| m.raft_id == raft_id && m.restricted)
    }

    /// Returns the certificate that this node uses now.
    pub(crate) fn certificate(&self) -> Certificate {
        let signs = self.settings.tls_dir.join(crate::identity::tls::CA_KEY).exists();
        Certificate { fingerprint: self.keys.fingerprint(), signs }
    }

    /// Updates the list of members from raft's metrics.
    pub(crate) fn learn(&self, metrics: &Metrics) {
        let nodes = metrics.membership_config.nodes();
        *self.roster.lock().unwrap_or_else(PoisonError::into_inner) =
            nodes.map(|(id, peer)| (*id, peer.clone())).collect();
        *self.voters.lock().unwrap_or_else(PoisonError::into_inner) =
            metrics.membership_config.voter_ids().collect();
    }

    /// Returns the voters of raft's membership.
    pub(crate) fn voters(&self) -> BTreeSet<u64> {
        self.voters.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Checks whether a member's log went back and has not caught up. Such a member cannot take
    /// over the leadership, and would only end its leader's term.
    pub(crate) fn is_behind(&self, name: &str) -> bool {
        let recovery = self.raft_id_of(name).and_then(|id| self.lookout.core().recovery(id));
        recovery == Some(Recovery::Behind)
    }

    /// Decides whether this node may vote for a candidate, which may be itself (ADR-0031).
    pub(crate) fn support(&self, request: &VoteRequest<Types>) -> Support {
        let (candidate, term) = (request.vote.leader_id.voted_for, request.vote.leader_id.term);
        let asks = Candidacy { candidate, term, last: request.last_log_id.map(position_of) };
        let voters = self.voters();
        self.lookout.core().support(asks, &voters)
    }

    /// Returns all nodes that may call this one, by raft id: raft's membership or, until this node
    /// is in it, also the members known when it joined.
    pub(crate) fn members(&self) -> BTreeMap<u64, Peer> {
        let roster = self.roster.lock().unwrap_or_else(PoisonError::into_inner).clone();
        if roster.contains_key(&self.settings.raft_id) {
            return self.with_evicted(roster);
        }
        let seats = self.settings.seats.iter();
        let mut members: BTreeMap<u64, Peer> = seats
            .map(|s| (s.raft_id, Peer { name: s.name.clone(), address: s.address.clone() }))
            .collect();
        members.extend(roster);
        members
    }

    /// Adds the members of the cluster that are missing in raft's membership because the others
    /// continued without them.
    fn with_evicted(&self, mut roster: BTreeMap<u64, Peer>) -> BTreeMap<u64, Peer> {
        let names: BTreeSet<String> = roster.values().map(|peer| peer.name.clone()).collect();
        let state = self.machine.states().borrow().clone();
        for (name, member) in state.members.iter().filter(|(name, _)| !names.contains(*name)) {
            let peer = Peer { name: name.clone(), address: member.address.clone() };
            roster.insert(member.raft_id, peer);
        }
        roster
    }

    /// Returns the raft id of a member: the newest one, if a node that joined again still has its
    /// old one too.
    pub(crate) fn raft_id_of(&self, name: &str) -> Option<u64> {
        self.members().into_iter().rev().find(|(_, peer)| peer.name == name).map(|(id, _)| id)
    }

    /// Returns the name of a member.
    pub(crate) fn name_of(&self, raft_id: u64) -> Option<String> {
        self.members().remove(&raft_id).map(|peer| peer.name)
    }

    /// Returns the name of a member for messages, or its raft id if it is no longer a member.
    pub(crate) fn called(&self, raft_id: u64) -> String {
        self.name_of(raft_id).unwrap_or_else(|| format!("raft id {raft_id}"))
    }

    /// Returns the addresses of a member from the replicated state or, if it is not there yet, from
    /// the time when this node joined.
    pub(crate) fn places(&self, raft_id: u64, peer: &Peer) -> Addresses {
        let state = self.machine.states().borrow().clone();
        if let Some(member) = state.members.get(&peer.name).filter(|m| m.raft_id == raft_id) {
            return Addresses { address: member.address.clone(), links: member.links.clone() };
        }
        let known = |seat: &&Seat| seat.raft_id == raft_id && seat.address == peer.address;
        let seat = self.settings.seats.iter().find(known);
        seat.map_or_else(|| Addresses::from(&peer.address), Seat::addresses)
    }

    /// Returns the addresses on which this node listens.
    pub(crate) fn own(&self) -> Addresses {
        self.own.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Records the new addresses on which this node listens.
    pub(crate) fn moved(&self, to: Addresses) {
        *self.own.lock().unwrap_or_else(PoisonError::into_inner) = to;
    }

    /// Returns whether this node's addresses are being changed.
    pub(crate) fn is_moving(&self) -> bool {
        self.moving.try_lock().is_err()
    }

    /// Uses the heartbeats' view of the links to select the link for calls.
    pub(crate) fn heed(&self, links: watch::Receiver<Links>) {
        if self.links.set(links).is_err() {
            tracing::error!("the heartbeats were started twice");
        }
    }

    fn lines(&self) -> std::sync::MutexGuard<'_, Lines> {
        self.lines.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the channel to a peer over the selected link.
    pub(crate) fn channel(
        &self,
        raft_id: u64,
        peer: &Peer,
    ) -> Result<Channel, tonic::transport::Error> {
        self.line(raft_id, peer).map(|(channel, _)| channel)
    }

    /// Returns the channel to a peer and its link. The channel is created at first use and after a
    /// change of the address.
    pub(crate) fn line(
        &self,
        raft_id: u64,
        peer: &Peer,
    ) -> Result<(Channel, usize), tonic::transport::Error> {
        let places = self.places(raft_id, peer);
        let mut lines = self.lines();
        let link = self.choose(&mut lines, raft_id, &peer.name, &places);
        let address = places.all().nth(link).unwrap_or(&places.address);
        if let Some((name, known, channel)) = lines.channels.get(&(raft_id, link))
            && (name, known) == (&peer.name, address)
        {
            return Ok((channel.clone(), link));
        }
        let _inside = self.threads.enter();
        let channel =
            (self.dial)(&self.keys.endpoint(&peer.name, address, &self.machine.states())?);
        let kept = (peer.name.clone(), address.clone(), channel.clone());
        lines.channels.insert((raft_id, link), kept);
        Ok((channel, link))
    }

    /// Returns the link that a call to a peer uses now.
    pub(crate) fn link_in_use(&self, raft_id: u64, peer: &Peer) -> usize {
        let places = self.places(raft_id, peer);
        self.choose(&mut self.lines(), raft_id, &peer.name, &places)
    }

    fn choose(&self, lines: &mut Lines, raft_id: u64, name: &str, places: &Addresses) -> usize {
        let both = places.all().count().min(self.own().all().count());
        let route = lines.routes.entry(raft_id).or_default();
        if both < 2 {
            route.link = 0;
            return 0;
        }
        let seen = self.links.get().and_then(|links| links.borrow().get(name).cloned());
        let path = |link: usize| {
            let seen = seen.as_ref().and_then(|seen| seen.get(link));
            Path {
                up: seen.filter(|seen| seen.up).map(|seen| seen.since),
                answered: seen.and_then(|seen| seen.answered),
                failed: route.failures.get(&link).copied(),
            }
        };
        let paths: Vec<Path> = (0..both).map(path).collect();
        let settle = Duration::from_millis(self.settings.profile.timing().dead_after_ms) * 2;
        let link = route::choose(std::time::Instant::now(), &paths, route.link, settle);
        if link != route.link {
            tracing::info!(peer = name, link, before = route.link, "calls go over another link");
            route.link = link;
        }
        link
    }

    /// Records that a call on a link failed or was not answered in time. Other links are preferred
    /// until a newer heartbeat has got through.
    pub(crate) fn call_failed(&self, raft_id: u64, link: usize) {
        let mut lines = self.lines();
        let route = lines.routes.entry(raft_id).or_default();
        route.failures.insert(link, std::time::Instant::now());
    }

    /// Waits until a link is down while another link to the peer is up. The caller then stops
    /// waiting for answers on the failed link.
    pub(crate) async fn cut(&self, name: &str, link: usize) {
        let cut = |links: &Links| {
            let seen = links.get(name).filter(|seen| seen.iter().any(|link| link.up));
            seen.and_then(|seen| seen.get(link)).is_some_and(|link| !link.up)
        };
        if let Some(mut links) = self.links.get().cloned()
            && links.wait_for(cut).await.is_ok()
        {
            return;
        }
        std::future::pending::<()>().await;
    }

    /// Closes the channels over links that are down, if the peer has another link that is up.
    /// Returns the raft ids of the peers whose calls used them.
    pub(crate) fn hang_up(&self, links: &Links) -> Vec<u64> {
        let mut lines = self.lines();
        let mut left = Vec::new();
        let Lines { channels, routes } = &mut *lines;
        channels.retain(|(raft_id, link), (name, _, _)| {
            let seen = links.get(name).filter(|seen| seen.iter().any(|link| link.up));
            let keep = seen.and_then(|seen| seen.get(*link)).is_none_or(|link| link.up);
            if !keep && routes.get(raft_id).is_some_and(|route| route.link == *link) {
                left.push(*raft_id);
            }
            keep
        });
        left
    }

    /// Closes all channels, so that new connections use this node's new certificate.
    pub(crate) fn drop_channels(&self) {
        self.lines().channels.clear();
    }

    /// Closes the channels to a peer. The next call opens a new connection.
    pub(crate) fn drop_channel(&self, raft_id: u64) {
        self.lines().channels.retain(|(id, _), _| *id != raft_id);
    }
}
