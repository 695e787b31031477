//! Nodes that show signs of life but take no part in the cluster (ADR-0032). Such a node says in
//! its heartbeats what it runs. The majority goes on without it when it runs nothing, and fences it
//! when that stays unknown for too long.
//!
//! # What always holds
//!
//! Time alone never hands over what may still run on a node that is heard. The cluster goes on
//! without such a node only if the node or the log says that it runs nothing.

use crate::local_node::LocalNode;
use crate::peers::{Claim, Peers};
use crm_core::cib::{parse_bool, parse_duration_ms};
use crm_quorum::mode::Mode;
use std::collections::BTreeMap;

/// How long a node has to say that it runs nothing before the others go on, in milliseconds. When a
/// quorum returns, every node says so for a moment, and none of them should be left out.
pub const STOPPED_MS: u64 = 2_000;
/// How long a node may take no part before it is fenced, in milliseconds, unless
/// `node-pending-timeout` is set. systemd replaces a daemon that hangs in half of this time.
pub const PENDING_MS: u64 = 60_000;

/// A node that is alive and takes no part.
#[derive(Debug, Clone, Copy)]
struct Absence {
    /// Its session in the log; 0 if the log says that it runs nothing.
    logged: u64,
    /// Since when its time runs. `None` while it is excused.
    since_ms: Option<u64>,
    claim: Claim,
    /// Since when it makes this claim.
    claimed_ms: u64,
}

impl Absence {
    /// Returns when a node has taken no part for too long. `node-pending-timeout=0` means never.
    fn overdue_from(&self, me: &LocalNode) -> Option<u64> {
        let configured = me.state().cib.properties.get("node-pending-timeout");
        let limit = configured.and_then(parse_duration_ms).unwrap_or(PENDING_MS);
        self.since_ms.filter(|_| limit > 0).map(|since| since.saturating_add(limit))
    }

    /// Returns from when the cluster goes on without an absent node, and without fencing it.
    fn aside_from(&self, me: &LocalNode) -> Option<u64> {
        let empty = self.logged == 0;
        let claimed = match self.claim {
            Claim::Stopped => Some(STOPPED_MS),
            // It has probed nothing, so it counts like a node that was not heard since the start.
            Claim::Booted if empty || !me.fencing_enabled() => Some(me.startup_ms()),
            Claim::Booted | Claim::Finishing | Claim::None => None,
        };
        let claimed = claimed.map(|wait| self.claimed_ms.saturating_add(wait));
        // The cluster has gone on without it before, and has started nothing there since.
        let never_back = self.overdue_from(me).filter(|_| empty);
        claimed.into_iter().chain(never_back).min()
    }
}

/// The members that are alive and take no part.
#[derive(Debug, Default)]
pub(crate) struct Absences {
    nodes: BTreeMap<String, Absence>,
}

impl Absences {
    /// Notes which nodes take no part, and since when. Only time with a quorum counts, because
    /// without one no node can take part.
    pub(crate) fn update(
        &mut self,
        me: &LocalNode,
        peers: &Peers,
        session_of: impl Fn(&str) -> u64,
    ) {
        let before = std::mem::take(&mut self.nodes);
        if !matches!(me.mode(), Mode::Leader | Mode::Follower) {
            return;
        }
        for node in me.others().filter(|node| peers.alive(me, node) && !peers.takes_part(me, node))
        {
            let logged = session_of(node);
            let claim = peers.claim(node, logged);
            let before = before.get(node).filter(|before| logged == 0 || logged == before.logged);
            let excused = claim == Claim::Finishing || is_in_maintenance(me, node);
            let since_ms = before.and_then(|before| before.since_ms).unwrap_or_else(|| me.now_ms());
            let same = before.filter(|before| before.claim == claim);
            let claimed_ms = same.map_or_else(|| me.now_ms(), |before| before.claimed_ms);
            let since_ms = (!excused).then_some(since_ms);
            self.nodes.insert(node.clone(), Absence { logged, since_ms, claim, claimed_ms });
        }
    }

    /// Checks whether the cluster goes on without this node, although it is alive.
    pub(crate) fn stands_aside(&self, me: &LocalNode, node: &str) -> bool {
        let from = self.nodes.get(node).and_then(|absence| absence.aside_from(me));
        from.is_some_and(|from| me.now_ms() >= from)
    }

    /// Checks whether a node has just said that it runs nothing, and is not left aside yet.
    pub(crate) fn is_about_to_go_on(&self, me: &LocalNode) -> bool {
        let mut nodes = self.nodes.iter();
        nodes.any(|(node, absence)| absence.claim == Claim::Stopped && !self.stands_aside(me, node))
    }

    /// Returns the reason to fence a node that has taken no part for too long.
    pub(crate) fn overdue(&self, me: &LocalNode, node: &str) -> Option<String> {
        let absence = self.nodes.get(node)?;
        let from = absence.overdue_from(me).filter(|from| me.now_ms() >= *from)?;
        let seconds = (from - absence.since_ms?) / 1_000;
        (!self.stands_aside(me, node)).then(|| {
            format!(
                "it is alive, but has taken no part in the cluster for {seconds} s (node-pending-timeout)"
            )
        })
    }

    /// Returns when time alone changes how an absent node is treated.
    pub(crate) fn deadline(&self, me: &LocalNode) -> Option<u64> {
        let times = |absence: &Absence| [absence.aside_from(me), absence.overdue_from(me)];
        self.nodes.values().flat_map(times).flatten().filter(|at| *at > me.now_ms()).min()
    }
}

/// Checks whether an operator works on the node, and may have stopped its daemon for that.
fn is_in_maintenance(me: &LocalNode, node: &str) -> bool {
    let cib = &me.state().cib;
    let own = cib.node(node).and_then(|node| node.attributes.get("maintenance"));
    me.disarmed().is_some()
        || cib.properties.flag("maintenance-mode") == Some(true)
        || own.and_then(parse_bool) == Some(true)
}
