//! Orders the actions on remote and guest nodes after the start and before the stop of
//! their connections. Unreachable nodes are fenced.

use crate::plan::model::{Model, NodeIx, NodeKind, RscIx};
use crate::plan::table::actions::{ActIx, End, Flag, Table, Task};
use crate::plan::table::link::Link;
use crm_core::cib::Role;

/// State of the connection to a remote node in this plan.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Way {
    /// It is up, and stays on its node.
    Alive,
    /// It must first start on another node.
    Resurrect,
    /// Its state is unknown until it has been tried.
    Unknown,
    /// It is lost and does not return.
    Failed,
    /// It is stopped regularly.
    Stopped,
}

/// Orders all actions on such nodes.
pub(crate) fn order(model: &mut Model<'_>, table: &mut Table) {
    if model.nodes.iter().all(|n| n.kind == NodeKind::Cluster) {
        return;
    }
    for act in 0..table.acts.len() {
        let entry = &table.acts[act];
        let (Some(r), Some(n)) = (entry.rsc, entry.node) else { continue };
        let task = entry.task;
        if task == Task::ClearFailures && model.rscs[r].connection_of.is_some() {
            // The connection is tried again after its failures are cleared.
            table.order(model, End::Act(act), End::Op(r, Task::Start), Link::ORDERED);
            continue;
        }
        let kind = model.nodes[n].kind;
        let Some(connection) = kind.connection() else { continue };
        if table.flags(act).pseudo() {
            continue;
        }
        if task == Task::Start {
            // A resource that moves here keeps running on its old node until the connection is up.
            for stop in table.all(r, Task::Stop) {
                if table.acts[stop].node.is_some_and(|from| from != n) {
                    let up = End::Op(connection, Task::Start);
                    table.order(model, up, End::Act(stop), Link::ORDERED);
                }
            }
        }
        match kind {
            NodeKind::Guest { container, .. } => guest(model, table, act, n, container),
            NodeKind::Remote { .. } => remote(model, table, act, n, connection),
            NodeKind::Cluster => {}
        }
    }
}

fn after(model: &Model<'_>, table: &mut Table, up: RscIx, act: ActIx, more: Link) {
    table.order(
        model,
        End::Op(up, Task::Start),
        End::Act(act),
        Link::ORDERED | Link::BLOCKS | more,
    );
}

fn before(model: &Model<'_>, table: &mut Table, act: ActIx, down: RscIx, more: Link) {
    table.order(model, End::Act(act), End::Op(down, Task::Stop), Link::ORDERED | more);
}

/// Returns the task that decides the order. Both halves of a migration use the connection where it
/// is now, as a stop does.
fn ordered_as(table: &Table, act: ActIx) -> Task {
    let task = table.acts[act].task;
    if matches!(task, Task::MigrateTo | Task::MigrateFrom) { Task::Stop } else { task }
}

fn recurring(table: &Table, act: ActIx) -> bool {
    table.acts[act].interval_ms > 0
}

#[expect(clippy::wildcard_enum_match_arm, reason = "everything else is alike")]
fn guest(model: &mut Model<'_>, table: &mut Table, act: ActIx, n: NodeIx, container: RscIx) {
    let Some(connection) = model.nodes[n].kind.connection() else { return };
    let failed = model.rscs[container].now.failed;
    if failed {
        model.fence_node(n, "container failed");
    }
    match ordered_as(table, act) {
        Task::Start | Task::Promote => {
            after(model, table, container, act, Link::FIRST_IMPLIES_THEN);
            after(model, table, connection, act, Link::NONE);
        }
        // The resources inside a failed container end with it.
        Task::Stop | Task::Demote if failed => {}
        Task::Stop | Task::Demote => before(model, table, act, connection, Link::NONE),
        // A monitor is cancelled whether the connection restarts or not.
        Task::Cancel => {}
        _ if recurring(table, act) => {
            after(model, table, connection, act, Link::FIRST_IMPLIES_THEN);
        }
        _ => after(model, table, connection, act, Link::NONE),
    }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "everything else is alike")]
fn remote(model: &mut Model<'_>, table: &mut Table, act: ActIx, n: NodeIx, connection: RscIx) {
    let way = model.way(n, connection);
    let ends = model.rscs[connection].next_role == Role::Stopped;
    match ordered_as(table, act) {
        Task::Start | Task::Promote => {
            let more = if way == Way::Failed { Link::FIRST_IMPLIES_THEN } else { Link::NONE };
            after(model, table, connection, act, more);
        }
        Task::Stop if way == Way::Alive => {
            before(model, table, act, connection, Link::THEN_IMPLIES_FIRST);
        }
        Task::Stop if way == Way::Failed => {
            // Without a connection it cannot be stopped. Fencing the node stops it.
            model.fence_node(n, "resources are active but connection is unrecoverable");
        }
        Task::Stop if ends => before(model, table, act, connection, Link::THEN_IMPLIES_FIRST),
        Task::Stop => after(model, table, connection, act, Link::NONE),
        Task::Demote => {
            if matches!(way, Way::Resurrect | Way::Unknown) {
                after(model, table, connection, act, Link::NONE);
            }
        }
        _ if recurring(table, act) => {
            after(model, table, connection, act, Link::FIRST_IMPLIES_THEN);
        }
        task => {
            if task == Task::Monitor && way == Way::Failed {
                let why = "resources are in unknown state and connection is unrecoverable";
                model.fence_node(n, why);
            }
            if way == Way::Stopped && !model.rscs[connection].active.is_empty() {
                // The connection is about to stop, so this must be done before.
                before(model, table, act, connection, Link::BLOCKS);
            } else {
                after(model, table, connection, act, Link::NONE);
            }
        }
    }
}

impl Model<'_> {
    fn way(&self, n: NodeIx, connection: RscIx) -> Way {
        let rsc = &self.rscs[connection];
        let host = rsc.active.first().map(|a| &self.nodes[a.node]);
        if rsc.next_role == Role::Stopped || rsc.assigned.is_none() {
            if host.is_some_and(|h| !h.clean) {
                return Way::Failed;
            }
            if !rsc.now.failed {
                return Way::Stopped;
            }
            let leaving = self.nodes[n].attribute("shutdown").is_some_and(|v| v != "0");
            let later = rsc.next_role == Role::Stopped && rsc.reconnect_ms > 0;
            return if later && self.nodes[n].was_fenced && !leaving {
                Way::Unknown
            } else {
                Way::Failed
            };
        }
        match host {
            None => Way::Unknown,
            Some(host) if !host.clean || !host.online => Way::Resurrect,
            Some(_) if rsc.active.len() > 1 && rsc.now.partial.is_some() => Way::Unknown,
            Some(_) => Way::Alive,
        }
    }

    /// Marks remote nodes for fencing whose connection is lost, even if nothing runs there.
    pub(crate) fn lost_remotes(&mut self) {
        for n in 0..self.nodes.len() {
            let NodeKind::Remote { connection } = self.nodes[n].kind else { continue };
            if !self.nodes[n].online && self.way(n, connection) == Way::Failed {
                self.fence_node(n, "the connection is unrecoverable");
            }
        }
    }
}

/// Makes the point that stands for the fencing of a guest: everything there has ended when its
/// container has stopped.
pub(crate) fn recovered(
    model: &Model<'_>,
    table: &mut Table,
    n: NodeIx,
    container: RscIx,
    connection: RscIx,
) -> ActIx {
    let starts = !table.all(container, Task::Start).is_empty();
    let how = if starts { "reboot" } else { "off" };
    let name = format!("stonith-{}-{how}", model.nodes[n].name);
    let point = table.named(&name, Task::Fence, Some(n));
    table.clear(point, Flag::OPTIONAL);
    table.set(point, Flag::PSEUDO);
    table.set(point, Flag::RUNNABLE);
    let down = Link::BLOCKS | Link::FIRST_IMPLIES_THEN;
    match table.all(container, Task::Stop).first().copied() {
        Some(stop) if table.flags(stop).pseudo() => {
            // The host of the container is fenced, which stops the container.
            if let Some(host) = table.acts[stop].node {
                let name = format!("stonith-{}-{}", model.nodes[host].name, model.props.fence_how);
                let fencing = table.named(&name, Task::Fence, Some(host));
                table.bind(fencing, point, down);
            }
        }
        Some(stop) => {
            table.bind(stop, point, down);
        }
        None => {
            // The container is considered stopped already. A probe may show otherwise, and the
            // connection's stop comes after that.
            if let Some(stop) = table.all(connection, Task::Stop).first().copied() {
                table.bind(stop, point, Link::ORDERED);
            }
        }
    }
    point
}

/// Returns whether nothing runs on the node, because the resource that it runs inside is not up
/// yet.
pub(crate) fn empty(model: &Model<'_>, node: NodeIx) -> bool {
    let Some(container) = model.nodes[node].kind.container() else { return false };
    model.role(container) == Role::Stopped
}

/// Returns the resource that a guest runs inside, if that is going to stop (also for a restart).
pub(crate) fn ending(model: &Model<'_>, node: NodeIx) -> Option<RscIx> {
    let n = &model.nodes[node];
    let container = n.kind.container()?;
    let rsc = &model.rscs[container];
    let here = |at: NodeIx| rsc.active.iter().any(|a| a.node == at);
    let moves = rsc.assigned.is_some_and(|to| !here(to));
    let ends = n.reset || rsc.now.failed || rsc.next_role == Role::Stopped || moves;
    ends.then_some(container)
}
