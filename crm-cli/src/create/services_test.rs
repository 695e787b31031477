//! The recipes for units, SMB, containers and further NFS shares, against a fake cluster.

use crate::test_bed::Bed;
use crate::tests::fake_machine;
use crm_core::cib::Role;
use crm_core::lint::lint;
use crm_core::text::show_object;
use crm_operations::job::parts;
use crm_proto::peer::Account;
use std::collections::BTreeSet;
use std::io::Error;

const SDB: &str = "--disk alpha:/dev/sdb --disk delta:/dev/sdb --yes";
const SDC: &str = "--disk alpha:/dev/sdc --disk delta:/dev/sdc --yes";
const NFS: &str = "create nfs /srv 1G --ip 192.168.7.200";
const MORE: &str = "create nfs /more 1G --ip 192.168.7.201";
const WIKI: &str = "create service wiki.service 1G --ip 192.168.7.200 --directory /var/lib/wiki";
const SMB: &str = "create smb /files 1G --ip 192.168.7.200";
const BOX: &str = "create container 1G --name box --root /debian.tar";

fn machine(program: &str, args: &[&str]) -> std::io::Result<String> {
    let init = "-rwxr-xr-x 0/0 3000000 2024-01-01 10:00 ./sbin/init\n";
    Ok(match (program, args) {
        ("test", ["-d", "/debian.tar" | "/bare.tar" | "/nowhere"] | ["-e", "/etc/krb5.keytab"]) => {
            return Err(Error::other("no"));
        }
        ("tar", [.., "/debian.tar"]) => init,
        ("tar", [.., "/bare.tar"]) => "lrwxrwxrwx 0/0 0 2024-01-01 10:00 ./sbin/init -> /bin/sh\n",
        ("systemctl", ["is-enabled", "wiki"]) => "static\n",
        ("systemctl", ["is-enabled", "nginx"]) => "enabled\n",
        ("systemctl", [_, "--property=User,Group", _, "wiki"]) => "User=wiki\nGroup=\n",
        _ => return fake_machine::run(program, args),
    }
    .to_owned())
}

fn bed() -> Bed {
    let mut bed = Bed::new();
    (bed.agents, bed.programs) = (fake_machine::agents, machine);
    assert_eq!(bed.crm(&["configure", "property", "stonith-enabled=false"]).0, 0);
    bed
}

/// Runs a command whose resources start, and returns its output.
fn create(bed: &mut Bed, line: &str, name: &str) -> String {
    for part in ["files", "server", "export", "ip", "guest"] {
        bed.runs("alpha", &format!("{name}-{part}"), Role::Started);
    }
    let (code, out, words) = bed.crm(&Vec::from_iter(line.split(' ')));
    assert_eq!(code, 0, "{line}: {words}");
    out
}

/// Checks that a command is refused with these words, and changes nothing.
fn refused(bed: &mut Bed, line: &str, part: &str) {
    let before = bed.state.clone();
    let (code, _, words) = bed.crm(&Vec::from_iter(line.split(' ')));
    assert!(code != 0 && words.contains(part), "{line}: {words}");
    assert_eq!(bed.state, before, "{line}");
}

/// Returns the codes of the findings of lint, except the one about fencing.
fn findings(bed: &Bed) -> Vec<String> {
    lint(&bed.state.cib).into_iter().map(|f| f.code).filter(|code| code != "LINT003").collect()
}

fn lacks(bed: &mut Bed, agent: &str) {
    let delta = ("delta".to_owned(), BTreeSet::from([agent.to_owned()]));
    bed.missing_agents = Some([("alpha".to_owned(), BTreeSet::new()), delta].into());
}

#[test]
fn a_server_starts_after_its_files_and_its_address() {
    for (line, name) in [(WIKI, "wiki"), (SMB, "smb")] {
        let mut bed = bed();
        let out = create(&mut bed, &format!("{line} {SDB}"), name);
        assert!(
            out.contains(&format!("group {name} {name}-files {name}-ip {name}-server")),
            "{out}"
        );
        assert_eq!(findings(&bed), [""; 0]);
    }
}

#[test]
fn a_node_that_could_not_run_the_service_is_named_before_anything_changes() {
    for (line, agent, part) in [
        (WIKI, "systemd:wiki", "the unit wiki is missing on delta"),
        (SMB, "systemd:smbd", "on delta: apt install samba"),
        (BOX, "systemd:lxc", "on delta: apt install lxc"),
        (BOX, "ocf:crm:container", "on delta: install this version"),
    ] {
        let mut bed = bed();
        lacks(&mut bed, agent);
        refused(&mut bed, &format!("{line} {SDB}"), part);
    }
    let mut bed = bed();
    lacks(&mut bed, "systemd:lxc");
    create(&mut bed, &format!("{BOX} --run-on alpha {SDB}"), "box");
}

#[test]
fn the_user_of_a_unit_needs_the_same_numbers_on_all_nodes() {
    for (uid, part) in
        [(Some(901), "wiki has the uid 900 on alpha, 901 on"), (None, "delta has no")]
    {
        let mut bed = bed();
        for (node, uid) in [("alpha", Some(900)), ("delta", uid)] {
            let account = Account { uid, gid: None };
            bed.accounts.insert(node.to_owned(), [("wiki".to_owned(), account)].into());
        }
        refused(&mut bed, &format!("{WIKI} {SDB}"), part);
    }
}

#[test]
fn a_unit_or_a_directory_is_not_used_twice() {
    let mut bed = bed();
    create(&mut bed, &format!("{WIKI} {SDB}"), "wiki");
    let again = format!("{} {SDC}", WIKI.replace("7.200", "7.201"));
    refused(&mut bed, &again, "`wiki-server` runs wiki already");
    refused(&mut bed, &again.replace("wiki.service", "nginx"), "disable --now nginx");
    let other = again.replace("wiki.service", "other");
    refused(&mut bed, &other.replace("lib/wiki", "lib/wiki/in"), "overlaps");
    refused(&mut bed, &other.replace("lib/wiki", "lib"), "overlaps");
    refused(&mut bed, &format!("{other} --from /nowhere"), "/nowhere is no directory");
}

#[test]
fn the_first_share_does_not_cover_the_files_of_another_service() {
    let mut bed = bed();
    let wiki = WIKI.replace("7.200", "7.201").replace("/var/lib/wiki", "/srv/wiki");
    create(&mut bed, &format!("{wiki} {SDC}"), "wiki");
    refused(&mut bed, &format!("{NFS} {SDB}"), "overlaps with /srv");
}

#[test]
fn the_options_of_nfs_reach_the_server_and_the_client() {
    let mut bed = bed();
    refused(&mut bed, &format!("{NFS} {SDB} --sec krb5p"), "Kerberos needs /etc/krb5.keytab");
    bed.programs = fake_machine::run;
    let options = "--port 2050 --versions 3,4.1 --threads 64 --manage-gids --sec krb5p,sys";
    let out = create(&mut bed, &format!("{NFS} {SDB} {options} --export-options rw,async"), "nfs");
    for part in [
        "ocf:crm:nfsserver",
        "port=2050 versions=\"3,4.1\" threads=64 manage_gids=true",
        "options=\"rw,async,sec=krb5p:sys\"",
        "mount -t nfs -o vers=4.1,port=2050,sec=krb5p 192.168.7.200:/srv",
    ] {
        assert!(out.contains(part), "{part}: {out}");
    }
    assert_eq!(findings(&bed), ["LINT023"]);
    refused(&mut bed, &format!("{MORE} {SDC} --threads 8"), "does not have threads=8");
    let out = create(&mut bed, &format!("{MORE} {SDC} --threads 64"), "nfs2");
    assert!(out.contains("-o vers=4.1,port=2050 192.168.7.201:/more"), "{out}");
}

#[test]
fn a_further_share_uses_the_server_of_the_first_and_can_be_deleted_alone() {
    let mut bed = bed();
    create(&mut bed, &format!("{NFS} {SDB}"), "nfs");
    let first = std::sync::Arc::clone(&bed.state.cib);
    refused(&mut bed, &format!("{} {SDC}", MORE.replace("/more", "/srv/more")), "overlaps");
    let out = create(&mut bed, &format!("{MORE} {SDC}"), "nfs2");
    assert!(out.contains("fsid=2") && !out.contains("nfsserver"), "{out}");
    assert_eq!(findings(&bed), [""; 0]);
    assert_eq!(parts(&bed.state.cib, "nfs2").unwrap().rest, *first);
    refused(&mut bed, "delete nfs --force", "first: crm delete nfs2");
}

#[test]
fn a_further_share_is_made_where_the_server_runs() {
    let mut bed = bed();
    create(&mut bed, &format!("{NFS} {SDB}"), "nfs");
    bed.runs("alpha", "nfs-server", Role::Stopped);
    refused(&mut bed, &format!("{MORE} {SDC}"), "which does not run");
    bed.runs("delta", "nfs-server", Role::Started);
    refused(&mut bed, &format!("{MORE} {SDC}"), "run the command on delta");
}

#[test]
fn a_container_that_cannot_work_is_refused() {
    let mut bed = bed();
    for (line, part) in [
        (BOX.replace("debian", "bare"), "/bare.tar has no program /sbin/init"),
        (BOX.replace("1G", "2M"), "has 3MiB of files"),
        (BOX.replace("box", "a_b"), "cannot be the host name"),
        (format!("{BOX} --engine nspawn"), "has no /etc/os-release"),
        (format!("{BOX} --ip 192.168.7.200"), "--bridge"),
        (format!("{BOX} --bridge br0 --ip 192.168.7.200 --gateway 10.0.0.1"), "not a neighbour"),
        (format!("{BOX} --run-on alpha,dleta"), "`delta`?"),
        (format!("{BOX} --run-on alpha,alpha:2"), "twice"),
        (format!("{BOX} --run-on delta"), "run the command on delta"),
        (format!("{BOX} --run-on alpha,delta --failback"), "the same priority"),
    ] {
        refused(&mut bed, &format!("{line} {SDB}"), part);
    }
}

#[test]
fn only_failback_makes_a_priority_outweigh_the_stickiness() {
    for (options, id, rule, found) in [
        ("alpha", "box-not-on-delta", "-inf: delta", ""),
        ("alpha:1,delta:900", "box-on-delta", " 5: delta", ""),
        ("alpha:2,delta --failback", "box-on-alpha", " 1000: alpha", "LINT002"),
    ] {
        let mut bed = bed();
        create(&mut bed, &format!("{BOX} {SDB} --run-on {options}"), "box");
        let shown = show_object(&bed.state.cib, id).unwrap();
        assert!(shown.contains("role=") && shown.ends_with(rule), "{shown}");
        assert_eq!(findings(&bed).concat(), found);
    }
}
