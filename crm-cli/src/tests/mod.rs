//! Tests of whole commands against the cluster of [`crate::test_bed`].

pub(crate) mod fake_machine;
mod help;
pub(crate) mod resource;
mod running;
pub(crate) mod safe;
mod session;
mod temporary;
mod workflow;
