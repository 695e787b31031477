//! Secrets that the nodes get from each other (ADR-0036). The log has only the name of each file
//! and a version. The version is random, so it says nothing about the content.

use super::command::Outcome;
use super::records::SecretVersion;
use super::state::State;

/// The feature level from which nodes get secrets from each other.
pub const LEVEL_OF_SECRETS: u32 = 5;

impl SecretVersion {
    /// Returns whether a node that has the version `held` needs this one instead. A node that
    /// replays its log passes through old versions, and must not go back to one: it may have the
    /// only copy of the newest.
    #[must_use]
    pub fn replaces(&self, held: Option<&Self>) -> bool {
        held.is_none_or(|held| self.id != held.id && self.serial >= held.serial)
    }
}

impl State {
    pub(super) fn set_secret(&mut self, file: String, id: String) -> Outcome {
        if !crate::secret::is_shared(&file) {
            return Outcome::Refused { why: format!("{file:?} is no name for a secret's file") };
        }
        let serial = self.secrets.get(&file).map_or(0, |old| old.serial) + 1;
        self.secrets.insert(file, SecretVersion { serial, id });
        self.done()
    }

    /// Returns whether a raft id is that of a node that runs resources. A witness, a removed node
    /// and a node that this state does not know yet get no secret.
    #[must_use]
    pub fn may_have_secrets(&self, raft_id: u64) -> bool {
        self.members.values().any(|member| member.raft_id == raft_id && member.role.is_node())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::command::Command;
    use crate::store::records::{Member, MemberRole};

    fn set(file: &str, id: &str) -> Command {
        Command::Secret { file: file.to_owned(), id: id.to_owned() }
    }

    #[test]
    fn a_node_never_goes_back_to_an_older_secret() {
        let mut state = State::default();
        let [old, new] = ["a", "b"].map(|id| {
            state.apply(set("secret.db.password", id));
            state.secrets["secret.db.password"].clone()
        });
        assert!(old.replaces(None) && new.replaces(Some(&old)));
        assert!(!new.replaces(Some(&new)) && !old.replaces(Some(&new)));
    }

    #[test]
    fn the_log_names_no_other_files_and_none_below_level_5() {
        let mut state = State::default();
        for file in ["node.yaml", "secret./../tls/ca.key", "/etc/crm/secret.a", "secret.a\n"] {
            assert!(matches!(state.apply(set(file, "a")), Outcome::Refused { .. }), "{file}");
        }
        state.level = 4;
        assert!(state.may_propose(&set("secret.a", "a")).is_err());
    }

    #[test]
    fn only_present_nodes_may_have_secrets() {
        let mut state = State::default();
        let (node, witness) = (MemberRole::Node, MemberRole::Witness);
        for (raft_id, name, role) in [(1, "a", node), (2, "b", node), (3, "w", witness)] {
            let member = Member { role, ..Member::new(raft_id, format!("{name}:1")) };
            state.apply(Command::SetMember { name: name.to_owned(), member });
        }
        let (name, by) = ("b".to_owned(), "root".to_owned());
        state.apply(Command::RemoveMember { name, raft_id: 2, force: true, by, when_ms: 0 });
        assert_eq!([1, 2, 3, 4].map(|id| state.may_have_secrets(id)), [true, false, false, false]);
    }
}
