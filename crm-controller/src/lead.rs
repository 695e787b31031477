//! Runs transitions: makes a plan when this node may, sends its orders, collects the results, and
//! plans again.
//!
//! # What always holds
//!
//! 1. **At most one transition runs.** When its [`Basis`] changes, it is aborted, and the next plan
//!    is made only when it has ended. A change of mode drops it at once.
//! 2. **Term and number of the plans only grow**, also when this node takes over from a lost
//!    leader. The executors refuse the orders of older plans.
//! 3. **Results come from the status, not from the answers to orders.** So a result counts once,
//!    and the next leader sees the same ones.
//! 4. **No role changes beside a change that this node does not know of** (`barrier.rs`). Only a
//!    node without a quorum does not wait, because the others may take over from it.

use crate::barrier::{Barriers, is_barrier};
use crate::cluster::Cluster;
use crate::event::Effect;
use crate::local_node::LocalNode;
use crate::outbox::Outbox;
use crate::view::View;
use crm_core::cib::volume_of;
use crm_core::status::{Done, NodeStatus, Status, Token};
use crm_core::store::State;
use crm_policy::plan::{Action, ActionId, ActionKind, NodeView, Plan};
use crm_policy::transition::{self, Limits, Transition};
use crm_quorum::mode::{Decision, Mode};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Pause after a transition that failed or was refused, in milliseconds.
pub const RETRY_MS: u64 = 250;

/// Longest time between two plans when nothing has changed, in milliseconds. Time alone can change
/// a plan, because failures expire.
pub const RECHECK_MS: u64 = 15_000;

/// The input of a plan, as far as a change of it makes the plan wrong. The histories of resources
/// are compared apart from it ([`surprises`]).
#[derive(Debug, Clone, PartialEq, Eq)]
struct Basis {
    decision: Decision,
    disarmed: bool,
    version: u64,
    tickets: BTreeMap<String, crm_core::status::Ticket>,
    nodes: BTreeMap<String, NodeView>,
}

#[derive(Debug)]
struct Active {
    id: (u64, u64),
    transition: Transition,
    plan: Plan,
    basis: Basis,
    /// The status that the plan was made from.
    planned: Status,
    /// The state whose results the transition has got.
    seen: Option<Arc<State>>,
    /// The actions whose orders were sent.
    sent: BTreeSet<ActionId>,
    /// The actions whose results the transition has got.
    fed: BTreeSet<ActionId>,
    /// The promotions of volumes on other nodes, each with its volume and node.
    promotions: Vec<(ActionId, String, String)>,
    aborted: bool,
}

/// A new plan whose transition has not begun.
#[derive(Debug)]
pub(crate) struct Draft {
    plan: Plan,
    basis: Basis,
    status: Status,
}

impl Draft {
    pub(crate) const fn plan(&self) -> &Plan {
        &self.plan
    }
}

/// The planning state of a controller.
#[derive(Debug, Default)]
pub(crate) struct Lead {
    active: Option<Active>,
    barriers: Barriers,
    /// Number of the last plan.
    number: u64,
    /// No plan is made before this time; 0 if there is no such pause.
    not_before_ms: u64,
    answers: Vec<(Token, bool)>,
    mode_changed: bool,
    /// The input of the last plan, if that had nothing to do.
    planned_from: Option<(Basis, Status)>,
    recheck_ms: u64,
}

impl Lead {
    pub(crate) const fn running(&self) -> bool {
        self.active.is_some()
    }

    /// Checks that the last plan had nothing to do.
    pub(crate) const fn at_rest(&self) -> bool {
        self.planned_from.is_some()
    }

    pub(crate) fn deadline(&self) -> Option<u64> {
        match &self.active {
            Some(active) => active.transition.deadline(),
            None if self.not_before_ms > 0 => Some(self.not_before_ms),
            None => self.planned_from.as_ref().map(|_| self.recheck_ms),
        }
    }

    /// Notes the answer to an order. One that was accepted may still be refused later.
    pub(crate) fn order_answered(&mut self, token: Token, accepted: bool) {
        self.answers.push((token, accepted));
    }

    pub(crate) const fn mode_changed(&mut self) {
        self.mode_changed = true;
    }

    /// Continues the current transition. Returns true when the next plan may be made.
    pub(crate) fn advance(&mut self, view: View<'_>, out: &mut Outbox) -> bool {
        let me = &view.cluster.me;
        if std::mem::take(&mut self.mode_changed) {
            // Running orders still report through the log. The next barriers wait for them.
            self.active = None;
            self.barriers = Barriers::default();
            self.planned_from = None;
        }
        let plans = match me.mode() {
            Mode::Leader => true,
            // These plans are about this node alone, and a witness runs nothing.
            Mode::Alone | Mode::NoQuorum => !me.witness(),
            Mode::Follower | Mode::Joining => false,
        };
        if !plans {
            return false;
        }
        self.feed(view);
        self.pump(view, out)
    }

    /// Passes results and changes to the current transition.
    fn feed(&mut self, view: View<'_>) {
        let answers = std::mem::take(&mut self.answers);
        if self.active.is_none() {
            return;
        }
        let state = view.results();
        let basis = Basis::of(view.cluster, &state);
        let now_ms = view.cluster.me.now_ms();
        let Some(active) = &mut self.active else { return };
        for (token, accepted) in answers {
            if (token.term, token.plan) == active.id && !accepted {
                let action = ActionId(token.action);
                active.transition.handle(now_ms, transition::Event::Refused { action });
            }
        }
        let seen = active.seen.replace(Arc::clone(&state));
        let before = seen.as_ref().map_or(&active.planned, |seen| &seen.status);
        let surprised = surprises(&active.planned, before, &state.status);
        for (action, ok) in new_results(active.id, before, &state.status) {
            if active.fed.insert(action) {
                active.transition.handle(now_ms, transition::Event::Done { action, ok });
            }
        }
        // Such a node drops a promotion that it has held back, and reports no result for it.
        for (action, volume, node) in &active.promotions {
            if !state.up_to_date(volume).contains(node) {
                active.transition.handle(now_ms, transition::Event::Refused { action: *action });
            }
        }
        for (node, now) in &basis.nodes {
            if !now.online && active.basis.nodes.get(node).is_some_and(|v| v.online) {
                let node = node.clone();
                active.transition.handle(now_ms, transition::Event::NodeLost { node });
            }
        }
        if !active.aborted && (surprised || active.basis != basis) {
            active.aborted = true;
            active.transition.handle(now_ms, transition::Event::Abort);
        }
        active.transition.handle(now_ms, transition::Event::Tick);
    }

    /// Sends the orders that are ready. Returns true when no transition is running, or none any
    /// more.
    fn pump(&mut self, view: View<'_>, out: &mut Outbox) -> bool {
        let me = &view.cluster.me;
        let mut orders = Vec::new();
        let mut ended = None;
        let Some(active) = &mut self.active else { return true };
        while let Some(effect) = active.transition.poll() {
            match effect {
                transition::Effect::Run { action, kind } => orders.push((action, kind)),
                transition::Effect::Finished(how) => ended = Some(how),
            }
        }
        let (term, plan) = active.id;
        let state = if orders.is_empty() { Arc::clone(me.state()) } else { view.results() };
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
            active.sent.insert(action);
            out.push(Effect::Order { node, session, token, work });
        }
        let Some(how) = ended else { return false };
        for (id, action) in (0..).map(ActionId).zip(&active.plan.actions) {
            if active.fed.contains(&id) {
                self.barriers.reported(&action.kind, term);
            } else if active.sent.contains(&id) {
                self.barriers.given_up(&action.kind);
            }
        }
        self.active = None;
        if how == transition::End::Failed {
            self.not_before_ms = me.now_ms() + RETRY_MS;
        }
        true
    }

    /// Makes the next plan, if one is due.
    pub(crate) fn draft(&mut self, view: View<'_>) -> Option<Draft> {
        let me = &view.cluster.me;
        if me.now_ms() < self.not_before_ms {
            return None;
        }
        self.not_before_ms = 0;
        let state = view.local_state();
        let (basis, seen) = (Basis::of(view.cluster, &state), state.status);
        let unchanged = |from: &(Basis, Status)| from.0 == basis && from.1 == seen;
        if self.planned_from.as_ref().is_some_and(unchanged) && me.now_ms() < self.recheck_ms {
            return None; // nothing has changed since a plan that had nothing to do
        }
        let facts = crm_core::xml::Facts {
            status: None,
            coordinator: None,
            now_ms: me.wall_ms(),
            utc_offset_s: me.utc_offset_s(),
        };
        let histories = seen.nodes.values().flat_map(|node| node.resources.values());
        let pauses = histories.filter_map(|history| history.pause_left_ms(me.wall_ms()));
        let changes = pauses.chain(me.state().cib.next_change_ms(facts));
        self.recheck_ms = me.now_ms() + changes.fold(RECHECK_MS, u64::min);
        self.planned_from = None;
        Some(Draft { plan: view.make_plan(), basis, status: seen })
    }

    /// Begins the transition of a plan, if it has any action. If it needs barriers, these take its
    /// place: what the nodes report with them may call for another plan.
    pub(crate) fn begin(&mut self, view: View<'_>, draft: Draft, out: &mut Outbox) {
        let (me, Draft { plan, basis, status }) = (&view.cluster.me, draft);
        if plan.is_empty() {
            self.planned_from = Some((basis, status));
            return;
        }
        self.number = newest_number(view).max(self.number) + 1;
        let id = (term(view.cluster), self.number);
        let barriers = self.barriers.before(&plan, &basis.nodes, id.0);
        let plan = barriers.filter(|_| me.mode() != Mode::NoQuorum).unwrap_or(plan);
        let limits = Limits::of(&me.state().cib);
        let transition = Transition::new(plan.clone(), id, limits);
        self.active = Some(Active {
            id,
            transition,
            promotions: promotions(me, &plan),
            plan,
            basis,
            planned: status,
            seen: None,
            sent: BTreeSet::new(),
            fed: BTreeSet::new(),
            aborted: false,
        });
        self.feed(view);
        if self.pump(view, out) && self.not_before_ms == 0 {
            // It ended at once, with pseudo actions only: pause, to avoid a busy loop.
            self.not_before_ms = me.now_ms() + RETRY_MS;
        }
    }

    /// Returns the term and number of the plan that is being executed, if any. Barriers decide
    /// nothing, and do not count.
    pub(crate) fn active_plan_id(&self) -> Option<(u64, u64)> {
        let active = self.active.as_ref()?;
        (!is_barrier(&active.plan.actions.first()?.kind)).then_some(active.id)
    }

    /// Returns the plan that is being executed, if any.
    pub(crate) fn active_plan(&self) -> Option<&Plan> {
        self.active.as_ref().map(|a| &a.plan)
    }
}

/// Returns the results of the plan `id` that `before` does not have yet.
fn new_results(id: (u64, u64), before: &Status, now: &Status) -> Vec<(ActionId, bool)> {
    let of_plan = |done: &&Done| (done.term, done.plan) == id;
    let (none, mut results) = (Done::default(), Vec::new());
    for (node, status) in now.nodes.iter().filter(|(_, status)| of_plan(&&status.done)) {
        let known = before.nodes.get(node).map(|known| &known.done).filter(of_plan);
        let actions = &status.done.actions;
        let new = actions.changed_since(&known.unwrap_or(&none).actions);
        results.extend(new.filter_map(|action| Some((ActionId(*action), *actions.get(action)?))));
    }
    results
}

/// Checks whether a history has changed since `before` in a way that the plan did not expect: it
/// has another number of failures, or is gone. The plan itself causes new histories.
fn surprises(planned: &Status, before: &Status, now: &Status) -> bool {
    let none = NodeStatus::default();
    let left = before.nodes.keys().filter(|node| !now.nodes.contains_key(*node));
    now.nodes.keys().chain(left).any(|node| {
        let [planned, before, now] =
            [planned, before, now].map(|all| &all.nodes.get(node).unwrap_or(&none).resources);
        now.changed_since(before).any(|id| match (planned.get(id), now.get(id)) {
            (Some(planned), Some(now)) => planned.fail_count != now.fail_count,
            (None, Some(now)) => now.fail_count > 0,
            (planned, None) => planned.is_some(),
        })
    })
}

/// Returns the promotions of volumes on other nodes, each with its volume and node.
fn promotions(me: &LocalNode, plan: &Plan) -> Vec<(ActionId, String, String)> {
    let promotion = |(at, action): (u32, &Action)| {
        let ActionKind::Op(spec) = &action.kind else { return None };
        if spec.op != "promote" || spec.node == *me.name() {
            return None;
        }
        let volume = volume_of(&spec.agent, |name| spec.params.get(name).map(String::as_str))?;
        me.state().volumes.get(volume).filter(|_| !me.has_leases(volume))?;
        Some((ActionId(at), volume.to_owned(), spec.node.clone()))
    };
    (0..).zip(&plan.actions).filter_map(promotion).collect()
}

/// Returns the term for new plans. When consensus has failed, raft may report no term, but this
/// node takes no orders with a term older than its newest one.
fn term(cluster: &Cluster) -> u64 {
    cluster.me.leadership().term.max(cluster.executor.newest_term())
}

/// Returns the highest plan number of this term that any node has worked on. A node that
/// continues alone keeps the term, so its plan numbers must not repeat those of the lost
/// leader.
fn newest_number(view: View<'_>) -> u64 {
    let term = term(view.cluster);
    let own = view.cluster.executor.newest_plan(term);
    let nodes = view.local_state().status.nodes.into_values();
    let done = nodes.filter(|n| n.done.term == term).map(|n| n.done.plan);
    done.max().unwrap_or(0).max(own)
}

impl Basis {
    fn of(cluster: &Cluster, state: &State) -> Self {
        let me = &cluster.me;
        let remotes = me.remote_nodes();
        let names = state.cib.nodes.iter().map(|n| &n.name).chain(&remotes);
        let nodes = names.map(|name| (name.clone(), cluster.node_view(name))).collect();
        let (disarmed, tickets) = (me.disarmed().is_some(), state.status.tickets.clone());
        Self { decision: me.decision(), disarmed, version: state.version, tickets, nodes }
    }
}
