//! Runs systemd units as resources, through `systemctl`.
//!
//! A unit's state is read from its properties, not from exit codes: `systemctl is-active` reports
//! a failed connection to systemd, a missing unit and a stopped one in nearly the same way. What
//! cannot be read is not known, and the question is asked again until the time limit.
//!
//! While the cluster runs a unit, a drop-in in `/run/systemd/system` keeps systemd from restarting
//! it on its own, and from stopping it at shutdown before the cluster has.

use crate::exec::plain_environment;
use crate::exec::{self, Ended, Job, Outcome};
use crate::verdict::{Verdict, success};
use crm_core::plan::OpSpec;
use crm_core::status::{ExecStatus, rc};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Name of the drop-in.
const DROP_IN: &str = "50-crm.conf";
/// The unit that moves the services away at shutdown.
const DRAIN: &str = "crm-drain.service";
/// Pause between two questions for the state of a unit that is changing.
const PAUSE: Duration = Duration::from_millis(200);
/// How long systemd may take to say whether it has a unit.
const QUESTION_LIMIT: Duration = Duration::from_secs(5);
/// Endings of the names of units. A name without one means a service.
const KINDS: [&str; 11] = [
    "service",
    "socket",
    "timer",
    "target",
    "path",
    "mount",
    "automount",
    "swap",
    "slice",
    "scope",
    "device",
];

/// The systemd of this machine.
#[derive(Debug)]
pub(crate) struct Systemd {
    /// The program that controls it.
    systemctl: String,
    /// Directory that exists while it is the first process of the machine (`sd_booted(3)`).
    booted: PathBuf,
}

/// State of a unit.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Unit {
    Active,
    Stopped,
    /// Stopped, and there is no file that defines it.
    Missing,
    /// On its way from one state to another.
    Changing(String),
    /// The question was not answered. The text is the reason.
    Unknown(String),
}

impl Systemd {
    pub(crate) fn of_this_machine() -> Self {
        Self { systemctl: "systemctl".to_owned(), booted: PathBuf::from("/run/systemd/system") }
    }

    /// Returns whether there is such a unit.
    pub(crate) async fn has(&self, unit: &str) -> bool {
        let until = Instant::now() + QUESTION_LIMIT;
        let state =
            if self.booted.is_dir() { self.state(unit, until).await } else { Unit::Missing };
        state != Unit::Missing
    }

    /// Runs one operation of a resource.
    pub(crate) async fn run(&self, spec: &OpSpec, unit: &str) -> Verdict {
        let until = Instant::now() + Duration::from_millis(spec.timeout_ms);
        if unit.contains('/') || !self.booted.is_dir() {
            return match spec.op.as_str() {
                "stop" => success(),
                _ => missing(unit),
            };
        }
        match spec.op.as_str() {
            "monitor" => self.monitor(unit, until).await,
            "start" => self.start(unit, until).await,
            "stop" => self.stop(unit, until).await,
            "reload" | "reload-agent" => answer(self.call(&["reload", "--", unit], until).await),
            other => {
                let text = format!("a systemd unit has no operation {other}");
                (ExecStatus::Complete, rc::ERR_UNIMPLEMENTED, text)
            }
        }
    }

    async fn monitor(&self, unit: &str, until: Instant) -> Verdict {
        match self.settled(unit, until).await {
            Unit::Active => {
                // A unit that ran before the cluster knew it gets no start.
                if !self.drop_in(unit).exists()
                    && let Err(error) = self.take_over(unit, until).await
                {
                    tracing::warn!(unit, %error, "cannot add the drop-in");
                }
                success()
            }
            Unit::Stopped => (ExecStatus::Complete, rc::NOT_RUNNING, String::new()),
            Unit::Missing => missing(unit),
            Unit::Changing(why) | Unit::Unknown(why) => {
                (ExecStatus::Timeout, rc::ERR_GENERIC, format!("the state of {unit}: {why}"))
            }
        }
    }

    async fn start(&self, unit: &str, until: Instant) -> Verdict {
        if self.state(unit, until).await == Unit::Missing {
            return missing(unit);
        }
        if let Err(error) = self.take_over(unit, until).await {
            let text = format!("the drop-in of {unit}: {error}");
            return (ExecStatus::Complete, rc::ERR_GENERIC, text);
        }
        answer(self.call(&["start", "--", unit], until).await)
    }

    async fn stop(&self, unit: &str, until: Instant) -> Verdict {
        // At shutdown the drop-in would make this stop wait for the drain, which waits for it.
        if let Err(error) = self.hand_back(unit, until).await {
            tracing::warn!(unit, %error, "cannot remove the drop-in");
        }
        let words: &[&str] = if self.waits_for_drain(unit, until).await {
            &["stop", "--job-mode=ignore-dependencies", "--", unit]
        } else {
            &["stop", "--", unit]
        };
        let stopped = self.call(words, until).await;
        // systemctl fails for a unit that is not loaded. Only the state counts.
        match self.settled(unit, until).await {
            Unit::Stopped | Unit::Missing => success(),
            Unit::Active if matches!(stopped.ended, Ended::Exit(0)) => {
                let text = format!("{unit} is active again after it was stopped");
                (ExecStatus::Complete, rc::ERR_GENERIC, text)
            }
            _ => answer(stopped),
        }
    }

    /// Returns whether the machine shuts down, and systemd stops the unit only after the drain.
    /// That is so for the daemons that the drain's own unit names, such as `nfs-server`.
    async fn waits_for_drain(&self, unit: &str, until: Instant) -> bool {
        if self.call(&["is-system-running"], until).await.stdout.trim() != "stopping" {
            return false;
        }
        let before = self.call(&["show", "--property=Before", "--value", "--", unit], until).await;
        before.stdout.split_whitespace().any(|other| other == DRAIN)
    }

    /// Waits until the unit is neither starting nor stopping. At the time limit, the last state is
    /// returned. `systemctl` reports no changes, so it is asked again and again.
    async fn settled(&self, unit: &str, until: Instant) -> Unit {
        loop {
            let state = self.state(unit, until).await;
            let open = matches!(state, Unit::Changing(_) | Unit::Unknown(_));
            if !open || Instant::now() + PAUSE >= until {
                return state;
            }
            sleep(PAUSE).await;
        }
    }

    async fn state(&self, unit: &str, until: Instant) -> Unit {
        let words = ["show", "--property=LoadState,ActiveState", "--", unit];
        let shown = self.call(&words, until).await;
        match shown.ended {
            Ended::Exit(0) => read_state(&shown.stdout),
            _ => Unit::Unknown(answer(shown).2),
        }
    }

    async fn call(&self, words: &[&str], until: Instant) -> Outcome {
        let job = Job {
            program: self.systemctl.clone(),
            args: words.iter().map(|word| (*word).to_owned()).collect(),
            env: plain_environment(),
            leashed: false,
        };
        exec::run(&job, until.saturating_duration_since(Instant::now())).await
    }

    fn drop_in(&self, unit: &str) -> PathBuf {
        self.booted.join(format!("{}.d", full_name(unit))).join(DROP_IN)
    }

    /// Writes the drop-in. One that is there may not be loaded: an earlier start can have ended
    /// before systemd read it.
    async fn take_over(&self, unit: &str, until: Instant) -> io::Result<()> {
        let path = self.drop_in(unit);
        std::fs::create_dir_all(path.parent().unwrap_or(&self.booted))?;
        std::fs::write(&path, drop_in_text(&full_name(unit)))?;
        self.reload(until).await
    }

    /// Removes the drop-in, so that the unit behaves as before when somebody starts it by hand.
    async fn hand_back(&self, unit: &str, until: Instant) -> io::Result<()> {
        let path = self.drop_in(unit);
        match std::fs::remove_file(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            removed => removed?,
        }
        match path.parent().map_or(Ok(()), std::fs::remove_dir) {
            // It has the drop-ins of others.
            Err(error) if error.kind() == io::ErrorKind::DirectoryNotEmpty => {}
            removed => removed?,
        }
        self.reload(until).await
    }

    async fn reload(&self, until: Instant) -> io::Result<()> {
        let outcome = self.call(&["daemon-reload"], until).await;
        match outcome.ended {
            Ended::Exit(0) => Ok(()),
            _ => Err(io::Error::other(format!("systemctl daemon-reload: {}", answer(outcome).2))),
        }
    }
}

fn missing(unit: &str) -> Verdict {
    (ExecStatus::NotInstalled, rc::ERR_INSTALLED, format!("there is no systemd unit {unit} here"))
}

/// Returns the result of a command whose exit code only means success or failure.
fn answer(outcome: Outcome) -> Verdict {
    let said = outcome.stderr.lines().rfind(|line| !line.trim().is_empty()).unwrap_or_default();
    match outcome.ended {
        Ended::Exit(0) => success(),
        Ended::Exit(code) => {
            let text = if said.is_empty() {
                format!("systemctl ended with {code}")
            } else {
                said.to_owned()
            };
            (ExecStatus::Complete, rc::ERR_GENERIC, text)
        }
        Ended::Timeout => {
            (ExecStatus::Timeout, rc::ERR_GENERIC, format!("systemctl did not end in time; {said}"))
        }
        Ended::NotStarted(error) => {
            (ExecStatus::Complete, rc::ERR_GENERIC, format!("systemctl: {error}"))
        }
    }
}

/// Reads the output of `systemctl show --property=LoadState,ActiveState`.
fn read_state(shown: &str) -> Unit {
    let value = |name: &str| {
        shown
            .lines()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix('='))
            .unwrap_or_default()
    };
    // A unit whose file was deleted may still run.
    match (value("ActiveState"), value("LoadState")) {
        ("active" | "reloading" | "refreshing", _) => Unit::Active,
        ("inactive" | "failed", "not-found") => Unit::Missing,
        ("inactive" | "failed", _) => Unit::Stopped,
        ("", _) => Unit::Unknown("systemctl did not tell it".to_owned()),
        (other, _) => Unit::Changing(other.to_owned()),
    }
}

/// Returns the name with its ending, as systemd names the directory of its drop-ins.
fn full_name(unit: &str) -> String {
    let kind = Path::new(unit).extension().and_then(|kind| kind.to_str());
    match kind {
        Some(kind) if KINDS.contains(&kind) => unit.to_owned(),
        _ => format!("{unit}.service"),
    }
}

fn drop_in_text(unit: &str) -> String {
    // Units stop in the reverse order: first the cluster drains this node, then systemd stops what
    // is left.
    let restart = if unit.ends_with(".service") { "[Service]\nRestart=no\n" } else { "" };
    format!(
        "# The cluster runs this unit. It removes this file when it stops the unit.\n\
         [Unit]\nBefore={DRAIN}\n{restart}"
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;
    use std::fs;
    use std::os::unix::fs::PermissionsExt as _;

    /// A `systemctl` that answers from files: `show` removes the first line of `states` and shows
    /// it, unless it is the last one. An empty line is a failed question. `log` has the calls.
    const SYSTEMCTL: &str = "#!/bin/sh\n\
        cd \"$(dirname \"$0\")\" || exit 9\n\
        echo \"$1\" >>log\n\
        [ \"$1\" = show ] || exit \"$(cat code)\"\n\
        state=$(head -n 1 states)\n\
        [ \"$(wc -l <states)\" -gt 1 ] && sed -i 1d states\n\
        [ -n \"$state\" ] || { echo 'Failed to connect to bus' >&2; exit 1; }\n\
        printf 'LoadState=%s\\nActiveState=%s\\n' \"${state#* }\" \"${state% *}\"\n";

    struct Machine(tempfile::TempDir);

    impl Machine {
        fn new(states: &[&str], code: i32) -> Self {
            let machine = Self(tempfile::tempdir().unwrap());
            fs::create_dir(machine.at("booted")).unwrap();
            fs::write(machine.at("states"), states.join("\n") + "\n").unwrap();
            fs::write(machine.at("code"), code.to_string()).unwrap();
            fs::write(machine.at("systemctl"), SYSTEMCTL).unwrap();
            fs::set_permissions(machine.at("systemctl"), fs::Permissions::from_mode(0o755))
                .unwrap();
            machine
        }

        fn at(&self, name: &str) -> PathBuf {
            self.0.path().join(name)
        }

        async fn run(&self, op: &str) -> (ExecStatus, i32) {
            let systemd = Systemd {
                systemctl: self.at("systemctl").display().to_string(),
                booted: self.at("booted"),
            };
            let spec = OpSpec {
                node: "alpha".to_owned(),
                resource: "web".to_owned(),
                agent: "systemd:web".to_owned(),
                op: op.to_owned(),
                interval_ms: 0,
                timeout_ms: 3000,
                expected_rc: 0,
                params: BTreeMap::new(),
                digest: 0,
            };
            let (status, code, _) = systemd.run(&spec, "web").await;
            (status, code)
        }

        fn calls(&self) -> String {
            fs::read_to_string(self.at("log")).unwrap_or_default().replace('\n', " ")
        }
    }

    const STOPPED: (ExecStatus, i32) = (ExecStatus::Complete, rc::NOT_RUNNING);
    const OK: (ExecStatus, i32) = (ExecStatus::Complete, rc::OK);

    #[tokio::test]
    async fn a_unit_is_stopped_only_if_systemd_says_so() {
        let monitor = async |states: &[&str]| Machine::new(states, 0).run("monitor").await;
        assert_eq!(monitor(&["active loaded"]).await, OK);
        assert_eq!(monitor(&["active not-found"]).await, OK);
        assert_eq!(monitor(&["inactive loaded"]).await, STOPPED);
        assert_eq!(monitor(&["failed loaded"]).await, STOPPED);
        let missing = (ExecStatus::NotInstalled, rc::ERR_INSTALLED);
        assert_eq!(monitor(&["inactive not-found"]).await, missing);
        // It waits until the state is known and final.
        assert_eq!(monitor(&["", "activating loaded", "active loaded"]).await, OK);
        assert_eq!(monitor(&["deactivating loaded", "", "inactive loaded"]).await, STOPPED);
        let unknown = (ExecStatus::Timeout, rc::ERR_GENERIC);
        assert_eq!(monitor(&[""]).await, unknown);
        assert_eq!(monitor(&["activating loaded"]).await, unknown);
    }

    #[tokio::test]
    async fn a_missing_unit_can_be_stopped_and_cannot_be_started() {
        let machine = Machine::new(&["inactive not-found"], 5);
        assert_eq!(machine.run("stop").await, OK);
        assert_eq!(machine.run("start").await, (ExecStatus::NotInstalled, rc::ERR_INSTALLED));
        let stuck = Machine::new(&["active loaded"], 1);
        assert_eq!(stuck.run("stop").await, (ExecStatus::Complete, rc::ERR_GENERIC));
    }

    #[tokio::test]
    async fn the_drop_in_is_there_while_the_cluster_runs_the_unit() {
        let machine = Machine::new(&["inactive loaded"], 0);
        let path = machine.at("booted/web.service.d/50-crm.conf");
        assert_eq!(machine.run("start").await, OK);
        assert!(fs::read_to_string(&path).unwrap().contains("Restart=no"));
        assert_eq!(machine.run("stop").await, OK);
        assert!(!path.parent().unwrap().exists());
        assert_eq!(
            machine.calls(),
            "show daemon-reload start daemon-reload is-system-running stop show "
        );
    }

    #[tokio::test]
    async fn a_unit_that_is_found_active_gets_the_drop_in_once() {
        let machine = Machine::new(&["inactive loaded", "active loaded"], 0);
        let path = machine.at("booted/web.service.d/50-crm.conf");
        assert_eq!((machine.run("monitor").await, path.exists()), (STOPPED, false));
        assert_eq!((machine.run("monitor").await, path.exists()), (OK, true));
        assert_eq!(machine.run("monitor").await, OK);
        assert_eq!(machine.calls(), "show show daemon-reload show ");
    }

    /// The first start ended after it had written the drop-in, and systemd has not read it.
    #[tokio::test]
    async fn a_drop_in_that_was_not_loaded_is_loaded_by_the_next_start() {
        let machine = Machine::new(&["inactive loaded"], 1);
        assert_eq!(machine.run("start").await, (ExecStatus::Complete, rc::ERR_GENERIC));
        fs::write(machine.at("code"), "0").unwrap();
        assert_eq!(machine.run("start").await, OK);
        assert_eq!(machine.calls(), "show daemon-reload show daemon-reload start ");
    }

    #[test]
    fn a_name_without_an_ending_means_a_service() {
        let names = ["web", "web.service", "vpn@a.b", "data.mount"].map(full_name);
        assert_eq!(names, ["web.service", "web.service", "vpn@a.b.service", "data.mount"]);
    }
}
