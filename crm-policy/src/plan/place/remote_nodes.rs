//! Remote and guest nodes: where their connections may run, and when such a node can be used.

use crate::plan::model::{Coloc, Kind, Model, NodeIx, RscIx};
use crm_core::cib::{Role, Score};

/// Adds the locations and colocations of resources inside a container and of connections to nodes.
pub(crate) fn constrain(model: &mut Model<'_>) {
    for r in 0..model.rscs.len() {
        if !matches!(model.rscs[r].kind, Kind::Primitive) {
            continue;
        }
        let connection = model.rscs[r].connection_of.is_some();
        if let Some(container) = model.rscs[r].container {
            inside(model, r, container, connection);
        }
        let device = model.rscs[r].agent.is_some_and(|a| a.class == "stonith");
        if connection || device {
            avoid_remote_nodes(model, r);
        }
    }
}

fn inside(model: &mut Model<'_>, r: RscIx, container: RscIx, connection: bool) {
    let nests = model.rscs[r].nests;
    let way = if connection {
        if !nests {
            // A remote or guest node cannot host another one.
            avoid_remote_nodes(model, container);
        }
        None
    } else if model.rscs[container].connection_of.is_some() {
        Some(container)
    } else {
        let fillers = model.rscs[container].fillers.iter().copied();
        fillers.into_iter().find(|f| model.rscs[*f].connection_of.is_some())
    };
    if let Some(way) = way {
        // It belongs on the guest node inside the container, not beside the container.
        let there = model.rscs[way].connection_of;
        for n in (0..model.nodes.len()).filter(|n| Some(*n) != there) {
            model.rscs[r].scores[n] = Score::NEG_INF;
        }
        return;
    }
    model.colocs.push(Coloc {
        id: "#resource-with-container",
        score: if nests { Score::new(10_000) } else { Score::INF },
        dependent: r,
        dependent_role: None,
        primary: container,
        primary_role: None,
        attribute: "#uname",
        internal: false,
        influence: true,
    });
}

/// Bans the resource from remote and guest nodes.
pub(crate) fn avoid_remote_nodes(model: &mut Model<'_>, r: RscIx) {
    for n in 0..model.nodes.len() {
        if model.nodes[n].kind.connection().is_some() {
            model.rscs[r].scores[n] = Score::NEG_INF;
        }
    }
}

impl Model<'_> {
    /// Updates a remote or guest node after the placement of its connection: it is now known
    /// whether the node can be used.
    pub(crate) fn connection_assigned(&mut self, connection: RscIx, node: NodeIx) {
        let rsc = &self.rscs[connection];
        let goes_up = rsc.assigned.is_some() && rsc.next_role != Role::Stopped;
        let expected = self.link(node).is_none_or(|link| link.expected);
        let node = &mut self.nodes[node];
        if goes_up {
            node.online |= expected;
            if node.unseen {
                // The node will be probed, so it needs no fencing.
                node.clean = true;
                node.fence = None;
            }
        } else {
            node.leaving = true;
        }
        self.cache.forget();
    }
}
