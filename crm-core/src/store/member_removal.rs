//! Decides whether a member may be removed now, from the replicated state and the members that are
//! alive. The log itself can check only the replicated state ([`State::may_remove`]).

use super::state::State;
use crate::cib::Volume;
use std::collections::BTreeSet;

/// Why a member cannot be removed, and what to do about it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NotRemoved {
    /// The reason, in one clause.
    pub why: String,
    /// The next step or command.
    pub remedy: String,
}

impl NotRemoved {
    fn new(why: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { why: why.into(), remedy: remedy.into() }
    }
}

impl State {
    /// Returns the raft id of a member that may be removed now. `voters` are raft's voters, and
    /// `alive` are the members that can be reached. With `force`, it does not matter what a dead
    /// node last ran, or whether only the node has some data, or the CA's key.
    ///
    /// # Errors
    /// When the node runs something or uses a volume, too few votes would be left, or no node could
    /// admit new ones.
    pub fn removal(
        &self,
        node: &str,
        force: bool,
        voters: &BTreeSet<String>,
        alive: &BTreeSet<String>,
    ) -> Result<u64, NotRemoved> {
        self.may_remove(node, force).map_err(|why| {
            NotRemoved::new(why, "see `crm cluster status` and `crm cluster remove --help`")
        })?;
        let member = self.members.get(node).ok_or_else(|| {
            NotRemoved::new(format!("{node} is no longer a member"), "see `crm cluster status`")
        })?;
        let running = self.running_on(node);
        if force && alive.contains(node) && !running.is_empty() {
            return Err(NotRemoved::new(
                format!("{node} is alive and runs {}", running.join(", ")),
                format!("crm node standby {node} --wait"),
            ));
        }
        let uses = |volume: &&Volume| self.needs_device(&volume.name, node);
        if let Some(Volume { name, .. }) = self.cib.volumes.iter().find(uses)
            && alive.contains(node)
        {
            return Err(NotRemoved::new(
                format!("{name} is in use on {node}, and its requests would fail"),
                format!(
                    "unmount it on {node}, then run there: crm volume demote {name}; or turn {node} off"
                ),
            ));
        }
        let only = self.only_on(node);
        if !force && !only.is_empty() {
            return Err(NotRemoved::new(
                format!("only {node} has {}", only.join(", ")),
                "save that with `crm volume send` (a disk needs `crm pool recover` first), or delete it; --force removes the node all the same, and leaves its disks as they are",
            ));
        }
        let left: BTreeSet<&String> = voters.iter().filter(|voter| *voter != node).collect();
        if left.is_empty() && voters.contains(node) {
            return Err(NotRemoved::new(
                format!("only {node} has a vote now"),
                "start another member, and wait until `crm cluster status` shows its vote",
            ));
        }
        let (live, dead): (Vec<&String>, Vec<&String>) =
            left.iter().copied().partition(|voter| alive.contains(*voter));
        if !left.is_empty() && live.len() <= dead.len() {
            let dead = dead.iter().map(|name| name.as_str()).collect::<Vec<_>>().join(", ");
            return Err(NotRemoved::new(
                format!(
                    "without {node} only {} of {} votes would be left: the cluster would lose quorum",
                    live.len(),
                    left.len()
                ),
                format!("bring {dead} back, or remove {dead} first"),
            ));
        }
        let signs = |name: &str| self.certificates.get(name).is_some_and(|c| c.signs);
        if !force && signs(node) && !self.members.keys().any(|other| other != node && signs(other))
        {
            return Err(NotRemoved::new(
                format!("only {node} has the CA's key: without it no node could join"),
                format!(
                    "copy its `ca.key` (beside node.pem) to the same place on another node, then remove {node} again; or use --force"
                ),
            ));
        }
        Ok(member.raft_id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cib::Role;
    use crate::status::ResourceHistory;
    use crate::store::Certificate;
    use crate::store::command::Command;
    use crate::store::records::Member;

    fn names(text: &str) -> BTreeSet<String> {
        text.split_whitespace().map(str::to_owned).collect()
    }

    /// Three members; alpha alone has the CA's key, and delta runs something.
    fn cluster() -> State {
        let mut state = State::default();
        for (raft_id, name) in [(1, "alpha"), (2, "delta"), (7, "gamma")] {
            let member = Member::new(raft_id, format!("{name}:7631"));
            state.apply(Command::SetMember { name: name.to_owned(), member });
            let certificate = Certificate { fingerprint: name.to_owned(), signs: name == "alpha" };
            state.apply(Command::Certificate { node: name.to_owned(), raft_id, certificate });
        }
        let history = ResourceHistory { role: Some(Role::Started), ..ResourceHistory::default() };
        let status = state.status.nodes.entry("delta".to_owned()).or_default();
        status.resources.insert("web".to_owned(), history);
        state
    }

    #[test]
    fn a_member_is_removed_only_when_the_others_can_go_on_without_it() {
        let state = cluster();
        let all = names("alpha delta gamma");
        let last = state.removal("gamma", true, &names("gamma"), &names("gamma")).unwrap_err();
        assert_eq!(last.why, "only gamma has a vote now");
        // node, force, alive -> raft id or reason
        for (node, force, alive, want) in [
            ("gamma", false, "alpha delta gamma", Ok(7)),
            ("gamma", false, "alpha delta", Ok(7)),
            ("gamma", true, "alpha", Err("only 1 of 2 votes")),
            ("delta", false, "alpha delta gamma", Err("delta runs web")),
            ("delta", true, "alpha delta gamma", Err("alive and runs web")),
            ("delta", true, "alpha gamma", Ok(2)),
            ("alpha", false, "alpha delta gamma", Err("CA's key")),
            ("alpha", true, "alpha delta gamma", Ok(1)),
            ("omega", true, "alpha delta gamma", Err("no node `omega`")),
        ] {
            let case = format!("{node} force={force} alive: {alive}");
            match (state.removal(node, force, &all, &names(alive)), want) {
                (Ok(id), Ok(want)) => assert_eq!(id, want, "{case}"),
                (Err(refusal), Err(want)) => {
                    assert!(refusal.why.contains(want), "{case}: {refusal:?}");
                    assert!(!refusal.remedy.is_empty(), "{case}");
                }
                (got, want) => panic!("{case}: {got:?} instead of {want:?}"),
            }
        }
    }
}
