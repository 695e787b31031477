//! Finds the last definition of resources that are no longer configured but may still run, so that
//! they can be stopped.

use super::state::State;
use super::stop_order::StopOrder;
use crate::cib::{Cib, NvSet, Parts, Primitive, Resource, Role};
use crate::status::{Removed, Status, split_key};
use crate::xml::Facts;
use std::collections::{BTreeMap, BTreeSet};

/// Returns the ids of all primitives, also of the implicit ones.
fn ids(cib: &Cib) -> BTreeSet<String> {
    let implicit = cib.implicit_primitives().into_iter().map(|(_, p)| p.id);
    cib.primitives().into_iter().map(|p| p.id.clone()).chain(implicit).collect()
}

impl State {
    /// Returns the definitions of resources that may run according to `status` but are not in
    /// `wanted`, as far as the kept revisions contain them.
    #[must_use]
    pub fn removed(&self, wanted: &Cib, status: &Status) -> BTreeMap<String, Removed> {
        let ids = ids(wanted);
        let clones = wanted
            .resources
            .iter()
            .filter(|r| matches!(r, Resource::Clone(_) | Resource::Bundle(_)));
        let mut unique = Vec::new();
        clones.for_each(|clone| clone.collect_primitives(&mut unique));
        unique.retain(|p| !self.has_old_members() && wanted.is_globally_unique(&p.id));
        // A history has a number exactly if its clone is globally unique.
        let configured = |key: &str| match split_key(key) {
            (id, number) if unique.iter().any(|p| p.id == id) => number.is_some(),
            _ => ids.contains(key),
        };
        let known = status.nodes.values().flat_map(|node| &node.resources);
        let mut keys: Vec<String> =
            known.filter(|(_, h)| h.may_run()).map(|(key, _)| key.clone()).collect();
        // While a remote node may run resources, its connection and its container are needed.
        for (name, _) in status.nodes.iter().filter(|(name, n)| n.in_use() && !configured(name)) {
            let connection = self.last_definition(name);
            keys.extend(
                connection.and_then(|c| c.primitive.meta.get("container").map(str::to_owned)),
            );
            keys.push(name.clone());
        }
        let keys = keys.into_iter().filter(|key| !configured(key));
        let mut out =
            keys.filter_map(|key| Some((key.clone(), self.last_definition(&key)?))).collect();
        self.order_stops(&mut out);
        out
    }

    /// Gives each deleted resource its place in the order of the last configuration that had it.
    fn order_stops(&self, removed: &mut BTreeMap<String, Removed>) {
        let all: BTreeSet<String> = removed.keys().cloned().collect();
        let mut open = all.clone();
        let kept = self.revisions.iter().rev().map(|revision| &revision.cib);
        for cib in std::iter::once(&self.cib).chain(kept) {
            if open.is_empty() {
                return;
            }
            let (had, mut order) = (ids(cib), None);
            for key in
                open.extract_if(.., |key| had.contains(key) || had.contains(split_key(key).0))
            {
                let order = order.get_or_insert_with(|| StopOrder::of(cib));
                let needs = order.needs(split_key(&key).0, |id| all.contains(id));
                removed.entry(key).and_modify(|found| found.needs = needs);
            }
        }
    }

    /// Returns the newest definition for the key of a history, with that key as its id.
    pub(super) fn last_definition(&self, key: &str) -> Option<Removed> {
        let find = |cib: &Cib| {
            let numbered = || definition(cib, split_key(key).0);
            definition(cib, key).or_else(numbered).or_else(|| implicit_definition(cib, key))
        };
        let mut found = find(&self.cib).or_else(|| {
            let at = self.revisions.iter().rposition(|revision| find(&revision.cib).is_some())?;
            // The stop needs the parameters that rules gave when the resource was deleted.
            let now_ms = self.revisions.get(at + 1).map_or(0, |next| next.when_ms);
            find(&self.revisions[at].cib.evaluated(Facts {
                status: Some(&self.status),
                now_ms,
                ..Facts::default()
            }))
        })?;
        key.clone_into(&mut found.primitive.id);
        Some(found)
    }

    /// Deletes the history of stopped resources that are not in the present configuration. Called
    /// before a new configuration replaces it.
    pub(super) fn forget_removed(&mut self) {
        let configured = ids(&self.cib);
        for node in self.status.nodes.values_mut() {
            node.resources.retain(|id, history| {
                configured.contains(id)
                    || configured.contains(split_key(id).0)
                    || history.outdated
                    || history.role != Some(Role::Stopped)
            });
        }
    }

    /// Returns why a configuration is refused because it changes the agent of a running resource.
    /// The new agent would have to stop what the old one has started.
    pub(super) fn other_agent(&self, wanted: &Cib) -> Option<String> {
        let runs = |id: &str| {
            let known = |node: &crate::status::NodeStatus| {
                let numbered = node.resources.with_prefix(format!("{id}:"));
                let mut all = numbered.map(|(_, history)| history).chain(node.resources.get(id));
                all.any(|history| history.role.is_some_and(|role| role != Role::Stopped))
            };
            self.status.nodes.iter().find(|(_, node)| known(node)).map(|(name, _)| name)
        };
        wanted.primitives().into_iter().find_map(|primitive| {
            let id = primitive.id.as_str();
            let node = runs(id)?;
            let old = self.last_definition(id)?.primitive.agent;
            (old != primitive.agent).then(|| {
                format!(
                    "`{id}` runs on {node} by the agent {old}: stop it (`crm resource stop {id}`) before its agent becomes {}",
                    primitive.agent
                )
            })
        })
    }
}

fn definition(cib: &Cib, id: &str) -> Option<Removed> {
    let primitive = cib.primitive(id)?;
    let mut out = Removed {
        primitive: primitive.clone(),
        cloned: false,
        promotable: false,
        needs: Vec::new(),
    };
    let mut at = cib.top_of(id);
    while let Some(resource) = at {
        at = match resource {
            Resource::Clone(clone) => {
                out.cloned = true;
                out.promotable = clone.promotable();
                inherit(&mut out.primitive, &clone.params, &clone.meta);
                Some(&clone.child)
            }
            Resource::Group(group) => {
                inherit(&mut out.primitive, &group.params, &group.meta);
                None
            }
            Resource::Bundle(bundle) => {
                out.cloned = true;
                out.promotable = bundle.promotable();
                inherit(&mut out.primitive, &NvSet::default(), &bundle.meta);
                None
            }
            Resource::Primitive(_) => None,
        };
    }
    Some(out)
}

fn implicit_definition(cib: &Cib, id: &str) -> Option<Removed> {
    let (owner, mut primitive) = cib.implicit_primitives().into_iter().find(|(_, p)| p.id == id)?;
    if let Some(Resource::Bundle(bundle)) = cib.resource(owner) {
        inherit(&mut primitive, &NvSet::default(), &bundle.meta);
        let replica = Parts::of(bundle).replicas.into_iter().find(|r| r.container.id == id);
        if let Some((_, address)) = replica.and_then(|r| r.ip) {
            // Without the bundle, only this makes the container stop before its address.
            primitive.meta.set("container", &address.id);
        }
    }
    Some(Removed { primitive, cloned: false, promotable: false, needs: Vec::new() })
}

/// Adds the parameters, `is-managed` and `maintenance` of a parent where the primitive does not set
/// them.
fn inherit(primitive: &mut Primitive, params: &NvSet, meta: &NvSet) {
    let nodes = params.on_nodes.keys().chain(primitive.params.on_nodes.keys());
    for node in nodes.cloned().collect::<BTreeSet<_>>() {
        let mut there = NvSet::from_iter(primitive.params.on(&node).pairs.clone());
        there.fill(params.on(&node).pairs.clone());
        primitive.params.on_nodes.insert(node, there);
    }
    for pair in &params.pairs {
        if primitive.params.get(&pair.name).is_none() {
            primitive.params.pairs.push(pair.clone());
        }
    }
    for name in ["is-managed", "maintenance"] {
        if let (None, Some(value)) = (primitive.meta.get(name), meta.get(name)) {
            let value = value.to_owned();
            primitive.meta.set(name, &value);
        }
    }
}
