//! Why the cluster does not do what was asked: a code for programs, and sentences for people.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The kind of a refusal. A code keeps its name and its meaning in all later versions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Code {
    /// No resource, node, volume or job has this name.
    NotFound,
    /// The configuration would have errors, or the request makes no sense.
    Invalid,
    /// The configuration has changed since the request was made.
    Outdated,
    /// A job works on the same object.
    Busy,
    /// It would delete what is in use.
    InUse,
    /// It would stop a service.
    WouldStop,
    /// It would lose data, or the last good copy of it.
    DataLoss,
    /// A disk is missing, too small, or holds something else.
    Disk,
    /// The cluster cannot run the resource where it was asked to.
    NoPlace,
    /// A node or a daemon that is needed does not answer, or there is no quorum.
    Unavailable,
    /// A member has to be upgraded first.
    FeatureLevel,
    /// An operation of a resource, or a program, has failed.
    Failed,
    /// A person has cancelled the job, or has changed what it works on.
    Cancelled,
    /// The token is missing, unknown or expired.
    Unauthorized,
    /// The caller's role does not allow it.
    Forbidden,
    /// A code of a newer version.
    #[serde(other)]
    Other,
}

/// A refusal, or the reason why a job has failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Refusal {
    /// Its kind.
    pub code: Code,
    /// The resources, nodes or volumes that it is about.
    pub objects: Vec<String>,
    /// The reason; it may have several lines.
    pub why: String,
    /// What to do; empty if the reason says that, or if it is not known.
    pub remedy: String,
}

impl Refusal {
    /// Creates a refusal without objects and without a remedy.
    #[must_use]
    pub fn new(code: Code, why: impl Into<String>) -> Self {
        Self { code, objects: Vec::new(), why: why.into(), remedy: String::new() }
    }

    /// Adds an object.
    #[must_use]
    pub fn about(mut self, object: &str) -> Self {
        self.objects.push(object.to_owned());
        self
    }

    /// Sets the remedy.
    #[must_use]
    pub fn remedy(self, remedy: impl Into<String>) -> Self {
        Self { remedy: remedy.into(), ..self }
    }
}
