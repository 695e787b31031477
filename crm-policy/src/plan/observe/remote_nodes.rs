//! Reads the state of our own remote and guest nodes from their links and from the histories of
//! their connections (ADR-0026).

use super::history::expired;
use crate::plan::model::{Kind, Model, NodeIx, RemoteNode, RscIx};
use crm_core::cib::{Score, parse_bool};
use crm_core::link::LinkState;
use crm_core::status::ResourceHistory;

/// Completes the model for these nodes, after all histories are read.
pub(crate) fn read(model: &mut Model<'_>, now_ms: u64) {
    for node in 0..model.nodes.len() {
        let kind = model.nodes[node].kind;
        let Some(connection) = kind.connection() else { continue };
        let container = kind.container();
        let refused = read_connection(model, node, connection, now_ms);
        if let Some(container) = container {
            // The stop of the connection clears its failure, but the link stays broken.
            let link = model.status.nodes.get(model.nodes[node].name).and_then(|s| s.link.as_ref());
            if link.is_some_and(|l| l.state == LinkState::Broken) && model.movable(connection) {
                model.recover_container(container, "the connection into it has failed");
            }
            read_guest(model, node, container);
        }
        // After a failure or fencing, recovery does not wait for the node to return.
        let failed = |n| model.history(connection, n).is_some_and(|h| h.fail_count > 0);
        let voided =
            model.status.nodes.get(model.nodes[node].name).is_some_and(|s| s.link.is_none());
        let sound = container.is_some() || !(voided || (0..model.nodes.len()).any(failed));
        let unmanaged = !model.rscs[connection].meta.is_managed;
        // An unmanaged guest is connected again too, or its unknown state would hold up others.
        model.rscs[connection].meta.is_managed |= container.is_some() && !model.nodes[node].clean;
        let at = &mut model.nodes[node];
        at.maintenance |= unmanaged;
        at.discovery =
            at.attribute("resource-discovery-enabled").and_then(parse_bool).unwrap_or(true);
        let (up, expected) = (at.online, !at.online && at.clean && sound);
        for rsc in model.rscs.iter_mut().filter(|rsc| expected && !rsc.active.is_empty()) {
            // What runs elsewhere moves here only when the node has answered.
            rsc.scores[node] = Score::NEG_INF;
        }
        model.remote_nodes.push(RemoteNode { node, connection, container, up, expected, refused });
        choose_probes(model, node, connection);
    }
}

/// Marks a connection for recovery where it is active without a link. Returns whether the last
/// attempt to connect has failed.
fn read_connection(model: &mut Model<'_>, node: NodeIx, r: RscIx, now_ms: u64) -> bool {
    let at = &model.nodes[node];
    let fenceable =
        !at.online && !at.clean && at.kind.container().is_none() && model.can_fence(node);
    let holder = model.status.holder(at.name);
    let mut refused = false;
    let mut active = model.rscs[r].active.clone();
    for seen in active.iter_mut().filter(|seen| model.nodes[seen.node].online) {
        seen.failed |= holder != Some(model.nodes[seen.node].name);
        let failed_start =
            |h: &&ResourceHistory| h.failure.as_ref().is_some_and(|f| f.op == "start");
        if let Some(history) = model.history(r, seen.node).filter(failed_start) {
            refused = true;
            // No new attempt races with the fencing.
            seen.blocked |= fenceable && !expired(history, &model.rscs[r].meta, now_ms);
        }
    }
    let rsc = &mut model.rscs[r];
    rsc.active = active;
    // A new connection ends the old one, so it needs neither fencing nor a live migration.
    rsc.meta.needs_fencing = false;
    rsc.meta.allow_migrate = false;
    refused
}

/// Turns the fencing of a guest into the recovery of its container. Nothing in a failed container
/// is touched: it ends with the container.
fn read_guest(model: &mut Model<'_>, node: NodeIx, container: RscIx) {
    if let Some(why) = model.fences.remove(model.nodes[node].name) {
        model.recover_container(container, &why);
    }
    if !model.nodes[node].online || model.rscs[container].active.iter().all(|a| !a.failed) {
        return;
    }
    let at = &mut model.nodes[node];
    (at.online, at.clean, at.pending) = (false, false, true);
    for seen in model.rscs.iter_mut().flat_map(|rsc| &mut rsc.active) {
        seen.blocked |= seen.node == node;
    }
}

/// Replaces the probes on a node with those that make sense there.
fn choose_probes(model: &mut Model<'_>, node: NodeIx, connection: RscIx) {
    let mut wanted: Vec<RscIx> =
        model.probes.extract_if(.., |(_, n)| *n == node).map(|(r, _)| r).collect();
    let outdated = |r: RscIx| model.history(r, node).is_some_and(|h| h.outdated);
    let left_over = |r: &RscIx| model.rscs[*r].removed && outdated(*r);
    wanted.extend((0..model.rscs.len()).filter(left_over));
    wanted.retain(|r| outdated(*r) || (model.fits(*r, node) && !model.rscs[connection].removed));
    for r in wanted.into_iter().filter(|_| model.nodes[node].online) {
        // In a bundle, each node has its own instance.
        let own = model.bundled_on(r, node).filter(|i| model.key(*i) == model.key(r));
        model.probes.push((own.unwrap_or(r), node));
    }
}

impl<'a> Model<'a> {
    /// Returns the link of one of our own remote or guest nodes.
    pub(crate) fn link(&self, node: NodeIx) -> Option<&RemoteNode> {
        self.remote_nodes.iter().find(|link| link.node == node)
    }

    /// Returns our own history of a primitive on a node.
    pub(crate) fn history(&self, r: RscIx, node: NodeIx) -> Option<&'a ResourceHistory> {
        self.status.nodes.get(self.nodes[node].name)?.resources.get(&self.key(r))
    }

    /// Returns whether a primitive of this kind is looked for on a remote or guest node.
    pub(crate) fn fits(&self, r: RscIx, node: NodeIx) -> bool {
        let guest = |f: &RscIx| self.rscs[*f].connection_of.is_some() && !self.rscs[*f].nests;
        let rsc = &self.rscs[r];
        matches!(rsc.kind, Kind::Primitive)
            && self.can_be_there(r, node)
            && !rsc.fillers.iter().any(guest)
    }

    /// Marks a resource for recovery because of something inside it.
    pub(crate) fn recover_container(&mut self, container: RscIx, why: &str) {
        if self.managed(container) && self.is_active(container) {
            self.fail(container);
            self.because(container, None, "failed", format!("it is recovered: {why}"));
        }
    }
}
