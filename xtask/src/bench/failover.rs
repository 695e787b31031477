//! `cargo xtask bench failover`: measures the time until the address answers after a kill, a drain
//! and a cold start. The same code measures real Pacemaker + Corosync for comparison. Also measures
//! the cost of an idle node and false failure detections under CPU load. The results are in
//! docs/internals/bench.md.

use super::figures::{COLD, DEFAULTS, DRAIN, Figures, GAP, KILL, TOKEN, verdicts};
use super::probe::{self, Probe, now};
use super::service::{LIMIT, settled};
use super::side::{NODES, Side, Whose};
use super::{cost, keep};
use crate::exec::{self, is_root, pause, say};
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

/// Pause before a kill. A survivor that has just started considers no node dead within its first 3
/// s (`START_GRACE_MS`, crm-quorum/src/mode.rs).
const STEADY: Duration = Duration::from_millis(3500);
/// Pause before every other failure. A varying time is added, so that the failures do not always
/// hit a cluster's timers at the same phase.
const CALM: Duration = Duration::from_millis(700);

/// Parts that can be selected. Without a selection, all but `hogs` run.
const PARTS: [&str; 6] = ["normal", "fast", "defaults", "token", "nfs", "hogs"];

/// The options of the command line.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Wish {
    executable: Option<PathBuf>,
    rounds: u32,
    hogs: u32,
    parts: Vec<String>,
}

impl Wish {
    fn parse(words: &[String]) -> Result<Self, String> {
        let mut wish = Self { executable: None, rounds: 10, hogs: 0, parts: Vec::new() };
        let mut words = words.iter();
        while let Some(word) = words.next() {
            let mut value = || words.next().ok_or_else(|| format!("{word} what?"));
            let number = |text: &String| text.parse().map_err(|e| format!("{word} {text}: {e}"));
            match word.as_str() {
                "--rounds" => wish.rounds = number(value()?)?,
                "--hogs" => wish.hogs = number(value()?)?,
                "--only" => wish.parts = value()?.split(',').map(str::to_owned).collect(),
                option if option.starts_with("--") => return Err(format!("unknown: {option}")),
                path => wish.executable = Some(PathBuf::from(path)),
            }
        }
        if let Some(part) = wish.parts.iter().find(|part| !PARTS.contains(&part.as_str())) {
            return Err(format!("no part `{part}`: {}", PARTS.join(", ")));
        }
        if wish.parts.iter().any(|part| part == "hogs") && wish.hogs == 0 {
            wish.hogs = 10;
        }
        Ok(wish)
    }

    fn wants(&self, part: &str) -> bool {
        self.parts.is_empty() || self.parts.iter().any(|wanted| wanted == part)
    }
}

/// Returns the machine's load average over a minute.
fn load() -> Result<f64, String> {
    let text = fs::read_to_string("/proc/loadavg").map_err(|e| format!("/proc/loadavg: {e}"))?;
    let first = text.split(' ').next().unwrap_or_default();
    first.parse().map_err(|e| format!("/proc/loadavg: {e}"))
}

/// Lock held during a benchmark. Two at once would remove each other's clusters and distort each
/// other's results.
const LOCK: &str = "/var/tmp/crm-bench.lock";
/// A higher load than this before the start comes from other processes.
const QUIET: f64 = 0.5;

/// Takes the lock of the benchmarks.
pub(super) fn lock() -> Result<fs::File, String> {
    let file = fs::File::create(LOCK).map_err(|e| format!("{LOCK}: {e}"))?;
    file.try_lock().map_err(|e| format!("another bench runs ({LOCK}: {e})"))?;
    Ok(file)
}

/// Runs the benchmark: `[EXECUTABLE] [--rounds N] [--hogs MINUTES] [--only PART,..]`.
pub(crate) fn run(words: &[String]) -> Result<(), String> {
    let wish = Wish::parse(words)?;
    if !is_root() {
        return Err("the bench makes namespaces: it needs root".to_owned());
    }
    let _only_one = lock()?;
    crate::setup::failover()?;
    let before = load()?;
    if before > QUIET {
        say(&format!("NOT QUIET: load {before}; what follows is no better than that"));
    }
    let (mut whole, mut troubles) = (Figures::default(), Vec::new());
    let binary = wish.executable.clone().map_or_else(exec::build_release, Ok)?;
    let ours = |profile, whole| Whose::Ours { binary: binary.clone(), profile, whole };
    let sides = [
        ("normal", "crm normal", ours("normal", false)),
        ("fast", "crm fast", ours("fast", false)),
        ("nfs", "crm normal nfs", ours("normal", true)),
        ("defaults", DEFAULTS, Whose::Theirs { token: "default" }),
        ("token", TOKEN, Whose::Theirs { token: "1000" }),
    ];
    for (part, name, whose) in sides {
        if wish.wants(part) {
            let mut figures = Figures::default();
            if let Err(why) = measure(name, whose, &wish, &mut figures) {
                say(&format!("FAILED {name}: {why}"));
                troubles.push(format!("{name}: {why}"));
            }
            whole.join(figures);
        }
    }
    if wish.hogs > 0 {
        match cost::hogs(&binary, wish.hogs) {
            Ok(figures) => whole.join(figures),
            Err(why) => troubles.push(format!("hogs: {why}")),
        }
    }
    report(&wish, &whole, troubles)
}

fn report(wish: &Wish, figures: &Figures, mut troubles: Vec<String>) -> Result<(), String> {
    let verdicts = verdicts(figures);
    let quoted: Vec<String> = verdicts.iter().map(|v| format!("    \"{}\"", v.line)).collect();
    keep(
        "failover-",
        &format!(
            "{{\n  \"rounds\": {},\n  \"hogs_minutes\": {},\n  \"sides\": {},\n  \"promises\": [\n{}\n  ]}}",
            wish.rounds,
            wish.hogs,
            figures.json(),
            quoted.join(",\n")
        ),
    )?;
    say(&figures.table());
    for verdict in &verdicts {
        say(&verdict.line);
        if verdict.met == Some(false) {
            troubles.push(verdict.line.clone());
        }
    }
    if troubles.is_empty() { Ok(()) } else { Err(format!("\n{}", troubles.join("\n"))) }
}

/// Runs all measurements on one cluster.
fn measure(name: &str, whose: Whose, wish: &Wish, figures: &mut Figures) -> Result<(), String> {
    say(&format!("== {name}"));
    let whole = matches!(whose, Whose::Ours { whole: true, .. });
    let side = Side::build(name, whose)?;
    let probe = if whole {
        let (began, probe) = (now()?, Probe::start(side.client()?)?);
        probe.wait(began, "", LIMIT)?;
        probe
    } else {
        settled(&side)?
    };
    cost::idle(&side, figures)?;
    for round in 0..wish.rounds {
        kill(&side, &probe, round, figures)?;
    }
    for round in 0..wish.rounds {
        drain(&side, &probe, round, figures)?;
    }
    // `crm demo kill` waits until the NFS client can write again. With all nodes off it would wait
    // for ever.
    for _ in 0..if whole { 0 } else { wish.rounds } {
        cold_start(&side, &probe, figures)?;
    }
    Ok(())
}

fn note(side: &Side, figures: &mut Figures, what: &str, value: f64) -> Result<(), String> {
    let load = load()?;
    say(&format!("{} {what} {value:.3} (load {load})", side.name));
    figures.note(&side.name, what, value);
    figures.note(&side.name, "load", load);
    Ok(())
}

/// Waits for a pause of varying length, then returns the node that answers.
fn active(probe: &Probe, round: u32) -> Result<String, String> {
    pause(CALM + Duration::from_millis(u64::from(round) * 137 % 700));
    probe.last().ok_or_else(|| "nobody has ever answered".to_owned())
}

fn kill(side: &Side, probe: &Probe, round: u32, figures: &mut Figures) -> Result<(), String> {
    pause(STEADY);
    let victim = active(probe, round)?;
    let at = now()?;
    side.kill(&victim)?;
    let answer = probe.wait(at, &victim, LIMIT)?;
    note(side, figures, KILL, answer.at - at)?;
    side.settle()
}

fn drain(side: &Side, probe: &Probe, round: u32, figures: &mut Figures) -> Result<(), String> {
    let from = active(probe, round)?;
    let at = now()?;
    side.on(&from, &["crm", "node", "standby", &from])?;
    let answer = probe.wait(at, &from, LIMIT)?;
    note(side, figures, DRAIN, answer.at - at)?;
    figures.note(&side.name, GAP, answer.at - answer.before);
    pause(CALM);
    side.on(&answer.name, &["crm", "node", "online", &from])?;
    side.settle()
}

fn cold_start(side: &Side, probe: &Probe, figures: &mut Figures) -> Result<(), String> {
    for node in NODES {
        side.kill(node)?;
    }
    pause(CALM);
    let at = now()?;
    side.settle()?;
    note(side, figures, COLD, probe.wait(at, "", LIMIT)?.at - at)
}

/// Runs a hidden subcommand. This executable starts itself with them inside the clusters'
/// namespaces.
pub(crate) fn part(word: &str, rest: &[String]) -> Option<Result<(), String>> {
    match word {
        "echo" => Some(probe::echo(rest.first().map_or("nobody", String::as_str))),
        "probe" => Some(probe::probe()),
        "spin" => Some(probe::spin()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::Wish;

    fn parse(text: &str) -> Result<Wish, String> {
        Wish::parse(&text.split_whitespace().map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn ten_rounds_of_all_parts_unless_told_otherwise() {
        let wish = parse("").unwrap();
        assert_eq!((wish.rounds, wish.hogs), (10, 0));
        assert!(wish.wants("normal") && wish.wants("token"));
        let wish = parse("--rounds 3 --only fast,hogs target/crm").unwrap();
        assert_eq!((wish.rounds, wish.hogs), (3, 10));
        assert!(wish.wants("fast") && !wish.wants("normal"));
    }

    #[test]
    fn unknown_words_are_refused() {
        assert!(parse("--only fastest").unwrap_err().contains("fastest"));
        assert!(parse("--rounds many").is_err());
        assert!(parse("--hog 3").is_err());
        assert!(parse("--rounds").is_err());
    }
}
