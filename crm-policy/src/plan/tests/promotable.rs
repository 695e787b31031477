//! The usual direction: the services follow the promoted instance.

use super::recorded::{document, dummy as written, meta, no_fencing, node, operations, pair};
use super::world::{World, assert_order, clone, colocation, dummy, names, nv, order, seed};
use crm_core::cib::{
    Cib, Constraint, Location, LocationTarget, OrderAction, OrderKind, ResourceSet, Role, Score,
    SetMember,
};

fn follows_promoted() -> Cib {
    let mut cib = seed(true);
    cib.constraints.retain(|c| c.id() != "ms-drbd-nfs-with-ha");
    cib.constraints.push(colocation(
        "ha-with-master",
        Score::INF,
        ("HA", None),
        ("ms_drbd_nfs", Some(Role::Promoted)),
    ));
    cib.rsc_defaults = nv(&[("resource-stickiness", "200")]);
    cib
}

#[test]
fn services_follow_the_promoted_instance_through_drain_and_return() {
    let mut world = World::new(&["alpha", "delta"], follows_promoted());
    world.settle();
    let all = names(&["drbd_nfs!", "fs_nfs", "nfs", "vip"]);
    assert_eq!(world.running("alpha"), all);
    world.set_standby("alpha", true);
    let log = world.settle();
    assert_order(
        &log,
        &[
            "stop fs_nfs alpha",
            "demote drbd_nfs alpha",
            "promote drbd_nfs delta",
            "start fs_nfs delta",
        ],
    );
    assert_eq!(world.running("delta"), all);
    world.set_standby("alpha", false);
    assert_eq!(world.settle(), ["start drbd_nfs alpha"]);
    world.kill("delta", true);
    world.settle();
    assert_eq!(world.running("alpha"), all);
}

#[test]
fn the_services_threshold_moves_the_promoted_instance() {
    let mut cib = follows_promoted();
    cib.rsc_defaults = nv(&[("migration-threshold", "1")]);
    let mut world = World::new(&["alpha", "delta"], cib);
    world.settle();
    world.report("alpha", "vip", 0, 1);
    world.settle();
    assert_eq!(world.running("delta"), names(&["drbd_nfs!", "fs_nfs", "nfs", "vip"]));
}

#[test]
fn location_for_the_promoted_role_suffices_without_the_agents_word() {
    let mut cib = Cib { properties: nv(&[("stonith-enabled", "false")]), ..Cib::default() };
    cib.resources = vec![clone("ms", dummy("d"), true, &[])];
    let rule = Location {
        id: "l".into(),
        target: LocationTarget::Pattern("^m.$".into()),
        score: Score::new(1),
        node: "delta".into(),
        role: Some(Role::Promoted),
        discovery: None,
        ..Location::default()
    };
    cib.constraints = vec![Constraint::Location(rule)];
    let mut world = World::new(&["alpha", "delta"], cib);
    for _ in 0..2 {
        let plan = world.plan();
        world.execute(&plan);
        for node in world.status.nodes.values_mut() {
            node.attrs.clear();
        }
    }
    assert_eq!(world.running("delta"), names(&["d!"]));
    assert_eq!(world.running("alpha"), names(&["d"]));
}

/// Returns a volume that is promoted on alpha, and has just got a location for that role.
fn preferring(node: &str, score: Score) -> World {
    let mut world = World::new(&["alpha", "delta"], follows_promoted());
    world.settle();
    locate_primary(&mut world, node, score);
    world
}

fn locate_primary(world: &mut World, node: &str, score: Score) {
    world.cib.constraints.push(Constraint::Location(Location {
        id: format!("primary-on-{node}"),
        target: LocationTarget::Resource("ms_drbd_nfs".into()),
        score,
        node: node.into(),
        role: Some(Role::Promoted),
        ..Location::default()
    }));
}

#[test]
fn a_location_keeps_a_primary_without_a_score_if_no_other_may_be_promoted() {
    let mut world = preferring("alpha", Score::new(100));
    locate_primary(&mut world, "delta", Score::NEG_INF);
    world.status.nodes.get_mut("alpha").unwrap().attrs.clear();
    assert_eq!(world.plan().actions, []);
}

#[test]
fn a_location_keeps_no_primary_that_has_lost_its_score() {
    let mut world = preferring("alpha", Score::INF);
    world.status.nodes.get_mut("alpha").unwrap().attrs.clear();
    let plan = world.plan();
    world.execute(&plan);
    assert!(world.running("delta").contains("drbd_nfs!"), "{:?}", plan.summary);
}

/// Its node then decides by the in-sync record.
#[test]
fn a_location_promotes_a_replica_if_none_has_a_score() {
    let mut world = preferring("delta", Score::new(100));
    world.status.nodes.values_mut().for_each(|node| node.attrs.clear());
    let plan = world.plan();
    world.execute(&plan);
    assert!(world.running("delta").contains("drbd_nfs!"), "{:?}", plan.summary);
}

#[test]
fn a_location_leaves_the_primary_alone_until_its_replica_has_a_score() {
    for score in [Score::new(20_000), Score::INF] {
        let mut world = preferring("delta", score);
        let scores = std::mem::take(&mut world.status.nodes.get_mut("delta").unwrap().attrs);
        assert_eq!(world.plan().actions, [], "delta still resyncs");
        world.status.nodes.get_mut("delta").unwrap().attrs = scores;
        world.settle();
        assert_eq!(world.running("delta"), names(&["drbd_nfs!", "fs_nfs", "nfs", "vip"]));
    }
}

#[test]
fn without_the_agents_word_nothing_is_promoted_even_by_a_mandatory_role_colocation() {
    let mut world = World::new(&["alpha", "delta"], seed(true));
    for _ in 0..4 {
        let plan = world.plan();
        world.execute(&plan);
        for node in world.status.nodes.values_mut() {
            node.attrs.clear();
        }
    }
    assert_eq!(world.running("alpha"), names(&["drbd_nfs"]));
    let plan = world.plan();
    let reason = |code: &str, rsc: &str| {
        assert!(
            plan.reasons.iter().any(|r| r.code == code && r.resource == rsc),
            "{code} {rsc}: {:#?}",
            plan.reasons
        );
    };
    reason("not-promotable", "drbd_nfs");
}

#[test]
fn service_goes_where_its_replica_may_be_promoted() {
    let mut cib = seed(true);
    cib.rsc_defaults = nv(&[("resource-stickiness", "0")]);
    let mut world = World::new(&["alpha", "delta"], cib);
    let plan = world.plan();
    world.execute(&plan);
    world.status.nodes.get_mut("alpha").unwrap().attrs.clear();
    let plan = world.plan();
    world.execute(&plan);
    assert_eq!(world.running("delta"), names(&["drbd_nfs!", "fs_nfs", "nfs", "vip"]));
}

#[test]
fn sets_order_and_colocate_their_members() {
    let set = |ids: &[&str], sequential: bool, require_all: bool| ResourceSet {
        id: None,
        members: ids.iter().map(|id| SetMember { resource: (*id).into() }).collect(),
        sequential,
        require_all,
        role: None,
        action: None,
        ..ResourceSet::default()
    };
    let mut cib = Cib { properties: nv(&[("stonith-enabled", "false")]), ..Cib::default() };
    cib.resources = ["a", "b", "c"].iter().map(|id| dummy(id)).collect();
    let mut with = colocation("w", Score::INF, ("", None), ("", None));
    if let Constraint::Colocation(c) = &mut with {
        c.sets = vec![set(&["a", "b", "c"], true, true)];
    }
    let mut after = order("o", OrderKind::Mandatory, ("", None), ("", None));
    if let Constraint::Order(o) = &mut after {
        o.sets = vec![set(&["a", "b"], false, true), set(&["c"], true, true)];
    }
    cib.constraints = vec![with, after];
    let mut world = World::new(&["alpha", "delta"], cib);
    let log = world.settle();
    assert_eq!(log.last().unwrap(), "start c alpha");
    assert_eq!(world.running("alpha"), names(&["a", "b", "c"]));
    world.set_standby("alpha", true);
    let log = world.settle();
    assert_eq!(log[0], "stop c alpha");
    assert_eq!(world.running("delta"), names(&["a", "b", "c"]));
}

#[test]
fn one_of_a_set_suffices_without_require_all() {
    let set = |ids: &[&str], require_all: bool| ResourceSet {
        id: None,
        members: ids.iter().map(|id| SetMember { resource: (*id).into() }).collect(),
        sequential: false,
        require_all,
        role: None,
        action: Some(OrderAction::Start),
        ..ResourceSet::default()
    };
    let mut cib = Cib { properties: nv(&[("stonith-enabled", "false")]), ..Cib::default() };
    cib.resources = ["a", "b", "c"].iter().map(|id| dummy(id)).collect();
    let mut after = order("o", OrderKind::Mandatory, ("", None), ("", None));
    if let Constraint::Order(o) = &mut after {
        o.sets = vec![set(&["a", "b"], false), set(&["c"], true)];
    }
    cib.constraints = vec![after];
    cib.resources[0].meta_mut().set("target-role", "Stopped");
    let mut world = World::new(&["alpha", "delta"], cib);
    let log = world.settle();
    let started: Vec<_> = log.iter().filter_map(|l| l.rsplit_once(' ')).map(|(l, _)| l).collect();
    assert_eq!(started, ["start b", "start c"]);
    world.cib.resources[1].meta_mut().set("target-role", "Stopped");
    world.settle();
    assert_eq!(world.running("alpha").len() + world.running("delta").len(), 0);
}

#[test]
fn a_member_that_may_not_be_promoted_keeps_its_group_from_it() {
    let promoted = |role: &str| {
        let second = written("b", &meta(&pair("target-role", role)));
        let group = format!("<group id=\"g\">{}{second}</group>", written("a", ""));
        let clone = format!("<clone id=\"c\">{}{group}</clone>", meta(&pair("promotable", "true")));
        let scores = pair("master-a", "10") + &pair("master-b", "10");
        let scores = format!(
            "<transient_attributes id=\"t\"><instance_attributes id=\"i\">{scores}\
             </instance_attributes></transient_attributes>"
        );
        let doc = document(&no_fencing(), &clone, &node(1, "alpha", &scores));
        let plan = crate::plan::plan(&crate::simulate::input(&doc));
        operations(&plan).contains(&"a promote alpha".to_owned())
    };
    assert!(promoted("Started"));
    assert!(!promoted("Unpromoted"));
}
