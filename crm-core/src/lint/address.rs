//! LINT020: an address that waits for a promotion, but may run on another node.

use super::{Lint, resource_primitives};
use crate::cib::{Constraint, OrderAction, Role, Score};
use std::collections::BTreeSet;

impl Lint<'_> {
    pub(super) fn address_without_colocation(&mut self) {
        let cib = self.cib;
        for constraint in &cib.constraints {
            let Constraint::Order(order) = constraint else { continue };
            let sets = order
                .sets
                .iter()
                .flat_map(|set| set.members.iter().map(|m| (&m.resource, set.action)));
            let mut steps = [(&order.first, order.first_action), (&order.then, order.then_action)]
                .into_iter()
                .chain(sets);
            let Some((promoted, _)) =
                steps.find(|(_, action)| *action == Some(OrderAction::Promote))
            else {
                continue;
            };
            for (id, _) in steps.filter(|(_, action)| *action != Some(OrderAction::Stop)) {
                let mut inner = cib
                    .resource(id)
                    .into_iter()
                    .flat_map(resource_primitives)
                    .chain(cib.primitive(id));
                let address = inner.any(|p| {
                    matches!(
                        p.agent.kind.as_str(),
                        "IPaddr" | "IPaddr2" | "IPv6addr" | "VIP" | "vip"
                    )
                });
                if address && !self.tied(id, promoted) {
                    self.add(
                        "LINT020",
                        &order.id,
                        format!("the address `{id}` starts after `{promoted}` is promoted, but it may run on another node: clients would not reach the promoted instance"),
                        format!("colocation {id}-with-{promoted} inf: {id} {promoted}:Promoted"),
                    );
                }
            }
        }
    }

    /// Returns whether colocations lead from a resource to an instance of a clone in a named role.
    fn tied(&self, from: &str, clone: &str) -> bool {
        let top = |id: &str| self.cib.top_of(id).map(|top| top.id());
        let mut links: Vec<BTreeSet<_>> = Vec::new();
        let all = self
            .cib
            .constraints
            .iter()
            .filter_map(|c| if let Constraint::Colocation(c) = c { Some(c) } else { None });
        for c in all.filter(|c| c.score > Score::ZERO) {
            let sets =
                c.sets.iter().flat_map(|set| set.members.iter().map(|m| (&m.resource, set.role)));
            let members = [(&c.rsc, c.rsc_role), (&c.with, c.with_role)].into_iter().chain(sets);
            let counts =
                members.filter(|(id, role)| top(id) != top(clone) || *role > Some(Role::Started));
            links.push(counts.filter_map(|(id, _)| top(id)).collect());
        }
        let mut reached = BTreeSet::from_iter(top(from));
        while let Some(at) = links.iter().position(|link| !link.is_disjoint(&reached)) {
            reached.extend(links.swap_remove(at));
        }
        top(clone).is_none_or(|id| reached.contains(id))
    }
}
