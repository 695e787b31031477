//! Explains the statements and commands of `crm configure`.

use crm_core::text::grammar::{self, STATEMENTS};

/// Name (and aliases), usage, meaning.
type Entry = (&'static str, &'static str, &'static str);

const COMMANDS: &[Entry] = &[
    (
        "show",
        "show [xml] [changed|ID|PATTERN|type:KIND|tag:ID|related:ID|and|or].. [obscure:PATTERN]",
        "Show the configuration as statements",
    ),
    ("diff", "diff", "Show what would be committed"),
    (
        "edit",
        "edit [changed|ID..]",
        "Change the configuration, or these objects, in an editor ($EDITOR).\n\
         The text is checked like typed statements. One with errors is kept in a file.",
    ),
    (
        "filter",
        "filter PROGRAM [ID..]",
        "Pass statements through a program, each on one line.\n\
         Example: filter \"sed '/^primitive web/s/10s/20s/'\"",
    ),
    (
        "get_property",
        "get_property [-t] [NAME..]",
        "Show the value of a cluster property, or its default.\n\
         -t  prints true or false; without NAME, the names are listed",
    ),
    (
        "plan ptest simulate",
        "plan",
        "Show what would be committed and what the cluster would then do",
    ),
    ("verify validate-all", "verify", "Check whether the configuration is valid"),
    ("lint", "lint", "Show what is valid but unwise"),
    (
        "commit",
        "commit [--force] [--confirm TIME]",
        "Make the changes take effect, all of them or none.\n\
         Refused if they would stop a running resource by deleting it, or delete a volume in use.\n\
         --force    stops and deletes these too\n\
         --confirm  takes the changes back after TIME, unless `crm confirm` is run",
    ),
    ("refresh", "refresh", "Drop the changes and read the cluster's configuration again"),
    (
        "erase",
        "erase [--force]",
        "Delete all resources, constraints, volumes and options; the nodes stay.\n\
         `commit` refuses this while something runs.\n\
         --force  stops and deletes what runs",
    ),
    (
        "load",
        "load update|replace|push FILE",
        "Read a file (crm text, YAML or XML).\n\
         update   replaces the objects that the file defines and keeps the others\n\
         replace  makes the file the whole configuration (push is the same)",
    ),
    (
        "save",
        "save [xml] [ID..] FILE",
        "Write the configuration to a file: YAML if it ends in .yaml, else crm text",
    ),
    (
        "graph",
        "graph [dot [FILE [FORMAT]]]",
        "Draw the resources and constraints, in the language of Graphviz.\n\
         With a FORMAT such as svg or png, FILE is an image. That needs the package graphviz.",
    ),
    ("export", "export", "Show the configuration as YAML"),
    ("status", "status", "Show what runs where"),
    ("ra", "ra COMMAND", "Show agents and their parameters, as `crm ra` does"),
    (
        "cib",
        "cib COMMAND",
        "Work on a copy of the configuration. The same as `crm cib`.\n\
         In a session: leave it first.",
    ),
    ("help ls", "help [WORD]", "Explain a statement or command"),
    ("up end back cd", "up", "Leave this level"),
    ("quit bye exit", "quit", "Leave the program"),
    ("configure", "configure STATEMENT", "The same as STATEMENT alone"),
];

/// Commands of crmsh that do not exist here, and what to use instead.
const MISSING: &[(&str, &str)] = &[
    ("schema", "there is one schema only"),
    ("upgrade", "there is one schema only"),
    ("default-timeouts", "`set ID.OPERATION.timeout TIME`"),
    ("rsctest", "`crm resource start ID --wait`, then `crm why ID`"),
    ("cibstatus", "`crm simulate` has options for what-if questions"),
    ("template", "see the examples that come with the program"),
    ("history", "leave the session, then `crm history events`"),
];

/// Returns what to do instead of a command that does not exist here.
pub(crate) fn instead(word: &str) -> Option<&'static str> {
    MISSING.iter().find(|(name, _)| *name == word).map(|(_, instead)| *instead)
}

fn statements() -> Vec<Entry> {
    STATEMENTS.iter().map(|s| (s.names, s.rest, s.about)).collect()
}

/// Returns the names of all statements and commands.
pub(crate) fn names() -> Vec<String> {
    let all = statements().into_iter().chain(COMMANDS.iter().copied());
    all.filter_map(|(names, ..)| names.split(' ').next()).map(str::to_owned).collect()
}

/// Explains one word; `None` if there is no such statement or command.
pub(crate) fn explain(word: &str) -> Option<String> {
    let word = word.to_ascii_lowercase();
    if let Some(instead) = instead(&word) {
        return Some(format!("`{word}` is not supported here.\nInstead: {instead}\n"));
    }
    let mut all = statements().into_iter().chain(COMMANDS.iter().copied());
    let (names, usage, about) = all.find(|(names, ..)| names.split(' ').any(|n| n == word))?;
    let usage = grammar::statement(&word).map_or_else(|| usage.to_owned(), grammar::Syntax::usage);
    let also = names.split_once(' ').map_or_else(String::new, |(_, others)| {
        format!("\nOther names: {}\n", others.replace(' ', ", "))
    });
    Some(format!("{about}\n\nUsage: {usage}\n{also}"))
}

/// Lists all statements and commands, a line each.
pub(crate) fn overview() -> String {
    let mut text = String::new();
    for (head, entries) in [("Statements", &statements()[..]), ("Commands", COMMANDS)] {
        text.push_str(&format!("{head}:\n"));
        for (names, _, about) in entries {
            let name = names.split(' ').next().unwrap_or_default();
            let about = about.lines().next().unwrap_or_default();
            text.push_str(&format!("  {name:<17} {about}\n"));
        }
    }
    text.push_str("`help WORD` explains one of them.");
    text
}

#[cfg(test)]
mod tests {
    use super::explain;

    #[test]
    fn every_statement_and_command_is_explained() {
        for word in crm_core::text::grammar::names().chain(crm_core::check::VERBS.iter().copied()) {
            assert!(explain(word).is_some(), "`help {word}` has nothing to say");
        }
        assert!(explain("frobnicate").is_none());
    }
}
