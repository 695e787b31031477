//! Reads templates, tags, alerts and access rules.

use super::Loader;
use crate::cib::{Acl, AclKind, Alert, AlertPart, Definition, Permission};
use crate::xml::tree::Element;

impl<'a> Loader<'a> {
    pub(super) fn definition(&mut self, element: Element<'a>) {
        let id = element.word("id").to_owned();
        let definition = match AclKind::ALL
            .into_iter()
            .find(|kind| kind.names().1 == element.name())
        {
            Some(kind) => Definition::Acl(self.acl(element, Acl { kind, id, ..Acl::default() })),
            None if element.name() == "alert" => {
                Definition::Alert(Box::new(self.alert(element, id)))
            }
            None if element.name() == "tag" => Definition::Tag {
                id,
                members: element.children().filter_map(|e| e.owned("id")).collect(),
            },
            None => {
                let template = self.primitive(element).map(Box::new);
                return self.cib.definitions.extend(template.map(Definition::Template));
            }
        };
        self.note(element, &definition.key());
        self.cib.definitions.push(definition);
    }

    fn alert(&mut self, element: Element<'a>, id: String) -> Alert {
        let mut out = Alert { id, agent: self.alert_part(element, "path"), ..Alert::default() };
        for child in element.children() {
            match child.name() {
                "recipient" => out.recipients.push(self.alert_part(child, "value")),
                "select" | "instance_attributes" | "meta_attributes" => {}
                _ => self.reader.unknown(child, "alert"),
            }
        }
        for selected in element.named("select").flat_map(Element::children) {
            match selected.name().strip_prefix("select_").filter(|kind| Alert::KINDS.contains(kind))
            {
                Some(kind) => out.select.push(kind.to_owned()),
                None => self.reader.unknown(selected, "select"),
            }
            out.watched.extend(selected.children().filter_map(|attribute| attribute.owned("name")));
        }
        out
    }

    fn alert_part(&mut self, element: Element<'a>, value: &str) -> AlertPart {
        AlertPart {
            value: element.word(value).to_owned(),
            description: element.owned("description"),
            attributes: self.set(element, "attributes"),
            meta: self.set(element, "meta"),
        }
    }

    fn acl(&mut self, element: Element<'a>, mut out: Acl) -> Acl {
        (out.name, out.description) = (element.owned("name"), element.owned("description"));
        for child in element.children() {
            // The second name of each pair is that of the schemas before 2.0.
            match child.attr("kind").unwrap_or_else(|| child.name()) {
                "role" | "role_ref" => out.roles.extend(child.owned("id")),
                right if Permission::RIGHTS.contains(&right) => out.permissions.push(Permission {
                    right: right.to_owned(),
                    description: child.owned("description"),
                    xpath: child.owned("xpath"),
                    reference: child.owned("reference").or_else(|| child.owned("ref")),
                    element: child.owned("object-type").or_else(|| child.owned("tag")),
                    attribute: child.owned("attribute"),
                }),
                _ => self.reader.unknown(child, element.name()),
            }
        }
        out
    }
}
