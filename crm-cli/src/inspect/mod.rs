//! Commands that change nothing, and tell what has happened, why, and what would happen.

pub(crate) mod audit;
pub(crate) mod events;
pub(crate) mod history;
pub(crate) mod incident;
pub(crate) mod safe;
pub(crate) mod why;
