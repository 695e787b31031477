//! Does what is due for pools and volumes while this node leads the cluster.

use super::clocks::{self, Steady};
use super::errands::send;
use super::snapshots::{Wish, take};
use crate::change::Client;
use crm_core::operation::{Operation, Task};
use crm_core::refusal::{Code, Refusal};
use crm_core::report::StatusReply;
use crm_core::storage::Cause;
use crm_core::store::{Command, Decision};
use crm_operations::job::Asker;
use crm_operations::named;
use crm_operations::storage::snapshots::dated;
use crm_operations::storage::split_brain::{Side, victim};
use crm_operations::storage::steward::{Duty, MOVES_AT_ONCE, due, has_work};
use crm_proto::block;
use crm_proto::local::Reply;
use crm_proto::peer::DiskWork;
use crm_proto::storage::Errand;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// Pause between two looks. Most duties become due by time alone.
const LOOK: Duration = Duration::from_secs(1);
/// A look needs a plan. In a large cluster, the pause is this many times as long as that takes.
const PAUSE_FACTOR: u32 = 50;
/// Pause before a duty is tried again.
const AGAIN: Duration = Duration::from_secs(5);
/// The longest pause between attempts at a scheduled snapshot.
const AGAIN_MAX: Duration = Duration::from_secs(300);

/// The last attempt at a duty.
struct Attempt {
    duty: Duty,
    at: Instant,
    /// How long the next one waits.
    pause: Duration,
    /// Why it has failed.
    why: Option<String>,
}

/// What the leader remembers. A new leader begins anew, so a rebuild is late at worst.
#[derive(Default)]
struct Memory {
    /// Since when each lost node has been away.
    lost: BTreeMap<String, Instant>,
    tried: Vec<Attempt>,
    clock: Steady,
}

pub(super) async fn run(client: Client) {
    let (mut states, mut memory) = (client.handle.state(), Memory::default());
    while states.wait_for(|state| has_work(state)).await.is_ok() {
        let (leadership, began) = (client.handle.leadership().borrow().clone(), Instant::now());
        let mut pause = LOOK;
        if !(leadership.me_leader && leadership.quorate) {
            memory = Memory::default();
        } else if let Ok(status) = client.status().await {
            pause = pause.max(began.elapsed() * PAUSE_FACTOR).min(AGAIN);
            look(&client, &status, &mut memory).await;
        }
        tokio::time::sleep(pause).await;
    }
}

async fn look(client: &Client, status: &StatusReply, memory: &mut Memory) {
    memory.lost.retain(|node, _| status.nodes.get(node).is_some_and(|line| !line.alive));
    for (node, _) in status.nodes.iter().filter(|(_, line)| !line.alive) {
        memory.lost.entry(node.clone()).or_insert_with(Instant::now);
    }
    let ms = |since: &Instant| u64::try_from(since.elapsed().as_millis()).unwrap_or(u64::MAX);
    let lost = memory.lost.iter().map(|(node, since)| (node.clone(), ms(since))).collect();
    let mut before = std::mem::take(&mut memory.tried);
    let sure_ms = memory.clock.read(status.now_ms, Instant::now());
    let mut duties = due(status, &lost, sure_ms);
    if duties.iter().any(|duty| matches!(duty, Duty::Record(_))) {
        duties = due(status, &lost, sure_ms.min(clocks::range(client).await.0));
    }
    for duty in duties {
        let mut last =
            before.iter().position(|it| it.duty == duty).map(|at| before.swap_remove(at));
        if let Some(last) = last.take_if(|last| last.at.elapsed() < last.pause) {
            memory.tried.push(last);
            continue;
        }
        let refusal = carry_out(client, &duty).await.err();
        let code = refusal.as_ref().map(|refusal| refusal.code);
        if code == Some(Code::Outdated) {
            continue;
        }
        let pause = pause_after(&duty, code, last.as_ref().map(|last| last.pause));
        let why = refusal.map(|refusal| refusal.why);
        if why.is_some() && why != last.and_then(|last| last.why) {
            tracing::warn!(?duty, why, "the leader cannot do what is due");
        }
        memory.tried.push(Attempt { duty, at: Instant::now(), pause, why });
    }
}

/// Returns the pause after an attempt. A snapshot that was too slow has held the writes in vain, so
/// its pauses double.
fn pause_after(duty: &Duty, failure: Option<Code>, last: Option<Duration>) -> Duration {
    match (duty, failure, last) {
        (Duty::Snapshot(_), Some(Code::Busy), Some(last)) => (last * 2).min(AGAIN_MAX),
        _ => AGAIN,
    }
}

async fn carry_out(client: &Client, duty: &Duty) -> Result<(), Refusal> {
    let (state, now_ms) = (client.handle.state().borrow().clone(), crm_host::wall_ms());
    match duty.clone() {
        Duty::Record(entry) => client.append(Command::Storage(entry)).await.map(drop),
        Duty::Snapshot(volume) => {
            let name = dated("auto", now_ms);
            let wish = Wish { name: &name, cause: Cause::Schedule, keep_ms: None, received: None };
            take(client, &[volume], wish).await.map(drop)
        }
        Duty::Rebuild(volume, from) => {
            let moves = state.jobs.open().filter(|job| matches!(job.task, Task::MoveReplica(_)));
            if moves.count() >= MOVES_AT_ONCE {
                return Err(Refusal::new(Code::Outdated, "other replicas are being moved"));
            }
            let command = format!("rebuild the replica of {volume} that was on {from}");
            let asker = Asker { author: "cluster", command: &command, now_ms };
            let operation = Operation::MoveReplica { volume, from, to: None, pool: None };
            client.operate(operation, false, asker).await.map(drop)
        }
        Duty::Rouse(volume, node, _) => {
            let roused = send(client, &node, Errand::Rouse(volume), AGAIN).await;
            roused.map(drop).map_err(|why| Refusal::new(Code::Unavailable, why))
        }
        Duty::Resolve(volume, [a, b]) => {
            let sides =
                [side(client, &volume, &a, &b).await?, side(client, &volume, &b, &a).await?];
            let options = &named::volume(&state.cib, &volume)?.options;
            let undecided = || Refusal::new(Code::DataLoss, "its rules name no replica to discard");
            let node = victim(options, &sides).ok_or_else(undecided)?.node.clone();
            client.prepare_discard(&volume, &node).await?;
            on_disk(client, &node, DiskWork::Discard { volume: volume.clone() }).await?;
            tracing::warn!(
                volume,
                node,
                "split brain: by its rules, the changes of this node are discarded"
            );
            client
                .append(Command::DecideReplica { volume, node, decision: Decision::Discard })
                .await
                .map(drop)
        }
    }
}

async fn on_disk(client: &Client, node: &str, work: DiskWork) -> Result<block::Reply, Refusal> {
    match client.on_disk(node, work).await {
        Reply::Block(block::Reply::Refused { why, .. }) | Reply::Refused { why, .. } => {
            Err(Refusal::new(Code::Unavailable, format!("{node}: {why}")))
        }
        Reply::Block(reply) => Ok(reply),
        _ => Err(Refusal::new(Code::Unavailable, format!("{node} has answered another question"))),
    }
}

async fn side(client: &Client, name: &str, node: &str, peer: &str) -> Result<Side, Refusal> {
    let all = match on_disk(client, node, DiskWork::Status).await? {
        block::Reply::Status(all) => all,
        _ => Vec::new(),
    };
    let own = all.iter().find(|volume| volume.name == name);
    let over = || Refusal::new(Code::Outdated, "the split brain is over");
    own.and_then(|status| Side::of(node, status, peer)).ok_or_else(over)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_that_stays_too_slow_is_tried_less_and_less() {
        let duty = Duty::Snapshot("r0".to_owned());
        let mut last = None;
        for seconds in [5, 10, 20, 40, 80, 160, 300, 300] {
            last = Some(pause_after(&duty, Some(Code::Busy), last));
            assert_eq!(last, Some(Duration::from_secs(seconds)));
        }
        assert_eq!(pause_after(&duty, None, last), AGAIN);
        assert_eq!(pause_after(&duty, Some(Code::NoPlace), last), AGAIN);
    }
}
