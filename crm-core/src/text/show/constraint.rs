//! Writes constraints and fencing levels.

use super::words::{JOIN, option, pairs, rules, word};
use crate::cib::{
    Constraint, FencingRule, FencingTarget, Location, LocationTarget, Notation, OrderAction,
    OrderKind, ResourceSet, RscTicket, kind_word,
};
use crate::known;
use std::fmt::Write as _;

/// Writes the fencing levels. Those without a target come first, because they can be read back only
/// there.
pub(super) fn fencing(rules: &[FencingRule]) -> String {
    let mut ordered: Vec<&FencingRule> = rules.iter().collect();
    ordered.sort_by_key(|rule| rule.target != FencingTarget::Every);
    let mut out = known::FENCING.to_owned();
    for rule in ordered {
        let target = match &rule.target {
            FencingTarget::Every => None,
            FencingTarget::Node(name) => Some(format!("{name}:")),
            FencingTarget::Pattern(regex) => Some(format!("pattern:{regex}")),
            FencingTarget::Attribute { name, value } => Some(format!("attr:{name}={value}")),
        };
        match target {
            Some(target) => {
                let _ = write!(out, "{JOIN}{}", word(&target));
            }
            None if rules.len() > 1 => out.push_str(" \\\n\t"),
            None => out.push(' '),
        }
        let levels: Vec<String> = rule.levels.iter().map(|level| level.join(",")).collect();
        if rule.target != FencingTarget::Every {
            out.push(' ');
        }
        out.push_str(&levels.join(" "));
    }
    out
}

pub(super) fn constraint(constraint: &Constraint, notation: &Notation) -> String {
    let legacy = constraint.legacy();
    let members = |ids: [&str; 2], words: [Option<&str>; 2]| match constraint.sets() {
        [] => (0..2)
            .map(|n| {
                let instance = legacy.instances[n].map(|n| n.to_string());
                member(ids[n], words[n].or(instance.as_deref()))
            })
            .collect(),
        all => sets(all, 2, notation),
    };
    let text = match constraint {
        Constraint::Location(c) => location(c, notation),
        Constraint::Colocation(c) => {
            let roles = [c.rsc_role, c.with_role].map(|role| role.map(|r| notation.role_word(r)));
            let options = option("node-attribute", c.node_attribute.as_ref())
                + &option("influence", c.influence);
            format!(
                "colocation {} {}:{}{options}",
                c.id,
                c.score,
                members([&c.rsc, &c.with], roles)
            )
        }
        Constraint::Order(c) => {
            let implied = notation.implied && c.kind == OrderKind::Mandatory;
            let kind = if implied { String::new() } else { format!(" {}:", kind_word(c.kind)) };
            let actions =
                [c.first_action, c.then_action].map(|action| action.map(OrderAction::word));
            let options =
                option("symmetrical", c.symmetrical) + &option("all-instances", legacy.require_all);
            format!("order {}{kind}{}{options}", c.id, members([&c.first, &c.then], actions))
        }
    };
    if legacy.lifetime.is_empty() {
        text
    } else {
        format!("{text}{JOIN}lifetime{}", rules(&legacy.lifetime, " "))
    }
}

fn location(c: &Location, notation: &Notation) -> String {
    let target = match &c.target {
        LocationTarget::Resource(id) => word(id),
        LocationTarget::Pattern(regex) => word(&format!("/{regex}/")),
        LocationTarget::Sets(all) => format!("{{{} }}", sets(all, 0, notation)),
    };
    let options = option("role", c.role.map(|role| notation.role_word(role)))
        + &option("resource-discovery", c.discovery.as_ref());
    let nodes = if c.rules.is_empty() {
        format!(" {}: {}", c.score, word(&c.node))
    } else {
        rules(&c.rules, JOIN)
    };
    format!("location {} {target}{options}{nodes}", c.id)
}

pub(super) fn ticket(c: &RscTicket, notation: &Notation) -> String {
    let members = match c.sets.as_slice() {
        [] => member(&c.rsc, c.role.map(|role| notation.role_word(role))),
        all => sets(all, 1, notation),
    };
    let loss = (!notation.implied || c.loss != c.default_loss()).then(|| c.loss.word());
    format!("rsc_ticket {} {}:{members}{}", c.id, word(&c.ticket), option("loss-policy", loss))
}

fn member(id: &str, qualifier: Option<&str>) -> String {
    qualifier.map_or_else(|| format!(" {id}"), |word| format!(" {id}:{word}"))
}

/// Writes sets. Up to `single` members would be read as single resources, so they get a mark.
fn sets(sets: &[ResourceSet], single: usize, notation: &Notation) -> String {
    let members: usize = sets.iter().map(|s| s.members.len()).sum();
    let plain = |s: &ResourceSet| s.sequential && s.require_all;
    let same = |a: &ResourceSet, b: &ResourceSet| a.role == b.role && a.action == b.action;
    let marked = members <= single && (single == 1 || sets.last().is_some_and(plain));
    let mut out = String::from(if marked { " _rsc_set_" } else { "" });
    let mut before: Option<&ResourceSet> = None;
    for set in sets {
        let qualifier = set
            .role
            .map(|role| notation.role_word(role))
            .or_else(|| set.action.map(OrderAction::word));
        // Two neighbours without brackets would be read as one set.
        let apart = before.is_some_and(|b| plain(b) && same(b, set)) || !set.options.is_empty();
        // Sets that are not sequential have round brackets. Square ones mean that any one member is
        // enough.
        let (open, close, note) = match (set.sequential, set.require_all) {
            (true, true) if apart => (" (", " )", " sequential=true"),
            (true, true) => ("", "", ""),
            (false, true) => (" (", " )", ""),
            (false, false) => (" [", " ]", ""),
            (true, false) => (" [", " ]", " sequential=true"),
        };
        out.push_str(open);
        out.extend(set.members.iter().map(|m| member(&m.resource, qualifier)));
        out.extend([note, &pairs(&set.options), close]);
        before = Some(set);
    }
    out
}
