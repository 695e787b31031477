//! Secrets reach all nodes through the cluster, and get nowhere else (ADR-0036).

use anyhow::{Result, ensure};
use crm_core::secret::MISSING_ATTRIBUTE;
use crm_integration::{Stage, Wish};
use crm_lab::{Plan, cluster, node, wait};
use std::time::Duration;

const SOON: Duration = Duration::from_secs(60);
/// The name that follows those of three nodes.
const WITNESS: &str = crm_lab::NODES[3].0;
const FILE: &str = "/etc/crm/secret.web.fake";

fn sh(stage: &Stage, on: &str, script: &str) -> Result<String> {
    node::exec(&stage.lab, on, &["sh", "-ec", script])
}

fn has(stage: &Stage, on: &str, file: &str, content: &str) -> Result<()> {
    let script = format!("grep -x {content} {file}; [ $(stat -c %a {file}) = 600 ]");
    wait::until(&format!("{content} on {on}"), SOON, || sh(stage, on, &script).map(|_| Some(())))
}

fn lacks(stage: &Stage, on: &str, paths: Option<&str>) -> Result<()> {
    wait::until(&format!("{on} to lack {paths:?}"), SOON, || {
        let state = node::status(&stage.lab, on)?.state;
        let told = state.status.nodes.get(on).and_then(|node| node.attrs.get(MISSING_ATTRIBUTE));
        Ok((told.map(String::as_str) == paths).then_some(()))
    })
}

#[test]
fn nodes_that_were_away_or_join_later_get_a_secret_and_the_witness_does_not() -> Result<()> {
    let Some(stage) = Stage::empty("secrets")? else { return Ok(()) };
    let (lab, plan) = (&stage.lab, stage.plan(Wish { nodes: 3, debian_agents: false })?);
    crm_lab::bare(lab, &Plan { witness: true, ..plan })?;
    let nodes = lab.nodes()?;
    let [first, second, late] = [0, 1, 2].map(|number| nodes[number].as_str());
    cluster::form(lab, &nodes[..2])?;
    cluster::join(lab, first, WITNESS, &["--witness"])?;
    cluster::configure(lab, "primitive web Dummy\nproperty stonith-enabled=false\ncommit\n")?;
    wait::until("three voters at level 5", SOON, || {
        let status = node::status(lab, second)?;
        Ok((status.voters.len() == 3 && status.state.feature_level() >= 5).then_some(()))
    })?;

    // The leader and a follower set it. The other node has it when the command ends.
    for (on, other, password) in [(first, second, "geheim-1"), (second, first, "geheim-2")] {
        sh(&stage, on, &format!("crm resource secret web set fake {password} --wait"))?;
        sh(&stage, other, &format!("grep -x {password} {FILE}"))?;
    }
    node::kill(lab, second)?;
    wait::until("a secret to be set without the second node", SOON, || {
        sh(&stage, first, "crm resource secret web set fake geheim-3").map(Some)
    })?;
    node::start(lab, second)?;
    cluster::join(lab, first, late, &[])?;
    for node in [first, second, late] {
        has(&stage, node, FILE, "geheim-3")?;
    }
    let refused = sh(&stage, WITNESS, "! crm resource secret web set fake geheim-4 2>&1")?;
    ensure!(refused.contains("witness") || refused.contains("holds no secrets"), "{refused}");
    sh(&stage, WITNESS, "! grep -ra geheim /etc/crm")?;
    for node in [first, second, late, WITNESS] {
        sh(&stage, node, "! grep -ra geheim /var/lib/crm --exclude-dir=disks")?;
    }

    // A file that a person restores on one node reaches the others, too.
    let restored = "/etc/crm/secret.db.fake";
    let db =
        format!("primitive db Dummy params fake=secret:file:{restored} meta target-role=Stopped");
    sh(&stage, first, &format!("crm configure {db}"))?;
    lacks(&stage, second, Some(restored))?;
    sh(&stage, first, &format!("umask 077; echo restored >{restored}"))?;
    has(&stage, second, restored, "restored")?;
    lacks(&stage, second, None)
}
