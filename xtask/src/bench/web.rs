//! `cargo xtask bench web`: measures the first view of the page, the metrics of many resources, the
//! memory of `crm web` and the size of the timeline. The results are in docs/internals/bench.md.

use super::daemon::at;
use super::figures::{Figures, median};
use super::side::{Side, Whose, processes};
use super::{cost, keep, load, stripped};
use crate::exec::{self, is_root, pause, say};
use std::collections::BTreeSet;
use std::fs;
use std::time::{Duration, Instant};

const NODE: &str = "delta";
const PAGE: &str = "http://127.0.0.1:7640";
const METRICS: &str = "http://127.0.0.1:7641/metrics";
const ROUNDS: usize = 9;
const EVENTS: usize = 100_000;
/// How long the server is left alone before its memory is read.
const IDLE: Duration = Duration::from_secs(10);
/// Time limit of each wait.
const LIMIT: Duration = Duration::from_secs(180);

struct Bench {
    side: Side,
    figures: Figures,
    missed: Vec<String>,
}

/// The answer to one request.
struct Answer {
    body: String,
    ms: f64,
    /// With the headers.
    kb: f64,
}

/// Runs the benchmark, stores the results, and fails when a target is missed.
pub(super) fn run(resources: Option<&String>) -> Result<(), String> {
    let resources = resources.map_or("1000", String::as_str);
    let count: u16 = resources.parse().map_err(|e| format!("`{resources}` resources: {e}"))?;
    if !is_root() {
        return Err("bench web: this needs root".to_owned());
    }
    crate::setup::demo(&[])?;
    let binary = stripped(&exec::under_test()?)?;
    let side = Side::build("web", Whose::Ours { binary, profile: "wan", whole: true })?;
    let mut bench = Bench { side, figures: Figures::default(), missed: Vec::new() };
    bench.serve()?;
    bench.first_view()?;
    bench.idle("idle RSS MiB", 15.0)?;
    bench.metrics(count.into())?;
    bench.idle(&format!("idle RSS with {count} resources MiB"), f64::INFINITY)?;
    bench.timeline()?;
    keep("web-", &bench.figures.json())?;
    if bench.missed.is_empty() {
        return Ok(());
    }
    Err(format!("not met: {}", bench.missed.join("; ")))
}

/// Polls until there is a value.
fn until<T>(what: &str, mut look: impl FnMut() -> Result<Option<T>, String>) -> Result<T, String> {
    let start = Instant::now();
    while start.elapsed() < LIMIT {
        if let Some(value) = look()? {
            return Ok(value);
        }
        pause(Duration::from_millis(200));
    }
    Err(format!("waited {LIMIT:?} in vain for {what}"))
}

impl Bench {
    fn note(&mut self, what: &str, samples: &[f64], most: f64) {
        for sample in samples {
            self.figures.note("web", what, *sample);
        }
        let value = median(samples).unwrap_or(f64::NAN);
        say(&format!("{what}: {value:.1}"));
        if value.is_nan() || value > most {
            self.missed.push(format!("{what}: {value:.1} (at most {most})"));
        }
    }

    fn shell(&self, script: &str) -> Result<String, String> {
        self.side.on(NODE, &["sh", "-ec", script])
    }

    fn get(&self, url: &str, options: &[&str]) -> Result<Answer, String> {
        let curl = ["curl", "-fsS", "-w", "\n%{time_total} %{size_header} %{size_download}", url];
        let said = self.side.on(NODE, &[&curl, options].concat())?;
        let (body, last) = said.rsplit_once('\n').unwrap_or_default();
        let numbers: Vec<f64> = last.split(' ').filter_map(|word| word.parse().ok()).collect();
        let [seconds, head, rest] = numbers[..] else { return Err(format!("curl said `{last}`")) };
        Ok(Answer { body: body.to_owned(), ms: seconds * 1e3, kb: (head + rest) / 1e3 })
    }

    fn serve(&self) -> Result<(), String> {
        // Without a search path, the command cannot ask the systemd of this machine.
        self.shell(
            "crm=$(command -v crm); PATH= \"$crm\" web enable --user nobody
             setsid --fork crm web >/var/log/web.log 2>&1",
        )?;
        until("`crm web`", || {
            let said = self.shell(&format!("curl -s {METRICS} || [ $? = 7 ]"))?;
            Ok(said.contains("\ncrm_service_running{").then_some(()))
        })
    }

    fn first_view(&mut self) -> Result<(), String> {
        let token = self.shell("crm api-token create bench --role admin")?;
        let header = format!("Authorization: Bearer {}", token.trim());
        let (mut sizes, mut times) = (Vec::new(), Vec::new());
        for _ in 0..ROUNDS {
            let page = self.get(PAGE, &["-H", &header])?;
            if !page.body.contains("/services/HA") {
                return Err(format!("this is not the overview: {}", page.body));
            }
            let is_file = |word: &&str| word.starts_with("/crm.");
            let files: BTreeSet<&str> = page.body.split('"').filter(is_file).collect();
            let (mut kb, mut ms) = (page.kb, page.ms);
            for file in files {
                let answer = self.get(&format!("{PAGE}{file}"), &[])?;
                (kb, ms) = (kb + answer.kb, ms + answer.ms);
            }
            sizes.push(kb);
            times.push(ms);
        }
        self.note("first view kB", &sizes, 100.0);
        self.note("first view ms", &times, 100.0);
        Ok(())
    }

    fn idle(&mut self, what: &str, most: f64) -> Result<(), String> {
        pause(IDLE);
        let all = self.side.pid(NODE).map(processes).unwrap_or_default();
        let server = all.iter().find(|(_, line)| line.trim_end() == "crm web");
        let memory = server.and_then(|(pid, _)| cost::memory(*pid, "Rss:"));
        self.note(what, &[memory.ok_or("`crm web` has ended")?], most);
        Ok(())
    }

    fn metrics(&mut self, count: usize) -> Result<(), String> {
        let primitive = |n| format!("primitive many{n} Dummy op monitor interval=1h\n");
        self.side.configure(&((0..count).map(primitive).collect::<String>() + "commit\n"))?;
        let runs = |line: &&str| line.starts_with("crm_service_running{service=\"many");
        until("the resources to start", || {
            pause(Duration::from_secs(1));
            let text = self.get(METRICS, &[])?.body;
            let running = text.lines().filter(runs).filter(|line| line.contains("} 1")).count();
            Ok((running == count).then_some(()))
        })?;
        let (mut changed, mut unchanged, mut sizes) = (Vec::new(), Vec::new(), Vec::new());
        for round in 0..ROUNDS {
            self.shell(&format!("crm node attribute {NODE} set round n{round}"))?;
            let first = until("the change to show", || {
                let answer = self.get(METRICS, &[])?;
                Ok(answer.body.contains(&format!("value=\"n{round}\"")).then_some(answer))
            })?;
            unchanged.push(self.get(METRICS, &[])?.ms);
            changed.push(first.ms);
            sizes.push(first.kb);
        }
        self.note(&format!("metrics of {count} resources kB"), &sizes, f64::INFINITY);
        self.note(&format!("metrics of {count} resources after a change ms"), &changed, 20.0);
        self.note(&format!("metrics of {count} resources unchanged ms"), &unchanged, 20.0);
        Ok(())
    }

    /// Repeats the events of this run under new ids, and lets a new crmd go on from there.
    fn timeline(&mut self) -> Result<(), String> {
        let file = |name| self.side.file(&format!("{NODE}/lib-crm/{name}"));
        let (newer, older, filled) = (file("timeline"), file("timeline.old"), file("filled"));
        let real = load(&newer)?;
        let without_id = real.lines().filter_map(|l| l.strip_prefix("{\"id\":")?.split_once(','));
        let lines =
            without_id.cycle().zip(1..=EVENTS).map(|((_, l), id)| format!("{{\"id\":{id},{l}"));
        let text = lines.collect::<Vec<_>>().join("\n") + "\n";
        fs::write(&filled, text).and_then(|()| fs::rename(&filled, &newer)).map_err(at(&newer))?;
        self.shell("kill -KILL \"$(cat /run/crm-lab/daemon.pid)\"")?;
        until("the next event", || {
            // The command fails until crmd is back.
            let said = self.shell(&format!("crm events --after {EVENTS} 2>&1 || [ $? = 2 ]"))?;
            Ok(said.contains("crmd has started").then_some(()))
        })?;
        let mut bytes = 0;
        for path in [newer, older].iter().filter(|path| path.exists()) {
            bytes += load(path)?.len();
        }
        self.note("timeline of 100,000 events MB", &[cost::number(bytes) / 1e6], 100.0);
        Ok(())
    }
}
