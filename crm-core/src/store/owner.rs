//! The number by which a disk shows who has used it last.
//!
//! Generations tell only which of two replicas is newer. A disk that has gone on in another cluster
//! is newer, but must neither overwrite the volume nor be removed as a spare.

use super::state::State;
use fnv::FnvHasher;
use std::collections::BTreeSet;
use std::hash::Hasher;
use std::num::NonZeroU64;

fn hash(numbers: &[u64], text: &str) -> u64 {
    let mut hash = FnvHasher::default();
    numbers.iter().for_each(|number| hash.write(&number.to_le_bytes()));
    hash.write(text.as_bytes());
    hash.finish()
}

impl State {
    /// Returns the number that a node's disks of a volume carry while this cluster uses them. It
    /// differs in each cluster, and after a rollback or a deletion. It changes for a node that
    /// takes over or gets a new plain replica, and for all nodes at a forced takeover.
    #[must_use]
    pub fn owner(&self, volume: &str, node: &str) -> Option<NonZeroU64> {
        self.owner_since(volume, node, self.replicas.get(volume)?.added_in.get(node))
    }

    /// Returns the owner that the last replica on a node has, if that has not gone on elsewhere.
    pub(super) fn former_owner(&self, volume: &str, node: &str) -> Option<NonZeroU64> {
        self.owner_since(volume, node, self.replicas.get(volume)?.reported_in.get(node))
    }

    fn owner_since(&self, volume: &str, node: &str, added_in: Option<&u64>) -> Option<NonZeroU64> {
        let known = self.replicas.get(volume).filter(|_| self.has_ids())?;
        let first = known.first_generation.map_or(0, u64::from);
        let takeover = self.takeovers.get(node).copied().unwrap_or(0);
        let mut numbers = vec![first, self.branch, takeover];
        numbers.extend(added_in);
        Some(NonZeroU64::new(hash(&numbers, &self.cluster_uuid)).unwrap_or(NonZeroU64::MIN))
    }

    /// Returns a number that changes only when a node joins or founds a cluster. The log knows
    /// nothing of what the node did with its volumes under another one.
    #[must_use]
    pub fn membership(&self, node: &str) -> Option<NonZeroU64> {
        let member = self.members.get(node)?;
        Some(
            NonZeroU64::new(hash(&[member.first_id()], &self.cluster_uuid))
                .unwrap_or(NonZeroU64::MIN),
        )
    }

    /// Returns whether a disk that has yet to be judged runs by a definition of another owner. A
    /// node that has kept the files of its data plane starts it so. A report on it must not count,
    /// because the disk is judged only until the first one.
    pub(super) fn runs_unjudged(&self, volume: &str, node: &str, disk: &str, owner: u64) -> bool {
        let Some(known) = self.replicas.get(volume) else { return false };
        let is_open = match known.added.get(node) {
            Some(added) => added.former_disk.as_deref() != Some(disk) && owner != added.owner.get(),
            None => {
                !known.disks.contains_key(node)
                    && (known.unseen.contains(node) || known.untouched.contains_key(node))
            }
        };
        is_open && Some(owner) != self.owner(volume, node).map(u64::from)
    }

    /// Notes that the member with this raft id has taken over, at this index of the log. A person
    /// may have confirmed by mistake that its peer is off. That one then has a log of its own.
    pub fn note_takeover(&mut self, by: u64, at: u64) {
        let name = self.members.iter().find(|(_, member)| member.raft_id == by);
        // An older member would get another state.
        if let Some((name, _)) = name.filter(|_| self.has_ids()) {
            let number = self.takeovers.entry(name.clone()).or_default();
            *number = hash(&[*number, at], name);
        }
    }

    /// Notes a forced takeover by these nodes. The others may have gone on without one.
    pub(super) fn branch_off(&mut self, online: &BTreeSet<String>) {
        let names = Vec::from_iter(online.iter().map(String::as_str)).join(" ");
        self.branch = hash(&[self.branch, self.version], &names);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::{LEVEL_OF_IDS, Member, Replicas};

    #[test]
    fn a_takeover_changes_the_owner_of_each_disk_that_the_other_side_may_use() {
        let mut state = State { level: LEVEL_OF_IDS, ..State::default() };
        for (name, raft_id) in [("alpha", 1), ("beta", 2)] {
            state.members.insert(name.to_owned(), Member::new(raft_id, String::new()));
        }
        state.replicas.insert("r0".to_owned(), Replicas::default());
        let owners = |state: &State| ["alpha", "beta"].map(|node| state.owner("r0", node).unwrap());
        let before = owners(&state);

        let mut ours = state.clone();
        let mut theirs = state;
        ours.note_takeover(1, 7);
        theirs.note_takeover(2, 7);
        assert_eq!(owners(&ours)[1], before[1], "the disk of a peer that is off stays ours");
        assert_ne!(owners(&theirs)[1], before[1]);

        ours.begin_forced(1);
        assert_ne!(owners(&ours)[1], before[1]);
    }
}
