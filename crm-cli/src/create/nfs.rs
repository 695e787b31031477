//! The configuration that `crm create nfs` makes. A node can run only one NFS server, so the first
//! share has the server, and further ones go wherever it goes.

use super::places;
use super::recipe::{
    ClusterView, NewVolume, Recipe, bracketed, free_name, new_volume, on_volume, strings,
};
use crate::args::{NfsArgs, NfsOptions};
use crate::fail::Fail;
use crate::mount_points::free_directory;
use crm_core::cib::{Cib, Constraint, Primitive, Resource, Role, Score};
use crm_core::operation::Files;
use crm_operations::named;
use ipnet::IpNet;

/// Returns the NFS server of the cluster.
pub(super) fn server(cib: &Cib) -> Option<&Primitive> {
    cib.primitives().into_iter().find(|p| p.agent.kind == "nfsserver")
}

/// Returns the nodes of the first share, which a further one needs, too.
pub(super) fn nodes(cib: &Cib) -> Vec<String> {
    let below = server(cib).and_then(|server| volume_below(cib, cib.top_of(&server.id)?.id()));
    below.into_iter().flat_map(|(_, nodes)| nodes).map(str::to_owned).collect()
}

/// An NFS share: a volume, its file system, the export and the service address. The first share
/// also has the server.
pub(super) fn share(view: ClusterView<'_>, args: &NfsArgs, ip: IpNet) -> Result<Recipe, Fail> {
    let name = free_name(view.cib, args.common.name.as_deref(), "nfs")?;
    let (directory, address) = (&args.directory, ip.addr());
    let clients = args.clients.clients.clone().unwrap_or_else(|| ip.trunc().to_string());
    if clients.contains(':') {
        return Err(Fail::with_remedy(
            format!("a share cannot be limited to the IPv6 network {clients}"),
            "add --clients '*', and limit the access in the firewall",
        ));
    }
    let command = format!("crm create nfs {directory} {} --ip {ip}", args.storage.size);
    // All users may create files, and remove only their own.
    let fill = vec![strings(&["chmod", "1777", directory])];
    let files = Files { directory: directory.clone(), fill };
    let volume = new_volume(view, &args.storage, &name, Some(files), &command)?;
    let (mut options, sec) = (args.nfs.export_options.clone(), args.nfs.sec.join(":"));
    if !sec.is_empty() {
        options += &format!(",sec={sec}");
    }
    let export = format!(
        "primitive {name}-export ocf:heartbeat:exportfs \
           params directory=\"{directory}\" clientspec=\"{clients}\" options=\"{options}\" \
           fsid={} op monitor interval=10s\n",
        free_fsid(view.cib)
    );
    free_directory(view.cib, directory)?;
    let settings = settings(&args.nfs);
    let statements = if let Some(server) = server(view.cib) {
        if matches!(view.cib.top_of(&server.id), Some(Resource::Clone(_))) {
            return Err(Fail::with_remedy(
                format!("the NFS server `{}` runs on each node, so it cannot move", server.id),
                "use `crm create shared-fs` with --export",
            ));
        }
        same_settings(server, &settings)?;
        on_volume(&name, &volume, &export, &["export"], Some(ip))
            + &beside(view.cib, server, &name, &volume)?
    } else {
        // Debian's agent does not have these parameters.
        let provider = if settings.is_empty() { "heartbeat" } else { "crm" };
        let more: String = settings.iter().map(|(key, to)| format!("{key}=\"{to}\" ")).collect();
        let primitives = format!(
            "primitive {name}-server ocf:{provider}:nfsserver \
               params nfs_shared_infodir=\"{directory}/.nfs\" nfs_ip=\"{address}\" {more}\
               op start timeout=60s op stop timeout=60s op monitor interval=10s\n{export}"
        );
        on_volume(&name, &volume, &primitives, &["server", "export"], Some(ip))
    };
    let (options, host) = (mount_options(view.cib, &args.nfs, &settings), bracketed(address));
    let usage = format!("on a client: mount -t nfs -o {options} {host}:{directory} /mnt");
    Ok(Recipe { name, command, volume: Some(volume), statements, usage })
}

/// Parameters of the server.
type Settings = Vec<(&'static str, String)>;

fn settings(args: &NfsOptions) -> Settings {
    let all = [
        ("port", args.port.map(|port| port.to_string())),
        ("versions", (!args.versions.is_empty()).then(|| args.versions.join(","))),
        ("threads", args.threads.map(|threads| threads.to_string())),
        ("manage_gids", args.manage_gids.then(|| "true".to_owned())),
    ];
    all.into_iter().filter_map(|(key, value)| Some((key, value?))).collect()
}

/// Refuses settings that the server does not have. A change would restart the other shares.
fn same_settings(server: &Primitive, settings: &Settings) -> Result<(), Fail> {
    let differs = |(key, to): &&(&str, String)| server.params.get(key) != Some(to.as_str());
    let Some((key, to)) = settings.iter().find(differs) else { return Ok(()) };
    let (id, option) = (&server.id, key.replace('_', "-"));
    Err(Fail::with_remedy(
        format!("all shares have one server, `{id}`, and it does not have {key}={to}"),
        format!("leave out --{option}, or first give that parameter to `{id}` (ocf:crm:nfsserver)"),
    ))
}

/// Returns the options with which a client mounts the share.
fn mount_options(cib: &Cib, args: &NfsOptions, settings: &Settings) -> String {
    let setting = |key: &str| match server(cib) {
        Some(server) => server.params.get(key),
        None => settings.iter().find(|(own, _)| *own == key).map(|(_, value)| value.as_str()),
    };
    let versions = setting("versions").unwrap_or("4").split(',').map(str::trim);
    let newest = versions.map(|version| if version == "4" { "4.2" } else { version }).max();
    let all = [
        newest.map(|version| format!("vers={version}")),
        setting("port").map(|port| format!("port={port}")),
        args.sec.first().map(|sec| format!("sec={sec}")),
    ];
    Vec::from_iter(all.into_iter().flatten()).join(",")
}

/// Returns a number above those of all exports. File handles have it in them.
pub(super) fn free_fsid(cib: &Cib) -> usize {
    let after = |p: &Primitive| {
        let mut options = p.params.get("options").unwrap_or_default().split(',');
        let first = p.params.get("fsid").or_else(|| options.find_map(|o| o.strip_prefix("fsid=")));
        // NFS-Ganesha counts the root, 0, as 1. Further directories count up.
        let first = first.and_then(|id| id.parse::<u16>().ok()).unwrap_or(1).max(1);
        usize::from(first) + p.params.get("directory").unwrap_or_default().split(' ').count()
    };
    cib.primitives()
        .into_iter()
        .filter(|p| p.agent.kind == "exportfs")
        .map(after)
        .fold(1, usize::max)
}

/// Returns the resource of the volume on whose primary the group runs, and the nodes with replicas.
fn volume_below<'a>(cib: &'a Cib, group: &str) -> Option<(&'a str, Vec<&'a str>)> {
    let tied = |disks: &str| {
        cib.constraints.iter().any(|constraint| {
            let Constraint::Colocation(c) = constraint else { return false };
            let ends = [(&c.rsc, &c.with, c.with_role), (&c.with, &c.rsc, c.rsc_role)];
            let fits = |(a, b, role): (&String, &String, _)| {
                a == group && b == disks && role == Some(Role::Promoted)
            };
            c.score == Score::INF && ends.into_iter().any(fits)
        })
    };
    named::managers(cib).into_iter().find_map(|(volume, manager)| {
        let disks = cib.top_of(manager).map(Resource::id).filter(|disks| tied(disks))?;
        Some((disks, cib.volume(volume)?.near().map(|replica| replica.node.as_str()).collect()))
    })
}

/// Returns the constraints that tie a further share to the server.
fn beside(cib: &Cib, server: &Primitive, name: &str, volume: &NewVolume) -> Result<String, Fail> {
    let id = &server.id;
    let Some((Resource::Group(group), (disks, nodes))) =
        cib.top_of(id).and_then(|top| Some((top, volume_below(cib, top.id())?)))
    else {
        return Err(Fail::with_remedy(
            format!("the cluster has the NFS server `{id}`, which is not in a group on a volume"),
            "a node runs only one NFS server: add an export to this one with `crm configure`",
        ));
    };
    if let Some(node) = nodes.iter().find(|node| !places::nodes(volume).contains(node)) {
        return Err(Fail::with_remedy(
            format!("all shares move with `{id}`, and on {node} this one would have no disk"),
            format!("add --disk {node}:DISK, or with a pool --node {node}"),
        ));
    }
    // With the optional order, a move ends the server before the unmount, so that its clients keep
    // their locks. But the share can come and go without a restart of the server.
    let mut text = format!(
        "colocation {name}-with-server inf: {name}-disks:Master {disks}:Master\n\
         order {name}-disk-second Mandatory: {disks}:promote {name}-disks:promote\n\
         order {name}-after-server Mandatory: {id} {name}-export\n\
         order {name}-files-first Optional: {name}-files {id}\n"
    );
    // A client may use any address of the server for all shares, so none comes before an export.
    let is_address = |p: &&Primitive| matches!(p.agent.kind.as_str(), "IPaddr2" | "VIP");
    let after_server = group.members.iter().skip_while(|p| p.id != *id);
    if let Some(Primitive { id: ip, .. }) = after_server.filter(is_address).last() {
        text += &format!(
            "order {name}-export-first Optional: {name}-export {ip}\n\
             order {name}-ip-last Optional: {ip} {name}-ip\n"
        );
    }
    Ok(text)
}
