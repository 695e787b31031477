//! Writes a [`Document`] as Pacemaker's CIB in XML. The reader beside it reads back the same
//! configuration and status.
//!
//! Replicated volumes have no form in Pacemaker's CIB and are left out, like the node attributes
//! that the cluster keeps for itself ([`is_internal`]). `text::to_xml` keeps volumes in comments.

mod constraints;
mod definitions;
mod nvsets;
mod resources;
mod status;

use super::Tag;
use super::document::Document;
use crate::cib::{AclKind, Block, Cib, FencingRule, FencingTarget, Notation, Options, element_of};
use crate::known::FENCING;
use nvsets::Ids;
pub(super) use nvsets::score;
pub use status::{FEATURE_SET, is_internal};

/// Begins a comment that holds what Pacemaker's CIB has no form for.
pub(super) const OWN: &str = "crm: ";
/// The pattern of the fencing levels for every node. People write `.*`, which stays a pattern.
pub(super) const EVERY_NODE: &str = "^.+";

/// The schema of the documents.
const SCHEMA: &str = "pacemaker-3.9";
/// Returns the root element `cib`.
#[must_use]
pub fn write(document: &Document) -> Tag {
    let dc = document.coordinator.as_deref().and_then(|name| document.cib.node(name));
    root()
        .with("have-quorum", u8::from(document.quorate))
        .maybe("dc-uuid", dc.map(|node| node.id))
        .containing([configuration(&document.cib), status::section(document)])
}

fn root() -> Tag {
    let tag = Tag::new("cib").with("crm_feature_set", FEATURE_SET).with("validate-with", SCHEMA);
    tag.with("epoch", 0).with("num_updates", 0).with("admin_epoch", 0)
}

/// Returns a CIB without a status, with the comments of its objects. Each line of `own` becomes a
/// comment too.
pub(crate) fn with_comments(cib: &Cib, mut own: String) -> Tag {
    let mut inner = configuration(cib);
    arrange(cib, &mut inner, "", true);
    let ((mut ids, references), keys) = (cib.links(), cib.keys());
    ids.retain(|link| {
        link.element != "operations"
            && !keys.contains(&link.id)
            && !references.iter().any(|r| r.id == link.id)
    });
    if !ids.is_empty() {
        own += &ids.iter().fold("ids".to_owned(), |line, link| line + " " + &link.id);
    }
    inner.children.extend(own.lines().map(|line| Tag::comment(&format!("{OWN}{line}"))));
    root().containing([inner, Tag::new("status")])
}

/// Returns the keyword of a child whose place in its object is kept in a [`Notation`].
pub(super) fn section_word(object: &str, child: &str) -> Option<&'static str> {
    match (object, child) {
        ("group" | "clone" | "master", "instance_attributes") => Some("params"),
        ("node" | "alert", "instance_attributes") => Some("attributes"),
        ("group" | "clone" | "master" | "alert" | "bundle", "meta_attributes") => Some("meta"),
        ("alert", "recipient") => Some("to"),
        ("node" | "alert" | "bundle", _) => {
            Notation::SECTIONS.into_iter().find(|word| *word == child)
        }
        _ => None,
    }
}

/// Puts the sections of each object in the order in which they were written, after its comments.
fn arrange(cib: &Cib, tag: &mut Tag, parent: &str, comments: bool) {
    let id = tag.get("id").unwrap_or_default();
    let key = match (tag.name.as_str(), AclKind::ALL.iter().find(|kind| kind.names().1 == tag.name))
    {
        ("nvpair" | "operations" | "resource_set" | "obj_ref" | "role" | "role_ref", _) => return,
        ("node", _) => format!("node:{}", tag.get("uname").unwrap_or_default()),
        ("fencing-topology", _) => FENCING.to_owned(),
        (_, Some(kind)) => kind.key(id),
        (_, None) if let Some(id) = tag.get("id-ref") => {
            format!("{}:{id}", parent.replace("crm_config", "property"))
        }
        (_, None) => id.to_owned(),
    };
    let notation = cib.notation_of(&key);
    tag.children.sort_by_key(|child| {
        section_word(&tag.name, &child.name).map(|word| notation.rank(word)).ok_or(())
    });
    tag.children.iter_mut().for_each(|child| arrange(cib, child, &tag.name, comments));
    tag.children
        .splice(..0, notation.comments.iter().filter(|_| comments).map(|line| Tag::comment(line)));
}

/// Returns the element `configuration`.
#[must_use]
pub fn configuration(cib: &Cib) -> Tag {
    let ids = &mut Ids::of(cib);
    let mut sections = [
        ("crm_config", options(cib, Options::Property, ids)),
        ("nodes", nodes(cib, ids)),
        ("resources", resources::all(cib, ids)),
        ("constraints", constraints::all(cib, ids)),
        ("fencing-topology", levels(&cib.fencing, ids)),
        ("rsc_defaults", options(cib, Options::RscDefaults, ids)),
        ("op_defaults", options(cib, Options::OpDefaults, ids)),
        ("tags", Vec::new()),
        ("acls", Vec::new()),
        ("alerts", Vec::new()),
    ];
    let definitions: Vec<_> =
        cib.definitions.iter().map(|one| definitions::definition(one, ids)).collect();
    for (name, inner) in &mut sections {
        // Pacemaker needs templates before the primitives.
        inner.splice(
            ..0,
            definitions.iter().filter(|(section, _)| section == name).map(|(_, tag)| tag.clone()),
        );
    }
    // The first four sections are required.
    let needed =
        sections.into_iter().enumerate().filter(|(at, (_, inner))| *at < 4 || !inner.is_empty());
    let mut out = Tag::new("configuration")
        .containing(needed.map(|(_, (name, inner))| Tag::new(name).containing(inner)));
    arrange(cib, &mut out, "", false);
    out
}

fn options(cib: &Cib, kind: Options, ids: &mut Ids) -> Vec<Tag> {
    let named = |block: &Block| Block { id: Some(kind.name_of(block)), ..block.clone() };
    kind.of(cib)
        .blocks()
        .iter()
        .map(|block| ids.block(element_of(kind.word()), "", &named(block)))
        .collect()
}

fn nodes(cib: &Cib, ids: &mut Ids) -> Vec<Tag> {
    let node = |node: &crate::cib::Node| {
        // Members have the ids that Pacemaker's tools give, and other nodes those of crmsh.
        let (owner, suffix) = match node.id {
            0 => (node.name.clone(), "-instance_attributes"),
            number => (format!("nodes-{number}"), ""),
        };
        Tag::new("node")
            .with("id", node.uuid())
            .with("uname", &node.name)
            .maybe("type", node.details.get("type"))
            .maybe("description", node.details.get("description"))
            .containing(ids.named(
                "instance_attributes",
                &format!("{owner}{suffix}"),
                &node.attributes,
            ))
            .containing(ids.set("utilization", &owner, &node.utilization))
    };
    cib.nodes.iter().map(node).collect()
}

/// Writes the fencing levels. Pacemaker has no level for every node, so such a rule becomes a
/// pattern that all names match.
fn levels(rules: &[FencingRule], ids: &mut Ids) -> Vec<Tag> {
    let mut out = Vec::new();
    for rule in rules {
        for (index, devices) in rule.levels.iter().enumerate() {
            let level = Tag::new("fencing-level").with("id", ids.new_one("fencing"));
            let level = match &rule.target {
                FencingTarget::Every => level.with("target-pattern", EVERY_NODE),
                FencingTarget::Node(name) => level.with("target", name),
                FencingTarget::Pattern(pattern) => level.with("target-pattern", pattern),
                FencingTarget::Attribute { name, value } => {
                    level.with("target-attribute", name).with("target-value", value)
                }
            };
            out.push(level.with("index", index + 1).with("devices", devices.join(",")));
        }
    }
    out
}

#[cfg(test)]
mod tests;
