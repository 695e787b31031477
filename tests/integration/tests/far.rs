//! Follows `docs/tasks/far-replica.md`.

use anyhow::{Result, ensure};
use crm_integration::{Stage, Wish, manual};
use crm_lab::{Lab, VOLUME, cluster, disk, net, node, wait};
use std::time::Duration;

const PAGE: &str = include_str!("../../../docs/tasks/far-replica.md");
const SOON: Duration = Duration::from_secs(60);
const DISK: &str = "/dev/vg/r0";
const DEVICE: &str = "/dev/crm/by-name/r0";

fn sh(lab: &Lab, on: &str, line: &str) -> Result<String> {
    node::exec(lab, on, &["sh", "-c", line])
}

fn follow(lab: &Lab, heading: &str) -> Result<()> {
    let all = manual::commands(PAGE, heading)?;
    all.iter().try_for_each(|t| sh(lab, &t.node, &t.command).map(drop))
}

fn shows(lab: &Lab, on: &str, command: &str, words: &str) -> Result<()> {
    wait::until(words, SOON, || {
        let shown = sh(lab, on, &format!("{command} 2>&1; true"))?;
        ensure!(shown.contains(words), "{shown}");
        Ok(Some(()))
    })
}

fn write(lab: &Lab, text: &str) -> Result<()> {
    sh(lab, "alpha", &format!("echo {text} | dd of={DEVICE} bs=4k conv=sync,notrunc,fsync"))
        .map(drop)
}

#[test]
fn a_far_replica_follows_catches_up_and_is_promoted_by_a_person() -> Result<()> {
    let Some(stage) = Stage::bare("far", Wish { nodes: 3, debian_agents: false })? else {
        return Ok(());
    };
    let (lab, nodes) = (&stage.lab, stage.lab.nodes()?);
    for name in &nodes {
        node::kill(lab, name)?;
        disk::fit(lab, name, VOLUME, 64 << 20)?;
        node::start(lab, name)?;
    }
    cluster::form(lab, &nodes)?;
    wait::until("feature level 6", SOON, || {
        Ok((node::status(lab, "alpha")?.state.feature_level() >= 6).then_some(()))
    })?;
    let near = format!("--replica alpha:{DISK} --replica delta:{DISK}");
    sh(lab, "alpha", &format!("crm volume create r0 32M {near} --wait"))?;
    shows(lab, "alpha", "crm volume promote r0", "is primary")?;
    follow(lab, "## Add one")?;
    follow(lab, "## The lag")?;
    write(lab, "first")?;
    shows(lab, "alpha", "crm volume status r0", "gamma is far: it follows with a lag of 0 B")?;
    shows(lab, "gamma", "crm volume promote r0", "It lacks up to 64MiB")?;
    shows(lab, "alpha", "crm volume far r0 alpha", "it is primary")?;
    let plan = "crm export | sed '/far:/{n;s/gamma/alpha/}' >/run/c.yaml; crm plan /run/c.yaml";
    shows(lab, "alpha", plan, "it is primary")?;
    shows(lab, "alpha", "crm explain max-lag", "a connected far replica may lack")?;

    net::cut(lab, "gamma")?;
    write(lab, "second")?;
    shows(lab, "alpha", "crm volume status r0", "gamma is far: it gets no data")?;
    net::mend(lab, "gamma")?;
    shows(lab, "alpha", "crm volume status r0", "gamma is far: it follows with a lag of 0 B")?;
    shows(lab, "delta", "crm status", "UpToDate: [ alpha delta ]  far: [ gamma ]")?;

    follow(lab, "## Change the distance")?;

    ["alpha", "delta"].iter().try_for_each(|name| node::kill(lab, name))?;
    wait::until("the loss of the quorum", SOON, || {
        Ok((!node::status(lab, "gamma")?.quorate).then_some(()))
    })?;
    // A step is refused until gamma has given up the data connections, or has taken over.
    for typed in manual::commands(PAGE, "## The near nodes are lost")? {
        wait::until(&typed.command, SOON, || sh(lab, &typed.node, &typed.command).map(Some))?;
    }
    ensure!(sh(lab, "gamma", &format!("head -c 6 {DEVICE}"))?.trim() == "second");
    Ok(())
}
