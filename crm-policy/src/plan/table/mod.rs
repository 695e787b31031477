//! The table of actions and the orders between them. `act` fills it, and `sequence` evaluates it.

pub(super) mod actions;
pub(super) mod bundles;
pub(super) mod link;
pub(super) mod order;
pub(super) mod places;
