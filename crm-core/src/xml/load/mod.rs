//! Reads the configuration of a CIB as it is written: rules and references stay what they are.
//!
//! The ids of sets, pairs and rules are kept only if something refers to them, as in crmsh.

mod constraints;
mod definitions;
mod resources;
mod sets;

use super::limits::parse;
use super::problem::{PROBLEMS_MAX, Problem};
use super::reader::{Reader, ids};
use super::tree::Element;
use super::write::OWN;
use super::{shape, upgraded};
use crate::cib::{Cib, FencingTarget, Node, Notation, NvSet, Options, element_of};
use crate::diagnostic::Diagnostic;
use crate::known::FENCING;
use std::collections::BTreeSet;

/// The sections of the configuration, with the elements of their objects.
const SECTIONS: [(&str, &[&str]); 10] = [
    ("crm_config", &["cluster_property_set"]),
    ("nodes", &["node"]),
    ("resources", &["primitive", "template", "group", "clone", "master", "bundle"]),
    ("constraints", &["rsc_location", "rsc_colocation", "rsc_order", "rsc_ticket"]),
    ("rsc_defaults", &[]),
    ("op_defaults", &[]),
    ("fencing-topology", &[]),
    ("tags", &["tag"]),
    ("alerts", &["alert"]),
    ("acls", &["acl_role", "acl_target", "acl_group", "acl_user"]),
];

fn is_object(element: &str) -> bool {
    SECTIONS.iter().any(|(_, objects)| objects.contains(&element))
}

/// The configuration of a document.
#[derive(Debug, Clone)]
pub struct Loaded {
    /// The configuration.
    pub cib: Cib,
    /// The key of each object, and the byte at which it begins.
    pub starts: Vec<(String, usize)>,
    /// What was left out because it has no effect.
    pub warnings: Vec<Problem>,
}

struct Loader<'a> {
    reader: Reader<'a>,
    /// The ids that stay.
    kept: BTreeSet<&'a str>,
    cib: Cib,
    starts: Vec<(String, usize)>,
}

/// Reads the statements of the comments into a configuration, with their problems.
type ReadStatements = fn(&str) -> (Cib, Vec<Diagnostic>);

/// Reads a whole CIB, its configuration, one section, or one object.
pub(crate) fn load(text: &str, statements: ReadStatements) -> Result<Loaded, Vec<Problem>> {
    let parsed = parse(text)?;
    let root = Element::Parsed(parsed.root_element());
    let old = upgraded::is_old(root.attr("validate-with"));
    let outer = root;
    let root = root.child("configuration").filter(|_| root.name() == "cib").unwrap_or(root);
    let references =
        root.descendants().flat_map(|e| ["id-ref", "reference", "ref"].map(|name| e.attr(name)));
    let reader = Reader { ids: ids(root), old, ..Reader::default() };
    let mut loader = Loader {
        reader,
        kept: references.flatten().collect(),
        cib: Cib::default(),
        starts: Vec::new(),
    };
    if root.name() == "configuration" {
        loader.own_comments(root, statements);
    }
    for port in ["remote-tls-port", "remote-clear-port"] {
        loader.unsupported(outer, port);
    }
    loader.unknown_parts(root);
    loader.part(root, "cib");
    let Loader { reader, mut cib, starts, .. } = loader;
    for (defaults, moved) in
        [(&mut cib.rsc_defaults, reader.moved.0), (&mut cib.op_defaults, reader.moved.1)]
    {
        let new: Vec<_> =
            moved.pairs.into_iter().filter(|nv| defaults.get(&nv.name).is_none()).collect();
        new.into_iter().for_each(|nv| defaults.put(nv));
    }
    cib.link();
    if reader.problems.is_empty() {
        Ok(Loaded { cib, starts, warnings: reader.out.warnings })
    } else {
        Err(reader.problems)
    }
}

fn unescaped(comment: &str) -> String {
    comment.replace("&#45;", "-")
}

impl<'a> Loader<'a> {
    /// Reads the comments in which the writer keeps what Pacemaker's CIB has no form for.
    fn own_comments(&mut self, root: Element<'a>, statements: ReadStatements) {
        let mut text = String::new();
        for own in root.comments(is_object).into_iter().filter_map(|c| c.strip_prefix(OWN)) {
            match own.strip_prefix("ids ") {
                Some(ids) => self.kept.extend(
                    unescaped(ids).split(' ').filter_map(|id| self.reader.ids.get(id)?.attr("id")),
                ),
                None => text.extend([&unescaped(own), "\n"]),
            }
        }
        let (cib, wrong) = statements(&text);
        for error in wrong {
            self.reader.wrong(root, format!("in a comment `{OWN}..`: {}", error.message));
        }
        self.cib = cib;
    }

    /// Refuses unknown elements, and warns about unknown attributes.
    fn unknown_parts(&mut self, root: Element<'a>) {
        for element in root.descendants() {
            let Some(shape) = shape::of(element.name()) else { continue };
            for child in element.children().filter(|child| !shape.children.contains(&child.name()))
            {
                self.reader.unknown(child, element.name());
            }
            let known = || shape.attributes.iter().map(|(name, _)| *name);
            for (name, _) in element.attrs().filter(|(name, _)| !known().any(|k| k == *name)) {
                self.left_out(element, &format!("the unknown attribute `{name}`"));
            }
        }
    }

    /// Warns if an element has an attribute that Pacemaker knows, and that is not kept.
    fn unsupported(&mut self, element: Element<'a>, name: &str) {
        if element.attr(name).is_some_and(|value| value != "0") {
            self.left_out(element, &format!("`{name}` of `{}` is left out: it", element.name()));
        }
    }

    fn left_out(&mut self, element: Element<'a>, what: &str) {
        if self.reader.out.warnings.len() < PROBLEMS_MAX {
            self.reader
                .out
                .warnings
                .push(element.problem("CRM0052", format!("{what} has no effect")));
        }
    }

    fn part(&mut self, element: Element<'a>, inside: &str) {
        match (inside, element.name()) {
            (_, "fencing-topology") => self.fencing(element),
            (_, name) if name == "configuration" || SECTIONS.iter().any(|s| s.0 == name) => {
                element.children().for_each(|child| self.part(child, name));
            }
            (_, "cluster_property_set") => self.options(element, Options::Property),
            ("rsc_defaults", _) => self.options(element, Options::RscDefaults),
            ("op_defaults", _) => self.options(element, Options::OpDefaults),
            (_, "node") => self.node(element),
            (_, "primitive" | "group" | "clone" | "master" | "bundle") => {
                let resource = self.resource(element);
                self.cib.resources.extend(resource);
            }
            (_, name) if is_object(name) && name.starts_with("rsc_") => self.constraint(element),
            (_, name) if is_object(name) => self.definition(element),
            ("cib", name) => self.reader.wrong(
                element,
                format!("`{name}` is no CIB with a `configuration`, and no part of one"),
            ),
            _ if shape::of(inside).is_some() => {}
            _ => self.reader.unknown(element, inside),
        }
    }

    /// Records the place, the comments and the spelling of an object.
    fn note(&mut self, element: Element<'a>, key: &str) {
        let mut notation = Notation::default();
        let comments = element.comments(is_object).into_iter().flat_map(str::lines).map(str::trim);
        for line in comments.filter(|line| !line.is_empty()).map(unescaped) {
            notation.comments.push(if line.starts_with('#') { line } else { format!("# {line}") });
        }
        let sections = element
            .children()
            .filter_map(|child| super::write::section_word(element.name(), child.name()));
        sections.for_each(|word| notation.section(word));
        for owner in element.named("resource_set").chain([element]) {
            owner
                .attrs()
                .filter(|(name, _)| name.ends_with("role"))
                .for_each(|(_, role)| notation.role(role));
        }
        notation.implied = matches!(element.name(), "rsc_order" | "rsc_ticket")
            && ["kind", "score", "loss-policy"].iter().all(|name| element.attr(name).is_none());
        self.cib.note(key, notation);
        self.starts.push((key.to_owned(), element.start()));
    }

    fn options(&mut self, element: Element<'a>, kind: Options) {
        let mut block = self.block(element);
        block.id =
            element.owned("id").filter(|id| id != kind.default_id() && block.reference.is_none());
        if self.reader.old && kind == Options::Property && block.is_plain() {
            let mut set = NvSet::of_blocks(vec![block.clone()]);
            let (of_resources, of_operations) = upgraded::properties(&mut set);
            self.reader.moved.0.fill(of_resources.pairs);
            self.reader.moved.1.fill(of_operations.pairs);
            block.pairs = set.pairs.into_iter().map(Into::into).collect();
        }
        // An option without a value has no effect, and the configure text has no form for it.
        block.pairs.retain(|pair| pair.value.is_some() || pair.reference.is_some());
        self.note(element, &kind.name_of(&block));
        kind.of_mut(&mut self.cib).change(|blocks| blocks.push(block));
    }

    fn node(&mut self, element: Element<'a>) {
        let Some(name) = element.attr("uname") else {
            return self.reader.wrong(element, "`node` without `uname`".to_owned());
        };
        self.unsupported(element, "score");
        let mut node = Node::written(
            name,
            element.attr("id"),
            element.attr("type"),
            element.attr("description"),
        );
        (node.attributes, node.utilization) =
            (self.set(element, "attributes"), self.set(element, "utilization"));
        self.note(element, &format!("node:{name}"));
        self.cib.nodes.push(node);
    }

    fn fencing(&mut self, element: Element<'a>) {
        self.reader.levels(element);
        self.cib.fencing = self.reader.out.cib.fencing.clone();
        for rule in &mut self.cib.fencing {
            if rule.target == FencingTarget::Pattern(super::write::EVERY_NODE.to_owned()) {
                rule.target = FencingTarget::Every;
            }
        }
        self.note(element, FENCING);
    }

    /// Reads the attribute sets of an element that have this keyword in the configure text.
    fn set(&mut self, owner: Element<'a>, keyword: &str) -> NvSet {
        NvSet::of_blocks(owner.named(element_of(keyword)).map(|set| self.block(set)).collect())
    }
}
