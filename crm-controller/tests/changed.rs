//! What follows a change of parameters or node attributes.
#![expect(clippy::unwrap_used, reason = "tests fail by panicking")]

mod stage;

use crm_controller::Event;
use crm_core::check::AgentMetadata;
use crm_core::plan::ActionKind;
use crm_core::status::Token;
use crm_core::store::Command;
use stage::Actor;

const AGENT: &str = "<resource-agent><parameter name='ip'/><parameter name='label' reloadable='1'/>\
    <action name='reload-agent'/></resource-agent>";

fn running(level: u32) -> Actor {
    let text = "primitive vip Dummy params ip=old label=old op monitor interval=1s\n\
        primitive web Dummy\ngroup g vip web\n";
    let mut state = stage::cluster(&["alpha"], text).unwrap();
    state.level = level;
    let mut alpha = Actor::new("alpha", state, &[]);
    alpha.agent = AgentMetadata::parse(AGENT).unwrap();
    alpha.leads(true, &["alpha"]);
    alpha.passes(2_000);
    alpha.ran.clear();
    alpha
}

fn change(alpha: &mut Actor, name: &str) {
    alpha.commit(|cib| cib.primitive_mut("vip").unwrap().params.set(name, "new"));
    alpha.passes(3_000);
}

/// Returns a parameter of the last such operation of `vip`.
fn given<'a>(alpha: &'a Actor, op: &str, name: &str) -> &'a str {
    let call = alpha.calls.iter().rfind(|spec| spec.resource == "vip" && spec.op == op);
    &call.unwrap().params[name]
}

const RESTART: [&str; 4] = ["stop web", "stop vip", "start vip", "start web"];

#[test]
fn a_reload_restarts_nothing_and_a_restart_stops_with_the_parameters_in_effect() {
    let mut alpha = running(3);
    change(&mut alpha, "label");
    assert_eq!(std::mem::take(&mut alpha.ran), ["reload-agent vip"]);
    assert_eq!(given(&alpha, "monitor", "label"), "new");
    change(&mut alpha, "ip");
    assert_eq!(alpha.ran, RESTART);
    assert_eq!([given(&alpha, "stop", "ip"), given(&alpha, "stop", "label")], ["old", "new"]);
    assert_eq!(given(&alpha, "start", "ip"), "new");
}

#[test]
fn a_failed_reload_is_followed_by_a_restart() {
    let mut alpha = running(3);
    alpha.unimplemented = Some("reload-agent");
    change(&mut alpha, "label");
    assert_eq!(alpha.ran, [&["reload-agent vip"], &RESTART[..]].concat());
    assert_eq!(given(&alpha, "stop", "label"), "old");
}

#[test]
fn nothing_is_reloaded_beside_old_members() {
    let mut alpha = running(2);
    change(&mut alpha, "label");
    assert_eq!(alpha.ran, RESTART);
}

#[test]
fn a_start_that_was_planned_before_a_standby_is_not_carried_out() {
    let mut alpha = running(3);
    let start = alpha.calls.iter().find(|spec| spec.op == "start").unwrap().clone();
    alpha.happens(Event::SetAttr { name: "standby".to_owned(), value: Some("on".to_owned()) });
    let (session, token) =
        (alpha.logged("alpha").unwrap().session, Token { term: 9, plan: 1, action: 0 });
    alpha.happens(Event::Ordered {
        reply: 0,
        session,
        token,
        work: ActionKind::Op(Box::new(start)),
    });
    assert_eq!(alpha.ran, ["stop web", "stop vip"]);
}

#[test]
fn a_permanent_promotion_score_counts() {
    let state = stage::cluster(&["alpha"], "primitive db Dummy\nms dbs db\n").unwrap();
    let mut alpha = Actor::new("alpha", state, &[]);
    alpha.leads(true, &["alpha"]);
    alpha.passes(2_000);
    alpha.ran.clear();
    alpha.commit(|cib| cib.nodes[0].attributes.set("master-db", "1"));
    alpha.passes(2_000);
    assert_eq!(alpha.ran, ["promote db"]);
}

#[test]
fn a_timeout_of_zero_means_the_default() {
    let mut alpha = running(3);
    alpha.commit(|cib| cib.op_defaults.set("timeout", "0"));
    change(&mut alpha, "ip");
    assert_eq!(given(&alpha, "start", "CRM_meta_timeout"), "20000");
}

#[test]
fn a_resource_that_is_deleted_in_maintenance_and_cleaned_up_is_left_alone() {
    let mut alpha = running(3);
    alpha.commit(|cib| {
        cib.resources.clear();
        cib.properties.set("maintenance-mode", "true");
    });
    alpha.passes(2_000);
    alpha.applies(Command::Cleanup { resource: Some("vip".to_owned()), node: None });
    alpha.calls.clear();
    alpha.passes(5_000);
    assert_eq!(alpha.calls, []);
}
