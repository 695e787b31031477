//! Finds nodes, resources and volumes by name, and suggests similar names.

use crm_core::check::nearest;
use crm_core::cib::{Cib, Constraint, NvSet, Pool, Primitive, Resource, Volume, volume_of};
use crm_core::refusal::{Code, Refusal};

fn unknown(kind: &str, name: &str, known: &[&str]) -> Refusal {
    let remedy = match nearest(name, known.iter().copied()) {
        Some(near) => format!("did you mean `{near}`?"),
        None if known.is_empty() => format!("no {kind}s are configured"),
        None => format!("the {kind}s are: {}", known.join(", ")),
    };
    Refusal::new(Code::NotFound, format!("there is no {kind} `{name}`")).about(name).remedy(remedy)
}

/// Checks that a node is configured.
///
/// # Errors
/// It is not.
pub fn node(cib: &Cib, node: &str) -> Result<(), Refusal> {
    if cib.node(node).is_some() || cib.is_remote_node(node) {
        return Ok(());
    }
    Err(unknown("node", node, &Vec::from_iter(cib.nodes.iter().map(|n| n.name.as_str()))))
}

/// Checks that a resource is configured.
///
/// # Errors
/// It is not.
pub fn resource(cib: &Cib, id: &str) -> Result<(), Refusal> {
    if cib.resource(id).is_some() || cib.primitive(id).is_some() {
        return Ok(());
    }
    let mut names: Vec<&str> = cib.resources.iter().map(Resource::id).collect();
    let inner = cib.primitives();
    names.extend(inner.iter().map(|p| p.id.as_str()).filter(|id| cib.resource(id).is_none()));
    Err(unknown("resource", id, &names))
}

/// Returns a volume.
///
/// # Errors
/// It is not configured.
pub fn volume<'a>(cib: &'a Cib, name: &str) -> Result<&'a Volume, Refusal> {
    let names = || Vec::from_iter(cib.volumes.iter().map(|v| v.name.as_str()));
    cib.volume(name).ok_or_else(|| unknown("volume", name, &names()))
}

/// Returns a pool.
///
/// # Errors
/// It is not configured.
pub fn pool<'a>(cib: &'a Cib, name: &str) -> Result<&'a Pool, Refusal> {
    let names = || Vec::from_iter(cib.pools.iter().map(|pool| pool.name.as_str()));
    cib.pool(name).ok_or_else(|| unknown("pool", name, &names()))
}

/// Returns the place of a node's replica in the list of a volume.
///
/// # Errors
/// The node has none.
pub fn replica(volume: &Volume, node: &str) -> Result<usize, Refusal> {
    let nodes = Vec::from_iter(volume.replicas.iter().map(|replica| replica.node.as_str()));
    nodes.iter().position(|name| *name == node).ok_or_else(|| {
        Refusal::new(Code::NotFound, format!("{} has no replica on {node}", volume.name))
            .about(node)
            .remedy(format!("its replicas are on: {}", nodes.join(", ")))
    })
}

/// Returns the primitives that an id stands for: itself, or those inside it.
#[must_use]
pub fn primitives(cib: &Cib, id: &str) -> Vec<String> {
    let Some(found) = cib.resource(id) else { return vec![id.to_owned()] };
    let mut all = Vec::new();
    found.collect_primitives(&mut all);
    all.iter().map(|p| p.id.clone()).collect()
}

/// Returns each volume that a primitive manages, with that primitive.
#[must_use]
pub fn managers(cib: &Cib) -> Vec<(&str, &str)> {
    let primitives = cib.primitives().into_iter();
    primitives
        .filter_map(|p| Some((volume_of(&p.agent.to_string(), |key| p.params.get(key))?, &*p.id)))
        .collect()
}

/// Returns the primitive that manages a volume.
#[must_use]
pub fn manager<'a>(cib: &'a Cib, volume: &str) -> Option<&'a str> {
    managers(cib).into_iter().find(|(name, _)| *name == volume).map(|(_, id)| id)
}

/// Returns each volume that is the disk of a guest, with that guest.
#[must_use]
pub fn guests(cib: &Cib) -> Vec<(&str, &str)> {
    cib.primitives().into_iter().flat_map(|p| p.disks().map(|disk| (disk, &*p.id))).collect()
}

/// Returns the primitive whose stop frees a volume: its manager, or its guest.
#[must_use]
pub fn owner<'a>(cib: &'a Cib, volume: &str) -> Option<&'a str> {
    let guest = || guests(cib).into_iter().find(|(name, _)| *name == volume).map(|(_, id)| id);
    manager(cib, volume).or_else(guest)
}

/// Checks whether a resource uses a volume with `auto-promote`. Only the path of the device shows
/// that.
#[must_use]
pub fn promotes_by_use(primitive: &Primitive, volume: &Volume) -> bool {
    volume.options.auto_promote() && opens(&primitive.params, volume)
}

/// Returns whether a parameter names the device of a volume, under any rule.
pub(crate) fn opens(params: &NvSet, volume: &Volume) -> bool {
    let blocks = params.blocks();
    let written = blocks.iter().flat_map(|block| &block.pairs).map(|pair| &pair.value);
    let values = params.pairs.iter().map(|pair| &pair.value).chain(written);
    values
        .filter_map(Option::as_deref)
        .flat_map(|value| value.split([' ', ',', '=', ':']).chain([value]))
        .any(|word| volume.has_device(word))
}

/// Returns the object whose `target-role` applies to `id`: the clone for a cloned resource, else
/// the resource itself.
#[must_use]
pub fn carrier<'a>(cib: &'a Cib, id: &'a str) -> &'a str {
    match cib.top_of(id) {
        Some(Resource::Clone(clone)) => match clone.child.as_ref() {
            Resource::Group(group) if group.members.iter().any(|m| m.id == id) => id,
            _ => &clone.id,
        },
        Some(Resource::Bundle(bundle)) => &bundle.id,
        Some(Resource::Group(_) | Resource::Primitive(_)) | None => id,
    }
}

/// Returns the outermost resources that a constraint ties to this one.
pub(crate) fn users<'a>(cib: &'a Cib, id: &str) -> Vec<&'a str> {
    let top = |id: &'a str| cib.top_of(id).map_or(id, Resource::id);
    let pairs = cib.constraints.iter().filter(|c| ties_user(cib, c, id));
    let named = pairs.map(|c| c.resources().into_iter().map(top).collect::<Vec<_>>());
    named.filter(|ids| ids.contains(&id)).flatten().filter(|other| *other != id).collect()
}

/// Returns whether a constraint may name a user of the volume's resource `disk`. Another volume
/// that it only follows is none.
fn ties_user(cib: &Cib, constraint: &Constraint, disk: &str) -> bool {
    let (follower, leader) = match constraint {
        Constraint::Location(_) => return false,
        Constraint::Colocation(c) => (&c.rsc, &c.with),
        Constraint::Order(o) => (&o.then, &o.first),
    };
    let is_leader = |id: &str| cib.top_of(id).is_some_and(|top| top.id() == leader);
    follower != disk || !managers(cib).into_iter().any(|(_, id)| is_leader(id))
}

/// Returns how to end the use of a volume on a node that a refusal has named.
#[must_use]
pub fn end_of_use(volume: &Volume) -> String {
    match volume.options.auto_promote() {
        true => "stop the service or guest that uses it there, or unmount it".to_owned(),
        false => format!("unmount it there, then run there: crm volume demote {}", volume.name),
    }
}
