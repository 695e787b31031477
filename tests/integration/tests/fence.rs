//! The NFS example with fencing: a lost node is fenced before its resources are started elsewhere.

use anyhow::{Context, Result, ensure};
use crm_integration::{Stage, TWO};
use crm_lab::cluster::{self, MOVE_LIMIT};
use crm_lab::{net, node, power, wait};
use std::time::Duration;

/// Limit for what takes a few heartbeats.
const SOON: Duration = Duration::from_secs(20);

/// Adds a fence device for all nodes of the lab and enables fencing. It sets no quorum options: of
/// two nodes, the survivor continues once the other one is fenced.
const FENCING: &str = "\
primitive power stonith:fence_lab params pcmk_host_list=\"alpha delta gamma\" op monitor interval=30s
property stonith-enabled=true no-quorum-policy=stop
commit
quit
";

fn fencing(stage: &Stage) -> Result<()> {
    cluster::configure(&stage.lab, FENCING)?;
    let any = cluster::any_on(&stage.lab)?;
    wait::until("the fence device to be started", SOON, || {
        let text = node::exec(&stage.lab, &any, &["crm", "status"])?;
        ensure!(text.contains("stonith:fence_lab") && text.contains("Started"), "{text}");
        Ok(Some(()))
    })
}

fn moved(stage: &Stage, to: &str) -> Result<String> {
    wait::until("the service on the other node", MOVE_LIMIT, || {
        Ok(cluster::active(&stage.lab)?.filter(|on| *on == to))
    })
}

fn history(stage: &Stage, on: &str) -> Result<String> {
    node::exec(&stage.lab, on, &["crm", "fence", "status"])
}

#[test]
fn a_dead_node_is_fenced_and_then_its_service_goes_on() -> Result<()> {
    let Some(stage) = Stage::playing("fence-kill", TWO)? else { return Ok(()) };
    fencing(&stage)?;
    let active = stage.active()?;
    let other = stage.other(&active)?;
    stage.scene("kill, with fencing", || {
        node::kill(&stage.lab, &active)?;
        moved(&stage, &other)?;
        Ok(String::new())
    })?;
    let told = history(&stage, &other)?;
    ensure!(told.contains(&format!("{active} was rebooted by power")), "{told}");
    // The survivor also takes over the configuration. The cluster status shows this as a new
    // generation, justified by the device's confirmation.
    wait::until("the generation", SOON, || {
        let told = node::exec(&stage.lab, &other, &["crm", "cluster", "status"])?;
        Ok(told.contains("generation 1").then_some(()))
    })?;
    // The device has started the node again. The node joins, and the service does not move back to
    // it.
    cluster::wait_for_members(&stage.lab, &stage.lab.nodes()?)?;
    cluster::wait_for_sync(&stage.lab, &stage.lab.nodes()?)?;
    // The fence history is part of the replicated log, so the fenced node gets it too.
    wait::until("the history on the node that was fenced", SOON, || {
        let told = history(&stage, &active)?;
        ensure!(told.contains(&format!("{active} was rebooted by power")), "{told}");
        Ok(Some(()))
    })?;
    stage.finish().map(|_| ())
}

/// Returns the nodes that were rebooted by the device, in order.
fn shots(stage: &Stage) -> Result<Vec<String>> {
    let log = std::fs::read_to_string(power::log(&stage.lab))?;
    Ok(log.lines().filter_map(|l| l.strip_prefix("reboot ")).map(str::to_owned).collect())
}

/// Disconnects the node with the service, and waits until the cluster is complete again. Returns
/// the fenced nodes.
fn race(stage: &Stage) -> Result<Vec<String>> {
    fencing(stage)?;
    net::cut(&stage.lab, &stage.active()?)?;
    let shot = wait::until("somebody to be fenced", MOVE_LIMIT, || {
        Ok(Some(shots(stage)?).filter(|shot| !shot.is_empty()))
    })?;
    for name in stage.lab.nodes()? {
        // Both nodes may have fenced each other. The device starts them again.
        wait::until("both nodes to be on", MOVE_LIMIT, || {
            Ok(node::is_on(&stage.lab, &name).then_some(()))
        })?;
        // A node that was just switched on gets its network link a little later.
        wait::until("its wire", MOVE_LIMIT, || Ok(net::mend(&stage.lab, &name).ok()))?;
    }
    cluster::wait_for_members(&stage.lab, &stage.lab.nodes()?)?;
    stage.active()?;
    cluster::wait_for_sync(&stage.lab, &stage.lab.nodes()?)?;
    Ok(shot)
}

#[test]
fn of_two_that_lose_each_other_somebody_is_fenced_and_the_client_loses_nothing() -> Result<()> {
    let Some(stage) = Stage::playing("fence-race", TWO)? else { return Ok(()) };
    race(&stage)?;
    stage.finish().map(|_| ())
}

#[test]
fn with_a_delay_the_one_that_runs_the_service_wins_the_race() -> Result<()> {
    let Some(stage) = Stage::playing("fence-delay", TWO)? else { return Ok(()) };
    let active = stage.active()?;
    let other = stage.other(&active)?;
    cluster::configure(&stage.lab, "property priority-fencing-delay=5s\ncommit\nquit\n")?;
    let shot = race(&stage)?;
    ensure!(shot == [other.clone()], "{active} had the service, and shot was {shot:?}");
    ensure!(stage.active()? == active, "the service moved");
    stage.finish().map(|_| ())
}

#[test]
fn what_cannot_be_fenced_keeps_its_services_until_a_person_says_that_it_is_off() -> Result<()> {
    let Some(stage) = Stage::playing("fence-broken", TWO)? else { return Ok(()) };
    fencing(&stage)?;
    let active = stage.active()?;
    let other = stage.other(&active)?;
    std::fs::write(power::broken(&stage.lab), "")?;
    let refused = node::exec(&stage.lab, &other, &["crm", "node", "fence", &active, "--confirm"]);
    let refused = format!("{:#}", refused.err().map_or_else(String::new, |e| format!("{e:#}")));
    ensure!(refused.contains("is alive"), "a node that lives was confirmed to be off: {refused}");
    node::kill(&stage.lab, &active)?;
    wait::until("the device to fail", MOVE_LIMIT, || {
        let told = history(&stage, &other)?;
        Ok(told.contains("the strip is broken").then_some(()))
    })?;
    ensure!(cluster::active(&stage.lab)?.is_none(), "taken over from a node that may live");
    let status = node::exec(&stage.lab, &other, &["crm", "cluster", "status"])?;
    ensure!(status.contains(&format!("crm node fence {active} --confirm")), "{status}");
    node::exec(&stage.lab, &other, &["crm", "node", "fence", &active, "--confirm"])?;
    moved(&stage, &other)?;
    // The survivor is now the only voter and accepts changes. The other node gets them when it is
    // back.
    wait::until("the takeover", SOON, || {
        let told = node::exec(&stage.lab, &other, &["crm", "cluster", "status"])?;
        Ok(told.contains("the only voter since generation 1").then_some(()))
    })?;
    let change = "property migration-threshold=7\ncommit\nquit\n";
    node::exec_with_input(&stage.lab, &other, &["crm", "configure"], change)?;
    std::fs::remove_file(power::broken(&stage.lab))?;
    node::start(&stage.lab, &active)?;
    cluster::wait_for_members(&stage.lab, &stage.lab.nodes()?)?;
    let shown = node::exec(&stage.lab, &active, &["crm", "configure", "show"])?;
    ensure!(shown.contains("migration-threshold=7"), "{shown}");
    cluster::wait_for_sync(&stage.lab, &stage.lab.nodes()?)?;
    stage.finish().map(|_| ())
}

#[test]
fn a_drained_node_whose_daemon_is_told_to_end_is_not_fenced() -> Result<()> {
    let Some(stage) = Stage::playing("fence-leave", TWO)? else { return Ok(()) };
    fencing(&stage)?;
    let active = stage.active()?;
    let other = stage.other(&active)?;
    node::exec(&stage.lab, &other, &["crm", "node", "standby", "--wait"])?;
    // Stop the node's first process, which would restart the daemon.
    let first = std::fs::read_to_string(stage.lab.dir().join("run").join(format!("{other}.pid")))?;
    let first = first.split(' ').next().unwrap_or_default().parse()?;
    let first = nix::unistd::Pid::from_raw(first);
    nix::sys::signal::kill(first, nix::sys::signal::Signal::SIGSTOP)?;
    for pid in node::daemon_pids(&stage.lab, &other, "daemon")? {
        node::exec(&stage.lab, &other, &["kill", "-TERM", &pid])?;
    }
    wait::until("the daemon to be missed", SOON, || {
        let picture = node::status(&stage.lab, &active)?;
        Ok(picture.nodes.get(&other).is_some_and(|line| !line.alive).then_some(()))
    })?;
    // If the leader had to fence, it would have done so before it is idle.
    cluster::wait_idle(&stage.lab, &active)?;
    let picture = node::status(&stage.lab, &active)?;
    ensure!(picture.quorate && picture.state.gave_up_vote(&other, &picture.voters));
    ensure!(shots(&stage)?.is_empty(), "shot: {:?}", shots(&stage)?);
    ensure!(stage.active()? == active, "the service moved");
    nix::sys::signal::kill(first, nix::sys::signal::Signal::SIGCONT)?;
    cluster::wait_for_members(&stage.lab, &stage.lab.nodes()?)?;
    node::exec(&stage.lab, &other, &["crm", "node", "online", "--wait"])?;
    cluster::wait_for_sync(&stage.lab, &stage.lab.nodes()?)?;
    ensure!(shots(&stage)?.is_empty(), "shot: {:?}", shots(&stage)?);
    stage.finish().map(|_| ())
}

/// A resource beside the service. Its stop fails while something is mounted on its state file.
const STUCK: &str = "\
primitive stuck ocf:heartbeat:Dummy params state=/run/stuck
colocation stuck_with_service inf: stuck HA
commit
quit
";

#[test]
fn a_node_that_cannot_stop_a_resource_is_fenced_once_whether_it_leads_or_follows() -> Result<()> {
    let Some(stage) = Stage::playing("fence-stop", TWO)? else { return Ok(()) };
    let lab = &stage.lab;
    fencing(&stage)?;
    cluster::configure(lab, STUCK)?;
    let mut expected = Vec::new();
    for leads in [true, false] {
        let leader = node::status(lab, &stage.active()?)?.leader.context("a leader")?;
        let victim = if leads { leader } else { stage.other(&leader)? };
        let other = stage.other(&victim)?;
        if stage.active()? != victim {
            node::exec(lab, &other, &["crm", "node", "standby", "--wait"])?;
            node::exec(lab, &other, &["crm", "node", "online", "--wait"])?;
            cluster::wait_for_sync(lab, &lab.nodes()?)?;
        }
        wait::until("the state file", SOON, || {
            node::exec(lab, &victim, &["mount", "--bind", "/run/stuck", "/run/stuck"]).map(Some)
        })?;
        node::exec(lab, &other, &["crm", "node", "standby", &victim])?;
        expected.push(victim.clone());
        wait::until("the fencing", SOON, || Ok((shots(&stage)? == expected).then_some(())))?;
        moved(&stage, &other)?;
        cluster::wait_for_members(lab, &lab.nodes()?)?;
        let fenced = node::status(lab, &other)?.state.fencing.history;
        let reason = &fenced.last_fencing(&victim).context("a record")?.reason;
        ensure!(reason.contains("stuck failed there"), "{reason}");
        node::exec(lab, &other, &["crm", "node", "online", &victim, "--wait"])?;
        cluster::wait_for_sync(lab, &lab.nodes()?)?;
        ensure!(shots(&stage)? == expected, "shot: {:?}", shots(&stage)?);
    }
    stage.finish().map(|_| ())
}
