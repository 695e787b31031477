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

/// An agent that logs its starts, stops, promotions and demotions, and all calls in a second file.
/// Files in /run make it refuse a start, or fail once while promoted.
const AGENT: &str = r#"mount -t tmpfs none /usr/lib/ocf/resource.d; cd /usr/lib/ocf/resource.d
mkdir test; cat >test/Logged <<'END'
#!/bin/sh
id=${OCF_RESOURCE_INSTANCE%:*}
[ "$1" = meta-data ] && exec echo '<resource-agent name="Logged"><parameters/><actions/></resource-agent>'
echo "$id" >>/run/asked
[ "$1" = monitor ] || echo "$1 $id" >>/run/done
case $1 in
start) [ ! -e "/run/$id.refuses" ] && echo 0 >"/run/$id.state" ;;
promote) echo 8 >"/run/$id.state" ;;
demote) echo 0 >"/run/$id.state" ;;
stop) rm -f "/run/$id.state" ;;
monitor) rm "/run/$id.fails" 2>/dev/null && exit 9; exit "$(cat "/run/$id.state" 2>/dev/null || echo 7)" ;;
esac
END
chmod +x test/Logged; : >/run/done; : >/run/asked"#;

const COUNTED: &str = "
property stonith-enabled=false
rsc_defaults resource-stickiness=100
primitive pair ocf:test:Logged
clone pairs pair meta clone-min=2
primitive after-two ocf:test:Logged
order two-first pairs after-two
primitive one ocf:test:Logged meta target-role=Stopped
primitive other ocf:test:Logged
primitive after-any ocf:test:Logged
order any-first [ one other ] after-any
primitive twice ocf:test:Logged meta multiple-active=stop_unexpected
location twice-home twice 10: alpha
primitive db ocf:test:Logged op monitor interval=1s role=Promoted on-fail=demote
ms dbs db
location db-primary dbs role=Promoted 10: alpha
primitive local ocf:test:Logged
location only-here local resource-discovery=exclusive 10: delta
primitive once ocf:test:Logged op monitor interval=1s on-fail=stop
location once-home once 10: alpha
commit
";

#[test]
fn the_daemon_counts_instances_and_recovers_as_the_attributes_say() -> Result<()> {
    let Some(stage) = formed("attributes", 2)? else { return Ok(()) };
    for node in ["alpha", "delta"] {
        sh(&stage, node, AGENT)?;
    }
    let count = |line: &str| -> Result<usize> {
        let all = sh(&stage, "alpha", "cat /run/done")? + &sh(&stage, "delta", "cat /run/done")?;
        Ok(all.lines().filter(|done| *done == line).count())
    };
    let rest = || sh(&stage, "alpha", "crm -w configure property batch-limit=$$");
    // `twice` runs on both nodes already, and `pair` cannot start on delta.
    sh(&stage, "alpha", "echo 0 >/run/twice.state")?;
    sh(&stage, "delta", "echo 0 >/run/twice.state; touch /run/pair.refuses")?;
    cluster::configure(&stage.lab, COUNTED)?;
    rest()?;
    sh(&stage, "alpha", "test -e /run/pair.state -a -e /run/twice.state; ! grep twice /run/done")?;
    sh(&stage, "delta", "test ! -e /run/twice.state -a -e /run/local.state")?;
    sh(&stage, "alpha", "! grep local /run/asked")?;
    ensure!((count("start after-two")?, count("start after-any")?) == (0, 1));
    sh(&stage, "delta", "rm /run/pair.refuses; crm -w resource cleanup pairs")?;
    rest()?;
    ensure!(count("start after-two")? == 1);
    sh(&stage, "alpha", "touch /run/db.fails; rm /run/once.state")?;
    until(
        &stage,
        "alpha",
        "test $(grep -c 'promote db' /run/done) = 2; grep 'stop once' /run/done",
    )?;
    rest()?;
    ensure!((count("demote db")?, count("stop db")?, count("start once")?) == (1, 0, 1));
    Ok(())
}
