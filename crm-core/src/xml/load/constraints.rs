//! Reads constraints as written.

use super::Loader;
use crate::cib::{
    Colocation, Constraint, Legacy, Location, LocationTarget, Order, ResourceSet, RscTicket,
    SetMember,
};
use crate::xml::tree::Element;

impl<'a> Loader<'a> {
    pub(super) fn constraint(&mut self, element: Element<'a>) {
        let Some(id) = self.reader.id(element) else { return };
        self.note(element, &id);
        let ordered = element.name() == "rsc_order";
        let sets: Vec<_> =
            element.named("resource_set").filter_map(|set| self.members(set, ordered)).collect();
        let names = if ordered { ["first", "then"] } else { ["rsc", "with-rsc"] };
        let legacy = Legacy {
            lifetime: element.named("lifetime").flat_map(|rules| self.rules(rules)).collect(),
            instances: names.map(|name| element.word(&format!("{name}-instance")).parse().ok()),
            require_all: element.flag("require-all"),
        };
        // Pacemaker applies a constraint on an instance to the whole clone.
        let [rsc, with] =
            names.map(|name| element.word(name).split(':').next().unwrap_or_default().to_owned());
        let constraint = match element.name() {
            "rsc_ticket" => {
                return self.cib.rsc_tickets.push(RscTicket {
                    rsc,
                    sets,
                    ..self.reader.bare_ticket(element)
                });
            }
            "rsc_order" => Constraint::Order(Order {
                first: rsc,
                then: with,
                sets,
                legacy,
                ..self.reader.bare_order(element)
            }),
            "rsc_colocation" => Constraint::Colocation(Colocation {
                rsc,
                with,
                sets,
                legacy,
                ..self.reader.bare_colocation(element)
            }),
            _ => Constraint::Location(Location {
                id,
                target: match element.owned("rsc-pattern") {
                    Some(pattern) => LocationTarget::Pattern(pattern),
                    None if sets.is_empty() => LocationTarget::Resource(rsc),
                    None => LocationTarget::Sets(sets),
                },
                score: self.reader.score(element, "score").unwrap_or_default(),
                node: element.word("node").to_owned(),
                role: self.reader.role(element, "role"),
                discovery: element.owned("resource-discovery"),
                rules: self.rules(element),
                legacy,
            }),
        };
        self.cib.constraints.push(constraint);
    }

    /// Reads a resource set. One that refers to another becomes a copy of it.
    fn members(&mut self, at: Element<'a>, ordered: bool) -> Option<ResourceSet> {
        let Some(element) =
            self.reader.resolve(at).filter(|set| set.child("resource_ref").is_some())
        else {
            self.reader.wrong(at, "this set has no members".to_owned());
            return None;
        };
        let member = |member: Element<'_>| SetMember { resource: member.word("id").to_owned() };
        let mut set = ResourceSet {
            members: element.children().map(member).collect(),
            ..self.reader.bare_set(element)
        };
        // Orders use only the action of a set, and other constraints only its role.
        self.unsupported(element, if ordered { "role" } else { "action" });
        if ordered {
            set.role = None;
        } else {
            set.action = None;
        }
        Some(set)
    }
}
