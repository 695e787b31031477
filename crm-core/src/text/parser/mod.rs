//! The readers of the single statements and of their parts.

pub(crate) mod acl;
pub(super) mod alert;
pub(super) mod bundle;
pub(super) mod constraint;
mod cursor;
pub(super) mod edits;
pub(super) mod fencing;
pub(super) mod resource;
pub(crate) mod rule;
pub(crate) mod sets;
mod words;

pub(crate) use constraint::{order_kind, set_option};
pub(crate) use cursor::{Cursor, Parsed, fragment, is_id};
pub(crate) use words::agent_name;
