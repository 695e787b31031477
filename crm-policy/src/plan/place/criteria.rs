//! The score of each resource for each node before placement: locations, stickiness, bans.

use super::remote_nodes;
use crate::plan::Rule;
use crate::plan::model::{Coloc, Kind, Model, NodeIx, RscIx};
use crm_core::cib::{Colocation, Constraint, Location, LocationTarget, ResourceSet, Role, Score};
use std::collections::{BTreeMap, BTreeSet};

/// Bans the resource and everything inside it from a node.
fn ban(model: &mut Model<'_>, r: RscIx, node: NodeIx) {
    model.rscs[r].scores[node] = Score::NEG_INF;
    for child in model.rscs[r].children.clone() {
        ban(model, child, node);
    }
}

/// The `resource-discovery` of location constraints for a node. Of several, the highest counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Discovery {
    Never,
    Exclusive,
}

/// The `resource-discovery` settings of all location constraints.
#[derive(Debug, Default)]
struct Discoveries {
    /// By resource and node.
    at: BTreeMap<(RscIx, NodeIx), Discovery>,
    /// Resources that are probed only where a constraint says so, even if that is nowhere.
    exclusive: BTreeSet<RscIx>,
}

/// Applies locations and stickiness, and reads the colocations.
pub(crate) fn apply<'a>(model: &mut Model<'a>) {
    let bans: Vec<Vec<Score>> = model.rscs.iter().map(|r| r.scores.clone()).collect();
    for r in 0..model.rscs.len() {
        let inside = model.own_inside(r).is_some();
        let rsc = &mut model.rscs[r];
        rsc.rank = Score::new(i64::from(rsc.meta.priority));
        // The connection into a container and the instance there need no location of their own.
        let implied = inside || (rsc.connection_of.is_some() && rsc.container.is_some());
        if !model.props.symmetric && !implied {
            // No node is allowed unless a location constraint allows it.
            rsc.scores.fill(Score::NEG_INF);
            rsc.opted_in = vec![false; model.nodes.len()];
        }
    }
    let cib = model.cib;
    let mut discoveries = Discoveries::default();
    for (r, n, health) in super::health::locations(model) {
        prefer(model, r, n, health, None, &mut discoveries);
        let text = format!("the health of {} counts {health}", model.nodes[n].name);
        model.because(r, Some(n), "health", text).scored(health);
    }
    for (r, n, score, text) in super::disks::locations(model) {
        // A disk allows no node that the configuration does not allow.
        model.rscs[r].scores[n] = model.rscs[r].scores[n].plus(score);
        model.because(r, Some(n), "disk", text).scored(score);
    }
    for (r, n, text) in super::disks::bans(model) {
        prefer(model, r, n, Score::NEG_INF, None, &mut discoveries);
        model.because(r, Some(n), "disk", text).scored(Score::NEG_INF);
    }
    not_applied(model);
    for constraint in &cib.constraints {
        if let Constraint::Location(l) = constraint {
            location(model, l, &mut discoveries);
        }
    }
    discover(model, &discoveries);
    for (r, ban) in bans.into_iter().enumerate() {
        for (n, score) in ban.into_iter().enumerate() {
            let merged = model.rscs[r].scores[n].plus(score);
            model.rscs[r].scores[n] = merged;
        }
    }
    for (r, node) in std::mem::take(&mut model.bans) {
        let nodes = node.map_or(0..model.nodes.len(), |n| n..n + 1);
        nodes.for_each(|n| ban(model, r, n));
    }
    unmanaged(model);
    stickiness(model);
    internal_colocations(model);
    remote_nodes::constrain(model);
    super::bundled::constrain(model);
    for constraint in &cib.constraints {
        if let Constraint::Colocation(c) = constraint {
            colocation(model, c);
        }
    }
    index(model);
}

/// Records which constraints are not applied because they name a resource inside a clone instead of
/// the clone ([`Model::constrained`]).
fn not_applied(model: &mut Model<'_>) {
    let cib = model.cib;
    let plain = cib.constraints.iter().flat_map(|c| c.resources().into_iter().map(|r| (c.id(), r)));
    let tickets = cib.rsc_tickets.iter().map(|t| (t.id.as_str(), t.rsc.as_str()));
    for (constraint, id) in plain.chain(tickets) {
        let Some(&r) = model.by_id.get(id) else { continue };
        let (None, Some(clone)) = (model.constrained(id), model.rscs[r].clone) else { continue };
        let clone = model.rscs[clone].id;
        let text = format!(
            "{constraint} is not applied: it names {id}, and Pacemaker knows what is inside the clone {clone} by that name only once it has a history there; write {clone}"
        );
        model.because(r, None, "not-applied", text).scored(Score::ZERO).by(constraint);
    }
}

fn targets(model: &Model<'_>, l: &Location) -> Vec<RscIx> {
    match &l.target {
        // The evaluation has made a location for each member.
        LocationTarget::Sets(_) => Vec::new(),
        LocationTarget::Resource(id) => model.constrained(id).into_iter().collect(),
        LocationTarget::Pattern(pattern) => {
            let Some(matches) = crm_core::cib::matches(pattern) else { return Vec::new() };
            let tops = model.tops.iter().copied();
            tops.filter(|r| matches(model.rscs[*r].id).is_some()).collect()
        }
    }
}

fn location(model: &mut Model<'_>, l: &Location, discoveries: &mut Discoveries) {
    let discovery = match l.discovery.as_deref() {
        Some("never") => Some(Discovery::Never),
        Some("exclusive") => Some(Discovery::Exclusive),
        Some(_) | None => None,
    };
    let node = model.nodes.iter().position(|n| n.name == l.node);
    for r in targets(model, l) {
        if discovery == Some(Discovery::Exclusive) {
            discoveries.exclusive.insert(r);
        }
        let Some(node) = node else { continue };
        let text = location_words(l);
        model.because(r, Some(node), "location", text).scored(l.score).by(&l.id);
        match l.role {
            Some(Role::Promoted) => {
                // Only the resource inside a bundle has roles.
                let holder = model.inner_clone(r).unwrap_or(r);
                model.rscs[holder].promoted_scores.push((node, l.score));
            }
            // A stopped resource has no node anyway.
            Some(Role::Stopped) => {}
            // An instance is unpromoted before it is promoted, so a location for that role applies
            // to all roles.
            Some(Role::Started | Role::Unpromoted) | None => {
                prefer(model, r, node, l.score, discovery, discoveries);
            }
        }
    }
}

/// Describes a location constraint.
fn location_words(l: &Location) -> String {
    let role = match l.role {
        Some(Role::Promoted) => " for the promoted role",
        Some(Role::Unpromoted) => " for the unpromoted role",
        Some(Role::Started | Role::Stopped) | None => "",
    };
    let (id, node, score) = (&l.id, &l.node, l.score);
    match score {
        Score::NEG_INF => format!("location {id} forbids {node}{role}"),
        Score::INF => format!("location {id} wants {node}{role} (INFINITY)"),
        _ if score < Score::ZERO => format!("location {id} avoids {node}{role} ({score})"),
        _ => format!("location {id} prefers {node}{role} ({score})"),
    }
}

/// Adds a location score. A clone passes it to its instances, a group to its first member; the
/// other members are only allowed there.
fn prefer(
    model: &mut Model<'_>,
    r: RscIx,
    node: NodeIx,
    score: Score,
    discovery: Option<Discovery>,
    discoveries: &mut Discoveries,
) {
    let rsc = &mut model.rscs[r];
    if rsc.opted_in.get(node) == Some(&false) {
        rsc.opted_in[node] = true;
        rsc.scores[node] = Score::ZERO;
    }
    rsc.scores[node] = rsc.scores[node].plus(score);
    if let Some(word) = discovery {
        let known = discoveries.at.entry((r, node)).or_insert(word);
        *known = word.max(*known);
    }
    let colocated = matches!(rsc.kind, Kind::Group { colocated: true, .. });
    if matches!(rsc.kind, Kind::Group { .. }) {
        rsc.located.push((node, score));
    }
    for (place, child) in rsc.children.clone().into_iter().enumerate() {
        let share = if colocated && place > 0 { Score::ZERO } else { score };
        prefer(model, child, node, share, discovery, discoveries);
    }
    for ip in model.addresses(r) {
        prefer(model, ip, node, score, discovery, discoveries);
    }
}

/// Applies `resource-discovery`: `exclusive` leaves only the nodes that are named so, `never` only
/// skips the probes.
fn discover(model: &mut Model<'_>, discoveries: &Discoveries) {
    let mut exclusive = discoveries.exclusive.clone();
    for ((r, node), word) in &discoveries.at {
        match word {
            Discovery::Never => {
                model.rscs[*r].no_probe.insert(*node);
            }
            Discovery::Exclusive => {
                exclusive.insert(*r);
            }
        }
    }
    if exclusive.is_empty() {
        return;
    }
    for r in 0..model.rscs.len() {
        if !exclusive.contains(&r) && !exclusive.contains(&model.top(r)) {
            continue;
        }
        for n in 0..model.nodes.len() {
            if discoveries.at.get(&(r, n)) != Some(&Discovery::Exclusive) {
                model.rscs[r].no_probe.insert(n);
                if model.follows(Rule::MembersRunUnprobed) && !exclusive.contains(&model.top(r)) {
                    continue;
                }
                model.rscs[r].scores[n] = Score::NEG_INF;
                let text = "only where it is looked for (resource-discovery=exclusive)".to_owned();
                model.because(r, Some(n), "discovery", text).scored(Score::NEG_INF);
            }
        }
    }
}

/// Adds an infinite score for the nodes of unmanaged resources. They stay there, and colocated
/// resources must take this into account.
fn unmanaged(model: &mut Model<'_>) {
    for r in 0..model.rscs.len() {
        for n in model.rscs[r].now.loose.clone() {
            let score = &mut model.rscs[r].scores[n];
            *score = score.plus(Score::INF);
        }
    }
}

fn stickiness(model: &mut Model<'_>) {
    for r in 0..model.rscs.len() {
        let rsc = &model.rscs[r];
        let score = rsc.meta.stickiness;
        let Some(seen) = rsc.sole_active() else { continue };
        let node = seen.node;
        let allowed = rsc.opted_in.get(node) != Some(&false);
        if score <= Score::ZERO || !model.movable(r) || !allowed {
            continue;
        }
        let sum = rsc.scores[node].plus(score);
        let text = format!("it stays where it is (resource-stickiness {score})");
        model.rscs[r].scores[node] = sum;
        model.because(r, Some(node), "stickiness", text).scored(score);
    }
}

fn internal_colocations(model: &mut Model<'_>) {
    for r in 0..model.rscs.len() {
        if !matches!(model.rscs[r].kind, Kind::Group { colocated: true, .. }) {
            continue;
        }
        let id = model.rscs[r].id;
        for pair in model.rscs[r].children.clone().windows(2) {
            if let [primary, dependent] = *pair {
                let influence = model.rscs[dependent].meta.critical;
                model.colocs.push(Coloc {
                    id,
                    score: Score::INF,
                    dependent,
                    dependent_role: None,
                    primary,
                    primary_role: None,
                    attribute: "#uname",
                    internal: true,
                    influence,
                });
            }
        }
    }
}

/// `Started` in a colocation means any role in which the resource runs.
const fn role_of(role: Option<Role>) -> Option<Role> {
    match role {
        Some(Role::Promoted) => Some(Role::Promoted),
        Some(Role::Unpromoted) => Some(Role::Unpromoted),
        Some(Role::Stopped) => Some(Role::Stopped),
        Some(Role::Started) | None => None,
    }
}

fn colocation<'a>(model: &mut Model<'a>, c: &'a Colocation) {
    if c.sets.is_empty() {
        pair(model, c, c.score, (&c.rsc, c.rsc_role), (&c.with, c.with_role));
        return;
    }
    for set in &c.sets {
        inside_set(model, c, set);
    }
    for two in c.sets.windows(2) {
        // Each set is colocated with the set written after it.
        if let [dependents, primaries] = two {
            between_sets(model, c, dependents, primaries);
        }
    }
}

/// Colocates the members of a sequential set: each follows the one before it, or must be apart from
/// all before it.
fn inside_set<'a>(model: &mut Model<'a>, c: &'a Colocation, set: &'a ResourceSet) {
    if !set.sequential {
        return;
    }
    let words = model.set_words(set);
    let score = words.score.unwrap_or(c.score);
    if score < Score::ZERO {
        for (place, dependent) in set.members.iter().enumerate() {
            for primary in set.members.iter().take(place) {
                let with = (primary.resource.as_str(), set.role);
                pair(model, c, score, (&dependent.resource, set.role), with);
            }
        }
        return;
    }
    for two in set.members.windows(2) {
        if let [first, second] = two {
            let (primary, dependent) = if words.listed { (second, first) } else { (first, second) };
            let with = (primary.resource.as_str(), set.role);
            pair(model, c, score, (&dependent.resource, set.role), with);
        }
    }
}

/// Colocates two sets. The first member represents a sequential set of dependents, the last member
/// a sequential set of primaries.
fn between_sets<'a>(
    model: &mut Model<'a>,
    c: &'a Colocation,
    dependents: &'a ResourceSet,
    primaries: &'a ResourceSet,
) {
    let from: Vec<_> = if dependents.sequential {
        dependents.members.first().into_iter().collect()
    } else {
        dependents.members.iter().collect()
    };
    let to: Vec<_> = if primaries.sequential {
        primaries.members.last().into_iter().collect()
    } else {
        primaries.members.iter().collect()
    };
    for dependent in &from {
        for primary in &to {
            let with = (primary.resource.as_str(), primaries.role);
            pair(model, c, c.score, (&dependent.resource, dependents.role), with);
        }
    }
}

fn pair<'a>(
    model: &mut Model<'a>,
    c: &'a Colocation,
    score: Score,
    dependent: (&str, Option<Role>),
    primary: (&str, Option<Role>),
) {
    let (Some(d), Some(p)) = (model.constrained(dependent.0), model.constrained(primary.0)) else {
        return;
    };
    if d == p || score == Score::ZERO {
        return;
    }
    let attribute = c.node_attribute.as_deref().filter(|_| c.sets.is_empty());
    model.colocs.push(Coloc {
        id: &c.id,
        score,
        dependent: d,
        dependent_role: role_of(dependent.1),
        primary: p,
        primary_role: role_of(primary.1),
        attribute: attribute.unwrap_or("#uname"),
        internal: false,
        influence: c.influence.unwrap_or(model.rscs[d].meta.critical),
    });
}

fn index(model: &mut Model<'_>) {
    model.this_with = vec![Vec::new(); model.rscs.len()];
    model.with_this = vec![Vec::new(); model.rscs.len()];
    for (i, c) in model.colocs.iter().enumerate() {
        model.this_with[c.dependent].push(i);
        model.with_this[c.primary].push(i);
    }
}
