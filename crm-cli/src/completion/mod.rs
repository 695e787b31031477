//! Completes what is typed at the prompt: commands, statements, agents, parameters and their
//! values.

pub(crate) mod complete_words;

use crate::files::source::Completion;
use crate::help::abbreviations::words_of;
use crate::help::levels::Levels;
use crate::help::properties;
use crate::shell::Shell;
use crate::{ra, verbs};
use clap::Command;
use crm_core::check::{AgentCatalog, AgentMetadata, AgentOperation, AgentParameter};
use crm_core::cib::{AgentName, Cib};
use crm_core::text::{grammar, objects};
use std::ffi::OsString;

/// Keywords that may follow a command.
const KEYWORDS: &[&str] = &["changed", "replace", "update", "xml"];

/// Keywords that begin a part of a `primitive`.
const PARTS: &[&str] = &["params", "meta", "op", "utilization"];

/// Words that work in every level of the prompt.
const EVERYWHERE: &[&str] = &["cd", "help", "ls", "quit", "up"];

/// Name, possible values and meaning.
type Attribute = (&'static str, &'static [&'static str], &'static str);

/// Meta attributes and their possible values.
const META: &[Attribute] = &[
    ("failure-timeout", &[], "Failures are forgotten after this time"),
    ("is-managed", &["true", "false"], "The cluster starts and stops it"),
    ("maintenance", &["true", "false"], "It is neither managed nor monitored"),
    ("migration-threshold", &[], "It leaves a node after this many failures"),
    ("priority", &[], "Resources with a higher one are placed first"),
    ("resource-stickiness", &[], "Score for the node on which it runs"),
    (
        "target-role",
        &["Started", "Stopped", "Promoted", "Unpromoted"],
        "The role that it should have",
    ),
];

/// Attributes of operations and their possible values.
const OPERATION: &[Attribute] = &[
    ("interval", &[], "Time between two runs"),
    (
        "on-fail",
        &["ignore", "block", "demote", "stop", "restart", "standby", "fence"],
        "What a failure leads to",
    ),
    ("role", &["Started", "Stopped", "Promoted", "Unpromoted"], "It runs only in this role"),
    ("timeout", &[], "It fails after this time"),
];

fn owned(words: &[&str]) -> Vec<String> {
    words.iter().map(|word| (*word).to_owned()).collect()
}

/// Returns `NAME=`, or the possible values once that is typed.
fn pair(name: &str, values: &[&str], word: &str) -> Vec<String> {
    let typed = word.strip_prefix(name).is_some_and(|rest| rest.starts_with('='));
    if typed {
        return values.iter().map(|value| format!("{name}={value}")).collect();
    }
    vec![format!("{name}=")]
}

/// Completes the statements and commands of `configure`.
#[derive(Debug)]
pub(crate) struct Statements {
    cib: Cib,
    catalog: Box<dyn AgentCatalog>,
    metadata: fn(&AgentName) -> anyhow::Result<String>,
}

impl Statements {
    /// Completes for this configuration.
    pub(crate) fn new(shell: &Shell<'_>, cib: Cib) -> Self {
        let catalog = (shell.hooks.agent_catalog)();
        Self { cib, catalog, metadata: shell.hooks.agent_metadata }
    }

    /// Returns the names of all agents. `ocf:heartbeat:IPaddr2` is there as `IPaddr2`, too.
    fn agents(&self) -> Vec<String> {
        let mut names = self.catalog.names();
        let types = names.iter().filter_map(|name| name.strip_prefix("ocf:")?.split_once(':'));
        let types: Vec<String> = types.map(|(_, kind)| kind.to_owned()).collect();
        names.extend(types);
        names
    }

    /// Returns the metadata of an agent. One that cannot be read has nothing to complete.
    fn described(&self, agent: &str) -> AgentMetadata {
        let text = (self.metadata)(&ra::named(agent, self.catalog.as_ref()));
        text.ok().and_then(|text| AgentMetadata::parse(&text).ok()).unwrap_or_default()
    }

    fn parameters(&self, agent: &str, word: &str) -> Vec<String> {
        let values = |parameter: &AgentParameter| -> Vec<String> {
            let mut values = parameter.values.clone();
            match (parameter.kind.as_str(), parameter.name.as_str()) {
                ("boolean", _) => values.extend(owned(&["true", "false"])),
                (_, "drbd_resource" | "volume") => {
                    values.extend(self.cib.volumes.iter().map(|volume| volume.name.clone()));
                }
                _ => {}
            }
            values.extend(parameter.default.clone());
            values
        };
        let described = self.described(agent);
        let all = described.parameters.iter().flat_map(|parameter| {
            let values = values(parameter);
            let values: Vec<&str> = values.iter().map(String::as_str).collect();
            pair(&parameter.name, &values, word)
        });
        all.collect()
    }

    /// Completes the attributes of an operation with the values that the agent advises.
    fn operation(&self, agent: &str, after_op: &[&str], word: &str) -> Vec<String> {
        let operations = self.described(agent).operations;
        let Some(name) = after_op.first() else {
            return operations.into_iter().map(|operation| operation.name).collect();
        };
        let same = |operation: &&AgentOperation| operation.name == *name;
        let advised = |attribute: &str| -> Vec<String> {
            let all = operations.iter().filter(same).flat_map(|operation| &operation.advised);
            all.filter(|(name, _)| name == attribute).map(|(_, value)| value.clone()).collect()
        };
        let all = OPERATION.iter().flat_map(|(attribute, values, _)| {
            let advised = advised(attribute);
            let values: Vec<&str> =
                values.iter().copied().chain(advised.iter().map(String::as_str)).collect();
            pair(attribute, &values, word)
        });
        all.collect()
    }

    fn primitive(&self, agent: &str, rest: &[&str], word: &str) -> Vec<String> {
        let part = rest.iter().rposition(|word| PARTS.contains(word));
        let (part, inside) = match part.and_then(|at| rest.split_at_checked(at)) {
            Some((_, [part, inside @ ..])) => (*part, inside),
            Some((_, [])) | None => ("params", rest),
        };
        let mut all: Vec<String> = match part {
            "meta" => META.iter().flat_map(|(name, values, _)| pair(name, values, word)).collect(),
            "op" => self.operation(agent, inside, word),
            "utilization" => Vec::new(),
            _ => self.parameters(agent, word),
        };
        all.extend(owned(PARTS));
        all
    }

    /// Returns the names for a word in capitals of the grammar.
    fn of_kind(&self, kind: &str) -> Vec<String> {
        match kind {
            "AGENT" => self.agents(),
            "RESOURCE" => self.cib.resource_ids(),
            "NODE" => self.cib.nodes.iter().map(|node| node.name.clone()).collect(),
            "TEMPLATE" => self.cib.templates().map(|template| template.id.clone()).collect(),
            "OBJECT" => objects(&self.cib).into_iter().map(|(name, _)| name).collect(),
            _ => Vec::new(),
        }
    }

    /// Returns keywords and the names of all objects.
    fn names(&self) -> Vec<String> {
        let names = objects(&self.cib).into_iter().map(|(name, _)| name);
        owned(KEYWORDS).into_iter().chain(names).collect()
    }
}

impl Completion for Statements {
    fn candidates(&self, before: &[&str], word: &str) -> Vec<String> {
        let syntax = before.first().and_then(|keyword| grammar::statement(keyword));
        let mut all = match before {
            [] | ["help"] => verbs::names(),
            ["primitive" | "rsc_template", _, agent, rest @ ..] => {
                self.primitive(agent, rest, word)
            }
            ["property", ..] => {
                properties::values().flat_map(|(name, values)| pair(name, &values, word)).collect()
            }
            ["get_property", ..] => properties::names(),
            _ if syntax.is_some() => Vec::new(),
            _ => self.names(),
        };
        let next = syntax
            .into_iter()
            .flat_map(|syntax| syntax.next(&before[1..], &|kind| self.of_kind(kind)));
        // What is offered with its values is not offered again.
        let valued = word.contains('=') && all.iter().any(|known| known.starts_with(word));
        all.extend(next.filter(|_| !valued));
        all
    }

    fn about(&self, before: &[&str], candidate: &str) -> Option<String> {
        let name = candidate.split('=').next().unwrap_or(candidate);
        let own = |table: &[Attribute]| table.iter().find(|a| a.0 == name).map(|a| a.2.to_owned());
        match before {
            [] | ["help"] => verbs::explain(name)?.lines().next().map(str::to_owned),
            ["primitive", _] => Some(self.described(name).about),
            ["primitive", _, agent, rest @ ..] => match rest.iter().rfind(|w| PARTS.contains(w)) {
                Some(&"meta") => own(META),
                Some(&"op") => own(OPERATION),
                _ => self
                    .described(agent)
                    .parameters
                    .into_iter()
                    .find(|p| p.name == name)
                    .map(|p| p.about),
            },
            ["property" | "get_property", ..] => properties::about(name),
            _ => self.cib.primitive(name).map(|primitive| primitive.agent.to_string()),
        }
    }
}

/// Completes the commands of the prompt.
#[derive(Debug)]
pub(crate) struct Commands {
    tree: Command,
    levels: Levels,
    statements: Statements,
}

impl Commands {
    /// Completes at the present level. Without an answer from the daemon, no names are known.
    pub(crate) fn new(shell: &mut Shell<'_>, tree: &Command, levels: &Levels) -> Self {
        let cib = shell.daemon.cib().map(|(_, cib)| cib).unwrap_or_default();
        let statements = Statements::new(shell, cib);
        Self { tree: tree.clone(), levels: levels.clone(), statements }
    }

    /// Returns the command that these words name, and its arguments.
    fn typed(&self, before: &[&str]) -> Option<(&Command, Vec<OsString>)> {
        // Nothing can follow a beginning that stands for several commands.
        let line = self.levels.line(&self.tree, before).ok()?;
        let mut words: &[OsString] = &line;
        let mut at = &self.tree;
        while let [first, rest @ ..] = words
            && let Some(next) = at.find_subcommand(first)
        {
            (at, words) = (next, rest);
        }
        Some((at, words.to_vec()))
    }
}

/// Returns the words that can follow the name of a level.
fn below(level: &Command) -> Vec<String> {
    let shown = level.get_subcommands().filter(|command| !command.is_hide_set());
    shown.map(|command| command.get_name().to_owned()).chain(words_of(level)).collect()
}

impl Completion for Commands {
    fn candidates(&self, before: &[&str], word: &str) -> Vec<String> {
        if before.is_empty() {
            let here = below(self.levels.command(&self.tree));
            let everywhere = below(&self.tree).into_iter().chain(owned(EVERYWHERE));
            return here.into_iter().chain(everywhere).collect();
        }
        let Some((at, words)) = self.typed(before) else { return Vec::new() };
        let rest: Vec<&str> = words.iter().filter_map(|word| word.to_str()).collect();
        match (at.get_name(), rest.as_slice()) {
            ("configure", _) => self.statements.candidates(&rest, word),
            ("info" | "validate", []) => self.statements.agents(),
            ("validate", [agent, ..]) => self.statements.parameters(agent, word),
            (_, []) if !below(at).is_empty() => below(at),
            _ => objects(&self.statements.cib).into_iter().map(|(name, _)| name).collect(),
        }
    }

    fn about(&self, before: &[&str], candidate: &str) -> Option<String> {
        let (at, words) = self.typed(&[before, &[candidate]].concat())?;
        let words: Vec<&str> = words.iter().filter_map(|word| word.to_str()).collect();
        match (at.get_name(), words.split_last()) {
            (_, None) => at.get_about().map(ToString::to_string),
            ("configure", Some((_, rest))) => self.statements.about(rest, candidate),
            ("info" | "validate", Some((_, rest))) => {
                self.statements.about(&[&["primitive", ""], rest].concat(), candidate)
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Commands, Statements};
    use crate::args::PromptLine;
    use crate::files::source::Completion;
    use crate::help::levels::Levels;
    use crate::test_bed::{Bed, catalog, metadata};
    use clap::CommandFactory;

    fn statements(bed: &Bed) -> Statements {
        let cib = bed.state.cib.as_ref().clone();
        Statements { cib, catalog: catalog(), metadata }
    }

    /// Returns what completes the last word of a line, and begins with it.
    fn completed(known: &impl Completion, line: &str) -> Vec<String> {
        let mut words: Vec<&str> = line.split(' ').collect();
        let word = words.pop().unwrap();
        let mut found = known.candidates(&words, word);
        found.retain(|candidate| candidate.starts_with(word));
        found.sort();
        found
    }

    #[test]
    fn statements_complete_to_agents_parameters_and_values() {
        let mut bed = Bed::seeded();
        let volume =
            ["volume", "create", "r0", "1G", "--replica", "alpha:/a", "--replica", "delta:/d"];
        assert_eq!(bed.crm(&volume).0, 0);
        let known = statements(&bed);
        let all = |line: &str| completed(&known, line).join(" ");
        assert_eq!(all("prim"), "primitive");
        assert_eq!(all("primitive a Du"), "Dummy");
        assert_eq!(all("primitive a ocf:heartbeat:D"), "ocf:heartbeat:Dummy");
        assert_eq!(all("primitive a Dummy params s"), "state=");
        assert_eq!(all("primitive a Dummy fake="), "fake=no fake=yes");
        assert_eq!(
            all("primitive a Dummy params state=/x meta is-managed="),
            "is-managed=false is-managed=true"
        );
        assert_eq!(all("primitive a Dummy op mon"), "monitor");
        assert_eq!(all("primitive a Dummy op monitor timeout="), "timeout=20s");
        assert_eq!(
            all("property no-quorum-policy=f"),
            "no-quorum-policy=fence no-quorum-policy=freeze"
        );
        assert_eq!(all("delete ms_"), "ms_drbd_nfs");
    }

    #[test]
    fn commands_complete_to_what_can_follow_them() {
        let bed = Bed::seeded();
        let tree = PromptLine::command();
        let mut levels = Levels::default();
        let known =
            Commands { tree: tree.clone(), levels: levels.clone(), statements: statements(&bed) };
        assert_eq!(completed(&known, "resource sta"), ["start", "status"]);
        assert_eq!(completed(&known, "res status n"), ["nfs"]);
        assert_eq!(completed(&known, "maintenance o"), ["off", "on"]);
        assert_eq!(completed(&known, "configure primitive a Du"), ["Dummy"]);
        levels.read(&tree, &["node".to_owned()]).unwrap();
        let known =
            Commands { tree: tree.clone(), levels: levels.clone(), statements: statements(&bed) };
        assert_eq!(completed(&known, "onl"), ["online"]);
        assert_eq!(completed(&known, "online d"), ["delta", "drbd_nfs"]);
    }

    #[test]
    fn candidates_have_a_line_of_help() {
        let statements = statements(&Bed::new());
        let known = Commands { tree: PromptLine::command(), levels: Levels::default(), statements };
        for (line, help) in [
            ("node online", "Let nodes run resources again"),
            ("configure clone", "Run a resource on several nodes"),
            ("configure primitive a Dummy", "Does nothing"),
            ("configure primitive a Dummy state=", "The file"),
            ("configure primitive a Dummy op monitor timeout=", "It fails after this time"),
            ("configure property stonith-enabled=true", "Lost nodes are fenced"),
            ("ra validate Dummy fake=", "Not used"),
        ] {
            let words: Vec<&str> = line.split(' ').collect();
            let (last, before) = words.split_last().unwrap();
            assert_eq!(known.about(before, last).as_deref(), Some(help), "{line}");
        }
    }
}
