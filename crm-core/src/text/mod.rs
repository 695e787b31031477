//! The crm shell's configure text: its reader, the session, and the writer ([`show()`]).
//!
//! Codes: CRM0001-CRM0009 and CRM0023-CRM0028 the text itself, CRM0010-CRM0022 and CRM0031-CRM0032
//! what it means, CRM0040 YAML.

mod as_xml;
mod complete;
mod edit;
pub mod grammar;
mod lexer;
mod line;
pub(crate) mod parser;
mod session;
pub(crate) mod show;
mod statement;
mod syntax;
#[cfg(test)]
pub(crate) mod tests;
mod values;

pub use as_xml::{from_xml, to_xml};
pub use complete::complete;
pub(crate) use complete::continue_with;
pub use edit::deleted;
pub use session::{Event, Session, read};
pub use show::{Object, listed, objects, show, show_object};
pub use statement::{
    BundleStatement, CloneStatement, GroupStatement, ModgroupStatement, Statement, StatementKind,
    Verb, VolumeStatement,
};
pub use syntax::Dice;

use crate::diagnostic::Diagnostic;

/// Parses a whole text. Returns the valid statements, and the problems of the others.
#[must_use]
pub fn parse(file: &str, text: &str) -> (Vec<Statement>, Vec<Diagnostic>) {
    line::parse_all(file, text, session::xml_as_text)
}
