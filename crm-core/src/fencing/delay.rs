//! Delays that decide which of two nodes survives when both try to fence each other.

use super::device::Device;
use super::hosts::pairs;
use crate::cib::parse_duration_ms;
use fnv::FnvHasher;
use std::hash::Hasher;

/// Returns the weight of a resource instance for [`priority_delay_ms`]: its priority, plus one if
/// it is promoted and its priority is not 0.
#[must_use]
pub const fn weight(priority: i64, promoted: bool) -> i64 {
    priority.saturating_add((promoted && priority != 0) as i64)
}

/// Returns how long this side waits before it fences the other, in milliseconds
/// (`priority-fencing-delay`). The side with more weight does not wait. With equal weights, the
/// node whose name comes first does not wait, so that only one of them fences at once. (In
/// Pacemaker, neither waits then.)
#[must_use]
pub fn priority_delay_ms(delay_ms: u64, here: (&str, i64), there: (&str, i64)) -> u64 {
    let stronger = match here.1.cmp(&there.1) {
        std::cmp::Ordering::Greater => true,
        std::cmp::Ordering::Less => false,
        std::cmp::Ordering::Equal => here.0 <= there.0,
    };
    if stronger { 0 } else { delay_ms }
}

/// Returns a random number that differs between devices (splitmix64 over FNV-1a).
fn mixed(dice: u64, name: &str) -> u64 {
    let mut hash = FnvHasher::with_key(FnvHasher::default().finish() ^ dice);
    hash.write(name.as_bytes());
    let mut x = hash.finish();
    x = (x ^ (x >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    x = (x ^ (x >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    x ^ (x >> 31)
}

impl Device {
    /// Returns the device's own delay before it fences `target`, in milliseconds:
    /// `pcmk_delay_base`, or a random value from there up to `pcmk_delay_max` if that is larger.
    /// Both options also take `NODE:DELAY;NODE:DELAY`.
    #[must_use]
    pub fn delay_ms(&self, target: &str, dice: u64) -> u64 {
        let own = |name: &str| {
            let text = self.params.get(name)?;
            let map = pairs(text);
            if map.is_empty() {
                return parse_duration_ms(text);
            }
            let found = map.into_iter().find(|(node, _)| node.eq_ignore_ascii_case(target));
            found.and_then(|(_, delay)| parse_duration_ms(&delay))
        };
        let base = own("pcmk_delay_base").unwrap_or(0);
        let max = own("pcmk_delay_max").unwrap_or(0);
        match max.checked_sub(base) {
            Some(span) if span > 0 => base + mixed(dice, &self.id) % span.saturating_add(1).max(1),
            Some(_) | None => base,
        }
    }
}
