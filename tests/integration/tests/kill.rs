//! The active node loses power many times in a row, or so many nodes do that no quorum is left.

use anyhow::{Result, ensure};
use crm_integration::{Stage, TWO, Wish, executable, say};
use crm_lab::{node, script};
use std::process::Command;

/// Number of power failures without a lost record that is required.
const KILLS: usize = 20;

#[test]
fn no_acknowledged_record_is_lost_in_twenty_kills_in_a_row() -> Result<()> {
    let Some(stage) = Stage::playing("kill", TWO)? else { return Ok(()) };
    let mut gaps = Vec::new();
    for round in 1..=KILLS {
        let victim = stage.active()?;
        let killed = stage.scene(&format!("{round} kill {victim}"), || {
            node::kill(&stage.lab, &victim).map(|()| String::new())
        })?;
        ensure!(killed.active != victim, "{victim} is dead and has the service");
        gaps.push(killed.tally.gap.ms);
        let healed =
            stage.scene(&format!("{round} heal {victim}"), || script::heal(&stage.lab, &victim))?;
        ensure!(healed.active == killed.active, "it failed back");
    }
    gaps.sort_unstable();
    say(&format!("kill: {KILLS} in a row, gaps in ms, sorted: {gaps:?}"));
    stage.finish().map(|_| ())
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the test stands in for a person at a shell")]
fn the_demo_does_not_wait_for_a_service_that_has_no_quorum() -> Result<()> {
    let three = Wish { nodes: 3, ..TWO };
    let Some(stage) = Stage::playing("kill-quorum", three)? else { return Ok(()) };
    let active = stage.active()?;
    node::kill(&stage.lab, &stage.other(&active)?)?;
    let mut demo = Command::new(executable()?);
    let said = demo.args(["demo", "kill", &active, "--dir"]).arg(stage.lab.dir()).output()?;
    let told = String::from_utf8_lossy(&said.stdout).contains("1 of 3 members left: no quorum");
    ensure!(said.status.success() && told, "{said:?}");
    ensure!(!node::is_on(&stage.lab, &active), "{active} is still on");
    Ok(())
}
