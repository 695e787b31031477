//! `crm create`: makes a whole service with one command. It checks this machine and shows what it
//! will do; a job of the cluster does it.

mod container;
mod guest;
mod installed;
mod needs;
mod nfs;
mod places;
mod recipe;
#[cfg(test)]
mod recipe_test;
mod root_listing;
#[cfg(test)]
mod services_test;
mod shared_fs;
mod unit;

use crate::args::{CommonArgs, CreateCmd, Placing, ServiceAddress};
use crate::change::commit::check;
use crate::change::{missing_agents, preview};
use crate::fail::Fail;
use crate::files::text_file::refuse;
use crate::job;
use crate::named::known_node;
use crate::networks;
use crate::question::agrees;
use crate::shell::Shell;
use crate::storage::placing;
use crate::volume::{Disks, plain_volume};
use crm_core::check::{Findings, Spans};
use crm_core::cib::{Cib, show_size};
use crm_core::diff::{diff, render};
use crm_core::operation::{Files, Operation, Service};
use crm_operations::job::{Asker, start, with_service};
use crm_proto::local::{Reply, Request, StatusReply};
use ipnet::IpNet;
use recipe::{ClusterView, Recipe};
use std::net::IpAddr;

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
    // The recipe chooses the name of the volume.
    let mut draft =
        plain_volume(&status.state.cib, status.state.ports(), "the volume", 0, Vec::new())?;
    if let Some(storage) = command.storage() {
        storage
            .disks
            .iter()
            .try_for_each(|disk| known_node(&status.state.cib, &disk.node).map(drop))?;
        let found = disks.insert(Disks::inspect(shell, &storage.disks, storage.size)?);
        size = found.bytes(storage.size)?;
        unused = unused_disks(shell, &status, size);
        draft.size_bytes = size;
        if !storage.disks.is_empty() {
            placing::beside_disks(&mut draft, &storage.placing)?;
        } else if !status.state.cib.pools.is_empty() {
            let how = wish(&status.state.cib, command, &storage.placing);
            placing::place(shell, &mut draft, &how, true)?;
        }
    }
    let unique = crate::files::random::nonzero()?;
    let disks_named = command.storage().into_iter().flat_map(|storage| &storage.disks);
    let replicas = Vec::from_iter(disks_named.chain(&draft.replicas).map(|r| &r.node));
    let clients = status.state.nodes().filter(|n| draft.is_on(n) && !replicas.contains(n));
    let clients = Vec::from_iter(clients.cloned());
    let view = ClusterView {
        clients: &clients,
        cib: &status.state.cib,
        me: &status.me,
        unused: &unused,
        size,
        unique,
        placed: &draft.replicas,
    };
    let (recipe, common) = choose(shell, &status, view, command)?;
    let mut service = recipe.service(&status.state.cib, status.state.ports())?;
    if let Some(volume) = &mut service.volume {
        (volume.assume_clean, volume.options) = (draft.assume_clean, draft.options);
        if matches!(command, CreateCmd::SharedFs(_)) {
            shared_fs::fit_volume(volume);
        } else if service.files.as_ref().is_some_and(Files::is_raw) {
            guest::fit_disk(volume);
        }
    }
    let force = shell.force || command.storage().is_some_and(|storage| storage.force);
    let wanted = check_possible(shell, &status, &service, force)?;
    if let Some(disks) = &disks {
        disks.note_room(shell, size);
    }
    if common.dry_run {
        shell.ui.say("nothing was changed (--dry-run)");
        return Ok(());
    }
    if !common.yes && !agrees(shell, &status.state, "create it?")? {
        shell.ui.say("nothing was changed");
        return Ok(());
    }
    let job = job::begin(shell, Operation::Create(Box::new(service)), &recipe.command, force)?;
    missing_agents::warn(shell, &status.state.cib, &wanted);
    job.finish(shell, common.timeout)?;
    shell.ui.data(&recipe.usage);
    Ok(())
}

/// Returns where the volume is to be. A further share goes to the nodes of the first.
fn wish(cib: &Cib, command: &CreateCmd, given: &Placing) -> Placing {
    let open =
        matches!(command, CreateCmd::Nfs(_)) && given.nodes.is_empty() && given.count.is_none();
    Placing { nodes: if open { nfs::nodes(cib) } else { given.nodes.clone() }, ..given.clone() }
}

/// Checks this machine for a recipe, and returns it with its options.
fn choose<'a>(
    shell: &mut Shell<'_>,
    status: &StatusReply,
    view: ClusterView<'_>,
    command: &'a CreateCmd,
) -> Result<(Recipe, &'a CommonArgs), Fail> {
    Ok(match command {
        CreateCmd::Nfs(args) => {
            let ip = free_address(shell, status, args.clients.ip)?;
            installed::nfs(shell)?;
            needs::share(shell, status, args)?;
            (nfs::share(view, args, ip)?, &args.common)
        }
        CreateCmd::Smb(args) => {
            let recipe = unit::smb(view, args, free_address(shell, status, args.clients.ip)?)?;
            needs::samba(shell, &needs::nodes(&recipe))?;
            (recipe, &args.common)
        }
        CreateCmd::Service(args) => {
            let (ip, owner) = (free_address(shell, status, args.ip)?, needs::owner(shell, args)?);
            let recipe = unit::service(view, args, ip, owner.as_deref())?;
            needs::unit(shell, args, owner.as_deref(), &needs::nodes(&recipe))?;
            (recipe, &args.common)
        }
        CreateCmd::Container(args) => {
            let ip = args.ip.map(|ip| free_address(shell, status, ip)).transpose()?;
            let recipe = container::container(view, args, ip, &needs::source(shell, args)?)?;
            needs::engine(shell, args, &recipe)?;
            (recipe, &args.common)
        }
        CreateCmd::SharedFs(args) => {
            shared_fs::check_machine(shell, args)?;
            (shared_fs::recipe(view, args)?, &args.common)
        }
        CreateCmd::Vip(args) => {
            let ip = free_address(shell, status, args.ip)?;
            (recipe::vip(view, args, ip)?, &args.common)
        }
        CreateCmd::Haproxy(args) => {
            let ip = free_address(shell, status, args.ip)?;
            installed::haproxy(shell)?;
            (recipe::haproxy(view, args, ip)?, &args.common)
        }
        CreateCmd::Postgres(args) => {
            let ip = free_address(shell, status, args.clients.ip)?;
            let version = installed::postgres(shell)?;
            (recipe::postgres(view, args, ip, version)?, &args.common)
        }
        CreateCmd::Iscsi(args) => {
            let ip = free_address(shell, status, args.clients.ip)?;
            installed::iscsi(shell)?;
            (recipe::iscsi(view, args, ip)?, &args.common)
        }
        CreateCmd::Vm(args) => {
            let image_bytes = installed::vm(shell, args)?;
            let live = installed::migration(shell, status, args);
            (guest::recipe(view, args, image_bytes, live)?, &args.common)
        }
    })
}

/// Returns the service address with its network, which is taken from this node's interfaces if it
/// was not given. Refuses an address that is in use already.
fn free_address(
    shell: &mut Shell<'_>,
    status: &StatusReply,
    given: ServiceAddress,
) -> Result<IpNet, Fail> {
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
    // An older daemon cannot ask the network.
    if let Reply::AddressOwner(Some(owner)) =
        shell.daemon.call(&Request::ProbeAddress { address: given.ip.to_string() })?
    {
        return Err(Fail::with_remedy(
            format!("another machine has the address {} (its network card is {owner})", given.ip),
            "choose a free address, or take this one off that machine first",
        ));
    }
    if let Some(network) = given.network {
        return Ok(network);
    }
    let write_it = format!("write the length of its prefix, as in {}/24", given.ip);
    let text = (shell.hooks.run_program)("ip", &networks::LIST)
        .map_err(|e| Fail::with_remedy(format!("cannot list the networks: {e}"), &write_it))?;
    let found = networks::read(&text).into_iter().filter(|network| network.contains(&given.ip));
    let nearest = found.max_by_key(IpNet::prefix_len);
    nearest.and_then(|network| IpNet::new(given.ip, network.prefix_len()).ok()).ok_or_else(|| {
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

/// Shows what will be done. Refuses a service that cannot be completed, before anything is asked.
/// Returns the configuration with the service.
fn check_possible(
    shell: &mut Shell<'_>,
    status: &StatusReply,
    service: &Service,
    force: bool,
) -> Result<Cib, Fail> {
    let base: &Cib = &status.state.cib;
    let wanted = with_service(base, service)?;
    let Findings { errors, warnings } = check(shell, base, &wanted, &Spans::new());
    if !errors.is_empty() {
        return Err(refuse(&errors));
    }
    let asker = Asker { author: "", command: "", now_ms: status.now_ms };
    shell.judge(force, |facts| {
        start(Operation::Create(Box::new(service.clone())), status, asker, facts)
    })?;
    if let (Some(volume), Some(files)) = (&service.volume, &service.files)
        && !files.is_raw()
    {
        installed::empty(shell, &files.directory)?;
        shell.ui.say(&format!(
            "the volume {} with {} gets an ext4 file system, mounted at {}",
            volume.name,
            show_size(volume.size_bytes),
            files.directory
        ));
    }
    shell.ui.say("new in the configuration:");
    shell.ui.data(&render(&diff(base, &wanted)));
    for warning in &warnings {
        shell.ui.say(&warning.render());
    }
    preview::say(shell, &wanted)?;
    Ok(wanted)
}

#[cfg(test)]
mod tests {
    use crate::test_bed::Bed;
    use crate::tests::fake_machine;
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
            let disk = DiskReport {
                bytes: 1 << 30,
                largest_volume_bytes: 1000 << 20,
                replica: None,
                untouched: None,
                lacks_data: false,
                was_left: false,
                released_by: None,
                content: None,
                target: None,
            };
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

    #[test]
    fn a_refusal_of_a_used_disk_advises_an_option_that_takes_it() {
        let mut bed = bed();
        bed.state.level = 4;
        bed.refuses = Some("/dev/sdb holds an ext4 file system".to_owned());
        let (code, _, words) = crm(&mut bed, &format!("{NFS} --yes"));
        assert!(code == 1 && words.contains("add --force"), "{words}");
        // The nodes of the bed do not follow the decision by themselves.
        bed.refuses = None;
        for node in ["alpha", "delta"] {
            bed.state.status.nodes.entry(node.to_owned()).or_default().session = 1;
        }
        let (_, _, words) = crm(&mut bed, &format!("{NFS} --yes --force"));
        assert_eq!(
            Vec::from_iter(&bed.state.replicas["nfs-data"].taken),
            ["alpha", "delta"],
            "{words}"
        );
    }
}
