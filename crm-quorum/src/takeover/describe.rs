//! Tells the operator in which [`State`] the takeover is.

use super::state::{State, Wait};
use super::{Service, Step, Takeover};
use crate::lineage::RaftId;
use crate::reversion::Trust;

impl Takeover {
    /// Returns the state for `crm cluster status`. `name` maps a raft id to the node's name.
    pub fn state(&self, name: impl Fn(RaftId) -> String) -> State {
        if let Some(stale) = &self.stale {
            return State::Stale { by: name(stale.by), stopped: stale.stopped };
        }
        if let Some(foreign) = &self.durable.diverged {
            return State::Diverged { peer: name(foreign.peer), common: foreign.common };
        }
        if let (Some(intent), Some(step)) = (&self.durable.intent, self.step()) {
            let doing = match step {
                Step::Elect => "being elected",
                Step::Propose(_) => "recording the new generation",
                Step::Alone => "becoming the only voter",
            };
            let unfenced = matches!(intent.cause, crate::lineage::Cause::Forced { .. });
            let without = intent.evicted.iter().map(|id| name(*id)).collect();
            return State::TakingOver { without, unfenced, doing: doing.to_owned() };
        }
        if self.log == Trust::Behind {
            return State::Behind;
        }
        let only = self.effective.only(self.me.id);
        match self.service() {
            Service::Full if only => {
                State::Alone { generation: self.durable.lineage.next().saturating_sub(1) }
            }
            Service::Full => State::Quorate,
            Service::Hold | Service::Denied if only => State::Starting,
            Service::Hold | Service::Denied => self.waiting(name),
        }
    }

    fn waiting(&self, name: impl Fn(RaftId) -> String) -> State {
        if self.resigned() {
            let stayed = self.effective.sets.last().into_iter().flatten();
            let missing = stayed.map(|id| name(*id)).collect();
            return State::Waiting { missing, why: Wait::Resigned };
        }
        let mut others = self.effective.all();
        others.remove(&self.me.id);
        let missing = others.iter().map(|id| name(*id)).collect();
        if self.outside() {
            return State::Waiting { missing, why: Wait::NoVoter };
        }
        let Some(peer) = self.pair() else {
            let why = if others.len() > 1 { Wait::Majority } else { Wait::Unsettled };
            return State::Waiting { missing, why };
        };
        let able = self.may_take_over().is_some();
        match (able, self.lost.contains(&peer), self.heard.contains_key(&peer)) {
            (true, true, _) => State::Fencing { peer: name(peer) },
            (true, false, _) | (false, false, true) => State::Electing { peer: name(peer) },
            (false, ..) => State::Waiting { missing, why: Wait::NotUp },
        }
    }
}
