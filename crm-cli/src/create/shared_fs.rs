//! The file system that `crm create shared-fs` makes: OCFS2 on a volume with several writers.

use super::recipe::{ClusterView, NewVolume, Recipe, free_name, new_volume, strings};
use super::{installed, nfs, places};
use crate::args::SharedFsArgs;
use crate::fail::Fail;
use crate::mount_points::free_directory;
use crate::shell::Shell;
use crm_core::cib::{Cib, Resource, Volume};
use crm_core::operation::Files;

const MKFS: &str = "/sbin/mkfs.ocfs2";
const VMSTORE_MIN: u64 = 2 << 30;
/// When a node is lost, requests wait for its fencing, and locks wait until o2cb has missed its
/// heartbeats. Each may take 90 s, and an operation that waits with them must not fail.
const PATIENT: &str =
    "op start timeout=240s op stop timeout=240s op monitor interval=20s timeout=240s";

/// Refuses if this node lacks a program, or if the new file system would hide files.
pub(super) fn check_machine(shell: &Shell<'_>, args: &SharedFsArgs) -> Result<(), Fail> {
    let (run, directory) = (shell.hooks.run_program, &args.directory);
    if run("test", &["-x", MKFS]).is_err() {
        let remedy = "on each node: apt install ocfs2-tools";
        return Err(Fail::with_remedy("the tools of OCFS2 are not installed here", remedy));
    }
    if let Err(error) = run("/sbin/modprobe", &["--dry-run", "ocfs2"]) {
        let remedy = "on each node, boot a kernel that has it, such as that of linux-image-amd64";
        return Err(Fail::with_remedy(format!("this kernel has no OCFS2 ({error})"), remedy));
    }
    installed::empty(shell, directory)?;
    args.export.as_ref().map_or(Ok(()), |_| installed::nfs(shell))
}

/// Lets all nodes of a volume write to it.
pub(super) fn fit_volume(volume: &mut Volume) {
    volume.options.0.insert("allow-two-primaries".to_owned(), "true".to_owned());
}

/// Returns the recipe.
pub(super) fn recipe(view: ClusterView<'_>, args: &SharedFsArgs) -> Result<Recipe, Fail> {
    let (cib, directory) = (view.cib, &args.directory);
    if !cib.fencing_enabled() {
        return Err(Fail::with_remedy(
            "a shared file system needs fencing: a lost node may hold locks and still write",
            "crm fence setup",
        ));
    }
    free_directory(cib, directory)?;
    let name = free_name(cib, args.common.name.as_deref(), "shared")?;
    let command = format!("crm create shared-fs {directory} {}", args.storage.size);
    let volume = volume(view, args, &name, &command)?;
    let mut usage = format!("{directory} is mounted on each node of the volume {}", volume.name);
    if let ([_], data) = (volume.replicas.as_slice(), &volume.name) {
        usage +=
            &format!("\nit has one replica; for more: crm volume add-replica {data} NODE:DISK");
    }
    if args.export.is_some() {
        usage += &format!("\non a client: mount -t nfs -o vers=3 {}:{directory} /mnt", view.me);
    }
    let statements = statements(cib, args, &name, &volume)?;
    Ok(Recipe { name, command, volume: Some(volume), statements, usage })
}

fn volume(
    view: ClusterView<'_>,
    args: &SharedFsArgs,
    name: &str,
    command: &str,
) -> Result<NewVolume, Fail> {
    // Other recipes want a second disk if there is a second node. This one may begin with one leg.
    let mut legs = view.cib.clone();
    if let [only] = args.storage.disks.as_slice() {
        legs.nodes.retain(|node| node.name == only.node);
    }
    let mut volume =
        new_volume(ClusterView { cib: &legs, ..view }, &args.storage, name, None, command)?;
    if args.usage.as_deref() == Some("vmstore") && view.size < VMSTORE_MIN {
        let why = "mkfs.ocfs2 makes the type vmstore only from 2GiB";
        return Err(Fail::with_remedy(why, "give a larger size, or leave out --type"));
    }
    // Each mount needs a slot with a journal. A replica that moves is on two nodes for a while.
    let slots = (places::nodes(&volume).len().max(2) + 1).to_string();
    let device = volume.device();
    let mut mkfs = vec![MKFS, "--quiet", "--block-size", "4096", "--node-slots", &slots];
    mkfs.extend(args.usage.iter().flat_map(|usage| ["-T", usage.as_str()]));
    mkfs.push(&device);
    // Over an earlier OCFS2, which --force allows, mkfs.ocfs2 would ask a question.
    let fill = vec![strings(&["/sbin/wipefs", "--all", "--quiet", &device]), strings(&mkfs)];
    volume.files = Some(Files { directory: String::new(), fill });
    Ok(volume)
}

fn statements(
    cib: &Cib,
    args: &SharedFsArgs,
    name: &str,
    volume: &NewVolume,
) -> Result<String, Fail> {
    let (directory, device, data) = (&args.directory, volume.device(), &volume.name);
    let nodes = places::nodes(volume);
    let (copies, mut text) = (nodes.len(), String::new());
    let stack = for_all(cib, ("o2cb", "ocf:crm:o2cb"), name, &mut text)?;
    text += &format!(
        "primitive {name}-disk ocf:crm:volume params volume={data} \
           op monitor interval=15s role=Master op monitor interval=16s role=Slave\n\
         ms {name}-disks {name}-disk \
           meta master-max={copies} clone-max={copies} interleave=true resource-stickiness=200\n\
         primitive {name}-files ocf:heartbeat:Filesystem \
           params device=\"{device}\" directory=\"{directory}\" fstype=ocfs2 options=noatime \
           {PATIENT}\n"
    );
    let mut members = format!("{name}-files");
    let mut last = String::new();
    if let Some(clients) = &args.export {
        if clients.contains(':') {
            let why = format!("an export cannot be limited to the IPv6 network {clients}");
            return Err(Fail::with_remedy(why, "use '*', and limit the access in the firewall"));
        }
        let fsid = nfs::free_fsid(cib);
        let server = for_all(cib, ("nfsserver", "ocf:heartbeat:nfsserver"), name, &mut text)?;
        text += &format!(
            "primitive {name}-export ocf:heartbeat:exportfs \
               params directory=\"{directory}\" clientspec=\"{clients}\" options=rw fsid={fsid} \
               {PATIENT}\n"
        );
        members += &format!(" {name}-export");
        // Clients wait for a server that is not there, but get errors from one without the export.
        last = format!("order {name}-before-nfs Optional: {name} {server}\n");
    }
    // The clone is ordered, because Linux 6.1 can crash when two nodes unmount OCFS2 at once.
    text += &format!(
        "group {name}-mount {members}\n\
         clone {name} {name}-mount meta clone-max={copies} interleave=true ordered=true \
           resource-stickiness=200 failure-timeout=10min\n\
         colocation {name}-with-disk inf: {name} {name}-disks:Master\n\
         order {name}-after-disk Mandatory: {name}-disks:promote {name}:start\n\
         colocation {name}-with-o2cb inf: {name} {stack}\n\
         order {name}-after-o2cb Mandatory: {stack} {name}\n{last}"
    );
    Ok(text)
}

/// Returns the clone of an agent that a node runs only once, so that all shared file systems have
/// it in common. Adds its statements to `text` if this is the first one.
fn for_all(
    cib: &Cib,
    (kind, agent): (&str, &str),
    name: &str,
    text: &mut String,
) -> Result<String, Fail> {
    let first = cib.primitives().into_iter().find(|p| p.agent.kind == kind);
    match first.map(|first| (first, cib.top_of(&first.id))) {
        Some((_, Some(Resource::Clone(clone)))) => Ok(clone.id.clone()),
        Some((first, _)) => Err(Fail::with_remedy(
            format!("a node runs only one {kind}, and `{}` is not on all nodes", first.id),
            if kind == "o2cb" { "make a clone of it" } else { "leave out --export" },
        )),
        None => {
            let id = free_name(cib, None, if name == kind { "common" } else { kind })?;
            *text += &format!(
                "primitive {id} {agent} \
                   op start timeout=90s op stop timeout=240s op monitor interval=10s timeout=240s\n\
                 clone {id}-clone {id} meta interleave=true failure-timeout=10min\n"
            );
            Ok(format!("{id}-clone"))
        }
    }
}
