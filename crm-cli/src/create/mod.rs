//! `crm create`: makes a whole service with one command. First it shows what it will do. If a step
//! fails, the earlier ones are undone.

mod guest;
mod installed;
mod recipe;
#[cfg(test)]
mod recipe_test;

use crate::args::{
    CommonArgs, CreateCmd, ServiceAddress, VolumeCmd, VolumeCreate, VolumeSize, WaitArgs,
};
use crate::commit::{NewConfiguration, check, commit};
use crate::fail::Fail;
use crate::named::known_node;
use crate::networks::{self, Network};
use crate::shell::Shell;
use crate::source::confirmed;
use crate::text_file::refuse;
use crate::volume::Disks;
use crate::{preview, replica_reports, volume, wait};
use crm_core::check::{Findings, Spans};
use crm_core::cib::{Cib, Role, show_size};
use crm_core::diff::{diff, render};
use crm_core::status::NodeStatus;
use crm_proto::block::{self, DiskState};
use crm_proto::local::{Request, StatusReply};
use recipe::{ClusterView, NewVolume, Recipe};
use std::net::IpAddr;
use std::time::{Duration, Instant};

/// How long a new device may still be open after its file system was unmounted: udev reads it.
const RELEASE: Duration = Duration::from_secs(10);
/// How long the nodes may take to report that a volume is secondary, in milliseconds.
const REPORT_MS: u64 = 10_000;

/// Carries out one recipe.
pub(crate) fn run(shell: &mut Shell<'_>, command: &CreateCmd) -> Result<(), Fail> {
    if shell.options.shadow.is_some() {
        return Err(Fail::with_remedy(
            "`crm create` also makes volumes and file systems, so it needs the live configuration",
            "leave out `-c SHADOW`, or `crm cib use live`",
        ));
    }
    let status = shell.daemon.status()?;
    let (mut size, mut unused, mut disks) = (0, Vec::new(), None);
    if let Some(storage) = command.storage() {
        storage
            .disks
            .iter()
            .try_for_each(|disk| known_node(&status.state.cib, &disk.node).map(drop))?;
        let found = disks.insert(Disks::inspect(shell, &storage.disks, storage.size)?);
        size = found.bytes(storage.size)?;
        unused = unused_disks(shell, &status, size);
    }
    let unique = crate::random::nonzero()?;
    let view =
        ClusterView { cib: &status.state.cib, me: &status.me, unused: &unused, size, unique };
    let (recipe, common) = match command {
        CreateCmd::Nfs(args) => {
            let ip = free_address(shell, &status, args.clients.ip)?;
            installed::nfs(shell)?;
            (recipe::nfs(view, args, ip)?, &args.common)
        }
        CreateCmd::Vip(args) => {
            let ip = free_address(shell, &status, args.ip)?;
            (recipe::vip(view, args, ip)?, &args.common)
        }
        CreateCmd::Haproxy(args) => {
            let ip = free_address(shell, &status, args.ip)?;
            installed::haproxy(shell)?;
            (recipe::haproxy(view, args, ip)?, &args.common)
        }
        CreateCmd::Postgres(args) => {
            let ip = free_address(shell, &status, args.clients.ip)?;
            let version = installed::postgres(shell)?;
            (recipe::postgres(view, args, ip, version)?, &args.common)
        }
        CreateCmd::Iscsi(args) => {
            let ip = free_address(shell, &status, args.clients.ip)?;
            installed::iscsi(shell)?;
            (recipe::iscsi(view, args, ip)?, &args.common)
        }
        CreateCmd::Vm(args) => (recipe::vm(view, args, installed::vm(shell, args)?)?, &args.common),
    };
    disks.iter().try_for_each(|disks| disks.refuse_replicas(&status.state.cib))?;
    check_possible(shell, &status, &recipe)?;
    if let Some(disks) = &disks {
        disks.note_room(shell, size);
    }
    if !common.yes && !confirmed("create it?", "--yes")? {
        shell.ui.say("nothing was changed");
        return Ok(());
    }
    let version = build(shell, &recipe)?;
    finish(shell, &recipe, version, common)
}

/// Returns the service address with its network, which is taken from this node's interfaces if it
/// was not given. Refuses an address that the cluster uses already.
fn free_address(
    shell: &Shell<'_>,
    status: &StatusReply,
    given: ServiceAddress,
) -> Result<Network, Fail> {
    let is_it = |text: &str| text.parse::<IpAddr>().is_ok_and(|ip| ip == given.ip);
    let host = |address: &String| {
        let host = address.rsplit_once(':').map_or(address.as_str(), |(host, _)| host);
        is_it(host.trim_matches(['[', ']']))
    };
    let members = &status.state.members;
    if let Some((node, _)) = members.iter().find(|(_, member)| member.addresses().any(host)) {
        return Err(Fail::with_remedy(
            format!("{} is the address of {node} itself", given.ip),
            "choose a free address: it moves between the nodes",
        ));
    }
    let primitives = status.state.cib.primitives();
    if let Some(user) = primitives.iter().find(|p| p.params.get("ip").is_some_and(is_it)) {
        return Err(Fail::refused(format!("`{}` has the address {} already", user.id, given.ip)));
    }
    if let Some(network) = given.network {
        return Ok(network);
    }
    let write_it = format!("write the length of its prefix, as in {}/24", given.ip);
    let text = (shell.hooks.run_program)("ip", &networks::LIST)
        .map_err(|e| Fail::with_remedy(format!("cannot list the networks: {e}"), &write_it))?;
    let found = networks::read(&text).into_iter().filter(|network| network.contains(given.ip));
    let nearest = found.max_by_key(|network| network.prefix);
    nearest.and_then(|network| Network::new(given.ip, network.prefix)).ok_or_else(|| {
        let why = format!("no interface of {} is in the network of {}", status.me, given.ip);
        Fail::with_remedy(
            why,
            format!("choose an address in a network of the nodes, or {write_it}"),
        )
    })
}

/// Returns the disks of this node that have the size, and neither content nor users. They are only
/// proposed, so an error of `lsblk` leaves the list empty.
fn unused_disks(shell: &Shell<'_>, status: &StatusReply, size: u64) -> Vec<String> {
    let args = ["--json", "--bytes", "--paths", "--output", "NAME,TYPE,SIZE,FSTYPE,MOUNTPOINT"];
    let text = (shell.hooks.run_program)("lsblk", &args).unwrap_or_default();
    let tree: serde_json::Value = serde_json::from_str(&text).unwrap_or_default();
    let mut out = Vec::new();
    collect_unused(&tree["blockdevices"], size, &mut out);
    let replicas = status.state.cib.volumes.iter().flat_map(|v| &v.replicas);
    let used: Vec<&str> =
        replicas.filter(|r| r.node == status.me).map(|r| r.disk.as_str()).collect();
    out.retain(|disk| !used.contains(&disk.as_str()));
    out
}

fn collect_unused(devices: &serde_json::Value, size: u64, out: &mut Vec<String>) {
    for device in devices.as_array().into_iter().flatten() {
        let text = |name: &str| device[name].as_str().unwrap_or_default();
        if device["children"].is_array() {
            collect_unused(&device["children"], size, out);
        } else if matches!(text("type"), "disk" | "part" | "lvm" | "crypt")
            && text("fstype").is_empty()
            && text("mountpoint").is_empty()
            && device["size"].as_u64().is_some_and(|bytes| bytes >= size)
        {
            out.push(text("name").to_owned());
        }
    }
}

/// Shows what will be done. Refuses a service that cannot be completed, before anything is changed.
fn check_possible(
    shell: &mut Shell<'_>,
    status: &StatusReply,
    recipe: &Recipe,
) -> Result<(), Fail> {
    let base: &Cib = &status.state.cib;
    let wanted = recipe.added_to(base)?;
    let Findings { errors, warnings } = check(shell, base, &wanted, &Spans::new());
    if !errors.is_empty() {
        return Err(refuse(&errors));
    }
    if let Some(why) = wanted.unfenced_storage() {
        return Err(Fail::refused(why));
    }
    if let Some(volume) = &recipe.volume {
        let away = |node: &&str| status.nodes.get(*node).is_none_or(|line| !line.online);
        if let Some(node) = volume.replicas.iter().map(|r| r.node.as_str()).find(away) {
            return Err(Fail::with_remedy(
                format!("{node} is not online, so its disk cannot be checked"),
                "start the daemons there; `crm status` shows when it is online",
            ));
        }
    }
    if let Some(volume @ NewVolume { files: Some(files), .. }) = &recipe.volume {
        let old = (shell.hooks.run_program)("ls", &["-A", &files.directory]).unwrap_or_default();
        if !old.trim().is_empty() {
            return Err(Fail::with_remedy(
                format!(
                    "{} is not empty: the new file system would hide its files",
                    files.directory
                ),
                "choose another directory, or move the files away",
            ));
        }
        shell.ui.say(&format!(
            "the volume {} with {} gets an ext4 file system, mounted at {}",
            volume.name,
            show_size(volume.size),
            files.directory
        ));
    }
    shell.ui.say("new in the configuration:");
    shell.ui.data(&render(&diff(base, &wanted)));
    for warning in &warnings {
        shell.ui.say(&warning.render());
    }
    preview::say(shell, &wanted)
}

/// Makes the volume with its file system, and commits the configuration. Returns its version. After
/// an error, the volume is deleted again.
fn build(shell: &mut Shell<'_>, recipe: &Recipe) -> Result<u64, Fail> {
    let Some(new) = &recipe.volume else { return configure(shell, recipe) };
    let wait = WaitArgs { wait: false, timeout: 0 };
    let create = VolumeCreate {
        name: new.name.clone(),
        size: VolumeSize::Bytes(new.size),
        replicas: new.replicas.clone(),
        device: Some(new.device()),
        assume_clean: false,
        small_sectors: false,
        force: false,
        port: None,
        wait,
    };
    volume::add(shell, create, new.size)?;
    let built = fill(shell, new).and_then(|()| configure(shell, recipe));
    if built.is_err() {
        match undo(shell, new) {
            Ok(()) => shell.ui.say(&format!("undone: the volume {} was deleted", new.name)),
            Err(fail) => {
                shell.ui.say(&fail.words());
                shell.ui.say(&format!("the volume {} is left: see `crm volume status`", new.name));
            }
        }
    }
    built
}

/// Makes the file system on this node and fills it.
fn fill(shell: &mut Shell<'_>, new: &NewVolume) -> Result<(), Fail> {
    // The log first has to record that the new replica here holds the data.
    replica_reports::until(shell, REPORT_MS, |status| {
        replica_reports::up_to_date(status, &new.name, &status.me)
            .then(|| replica_reports::of(status, &new.name, &status.me))
            .flatten()
            .filter(|report| report.disk == DiskState::UpToDate)
    })?;
    let Some(files) = &new.files else { return Ok(()) };
    volume::run(shell, VolumeCmd::Promote { name: new.name.clone(), force: false })?;
    let (device, directory) = (new.device(), files.directory.as_str());
    program(shell, &["/sbin/mkfs.ext4", "-q", &device])?;
    program(shell, &["mkdir", "-p", directory])?;
    program(shell, &["mount", &device, directory])?;
    let filled = files.fill.iter().try_for_each(|words| {
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        program(shell, &words)
    });
    let unmounted = program(shell, &["umount", directory]);
    filled.and(unmounted)?;
    demote(shell, &new.name)
}

fn program(shell: &Shell<'_>, words: &[&str]) -> Result<(), Fail> {
    let [program, args @ ..] = words else { return Ok(()) };
    match (shell.hooks.run_program)(program, args) {
        Ok(_) => Ok(()),
        Err(error) => Err(Fail::refused(error.to_string())),
    }
}

/// Makes the volume secondary on this node, as soon as its device is no longer open.
fn demote(shell: &mut Shell<'_>, name: &str) -> Result<(), Fail> {
    let end = Instant::now() + RELEASE;
    let request = Request::Block(block::Request::Demote { volume: name.to_owned() });
    loop {
        match shell.daemon.block(&request)? {
            block::Reply::Refused { code, .. } if code == "busy" && Instant::now() < end => {
                std::thread::park_timeout(Duration::from_millis(200));
            }
            block::Reply::Refused { code, why } => {
                return Err(Fail::refused(format!("{why} ({code})")));
            }
            block::Reply::Ok | block::Reply::Status(_) | block::Reply::Disk(_) => return Ok(()),
        }
    }
}

/// Deletes the volume of a service that was not completed.
fn undo(shell: &mut Shell<'_>, new: &NewVolume) -> Result<(), Fail> {
    demote(shell, &new.name)?;
    replica_reports::until(shell, REPORT_MS, |status| {
        let report = replica_reports::of(status, &new.name, &status.me);
        report.is_none_or(|r| !r.primary).then_some(())
    })?;
    volume::run(shell, VolumeCmd::Delete { name: new.name.clone() })
}

/// Commits the resources and constraints, and returns the new version.
fn configure(shell: &mut Shell<'_>, recipe: &Recipe) -> Result<u64, Fail> {
    let (version, base) = shell.daemon.cib()?;
    let (cib, spans) = (recipe.added_to(&base)?, Spans::new());
    let message = recipe.command.clone();
    let wanted = NewConfiguration { base: &base, version, cib, spans: &spans, message };
    commit(shell, wanted).map(|(_, version)| version)
}

/// Waits until the service runs, and prints how to use it.
fn finish(
    shell: &mut Shell<'_>,
    recipe: &Recipe,
    version: u64,
    common: &CommonArgs,
) -> Result<(), Fail> {
    wait::idle(shell, version, WaitArgs { wait: true, timeout: common.timeout })?;
    let status = shell.daemon.status()?;
    if let Some(stopped) = not_running(&status, &recipe.name) {
        return Err(Fail::with_remedy(
            format!("{} is configured, but {stopped} does not run", recipe.name),
            format!("crm why {stopped}"),
        ));
    }
    shell.ui.say(&format!("{} runs", recipe.name));
    shell.ui.data(&recipe.usage);
    Ok(())
}

/// Returns the first part of a resource that is not active on any node.
fn not_running<'a>(status: &'a StatusReply, id: &str) -> Option<&'a str> {
    let active = |id: &str| {
        let on = |node: &NodeStatus| {
            let role = node.resources.get(id).and_then(|history| history.role);
            role.is_some_and(|role| role != Role::Stopped)
        };
        status.state.status.nodes.values().any(on)
    };
    let mut parts = Vec::new();
    status.state.cib.resource(id)?.collect_primitives(&mut parts);
    parts.into_iter().map(|part| part.id.as_str()).find(|id| !active(id))
}

#[cfg(test)]
mod tests {
    use super::not_running;
    use crate::fake_machine;
    use crate::test_bed::Bed;
    use crm_core::cib::Role;
    use crm_proto::block::DiskReport;

    /// The beginning of a command that creates a share on both nodes.
    const NFS: &str =
        "create nfs /srv 1G --ip 192.168.7.200 --disk alpha:/dev/sdb --disk delta:/dev/sdb";

    /// Returns a cluster of two healthy machines without fencing.
    fn bed() -> Bed {
        let mut bed = Bed::new();
        bed.agents = fake_machine::agents;
        bed.programs = fake_machine::run;
        assert_eq!(bed.crm(&["configure", "property", "stonith-enabled=false"]).0, 0);
        bed
    }

    fn crm(bed: &mut Bed, line: &str) -> (u8, String, String) {
        bed.crm(&line.split(' ').collect::<Vec<_>>())
    }

    #[test]
    fn one_command_makes_the_volume_and_the_service_and_says_how_to_use_it() {
        let mut bed = bed();
        for part in ["files", "server", "export", "ip"] {
            bed.runs("alpha", &format!("nfs-{part}"), Role::Started);
        }
        let (code, out, words) = crm(&mut bed, &format!("{NFS} --yes"));
        assert_eq!(code, 0, "{words}");
        assert!(out.contains("\n+ group nfs nfs-files nfs-server nfs-export nfs-ip"), "{out}");
        let client = "on a client: mount -t nfs -o vers=4.2 192.168.7.200:/srv /mnt\n";
        assert!(out.ends_with(client), "{out}");
        let volume = bed.state.cib.volume("nfs-data").unwrap();
        assert_eq!((volume.size_bytes, volume.replicas.len()), (1 << 30, 2));
        assert!(bed.state.cib.resource("nfs").is_some());
        let last = bed.state.revisions.last().unwrap();
        assert_eq!(last.message, "crm create nfs /srv 1GiB --ip 192.168.7.200/24");
    }

    #[test]
    fn a_size_of_max_leaves_room_for_the_metadata() {
        let mut bed = bed();
        for node in ["alpha", "delta"] {
            let disk =
                DiskReport { bytes: 1 << 30, largest_volume_bytes: 1000 << 20, replica: None };
            bed.disks.insert((node.to_owned(), "/dev/sdb".to_owned()), disk);
        }
        assert!(crm(&mut bed, NFS).2.contains("A size of 1000MiB (`max`) would fit"));
        crm(&mut bed, &format!("{} --yes", NFS.replace("1G", "max")));
        assert_eq!(bed.state.cib.volume("nfs-data").unwrap().size_bytes, 1000 << 20);
    }

    #[test]
    fn a_service_that_does_not_run_is_an_error() {
        let mut bed = bed();
        let (code, _, words) = crm(&mut bed, "create vip 192.168.7.201 --yes");
        assert!(code == 1 && words.contains("do this: crm why vip"), "{words}");
        assert_eq!(not_running(&bed.picture(), "vip"), Some("vip"));
        bed.runs("delta", "vip", Role::Started);
        assert_eq!(not_running(&bed.picture(), "vip"), None);
        let (code, _, words) = crm(&mut bed, "create vip 192.168.7.201 --yes");
        assert!(code == 1 && words.contains("`vip` has the address 192.168.7.201"), "{words}");
    }

    #[test]
    fn after_a_failed_step_nothing_is_left() {
        let mut bed = bed();
        let (code, _, words) = crm(&mut bed, &format!("{NFS} --yes --name broken"));
        assert_eq!(code, 1, "{words}");
        assert!(words.contains("undone: the volume broken-data was deleted"), "{words}");
        assert!(words.ends_with("crm: mkfs.ext4: the device is read-only\n"), "{words}");
        assert!(bed.state.cib.volumes.is_empty() && bed.state.cib.resources.is_empty());
    }

    #[test]
    fn what_cannot_succeed_is_refused_before_anything_is_made() {
        let mut bed = bed();
        bed.away = Some("delta".to_owned());
        let before = bed.state.clone();
        let cases = [
            (format!("{NFS} --yes"), "delta is not online"),
            ("create vip 192.168.7.201".to_owned(), "again with --yes"),
            ("create vip 10.9.9.9 --yes".to_owned(), "no interface of alpha is in the network"),
            ("create nfs /srv 1G --ip 192.168.7.200 --yes".to_owned(), "--disk alpha:/dev/sdb"),
        ];
        for (line, part) in cases {
            let (code, _, words) = crm(&mut bed, &line);
            assert!(code == 1 && words.contains(part), "{line}: {words}");
            assert_eq!(bed.state, before, "{line}");
        }
        bed.away = None;
        assert_eq!(bed.crm(&["configure", "property", "stonith-enabled=true"]).0, 0);
        let (code, _, words) = crm(&mut bed, &format!("{NFS} --yes"));
        assert!(code == 1 && words.contains("crm fence setup"), "{words}");
        assert!(bed.state.cib.volumes.is_empty());
    }
}
