//! The state that the parts of the XML reader share.

use super::document::Document;
use super::problem::{PROBLEMS_MAX, Problem};
use super::shape;
use super::tree::Element;
use crate::cib::{NvSet, Resource};
use crate::lrm::RscRecord;
use crate::nearest::nearest;
use std::collections::{BTreeMap, BTreeSet};

/// The state that all parts of the reader share.
#[derive(Default)]
pub(super) struct Reader<'a> {
    pub(super) now_ms: u64,
    /// How far the local time is ahead of UTC.
    pub(super) offset_ms: i64,
    /// The ids of the rules that are being evaluated through references.
    pub(super) entered: Vec<&'a str>,
    pub(super) problems: Vec<Problem>,
    /// Elements by id, for `id-ref`.
    pub(super) ids: BTreeMap<&'a str, Element<'a>>,
    /// Resources by id.
    pub(super) taken: BTreeMap<&'a str, Element<'a>>,
    /// Nodes that are reached over connections, with their kind.
    pub(super) remotes: Vec<(String, &'static str)>,
    /// Histories that were cut out of the text, by the position where their element begins.
    pub(super) cut: BTreeMap<usize, Vec<RscRecord>>,
    /// Ids that constraints may refer to.
    pub(super) known: BTreeSet<String>,
    /// Of the resources, once all are read.
    pub(super) index: crate::cib::Index,
    /// True for schemas before 3.0, whose old names are translated.
    pub(super) old: bool,
    /// Old cluster options that are now defaults: of resources, and of operations.
    pub(super) moved: (NvSet, NvSet),
    pub(super) out: Document,
}

impl Reader<'_> {
    pub(super) fn wrong(&mut self, at: Element<'_>, text: String) {
        self.note(|| at.problem("CRM0050", text));
    }

    /// Adds a problem, up to the limit. The problem is created only if it is needed, because
    /// finding its place takes time.
    pub(super) fn note(&mut self, problem: impl FnOnce() -> Problem) {
        if self.problems.len() < PROBLEMS_MAX {
            self.problems.push(problem());
        }
    }

    /// Refuses an unknown element. It could change a decision, so it must not be left out silently.
    pub(super) fn unknown(&mut self, at: Element<'_>, inside: &str) {
        let known = shape::children(inside);
        let near = nearest(at.name(), known.iter().copied());
        let text = format!("`{}` in `{inside}` is not supported", at.name());
        let take_out = "it could change what is decided, so it is not left out silently: take it out of the file";
        self.note(|| {
            let problem = at.problem("CRM0051", text).helping(take_out).near(near);
            if known.is_empty() { problem } else { problem.expecting(known.join(", ")) }
        });
    }
}

/// Returns the first element with each id. Elements whose id only refers to another element are
/// left out.
pub(super) fn ids(root: Element<'_>) -> BTreeMap<&str, Element<'_>> {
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
    /// Collects the ids that constraints may refer to.
    pub(super) fn note_names(&mut self) {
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

    pub(super) fn knows(&self, id: &str) -> bool {
        self.known.contains(id)
    }
}
