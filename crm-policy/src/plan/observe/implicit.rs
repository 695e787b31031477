//! Resources and nodes that the configuration implies without naming them: the connections of guest
//! nodes, and the nodes that are reached over connections.
//!
//! They are stored here so that the model can borrow them like configured resources.

use crate::plan::Input;
use crate::plan::model::{Model, NodeKind};
use crm_core::cib::{Cib, Parts, Primitive, Resource, is_connection, parse_duration_ms};
use std::collections::{BTreeMap, BTreeSet};

/// Resources and nodes that follow from the configuration.
#[derive(Debug, Default)]
pub(crate) struct Implicit {
    /// Names of the nodes that are reached over a connection: those of `ocf:pacemaker:remote`
    /// primitives and of implicit connections.
    pub(crate) remotes: BTreeSet<String>,
    /// Connections of guests (id = name of the node, meta `container` = the resource that it runs
    /// inside).
    pub(crate) connections: Vec<Primitive>,
    /// The parts of each bundle, by id.
    pub(crate) bundles: BTreeMap<String, Parts>,
    /// The nodes in bundles, and those with connections that are no longer configured. They do not
    /// count for the clones before them.
    pub(crate) late: BTreeSet<String>,
}

impl Implicit {
    /// Returns what the configuration in `input` implies.
    pub(crate) fn of(input: &Input<'_>) -> Self {
        let Some(recorded) = input.recorded else { return Self::ours(input) };
        let mut out = Self::in_cib(input.cib);
        // Connections that are no longer configured lead to nodes too.
        for record in recorded.records.iter().flat_map(|node| &node.resources) {
            if is_connection(&record.agent)
                && !record.ops.is_empty()
                && input.cib.primitive(&record.id).is_none()
                && out.remotes.insert(record.id.clone())
            {
                out.late.insert(record.id.clone());
            }
        }
        out
    }

    fn ours(input: &Input<'_>) -> Self {
        if input.rules.old_members {
            return Self::default();
        }
        let mut out = Self::in_cib(input.cib);
        for (id, removed) in &input.status.removed {
            if is_connection(&removed.primitive.agent) && out.remotes.insert(id.clone()) {
                out.late.insert(id.clone());
            }
        }
        out
    }

    /// Returns whether the node runs inside a resource.
    pub(crate) fn is_guest(&self, node: &str) -> bool {
        let parts = self.bundles.values().flat_map(Parts::primitives);
        self.remotes.contains(node) && self.connections.iter().chain(parts).any(|c| c.id == node)
    }

    fn in_cib(cib: &Cib) -> Self {
        let remotes = cib.remote_nodes().into_iter().map(|(name, _)| name).collect();
        let connections = cib.guest_connections();
        let bundles = cib.resources.iter().filter_map(|resource| match resource {
            Resource::Bundle(bundle) => Some((bundle.id.clone(), Parts::of(bundle))),
            Resource::Primitive(_) | Resource::Group(_) | Resource::Clone(_) => None,
        });
        let bundles: BTreeMap<String, Parts> = bundles.collect();
        let replicas = bundles.values().flat_map(|parts| &parts.replicas);
        let late = replicas.filter_map(|replica| Some(replica.connection.as_ref()?.id.clone()));
        Self { remotes, connections, late: late.collect(), bundles }
    }
}

/// Links nodes, connections and containers with each other, once all resources are in the model.
pub(crate) fn connect(model: &mut Model<'_>) {
    for r in 0..model.rscs.len() {
        let Some(prim) = model.rscs[r].prim else { continue };
        if let Some(id) = model.rscs[r].meta.container.as_deref() {
            let container = model.by_id.get(id).copied().filter(|c| *c != r);
            model.rscs[r].container = container;
            if let Some(c) = container {
                model.rscs[c].fillers.push(r);
            }
        }
        if is_connection(&prim.agent) && model.rscs[r].clone.is_none() {
            let interval = prim.params.get("reconnect_interval");
            let interval = interval.and_then(parse_duration_ms).unwrap_or(0);
            let rsc = &mut model.rscs[r];
            rsc.reconnect_ms = interval;
            if interval > 0 {
                rsc.meta.failure_timeout_ms = interval;
            }
            tie(model, r);
        }
    }
}

/// Links a connection to the node with its name. The connection's container must be known by now.
pub(crate) fn tie(model: &mut Model<'_>, connection: usize) {
    let id = model.rscs[connection].id;
    let Some(n) = model.nodes.iter().position(|node| node.name == id) else { return };
    model.rscs[connection].connection_of = Some(n);
    model.nodes[n].kind = match model.rscs[connection].container {
        Some(container) => NodeKind::Guest { connection, container },
        None => NodeKind::Remote { connection },
    };
}
