//! Records in the model what the histories show: which resources are active or banned, which nodes
//! must be fenced, and how often a resource failed.

use crate::plan::model::failures::Count;
use crate::plan::model::{
    Kind, Model, MultipleActive, NoQuorum, NodeIx, NodeKind, ObservedState, RscIx,
};
use crm_core::cib::{Role, Score};
use crm_core::lrm::OpRecord;

impl<'a> Model<'a> {
    pub(crate) fn node_named(&self, name: &str) -> Option<NodeIx> {
        self.nodes.iter().position(|n| n.name == name)
    }

    /// Returns whether it is an instance of a globally unique clone.
    pub(crate) fn unique(&self, r: RscIx) -> bool {
        let info = self.rscs[r].clone.and_then(|c| self.rscs[c].clone_info());
        info.is_some_and(|i| i.globally_unique)
    }

    /// Returns whether the resource or the whole cluster is in maintenance mode.
    pub(crate) fn in_maintenance(&self, r: RscIx) -> bool {
        self.rscs[r].meta.maintenance || self.props.maintenance_mode
    }

    /// Returns the role of an active resource when nothing else is known about it.
    pub(crate) fn active_role(&self, r: RscIx) -> Role {
        let promotable = self.rscs[r].clone.is_some_and(|c| self.rscs[c].promotable());
        if promotable { Role::Unpromoted } else { Role::Started }
    }

    /// Returns the resource that a ban applies to: instances of an anonymous clone are banned
    /// together.
    pub(crate) fn collective(&self, r: RscIx) -> RscIx {
        if self.unique(r) || self.rscs[r].clone.is_none() { r } else { self.top(r) }
    }

    /// Returns the clone for an instance of an anonymous clone, else the resource itself.
    pub(crate) fn collective_of_instances(&self, r: RscIx) -> RscIx {
        match self.rscs[r].clone {
            Some(clone) if !self.unique(r) => clone,
            Some(_) | None => r,
        }
    }

    /// Bans it from a node (`None`: from all nodes).
    pub(crate) fn ban(&mut self, r: RscIx, node: Option<NodeIx>, code: &'static str, text: String) {
        self.because(r, node, code, text).scored(Score::NEG_INF);
        self.bans.push((r, node));
    }

    /// Schedules the clearing of its failures on a node.
    pub(crate) fn clear_failures(&mut self, r: RscIx, n: NodeIx, why: &'static str) {
        if !self.clears.iter().any(|(rsc, node)| (*rsc, *node) == (r, n)) {
            self.because(r, Some(n), "failed", format!("its failures are forgotten: {why}"));
            self.clears.push((r, n));
        }
    }

    /// Records that the node has a history of it.
    pub(crate) fn note_known(&mut self, r: RscIx, n: NodeIx) {
        self.rscs[r].now.known.insert(n);
    }

    /// Records it and its parents as active on a node. For an unmanaged or blocked resource, the
    /// parents are recorded only when the node is online, and once for each member.
    pub(crate) fn add_running(&mut self, r: RscIx, n: NodeIx) {
        if self.rscs[r].active.iter().any(|a| a.node == n) {
            return;
        }
        self.rscs[r].active.push(ObservedState::plain(n, Role::Started, false));
        if !self.movable(r) {
            self.rscs[r].now.loose.push(n);
            let mut at = self.rscs[r].parent.filter(|_| self.nodes[n].online);
            while let Some(parent) = at {
                self.rscs[parent].now.places.push(n);
                at = self.rscs[parent].parent;
            }
            return;
        }
        let patient = self.rscs[r].meta.needs_fencing;
        let counts = |n: NodeIx| patient || (self.nodes[n].online && self.nodes[n].clean);
        if self.rscs[r].active.iter().filter(|a| counts(a.node)).count() > 1 {
            self.found_again(r);
        }
        let mut at = r;
        while let Some(parent) = self.rscs[at].parent {
            let places = &mut self.rscs[parent].now.places;
            if places.contains(&n) {
                return;
            }
            places.push(n);
            at = parent;
            if !self.managed(at) {
                return;
            }
        }
    }

    /// Handles a resource that is active more than once: it is not started again after the stop
    /// (`stop_only`), or it is blocked with its whole group (`block`).
    pub(crate) fn found_again(&mut self, r: RscIx) {
        match self.rscs[r].meta.multiple_active {
            MultipleActive::StopOnly => self.rscs[r].scores.fill(Score::NEG_INF),
            MultipleActive::Block => {
                self.rscs[r].now.held = true;
                let parent = self.rscs[r].parent.map(|p| &self.rscs[p]);
                let group = parent.filter(|p| {
                    matches!(p.kind, Kind::Group { .. })
                        && p.meta.multiple_active == MultipleActive::Block
                });
                for member in group.map(|g| g.children.clone()).unwrap_or_default() {
                    self.rscs[member].now.held = true;
                }
            }
            MultipleActive::StopStart | MultipleActive::StopUnexpected => {}
        }
    }

    /// Returns the nodes where it counts as active as a whole.
    pub(crate) fn places(&self, r: RscIx) -> Vec<NodeIx> {
        match self.rscs[r].kind {
            Kind::Primitive => self.rscs[r].active.iter().map(|a| a.node).collect(),
            Kind::Group { .. } | Kind::Clone(_) => self.rscs[r].now.places.clone(),
        }
    }

    /// Returns whether the node can be fenced.
    pub(crate) fn can_fence(&self, n: NodeIx) -> bool {
        if let NodeKind::Guest { container, .. } = self.nodes[n].kind {
            // A guest is fenced by stopping the resource that it runs inside.
            let hosts = &self.rscs[container].active;
            return hosts.iter().all(|a| self.nodes[a.node].online || self.can_fence(a.node));
        }
        self.props.fencing
            && self.props.fence_device
            && (self.quorate || self.props.no_quorum == NoQuorum::Ignore || self.nodes[n].online)
    }

    /// Marks the node for fencing. A guest is fenced by the recovery of the resource that it runs
    /// inside.
    pub(crate) fn fence_node(&mut self, n: NodeIx, why: &str) {
        match self.nodes[n].kind {
            NodeKind::Guest { container, .. } => {
                if self.rscs[container].now.failed || !self.managed(container) {
                    return;
                }
                // The node stays usable, because resources can run there again right after the
                // recovery.
                self.nodes[n].reset = true;
                self.fail(container);
                let text = format!("recovered instead of fencing {}: {why}", self.nodes[n].name);
                self.because(container, None, "failed", text);
            }
            NodeKind::Remote { connection } => {
                if self.managed(connection) {
                    self.nodes[n].reset = true;
                }
                self.nodes[n].clean = false;
                self.nodes[n].fence.get_or_insert_with(|| why.to_owned());
            }
            NodeKind::Cluster => {
                self.nodes[n].clean = false;
                self.nodes[n].fence.get_or_insert_with(|| why.to_owned());
            }
        }
    }

    /// Marks it for recovery.
    pub(crate) fn fail(&mut self, r: RscIx) {
        self.rscs[r].now.failed = true;
        for seen in &mut self.rscs[r].active {
            seen.failed = true;
        }
    }

    fn counted(&self, r: RscIx, n: NodeIx) -> Count {
        let Some(failures) = self.failures.get(n) else { return Count::default() };
        let id = self.key(r);
        let found = if self.unique(r) || self.rscs[r].clone.is_none() {
            failures.exact.get(&id)
        } else {
            failures.alike.get(self.rscs[r].id)
        };
        found.copied().unwrap_or_default()
    }

    /// Returns its fail count on the node.
    pub(crate) fn fail_count(&self, r: RscIx, n: NodeIx) -> u32 {
        self.counted(r, n).count
    }

    /// Returns its fail count on the node, or 0 when the failures have expired.
    pub(crate) fn fresh_fail_count(&self, r: RscIx, n: NodeIx, now_ms: u64) -> u32 {
        let Count { count, last_ms } = self.counted(r, n);
        let timeout = self.rscs[r].meta.failure_timeout_ms;
        let old = timeout > 0 && last_ms > 0 && now_ms > last_ms.saturating_add(timeout);
        if old { 0 } else { count }
    }

    /// Ends the expiry of its failures if one with `on-fail=block` is recorded: `record`, or else
    /// any on the node.
    pub(crate) fn keep_blocking(&mut self, r: RscIx, n: NodeIx, record: Option<&OpRecord>) {
        let rsc = &self.rscs[r];
        let Some(prim) = rsc.prim else { return };
        if rsc.meta.failure_timeout_ms == 0 || self.fail_count(r, n) == 0 {
            return;
        }
        let latest = format!("{}_last_failure_0", rsc.id);
        let blocks = |o: &OpRecord| {
            let usual = || o.id == format!("{}_{}_{}", rsc.id, o.op, o.interval_ms);
            let failed = o.id == latest || (o.expected_rc != Some(o.rc) && usual());
            failed
                && prim.ops.iter().any(|op| {
                    op.attrs.get("on-fail") == Some("block")
                        && op.name == o.op
                        && op.interval_ms() == o.interval_ms
                })
        };
        let told = rsc.now.records.iter().filter(|told| told.node == n && told.id == rsc.id);
        let found = match record {
            Some(record) => blocks(record),
            None => told.flat_map(|told| told.ops.iter()).any(|o| blocks(o)),
        };
        if found {
            self.rscs[r].meta.failure_timeout_ms = 0;
        }
    }

    /// Binds resources to a node that is shut down (`shutdown-lock`).
    pub(crate) fn shutdown_locks(&mut self) {
        if self.props.shutdown_lock_ms.is_none() {
            return;
        }
        for r in 0..self.rscs.len() {
            let rsc = &self.rscs[r];
            let device = rsc.agent.is_some_and(|a| a.class == "stonith");
            let single = matches!(rsc.kind, Kind::Primitive) && rsc.clone.is_none();
            let remote = rsc.connection_of.is_some() && rsc.container.is_none();
            if !single || device || remote {
                continue;
            }
            let lock = match (rsc.now.lock, rsc.active.as_slice()) {
                (Some(lock), []) => Some(lock),
                (Some(lock), _) => {
                    // It was started on another node in spite of the lock.
                    self.forgets.push((r, lock));
                    None
                }
                (None, [one]) => {
                    let node = &self.nodes[one.node];
                    (node.leaving && node.clean).then_some(one.node)
                }
                (None, _) => None,
            };
            self.rscs[r].now.lock = lock;
            let Some(lock) = lock else { continue };
            let home = self.nodes[lock].name;
            for n in (0..self.nodes.len()).filter(|n| *n != lock) {
                let text = format!("it waits for {home}, which was shut down (shutdown-lock)");
                self.ban(r, Some(n), "shutdown-lock", text);
            }
        }
    }

    /// Bans resources from nodes where they reached `migration-threshold`. Failures of resources
    /// inside a container count for the container too.
    pub(crate) fn thresholds(&mut self, now_ms: u64) {
        for r in 0..self.rscs.len() {
            let rsc = &self.rscs[r];
            let limit = rsc.meta.migration_threshold;
            if !matches!(rsc.kind, Kind::Primitive) || limit == 0 || rsc.now.failures_ignored {
                continue;
            }
            for n in 0..self.nodes.len() {
                self.keep_blocking(r, n, None);
                let inner = self.rscs[r].fillers.iter().filter(|_| !self.bundled(r));
                let inner: u32 = inner.map(|f| self.fresh_fail_count(*f, n, now_ms)).sum();
                let count = self.fresh_fail_count(r, n, now_ms).saturating_add(inner);
                if count == 0 || count < limit || self.clears.contains(&(r, n)) {
                    continue;
                }
                let text = format!("fail count {count} has reached migration-threshold {limit}");
                let collective = self.collective(r);
                self.ban(collective, Some(n), "migration-threshold", text);
            }
        }
    }
}

/// Returns whether it is shown as active. Resources on a node that is known to be off have
/// ended with it.
pub(crate) fn alive(model: &Model<'_>, r: RscIx) -> bool {
    let mut at = model.rscs[r].active.iter().map(|a| &model.nodes[a.node]);
    at.any(|n| n.online || !n.clean || !model.managed(r))
}
