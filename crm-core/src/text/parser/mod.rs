//! Parses the tokens of one logical line into a [`Statement`]. `grammar.rs` names the reader of
//! each statement.

pub(crate) mod acl;
pub(super) mod alert;
pub(super) mod bundle;
pub(super) mod constraint;
pub(super) mod edits;
pub(super) mod fencing;
pub(super) mod resource;
pub(crate) mod rule;
pub(crate) mod sets;

use super::grammar;
use super::lexer::{Lines, Token};
use super::statement::{Statement, StatementKind, Verb};
use crate::check::{Diagnostic, Place, known, nearest, safest};
use crate::cib::{AgentName, Notation};

pub(crate) use constraint::{order_kind, set_option};

pub(crate) type Parsed<T> = Result<T, Box<Diagnostic>>;

/// Parses a logical line, with the comments above it.
pub(super) fn line(lines: &Lines, line: &super::lexer::Logical) -> Parsed<Statement> {
    let mut out = statement(&lines.tokens(line)?)?;
    out.notation.comments.splice(..0, line.comments.iter().cloned());
    Ok(out)
}

/// Parses one statement. `tokens` must not be empty.
fn statement(tokens: &[Token]) -> Parsed<Statement> {
    let mut cursor = Cursor::new(tokens);
    let first = cursor.word("a statement")?.clone();
    if first.is("configure") && tokens.len() > 1 {
        return statement(&tokens[1..]);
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
    let kind = match grammar::statement(&keyword) {
        Some(syntax) => (syntax.read)(&mut cursor)?,
        None if known::VERBS.contains(&keyword.as_str()) => StatementKind::Verb(Verb {
            name: keyword.clone(),
            args: cursor.rest().iter().map(|t| t.text.clone()).collect(),
            place: first.place.clone(),
        }),
        None => return Err(unknown(&first, &keyword)),
    };
    Ok(Statement { place: first.place, kind, marks: cursor.marks, notation: cursor.notation })
}

/// Reads a part of a statement that stands at `place` in a file of another format.
pub(crate) fn fragment<T>(
    text: &str,
    place: &Place,
    read: fn(&mut Cursor<'_>) -> Parsed<T>,
) -> Parsed<T> {
    let mut lines = Lines::new("");
    lines.push(&format!("fragment {}", text.replace('\n', " ")));
    let line = lines.next().or_else(|| lines.finish()).unwrap_or_default();
    let result = lines.tokens(&line).and_then(|tokens| {
        let mut cursor = Cursor { at: 1, ..Cursor::new(&tokens) };
        let value = read(&mut cursor)?;
        cursor.end("nothing more").map(|()| value)
    });
    result.map_err(|error| Box::new(error.placed(place)))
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

/// The tokens of a statement while it is parsed, and the places recorded so far.
pub(crate) struct Cursor<'a> {
    tokens: &'a [Token],
    at: usize,
    /// Object, part, place.
    pub marks: Vec<(String, String, Place)>,
    notation: Notation,
}

impl<'a> Cursor<'a> {
    fn new(tokens: &'a [Token]) -> Self {
        Self { tokens, at: 0, marks: Vec::new(), notation: Notation::default() }
    }

    /// Reads the next token if `read` makes something of it.
    fn take<T>(&mut self, read: impl FnOnce(&'a Token) -> Option<T>) -> Option<T> {
        let found = read(self.peek()?)?;
        self.at += 1;
        Some(found)
    }

    /// Reads the next token if it is one of these keywords.
    fn keyword(&mut self, words: &[&'static str]) -> Option<&'static str> {
        self.take(|token| words.iter().copied().find(|word| token.is(word)))
    }

    /// Reads one of these keywords.
    fn one_of(&mut self, words: &[&'static str]) -> Parsed<&'static str> {
        match self.keyword(words) {
            Some(word) => Ok(word),
            None => Err(none_of(self.word(&listed(words))?, words)),
        }
    }

    /// Reads the rest of the next token if it begins with `prefix`.
    fn value(&mut self, prefix: &str) -> Option<String> {
        self.take(|token| token.text.strip_prefix(prefix).map(str::to_owned))
    }

    /// Same as [`Self::value`], for an id.
    fn id_after(&mut self, prefix: &str) -> Parsed<Option<String>> {
        let Some(id) = self.value(prefix) else { return Ok(None) };
        check_id(&id, self.last())?;
        Ok(Some(id))
    }

    /// Reads `WORD:`, and returns the word.
    fn label(&mut self) -> Option<&'a str> {
        self.take(|token| token.text.strip_suffix(':').filter(|word| !word.contains('=')))
    }

    /// Returns the token that was read last.
    const fn last(&self) -> &'a Token {
        &self.tokens[self.at - 1]
    }

    pub(crate) fn peek(&self) -> Option<&'a Token> {
        self.tokens.get(self.at)
    }

    pub(crate) fn next(&mut self) -> Option<&'a Token> {
        let token = self.tokens.get(self.at)?;
        self.at += 1;
        Some(token)
    }

    /// Returns the remaining tokens and marks them as read.
    pub(crate) fn rest(&mut self) -> &'a [Token] {
        let rest = &self.tokens[self.at..];
        self.at = self.tokens.len();
        rest
    }

    /// Returns the place just after the last token.
    pub(crate) fn end_place(&self) -> Place {
        let mut place = self.tokens[self.tokens.len() - 1].place.clone();
        place.column += place.length;
        place.length = 1;
        place
    }

    pub(crate) fn word(&mut self, expected: &str) -> Parsed<&'a Token> {
        self.next().ok_or_else(|| {
            Diagnostic::error("CRM0004", &self.end_place(), "the statement ends too early")
                .expecting(expected)
        })
    }

    pub(crate) fn mark(&mut self, object: &str, part: impl Into<String>, place: Place) {
        self.marks.push((object.to_owned(), part.into(), place));
    }

    pub(crate) fn end(&mut self, expected: &str) -> Parsed<()> {
        match self.peek() {
            None => Ok(()),
            Some(token) => Err(unexpected(token, expected)),
        }
    }

    /// Reads the id of an object that is being defined.
    pub(crate) fn id(&mut self, what: &str) -> Parsed<String> {
        let token = self.word(&format!("the id of the {what}"))?;
        let id = token.text.strip_prefix("id=").unwrap_or(&token.text);
        check_id(id, token)?;
        self.mark(id, "", token.place.clone());
        Ok(id.to_owned())
    }

    /// Reads the id of an existing object, without checking that it exists.
    pub(crate) fn reference(&mut self, what: &str) -> Parsed<(String, Place)> {
        let token = self.word(what)?;
        check_id(&token.text, token)?;
        Ok((token.text.clone(), token.place.clone()))
    }
}

pub(crate) fn unexpected(token: &Token, expected: &str) -> Box<Diagnostic> {
    Diagnostic::error("CRM0005", &token.place, format!("`{}` does not belong here", token.text))
        .expecting(expected)
}

fn listed(words: &[&str]) -> String {
    format!("`{}`", words.join("`, `"))
}

/// Returns the error for a token where one of these words has to stand.
fn none_of(token: &Token, words: &[&str]) -> Box<Diagnostic> {
    let word = token.text.split('=').next().unwrap_or_default().to_ascii_lowercase();
    unexpected(token, &listed(words)).suggesting(nearest(&word, words.iter().copied()))
}

/// Returns true for a valid id: a letter or `_`, then letters, digits, `_`, `-`, `.`.
pub(crate) fn is_id(id: &str) -> bool {
    id.starts_with(|c: char| c.is_alphabetic() || c == '_')
        && id.chars().all(|c| c.is_alphanumeric() || matches!(c, '_' | '-' | '.'))
}

pub(crate) fn check_id(id: &str, token: &Token) -> Parsed<()> {
    if is_id(id) {
        return Ok(());
    }
    Err(Diagnostic::error("CRM0024", &token.place, format!("`{id}` is not an id"))
        .expecting("a letter or `_`, then letters, digits, `_`, `-` and `.`"))
}

/// Reads an agent name such as `ocf:heartbeat:Dummy`, `systemd:nginx` or `Dummy`. The flag is true
/// for a type without class and provider.
pub(crate) fn agent_name(text: &str) -> Option<(AgentName, bool)> {
    let parts: Vec<&str> = text.split(':').collect();
    if parts.iter().any(|p| p.is_empty() || p.contains(char::is_whitespace)) {
        return None;
    }
    let name = |class: &str, provider: Option<&str>, kind: &str| AgentName {
        class: class.to_owned(),
        provider: provider.map(str::to_owned),
        kind: kind.to_owned(),
    };
    match parts.as_slice() {
        [kind] if !kind.starts_with('@') => Some((name("ocf", Some("heartbeat"), kind), true)),
        [class, kind] if *class != "ocf" => Some((name(class, None, kind), false)),
        [class, provider, kind] if *class == "ocf" => {
            Some((name(class, Some(provider), kind), false))
        }
        // Instance names of systemd units may contain colons.
        [class, ..] if matches!(*class, "systemd" | "service") => {
            Some((name(class, None, text.split_once(':')?.1), false))
        }
        _ => None,
    }
}
