//! The control plane: the log with the record of the replicas in sync, the controller of each node,
//! the planner that promotes, and the operator who decides when no replica is known to be good.
//!
//! The log is the real one. The controllers are models that follow the rules of `crm_controller`.

use super::{Item, World};
use crate::block::control::{Control, Promotion};
use crate::block::medium::{Fail, Label, Medium};
use crate::block::node::{Node, Spec};
use crate::block::plant::Plant;
use crate::block::units::{BLOCK, EXTENT_BLOCKS, bit, replica};
use crm_core::cib::{Cib, Replica, Volume};
use crm_core::store::{Build, Command, Decision, Member, Outcome};
use crm_replica::bitmap::index;
use crm_replica::{Disk, Engine, Event, Link, RequestId};

const VOLUME: &str = "v";
const PROMOTE: RequestId = RequestId(1 << 40);
const DEMOTE: RequestId = RequestId(1 << 41);
const DOWN: RequestId = RequestId(1 << 42);
const BEGIN: RequestId = RequestId(1 << 43);
const TRUST: RequestId = RequestId(1 << 44);

impl World {
    /// Creates the volume with `n` replicas.
    pub(super) fn found(&mut self, n: usize, seed: u64) {
        let assume_clean = seed % 4 != 3;
        // Some volumes have more than one page in their bitmaps, or get one when they grow.
        let extents = if seed % 32 == 5 { 31 } else { 5 };
        let replicas = (1..=n as u64).map(|tenant| tenant.to_string()).collect::<Vec<_>>();
        let volume = Volume {
            name: VOLUME.to_owned(),
            size_bytes: extents * EXTENT_BLOCKS * BLOCK,
            device: "/dev/v".to_owned(),
            replicas: Vec::new(),
            port: 1,
            day0: 7,
            assume_clean,
            small_sectors: false,
            options: crm_core::cib::VolumeOptions::default(),
            far: replicas.last().filter(|_| self.variant.distant).into_iter().cloned().collect(),
        };
        for name in &replicas {
            self.join(name);
        }
        self.configure(volume, replicas);
        for at in 0..n {
            let waste = (!assume_clean).then_some(at as u64);
            let medium = Medium::new(self.room(), waste);
            self.media.push(medium);
            let spec = self.definition(at);
            self.nodes.push(Node::new(at as u64 + 1, at, spec));
            self.at(1, Item::Start { node: at });
            self.at(2, Item::Control { node: at });
        }
    }

    fn join(&mut self, name: &str) {
        let (name, node, raft_id) = (name.to_owned(), name.to_owned(), self.log.version + 1);
        self.log.apply(Command::SetMember { name, member: Member::new(raft_id, String::new()) });
        self.log.apply(Command::Build { node, raft_id, build: Build::this() });
    }

    /// Commits a changed volume. Returns false if the log refuses it.
    fn configure(&mut self, volume: Volume, nodes: Vec<String>) -> bool {
        let replicas = nodes.into_iter().map(|node| Replica { node, disk: "/d".to_owned() });
        let mut volume = Volume { replicas: replicas.collect(), ..volume };
        volume.far.retain(|node| volume.replicas.iter().any(|replica| replica.node == *node));
        let cib = Cib { volumes: vec![volume], ..Cib::clone(&self.log.cib) };
        let (author, message) = (String::new(), String::new());
        let (base, cib) = (self.log.version, Box::new(cib));
        let done =
            self.log.apply(Command::CommitCib { base, cib, author, message, when_ms: self.now });
        matches!(done, Outcome::Done { .. })
    }

    fn volume(&self) -> Option<&Volume> {
        self.log.cib.volume(VOLUME)
    }

    /// Returns the number of blocks that every disk has room for.
    pub(super) fn room(&self) -> u64 {
        let size = self.volume().map_or(0, |v| v.size_bytes) / BLOCK;
        if size > 10 * EXTENT_BLOCKS { 34 * EXTENT_BLOCKS } else { 7 * EXTENT_BLOCKS }
    }

    /// Returns the definition that the log has now for a node. Replicas whose data was given up do
    /// not count until they have started without it.
    fn definition(&self, at: usize) -> Spec {
        let Some(volume) = self.volume() else { return Spec::default() };
        let given_up = |name: &String| {
            self.log.replicas.get(VOLUME).is_some_and(|replicas| replicas.given_up.contains(name))
        };
        let number = |(i, name): (usize, &String)| {
            if i != at && given_up(name) { 0 } else { name.parse().unwrap_or(0) }
        };
        let tenants = self.log.numbers(volume).iter().enumerate().map(number).collect();
        // Once a replica was left behind, a new disk in its place needs a full copy.
        let assume_clean = volume.assume_clean && self.epoch() <= 1;
        let room = (self.areas & bit(at) != 0).then_some(self.room() * BLOCK);
        let far = self.far_replicas().to_le_bytes()[0];
        Spec { size: volume.size_bytes, tenants, far, assume_clean, room }
    }

    /// Returns the mask of the replicas that are far according to the log.
    pub(super) fn far_replicas(&self) -> u32 {
        self.mask(|name| self.volume().is_some_and(|volume| volume.far.contains(name)))
    }

    /// Makes a far replica near, or one that is not in use far.
    pub(super) fn change_distance(&mut self, at: usize) {
        let Some(mut volume) = self.volume().cloned().filter(|_| self.is_member(at)) else {
            return;
        };
        let (name, names) = (self.nodes[at].tenant.to_string(), self.log.numbers(&volume));
        if !volume.far.remove(&name) {
            if self.primary == Some(at) || self.asked.is_some() || !self.has_copy(at) {
                return;
            }
            volume.far.insert(name);
            self.nodes[at].wrecked = true;
        }
        self.configure(volume, names);
    }

    pub(super) fn size(&self) -> u64 {
        self.volume().map_or(0, |v| v.size_bytes) / BLOCK
    }

    /// Returns the mask of the replicas that the record names.
    pub(super) fn named(&self) -> u32 {
        let Some(record) = self.log.volumes.get(VOLUME) else { return 0 };
        self.mask(|name| record.in_sync.contains(name))
    }

    fn mask(&self, so: impl Fn(&String) -> bool) -> u32 {
        let Some(replicas) = self.log.replicas.get(VOLUME) else { return 0 };
        let all = replicas.numbers.iter().enumerate().filter(|(_, name)| !name.is_empty());
        all.filter(|(_, name)| so(name)).fold(0, |mask, (i, _)| mask | bit(i))
    }

    /// Returns the mask of the replicas that hold no data according to the log.
    fn empty(&self) -> u32 {
        self.mask(|name| self.log.replicas[VOLUME].empty.contains(name))
    }

    /// Returns whether the machine has a replica of the volume according to the log.
    fn is_member(&self, at: usize) -> bool {
        self.members() & bit(at) != 0
    }

    pub(super) fn members(&self) -> u32 {
        let known = |name: &String| self.nodes.iter().any(|n| n.tenant.to_string() == *name);
        self.mask(known)
    }

    pub(super) fn epoch(&self) -> u64 {
        self.log.volumes.get(VOLUME).map_or(0, |record| record.epoch)
    }

    // ---- the log

    fn propose(&mut self, at: usize, command: Command) {
        let delay = 1 + self.dice(10);
        self.at(delay, Item::Commit { node: at, command: Box::new(command) });
    }

    pub(super) fn commit(&mut self, at: usize, command: Command) -> Result<(), String> {
        if self.isolated == Some(at) {
            return Ok(()); // it never arrives
        }
        let before = self.named();
        self.log.apply(command);
        let after = self.named();
        let whole = |n: &usize| self.nodes[*n].disk() == Some(Disk::UpToDate);
        let back = (0..self.nodes.len()).filter(|n| after & !before & bit(*n) != 0).filter(whole);
        for node in back.collect::<Vec<_>>() {
            self.nodes[node].wrecked = false;
        }
        Ok(())
    }

    /// Proposes a change of the record. Returns true if the record is already like that.
    fn write_record(&mut self, at: usize, in_sync: u32) -> bool {
        let epoch = self.epoch();
        if self.nodes[at].control.proposed > epoch {
            return false; // a change is in progress
        }
        if self.named() == in_sync {
            return true;
        }
        self.nodes[at].control.proposed = epoch + 1;
        let numbers = &self.log.replicas[VOLUME].numbers;
        let names = numbers.iter().enumerate().filter(|(i, _)| in_sync & bit(*i) != 0);
        let in_sync = names.map(|(_, name)| name.clone()).collect();
        let volume = VOLUME.to_owned();
        self.propose(at, Command::VolumeInSync { volume, epoch: epoch + 1, in_sync, day0: 0 });
        false
    }

    // ---- the controller of a node

    pub(super) fn control(&mut self, at: usize) -> Result<(), String> {
        let delay = 8 + self.dice(25);
        self.at(delay, Item::Control { node: at });
        if self.isolated == Some(at) {
            // It has no quorum, and stops its service after some time.
            return if self.deposed.contains(&at) && self.dice(60) == 0 {
                self.event(at, Event::Demote { id: DEMOTE })
            } else {
                Ok(())
            };
        }
        if !self.is_member(at) || self.nodes[at].paused.is_some() {
            return Ok(());
        }
        self.log_checkpoint(at);
        self.define(at)?;
        let Some(engine) = &self.nodes[at].engine else { return Ok(()) };
        let (primary, diskless) = (engine.is_primary(), engine.disk() == Disk::Diskless);
        let useless = self.useless(at);
        self.nodes[at].control.back &= !useless;
        if !primary {
            self.nodes[at].control.asks = 0;
            if (self.mask(|_| true) & !self.far_replicas()).count_ones() > 2 {
                self.nodes[at].control.back = 0;
            }
            self.deposed.remove(&at);
            if self.primary == Some(at) {
                // Its device is gone with the data plane.
                self.primary = None;
                self.client.abandon(at);
            }
        }
        if primary && self.primary.is_none() && self.asked.is_none() && self.is_in_sync(at) {
            // A monitor finds it promoted: the others did not continue without it.
            self.deposed.remove(&at);
            self.primary = Some(at);
        }
        let remote = self.settle_disk(at)?;
        if primary && !remote && self.named() & bit(at) == 0 {
            self.event(at, Event::Exclude)?;
            if self.dice(4) == 0 {
                self.event(at, Event::Demote { id: DEMOTE })?;
            }
        } else if !primary && self.nodes.len() > 2 && self.named() & bit(at) == 0 {
            // It could fill a third replica. At worst the log suspects each one of own writes.
            self.event(at, Event::Doubt { peers: self.named() })?;
        }
        self.settle_questions(at, remote);
        self.settle_promotion(at)?;
        let given_up =
            self.log.replicas[VOLUME].given_up.contains(&self.nodes[at].tenant.to_string());
        // Changes of its peers go into the record first, if it may write there.
        let news = self.nodes[at].control.back & !self.named() != 0 && self.is_in_sync(at);
        let settled = !news && self.knows_disk(at);
        if (diskless || given_up) && settled && self.dice(8) == 0 {
            self.nodes[at].given_up |= given_up;
            return self.restart(at);
        }
        Ok(())
    }

    /// Stops a replica that is of no use, as the operator or the cluster would, and starts it
    /// again.
    fn restart(&mut self, at: usize) -> Result<(), String> {
        if self.nodes[at].engine.as_ref().is_some_and(Engine::is_primary) {
            return self.event(at, Event::Demote { id: DEMOTE });
        }
        self.nodes[at].closing = true;
        self.event(at, Event::Down { id: DOWN })
    }

    /// Passes the definition in the log to the data plane.
    fn define(&mut self, at: usize) -> Result<(), String> {
        let new = self.definition(at);
        let node = &mut self.nodes[at];
        if node.spec == new {
            return Ok(());
        }
        let renewed = new.renewed(&node.spec);
        let replicas = u8::try_from(new.tenants.len()).unwrap_or(u8::MAX);
        let (size, free, assume_clean, room) = (new.size, new.free(), new.assume_clean, new.room);
        let far = new.far;
        node.spec = new;
        if node.engine.is_none() {
            node.renewed |= renewed;
            return Ok(());
        }
        let shape = crm_replica::Shape { size, replicas, free, far, renewed, assume_clean, room };
        self.event(at, Event::Reshape(shape))
    }

    /// Reports to the log which disk the replica uses, and to the replica what the log has
    /// recorded. Returns whether this primary uses the disks of its peers.
    fn settle_disk(&mut self, at: usize) -> Result<bool, String> {
        let node = &self.nodes[at];
        let Some(engine) = &node.engine else { return Ok(false) };
        let name = node.tenant.to_string();
        let (disk, empty) = (engine.disk_id().to_string(), engine.is_empty());
        let filled = !empty && self.empty() & bit(at) != 0;
        let known = self.log.replicas[VOLUME].disks.get(&name) == Some(&disk) && !filled;
        let useless = self.useless(at);
        let fills = useless & !self.away(at) != 0 && useless & self.named() == 0 && is_idle(engine);
        // After a boot the replica cannot know that no other one is newer, but the record can.
        let unsure = fills || (engine.disk() == Disk::Consistent && self.named() == bit(at));
        let failed = engine.is_primary() && empty && self.primary.is_none_or(|p| p == at);
        if !known {
            if failed && self.named() == bit(at) && self.plant != Plant::PeerThrownOut {
                // First the record has to name a peer that has everything. Otherwise the log would
                // drop the only copy.
                let heirs = self.nodes[at].control.back & !self.empty();
                if heirs != 0 {
                    self.write_record(at, heirs | bit(at));
                }
                return Ok(false);
            }
            let new = Some((disk.clone(), empty));
            if self.nodes[at].control.proposed_disk != new {
                self.nodes[at].control.proposed_disk = new;
                self.outcome.remote += u64::from(failed);
                let volume = VOLUME.to_owned();
                if !(failed && matches!(self.plant, Plant::PeerThrownOut | Plant::AckedTooEarly)) {
                    self.propose(
                        at,
                        Command::VolumeDisk {
                            volume,
                            node: name,
                            disk,
                            empty,
                            day0: 0,
                            path: None,
                            replaced: false,
                            owner: None,
                        },
                    );
                }
            }
            if self.plant == Plant::AckedTooEarly && failed {
                self.event(at, Event::Recorded)?;
            }
            return Ok(false);
        }
        if failed {
            self.event(at, Event::Recorded)?;
        } else if (empty || unsure) && self.is_in_sync(at) {
            self.event(at, Event::Begin { id: BEGIN })?;
        }
        Ok(failed)
    }

    /// Returns whether the replica uses the disk that the log has recorded. True if either is
    /// unknown.
    fn knows_disk(&self, at: usize) -> bool {
        let node = &self.nodes[at];
        let known = self.log.replicas[VOLUME].disks.get(&node.tenant.to_string());
        let here = node.engine.as_ref().map(|e| e.disk_id().to_string());
        known.is_none() || here.is_none() || known == here.as_ref()
    }

    /// Returns whether the record names the replica, and it uses the disk that the log has
    /// recorded.
    pub(super) fn is_in_sync(&self, at: usize) -> bool {
        self.knows_disk(at) && self.named() & bit(at) != 0 && !self.went_back(at)
    }

    /// Returns the mask of the peers that the data plane is not connected to.
    fn away(&self, at: usize) -> u32 {
        let Some(engine) = &self.nodes[at].engine else { return 0 };
        let connected = |link| match link {
            Link::Connected | Link::SyncSource | Link::SyncTarget => true,
            Link::Connecting | Link::StandAlone => false,
        };
        let peers = engine.view().peers;
        peers.iter().filter(|p| !connected(p.link)).fold(0, |mask, p| mask | p.index.bit())
    }

    /// Returns the mask of the peers that are away or hold no usable data.
    fn useless(&self, at: usize) -> u32 {
        let Some(engine) = &self.nodes[at].engine else { return 0 };
        let peers = engine.view().peers;
        let torn = peers.iter().filter(|p| {
            matches!(p.disk, Some(Disk::Outdated | Disk::Inconsistent | Disk::Diskless))
        });
        torn.fold(self.away(at), |mask, p| mask | p.index.bit())
    }

    /// Changes the record for a primary that waits for lost peers, or whose peers are in sync
    /// again.
    fn settle_questions(&mut self, at: usize, remote: bool) {
        let Control { asks, back, .. } = self.nodes[at].control;
        let named = self.named();
        let may = |in_sync: u32| self.is_in_sync(at) || (remote && in_sync != 0);
        let careless = self.plant == Plant::PeerThrownOut;
        if asks != 0 && asks & !self.away(at) == 0 && (careless || may(named & !asks)) {
            let own = if careless { bit(at) } else { 0 };
            if self.write_record(at, named & !asks | own) {
                self.nodes[at].control.asks = 0;
                let (life, epoch) = (self.nodes[at].life, self.epoch());
                let event = Event::Drop { peers: asks, epoch };
                let delay = 1 + self.dice(5);
                if self.plant != Plant::WaitsForGood {
                    self.at(delay, Item::Tell { node: at, life, event });
                }
            }
        }
        let back = back & self.mask(|_| true) & !self.empty() & !self.far_replicas();
        // A promotion that waits may be about to leave them behind.
        let waits = self.asked.as_ref().is_some_and(|a| a.node == at && !a.begun);
        if back & !named != 0 && !waits && (self.is_in_sync(at) || remote) {
            self.write_record(at, named | back);
        }
    }

    /// Promotes the replica once the record has left the unreachable replicas behind.
    fn settle_promotion(&mut self, at: usize) -> Result<(), String> {
        let Some(Promotion { lost, .. }) = self.asked.take_if(|a| a.node == at && !a.begun) else {
            return Ok(());
        };
        if !self.is_in_sync(at) && self.plant != Plant::AnyReplica {
            return Ok(()); // another replica continued without it in the meantime
        }
        let begun = self.write_record(at, self.named() & !lost);
        self.asked = Some(Promotion { node: at, lost, begun });
        if begun { self.event(at, Event::Promote { id: PROMOTE, lost }) } else { Ok(()) }
    }

    /// Restarts the controller. The data plane then repeats what it waits for.
    pub(super) fn control_starts(&mut self, at: usize) {
        let (lost, back) = self.nodes[at].engine.as_ref().map_or((0, 0), Engine::questions);
        self.nodes[at].control = Control { asks: lost, back, ..Control::default() };
    }

    // ---- answers of the data plane

    pub(super) fn replied(&mut self, node: usize, id: RequestId, ok: bool) -> Result<(), String> {
        match id {
            DOWN if ok => {
                self.end_life(node);
                self.nodes[node].note = None;
                let delay = 20 + self.dice(300);
                self.at(delay, Item::Start { node });
            }
            DOWN => self.nodes[node].closing = false,
            DEMOTE if ok => {
                if !self.deposed.remove(&node) && self.primary == Some(node) {
                    self.primary = None;
                }
                self.client.abandon(node);
            }
            PROMOTE => {
                let Some(asked) = self.asked.take_if(|a| a.node == node) else { return Ok(()) };
                if ok {
                    self.primary = Some(node);
                    self.outcome.promotions += 1;
                    self.check_promises(node)?;
                    if asked.lost != 0 {
                        // The promotion has left them behind already. Some may be back.
                        let event = Event::Drop { peers: 0, epoch: self.epoch() };
                        let life = self.nodes[node].life;
                        self.at(5, Item::Tell { node, life, event });
                    }
                }
            }
            TRUST if ok => {
                let decision = Decision::Trust;
                let (volume, name) = (VOLUME.to_owned(), self.nodes[node].tenant.to_string());
                self.log.apply(Command::DecideReplica { volume, node: name, decision });
                self.outcome.trusted += 1;
                self.forgive(node);
            }
            _ => {}
        }
        Ok(())
    }

    /// Settles a promotion during which the process died. The role of the next process is the
    /// answer.
    pub(super) fn settle_question(&mut self, node: usize) -> Result<(), String> {
        if self.asked.as_ref().is_some_and(|a| a.node == node && a.begun) {
            let is = self.nodes[node].engine.as_ref().is_some_and(Engine::is_primary);
            self.replied(node, PROMOTE, is)?;
        }
        Ok(())
    }

    pub(super) fn demote(&mut self, node: usize) -> Result<(), String> {
        self.event(node, Event::Demote { id: DEMOTE })
    }

    pub(super) fn stop(&mut self, node: usize) -> Result<(), String> {
        self.restart(node)
    }

    // ---- the planner

    /// Promotes a replica if none is primary. A machine whose primary is dead is switched off
    /// first.
    pub(super) fn authority(&mut self) -> Result<(), String> {
        let delay = 40 + self.dice(40);
        self.at(delay, Item::Authority);
        if self.asked.is_some() {
            return Ok(());
        }
        if let Some(node) = self.primary {
            self.resolve(node)?;
            return self.watch(node);
        }
        if !self.can_serve() {
            return self.decide();
        }
        let vote = self.plant == Plant::AnyReplica;
        let fit = |n: &usize| {
            let node = &self.nodes[*n];
            (vote || self.is_in_sync(*n))
                && self.is_member(*n)
                && !node.closing
                && node.paused.is_none()
                && self.isolated != Some(*n)
                && !self.deposed.contains(n)
                && node.disk() >= Some(Disk::Consistent)
        };
        let candidates: Vec<usize> = (0..self.nodes.len()).filter(fit).collect();
        let choice = index(self.dice(4)) % candidates.len().max(1);
        let Some(&node) = candidates.get(choice) else { return Ok(()) };
        let others = self.mask(|_| true) & !bit(node);
        let dead = (0..self.nodes.len()).filter(|n| self.nodes[*n].engine.is_none());
        let dead = dead.fold(0, |mask, n| mask | bit(n));
        let lost = others & (dead | !self.members() | !self.named() | self.away(node));
        self.asked = Some(Promotion { node, lost, begun: false });
        Ok(())
    }

    /// Watches the primary.
    fn watch(&mut self, node: usize) -> Result<(), String> {
        if self.isolated == Some(node) {
            // The others have the quorum. They continue once the primary must have noticed that it
            // is cut off.
            let long = self.now > self.isolated_at + 3 * self.noticed_ms;
            if (long || self.plant == Plant::BlindMinority) && self.dice(6) == 0 {
                self.primary = None;
                self.deposed.insert(node);
                self.outcome.deposed += 1;
            }
        } else if self.nodes[node].engine.is_none() && self.dice(4) == 0 {
            self.power_loss(node);
        }
        Ok(())
    }

    /// Returns whether a replica that the record names may be able to serve, now or when it is
    /// back.
    fn can_serve(&self) -> bool {
        let named = self.named();
        let torn = |node: &Node| {
            let old = |e: &Engine<_>| matches!(e.disk(), Disk::Inconsistent | Disk::Outdated);
            // A replica that is empty and named is about to start with the first data.
            node.engine.as_ref().is_some_and(|e| old(e) && !e.is_empty())
        };
        let mut all = self.nodes.iter().enumerate().filter(|(n, _)| named & bit(*n) != 0);
        all.any(|(at, node)| self.isolated == Some(at) || !(torn(node) || self.went_back(at)))
    }

    /// Decides for the operator which replica counts, after faults have destroyed all good ones:
    /// the best one that is left.
    fn decide(&mut self) -> Result<(), String> {
        let members = self.members();
        let all = (0..self.nodes.len()).filter(|n| members & bit(*n) != 0).collect::<Vec<_>>();
        // A replica that is stopping may wait for its disk, and will be back. So will one whose
        // metadata cannot be stored, with all its data.
        let up = |n: &usize| {
            let node = &self.nodes[*n];
            node.engine.is_some()
                && !node.closing
                && node.meta_hangs_until < self.now
                && node.stores != Fail::Always
        };
        let there = |n: &usize| up(n) && self.isolated != Some(*n);
        let syncs = |n: &usize| {
            let engine = self.nodes[*n].engine.as_ref();
            engine.is_some_and(|e| (0..self.nodes.len()).any(|peer| e.syncs(replica(peer))))
        };
        let stuck = |n: &usize| self.nodes[*n].engine.as_ref().is_some_and(|e| e.unreadable() > 0);
        let stuck = all.iter().any(stuck);
        let asks = |n: &usize| self.nodes[*n].waits_until.is_some_and(|at| at > self.now);
        let goes_on = all.iter().any(syncs) && !stuck || all.iter().any(asks);
        if !self.cut.is_empty() || !all.iter().all(there) || goes_on {
            self.patience = 0;
            return Ok(());
        }
        self.patience += 1;
        // This is long enough for the cluster to restart a replica that has stopped.
        if self.patience < 40 {
            return Ok(());
        }
        if !stuck && !all.iter().any(|n| self.nodes[*n].wrecked) {
            let disks: Vec<_> = all.iter().map(|n| self.nodes[*n].disk()).collect();
            return Err(format!(
                "no replica can serve, and no fault has destroyed one: {disks:?}, record {:b}",
                self.named()
            ));
        }
        let worth = |n: &usize| {
            let engine = self.nodes[*n].engine.as_ref();
            let whole = |e: &Engine<_>| e.disk() > Disk::Inconsistent;
            engine.map(|e| (!e.is_empty(), whole(e), self.named() & bit(*n) != 0, e.disk()))
        };
        match all.into_iter().max_by_key(worth) {
            Some(node) if self.far_replicas() & bit(node) != 0 => {
                self.change_distance(node);
                self.event(node, Event::Trust { id: TRUST })
            }
            Some(node) => self.event(node, Event::Trust { id: TRUST }),
            None => Ok(()),
        }
    }

    // ---- changes of the volume

    /// Gives the place of a replica that is not primary to another machine.
    pub(super) fn replace_machine(&mut self, at: usize) {
        let primary = self.nodes[at].engine.as_ref().is_some_and(Engine::is_primary);
        let asked = self.asked.as_ref().is_some_and(|a| a.node == at);
        if primary || asked || self.primary == Some(at) || !self.is_member(at) {
            return;
        }
        self.change_replicas(at);
    }

    /// Adds a replica to the volume.
    pub(super) fn add_replica(&mut self) {
        let at = self.nodes.len();
        if at < 3 {
            self.change_replicas(at);
        }
    }

    fn change_replicas(&mut self, at: usize) {
        let Some(volume) = self.volume().cloned() else { return };
        let tenant = self.log.version + 100;
        let mut names = self.log.numbers(&volume);
        if at == names.len() {
            names.push(String::new());
        }
        names[at] = tenant.to_string();
        self.join(&tenant.to_string());
        if !self.configure(volume, names) {
            return; // the volume would lose its data
        }
        if let Some(node) = self.nodes.get_mut(at) {
            node.wrecked = true;
        }
        let delay = 5 + self.dice(300);
        self.at(delay, Item::Newcomer { node: at, tenant });
    }

    pub(super) fn newcomer(&mut self, at: usize, tenant: u64) {
        let spec = self.definition(at);
        if spec.tenants.get(at) != Some(&tenant) {
            return;
        }
        let waste = self.media.len() as u64;
        let mut medium = Medium::new(self.room(), Some(waste));
        medium.label = Some(Label { owner: tenant, disk: 0 });
        self.media.push(medium);
        let new = Node { wrecked: true, ..Node::new(tenant, self.media.len() - 1, spec) };
        if at == self.nodes.len() {
            self.nodes.push(new);
            self.at(2, Item::Control { node: at });
        } else {
            self.end_life(at);
            let life = self.nodes[at].life;
            self.nodes[at] = Node { life, ..new };
        }
        self.at(10, Item::Start { node: at });
    }

    /// Enlarges the volume by one or two extents.
    pub(super) fn grow(&mut self) {
        let Some(volume) = self.volume().cloned() else { return };
        let size_bytes = volume.size_bytes + (1 + self.dice(2)) * EXTENT_BLOCKS * BLOCK;
        if size_bytes <= self.room() * BLOCK {
            let names = self.log.numbers(&volume);
            self.configure(Volume { size_bytes, ..volume }, names);
        }
    }
}

/// Returns whether the replica knows of no primary, and takes part in no resync.
fn is_idle<D: Clone>(engine: &Engine<D>) -> bool {
    let syncs = |link| matches!(link, Link::SyncSource | Link::SyncTarget);
    !engine.is_primary() && !engine.view().peers.iter().any(|p| p.primary || syncs(p.link))
}
