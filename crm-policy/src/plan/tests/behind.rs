//! What runs behind a connection: on remote nodes, in guests and in bundles.

use super::inside::located;
use super::left_behind::{GUEST, behind, down, up};
use super::recorded::{
    document, dummy, history, lrm, meta, no_fencing, node, op, operations, pair,
};
use crate::plan::{ActionKind, plan};
use crate::simulate::input;
use crm_core::cib::{Colocation, Constraint, Role, Score};
use crm_core::xml::Document;

fn bundle(container: &str, more: &str, inner: &str) -> String {
    format!(
        r#"<bundle id="b"><podman image="i" {container}/><network control-port="3121"/>{more}{}</bundle>"#,
        dummy("s", inner)
    )
}

/// Returns a cluster without fencing in which nothing runs yet.
fn cold(properties: &str, resources: &str) -> Document {
    let status = node(1, "alpha", &lrm("")) + &node(2, "delta", &lrm(""));
    document(&(no_fencing() + properties), resources, &status)
}

fn colocated(mut doc: Document, rsc: &str, with: &str, with_role: Option<Role>) -> Document {
    doc.cib.constraints.push(Constraint::Colocation(Colocation {
        id: "c".to_owned(),
        score: Score::INF,
        rsc: rsc.to_owned(),
        rsc_role: None,
        with: with.to_owned(),
        with_role,
        sets: Vec::new(),
        node_attribute: None,
        influence: None,
        ..Colocation::default()
    }));
    doc
}

fn count(doc: &Document, step: &str) -> usize {
    operations(&plan(&input(doc))).iter().filter(|s| *s == step).count()
}

#[test]
fn the_resource_inside_a_bundle_can_ask_for_notifications() {
    let told = |inner: &str| count(&cold("", &bundle("", "", inner)), "s notify b-0");
    assert_eq!(told(""), 0);
    assert_eq!(told(&meta(&pair("notify", "true"))), 1);
}

#[test]
fn a_container_uses_the_capacity_of_the_resource_inside() {
    let uses = format!(r#"<utilization id="u">{}</utilization>"#, pair("cpu", "2"));
    let mut doc = cold(&pair("placement-strategy", "utilization"), &bundle("", "", &uses));
    doc.cib.nodes[1].utilization.set("cpu", "2");
    assert_eq!(count(&doc, "b-podman-0 start delta"), 1);
    assert_eq!(count(&doc, "s start b-0"), 1);
}

#[test]
fn a_configured_log_directory_replaces_the_default_one() {
    let logs =
        r#"<storage><storage-mapping id="l" source-dir="/l" target-dir="/var/log"/></storage>"#;
    let plan = plan(&input(&cold("", &bundle("", logs, ""))));
    let options = plan.actions.iter().find_map(|action| {
        let ActionKind::Op(spec) = &action.kind else { return None };
        spec.params.get("run_opts")
    });
    assert_eq!(options.map(|text| text.matches(":/var/log").count()), Some(1));
}

#[test]
fn in_an_opt_in_cluster_only_the_container_needs_a_location() {
    let opt_in = pair("symmetric-cluster", "false");
    let guest = located(cold(&opt_in, GUEST), "vm", &[("delta", false, 1)]);
    assert_eq!(count(&guest, "guest start delta"), 1);
    let replica = located(cold(&opt_in, &bundle("", "", "")), "b", &[("delta", false, 1)]);
    assert_eq!(count(&replica, "s start b-0"), 1);
}

#[test]
fn a_bundle_is_promoted_on_the_host_that_its_dependent_can_use() {
    let resources = bundle(r#"replicas="2" promoted-max="1""#, "", "") + &dummy("ip", "");
    for (banned, other) in [("alpha", "delta"), ("delta", "alpha")] {
        let doc = located(cold("", &resources), "b", &[("b-0", true, 10), ("b-1", true, 10)]);
        let doc = located(doc, "ip", &[(banned, false, -1_000_000)]);
        let doc = colocated(doc, "ip", "b", Some(Role::Promoted));
        assert_eq!(count(&doc, &format!("ip start {other}")), 1, "{other}");
    }
}

#[test]
fn remote_nodes_without_a_status_count_as_one_place() {
    let resources = remote("r1", "") + &remote("r2", "") + &dummy("a", "") + &dummy("c", "");
    let doc = located(cold("", &resources), "a", &[("r1", false, 100)]);
    let doc = colocated(located(doc, "c", &[("r2", false, 1)]), "c", "a", None);
    assert_eq!((count(&doc, "a start r1"), count(&doc, "c start r2")), (1, 1));
}

fn remote(id: &str, inner: &str) -> String {
    dummy(id, inner).replace("Dummy", "remote")
}

/// Returns the states of both members, with these histories on `alpha`, and of the node `name`.
fn states(alpha: &str, name: &str, inner: &str) -> String {
    node(1, "alpha", &lrm(alpha)) + &node(2, "delta", &lrm("")) + &behind(name, inner)
}

fn clone(pairs: &str) -> String {
    format!(r#"<clone id="k">{}{}</clone>"#, meta(pairs), dummy("a", ""))
}

#[test]
fn a_promotion_score_on_a_remote_node_counts_only_while_it_is_connected() {
    let score = format!(
        r#"<transient_attributes id="far"><instance_attributes id="t">{}</instance_attributes></transient_attributes>"#,
        pair("master-a", "10")
    );
    let resources = remote("far", "") + &clone(&pair("promotable", "true"));
    let promotions = |connection: &str| {
        let status = states(connection, "far", &score);
        count(&document(&no_fencing(), &resources, &status), "a promote far")
    };
    assert_eq!(promotions(&up("far", "remote")), 1);
    assert_eq!(promotions(&down("far", "remote")), 0);
}

#[test]
fn a_resource_migrates_out_of_a_guest_that_stops() {
    let resources = GUEST.to_owned() + &dummy("a", &meta(&pair("allow-migrate", "true")));
    let alpha = up("vm", "Dummy") + &up("guest", "remote");
    let status = states(&alpha, "guest", &lrm(&up("a", "Dummy")));
    let nowhere = ["alpha", "delta"].map(|host| (host, false, -1_000_000));
    let doc = located(document(&no_fencing(), &resources, &status), "vm", &nowhere);
    assert_eq!(count(&doc, "a migrate_to guest"), 1);
}

#[test]
fn an_instance_behind_a_failed_connection_is_placed_before_one_on_a_leaving_member() {
    let failed = history("far", "remote", &op("start", 1, 6, 0, ""));
    let status = states(&(failed + &up("a", "Dummy")), "far", &lrm(&up("a", "Dummy")));
    let mut doc = document(&no_fencing(), &(remote("far", "") + &clone("")), &status);
    doc.cib.nodes[0].attributes.set("shutdown", "1");
    let summary = plan(&input(&doc)).summary;
    assert!(summary.contains(&"* Stop a:0 ( alpha )".to_owned()), "{summary:?}");
}

#[test]
fn no_instance_is_notified_behind_a_connection_that_cannot_start() {
    let failed = op("start", 1, 0, 0, "") + &op("monitor", 2, 1, 0, r#"interval="10000""#);
    let status = states(&history("a", "Dummy", &failed), "far", "");
    let resources = remote("far", "") + &clone(&pair("notify", "true"));
    let properties = no_fencing() + &pair("no-quorum-policy", "freeze");
    let mut doc = document(&properties, &resources, &status);
    assert_eq!(count(&doc, "a notify far"), 1);
    doc.quorate = false;
    assert_eq!((count(&doc, "a start alpha"), count(&doc, "a notify far")), (1, 0));
}
