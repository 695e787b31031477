//! Nodes without a daemon of their own: remote nodes, guest nodes, and nodes in containers. The
//! cluster reaches them over connections, which are resources.

use super::configuration::Cib;
use super::{AgentName, NvSet, Op, Parts, Primitive, Resource};
use std::collections::{BTreeMap, BTreeSet};

/// Returns true for the agent that represents the connection to a remote node.
#[must_use]
pub fn is_connection(agent: &AgentName) -> bool {
    agent.class == "ocf" && agent.provider.as_deref() == Some("pacemaker") && agent.kind == "remote"
}

impl Cib {
    /// Returns the primitives whose instances have names of their own. Clones and bundles have
    /// none.
    fn named_primitives(&self) -> impl Iterator<Item = &Primitive> {
        self.resources.iter().flat_map(|resource| match resource {
            Resource::Primitive(p) => std::slice::from_ref(p),
            Resource::Group(g) => &g.members,
            Resource::Clone(_) | Resource::Bundle(_) => &[],
        })
    }

    /// Returns the guest nodes (`remote-node`), each with the resource that it runs in. A name that
    /// a resource already has is not accepted as a node name.
    #[must_use]
    pub fn guests(&self) -> Vec<(&str, &Primitive)> {
        let mut taken = BTreeSet::new();
        let named = self.named_primitives().filter(|p| !is_connection(&p.agent));
        let guests = named.filter_map(|p| Some((p.meta.get("remote-node")?, p)));
        let free = |name: &str| self.resource(name).is_none() && self.primitive(name).is_none();
        guests.filter(|(name, _)| free(name) && taken.insert(*name)).collect()
    }

    /// Returns the connections to the guest nodes. Each has the name of its node as its id.
    #[must_use]
    pub fn guest_connections(&self) -> Vec<Primitive> {
        self.guests().into_iter().map(|(name, container)| connection(name, container)).collect()
    }

    /// Returns the primitives that the configuration implies without naming them: the connections
    /// to guest nodes and the parts of bundles. Each comes with the id of what implies it.
    #[must_use]
    pub fn implicit_primitives(&self) -> Vec<(&str, Primitive)> {
        let guests = self.guests().into_iter();
        let mut out: Vec<_> =
            guests.map(|(name, p)| (p.id.as_str(), connection(name, p))).collect();
        for resource in &self.resources {
            if let Resource::Bundle(bundle) = resource {
                out.extend(Parts::of(bundle).primitives().map(|p| (resource.id(), p.clone())));
            }
        }
        out
    }

    /// Returns whether `name` is a remote node, a guest node or a node in a bundle.
    #[must_use]
    pub fn is_remote_node(&self, name: &str) -> bool {
        self.remote_nodes().iter().any(|(remote, _)| remote == name)
    }

    /// Returns all nodes that are reached over connections, with their `#kind` for rules.
    #[must_use]
    pub fn remote_nodes(&self) -> Vec<(String, &'static str)> {
        let connections = self.named_primitives().filter(|p| is_connection(&p.agent));
        let mut nodes: BTreeMap<String, &'static str> =
            connections.map(|p| (p.id.clone(), "remote")).collect();
        nodes.extend(self.guests().into_iter().map(|(name, _)| (name.to_owned(), "container")));
        for resource in &self.resources {
            if let Resource::Bundle(bundle) = resource {
                nodes.extend(bundle.node_names().into_iter().map(|name| (name, "container")));
            }
        }
        nodes.into_iter().collect()
    }
}

/// Returns the connection to the guest `name` that runs inside `container`.
fn connection(name: &str, container: &Primitive) -> Primitive {
    let meta = |key: &str| container.meta.get(key);
    let mut ops = vec![Op {
        name: "monitor".to_owned(),
        attrs: NvSet::of(&[("interval", Some("30s")), ("timeout", Some("30s"))]),
        ..Op::default()
    }];
    if let Some(timeout) = meta("remote-connect-timeout") {
        let attrs = NvSet::of(&[("interval", Some("0")), ("timeout", Some(timeout))]);
        ops.push(Op { name: "start".to_owned(), attrs, ..Op::default() });
    }
    Primitive {
        id: name.to_owned(),
        agent: AgentName {
            class: "ocf".to_owned(),
            provider: Some("pacemaker".to_owned()),
            kind: "remote".to_owned(),
        },
        description: None,
        params: NvSet::of(&[("addr", meta("remote-addr")), ("port", meta("remote-port"))]),
        meta: NvSet::of(&[
            ("container", Some(&container.id)),
            ("allow-migrate", meta("remote-allow-migrate")),
            ("is-managed", meta("is-managed")),
        ]),
        utilization: NvSet::default(),
        ops,
        layout: Vec::new(),
        ..Primitive::default()
    }
}
