//! Makes probes where the state of a resource is unknown, and orders what waits for them.

use crate::plan::Rule;
use crate::plan::model::{Kind, Model, RscIx};
use crate::plan::pacemaker::{probe_order, remote_nodes, unfence};
use crate::plan::table::actions::{ActIx, End, Flag, Table, Task};
use crate::plan::table::link::Link;
use crm_core::status::rc;

/// Makes the probes.
pub(crate) fn schedule(model: &mut Model<'_>, table: &mut Table) {
    let single = model.follows(Rule::ProbesDelayStarts);
    let mut probes = Vec::new();
    for (r, node) in model.probes.clone() {
        let n = &model.nodes[node];
        let pending = n.pending && !single;
        let usable = n.online && n.clean && !pending && n.fence.is_none();
        // What is on record from an earlier connection is checked in any case.
        let again =
            model.link(node).is_some() && model.history(r, node).is_some_and(|h| h.outdated);
        if (model.rscs[r].no_probe.contains(&node) && !again)
            || !usable
            || remote_nodes::empty(model, node)
        {
            continue;
        }
        if let Some(container) = remote_nodes::ending(model, node).filter(|_| single) {
            // Anything that may still run there ends with the container.
            let start = (probe_order::whole(model, r), Task::Start);
            table.sequence(model, (container, Task::Stop), start, Link::ORDERED);
            continue;
        }
        let r = if single { probe_order::instance_at(model, r, node) } else { r };
        let probe = table.make(model, r, Task::Monitor, Some(node), false);
        table.clear(probe, Flag::OPTIONAL);
        table.acts[probe].expected_rc = rc::NOT_RUNNING;
        unfence::before(model, table, r, node, probe, Link::ORDERED);
        probes.push((r, probe));
        if single {
            probe_order::before_start(model, table, r, probe);
        }
    }
    if !single {
        barriers(model, table, &probes);
    }
}

/// Delays every change in a family of resources (bound by constraints) until the state of all of
/// them is known.
fn barriers(model: &mut Model<'_>, table: &mut Table, probes: &[(RscIx, ActIx)]) {
    let mut family = petgraph::unionfind::UnionFind::new(model.rscs.len());
    for (r, rsc) in model.rscs.iter().enumerate() {
        if let Some(parent) = rsc.parent {
            family.union(r, parent);
        }
    }
    for c in &model.colocs {
        family.union(c.dependent, c.primary);
    }
    for order in &table.orders {
        if let ((Some(a), _), (Some(b), _)) = (table.end(order.first), table.end(order.then)) {
            family.union(a, b);
        }
    }
    let mut barrier: Vec<Option<ActIx>> = vec![None; model.rscs.len()];
    for (r, probe) in probes {
        let head = family.find(*r);
        let name = format!("{}_probed_0", model.rscs[model.top(*r)].id);
        let point = *barrier[head].get_or_insert_with(|| table.named(&name, Task::Point, None));
        let link = Link::ORDERED | Link::FIRST_IMPLIES_THEN | Link::BLOCKS;
        table.order(model, End::Act(*probe), End::Act(point), link);
    }
    for r in 0..model.rscs.len() {
        let Some(point) = barrier[family.find(r)] else { continue };
        if !matches!(model.rscs[r].kind, Kind::Primitive) {
            continue;
        }
        for task in [Task::Start, Task::Stop, Task::Promote, Task::Demote] {
            table.order(model, End::Act(point), End::Op(r, task), Link::ORDERED);
        }
    }
}
