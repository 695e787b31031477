//! Orders the actions, finds which are needed and possible, and writes the plan.

pub(super) mod cause;
pub(super) mod collective;
pub(super) mod configured;
pub(super) mod edges;
pub(super) mod graph;
pub(super) mod internal;
pub(super) mod meanings;
pub(super) mod remote_order;
pub(super) mod spread;
pub(super) mod summary;
