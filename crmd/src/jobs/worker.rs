//! Does the work of a job on this node: runs its programs, and gives its orders to blockd.

use crate::block::Link;
use crate::change::{Client, new_leadership};
use crm_agents::exec::{self, Ended};
use crm_core::operation::{Job, Order, Program};
use crm_core::store::State;
use crm_operations::job::{self, Act, Work};
use crm_proto::block::{Reply, Request};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How long a program may run. The copy of a large image takes hours.
const PROGRAM_LIMIT: Duration = Duration::from_hours(24);
/// Pause before an order is tried again. No event says that a device is free or has grown.
const RETRY: Duration = Duration::from_millis(200);
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// The ending of a file that says what to tidy up if the daemon is killed. Like a mount, the file
/// does not outlast a boot.
const TIDY: &str = "tidy";

/// Claims the work, does it, and writes its result to the log.
pub(super) async fn run(client: Client, mut job: Job, work: Work) {
    let result = match job::claim(&job) {
        Ok(claim) => {
            let claimed = claim.progress.clone();
            if client.advance(&client.state(), &job, claim).await != Ok(true) {
                return;
            }
            (job.progress, job.turn) = (claimed, job.turn + 1);
            carry_out(&client, &job, &work).await
        }
        Err(why) => Err(why),
    };
    while client
        .advance(&client.state(), &job, job::worked(&job, result.clone(), crm_host::wall_ms()))
        .await
        .is_err()
    {
        new_leadership(&client.handle).await;
    }
}

async fn carry_out(client: &Client, job: &Job, work: &Work) -> Result<(), String> {
    let note: PathBuf = crm_host::paths::run_dir().join(format!("job-{}.{TIDY}", job.id));
    let bytes = serde_json::to_vec(&work.tidy).map_err(|error| error.to_string())?;
    tokio::fs::write(&note, bytes).await.map_err(|e| format!("{}: {e}", note.display()))?;
    let mut states = client.handle.state();
    let overtaken =
        |state: &Arc<State>| state.jobs.get(job.id).is_none_or(|now| now.turn > job.turn);
    let done = tokio::select! {
        biased;
        // This kills the program that runs.
        _ = async { states.wait_for(overtaken).await.is_ok() } => Err("the job has moved on".to_owned()),
        done = acts(&work.acts) => done,
    };
    done.and(tidy(&note).await)
}

/// Tidies up after the work that the last daemon has not finished.
pub(super) async fn tidy_after_restart() {
    let all = async {
        let mut entries = tokio::fs::read_dir(crm_host::paths::run_dir()).await?;
        while let Some(entry) = entries.next_entry().await? {
            if entry.path().extension().is_some_and(|ending| ending == TIDY)
                && let Err(why) = tidy(&entry.path()).await
            {
                tracing::error!(why, "cannot tidy up after an interrupted job");
            }
        }
        std::io::Result::Ok(())
    };
    if let Err(error) = all.await {
        tracing::error!(%error, "cannot look for interrupted jobs");
    }
}

/// Does what a note says, and removes it. A note that stayed might later hit another volume of the
/// same name.
async fn tidy(note: &Path) -> Result<(), String> {
    let named = |error: std::io::Error| format!("{}: {error}", note.display());
    let bytes = tokio::fs::read(note).await.map_err(named)?;
    let done = match serde_json::from_slice::<Vec<Act>>(&bytes) {
        Ok(all) => acts(&all).await,
        Err(error) => Err(named(error.into())),
    };
    done.and(tokio::fs::remove_file(note).await.map_err(named))
}

async fn acts(all: &[Act]) -> Result<(), String> {
    for Act { order, patience_ms } in all {
        let until = Instant::now() + Duration::from_millis(*patience_ms);
        while let Err(why) = obey(order).await {
            if Instant::now() >= until {
                return Err(why);
            }
            tokio::time::sleep(RETRY).await;
        }
    }
    Ok(())
}

async fn obey(order: &Order) -> Result<(), String> {
    if let Order::Run(words) = order {
        return program(words).await;
    }
    if let Order::Recognise(disk) = order {
        return match block(Request::Inspect { disk: disk.clone() }).await? {
            Reply::Disk(report) if report.untouched.is_some() => Ok(()),
            _ => Err(format!("{disk} is not known to hold the deleted volume")),
        };
    }
    let Reply::Status(volumes) = block(Request::Status { volume: None }).await? else {
        return Ok(());
    };
    for request in crm_proto::block::requests_for(order, &volumes) {
        block(request).await?;
    }
    Ok(())
}

async fn block(request: Request) -> Result<Reply, String> {
    match Link::new().call(request).await.map_err(|error| format!("{error:#}"))? {
        Reply::Refused { code, why } => Err(format!("{why} ({code})")),
        reply => Ok(reply),
    }
}

/// Runs a program to its end. The error is its last message.
pub(crate) async fn program(words: &Program) -> Result<(), String> {
    let [program, args @ ..] = words.as_slice() else { return Ok(()) };
    let env =
        [("PATH", PATH), ("LC_ALL", "C")].map(|(name, value)| (name.to_owned(), value.to_owned()));
    let job =
        exec::Job { program: program.clone(), args: args.to_vec(), env: env.into(), leashed: true };
    let outcome = exec::run(&job, PROGRAM_LIMIT).await;
    match outcome.ended {
        Ended::Exit(0) => Ok(()),
        Ended::Exit(_) => Err(format!("{program}: {}", exec::last_message(&outcome.stderr))),
        Ended::Timeout => Err(format!("{program} has not ended within a day")),
        Ended::NotStarted(error) => Err(format!("{program}: {error}")),
    }
}
