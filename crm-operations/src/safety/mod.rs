//! Answers the question "what would stop?" before a node is taken out of service.

pub mod last_copy;
