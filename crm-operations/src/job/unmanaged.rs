//! Keeps jobs from taking a volume, or its file system, away under an unmanaged resource.
//!
//! The planner would try it, as Pacemaker's does. An unmount then kills the service. Or the device
//! is still open, so its stop fails, and the service is down as soon as it is managed again.

use crate::named;
use crate::record::active_on;
use crate::status::picture::{Picture, Prim, Tree};
use crm_core::cib::{Cib, Constraint, Resource, Score};
use crm_core::refusal::{Code, Refusal};
use crm_core::report::StatusReply;
use std::collections::BTreeSet;

const fn is_managed(prim: &Prim<'_>) -> bool {
    prim.flags.managed && !prim.flags.maintenance
}

/// Returns these outermost resources, and all that follow them at any distance.
fn followers<'a>(cib: &'a Cib, mut next: Vec<&'a str>) -> BTreeSet<&'a str> {
    let top = |id: &str| cib.top_of(id).map(Resource::id);
    let ties = cib.constraints.iter().filter_map(|constraint| match constraint {
        Constraint::Colocation(c) if c.score == Score::INF => top(&c.with).zip(top(&c.rsc)),
        Constraint::Order(order) => top(&order.first).zip(top(&order.then)),
        Constraint::Colocation(_) | Constraint::Location(_) => None,
    });
    let ties = Vec::from_iter(ties);
    let mut found = BTreeSet::new();
    while let Some(id) = next.pop() {
        if found.insert(id) {
            next.extend(ties.iter().filter(|(lower, _)| *lower == id).map(|(_, upper)| upper));
        }
    }
    found
}

/// An unmanaged primitive that uses a volume, on one node.
struct Use<'a> {
    service: &'a Tree<'a>,
    prim: &'a Prim<'a>,
    node: &'a str,
    /// The outermost resource of the volume.
    disk: &'a str,
    /// The managed primitives there that it stands on: the volume's, and those between. Never none.
    base: Vec<&'a str>,
}

impl Use<'_> {
    /// Returns whether a part of the base stops together with a resource.
    fn needs(&self, cib: &Cib, id: &str) -> bool {
        let Some(top) = cib.top_of(id).map(Resource::id) else { return false };
        // A member of a group takes the later ones along, and those are not under the service.
        if top == self.service.id() && id != top {
            return self.base.contains(&id);
        }
        let stopping = followers(cib, vec![top]);
        self.base.iter().filter_map(|id| cib.top_of(id)).any(|top| stopping.contains(top.id()))
    }
}

/// Refuses to stop resources that an unmanaged one needs.
pub(super) fn may_stop(status: &StatusReply, ids: &[&str]) -> Result<(), Refusal> {
    spare(status, |on| ids.iter().any(|id| on.needs(&status.state.cib, id)))
}

/// Refuses the same for a resource that `leaves` a node. Each user of a volume takes that along.
pub(super) fn may_move(
    status: &StatusReply,
    id: &str,
    leaves: impl Fn(&str) -> bool,
) -> Result<(), Refusal> {
    let (state, cib) = (&status.state, &status.state.cib);
    let top = cib.top_of(id).map_or(id, Resource::id);
    let parts = named::primitives(cib, top);
    spare(status, |on| {
        leaves(on.node)
            && parts.iter().any(|part| active_on(state, part).contains(&on.node))
            && (on.needs(cib, top) || followers(cib, named::users(cib, on.disk)).contains(top))
    })
}

/// Refuses to take all resources off a node on which an unmanaged one uses a volume.
///
/// # Errors
/// One does.
pub fn may_drain(status: &StatusReply, node: &str) -> Result<(), Refusal> {
    spare(status, |on| on.node == node)
}

/// Refuses with the first use that a change `hurts`.
fn spare(status: &StatusReply, hurts: impl Fn(&Use<'_>) -> bool) -> Result<(), Refusal> {
    let (cib, picture) = (&status.state.cib, Picture::new(status));
    let managers = named::managers(cib);
    let all = || picture.resources.iter().flat_map(|top| top.prims().map(move |prim| (top, prim)));
    let is_disk = |prim: &Prim<'_>| managers.iter().any(|(_, id)| *id == prim.primitive.id);
    // Elsewhere the cluster stops nothing.
    let acts_on = |node: &str| {
        !picture.flag("maintenance-mode", false)
            && status.nodes.get(node).is_some_and(|line| line.online)
            && picture.nodes.iter().any(|row| row.name == node && !row.maintenance)
    };
    let left_alone = Vec::from_iter(all().filter(|(_, prim)| !is_managed(prim) && !is_disk(prim)));
    if left_alone.is_empty() {
        return Ok(());
    }
    for (top, volume) in all().filter(|(_, prim)| is_disk(prim)) {
        let disk = top.id();
        let mut stack = followers(cib, named::users(cib, disk));
        stack.insert(disk);
        for &(service, prim) in left_alone.iter().filter(|(top, _)| stack.contains(top.id())) {
            let under = Vec::from_iter(under(&picture, &stack, disk, service, prim));
            let nodes = prim.active.iter().map(|(node, _)| node.as_str());
            for node in nodes.filter(|node| acts_on(node) && volume.role_on(node).is_some()) {
                let base =
                    under.iter().filter(|one| is_managed(one) && one.role_on(node).is_some());
                let base = Vec::from_iter(base.map(|one| one.primitive.id.as_str()));
                let found = Use { service, prim, node, disk, base };
                if !found.base.is_empty() && hurts(&found) {
                    return Err(refusal(&found));
                }
            }
        }
    }
    Ok(())
}

/// Returns the primitives of a volume's `stack` that come before one of `service`.
fn under<'a>(
    picture: &'a Picture<'a>,
    stack: &BTreeSet<&str>,
    disk: &str,
    service: &'a Tree<'a>,
    prim: &Prim<'_>,
) -> impl Iterator<Item = &'a Prim<'a>> {
    let cib = &picture.reply.state.cib;
    let is_lower = move |id: &str| id == disk || followers(cib, vec![id]).contains(service.id());
    let others = picture.resources.iter().filter(move |top| top.id() != service.id());
    let lower = others.filter(move |top| stack.contains(top.id()) && is_lower(top.id()));
    let earlier = service.prims().take_while(|one| one.primitive.id != prim.primitive.id);
    lower.flat_map(Tree::prims).chain(earlier)
}

fn refusal(Use { service, prim, node, disk, .. }: &Use<'_>) -> Refusal {
    let holder = |flag: &str| match prim.primitive.meta.get(flag) {
        Some(_) => prim.primitive.id.as_str(),
        None => service.id(),
    };
    let (id, state, remedy) = if prim.flags.maintenance {
        let id = holder("maintenance");
        (id, "in maintenance", format!("first: crm resource maintenance {id} off"))
    } else {
        let id = holder("is-managed");
        (id, "not managed", format!("first: crm resource manage {id}"))
    };
    let why =
        format!("{id} is {state} and uses {disk} on {node}, so what it needs must stay there");
    Refusal::new(Code::InUse, why).about(id).remedy(remedy)
}
