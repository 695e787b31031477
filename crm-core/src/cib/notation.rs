//! How an object was written, where that changes nothing in the cluster.

use super::role::Role;
use serde::{Deserialize, Serialize};

/// The comments and the spelling of one object.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Notation {
    /// The comment lines above it, each with its `#`.
    pub comments: Vec<String>,
    /// Its roles are spelled `Promoted` and `Unpromoted`, not `Master` and `Slave`.
    pub new_roles: bool,
    /// The kind of an order, or the loss policy of a ticket, was left out.
    pub implied: bool,
    /// The order of its sections, if that is not the usual one.
    pub sections: Vec<String>,
}

impl Notation {
    /// The key of the comments below the last object.
    pub const END: &str = "end:";
    /// The usual order of the sections of nodes, groups, clones, bundles and alerts.
    pub const SECTIONS: [&str; 12] = [
        "docker",
        "podman",
        "rkt",
        "network",
        "storage",
        "primitive",
        "attributes",
        "params",
        "meta",
        "utilization",
        "select",
        "to",
    ];

    /// Records that a section follows.
    pub fn section(&mut self, word: &str) {
        if Self::SECTIONS.contains(&word) && !self.sections.iter().any(|known| known == word) {
            self.sections.push(word.to_owned());
        }
    }

    /// Records the spelling of a role.
    pub fn role(&mut self, word: &str) {
        self.new_roles |= word.to_ascii_lowercase().ends_with("promoted");
    }

    /// Returns a key by which sections are sorted.
    #[must_use]
    pub fn rank(&self, word: &str) -> (usize, Option<usize>) {
        let written = self.sections.iter().position(|known| known == word);
        (written.unwrap_or(usize::MAX), Self::SECTIONS.iter().position(|known| *known == word))
    }

    /// Returns the spelling of a role.
    #[must_use]
    pub const fn role_word(&self, role: Role) -> &'static str {
        match (role, self.new_roles) {
            (Role::Stopped, _) => "Stopped",
            (Role::Started, _) => "Started",
            (Role::Unpromoted, false) => "Slave",
            (Role::Promoted, false) => "Master",
            (Role::Unpromoted, true) => "Unpromoted",
            (Role::Promoted, true) => "Promoted",
        }
    }
}
