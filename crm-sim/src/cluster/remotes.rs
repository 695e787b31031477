//! Simulated remote and guest nodes, and the connections of the members to them.

use super::machine::{Machine, result};
use crm_core::cib::{Cib, Role};
use crm_core::status::{ExecStatus, OpResult, rc};
use crm_policy::plan::OpSpec;
use std::collections::{BTreeMap, BTreeSet};

/// A member, and the run of its daemon.
type Daemon = (String, u64);

/// All remote and guest nodes.
#[derive(Debug, Default)]
pub(super) struct Remotes {
    pub(super) machines: BTreeMap<String, Machine>,
    /// The resource that each guest runs inside.
    containers: BTreeMap<String, String>,
    /// The one daemon that each node serves.
    served: BTreeMap<String, Daemon>,
    /// Connections that were started and not stopped.
    started: BTreeSet<(Daemon, String)>,
    /// Connections that broke, and whose daemon does not know yet.
    broken: Vec<(Daemon, String)>,
}

impl Remotes {
    /// Adds the nodes of a configuration. Remote nodes are on from the start.
    pub(super) fn configure(&mut self, cib: &Cib) {
        for (name, _) in cib.remote_nodes() {
            self.machines.entry(name).or_insert_with(|| Machine { on: true, ..Machine::new() });
        }
        for (_, part) in cib.implicit_primitives() {
            self.containers
                .extend(part.meta.get("container").map(|c| (part.id.clone(), c.to_owned())));
        }
    }

    /// Switches a node on or off. Other names are ignored.
    pub(super) fn power(&mut self, node: &str, on: bool) {
        let Some(machine) = self.machines.get_mut(node) else { return };
        machine.on = on;
        if !on {
            machine.active.clear();
            self.cut(node);
        }
    }

    /// Breaks the connection to a node.
    pub(super) fn cut(&mut self, node: &str) {
        self.broken.extend(self.served.remove(node).map(|daemon| (daemon, node.to_owned())));
    }

    /// Lets the guests follow their containers. Returns the connections that have broken.
    pub(super) fn follow(&mut self, members: &BTreeMap<String, Machine>) -> Vec<(Daemon, String)> {
        for (guest, container) in self.containers.clone() {
            let mut hosts = members.values().chain(self.machines.values());
            let on = hosts.any(|host| host.active.contains_key(&container));
            self.power(&guest, on);
        }
        std::mem::take(&mut self.broken)
    }

    /// Begins an operation. A start takes effect even if its answer never arrives.
    pub(super) fn begin(&mut self, daemon: &Daemon, spec: &OpSpec) {
        let starts = spec.op == "start" && self.served.get(&spec.node) == Some(daemon);
        if let Some(machine) = self.machines.get_mut(&spec.node).filter(|_| starts) {
            machine.active.entry(spec.resource.clone()).or_insert(Role::Started);
        }
    }

    /// Ends an operation on a remote node or of a connection; `None` for all others. The nodes in
    /// `isolated` accept no connection.
    pub(super) fn end(
        &mut self,
        daemon: Daemon,
        spec: &OpSpec,
        call_id: u64,
        isolated: &BTreeSet<String>,
    ) -> Option<OpResult> {
        if spec.is_connection() {
            let code = self.connection(daemon, spec, !isolated.contains(&spec.resource));
            return Some(result(spec, call_id, code));
        }
        let machine = self.machines.get_mut(&spec.node)?;
        Some(if self.served.get(&spec.node) == Some(&daemon) {
            machine.run(spec, call_id)
        } else {
            OpResult { status: ExecStatus::Cancelled, ..result(spec, call_id, rc::ERR_GENERIC) }
        })
    }

    fn connection(&mut self, daemon: Daemon, spec: &OpSpec, reachable: bool) -> i32 {
        let node = &spec.resource;
        let connected = self.served.get(node) == Some(&daemon);
        let key = (daemon, node.clone());
        match spec.op.as_str() {
            "start" if reachable && self.machines.get(node).is_some_and(|m| m.on) => {
                if !connected {
                    self.cut(node);
                }
                self.served.insert(node.clone(), key.0.clone());
                self.started.insert(key);
                rc::OK
            }
            "stop" => {
                self.served.retain(|name, _| !connected || name != node);
                self.started.remove(&key);
                rc::OK
            }
            "monitor" if connected => rc::OK,
            "monitor" if !self.started.contains(&key) => rc::NOT_RUNNING,
            _ => rc::ERR_GENERIC,
        }
    }
}
