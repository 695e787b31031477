//! Parses rules.

use super::cursor::{Cursor, Parsed, none_of, unexpected};
use super::words::{role_at, score_word};
use crate::cib::{NvSet, Rule, Score, Term};
use crate::diagnostic::Diagnostic;
use crate::known::DATE_FIELDS;
use crate::text::values::values;

/// Deepest nesting of parentheses.
const DEPTH_MAX: usize = 32;

/// Reads all rules that follow.
pub(crate) fn rules(cursor: &mut Cursor<'_>) -> Parsed<Vec<Rule>> {
    let mut out = Vec::new();
    while cursor.keyword(&["rule"]).is_some() {
        out.push(rule(cursor, 0)?);
    }
    Ok(out)
}

fn rule(cursor: &mut Cursor<'_>, depth: usize) -> Parsed<Rule> {
    let mut out = Rule { reference: cursor.id_after("$id-ref=")?, ..Rule::default() };
    if out.reference.is_some() {
        return Ok(out);
    }
    out.id = cursor.id_after("$id=")?;
    out.role = cursor.value("$role=").or_else(|| cursor.value("role="));
    if let Some(role) = &out.role {
        role_at(role, &cursor.last().place)?;
    }
    if let Some(word) = cursor.label() {
        // A word that is no score names a node attribute.
        if Score::leading(word).is_some()
            || word.starts_with(['-', '+'])
            || word.is_empty()
            || word.contains(':')
        {
            score_word(word, cursor.last())?;
        }
        out.set_score(word);
    }
    out.terms.push(term(cursor, depth)?);
    while let Some(word) = cursor.keyword(&["and", "or"]) {
        if out.terms.len() > 1 && out.any != (word == "or") {
            let error =
                Diagnostic::error("CRM0005", &cursor.last().place, "`and` and `or` are mixed");
            return Err(error.helping("use parentheses: `a eq 1 and ( b eq 2 or c eq 3 )`"));
        }
        out.any = word == "or";
        out.terms.push(term(cursor, depth)?);
    }
    Ok(out)
}

/// Reads `[TYPE:]COMPARISON`.
fn comparison(text: &str) -> Option<(Option<&'static str>, &'static str)> {
    let find = |name, word: &str| values(name).into_iter().find(|w| w.eq_ignore_ascii_case(word));
    match text.split_once(':') {
        Some((kind, word)) => Some((Some(find("TYPE", kind)?), find("COMPARISON", word)?)),
        None => Some((None, find("COMPARISON", text)?)),
    }
}

fn attribute<'a>(cursor: &mut Cursor<'a>) -> Parsed<&'a str> {
    const EXPECTED: &str = "a node attribute, as in `#uname eq alpha` or `defined pingd`";
    let token = cursor.word(EXPECTED)?;
    let begins = token.text.starts_with(|c: char| c.is_alphanumeric() || "_#$-%".contains(c));
    if begins && !token.text.contains('=') {
        Ok(&token.text)
    } else {
        Err(unexpected(token, EXPECTED))
    }
}

fn term(cursor: &mut Cursor<'_>, depth: usize) -> Parsed<Term> {
    // A node attribute may be called `op` or `resource`.
    let compares = cursor.tokens.get(cursor.at + 1).is_some_and(|t| comparison(&t.text).is_some());
    let words = ["(", "date", "defined", "not_defined", "resource", "op"];
    match cursor.keyword(&words[..if compares { 4 } else { 6 }]) {
        Some("(") if depth == DEPTH_MAX => {
            Err(unexpected(cursor.last(), "at most 32 levels of parentheses"))
        }
        Some("(") => {
            let inner = rule(cursor, depth + 1)?;
            cursor.one_of(&[")"]).map(|_| Term::Nested(inner))
        }
        Some("date") => date(cursor).map(Term::Date),
        Some("resource") => {
            let token = cursor.word("CLASS:PROVIDER:TYPE")?;
            let parts: Vec<_> =
                token.text.split(':').map(|p| Some(p).filter(|p| !p.is_empty())).collect();
            let (class, provider, kind) = match *parts.as_slice() {
                [class, kind] => (class, None, kind),
                [class, provider, kind] => (class, provider, kind),
                _ => return Err(unexpected(token, "CLASS:PROVIDER:TYPE; parts may be empty")),
            };
            Ok(Term::Agent(NvSet::of(&[("class", class), ("provider", provider), ("type", kind)])))
        }
        Some("op") => {
            let (name, interval) = (cursor.reference("an operation")?.0, cursor.value("interval="));
            Ok(Term::Operation(NvSet::of(&[
                ("name", Some(&name)),
                ("interval", interval.as_deref()),
            ])))
        }
        Some(word) => Ok(Term::Attribute(NvSet::of(&[
            ("operation", Some(word)),
            ("attribute", Some(attribute(cursor)?)),
        ]))),
        None => compared(cursor).map(Term::Attribute),
    }
}

fn compared(cursor: &mut Cursor<'_>) -> Parsed<NvSet> {
    let name = attribute(cursor)?;
    let token = cursor.word("a comparison, as in `eq` or `number:gt`")?;
    let (kind, word) =
        comparison(&token.text).ok_or_else(|| none_of(token, &values("COMPARISON")))?;
    let token = cursor.word("a value")?;
    let (source, value) = match token.text.strip_suffix('}').and_then(|text| text.split_once('{')) {
        Some((source @ ("param" | "meta"), name)) => (Some(source), name),
        Some(("literal", value)) => (None, value),
        _ if !token.quoted && token.text.contains(['{', '}']) => {
            return Err(unexpected(token, "a value, `param{NAME}` or `meta{NAME}`"));
        }
        _ => (None, token.text.as_str()),
    };
    Ok(NvSet::of(&[
        ("operation", Some(word)),
        ("attribute", Some(name)),
        ("type", kind),
        ("value", Some(value)),
        ("value-source", source),
    ]))
}

fn date(cursor: &mut Cursor<'_>) -> Parsed<NvSet> {
    let operation = match cursor.one_of(&["lt", "gt", "in", "spec", "in_range", "date_spec"])? {
        "in" => "in_range",
        "spec" => "date_spec",
        word => word,
    };
    let mut out = NvSet::of(&[("operation", Some(operation))]);
    if matches!(operation, "lt" | "gt") {
        let name = if operation == "lt" { "end" } else { "start" };
        // Old versions of crmsh print the name, too.
        let text = &cursor.word("a date, as in 2027-03-01")?.text;
        out.set(name, text.strip_prefix(&format!("{name}=")).unwrap_or(text));
        return Ok(out);
    }
    let ends: &[&str] = if operation == "in_range" { &["start", "end"] } else { &[] };
    let names = [ends, &DATE_FIELDS].concat();
    while let Some((name, value)) =
        cursor.take(|t| t.text.split_once('=').filter(|(n, _)| names.contains(n)))
    {
        out.set(name, value);
    }
    let bounded = ends.is_empty() || ends.iter().any(|name| out.get(name).is_some());
    if out.pairs.len() == 1 || !bounded {
        return Err(none_of(
            cursor.word(
                "`start=DATE end=DATE` after `in`, or fields such as `hours=9-16` after `spec`",
            )?,
            &names,
        ));
    }
    out.pairs.sort_by_key(|nv| {
        ["operation", "start", "end"].iter().position(|n| *n == nv.name).unwrap_or(3)
    });
    Ok(out)
}
