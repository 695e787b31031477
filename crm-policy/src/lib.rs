//! The planner: computes which resource runs on which node and the ordered actions that lead there,
//! steps through a plan, simulates changes, and explains placements.
//!
//! It uses no clock, files, sockets or randomness: the same input always gives the same output.
#![deny(clippy::wildcard_enum_match_arm)]

pub mod adopt;
pub mod audit;
pub mod forecast;
pub mod plan;
pub mod replicas;
pub mod simulate;
pub mod transition;
pub mod why;
