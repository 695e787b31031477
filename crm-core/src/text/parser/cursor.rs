//! The tokens of a statement while it is parsed, and the errors for tokens that do not fit.

use crate::cib::Notation;
use crate::diagnostic::{Diagnostic, Place};
use crate::nearest::nearest;
use crate::text::lexer::{Lines, Token};

pub(crate) type Parsed<T> = Result<T, Box<Diagnostic>>;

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

/// The tokens of a statement while it is parsed, and the places recorded so far.
pub(crate) struct Cursor<'a> {
    pub(super) tokens: &'a [Token],
    pub(super) at: usize,
    /// Object, part, place.
    pub marks: Vec<(String, String, Place)>,
    pub(crate) notation: Notation,
}

impl<'a> Cursor<'a> {
    pub(crate) fn new(tokens: &'a [Token]) -> Self {
        Self { tokens, at: 0, marks: Vec::new(), notation: Notation::default() }
    }

    /// Reads the next token if `read` makes something of it.
    pub(super) fn take<T>(&mut self, read: impl FnOnce(&'a Token) -> Option<T>) -> Option<T> {
        let found = read(self.peek()?)?;
        self.at += 1;
        Some(found)
    }

    /// Reads the next token if it is one of these keywords.
    pub(super) fn keyword(&mut self, words: &[&'static str]) -> Option<&'static str> {
        self.take(|token| words.iter().copied().find(|word| token.is(word)))
    }

    /// Reads one of these keywords.
    pub(super) fn one_of(&mut self, words: &[&'static str]) -> Parsed<&'static str> {
        match self.keyword(words) {
            Some(word) => Ok(word),
            None => Err(none_of(self.word(&listed(words))?, words)),
        }
    }

    /// Reads the rest of the next token if it begins with `prefix`.
    pub(super) fn value(&mut self, prefix: &str) -> Option<String> {
        self.take(|token| token.text.strip_prefix(prefix).map(str::to_owned))
    }

    /// Same as [`Self::value`], for an id.
    pub(super) fn id_after(&mut self, prefix: &str) -> Parsed<Option<String>> {
        let Some(id) = self.value(prefix) else { return Ok(None) };
        check_id(&id, self.last())?;
        Ok(Some(id))
    }

    /// Reads `WORD:`, and returns the word.
    pub(super) fn label(&mut self) -> Option<&'a str> {
        self.take(|token| token.text.strip_suffix(':').filter(|word| !word.contains('=')))
    }

    /// Returns the token that was read last.
    pub(super) const fn last(&self) -> &'a Token {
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
pub(super) fn none_of(token: &Token, words: &[&str]) -> Box<Diagnostic> {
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
