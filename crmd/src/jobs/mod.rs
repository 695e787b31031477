//! Begins jobs and drives them (ADR-0038). The leader makes their steps, and each node does the
//! work on its own disks. `crm_operations::job` decides what these are.

pub(crate) mod chores;
mod worker;

pub(crate) use worker::program;

use crate::change::{ATTEMPTS, Client, overtaken};
use crm_core::operation::{Job, JobId, Operation, Step};
use crm_core::refusal::{Code, Refusal};
use crm_core::report::StatusReply;
use crm_core::store::{Command, JobEntry, LEVEL_OF_JOBS, Outcome, State};
use crm_operations::admission::preconditions::as_of;
use crm_operations::job::{self, Advance, Asker, Next, Seen};
use crm_proto::local::{Reply, Request};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;

/// The longest time between two looks at an open job. Not all that it waits for is in the log.
const LOOK: Duration = Duration::from_millis(250);
/// A look needs a plan. The pause after it is this many times as long, so that a job does not slow
/// down a large transition.
const PAUSE_FACTOR: u32 = 4;

impl Client {
    pub(crate) async fn status(&self) -> Result<Arc<StatusReply>, Refusal> {
        match self.ask_daemon(Request::Status).await {
            Reply::Status(status) => Ok(Arc::from(status)),
            _ => Err(Refusal::new(Code::Unavailable, "crmd is stopping")
                .remedy("try again when it runs again")),
        }
    }

    /// Returns a status in which the node of a volume's replica is alive only if it answers for
    /// that disk now. One that has just died still counts as alive for some seconds.
    pub(crate) async fn status_by_answers(&self, volume: &str) -> Result<StatusReply, Refusal> {
        let state = self.state();
        let mut silent = Vec::new();
        for on in state.cib.volume(volume).into_iter().flat_map(|volume| volume.near()) {
            if self.inspect(on.clone()).await.is_err() {
                silent.push(&on.node);
            }
        }
        let mut status = Arc::unwrap_or_clone(self.status().await?);
        status.nodes.iter_mut().for_each(|(node, line)| line.alive &= !silent.contains(&node));
        Ok(status)
    }

    /// Carries out an operation, or begins its job.
    pub(crate) async fn operate(
        &self,
        operation: Operation,
        force: bool,
        asker: Asker<'_>,
    ) -> Result<Reply, Refusal> {
        let state = self.handle.state().borrow().clone();
        if let Operation::Configure { base, cib } = operation {
            if base != state.version {
                return Ok(Reply::Outcome(Outcome::Outdated { version: state.version }));
            }
            return self.write(asker.commit(&state, *cib), force).await.map(Reply::Outcome);
        }
        if state.feature_level() < LEVEL_OF_JOBS {
            let why = format!("jobs need feature level {LEVEL_OF_JOBS}");
            return Err(
                Refusal::new(Code::FeatureLevel, why).remedy("upgrade crm on all members first")
            );
        }
        self.handle.confirm_peers().await;
        for _ in 0..ATTEMPTS {
            let (status, operation) = (self.status().await?, operation.clone());
            let seen = Arc::clone(&status);
            let (author, command) = (asker.author.to_owned(), asker.command.to_owned());
            let start = self.judge(force, move |facts| {
                let asker =
                    Asker { author: &author, command: &command, now_ms: crm_host::wall_ms() };
                job::start(operation, &status, asker, facts)
            });
            let start = start.await?;
            let id = start.job.id;
            if let Outcome::Done { .. } =
                self.write(as_of(&seen.state, start.command()), force).await?
            {
                self.handle.spread().await;
                return Ok(Reply::Job(id));
            }
        }
        Err(overtaken())
    }

    /// Notes that a job is to be undone.
    pub(crate) async fn cancel_job(&self, id: JobId) -> Result<Reply, Refusal> {
        let state = self.handle.state().borrow().clone();
        job::may_cancel(job::find(&state, id)?)?;
        // If the job has ended meanwhile, its record says how.
        self.write(Command::Job(JobEntry::Cancel(id)), false).await.map(|_| Reply::Job(id))
    }

    /// Writes a step of a job that was decided in the state `seen`. If the cluster refuses its
    /// changes, writes what follows from that. Returns whether the step was made.
    async fn advance(&self, seen: &State, job: &Job, step: Advance) -> Result<bool, Refusal> {
        let (end, to) = (step.progress.end.is_some(), step.progress.clone());
        // The guards that a person may overrule were passed when the job began.
        match self.write(as_of(seen, step.command(job)), true).await {
            Ok(Outcome::Done { .. }) => {
                let after = Job { progress: to, ..job.clone() };
                let why = after.progress.trouble.as_ref().filter(|_| end).map(|t| t.why.as_str());
                tracing::info!(
                    job = job.id.0,
                    command = job.command,
                    why,
                    "job: {}",
                    after.doing()
                );
                Ok(true)
            }
            Ok(_) => Ok(false),
            Err(refusal) if refusal.code == Code::Unavailable => Err(refusal),
            Err(refusal) => {
                tracing::warn!(job = job.id.0, why = refusal.why, "a step of a job is refused");
                let instead = job::refused(job, refusal, crm_host::wall_ms());
                self.write(instead.command(job), true).await.map(|_| false)
            }
        }
    }
}

/// Drives the open jobs as long as the daemon runs.
pub(crate) async fn run(client: Client) {
    worker::tidy_after_restart().await;
    let (mut states, mut workers) = (client.handle.state(), BTreeMap::new());
    loop {
        let (state, began) = (states.borrow_and_update().clone(), Instant::now());
        workers.retain(|_, worker: &mut JoinHandle<()>| !worker.is_finished());
        if let Err(refusal) = look(&client, &state, &mut workers).await {
            tracing::debug!(why = refusal.why, "the jobs have to wait");
        }
        let open = state.jobs.open().next().is_some();
        tokio::select! {
            biased;
            changed = states.changed() => if changed.is_err() { return },
            () = tokio::time::sleep(LOOK), if open => {}
        }
        if open {
            tokio::time::sleep_until(
                (began + (began.elapsed() * PAUSE_FACTOR).min(LOOK * 8)).into(),
            )
            .await;
        }
    }
}

/// Makes the next step of each open job that can make one.
async fn look(
    client: &Client,
    state: &State,
    workers: &mut BTreeMap<JobId, JoinHandle<()>>,
) -> Result<(), Refusal> {
    let leadership = client.handle.leadership().borrow().clone();
    let works = |job: &Job| {
        let step = job.progress.step;
        matches!(step, Step::Format | Step::Grow | Step::Reopen | Step::Trust | Step::Wipe(_))
    };
    let open: Vec<&Job> =
        state.jobs.open().filter(|job| leadership.me_leader || works(job)).collect();
    if open.is_empty() || !leadership.quorate {
        return Ok(());
    }
    let waited =
        client.ask_daemon(Request::WaitIdle { version: state.version, timeout_ms: 0 }).await;
    let (idle, status) = (waited == Reply::Waited { idle: true }, client.status().await?);
    // A job that has moved on meanwhile has made changes of which `idle` knows nothing.
    for job in open.into_iter().filter(|job| status.state.jobs.get(job.id) == Some(*job)) {
        let record = job.clone();
        let seen = Arc::clone(&status);
        let next = client.judge(false, move |_| {
            Ok(job::next(&record, Seen { status: &seen, idle, now_ms: crm_host::wall_ms() }))
        });
        match next.await? {
            Next::Go(step) if leadership.me_leader => {
                // The next job needs a status that has the changes of this one.
                match client.advance(&status.state, job, step).await {
                    Ok(true) => return Ok(()),
                    Ok(false) => {}
                    Err(no) => tracing::debug!(job = job.id.0, why = no.why, "a job has to wait"),
                }
            }
            Next::Work(work) if work.node == client.handle.name() => {
                let task = || tokio::spawn(worker::run(client.clone(), job.clone(), work));
                workers.entry(job.id).or_insert_with(task);
            }
            Next::Wait if leadership.me_leader && job::upgrade::chore(job).is_some() => {
                let task = || tokio::spawn(chores::follow(client.clone(), job.clone()));
                workers.entry(job.id).or_insert_with(task);
            }
            Next::Go(_) | Next::Work(_) | Next::Wait => {}
        }
    }
    Ok(())
}
