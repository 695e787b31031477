//! The members' votes, and the checks of quorum options before they are written to the log.

use super::command::Command;
use super::commit::apply_edit;
use super::state::State;
use crate::cib::Cib;
use crm_quorum::Member;
use std::borrow::Cow;

impl State {
    /// Returns all members with their votes, including witnesses. A `quorum_votes` that is not a
    /// number counts as one vote; new values of that kind are refused.
    #[must_use]
    pub fn quorum_members(&self) -> Vec<Member> {
        let votes = |name: &str| self.cib.quorum_votes(name).unwrap_or(1);
        let member = |(name, member): (&String, &super::Member)| Member {
            name: name.clone(),
            id: member.raft_id,
            votes: votes(name),
        };
        self.members.iter().map(member).collect()
    }

    /// Returns why a change must not be written: its quorum options contradict each other or name
    /// unknown members. If the present options are already wrong, any change is allowed, so that
    /// they can be corrected step by step.
    #[must_use]
    pub fn refused_quorum(&self, command: &Command) -> Option<String> {
        let next = self.cib_after(command)?;
        let members = self.quorum_members();
        bad(&next, &members).filter(|_| bad(&self.cib, &members).is_none())
    }

    /// Returns the configuration that a command would create. `None` when it creates none, or when
    /// the log will refuse it with a reason of its own: it is based on an old version, or cannot be
    /// applied.
    #[must_use]
    pub fn cib_after<'a>(&self, command: &'a Command) -> Option<Cow<'a, Cib>> {
        if let Command::CommitCib { base, cib, .. }
        | Command::Trial(super::TrialStep::Revert { base, cib, .. }) = command
        {
            (*base == self.version).then_some(Cow::Borrowed(cib.as_ref()))
        } else if let Command::Trial(super::TrialStep::Begin { commit, .. }) = command {
            self.cib_after(commit)
        } else if let Command::All(commands) = command {
            commands.iter().find_map(|command| self.cib_after(command))
        } else if let Command::Edit { edits, .. } = command {
            let mut cib = Cib::clone(&self.cib);
            edits.iter().try_for_each(|edit| apply_edit(&mut cib, edit)).ok()?;
            Some(Cow::Owned(cib))
        } else {
            None
        }
    }
}

fn bad(cib: &Cib, members: &[Member]) -> Option<String> {
    if let Some(why) = cib.nodes.iter().find_map(|node| cib.quorum_votes(&node.name).err()) {
        return Some(why);
    }
    let policy = match cib.quorum_policy() {
        Ok(policy) => policy?,
        Err(error) => return Some(error.to_string()),
    };
    policy.check(members).err().map(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use crate::cib::Cib;
    use crate::store::command::{Command, Edit};
    use crate::store::records::Member;
    use crate::store::state::State;
    use crate::text::{Session, read};

    fn three() -> State {
        let mut state = State::default();
        for (raft_id, name) in (1..).zip(["alpha", "delta", "gamma"]) {
            let member = Member::new(raft_id, format!("{name}:7631"));
            state.apply(Command::SetMember { name: name.to_owned(), member });
        }
        state
    }

    fn commit(state: &State, text: &str) -> Command {
        let mut session = Session::new(Cib::clone(&state.cib), state.version);
        read("t", text, &mut session).unwrap();
        let cib = Box::new(session.cib().clone());
        let (author, message) = (String::new(), String::new());
        Command::CommitCib { base: state.version, cib, author, message, when_ms: 0 }
    }

    #[test]
    fn options_that_do_not_go_together_are_refused_before_they_are_written() {
        let state = three();
        let cases = [
            ("property two_node=1", None),
            ("property wait_for_all=1 last_man_standing=1 last_man_standing_window=20s", None),
            ("node alpha attributes quorum_votes=3", None),
            (
                "property auto_tie_breaker=1 last_man_standing=1",
                Some("`auto_tie_breaker=1` does not go with `last_man_standing=1`"),
            ),
            (
                "property auto_tie_breaker=1 wait_for_all=1 auto_tie_breaker_node=\"delta omega\"",
                Some("names `omega`, which is no member; members: alpha, delta, gamma"),
            ),
            ("property expected_votes=many", Some("does not take `many`; give it a number from 1")),
            (
                "node alpha attributes quorum_votes=several",
                Some("`quorum_votes=several` of node `alpha` is no number of votes"),
            ),
        ];
        for (text, want) in cases {
            let said = state.refused_quorum(&commit(&state, &format!("{text}\n")));
            match want {
                None => assert_eq!(said, None, "{text}"),
                Some(words) => {
                    assert!(said.as_ref().is_some_and(|s| s.contains(words)), "{text}: {said:?}");
                }
            }
        }
    }

    #[test]
    fn an_edit_is_looked_at_like_a_commit_and_what_is_wrong_already_can_be_mended_in_steps() {
        let mut state = three();
        let edit = |value: &str| Command::Edit {
            edits: vec![Edit::NodeAttr {
                node: "alpha".to_owned(),
                name: "quorum_votes".to_owned(),
                value: Some(value.to_owned()),
            }],
            author: String::new(),
            message: String::new(),
            when_ms: 0,
        };
        assert_eq!(state.refused_quorum(&edit("2")), None);
        assert!(state.refused_quorum(&edit("-1")).is_some());
        state.apply(edit("-1"));
        assert_eq!(state.refused_quorum(&commit(&state, "property two_node=1\n")), None);
    }

    #[test]
    fn members_have_the_votes_of_their_attribute_and_one_without() {
        let mut state = three();
        let weights = commit(&state, "node delta attributes quorum_votes=0\n");
        state.apply(weights);
        let votes: Vec<(String, u64, u32)> =
            state.quorum_members().into_iter().map(|m| (m.name, m.id, m.votes)).collect();
        let want = [("alpha", 1, 1), ("delta", 2, 0), ("gamma", 3, 1)];
        assert_eq!(votes, want.map(|(name, id, votes)| (name.to_owned(), id, votes)));
        assert!(state.cib.quorum_policy().unwrap().is_some());
    }
}
