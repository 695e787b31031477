//! Reads the notation of `grammar.rs`, to complete statements and to generate them.

use super::grammar::{self, PARTS, Syntax, VALUES};
use std::collections::BTreeSet;

/// Alternatives, each a sequence.
type Choice = Vec<Vec<Item>>;

#[derive(Debug, PartialEq, Eq)]
enum Item {
    Word(&'static str),
    Part(&'static str),
    /// The opening bracket, and what is inside.
    Group(&'static str, Choice),
    Extension,
}

fn choice(words: &mut std::str::Split<'static, char>) -> Choice {
    let (mut out, mut items) = (Vec::new(), Vec::new());
    while let Some(word) = words.next().filter(|word| !matches!(*word, ")" | "]" | "}")) {
        match (word, PARTS.iter().find(|(name, _)| *name == word)) {
            ("|", _) => out.push(std::mem::take(&mut items)),
            ("+", _) => items.push(Item::Extension),
            ("(" | "[" | "{", _) => items.push(Item::Group(word, choice(words))),
            (_, Some((_, syntax))) => items.push(Item::Part(syntax)),
            (_, None) => items.push(Item::Word(word.trim_matches('\''))),
        }
    }
    out.push(items);
    out
}

/// Splits a pattern around its first word in capitals.
fn split(pattern: &str) -> Option<(&str, &str, &str)> {
    let (before, rest) = pattern.split_at(pattern.find(char::is_uppercase)?);
    let (name, after) = rest.split_at(rest.find(|c: char| !c.is_uppercase()).unwrap_or(rest.len()));
    Some((before, name, after))
}

fn fits(pattern: &str, word: &str) -> bool {
    let Some((before, name, after)) = split(pattern) else {
        return pattern.eq_ignore_ascii_case(word);
    };
    let Some(word) = word.strip_prefix(before) else { return false };
    let closed = VALUES.iter().any(|(known, closed, _)| *known == name && *closed);
    let valid = |value: &str| match name {
        _ if closed => grammar::values(name).iter().any(|known| known.eq_ignore_ascii_case(value)),
        "ID" | "RESOURCE" | "OBJECT" => super::parser::is_id(value),
        "ATTRIBUTE" => !value.ends_with(':') && !value.contains('='),
        _ => true,
    };
    let mut cuts = (1..=word.len()).filter_map(|at| word.split_at_checked(at));
    cuts.any(|(value, rest)| valid(value) && fits(after, rest))
}

/// Follows typed words through the syntax, in all possible ways at once.
struct Walk<'a> {
    words: &'a [&'a str],
    next: BTreeSet<&'static str>,
}

impl Walk<'_> {
    /// Returns how many words can have been read after the choice, from those numbers before it.
    fn choice(&mut self, choice: &Choice, from: &BTreeSet<usize>) -> BTreeSet<usize> {
        let sequence =
            |items: &Vec<Item>| items.iter().fold(from.clone(), |at, item| self.item(item, at));
        choice.iter().flat_map(sequence).collect()
    }

    fn item(&mut self, item: &Item, mut at: BTreeSet<usize>) -> BTreeSet<usize> {
        match item {
            _ if at.is_empty() => at,
            Item::Extension => at,
            Item::Word(pattern) => {
                self.next.extend(at.remove(&self.words.len()).then_some(*pattern));
                at.into_iter().filter(|n| fits(pattern, self.words[*n])).map(|n| n + 1).collect()
            }
            Item::Part(syntax) => self.choice(&choice(&mut syntax.split(' ')), &at),
            Item::Group("(", inner) => self.choice(inner, &at),
            Item::Group("[", inner) => &self.choice(inner, &at) | &at,
            Item::Group(_, inner) => {
                let mut new = at.clone();
                while !new.is_empty() {
                    new = &self.choice(inner, &new) - &at;
                    at.extend(&new);
                }
                at
            }
        }
    }
}

/// Returns the words for a pattern. They end where the user has to choose freely.
fn spelled(pattern: &str, names: &dyn Fn(&str) -> Vec<String>) -> Vec<String> {
    let Some((before, name, after)) = split(pattern) else { return vec![pattern.to_owned()] };
    let mut values = names(name);
    if matches!(name, "SCORE" | "FIELD" | "UNIT") || VALUES.iter().any(|v| v.0 == name && v.1) {
        values.extend(grammar::values(name).into_iter().map(str::to_owned));
    }
    if values.is_empty() {
        return Vec::from_iter(before.ends_with(['=', ':']).then(|| before.to_owned()));
    }
    let ends = spelled(after, names);
    values
        .iter()
        .flat_map(|value| ends.iter().map(move |end| format!("{before}{value}{end}")))
        .collect()
}

/// Makes random statements.
pub trait Dice {
    /// Returns a number below `limit`.
    fn below(&mut self, limit: usize) -> usize;
    /// Returns whether to use what crmsh does not have.
    fn extensions(&self) -> bool;
    /// Returns a value for a word in capitals. `known` has those of the grammar.
    fn value(&mut self, name: &str, known: &[&str]) -> String;
}

fn generate(options: &Choice, dice: &mut dyn Dice, out: &mut String) {
    let allowed = |items: &&Vec<Item>| dice.extensions() || !items.contains(&Item::Extension);
    let options: Vec<_> = options.iter().filter(allowed).collect();
    for item in options.get(dice.below(options.len().max(1))).copied().into_iter().flatten() {
        match item {
            Item::Extension => {}
            Item::Word(pattern) => {
                out.push(' ');
                let mut rest = *pattern;
                while let Some((before, name, after)) = split(rest) {
                    out.extend([before, &dice.value(name, &grammar::values(name))]);
                    rest = after;
                }
                out.push_str(rest);
            }
            Item::Part(syntax) => generate(&choice(&mut syntax.split(' ')), dice, out),
            Item::Group(bracket, inner) => {
                let times = match *bracket {
                    "(" => 1,
                    "[" => dice.below(3) / 2,
                    _ => dice.below(5).saturating_sub(2),
                };
                (0..times).for_each(|_| generate(inner, dice, out));
            }
        }
    }
}

impl Syntax {
    /// Returns what can follow the words after the keyword. `names` returns the configured names
    /// for a word in capitals.
    #[must_use]
    pub fn next(&self, words: &[&str], names: &dyn Fn(&str) -> Vec<String>) -> Vec<String> {
        let mut walk = Walk { words, next: BTreeSet::new() };
        walk.item(&Item::Part(self.rest), [0].into());
        walk.next.into_iter().flat_map(|pattern| spelled(pattern, names)).collect()
    }

    /// Returns a random statement of this kind.
    pub fn generate(&self, dice: &mut dyn Dice) -> String {
        let mut out = self.keyword().to_owned();
        generate(&choice(&mut self.rest.split(' ')), dice, &mut out);
        out
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_what_the_grammar_allows_next_is_offered() {
        let next = |line: &str| {
            let words: Vec<&str> = line.split(' ').collect();
            let names = |name: &str| Vec::from_iter((name == "NODE").then(|| "alpha".to_owned()));
            super::grammar::statement(words[0]).unwrap().next(&words[1..], &names).join(" ")
        };
        assert_eq!(next("location l web 100:"), "alpha");
        assert_eq!(next("location l web rule -inf: defined a or b lt 1"), "lifetime or rule");
        assert_eq!(next("modgroup g"), "add remove");
        assert!(next("rsc_ticket t a: web").contains("loss-policy=freeze"));
    }
}
