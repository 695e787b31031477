//! Checks rules, references, tags, alerts and access rules.

use super::{Check, Finding};
use crate::cib::{AclKind, NvSet, QUORUM_OPTIONS, Term, is_connection, volume_of};
use crate::diagnostic::Severity;
use crate::nearest::nearest;
use crate::text::parser::sets::is_name;
use crate::xml::{Facts, parse_time_ms};
use std::collections::BTreeSet;

/// Returns whether fencing, the quorum, volumes or access depend on a property. Each node decides
/// these for itself, so they must not depend on its clock.
fn must_be_fixed(property: &str) -> bool {
    let parts = [
        "stonith",
        "fenc",
        "watchdog",
        "quorum",
        "acl",
        "dc-deadtime",
        "max-lag",
        "resync-rate",
        "verify-volumes",
        "encrypt-volumes",
        "volume-links",
        "skip-flushes",
    ];
    parts.iter().any(|part| property.contains(part)) || QUORUM_OPTIONS.contains(&property)
}

impl Check<'_> {
    fn error(&mut self, code: &str, object: &str, message: String) {
        self.add(Severity::Error, Finding::new(code, object, "", message));
    }

    pub(super) fn references(&mut self) {
        let (cib, before) = (self.cib, self.found.len());
        let (ids, references) = cib.links();
        for link in if references.is_empty() { Vec::new() } else { cib.dangling() } {
            let others = ids.iter().filter(|other| other.element == link.element);
            let message =
                format!("there is no {} `{}` (in `{}`)", link.element, link.id, link.object);
            let near = nearest(&link.id, others.map(|other| other.id.as_str()));
            self.add(
                Severity::Error,
                Finding::new("CRM0012", &link.object, "", message).near(near),
            );
        }
        let mut seen: BTreeSet<String> = cib.ids().into_iter().collect();
        let wanted: BTreeSet<String> = references.into_iter().map(|link| link.id).collect();
        for link in
            ids.iter().filter(|link| link.element != "template" && wanted.contains(&link.id))
        {
            if !seen.insert(link.id.clone()) {
                self.error("CRM0010", &link.object, format!("the id `{}` is used twice", link.id));
            }
        }
        for template in cib.templates().filter(|template| template.shared.template.is_some()) {
            self.error(
                "CRM0014",
                &template.id,
                format!("the template `{}` needs an agent", template.id),
            );
        }
        if self.found.len() == before && cib.needs_evaluation() {
            let problems: BTreeSet<_> =
                cib.evaluate(Facts::default()).1.into_iter().map(|p| (p.code, p.text)).collect();
            problems.into_iter().for_each(|(code, text)| self.error(code, "", text));
        }
    }

    /// XML allows names that the other formats could not read back.
    pub(super) fn names(&mut self) {
        for (object, _, set) in self.cib.sets() {
            for nv in set.pairs.iter().filter(|nv| !is_name(&nv.name, nv.value.is_some())) {
                self.error(
                    "CRM0009",
                    object,
                    format!("{:?} is not a name (in `{object}`)", nv.name),
                );
            }
        }
    }

    pub(super) fn definitions(&mut self) {
        let (cib, ids) = (self.cib, BTreeSet::from_iter(self.cib.ids()));
        for (tag, members) in cib.tags() {
            self.exist(
                tag,
                members.iter().filter(|id| !ids.contains(*id)).map(String::as_str).collect(),
            );
        }
        for acl in cib.acls() {
            let roles = || {
                cib.acls().filter(|role| role.kind == AclKind::Role).map(|role| role.id.as_str())
            };
            for role in acl.roles.iter().filter(|id| !roles().any(|role| role == *id)) {
                let (key, message) = (
                    acl.kind.key(&acl.id),
                    format!("there is no role `{role}` (for `{}`)", acl.id),
                );
                self.add(
                    Severity::Error,
                    Finding::new("CRM0012", &key, "", message).near(nearest(role, roles())),
                );
            }
        }
        for alert in cib.alerts() {
            if !alert.agent.value.starts_with('/') {
                self.error(
                    "CRM0031",
                    &alert.id,
                    format!("the program of `{}` needs an absolute path", alert.id),
                );
            }
            for part in alert.recipients.iter().chain([&alert.agent]) {
                self.set(
                    &alert.id,
                    "meta",
                    &part.meta,
                    &["timeout", "timestamp-format", "enabled"],
                    "meta attribute",
                );
                self.duration(
                    &alert.id,
                    "meta/timeout",
                    "timeout",
                    part.meta.get("timeout").unwrap_or("0"),
                );
                self.unconditional(&alert.id, &part.attributes, |_| true);
                self.unconditional(&alert.id, &part.meta, |_| true);
            }
        }
    }

    pub(super) fn rules(&mut self) {
        let cib = self.cib;
        let rules = cib.rules();
        for (object, term) in
            rules.iter().flat_map(|(id, rule)| rule.terms.iter().map(move |term| (*id, term)))
        {
            if let Term::Date(date) = term {
                self.date(object, date);
            } else if let Term::Attribute(set) = term {
                self.comparison(object, set);
            }
        }
        if rules.is_empty() {
            return;
        }
        self.unconditional("property:", &cib.properties, must_be_fixed);
        let sets = cib.sets();
        let of_nodes = |name: &str| {
            name.starts_with("remote-") || matches!(name, "globally-unique" | "quorum_votes")
        };
        sets.iter()
            .filter(|set| set.1 != "params")
            .for_each(|(id, _, set)| self.unconditional(id, set, of_nodes));
        for p in cib.primitives() {
            let volume = volume_of(&p.agent.to_string(), |_| Some("")).is_some();
            if volume || p.agent.class == "stonith" || is_connection(&p.agent) {
                let owners = [
                    Some(p.id.as_str()),
                    p.shared.template.as_deref(),
                    self.index.top_of(cib, &p.id).map(|top| top.id()),
                ];
                let own = sets
                    .iter()
                    .filter(|(id, keyword, _)| *keyword == "params" && owners.contains(&Some(id)));
                own.for_each(|(id, _, set)| self.unconditional(id, set, |_| true));
            }
        }
    }

    /// Refuses rules on the values that are not decided by the planner.
    fn unconditional(&mut self, object: &str, set: &NvSet, fixed: fn(&str) -> bool) {
        for nv in self.cib.conditional_pairs(set).into_iter().filter(|nv| fixed(&nv.name)) {
            let message = format!(
                "`{}` of `{}` cannot depend on a rule",
                nv.name,
                object.trim_end_matches(':')
            );
            let help =
                "fencing, quorum, volumes, remote nodes, alerts and access need fixed values";
            let part = format!("options/{}", nv.name);
            self.add(Severity::Error, Finding::new("CRM0026", object, &part, message).help(help));
        }
    }

    fn comparison(&mut self, object: &str, set: &NvSet) {
        const BUILT_IN: [&str; 6] =
            ["#uname", "#is_dc", "#id", "#kind", "#cluster-name", "#site-name"];
        let [name, operation] =
            ["attribute", "operation"].map(|name| set.get(name).unwrap_or_default());
        let compares = crate::text::grammar::values("COMPARISON").contains(&operation)
            && set.get("value").is_some();
        if !compares && !matches!(operation, "defined" | "not_defined") {
            self.error(
                "CRM0031",
                object,
                format!("`{name} {operation}` is no complete comparison (in `{object}`)"),
            );
        } else if crate::xml::is_internal(name) && !BUILT_IN.contains(&name) {
            let message =
                format!("the cluster does not set the node attribute `{name}` (in `{object}`)");
            self.add(
                Severity::Warning,
                Finding::new("CRM0018", object, "", message).near(nearest(name, BUILT_IN)),
            );
        }
    }

    fn date(&mut self, object: &str, date: &NvSet) {
        let pattern = date.get("operation") == Some("date_spec");
        for nv in date.pairs.iter().filter(|nv| nv.name != "operation") {
            let (name, value) = (nv.name.as_str(), nv.value.as_deref().unwrap_or_default());
            let range = |part: &str| part.is_empty() || part.trim().parse::<u32>().is_ok();
            let (valid, expected) = match name {
                "start" | "end" => (
                    value.contains('-') && parse_time_ms(value).is_some(),
                    "2027-03-01, or \"2027-03-01 12:00:00Z\"",
                ),
                "moon" | "days" if pattern => (false, "monthdays, weekdays or yeardays"),
                _ if pattern => (
                    !value.is_empty() && value.splitn(2, '-').all(range),
                    "a number, or a range such as 9-16",
                ),
                "seconds" | "minutes" | "hours" | "days" | "weeks" | "months" | "years" => {
                    (value.parse::<u16>().is_ok(), "a number")
                }
                _ => (false, "seconds, minutes, hours, days, weeks, months or years"),
            };
            if !valid {
                let message =
                    format!("`{name}={value}` is not valid in a rule on the time (in `{object}`)");
                self.add(
                    Severity::Error,
                    Finding::new("CRM0031", object, "", message).expected(expected),
                );
            }
        }
    }
}
