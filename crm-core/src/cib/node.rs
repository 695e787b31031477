//! A node as configured.

use super::nv::NvSet;
use super::value::unused;
use serde::{Deserialize, Serialize};

/// A node of the cluster as configured.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Node {
    /// Numeric id shown as `node 1: alpha`.
    pub id: u64,
    /// The node's name (uname).
    pub name: String,
    /// Permanent attributes (`standby`, `maintenance`, the user's own).
    pub attributes: NvSet,
    /// Capacities (`placement-strategy`).
    #[serde(default)]
    pub utilization: NvSet,
    /// What Pacemaker also records of a node: `id` if it is no number, `type`, `description`.
    #[serde(default, skip_serializing_if = "unused")]
    pub details: NvSet,
}

impl Node {
    /// Makes a node from its name, and the id, type and description that Pacemaker has for it.
    #[must_use]
    pub fn written(name: &str, id: Option<&str>, kind: Option<&str>, about: Option<&str>) -> Self {
        let number = id.and_then(|id| id.parse().ok());
        let id = id.filter(|id| number.is_none() && *id != name);
        let kind = kind.filter(|kind| *kind != "normal");
        let details = NvSet::of(&[("id", id), ("type", kind), ("description", about)]);
        Self { id: number.unwrap_or(0), name: name.to_owned(), details, ..Self::default() }
    }

    /// Returns its id in Pacemaker's CIB.
    #[must_use]
    pub fn uuid(&self) -> String {
        match self.id {
            0 => self.details.get("id").unwrap_or(&self.name).to_owned(),
            number => number.to_string(),
        }
    }
}
