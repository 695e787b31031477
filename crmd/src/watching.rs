//! Answers the requests about the timeline, alerts and logins.

use crate::change::{Client, refused};
use crate::logins;
use crate::reporting::Timeline;
use crm_core::access::Role;
use crm_core::alarm::{AlertEntry, Silence};
use crm_core::operation::{JobId, Task};
use crm_core::refusal::{Code, Refusal};
use crm_core::secret::Content;
use crm_core::store::{Command, JobEntry, Outcome};
use crm_proto::local::{Cursor, Reply};
use std::time::Duration;
use tokio::sync::watch;

/// The longest time for which a request waits for news.
const WAIT_MAX_MS: u64 = 60_000;
/// `crm history` gets this many events.
const HISTORY: usize = 40_000;

fn unavailable(what: &str, error: &std::io::Error) -> Reply {
    let refusal = Refusal::new(Code::Unavailable, format!("cannot {what}: {error}"));
    Reply::Denied(refusal.remedy("run `crm doctor`"))
}

/// Returns the refusal of a secret that stands for nobody.
pub(crate) fn unknown_secret() -> Reply {
    let refusal =
        Refusal::new(Code::Unauthorized, "this token or link is unknown, used or expired");
    Reply::Denied(
        refusal
            .remedy("get a new link with `crm web login`, or a token with `crm api-token create`"),
    )
}

pub(crate) async fn history(timeline: &Timeline) -> Reply {
    match timeline.last(HISTORY, |_| true).await {
        Ok(events) => {
            Reply::Timeline(events.into_iter().map(crm_operations::timeline::attributed).collect())
        }
        Err(error) => unavailable("read the timeline", &error),
    }
}

pub(crate) async fn events(timeline: &Timeline, from: Cursor, wait_ms: u64) -> Reply {
    match timeline.read(from, Duration::from_millis(wait_ms.min(WAIT_MAX_MS))).await {
        Ok((events, kept)) => Reply::Events { events, kept },
        Err(error) => unavailable("read the timeline", &error),
    }
}

pub(crate) async fn changed(mut steps: watch::Receiver<u64>, after: u64, wait_ms: u64) -> Reply {
    let wait = Duration::from_millis(wait_ms.min(WAIT_MAX_MS));
    let differs = tokio::time::timeout(wait, steps.wait_for(|step| *step != after)).await;
    Reply::Changed(differs.ok().and_then(Result::ok).map_or(after, |step| *step))
}

pub(crate) fn login_link(role: Option<Role>, by: &str) -> Reply {
    let link = logins::link(role.unwrap_or(Role::ReadOnly), by);
    link.map_or_else(|error| unavailable("store the link", &error), Reply::Token)
}

pub(crate) fn redeem(secret: &Content) -> Reply {
    match logins::redeem(secret) {
        Ok(session) => session.map_or_else(unknown_secret, Reply::Token),
        Err(error) => unavailable("store the login", &error),
    }
}

pub(crate) fn logout(hash: Option<&str>) -> Reply {
    match hash.map_or(Ok(()), logins::end) {
        Ok(()) => Reply::Said("logged out".to_owned()),
        Err(error) => unavailable("end the login", &error),
    }
}

impl Client {
    pub(crate) async fn silence(&self, for_ms: Option<u64>, by: &str) -> Reply {
        let until_ms = for_ms.map(|ms| crm_host::wall_ms().saturating_add(ms));
        let silence = until_ms.map(|until_ms| Silence { until_ms, by: by.to_owned() });
        self.change(Command::Alert(AlertEntry::Silence(silence))).await
    }

    pub(crate) async fn create_api_token(
        &self,
        name: String,
        role: Role,
        for_ms: u64,
        by: &str,
    ) -> Reply {
        let (secret, grant) = match logins::grant(role, by, for_ms) {
            Ok(made) => made,
            Err(error) => return unavailable("make a token", &error),
        };
        match self.spread(Command::Token { name, grant: Some(grant) }).await {
            Reply::Outcome(Outcome::Done { .. }) => Reply::Token(secret),
            Reply::Outcome(Outcome::Refused { why }) => refused(&why, ""),
            other => other,
        }
    }

    pub(crate) async fn pause_job(&self, id: JobId, pause: bool) -> Reply {
        let state = self.handle.state().borrow().clone();
        if !state.jobs.open().any(|job| job.id == id && matches!(job.task, Task::Upgrade { .. })) {
            return refused(&format!("job {id} is no upgrade that runs"), "crm job list");
        }
        self.change(Command::Job(JobEntry::Pause(id, pause))).await
    }
}
