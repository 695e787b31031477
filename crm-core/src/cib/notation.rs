//! How an object was written, where that changes nothing in the cluster.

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
    pub const fn role_word(&self, role: super::Role) -> &'static str {
        match (role, self.new_roles) {
            (super::Role::Stopped, _) => "Stopped",
            (super::Role::Started, _) => "Started",
            (super::Role::Unpromoted, false) => "Slave",
            (super::Role::Promoted, false) => "Master",
            (super::Role::Unpromoted, true) => "Unpromoted",
            (super::Role::Promoted, true) => "Promoted",
        }
    }
}

static USUAL: Notation =
    Notation { comments: Vec::new(), new_roles: false, implied: false, sections: Vec::new() };

impl super::Cib {
    /// Returns how an object was written. The keys are those of [`Self::keys`].
    #[must_use]
    pub fn notation_of(&self, key: &str) -> &Notation {
        self.notation.get(key).unwrap_or(&USUAL)
    }

    /// Records how an object was written. An object that several statements add to keeps the
    /// comments of all.
    pub fn note(&mut self, key: &str, mut notation: Notation) {
        if notation.sections.is_sorted_by_key(|word| USUAL.rank(word)) {
            notation.sections.clear();
        }
        if let Some(mut old) = self.notation.remove(key) {
            old.comments.retain(|line| !notation.comments.contains(line));
            notation.comments.splice(..0, old.comments);
        }
        if notation != USUAL {
            self.notation.insert(key.to_owned(), notation);
        }
    }
}
