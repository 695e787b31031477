//! The configuration of each service that `crm create` makes. Nothing here changes the cluster.

use crate::args::{ServerArgs, StorageArgs, VipArgs, VolumeSize};
use crate::fail::Fail;
use crate::named::known_node;
use crate::volume::plain_volume;
use crm_core::cib::{Cib, Ports, Replica, pool_of, show_size};
use crm_core::operation::{Files, Service};
use ipnet::IpNet;
use std::net::IpAddr;

/// A service stays where it is. One that fails three times moves to another node, and its failures
/// are forgotten after ten quiet minutes, so that no node stays banned.
pub(super) const SERVICE_META: &str =
    "resource-stickiness=200 migration-threshold=3 failure-timeout=10min";

/// The cluster in which a service is created, and this node.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ClusterView<'a> {
    /// The present configuration.
    pub(crate) cib: &'a Cib,
    /// This node.
    pub(crate) me: &'a str,
    /// Disks of this node that seem to be unused. They appear in the example of an error message.
    pub(crate) unused: &'a [String],
    /// The size of the service's volume in bytes; 0 if it has none, or `max` without a disk.
    pub(crate) size: u64,
    /// A random number, for ids that no other cluster may have.
    pub(crate) unique: u64,
    /// The replicas that the cluster has chosen in a pool, if no disks were named.
    pub(crate) placed: &'a [Replica],
    /// The nodes that may use the volume without a replica.
    pub(crate) clients: &'a [String],
}

/// A service to create.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Recipe {
    /// Id of the resource that contains the whole service.
    pub(crate) name: String,
    /// The command, for the history of the configuration.
    pub(crate) command: String,
    /// The volume for its data.
    pub(crate) volume: Option<NewVolume>,
    /// Its resources and constraints, as configure text.
    pub(super) statements: String,
    /// How to use it, with a command for a client.
    pub(crate) usage: String,
}

/// The volume of a service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct NewVolume {
    /// Name.
    pub(crate) name: String,
    /// Size in bytes.
    pub(crate) size: u64,
    /// Its replicas. That of this node is the first one.
    pub(crate) replicas: Vec<Replica>,
    /// The other nodes on which the service may run.
    pub(crate) clients: Vec<String>,
    /// Its file system. `None` if the service uses the device itself.
    pub(crate) files: Option<Files>,
}

impl NewVolume {
    /// Returns the path of its block device.
    pub(crate) fn device(&self) -> String {
        format!("/dev/crm/by-name/{}", self.name)
    }
}

impl Recipe {
    /// Returns what the cluster has to make.
    pub(crate) fn service(&self, cib: &Cib, ports: Ports) -> Result<Service, Fail> {
        let volume =
            |new: &NewVolume| plain_volume(cib, ports, &new.name, new.size, new.replicas.clone());
        Ok(Service {
            name: self.name.clone(),
            statements: self.statements.clone(),
            volume: self.volume.as_ref().map(volume).transpose()?,
            files: self.volume.as_ref().and_then(|new| new.files.clone()),
        })
    }
}

/// A service address alone.
pub(crate) fn vip(view: ClusterView<'_>, args: &VipArgs, ip: IpNet) -> Result<Recipe, Fail> {
    let name = free_name(view.cib, args.common.name.as_deref(), "vip")?;
    Ok(Recipe {
        command: format!("crm create vip {ip}"),
        volume: None,
        statements: address(&name, ip, &format!("meta {SERVICE_META}")),
        usage: format!("on a client: ping {}", ip.addr()),
        name,
    })
}

/// A load balancer: its systemd unit, on the node with the service address.
pub(crate) fn haproxy(view: ClusterView<'_>, args: &VipArgs, ip: IpNet) -> Result<Recipe, Fail> {
    only_one(view.cib, "haproxy", "add its addresses to the group of the first one")?;
    let name = free_name(view.cib, args.common.name.as_deref(), "haproxy")?;
    let address = address(&name, ip, "");
    Ok(Recipe {
        command: format!("crm create haproxy {ip}"),
        volume: None,
        statements: format!(
            "{address}\
             primitive {name}-server systemd:haproxy \
               op start timeout=60s op stop timeout=60s op monitor interval=5s\n\
             group {name} {name}-ip {name}-server meta {SERVICE_META}\n"
        ),
        usage: format!("its clients connect to {}", ip.addr()),
        name,
    })
}

/// A PostgreSQL server: a volume, its file system with a new database cluster, the server and the
/// service address. `version` is the installed major version.
pub(crate) fn postgres(
    view: ClusterView<'_>,
    args: &ServerArgs,
    ip: IpNet,
    version: u32,
) -> Result<Recipe, Fail> {
    only_one(
        view.cib,
        "pgsql",
        "two servers on one node would need different ports: configure the second one by hand",
    )?;
    let name = free_name(view.cib, args.common.name.as_deref(), "postgres")?;
    let (directory, size) = (format!("/srv/{name}"), args.storage.size);
    let (data, programs) =
        (format!("{directory}/data"), format!("/usr/lib/postgresql/{version}/bin"));
    let clients = args.clients.clients.clone().unwrap_or_else(|| ip.trunc().to_string());
    let clients = if clients == "*" { "all".to_owned() } else { clients };
    let command = format!("crm create postgres {size} --ip {ip}");
    let fill = database(&data, &programs, &clients);
    let volume = new_volume(view, &args.storage, &name, Some(Files { directory, fill }), &command)?;
    let primitives = format!(
        "primitive {name}-server ocf:heartbeat:pgsql \
           params pgctl=\"{programs}/pg_ctl\" psql=\"{programs}/psql\" pgdata=\"{data}\" \
           socketdir=\"/var/run/postgresql\" \
           op start timeout=300s op stop timeout=120s op monitor interval=10s timeout=30s\n"
    );
    Ok(Recipe {
        statements: on_volume(&name, &volume, &primitives, &["server"], Some(ip)),
        usage: format!(
            "create a user, on the node that runs it: runuser -u postgres -- createuser -h /var/run/postgresql --createdb --pwprompt app\n\
             on a client: createdb -h {0} -U app app && psql -h {0} -U app",
            ip.addr()
        ),
        name,
        command,
        volume: Some(volume),
    })
}

/// Returns the programs that make a database cluster in `data`, which clients may use with a
/// password.
fn database(data: &str, programs: &str, clients: &str) -> Vec<Vec<String>> {
    let initdb = format!("{programs}/initdb");
    let (settings, access) = (format!("{data}/postgresql.conf"), format!("{data}/pg_hba.conf"));
    let client = format!("$ a host all all {clients} scram-sha-256");
    // PostgreSQL's programs refuse to run as root, and where their user may not enter the current
    // directory.
    let as_owner = |words: &[&str]| {
        let user = ["env", "--chdir=/", "/sbin/runuser", "-u", "postgres", "--"];
        strings(&[&user[..], words].concat())
    };
    vec![
        strings(&["install", "-d", "-o", "postgres", "-g", "postgres", "-m", "700", data]),
        as_owner(&[
            &initdb,
            "--auth-local=peer",
            "--auth-host=scram-sha-256",
            "--data-checksums",
            "--encoding=UTF8",
            "--locale=C.UTF-8",
            "-D",
            data,
        ]),
        as_owner(&[
            "sed",
            "-i",
            "-e",
            "$ a listen_addresses = '*'",
            "-e",
            "$ a log_destination = 'syslog'",
            &settings,
        ]),
        as_owner(&["sed", "-i", "-e", &client, &access]),
    ]
}

/// An iSCSI disk: a volume, the target, its logical unit and the service address.
pub(crate) fn iscsi(view: ClusterView<'_>, args: &ServerArgs, ip: IpNet) -> Result<Recipe, Fail> {
    let name = free_name(view.cib, args.common.name.as_deref(), "iscsi")?;
    let command = format!("crm create iscsi {} --ip {ip}", args.storage.size);
    let volume = new_volume(view, &args.storage, &name, None, &command)?;
    let clients = args.clients.clients.clone().unwrap_or_else(|| ip.trunc().to_string());
    let clients = if clients == "*" { "ALL" } else { &clients };
    let numbers =
        view.cib.primitives().into_iter().filter_map(|p| p.params.get("tid")?.parse().ok());
    // Targets in the files of tgt itself are numbered from 1.
    let number = numbers.fold(100, u32::max).saturating_add(1);
    // Clients take two disks with the same id for two paths to one disk.
    let (id, device) = (format!("{:016x}", view.unique), volume.device());
    let target = format!("iqn.2026-01.local.crm:{}:{id}", name.to_lowercase().replace('_', "-"));
    // A client does not notice a failover, so it would not repeat writes that were only in the
    // cache of the dead node. `sync` acknowledges a write when all replicas have it.
    let primitives = format!(
        "primitive {name}-target ocf:heartbeat:iSCSITarget \
           params implementation=tgt iqn=\"{target}\" tid={number} allowed_initiators=\"{clients}\" \
           op stop timeout=60s op monitor interval=10s\n\
         primitive {name}-unit ocf:heartbeat:iSCSILogicalUnit \
           params implementation=tgt target_iqn=\"{target}\" lun=1 path=\"{device}\" \
           scsi_id={id} scsi_sn={id} tgt_bsoflags=sync \
           op stop timeout=60s op monitor interval=10s\n"
    );
    let portal = bracketed(ip.addr());
    Ok(Recipe {
        statements: on_volume(&name, &volume, &primitives, &["target", "unit"], Some(ip)),
        usage: format!(
            "on a client: iscsiadm -m discovery -t sendtargets -p {portal} && iscsiadm -m node -T {target} -p {portal} --login"
        ),
        name,
        command,
        volume: Some(volume),
    })
}

/// Writes an address as a part of a longer name needs it.
pub(super) fn bracketed(ip: IpAddr) -> String {
    match ip {
        IpAddr::V4(ip) => ip.to_string(),
        IpAddr::V6(ip) => format!("[{ip}]"),
    }
}

pub(super) fn strings(words: &[&str]) -> Vec<String> {
    words.iter().map(|word| (*word).to_owned()).collect()
}

/// Returns the statements for a service whose data is on a volume: the volume's resource, the file
/// system, the `primitives` with these ends of their ids, and the service address. They run on the
/// node where the volume is promoted, and start in this order.
pub(super) fn on_volume(
    name: &str,
    volume: &NewVolume,
    primitives: &str,
    ends: &[&str],
    ip: Option<IpNet>,
) -> String {
    let (device, data) = (volume.device(), &volume.name);
    let copies = volume.replicas.len() + volume.clients.len();
    let (mut parts, mut ends) = (String::new(), ends.to_vec());
    if let Some(Files { directory, .. }) = &volume.files {
        ends.insert(0, "files");
        parts += &format!(
            "primitive {name}-files ocf:heartbeat:Filesystem \
               params device=\"{device}\" directory=\"{directory}\" fstype=ext4 \
               op start timeout=60s op stop timeout=60s op monitor interval=20s timeout=40s\n"
        );
    }
    parts += primitives;
    if let Some(ip) = ip {
        ends.push("ip");
        parts += &address(name, ip, "");
    }
    let members: String = ends.iter().map(|end| format!("{name}-{end} ")).collect();
    format!(
        "primitive {name}-disk ocf:linbit:drbd params drbd_resource={data} \
           op monitor interval=15s role=Master op monitor interval=16s role=Slave\n\
         ms {name}-disks {name}-disk \
           meta master-max=1 clone-max={copies} notify=true resource-stickiness=200\n\
         {parts}\
         group {name} {members}meta {SERVICE_META}\n\
         colocation {name}-with-disk inf: {name} {name}-disks:Master\n\
         order {name}-after-disk Mandatory: {name}-disks:promote {name}:start\n"
    )
}

/// Returns the statement for a service address. In a group, its id ends in `-ip`.
pub(super) fn address(name: &str, ip: IpNet, meta: &str) -> String {
    let end = if meta.is_empty() { "-ip" } else { "" };
    let (ip, prefix) = (ip.addr(), ip.prefix_len());
    format!(
        "primitive {name}{end} ocf:heartbeat:IPaddr2 params ip=\"{ip}\" cidr_netmask={prefix} {meta} \
         op monitor interval=10s\n"
    )
}

/// Refuses a second resource with this type of agent.
fn only_one(cib: &Cib, kind: &str, remedy: &str) -> Result<(), Fail> {
    match cib.primitives().into_iter().find(|p| p.agent.kind == kind) {
        Some(first) => Err(Fail::with_remedy(
            format!("the cluster has `{}` ({kind}) already", first.id),
            remedy,
        )),
        None => Ok(()),
    }
}

/// Returns the name of the new service: the given one, or `stem`, with a number if it is taken.
pub(super) fn free_name(cib: &Cib, given: Option<&str>, stem: &str) -> Result<String, Fail> {
    let mut ids = cib.ids();
    ids.extend(cib.volumes.iter().map(|v| v.name.clone()));
    let taken = |name: &str| {
        let of_it =
            |id: &String| id.strip_prefix(name).is_some_and(|r| r.is_empty() || r.starts_with('-'));
        ids.iter().any(of_it)
    };
    match given {
        Some(name) if taken(name) => Err(Fail::with_remedy(
            format!("`{name}`, or an id that begins with `{name}-`, is in use already"),
            "choose another --name",
        )),
        Some(name) => Ok(name.to_owned()),
        None => {
            let numbered = (2_u32..).map(|n| format!("{stem}{n}"));
            let mut all = std::iter::once(stem.to_owned()).chain(numbered);
            Ok(all.find(|name| !taken(name)).unwrap_or_else(|| stem.to_owned()))
        }
    }
}

/// Returns the volume of a service. Refuses if disks are missing, or if none is on this node, where
/// the file system is made.
pub(super) fn new_volume(
    view: ClusterView<'_>,
    storage: &StorageArgs,
    name: &str,
    files: Option<Files>,
    command: &str,
) -> Result<NewVolume, Fail> {
    let data = format!("{name}-data");
    if !view.placed.is_empty() {
        let named = |Replica { node, disk }: &Replica| {
            let site = pool_of(&view.cib.pools, node, disk).map(|(_, site)| site);
            let disk = site
                .map_or_else(|| disk.clone(), |site| site.new_disk(node, &data, [view.unique, 0]));
            Replica { node: node.clone(), disk }
        };
        let replicas = view.placed.iter().map(named).collect();
        return Ok(NewVolume {
            name: data,
            size: view.size,
            replicas,
            clients: view.clients.to_vec(),
            files,
        });
    }
    for disk in &storage.disks {
        known_node(view.cib, &disk.node)?;
    }
    if storage.disks.len() < view.cib.nodes.len().min(2) {
        return Err(missing_disks(view, storage, command));
    }
    let mut replicas = storage.disks.clone();
    if !replicas.iter().any(|r| r.node == view.me) {
        let nodes: Vec<&str> = replicas.iter().map(|r| r.node.as_str()).collect();
        return Err(Fail::with_remedy(
            format!("the volume is prepared on this node, and {} has no --disk", view.me),
            format!("run the command on {}", nodes.join(" or ")),
        ));
    }
    replicas.sort_by_key(|r| r.node != view.me);
    Ok(NewVolume { name: data, size: view.size, replicas, clients: view.clients.to_vec(), files })
}

/// Returns the error for nodes without a disk, with an example of the whole command.
pub(super) fn missing_disks(view: ClusterView<'_>, storage: &StorageArgs, command: &str) -> Fail {
    let mut example = command.to_owned();
    let mut missing = Vec::new();
    for node in view.cib.nodes.iter().map(|n| n.name.as_str()) {
        let given = storage.disks.iter().find(|d| d.node == node).map(|d| d.disk.as_str());
        let disk = match (given, view.unused) {
            (Some(disk), _) => disk,
            (None, [only]) if node == view.me => only.as_str(),
            (None, _) => "DISK",
        };
        if given.is_none() {
            missing.push(node);
        }
        example.push_str(&format!(" --disk {node}:{disk}"));
    }
    let size = match storage.size {
        VolumeSize::Bytes(bytes) => format!(" of at least {}", show_size(bytes)),
        VolumeSize::Max => String::new(),
    };
    let found = match view.unused {
        [] => String::new(),
        disks => format!("; unused on {}: {}", view.me, disks.join(", ")),
    };
    Fail::with_remedy(
        format!("no disk is given for {}", missing.join(" and ")),
        format!("{example}  (DISK: a disk, partition or logical volume{size}{found})"),
    )
}
