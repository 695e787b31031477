//! Turns the configuration and the histories of our nodes into the model.

pub(super) mod builder;
pub(super) mod history;
pub(super) mod implicit;
pub(super) mod meta;
pub(super) mod migrations;
pub(super) mod observed;
pub(super) mod remote_nodes;
