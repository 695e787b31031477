//! A resource that keeps failing on a node is stopped at once, but pauses before each new start
//! there. Its history says for how long (`ResourceHistory::pause_left_ms`).

use crate::plan::Input;
use crate::plan::model::{Kind, Model, NodeIx, RscIx};
use crate::plan::table::actions::{Flag, Table, Task, needed};
use crm_core::cib::Score;
use crm_core::status::{PAUSE_MAX_MS, ResourceHistory};

/// How long after its last failure a stopped resource keeps its place, in milliseconds. It has to
/// outlast the pause, for the plan that starts the resource.
const PLACE_MS: u64 = 2 * PAUSE_MAX_MS;

/// Returns the history of a primitive that keeps failing on this node. Connections to remote nodes
/// are left out: they have `reconnect_interval`, and a delay could get their node fenced.
fn failing<'a>(model: &Model<'a>, r: RscIx, node: NodeIx) -> Option<&'a ResourceHistory> {
    let rsc = &model.rscs[r];
    if !matches!(rsc.kind, Kind::Primitive) || rsc.connection_of.is_some() {
        return None;
    }
    model.history(r, node).filter(|history| history.relapses.is_some())
}

/// Returns the nodes on which some resource keeps failing. Usually there are none.
fn troubled(model: &Model<'_>) -> Vec<NodeIx> {
    let has_relapses = |node: &NodeIx| {
        let status = model.status.nodes.get(model.nodes[*node].name);
        status.is_some_and(|status| status.resources.values().any(|h| h.relapses.is_some()))
    };
    (0..model.nodes.len()).filter(has_relapses).collect()
}

/// Returns when and where the container of a guest node was stopped after a failure of itself or of
/// its connection. Its start is left to a later plan.
fn guest_stopped(model: &Model<'_>, r: RscIx) -> Option<(u64, NodeIx)> {
    let link = model.remote_nodes.iter().find(|link| link.container == Some(r))?;
    let stops = (0..model.nodes.len()).filter_map(|n| {
        let failed = |r: RscIx| model.history(r, n).is_some_and(|h| h.last_failure.is_some());
        let stop = model.history(r, n)?.last.as_ref().filter(|last| last.op == "stop")?;
        (failed(r) || failed(link.connection)).then_some((stop.when_ms, n))
    });
    stops.max()
}

/// Lets a resource keep its stickiness while it is stopped in a recovery. Only
/// `migration-threshold` decides when failures move it.
pub(crate) fn keep_places(model: &mut Model<'_>, now_ms: u64) {
    let nodes = troubled(model);
    for r in 0..model.rscs.len() {
        let cloned = model.rscs[model.top(r)].clone_info().is_some();
        if cloned || !model.rscs[r].active.is_empty() {
            continue;
        }
        let failed =
            nodes.iter().filter_map(|n| Some((failing(model, r, *n)?.last_failure_ms, *n)));
        let last = failed.chain(guest_stopped(model, r)).max();
        let Some((_, node)) = last.filter(|(at, _)| now_ms.abs_diff(*at) < PLACE_MS) else {
            continue;
        };
        let rsc = &mut model.rscs[r];
        let score = rsc.meta.stickiness.max(Score::new(1));
        rsc.scores[node] = rsc.scores[node].plus(score);
        let text = "it is recovered where it has failed".to_owned();
        model.because(r, Some(node), "stickiness", text).scored(score);
    }
}

/// Makes the starts and promotions impossible whose pause is not over.
pub(crate) fn delay_starts(model: &mut Model<'_>, table: &mut Table, input: &Input<'_>) {
    let nodes = troubled(model);
    for r in 0..model.rscs.len() {
        let Some(node) = model.rscs[r].assigned.filter(|n| nodes.contains(n)) else { continue };
        let Some(history) = failing(model, r, node) else { continue };
        let Some(left_ms) = history.pause_left_ms(input.now_ms) else { continue };
        let rising = [needed(table, r, Task::Start), needed(table, r, Task::Promote)].concat();
        if rising.is_empty() {
            continue;
        }
        for act in rising {
            table.clear(act, Flag::RUNNABLE);
        }
        let text = format!(
            "waits until {} ({} s from now), because it has failed {} times in a row on {}",
            time_of_day(input.now_ms.saturating_add(left_ms), input.rules.utc_offset_s),
            left_ms.div_ceil(1_000),
            history.relapses.map_or(1, |relapses| relapses.get().saturating_add(1)),
            model.nodes[node].name
        );
        model.because(r, Some(node), "back-off", text);
    }
}

fn time_of_day(wall_ms: u64, utc_offset_s: i32) -> String {
    let seconds = wall_ms.div_ceil(1_000).saturating_add_signed(utc_offset_s.into()) % 86_400;
    format!("{:02}:{:02}:{:02}", seconds / 3_600, seconds / 60 % 60, seconds % 60)
}
