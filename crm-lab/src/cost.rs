//! Measures what a user's commands cost: time from start to end, and memory.

use crate::lab::Lab;
use crate::{node, shell, ui};
use anyhow::{Context, Result, ensure};
use crm_proto::local;
use nix::sys::resource::{UsageWho, getrusage};
use serde_json::{Value, json};
use std::process::{Command, Stdio};
use std::time::Instant;

/// How often each command runs. The median time is the result.
const RUNS: usize = 51;
/// The name of each figure, the command, and its targets in milliseconds and MiB.
const COMMANDS: [(&str, &str, f64, f64); 8] = [
    ("help", "--help", 10.0, 25.0),
    ("completion", "__complete resource mo", 10.0, 25.0),
    ("status", "status", 10.0, 25.0),
    ("show", "configure show", 10.0, 25.0),
    ("convert", "convert --to xml small.crm", 10.0, 25.0),
    ("plan", "plan small.crm", 10.0, 25.0),
    ("load_1000", "configure -f session", 60.0, f64::INFINITY),
    (SHOW_LARGE, "configure show", 10.0, f64::INFINITY),
];
/// Before this figure, the large file is committed.
const SHOW_LARGE: &str = "show_1000";
/// How often the large file is committed. The cluster probes all its resources each time.
const COMMITS: usize = 5;
/// A session that loads the large file and shows it, without a commit.
const SESSION: &str = "load update large.crm\nshow\nrefresh\n";

/// Runs a command many times and prints its figures. This needs a process of its own, because the
/// system keeps only the memory of the largest child.
pub(crate) fn measure(words: &[String]) -> Result<()> {
    let (program, rest) = words.split_first().context("a command")?;
    let mut times = Vec::new();
    for _ in 0..RUNS {
        let mut command = shell::command(program);
        command.args(rest).stdin(Stdio::null()).stdout(Stdio::null());
        let start = Instant::now();
        let ended = command.status().with_context(|| format!("run `{program}`"))?;
        times.push(start.elapsed().as_secs_f64() * 1000.0);
        let changes = ended.code() == Some(2) && rest.first().is_some_and(|word| word == "plan");
        ensure!(ended.success() || changes, "`{}` ended with {ended}", words.join(" "));
    }
    times.sort_by(f64::total_cmp);
    let median = times.get(RUNS / 2).copied().unwrap_or_default();
    let kib = u32::try_from(getrusage(UsageWho::RUSAGE_CHILDREN)?.max_rss())?;
    ui::say(&json!({ "ms": median, "mib": f64::from(kib) / 1024.0 }).to_string());
    Ok(())
}

/// Returns the median time of a commit of the large file, in milliseconds. It stays committed.
fn commit(crm: &dyn Fn() -> Command) -> Result<f64> {
    let mut times = Vec::new();
    for _ in 0..COMMITS {
        shell::run(crm().args(["apply", "small.crm", "--force", "--wait", "--timeout", "10m"]))?;
        let start = Instant::now();
        shell::run(crm().args(["configure", "load", "update", "large.crm"]))?;
        times.push(start.elapsed().as_secs_f64() * 1000.0);
        shell::run(crm().args(["resource", "start", "p0", "--wait", "--timeout", "10m"]))?;
    }
    times.sort_by(f64::total_cmp);
    times.get(COMMITS / 2).copied().context("a time")
}

/// Measures the commands that people wait for, against the daemon of the first node. Returns the
/// figures, and the targets that were missed.
pub(crate) fn commands(lab: &Lab) -> Result<(Value, Vec<String>)> {
    let nodes = lab.nodes()?;
    let first = nodes.first().context("a lab has nodes")?;
    let own = std::env::current_exe().context("find the own executable")?;
    let socket = node::path(lab, first, local::SOCKET)?;
    let (mut figures, mut missed) = (serde_json::Map::new(), Vec::new());
    let dir = socket.parent().context("the directory of the socket")?;
    let crm = || {
        let mut command = shell::command(&own);
        command.current_dir(dir).env("CRM_SOCKET", &socket);
        command
    };
    let present = shell::run(crm().args(["configure", "show"]))?;
    for (file, count) in [("small.crm", 1), ("large.crm", 1000)] {
        let one = |n| format!("primitive p{n} Dummy params fake={n} op monitor interval=1h\n");
        let text = format!("{present}\n{}", String::from_iter((0..count).map(one)));
        std::fs::write(dir.join(file), text).with_context(|| format!("write {file}"))?;
    }
    std::fs::write(dir.join("session"), SESSION).context("write the session")?;
    for (name, words, milliseconds, mebibytes) in COMMANDS {
        if name == SHOW_LARGE {
            let time = commit(&crm)?;
            ui::say(&format!("  commit_1000, crm configure load update large.crm: {time:.1} ms"));
            figures.insert("commit_1000".to_owned(), json!({ "ms": time }));
        }
        let mut command = crm();
        command.args(["demo", "cost"]).arg(&own).args(words.split(' '));
        let found: Value =
            serde_json::from_str(&shell::run(&mut command)?).context("read the figures")?;
        let value = |key: &str| found.get(key).and_then(Value::as_f64).context("a figure");
        let (time, memory) = (value("ms")?, value("mib")?);
        ui::say(&format!("  {name}, crm {words}: {time:.1} ms, {memory:.1} MiB"));
        if time > milliseconds || memory > mebibytes {
            missed.push(format!(
                "{name}: {time:.1} ms of {milliseconds}, {memory:.1} MiB of {mebibytes}"
            ));
        }
        figures.insert(name.to_owned(), found);
    }
    Ok((Value::Object(figures), missed))
}
