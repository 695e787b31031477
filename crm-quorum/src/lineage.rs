//! The generations of a cluster. Each takeover begins a new one, which records the node that took
//! over, the nodes that it excluded, and the reason. Comparing the generations of two nodes shows
//! whether one is stale or both continued separately (ADR-0010).

use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;
use thiserror::Error;

/// Identifies a node in the raft log. An id is never used again after its data directory was
/// emptied.
pub type RaftId = u64;

/// Identifies one generation: a uuid made by the caller. The first generation has the cluster's
/// uuid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct GenerationId(pub [u8; 16]);

impl fmt::Display for GenerationId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, byte) in self.0.iter().enumerate() {
            if matches!(at, 4 | 6 | 8 | 10) {
                f.write_str("-")?;
            }
            write!(f, "{byte:02x}")?;
        }
        Ok(())
    }
}

/// A text that is no uuid.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("`{text}` is no uuid")]
pub struct BadId {
    /// The text.
    pub text: String,
}

impl FromStr for GenerationId {
    type Err = BadId;

    /// Parses what `Display` writes, in upper or lower case.
    fn from_str(text: &str) -> Result<Self, BadId> {
        let bad = || BadId { text: text.to_owned() };
        let lengths = text.split('-').map(str::len);
        if !lengths.eq([8, 4, 4, 4, 12]) {
            return Err(bad());
        }
        let mut digits = text.chars().filter(|c| *c != '-').map(|c| c.to_digit(16));
        let mut digit = || digits.next().flatten().and_then(|d| u8::try_from(d).ok());
        let mut id = [0; 16];
        for byte in &mut id {
            let (high, low) = digit().zip(digit()).ok_or_else(bad)?;
            *byte = high << 4 | low;
        }
        Ok(Self(id))
    }
}

/// How it is known that a peer was off.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum How {
    /// A fence agent reported it.
    Device {
        /// The agent, as `fence_ipmilan`.
        agent: String,
        /// The device of the configuration.
        device: String,
    },
    /// An operator confirmed it (`crm node fence --confirm`).
    Hand {
        /// The operator's name.
        operator: String,
    },
}

/// Proof that the peer was powered off or reset at some moment after its fencing began. A device
/// that only cuts the peer off from storage or network is no such proof, because the peer would
/// keep its mark in `/run`.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Evidence {
    /// The peer that was off.
    pub peer: RaftId,
    /// The newest start of its daemon that was known when the fencing began.
    pub incarnation: u64,
    /// How it is known.
    pub how: How,
    /// When, in milliseconds of the wall clock. For display only.
    pub at_ms: u64,
}

/// Why the node could rule out that the peer had continued without it.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Freshness {
    /// It was up without interruption since it last heard from the peer.
    Up,
    /// An operator stated it.
    #[serde(rename = "Word")]
    Operator {
        /// The operator's name.
        operator: String,
    },
}

/// Why a generation began.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Cause {
    /// The cluster was founded.
    Founded,
    /// The peer was confirmed to be off.
    Fenced {
        /// The proof.
        evidence: Evidence,
        /// Why nothing newer can exist.
        #[serde(rename = "currency")]
        freshness: Freshness,
    },
    /// An operator forced it without proof, so the others may have continued. Shown as UNFENCED.
    Forced {
        /// The operator's name.
        operator: String,
    },
}

impl Cause {
    /// Returns whether only a person's word says that no other log has come further.
    #[must_use]
    pub const fn may_lack_history(&self) -> bool {
        match self {
            Self::Founded | Self::Fenced { freshness: Freshness::Up, .. } => false,
            Self::Fenced { freshness: Freshness::Operator { .. }, .. } | Self::Forced { .. } => {
                true
            }
        }
    }
}

/// One generation.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Generation {
    /// Counts from 0, the founding.
    pub number: u64,
    /// Its id.
    pub id: GenerationId,
    /// The node that made it.
    pub by: RaftId,
    /// The nodes that it excludes.
    pub evicted: BTreeSet<RaftId>,
    /// Why it began.
    pub cause: Cause,
    /// When, in milliseconds of the wall clock. For display only.
    pub at_ms: u64,
}

impl Generation {
    /// Describes for the operator how the generation began. `name` maps a raft id to the node's
    /// name.
    #[must_use]
    pub fn words(&self, name: impl Fn(RaftId) -> String) -> String {
        let (number, id, by) = (self.number, self.id, name(self.by));
        let how = match &self.cause {
            Cause::Founded => "the founding".to_owned(),
            Cause::Forced { operator } => format!("UNFENCED, forced on {by} by {operator}"),
            Cause::Fenced { evidence, freshness } => {
                let peer = name(evidence.peer);
                let off = match &evidence.how {
                    How::Device { agent, device } => format!("fenced by `{device}` ({agent})"),
                    How::Hand { operator } => format!("confirmed off by {operator}"),
                };
                let newer = match freshness {
                    Freshness::Up => String::new(),
                    Freshness::Operator { operator } => {
                        format!("; {operator} said that it had nothing newer")
                    }
                };
                format!("{by} without {peer}, which was {off}{newer}")
            }
        };
        format!("generation {number} ({id}): {how}")
    }
}

impl fmt::Display for Generation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.words(|id| format!("raft id {id}")))
    }
}

/// How the generations of another node compare with those of this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Relation {
    /// The same.
    Equal,
    /// This node's list is the beginning of the other one: this node is stale.
    MineStale,
    /// The other list is the beginning of this node's: the other node is stale.
    TheirsStale,
    /// Neither: both sides continued separately.
    Diverged {
        /// How many generations are common.
        common: usize,
    },
}

/// Compares two lists of generations, oldest first.
#[must_use]
pub fn relation(mine: &[GenerationId], theirs: &[GenerationId]) -> Relation {
    let common = mine.iter().zip(theirs).take_while(|(a, b)| a == b).count();
    match (common == mine.len(), common == theirs.len()) {
        (true, true) => Relation::Equal,
        (true, false) => Relation::MineStale,
        (false, true) => Relation::TheirsStale,
        (false, false) => Relation::Diverged { common },
    }
}

/// A generation that does not follow the ones before.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("generation {number} cannot follow generation {last}")]
pub struct Gap {
    /// Number of the rejected generation.
    pub number: u64,
    /// Number of the last generation.
    pub last: u64,
}

/// The generations in a node's log, oldest first. Never empty.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Lineage(Vec<Generation>);

impl Lineage {
    /// Returns the lineage of a new cluster, and of a node that has just joined one.
    #[must_use]
    pub fn founded(cluster: GenerationId) -> Self {
        Self(vec![Generation {
            number: 0,
            id: cluster,
            by: 0,
            evicted: BTreeSet::new(),
            cause: Cause::Founded,
            at_ms: 0,
        }])
    }

    /// Returns all generations, oldest first.
    #[must_use]
    pub fn generations(&self) -> &[Generation] {
        &self.0
    }

    /// Returns the ids of all generations, as sent with every call.
    #[must_use]
    pub fn ids(&self) -> Vec<GenerationId> {
        self.0.iter().map(|g| g.id).collect()
    }

    /// Returns the generation with this id.
    #[must_use]
    pub fn get(&self, id: GenerationId) -> Option<&Generation> {
        self.0.iter().find(|g| g.id == id)
    }

    /// Returns the number of the next generation.
    #[must_use]
    pub fn next(&self) -> u64 {
        self.0.last().map_or(0, |last| last.number + 1)
    }

    /// Adds a generation. Returns false if it is there already, because a proposal may be committed
    /// twice.
    ///
    /// # Errors
    /// When it does not follow the last one.
    pub fn push(&mut self, generation: Generation) -> Result<bool, Gap> {
        if self.get(generation.id).is_some() {
            return Ok(false);
        }
        if generation.number != self.next() {
            let last = self.next().saturating_sub(1);
            return Err(Gap { number: generation.number, last });
        }
        self.0.push(generation);
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(n: u8) -> GenerationId {
        GenerationId([n; 16])
    }

    #[test]
    fn lists_compare_as_beginnings_of_each_other() {
        let table: [(&[u8], &[u8], Relation); 5] = [
            (&[1, 2], &[1, 2], Relation::Equal),
            (&[1], &[1, 2], Relation::MineStale),
            (&[1, 2], &[1], Relation::TheirsStale),
            (&[1, 2], &[1, 3], Relation::Diverged { common: 1 }),
            (&[1], &[2, 1], Relation::Diverged { common: 0 }),
        ];
        for (mine, theirs, want) in table {
            let ids = |list: &[u8]| list.iter().map(|n| id(*n)).collect::<Vec<_>>();
            assert_eq!(relation(&ids(mine), &ids(theirs)), want, "{mine:?} {theirs:?}");
        }
    }

    #[test]
    fn a_name_is_read_as_it_is_written() {
        let name = GenerationId(*b"0123456789abcdef");
        assert_eq!(name.to_string().to_uppercase().parse(), Ok(name));
        for bad in
            ["", "30313233-3435-3637-3839-61626364656", "30313233-3435-3637-3839-6162636465x6"]
        {
            assert_eq!(bad.parse::<GenerationId>(), Err(BadId { text: bad.to_owned() }));
        }
        assert!("é0313233-3435-3637-3839-61626364656".parse::<GenerationId>().is_err());
    }

    #[test]
    fn a_generation_is_added_once_and_in_order() {
        let mut lineage = Lineage::founded(id(0));
        let next = Generation { number: 1, id: id(1), ..lineage.generations()[0].clone() };
        assert_eq!(lineage.push(next.clone()), Ok(true));
        assert_eq!(lineage.push(next.clone()), Ok(false));
        let late = Generation { number: 1, id: id(2), ..next };
        assert_eq!(lineage.push(late), Err(Gap { number: 1, last: 1 }));
        assert_eq!(lineage.ids(), [id(0), id(1)]);
    }

    #[test]
    fn a_generation_says_who_and_by_what_proof() {
        let evidence = Evidence {
            peer: 2,
            incarnation: 7,
            how: How::Device { agent: "fence_virsh".into(), device: "f-beta".into() },
            at_ms: 0,
        };
        let mut g = Generation {
            number: 1,
            id: GenerationId(*b"0123456789abcdef"),
            by: 1,
            evicted: BTreeSet::from([2]),
            cause: Cause::Fenced { evidence, freshness: Freshness::Up },
            at_ms: 0,
        };
        let name = "generation 1 (30313233-3435-3637-3839-616263646566): ";
        assert_eq!(
            g.to_string(),
            format!(
                "{name}raft id 1 without raft id 2, which was fenced by `f-beta` (fence_virsh)"
            )
        );
        g.cause = Cause::Forced { operator: "root".into() };
        let named = g.words(|id| ["?", "alpha"][usize::try_from(id).unwrap()].to_owned());
        assert_eq!(named, format!("{name}UNFENCED, forced on alpha by root"));
    }
}
