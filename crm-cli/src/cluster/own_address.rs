//! Finds the address at which the other nodes reach this machine, for `crm cluster init` and
//! `join` without `--address`.

use crate::fail::Fail;
use crate::networks;
use crate::shell::Shell;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, ToSocketAddrs};

/// The default port of the cluster.
const PORT: u16 = 7631;
/// An address that no machine has (RFC 5737). The way to it is the default route.
const ANYWHERE: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1));

/// What is known about the addresses of this machine.
#[derive(Debug, Default)]
struct Known {
    /// All that other machines can reach.
    all: Vec<IpAddr>,
    /// Those that its name stands for.
    named: Vec<IpAddr>,
    /// The one with which it reaches a member of the cluster.
    to_peer: Option<IpAddr>,
    /// The one with which it reaches the rest of the world.
    by_default: Option<IpAddr>,
}

/// Returns `given`, or else the address of this machine with the default port. `peer` is the
/// `HOST` or `HOST:PORT` of the member that is joined.
pub(crate) fn or_own(
    shell: &Shell<'_>,
    given: Option<String>,
    node: &str,
    peer: Option<&str>,
) -> Result<String, Fail> {
    if let Some(given) = given {
        return Ok(given);
    }
    let listed = (shell.hooks.run_program)("ip", &networks::LIST).map_err(|error| {
        let why = format!("the addresses of this machine are not known ({error})");
        Fail::with_remedy(why, format!("--address ADDRESS:{PORT}"))
    })?;
    let look_up = |peer: &str| {
        let host = peer.trim_matches(['[', ']']);
        peer.to_socket_addrs().or_else(|_| (host, PORT).to_socket_addrs()).ok()?.next()
    };
    let peer = peer.and_then(look_up);
    let known = Known {
        all: networks::read(&listed).into_iter().map(|network| network.addr()).collect(),
        named: (node, PORT).to_socket_addrs().into_iter().flatten().map(|a| a.ip()).collect(),
        to_peer: peer.and_then(|peer| source(shell, peer.ip())),
        by_default: source(shell, ANYWHERE),
    };
    choose(&known).map(|ip| SocketAddr::new(ip, PORT).to_string())
}

/// Returns the address with which this machine reaches another one. `None` if it does not reach it.
fn source(shell: &Shell<'_>, to: IpAddr) -> Option<IpAddr> {
    let to = to.to_string();
    let route = (shell.hooks.run_program)("ip", &["-o", "route", "get", &to]).ok()?;
    route.split_whitespace().skip_while(|word| *word != "src").nth(1)?.parse().ok()
}

/// Returns the address, if there is exactly one.
fn only(mut ips: impl Iterator<Item = IpAddr>) -> Option<IpAddr> {
    ips.next().filter(|_| ips.next().is_none())
}

/// Chooses the address, if the choice is clear.
fn choose(known: &Known) -> Result<IpAddr, Fail> {
    let all = || known.all.iter().copied();
    let own = |ip: &IpAddr| known.all.contains(ip);
    let found = (known.to_peer.filter(own))
        .or_else(|| only(known.named.iter().copied().filter(own)))
        .or_else(|| known.by_default.filter(own))
        .or_else(|| only(all().filter(IpAddr::is_ipv4)))
        .or_else(|| only(all()));
    if let Some(ip) = found {
        return Ok(ip);
    }
    let all: Vec<String> = known.all.iter().map(IpAddr::to_string).collect();
    let why = if all.is_empty() {
        "this machine has no address that other machines can reach".to_owned()
    } else {
        format!("this machine has several addresses: {}", all.join(", "))
    };
    Err(Fail::with_remedy(
        why,
        format!("name the one that the other nodes use: --address ADDRESS:{PORT}"),
    ))
}

#[cfg(test)]
mod tests {
    use super::{Known, choose};
    use std::net::IpAddr;

    fn ip(text: &str) -> IpAddr {
        text.parse().unwrap()
    }

    fn chosen(known: &Known) -> Option<IpAddr> {
        choose(known).ok()
    }

    #[test]
    fn the_way_to_the_member_counts_first_then_the_name_then_the_default_route() {
        let (lan, data) = (ip("192.168.7.123"), ip("10.0.0.1"));
        let mut known = Known { all: vec![data, lan], ..Known::default() };
        assert_eq!(chosen(&known), None);
        known.by_default = Some(lan);
        assert_eq!(chosen(&known), Some(lan));
        // Debian gives the name of the machine a loopback address, too.
        known.named = vec![ip("127.0.1.1"), data];
        assert_eq!(chosen(&known), Some(data));
        known.named = vec![data, lan];
        assert_eq!(chosen(&known), Some(lan), "the name says nothing");
        known.to_peer = Some(data);
        assert_eq!(chosen(&known), Some(data));
        known.to_peer = Some(ip("127.0.0.1"));
        assert_eq!(chosen(&known), Some(lan));
    }

    #[test]
    fn a_single_address_needs_no_route_and_several_are_listed() {
        let known = |all: &[&str]| Known {
            all: all.iter().map(|text| ip(text)).collect(),
            ..Known::default()
        };
        assert_eq!(chosen(&known(&["fd00::5", "10.0.0.1"])), Some(ip("10.0.0.1")));
        assert_eq!(chosen(&known(&["fd00::5"])), Some(ip("fd00::5")));
        let said = |all: &[&str]| choose(&known(all)).unwrap_err().words();
        assert!(said(&["10.0.0.1", "10.1.0.1"]).contains("several addresses: 10.0.0.1, 10.1.0.1"));
        assert!(said(&[]).contains("no address") && said(&[]).contains("--address"));
    }
}
