//! Nodes that show signs of life but take no part in the cluster (ADR-0032). Such a node says in
//! its heartbeats what it runs. The majority goes on without it when it runs nothing, and fences it
//! when that stays unknown for too long.
//!
//! Time alone never hands over what may still run on a node that is heard.

use super::{Controller, Effect, Mode, Peer};
use crm_core::cib::{parse_bool, parse_duration_ms};
use crm_core::status::ResourceHistory;
use std::collections::BTreeMap;

/// How long a node has to say that it runs nothing before the others go on, in milliseconds. When a
/// quorum returns, every node says so for a moment, and none of them should be left out.
pub const STOPPED_MS: u64 = 2_000;
/// How long a node may take no part before it is fenced, in milliseconds, unless
/// `node-pending-timeout` is set. systemd replaces a daemon that hangs in half of this time.
pub const PENDING_MS: u64 = 60_000;

/// What a node says about itself while the log lacks its status.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum Claim {
    /// Nothing. Older versions never say more.
    #[default]
    None,
    /// It has no quorum, and all its resources are stopped. It starts none before the log has this
    /// session.
    Stopped,
    /// It has not been in a quorum since it booted, so the cluster has started nothing there.
    Booted,
    /// It has a quorum, and publishes its status when a running operation has ended.
    Finishing,
}

/// The lowest of the two bits that hold a claim in the session of a heartbeat. Sessions are
/// milliseconds since 1970 and stay far below.
const CLAIM_BIT: u32 = 62;

impl Claim {
    const fn with(self, session: u64) -> u64 {
        let bits: u64 = match self {
            Self::None => 0,
            Self::Stopped => 1,
            Self::Booted => 2,
            Self::Finishing => 3,
        };
        session | bits << CLAIM_BIT
    }

    const fn split(announced: u64) -> (Self, u64) {
        let claim = match announced >> CLAIM_BIT {
            1 => Self::Stopped,
            2 => Self::Booted,
            3 => Self::Finishing,
            _ => Self::None,
        };
        (claim, announced & ((1 << CLAIM_BIT) - 1))
    }
}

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

/// What this node says in its heartbeats, and what it knows of absent nodes.
#[derive(Debug, Default)]
pub(super) struct Absences {
    announced: u64,
    claims: BTreeMap<String, Claim>,
    nodes: BTreeMap<String, Absence>,
}

impl Controller {
    /// Stores the heartbeats of the other nodes.
    pub(super) fn adopt_peers(&mut self, mut peers: BTreeMap<String, Peer>) {
        self.absences.claims.clear();
        for (node, peer) in &mut peers {
            let (claim, session) = Claim::split(peer.session);
            peer.session = session;
            if peer.alive {
                self.absences.claims.insert(node.clone(), claim);
            }
        }
        self.peers = peers;
    }

    /// Puts the session and the claim of this node into its heartbeats, if one has changed.
    pub(super) fn announce(&mut self) {
        let announced = self.own_claim().with(self.session);
        if std::mem::replace(&mut self.absences.announced, announced) != announced {
            self.effects.push_back(Effect::SetSession(announced));
        }
    }

    fn own_claim(&self) -> Claim {
        if self.published || self.witness {
            return Claim::None;
        }
        if self.leadership.quorate {
            let finishes = self.own.changing() && !self.is_overtaken();
            return if finishes { Claim::Finishing } else { Claim::None };
        }
        let stopped = |history: &ResourceHistory| {
            let stuck = history.failure.as_ref().is_some_and(|failure| failure.op == "stop");
            !history.may_run() && history.pending.is_none() && !stuck
        };
        // A fence device with `requires=nothing` stays, and takes nothing from the others.
        let device =
            |id: &str| self.state.cib.primitive(id).is_some_and(|p| p.agent.class == "stonith");
        let mut all = self.own.status.resources.iter();
        if self.own.changing() || !all.all(|(id, history)| stopped(history) || device(id)) {
            return Claim::None;
        }
        match self.mode() {
            // A plan without actions shows that no probe is missing.
            Mode::NoQuorum if self.lead.at_rest() => Claim::Stopped,
            Mode::Joining if !self.leadership.since_boot => Claim::Booted,
            Mode::NoQuorum | Mode::Joining | Mode::Alone | Mode::Leader | Mode::Follower => {
                Claim::None
            }
        }
    }

    /// Notes which nodes take no part, and since when. Only time with a quorum counts, because
    /// without one no node can take part.
    pub(super) fn note_absences(&mut self) {
        let before = std::mem::take(&mut self.absences.nodes);
        if !matches!(self.mode(), Mode::Leader | Mode::Follower) {
            return;
        }
        let absent = self.others().filter(|node| self.alive(node) && !self.takes_part(node));
        let absent = absent.map(|node| (node.clone(), self.absence(node, before.get(node))));
        self.absences.nodes = absent.collect();
    }

    fn absence(&self, node: &str, before: Option<&Absence>) -> Absence {
        let logged = self.session_of(node).unwrap_or(0);
        let heard = self.peers.get(node).map_or(0, |peer| peer.session);
        // A claim is out of date once the node has published that session.
        let claim = self.absences.claims.get(node).filter(|_| heard > logged);
        let claim = claim.copied().unwrap_or_default();
        let before = before.filter(|before| logged == 0 || logged == before.logged);
        let excused = claim == Claim::Finishing || self.is_left_alone(node);
        let since_ms = before.and_then(|before| before.since_ms).unwrap_or(self.now_ms);
        let same = before.filter(|before| before.claim == claim);
        let claimed_ms = same.map_or(self.now_ms, |before| before.claimed_ms);
        Absence { logged, since_ms: (!excused).then_some(since_ms), claim, claimed_ms }
    }

    /// Checks whether an operator works on the node, and may have stopped its daemon for that.
    fn is_left_alone(&self, node: &str) -> bool {
        let cib = &self.state.cib;
        let own = cib.node(node).and_then(|node| node.attributes.get("maintenance"));
        self.disarmed().is_some()
            || cib.properties.flag("maintenance-mode") == Some(true)
            || own.and_then(parse_bool) == Some(true)
    }

    /// Returns when a node has taken no part for too long. `node-pending-timeout=0` means never.
    fn overdue_from(&self, absence: &Absence) -> Option<u64> {
        let configured = self.state.cib.properties.get("node-pending-timeout");
        let limit = configured.and_then(parse_duration_ms).unwrap_or(PENDING_MS);
        absence.since_ms.filter(|_| limit > 0).map(|since| since.saturating_add(limit))
    }

    /// Returns from when the cluster goes on without an absent node, and without fencing it.
    fn aside_from(&self, absence: &Absence) -> Option<u64> {
        let empty = absence.logged == 0;
        let claimed = match absence.claim {
            Claim::Stopped => Some(STOPPED_MS),
            // It has probed nothing, so it counts like a node that was not heard since the start.
            Claim::Booted if empty || !self.fencing_wanted() => Some(self.startup_ms()),
            Claim::Booted | Claim::Finishing | Claim::None => None,
        };
        let claimed = claimed.map(|wait| absence.claimed_ms.saturating_add(wait));
        // The cluster has gone on without it before, and has started nothing there since.
        let never_back = self.overdue_from(absence).filter(|_| empty);
        claimed.into_iter().chain(never_back).min()
    }

    /// Checks whether the cluster goes on without this node, although it is alive.
    pub(super) fn stands_aside(&self, node: &str) -> bool {
        let from = self.absences.nodes.get(node).and_then(|absence| self.aside_from(absence));
        from.is_some_and(|from| self.now_ms >= from)
    }

    /// Checks whether a node has just said that it runs nothing, and is not left aside yet.
    pub(super) fn is_about_to_go_on(&self) -> bool {
        let mut nodes = self.absences.nodes.iter();
        nodes.any(|(node, absence)| absence.claim == Claim::Stopped && !self.stands_aside(node))
    }

    /// Returns the reason to fence a node that has taken no part for too long.
    pub(super) fn overdue(&self, node: &str) -> Option<String> {
        let absence = self.absences.nodes.get(node)?;
        let from = self.overdue_from(absence).filter(|from| self.now_ms >= *from)?;
        let seconds = (from - absence.since_ms?) / 1_000;
        (!self.stands_aside(node) && !self.gone.contains_key(node)).then(|| {
            format!(
                "it is alive, but has taken no part in the cluster for {seconds} s (node-pending-timeout)"
            )
        })
    }

    /// Returns when time alone changes how an absent node is treated.
    pub(super) fn absence_due(&self) -> Option<u64> {
        let times = |absence| [self.aside_from(absence), self.overdue_from(absence)];
        self.absences.nodes.values().flat_map(times).flatten().filter(|at| *at > self.now_ms).min()
    }
}
