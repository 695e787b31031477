//! Adds resources to the model, with what our own histories show of them.

use super::history::{ConfiguredPrimitive, Finding, Reader};
use super::implicit::Implicit;
use super::meta::{self, Chain};
use super::migrations::{self, Migrations};
use crate::plan::model::scores::Scores;
use crate::plan::model::{Kind, Model, NodeIx, Rsc, RscIx};
use crate::plan::params;
use crate::plan::rules::Rule;
use crate::plan::types::Input;
use crm_core::cib::{
    Primitive, Resource, Role, Score, is_connection, parse_bool, parse_duration_ms,
};
use crm_core::status::{Removed, ResourceHistory, split_key};
use std::collections::{BTreeMap, BTreeSet};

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
    pub(crate) fn top(input: &Input<'a>) -> Self {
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
    pub(crate) findings: BTreeMap<String, Vec<Finding>>,
    /// State of live migrations, by the key of the history.
    migrations: BTreeMap<String, Migrations>,
}

impl<'a> Builder<'a> {
    pub(crate) fn new(model: Model<'a>, nodes: usize, implicit: &'a Implicit, now_ms: u64) -> Self {
        let (labels, findings, migrations) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        Self { model, nodes, implicit, labels, now_ms, findings, migrations }
    }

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
        let migrations = migrations::read(&self.model.nodes, status, key, &mut out);
        self.migrations.insert(key.to_owned(), migrations);
        self.findings.insert(key.to_owned(), out);
    }

    pub(crate) fn add(&mut self, resource: &'a Resource, at: &Context<'a>) -> RscIx {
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
    pub(crate) fn add_left_over(&mut self, removed: &'a Removed, input: &Input<'a>) {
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
        let migrations =
            || prims.iter().filter_map(|p| self.migrations.get(&p.id)).flat_map(|m| &m.both);
        found.retain(|(_, n)| {
            migrations().all(|(_, to)| to != n) || migrations().any(|(from, _)| from == n)
        });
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
        let migrations =
            leaves.iter().filter_map(|leaf| self.migrations.get(self.model.rscs[*leaf].id));
        let target =
            migrations.flat_map(|m| &m.both).find(|(from, _)| *from == node).map(|(_, to)| *to);
        for leaf in leaves {
            self.take_state(leaf, |n| n == node || Some(n) == target);
        }
    }

    /// Gives a primitive the state that its histories have on some nodes.
    fn take_state(&mut self, r: RscIx, on: impl Fn(NodeIx) -> bool) {
        let key = self.model.key(r);
        let (Some(findings), Some(migrations)) =
            (self.findings.get(&key), self.migrations.get(&key))
        else {
            return;
        };
        let rsc = &mut self.model.rscs[r];
        rsc.active.extend(findings.iter().filter_map(|f| f.seen).filter(|seen| on(seen.node)));
        rsc.now.partial = migrations.partial.iter().copied().rfind(|(from, _)| on(*from));
        rsc.now.dangling =
            migrations.left.iter().filter(|(_, to)| on(*to)).map(|(n, _)| *n).collect();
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
            scores: Scores::new(self.model.nodes.len(), r, &self.model.cache.changes),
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
    pub(crate) fn note_findings(&mut self) {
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
