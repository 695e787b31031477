//! Primitives: resources that are run by one agent, with their operations.

use super::nv::{Block, NvSet};
use super::value::{parse_duration_ms, unused};
use crate::known::OP_ATTRIBUTES;
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::fmt;

/// Highest number of instances of one clone. Each instance is planned separately, so a larger
/// number is taken for a mistake.
pub const INSTANCES_MAX: u32 = 1_000;

/// `class:provider:type` of an agent, e.g. `ocf:heartbeat:Filesystem`, `systemd:nginx`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
pub struct AgentName {
    /// `ocf`, `systemd`, `stonith`, `lsb`, `service`.
    pub class: String,
    /// Provider; only `ocf` has one.
    pub provider: Option<String>,
    /// Type.
    pub kind: String,
}

impl fmt::Display for AgentName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.provider {
            Some(provider) => write!(f, "{}:{provider}:{}", self.class, self.kind),
            None => write!(f, "{}:{}", self.class, self.kind),
        }
    }
}

/// A configured operation of a primitive.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Op {
    /// `monitor`, `start`, `stop`, `promote`, `demote`, ...
    pub name: String,
    /// All attributes as written (`interval`, `timeout`, `role`, `on-fail`, ...), in order.
    pub attrs: NvSet,
    /// `op_params`, unless they are plain pairs: those are in `attrs`.
    #[serde(default, skip_serializing_if = "unused")]
    pub params: NvSet,
    /// `op_meta`.
    #[serde(default, skip_serializing_if = "unused")]
    pub meta: NvSet,
}

impl Op {
    /// Makes an operation from its parts as written. Without an interval it runs on demand.
    #[must_use]
    pub fn written(name: &str, attrs: NvSet, mut params: Vec<Block>, meta: Vec<Block>) -> Self {
        let (own, others): (Vec<_>, Vec<_>) =
            attrs.pairs.into_iter().partition(|nv| OP_ATTRIBUTES.contains(&nv.name.as_str()));
        if !others.is_empty() {
            let pairs = others.into_iter().map(Into::into).collect();
            params.insert(0, Block { pairs, ..Block::default() });
        }
        let (mut attrs, mut params) = (NvSet::from_iter(own), NvSet::of_blocks(params));
        if params.written.is_none() && params.id.is_none() {
            attrs.fill(std::mem::take(&mut params.pairs));
        }
        if attrs.get("interval").is_none() {
            attrs.set("interval", "0");
        }
        attrs.pairs.sort_by_key(|nv| !OP_ATTRIBUTES.contains(&nv.name.as_str()));
        Self { name: name.to_owned(), attrs, params, meta: NvSet::of_blocks(meta) }
    }

    /// Returns its own attributes, and the parameters for the agent.
    #[must_use]
    pub fn parts(&self) -> (Cow<'_, NvSet>, Cow<'_, NvSet>) {
        if self.attrs.pairs.iter().all(|nv| OP_ATTRIBUTES.contains(&nv.name.as_str())) {
            return (Cow::Borrowed(&self.attrs), Cow::Borrowed(&self.params));
        }
        let (mut own, mut params) = (NvSet::default(), self.params.clone());
        for nv in self.attrs.pairs.iter().cloned() {
            if OP_ATTRIBUTES.contains(&nv.name.as_str()) { own.put(nv) } else { params.put(nv) }
        }
        (Cow::Owned(own), Cow::Owned(params))
    }

    /// Returns the interval in milliseconds; 0 for one-shot operations and unreadable values.
    #[must_use]
    pub fn interval_ms(&self) -> u64 {
        self.attrs.get("interval").and_then(parse_duration_ms).unwrap_or(0)
    }

    /// Returns the timeout in milliseconds, when one is configured and readable.
    #[must_use]
    pub fn timeout_ms(&self) -> Option<u64> {
        self.attrs.get("timeout").and_then(parse_duration_ms)
    }
}

/// A resource that is run by one agent.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Primitive {
    /// Id.
    pub id: String,
    /// Agent.
    pub agent: AgentName,
    /// Free text.
    pub description: Option<String>,
    /// Instance attributes.
    pub params: NvSet,
    /// Meta attributes.
    pub meta: NvSet,
    /// Utilization.
    pub utilization: NvSet,
    /// Operations in document order.
    pub ops: Vec<Op>,
    /// Order in which the sections were written, so that they are shown in the same order; empty =
    /// [`Section::USUAL`].
    pub layout: Vec<Section>,
    /// What it shares with other primitives.
    #[serde(default, skip_serializing_if = "unused")]
    pub shared: Box<Shared>,
}

/// What a primitive shares with others, beside attribute sets.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Shared {
    /// The id of its template.
    pub template: Option<String>,
    /// The id by which others refer to its operations.
    pub ops_id: Option<String>,
    /// The id of operations that it has in addition to its own.
    pub ops_reference: Option<String>,
}

/// A section of a primitive's definition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Section {
    /// `params`
    Params,
    /// `meta`
    Meta,
    /// `utilization`
    Utilization,
    /// `op`
    Operations,
}

impl Section {
    /// The usual order.
    pub const USUAL: [Self; 4] = [Self::Params, Self::Meta, Self::Utilization, Self::Operations];

    /// Returns its keyword.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Params => "params",
            Self::Meta => "meta",
            Self::Utilization => "utilization",
            Self::Operations => "operations",
        }
    }
}

impl Primitive {
    /// Returns the attribute set of a section. Operations are none.
    #[must_use]
    pub const fn set_of(&self, section: Section) -> Option<&NvSet> {
        match section {
            Section::Params => Some(&self.params),
            Section::Meta => Some(&self.meta),
            Section::Utilization => Some(&self.utilization),
            Section::Operations => None,
        }
    }

    /// Returns all sections in the order in which they are shown.
    #[must_use]
    pub fn sections(&self) -> Vec<Section> {
        let mut out = self.layout.clone();
        out.extend(Section::USUAL.into_iter().filter(|s| !self.layout.contains(s)));
        out
    }

    /// Records the order in which the sections were written, unless it is the usual one.
    pub fn set_layout(&mut self, written: &[Section]) {
        let mut layout: Vec<Section> = Vec::new();
        for section in written {
            if !layout.contains(section) {
                layout.push(*section);
            }
        }
        let usual = Section::USUAL.into_iter().filter(|s| layout.contains(s));
        self.layout = if usual.eq(layout.iter().copied()) { Vec::new() } else { layout };
    }
}
