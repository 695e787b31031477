//! Writes what many statements have: values, attribute sets and rules.

use crate::cib::{Block, Notation, Nv, NvSet, Rule, Term};
use std::fmt::Write as _;

fn is_bare(text: &str) -> bool {
    let bare = |c: u8| c.is_ascii_alphanumeric() || matches!(c, b'_' | b'.' | b'-');
    !text.is_empty() && text.bytes().all(bare)
}

/// Quotes a value so that the lexer reads it back unchanged.
pub(super) fn value(text: &str) -> String {
    if text.chars().any(char::is_control) {
        let mut out = String::from("$'");
        for c in text.chars() {
            match c {
                '\n' => out.push_str("\\n"),
                '\r' => out.push_str("\\r"),
                '\t' => out.push_str("\\t"),
                '\'' => out.push_str("\\'"),
                '\\' => out.push_str("\\\\"),
                c if c.is_control() => {
                    let _ = write!(out, "\\u{{{:X}}}", u32::from(c));
                }
                c => out.push(c),
            }
        }
        out.push('\'');
        return out;
    }
    if is_bare(text) {
        return text.to_owned();
    }
    let mut out = String::from("\"");
    let mut chars = text.chars().peekable();
    while let Some(c) = chars.next() {
        let next = chars.peek();
        match c {
            '"' => out.push_str("\\\""),
            // Only a backslash that would escape the next character is doubled.
            '\\' if next.is_none_or(|n| matches!(n, '"' | '\\')) => out.push_str("\\\\"),
            c => out.push(c),
        }
    }
    out.push('"');
    out
}

/// Quotes a word only if necessary.
pub(super) fn word(text: &str) -> String {
    let plain = |c: char| (c.is_ascii_graphic() || c.is_alphanumeric()) && !"\"'\\".contains(c);
    match text {
        "" | "-h" | "--help" => format!("\"{text}\""),
        _ if text.chars().all(plain) => text.to_owned(),
        _ => value(text),
    }
}

fn keyed(key: &str, text: Option<&String>) -> String {
    let mut out = word(key);
    if let Some(text) = text {
        out.extend(["=", &value(text)]);
    }
    out
}

pub(crate) fn pair(nv: &Nv) -> String {
    keyed(&nv.name, nv.value.as_ref())
}

/// Returns the pairs that have a value, each after a blank.
pub(super) fn pairs(set: &NvSet) -> String {
    line(&[], set.pairs.iter().filter(|nv| nv.value.is_some()))
}

/// Returns the parts of `head`, then each pair after a blank. Most of a text is written here.
pub(super) fn line<'a>(head: &[&str], pairs: impl Iterator<Item = &'a Nv>) -> String {
    let mut out = String::with_capacity(80);
    out.extend(head.iter().copied());
    for nv in pairs {
        match &nv.value {
            Some(text) if is_bare(text) && is_bare(&nv.name) && !nv.name.starts_with('-') => {
                out.extend([" ", &nv.name, "=", text]);
            }
            _ => out.extend([" ", &pair(nv)]),
        }
    }
    out
}

/// Returns ` NAME=VALUE`, or nothing without a value.
pub(super) fn option(name: &str, text: Option<impl ToString>) -> String {
    text.map(|text| format!(" {name}={}", value(&text.to_string()))).unwrap_or_default()
}

/// Returns the score, the rules and the pairs of a block, each after `separator`.
pub(super) fn content(block: &Block, separator: &str) -> String {
    let mut out = block.score.map(|score| format!(" {score}:")).unwrap_or_default();
    out += &rules(&block.rules, separator);
    for pair in &block.pairs {
        out.extend([separator, &keyed(&pair.key(), pair.value.as_ref())]);
    }
    out
}

/// Returns a line for each block of a set.
pub(super) fn blocks(keyword: &str, set: &NvSet) -> Vec<String> {
    if set.written.is_none() && set.id.is_none() && !set.pairs.is_empty() {
        return vec![line(&[keyword], set.pairs.iter())];
    }
    let line = |block: &Block| {
        let (id, reference) =
            (option("$id", block.id.as_ref()), option("$id-ref", block.reference.as_ref()));
        [keyword, &id, &reference, &content(block, " ")].concat()
    };
    set.blocks().iter().map(line).collect()
}

/// Joins the first line of a statement, its description and its sections.
pub(super) fn statement(
    mut head: String,
    description: Option<&str>,
    sections: Vec<String>,
) -> String {
    let description = description.map(|text| format!("description={}", value(text)));
    head.reserve(sections.iter().map(|line| JOIN.len() + line.len()).sum());
    description.into_iter().chain(sections).for_each(|line| head.extend([JOIN, &line]));
    head
}

/// Returns sections in the order in which they were written.
pub(super) fn ordered(notation: &Notation, sections: &[Vec<String>]) -> Vec<String> {
    let mut lines = sections.concat();
    lines.sort_by_key(|line| notation.rank(line.split(' ').next().unwrap_or_default()));
    lines
}

/// Returns the rules, each after `separator`.
pub(crate) fn rules(all: &[Rule], separator: &str) -> String {
    all.iter().map(|one| format!("{separator}rule{}", rule(one))).collect()
}

fn rule(rule: &Rule) -> String {
    if rule.reference.is_some() {
        return option("$id-ref", rule.reference.as_ref());
    }
    let score = rule.score.as_ref().map(|score| format!(" {}:", word(score))).unwrap_or_default();
    let terms: Vec<String> = rule.terms.iter().map(term).collect();
    let terms = terms.join(if rule.any { " or " } else { " and " });
    format!(
        "{}{}{score} {terms}",
        option("$id", rule.id.as_ref()),
        option("$role", rule.role.as_ref())
    )
}

fn term(term: &Term) -> String {
    fn get<'a>(set: &'a NvSet, name: &str) -> &'a str {
        set.get(name).unwrap_or_default()
    }
    match term {
        Term::Nested(inner) => format!("({} )", rule(inner)),
        Term::Agent(set) => format!(
            "resource {}",
            word(&["class", "provider", "type"].map(|n| get(set, n)).join(":"))
        ),
        Term::Operation(set) => {
            format!("op {}{}", get(set, "name"), option("interval", set.get("interval")))
        }
        Term::Attribute(set) => {
            let (name, operation) = (word(get(set, "attribute")), get(set, "operation"));
            let wanted = match (set.get("value"), set.get("value-source")) {
                (None, _) => return format!("{operation} {name}"),
                (Some(text), None) if !text.contains(['{', '}']) => word(text),
                (Some(text), source) => word(&format!("{}{{{text}}}", source.unwrap_or("literal"))),
            };
            let kind = set.get("type").map(|kind| format!("{kind}:")).unwrap_or_default();
            format!("{name} {kind}{operation} {wanted}")
        }
        Term::Date(set) => {
            let fields =
                || pairs(&set.pairs.iter().filter(|nv| nv.name != "operation").cloned().collect());
            match get(set, "operation") {
                "lt" => format!("date lt {}", value(get(set, "end"))),
                "gt" => format!("date gt {}", value(get(set, "start"))),
                "date_spec" => format!("date spec{}", fields()),
                _ => format!("date in{}", fields()),
            }
        }
    }
}

pub(super) const JOIN: &str = " \\\n\t";
