//! The `VIP` agent: adds a service address to an interface by netlink and announces it to the
//! neighbours. Has the parameters of `ocf:heartbeat:IPaddr2`.

use super::announce::announce;
use super::context::{self, Context, Failure};
use super::interfaces::{
    address_of, addresses, find_address, hardware_address, link_name, links, netlink, network_of,
};
use super::{Action, Agent, NO, carrier, connections, limited, param};
use crm_core::status::rc;
use futures::TryStreamExt;
use rtnetlink::RouteMessageBuilder;
use rtnetlink::packet_route::address::{AddressHeaderFlags, AddressMessage};
use rtnetlink::packet_route::link::LinkFlags;
use rtnetlink::packet_route::route::{RouteProtocol, RouteScope, RouteType};
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

/// The routing table for local addresses.
const LOCAL_TABLE: u32 = 255;

/// The agent.
pub(super) static AGENT: Agent = Agent {
    name: "VIP",
    replaces: &["ocf:heartbeat:IPaddr2"],
    about: "Service address: added to an interface, announced to the neighbours; its connections are reset when it leaves; moves when the interface has had no carrier for 5 s",
    promotable: false,
    migratable: false,
    params: &[
        param("ip", true, "Address, IPv4 or IPv6"),
        param("nic", false, "Interface; default: the one whose network holds the address"),
        param("cidr_netmask", false, "Prefix length; default: that of the interface's network"),
        param(
            "nodad",
            false,
            "true: do not check that an IPv6 address is free. Saves a second or two",
        ),
        param("arp_bg", false, "No effect: the five announcements take no time"),
        limited("broadcast", &[], "Broadcast address; default: computed"),
        limited("iflabel", &[], "Label of the address"),
        limited("arp_count", &["5"], "Number of announcements"),
        limited("arp_interval", &[], "Time between announcements"),
        limited("arp_count_refresh", &["0"], "Announcements at each monitor"),
        limited("arp_sender", &[], "Program that announces"),
        limited("send_arp_opts", &[], "Its options"),
        limited("run_arping", NO, "Check that an IPv4 address is free"),
        limited("flush_routes", NO, "Flush the route cache at a stop"),
        limited("lvs_support", NO, "Keep the address on the loopback interface while stopped"),
        limited("lvs_ipv6_addrlabel", NO, "Do not use the IPv6 address as a source"),
        limited("lvs_ipv6_addrlabel_value", &["99"], "The label for that"),
        limited("mac", &[], "Ethernet address of a cloned address"),
        limited("clusterip_hash", &[], "How a cloned address shares its clients"),
        limited("unique_clone_address", NO, "Add the number of the instance to the address"),
        limited("noprefixroute", NO, "Add no route for the network"),
        limited("preferred_lft", &["forever"], "Preferred lifetime of an IPv6 address"),
        limited("network_namespace", &[], "Network namespace"),
    ],
    run,
};

struct Parameters {
    ip: IpAddr,
    prefix: Option<u8>,
    nic: Option<String>,
    /// Check that no other machine has the address.
    detect: bool,
}

#[derive(Debug, Clone)]
struct Place {
    index: u32,
    mac: Vec<u8>,
    prefix: u8,
    up: bool,
}

fn wanted(context: &Context) -> Result<Parameters, Failure> {
    let text = context.need("ip")?;
    let bad = |what: &str, value: &str| {
        Failure::new(rc::ERR_CONFIGURED, format!("`{value}` is not {what}"))
    };
    let ip: IpAddr = text.parse().map_err(|_| bad("an IP address", &text))?;
    let widest = if ip.is_ipv4() { 32 } else { 128 };
    let prefix = match context.get("cidr_netmask") {
        None => None,
        Some(text) => {
            let plain = text.parse().ok().filter(|p| *p <= widest);
            let dotted = || text.parse().ok().and_then(prefix_of_mask);
            Some(plain.or_else(dotted).ok_or_else(|| bad("a prefix length", &text))?)
        }
    };
    Ok(Parameters {
        ip,
        prefix,
        nic: context.get("nic"),
        detect: ip.is_ipv6() && !context.flag("nodad", false),
    })
}

/// Converts a netmask to a prefix length: `255.255.255.0` is 24.
fn prefix_of_mask(mask: Ipv4Addr) -> Option<u8> {
    let bits = u32::from(mask);
    let ones = u8::try_from(bits.leading_ones()).ok()?;
    (bits.leading_ones() + bits.trailing_zeros() >= 32).then_some(ones)
}

fn run(context: &Context, action: Action) -> Result<i32, Failure> {
    let wanted = wanted(context)?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|e| Failure::io("start a runtime", &e))?;
    runtime.block_on(async { act(context, &netlink()?, &wanted, action).await })
}

async fn act(
    context: &Context,
    handle: &rtnetlink::Handle,
    wanted: &Parameters,
    action: Action,
) -> Result<i32, Failure> {
    let present = find_address(handle, wanted.ip).await?;
    match action {
        Action::Start => {
            let place = place(handle, wanted).await?;
            set_up(handle, &place).await?;
            // A card that was down has yet to agree on a speed with its switch.
            let patience = if place.up { carrier::FLAP } else { context.left() };
            carrier::require(context, handle, place.index, patience).await?;
            if present.is_none() {
                add(handle, wanted, &place).await?;
            }
            if wanted.detect {
                await_detection(handle, wanted.ip).await?;
            }
            announce(place.index, &place.mac, wanted.ip)?;
            Ok(rc::OK)
        }
        Action::Stop => {
            if let Some(message) = present {
                if let Err(error) = reset_connections(handle, wanted.ip, message.header.index).await
                {
                    context::note(&format!("connections to {} are not reset: {error}", wanted.ip));
                }
                if let Err(error) = keep_others(handle, &message).await {
                    context::note(&format!("other addresses may be removed too: {error}"));
                }
                handle
                    .address()
                    .del(message)
                    .execute()
                    .await
                    .map_err(|e| Failure::io(&format!("remove {}", wanted.ip), &e))?;
            }
            Ok(rc::OK)
        }
        Action::Monitor | Action::Notify | Action::Promote | Action::Demote => {
            let Some(message) = present else { return Ok(rc::NOT_RUNNING) };
            // A probe only asks whether the address is here.
            if context.meta("interval").is_some_and(|interval| interval != "0") {
                carrier::require(context, handle, message.header.index, carrier::FLAP).await?;
            }
            Ok(rc::OK)
        }
    }
}

async fn set_up(handle: &rtnetlink::Handle, place: &Place) -> Result<(), Failure> {
    if !place.up {
        let up = rtnetlink::LinkUnspec::new_with_index(place.index).up().build();
        handle
            .link()
            .set(up)
            .execute()
            .await
            .map_err(|e| Failure::io("set the interface up", &e))?;
    }
    Ok(())
}

async fn add(
    handle: &rtnetlink::Handle,
    wanted: &Parameters,
    place: &Place,
) -> Result<(), Failure> {
    let mut request = handle.address().add(place.index, wanted.ip, place.prefix);
    if wanted.ip.is_ipv6() && !wanted.detect {
        request.message_mut().header.flags |= AddressHeaderFlags::Nodad;
    }
    request.execute().await.map_err(|e| Failure::io(&format!("add {}", wanted.ip), &e))
}

/// Waits for the kernel's duplicate address detection. Removes the address if another machine has
/// it. The time limit of the operation ends the wait on an interface without a cable.
async fn await_detection(handle: &rtnetlink::Handle, ip: IpAddr) -> Result<(), Failure> {
    while let Some(message) = find_address(handle, ip).await? {
        if message.header.flags.contains(AddressHeaderFlags::Dadfailed) {
            let removed = handle.address().del(message).execute().await;
            removed.map_err(|e| Failure::io(&format!("remove {ip}"), &e))?;
            break;
        }
        if !message.header.flags.contains(AddressHeaderFlags::Tentative) {
            return Ok(());
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    Err(Failure::new(rc::ERR_GENERIC, format!("another machine has the address {ip}")))
}

/// Resets the connections to the address, so that clients reconnect at once. Otherwise a client
/// whose request has arrived but is never answered would wait for minutes (an NFS 4 client does not
/// repeat a request on the same connection).
///
/// First removes the local route to the address, so that no more packets arrive. Clients would
/// otherwise reconnect to this node, and a server that is stopping would turn them away for a
/// longer time. The address itself must still be present, because the resets are sent from it.
async fn reset_connections(
    handle: &rtnetlink::Handle,
    ip: IpAddr,
    interface: u32,
) -> Result<(), Box<dyn std::error::Error>> {
    let IpAddr::V4(ip) = ip else { return Ok(()) };
    let arriving = RouteMessageBuilder::<Ipv4Addr>::new()
        .destination_prefix(ip, 32)
        .output_interface(interface)
        .table_id(LOCAL_TABLE)
        .kind(RouteType::Local)
        .scope(RouteScope::Host)
        .protocol(RouteProtocol::Kernel)
        .build();
    handle.route().del(arriving).execute().await?;
    connections::reset(ip.into())?;
    Ok(())
}

/// Makes the kernel keep the other addresses of the network. Unless `promote_secondaries` is set on
/// the interface, it removes them all with the first one.
async fn keep_others(
    handle: &rtnetlink::Handle,
    message: &AddressMessage,
) -> Result<(), Box<dyn std::error::Error>> {
    let secondary = message.header.flags.contains(AddressHeaderFlags::Secondary);
    if secondary || address_of(message).is_none_or(|ip| ip.is_ipv6()) {
        return Ok(());
    }
    let mut links = handle.link().get().match_index(message.header.index).execute();
    let link = links.try_next().await?.ok_or("the interface is gone")?;
    let name = link_name(&link).ok_or("the interface has no name")?;
    let path = format!("/proc/sys/net/ipv4/conf/{name}/promote_secondaries");
    if std::fs::read_to_string(&path)?.trim() != "1" {
        std::fs::write(&path, "1")?;
    }
    Ok(())
}

/// Returns interface and prefix for the address.
async fn place(handle: &rtnetlink::Handle, wanted: &Parameters) -> Result<Place, Failure> {
    let (links, networks) = (links(handle).await?, addresses(handle).await?);
    let network = network_of(&networks, wanted.ip);
    let index = match &wanted.nic {
        Some(nic) => {
            links.iter().find(|l| link_name(l).as_ref() == Some(nic)).map(|l| l.header.index)
        }
        None => network.map(|m| m.header.index),
    };
    let Some(link) = index.and_then(|i| links.iter().find(|l| l.header.index == i)) else {
        let why = match &wanted.nic {
            Some(nic) => format!("there is no interface `{nic}`"),
            None => format!("no interface has a network that holds {}: give `nic`", wanted.ip),
        };
        return Err(Failure::new(rc::ERR_INSTALLED, why));
    };
    let widest = if wanted.ip.is_ipv4() { 32 } else { 128 };
    let prefix = wanted.prefix.or_else(|| network.map(|m| m.header.prefix_len)).unwrap_or(widest);
    let up = link.header.flags.contains(LinkFlags::Up);
    Ok(Place { index: link.header.index, mac: hardware_address(link), prefix, up })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mask_is_a_prefix_when_its_ones_are_together() {
        assert_eq!(prefix_of_mask(Ipv4Addr::new(255, 255, 255, 0)), Some(24));
        assert_eq!(prefix_of_mask(Ipv4Addr::new(255, 0, 255, 0)), None);
    }
}
