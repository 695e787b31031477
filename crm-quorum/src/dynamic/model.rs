//! Checks every state that two nodes and a witness can reach while their voters follow the real
//! [`wanted`], over an abstract raft (ADR-0033).
//!
//! Any member may be off or cut off at any step: it then takes no part in the steps. A leader may
//! believe anything about who stays and who leaves, and may lose its last entry in a crash.

use super::{Presence, Voter, wanted};
use std::collections::BTreeSet;

/// A set of members, one bit each.
type Set = u8;
const ALL: Set = 0b111;
const WITNESS: usize = 2;
const TERMS: u8 = 3;
const ENTRIES: usize = 7;

fn members(set: Set) -> impl Iterator<Item = usize> {
    (0..3).filter(move |n| set & 1 << n != 0)
}

/// An entry with the voters that are in force from it on. The sets differ during a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Entry {
    term: u8,
    voters: [Set; 2],
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Node {
    term: u8,
    leads: bool,
    log: Vec<Entry>,
}

impl Node {
    fn voters(&self) -> [Set; 2] {
        self.log.last().unwrap().voters
    }

    fn has_majority(&self, with: Set) -> bool {
        self.voters().iter().all(|set| (set & with).count_ones() * 2 > set.count_ones())
    }

    fn end(&self) -> (u8, usize) {
        (self.log.last().unwrap().term, self.log.len())
    }
}

/// Planted faults.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Flaw {
    /// The leader does not wait for the member that leaves.
    Unasked,
    /// A member that is in only one of the two sets stands for no election.
    NeverStands,
    /// A member stores the entry that ends its vote before that is committed.
    StoresEarly,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct World {
    nodes: [Node; 3],
    committed: Vec<Entry>,
}

impl World {
    /// Returns the members of `side` that elect `n`, if they are enough.
    fn electors(&self, n: usize, side: Set, flaw: Option<Flaw>) -> Option<Set> {
        let node = &self.nodes[n];
        let [old, new] = node.voters();
        let stands = if flaw == Some(Flaw::NeverStands) { old & new } else { old | new };
        let grant = members(side).filter(|other| self.nodes[*other].end() <= node.end());
        let grant = grant.map(|other| 1 << other).sum();
        (stands & side & 1 << n != 0 && node.has_majority(grant)).then_some(grant)
    }

    /// Checks whether these members can commit without the others.
    fn is_quorate(&self, side: Set, flaw: Option<Flaw>) -> bool {
        members(side).any(|n| {
            let node = &self.nodes[n];
            let follow = members(side).filter(|other| self.nodes[*other].term <= node.term);
            let leads = node.leads && node.has_majority(follow.map(|other| 1 << other).sum());
            leads || self.electors(n, side, flaw).is_some()
        })
    }

    fn broken(&self, flaw: Option<Flaw>) -> Option<&'static str> {
        let behind = |n: usize| !self.nodes[n].log.starts_with(&self.committed);
        if (1..ALL).any(|side| self.is_quorate(side, flaw) && self.is_quorate(ALL ^ side, flaw)) {
            Some("two sides are quorate")
        } else if members(ALL).any(|n| behind(n) && self.electors(n, ALL, flaw).is_some()) {
            Some("a member that lacks a committed entry can be elected")
        } else if members(ALL).all(|n| self.electors(n, ALL, flaw).is_none()) {
            Some("all members together elect nobody")
        } else {
            None
        }
    }

    fn after(&self, step: impl FnOnce(&mut Self)) -> Self {
        let mut next = self.clone();
        step(&mut next);
        next
    }

    fn elections(&self, n: usize, flaw: Option<Flaw>) -> impl Iterator<Item = Self> {
        (1..=ALL).filter_map(move |side| {
            let electors = self.electors(n, side, flaw)?;
            let term = members(electors).map(|other| self.nodes[other].term).max()? + 1;
            let elect = |next: &mut Self| {
                for other in members(electors) {
                    (next.nodes[other].term, next.nodes[other].leads) = (term, other == n);
                }
                next.nodes[n].log.push(Entry { term, voters: self.nodes[n].voters() });
            };
            (term <= TERMS).then(|| self.after(elect))
        })
    }

    /// Returns the voters that the leader may want, whatever it believes about the others.
    fn goals(&self, n: usize) -> BTreeSet<Set> {
        let [old, new] = self.nodes[n].voters();
        let kinds = [Presence::Away, Presence::Leaving, Presence::Staying];
        let goal = |belief: usize| {
            let presence = [kinds[belief % 3], kinds[belief / 3 % 3], kinds[belief / 9]];
            let voter = |m: usize| {
                let counts = (old | new) & 1 << m != 0;
                (m, Voter { counts, presence: presence[m], serves: m != WITNESS })
            };
            wanted(&members(ALL).map(voter).collect()).iter().map(|m| 1 << m).sum()
        };
        // A leader that is not in both sets serves nothing, and only hands over.
        (0..27).map(goal).filter(|goal: &Set| old & new & goal & 1 << n != 0).collect()
    }

    fn leader_steps(&self, n: usize, flaw: Option<Flaw>, out: &mut Vec<Self>) {
        let node = &self.nodes[n];
        let (term, [old, new]) = (node.term, node.voters());
        for other in members(ALL ^ 1 << n).filter(|other| self.nodes[*other].term <= term) {
            let same = node.log.iter().zip(&self.nodes[other].log).take_while(|(a, b)| a == b);
            let log = node.log.iter().take(same.count() + 1).copied().collect();
            let follower = Node { term, leads: false, log };
            let votes = |node: &Node| node.voters().iter().any(|set| set & 1 << other != 0);
            let new = follower.end().0 == term && follower.log.len() > self.committed.len();
            let early = new && flaw != Some(Flaw::StoresEarly);
            if !(early && votes(&self.nodes[other]) && !votes(&follower)) {
                out.push(self.after(|next| next.nodes[other] = follower));
            }
        }
        let has = |m: &usize| self.nodes[*m].term == term && self.nodes[*m].log == node.log;
        if node.has_majority(members(ALL).filter(has).map(|m| 1 << m).sum())
            && node.log.len() > self.committed.len()
        {
            out.push(self.after(|next| next.committed.clone_from(&node.log)));
        }
        out.push(self.after(|next| next.nodes[n].leads = false));
        if !self.committed.starts_with(&node.log) {
            // The others may get an entry before the leader has it on its own disk.
            let lose = |next: &mut Self| {
                next.nodes[n].leads = false;
                next.nodes[n].log.pop();
            };
            return out.push(self.after(lose));
        }
        for goal in self.goals(n).into_iter().filter(|goal| [old, new] != [*goal; 2]) {
            let direct = goal == old || goal == new || flaw == Some(Flaw::Unasked);
            let voters = [if direct { goal } else { new }, goal];
            out.push(self.after(|next| next.nodes[n].log.push(Entry { term, voters })));
        }
    }
}

/// Returns the number of states, or a law that is broken.
fn search(flaw: Option<Flaw>) -> Result<usize, (&'static str, Box<World>)> {
    let log = vec![Entry { term: 0, voters: [ALL; 2] }];
    let node = Node { term: 0, leads: false, log: log.clone() };
    let first = World { nodes: [node.clone(), node.clone(), node], committed: log };
    let (mut seen, mut open) = (BTreeSet::from([first.clone()]), vec![first]);
    while let Some(world) = open.pop() {
        if let Some(law) = world.broken(flaw) {
            return Err((law, Box::new(world)));
        }
        let mut next = Vec::new();
        for n in members(ALL) {
            if world.nodes[n].leads {
                world.leader_steps(n, flaw, &mut next);
            } else {
                next.extend(world.elections(n, flaw));
            }
        }
        next.retain(|world| world.nodes.iter().all(|node| node.log.len() <= ENTRIES));
        open.extend(next.into_iter().filter(|world| seen.insert(world.clone())));
    }
    Ok(seen.len())
}

#[test]
fn two_sides_are_never_quorate_and_all_members_together_always_are() {
    println!("{} states", search(None).unwrap());
}

#[test]
fn planted_faults_are_caught() {
    let law = |flaw| search(Some(flaw)).unwrap_err().0;
    assert_eq!(law(Flaw::Unasked), "two sides are quorate");
    for flaw in [Flaw::NeverStands, Flaw::StoresEarly] {
        assert_eq!(law(flaw), "all members together elect nobody");
    }
}
