//! Turns the configuration and the histories of our nodes into the model.

pub(super) mod history;
pub(super) mod implicit;
pub(super) mod linked;
pub(super) mod meta;
pub(super) mod moves;
pub(super) mod observed;
pub(super) mod picture;
pub(super) mod read;
