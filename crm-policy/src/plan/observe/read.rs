//! Converts configuration and status into the dense model.

use super::history::{ConfiguredPrimitive, Finding, Reader, expired};
use super::implicit::Implicit;
use super::meta::{self, Chain};
use super::moves::{self, Moves};
use crate::plan::act::params;
use crate::plan::model::{Kind, Model, Node, NodeIx, NodeKind, Rsc, RscIx};
use crate::plan::scores::Scores;
use crate::plan::{Input, Rule, RuleSet};
use crm_core::cib::{
    Primitive, Resource, Role, Score, is_connection, parse_bool, parse_duration_ms,
};
use crm_core::status::{Removed, ResourceHistory, split_key};
use std::collections::{BTreeMap, BTreeSet};

/// Steps along colocations that a plan may take (some seconds). A few resources can have millions
/// of paths between them, which are then not all walked.
pub(crate) const PATIENCE: u64 = 20_000_000;

/// Reads everything but the constraints.
pub(crate) fn read<'a>(input: &Input<'a>, implicit: &'a Implicit) -> Model<'a> {
    let follow = input.recorded.map_or(RuleSet::OURS, |recorded| recorded.follow);
    let nodes = read_nodes(input, implicit);
    let known = nodes.iter().filter(|n| !implicit.late.contains(n.name)).count();
    let mut builder = Builder {
        model: Model {
            cib: input.cib,
            cib_index: crm_core::cib::Index::of(input.cib),
            status: input.status,
            quorate: input.quorate,
            recorded: input.recorded,
            props: meta::properties(input.cib, input.rules, follow),
            nodes,
            rscs: Vec::new(),
            tops: Vec::new(),
            by_id: BTreeMap::new(),
            instances: BTreeMap::new(),
            colocs: Vec::new(),
            this_with: Vec::new(),
            with_this: Vec::new(),
            probes: Vec::new(),
            bans: Vec::new(),
            unpartnered: BTreeSet::new(),
            linked: Vec::new(),
            forgets: Vec::new(),
            clears: Vec::new(),
            failures: Vec::new(),
            free: Vec::new(),
            reasons: Vec::new(),
            fences: BTreeMap::new(),
            trace: None,
            voices: crate::plan::place::voice::Voices::default(),
            patience: PATIENCE,
        },
        nodes: known,
        implicit,
        findings: BTreeMap::new(),
        moves: BTreeMap::new(),
        labels: BTreeMap::new(),
        now_ms: input.now_ms,
    };
    for resource in &input.cib.resources {
        if matches!(resource, Resource::Bundle(b) if !implicit.bundles.contains_key(&b.id)) {
            // Old members do not run bundles.
            continue;
        }
        let top = builder.add(resource, &Context::top(input));
        builder.model.tops.push(top);
    }
    for prim in &implicit.connections {
        let top = builder.add_primitive(prim, &Context::top(input));
        builder.model.tops.push(top);
    }
    if input.recorded.is_some() {
        super::implicit::connect(&mut builder.model);
        crate::plan::pacemaker::records::read(&mut builder, input);
    } else {
        for (id, removed) in &input.status.removed {
            if !builder.findings.contains_key(id) {
                builder.add_left_over(removed, input);
            }
        }
        super::implicit::connect(&mut builder.model);
        builder.note_findings();
        super::linked::read(&mut builder.model, input.now_ms);
        note_failures_inside(&mut builder.model, input.now_ms);
        note_doubles(&mut builder.model);
        note_places(&mut builder.model);
        note_monitors(&mut builder.model);
        orphans(&mut builder.model, input);
    }
    builder.model
}

/// Counts the failures of resources with `meta container=ID` towards the threshold of `ID`.
fn note_failures_inside(model: &mut Model<'_>, now_ms: u64) {
    for r in 0..model.rscs.len() {
        let limit = model.rscs[r].meta.migration_threshold;
        if limit == 0 || model.rscs[r].fillers.is_empty() || model.bundled(r) {
            continue;
        }
        for n in 0..model.nodes.len() {
            let fresh = |r: &RscIx| {
                let meta = &model.rscs[*r].meta;
                let history = model.history(*r, n).filter(|h| !expired(h, meta, now_ms));
                history.map_or(0, |history| history.fail_count)
            };
            let inside = model.rscs[r].fillers.iter().map(fresh).fold(0, u32::saturating_add);
            let count = inside.saturating_add(fresh(&r));
            if inside > 0 && count >= limit {
                let text = format!(
                    "fail count {count}, with what runs inside, has reached migration-threshold {limit}"
                );
                model.ban(r, Some(n), "migration-threshold", text);
            }
        }
    }
}

/// Notes what is active on several nodes. Half-way through a live migration, that is right.
fn note_doubles(model: &mut Model<'_>) {
    for r in 0..model.rscs.len() {
        if model.rscs[r].active.len() > 1 && model.rscs[r].now.partial.is_none() {
            model.found_again(r);
        }
    }
}

/// Returns a sort key that puts `node2` before `node10`.
fn natural(name: &str) -> Vec<(u64, String)> {
    let mut out = Vec::new();
    let mut text = String::new();
    let mut digits = String::new();
    for c in name.chars().map(|c| c.to_ascii_lowercase()) {
        if c.is_ascii_digit() {
            digits.push(c);
            continue;
        }
        if !digits.is_empty() {
            out.push((digits.parse().unwrap_or(u64::MAX), std::mem::take(&mut text)));
            digits.clear();
        }
        text.push(c);
    }
    out.push((digits.parse().unwrap_or(0), text));
    // A pair compares its text first, so that words sort before numbers.
    out
}

fn read_nodes<'a>(input: &Input<'a>, implicit: &'a Implicit) -> Vec<Node<'a>> {
    let names: BTreeSet<&'a str> = input
        .cib
        .nodes
        .iter()
        .map(|n| n.name.as_str())
        .chain(input.nodes.keys().map(String::as_str))
        .chain(implicit.remotes.iter().map(String::as_str))
        .collect();
    let mut nodes: Vec<Node<'a>> =
        names.into_iter().map(|name| read_node(input, implicit, name)).collect();
    nodes.sort_by_cached_key(|n| {
        let key: Vec<(String, u64)> = natural(n.name).into_iter().map(|(d, t)| (t, d)).collect();
        (key, n.name.to_owned())
    });
    nodes
}

fn read_node<'a>(input: &Input<'a>, implicit: &Implicit, name: &'a str) -> Node<'a> {
    let configured = input.cib.node(name);
    let transient = input.status.nodes.get(name).map(|s| &s.attrs);
    let view = if input.recorded.is_none() && implicit.remotes.contains(name) {
        Some(
            input
                .status
                .remote_view(name, |member| input.nodes.get(member).is_some_and(|v| v.online)),
        )
    } else {
        input.nodes.get(name).copied()
    };
    let mut node = Node {
        name,
        id: configured.map_or(0, |c| c.id),
        kind: NodeKind::Cluster,
        online: view.is_some_and(|v| v.online),
        clean: view.is_none_or(|v| v.clean),
        pending: view.is_some_and(|v| v.pending),
        standby: false,
        maintenance: false,
        leaving: false,
        fence: input.recorded.and_then(|r| r.fence.get(name).cloned()),
        unseen: false,
        reset: false,
        was_fenced: false,
        discovery: true,
        read: false,
        permanent: configured.map(|c| &c.attributes),
        capacity: configured.map(|c| &c.utilization),
        transient,
        load: 0,
    };
    let on = |name: &str| node.attribute(name).and_then(parse_bool).unwrap_or(false);
    let leaving = node.attribute("shutdown").is_some_and(|v| v != "0");
    // The attributes of a node without recorded state are ignored. Such a node is offline in any
    // case.
    let told = node.online
        || input.recorded.is_none_or(|r| r.records.iter().any(|seen| seen.name == name));
    let standby = told && on("standby") || (leaving && input.recorded.is_none());
    node.maintenance = told && on("maintenance");
    node.standby = standby;
    node.leaving = leaving;
    node
}

/// Position of a resource in the resource tree.
pub(crate) struct Context<'a> {
    /// Attribute sets of the parents, nearest first, then `rsc_defaults`.
    pub(crate) metas: Chain<'a>,
    params: Chain<'a>,
    pub(crate) parent: Option<RscIx>,
    clone: Option<RscIx>,
    number: u32,
    cloned: bool,
    promotable: bool,
}

impl<'a> Context<'a> {
    fn top(input: &Input<'a>) -> Self {
        Self::of(input.cib)
    }

    fn of(cib: &'a crm_core::cib::Cib) -> Self {
        Self {
            metas: vec![&cib.rsc_defaults],
            params: Vec::new(),
            parent: None,
            clone: None,
            number: 0,
            cloned: false,
            promotable: false,
        }
    }

    pub(crate) fn metas_with(&self, own: &'a crm_core::cib::NvSet) -> Chain<'a> {
        std::iter::once(own).chain(self.metas.iter().copied()).collect()
    }

    fn params_with(&self, own: &'a crm_core::cib::NvSet) -> Chain<'a> {
        std::iter::once(own).chain(self.params.iter().copied()).collect()
    }

    fn in_clone(&self, c: &'a crm_core::cib::CloneResource) -> Self {
        let inner = self.below(self.metas_with(&c.meta), self.params_with(&c.params));
        Self { cloned: true, promotable: c.promotable(), ..inner }
    }

    pub(crate) fn below(&self, metas: Chain<'a>, params: Chain<'a>) -> Self {
        Self {
            metas,
            params,
            parent: self.parent,
            clone: self.clone,
            number: self.number,
            cloned: self.cloned,
            promotable: self.promotable,
        }
    }
}

/// Builds the model. Records of resources that are not configured, or of surplus instances, extend
/// it.
pub(crate) struct Builder<'a> {
    pub(crate) model: Model<'a>,
    /// The number of nodes that are configured so far: the default of `clone-max`.
    pub(crate) nodes: usize,
    pub(crate) implicit: &'a Implicit,
    /// Primitives by label.
    pub(crate) labels: BTreeMap<String, RscIx>,
    now_ms: u64,
    /// Results of the histories, by their key, then node.
    findings: BTreeMap<String, Vec<Finding>>,
    /// State of live migrations, by the key of the history.
    moves: BTreeMap<String, Moves>,
}

impl<'a> Builder<'a> {
    /// Reads the histories that the instances of an anonymous clone share.
    fn find(&mut self, resource: &'a Resource, at: &Context<'a>) {
        match resource {
            Resource::Primitive(p) => self.find_history(&p.id, p, at),
            Resource::Group(g) => {
                let inner = at.below(at.metas_with(&g.meta), at.params_with(&g.params));
                for member in &g.members {
                    self.find_history(&member.id, member, &inner);
                }
            }
            // These cannot be cloned.
            Resource::Clone(_) | Resource::Bundle(_) => {}
        }
    }

    fn find_history(&mut self, key: &str, prim: &'a Primitive, at: &Context<'a>) {
        let status = self.model.status;
        let mut meta = meta::resolve(&at.metas_with(&prim.meta), at.cloned, &self.model.props);
        let reconnect = prim.params.get("reconnect_interval").and_then(parse_duration_ms);
        if let Some(ms) = reconnect.filter(|ms| *ms > 0 && is_connection(&prim.agent)) {
            meta.failure_timeout_ms = ms;
        }
        let chain = at.params_with(&prim.params);
        let params = params::instance_attributes(&chain);
        let wanted =
            ConfiguredPrimitive { prim, meta: &meta, params: &params, promotable: at.promotable };
        let mut out = Vec::with_capacity(self.model.nodes.len());
        for (n, node) in self.model.nodes.iter().enumerate() {
            let reader = Reader {
                props: &self.model.props,
                op_defaults: &self.model.cib.op_defaults,
                now_ms: self.now_ms,
                guest: self.implicit.is_guest(node.name),
            };
            let ruled = chain.iter().any(|set| !set.on_nodes.is_empty());
            let there = ruled.then(|| {
                params::instance_attributes(&Vec::from_iter(
                    chain.iter().map(|set| set.on(node.name)),
                ))
            });
            let wanted =
                ConfiguredPrimitive { params: there.as_ref().unwrap_or(&params), ..wanted };
            let history: Option<&ResourceHistory> =
                status.nodes.get(node.name).and_then(|s| s.resources.get(key));
            out.push(if node.online && node.fence.is_none() {
                reader.read(n, wanted, history)
            } else if node.clean {
                Finding::default()
            } else {
                let mut finding = reader.read(n, wanted, history);
                finding.unknown = false;
                if let Some(seen) = &mut finding.seen {
                    seen.blocked = true;
                    finding.note = Some((
                        "unclean",
                        "the node is lost and it is not confirmed that it runs nothing".to_owned(),
                    ));
                }
                finding
            });
        }
        let moves = moves::read(&self.model.nodes, status, key, &mut out);
        self.moves.insert(key.to_owned(), moves);
        self.findings.insert(key.to_owned(), out);
    }

    fn add(&mut self, resource: &'a Resource, at: &Context<'a>) -> RscIx {
        match resource {
            Resource::Primitive(p) => self.add_primitive(p, at),
            Resource::Group(g) => {
                let metas = at.metas_with(&g.meta);
                // The `ordered` of a clone around the group has another meaning.
                let own = [&g.meta];
                let inherits = self.model.follows(Rule::GroupsInheritOrder);
                let chain = if inherits { metas.as_slice() } else { &own };
                let flag = |name| meta::lookup(chain, name).and_then(parse_bool).unwrap_or(true);
                let (ordered, colocated) = (flag("ordered"), flag("collocated"));
                let kind = Kind::Group { ordered, colocated };
                let group = self.push(&g.id, kind, None, &metas, at);
                let mut inner = at.below(metas, at.params_with(&g.params));
                inner.parent = Some(group);
                for member in &g.members {
                    let child = self.add_primitive(member, &inner);
                    self.model.rscs[group].children.push(child);
                }
                group
            }
            Resource::Clone(c) => self.add_clone(c, at, &[]),
            Resource::Bundle(b) => self.add_bundle(b, at),
        }
    }

    /// Adds a clone. In a bundle, `homes` has the node of each instance.
    pub(crate) fn add_clone(
        &mut self,
        c: &'a crm_core::cib::CloneResource,
        at: &Context<'a>,
        homes: &[NodeIx],
    ) -> RscIx {
        let metas = at.metas_with(&c.meta);
        let info = meta::clone_info(&metas, c.promotable(), self.nodes, &self.model.props);
        let (max, unique) = (info.max, info.globally_unique);
        let clone = self.push(&c.id, Kind::Clone(info), None, &metas, at);
        let mut prims = Vec::new();
        c.child.collect_primitives(&mut prims);
        self.model.rscs[clone].cloned = Some(c.child.id());
        let mut active = Vec::new();
        let least = if self.model.predicts() {
            // Recorded histories find the clone by its first instance.
            1
        } else if unique {
            self.numbers_in_use(&prims)
        } else {
            self.find(&c.child, &at.in_clone(c));
            active.extend(homes);
            active.extend(self.active_nodes(&prims, max).iter().filter(|n| !homes.contains(n)));
            0
        };
        let count = max.max(active.len()).max(least);
        for number in 0..count {
            let instance = self.add_instance(c, clone, number, at);
            self.model.rscs[instance].surplus = number >= max;
            if let Some(node) = active.get(number) {
                self.claim(instance, *node);
            }
        }
        clone
    }

    fn add_instance(
        &mut self,
        c: &'a crm_core::cib::CloneResource,
        clone: RscIx,
        number: usize,
        at: &Context<'a>,
    ) -> RscIx {
        let mut inner = at.in_clone(c);
        inner.parent = Some(clone);
        inner.clone = Some(clone);
        inner.number = u32::try_from(number).unwrap_or(u32::MAX);
        let instance = self.add(&c.child, &inner);
        self.model.rscs[clone].children.push(instance);
        instance
    }

    /// Adds a surplus instance for a history that matches no other instance. Returns its member
    /// `id`.
    pub(crate) fn grow(&mut self, clone: RscIx, id: &str) -> RscIx {
        let cib = self.model.cib;
        let number = self.model.rscs[clone].children.len();
        let Some(Resource::Clone(c)) = cib.resource(self.model.rscs[clone].id) else {
            return self.model.leaves(clone).first().copied().unwrap_or(clone);
        };
        let instance = self.add_instance(c, clone, number, &Context::of(cib));
        self.model.rscs[instance].surplus = true;
        let leaves = self.model.leaves(instance);
        leaves.into_iter().find(|l| self.model.rscs[*l].id == id).unwrap_or(instance)
    }

    /// Adds a resource that runs on our nodes but is no longer configured: as one resource, on all
    /// nodes where it is active.
    fn add_left_over(&mut self, removed: &'a Removed, input: &Input<'a>) {
        let prim = &removed.primitive;
        let mut top = Context::top(input);
        top.cloned = removed.cloned;
        top.promotable = removed.promotable;
        self.find_history(&prim.id, prim, &top);
        let metas = top.metas_with(&prim.meta);
        let r = self.push(&prim.id, Kind::Primitive, Some(prim), &metas, &top);
        self.model.instances.entry(&prim.id).or_default().push(r);
        self.model.rscs[r].removed = true;
        let seen = self.findings.get(&prim.id).into_iter().flatten().filter_map(|f| f.seen);
        self.model.rscs[r].active = seen.collect();
        // A clone has become globally unique or anonymous. Its new instances are neither probed nor
        // started before the old ones have stopped.
        let new = self.model.instances.get(split_key(&prim.id).0).cloned().unwrap_or_default();
        for i in new {
            if !self.model.rscs[i].removed && !self.model.rscs[r].active.is_empty() {
                self.model.rscs[i].now.held = true;
                self.model.probes.retain(|(probed, _)| *probed != i);
            }
        }
        self.model.tops.push(r);
    }

    /// Adds a recorded resource that is no longer configured.
    pub(crate) fn add_removed(
        &mut self,
        id: &'a str,
        agent: &'a crm_core::cib::AgentName,
    ) -> RscIx {
        let mut top = Context::of(self.model.cib);
        if let Some(ruled) = self.model.recorded.and_then(|r| r.removed_meta.get(id)) {
            top.metas = top.metas_with(ruled);
        }
        let r = self.push(id, Kind::Primitive, None, &top.metas, &top);
        self.labels.insert(id.to_owned(), r);
        let rsc = &mut self.model.rscs[r];
        rsc.removed = true;
        rsc.agent = Some(agent);
        meta::agent_defaults(&mut rsc.meta, &top.metas, agent);
        self.model.tops.push(r);
        if is_connection(agent) {
            super::implicit::tie(&mut self.model, r);
        }
        r
    }

    /// Links a resource that is no longer configured to the container it ran inside.
    pub(crate) fn live_in(&mut self, r: RscIx, container: &str) {
        let Some(container) = self.labels.get(container).copied() else { return };
        self.model.rscs[r].container = Some(container);
        self.model.rscs[container].fillers.push(r);
        if self.model.rscs[r].connection_of.is_some() {
            super::implicit::tie(&mut self.model, r);
        }
    }

    /// Returns the nodes where any of the primitives is active; promoted ones first when there are
    /// more than `max`.
    fn active_nodes(&self, prims: &[&'a Primitive], max: usize) -> Vec<NodeIx> {
        let role_on = |n: NodeIx| {
            let seen = prims.iter().filter_map(|p| self.findings.get(&p.id));
            seen.filter_map(|f| f[n].seen.map(|s| s.role)).max()
        };
        let mut found: Vec<(Role, NodeIx)> =
            (0..self.model.nodes.len()).filter_map(|n| role_on(n).map(|r| (r, n))).collect();
        // The target of a live migration belongs to the instance on the source.
        let moves = || prims.iter().filter_map(|p| self.moves.get(&p.id)).flat_map(|m| &m.both);
        found.retain(|(_, n)| moves().all(|(_, to)| to != n) || moves().any(|(from, _)| from == n));
        if found.len() > max {
            found.sort_by_key(|(role, n)| (std::cmp::Reverse(*role), *n));
        }
        found.into_iter().map(|(_, n)| n).collect()
    }

    /// Returns how many instances a globally unique clone needs for all that may run.
    fn numbers_in_use(&self, prims: &[&'a Primitive]) -> usize {
        let histories = self.model.status.nodes.values().flat_map(|node| &node.resources);
        let keys =
            histories.filter(|(_, history)| history.may_run()).map(|(key, _)| split_key(key));
        let own = keys.filter(|(id, _)| prims.iter().any(|p| p.id == *id));
        own.filter_map(|(_, number)| usize::try_from(number?).ok()).max().map_or(0, |n| n + 1)
    }

    /// Gives an anonymous instance the state recorded on the node, and where it migrates to.
    fn claim(&mut self, instance: RscIx, node: NodeIx) {
        let leaves = self.model.leaves(instance);
        let moves = leaves.iter().filter_map(|leaf| self.moves.get(self.model.rscs[*leaf].id));
        let target = moves.flat_map(|m| &m.both).find(|(from, _)| *from == node).map(|(_, to)| *to);
        for leaf in leaves {
            self.take_state(leaf, |n| n == node || Some(n) == target);
        }
    }

    /// Gives a primitive the state that its histories have on some nodes.
    fn take_state(&mut self, r: RscIx, on: impl Fn(NodeIx) -> bool) {
        let key = self.model.key(r);
        let (Some(findings), Some(moves)) = (self.findings.get(&key), self.moves.get(&key)) else {
            return;
        };
        let rsc = &mut self.model.rscs[r];
        rsc.active.extend(findings.iter().filter_map(|f| f.seen).filter(|seen| on(seen.node)));
        rsc.now.partial = moves.partial.iter().copied().rfind(|(from, _)| on(*from));
        rsc.now.dangling = moves.left.iter().filter(|(_, to)| on(*to)).map(|(n, _)| *n).collect();
        rsc.now.no_migration = !rsc.now.dangling.is_empty()
            || rsc.active.iter().any(|seen| seen.changed || seen.reload);
    }

    pub(crate) fn add_primitive(&mut self, prim: &'a Primitive, at: &Context<'a>) -> RscIx {
        let metas = at.metas_with(&prim.meta);
        let r = self.push(&prim.id, Kind::Primitive, Some(prim), &metas, at);
        self.model.instances.entry(&prim.id).or_default().push(r);
        let label = self.model.label(r);
        self.labels.insert(label, r);
        if self.model.predicts() {
            return r;
        }
        let (key, single) = (self.model.key(r), at.clone.is_none() || self.model.unique(r));
        if single {
            self.find_history(&key, prim, at);
            self.take_state(r, |_| true);
        }
        for (n, finding) in self.findings.get(&key).into_iter().flatten().enumerate() {
            if (single || at.number == 0) && finding.unknown && self.model.nodes[n].online {
                self.model.probes.push((r, n));
            }
        }
        r
    }

    pub(crate) fn push(
        &mut self,
        id: &'a str,
        kind: Kind,
        prim: Option<&'a Primitive>,
        metas: &[&'a crm_core::cib::NvSet],
        at: &Context<'a>,
    ) -> RscIx {
        let r = self.model.rscs.len();
        let cloned = at.cloned || matches!(kind, Kind::Clone(_));
        let agent = prim.map(|p| &p.agent);
        let mut meta = meta::resolve(metas, cloned, &self.model.props);
        if let Some(agent) = agent {
            meta::agent_defaults(&mut meta, metas, agent);
        }
        self.model.by_id.entry(id).or_insert(r);
        self.model.rscs.push(Rsc {
            id,
            number: at.number,
            kind,
            parent: at.parent,
            children: Vec::new(),
            clone: at.clone,
            prim,
            agent,
            cloned: None,
            removed: false,
            frozen: false,
            no_promotion: false,
            now: crate::plan::model::Now::default(),
            connection_of: None,
            container: None,
            fillers: Vec::new(),
            nests: false,
            reconnect_ms: 0,
            bundle: None,
            meta,
            active: Vec::new(),
            surplus: false,
            scores: Scores::new(self.model.nodes.len(), r, &self.model.voices.changes),
            no_probe: BTreeSet::new(),
            promoted_scores: Vec::new(),
            located: Vec::new(),
            opted_in: Vec::new(),
            rank: Score::ZERO,
            promotion: Score::ZERO,
            assigned_score: Score::ZERO,
            done: false,
            assigning: false,
            merging: false,
            assigned: None,
            next_role: Role::Stopped,
        });
        r
    }

    /// Applies the bans and reasons found in the histories.
    fn note_findings(&mut self) {
        let findings = std::mem::take(&mut self.findings);
        for (id, by_node) in findings {
            let of = |id: &str| self.model.instances.get(id);
            let mut rscs = of(&id).or_else(|| of(split_key(&id).0)).cloned().unwrap_or_default();
            rscs.retain(|r| self.model.key(*r) == id);
            let Some(first) = rscs.first().copied() else { continue };
            // Older versions started it again after `on-fail=stop`. An upgrade must not stop it.
            let restarted = by_node.iter().filter_map(|f| f.seen).any(|seen| !seen.failed);
            for (n, finding) in by_node.into_iter().enumerate() {
                if let Some((code, text)) = finding.note {
                    self.model.because(first, Some(n), code, text);
                }
                let how = match finding.seen {
                    Some(seen) if seen.changed => Some("changed"),
                    Some(seen) if seen.reload => Some("reload"),
                    Some(_) | None => None,
                };
                if let Some(code) = how {
                    let text = "its parameters are not those it was started with".to_owned();
                    self.model.because(first, Some(n), code, text);
                }
                if let Some(text) = finding.fence {
                    let name = self.model.nodes[n].name;
                    self.model.fences.entry(name).or_insert(text);
                }
                if let Some(container) = self.model.rscs[first]
                    .container
                    .filter(|_| finding.container && self.model.nodes[n].online)
                {
                    self.model.recover_container(container, &format!("{id} has failed"));
                }
                if let Some(text) = finding.standby {
                    self.model.because(first, Some(n), "standby", text);
                    self.model.nodes[n].standby = true;
                }
                let mut ban = finding.ban;
                // The other instances of an anonymous clone go on.
                if self.model.collective_of_instances(first) != first {
                    ban = ban.or_else(|| Some(("failed", finding.halt?)));
                } else if let Some(text) = finding.halt.filter(|_| !restarted) {
                    self.model.ban(first, None, "failed", text);
                }
                if let Some((code, text)) = ban {
                    let reason = self.model.because(first, Some(n), code, text);
                    reason.scored(Score::NEG_INF);
                    for r in &rscs {
                        self.model.rscs[*r].scores[n] = Score::NEG_INF;
                    }
                    if let Some(clone) =
                        self.model.rscs[first].clone.filter(|_| !self.model.unique(first))
                    {
                        self.model.rscs[clone].scores[n] = Score::NEG_INF;
                    }
                }
            }
        }
    }
}

/// Records where members of collections are active.
fn note_places(model: &mut Model<'_>) {
    for r in 0..model.rscs.len() {
        if matches!(model.rscs[r].kind, Kind::Primitive) {
            continue;
        }
        let mut places: Vec<NodeIx> = Vec::new();
        for leaf in model.leaves(r) {
            for seen in &model.rscs[leaf].active {
                if !places.contains(&seen.node) {
                    places.push(seen.node);
                }
            }
        }
        model.rscs[r].now.places = places;
    }
}

/// Records the monitors that run. Instances of an anonymous clone share a history, which belongs to
/// the active instance.
fn note_monitors(model: &mut Model<'_>) {
    for r in 0..model.rscs.len() {
        if !matches!(model.rscs[r].kind, Kind::Primitive) {
            continue;
        }
        let (key, alike) = (model.key(r), model.collective_of_instances(r) != r);
        let mut running = Vec::new();
        for (n, node) in model.nodes.iter().enumerate() {
            let here = || model.rscs[r].active.iter().any(|a| a.node == n);
            if !node.online || (alike && !here()) {
                continue;
            }
            let history = model.status.nodes.get(node.name).and_then(|s| s.resources.get(&key));
            let intervals = history.into_iter().flat_map(|h| h.monitors.keys());
            running.extend(intervals.map(|ms| (n, "monitor".to_owned(), *ms)));
        }
        model.rscs[r].now.recurring = running;
    }
}

/// Records a reason for each active resource that is in the status but not in the configuration.
fn orphans(model: &mut Model<'_>, input: &Input<'_>) {
    for (name, status) in &input.status.nodes {
        for (id, history) in &status.resources {
            let active = history.role.is_some_and(|r| r != Role::Stopped);
            if active && ![id, split_key(id).0].iter().any(|id| model.by_id.contains_key(id)) {
                model.reasons.push(crate::plan::Reason {
                    resource: id.clone(),
                    node: Some(name.clone()),
                    code: "orphan".to_owned(),
                    text: "active but not configured: its agent is not known any more, so it is left alone".to_owned(),
                    score: None,
                    by: None,
                });
            }
        }
    }
}
