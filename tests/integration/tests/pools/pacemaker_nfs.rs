//! Plays `docs/setups/pacemaker-nfs.md`, with a service address and behind `HAProxy`. The lab's NFS
//! client writes all the time.

use anyhow::{Context, Result, ensure};
use crm_integration::{Stage, TWO, manual};
use crm_lab::client::{self, Question};
use crm_lab::{Lab, Plan, VIP, VOLUME, cluster, disk, node, script};

const PAGE: &str = include_str!("../../../../docs/setups/pacemaker-nfs.md");
const EXAMPLES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../config/examples");
const NODES: [&str; 2] = ["alpha", "delta"];

fn enter(lab: &Lab, on: &str, line: &str) -> Result<String> {
    let line = line.replace("/usr/share/doc/crm/config/examples", EXAMPLES);
    node::exec(lab, on, &["sh", "-c", &line.replace(" 10G ", " 200M ")])
        .with_context(|| format!("{on}# {line}"))
}

fn follow(lab: &Lab, heading: &str) -> Result<String> {
    let all = manual::commands(PAGE, heading)?;
    all.iter().map(|typed| enter(lab, &typed.node, &typed.command)).collect()
}

/// Forms a cluster of two nodes and a witness, and follows the page until the server runs.
fn server(name: &str) -> Result<Option<Stage>> {
    let Some(stage) = Stage::empty(name)? else { return Ok(None) };
    let lab = &stage.lab;
    crm_lab::bare(lab, &Plan { witness: true, ..stage.plan(TWO)? })?;
    for name in NODES {
        node::kill(lab, name)?;
        disk::fit(lab, name, VOLUME, 256 << 20)?;
        node::start(lab, name)?;
    }
    cluster::form(lab, &lab.nodes()?)?;
    cluster::join(lab, "alpha", "gamma", &["--witness"])?;
    follow(lab, "## Make the volume")?;
    let said = follow(lab, "## Load the configuration")?;
    ensure!(said.contains("LINT001") && said.contains("LINT002"), "{said}");
    let said = follow(lab, "## Correct it")? + &enter(lab, "alpha", "crm lint")?;
    let corrected = ["LINT001", "LINT002", "LINT004", "LINT005"];
    ensure!(!corrected.iter().any(|code| said.contains(code)), "{said}");
    Ok(Some(stage))
}

fn serves(lab: &Lab, name: &str) -> Result<()> {
    script::calm(lab)?;
    enter(lab, name, "mountpoint /srv").map(drop)
}

/// Drains alpha as the page says, and then cuts the power of delta.
fn fail_over(lab: &Lab) -> Result<()> {
    client::start(lab, "/srv")?;
    serves(lab, "alpha")?;
    for typed in manual::commands(PAGE, "## Try a failover")? {
        enter(lab, &typed.node, &typed.command)?;
        serves(lab, "delta")?;
    }
    cluster::wait_for_sync(lab, &lab.nodes()?)?;
    cluster::wait_idle(lab, "alpha")?;
    serves(lab, "delta")?;
    node::kill(lab, "delta")?;
    serves(lab, "alpha")?;
    node::start(lab, "delta")?;
    cluster::wait_for_members(lab, &lab.nodes()?)?;
    cluster::wait_for_sync(lab, &lab.nodes()?)
}

#[test]
#[ignore = "cargo xtask accept"]
fn a_share_with_an_address_loses_no_write() -> Result<()> {
    let Some(stage) = server("setup-nfs")? else { return Ok(()) };
    follow(&stage.lab, "## With a service address")?;
    fail_over(&stage.lab)?;
    stage.finish().map(drop)
}

#[test]
#[ignore = "cargo xtask accept"]
fn a_share_behind_haproxy_loses_no_write() -> Result<()> {
    let Some(stage) = server("setup-haproxy")? else { return Ok(()) };
    let lab = &stage.lab;
    follow(lab, "## With HAProxy in front")?;
    let dir = lab.client_dir();
    std::fs::write(dir.join("haproxy.cfg"), manual::block(PAGE, "listen nfs")?)?;
    let start = "haproxy -D -f haproxy.cfg >haproxy.log 2>&1";
    let address = format!("ip address add {VIP}/24 dev eth0");
    enter(lab, "client", &format!("cd {} && {address} && {start}", dir.display()))?;
    fail_over(lab)?;
    let tally = client::ask(lab, Question::Finish)?;
    ensure!(tally.is_clean() && tally.stale == 0 && tally.found == tally.acknowledged, "{tally:?}");
    Ok(())
}
