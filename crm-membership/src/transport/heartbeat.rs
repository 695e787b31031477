//! Sends and receives heartbeats in a dedicated thread: it sends a datagram to every peer in each
//! interval and passes the received ones to the failure detector. The thread never waits for the
//! async runtime, for the disk, or for a lock that is held during I/O.
//!
//! Each link has its own socket: link i of this node sends to link i of the peer. A heartbeat
//! counts only if it arrives on the link that its signed content names.

pub(crate) mod packet;
mod sockets;

use self::packet::Packet;
use self::sockets::Sockets;
use crate::sys;
use crm_quorum::{Beat, Detector, Heard, LinkChange, Timing};
use ring::hmac;
use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, watch};

/// Maximum number of datagrams that are still read after the end of an interval. The limit keeps a
/// flood of datagrams from delaying our own heartbeats.
const LEFT_OVER_MAX: usize = 1024;

/// State of a peer, according to its heartbeats.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct PeerHealth {
    /// A heartbeat arrived within the dead interval.
    pub alive: bool,
    /// Session of the peer's daemon; 0 = none heard yet, or the daemon has none yet.
    pub session: u64,
    /// When the peer's last heartbeat arrived.
    pub last_seen: Option<Instant>,
    /// When we sent the newest heartbeat that the peer has received. The peer considers us alive
    /// until the dead interval after that time.
    pub heard_us: Option<Instant>,
}

/// State of a link to a peer, according to the heartbeats on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LinkSeen {
    /// Heartbeats arrive in both directions.
    pub up: bool,
    /// When `up` last changed.
    pub since: Instant,
    /// When the last heartbeat arrived on this link.
    pub last_seen: Option<Instant>,
    /// When we sent the newest heartbeat that the peer has received on this link.
    pub answered: Option<Instant>,
    /// Smoothed round-trip time.
    pub rtt: Option<Duration>,
}

/// The links to each peer, by peer name, in link order.
pub(crate) type Links = BTreeMap<String, Vec<LinkSeen>>;

/// The latest vote message of each live peer, by name. Peers that send none are missing.
pub(crate) type Payloads = BTreeMap<String, Arc<[u8]>>;

/// Where to send a peer's heartbeats: one address per link, `None` if its name could not be
/// resolved.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Target {
    pub(crate) name: String,
    pub(crate) raft_id: u64,
    pub(crate) addresses: Vec<Option<SocketAddr>>,
}

/// A peer returned or died.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Change {
    Returned { name: String, incarnation: u64 },
    Died(String),
}

/// What the thread needs to start.
pub(crate) struct Setup {
    pub(crate) raft_id: u64,
    pub(crate) incarnation: u64,
    pub(crate) timing: Timing,
    pub(crate) key: hmac::Key,
    /// One socket per link of this node, in link order.
    pub(crate) sockets: Vec<UdpSocket>,
    pub(crate) realtime: bool,
}

/// Data that the thread shares with [`Heartbeats`].
#[derive(Debug, Default)]
struct Shared {
    session: AtomicU64,
    stop: AtomicBool,
    targets: Mutex<Vec<Target>>,
    /// New sockets that the thread shall use from the next interval on.
    sockets: Mutex<Option<Vec<UdpSocket>>>,
    /// This node's vote message for service quorum.
    payload: Mutex<Arc<[u8]>>,
}

/// Controls the heartbeat thread and publishes its results.
#[derive(Debug)]
pub(crate) struct Heartbeats {
    shared: Arc<Shared>,
    peers: watch::Receiver<BTreeMap<String, PeerHealth>>,
    links: watch::Receiver<Links>,
    payloads: watch::Receiver<Payloads>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl Heartbeats {
    /// Starts the thread. It reports returned and dead peers to `changes`.
    pub(crate) fn start(setup: Setup, changes: mpsc::UnboundedSender<Change>) -> io::Result<Self> {
        let shared = Arc::new(Shared::default());
        let (peers_tx, peers) = watch::channel(BTreeMap::new());
        let (links_tx, links) = watch::channel(BTreeMap::new());
        let (payloads_tx, payloads) = watch::channel(Payloads::new());
        let mut setup = setup;
        let mut pulse = Pulse {
            began: Instant::now(),
            seq: 0,
            detector: Detector::new(setup.timing),
            sockets: Sockets::new(std::mem::take(&mut setup.sockets))?,
            targets: Vec::new(),
            heard_us: BTreeMap::new(),
            wires: BTreeMap::new(),
            setup,
            shared: Arc::clone(&shared),
            peers_tx,
            links_tx,
            payloads_tx,
            received: Payloads::new(),
            payload: Arc::default(),
            changes,
        };
        let thread = std::thread::Builder::new()
            .name("crm-heartbeat".to_owned())
            .spawn(move || pulse.run())?;
        Ok(Self { shared, peers, links, payloads, thread: Mutex::new(Some(thread)) })
    }

    /// Creates a value without a thread, for simulations: the caller provides the peers' state.
    #[cfg(test)]
    pub(crate) fn simulated(peers: watch::Receiver<BTreeMap<String, PeerHealth>>) -> Self {
        let (links, payloads) = (watch::channel(Links::new()).1, watch::channel(Payloads::new()).1);
        Self {
            shared: Arc::new(Shared::default()),
            peers,
            links,
            payloads,
            thread: Mutex::new(None),
        }
    }

    pub(crate) fn peers(&self) -> watch::Receiver<BTreeMap<String, PeerHealth>> {
        self.peers.clone()
    }

    pub(crate) fn links(&self) -> watch::Receiver<Links> {
        self.links.clone()
    }

    pub(crate) fn payloads(&self) -> watch::Receiver<Payloads> {
        self.payloads.clone()
    }

    /// Sends this vote message with every heartbeat from the next interval on.
    pub(crate) fn set_payload(&self, payload: Arc<[u8]>) {
        *self.shared.payload.lock().unwrap_or_else(PoisonError::into_inner) = payload;
    }

    /// Uses these sockets, one per link, from the next interval on.
    pub(crate) fn adopt(&self, sockets: Vec<UdpSocket>) {
        *self.shared.sockets.lock().unwrap_or_else(PoisonError::into_inner) = Some(sockets);
    }

    /// Sends heartbeats to these peers from the next interval on.
    pub(crate) fn aim(&self, targets: Vec<Target>) {
        *self.shared.targets.lock().unwrap_or_else(PoisonError::into_inner) = targets;
    }

    pub(crate) fn set_session(&self, session: u64) {
        self.shared.session.store(session, Ordering::Release);
    }

    /// Tells the thread to end, without waiting for it.
    pub(crate) fn fall_silent(&self) {
        self.shared.stop.store(true, Ordering::Release);
    }

    /// Ends the thread and waits for it, at most one interval.
    pub(crate) fn stop(&self) {
        self.fall_silent();
        let thread = self.thread.lock().unwrap_or_else(PoisonError::into_inner).take();
        if thread.is_some_and(|thread| thread.join().is_err()) {
            tracing::error!("the heartbeat thread panicked");
        }
    }
}

/// What the thread stores about a link to a peer, in addition to the detector.
#[derive(Debug, Clone, Copy)]
struct Wire {
    /// The newest heartbeat received on the link: incarnation, sequence, arrival time (our clock,
    /// microseconds).
    came: Option<(u64, u64, u64)>,
    /// Sequence of our newest heartbeat that the peer has received on this link; 0 = none.
    answered_us: u64,
    /// Whether the link was up at the last tick.
    up: bool,
    since: Instant,
}

impl Wire {
    fn new() -> Self {
        Self { came: None, answered_us: 0, up: false, since: Instant::now() }
    }
}

/// The thread's own state.
struct Pulse {
    setup: Setup,
    began: Instant,
    seq: u64,
    detector: Detector,
    sockets: Sockets,
    targets: Vec<Target>,
    /// Sequence of our newest heartbeat that each peer has received on any link.
    heard_us: BTreeMap<String, u64>,
    /// The links of each peer.
    wires: BTreeMap<String, Vec<Wire>>,
    shared: Arc<Shared>,
    peers_tx: watch::Sender<BTreeMap<String, PeerHealth>>,
    links_tx: watch::Sender<Links>,
    payloads_tx: watch::Sender<Payloads>,
    /// Vote message in each peer's newest heartbeat.
    received: Payloads,
    payload: Arc<[u8]>,
    changes: mpsc::UnboundedSender<Change>,
}

impl Pulse {
    fn run(&mut self) {
        if self.setup.realtime {
            if let Err(error) = sys::run_in_real_time() {
                tracing::warn!(%error, "no real-time priority for heartbeats: a busy node may look dead");
            }
            if let Err(error) = sys::lock_memory() {
                tracing::warn!(%error, "cannot lock memory: a swapping node may look dead");
            }
        }
        let interval = Duration::from_millis(self.setup.timing.interval_ms);
        let mut next = Instant::now();
        while !self.shared.stop.load(Ordering::Acquire) {
            self.retarget();
            self.send_all();
            next = (next + interval).max(Instant::now());
            self.listen_until(next);
            self.tick();
        }
        // Send a changed vote message once more: it can say that this node leaves.
        let sent = Arc::clone(&self.payload);
        self.retarget();
        if self.payload != sent {
            self.send_all();
        }
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    fn now_us(&self) -> u64 {
        u64::try_from(self.began.elapsed().as_micros()).unwrap_or(u64::MAX)
    }

    fn retarget(&mut self) {
        let sockets = self.shared.sockets.lock().unwrap_or_else(PoisonError::into_inner).take();
        let rebound = sockets.is_some();
        match sockets.map(Sockets::new).transpose() {
            Ok(Some(sockets)) => self.sockets = sockets,
            Ok(None) => {}
            Err(error) => tracing::error!(%error, "the new heartbeat sockets cannot be used"),
        }
        self.payload =
            Arc::clone(&self.shared.payload.lock().unwrap_or_else(PoisonError::into_inner));
        let wanted = self.shared.targets.lock().unwrap_or_else(PoisonError::into_inner).clone();
        if rebound || wanted != self.targets {
            let both = |t: &Target| (t.name.clone(), t.addresses.len().min(self.sockets.len()));
            let counts: BTreeMap<String, usize> = wanted.iter().map(both).collect();
            self.detector.watch(&counts);
            self.wires.retain(|name, _| counts.contains_key(name));
            for (name, count) in counts {
                self.wires.entry(name).or_default().resize_with(count, Wire::new);
            }
            self.targets = wanted;
            self.publish();
        }
    }

    fn send_all(&mut self) {
        for index in 0..self.targets.len() {
            let links = self.targets.get(index).map_or(0, |target| target.addresses.len());
            for link in 0..links.min(self.sockets.len()) {
                self.send(index, link);
            }
        }
    }

    fn send(&mut self, index: usize, link: usize) {
        let now_us = self.now_us();
        let Some(target) = self.targets.get(index) else { return };
        let Some(Some(address)) = target.addresses.get(link) else { return };
        let Ok(number) = u8::try_from(link) else { return };
        self.seq = (self.seq + 1).max(now_us);
        let echo = self.detector.incarnation_of(&target.name);
        let wire = self.wires.get(&target.name).and_then(|wires| wires.get(link));
        let came = wire.and_then(|wire| wire.came).filter(|(incarnation, ..)| *incarnation == echo);
        let packet = Packet {
            link: number,
            from: self.setup.raft_id,
            to: target.raft_id,
            incarnation: self.setup.incarnation,
            seq: self.seq,
            echo,
            session: self.shared.session.load(Ordering::Acquire),
            heard: self.detector.newest_of(&target.name),
            link_heard: came.map_or(0, |(_, seq, _)| seq),
            link_held_us: came.map_or(0, |(_, _, at_us)| now_us.saturating_sub(at_us)),
        };
        let sealed = packet.seal(&self.setup.key, &self.payload);
        // A failed send (no route, peer's port closed) needs no handling: the peer's missing
        // heartbeats will show the problem.
        if let Err(error) = self.sockets.send(link, &sealed, *address) {
            tracing::trace!(%error, peer = target.name, link, "heartbeat not sent");
        }
    }

    /// Receives heartbeats until `until`, then those that are already waiting.
    fn listen_until(&mut self, until: Instant) {
        let mut buffer = [0_u8; packet::LENGTH + packet::WORD_MAX + 1];
        let mut left_over = LEFT_OVER_MAX;
        self.sockets.begin();
        loop {
            let left = until.saturating_duration_since(Instant::now());
            let ready = self.sockets.ready(left);
            for link in &ready {
                if let Some(length) = self.sockets.receive(*link, &mut buffer) {
                    self.take_in(*link, buffer.get(..length).unwrap_or(&[]));
                }
            }
            if left.is_zero() {
                left_over = left_over.saturating_sub(ready.len());
                if ready.is_empty() || left_over == 0 {
                    return;
                }
            }
        }
    }

    fn take_in(&mut self, link: usize, datagram: &[u8]) {
        let Some((packet, payload)) = Packet::open(datagram, &self.setup.key) else {
            tracing::trace!("datagram without a valid seal ignored");
            return;
        };
        if packet.to != self.setup.raft_id {
            return;
        }
        if usize::from(packet.link) != link {
            tracing::debug!(
                from = packet.from,
                said = packet.link,
                link,
                "heartbeat of another link ignored"
            );
            return;
        }
        let Some(index) = self.targets.iter().position(|t| t.raft_id == packet.from) else {
            return;
        };
        let Some(name) = self.targets.get(index).map(|t| t.name.clone()) else { return };
        let (beat, before) = (self.meaning_of(&packet), self.detector.incarnation_of(&name));
        let heard = self.detector.heard(self.now_ms(), &name, link, beat);
        if matches!(heard, Heard::Returned | Heard::Fresh) {
            let newest = self.heard_us.entry(name.clone()).or_default();
            *newest = packet.heard.max(*newest);
            if self.received.get(&name).is_none_or(|known| **known != *payload) {
                self.received.insert(name.clone(), Arc::from(payload));
            }
        }
        if matches!(heard, Heard::Returned | Heard::Fresh | Heard::Overtaken) {
            let now_us = self.now_us();
            if let Some(wire) = self.wires.get_mut(&name).and_then(|wires| wires.get_mut(link)) {
                wire.came = Some((packet.incarnation, packet.seq, now_us));
                wire.answered_us = packet.link_heard.max(wire.answered_us);
            }
        }
        match heard {
            Heard::Returned => {
                tracing::info!(peer = name, session = beat.session, "heartbeats are back");
                self.publish();
                self.report(Change::Returned { name, incarnation: beat.incarnation });
            }
            Heard::Fresh => self.publish(),
            Heard::Stranger => {
                if before != beat.incarnation {
                    self.send(index, link);
                }
            }
            Heard::Overtaken => {}
            Heard::Replayed | Heard::Unknown => {
                tracing::debug!(peer = name, link, seq = beat.seq, "old heartbeat ignored");
            }
        }
    }

    /// Translates a packet for the detector. `link_heard` is a sequence of our own, which is a time
    /// of our own clock, so it is only compared with that clock.
    fn meaning_of(&self, packet: &Packet) -> Beat {
        let knows_us = packet.echo == self.setup.incarnation;
        let answer = Some(packet.link_heard).filter(|sent| knows_us && *sent > 0);
        let age_us = answer.map(|sent| self.now_us().saturating_sub(sent));
        let limit_us = self.setup.timing.link_down_ms.saturating_mul(1000);
        Beat {
            incarnation: packet.incarnation,
            seq: packet.seq,
            knows_us,
            session: packet.session,
            hears_us: age_us.is_some_and(|age| age < limit_us),
            rtt_us: age_us.map(|age| age.saturating_sub(packet.link_held_us)),
        }
    }

    fn tick(&mut self) {
        let tick = self.detector.tick(self.now_ms());
        if tick.stalled {
            tracing::warn!("this node was paused: it considers no peer dead in this round");
        }
        for change in &tick.links {
            self.note(change);
        }
        if !tick.died.is_empty() || !tick.links.is_empty() {
            self.publish();
        }
        for name in tick.late {
            tracing::warn!(peer = name, "no heartbeats for three quarters of the limit");
        }
        for name in tick.died {
            tracing::warn!(peer = name, "heartbeats stopped: node is considered dead");
            self.report(Change::Died(name));
        }
    }

    fn note(&mut self, LinkChange { peer, link, up }: &LinkChange) {
        if *up {
            tracing::info!(peer, link, "link is up");
        } else {
            tracing::warn!(peer, link, "link is down");
        }
        if let Some(wire) = self.wires.get_mut(peer).and_then(|wires| wires.get_mut(*link)) {
            (wire.up, wire.since) = (*up, Instant::now());
        }
    }

    fn report(&self, change: Change) {
        if self.changes.send(change).is_err() {
            tracing::debug!("the listener for peer changes has ended");
        }
    }

    /// Returns when we sent the heartbeat with this sequence.
    fn sent_at(&self, seq: u64) -> Option<Instant> {
        (seq > 0).then(|| self.began.checked_add(Duration::from_micros(seq))).flatten()
    }

    /// Publishes the current state. Wakes the watchers only if more than the times of the last
    /// heartbeats changed.
    fn publish(&self) {
        let heard_at = |ms: u64| self.began + Duration::from_millis(ms);
        let view: BTreeMap<String, PeerHealth> = self
            .detector
            .peers()
            .map(|(name, health)| {
                let health = PeerHealth {
                    alive: health.alive,
                    session: health.session,
                    last_seen: health.heard_ms.map(heard_at),
                    heard_us: self.heard_us.get(name).and_then(|seq| self.sent_at(*seq)),
                };
                (name.to_owned(), health)
            })
            .collect();
        let essence = |view: &BTreeMap<String, PeerHealth>| -> Vec<(String, bool, u64)> {
            view.iter().map(|(n, h)| (n.clone(), h.alive, h.session)).collect()
        };
        self.peers_tx.send_if_modified(|shown| {
            let news = essence(shown) != essence(&view);
            *shown = view;
            news
        });
        let links: Links =
            self.wires.iter().map(|(name, wires)| (name.clone(), self.seen(name, wires))).collect();
        let ups = |links: &Links| -> Vec<Vec<bool>> {
            links.values().map(|all| all.iter().map(|link| link.up).collect()).collect()
        };
        self.links_tx.send_if_modified(|shown| {
            let news = !shown.keys().eq(links.keys()) || ups(shown) != ups(&links);
            *shown = links;
            news
        });
        let lives = |name: &String| self.detector.peers().any(|(n, h)| n == name && h.alive);
        let current =
            self.received.iter().filter(|(name, payload)| !payload.is_empty() && lives(name));
        let payloads: Payloads =
            current.map(|(name, payload)| (name.clone(), Arc::clone(payload))).collect();
        self.payloads_tx.send_if_modified(|shown| {
            let news = *shown != payloads;
            *shown = payloads;
            news
        });
    }

    fn seen(&self, name: &str, wires: &[Wire]) -> Vec<LinkSeen> {
        let both = wires.iter().zip(self.detector.links(name));
        both.map(|(wire, health)| LinkSeen {
            up: wire.up,
            since: wire.since,
            last_seen: health.heard_ms.map(|ms| self.began + Duration::from_millis(ms)),
            answered: self.sent_at(wire.answered_us),
            rtt: health.rtt_us.map(Duration::from_micros),
        })
        .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(byte: u8) -> hmac::Key {
        hmac::Key::new(hmac::HMAC_SHA256, &[byte; 32])
    }

    /// A simulated peer with two links that talks to the real thread. It claims to answer each
    /// heartbeat without delay.
    struct Hand {
        sockets: [UdpSocket; 2],
        to: [SocketAddr; 2],
    }

    /// Fields of a packet that a test sets, besides link and sequence.
    #[derive(Clone, Copy, Default)]
    struct Words {
        echo: u64,
        heard: u64,
        link_heard: u64,
    }

    impl Hand {
        fn packet(link: u8, seq: u64, words: Words) -> Packet {
            let Words { echo, heard, link_heard } = words;
            let (from, to, incarnation, session, link_held_us) = (2, 1, 7, 5, 0);
            Packet {
                link,
                from,
                to,
                incarnation,
                seq,
                echo,
                session,
                heard,
                link_heard,
                link_held_us,
            }
        }

        /// Sends a heartbeat on the link that it names, and returns the datagram.
        fn say(&self, link: usize, seq: u64, words: Words) -> Vec<u8> {
            let sealed = Self::packet(u8::try_from(link).unwrap(), seq, words).seal(&key(1), &[]);
            self.play(link, &sealed);
            sealed
        }

        fn play(&self, link: usize, sealed: &[u8]) {
            self.sockets[link].send_to(sealed, self.to[link]).unwrap();
        }

        /// Returns the newest heartbeat on a link; waits if there is none.
        fn hear(&self, link: usize) -> Packet {
            let mut buffer = [0; packet::LENGTH];
            let socket = &self.sockets[link];
            socket.recv(&mut buffer).unwrap();
            socket.set_nonblocking(true).unwrap();
            while socket.recv(&mut buffer).is_ok() {}
            socket.set_nonblocking(false).unwrap();
            Packet::open(&buffer, &key(1)).unwrap().0
        }

        /// Answers the next heartbeat on a link.
        fn answer(&self, link: usize, seq: u64) {
            let ours = self.hear(link).seq;
            self.say(link, seq, Words { echo: 1000, heard: ours, link_heard: ours });
        }
    }

    fn stand() -> (Heartbeats, Hand, mpsc::UnboundedReceiver<Change>) {
        let open = || UdpSocket::bind("127.0.0.1:0").unwrap();
        let (sockets, ours) = ([open(), open()], [open(), open()]);
        for socket in &sockets {
            socket.set_read_timeout(Some(Duration::from_secs(5))).unwrap();
        }
        let hand = Hand { sockets, to: ours.each_ref().map(|s| s.local_addr().unwrap()) };
        let (changes, changed) = mpsc::unbounded_channel();
        let setup = Setup {
            raft_id: 1,
            incarnation: 1000,
            timing: crm_quorum::Failover::Fast.timing(),
            key: key(1),
            sockets: ours.into(),
            realtime: true,
        };
        let beats = Heartbeats::start(setup, changes).unwrap();
        let addresses = hand.sockets.iter().map(|s| s.local_addr().ok()).collect();
        beats.aim(vec![Target { name: "b".into(), raft_id: 2, addresses }]);
        (beats, hand, changed)
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn peer_lives_by_answers_and_a_recording_does_not_keep_it_alive() {
        let (beats, hand, mut changed) = stand();
        assert_eq!(hand.hear(0).incarnation, 1000);
        // A heartbeat without the echo of the thread's incarnation is answered, but does not make
        // the peer alive.
        hand.say(0, 1, Words::default());
        while hand.hear(0).echo != 7 {}
        assert!(!beats.peers().borrow()["b"].alive);
        // The time of the last received heartbeat comes from our own clock.
        let (before, ours) = (Instant::now(), hand.hear(0));
        let recording = hand.say(0, 2, Words { echo: 1000, heard: ours.seq, link_heard: 0 });
        assert_eq!(
            changed.recv().await,
            Some(Change::Returned { name: "b".into(), incarnation: 7 })
        );
        let sent = beats.peers().borrow()["b"].heard_us.unwrap();
        assert!(sent <= Instant::now() && sent + Duration::from_secs(4) > before, "{sent:?}");
        // Replaying an old heartbeat on both links does not keep the peer alive.
        let player = tokio::spawn(async move {
            let mut pace = tokio::time::interval(Duration::from_millis(20));
            loop {
                pace.tick().await;
                hand.play(0, &recording);
                hand.play(1, &recording);
            }
        });
        assert_eq!(changed.recv().await, Some(Change::Died("b".into())));
        player.abort();
        beats.stop();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_link_lives_by_its_own_answers_and_the_peer_by_either() {
        let (beats, hand, mut changed) = stand();
        let mut links = beats.links();
        let mut seq = 0;
        let ups = |links: &Links| links["b"].iter().map(|link| link.up).collect::<Vec<bool>>();
        let mut both = |want: [bool; 2], talk: &mut dyn FnMut(u64)| {
            let until = Instant::now() + Duration::from_secs(5);
            while links.borrow_and_update().get("b").map(|_| ()).is_none()
                || ups(&links.borrow()) != want
            {
                assert!(Instant::now() < until, "{:?}", links.borrow());
                seq += 10;
                talk(seq);
            }
        };
        both([true, true], &mut |seq| {
            hand.answer(0, seq);
            hand.answer(1, seq + 1);
        });
        assert!(matches!(changed.try_recv(), Ok(Change::Returned { .. })));
        let seen = beats.links().borrow()["b"].clone();
        assert!(seen.iter().all(|link| link.rtt.is_some_and(|rtt| rtt < Duration::from_secs(1))));
        // Only the second link answers. Its datagrams are replayed on the first link, where they
        // must not count.
        both([false, true], &mut |seq| {
            hand.answer(1, seq);
            let ours = hand.hear(1).seq;
            let copy = hand.say(1, seq + 1, Words { echo: 1000, heard: ours, link_heard: ours });
            hand.play(0, &copy);
        });
        assert!(beats.peers().borrow()["b"].alive);
        assert!(changed.try_recv().is_err(), "a link's death is nobody's");
        // The first link works in one direction only: we receive from the peer, but it does not
        // receive from us.
        let mut beats_heard = 0;
        both([false, true], &mut |_| {});
        for seq in 1_000_000..1_000_010 {
            hand.say(0, 2 * seq, Words { echo: 1000, heard: 1, link_heard: 1 });
            hand.answer(1, 2 * seq + 1);
            beats_heard += usize::from(beats.links().borrow()["b"][0].up);
        }
        assert_eq!(beats_heard, 0, "a link that carries one way is up");
        both([true, true], &mut |seq| {
            hand.answer(0, 3_000_000 + seq);
            hand.answer(1, 3_000_001 + seq);
        });
        beats.stop();
    }
}
