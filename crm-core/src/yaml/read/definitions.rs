//! Reads templates, tags, alerts and access rules.

use super::Reader;
use crate::cib::{Acl, AclKind, Alert, AlertPart, Definition, Resource};
use crate::text::parser::{self, fragment};
use crate::yaml::placed::Spanned;
use crate::yaml::raw::{self, Word};

impl Reader<'_> {
    /// Takes the definitions out of a document.
    pub(super) fn definitions(&mut self, document: &mut raw::Document) -> Vec<Definition> {
        let mut out = Vec::new();
        for mut raw in document.resources.extract_if(.., |raw| raw.value.template.is_some()) {
            std::mem::swap(&mut raw.value.template, &mut raw.value.primitive);
            if let Some(Resource::Primitive(template)) = self.resource(raw) {
                out.push(Definition::Template(Box::new(template)));
            }
        }
        for (id, members) in &document.tags.0 {
            self.begins(&id.value, self.word(id));
            let members = members.iter().map(|member| self.member(&id.value, member).0).collect();
            out.push(Definition::Tag { id: self.id(id), members });
        }
        out.extend(
            document.access.drain(..).filter_map(|raw| self.access(raw)).map(Definition::Acl),
        );
        out.extend(
            document
                .alerts
                .0
                .drain(..)
                .map(|(id, raw)| Definition::Alert(Box::new(self.alert(&id, raw)))),
        );
        out
    }

    fn alert(&mut self, id: &Word, raw: raw::Alert) -> Alert {
        self.begins(&id.value, self.word(id));
        let raw::Alert { path: value, description, attributes, meta, select, watched, to } = raw;
        for kind in select.iter().filter(|kind| !Alert::KINDS.contains(&kind.value.as_str())) {
            let message = format!("`{}` is not a kind of event", kind.value);
            self.bad("CRM0008", &self.word(kind), message, &Alert::KINDS.join(", "));
        }
        let id = self.id(id);
        let mut part = |raw: raw::Recipient| AlertPart {
            value: raw.value,
            description: raw.description,
            attributes: self.set(&id, "attributes", raw.attributes),
            meta: self.set(&id, "meta", raw.meta),
        };
        let agent = part(raw::Recipient { value, description, attributes, meta });
        let recipients = to.into_iter().map(part).collect();
        Alert {
            id,
            agent,
            select: select.into_iter().map(|kind| kind.value).collect(),
            watched,
            recipients,
        }
    }

    fn access(&mut self, spanned: Spanned<raw::Access>) -> Option<Acl> {
        let (place, raw) = (self.at(&spanned, 1), spanned.value);
        let given = AclKind::ALL.into_iter().zip([raw.role, raw.user, raw.group, raw.old_user]);
        let mut given = given.filter_map(|(kind, id)| Some((kind, id?.value)));
        let fits = |(kind, _): &(AclKind, String)| match kind {
            AclKind::Role => raw.roles.is_empty(),
            AclKind::Target | AclKind::Group => raw.permissions.is_empty(),
            AclKind::User => true,
        };
        let (Some((kind, id)), None) = (given.next().filter(fits), given.next()) else {
            let expected = "`role:` with `permissions:`, or `user:` or `group:` with `roles:`";
            self.bad("CRM0040", &place, "this is no access rule".to_owned(), expected);
            return None;
        };
        self.begins(&kind.key(&id), place);
        let read = |text: &Word| {
            self.checked(fragment(&text.value, &self.word(text), parser::acl::permission))
        };
        let permissions = raw.permissions.iter().filter_map(read).flatten().collect();
        Some(Acl {
            kind,
            id,
            name: raw.name,
            description: raw.description,
            roles: raw.roles,
            permissions,
        })
    }
}
