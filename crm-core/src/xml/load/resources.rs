//! Reads resources as written.

use super::Loader;
use crate::cib::{
    AgentName, CloneResource, Group, NvSet, Op, Primitive, Resource, Section, element_of,
};
use crate::xml::bundle::attrs;
use crate::xml::tree::Element;
use crate::xml::upgraded;

impl<'a> Loader<'a> {
    pub(super) fn resource(&mut self, element: Element<'a>) -> Option<Resource> {
        if element.name() == "primitive" {
            return self.primitive(element).map(Resource::Primitive);
        }
        self.note(element, element.word("id"));
        let (params, meta) = (self.set(element, "params"), self.set(element, "meta"));
        if element.name() == "bundle" {
            let child = element.child("primitive").and_then(|child| self.primitive(child));
            return self.reader.bundle_of(element, child, meta).map(Box::new).map(Resource::Bundle);
        }
        let (id, description) = (self.reader.id(element)?, element.owned("description"));
        if element.name() == "group" {
            let members =
                element.named("primitive").filter_map(|member| self.primitive(member)).collect();
            return Some(Resource::Group(Group { id, description, members, params, meta }));
        }
        let mut inner = element.named("primitive").chain(element.named("group"));
        let (Some(child), None) = (inner.next(), inner.next()) else {
            self.reader.wrong(element, format!("`{id}` has to contain one primitive or one group"));
            return None;
        };
        let (child, ms) = (Box::new(self.resource(child)?), element.name() == "master");
        Some(Resource::Clone(CloneResource { id, description, child, ms, params, meta }))
    }

    /// Reads a primitive or a template.
    pub(super) fn primitive(&mut self, element: Element<'a>) -> Option<Primitive> {
        let (class, kind) = (element.word("class").to_owned(), element.word("type").to_owned());
        let mut out = Primitive {
            id: self.reader.id(element)?,
            agent: AgentName {
                provider: element.owned("provider").filter(|_| class == "ocf"),
                class,
                kind,
            },
            description: element.owned("description"),
            params: self.set(element, "params"),
            meta: self.set(element, "meta"),
            utilization: self.set(element, "utilization"),
            ..Primitive::default()
        };
        self.note(element, &out.id);
        out.shared.template = element.owned("template");
        for section in element.named("operations") {
            out.shared.ops_id = section.owned("id").or_else(|| out.shared.ops_id.take());
            out.shared.ops_reference =
                section.owned("id-ref").or_else(|| out.shared.ops_reference.take());
            out.ops.extend(section.named("op").filter_map(|op| self.operation(op)));
        }
        if self.reader.old {
            upgrade(&mut out);
        }
        let operations = !out.ops.is_empty()
            || out.shared.ops_id.is_some()
            || out.shared.ops_reference.is_some();
        let exists = |s: &Section| out.set_of(*s).map_or(operations, |set| !set.is_blank());
        let name =
            |s: &Section| if *s == Section::Operations { s.word() } else { element_of(s.word()) };
        let written = element
            .children()
            .filter_map(|c| Section::USUAL.into_iter().find(|s| name(s) == c.name()));
        let written: Vec<Section> = written.chain(Section::USUAL).filter(exists).collect();
        out.set_layout(&written);
        Some(out)
    }

    fn operation(&mut self, at: Element<'a>) -> Option<Op> {
        let Some(element) = self.reader.resolve(at).filter(|op| op.attr("name").is_some()) else {
            self.reader.wrong(at, "`op` without a name".to_owned());
            return None;
        };
        let mut own = attrs(element);
        own.unset("name");
        let [params, meta] =
            ["op_params", "op_meta"].map(|word| self.set(element, word).blocks().into_owned());
        Some(Op::written(element.word("name"), own, params, meta))
    }
}

/// Gives the attributes of an old schema their present names.
fn upgrade(p: &mut Primitive) {
    for (keyword, set) in [("params", &mut p.params), ("meta", &mut p.meta)] {
        set.change(|blocks| {
            for block in blocks.iter_mut().filter(|block| block.is_plain()) {
                let mut pairs = NvSet::of_blocks(vec![block.clone()]);
                upgraded::attributes(&mut pairs, element_of(keyword), &p.agent);
                block.pairs = pairs.pairs.into_iter().map(Into::into).collect();
            }
        });
    }
    if p.meta.get("requires").is_none() {
        upgraded::required(&p.ops).pairs.into_iter().for_each(|nv| p.meta.put(nv));
    }
    p.ops.iter_mut().for_each(|op| op.attrs.pairs.retain(|nv| nv.name != "requires"));
}
