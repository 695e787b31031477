//! Dynamic quorum: which members vote while others stop cleanly (ADR-0033).
//!
//! The leader makes the result raft's voters by an ordinary change of the membership. So a wrong
//! or outdated input can cost availability, but never makes two quorate sides.

use std::collections::{BTreeMap, BTreeSet};

#[cfg(test)]
mod model;

/// Whether a member takes part.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Presence {
    /// It is not heard, or has not caught up.
    Away,
    /// It is still heard, runs nothing, and has announced that it stops.
    Leaving,
    /// It is heard and stays.
    Staying,
}

/// A member that votes, or has voted before.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Voter {
    /// Its vote counts now.
    pub counts: bool,
    /// Whether it takes part.
    pub presence: Presence,
    /// It has a use for the quorum: it is no witness, and does not shut down itself.
    pub serves: bool,
}

/// Returns the members that should vote.
///
/// All members vote whenever a majority of all stays, because then any majority can start again.
/// Votes are taken away only if a clean stop would otherwise cost a node its quorum.
#[must_use]
pub fn wanted<T: Ord + Clone>(members: &BTreeMap<T, Voter>) -> BTreeSet<T> {
    let those = |test: fn(&Voter) -> bool| -> BTreeSet<T> {
        members.iter().filter(|(_, member)| test(member)).map(|(id, _)| id.clone()).collect()
    };
    let staying = those(|m| m.presence == Presence::Staying);
    let suffice = |voters: &BTreeSet<T>| staying.len() * 2 > voters.len();
    let (all, present) = (those(|_| true), those(|m| m.counts || m.presence == Presence::Staying));
    let leaves = members.values().any(|m| m.counts && m.presence == Presence::Leaving);
    let needed = members.values().any(|m| m.serves && m.presence == Presence::Staying);
    if suffice(&all) {
        all
    } else if leaves && needed && !suffice(&present) {
        staying
    } else {
        present
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each argument has one letter per member. `w` is a witness.
    fn voters(all: &str, counted: &str, staying: &str, leaving: &str) -> String {
        let member = |id: char| {
            let presence = match (staying.contains(id), leaving.contains(id)) {
                (true, _) => Presence::Staying,
                (false, true) => Presence::Leaving,
                (false, false) => Presence::Away,
            };
            (id, Voter { counts: counted.contains(id), presence, serves: id != 'w' })
        };
        wanted(&all.chars().map(member).collect()).into_iter().collect()
    }

    #[test]
    fn votes_are_taken_away_only_for_a_clean_stop_that_would_cost_a_node_its_quorum() {
        // all, counted, staying, leaving -> voters
        for (all, counted, staying, leaving, want) in [
            ("abw", "abw", "bw", "a", "abw"),
            ("abw", "abw", "b", "a", "b"),
            ("abw", "abw", "b", "w", "b"),
            ("abw", "abw", "w", "a", "abw"),
            ("abw", "abw", "b", "", "abw"),
            ("abw", "b", "", "b", "b"),
            ("abw", "b", "b", "a", "b"),
            ("abw", "b", "bw", "", "abw"),
            ("abw", "b", "ab", "", "abw"),
            ("ab", "ab", "b", "a", "b"),
            ("abcde", "abcde", "de", "c", "de"),
            ("abcde", "e", "ae", "", "ae"),
            ("abcde", "ae", "abe", "", "abcde"),
        ] {
            let case = format!("{counted} of {all} vote, {staying} stay, {leaving} leave");
            assert_eq!(voters(all, counted, staying, leaving), want, "{case}");
        }
    }

    #[test]
    fn after_a_full_shutdown_any_two_start_unless_a_node_went_on_alone() {
        for (order, want) in
            [("abw", "abw"), ("baw", "abw"), ("awb", "b"), ("wab", "b"), ("bwa", "a"), ("wba", "a")]
        {
            let (mut counted, mut up) = ("abw".to_owned(), "abw".to_owned());
            for id in order.chars() {
                up.retain(|other| other != id);
                counted = voters("abw", &counted, &up, &id.to_string());
            }
            assert_eq!(counted, want, "stopped in the order {order}");
        }
    }
}
