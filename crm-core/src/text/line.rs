//! Parses logical lines into statements. `grammar.rs` names the reader of each statement.

use super::grammar::{self, Reader};
use super::lexer::{Lines, Logical, Token};
use super::parser::{Cursor, Parsed};
use super::statement::{Statement, StatementKind, Verb};
use crate::cib::Notation;
use crate::diagnostic::Diagnostic;
use crate::known;
use crate::nearest::safest;

/// Converts an XML element to the statement that defines the same object, or says why it cannot.
/// The caller provides it, because an element may hold statements that only a session can read.
pub(super) type XmlAsText = fn(&str) -> Result<String, String>;

/// Parses a whole text. Returns the valid statements, and the problems of the others.
pub(super) fn parse_all(
    file: &str,
    text: &str,
    convert: XmlAsText,
) -> (Vec<Statement>, Vec<Diagnostic>) {
    let mut lines = Lines::new(file);
    lines.push(text);
    let (mut statements, mut wrong) = (Vec::new(), Vec::new());
    while let Some(line) = lines.next().or_else(|| lines.finish()) {
        match parse(&lines, &line, convert) {
            Ok(statement) => statements.push(statement),
            Err(error) => wrong.push(*error),
        }
    }
    (statements, wrong)
}

/// Parses a logical line, with the comments above it.
pub(super) fn parse(lines: &Lines, line: &Logical, convert: XmlAsText) -> Parsed<Statement> {
    let mut out = statement(&lines.tokens(line)?, convert)?;
    out.notation.comments.splice(..0, line.comments.iter().cloned());
    Ok(out)
}

/// Parses one statement. `tokens` must not be empty.
fn statement(tokens: &[Token], convert: XmlAsText) -> Parsed<Statement> {
    let mut cursor = Cursor::new(tokens);
    let first = cursor.word("a statement")?.clone();
    if first.is("configure") && tokens.len() > 1 {
        return statement(&tokens[1..], convert);
    }
    let asks = |t: &&Token| !t.quoted && matches!(t.text.as_str(), "--help" | "-h");
    if let Some(asked) = tokens.iter().find(asks) {
        // `erase --help` explains `erase`. It never carries it out.
        let about = tokens.iter().find(|t| !asks(t)).map(|t| t.text.clone());
        let args = about.into_iter().collect();
        let verb = Verb { name: "help".to_owned(), args, place: asked.place.clone() };
        return Ok(Statement {
            place: first.place,
            kind: StatementKind::Verb(verb),
            marks: Vec::new(),
            notation: Notation::default(),
        });
    }
    let keyword = first.text.to_ascii_lowercase();
    let kind = match grammar::statement(&keyword).map(|syntax| syntax.read) {
        Some(Reader::Tokens(read)) => read(&mut cursor)?,
        Some(Reader::Xml) => xml(&mut cursor, convert)?,
        None if known::VERBS.contains(&keyword.as_str()) => StatementKind::Verb(Verb {
            name: keyword.clone(),
            args: cursor.rest().iter().map(|t| t.text.clone()).collect(),
            place: first.place.clone(),
        }),
        None => return Err(unknown(&first, &keyword)),
    };
    Ok(Statement { place: first.place, kind, marks: cursor.marks, notation: cursor.notation })
}

fn unknown(first: &Token, keyword: &str) -> Box<Diagnostic> {
    let all = grammar::names().chain(known::VERBS.iter().copied());
    let all: Vec<_> = all.map(|name| (name, known::risk(name))).collect();
    let near = safest(keyword, &all);
    let error = Diagnostic::error(
        "CRM0002",
        &first.place,
        format!("there is no statement or command `{}`", first.text),
    );
    match near {
        Some(near) => error.suggesting(Some(near)),
        None => error.expecting(Vec::from_iter(grammar::names()).join(", ")),
    }
}

/// Reads one object in XML. As in crmsh, the resources inside it have statements of their own.
fn xml(cursor: &mut Cursor<'_>, convert: XmlAsText) -> Parsed<StatementKind> {
    let token = cursor.word("an XML element")?;
    let wrong = |why: String| Diagnostic::error("CRM0050", &token.place, why);
    let text = convert(&token.text).map_err(wrong)?;
    let (mut statements, mut errors) = parse_all("", &text, convert);
    if let Some(error) = errors.pop() {
        return Err(Box::new(error.placed(&token.place)));
    }
    let statement = statements.pop().ok_or_else(|| wrong("the element is empty".to_owned()))?;
    cursor.notation = statement.notation;
    cursor.mark(&statement.kind.key().unwrap_or_default(), "", token.place.clone());
    Ok(statement.kind)
}
