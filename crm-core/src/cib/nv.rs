//! Ordered sets of names and values, as written. If a name is repeated, the last value wins.
//!
//! Where plain pairs are not enough, a set has [`Block`]s with scores, references and [`Rule`]s
//! (ADR-0027). The terms of a rule are sets again, so these types share a file. `xml/rule.rs`
//! evaluates rules.

use super::score::Score;
use super::value::parse_bool;
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::cmp::Reverse;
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
            set(blocks, &new.clone().into());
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

/// One attribute set as written: what follows one `params` or `meta`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Block {
    /// Its id. `None` stands for the default id.
    pub id: Option<String>,
    /// The id of the block that it stands for. It then has no content.
    pub reference: Option<String>,
    /// The block with the highest score wins. With equal scores, the last one wins.
    pub score: Option<Score>,
    /// The block applies if it has no rule, or if one of them holds.
    pub rules: Vec<Rule>,
    /// Its pairs.
    pub pairs: Vec<Pair>,
}

/// A pair of a [`Block`].
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Pair {
    /// The id by which other pairs refer to it.
    pub id: Option<String>,
    /// The id of the pair whose value it has.
    pub reference: Option<String>,
    /// Its name. Empty if it also has the name of the pair that it refers to.
    pub name: String,
    /// Its value.
    pub value: Option<String>,
}

impl From<Nv> for Pair {
    fn from(Nv { name, value }: Nv) -> Self {
        Self { name, value, ..Self::default() }
    }
}

impl Pair {
    /// Reads the part before the `=`: `NAME`, `$ID:NAME`, `$NAME`, `@ID` or `@ID:NAME`.
    #[must_use]
    pub fn keyed(key: &str, value: Option<String>) -> Self {
        let mut out = Self { name: key.to_owned(), value, ..Self::default() };
        if let Some(rest) = key.strip_prefix('@') {
            let (id, name) = rest.split_once(':').unwrap_or((rest, ""));
            (out.reference, out.name) = (Some(id.to_owned()), name.to_owned());
        } else if let Some(rest) = key.strip_prefix('$') {
            let (id, name) = rest.split_once(':').unwrap_or((rest, rest));
            (out.id, out.name) = (Some(id.to_owned()), name.to_owned());
        }
        out
    }

    /// Returns what [`Self::keyed`] reads.
    #[must_use]
    pub fn key(&self) -> String {
        match (&self.reference, &self.id, self.name.as_str()) {
            (Some(id), _, "") => format!("@{id}"),
            (Some(id), _, name) => format!("@{id}:{name}"),
            (None, Some(id), name) => format!("${id}:{name}"),
            (None, None, name) => name.to_owned(),
        }
    }

    pub(super) fn nv(&self) -> Nv {
        Nv { name: self.name.clone(), value: self.value.clone() }
    }
}

impl Block {
    /// Returns whether it has pairs of its own that always apply.
    #[must_use]
    pub fn is_unconditional(&self) -> bool {
        self.reference.is_none() && self.rules.is_empty()
    }

    /// Returns whether it has nothing but names and values, and perhaps an id.
    #[must_use]
    pub fn is_plain(&self) -> bool {
        let plain = |pair: &Pair| pair.id.is_none() && pair.reference.is_none();
        self.is_unconditional() && self.score.is_none() && self.pairs.iter().all(plain)
    }

    /// Returns whether it has a pair with this name.
    #[must_use]
    pub fn has(&self, name: &str) -> bool {
        self.pairs.iter().any(|pair| pair.name == name)
    }

    /// Adds a pair. It replaces one with the same name, whose place and id stay.
    pub fn put(&mut self, new: Pair) {
        match self
            .pairs
            .iter_mut()
            .find(|old| **old == new || (!new.name.is_empty() && old.name == new.name))
        {
            Some(old) => *old = Pair { id: new.id.clone().or_else(|| old.id.take()), ..new },
            None => self.pairs.push(new),
        }
    }
}

/// Returns the blocks without rules, the winning one first.
pub(super) fn by_precedence<'a>(
    blocks: impl DoubleEndedIterator<Item = &'a Block>,
) -> Vec<&'a Block> {
    let mut out: Vec<&Block> = blocks.rev().filter(|block| block.is_unconditional()).collect();
    out.sort_by_key(|block| Reverse(block.score.unwrap_or_default()));
    out
}

/// Sets a name in the blocks that always give it a value. Without one, the pair goes where it wins
/// and where no other object shares it.
fn set(blocks: &mut Vec<Block>, pair: &Pair) {
    let score = blocks.iter().filter_map(|block| block.score).max();
    let holds = |block: &Block| block.is_unconditional() && block.has(&pair.name);
    let contested = blocks.iter().any(|block| block.reference.is_some() || block.has(&pair.name));
    let last = blocks.len().saturating_sub(1);
    let fits = |(at, block): &(usize, &mut Block)| {
        let wins = !contested || (*at == last && block.score == score);
        block.is_unconditional() && block.id.is_none() && wins
    };
    if blocks.iter().any(holds) {
        blocks.iter_mut().filter(|block| holds(block)).for_each(|block| block.put(pair.clone()));
    } else if let Some((_, block)) = blocks.iter_mut().enumerate().find(fits) {
        block.put(pair.clone());
    } else {
        blocks.push(Block { score, pairs: vec![pair.clone()], ..Block::default() });
    }
}

impl NvSet {
    /// Makes a set from blocks. Values from other objects are added by [`super::Cib::link`].
    #[must_use]
    pub fn of_blocks(blocks: Vec<Block>) -> Self {
        let mut out = Self::default();
        let pairs = by_precedence(blocks.iter()).into_iter().flat_map(|block| &block.pairs);
        out.fill(pairs.filter(|pair| pair.reference.is_none()).map(Pair::nv));
        match blocks.as_slice() {
            [] => {}
            [one] if one.is_plain() && (one.id.is_some() || !one.pairs.is_empty()) => {
                out.id.clone_from(&one.id);
            }
            _ => out.written = Some(blocks),
        }
        out
    }

    /// Returns the set as written.
    #[must_use]
    pub fn blocks(&self) -> Cow<'_, [Block]> {
        match &self.written {
            Some(blocks) => Cow::Borrowed(blocks),
            None if self.is_blank() => Cow::Borrowed(&[]),
            None => {
                let pairs = self.pairs.iter().cloned().map(Pair::from).collect();
                Cow::Owned(vec![Block { id: self.id.clone(), pairs, ..Block::default() }])
            }
        }
    }

    /// Changes the set as written.
    pub fn change<T>(&mut self, change: impl FnOnce(&mut Vec<Block>) -> T) -> T {
        let mut blocks = self.blocks().into_owned();
        let result = change(&mut blocks);
        *self = Self::of_blocks(blocks);
        result
    }

    /// Returns the blocks that have rules.
    pub fn conditional(&self) -> impl Iterator<Item = &Block> {
        self.written.iter().flatten().filter(|block| !block.rules.is_empty())
    }
}

/// A rule as written.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Rule {
    /// The id by which other rules refer to it.
    pub id: Option<String>,
    /// The id of the rule that it stands for. It then has no terms.
    pub reference: Option<String>,
    /// The role that a location applies to.
    pub role: Option<String>,
    /// A score, or the node attribute that holds one. `None` means infinity.
    pub score: Option<String>,
    /// One true term is enough.
    pub any: bool,
    /// The conditions.
    pub terms: Vec<Term>,
}

/// A condition of a rule. The names in its sets are those of the attributes in XML.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Term {
    /// On a node attribute: `operation`, `attribute`, `type`, `value`, `value-source`.
    Attribute(NvSet),
    /// On the time: `operation`, `start`, `end`, and the fields of a duration or calendar pattern.
    Date(NvSet),
    /// On the agent: `class`, `provider`, `type`.
    Agent(NvSet),
    /// On the operation: `name`, `interval`.
    Operation(NvSet),
    /// A rule in parentheses.
    Nested(Rule),
}

impl Rule {
    /// Calls `visit` for this rule and all rules inside it.
    pub fn walk<'a>(&'a self, visit: &mut dyn FnMut(&'a Self)) {
        visit(self);
        for term in &self.terms {
            if let Term::Nested(rule) = term {
                rule.walk(visit);
            }
        }
    }

    /// Sets the score from its text.
    pub fn set_score(&mut self, text: &str) {
        self.score = match Score::parse(text) {
            Some(Score::INF) => text.starts_with('+').then(|| "+inf".to_owned()),
            Some(score) => Some(score.to_string()),
            None => Some(text.to_owned()),
        };
    }
}
