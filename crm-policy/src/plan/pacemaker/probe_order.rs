//! Orders probes before single starts and stops ([`Rule::ProbesDelayStarts`]).

use crate::plan::Rule;
use crate::plan::model::{Model, NodeIx, RscIx};
use crate::plan::table::actions::{ActIx, End, Table, Task};
use crate::plan::table::link::Link;
use crate::plan::table::places;

/// Returns the instance to probe on the node: for an anonymous clone the one assigned there,
/// otherwise the first.
pub(crate) fn instance_at(model: &Model<'_>, r: RscIx, node: NodeIx) -> RscIx {
    let Some(clone) = model.rscs[r].clone else { return r };
    if model.rscs[clone].clone_info().is_some_and(|i| i.globally_unique) {
        return r;
    }
    let instances = &model.rscs[clone].children;
    let Some(there) = instances.iter().find(|i| model.rscs[**i].assigned == Some(node)) else {
        return r;
    };
    let id = model.rscs[r].id;
    model.leaves(*there).into_iter().find(|l| model.rscs[*l].id == id).unwrap_or(r)
}

/// Returns the clone that contains it, or the resource itself.
pub(crate) fn whole(model: &Model<'_>, r: RscIx) -> RscIx {
    let top = model.top(r);
    if model.rscs[top].clone_info().is_some() { top } else { r }
}

/// Orders the start of a resource after its probes. No instance of a clone starts before all are
/// probed.
pub(crate) fn before_start(model: &Model<'_>, table: &mut Table, r: RscIx, probe: ActIx) {
    probed(model, table, r, probe);
    let (top, whole) = (model.top(r), whole(model, r));
    let known = if model.follows(Rule::ProbesStop) { r } else { top };
    let blocks = !table.flags(probe).runnable() && model.places(known).is_empty();
    let link = if blocks { Link::ORDERED | Link::BLOCKS } else { Link::ORDERED };
    table.order(model, End::Act(probe), End::Op(whole, Task::Start), link);
    table.order(model, End::Act(probe), End::Op(r, Task::Reload), Link::ORDERED);
}

/// Phase 11: if the start of a resource would restart others, their stops wait for its probes too.
pub(crate) fn before_restarts(model: &Model<'_>, table: &mut Table) {
    let mut walk = Walk { leads: leads(model, table), seen: vec![0; table.acts.len()], walks: 0 };
    for r in 0..model.rscs.len() {
        for probe in table.all(r, Task::Monitor) {
            walk.restarts(model, table, r, probe);
        }
    }
    before_stops(model, table);
}

fn followers(table: &Table, act: ActIx) -> Vec<ActIx> {
    table.acts[act].after.iter().map(|e| table.edges[*e].then).collect()
}

/// Returns the actions that would take its resource down before it comes up again.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "only starts and promotions are undone for a restart"
)]
fn undone(model: &Model<'_>, table: &Table, act: ActIx) -> Vec<ActIx> {
    let Some(r) = table.acts[act].rsc.filter(|r| model.rscs[*r].children.is_empty()) else {
        return Vec::new();
    };
    let mut down = match table.acts[act].task {
        Task::Start => table.all(r, Task::Stop),
        Task::Promote => table.all(r, Task::Demote),
        _ => Vec::new(),
    };
    down.retain(|act| !table.flags(*act).pseudo());
    down
}

/// Returns the actions that lead to a resource that would go down. No walk follows other actions,
/// and while nothing runs there is no walk at all.
fn leads(model: &Model<'_>, table: &Table) -> Vec<bool> {
    let mut leads = vec![false; table.acts.len()];
    let mut work: Vec<ActIx> =
        (0..table.acts.len()).filter(|a| !undone(model, table, *a).is_empty()).collect();
    while let Some(act) = work.pop() {
        if !std::mem::replace(&mut leads[act], true) {
            work.extend(table.acts[act].before.iter().map(|e| table.edges[*e].first));
        }
    }
    leads
}

/// The walks from the probes to the resources that would restart if the probed one is found active.
struct Walk {
    leads: Vec<bool>,
    /// By action: the number of the last walk that reached it.
    seen: Vec<usize>,
    walks: usize,
}

impl Walk {
    fn restarts(&mut self, model: &Model<'_>, table: &mut Table, probed: RscIx, probe: ActIx) {
        self.walks += 1;
        let mut work = followers(table, probe);
        work.reverse();
        while let Some(after) = work.pop() {
            let been = std::mem::replace(&mut self.seen[after], self.walks) == self.walks;
            if been || !self.leads[after] {
                continue;
            }
            if table.acts[after].rsc != Some(probed) {
                for act in undone(model, table, after) {
                    table.bind(probe, act, Link::ORDERED);
                }
            }
            let before = work.len();
            further(model, table, probed, after, &mut work);
            work[before..].reverse();
        }
    }
}

/// Adds the actions that a restart affects next.
fn further(model: &Model<'_>, table: &Table, probed: RscIx, after: ActIx, work: &mut Vec<ActIx>) {
    let rsc = table.acts[after].rsc;
    let clone = rsc.filter(|r| model.rscs[*r].clone_info().is_some());
    let interleaves =
        clone.is_some_and(|c| model.rscs[c].clone_info().is_some_and(|i| i.interleave));
    let partner =
        clone.filter(|_| interleaves).and_then(|c| places::partner(model, probed, c, false));
    for edge in &table.acts[after].after {
        let edge = table.edges[*edge];
        let next = edge.then;
        if !edge.made.any(Link::FIRST_IMPLIES_THEN) {
            // The action of a collection leads to those of its members.
            let Some(r) = rsc.filter(|r| !model.rscs[*r].children.is_empty()) else { continue };
            let Some(child) = table.acts[next].rsc else { continue };
            let inside = model.rscs[child].parent == Some(r)
                && model.rscs[probed].parent != Some(r)
                && model.rscs[child].clone_info().is_none();
            if !inside || (interleaves && partner != Some(child)) {
                continue;
            }
        }
        work.push(next);
    }
}

/// Orders the probes of a resource before the actions that follow its stop, because it may turn out
/// to be active.
fn before_stops(model: &Model<'_>, table: &mut Table) {
    for at in 0..table.orders.len() {
        let order = table.orders[at];
        let (Some(first), task) = table.end(order.first) else { continue };
        let (then, then_task) = table.end(order.then);
        if then.is_none() && then_task != Task::Point {
            continue;
        }
        if task != Task::Stop || Some(first) == then || order.link.is_none() {
            continue;
        }
        if then_task == Task::Stop && then.is_some() && model.rscs[first].container == then {
            // The resource inside may be probed after its container has started again.
            continue;
        }
        let probes = table.all(first, Task::Monitor);
        if probes.is_empty() {
            continue;
        }
        let link = if order.link == Link::APART || order.link == Link::FREED {
            order.link
        } else {
            let mut link = Link::ORDERED;
            for kept in [Link::UNLESS_FIRST_MIGRATES, Link::SAME_NODE] {
                if order.link.any(kept) {
                    link = link | kept;
                }
            }
            link
        };
        let thens = match order.then {
            End::Act(act) => vec![act],
            End::Op(r, task) => table.all(r, task),
        };
        for probe in probes {
            for then in &thens {
                table.bind(probe, *then, link);
            }
        }
    }
}

/// Records further orders for the probe of a bundle's part.
pub(crate) fn probed(model: &Model<'_>, table: &mut Table, r: RscIx, probe: ActIx) {
    let Some(bundle) = model.bundle_of(r) else { return };
    let replicas = model.replicas(bundle);
    if let Some(own) = replicas.iter().find(|x| x.connection == Some(r)) {
        // It is known where the connection may be only when it is known where its container is.
        let start = End::Op(own.container, Task::Start);
        table.order(model, start, End::Act(probe), Link::NESTED_PROBE);
    }
    if let Some(clone) = model.inner_clone(bundle).filter(|_| model.is_container(r)) {
        // The clone inside starts only when it is known where containers run already.
        table.order(model, End::Act(probe), End::Op(clone, Task::Start), Link::ORDERED);
    }
    let alone = model.rscs[bundle].clone_info().is_some_and(|info| info.node_max == 1);
    if alone && model.is_container(r) {
        // Two containers cannot share a node, so none starts before it is known that no other one
        // runs there.
        for other in replicas.iter().filter(|x| x.container != r) {
            let start = End::Op(other.container, Task::Start);
            table.order(model, End::Act(probe), start, Link::ORDERED | Link::SAME_NODE);
        }
    }
}
