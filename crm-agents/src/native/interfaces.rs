//! Reads the network interfaces of this machine and their addresses, by netlink.

use super::context::Failure;
use futures::TryStreamExt;
use rtnetlink::packet_route::address::{AddressAttribute, AddressMessage};
use rtnetlink::packet_route::link::{LinkAttribute, LinkMessage};
use std::net::IpAddr;

/// Opens a connection to the kernel. Its task ends when the handle is dropped.
pub(super) fn netlink() -> Result<rtnetlink::Handle, Failure> {
    let (connection, handle, _) =
        rtnetlink::new_connection().map_err(|e| Failure::io("open netlink", &e))?;
    tokio::spawn(connection);
    Ok(handle)
}

pub(super) async fn links(handle: &rtnetlink::Handle) -> Result<Vec<LinkMessage>, Failure> {
    let all = handle.link().get().execute().try_collect().await;
    all.map_err(|e| Failure::io("list interfaces", &e))
}

/// Returns the hardware address of an interface; empty if it has none.
pub(super) fn hardware_address(link: &LinkMessage) -> Vec<u8> {
    let mac = link.attributes.iter().find_map(|a| match a {
        LinkAttribute::Address(mac) => Some(mac.clone()),
        _ => None,
    });
    mac.unwrap_or_default()
}

pub(super) fn link_name(link: &LinkMessage) -> Option<String> {
    link.attributes.iter().find_map(|a| match a {
        LinkAttribute::IfName(name) => Some(name.clone()),
        _ => None,
    })
}

pub(super) fn address_of(message: &AddressMessage) -> Option<IpAddr> {
    let local = message.attributes.iter().find_map(|a| match a {
        AddressAttribute::Local(ip) => Some(*ip),
        _ => None,
    });
    local.or_else(|| {
        message.attributes.iter().find_map(|a| match a {
            AddressAttribute::Address(ip) => Some(*ip),
            _ => None,
        })
    })
}

pub(super) async fn addresses(handle: &rtnetlink::Handle) -> Result<Vec<AddressMessage>, Failure> {
    handle
        .address()
        .get()
        .execute()
        .try_collect()
        .await
        .map_err(|e| Failure::io("list addresses", &e))
}

pub(super) async fn find_address(
    handle: &rtnetlink::Handle,
    ip: IpAddr,
) -> Result<Option<AddressMessage>, Failure> {
    Ok(addresses(handle).await?.into_iter().find(|m| address_of(m) == Some(ip)))
}

/// Returns the other address whose network holds `ip`; of several, that of the smallest network.
pub(super) fn network_of(addresses: &[AddressMessage], ip: IpAddr) -> Option<&AddressMessage> {
    let holds = |m: &&AddressMessage| {
        address_of(m).is_some_and(|own| own != ip && same_network(own, ip, m.header.prefix_len))
    };
    addresses.iter().filter(holds).max_by_key(|m| m.header.prefix_len)
}

fn same_network(a: IpAddr, b: IpAddr, prefix: u8) -> bool {
    let bits = |ip: IpAddr| match ip {
        IpAddr::V4(ip) => (u128::from(u32::from(ip)) << 96, 32),
        IpAddr::V6(ip) => (u128::from(ip), 128),
    };
    let ((a, wide_a), (b, wide_b)) = (bits(a), bits(b));
    let mask = if prefix == 0 { 0 } else { u128::MAX << (128 - u32::from(prefix.min(128))) };
    wide_a == wide_b && a & mask == b & mask
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_belongs_to_the_network_of_its_prefix() {
        let ip = |t: &str| t.parse::<IpAddr>().unwrap();
        assert!(same_network(ip("192.168.7.123"), ip("192.168.7.200"), 24));
        assert!(!same_network(ip("192.168.7.123"), ip("192.168.8.200"), 24));
        assert!(!same_network(ip("192.168.7.123"), ip("fd00::1"), 0));
        assert!(same_network(ip("fd00::1"), ip("fd00::2"), 64));
    }
}
