//! A problem in an XML document.

use std::fmt;

/// A problem in a document, with its place.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// Line, from 1.
    pub line: u32,
    /// Column, from 1.
    pub column: u32,
    /// The problem in words.
    pub text: String,
    /// Code of this kind of problem (docs/reference/messages.md).
    pub code: &'static str,
    /// What is valid at this place.
    pub expected: Option<String>,
    /// What to do.
    pub help: Option<String>,
}

impl Problem {
    pub(super) const fn new((line, column): (u32, u32), code: &'static str, text: String) -> Self {
        Self { line, column, text, code, expected: None, help: None }
    }

    pub(super) fn expecting(mut self, what: impl Into<String>) -> Self {
        self.expected = Some(what.into());
        self
    }

    pub(super) fn helping(mut self, what: impl Into<String>) -> Self {
        self.help = Some(what.into());
        self
    }

    /// Adds the nearest known name as help, if there is one.
    pub(super) fn near(mut self, name: Option<&str>) -> Self {
        self.help = name.map(|name| format!("did you mean `{name}`?")).or(self.help);
        self
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}: {}", self.line, self.column, self.text)
    }
}

/// Help for a file that is not valid XML.
pub(super) const MALFORMED: &str =
    "`xmllint --noout FILE` checks the whole file; `cibadmin -Q` writes a whole one";

/// Highest number of problems that are reported.
pub(super) const PROBLEMS_MAX: usize = 100;
