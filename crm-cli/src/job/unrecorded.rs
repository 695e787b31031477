//! Makes the steps of a job in this process, while the cluster is below feature level 5 and its log
//! has no jobs. The steps are the same, but nobody goes on with them if this process ends.

use crate::clock;
use crate::fail::{Fail, version_of};
use crate::shell::Shell;
use crm_core::operation::{Job, Operation, Order, Task};
use crm_core::store::{Command, Outcome};
use crm_operations::job::{self, Act, Asker, Next, Seen, Start, Work};
use crm_proto::block;
use crm_proto::local::Request;
use std::time::{Duration, Instant};

/// Time between two looks at the cluster, and between two tries of an order.
const LOOK: Duration = Duration::from_millis(100);

/// Checks an operation, and makes its first changes.
pub(super) fn begin(
    shell: &mut Shell<'_>,
    operation: Operation,
    command: &str,
    force: bool,
) -> Result<Job, Fail> {
    let status = shell.daemon.status()?;
    let asker = Asker { author: "", command, now_ms: crm_host::wall_ms() };
    let Start { job, changes } =
        shell.judge(force, |facts| job::start(operation, &status, asker, facts))?;
    changes.into_iter().try_for_each(|change| version_of(send(shell, change, force)?).map(drop))?;
    Ok(job)
}

fn send(shell: &mut Shell<'_>, change: Command, force: bool) -> Result<Outcome, Fail> {
    let request = match change {
        Command::CommitCib { base, cib, message, .. } => {
            return shell.daemon.commit(base, *cib, message, force);
        }
        Command::Edit { edits, message, .. } => Request::Edit { edits, message },
        Command::DecideReplica { volume, node, decision } => {
            Request::DecideReplica { volume, node, decision }
        }
        Command::Cleanup { resource, node } => Request::Cleanup { resource, node },
        _ => return Err(anyhow::anyhow!("no request makes this step of a job").into()),
    };
    shell.daemon.change(&request)
}

/// Returns the job when it has ended. After the timeout, it is cancelled if it would otherwise
/// leave a resource stopped.
pub(super) fn drive(shell: &mut Shell<'_>, mut job: Job, timeout_ms: u64) -> Result<Job, Fail> {
    let mut began = Instant::now();
    while job.is_open() {
        let (version, _) = shell.daemon.cib()?;
        let (idle, status) = (shell.daemon.wait_idle(version, 0)?, shell.daemon.status()?);
        let now_ms = crm_host::wall_ms();
        let step = match job::next(&job, Seen { status: &status, idle, now_ms }) {
            Next::Go(step) => step,
            Next::Work(work) => {
                job.progress = job::claim(&job).map_err(Fail::refused)?.progress;
                let result = carry_out(shell, &work, &status.me);
                began = Instant::now();
                job::worked(&job, result, crm_host::wall_ms())
            }
            Next::Wait if began.elapsed() < Duration::from_millis(timeout_ms) => {
                clock::pause(LOOK);
                continue;
            }
            Next::Wait => {
                give_up(shell, &mut job, timeout_ms)?;
                continue;
            }
        };
        let sent = step
            .changes
            .into_iter()
            .map(|change| send(shell, change, true))
            .collect::<Result<Vec<_>, _>>();
        job.progress = match sent {
            Ok(all) if all.iter().any(|outcome| matches!(outcome, Outcome::Outdated { .. })) => {
                continue;
            }
            Ok(all) => {
                match all.into_iter().try_for_each(|outcome| version_of(outcome).map(drop)) {
                    Ok(()) => step.progress,
                    Err(fail) => job::refused(&job, fail.into_refusal()?, now_ms).progress,
                }
            }
            Err(fail) => job::refused(&job, fail.into_refusal()?, now_ms).progress,
        };
    }
    Ok(job)
}

fn give_up(shell: &mut Shell<'_>, job: &mut Job, timeout_ms: u64) -> Result<(), Fail> {
    let late = format!("not done within {} ({})", clock::span(timeout_ms), job.doing());
    let left = match &job.task {
        Task::Move { resource, location, .. } => {
            format!("; the location {} stays until: crm resource clear {resource}", location.id)
        }
        _ if !job.cancelled && job::may_cancel(job).is_ok() => {
            shell.ui.say(&late);
            job.cancelled = true;
            return Ok(());
        }
        _ => String::new(),
    };
    Err(Fail::with_remedy(
        format!("{late}; the cluster continues"),
        format!("see `crm status`{left}"),
    ))
}

fn carry_out(shell: &mut Shell<'_>, work: &Work, me: &str) -> Result<(), String> {
    if work.node == me {
        let [done, tidied] = [&work.acts, &work.tidy].map(|all| acts(shell, all));
        return done.and(tidied);
    }
    // A node opens its disk by itself when its replica next starts.
    let optional = work.acts.iter().all(|act| matches!(act.order, Order::Reopen(_)));
    if optional { Ok(()) } else { Err(format!("only a command on {} can do that", work.node)) }
}

fn acts(shell: &mut Shell<'_>, all: &[Act]) -> Result<(), String> {
    all.iter().try_for_each(|act| {
        let began = Instant::now();
        loop {
            match obey(shell, &act.order) {
                Err(_) if began.elapsed() < Duration::from_millis(act.patience_ms) => {
                    clock::pause(LOOK);
                }
                done => return done.map_err(|fail| fail.to_string()),
            }
        }
    })
}

fn obey(shell: &mut Shell<'_>, order: &Order) -> Result<(), Fail> {
    if let Order::Run(words) = order
        && let [program, args @ ..] = Vec::from_iter(words.iter().map(String::as_str)).as_slice()
    {
        return (shell.hooks.run_program)(program, args)
            .map(drop)
            .map_err(|e| Fail::refused(e.to_string()));
    }
    let requests = block::requests_for(order, &shell.daemon.volumes()?);
    requests.into_iter().try_for_each(|request| shell.daemon.order(request))
}
