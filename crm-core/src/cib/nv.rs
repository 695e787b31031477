//! Ordered sets of names and values, as written. If a name is repeated, the last value wins.

use super::block::{self, Block};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// A name with its value. `None` means that there is no value attribute.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Nv {
    /// Name.
    pub name: String,
    /// Value as written.
    pub value: Option<String>,
}

/// An ordered set of name/value pairs (an attribute set of the CIB).
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct NvSet {
    /// Explicit set id, when the user gave one.
    pub id: Option<String>,
    /// The pairs that apply while no rule holds, names unique. They include what comes from a
    /// template or a reference. Change them with [`Self::set`] and [`Self::unset`].
    pub pairs: Vec<Nv>,
    /// The set as written, if that is not just `id` and `pairs`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub written: Option<Vec<Block>>,
    /// Parameters by node, where rules decide them. Only an evaluated configuration has them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub on_nodes: BTreeMap<String, Self>,
}

impl FromIterator<Nv> for NvSet {
    fn from_iter<I: IntoIterator<Item = Nv>>(pairs: I) -> Self {
        Self { pairs: pairs.into_iter().collect(), ..Self::default() }
    }
}

impl NvSet {
    /// Makes a set of the names that have a value.
    #[must_use]
    pub fn of(pairs: &[(&str, Option<&str>)]) -> Self {
        let given = pairs.iter().filter(|(_, value)| value.is_some());
        given
            .map(|(name, value)| Nv { name: (*name).to_owned(), value: value.map(str::to_owned) })
            .collect()
    }

    /// Adds the pairs whose names are missing.
    pub fn fill(&mut self, more: impl IntoIterator<Item = Nv>) {
        let own = self.pairs.len();
        self.pairs.extend(more);
        if self.pairs.len() > own.max(1) {
            let mut seen = BTreeSet::new();
            let names = self.pairs.iter().map(|pair| &pair.name).enumerate();
            let keep: Vec<bool> = names.map(|(at, name)| seen.insert(name) || at < own).collect();
            let mut keep = keep.into_iter();
            self.pairs.retain(|_| keep.next() == Some(true));
        }
    }

    /// Returns the parameters on a node.
    #[must_use]
    pub fn on(&self, node: &str) -> &Self {
        self.on_nodes.get(node).unwrap_or(self)
    }

    /// Returns true if nothing was written, not even an empty set.
    #[must_use]
    pub fn is_blank(&self) -> bool {
        self.id.is_none() && self.pairs.is_empty() && self.written.is_none()
    }

    /// Returns the value of `name`, if it has one.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&str> {
        self.pairs.iter().find(|p| p.name == name).and_then(|p| p.value.as_deref())
    }

    /// Sets `name`. An existing name keeps its place.
    pub fn set(&mut self, name: &str, value: &str) {
        self.put(Nv { name: name.to_owned(), value: Some(value.to_owned()) });
    }

    /// Same as [`Self::set`], for a pair.
    pub fn put(&mut self, new: Nv) {
        if let Some(blocks) = &mut self.written {
            block::set(blocks, &new.clone().into());
        }
        match self.pairs.iter_mut().find(|p| p.name == new.name) {
            Some(pair) => *pair = new,
            None => self.pairs.push(new),
        }
    }

    /// Removes `name`. Returns whether it was there.
    pub fn unset(&mut self, name: &str) -> bool {
        if let Some(blocks) = &mut self.written {
            blocks.retain_mut(|block| {
                let had = block.is_unconditional() && block.has(name);
                block.pairs.retain(|pair| !had || pair.name != name);
                !(had && block.pairs.is_empty() && block.id.is_none())
            });
        }
        let before = self.pairs.len();
        self.pairs.retain(|p| p.name != name);
        self.pairs.len() != before
    }

    /// Returns true if there are no pairs.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.pairs.is_empty()
    }

    /// Returns the value of a boolean (`true on yes y 1` and their opposites, in any case). `None`
    /// when it is absent or not a boolean.
    #[must_use]
    pub fn flag(&self, name: &str) -> Option<bool> {
        parse_bool(self.get(name)?)
    }
}

/// Reads a boolean in one of Pacemaker's spellings.
#[must_use]
pub fn parse_bool(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "on" | "yes" | "y" | "1" => Some(true),
        "false" | "off" | "no" | "n" | "0" => Some(false),
        _ => None,
    }
}

/// Reads a Pacemaker duration (`15s`, `15`, `500ms`, `1min`, `2h`, `PT1M30S`) into milliseconds;
/// bare numbers are seconds.
#[must_use]
pub fn parse_duration_ms(text: &str) -> Option<u64> {
    let text = text.trim();
    if let Some(rest) = text.strip_prefix(['P', 'p']) {
        return parse_iso_duration_ms(rest);
    }
    let digits = text.len() - text.trim_start_matches(|c: char| c.is_ascii_digit()).len();
    let (number, unit) = text.split_at(digits);
    let number: u64 = number.parse().ok()?;
    let factor = match unit.trim().to_ascii_lowercase().as_str() {
        "" | "s" | "sec" | "secs" | "second" | "seconds" => 1_000,
        "ms" | "msec" | "msecs" => 1,
        "m" | "min" | "mins" | "minute" | "minutes" => 60_000,
        "h" | "hr" | "hrs" | "hour" | "hours" => 3_600_000,
        _ => return None,
    };
    number.checked_mul(factor)
}

/// Reads the part of an ISO 8601 duration after the `P`. `T` may be left out where the unit is
/// clear. Months have 30 days, and years 365.
fn parse_iso_duration_ms(text: &str) -> Option<u64> {
    let (mut sum, mut number, mut time) = (0_u64, String::new(), false);
    for c in text.chars() {
        if c.is_ascii_digit() {
            number.push(c);
            continue;
        }
        let seconds = match c.to_ascii_uppercase() {
            'T' if number.is_empty() => {
                time = true;
                continue;
            }
            'Y' => 365 * 86_400,
            'M' if !time => 30 * 86_400,
            'W' => 7 * 86_400,
            'D' => 86_400,
            'H' => 3_600,
            'M' => 60,
            'S' => 1,
            _ => return None,
        };
        let count: u64 = number.parse().ok()?;
        number.clear();
        sum = sum.checked_add(count.checked_mul(seconds)?.checked_mul(1_000)?)?;
    }
    (number.is_empty() && !text.is_empty()).then_some(sum)
}
