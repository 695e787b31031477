//! IP networks: how they are written, and which of them this machine has.

use ipnet::IpNet;

/// Arguments with which the program `ip` lists the addresses that other machines can reach.
pub(crate) const LIST: [&str; 5] = ["-o", "addr", "show", "scope", "global"];

/// Reads `ADDRESS/PREFIX`. The parser of `ipnet` would also take `010.0.0.1`, which is ambiguous.
pub(crate) fn parse(text: &str) -> Option<IpNet> {
    let (ip, prefix) = text.split_once('/')?;
    IpNet::new(ip.parse().ok()?, prefix.parse().ok()?).ok()
}

/// Reads the output of `ip` with the arguments [`LIST`].
pub(crate) fn read(text: &str) -> Vec<IpNet> {
    let network = |line: &str| {
        let mut words = line.split_whitespace().skip_while(|w| !matches!(*w, "inet" | "inet6"));
        parse(words.nth(1)?)
    };
    text.lines().filter_map(network).collect()
}

#[cfg(test)]
mod tests {
    use super::{parse, read};

    #[test]
    fn an_address_needs_a_prefix_that_fits() {
        assert_eq!(parse("192.168.7.123/24").unwrap().to_string(), "192.168.7.123/24");
        assert_eq!(parse("fd00:0:0:1::5/64").unwrap().to_string(), "fd00:0:0:1::5/64");
        assert_eq!(["010.0.0.1/8", "10.0.0.9/33", "10.0.0.9", "alpha/24"].map(parse), [None; 4]);
    }

    #[test]
    fn the_networks_of_the_machine_are_read_from_ip() {
        let text = "\
2: eth0    inet 192.168.7.123/24 brd 192.168.7.255 scope global eth0\\       valid_lft forever
2: eth0    inet6 fd00::5/64 scope global \\       valid_lft forever preferred_lft forever
3: tun0    inet 10.8.0.1 peer 10.8.0.2/32 scope global tun0\\       valid_lft forever
";
        let found: Vec<String> = read(text).iter().map(|net| net.trunc().to_string()).collect();
        assert_eq!(found, ["192.168.7.0/24", "fd00::/64"]);
    }
}
