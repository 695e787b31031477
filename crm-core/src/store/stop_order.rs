//! Finds the order in which deleted resources stop: the reverse of the order in which their last
//! configuration started them.

use crate::cib::{Cib, Constraint, Order, OrderAction, OrderKind, Resource};
use std::collections::{BTreeMap, BTreeSet};

/// For each id of a configuration, the ids that it starts after. A group or clone counts as
/// starting after its members, and its members after what it is ordered after.
#[derive(Debug, Default)]
pub(super) struct StopOrder {
    /// What an id is ordered after.
    after: BTreeMap<String, Vec<String>>,
    /// The group, clone or bundle around an id.
    parent: BTreeMap<String, String>,
    /// What is directly inside an id. A tag and a template stand for their resources.
    inside: BTreeMap<String, Vec<String>>,
}

impl StopOrder {
    pub(super) fn of(cib: &Cib) -> Self {
        let mut out = Self::default();
        cib.resources.iter().for_each(|resource| out.resource(resource));
        out.inside.extend(cib.tags().map(|(tag, members)| (tag.clone(), members.clone())));
        for primitive in cib.primitives() {
            if let Some(template) = &primitive.shared.template {
                out.inside.entry(template.clone()).or_default().push(primitive.id.clone());
            }
        }
        for constraint in &cib.constraints {
            if let Constraint::Order(order) = constraint
                && order.kind != OrderKind::Serialize
                && order.symmetrical != Some(false)
            {
                out.order(order);
            }
        }
        out
    }

    fn resource(&mut self, resource: &Resource) {
        let children: Vec<String> = match resource {
            Resource::Primitive(_) => return,
            Resource::Group(group) => {
                let members: Vec<String> = group.members.iter().map(|m| m.id.clone()).collect();
                if group.meta.flag("ordered") != Some(false) {
                    members.windows(2).for_each(|pair| self.edge(&pair[0], &pair[1]));
                }
                members
            }
            Resource::Clone(clone) => {
                self.resource(&clone.child);
                vec![clone.child.id().to_owned()]
            }
            Resource::Bundle(bundle) => bundle.child.iter().map(|child| child.id.clone()).collect(),
        };
        let id = resource.id().to_owned();
        self.parent.extend(children.iter().map(|child| (child.clone(), id.clone())));
        self.inside.insert(id, children);
    }

    fn order(&mut self, order: &Order) {
        let up = |action| matches!(action, None | Some(OrderAction::Start | OrderAction::Promote));
        if order.sets.is_empty() && up(order.first_action) && up(order.then_action) {
            self.edge(&order.first, &order.then);
        }
        let mut before: Vec<&String> = Vec::new();
        for set in order.sets.iter().filter(|set| up(set.action)) {
            let members: Vec<&String> = set.members.iter().map(|m| &m.resource).collect();
            for (first, then) in before.iter().flat_map(|a| members.iter().map(move |b| (a, b))) {
                self.edge(first, then);
            }
            if set.sequential {
                members.windows(2).for_each(|pair| self.edge(pair[0], pair[1]));
            }
            before = members;
        }
    }

    fn edge(&mut self, first: &str, then: &str) {
        // Only tags and templates are nobody's parent.
        let named = self.inside.get(then).filter(|members| {
            members.iter().any(|member| self.parent.get(member).is_none_or(|parent| parent != then))
        });
        for then in named.cloned().unwrap_or_else(|| vec![then.to_owned()]) {
            self.after.entry(then).or_default().push(first.to_owned());
        }
    }

    /// Returns the primitives that must not stop before `id`. The search goes on past those that
    /// are not `ordered` themselves.
    pub(super) fn needs(&self, id: &str, ordered: impl Fn(&str) -> bool) -> Vec<String> {
        let earlier = |id: &str| {
            let around = std::iter::successors(Some(id), |id| self.parent.get(*id).map(|p| &**p));
            around.filter_map(|id| self.after.get(id)).flatten().collect::<Vec<&String>>()
        };
        let (mut open, mut seen, mut out) = (earlier(id), BTreeSet::new(), Vec::new());
        while let Some(next) = open.pop() {
            if next == id || !seen.insert(next) {
                continue;
            }
            if let Some(members) = self.inside.get(next) {
                open.extend(members);
                continue;
            }
            out.push(next.clone());
            if !ordered(next) {
                open.extend(earlier(next));
            }
        }
        out
    }
}
