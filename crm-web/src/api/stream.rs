//! The stream of server-sent events.
//!
//! It begins with the whole status, so a client that has missed something needs nothing else. A
//! client that reads slowly gets fewer statuses. The token is checked again and again.

use super::reads::ToldEvent;
use crate::app::Shared;
use crate::crmd;
use crate::feed::Snapshot;
use crate::guard::Caller;
use crate::problem::Problem;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::sse::{Event, Sse};
use crm_proto::local::Cursor;
use futures::{Stream, StreamExt, stream};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{Semaphore, SemaphorePermit};

/// Time between two looks for news.
const PACE: Duration = Duration::from_millis(300);
/// Time between two signs of life, and between two checks of the token.
const TICK: Duration = Duration::from_secs(2);
/// How many streams there are at most.
static STREAMS: Semaphore = Semaphore::const_new(64);

struct Follower {
    app: Shared,
    token: String,
    /// The id of the last event that the client has.
    after: Option<u64>,
    shown: Option<Arc<Snapshot>>,
    ticked: Option<Instant>,
    _place: SemaphorePermit<'static>,
}

pub(super) async fn follow(
    State(app): State<Shared>,
    caller: Caller,
    headers: HeaderMap,
) -> Result<Sse<impl Stream<Item = Result<Event, axum::Error>>>, Problem> {
    let full =
        |_| Problem::with_status(StatusCode::TOO_MANY_REQUESTS, "this node has too many streams");
    let place = STREAMS.try_acquire().map_err(full)?;
    let me = app.feed.current().await?.status.me.clone();
    // An id counts only on the member that gave it.
    let last = headers.get("last-event-id").and_then(|value| value.to_str().ok()?.rsplit_once(':'));
    let after = last.filter(|(member, _)| *member == me).and_then(|(_, id)| id.parse().ok());
    let follower =
        Follower { app, token: caller.token, after, shown: None, ticked: None, _place: place };
    let batches =
        stream::unfold(follower, async |mut follower| Some((follower.news().await?, follower)));
    Ok(Sse::new(batches.flat_map(stream::iter)))
}

impl Follower {
    /// Returns what there is to send after a pause; `None` when the token is no longer good.
    async fn news(&mut self) -> Option<Vec<Result<Event, axum::Error>>> {
        if self.ticked.is_some() {
            tokio::time::sleep(PACE).await;
        }
        let due = self.ticked.is_none_or(|at| at.elapsed() >= TICK);
        if due {
            self.ticked = Some(Instant::now());
            if Caller::of(&self.token).await.is_err_and(|p| p.status == StatusCode::UNAUTHORIZED) {
                return None;
            }
        }
        let snapshot = match self.app.feed.current().await {
            Ok(snapshot) => snapshot,
            Err(problem) => {
                let told = self.shown.take().is_none() && !due;
                return Some(Vec::from_iter(
                    (!told).then(|| Event::default().event("stale").json_data(problem.refusal)),
                ));
            }
        };
        let (mut out, overview) = (Vec::new(), snapshot.overview());
        let changed = self
            .shown
            .as_ref()
            .is_none_or(|old| !Arc::ptr_eq(old, &snapshot) && differs(old, &snapshot));
        out.extend(changed.then(|| {
            Event::default().event("status").retry(Duration::from_secs(1)).json_data(overview)
        }));
        if due || changed {
            out.extend(self.events(&snapshot.status.me).await);
        }
        out.extend(due.then(|| Event::default().event("tick").json_data(snapshot.status.now_ms)));
        self.shown = Some(snapshot);
        Some(out)
    }

    async fn events(&mut self, me: &str) -> Vec<Result<Event, axum::Error>> {
        let Ok((events, kept)) =
            crmd::events(self.after.map_or(Cursor::Last(0), Cursor::After)).await
        else {
            return Vec::new();
        };
        self.after = Some(events.last().map_or(kept.1, |event| event.id));
        let one = |event: crm_core::report::Event| {
            Event::default()
                .event("event")
                .id(format!("{me}:{}", event.id))
                .json_data(ToldEvent::from(event))
        };
        events.into_iter().map(one).collect()
    }
}

/// The beginning of a problem is derived from the clock, and may waver.
fn differs(old: &Snapshot, new: &Snapshot) -> bool {
    let plain = |snapshot: &Snapshot| {
        let mut overview = snapshot.overview().clone();
        overview.problems.iter_mut().for_each(|problem| problem.since_ms = None);
        overview
    };
    old.overview() != new.overview() && plain(old) != plain(new)
}
