//! Control of replicated volumes: the in-sync record decides which replica may be promoted, and
//! when a primary may continue without a peer (ADR-0004).
//!
//! Of the [`Cluster`], this part changes only this node's status: it sets scores and marks, and
//! reports failures.
//!
//! # Why an acknowledged write survives
//!
//! The *in-sync record* of a volume is in the cluster log. It names the replicas that have every
//! acknowledged write, and its *epoch* grows with each change. The data plane (`crm-replica`)
//! acknowledges a write only when it is on all replicas that it was not allowed to leave behind.
//! As on any disk, only a flushed write survives a power cut of all of them. This module decides
//! when a replica may be left behind, and keeps the record true:
//!
//! 1. **The record shrinks first.** A primary that has lost a peer holds its writes and asks
//!    ([`crate::Event::MayDrop`]). [`Effect::DropPeers`] follows only when a record without that
//!    peer is in force. In the other order, a crash between the two would leave a replica in the
//!    record that lacks a write.
//! 2. **Only a replica in the record is promoted** ([`Volumes::prepare`]). The promotion
//!    waits until the missing peers are out of the record. A former primary among them may still
//!    run. But its writes wait for the peer that is now promoted, and by rule 3 it cannot leave
//!    that peer behind.
//! 3. **Only a replica in the record changes it** ([`Records::may_record`]), or a primary that
//!    works with the disks of such replicas. The log accepts each epoch once. So if two replicas
//!    try to leave each other behind, only the first succeeds. The other one fails its requests.
//!    A person can pass the record to another replica: by `--force`, or to end a split brain.
//! 4. **The record grows last**: when the data plane reports that the resync is complete.
//! 5. **A name is not enough.** The replica must be on the recorded disk, and must have reached the
//!    recorded checkpoint ([`checkpoints`]). Otherwise a blank disk or a restored snapshot would
//!    be promoted.
//!
//! Without a quorum the log takes no record. Then only the survivor of two nodes may make one, and
//! only when the peer counts as gone, which with fencing means confirmed off ([`records`]). It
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
//! | 5 | [`crate::Event::Resynced`]: beta may be promoted again | 9: alpha, beta |
//!
//! At step 3 the service is down. That is the price of the write of step 2, and only an operator
//! can choose otherwise (`crm volume promote --force`).

mod checkpoints;
mod leases;
mod records;
mod replicas;
mod stopped_peers;

use crate::cluster::Cluster;
use crate::event::{Effect, VolumeSeen};
use crate::executor::{Executor, Order};
use crate::local_node::LocalNode;
use crate::local_volumes::{is_left_out, is_unjudged};
use crate::outbox::Outbox;
use checkpoints::{Checkpoints, Progress};
use crm_core::cib::{Volume, volume_of};
use crm_core::status::Token;
use crm_core::store::{BEHIND_PREFIX, Command, LocalRecord, State};
use crm_policy::plan::OpSpec;
use records::Records;
use replicas::{Disk, Replicas, day0, recorded_disk};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use stopped_peers::{StoppedPeers, is_stopped};

/// Promotion score of a replica that is known to be the newest only by the record. Any other
/// replica that may be promoted is preferred.
const VOUCHED_SCORE: i32 = 100;

/// How long a promotion waits for the data plane to see the former primary go, in milliseconds.
const FORMER_PRIMARY_MS: u64 = 3000;

/// A promotion that waits for the former primary to go, for its record, or for the report of a
/// checkpoint.
#[derive(Debug)]
pub(crate) struct Held {
    order: Order,
    volume: String,
    /// The peers that it leaves behind.
    without: BTreeSet<String>,
    /// Until then it waits for the former primary. Only afterwards is `without` final.
    until_ms: Option<u64>,
}

impl Held {
    pub(crate) const fn token(&self) -> Token {
        self.order.token
    }
}

/// The known state of volumes, and what is pending for them.
#[derive(Debug, Default)]
pub(crate) struct Volumes {
    replicas: Replicas,
    records: Records,
    checkpoints: Checkpoints,
    leases: leases::Leases,
    stopped_peers: StoppedPeers,
    /// Peers that the primary here has lost. Its writes wait until it may continue without them.
    asks: BTreeMap<String, BTreeSet<String>>,
    /// Peers that the primary here has reported as in sync again.
    back: BTreeMap<String, BTreeSet<String>>,
    held: Vec<Held>,
    /// Disks that were proposed to the log.
    proposed_disks: BTreeMap<String, Disk>,
    /// Volumes for which the data plane was ordered to start with the data on the disk here.
    begun: BTreeSet<String>,
    /// Volumes for which the data plane was told that the data here does not count.
    doubted: BTreeSet<String>,
    /// Volumes whose primary here has no disk and may continue with the disks of its peers.
    remote: BTreeSet<String>,
    /// Volumes for which the data plane was ordered to fail all requests.
    excluded: BTreeSet<String>,
    /// The epoch that the data plane was told after the promotion of each primary here.
    promoted_in: BTreeMap<String, u64>,
    /// Volumes whose earlier replica here is down, while their resource may count as running.
    taken_down: BTreeSet<String>,
}

impl Volumes {
    /// Starts from the records that an earlier daemon kept.
    pub(crate) fn with_records(local: BTreeMap<String, LocalRecord>) -> Self {
        Self { records: Records::new(local), ..Self::default() }
    }

    /// Forgets what is known of deleted volumes, because a new one may get the same name.
    pub(crate) fn forget_deleted(&mut self, before: &State, now: &State) {
        if Arc::ptr_eq(&before.cib, &now.cib) {
            return;
        }
        let day0 = |state: &State, name: &str| state.cib.volume(name).map(|volume| volume.day0);
        let is_same = |name: &str| day0(before, name) == day0(now, name);
        self.records.forget_deleted(is_same);
        // After a change of its disks, the log has to hear again what they hold.
        self.proposed_disks.retain(|name, _| {
            // A snapshot of the log may hide that a replica was removed and added again.
            let [then, since] =
                [before, now].map(|state| state.replicas.get(name).map(|r| &r.added));
            before.cib.volume(name) == now.cib.volume(name) && then == since
        });
        // A rollback replaces a volume in one step, while its old replica is still up.
        let is_kept =
            |name: &str| is_same(name) || day0(before, name).is_none() || day0(now, name).is_none();
        self.replicas.retain(is_kept);
        // A report on the new volume may have come first.
        self.leases.retain(|name| now.cib.volume(name).is_some_and(|v| v.options.has_leases()));
        self.back.retain(|name, _| is_kept(name));
        self.begun.retain(|name| is_kept(name));
        self.doubted.retain(|name| is_kept(name));
        self.checkpoints.forget_deleted(before, now);
    }

    /// Drops the promotions that wait for a record, because their plan is over.
    pub(crate) fn forget_held(&mut self) {
        self.held.clear();
    }

    /// Returns whether a primary here holds back requests until it may go on without a peer.
    pub(crate) fn suspended(&self) -> bool {
        self.asks.keys().any(|volume| !self.excluded.contains(volume))
    }

    pub(crate) fn ask(&mut self, volume: String, peers: BTreeSet<String>) {
        subtract(&mut self.back, &volume, &peers);
        self.asks.insert(volume, peers);
    }

    pub(crate) fn resynced(&mut self, volume: String, peers: BTreeSet<String>) {
        subtract(&mut self.asks, &volume, &peers);
        self.back.entry(volume).or_default().extend(peers);
    }

    /// Returns when time alone ends a wait.
    pub(crate) fn deadline(&self, cluster: &Cluster) -> Option<u64> {
        let me = &cluster.me;
        let checkpoint = self.checkpoints.deadline(me.now_ms());
        // From then on, users that were not heard lose their leases.
        let leases = (!me.state().leases.is_empty()).then(|| me.listening_ms() + me.startup_ms());
        let leases = leases.filter(|at| *at > me.now_ms());
        let arrival = self.leases.deadline(me.now_ms());
        let held = self.held.iter().filter_map(|held| held.until_ms).min();
        let stopped = self.stopped_peers.deadline(me.now_ms());
        let all = [self.records.deadline(cluster), checkpoint, leases, arrival, held, stopped];
        all.into_iter().flatten().min()
    }

    /// Processes a report of the data plane. The promotion score becomes a node attribute at once.
    pub(crate) fn seen(&mut self, cluster: &mut Cluster, seen: &VolumeSeen, out: &mut Outbox) {
        let volume = &seen.name;
        let was_primary = self.replicas.is_primary(volume);
        self.replicas.seen(seen);
        self.checkpoints.seen(seen);
        self.begun.remove(volume);
        self.doubted.remove(volume);
        self.remote.remove(volume);
        if seen.up {
            self.taken_down.remove(volume);
        } else if seen.earlier {
            self.taken_down.insert(volume.clone());
        }
        if !seen.primary {
            self.demoted(&cluster.me, volume);
        }
        self.server_seen(&cluster.me, volume, out);
        if was_primary && !seen.primary && !cluster.me.has_leases(volume) {
            // Without a demotion, its device was lost with the data plane, and so was everything on
            // it. The configuration may have no monitor for the promoted role that would notice.
            report_failure(cluster, volume, &lost_device(volume), out);
        }
        if seen.first {
            self.order_again(&cluster.me, volume, out);
        }
        subtract(&mut self.back, volume, &(&seen.away | &seen.without_data));
        if self.replicas.is_undecided(volume) {
            self.score_undecided(cluster, out);
        } else {
            set_score(cluster, volume, seen.score.filter(|_| seen.up), out);
        }
    }

    /// Forgets what applies only to a primary.
    fn demoted(&mut self, me: &LocalNode, volume: &str) {
        self.records.demoted(volume);
        self.excluded.remove(volume);
        self.promoted_in.remove(volume);
        self.asks.remove(volume);
        // Its reports of peers in sync may be out of date, because others may have continued
        // since. With two replicas they are still valid: the other node cannot continue without
        // leaving this one behind, which ends the connection.
        if me.volume(volume).is_none_or(|v| v.near().count() > 2) {
            self.back.remove(volume);
        }
    }

    /// Repeats the orders that still apply and that no report or question would bring about.
    fn order_again(&mut self, me: &LocalNode, volume: &str, out: &mut Outbox) {
        self.asks.remove(volume);
        if self.excluded.contains(volume)
            && (self.is_left_behind(me, volume) || me.stops_without_quorum())
        {
            out.push(Effect::ExcludeVolume { volume: volume.to_owned() });
        }
        if let Some(&epoch) = self.promoted_in.get(volume) {
            let (volume, peers) = (volume.to_owned(), BTreeSet::new());
            out.push(Effect::DropPeers { volume, peers, epoch });
        }
    }

    /// Scores replicas that are not known to be the newest, while their missing peers are lost or
    /// stopped, or have lost their data. With a quorum, the newest record says which replicas have
    /// every acknowledged write.
    fn score_undecided(&self, cluster: &mut Cluster, out: &mut Outbox) {
        for seen in self.replicas.undecided() {
            let score = self.is_vouched(cluster, seen).then_some(VOUCHED_SCORE);
            set_score(cluster, &seen.name, score, out);
        }
    }

    fn is_vouched(&self, cluster: &Cluster, seen: &VolumeSeen) -> bool {
        let (me, VolumeSeen { name, away, without_data, .. }) = (&cluster.me, seen);
        let far = me.volume(name).map(|volume| volume.far.clone()).unwrap_or_default();
        let (away, without_data) = (away - &far, without_data - &far);
        me.quorate()
            && self.is_in_sync(me, name)
            && self.has_every_write(me, name)
            && !(away.is_empty() && without_data.is_empty())
            && away.iter().all(|node| {
                !cluster.alive(node)
                    || cluster.stands_aside(node)
                    || lacks_disk(me, name, node)
                    || self.stopped_peers.stays_away(cluster, name, node)
                        && !self.replicas.is_outnumbered(me, name)
            })
    }

    fn is_in_sync(&self, me: &LocalNode, volume: &str) -> bool {
        self.records.is_in_sync(me, &self.replicas, volume)
    }

    fn is_left_behind(&self, me: &LocalNode, volume: &str) -> bool {
        self.records.is_left_behind(me, &self.replicas, volume)
    }

    /// Checks that the replica here has reached the newest checkpoint that the log can know.
    fn has_every_write(&self, me: &LocalNode, volume: &str) -> bool {
        !me.is_catching_up() && self.checkpoints.progress(me, volume) == Progress::Reached
    }

    /// Returns the volumes that are primary here, but that others continued without this node.
    pub(crate) fn left_behind(&self, me: &LocalNode) -> impl Iterator<Item = &String> {
        self.replicas.primaries().filter(|volume| self.is_left_behind(me, volume))
    }

    /// Tells the other nodes which replicas here are in the record although they lack writes.
    pub(crate) fn mark_behind(
        &mut self,
        me: &LocalNode,
        executor: &mut Executor,
        out: &mut Outbox,
    ) {
        let behind = self.checkpoints.find_behind(me, &self.records, &self.replicas);
        let behind = BTreeSet::from_iter(behind.iter().map(|v| format!("{BEHIND_PREFIX}{v}")));
        let marks = executor.status().attrs.keys().filter(|name| name.starts_with(BEHIND_PREFIX));
        let marks: BTreeSet<String> = marks.cloned().collect();
        for name in marks.symmetric_difference(&behind) {
            executor.set_attr(me, name, behind.contains(name).then(|| "true".to_owned()), out);
        }
    }

    /// With a quorum, proposes the records that were made without one. Returns false when a record
    /// has to wait.
    pub(crate) fn publish_records(&mut self, cluster: &Cluster, out: &mut Outbox) -> bool {
        if !cluster.me.quorate() {
            // What was proposed may be lost. It is proposed again when there is a quorum.
            self.proposed_disks.clear();
        }
        self.records.publish(cluster, out)
    }

    /// Proposes the confirmed checkpoints.
    pub(crate) fn record_checkpoints(&mut self, me: &LocalNode, out: &mut Outbox) {
        self.checkpoints.record(me, &self.records, &self.replicas, out);
    }

    /// Completes pending changes of volumes, as far as possible.
    pub(crate) fn settle(&mut self, cluster: &mut Cluster, out: &mut Outbox) {
        self.settle_disks(cluster, out);
        self.exclude(&cluster.me, out);
        self.doubt(&cluster.me, out);
        self.recover_excluded(cluster, out);
        self.stopped_peers.update(cluster, &self.replicas);
        self.score_undecided(cluster, out);
        self.drop_peers(cluster, out);
        self.record_peers(cluster, out);
        self.settle_leases(cluster, out);
        self.report_failed_uses(cluster, out);
        self.report_taken_down(cluster, out);
    }

    /// Reports a resource as stopped when its replica has made way for a new volume. A node that
    /// has missed a rollback boots with the earlier replica, and a probe may find that one running.
    /// Without a monitor, nothing else would notice, and the new replica would never start.
    fn report_taken_down(&mut self, cluster: &mut Cluster, out: &mut Outbox) {
        let Cluster { me, executor, .. } = cluster;
        self.taken_down.retain(|volume| {
            let mut waits = false;
            for resource in me.managers(volume) {
                waits |= !executor.found_stopped(me, resource, out);
            }
            waits
        });
    }

    /// Proposes to the log on which disks the replicas here are. Tells the data plane which of them
    /// hold the first data of their volume.
    fn settle_disks(&mut self, cluster: &Cluster, out: &mut Outbox) {
        let me = &cluster.me;
        if !me.quorate() || me.state().feature_level() < 2 {
            return;
        }
        for (volume, disk) in self.replicas.disks() {
            let filled = !disk.empty && is_empty(me, &volume, me.name());
            // The log may have this disk from a report while it had failed, which told no path.
            let is_awaited = disk.path.is_some() && is_unjudged(me.state(), &volume, me.name());
            if recorded_disk(me, &volume) != Some(&disk.id) || filled || is_awaited {
                self.propose_disk(cluster, volume, disk, out);
            } else if self.replicas.works_remotely(me, &volume) {
                if self.remote.insert(volume.clone()) {
                    out.push(Effect::VolumeRecorded { volume });
                }
            } else if self.holds_the_data(me, &volume, disk.empty)
                && self.begun.insert(volume.clone())
            {
                out.push(Effect::BeginVolume { volume });
            }
        }
    }

    /// Returns the peers that the primary here has reported as in sync, without those whose replica
    /// is still empty in the log, or about to be emptied.
    fn peers_back(&self, me: &LocalNode, volume: &str) -> BTreeSet<String> {
        let peers = self.back.get(volume).into_iter().flatten();
        let known = me.state().replicas.get(volume);
        let is_given_up = |node: &String| known.is_some_and(|known| known.given_up.contains(node));
        peers.filter(|node| !is_empty(me, volume, node) && !is_given_up(node)).cloned().collect()
    }

    /// Proposes to the log that the replica here is on another disk, which removes it from the
    /// record. If the disk of a primary has failed and the record contains no other replica, the
    /// peers that have everything are recorded first. Otherwise the record would contain no replica
    /// at all.
    fn propose_disk(&mut self, cluster: &Cluster, volume: String, disk: Disk, out: &mut Outbox) {
        let me = &cluster.me;
        let mut in_sync = self.records.get(me, &volume).in_sync;
        let failed = disk.empty && self.replicas.is_primary(&volume);
        if failed && in_sync.len() == 1 && in_sync.contains(me.name()) {
            in_sync.extend(self.peers_back(me, &volume));
            if in_sync.len() > 1 {
                self.records.write(cluster, &volume, in_sync, out);
            }
            return;
        }
        if self.proposed_disks.insert(volume.clone(), disk.clone()).as_ref() != Some(&disk) {
            let Disk { id, path, empty, replaced, owner } = disk;
            let node = me.name().clone();
            let day0 = day0(me, &volume);
            out.propose(Command::VolumeDisk {
                volume,
                node,
                disk: id,
                empty,
                day0,
                path,
                replaced,
                owner,
            });
        }
    }

    /// Checks whether the data of the volume is here by the record, while the data plane cannot
    /// know that: the replica is new, or it has booted and the record contains no other one, or it
    /// has a peer to fill. Only a replica in the record can have gone on without this one, so all
    /// of those must be connected before a peer is filled.
    fn holds_the_data(&self, me: &LocalNode, volume: &str, empty: bool) -> bool {
        let in_sync = self.records.get(me, volume).in_sync;
        let mut others = in_sync.iter().filter(|node| *node != me.name());
        let fills = self.replicas.has_peer_to_fill(volume)
            && others.all(|node| self.replicas.sees_data_of(volume, node));
        let alone = in_sync.len() == 1 && self.replicas.is_undecided(volume);
        (empty || alone || fills) && in_sync.contains(me.name()) && self.has_every_write(me, volume)
    }

    /// Makes the requests to volumes fail that others continued without this node, so that the
    /// users of these volumes can stop.
    fn exclude(&mut self, me: &LocalNode, out: &mut Outbox) {
        let mut left: Vec<String> = self.left_behind(me).cloned().collect();
        if me.stops_without_quorum() {
            // Writes here wait for the log: for peers that this node must not leave behind, or for
            // the record that its disk failed. Their users could not stop otherwise.
            let waits = self.replicas.primaries().filter(|volume| {
                self.asks.contains_key(*volume)
                    || self.replicas.failed_disk_not_recorded(me, volume)
            });
            left.extend(waits.cloned());
        }
        for volume in left {
            if self.excluded.insert(volume.clone()) {
                out.push(Effect::ExcludeVolume { volume });
            }
        }
    }

    /// Keeps the secondaries here that may have writes of their own from filling an empty replica.
    /// The data plane finds a split brain by itself only when it meets the other side.
    fn doubt(&mut self, me: &LocalNode, out: &mut Outbox) {
        let own_writes = &me.state().own_writes;
        if me.is_catching_up() || own_writes.iter().all(|own| own.node != *me.name()) {
            return;
        }
        for (volume, disk) in self.replicas.disks() {
            let mut replicas = me.volume(&volume).into_iter().flat_map(Volume::near);
            if replicas.any(|own| own.node == *me.name() && own_writes.contains(own))
                && !disk.empty
                && !self.replicas.is_primary(&volume)
                && self.is_left_behind(me, &volume)
                && self.doubted.insert(volume.clone())
            {
                let peers = self.records.get(me, &volume).in_sync;
                out.push(Effect::DoubtVolume { volume, peers });
            }
        }
    }

    /// Reports primaries whose requests still fail after a short loss of quorum, although no other
    /// node continued without this one. Only a demotion makes the requests work again.
    fn recover_excluded(&mut self, cluster: &mut Cluster, out: &mut Outbox) {
        if !cluster.me.quorate() {
            return;
        }
        for volume in self.excluded.clone() {
            let reason = format!("volume {volume} failed writes while there was no quorum");
            // A server gives up its role instead.
            if !self.is_left_behind(&cluster.me, &volume)
                && !cluster.me.has_leases(&volume)
                && report_failure(cluster, &volume, &reason, out)
            {
                self.excluded.remove(&volume);
            }
        }
    }

    /// Lets primaries continue without the peers that they have lost, once the record allows it.
    fn drop_peers(&mut self, cluster: &Cluster, out: &mut Outbox) {
        let me = &cluster.me;
        for (volume, peers) in self.asks.clone() {
            if peers.iter().any(|peer| !self.replicas.is_away(&volume, peer)) {
                continue; // connected again: it will be reported as in sync, or as lost again
            }
            if self.replicas.is_outnumbered(me, &volume) {
                continue; // it could not write without them either, and they may go on without it
            }
            let mut in_sync = self.records.get(me, &volume).in_sync;
            in_sync.retain(|n| !peers.contains(n));
            if !self.records.may_record(me, &self.replicas, &volume, &in_sync) {
                // The record no longer contains this node. It may not continue alone, and its
                // writes stay unacknowledged.
                continue;
            }
            if self.records.write(cluster, &volume, in_sync, out) {
                self.asks.remove(&volume);
                let epoch = self.records.get(me, &volume).epoch;
                out.push(Effect::DropPeers { volume, peers, epoch });
            }
        }
    }

    /// Adds peers that are in sync to the record. The log removes a replica from the record when it
    /// learns of a new disk, and that may be after the sync to this disk has ended.
    fn record_peers(&mut self, cluster: &Cluster, out: &mut Outbox) {
        let me = &cluster.me;
        for (volume, mut peers) in self.back.clone() {
            let definition = me.volume(&volume);
            let stays = |n: &String| definition.is_some_and(|v| v.near().any(|r| r.node == *n));
            peers.retain(stays);
            self.back.insert(volume.clone(), peers);
            let peers = self.peers_back(me, &volume);
            let mut in_sync = self.records.get(me, &volume).in_sync;
            // A held promotion may be about to leave these peers behind, and would then wait
            // forever.
            let waits = self.held.iter().any(|held| held.volume == volume);
            if me.quorate()
                && !waits
                && !peers.is_subset(&in_sync)
                && self.records.may_record(me, &self.replicas, &volume, &peers)
            {
                in_sync.extend(peers);
                self.records.write(cluster, &volume, in_sync, out);
            }
        }
    }

    /// Corrects a copy of the replicated state: the newest records, and no promotion score for
    /// replicas that lack acknowledged writes.
    pub(crate) fn overlay(&self, me: &LocalNode, state: &mut State) {
        self.records.overlay(state);
        let mut behind: Vec<(String, String)> = Vec::new();
        for (volume, manager) in me.managed() {
            let Some(record) = state.volumes.get(volume) else { continue };
            for node in state.status.nodes.keys() {
                if !record.in_sync.contains(node) || state.is_behind(volume, node) {
                    behind.push((node.clone(), format!("master-{manager}")));
                }
            }
        }
        for (node, attr) in behind {
            if let Some(status) = state.status.nodes.get_mut(&node) {
                status.attrs.remove(&attr);
            }
        }
        for (volume, manager) in me.managed() {
            if let Some(volume) = me.volume(volume).filter(|volume| volume.options.has_leases()) {
                leases::score_clients(state, volume, &format!("master-{manager}"));
            }
        }
        leases::mark_unserved(state);
    }

    /// Adds what the agent of a volume has to know to an order, and returns it if it may run now.
    /// `Ok(None)`: a promotion is held until the record no longer contains the missing peers, and
    /// the replica has reported the recorded checkpoint.
    pub(crate) fn prepare(
        &mut self,
        cluster: &Cluster,
        mut order: Order,
    ) -> Result<Option<Order>, String> {
        let (me, spec) = (&cluster.me, &mut order.spec);
        // This node publishes its status only when no operation runs, and gets no lease before.
        if !me.is_caught_up() && leases::takes_one(me, spec) {
            return Err("it needs a lease, and this node does not write to the log yet".to_owned());
        }
        self.name_successors(cluster, spec);
        let Some(volume) = promoted_volume(spec) else { return Ok(Some(order)) };
        let Some(definition) = me.volume(&volume) else { return Ok(Some(order)) };
        if definition.options.has_leases() {
            // This only asks for the right to write. The rules apply to the server.
            spec.params.insert("CRM_meta_leased".to_owned(), "true".to_owned());
            return Ok(Some(order));
        }
        let record = self.records.get(me, &volume);
        if !self.is_in_sync(me, &volume) {
            return Err(format!(
                "the replica of {volume} here lacks acknowledged writes (in-sync record {}: {})",
                record.epoch,
                record.in_sync.iter().cloned().collect::<Vec<_>>().join(" ")
            ));
        }
        if me.is_catching_up() {
            return Err("this node has not read the newest entries of the log yet".to_owned());
        }
        keep_unprobed_primary(cluster, &volume, &record.in_sync)?;
        let progress = self.checkpoints.progress(me, &volume);
        if progress == Progress::Behind {
            return Err(went_back(&volume));
        }
        let lost = self.lost_peers(cluster, definition);
        name_lost_peers(spec, &lost);
        let until_ms =
            self.awaits_former_primary(&volume, &lost).then(|| me.now_ms() + FORMER_PRIMARY_MS);
        let are_left_behind = lost.is_disjoint(&record.in_sync)
            && (lost.is_empty() || self.records.is_settled(me, &volume));
        if are_left_behind && progress == Progress::Reached && until_ms.is_none() {
            return Ok(Some(order));
        }
        self.held.push(Held { order, volume, without: lost, until_ms });
        Ok(None)
    }

    /// Tells the stop of a replica which peers can go on with the volume. After a crash, such a
    /// peer is the target of a short resync, and cannot be promoted if its source leaves.
    fn name_successors(&self, cluster: &Cluster, spec: &mut OpSpec) {
        let Some(volume) = volume_in(spec, "stop") else { return };
        let mut peers = self.records.get(&cluster.me, &volume).in_sync;
        peers.retain(|node| {
            node != cluster.me.name() && cluster.alive(node) && !is_stopped(cluster, &volume, node)
        });
        spec.params.insert("CRM_meta_successors".to_owned(), Vec::from_iter(peers).join(" "));
    }

    /// Checks whether the data plane still follows a primary that does not count as lost. The
    /// leader may have noticed its death a moment earlier than this node.
    fn awaits_former_primary(&self, volume: &str, lost: &BTreeSet<String>) -> bool {
        let former = self.replicas.report(volume).and_then(|seen| seen.follows.as_ref());
        former.is_some_and(|node| !lost.contains(node))
    }

    /// Returns the peers that a promotion here has to leave behind.
    fn lost_peers(&self, cluster: &Cluster, volume: &Volume) -> BTreeSet<String> {
        let (me, name) = (&cluster.me, &volume.name);
        let in_sync = self.records.get(me, name).in_sync;
        let others = volume.replicas.iter().map(|r| &r.node).filter(|n| **n != *me.name());
        let lost = |n: &&String| {
            !cluster.alive(n)
                || !in_sync.contains(*n)
                || self.replicas.is_away(name, n)
                || is_left_out(me.state(), name, me.name(), n)
        };
        others.filter(lost).cloned().collect()
    }

    /// Takes the promotions that are held, for [`Self::review`].
    pub(crate) fn take_held(&mut self) -> Vec<Held> {
        std::mem::take(&mut self.held)
    }

    /// Returns a held promotion if it may run now. `Ok(None)`: it is held again.
    pub(crate) fn review(
        &mut self,
        cluster: &Cluster,
        mut held: Held,
        out: &mut Outbox,
    ) -> Result<Option<Order>, String> {
        let (me, volume) = (&cluster.me, &held.volume);
        if !self.is_in_sync(me, volume) {
            return Err(format!("other nodes have continued with volume {volume} meanwhile"));
        }
        keep_unprobed_primary(cluster, volume, &self.records.get(me, volume).in_sync)?;
        let progress = self.checkpoints.progress(me, volume);
        if progress == Progress::Behind {
            return Err(went_back(volume));
        }
        if let Some(until_ms) = held.until_ms {
            let definition = me.volume(volume).ok_or_else(|| format!("{volume} was deleted"))?;
            held.without = self.lost_peers(cluster, definition);
            if me.now_ms() < until_ms && self.awaits_former_primary(volume, &held.without) {
                self.held.push(held);
                return Ok(None);
            }
            name_lost_peers(&mut held.order.spec, &held.without);
            held.until_ms = None;
        }
        let recorded = self.records.get(me, volume).in_sync;
        if self.replicas.needs_resync(volume) && !recorded.is_disjoint(&held.without) {
            // The order rests on an old score. A peer that left the record may have the only copy.
            return Err(format!("the replica of {volume} here needs a resync first"));
        }
        let in_sync = &recorded - &held.without;
        if progress == Progress::Reached && self.records.write(cluster, volume, in_sync, out) {
            return Ok(Some(held.order));
        }
        self.held.push(held);
        Ok(None)
    }

    /// After a promotion without some peers, tells the data plane the epoch of the record that
    /// allowed it. The promotion has left these peers behind already, so they are not listed again.
    /// Otherwise a peer that is back in sync by now, and about to be recorded, would be left behind
    /// once more.
    pub(crate) fn succeeded(&mut self, me: &LocalNode, spec: &OpSpec, out: &mut Outbox) {
        let lost = spec.params.get("CRM_meta_lost_peers").is_some_and(|peers| !peers.is_empty());
        if let Some(volume) = promoted_volume(spec).filter(|_| lost) {
            self.tell_epoch(me, volume, out);
        }
    }

    fn tell_epoch(&mut self, me: &LocalNode, volume: String, out: &mut Outbox) {
        let (peers, epoch) = (BTreeSet::new(), self.records.get(me, &volume).epoch);
        self.promoted_in.insert(volume.clone(), epoch);
        out.push(Effect::DropPeers { volume, peers, epoch });
    }
}

/// Returns the volume that an operation promotes.
fn promoted_volume(spec: &OpSpec) -> Option<String> {
    volume_in(spec, "promote")
}

/// Returns the volume of an operation, if it is the one named `op`.
fn volume_in(spec: &OpSpec, op: &str) -> Option<String> {
    let volume = volume_of(&spec.agent, |name| spec.params.get(name).map(String::as_str));
    volume.filter(|_| spec.op == op).map(str::to_owned)
}

/// Sets the promotion score of the resources that manage a volume.
fn set_score(cluster: &mut Cluster, volume: &str, score: Option<i32>, out: &mut Outbox) {
    for resource in cluster.me.managers(volume) {
        let (name, value) = (format!("master-{resource}"), score.map(|s| s.to_string()));
        cluster.executor.set_attr(&cluster.me, &name, value, out);
    }
}

/// Reports a failed monitor of the resources that have a volume promoted here. Returns true if
/// there was one to report.
fn report_failure(cluster: &mut Cluster, volume: &str, reason: &str, out: &mut Outbox) -> bool {
    let mut reported = false;
    for resource in cluster.me.managers(volume) {
        reported |= cluster.executor.promoted_failed(&cluster.me, resource, reason.to_owned(), out);
    }
    reported
}

fn lost_device(volume: &str) -> String {
    format!("volume {volume} lost its device with its daemon")
}

/// Checks whether another node that is online has a primary of which the planner cannot know. A
/// cleanup leads to that where `resource-discovery` is `never`.
fn is_unprobed_primary(cluster: &Cluster, volume: &str, node: &str) -> bool {
    let state = cluster.me.state();
    let role = |id: &String| state.status.nodes.get(node)?.resources.get(id)?.role;
    node != cluster.me.name()
        && cluster.online(node)
        && cluster.me.managers(volume).iter().any(|id| role(id).is_none())
        && crm_core::report::replicas::report(state, volume, node).is_some_and(|own| own.primary)
        && !crm_core::report::findings::is_blockd_silent(state, node)
}

/// Refuses a promotion that would depose such a primary.
fn keep_unprobed_primary(
    cluster: &Cluster,
    volume: &str,
    in_sync: &BTreeSet<String>,
) -> Result<(), String> {
    in_sync.iter().find(|node| is_unprobed_primary(cluster, volume, node)).map_or(Ok(()), |node| {
        Err(format!(
            "{volume} is primary on {node}, which does not probe it: remove `resource-discovery` there"
        ))
    })
}

/// Checks whether a node says that it cannot open the disk of its replica, which so cannot connect.
fn lacks_disk(me: &LocalNode, volume: &str, node: &str) -> bool {
    crm_core::report::replicas::report(me.state(), volume, node).is_some_and(|own| own.lacks_disk())
}

/// Checks whether the log has recorded that the replica of a node holds no data.
fn is_empty(me: &LocalNode, volume: &str, node: &String) -> bool {
    me.state().replicas.get(volume).is_some_and(|r| r.empty.contains(node))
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

/// Tells the agent which peers a promotion leaves behind.
fn name_lost_peers(spec: &mut OpSpec, lost: &BTreeSet<String>) {
    let names: Vec<&str> = lost.iter().map(String::as_str).collect();
    spec.params.insert("CRM_meta_lost_peers".to_owned(), names.join(" "));
}
