//! Reads attribute sets and rules.

use super::Reader;
use crate::cib::{Block, NvSet, Options, Rule, Score};
use crate::diagnostic::Place;
use crate::text::parser::{self, fragment};
use crate::yaml::placed::{Blocks, Pairs};

impl Reader<'_> {
    /// Reads what follows the first `rule` in the configure text.
    pub(super) fn rules(&mut self, text: &str, place: &Place) -> Vec<Rule> {
        self.checked(fragment(&format!("rule {text}"), place, parser::rule::rules))
            .unwrap_or_default()
    }

    pub(super) fn block(&mut self, object: &str, part: &str, pairs: Pairs) -> Block {
        let (mut out, alone) = (Block::default(), pairs.0.len() == 1);
        for (name, value) in pairs.0 {
            let text = value.value.as_deref().unwrap_or_default();
            let place = self.at(&value, text.chars().count());
            match name.value.as_str() {
                "$id" => out.id = value.value,
                "$id-ref" if alone => out.reference = value.value,
                "$rule" => out.rules = self.rules(text, &place),
                "$score" => match Score::parse(text) {
                    None => self.bad(
                        "CRM0006",
                        &place,
                        format!("`{text}` is not a score"),
                        "a number, `inf` or `-inf`",
                    ),
                    score => out.score = score,
                },
                key => {
                    let Some(pair) = self.checked(parser::sets::pair(key, value.value, &place))
                    else {
                        continue;
                    };
                    self.spans.note(format!("{object}/{part}/{}", pair.name), place);
                    out.pairs.push(pair);
                }
            }
        }
        out
    }

    pub(super) fn set(&mut self, object: &str, part: &str, sets: Blocks) -> NvSet {
        NvSet::of_blocks(sets.0.into_iter().map(|pairs| self.block(object, part, pairs)).collect())
    }

    /// Reads pairs that can have no rules and references.
    pub(super) fn plain(&mut self, object: &str, part: &str, pairs: Pairs) -> NvSet {
        for (name, _) in pairs
            .0
            .iter()
            .filter(|(name, _)| name.value.starts_with(['$', '@']) && name.value != "$id")
        {
            self.bad(
                "CRM0005",
                &self.word(name),
                format!("`{}` does not belong here", name.value),
                "a plain name",
            );
        }
        self.set(object, part, Blocks(vec![pairs])).pairs.into_iter().collect()
    }

    pub(super) fn options(&mut self, kind: Options, sets: Blocks) -> NvSet {
        let mut blocks = Vec::new();
        for pairs in sets.0 {
            let first = pairs.0.first().map(|(name, _)| self.word(name));
            let mut block = self.block(&format!("{}:", kind.word()), "options", pairs);
            block.id = block.id.filter(|id| id != kind.default_id());
            first.into_iter().for_each(|place| self.begins(&kind.name_of(&block), place));
            blocks.push(block);
        }
        NvSet::of_blocks(blocks)
    }
}
