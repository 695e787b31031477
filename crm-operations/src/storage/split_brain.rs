//! Applies the options `after-sb-*`: whose changes are discarded after a split brain.

use crm_core::cib::{BesidePrimary, Victim, VolumeOptions};
use crm_core::report::VolumeStatus;
use std::ops::RangeInclusive;

/// One of the two replicas of a split brain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Side {
    /// Its node.
    pub node: String,
    /// It is primary now.
    pub primary: bool,
    /// The bytes that it has changed alone, at least and at most. A crash widens the range.
    pub changed_bytes: RangeInclusive<u64>,
    /// When it got the role in which it went on alone. `None` after a later promotion: the cluster
    /// makes one after a boot, and that says nothing about which data is newer.
    pub promoted_ms: Option<u64>,
}

impl Side {
    /// Reads the status of a replica. `None`: it has no split brain with that peer that a rule
    /// can end. If a disk went back in time, nobody has counted what it lacks.
    #[must_use]
    pub fn of(node: &str, status: &VolumeStatus, peer: &str) -> Option<Self> {
        let other = status
            .peers
            .iter()
            .find(|p| p.node == peer && p.is_split_brain() && !p.is_split_by_restore())?;
        let primary = status.primary;
        let promoted_ms = status.promoted_ms.filter(|_| !other.promoted_again);
        let changed_bytes = other.written_alone_bytes..=other.out_of_sync_bytes;
        Some(Self { node: node.to_owned(), primary, changed_bytes, promoted_ms })
    }
}

/// Returns the side with the lower value. A tie decides nothing: data is never given up by chance.
fn lower<T: Ord>([a, b]: &[Side; 2], value: impl Fn(&Side) -> Option<T>) -> Option<&Side> {
    let order = value(a)?.cmp(&value(b)?);
    order.is_ne().then_some(if order.is_lt() { a } else { b })
}

/// Returns the side that has changed less, if that is certain.
fn surely_fewer([a, b]: &[Side; 2]) -> Option<&Side> {
    let has_fewer =
        |(one, other): &(&Side, &Side)| one.changed_bytes.end() < other.changed_bytes.start();
    [(a, b), (b, a)].into_iter().find(has_fewer).map(|(one, _)| one)
}

/// Returns the side whose changes the options give up. It is never a primary.
#[must_use]
pub fn victim<'a>(options: &VolumeOptions, sides: &'a [Side; 2]) -> Option<&'a Side> {
    let (rule, beside_primary) = options.after_split_brain();
    let named = match rule {
        Victim::Nobody => None,
        Victim::YoungerPrimary => lower(sides, |side| side.promoted_ms.map(std::cmp::Reverse)),
        Victim::OlderPrimary => lower(sides, |side| side.promoted_ms),
        Victim::ZeroChanges => sides.iter().find(|side| *side.changed_bytes.end() == 0),
        Victim::LeastChanges => surely_fewer(sides),
        Victim::Node(node) => sides.iter().find(|side| side.node == node),
    };
    let is_newly_primary = |side: &Side| side.primary && side.promoted_ms.is_none();
    let chosen = match beside_primary {
        _ if sides.iter().all(|side| !side.primary) => named,
        BesidePrimary::Nobody => None,
        BesidePrimary::Consensus => named,
        BesidePrimary::Secondary if sides.iter().any(is_newly_primary) => None,
        BesidePrimary::Secondary => sides.iter().find(|side| !side.primary),
    };
    chosen.filter(|side| !side.primary)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_rule_names_its_side_and_never_a_primary() {
        // Alpha was promoted first, and has changed more.
        let cases = [
            ("disconnect", "disconnect", "", 4096, ""),
            ("discard-younger-primary", "disconnect", "", 4096, "delta"),
            ("discard-older-primary", "disconnect", "", 4096, "alpha"),
            ("discard-zero-changes", "disconnect", "", 4096, ""),
            ("discard-zero-changes", "disconnect", "", 0, "delta"),
            ("discard-least-changes", "disconnect", "", 4096, "delta"),
            ("discard-least-changes", "disconnect", "", 8192, ""),
            ("discard-node-alpha", "disconnect", "", 4096, "alpha"),
            ("discard-least-changes", "disconnect", "alpha", 4096, ""),
            ("discard-least-changes", "consensus", "alpha", 4096, "delta"),
            ("discard-least-changes", "consensus", "delta", 4096, ""),
            ("disconnect", "discard-secondary", "delta", 4096, "alpha"),
            ("disconnect", "discard-secondary", "", 4096, ""),
            ("discard-node-alpha", "discard-secondary", "alpha delta", 4096, ""),
        ];
        for case @ (none, one, primaries, changed, expected) in cases {
            let rules = [("after-sb-0pri", none), ("after-sb-1pri", one)];
            let options = VolumeOptions(rules.map(|(k, v)| (k.to_owned(), v.to_owned())).into());
            let sides = [("alpha", 8192, 1), ("delta", changed, 2)].map(|(node, bytes, ms)| Side {
                node: node.to_owned(),
                primary: primaries.contains(node),
                changed_bytes: bytes..=bytes,
                promoted_ms: Some(ms),
            });
            let found = victim(&options, &sides).map_or("", |side| &side.node);
            assert_eq!(found, expected, "{case:?}");
        }
    }

    #[test]
    fn marks_of_a_crash_do_not_outweigh_changes() {
        let options = VolumeOptions(
            [("after-sb-0pri".to_owned(), "discard-least-changes".to_owned())].into(),
        );
        for (alpha, expected) in [(2..=32, None), (2..=8, Some("alpha")), (13..=32, Some("delta"))]
        {
            let sides = [("alpha", alpha), ("delta", 12..=12)].map(|(node, changed_bytes)| Side {
                node: node.to_owned(),
                primary: false,
                changed_bytes,
                promoted_ms: None,
            });
            assert_eq!(victim(&options, &sides).map(|side| side.node.as_str()), expected);
        }
    }

    #[test]
    fn a_later_promotion_decides_nothing() {
        for (none, one) in
            [("discard-older-primary", "consensus"), ("disconnect", "discard-secondary")]
        {
            let rules = [("after-sb-0pri", none), ("after-sb-1pri", one)];
            let options = VolumeOptions(rules.map(|(k, v)| (k.to_owned(), v.to_owned())).into());
            let sides = [("alpha", None), ("delta", Some(2))].map(|(node, promoted_ms)| Side {
                node: node.to_owned(),
                primary: node == "alpha",
                changed_bytes: 1..=1,
                promoted_ms,
            });
            assert_eq!(victim(&options, &sides), None, "{none} {one}");
        }
    }
}
