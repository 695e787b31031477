//! A committed revision of the CIB.

use super::configuration::Cib;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// One committed revision of the CIB.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Revision {
    /// The CIB version that this revision created.
    pub version: u64,
    /// The user or component that made the change.
    pub author: String,
    /// Description of the command that made the change.
    pub message: String,
    /// Wall clock, milliseconds since the epoch.
    pub when_ms: u64,
    /// The CIB as of this version.
    pub cib: Arc<Cib>,
}
