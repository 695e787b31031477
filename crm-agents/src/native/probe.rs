//! Asks the neighbours whether one of them has an address: by an ARP probe (RFC 5227), or a
//! neighbour solicitation as for duplicate address detection (RFC 4862). Neither changes what the
//! neighbours have cached.

use super::announce::{ARP, BROADCAST, ICMPV6, IPV6, in_ipv6};
use super::context::Failure;
use super::interfaces::{address_of, addresses, hardware_address, links, netlink, network_of};
use crate::sys;
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::{AddressFamily, SockFlag, SockProtocol, SockType, socket};
use std::io;
use std::net::{IpAddr, Ipv6Addr};
use std::os::fd::{AsFd, OwnedFd};
use std::time::{Duration, Instant};

/// Number of questions. One may get lost.
const ROUNDS: usize = 3;
/// Time for the answer to each.
const PATIENCE: Duration = Duration::from_millis(300);

type Mac = [u8; 6];

/// Returns the hardware address of the machine that has `ip`, which may be this one. `None` if
/// nobody answers, or if no Ethernet interface of this machine is on that network.
///
/// # Errors
/// The interfaces cannot be read, or the question cannot be sent.
pub async fn owner(ip: IpAddr) -> Result<Option<String>, String> {
    let found = find(ip).await.map_err(|failure| failure.why)?;
    Ok(found.map(|mac| mac.map(|byte| format!("{byte:02x}")).join(":")))
}

async fn find(ip: IpAddr) -> Result<Option<Mac>, Failure> {
    let handle = netlink()?;
    let (links, addresses) = (links(&handle).await?, addresses(&handle).await?);
    let own = addresses.iter().find(|message| address_of(message) == Some(ip));
    let index = own.or_else(|| network_of(&addresses, ip)).map(|message| message.header.index);
    let Some(link) = links.iter().find(|link| Some(link.header.index) == index) else {
        return Ok(None);
    };
    match Mac::try_from(hardware_address(link)) {
        Ok(mac) if own.is_some() => Ok(Some(mac)),
        Ok(mac) if mac != [0; 6] => {
            let index = link.header.index;
            let asked = tokio::task::spawn_blocking(move || ask(index, mac, ip)).await;
            match asked.unwrap_or_else(|error| Err(error.into())) {
                Err(error) if error.kind() == io::ErrorKind::NetworkDown => Ok(None),
                asked => asked.map_err(|e| Failure::io("ask the neighbours", &e)),
            }
        }
        Ok(_) | Err(_) => Ok(None),
    }
}

fn ask(index: u32, mac: Mac, ip: IpAddr) -> io::Result<Option<Mac>> {
    let index = i32::try_from(index).map_err(io::Error::other)?;
    let (kind, to, packet) = question(mac, ip);
    let flags = SockFlag::SOCK_CLOEXEC;
    let raw = socket(AddressFamily::Packet, SockType::Datagram, flags, None::<SockProtocol>)?;
    sys::bind_packets(&raw, index, kind)?;
    for _ in 0..ROUNDS {
        sys::send_packet(&raw, index, kind, to, &packet)?;
        if let Some(owner) = listen(&raw, ip)? {
            return Ok(Some(owner));
        }
    }
    Ok(None)
}

/// Waits for a packet from the owner of `ip`, for [`PATIENCE`] at most.
fn listen(raw: &OwnedFd, ip: IpAddr) -> io::Result<Option<Mac>> {
    let (until, mut packet) = (Instant::now() + PATIENCE, [0; 256]);
    while let Some(left) = until.checked_duration_since(Instant::now()) {
        let left = PollTimeout::try_from(left).map_err(io::Error::other)?;
        let length = match poll(&mut [PollFd::new(raw.as_fd(), PollFlags::POLLIN)], left) {
            Ok(0) => break,
            Ok(_) => nix::unistd::read(raw, &mut packet)?,
            Err(Errno::EINTR) => continue,
            Err(error) => return Err(error.into()),
        };
        if let Some(owner) = packet.get(..length).and_then(|packet| claim(packet, ip)) {
            return Ok(Some(owner));
        }
    }
    Ok(None)
}

/// Returns the Ethernet type, the receiver and the payload of the question. It has no sender's
/// address.
fn question(mac: Mac, ip: IpAddr) -> (u16, Mac, Vec<u8>) {
    match ip {
        IpAddr::V4(ip) => {
            (ARP, BROADCAST, [&[0, 1, 8, 0, 6, 4, 0, 1][..], &mac, &[0; 10], &ip.octets()].concat())
        }
        IpAddr::V6(ip) => {
            // The group of all addresses that end in the same three bytes.
            let [.., a, b, c] = ip.octets();
            let group = Ipv6Addr::from([0xff, 2, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0xff, a, b, c]);
            let message = [&[135, 0, 0, 0, 0, 0, 0, 0][..], &ip.octets()].concat();
            (IPV6, [0x33, 0x33, 0xff, a, b, c], in_ipv6(Ipv6Addr::UNSPECIFIED, group, message))
        }
    }
}

/// Returns the sender of a packet that says that it has `ip`.
fn claim(packet: &[u8], ip: IpAddr) -> Option<Mac> {
    let mac = match ip {
        IpAddr::V4(ip) => packet.get(8..14).filter(|_| packet.get(14..18) == Some(&ip.octets()))?,
        IpAddr::V6(ip) => {
            let advertised = packet.get(6) == Some(&ICMPV6) && packet.get(40) == Some(&136);
            let about_it = packet.get(48..64) == Some(&ip.octets());
            // Options are multiples of 8 bytes. This one is the target's Ethernet address.
            let mut options = packet.get(64..).filter(|_| advertised && about_it)?.chunks_exact(8);
            options.find_map(|option| option.strip_prefix(&[2, 1]))?
        }
    };
    mac.try_into().ok()
}
