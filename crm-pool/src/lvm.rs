//! A pool of logical volumes: plain ones in a volume group, or thin ones in a thin pool.

mod command;
mod group;
mod repair;

use crate::limit::USUAL;
use crate::{Error, Pool, Space, blank, name, tool};
use command::{Row, report, run};
use group::Progress;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The time limit of a command that may start a thin pool. LVM checks all its metadata first.
const LONG: Duration = Duration::from_secs(600);
/// The time limit of a snapshot. A tool that hangs may have suspended the disk.
const SHORT: Duration = Duration::from_secs(30);
/// LVM takes sizes in whole sectors, and rounds them up to its extents.
const SECTOR: u64 = 512;

/// The pool in this volume group.
#[derive(Debug)]
pub(crate) struct Lvm {
    group: String,
    /// The name of the thin pool.
    thin: Option<String>,
}

/// Returns one letter of the attributes of a logical volume; see lvs(8).
fn flag(row: &Row, at: usize) -> char {
    row.text("lv_attr").chars().nth(at).unwrap_or('-')
}

impl Lvm {
    pub(crate) fn new(group: &str, thin: Option<&str>) -> Self {
        Self { group: group.to_owned(), thin: thin.map(str::to_owned) }
    }

    /// Returns the name of the group, if it and that of the thin pool are names.
    fn group(&self) -> Result<&str, Error> {
        let mut names = self.thin.iter().chain([&self.group]);
        match names.find(|name| !name::is_plain(name) || name.contains(':')) {
            Some(bad) => Err(Error(format!(
                "`{bad}` is no name for LVM: use letters, digits, `_`, `.`, `+` and `-`"
            ))),
            None => Ok(&self.group),
        }
    }

    /// Returns what LVM calls a disk or a snapshot.
    fn full(&self, name: &str) -> Result<String, Error> {
        name::check(name)?;
        Ok(format!("{}/{name}", self.group()?))
    }

    fn path(&self, name: &str) -> PathBuf {
        Path::new("/dev").join(&self.group).join(name)
    }

    /// Runs a command that changes something, and leaves nothing suspended if it fails.
    fn change(&self, verb: &str, words: &[&str], limit: Duration) -> Result<(), Error> {
        run(verb, words, limit).map(drop).map_err(|error| error.after(self.resume()))
    }

    /// Returns all logical volumes of the group, by name. It fails if the pool is missing.
    fn listed(&self) -> Result<Vec<Row>, Error> {
        let fields = "lv_name,lv_attr,lv_size,pool_lv,discards,data_percent,metadata_percent,\
            transaction_id,thin_id";
        let mut rows = report("lvs", fields, &["--sort=lv_name", self.group()?])?;
        // Some of these fields make LVM print a row for each segment.
        rows.dedup_by(|a, b| a.text("lv_name") == b.text("lv_name"));
        self.thin_pool(&rows)?;
        Ok(rows)
    }

    /// The same as [`Self::listed`], after the pool is started and repaired.
    fn volumes(&self) -> Result<Vec<Row>, Error> {
        self.resume()?;
        let mut rows = self.listed()?;
        if let Some(pool) = self.thin_pool(&rows)?
            && pool.text("data_percent").is_empty()
        {
            let full = format!("{}/{}", self.group, pool.text("lv_name"));
            self.change("lvchange", &["--activate=y", &full], LONG)?;
            rows = self.listed()?;
        }
        if self.drop_half_made(&rows)? { self.listed() } else { Ok(rows) }
    }

    /// Returns the row of the thin pool, if this pool is one.
    fn thin_pool<'a>(&self, rows: &'a [Row]) -> Result<Option<&'a Row>, Error> {
        let Some(pool) = &self.thin else { return Ok(None) };
        let row = rows.iter().find(|row| row.text("lv_name") == pool && flag(row, 0) == 't');
        row.map(Some).ok_or_else(|| {
            Error(format!(
                "the volume group {0} has no thin pool {pool}: make it with \
                 `lvcreate --type thin-pool --size SIZE --name {pool} {0}`",
                self.group
            ))
        })
    }

    /// Returns whether a volume is in this pool. A group can hold several.
    fn owns(&self, row: &Row) -> bool {
        name::is_ours(row.text("lv_name"))
            && flag(row, 0) != 't'
            && row.text("pool_lv") == self.thin.as_deref().unwrap_or_default()
    }

    fn find<'a>(&self, rows: &'a [Row], name: &str) -> Option<&'a Row> {
        rows.iter().find(|row| row.text("lv_name") == name && self.owns(row))
    }

    fn existing<'a>(&self, rows: &'a [Row], name: &str) -> Result<&'a Row, Error> {
        let full = self.full(name)?;
        self.find(rows, name).ok_or_else(|| Error(format!("the pool has no logical volume {full}")))
    }

    /// Refuses a thin pool whose disks could show old data, or that never gets space back.
    fn check_settings(&self, rows: &[Row]) -> Result<(), Error> {
        let Some(row) = self.thin_pool(rows)? else { return Ok(()) };
        let full = format!("{}/{}", self.group, row.text("lv_name"));
        let refuse = |why: &str| Err(Error(format!("the thin pool {full} {why}")));
        if flag(row, 7) != 'z' {
            return refuse(&format!("does not zero new blocks: run `lvchange --zero y {full}`"));
        }
        if row.text("discards") == "ignore" {
            return refuse(&format!(
                "ignores discards: deactivate it and run `lvchange --discards passdown {full}`"
            ));
        }
        Ok(())
    }

    fn check_existing(&self) -> Result<(), Error> {
        self.check_group()?;
        self.check_settings(&self.listed()?)
    }

    /// Refuses a machine that could not start the thin pool again.
    fn check_tools(&self) -> Result<(), Error> {
        self.group()?;
        tool::run("lvm", &["lvmconfig", "--version"], USUAL)?;
        if self.thin.is_some() {
            tool::run("thin_check", &["-V"], USUAL)?;
        }
        Ok(())
    }

    fn thin_space(&self, pool: &str) -> Result<Space, Error> {
        let full = format!("{}/{pool}", self.group()?);
        let rows = self.volumes()?;
        let healthy = |row: &&Row| !matches!(flag(row, 8), 'F' | 'M' | 'p');
        let Some(row) = self.thin_pool(&rows)?.filter(healthy) else {
            return Err(Error(format!(
                "the thin pool {full} has failed, lacks a disk, or has no room for metadata: see \
                 `lvs -o+lv_health_status {full}`"
            )));
        };
        let total_bytes = row.number("lv_size")?;
        Ok(Space {
            total_bytes,
            free_bytes: total_bytes - share(total_bytes, row.hundredths("data_percent")?),
            metadata_percent: u8::try_from(row.hundredths("metadata_percent")?.div_ceil(100)).ok(),
            snapshots: true,
        })
    }

    fn no_snapshots(&self) -> Error {
        Error(format!("the volume group {} takes no snapshots: use a thin pool", self.group))
    }

    fn create(&self, name: &str, bytes: u64, origin: Option<&str>) -> Result<(), Error> {
        let size = format!("{bytes}b");
        let words: &[&str] = match (&self.thin, origin) {
            (None, Some(_)) => return Err(self.no_snapshots()),
            // LVM wipes before udev looks, so nothing that was there is started.
            (None, None) => &["--size", &size, "--zero=y", "--wipesignatures=y", &self.group],
            (Some(pool), None) => &["--virtualsize", &size, "--thinpool", pool, &self.group],
            (Some(_), Some(origin)) => &["--snapshot", "--permission=rw", &self.full(origin)?],
        };
        let usable = ["--yes", "--name", name, "--setactivationskip=n", "--activate=y"];
        self.change("lvcreate", &[&usable, words].concat(), LONG)
    }

    fn extend(&self, row: &Row, bytes: u64) -> Result<(), Error> {
        if row.number("lv_size")? >= bytes {
            return Ok(());
        }
        let words = ["--size", &format!("{bytes}b"), &self.full(row.text("lv_name"))?];
        self.change("lvextend", &words, USUAL)
    }

    fn start(&self, row: &Row) -> Result<(), Error> {
        let name = row.text("lv_name");
        let (full, path) = (self.full(name)?, self.path(name));
        if flag(row, 4) != 'a' {
            self.change("lvchange", &["--activate=y", "--ignoreactivationskip", &full], LONG)?;
        }
        if !path.exists() {
            // A killed command may not have waited for udev.
            self.change("lvchange", &["--refresh", &full], USUAL)?;
        }
        if path.exists() {
            return Ok(());
        }
        Err(Error(format!(
            "{} has not appeared: check udev, and `volume_list` in lvm.conf",
            path.display()
        )))
    }
}

/// Returns so many hundredths of a percent of `bytes`.
fn share(bytes: u64, hundredths: u64) -> u64 {
    u64::try_from(u128::from(bytes) * u128::from(hundredths) / 10_000).unwrap_or(bytes)
}

impl Pool for Lvm {
    fn check(&self, blank: Option<&str>) -> Result<(), Error> {
        self.check_tools()?;
        match blank.map(|disk| self.progress(&blank::device(disk)?)).transpose()? {
            None => self.check_existing(),
            Some(Progress::Done) => self.check_settings(&self.listed()?),
            Some(Progress::Blank | Progress::Labelled | Progress::Unfinished) => Ok(()),
        }
    }

    fn found(&self, blank: &str) -> Result<(), Error> {
        self.check(Some(blank))?;
        self.found_group(&blank::device(blank)?)
    }

    fn adopt(&self) -> Result<(), Error> {
        self.check(None)
    }

    fn space(&self) -> Result<Space, Error> {
        if let Some(pool) = &self.thin {
            return self.thin_space(pool);
        }
        self.resume()?;
        let rows = report("vgs", "vg_size,vg_free", &[self.group()?])?;
        let missing = || Error(format!("the volume group {} is missing", self.group));
        let row = rows.first().ok_or_else(missing)?;
        let (total_bytes, free_bytes) = (row.number("vg_size")?, row.number("vg_free")?);
        Ok(Space { total_bytes, free_bytes, metadata_percent: None, snapshots: false })
    }

    fn names(&self) -> Result<Vec<String>, Error> {
        let rows = self.volumes()?;
        let own = rows.iter().filter(|row| self.owns(row));
        Ok(own.map(|row| row.text("lv_name").to_owned()).collect())
    }

    fn make(&self, name: &str, bytes: u64, origin: Option<&str>) -> Result<(), Error> {
        name::check(name)?;
        let bytes = name::size(bytes, SECTOR)?;
        if origin.is_some() && self.thin.is_none() {
            return Err(self.no_snapshots());
        }
        let mut rows = self.volumes()?;
        self.check_settings(&rows)?;
        if self.find(&rows, name).is_none() {
            origin.map(|origin| self.existing(&rows, origin)).transpose()?;
            self.create(name, bytes, origin)?;
            rows = self.listed()?;
        }
        let row = self.existing(&rows, name)?;
        self.start(row)?;
        self.extend(row, bytes)?;
        if self.thin.is_none() {
            blank::clear_ends(&self.path(name))?;
        }
        Ok(())
    }

    fn grow(&self, name: &str, bytes: u64) -> Result<(), Error> {
        let bytes = name::size(bytes, SECTOR)?;
        self.extend(self.existing(&self.volumes()?, name)?, bytes)
    }

    fn activate(&self, name: &str) -> Result<(), Error> {
        self.start(self.existing(&self.volumes()?, name)?)
    }

    fn snapshot(&self, disk: &str, name: &str) -> Result<(), Error> {
        name::check(name)?;
        if self.thin.is_none() {
            return Err(self.no_snapshots());
        }
        // One run, without the synced copies of the group's metadata in /etc.
        let quick = ["--snapshot", "--setactivationskip=y", "--autobackup=n"];
        let taken =
            run("lvcreate", &[&quick[..], &["--name", name, &self.full(disk)?]].concat(), SHORT);
        // The next snapshot has no time for repairs.
        taken.map(drop).map_err(|error| error.after(self.volumes().map(drop)))
    }

    fn remove(&self, name: &str) -> Result<(), Error> {
        let full = self.full(name)?;
        let rows = self.volumes()?;
        if self.find(&rows, name).is_none() {
            let is_taken = rows.iter().any(|row| row.text("lv_name") == name);
            if is_taken || self.behind(&rows)?.is_none() {
                return Ok(());
            }
            // The kernel still has its blocks. LVM tells it only along with another change.
            self.create(name, SECTOR, None)?;
        }
        self.change("lvremove", &["--yes", &full], LONG)
    }
}
