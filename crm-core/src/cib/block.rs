//! Attribute sets as written, where plain pairs are not enough: several sets of one kind, rules,
//! scores and references (ADR-0027).

use super::{Nv, NvSet, Rule, Score};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::cmp::Reverse;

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
pub(super) fn set(blocks: &mut Vec<Block>, pair: &Pair) {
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
