//! LINT020: an address that waits for a promotion, but may run on another node.

use super::{Lint, resource_primitives};
use crate::cib::{Colocation, Constraint, OrderAction, Role, Score};
use std::collections::{BTreeMap, BTreeSet};

/// The colocations with a positive score, by the top-level resources that they name.
type Colocations<'a> = BTreeMap<&'a str, Vec<&'a Colocation>>;

impl<'a> Lint<'a> {
    pub(super) fn address_without_colocation(&mut self) {
        let (cib, colocations) = (self.cib, self.colocations_by_top());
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
                let mut inner = self
                    .index
                    .resource(cib, id)
                    .into_iter()
                    .flat_map(resource_primitives)
                    .chain(self.index.primitive(cib, id));
                let address = inner.any(|p| {
                    matches!(
                        p.agent.kind.as_str(),
                        "IPaddr" | "IPaddr2" | "IPv6addr" | "VIP" | "vip"
                    )
                });
                if address && !self.tied(&colocations, id, promoted) {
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

    fn top(&self, id: &str) -> Option<&'a str> {
        self.index.top_of(self.cib, id).map(|top| top.id())
    }

    fn colocations_by_top(&self) -> Colocations<'a> {
        let mut out = Colocations::new();
        for constraint in &self.cib.constraints {
            if let Constraint::Colocation(c) = constraint
                && c.score > Score::ZERO
            {
                let tops = constraint.resources().into_iter().filter_map(|id| self.top(id));
                tops.for_each(|top| out.entry(top).or_default().push(c));
            }
        }
        out
    }

    /// Returns whether colocations lead from a resource to an instance of a clone in a named role.
    fn tied(&self, colocations: &Colocations<'a>, from: &str, clone: &str) -> bool {
        let Some(clone) = self.top(clone) else { return true };
        let mut open = Vec::from_iter(self.top(from));
        let mut reached = BTreeSet::from_iter(self.top(from));
        while let Some(at) = open.pop().filter(|_| !reached.contains(clone)) {
            for c in colocations.get(at).into_iter().flatten() {
                let sets = c
                    .sets
                    .iter()
                    .flat_map(|set| set.members.iter().map(|m| (&m.resource, set.role)));
                let members =
                    [(&c.rsc, c.rsc_role), (&c.with, c.with_role)].into_iter().chain(sets);
                let counts = |(id, role): (&String, Option<Role>)| {
                    self.top(id).filter(|top| *top != clone || role > Some(Role::Started))
                };
                open.extend(members.filter_map(counts).filter(|top| reached.insert(*top)));
            }
        }
        reached.contains(clone)
    }
}
