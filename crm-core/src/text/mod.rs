//! The crm shell's configure text: its reader, the session, and the writer ([`show()`]).
//!
//! Codes: CRM0001-CRM0009 and CRM0023-CRM0028 the text itself, CRM0010-CRM0022 and CRM0031-CRM0032
//! what it means, CRM0040 YAML.

mod complete;
mod edit;
pub mod grammar;
mod lexer;
pub(crate) mod parser;
mod session;
pub(crate) mod show;
mod statement;
mod syntax;
#[cfg(test)]
pub(crate) mod tests;

pub use complete::complete;
pub use edit::deleted;
pub use session::{Event, Session};
pub use show::{Object, listed, objects, show, show_object};
pub use statement::{
    BundleStatement, CloneStatement, GroupStatement, ModgroupStatement, Statement, StatementKind,
    Verb, VolumeStatement,
};
pub use syntax::Dice;

use crate::check::Diagnostic;

/// The lowest port that a volume gets by default.
pub const FIRST_VOLUME_PORT: u16 = 7789;

/// Parses a whole text. Returns the valid statements, and the problems of the others.
#[must_use]
pub fn parse(file: &str, text: &str) -> (Vec<Statement>, Vec<Diagnostic>) {
    let mut lines = lexer::Lines::new(file);
    lines.push(text);
    let (mut statements, mut wrong) = (Vec::new(), Vec::new());
    while let Some(line) = lines.next().or_else(|| lines.finish()) {
        match parser::line(&lines, &line) {
            Ok(statement) => statements.push(statement),
            Err(error) => wrong.push(*error),
        }
    }
    (statements, wrong)
}

/// Reads a whole text into a session. Session commands in the text are refused.
///
/// # Errors
/// Returns all problems of the text.
pub fn read(file: &str, text: &str, session: &mut Session) -> Result<(), Vec<Diagnostic>> {
    session.feed(file, text);
    let mut wrong = Vec::new();
    while let Some(event) = session.next_event().or_else(|| session.end()) {
        match event {
            Event::Changed => {}
            Event::Refused(error) => wrong.push(*error),
            Event::Verb(verb) => wrong.push(
                *Diagnostic::error("CRM0002", &verb.place, format!("`{}` is a command", verb.name))
                    .helping("only statements can stand here"),
            ),
        }
    }
    if wrong.is_empty() { Ok(()) } else { Err(wrong) }
}
