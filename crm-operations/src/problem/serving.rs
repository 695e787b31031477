//! Says where each service serves, and since when. A service is a top-level resource.

use super::{Code, Problem, Subject};
use crate::status::picture::{Picture, Prim, Tree};
use crm_core::cib::{Role, volume_of};
use crm_core::status::OpResult;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// A service that is meant to run.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Serving {
    /// All its parts are known to serve.
    pub(crate) up: bool,
    /// The nodes on which parts of it serve. Of a promotable one: those that are promoted.
    pub(crate) nodes: Vec<String>,
    /// When the last of its parts began to serve; 0 if no start is on record.
    pub(crate) started_ms: u64,
    /// When each stop or demotion of its parts began that is on record.
    #[serde(skip)]
    pub(crate) stops_ms: Vec<u64>,
}

/// Returns whether a problem means that a resource does not serve.
pub(crate) const fn is_down(code: Code) -> bool {
    matches!(code, Code::ResourceStopped | Code::ResourceUnknown | Code::ResourceUnpromoted)
}

/// Returns the volume that a primitive manages.
pub(crate) fn managed<'p>(prim: &'p Prim<'_>) -> Option<&'p str> {
    volume_of(&prim.primitive.agent.to_string(), |name| prim.primitive.params.get(name))
}

/// Returns the nodes on which a part of a service serves its clients.
pub(crate) fn places<'p>(top: &Tree<'_>, prim: &'p Prim<'_>) -> impl Iterator<Item = &'p String> {
    let promotable = matches!(top, Tree::Clone(row) if row.clone.promotable());
    let serving = prim.serving().filter(move |(_, role)| !promotable || *role == Role::Promoted);
    serving.map(|(node, _)| node)
}

/// Returns the primitives that do not serve although they should.
pub(crate) fn down(problems: &[Problem]) -> BTreeSet<&str> {
    let ids = problems.iter().filter_map(|problem| match &problem.subject {
        Subject::Resource(id) if is_down(problem.code) => Some(id.as_str()),
        _ => None,
    });
    ids.collect()
}

/// Returns the services by id. Fence devices, and what is stopped on purpose, are left out.
pub(crate) fn all(picture: &Picture<'_>, problems: &[Problem]) -> BTreeMap<String, Serving> {
    let (down, nodes) = (down(problems), &picture.reply.state.status.nodes);
    let last = |node: &str, prim: &Prim<'_>| -> Option<&OpResult> {
        nodes.get(node)?.resources.get(&prim.primitive.id)?.last.as_ref()
    };
    let mut out = BTreeMap::new();
    for top in &picture.resources {
        let meant = |prim: &&Prim<'_>| {
            prim.primitive.agent.class != "stonith" && !prim.flags.disabled && !prim.orphaned
        };
        for prim in top.prims().filter(meant) {
            let new = || Serving { up: true, ..Serving::default() };
            let service = out.entry(top.id().to_owned()).or_insert_with(new);
            service.up &= !down.contains(prim.primitive.id.as_str());
            service.nodes.extend(places(top, prim).cloned());
            let began = |node: &String| {
                let start = |r: &&OpResult| matches!(r.op.as_str(), "start" | "promote");
                last(node, prim).filter(start).map_or(0, |result| result.when_ms)
            };
            // One instance of a clone is enough.
            let first = places(top, prim).map(began).min().unwrap_or(0);
            service.started_ms = service.started_ms.max(first);
            let results = nodes.keys().filter_map(|node| last(node, prim));
            let stops = results.filter(|result| matches!(result.op.as_str(), "stop" | "demote"));
            service.stops_ms.extend(stops.map(|r| r.when_ms.saturating_sub(r.exec_ms)));
        }
    }
    for service in out.values_mut() {
        service.nodes.sort();
        service.nodes.dedup();
    }
    out
}

/// Returns what each primitive belongs to: `volume:NAME` if it manages one, else `service:ID`.
pub(crate) fn topics<'p>(picture: &'p Picture<'_>) -> BTreeMap<&'p str, String> {
    let of = |top: &'p Tree<'_>| {
        top.prims().map(move |prim| {
            let volume = managed(prim).map(|name| format!("volume:{name}"));
            (prim.primitive.id.as_str(), volume.unwrap_or_else(|| format!("service:{}", top.id())))
        })
    };
    picture.resources.iter().flat_map(of).collect()
}
