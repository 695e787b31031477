//! Runs transitions: makes a plan when this node may, sends its orders, collects the results, and
//! plans again.

use super::{Controller, Effect, Mode, RECHECK_MS, RETRY_MS};
use crm_core::cib::volume_of;
use crm_core::status::{Status, Token};
use crm_core::store::State;
use crm_policy::plan::{Action, ActionId, ActionKind, NodeView, Plan};
use crm_policy::transition::{self, Limits, Transition};
use crm_quorum::mode::Decision;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The input of a plan, as far as a change of it makes the plan wrong.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Basis {
    decision: Decision,
    disarmed: bool,
    version: u64,
    tickets: BTreeMap<String, crm_core::status::Ticket>,
    nodes: BTreeMap<String, NodeView>,
    failures: Vec<(String, String, u32)>,
    /// The nodes and resources with a history, sorted.
    known: Vec<(String, String)>,
}

#[derive(Debug)]
struct Active {
    id: (u64, u64),
    transition: Transition,
    plan: Plan,
    basis: Basis,
    fed: BTreeSet<ActionId>,
    /// The promotions of volumes on other nodes, each with its volume and node.
    promotions: Vec<(ActionId, String, String)>,
    aborted: bool,
}

/// The planning state of a controller.
#[derive(Debug, Default)]
pub(super) struct Lead {
    active: Option<Active>,
    number: u64,
    not_before_ms: u64,
    answers: Vec<(Token, bool)>,
    mode_changed: bool,
    planned_from: Option<(Basis, Status)>,
    recheck_ms: u64,
}

impl Lead {
    pub(super) const fn running(&self) -> bool {
        self.active.is_some()
    }

    /// Checks that the last plan had nothing to do.
    pub(super) const fn at_rest(&self) -> bool {
        self.planned_from.is_some()
    }

    pub(super) fn deadline(&self) -> Option<u64> {
        match &self.active {
            Some(active) => active.transition.deadline(),
            None if self.not_before_ms > 0 => Some(self.not_before_ms),
            None => self.planned_from.as_ref().map(|_| self.recheck_ms),
        }
    }

    pub(super) fn order_answered(&mut self, token: Token, accepted: bool) {
        self.answers.push((token, accepted));
    }

    /// Records that an accepted order cannot be carried out after all.
    pub(super) fn refused_late(&mut self, token: Token, _why: &str) {
        self.answers.push((token, false));
    }

    pub(super) const fn mode_changed(&mut self) {
        self.mode_changed = true;
    }
}

impl Controller {
    /// Continues the current transition, or makes the next plan.
    pub(super) fn drive(&mut self) {
        if std::mem::take(&mut self.lead.mode_changed) {
            // Running orders still report through the log. The next plan starts from the known
            // state.
            self.lead.active = None;
            self.lead.planned_from = None;
        }
        let plans = match self.mode() {
            Mode::Leader => true,
            // These plans are about this node alone, and a witness runs nothing.
            Mode::Alone | Mode::NoQuorum => !self.witness,
            Mode::Follower | Mode::Joining => false,
        };
        if !plans {
            return;
        }
        self.feed();
        if self.pump() {
            self.replan();
        }
    }

    fn basis(&self, state: &State) -> Basis {
        let remotes = self.remote_nodes();
        let names = state.cib.nodes.iter().map(|n| &n.name).chain(&remotes);
        let nodes = names.map(|name| (name.clone(), self.node_view(name))).collect();
        let mut failures = Vec::new();
        let mut known = Vec::new();
        for (node, status) in &state.status.nodes {
            for (resource, history) in &status.resources {
                if history.fail_count > 0 {
                    failures.push((node.clone(), resource.clone(), history.fail_count));
                }
                known.push((node.clone(), resource.clone()));
            }
        }
        let disarmed = self.disarmed().is_some();
        let (decision, version) = (self.decider.decision(), state.version);
        Basis {
            decision,
            disarmed,
            version,
            tickets: state.status.tickets.clone(),
            nodes,
            failures,
            known,
        }
    }

    /// Passes results and changes to the current transition.
    fn feed(&mut self) {
        let answers = std::mem::take(&mut self.lead.answers);
        if self.lead.active.is_none() {
            return;
        }
        let state = self.results();
        let basis = self.basis(&state);
        let now_ms = self.now_ms;
        let Some(active) = &mut self.lead.active else { return };
        for (token, accepted) in answers {
            if (token.term, token.plan) == active.id && !accepted {
                let action = ActionId(token.action);
                active.transition.handle(now_ms, transition::Event::Refused { action });
            }
        }
        for status in state.status.nodes.values() {
            if (status.done.term, status.done.plan) != active.id {
                continue;
            }
            for (action, ok) in &status.done.actions {
                let action = ActionId(*action);
                if active.fed.insert(action) {
                    active.transition.handle(now_ms, transition::Event::Done { action, ok: *ok });
                }
            }
        }
        // Such a node drops a promotion that it has held back, and reports no result for it.
        for (action, volume, node) in &active.promotions {
            if !state.up_to_date(volume).contains(node) {
                active.transition.handle(now_ms, transition::Event::Refused { action: *action });
            }
        }
        for (node, view) in &basis.nodes {
            if !view.online && active.basis.nodes.get(node).is_some_and(|v| v.online) {
                let node = node.clone();
                active.transition.handle(now_ms, transition::Event::NodeLost { node });
            }
        }
        if !active.aborted && active.basis.outdated_by(&basis) {
            active.aborted = true;
            active.transition.handle(now_ms, transition::Event::Abort);
        }
        active.transition.handle(now_ms, transition::Event::Tick);
    }

    /// Sends the orders that are ready. Returns true when no transition is running, or none any
    /// more.
    fn pump(&mut self) -> bool {
        let mut orders = Vec::new();
        let mut ended = None;
        let Some(active) = &mut self.lead.active else { return true };
        while let Some(effect) = active.transition.poll() {
            match effect {
                transition::Effect::Run { action, kind } => orders.push((action, kind)),
                transition::Effect::Finished(how) => ended = Some(how),
            }
        }
        let (term, plan) = active.id;
        let state = if orders.is_empty() { Arc::clone(&self.state) } else { self.results() };
        let nodes = &state.status.nodes;
        for (action, work) in orders {
            let node = match &work {
                ActionKind::Op(spec) => spec.node.clone(),
                ActionKind::CancelMonitor { node, .. } => node.clone(),
                ActionKind::Cluster(_) | ActionKind::Pseudo { .. } => continue,
            };
            let link = nodes.get(&node).and_then(|status| status.link.as_ref());
            let node = link.map_or(node, |link| link.member.clone());
            let session = nodes.get(&node).map_or(0, |status| status.session);
            let token = Token { term, plan, action: action.0 };
            self.effects.push_back(Effect::Order { node, session, token, work });
        }
        let Some(how) = ended else { return false };
        self.lead.active = None;
        if how == transition::End::Failed {
            self.lead.not_before_ms = self.now_ms + RETRY_MS;
        }
        true
    }

    fn replan(&mut self) {
        if self.now_ms < self.lead.not_before_ms {
            return;
        }
        self.lead.not_before_ms = 0;
        let state = self.local_state();
        let (basis, seen) = (self.basis(&state), state.status);
        let unchanged = |from: &(Basis, Status)| from.0 == basis && from.1 == seen;
        if self.lead.planned_from.as_ref().is_some_and(unchanged)
            && self.now_ms < self.lead.recheck_ms
        {
            return; // nothing has changed since a plan that had nothing to do
        }
        let facts = crm_core::xml::Facts {
            status: None,
            coordinator: None,
            now_ms: self.wall_ms,
            utc_offset_s: self.utc_offset_s,
        };
        let histories = seen.nodes.values().flat_map(|node| node.resources.values());
        let pauses = histories.filter_map(|history| history.pause_left_ms(self.wall_ms));
        let changes = pauses.chain(self.state.cib.next_change_ms(facts));
        self.lead.recheck_ms = self.now_ms + changes.fold(RECHECK_MS, u64::min);
        let plan = self.make_plan();
        if self.vacate(&plan.vacated) {
            self.note_gone();
            self.lead.planned_from = None;
            return self.replan();
        }
        self.plan_wants(&plan.fences);
        if plan.is_empty() {
            self.lead.planned_from = Some((basis, seen));
            return;
        }
        self.lead.planned_from = None;
        self.lead.number = self.newest_number().max(self.lead.number) + 1;
        let id = (self.term(), self.lead.number);
        let limits = Limits::of(&self.state.cib);
        let transition = Transition::new(plan.clone(), id, limits);
        let (fed, promotions) = (BTreeSet::new(), self.promotions(&plan));
        self.lead.active =
            Some(Active { id, transition, plan, basis, fed, promotions, aborted: false });
        self.feed();
        if self.pump() && self.lead.not_before_ms == 0 {
            // It ended at once, with pseudo actions only: pause, to avoid a busy loop.
            self.lead.not_before_ms = self.now_ms + RETRY_MS;
        }
    }

    fn promotions(&self, plan: &Plan) -> Vec<(ActionId, String, String)> {
        let promotion = |(at, action): (u32, &Action)| {
            let ActionKind::Op(spec) = &action.kind else { return None };
            if spec.op != "promote" || spec.node == self.me {
                return None;
            }
            let volume = volume_of(&spec.agent, |name| spec.params.get(name).map(String::as_str))?;
            self.state.volumes.get(volume)?;
            Some((ActionId(at), volume.to_owned(), spec.node.clone()))
        };
        (0..).zip(&plan.actions).filter_map(promotion).collect()
    }

    /// Returns the term for new plans. When consensus has failed, raft may report no term, but this
    /// node takes no orders with a term older than its newest one.
    fn term(&self) -> u64 {
        self.leadership.term.max(self.own.newest_term())
    }

    /// Returns the highest plan number of this term that any node has worked on. A node that
    /// continues alone keeps the term, so its plan numbers must not repeat those of the lost
    /// leader.
    fn newest_number(&self) -> u64 {
        let term = self.term();
        let own = self.own.newest_plan(term);
        let nodes = self.local_state().status.nodes.into_values();
        let done = nodes.filter(|n| n.done.term == term).map(|n| n.done.plan);
        done.max().unwrap_or(0).max(own)
    }

    /// Returns the term and number of the plan that is being executed, if any.
    #[must_use]
    pub fn active_plan_id(&self) -> Option<(u64, u64)> {
        self.lead.active.as_ref().map(|active| active.id)
    }

    /// Returns the plan that is being executed, if any.
    #[must_use]
    pub fn active_plan(&self) -> Option<&Plan> {
        self.lead.active.as_ref().map(|a| &a.plan)
    }
}

impl Basis {
    /// Checks for changes that the plan did not expect. Changes that the plan itself causes (a
    /// resource that becomes known) are expected.
    fn outdated_by(&self, now: &Self) -> bool {
        self.decision != now.decision
            || self.disarmed != now.disarmed
            || self.version != now.version
            || self.tickets != now.tickets
            || self.nodes != now.nodes
            || self.failures != now.failures
            || self.known.iter().any(|k| now.known.binary_search(k).is_err())
    }
}
