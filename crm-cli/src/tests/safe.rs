//! Tests `crm safe`, and the commands that ask what would stop.

use crate::test_bed::{Bed, Scratch};
use crm_core::cib::Role;
use crm_core::status::{ExecStatus, OpResult};
use crm_core::store::{Command, Member};
use crm_proto::local::StatusReply;

const WEB: &str = "property stonith-enabled=false\nprimitive web Dummy\n";

/// Returns two nodes and a witness. web runs on delta, and the commands are typed on alpha.
pub(crate) fn bed(text: &str) -> Bed {
    let mut bed = Bed::new();
    let member = Member {
        role: crm_core::store::MemberRole::Witness,
        ..Member::new(3, "gamma:1".to_owned())
    };
    bed.state.apply(Command::SetMember { name: "gamma".to_owned(), member });
    let file = Scratch::new("safe.crm", &format!("{text}commit\n"));
    let (code, _, said) = bed.crm(&["configure", "-f", &file.path()]);
    assert_eq!(code, 0, "{said}");
    bed.runs("alpha", "web", Role::Stopped);
    bed.runs("delta", "web", Role::Started);
    bed.retouch = |reply| witness(reply, true);
    bed.programs = |_, _| Ok("LoadState=loaded\n".to_owned());
    bed
}

fn witness(reply: &mut StatusReply, alive: bool) {
    reply.witnesses.insert("gamma".to_owned(), alive);
}

/// Returns the exit code and all output.
pub(crate) fn crm(bed: &mut Bed, line: &str) -> (u8, String) {
    let (code, out, said) = bed.crm(&line.split(' ').collect::<Vec<_>>());
    (code, out + &said)
}

#[track_caller]
pub(crate) fn says(bed: &mut Bed, line: &str, code: u8, words: &str) {
    let got = crm(bed, line);
    assert!(got.0 == code && got.1.contains(words), "{line}: {got:?}");
}

/// Returns the result of a monitor that has failed a second ago.
pub(crate) fn failure(resource: &str, reason: &str) -> OpResult {
    OpResult {
        resource: resource.to_owned(),
        op: "monitor".to_owned(),
        interval_ms: 5_000,
        rc: 1,
        expected_rc: 0,
        status: ExecStatus::Complete,
        reason: reason.to_owned(),
        digest: 0,
        call_id: 9,
        when_ms: 1_544_450_000_000,
        exec_ms: 0,
        peer: None,
        reloadable: None,
    }
}

pub(crate) fn record(bed: &mut Bed, node: &str, result: &OpResult) {
    bed.state.status.nodes.entry(node.to_owned()).or_default().record(result);
}

/// The probe on alpha finds that the agent of web is not installed.
fn without_agent() -> Bed {
    let mut bed = bed(WEB);
    let (interval_ms, rc, status) = (0, 5, ExecStatus::NotInstalled);
    record(&mut bed, "alpha", &OpResult { interval_ms, rc, status, ..failure("web", "") });
    bed
}

#[test]
fn two_nodes_and_a_witness_can_lose_any_member() {
    let mut bed = bed(WEB);
    says(&mut bed, "safe", 0, "delta fails: safe\ngamma stops: safe\n");
    says(&mut bed, "status", 0, "  * Safe: yes, any one member can stop or fail\n");
    says(&mut bed, "safe -o json", 0, "\"safe\": true");
    says(&mut bed, "safe detla", 1, "did you mean `delta`?");
    bed.mode = crm_proto::local::Mode::NoQuorum;
    says(&mut bed, "safe", 1, "alpha has no quorum");
}

#[test]
fn with_the_witness_away_the_passive_node_is_needed_for_its_vote() {
    let mut bed = bed(WEB);
    bed.retouch = |reply| witness(reply, false);
    let votes = "no quorum: only 1 of 3 members would be left (offline: gamma)";
    says(&mut bed, "safe", 1, &format!("alpha fails: NOT SAFE, this stops web\n  {votes}"));
    says(&mut bed, "audit", 0, &format!("alpha  STOPS web: {votes}"));
    says(&mut bed, "status", 0, "Safe: NO, services stop ");
    assert!(!crm(&mut bed, "node standby alpha").1.contains("warning"));
    bed.terminal = Some(false);
    says(&mut bed, "cluster stop", 1, "without alpha, this stops web\n  no quorum");
    assert_eq!(bed.state.transient_standby("alpha"), None);
    bed.terminal = None;
    says(&mut bed, "cluster stop", 0, "warning: without alpha, this stops web");
}

#[test]
fn a_node_that_gives_up_its_vote_may_stop_but_not_fail() {
    let mut bed = bed(WEB);
    bed.retouch = |reply| witness(reply, false);
    bed.state.level = 5;
    says(&mut bed, "safe alpha", 0, "alpha stops: safe\nalpha fails: NOT SAFE");
    bed.terminal = Some(false);
    assert!(!crm(&mut bed, "cluster stop").1.contains("warning"));
    // It keeps its vote while something runs there that the cluster does not stop.
    assert_eq!(crm(&mut bed, "configure primitive own Dummy meta is-managed=false").0, 0);
    bed.runs("alpha", "own", Role::Started);
    says(&mut bed, "safe alpha", 1, "alpha stops: NOT SAFE, this stops web");
}

#[test]
fn a_node_without_a_secret_cannot_take_over() {
    let mut bed = bed(&WEB.replace("Dummy", "Dummy params fake=secret:file:/etc/key"));
    says(&mut bed, "safe delta", 0, "delta stops: safe");
    let attrs = &mut bed.state.status.nodes.get_mut("alpha").unwrap().attrs;
    attrs.insert("#missing-secrets".to_owned(), "/etc/other /etc/key".to_owned());
    says(&mut bed, "safe delta", 1, "this stops web\n  alpha lacks the secret /etc/key\n");
}

fn fill_state_disk(bed: &mut Bed, node: &str) {
    let full = r#"[{"kind":"data-full","name":"/var/lib/crm","since_ms":1}]"#;
    let attrs = &mut bed.state.status.nodes.get_mut(node).unwrap().attrs;
    attrs.insert("#findings".to_owned(), full.to_owned());
}

#[test]
fn a_node_without_room_for_its_state_cannot_take_over() {
    let mut bed = bed(WEB);
    fill_state_disk(&mut bed, "alpha");
    says(&mut bed, "safe delta", 1, "this stops web\n  /var/lib/crm on alpha is full\n");
    says(&mut bed, "safe alpha", 0, "alpha stops: safe");
}

#[test]
fn a_service_stops_when_its_clone_has_too_few_instances() {
    let clone = "primitive c Dummy\nclone cc c meta clone-min=2\norder o Mandatory: cc web\n";
    for (least, code, words) in [
        ("1", 0, "alpha stops: safe"),
        ("2", 1, "cc before it has fewer instances than its clone-min (order o)"),
    ] {
        let mut bed = bed(&format!("{WEB}{}", clone.replace('2', least)));
        bed.runs("alpha", "c", Role::Started);
        bed.runs("delta", "c", Role::Started);
        says(&mut bed, "safe alpha", code, words);
    }
}

#[test]
fn a_start_that_waits_succeeds_only_if_the_resource_runs() {
    let mut bed = bed(WEB);
    says(&mut bed, "resource start web --wait", 0, "web: target-role=Started");
    bed.runs("delta", "web", Role::Stopped);
    says(&mut bed, "resource start web", 0, "web: target-role=Started");
    says(&mut bed, "resource start web --wait --timeout 1s", 1, "web does not run");
}

#[test]
fn a_node_that_nothing_can_fence_may_stop_but_not_fail() {
    let mut bed = bed(
        "primitive web Dummy\nprimitive power stonith:fence_x params ip=1 pcmk_host_list=\"alpha delta\"\n",
    );
    bed.runs("alpha", "power", Role::Started);
    says(&mut bed, "safe", 0, "delta fails: safe");
    record(&mut bed, "alpha", &failure("power", "no route"));
    let want = "delta stops: safe\ndelta fails: NOT SAFE, this stops web\n  no working device can fence delta";
    says(&mut bed, "safe delta", 0, want);
    says(&mut bed, "safe", 1, "alpha fails: safe");
    says(&mut bed, "status", 0, "Safe: NO, services stop after a sudden loss of delta");
}

#[test]
fn capacity_counts() {
    let text = "property stonith-enabled=false placement-strategy=utilization\n\
        node alpha utilization cpu=1\nnode delta utilization cpu=4\nprimitive web Dummy utilization cpu=2\n";
    says(&mut bed(text), "safe delta", 1, "delta stops: NOT SAFE, this stops web");
}

/// Returns a cluster whose resource `disks` is promoted on alpha, and may be promoted on delta.
fn promoted_on_alpha(text: &str) -> Bed {
    let mut bed = bed(&format!("{WEB}{text}"));
    for (node, role) in [("alpha", Role::Promoted), ("delta", Role::Started)] {
        bed.runs(node, "disk", role);
        let attrs = &mut bed.state.status.nodes.get_mut(node).unwrap().attrs;
        attrs.insert("master-disk".to_owned(), "10000".to_owned());
    }
    bed
}

const PREFERS_DELTA: &str = "location home disks role=Master 100: delta\n";

#[test]
fn a_volume_needs_another_good_copy() {
    let volume = "volume r0 size=1GiB replica=alpha:/a replica=delta:/d\n\
        primitive disk ocf:linbit:drbd params drbd_resource=r0\nms disks disk\n";
    for location in ["", PREFERS_DELTA] {
        let mut bed = promoted_on_alpha(&format!("{volume}{location}"));
        says(&mut bed, "safe alpha", 1, "this stops disks\n  volume r0: delta is not up to date");
        let in_sync = ["alpha", "delta"].map(str::to_owned).into();
        let volume = "r0".to_owned();
        bed.state.apply(Command::VolumeInSync { volume, epoch: 2, in_sync, day0: 0 });
        says(&mut bed, "safe", 0, "alpha fails: safe");
    }
}

#[test]
fn a_location_promotes_nothing_on_a_node_without_room_for_its_state() {
    let clone = "primitive disk Dummy\nms disks disk\n";
    let mut bed = promoted_on_alpha(&format!("{clone}{PREFERS_DELTA}"));
    says(&mut bed, "safe alpha", 0, "alpha stops: safe");
    fill_state_disk(&mut bed, "delta");
    says(&mut bed, "safe alpha", 1, "this stops disks\n  /var/lib/crm on delta is full\n");
}

#[test]
fn a_standby_that_stops_a_service_asks_on_a_terminal_and_warns_in_a_script() {
    for (terminal, line, code) in [
        (Some(false), "node standby delta", 1),
        (Some(false), "node standby delta --force", 0),
        (Some(true), "node standby delta", 0),
        (None, "node standby delta", 0),
    ] {
        let mut bed = without_agent();
        bed.terminal = terminal;
        says(&mut bed, line, code, "warning: without delta, this stops web");
        assert_eq!(bed.state.in_standby("delta"), code == 0);
    }
}

#[test]
fn a_standby_with_wait_succeeds_only_if_the_services_run() {
    fn stopped(reply: &mut StatusReply) {
        witness(reply, true);
        if reply.state.in_standby("delta") {
            reply.plan.placements.iter_mut().for_each(|placement| placement.now.clear());
        }
    }
    // The first was foreseen. In the second, the other node has let the service down.
    for mut bed in [without_agent(), bed(WEB)] {
        bed.retouch = stopped;
        says(&mut bed, "node standby delta --wait", 1, "these services do not run now: web");
    }
    for line in ["node standby delta --wait --force", "node standby --all --wait"] {
        let mut bed = without_agent();
        bed.retouch = stopped;
        says(&mut bed, line, 0, "nothing runs on it");
    }
}

#[test]
fn without_the_witness_each_node_would_be_needed() {
    let after = crm_operations::safety::overview::after_removal(&bed(WEB).picture(), "gamma");
    assert!(after.as_ref().is_some_and(|words| words.contains("one of alpha, delta")), "{after:?}");
}

#[test]
fn a_witness_is_called_a_witness() {
    let mut bed = bed(WEB);
    for line in ["node standby gamma", "resource move web gamma"] {
        says(&mut bed, line, 1, "gamma is a witness: it only votes");
    }
}
