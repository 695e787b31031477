//! Time: the zone in which it is shown, and pauses.

pub(crate) use crm_operations::time::{long, offset_s, sortable, span};
use jiff::tz::TimeZone;

/// Returns the time zone of this machine. `TimeZone::system` first lists all zones, which takes a
/// third of a short command, so it gets only the unusual cases.
pub(crate) fn local_zone() -> TimeZone {
    let file = std::fs::read("/etc/localtime").ok().filter(|_| std::env::var_os("TZ").is_none());
    file.and_then(|bytes| TimeZone::tzif("localtime", &bytes).ok()).unwrap_or_else(TimeZone::system)
}

/// Pauses between two questions about something that sends no event.
#[expect(clippy::disallowed_methods, reason = "the command line has no runtime")]
pub(crate) fn pause(time: std::time::Duration) {
    std::thread::sleep(time);
}
