//! Where a resource counts as running for its actions, and which instances belong together.

use crate::plan::model::{Model, NodeIx, RscIx};
use crm_core::cib::Score;

/// Returns the node that a resource is considered to run on.
pub(crate) fn current_node(model: &Model<'_>, r: RscIx) -> Option<NodeIx> {
    let rsc = &model.rscs[r];
    if let Some((from, _)) = rsc.now.partial
        && rsc.active.iter().any(|a| a.node == from)
    {
        return Some(from);
    }
    let good = |n: NodeIx| model.nodes[n].online && !model.unclean(n);
    let first = rsc.active.first().map(|a| a.node);
    if model.needs_fencing(r) {
        return first;
    }
    rsc.active.iter().map(|a| a.node).find(|n| good(*n)).or(first)
}

/// Returns the instance of `clone` that belongs to another clone's instance: the one on the same
/// node.
pub(crate) fn partner(
    model: &Model<'_>,
    instance: RscIx,
    clone: RscIx,
    current: bool,
) -> Option<RscIx> {
    let on = |node: NodeIx| {
        model.rscs[clone].children.iter().copied().find(|i| {
            *i != instance
                && !model.leaves(*i).iter().any(|l| model.rscs[*l].blocked())
                && model.location(*i, current) == Some(node)
        })
    };
    if let Some(node) = model.location(instance, current) {
        return on(node);
    }
    let leaf = model.leaves(instance).first().copied()?;
    let mut nodes: Vec<NodeIx> =
        (0..model.nodes.len()).filter(|n| model.nodes[*n].available()).collect();
    let score = |n: NodeIx| model.rscs[leaf].scores.get(n).copied().unwrap_or(Score::ZERO);
    nodes.sort_by(|a, b| {
        let names = || model.nodes[*a].name.cmp(model.nodes[*b].name);
        score(*b).cmp(&score(*a)).then_with(names)
    });
    nodes.into_iter().find_map(on)
}
