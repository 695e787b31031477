//! Rules, templates, tickets, alerts, changes on trial and the Ansible module in a running cluster.

use anyhow::{Result, ensure};
use crm_integration::{Stage, Wish};
use crm_lab::{cluster, node, wait};
use std::time::Duration;

const TEXT: &str = "
property stonith-enabled=false
group g web
primitive web @t params rule #uname eq delta state=/run/on-delta
rsc_template t Dummy params state=/run/elsewhere op monitor interval=1s
tag all g
location connected all rule uplink: defined uplink
rsc_ticket site production: all
alert log /run/alert attributes mark=x to /run/alerts
commit
";

const ALERT: &str = r#"printf '#!/bin/sh\necho $mark $CRM_alert_kind $CRM_alert_node $CRM_alert_task $CRM_alert_desc $CRM_alert_timestamp >>$CRM_alert_recipient' >/run/alert; chmod +x /run/alert"#;

fn sh(stage: &Stage, on: &str, script: &str) -> Result<String> {
    node::exec(&stage.lab, on, &["sh", "-ec", script])
}

fn until(stage: &Stage, on: &str, script: &str) -> Result<()> {
    wait::until(script, Duration::from_secs(60), || Ok(sh(stage, on, script).ok().map(drop)))
}

fn formed(name: &str, nodes: usize) -> Result<Option<Stage>> {
    let Some(stage) = Stage::bare(name, Wish { nodes, debian_agents: false })? else {
        return Ok(None);
    };
    cluster::form(&stage.lab, &stage.lab.nodes()?)?;
    Ok(Some(stage))
}

#[test]
fn the_cluster_follows_rules_and_tickets_and_reports_it() -> Result<()> {
    let Some(stage) = formed("rules", 2)? else { return Ok(()) };
    sh(&stage, "delta", ALERT)?;
    cluster::configure(&stage.lab, TEXT)?;
    sh(
        &stage,
        "alpha",
        "crm -w node status-attr alpha set uplink 1; crm why web | grep 'site ticket grant production'",
    )?;
    sh(
        &stage,
        "alpha",
        "test ! -e /run/elsewhere; crm -w site ticket grant production; test -e /run/elsewhere",
    )?;
    sh(&stage, "alpha", "crm node status-attr delta set uplink 2")?;
    until(
        &stage,
        "delta",
        "test -e /run/on-delta; grep -E '^x resource delta start ok [0-9:]{8}.[0-9]{6}$' /run/alerts",
    )?;
    // The parameters of this node are no change, so it starts once.
    sh(
        &stage,
        "delta",
        "crm -w configure property batch-limit=9; test $(grep -c start /run/alerts) = 1; rm /run/on-delta",
    )?;
    until(&stage, "delta", "grep 'monitor not running' /run/alerts; test -e /run/on-delta")?;
    sh(
        &stage,
        "delta",
        "crm configure location soon g rule -inf: date lt $(date -ud +8sec +%FT%TZ)",
    )?;
    until(&stage, "delta", "test ! -e /run/on-delta")?;
    until(&stage, "delta", "test -e /run/on-delta")?;
    sh(&stage, "delta", "crm -w configure delete --force g web; test ! -e /run/on-delta")?;
    node::kill(&stage.lab, "alpha")?;
    until(&stage, "delta", "grep 'node alpha lost' /run/alerts")?;
    node::start(&stage.lab, "alpha")?;
    until(&stage, "delta", "grep 'node alpha member' /run/alerts")
}

#[test]
fn an_unconfirmed_change_is_taken_back_although_its_node_has_died() -> Result<()> {
    let Some(stage) = formed("trial", 3)? else { return Ok(()) };
    sh(
        &stage,
        "alpha",
        "echo property stonith-enabled=false | crm apply - --confirm 1h; crm confirm",
    )?;
    for line in [
        "echo primitive web Dummy | crm apply - --no-prune --confirm 1h",
        "crm status | grep 'unless you run'",
        // Each of these would prevent the way back.
        "crm configure location home web 5: alpha 2>&1 | grep 'crm confirm. first'",
        "crm configure clone webs web 2>&1 | grep 'crm confirm. first'",
        "crm undo --force --wait",
        "echo primitive web Dummy | crm apply - --no-prune --confirm 10s",
    ] {
        sh(&stage, "alpha", line)?;
    }
    node::kill(&stage.lab, "alpha")?;
    until(&stage, "delta", "crm log | grep 'was not confirmed'")?;
    node::start(&stage.lab, "alpha")?;
    until(&stage, "alpha", "crm log | grep 'was not confirmed'")?;
    let shown = sh(&stage, "alpha", "crm configure show")?;
    ensure!(shown.contains("stonith-enabled=false") && !shown.contains("web"), "{shown}");
    Ok(())
}

#[test]
fn the_ansible_module_changes_once_and_never_in_check_mode() -> Result<()> {
    let Some(stage) = formed("ansible", 2)? else { return Ok(()) };
    std::fs::write(
        node::path(&stage.lab, "alpha", "/run/crm_config.py")?,
        include_str!("../../../packaging/ansible/crm_config.py"),
    )?;
    let line = "HOME=/run LC_ALL=C.UTF-8 ANSIBLE_REMOTE_TMP=/run/ansible ansible localhost -M /run -m crm_config -a 'executable=crm src=/run/wanted'";
    for (more, options, words) in [
        (
            "property stonith-enabled=false\nprimitive web Dummy",
            "--check --diff",
            "+ primitive web",
        ),
        ("", "", "| CHANGED"),
        ("", "", "| SUCCESS"),
        ("location l web rule -inf: not_defined x", "|| true", "would find no node"),
    ] {
        let said = sh(&stage, "alpha", &format!("echo '{more}' >>/run/wanted; {line} {options}"))?;
        ensure!(said.contains(words), "{said}");
    }
    sh(&stage, "alpha", "crm resource status web --check").map(drop)
}
