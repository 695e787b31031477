//! Follows pages of the manual: their commands run as they are written there.

use anyhow::{Context, Result, ensure};
use crm_integration::{Stage, TWO, manual};
use crm_lab::{Lab, cluster, disk, node, wait};
use std::time::Duration;

const BACKUP: &str = include_str!("../../../docs/tasks/back-up-and-restore.md");
const BY_HAND: &str = include_str!("../../../docs/tasks/by-hand.md");
const NETWORK: &str = include_str!("../../../docs/tasks/replication-link.md");
const README: &str = include_str!("../../../README.md");
const START: &str = include_str!("../../../docs/start.md");
const NODES: [&str; 2] = ["alpha", "delta"];
const SOON: Duration = Duration::from_secs(60);
/// Size of the disks. The volume is smaller, because its metadata is on the same disk.
const DISK_BYTES: u64 = 64 << 20;

/// A cluster with the service `share` of `docs/tasks/by-hand.md`.
struct Share {
    stage: Stage,
}

impl Share {
    fn new(name: &str) -> Result<Option<Self>> {
        let Some(stage) = Stage::bare(name, TWO)? else { return Ok(None) };
        let share = Self { stage };
        share.fit_disks()?;
        cluster::form(share.lab(), &share.lab().nodes()?)?;
        let all = manual::commands(BY_HAND, "## The commands")?;
        let service = all.iter().skip_while(|t| !t.command.starts_with("crm volume create"));
        for typed in service.take_while(|t| t.command != "crm status") {
            share.enter(&typed.node, &typed.command.replace(" 10G ", " 48M "))?;
        }
        Ok(Some(share))
    }

    const fn lab(&self) -> &Lab {
        &self.stage.lab
    }

    /// Gives both nodes a blank disk and switches them on.
    fn fit_disks(&self) -> Result<()> {
        for name in NODES {
            node::kill(self.lab(), name)?;
            disk::fit(self.lab(), name, "r0", DISK_BYTES)?;
            node::start(self.lab(), name)?;
        }
        Ok(())
    }

    /// Runs a command in the home directory of root.
    fn enter(&self, name: &str, typed: &str) -> Result<String> {
        node::exec(self.lab(), name, &["sh", "-c", &format!("cd /root && {typed}")])
            .with_context(|| format!("{name}# {typed}"))
    }

    /// Returns the node that has the file system mounted.
    fn place(&self) -> Result<&'static str> {
        wait::until("the share to run", SOON, || {
            for name in NODES {
                let mounts = node::exec(self.lab(), name, &["cat", "/proc/mounts"])?;
                let address = node::exec(self.lab(), name, &["ip", "-o", "addr", "show"])?;
                if mounts.contains(" /srv ext4 ") && address.contains("192.168.7.200/") {
                    return Ok(Some(name));
                }
            }
            Ok(None)
        })
    }

    /// Returns the node on which `crm status` shows the volume as promoted.
    fn primary(&self) -> Result<String> {
        wait::until("the volume to be promoted", SOON, || {
            let shown = self.enter("alpha", "crm status")?;
            let (_, rest) = shown.split_once(" Promoted: [ ").unwrap_or_default();
            Ok(rest.split_once(' ').map(|(node, _)| node.to_owned()))
        })
    }

    fn in_sync(&self) -> Result<()> {
        cluster::wait_for_sync(self.lab(), &self.lab().nodes()?)
    }

    fn keep(&self, text: &str) -> Result<()> {
        self.enter(self.place()?, &format!("echo {text} >/srv/file && sync /srv/file")).map(drop)
    }

    fn check(&self, text: &str) -> Result<()> {
        let read = self.enter(self.place()?, "cat /srv/file")?;
        ensure!(read.trim() == text, "the file has `{}`", read.trim());
        Ok(())
    }

    /// Switches both nodes off, installs them again and makes a new cluster.
    fn lose_all_nodes(&self, between: impl FnOnce() -> Result<()>) -> Result<()> {
        for name in NODES {
            node::kill(self.lab(), name)?;
            node::reinstall(self.lab(), name)?;
        }
        between()?;
        for name in NODES {
            node::start(self.lab(), name)?;
        }
        cluster::form(self.lab(), &self.lab().nodes()?)
    }
}

/// `docs/tasks/replication-link.md`, "Change it later".
#[test]
fn the_replication_moves_to_another_network() -> Result<()> {
    let Some(share) = Share::new("network")? else { return Ok(()) };
    share.keep("kept")?;
    for (name, address) in [("alpha", "10.0.0.1/24"), ("delta", "10.0.0.2/24")] {
        share.enter(name, &format!("ip addr add {address} dev eth0"))?;
    }
    share.in_sync()?;
    for typed in manual::commands(NETWORK, "## Change it later")? {
        share.enter(&typed.node, &typed.command)?;
    }
    wait::until("the data on the new network only", SOON, || {
        let connections = share.enter("alpha", "ss -Htn state established")?;
        let lines: Vec<&str> = connections.lines().filter(|line| line.contains(":7789")).collect();
        Ok((!lines.is_empty() && lines.iter().all(|line| line.contains("10.0.0.2"))).then_some(()))
    })?;
    share.in_sync()?;
    share.check("kept")
}

/// `docs/tasks/back-up-and-restore.md`, "All nodes are lost".
#[test]
fn a_saved_configuration_brings_the_service_back_on_new_machines() -> Result<()> {
    let Some(share) = Share::new("restore")? else { return Ok(()) };
    share.in_sync()?;
    share.keep("old")?;
    // The tests on machines also save and restore secrets, files and a database.
    let export = &manual::commands(BACKUP, "# Back up and restore")?[0];
    share.enter(&export.node, &export.command)?;
    let saved = share.enter("alpha", "cat cluster.yaml")?;

    let recover = manual::commands(BACKUP, "### The disks survived")?;
    let apply = recover.last().context("a command that applies the file")?;
    let fill = manual::commands(BACKUP, "### The disks are new")?;
    let put_file = |text: &str| {
        node::exec_with_input(
            share.lab(),
            &apply.node,
            &["sh", "-c", "cat >/root/cluster.yaml"],
            text,
        )
    };
    let apply_file = |text: &str| {
        put_file(text)?;
        share.enter(&apply.node, &apply.command)
    };

    // The disks survived. Only one of them has the last write.
    let [first, behind] = if share.place()? == "alpha" { NODES } else { ["delta", "alpha"] };
    share.enter(first, &format!("crm node standby {behind} --wait"))?;
    share.keep("newer")?;
    share.lose_all_nodes(|| Ok(()))?;
    put_file(&saved)?;
    for typed in &recover {
        let said = share.enter(&typed.node, &typed.command)?;
        let newest = said.lines().filter(|line| line.ends_with("  newest"));
        let newest: Vec<_> = newest.filter_map(|line| line.split_whitespace().next()).collect();
        ensure!(typed.command == apply.command || newest == [first], "{said}");
    }
    share.check("newer")?;
    share.in_sync()?;

    // Their metadata was lost, too.
    share.lose_all_nodes(|| Ok(()))?;
    for name in NODES {
        share.enter(
            name,
            "dd if=/dev/zero of=/dev/vg/r0 bs=1M seek=48 count=16 conv=notrunc,fsync",
        )?;
    }
    apply_file(&with_first_replica(&saved, first)?).or_else(|_refused| {
        for name in [first, behind] {
            share.enter("alpha", &format!("crm volume replace r0 {name} --force"))?;
        }
        share.enter("alpha", "crm resource cleanup")
    })?;
    share.check("newer")?;
    share.in_sync()?;

    // The disks are new.
    share.lose_all_nodes(|| {
        NODES.iter().try_for_each(|name| disk::fit(share.lab(), name, "r0", DISK_BYTES))
    })?;
    put_file(&saved)?;
    share.enter(&fill[0].node, &fill[0].command)?;
    for typed in fill[1..].iter().filter(|typed| !typed.command.contains("postgres")) {
        let command = (typed.command.replace("/dev/crm/by-name/nfs-data", "/dev/drbd0"))
            .replace("nfs-disks", "disks")
            .replace(" nfs ", " share ")
            .replace("tar -C /srv --acls --xattrs -xf share.tar && ", "");
        // The page tells to make the file system where the volume is promoted.
        share.enter(&share.primary()?, &command)?;
    }
    share.keep("new")?;
    share.in_sync()?;
    share.check("new")
}

/// Puts the replica of `node` first, as the page tells.
fn with_first_replica(saved: &str, node: &str) -> Result<String> {
    let mut lines: Vec<&str> =
        saved.lines().filter(|line| !line.contains("assume-clean: true")).collect();
    let start = lines.iter().position(|line| line.trim() == "replicas:").context("replicas")? + 1;
    let own = lines[start..].iter().position(|l| l.contains(node)).context("the replica")?;
    let moved = lines.remove(start + own);
    lines.insert(start, moved);
    Ok(lines.join("\n") + "\n")
}

/// Other tests run the commands of the start page, so the README needs no cluster of its own.
#[test]
fn the_readme_has_the_commands_of_the_start_page() -> Result<()> {
    let readme = manual::commands(README, "## On real nodes")?;
    let start = manual::commands(START, "## 2. Make an NFS share on two machines")?;
    ensure!(start.starts_with(&readme), "the README has {readme:?}, the start page {start:?}");
    ensure!(readme.iter().any(|typed| typed.node == "client"), "the README mounts no share");
    Ok(())
}
