//! `crm ra`: the agents of this node, their parameters and their operations.

use crate::args::RaCmd;
use crate::fail::Fail;
use crate::help::properties;
use crate::help::unknown::usage;
use crate::shell::Shell;
use crate::ui::table;
use clap::{CommandFactory, Parser};
use crm_core::check::{AgentCatalog, AgentMetadata, AgentParameter, nearest, resolve};
use crm_core::cib::{AgentName, parse_bool};
use crm_core::fencing::is_own_parameter;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;

/// Classes whose agents are not listed, and where to find them.
const UNLISTED: &[(&str, &str)] =
    &[("lsb", "they are the scripts in /etc/init.d"), ("systemd", "systemctl list-unit-files")];

/// A line of `ra` in a session of `configure`.
#[derive(Debug, Parser)]
#[command(name = "ra", no_binary_name = true, disable_help_subcommand = true)]
struct RaLine {
    #[command(subcommand)]
    command: RaCmd,
}

/// Reads and carries out a command, given as words.
pub(crate) fn line(shell: &mut Shell<'_>, words: &[OsString]) -> Result<(), Fail> {
    match RaLine::try_parse_from(words) {
        Ok(line) => run(shell, line.command),
        Err(error) => match usage(shell, &error, RaLine::command, words) {
            0 => Ok(()),
            _ => Err(Fail::Said),
        },
    }
}

/// Carries out one command.
pub(crate) fn run(shell: &mut Shell<'_>, command: RaCmd) -> Result<(), Fail> {
    let catalog = (shell.hooks.agent_catalog)();
    let names = catalog.names();
    let text = match command {
        RaCmd::Classes => classes(&names),
        RaCmd::List { class, provider } => list(&names, &class, provider.as_deref())?,
        RaCmd::Providers { kind, class } => providers(&names, &kind, &class)?,
        RaCmd::Info { agent } if matches!(agent.as_str(), "cluster" | "pengine" | "crmd") => {
            let row =
                |name: String| vec![name.clone(), properties::about(&name).unwrap_or_default()];
            table(&properties::names().into_iter().map(row).collect::<Vec<_>>(), "")
        }
        RaCmd::Info { agent } => {
            let agent = named(&agent, catalog.as_ref());
            info(&agent, &described(shell, &agent, &names)?)
        }
        RaCmd::Validate { agent, parameters } => {
            let agent = named(&agent, catalog.as_ref());
            let described = described(shell, &agent, &names)?;
            validate(catalog.as_ref(), &agent, &described, &parameters)?;
            shell.ui.say(&format!("the parameters fit {agent}"));
            String::new()
        }
    };
    shell.ui.data(&text);
    Ok(())
}

/// Reads `[CLASS:[PROVIDER:]]TYPE`.
pub(crate) fn named(text: &str, catalog: &dyn AgentCatalog) -> AgentName {
    let name = |class: &str, provider: Option<&str>, kind: &str| AgentName {
        class: class.to_owned(),
        provider: provider.map(str::to_owned),
        kind: kind.to_owned(),
    };
    match text.split(':').collect::<Vec<_>>()[..] {
        [kind] if kind.starts_with("fence_") => name("stonith", None, kind),
        [kind] | ["ocf", kind] => resolve(kind, catalog),
        ["stonith", kind] if !kind.starts_with("fence_") => {
            name("stonith", None, &format!("fence_{kind}"))
        }
        [class, kind] => name(class, None, kind),
        [class, provider, ref kind @ ..] => name(class, Some(provider), &kind.join(":")),
        [] => resolve(text, catalog),
    }
}

/// Returns the class, the provider (empty if there is none) and the type of an agent's full name.
fn parts(name: &str) -> (&str, &str, &str) {
    let (class, rest) = name.split_once(':').unwrap_or(("", name));
    let (provider, kind) = rest.split_once(':').unwrap_or(("", rest));
    (class, provider, kind)
}

fn classes(names: &[String]) -> String {
    let mut all: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for (class, _) in UNLISTED {
        all.entry(class).or_default();
    }
    for (class, provider, _) in names.iter().map(|name| parts(name)) {
        all.entry(class).or_default().extend(Some(provider).filter(|p| !p.is_empty()));
    }
    let line = |(class, providers): (&str, BTreeSet<&str>)| {
        let providers: Vec<&str> = providers.into_iter().collect();
        let separator = if providers.is_empty() { "" } else { " / " };
        format!("{class}{separator}{}\n", providers.join(" "))
    };
    all.into_iter().map(line).collect()
}

fn list(names: &[String], class: &str, provider: Option<&str>) -> Result<String, Fail> {
    if let Some((_, place)) = UNLISTED.iter().find(|(unlisted, _)| *unlisted == class) {
        return Err(Fail::with_remedy(
            format!("agents of the class {class} are not listed"),
            *place,
        ));
    }
    let of_class: Vec<_> =
        names.iter().map(|name| parts(name)).filter(|(of, ..)| *of == class).collect();
    if of_class.is_empty() {
        let why = format!("no agents of the class `{class}` are installed");
        return Err(Fail::with_remedy(why, "`crm ra classes` lists the classes"));
    }
    let fits = |of: &str| provider.is_none_or(|provider| provider == of);
    let types: BTreeSet<&str> =
        of_class.into_iter().filter(|(_, of, _)| fits(of)).map(|(.., kind)| kind).collect();
    if types.is_empty() {
        let why = format!("{class} has no provider `{}`", provider.unwrap_or_default());
        return Err(Fail::with_remedy(why, "`crm ra classes` lists the providers"));
    }
    Ok(types.into_iter().collect::<Vec<_>>().join("\n"))
}

fn providers(names: &[String], kind: &str, class: &str) -> Result<String, Fail> {
    let all = names.iter().map(|name| parts(name));
    let found =
        all.filter(|(of, provider, is)| *of == class && *is == kind && !provider.is_empty());
    let found: BTreeSet<&str> = found.map(|(_, provider, _)| provider).collect();
    if found.is_empty() {
        return Err(unknown(
            &format!("no provider of the class {class} has an agent `{kind}`"),
            kind,
            names,
        ));
    }
    Ok(found.into_iter().collect::<Vec<_>>().join(" "))
}

/// Returns the error for an agent that is not there, with a similar one.
fn unknown(why: &str, kind: &str, names: &[String]) -> Fail {
    let remedy = match nearest(kind, names.iter().map(|name| parts(name).2)) {
        Some(near) if near != kind => format!("did you mean `{near}`?"),
        _ => "`crm ra list CLASS` lists the agents".to_owned(),
    };
    Fail::with_remedy(why, remedy)
}

fn described(
    shell: &Shell<'_>,
    agent: &AgentName,
    names: &[String],
) -> Result<AgentMetadata, Fail> {
    if UNLISTED.iter().any(|(class, _)| *class == agent.class) {
        let why = format!("`{agent}` has no parameters: only `ocf` and `stonith` agents have");
        return Err(Fail::refused(why));
    }
    let text = (shell.hooks.agent_metadata)(agent)
        .map_err(|error| unknown(&format!("{error:#}"), &agent.kind, names))?;
    AgentMetadata::parse(&text)
        .map_err(|why| Fail::refused(format!("the description of `{agent}` cannot be read: {why}")))
}

fn info(agent: &AgentName, found: &AgentMetadata) -> String {
    let mut text = format!("{agent}: {}\n", found.about);
    if !found.details.is_empty() && found.details != found.about {
        text.push_str(&format!("\n{}\n", found.details));
    }
    let parameter = |p: &AgentParameter| {
        let required = if p.required { "*" } else { "" };
        let default = p.default.as_ref().map(|value| format!(" [{value}]")).unwrap_or_default();
        vec![format!("{}{required}", p.name), format!("{}{default}", p.kind), p.about.clone()]
    };
    let parameters: Vec<Vec<String>> = found.parameters.iter().map(parameter).collect();
    if !parameters.is_empty() {
        text.push_str("\nParameters (* = required, [..] = default):\n");
        text.push_str(&table(&parameters, "  "));
    }
    let operations = found.operations.iter().map(|operation| {
        let advised = operation.advised.iter().map(|(name, value)| format!("{name}={value}"));
        vec![operation.name.clone(), advised.collect::<Vec<_>>().join(" ")]
    });
    let operations: Vec<Vec<String>> = operations.collect();
    if !operations.is_empty() {
        text.push_str("\nOperations, with the values that the agent advises:\n");
        text.push_str(&table(&operations, "  "));
    }
    text
}

/// Refuses unknown names, missing parameters, and values of another type.
fn validate(
    catalog: &dyn AgentCatalog,
    agent: &AgentName,
    described: &AgentMetadata,
    given: &[String],
) -> Result<(), Fail> {
    let known = catalog.agent(agent).unwrap_or_default().params;
    let mut wrong = Vec::new();
    let mut names = BTreeSet::new();
    for word in given {
        let Some((name, value)) = word.split_once('=') else {
            wrong.push(format!("`{word}` is not NAME=VALUE"));
            continue;
        };
        names.insert(name);
        if let Some(parameter) = described.parameters.iter().find(|p| p.name == name) {
            wrong.extend(bad_value(parameter, value));
        } else if !(agent.class == "stonith" && is_own_parameter(name)) {
            let near = nearest(name, known.keys().map(String::as_str));
            let hint = near.map(|near| format!("; did you mean `{near}`?")).unwrap_or_default();
            wrong.push(format!("there is no parameter `{name}`{hint}"));
        }
    }
    let required =
        known.iter().filter(|(name, required)| **required && !names.contains(name.as_str()));
    wrong.extend(required.map(|(name, _)| format!("`{name}` is missing")));
    if wrong.is_empty() {
        return Ok(());
    }
    let why = format!("the parameters do not fit {agent}:\n  {}", wrong.join("\n  "));
    Err(Fail::with_remedy(why, format!("`crm ra info {agent}` explains the parameters")))
}

/// Returns what is wrong with a value, if anything is.
fn bad_value(parameter: &AgentParameter, value: &str) -> Option<String> {
    let expected = match parameter.kind.as_str() {
        "boolean" if parse_bool(value).is_none() => "true or false".to_owned(),
        "integer" if value.parse::<i64>().is_err() => "a whole number".to_owned(),
        "select"
            if !parameter.values.is_empty() && !parameter.values.iter().any(|v| v == value) =>
        {
            parameter.values.join(", ")
        }
        _ => return None,
    };
    Some(format!("`{value}` is no value for `{}`; expected: {expected}", parameter.name))
}

#[cfg(test)]
mod tests {
    use crate::test_bed::Bed;

    fn ra(words: &str) -> (u8, String, String) {
        Bed::new().crm(&format!("ra {words}").split(' ').collect::<Vec<_>>())
    }

    #[test]
    fn classes_agents_and_providers_are_listed() {
        assert_eq!(ra("classes").1, "lsb\nocf / heartbeat linbit\nstonith\nsystemd\n");
        assert_eq!(ra("list ocf heartbeat").1, "Dummy\nFilesystem\nnfsserver\n");
        assert_eq!(ra("list stonith").1, "fence_x\n");
        assert_eq!(ra("providers drbd").1, "linbit\n");
        for (words, remedy) in [
            ("list ocf other", "crm ra classes"),
            ("list systemd", "systemctl"),
            ("providers Dumy", "did you mean `Dummy`?"),
        ] {
            let (code, _, said) = ra(words);
            assert!(code == 1 && said.contains(remedy), "{words}: {said}");
        }
    }

    #[test]
    fn an_agent_is_described_with_its_parameters_and_operations() {
        let text = "\
ocf:heartbeat:Dummy: Does nothing

It keeps a file.

Parameters (* = required, [..] = default):
  state  string [/run/d.state]  The file
  fake*  select                 Not used

Operations, with the values that the agent advises:
  start    timeout=10s
  monitor  timeout=20s interval=10s
";
        for name in ["Dummy", "ocf:heartbeat:Dummy", "ocf:Dummy"] {
            assert_eq!(ra(&format!("info {name}")), (0, text.to_owned(), String::new()));
        }
        let (code, _, said) = ra("info Dumy");
        assert!(code == 1 && said.contains("did you mean `Dummy`?"), "{said}");
        let (code, _, said) = ra("info systemd:nginx");
        assert!(code == 1 && said.contains("has no parameters"), "{said}");
    }

    #[test]
    fn parameters_are_checked_against_the_description() {
        assert_eq!(ra("validate Dummy fake=yes state=/x").0, 0);
        let (code, _, said) = ra("validate Dummy fake=maybe stat=/x y");
        assert_eq!(code, 1);
        for part in ["expected: yes, no", "did you mean `state`?", "`y` is not NAME=VALUE"] {
            assert!(said.contains(part), "no `{part}` in {said}");
        }
        // Inside `configure`, as crmsh has it, too.
        let words = ["configure", "ra", "validate", "Dummy", "fake=no"];
        assert_eq!(Bed::new().crm(&words).0, 0);
    }
}
