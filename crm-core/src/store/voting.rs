//! Clean stops of members, and who votes after them (ADR-0033).

use super::{Outcome, State};
use crm_quorum::dynamic::{self, Presence, Voter};
use std::collections::BTreeSet;

/// The feature level from which members announce a clean stop.
pub(super) const LEVEL_OF_STOPS: u32 = 5;

impl State {
    /// Returns whether a member that stops cleanly can give up its vote. With an option such as
    /// `last_man_standing`, the options decide who votes.
    #[must_use]
    pub fn has_dynamic_quorum(&self) -> bool {
        self.feature_level() >= LEVEL_OF_STOPS && matches!(self.cib.quorum_policy(), Ok(None))
    }

    /// Returns the members that should vote. `voters` are those that vote now.
    pub fn wanted_voters(
        &self,
        voters: &BTreeSet<String>,
        presence: impl Fn(&str) -> Presence,
    ) -> BTreeSet<String> {
        if !self.has_dynamic_quorum() {
            return voters.clone();
        }
        let voter = |name: &String| {
            // `crm cluster stop` sets this standby first, and with `--all` on all nodes.
            let serves = !self.is_witness(name) && self.transient_standby(name) != Some(true);
            let counts = voters.contains(name);
            (name.clone(), Voter { counts, presence: presence(name), serves })
        };
        // A member that has never reported its build has never been up to date.
        dynamic::wanted(&self.builds.keys().chain(voters).map(voter).collect())
    }

    /// Returns whether the other members have a majority after `node` has stopped cleanly, with
    /// nothing left running on it. `voters` are raft's voters, and `alive` the members that are
    /// heard.
    #[must_use]
    pub fn majority_after_stop(
        &self,
        node: &str,
        voters: &BTreeSet<String>,
        alive: &BTreeSet<String>,
    ) -> bool {
        let presence = |name: &str| match alive.contains(name) {
            false => Presence::Away,
            true if name == node => Presence::Leaving,
            true => Presence::Staying,
        };
        let after = self.wanted_voters(voters, presence);
        let staying = after.iter().filter(|name| presence(name) == Presence::Staying).count();
        // Without a majority now, the voters cannot be changed.
        voters.intersection(alive).count() * 2 > voters.len() && staying * 2 > after.len()
    }

    /// Returns whether a member has no vote because it stopped cleanly. `voters` are raft's voters.
    #[must_use]
    pub fn gave_up_vote(&self, name: &str, voters: &BTreeSet<String>) -> bool {
        let stopped = self.members.get(name).is_some_and(|member| member.stopped.is_some());
        stopped && !voters.is_empty() && !voters.contains(name)
    }

    pub(super) fn stopping(&mut self, node: &str, raft_id: u64, stopped: Option<u64>) -> Outcome {
        match self.members.get_mut(node).filter(|member| member.raft_id == raft_id) {
            Some(member) => member.stopped = stopped,
            None => return Outcome::Stale,
        }
        self.done()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::{Build, Command, Member, MemberRole};
    use std::sync::Arc;

    fn names(text: &str) -> BTreeSet<String> {
        text.split_whitespace().map(str::to_owned).collect()
    }

    /// The nodes a and b, and the witness w.
    fn cluster(level: u32) -> State {
        let mut state = State::default();
        for (raft_id, name) in (1..).zip(["a", "b", "w"]) {
            let role = if name == "w" { MemberRole::Witness } else { MemberRole::Node };
            let member = Member { role, ..Member::new(raft_id, format!("{name}:1")) };
            state.apply(Command::SetMember { name: name.to_owned(), member });
            let build = Build { level, version: String::new() };
            state.apply(Command::Build { node: name.to_owned(), raft_id, build });
        }
        state
    }

    #[test]
    fn the_rest_keeps_its_majority_after_a_clean_stop_if_a_node_stays() {
        // voters, alive -> after a has stopped: at level 4, at level 5
        for (voters, alive, before, now) in [
            ("a b w", "a b w", true, true),
            ("a b w", "a b", false, true),
            ("a b w", "a w", false, false),
            ("a b w", "b w", true, true),
            ("a b w", "b", false, false),
            ("a", "a", false, false),
        ] {
            let kept =
                |level| cluster(level).majority_after_stop("a", &names(voters), &names(alive));
            assert_eq!((kept(4), kept(5)), (before, now), "{voters} vote, {alive} live");
        }
    }

    #[test]
    fn no_vote_is_given_up_for_a_node_that_shuts_down_too_or_with_options_of_quorum() {
        let kept = |state: &State| state.majority_after_stop("a", &names("a b w"), &names("a b"));
        let (mut drained, mut counted) = (cluster(5), cluster(5));
        let attrs = vec![("standby".to_owned(), Some("on".to_owned()))];
        drained.apply(Command::SetAttrs { node: "b".to_owned(), session: None, attrs });
        Arc::make_mut(&mut counted.cib).properties.set("wait_for_all", "1");
        assert!(!kept(&drained) && !kept(&counted));
    }
}
