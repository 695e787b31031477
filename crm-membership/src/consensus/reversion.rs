//! Runs `crm_quorum::reversion` on this node (ADR-0031): stores its state beside the log, tells the
//! takeover whether the log can be trusted, and reports what happens.

use super::log::{LogError, LogStore};
use super::succession::Succession;
use crm_quorum::lineage::RaftId;
use crm_quorum::reversion::{Note, Progress, Recovery, Reversion, Trust};
use crm_quorum::takeover::Event;
use std::collections::BTreeSet;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Watches for logs that went back.
#[derive(Debug)]
pub(crate) struct Lookout {
    core: Mutex<Reversion>,
    log: LogStore,
    succession: Arc<Succession>,
}

impl Lookout {
    /// Starts with the stored state. Raft must not run yet.
    pub(crate) fn open(
        raft_id: RaftId,
        incarnation: u64,
        log: &LogStore,
        succession: &Arc<Succession>,
    ) -> Result<Self, LogError> {
        let mut core = Reversion::start(raft_id, incarnation, log.stamps()?, log.progress());
        if !succession.brief().since_boot {
            core.booted();
        }
        report(core.trust());
        succession.handle(Event::Log(core.trust()));
        Ok(Self { core: Mutex::new(core), log: log.clone(), succession: Arc::clone(succession) })
    }

    /// Returns the state, for questions.
    pub(crate) fn core(&self) -> impl std::ops::Deref<Target = Reversion> {
        self.lock()
    }

    fn lock(&self) -> MutexGuard<'_, Reversion> {
        self.core.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Changes the state. The takeover knows of the change when this returns, and the log stores it
    /// with its next write.
    pub(crate) fn act<T>(&self, change: impl FnOnce(&mut Reversion) -> T) -> T {
        let mut core = self.lock();
        let (trust, memory) = (core.trust(), core.memory().clone());
        let result = change(&mut core);
        if *core.memory() != memory {
            self.log.keep_stamps(core.memory().clone());
        }
        if core.trust() != trust {
            report(core.trust());
            if trust == Trust::Behind {
                tracing::info!("the log of this node counts again");
            }
            self.succession.handle(Event::Log(core.trust()));
        }
        result
    }

    pub(crate) const fn log(&self) -> &LogStore {
        &self.log
    }

    /// Returns how far this node's log is.
    pub(crate) fn progress(&self) -> Progress {
        self.log.progress()
    }

    /// Returns the note for a call or an answer.
    pub(crate) fn note(&self, to: RaftId, voters: BTreeSet<RaftId>) -> Note {
        self.lock().note(to, self.log.progress(), voters)
    }

    /// Processes a peer's note. Returns what it has newly shown about that peer's log.
    pub(crate) fn hear(&self, from: RaftId, note: Note) -> Option<Recovery> {
        self.act(|core| {
            let before = core.recovery(from);
            core.hear(from, note, self.log.progress());
            core.recovery(from).filter(|now| before != Some(*now))
        })
    }

    /// Makes the state durable now.
    pub(crate) async fn store(&self) -> io::Result<()> {
        self.log.sync_stamps().await
    }
}

fn report(trust: Trust) {
    if trust == Trust::Behind {
        tracing::warn!(
            "the log of this node went back, as after a restore from a snapshot: it runs no services until it has caught up"
        );
    }
}
