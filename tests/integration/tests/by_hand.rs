//! Runs the commands of `docs/tasks/by-hand.md` as they are written there.

use anyhow::{Context, Result, ensure};
use crm_integration::manual::{self, Typed};
use crm_integration::{Stage, Wish};
use crm_lab::{VOLUME, disk, node, wait};
use std::fs;
use std::time::Duration;

const PAGE: &str = include_str!("../../../docs/tasks/by-hand.md");
const SECTION: &str = "## The commands";
const SOON: Duration = Duration::from_secs(60);
/// More than the volume in that section needs.
const DISK_BYTES: u64 = 11 << 30;

/// Runs a command in a shell on the node. Background processes that it starts keep running.
fn enter(stage: &Stage, (number, on): (usize, &str), typed: &str) -> Result<String> {
    // One output file for each command, because the daemons keep writing to theirs.
    let screen = stage.lab.node_dir(on).join(format!("log/screen-{number}"));
    let screen_text = screen.to_str().context("the lab's path is text")?;
    let shell = "exec >\"$1\" 2>&1 </dev/null\neval \"$2\"";
    let typed_there = node::exec(&stage.lab, on, &["sh", "-c", shell, "sh", screen_text, typed]);
    let shown = fs::read_to_string(&screen).context("read the screen")?;
    typed_there.with_context(|| format!("{on}# {typed}\n{shown}"))?;
    Ok(shown)
}

#[test]
fn the_steps_by_hand_end_with_a_mounted_file_system() -> Result<()> {
    let wish = Wish { nodes: 3, debian_agents: false };
    let Some(stage) = Stage::bare("by-hand", wish)? else { return Ok(()) };
    let lab = &stage.lab;
    fs::write(lab.by_hand(), "").context("leave the daemons to the section")?;
    let nodes = ["alpha", "delta"];
    for name in nodes {
        node::kill(lab, name)?;
        disk::fit(lab, name, VOLUME, DISK_BYTES)?;
        node::start(lab, name)?;
    }
    let typed = manual::commands(PAGE, SECTION)?;
    let mut token = String::new();
    for (number, Typed { node: on, command: typed }) in typed.into_iter().enumerate() {
        let shown = enter(&stage, (number, &on), &typed.replace("TOKEN", &token))?;
        if typed.starts_with("crm cluster token") {
            token = shown.split_whitespace().last().context("a token is shown")?.to_owned();
        }
        if typed.contains("crm daemon &") {
            // A user would type the next command only after the daemon has started.
            wait::until("the daemon to answer", SOON, || node::status(lab, &on).map(Some))?;
        }
    }
    let mounted = |name: &str| -> Result<bool> {
        Ok(node::exec(lab, name, &["cat", "/proc/mounts"])?.contains(" /srv ext4 "))
    };
    wait::until("the file system to be mounted", SOON, || {
        let on = [mounted(nodes[0])?, mounted(nodes[1])?];
        ensure!(on != [true, true], "it is mounted on both nodes");
        Ok(on.contains(&true).then_some(()))
    })
}
