//! Translates the rule language of pcs to that of crm text.

use super::text::{self, Pairs, capitalised, line, pair, remove, word};
use crate::input::{MOST_LEVELS, Mapped, words};

/// Returns `rule [$role=ROLE] [SCORE:] EXPRESSION`, and removes the options that it used.
pub(crate) fn rule(options: &mut Pairs, expression: &str) -> Mapped<String> {
    let role = remove(options, "role").map(|role| format!("$role={}", word(&capitalised(&role))));
    let attribute = remove(options, "score-attribute").map(|name| word(&format!("{name}:")));
    let score = text::score(options)?.or(attribute);
    Ok(line(&["rule", &role.unwrap_or_default(), &score.unwrap_or_default(), expression]))
}

pub(crate) fn expression(text: &str) -> Mapped<String> {
    let words = with_whole_dates(words::split(text, &['(', ')']));
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    match chain(&words, 0) {
        Some((expression, [])) => Ok(expression),
        _ => Err("the rule is not in the rule language of pcs".into()),
    }
}

/// Joins a date with the time and the zone after it. Old versions of pcs do not quote them.
fn with_whole_dates(words: Vec<String>) -> Vec<String> {
    let mut joined: Vec<String> = Vec::new();
    for word in words {
        let is_date = |text: &&mut String| {
            text.starts_with(|c: char| c.is_ascii_digit()) && text.contains('-')
        };
        let is_time = word.chars().all(|c| c.is_ascii_digit() || "+-:Z".contains(c));
        match joined.last_mut().filter(is_date) {
            Some(date) if is_time => *date += &format!(" {word}"),
            _ => joined.push(word),
        }
    }
    joined
}

/// A translation, and the words after it.
type Step<'a> = Option<(String, &'a [&'a str])>;

/// Reads terms with `and` and `or`. In pcs both have the same priority, and bind from the left.
fn chain<'a>(words: &'a [&'a str], depth: usize) -> Step<'a> {
    let (mut text, mut rest) = term(words, depth)?;
    let mut previous = None;
    while let [next, tail @ ..] = rest
        && let Some(joint) = ["and", "or"].into_iter().find(|j| j.eq_ignore_ascii_case(next))
    {
        if previous.replace(joint).is_some_and(|previous| previous != joint) {
            text = format!("( {text} )");
        }
        let (right, tail) = term(tail, depth)?;
        text += &format!(" {joint} {right}");
        rest = tail;
    }
    Some((text, rest))
}

fn term<'a>(words: &'a [&'a str], depth: usize) -> Step<'a> {
    Some(match words {
        ["(", rest @ ..] if depth < MOST_LEVELS => {
            let (inner, rest) = chain(rest, depth + 1)?;
            (format!("( {inner} )"), rest.strip_prefix(&[")"])?)
        }
        ["date", op @ ("lt" | "gt"), at, rest @ ..] => (format!("date {op} {}", word(at)), rest),
        ["date", "in_range", "to", end, rest @ ..] => (format!("date lt {}", word(end)), rest),
        ["date", "in_range", start, "to", "duration", rest @ ..] => {
            with_pairs(format!("date in {}", pair("start", start)), rest)
        }
        ["date", "in_range", start, "to", end, rest @ ..] => {
            (format!("date in {} {}", pair("start", start), pair("end", end)), rest)
        }
        ["date", ..] => return None,
        ["date-spec", rest @ ..] => with_pairs("date spec".into(), rest),
        [name, op @ ("lt" | "gt" | "lte" | "gte" | "eq" | "ne"), rest @ ..] => match rest {
            [kind @ ("string" | "integer" | "number" | "version"), value, rest @ ..]
                if !matches!(*value, "and" | "or" | ")") =>
            {
                (format!("{} {kind}:{op} {}", word(name), word(value)), rest)
            }
            [value, rest @ ..] => (format!("{} {op} {}", word(name), word(value)), rest),
            [] => return None,
        },
        [test @ ("defined" | "not_defined" | "resource"), name, rest @ ..] => {
            (format!("{test} {}", word(name)), rest)
        }
        ["op", name, rest @ ..] => with_pairs(format!("op {}", word(name)), rest),
        _ => return None,
    })
}

fn with_pairs<'a>(mut text: String, mut words: &'a [&'a str]) -> (String, &'a [&'a str]) {
    while let [first, rest @ ..] = words
        && let Some((name, value)) = first.split_once('=')
    {
        text += &format!(" {}", pair(name, value));
        words = rest;
    }
    (text, words)
}
