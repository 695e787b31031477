//! Leases: who may read and write a volume that has clients, and which replica serves them
//! (ADR-0048). Each node works out the next lease from what it knows. The log takes it only if no
//! other one came first.
//!
//! What always holds:
//! - At most one user may write, unless the volume has `allow-two-primaries`.
//! - There, a user that may have read while another one wrote gets to write only as an heir
//!   (ADR-0049).
//! - A [`Pass`] that has ended never becomes valid again.

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The feature level from which a lease has [`Lease::expecting`]. An earlier leader would drop it.
pub const LEVEL_OF_EXPECTING: u32 = 10;

/// The users of a volume, and the replica that serves them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lease {
    /// It rises with each change.
    pub epoch: u64,
    /// The replica that is to be primary. There is none while nobody uses the volume.
    pub server: Option<Server>,
    /// The nodes that use the volume.
    pub users: BTreeMap<String, User>,
    /// Several users may write. One that still reads from an old server would miss what the others
    /// write to a new one. So a server is replaced only when it is known to have ended.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub shared: bool,
    /// The node that has given up serving a shared volume, until its data plane has heard that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retiring: Option<String>,
    /// The nodes on which a guest has been announced. It grants nothing, and is only shown.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub expecting: BTreeSet<String>,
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
    /// Read, and take the right to write from its holder with the first write.
    Heir,
}

/// How a use stands to the others.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Share {
    /// It writes only if no other one does.
    #[default]
    Alone,
    /// A guest migrates here. It brings its memory, so it knows all that was written before.
    Heir,
    /// All may write. The applications lock against each other.
    Many,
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
    /// How it stands to other uses.
    #[serde(default)]
    pub share: Share,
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
    /// Returns the nodes that may write.
    pub fn writers(&self) -> impl Iterator<Item = &String> {
        self.users.iter().filter(|(_, user)| user.right == Right::Write).map(|(node, _)| node)
    }

    /// Returns the node that may write, or the first of them.
    #[must_use]
    pub fn writer(&self) -> Option<&String> {
        self.writers().next()
    }

    /// Returns a node other than `me` that may write, or may take that right at any time.
    #[must_use]
    pub fn rival(&self, me: &str) -> Option<&String> {
        let heirs = self.users.iter().filter(|(_, user)| user.right == Right::Heir);
        self.writers().chain(heirs.map(|(node, _)| node)).find(|node| *node != me)
    }

    /// Checks whether a node has this right.
    #[must_use]
    pub fn grants(&self, node: &str, right: Right) -> bool {
        self.users.get(node).is_some_and(|user| user.right == right)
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
        let unused = next.users.is_empty();
        next.shared = !unused && (self.shared || wish.is_some_and(|w| w.share == Share::Many));
        next.retiring.take_if(|node| unused || node != me && presence(node) == Presence::Gone);
        // The writer saves a hop. The old server has to hear that, and must not be left behind.
        let pulls =
            server == Some(Presence::Connected) && next.grants(me, Right::Write) && !next.shared;
        let ended = if next.shared { Presence::Gone } else { Presence::Lost };
        let vacant = next.retiring.is_none() && (self.server.is_none() || server >= Some(ended));
        if unused {
            next.server = None;
        } else if self.is_server(me) && fitness == Fitness::Unfit {
            (next.server, next.retiring) = (None, next.shared.then(|| me.to_owned()));
        } else if fitness == Fitness::Fit && (vacant || pulls) {
            next.server = Some(Server { node: me.to_owned(), since: next.epoch });
        }
        let same = (&next.server, &next.users) == (&self.server, &self.users);
        (!same || next.retiring != self.retiring).then_some(next)
    }

    /// Returns the lease that a retiring server proposes when its data plane has stored this one.
    #[must_use]
    pub fn retired(&self, me: &str) -> Option<Self> {
        let next = || Self { epoch: self.epoch + 1, retiring: None, ..self.clone() };
        (self.retiring.as_deref() == Some(me)).then(next)
    }

    /// Returns the lease that says whether node `me` expects a guest, if this one has it wrong.
    #[must_use]
    pub fn announced(&self, me: &str, expects: bool) -> Option<Self> {
        let mut next = Self { epoch: self.epoch + 1, ..self.clone() };
        let changed =
            if expects { next.expecting.insert(me.to_owned()) } else { next.expecting.remove(me) };
        changed.then_some(next)
    }

    /// Gives a node what it wishes, as far as the other users allow.
    fn follow(&mut self, me: &str, wish: Option<Wish>) {
        let own = self.users.remove(me);
        let Some(Wish { id, write, forced, share }) = wish else { return };
        let own = own.filter(|user| user.id == id);
        let (heir, taken) = (share == Share::Heir, self.rival(me).is_some());
        let right = match (own.map(|user| user.right), write) {
            (Some(Right::Write), _) | (Some(Right::Read | Right::Heir), true) => Right::Write,
            (_, true) if share == Share::Many => Right::Write,
            (_, false) if share == Share::Many => Right::Read,
            // Something has looked at the device just before the guest arrives.
            (_, false) if heir => Right::Heir,
            (Some(right), _) => right,
            (None, true) if taken && !forced && !heir => return,
            (None, true) => Right::Write,
            (None, false) if taken => Right::Stale,
            (None, false) => Right::Read,
        };
        let since = own.map_or(self.epoch, |user| user.since);
        let gains = right == Right::Write && own.is_none_or(|user| user.right != right);
        if gains && share != Share::Many {
            // A younger heir waits for this user. An older one has passed the guest on.
            let waits = |user: &User| user.right == Right::Heir && user.since > since;
            self.users
                .retain(|_, user| waits(user) || matches!(user.right, Right::Read | Right::Stale));
            let readers = self.users.values_mut().filter(|user| user.right == Right::Read);
            readers.for_each(|user| user.right = Right::Stale);
        }
        self.users.insert(me.to_owned(), User { id, since, right });
    }

    /// Returns what counts of a wish that was made before this lease was known. It may have been
    /// granted and revoked since, so it takes nothing from another node. An heir asks again.
    #[must_use]
    pub fn late(&self, me: &str, wish: Wish) -> Option<Wish> {
        let known = self.users.get(me).is_some_and(|user| user.id == wish.id);
        match wish.share {
            Share::Heir => known.then_some(Wish { forced: false, share: Share::Alone, ..wish }),
            Share::Alone | Share::Many => Some(Wish { forced: false, ..wish }),
        }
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
        if self.wish.share == Share::Heir && matches!(user.right, Right::Heir | Right::Write) {
            self.wish.share = Share::Alone;
        }
        match (user.right, self.wish.write) {
            _ if *self.since.get_or_insert(user.since) != user.since => Standing::Revoked,
            (Right::Stale, true) => Standing::Outdated,
            (Right::Read | Right::Heir, true) => Standing::Waits,
            (Right::Write, _) | (_, false) => Standing::Granted,
        }
    }

    /// Notes that a guest migrates here. A use that has asked to write is not that guest's.
    pub fn invite(&mut self) {
        if !self.wish.write && self.wish.share == Share::Alone {
            self.wish.share = Share::Heir;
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
    /// How a use that begins now stands to the others.
    #[serde(default)]
    pub share: Share,
    /// `HOST:PORT` of each replica, by node.
    pub replicas: BTreeMap<String, Vec<String>>,
    /// The newest lease.
    pub lease: Lease,
}

/// What the data plane reports about an [`Attachment`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts of a report")]
pub struct Usage {
    /// The name of the volume.
    pub volume: String,
    /// As in the attachment.
    pub day0: u64,
    /// As in the attachment. `None`: the data plane is older than this field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auto_promote: Option<bool>,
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
    /// Another node that keeps this one from writing.
    #[serde(default)]
    pub rival: Option<String>,
    /// The newest lease has no user, so its last server is to resign.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unused: bool,
    /// The users that are connected to the replica here.
    pub guests: Vec<String>,
    /// A guest has been announced here, so a use that begins now is an heir.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub expects: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn wish(id: u64, write: bool) -> Wish {
        Wish { id, write, forced: false, share: Share::Alone }
    }

    /// Lets a use ask, and hear the answer.
    fn ask(lease: &mut Lease, me: &str, tenure: &mut Tenure) -> Standing {
        let next = lease.next(me, Some(tenure.wish), Fitness::Unfit, |_| Presence::Alive);
        *lease = next.unwrap_or_else(|| lease.clone());
        tenure.follow(lease, me)
    }

    fn heir(id: u64) -> Tenure {
        Tenure::new(Wish { share: Share::Heir, ..wish(id, false) })
    }

    #[test]
    fn an_heir_takes_the_right_with_its_first_write_and_not_before() {
        let (mut lease, mut source, mut target) =
            (Lease::default(), Tenure::new(wish(1, false)), heir(2));
        ask(&mut lease, "a", &mut source);
        assert_eq!(ask(&mut lease, "b", &mut target), Standing::Granted);
        source.wish.write = true;
        assert_eq!(ask(&mut lease, "a", &mut source), Standing::Granted);
        target.wish.write = true;
        assert_eq!(target.follow(&lease, "b"), Standing::Waits);
        assert_eq!(ask(&mut lease, "b", &mut target), Standing::Granted);
        assert_eq!(source.follow(&lease, "a"), Standing::Revoked);
        assert_eq!(ask(&mut lease, "a", &mut source), Standing::Revoked);
        assert_eq!(Vec::from_iter(lease.writers()), ["b"]);
    }

    #[test]
    fn a_guest_that_has_not_written_since_it_moved_still_keeps_others_out() {
        let (mut lease, mut first, mut second) = (Lease::default(), heir(1), heir(2));
        ask(&mut lease, "a", &mut first);
        assert_eq!(ask(&mut lease, "c", &mut Tenure::new(wish(3, true))), Standing::Waits);
        let mut twice = Tenure::new(wish(4, false));
        ask(&mut lease, "c", &mut twice);
        twice.wish.write = true;
        twice.invite();
        assert_eq!(ask(&mut lease, "c", &mut twice), Standing::Outdated);
        ask(&mut lease, "b", &mut second);
        second.wish.write = true;
        assert_eq!(ask(&mut lease, "b", &mut second), Standing::Granted);
        assert_eq!(first.follow(&lease, "a"), Standing::Revoked);
    }

    #[test]
    fn an_announcement_stays_until_its_node_takes_it_back_and_keeps_nobody_out() {
        let mut lease = Lease::default().announced("b", true).unwrap();
        assert_eq!((lease.announced("b", true), lease.announced("a", false)), (None, None));
        assert_eq!(ask(&mut lease, "a", &mut Tenure::new(wish(1, true))), Standing::Granted);
        assert_eq!(Vec::from_iter(&lease.expecting), ["b"]);
        let ended = lease.announced("b", false).unwrap();
        assert!(ended.expecting.is_empty() && ended.epoch > lease.epoch);
        assert_eq!(ended.users, lease.users);
    }

    #[test]
    fn a_late_wish_of_an_heir_takes_nothing() {
        let mut lease = Lease::default();
        ask(&mut lease, "a", &mut Tenure::new(wish(1, true)));
        assert_eq!(lease.late("b", Wish { write: true, ..heir(2).wish }), None);
    }

    #[test]
    fn several_writers_leave_each_other_and_their_server_alone() {
        let many = |id| Some(Wish { forced: true, share: Share::Many, ..wish(id, true) });
        let mut lease = Lease::default();
        step(&mut lease, "b", many(1), Fitness::Fit);
        step(&mut lease, "a", many(2), Fitness::Fit);
        assert_eq!(Vec::from_iter(lease.writers()), ["a", "b"]);
        assert!(lease.is_server("b"));
        assert_eq!(lease.next("a", many(2), Fitness::Fit, |_| Presence::Connected), None);
        assert_eq!(lease.next("a", many(2), Fitness::Fit, |_| Presence::Lost), None);
        let fenced = lease.next("a", many(2), Fitness::Fit, |_| Presence::Gone).unwrap();
        assert!(fenced.is_server("a") && fenced.writers().eq(["a"]));
        step(&mut lease, "b", many(1), Fitness::Unfit);
        assert_eq!(lease.next("a", many(2), Fitness::Fit, |_| Presence::Connected), None);
        lease = lease.retired("b").unwrap();
        step(&mut lease, "a", many(2), Fitness::Fit);
        assert!(lease.is_server("a"));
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
