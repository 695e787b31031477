//! A leader that cannot give a volume a primary passes the lead on (ADR-0032).
//!
//! A leader needs only the calls of a majority. If other faults cut it off from the good replicas,
//! the remaining members could run the service, and only the leader is in the way. It cannot tell
//! that from a node that is dead. So it lets another node try, and does so less and less often.
//!
//! Any leader obeys the same rules, so a change of leader never makes anything unsafe.

use crate::cluster::Cluster;
use crate::event::Effect;
use crate::outbox::Outbox;
use crm_core::cib::Role;
use crm_quorum::mode::Mode;

/// How long a volume has no primary before the leader passes the lead on, in milliseconds.
const FIRST_MS: u64 = 2_500;
/// Each further wait of the same node is this many times as long.
const FACTOR: u64 = 4;
/// The longest wait, in milliseconds.
const LONGEST_MS: u64 = 600_000;

/// How long and how often this node has led without success.
#[derive(Debug, Default)]
pub(crate) struct Handover {
    /// Since when it leads while a node is missing and a volume has no primary.
    since_ms: Option<u64>,
    /// How often it has passed the lead on since all volumes last had a primary.
    turns: u32,
}

impl Handover {
    /// Returns when the lead is to be passed on.
    pub(crate) fn due_ms(&self) -> Option<u64> {
        let wait = FIRST_MS.saturating_mul(FACTOR.saturating_pow(self.turns));
        self.since_ms.map(|since| since + wait.min(LONGEST_MS))
    }

    /// Passes the lead on if that is due. `busy`: a transition or a fencing is under way.
    pub(crate) fn settle(&mut self, cluster: &Cluster, busy: bool, out: &mut Outbox) {
        let me = &cluster.me;
        let whole = me.others().all(|node| cluster.online(node));
        let volume = if whole { None } else { volume_without_primary(cluster) };
        let Some(volume) = volume else {
            *self = Self::default();
            return;
        };
        if me.mode() != Mode::Leader || cluster.absences.is_about_to_go_on(me) {
            self.since_ms = None;
            return;
        }
        self.since_ms.get_or_insert_with(|| me.now_ms());
        let due = self.due_ms().is_some_and(|due| me.now_ms() >= due);
        // A new leader would begin the plan and the fencing again.
        if !due || busy {
            return;
        }
        // A node that this one does not hear may have just written to the log. It comes first only
        // if no node that is online has the data. It may fence this node, so it is no choice while
        // the only good replica is here.
        let good = me.state().up_to_date(&volume);
        let needed = |node: &str| good.contains(node) && !good.iter().any(|n| cluster.online(n));
        let spare = good.iter().any(|node| *node != *me.name());
        let reached = |node: &&String| {
            cluster.online(node) || spare && cluster.peers.expected_until(me, node).is_some()
        };
        let rank = |node: &&String| (!needed(node), !cluster.online(node), !good.contains(*node));
        let successor = me.others().filter(reached).min_by_key(rank);
        if let Some(to) = successor.cloned() {
            let why = format!("volume {volume} has no primary, and a node is out of reach");
            out.push(Effect::HandOver { to, why });
            *self = Self { since_ms: None, turns: self.turns.saturating_add(1) };
        }
    }
}

/// Returns a volume whose resource runs on a node that is online, and is promoted on none.
fn volume_without_primary(cluster: &Cluster) -> Option<String> {
    let me = &cluster.me;
    let (cib, status) = (&me.state().cib, &me.state().status);
    if cib.volumes.is_empty() {
        return None;
    }
    let online = Vec::from_iter(status.nodes.iter().filter(|(node, _)| cluster.online(node)));
    let waits = |(_, id): &(&String, &String)| {
        let roles = || online.iter().filter_map(|(_, node)| node.resources.get(*id)?.role);
        roles().any(|role| role != Role::Stopped) && roles().all(|role| role != Role::Promoted)
    };
    me.managed().find(waits).map(|(volume, _)| volume.clone())
}
