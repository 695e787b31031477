//! Finds the last configuration that two sides have in common: the newest revision before the first
//! one that differs.

use crate::cib::{Cib, Revision};
use crate::text::show;
use fnv::FnvHasher;
use serde::{Deserialize, Serialize};
use std::fmt::Write as _;
use std::hash::Hasher;
use std::sync::Arc;

/// The description of a revision without its configuration. Nodes compare it to find equal
/// revisions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark {
    /// The CIB version that this revision created.
    pub version: u64,
    /// The user or component that made the change.
    pub author: String,
    /// Description of the command that made the change.
    pub message: String,
    /// Wall clock, milliseconds since the epoch.
    pub when_ms: u64,
    /// Digest of the configuration.
    pub digest: u64,
}

impl Mark {
    /// Returns the mark of a revision.
    #[must_use]
    pub fn of(revision: &Revision) -> Self {
        Self {
            version: revision.version,
            author: revision.author.clone(),
            message: revision.message.clone(),
            when_ms: revision.when_ms,
            digest: digest(&revision.cib),
        }
    }
}

/// Returns the FNV-1a hash of the configuration as text. A weak hash is enough, because author,
/// message, time and version must be equal as well.
fn digest(cib: &Cib) -> u64 {
    let mut text = show(cib);
    for ticket in &cib.rsc_tickets {
        let _infallible = write!(text, "{ticket:?}");
    }
    let mut hash = FnvHasher::default();
    hash.write(text.as_bytes());
    hash.finish()
}

/// Returns the newest revision that both sides have, if the kept revisions reach back that far.
/// Equal revisions after the first difference are ignored, because they are equal by chance.
#[must_use]
pub fn base<'a>(ours: &'a [Arc<Revision>], theirs: &[Mark]) -> Option<&'a Revision> {
    let mut common = None;
    for revision in ours {
        match theirs.iter().find(|mark| mark.version == revision.version) {
            Some(mark) if *mark == Mark::of(revision) => common = Some(&**revision),
            Some(_) => break,
            // This revision is older than the ones that they keep, or newer than their last one.
            None if common.is_some() => break,
            None => {}
        }
    }
    common
}
