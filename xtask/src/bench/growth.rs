//! `cargo xtask bench growth`: measures how the processor time of the commands that examine a
//! configuration grows with its size. The results are in docs/internals/bench.md.

use super::figures::{Figures, median};
use super::keep;
use crate::exec::{self, command, say};
use std::fmt::Write as _;
use std::path::Path;

/// How many times as long a command may take for an input that is ten times as large.
const GROWTH_MAX: f64 = 15.0;
const ROUNDS: usize = 3;
const HEAD: &str = "node 1: a\nnode 2: b\nnode 3: c\nproperty stonith-enabled=false\n";

/// A kind of configuration.
struct Input {
    name: &'static str,
    /// The smaller size.
    size: usize,
    text: fn(usize) -> String,
    /// The words before the name of the file.
    commands: &'static [&'static str],
}

const INPUTS: [Input; 3] = [
    Input {
        name: "resources",
        size: 1000,
        text: resources,
        commands: &["verify", "lint", "plan --offline", "why r1 --cib", "audit --cib"],
    },
    Input { name: "volumes", size: 500, text: volumes, commands: &["verify", "plan --offline"] },
    Input {
        name: "attributes",
        size: 2000,
        text: attributes,
        commands: &["verify", "plan --offline"],
    },
];

/// Dummy resources. Each four have a location, a colocation and an order.
fn resources(count: usize) -> String {
    let mut text = String::new();
    for n in 0..count {
        let _infallible =
            writeln!(text, "primitive r{n} ocf:heartbeat:Dummy op monitor interval=10s");
    }
    for (n, node) in (0..count).step_by(4).zip(["a", "b", "c"].iter().cycle()) {
        let next = n + 1;
        let _infallible = writeln!(
            text,
            "location l{n} r{n} 100: {node}\ncolocation c{n} inf: r{next} r{n}\norder o{n} Mandatory: r{n} r{next}"
        );
    }
    text
}

fn volumes(count: usize) -> String {
    let volume =
        |n| format!("volume v{n} size=1GiB replica=a:/dev/vg/v{n} replica=b:/dev/vg/v{n}\n");
    (0..count).map(volume).collect()
}

fn attributes(count: usize) -> String {
    let pairs: Vec<String> = (0..count).map(|n| format!("key{n}=value")).collect();
    format!("node 4: d attributes {}\n", pairs.join(" "))
}

/// Runs the benchmark, stores the results, and fails when a command misses the limit.
pub(crate) fn run() -> Result<(), String> {
    let binary = exec::under_test()?;
    let dir = exec::target_dir().join("bench-growth");
    std::fs::create_dir_all(&dir).map_err(|e| format!("{}: {e}", dir.display()))?;
    let (mut figures, mut missed) = (Figures::default(), Vec::new());
    for input in &INPUTS {
        let sizes = [input.size, 10 * input.size];
        let file = |size| dir.join(format!("{}-{size}.crm", input.name));
        for size in sizes {
            std::fs::write(file(size), HEAD.to_owned() + &(input.text)(size))
                .map_err(|e| format!("{}: {e}", file(size).display()))?;
        }
        for words in input.commands {
            let (side, mut ratios) = (format!("{words}, {}", input.name), Vec::new());
            // The sizes take turns, so that other load on the machine slows both down alike.
            for _ in 0..ROUNDS {
                let [small, large] = sizes.map(|size| seconds(&binary, words, &file(size)));
                let (small, large) = (small?, large?);
                figures.note(&side, &format!("{} s", sizes[0]), small);
                figures.note(&side, &format!("{} s", sizes[1]), large);
                figures.note(&side, "growth times", large / small);
                ratios.push(large / small);
            }
            let ratio = median(&ratios).unwrap_or(f64::INFINITY);
            say(&format!("{side}: {ratio:.1} times as long (at most {GROWTH_MAX})"));
            if ratio > GROWTH_MAX {
                missed.push(side);
            }
        }
    }
    keep("growth-", &figures.json())?;
    if missed.is_empty() { Ok(()) } else { Err(format!("not met: {}", missed.join("; "))) }
}

/// Runs a command, and returns its processor time. Bash measures that in milliseconds.
fn seconds(binary: &Path, words: &str, file: &Path) -> Result<f64, String> {
    // `plan` exits with 2 if there are changes.
    let success = if words.starts_with("plan") { 2 } else { 0 };
    let script =
        format!("TIMEFORMAT='%3U %3S'; {{ time \"$@\" &>/dev/null; }} 2>&1; [ $? = {success} ]");
    let mut bash = command("bash");
    bash.env("LC_ALL", "C").args(["-c", &script, "bash"]).arg(binary);
    let said = exec::read(bash.args(words.split(' ')).arg(file))?;
    let times = said.split_whitespace().map(str::parse::<f64>);
    times.sum::<Result<f64, _>>().map_err(|e| format!("`{}` is no time: {e}", said.trim()))
}
