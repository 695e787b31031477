//! Service addresses on a network card of their own: who has one, and the loss of the carrier.

use anyhow::{Result, ensure};
use crm_integration::{Stage, TWO};
use crm_lab::{Lab, cluster, node, wait};
use crm_proto::local::{Reply, Request};
use std::time::Duration;

const SOON: Duration = Duration::from_secs(60);
const NODES: [&str; 2] = ["alpha", "delta"];

/// The card `front`. Its carrier is the state of `cable`.
const CARD: &str = "ip link add front up type veth peer name cable; ip link set cable up";
const TEXT: &str = "property stonith-enabled=false
rsc_defaults resource-stickiness=100
primitive ip IPaddr2 params ip=10.9.0.50 nic=front cidr_netmask=24 op monitor interval=1s
commit
";

fn sh(lab: &Lab, on: &str, script: &str) -> Result<String> {
    node::exec(lab, on, &["sh", "-ec", script])
}

fn holder(lab: &Lab) -> Result<Option<&'static str>> {
    for name in NODES {
        if sh(lab, name, "ip -o address show front")?.contains("10.9.0.50/") {
            return Ok(Some(name));
        }
    }
    Ok(None)
}

/// Returns the number of failures on a node, and whether a start has failed there.
fn failures(lab: &Lab, on: &str) -> Result<(u32, bool)> {
    let status = node::status(lab, on)?.state.status;
    let history = status.nodes.get(on).and_then(|node| node.resources.get("ip"));
    Ok(history.map_or((0, false), |history| (history.fail_count, history.start_failed)))
}

fn probes_find_the_owner(lab: &Lab) -> Result<()> {
    let ask = |ip: &str| node::call(lab, "alpha", &Request::ProbeAddress { address: ip.into() });
    let taken = ask(crm_lab::address("delta")?)?;
    let cards = sh(lab, "delta", "ip link")?;
    ensure!(matches!(&taken, Reply::AddressOwner(Some(mac)) if cards.contains(mac)), "{taken:?}");
    ensure!(ask(crm_lab::VIP)? == Reply::AddressOwner(None), "a free address has an owner");
    ensure!(matches!(ask("10.9.0.50/24")?, Reply::Refused { .. }), "a network was probed");
    Ok(())
}

/// The configuration does not know the address, so only the probe can find that it is taken.
fn create_refuses_an_address_that_is_taken(lab: &Lab) -> Result<()> {
    let address = format!("{}/24", crm_lab::VIP);
    sh(lab, "delta", &format!("ip address add {address} dev eth0"))?;
    let said = sh(lab, "alpha", &format!("crm create vip {address} --yes 2>&1 || echo exit $?"))?;
    ensure!(said.contains("another machine has the address") && said.contains("exit 1"), "{said}");
    sh(lab, "delta", &format!("ip address del {address} dev eth0")).map(drop)
}

#[test]
fn an_address_follows_the_carrier_and_comes_back_after_an_outage_of_the_switch() -> Result<()> {
    let Some(stage) = Stage::bare("carrier", TWO)? else { return Ok(()) };
    let lab = &stage.lab;
    cluster::form(lab, &lab.nodes()?)?;
    NODES.iter().try_for_each(|name| sh(lab, name, CARD).map(drop))?;
    cluster::configure(lab, TEXT)?;
    let arrives = |at: &str| {
        wait::until(&format!("the address on {at}"), SOON, || Ok(holder(lab)?.filter(|h| *h == at)))
    };
    let first = wait::until("the address", SOON, || holder(lab))?;
    let second = &stage.other(first)?;

    probes_find_the_owner(lab)?;
    create_refuses_an_address_that_is_taken(lab)?;

    sh(lab, first, "ip link set cable down; sleep 2; ip link set cable up; sleep 2")?;
    ensure!(failures(lab, first)? == (0, false), "a brief loss was a failure");

    sh(lab, first, "ip link set cable down")?;
    arrives(second)?;
    let status = sh(lab, second, "crm status")?;
    ensure!(status.contains("no carrier on front"), "{status}");

    sh(lab, second, "ip link set cable down")?;
    wait::until("a failed start", SOON, || Ok(failures(lab, second)?.1.then_some(())))?;
    sh(lab, first, "ip link set cable up")?;
    arrives(first)?;
    sh(lab, second, "ip link set cable up")?;
    wait::until("the end of the ban", SOON, || Ok((failures(lab, second)?.0 == 0).then_some(())))?;

    // With no other node to go to, the address stays.
    sh(lab, first, &format!("crm node standby {second} --wait; ip link set cable down; sleep 8"))?;
    ensure!(holder(lab)? == Some(first) && failures(lab, first)? == (0, false), "it has failed");
    Ok(())
}
