//! The configurations that `crm create service` and `crm create smb` make: a server that finds its
//! files and its address in place when it starts.

use super::recipe::{
    ClusterView, NewVolume, Recipe, address, free_name, new_volume, on_volume, strings,
};
use crate::args::{SmbArgs, UnitArgs};
use crate::fail::Fail;
use crate::mount_points::free_directory;
use crm_core::cib::Primitive;
use crm_core::operation::Files;
use ipnet::IpNet;

/// Any systemd unit, with a volume and an address. `owner` is for `chown`.
pub(super) fn service(
    view: ClusterView<'_>,
    args: &UnitArgs,
    ip: IpNet,
    owner: Option<&str>,
) -> Result<Recipe, Fail> {
    let UnitArgs { unit, directory, .. } = args;
    let runs_it = |p: &&Primitive| {
        p.agent.provider.is_none() && p.agent.kind.trim_end_matches(".service") == unit
    };
    if let Some(other) = view.cib.primitives().into_iter().find(runs_it) {
        return Err(Fail::refused(format!("`{}` runs {unit} already", other.id)));
    }
    free_directory(view.cib, directory)?;
    let stem = unit.trim_start_matches(|c: char| !c.is_ascii_alphabetic()).replace('@', "-");
    let stem = if stem.is_empty() { "service" } else { &stem };
    let name = free_name(view.cib, args.common.name.as_deref(), stem)?;
    let size = args.storage.size;
    let command = format!("crm create service {unit} {size} --ip {ip} --directory {directory}");
    let copy =
        args.from.as_ref().map(|from| strings(&["cp", "-a", &format!("{from}/."), directory]));
    let own = owner.map(|owner| strings(&["chown", owner, directory]));
    let files = Files { directory: directory.clone(), fill: copy.into_iter().chain(own).collect() };
    let volume = new_volume(view, &args.storage, &name, Some(files), &command)?;
    // systemd itself gives a unit 90 s, and then kills it.
    let server = format!("systemd:{unit} op start timeout=100s op stop timeout=100s");
    Ok(Recipe {
        statements: behind_address(&name, &volume, ip, &server),
        usage: format!("its clients connect to {}", ip.addr()),
        name,
        command,
        volume: Some(volume),
    })
}

/// An SMB share. The settings and the passwords of its server are on the volume, too.
pub(super) fn smb(view: ClusterView<'_>, args: &SmbArgs, ip: IpNet) -> Result<Recipe, Fail> {
    let directory = &args.directory;
    free_directory(view.cib, directory)?;
    let name = free_name(view.cib, args.common.name.as_deref(), "smb")?;
    let command = format!("crm create smb {directory} {} --ip {ip}", args.storage.size);
    let clients = args.clients.clients.clone().unwrap_or_else(|| ip.trunc().to_string());
    let clients = if clients == "*" { "ALL" } else { &clients };
    let (share, state) = (format!("{directory}/share"), format!("{directory}/samba"));
    let config = format!("{state}/smb.conf");
    // Samba derives its identity from the NetBIOS name, which has at most 15 bytes.
    let short: String = name.replace('.', "-").chars().take(15).collect();
    let settings = format!(
        "[global]
server role = standalone server
netbios name = {short}
interfaces = {ip}
bind interfaces only = yes
smb ports = 445
hosts allow = {clients}
logging = syslog
load printers = no
disable spoolss = yes
private dir = {state}/private
state directory = {state}
cache directory = /run/crm-smb-{name}
lock directory = /run/crm-smb-{name}
pid directory = /run/crm-smb-{name}
ncalrpc dir = /run/crm-smb-{name}/ncalrpc

[{name}]
path = {share}
read only = no
# This user has the same numbers on all nodes.
force user = nobody
force group = nogroup
# A write is acknowledged when all replicas have it.
sync always = yes
"
    );
    let fill = vec![
        strings(&["install", "-d", "-o", "nobody", "-g", "nogroup", "-m", "770", &share]),
        strings(&["install", "-d", "-m", "700", &format!("{state}/private")]),
        strings(&["sh", "-c", r#"printf %s "$1" >"$0""#, &config, &settings]),
    ];
    let files = Files { directory: directory.clone(), fill };
    let volume = new_volume(view, &args.storage, &name, Some(files), &command)?;
    let server = format!(
        "ocf:crm:smb params name={name} config=\"{config}\" op start timeout=60s op stop timeout=60s"
    );
    Ok(Recipe {
        statements: behind_address(&name, &volume, ip, &server),
        usage: format!(
            "create a user, on each node: useradd USER\n\
             give it a password, on the node that runs the share: smbpasswd -c {config} -a USER\n\
             on a client: smbclient -U USER //{}/{name}",
            ip.addr()
        ),
        name,
        command,
        volume: Some(volume),
    })
}

/// Returns the statements for a server that starts after its address, so that it can bind to it.
fn behind_address(name: &str, volume: &NewVolume, ip: IpNet, server: &str) -> String {
    let address = address(name, ip, "");
    let primitives = format!("{address}primitive {name}-server {server} op monitor interval=10s\n");
    on_volume(name, volume, &primitives, &["ip", "server"], None)
}
