//! The meanings of an order between two actions.

use std::ops::BitOr;

/// What an order means for its two actions, `first` and `then`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Link(u32);

impl Link {
    pub(crate) const NONE: Self = Self(0);
    /// `first` ends before `then` begins, when both happen.
    pub(crate) const ORDERED: Self = Self(1);
    /// Applies only when `first` is not part of a live migration.
    pub(crate) const UNLESS_FIRST_MIGRATES: Self = Self(1 << 1);
    /// Stop and start of one resource, or of it and the one below it: if `then` is needed or
    /// impossible, the stop is needed.
    pub(crate) const RESTART: Self = Self(1 << 2);
    /// Applies only when both are on the same node.
    pub(crate) const SAME_NODE: Self = Self(1 << 3);
    /// `then` needed ⇒ `first` needed.
    pub(crate) const THEN_IMPLIES_FIRST: Self = Self(1 << 4);
    /// `first` needed ⇒ `then` needed.
    pub(crate) const FIRST_IMPLIES_THEN: Self = Self(1 << 5);
    /// `then` needed and its resource promoted ⇒ `first` needed.
    pub(crate) const PROMOTED_THEN_IMPLIES_FIRST: Self = Self(1 << 6);
    /// `first` needed ⇒ `then` needed, on the node of `first`.
    pub(crate) const FIRST_IMPLIES_THEN_THERE: Self = Self(1 << 7);
    /// `first` impossible ⇒ `then` impossible.
    pub(crate) const BLOCKS: Self = Self(1 << 8);
    /// `first` needed ⇒ `then` is in the graph, even if it is not needed.
    pub(crate) const SHOWS_THEN: Self = Self(1 << 9);
    /// `then` needed ⇒ `first` is in the graph, even if it is not needed.
    pub(crate) const SHOWS_FIRST: Self = Self(1 << 10);
    /// Applies only when `first` is needed and both are on the same node (resources that must be
    /// apart).
    pub(crate) const APART: Self = Self(1 << 11);
    /// Applies only when `first` is needed and its node is that of `then`, or the one `then`
    /// migrates to (capacity that becomes free).
    pub(crate) const FREED: Self = Self(1 << 12);
    /// Made by the cluster: also valid between a resource on a guest node and the guest itself.
    pub(crate) const GUEST: Self = Self(1 << 13);
    /// `then` needed ⇒ `first` not needed.
    pub(crate) const CANCELS: Self = Self(1 << 14);
    /// `first` impossible ⇒ `then` impossible, unless the state that `then` leads to is already
    /// reached.
    pub(crate) const ASYMMETRIC: Self = Self(1 << 15);
    /// The two never run at the same time.
    pub(crate) const SERIALIZE: Self = Self(1 << 16);
    /// `first` is one of the inputs that `then` counts.
    pub(crate) const COUNTED: Self = Self(1 << 17);
    /// `then` not migratable or impossible ⇒ `first` impossible; `then` needed ⇒ `first` needed.
    pub(crate) const MIGRATION: Self = Self(1 << 18);
    /// `first` impossible ⇒ `then` is a real action, not part of a migration.
    pub(crate) const ELSE_THEN: Self = Self(1 << 19);
    /// As [`Self::BLOCKS`], unless the resource of `first` is active (probes on guest nodes).
    pub(crate) const NESTED_PROBE: Self = Self(1 << 20);

    pub(crate) const fn any(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }

    /// Returns whether the two share a meaning. `SERIALIZE` counts as `ORDERED`.
    pub(crate) const fn resembles(self, other: Self) -> bool {
        let serial = Self::ORDERED.0 | Self::SERIALIZE.0;
        self.any(other) || (self.0 & serial != 0 && other.0 & serial != 0)
    }

    pub(crate) const fn is_none(self) -> bool {
        self.0 == 0
    }

    pub(crate) const fn without(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }

    /// Returns whether it only orders actions in the graph. An impossible `first` is then left out.
    pub(crate) const fn only_orders(self) -> bool {
        self.without(Self(Self::ORDERED.0 | Self::SHOWS_THEN.0 | Self::SHOWS_FIRST.0)).is_none()
    }
}

impl BitOr for Link {
    type Output = Self;
    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}
