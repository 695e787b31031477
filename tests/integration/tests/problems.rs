//! The status tells of what goes wrong on the machine of another node.

use anyhow::{Result, ensure};
use crm_integration::{Stage, TWO};
use crm_lab::{Lab, node, wait};
use std::time::Duration;

const SOON: Duration = Duration::from_secs(40);

fn sh(lab: &Lab, node: &str, script: &str) -> Result<String> {
    node::exec(lab, node, &["sh", "-c", script])
}

/// Waits until the check on a node has this exit code, and says these words.
fn check_says(lab: &Lab, node: &str, code: u8, words: &str) -> Result<()> {
    let mut last = String::new();
    let said = wait::until(&format!("the check to say `{words}`"), SOON, || {
        last = sh(lab, node, "crm status --check; echo code $?")?;
        Ok((last.contains(words) && last.contains(&format!("code {code}"))).then_some(()))
    });
    said.map_err(|error| error.context(last))
}

fn signal(lab: &Lab, node: &str, daemon: &str, signal: &str) -> Result<()> {
    let pids = node::daemon_pids(lab, node, daemon)?.join(" ");
    sh(lab, node, &format!("kill -{signal} {pids}")).map(drop)
}

#[test]
fn the_check_tells_of_full_disks_damage_and_silent_daemons() -> Result<()> {
    let Some(stage) = Stage::playing("problems", TWO)? else { return Ok(()) };
    let lab = &stage.lab;
    let active = stage.active()?;
    let other = stage.other(&active)?;

    // The client goes on writing, so some room stays.
    let fill = "set -- $(df -B1 --output=used,avail /srv | tail -1); \
        fallocate -l $(($2 - ($1 + $2) * 8 / 100)) /srv/ballast";
    sh(lab, &active, fill)?;
    check_says(lab, &other, 1, &format!("/srv on {active} has less than 10 % of free space"))?;
    sh(lab, &active, "rm /srv/ballast && sync -f /srv")?;
    check_says(lab, &other, 0, "CLUSTER OK")?;
    let safe = sh(lab, &other, &format!("crm safe {active}"))?;
    ensure!(safe.contains(&format!("{active} stops: safe")), "{safe}");

    let damage = "echo test >/sys/fs/ext4/$(basename $(realpath /sys/dev/block/$(mountpoint -d /srv)))\
        /trigger_fs_error";
    sh(lab, &active, damage)?;
    check_says(lab, &other, 1, &format!("the file system at /srv on {active} has errors"))?;
    sh(lab, &active, "crm resource restart fs_nfs")?;
    check_says(lab, &other, 0, "CLUSTER OK")?;

    sh(lab, &other, "crm configure alert mail /usr/local/bin/no-such-mailer")?;
    check_says(lab, &other, 1, &format!("{active} cannot run /usr/local/bin/no-such-mailer"))?;

    signal(lab, &other, "blockd", "STOP")?;
    check_says(lab, &active, 1, &format!("crm-blockd on {other} does not answer"))?;
    signal(lab, &other, "daemon", "STOP")?;
    check_says(lab, &other, 3, "crmd on this node has sent no status within 8 s")
}
