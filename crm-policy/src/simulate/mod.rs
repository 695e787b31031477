//! Simulates a plan to its end: every action succeeds unless another result is given, and the
//! status becomes what the nodes would have reported.

mod change;
mod foreign;
mod input;
mod places;
mod run;
mod settle;
#[cfg(test)]
mod tests;
mod world;

pub use change::{
    Change, Impossible, NodeChange, TicketChange, assume, parse_failure, parse_outcome,
};
pub use foreign::adopt_status;
pub use input::{Ask, Policy, input, input_for, live};
pub use run::{End, Run, run, run_as};
pub use settle::{PLANS_MAX, Round, Settled, settle};
pub use world::Outcome;
