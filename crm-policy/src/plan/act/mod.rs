//! Makes the actions that lead from the observed state to the chosen one.

pub(super) mod actions;
pub(super) mod change;
pub(super) mod create;
pub(super) mod migrate;
pub(super) mod monitor;
pub(super) mod notify;
pub(super) mod notify_env;
pub(super) mod params;
pub(super) mod probe;
pub(super) mod withhold;
