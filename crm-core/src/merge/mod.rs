//! Compares two configurations that diverged from a common base, object by object, and merges them
//! (ADR-0016).
//!
//! An object is what a configure statement creates: a resource without the resources inside it, a
//! constraint, a node, a volume, or all fencing levels together. Each property and each default is
//! an object of its own as well. The order of objects does not matter, except for the members of a
//! group.

mod base;
mod pieces;
#[cfg(test)]
mod tests;
mod volumes;

use crate::cib::Cib;
use crate::diff::Change;
use pieces::{Flat, Key, Piece, build};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use thiserror::Error;

pub use base::{Mark, base};
pub use volumes::{left_behind, volumes_of_theirs};

/// One of the two configurations.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Side {
    /// The configuration of the node that keeps its history.
    Ours,
    /// The configuration of the node that gives up its history.
    Theirs,
}

/// Which side has changed an object since the base.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Fate {
    /// Only this side, so its version is taken.
    Only(Side),
    /// Both sides, in the same way.
    Alike,
    /// Both sides, differently. An operator has to decide.
    Conflict,
}

/// An object that has changed on at least one side since the base.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Difference {
    /// Its name, as used in [`Choices::take`].
    pub object: String,
    /// Which side has changed it.
    pub fate: Fate,
    /// Its statement in the base; `None` if it did not exist.
    pub base: Option<String>,
    /// Its statement on our side.
    pub ours: Option<String>,
    /// Its statement on their side.
    pub theirs: Option<String>,
}

impl Difference {
    /// Returns the change that this side has made to the object, if any.
    #[must_use]
    pub fn change(&self, side: Side) -> Option<Change> {
        let object = self.object.clone();
        let now = match side {
            Side::Ours => self.ours.clone(),
            Side::Theirs => self.theirs.clone(),
        };
        match (self.base.clone(), now) {
            (None, None) => None,
            (None, Some(text)) => Some(Change::Added { object, text }),
            (Some(text), None) => Some(Change::Removed { object, text }),
            (Some(from), Some(to)) => (from != to).then_some(Change::Changed { object, from, to }),
        }
    }
}

/// The operator's decisions.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Choices {
    /// The side whose version is taken in conflicts that are not in `take`.
    pub prefer: Option<Side>,
    /// The side whose version is taken for these objects, even if only one side has changed them.
    pub take: BTreeMap<String, Side>,
}

/// Why two configurations cannot be merged.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum Trouble {
    /// Objects that both sides have changed, without a decision.
    #[error("both sides have changed {}", .0.join(", "))]
    Undecided(Vec<String>),
    /// Decisions about objects that do not differ.
    #[error("{} is no object in which the two differ", .0.join(", "))]
    Unknown(Vec<String>),
    /// The remaining objects do not fit together.
    #[error("the objects do not fit together: {}", .0.join("; "))]
    Torn(Vec<String>),
}

/// The objects of the base and of both sides.
#[derive(Debug)]
struct Three<'a> {
    base: Option<&'a Cib>,
    flat: Flat,
    ours: Flat,
    theirs: Flat,
}

/// An object with its state in the base and on both sides.
struct Object<'a> {
    key: &'a Key,
    base: Option<&'a Piece>,
    ours: Option<&'a Piece>,
    theirs: Option<&'a Piece>,
}

impl<'a> Object<'a> {
    /// Returns `None` if the object is the same as in the base on both sides.
    fn fate(&self) -> Option<Fate> {
        if self.ours == self.theirs {
            return (self.ours != self.base).then_some(Fate::Alike);
        }
        Some(if self.theirs == self.base {
            Fate::Only(Side::Ours)
        } else if self.ours == self.base {
            Fate::Only(Side::Theirs)
        } else {
            Fate::Conflict
        })
    }

    const fn on(&self, side: Side) -> Option<&'a Piece> {
        match side {
            Side::Ours => self.ours,
            Side::Theirs => self.theirs,
        }
    }
}

impl<'a> Three<'a> {
    fn new(base: Option<&'a Cib>, ours: &Cib, theirs: &Cib) -> Self {
        let flat = base.map(Flat::of).unwrap_or_default();
        Self { base, flat, ours: Flat::of(ours), theirs: Flat::of(theirs) }
    }

    /// Returns all objects: ours in document order, then those that only the other side has, then
    /// those that exist only in the base.
    fn objects(&self) -> Vec<Object<'_>> {
        let mut seen = BTreeSet::new();
        let all = [&self.ours, &self.theirs, &self.flat].into_iter().flat_map(|f| &f.order);
        all.filter(|key| seen.insert(*key))
            .map(|key| Object {
                key,
                base: self.flat.pieces.get(key),
                ours: self.ours.pieces.get(key),
                theirs: self.theirs.pieces.get(key),
            })
            .collect()
    }
}

/// Returns the objects that have changed since the base. Without a base, an object that only one
/// side has counts as new there.
#[must_use]
pub fn compare(base: Option<&Cib>, ours: &Cib, theirs: &Cib) -> Vec<Difference> {
    let three = Three::new(base, ours, theirs);
    let texts = [three.base, Some(ours), Some(theirs)].map(|cib| cib.map(pieces::texts));
    let mut out: Vec<(&Key, Difference)> = Vec::new();
    for object in three.objects() {
        let Some(fate) = object.fate() else { continue };
        let text = |at: usize| texts.get(at)?.as_ref()?.get(object.key).cloned();
        let named = object.key.name();
        let (base, ours, theirs) = (text(0), text(1), text(2));
        out.push((object.key, Difference { object: named, fate, base, ours, theirs }));
    }
    out.sort_by_key(|(key, _)| *key);
    out.into_iter().map(|(_, difference)| difference).collect()
}

/// Merges both configurations: ours, with the objects that only the other side has changed, and the
/// operator's decisions.
///
/// # Errors
/// When a decision is missing, or the remaining objects do not fit together. A merged configuration
/// may still be invalid.
pub fn merge(
    base: Option<&Cib>,
    ours: &Cib,
    theirs: &Cib,
    choices: &Choices,
) -> Result<Cib, Trouble> {
    let three = Three::new(base, ours, theirs);
    let (mut order, mut kept) = (Vec::new(), BTreeMap::new());
    let mut open = Vec::new();
    let mut unknown: BTreeSet<&String> = choices.take.keys().collect();
    for object in three.objects() {
        let name = object.key.name();
        let fate = object.fate();
        let side = match (choices.take.get(&name), fate) {
            (Some(side), Some(_)) => {
                unknown.remove(&name);
                Some(*side)
            }
            (_, None | Some(Fate::Alike)) => Some(Side::Ours),
            (None, Some(Fate::Only(side))) => Some(side),
            (None, Some(Fate::Conflict)) => choices.prefer,
        };
        let Some(side) = side else {
            open.push(name);
            continue;
        };
        if let Some(piece) = object.on(side) {
            order.push(object.key.clone());
            kept.insert(object.key.clone(), piece.clone());
        }
    }
    if !unknown.is_empty() {
        return Err(Trouble::Unknown(unknown.into_iter().cloned().collect()));
    }
    if !open.is_empty() {
        open.sort();
        return Err(Trouble::Undecided(open));
    }
    let mut cib = build(&order, kept).map_err(Trouble::Torn)?;
    // Comments are no reason for a conflict: ours stay if we have changed them.
    for key in ours.notation.keys().chain(theirs.notation.keys()).collect::<BTreeSet<_>>() {
        let same = base.and_then(|base| base.notation.get(key)) == ours.notation.get(key);
        cib.note(key, if same { theirs } else { ours }.notation_of(key).clone());
    }
    cib.link();
    Ok(cib)
}

impl fmt::Display for Side {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Ours => "ours",
            Self::Theirs => "theirs",
        })
    }
}
