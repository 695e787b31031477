//! Keeps temporary state out of files: the attributes that take a node or a resource out of service
//! for a time, and the values that agents keep in the configuration.
//!
//! Files are written without this state. A file that does not set it leaves it unchanged, so
//! loading an older file ends neither a drain nor the work on a stopped resource.

use crate::cib::{Cib, Nv, NvSet, Resource, parse_bool};

/// The property that `crm maintenance` sets.
const MAINTENANCE: &str = "maintenance-mode";

/// A temporary value of a node or resource.
#[derive(PartialEq)]
struct Held {
    node: bool,
    /// Empty for a property.
    object: String,
    name: String,
    value: String,
}

impl Held {
    fn new(node: bool, object: &str, nv: &Nv) -> Self {
        let value = nv.value.clone().unwrap_or_default();
        Self { node, object: object.to_owned(), name: nv.name.clone(), value }
    }

    /// Describes the value, if it takes something out of service now.
    fn words(&self) -> Option<String> {
        let out = match (self.name.as_str(), parse_bool(&self.value)) {
            (MAINTENANCE, Some(true)) => return Some(format!("{MAINTENANCE}={}", self.value)),
            ("target-role", _) | ("is-managed", Some(false)) => true,
            ("is-managed", _) => false,
            (name, on) => on == Some(true) && matches!(name, "standby" | "maintenance"),
        };
        out.then(|| format!("{}={} of {}", self.name, self.value, self.object))
    }
}

/// Returns whether `crm node standby`, `maintenance` or an agent sets this attribute.
fn of_node(nv: &&Nv) -> bool {
    matches!(nv.name.as_str(), "standby" | "maintenance") || of_agent(nv)
}

/// Returns whether a well-known agent keeps this value, for example which copy of a database is the
/// newest. An old value from a file could promote an old copy.
#[must_use]
pub fn of_agent(nv: &&Nv) -> bool {
    ["master-", "hana_", "lpa_", "db2hadr_", "rmq-node-attr-"]
        .iter()
        .any(|head| nv.name.starts_with(head))
        || ["-data-status", "_REPL_INFO"].iter().any(|tail| nv.name.ends_with(tail))
}

/// Returns whether `crm resource unmanage` or `stop` sets this attribute. `target-role=Started` is
/// not temporary: it belongs in a file, because it takes nothing out of service.
fn of_resource(nv: &&Nv) -> bool {
    let value = nv.value.as_deref().unwrap_or_default().to_ascii_lowercase();
    match nv.name.as_str() {
        "is-managed" | "maintenance" => true,
        "target-role" => matches!(value.as_str(), "stopped" | "unpromoted" | "slave"),
        _ => false,
    }
}

fn held(cib: &Cib) -> Vec<Held> {
    let own = cib.properties.pairs.iter().filter(|nv| of_agent(nv) || nv.name == MAINTENANCE);
    let mut out: Vec<Held> = own.map(|nv| Held::new(false, "", nv)).collect();
    for node in &cib.nodes {
        let pairs = node.attributes.pairs.iter().filter(of_node);
        out.extend(pairs.map(|nv| Held::new(true, &node.name, nv)));
    }
    for resource in &cib.resources {
        collect(resource, of_resource, &mut out);
    }
    out
}

fn collect(resource: &Resource, wanted: fn(&&Nv) -> bool, out: &mut Vec<Held>) {
    let mut add = |id: &str, meta: &NvSet| {
        out.extend(meta.pairs.iter().filter(wanted).map(|nv| Held::new(false, id, nv)));
    };
    add(resource.id(), resource.meta());
    match resource {
        Resource::Primitive(_) => {}
        Resource::Group(group) => group.members.iter().for_each(|m| add(&m.id, &m.meta)),
        Resource::Bundle(bundle) => bundle.child.iter().for_each(|p| add(&p.id, &p.meta)),
        Resource::Clone(clone) => collect(&clone.child, wanted, out),
    }
}

/// Returns the set of attributes to which the value belongs, if `cib` has the object.
fn place<'a>(cib: &'a mut Cib, held: &Held) -> Option<&'a mut NvSet> {
    if held.object.is_empty() {
        return Some(&mut cib.properties);
    }
    if held.node {
        return cib.node_mut(&held.object).map(|node| &mut node.attributes);
    }
    if cib.resource(&held.object).is_some() {
        return cib.resource_mut(&held.object).map(Resource::meta_mut);
    }
    cib.primitive_mut(&held.object).map(|primitive| &mut primitive.meta)
}

/// Returns the configuration without temporary state, and a text that lists what was left out.
#[must_use]
pub fn without(cib: &Cib) -> (Cib, String) {
    let mut out = cib.clone();
    let all = held(cib);
    for held in &all {
        if let Some(set) = place(&mut out, held) {
            set.unset(&held.name);
        }
    }
    out.link();
    (out, list("left out, because it is temporary state", &all))
}

/// Copies temporary state from `base` to `wanted`, which was read from a file, where the file does
/// not set it. Returns a text that lists what was copied.
pub fn keep(base: &Cib, wanted: &mut Cib) -> String {
    let kept = restore(held(base), wanted);
    list("not changed, because the file does not set it", &kept)
}

/// Copies the `target-role=Started` that a stop and a start leave behind, if that is the default.
pub fn keep_starts(base: &Cib, wanted: &mut Cib) {
    if wanted.rsc_defaults.get("target-role").is_none() {
        let started = |nv: &&Nv| nv.name == "target-role" && nv.value.as_deref() == Some("Started");
        let mut all = Vec::new();
        base.resources.iter().for_each(|resource| collect(resource, started, &mut all));
        restore(all, wanted);
    }
}

/// Keeps the temporary state of nodes that a session has deleted. They are still members, so they
/// return to the configuration.
pub fn keep_nodes(base: &Cib, wanted: &mut Cib) {
    let mut all = held(base);
    all.retain(|held| held.node && matches!(held.name.as_str(), "standby" | "maintenance"));
    restore(all, wanted);
}

/// Copies the temporary state that was set between `old` and `now` to `wanted`.
pub fn keep_newer(old: &Cib, now: &Cib, wanted: &mut Cib) {
    let before = held(old);
    for held in held(now).iter().filter(|held| !before.contains(held)) {
        place(wanted, held).into_iter().for_each(|set| set.set(&held.name, &held.value));
    }
}

/// Sets the values that `wanted` does not have, and returns them.
fn restore(mut all: Vec<Held>, wanted: &mut Cib) -> Vec<Held> {
    all.retain(|held| {
        let set = place(wanted, held).filter(|set| set.get(&held.name).is_none());
        set.map(|set| set.set(&held.name, &held.value)).is_some()
    });
    wanted.link();
    all
}

fn list(head: &str, all: &[Held]) -> String {
    let words: Vec<String> = all.iter().filter_map(Held::words).collect();
    if words.is_empty() { String::new() } else { format!("{head}: {}", words.join(", ")) }
}
