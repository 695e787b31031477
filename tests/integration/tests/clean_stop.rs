//! With the witness away, the passive node shuts down: it gives up its vote, and the service on the
//! other node is not disturbed (ADR-0033).

use anyhow::{Context, Result, ensure};
use crm_integration::{Stage, Wish};
use crm_lab::{Lab, cluster, node, wait};
use nix::sys::signal::{Signal, kill};
use std::time::Duration;

const SOON: Duration = Duration::from_secs(30);

/// Does what systemd does at a shutdown, and switches the node off.
fn shut_down(lab: &Lab, name: &str) -> Result<()> {
    node::exec(lab, name, &["crm", "cluster", "stop", "--keep-daemons"])?;
    let pids = node::daemon_pids(lab, name, "daemon")?;
    // Stop the node's first process, which would restart the daemon.
    let first = std::fs::read_to_string(lab.dir().join("run").join(format!("{name}.pid")))?;
    let first = first.split(' ').next().unwrap_or_default().parse()?;
    kill(nix::unistd::Pid::from_raw(first), Signal::SIGSTOP)?;
    for pid in &pids {
        node::exec(lab, name, &["kill", "-TERM", pid])?;
    }
    wait::until("crmd to end", SOON, || {
        Ok(node::daemon_pids(lab, name, "daemon").is_err().then_some(()))
    })?;
    node::kill(lab, name)
}

fn the_passive_node_stops(name: &str, it_leads: bool) -> Result<()> {
    let wish = Wish { nodes: 3, debian_agents: false };
    let Some(stage) = Stage::bare(name, wish)? else { return Ok(()) };
    let (lab, mut nodes) = (&stage.lab, stage.lab.nodes()?);
    let witness = nodes.pop().context("a third machine")?;
    cluster::form(lab, &nodes)?;
    cluster::join(lab, &nodes[0], &witness, &["--witness"])?;
    let leader = wait::until("three votes", SOON, || {
        let status = node::status(lab, &nodes[0])?;
        Ok(status.leader.filter(|_| status.voters.len() == 3 && status.state.builds.len() == 3))
    })?;
    let follower = stage.other(&leader)?;
    let (passive, active) = if it_leads { (leader, follower) } else { (follower, leader) };
    let text = format!(
        "primitive web ocf:heartbeat:Dummy\nlocation here web inf: {active}\n\
         property stonith-enabled=false\ncommit\nquit\n"
    );
    cluster::configure(lab, &text)?;
    let history = || {
        let state = node::status(lab, &active)?.state;
        let status = state.status.nodes.get(&active).context("no status")?;
        ensure!(state.running_on(&active) == ["web"], "web does not run");
        Ok((status.session, status.resources.get("web").cloned()))
    };
    wait::until("the service", SOON, || history().map(Some))?;
    cluster::wait_idle(lab, &active)?;
    let before = history()?;
    node::kill(lab, &witness)?;
    for name in &nodes {
        wait::until("the witness to be missed", SOON, || {
            Ok((node::status(lab, name)?.witnesses.get(&witness) == Some(&false)).then_some(()))
        })?;
    }

    shut_down(lab, &passive)?;
    wait::until("the node to be missed", SOON, || {
        Ok(node::status(lab, &active)?.nodes.get(&passive).filter(|line| !line.alive).map(drop))
    })?;
    node::exec(lab, &active, &["crm", "configure", "property", "batch-limit=7"])?;
    let told = node::exec(lab, &active, &["crm", "cluster", "status"])?;
    ensure!(told.contains(&format!("{passive} (gave it up when it stopped)")), "{told}");

    // A node that takes no calls does not get its vote back.
    let rule = |verb| {
        node::exec(
            lab,
            &active,
            &["ip", "rule", verb, "ipproto", "tcp", "dport", "7631", "blackhole"],
        )
    };
    rule("add")?;
    node::start(lab, &passive)?;
    wait::until("the node to be heard", SOON, || {
        Ok(node::status(lab, &active)?.nodes.get(&passive).filter(|line| line.alive).map(drop))
    })?;
    wait::pause(Duration::from_secs(3));
    node::exec(lab, &active, &["crm", "configure", "property", "batch-limit=8"])?;
    rule("del")?;
    cluster::wait_for_members(lab, &nodes)?;
    wait::until("all votes to be back", SOON, || {
        Ok((node::status(lab, &passive)?.voters.len() == 3).then_some(()))
    })?;
    ensure!(history()? == before, "the service was disturbed");
    let told = node::exec(lab, &active, &["crm", "history", "node", &witness])?;
    ensure!(told.trim_end().ends_with(&format!("{witness} is offline")), "{told}");
    Ok(())
}

#[test]
fn a_follower_stops_while_the_witness_is_away() -> Result<()> {
    the_passive_node_stops("stop-follower", false)
}

#[test]
fn the_leader_stops_while_the_witness_is_away() -> Result<()> {
    the_passive_node_stops("stop-leader", true)
}
