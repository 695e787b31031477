//! Tests of the overview: second-best nodes, resources with a single possible node, full nodes, and
//! resources that are not in their planned state.

use super::audit;
use crate::simulate::{Change, NodeChange, Policy, assume};
use crate::why::Facts;
use crm_core::xml::{Document, read};

const CIB: &str = r#"<cib have-quorum="1"><configuration>
 <crm_config><cluster_property_set id="p"><nvpair id="p1" name="stonith-enabled" value="false"/>
  <nvpair id="p2" name="placement-strategy" value="utilization"/></cluster_property_set></crm_config>
 <nodes>
  <node id="1" uname="alpha"><utilization id="u1"><nvpair id="u11" name="memory" value="4"/></utilization></node>
  <node id="2" uname="delta"><utilization id="u2"><nvpair id="u21" name="memory" value="1"/></utilization></node>
 </nodes>
 <resources>
  <primitive id="web" class="ocf" provider="pacemaker" type="Dummy"/>
  <primitive id="ip" class="ocf" provider="pacemaker" type="Dummy"/>
  <primitive id="big" class="ocf" provider="pacemaker" type="Dummy">
   <utilization id="u3"><nvpair id="u31" name="memory" value="3"/></utilization></primitive>
 </resources>
 <constraints><rsc_location id="l" rsc="web" node="alpha" score="100"/>
  <rsc_location id="ban" rsc="ip" node="delta" score="-INFINITY"/></constraints></configuration>
 <status>
  <node_state id="1" uname="alpha" in_ccm="true" crmd="online" join="member" expected="member"><lrm id="1"><lrm_resources>WEB IP BIG</lrm_resources></lrm></node_state>
  <node_state id="2" uname="delta" in_ccm="true" crmd="online" join="member" expected="member"/>
 </status></cib>"#;

fn document() -> Document {
    let started = |id: &str| {
        format!(
            r#"<lrm_resource id="{id}" class="ocf" provider="pacemaker" type="Dummy"><lrm_rsc_op id="x" operation="start" operation_key="{id}_start_0" call-id="5" rc-code="0" op-status="0" interval="0" transition-key="1:1:0:x"/></lrm_resource>"#
        )
    };
    let text = CIB
        .replace("WEB", &started("web"))
        .replace("IP", &started("ip"))
        .replace("BIG", &started("big"));
    read(&text, 1_000).unwrap()
}

#[test]
fn the_second_best_node_is_named_with_the_difference() {
    let document = document();
    let audit = audit(&Facts::new(&document, Policy::Pacemaker));
    let next = |id: &str| {
        let found = audit.resources.iter().find(|d| d.instance.resource == id).unwrap();
        found.runner_up.as_ref().map(|r| (r.node.clone(), r.less))
    };
    assert_eq!(next("web"), Some(("delta".to_owned(), 100)));
    assert_eq!(next("ip"), None);
    assert_eq!(next("big"), None, "delta has no room for it");
}

#[test]
fn the_loss_of_a_node_stops_what_has_no_other_place() {
    let document = document();
    let audit = audit(&Facts::new(&document, Policy::Pacemaker));
    let losses: Vec<_> =
        audit.losses.iter().map(|l| (l.node.as_str(), l.stops.clone(), l.moves.clone())).collect();
    let names = |all: &[&str]| all.iter().map(|n| (*n).to_owned()).collect::<Vec<_>>();
    assert_eq!(losses[0], ("alpha", names(&["big", "ip"]), names(&["web"])));
    assert_eq!(losses[1], ("delta", names(&[]), names(&[])));
}

#[test]
fn capacities_are_added_up_by_node() {
    let document = document();
    let audit = audit(&Facts::new(&document, Policy::Pacemaker));
    let all: Vec<_> =
        audit.capacity.iter().map(|c| (c.node.as_str(), c.used, c.total, c.counts)).collect();
    assert_eq!(all, [("alpha", 3, 4, true), ("delta", 0, 1, true)]);
}

#[test]
fn what_is_not_as_wanted_is_listed_and_what_is_wanted_off_is_not() {
    let mut document = document();
    let before = audit(&Facts::new(&document, Policy::Pacemaker));
    assert!(before.disagreements.is_empty(), "{:?}", before.disagreements);
    let standby = Change::Node("alpha".to_owned(), NodeChange::Standby);
    assume(&mut document, &standby).unwrap();
    let after = audit(&Facts::new(&document, Policy::Pacemaker));
    let ids: Vec<&str> = after.disagreements.iter().map(|i| i.resource.as_str()).collect();
    assert_eq!(ids, ["web", "ip", "big"]);
    document.cib.primitive_mut("ip").unwrap().meta.set("target-role", "Stopped");
    for node in &mut document.records {
        node.resources.retain(|r| r.id != "ip");
    }
    let off = audit(&Facts::new(&document, Policy::Pacemaker));
    assert!(off.disagreements.iter().all(|i| i.resource != "ip"));
}
