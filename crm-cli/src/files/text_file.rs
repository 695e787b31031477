//! Reads configuration files (crm text, YAML or XML) into a CIB.

use crate::args::FileFormat;
use crate::fail::Fail;
use crate::files::decode::{name_of, read_text};
use crate::files::foreign;
use crate::files::xml_file;
use crate::shell::Shell;
use crm_core::check::{self, AgentCatalog, AgentInfo, Diagnostic, Severity, Spans};
use crm_core::cib::{AgentName, Cib, Constraint, Node, Notation, Ports, Resource};
use crm_core::temporary;
use crm_core::text::{self, Event, Session, Statement, StatementKind, complete};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// Session commands that a pasted text may contain. They have no effect in a file that is only
/// read.
const PASTED_VERBS: &[&str] =
    &["show", "verify", "commit", "quit", "bye", "exit", "end", "up", "back", "configure"];

/// Returns an error that contains all findings.
pub(crate) fn refuse(findings: &[Diagnostic]) -> Fail {
    let errors = findings.iter().filter(|d| d.is_error()).count();
    let mut why: String = String::from("\n");
    for finding in findings {
        why.push_str(&finding.render());
    }
    let plural = if errors == 1 { "" } else { "s" };
    Fail::refused(format!("{errors} error{plural}; nothing was changed{}", why.trim_end()))
}

/// Returns whether a text is a saved plan.
pub(crate) fn is_plan(text: &str) -> bool {
    text.starts_with('{') && text.contains("\"crm_plan\":")
}

/// Recognises the format of a file.
pub(crate) fn format_of(name: &str, text: &str) -> FileFormat {
    let ends = |e: &&str| Path::new(name).extension().is_some_and(|x| x.eq_ignore_ascii_case(e));
    let first = text.lines().map(str::trim).find(|l| !l.is_empty() && !l.starts_with('#'));
    let word = first.and_then(|line| line.split_whitespace().next()).unwrap_or_default();
    if word.starts_with('<') {
        FileFormat::Xml
    } else if ["yaml", "yml", "json"].iter().any(ends)
        || word == "---"
        || word.starts_with(['{', '%'])
        || word.ends_with(':')
    {
        FileFormat::Yaml
    } else {
        FileFormat::Crm
    }
}

/// Reads the configuration in a text, as it is written there.
pub(crate) fn read(
    shell: &mut Shell<'_>,
    (name, text): (&str, &str),
    format: FileFormat,
) -> Result<(Cib, Spans), Fail> {
    if is_plan(text) {
        let remedy = format!("crm apply {name} [--dry-run]");
        return Err(Fail::with_remedy(format!("{name} is a saved plan"), remedy));
    }
    let catalog = (shell.hooks.agent_catalog)();
    let result = match format {
        FileFormat::Crm => replaced(name, text, catalog),
        FileFormat::Yaml => {
            crm_core::yaml::read(name, text, Some(catalog.as_ref())).map_err(|wrong| refuse(&wrong))
        }
        FileFormat::Xml => {
            let loaded = text::from_xml(text).map_err(|wrong| {
                refuse(&xml_file::findings(Severity::Error, name, text, &wrong))
            })?;
            for warning in xml_file::findings(Severity::Warning, name, text, &loaded.warnings) {
                shell.ui.say(&warning.render());
            }
            Ok((loaded.cib, xml_file::spans(name, text, loaded.starts)))
        }
    };
    result.or_else(|fail| foreign::check(name, text).and(Err(fail)))
}

/// The name and the text of a file.
pub(crate) type File = (String, String);

/// Reads the texts of files.
pub(crate) fn texts(shell: &mut Shell<'_>, paths: &[PathBuf]) -> Result<Vec<File>, Fail> {
    paths.iter().map(|path| Ok((name_of(path), read_text(shell.ui, path)?))).collect()
}

/// Reads files that together are a configuration.
pub(crate) fn joined(shell: &mut Shell<'_>, files: &[File]) -> Result<(Cib, Spans), Fail> {
    if let [(name, text)] = files {
        return read(shell, (name, text), format_of(name, text));
    }
    updated(shell, files, &Cib::default())
}

/// Reads a complete configuration, or an addition to `onto`. Takes from `base` what
/// the files leave out: nodes that they do not mention, numbers, and temporary state.
pub(crate) fn whole(
    shell: &mut Shell<'_>,
    files: &[File],
    base: &Cib,
    onto: Option<&Cib>,
) -> Result<(Cib, Spans), Fail> {
    let (mut cib, spans) = match onto {
        Some(onto) => updated(shell, files, onto)?,
        None => joined(shell, files)?,
    };
    if onto.is_none() && files.iter().all(|(name, text)| format_of(name, text) == FileFormat::Xml) {
        // Pacemaker's CIB has no volumes, and its own numbers for the nodes.
        if cib.volumes.is_empty() {
            cib.volumes.clone_from(&base.volumes);
        }
        cib.nodes
            .iter_mut()
            .filter(|node| base.node(&node.name).is_some())
            .for_each(|node| node.id = 0);
    }
    fill_in_for(shell, base, &mut cib)?;
    shell.ui.say(&temporary::keep(base, &mut cib));
    Ok((cib, spans))
}

/// Accepts all agents, because a configuration that is only examined may be for other machines.
#[derive(Debug)]
struct AnyAgent;

impl AgentCatalog for AnyAgent {
    fn agent(&self, _: &AgentName) -> Option<AgentInfo> {
        Some(AgentInfo::default())
    }

    fn names(&self) -> Vec<String> {
        Vec::new()
    }
}

/// Reads a configuration that is only examined, and returns it with the warnings about it. `named`
/// are the nodes that the command line names.
pub(crate) fn scene_text(
    shell: &mut Shell<'_>,
    file: (&str, &str),
    format: FileFormat,
    named: &[String],
) -> Result<(Cib, Vec<Diagnostic>), Fail> {
    let (mut cib, spans) = read(shell, file, format)?;
    fill_in(&Cib::default(), &mut cib, Ports::OneEach)?;
    let mut whole = cib.clone();
    for (number, name) in (1..).zip(named).filter(|_| cib.nodes.is_empty()) {
        whole.nodes.push(Node { id: number, name: name.clone(), ..Node::default() });
    }
    Ok((cib, examined(&whole, &spans)?))
}

/// Refuses the errors of a configuration that is only examined, and returns the warnings.
pub(crate) fn examined(whole: &Cib, spans: &Spans) -> Result<Vec<Diagnostic>, Fail> {
    let mut found = check::validate(whole, spans, &AnyAgent);
    // Not reported: what only nodes cannot carry out. Agents may be those of other nodes, and
    // volumes are not planned.
    let elsewhere = |d: &Diagnostic| {
        matches!(
            d.code.as_str(),
            "CRM0003" | "CRM0014" | "CRM0015" | "CRM0016" | "CRM0026" | "CRM0032"
        ) || (whole.nodes.is_empty() && d.code == "CRM0013")
    };
    found.retain(|d| !elsewhere(d));
    if found.iter().any(Diagnostic::is_error) {
        return Err(refuse(&found));
    }
    Ok(found)
}

/// Same as [`fill_in`], with the ports that the cluster of `base` gives to new volumes.
pub(crate) fn fill_in_for(shell: &mut Shell<'_>, base: &Cib, wanted: &mut Cib) -> Result<(), Fail> {
    super::wishes::fulfil(shell, base, wanted)?;
    let open = wanted.volumes.iter().any(|v| v.port == 0 && base.volume(&v.name).is_none());
    // A base without nodes is that of no cluster.
    let ports = if open && !base.nodes.is_empty() { shell.ports() } else { Ports::OneEach };
    fill_in(base, wanted, ports)
}

/// Fills in what a new configuration leaves out. New volumes get a random first generation.
pub(crate) fn fill_in(base: &Cib, wanted: &mut Cib, ports: Ports) -> Result<(), Fail> {
    // `complete` cannot report an error, so as many random numbers as it can need are read before.
    let mut numbers = Vec::new();
    for _ in 0..wanted.volumes.iter().map(|volume| 1 + volume.replicas.len()).sum() {
        numbers.push(crate::files::random::nonzero()?);
    }
    complete(base, wanted, ports, &mut || numbers.pop().unwrap_or(1));
    Ok(())
}

/// Reads a crm text as a complete configuration.
fn replaced(name: &str, text: &str, catalog: Box<dyn AgentCatalog>) -> Result<(Cib, Spans), Fail> {
    let mut session = Session::for_file().with_catalog(catalog);
    session.feed(name, text);
    let mut wrong = Vec::new();
    while let Some(event) = session.next_event().or_else(|| session.end()) {
        match event {
            Event::Changed => {}
            Event::Verb(verb) if PASTED_VERBS.contains(&verb.name.as_str()) => {}
            Event::Verb(verb) => wrong.push(Diagnostic::new(
                Severity::Error,
                "CRM0002",
                Some(&verb.place),
                format!("the command `{}` cannot stand in a file that is loaded", verb.name),
            )),
            Event::Refused(error) => wrong.push(*error),
        }
    }
    if wrong.is_empty() { Ok(session.finish()) } else { Err(refuse(&wrong)) }
}

/// Returns `base` with the objects of the files. They replace those with the same name.
fn updated(shell: &mut Shell<'_>, files: &[File], base: &Cib) -> Result<(Cib, Spans), Fail> {
    let (mut new, mut wrong, mut order) = (Vec::new(), Vec::new(), base.clone());
    let mut values = BTreeMap::new();
    for (name, text) in files {
        let (statements, errors) = match format_of(name, text) {
            FileFormat::Crm => text::parse(name, text),
            format => {
                let (cib, spans) = read(shell, (name, text), format)?;
                let (mut statements, errors) = text::parse(name, &text::show(&cib));
                for (object, part, place) in statements.iter_mut().flat_map(|s| &mut s.marks) {
                    spans.find(object, part).into_iter().for_each(|own| place.clone_from(own));
                }
                order.resources.extend(cib.resources);
                order.constraints.extend(cib.constraints);
                (statements, errors)
            }
        };
        errors.first().map_or(Ok(()), |_| foreign::check(name, text))?;
        for (key, value) in merged_values(&statements) {
            let (other, first) = values.entry(key.clone()).or_insert_with(|| (name, value.clone()));
            let flags = [&*first, &value].map(|text| crm_core::cib::parse_bool(text));
            if *first != value && (flags[0].is_none() || flags[0] != flags[1]) {
                let why = format!("{other} and {name} give different values to {key}");
                return Err(Fail::with_remedy(why, "set it in one file only"));
            }
        }
        new.extend(statements);
        wrong.extend(errors);
    }
    // Options and nodes are merged, so they replace nothing.
    let replacing = new
        .iter()
        .filter(|s| !matches!(s.kind, StatementKind::Node(_) | StatementKind::Options(..)));
    let defined: BTreeSet<String> = replacing.filter_map(|s| s.kind.key()).collect();
    let (mut all, unreadable) = text::parse("<configuration>", &text::show(base));
    wrong.extend(unreadable);
    all.retain(|s| s.kind.key().is_none_or(|key| !defined.contains(&key)));
    all.extend(new);
    rebuild(all, wrong, &order, (shell.hooks.agent_catalog)())
}

/// Returns the values of options and nodes. Several files may add to these.
fn merged_values(statements: &[Statement]) -> BTreeMap<String, String> {
    let mut out = BTreeMap::new();
    let mut add = |set: &str, name: &str, value: &Option<String>| {
        out.extend(value.clone().map(|value| (format!("`{name}` in {set}"), value)));
    };
    for statement in statements {
        if let StatementKind::Options(kind, block) = &statement.kind {
            let set = kind.name_of(block);
            let pairs = block.pairs.iter().filter(|_| block.rules.is_empty());
            pairs.for_each(|pair| add(&set, &pair.name, &pair.value));
        } else if let StatementKind::Node(node) = &statement.kind {
            for (word, set) in [("attributes", &node.attributes), ("capacity", &node.utilization)] {
                let name = format!("the {word} of {}", node.name);
                set.pairs.iter().for_each(|nv| add(&name, &nv.name, &nv.value));
            }
        }
    }
    out
}

/// Returns the configuration that statements in any order define. The objects of `order` keep their
/// order. `wrong` has the problems that were found before.
pub(crate) fn rebuild(
    mut all: Vec<Statement>,
    mut wrong: Vec<Diagnostic>,
    order: &Cib,
    catalog: Box<dyn AgentCatalog>,
) -> Result<(Cib, Spans), Fail> {
    all.sort_by_key(|s| s.kind.rank());
    let mut merged = Session::for_file().with_catalog(catalog);
    wrong.extend(
        all.into_iter().filter_map(|statement| merged.apply(statement).err()).map(|error| *error),
    );
    if !wrong.is_empty() {
        return Err(refuse(&wrong));
    }
    let (mut cib, spans) = merged.finish();
    keep_order(order, &mut cib);
    cib.note(Notation::END, order.notation_of(Notation::END).clone());
    Ok((cib, spans))
}

/// Keeps the existing objects in their old order; new ones follow.
fn keep_order(old: &Cib, new: &mut Cib) {
    let place = |ids: Vec<&str>| -> BTreeMap<String, usize> {
        ids.into_iter().enumerate().rev().map(|(n, id)| (id.to_owned(), n)).collect()
    };
    let resources = place(old.resources.iter().map(Resource::id).collect());
    let constraints = place(old.constraints.iter().map(Constraint::id).collect());
    let volumes = place(old.volumes.iter().map(|v| v.name.as_str()).collect());
    let of = |map: &BTreeMap<String, usize>, id: &str| map.get(id).copied().unwrap_or(usize::MAX);
    new.resources.sort_by_key(|r| of(&resources, r.id()));
    new.constraints.sort_by_key(|c| of(&constraints, c.id()));
    new.definitions
        .sort_by_key(|d| old.definitions.iter().position(|o| o.id() == d.id()).ok_or(()));
    new.volumes.sort_by_key(|v| of(&volumes, &v.name));
}
