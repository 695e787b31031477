//! Tells the neighbours that an address has moved to this machine. Otherwise they send to the old
//! one until their own check fails, which takes up to a minute.

use super::context::Failure;
use crate::sys;
use nix::sys::socket::{AddressFamily, SockFlag, SockProtocol, SockType, socket};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// Number of announcements, sent without a pause.
const ROUNDS: usize = 5;
/// Ethernet types.
pub(super) const ARP: u16 = 0x0806;
pub(super) const IPV6: u16 = 0x86dd;
pub(super) const BROADCAST: [u8; 6] = [0xff; 6];
/// All nodes of the link: the IPv6 address and its Ethernet address.
const ALL_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);
const ALL_NODES_MAC: [u8; 6] = [0x33, 0x33, 0, 0, 0, 1];
/// Protocol number of `ICMPv6`.
pub(super) const ICMPV6: u8 = 58;

/// Announces the address on interface `index`, whose Ethernet address is `mac`. Does nothing on an
/// interface without one.
pub(super) fn announce(index: u32, mac: &[u8], ip: IpAddr) -> Result<(), Failure> {
    let Ok(mac) = <[u8; 6]>::try_from(mac) else { return Ok(()) };
    if mac == [0; 6] {
        return Ok(());
    }
    let raw = socket(
        AddressFamily::Packet,
        SockType::Datagram,
        SockFlag::SOCK_CLOEXEC,
        None::<SockProtocol>,
    )
    .map_err(|e| Failure::io("open a packet socket", &e))?;
    let index = i32::try_from(index).unwrap_or(0);
    for round in 0..ROUNDS {
        let (kind, to, packet) = match ip {
            IpAddr::V4(ip) => (ARP, BROADCAST, arp(mac, ip, round % 2 == 0)),
            IpAddr::V6(ip) => (IPV6, ALL_NODES_MAC, advertisement(mac, ip)),
        };
        sys::send_packet(&raw, index, kind, to, &packet)
            .map_err(|e| Failure::io("announce the address", &e))?;
    }
    Ok(())
}

/// Returns an ARP announcement (RFC 5227). Some machines only notice requests, others only replies.
fn arp(mac: [u8; 6], ip: Ipv4Addr, request: bool) -> Vec<u8> {
    let operation = if request { 1 } else { 2 };
    let mut packet = vec![0, 1, 8, 0, 6, 4, 0, operation];
    packet.extend(mac);
    packet.extend(ip.octets());
    packet.extend(BROADCAST);
    packet.extend(ip.octets());
    packet
}

/// Returns an unsolicited neighbour advertisement with the override flag (RFC 4861, 7.2.6), with
/// its IPv6 header.
fn advertisement(mac: [u8; 6], ip: Ipv6Addr) -> Vec<u8> {
    // Type 136, code 0, checksum, flags, target, and the option with the Ethernet address.
    let mut message = vec![136, 0, 0, 0, 0x20, 0, 0, 0];
    message.extend(ip.octets());
    message.extend([2, 1]);
    message.extend(mac);
    in_ipv6(ip, ALL_NODES, message)
}

/// Puts an IPv6 header before a short message of neighbour discovery, and fills in its checksum.
pub(super) fn in_ipv6(from: Ipv6Addr, to: Ipv6Addr, mut message: Vec<u8>) -> Vec<u8> {
    let length = u8::try_from(message.len()).unwrap_or(u8::MAX);
    let addresses = [from.octets(), to.octets()].concat();
    let pseudo = [&addresses[..], &[0, 0, 0, length, 0, 0, 0, ICMPV6], &message].concat();
    message.splice(2..4, checksum(&pseudo).to_be_bytes());
    // Version 6, length, next header, hop limit 255: others are ignored.
    [&[0x60, 0, 0, 0, 0, length, ICMPV6, 255], &addresses[..], &message].concat()
}

/// Returns the Internet checksum (RFC 1071) of an even number of bytes.
pub(super) fn checksum(bytes: &[u8]) -> u16 {
    let words = bytes.chunks_exact(2).map(|pair| match pair {
        [high, low] => u32::from(u16::from_be_bytes([*high, *low])),
        _ => 0,
    });
    let mut sum: u32 = words.sum();
    while sum > 0xffff {
        sum = (sum & 0xffff) + (sum >> 16);
    }
    !u16::try_from(sum).unwrap_or(u16::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_checksum_of_a_whole_packet_is_zero() {
        let ip: Ipv6Addr = "fd00::200".parse().unwrap();
        let packet = advertisement([2, 0, 0, 0, 0, 7], ip);
        assert_eq!(packet.len(), 72);
        let mut pseudo = packet[8..40].to_vec();
        pseudo.extend([0, 0, 0, 32, 0, 0, 0, ICMPV6]);
        pseudo.extend(&packet[40..]);
        assert_eq!(checksum(&pseudo), 0);
        // The example of RFC 1071.
        assert_eq!(checksum(&[0x00, 0x01, 0xf2, 0x03, 0xf4, 0xf5, 0xf6, 0xf7]), !0xddf2);
    }
}
