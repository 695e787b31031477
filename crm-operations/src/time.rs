//! Formats times for people.

use jiff::Timestamp;
use jiff::tz::TimeZone;

/// Formats milliseconds since the epoch as `Mon Dec 10 13:53:21 2018`.
#[must_use]
pub fn long(when_ms: u64, zone: &TimeZone) -> String {
    moment(when_ms).map_or_else(
        || format!("{when_ms} ms since the epoch"),
        |t| t.to_zoned(zone.clone()).strftime("%a %b %e %H:%M:%S %Y").to_string(),
    )
}

/// Formats milliseconds since the epoch as `2018-12-10 13:53:21`, or as `-` if the time is not
/// known (0).
pub fn sortable(when_ms: u64, zone: &TimeZone) -> String {
    if when_ms == 0 {
        return "-".to_owned();
    }
    moment(when_ms).map_or_else(
        || format!("{when_ms} ms"),
        |t| t.to_zoned(zone.clone()).strftime("%Y-%m-%d %H:%M:%S").to_string(),
    )
}

/// Formats a duration as `5s`, `20ms` or `2m`.
pub fn span(ms: u64) -> String {
    match ms {
        _ if ms >= 60_000 && ms.is_multiple_of(60_000) => format!("{}m", ms / 60_000),
        _ if ms >= 1_000 && ms.is_multiple_of(1_000) => format!("{}s", ms / 1_000),
        _ if ms >= 1_000 => format!("{}.{:03}s", ms / 1_000, ms % 1_000),
        _ => format!("{ms}ms"),
    }
}

/// Formats a measured duration as `1.8 s`, `4 min 2 s` or `3 h 12 min`.
#[must_use]
pub fn measured(ms: u64) -> String {
    let (tenths, s) = (ms.saturating_add(50) / 100, ms / 1_000);
    match s {
        0..120 => format!("{}.{} s", tenths / 10, tenths % 10),
        120..3_600 => format!("{} min {} s", s / 60, s % 60),
        3_600..172_800 => format!("{} h {} min", s / 3_600, s / 60 % 60),
        _ => format!("{} days", s / 86_400),
    }
}

/// Returns by how many seconds a zone is ahead of UTC at a time.
pub fn offset_s(when_ms: u64, zone: &TimeZone) -> i32 {
    moment(when_ms).map_or(0, |at| zone.to_offset(at).seconds())
}

fn moment(when_ms: u64) -> Option<Timestamp> {
    Timestamp::from_millisecond(i64::try_from(when_ms).ok()?).ok()
}
