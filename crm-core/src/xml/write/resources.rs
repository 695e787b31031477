//! Writes resources.

use super::nvsets::{Ids, element};
use crate::cib::{Bundle, Cib, Op, Primitive, Resource};
use crate::xml::Tag;

pub(super) fn all(cib: &Cib, ids: &mut Ids) -> Vec<Tag> {
    cib.resources.iter().map(|resource| self::resource(resource, ids)).collect()
}

/// Writes a resource with what it contains.
pub(super) fn resource(resource: &Resource, ids: &mut Ids) -> Tag {
    let begin = |name: &str, description: Option<&String>| {
        Tag::new(name).with("id", resource.id()).maybe("description", description)
    };
    match resource {
        Resource::Primitive(p) => primitive(p, ids),
        Resource::Group(g) => begin("group", g.description.as_ref())
            .containing(ids.set("meta", &g.id, &g.meta))
            .containing(ids.set("params", &g.id, &g.params))
            .containing(g.members.iter().map(|member| primitive(member, ids)).collect::<Vec<_>>()),
        Resource::Clone(c) => begin(if c.ms { "master" } else { "clone" }, c.description.as_ref())
            .containing(ids.set("meta", &c.id, &c.meta))
            .containing(ids.set("params", &c.id, &c.params))
            .containing([self::resource(&c.child, ids)]),
        Resource::Bundle(b) => bundle(b, begin("bundle", b.description.as_ref()), ids),
    }
}

pub(super) fn primitive(primitive: &Primitive, ids: &mut Ids) -> Tag {
    let Primitive { id, agent, shared, .. } = primitive;
    let tag = Tag::new("primitive").with("id", id);
    let mut tag = match &shared.template {
        Some(template) => tag.with("template", template),
        None => tag
            .with("class", &agent.class)
            .maybe("provider", agent.provider.as_ref())
            .with("type", &agent.kind),
    };
    for section in primitive.sections() {
        if let Some(set) = primitive.set_of(section) {
            tag.children.extend(ids.set(section.word(), id, set));
            continue;
        }
        tag.children.extend(
            shared.ops_reference.as_ref().map(|id| Tag::new("operations").with("id-ref", id)),
        );
        if !primitive.ops.is_empty() || shared.ops_id.is_some() {
            let ops = primitive.ops.iter().map(|op| operation(id, op, ids));
            tag.children
                .push(Tag::new("operations").maybe("id", shared.ops_id.as_ref()).containing(ops));
        }
    }
    tag.maybe("description", primitive.description.as_ref())
}

fn operation(owner: &str, op: &Op, ids: &mut Ids) -> Tag {
    let interval = op.attrs.get("interval").unwrap_or("0");
    let id = ids.new_one(&format!("{owner}-{}-{interval}", op.name));
    let (own, params) = op.parts();
    let mut tag = element("op", &own).with("interval", interval).with("id", &id);
    tag.attributes.insert(0, ("name".to_owned(), op.name.clone()));
    tag.containing(ids.set("op_params", &id, &params)).containing(ids.set("op_meta", &id, &op.meta))
}

fn bundle(bundle: &Bundle, begun: Tag, ids: &mut Ids) -> Tag {
    let container = element(bundle.container.engine.name(), &bundle.container.attrs);
    let mut tag =
        begun.containing(ids.set("meta", &bundle.id, &bundle.meta)).containing([container]);
    if let Some(network) = &bundle.network {
        let port =
            |p: &crate::cib::PortMapping| element("port-mapping", &p.attrs).with("id", &p.id);
        tag.children
            .push(element("network", &network.attrs).containing(network.ports.iter().map(port)));
    }
    if !bundle.storage.is_empty() {
        let mapping =
            |s: &crate::cib::StorageMapping| element("storage-mapping", &s.attrs).with("id", &s.id);
        let mappings = bundle.storage.iter().map(mapping);
        tag.children.push(Tag::new("storage").containing(mappings));
    }
    tag.containing(bundle.child.iter().map(|child| primitive(child, ids)).collect::<Vec<_>>())
}
