//! Finds the newest replica of a volume from what its disks say, when the log is lost.

use std::collections::{BTreeMap, BTreeSet};

/// How far the data of a replica has come, according to its disk.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Lineage {
    /// Its generation; 0 = it never held data.
    pub generation: u64,
    /// The generations from which that one descends.
    pub history: Vec<u64>,
    /// The last checkpoint that it has stored.
    pub checkpoint: u64,
    /// The data is no mixture that an unfinished resync has left.
    pub consistent: bool,
    /// It knows of no newer data.
    pub up_to_date: bool,
}

/// Why no replica can be called the newest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Doubt {
    /// Each replica may lack writes that another one has.
    Diverged,
    /// The most advanced replica is incomplete, or knows of newer data.
    Incomplete,
}

impl Lineage {
    /// Checks that this replica has come at least as far as `other`, on the same path. A replica
    /// that was restored and then went on alone has the path, but not the checkpoint.
    #[must_use]
    pub fn includes(&self, other: &Self) -> bool {
        let path = self.generation == other.generation || self.history.contains(&other.generation);
        other.generation == 0 || (path && self.checkpoint >= other.checkpoint)
    }
}

/// Returns the nodes whose replica has everything that any of the others has.
///
/// # Errors
/// If there is none, so that a person has to decide.
pub fn newest(replicas: &BTreeMap<String, Lineage>) -> Result<BTreeSet<String>, Doubt> {
    let leads = |(_, one): &(&String, &Lineage)| replicas.values().all(|other| one.includes(other));
    let leaders: Vec<_> = replicas.iter().filter(leads).collect();
    let whole = leaders.iter().filter(|(_, one)| one.consistent && one.up_to_date);
    let whole: BTreeSet<String> = whole.map(|(node, _)| (*node).clone()).collect();
    match (leaders.is_empty(), whole.is_empty()) {
        (true, _) => Err(Doubt::Diverged),
        (false, true) => Err(Doubt::Incomplete),
        (false, false) => Ok(whole),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A sound replica with these generations, newest first.
    fn at(generations: &[u64], checkpoint: u64) -> Lineage {
        let (generation, history) = (generations[0], generations[1..].to_vec());
        Lineage { generation, history, checkpoint, consistent: true, up_to_date: true }
    }

    #[test]
    fn the_newest_replica_includes_all_others() {
        let torn = |lineage| Lineage { consistent: false, ..lineage };
        let outdated = |lineage| Lineage { up_to_date: false, ..lineage };
        let cases = [
            ("equal", at(&[2, 1], 9), at(&[2, 1], 9), Ok("a b")),
            ("b went on alone", at(&[2, 1], 9), at(&[3, 2, 1], 12), Ok("b")),
            ("b is a snapshot", at(&[2, 1], 9), at(&[2, 1], 4), Ok("a")),
            ("b was never filled", at(&[1], 0), torn(at(&[0], 0)), Ok("a")),
            ("a was being resynced", torn(at(&[2], 9)), at(&[2], 9), Ok("b")),
            ("both went on alone", at(&[3, 1], 9), at(&[2, 1], 12), Err(Doubt::Diverged)),
            ("a snapshot went on alone", at(&[1], 9), at(&[2, 1], 6), Err(Doubt::Diverged)),
            ("the source is missing", at(&[1], 3), torn(at(&[2, 1], 9)), Err(Doubt::Incomplete)),
            ("a knows better", outdated(at(&[1], 3)), torn(at(&[0], 0)), Err(Doubt::Incomplete)),
        ];
        for (case, a, b, wanted) in cases {
            let found = newest(&[("a".to_owned(), a), ("b".to_owned(), b)].into());
            let found = found.map(|nodes| Vec::from_iter(nodes).join(" "));
            assert_eq!(found, wanted.map(str::to_owned), "{case}");
        }
    }
}
