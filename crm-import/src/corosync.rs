//! Converts `corosync.conf`: the name of the cluster, its nodes and the quorum options.

use crate::input::{Item, Mapped};
use crate::output::Output;

pub(crate) const ADDRESS: &str = "a node gets its addresses from `crm cluster init` or `join`";
pub(crate) const DEVICE: &str =
    "a witness replaces the quorum device: `crm cluster join --witness`";
pub(crate) const TRANSPORT: &str = "this tunes Corosync's protocol, which crm does not use";
pub(crate) const ACCESS: &str = "access is given by the properties `acl-*-groups`";

pub(crate) fn convert(sections: &[&Item], out: &mut Output) {
    for node in sections.iter().filter(|s| s.key == "nodelist").flat_map(|s| s.all("node")) {
        node.settle(add_node(node, out));
    }
    for section in sections {
        match section.key.as_str() {
            "totem" => totem(section, out),
            "quorum" if !section.children.is_empty() => {
                for option in &section.children {
                    option.settle(quorum_option(&option.key, &option.value, out));
                }
            }
            "logging" => section.skip("the daemons of crm log to the journal"),
            "uidgid" | "aisexec" => section.skip(ACCESS),
            "service" | "amf" | "compatibility" | "system" | "qb" | "resources" | "nozzle" => {
                section.skip("this configures the Corosync daemon, which no longer runs");
            }
            _ => {}
        }
    }
}

fn totem(section: &Item, out: &mut Output) {
    section.otherwise(TRANSPORT);
    for item in &section.children {
        match item.key.as_str() {
            "cluster_name" => _ = item.settle(out.property("cluster-name", &item.value)),
            "interface" => item.skip(ADDRESS),
            "version" | "config_version" | "cluster_uuid" => {
                item.skip("crm keeps its own version and identity of the cluster");
            }
            key if key.starts_with("crypto_") || matches!(key, "secauth" | "key" | "keyfile") => {
                item.skip("the members always use TLS, with keys that crm makes");
            }
            _ => {}
        }
    }
}

fn add_node(item: &Item, out: &mut Output) -> Mapped {
    let name = item.get("name").or_else(|| item.get("ring0_addr"));
    let name = name.filter(|name| !name.is_empty() && !name.contains(':'));
    if name.is_some_and(|name| name.parse::<std::net::IpAddr>().is_ok()) {
        let why = "the address stands in for the name of the node; add `name:` with its host name";
        item.all("ring0_addr").for_each(|address| address.skip(why));
    }
    let node = out.node(name.ok_or("the node has no name; add `name:`")?);
    if let Some(votes) = item.get("quorum_votes").filter(|votes| *votes != "1") {
        node.attributes = vec![("quorum_votes".into(), votes.into())];
    }
    for alias in item.children.iter().filter(|c| c.key == "nodeid" || c.key.ends_with("_addr")) {
        node.aliases.push(alias.value.clone());
        alias.otherwise(if alias.key == "nodeid" { "nodes are known by name" } else { ADDRESS });
    }
    Ok(())
}

/// Sets the property for an option of votequorum.
pub(crate) fn quorum_option(name: &str, value: &str, out: &mut Output) -> Mapped {
    match name {
        "two_node"
        | "wait_for_all"
        | "last_man_standing"
        | "last_man_standing_window"
        | "auto_tie_breaker"
        | "allow_downscale"
        | "expected_votes"
        | "expected_votes_tracking" => {
            value.parse::<u32>().map_err(|_| format!("`{name}` takes a number"))?;
            out.property(name, value)
        }
        "auto_tie_breaker_node" if matches!(value, "lowest" | "highest") => {
            out.property(name, value)
        }
        "auto_tie_breaker_node" => {
            let nodes: Option<Vec<_>> =
                value.split_whitespace().map(|id| out.node_with_alias(id)).collect();
            out.property(name, &nodes.ok_or("no node list has a name for this number")?.join(" "))
        }
        "provider" => Err("quorum is built in".into()),
        "device" => Err(DEVICE.into()),
        "votes" => Err("set the attribute `quorum_votes` of the node instead".into()),
        _ => Err("crm has no such quorum option".into()),
    }
}
