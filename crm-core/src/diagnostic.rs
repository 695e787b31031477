//! Findings about a configuration text: the problem, its place, and a suggestion.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt::{self, Write as _};
use std::sync::Arc;

/// Longest line, and longest quotation in a message, that is shown completely, in characters.
pub const LINE_MAX: usize = 200;

/// Shortens the long quotations of a message. They stand between backticks.
fn shortened(message: &str) -> String {
    let part = |(number, text): (usize, &str)| match text.chars().nth(LINE_MAX) {
        Some(_) if number % 2 == 1 => {
            text.chars().take(LINE_MAX / 2).chain("...".chars()).collect()
        }
        Some(_) | None => text.to_owned(),
    };
    message.split('`').enumerate().map(part).collect::<Vec<String>>().join("`")
}

/// A range of characters in one line of a file. Lines and columns count from 1, in characters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Place {
    /// File name as given by the caller (`<stdin>` for a terminal).
    pub file: Arc<str>,
    /// Line.
    pub line: usize,
    /// Column.
    pub column: usize,
    /// Characters to underline, at least 1.
    pub length: usize,
    /// The whole line.
    pub source: Arc<str>,
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", self.file, self.line, self.column)
    }
}

/// The severity of a finding. A text with errors is refused; warnings and notes are only shown.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// For information.
    Note,
    /// Probably a mistake, but accepted.
    Warning,
    /// Refused.
    Error,
}

impl fmt::Display for Severity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Note => "note",
            Self::Warning => "warning",
            Self::Error => "error",
        })
    }
}

/// One finding about a text.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Diagnostic {
    /// Its severity.
    pub severity: Severity,
    /// Stable code, `CRM0012`.
    pub code: String,
    /// File; empty when the object did not come from a text.
    pub file: String,
    /// Line from 1; 0 without a place.
    pub line: usize,
    /// Column from 1; 0 without a place.
    pub column: usize,
    /// Number of characters to underline.
    pub length: usize,
    /// The problem.
    pub message: String,
    /// What is valid at this place.
    pub expected: Option<String>,
    /// What to do; usually the nearest known name.
    pub help: Option<String>,
    /// The line, or a part of it around the place if the line is long.
    pub source: String,
    /// Number of characters of the line before that part.
    #[serde(default)]
    pub cut: usize,
}

impl Diagnostic {
    /// Creates a finding at `place`, or about an object without a place.
    #[must_use]
    pub fn new(severity: Severity, code: &str, place: Option<&Place>, message: String) -> Self {
        let out = Self {
            severity,
            code: code.to_owned(),
            file: String::new(),
            line: 0,
            column: 0,
            length: 0,
            message,
            expected: None,
            help: None,
            source: String::new(),
            cut: 0,
        };
        match place {
            Some(place) => out.placed(place),
            None => out,
        }
    }

    pub(crate) fn placed(mut self, place: &Place) -> Self {
        place.file.as_ref().clone_into(&mut self.file);
        // Of a long line, only the part around the place is kept. Some documents are a single line.
        let is_long = place.source.chars().nth(LINE_MAX).is_some();
        self.cut = if is_long { place.column.saturating_sub(LINE_MAX / 2) } else { 0 };
        self.source = place.source.chars().skip(self.cut).take(LINE_MAX).collect();
        self.line = place.line;
        self.column = place.column;
        self.length = place.length.min(if is_long { LINE_MAX / 2 } else { LINE_MAX });
        self
    }

    pub(crate) fn error(code: &str, place: &Place, message: impl Into<String>) -> Box<Self> {
        Box::new(Self::new(Severity::Error, code, Some(place), message.into()))
    }

    pub(crate) fn expecting(mut self: Box<Self>, expected: impl Into<String>) -> Box<Self> {
        self.expected = Some(expected.into());
        self
    }

    pub(crate) fn helping(mut self: Box<Self>, help: impl Into<String>) -> Box<Self> {
        self.help = Some(help.into());
        self
    }

    pub(crate) fn suggesting(mut self: Box<Self>, name: Option<&str>) -> Box<Self> {
        if let Some(name) = name {
            self.help = Some(format!("did you mean `{name}`?"));
        }
        self
    }

    /// Returns true if the text is refused because of this finding.
    #[must_use]
    pub fn is_error(&self) -> bool {
        self.severity == Severity::Error
    }

    /// Returns the finding as shown to users: message, place, the line with a caret, and help. Ends
    /// with a line feed.
    #[must_use]
    pub fn render(&self) -> String {
        let mut out = format!("{}[{}]: {}\n", self.severity, self.code, shortened(&self.message));
        let number = self.line.to_string();
        let pad = " ".repeat(number.len());
        if self.line > 0 {
            let _ = writeln!(out, "{pad}--> {}:{}:{}", self.file, self.line, self.column);
            let _ = writeln!(out, "{pad} |");
            let _ = writeln!(out, "{number} | {}", self.source);
            let lead: String = self
                .source
                .chars()
                .take(self.column.saturating_sub(1).saturating_sub(self.cut))
                .map(|c| if c == '\t' { '\t' } else { ' ' })
                .collect();
            let _ = writeln!(out, "{pad} | {lead}{}", "^".repeat(self.length.max(1)));
        }
        if let Some(expected) = &self.expected {
            let _ = writeln!(out, "{pad} = expected: {expected}");
        }
        if let Some(help) = &self.help {
            let _ = writeln!(out, "{pad} = help: {help}");
        }
        out
    }
}

impl fmt::Display for Diagnostic {
    /// Writes one line: `file:line:col: error[CODE]: message`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.line > 0 {
            write!(f, "{}:{}:{}: ", self.file, self.line, self.column)?;
        }
        write!(f, "{}[{}]: {}", self.severity, self.code, shortened(&self.message))?;
        if let Some(help) = &self.help {
            write!(f, " ({help})")?;
        }
        Ok(())
    }
}

impl std::error::Error for Diagnostic {}

/// The places in the source texts where the parts of a CIB were defined.
///
/// Keys are `OBJECT` and `OBJECT/part`. An object is a resource's or constraint's id, `node:NAME`,
/// `volume:NAME` or `property:`, `rsc_defaults:`, `op_defaults:`. Parts are `agent`, `params/NAME`,
/// `meta/NAME`, `op/INDEX/NAME`, `ref/NAME`, `attributes/NAME`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Spans(BTreeMap<String, Place>);

impl Spans {
    /// Creates an empty map.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Records the place of a part. An existing entry stays.
    pub fn note(&mut self, key: String, place: Place) {
        self.0.entry(key).or_insert(place);
    }

    /// Deletes the places of an object and its parts.
    pub fn forget(&mut self, object: &str) {
        let prefix = format!("{object}/");
        self.0.retain(|key, _| key != object && !key.starts_with(&prefix));
    }

    /// Moves the places of an object to a new name.
    pub fn rename(&mut self, from: &str, to: &str) {
        let prefix = format!("{from}/");
        let old = std::mem::take(&mut self.0);
        for (key, place) in old {
            let key = match key.strip_prefix(&prefix) {
                Some(part) => format!("{to}/{part}"),
                None if key == from => to.to_owned(),
                None => key,
            };
            self.0.insert(key, place);
        }
    }

    /// Returns the place of an object's part, or else of the object.
    #[must_use]
    pub fn find(&self, object: &str, part: &str) -> Option<&Place> {
        self.0.get(&format!("{object}/{part}")).or_else(|| self.0.get(object))
    }
}
