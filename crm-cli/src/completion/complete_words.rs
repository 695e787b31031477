//! `crm __complete WORDS..`: prints the words that can take the place of the last one, a line each.
//! The completion files of the shells call it. It prints no errors, because they would appear in
//! the line that is being typed.

use crate::completion::Statements;
use crate::files::source::Completion;
use crate::help::abbreviations::expand;
use crate::shell::Shell;
use clap::{Arg, ArgAction, Command};
use crm_core::cib::Cib;
use crm_proto::local::{Reply, Request};
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::time::{Duration, Instant};

/// The command whose arguments are a statement.
const SESSION: &str = "configure";

/// How long to wait for the names in the configuration.
const LIMIT: Duration = Duration::from_millis(200);

/// Prints the candidates for the last word.
pub(crate) fn print(shell: &mut Shell<'_>, tree: &Command, words: &[OsString]) {
    let Some((word, before)) = words.split_last() else { return };
    let Ok(before) = expand(tree, before) else { return };
    let before: Vec<&str> = before.iter().filter_map(|word| word.to_str()).collect();
    let word = word.to_str().unwrap_or_default();
    let found: BTreeSet<String> = Typed::read(tree, &before).candidates(shell, word);
    let fit: Vec<String> = found.into_iter().filter(|found| found.starts_with(word)).collect();
    shell.ui.data(&fit.join("\n"));
}

/// What is typed before the word to complete.
#[derive(Debug)]
struct Typed<'a> {
    /// The names of the commands, the last one last.
    path: Vec<&'a str>,
    command: &'a Command,
    /// The option whose value comes next.
    option: Option<&'a Arg>,
    /// The words after the commands that are neither options nor their values.
    arguments: Vec<&'a str>,
}

impl<'a> Typed<'a> {
    fn read(tree: &'a Command, words: &[&'a str]) -> Self {
        let mut typed =
            Self { path: Vec::new(), command: tree, option: None, arguments: Vec::new() };
        for &word in words {
            if typed.option.take().is_some() {
                continue;
            }
            let next = typed.command.find_subcommand(word).filter(|_| typed.arguments.is_empty());
            if let Some(next) = next {
                typed.command = next;
                typed.path.push(next.get_name());
            } else if word.starts_with('-') && !typed.in_statement() {
                typed.option = option(typed.command, word);
            } else {
                typed.arguments.push(word);
            }
        }
        typed
    }

    /// Returns whether a statement has begun. Its words are no options.
    fn in_statement(&self) -> bool {
        self.command.get_name() == SESSION && !self.arguments.is_empty()
    }

    fn candidates(&self, shell: &mut Shell<'_>, word: &str) -> BTreeSet<String> {
        if let Some(option) = self.option {
            return self.values(shell, option).into_iter().collect();
        }
        if word.starts_with('-') && !self.in_statement() {
            let Some((name, _)) = word.split_once('=') else { return options(self.command) };
            let values = option(self.command, name).map(|option| self.values(shell, option));
            let values = values.into_iter().flatten();
            return values.map(|value| format!("{name}={value}")).collect();
        }
        if self.command.get_name() == SESSION {
            let cib = names(shell);
            let statements = Statements::new(shell, cib);
            return statements.candidates(&self.arguments, word).into_iter().collect();
        }
        if self.command.has_subcommands() && self.arguments.is_empty() {
            let shown = self.command.get_subcommands().filter(|command| !command.is_hide_set());
            return shown.map(|command| command.get_name().to_owned()).collect();
        }
        let places: Vec<&Arg> = self.command.get_positionals().collect();
        let repeated = || places.last().filter(|arg| matches!(arg.get_action(), ArgAction::Append));
        let place = places.get(self.arguments.len()).or_else(repeated);
        place.map(|arg| self.values(shell, arg)).into_iter().flatten().collect()
    }

    /// Returns the values that an argument can have, as far as they are known.
    fn values(&self, shell: &mut Shell<'_>, arg: &Arg) -> Vec<String> {
        let listed = arg.get_possible_values();
        if !listed.is_empty() {
            return listed.iter().map(|value| value.get_name().to_owned()).collect();
        }
        let kind = arg.get_value_names().and_then(<[_]>::first).map(|name| name.as_str());
        let of_volumes =
            self.path.first() == Some(&"volume") && self.path.last() != Some(&"create");
        match kind {
            Some("NODE" | "NODES") => {
                names(shell).nodes.into_iter().map(|node| node.name).collect()
            }
            Some("RESOURCE" | "RESOURCES" | "DEVICE") => names(shell).resource_ids(),
            Some("NAME") if of_volumes => {
                names(shell).volumes.into_iter().map(|volume| volume.name).collect()
            }
            _ => Vec::new(),
        }
    }
}

/// Returns the option that `word` names, if it takes a value and `word` does not have it yet.
fn option<'a>(command: &'a Command, word: &str) -> Option<&'a Arg> {
    let named = |arg: &&Arg| match word.strip_prefix("--") {
        Some(long) => arg.get_long() == Some(long),
        None => arg.get_short().is_some_and(|short| word.ends_with(short)),
    };
    command.get_arguments().find(named).filter(|arg| arg.get_action().takes_values())
}

fn options(command: &Command) -> BTreeSet<String> {
    let shown = command.get_arguments().filter(|arg| !arg.is_hide_set());
    let long = shown.filter_map(Arg::get_long).chain(["help"]);
    long.map(|name| format!("--{name}")).collect()
}

/// Returns the configuration; an empty one if the daemon does not answer in time.
fn names(shell: &mut Shell<'_>) -> Cib {
    let mut found = Cib::default();
    let asked = shell.daemon.stream(&Request::Cib, Some(Instant::now() + LIMIT), &mut |reply| {
        if let Reply::Cib { cib, .. } = reply {
            found = std::sync::Arc::unwrap_or_clone(cib);
        }
        false
    });
    match asked {
        Ok(()) => found,
        Err(_) => Cib::default(),
    }
}

#[cfg(test)]
mod tests {
    use crate::test_bed::Bed;

    /// Returns what completes the last word of a line.
    fn completed(bed: &mut Bed, line: &str) -> String {
        let words: Vec<&str> = ["__complete"].into_iter().chain(line.split(' ')).collect();
        let (code, out, said) = bed.crm(&words);
        assert_eq!((code, said.as_str()), (0, ""), "{line}");
        out.split_whitespace().collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn commands_options_and_values_are_completed() {
        let mut bed = Bed::seeded();
        for (line, found) in [
            ("sim", "simulate"),
            ("node stand", "standby"),
            ("node standby --w", "--wait"),
            ("status --output j", "json"),
            ("status --output=j", "--output=json"),
            ("status -o j", "json"),
            ("frobnicate x", ""),
        ] {
            assert_eq!(completed(&mut bed, line), found, "{line}");
        }
    }

    #[test]
    fn names_are_those_of_the_kind_that_is_expected() {
        let mut bed = Bed::seeded();
        let volume =
            ["volume", "create", "nfs0", "1G", "--replica", "alpha:/a", "--replica", "delta:/d"];
        assert_eq!(bed.crm(&volume).0, 0);
        for (line, found) in [
            ("node standby ", "alpha delta"),
            ("resource stop nf", "nfs"),
            ("volume verify ", "nfs0"),
            ("volume create nf", ""),
            ("volume resolve nfs0 --discard a", "alpha"),
            ("configure delete ms_", "ms_drbd_nfs"),
        ] {
            assert_eq!(completed(&mut bed, line), found, "{line}");
        }
    }
}
