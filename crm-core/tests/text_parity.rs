//! The configure text against what Debian's crmsh 4.4.1 answered. It needs the cases in
//! `CRM_CASES`.

mod cases;

use crm_core::cib::Cib;
use crm_core::text::{Event, Session, show};
use regex::Regex;

#[expect(clippy::disallowed_methods, reason = "a test that reads its cases")]
fn read(path: &str) -> Option<String> {
    cases::find(path).map(|path| std::fs::read_to_string(path).expect("the cases are text"))
}

/// Runs a text; the CIB and the first refusal.
fn run(text: &str) -> (Session, Option<String>) {
    let mut session = Session::new(Cib::default(), 1);
    session.feed("case", text);
    let mut refused = None;
    while let Some(event) = session.next_event().or_else(|| session.end()) {
        if let Event::Refused(error) = event {
            refused.get_or_insert_with(|| error.to_string());
        }
    }
    (session, refused)
}

/// The configure block of a seed document, up to `quit`.
fn seed_block(seed: &str) -> &str {
    let start = seed.find("property stonith-enabled=false").expect("the block");
    let rest = seed.get(start..).expect("a start on a character");
    let end = rest.find("\nquit\n").expect("its end");
    rest.get(..end + "\nquit\n".len()).expect("an end on a character")
}

#[test]
fn the_nfs_example_commits_verbatim_and_is_shown_as_crmsh_shows_it() {
    let Some(seed) = read("seeds/002-pacemaker-drbd-nfs.txt") else { return };
    let mut session = Session::new(Cib::default(), 1);
    session.feed("<stdin>", seed_block(&seed));
    let mut verbs = Vec::new();
    while let Some(event) = session.next_event() {
        match event {
            Event::Changed => {}
            Event::Verb(verb) => verbs.push(verb.name),
            Event::Refused(error) => panic!("{}", error.render()),
        }
    }
    assert_eq!(verbs, ["show", "commit", "quit"]);
    assert_eq!(show(session.cib()), include_str!("data/nfs.show"));
}

#[test]
fn public_cases_are_shown_as_crmsh_shows_them() {
    let Some(cases) = read("conformance/crmsh/cases.jsonl") else { return };
    let (mut same, mut refused, mut differs) = (0, 0, Vec::new());
    let mut total = 0;
    for line in cases.lines() {
        let case: serde_json::Value = serde_json::from_str(line).expect("one JSON per line");
        let oracle = &case["debian_4_4_1"];
        let (Some(input), Some(expected)) = (case["input"].as_str(), oracle["show"].as_str())
        else {
            continue;
        };
        if case.get("base").is_some() || oracle["ok"] != true {
            continue;
        }
        // The oracle had no nodes: it writes levels without a target for the nodes of the day, and
        // so for none (docs/reference/compat.md).
        if expected.trim_end() == "fencing_topology" {
            assert_eq!(run(input).1, None, "{input}");
            continue;
        }
        total += 1;
        let (session, error) =
            run(&format!("{}\n{input}", oracle["prelude"].as_str().unwrap_or_default()));
        match error {
            Some(why) => {
                refused += 1;
                if std::env::args().any(|a| a == "--nocapture") {
                    println!("REFUSED {input:?}: {why}");
                }
            }
            None if show(session.cib()).trim_end() == expected.trim_end() => same += 1,
            None => differs.push((input.to_owned(), expected.to_owned(), show(session.cib()))),
        }
    }
    for (input, expected, ours) in &differs {
        println!("DIFFERS\n{input}\n--- crmsh\n{expected}\n--- ours\n{ours}");
    }
    println!("{total} cases: {same} the same, {} differ, {refused} refused", differs.len());
    // Comments, and ids that nothing refers to, are shown here (docs/reference/compat.md). All
    // else has to be the same in these cases too.
    let added = Regex::new(r"(?m)^#.*\n|\$id=\S+ |\$[\w-]+:").expect("a valid expression");
    differs.retain(|(_, theirs, ours)| added.replace_all(ours, "").trim_end() != theirs.trim_end());
    assert!(same >= 410 && refused == 0 && differs.is_empty(), "{same} of {total} the same");
}
