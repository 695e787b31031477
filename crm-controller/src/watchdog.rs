//! Watchdog fencing (ADR-0013): when this node feeds its watchdog, what it promises the others
//! about it, which lost nodes count as reset by theirs, and when this node must fence itself.
//!
//! # What always holds
//!
//! The promise is a transient attribute in the log: the time in milliseconds within which the node
//! is reset once the leader no longer hears it. While the promise is in the log, the node feeds its
//! watchdog only during its lease. The lease lasts as long as the node has dated evidence that the
//! leader considers it alive.
//!
//! Only a leader counts a lost node as reset, and not just after it was paused itself. A node that
//! has decided to fence itself never feeds its watchdog again.

use crate::cluster::Cluster;
use crate::event::Effect;
use crate::executor::Executor;
use crate::local_node::LocalNode;
use crate::losses::Wanted;
use crate::outbox::Outbox;
use crm_core::fencing::watchdog_timeout_ms;
use crm_core::store::Command;
use crm_quorum::mode::{Mode, Running};
use std::collections::{BTreeMap, BTreeSet};

/// Transient attribute of a node whose watchdog others may rely on: the longest time until the node
/// is reset, in milliseconds.
pub const PROMISE: &str = "#watchdog";
/// Transient attribute that orders a node to let its watchdog fire. The value is the reason.
pub const CONDEMNED: &str = "#condemned";

/// How often this node checks the others while it waits for a watchdog to fire, in milliseconds.
const CHECK_MS: u64 = 1_000;
/// After this time without a check, this node counts as paused, in milliseconds. Meanwhile a lost
/// node may have come back and been lost again, and another node may lead.
const STALLED_MS: u64 = 3_000;
/// Time for current information to arrive after such a pause, in milliseconds.
const NEWS_MS: u64 = 2_000;

/// What to do with this node's watchdog now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Feed {
    /// Do not touch it: it is not known yet what the others rely on. A watchdog that an earlier
    /// daemon armed runs on.
    Leave,
    /// Arm it, if it is not armed, and feed it.
    Feed,
    /// Do not feed it: the node is reset, unless the lease is renewed in time.
    Starve,
}

/// The state of this node's watchdog, and of orders to others.
#[derive(Debug, Default)]
pub(crate) struct Watchdog {
    /// Set while the watchdog is armed: the longest time from the end of the lease until the node
    /// is reset, in milliseconds.
    armed_ms: Option<u64>,
    /// The reason why this node must fence itself. This cannot be undone.
    suicide: Option<String>,
    /// Nodes that were ordered to let their watchdog fire, each with its session.
    condemned: BTreeMap<String, u64>,
    /// At the last check, this node was waiting for another node's watchdog to fire.
    watching: bool,
    /// Until then this node relies on no watchdog.
    blind_until_ms: u64,
}

impl Watchdog {
    /// Records whether this node's watchdog is armed.
    pub(crate) const fn set_armed(&mut self, reset_ms: Option<u64>) {
        self.armed_ms = reset_ms;
    }

    /// Returns what to do with the watchdog. `lease`: the leader considers this node alive, by
    /// evidence younger than the dead interval.
    pub(crate) fn feeding(&self, cluster: &Cluster, lease: bool) -> Feed {
        let me = &cluster.me;
        if self.suicide.is_some() {
            return Feed::Starve;
        }
        // Until the log has this session, an older promise of this node may be in force, and the
        // reason for it may not be known here.
        let known = me.is_caught_up();
        match self.armed_ms {
            None if known && lease => Feed::Feed,
            None => Feed::Leave,
            Some(_) if lease || !is_bound(cluster) => Feed::Feed,
            Some(_) => Feed::Starve,
        }
    }

    /// Returns how long after the end of its lease this node's watchdog has fired, or 0 if it is
    /// not armed.
    pub(crate) fn hardware_ms(&self) -> u64 {
        self.armed_ms.unwrap_or(0)
    }

    /// Returns the nodes whose watchdog fires within `stonith-watchdog-timeout` once they are lost.
    pub(crate) fn relied_upon(&self, me: &LocalNode) -> BTreeSet<String> {
        let within = watchdog_timeout_ms(&me.state().cib, self.hardware_ms());
        let Some(within) = within.filter(|_| uses_watchdogs(me)) else { return BTreeSet::new() };
        let in_time = |node: &&String| promise_of(me, node).is_some_and(|ms| ms <= within);
        me.state().members.keys().filter(in_time).cloned().collect()
    }

    /// Returns those of these nodes that are lost. Only a leader can rely on this, because a lost
    /// node cannot have another leader.
    pub(crate) fn starving(&self, cluster: &Cluster) -> BTreeSet<String> {
        let me = &cluster.me;
        if me.mode() != Mode::Leader || me.now_ms() < self.blind_until_ms {
            return BTreeSet::new();
        }
        self.relied_upon(me).into_iter().filter(|node| !cluster.alive(node)).collect()
    }

    /// Detects that this node was paused: a check was due, but none happened for `gap_ms`.
    pub(crate) const fn note_gap(&mut self, now_ms: u64, gap_ms: u64) {
        if self.watching && gap_ms > STALLED_MS {
            self.blind_until_ms = now_ms + NEWS_MS;
        }
    }

    /// Returns when the next check is due.
    pub(crate) fn deadline(&self, now_ms: u64) -> Option<u64> {
        self.watching.then(|| now_ms + CHECK_MS)
    }

    /// Makes or withdraws the promise of this node.
    pub(crate) fn promise(&self, me: &LocalNode, executor: &mut Executor, out: &mut Outbox) {
        if self.suicide.is_none() {
            let promise = self.armed_ms.filter(|_| uses_watchdogs(me));
            executor.set_attr(me, PROMISE, promise.map(|ms| ms.to_string()), out);
        }
    }

    /// Orders nodes that are alive, but that the plan wants fenced, to let their watchdog fire.
    /// This is done only if the node's promise is in the log: otherwise the order would have no
    /// effect.
    pub(crate) fn condemn(&mut self, cluster: &Cluster, out: &mut Outbox) {
        let wanted = cluster.losses.wanted();
        if cluster.me.mode() != Mode::Leader || wanted.is_empty() {
            return;
        }
        let relied_upon = self.relied_upon(&cluster.me);
        for (node, Wanted { session, why }) in wanted {
            if cluster.online(node)
                && relied_upon.contains(node)
                && self.condemned.insert(node.clone(), *session) != Some(*session)
            {
                let attrs = vec![(CONDEMNED.to_owned(), Some(why.clone()))];
                out.propose(Command::SetAttrs {
                    node: node.clone(),
                    session: Some(*session),
                    attrs,
                });
            }
        }
    }

    /// Notes whether this node waits for another one's watchdog, and fences this node if it must.
    pub(crate) fn settle(&mut self, cluster: &Cluster, out: &mut Outbox) {
        let me = &cluster.me;
        self.watching = !self.starving(cluster).is_empty();
        let own = me.state().status.nodes.get(me.name()).filter(|s| s.session == me.session());
        let asked = own.and_then(|status| status.attrs.get(CONDEMNED)).cloned();
        if let Some(why) = asked {
            self.fence_self(format!("the cluster wants it fenced: {why}"), out);
        }
        let policy = me.state().cib.properties.get("no-quorum-policy");
        let decision = me.decision();
        let lost = decision.mode == Mode::NoQuorum && decision.running == Running::Policy
            || me.decider().outvoted_for_good(me.now_ms());
        if lost && !me.witness() && matches!(policy, Some("suicide" | "fence")) {
            self.fence_self("the quorum is lost, and no-quorum-policy=suicide".to_owned(), out);
        }
    }

    fn fence_self(&mut self, why: String, out: &mut Outbox) {
        if self.suicide.is_none() {
            self.suicide = Some(why.clone());
            out.push(Effect::Suicide { why });
        }
    }
}

/// Returns the command that withdraws the promise, if others may rely on it.
pub(crate) fn withdrawal(cluster: &Cluster) -> Option<Command> {
    let attrs = vec![(PROMISE.to_owned(), None)];
    let (node, session) = (cluster.me.name().clone(), Some(cluster.me.session()));
    is_bound(cluster).then_some(Command::SetAttrs { node, session, attrs })
}

/// Checks whether others rely on this node's watchdog, or may do so.
fn is_bound(cluster: &Cluster) -> bool {
    let me = &cluster.me;
    uses_watchdogs(me)
        || cluster.executor.status().attrs.contains_key(PROMISE)
        || promise_of(me, me.name()).is_some()
}

/// Checks whether the cluster uses watchdogs for fencing. Two nodes do not, because each would
/// wait for the other's reset.
fn uses_watchdogs(me: &LocalNode) -> bool {
    me.state().members.len() > 2 && watchdog_timeout_ms(&me.state().cib, 1).is_some()
}

/// Returns the promise of a node, as the log has it.
fn promise_of(me: &LocalNode, node: &str) -> Option<u64> {
    me.state().status.nodes.get(node)?.attrs.get(PROMISE)?.parse().ok()
}
