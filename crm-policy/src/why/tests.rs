//! Explanations: the text names each kind of cause first, together with what would change it.

use super::answer::{Answer, Standing};
use super::{Facts, why};
use crate::simulate::{Change, NodeChange, Policy, TicketChange, assume, parse_failure};
use crm_core::xml::{Document, read};

/// Two nodes. `web` prefers alpha, `ip` may not run on delta and needs a ticket, `db` is promoted
/// on alpha, and `fs` and `nfs` run with it.
const CIB: &str = r#"<cib have-quorum="1" dc-uuid="1"><configuration>
 <crm_config><cluster_property_set id="p"><nvpair id="p1" name="stonith-enabled" value="false"/>PROPERTY</cluster_property_set></crm_config>
 <nodes><node id="1" uname="alpha"/><node id="2" uname="delta"/></nodes>
 <resources>
  <primitive id="web" class="ocf" provider="pacemaker" type="Dummy">
   <meta_attributes id="wm"><nvpair id="wm1" name="failure-timeout" value="10min"/>META</meta_attributes>
   <operations><op id="m" name="monitor" interval="10s"/></operations></primitive>
  <primitive id="ip" class="ocf" provider="pacemaker" type="Dummy"/>
  <clone id="ms"><meta_attributes id="mm"><nvpair id="mm1" name="promotable" value="true"/></meta_attributes>
   <primitive id="db" class="ocf" provider="pacemaker" type="Stateful"/></clone>
  <group id="HA"><primitive id="fs" class="ocf" provider="pacemaker" type="Dummy"/>
   <primitive id="nfs" class="ocf" provider="pacemaker" type="Dummy"/></group>
 </resources>
 <constraints>
  <rsc_location id="l" rsc="web" node="alpha" score="100"/>
  <rsc_location id="ban" rsc="ip" node="delta" score="-INFINITY"/>
  <rsc_ticket id="t" rsc="ip" ticket="site" loss-policy="stop"/>
  <rsc_colocation id="c" rsc="HA" with-rsc="ms" with-rsc-role="Promoted" score="INFINITY"/>
  <rsc_order id="o" first="ms" first-action="promote" then="HA" then-action="start"/>
 </constraints></configuration>
 <status><tickets><ticket_state id="site" granted="true"/></tickets>ALPHA DELTA</status></cib>"#;

fn op(rsc: &str, op: &str, rc: i32, call: u32) -> String {
    let want = if op == "monitor" { 7 } else { 0 };
    let kind = if rsc == "db" { "Stateful" } else { "Dummy" };
    format!(
        r#"<lrm_resource id="{rsc}" class="ocf" provider="pacemaker" type="{kind}"><lrm_rsc_op id="x" operation="{op}" operation_key="{rsc}_{op}_0" call-id="{call}" rc-code="{rc}" op-status="0" interval="0" transition-key="1:1:{want}:x"/></lrm_resource>"#
    )
}

fn node(id: u32, name: &str, score: u32, histories: &str) -> String {
    format!(
        r#"<node_state id="{id}" uname="{name}" in_ccm="true" crmd="online" join="member" expected="member"><transient_attributes id="{id}"><instance_attributes id="t{id}"><nvpair id="t{id}1" name="master-db" value="{score}"/></instance_attributes></transient_attributes><lrm id="{id}"><lrm_resources>{histories}</lrm_resources></lrm></node_state>"#
    )
}

fn with(property: &str, meta: &str) -> Document {
    let here: String = ["web", "ip", "fs", "nfs"].iter().map(|r| op(r, "start", 0, 5)).collect();
    let there: String = ["web", "ip", "fs", "nfs"].iter().map(|r| op(r, "monitor", 7, 1)).collect();
    let nvpair = |id: &str, pair: &str| match pair.split_once('=') {
        Some((n, v)) => format!(r#"<nvpair id="{id}" name="{n}" value="{v}"/>"#),
        None => String::new(),
    };
    let text = CIB
        .replace("PROPERTY", &nvpair("p2", property))
        .replace("META", &nvpair("wm2", meta))
        .replace("ALPHA", &node(1, "alpha", 100, &(here + &op("db", "promote", 0, 6))))
        .replace("DELTA", &node(2, "delta", 50, &(there + &op("db", "start", 0, 6))));
    read(&text, 1_544_449_000_000).unwrap()
}

fn ask(document: &Document, resource: &str, node: Option<&str>) -> Answer {
    why(&Facts::new(document, Policy::Pacemaker), resource, node).unwrap()
}

fn after(changes: &[Change], resource: &str, node: Option<&str>) -> Answer {
    let mut document = with("", "");
    for change in changes {
        assume(&mut document, change).unwrap();
    }
    ask(&document, resource, node)
}

fn goes(name: &str, what: NodeChange) -> Change {
    Change::Node(name.to_owned(), what)
}

fn commands(answer: &Answer) -> Vec<&str> {
    answer.remedies.iter().map(|r| r.command.as_str()).collect()
}

#[test]
fn a_preference_is_told_with_its_constraint_and_score() {
    let answer = after(&[], "web", None);
    assert_eq!(answer.answer, "web runs on alpha: location l prefers alpha (100)");
    let standing: Vec<_> = answer.nodes.iter().map(|v| (v.node.as_str(), v.standing)).collect();
    assert_eq!(standing, [("alpha", Standing::Runs), ("delta", Standing::Possible)]);
    assert!(answer.remedies.is_empty() && answer.waits.is_empty(), "{answer:?}");
    let answer = after(&[], "web", Some("delta"));
    assert_eq!(answer.answer, "web could run on delta, but does not: score 0, alpha has 100");
}

#[test]
fn a_ban_is_told_with_what_to_delete() {
    let answer = after(&[], "ip", Some("delta"));
    assert_eq!(answer.answer, "ip cannot run on delta: location ban forbids delta");
    assert_eq!(commands(&answer), ["crm configure delete ban"]);
}

#[test]
fn a_node_in_standby_is_left_and_can_be_brought_back() {
    let answer = after(&[goes("alpha", NodeChange::Standby)], "web", None);
    assert_eq!(answer.answer, "web runs on alpha and is to move to delta: alpha is in standby");
    assert_eq!(commands(&answer), ["crm node online alpha"]);
    let answer = after(&[goes("alpha", NodeChange::Standby)], "ip", None);
    assert!(answer.answer.starts_with("ip runs on alpha and is to stop: no node can run it"));
    assert!(answer.answer.contains("alpha: in standby"), "{}", answer.answer);
    assert!(answer.answer.contains("delta: location ban forbids delta"), "{}", answer.answer);
}

#[test]
fn a_lost_ticket_stops_what_needs_it() {
    let lost = Change::Ticket("site".to_owned(), TicketChange::Revoke);
    let answer = after(&[lost], "ip", None);
    assert_eq!(
        answer.answer,
        "ip runs on alpha and is to stop: needs ticket site, which is not here (t)"
    );
    assert!(commands(&answer).contains(&"crm site ticket grant site"));
}

#[test]
fn without_quorum_the_answer_is_quorum() {
    let answer = after(&[Change::Quorum(false)], "web", None);
    assert_eq!(answer.answer, "web runs on alpha and is to stop: no quorum");
}

#[test]
fn target_role_maintenance_and_unmanaged_are_told_with_the_command_that_ends_them() {
    let answer = ask(&with("", "target-role=Stopped"), "web", None);
    assert_eq!(answer.answer, "web runs on alpha and is to stop: target-role is Stopped");
    assert_eq!(commands(&answer), ["crm resource start web"]);
    let answer = ask(&with("", "is-managed=false"), "web", None);
    assert_eq!(answer.answer, "web runs on alpha: not managed: left as it is");
    assert_eq!(commands(&answer), ["crm resource manage web"]);
    let answer = ask(&with("maintenance-mode=true", ""), "web", None);
    assert_eq!(commands(&answer), ["crm configure property maintenance-mode=false"]);
    let answer = ask(&with("stop-all-resources=true", ""), "web", None);
    assert_eq!(answer.answer, "web runs on alpha and is to stop: stop-all-resources is on");
    assert_eq!(commands(&answer), ["crm configure property stop-all-resources=false"]);
}

#[test]
fn a_failure_is_told_with_its_code_its_count_and_when_it_is_forgotten() {
    let answer = after(&[parse_failure("web@alpha").unwrap()], "web", None);
    assert_eq!(
        answer.answer,
        "web has failed on alpha and is recovered there: its monitor (every 10s) returned 7"
    );
    let failure = &answer.failures[0];
    assert_eq!((failure.rc, failure.fail_count, failure.op.as_str()), (7, 1, "monitor"));
    assert_eq!(failure.expires_in_ms, Some(600_000));
    assert_eq!(commands(&answer), ["crm resource cleanup web alpha"]);
}

#[test]
fn a_failed_start_keeps_it_away_until_a_cleanup() {
    let answer = after(&[parse_failure("web:start@alpha").unwrap()], "web", Some("alpha"));
    assert!(answer.answer.contains("is to move to delta"), "{}", answer.answer);
    assert!(commands(&answer).contains(&"crm resource cleanup web alpha"));
}

#[test]
fn promotion_is_told_with_its_score() {
    let answer = after(&[], "ms", None);
    assert_eq!(answer.answer, "ms runs on alpha (Promoted), delta (Unpromoted)");
    let texts: Vec<&str> = answer.instances.iter().map(|i| i.answer.as_str()).collect();
    assert_eq!(texts.len(), 2);
    assert!(texts[0].contains("promotion score 100"), "{texts:?}");
    assert!(texts[1].contains("enough instances are promoted"), "{texts:?}");
}

#[test]
fn a_group_follows_what_it_is_colocated_with_and_its_members_each_other() {
    let answer = after(&[], "fs", None);
    assert!(answer.answer.starts_with("fs runs on alpha: goes with ms on alpha"), "{answer:?}");
    let answer = after(&[], "nfs", None);
    assert_eq!(answer.answer, "nfs runs on alpha: goes with fs on alpha (group HA)");
    let answer = after(&[], "nfs", Some("delta"));
    assert_eq!(answer.answer, "nfs cannot run on delta: goes with fs on alpha (group HA)");
}

#[test]
fn when_nothing_may_run_it_every_node_is_told() {
    let off = [goes("alpha", NodeChange::Down), goes("delta", NodeChange::Standby)];
    let answer = after(&off, "web", None);
    assert_eq!(
        answer.answer,
        "web is stopped: no node can run it (alpha: offline; delta: in standby)"
    );
    assert!(commands(&answer).contains(&"crm node online delta"));
}

#[test]
fn what_is_not_there_has_no_answer() {
    let document = with("", "");
    assert!(why(&Facts::new(&document, Policy::Pacemaker), "nosuch", None).is_none());
}

#[test]
fn our_own_decisions_are_explained_too() {
    let mut document = with("", "");
    assume(&mut document, &goes("alpha", NodeChange::Standby)).unwrap();
    let answer = why(&Facts::new(&document, Policy::Crm), "web", None).unwrap();
    assert_eq!(answer.answer, "web runs on alpha and is to move to delta: alpha is in standby");
}

#[test]
fn a_constraint_that_names_what_is_inside_a_clone_is_told_to_be_without_effect() {
    let text = CIB
        .replace("PROPERTY", "")
        .replace("META", "")
        .replace(r#"rsc="ip" node="delta""#, r#"rsc="db" node="delta""#)
        .replace("ALPHA", &node(1, "alpha", 100, ""))
        .replace("DELTA", &node(2, "delta", 50, ""));
    let answer = ask(&read(&text, 0).unwrap(), "ms", None);
    assert_eq!(answer.nodes.len(), 2);
    for verdict in answer.nodes {
        let told = verdict.parts.iter().find(|p| p.code == "not-applied").unwrap();
        assert!(told.text.starts_with("ban is not applied") && told.text.ends_with("write ms"));
        assert_ne!(verdict.standing, Standing::Cannot);
    }
}

#[test]
fn each_change_is_one_sentence_with_its_cause() {
    let mut document = with("", "");
    assert_eq!(Facts::new(&document, Policy::Crm).changes(), Vec::<String>::new());
    assume(&mut document, &Change::Node("alpha".to_owned(), NodeChange::Standby)).unwrap();
    let changes = Facts::new(&document, Policy::Crm).changes();
    assert!(
        changes
            .iter()
            .any(|c| c == "web runs on alpha and is to move to delta: alpha is in standby"),
        "{changes:#?}"
    );
    assert!(changes.iter().all(|c| c.contains(": ")), "{changes:#?}");
}

#[test]
fn a_target_role_that_prevents_the_promotion_is_named() {
    let mut document = with("", "");
    document.cib.resource_mut("ms").unwrap().meta_mut().set("target-role", "Slave");
    let said = format!("{:?}", ask(&document, "ms", None));
    assert!(
        said.contains("crm resource promote") && !said.contains("no promotion score"),
        "{said}"
    );
}

#[test]
fn a_fail_count_without_an_operation_is_explained_by_the_history() {
    let alpha = node(1, "alpha", 1, &op("web", "start", 1, 5));
    let text = CIB.replace("ALPHA DELTA", &alpha.replace("master-db", "fail-count-web"));
    let document = read(&text.replace("PROPERTY", "").replace("META", ""), 0).unwrap();
    let failures = ask(&document, "web", None).failures;
    assert_eq!((failures[0].op.as_str(), failures[0].rc), ("start", 1));
}
