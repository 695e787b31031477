//! Selects the link for calls to a peer. This is a pure decision: its input is the state of the
//! links, its result a link number.

use std::time::{Duration, Instant};

/// What is known of one link to a peer.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Path {
    /// Since when heartbeats arrive in both directions; `None` = the link is down.
    pub(crate) up: Option<Instant>,
    /// When we sent the newest heartbeat that the peer has received on this link.
    pub(crate) answered: Option<Instant>,
    /// When a call on this link last failed.
    pub(crate) failed: Option<Instant>,
}

impl Path {
    /// Returns whether the link is up and no call failed after the newest heartbeat that the peer
    /// received.
    fn is_trusted(&self) -> bool {
        let answered_since = |at| self.answered.is_some_and(|answered| answered > at);
        self.up.is_some() && self.failed.is_none_or(answered_since)
    }

    /// Returns whether the link has been trusted for at least `settle`, so that it is safe to
    /// return to it.
    fn is_settled(&self, now: Instant, settle: Duration) -> bool {
        let old = |at| now.saturating_duration_since(at) >= settle;
        self.is_trusted() && self.up.is_some_and(old) && self.failed.is_none_or(old)
    }
}

/// Returns the link to use now. Lower numbers are preferred, but a working link is left only for a
/// lower one that has settled. A link that does not work is left at once, unless no other is
/// better.
pub(crate) fn choose(now: Instant, paths: &[Path], current: usize, settle: Duration) -> usize {
    let first = |fits: &dyn Fn(&Path) -> bool| paths.iter().position(fits);
    let used = paths.get(current);
    if let Some(earlier) =
        first(&|path| path.is_settled(now, settle)).filter(|link| *link < current)
    {
        return earlier;
    }
    if used.is_some_and(Path::is_trusted) {
        return current;
    }
    let trusted = first(&Path::is_trusted);
    let kept = used.filter(|path| path.up.is_some()).map(|_| current);
    let up = first(&|path| path.up.is_some());
    let listed = used.map(|_| current);
    trusted.or(kept).or(up).or(listed).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SETTLE: Duration = Duration::from_millis(1800);

    /// Links at 10 s, by words: `up AGE`, then `answered AGE` and `failed AGE` in milliseconds
    /// ago, or `down`.
    fn check(links: &[&str], current: usize, want: usize) {
        let now = Instant::now() + Duration::from_secs(10);
        let path = |text: &&str| {
            let mut words = text.split(' ');
            let mut path = Path::default();
            while let Some(word) = words.next() {
                let ago = words.next().and_then(|ms| ms.parse().ok()).map(Duration::from_millis);
                let at = ago.and_then(|ago| now.checked_sub(ago));
                match word {
                    "up" => path.up = at,
                    "answered" => path.answered = at,
                    "failed" => path.failed = at,
                    _ => {}
                }
            }
            path
        };
        let paths: Vec<Path> = links.iter().map(path).collect();
        assert_eq!(choose(now, &paths, current, SETTLE), want, "{links:?} from {current}");
    }

    #[test]
    fn the_first_link_is_used_until_it_is_down_and_again_when_it_has_settled() {
        check(&["up 5000", "up 5000"], 0, 0);
        check(&["down", "up 100"], 0, 1);
        check(&["up 100", "up 5000"], 1, 1);
        check(&["up 1800", "up 5000"], 1, 0);
        check(&["down", "up 5000", "up 9000"], 2, 1);
        check(&["down", "up 500", "up 9000"], 2, 2);
    }

    #[test]
    fn a_failed_call_is_enough_to_leave_a_link_and_an_answered_beat_to_trust_it_again() {
        check(&["up 5000 answered 90 failed 10", "up 5000 answered 90"], 0, 1);
        check(&["up 5000 answered 10 failed 90", "up 5000"], 0, 0);
        check(&["up 5000 answered 10 failed 90", "up 5000"], 1, 1);
        check(&["up 5000 answered 10 failed 2000", "up 5000"], 1, 0);
    }

    #[test]
    fn without_a_better_one_the_link_in_use_is_kept() {
        check(&["down", "down"], 1, 1);
        check(&["up 100 failed 5", "up 100 failed 5"], 1, 1);
        check(&["up 100 failed 5", "down"], 0, 0);
        check(&["up 100 failed 5", "down"], 1, 0);
        check(&["down"], 3, 0);
        check(&[], 0, 0);
    }
}
