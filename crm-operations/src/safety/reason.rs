//! How a member goes, and why a service would stop then.

use serde::Serialize;

/// How a member goes out of service.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Way {
    /// It runs no resources any more, but keeps its vote.
    Standby,
    /// Its services move away, then its daemons stop.
    Stop,
    /// It fails without a warning.
    Loss,
}

/// What is lacking without a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Lack {
    /// The others have no quorum.
    Votes,
    /// The others cannot fence the member.
    Fencing,
    /// A volume has too few good copies.
    Copies,
    /// Another node lacks a secret that a service needs.
    Secret,
    /// Another node has no room for its own state.
    Space,
    /// No other node may or can run a service.
    Place,
}

/// A reason why services would stop.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, schemars::JsonSchema)]
pub struct Reason {
    /// Its kind.
    pub code: Lack,
    /// The reason, in one clause.
    pub text: String,
}
