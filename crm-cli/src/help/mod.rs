//! Help: which words are commands, and what they mean. This file decides whether a command line
//! asks for help, and about which command.

pub(crate) mod abbreviations;
pub(crate) mod explain;
pub(crate) mod groups;
pub(crate) mod levels;
pub(crate) mod manual;
pub(crate) mod properties;
pub(crate) mod unknown;

use clap::Command;
use std::ffi::OsString;

/// The command whose words clap passes on unchanged.
const SESSION: &str = "configure";

/// Returns whether a word asks for help, wherever it stands.
pub(crate) fn asks(word: &str) -> bool {
    matches!(word, "--help" | "-h")
}

/// Returns the command line that prints the help that `words` ask for: the command's path, then
/// `--help`.
///
/// `None` when they do not ask for help, or name no command of `tree`. One rule for all commands: a
/// line with `--help` in it can only print help, whatever else it says.
pub(crate) fn asked(tree: fn() -> Command, words: &[OsString]) -> Option<Vec<OsString>> {
    words.iter().find(|word| word.to_str().is_some_and(|w| asks(w) || w == "help"))?;
    let tree = tree();
    let mut at = &tree;
    let mut path: Vec<&str> = Vec::new();
    let mut wanted = false;
    for word in words.iter().filter_map(|word| word.to_str()) {
        let level = at.has_subcommands();
        let session = at.get_name() == SESSION && path.last() == Some(&SESSION);
        if word == "--" {
            break;
        } else if asks(word) {
            wanted = true;
        } else if word.starts_with('-') {
            // An option says nothing about which command is meant.
        } else if word == "help" && (level || session) {
            wanted = true;
        } else if let Some(next) = at.find_subcommand(word) {
            at = next;
            path.push(next.get_name());
        } else if session && crate::verbs::explain(word).is_some() {
            path.push(word);
        } else if level {
            return None;
        }
    }
    let path = path.into_iter().chain(["--help"]).map(OsString::from);
    wanted.then(|| path.collect())
}
