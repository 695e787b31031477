//! Makes one plan and executes it.

use super::input::Ask;
use super::world::{Outcome, World};
use crate::plan::{Explained, Picture, Plan, ScoreRow, picture, survey};
use crm_core::xml::Document;

/// The result of a simulation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Run {
    /// The observed state.
    pub before: Picture,
    /// The plan.
    pub plan: Plan,
    /// The scores behind the plan, if requested.
    pub scores: Vec<ScoreRow>,
    /// Causes of the actions that follow from others.
    pub causes: crate::plan::Causes,
    /// The end of the transition, unless only the plan was requested.
    pub end: Option<End>,
}

/// The end of a transition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct End {
    /// Indices of the plan's actions in the order in which they were executed.
    pub executed: Vec<usize>,
    /// The state that would be observed then.
    pub after: Picture,
    /// The resulting document.
    pub document: Document,
}

/// Makes a plan and executes it; `outcomes` are the results that differ from the expected ones.
#[must_use]
pub fn run(document: &Document, outcomes: &[Outcome]) -> Run {
    run_as(document, Ask::default(), outcomes)
}

/// Does the same as [`run`] with options.
#[must_use]
pub fn run_as(document: &Document, ask: Ask, outcomes: &[Outcome]) -> Run {
    let input = ask.input(document);
    let (before, Explained { plan, scores, causes }) = survey(&input, ask.scores);
    let end = (!ask.plan_only).then(|| execute(document, ask, &plan, outcomes));
    Run { before, plan, scores, causes, end }
}

fn execute(document: &Document, ask: Ask, plan: &Plan, outcomes: &[Outcome]) -> End {
    let mut world = World::new(document.clone(), ask.policy);
    let executed = world.carry_out(plan, outcomes);
    let after = picture(&ask.input(&world.document));
    End { executed, after, document: world.document }
}
