//! Decides whether a disk is the one that metadata in files describes.
//!
//! Files and disk can be exchanged or put back independently. A blank disk, an older state or
//! another disk must never count as the data of the replica, and the right disk must never be
//! refused, however the node stopped.

mod pins;

pub use pins::{Pin, Pins};

use crate::checksums::{Record, ZERO};

/// This many pins do not differ by damage alone.
const WRONG_PINS: usize = 3;

/// Whether a disk is the expected one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// The disk of this replica.
    Own,
    /// The disk is blank or holds an older state of this replica: the replica has lost its data.
    Lost(&'static str),
    /// The disk holds other data.
    Foreign(String),
}

/// What the label behind the volume says.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Labelled {
    /// There is none, and none was written.
    #[default]
    Never,
    /// There is none, although one was written.
    Missing,
    /// It names the expected disk.
    Same,
    /// It names this replica, from before the replica started again without data.
    Earlier,
    /// It names another replica, which is described here.
    Other(String),
}

/// How the id that the system reports for the disk compares with the stored one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Hardware {
    /// None is stored.
    #[default]
    Unknown,
    /// It is the same.
    Same,
    /// It is another one, or the disk has none.
    Other,
}

/// Counts compared blocks.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Score {
    /// Blocks that are as expected.
    pub same: usize,
    /// Blocks that are not.
    pub wrong: usize,
}

impl Score {
    /// Returns the number of compared blocks.
    #[must_use]
    pub const fn all(self) -> usize {
        self.same + self.wrong
    }

    const fn add(&mut self, same: bool) {
        if same { self.same += 1 } else { self.wrong += 1 }
    }
}

/// What was found on a disk.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "independent observations")]
pub struct Evidence {
    /// The label.
    pub label: Labelled,
    /// The id of the disk.
    pub hardware: Hardware,
    /// Samples of the disk are all zero.
    pub blank: bool,
    /// The volume may have been written to.
    pub written: bool,
    /// Pins were kept while the disk was in use. So a disk with data has pins or checksums.
    pub pinned: bool,
    /// Blocks with a certain checksum.
    pub certain: Score,
    /// Blocks with a hint.
    pub hints: Score,
    /// Pinned blocks.
    pub pins: Score,
    /// A pinned block holds what it held before its last write.
    pub undone: bool,
    /// A pinned block holds zeroes.
    pub wiped: bool,
}

impl Evidence {
    /// Adds a block whose content has the checksum `is`.
    pub const fn sample(&mut self, record: Record, is: u32) {
        match record {
            Record::Unknown => {}
            Record::Hint(sum) => self.hints.add(sum == is),
            Record::Certain(sum) => self.certain.add(sum == is),
        }
    }

    /// Adds a pinned block whose content has the checksum `is`.
    pub fn pin(&mut self, pin: Pin, is: u32) {
        self.pins.add(pin.sum == is);
        self.undone |= pin.sum != is && pin.previous == Some(is);
        self.wiped |= pin.sum != is && is == ZERO;
    }

    /// Returns whether the disk lacks writes. A few damaged blocks are repaired later instead.
    const fn went_back(&self) -> bool {
        let Score { same, wrong } = self.pins;
        if self.undone || wrong >= WRONG_PINS || same == 0 && (wrong > 1 || self.wiped) {
            return true;
        }
        // Pins are the latest writes. If they are there, other differences are damage.
        same == 0 && self.certain.wrong > 2 + self.certain.all() / 20
    }

    /// Judges the disk.
    #[must_use]
    pub fn verdict(&self) -> Verdict {
        const EARLIER: Verdict = Verdict::Lost("it holds an earlier state of this replica");
        const BLANK: Verdict = Verdict::Lost("it is blank");
        let same = self.certain.same + self.hints.same + self.pins.same;
        let wrong = self.certain.wrong + self.pins.wrong;
        let own = if self.went_back() { EARLIER } else { Verdict::Own };
        let other = || Verdict::Foreign("it holds other data".to_owned());
        match (&self.label, self.hardware) {
            (Labelled::Other(what), _) => Verdict::Foreign(format!("it holds {what}")),
            (Labelled::Earlier, _) => EARLIER,
            (Labelled::Same, _) => own,
            _ if self.blank && same == 0 && self.had_data() => BLANK,
            _ if self.blank && same == 0 => Verdict::Own,
            (Labelled::Missing, Hardware::Same) if same == 0 => Verdict::Lost("its label is gone"),
            (_, Hardware::Same) => own,
            (Labelled::Missing, _) => other(),
            // Unrelated file systems of one size have a few blocks in common.
            (Labelled::Never, Hardware::Other) if same <= wrong + self.hints.wrong => other(),
            (Labelled::Never, _) if same > 0 && same >= wrong => own,
            (Labelled::Never, _) if self.undone && same > 0 => EARLIER,
            (Labelled::Never, Hardware::Unknown) if wrong == 0 => Verdict::Own,
            (Labelled::Never, _) => other(),
        }
    }

    /// Returns whether the expected disk cannot be blank.
    fn had_data(&self) -> bool {
        if self.label == Labelled::Missing || self.certain.all() + self.pins.all() > 0 {
            return true;
        }
        // Writes with a hint may have been lost in the cache of the disk.
        match self.hardware {
            Hardware::Same if self.pinned => false,
            Hardware::Unknown if self.pinned => self.hints.all() > 0,
            Hardware::Same | Hardware::Unknown | Hardware::Other => self.written,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const fn score(same: usize, wrong: usize) -> Score {
        Score { same, wrong }
    }

    fn used() -> Evidence {
        Evidence { written: true, pinned: true, ..Evidence::default() }
    }

    fn is_lost(evidence: &Evidence) -> bool {
        matches!(evidence.verdict(), Verdict::Lost(_))
    }

    fn is_foreign(evidence: &Evidence) -> bool {
        matches!(evidence.verdict(), Verdict::Foreign(_))
    }

    proptest! {
        #[test]
        fn an_undamaged_disk_is_never_refused(
            counts: [u8; 4], labelled: bool, has_id: bool, pinned: bool,
        ) {
            let [certain, pins, same, wrong] = counts.map(|count| usize::from(count % 5));
            let evidence = Evidence {
                label: if labelled { Labelled::Same } else { Labelled::Never },
                hardware: if has_id { Hardware::Same } else { Hardware::Unknown },
                certain: score(certain, 0),
                pins: score(pins, 0),
                hints: score(same, wrong * 50),
                pinned,
                ..used()
            };
            prop_assert_eq!(evidence.verdict(), Verdict::Own);
        }
    }

    #[test]
    fn a_disk_that_went_back_is_lost_and_a_damaged_one_is_not() {
        for (label, hardware) in
            [(Labelled::Same, Hardware::Other), (Labelled::Never, Hardware::Same)]
        {
            let known = Evidence { label, hardware, ..used() };
            let with = |pins: &[(Option<u32>, u32)]| {
                let mut evidence = known.clone();
                for (previous, is) in pins.iter().copied() {
                    evidence.pin(Pin { block: 0, sum: 1, previous }, is);
                }
                evidence
            };
            assert!(is_lost(&with(&[(None, 1), (Some(2), 2)])), "the previous content");
            assert!(is_lost(&with(&[(None, 1), (None, 3), (None, 3), (None, 3)])));
            assert!(is_lost(&with(&[(None, 3), (None, 3)])) && is_lost(&with(&[(None, ZERO)])));
            assert_eq!(with(&[(Some(2), 3)]).verdict(), Verdict::Own, "one damaged block");
            let rotten = Evidence { certain: score(20, 20), ..with(&[(None, 1), (None, 3)]) };
            assert_eq!(rotten.verdict(), Verdict::Own);
            assert!(is_lost(&Evidence { certain: score(20, 20), ..known }), "without pins");
        }
    }

    #[test]
    fn a_blank_disk_is_lost_only_if_there_was_data() {
        let blank = Evidence { blank: true, ..used() };
        assert_eq!(blank.verdict(), Verdict::Own);
        assert!(is_lost(&Evidence { pinned: false, ..blank.clone() }), "of an earlier build");
        assert!(is_lost(&Evidence { hardware: Hardware::Other, ..blank.clone() }));
        assert!(is_lost(&Evidence { label: Labelled::Missing, ..blank.clone() }));
        assert!(is_lost(&Evidence { hints: score(0, 1), ..blank.clone() }));
        assert!(is_lost(&Evidence { hardware: Hardware::Same, pins: score(0, 1), ..blank }));
    }

    #[test]
    fn on_other_hardware_most_blocks_have_to_match() {
        let moved = Evidence { hardware: Hardware::Other, ..used() };
        assert!(is_foreign(&Evidence { hints: score(1, 30), ..moved.clone() }));
        assert!(is_foreign(&Evidence { certain: score(1, 30), undone: true, ..moved.clone() }));
        assert!(is_lost(&Evidence { certain: score(30, 1), undone: true, ..moved.clone() }));
        assert_eq!(Evidence { hints: score(30, 1), ..moved }.verdict(), Verdict::Own);
    }

    #[test]
    fn other_data_is_foreign_unless_the_hardware_is_the_same() {
        let other = Evidence { certain: score(0, 30), ..used() };
        assert!(is_foreign(&other));
        assert!(is_lost(&Evidence { hardware: Hardware::Same, ..other }));
        assert!(is_foreign(&Evidence { hardware: Hardware::Other, ..used() }));
        assert!(is_foreign(&Evidence { label: Labelled::Missing, pins: score(9, 0), ..used() }));
        let taken = Labelled::Other("another replica".to_owned());
        assert!(is_foreign(&Evidence { label: taken, hardware: Hardware::Same, ..used() }));
    }
}
