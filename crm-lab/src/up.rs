//! Builds the lab: directories, namespaces and links, then the cluster.

use crate::down::{down, make_mount_points};
use crate::lab::{Built, Lab, MOUNT_POINTS, NODES, Plan, is_rootless};
use crate::ns::{self, CLIENT, HUB};
use crate::{cluster, loopback, net, node, power, ui};
use anyhow::{Context, Result, bail};
use std::fs;

/// Builds the lab and the cluster in it, after removing what is left of an earlier lab.
///
/// # Errors
/// Names the step that failed. What was built stays for inspection until `down`.
pub fn up(lab: &Lab, plan: &Plan) -> Result<()> {
    if plan.nodes > 3 {
        bail!("a lab with the NFS service has 2 or 3 nodes, not {}", plan.nodes);
    }
    bare(lab, plan)?;
    cluster::build(lab, plan)
}

/// Builds the nodes without a cluster.
///
/// # Errors
/// As [`up`].
pub fn bare(lab: &Lab, plan: &Plan) -> Result<()> {
    if !(2..=NODES.len()).contains(&plan.nodes) {
        bail!("a lab has 2 to {} nodes, not {}", NODES.len(), plan.nodes);
    }
    if !plan.loopback && !nix::unistd::geteuid().is_root() {
        bail!("the lab is built by root, or by the root of a user namespace");
    }
    let reduced = plan.loopback || is_rootless();
    if reduced && plan.debian_agents {
        bail!("Debian's Filesystem agent wants a kernel that mounts ext4: it needs root");
    }
    down(lab)?;
    let nodes: Vec<String> =
        NODES.iter().take(plan.nodes).map(|(name, _)| (*name).to_owned()).collect();
    if plan.loopback {
        loopback::check(lab, &nodes)?;
    }
    let witness = plan.witness.then(|| NODES.get(plan.nodes)).flatten();
    let witness = witness.map(|(name, _)| (*name).to_owned());
    let members: Vec<String> = nodes.iter().cloned().chain(witness.clone()).collect();
    lab.lay_out(&members)?;
    fs::copy(&plan.executable, lab.executable()).context("copy the executable into the lab")?;
    // Without root, each node creates the missing ones in an overlay of its own.
    let made = if reduced { Vec::new() } else { make_mount_points(&MOUNT_POINTS)? };
    let (debian_agents, loopback) = (plan.debian_agents, plan.loopback);
    lab.note_built(&Built { nodes, witness, debian_agents, loopback, made })?;
    power::start(lab)?;
    if !loopback {
        ns::start(lab, HUB, "hold")?;
        net::build_hub(lab)?;
        ns::start(lab, CLIENT, "hold")?;
        net::plug(lab, CLIENT)?;
    }
    for name in &members {
        node::start(lab, name)?;
    }
    let names = members.join(", ");
    if loopback {
        ui::say(&format!("  network   {names} on 127.0.7.0/24"));
        return Ok(());
    }
    ui::say(&format!("  network   {names} on 192.168.7.0/24, client 192.168.7.9"));
    Ok(())
}
