//! Keeps jobs from taking a volume away under a resource that the cluster must leave alone.
//!
//! The planner would try it, as Pacemaker's does. But the device is still open, so the stop fails,
//! and the service is down as soon as it is managed again.

use crate::named;
use crate::status::picture::{Picture, Prim, Tree};
use crm_core::cib::{Cib, Constraint, Resource, Score};
use crm_core::refusal::{Code, Refusal};
use crm_core::report::StatusReply;
use std::collections::BTreeSet;

const fn is_managed(prim: &Prim<'_>) -> bool {
    prim.flags.managed && !prim.flags.maintenance
}

/// Returns the outermost resources that may use the volumes of `disk`, also through other ones.
fn above<'a>(cib: &'a Cib, disk: &'a str) -> BTreeSet<&'a str> {
    let top = |id: &str| cib.top_of(id).map(Resource::id);
    let ties = cib.constraints.iter().filter_map(|constraint| match constraint {
        Constraint::Colocation(c) if c.score == Score::INF => top(&c.with).zip(top(&c.rsc)),
        Constraint::Order(order) => top(&order.first).zip(top(&order.then)),
        Constraint::Colocation(_) | Constraint::Location(_) => None,
    });
    let ties = Vec::from_iter(ties);
    let mut next = named::users(cib, disk);
    let mut found = BTreeSet::from([disk]);
    while let Some(id) = next.pop() {
        if found.insert(id) {
            next.extend(ties.iter().filter(|(lower, _)| *lower == id).map(|(_, upper)| upper));
        }
    }
    found
}

/// Refuses to make all resources leave a node on which an unmanaged one uses a volume.
///
/// # Errors
/// One does.
pub fn may_leave(status: &StatusReply, node: &str) -> Result<(), Refusal> {
    spare(status, |_, on| on == node)
}

/// Refuses if an unmanaged resource runs on a volume that would stop or be demoted. `stops` gets
/// the outermost resource of a volume, and a node.
pub(super) fn spare(
    status: &StatusReply,
    stops: impl Fn(&str, &str) -> bool,
) -> Result<(), Refusal> {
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
    for (service, prim) in all().filter(|(_, prim)| !is_managed(prim) && !is_disk(prim)) {
        for (node, _) in prim.active.iter().filter(|(node, _)| acts_on(node)) {
            let under = all().find(|(top, disk)| {
                is_disk(disk)
                    && is_managed(disk)
                    && disk.role_on(node).is_some()
                    && stops(top.id(), node)
                    && above(cib, top.id()).contains(service.id())
            });
            if let Some((top, _)) = under {
                return Err(refusal(service, prim, top.id(), node));
            }
        }
    }
    Ok(())
}

fn refusal(service: &Tree<'_>, prim: &Prim<'_>, disk: &str, node: &str) -> Refusal {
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
    let why = format!("{id} is {state} and runs on {node}, so {disk} cannot stop there");
    Refusal::new(Code::InUse, why).about(id).remedy(remedy)
}
