//! Reads the clocks of the members. A snapshot must not expire because one of them is wrong.

use super::errands::send;
use crate::change::Client;
use crm_core::storage::KEPT_MS;
use crm_proto::storage::Errand;
use futures::future::join_all;
use std::time::{Duration, Instant};

const LIMIT: Duration = Duration::from_millis(500);
/// A clock that gains more than this between two looks has jumped, in milliseconds.
const JUMP_MS: u64 = 60_000;

/// Returns the earliest and the latest time among the members that answer.
pub(super) async fn range(client: &Client) -> (u64, u64) {
    let alive = client.alive();
    let able = client.handle.state().borrow().has_ids();
    let others = alive.iter().filter(|node| able && *node != client.handle.name());
    let answers = join_all(others.map(|node| send(client, node, Errand::Clock, LIMIT))).await;
    let times = answers.into_iter().filter_map(|answer| answer.ok()?.concat().parse::<u64>().ok());
    let own = crm_host::wall_ms();
    times.fold((own, own), |(first, last), time| (first.min(time), last.max(time)))
}

/// Follows a clock, but believes a jump forwards only after a day.
#[derive(Debug, Default)]
pub(super) struct Steady {
    /// The last time that was believed, and when.
    last: Option<(u64, Instant)>,
}

impl Steady {
    pub(super) fn read(&mut self, wall_ms: u64, now: Instant) -> u64 {
        if let Some((then_ms, then)) = self.last {
            let passed = u64::try_from((now - then).as_millis()).unwrap_or(u64::MAX);
            let expected = then_ms.saturating_add(passed);
            if wall_ms > expected.saturating_add(JUMP_MS) && passed < KEPT_MS {
                return expected;
            }
        }
        self.last = Some((wall_ms, now));
        wall_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_jump_forwards_is_believed_only_after_a_day() {
        let mut steady = Steady::default();
        let start = Instant::now();
        let year = 365 * KEPT_MS;
        let after = |ms| start + Duration::from_millis(ms);
        assert_eq!(steady.read(5000, start), 5000);
        assert_eq!(steady.read(year, after(1000)), 6000);
        assert_eq!(steady.read(7100, after(2000)), 7100, "the clock was set right again");
        assert_eq!(steady.read(year, after(KEPT_MS)), KEPT_MS + 5100);
        assert_eq!(steady.read(year, after(KEPT_MS + 2000)), year);
        assert_eq!(steady.read(9, after(KEPT_MS + 3000)), 9);
    }
}
