//! The file `adoption.json`: how far an adoption has come, and what the way back needs.

use crate::fail::Fail;
use crate::shell::Shell;
use anyhow::Context;
use crm_core::cib::Volume;
use crm_host::durable;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::path::PathBuf;

/// Each stage is recorded before its first step.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(super) enum Stage {
    /// DRBD's metadata is valid.
    #[default]
    Drbd,
    /// DRBD's metadata may be gone. Our volumes have the data if they exist; else `source` has.
    Between,
    /// The services run here.
    Adopted,
}

/// A volume of a DRBD resource.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Disk {
    /// The name of the DRBD resource.
    pub(super) resource: String,
    /// Our volume in its place.
    pub(super) volume: Volume,
    /// A node that has all of the data.
    pub(super) source: String,
}

/// An adoption that is not finished.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) stage: Stage,
    pub(super) disks: Vec<Disk>,
    /// The clones of DRBD resources, with the target role that they had.
    pub(super) clones: BTreeMap<String, String>,
    /// The primitives that were taken over.
    pub(super) primitives: BTreeSet<String>,
    /// By node: the units of the old cluster that started at boot.
    pub(super) units: BTreeMap<String, String>,
    #[serde(skip)]
    path: PathBuf,
    /// Keeps a second `crm adopt` out.
    #[serde(skip)]
    _lock: Option<File>,
}

impl Record {
    fn locked(shell: &Shell<'_>) -> Result<Self, Fail> {
        let path = shell.options.shadows.with_file_name("adoption.json");
        let lock = File::create(path.with_extension("lock"))
            .context("create the lock of the adoption (are you root, on a member?)")?;
        lock.try_lock()
            .map_err(|_| Fail::refused("another `crm adopt` is running on this node"))?;
        Ok(Self { path, _lock: Some(lock), ..Self::default() })
    }

    /// Begins a record. It is written by [`Self::enter`].
    pub(super) fn new(shell: &Shell<'_>) -> Result<Self, Fail> {
        let begun = || {
            Fail::with_remedy(
                "an adoption has begun already",
                "crm adopt finish, or crm adopt hand-back",
            )
        };
        Some(Self::locked(shell)?).filter(|record| !record.path.exists()).ok_or_else(begun)
    }

    pub(super) fn open(shell: &Shell<'_>) -> Result<Self, Fail> {
        let Self { path, _lock, .. } = Self::locked(shell)?;
        if !path.exists() {
            return Err(Fail::with_remedy(
                "this node has no adoption that is not finished",
                "run this on the node that ran `crm adopt take-over`",
            ));
        }
        let what = || format!("read {}", path.display());
        let stored =
            serde_json::from_slice(&std::fs::read(&path).with_context(what)?).with_context(what)?;
        Ok(Self { path, _lock, ..stored })
    }

    pub(super) fn enter(&mut self, stage: Stage) -> Result<(), Fail> {
        self.stage = stage;
        let bytes = serde_json::to_vec_pretty(self).context("write JSON")?;
        Ok(durable::replace(&self.path, &bytes, 0o600)
            .with_context(|| format!("write {}", self.path.display()))?)
    }

    pub(super) fn remove(self) -> Result<(), Fail> {
        Ok(durable::remove(&self.path)
            .with_context(|| format!("delete {}", self.path.display()))?)
    }

    /// Returns a command of the shell that runs `script` for each DRBD resource `$r` with a disk
    /// that `wanted` selects.
    pub(super) fn for_each(&self, wanted: impl Fn(&Disk) -> bool, script: &str) -> String {
        let names: BTreeSet<_> =
            self.disks.iter().filter(|disk| wanted(disk)).map(|disk| &disk.resource).collect();
        let names: String =
            names.iter().map(|name| format!(" '{}'", name.replace('\'', r"'\''"))).collect();
        format!("for r in{names}; do {script} || exit; done")
    }
}

impl Disk {
    pub(super) fn is_on(&self, node: &str) -> bool {
        self.volume.replicas.iter().any(|replica| replica.node == node)
    }
}
