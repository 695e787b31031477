//! The recipes for units, shares and containers, as their pages have them.

use crate::reader::Reader;
use crate::recipes::cluster;
use anyhow::{Result, ensure};
use crm_integration::machines::Machines;

const DISKS: &str = "--disk alpha:/dev/sdb --disk delta:/dev/sdb --yes";
/// Files take the place of further disks.
const MORE_DISKS: &str = "truncate -s 256M /root/sdc /root/sdd";

/// Checks that a command is refused with these words, and leaves the configuration as it was.
fn refused(machines: &Machines, command: &str, words: &str) -> Result<()> {
    let before = machines.run("alpha", "crm configure show")?;
    let said = machines.run("alpha", &format!("! {command} 2>&1"))?;
    ensure!(said.contains(words), "{command}: {said}");
    ensure!(machines.run("alpha", "crm configure show")? == before, "{command} has changed it");
    Ok(())
}

fn never_fenced(machines: &Machines) -> Result<()> {
    let asked = machines.control(&["switched"])?;
    ensure!(!asked.contains(": off ") && !asked.contains(": reboot "), "{asked}");
    Ok(())
}

#[test]
#[ignore = "cargo xtask machines"]
fn a_unit_finds_its_data_on_the_other_node() -> Result<()> {
    let machines = cluster(
        "unit",
        "sed -i 's/^bind .*/bind 192.168.7.200 127.0.0.1/' /etc/redis/redis.conf
        systemctl disable redis-server",
    )?;
    let create =
        format!("crm create service redis-server 64M --ip 192.168.7.200 --directory /data {DISKS}");
    let unit = "/lib/systemd/system/redis-server.service";
    machines.run("delta", &format!("mv {unit} /root; systemctl daemon-reload"))?;
    refused(&machines, &create, "the unit redis-server is missing on delta")?;
    machines
        .run("delta", &format!("mv /root/redis-server.service {unit}; systemctl daemon-reload"))?;
    let uid = machines.run("delta", "id -u redis; usermod -u 777 redis")?;
    refused(&machines, &create, "777 on delta")?;
    machines.run("delta", &format!("usermod -u {uid} redis"))?;

    machines.run("alpha", "echo old >/var/lib/redis/note")?;
    let yes = [("create service", "create service --yes")];
    Reader::open(&machines, "tasks/services.md", &yes)?.finish()?;
    machines.run("alpha", "redis-cli set key kept; redis-cli save")?;
    machines.healthy("alpha")?;
    machines.run("alpha", "! crm doctor | grep redis")?;
    machines.run("delta", "groupmod -g 778 redis")?;
    machines.run("alpha", "crm doctor | grep 'redis has the gid .* 778 on delta'")?;
    machines.control(&["off", "alpha"])?;
    machines.until("delta", "redis-cli get key | grep kept; grep old /var/lib/redis/note")?;
    machines.run("client", "nc -z service 6379").map(drop)
}

#[test]
#[ignore = "cargo xtask machines"]
fn shares_come_move_and_go() -> Result<()> {
    let machines = cluster("shares", MORE_DISKS)?;
    let instead = [
        ("/dev/sdc", "/root/sdc"),
        ("/dev/sdd", "/root/sdd"),
        ("create smb", "create smb --yes"),
        ("smbpasswd -c", "yes word | smbpasswd -s -c"),
        ("-U backup-job", "-U backup-job%word"),
    ];
    let mut page = Reader::open(&machines, "tasks/shares.md", &instead)?;
    let url =
        |last: u8, path: &str| format!("'nfs://192.168.7.{last}{path}?version=4&nfsport=2050'");
    let (first, second) = (url(200, "/srv/file"), url(201, "/backup/file"));
    let read =
        |url: &str| machines.until("client", &format!("timeout 20 nfs-cat {url} | grep alpha"));
    let server = |node: &str| machines.run(node, "pidof ganesha.nfsd");
    page.next()?;
    let before = server("alpha")?;
    page.next()?;
    ensure!(server("alpha")? == before, "the new share has restarted the server");
    machines.run("alpha", "hostname | tee /srv/file /backup/file; sync /srv /backup")?;
    read(&second)?;
    machines.run("client", "! nc -z service 2049")?;
    machines
        .run("client", "! nfs-ls 'nfs://service/srv?version=3&nfsport=2050&mountport=20048'")?;
    machines.healthy("alpha")?;
    page.next()?;
    machines.healthy("alpha")?;
    machines.run("delta", "mountpoint /backup")?;
    machines.control(&["off", "delta"])?;
    machines.until("alpha", "ip address | grep 192.168.7.201")?;
    [&first, &second].into_iter().try_for_each(|url| read(url).map(drop))?;
    machines.control(&["on", "delta"])?;
    machines.healthy("alpha")?;
    refused(&machines, "crm delete nfs --force", "first: crm delete backup")?;
    let before = server("alpha")?;
    page.next()?;
    ensure!(server("alpha")? == before, "the deletion has restarted the server");
    machines.run("alpha", "! crm configure show | grep backup")?;
    read(&first)?;

    page.finish()?;
    let smb =
        |command: &str| format!("smbclient -U backup-job%word //192.168.7.205/smb -c '{command}'");
    machines.run("client", &smb("put /etc/hostname file"))?;
    machines.run("client", &format!("! {}", smb("ls").replace("%word", "%wrong")))?;
    machines.healthy("alpha")?;
    machines.run("alpha", "crm resource move smb delta")?;
    machines.run("client", &smb("put /etc/hostname second"))?;
    machines.control(&["off", "delta"])?;
    let both = format!("{} | grep -c ^client | grep 2", smb("get file -; get second -"));
    machines.until("client", &both).map(drop)
}

/// The init of the container, as the node sees it.
const INIT: &str =
    "pgrep -x systemd -P $(systemctl show -P MainPID crm-container-nfs1 | grep -vx 0)";

/// A service that does not end keeps the container from shutting down.
const STUCK: &str = "-p TimeoutStopSec=infinity -p KillSignal=SIGCONT sleep 1000";

/// Waits until the container of the page serves its file from this node.
fn serves(machines: &Machines, node: &str) -> Result<String> {
    let init = machines.until(node, INIT)?;
    machines
        .until("client", "timeout 20 nfs-cat 'nfs://service/data/file?version=4' | grep kept")?;
    Ok(init)
}

fn container_with_nfs(test: &str, options: &str) -> Result<Machines> {
    let machines = cluster(test, "bash /lab/bridge.sh")?;
    machines.run("alpha", "mkdir -p /root/bare/sbin; ln -s /bin/sh /root/bare/sbin/init")?;
    machines.run(
        "alpha",
        "cd /root; tar czf bare.tgz -C bare .; tar cf debian.tar -C /opt/container .",
    )?;
    for root in ["/root/bare", "/root/bare.tgz"] {
        let create = format!("crm create container 64M --root {root} {DISKS}");
        refused(&machines, &create, "has no program /sbin/init")?;
    }
    let create = format!("--yes {options}");
    let instead = [("128M", "400M"), ("--root /opt/container", &create)];
    let mut page = Reader::open(&machines, "tasks/containers.md", &instead)?;
    page.up_to("resource move")?;
    machines
        .run("alpha", "cd /var/lib/crm-containers/nfs1/root/data; echo kept >file; sync -f .")?;
    serves(&machines, "alpha")?;
    machines.healthy("alpha")?;
    // This process has a copy of the mount, which would keep the volume on alpha.
    machines.run("alpha", "systemd-run -p Type=exec --unit copy unshare --mount sleep 1000")?;
    page.finish()?;
    machines.run("alpha", "systemctl is-active copy; ! ip netns | grep .")?;
    let init = serves(&machines, "delta")?;

    let other = |init: &str| machines.until("delta", &format!("{INIT} | grep -vx {init}"));
    machines.run("delta", &format!("nsenter -t {init} -a systemctl reboot || true"))?;
    other(&init)?;
    let init = serves(&machines, "delta")?;
    machines.run("delta", "! crm status | grep -i failed")?;
    machines.run(
        "delta",
        "echo 1 >/sys/fs/cgroup/system.slice/crm-container-nfs1.service/cgroup.freeze",
    )?;
    other(&init)?;
    machines.run("delta", "crm status | grep 'container is frozen'; crm resource cleanup")?;
    serves(&machines, "delta")?;
    never_fenced(&machines)?;
    Ok(machines)
}

#[test]
#[ignore = "cargo xtask machines"]
fn lxc_lets_go_of_its_volume_and_does_not_move_back() -> Result<()> {
    let machines = container_with_nfs("lxc", "--root /opt/container --run-on alpha:2,delta:1")?;
    machines.run("delta", "crm configure set nfs1-guest.stop.timeout 20s")?;
    machines.run("delta", &format!("lxc-attach nfs1 -- systemd-run {STUCK}"))?;
    machines.run("delta", "crm resource move nfs1 alpha")?;
    serves(&machines, "alpha")?;
    never_fenced(&machines)?;
    machines.healthy("alpha")?;
    machines.control(&["off", "alpha"])?;
    let init = serves(&machines, "delta")?;
    machines.control(&["on", "alpha"])?;
    machines.healthy("alpha")?;
    machines.run("alpha", "crm_resource --wait")?;
    ensure!(machines.run("delta", INIT)? == init, "it has moved back");
    Ok(())
}

#[test]
#[ignore = "cargo xtask machines"]
fn nspawn_lets_go_of_its_volume_and_moves_back() -> Result<()> {
    let machines = container_with_nfs("nspawn", "--root debian.tar --engine nspawn")?;
    // It loses its disk, which is one failure. Its shutdown does not end. With nothing left to
    // write, its file system does not notice the loss at once.
    let init = machines.run("delta", INIT)?;
    machines.run("delta", &format!("nsenter -t {init} -a systemd-run {STUCK}"))?;
    let root = "/var/lib/crm-containers/nfs1/root";
    machines.run("delta", &format!("sync -f {root}; systemctl kill -s KILL crm-blockd"))?;
    machines.run("delta", &format!("timeout 60 tail --pid {init} -f /dev/null"))?;
    machines.until("delta", "crm resource move nfs1 delta")?;
    serves(&machines, "delta")?;
    machines.run("delta", "machinectl shell nfs1 /bin/cat /data/file | grep kept")?;
    machines.run("alpha", "crm delete nfs1 --force --wipe")?;
    let options = "--engine nspawn --run-on alpha:2,delta --failback";
    machines.run(
        "alpha",
        &format!("crm create container 400M --name nfs1 --root /opt/container {options} {DISKS}"),
    )?;
    machines.healthy("alpha")?;
    // A shutdown of the node moves the container away first.
    machines.run("alpha", &format!("{INIT}; systemctl --no-block poweroff"))?;
    machines.control(&["await-off", "alpha"])?;
    machines.until("delta", INIT)?;
    never_fenced(&machines)?;
    for action in ["off", "on"] {
        machines.control(&[action, "alpha"])?;
    }
    machines.until("alpha", INIT).map(drop)
}

#[test]
#[ignore = "cargo xtask machines"]
fn a_container_on_three_nodes_is_moved_through_the_web_and_stays_after_a_power_cut() -> Result<()> {
    let machines = Machines::boot("nfs-container", &["alpha", "delta", "gamma", "client"])?;
    for node in ["alpha", "delta", "gamma"] {
        machines.run(node, "bash /lab/bridge.sh")?;
    }
    machines.form(&["delta", "gamma"])?;
    Reader::open(&machines, "setups/nfs-container.md", &[("128M", "400M --yes")])?.finish()?;
    machines
        .run("alpha", "cd /var/lib/crm-containers/nfs1/root/data; echo kept >file; sync -f .")?;
    serves(&machines, "alpha")?;
    machines.healthy("alpha")?;
    machines.run("alpha", "crm configure show nfs1-guest | grep 'max-restart=1 max-relocate=2'")?;
    let link = machines.run("alpha", "crm web login | grep -o 'http://[^ ]*'")?;
    let judge = concat!(env!("CARGO_MANIFEST_DIR"), "/../judges/web_move.py");
    machines.control(&[
        "beside",
        "alpha",
        "/usr/bin/python3",
        "-B",
        judge,
        &link,
        "nfs1",
        "delta",
    ])?;
    serves(&machines, "delta")?;
    machines.healthy("alpha")?;
    machines.run("alpha", "crm resource move nfs1 alpha")?;
    machines.healthy("alpha")?;
    machines.control(&["off", "alpha"])?;
    let init = serves(&machines, "delta")?;
    machines.control(&["on", "alpha"])?;
    machines.healthy("alpha")?;
    machines.run("alpha", "crm_resource --wait")?;
    ensure!(machines.run("delta", INIT)? == init, "it has moved back");
    Ok(())
}
