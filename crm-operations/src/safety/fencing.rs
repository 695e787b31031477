//! Finds out whether the others could fence a node.

use super::{Lack, Reason};
use crate::status::picture::{Picture, Tree};
use crm_core::fencing::{Answers, Config, Finding, LevelCoverage, Reached};
use std::collections::{BTreeMap, BTreeSet};

/// The attribute of a node whose watchdog the others may rely on, with its time in milliseconds.
const WATCHDOG: &str = "#watchdog";

/// Returns why a member could not be fenced, if it would have to be. A device that has to be asked
/// for its nodes is taken to reach it.
pub(super) fn lack(picture: &Picture<'_>, node: &str) -> Option<Reason> {
    let state = &picture.reply.state;
    if !state.cib.fencing_enabled() || state.is_witness(node) {
        return None;
    }
    let promise = state.status.nodes.get(node).and_then(|status| status.attrs.get(WATCHDOG));
    let watchdog_ms = promise.and_then(|ms| ms.parse::<u64>().ok());
    let armed: BTreeSet<String> = watchdog_ms.iter().map(|_| node.to_owned()).collect();
    let config = Config::read(&state.cib, &BTreeMap::new(), watchdog_ms.unwrap_or(0));
    let coverage = config.coverage(&Answers::default(), &armed, picture.reply.now_ms);
    let prims = picture.resources.iter().flat_map(Tree::prims);
    let failed = prims.filter(|p| !p.failed.is_empty() && p.serving().next().is_none());
    let failed: BTreeSet<&str> = failed.map(|prim| prim.primitive.id.as_str()).collect();
    let barred = |device: &String| {
        let finding = Finding::OnlyItself { device: device.clone(), node: node.to_owned() };
        coverage.findings.contains(&finding)
    };
    let works = |level: &LevelCoverage| {
        level.devices.iter().all(|(id, reached)| {
            !matches!(reached, Reached::No(_)) && !failed.contains(id.as_str()) && !barred(id)
        })
    };
    let levels = &coverage.nodes.iter().find(|covered| covered.node == node)?.levels;
    let text = format!("no working device can fence {node} (see `crm fence status`)");
    (!levels.iter().any(works)).then_some(Reason { code: Lack::Fencing, text })
}
