//! Clean stops of members, and who votes after them (ADR-0033).

use super::command::Outcome;
use super::state::State;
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
    use crate::store::Build;
    use crate::store::command::Command;
    use crate::store::records::{Member, MemberRole};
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

    /// Returns the voters after a has stopped while the witness is away.
    fn after_stop(state: &State) -> BTreeSet<String> {
        state.wanted_voters(&names("a b w"), |name| match name {
            "a" => Presence::Leaving,
            "b" => Presence::Staying,
            _ => Presence::Away,
        })
    }

    #[test]
    fn a_vote_is_kept_with_old_members_with_options_and_if_the_other_node_shuts_down_too() {
        assert_eq!(after_stop(&cluster(5)), names("b"));
        let (mut drained, mut counted) = (cluster(5), cluster(5));
        let attrs = vec![("standby".to_owned(), Some("on".to_owned()))];
        drained.apply(Command::SetAttrs { node: "b".to_owned(), session: None, attrs });
        Arc::make_mut(&mut counted.cib).properties.set("wait_for_all", "1");
        for state in [cluster(4), drained, counted] {
            assert_eq!(after_stop(&state), names("a b w"));
        }
    }
}
