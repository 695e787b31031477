//! Writes constraints.

use super::nvsets::{Ids, element, score};
use crate::cib::{
    Cib, Colocation, Constraint, Location, LocationTarget, Notation, Order, OrderAction, OrderKind,
    ResourceSet, RscTicket, kind_word,
};
use crate::xml::Tag;

pub(super) fn all(cib: &Cib, ids: &mut Ids) -> Vec<Tag> {
    let mut out = Vec::new();
    for constraint in &cib.constraints {
        let (id, notation) = (constraint.id(), cib.notation_of(constraint.id()));
        let sets = sets(id, constraint.sets(), notation, ids);
        let tag = match constraint {
            Constraint::Location(c) => {
                location(c, notation).containing(sets).containing(ids.rules(id, &c.rules))
            }
            Constraint::Colocation(c) => colocation(c, notation).containing(sets),
            Constraint::Order(c) => order(c, notation).containing(sets),
        };
        let lifetime = ids.rules(id, &constraint.legacy().lifetime);
        out.push(
            tag.containing(
                (!lifetime.is_empty()).then(|| Tag::new("lifetime").containing(lifetime)),
            ),
        );
    }
    out.extend(cib.rsc_tickets.iter().map(|c| ticket(c, cib.notation_of(&c.id), ids)));
    out
}

fn location(c: &Location, notation: &Notation) -> Tag {
    let tag = Tag::new("rsc_location").with("id", &c.id);
    let tag = match &c.target {
        LocationTarget::Resource(id) => tag.with("rsc", id),
        LocationTarget::Pattern(pattern) => tag.with("rsc-pattern", pattern),
        LocationTarget::Sets(_) => tag,
    };
    tag.maybe("role", c.role.map(|role| notation.role_word(role)))
        .maybe("score", c.rules.is_empty().then(|| score(c.score)))
        .maybe("node", c.rules.is_empty().then_some(&c.node))
        .maybe("resource-discovery", c.discovery.as_ref())
}

fn colocation(c: &Colocation, notation: &Notation) -> Tag {
    let tag = Tag::new("rsc_colocation")
        .with("id", &c.id)
        .with("score", score(c.score))
        .maybe("influence", c.influence)
        .maybe("node-attribute", c.node_attribute.as_ref());
    if !c.sets.is_empty() {
        return tag;
    }
    tag.with("rsc", &c.rsc)
        .maybe("rsc-role", c.rsc_role.map(|role| notation.role_word(role)))
        .maybe("rsc-instance", c.legacy.instances[0])
        .with("with-rsc", &c.with)
        .maybe("with-rsc-instance", c.legacy.instances[1])
        .maybe("with-rsc-role", c.with_role.map(|role| notation.role_word(role)))
}

fn order(c: &Order, notation: &Notation) -> Tag {
    let written = !notation.implied || c.kind != OrderKind::Mandatory;
    let tag = Tag::new("rsc_order")
        .with("id", &c.id)
        .maybe("kind", written.then(|| kind_word(c.kind)))
        .maybe("require-all", c.legacy.require_all)
        .maybe("symmetrical", c.symmetrical);
    if !c.sets.is_empty() {
        return tag;
    }
    tag.with("first", &c.first)
        .maybe("first-action", c.first_action.map(OrderAction::word))
        .maybe("first-instance", c.legacy.instances[0])
        .with("then", &c.then)
        .maybe("then-instance", c.legacy.instances[1])
        .maybe("then-action", c.then_action.map(OrderAction::word))
}

fn sets(owner: &str, sets: &[ResourceSet], notation: &Notation, ids: &mut Ids) -> Vec<Tag> {
    let set = |(number, set): (usize, &ResourceSet)| {
        let default = format!("{owner}-{number}");
        let member = |m: &crate::cib::SetMember| Tag::new("resource_ref").with("id", &m.resource);
        element("resource_set", &set.options)
            .with("id", ids.new_one(set.id.as_deref().unwrap_or(&default)))
            .maybe("sequential", (!set.sequential).then_some(false))
            .maybe("require-all", (!set.require_all).then_some(false))
            .maybe("role", set.role.map(|role| notation.role_word(role)))
            .maybe("action", set.action.map(OrderAction::word))
            .containing(set.members.iter().map(member))
    };
    sets.iter().enumerate().map(set).collect()
}

fn ticket(c: &RscTicket, notation: &Notation, ids: &mut Ids) -> Tag {
    Tag::new("rsc_ticket")
        .with("id", &c.id)
        .maybe("rsc", c.sets.is_empty().then_some(&c.rsc))
        .maybe("rsc-role", c.role.map(|role| notation.role_word(role)))
        .with("ticket", &c.ticket)
        .maybe(
            "loss-policy",
            (!notation.implied || c.loss != c.default_loss()).then(|| c.loss.word()),
        )
        .containing(sets(&c.id, &c.sets, notation, ids))
}
