//! `crm doctor`: finds what is wrong with this machine, and names the command that corrects it.
//! Each check is a function of the [`Facts`].

mod machine;
pub(crate) mod report;
mod services;
mod udev;

use crate::args::{DoctorArgs, Format};
use crate::fail::Fail;
use crate::shell::{NodeSettings, Shell};
use crate::status::patience::ask;
use crate::status::picture::Picture;
use crm_core::cib::pool_of;
use crm_core::cib::show_size;
use crm_core::fencing::watchdog_timeout_ms;
use crm_core::report::findings::is_blockd_silent;
use crm_host::paths::UDEV_RULES;
use crm_operations::problem::{self, Code, Problem, Subject};
use crm_operations::status::node_report::{Finding, Place};
use crm_proto::local::StatusReply;
use jiff::tz::TimeZone;
use machine::{DAEMONS, Machine, RIVALS, look};
use std::collections::BTreeSet;

/// What the checks look at.
#[derive(Debug, Clone, Default)]
pub(crate) struct Facts {
    /// The settings of this node, if it is in a cluster.
    settings: Option<NodeSettings>,
    /// Why the settings are not valid.
    invalid: Option<String>,
    /// The daemon's status.
    status: Option<Box<StatusReply>>,
    /// Why there is no status.
    silent: Option<String>,
    /// Why crm-blockd is not protected against memory pressure.
    unprotected: Option<String>,
    /// This machine.
    machine: Machine,
    /// What the services need from it.
    surroundings: services::Surroundings,
}

/// All checks, in the order in which their problems are reported.
const CHECKS: [fn(&Facts) -> Vec<Problem>; 17] = [
    daemon,
    reported,
    space,
    addresses,
    other_crm,
    units,
    clock,
    names,
    ports,
    packets,
    versions,
    disks,
    contents,
    block_devices,
    memory,
    watchdog,
    surroundings,
];

/// Carries out the command.
pub(crate) fn run(shell: &mut Shell<'_>, args: &DoctorArgs) -> Result<(), Fail> {
    let facts = facts(shell);
    let problems = find(&facts);
    match args.output {
        Format::Json => {
            let json = |p: &Problem| {
                let mut value = serde_json::json!(p);
                value["problem"] = p.text.as_str().into();
                value
            };
            shell.json(&problems.iter().map(json).collect())?;
        }
        Format::Text => shell.ui.data(&text(&problems)),
    }
    if facts.settings.is_none() && facts.invalid.is_none() {
        shell.ui.say("this machine is in no cluster yet: crm cluster init, or crm cluster join");
    }
    if problems.is_empty() {
        shell.ui.say("no problems found; `crm cluster health` checks the services");
        return Ok(());
    }
    Err(Fail::Said)
}

/// Returns what `crm doctor` prints, for `crm report`.
pub(crate) fn report(shell: &mut Shell<'_>) -> String {
    text(&find(&facts(shell)))
}

/// Returns the problems as text, a line each.
fn text(problems: &[Problem]) -> String {
    problems.iter().map(|p| format!("{}\n", p.line())).collect()
}

fn facts(shell: &mut Shell<'_>) -> Facts {
    let (settings, invalid) = match (shell.hooks.node_settings)() {
        Ok(settings) => (settings, None),
        Err(error) => (None, Some(format!("{error:#}"))),
    };
    let (status, silent) = match ask(shell) {
        Ok(status) => (Some(status), None),
        Err(fail) => (None, Some(fail.to_string())),
    };
    let machine = look(shell.hooks.run_program, settings.as_ref(), status.as_deref());
    // A call to a crm-blockd that hangs would take long.
    let answers = |status: &&StatusReply| !is_blockd_silent(&status.state, &status.me);
    let volumes = status.as_deref().filter(answers).and_then(|_| shell.daemon.volumes().ok());
    let unprotected = volumes.into_iter().flatten().find_map(|volume| volume.unprotected);
    let surroundings = status.as_ref().map(|status| services::look(shell, &status.state.cib));
    let surroundings = surroundings.unwrap_or_default();
    Facts { settings, invalid, status, silent, unprotected, machine, surroundings }
}

fn find(facts: &Facts) -> Vec<Problem> {
    let mut told = BTreeSet::new();
    let all = CHECKS.iter().flat_map(|check| check(facts));
    // crmd reports some of the things that are also checked here.
    all.filter(|problem| told.insert(problem.text.clone())).collect()
}

fn problem(code: Code, what: impl Into<String>, remedy: impl Into<String>) -> Problem {
    Problem::new(code, Subject::Machine, what).remedy(remedy)
}

/// Returns the name of this node, as far as it is known.
fn me(facts: &Facts) -> &str {
    facts.status.as_ref().map_or("this machine", |status| &status.me)
}

/// What crmd has found on this machine.
fn reported(facts: &Facts) -> Vec<Problem> {
    let Some(status) = &facts.status else { return Vec::new() };
    let mut all = problem::all(&Picture::new(status), &TimeZone::UTC);
    all.retain(|p| p.code.is_of_machine() && p.subject == Subject::Node(status.me.clone()));
    all
}

/// The daemons need room for their data. Without it, crmd may not run to report that.
fn space(facts: &Facts) -> Vec<Problem> {
    let short = facts.machine.rooms.iter().filter_map(|(name, room)| {
        let kind = room.judge(Place::Data, None)?;
        problem::of_finding(me(facts), &Finding { kind, name: name.clone(), since_ms: 0 })
    });
    short.map(|problem| Problem { since_ms: None, ..problem }).collect()
}

/// The machine must have the addresses in its settings. Without them, crmd may not run either.
fn addresses(facts: &Facts) -> Vec<Problem> {
    let lost = facts.machine.lost_addresses.iter().filter(|_| facts.status.is_none());
    lost.map(|ip| problem::of_address(me(facts), &ip.to_string())).collect()
}

/// `crm` must be this program.
fn other_crm(facts: &Facts) -> Vec<Problem> {
    let crmsh = |path: &String| {
        problem(
            Code::OtherCrm,
            format!("`crm` on the PATH is crmsh ({path}), which works with Pacemaker only"),
            "type crmx for this program, or: apt remove crmsh",
        )
    };
    facts.machine.crmsh.iter().map(crmsh).collect()
}

/// The settings must be valid, and the daemon must answer.
fn daemon(facts: &Facts) -> Vec<Problem> {
    let invalid = facts.invalid.iter();
    let mut out: Vec<Problem> = invalid
        .map(|why| problem(Code::Settings, why, "correct the file, then: crm cluster start"))
        .collect();
    if let Some(why) = facts.silent.as_ref().filter(|_| facts.settings.is_some()) {
        out.push(problem(
            Code::DaemonSilent,
            why,
            "crm cluster start, or `journalctl -u crmd` for the reason",
        ));
    }
    out
}

/// The daemons must start at boot, and programs that do the same must not.
fn units(facts: &Facts) -> Vec<Problem> {
    let mut out = Vec::new();
    let state = |unit: &str| facts.machine.units.get(unit).map(String::as_str);
    for unit in RIVALS.iter().filter(|unit| state(unit) == Some("enabled")) {
        out.push(problem(
            Code::Units,
            format!("{unit} starts at boot and would act beside crm on the same resources"),
            format!("systemctl disable --now {unit} (this stops what it runs)"),
        ));
    }
    for unit in &facts.machine.doubles {
        out.push(problem(
            Code::Units,
            format!("{unit} starts at boot, and the cluster may run it on another node then"),
            format!("systemctl disable {unit}"),
        ));
    }
    let Some(settings) = &facts.settings else { return out };
    for unit in DAEMONS.iter().filter(|unit| !settings.witness || **unit == "crmd") {
        match state(unit) {
            Some("enabled") | None => {}
            Some("") => out.push(problem(
                Code::Units,
                format!("the systemd unit {unit} is missing, so nothing starts it at boot"),
                "install the package crm, or supervise `crm daemon` and `crm blockd` yourself",
            )),
            Some(_) => {
                out.push(problem(
                    Code::Units,
                    format!("{unit} does not start at boot"),
                    "crm cluster enable",
                ));
            }
        }
    }
    out
}

/// The clock must be synchronised.
fn clock(facts: &Facts) -> Vec<Problem> {
    if facts.machine.clock != Some(false) {
        return Vec::new();
    }
    vec![problem(
        Code::Clock,
        "the clock is not synchronised, so certificates and logs may have wrong times",
        "apt install systemd-timesyncd && timedatectl set-ntp true",
    )]
}

/// The names in this node's addresses must lead to addresses that the other nodes can reach.
fn names(facts: &Facts) -> Vec<Problem> {
    let mut out = Vec::new();
    let own = facts.machine.address.map_or_else(|| "ADDRESS".to_owned(), |ip| ip.to_string());
    for (name, found) in &facts.machine.names {
        if found.is_empty() {
            let remedy = format!("echo '{own} {name}' >> /etc/hosts (on all nodes)");
            out.push(problem(
                Code::Network,
                format!("the host name {name} has no address"),
                remedy,
            ));
        } else if let Some(inside) = found.iter().find(|ip| ip.is_loopback()) {
            // Debian gives the host name a line of its own with this address.
            let remedy = match inside.to_string().as_str() {
                "127.0.1.1" => format!("sed -i 's/^127.0.1.1/{own}/' /etc/hosts"),
                _ => format!("write in /etc/hosts: {own} {name}"),
            };
            let what = format!("{name} is {inside} here, where no other node can reach crmd");
            out.push(problem(Code::Network, what, remedy));
        }
    }
    out
}

/// The members must accept connections.
fn ports(facts: &Facts) -> Vec<Problem> {
    let me = facts.status.as_ref().map(|status| status.me.as_str());
    let closed = |(node, address): &(String, String)| {
        if me == Some(node.as_str()) {
            return problem(
                Code::Network,
                format!("crmd does not answer at this node's own address {address}"),
                format!("correct the address: crm cluster address {node} ADDRESS:PORT"),
            );
        }
        let port = address.rsplit_once(':').map_or("", |(_, port)| port);
        problem(
            Code::Network,
            format!("heartbeats of {node} arrive, but no connection to {address} is possible"),
            format!("open TCP port {port} in the firewall of {node}"),
        )
    };
    facts.machine.closed.iter().map(closed).collect()
}

/// Packets of the size that an interface sends must arrive.
fn packets(facts: &Facts) -> Vec<Problem> {
    let narrow = |path: &machine::NarrowPath| {
        let machine::NarrowPath { node, ip, interface, mtu } = path;
        problem(
            Code::Network,
            format!("packets of {mtu} bytes from {interface} do not reach {node} at {ip}"),
            format!("ip link set dev {interface} mtu 1500 (on all nodes), or correct the switch"),
        )
    };
    facts.machine.narrow.iter().map(narrow).collect()
}

/// All members should have the same version.
fn versions(facts: &Facts) -> Vec<Problem> {
    let Some(status) = &facts.status else { return Vec::new() };
    let builds = &status.state.builds;
    let versions: BTreeSet<&str> = builds.values().map(|build| build.version.as_str()).collect();
    if versions.len() < 2 {
        return Vec::new();
    }
    let each: Vec<String> = builds.iter().map(|(n, b)| format!("{n} {}", b.version)).collect();
    let what = format!("the members have different versions: {}", each.join(", "));
    vec![problem(
        Code::Versions,
        what,
        "install the newest version on all, one node after the other",
    )]
}

/// The disks of this node's replicas must be there and large enough.
fn disks(facts: &Facts) -> Vec<Problem> {
    let Some(status) = &facts.status else { return Vec::new() };
    let (me, mut out) = (&status.me, Vec::new());
    for volume in &status.state.cib.volumes {
        let Some(replica) = volume.replicas.iter().find(|r| r.node == *me) else { continue };
        let (name, disk) = (&volume.name, &replica.disk);
        match facts.machine.disks.get(disk) {
            Some(None) => out.push(problem(
                Code::Disk,
                format!("the disk {disk} of volume {name} is missing"),
                match pool_of(&status.state.cib.pools, me, disk) {
                    Some((pool, _)) => {
                        format!("mount or activate its pool: crm pool status {}", pool.name)
                    }
                    None => format!("crm volume replace {name} {me} --with {me}:DISK"),
                },
            )),
            Some(Some(bytes)) if *bytes < volume.size_bytes => {
                let needed = show_size(volume.size_bytes);
                out.push(problem(
                    Code::Disk,
                    format!("{disk} has {bytes} bytes, and volume {name} needs {needed}"),
                    format!("lvextend --size {}b {disk}", volume.size_bytes),
                ));
            }
            Some(Some(_)) | None => {}
        }
    }
    out
}

/// Nothing that is inside the disk of a volume may be activated.
fn contents(facts: &Facts) -> Vec<Problem> {
    let found = &facts.machine.exposure;
    let mut out = Vec::new();
    if found.no_rules {
        out.push(problem(
            Code::Disk,
            format!("{UDEV_RULES} is missing, so LVM and mdadm may take the disks of volumes"),
            "install the package crm, then: systemctl reload crm-blockd",
        ));
    }
    for disk in found.unknown.iter().filter(|_| !found.no_rules) {
        out.push(problem(
            Code::Disk,
            format!("udev does not know that {disk} has a volume, so LVM and mdadm may take it"),
            "start the volume; if it runs, give the disk a serial number, or use a logical volume",
        ));
    }
    if found.old_initramfs {
        out.push(problem(
            Code::Disk,
            "the initramfs has an old list of the disks of volumes, for LVM and mdadm at boot",
            "update-initramfs -u -k all",
        ));
    }
    for disk in &found.physical_volumes {
        out.push(problem(
            Code::Disk,
            format!("LVM's commands see a physical volume inside the volume on {disk}"),
            format!(
                "add \"r|^{disk}(p?[0-9]+|-part[0-9]+)?$|\" to global_filter in /etc/lvm/lvm.conf"
            ),
        ));
    }
    out
}

/// The kernel must be able to show a volume as a block device.
fn block_devices(facts: &Facts) -> Vec<Problem> {
    if !facts.machine.no_block_device {
        return Vec::new();
    }
    vec![problem(
        Code::Kernel,
        "this kernel has neither ublk, NBD nor FUSE, so volumes cannot be used here",
        "apt install linux-image-amd64, then reboot (kernels for clouds lack these modules)",
    )]
}

/// crm-blockd must not wait for memory that only its own writes can free.
fn memory(facts: &Facts) -> Vec<Problem> {
    let problem = |why| {
        problem(
            Code::Kernel,
            format!("volumes can hang this machine when memory is short ({why})"),
            "run crm-blockd with these capabilities, outside of a container",
        )
    };
    facts.unprotected.iter().map(problem).collect()
}

/// With watchdog fencing, this node needs a watchdog that crmd can open.
fn watchdog(facts: &Facts) -> Vec<Problem> {
    let Some(settings) = &facts.settings else { return Vec::new() };
    let Some(device) = &settings.watchdog else {
        let relied_on = |status: &StatusReply| watchdog_timeout_ms(&status.state.cib, 1).is_some();
        if settings.witness || !facts.status.as_deref().is_some_and(relied_on) {
            return Vec::new();
        }
        return vec![problem(
            Code::Watchdog,
            "the cluster relies on watchdogs, and this node has none configured",
            "echo 'watchdog: {device: /dev/watchdog, timeout: 5s}' >> /etc/crm/node.yaml && crm cluster restart",
        )];
    };
    if facts.machine.no_watchdog {
        return vec![problem(
            Code::Watchdog,
            format!("the watchdog {device} is missing, so this node cannot reset itself"),
            "modprobe softdog && echo softdog > /etc/modules-load.d/softdog.conf",
        )];
    }
    if facts.machine.watchdog_taken {
        return vec![problem(
            Code::Watchdog,
            format!("systemd uses the watchdog {device}, so crmd cannot"),
            "set RuntimeWatchdogSec=off in /etc/systemd/system.conf, then: systemctl daemon-reexec",
        )];
    }
    Vec::new()
}

/// The services must find on each node what they need after a failover.
fn surroundings(facts: &Facts) -> Vec<Problem> {
    let witness = facts.settings.as_ref().is_some_and(|settings| settings.witness);
    facts.status.iter().flat_map(|s| facts.surroundings.problems(&s.state.cib, witness)).collect()
}

#[cfg(test)]
mod tests {
    use super::machine::NarrowPath;
    use super::udev::{self, Run};
    use super::{Facts, find, text};
    use crate::test_bed::Bed;
    use crate::tests::fake_machine;
    use crm_core::cib::{Replica, Volume};
    use crm_core::store::Build;
    use crm_host::paths::{UDEV_DISKS, UDEV_RULES};
    use std::io::{Error, Result};
    use std::sync::Arc;

    /// Returns what is known about a healthy node with a volume on `/dev/sdb`.
    fn healthy() -> Facts {
        let mut facts = Facts {
            settings: fake_machine::settings().unwrap(),
            status: Some(Box::new(Bed::new().picture())),
            ..Facts::default()
        };
        facts.machine.address = "192.168.7.123".parse().ok();
        facts.machine.units.insert("crmd", "enabled".to_owned());
        facts.machine.disks.insert("/dev/sdb".to_owned(), Some(1 << 30));
        let replica = |node: &str| Replica { node: node.to_owned(), disk: "/dev/sdb".to_owned() };
        let volume = Volume {
            name: "r0".to_owned(),
            size_bytes: 1 << 30,
            device: "/dev/drbd0".to_owned(),
            replicas: vec![replica("alpha"), replica("delta")],
            port: 7789,
            day0: 1,
            assume_clean: false,
            small_sectors: false,
            options: crm_core::cib::VolumeOptions::default(),
            far: [].into(),
        };
        let status = facts.status.as_mut().unwrap();
        Arc::make_mut(&mut status.state.cib).volumes.push(volume);
        facts
    }

    #[test]
    #[expect(clippy::too_many_lines, reason = "one table")]
    fn every_problem_is_one_line_with_its_remedy() {
        type Change = fn(&mut Facts);
        let cases: [(Change, &str); 16] = [
            (|_| {}, ""),
            (
                |f| f.unprotected = Some("mlockall needs CAP_IPC_LOCK".to_owned()),
                "volumes can hang this machine when memory is short (mlockall needs CAP_IPC_LOCK); do this: run crm-blockd with these capabilities, outside of a container\n",
            ),
            (
                |f| (f.status, f.silent) = (None, Some("no answer from crmd".to_owned())),
                "no answer from crmd; do this: crm cluster start, or `journalctl -u crmd` for the reason\n",
            ),
            (
                |f| {
                    f.machine.units.insert("pacemaker", "enabled".to_owned());
                },
                "pacemaker starts at boot and would act beside crm on the same resources; do this: systemctl disable --now pacemaker (this stops what it runs)\n",
            ),
            (
                |f| {
                    f.machine.units.insert("crmd", "disabled".to_owned());
                },
                "crmd does not start at boot; do this: crm cluster enable\n",
            ),
            (
                |f| f.machine.doubles.push("nginx".to_owned()),
                "nginx starts at boot, and the cluster may run it on another node then; do this: systemctl disable nginx\n",
            ),
            (
                |f| f.machine.clock = Some(false),
                "the clock is not synchronised, so certificates and logs may have wrong times; do this: apt install systemd-timesyncd && timedatectl set-ntp true\n",
            ),
            (
                |f| {
                    let inside = vec!["127.0.1.1".parse().unwrap()];
                    f.machine.names.insert("alpha".to_owned(), inside);
                },
                "alpha is 127.0.1.1 here, where no other node can reach crmd; do this: sed -i 's/^127.0.1.1/192.168.7.123/' /etc/hosts\n",
            ),
            (
                |f| f.machine.closed.push(("delta".to_owned(), "10.0.0.2:7631".to_owned())),
                "heartbeats of delta arrive, but no connection to 10.0.0.2:7631 is possible; do this: open TCP port 7631 in the firewall of delta\n",
            ),
            (
                |f| {
                    let (node, interface) = ("delta".to_owned(), "eth1".to_owned());
                    let ip = "10.0.0.2".parse().unwrap();
                    f.machine.narrow.push(NarrowPath { node, ip, interface, mtu: 9000 });
                },
                "packets of 9000 bytes from eth1 do not reach delta at 10.0.0.2; do this: ip link set dev eth1 mtu 1500 (on all nodes), or correct the switch\n",
            ),
            (
                |f| {
                    let builds = &mut f.status.as_mut().unwrap().state.builds;
                    for (node, version) in [("alpha", "0.1.0"), ("delta", "0.2.0")] {
                        let build = Build { level: 2, version: version.to_owned() };
                        builds.insert(node.to_owned(), build);
                    }
                },
                "the members have different versions: alpha 0.1.0, delta 0.2.0; do this: install the newest version on all, one node after the other\n",
            ),
            (
                |f| {
                    f.machine.disks.insert("/dev/sdb".to_owned(), None);
                },
                "the disk /dev/sdb of volume r0 is missing; do this: crm volume replace r0 alpha --with alpha:DISK\n",
            ),
            (
                |f| {
                    f.machine.disks.insert("/dev/sdb".to_owned(), Some(4096));
                },
                "/dev/sdb has 4096 bytes, and volume r0 needs 1GiB; do this: lvextend --size 1073741824b /dev/sdb\n",
            ),
            (
                |f| f.machine.no_block_device = true,
                "this kernel has neither ublk, NBD nor FUSE, so volumes cannot be used here; do this: apt install linux-image-amd64, then reboot (kernels for clouds lack these modules)\n",
            ),
            (
                |f| {
                    f.settings.as_mut().unwrap().watchdog = Some("/dev/watchdog".to_owned());
                    f.machine.no_watchdog = true;
                },
                "the watchdog /dev/watchdog is missing, so this node cannot reset itself; do this: modprobe softdog && echo softdog > /etc/modules-load.d/softdog.conf\n",
            ),
            (
                |f| {
                    let cib = &mut f.status.as_mut().unwrap().state.cib;
                    Arc::make_mut(cib).properties.set("stonith-watchdog-timeout", "10s");
                },
                "the cluster relies on watchdogs, and this node has none configured; do this: echo 'watchdog: {device: /dev/watchdog, timeout: 5s}' >> /etc/crm/node.yaml && crm cluster restart\n",
            ),
        ];
        for (change, wanted) in cases {
            let mut facts = healthy();
            change(&mut facts);
            assert_eq!(text(&find(&facts)), wanted);
        }
    }

    #[test]
    fn crmsh_a_full_disk_and_a_lost_address_are_found_without_crmd() {
        let mut bed = Bed::new();
        bed.down = true;
        bed.settings = || {
            let addresses = vec!["192.168.7.20:7631".to_owned()];
            Ok(Some(crate::shell::NodeSettings { addresses, ..Default::default() }))
        };
        bed.programs = |program, args| match (program, args) {
            ("sh", [_, "command -v crm"]) => Ok("/usr/sbin/crm\n".to_owned()),
            ("head", [.., "/usr/sbin/crm"]) => Ok("#!/usr/bin/python3\n# crmsh\n".to_owned()),
            ("stat", ["--file-system", ..]) => Ok("4096 9000 0 0 9 9 /var/lib/crm\n".to_owned()),
            _ => fake_machine::run(program, args),
        };
        let (_, out, _) = bed.crm(&["doctor"]);
        for told in [
            "is crmsh (/usr/sbin/crm)",
            "/var/lib/crm on this machine is full",
            "address 192.168.7.20",
        ] {
            assert!(out.contains(told), "{out}");
        }
    }

    #[test]
    fn the_exit_code_says_whether_there_is_a_problem_also_without_a_daemon() {
        let mut bed = Bed::new();
        (bed.programs, bed.settings) = (fake_machine::run, fake_machine::settings);
        let (code, out, words) = bed.crm(&["doctor"]);
        assert_eq!((code, out.as_str()), (0, ""), "{words}");
        bed.down = true;
        let (code, out, _) = bed.crm(&["doctor", "-o", "json"]);
        let found: serde_json::Value = serde_json::from_str(&out).unwrap();
        assert_eq!((code, found.as_array().unwrap().len()), (1, 1), "{out}");
        assert!(found[0]["problem"].as_str().unwrap().contains("no answer from crmd"), "{out}");
        bed.settings = || Ok(None);
        let (code, _, words) = bed.crm(&["doctor"]);
        assert!(code == 0 && words.contains("is in no cluster yet"), "{words}");
    }

    /// `sdb` is hidden from udev, but not from LVM. `sdc` is the other way round.
    fn machine(program: &str, args: &[&str]) -> Result<String> {
        let said = match (program, args) {
            ("udevadm", [.., "/dev/sdb"]) => "SUBSYSTEM=block\nCRM_DISK=r0\n",
            ("udevadm", [.., "/dev/sdc"]) => "SUBSYSTEM=block\n",
            ("udevadm", _) => return Err(Error::other("Unknown device")),
            ("lsblk", [.., "/dev/sdb"]) => "/dev/sdb\n/dev/sdb1\n",
            ("/sbin/pvs", _) => "  /dev/sda2\n  /dev/sdb1\n",
            _ => "",
        };
        Ok(said.to_owned())
    }

    fn said(run: Run, disks: &[&str]) -> String {
        let disks: Vec<String> = disks.iter().map(|disk| (*disk).to_owned()).collect();
        let mut facts = Facts::default();
        facts.machine.exposure = udev::look(run, disks.iter());
        text(&find(&facts))
    }

    #[test]
    fn each_way_to_the_contents_of_a_disk_is_named() {
        let all = said(machine, &["/dev/sdb", "/dev/sdc", "/srv/file"]);
        let lines: Vec<&str> = all.lines().collect();
        assert_eq!(lines.len(), 3, "{all}");
        assert!(lines[0].starts_with("udev does not know that /dev/sdc has"), "{all}");
        assert!(lines[1].ends_with("update-initramfs -u -k all"), "{all}");
        assert!(lines[2].contains("\"r|^/dev/sdb(") && lines[2].contains("global_filter"), "{all}");
        assert_eq!(said(machine, &["/srv/file"]), "");
        let bare: Run = |program, args| match args {
            ["-e", UDEV_RULES] | [UDEV_DISKS, ..] => Err(Error::other("false")),
            _ => machine(program, args),
        };
        let all = said(bare, &["/dev/sdc"]);
        assert!(all.starts_with(UDEV_RULES) && all.lines().count() == 1, "{all}");
    }
}
