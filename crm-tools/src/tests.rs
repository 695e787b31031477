//! Tests of the tools by their command lines.

use crate::fake::Fake;
use crate::{OUTPUT, TOOLS};
use crm_proto::local::Request;
use crm_proto::tools::NAMES;

const CONFIGURATION: &str = "property stonith-enabled=false no-quorum-policy=stop
primitive d1 ocf:pacemaker:Dummy op monitor interval=10s
primitive d2 ocf:pacemaker:Dummy
primitive d3 ocf:pacemaker:Dummy
group g d2 d3
primitive db ocf:pacemaker:Stateful
ms m1 db
primitive off ocf:pacemaker:Dummy meta target-role=Stopped
";

/// Returns a cluster in which most resources run.
fn cluster() -> Fake {
    let mut fake = Fake::new(CONFIGURATION);
    fake.ran("alpha", "d1", "start", 0);
    fake.ran("delta", "d2", "start", 0);
    fake.ran("delta", "d2", "monitor", 1);
    fake.ran("alpha", "db", "promote", 0);
    fake.ran("delta", "db", "start", 0);
    fake
}

#[test]
fn each_name_has_a_tool_and_no_option_has_two_meanings() {
    let names: Vec<&str> = TOOLS.iter().map(|tool| tool.name).collect();
    assert_eq!(names, NAMES);
    for tool in TOOLS {
        let outputs = if tool.formats { OUTPUT } else { &[] };
        let all = tool.options.iter().chain(outputs).chain(crate::COMMON);
        let spellings = all.flat_map(|opt| opt.spellings.split(' ')).filter(|s| *s != "-h");
        let mut spellings: Vec<&str> = spellings.collect();
        let count = spellings.len();
        spellings.sort_unstable();
        spellings.dedup();
        assert_eq!(spellings.len(), count, "{}", tool.name);
        assert!(cluster().out(&format!("{} --help", tool.name)).contains("Usage: "));
        let why = cluster().fails(&format!("{} --frob", tool.name), 64);
        assert!(why.contains("`--frob`"), "{why}");
    }
}

#[test]
fn attributes_are_set_where_pacemaker_keeps_them() {
    let mut fake = cluster();
    // An attribute of a node lasts, unless the call says otherwise.
    fake.out("crm_attribute -N delta -n site -v b");
    fake.out("crm_attribute -l forever -n data-status -v -INFINITY");
    fake.out("crm_attribute -t status -n up -v 1");
    fake.out("crm_attribute -N delta -l reboot -n up -v 2");
    fake.out("crm_attribute -t nodes -N delta -z -n cpu -v 4");
    fake.out("crm_attribute -n maintenance-mode -v true");
    fake.out("crm_attribute --type crm_config --name r1 -s repl -v x");
    let cib = &fake.state.cib;
    let node = |name: &str| cib.node(name).unwrap();
    assert_eq!(node("delta").attributes.get("site"), Some("b"));
    assert_eq!(node("alpha").attributes.get("data-status"), Some("-INFINITY"));
    assert_eq!(node("delta").utilization.get("cpu"), Some("4"));
    assert_eq!(cib.properties.get("maintenance-mode"), Some("true"));
    assert_eq!(cib.properties.get("r1"), Some("x"));
    let transient = |name: &str| fake.state.status.nodes[name].attrs.get("up").cloned();
    assert_eq!((transient("alpha"), transient("delta")), (Some("1".into()), Some("2".into())));

    let shown = fake.out("crm_attribute -N delta --name site --query");
    assert_eq!(shown, "scope=nodes  name=site value=b\n");
    assert_eq!(fake.out("crm_attribute -N delta -l reboot -n up -G -q"), "2\n");
    // A permanent attribute is no transient one.
    fake.fails("crm_attribute -N delta -l reboot -n site -G", 105);
    let default = "crm_attribute --type=crm_config --name=stonith-enabled --query --default=true";
    assert_eq!(fake.out(default), "scope=crm_config  name=stonith-enabled value=false\n");
    assert_eq!(fake.out("crm_attribute -n nothing -G -q -d 7"), "7\n");
    fake.out("crm_attribute -N delta -n site -D");
    fake.fails("crm_attribute -N delta -n site -G", 105);
    assert!(fake.fails("crm_attribute -N gamma -l reboot -n a -v 1", 105).contains("`gamma`"));
    assert!(fake.fails("crm_attribute -l sometimes -n a -v 1", 64).contains("`sometimes`"));
    assert!(
        fake.fails("crm_attribute -l reboot -n #volume-r0 -v 1", 64).contains("only the cluster")
    );
}

#[test]
fn promotion_scores_are_set_by_agents() {
    let mut fake = cluster();
    fake.out("crm_master -Q -l reboot -v 100");
    assert_eq!(fake.state.status.nodes["alpha"].attrs["master-db"], "100");
    assert_eq!(fake.out("crm_master -q -l reboot -G"), "100\n");
    assert_eq!(fake.out("crm_master --lifetime forever --quiet --get-value"), "100\n");
    fake.environment.1 = Some("db:1".to_owned());
    fake.out("crm_attribute --promotion -v -5");
    assert_eq!(fake.out("crm_attribute -p db -G -q"), "-5\n");
    fake.out("crm_attribute -p -D");
    fake.fails("crm_master -G", 105);
    fake.environment.1 = None;
    assert!(fake.fails("crm_master -v 1", 64).contains("OCF_RESOURCE_INSTANCE"));
}

#[test]
fn attrd_updater_answers_in_the_form_that_agents_evaluate() {
    let mut fake = cluster();
    fake.out("attrd_updater -n pingd -B 100 -d 5s");
    fake.out("attrd_updater -N delta -S status -n pingd -v 50");
    assert_eq!(
        fake.out("attrd_updater -n pingd -Q"),
        "name=\"pingd\" host=\"alpha\" value=\"100\"\n"
    );
    let all = fake.out("attrd_updater -n pingd -Q -A");
    assert_eq!(all.lines().nth(1), Some("name=\"pingd\" host=\"delta\" value=\"50\""));
    fake.out("attrd_updater --private --lifetime reboot --name p1 --update a$b");
    assert_eq!(fake.out("attrd_updater -Q -n p1"), "name=\"p1\" host=\"alpha\" value=\"a\\$b\"\n");
    assert!(!fake.out("crm_mon -1A").contains("p1"), "private");
    assert!(!fake.out("cibadmin -Q").contains("p1"), "private");
    fake.out("attrd_updater --name p1 -D");
    fake.fails("attrd_updater -Q -n p1", 105);
}

#[test]
fn nodes_are_listed_with_their_membership() {
    let mut fake = cluster();
    assert_eq!(fake.out("crm_node -n"), "alpha\n");
    assert!(fake.asked.is_empty(), "an agent has the name in its environment");
    fake.away = vec!["delta"];
    assert_eq!(fake.out("crm_node -l"), "1 alpha member\n2 delta lost\n");
    assert_eq!(
        (fake.out("crm_node -l -p"), fake.out("crm_node -q")),
        ("alpha\n".into(), "1\n".into())
    );
    assert_eq!(
        (fake.out("crm_node -i"), fake.out("crm_node -N 2")),
        ("1\n".into(), "delta\n".into())
    );
    assert_eq!(fake.out("crmadmin -qD"), "alpha\n");
    assert_eq!(fake.out("crmadmin -S alpha"), "Controller on alpha in state S_IDLE: ok\n");
    fake.fails("crmadmin -S delta", 124);
    assert!(fake.fails("crm_node -R delta", 64).contains("crm cluster remove"));
}

#[test]
fn a_standby_that_stops_services_is_made_with_a_warning() {
    let mut fake = cluster();
    fake.away = vec!["delta"];
    let done = fake.call("crm_standby -v on");
    assert!(done.err.contains("warning: without alpha, this stops"), "{}", done.err);
    assert!(done.code == 0 && fake.state.in_standby("alpha"));
}

#[test]
fn standby_and_fail_counts_are_shown_and_ended() {
    let mut fake = cluster();
    assert_eq!(fake.out("crm_standby -G"), "scope=status  name=standby value=off\n");
    fake.out("crm_standby -N delta -v on");
    assert_eq!(fake.out("crm_standby -N delta -G -q"), "on\n");
    fake.out("crm_standby -N delta -D");
    assert_eq!(fake.out("crm_standby -N delta -G -q"), "off\n");
    let count = "scope=status  name=fail-count-d2 value=1\n";
    assert_eq!(fake.out("crm_failcount -G -r d2 -N delta"), count);
    assert_eq!(fake.out("crm_failcount -r d2 -N delta -n monitor -I 10s -q"), "1\n");
    assert_eq!(fake.out("crm_failcount -r d2 -N delta -n start -q"), "0\n");
    fake.out("crm_failcount -D -r d2 -N delta");
    assert_eq!(fake.out("crm_failcount -r d2 -N delta -q"), "0\n");
    fake.fails("crm_failcount -r nothing", 105);
}

#[test]
fn resources_are_shown_and_changed() {
    let mut fake = cluster();
    assert_eq!(fake.out("crm_resource -W -r d1"), "resource d1 is running on: alpha\n");
    let promoted = "resource m1 is running on: alpha Promoted\nresource m1 is running on: delta\n";
    assert_eq!(fake.out("crm_resource --locate -r m1"), promoted);
    assert_eq!(fake.out("crm_resource -W -r off"), "resource off is NOT running\n");
    fake.out("crm_resource -r d1 -z -p cpu -v 2");
    assert_eq!(fake.out("crm_resource -Q -r d1 -z -g cpu"), "2\n");
    fake.out("crm_resource -r g -m -p priority -v -5");
    assert_eq!(fake.out("crm_resource -r d2 -m -g priority"), "-5\n");
    fake.out("crm_resource -r m1 -m -p notify -v true");
    assert_eq!(fake.out("crm_resource -r db -m -g notify"), "true\n");
    fake.fails("crm_resource -r d1 -g nothing", 105);
    let list = fake.out("crm_resource --list-operations -N delta");
    assert!(list.contains("d2_monitor_10000 (node=delta, call=3, rc=1") && !list.contains("alpha"));
    assert!(fake.out("crm_resource -q -r d1").contains("<primitive id=\"d1\" class=\"ocf\""));
    assert_eq!(fake.out("crm_resource -l"), "d1\nd2\nd3\ndb\noff\n");
    fake.out("crm_resource -C -r g -N delta");
    let cleaned = |id: &str| {
        let (resource, node) = (Some(id.to_owned()), Some("delta".to_owned()));
        Request::Cleanup { resource, node }
    };
    assert!(fake.asked.ends_with(&[cleaned("d2"), cleaned("d3")]));
    let moved = fake.call("crm_resource -M -r d1 -N delta -f").crm.unwrap();
    assert_eq!(moved.join(" "), "--force resource move --keep d1 delta");
    fake.fails("crm_resource -B -r nothing", 105);
}

#[test]
fn the_status_is_shown_as_text() {
    let mut fake = cluster();
    let active = fake.out("crm_mon -1");
    for part in [
        "  * Online: [ alpha delta ]\n",
        "Active Resources:\n",
        "Resource Group: g (1 member inactive):\n",
        "    * Promoted: [ alpha ]\n",
        "Failed Resource Actions:\n",
    ] {
        assert!(active.contains(part), "{part}: {active}");
    }
    assert!(!active.contains("off\t") && !active.contains("Migration Summary"), "{active}");
    let full = fake.out("crm_mon -1rfA");
    assert!(full.contains("Full List of Resources:") && full.contains("off\t"), "{full}");
    assert!(full.contains("Migration Summary"), "{full}");
    let detail = fake.out("crm_mon -1rnR");
    assert!(detail.contains("  * Node alpha (1): online:\n"), "{detail}");
    assert_eq!(
        fake.out("crm_mon -s"),
        "CLUSTER OK: 2 nodes online, 6 resource instances configured\n"
    );
    fake.away = vec!["delta"];
    assert_eq!(fake.out("crm_mon -s"), "CLUSTER WARN: offline node: delta\n");
    assert!(fake.out("crm_mon --output-as=html").starts_with("<!DOCTYPE html>\n<html"));
    assert_eq!(fake.call("crm_mon").crm, Some(vec!["monitor".to_owned()]));
}

#[test]
fn a_simulation_is_made_by_crm() {
    let mut fake = cluster();
    let words = |fake: &mut Fake, line: &str| fake.call(line).crm.unwrap().join(" ");
    let shown = words(&mut fake, "crm_simulate -Ls");
    assert_eq!(shown, "simulate --style=pacemaker --plan-only --live-check --scores");
    let failed = words(&mut fake, "crm_simulate -S -x f.xml -f alpha");
    assert_eq!(failed, "simulate --style=pacemaker --simulate --cib=f.xml --node-lost=alpha");
    assert_eq!(words(&mut fake, "crm_verify -LV"), "verify");
    let why = fake.fails("crm_verify -X <cib/>", 78);
    assert!(why.contains("`configuration` is missing"), "{why}");
}

#[test]
fn another_cluster_than_the_running_one_is_never_changed() {
    let mut fake = cluster();
    fake.environment.2 = Some(("CIB_file", "/nowhere/cib.xml".to_owned()));
    assert!(fake.fails("cibadmin -Q", 105).contains("/nowhere/cib.xml"));
    assert!(fake.fails("crm_attribute -n a -v 1", 64).contains("`CIB_file` is set"));
    assert!(fake.asked.is_empty());
}

#[test]
fn an_agent_may_pipe_the_cib_into_crm_mon() {
    use std::io::Write as _;
    use std::os::fd::AsRawFd as _;
    let mut fake = cluster();
    let (reader, mut writer) = std::io::pipe().unwrap();
    writer.write_all(fake.out("cibadmin -Q").as_bytes()).unwrap();
    drop(writer);
    fake.environment.1 = Some("db".to_owned());
    fake.environment.2 = Some(("CIB_file", format!("/dev/fd/{}", reader.as_raw_fd())));
    assert!(fake.out("crm_mon -1 --output-as=xml").contains("role=\"Promoted\""));
}
