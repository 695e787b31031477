//! Writes templates, tags, alerts and access rules.

use super::nvsets::Ids;
use crate::cib::{Acl, AclKind, Alert, AlertPart, Definition};
use crate::xml::Tag;

/// Returns the element, and the section that it belongs in.
pub(super) fn definition(definition: &Definition, ids: &mut Ids) -> (&'static str, Tag) {
    match definition {
        Definition::Template(template) => (
            "resources",
            Tag { name: "template".to_owned(), ..super::resources::primitive(template, ids) },
        ),
        Definition::Tag { id, members } => {
            ("tags", Tag::new("tag").with("id", id).containing(references("obj_ref", members)))
        }
        Definition::Alert(one) => ("alerts", alert(one, ids)),
        Definition::Acl(one) => ("acls", acl(one, ids)),
    }
}

fn references(element: &str, ids: &[String]) -> Vec<Tag> {
    ids.iter().map(|id| Tag::new(element).with("id", id)).collect()
}

fn part(element: &str, value: &str, id: &str, part: &AlertPart, ids: &mut Ids) -> Tag {
    Tag::new(element)
        .with("id", id)
        .with(value, &part.value)
        .maybe("description", part.description.as_ref())
        .containing(ids.set("attributes", id, &part.attributes))
        .containing(ids.set("meta", id, &part.meta))
}

fn alert(alert: &Alert, ids: &mut Ids) -> Tag {
    let mut out = part("alert", "path", &alert.id, &alert.agent, ids);
    let mut select = Tag::new("select");
    for kind in &alert.select {
        let names = alert.watched.iter().filter(|_| kind == "attributes");
        let names = names.map(|name| {
            Tag::new("attribute")
                .with("name", name)
                .with("id", ids.new_one(&format!("{}-attribute", alert.id)))
        });
        select.children.push(Tag::new(&format!("select_{kind}")).containing(names));
    }
    out.children.extend((!alert.select.is_empty()).then_some(select));
    for (number, recipient) in (1..).zip(&alert.recipients) {
        let id = ids.new_one(&format!("{}-recipient-{number}", alert.id));
        out.children.push(part("recipient", "value", &id, recipient, ids));
    }
    out
}

fn acl(acl: &Acl, ids: &mut Ids) -> Tag {
    let old = acl.kind == AclKind::User;
    let permissions = acl.permissions.iter().map(|p| {
        let tag = if old {
            Tag::new(&p.right)
        } else {
            Tag::new("acl_permission").with("kind", &p.right)
        };
        let id = ids.new_one(&format!("{}-{}", acl.id, tag.name));
        tag.maybe("description", p.description.as_ref())
            .maybe("xpath", p.xpath.as_ref())
            .maybe(if old { "ref" } else { "reference" }, p.reference.as_ref())
            .maybe(if old { "tag" } else { "object-type" }, p.element.as_ref())
            .maybe("attribute", p.attribute.as_ref())
            .with("id", id)
    });
    Tag::new(acl.kind.names().1)
        .with("id", &acl.id)
        .maybe("name", acl.name.as_ref())
        .maybe("description", acl.description.as_ref())
        .containing(references(if old { "role_ref" } else { "role" }, &acl.roles))
        .containing(permissions)
}
