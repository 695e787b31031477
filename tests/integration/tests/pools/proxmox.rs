//! Replays the calls that Proxmox VE makes to our storage plug-in, on real nodes and with QEMU.
//! `tests/integration/proxmox` stands in for Proxmox.

use crate::bed::Bed;
use crate::guest::{self, Guest};
use crate::manual::follow;
use anyhow::{Result, ensure};
use crm_integration::{manual, say};
use crm_lab::node;
use std::fs;
use std::path::Path;
use std::process::Command;

const PAGE: &str = include_str!("../../../../docs/tasks/proxmox.md");
const STAND_IN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/proxmox");
const PLUGIN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../packaging/proxmox");
const DISK: &str = "vm-100-disk-0";

/// Three nodes with the storage of the page. Only alpha and delta get replicas.
struct Proxmox {
    bed: Bed,
}

impl Proxmox {
    fn new(name: &str) -> Result<Option<Self>> {
        if !Path::new("/usr/bin/qemu-system-x86_64").exists() {
            say(&format!("SKIPPED: {name}: QEMU is not installed"));
            return Ok(None);
        }
        let Some(bed) = Bed::bare(name, 3, 8 << 30)? else { return Ok(None) };
        let in_a_directory =
            PAGE.replace("lvm-thin:crm/thin", "directory:/data/pool").replace("--disk ", "--node ");
        follow(&bed, &in_a_directory.replace(":/dev/sdb", ""), "## Make the pool")?;
        let dir = bed.lab().dir();
        std::os::unix::fs::symlink("crm", dir.join("bin/crmx"))?;
        let second = "crm: other\n crm-pool main\n crm-replicas 1\n shared 1\n";
        let wrong = "crm: wrong\n crm-pool missing\n shared 1\n";
        let first = manual::block(PAGE, "crm: guests")?;
        fs::write(dir.join("storage.cfg"), [first.as_str(), second, wrong].join("\n"))?;
        Ok(Some(Self { bed }))
    }

    fn line(&self, step: &str) -> String {
        let dir = self.bed.lab().dir().display();
        format!("cd {dir} && perl -T -I{STAND_IN} -I{PLUGIN} {STAND_IN}/replay.pl {step}")
    }

    /// Replays a step, and returns its result. A warning of Perl is an error.
    fn step(&self, on: &str, step: &str) -> Result<String> {
        let said = self.bed.sh(on, &self.line(step))?;
        ensure!(!said.contains(" line "), "{step}: {said}");
        Ok(said.trim().to_owned())
    }

    fn refuses(&self, on: &str, step: &str, words: &str) -> Result<()> {
        self.bed.refuses(on, &format!("{} || (exit 1)", self.line(step)), words)
    }

    fn activate(&self, on: &str, disk: &str) -> Result<String> {
        self.step(on, &format!("activate guests {disk}"))
    }

    /// Uses a disk as a short-lived guest would. `qemu-io` fails if a read finds another pattern.
    fn io(&self, on: &str, disk: &str, command: &str) -> Result<()> {
        let device = self.activate(on, disk)?;
        self.bed.sh(on, &format!("qemu-io -f raw -t none -c '{command}' {device}"))?;
        self.step(on, &format!("deactivate guests {disk}")).map(drop)
    }

    /// Writes the configuration that a node has of the guest.
    fn configure(&self, on: &str, text: &str) -> Result<()> {
        Ok(fs::write(self.bed.lab().dir().join(format!("{on}-100.conf")), text)?)
    }

    /// Locks the guest, and starts the target of its migration.
    fn target<'a>(&'a self, from: &str, to: &'a str) -> Result<Guest<'a>> {
        self.configure(from, &format!("lock: migrate\nvirtio0: guests:{DISK},size=16M\n"))?;
        Guest::receive(&self.bed, to, &self.step(to, &format!("incoming guests {DISK} {from}"))?)
    }

    fn stop(&self, guest: Guest<'_>) -> Result<u32> {
        let (on, counter) = (guest.on, guest.end()?);
        self.step(on, &format!("deactivate guests {DISK}")).map(|_| counter)
    }

    fn migrate<'a>(&'a self, source: Guest<'a>, to: &'a str) -> Result<Guest<'a>> {
        let target = self.target(source.on, to)?;
        source.goes_on()?;
        source.migrate(&target)?;
        target.order("cont", "")?;
        target.counts_beyond(source.counter()?)?;
        self.stop(source).map(|_| target)
    }

    fn boot<'a>(&'a self, on: &'a str) -> Result<Guest<'a>> {
        let guest = Guest::start(&self.bed, on, &self.activate(on, DISK)?)?;
        guest.goes_on().map(|()| guest)
    }

    /// Checks that a node cannot write to the disk, even if it does not ask the plug-in.
    fn is_shut_out(&self, on: &str) -> Result<()> {
        let write =
            format!("qemu-io -f raw -t none -c 'write 0 512' /dev/crm/by-name/guests.{DISK}");
        self.bed.refuses(on, &write, "Input/output error")
    }

    fn is_empty(&self) -> Result<()> {
        let state = self.bed.state()?;
        ensure!(state.cib.volumes.is_empty(), "{:?}", state.cib.volumes);
        ensure!(state.storage.snapshots.is_empty(), "{:?}", state.storage.snapshots.keys());
        self.bed.is_whole()
    }
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the plug-in is a program")]
fn the_plugin_checks_names_and_counts_space() -> Result<()> {
    let mut perl = Command::new("perl");
    let ran =
        perl.args(["-I", STAND_IN, "-I", PLUGIN, &format!("{STAND_IN}/offline.pl")]).output()?;
    let said = String::from_utf8_lossy(&ran.stderr);
    if said.contains("locate JSON.pm") {
        say("SKIPPED: libjson-perl is not installed");
        return Ok(());
    }
    ensure!(ran.status.success() && said.is_empty(), "{said}");
    Ok(())
}

fn create(pve: &Proxmox) -> Result<()> {
    let status = pve.step("gamma", "status guests")?;
    let numbers = status.split(' ').map(str::parse).collect::<Result<Vec<u64>, _>>()?;
    ensure!(numbers[0] >> 30 == 7 && numbers[0] == numbers[1] + numbers[2] && numbers[3] == 1);
    pve.refuses("alpha", "status wrong", "no pool 'missing'")?;
    pve.refuses("alpha", "alloc guests 100 999999999", "has room for")?;
    ensure!(pve.step("gamma", "alloc guests 100 16384")? == DISK);
    // An EFI disk is small, and Proxmox's sizes need not be whole blocks.
    ensure!(pve.step("alpha", "alloc guests 100 129")? == "vm-100-disk-1");
    ensure!(pve.step("alpha", "alloc other 100 4096")? == DISK);
    pve.refuses("alpha", &format!("alloc guests 100 4096 {DISK}"), "exists")?;
    let listed = pve.step("delta", "list guests 100")?;
    ensure!(listed == "guests:vm-100-disk-0 16777216\nguests:vm-100-disk-1 135168", "{listed}");
    ensure!(pve.step("delta", "list guests 10")?.is_empty());
    ensure!(pve.bed.nodes("other.vm-100-disk-0")?.len() == 1);
    ensure!(follow(&pve.bed, PAGE, "## Look at a disk")?.contains("in sync: [ alpha delta ]"));
    pve.step("delta", &format!("free other {DISK}"))?;
    pve.step("delta", "free guests vm-100-disk-1")?;
    pve.refuses("alpha", "activate guests vm-100-disk-1", "guests.vm-100-disk-1")?;
    pve.step("alpha", "deactivate guests vm-100-disk-1").map(drop)
}

fn roll_back(pve: &Proxmox) -> Result<()> {
    pve.io("gamma", DISK, "write -P 1 512 512")?;
    pve.step("gamma", &format!("snapshot guests {DISK} first"))?;
    pve.io("alpha", DISK, "write -P 2 512 512")?;
    ensure!(pve.step("gamma", &format!("grow guests {DISK} 1048576"))? == "17825792");
    pve.io("delta", DISK, "write -P 3 16M 1M")?;
    pve.io("gamma", DISK, "read -P 3 16M 1M")?;
    pve.step("alpha", &format!("snapshot guests {DISK} second"))?;
    pve.refuses("alpha", &format!("rollback guests {DISK} third"), "no snapshot 'third'")?;
    pve.step("gamma", &format!("rollback guests {DISK} first"))?;
    pve.io("gamma", DISK, "read -P 1 512 512")?;
    ensure!(pve.step("gamma", "list guests")? == "guests:vm-100-disk-0 16777216");
    Ok(())
}

fn clone(pve: &Proxmox) -> Result<()> {
    let linked = pve.step("gamma", &format!("link guests {DISK} 101 second"))?;
    pve.io("gamma", &linked, "read -P 3 16M 1M")?;
    let copy = pve.step("gamma", &format!("copy guests {DISK} 102 first"))?;
    pve.io("alpha", &copy, "read -P 1 512 512")?;
    for _ in 0..2 {
        pve.step("alpha", &format!("unsnapshot guests {DISK} second"))?;
    }
    pve.refuses("alpha", &format!("link guests {copy} 103"), "not available")?;
    let base = pve.step("alpha", &format!("template guests {copy}"))?;
    ensure!(pve.step("gamma", "list guests 102")? == "guests:base-102-disk-0 16777216");
    let child = pve.step("delta", &format!("link guests {base} 103"))?;
    pve.io("gamma", &child, "write -P 4 0 512")?;
    pve.io("delta", &base, "read -P 0 0 512")?;
    pve.step("alpha", &format!("free guests {base}"))?;
    pve.io("delta", &child, "read -P 1 512 512")?;
    // Its snapshots outlive a volume that is deleted without Proxmox.
    pve.step("alpha", &format!("template guests {child}"))?;
    pve.bed.sh("alpha", &format!("crm volume delete --yes guests.{child}"))?;
    pve.refuses("alpha", &format!("alloc guests 103 4096 {child}"), "there are snapshots")?;
    ensure!(pve.step("alpha", "alloc guests 103 4096")? == "vm-103-disk-1");
    let all = [DISK, &linked, &child, "vm-103-disk-1", DISK];
    all.iter().try_for_each(|disk| pve.step("gamma", &format!("free guests {disk}")).map(drop))
}

#[test]
#[ignore = "cargo xtask accept"]
fn disks_are_made_grown_rolled_back_cloned_and_destroyed() -> Result<()> {
    let Some(pve) = Proxmox::new("proxmox-disks")? else { return Ok(()) };
    create(&pve)?;
    roll_back(&pve)?;
    clone(&pve)?;
    pve.is_empty()
}

/// Starts the guest, which runs on alpha, a second time in each way that is no migration.
fn start_twice(pve: &Proxmox) -> Result<()> {
    let incoming = format!("incoming guests {DISK} alpha");
    pve.configure("alpha", "lock: migrate\n")?;
    pve.refuses("delta", &format!("activate guests {DISK}"), "is in use on alpha")?;
    pve.configure("alpha", "lock: backup\n")?;
    pve.refuses("delta", &incoming, "is in use on alpha")?;
    pve.configure("alpha", &format!("lock: migrate\nvirtio0: guests:{DISK},cache=writeback\n"))?;
    pve.refuses("delta", &incoming, "cache mode")?;
    pve.is_shut_out("delta")?;
    // A migration that is given up leaves no right behind.
    pve.configure("alpha", "lock: migrate\n")?;
    pve.step("gamma", &incoming)?;
    pve.step("gamma", &format!("deactivate guests {DISK}"))?;
    pve.is_shut_out("gamma")?;
    pve.stop(pve.target("alpha", "delta")?)?;
    pve.is_shut_out("delta")
}

#[test]
#[ignore = "cargo xtask accept"]
fn a_guest_migrates_live_and_survives_a_second_start_and_its_node() -> Result<()> {
    let Some(pve) = Proxmox::new("proxmox-guest")? else { return Ok(()) };
    let bed = &pve.bed;
    pve.step("alpha", "alloc guests 100 16384")?;
    let device = pve.activate("alpha", DISK)?;
    guest::install(bed, "alpha", &device)?;
    // A migration to gamma has broken off without its cleanup. An ordinary start ends its right.
    pve.configure("alpha", "lock: migrate\n")?;
    pve.step("gamma", &format!("incoming guests {DISK} alpha"))?;
    pve.activate("gamma", DISK)?;
    let mut guest = pve.boot("alpha")?;
    pve.is_shut_out("gamma")?;
    start_twice(&pve)?;
    pve.refuses("delta", &format!("free guests {DISK}"), "on alpha")?;
    guest.goes_on()?;
    // Between replicas, to a node without one, and back.
    for to in ["delta", "gamma", "alpha", "gamma", "delta"] {
        let from = guest.on;
        guest = pve.migrate(guest, to)?;
        pve.is_shut_out(from)?;
    }
    let size = pve.step("delta", &format!("grow guests {DISK} 1048576"))?;
    guest.order("block_resize", &format!(r#""node-name":"disk","size":{size}"#))?;
    let before = guest.counter()?;
    pve.step("delta", &format!("snapshot guests {DISK} running"))?;
    let after = guest.counter()?;
    guest.counts_beyond(after + 20)?;

    // Proxmox's HA starts the guest of a dead node elsewhere.
    guest.order("stop", "")?;
    let acknowledged = guest.counter()?;
    node::kill(bed.lab(), "delta")?;
    let (counter, boots) = guest::stored(bed, "gamma", &pve.activate("gamma", DISK)?)?;
    ensure!(counter >= acknowledged && boots == 1, "{counter} of {acknowledged}, {boots} boots");
    ensure!(pve.step("gamma", "status guests")?.ends_with(" 1"));
    let guest = pve.boot("gamma")?;
    bed.restart("delta")?;
    bed.is_whole()?;
    guest.goes_on()?;
    pve.stop(guest)?;

    // After a power failure, gamma is up first.
    bed.lab().nodes()?.iter().try_for_each(|name| node::kill(bed.lab(), name))?;
    node::start(bed.lab(), "gamma")?;
    node::wait_for_daemons(bed.lab(), "gamma")?;
    let early = pve.activate("gamma", DISK).err().map(|error| format!("{error:#}"));
    ensure!(early.as_ref().is_some_and(|why| why.contains("no quorum in crm")), "{early:?}");
    ["alpha", "delta"].iter().try_for_each(|name| node::start(bed.lab(), name))?;
    pve.stop(pve.boot("gamma")?)?;
    bed.is_whole()?;

    pve.step("gamma", &format!("rollback guests {DISK} running"))?;
    let (counter, boots) = guest::stored(bed, "gamma", &pve.activate("gamma", DISK)?)?;
    ensure!((before..=after + 1).contains(&counter) && boots == 1, "{before} {counter} {after}");
    pve.step("gamma", &format!("free guests {DISK}"))?;
    pve.is_empty()
}
