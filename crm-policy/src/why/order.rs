//! Finds what a resource waits for, from the configured orders and the planned actions on both
//! sides.

use super::Facts;
use super::facts::settled;
use crate::plan::Placement;
use crm_core::cib::{Constraint, Order, OrderAction, OrderKind, Resource, Role};

/// Returns the resource that prevents a start or causes a stop, with a text.
pub(super) fn before(facts: &Facts<'_>, primitive: &str) -> Option<(String, String)> {
    let chain = facts.chain(primitive);
    if let Some((mate, group)) = facts.group_mate(primitive)
        && let Some(state) = below(facts, &mate, false)
    {
        return Some((mate.clone(), format!("{mate} before it {state} (group {group})")));
    }
    mandatory(facts, &chain).find_map(|order| {
        let promoted = promotes(order);
        let (first, promoted) = if chain.contains(&order.then) {
            (order.first.clone(), promoted)
        } else {
            let members = members(order);
            let at = members.iter().position(|(id, _)| chain.contains(id))?;
            let down = |(id, promoted): &&(String, bool)| below(facts, id, *promoted).is_some();
            members[..at].iter().rev().find(down)?.clone()
        };
        let state = below(facts, &first, promoted)?;
        Some((first.clone(), format!("{first} before it {state} (order {})", order.id)))
    })
}

/// Returns the resource that prevents a stop, with a text.
pub(super) fn above(facts: &Facts<'_>, primitive: &str) -> Option<(String, String)> {
    let chain = facts.chain(primitive);
    let up = |id: &str| {
        let all = facts.primitives(id);
        let mut held = all.iter().flat_map(|p| facts.placements(p));
        held.any(|p| !p.now.is_empty() && !facts.acts(p).down)
    };
    let (group, mates) = facts.mates_after(primitive);
    if let Some(mate) = mates.into_iter().find(|mate| up(mate)) {
        let text = format!("{mate} above it does not stop (group {group})");
        return Some((mate, text));
    }
    mandatory(facts, &chain).find_map(|order| {
        let members = members(order);
        let then = if chain.contains(&order.first) {
            order.then.clone()
        } else {
            let at = members.iter().position(|(id, _)| chain.contains(id))?;
            members[at + 1..].iter().find(|(id, _)| up(id))?.0.clone()
        };
        let stays = up(&then) && order.symmetrical != Some(false);
        stays.then(|| (then.clone(), format!("{then} above it does not stop (order {})", order.id)))
    })
}

/// Returns the mandatory orders that name any of these resources.
fn mandatory<'a>(facts: &'a Facts<'_>, chain: &'a [String]) -> impl Iterator<Item = &'a Order> {
    facts.constraints(chain).filter_map(|constraint| match constraint {
        Constraint::Order(order) if order.kind == OrderKind::Mandatory => Some(order),
        Constraint::Order(_) | Constraint::Location(_) | Constraint::Colocation(_) => None,
    })
}

const fn promotes(order: &Order) -> bool {
    matches!(order.first_action, Some(OrderAction::Promote))
}

/// Returns the members of all sets, and whether each must be promoted.
fn members(order: &Order) -> Vec<(String, bool)> {
    let of_set = |set: &crm_core::cib::ResourceSet| {
        let promoted = matches!(set.action, Some(OrderAction::Promote));
        set.members.iter().map(|m| (m.resource.clone(), promoted)).collect::<Vec<_>>()
    };
    order.sets.iter().flat_map(of_set).collect()
}

/// Returns why a resource is not up; `None` when it is, or will be in this plan.
fn below(facts: &Facts<'_>, id: &str, promoted: bool) -> Option<&'static str> {
    let primitives = facts.primitives(id);
    let all: Vec<&Placement> = primitives.iter().flat_map(|p| facts.placements(p)).collect();
    if all.is_empty() {
        return None;
    }
    if all.iter().all(|p| p.node.is_none()) {
        return Some("runs nowhere");
    }
    if promoted && all.iter().all(|p| p.role != Role::Promoted) {
        return Some("is promoted nowhere");
    }
    if let Some(Resource::Clone(clone)) = facts.resource(id)
        && let Some(least) = clone.meta.get("clone-min").and_then(|n| n.parse::<usize>().ok())
        && all.iter().filter(|p| p.node.is_some()).count() < least.saturating_mul(primitives.len())
    {
        return Some("has fewer instances than its clone-min");
    }
    let goes = |p: &&&Placement| {
        let acts = facts.acts(p);
        acts.down && !acts.up
    };
    if all.iter().filter(|p| p.node.is_some()).all(|p| goes(&p)) {
        return Some("stops");
    }
    let stuck = |p: &&&Placement| p.node.is_some() && !settled(p) && !facts.acts_on(p);
    all.iter().filter(|p| p.node.is_some()).all(|p| stuck(&p)).then_some("has to wait too")
}
