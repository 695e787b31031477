//! Asks the cluster for an operation of several steps, and watches its job.

pub(crate) mod commands;
mod unrecorded;
pub(crate) mod upgrade;

use crate::clock;
use crate::fail::Fail;
use crate::shell::{Shell, Waiting};
use crate::status::picture::Picture;
use crm_core::operation::{End, Job, JobId, Operation};
use crm_core::refusal::Code;
use crm_operations::job::upgrade::position;
use crm_proto::connection::CallError;
use crm_proto::local::{Reply, Request};
use std::time::{Duration, Instant};

/// Pause before a daemon that has gone away is asked again.
const AGAIN: Duration = Duration::from_millis(200);

/// A job that has begun.
#[derive(Debug)]
pub(crate) enum Begun {
    /// It is in the log, and does not need this process.
    Recorded(JobId),
    /// The cluster is too old for jobs. This process makes the steps.
    Unrecorded(Box<Job>),
}

/// Begins an operation. Its first change is made when this returns.
pub(crate) fn begin(
    shell: &mut Shell<'_>,
    operation: Operation,
    command: &str,
    force: bool,
) -> Result<Begun, Fail> {
    let request =
        Request::Operate { operation: operation.clone(), force, message: command.to_owned() };
    match shell.daemon.call(&request)? {
        Reply::Job(id) if shell.options.waiting == Waiting::Never => {
            shell.ui.data(&format!("job {id}"));
            Err(Fail::Detached)
        }
        Reply::Job(id) => Ok(Begun::Recorded(id)),
        Reply::Denied(refusal) if refusal.code != Code::FeatureLevel => Err(refusal.into()),
        // An older daemon does not know the request.
        _ => unrecorded::begin(shell, operation, command, force)
            .map(|job| Begun::Unrecorded(Box::new(job))),
    }
}

impl Begun {
    /// Says that the job does not depend on this command.
    fn announce(&self, shell: &mut Shell<'_>) {
        if let Self::Recorded(id) = self {
            shell.ui.say(&format!(
                "waiting for job {id}, which goes on if you leave: see `crm job list`"
            ));
        }
    }

    /// Waits for the end of the job, and prints what it has to say. Returns it if it has finished.
    pub(crate) fn finish(self, shell: &mut Shell<'_>, timeout_ms: u64) -> Result<Job, Fail> {
        if shell.ui.out_is_terminal() {
            self.announce(shell);
        }
        let job = match self {
            Self::Recorded(id) => watch(shell, id, timeout_ms)?,
            Self::Unrecorded(job) => unrecorded::drive(shell, *job, timeout_ms)?,
        };
        job.progress.notes.iter().for_each(|note| shell.ui.say(note));
        match (&job.progress.trouble, job.progress.end) {
            (_, Some(End::Finished)) => Ok(job),
            (Some(trouble), _) => Err(trouble.clone().into()),
            (None, _) => Err(Fail::Said),
        }
    }
}

/// Returns how many of how many parts of a job are done, and what it does. `most` remembers the
/// largest number of actions that the cluster has had to do.
fn progress(job: &Job, pending: usize, most: &mut usize) -> ((usize, usize), String) {
    *most = pending.max(*most);
    match position(job) {
        Some((member, number, all)) => ((number - 1, all), format!("{member}: {}", job.doing())),
        None => ((*most - pending, *most), job.doing().to_owned()),
    }
}

/// Returns a job when it has ended. The daemon of this node may restart meanwhile.
fn watch(shell: &mut Shell<'_>, id: JobId, timeout_ms: u64) -> Result<Job, Fail> {
    let (now, mut last) = (Instant::now(), None::<Job>);
    let until = now.checked_add(Duration::from_millis(timeout_ms).max(AGAIN));
    let (ui, mut most) = (&mut *shell.ui, 0);
    loop {
        let watched = shell.daemon.stream(&Request::Watch, until, &mut |reply| {
            if let Reply::Status(status) = reply
                && let Some(job) = status.state.jobs.get(id)
                && last.as_ref().is_none_or(|last| last.turn <= job.turn)
            {
                last = Some(job.clone());
                if ui.shows_progress() {
                    let (bar, text) = progress(job, Picture::new(&status).pending(), &mut most);
                    ui.progress(bar, &text);
                }
            }
            last.as_ref().is_none_or(Job::is_open)
        });
        if let Some(job) = last.take_if(|job| !job.is_open()) {
            return Ok(job);
        }
        if let Err(error @ CallError::Decode(_)) = watched {
            return Err(error.into());
        }
        if until.is_some_and(|until| Instant::now() >= until) {
            let doing = last.as_ref().map_or("crmd does not answer", Job::doing);
            return Err(Fail::with_remedy(
                format!(
                    "job {id} has not ended within {} ({doing}); the cluster continues with it",
                    clock::span(timeout_ms)
                ),
                format!("crm job wait {id}, or crm job cancel {id}"),
            ));
        }
        clock::pause(AGAIN);
    }
}
