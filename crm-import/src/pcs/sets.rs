//! Reads pairs, sets of attributes and rules, in the old and the new layout.

use crate::input::{Item, Mapped, words};
use crate::output::rule;
use crate::output::text::{self, Pairs, line, remove, section};

/// Removes the `(id:ID)` or `(id: ID)` at the end of a line.
pub(super) fn without_id(text: &str) -> &str {
    text.rsplit_once("(id:").filter(|(_, id)| id.ends_with(')')).map_or(text, |(t, _)| t.trim_end())
}

/// Removes the `(ID)` after an operation or a mapping.
pub(super) fn without_bare_id(text: &str) -> &str {
    let split = text.strip_suffix(')').and_then(|text| text.rsplit_once(" ("));
    split.map_or(text, |(text, _)| text)
}

/// Returns the words before the first `NAME=VALUE`, and the pairs. Early versions do not quote
/// values, so a later word without `=` continues the value before it.
pub(super) fn split(text: &str) -> (Vec<String>, Pairs) {
    let (mut leading, mut pairs) = (Vec::new(), Pairs::new());
    for word in words::pairs(without_id(text)) {
        match (word.split_once('=').filter(|(name, _)| !name.is_empty()), pairs.last_mut()) {
            (Some((name, value)), _) => pairs.push((name.to_owned(), value.to_owned())),
            (None, Some((_, value))) => *value += &format!(" {word}"),
            (None, None) => leading.push(word),
        }
    }
    (leading, pairs)
}

/// Takes the pairs of a line that has nothing else.
pub(super) fn pair_line(item: &Item) -> Pairs {
    if item.key.is_empty() { only_pairs(item, &item.value) } else { Pairs::new() }
}

/// Takes the item if the text, which is a part of it, has only pairs.
pub(super) fn only_pairs(item: &Item, text: &str) -> Pairs {
    let (leading, pairs) = split(text);
    if !leading.is_empty() {
        return Pairs::new();
    }
    item.take();
    pairs
}

/// Takes the pairs of the lines below an item.
pub(super) fn pairs_below(item: &Item) -> Pairs {
    item.children.iter().flat_map(pair_line).collect()
}

#[derive(Default)]
pub(super) struct Set {
    pub(super) id: Option<String>,
    /// The score and the rule, as crm text.
    pub(super) condition: String,
    pub(super) pairs: Pairs,
}

/// Reads `LABEL: PAIRS`, or `LABEL: ID [score=SCORE]` with the pairs and a rule below it.
pub(super) fn set(item: &Item) -> Mapped<Set> {
    let (mut id, mut pairs) = split(&item.value);
    let mut condition = Vec::new();
    if !id.is_empty() {
        condition.extend(text::score(&mut pairs)?);
    }
    for rule in item.all("Rule") {
        condition.push(format!("rule {}", expression(rule)?));
    }
    for secrets in item.children.iter().filter(|child| child.key.starts_with("Secret ")) {
        secrets.skip("this secret is stored outside the CIB; set it again");
    }
    pairs.extend(pairs_below(item));
    Ok(Set { id: id.pop(), condition: line(&condition), pairs })
}

/// Takes the sets with one of the labels, and spells each with the keyword.
pub(super) fn sections(item: &Item, labels: &[&str], keyword: &str) -> Vec<String> {
    let items = item.children.iter().filter(|child| labels.contains(&child.key.as_str()));
    let sets = items.filter_map(|item| item.settle(set(item)));
    sets.map(|set| section(&line(&[keyword, &set.condition]), &set.pairs)).collect()
}

pub(super) fn meta(item: &Item) -> Vec<String> {
    sections(item, &["Meta Attrs", "Meta Attributes", "Meta options"], "meta")
}

pub(super) fn description(item: &Item) -> Vec<String> {
    item.get("Description").map(|text| text::pair("description", text)).into_iter().collect()
}

/// Takes the terms of a rule. A term that cannot be read fails the whole rule, because the other
/// terms alone mean something else.
pub(super) fn expression(item: &Item) -> Mapped<String> {
    let joint = remove(&mut split(item.take()).1, "boolean-op");
    let mut terms = Vec::new();
    for child in &item.children {
        terms.push(match child.key.as_str() {
            "Rule" => format!("( {} )", expression(child)?),
            "Expression" => {
                let text = without_id(child.take());
                let duration = child.get("Duration").map(without_id).unwrap_or_default();
                rule::expression(&match child.get("Date Spec") {
                    Some(spec) => format!("date-spec {}", without_id(spec)),
                    None => line(&[text, duration]),
                })?
            }
            _ => return Err("a rule has a line that is not an expression".into()),
        });
    }
    if terms.is_empty() {
        return Err("a rule has no expression".into());
    }
    Ok(terms.join(if joint.as_deref() == Some("or") { " or " } else { " and " }))
}
