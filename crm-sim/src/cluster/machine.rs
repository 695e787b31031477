//! A simulated machine: the controller of its daemon, the states of its agents, and its replica of
//! the volume.

use crm_controller::Controller;
use crm_core::cib::Role;
use crm_core::status::{ExecStatus, OpResult, rc};
use crm_core::store::LocalRecord;
use crm_policy::plan::OpSpec;
use std::collections::{BTreeMap, BTreeSet};

/// The replica of the one volume of the world.
#[derive(Debug, Clone, Default)]
pub(super) struct Replica {
    /// It is attached.
    pub(super) up: bool,
    /// It is primary.
    pub(super) primary: bool,
    /// Number of the last write it holds.
    pub(super) held: u64,
    /// It is known to hold every acknowledged write, as far as it has learned since it was
    /// attached.
    pub(super) up_to_date: bool,
    /// Peers that this primary has been allowed to leave behind.
    pub(super) dropped: BTreeSet<String>,
}

/// A machine.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "each is one independent fact")]
pub(super) struct Machine {
    /// It has power.
    pub(super) on: bool,
    /// Counts boots and daemon starts. Events of an earlier run are dropped.
    pub(super) life: u64,
    /// Counts power losses. An agent continues without its daemon, but not without power.
    pub(super) outages: u64,
    /// The daemon, when it runs.
    pub(super) daemon: Option<Controller>,
    /// The `current` mark in `/run`.
    pub(super) current: bool,
    /// Roles of primitives that are active.
    pub(super) active: BTreeMap<String, Role>,
    /// The replica.
    pub(super) replica: Replica,
    /// The replica was attached when the power failed, so the data plane attaches it again at boot.
    pub(super) attached: bool,
    /// Volume records that the daemon keeps on disk.
    pub(super) kept: BTreeMap<String, LocalRecord>,
    /// Peers that its data plane last reported as not connected.
    pub(super) away: BTreeSet<String>,
    /// The session that its heartbeats carry.
    pub(super) announced: u64,
    /// Stops of `nfs` fail.
    pub(super) stuck: bool,
    /// Time from which its heartbeats arrive.
    pub(super) heard_from: u64,
    /// Time of the next tick that is scheduled for its daemon.
    pub(super) tick_at: Option<u64>,
    /// Operations that ended here, for example `stop fs_nfs`, without monitors.
    pub(super) log: Vec<String>,
}

impl Machine {
    pub(super) const fn new() -> Self {
        Self {
            on: false,
            life: 0,
            outages: 0,
            daemon: None,
            current: false,
            active: BTreeMap::new(),
            replica: Replica {
                up: false,
                primary: false,
                held: 0,
                up_to_date: true,
                dropped: BTreeSet::new(),
            },
            attached: false,
            kept: BTreeMap::new(),
            away: BTreeSet::new(),
            announced: 0,
            stuck: false,
            heard_from: 0,
            tick_at: None,
            log: Vec::new(),
        }
    }

    /// Runs an operation to its end. The world simulates what it does to the replica.
    pub(super) fn run(&mut self, spec: &OpSpec, call_id: u64) -> OpResult {
        let role = self.active.get(&spec.resource).copied();
        if !matches!(spec.op.as_str(), "monitor" | "notify") {
            self.log.push(format!("{} {}", spec.op, spec.resource));
        }
        let code = match spec.op.as_str() {
            "start" => {
                self.active.entry(spec.resource.clone()).or_insert(Role::Started);
                rc::OK
            }
            // If the resource is still here, the migration has failed.
            "migrate_to" if role.is_some() => rc::ERR_GENERIC,
            "migrate_to" => rc::OK,
            "migrate_from" if role.is_none() => rc::ERR_GENERIC,
            "migrate_from" => rc::OK,
            "stop" if self.stuck && spec.resource == "nfs" => rc::ERR_GENERIC,
            "stop" => {
                self.active.remove(&spec.resource);
                rc::OK
            }
            "promote" if role.is_some() => {
                self.active.insert(spec.resource.clone(), Role::Promoted);
                rc::OK
            }
            "promote" => rc::ERR_GENERIC,
            "notify" => rc::OK,
            "demote" => {
                if role.is_some() {
                    self.active.insert(spec.resource.clone(), Role::Started);
                }
                rc::OK
            }
            _ => match role {
                None | Some(Role::Stopped) => rc::NOT_RUNNING,
                Some(Role::Promoted) => rc::RUNNING_PROMOTED,
                Some(Role::Started | Role::Unpromoted) => rc::OK,
            },
        };
        result(spec, call_id, code)
    }
}

/// Returns the result of a completed operation with this exit code.
pub(super) fn result(spec: &OpSpec, call_id: u64, code: i32) -> OpResult {
    OpResult {
        resource: spec.resource.clone(),
        op: spec.op.clone(),
        interval_ms: spec.interval_ms,
        rc: code,
        expected_rc: spec.expected_rc,
        status: ExecStatus::Complete,
        reason: String::new(),
        digest: spec.digest,
        call_id,
        when_ms: 0,
        exec_ms: 0,
        reloadable: None,
        peer: spec.peer(),
    }
}
