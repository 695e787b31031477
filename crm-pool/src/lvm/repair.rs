//! Repairs what a killed command or a power cut has left: suspended devices, and a thin pool whose
//! record in LVM is ahead of the kernel's.
//!
//! LVM records a change of a thin pool under the next transaction number. Then it tells the kernel
//! the change, and last the number.

use super::command::{Row, run};
use super::{LONG, Lvm};
use crate::limit::USUAL;
use crate::{Error, devices, name, tool};

/// Returns a name as the device mapper has it. A single `-` separates the parts there.
fn mapped(name: &str) -> String {
    name.replace('-', "--")
}

impl Lvm {
    /// Resumes what is suspended. `lvchange` waits for the lock of the group, so it does not
    /// disturb a command that still runs.
    pub(super) fn resume(&self) -> Result<(), Error> {
        let group = self.group()?;
        let prefix = format!("{}-", mapped(group));
        let mut suspended = Vec::new();
        for device in devices::all()? {
            let whole = device.attribute("dm/name");
            let Some(rest) = whole.strip_prefix(&prefix) else { continue };
            let rest = rest.replace("--", "/");
            let name = rest.split('-').next().unwrap_or_default().replace('/', "-");
            let name = name.trim_end_matches("_tdata").trim_end_matches("_tmeta");
            let is_pool = self.thin.as_deref() == Some(name);
            if (is_pool || name::is_ours(name)) && device.attribute("dm/suspended") == "1" {
                suspended.push((!is_pool, format!("{group}/{name}")));
            }
        }
        // The thin pool comes first, because its volumes cannot resume before it.
        suspended.sort();
        suspended.dedup();
        suspended.iter().try_for_each(|(_, full)| {
            tracing::warn!(volume = full, "resuming a logical volume that was left suspended");
            run("lvchange", &["--refresh", full], USUAL).map(drop)
        })
    }

    /// Returns the device that takes the messages for the thin pool.
    fn target(&self, pool: &Row) -> String {
        format!("{}-{}-tpool", mapped(&self.group), mapped(pool.text("lv_name")))
    }

    /// Returns the kernel's transaction number, if it lacks the last change in `rows`.
    pub(super) fn behind(&self, rows: &[Row]) -> Result<Option<u64>, Error> {
        let Some(pool) = self.thin_pool(rows)? else { return Ok(None) };
        let Some(previous) = pool.number("transaction_id")?.checked_sub(1) else { return Ok(None) };
        let status = tool::run("dmsetup", &["status", "--noflush", &self.target(pool)], USUAL)?;
        // A pool that has failed has a word in this place.
        let kernel = status.split_whitespace().nth(3).and_then(|number| number.parse().ok());
        Ok(kernel.filter(|&kernel| kernel == previous))
    }

    /// Removes a volume of ours whose creation has not reached its end. It has never been usable.
    /// Returns whether there was one.
    pub(super) fn drop_half_made(&self, rows: &[Row]) -> Result<bool, Error> {
        let (Some(kernel), Some(pool)) = (self.behind(rows)?, self.thin_pool(rows)?) else {
            return Ok(false);
        };
        // A volume has the number that the pool had before it.
        let is_last = |row: &&Row| self.owns(row) && row.number("transaction_id") == Ok(kernel);
        let Some(row) = rows.iter().find(is_last) else { return Ok(false) };
        let full = self.full(row.text("lv_name"))?;
        tracing::warn!(volume = full, "removing a logical volume that was left half made");
        // LVM sends the change again. If the kernel has that snapshot already, it refuses, and
        // from then on every change of the pool fails.
        let delete = format!("delete {}", row.number("thin_id")?);
        let deleted = tool::run("dmsetup", &["message", &self.target(pool), "0", &delete], USUAL);
        match deleted {
            Err(error) if !error.0.contains("No data available") => Err(error),
            _ => self.change("lvremove", &["--yes", &full], LONG).map(|()| true),
        }
    }
}
