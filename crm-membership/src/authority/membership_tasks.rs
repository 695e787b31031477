//! Maintains the membership: the leader's tasks, and what every node does when a peer returns.

use crate::authority::leadership::Leadership;
use crate::authority::proposer::Proposer;
use crate::authority::resignation;
use crate::authority::votes::Votes;
use crate::consensus::{Metrics, Peer, Raft, StoredMembership};
use crate::settings::Addresses;
use crate::transport::heartbeat::{Change, Heartbeats, Links, Target};
use crate::transport::node_context::NodeContext;
use crate::transport::raft_calls;
use crm_core::store::{Build, Command, LEVEL, Member, Outcome, State};
use crm_quorum::takeover::Event;
use openraft::async_runtime::WatchReceiver;
use openraft::{ChangeMembers, ServerState};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};

/// A learner that lacks at most this many entries counts as up to date. The rest follows with its
/// promotion.
const CAUGHT_UP: u64 = 64;
/// Interval after which the leader checks again without an event. Host names are resolved again
/// after a multiple of it.
const LOOK_AGAIN: Duration = Duration::from_secs(1);

/// The leader's next change of the membership.
#[derive(Debug, PartialEq, Eq)]
enum Duty {
    Propose(Box<Command>),
    Promote(u64),
    Remove(u64),
    Evict(u64),
    /// Service quorum no longer counts its vote (`last_man_standing`). It stays a learner, and
    /// votes again when it returns.
    Strike(u64),
    /// These members vote from now on, and the others are learners (ADR-0033).
    Voters(BTreeSet<u64>),
    /// This node is a witness or has no full vote, and hands the leadership over.
    HandOver(u64),
    Readdress(u64, Peer),
}

/// Runs the leader's tasks: records the cluster's name and uuid, promotes learners that have caught
/// up, and removes replaced members.
pub(crate) async fn lead(
    proposer: Proposer,
    heartbeats: Arc<Heartbeats>,
    mut leadership: watch::Receiver<Leadership>,
    mut votes: watch::Receiver<Option<Votes>>,
) {
    let (mut metrics, mut server) = (proposer.raft.metrics(), proposer.raft.server_metrics());
    let mut states = proposer.context.machine.states();
    let mut peers = heartbeats.peers();
    let mut handed = None;
    loop {
        // Raft's metrics also change with every heartbeat. Those changes matter only while a member
        // has to catch up.
        let catching_up = proposer.context.settings.role.is_witness()
            || metrics
                .borrow_watched()
                .membership_config
                .membership()
                .learner_ids()
                .next()
                .is_some();
        let wake = async {
            tokio::select! {
                biased;
                change = leadership.changed() => change.is_ok(),
                change = states.changed() => change.is_ok(),
                change = peers.changed() => change.is_ok(),
                Ok(()) = votes.changed() => true,
                change = server.changed() => change.is_ok(),
                change = metrics.changed(), if catching_up => change.is_ok(),
            }
        };
        if let Ok(false) = tokio::time::timeout(LOOK_AGAIN, wake).await {
            return;
        }
        leadership.mark_unchanged();
        let seen = metrics.borrow_watched().clone();
        if seen.state != ServerState::Leader {
            continue;
        }
        let alive: BTreeSet<String> = peers
            .borrow_and_update()
            .iter()
            .filter(|(_, health)| health.alive)
            .map(|(name, _)| name.clone())
            .collect();
        let state = Arc::clone(&states.borrow_and_update());
        let counted = votes.borrow_and_update().clone();
        // Hand over only once per term: after a leader has started to hand over, it no longer
        // leads, even if that fails.
        let context = &proposer.context;
        let ready = alive.iter().filter(|name| !context.is_behind(name)).cloned().collect();
        let heir = heir(context, &seen, &state, &ready);
        if let Some(heir) = heir.filter(|_| handed != Some(seen.current_term)) {
            handed = Some(seen.current_term);
            fulfil(&proposer, Duty::HandOver(heir)).await;
        } else if !context.is_leading() {
            tracing::trace!("no quorum confirms this leader");
        } else if let Some(duty) = next_duty(context, &seen, &state, &alive) {
            fulfil(&proposer, duty).await;
        } else if let Some(votes) = counted
            && let Some(id) = struck_out(&seen, &votes, &alive)
        {
            fulfil(&proposer, Duty::Strike(id)).await;
        }
    }
}

/// Returns the member to which this leader hands over if it is a witness or has no full vote: a
/// live voter that is not a witness and has nearly all entries.
fn heir(
    context: &NodeContext,
    metrics: &Metrics,
    state: &State,
    alive: &BTreeSet<String>,
) -> Option<u64> {
    let membership = metrics.membership_config.membership();
    let votes = |id: &u64| membership.get_joint_config().iter().all(|set| set.contains(id));
    let witness = state.is_witness(&context.settings.name) && context.is_leading();
    if !witness && votes(&metrics.id) {
        return None;
    }
    let fit = |(id, peer): &(&u64, &Peer)| {
        votes(id)
            && alive.contains(&peer.name)
            && !state.is_witness(&peer.name)
            && behind(metrics, **id).is_some_and(|entries| entries <= CAUGHT_UP)
    };
    let fit = membership.nodes().filter(fit);
    fit.min_by_key(|(id, _)| (behind(metrics, **id), **id)).map(|(id, _)| *id)
}

/// Returns a raft voter that is dead and whose vote service quorum no longer counts.
fn struck_out(metrics: &Metrics, votes: &Votes, alive: &BTreeSet<String>) -> Option<u64> {
    let current: &StoredMembership = &metrics.membership_config;
    if !votes.quorate || current.log_id() != metrics.committed_membership_config.log_id() {
        return None;
    }
    let membership = current.membership();
    let voters: BTreeSet<u64> = membership.voter_ids().collect();
    let gone = |name: &String| votes.struck.contains(name) && !alive.contains(name);
    let gone = |(id, peer): &(&u64, &Peer)| voters.contains(*id) && gone(&peer.name);
    membership.nodes().find(gone).map(|(id, _)| *id).filter(|id| *id != metrics.id)
}

/// Returns how many entries a follower lacks, as far as this leader knows.
fn behind(metrics: &Metrics, id: u64) -> Option<u64> {
    let matched = metrics.replication.as_ref()?.get(&id).copied().flatten()?;
    Some(metrics.last_log_index.unwrap_or(0).saturating_sub(matched.index))
}

fn next_duty(
    context: &NodeContext,
    metrics: &Metrics,
    state: &State,
    alive: &BTreeSet<String>,
) -> Option<Duty> {
    let settings = &context.settings;
    if state.cluster_uuid.is_empty() {
        let (name, uuid) = (settings.cluster.name.clone(), settings.cluster.uuid.clone());
        return Some(Duty::Propose(Box::new(Command::Found { name, uuid })));
    }
    let departed = |id: &u64| state.departed.contains_key(id);
    if !state.members.contains_key(&settings.name) && !departed(&settings.raft_id) {
        let Addresses { address, links } = context.own();
        let role = settings.role;
        let member = Member { links, role, ..Member::new(settings.raft_id, address) };
        let name = settings.name.clone();
        return Some(Duty::Propose(Box::new(Command::SetMember { name, member })));
    }
    let current: &StoredMembership = &metrics.membership_config;
    if current.log_id() != metrics.committed_membership_config.log_id() {
        return None;
    }
    let membership = current.membership();
    let learners: BTreeSet<u64> = membership.learner_ids().collect();
    if let Some((id, _)) = membership.nodes().find(|(id, _)| departed(id)) {
        return Some(if learners.contains(id) { Duty::Remove(*id) } else { Duty::Evict(*id) });
    }
    for (id, peer) in membership.nodes() {
        let member = state.members.get(&peer.name).filter(|m| m.raft_id == *id);
        if let Some(member) = member.filter(|m| m.address != peer.address) {
            let (name, address) = (peer.name.clone(), member.address.clone());
            return Some(Duty::Readdress(*id, Peer { name, address }));
        }
    }
    for (id, peer) in membership.nodes().filter(|(id, _)| learners.contains(id)) {
        if state.members.get(&peer.name).is_some_and(|member| member.raft_id != *id) {
            return Some(Duty::Remove(*id));
        }
    }
    let heard = |id: u64, name: &str| {
        let caught_up = behind(metrics, id).is_some_and(|entries| entries <= CAUGHT_UP);
        // A node that is back may be heard, and yet take no calls. With its vote, nothing could be
        // committed.
        let answered = metrics.heartbeat.as_ref().and_then(|all| *all.get(&id)?);
        let answers = answered.is_some_and(|at| openraft::Instant::elapsed(&*at) <= LOOK_AGAIN);
        alive.contains(name) && (caught_up && answers || !learners.contains(&id))
    };
    // This also ends a change that an earlier leader has left half done.
    let wanted = resignation::wanted_voters(context, metrics, state, heard);
    let settled = membership.get_joint_config().iter().all(|voters| *voters == wanted);
    if state.has_dynamic_quorum() && !settled && wanted.contains(&metrics.id) {
        return Some(Duty::Voters(wanted));
    }
    let ready = |(id, peer): &(&u64, &Peer)| {
        let member = state.members.contains_key(&peer.name);
        let stays = !resignation::is_leaving(context, state, &peer.name);
        learners.contains(*id) && member && stays && heard(**id, &peer.name)
    };
    membership.nodes().find(ready).map(|(id, _)| Duty::Promote(*id))
}

async fn fulfil(proposer: &Proposer, duty: Duty) {
    // During a takeover, change the membership only as the takeover requests: this node leads with
    // the vote of a peer that is off, and others might be a majority without it.
    if proposer.context.succession.is_taking_over() {
        return;
    }
    // A voter that loses its vote stays as a learner, unless it is evicted.
    let retain = !matches!(duty, Duty::Evict(_));
    let change = match duty {
        Duty::Propose(command) => {
            if let Err(error) = proposer.propose(&command).await {
                tracing::warn!(%error, "cannot record this node in the cluster's state yet");
            }
            return;
        }
        Duty::HandOver(heir) => {
            tracing::info!(heir, "this member is not meant to lead: handing over");
            if let Err(error) = proposer.raft.trigger().transfer_leader(heir).await {
                tracing::warn!(%error, "leadership not handed over");
            }
            return;
        }
        Duty::Promote(id) => ChangeMembers::AddVoterIds(BTreeSet::from([id])),
        Duty::Voters(ids) => ChangeMembers::ReplaceAllVoters(ids),
        Duty::Remove(id) => ChangeMembers::RemoveNodes(BTreeSet::from([id])),
        // The raft id and the certificate identify a node, so a changed address cannot make it
        // another one.
        Duty::Readdress(id, peer) => ChangeMembers::SetNodes(BTreeMap::from([(id, peer)])),
        Duty::Evict(id) | Duty::Strike(id) => ChangeMembers::RemoveVoters(BTreeSet::from([id])),
    };
    match proposer.raft.change_membership(change, retain).await {
        Ok(response) => {
            let voters = response.membership.iter().flat_map(|now| now.voter_ids());
            tracing::info!(voters = voters.count(), "membership changed");
        }
        Err(error) => tracing::warn!(%error, "membership not changed; will try again"),
    }
}

/// Keeps the replicated state up to date about this node: its certificate, whether it has the CA's
/// key, its build, and its addresses.
pub(crate) async fn publish_own_facts(proposer: Proposer, too_old: watch::Sender<Option<String>>) {
    let context = Arc::clone(&proposer.context);
    let mut states = context.machine.states();
    loop {
        let state = Arc::clone(&states.borrow_and_update());
        let (name, raft_id) = (&context.settings.name, context.settings.raft_id);
        let member = state.members.get(name).is_some_and(|m| m.raft_id == raft_id);
        if let Err(why) = state.may_run(LEVEL) {
            too_old.send_replace(Some(why));
            return;
        }
        let (certificate, build) = (context.certificate(), Build::this());
        let mut news = Vec::new();
        if member && state.certificates.get(name) != Some(&certificate) {
            news.push(Command::Certificate { node: name.clone(), raft_id, certificate });
        }
        if member && state.builds.get(name) != Some(&build) {
            news.push(Command::Build { node: name.clone(), raft_id, build });
        }
        let stopped = state.members.get(name).is_some_and(|m| m.stopped.is_some());
        if member && stopped && !resignation::is_leaving(&context, &state, name) {
            news.push(Command::Stopping { node: name.clone(), raft_id, incarnation: None });
        }
        for command in news {
            match proposer.propose(&command).await {
                Ok(Outcome::Done { .. }) => {}
                Ok(outcome) => {
                    tracing::error!(
                        ?outcome,
                        "the cluster refuses this node's report about itself"
                    );
                }
                Err(error) => {
                    tracing::debug!(%error, "cannot report this node to the cluster yet");
                    // The build may raise the feature level, so the certificate has to come first.
                    break;
                }
            }
        }
        let Addresses { address, links } = context.own();
        let known = |m: &Member| (&m.address, &m.links) == (&address, &links);
        if member && !state.members.get(name).is_some_and(known) && !context.is_moving() {
            let command = Command::SetAddresses { name: name.clone(), raft_id, address, links };
            match proposer.propose(&command).await {
                Ok(Outcome::Done { .. }) => {}
                Ok(outcome) => {
                    tracing::error!(?outcome, "the cluster refuses the addresses of node.yaml");
                }
                Err(error) => tracing::debug!(%error, "cannot report this node's addresses yet"),
            }
        }
        if let Ok(Err(_)) = tokio::time::timeout(LOOK_AGAIN, states.changed()).await {
            return;
        }
    }
}

/// Updates the targets of the heartbeats when the members or their addresses change.
pub(crate) async fn aim(raft: Raft, context: Arc<NodeContext>, heartbeats: Arc<Heartbeats>) {
    let (metrics, mut server) = (raft.metrics(), raft.server_metrics());
    let mut states = context.machine.states();
    let (mut aimed, mut revoked) = (Vec::new(), states.borrow().revoked.len());
    let others = |context: &NodeContext| -> Vec<(u64, Peer, Addresses)> {
        let others =
            context.members().into_iter().filter(|(id, _)| *id != context.settings.raft_id);
        let placed = others.map(|(id, peer)| (id, peer.clone(), context.places(id, &peer)));
        placed.collect()
    };
    loop {
        context.learn(&metrics.borrow_watched().clone());
        // Close open connections after a certificate was revoked: they were accepted when it was
        // still valid.
        let now = states.borrow().revoked.len();
        if std::mem::replace(&mut revoked, now) != now {
            context.drop_channels();
        }
        let members = others(&context);
        let mut targets = Vec::new();
        for (raft_id, peer, places) in &members {
            let (raft_id, name) = (*raft_id, peer.name.clone());
            let addresses = look_up(&name, places).await;
            targets.push(Target { name, raft_id, addresses });
        }
        if targets != aimed {
            let addresses = targets.iter().flat_map(|target| target.addresses.iter().flatten());
            context.strangers.prefer(addresses.map(SocketAddr::ip));
            heartbeats.aim(targets.clone());
            aimed = targets;
        }
        let wake = async {
            loop {
                let go_on = tokio::select! {
                    biased;
                    change = server.changed() => change.is_ok(),
                    change = states.changed() => change.is_ok(),
                };
                context.learn(&metrics.borrow_watched().clone());
                let replaced = states.borrow().revoked.len() != revoked;
                if !go_on || replaced || others(&context) != members {
                    return go_on;
                }
            }
        };
        if let Ok(false) = tokio::time::timeout(LOOK_AGAIN * 5, wake).await {
            return;
        }
    }
}

/// Resolves the addresses of a peer's links.
async fn look_up(peer: &str, places: &Addresses) -> Vec<Option<SocketAddr>> {
    let mut addresses = Vec::new();
    for place in places.all() {
        let found = tokio::net::lookup_host(place).await.map(|mut found| found.next());
        match &found {
            Ok(Some(_)) => {}
            Ok(None) => tracing::warn!(peer, place, "this name has no address"),
            Err(error) => tracing::warn!(%error, peer, place, "cannot look up this name"),
        }
        addresses.push(found.ok().flatten());
    }
    addresses
}

/// Moves calls from a failed link to another one, and makes raft retry them at once.
pub(crate) async fn reroute(
    raft: Raft,
    context: Arc<NodeContext>,
    mut links: watch::Receiver<Links>,
) {
    while links.changed().await.is_ok() {
        let left = context.hang_up(&links.borrow_and_update().clone());
        if left.is_empty() {
            continue;
        }
        if let Err(fatal) = raft.trigger().reset_backoff(left).await {
            tracing::debug!(%fatal, "raft has stopped");
            return;
        }
    }
}

/// Greets the members that raft does not call. They may be out of date, or have taken over without
/// this node.
pub(crate) async fn seek(raft: Raft, context: Arc<NodeContext>) {
    let mut pace = tokio::time::interval(LOOK_AGAIN);
    loop {
        pace.tick().await;
        let metrics = raft.metrics().borrow_watched().clone();
        let known: BTreeSet<u64> =
            metrics.membership_config.nodes().map(|(id, _)| *id).chain([metrics.id]).collect();
        for (id, peer) in context.members().into_iter().filter(|(id, _)| !known.contains(id)) {
            raft_calls::greet(&context, id, peer).await;
        }
    }
}

/// Opens a new connection to a returned peer and makes raft replicate to it at once, instead of
/// after raft's back-off.
pub(crate) async fn welcome(
    raft: Raft,
    context: Arc<NodeContext>,
    mut changes: mpsc::UnboundedReceiver<Change>,
) {
    while let Some(change) = changes.recv().await {
        let (Change::Returned { name, .. } | Change::Died(name)) = &change;
        let Some(raft_id) = context.raft_id_of(name) else { continue };
        context.drop_channel(raft_id);
        context.succession.handle(match change {
            Change::Returned { incarnation, .. } => Event::Heard { peer: raft_id, incarnation },
            Change::Died(_) => Event::Lost { peer: raft_id },
        });
        if let Change::Returned { .. } = change
            && let Err(fatal) = raft.trigger().reset_backoff([raft_id]).await
        {
            tracing::debug!(%fatal, "raft has stopped");
            return;
        }
    }
}
