//! The record of one failure and its recovery (ADR-0043). `crm-operations` writes it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The clocks of two nodes, and the moments at which they notice a failure, may differ this much.
const SLACK_MS: u64 = 1_500;
/// A member notices within this time that the others have lost it.
const CUT_OFF_MS: u64 = 10_000;
/// How many steps an incident keeps, and how many outages.
pub const LINES_MAX: usize = 40;

/// Something that happened in an incident.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct Moment {
    /// When, in milliseconds since the epoch.
    pub time_ms: u64,
    /// What.
    pub text: String,
}

/// The way in which a service did not serve.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Interruption {
    /// It did not run.
    Down,
    /// Its node did not report. It was not started again, so it may have run all the time.
    Unknown,
    /// It is a volume, whose writes waited or failed.
    Stalled,
}

/// The time in which one service did not serve.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Outage {
    /// The id of the top-level resource, or the name of the volume.
    pub name: String,
    /// How it did not serve.
    pub how: Interruption,
    /// When that began, in milliseconds since the epoch.
    pub from_ms: u64,
    /// When it ended; null while it lasts.
    pub until_ms: Option<u64>,
    /// The nodes on which it ran before.
    pub before: Vec<String>,
    /// The nodes on which it runs afterwards.
    pub after: Vec<String>,
}

impl Outage {
    /// Returns how long it has lasted.
    #[must_use]
    pub fn lasted_ms(&self, now_ms: u64) -> u64 {
        self.until_ms.unwrap_or(now_ms).saturating_sub(self.from_ms)
    }
}

/// One failure and its recovery.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Incident {
    /// Its number; null until it has ended and the cluster has stored it.
    pub number: Option<u64>,
    /// When the first thing failed, in milliseconds since the epoch.
    pub began_ms: u64,
    /// When the last step was made; null while it lasts.
    pub ended_ms: Option<u64>,
    /// What failed first.
    pub cause: String,
    /// What has failed, such as `node:alpha`, `service:nfs` or `volume:r0`. The cause comes first.
    pub topics: Vec<String>,
    /// How the cluster knows that.
    pub evidence: Vec<String>,
    /// Who decided what.
    pub decisions: Vec<String>,
    /// What happened, in order.
    pub steps: Vec<Moment>,
    /// The interrupted services, the longest first.
    pub outages: Vec<Outage>,
    /// What happened to the data.
    pub data: Vec<String>,
    /// The member that has written this.
    pub seen_by: String,
    /// That member was without a quorum or down, so it may not know all.
    pub partial: bool,
}

impl Incident {
    /// Returns whether both happened at the same time, and so are two accounts of one.
    #[must_use]
    pub fn overlaps(&self, other: &Self) -> bool {
        let reaches = |one: &Self, other: &Self| {
            one.ended_ms.is_none_or(|end| other.began_ms <= end.saturating_add(SLACK_MS))
        };
        // A member that is cut off in one direction notices that after the others have recovered.
        let lost = |one: &Self, other: &Self| {
            let named = other.topics.contains(&format!("node:{}", one.seen_by));
            named
                && one.partial
                && !other.partial
                && one.began_ms.abs_diff(other.began_ms) <= CUT_OFF_MS
        };
        let together = reaches(self, other) && reaches(other, self);
        self.seen_by != other.seen_by && (together || lost(self, other) || lost(other, self))
    }

    /// Adds another account. That of a member with a quorum wins, and the other becomes evidence.
    pub fn merge(&mut self, mut other: Self) {
        // When all nodes were down, the one that ran longest knows since when.
        let blackout = |one: &Self| one.topics.first().is_some_and(|topic| topic == "cluster");
        let later = blackout(self) && blackout(&other) && other.began_ms > self.began_ms;
        if self.partial && (later || !other.partial) {
            other.number = self.number;
            std::mem::swap(self, &mut other);
        }
        let line = format!("{} saw it this way: {}", other.seen_by, other.cause);
        if other.partial && other.cause != self.cause && !self.evidence.contains(&line) {
            self.evidence.push(line);
            self.evidence.truncate(LINES_MAX);
        }
    }
}
