//! The replicated state, and the commands of the log that change it. [`State::apply`] is a pure
//! function, so every node computes the same state from the same log.

mod checkpoints;
mod command;
mod commit;
mod conflicts;
mod disk_removal;
mod divergence;
mod identity;
mod jobs;
mod leases;
mod level;
mod member_removal;
mod members;
mod own_writes;
mod owner;
mod precondition;
mod quorum;
mod records;
mod remotes;
mod removed;
pub(crate) mod replica_reports;
mod reporting;
mod retired;
mod secrets;
mod state;
mod stop_order;
mod storage;
mod survey;
mod trial;
mod unfenced;
mod volumes;
mod voting;
mod witness;

use crate::cib::Cib;
use crate::fencing::Record;
use crate::status::{NodeStatus, OpResult, Pending, ResourceHistory, Token, split_key};
use crate::volume_status::ReplicaReport;
use commit::add_node;
use std::collections::BTreeMap;

pub use crate::cib::Revision;
pub use crate::in_sync::{FormerPrimary, LocalRecord, VolumeRecord};
pub use crate::names::plain_name;
pub use checkpoints::{BEHIND_PREFIX, LEVEL_OF_CHECKPOINTS};
pub use command::{Command, Edit, JobEntry, Outcome, TrialStep};
pub use identity::LEVEL_OF_IDS;
pub use jobs::{JOBS_KEPT, LEVEL_OF_JOBS};
pub use leases::LEVEL_OF_SHARING;
pub use level::{LEVEL, LEVEL_OF_REPORTS};
pub use member_removal::NotRemoved;
pub use members::forget_node;
pub use records::{
    Build, Certificate, Checkpoint, DataRecords, Decision, Departed, Disarmed, FenceRequest,
    Fencing, Jobs, Member, MemberRole, Precondition, Recovered, Replicas, Retired, SecretVersion,
    Trial,
};
pub use reporting::{INCIDENTS_KEPT, LEVEL_OF_REPORTING};
pub use secrets::LEVEL_OF_SECRETS;
pub use state::{REVISIONS_KEPT, State};
pub use storage::LEVEL_OF_POOLS;
pub use volumes::LEVEL_OF_SESSIONS;

/// Returns the volumes whose replica reports are among these attributes of a node.
fn reported_volumes<'a>(names: impl Iterator<Item = &'a String>) -> Vec<String> {
    names.filter_map(|name| ReplicaReport::volume_of(name)).map(str::to_owned).collect()
}

impl State {
    /// Applies one command of the log.
    pub fn apply(&mut self, command: Command) -> Outcome {
        match command {
            Command::Found { name, uuid } => self.found(name, uuid),
            Command::Rename { name } => self.rename(name),
            Command::SetMember { name, member } => self.set_member(&name, member),
            Command::RemoveMember { name, raft_id, force, by, when_ms } => {
                self.remove_member(&name, raft_id, force, by, when_ms)
            }
            Command::SetAddresses { name, raft_id, address, links } => {
                self.set_addresses(&name, raft_id, address, links)
            }
            Command::Certificate { node, raft_id, certificate } => {
                self.certificate(&node, raft_id, certificate)
            }
            Command::Build { node, raft_id, build } => self.build(&node, raft_id, build),
            Command::Stopping { node, raft_id, incarnation } => {
                self.stopping(&node, raft_id, incarnation)
            }
            Command::Disarm { disarmed } => self.disarm(disarmed),
            Command::CommitCib { base, cib, author, message, when_ms } => self
                .overtaken(base, &cib)
                .unwrap_or_else(|| self.commit(base, *cib, author, message, when_ms)),
            Command::Edit { edits, author, message, when_ms } => {
                self.edit(&edits, author, message, when_ms)
            }
            Command::Trial(step) => self.trial_step(step),
            Command::Reunite { node, records, commit } => self.reunite(&node, &records, commit),
            Command::All(commands) => self.all(commands),
            Command::Require(needed) if self.holds(&needed) => self.done(),
            Command::Require(_) => Outcome::Stale,
            Command::Reports(reports) => self.reports(reports),
            Command::Job(entry) => self.job_entry(entry),
            Command::Ticket { name, ticket } => self.set_ticket(name, ticket),
            Command::Secret { file, id } => self.set_secret(file, id),
            Command::Alert(entry) => self.alert_entry(entry),
            Command::Token { name, grant } => self.set_token(name, grant),
            Command::Storage(entry) => self.storage_entry(entry),
            Command::Incident(incident) => self.add_incident(*incident),
            Command::SyncNode { node, status } => self.sync_node(&node, *status),
            Command::SyncRemote { node, replaces, status } => {
                self.sync_remote(&node, replaces, *status)
            }
            Command::NodeGone { node, session } => self.node_gone(&node, session),
            Command::OpDone { node, session, seq, token, result } => {
                self.op_done(&node, session, seq, token, &result)
            }
            Command::MigrationBegins { node, session, resource, target } => {
                self.migration_begins(&node, session, resource, target)
            }
            Command::SetAttrs { node, session, attrs } => self.set_attrs(&node, session, attrs),
            Command::MonitorCancelled { node, session, seq, token, resource, interval_ms } => self
                .report(&node, session, seq, |s| s.forget_monitor(token, &resource, interval_ms)),
            Command::Cleanup { resource, node } => self.clean(resource.as_deref(), node.as_deref()),
            Command::Lease { volume, day0, base, lease } => {
                self.set_lease(volume, day0, base, lease)
            }
            Command::VolumeInSync { volume, epoch, in_sync, day0 } => {
                self.volume_in_sync((volume, day0), VolumeRecord { epoch, in_sync })
            }
            Command::VolumeDisk { volume, node, disk, empty, day0, path, replaced, owner } => {
                let disk = (disk.as_str(), path.as_deref(), owner);
                self.volume_disk((&volume, day0), &node, disk, (empty, replaced))
            }
            Command::VolumeCheckpoints { checkpoints } => self.raise_checkpoints(&checkpoints),
            Command::DecideReplica { volume, node, decision } => {
                self.decide_replica(&volume, node, decision)
            }
            Command::AskFencing { request } => self.ask_fencing(request),
            Command::Fenced { record, requests } => self.fenced(*record, &requests),
            Command::NodeHealthy { node, when_ms } => self.node_healthy(&node, when_ms),
        }
    }

    fn disarm(&mut self, disarmed: Option<Disarmed>) -> Outcome {
        self.disarmed = disarmed;
        self.done()
    }

    fn clean(&mut self, resource: Option<&str>, node: Option<&str>) -> Outcome {
        self.cleanup(resource, node);
        self.done()
    }

    fn node_healthy(&mut self, node: &str, when_ms: u64) -> Outcome {
        self.fencing.history.healthy(node, when_ms);
        self.done()
    }

    fn reports(&mut self, reports: Vec<Command>) -> Outcome {
        if self.feature_level() < LEVEL_OF_REPORTS || !reports.iter().all(Command::is_report) {
            return Outcome::Stale;
        }
        for report in reports {
            // None can be refused, and a stale one is of no concern to the others.
            self.apply(report);
        }
        self.done()
    }

    fn op_done(
        &mut self,
        node: &str,
        session: u64,
        seq: u64,
        token: Option<Token>,
        result: &OpResult,
    ) -> Outcome {
        let outcome = self.report(node, session, seq, |status| status.take_result(token, result));
        if outcome == self.done() && !result.failed() {
            match result.op.as_str() {
                "stop" => self.status.arrived_in_vain(node, &result.resource),
                "start" => self.status.started(&result.resource),
                _ => {}
            }
        }
        outcome
    }

    fn set_ticket(&mut self, name: String, ticket: crate::status::Ticket) -> Outcome {
        self.status.tickets.insert(name, ticket);
        self.done()
    }

    fn sync_node(&mut self, node: &str, mut status: NodeStatus) -> Outcome {
        let conflicts = self.conflicts(node, &status, &BTreeMap::new());
        if self.feature_level() >= 2 && !conflicts.is_empty() {
            let runs = conflicts.join(", ");
            let why = format!("{node} still runs what others have started: {runs}");
            return Outcome::Refused { why };
        }
        let logged = self.status.nodes.get(node).filter(|logged| logged.session != 0);
        if let Some(logged) = logged.filter(|_| !self.has_old_members()) {
            // The log may have deleted a history because a live migration may have arrived there.
            // The node's older "stopped" must not take the place of that probe.
            status.resources.retain(|key, h| h.may_run() || logged.resources.contains_key(key));
        }
        let volumes = reported_volumes(status.attrs.keys());
        self.status.replace(node, status);
        self.follow_reports(&volumes);
        self.done()
    }

    /// Acts on new reports about the replicas of these volumes. It does so in the entry that brings
    /// them, because their node may die before the next one.
    fn follow_reports(&mut self, volumes: &[String]) {
        for volume in volumes {
            self.keep_for_lost_blocks(volume);
            self.note_own_writes(volume);
        }
    }

    fn found(&mut self, name: String, uuid: String) -> Outcome {
        if !self.cluster_uuid.is_empty() {
            return Outcome::Refused { why: "the cluster exists already".to_owned() };
        }
        self.cluster_name = name;
        self.cluster_uuid = uuid;
        self.done()
    }

    fn rename(&mut self, name: String) -> Outcome {
        let plain = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
        if !(1..=63).contains(&name.len()) || !name.chars().all(plain) {
            let why =
                format!("{name:?} is not a name: use 1 to 63 letters, digits, `-`, `_` and `.`");
            return Outcome::Refused { why };
        }
        self.cluster_name = name;
        self.done()
    }

    fn node_gone(&mut self, node: &str, session: u64) -> Outcome {
        match self.status.nodes.get(node) {
            Some(status) if status.session == session => {
                self.status.replace(node, NodeStatus::default());
                self.done()
            }
            _ => Outcome::Stale,
        }
    }

    fn ask_fencing(&mut self, request: FenceRequest) -> Outcome {
        if let Err(why) = self.may_fence(&request.target) {
            return Outcome::Refused { why };
        }
        self.fencing.last += 1;
        self.fencing.requests.insert(self.fencing.last, request);
        self.done()
    }

    fn fenced(&mut self, record: Record, requests: &[u64]) -> Outcome {
        for id in requests {
            self.fencing.requests.remove(id);
        }
        if !self.fencing.history.records().any(|known| *known == record) {
            self.fencing.history.push(record);
        }
        self.done()
    }

    fn set_member(&mut self, name: &str, member: Member) -> Outcome {
        if self.departed.contains_key(&member.raft_id) {
            let why = format!(
                "raft id {} was removed: {name} has to join again as a new member",
                member.raft_id
            );
            return Outcome::Refused { why };
        }
        if !self.has_old_members() && self.cib.is_remote_node(name) {
            let why = format!("`{name}` is a remote or guest node: a member needs another name");
            return Outcome::Refused { why };
        }
        let witness = member.role.is_witness();
        if witness && self.cib.node(name).is_some() {
            let why = format!(
                "`{name}` is a node of the configuration: a witness is none; take the node out first (`crm cluster remove {name}`)"
            );
            return Outcome::Refused { why };
        }
        self.forget_reports(name, member.raft_id);
        self.members.insert(name.to_owned(), member);
        if !witness && self.cib.node(name).is_none() {
            let mut cib = Cib::clone(&self.cib);
            add_node(&mut cib, name);
            return self.adopt(cib, "cluster".to_owned(), format!("node {name} joined"), 0);
        }
        self.done()
    }

    fn report(
        &mut self,
        node: &str,
        session: u64,
        seq: u64,
        act: impl FnOnce(&mut NodeStatus),
    ) -> Outcome {
        match self.status.nodes.get_mut(node) {
            Some(status) if status.session == session && status.last_seq < seq => {
                status.last_seq = seq;
                act(status);
            }
            _ => return Outcome::Stale,
        }
        self.done()
    }

    fn migration_begins(
        &mut self,
        node: &str,
        session: u64,
        resource: String,
        target: String,
    ) -> Outcome {
        match self.status.nodes.get_mut(node) {
            Some(status) if status.session == session => {
                let history = status.resources.or_default(resource);
                history.migrated_to = Some(target);
                history.pending = Some(Pending { op: "migrate_to".to_owned(), interval_ms: 0 });
                self.done()
            }
            _ => Outcome::Stale,
        }
    }

    fn set_attrs(
        &mut self,
        node: &str,
        session: Option<u64>,
        attrs: Vec<(String, Option<String>)>,
    ) -> Outcome {
        let status = match session {
            Some(session) => match self.status.nodes.get_mut(node) {
                Some(status) if status.session == session => status,
                _ => return Outcome::Stale,
            },
            None => self.status.nodes.entry(node.to_owned()).or_default(),
        };
        let volumes = reported_volumes(attrs.iter().map(|(name, _)| name));
        for (name, value) in attrs {
            match value {
                Some(value) => status.attrs.insert(name, value),
                None => status.attrs.remove(&name),
            };
        }
        self.follow_reports(&volumes);
        self.done()
    }

    fn cleanup(&mut self, resource: Option<&str>, node: Option<&str>) {
        let mut forgotten = Vec::new();
        let numbered = !self.has_old_members();
        for (name, status) in &mut self.status.nodes {
            if node.is_some_and(|n| n != name) {
                continue;
            }
            let cleaned = |id: &String, history: &ResourceHistory| {
                // A live migration in progress is not history yet.
                history.pending.is_none()
                    && resource.is_none_or(|r| r == id || (numbered && r == split_key(id).0))
                    && (resource.is_some() || history.failure.is_some() || history.fail_count > 0)
            };
            if status.in_use() {
                // A remote node may be out of reach for the probe, so what ran there stays known.
                let all = status.resources.iter_mut().filter(|(id, history)| cleaned(id, history));
                for (id, history) in all {
                    let kept = ResourceHistory {
                        role: history.role,
                        digest: history.digest,
                        outdated: true,
                        ..ResourceHistory::default()
                    };
                    forgotten.push((id.clone(), std::mem::replace(history, kept)));
                }
                continue;
            }
            forgotten.extend(status.resources.extract(cleaned));
        }
        for (id, history) in forgotten {
            self.status.look_again(&id, &history);
        }
    }
}
