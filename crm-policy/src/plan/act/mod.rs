//! Makes the actions that lead from the observed state to the chosen one.

pub(super) mod change;
pub(super) mod create;
pub(super) mod migrate;
pub(super) mod monitor;
pub(super) mod probe;
pub(super) mod withhold;
