//! Drains a node and brings it back, with crm's own agents and with Debian's.

use anyhow::{Result, ensure};
use crm_integration::{Stage, TWO, Wish};
use crm_lab::{cluster, node, script};

fn drain_and_return(stage: &Stage) -> Result<()> {
    for _ in 0..2 {
        let from = stage.active()?;
        let drained = stage.scene(&format!("drain {from}"), || script::drain(&stage.lab, &from))?;
        ensure!(drained.active != from, "the service is still on {from}");
        let back =
            stage.scene(&format!("return {from}"), || script::bring_back(&stage.lab, &from))?;
        ensure!(back.active == drained.active, "it failed back");
    }
    Ok(())
}

#[test]
fn a_drained_node_holds_nothing_and_nothing_fails_back() -> Result<()> {
    let Some(stage) = Stage::playing("drain", TWO)? else { return Ok(()) };
    drain_and_return(&stage)?;
    stage.finish().map(drop)
}

#[test]
fn debians_own_agents_pass_the_same_drain() -> Result<()> {
    let wish = Wish { nodes: 2, debian_agents: true };
    let Some(stage) = Stage::playing("debian", wish)? else { return Ok(()) };
    // Only the scripts write traces.
    let with = "op start trace_ra=1 trace_dir=/run";
    for (id, change) in
        [("fs_nfs", format!("s,op start,{with},")), ("vip", format!("$s,$, {with},"))]
    {
        let trace = &format!("sed '{change}'");
        node::exec(&stage.lab, "alpha", &["crm", "-w", "configure", "filter", trace, id])?;
    }
    drain_and_return(&stage)?;
    for name in stage.lab.nodes()? {
        let traces = "ls /run/Filesystem/fs_nfs.start.* /run/IPaddr2/vip.start.*";
        node::exec(&stage.lab, &name, &["sh", "-c", traces])?;
    }
    stage.finish().map(drop)
}

/// Applies the corrected form of the NFS example. `crm lint` then reports only the problems that
/// come from missing fencing.
#[test]
fn the_yaml_example_applied_to_the_running_cluster_passes_the_same_drain() -> Result<()> {
    let Some(stage) = Stage::playing("yaml", TWO)? else { return Ok(()) };
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/../../config/examples/nfs.yaml");
    let active = stage.active()?;
    node::exec(&stage.lab, &active, &["crm", "apply", file, "--wait"])?;
    let orders =
        node::exec(&stage.lab, &active, &["crm", "configure", "show", "promote-before-HA"])?;
    ensure!(orders.contains("ms_drbd_nfs:promote"), "{orders}");
    cluster::wait_for_sync(&stage.lab, &stage.lab.nodes()?)?;
    drain_and_return(&stage)?;
    stage.finish().map(drop)
}
