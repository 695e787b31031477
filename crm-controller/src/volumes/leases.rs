//! Volumes with leases (ADR-0048): proposes the next lease, and makes the replica here primary
//! while the lease names it as the server. The rules of the in-sync record hold for a server as for
//! any primary.

use super::{Volumes, lost_device, report_failure};
use crate::cluster::Cluster;
use crate::event::Effect;
use crate::local_node::LocalNode;
use crate::local_volumes::is_left_out;
use crate::outbox::Outbox;
use crm_core::cib::{Role, UNSERVED_PREFIX, Volume};
use crm_core::lease::{Fitness, LEVEL_OF_EXPECTING, Lease, Presence, Right, Share, Usage, Wish};
use crm_core::report::DiskState;
use crm_core::report::replicas::report;
use crm_core::status::NodeView;
use crm_core::store::{Command, State};
use crm_policy::plan::OpSpec;
use std::collections::{BTreeMap, BTreeSet};

/// Promotion score of a node that would use a volume over the network. Any replica that may be
/// promoted is preferred.
const CLIENT_SCORE: i32 = 10;

/// How long after a guest has arrived its replica leaves the serving to the old one, in
/// milliseconds. The change would lengthen the guest's pause.
const ARRIVAL_MS: u64 = 1000;

/// What the data plane has reported, and what is under way.
#[derive(Debug, Default)]
pub(super) struct Leases {
    usages: BTreeMap<String, Usage>,
    /// What [`failure`] says of each usage, until the resource of its volume has been looked at.
    failures: BTreeMap<String, String>,
    /// The last proposal for each volume in this quorum.
    proposed: BTreeMap<String, Lease>,
    /// The epoch for which the role of a replica was ordered, since its last report.
    ordered: BTreeMap<String, u64>,
    /// Replicas that are ordered to serve without some of their peers.
    without_peers: BTreeSet<String>,
    /// Volumes whose guest is arriving here, and until when.
    arrivals: BTreeMap<String, u64>,
}

impl Leases {
    pub(super) fn retain(&mut self, is_kept: impl Fn(&str) -> bool) {
        self.proposed.retain(|name, _| is_kept(name));
        self.usages.retain(|name, _| is_kept(name));
        self.failures.retain(|name, _| is_kept(name));
    }

    pub(super) fn deadline(&self, now_ms: u64) -> Option<u64> {
        self.arrivals.values().copied().filter(|until| *until > now_ms).min()
    }

    /// Returns whether this node is about to inherit the right to write, or has just done so.
    fn is_arriving(&mut self, me: &LocalNode, usage: &Usage, lease: &Lease) -> bool {
        let inherits = |wish: Wish| {
            wish.write && (wish.share == Share::Heir || lease.grants(me.name(), Right::Heir))
        };
        if usage.wish.is_some_and(inherits) {
            self.arrivals.insert(usage.volume.clone(), me.now_ms() + ARRIVAL_MS);
        }
        self.arrivals.retain(|_, until| *until > me.now_ms());
        self.arrivals.contains_key(&usage.volume)
    }
}

/// Returns why a resource cannot have the volume promoted on this node.
fn failure(usage: &Usage) -> Option<String> {
    match (&usage.device, &usage.problem) {
        _ if usage.auto_promote == Some(true) => None,
        (Some(_), Some(why)) => Some(format!("volume `{}`: {why}", usage.volume)),
        // A new worker reports its wish or problem before it has taken the device over.
        (None, None) if usage.wish.is_none() => Some(lost_device(&usage.volume)),
        (Some(_), None) | (None, _) => None,
    }
}

impl Volumes {
    /// Takes a report of the data plane on the use of a volume.
    pub(crate) fn used(&mut self, usage: Usage) {
        let Leases { usages, failures, .. } = &mut self.leases;
        let now = failure(&usage);
        if usages.get(&usage.volume).and_then(failure) != now {
            failures.remove(&usage.volume);
            failures.extend(now.map(|reason| (usage.volume.clone(), reason)));
        }
        usages.insert(usage.volume.clone(), usage);
    }

    /// Reports each resource that counts as promoted here, although its device is gone or fails all
    /// requests. Only a demotion ends that, and there may be no monitor for the promoted role.
    pub(super) fn report_failed_uses(&mut self, cluster: &mut Cluster, out: &mut Outbox) {
        self.leases.failures.retain(|volume, reason| {
            let Cluster { me, executor, .. } = &*cluster;
            let waits = me.managers(volume).iter().any(|resource| executor.is_running(resource));
            // A monitor may have been faster.
            let histories = &executor.status().resources;
            let mut own = me.managers(volume).iter().filter_map(|id| histories.get(id.as_str()));
            let is_known = own.any(|history| history.failure.is_some());
            !is_known && !report_failure(cluster, volume, reason, out) && waits
        });
    }

    /// Follows a report on a replica.
    pub(super) fn server_seen(&mut self, me: &LocalNode, volume: &str, out: &mut Outbox) {
        self.leases.ordered.remove(volume);
        if self.replicas.is_primary(volume) && self.leases.without_peers.remove(volume) {
            self.tell_epoch(me, volume.to_owned(), out);
        }
    }

    pub(super) fn settle_leases(&mut self, cluster: &Cluster, out: &mut Outbox) {
        let me = &cluster.me;
        if !me.quorate() || me.is_catching_up() {
            return self.leases.proposed.clear();
        }
        // A volume that nobody uses or wants needs nothing, and there may be thousands.
        let busy = |usage: &&Usage| {
            let lease = me.state().leases.get(&usage.volume);
            usage.wish.is_some()
                || usage.expects != lease.is_some_and(|lease| lease.expecting.contains(me.name()))
                || lease.is_some_and(|lease| lease.server.is_some() || !lease.users.is_empty())
                || self.replicas.is_primary(&usage.volume)
        };
        for usage in Vec::from_iter(self.leases.usages.values().filter(busy).cloned()) {
            // An old device that is still open takes no lease, so its node must not serve.
            let leased = |volume: &&Volume| {
                volume.day0 == usage.day0
                    && volume.options.has_leases()
                    && usage.auto_promote.is_none_or(|was| was == volume.options.auto_promote())
            };
            let Some(volume) = me.volume(&usage.volume).filter(leased) else { continue };
            let lease = me.state().leases.get(&usage.volume).cloned().unwrap_or_default();
            let fitness =
                if usage.leaving { Fitness::Unfit } else { self.fitness(cluster, volume) };
            if usage.epoch == lease.epoch {
                self.order_role(cluster, volume, (&lease, fitness), out);
            }
            // Only a server that is connected gives its role to the writer.
            let arriving = self.leases.is_arriving(me, &usage, &lease);
            let best = if arriving { Presence::Alive } else { Presence::Connected };
            let presence = |node: &str| self.presence(cluster, volume, &usage, node).max(best);
            // The data plane takes no older epoch, and the log may have gone back.
            let behind = usage.epoch > lease.epoch;
            let fresh = usage.epoch == lease.epoch;
            let wish =
                usage.wish.and_then(|w| if fresh { Some(w) } else { lease.late(me.name(), w) });
            let shows = me.state().feature_level() >= LEVEL_OF_EXPECTING;
            let next = match behind {
                true => Some(Lease { epoch: usage.epoch + 1, ..lease.clone() }),
                false => (lease.retired(me.name()).filter(|_| fresh))
                    .or_else(|| lease.next(me.name(), wish, fitness, presence))
                    .or_else(|| lease.announced(me.name(), usage.expects).filter(|_| shows)),
            };
            if let Some(next) = next
                && self.leases.proposed.insert(usage.volume.clone(), next.clone()).as_ref()
                    != Some(&next)
            {
                let Usage { volume, day0, .. } = usage;
                out.propose(Command::Lease { volume, day0, base: lease.epoch, lease: next });
            }
        }
    }

    fn fitness(&self, cluster: &Cluster, volume: &Volume) -> Fitness {
        let (me, name) = (&cluster.me, &volume.name);
        let near = volume.near().any(|replica| replica.node == *me.name());
        let Some(seen) = self.replicas.report(name).filter(|seen| near && seen.up) else {
            return Fitness::Unfit;
        };
        if !self.is_in_sync(me, name)
            || self.replicas.is_outnumbered(me, name)
            || self.excluded.contains(name)
        {
            Fitness::Unfit
        } else if self.has_every_write(me, name)
            && if seen.undecided { self.is_vouched(cluster, seen) } else { seen.score.is_some() }
        {
            Fitness::Fit
        } else if seen.primary && seen.score.is_some() {
            Fitness::Tolerated
        } else {
            Fitness::Unfit
        }
    }

    fn presence(&self, cluster: &Cluster, volume: &Volume, usage: &Usage, node: &str) -> Presence {
        let (me, name) = (&cluster.me, &volume.name);
        let peer = volume.replicas.iter().any(|replica| replica.node == node)
            && self.replicas.report(name).is_some_and(|seen| seen.up)
            && !self.replicas.is_away(name, node)
            && !is_left_out(me.state(), name, me.name(), node);
        if peer && cluster.online(node) {
            Presence::Connected
        } else if peer
            || usage.guests.iter().any(|guest| guest == node)
            || cluster.alive(node) && !cluster.stands_aside(node)
        {
            Presence::Alive
        } else if cluster.node_view(node) == NodeView::GONE
            && me.disarmed().is_none()
            // After a start of this daemon, the others may just not have been heard yet.
            && (cluster.peers.session(node) != 0 || me.now_ms() >= me.listening_ms() + me.startup_ms())
        {
            Presence::Gone
        } else {
            Presence::Lost
        }
    }

    /// Promotes or demotes the replica here, as the lease says.
    fn order_role(
        &mut self,
        cluster: &Cluster,
        volume: &Volume,
        (lease, fitness): (&Lease, Fitness),
        out: &mut Outbox,
    ) {
        let (me, name) = (&cluster.me, &volume.name);
        let serves = lease.is_server(me.name());
        if serves == self.replicas.is_primary(name)
            || self.leases.ordered.get(name) == Some(&lease.epoch)
        {
            return;
        }
        if serves {
            let lost = self.lost_peers(cluster, volume);
            let in_sync = &self.records.get(me, name).in_sync - &lost;
            // Peers that were in sync for an earlier primary here must not be recorded meanwhile.
            super::subtract(&mut self.back, name, &lost);
            if fitness != Fitness::Fit || !self.records.write(cluster, name, in_sync, out) {
                return;
            }
            if !lost.is_empty() {
                self.leases.without_peers.insert(name.clone());
            }
            out.push(Effect::Serve { volume: name.clone(), lost, epoch: lease.epoch });
        } else {
            out.push(Effect::Resign { volume: name.clone() });
        }
        self.leases.ordered.insert(name.clone(), lease.epoch);
    }
}

/// Checks whether an operation begins the use of a volume with leases.
pub(super) fn takes_one(me: &LocalNode, spec: &OpSpec) -> bool {
    if spec.op != "start" {
        return super::promoted_volume(spec).is_some_and(|volume| me.has_leases(&volume));
    }
    let cib = &me.state().cib;
    let mut open_to_all = cib.volumes.iter().filter(|volume| volume.options.auto_promote());
    open_to_all.any(|volume| spec.params.get("device") == Some(&volume.device))
        || cib.primitive(&spec.resource).is_some_and(|guest| guest.disks().next().is_some())
}

/// Gives a low promotion score to the nodes that can use a volume over the network. `score` is the
/// name of the attribute, which only replicas that are in sync have so far.
pub(super) fn score_clients(state: &mut State, volume: &Volume, score: &str) {
    let servable = state.status.nodes.values().any(|status| status.attrs.contains_key(score));
    // While the server changes, no replica may have a score. The service waits for that.
    let writes =
        |node| state.leases.get(&volume.name).is_some_and(|l| l.grants(node, Right::Write));
    let lacking = state.status.nodes.iter().filter(|(node, status)| {
        volume.is_attached(node) && !status.attrs.contains_key(score) && (servable || writes(node))
    });
    for node in Vec::from_iter(lacking.map(|(node, _)| node.clone())) {
        if let Some(status) = state.status.nodes.get_mut(&node) {
            status.attrs.insert(score.to_owned(), CLIENT_SCORE.to_string());
        }
    }
}

/// Keeps a guest from starting while no replica can serve one of its disks. One that runs waits for
/// the next server, so it is not stopped for that.
pub(super) fn mark_unserved(state: &mut State) {
    let cib = std::sync::Arc::clone(&state.cib);
    if !cib.volumes.iter().any(|volume| volume.options.auto_promote()) {
        return;
    }
    for guest in cib.primitives() {
        let is_served = |name: &str| {
            let there = |node: &&String| {
                report(state, name, node).is_some_and(|report| report.disk != DiskState::Diskless)
            };
            let Some(volume) = cib.volume(name) else { return false };
            let near = Vec::from_iter(volume.near().map(|replica| &replica.node).filter(there));
            let (all, good) = (volume.near().count(), state.up_to_date(name));
            (all < 3 || near.len() > all / 2) && near.iter().any(|node| good.contains(*node))
        };
        let Some(name) = guest.disks().find(|name| !is_served(name)) else { continue };
        for status in state.status.nodes.values_mut() {
            let role = status.resources.get(&guest.id).and_then(|history| history.role);
            if role != Some(Role::Started) {
                status.attrs.insert(format!("{UNSERVED_PREFIX}{}", guest.id), name.to_owned());
            }
        }
    }
}
