//! The lab's links: a bridge in the hub, and a veth pair for each node and for the client. Cutting
//! a link sets its hub end down.

use crate::lab::{self, CLIENT_ADDRESS, Lab};
use crate::ns::{self, CLIENT, HUB};
use crate::{pid, shell};
use anyhow::{Result, bail};
use nix::sched::{CloneFlags, setns};
use std::fs::File;
use std::net::TcpListener;

const BRIDGE: &str = "br0";

fn ip(lab: &Lab, namespace: &str, words: &str) -> Result<String> {
    let mut command = ns::inside_network(lab, namespace, "ip")?;
    shell::run(command.args(words.split(' ')))
}

/// Returns the name of a link's hub end.
fn wire(name: &str) -> String {
    format!("v-{name}")
}

/// Creates the bridge.
pub(crate) fn build_hub(lab: &Lab) -> Result<()> {
    ip(lab, HUB, "link set lo up")?;
    ip(lab, HUB, &format!("link add {BRIDGE} type bridge stp_state 0 forward_delay 0"))?;
    ip(lab, HUB, &format!("link set {BRIDGE} up"))?;
    Ok(())
}

/// Connects a namespace to the bridge and sets its address. A link that is left from an earlier
/// start is removed first.
pub(crate) fn plug(lab: &Lab, name: &str) -> Result<()> {
    let (wire, target) = (wire(name), pid::get(lab, name)?);
    // The kernel removes the link of a dead namespace in the background, so it may go at any time.
    if let Err(error) = ip(lab, HUB, &format!("link del {wire}"))
        && ip(lab, HUB, &format!("link show {wire}")).is_ok()
    {
        return Err(error);
    }
    let address = if name == CLIENT { CLIENT_ADDRESS } else { lab::address(name)? };
    ip(lab, HUB, &format!("link add {wire} type veth peer name eth0 netns {target}"))?;
    ip(lab, HUB, &format!("link set {wire} master {BRIDGE}"))?;
    ip(lab, HUB, &format!("link set {wire} up"))?;
    ip(lab, name, "link set lo up")?;
    ip(lab, name, &format!("addr add {address}/24 brd + dev eth0"))?;
    // Last, because the node's supervisor starts the daemons when this link is up.
    ip(lab, name, "link set eth0 up")?;
    Ok(())
}

/// Cuts the link: no traffic passes from now on.
///
/// # Errors
/// When there is no such link.
pub fn cut(lab: &Lab, name: &str) -> Result<()> {
    if lab.is_loopback() {
        bail!("a lab on loopback addresses has no links to cut");
    }
    ip(lab, HUB, &format!("link set {} down", wire(name)))?;
    Ok(())
}

/// Repairs a cut link.
///
/// # Errors
/// When there is no such link.
pub fn mend(lab: &Lab, name: &str) -> Result<()> {
    if lab.is_loopback() {
        return Ok(());
    }
    ip(lab, HUB, &format!("link set {} up", wire(name)))?;
    Ok(())
}

/// Returns whether the link is up on the hub's side.
pub fn is_plugged(lab: &Lab, name: &str) -> bool {
    lab.is_loopback() || is_wire_up(lab, name)
}

fn is_wire_up(lab: &Lab, name: &str) -> bool {
    ip(lab, HUB, &format!("link show {}", wire(name)))
        .is_ok_and(|text| text.split(['<', '>']).nth(1).is_some_and(has_up))
}

fn has_up(flags: &str) -> bool {
    flags.split(',').any(|flag| flag == "UP")
}

/// Listens at a free port of the client's machine, which all nodes reach.
///
/// # Errors
/// When the lab does not exist.
pub fn listen(lab: &Lab) -> Result<TcpListener> {
    let network = File::open(format!("/proc/{}/ns/net", pid::get(lab, CLIENT)?))?;
    // A socket stays in the network of the thread that has made it.
    let bind = std::thread::spawn(move || {
        setns(network, CloneFlags::CLONE_NEWNET)?;
        TcpListener::bind((CLIENT_ADDRESS, 0))
    });
    Ok(bind.join().map_err(|_| anyhow::anyhow!("a thread has crashed"))??)
}
