//! Builds the parameters of agent calls: instance attributes, `CRM_meta_*`, timeouts.

use crate::plan::model::{Kind, Model, NodeIx, RscIx};
use crm_core::cib::{NvSet, Op, parse_duration_ms};
use crm_core::digest::digest;
use crm_core::plan::{DEFAULT_TIMEOUT_MS, OpSpec};
use std::collections::BTreeMap;

/// Merges instance attributes: a resource's own override the group's, which override the clone's
/// (`chain`: nearest first).
pub(crate) fn instance_attributes(chain: &[&NvSet]) -> BTreeMap<String, String> {
    let mut out = BTreeMap::new();
    for set in chain.iter().rev() {
        for pair in &set.pairs {
            if let Some(value) = &pair.value {
                out.insert(pair.name.clone(), value.clone());
            }
        }
    }
    out
}

/// Writes parameters in the form whose digest histories contain.
pub(crate) fn written<'a>(pairs: impl Iterator<Item = (&'a String, &'a String)>) -> String {
    let mut out = String::from(" <parameters");
    for (name, value) in pairs {
        let value = value.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
        let value = value.replace('"', "&quot;");
        out.push_str(&format!(" {name}=\"{value}\""));
    }
    out.push_str("/>\n");
    out
}

/// An operation of a resource on a node.
#[derive(Debug, Clone, Copy)]
pub(crate) struct OpCall<'a> {
    pub(crate) rsc: RscIx,
    pub(crate) node: NodeIx,
    pub(crate) op: &'a str,
    pub(crate) interval_ms: u64,
    /// Configured operation, if there is one.
    pub(crate) config: Option<&'a Op>,
    pub(crate) expected_rc: i32,
}

impl<'a> Model<'a> {
    /// Returns the instance attributes of a resource on a node.
    pub(crate) fn attributes_of(&self, r: RscIx, node: NodeIx) -> BTreeMap<String, String> {
        let name = self.nodes[node].name;
        let there = |id: &str, plain: &'a NvSet| {
            let ruled = self.recorded.and_then(|r| r.params.get(id)?.get(name));
            ruled.unwrap_or_else(|| plain.on(name))
        };
        let mut chain: Vec<&NvSet> = Vec::new();
        if let Some(prim) = self.rscs[r].prim {
            chain.push(there(&prim.id, &prim.params));
        }
        let mut at = self.rscs[r].parent;
        while let Some(parent) = at {
            match self.cib_index.resource(self.cib, self.rscs[parent].id) {
                Some(crm_core::cib::Resource::Group(g)) => chain.push(there(&g.id, &g.params)),
                Some(crm_core::cib::Resource::Clone(c)) => chain.push(there(&c.id, &c.params)),
                Some(
                    crm_core::cib::Resource::Primitive(_) | crm_core::cib::Resource::Bundle(_),
                )
                | None => {}
            }
            at = self.rscs[parent].parent;
        }
        instance_attributes(&chain)
    }

    /// Returns the node where it will run, or else where it runs now.
    fn location_of(&self, r: RscIx) -> Option<NodeIx> {
        self.rscs[r].assigned.or_else(|| self.rscs[r].active.first().map(|a| a.node))
    }

    /// Replaces the address `#uname` with the name of the host. A connection into a container
    /// without its own address goes to the node that the container is on.
    pub(crate) fn with_address(
        &self,
        params: &BTreeMap<String, String>,
        host: &str,
    ) -> BTreeMap<String, String> {
        let mut out = params.clone();
        if let Some(address) = out.get_mut("addr").filter(|a| *a == "#uname") {
            host.clone_into(address);
        }
        out
    }

    /// Returns the time limit of an operation. 0 means the default limit.
    pub(crate) fn timeout_ms(&self, op: Option<&Op>) -> u64 {
        let own = op.and_then(Op::timeout_ms);
        own.or_else(|| self.cib.op_defaults.get("timeout").and_then(parse_duration_ms))
            .filter(|limit| *limit > 0)
            .unwrap_or(DEFAULT_TIMEOUT_MS)
    }

    /// Returns the complete call of an operation.
    pub(crate) fn op_spec(&self, call: OpCall<'_>) -> OpSpec {
        let r = &self.rscs[call.rsc];
        let mut params = self.attributes_of(call.rsc, call.node);
        let digest = digest(&params);
        if let Some(host) = r.container.and_then(|c| self.location_of(c)) {
            params = self.with_address(&params, self.nodes[host].name);
        }
        let timeout_ms = self.timeout_ms(call.config);
        self.add_meta(&call, timeout_ms, &mut params);
        OpSpec {
            node: self.nodes[call.node].name.to_owned(),
            resource: self.key(call.rsc),
            agent: r.agent.map_or_else(String::new, ToString::to_string),
            op: call.op.to_owned(),
            interval_ms: call.interval_ms,
            timeout_ms,
            expected_rc: call.expected_rc,
            params,
            digest,
        }
    }

    fn add_meta(&self, call: &OpCall<'_>, timeout_ms: u64, out: &mut BTreeMap<String, String>) {
        let mut put = |name: &str, value: String| out.insert(format!("CRM_meta_{name}"), value);
        let node = &self.nodes[call.node];
        put("name", call.op.to_owned());
        put("interval", call.interval_ms.to_string());
        put("timeout", timeout_ms.to_string());
        put("on_node", node.name.to_owned());
        put("on_node_uuid", node.id.to_string());
        if let Some(native) = self.rscs[call.rsc].meta.native {
            put("crm_native", native.to_string());
        }
        if node.kind.container().is_some() && !self.predicts() {
            // Agents in a bundle set their attributes on the host if they find these two.
            let host = self.attribute_node(call.rsc, call.node).filter(|host| *host != call.node);
            if let Some(host) = host {
                put("container_attribute_target", "host".to_owned());
                put("physical_host", self.nodes[host].name.to_owned());
            }
        }
        let clone = self.rscs[call.rsc].clone.map(|c| (&self.rscs[c].kind, c));
        if let Some((Kind::Clone(info), _)) = clone {
            put("clone", self.rscs[call.rsc].number.to_string());
            put("clone_max", info.max.to_string());
            put("clone_node_max", info.node_max.to_string());
            put("globally_unique", info.globally_unique.to_string());
            put("notify", info.notify.to_string());
            if info.promotable {
                for prefix in ["promoted", "master"] {
                    put(&format!("{prefix}_max"), info.promoted_max.to_string());
                    put(&format!("{prefix}_node_max"), info.promoted_node_max.to_string());
                }
            }
        }
        for pair in call.config.iter().flat_map(|op| &op.attrs.pairs) {
            // An attribute that is no setting of the operation is a parameter (`OCF_CHECK_LEVEL`,
            // `trace_ra`).
            let meta = OP_META.contains(&pair.name.as_str());
            if let (false, Some(value)) = (meta, &pair.value) {
                out.insert(pair.name.clone(), value.clone());
            }
        }
    }

    /// Returns the settings of a probe: its own, or those of the first monitor.
    pub(crate) fn probe_config(&self, rsc: RscIx) -> Option<&Op> {
        let prim = self.rscs[rsc].prim?;
        let own = self.configured(rsc, "monitor");
        own.or_else(|| prim.ops.iter().find(|op| op.name == "monitor"))
    }

    /// Returns the configured one-shot operation `name` of a primitive.
    pub(crate) fn configured(&self, rsc: RscIx, name: &str) -> Option<&Op> {
        let prim = self.rscs[rsc].prim?;
        prim.ops.iter().find(|op| op.name == name && op.interval_ms() == 0)
    }
}

/// Settings of an operation that its agent does not get as parameters.
pub(crate) const OP_META: &[&str] = &[
    "interval",
    "timeout",
    "start-delay",
    "interval-origin",
    "requires",
    "on-fail",
    "enabled",
    "role",
    "record-pending",
    "description",
    "disabled",
    "prereq",
    "on_fail",
    "start_delay",
];
