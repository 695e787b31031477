//! Evaluates the rules, templates and tags of a configuration. It takes the way through XML
//! elements, so that they mean exactly what they mean in Pacemaker's CIB (ADR-0027).

use super::attributes::Sets;
use super::problem::Problem;
use super::reader::{Reader, ids};
use super::tree::Element;
use super::{configuration, time};
use crate::cib::{Cib, Constraint, Definition, Legacy, NvSet, Term};
use crate::status::{NodeStatus, Status};
use std::borrow::Cow;

/// What rules depend on, beside the configuration.
#[derive(Debug, Clone, Copy, Default)]
pub struct Facts<'a> {
    /// Has the transient attributes of the nodes.
    pub status: Option<&'a Status>,
    /// Wall clock, milliseconds since the epoch.
    pub now_ms: u64,
    /// Seconds by which the local time is ahead of UTC.
    pub utc_offset_s: i32,
    /// The number of the node that makes the plans, for `#is_dc`.
    pub coordinator: Option<u64>,
}

impl Cib {
    /// Returns whether the planner needs [`Self::evaluated`] instead of this configuration.
    #[must_use]
    pub fn needs_evaluation(&self) -> bool {
        let constraint = |c: &Constraint| {
            *c.legacy() != Legacy::default()
                || matches!(c, Constraint::Location(l) if !l.rules.is_empty() || !c.sets().is_empty())
        };
        let set = |(_, keyword, set): &(&str, &str, &NvSet)| {
            set.conditional().next().is_some()
                || (matches!(*keyword, "op_params" | "op_meta") && !set.is_blank())
        };
        self.definitions
            .iter()
            .any(|d| matches!(d, Definition::Template(_) | Definition::Tag { .. }))
            || self.constraints.iter().any(constraint)
            || self.rsc_tickets.iter().any(|ticket| !ticket.sets.is_empty())
            || self.primitives().iter().any(|p| p.shared.ops_reference.is_some())
            || self.sets().iter().any(set)
    }

    /// Returns the configuration as it applies now: without rules, references, templates and tags.
    /// A location with rules becomes one location for each node on which one holds.
    #[must_use]
    pub fn evaluated(&self, facts: Facts<'_>) -> Cow<'_, Self> {
        // A configuration with problems is not committed.
        if self.needs_evaluation() {
            Cow::Owned(self.evaluate(facts).0)
        } else {
            Cow::Borrowed(self)
        }
    }

    /// Same as [`Self::evaluated`], with the problems.
    pub(crate) fn evaluate(&self, facts: Facts<'_>) -> (Self, Vec<Problem>) {
        let tag = configuration(self);
        let root = Element::Built(&tag);
        let offset_ms = i64::from(facts.utc_offset_s) * 1000;
        let mut reader =
            Reader { now_ms: facts.now_ms, offset_ms, ids: ids(root), ..Reader::default() };
        if let Some(section) = root.child("crm_config") {
            reader.out.cib.properties =
                reader.attributes(section, "cluster_property_set", Sets::Plain);
        }
        for (node, element) in
            self.nodes.iter().zip(root.named("nodes").flat_map(Element::children))
        {
            let mut node = node.clone();
            node.attributes = reader.attributes(element, "instance_attributes", Sets::Plain);
            node.utilization = reader.attributes(element, "utilization", Sets::Plain);
            reader.out.uuids.insert(node.name.clone(), node.uuid());
            reader.out.cib.nodes.push(node);
        }
        for (name, node) in facts.status.into_iter().flat_map(|status| &status.nodes) {
            let attributes = NodeStatus { attrs: node.attrs.clone(), ..NodeStatus::default() };
            reader.out.status.nodes.insert(name.clone(), attributes);
        }
        reader.out.coordinator = self
            .nodes
            .iter()
            .find(|node| Some(node.id) == facts.coordinator)
            .map(|node| node.name.clone());
        reader.resources(root);
        reader.remotes = reader.out.cib.remote_nodes();
        reader.note_names();
        reader.params_on_nodes(root);
        reader.constraints(root);
        let mut out = Self {
            pools: self.pools.clone(),
            volumes: self.volumes.clone(),
            fencing: self.fencing.clone(),
            ..reader.out.cib
        };
        for (id, _, set) in out.sets_mut().into_iter().filter(|set| set.1 == "params") {
            set.on_nodes = reader.out.params.remove(id).unwrap_or_default();
        }
        (out, reader.problems)
    }

    /// Returns the milliseconds until a rule on the time may give another result.
    #[must_use]
    pub fn next_change_ms(&self, facts: Facts<'_>) -> Option<u64> {
        let mut times = Vec::new();
        for term in self.rules().into_iter().flat_map(|(_, rule)| &rule.terms) {
            let Term::Date(date) = term else { continue };
            let bounds = ["start", "end"].into_iter().filter_map(|name| date.get(name));
            times.extend(bounds.filter_map(|text| {
                time::local_time_ms(text, i64::from(facts.utc_offset_s) * 1000)
            }));
            times.push(facts.now_ms.next_multiple_of(if date.get("seconds").is_some() {
                1000
            } else {
                60_000
            }));
        }
        times.into_iter().filter_map(|at| at.checked_sub(facts.now_ms)).min().map(|ms| ms + 1)
    }
}
