//! Notices when this node has not served, and tells the others in a transient attribute.

use crate::input::Input;
use crm_controller::Event;
use crm_operations::incident::lapses::{ATTRIBUTE, Lapse, What};
use crm_proto::gaps::{self, Gap, Gaps, STILL_MS};
use std::cmp::Reverse;
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, watch};
use tokio::time::sleep;

/// Pause between two looks, in milliseconds.
const PACE_MS: u64 = 500;
/// This daemon has stood still after this time without a look. It is below the limit of
/// `crm-blockd` by one of its beats, or a short pause would pass for a hang of that daemon.
const PAUSE_MS: u64 = STILL_MS - 250;
/// Daemons that stop within this time have stopped together.
const TOGETHER_MS: u64 = 1_000;
/// A lapse that ended longer ago than this is no news.
const NEWS_MS: u64 = 60_000;
/// Failed writes are told when there was none for this long, and not with each new one.
const FAILING_MS: u64 = 5_000;
/// How many lapses the attribute has at most.
const TOLD_MAX: usize = 32;

/// Compares the clock of this daemon with the signs of life of `crm-blockd`.
#[derive(Debug, Default)]
struct Watch {
    /// What began earlier belongs to another session.
    started_ms: u64,
    /// The last sign of life of `crm-blockd`, and how many looks have found no newer one.
    pulse: (u64, u64),
    /// The standstills of this daemon, and of the machine.
    own: Vec<Lapse>,
    told: Vec<Lapse>,
}

/// Looks as long as the daemon runs. `open` says whether this node is writing an incident.
pub(super) async fn run(events: mpsc::UnboundedSender<Input>, open: watch::Receiver<bool>) {
    let mut watch = Watch { started_ms: crm_host::wall_ms(), ..Watch::default() };
    let mut last = Instant::now();
    loop {
        sleep(Duration::from_millis(PACE_MS)).await;
        let read = || gaps::read(&crm_host::paths::run_dir());
        let Ok(read) = tokio::task::spawn_blocking(read).await else { return };
        let gaps = read.unwrap_or_else(|error| {
            tracing::debug!(%error, "cannot read the waits of crm-blockd");
            None
        });
        let before = std::mem::replace(&mut last, Instant::now());
        let passed_ms = u64::try_from((last - before).as_millis()).unwrap_or(u64::MAX);
        let lapses = watch.look(crm_host::wall_ms(), passed_ms, gaps.as_ref());
        if watch.tell(lapses, *open.borrow()) {
            let value = Some(serde_json::json!(watch.told).to_string());
            let event = Event::SetAttr { name: ATTRIBUTE.to_owned(), value };
            if events.send(Input::Event(event)).is_err() {
                return;
            }
        }
    }
}

impl Watch {
    /// Returns the recent lapses. `passed_ms` is the time since the last look.
    fn look(&mut self, now_ms: u64, passed_ms: u64, gaps: Option<&Gaps>) -> Vec<Lapse> {
        if passed_ms >= PAUSE_MS {
            let lapse = standstill(now_ms.saturating_sub(passed_ms), now_ms, gaps);
            self.own.extend((lapse.from_ms + PAUSE_MS <= now_ms).then_some(lapse));
        }
        let recent = |lapse: &Lapse| lapse.until_ms.is_none_or(|ms| now_ms.abs_diff(ms) < NEWS_MS);
        self.own.retain(recent);
        let mut all = Vec::new();
        if let Some(Gaps { alive_ms, all: gaps }) = gaps {
            // Looks are counted, because the wall clock may be set.
            self.pulse = (*alive_ms, if self.pulse.0 == *alive_ms { self.pulse.1 + 1 } else { 0 });
            if self.pulse.1 * PACE_MS >= STILL_MS {
                all.push(Lapse { what: What::Blockd, from_ms: *alive_ms, until_ms: None });
            }
            all.extend(gaps.iter().filter_map(|gap| of_gap(gap, now_ms)));
        }
        let paused = |lapse: &Lapse| {
            let same = |own: &Lapse| own.what == What::Machine && own.from_ms == lapse.from_ms;
            lapse.what == What::Blockd && self.own.iter().any(same)
        };
        all.retain(|lapse| lapse.from_ms >= self.started_ms && recent(lapse) && !paused(lapse));
        all.extend(self.own.iter().cloned());
        all
    }

    /// Returns whether the attribute changes. Each change is an entry in the log, and a slow disk
    /// makes requests wait all the time. So only a fault is told outside an incident.
    fn tell(&mut self, mut lapses: Vec<Lapse>, open: bool) -> bool {
        lapses.sort_by_key(|lapse| (!lapse.is_fault(), Reverse(lapse.until_ms)));
        lapses.truncate(TOLD_MAX);
        let news = lapses.iter().any(|new| (open || new.is_fault()) && !self.told.contains(new));
        if news {
            self.told = lapses;
        }
        news
    }
}

/// Describes a standstill of this daemon. If `crm-blockd` stopped with it, so did the machine.
fn standstill(from_ms: u64, until_ms: u64, gaps: Option<&Gaps>) -> Lapse {
    let mut stops = gaps.into_iter().flat_map(|gaps| {
        let ended = gaps.all.iter().filter(|gap| gap.what == gaps::What::Still);
        // It may not have run since the pause.
        ended.map(|gap| gap.from_ms).chain([gaps.alive_ms])
    });
    let together = stops.find(|ms| ms.abs_diff(from_ms) <= TOGETHER_MS);
    let (what, from_ms) = together.map_or((What::Crmd, from_ms), |ms| (What::Machine, ms));
    Lapse { what, from_ms, until_ms: Some(until_ms) }
}

fn of_gap(gap: &Gap, now_ms: u64) -> Option<Lapse> {
    let what = match gap.what.clone() {
        gaps::What::Still => What::Blockd,
        gaps::What::Waited { volume } => What::Waited { volume },
        gaps::What::Failed { volume } if now_ms.abs_diff(gap.until_ms) >= FAILING_MS => {
            What::Failed { volume }
        }
        gaps::What::Failed { .. } | gaps::What::Unknown => return None,
    };
    Some(Lapse { what, from_ms: gap.from_ms, until_ms: Some(gap.until_ms) })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lapse(what: What, from_ms: u64, until_ms: Option<u64>) -> Lapse {
        Lapse { what, from_ms, until_ms }
    }

    fn still(from_ms: u64, until_ms: u64) -> Gaps {
        Gaps { alive_ms: until_ms, all: vec![Gap { what: gaps::What::Still, from_ms, until_ms }] }
    }

    #[test]
    fn the_machine_was_paused_only_if_blockd_stood_still_too() {
        let (asleep, awake) = (Gaps { alive_ms: 10_200, all: Vec::new() }, still(10_200, 22_000));
        for first in [&asleep, &awake] {
            let (mut watch, paused) =
                (Watch::default(), [lapse(What::Machine, 10_200, Some(22_000))]);
            assert_eq!(watch.look(22_000, 12_000, Some(first)), paused);
            assert_eq!(watch.look(22_500, 500, Some(&awake)), paused);
        }
        for gaps in [None, Some(&Gaps { alive_ms: 21_900, all: Vec::new() })] {
            let found = Watch::default().look(22_000, 12_000, gaps);
            assert_eq!(found, [lapse(What::Crmd, 10_000, Some(22_000))]);
        }
    }

    #[test]
    fn a_hang_of_blockd_is_told_while_it_lasts() {
        let (mut watch, silent) = (Watch::default(), Gaps { alive_ms: 9_900, all: Vec::new() });
        for now_ms in [10_000, 10_500, 11_000, 11_500] {
            assert_eq!(watch.look(now_ms, 500, Some(&silent)), []);
        }
        assert_eq!(watch.look(12_000, 500, Some(&silent)), [lapse(What::Blockd, 9_900, None)]);
        let ended = watch.look(12_500, 500, Some(&still(9_900, 12_400)));
        assert_eq!(ended, [lapse(What::Blockd, 9_900, Some(12_400))]);
    }

    #[test]
    fn what_began_before_this_daemon_is_not_told() {
        let mut watch = Watch { started_ms: 11_000, ..Watch::default() };
        assert_eq!(watch.look(12_500, 500, Some(&still(9_900, 12_400))), []);
    }

    #[test]
    fn a_wait_is_told_once_and_only_in_an_incident() {
        let waits = vec![lapse(What::Waited { volume: "v".to_owned() }, 0, Some(1_500))];
        let mut watch = Watch::default();
        let told = [false, true, true].map(|open| watch.tell(waits.clone(), open));
        assert_eq!(told, [false, true, false]);
        assert!(watch.tell(vec![lapse(What::Blockd, 5_000, None)], false));
    }
}
