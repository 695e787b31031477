//! What remains of resources that failed, were deleted or had to stay with their node, read from
//! documents as Pacemaker writes them. A live `crm_simulate` decides alike.

use super::recorded::{
    active, document, dummy, history, lrm, meta, no_fencing, node, op, operations, pair,
};
use crate::plan::{ActionKind, Rule, RuleSet, picture, plan};
use crate::simulate::{Ask, input, run_as};

pub(super) const GUEST: &str = r#"<primitive id="vm" class="ocf" provider="pacemaker" type="Dummy"><meta_attributes id="vm-m"><nvpair id="vm-n" name="remote-node" value="guest"/></meta_attributes></primitive>"#;

pub(super) fn up(id: &str, kind: &str) -> String {
    history(id, kind, &op("start", 1, 0, 0, ""))
}

pub(super) fn down(id: &str, kind: &str) -> String {
    history(id, kind, &op("monitor", 1, 7, 7, ""))
}

fn off(id: u32, name: &str, inner: &str) -> String {
    format!(
        r#"<node_state id="{id}" uname="{name}" in_ccm="false" crmd="offline" join="down" expected="down">{inner}</node_state>"#
    )
}

pub(super) fn behind(name: &str, inner: &str) -> String {
    format!(r#"<node_state remote_node="true" id="{name}" uname="{name}">{inner}</node_state>"#)
}

#[test]
fn the_connection_to_a_guest_moves_by_a_restart() {
    let there = |inner: &str| {
        let alpha = node(1, "alpha", &lrm(&(down("vm", "Dummy") + &down("guest", "remote"))));
        let delta = node(2, "delta", &lrm(&(down("vm", "Dummy") + &up("guest", "remote"))));
        let vm = GUEST.replace("</meta_attributes>", &format!("{inner}</meta_attributes>"));
        let doc = document(&no_fencing(), &vm, &(alpha + &delta));
        operations(&plan(&input(&doc)))
    };
    let restart = there("");
    assert!(restart.contains(&"guest stop delta".to_owned()), "{restart:?}");
    assert!(restart.contains(&"guest start alpha".to_owned()), "{restart:?}");
    let migration = there(&pair("remote-allow-migrate", "true"));
    assert!(migration.contains(&"guest migrate_from alpha".to_owned()), "{migration:?}");
}

#[test]
fn a_machine_follows_the_connection_that_is_locked_to_a_node() {
    let locked = down("guest", "remote").replace("type=", r#"shutdown-lock="1999990" type="#);
    let alpha = node(1, "alpha", &lrm(&(up("vm", "Dummy") + &down("guest", "remote"))));
    let delta = node(2, "delta", &lrm(&(down("vm", "Dummy") + &locked)));
    let properties = no_fencing() + &pair("shutdown-lock", "true");
    let doc = document(&properties, GUEST, &(alpha + &delta));
    let steps = operations(&plan(&input(&doc)));
    assert!(steps.contains(&"vm start delta".to_owned()), "{steps:?}");
}

#[test]
fn of_entries_of_one_age_the_first_one_of_the_file_counts_last() {
    let states = [op("start", 5, 0, 0, ""), op("monitor", 5, 7, 7, "")];
    let there = |ops: &str| {
        let alpha = node(1, "alpha", &lrm(&history("a", "Dummy", ops)));
        let doc = document(&no_fencing(), &dummy("a", ""), &(alpha + &node(2, "delta", "")));
        active(&doc, "a")
    };
    let [start, probe] = &states;
    assert_eq!(there(&format!("{start}{probe}")), ["alpha"]);
    assert!(there(&format!("{probe}{start}")).is_empty());
}

#[test]
fn what_was_deleted_is_not_shown_once_its_node_is_off() {
    // With locks, the histories of nodes that are off count too.
    let properties = no_fencing() + &pair("shutdown-lock", "true");
    let shown = |delta: &str| {
        let status = node(1, "alpha", &lrm("")) + delta;
        let picture = picture(&input(&document(&properties, "", &status)));
        picture.resources.len()
    };
    assert_eq!(shown(&node(2, "delta", &lrm(&up("old", "Dummy")))), 1);
    assert_eq!(shown(&off(2, "delta", &lrm(&up("old", "Dummy")))), 0);
}

#[test]
fn a_node_behind_a_deleted_connection_has_attributes_only_while_that_is_up() {
    let standby = r#"<lrm id="far"/><transient_attributes id="far"><instance_attributes id="f"><nvpair id="g" name="standby" value="true"/></instance_attributes></transient_attributes>"#;
    let stands_by = |connection: &str| {
        // Its state comes before the history of its connection.
        let status = behind("far", standby) + &node(1, "alpha", &lrm(connection));
        let picture = picture(&input(&document(&no_fencing(), "", &status)));
        picture.nodes.iter().any(|n| n.name == "far" && n.standby)
    };
    assert!(stands_by(&up("far", "remote")));
    let stopped = op("start", 1, 0, 0, "") + &op("stop", 2, 0, 0, "");
    assert!(!stands_by(&history("far", "remote", &stopped)));
}

#[test]
fn only_an_old_release_sees_a_resource_where_its_monitor_was_cancelled_after_the_stop() {
    let of = |ops: &str| {
        let status = node(1, "alpha", &lrm(&history("a", "Dummy", ops)))
            + &node(2, "delta", &lrm(&down("a", "Dummy")));
        document(&no_fencing(), &dummy("a", ""), &status)
    };
    let every = r#"interval="30000""#;
    let up = op("start", 1, 0, 0, "");
    let doc = of(&(up.clone() + &op("stop", 2, 0, 0, "") + &op("cancel", 3, 0, 0, every)));
    let places = |old: RuleSet| {
        let before = run_as(&doc, Ask { old, ..Ask::default() }, &[]).before;
        before.resources.first().map(|r| r.active.len())
    };
    assert_eq!(places(RuleSet::OURS), Some(0));
    assert_eq!(places(RuleSet::OURS.with(Rule::AllOperationsTell)), Some(1));
    // The simulation records cancellations.
    let doc = of(&(up + &op("monitor", 2, 7, 0, every)));
    let end = run_as(&doc, Ask::default(), &[]).end.expect("it is executed");
    let mut recorded = end.document.records.iter().flat_map(|n| &n.resources).flat_map(|r| &r.ops);
    assert!(recorded.any(|o| o.op == "cancel"));
}

#[test]
fn nodes_in_bundles_count_only_for_the_clones_after_them() {
    let bundle = r#"<bundle id="b"><podman image="i" replicas="1"/><network control-port="3121"/><primitive id="s" class="ocf" provider="pacemaker" type="Dummy"/></bundle>"#;
    let clone = |id: &str| format!(r#"<clone id="{id}">{}</clone>"#, dummy(&format!("{id}-a"), ""));
    let resources = clone("first") + bundle + &clone("last");
    let status = node(1, "alpha", &lrm("")) + &node(2, "delta", &lrm(""));
    let picture = picture(&input(&document(&no_fencing(), &resources, &status)));
    let instances = |id: &str| {
        let found = picture.resources.iter().find(|r| r.label == id);
        found.map(|r| r.children.len())
    };
    assert_eq!((instances("first"), instances("last")), (Some(2), Some(3)));
}

#[test]
fn a_guest_counts_as_fenced_only_where_something_is_managed() {
    let guest = |properties: &str| {
        let failed = op("start", 1, 0, 0, "") + &op("monitor", 2, 1, 0, r#"interval="10000""#);
        let alpha = history("vm", "Dummy", &failed) + &up("guest", "remote");
        let status = node(1, "alpha", &lrm(&alpha))
            + &node(2, "delta", &lrm(""))
            + &behind("guest", &lrm(&up("a", "Dummy")));
        let doc =
            document(&(no_fencing() + properties), &(GUEST.to_owned() + &dummy("a", "")), &status);
        let fenced = |k: &ActionKind| matches!(k, ActionKind::Pseudo { name } if name.starts_with("stonith-guest"));
        plan(&input(&doc)).actions.iter().any(|a| fenced(&a.kind))
    };
    assert!(guest(""));
    assert!(!guest(&pair("maintenance-mode", "true")));
}

#[test]
fn a_failure_in_a_container_stops_that_where_the_failure_was() {
    let inside = dummy("a", &meta(&pair("container", "box")));
    let failed = op("start", 1, 0, 0, "") + &op("monitor", 2, 1, 0, r#"interval="10000""#);
    let alpha = node(1, "alpha", &lrm(&(up("box", "Dummy") + &history("a", "Dummy", &failed))));
    let delta = node(2, "delta", &lrm(&(down("box", "Dummy") + &down("a", "Dummy"))));
    let doc = document(&no_fencing(), &(dummy("box", "") + &inside), &(alpha + &delta));
    let steps = operations(&plan(&input(&doc)));
    assert!(steps.contains(&"box stop alpha".to_owned()), "{steps:?}");
}

const DEVICE: &str = r#"<primitive id="f" class="stonith" type="fence_scsi"><meta_attributes id="f-m"><nvpair id="f-p" name="provides" value="unfencing"/></meta_attributes></primitive>"#;

#[test]
fn no_node_is_unfenced_while_fencing_is_off() {
    let unfences = |properties: &str| {
        let doc = document(properties, DEVICE, &(node(1, "alpha", "") + &off(2, "delta", "")));
        plan(&input(&doc)).summary.contains(&"* Fence (on) alpha".to_owned())
    };
    assert!(unfences(""));
    assert!(!unfences(&no_fencing()));
}

#[test]
fn nothing_starts_on_an_unfencing_that_a_blocked_resource_holds_up() {
    let blocks =
        r#"<operations><op id="o" name="monitor" interval="10s" on-fail="block"/></operations>"#;
    let failed = op("start", 1, 0, 0, "") + &op("monitor", 2, 1, 0, r#"interval="10000""#);
    let status = node(1, "alpha", &lrm(&history("a", "Dummy", &failed))) + &off(2, "delta", "");
    let plan = plan(&input(&document("", &(dummy("a", blocks) + DEVICE), &status)));
    assert!(plan.summary.contains(&"* Fence (on) alpha".to_owned()), "{:?}", plan.summary);
    assert_eq!(operations(&plan), ["f monitor alpha"]);
}

#[test]
fn a_failure_makes_an_offline_node_unclean_even_in_maintenance() {
    let clean = |rc: i32| {
        let delta = off(2, "delta", &lrm(&history("a", "Dummy", &op("start", 1, rc, 0, ""))));
        let mut doc = document("", &dummy("a", ""), &(node(1, "alpha", "") + &delta));
        doc.cib.nodes[1].attributes.set("maintenance", "true");
        picture(&input(&doc)).nodes[1].clean
    };
    assert!(clean(0));
    assert!(!clean(1));
}

#[test]
fn a_managed_group_of_unmanaged_members_is_enough_for_fencing() {
    let unmanaged = pair("is-managed", "false");
    let device =
        format!(r#"<primitive id="f" class="stonith" type="x">{}</primitive>"#, meta(&unmanaged));
    let fences = |resources: &str| {
        let doc = document("", resources, &node(1, "alpha", ""));
        plan(&input(&doc)).summary.iter().any(|line| line.starts_with("* Fence (reboot) delta"))
    };
    assert!(!fences(&device));
    assert!(fences(&format!(r#"<group id="g">{device}</group>"#)));
}

#[test]
fn a_deleted_monitor_is_not_cancelled_when_its_resource_stops_for_good() {
    let ops = op("start", 1, 0, 0, "") + &op("monitor", 2, 0, 0, r#"interval="10000""#);
    let status = node(1, "alpha", &lrm(&history("a", "Dummy", &ops)));
    let cancels = |role: &str| {
        let doc = document(&no_fencing(), &dummy("a", &meta(&pair("target-role", role))), &status);
        plan(&input(&doc))
            .actions
            .iter()
            .any(|a| matches!(a.kind, ActionKind::CancelMonitor { .. }))
    };
    assert!(cancels("Started"));
    assert!(!cancels("Stopped"));
}
