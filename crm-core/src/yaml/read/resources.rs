//! Reads resources.

use super::Reader;
use crate::catalog::resolve;
use crate::cib::{
    AgentName, Bundle, CloneResource, Container, Engine, Group, Network, Op, PortMapping,
    Primitive, Resource, Section, Shared, StorageMapping,
};
use crate::diagnostic::Place;
use crate::text::parser::agent_name;
use crate::yaml::placed::{Blocks, Spanned};
use crate::yaml::raw::{self, Word};

impl Reader<'_> {
    pub(super) fn resource(&mut self, spanned: Spanned<raw::Resource>) -> Option<Resource> {
        let place = self.at(&spanned, 1);
        let raw = spanned.value;
        let kinds = [&raw.primitive, &raw.group, &raw.clone, &raw.promotable, &raw.bundle];
        if kinds.iter().filter(|k| k.is_some()).count() != 1 || raw.template.is_some() {
            let message = "this is not exactly one kind of resource".to_owned();
            self.bad(
                "CRM0040",
                &place,
                message,
                "one of `primitive:`, `group:`, `clone:`, `promotable:`, `bundle:`",
            );
            return None;
        }
        let id = kinds.into_iter().flatten().next()?;
        self.starts.entry(place.line).or_insert_with(|| id.value.clone());
        if raw.primitive.is_some() {
            return self.primitive(raw, &place).map(Resource::Primitive);
        }
        let stray = raw.agent.is_some()
            || !raw.operations.is_empty()
            || !raw.utilization.0.is_empty()
            || raw.operations_id.is_some()
            || raw.operations_of.is_some()
            || raw.layout.is_some();
        if stray {
            let message =
                "`agent`, `operations`, `utilization` and `layout` belong to primitives".to_owned();
            self.bad(
                "CRM0040",
                &place,
                message,
                "`members` or `of`, `params`, `meta`, `description`",
            );
        }
        if raw.bundle.is_some() {
            return self.bundle(raw, &place).map(Box::new).map(Resource::Bundle);
        }
        match raw.group.is_some() {
            true => self.group(raw, &place).map(Resource::Group),
            false => self.clone_of(raw, &place).map(Resource::Clone),
        }
    }

    fn bundle(&mut self, raw: raw::Resource, place: &Place) -> Option<Bundle> {
        let id = self.id(raw.bundle.as_ref()?);
        let given = [raw.docker, raw.podman, raw.rkt].into_iter().zip(Engine::ALL);
        let mut given = given.filter_map(|(pairs, engine)| Some((engine, pairs?)));
        let (Some((engine, pairs)), None) = (given.next(), given.next()) else {
            let message = format!("the bundle `{id}` has not exactly one kind of containers");
            self.bad("CRM0040", place, message, "one of `docker:`, `podman:`");
            return None;
        };
        let container = Container { engine, attrs: self.plain(&id, engine.name(), pairs) };
        let attrs = raw.network.map(|pairs| self.plain(&id, "network", pairs));
        let ports: Vec<PortMapping> = raw
            .ports
            .0
            .into_iter()
            .map(|(name, pairs)| PortMapping {
                attrs: self.plain(&id, "ports", pairs),
                id: name.value,
            })
            .collect();
        let network = (attrs.is_some() || !ports.is_empty())
            .then(|| Network { attrs: attrs.unwrap_or_default(), ports });
        let storage = raw.storage.0.into_iter();
        let storage = storage
            .map(|(name, pairs)| StorageMapping {
                attrs: self.plain(&id, "storage", pairs),
                id: name.value,
            })
            .collect();
        let child = match raw.of {
            None => None,
            Some(of) => {
                let at = self.at(&of, 1);
                match self.resource(*of) {
                    Some(Resource::Primitive(primitive)) => Some(primitive),
                    Some(Resource::Group(_) | Resource::Clone(_) | Resource::Bundle(_)) => {
                        let message = format!("what is in the bundle `{id}` is not a primitive");
                        self.bad("CRM0011", &at, message, "`primitive:`");
                        None
                    }
                    None => None,
                }
            }
        };
        let meta = self.set(&id, "meta", raw.meta);
        let description = raw.description;
        Some(Bundle { id, description, container, network, storage, child, meta })
    }

    fn group(&mut self, raw: raw::Resource, place: &Place) -> Option<Group> {
        let id = self.id(raw.group.as_ref()?);
        if raw.of.is_some() || raw.members.is_none() {
            self.bad(
                "CRM0040",
                place,
                format!("the group `{id}` has no members"),
                "`members:`, a list of primitives",
            );
        }
        let mut members = Vec::new();
        for member in raw.members.unwrap_or_default() {
            let at = self.at(&member, 1);
            match self.resource(member) {
                Some(Resource::Primitive(primitive)) => members.push(primitive),
                Some(Resource::Group(_) | Resource::Clone(_) | Resource::Bundle(_)) => {
                    let message = format!("a member of the group `{id}` is not a primitive");
                    self.bad("CRM0011", &at, message, "`primitive:`");
                }
                None => {}
            }
        }
        let params = self.set(&id, "params", raw.params);
        let meta = self.set(&id, "meta", raw.meta);
        Some(Group { id, description: raw.description, members, params, meta })
    }

    fn clone_of(&mut self, raw: raw::Resource, place: &Place) -> Option<CloneResource> {
        let ms = raw.promotable.is_some();
        let id = self.id(raw.clone.as_ref().or(raw.promotable.as_ref())?);
        let Some(of) = raw.of.filter(|_| raw.members.is_none()) else {
            self.bad(
                "CRM0040",
                place,
                format!("`{id}` does not say what is cloned"),
                "`of:`, a primitive or group",
            );
            return None;
        };
        let at = self.at(&of, 1);
        let child = self.resource(*of)?;
        if matches!(child, Resource::Clone(_)) {
            self.bad("CRM0011", &at, format!("`{id}` clones a clone"), "a primitive or group");
        }
        let params = self.set(&id, "params", raw.params);
        let meta = self.set(&id, "meta", raw.meta);
        let description = raw.description;
        Some(CloneResource { id, description, child: Box::new(child), ms, params, meta })
    }

    fn primitive(&mut self, raw: raw::Resource, place: &Place) -> Option<Primitive> {
        let id = self.id(raw.primitive.as_ref()?);
        if raw.members.is_some() || raw.of.is_some() {
            let message = "`members` and `of` do not belong to primitives".to_owned();
            self.bad("CRM0040", place, message, "`agent`, `params`, `meta`, `operations`");
        }
        let Some(agent) = &raw.agent else {
            self.bad(
                "CRM0040",
                place,
                format!("`{id}` has no agent"),
                "`agent: ocf:heartbeat:...`",
            );
            return None;
        };
        let at = self.word(agent);
        let template = agent.value.strip_prefix('@').map(str::to_owned);
        let inherited = template.as_ref().map(|_| (AgentName::default(), false));
        let Some((mut name, bare)) = inherited.or_else(|| agent_name(&agent.value)) else {
            let message = format!("`{}` is not the name of an agent", agent.value);
            self.bad("CRM0014", &at, message, "TYPE, CLASS:TYPE or ocf:PROVIDER:TYPE");
            return None;
        };
        if bare && let Some(catalog) = self.catalog {
            name = resolve(&name.kind, catalog);
        }
        self.spans.note(format!("{id}/agent"), at);
        let mut ops = Vec::new();
        for op in raw.operations {
            let at = self.at(&op, 1);
            ops.extend(self.operation(&id, ops.len(), op.value.0, &at));
        }
        let mut out = Primitive {
            agent: name,
            description: raw.description,
            params: self.set(&id, "params", raw.params),
            meta: self.set(&id, "meta", raw.meta),
            utilization: self.set(&id, "utilization", raw.utilization),
            ops,
            layout: Vec::new(),
            id,
            shared: Box::new(Shared {
                template,
                ops_id: raw.operations_id,
                ops_reference: raw.operations_of,
            }),
        };
        if let Some(layout) = raw.layout {
            self.layout(&mut out, &layout);
        }
        Some(out)
    }

    fn operation(
        &mut self,
        id: &str,
        index: usize,
        mut map: Vec<(Word, Blocks)>,
        at: &Place,
    ) -> Option<Op> {
        let part = format!("op/{index}");
        let [params, meta] = ["op_params", "op_meta"].map(|key| {
            let sets =
                map.extract_if(.., |(name, _)| name.value == key).flat_map(|(_, sets)| sets.0);
            sets.map(|pairs| self.block(id, &part, pairs)).collect()
        });
        let Some([(name, mut attrs)]) =
            <[_; 1]>::try_from(map).ok().filter(|[(_, sets)]| sets.0.len() < 2)
        else {
            let message = "an operation is one name with its attributes".to_owned();
            self.bad("CRM0040", at, message, "`- monitor: {interval: 10s}`");
            return None;
        };
        self.spans.note(format!("{id}/{part}"), at.clone());
        let attrs = self.plain(id, &part, attrs.0.pop().unwrap_or_default());
        Some(Op::written(&name.value, attrs, params, meta))
    }

    fn layout(&mut self, primitive: &mut Primitive, words: &Spanned<Vec<String>>) {
        let mut written = Vec::new();
        for word in &words.value {
            match word.as_str() {
                "params" => written.push(Section::Params),
                "meta" => written.push(Section::Meta),
                "utilization" => written.push(Section::Utilization),
                "operations" => written.push(Section::Operations),
                other => {
                    let place = self.at(words, 1);
                    let message = format!("`{other}` is not a section");
                    self.bad("CRM0040", &place, message, "params, meta, utilization, operations");
                }
            }
        }
        primitive.set_layout(&written);
    }
}
