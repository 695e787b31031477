//! Reads Pacemaker's CIB in XML. The configuration, node states and histories become our [`Cib`]
//! and [`Status`].
//!
//! Rules are evaluated while reading, so the result holds only for the given time and for the node
//! attributes in the document. Parts that this reader does not support are refused with their
//! place. Nothing that could change a decision is left out silently.
//!
//! [`load()`] reads the configuration as written instead, with its rules and references.

mod attributes;
mod bundle;
mod constraints;
mod doubts;
mod evaluate;
mod fencing;
mod folded;
mod history;
mod load;
mod nodes;
mod recorded;
mod resources;
mod rule;
mod shape;
mod tag;
#[cfg(test)]
mod tests;
mod time;
mod tree;
mod upgraded;
mod write;

use crate::cib::{Cib, Constraint, NvSet, OrderKind, Resource, Score};
use crate::lrm::RscRecord;
use crate::plan::Rules;
use crate::status::{NodeView, Status};
use attributes::Sets;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use tree::Element;

pub use evaluate::Facts;
pub(crate) use load::load_element;
pub use load::{Loaded, load};
pub(crate) use shape::ON_FAIL;
pub use tag::Tag;
pub use time::parse_time_ms;
pub use write::{FEATURE_SET, configuration, is_internal, to_xml, write};

/// A problem in a document, with its place.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// Line, from 1.
    pub line: u32,
    /// Column, from 1.
    pub column: u32,
    /// The problem in words.
    pub text: String,
    /// Code of this kind of problem (docs/reference/messages.md).
    pub code: &'static str,
    /// What is valid at this place.
    pub expected: Option<String>,
    /// What to do.
    pub help: Option<String>,
}

impl Problem {
    const fn new((line, column): (u32, u32), code: &'static str, text: String) -> Self {
        Self { line, column, text, code, expected: None, help: None }
    }

    fn expecting(mut self, what: impl Into<String>) -> Self {
        self.expected = Some(what.into());
        self
    }

    fn helping(mut self, what: impl Into<String>) -> Self {
        self.help = Some(what.into());
        self
    }

    /// Adds the nearest known name as help, if there is one.
    fn near(mut self, name: Option<&str>) -> Self {
        self.help = name.map(|name| format!("did you mean `{name}`?")).or(self.help);
        self
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}: {}", self.line, self.column, self.text)
    }
}

/// A cluster, as described by a CIB document.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Document {
    /// The configuration.
    pub cib: Cib,
    /// The observed status.
    pub status: Status,
    /// Node states as membership would report them.
    pub nodes: BTreeMap<String, NodeView>,
    /// The nodes that have to be fenced, with the reason.
    pub fence: BTreeMap<String, String>,
    /// `have-quorum`.
    pub quorate: bool,
    /// The time for which it was evaluated, milliseconds since the epoch.
    pub now_ms: u64,
    /// `dc-uuid` as a node name.
    pub coordinator: Option<String>,
    /// The operation histories that the nodes have recorded.
    pub records: Vec<crate::lrm::NodeRecord>,
    /// Node ids as written (not always numbers), by node name.
    pub uuids: BTreeMap<String, String>,
    /// Parameters that rules change on single nodes, by resource and by node.
    pub params: BTreeMap<String, BTreeMap<String, NvSet>>,
    /// Defaults that rules give to resources that are recorded but not configured, by their id.
    pub removed_meta: BTreeMap<String, NvSet>,
    /// Parts that were read as Pacemaker reads them, but that are probably mistakes.
    pub warnings: Vec<Problem>,
    /// Options of resource sets that our own sets do not have, by set id.
    pub sets: BTreeMap<String, SetWords>,
    /// Values with which the controller of a live cluster overrides cluster properties.
    pub rules: Rules,
    /// If set, only this node's actions are planned.
    pub only: Option<String>,
}

/// The options of a resource set that apply between its members.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct SetWords {
    /// `sequential=true` was written. Only then does Pacemaker connect two order sets by their
    /// ends.
    pub chain: bool,
    /// Score between its members (colocations). The constraint's own score applies between sets.
    pub score: Option<Score>,
    /// Kind of the order between its members.
    pub kind: Option<OrderKind>,
    /// `ordering=listed`: each member follows the next one, not the previous one.
    pub listed: bool,
}

impl SetWords {
    /// Reads the options of a set.
    #[must_use]
    pub fn of(options: &NvSet) -> Self {
        Self {
            chain: false,
            score: options.get("score").and_then(Score::parse),
            kind: options.get("kind").map(constraints::kind_of),
            listed: options.get("ordering").is_some_and(|o| !o.eq_ignore_ascii_case("group")),
        }
    }
}

/// The state that all parts of the reader share.
#[derive(Default)]
struct Reader<'a> {
    now_ms: u64,
    /// How far the local time is ahead of UTC.
    offset_ms: i64,
    /// The ids of the rules that are being evaluated through references.
    entered: Vec<&'a str>,
    problems: Vec<Problem>,
    /// Elements by id, for `id-ref`.
    ids: BTreeMap<&'a str, Element<'a>>,
    /// Resources by id.
    taken: BTreeMap<&'a str, Element<'a>>,
    /// Nodes that are reached over connections, with their kind.
    remotes: Vec<(String, &'static str)>,
    /// Histories that were cut out of the text, by the position where their element begins.
    cut: BTreeMap<usize, Vec<RscRecord>>,
    /// Ids that constraints may refer to.
    known: BTreeSet<String>,
    /// Of the resources, once all are read.
    index: crate::cib::Index,
    /// True for schemas before 3.0, whose old names are translated.
    old: bool,
    /// Old cluster options that are now defaults: of resources, and of operations.
    moved: (NvSet, NvSet),
    out: Document,
}

impl Reader<'_> {
    fn wrong(&mut self, at: Element<'_>, text: String) {
        self.note(|| at.problem("CRM0050", text));
    }

    /// Adds a problem, up to the limit. The problem is created only if it is needed, because
    /// finding its place takes time.
    fn note(&mut self, problem: impl FnOnce() -> Problem) {
        if self.problems.len() < PROBLEMS_MAX {
            self.problems.push(problem());
        }
    }

    /// Refuses an unknown element. It could change a decision, so it must not be left out silently.
    fn unknown(&mut self, at: Element<'_>, inside: &str) {
        let known = shape::children(inside);
        let near = crate::check::nearest(at.name(), known.iter().copied());
        let text = format!("`{}` in `{inside}` is not supported", at.name());
        let take_out = "it could change what is decided, so it is not left out silently: take it out of the file";
        self.note(|| {
            let problem = at.problem("CRM0051", text).helping(take_out).near(near);
            if known.is_empty() { problem } else { problem.expecting(known.join(", ")) }
        });
    }
}

/// Reads a CIB document. Rules and failure expiry are evaluated for the time `now_ms`, unless the
/// document has an `execution-date`.
///
/// # Errors
/// Returns all parts that are invalid or not supported, each with its place.
pub fn read(text: &str, now_ms: u64) -> Result<Document, Vec<Problem>> {
    let mut document = read_recorded(text, now_ms)?;
    document.fold();
    Ok(document)
}

/// Reads a CIB document without filling in the histories in [`Document::status`]. This needs half
/// the memory, and is enough for a plan that follows Pacemaker exactly.
///
/// # Errors
/// As [`read`].
pub fn read_recorded(text: &str, now_ms: u64) -> Result<Document, Vec<Problem>> {
    if let Some(cut) = recorded::cut(text)
        && let Ok(document) = tree(&cut.text, now_ms, cut.records)
    {
        return Ok(document);
    }
    // Places are correct only if the whole text is read.
    tree(text, now_ms, BTreeMap::new())
}

#[cfg(test)]
fn read_whole(text: &str, now_ms: u64) -> Result<Document, Vec<Problem>> {
    let mut document = tree(text, now_ms, BTreeMap::new())?;
    document.fold();
    Ok(document)
}

fn parse(text: &str) -> Result<roxmltree::Document<'_>, Vec<Problem>> {
    sizes(text).map_err(|problem| vec![problem])?;
    roxmltree::Document::parse(text).map_err(|error| {
        let at = error.pos();
        let words = error.to_string();
        // The place is shown separately.
        let words = words.replace(&format!(" at {}:{}", at.row, at.col), "");
        vec![Problem::new((at.row, at.col), "CRM0050", words).helping(MALFORMED)]
    })
}

/// Reads a text from which some histories may have been cut out.
fn tree(
    text: &str,
    now_ms: u64,
    cut: BTreeMap<usize, Vec<RscRecord>>,
) -> Result<Document, Vec<Problem>> {
    let parsed = parse(text)?;
    let root = Element::Parsed(parsed.root_element());
    let mut reader = Reader {
        now_ms: root.attr("execution-date").and_then(parse_time_ms).unwrap_or(now_ms),
        ids: ids(root),
        cut,
        old: upgraded::is_old(root.attr("validate-with")),
        ..Reader::default()
    };
    if root.name() == "cib" {
        reader.document(root);
    } else {
        reader.wrong(root, format!("a CIB begins with `cib`, not with `{}`", root.name()));
    }
    if !reader.problems.is_empty() {
        return Err(reader.problems);
    }
    let doubts = doubts::find(root, &reader);
    reader.out.warnings.extend(doubts);
    Ok(reader.out)
}

/// Help for a file that is not valid XML.
const MALFORMED: &str =
    "`xmllint --noout FILE` checks the whole file; `cibadmin -Q` writes a whole one";
/// Highest number of problems that are reported.
const PROBLEMS_MAX: usize = 100;

/// Highest nesting depth. Real CIBs are far below.
const DEPTH_MAX: usize = 64;
/// Highest number of resources. With more, the histories alone would not fit into memory.
const PRIMITIVES_MAX: usize = 100_000;

/// Highest number of attributes of one element. A file with more is probably not a CIB.
const ATTRIBUTES_MAX: usize = 1_000;
/// Largest size of one value, in bytes.
const VALUE_MAX: usize = 16 << 20;

/// Refuses a document that is too large, before anything is built from it.
fn sizes(text: &str) -> Result<(), Problem> {
    let (mut depth, mut primitives, mut at) = (0_usize, 0_usize, 0_usize);
    while let Some(tag) = text.get(at..).and_then(|rest| rest.find('<')).map(|n| at + n) {
        let rest = text.get(tag..).unwrap_or_default();
        let Opening { end, attributes, longest } = first_tag(rest);
        let body = rest.get(..end).unwrap_or(rest);
        match body.as_bytes().get(1) {
            Some(b'/') => depth = depth.saturating_sub(1),
            Some(b'!' | b'?') | None => {}
            Some(_) if body.ends_with("/>") => {}
            Some(_) => depth += 1,
        }
        primitives += usize::from(body.starts_with("<primitive "));
        at = tag + end.max(1);
        let (why, help) = if attributes > ATTRIBUTES_MAX {
            let help = "elements of a CIB have some ten: was a file of another kind meant?";
            (format!("an element with more than {ATTRIBUTES_MAX} attributes"), help)
        } else if longest > VALUE_MAX {
            let help = "was a file of another kind meant?";
            (format!("a value of more than {} MiB", VALUE_MAX >> 20), help)
        } else if depth > DEPTH_MAX {
            let help =
                "a CIB is some ten levels deep: was something else written here, or an end lost?";
            (format!("nested more than {DEPTH_MAX} deep: this is no CIB"), help)
        } else if primitives > PRIMITIVES_MAX {
            let help = "no cluster of Pacemaker holds that many: split it";
            (format!("more than {PRIMITIVES_MAX} resources"), help)
        } else {
            continue;
        };
        let before = text.get(..tag).unwrap_or_default();
        let line = before.matches('\n').count() + 1;
        let column = before.rsplit('\n').next().map_or(0, |l| l.chars().count()) + 1;
        let number = |n: usize| u32::try_from(n).unwrap_or(u32::MAX);
        let at = (number(line), number(column));
        return Err(Problem::new(at, "CRM0050", why).helping(help));
    }
    Ok(())
}

/// The tag, comment or section at the beginning of a text.
struct Opening {
    /// Its length in bytes.
    end: usize,
    attributes: usize,
    /// Length of the longest value, in bytes.
    longest: usize,
}

/// Finds the end of the tag. A `>` in a quoted value does not count.
fn first_tag(rest: &str) -> Opening {
    let close = |mark: &str| {
        let end = rest.find(mark).map_or(rest.len(), |n| n + mark.len());
        Opening { end, attributes: 0, longest: 0 }
    };
    if rest.starts_with("<!--") {
        return close("-->");
    }
    if rest.starts_with("<![CDATA[") {
        return close("]]>");
    }
    let mut quote = None;
    let (mut attributes, mut longest) = (0, 0);
    for (at, byte) in rest.bytes().enumerate() {
        match (quote, byte) {
            (None, b'"' | b'\'') => quote = Some((byte, at)),
            (Some((open, from)), _) if open == byte => {
                attributes += 1;
                longest = longest.max(at - from);
                quote = None;
            }
            (None, b'>') => return Opening { end: at + 1, attributes, longest },
            _ => {}
        }
    }
    Opening { end: rest.len(), attributes, longest }
}

/// Returns the first element with each id. Elements whose id only refers to another element are
/// left out.
fn ids(root: Element<'_>) -> BTreeMap<&str, Element<'_>> {
    let mut out = BTreeMap::new();
    let own = |e: &Element<'_>| {
        !matches!(e.name(), "resource_ref" | "obj_ref" | "lrm_rsc_op" | "node" | "node_state")
    };
    for element in root.descendants().filter(own) {
        if let Some(id) = element.attr("id") {
            out.entry(id).or_insert(element);
        }
    }
    out
}

impl<'a> Reader<'a> {
    fn document(&mut self, root: Element<'a>) {
        self.out.now_ms = self.now_ms;
        self.out.quorate = root.flag("have-quorum").unwrap_or(true);
        let Some(configuration) = root.child("configuration") else {
            self.wrong(root, "`configuration` is missing".to_owned());
            return;
        };
        for part in root.children() {
            if !matches!(part.name(), "configuration" | "status") {
                self.unknown(part, "cib");
            }
        }
        let states = root.child("status");
        self.properties(configuration);
        self.nodes(configuration, states);
        if let Some(dc) = root.attr("dc-uuid") {
            let name =
                self.out.uuids.iter().find(|(_, id)| *id == dc).map(|(name, _)| name.clone());
            self.out.coordinator = name;
        }
        self.resources(configuration);
        self.remotes = self.out.cib.remote_nodes();
        self.note_names();
        self.params_on_nodes(configuration);
        self.constraints(configuration);
        if let Some(states) = states {
            self.histories(states);
        }
        self.defaults_of_removed(configuration);
        self.order_constraints();
        configuration.named("fencing-topology").for_each(|section| self.levels(section));
        for part in configuration.children() {
            match part.name() {
                "crm_config" | "nodes" | "resources" | "constraints" | "rsc_defaults"
                | "op_defaults" | "tags" | "fencing-topology" => {}
                // These do not affect where resources run.
                "acls" | "alerts" => {}
                _ => self.unknown(part, "configuration"),
            }
        }
    }

    fn properties(&mut self, configuration: Element<'a>) {
        let Some(section) = configuration.child("crm_config") else { return };
        self.out.cib.properties = self.attributes(section, "cluster_property_set", Sets::Plain);
        if self.old {
            self.moved = upgraded::properties(&mut self.out.cib.properties);
        }
        for (old, new) in OLD_PROPERTIES {
            if let Some(value) = self.out.cib.properties.get(old).map(str::to_owned) {
                self.out.cib.properties.unset(old);
                self.out.cib.properties.set(new, &value);
            }
        }
    }

    /// Sorts the constraints as Pacemaker applies them: locations first, otherwise in document
    /// order.
    fn order_constraints(&mut self) {
        let rank = |c: &Constraint| u8::from(!matches!(c, Constraint::Location(_)));
        self.out.cib.constraints.sort_by_key(rank);
    }

    /// Collects the ids that constraints may refer to.
    fn note_names(&mut self) {
        let cib = &self.out.cib;
        let mut known: BTreeSet<String> = cib.primitives().iter().map(|p| p.id.clone()).collect();
        for resource in &cib.resources {
            let mut at = Some(resource);
            while let Some(resource) = at {
                known.insert(resource.id().to_owned());
                at = match resource {
                    Resource::Clone(c) => Some(&c.child),
                    Resource::Primitive(_) | Resource::Group(_) | Resource::Bundle(_) => None,
                };
            }
        }
        known.extend(self.remotes.iter().map(|(name, _)| name.clone()));
        self.known = known;
        self.index = crate::cib::Index::of(cib);
    }

    fn knows(&self, id: &str) -> bool {
        self.known.contains(id)
    }
}

/// Newer names of cluster properties, with the older names that the planner reads.
const OLD_PROPERTIES: &[(&str, &str)] = &[
    ("fencing-enabled", "stonith-enabled"),
    ("fencing-action", "stonith-action"),
    ("fencing-timeout", "stonith-timeout"),
];
