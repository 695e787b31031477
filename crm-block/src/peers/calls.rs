//! The calling side of a session: keeps a connection on each link that a volume needs, and a
//! channel for each volume.

use super::auth::AuthError;
use super::doors::host_of;
use super::greeting::{self, Dial};
use super::history::History;
use super::order::{Order, Orders};
use super::path::Path;
use super::roster::{Roster, Terms};
use crate::front::Buffer;
use crate::loops::Lane;
use crate::volume::Volume;
use crm_replica::Msg;
use crm_replica::session::{ChannelId, PathId, Session};
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

/// Shortest and longest pause between two attempts, in milliseconds.
const PAUSES: (u64, u64) = (50, 1000);
/// A connection that no volume needs is closed after this many milliseconds. Until then, the other
/// side has moved its messages to the new ones.
const LINGER_MS: u64 = 2000;

/// When something is tried next.
#[derive(Default)]
struct Retry {
    not_before: u64,
    pause: u64,
    /// When the running attempt began.
    running: Option<u64>,
}

impl Retry {
    /// Ends an attempt. One that has lasted was a success.
    fn end(&mut self, now: u64) {
        let lasted = self.running.take().is_some_and(|since| since + PAUSES.1 < now);
        self.pause = if lasted { PAUSES.0 } else { (self.pause * 2).clamp(PAUSES.0, PAUSES.1) };
        // Two sources of one target push each other out. If they always came back in the same
        // order, the same one would lose each time.
        let jitter = RandomState::new().hash_one(now) % (self.pause - PAUSES.0 + 1) / 2;
        self.not_before = (now + self.pause - jitter) / PAUSES.0 * PAUSES.0;
    }

    fn is_due(&self, now: u64) -> bool {
        self.running.is_none() && self.not_before <= now
    }
}

/// A volume that has to be connected.
struct Want {
    volume: Arc<Volume>,
    channel: Option<ChannelId>,
    retry: Retry,
}

/// The calls to one host.
#[derive(Default)]
struct Host {
    retry: Retry,
    count: usize,
    log: History,
}

pub(super) struct Calls {
    node: String,
    lane: Lane,
    roster: Arc<Roster>,
    orders: Orders,
    /// By the name of the volume.
    wants: BTreeMap<String, Want>,
    hosts: BTreeMap<String, Host>,
    /// The connections that were made from here, and since when nothing needs them.
    own: BTreeMap<PathId, Option<u64>>,
}

/// Returns the best connection to a host, and whether it is as the terms want it.
fn best(paths: &BTreeMap<PathId, Path>, host: &str, terms: &Terms) -> Option<(bool, PathId)> {
    let allowed = |path: &Path| path.host == host && (path.keys.is_some() || terms.allow_plain());
    let all = paths.iter().filter(|(_, path)| allowed(path));
    all.map(|(id, path)| (path.keys.as_ref() == terms.wanted(), *id)).max()
}

impl Calls {
    pub(super) fn new(node: &str, lane: Lane, roster: &Arc<Roster>, orders: &Orders) -> Self {
        let (node, roster, orders) = (node.to_owned(), Arc::clone(roster), Arc::clone(orders));
        let (wants, hosts, own) = Default::default();
        Self { node, lane, roster, orders, wants, hosts, own }
    }

    /// Follows a volume that has come up, has changed or is down. Returns its channel if that has
    /// to be closed.
    pub(super) fn follow(&mut self, name: &str) -> Option<ChannelId> {
        let calls = |volume: &Arc<Volume>| {
            let spec = volume.spec();
            spec.me < self.node && spec.replicas.iter().any(|replica| replica.node == self.node)
        };
        let Some(volume) = self.roster.volume(name).filter(calls) else {
            return self.wants.remove(name)?.channel;
        };
        self.hosts.values_mut().for_each(|host| host.retry.not_before = 0);
        if self.wants.get(name).is_some_and(|want| Arc::ptr_eq(&want.volume, &volume)) {
            return None;
        }
        let want = Want { volume, channel: None, retry: Retry::default() };
        self.wants.insert(name.to_owned(), want)?.channel
    }

    /// Returns the volume for which a channel was opened.
    pub(super) fn volume_of(&self, channel: ChannelId) -> Option<Arc<Volume>> {
        let want = self.wants.values().find(|want| want.channel == Some(channel))?;
        Some(Arc::clone(&want.volume))
    }

    pub(super) fn closed(&mut self, now: u64, channel: ChannelId) {
        if let Some(want) = self.wants.values_mut().find(|want| want.channel == Some(channel)) {
            want.channel = None;
            want.retry.end(now);
        }
    }

    /// Notes that the connection of a volume to an earlier build has ended.
    pub(super) fn released(&mut self, now: u64, volume: &str) {
        if let Some(want) = self.wants.get_mut(volume).filter(|want| want.channel.is_none()) {
            want.retry.end(now);
        }
    }

    /// Has everything that waits tried again now.
    pub(super) fn hurry(&mut self) {
        self.wants.values_mut().for_each(|want| want.retry.not_before = 0);
    }

    /// Notes the end of a call. `path` is its connection.
    pub(super) fn called(
        &mut self,
        now: u64,
        name: &str,
        outcome: Result<Option<PathId>, AuthError>,
    ) {
        let host = self.hosts.entry(name.to_owned()).or_default();
        host.retry.end(now);
        match outcome {
            Ok(Some(path)) => {
                host.log = History::default();
                self.own.insert(path, None);
            }
            Ok(None) => self.call_one_by_one(now),
            Err(error) if host.log.is_news(&error.to_string()) => {
                tracing::warn!(peer = self.node, host = name, why = %error, "no connection");
            }
            Err(_) => {}
        }
    }

    /// Connects the volumes to a peer of an earlier build.
    fn call_one_by_one(&mut self, now: u64) {
        for want in self.wants.values_mut().filter(|want| want.retry.is_due(now)) {
            let (roster, orders) = (Arc::clone(&self.roster), Arc::clone(&self.orders));
            let (volume, node) = (Arc::clone(&want.volume), self.node.clone());
            want.retry.running = Some(now);
            let started = crate::workers::run(move || {
                if !roster.keeps_out(&volume, &node)
                    && let Err(error) = super::earlier::call(&roster, &volume, &node)
                {
                    roster.log(&volume, &node, "no connection", &error.to_string());
                }
                orders.post(Order::Released(volume.name().to_owned()));
            });
            if let Err(error) = started {
                self.roster.log(&want.volume, &self.node, "no connection", &error.to_string());
                want.retry.end(now);
            }
        }
    }

    /// Opens and routes channels, and makes the calls that are due. Returns the connections to
    /// close, and when to look again.
    pub(super) fn review(
        &mut self,
        now: u64,
        session: &mut Session<Msg<Buffer>>,
        paths: &BTreeMap<PathId, Path>,
    ) -> (Vec<PathId>, Option<u64>) {
        let me = self
            .wants
            .values()
            .next()
            .map(|want| want.volume.spec().me.clone())
            .unwrap_or_default();
        let terms = self.roster.terms(&me, &self.node);
        let (mut needed, mut missing) = (BTreeSet::new(), BTreeMap::<String, Vec<String>>::new());
        // A volume that is connected to an earlier build needs nothing.
        for want in
            self.wants.values_mut().filter(|w| w.channel.is_some() || w.retry.running.is_none())
        {
            let (spec, mut route) = (want.volume.spec(), Vec::new());
            for address in
                spec.replicas.iter().filter(|r| r.node == self.node).flat_map(|r| r.addresses())
            {
                let found = best(paths, host_of(address), &terms);
                route.extend(found.map(|(_, path)| path));
                if found.is_none_or(|(fits, _)| !fits) {
                    missing.entry(host_of(address).to_owned()).or_default().push(address.clone());
                }
            }
            if let Some(channel) = want.channel {
                session.route(channel, &route);
                needed.extend(session.paths_of(channel));
            } else if want.retry.is_due(now) && !route.is_empty() {
                if self.roster.keeps_out(&want.volume, &self.node) {
                    want.retry.end(now);
                } else {
                    want.channel = session.open(now, &spec.name, want.volume.features(), &route);
                    want.retry.running = want.channel.map(|_| now);
                }
            }
            needed.extend(route);
        }
        self.hosts.retain(|name, host| {
            host.retry.running.is_some()
                || missing.contains_key(name)
                || best(paths, name, &terms).is_some()
        });
        let mut times = Vec::new();
        for (host, addresses) in missing {
            let upgrade = best(paths, &host, &terms).is_some();
            let dial = Dial {
                me: me.clone(),
                node: self.node.clone(),
                lane: self.lane,
                host,
                addresses,
                upgrade,
            };
            times.extend(self.dial(now, dial));
        }
        self.own.retain(|path, _| paths.contains_key(path));
        for (path, since) in &mut self.own {
            *since = (!needed.contains(path)).then(|| since.unwrap_or(now));
        }
        let ends = self.own.iter().filter_map(|(path, since)| Some((*path, (*since)? + LINGER_MS)));
        times.extend(ends.clone().map(|(_, at)| at));
        times.extend(self.wants.values().map(|want| want.retry.not_before));
        (
            ends.filter(|(_, at)| *at <= now).map(|(path, _)| path).collect(),
            times.into_iter().filter(|at| *at > now).min(),
        )
    }

    /// Makes a call if it is due. Returns when it will be, if not.
    fn dial(&mut self, now: u64, mut dial: Dial) -> Option<u64> {
        let host = self.hosts.entry(dial.host.clone()).or_default();
        if !host.retry.is_due(now) {
            return Some(host.retry.not_before);
        }
        dial.addresses.sort();
        dial.addresses.dedup();
        // A firewall may drop the calls to some of the ports.
        let first = host.count % dial.addresses.len();
        dial.addresses.rotate_left(first);
        (host.count, host.retry.running) = (host.count + 1, Some(now));
        let (roster, orders, name) =
            (Arc::clone(&self.roster), Arc::clone(&self.orders), dial.host.clone());
        let call = move || {
            orders.post(Order::Called(
                dial.host.clone(),
                greeting::call(&roster, &dial, greeting::Purpose::Session),
            ));
        };
        if let Err(error) = crate::workers::run(call) {
            self.orders.post(Order::Called(name, Err(error.into())));
        }
        None
    }
}
