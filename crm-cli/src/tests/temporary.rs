//! Tests that files neither hold nor change temporary state.

use crate::test_bed::{Bed, Scratch, shown};

const TEXT: &str = "\
primitive web Dummy
primitive db Dummy
primitive batch Dummy
group both web db meta target-role=Started
clone all batch
commit
";

/// Takes nodes and resources out of service, each in a different way.
const AWAY: &[&[&str]] = &[
    &["node", "standby", "delta"],
    &["node", "maintenance", "alpha"],
    &["resource", "unmanage", "web"],
    &["resource", "stop", "all"],
];
const BACK: &[&[&str]] = &[
    &["node", "online", "delta"],
    &["node", "ready", "alpha"],
    &["resource", "manage", "web"],
    &["resource", "start", "all"],
];
const WORDS: [&str; 4] = ["standby", "maintenance", "is-managed", "Stopped"];

fn bed() -> Bed {
    let mut bed = Bed::new();
    let file = Scratch::new("temporary.crm", TEXT);
    assert_eq!(bed.crm(&["configure", "-f", &file.path()]).0, 0);
    bed
}

fn run(bed: &mut Bed, all: &[&[&str]]) {
    for words in all {
        let (code, _, said) = bed.crm(words);
        assert_eq!(code, 0, "{words:?}: {said}");
    }
}

/// Writes the configuration to files with every command that can do so.
fn files(bed: &mut Bed) -> Vec<Scratch> {
    let mut all = vec![Scratch::new("export.yaml", &bed.crm(&["export"]).1)];
    for name in ["save.crm", "save.yaml"] {
        let file = Scratch::new(name, "");
        assert_eq!(bed.crm(&["configure", "save", &file.path()]).0, 0);
        all.push(file);
    }
    all.push(Scratch::new("session.yaml", &bed.crm(&["configure", "export"]).1));
    all
}

#[test]
fn files_have_no_temporary_state_and_show_has_it() {
    let mut bed = bed();
    for change in [AWAY, BACK] {
        run(&mut bed, change);
        for file in files(&mut bed) {
            let text = std::fs::read_to_string(file.path()).unwrap();
            assert!(text.contains("batch") && text.contains("Started"), "{text}");
            assert!(!WORDS.iter().any(|word| text.contains(word)), "{text}");
        }
        let (_, shown, _) = bed.crm(&["configure", "show"]);
        assert!(shown.contains("standby=") && shown.contains("is-managed="), "{shown}");
    }
    run(&mut bed, AWAY);
    let (_, _, said) = bed.crm(&["export"]);
    assert!(said.contains("left out") && said.contains("standby=on of delta"), "{said}");
}

#[test]
fn a_file_from_before_ends_neither_a_drain_nor_other_work() {
    let mut bed = bed();
    let mut before = files(&mut bed);
    // One that does not even name the nodes.
    before.push(Scratch::new("hand.crm", TEXT));
    run(&mut bed, AWAY);
    let away = shown(&bed.state.cib);
    for file in &before {
        let path = file.path();
        let load: [&[&str]; 2] =
            [&["configure", "load", "replace"], &["configure", "load", "update"]];
        for command in [&["diff"][..], &["apply"], load[0], load[1]] {
            let (code, _, said) = bed.crm(&[command, &[&path]].concat());
            assert_eq!(code, 0, "{command:?} {path}: {said}");
            assert_eq!(shown(&bed.state.cib), away, "{command:?} {path}: {said}");
        }
        let (_, out, said) = bed.crm(&["diff", &path]);
        assert!(out.is_empty() && said.contains("standby=on of delta"), "{out}{said}");
    }
}

#[test]
fn a_file_that_names_the_state_sets_it() {
    let mut bed = bed();
    run(&mut bed, AWAY);
    let text = shown(&bed.state.cib);
    let back = text.replace("standby=on", "standby=off").replace("=Stopped", "=Started");
    for (text, on) in [(&back, false), (&text, true)] {
        let file = Scratch::new("named.crm", text);
        let (code, _, said) = bed.crm(&["apply", &file.path()]);
        assert_eq!(code, 0, "{said}");
        assert_eq!(bed.state.cib.node("delta").unwrap().attributes.flag("standby"), Some(on));
        assert_eq!(shown(&bed.state.cib).contains("target-role=Stopped"), on);
    }
}

#[test]
fn a_deleted_node_comes_back_as_it_was() {
    let mut bed = bed();
    run(&mut bed, AWAY);
    let (code, _, said) = bed.crm(&["configure", "delete", "delta"]);
    assert_eq!(code, 0, "{said}");
    assert_eq!(bed.state.cib.node("delta").unwrap().attributes.get("standby"), Some("on"));
}
