//! Lists the commands of the top level in groups. clap has only one heading for all of them.

use clap::Command;
use clap::builder::StyledStr;
use std::ffi::OsString;

/// The headings and their commands, in the order in which they are shown.
const GROUPS: [(&str, &[&str]); 8] = [
    ("Set up", &["cluster", "fence", "create", "delete", "pool", "volume", "adopt"]),
    ("Watch", &["status", "top", "monitor", "incident", "events", "history", "log"]),
    ("Be told", &["alert", "web", "api-token"]),
    (
        "Operate",
        &["resource", "node", "snapshot", "maintenance", "disarm", "arm", "upgrade", "job", "site"],
    ),
    (
        "Change the configuration",
        &["configure", "plan", "apply", "confirm", "undo", "revert", "cib"],
    ),
    ("Work with files", &["export", "diff", "drift", "verify", "lint", "convert", "import"]),
    ("Find causes and risks", &["why", "safe", "audit", "drill", "simulate", "doctor", "report"]),
    ("Look up", &["explain", "ra", "schema"]),
];

/// Returns `tree` with grouped help, if `words` ask for help. Other commands save that time.
pub(crate) fn if_asked(tree: Command, words: &[OsString]) -> Command {
    let asked = words.iter().any(|word| word.to_str().is_some_and(super::asks));
    if asked { grouped(tree, None) } else { tree }
}

/// Returns `tree` with grouped help. `width` is in columns; `None` = that of the terminal.
pub(super) fn grouped(tree: Command, width: Option<usize>) -> Command {
    let style = *tree.get_styles().get_header();
    let mut template = String::from("{about-with-newline}\n{usage-heading} {usage}\n\n");
    for (heading, names) in GROUPS {
        let commands = names.iter().filter_map(|name| tree.find_subcommand(name)).cloned();
        let mut list = Command::new("crm")
            .subcommands(commands.enumerate().map(|(at, command)| command.display_order(at)))
            .disable_help_subcommand(true)
            .help_template("{subcommands}");
        if let Some(width) = width {
            list = list.term_width(width);
        }
        template += &format!("{style}{heading}:{style:#}\n{}\n", list.render_help().ansi());
    }
    template += &format!("{style}Options:{style:#}\n{{options}}{{after-help}}");
    tree.help_template(StyledStr::from(template))
}

#[cfg(test)]
mod tests {
    use super::GROUPS;
    use crate::args::Cli;
    use crate::test_bed::Bed;
    use clap::{Command, CommandFactory};

    #[test]
    fn each_command_is_in_exactly_one_group() {
        let tree = Cli::command();
        let mut all: Vec<&str> = tree.get_subcommands().map(Command::get_name).collect();
        let mut grouped: Vec<&str> = GROUPS.iter().flat_map(|(_, names)| *names).copied().collect();
        all.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, all);
    }

    #[test]
    fn the_help_lists_the_commands_below_their_headings() {
        let (code, help, _) = Bed::new().crm(&["--help"]);
        assert_eq!(code, 0);
        for (heading, names) in GROUPS {
            let (_, below) = help.split_once(&format!("\n{heading}:\n")).unwrap();
            let lines = below.lines().take_while(|line| !line.is_empty());
            let starts = lines.filter(|line| !line.starts_with("   "));
            let listed: Vec<&str> = starts.filter_map(|l| l.split_whitespace().next()).collect();
            assert_eq!(listed, names, "{help}");
        }
        assert!(
            help.contains("\nOptions:\n  -f, --file") && help.contains("Exit codes:"),
            "{help}"
        );
    }
}
