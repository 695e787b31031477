//! A cluster whose nodes each have a file system for a pool.

use anyhow::{Context, Result, ensure};
use crm_core::report::DiskState;
use crm_core::report::replicas::report;
use crm_core::storage::Purpose;
use crm_core::store::{LEVEL_OF_POOLS, State};
use crm_integration::{Stage, TWO, Wish};
use crm_lab::{Lab, cluster, disk, node, wait};
use std::collections::BTreeSet;
use std::time::Duration;

pub(crate) const SOON: Duration = Duration::from_secs(90);

pub(crate) struct Bed {
    stage: Stage,
}

impl Bed {
    /// Forms a cluster without pools.
    pub(crate) fn bare(name: &str, nodes: usize, pool_bytes: u64) -> Result<Option<Self>> {
        let Some(stage) = Stage::bare(name, Wish { nodes, ..TWO })? else { return Ok(None) };
        let (lab, nodes) = (&stage.lab, stage.lab.nodes()?);
        for name in &nodes {
            node::kill(lab, name)?;
            disk::fit_pool(lab, name, pool_bytes)?;
            node::start(lab, name)?;
        }
        cluster::form(lab, &nodes)?;
        let bed = Self { stage };
        bed.until("the feature level of pools", |state| state.feature_level() >= LEVEL_OF_POOLS)?;
        bed.sh("alpha", "crm configure property stonith-enabled=false")?;
        Ok(Some(bed))
    }

    /// Forms a cluster with the pool `main`.
    pub(crate) fn new(name: &str, nodes: usize, pool_bytes: u64) -> Result<Option<Self>> {
        let Some(bed) = Self::bare(name, nodes, pool_bytes)? else { return Ok(None) };
        bed.sh("alpha", &format!("crm pool create main directory:{}", disk::POOL))?;
        Ok(Some(bed))
    }

    pub(crate) const fn lab(&self) -> &Lab {
        &self.stage.lab
    }

    /// Runs a command. Returns its output and its messages.
    pub(crate) fn sh(&self, on: &str, line: &str) -> Result<String> {
        let both = format!(
            "out=$({{ {line}\n}} 2>&1) && echo \"$out\" || {{ echo \"$out\" >&2; exit 1; }}"
        );
        node::exec(self.lab(), on, &["sh", "-c", &both]).with_context(|| format!("{on}# {line}"))
    }

    /// Runs a command until it succeeds.
    pub(crate) fn soon(&self, on: &str, line: &str) -> Result<String> {
        wait::until(line, SOON, || self.sh(on, line).map(Some))
    }

    /// Checks that a command is refused with these words, and changes no configuration.
    pub(crate) fn refuses(&self, on: &str, line: &str, words: &str) -> Result<()> {
        let before = self.state()?.version;
        let said = self.sh(on, &format!("{line}; [ $? = 1 ]"))?;
        ensure!(said.contains(words), "{line}: {said}");
        ensure!(self.state()?.version == before, "{line} has changed the configuration");
        Ok(())
    }

    pub(crate) fn state(&self) -> Result<State> {
        Ok(node::status(self.lab(), &cluster::any_on(self.lab())?)?.state)
    }

    pub(crate) fn until(&self, what: &str, holds: impl Fn(&State) -> bool) -> Result<()> {
        wait::until(what, SOON, || Ok(holds(&self.state()?).then_some(())))
    }

    /// Returns the nodes of a volume.
    pub(crate) fn nodes(&self, volume: &str) -> Result<Vec<String>> {
        let state = self.state()?;
        let replicas = &state.cib.volume(volume).context("no such volume")?.replicas;
        Ok(replicas.iter().map(|replica| replica.node.clone()).collect())
    }

    /// Runs commands on a node on which a volume is primary meanwhile. `$D` is its device.
    pub(crate) fn using(&self, on: &str, volume: &str, line: &str) -> Result<String> {
        self.soon(on, &format!("crm volume promote {volume}"))?;
        let said = self.sh(on, &format!("D=/dev/crm/by-name/{volume}; {line}"))?;
        self.soon(on, &format!("crm volume demote {volume}"))?;
        Ok(said.trim().to_owned())
    }

    /// Writes a word at the start of a volume.
    pub(crate) fn write(&self, on: &str, volume: &str, word: &str) -> Result<()> {
        self.using(on, volume, &format!("echo {word} | dd of=$D bs=4k conv=sync,notrunc,fsync"))
            .map(drop)
    }

    pub(crate) fn read(&self, on: &str, volume: &str) -> Result<String> {
        self.using(on, volume, "head -c 100 $D | head -1 | tr -d '\\0'")
    }

    /// Waits until no job is open, all replicas are in sync, and the pools hold exactly the disks
    /// of the replicas and snapshots.
    pub(crate) fn is_whole(&self) -> Result<()> {
        wait::until("whole volumes, and no leak", SOON, || {
            let state = self.state()?;
            ensure!(state.jobs.open().next().is_none(), "{:?}", state.jobs.open().next());
            let snapshots = state.storage.snapshots.values();
            ensure!(snapshots.clone().all(|one| one.complete), "a snapshot is pending");
            for volume in &state.cib.volumes {
                let good = state.up_to_date(&volume.name);
                ensure!(good.len() == volume.replicas.len(), "{}: {good:?}", volume.name);
                for name in &good {
                    let said = report(&state, &volume.name, name);
                    ensure!(said.is_some_and(|r| r.disk == DiskState::UpToDate), "{}", volume.name);
                }
            }
            for name in state.nodes() {
                let replicas = state.cib.volumes.iter().flat_map(|volume| &volume.replicas);
                let replicas = replicas.filter(|r| r.node == *name).map(|r| r.disk.as_str());
                let copies = snapshots.clone().filter_map(|one| one.copies.get(name));
                let wanted = BTreeSet::from_iter(replicas.chain(copies.map(String::as_str)));
                let there = self.sh(name, &format!("find {} -name 'crm-*'", disk::POOL))?;
                let there = BTreeSet::from_iter(there.split_whitespace());
                ensure!(there == wanted, "{name} has {there:?}, not {wanted:?}");
                let mut records = state.storage.disks_of(name);
                ensure!(
                    records.all(|(_, d)| matches!(d.purpose, Purpose::Replica | Purpose::Snapshot))
                );
            }
            Ok(Some(()))
        })
    }

    /// Checks that all copies of a snapshot are equal. Returns their number.
    pub(crate) fn copies(&self, key: &str) -> Result<usize> {
        let state = self.state()?;
        let snapshot = state.storage.snapshots.get(key).context("no such snapshot")?;
        let sum = |(name, path): (&String, &String)| {
            self.sh(name, &format!("head -c {} {path} | cksum", snapshot.size_bytes))
        };
        let sums = snapshot.copies.iter().map(sum).collect::<Result<BTreeSet<_>>>()?;
        ensure!(sums.len() == 1, "the copies of {key} differ");
        Ok(snapshot.copies.len())
    }

    pub(crate) fn restart(&self, name: &str) -> Result<()> {
        let members = Vec::from_iter(self.state()?.nodes().cloned());
        node::start(self.lab(), name)?;
        cluster::wait_for_members(self.lab(), &members)
    }
}
