//! Control of replicated volumes: the in-sync record decides which replica may be promoted, and
//! when a primary may continue without a peer (ADR-0004).
//!
//! # Why an acknowledged write survives
//!
//! The *in-sync record* of a volume is in the cluster log. It names the replicas that have every
//! acknowledged write, and its *epoch* grows with each change. The data plane (`crm-replica`)
//! acknowledges a write only when it is on all replicas that it was not allowed to leave behind.
//! As on any disk, only a flushed write survives a power cut of all of them. This module gives that
//! permission, and keeps the record true:
//!
//! 1. **The record shrinks first.** A primary that has lost a peer holds its writes and asks
//!    ([`super::Event::MayDrop`]). [`Effect::DropPeers`] follows only when a record without that
//!    peer is in force. In the other order, a crash between the two would leave a replica in the
//!    record that lacks a write.
//! 2. **Only a replica in the record is promoted** (`clear_promotion`). The promotion waits until
//!    the missing peers are out of the record. A former primary among them may still run. But its
//!    writes wait for the peer that is now promoted, and by rule 3 it cannot leave that peer
//!    behind.
//! 3. **Only a replica in the record changes it** (`may_record`), or a primary that works with the
//!    disks of such replicas. The log accepts each epoch once. So if two replicas try to leave each
//!    other behind, only the first succeeds. The other one fails its requests (`exclude_volumes`).
//! 4. **The record grows last**: when the data plane reports that the resync is complete.
//! 5. **A name is not enough.** The replica must be on the recorded disk, and must have reached the
//!    recorded checkpoint (`checkpoints.rs`). Otherwise a blank disk or a restored snapshot would
//!    be promoted.
//!
//! Without a quorum the log takes no record. Then only the survivor of two nodes may make one, and
//! only when the peer counts as gone, which with fencing means confirmed off (`write_record`). It
//! keeps the record on its own disk, and proposes it before its status when the quorum is back.
//! Without fencing, both sides of a cut may do that. The writes of one side are then lost.
//!
//! # An example
//!
//! Alpha is primary, beta is secondary, and a third node gives the quorum.
//!
//! | step | event | record |
//! |---|---|---|
//! | 1 | beta loses power; alpha holds a write, asks, and proposes a record | 7: alpha, beta |
//! | 2 | the log applies it; [`Effect::DropPeers`]; the write is acknowledged | 8: alpha |
//! | 3 | alpha loses power, and beta boots; beta is not promoted | 8: alpha |
//! | 4 | alpha boots, is promoted, and resyncs beta | 8: alpha |
//! | 5 | [`super::Event::Resynced`]: beta may be promoted again | 9: alpha, beta |
//!
//! At step 3 the service is down. That is the price of the write of step 2, and only an operator
//! can choose otherwise (`crm volume promote --force`).

use super::{Controller, Effect, Mode};
use crm_core::cib::{parse_bool, volume_of};
use crm_core::status::Token;
use crm_core::store::{Command, State, VolumeRecord};
use crm_policy::plan::{OpSpec, WithoutQuorum};
use std::collections::{BTreeMap, BTreeSet};

/// A volume as this node's data plane reports it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts, not states of one thing")]
pub struct VolumeSeen {
    /// Name.
    pub name: String,
    /// Attached.
    pub up: bool,
    /// Promotion score; `None` = must not be promoted.
    pub score: Option<i32>,
    /// The replica is complete, but not known to be the newest (`Consistent`): not all peers could
    /// be asked since it booted.
    pub undecided: bool,
    /// Primary here, with its device.
    pub primary: bool,
    /// Peers that the data plane is not connected to.
    pub away: BTreeSet<String>,
    /// Connected peers that hold no usable data: they cannot have anything newer.
    pub without_data: BTreeSet<String>,
    /// Identity of the data disk.
    pub disk: Option<String>,
    /// The replica holds no data.
    pub empty: bool,
    /// The first report on a new connection. Earlier orders may be lost, and the questions that
    /// are still open follow.
    pub first: bool,
    /// The last checkpoint that the replica has stored; `None` if its data plane makes none.
    pub checkpoint: Option<u64>,
    /// The last checkpoint that all replicas in sync have stored.
    pub confirmed_checkpoint: u64,
}

/// How a replica here compares with the recorded checkpoint.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Progress {
    /// It has reached the checkpoint.
    Reached,
    /// It was last reported below it, but a newer report may be on its way.
    Awaited,
    /// It lacks acknowledged writes.
    Behind,
}

/// Promotion score of a replica that is known to be the newest only by the record. Any other
/// replica that may be promoted is preferred.
const VOUCHED_SCORE: i32 = 100;

/// How long this node waits for the status of the former primary after both nodes continued alone,
/// in milliseconds.
const HEAR_FIRST_MS: u64 = 10_000;

#[derive(Debug)]
struct Held {
    spec: OpSpec,
    token: Token,
    volume: String,
    without: BTreeSet<String>,
}

/// The known state of volumes, and what is pending for them.
#[derive(Debug, Default)]
pub(super) struct Volumes {
    /// Records made while there was no quorum, newer than the replicated ones.
    pub(super) local_records: BTreeMap<String, VolumeRecord>,
    /// Epochs that were proposed when the quorum was lost. They may or may not be in the log.
    floor: BTreeMap<String, u64>,
    asks: BTreeMap<String, BTreeSet<String>>,
    /// Peers that the primary here has reported as in sync again.
    back: BTreeMap<String, BTreeSet<String>>,
    proposed: BTreeMap<String, u64>,
    held: Vec<Held>,
    /// Peers that the data plane here is not connected to, by volume.
    away: BTreeMap<String, BTreeSet<String>>,
    /// Volumes of which the data plane here last reported to be primary.
    primary: BTreeSet<String>,
    /// Volumes that this node continued alone, each with the node that was their primary in the
    /// log.
    taken_from: BTreeMap<String, String>,
    /// Volumes whose replica here is complete, but not known to be the newest while peers are
    /// missing.
    undecided: BTreeSet<String>,
    /// Connected peers without usable data, by volume.
    without_data: BTreeMap<String, BTreeSet<String>>,
    /// The data disk of each replica here, and whether the replica is empty.
    disks: BTreeMap<String, (String, bool)>,
    /// Disks that were proposed to the log.
    disks_told: BTreeMap<String, (String, bool)>,
    /// Volumes for which the data plane was ordered to start with the data on the disk here.
    begun: BTreeSet<String>,
    /// Volumes whose primary here has no disk and may continue with the disks of its peers.
    remote: BTreeSet<String>,
    /// Volumes for which the data plane was ordered to fail all requests.
    excluded: BTreeSet<String>,
    /// The epoch that the data plane was told after the promotion of each primary here.
    promoted_in: BTreeMap<String, u64>,
    /// Volumes that this node continued alone, by a record of its own.
    alone: BTreeSet<String>,
}

impl Volumes {
    /// Starts from the records that an earlier daemon kept.
    pub(super) fn with_records(local_records: BTreeMap<String, VolumeRecord>) -> Self {
        Self { local_records, ..Self::default() }
    }

    /// Forgets what was proposed for deleted volumes. A new one of the same name starts at epoch 1.
    pub(super) fn forget_deleted(&mut self, before: &State, now: &State) {
        let day0 = |state: &State, name: &str| state.cib.volume(name).map(|volume| volume.day0);
        self.proposed.retain(|name, _| day0(before, name) == day0(now, name));
        self.disks_told.retain(|name, _| day0(before, name) == day0(now, name));
    }

    /// Drops the promotions that wait for a record, because their plan is over.
    pub(super) fn forget_held(&mut self) {
        self.held.clear();
    }

    /// Returns whether a primary here holds back requests until it may go on without a peer.
    pub(super) fn suspended(&self) -> bool {
        self.asks.keys().any(|volume| !self.excluded.contains(volume))
    }

    pub(super) fn ask(&mut self, volume: String, peers: BTreeSet<String>) {
        subtract(&mut self.back, &volume, &peers);
        self.asks.insert(volume, peers);
    }

    pub(super) fn resynced(&mut self, volume: String, peers: BTreeSet<String>) {
        subtract(&mut self.asks, &volume, &peers);
        self.back.entry(volume).or_default().extend(peers);
    }
}

/// Removes these peers from what is pending for a volume. Other peers stay.
fn subtract(
    pending: &mut BTreeMap<String, BTreeSet<String>>,
    volume: &str,
    peers: &BTreeSet<String>,
) {
    if let Some(left) = pending.get_mut(volume) {
        left.retain(|n| !peers.contains(n));
        if left.is_empty() {
            pending.remove(volume);
        }
    }
}

fn went_back(volume: &str) -> String {
    format!("the replica of {volume} here lacks acknowledged writes: it went back in time")
}

impl Controller {
    /// Returns the newest record of a volume, replicated or local.
    fn record(&self, volume: &str) -> VolumeRecord {
        let replicated = self.state.volumes.get(volume).cloned().unwrap_or_default();
        match self.volumes.local_records.get(volume) {
            Some(local) if local.epoch > replicated.epoch => local.clone(),
            _ => replicated,
        }
    }

    fn managers(&self, volume: &str) -> Vec<String> {
        let cib = &self.state.cib;
        let primitives = cib.primitives().into_iter();
        let managing = primitives
            .filter(|p| volume_of(&p.agent.to_string(), |n| p.params.get(n)) == Some(volume));
        managing.map(|p| p.id.clone()).collect()
    }

    /// Processes a report of the data plane. The promotion score becomes a node attribute at once.
    pub(super) fn volume_seen(&mut self, seen: &VolumeSeen) {
        self.volumes.away.insert(seen.name.clone(), seen.away.clone());
        self.volumes.without_data.insert(seen.name.clone(), seen.without_data.clone());
        match seen.disk.clone().filter(|_| seen.up) {
            Some(disk) => self.volumes.disks.insert(seen.name.clone(), (disk, seen.empty)),
            None => self.volumes.disks.remove(&seen.name),
        };
        self.volumes.begun.remove(&seen.name);
        self.volumes.remote.remove(&seen.name);
        if !seen.primary {
            self.volumes.excluded.remove(&seen.name);
            self.volumes.alone.remove(&seen.name);
            self.volumes.promoted_in.remove(&seen.name);
        }
        self.primary_seen(seen);
        if seen.first {
            self.order_again(&seen.name);
        }
        if !seen.primary {
            // Only a primary asks to continue without peers.
            self.volumes.asks.remove(&seen.name);
            // Its reports of peers in sync may be out of date, because others may have continued
            // since. With two replicas they are still valid: the other node cannot continue without
            // leaving this one behind, which ends the connection.
            if self.state.cib.volume(&seen.name).is_none_or(|v| v.replicas.len() > 2) {
                self.volumes.back.remove(&seen.name);
            }
        }
        subtract(&mut self.volumes.back, &seen.name, &(&seen.away | &seen.without_data));
        if seen.up && seen.undecided {
            self.volumes.undecided.insert(seen.name.clone());
            self.score_undecided();
            return;
        }
        self.volumes.undecided.remove(&seen.name);
        self.score(&seen.name, if seen.up { seen.score } else { None });
    }

    /// Repeats the orders that still apply and that no report or question would bring about.
    fn order_again(&mut self, volume: &str) {
        self.volumes.asks.remove(volume);
        if self.volumes.excluded.contains(volume)
            && (self.is_left_behind(volume) || self.stops_without_quorum())
        {
            self.effects.push_back(Effect::ExcludeVolume { volume: volume.to_owned() });
        }
        if let Some(&epoch) = self.volumes.promoted_in.get(volume) {
            let (volume, peers) = (volume.to_owned(), BTreeSet::new());
            self.effects.push_back(Effect::DropPeers { volume, peers, epoch });
        }
    }

    fn score(&mut self, volume: &str, score: Option<i32>) {
        for resource in self.managers(volume) {
            self.set_attr(&format!("master-{resource}"), score.map(|s| s.to_string()));
        }
    }

    /// Scores replicas that are not known to be the newest, while their missing peers are lost or
    /// have lost their data. With a quorum, the newest record says which replicas have every
    /// acknowledged write.
    fn score_undecided(&mut self) {
        for volume in self.volumes.undecided.clone() {
            let none = BTreeSet::new();
            let away = self.volumes.away.get(&volume).unwrap_or(&none);
            let without_data = self.volumes.without_data.get(&volume).unwrap_or(&none);
            let silent = !away.is_empty() || !without_data.is_empty();
            let vouched = self.leadership.quorate
                && self.is_in_sync(&volume)
                && self.has_every_write(&volume)
                && silent
                && away.iter().all(|node| !self.alive(node) || self.stands_aside(node));
            self.score(&volume, vouched.then_some(VOUCHED_SCORE));
        }
    }

    /// Reports a primary that lost its role without a demotion. Its device was lost with the data
    /// plane, and so was everything on it. It is reported as a failed monitor, because the
    /// configuration may have no monitor for the promoted role (the NFS example has none).
    fn primary_seen(&mut self, seen: &VolumeSeen) {
        if seen.primary {
            self.volumes.primary.insert(seen.name.clone());
            return;
        }
        if !self.volumes.primary.remove(&seen.name) {
            return;
        }
        for resource in self.managers(&seen.name) {
            let reason = format!("volume {} lost its device with its daemon", seen.name);
            self.promoted_failed(&resource, reason);
        }
    }

    /// Checks that the newest record contains the replica here, and that the replica is on the disk
    /// that the log has recorded.
    pub(super) fn is_in_sync(&self, volume: &str) -> bool {
        let known = self.state.replicas.get(volume).and_then(|r| r.disks.get(&self.me));
        let here = self.volumes.disks.get(volume).map(|(disk, _)| disk);
        let same_disk = known.is_none() || here.is_none() || known == here;
        same_disk && self.record(volume).in_sync.contains(&self.me)
    }

    /// Checks that the replica here has reached the newest checkpoint that the log can know.
    fn has_every_write(&self, volume: &str) -> bool {
        !self.is_catching_up() && self.progress(volume) == Progress::Reached
    }

    /// Checks whether others continued with a volume while this node was its primary, and this node
    /// did not continue by a record of its own.
    pub(super) fn is_left_behind(&self, volume: &str) -> bool {
        self.leadership.quorate
            && self.state.volumes.contains_key(volume)
            && !self.volumes.alone.contains(volume)
            && !self.works_remotely(volume)
            && !self.record(volume).in_sync.contains(&self.me)
    }

    /// Checks whether the primary here works with the disks of its peers: its own disk has failed,
    /// the log has recorded that, and no other node has taken over.
    fn works_remotely(&self, volume: &str) -> bool {
        let known = self.state.replicas.get(volume).and_then(|r| r.disks.get(&self.me));
        self.volumes.primary.contains(volume)
            && self
                .volumes
                .disks
                .get(volume)
                .is_some_and(|(disk, empty)| *empty && Some(disk) == known)
            && self.logged_primary(volume).is_none()
    }

    /// Checks whether this node may change the in-sync record: its replica is in sync, or it works
    /// with the disks of replicas that are.
    pub(super) fn may_record(&self, volume: &str, in_sync: &BTreeSet<String>) -> bool {
        self.is_in_sync(volume) || (self.works_remotely(volume) && !in_sync.is_empty())
    }

    /// Returns the volumes that are primary here, but that others continued without this node.
    pub(super) fn left_behind(&self) -> impl Iterator<Item = &String> {
        self.volumes.primary.iter().filter(|volume| self.is_left_behind(volume))
    }

    /// Proposes to the log on which disks the replicas here are. Tells the data plane which of them
    /// hold the first data of their volume.
    fn settle_disks(&mut self) {
        if !self.leadership.quorate || self.state.feature_level() < 2 {
            return;
        }
        for (volume, (disk, empty)) in self.volumes.disks.clone() {
            let replicas = self.state.replicas.get(&volume);
            let known = replicas.and_then(|r| r.disks.get(&self.me));
            let filled = !empty && self.is_empty(&volume, &self.me);
            if known != Some(&disk) || filled {
                self.tell_disk(volume, disk, empty);
            } else if self.works_remotely(&volume) {
                if self.volumes.remote.insert(volume.clone()) {
                    self.effects.push_back(Effect::VolumeRecorded { volume });
                }
            } else if self.holds_the_data(&volume, empty)
                && self.volumes.begun.insert(volume.clone())
            {
                self.effects.push_back(Effect::BeginVolume { volume });
            }
        }
    }

    /// Checks whether the log has recorded that the replica of a node holds no data.
    fn is_empty(&self, volume: &str, node: &String) -> bool {
        self.state.replicas.get(volume).is_some_and(|r| r.empty.contains(node))
    }

    /// Returns the peers that the primary here has reported as in sync, without those whose replica
    /// is still empty in the log.
    fn peers_back(&self, volume: &str) -> BTreeSet<String> {
        let peers = self.volumes.back.get(volume).into_iter().flatten();
        peers.filter(|node| !self.is_empty(volume, node)).cloned().collect()
    }

    /// Proposes to the log that the replica here is on another disk, which removes it from the
    /// record. If the disk of a primary has failed and the record contains no other replica, the
    /// peers that have everything are recorded first. Otherwise the record would contain no replica
    /// at all.
    fn tell_disk(&mut self, volume: String, disk: String, empty: bool) {
        let mut in_sync = self.record(&volume).in_sync;
        let failed = empty && self.volumes.primary.contains(&volume);
        if failed && in_sync.len() == 1 && in_sync.contains(&self.me) {
            in_sync.extend(self.peers_back(&volume));
            if in_sync.len() > 1 {
                self.write_record(&volume, in_sync);
            }
            return;
        }
        let new = (disk.clone(), empty);
        if self.volumes.disks_told.insert(volume.clone(), new.clone()) != Some(new) {
            let node = self.me.clone();
            self.propose(Command::VolumeDisk { volume, node, disk, empty });
        }
    }

    /// Checks whether the data of the volume is here by the record, while the data plane cannot
    /// know that: the replica is new, or the record contains no other one and it has either
    /// booted or a peer to fill.
    fn holds_the_data(&self, volume: &str, empty: bool) -> bool {
        let in_sync = self.record(volume).in_sync;
        let fills = !self.volumes.primary.contains(volume)
            && self.volumes.without_data.get(volume).is_some_and(|peers| !peers.is_empty());
        let alone = in_sync.len() == 1 && (fills || self.volumes.undecided.contains(volume));
        (empty || alone) && in_sync.contains(&self.me) && self.has_every_write(volume)
    }

    /// Makes the requests to volumes fail that others continued without this node, so that the
    /// users of these volumes can stop.
    fn exclude_volumes(&mut self) {
        let mut left: Vec<String> = self.left_behind().cloned().collect();
        if self.stops_without_quorum() {
            // Writes here wait for the log: for peers that this node must not leave behind, or for
            // the record that its disk failed. Their users could not stop otherwise.
            let waits = self.volumes.primary.iter().filter(|volume| {
                self.volumes.asks.contains_key(*volume) || self.failed_disk_not_recorded(volume)
            });
            left.extend(waits.cloned());
        }
        for volume in left {
            if self.volumes.excluded.insert(volume.clone()) {
                self.effects.push_back(Effect::ExcludeVolume { volume });
            }
        }
    }

    /// Checks whether the disk of the replica here has failed, or was replaced by a blank one, and
    /// the log has not recorded that yet.
    fn failed_disk_not_recorded(&self, volume: &str) -> bool {
        let known = self.state.replicas.get(volume).and_then(|r| r.disks.get(&self.me));
        let here = self.volumes.disks.get(volume);
        here.is_some_and(|(disk, empty)| *empty && Some(disk) != known)
    }

    /// Reports primaries whose requests still fail after a short loss of quorum, although no other
    /// node continued without this one. Only a demotion makes the requests work again.
    fn recover_excluded(&mut self) {
        if !self.leadership.quorate {
            return;
        }
        for volume in self.volumes.excluded.clone() {
            if self.is_left_behind(&volume) {
                continue;
            }
            for resource in self.managers(&volume) {
                let reason = format!("volume {volume} failed writes while there was no quorum");
                if self.promoted_failed(&resource, reason) {
                    self.volumes.excluded.remove(&volume);
                }
            }
        }
    }

    /// Checks whether this node has no quorum and has to stop its resources.
    fn stops_without_quorum(&self) -> bool {
        if self.mode() != Mode::NoQuorum {
            return false;
        }
        let property = |name: &str| self.state.cib.properties.get(name);
        let rules = self.rules();
        let stops = match rules.without_quorum {
            Some(rule) => rule == WithoutQuorum::Stop,
            None => !matches!(property("no-quorum-policy"), Some("freeze" | "ignore")),
        };
        let maintenance = || property("maintenance-mode").and_then(parse_bool) == Some(true);
        stops && !rules.maintenance.unwrap_or_else(maintenance)
    }

    /// Removes the promotion scores of replicas that lack acknowledged writes.
    pub(super) fn withhold_scores(&self, state: &mut State) {
        let mut behind: Vec<(String, String)> = Vec::new();
        for primitive in state.cib.primitives() {
            let agent = primitive.agent.to_string();
            let Some(volume) = volume_of(&agent, |n| primitive.params.get(n)) else { continue };
            let Some(record) = state.volumes.get(volume) else { continue };
            for node in state.status.nodes.keys() {
                if !record.in_sync.contains(node) || state.is_behind(volume, node) {
                    behind.push((node.clone(), format!("master-{}", primitive.id)));
                }
            }
        }
        for (node, attr) in behind {
            if let Some(status) = state.status.nodes.get_mut(&node) {
                status.attrs.remove(&attr);
            }
        }
    }

    /// Checks whether a promotion may run. `Ok(false)`: it is held until the record no longer
    /// contains the missing peers, and the replica has reported the recorded checkpoint.
    pub(super) fn clear_promotion(
        &mut self,
        spec: &mut OpSpec,
        token: Token,
    ) -> Result<bool, String> {
        let param = |name: &str| spec.params.get(name).map(String::as_str);
        let Some(volume) = volume_of(&spec.agent, param).map(str::to_owned) else {
            return Ok(true);
        };
        let Some(definition) = self.state.cib.volume(&volume) else { return Ok(true) };
        let record = self.record(&volume);
        if !self.is_in_sync(&volume) {
            return Err(format!(
                "the replica of {volume} here lacks acknowledged writes (in-sync record {}: {})",
                record.epoch,
                record.in_sync.iter().cloned().collect::<Vec<_>>().join(" ")
            ));
        }
        if self.is_catching_up() {
            return Err("this node has not read the newest entries of the log yet".to_owned());
        }
        let progress = self.progress(&volume);
        if progress == Progress::Behind {
            return Err(went_back(&volume));
        }
        let others = definition.replicas.iter().map(|r| &r.node).filter(|n| **n != self.me);
        let lost: BTreeSet<String> = others
            .filter(|n| !self.alive(n) || !record.in_sync.contains(*n) || self.is_away(&volume, n))
            .cloned()
            .collect();
        spec.params.insert(
            "CRM_meta_lost_peers".to_owned(),
            lost.iter().cloned().collect::<Vec<_>>().join(" "),
        );
        if lost.is_disjoint(&record.in_sync) && progress == Progress::Reached {
            return Ok(true);
        }
        self.volumes.held.push(Held { spec: spec.clone(), token, volume, without: lost });
        Ok(false)
    }

    /// Checks whether the data plane is disconnected from this peer, because its replica was
    /// stopped or its link is cut. Such a peer has to be removed from the record before a
    /// promotion. The data plane's report is newer than the peer's status, which comes through the
    /// log.
    fn is_away(&self, volume: &str, node: &str) -> bool {
        self.volumes.away.get(volume).is_some_and(|away| away.contains(node))
    }

    /// Checks whether the replica here is one of three or more, and is not connected to a majority.
    fn is_outnumbered(&self, volume: &str) -> bool {
        let Some(definition) = self.state.cib.volume(volume) else { return false };
        let all = definition.replicas.len();
        let connected = definition.replicas.iter().filter(|r| !self.is_away(volume, &r.node));
        all > 2 && connected.count() * 2 <= all
    }

    /// After a promotion without some peers, tells the data plane the epoch of the record that
    /// allowed it. The promotion has left these peers behind already, so they are not listed again.
    /// Otherwise a peer that is back in sync by now, and about to be recorded, would be left behind
    /// once more.
    pub(super) fn promoted_without(&mut self, spec: &OpSpec) {
        let param = |name: &str| spec.params.get(name).map(String::as_str);
        if spec.op != "promote" || param("CRM_meta_lost_peers").is_none_or(str::is_empty) {
            return;
        }
        if let Some(volume) = volume_of(&spec.agent, param).map(str::to_owned) {
            let (peers, epoch) = (BTreeSet::new(), self.record(&volume).epoch);
            self.volumes.promoted_in.insert(volume.clone(), epoch);
            self.effects.push_back(Effect::DropPeers { volume, peers, epoch });
        }
    }

    /// Records which replicas are in sync: through the log with a quorum, locally when this node
    /// continues alone. Returns true when the record is in force.
    fn write_record(&mut self, volume: &str, in_sync: BTreeSet<String>) -> bool {
        let record = self.record(volume);
        if self.volumes.proposed.get(volume).is_some_and(|proposed| *proposed > record.epoch) {
            return false; // a change is pending: its outcome is not known before it has arrived
        }
        if record.in_sync == in_sync {
            return true;
        }
        if self.leadership.quorate {
            let epoch = record.epoch + 1;
            self.volumes.proposed.insert(volume.to_owned(), epoch);
            self.propose(Command::VolumeInSync { volume: volume.to_owned(), epoch, in_sync });
            return false;
        }
        let leaves = |node: &&String| !in_sync.contains(*node);
        let unclean = record.in_sync.iter().filter(leaves).any(|node| !self.node_view(node).clean);
        if self.mode() != Mode::Alone || unclean {
            // A peer that may be alive could be promoted with the data that it has. It is left
            // behind only when it is confirmed off.
            return false;
        }
        let floor = self.volumes.floor.get(volume).copied().unwrap_or_default();
        let epoch = record.epoch.max(floor) + 1;
        match self.logged_primary(volume) {
            Some(node) => self.volumes.taken_from.insert(volume.to_owned(), node),
            None => self.volumes.taken_from.remove(volume),
        };
        self.volumes.local_records.insert(volume.to_owned(), VolumeRecord { epoch, in_sync });
        self.volumes.alone.insert(volume.to_owned());
        self.keep_records();
        true
    }

    /// Returns another node on which the volume is promoted, according to the log.
    pub(super) fn logged_primary(&self, volume: &str) -> Option<String> {
        let managers = self.managers(volume);
        let promoted = |status: &crm_core::status::NodeStatus| {
            let role = |id: &String| status.resources.get(id).and_then(|history| history.role);
            managers.iter().any(|id| role(id) == Some(crm_core::cib::Role::Promoted))
        };
        let mut nodes = self.state.status.nodes.iter();
        nodes.find(|(n, s)| **n != self.me && promoted(s)).map(|(n, _)| n.clone())
    }

    /// Checks whether this node has to wait for the former primary of a volume, after both nodes
    /// continued alone. If the former primary continued, so did its clients, so its record goes to
    /// the log first. The wait ends when that node has published its status (its records come
    /// before that), or when the time is over.
    fn hears_first(&self, volume: &str) -> bool {
        self.now_ms < self.quorate_ms + HEAR_FIRST_MS
            && self
                .volumes
                .taken_from
                .get(volume)
                .is_some_and(|node| self.alive(node) && !self.node_view(node).online)
    }

    /// Returns when that wait ends at the latest, if this node waits for a former primary.
    pub(super) fn hears_until(&self) -> Option<u64> {
        let waits = self.leadership.quorate
            && self.volumes.local_records.keys().any(|volume| self.hears_first(volume));
        waits.then_some(self.quorate_ms + HEAR_FIRST_MS)
    }

    /// Completes pending changes of volumes, as far as possible.
    pub(super) fn settle_volumes(&mut self) {
        self.settle_disks();
        self.exclude_volumes();
        self.recover_excluded();
        self.score_undecided();
        for (volume, peers) in self.volumes.asks.clone() {
            if peers.iter().any(|peer| !self.is_away(&volume, peer)) {
                continue; // connected again: it will be reported as in sync, or as lost again
            }
            if self.is_outnumbered(&volume) {
                continue; // it could not write without them either, and they may go on without it
            }
            let mut in_sync = self.record(&volume).in_sync;
            in_sync.retain(|n| !peers.contains(n));
            if !self.may_record(&volume, &in_sync) {
                // The record no longer contains this node. It may not continue alone, and its
                // writes stay unacknowledged.
                continue;
            }
            if self.write_record(&volume, in_sync) {
                self.volumes.asks.remove(&volume);
                let epoch = self.record(&volume).epoch;
                self.effects.push_back(Effect::DropPeers { volume, peers, epoch });
            }
        }
        self.record_peers();
        for held in std::mem::take(&mut self.volumes.held) {
            if !self.is_in_sync(&held.volume) {
                let why =
                    format!("other nodes have continued with volume {} meanwhile", held.volume);
                self.lead.refused_late(held.token, &why);
                continue;
            }
            let progress = self.progress(&held.volume);
            if progress == Progress::Behind {
                self.lead.refused_late(held.token, &went_back(&held.volume));
                continue;
            }
            let mut in_sync = self.record(&held.volume).in_sync;
            in_sync.retain(|n| !held.without.contains(n));
            if progress == Progress::Reached && self.write_record(&held.volume, in_sync) {
                self.release_promotion(held.spec, held.token);
            } else {
                self.volumes.held.push(held);
            }
        }
    }

    /// Adds peers that are in sync to the record. The log removes a replica from the record when it
    /// learns of a new disk, and that may be after the sync to this disk has ended.
    fn record_peers(&mut self) {
        for (volume, mut peers) in self.volumes.back.clone() {
            let replicas = self.state.cib.volume(&volume).map(|v| v.replicas.as_slice());
            let stays = |n: &String| replicas.unwrap_or_default().iter().any(|r| r.node == *n);
            peers.retain(stays);
            self.volumes.back.insert(volume.clone(), peers);
            let peers = self.peers_back(&volume);
            let mut in_sync = self.record(&volume).in_sync;
            // A held promotion may be about to leave these peers behind, and would then wait
            // forever.
            let waits = self.volumes.held.iter().any(|held| held.volume == volume);
            if self.leadership.quorate
                && !waits
                && !peers.is_subset(&in_sync)
                && self.may_record(&volume, &peers)
            {
                in_sync.extend(peers);
                self.write_record(&volume, in_sync);
            }
        }
    }

    fn keep_records(&mut self) {
        self.effects.push_back(Effect::KeepRecords(self.volumes.local_records.clone()));
    }

    /// With a quorum, proposes the records that were made without one, and drops those that are not
    /// newer than the log. Returns false when a record has to wait.
    pub(super) fn publish_local_records(&mut self) -> bool {
        if !self.leadership.quorate {
            // What was proposed may be lost. It is proposed again when there is a quorum.
            self.volumes.disks_told.clear();
            for (volume, epoch) in std::mem::take(&mut self.volumes.proposed) {
                let floor = self.volumes.floor.entry(volume).or_default();
                *floor = epoch.max(*floor);
            }
            return true;
        }
        let mut all = true;
        for (volume, local) in self.volumes.local_records.clone() {
            let replicated = self.state.volumes.get(&volume).map_or(0, |r| r.epoch);
            if local.epoch <= replicated {
                self.volumes.local_records.remove(&volume);
                self.volumes.taken_from.remove(&volume);
                self.keep_records();
            } else if self.hears_first(&volume) {
                all = false;
            } else if self.volumes.proposed.get(&volume) != Some(&local.epoch) {
                self.volumes.proposed.insert(volume.clone(), local.epoch);
                let VolumeRecord { epoch, in_sync } = local;
                self.propose(Command::VolumeInSync { volume, epoch, in_sync });
            }
        }
        all
    }
}
