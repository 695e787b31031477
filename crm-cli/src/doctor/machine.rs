//! Reads this machine for `crm doctor`, with standard programs. What a program does not answer
//! stays unknown, and is not reported as a problem.

use super::udev::{self, Exposure, Run};
use crate::networks;
use crate::shell::NodeSettings;
use crm_operations::status::node_report::Room;
use crm_proto::local::StatusReply;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

/// The daemons' systemd units.
pub(super) const DAEMONS: [&str; 2] = ["crmd", "crm-blockd"];
/// Units of other programs that would manage the same resources, disks or watchdog.
pub(super) const RIVALS: [&str; 4] = ["pacemaker", "corosync", "drbd", "sbd"];

/// The state of this machine.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Machine {
    /// Whether the clock is synchronised.
    pub(super) clock: Option<bool>,
    /// The first address that other machines can reach.
    pub(super) address: Option<IpAddr>,
    /// The addresses in the node's settings that no interface has.
    pub(super) lost_addresses: Vec<IpAddr>,
    /// The space in the directory of the daemons' data.
    pub(super) rooms: BTreeMap<String, Room>,
    /// The path of `crm`, if that is crmsh.
    pub(super) crmsh: Option<String>,
    /// The host names by which the others reach this node, with the addresses that they have here.
    pub(super) names: BTreeMap<String, Vec<IpAddr>>,
    /// `UnitFileState` of the units above. Empty if systemd does not run.
    pub(super) units: BTreeMap<&'static str, String>,
    /// Units that the cluster runs as resources and systemd also starts at boot.
    pub(super) doubles: Vec<String>,
    /// Members that are alive, and their addresses at which no program answers.
    pub(super) closed: Vec<(String, String)>,
    /// Paths on which large packets are lost.
    pub(super) narrow: Vec<NarrowPath>,
    /// Size in bytes of this node's disks of volumes; `None` = the disk is missing.
    pub(super) disks: BTreeMap<String, Option<u64>>,
    /// What udev and LVM would do with the contents of these disks.
    pub(super) exposure: Exposure,
    /// The kernel cannot show a volume as a block device.
    pub(super) no_block_device: bool,
    /// The device of the configured watchdog is missing.
    pub(super) no_watchdog: bool,
    /// systemd feeds the watchdog, so crmd cannot open it.
    pub(super) watchdog_taken: bool,
}

/// A path to another node that loses packets of the size that the interface allows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct NarrowPath {
    /// The node.
    pub(super) node: String,
    /// Its address.
    pub(super) ip: IpAddr,
    /// The interface of this node.
    pub(super) interface: String,
    /// The interface's MTU.
    pub(super) mtu: u32,
}

/// Reads the machine. The daemon's status names the other nodes and the volumes.
pub(super) fn look(
    run: Run,
    settings: Option<&NodeSettings>,
    status: Option<&StatusReply>,
) -> Machine {
    let networks = run("ip", &networks::LIST).map(|text| networks::read(&text)).unwrap_or_default();
    let mut machine = Machine {
        clock: clock(run),
        address: networks.first().map(|network| network.addr()),
        names: names(run, settings),
        units: units(run),
        rooms: rooms(run),
        crmsh: crmsh(run),
        ..Machine::default()
    };
    let addresses = settings.iter().filter(|_| !networks.is_empty()).flat_map(|s| &s.addresses);
    let ips = addresses.filter_map(|address| address.parse::<SocketAddr>().ok()).map(|a| a.ip());
    let lost =
        ips.filter(|ip| !ip.is_loopback() && networks.iter().all(|network| network.addr() != *ip));
    machine.lost_addresses = lost.collect();
    if settings.is_none_or(|settings| !settings.witness) {
        machine.no_block_device = !shows_volumes(run);
    }
    if let Some(device) = settings.and_then(|settings| settings.watchdog.as_deref()) {
        machine.no_watchdog = run("test", &["-c", device]).is_err();
        let taken = run("systemctl", &["show", "--property=RuntimeWatchdogUSec", "--value"]);
        machine.watchdog_taken = taken.is_ok_and(|text| !matches!(text.trim(), "" | "0"));
    }
    if let Some(status) = status {
        members(run, status, &mut machine);
        machine.doubles = doubles(run, status);
        let replicas = status.state.cib.volumes.iter().flat_map(|v| &v.replicas);
        for replica in replicas.filter(|r| r.node == status.me) {
            machine.disks.insert(replica.disk.clone(), size(run, &replica.disk));
        }
        machine.exposure = udev::look(run, machine.disks.keys());
    }
    machine
}

fn rooms(run: Run) -> BTreeMap<String, Room> {
    let directory = crm_host::paths::data_dir().display().to_string();
    let args = [&Room::STAT[..], &[directory.as_str()]].concat();
    Room::read(&run("stat", &args).unwrap_or_default())
}

/// Returns the path of `crm` if it is crmsh, which is a script that names itself.
fn crmsh(run: Run) -> Option<String> {
    let path = run("sh", &["-c", "command -v crm"]).ok()?.trim().to_owned();
    let start = run("head", &["--bytes=4096", "--", &path]).ok()?;
    (start.starts_with("#!") && start.contains("crmsh")).then_some(path)
}

/// Returns whether the kernel considers the clock synchronised. This is the same for all time
/// services.
fn clock(run: Run) -> Option<bool> {
    let asked = run("timedatectl", &["show", "--property=NTPSynchronized", "--value"]);
    match asked.unwrap_or_default().trim() {
        "yes" => Some(true),
        "no" => Some(false),
        // systemd does not run.
        _ => run("chronyc", &["tracking"]).ok().map(|text| !text.contains("Not synchronised")),
    }
}

/// Returns the addresses of a host. Empty if its name is unknown.
fn resolve(run: Run, host: &str) -> Vec<IpAddr> {
    let host = host.trim_matches(['[', ']']);
    if let Ok(ip) = host.parse() {
        return vec![ip];
    }
    let text = run("getent", &["ahosts", host]).unwrap_or_default();
    let first = |line: &str| line.split_whitespace().next()?.parse().ok();
    let mut found: Vec<IpAddr> = text.lines().filter_map(first).collect();
    found.dedup();
    found
}

/// Resolves the host names in this node's addresses.
fn names(run: Run, settings: Option<&NodeSettings>) -> BTreeMap<String, Vec<IpAddr>> {
    let addresses = settings.map(|settings| settings.addresses.as_slice()).unwrap_or_default();
    let hosts = addresses.iter().filter_map(|address| split(address)).map(|(host, _)| host);
    let is_name = |host: &&str| host.trim_matches(['[', ']']).parse::<IpAddr>().is_err();
    hosts.filter(is_name).map(|host| (host.to_owned(), resolve(run, host))).collect()
}

fn split(address: &str) -> Option<(&str, &str)> {
    address.rsplit_once(':')
}

fn units(run: Run) -> BTreeMap<&'static str, String> {
    let state = |unit: &'static str| {
        let text = run("systemctl", &["show", "--property=UnitFileState", "--value", unit]).ok()?;
        Some((unit, text.trim().to_owned()))
    };
    DAEMONS.into_iter().chain(RIVALS).filter_map(state).collect()
}

/// Returns the units of resources that systemd starts at boot as well.
fn doubles(run: Run, status: &StatusReply) -> Vec<String> {
    let primitives = status.state.cib.primitives().into_iter();
    let units = primitives.filter(|p| matches!(p.agent.class.as_str(), "systemd" | "service"));
    let enabled = |unit: &str| {
        let shown = run("systemctl", &["show", "--property=UnitFileState", "--value", "--", unit]);
        shown.is_ok_and(|text| text.trim() == "enabled")
    };
    units.map(|p| p.agent.kind.clone()).filter(|unit| enabled(unit)).collect()
}

/// Returns whether one of the ways to show a volume works: ublk, NBD or FUSE.
fn shows_volumes(run: Run) -> bool {
    let module = |name: &str| run("/sbin/modprobe", &["--dry-run", "--quiet", name]).is_ok();
    module("ublk_drv") || module("nbd") || run("test", &["-e", "/dev/fuse"]).is_ok()
}

/// Connects to all members whose heartbeats arrive, and sends large packets to them.
fn members(run: Run, status: &StatusReply, machine: &mut Machine) {
    // Bash opens a connection when it redirects to this path.
    const CONNECT: &str = "exec 3<>\"/dev/tcp/$0/$1\"";
    for (name, member) in &status.state.members {
        let node = status.nodes.get(name).map(|line| line.alive);
        let alive = node.or_else(|| status.witnesses.get(name).copied()).unwrap_or(false);
        if !alive && *name != status.me {
            continue;
        }
        for address in member.addresses() {
            let Some((host, port)) = split(address) else { continue };
            let bare = host.trim_matches(['[', ']']);
            if run("timeout", &["2", "bash", "-c", CONNECT, bare, port]).is_err() {
                machine.closed.push((name.clone(), address.clone()));
            }
            let ip = resolve(run, host).into_iter().find(|ip| !ip.is_loopback());
            if let Some(ip) = ip.filter(|_| *name != status.me) {
                machine.narrow.extend(narrow(run, name, ip));
            }
        }
    }
}

/// Returns the path to a node if small packets arrive, and those of the interface's size do not.
fn narrow(run: Run, node: &str, ip: IpAddr) -> Option<NarrowPath> {
    let target = ip.to_string();
    let route = run("ip", &["-o", "route", "get", &target]).ok()?;
    let interface = route.split_whitespace().skip_while(|word| *word != "dev").nth(1)?.to_owned();
    let mtu = run("cat", &[&format!("/sys/class/net/{interface}/mtu")]).ok()?;
    let mtu: u32 = mtu.trim().parse().ok()?;
    // The headers of IP and ICMP.
    let size = mtu.checked_sub(if ip.is_ipv4() { 28 } else { 48 })?.to_string();
    let arrives = |more: &[&str]| {
        let args = ["-q", "-c", "2", "-i", "0.2", "-W", "1"];
        run("ping", &[&args[..], more, &[target.as_str()]].concat()).is_ok()
    };
    let narrow = arrives(&[]) && !arrives(&["-M", "do", "-s", &size]);
    narrow.then(|| NarrowPath { node: node.to_owned(), ip, interface, mtu })
}

/// Returns the size of a block device or file.
fn size(run: Run, disk: &str) -> Option<u64> {
    let text = run("stat", &["--dereference", "--format=%F:%s", disk]).ok()?;
    let (kind, bytes) = text.trim().rsplit_once(':')?;
    if kind != "block special file" {
        return bytes.parse().ok();
    }
    let args = ["--bytes", "--nodeps", "--noheadings", "--output", "SIZE", disk];
    run("lsblk", &args).ok()?.trim().parse().ok()
}
