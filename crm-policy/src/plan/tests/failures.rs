//! Failed operations: recovery on the same node, moves to another node, and blocking.

use super::world::{World, assert_order, dummy, group, names, nv, prim, seed};
use crm_core::cib::{Cib, Resource};
use crm_core::status::rc;

fn two(resources: Vec<Resource>) -> World {
    let mut cib = Cib { properties: nv(&[("stonith-enabled", "false")]), ..Cib::default() };
    cib.resources = resources;
    World::new(&["alpha", "delta"], cib)
}

#[test]
fn dead_service_is_recovered_in_place_with_what_stands_on_it() {
    let mut world = World::new(&["alpha", "delta"], seed(true));
    world.settle();
    world.report("alpha", "nfs", rc::OK, rc::NOT_RUNNING);
    let plan = world.plan();
    assert!(plan.summary.contains(&"* Recover nfs ( alpha )".to_owned()), "{:?}", plan.summary);
    assert!(plan.summary.contains(&"* Restart vip ( alpha )".to_owned()), "{:?}", plan.summary);
    let log = world.execute(&plan);
    assert_eq!(log, ["stop vip alpha", "stop nfs alpha", "start nfs alpha", "start vip alpha"]);
    assert!(world.plan().is_empty(), "{:#?}", world.plan());
}

#[test]
fn failed_promoted_instance_goes_down_and_up_again() {
    let mut cib = seed(true);
    if let Resource::Clone(c) = &mut cib.resources[1]
        && let Resource::Primitive(p) = c.child.as_mut()
    {
        p.ops.push(crm_core::cib::Op {
            name: "monitor".into(),
            attrs: nv(&[("interval", "7s"), ("role", "Master")]),
            ..crm_core::cib::Op::default()
        });
    }
    let mut world = World::new(&["alpha", "delta"], cib);
    world.settle();
    world.report("alpha", "drbd_nfs", rc::RUNNING_PROMOTED, rc::FAILED_PROMOTED);
    let log = world.settle();
    assert_order(
        &log,
        &[
            "stop vip alpha",
            "stop fs_nfs alpha",
            "demote drbd_nfs alpha",
            "stop drbd_nfs alpha",
            "start drbd_nfs alpha",
        ],
    );
    let everything = names(&["drbd_nfs!", "fs_nfs", "nfs", "vip"]);
    assert!(world.running("alpha") == everything || world.running("delta") == everything);
}

#[test]
fn migration_threshold_moves_the_group_away() {
    let mut cib = seed(true);
    cib.rsc_defaults = nv(&[("migration-threshold", "2"), ("resource-stickiness", "200")]);
    let mut world = World::new(&["alpha", "delta"], cib);
    world.settle();
    world.report("alpha", "nfs", rc::OK, rc::NOT_RUNNING);
    world.settle();
    assert!(world.running("alpha").contains("nfs"));
    world.report("alpha", "nfs", rc::OK, rc::NOT_RUNNING);
    let plan = world.plan();
    assert!(plan.reasons.iter().any(|r| r.code == "migration-threshold" && r.resource == "nfs"));
    world.settle();
    assert_eq!(world.running("delta"), names(&["drbd_nfs!", "fs_nfs", "nfs", "vip"]));
    assert_eq!(world.running("alpha"), names(&["drbd_nfs"]));
}

#[test]
fn failures_expire_after_failure_timeout() {
    let mut world = two(vec![dummy("a")]);
    world.cib.rsc_defaults = nv(&[("migration-threshold", "1"), ("failure-timeout", "60s")]);
    world.settle();
    world.report("alpha", "a", rc::OK, rc::ERR_GENERIC);
    world.settle();
    assert_eq!(world.running("delta"), names(&["a"]));
    world.set_standby("delta", true);
    world.settle();
    assert_eq!(world.running("alpha"), names(&[]));
    world.now_ms += 61_000;
    world.settle();
    assert_eq!(world.running("alpha"), names(&["a"]));
}

#[test]
fn failed_start_goes_to_the_other_node() {
    let mut world = two(vec![dummy("a")]);
    world.broken.insert(("alpha".into(), "a".into(), "start".into()), rc::ERR_GENERIC);
    let log = world.settle();
    assert_eq!(log, ["start a alpha", "stop a alpha", "start a delta"]);
    let plan = world.plan();
    assert!(plan.reasons.iter().any(|r| r.code == "failed" && r.node.as_deref() == Some("alpha")));
}

#[test]
fn failed_stop_without_fencing_blocks_and_says_so() {
    let members = vec![prim("a", &[], &[]), prim("b", &[], &[])];
    let mut world = two(vec![group("g", members)]);
    world.settle();
    world.broken.insert(("alpha".into(), "b".into(), "stop".into()), rc::ERR_GENERIC);
    world.set_standby("alpha", true);
    let log = world.settle();
    assert_eq!(log, ["stop b alpha"], "a stays up under b");
    let plan = world.plan();
    assert!(
        plan.reasons.iter().any(|r| r.code == "blocked" && r.resource == "b"),
        "{:?}",
        plan.reasons
    );
    assert_eq!(world.running("delta"), names(&[]));
}

#[test]
fn failed_demote_ends_in_a_stop_and_the_other_takes_over() {
    let mut world = World::new(&["alpha", "delta"], seed(true));
    world.settle();
    world.broken.insert(("alpha".into(), "drbd_nfs".into(), "demote".into()), rc::ERR_GENERIC);
    world.set_standby("alpha", true);
    let log = world.settle();
    assert_order(
        &log,
        &[
            "stop fs_nfs alpha",
            "demote drbd_nfs alpha",
            "stop drbd_nfs alpha",
            "promote drbd_nfs delta",
        ],
    );
    assert_eq!(world.running("delta"), names(&["drbd_nfs!", "fs_nfs", "nfs", "vip"]));
}

#[test]
fn on_fail_is_honoured() {
    for (word, expected) in [("ignore", vec![]), ("block", vec![]), ("stop", vec!["stop a alpha"])]
    {
        let ops: &[(&str, &[(&str, &str)])] =
            &[("monitor", &[("interval", "5s"), ("on-fail", word)])];
        let mut world = two(vec![Resource::Primitive(prim("a", &[], ops))]);
        world.settle();
        world.report("alpha", "a", rc::OK, rc::ERR_GENERIC);
        let plan = world.plan();
        assert_eq!(world.execute(&plan), expected, "{word}");
    }
    let ops: &[(&str, &[(&str, &str)])] =
        &[("monitor", &[("interval", "5s"), ("on-fail", "standby")])];
    let mut world = two(vec![Resource::Primitive(prim("a", &[], ops))]);
    world.settle();
    world.report("alpha", "a", rc::OK, rc::ERR_GENERIC);
    let plan = world.plan();
    assert_eq!(world.execute(&plan), ["stop a alpha", "start a delta"]);
    assert!(plan.reasons.iter().any(|r| r.code == "standby"));
}

#[test]
fn changed_parameters_restart_the_resource_and_its_dependents() {
    let members = vec![prim("a", &[("x", "1")], &[]), prim("b", &[], &[])];
    let mut world = two(vec![group("g", members)]);
    world.settle();
    if let Resource::Group(g) = &mut world.cib.resources[0] {
        g.members[0].params.set("x", "2");
    }
    let log = world.settle();
    assert_eq!(log, ["stop b alpha", "stop a alpha", "start a alpha", "start b alpha"]);
}

#[test]
fn resource_found_active_twice_is_stopped_twice_and_started_once() {
    let mut world = two(vec![dummy("a")]);
    let plan = world.plan();
    world.execute(&plan);
    let alpha = world.status.nodes["alpha"].resources["a"].clone();
    let delta = world.status.nodes.get_mut("delta").unwrap();
    delta.resources.insert("a".into(), alpha);
    let plan = world.plan();
    let log = world.execute(&plan);
    assert_eq!(log.iter().filter(|l| l.starts_with("stop")).count(), 2, "{log:?}");
    assert_eq!(log.iter().filter(|l| l.starts_with("start")).count(), 1, "{log:?}");
}

#[test]
fn missing_agent_bans_the_node_without_a_stop() {
    let mut world = two(vec![dummy("a")]);
    world.broken.insert(("alpha".into(), "a".into(), "monitor".into()), rc::ERR_INSTALLED);
    let log = world.settle();
    assert_eq!(log, ["start a delta"]);
}

#[test]
fn only_a_probe_that_rules_the_resource_out_counts_as_stopped() {
    for code in rc::ERR_ARGS..=rc::ERR_CONFIGURED {
        let mut world = two(vec![dummy("d")]);
        world.broken.insert(("alpha".into(), "d".into(), "monitor".into()), code);
        let log = world.settle();
        let stopped = log.first().is_some_and(|line| line == "stop d alpha");
        assert_eq!(stopped, !matches!(code, rc::ERR_ARGS | rc::ERR_INSTALLED), "{code}: {log:?}");
        assert_eq!(world.running("delta"), names(&["d"]), "{code}: {log:?}");
    }
}

/// Lets `id` fail on `node`, and returns what is done at once.
fn crash(world: &mut World, node: &str, id: &str) -> Vec<String> {
    world.report(node, id, rc::OK, rc::NOT_RUNNING);
    world.settle()
}

#[test]
fn a_resource_that_keeps_failing_pauses_and_keeps_its_place() {
    let mut world = two(vec![dummy("a"), dummy("b")]);
    world.settle();
    world.cib.resources.remove(0);
    world.status.nodes.values_mut().for_each(|status| drop(status.resources.remove("a")));
    world.cib.rsc_defaults = nv(&[("resource-stickiness", "1")]);
    assert_eq!(crash(&mut world, "delta", "b"), ["stop b delta", "start b delta"]);
    for (pause_ms, words) in [
        (
            1_000,
            "waits until 00:16:41 (1 s from now), because it has failed 2 times in a row on delta",
        ),
        (
            2_000,
            "waits until 00:16:43 (2 s from now), because it has failed 3 times in a row on delta",
        ),
    ] {
        assert_eq!(crash(&mut world, "delta", "b"), ["stop b delta"]);
        let reasons = world.plan().reasons;
        assert!(reasons.iter().any(|r| r.code == "back-off" && r.text == words), "{reasons:?}");
        world.now_ms += pause_ms - 1;
        assert_eq!(world.settle(), [""; 0]);
        world.now_ms += 1;
        assert_eq!(world.settle(), ["start b delta"]);
    }
    // It has run for long enough to count as recovered.
    world.now_ms += 120_000;
    assert_eq!(crash(&mut world, "delta", "b"), ["stop b delta", "start b delta"]);
}

#[test]
fn a_pause_delays_no_start_on_another_node_and_ignores_a_wrong_clock() {
    let paused = || {
        let mut world = two(vec![dummy("a")]);
        world.settle();
        crash(&mut world, "alpha", "a");
        assert_eq!(crash(&mut world, "alpha", "a"), ["stop a alpha"]);
        world
    };
    let mut world = paused();
    world.set_standby("alpha", true);
    assert_eq!(world.settle(), ["start a delta"]);
    let mut world = paused();
    world.now_ms -= 10_000;
    assert_eq!(world.settle(), ["start a alpha"]);
}

#[test]
fn the_pause_of_one_instance_leaves_the_others_and_their_service_alone() {
    let mut world = World::new(&["alpha", "delta"], seed(true));
    world.settle();
    crash(&mut world, "delta", "drbd_nfs");
    assert_eq!(crash(&mut world, "delta", "drbd_nfs"), ["stop drbd_nfs delta"]);
    let log = crash(&mut world, "alpha", "nfs");
    assert_order(&log, &["stop nfs alpha", "start nfs alpha", "start vip alpha"]);
    assert_eq!(crash(&mut world, "alpha", "nfs"), ["stop vip alpha", "stop nfs alpha"]);
    world.now_ms += 1_000;
    world.settle();
    assert_eq!(world.running("alpha"), names(&["drbd_nfs!", "fs_nfs", "nfs", "vip"]));
    assert_eq!(world.running("delta"), names(&["drbd_nfs"]));
}

#[test]
fn on_fail_stop_and_standby_outlast_the_stop() {
    for (on_fail, on_delta) in [("stop", names(&[])), ("standby", names(&["web"]))] {
        let mut web = dummy("web");
        if let Resource::Primitive(p) = &mut web {
            let attrs = nv(&[("interval", "10s"), ("on-fail", on_fail)]);
            p.ops = vec![crm_core::cib::Op { name: "monitor".into(), attrs, ..Default::default() }];
        }
        let mut world = two(vec![web]);
        world.settle();
        world.report("alpha", "web", rc::OK, rc::ERR_GENERIC);
        world.settle();
        assert_eq!((world.running("alpha"), world.running("delta")), (names(&[]), on_delta));
    }
}
