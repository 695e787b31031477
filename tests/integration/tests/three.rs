//! Three nodes: the majority continues, the minority stops its resources.

use anyhow::{Context, Result, bail, ensure};
use crm_integration::{Stage, Wish};
use crm_lab::client::{self, Question};
use crm_lab::{cluster, net, node, script, wait};
use std::time::Duration;

const SOON: Duration = Duration::from_secs(60);
const THREE: Wish = Wish { nodes: 3, debian_agents: false };

/// Disconnects the active node and returns its name. The others take over, and the node stops all
/// its resources.
fn cut_the_active_node_off(stage: &Stage) -> Result<String> {
    cluster::configure(&stage.lab, "property no-quorum-policy=stop\ncommit\nquit\n")?;
    let lonely = stage.active()?;
    let cut = stage.scene(&format!("cut {lonely} off"), || {
        net::cut(&stage.lab, &lonely)?;
        wait::until(&format!("{lonely} to stop all it runs"), SOON, || {
            let held = node::exec(&stage.lab, &lonely, &["ip", "-o", "addr", "show"])?;
            let mounts = node::exec(&stage.lab, &lonely, &["cat", "/proc/mounts"])?;
            if held.contains(crm_lab::VIP) || mounts.contains(" /srv ext4 ") {
                bail!("it still holds the address or the file system");
            }
            Ok(Some(String::new()))
        })
    })?;
    ensure!(cut.active != lonely, "the service is still on {lonely}");
    let picture = node::status(&stage.lab, &lonely)?;
    ensure!(!picture.quorate, "{lonely} believes to have a quorum");
    Ok(lonely)
}

#[test]
fn the_majority_goes_on_and_the_minority_stops_what_it_runs() -> Result<()> {
    let Some(stage) = Stage::playing("three", THREE)? else { return Ok(()) };
    let lonely = cut_the_active_node_off(&stage)?;
    let tally = client::ask(&stage.lab, Question::Finish)?;
    ensure!(tally.is_clean() && tally.stale == 0, "the client saw trouble: {tally:?}");
    let heir = stage.active()?;
    history_tells(&stage, &lonely, &["this node has quorum", "this node has no quorum"])?;
    let story = [
        format!("vip on {lonely} is Started"),
        format!("{lonely} is offline"),
        format!("vip on {heir} is Started"),
    ];
    history_tells(&stage, &heir, &story.each_ref().map(String::as_str))?;
    node::kill(&stage.lab, &lonely)?;
    node::start(&stage.lab, &lonely)?;
    history_tells(&stage, &lonely, &["has quorum", "has no quorum", "crmd has started"])
}

/// Waits until the history of a node has these words, in this order.
fn history_tells(stage: &Stage, name: &str, story: &[&str]) -> Result<()> {
    wait::until(&format!("the history of {name}"), SOON, || {
        let told = node::exec(&stage.lab, name, &["crm", "history", "events"])?;
        let mut lines = told.lines();
        ensure!(story.iter().all(|words| lines.any(|line| line.contains(words))), "{told}");
        Ok(Some(()))
    })
}

#[test]
fn three_replicas_survive_the_death_of_the_primary() -> Result<()> {
    let Some(stage) = Stage::playing("three-kill", THREE)? else { return Ok(()) };
    let victim = stage.active()?;
    let killed = stage.scene(&format!("kill {victim}"), || {
        node::kill(&stage.lab, &victim).map(|()| String::new())
    })?;
    ensure!(killed.active != victim, "{victim} is dead and has the service");
    stage.scene(&format!("heal {victim}"), || script::heal(&stage.lab, &victim))?;
    stage.finish().map(|_| ())
}

#[test]
fn a_minority_that_was_primary_resyncs_when_its_link_is_mended() -> Result<()> {
    let Some(stage) = Stage::playing("three-mend", THREE)? else { return Ok(()) };
    let lonely = cut_the_active_node_off(&stage)?;
    stage.scene(&format!("mend {lonely}"), || script::heal(&stage.lab, &lonely))?;
    stage.finish().map(|_| ())
}

#[test]
fn two_of_three_serve_after_a_power_failure_of_all() -> Result<()> {
    let Some(stage) = Stage::playing("three-cold", THREE)? else { return Ok(()) };
    let absent = stage.active()?;
    let nodes = stage.lab.nodes()?;
    stage.scene("cold start without the former primary", || {
        for name in &nodes {
            node::kill(&stage.lab, name)?;
        }
        for name in nodes.iter().filter(|n| **n != absent) {
            node::start(&stage.lab, name)?;
        }
        cluster::wait_for_service(&stage.lab)
    })?;
    stage.scene(&format!("start {absent}"), || script::heal(&stage.lab, &absent))?;
    stage.finish().map(|_| ())
}

/// Adds or deletes a rule that drops all that a node sends to or from a TCP port.
fn firewall(stage: &Stage, name: &str, verb: &str, port: u16) -> Result<()> {
    for side in ["sport", "dport"] {
        let rule = format!("ip rule {verb} ipproto tcp {side} {port} blackhole");
        node::exec(&stage.lab, name, &rule.split(' ').collect::<Vec<_>>())?;
    }
    Ok(())
}

/// Blocks one port of the active node until another node has the service. Its heartbeats pass.
fn block_the_active_node(stage: &Stage, port: u16) -> Result<()> {
    let lonely = stage.active()?;
    stage.scene(&format!("block port {port} of {lonely}"), || {
        firewall(stage, &lonely, "add", port)?;
        wait::until("the service on another node", SOON, || {
            Ok(cluster::active(&stage.lab)?.filter(|on| *on != lonely))
        })
    })?;
    firewall(stage, &lonely, "del", port)?;
    cluster::wait_for_members(&stage.lab, &stage.lab.nodes()?)?;
    cluster::wait_for_sync(&stage.lab, &stage.lab.nodes()?)
}

#[test]
fn the_majority_takes_over_from_a_primary_that_is_heard_but_cannot_be_called() -> Result<()> {
    let Some(stage) = Stage::playing("three-calls", THREE)? else { return Ok(()) };
    block_the_active_node(&stage, crm_lab::PORT)?;
    stage.finish().map(|_| ())
}

#[test]
fn two_replicas_take_over_from_a_primary_that_reaches_neither() -> Result<()> {
    let Some(stage) = Stage::playing("three-data", THREE)? else { return Ok(()) };
    let state = node::status(&stage.lab, &stage.active()?)?.state;
    let port = state.cib.volume(crm_lab::VOLUME).context("the volume")?.port;
    block_the_active_node(&stage, port)?;
    // The requests that waited on the old primary have failed.
    stage.finish_whatever_was_seen().map(|_| ())
}
