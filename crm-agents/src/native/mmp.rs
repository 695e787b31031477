//! The multi-mount protection of ext4. A mount rewrites one block again and again. If that block
//! was not released, the next mount watches it, and refuses if it changes.

use super::context::{Context, Failure, note, tool};
use super::ext4::Superblock;
use crm_core::status::rc;

/// The seconds between two writes of the block. With the default of tune2fs, 5, a mount after a
/// crash waits twice as long.
const INTERVAL_S: u16 = 1;
/// What a start needs besides its waits, in seconds.
const WORK_S: u64 = 18;

/// Returns how long a mount or e2fsck watches the block at a time, in seconds.
fn watch_s(interval_s: u16) -> u64 {
    // The kernel takes 0 for its default.
    let interval_s = if interval_s == 0 { 5 } else { u64::from(interval_s) };
    let check = (2 * interval_s).clamp(5, 300);
    (2 * check + 1).min(check + 60)
}

/// Refuses a start whose timeout would be too short after a crash. Otherwise the first failover
/// would be the first start that fails.
pub(super) fn check_timeout(context: &Context, device: &str) -> Result<(), Failure> {
    // The mount watches twice, and e2fsck once more.
    let times = 2 + u64::from(context.get("run_fsck").as_deref() == Some("force"));
    let wait = times * watch_s(Superblock::of(device).mmp_interval_s.unwrap_or(INTERVAL_S));
    let needed = wait + WORK_S;
    // Without a timeout, nobody ends the agent.
    let limit_ms = context.meta("timeout").and_then(|text| text.parse::<u64>().ok());
    if limit_ms.is_none_or(|ms| ms >= needed * 1_000) {
        return Ok(());
    }
    let why = format!(
        "mmp needs `op start timeout={needed}s` or more: after a crash, the start waits {wait} s"
    );
    Err(Failure::new(rc::ERR_CONFIGURED, why))
}

/// Turns it on for a file system that is not mounted.
pub(super) fn turn_on(device: &str) -> Result<(), Failure> {
    // tune2fs would replay the journal, and lose it if a write fails.
    if Superblock::of(device).needs_recovery {
        let why = format!("mmp cannot be turned on: the journal of {device} is not replayed");
        return Err(Failure::new(rc::ERR_GENERIC, why));
    }
    tool("tune2fs", &["-O", "mmp", "-E", &format!("mmp_update_interval={INTERVAL_S}"), device])?;
    note(&format!("{device} has multi-mount protection now"));
    Ok(())
}

/// Returns what may be the reason for a failed mount, if the file system is protected. mount(8)
/// only says that something is busy.
pub(super) fn hint(device: &str) -> Option<String> {
    Superblock::of(device).mmp_interval_s.map(|_| {
        format!(
            "{device} has multi-mount protection, and may be in use on another node: `dumpe2fs -h \
             {device}` names it. If no node uses it, run `tune2fs -f -E clear_mmp {device}`"
        )
    })
}
