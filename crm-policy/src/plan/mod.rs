//! The policy engine: computes where each resource runs and the ordered actions that lead there.
//! Each phase has its own file:
//!
//! `read` (with `meta`, `history`) → `criteria` → orders known before placement (`configured`,
//! `internal`, `change`) → `assign` (with `seats`, `colocate`, `pull`, `promote`, `capacity`) →
//! actions (`probe`, `create` with `migrate`, `monitor`, `withhold`, `back_off`) → `fence`,
//! `unfence` → `order` (orders become edges) → `spread` with `collective` (needed, impossible) →
//! `notify` → `graph` (with `params`), `summary`.
//!
//! The planner can also predict what Pacemaker would decide. It differs from our own plans in:
//! - the rules in `rules`, with `instance_scores`, `change`, `probe_order`, `exact_summary` and
//!   `old_rules`, which implement one of them each;
//! - the histories that its nodes recorded: `records`, `replay`, `onfail`, `moved`, `instances`;
//! - `fence` and `unfence` as part of a plan;
//! - the state of remote and guest nodes and the order of their actions: `distant`, where our own
//!   plans have `linked` and `reach`. Both use `implicit`, `remote`, `bundled` and `bundle_order`.

mod actions;
mod assign;
mod back_off;
mod bundle_order;
mod bundled;
mod capacity;
mod cause;
mod change;
mod collective;
mod colocate;
mod configured;
mod create;
mod criteria;
mod depth;
mod distant;
mod exact_summary;
mod fence;
mod graph;
mod health;
mod history;
mod implicit;
mod instance_scores;
mod instances;
mod internal;
mod linked;
mod md5;
mod meta;
mod migrate;
mod model;
mod monitor;
mod moved;
mod moves;
mod notify;
mod notify_env;
mod observed;
mod old_rules;
mod onfail;
mod order;
mod params;
mod picture;
mod probe;
mod probe_order;
mod promote;
mod pull;
mod reach;
mod read;
mod records;
mod remote;
mod replay;
mod rules;
mod scores;
mod seats;
mod spread;
mod summary;
mod ticket;
mod types;
mod unfence;
mod voice;
mod withhold;

pub use crm_core::digest::digest;
pub use crm_core::plan::{
    Action, ActionId, ActionKind, ClusterOp, Instance, OpSpec, Placement, Plan, Reason, Rules,
    Situation, WithoutQuorum,
};
pub use crm_core::status::NodeView;
pub use picture::{Made, NodePicture, NodePlace, Picture, RscPicture, picture};
pub use records::digest_of;
pub use rules::{Rule, RuleSet};
pub use types::{Causes, Explained, Input, Recorded, ScorePhase, ScoreRow};

use crm_core::cib::Cib;
use crm_core::status::Status;
use model::{Kind, Model};

#[cfg(test)]
mod tests;

/// Makes the plan that leads from the observed state to the configured one. The same input gives
/// the same plan.
#[must_use]
pub fn plan(input: &Input<'_>) -> Plan {
    let input = &Input { cib: &input.evaluated(), ..*input };
    depth::roomy(input, || {
        let implicit = implicit::Implicit::of(input);
        make(input, read::read(input, &implicit)).plan
    })
}

/// Makes the plan of a controller in the given situation.
#[must_use]
pub fn plan_in(situation: &Situation, cib: &Cib, status: &Status, now_ms: u64) -> Plan {
    plan(&Input {
        cib,
        status: &situation.visible(status),
        nodes: &situation.nodes,
        quorate: situation.quorate,
        only: situation.only.as_deref(),
        now_ms,
        rules: situation.rules,
        recorded: None,
    })
}

/// Makes the same plan as [`plan`], with the scores behind it.
#[must_use]
pub fn explain(input: &Input<'_>) -> Explained {
    survey(input, true).1
}

/// Returns the observed state and the plan made from it, reading the histories only once. With
/// `scores` the plan is as in [`explain`], else as in [`plan`].
#[must_use]
pub fn survey(input: &Input<'_>, scores: bool) -> (Picture, Explained) {
    let input = &Input { cib: &input.evaluated(), ..*input };
    depth::roomy(input, || {
        let implicit = implicit::Implicit::of(input);
        let mut model = read::read(input, &implicit);
        let picture = picture::of(&model);
        model.trace = scores.then(Vec::new);
        (picture, make(input, model))
    })
}

fn make(input: &Input<'_>, mut model: Model<'_>) -> Explained {
    ticket::apply(&mut model);
    criteria::apply(&mut model);
    back_off::keep_places(&mut model, input.now_ms);
    let mut table = actions::Table::new(&model);
    configured::note(&model, &mut table);
    internal::note(&model, &mut table);
    monitor::running(&mut model, &mut table);
    change::apply(&mut model, &mut table, input.now_ms);
    model.assign_all();
    let ours = input.recorded.is_none();
    if ours {
        reach::recover_guests(&mut model);
    } else {
        model.lost_remotes();
    }
    probe::schedule(&mut model, &mut table);
    create::apply(&mut model, &mut table);
    if ours {
        back_off::delay_starts(&mut model, &mut table, input);
        reach::order(&model, &mut table);
    } else {
        distant::order(&mut model, &mut table);
    }
    fence::schedule(&mut model, &mut table);
    order::expand(&mut model, &mut table);
    spread::block(&mut model, &mut table);
    if model.follows(Rule::ProbesDelayStarts) {
        probe_order::before_restarts(&model, &mut table);
    }
    spread::settle(&mut model, &mut table);
    graph::break_exchanges(&model, &mut table);
    let summary = summary::lines(&model, &table);
    let causes = cause::all(&model, &table);
    notify::tell(&mut model, &mut table);
    graph::merge(&mut table);
    let vacated = reach::give_up(&mut model, &table);
    let later = reach::postponed(&mut model, &table);
    let actions = graph::emit(&mut model, &table, input.only, later);
    let placements = placements(&model);
    let fences = model.fences.into_iter().map(|(n, why)| (n.to_owned(), why)).collect();
    let mut reasons = model.reasons;
    reasons.sort_by(|a, b| key(a).cmp(&key(b)));
    reasons.dedup();
    let scores = model.trace.unwrap_or_default();
    Explained {
        plan: Plan { actions, placements, reasons, summary, fences, vacated },
        scores,
        causes,
    }
}

fn key(reason: &Reason) -> (&str, Option<&str>, &str, &str) {
    (&reason.resource, reason.node.as_deref(), &reason.code, &reason.text)
}

fn placements(model: &Model<'_>) -> Vec<Placement> {
    let name = |n: usize| model.nodes[n].name.to_owned();
    let primitives = model.rscs.iter().filter(|r| matches!(r.kind, Kind::Primitive));
    primitives
        .map(|r| Placement {
            instance: Instance { resource: r.id.to_owned(), number: r.number },
            now: r.active.iter().map(|a| (name(a.node), a.role)).collect(),
            node: r.assigned.map(name),
            role: r.next_role,
        })
        .collect()
}
