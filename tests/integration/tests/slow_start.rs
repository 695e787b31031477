//! A start that is under way holds the resource, also if the daemon that ordered it or the one that
//! runs it ends meanwhile (ADR-0052).

use anyhow::{Context, Result, ensure};
use crm_integration::{Stage, Wish};
use crm_lab::{Lab, cluster, node, wait};
use std::fs;
use std::time::Duration;

const LIMIT: Duration = Duration::from_mins(1);
/// The time that the cluster gets to make a second start.
const CHANCE: Duration = Duration::from_secs(2);

/// Installs an agent whose start takes until the file `gate` exists, and fails on a node with
/// `/run/fail`. All nodes write to one log.
const AGENT: &str = r#"cd /usr/lib/ocf; mount -t tmpfs none resource.d; mkdir resource.d/test
install /dev/stdin resource.d/test/Slow <<'END'
#!/bin/sh
cd "$OCF_RESKEY_dir"
case $1 in
start) echo "start $CRM_NODE" >>calls; until [ -e gate ]; do sleep 0.1; done
    [ ! -e /run/fail ] && touch /run/slow ;;
stop) rm -f /run/slow; echo "stop $CRM_NODE" >>calls ;;
monitor) [ -e /run/slow ] || exit 7 ;;
*) exit 3 ;;
esac
END"#;

/// Three nodes. The resource is starting on one of them, and is wanted on another one by now.
struct Starting {
    stage: Stage,
    leader: String,
    busy: String,
    wanted: String,
}

fn calls(lab: &Lab) -> Result<String> {
    fs::read_to_string(lab.dir().join("calls")).context("read the calls of the agent")
}

impl Starting {
    fn new(name: &str, timeout: &str) -> Result<Option<Self>> {
        let wish = Wish { nodes: 3, debian_agents: false };
        let Some(stage) = Stage::bare(name, wish)? else { return Ok(None) };
        let lab = &stage.lab;
        let mut nodes = lab.nodes()?;
        for name in &nodes {
            node::exec(lab, name, &["sh", "-ec", AGENT])?;
        }
        cluster::form(lab, &nodes)?;
        let leader = wait::until("a leader", LIMIT, || Ok(node::status(lab, "alpha")?.leader))?;
        nodes.retain(|name| *name != leader);
        let busy = nodes.pop().context("a second node")?;
        let wanted = nodes.pop().context("a third node")?;
        // Fencing is on and has no device. So a daemon that is slow to return is waited for.
        let text = format!(
            "primitive db ocf:test:Slow params dir={} op start timeout={timeout}\n\
            primitive base Dummy params state=/run/base\nlocation fixed base inf: {busy}\n\
            order needs Mandatory: base db\n\
            location first db 10: {busy}\nproperty stonith-enabled=true\ncommit\nquit\n",
            lab.dir().display()
        );
        cluster::configure(lab, &text)?;
        wait::until("the start", LIMIT, || calls(lab).map(Some))?;
        cluster::configure(lab, &format!("location then db inf: {wanted}\ncommit\nquit\n"))?;
        Ok(Some(Self { stage, leader, busy, wanted }))
    }

    /// Lets the start end, and checks that the resource is stopped before it starts elsewhere.
    fn moves_in_order(&self) -> Result<()> {
        let Self { stage: Stage { lab, .. }, busy, wanted, .. } = self;
        wait::pause(CHANCE);
        fs::write(lab.dir().join("gate"), "")?;
        cluster::wait_idle(lab, wanted)?;
        let calls = calls(lab)?;
        ensure!(calls == format!("start {busy}\nstop {busy}\nstart {wanted}\n"), "{calls}");
        Ok(())
    }
}

#[test]
fn a_new_leader_waits_for_a_start_that_the_last_one_ordered() -> Result<()> {
    let Some(it) = Starting::new("slow-leader", "60s")? else { return Ok(()) };
    node::signal(&it.stage.lab, &it.leader, "daemon", "TERM")?;
    it.moves_in_order()
}

#[test]
fn a_new_daemon_waits_for_a_start_that_the_last_one_began() -> Result<()> {
    let Some(it) = Starting::new("slow-daemon", "60s")? else { return Ok(()) };
    node::signal(&it.stage.lab, &it.busy, "daemon", "KILL")?;
    it.moves_in_order()
}

#[test]
fn a_start_that_has_lost_its_daemon_is_ended_at_its_timeout() -> Result<()> {
    let Some(it) = Starting::new("slow-timeout", "5s")? else { return Ok(()) };
    let lab = &it.stage.lab;
    node::signal(lab, &it.busy, "daemon", "KILL")?;
    wait::until("the second start", LIMIT, || Ok(calls(lab)?.contains(&it.wanted).then_some(())))?;
    let processes = node::exec(lab, &it.busy, &["ps", "-eo", "args"])?;
    ensure!(!processes.contains("Slow start"), "{processes}");
    it.moves_in_order()
}

#[test]
fn a_start_that_has_lost_its_daemon_and_fails_is_cleaned_up() -> Result<()> {
    let Some(it) = Starting::new("slow-failure", "60s")? else { return Ok(()) };
    node::exec(&it.stage.lab, &it.busy, &["touch", "/run/fail"])?;
    node::signal(&it.stage.lab, &it.busy, "daemon", "KILL")?;
    it.moves_in_order()
}

#[test]
fn a_start_that_has_lost_its_daemon_holds_the_resource_under_a_new_id() -> Result<()> {
    let Some(it) = Starting::new("slow-rename", "60s")? else { return Ok(()) };
    cluster::configure(&it.stage.lab, "rename db books\ncommit\nquit\n")?;
    node::signal(&it.stage.lab, &it.busy, "daemon", "KILL")?;
    it.moves_in_order()
}

#[test]
fn a_new_leader_stops_nothing_that_a_start_needs() -> Result<()> {
    let Some(it) = Starting::new("slow-base", "60s")? else { return Ok(()) };
    let lab = &it.stage.lab;
    let base_runs = || node::path(lab, &it.busy, "/run/base").map(|state| state.exists());
    cluster::configure(lab, "rsc_defaults target-role=Stopped\ncommit\nquit\n")?;
    node::signal(lab, &it.leader, "daemon", "TERM")?;
    wait::pause(CHANCE);
    ensure!(base_runs()?, "it was stopped under the start");
    fs::write(lab.dir().join("gate"), "")?;
    wait::until("its stop", LIMIT, || Ok((!base_runs()?).then_some(())))
}
