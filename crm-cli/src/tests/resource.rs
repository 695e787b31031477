//! The commands of `crm resource` against the real replicated state and the real policy.

use crate::test_bed::{Bed, Scratch, shown};
use crm_core::cib::Role;
use crm_core::status::{ExecStatus, OpResult};
use crm_core::store::Command;
use std::collections::BTreeMap;

const TEXT: &str = "\
property stonith-enabled=false
rsc_defaults resource-stickiness=100
primitive web Dummy params fake=1
primitive db Dummy
primitive a Dummy
primitive b Dummy
group both a b
commit
";

/// Creates a cluster in which everything runs on alpha.
fn bed() -> Bed {
    let mut bed = Bed::new();
    let file = Scratch::new("resource.crm", TEXT);
    let (code, _, words) = bed.crm(&["configure", "-f", &file.path()]);
    assert_eq!(code, 0, "{words}");
    for id in ["web", "db", "a", "b"] {
        bed.runs("alpha", id, Role::Started);
    }
    bed.history("delta");
    bed
}

/// Runs `crm resource` with these words and returns its exit code, data and messages.
fn crm(bed: &mut Bed, line: &str) -> (u8, String, String) {
    let words: Vec<&str> = line.split(' ').collect();
    bed.crm(&[&["resource"], &words[..]].concat())
}

/// Runs a command that has to succeed, and returns its messages.
#[track_caller]
fn done(bed: &mut Bed, line: &str) -> String {
    let (code, _, said) = crm(bed, line);
    assert_eq!(code, 0, "{line}: {said}");
    said
}

/// A node's report that an operation has ended with this code.
pub(crate) fn report(node: &str, seq: u64, resource: &str, op: &str, rc: i32) -> Command {
    let result = OpResult {
        resource: resource.to_owned(),
        op: op.to_owned(),
        interval_ms: 0,
        rc,
        expected_rc: 0,
        status: ExecStatus::Complete,
        reason: String::new(),
        digest: 0,
        call_id: seq,
        when_ms: 0,
        exec_ms: 0,
        peer: None,
        reloadable: None,
    };
    let node = node.to_owned();
    Command::OpDone { node, session: 0, seq, token: None, result: Box::new(result) }
}

/// The reports with which `web` moves from alpha to delta.
fn web_moves() -> Vec<Command> {
    vec![report("alpha", 1, "web", "stop", 0), report("delta", 1, "web", "start", 0)]
}

fn constraints(bed: &Bed) -> Vec<&str> {
    bed.state.cib.constraints.iter().map(|c| c.id()).collect()
}

#[test]
fn a_move_leaves_no_location_behind() {
    for (line, message) in [
        ("move web delta", "crm resource move web delta"),
        ("migrate web", "crm resource move web"),
    ] {
        let mut bed = bed();
        bed.later = web_moves();
        assert_eq!(done(&mut bed, line), "web runs on delta now\n");
        assert_eq!(constraints(&bed), Vec::<&str>::new(), "{line}");
        let messages: Vec<&str> =
            bed.state.revisions.iter().rev().take(2).map(|r| r.message.as_str()).collect();
        assert_eq!(messages, [format!("{message}: ended").as_str(), message]);
        assert_eq!(done(&mut bed, "move web delta"), "web runs on delta already\n");
    }
}

#[test]
fn a_member_moves_with_its_group_and_has_arrived_when_all_of_it_runs() {
    let mut bed = bed();
    bed.later = vec![
        report("alpha", 1, "b", "stop", 0),
        report("alpha", 2, "a", "stop", 0),
        report("delta", 1, "a", "start", 0),
        report("delta", 2, "b", "start", 0),
    ];
    assert_eq!(done(&mut bed, "move b delta"), "b runs on delta now\n");
    assert_eq!(constraints(&bed), Vec::<&str>::new());
    assert_eq!(bed.history("delta")["b"].role, Some(Role::Started));
}

#[test]
fn the_location_stays_if_the_resource_would_go_back_or_if_it_is_asked_for() {
    let mut bed = bed();
    assert_eq!(bed.crm(&["configure", "location", "home", "web", "1000:", "alpha"]).0, 0);
    bed.later = web_moves();
    let said = done(&mut bed, "move web delta");
    for part in ["web runs on delta now", "location home prefers alpha", "crm resource clear web"] {
        assert!(said.contains(part), "no `{part}` in {said}");
    }
    assert_eq!(constraints(&bed), ["home", "cli-prefer-web"]);
    assert!(shown(&bed.state.cib).contains("location cli-prefer-web web inf: delta\n"));
    let said = done(&mut bed, "clear web");
    assert!(said.contains("* Move web ( delta -> alpha )"), "{said}");
    assert!(said.ends_with("deleted: cli-prefer-web\n"), "{said}");
    assert_eq!(constraints(&bed), ["home"]);
    let version = bed.state.version;
    done(&mut bed, "unmove web");
    assert_eq!(bed.state.version, version);

    let mut bed = self::bed();
    bed.later = web_moves();
    let said = done(&mut bed, "move web delta --keep");
    assert!(said.contains("cli-prefer-web stays until: crm resource clear web"), "{said}");
    assert_eq!(constraints(&bed), ["cli-prefer-web"]);
}

/// What was done before, what is typed, and what the refusal says.
const REFUSED: &[(&[&str], &str, &[&str])] = &[
    (&[], "move web detla", &["there is no node `detla`", "did you mean `delta`?"]),
    (&[], "move wbe delta", &["did you mean `web`?"]),
    (&[], "move web delta PT1H", &["`PT1H`", "crm resource clear web"]),
    (&[], "ban web P1D", &["`P1D`", "crm resource clear web"]),
    (&[], "move web delta alpha", &["`alpha` is not understood"]),
    (&["node standby delta"], "move web delta", &["delta is in standby", "crm node online delta"]),
    (&["node standby delta"], "move web", &["only alpha can run it", "in standby"]),
    (
        &["configure location never web -inf: delta"],
        "move web delta",
        &["never forbids delta", "do this: crm configure delete never"],
    ),
    (&["resource unmanage web"], "move web delta", &["not managed"]),
    (&["node standby delta"], "ban web", &["this would stop web", "`force`"]),
];

#[test]
fn what_cannot_move_is_refused_before_anything_changes() {
    for (before, line, says) in REFUSED {
        let mut bed = bed();
        for command in *before {
            let (code, _, said) = bed.crm(&command.split(' ').collect::<Vec<_>>());
            assert_eq!(code, 0, "{command}: {said}");
        }
        let state = bed.state.clone();
        let (code, _, said) = crm(&mut bed, line);
        assert_eq!(code, 1, "{line}: {said}");
        for part in *says {
            assert!(said.contains(part), "{line}: no `{part}` in\n{said}");
        }
        assert!(bed.state == state, "{line} changed something");
    }
    let mut bed = bed();
    bed.away = Some("delta".to_owned());
    let (code, _, said) = crm(&mut bed, "move web delta");
    assert!(code == 1 && said.contains("offline"), "{said}");
}

#[test]
fn a_move_that_fails_leaves_no_location_and_one_that_lasts_too_long_does() {
    let mut bed = bed();
    bed.later = vec![report("alpha", 1, "web", "stop", 0), report("delta", 1, "web", "start", 1)];
    let (code, _, said) = crm(&mut bed, "move web delta");
    assert!(code == 1 && said.contains("do this: crm resource cleanup web delta"), "{said}");
    assert_eq!(constraints(&bed), Vec::<&str>::new());

    let mut bed = self::bed();
    let (code, _, said) = crm(&mut bed, "move web delta --timeout 2s");
    assert!(code == 1 && said.contains("not done within 2s"), "{said}");
    assert!(said.contains("cli-prefer-web stays until: crm resource clear web"), "{said}");
    assert_eq!(constraints(&bed), ["cli-prefer-web"]);
}

#[test]
fn of_a_promotable_clone_the_promoted_instance_moves_to_where_its_agent_allows_it() {
    let volume = "volume r0 size=1GiB replica=alpha:/a replica=delta:/d\n\
        primitive disk ocf:linbit:drbd params drbd_resource=r0";
    moves_only_to_a_score(volume, "delta (Unpromoted): no promotion score allows it");
    moves_only_to_a_score("primitive disk Dummy", "sets no promotion score there");
}

#[track_caller]
fn moves_only_to_a_score(disk: &str, refusal: &str) {
    let mut bed = Bed::new();
    let text = format!("property stonith-enabled=false\n{disk}\nms ms_disk disk\ncommit\n");
    let file = Scratch::new("promotable.crm", &text);
    assert_eq!(bed.crm(&["configure", "-f", &file.path()]).0, 0);
    bed.runs("alpha", "disk", Role::Promoted);
    bed.runs("delta", "disk", Role::Started);
    let rate = |bed: &mut Bed, node: &str| {
        let status = bed.state.status.nodes.get_mut(node).unwrap();
        status.attrs.insert("master-disk".to_owned(), "10000".to_owned());
    };
    rate(&mut bed, "alpha");
    let before = bed.state.clone();
    let (code, _, said) = crm(&mut bed, "move disk delta");
    assert!(code == 1 && said.contains(refusal), "{said}");
    assert!(bed.state == before);
    rate(&mut bed, "delta");
    bed.later =
        vec![report("alpha", 1, "disk", "demote", 0), report("delta", 1, "disk", "promote", 0)];
    assert_eq!(done(&mut bed, "move disk delta"), "ms_disk is promoted on delta now\n");
    assert_eq!(constraints(&bed), Vec::<&str>::new());
}

#[test]
fn a_ban_holds_until_clear() {
    let mut bed = bed();
    let said = done(&mut bed, "ban web");
    assert_eq!(said, "`web` is banned from alpha until: crm resource clear web\n");
    assert!(shown(&bed.state.cib).contains("location cli-ban-web-on-alpha web -inf: alpha\n"));
    done(&mut bed, "ban web delta force");
    assert_eq!(constraints(&bed), ["cli-ban-web-on-alpha", "cli-ban-web-on-delta"]);
    done(&mut bed, "ban db alpha");
    done(&mut bed, "unban web");
    assert_eq!(constraints(&bed), ["cli-ban-db-on-alpha"]);
}

#[test]
fn several_resources_change_together_or_not_at_all() {
    let mut bed = bed();
    let version = bed.state.version;
    let (code, _, said) = crm(&mut bed, "stop web dbb both");
    assert!(code == 1 && said.contains("did you mean `db`?"), "{said}");
    assert_eq!(bed.state.version, version);
    assert_eq!(done(&mut bed, "stop web db both"), "web, db, both: target-role=Stopped\n");
    assert_eq!(bed.state.version, version + 1);
    assert_eq!(bed.state.revisions.last().unwrap().message, "crm resource stop web db both");
    assert_eq!(shown(&bed.state.cib).matches("target-role=Stopped").count(), 3);
    let (code, _, said) = crm(&mut bed, "restart a web");
    assert!(code == 1 && said.contains("crm resource start web"), "{said}");
    done(&mut bed, "start web db both");
    let ops = [("web", "stop"), ("db", "stop"), ("web", "start"), ("db", "start")];
    bed.later = (1..).zip(ops).map(|(seq, (id, op))| report("alpha", seq, id, op, 0)).collect();
    for report in &mut bed.later {
        if let Command::OpDone { result, .. } = report {
            result.when_ms = u64::MAX;
        }
    }
    let said = done(&mut bed, "restart web db");
    assert_eq!(said, "web, db were stopped and started again\n");
    assert_eq!(shown(&bed.state.cib).matches("target-role=Started").count(), 3);
    done(&mut bed, "unmanage web db");
    assert_eq!(shown(&bed.state.cib).matches("is-managed=false").count(), 2);
    let said = done(&mut bed, "cleanup web both alpha");
    assert_eq!(said, "Cleaned up web on alpha\nCleaned up a on alpha\nCleaned up b on alpha\n");
    let said = done(&mut bed, "cleanup web db");
    assert_eq!(said, "Cleaned up web on all nodes\nCleaned up db on all nodes\n");
    assert_eq!(crm(&mut bed, "cleanup web dleta").0, 1);
}

#[test]
fn a_changed_parameter_says_first_what_restarts() {
    let mut bed = bed();
    let params = BTreeMap::from([("fake".to_owned(), "1".to_owned())]);
    bed.history("alpha").get_mut("web").unwrap().digest = crm_policy::plan::digest(&params);
    let said = done(&mut bed, "param web set fake 2");
    let restart = said.find("* Restart web ( alpha )");
    assert!(restart.is_some() && restart < said.find("committed"), "{said}");
    assert_eq!(crm(&mut bed, "param web show fake").1, "2\n");
    assert_eq!(crm(&mut bed, "param web show").1, "fake=2\n");
    let (code, _, said) = crm(&mut bed, "param web set fak 3");
    assert!(code == 1 && said.contains("`fake`"), "{said}");
    done(&mut bed, "param web delete fake");
    assert_eq!(crm(&mut bed, "param web show fake").0, 1);
    for line in ["param web set fake", "param web delete", "param web show fake 1"] {
        assert_eq!(crm(&mut bed, line).0, 1, "{line}");
    }
}

#[test]
fn a_value_that_a_group_or_a_default_sets_is_shown_too() {
    let mut bed = bed();
    done(&mut bed, "meta both set priority 5");
    assert_eq!(crm(&mut bed, "meta a show priority").1, "5\n");
    assert_eq!(crm(&mut bed, "meta a show resource-stickiness").1, "100\n");
    assert_eq!(crm(&mut bed, "meta a show").1, "");
    done(&mut bed, "utilization a set memory 512");
    assert_eq!(crm(&mut bed, "utilization a show memory").1, "512\n");
    let (code, _, said) = crm(&mut bed, "utilization both set memory 512");
    assert!(code == 1 && said.contains("primitives"), "{said}");
    done(&mut bed, "maintenance a");
    assert_eq!(crm(&mut bed, "meta a show maintenance").1, "true\n");
    done(&mut bed, "maintenance a off");
    assert_eq!(crm(&mut bed, "meta a show maintenance").1, "false\n");
}

#[test]
fn a_fail_count_is_shown_as_crmsh_does_and_can_only_be_deleted() {
    let mut bed = bed();
    bed.history("alpha").get_mut("web").unwrap().fail_count = 3;
    let show = "scope=status  name=fail-count-web value=3\n";
    assert_eq!(crm(&mut bed, "failcount web show alpha").1, show);
    let (code, _, said) = crm(&mut bed, "failcount web set alpha 7");
    assert!(code == 1 && said.contains("can only be deleted"), "{said}");
    assert_eq!(done(&mut bed, "failcount web set alpha 0"), "Cleaned up web on alpha\n");
    assert_eq!(crm(&mut bed, "failcount web show alpha").1, show.replace('3', "0"));
}

#[test]
fn the_exit_code_of_a_check_says_whether_all_runs_as_it_should() {
    let mut bed = bed();
    assert_eq!(
        crm(&mut bed, "status --check"),
        (0, crm(&mut self::bed(), "status").1, String::new())
    );
    bed.runs("alpha", "web", Role::Stopped);
    let (code, out, said) = crm(&mut bed, "status web --check");
    assert_eq!((code, out.as_str()), (1, "resource web is NOT running\n"), "{said}");
    assert!(said.starts_with("web is stopped and is to start"), "{said}");
    assert_eq!(crm(&mut bed, "status web").0, 0);
    assert_eq!(crm(&mut bed, "status both --check").0, 0);
    done(&mut bed, "stop web db");
    assert_eq!(crm(&mut bed, "status web --check").0, 0);
    assert_eq!(crm(&mut bed, "status db --check").0, 1, "it still runs");
}

#[test]
fn operations_constraints_and_scores_are_listed() {
    let mut bed = bed();
    bed.state.apply(report("alpha", 1, "web", "start", 0));
    let table = "\
NODE   RESOURCE  OPERATION  RESULT  ENDED  TOOK
alpha  web       start      ok      -      0ms
";
    assert_eq!(crm(&mut bed, "operations web").1, table);
    assert_eq!(crm(&mut bed, "operations web delta").1.lines().count(), 1);
    assert_eq!(bed.crm(&["configure", "location", "home", "both", "50:", "alpha"]).0, 0);
    assert_eq!(crm(&mut bed, "constraints b").1, "location home both 50: alpha\n");
    assert_eq!(crm(&mut bed, "constraints web").1, "");
    let scores = crm(&mut bed, "scores web").1;
    assert_eq!(scores, "Scores:\n  RESOURCE  alpha  delta\n  web       100    0\n");
}

#[test]
fn a_trace_is_set_on_operations_and_taken_back_completely() {
    let mut bed = bed();
    assert_eq!(bed.crm(&["configure", "monitor", "web", "10s"]).0, 0);
    let before = shown(&bed.state.cib);
    let said = done(&mut bed, "trace web");
    assert!(said.contains("/var/lib/heartbeat/trace_ra/Dummy/web."), "{said}");
    assert!(said.contains("CRM_NATIVE=0"), "{said}");
    let ops = &bed.state.cib.primitive("web").unwrap().ops;
    let traced: Vec<(&str, Option<&str>)> =
        ops.iter().map(|op| (op.name.as_str(), op.attrs.get("trace_ra"))).collect();
    assert_eq!(traced, [("monitor", Some("1")), ("start", Some("1")), ("stop", Some("1"))]);
    done(&mut bed, "untrace web");
    assert_eq!(shown(&bed.state.cib), before);
    for (line, says) in [("trace web strat", "`start`"), ("trace db monitor", "no monitor")] {
        let (code, _, said) = crm(&mut bed, line);
        assert!(code == 1 && said.contains(says), "{line}: {said}");
    }
}
