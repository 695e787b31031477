//! Tests that what runs is not deleted by mistake: the whole change is refused, unless it is
//! forced.

use crate::test_bed::{Bed, Scratch, shown};
use crm_core::cib::Role;

const TEXT: &str = "\
property stonith-enabled=false
volume r0 size=1GiB replica=alpha:/a replica=delta:/d
primitive disk ocf:linbit:drbd params drbd_resource=r0
ms ms_disk disk
primitive web Dummy
primitive db Dummy
primitive idle Dummy
group both web db
location here idle 10: alpha
commit
";

/// Creates a cluster in which everything except `idle` runs.
fn bed() -> Bed {
    let mut bed = Bed::new();
    let file = Scratch::new("running.crm", TEXT);
    let (code, _, words) = bed.crm(&["configure", "-f", &file.path()]);
    assert_eq!(code, 0, "{words}");
    for (node, id, role) in [
        ("alpha", "disk", Role::Promoted),
        ("delta", "disk", Role::Started),
        ("alpha", "web", Role::Started),
        ("alpha", "db", Role::Started),
    ] {
        bed.runs(node, id, role);
    }
    bed
}

/// Runs a session from a file.
fn session(bed: &mut Bed, text: &str) -> (u8, String) {
    let file = Scratch::new("session.crm", text);
    let (code, _, words) = bed.crm(&["configure", "-f", &file.path()]);
    (code, words)
}

/// A session, and what its refusal says.
const REFUSED: &[(&str, &[&str])] = &[
    ("delete web", &["web runs on alpha", "crm resource stop web --wait", "--force"]),
    ("delete --cascade web", &["web runs on alpha"]),
    ("delete both web db", &["web runs on alpha", "db runs on alpha", "crm resource stop both"]),
    ("delete ms_disk", &["disk runs on alpha and delta", "crm resource stop ms_disk --wait"]),
    ("delete r0", &["the volume r0 is in use", "crm resource stop ms_disk --wait"]),
    ("rename web site", &["web runs on alpha"]),
    ("erase", &["web runs on alpha", "the volume r0 is in use"]),
    ("delete idle --cascade\ndelete web", &["web runs on alpha"]),
    ("delete --force db\ndelete web\nprimitive web2 Dummy", &["only resource in `both`"]),
    ("delete --force db\ndelete ms_disk", &["disk runs on"]),
];

#[test]
fn what_runs_is_not_deleted_and_nothing_else_of_the_change_is_done() {
    for (text, says) in REFUSED {
        let mut bed = bed();
        let before = bed.state.clone();
        let (code, words) = session(&mut bed, &format!("{text}\ncommit\n"));
        assert_eq!(code, 1, "{text}: {words}");
        for part in *says {
            assert!(words.contains(part), "{text}: no `{part}` in\n{words}");
        }
        assert!(bed.state == before, "{text} changed something");
        if !text.contains('\n') {
            let line: Vec<&str> = text.split(' ').collect();
            let (code, _, words) = bed.crm(&[&["configure"], &line[..]].concat());
            assert!(code == 1 && bed.state == before, "crm configure {text}: {words}");
        }
    }
}

#[test]
fn changes_that_stop_nothing_by_deleting_it_need_no_force() {
    for text in [
        "delete idle --cascade",
        "delete here",
        // The members of a group run on without it.
        "delete both",
        "delete both web\nprimitive web Dummy params fake=2\ngroup both web db",
        "delete ms_disk\nms ms_disk disk meta notify=true",
        "property maintenance-mode=true\ndelete both web",
    ] {
        let mut bed = bed();
        let (code, words) = session(&mut bed, &format!("{text}\ncommit\n"));
        assert_eq!(code, 0, "{text}: {words}");
    }
    let mut bed = bed();
    assert_eq!(bed.crm(&["resource", "unmanage", "web"]).0, 0);
    assert_eq!(bed.crm(&["configure", "delete", "web"]).0, 0);
}

#[test]
fn with_force_it_is_deleted_and_named() {
    for words in [
        &["configure", "delete", "--force", "web"][..],
        &["configure", "delete", "-f", "web"],
        &["configure", "--force", "delete", "web"],
        &["-F", "configure", "delete", "web"],
        &["--force", "configure", "delete", "web"],
        &["configure", "erase", "--force"],
        &["-F", "configure", "erase"],
    ] {
        let mut bed = bed();
        let (code, _, said) = bed.crm(words);
        assert_eq!(code, 0, "{words:?}: {said}");
        assert!(said.contains("web runs on alpha: it will be stopped"), "{words:?}: {said}");
        assert!(bed.state.cib.primitive("web").is_none(), "{words:?}");
    }
    let mut bed = bed();
    let (code, words) = session(&mut bed, "delete web\ncommit --force\ndelete ms_disk\ncommit\n");
    assert!(code == 1 && words.contains("disk runs on"), "force is for one commit: {words}");
    assert!(bed.state.cib.primitive("web").is_none());
}

#[test]
fn erase_takes_no_other_words() {
    let mut bed = bed();
    let before = bed.state.clone();
    for (word, says) in [("nodes", "crm cluster remove"), ("web", "erase [--force]")] {
        let (code, _, words) = bed.crm(&["-F", "configure", "erase", word]);
        assert!(code == 1 && words.contains(says), "{words}");
        assert!(bed.state == before);
    }
}

#[test]
fn a_file_is_the_whole_configuration_but_an_empty_one_is_a_mistake() {
    let file = |text: &str| Scratch::new("whole.crm", text);
    // Each cluster below has another first generation of the volume.
    let mut cib = crm_core::cib::Cib::clone(&bed().state.cib);
    let other = file(&shown(&cib));
    cib.volumes[0].day0 = 0;
    let whole = shown(&cib);
    let part = |from: &str| whole.split_inclusive('\n').filter(|l| !l.contains(from)).collect();
    let less: String = part("primitive db ");
    let less = file(&less.replace("group both web db", "group both web"));
    let torn = file(&whole.replace("volume r0", "volume r1").replace("drbd0", "drbd1"));
    let forgotten = file("primitive extra Dummy\n");
    let empty = file("# nothing\n");
    let load = ["configure", "load", "replace"];
    for command in [&["apply"][..], &load] {
        let mut bed = bed();
        let (code, _, words) = bed.crm(&[command, &[&less.path()]].concat());
        assert!(code == 0 && words.contains("db runs on alpha: it will be stopped"), "{words}");
        let before = bed.state.clone();
        let in_use = "the volume r0 is in use";
        let wrong = [(&torn, in_use), (&forgotten, in_use), (&empty, "web runs on alpha")];
        for (file, says) in wrong {
            let (code, _, words) = bed.crm(&[command, &[&file.path()]].concat());
            assert!(code == 1 && words.contains(says), "{command:?}: {words}");
            assert!(bed.state == before);
        }
        // Another `day0` does not make it another volume.
        let (code, _, words) = bed.crm(&[command, &[&other.path()]].concat());
        assert!(code == 0 && bed.state.cib.volumes == before.cib.volumes, "{words}");
        let (code, _, words) = bed.crm(&[&["--force"], command, &[&empty.path()]].concat());
        assert!(code == 0 && bed.state.cib.resources.is_empty(), "{words}");
    }
}

#[test]
fn a_person_is_asked_before_a_service_stops_as_a_side_effect_and_a_script_is_warned() {
    let less =
        shown(&bed().state.cib).replace("primitive db Dummy\n", "").replace(" web db", " web");
    let less =
        Scratch::new("less.crm", &regex::Regex::new("day0=\\w+").unwrap().replace(&less, ""));
    let ban = "configure location never web rule -inf: defined #uname".split(' ').collect();
    for (words, says) in
        [(vec!["apply", &less.path()], "db runs on alpha"), (ban, "this stops db, web")]
    {
        for (answer, code) in [(Some(false), 1), (Some(true), 0), (None, 0)] {
            let mut bed = bed();
            bed.terminal = answer;
            let (version, (got, _, said)) = (bed.state.version, bed.crm(&words));
            assert!(got == code && said.contains(says), "{words:?}: {said}");
            assert_eq!(bed.state.version == version, code == 1);
        }
    }
    let mut bed = bed();
    bed.terminal = Some(false);
    assert_eq!(bed.crm(&["resource", "meta", "both", "set", "target-role", "Stopped"]).0, 0);
    assert_eq!(bed.crm(&["configure", "property", "stop-all-resources=true"]).0, 0);
}

#[test]
fn a_person_is_asked_before_a_volume_that_nothing_uses_is_deleted() {
    let mut bed = bed();
    bed.state.status.nodes.clear();
    bed.terminal = Some(false);
    let (code, _, said) = bed.crm(&["apply", &Scratch::new("none.crm", "# nothing\n").path()]);
    assert!(code == 1 && said.contains("this deletes the volume r0"), "{said}");
}

#[test]
fn undo_ends_the_first_standby_of_a_node() {
    let mut bed = Bed::new();
    assert_eq!(bed.crm(&["node", "standby", "delta"]).0, 0);
    assert!(bed.crm(&["undo"]).0 == 0 && !bed.state.in_standby("delta"));
}
