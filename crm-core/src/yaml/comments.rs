//! Keeps the comments of a YAML document. A comment belongs to the object that begins below it, or
//! else to the object in which it stands.

use crate::cib::{Cib, Notation};
use std::collections::BTreeMap;

/// The key of the object that begins in a line, by the line's number from 1.
pub(super) type Starts = BTreeMap<usize, String>;

fn indent(line: &str) -> usize {
    line.len() - line.trim_start().len()
}

/// Splits a line before its comment. `quote` is the quote that is open, also from earlier lines.
fn split<'a>(line: &'a str, quote: &mut Option<char>) -> (&'a str, &'a str) {
    let (mut before, mut last) = (' ', ':');
    for (at, c) in line.char_indices() {
        match (*quote, c) {
            (Some('"'), _) if before == '\\' => {
                before = ' ';
                continue;
            }
            (Some(open), _) if open == c => *quote = None,
            (None, '"' | '\'')
                if "[{,'".contains(last) || (before.is_whitespace() && ":-".contains(last)) =>
            {
                *quote = Some(c);
            }
            (None, '#') if before.is_whitespace() => return line.split_at(at),
            _ => {}
        }
        (before, last) = (c, if c.is_whitespace() { last } else { c });
    }
    (line, "")
}

/// Adds the comments of a document to the objects that were read from it.
pub(super) fn collect(lines: &[&str], starts: &Starts, cib: &mut Cib) {
    let (mut waiting, mut object) = (Vec::new(), None);
    let (mut quote, mut block) = (None, None);
    for (number, line) in (1..).zip(lines) {
        // The lines of a block scalar are text, whatever they begin with.
        block = block.filter(|depth| line.trim().is_empty() || indent(line) > *depth);
        if block.is_some() {
            continue;
        }
        let (content, comment) = split(line, &mut quote);
        let content = content.trim_end();
        waiting.extend((!comment.is_empty()).then(|| comment.trim_end().to_owned()));
        if content.is_empty() {
            continue;
        }
        block = content
            .trim_end_matches(|c: char| "+-123456789".contains(c))
            .ends_with(['|', '>'])
            .then(|| indent(line));
        // A heading such as `resources:` leaves its comments to the first object below it.
        object = starts.get(&number).or_else(|| object.filter(|_| line.starts_with([' ', '-'])));
        if let Some(key) = object.filter(|_| !waiting.is_empty()) {
            cib.notation.entry(key.clone()).or_default().comments.append(&mut waiting);
        }
    }
    cib.note(Notation::END, Notation { comments: waiting, ..Notation::default() });
}

/// Returns a document with the comments of its objects.
pub(super) fn insert(text: &str, starts: &Starts, cib: &Cib) -> String {
    let mut out = String::new();
    for (number, line) in (1..).zip(text.lines()) {
        for comment in
            starts.get(&number).into_iter().flat_map(|key| &cib.notation_of(key).comments)
        {
            out.extend([&" ".repeat(indent(line)), comment.as_str(), "\n"]);
        }
        out.extend([line, "\n"]);
    }
    out.extend(
        cib.notation_of(Notation::END).comments.iter().flat_map(|comment| [comment.as_str(), "\n"]),
    );
    out
}
