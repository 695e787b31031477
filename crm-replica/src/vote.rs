//! Decides which content of a block is right when replicas or checksums disagree.

use crate::checksums::Checked;

/// What a peer can say about the right content of a block.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Standing {
    /// It is in sync, so any difference is damage on one side.
    InSync,
    /// It has every acknowledged write, but may differ in writes that a crash interrupted.
    Current,
    /// It may have old data.
    Behind,
}

/// Returns the checksum of the right content; `None` = no replica has it.
///
/// Content that matches the checksum stored here wins. Then content that matches its own stored
/// checksum, then the majority, then this replica. Content that this replica may have served
/// already is changed only by peers in sync. If none of these has the block, it is any content that
/// matches the checksum of a peer in sync.
pub(crate) fn right_sum(own: Checked, peers: &[(Standing, Checked)]) -> Option<u32> {
    let held = |sum: u32, also_behind: bool| {
        let counts = |standing: Standing| also_behind || standing != Standing::Behind;
        peers.iter().any(|(standing, block)| counts(*standing) && block.sum() == Some(sum))
    };
    match own {
        // A hint may be older than an acknowledged write, and so may a replica that is behind.
        Checked::Suspect { hint, .. } if held(hint, false) => return Some(hint),
        Checked::Damaged { expected: Some(sum), .. } if held(sum, true) => return Some(sum),
        _ => {}
    }
    let served = matches!(own, Checked::Good(_) | Checked::Unknown(_));
    let votes = |standing: Standing| match standing {
        Standing::InSync => true,
        Standing::Current => !served,
        Standing::Behind => false,
    };
    let others = peers.iter().filter(|(standing, _)| votes(*standing)).map(|(_, block)| *block);
    let voters: Vec<Checked> = others.chain([own]).collect();
    let weight = |sum: u32| {
        let holders = || voters.iter().filter(move |block| block.sum() == Some(sum));
        let proven = holders().any(|block| matches!(block, Checked::Good(_)));
        let sound = holders().any(|block| !matches!(block, Checked::Damaged { .. }));
        (proven, sound, holders().count(), own.sum() == Some(sum))
    };
    let best = voters.iter().filter_map(|block| block.sum()).max_by_key(|sum| weight(*sum));
    // Two disks are not damaged in the same way. Then it is their checksums that are wrong.
    let is_credible = |best: &u32| matches!(weight(*best), (_, true, ..) | (_, _, 2.., _));
    // The mark of a lost block has no checksum. The disk on which it was lost still has one.
    let remembered = peers.iter().find_map(|peer| match *peer {
        (Standing::InSync, Checked::Damaged { expected: Some(sum), .. }) => {
            held(sum, true).then_some(sum)
        }
        _ => None,
    });
    best.filter(is_credible).or(remembered)
}

#[cfg(test)]
mod tests {
    use super::Standing::{Behind, Current, InSync};
    use super::*;
    use Checked::{Good, Suspect, Unknown};

    fn damaged(is: u32, expected: u32) -> Checked {
        Checked::Damaged { is: Some(is), expected: Some(expected) }
    }

    #[test]
    fn a_hint_wins_only_with_a_peer_that_has_every_acknowledged_write() {
        let own = Suspect { is: 2, hint: 1 };
        assert_eq!(right_sum(own, &[(Current, Unknown(1))]), Some(1));
        assert_eq!(right_sum(own, &[(Behind, Good(1))]), Some(2));
        assert_eq!(right_sum(own, &[]), Some(2));
    }

    #[test]
    fn a_damaged_block_comes_from_any_replica_that_matches_its_checksum() {
        assert_eq!(right_sum(damaged(2, 1), &[(Behind, Unknown(1))]), Some(1));
        assert_eq!(right_sum(damaged(2, 1), &[(Behind, Good(3))]), None);
        assert_eq!(right_sum(damaged(2, 1), &[(InSync, damaged(3, 1))]), None);
    }

    #[test]
    fn a_marked_block_comes_from_any_replica_that_matches_the_checksum_of_one_in_sync() {
        let mark = Checked::Damaged { is: None, expected: None };
        assert_eq!(right_sum(mark, &[(InSync, damaged(2, 1)), (Behind, Good(1))]), Some(1));
        assert_eq!(right_sum(mark, &[(InSync, damaged(2, 1)), (Behind, Good(3))]), None);
        assert_eq!(right_sum(mark, &[(Behind, damaged(2, 1)), (Behind, Good(1))]), None);
    }

    #[test]
    fn equal_bytes_on_two_disks_beat_their_checksums() {
        assert_eq!(right_sum(damaged(2, 1), &[(InSync, damaged(2, 1))]), Some(2));
    }

    #[test]
    fn a_checksum_beats_the_majority_and_the_majority_beats_this_replica() {
        let two = [(InSync, Unknown(2)), (InSync, Unknown(2))];
        assert_eq!(right_sum(Good(1), &two), Some(1));
        assert_eq!(right_sum(Unknown(1), &two), Some(2));
        assert_eq!(right_sum(Unknown(1), &two[..1]), Some(1));
        assert_eq!(right_sum(Unknown(1), &[(InSync, Good(2))]), Some(2));
    }

    #[test]
    fn what_may_have_been_served_stays_against_a_peer_that_is_being_resynced() {
        assert_eq!(right_sum(Unknown(1), &[(Current, Good(2)), (Current, Good(2))]), Some(1));
    }
}
