//! Converts the addresses that HAProxy listens on.

use std::net::IpAddr;

use crate::addresses::Addresses;
use crate::input::{Item, Mapped, words};
use crate::output::Output;

/// The words that start a section. The first five also identify the file.
pub(crate) const SECTIONS: [&str; 12] = [
    "global",
    "defaults",
    "frontend",
    "backend",
    "listen",
    "peers",
    "userlist",
    "resolvers",
    "mailers",
    "cache",
    "ring",
    "log-forward",
];

pub(crate) fn convert(sections: &[&Item], addresses: &mut Addresses, out: &mut Output) {
    let group = addresses.first_group().unwrap_or_else(|| "proxy".into());
    addresses.with_haproxy = !sections.is_empty();
    for section in sections {
        section.otherwise("this stays in haproxy.cfg, which HAProxy still reads");
        for server in section.all("server") {
            server.skip("this is a server behind HAProxy; the cluster does not move its address");
        }
        if !matches!(section.key.as_str(), "frontend" | "listen") {
            continue;
        }
        // Before version 1.6, the address could follow the name of the section.
        for (item, position) in
            [(*section, 1)].into_iter().chain(section.all("bind").map(|b| (b, 0)))
        {
            let text = item.value.split('#').next().unwrap_or_default();
            let list = text.split_whitespace().nth(position).filter(|word| *word != "from");
            for address in list.into_iter().flat_map(|list| list.split(',')) {
                match ip(address) {
                    Ok(ip) => {
                        let nic = ("nic", words::after(text, "interface"));
                        item.settle(addresses.add(&group, ip, &[nic], out));
                    }
                    Err(reason) if item.children.is_empty() => item.skip(reason),
                    Err(_) => {}
                }
            }
        }
    }
}

fn ip(address: &str) -> Mapped<IpAddr> {
    let address = address.trim_matches(['"', '\'']).rsplit('@').next().unwrap_or_default();
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    match host.parse::<IpAddr>() {
        _ if matches!(host, "" | "*" | "0.0.0.0" | "::") => {
            Err("this listens on all addresses, so it names none to move".into())
        }
        Ok(ip) if ip.is_loopback() => Err("each node has its own loopback address".into()),
        Ok(ip) => Ok(ip),
        Err(_) => Err("this is a name, a variable or a socket, not an IP address".into()),
    }
}
