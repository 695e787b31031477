//! The configuration that `crm create container` makes.

use super::places;
use super::recipe::{ClusterView, NewVolume, Recipe, free_name, new_volume, on_volume, strings};
use super::root_listing::Listing;
use crate::args::{ContainerArgs, Engine};
use crate::fail::Fail;
use crate::mount_points::free_directory;
use crate::named::known_node;
use crm_core::cib::show_size;
use crm_core::operation::Files;
use ipnet::IpNet;
use std::collections::BTreeSet;

/// The scores of one step of priority. The first is above the stickiness of the whole service, and
/// the second stays below it.
const FAILBACK_STEP: usize = 1000;
const STAYING_STEP: usize = 5;

/// The system that a container gets a copy of.
#[derive(Debug)]
pub(super) struct Source {
    /// Its absolute path.
    pub(super) path: String,
    /// It is a directory, and not an archive.
    pub(super) is_directory: bool,
    /// The list of its files.
    pub(super) listing: String,
}

/// A container: a volume whose file system has its root.
pub(super) fn container(
    view: ClusterView<'_>,
    args: &ContainerArgs,
    ip: Option<IpNet>,
    source: &Source,
) -> Result<Recipe, Fail> {
    let name = free_name(view.cib, args.common.name.as_deref(), "container")?;
    if name.len() > 63 || name.contains(['_', '.']) || name.ends_with('-') {
        return Err(Fail::with_remedy(
            format!("`{name}` cannot be the host name of a container"),
            "choose a --name of at most 63 letters, digits and `-`",
        ));
    }
    let directory = format!("/var/lib/crm-containers/{name}");
    free_directory(view.cib, &directory)?;
    let (root, path) = (format!("{directory}/root"), source.path.as_str());
    let copy = if source.is_directory {
        strings(&["cp", "-a", "--one-file-system", "--", &format!("{path}/."), &root])
    } else {
        let keep = ["--numeric-owner", "--acls", "--xattrs", "--xattrs-include=*"];
        strings(&[&["tar", "-xpf", path, "-C", &root], &keep[..]].concat())
    };
    // The users of the node must not reach the container's programs that run as root.
    let fill = vec![strings(&["chmod", "700", &directory]), strings(&["mkdir", &root]), copy];
    let command = format!("crm create container {} --root {path}", args.storage.size);
    let volume = new_volume(view, &args.storage, &name, Some(Files { directory, fill }), &command)?;
    check_root(args, source, volume.size)?;
    let (engine, enter) = match args.engine {
        Engine::Lxc => ("lxc", "lxc-attach"),
        Engine::Nspawn => ("nspawn", "machinectl shell"),
    };
    let limits = [("max-restart", args.max_restart), ("max-relocate", args.max_relocate)];
    let limits = limits.into_iter().filter_map(|(key, most)| Some(format!("{key}={} ", most?)));
    let limits = Vec::from_iter(limits).concat();
    let meta = if limits.is_empty() { "" } else { "meta " };
    let primitive = format!(
        "primitive {name}-guest ocf:crm:container \
           params name={name} engine={engine} root=\"{root}\" {}{meta}{limits}\
           op start timeout=60s op stop timeout=120s op monitor interval=10s timeout=30s\n",
        parameters(args, ip, view.unique)?
    );
    let statements = on_volume(&name, &volume, &primitive, &["guest"], None)
        + &locations(view, args, &name, &volume)?;
    let usage = format!("on the node that runs it: {enter} {name}\nits files are in {root}");
    Ok(Recipe { name, command, volume: Some(volume), statements, usage })
}

/// Refuses a root that cannot boot, or does not fit.
fn check_root(args: &ContainerArgs, source: &Source, size: u64) -> Result<(), Fail> {
    let (listing, path) = (Listing::read(&source.listing), &source.path);
    if listing.file("/sbin/init") != Some(true) {
        return Err(Fail::with_remedy(
            format!("{path} has no program /sbin/init, so it cannot boot"),
            "install an init there (on Debian: systemd-sysv). In an archive, sbin is at the top",
        ));
    }
    let names_system = ["/etc/os-release", "/usr/lib/os-release"].map(|file| listing.file(file));
    if args.engine == Engine::Nspawn && names_system == [None; 2] {
        return Err(Fail::with_remedy(
            format!("{path} has no /etc/os-release, without which systemd-nspawn boots nothing"),
            "add that file, or use --engine lxc",
        ));
    }
    if listing.bytes >= size {
        let needed = show_size(listing.bytes.div_ceil(1 << 20) << 20);
        return Err(Fail::with_remedy(
            format!("{path} has {needed} of files, and the volume has {}", show_size(size)),
            "give a size with room for the files, the file system and the container's work",
        ));
    }
    Ok(())
}

/// Returns the optional parameters of the agent.
fn parameters(args: &ContainerArgs, ip: Option<IpNet>, unique: u64) -> Result<String, Fail> {
    let mut text = if args.nfs_server { "nfs_server=true ".to_owned() } else { String::new() };
    if let Some(bridge) = &args.bridge {
        // The address is the same on all nodes, so the neighbours need not learn a new one.
        let mac: String =
            unique.to_le_bytes().iter().take(5).map(|b| format!(":{b:02x}")).collect();
        text += &format!("bridge={bridge} mac=\"02{mac}\" ");
    }
    let Some(ip) = ip else { return Ok(text) };
    text += &format!("ip=\"{}\" cidr_netmask={} ", ip.addr(), ip.prefix_len());
    if let Some(gateway) = args.gateway {
        let link_local = matches!(gateway, std::net::IpAddr::V6(v6) if v6.is_unicast_link_local());
        if gateway == ip.addr() || !(ip.contains(&gateway) || link_local && ip.addr().is_ipv6()) {
            return Err(Fail::with_remedy(
                format!("the gateway {gateway} is not a neighbour of {ip}"),
                format!("name the router in {}", ip.trunc()),
            ));
        }
        text += &format!("gateway=\"{gateway}\" ");
    }
    Ok(text)
}

/// Returns the constraints for `--run-on` and `--failback`. Other nodes keep their replicas.
fn locations(
    view: ClusterView<'_>,
    args: &ContainerArgs,
    name: &str,
    volume: &NewVolume,
) -> Result<String, Fail> {
    if args.run_on.is_empty() {
        return Ok(String::new());
    }
    let (able, mut named) = (places::nodes(volume), BTreeSet::new());
    for (node, _) in &args.run_on {
        known_node(view.cib, node)?;
        if !named.insert(node.as_str()) {
            return Err(Fail::refused(format!("--run-on has {node} twice")));
        }
        if !able.contains(&node.as_str()) {
            let why = format!("{node} is in --run-on, but would not have the volume");
            return Err(Fail::with_remedy(why, format!("add --disk {node}:DISK")));
        }
    }
    // The others have the data only after the first resync.
    if let Some(first) = able.first().filter(|first| !named.contains(*first)) {
        return Err(Fail::with_remedy(
            format!("the volume would be filled on {first}, which is not in --run-on"),
            format!("run the command on {}, with --disk", Vec::from_iter(named).join(" or ")),
        ));
    }
    let priorities: BTreeSet<u32> = args.run_on.iter().map(|(_, priority)| *priority).collect();
    if args.failback && priorities.len() < 2 {
        return Err(Fail::with_remedy(
            "--failback has no node to go back to: all have the same priority",
            format!("give one a higher priority, as in --run-on {}:2,..", view.me),
        ));
    }
    let step = if args.failback { FAILBACK_STEP } else { STAYING_STEP };
    let rule = |node: &str| {
        let Some((_, priority)) = args.run_on.iter().find(|(own, _)| own == node) else {
            return format!(
                "location {name}-not-on-{node} {name}-disks role=Master -inf: {node}\n"
            );
        };
        match priorities.range(..priority).count() * step {
            0 => String::new(),
            score => {
                format!("location {name}-on-{node} {name}-disks role=Master {score}: {node}\n")
            }
        }
    };
    Ok(able.into_iter().map(rule).collect())
}
