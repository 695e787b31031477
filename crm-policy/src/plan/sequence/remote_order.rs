//! Actions on our own remote and guest nodes (ADR-0026): their order around the connection, what
//! waits for a later plan, and which nodes are given up.
//!
//! A plan uses only connections that are up when it is made. The next plan continues when a
//! connection has started or a container has stopped.

use crate::plan::model::{Model, NoQuorum, NodeIx, RemoteNode, RscIx};
use crate::plan::table::actions::{ActIx, End, Table, Task};
use crate::plan::table::link::Link;
use crm_core::cib::Score;
use std::collections::BTreeSet;

/// Recovers the containers of guests that may run resources and to which no member can connect.
pub(crate) fn recover_guests(model: &mut Model<'_>) {
    for link in model.remote_nodes.clone() {
        let hopeless = model.rscs[link.connection].assigned.is_none() && may_give_up(model, link);
        if let Some(container) = link.container.filter(|_| hopeless) {
            model.recover_container(container, "no member can connect to the node inside");
        }
    }
}

/// Returns whether the node's state is unknown, and no member that may still reach it is awaited.
fn may_give_up(model: &Model<'_>, link: RemoteNode) -> bool {
    !model.nodes[link.node].clean
        && model.managed(link.connection)
        && decides(model)
        && model.unclean_node().is_none()
}

fn decides(model: &Model<'_>) -> bool {
    model.quorate || model.props.no_quorum == NoQuorum::Ignore
}

/// Returns the actions of a resource with this task that are needed and possible.
fn planned(table: &Table, r: RscIx, task: Task) -> Vec<ActIx> {
    table.all(r, task).into_iter().filter(|act| table.happens(*act)).collect()
}

/// Returns the operations of resources on a node.
fn operations(table: &Table, node: NodeIx) -> Vec<ActIx> {
    let there = |a: &ActIx| table.acts[*a].node == Some(node) && table.acts[*a].rsc.is_some();
    (0..table.acts.len()).filter(there).collect()
}

/// Orders connections inside the life of their containers, and operations inside that of their
/// connections. A connection that moves restarts nothing; a container that restarts does.
pub(crate) fn order(model: &Model<'_>, table: &mut Table) {
    for link in model.remote_nodes.iter().filter(|link| model.movable(link.connection)) {
        let (up, down) =
            (End::Op(link.connection, Task::Start), End::Op(link.connection, Task::Stop));
        let in_use = link.up || !model.nodes[link.node].clean;
        if in_use && model.rscs[link.connection].assigned.is_some() {
            spare_dependents(table, link.connection);
        }
        let mut restarts = None;
        if let Some(container) = link.container.filter(|c| model.movable(*c)) {
            let (start, stop) = (End::Op(container, Task::Start), End::Op(container, Task::Stop));
            table.order(model, start, up, Link::FIRST_IMPLIES_THEN | Link::BLOCKS);
            if table.all(container, Task::MigrateFrom).is_empty() {
                table.order(model, down, stop, Link::THEN_IMPLIES_FIRST);
                restarts = Some(stop);
            } else {
                table.order(model, start, down, Link::ORDERED);
            }
        }
        for act in operations(table, link.node) {
            let (entry, here) = (&table.acts[act], End::Act(act));
            let (task, once) = (entry.task, entry.interval_ms == 0);
            if task == Task::Start {
                table.order(model, up, here, Link::ORDERED | Link::BLOCKS);
            } else if link.up && once && task != Task::Promote {
                table.order(model, here, down, Link::ORDERED);
            }
            if let Some(stop) = restarts.filter(|_| link.up && task == Task::Stop) {
                table.order(model, here, stop, Link::THEN_IMPLIES_FIRST | Link::GUEST);
            }
        }
    }
}

/// Keeps what is ordered after a connection from restarting when the connection is made again.
fn spare_dependents(table: &mut Table, connection: RscIx) {
    for order in &mut table.orders {
        if order.first == End::Op(connection, Task::Start) && matches!(order.then, End::Op(..)) {
            order.link = order.link.without(Link::FIRST_IMPLIES_THEN) | Link::ORDERED;
        } else if order.then == End::Op(connection, Task::Stop) {
            order.link =
                order.link.without(Link::THEN_IMPLIES_FIRST | Link::RESTART) | Link::ORDERED;
        }
    }
}

/// Asks for the fencing of remote nodes that cannot be reached. Returns the nodes that count as
/// running nothing without it.
pub(crate) fn give_up(model: &mut Model<'_>, table: &Table) -> BTreeSet<String> {
    let mut vacated = BTreeSet::new();
    for link in model.remote_nodes.clone() {
        let name = model.nodes[link.node].name;
        let gone = if let Some(container) = link.container {
            let unknown =
                |l: &RemoteNode| !model.nodes[l.node].clean && may_run(model, container, l.node);
            !model.nodes[link.node].clean
                && !model.is_active(container)
                && model.unclean_node().is_none()
                && table.all(container, Task::Monitor).is_empty()
                && !model.remote_nodes.iter().filter(|l| l.container.is_none()).any(unknown)
        } else {
            let tried = [Task::Start, Task::Monitor]
                .iter()
                .any(|t| !planned(table, link.connection, *t).is_empty());
            // `on-fail=block` of the connection leaves the decision to the operator.
            let hopeless = !tried && model.movable(link.connection);
            let lost = may_give_up(model, link) && (link.refused || hopeless);
            if lost && model.props.fencing {
                let why = "it cannot be reached, and what it runs is not known";
                model.fences.entry(name).or_insert_with(|| why.to_owned());
            }
            // Without fencing, every member tries first.
            lost && hopeless && !model.props.fencing
        };
        if gone {
            vacated.insert(name.to_owned());
        }
    }
    vacated
}

/// Returns whether a primitive may run on the node without a record of that.
fn may_run(model: &Model<'_>, r: RscIx, node: NodeIx) -> bool {
    let rsc = &model.rscs[r];
    let in_bundle = model.nodes[node].kind.container().is_some_and(|c| model.is_container(c));
    if in_bundle || model.own_inside(r).is_some() {
        return model.own_inside(r) == Some(node);
    }
    rsc.scores[node] >= Score::ZERO || (model.fits(r, node) && !rsc.no_probe.contains(&node))
}

/// Returns the actions that must come before the start of a connection.
fn needed_for(table: &Table, connection: RscIx) -> BTreeSet<ActIx> {
    let mut work = table.all(connection, Task::Start);
    let mut found = BTreeSet::new();
    while let Some(act) = work.pop() {
        if found.insert(act) {
            work.extend(table.acts[act].before.iter().map(|edge| table.edges[*edge].first));
        }
    }
    found
}

/// Returns the actions that are left to a later plan.
pub(crate) fn postponed(model: &mut Model<'_>, table: &Table) -> Vec<ActIx> {
    let mut later = Vec::new();
    for link in model.remote_nodes.clone() {
        let connects = planned(table, link.connection, Task::Start);
        let unknown = !model.nodes[link.node].clean;
        if !decides(model) {
            // It would take the node away from the members that have the quorum.
            later.extend(&connects);
        }
        if link.up {
            later.extend(while_connected(model, table, link));
        } else {
            later.extend(operations(table, link.node));
        }
        if let Some(container) = link.container.filter(|_| unknown) {
            // A plan must see the container stopped, to know that the guest runs nothing.
            later.extend(
                planned(table, container, Task::Start)
                    .iter()
                    .filter(|a| !table.flags(**a).pseudo()),
            );
        }
        // A guest that is yet to boot runs nothing. Any other node is probed first.
        let running = link.container.is_none_or(|container| model.is_active(container));
        if unknown || (link.expected && running && !connects.is_empty()) {
            later.extend(until_probed(model, table, link));
        }
    }
    later
}

/// Returns what must wait because the connection is to stop in this plan.
fn while_connected(model: &mut Model<'_>, table: &Table, link: RemoteNode) -> Vec<ActIx> {
    let stops = planned(table, link.connection, Task::Stop);
    let ends = |c: RscIx| {
        !planned(table, c, Task::Stop).is_empty() && table.all(c, Task::MigrateFrom).is_empty()
    };
    let moves = !planned(table, link.connection, Task::Start).is_empty()
        && !link.container.is_some_and(ends);
    let stays = |r: &RscIx| {
        let stopped = table.all_on(*r, Task::Stop, link.node).iter().any(|a| table.happens(*a));
        model.rscs[*r].active.iter().any(|a| a.node == link.node) && !(stopped && model.movable(*r))
    };
    if stops.is_empty() {
        Vec::new()
    } else if let Some(r) = (0..model.rscs.len()).find(stays).filter(|_| !moves) {
        let text = format!("stays connected while {} runs there", model.label(r));
        model.because(link.connection, None, "blocked", text);
        stops
    } else {
        let rises = |a: &ActIx| matches!(table.acts[*a].task, Task::Start | Task::Promote);
        operations(table, link.node).into_iter().filter(rises).collect()
    }
}

/// Returns the starts and promotions of everything that may run on the node.
fn until_probed(model: &mut Model<'_>, table: &Table, link: RemoteNode) -> Vec<ActIx> {
    let own = needed_for(table, link.connection);
    let down = model.remote_nodes.iter().filter(|other| !other.up);
    let others: BTreeSet<ActIx> = down.flat_map(|l| needed_for(table, l.connection)).collect();
    let (name, unknown) = (model.nodes[link.node].name, !model.nodes[link.node].clean);
    let mut later = Vec::new();
    for (act, entry) in table.acts.iter().enumerate() {
        let (Some(r), Some(_)) = (entry.rsc, entry.node) else { continue };
        // What is active elsewhere was not started there, but any instance may have been promoted.
        let promotes = entry.task == Task::Promote;
        let rises = promotes || (entry.task == Task::Start && !model.is_active(r));
        let sibling = promotes && unknown && model.bundled_on(r, link.node).is_some();
        let waits = sibling || (rises && may_run(model, r, link.node));
        // Two connections must not wait for each other through the resources that they need.
        let spared =
            others.contains(&act) && (!unknown || model.rscs[r].scores[link.node] < Score::ZERO);
        if waits && table.happens(act) && !own.contains(&act) && !spared {
            let text = format!("waits until {name} is probed or confirmed to run nothing");
            model.because(r, entry.node, "unclean", text);
            later.push(act);
        }
    }
    later
}
