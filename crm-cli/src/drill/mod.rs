//! `crm drill`: fails a service over for real while a client counts.

mod clients;

use crate::args::{Blow, DrillArgs, FenceAction, FenceArgs};
use crate::fail::Fail;
use crate::files::source::confirmed;
use crate::shell::{Probe, Shell};
use crate::status::picture::Picture;
use crate::status::replica_reports::until;
use crate::{clock, fence, job};
use crm_core::operation::Operation;
use crm_operations::overview::{Health, Overview, Service};
use crm_operations::safety::{Safety, Way};
use crm_operations::time::measured;
use crm_operations::{named, problem};
use crm_proto::local::StatusReply;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// Pause between two records, and before one is tried again.
const PACE: Duration = Duration::from_millis(10);
/// The client needs this many acknowledgements before the failure, and again after it.
const STEADY: u64 = 10;
/// How long the first of them may take.
const FIRST_MS: u64 = 15_000;

/// What the client and the command share.
#[derive(Default)]
struct Counter {
    acknowledged: AtomicU64,
    stop: AtomicBool,
}

/// Runs the command.
pub(crate) fn run(shell: &mut Shell<'_>, args: &DrillArgs) -> Result<(), Fail> {
    let status = shell.daemon.confirmed_status()?;
    named::resource(&status.state.cib, &args.service)?;
    let id = status.state.cib.top_of(&args.service).map_or(&*args.service, |top| top.id());
    let fencing = status.state.cib.fencing_enabled();
    let blow = args.by.unwrap_or(if fencing { Blow::Fence } else { Blow::Move });
    let node = fit(shell, &status, id, blow)?;
    let (mut probe, client) = clients::choose(shell, &status.state.cib, id, args)?;
    let question = match blow {
        Blow::Fence => format!("reboot {node} without a shutdown, with all that runs on it?"),
        Blow::Move => format!("move {id} away from {node}?"),
    };
    if !args.yes && !confirmed(&question, "--yes")? {
        shell.ui.say("nothing was changed");
        return Ok(());
    }
    // The answer may have taken long.
    let now = shell.daemon.confirmed_status()?;
    if fit(shell, &now, id, blow)? != node {
        return Err(Fail::with_remedy(format!("{id} has moved meanwhile"), "run the drill again"));
    }
    shell.ui.say(&format!("the client: {client}"));
    let counter = Counter::default();
    let (result, watched) = std::thread::scope(|scope| {
        let watching = scope.spawn(|| count(probe.as_mut(), &counter));
        let result = strike(shell, (id, &node), blow, (&counter, args.timeout));
        counter.stop.store(true, Ordering::Relaxed);
        (result, watching.join())
    });
    let (gap, error) = watched.map_err(|_| anyhow::anyhow!("the client has crashed"))?;
    let acknowledged = counter.acknowledged.into_inner();
    if acknowledged < STEADY {
        if acknowledged > 0
            && let Err(why) = probe.finish(acknowledged)
        {
            shell.ui.say(&format!("the records of the client are left: {why}"));
        }
        let why = format!("nothing was tested, because the client gets no answer: {error}");
        return Err(Fail::with_remedy(
            why,
            "check that this node may use the service, or choose another client",
        ));
    }
    // The client tidies up even if the service has not moved.
    let (lost, after) = (probe.finish(acknowledged), result?);
    let lost = lost.map_err(|why| Fail::refused(format!("cannot read the records back: {why}")))?;
    let gap = measured(u64::try_from(gap.as_millis()).unwrap_or(u64::MAX));
    let losses = lost.map_or_else(
        || format!("{acknowledged} connections were made; they carry no data"),
        |lost| format!("{acknowledged} records were acknowledged, {lost} were lost"),
    );
    shell.ui.data(&format!("{id} moved from {node} to {after}\nthe client waited {gap}\n{losses}"));
    if lost.is_some_and(|lost| lost > 0) { Err(Fail::Said) } else { Ok(()) }
}

fn service(shell: &Shell<'_>, status: &StatusReply, id: &str) -> Option<Service> {
    Overview::new(status, &shell.zone).services.into_iter().find(|service| service.id == id)
}

/// Returns the node of a service. Refuses if the drill could do harm.
fn fit(shell: &Shell<'_>, status: &StatusReply, id: &str, blow: Blow) -> Result<String, Fail> {
    let picture = Picture::new(status);
    let refuse = |why: String, remedy: &str| {
        Err(Fail::with_remedy(format!("nothing was tested: {why}"), remedy))
    };
    let overview = Overview::new(status, &shell.zone);
    let mut copies =
        overview.volumes.iter().flat_map(|v| v.replicas.iter().map(move |r| (&v.name, r)));
    if let Some((volume, copy)) = copies.find(|(_, copy)| copy.health != Health::Good) {
        let why =
            format!("the copy of {volume} on {} is not up to date ({})", copy.node, copy.state);
        return refuse(why, "wait for it, or repair it: see `crm volume status`");
    }
    if let Some(problem) = problem::services(&picture).first() {
        return refuse(problem.text.clone(), &problem.remedy);
    }
    let nodes =
        overview.services.into_iter().find(|s| s.id == id).map(|s| s.nodes).unwrap_or_default();
    let [node] = nodes.as_slice() else {
        return refuse(format!("{id} does not run on exactly one node"), "see `crm status`");
    };
    if blow == Blow::Move {
        return Ok(node.clone());
    }
    if *node == status.me {
        return refuse(
            format!("{id} runs on this node, so the client would die with it"),
            "run it on another node",
        );
    }
    if !status.state.cib.fencing_enabled() {
        return refuse("fencing is off".to_owned(), "use --by move");
    }
    match Safety::new(&picture).map(|safety| safety.without(&[node], Way::Loss)) {
        Some(answer) if answer.is_safe() => Ok(node.clone()),
        Some(answer) => {
            refuse(format!("the loss of {node} stops {}", answer.words()), "see `crm safe`")
        }
        None => refuse("this node has no quorum".to_owned(), "see `crm cluster status`"),
    }
}

/// Has the client write until it is stopped. Returns its longest wait, and its last error.
fn count(probe: &mut dyn Probe, counter: &Counter) -> (Duration, String) {
    let (mut gap, mut error, mut last) = (Duration::ZERO, String::new(), None::<Instant>);
    while !counter.stop.load(Ordering::Relaxed) {
        match probe.write(counter.acknowledged.load(Ordering::Relaxed)) {
            Ok(()) => {
                gap = gap
                    .max(last.replace(Instant::now()).map(|at| at.elapsed()).unwrap_or_default());
                counter.acknowledged.fetch_add(1, Ordering::Relaxed);
            }
            Err(why) => error = why,
        }
        clock::pause(PACE);
    }
    (gap, error)
}

/// Waits until the client has got some more acknowledgements.
fn steady(shell: &mut Shell<'_>, counter: &Counter, limit_ms: u64) -> Result<(), Fail> {
    let goal = counter.acknowledged.load(Ordering::Relaxed) + STEADY;
    let reached = |_: &_| (counter.acknowledged.load(Ordering::Relaxed) >= goal).then_some(());
    let silent =
        || Fail::with_remedy("the service does not answer the client", "see `crm incident`");
    until(shell, limit_ms, reached)?.ok_or_else(silent)
}

/// Takes a service from its node. Returns the node on which it answers again.
fn strike(
    shell: &mut Shell<'_>,
    (id, node): (&str, &str),
    blow: Blow,
    (counter, limit_ms): (&Counter, u64),
) -> Result<String, Fail> {
    steady(shell, counter, FIRST_MS)?;
    if blow == Blow::Fence {
        let (node, action) = (node.to_owned(), Some(FenceAction::Reboot));
        fence::node(shell, FenceArgs { node, action, confirm: false, timeout: limit_ms })?;
    } else {
        let operation = Operation::Move { resource: id.to_owned(), node: None, keep: false };
        job::begin(shell, operation, &format!("crm drill {id}"), false)?.finish(shell, limit_ms)?;
    }
    steady(shell, counter, limit_ms)?;
    let runs =
        |status: &StatusReply| problem::services(&Picture::new(status)).is_empty().then_some(());
    let stuck = || Fail::with_remedy("some services have not recovered", "see `crm incident`");
    until(shell, limit_ms, runs)?.ok_or_else(stuck)?;
    let status = shell.daemon.status()?;
    Ok(service(shell, &status, id).map(|service| service.nodes.join(", ")).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use crate::test_bed::Bed;

    #[test]
    fn a_service_that_does_not_run_is_not_drilled() {
        let (code, _, words) = Bed::seeded().crm(&["drill", "HA", "--yes"]);
        assert!(code == 1 && words.contains("nothing was tested: resource"), "{words}");
    }
}
