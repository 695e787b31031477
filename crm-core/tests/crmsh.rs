//! Compares generated statements, right and wrong ones, with Debian's crmsh.
#![cfg(test)]

mod common;

use common::{Maker, parse};
use crm_core::check::{ListedAgents, Spans, validate};
use crm_core::text::{Dice, show};
use regex::Regex;
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};

/// A range of dates with one end, and braces in a quoted value.
const MORE: &str = r#"date in (start|end)=|"two \w+\{\w+\} words""#;

/// Returns crmsh's answer to each text.
#[expect(clippy::unwrap_in_result, reason = "`None` means skipped, not failed")]
fn ask(texts: &[String]) -> Option<Vec<Value>> {
    let version = Command::new("dpkg-query").args(["-W", "-f=${Version}", "crmsh"]).output();
    if !version.is_ok_and(|said| said.stdout.starts_with(b"4.4.")) {
        eprintln!("SKIPPED: crmsh 4.4, as in Debian 12, is not installed");
        return None;
    }
    let mut python = Command::new("/usr/bin/python3");
    python
        .arg("-B")
        .arg(concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/judges/crmsh_oracle.py"))
        .env("TMPDIR", env!("CARGO_TARGET_TMPDIR"));
    let mut child =
        python.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let one = |text: &String| {
        writeln!(child.stdin.as_mut().unwrap(), "{}", json!({ "input": text })).unwrap();
        serde_json::from_str(&lines.next().expect("crmsh is installed").unwrap()).unwrap()
    };
    let answers = texts.iter().map(one).collect();
    assert!(child.wait().unwrap().success());
    Some(answers)
}

/// Makes one mistake in a statement.
fn mistake(statement: &str, maker: &mut Maker) -> String {
    let mut words: Vec<String> = statement.split(' ').map(str::to_owned).collect();
    let at = 1 + maker.below(words.len() - 1);
    match maker.below(7) {
        0 => drop(words.remove(at)),
        1 => words.insert(at, words[at].clone()),
        2 => words.swap(at - 1, at),
        3 => words[at].insert(1, 'x'),
        4 => words.insert(at, ["(", ")", "[", "]"][maker.below(4)].to_owned()),
        5 => words[at] = words[at].split(['=', ':']).next().unwrap().to_owned(),
        _ => words.truncate(at),
    }
    words.join(" ")
}

fn texts(count: u64, wrong: bool) -> Vec<String> {
    let one = |seed: u64| {
        let mut maker =
            Maker { seed: seed.wrapping_mul(0x9e37_79b9_7f4a_7c15), ..Maker::default() };
        let statement = maker.statement();
        let statement = if wrong { mistake(&statement, &mut maker) } else { statement };
        // crmsh leaves out the targets of fencing levels if there are as many as nodes.
        let spare =
            if statement.starts_with("fencing") { "node a\nnode b\nnode c\nnode d\n" } else { "" };
        // A constraint is shown with one spelling of roles.
        let statement = if statement.contains("romoted") {
            statement.replace("Master", "Promoted").replace("Slave", "Unpromoted")
        } else {
            statement
        };
        // crmsh splits `$ID:NAME=VALUE` at the last `=`.
        let statement =
            if statement.contains(":name") { statement.replace("'a=", "'a") } else { statement };
        format!("{spare}{}{statement}", maker.prelude)
    };
    (0..count).map(one).collect()
}

fn report(wrong: &[String]) {
    let mut short: Vec<&str> = wrong.iter().map(String::as_str).collect();
    short.sort_by_key(|text| text.len());
    assert!(
        wrong.is_empty(),
        "{} differ:\n{}",
        wrong.len(),
        short[..short.len().min(40)].join("\n")
    );
}

fn right(count: u64) {
    let texts = texts(count, false);
    let Some(answers) = ask(&texts) else { return };
    // The differences that docs/reference/compat.md names: ids that nothing refers to are shown,
    // and neighbouring sets stay apart.
    let named = Regex::new(r" \$id=id\d+|\$id\d+:|\( ([^()]*) sequential=true \)").unwrap();
    let (mut wrong, mut compared) = (Vec::new(), 0);
    for (text, answer) in texts.iter().zip(&answers) {
        let ours = parse(text).map_or_else(|error| error, |cib| show(&cib));
        let (true, Some(shown), Some(xml)) =
            (answer["ok"] == true, answer["show"].as_str(), answer["xml"].as_str())
        else {
            continue;
        };
        // docs/reference/compat.md names this refusal.
        if ours.contains("has levels twice") {
            continue;
        }
        compared += 1;
        let stored = crm_core::text::from_xml(xml)
            .map_or_else(|wrong| wrong[0].to_string(), |loaded| show(&loaded.cib));
        // crmsh shows XML for what it cannot read back.
        for theirs in [&stored, shown].into_iter().filter(|text| !text.contains("xml <")) {
            let [a, b] =
                [&ours, theirs].map(|text| named.replace_all(text.trim_end(), "$1") + "\n.");
            wrong.extend(a.lines().zip(b.lines()).find(|(a, b)| a != b).map(|(a, b)| {
                format!("{}\n  ours   {a}\n  theirs {b}", text.lines().last().unwrap())
            }));
        }
    }
    println!("{compared} of {count} statements were compared");
    report(&wrong);
    assert!(compared * 100 >= count * 97, "crmsh accepts only {compared} of {count}");
}

fn wrong(count: u64) {
    // crmsh accepts about half of the changed statements.
    let texts = texts(count * 5 / 2, true);
    let Some(answers) = ask(&texts) else { return };
    let refused: Vec<_> =
        texts.iter().zip(&answers).filter(|(_, answer)| answer["ok"] != true).collect();
    // These errors are about agents and objects that the generator does not define.
    let counts = |code: &str| !matches!(code, "CRM0012" | "CRM0014" | "CRM0026");
    let valid = |cib| {
        !validate(&cib, &Spans::new(), &ListedAgents::default())
            .iter()
            .any(|d| d.is_error() && counts(&d.code))
    };
    // What docs/reference/compat.md lists as accepted here only.
    let more = Regex::new(MORE).unwrap();
    let accepted =
        refused.iter().filter(|(text, _)| !more.is_match(text) && parse(text).is_ok_and(valid));
    let accepted = accepted.map(|(text, answer)| {
        format!(
            "{}\n  {}",
            text.lines().last().unwrap(),
            answer["log"][0]
                .as_str()
                .or_else(|| answer["error"].as_str())
                .unwrap_or_default()
                .split(" parsing")
                .next()
                .unwrap()
        )
    });
    println!("crmsh refuses {} statements", refused.len());
    report(&accepted.collect::<Vec<_>>());
    assert!(refused.len() as u64 >= count, "only {} are wrong", refused.len());
}

#[test]
fn what_crmsh_accepts_is_stored_and_shown_the_same() {
    right(500);
}

#[test]
fn what_crmsh_refuses_is_refused() {
    wrong(100);
}

#[test]
#[ignore = "cargo xtask accept --all"]
fn ten_thousand_statements_are_the_same() {
    right(10_000);
}

#[test]
#[ignore = "cargo xtask accept --all"]
fn two_thousand_wrong_statements_are_refused() {
    wrong(2_000);
}
