//! A rolling upgrade from the last release, with pools, snapshots and a client that writes.
//!
//! It uses only commands and requests that both versions have, and not what they store.

use anyhow::{Context, Result, bail, ensure};
use crm_core::store::LEVEL;
use crm_integration::{Stage, TWO, Wish, say};
use crm_lab::client::{self, Question};
use crm_lab::{Lab, Plan, cluster, disk, node, script, wait};
use crm_proto::block::{DiskState, Reply, Request};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// The last release, in `$CRM_CASES`.
const RELEASE: &str = "released/0c5a9e5/crm-x86_64.xz";
const NODES: [&str; 3] = ["alpha", "delta", "gamma"];
const REBOOTED: &str = "delta";
const DAEMONS: [&str; 2] = ["daemon", "blockd"];
const LIMIT: Duration = Duration::from_secs(90);

/// Unpacks the last release. Prints `SKIPPED` and returns `None` when it is missing.
#[expect(clippy::disallowed_methods, reason = "unpacks a file for the test")]
fn last_release() -> Result<Option<PathBuf>> {
    let packed = Path::new(&std::env::var_os("CRM_CASES").unwrap_or_default()).join(RELEASE);
    if !packed.exists() {
        say(&format!("SKIPPED: there is no $CRM_CASES/{RELEASE}"));
        return Ok(None);
    }
    let to = Path::new(env!("CARGO_TARGET_TMPDIR")).join("crm-last-release");
    let unpack = ["-c", r#"xz -dc "$1" >"$2" && chmod 755 "$2""#, "sh"];
    ensure!(Command::new("sh").args(unpack).args([&packed, &to]).status()?.success(), "{RELEASE}");
    Ok(Some(to))
}

/// A cluster, and what it must hold. Each of these volumes has a replica on every node.
struct Cluster<'a> {
    lab: &'a Lab,
    /// The checksums of volumes, and of snapshots as `VOLUME@NAME`.
    sums: BTreeMap<String, String>,
}

impl Cluster<'_> {
    /// Runs commands on a node, with the version of `crm` that is installed there.
    fn sh(&self, on: &str, line: &str) -> Result<String> {
        let own = self.lab.executable_of(on);
        let script = format!(r#"crm() {{ {} "$@"; }}; set -o pipefail; {line}"#, own.display());
        let said = node::exec(self.lab, on, &["bash", "-ec", &script]);
        Ok(said.with_context(|| format!("{on}# {line}"))?.trim().to_owned())
    }

    fn soon(&self, on: &str, line: &str) -> Result<String> {
        wait::until(line, LIMIT, || self.sh(on, line).map(Some))
    }

    /// Runs a command while the volume is primary on a node. `$D` is its device.
    fn with_device(&self, on: &str, volume: &str, line: &str) -> Result<String> {
        self.soon(on, &format!("crm volume promote {volume}"))?;
        let said = self.sh(on, &format!("D=/dev/crm/by-name/{volume}; {line}"))?;
        self.soon(on, &format!("crm volume demote {volume}")).map(|_| said)
    }

    /// Fills a volume with new random data.
    fn write(&mut self, on: &str, volume: &str) -> Result<()> {
        let fill = "head -c $(blockdev --getsize64 $D) /dev/urandom >/run/data
            dd if=/run/data of=$D bs=1M conv=notrunc,fsync status=none; sha256sum </run/data";
        self.sums.insert(volume.to_owned(), self.with_device(on, volume, fill)?);
        Ok(())
    }

    /// Runs a command after which `to` holds what `from` holds.
    fn copy(&mut self, on: &str, line: &str, from: &str, to: &str) -> Result<()> {
        self.sh(on, line)?;
        self.sums.insert(to.to_owned(), self.sums[from].clone());
        Ok(())
    }

    fn snapshot(&mut self, on: &str, volume: &str, name: &str) -> Result<()> {
        let line = format!("crm snapshot create {volume} --name {name}");
        self.copy(on, &line, volume, &format!("{volume}@{name}"))
    }

    fn roll_back(&mut self, on: &str, volume: &str, name: &str) -> Result<()> {
        let snapshot = format!("{volume}@{name}");
        self.copy(on, &format!("crm snapshot rollback {snapshot} --yes"), &snapshot, volume)
    }

    /// Waits until every replica is up to date, and the client writes.
    fn settle(&self) -> Result<()> {
        cluster::wait_for_members(self.lab, &self.lab.nodes()?)?;
        // A primary with an old disk reads from its peers, which would hide that disk.
        for on in NODES {
            wait::until(&format!("the disks of {on}"), LIMIT, || {
                let reply = node::call_block(self.lab, on, &Request::Status { volume: None })?;
                let Reply::Status(all) = reply else { bail!("{reply:?}") };
                ensure!(all.iter().all(|volume| volume.disk == DiskState::UpToDate), "{all:?}");
                Ok(Some(()))
            })?;
        }
        // A replica gets the copy of a snapshot only when the log counts it again.
        let all = format!("in sync: [ {} ]", NODES.join(" "));
        for on in NODES {
            self.soon(on, &format!("crm volume status plain | grep -F '{all}'"))?;
        }
        script::calm(self.lab).map(drop)
    }

    /// Reads each volume and each snapshot on each node.
    fn check(&self, when: &str) -> Result<()> {
        self.settle()?;
        for (name, sum) in &self.sums {
            for on in NODES {
                let found = if name.contains('@') {
                    let receive = "crm volume receive --image /run/image >&2";
                    let send = format!("crm volume send {name} | {receive}");
                    self.sh(on, &format!("rm -f /run/image*; {send}; sha256sum </run/image"))?
                } else {
                    self.with_device(on, name, "dd if=$D bs=1M iflag=direct | sha256sum")?
                };
                ensure!(found == *sum, "{when}: {name} has other data on {on}");
            }
        }
        say(&format!("{when}: {} volumes and snapshots are whole on each node", self.sums.len()));
        Ok(())
    }

    /// Makes a share with a client, a volume with snapshots, one that was rolled back, and a clone.
    fn fill(&mut self) -> Result<()> {
        self.sh("alpha", "crm configure property stonith-enabled=false")?;
        self.soon("alpha", &format!("crm pool create main directory:{}", disk::POOL))?;
        let share = "crm create nfs /srv 256M --ip 192.168.7.200/24 --yes";
        self.sh("alpha", &format!("{share} --node alpha --node delta"))?;
        client::start(self.lab, "/srv")?;
        for volume in ["plain", "rolled"] {
            self.sh("alpha", &format!("crm volume create {volume} 8M --replicas 3"))?;
            self.write("alpha", volume)?;
            self.snapshot("alpha", volume, "old")?;
            self.write("delta", volume)?;
        }
        self.roll_back("alpha", "rolled", "old")?;
        self.copy("alpha", "crm snapshot clone plain@old cloned", "plain@old", "cloned")
    }

    /// Drains a node and installs the new version. The daemons are restarted, but [`REBOOTED`] is
    /// off for a while, so that its replica of `plain` misses writes.
    fn upgrade(&mut self, name: &str, other: &str, to: &Path) -> Result<()> {
        self.sh(name, &format!("crm node standby {name} --wait"))?;
        node::install(self.lab, name, Some(to))?;
        if name == REBOOTED {
            // Without fencing, a volume is promoted only while all its replicas answer.
            self.soon(other, "crm volume promote plain")?;
            node::kill(self.lab, name)?;
            self.write(other, "plain")?;
            node::start(self.lab, name)?;
        } else {
            DAEMONS.iter().try_for_each(|daemon| node::signal(self.lab, name, daemon, "TERM"))?;
        }
        for daemon in DAEMONS {
            wait::until(&format!("the new {daemon} on {name}"), LIMIT, || {
                let pids = node::daemon_pids(self.lab, name, daemon)?;
                let pid = pids.last().context("it does not run")?;
                // The inode tells them apart even if both versions have the same bytes.
                let new = self.lab.executable_of(name);
                self.sh(name, &format!("[ /proc/{pid}/exe -ef {} ]", new.display())).map(Some)
            })?;
        }
        cluster::wait_for_members(self.lab, &self.lab.nodes()?)?;
        self.sh(name, &format!("crm node online {name} --wait"))?;
        self.settle()
    }
}

#[test]
#[ignore = "cargo xtask accept"]
fn pools_snapshots_and_a_writing_client_lose_nothing() -> Result<()> {
    let Some(stage) = Stage::empty("upgrade-pools")? else { return Ok(()) };
    let Some(old) = last_release()? else { return Ok(()) };
    let lab = &stage.lab;
    let plan = stage.plan(Wish { nodes: NODES.len(), ..TWO })?;
    let new = plan.executable.clone();
    crm_lab::bare(lab, &Plan { executable: old, ..plan })?;
    for name in NODES {
        node::kill(lab, name)?;
        disk::fit_pool(lab, name, 2 << 30)?;
        node::start(lab, name)?;
    }
    cluster::form(lab, &lab.nodes()?)?;
    let mut ours = Cluster { lab, sums: BTreeMap::new() };
    ours.fill()?;
    ours.check("before the upgrade")?;

    for (name, other) in NODES.into_iter().zip(["delta", "gamma", "alpha"]) {
        ours.upgrade(name, other, &new)?;
        ours.snapshot(other, "plain", name)?;
        ours.sh(name, &format!("crm snapshot create nfs-data --name {name}"))?;
        ours.write(name, "plain")?;
        ours.check(&format!("after {name}"))?;
    }
    ours.soon("alpha", &format!("crm cluster status | grep 'feature level {LEVEL}$'"))?;

    // The new version must not take a disk of the old one for waste, and must read what it has
    // stored about it.
    ours.sh("alpha", "crm pool reclaim")?;
    NODES.iter().try_for_each(|name| node::kill(lab, name))?;
    NODES.iter().try_for_each(|name| node::start(lab, name))?;
    ours.check("after a cold start")?;
    ours.roll_back("gamma", "plain", "old")?;
    ours.check("after a rollback to a snapshot of the old version")?;

    let tally = client::ask(lab, Question::Finish)?;
    say(&tally.line());
    ensure!(tally.is_clean() && tally.stale == 0, "{tally:?}");
    ensure!(tally.acknowledged > 0 && tally.found == tally.acknowledged, "{tally:?}");
    Ok(())
}
