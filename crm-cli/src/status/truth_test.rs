//! Tests that all views of the status tell of the same problems, and hide none.

use crate::test_bed::Bed;
use crate::tests::safe::{bed, crm, failure, record, says};
use crm_core::cib::Role;
use crm_core::fencing::{Action, Record, Verdict};
use crm_core::plan::Situation;
use crm_core::status::NodeView;
use crm_core::store::Command;
use crm_operations::status::node_report::ATTRIBUTE;
use crm_proto::block::ReplicaReport;
use crm_proto::local::{Mode, StatusReply};

const TEXT: &str = "\
primitive power stonith:fence_x params ip=1 pcmk_host_list=\"alpha delta\"
volume r0 size=1GiB replica=alpha:/a replica=delta:/d
primitive disk ocf:linbit:drbd params drbd_resource=r0
ms disks disk
primitive web Dummy
";

/// Returns a cluster without problems, whose services run on delta.
fn healthy() -> Bed {
    let mut bed = bed(TEXT);
    let in_sync = ["alpha", "delta"].map(str::to_owned).into();
    bed.state.apply(Command::VolumeInSync { volume: "r0".to_owned(), epoch: 2, in_sync, day0: 0 });
    bed.runs("alpha", "power", Role::Started);
    bed.runs("alpha", "disk", Role::Started);
    bed.runs("delta", "disk", Role::Promoted);
    says(&mut bed, "status --check", 0, "CLUSTER OK");
    bed
}

fn delta_is(reply: &mut StatusReply, view: NodeView) {
    let line = reply.nodes.get_mut("delta").unwrap();
    (line.alive, line.online) = (view.pending, false);
    let nodes = [("alpha".to_owned(), NodeView::ONLINE), ("delta".to_owned(), view)].into();
    reply.situation = Some(Situation { nodes, quorate: true, ..Situation::default() });
}

fn set(bed: &mut Bed, node: &str, name: &str, value: Option<&str>) {
    let attrs = vec![(name.to_owned(), value.map(str::to_owned))];
    bed.state.apply(Command::SetAttrs { node: node.to_owned(), session: None, attrs });
}

/// Checks that each view tells of a problem.
#[track_caller]
fn all_tell(bed: &mut Bed, exit: u8, code: &str, words: &str) {
    says(bed, "status --check", exit, words);
    says(bed, "status", 0, words);
    says(bed, "cluster health", 1, words);
    let json: serde_json::Value = serde_json::from_str(&crm(bed, "status -o json").1).unwrap();
    let problems = json["crm"]["problems"].as_array().unwrap();
    let is_it =
        |p: &serde_json::Value| p["code"] == code && p["text"].as_str().unwrap().contains(words);
    assert!(problems.iter().any(is_it), "{problems:?}");
}

#[test]
fn services_on_a_node_that_cannot_be_fenced_are_not_started() {
    let mut bed = healthy();
    bed.retouch = |reply| delta_is(reply, NodeView::LOST);
    // The first failure belongs to an earlier start of delta.
    bed.state.status.nodes.get_mut("delta").unwrap().session = 2;
    for ended_ms in 1..=5 {
        bed.state.fencing.history.push(Record {
            target: "delta".to_owned(),
            action: Action::Reboot,
            reason: "it was lost".to_owned(),
            origin: "alpha".to_owned(),
            automatic: true,
            begun_ms: ended_ms,
            ended_ms,
            verdict: Verdict::Failed { why: "no route".to_owned() },
            attempts: Vec::new(),
            notes: Vec::new(),
        });
    }
    let words =
        "delta could not be fenced in 4 attempts (no route), and these wait for it: disks, web";
    all_tell(&mut bed, 2, "fencing-failed", words);
    for line in ["status", "status -n", "resource status", "events"] {
        let (_, out) = crm(&mut bed, line);
        assert!(out.contains("UNCLEAN") && !out.contains("Promoted"), "{out}");
        assert!(!out.lines().any(|line| line.contains("web") && line.contains("Started")), "{out}");
    }
    says(&mut bed, "status", 0, "UpToDate: [ alpha ]  unknown: [ delta ]");
    says(&mut bed, "status", 0, "crm node fence delta --confirm");
    says(&mut bed, "status --check", 2, "crm node fence delta --confirm");
    says(&mut bed, "status -o json", 0, "\"role\": \"Unknown\"");
    says(&mut bed, "resource status web", 0, "NOT KNOWN to run");
    says(&mut bed, "history node delta", 0, "fencing of delta begins, because it was lost");
    for id in ["web", "disks"] {
        let (_, out) = crm(&mut bed, &format!("why {id}"));
        assert!(
            out.contains("was last seen on delta") && !out.contains("delta  runs here"),
            "{out}"
        );
    }
}

#[test]
fn services_on_a_pending_node_do_not_count_as_running() {
    let mut bed = healthy();
    bed.retouch = |reply| delta_is(reply, NodeView::PENDING);
    says(&mut bed, "status --check", 2, "resource web: not known to run (last seen on delta)");
    says(&mut bed, "status", 0, "UNKNOWN delta");
    says(&mut bed, "why web", 0, "was last seen on delta");
    all_tell(&mut bed, 2, "node-pending", "node delta: pending");
}

#[test]
fn what_a_node_finds_on_its_machine_is_told_everywhere() {
    for (node, kind, name, exit, code, words) in [
        ("delta", "mount-filling", "/srv", 1, "no-space", "/srv on delta has less than 10 %"),
        ("delta", "mount-full", "/srv", 2, "no-space", "/srv on delta is full"),
        ("delta", "mount-damaged", "/srv", 1, "file-system-damaged", "/srv on delta has errors"),
        ("alpha", "data-full", "/var/lib/crm", 2, "no-space", "/var/lib/crm on alpha is full"),
        ("alpha", "address-missing", "10.0.0.1", 1, "address-missing", "its address 10.0.0.1"),
        ("alpha", "alert-missing", "/bin/mial", 1, "alert-missing", "alpha cannot run /bin/mial"),
        ("alpha", "blockd-silent", "", 1, "daemon-silent", "crm-blockd on alpha does not answer"),
        ("delta", "blockd-silent", "", 2, "daemon-silent", "crm-blockd on delta does not answer"),
        ("delta", "volume-failing", "r0", 2, "volume-failing", "writes fail on delta"),
        ("delta", "volume-suspended", "r0", 2, "volume-suspended", "all writes wait on delta"),
    ] {
        let mut bed = healthy();
        let report = serde_json::json!([{ "kind": kind, "name": name, "since_ms": 1 }]).to_string();
        set(&mut bed, node, ATTRIBUTE, Some(&report));
        all_tell(&mut bed, exit, code, words);
        assert_eq!(crm(&mut bed, "doctor").1.contains(words), node == "alpha", "{kind}");
    }
    let mut bed = healthy();
    set(
        &mut bed,
        "alpha",
        ATTRIBUTE,
        Some(r#"[{"kind":"peer-silent","name":"delta","since_ms":1}]"#),
    );
    all_tell(&mut bed, 2, "daemon-silent", "crmd on delta does not answer");
    let mut bed = healthy();
    set(&mut bed, "alpha", "#missing-secrets", Some("/etc/crm/secret.a /etc/b"));
    all_tell(&mut bed, 1, "secret-missing", "/etc/crm/secret.a, /etc/b");
}

#[test]
fn a_replica_that_blockd_has_not_loaded_is_not_up_to_date() {
    let mut bed = healthy();
    set(&mut bed, "alpha", &ReplicaReport::attribute("r0"), None);
    all_tell(&mut bed, 1, "replica-not-loaded", "crm-blockd on alpha has not loaded it");
    says(&mut bed, "status", 0, "UpToDate: [ delta ]  not loaded: [ alpha ]");
    bed.report("r0", "alpha", crm_proto::block::DiskState::Diskless, None);
    says(&mut bed, "status", 0, "UpToDate: [ delta ]  unknown: [ alpha ]");
}

#[test]
fn a_resource_that_has_failed_or_keeps_crashing_does_not_serve() {
    let mut bed = healthy();
    record(&mut bed, "delta", &failure("web", ""));
    says(&mut bed, "status --check", 2, "web: not recovered after a failure on delta");
    bed.history("delta").get_mut("web").unwrap().failure = None;
    says(&mut bed, "status --check", 1, "WARNING: web has failed on delta");
    bed.history("delta").get_mut("web").unwrap().fail_count = 7;
    all_tell(&mut bed, 2, "resource-crashing", "web has failed 7 times on delta");
    says(&mut bed, "history resource web", 0, "the last of 7 failures");
    bed.retouch = |reply| reply.now_ms += 60_000;
    says(&mut bed, "status --check", 1, "web has failed 7 times");
}

#[test]
fn the_check_is_short() {
    let many: String = (0..17).map(|n| format!("primitive r{n} Dummy\n")).collect();
    let mut bed = bed(&format!("{TEXT}{many}"));
    let (_, line) = crm(&mut bed, "status --check");
    assert!(line.contains("and 16 more") && line.matches("; ").count() < 6, "{line}");
    bed.retouch = |reply| (reply.mode, reply.quorate) = (Mode::NoQuorum, false);
    assert_eq!(crm(&mut bed, "status --check"), (2, "CLUSTER CRITICAL: no quorum\n".to_owned()));
}

#[test]
fn the_words_of_agents_and_operators_change_no_terminal_and_fake_no_line() {
    let mut bed = healthy();
    record(&mut bed, "delta", &failure("web", "\x1b[2J\r\nfake"));
    let edit = crm_core::store::Edit::NodeAttr {
        node: "alpha".to_owned(),
        name: "site".to_owned(),
        value: Some("b".to_owned()),
    };
    let (author, message) = ("eve".to_owned(), "\x1b[2J\nfake  root@alpha".to_owned());
    bed.state.apply(Command::Edit { edits: vec![edit], author, message, when_ms: 1 });
    for terminal in [None, Some(false)] {
        bed.terminal = terminal;
        for line in ["status", "cluster health", "history events", "log", "why web", "audit"] {
            let (_, out) = crm(&mut bed, line);
            assert!(out.contains("\\u001b[2J"), "{line}: {out}");
            assert!(!out.contains(['\x1b', '\r']) && !out.contains("\nfake"), "{line}: {out:?}");
        }
    }
}
