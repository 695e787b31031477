//! The configurations that the recipes make: their text, and that nothing is wrong with them.

use super::recipe::{self, ClusterView, Recipe};
use crate::args::{Cmd, CreateCmd, PromptLine, VolumeSize};
use crate::fail::Fail;
use crate::networks;
use crate::tests::fake_machine;
use clap::Parser;
use crm_core::check::{Diagnostic, Spans, validate};
use crm_core::cib::{Cib, Resource};
use crm_core::diff::{diff, render};
use crm_core::lint::{Finding, lint};
use crm_core::text::{Session, read, show_object};

const NFS: &str = "create nfs /srv 200G --ip 192.168.7.200";
const ISCSI: &str = "create iscsi 9G --ip 192.168.7.200";
const SHARED: &str = "create shared-fs /vol/a 9G";
const DISKS: &str = "--disk delta:/dev/sdc --disk alpha:/dev/sdb";

/// Returns a configuration in which nothing is wrong.
fn cluster(more: &str) -> Cib {
    let text = format!("node 1: alpha\nnode 2: delta\nprimitive power stonith:fence_x\n{more}");
    let mut session = Session::new(Cib::default(), 0);
    read("cluster", &text, &mut session).unwrap();
    session.cib().clone()
}

/// Returns the service that a command line makes on alpha, and the resulting configuration.
fn made(base: &Cib, line: &str) -> Result<(Recipe, Cib), Fail> {
    let Ok(parsed) = PromptLine::try_parse_from(line.split(' ')) else {
        panic!("the line is not valid: {line}")
    };
    let Cmd::Create(command) = parsed.command else { panic!("another command: {line}") };
    let ip = networks::parse("192.168.7.200/24").unwrap();
    let size = match command.storage().map(|storage| storage.size) {
        Some(VolumeSize::Bytes(bytes)) => bytes,
        Some(VolumeSize::Max) | None => 0,
    };
    let view = ClusterView {
        size,
        cib: base,
        me: "alpha",
        unused: &["/dev/sdb".to_owned()],
        unique: 7,
        placed: &[],
        clients: &[],
    };
    let recipe = match &command {
        CreateCmd::Nfs(args) => super::nfs::share(view, args, ip)?,
        CreateCmd::Smb(_) | CreateCmd::Service(_) | CreateCmd::Container(_) => {
            panic!("`services_test` has this recipe: {line}")
        }
        CreateCmd::SharedFs(args) => super::shared_fs::recipe(view, args)?,
        CreateCmd::Vip(args) => recipe::vip(view, args, ip)?,
        CreateCmd::Haproxy(args) => recipe::haproxy(view, args, ip)?,
        CreateCmd::Postgres(args) => recipe::postgres(view, args, ip, 15)?,
        CreateCmd::Iscsi(args) => recipe::iscsi(view, args, ip)?,
        CreateCmd::Vm(args) => super::guest::recipe(view, args, 2 << 30, !args.no_live_migration)?,
    };
    let mut cib = crm_operations::job::with_service(
        base,
        &recipe.service(base, crm_core::cib::Ports::Shared)?,
    )?;
    if matches!(command, CreateCmd::SharedFs(_)) {
        cib.volumes.iter_mut().for_each(super::shared_fs::fit_volume);
    } else if recipe
        .volume
        .iter()
        .flat_map(|volume| &volume.files)
        .any(|files| files.directory.is_empty())
    {
        cib.volumes.iter_mut().for_each(super::guest::fit_disk);
    }
    cib.volumes.iter_mut().for_each(|volume| (volume.port, volume.day0) = (0, 0));
    Ok((recipe, cib))
}

/// Returns the refusal of a command line.
fn refused(base: &Cib, line: &str) -> String {
    made(base, line).unwrap_err().words()
}

#[test]
fn a_share_is_a_volume_with_a_group_on_its_primary() {
    let base = cluster("");
    let (_, cib) = made(&base, &format!("{NFS} {DISKS}")).unwrap();
    let wanted = "\
+ volume nfs-data size=200GiB device=\"/dev/crm/by-name/nfs-data\" replica=\"alpha:/dev/sdb\" replica=\"delta:/dev/sdc\"
+ primitive nfs-disk ocf:linbit:drbd params drbd_resource=nfs-data op monitor interval=15s role=Master op monitor interval=16s role=Slave
+ primitive nfs-export exportfs params directory=\"/srv\" clientspec=\"192.168.7.0/24\" options=rw fsid=1 op monitor interval=10s
+ primitive nfs-files Filesystem params device=\"/dev/crm/by-name/nfs-data\" directory=\"/srv\" fstype=ext4 op start timeout=60s interval=0 op stop timeout=60s interval=0 op monitor interval=20s timeout=40s
+ primitive nfs-ip IPaddr2 params ip=192.168.7.200 cidr_netmask=24 op monitor interval=10s
+ primitive nfs-server nfsserver params nfs_shared_infodir=\"/srv/.nfs\" nfs_ip=192.168.7.200 op start timeout=60s interval=0 op stop timeout=60s interval=0 op monitor interval=10s
+ group nfs nfs-files nfs-server nfs-export nfs-ip meta resource-stickiness=200 migration-threshold=3 failure-timeout=10min
+ ms nfs-disks nfs-disk meta master-max=1 clone-max=2 notify=true resource-stickiness=200
+ order nfs-after-disk Mandatory: nfs-disks:promote nfs:start
+ colocation nfs-with-disk inf: nfs nfs-disks:Master
";
    assert_eq!(render(&diff(&base, &cib)), wanted);
}

#[test]
fn every_recipe_passes_verify_and_lint() {
    let base = cluster("");
    let (vip, postgres) = ("create vip 192.168.7.200", "create postgres 50G --ip 192.168.7.200");
    let haproxy = "create haproxy 192.168.7.200".to_owned();
    let lines = [
        format!("{NFS} {DISKS}"),
        vip.to_owned(),
        haproxy,
        format!("{SHARED} {DISKS}"),
        format!("{SHARED} --export * --disk alpha:/dev/sdb"),
        format!("{postgres} {DISKS}"),
        format!("{ISCSI} {DISKS}"),
        format!("create vm 9G --image a.qcow2 {DISKS}"),
        format!("create vm 9G --image a.qcow2 --no-live-migration {DISKS}"),
    ];
    for line in lines {
        let (_, cib) = made(&base, &line).unwrap();
        let agents = fake_machine::agents();
        assert_eq!(validate(&cib, &Spans::new(), agents.as_ref()), Vec::<Diagnostic>::new());
        assert_eq!(lint(&cib), Vec::<Finding>::new(), "{line}");
        assert_eq!(cib.unfenced_storage(), None, "{line}");
    }
}

#[test]
fn a_database_lets_the_clients_in_and_uses_the_installed_version() {
    let base = cluster("");
    let line = format!("create postgres 50G --ip 192.168.7.200 --clients 10.1.0.0/16 {DISKS}");
    let (recipe, cib) = made(&base, &line).unwrap();
    let wanted = "\
primitive postgres-server pgsql \\
\tparams pgctl=\"/usr/lib/postgresql/15/bin/pg_ctl\" psql=\"/usr/lib/postgresql/15/bin/psql\" pgdata=\"/srv/postgres/data\" socketdir=\"/var/run/postgresql\" \\
\top start timeout=300s interval=0 \\
\top stop timeout=120s interval=0 \\
\top monitor interval=10s timeout=30s";
    assert_eq!(show_object(&cib, "postgres-server").as_deref(), Some(wanted));
    let fill = recipe.volume.unwrap().files.unwrap().fill;
    let access = fill.last().unwrap();
    assert!(
        access.contains(&"$ a host all all 10.1.0.0/16 scram-sha-256".to_owned()),
        "{access:?}"
    );
}

#[test]
fn a_node_without_a_disk_needs_no_location() {
    let base = cluster("node 3: gamma\n");
    let (_, cib) = made(&base, &format!("{NFS} {DISKS}")).unwrap();
    assert_eq!(
        (show_object(&cib, "nfs-not-on-gamma"), cib.instances("nfs-disks")),
        (None, Some(2))
    );
    assert_eq!(lint(&cib), Vec::<Finding>::new());
}

#[test]
fn missing_disks_are_listed_with_the_whole_command() {
    let base = cluster("");
    let wanted = "\
crm: no disk is given for alpha and delta
  do this: crm create nfs /srv 200GiB --ip 192.168.7.200/24 --disk alpha:/dev/sdb --disk delta:DISK  \
(DISK: a disk, partition or logical volume of at least 200GiB; unused on alpha: /dev/sdb)";
    assert_eq!(refused(&base, NFS), wanted);
    let one = refused(&base, &format!("{NFS} --disk delta:/dev/sdc"));
    assert!(one.contains("for alpha\n") && one.contains("--disk delta:/dev/sdc  ("), "{one}");
    let three = cluster("node 3: gamma\n");
    let elsewhere = format!("{NFS} --disk delta:/dev/sdc --disk gamma:/dev/sdc");
    assert!(refused(&three, &elsewhere).contains("run the command on delta or gamma"));
    assert!(refused(&base, &format!("{NFS} --disk dleta:/dev/sdc")).contains("`delta`?"));
}

#[test]
fn names_and_servers_that_exist_are_not_used_twice() {
    let base = cluster("");
    let (_, cib) = made(&base, &format!("{NFS} {DISKS}")).unwrap();
    assert!(refused(&cib, &format!("{NFS} {DISKS}")).contains("`nfs-files` mounts /srv"));
    let by_hand = cluster("primitive own nfsserver");
    assert!(refused(&by_hand, &format!("{NFS} {DISKS}")).contains("not in a group on a volume"));
    let (_, cib) = made(&cib, "create vip 192.168.7.200").unwrap();
    let (second, _) = made(&cib, "create vip 192.168.7.200").unwrap();
    assert_eq!(second.name, "vip2");
    let taken = refused(&cib, "create vip 192.168.7.200 --name nfs");
    assert!(taken.contains("choose another --name"), "{taken}");
}

#[test]
fn each_iscsi_disk_has_a_target_number_of_its_own_and_no_file_system() {
    let (_, cib) = made(&cluster(""), &format!("{ISCSI} {DISKS}")).unwrap();
    let (_, cib) =
        made(&cib, &format!("{ISCSI} --disk alpha:/dev/sdd --disk delta:/dev/sdd")).unwrap();
    let numbers: Vec<&str> = cib.primitives().iter().filter_map(|p| p.params.get("tid")).collect();
    assert_eq!(numbers, ["101", "102"]);
    assert!(cib.primitives().iter().all(|p| p.agent.kind != "Filesystem"));
}

#[test]
fn shared_file_systems_have_o2cb_and_the_nfs_server_in_common_until_the_last_is_deleted() {
    let base = cluster("");
    let (_, one) = made(&base, &format!("{SHARED} --export * {DISKS}")).unwrap();
    let second = "create shared-fs /vol/b 9G --export * --type mail --disk alpha:/dev/sdd";
    let (recipe, two) = made(&one, second).unwrap();
    let count = |kind: &str| two.primitives().iter().filter(|p| p.agent.kind == kind).count();
    assert_eq!(["o2cb", "nfsserver", "exportfs"].map(count), [1, 1, 2]);
    let ids: Vec<&str> = two.primitives().iter().filter_map(|p| p.params.get("fsid")).collect();
    assert_eq!(ids, ["1", "2"]);
    assert_eq!(two.instances("shared2-disks"), Some(1));
    let mkfs = recipe.volume.unwrap().files.unwrap().fill.concat().join(" ");
    assert!(mkfs.ends_with("--node-slots 3 -T mail /dev/crm/by-name/shared2-data"), "{mkfs}");
    let deleted = |cib, name| crm_operations::job::parts(cib, name).unwrap().rest;
    assert_eq!(render(&diff(&one, &deleted(&two, "shared2"))), "");
    assert_eq!(render(&diff(&base, &deleted(&one, "shared"))), "");
}

/// Linux 6.1 can crash when two nodes unmount OCFS2 at once.
#[test]
fn the_nodes_unmount_a_shared_file_system_one_after_the_other() {
    let (_, cib) = made(&cluster(""), &format!("{SHARED} {DISKS}")).unwrap();
    let Some(Resource::Clone(mounts)) = cib.top_of("shared-files") else { panic!("no clone") };
    assert_eq!(mounts.meta.flag("ordered"), Some(true));
}

#[test]
fn a_shared_file_system_needs_fencing_its_directory_and_the_nfs_server_of_each_node() {
    let line = format!("{SHARED} --export * {DISKS}");
    assert!(refused(&cluster("property stonith-enabled=false"), &line).contains("needs fencing"));
    let (_, share) = made(&cluster(""), &format!("{NFS} {DISKS}")).unwrap();
    assert!(refused(&share, &line).contains("leave out --export"));
    assert!(refused(&share, &line.replace("/vol/a", "/srv")).contains("`nfs-files` mounts"));
    assert!(refused(&cluster(""), &line.replace('*', "fd00::/64")).contains("IPv6"));
    assert!(refused(&cluster(""), &line.replace("9G", "1G --type vmstore")).contains("2GiB"));
    let (_, shared) = made(&cluster(""), &line).unwrap();
    assert!(refused(&shared, &format!("{NFS} {DISKS}")).contains("runs on each node"));
}
