//! The nodes on which a person keeps the resource of a volume, or its services, from starting.

use crate::named;
use crm_core::cib::{Cib, Constraint, Location, LocationTarget, Resource, Role, Score};
use crm_core::store::State;
use std::collections::BTreeMap;

/// Returns the outermost resource that runs a volume.
pub(crate) fn runner<'a>(cib: &'a Cib, volume: &str) -> Option<&'a str> {
    cib.top_of(named::manager(cib, volume)?).map(Resource::id)
}

/// Returns the locations that keep a resource off a node in any role.
pub(crate) fn bans<'a>(cib: &'a Cib, id: &'a str) -> impl Iterator<Item = &'a Location> {
    cib.constraints.iter().filter_map(move |constraint| match constraint {
        Constraint::Location(one) => one.bans(id).then_some(one),
        Constraint::Colocation(_) | Constraint::Order(_) => None,
    })
}

/// Returns the bans that a person has put on the resource of a volume.
fn own_bans<'a>(cib: &'a Cib, volume: &str) -> impl Iterator<Item = &'a Location> + use<'a> {
    let all = runner(cib, volume).into_iter().flat_map(|id| bans(cib, id));
    all.filter(|ban| !ban.follows_replicas())
}

/// Returns the nodes that a person has banned the resource of a volume from, with the reason.
pub(crate) fn banned(cib: &Cib, volume: &str) -> BTreeMap<String, String> {
    own_bans(cib, volume)
        .map(|ban| (ban.node.clone(), format!("the location {} keeps the volume off it", ban.id)))
        .collect()
}

pub(crate) fn is_in_maintenance(state: &State, node: &str) -> bool {
    state.cib.node(node).is_some_and(|node| node.attributes.flag("maintenance") == Some(true))
}

/// Returns what a person has to run before a resource of `cib` can start a replica on a node.
#[must_use]
pub fn needed_to_start(state: &State, cib: &Cib, volume: &str, node: &str) -> Option<String> {
    if state.in_standby(node) {
        return Some(format!("crm node online {node}"));
    }
    if is_in_maintenance(state, node) {
        return Some(format!("crm node ready {node}"));
    }
    let ban = own_bans(cib, volume).find(|ban| ban.node == node)?;
    Some(format!("crm configure delete {}", ban.id))
}

/// Returns the command that lifts a ban of a volume's services from a node. A replica there starts,
/// but they have to wait until it has filled another one. A client needs no replica of its own.
#[must_use]
pub fn needed_to_serve(cib: &Cib, volume: &str, node: &str) -> Option<String> {
    let disk = runner(cib, volume)?;
    cib.volume(volume).filter(|it| it.options.clients().next().is_none())?;
    let follows = |id: &str| {
        let top = cib.top_of(id).map(Resource::id);
        cib.constraints.iter().any(|constraint| {
            matches!(constraint, Constraint::Colocation(one)
                if one.score == Score::INF && one.with == disk && (one.rsc == id || Some(one.rsc.as_str()) == top))
        })
    };
    let bars = |one: &Location| match &one.target {
        LocationTarget::Resource(id) if id == disk => one.role == Some(Role::Promoted),
        LocationTarget::Resource(id) => one.role.is_none() && follows(id),
        _ => false,
    };
    cib.constraints.iter().find_map(|constraint| match constraint {
        Constraint::Location(one)
            if one.node == node && one.score == Score::NEG_INF && bars(one) =>
        {
            Some(format!("crm configure delete {}", one.id))
        }
        Constraint::Location(_) | Constraint::Colocation(_) | Constraint::Order(_) => None,
    })
}

/// Orders the nodes on which a volume could begin with its data. The least is the best.
pub(crate) fn rank_as_source(state: &State, cib: &Cib, volume: &str, node: &str) -> (bool, bool) {
    let waits = needed_to_start(state, cib, volume, node).is_some();
    (waits, needed_to_serve(cib, volume, node).is_some())
}
