//! A plan and the state it was made from, indexed by resource and node.

use crate::plan::{
    ActionKind, ClusterOp, Explained, NodePicture, Picture, Placement, Reason, RscPicture,
    ScorePhase, explain, picture,
};
use crate::simulate::{Policy, Run, input_for};
use crm_core::cib::{
    Constraint, Group, Index, LocationTarget, NvSet, Primitive, Resource, Role, Score,
};
use crm_core::status::ResourceHistory;
use crm_core::xml::Document;
use std::collections::{BTreeMap, BTreeSet};

/// Everything that an explanation is based on.
#[derive(Debug)]
pub struct Facts<'a> {
    /// Configuration and status.
    pub document: &'a Document,
    /// Its configuration, with the rules evaluated.
    pub cib: std::borrow::Cow<'a, crm_core::cib::Cib>,
    /// The policy that made the decisions.
    pub policy: Policy,
    /// The plan with its scores.
    pub explained: Explained,
    /// The observed state.
    pub picture: Picture,
    /// Last score of a node for an instance, by label, then node.
    scores: BTreeMap<String, BTreeMap<String, Score>>,
    /// Promotion score of each instance, by label.
    promotions: BTreeMap<String, Score>,
    /// Indices of the reasons about a resource.
    reasons: BTreeMap<String, Vec<usize>>,
    /// Indices of the placements of a primitive.
    instances: BTreeMap<String, Vec<usize>>,
    /// Indices of the operations on a resource, by the name of its history.
    operations: BTreeMap<String, Vec<usize>>,
    /// Nodes that the plan fences.
    fenced: BTreeSet<String>,
    index: Index,
    /// Indices of the constraints that name a resource.
    constraints: BTreeMap<String, Vec<usize>>,
    /// Nodes that a location with a pattern or with sets names.
    located: BTreeSet<String>,
    /// Indices of the observed top-level resources, by the labels of their primitives with and
    /// without the number of the instance.
    observed: BTreeMap<String, BTreeSet<usize>>,
    /// What the planned instances need of each capacity, by node, then name.
    used: BTreeMap<String, BTreeMap<String, i64>>,
}

impl<'a> Facts<'a> {
    /// Makes a plan and indexes it.
    #[must_use]
    pub fn new(document: &'a Document, policy: Policy) -> Self {
        let input = input_for(document, policy);
        Self::sorted(document, policy, explain(&input), picture(&input))
    }

    /// Uses the plan of a simulation that recorded its scores.
    #[must_use]
    pub fn of(document: &'a Document, policy: Policy, run: &Run) -> Self {
        let explained = Explained {
            plan: run.plan.clone(),
            scores: run.scores.clone(),
            ..Explained::default()
        };
        Self::sorted(document, policy, explained, run.before.clone())
    }

    fn sorted(
        document: &'a Document,
        policy: Policy,
        explained: Explained,
        picture: Picture,
    ) -> Self {
        let mut facts = Self {
            document,
            cib: input_for(document, policy).evaluated(),
            policy,
            picture,
            scores: BTreeMap::new(),
            promotions: BTreeMap::new(),
            reasons: BTreeMap::new(),
            instances: BTreeMap::new(),
            operations: BTreeMap::new(),
            fenced: BTreeSet::new(),
            index: Index::default(),
            constraints: BTreeMap::new(),
            located: BTreeSet::new(),
            observed: BTreeMap::new(),
            used: BTreeMap::new(),
            explained,
        };
        for row in &facts.explained.scores {
            match row.phase {
                ScorePhase::Primitive => {
                    let nodes = facts.scores.entry(row.resource.clone()).or_default();
                    nodes.insert(row.node.clone(), row.score);
                }
                ScorePhase::Promotion => {
                    facts.promotions.insert(row.resource.clone(), row.score);
                }
                ScorePhase::Group | ScorePhase::Clone | ScorePhase::Bundle => {}
            }
        }
        for (index, reason) in facts.explained.plan.reasons.iter().enumerate() {
            facts.reasons.entry(reason.resource.clone()).or_default().push(index);
        }
        for (index, placement) in facts.explained.plan.placements.iter().enumerate() {
            let id = placement.instance.resource.clone();
            facts.instances.entry(id).or_default().push(index);
        }
        for (index, action) in facts.explained.plan.actions.iter().enumerate() {
            match &action.kind {
                ActionKind::Op(spec) => {
                    facts.operations.entry(spec.resource.clone()).or_default().push(index);
                }
                ActionKind::Cluster(ClusterOp::Fence { node, .. }) => {
                    facts.fenced.insert(node.clone());
                }
                ActionKind::Cluster(_)
                | ActionKind::CancelMonitor { .. }
                | ActionKind::Pseudo { .. } => {}
            }
        }
        facts.index_resources();
        facts
    }

    fn index_resources(&mut self) {
        self.index = Index::of(&self.cib);
        for (index, constraint) in self.cib.constraints.iter().enumerate() {
            for id in constraint.resources() {
                self.constraints.entry(id.to_owned()).or_default().push(index);
            }
            if let Constraint::Location(location) = constraint
                && !matches!(location.target, LocationTarget::Resource(_))
            {
                self.located.insert(location.node.clone());
            }
        }
        for (index, top) in self.picture.resources.iter().enumerate() {
            for name in top.leaves().into_iter().flat_map(names_of) {
                self.observed.entry(name.to_owned()).or_default().insert(index);
            }
        }
        for placement in &self.explained.plan.placements {
            let primitive = self.index.primitive(&self.cib, &placement.instance.resource);
            let Some((node, primitive)) = placement.node.as_ref().zip(primitive) else { continue };
            for (name, amount) in amounts(&primitive.utilization) {
                let used = self.used.entry(node.clone()).or_default();
                *used.entry(name.to_owned()).or_default() += amount;
            }
        }
    }

    /// Returns the primitive with this id, at any level.
    pub(super) fn primitive(&self, id: &str) -> Option<&Primitive> {
        self.index.primitive(&self.cib, id)
    }

    /// Finds a top-level resource or a clone's child.
    pub(super) fn resource(&self, id: &str) -> Option<&Resource> {
        self.index.resource(&self.cib, id)
    }

    /// Returns the top-level resource that is or contains `id`.
    pub(super) fn top_of(&self, id: &str) -> Option<&Resource> {
        self.index.top_of(&self.cib, id)
    }

    /// Returns the constraints that name any of these resources, in document order.
    pub(super) fn constraints(&self, chain: &[String]) -> impl Iterator<Item = &Constraint> {
        let indices = chain.iter().filter_map(|id| self.constraints.get(id)).flatten();
        BTreeSet::from_iter(indices).into_iter().filter_map(|i| self.cib.constraints.get(*i))
    }

    /// Returns the primitives that an id stands for: itself, or those inside it.
    #[must_use]
    pub fn primitives(&self, id: &str) -> Vec<String> {
        if self.primitive(id).is_some() {
            return vec![id.to_owned()];
        }
        if let Some(Resource::Bundle(bundle)) = self.resource(id)
            && bundle.child.is_none()
        {
            let head = format!("{id}-{}-", bundle.container.engine.name());
            return self.instances.keys().filter(|own| own.starts_with(&head)).cloned().collect();
        }
        if let Some(resource) = self.resource(id) {
            let mut inner = Vec::new();
            resource.collect_primitives(&mut inner);
            return inner.iter().map(|p| p.id.clone()).collect();
        }
        let removed = self.placements(id).next().is_some();
        if removed { vec![id.to_owned()] } else { Vec::new() }
    }

    /// Returns the placements of a primitive's instances.
    pub fn placements<'s>(&'s self, primitive: &'s str) -> impl Iterator<Item = &'s Placement> {
        let indices = self.instances.get(primitive).into_iter().flatten();
        indices.filter_map(|i| self.explained.plan.placements.get(*i))
    }

    /// Returns the primitive and everything that contains it, innermost first.
    #[must_use]
    pub fn chain(&self, primitive: &str) -> Vec<String> {
        let mut out = vec![primitive.to_owned()];
        let mut at = self.top_of(primitive);
        let mut outer = Vec::new();
        while let Some(resource) = at {
            outer.push(resource.id().to_owned());
            at = if let Resource::Clone(clone) = resource { Some(&clone.child) } else { None };
        }
        outer.retain(|id| id != primitive);
        out.extend(outer.into_iter().rev());
        out
    }

    /// Returns whether a location names this node for a primitive, or for what contains it. One for
    /// several resources counts for all.
    pub(super) fn has_location(&self, primitive: &str, node: &str) -> bool {
        let chain = self.chain(primitive);
        let names = |c: &Constraint| matches!(c, Constraint::Location(l) if l.node == node);
        self.located.contains(node) || self.constraints(&chain).any(names)
    }

    /// Returns the reasons about any of these resources.
    pub fn reasons<'s>(&'s self, chain: &'s [String]) -> impl Iterator<Item = &'s Reason> {
        let indices = chain.iter().filter_map(|id| self.reasons.get(id)).flatten();
        indices.filter_map(|i| self.explained.plan.reasons.get(*i))
    }

    /// Returns the node scores of an instance; empty when it was never placed.
    #[must_use]
    pub fn table(&self, placement: &Placement) -> BTreeMap<String, Score> {
        let instance = &placement.instance;
        let numbered = format!("{}:{}", instance.resource, instance.number);
        let found = self.scores.get(&numbered).or_else(|| self.scores.get(&instance.resource));
        found.cloned().unwrap_or_default()
    }

    /// Returns the promotion score of an instance, or of the cloned group that contains it.
    #[must_use]
    pub fn promotion(&self, placement: &Placement) -> Option<Score> {
        let number = placement.instance.number;
        let chain = self.chain(&placement.instance.resource);
        chain.iter().find_map(|id| self.promotions.get(&format!("{id}:{number}")).copied())
    }

    /// Returns the observed state of a node.
    #[must_use]
    pub fn node(&self, name: &str) -> Option<&NodePicture> {
        self.picture.nodes.iter().find(|n| n.name == name)
    }

    /// Returns the observed state of a primitive on a node; for a clone, that of the instance
    /// there.
    #[must_use]
    pub fn seen(&self, primitive: &str, node: &str) -> Option<&RscPicture> {
        let tops =
            self.observed.get(primitive)?.iter().filter_map(|i| self.picture.resources.get(*i));
        let leaves = tops.flat_map(RscPicture::leaves);
        let mut mine = leaves.filter(|leaf| names_of(leaf).any(|name| name == primitive));
        mine.find(|l| l.active.iter().any(|(n, _)| n == node))
    }

    /// Returns a node's history of a primitive.
    #[must_use]
    pub fn history(&self, key: &str, node: &str) -> Option<&'a ResourceHistory> {
        self.document.status.nodes.get(node)?.resources.get(key)
    }

    /// Returns why a node can take no resources, if so: code and text.
    #[must_use]
    pub fn closed(&self, name: &str) -> Option<(&'static str, String)> {
        let node = self.node(name)?;
        let told = self.document.fence.get(name);
        let attribute = |key: &str| {
            let status = self.document.status.nodes.get(name)?;
            status.attrs.get(key).map(String::as_str)
        };
        let leaving = attribute("shutdown").is_some_and(|v| v != "0");
        let lost = !node.online && !node.clean && !node.pending;
        Some(match told {
            _ if lost && node.standby => ("unclean", "lost; it may still run things".to_owned()),
            Some(why) if lost => ("unclean", format!("lost: {why}")),
            None if lost => ("unclean", "lost; it may still run things".to_owned()),
            Some(why) => ("fence", format!("to be fenced: {why}")),
            None if self.fenced.contains(name) => ("fence", "to be fenced".to_owned()),
            None if node.pending => ("pending", "has not reported its resources yet".to_owned()),
            None if !node.online => ("offline", "offline".to_owned()),
            None if !node.clean => ("unclean", "what it runs is not known".to_owned()),
            None if leaving => ("shutdown", "shutting down".to_owned()),
            None if node.standby => ("standby", self.standby_words(name)),
            None if node.maintenance => ("maintenance", "in maintenance".to_owned()),
            None => return None,
        })
    }

    /// Describes a standby that was set by an attribute, or by a failure with `on-fail=standby`.
    fn standby_words(&self, name: &str) -> String {
        let mut all = self.explained.plan.reasons.iter();
        let failed = all.find(|r| {
            r.code == "standby" && r.node.as_deref() == Some(name) && r.text.starts_with("on-fail")
        });
        match failed {
            Some(reason) => {
                format!("in standby since {} failed ({})", reason.resource, reason.text)
            }
            None => "in standby".to_owned(),
        }
    }

    /// Returns what this plan does with the instance.
    #[must_use]
    pub fn acts(&self, placement: &Placement) -> Acts {
        let instance = &placement.instance;
        let numbered = format!("{}:{}", instance.resource, instance.number);
        let now: BTreeSet<&str> = placement.now.iter().map(|(n, _)| n.as_str()).collect();
        // Fencing a node ends everything that runs there.
        let mut acts =
            Acts { down: now.iter().any(|n| self.fenced.contains(*n)), ..Acts::default() };
        let keys = [instance.resource.as_str(), numbered.as_str()];
        let indices = keys.iter().filter_map(|key| self.operations.get(*key)).flatten();
        for action in indices.filter_map(|i| self.explained.plan.actions.get(*i)) {
            let ActionKind::Op(spec) = &action.kind else { continue };
            let here = now.contains(spec.node.as_str());
            let there = placement.node.as_deref() == Some(spec.node.as_str());
            if spec.interval_ms > 0 {
                continue;
            }
            match spec.op.as_str() {
                "stop" | "migrate_to" => acts.down |= here,
                "start" | "migrate_from" => acts.up |= there,
                // Neither changes anything.
                "monitor" | "notify" => {}
                _ => acts.other |= here || there,
            }
        }
        acts
    }

    /// Returns whether this plan does anything with the instance.
    #[must_use]
    pub fn acts_on(&self, placement: &Placement) -> bool {
        let acts = self.acts(placement);
        acts.down || acts.up || acts.other
    }

    /// Returns the previous member of its group, and the group.
    #[must_use]
    pub fn group_mate(&self, primitive: &str) -> Option<(String, String)> {
        let group = self.group_of(primitive)?;
        let before = group.members.iter().take_while(|m| m.id != primitive).last()?;
        Some((before.id.clone(), group.id.clone()))
    }

    /// Returns its group and the members after it, the last one first. Both are empty if it is in
    /// no group.
    #[must_use]
    pub fn mates_after(&self, primitive: &str) -> (String, Vec<String>) {
        let Some(group) = self.group_of(primitive) else { return Default::default() };
        let after = group.members.iter().rev().take_while(|m| m.id != primitive);
        (group.id.clone(), after.map(|m| m.id.clone()).collect())
    }

    fn group_of(&self, primitive: &str) -> Option<&Group> {
        let mut at = self.top_of(primitive)?;
        while let Resource::Clone(clone) = at {
            at = &clone.child;
        }
        let Resource::Group(group) = at else { return None };
        group.members.iter().any(|m| m.id == primitive).then_some(group)
    }

    /// Describes the capacity that a node lacks for a primitive; `None` when it has room, or
    /// capacities do not count.
    #[must_use]
    pub fn lacks(&self, primitive: &str, node: &str) -> Option<String> {
        let cib = &self.cib;
        if cib.properties.get("placement-strategy").is_none_or(|s| s == "default") {
            return None;
        }
        let has = cib.node(node).map(|n| amounts(&n.utilization)).unwrap_or_default();
        let needs = amounts(&self.primitive(primitive)?.utilization);
        for (name, need) in needs.into_iter().filter(|(_, need)| *need > 0) {
            let own = self.placements(primitive).filter(|p| p.node.as_deref() == Some(node));
            let used = self.used.get(node).and_then(|used| used.get(name)).copied().unwrap_or(0);
            let taken = used - own.map(|_| need).sum::<i64>();
            let free = has.get(name).copied().unwrap_or(0) - taken;
            if need > free {
                return Some(format!("needs {need} of {name}, {free} are free"));
            }
        }
        None
    }
}

/// Returns the label of an observed primitive, and for an instance also that without its number.
fn names_of(leaf: &RscPicture) -> impl Iterator<Item = &str> {
    leaf.label.rsplit_once(':').map(|(id, _)| id).into_iter().chain([leaf.label.as_str()])
}

/// Returns the numbers in a set of capacities.
#[must_use]
pub fn amounts(set: &NvSet) -> BTreeMap<&str, i64> {
    let numbers = set
        .pairs
        .iter()
        .filter_map(|pair| Some((pair.name.as_str(), pair.value.as_deref()?.trim().parse().ok()?)));
    numbers.collect()
}

/// What a plan does with an instance.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Acts {
    /// It stops or migrates away from its current node.
    pub down: bool,
    /// It starts on its planned node, or migrates there.
    pub up: bool,
    /// It is promoted, demoted or reloaded.
    pub other: bool,
}

/// Returns Pacemaker's name for a role, if it says more than "runs".
#[must_use]
pub(super) fn role_note(role: Role) -> &'static str {
    match role {
        Role::Stopped | Role::Started => "",
        Role::Unpromoted => " (Unpromoted)",
        Role::Promoted => " (Promoted)",
    }
}

/// Codes of reasons that delay a planned change.
pub(super) const WAITS: &[&str] =
    &["order", "order-loop", "unclean", "no-quorum", "blocked", "probe", "back-off"];

/// Returns whether it is on the planned node, in the planned role.
pub(super) fn settled(placement: &Placement) -> bool {
    match (placement.now.as_slice(), &placement.node) {
        ([], None) => true,
        ([(node, role)], Some(to)) => node == to && *role == placement.role,
        _ => false,
    }
}

/// Codes of reasons that stop a resource on all nodes. The first one found is shown.
const STOPPERS: &[&str] = &[
    "stop-all-resources",
    "target-role",
    "no-quorum",
    "orphan",
    "ticket",
    "multiple-active",
    "clone-max",
    "failed",
    "no-fencing",
    "maintenance",
    "unmanaged",
];

/// Returns the reason that stops it on all nodes.
pub(super) fn stopper<'f>(facts: &'f Facts<'_>, chain: &'f [String]) -> Option<&'f Reason> {
    let of_code = |code: &&str| {
        let mut all = facts.reasons(chain);
        all.find(|r| r.code == *code && r.node.is_none())
    };
    STOPPERS.iter().find_map(of_code)
}
