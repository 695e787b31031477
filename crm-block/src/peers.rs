//! Connections between replicas (ADR-0041). The node with the smaller name calls, and the other one
//! answers.
//!
//! All volumes of a lane share one session with each peer (`exchange.rs`). Its connections go to
//! the port of any of these volumes. A peer of an earlier build gets one connection for each
//! volume instead (`earlier.rs`).

use crate::loops::Lane;
use crate::store::Places;
use crate::volume::Volume;
use crm_host::lobby::Place;
use crm_proto::block::Members;
use doors::{Doors, Visitor};
use greeting::{Dial, Purpose};
use line::Line;
use order::{Order, Orders};
use roster::Roster;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};

mod auth;
mod calls;
mod doors;
mod earlier;
mod exchange;
mod greeting;
mod history;
pub(crate) mod line;
mod order;
mod path;
mod probe;
mod roster;
mod single;
mod tls;

/// The sessions of this node, and its listeners.
pub(crate) struct Peers {
    roster: Arc<Roster>,
    doors: Arc<Doors>,
    state: Mutex<State>,
    users: OnceLock<Users>,
}

/// Serves the user of a lease on a node, until its connection ends.
type Users = Box<dyn Fn(&str, Line) -> io::Result<()> + Send + Sync>;

#[derive(Default)]
struct State {
    /// By node and lane.
    exchanges: BTreeMap<(String, Lane), Orders>,
    unheard: BTreeSet<String>,
    /// Volumes with leases. They listen also without peers.
    leased: BTreeSet<String>,
}

impl Peers {
    pub(crate) fn new(places: Places) -> io::Result<Arc<Self>> {
        let (roster, doors) = (Arc::new(Roster::new(places)), Doors::new()?);
        let (state, users) = (Mutex::default(), OnceLock::new());
        let peers = Arc::new(Self { roster, doors: Arc::clone(&doors), state, users });
        let weak: Weak<Self> = Arc::downgrade(&peers);
        doors.open(move |visitor, place| {
            weak.upgrade().inspect(|peers| peers.answer(visitor, place));
        })?;
        Ok(peers)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the way to the session with a node, which starts if it is the first use.
    fn exchange(&self, node: &str, lane: Lane) -> io::Result<Orders> {
        let (mut state, key) = (self.lock(), (node.to_owned(), lane));
        if let Some(orders) = state.exchanges.get(&key) {
            return Ok(Arc::clone(orders));
        }
        let orders = exchange::start(node, lane, &self.roster)?;
        orders.post(Order::Unheard(state.unheard.contains(node)));
        state.exchanges.insert(key, Arc::clone(&orders));
        Ok(orders)
    }

    /// Listens for and connects to the peers of a volume that has come up or has changed.
    pub(crate) fn join(&self, volume: &Arc<Volume>) -> io::Result<()> {
        let spec = volume.spec();
        self.roster.add(volume);
        self.listen(volume)?;
        for replica in spec.replicas.iter().filter(|r| !r.node.is_empty() && r.node != spec.me) {
            self.exchange(&replica.node, Lane::of(&spec.name))?;
        }
        self.announce(&spec.name);
        Ok(())
    }

    fn listen(&self, volume: &Volume) -> io::Result<()> {
        let spec = volume.spec();
        let called = spec.replicas.len() > 1 || self.lock().leased.contains(&spec.name);
        let own = spec.replicas.iter().find(|replica| replica.node == spec.me);
        self.doors.listen(&spec.name, own.filter(|_| called))
    }

    /// Returns a volume that is up.
    pub(crate) fn volume(&self, name: &str) -> Option<Arc<Volume>> {
        self.roster.volume(name)
    }

    /// Sets who serves the users of leases. Only the first call counts.
    pub(crate) fn on_user(
        &self,
        serve: impl Fn(&str, Line) -> io::Result<()> + Send + Sync + 'static,
    ) {
        self.users.get_or_init(|| Box::new(serve));
    }

    /// Notes whether users of a lease may call for a volume.
    pub(crate) fn expect_users(&self, name: &str, expected: bool) -> io::Result<()> {
        let mut state = self.lock();
        state.leased.remove(name);
        state.leased.extend(expected.then(|| name.to_owned()));
        drop(state);
        self.volume(name).map_or(Ok(()), |volume| self.listen(&volume))
    }

    /// Connects to the server of a lease, on the first of its links that works.
    pub(crate) fn call_server(
        &self,
        me: &str,
        node: &str,
        addresses: &[String],
    ) -> io::Result<Line> {
        let mut last = io::Error::other("it has no address");
        for address in addresses {
            let (me, node, host) = (me.to_owned(), node.to_owned(), String::new());
            let (lane, addresses) = (Lane::numbered(0), vec![address.clone()]);
            let dial = Dial { me, node, lane, host, addresses, upgrade: false };
            last = match greeting::call(&self.roster, &dial, Purpose::User) {
                Ok(Some(greeted)) => return Line::new(greeted),
                Ok(None) => io::Error::other("it has hung up"),
                Err(error) => io::Error::other(error.to_string()),
            };
        }
        Err(last)
    }

    /// Ends the connection attempts of a volume that is down, and frees its ports.
    pub(crate) fn leave(&self, volume: &str) {
        self.roster.remove(volume);
        self.doors.release(volume);
        self.announce(volume);
    }

    fn announce(&self, volume: &str) {
        let state = self.lock();
        let of_its_lane = state.exchanges.iter().filter(|((_, lane), _)| *lane == Lane::of(volume));
        of_its_lane.for_each(|(_, orders)| orders.post(Order::Volume(volume.to_owned())));
    }

    /// Takes a new list of members. It counts at once, even if it cannot be stored.
    pub(crate) fn set_members(&self, members: Members) -> io::Result<()> {
        let stored = self.roster.set_members(members);
        self.lock().exchanges.values().for_each(|orders| orders.post(Order::Members));
        stored
    }

    /// Takes the nodes whose heartbeats have stopped.
    pub(crate) fn set_unheard(&self, nodes: Vec<String>) {
        let mut state = self.lock();
        state.unheard = nodes.into_iter().collect();
        for ((node, _), orders) in &state.exchanges {
            orders.post(Order::Unheard(state.unheard.contains(node)));
        }
    }

    /// Greets a caller, on a thread that may wait for it.
    fn answer(&self, visitor: Visitor, place: Place) {
        let Visitor { mut socket, host } = visitor;
        let outcome = greeting::purpose(&mut socket).and_then(|purpose| {
            let Some(purpose) = purpose else {
                return earlier::answer(&self.roster, socket, place);
            };
            let (from, lane, greeted) = greeting::answer(&self.roster, socket, host, purpose)?;
            drop(place);
            if purpose == Purpose::User {
                // The user reports why it is not served, and calls again.
                if let Some(Err(error)) =
                    self.users.get().map(|serve| serve(&from, Line::new(greeted)?))
                {
                    tracing::debug!(node = from, %error, "the connection of a user has ended");
                }
                return Ok(());
            }
            self.exchange(&from, lane)?.post(Order::Path(greeted));
            Ok(())
        });
        if let Err(error) = outcome {
            self.roster.log_stranger(&error.to_string());
        }
    }
}
