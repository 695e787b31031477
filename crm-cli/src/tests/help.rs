//! `--help` after any word of any command prints help, exits with 0 and does nothing else.

use crate::args::Cli;
use crate::test_bed::{Bed, Scratch};
use clap::{Command, CommandFactory};
use crm_core::cib::Role;

/// The paths of all commands, also of those that have commands below them.
fn paths(command: &Command, above: &[String], out: &mut Vec<Vec<String>>) {
    for below in command.get_subcommands() {
        let path = [above, &[below.get_name().to_owned()]].concat();
        paths(below, &path, out);
        out.push(path);
    }
}

/// Creates a cluster with a running resource and a volume, which a command could harm.
fn busy() -> Bed {
    let mut bed = Bed::seeded();
    let volume = ["volume", "create", "r0", "1G", "--replica", "alpha:/a", "--replica", "delta:/d"];
    assert_eq!(bed.crm(&volume).0, 0);
    bed.runs("alpha", "fs_nfs", Role::Started);
    bed
}

/// Runs the words and checks that they print help and send the daemon no request.
#[track_caller]
fn only_help(bed: &mut Bed, words: &[&str], shows: &str) {
    let (before, asked) = (bed.state.clone(), bed.asked);
    let (code, out, err) = bed.crm(words);
    assert_eq!(code, 0, "crm {}: {err}", words.join(" "));
    assert!(out.contains(shows), "crm {} does not show `{shows}`:\n{out}", words.join(" "));
    assert!(bed.state == before, "crm {} changed the cluster", words.join(" "));
    assert_eq!(bed.asked, asked, "crm {} asked the daemon", words.join(" "));
}

#[test]
fn help_after_any_word_of_any_command_changes_nothing() {
    let mut bed = busy();
    let mut all = vec![Vec::new()];
    paths(&Cli::command(), &[], &mut all);
    assert!(all.len() > 40, "the tree was not walked: {all:?}");
    for path in &all {
        let path: Vec<&str> = path.iter().map(String::as_str).collect();
        let usage = ["Usage: crm", &path.join(" ")].join(" ");
        for help in ["--help", "-h"] {
            only_help(&mut bed, &[&path[..], &[help]].concat(), usage.trim_end());
            if path.is_empty() || Cli::command().find_subcommand(path[0]).is_none() {
                continue;
            }
            // Also after values, between them, and after what cannot be right.
            for words in [["alpha", help, "fs_nfs"], ["--force", "alpha", help]] {
                if !leaf(&path) {
                    continue;
                }
                only_help(&mut bed, &[&path[..], &words].concat(), usage.trim_end());
            }
        }
        if let Some((last, above)) = path.split_last() {
            only_help(&mut bed, &[above, &["help", last]].concat(), &usage);
        }
    }
}

/// True for a command that has no commands below it.
fn leaf(path: &[&str]) -> bool {
    let tree = Cli::command();
    let found = path.iter().try_fold(&tree, |at, name| at.find_subcommand(name));
    found.is_some_and(|command| !command.has_subcommands())
}

#[test]
fn help_after_any_word_of_a_configure_statement_changes_nothing() {
    let mut bed = busy();
    for word in crm_core::text::grammar::names().chain(crm_core::check::VERBS.iter().copied()) {
        let shows = if crate::verbs::instead(word).is_some() { "Instead:" } else { "Usage: " };
        for help in ["--help", "-h"] {
            only_help(&mut bed, &["configure", word, help], shows);
            only_help(&mut bed, &["configure", word, "fs_nfs", help], shows);
            only_help(&mut bed, &["configure", word, help, "fs_nfs"], shows);
            if word == "configure" {
                continue; // What follows it is the statement.
            }
            // In a session and as one quoted word the text itself has the question.
            let before = bed.state.clone();
            let script = Scratch::new("help.crm", &format!("{word} fs_nfs {help}\ncommit\n"));
            let (code, out, err) = bed.crm(&["configure", "-f", &script.path()]);
            assert!(code == 0 && out.contains(shows), "{word} {help}: {out}{err}");
            let (code, out, err) = bed.crm(&["configure", &format!("{word} {help}")]);
            assert!(code == 0 && out.contains(shows), "{word} {help}: {out}{err}");
            assert!(bed.state == before, "{word} {help} changed the cluster");
        }
        only_help(&mut bed, &["configure", "help", word], shows);
        only_help(&mut bed, &["help", "configure", word], shows);
    }
    for file in ["--help", "-h"] {
        assert!(!std::path::Path::new(file).exists(), "a file called {file} was written");
    }
}

#[test]
fn a_word_that_only_looks_like_a_question_is_taken_as_it_is() {
    let mut bed = Bed::new();
    let script = Scratch::new("value.crm", "primitive help Dummy params fake=\"--help\"\ncommit\n");
    let (code, _, words) = bed.crm(&["configure", "-f", &script.path()]);
    assert_eq!(code, 0, "{words}");
    assert_eq!(bed.state.cib.primitive("help").unwrap().params.get("fake"), Some("--help"));
    assert_eq!(bed.crm(&["resource", "stop", "help"]).0, 0);
    let (code, out, _) = bed.crm(&["configure", "show", "help"]);
    assert!(code == 0 && out.starts_with("primitive help"), "{out}");
    let (code, _, words) = bed.crm(&["frobnicate", "--help"]);
    assert!(code == 1 && words.contains("frobnicate"), "{words}");
}
