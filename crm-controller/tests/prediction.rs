//! `crm plan`, `diff`, `simulate`, `why` and `audit` predict what the daemon does, because they use
//! the same planner with the daemon's input.

mod stage;

use crm_policy::simulate::{Ask, Policy, live, run_as};
use proptest::prelude::*;
use stage::Actor;

const TEXT: &str = "primitive a ocf:heartbeat:Dummy op monitor interval=10s\n\
    primitive b ocf:heartbeat:Dummy\nprimitive c ocf:heartbeat:Dummy\nclone cs c\n\
    primitive fence stonith:fence_dummy\ncolocation near 100: a b\n";

/// An event for alpha or its cluster.
#[derive(Debug, Clone)]
enum Step {
    /// Whether beta and gamma are heard.
    Hears(bool, bool),
    Leads(bool),
    Disarmed,
    Armed,
    Edited(&'static str, &'static str),
    Passes,
}

fn step() -> impl Strategy<Value = Step> {
    let edit = proptest::sample::select(vec![
        ("no-quorum-policy", "ignore"),
        ("no-quorum-policy", "freeze"),
        ("stonith-enabled", "false"),
        ("stonith-enabled", "true"),
        ("maintenance-mode", "true"),
        ("maintenance-mode", "false"),
    ]);
    prop_oneof![
        any::<(bool, bool)>().prop_map(|(beta, gamma)| Step::Hears(beta, gamma)),
        any::<bool>().prop_map(Step::Leads),
        Just(Step::Disarmed),
        Just(Step::Armed),
        edit.prop_map(|(name, value)| Step::Edited(name, value)),
        Just(Step::Passes),
    ]
}

fn play(nodes: &[&str], steps: &[Step]) -> Result<usize, TestCaseError> {
    let state = stage::cluster(nodes, TEXT).map_err(TestCaseError::fail)?;
    let mut alpha = Actor::new("alpha", state, &[]);
    let mut planned = 0;
    for step in steps {
        match step {
            Step::Hears(beta, gamma) => alpha.hears(&[("beta", *beta), ("gamma", *gamma)]),
            Step::Leads(quorate) => alpha.leads(*quorate, nodes),
            Step::Disarmed => alpha.disarm(true),
            Step::Armed => alpha.disarm(false),
            Step::Edited(name, value) => alpha.configure(name, value),
            Step::Passes => alpha.passes(2_000),
        }
        let controller = &alpha.controller;
        let (state, situation) = (controller.view(), controller.situation());
        let document = live(&state.cib, &state.status, situation, alpha.now());
        let ask = Ask { policy: Policy::Crm, plan_only: true, ..Ask::default() };
        let plan = controller.plan_now();
        planned += plan.summary.len();
        prop_assert_eq!(run_as(&document, ask, &[]).plan.summary, plan.summary, "{:?}", step);
    }
    Ok(planned)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 96, ..ProptestConfig::default() })]

    #[test]
    fn the_command_line_predicts_the_next_plan(
        three: bool,
        steps in proptest::collection::vec(step(), 1..12),
    ) {
        let nodes: &[&str] = if three { &["alpha", "beta", "gamma"] } else { &["alpha", "beta"] };
        play(nodes, &steps)?;
    }
}

/// Checks that the property above has plans to compare.
#[test]
fn there_are_plans_to_predict() {
    let steps = [Step::Hears(true, true), Step::Leads(true), Step::Hears(false, true)];
    assert!(play(&["alpha", "beta", "gamma"], &steps).unwrap() > 0);
}

/// Operators see the configuration as they wrote it, and may write it back.
#[test]
fn what_the_controller_decides_does_not_show_in_the_configuration() {
    let nodes = ["alpha", "beta", "gamma"];
    let text = format!("{TEXT}property no-quorum-policy=ignore\n");
    let state = stage::cluster(&nodes, &text).unwrap();
    let written = std::sync::Arc::clone(&state.cib);
    let mut alpha = Actor::new("alpha", state, &[]);
    alpha.leads(true, &nodes);
    alpha.disarm(true);
    assert_eq!(alpha.controller.situation().rules.maintenance, Some(true));
    assert_eq!(alpha.controller.view().cib, written);
    assert!(alpha.controller.plan_now().summary.is_empty());
}
