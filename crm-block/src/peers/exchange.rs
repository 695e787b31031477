//! The session with one peer, on the event loop of its lane. [`crm_replica::session`] has the
//! rules. This joins its paths to connections, and its channels to volumes.

use super::calls::Calls;
use super::doors::host_of;
use super::greeting::Greeted;
use super::order::{Line, Order, Orders};
use super::path::Path;
use super::roster::{Ending, Roster, replica_of};
use crate::carrier::wire_bytes;
use crate::front::Buffer;
use crate::loops::{self, Lane, Mailbox, Next, Source, Why};
use crate::volume::Volume;
use crate::volume::links::Ticket;
use crm_proto::block::{LinkStatus, ReplicaSpec};
use crm_replica::Msg;
use crm_replica::session::{ChannelId, End, Item, Note, Packet, PathId, Session, TICK_MS};
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Instant;

/// A connection with a certificate that was replaced is closed after this many milliseconds. The
/// caller has made a new one long before, unless the peer is not who it was.
const REVOKED_MS: u64 = 30_000;

/// A channel that its volume uses.
struct Served {
    volume: Arc<Volume>,
    ticket: Ticket,
    line: Arc<Line>,
    began: Instant,
}

struct Exchange {
    node: String,
    /// The name of this node, once there has been a connection.
    me: String,
    roster: Arc<Roster>,
    orders: Orders,
    taken: Vec<Order>,
    session: Session<Msg<Buffer>>,
    paths: BTreeMap<PathId, Path>,
    last_path: u32,
    /// Why the last connection has ended.
    last_error: String,
    /// When the connections with a replaced certificate are closed.
    revoked: BTreeMap<PathId, u64>,
    channels: BTreeMap<ChannelId, Served>,
    calls: Calls,
    /// The time of this turn.
    now: u64,
    next_tick: u64,
    /// When calls, routes and links are looked at again; 0 = something has changed.
    review: Option<u64>,
}

/// Starts the session with a node.
pub(super) fn start(node: &str, lane: Lane, roster: &Arc<Roster>) -> io::Result<Orders> {
    let orders = Mailbox::new(lane)?;
    orders.handle.start(Exchange {
        node: node.to_owned(),
        me: String::new(),
        roster: Arc::clone(roster),
        orders: Arc::clone(&orders),
        taken: Vec::new(),
        session: Session::new(crate::store::random()?),
        paths: BTreeMap::new(),
        last_path: 0,
        last_error: String::new(),
        revoked: BTreeMap::new(),
        channels: BTreeMap::new(),
        calls: Calls::new(node, lane, roster, &orders),
        now: 0,
        next_tick: 0,
        review: None,
    });
    Ok(orders)
}

impl Source for Exchange {
    fn run(&mut self, why: Why) -> Next {
        self.now = loops::now();
        if let Why::Ready(path) = why {
            self.read(PathId(path));
            // What there is to send leaves at the end of the turn, with what the volumes add.
            self.orders.handle.wake();
        } else {
            self.work();
        }
        let tick = (!self.paths.is_empty()).then_some(self.next_tick);
        tick.into_iter().chain(self.review).min().map_or(Next::Nothing, Next::Time)
    }
}

impl Exchange {
    fn work(&mut self) {
        let mut taken = std::mem::take(&mut self.taken);
        self.orders.take(&mut taken);
        taken.drain(..).for_each(|order| self.obey(order));
        self.taken = taken;
        if self.now >= self.next_tick {
            self.next_tick = loops::about(self.now + TICK_MS);
            // If this process has stood still, what has arrived meanwhile must count first.
            self.paths.keys().copied().collect::<Vec<_>>().into_iter().for_each(|id| self.read(id));
            self.session.tick(self.now);
            self.hear();
        }
        if self.review.is_some_and(|at| at <= self.now) {
            self.look_over();
        }
        self.transmit();
    }

    fn obey(&mut self, order: Order) {
        match order {
            Order::Send(channel, msg) => {
                let bytes = wire_bytes(&msg);
                return self.session.send(channel, msg, bytes);
            }
            Order::Close(channel) => self.close(channel),
            Order::Path(greeted) => {
                if let Err(error) = self.add_path(greeted) {
                    self.roster.log_stranger(&error.to_string());
                }
            }
            Order::Called(host, outcome) => {
                let added = outcome
                    .and_then(|greeted| Ok(greeted.map(|g| self.add_path(g)).transpose()?));
                self.calls.called(self.now, &host, added);
            }
            Order::Released(volume) => self.calls.released(self.now, &volume),
            Order::Volume(volume) => {
                self.calls.follow(&volume).into_iter().for_each(|channel| self.close(channel));
                if self.roster.expected(&volume, &self.node).is_some() {
                    self.session.invite();
                }
            }
            Order::Members => self.calls.hurry(),
            Order::Unheard(unheard) => self.session.set_unheard(unheard),
        }
        self.review = Some(0);
    }

    // ---- paths

    fn add_path(&mut self, greeted: Greeted) -> io::Result<PathId> {
        self.me.clone_from(&greeted.me);
        self.last_path = self.last_path.wrapping_add(1);
        let id = PathId(self.last_path);
        self.paths.insert(id, Path::new(id, &self.orders.handle, greeted)?);
        self.session.add_path(self.now, id);
        // TLS may have read beyond the greeting.
        self.read(id);
        Ok(id)
    }

    fn end_path(&mut self, id: PathId, why: &str) {
        let Some(path) = self.paths.remove(&id) else { return };
        if self
            .channels
            .keys()
            .any(|channel| self.session.paths_of(*channel).any(|used| used == id))
        {
            tracing::info!(peer = self.node, host = path.far_end(), why, "a link has ended");
        }
        why.clone_into(&mut self.last_error);
        self.review = Some(0);
        self.session.end_path(self.now, id);
        self.hear();
    }

    fn read(&mut self, id: PathId) {
        let Some(path) = self.paths.get_mut(&id) else { return };
        let (session, now, review) = (&mut self.session, self.now, &mut self.review);
        let outcome = path.read(|frame| {
            let bytes = match &frame.packet {
                Packet::Item { item: Item::Message(msg), .. } => wire_bytes(msg),
                Packet::Route { .. } => {
                    *review = Some(0);
                    0
                }
                _ => 0,
            };
            session.receive(now, id, frame, bytes);
        });
        self.hear();
        match outcome {
            Ok(true) => self.session.heard(now, id),
            Ok(false) => {}
            Err(error) => self.end_path(id, &error.to_string()),
        }
    }

    fn transmit(&mut self) {
        loop {
            while let Some((id, frame)) = self.session.poll(self.now) {
                let Some(path) = self.paths.get_mut(&id) else { continue };
                path.push(&frame);
                self.session.set_full(id, path.is_full());
            }
            let (mut again, mut failed) = (false, Vec::new());
            for (id, path) in &mut self.paths {
                let was_full = path.is_full();
                failed.extend(path.flush().err().map(|error| (*id, error)));
                self.session.set_full(*id, path.is_full());
                again |= was_full && !path.is_full();
            }
            if !again && failed.is_empty() {
                return;
            }
            failed.into_iter().for_each(|(id, error)| self.end_path(id, &error.to_string()));
        }
    }

    /// Closes the connections that must not or need not stay, and brings calls and links up to
    /// date.
    fn look_over(&mut self) {
        let terms = self.roster.terms(&self.me, &self.node);
        let known = terms.keys.as_ref().map(|keys| &keys.theirs);
        let replaced =
            |path: &Path| path.keys.as_ref().is_some_and(|keys| Some(&keys.theirs) != known);
        let until = |id: &PathId| self.revoked.get(id).copied().unwrap_or(self.now + REVOKED_MS);
        self.revoked = self
            .paths
            .iter()
            .filter(|(_, path)| replaced(path))
            .map(|(id, _)| (*id, until(id)))
            .collect();
        for id in self.paths.keys().copied().collect::<Vec<_>>() {
            if terms.barred {
                self.end_path(id, "the peer is not a member of the cluster any more");
            } else if self.revoked.get(&id).is_some_and(|at| *at <= self.now) {
                self.end_path(id, "the certificate of the peer has been replaced");
            }
        }
        let (unused, next) = self.calls.review(self.now, &mut self.session, &self.paths);
        self.review = next.into_iter().chain(self.revoked.values().copied()).min();
        unused.into_iter().for_each(|id| self.end_path(id, "no volume needs it"));
        for (channel, served) in &self.channels {
            if served.line.set_links(&self.links(*channel, &served.volume)) {
                served.volume.report();
            }
        }
    }

    /// Returns the state of the links that a volume should use, and of those that it uses instead.
    fn links(&self, channel: ChannelId, volume: &Volume) -> Vec<LinkStatus> {
        let spec = volume.spec();
        let hosts = |node: &str| -> Vec<&str> {
            let replica = spec.replicas.iter().filter(|replica| replica.node == node);
            replica.flat_map(ReplicaSpec::addresses).map(|address| host_of(address)).collect()
        };
        let (theirs, called) = (hosts(&self.node), hosts(spec.me.as_str().max(&self.node)));
        let used: Vec<&Path> =
            self.session.paths_of(channel).filter_map(|id| self.paths.get(&id)).collect();
        let state = |host: String, path: Option<&&Path>| LinkStatus {
            host,
            up: path.is_some(),
            encrypted: path.is_some_and(|path| path.keys.is_some()),
        };
        let chosen = called.iter().enumerate().map(|(at, host)| {
            let far = theirs.get(at).or_else(|| theirs.last()).unwrap_or(host);
            state((*far).to_owned(), used.iter().find(|path| path.host == *host))
        });
        let others = used.iter().filter(|path| !called.contains(&path.host.as_str()));
        chosen.chain(others.map(|path| state(path.far_end(), Some(path)))).collect()
    }

    // ---- channels

    fn hear(&mut self) {
        while let Some(note) = self.session.note() {
            match note {
                Note::Message(channel, msg) => {
                    if let Some(served) = self.channels.get(&channel) {
                        served.volume.receive(served.ticket, msg);
                    }
                    continue;
                }
                Note::Asked { channel, path, volume, features } => {
                    self.asked(channel, path, &volume, features);
                }
                Note::Opened { channel, features } => match self.calls.volume_of(channel) {
                    Some(volume) => self.serve(channel, volume, features),
                    None => self.close(channel),
                },
                Note::Closed(channel, End::Silent) => self.forget(channel, Ending::Silent),
                Note::Closed(channel, End::Broken) => {
                    self.forget(channel, Ending::Lost(self.last_error.clone()));
                }
                Note::Closed(channel, End::ByPeer) => {
                    self.forget(channel, Ending::Lost("closed by the peer".to_owned()));
                }
                Note::Silent(id) => {
                    if let Some(path) = self.paths.remove(&id) {
                        tracing::info!(
                            peer = self.node,
                            host = path.far_end(),
                            "a link has fallen silent"
                        );
                    }
                }
                Note::Invited => self.calls.hurry(),
            }
            self.review = Some(0);
        }
    }

    fn asked(&mut self, channel: ChannelId, path: PathId, name: &str, features: u32) {
        let encrypted = self.paths.get(&path).is_some_and(|path| path.keys.is_some());
        let allowed = encrypted || self.roster.terms(&self.me, &self.node).allow_plain();
        // The caller has given up the channel before this one, maybe for a silence that has not
        // lasted long enough here.
        let silent = |(id, served): (&ChannelId, &Served)| {
            (served.volume.name() == name && self.session.stands(self.now, *id)).then_some(*id)
        };
        if allowed && let Some(earlier) = self.channels.iter().find_map(silent) {
            self.session.close(self.now, earlier);
            self.forget(earlier, Ending::Silent);
        }
        match self.roster.expected(name, &self.node) {
            Some(volume) if allowed && !self.roster.keeps_out(&volume, &self.node) => {
                self.session.accept(channel, volume.features());
                self.serve(channel, volume, features);
            }
            Some(_) | None => self.close(channel),
        }
    }

    fn serve(&mut self, channel: ChannelId, volume: Arc<Volume>, features: u32) {
        let line = Line::new(&self.orders, channel, self.links(channel, &volume));
        let connect = |peer| volume.connect(peer, features, Arc::clone(&line) as _);
        match replica_of(&volume, &self.node).and_then(connect) {
            Some(ticket) => {
                self.channels
                    .insert(channel, Served { volume, ticket, line, began: Instant::now() });
            }
            None => self.close(channel),
        }
    }

    fn close(&mut self, channel: ChannelId) {
        self.session.close(self.now, channel);
        self.forget(channel, Ending::Here);
    }

    fn forget(&mut self, channel: ChannelId, ending: Ending) {
        self.calls.closed(self.now, channel);
        if let Some(Served { volume, ticket, began, line: _ }) = self.channels.remove(&channel) {
            volume.disconnect(ticket);
            self.roster.ended(&volume, &self.node, began.elapsed(), ending);
        }
    }
}
