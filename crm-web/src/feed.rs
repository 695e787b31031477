//! Keeps the newest status. All clients share it, so their number does not matter to `crmd`.

use crate::crmd::{decode, exchange, unexpected, within};
use crate::problem::Problem;
use crm_core::refusal::Code;
use crm_operations::overview::Overview;
use crm_proto::local::{Reply, Request, StatusReply};
use jiff::tz::TimeZone;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use tokio::sync::{Notify, watch};

/// The status is renewed after this time even if crmd tells of no change, in milliseconds.
const RENEW_MS: u64 = 2_000;
/// The pause after a status is this many times as long as it took, within [`PAUSES`].
const PAUSE_FACTOR: u32 = 10;
const PAUSES: [Duration; 2] = [Duration::from_millis(100), Duration::from_secs(2)];
/// The last status counts for this long while crmd restarts.
const GRACE: Duration = Duration::from_secs(3);
/// A status is out of date after this time, because crmd hangs.
const AGE_MAX: Duration = Duration::from_secs(7);

/// One status, and what has been derived from it.
#[derive(Debug)]
pub(crate) struct Snapshot {
    pub(crate) status: StatusReply,
    zone: TimeZone,
    /// When it was asked for.
    taken: Instant,
    overview: OnceLock<Overview>,
    pub(crate) serving: OnceLock<crm_operations::health::Serving>,
    pub(crate) metrics: OnceLock<String>,
}

impl Snapshot {
    pub(crate) fn new(status: StatusReply, zone: TimeZone, taken: Instant) -> Self {
        Self {
            status,
            zone,
            taken,
            overview: OnceLock::new(),
            serving: OnceLock::new(),
            metrics: OnceLock::new(),
        }
    }

    pub(crate) fn overview(&self) -> &Overview {
        self.overview.get_or_init(|| Overview::new(&self.status, &self.zone))
    }

    pub(crate) const fn zone(&self) -> &TimeZone {
        &self.zone
    }
}

#[derive(Debug, Default)]
struct Latest {
    snapshot: Option<Arc<Snapshot>>,
    /// Since when crmd does not answer, and why.
    trouble: Option<(Instant, Problem)>,
}

impl Latest {
    fn fresh(&self) -> Option<Arc<Snapshot>> {
        self.snapshot.clone().filter(|snapshot| snapshot.taken.elapsed() < AGE_MAX)
    }

    /// Returns whether this says how crmd is. An old status does not: this process may have paused.
    fn is_known(&self) -> bool {
        self.trouble.is_some() || self.fresh().is_some()
    }

    /// Returns the status, also for the time `grace` after crmd has stopped answering.
    fn status(&self, grace: Duration) -> Result<Arc<Snapshot>, Problem> {
        match (&self.trouble, self.fresh()) {
            (Some((since, _)), Some(snapshot)) if since.elapsed() < grace => Ok(snapshot),
            (Some((_, problem)), _) => Err(problem.clone()),
            (None, fresh) => fresh.ok_or_else(|| {
                Problem::new(Code::Unavailable, "crmd on this node sends no status")
            }),
        }
    }
}

/// The source of statuses.
#[derive(Debug, Clone, Default)]
pub(crate) struct Feed {
    latest: watch::Sender<Latest>,
    hurry: Arc<Notify>,
}

impl Feed {
    /// Returns the newest status, unless it is out of date.
    pub(crate) async fn current(&self) -> Result<Arc<Snapshot>, Problem> {
        self.wait(GRACE, Latest::is_known).await;
        self.latest.borrow().status(Duration::ZERO)
    }

    /// The same, but waits a moment for a crmd that restarts.
    pub(crate) async fn renewed(&self) -> Result<Arc<Snapshot>, Problem> {
        self.wait(GRACE, |latest| latest.status(Duration::ZERO).is_ok()).await;
        self.latest.borrow().status(Duration::ZERO)
    }

    /// The same as [`Self::current`], but a restart of crmd goes unnoticed.
    pub(crate) async fn patient(&self) -> Result<Arc<Snapshot>, Problem> {
        self.wait(GRACE, Latest::is_known).await;
        self.latest.borrow().status(GRACE)
    }

    /// Has crmd asked at once unless the latest answer is `enough`, and waits for one that is.
    async fn wait(&self, limit: Duration, enough: impl Fn(&Latest) -> bool) {
        let mut latest = self.latest.subscribe();
        let ends = |latest: &Latest| {
            let ends = enough(latest);
            if !ends {
                self.hurry.notify_one();
            }
            ends
        };
        if within(limit, latest.wait_for(ends)).await.is_none() {
            tracing::debug!("no new status has come");
        }
    }

    /// Waits for a status that has what was changed before this call.
    pub(crate) async fn catch_up(&self) {
        let now = Instant::now();
        let new =
            |l: &Latest| l.trouble.is_some() || l.snapshot.as_ref().is_some_and(|s| s.taken >= now);
        self.wait(AGE_MAX, new).await;
    }

    /// Asks for the status after each change, for ever.
    pub(crate) async fn run(self) {
        let (zone, mut step) = (TimeZone::system(), 0);
        loop {
            let began = Instant::now();
            match status(zone.clone(), began).await {
                // A daemon that starts has no state for a moment. The old one then counts longer.
                Ok(new)
                    if new.status.mode == crm_proto::local::Mode::Joining && self.is_in_grace() => {
                }
                Ok(new) => drop(
                    self.latest
                        .send_replace(Latest { snapshot: Some(Arc::new(new)), trouble: None }),
                ),
                Err(problem) => self.fail(problem),
            }
            tokio::time::sleep((began.elapsed() * PAUSE_FACTOR).clamp(PAUSES[0], PAUSES[1])).await;
            let request = [Request::Changed { after: step, wait_ms: RENEW_MS }];
            tokio::select! {
                biased;
                () = self.hurry.notified() => {}
                line = exchange(&request) => match line.and_then(|line| decode(&line)) {
                    Ok(Reply::Changed(new)) => step = new,
                    Ok(_) => self.fail(unexpected()),
                    Err(problem) => self.fail(problem),
                },
            }
        }
    }

    fn is_in_grace(&self) -> bool {
        self.latest.borrow().trouble.as_ref().is_some_and(|(since, _)| since.elapsed() < GRACE)
    }

    fn fail(&self, problem: Problem) {
        self.latest.send_modify(|latest| {
            let since = latest.trouble.take().map_or_else(Instant::now, |(since, _)| since);
            latest.trouble = Some((since, problem));
        });
    }
}

async fn status(zone: TimeZone, began: Instant) -> Result<Snapshot, Problem> {
    let Reply::Status(status) = decode(&exchange(&[Request::Status]).await?)? else {
        return Err(unexpected());
    };
    Ok(Snapshot::new(*status, zone, began))
}
