//! Loads the input of `simulate`, `why` and `audit`: the live cluster or a file, with the
//! assumptions from the command line.

use crate::args::{Decider, FileFormat, SceneArgs};
use crate::fail::Fail;
use crate::files::decode::{name_of, read_text};
use crate::files::text_file::{format_of, refuse, scene_text};
use crate::files::xml_file::findings;
use crate::shell::Shell;
use crm_core::check::{Diagnostic, Severity};
use crm_core::cib::{Cib, Node};
use crm_core::status::{NodeStatus, Status};
use crm_core::xml::{self, Document};
pub(crate) use crm_operations::status::scene::of_reply;
use crm_policy::plan::NodeView;
use crm_policy::simulate::{
    Change, Impossible, NodeChange, Policy, TicketChange, adopt_status, assume, parse_failure,
    parse_outcome,
};
use std::path::Path;

/// A cluster to examine.
pub(crate) struct Scene {
    /// Configuration and status, including all assumptions.
    pub(crate) document: Document,
    /// The same without the assumptions; `None` if there are none.
    unchanged: Option<Document>,
    /// Whose decisions are predicted: crm's or Pacemaker's.
    pub(crate) policy: Policy,
    /// The assumptions, as text.
    pub(crate) assumed: Vec<String>,
    /// Probable mistakes in the file, one line each.
    pub(crate) warnings: Vec<String>,
}

/// How much of a file is needed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Extent {
    /// Everything.
    All,
    /// Only what is needed for a plan that is not executed.
    Plan,
}

/// Loads the cluster or file and applies the assumptions.
pub(crate) fn load(shell: &mut Shell<'_>, args: &SceneArgs, extent: Extent) -> Result<Scene, Fail> {
    let at = match &args.at {
        Some(text) => Some(xml::parse_time_ms(text).ok_or_else(|| {
            let remedy = "--at '2026-03-01 12:00:00Z', or seconds since the epoch";
            Fail::with_remedy(format!("`{text}` is not a time"), remedy)
        })?),
        None => None,
    };
    let stdin = Path::new("-");
    let path = args.cib.as_deref().or_else(|| args.pipe.then_some(stdin));
    let (mut document, policy, warnings) = match path {
        Some(path) => {
            let how = (args.format, args.node_up.as_slice());
            let read = file(shell, path, how, at.unwrap_or_else(crm_host::wall_ms))?;
            let (mut document, warnings, format) = read;
            name_nodes(&mut document, args)?;
            document.rules.utc_offset_s = crate::clock::offset_s(document.now_ms, &shell.zone);
            (document, policy(shell, args.decider, format), warnings)
        }
        None if args.decider.is_some() => {
            let remedy = "crm simulate --cib FILE --as crm|pacemaker";
            return Err(Fail::with_remedy("`--as` needs a file: --cib FILE", remedy));
        }
        None => (live(shell, args, at)?, Policy::Crm, Vec::new()),
    };
    let changes = changes(args)?;
    if path.is_some() && (extent == Extent::All || policy == Policy::Crm || !changes.is_empty()) {
        document.fold();
    }
    if policy == Policy::Crm && !document.records.is_empty() && path.is_some() {
        adopt_status(&mut document);
    }
    let unchanged = (!changes.is_empty()).then(|| document.clone());
    let mut assumed = Vec::new();
    for change in changes {
        assumed.push(assume(&mut document, &change).map_err(impossible)?);
    }
    Ok(Scene { document, unchanged, policy, assumed, warnings })
}

impl Scene {
    /// Returns configuration and status without the assumptions.
    pub(crate) fn unchanged(&self) -> &Document {
        self.unchanged.as_ref().unwrap_or(&self.document)
    }
}

fn impossible(error: Impossible) -> Fail {
    Fail::with_remedy(error.why, error.remedy)
}

/// Returns the assumed changes in the order in which `crm_simulate` applies them.
fn changes(args: &SceneArgs) -> Result<Vec<Change>, Fail> {
    let mut out: Vec<Change> = args.quorum.map(Change::Quorum).into_iter().collect();
    let tickets = [
        (&args.ticket_grant, TicketChange::Grant),
        (&args.ticket_revoke, TicketChange::Revoke),
        (&args.ticket_standby, TicketChange::Standby),
        (&args.ticket_activate, TicketChange::Activate),
    ];
    for (names, what) in tickets {
        out.extend(names.iter().map(|name| Change::Ticket(name.clone(), what)));
    }
    let nodes = [
        (&args.node_up, NodeChange::Up),
        (&args.node_down, NodeChange::Down),
        (&args.node_lost, NodeChange::Lost),
        (&args.node_standby, NodeChange::Standby),
        (&args.node_online, NodeChange::Online),
    ];
    for (names, what) in nodes {
        out.extend(names.iter().map(|name| Change::Node(name.clone(), what)));
    }
    for text in &args.op {
        let outcome = parse_outcome(text).ok_or_else(|| not_a_result(text, "--op"))?;
        out.push(Change::Result(outcome));
    }
    for text in &args.fail {
        out.push(parse_failure(text).ok_or_else(|| {
            let remedy = "--fail web@alpha, --fail web:start@alpha=5";
            Fail::with_remedy(format!("`{text}` is not RSC[:OP]@NODE[=RC]"), remedy)
        })?);
    }
    Ok(out)
}

/// Returns the error for a text that is not `RSC_OP_INTERVAL@NODE=RC`.
pub(crate) fn not_a_result(text: &str, option: &str) -> Fail {
    let why = format!("`{text}` is not RSC_OP_INTERVAL@NODE=RC");
    Fail::with_remedy(why, format!("{option} web_monitor_10000@alpha=7 (milliseconds)"))
}

/// Returns the live cluster, as the daemon reports it.
fn live(shell: &mut Shell<'_>, args: &SceneArgs, at: Option<u64>) -> Result<Document, Fail> {
    if args.format.is_some() {
        let remedy = "crm simulate --cib FILE --format ...";
        return Err(Fail::with_remedy("`--format` needs a file: --cib FILE", remedy));
    }
    let reply = shell.daemon.status().map_err(|fail| match fail {
        Fail::Broken(error) => Fail::Broken(
            error.context("no live cluster answers; use --cib FILE to examine a file instead"),
        ),
        Fail::Refused { .. } | Fail::Said | Fail::Detached => fail,
    })?;
    let mut document = of_reply(&reply);
    document.now_ms = at.unwrap_or(document.now_ms);
    Ok(document)
}

/// Chooses whose decisions are predicted for a file. Prints a note if the operator has not chosen.
fn policy(shell: &mut Shell<'_>, chosen: Option<Decider>, format: FileFormat) -> Policy {
    let (policy, words) = match (chosen, format) {
        (Some(Decider::Crm), _) => return Policy::Crm,
        (Some(Decider::Pacemaker), _) => return Policy::Pacemaker,
        (None, FileFormat::Xml) => {
            (Policy::Pacemaker, "these are Pacemaker's decisions; `--as crm` shows crm's")
        }
        (None, FileFormat::Crm | FileFormat::Yaml) => {
            (Policy::Crm, "these are crm's decisions; `--as pacemaker` shows Pacemaker's")
        }
    };
    shell.ui.say(&format!("note: {words}"));
    policy
}

/// Reads a CIB in XML. Also returns the warnings about it, which have been printed.
pub(crate) fn from_xml(
    shell: &mut Shell<'_>,
    path: &Path,
    text: &str,
    now_ms: u64,
) -> Result<(Document, Vec<String>), Fail> {
    let name = name_of(path);
    let document = xml::read_recorded(text, now_ms)
        .map_err(|problems| refuse(&findings(Severity::Error, &name, text, &problems)))?;
    let found = findings(Severity::Warning, &name, text, &document.warnings);
    let warnings = warn(shell, &found, document.warnings.len());
    Ok((document, warnings))
}

/// Reads a file, whose format is detected from its content. Without a status, all nodes are up and
/// nothing is known of any resource.
fn file(
    shell: &mut Shell<'_>,
    path: &Path,
    (format, named): (Option<FileFormat>, &[String]),
    now_ms: u64,
) -> Result<(Document, Vec<String>, FileFormat), Fail> {
    let name = name_of(path);
    let text = read_text(shell.ui, path)?;
    let text = text.as_str();
    if text.trim().is_empty() {
        let remedy =
            "a CIB in XML (cibadmin -Q), crm text (crm configure show) or YAML (crm export)";
        return Err(Fail::with_remedy(format!("{name}:1:1: the file is empty"), remedy));
    }
    let format = format.unwrap_or_else(|| format_of(&name, text));
    if format == FileFormat::Xml {
        let (document, warnings) = from_xml(shell, path, text, now_ms)?;
        return Ok((document, warnings, format));
    }
    let (cib, found) = scene_text(shell, (&name, text), format, named)?;
    let warnings = warn(shell, &found, found.len());
    Ok((started(cib, now_ms), warnings, format))
}

/// Returns a document in which all nodes are up and nothing runs.
pub(crate) fn started(cib: Cib, now_ms: u64) -> Document {
    let names = || cib.nodes.iter().map(|n| n.name.clone());
    let status = Status {
        nodes: names().map(|name| (name, NodeStatus::default())).collect(),
        ..Status::default()
    };
    Document {
        nodes: names().map(|name| (name, NodeView::ONLINE)).collect(),
        status,
        uuids: cib.nodes.iter().map(|n| (n.name.clone(), n.id.to_string())).collect(),
        quorate: true,
        now_ms,
        cib,
        ..Document::default()
    }
}

/// Adds the nodes of `--node-up` to a configuration that names no nodes.
fn name_nodes(document: &mut Document, args: &SceneArgs) -> Result<(), Fail> {
    if !document.cib.nodes.is_empty() || !document.nodes.is_empty() {
        return Ok(());
    }
    if args.node_up.is_empty() {
        let remedy = "add lines `node NAME` to it, or give --node-up NAME for each node";
        return Err(Fail::with_remedy("the file names no nodes: nothing can run", remedy));
    }
    for (id, name) in (1..).zip(&args.node_up) {
        let node = Node { id, name: name.clone(), ..Node::default() };
        document.cib.nodes.push(node);
    }
    let now_ms = document.now_ms;
    *document = started(std::mem::take(&mut document.cib), now_ms);
    Ok(())
}

/// Prints warnings about accepted but probably wrong input, and returns them as text.
fn warn(shell: &mut Shell<'_>, found: &[Diagnostic], all: usize) -> Vec<String> {
    for finding in found {
        shell.ui.say(&finding.render());
    }
    if all > found.len() {
        shell.ui.say(&format!("... and {} more", all - found.len()));
    }
    found.iter().map(ToString::to_string).collect()
}
