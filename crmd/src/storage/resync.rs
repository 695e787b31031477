//! Answers a replica that asks whether a resync may overwrite it: first a snapshot is taken, and
//! the handler `before-resync-target` runs.

use super::errands::block;
use super::snapshots::{Wish, take_own};
use crate::change::Client;
use crate::reporting::handlers;
use crm_controller::LocalVolumes;
use crm_core::alarm::Hook;
use crm_core::cib::pool_of;
use crm_core::refusal::Code;
use crm_core::storage::Cause;
use crm_core::store::State;
use crm_operations::handlers::Trigger;
use crm_operations::storage::snapshots::dated;
use crm_proto::block::Request;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

/// How long a snapshot before a resync is kept at least, and one of a split brain's loser.
const RESYNC_MS: u64 = 3_600_000;
const SPLIT_BRAIN_MS: u64 = 7 * 24 * 3_600_000;
/// How long the snapshot may take. Without a quorum the log takes none.
const SNAPSHOT_LIMIT: Duration = Duration::from_secs(20);
/// Pause between two attempts. No one event says that a node is ready for a snapshot.
const RETRY: Duration = Duration::from_millis(250);
/// How often the replica is told to wait. It goes on after 10 s without a word.
const REMIND: Duration = Duration::from_secs(3);
/// Pause before a handler that has failed runs again.
const AGAIN: Duration = Duration::from_secs(30);

/// The volume, the source, and whether changes of this replica are discarded.
type Question = (String, String, bool);

/// The questions that are being answered.
#[derive(Debug, Default)]
pub(crate) struct Resyncs(BTreeMap<Question, JoinHandle<()>>);

impl Resyncs {
    /// Answers a question once, although the data plane repeats it on each new connection.
    pub(crate) fn ask(
        &mut self,
        client: Client,
        local: watch::Receiver<LocalVolumes>,
        question: Question,
    ) {
        self.0.retain(|_, task| !task.is_finished());
        self.0
            .entry(question.clone())
            .or_insert_with(|| tokio::spawn(answer(client, local, question)));
    }
}

async fn answer(
    client: Client,
    mut local: watch::Receiver<LocalVolumes>,
    (volume, peer, discards): Question,
) {
    let tell = |given| block(Request::Consent { volume: volume.clone(), given });
    let remind = async {
        loop {
            sleep(REMIND).await;
            if let Err(why) = tell(false).await {
                return why;
            }
        }
    };
    let trigger =
        Trigger { hook: Hook::BeforeResyncTarget, volume: volume.clone(), peer: Some(peer) };
    let prepare = async {
        // After a boot, the log here may count replicas as good that were lost meanwhile.
        let caught_up = async { local.wait_for(|local| local.is_current).await.is_ok() };
        if timeout(SNAPSHOT_LIMIT, caught_up).await == Ok(true) {
            keep(&client, &volume, discards).await;
        } else {
            tracing::warn!(volume, "no snapshot before the resync: this node has not joined yet");
        }
        loop {
            let state = client.handle.state().borrow().clone();
            if handlers::call(&state, client.handle.name(), &trigger).await {
                return;
            }
            sleep(AGAIN).await;
        }
    };
    let told = tokio::select! {
        biased;
        () = prepare => tell(true).await,
        why = remind => Err(why),
    };
    if let Err(why) = told {
        tracing::info!(volume, why, "the replica no longer waits for its resync");
    }
}

/// Takes the snapshot, where the pool can. The resync does not depend on it: a replica that stays
/// behind is the greater risk.
pub(crate) async fn keep(client: &Client, name: &str, discards: bool) {
    let state = client.handle.state().borrow().clone();
    let me = client.handle.name();
    let Some(volume) = state.cib.volume(name) else { return };
    // With two other good copies, the one here is not needed. The record alone does not tell: those
    // that it names may have lost a block that is still here.
    let others = volume.near().filter(|own| own.node != me && state.has_good_copy(volume, own));
    if !volume.options.auto_snapshot() || others.count() > 1 && !discards {
        return;
    }
    let (word, cause, keep_ms) = match discards {
        true => ("split-brain", Cause::SplitBrain, SPLIT_BRAIN_MS),
        false => ("before-resync", Cause::Resync, RESYNC_MS),
    };
    let attempts = async {
        loop {
            let label = dated(word, crm_host::wall_ms());
            let wish = Wish { name: &label, cause, keep_ms: Some(keep_ms), received: None };
            let unreported = || lacks_pool_report(&client.handle.state().borrow(), name, me);
            let early = unreported();
            match take_own(client, name, wish).await {
                Err(no) if no.code == Code::NoPlace && (early || unreported()) => {}
                Err(no) if matches!(no.code, Code::Busy | Code::Unavailable) => {
                    tracing::debug!(volume = name, why = no.why, "no snapshot yet");
                }
                done => return done,
            }
            sleep(RETRY).await;
        }
    };
    match timeout(SNAPSHOT_LIMIT, attempts).await {
        Ok(Ok(said)) => tracing::info!(volume = name, "{said}"),
        Ok(Err(no)) if no.code == Code::NoPlace => tracing::info!(volume = name, "{}", no.why),
        Ok(Err(no)) => tracing::warn!(volume = name, why = no.why, "no snapshot before the resync"),
        Err(_) => tracing::warn!(volume = name, "the snapshot before the resync takes too long"),
    }
}

/// Checks whether the replica here is in a pool that this node has not reported since its start.
/// A resync is due right after a boot, so it often comes first.
fn lacks_pool_report(state: &State, volume: &str, me: &str) -> bool {
    let mut replicas = state.cib.volume(volume).into_iter().flat_map(|volume| &volume.replicas);
    let own = replicas.find(|replica| replica.node == me);
    let pool = own.and_then(|replica| pool_of(&state.cib.pools, me, &replica.disk));
    pool.is_some_and(|(pool, _)| state.pool_report(&pool.name, me).is_none())
}
