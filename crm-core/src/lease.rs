//! Leases: who may read and write a volume that has clients, and which replica serves them
//! (ADR-0048). Each node works out the next lease from what it knows. The log takes it only if no
//! other one came first.
//!
//! What always holds:
//! - At most one user may write.
//! - A user that may have read while another one wrote never gets to write.
//! - A [`Pass`] that has ended never becomes valid again.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The users of a volume, and the replica that serves them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lease {
    /// It rises with each change.
    pub epoch: u64,
    /// The replica that is to be primary. There is none while nobody uses the volume.
    pub server: Option<Server>,
    /// The nodes that use the volume.
    pub users: BTreeMap<String, User>,
}

/// The replica that carries out the requests of all users.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Server {
    /// Its node.
    pub node: String,
    /// The epoch in which it was chosen.
    pub since: u64,
}

/// A node that uses a volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    /// The [`Wish::id`] that this answers.
    pub id: u64,
    /// The epoch in which it became a user.
    pub since: u64,
    /// What it may do.
    pub right: Right,
}

/// What a user may do.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Right {
    /// Read. Nobody has written since it began, so it may become the writer.
    Read,
    /// Read, while another node writes or has written. What it has cached may be out of date.
    Stale,
    /// Read and write.
    Write,
}

/// What the data plane of a node wants, from the first request to its device until that is closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Wish {
    /// A random number for this use of the device.
    pub id: u64,
    /// It wants to write.
    pub write: bool,
    /// The planner has chosen this node, so an earlier writer loses its right.
    pub forced: bool,
}

/// What a user shows to the server. Both must know the same one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pass {
    /// [`User::since`].
    pub user: u64,
    /// [`Server::since`].
    pub server: u64,
    /// The user may write.
    pub write: bool,
}

/// How well the replica on a node can serve.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fitness {
    /// There is none, or it may lack writes, or it reaches no majority.
    Unfit,
    /// It is primary and may go on, but would not be promoted.
    Tolerated,
    /// It may be promoted.
    Fit,
}

/// What a node knows of another one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Presence {
    /// The data planes are connected, or it is this node.
    Connected,
    /// It shows other signs of life.
    Alive,
    /// It shows none.
    Lost,
    /// Its services may start elsewhere.
    Gone,
}

impl Lease {
    /// Returns the node that may write.
    #[must_use]
    pub fn writer(&self) -> Option<&String> {
        self.users.iter().find(|(_, user)| user.right == Right::Write).map(|(node, _)| node)
    }

    /// Checks whether the replica on a node is to be primary.
    #[must_use]
    pub fn is_server(&self, node: &str) -> bool {
        self.server.as_ref().is_some_and(|server| server.node == node)
    }

    /// Returns the pass of a user, while there is a server.
    #[must_use]
    pub fn pass(&self, node: &str) -> Option<Pass> {
        let (user, server) = (self.users.get(node)?, self.server.as_ref()?);
        Some(Pass { user: user.since, server: server.since, write: user.right == Right::Write })
    }

    /// Returns the lease that node `me` proposes next, if this one has to change.
    #[must_use]
    pub fn next(
        &self,
        me: &str,
        wish: Option<Wish>,
        fitness: Fitness,
        presence: impl Fn(&str) -> Presence,
    ) -> Option<Self> {
        let mut next = Self { epoch: self.epoch + 1, ..self.clone() };
        // Only a server that lives can tell whether a user is still connected to it.
        let others = self.server.iter().filter(|server| server.node != me);
        let server = others.map(|server| presence(&server.node)).next();
        if server.is_none_or(|server| server >= Presence::Lost) {
            next.users.retain(|node, _| node == me || presence(node) != Presence::Gone);
        }
        next.follow(me, wish);
        // The writer saves a hop. The old server has to hear that, and must not be left behind.
        let pulls = server == Some(Presence::Connected) && next.writer().is_some_and(|w| w == me);
        let vacant = self.server.is_none() || server >= Some(Presence::Lost);
        if next.users.is_empty() || self.is_server(me) && fitness == Fitness::Unfit {
            next.server = None;
        } else if fitness == Fitness::Fit && (vacant || pulls) {
            next.server = Some(Server { node: me.to_owned(), since: next.epoch });
        }
        (next.server != self.server || next.users != self.users).then_some(next)
    }

    /// Gives a node what it wishes, as far as the other users allow.
    fn follow(&mut self, me: &str, wish: Option<Wish>) {
        let own = self.users.remove(me);
        let Some(Wish { id, write, forced }) = wish else { return };
        let own = own.filter(|user| user.id == id);
        let right = match (own.map(|user| user.right), write, self.writer().is_some()) {
            (Some(Right::Read), true, _) | (None, true, false) => Right::Write,
            (Some(right), ..) => right,
            (None, true, true) if forced => Right::Write,
            (None, true, true) => return,
            (None, false, true) => Right::Stale,
            (None, false, false) => Right::Read,
        };
        if right == Right::Write {
            self.users.retain(|_, user| user.right != Right::Write);
            self.users.values_mut().for_each(|user| user.right = Right::Stale);
        }
        let since = own.map_or(self.epoch, |user| user.since);
        self.users.insert(me.to_owned(), User { id, since, right });
    }
}

/// One use of a device, as its data plane follows it through the leases that it hears of. It may
/// miss some of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tenure {
    /// What it wants.
    pub wish: Wish,
    /// [`User::since`], from when it has been a user.
    since: Option<u64>,
}

/// Where a [`Tenure`] stands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Standing {
    /// The log has not answered its wish yet.
    Waits,
    /// It has what it wants.
    Granted,
    /// It wants to write, and another node has written since it began to read.
    Outdated,
    /// It was a user, and is none any more. What it has not written yet must never be written.
    Revoked,
}

impl Tenure {
    /// Begins one.
    #[must_use]
    pub const fn new(wish: Wish) -> Self {
        Self { wish, since: None }
    }

    /// Takes the newest lease.
    pub fn follow(&mut self, lease: &Lease, me: &str) -> Standing {
        let Some(user) = lease.users.get(me).filter(|user| user.id == self.wish.id) else {
            return if self.since.is_some() { Standing::Revoked } else { Standing::Waits };
        };
        self.wish.forced = false;
        match (user.right, self.wish.write) {
            _ if *self.since.get_or_insert(user.since) != user.since => Standing::Revoked,
            (Right::Stale, true) => Standing::Outdated,
            (Right::Read, true) => Standing::Waits,
            (Right::Write, _) | (Right::Read | Right::Stale, false) => Standing::Granted,
        }
    }

    /// Checks whether it has ever been a user.
    #[must_use]
    pub const fn has_begun(&self) -> bool {
        self.since.is_some()
    }
}

/// A volume with leases, as the data plane of a node that may use it needs it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attachment {
    /// The name of the volume.
    pub volume: String,
    /// Its first data generation, which tells it from an earlier one of that name.
    pub day0: u64,
    /// The name of this node.
    pub me: String,
    /// Its size.
    pub size_bytes: u64,
    /// The path of its device.
    pub device: String,
    /// Sectors have 512 bytes instead of 4096.
    pub small_sectors: bool,
    /// The device is always there, and its use asks for the lease.
    pub auto_promote: bool,
    /// `HOST:PORT` of each replica, by node.
    pub replicas: BTreeMap<String, Vec<String>>,
    /// The newest lease.
    pub lease: Lease,
}

/// What the data plane reports about an [`Attachment`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// The name of the volume.
    pub volume: String,
    /// As in the attachment.
    pub day0: u64,
    /// The epoch of the newest lease that it has stored.
    pub epoch: u64,
    /// A resource has started the volume on this node.
    pub up: bool,
    /// This node has no replica.
    pub client: bool,
    /// The replica here is being stopped. It loses its peers, and must not leave them behind.
    pub leaving: bool,
    /// What it wants.
    pub wish: Option<Wish>,
    /// The path of the device, while that exists.
    pub device: Option<String>,
    /// The driver that provides it.
    pub front: Option<String>,
    /// Why all requests to the device fail.
    pub problem: Option<String>,
    /// The users that are connected to the replica here.
    pub guests: Vec<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn wish(id: u64, write: bool) -> Wish {
        Wish { id, write, forced: false }
    }

    fn step(lease: &mut Lease, me: &str, wish: Option<Wish>, fitness: Fitness) {
        *lease = lease.next(me, wish, fitness, |_| Presence::Connected).unwrap();
    }

    #[test]
    fn who_has_read_beside_a_writer_cannot_write_after_it() {
        let (mut lease, mut early) = (Lease::default(), Tenure::new(wish(1, false)));
        step(&mut lease, "b", Some(early.wish), Fitness::Unfit);
        assert_eq!(early.follow(&lease, "b"), Standing::Granted);
        step(&mut lease, "a", Some(wish(2, true)), Fitness::Fit);
        let second = lease.next("c", Some(wish(3, true)), Fitness::Fit, |_| Presence::Connected);
        assert_eq!(second, None);
        step(&mut lease, "a", None, Fitness::Fit);
        early.wish.write = true;
        assert_eq!(lease.next("b", Some(early.wish), Fitness::Unfit, |_| Presence::Alive), None);
        assert_eq!(early.follow(&lease, "b"), Standing::Outdated);
        step(&mut lease, "b", Some(wish(4, true)), Fitness::Unfit);
        assert_eq!(lease.writer().unwrap(), "b");
    }

    #[test]
    fn a_writer_notices_that_it_was_replaced_even_if_it_has_missed_that_lease() {
        let (mut lease, mut old) = (Lease::default(), Tenure::new(wish(1, true)));
        step(&mut lease, "a", Some(old.wish), Fitness::Fit);
        assert_eq!(old.follow(&lease, "a"), Standing::Granted);
        step(&mut lease, "b", Some(Wish { forced: true, ..wish(2, true) }), Fitness::Unfit);
        assert_eq!(lease.pass("a"), None);
        step(&mut lease, "b", None, Fitness::Unfit);
        step(&mut lease, "a", Some(old.wish), Fitness::Fit);
        assert_eq!(old.follow(&lease, "a"), Standing::Revoked);
    }

    #[test]
    fn the_server_follows_the_writer_and_is_replaced_only_when_it_is_lost() {
        let (mut lease, writes) = (Lease::default(), Some(wish(1, true)));
        step(&mut lease, "a", writes, Fitness::Unfit);
        step(&mut lease, "b", None, Fitness::Fit);
        let only = |of: Presence| move |node: &str| if node == "b" { of } else { Presence::Alive };
        assert_eq!(lease.next("c", None, Fitness::Fit, only(Presence::Alive)), None);
        assert!(lease.next("c", None, Fitness::Fit, only(Presence::Lost)).unwrap().is_server("c"));
        assert_eq!(lease.next("a", writes, Fitness::Fit, only(Presence::Alive)), None);
        step(&mut lease, "a", writes, Fitness::Fit);
        assert_eq!(lease.pass("a"), Some(Pass { user: 1, server: 3, write: true }));
    }
}
