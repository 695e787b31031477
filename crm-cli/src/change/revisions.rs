//! Finds stored versions of the configuration, and compares the present one with them.

use crate::fail::Fail;
use crate::shell::Shell;
use crm_core::cib::Cib;
use crm_core::diff::diff;
use crm_core::store::Revision;
use crm_core::temporary;

/// Begins the message of a version that `crm apply` has made.
pub(crate) const APPLIED: &str = "crm apply";

/// Returns a version that is still stored.
pub(crate) fn stored(shell: &mut Shell<'_>, version: u64) -> Result<Box<Revision>, Fail> {
    shell.daemon.revision(version)?.ok_or_else(|| {
        let why = format!("version {version} of the configuration is not stored");
        Fail::with_remedy(why, "`crm log` lists the versions that are stored")
    })
}

/// Returns the newest stored version whose message begins with one of these words.
pub(crate) fn newest(shell: &mut Shell<'_>, words: &[&str]) -> Result<Option<Box<Revision>>, Fail> {
    for version in (1..=shell.daemon.cib()?.0).rev() {
        let found = shell.daemon.revision(version)?;
        if found.as_ref().is_none_or(|r| words.iter().any(|word| r.message.starts_with(word))) {
            return Ok(found);
        }
    }
    Ok(None)
}

/// Returns whether there was a `crm apply`, and the cluster has moved away from it.
pub(crate) fn has_drifted(shell: &mut Shell<'_>, now: &Cib) -> Result<bool, Fail> {
    let Some(applied) = newest(shell, &[APPLIED])? else { return Ok(false) };
    Ok(!diff(&expected(temporary::without(&applied.cib).0, now)?, now).is_empty())
}

/// Adds to `wanted` those parts of `now` that do not count as drift.
pub(crate) fn expected(mut wanted: Cib, now: &Cib) -> Result<Cib, Fail> {
    crate::files::text_file::fill_in(now, &mut wanted, crm_core::cib::Ports::OneEach)?;
    temporary::keep(now, &mut wanted);
    temporary::keep_starts(now, &mut wanted);
    Ok(wanted)
}
