//! Reports an unknown command. Suggests what replaces it, or the most similar command that is no
//! riskier than any that can be meant.

use crate::fail::Fail;
use crate::shell::Shell;
use clap::Command;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use crm_core::check::{Risk, safest};
use std::ffi::OsString;

/// Prints clap's help and version as data, and all other messages of clap as errors.
pub(crate) fn usage(
    shell: &mut Shell<'_>,
    error: &clap::Error,
    tree: fn() -> Command,
    words: &[OsString],
) -> u8 {
    if let Some(fail) = command(error, tree, words) {
        shell.ui.say(&fail.words());
        fail.code()
    } else if error.use_stderr() {
        shell.ui.say(&error.to_string());
        1
    } else {
        shell.ui.data(&error.to_string());
        0
    }
}

/// Commands of crmsh that do not exist here: level, names, risk, and what to use instead.
const MISSING: &[(&str, &str, Risk, &str)] = &[
    ("history", "info latest transitions peinputs", Risk::Reads, "`crm history events`"),
    ("history", "limit timeframe", Risk::Reads, "`crm history log --from TIME`"),
    ("", "cibstatus", Risk::Reads, "`crm simulate` has options for what-if questions"),
    ("", "corosync", Risk::Reads, "`crm cluster status` shows the links between the nodes"),
    ("", "sbd", Risk::Reads, "`crm fence status` shows the fence devices"),
    ("", "script template assist", Risk::Stops, "write a file and `crm apply` it"),
    ("", "options", Risk::Reads, "there is nothing to set"),
    ("", "ls", Risk::Reads, "`crm --help` lists the commands"),
    ("cib", "import", Risk::Reads, "`crm simulate --cib FILE` reads a file of Pacemaker"),
    ("node", "server", Risk::Reads, "`crm cluster status`"),
    ("cluster", "delete", Risk::Destroys, "`crm cluster remove NODE`"),
    ("cluster", "diff", Risk::Reads, "`crm cluster run 'sha256sum FILE'`"),
    (
        "cluster",
        "geo_init geo-init geo_join geo-join geo_init_arbitrator geo-init-arbitrator",
        Risk::Stops,
        "clusters of several sites are not supported",
    ),
];

/// Returns how a command affects the services. A command that is not listed is suggested only if no
/// less risky one can be meant, and cannot be abbreviated.
pub(crate) fn risk(level: &str, name: &str) -> Risk {
    match (level, name) {
        // A level alone only shows its commands.
        ("", "node" | "resource" | "fence" | "volume" | "cluster" | "configure" | "ra" | "cib")
        | ("", "export" | "diff" | "lint" | "verify" | "why" | "audit" | "log" | "simulate")
        | ("", "monitor" | "watch" | "doctor" | "report" | "history" | "top" | "explain")
        | ("" | "volume", "events")
        | ("", "safe")
        | ("ra" | "history", _)
        | ("cib", "diff")
        | ("cluster", "health" | "wait_for_startup" | "diff")
        | ("resource", "constraints" | "operations" | "scores")
        | (_, "status" | "show" | "list" | "locate") => Risk::Reads,
        ("", "create" | "disarm" | "maintenance")
        | ("create", _)
        | ("cib", "new" | "use")
        | ("cluster", "enable" | "disable" | "rename")
        | ("node", "maintenance" | "attribute" | "utilization" | "status-attr")
        | ("resource", "unmanage" | "maintenance" | "failcount" | "trace" | "untrace")
        | ("volume", "create" | "add-replica" | "resize" | "verify")
        | ("cluster", "init" | "join" | "token" | "rotate" | "address") => Risk::Keeps,
        ("adopt", "shadow")
        | ("", "plan" | "drift" | "convert" | "import" | "schema" | "site" | "adopt") => {
            Risk::Reads
        }
        ("", "arm" | "apply")
        | ("node", "standby" | "online" | "ready")
        | ("resource", "start" | "stop" | "restart" | "promote" | "demote" | "manage")
        | ("resource", "cleanup" | "refresh")
        | ("volume", "demote")
        | ("fence", "test" | "setup")
        | ("resource", "clear" | "unmove" | "unban" | "unmigrate")
        | ("resource", "param" | "meta" | "utilization" | "secret")
        | ("cluster", "unblock" | "start") => Risk::Stops,
        _ => Risk::Destroys,
    }
}

/// Returns the error for an unknown command; `None` if clap refused the line for another reason.
pub(crate) fn command(
    error: &clap::Error,
    tree: fn() -> Command,
    words: &[OsString],
) -> Option<Fail> {
    if matches!(error.get(ContextKind::InvalidArg), Some(ContextValue::String(arg)) if arg == "--detach")
        && error.kind() == ErrorKind::UnknownArgument
    {
        return Some(Fail::with_remedy(
            "--detach comes before the command",
            "crm --detach COMMAND",
        ));
    }
    if error.kind() != ErrorKind::InvalidSubcommand {
        return None;
    }
    let Some(ContextValue::String(word)) = error.get(ContextKind::InvalidSubcommand) else {
        return None;
    };
    let tree = tree();
    let before = words.iter().filter_map(|w| w.to_str()).take_while(|w| w != word);
    let (mut level, mut path) = (&tree, "crm".to_owned());
    for below in before {
        if let Some(found) = level.find_subcommand(below) {
            (level, path) = (found, format!("{path} {}", found.get_name()));
        }
    }
    Some(refuse(level, &path, word))
}

/// Returns the name of a level as the tables here have it: empty for the top.
pub(crate) fn name_of(level: &Command) -> &str {
    match level.get_name() {
        "crm" => "",
        name => name,
    }
}

/// Returns crmsh's commands of a level that do not exist here: name, risk, and what to use instead.
pub(crate) fn missing(level: &str) -> impl Iterator<Item = (&'static str, Risk, &'static str)> {
    let here = MISSING.iter().filter(move |(at, ..)| *at == level);
    here.flat_map(|(_, names, risk, instead)| names.split(' ').map(|name| (name, *risk, *instead)))
}

/// Returns whether `word` is a command of crmsh that does not exist here.
pub(crate) fn is_missing(level: &Command, word: &str) -> bool {
    level.find_subcommand(word).is_none() && missing(name_of(level)).any(|(name, ..)| name == word)
}

fn refuse(level: &Command, path: &str, word: &str) -> Fail {
    let at = name_of(level);
    let missing = missing(at).filter(|(name, ..)| level.find_subcommand(name).is_none());
    let missing: Vec<(&str, Risk, &str)> = missing.collect();
    let instead = |word: &str| missing.iter().find(|(name, ..)| *name == word).map(|m| m.2);
    if let Some(instead) = instead(word) {
        return Fail::with_remedy(format!("`{path} {word}` is not supported"), instead);
    }
    let known = level.get_subcommands().flat_map(Command::get_name_and_visible_aliases);
    let mut all: Vec<(&str, Risk)> = known.map(|name| (name, risk(at, name))).collect();
    all.extend(missing.iter().map(|(name, risk, _)| (*name, *risk)));
    let why = format!("there is no command `{path} {word}`");
    match safest(word, &all) {
        None => Fail::with_remedy(why, format!("`{path} --help` lists the commands")),
        Some(near) => match instead(near) {
            Some(instead) => Fail::with_remedy(
                format!("{why}; crmsh has `{near}`, which is not supported here"),
                instead,
            ),
            None => Fail::with_remedy(why, format!("did you mean `{path} {near}`?")),
        },
    }
}

#[cfg(test)]
mod tests {
    use crate::test_bed::{Bed, Scratch};

    /// What is typed, what the answer names, and what it must not name.
    const TYPED: &[(&str, &str, &str)] = &[
        // Commands of crmsh: what to use instead, never a neighbour.
        ("node clearstate alpha", "--confirm", "did you mean"),
        ("cib import 2289", "crm simulate --cib", "did you mean"),
        ("cluster diff x", "crm cluster run", "did you mean"),
        // Typing errors: the least risky command that can be meant.
        ("alert add email x", "`crm alert add mail`", "`crm add"),
        ("node online alpha --detach", "crm --detach COMMAND", "tip"),
        ("resource claer web", "`crm resource clear`", "cleanup"),
        ("resource mvoe web alpha", "`crm resource move`", "remove"),
        ("resource satus web", "`crm resource status`", "start"),
        ("resource strat web", "`crm resource start`", "restart"),
        ("resource clenup web", "`crm resource cleanup`", "clear"),
        ("resource unmanaeg web", "`crm resource unmanage`", "`crm resource manage`"),
        // Beginnings of several commands, or of one that can do harm.
        ("resource sta web", "start, status", "restart"),
        ("resource sto web", "`crm resource stop`, which must be typed in full", "start"),
        ("node standy alpha", "`crm node standby`", "fence"),
        ("node lst", "`crm node list`", "fence"),
        ("cluster remov alpha", "`crm cluster remove`", "leave"),
        ("stauts", "`crm status`", "audit"),
        ("frobnicate", "`crm --help` lists", "did you mean"),
        ("volume frobnicate", "`crm volume --help` lists", "did you mean"),
        ("configure earse", "`erase`", "save"),
        ("configure ease", "`save`", "erase"),
        ("configure shw", "`show`", "delete"),
        ("configure delte web", "`delete`", "erase"),
        ("configure rsctest", "crm resource start", "did you mean"),
    ];

    #[test]
    fn an_unknown_command_never_leads_to_a_riskier_one() {
        let mut bed = Bed::new();
        let before = bed.state.clone();
        for (line, names, not) in TYPED {
            let (code, _, words) = bed.crm(&line.split(' ').collect::<Vec<_>>());
            assert_eq!(code, 1, "{line}: {words}");
            assert!(words.contains(names), "{line}: no `{names}` in\n{words}");
            assert!(!words.contains(not), "{line}: `{not}` is in\n{words}");
            let script = Scratch::new("typed.crm", &format!("{line}\n"));
            let (code, _, again) = bed.crm(&["-f", &script.path()]);
            assert!(code == 1 && again.contains(names), "{line} in a script: {again}");
        }
        assert!(bed.state == before);
    }
}
