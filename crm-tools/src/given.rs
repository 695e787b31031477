//! The XML that a call gives: as a value, in a file or on standard input.

use crate::fail::Fail;
use crate::options::Options;
use crm_core::xml::Tag;
use crm_host::input;
use std::io::Read as _;

/// Returns the text with a name for messages; `None` if the call gives none. The options are
/// `--xml-text`, `--xml-file` and `--xml-pipe`.
pub(crate) fn xml(options: &Options) -> Result<Option<(String, String)>, Fail> {
    let unreadable = |name: &str, error: std::io::Error| Fail::refused(format!("{name}: {error}"));
    let value = |name| options.get(name).unwrap_or_default().to_owned();
    Ok(match options.last_of(&["xml-text", "xml-file", "xml-pipe"]) {
        Some("xml-text") => Some(("--xml-text".to_owned(), value("xml-text"))),
        Some("xml-file") => {
            let path = value("xml-file");
            let text = input::read_to_string(&path).map_err(|error| unreadable(&path, error))?;
            Some((path, text))
        }
        Some(_) => {
            let name = "standard input".to_owned();
            let mut text = String::new();
            let read = input::Bounded::new(std::io::stdin()).read_to_string(&mut text);
            read.map_err(|error| unreadable(&name, error))?;
            Some((name, text))
        }
        None => None,
    })
}

/// Reads a file with a whole CIB.
pub(crate) fn cib(path: &str) -> Result<Tag, Fail> {
    let text = input::read_to_string(path).map_err(|e| Fail::no_such(format!("{path}: {e}")))?;
    let root = Tag::parse(&text).map_err(|problem| Fail::config(format!("{path}:{problem}")))?;
    if root.name != "cib" {
        return Err(Fail::config(format!("{path}: expected `<cib>`, as `cibadmin -Q` writes it")));
    }
    Ok(root)
}
