//! `crm status`: shows which resources run on which nodes, from the daemon's status.

mod check;
pub(crate) mod patience;
pub(crate) mod print;
pub(crate) mod replica_reports;
pub(crate) mod wait;

pub(crate) use crm_operations::show::{json, text};
pub(crate) use crm_operations::status::{attributes, picture};

#[cfg(test)]
mod attributes_test;
#[cfg(test)]
mod golden_test;
#[cfg(test)]
mod truth_test;
#[cfg(test)]
mod volume_troubles_test;
