//! Checks whether a call between nodes may be served, and learns from its [`Greeting`].

use super::greeting::{Call, Greeting, Refusal};
use super::{Alarm, Effect, Flaw, Foreign, Stale, Takeover};
use crate::lineage::{Cause, GenerationId, RaftId, Relation, relation};

impl Takeover {
    /// Returns the greeting for a call or a reply to `to`.
    #[must_use]
    pub fn greeting(&self, to: RaftId) -> Greeting {
        Greeting {
            lineage: self.line(),
            incarnation: self.me.incarnation,
            heard: self.heard.get(&to).copied(),
        }
    }

    /// Returns the generations in the log, and that of a decided takeover.
    pub(super) fn line(&self) -> Vec<GenerationId> {
        let mut line = self.durable.lineage.ids();
        let decided = self.durable.intent.as_ref().map(|g| g.id);
        line.extend(decided.filter(|id| self.durable.lineage.get(*id).is_none()));
        line
    }

    /// Checks whether a call may be served. Carry out the effects before serving the call or
    /// replying.
    pub fn receive(
        &mut self,
        call: Call,
        from: RaftId,
        greeting: &Greeting,
    ) -> (Result<(), Refusal>, Vec<Effect>) {
        let mut out = Vec::new();
        let verdict = match self.meet(call, from, greeting, &mut out) {
            Ok(_) if call == Call::Parley => Ok(()),
            Ok(Relation::Equal) => Ok(()),
            Ok(Relation::MineStale) if call.brings_up() => Ok(()),
            Ok(Relation::MineStale) => Err(Refusal::MineStale),
            Ok(Relation::TheirsStale) if matches!(call, Call::Rejoin { .. }) => Ok(()),
            Ok(Relation::TheirsStale) => Err(Refusal::Stale),
            Ok(Relation::Diverged { .. }) => Err(Refusal::Diverged),
            Err(refusal) => Err(refusal),
        };
        let verdict = match (call, verdict) {
            (Call::Rejoin { empty }, Ok(())) => self.take_back(from, empty, &mut out),
            (_, verdict) => verdict,
        };
        (verdict, out)
    }

    /// Processes the greeting of a reply. Returns whether the reply may be used.
    pub fn answered(
        &mut self,
        call: Call,
        from: RaftId,
        greeting: &Greeting,
    ) -> (bool, Vec<Effect>) {
        let mut out = Vec::new();
        let met = self.meet(call, from, greeting, &mut out);
        let parley = call == Call::Parley && met.is_ok();
        (parley || met == Ok(Relation::Equal) || met == Ok(Relation::TheirsStale), out)
    }

    fn meet(
        &mut self,
        call: Call,
        from: RaftId,
        greeting: &Greeting,
        out: &mut Vec<Effect>,
    ) -> Result<Relation, Refusal> {
        let known = self.heard.get(&from).copied().unwrap_or(0);
        if greeting.incarnation < known {
            return Err(Refusal::Late);
        }
        let relation = if self.has(Flaw::VotesOnly) && !call.votes() {
            Relation::Equal
        } else {
            relation(&self.line(), &greeting.lineage)
        };
        self.hear(from, greeting.incarnation, out);
        match relation {
            Relation::Equal => self.contact(from, greeting, out),
            Relation::TheirsStale => {}
            Relation::MineStale => self.become_stale(from, greeting, out),
            Relation::Diverged { common } => self.diverge(from, greeting, common, out),
        }
        Ok(relation)
    }

    /// Records that the peer is alive. Earlier confirmations that it was off no longer count.
    pub(super) fn hear(&mut self, from: RaftId, incarnation: u64, out: &mut Vec<Effect>) {
        let news = self.heard.insert(from, incarnation) != Some(incarnation);
        if news {
            self.known_by.remove(&from);
        }
        if let Some(mark) = self.mark.as_mut().filter(|_| news) {
            mark.heard.insert(from, incarnation);
            out.push(Effect::Mark(Some(mark.clone())));
        }
        self.lost.remove(&from);
        self.asked = self.asked.filter(|peer| *peer != from);
        if self.has(Flaw::OldConfirmation) {
            return;
        }
        self.word = None;
        let off = self.confirmed.remove(&from);
        let decided = self.durable.intent.as_ref().and_then(|g| match &g.cause {
            Cause::Fenced { evidence, .. } => Some(evidence),
            Cause::Founded | Cause::Forced { .. } => None,
        });
        let same = off.iter().map(|(e, _)| e).chain(decided);
        if same.into_iter().any(|e| e.peer == from && e.incarnation == incarnation) {
            out.push(Effect::Alarm(Alarm::FencingDoubtful(from)));
        }
    }

    /// Records contact with a peer of the same generation, if it knows this node's current
    /// incarnation. Such a peer has not continued without this node, and must have it confirmed off
    /// before it does.
    fn contact(&mut self, from: RaftId, greeting: &Greeting, out: &mut Vec<Effect>) {
        if greeting.heard != Some(self.me.incarnation) || self.outside() {
            return;
        }
        self.known_by.insert(from);
        if self.partner() == Some(from) {
            self.set_mark(from, out);
        }
    }

    fn become_stale(&mut self, by: RaftId, greeting: &Greeting, out: &mut Vec<Effect>) {
        if self.has(Flaw::StaleKeeps) {
            return;
        }
        self.unmark(out);
        self.confirmed.clear();
        match &mut self.stale {
            Some(stale) => stale.theirs.clone_from(&greeting.lineage),
            None => {
                let theirs = greeting.lineage.clone();
                self.stale = Some(Stale { by, theirs, stopped: false });
                self.turned_to = None;
                out.push(Effect::Yield { by });
            }
        }
    }

    fn diverge(&mut self, peer: RaftId, greeting: &Greeting, common: usize, out: &mut Vec<Effect>) {
        let lineage = greeting.lineage.clone();
        let disowned = lineage.last().is_some_and(|id| self.durable.disowned.contains(id));
        let foreign = Foreign { peer, lineage, common };
        if disowned || self.durable.diverged.as_ref() == Some(&foreign) {
            return;
        }
        self.durable.diverged = Some(foreign.clone());
        self.store(out);
        out.push(Effect::Alarm(Alarm::Diverged(foreign)));
    }

    fn take_back(
        &mut self,
        from: RaftId,
        empty: bool,
        out: &mut Vec<Effect>,
    ) -> Result<(), Refusal> {
        if empty && from <= self.durable.highest_id && !self.has(Flaw::IdReused) {
            return Err(Refusal::IdUsed { id: from });
        }
        // A node with an emptied log has a new id, and its old id must be evicted first: with three
        // voters, one of them gone for good, neither of the other two could continue without the
        // other. A node that keeps its id may be added beside any others, for example a third node
        // that came back or joined earlier.
        let room = !empty || self.effective.other_than(self.me.id).all(|id| id == from);
        if !self.leads || !room || self.durable.intent.is_some() || self.stale.is_some() {
            return Err(Refusal::NotNow);
        }
        self.learner = Some(from);
        out.push(Effect::AddLearner(from));
        Ok(())
    }
}
