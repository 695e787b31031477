//! Watchdog fencing (ADR-0013): when this node feeds its watchdog, what it promises the others
//! about it, which lost nodes count as reset by theirs, and when this node must fence itself.
//!
//! The promise is a transient attribute in the log: the time in milliseconds within which the node
//! is reset once the leader no longer hears it. While the promise is in the log, the node feeds its
//! watchdog only during its lease. The lease lasts as long as the node has dated evidence that the
//! leader considers it alive.

use super::{Controller, Effect, Mode};
use crm_core::fencing::{Kind, watchdog_timeout_ms};
use crm_core::store::Command;
use crm_quorum::mode::Running;
use std::collections::{BTreeMap, BTreeSet};

/// Transient attribute of a node whose watchdog others may rely on: the longest time until the node
/// is reset, in milliseconds.
pub const PROMISE: &str = "#watchdog";
/// Transient attribute that orders a node to let its watchdog fire. The value is the reason.
pub const CONDEMNED: &str = "#condemned";

/// How often this node checks the others while it waits for a watchdog to fire, in milliseconds.
const LOOK_MS: u64 = 1_000;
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
pub(super) struct Guard {
    /// Set while the watchdog is armed: the longest time from the end of the lease until the node
    /// is reset, in milliseconds.
    armed_ms: Option<u64>,
    /// The reason why this node must fence itself. This cannot be undone.
    doomed: Option<String>,
    /// Nodes that were ordered to let their watchdog fire, each with its session.
    condemned: BTreeMap<String, u64>,
    /// At the last check, this node was waiting for another node's watchdog to fire.
    watching: bool,
    /// Until then this node relies on no watchdog.
    blind_until_ms: u64,
}

impl Controller {
    /// Records whether this node's watchdog is armed.
    pub(super) fn watchdog_told(&mut self, reset_ms: Option<u64>) {
        self.guard.armed_ms = reset_ms;
        self.reread_fencing();
    }

    /// Returns what to do with the watchdog. `lease`: the leader considers this node alive, by
    /// evidence younger than the dead interval.
    #[must_use]
    pub fn feeding(&self, lease: bool) -> Feed {
        if self.guard.doomed.is_some() {
            return Feed::Starve;
        }
        // Until the log has this session, an older promise of this node may be in force, and the
        // reason for it may not be known here.
        let known =
            self.leadership.quorate && self.published && self.synced(&self.me, self.session);
        match self.guard.armed_ms {
            None if known && lease => Feed::Feed,
            None => Feed::Leave,
            Some(_) if lease || !self.bound() => Feed::Feed,
            Some(_) => Feed::Starve,
        }
    }

    /// Returns how long after the end of its lease this node's watchdog has fired, or 0 if it is
    /// not armed.
    pub(super) fn hardware_ms(&self) -> u64 {
        self.guard.armed_ms.unwrap_or(0)
    }

    /// Returns the command that withdraws the promise, for a daemon that is about to end.
    /// Afterwards it may disarm the watchdog even if resources run here. `None`: the others do not
    /// rely on the watchdog.
    #[must_use]
    pub fn disarming(&self) -> Option<Command> {
        let attrs = vec![(PROMISE.to_owned(), None)];
        let (node, session) = (self.me.clone(), Some(self.session));
        self.bound().then_some(Command::SetAttrs { node, session, attrs })
    }

    /// Checks whether others rely on this node's watchdog, or may do so.
    fn bound(&self) -> bool {
        self.relied_on()
            || self.own.status.attrs.contains_key(PROMISE)
            || self.promise_of(&self.me).is_some()
    }

    /// Checks whether the cluster uses watchdogs for fencing. Two nodes do not, because each would
    /// wait for the other's reset.
    fn relied_on(&self) -> bool {
        self.state.members.len() > 2 && watchdog_timeout_ms(&self.state.cib, 1).is_some()
    }

    /// Returns the promise of a node, as the log has it.
    fn promise_of(&self, node: &str) -> Option<u64> {
        self.state.status.nodes.get(node)?.attrs.get(PROMISE)?.parse().ok()
    }

    /// Returns the nodes whose watchdog fires within `stonith-watchdog-timeout` once they are lost.
    pub(super) fn relied_upon(&self) -> BTreeSet<String> {
        let within = watchdog_timeout_ms(&self.state.cib, self.hardware_ms());
        let Some(within) = within.filter(|_| self.relied_on()) else { return BTreeSet::new() };
        let in_time = |node: &&String| self.promise_of(node).is_some_and(|ms| ms <= within);
        self.state.members.keys().filter(in_time).cloned().collect()
    }

    /// Returns those of these nodes that are lost. Only a leader can rely on this, because a lost
    /// node cannot have another leader.
    pub(super) fn starving(&self) -> BTreeSet<String> {
        if self.mode() != Mode::Leader || self.now_ms < self.guard.blind_until_ms {
            return BTreeSet::new();
        }
        self.relied_upon().into_iter().filter(|node| !self.alive(node)).collect()
    }

    /// Detects that this node was paused: a check was due, but none happened for `gap_ms`.
    pub(super) const fn looked_after(&mut self, now_ms: u64, gap_ms: u64) {
        if self.guard.watching && gap_ms > STALLED_MS {
            self.guard.blind_until_ms = now_ms + NEWS_MS;
        }
    }

    /// Returns when the next check is due.
    pub(super) fn look_due(&self) -> Option<u64> {
        self.guard.watching.then(|| self.now_ms + LOOK_MS)
    }

    /// Makes or withdraws the promise, orders others to let their watchdog fire, and fences this
    /// node if it must.
    pub(super) fn settle_watchdog(&mut self) {
        if self.guard.doomed.is_none() {
            let promise = self.guard.armed_ms.filter(|_| self.relied_on());
            self.set_attr(PROMISE, promise.map(|ms| ms.to_string()));
        }
        self.condemn();
        self.guard.watching = !self.starving().is_empty();
        let own = self.state.status.nodes.get(&self.me).filter(|s| s.session == self.session);
        let asked = own.and_then(|status| status.attrs.get(CONDEMNED)).cloned();
        if let Some(why) = asked {
            self.go(format!("the cluster wants it fenced: {why}"));
        }
        let policy = self.state.cib.properties.get("no-quorum-policy");
        let decision = self.decider.decision();
        let lost = decision.mode == Mode::NoQuorum && decision.running == Running::Policy
            || self.decider.outvoted_for_good(self.now_ms);
        if lost && !self.witness && matches!(policy, Some("suicide" | "fence")) {
            self.go("the quorum is lost, and no-quorum-policy=suicide".to_owned());
        }
    }

    fn go(&mut self, why: String) {
        if self.guard.doomed.is_none() {
            self.guard.doomed = Some(why.clone());
            self.effects.push_back(Effect::Suicide { why });
        }
    }

    /// Orders nodes that are alive, but that the plan wants fenced, to let their watchdog fire.
    /// This is done only when no other device is configured, and only if the node's promise is in
    /// the log: otherwise the order would have no effect.
    fn condemn(&mut self) {
        let wanted = self.wanted_fenced();
        if self.mode() != Mode::Leader
            || wanted.is_empty()
            || self.fences_devices().any(|device| device.kind != Kind::Watchdog)
        {
            return;
        }
        let relied_upon = self.relied_upon();
        for (node, session, why) in wanted {
            if self.online(&node)
                && relied_upon.contains(&node)
                && self.guard.condemned.insert(node.clone(), session) != Some(session)
            {
                let attrs = vec![(CONDEMNED.to_owned(), Some(why))];
                self.propose(Command::SetAttrs { node, session: Some(session), attrs });
            }
        }
    }
}
