//! Commands to a volume: changes of its role, decisions of the control plane, and its end.

use super::Volume;
use crate::front::Buffer;
use crate::refusal::Refused;
use crm_replica::{Disk, Event, Refusal, RequestId};
use std::io;
use std::sync::atomic::Ordering;
use std::sync::mpsc::sync_channel;
use std::sync::{Arc, PoisonError};
use std::time::{Duration, Instant};

/// Time limit for a command to the state machine.
pub(super) const COMMAND: Duration = Duration::from_secs(20);
/// How long a volume that is stopped waits for its last disk requests.
const LAST_REQUESTS: Duration = Duration::from_secs(10);
/// Pause between two checks whether they have ended.
const LOOK: Duration = Duration::from_millis(2);

/// Why a command failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CommandError {
    /// The state machine refused it.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The state machine did not reply in time.
    #[error("no answer within {} s", COMMAND.as_secs())]
    Late,
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl From<CommandError> for Refused {
    fn from(error: CommandError) -> Self {
        let code = match &error {
            CommandError::Refused(Refusal::NotUpToDate) => "not-up-to-date",
            CommandError::Refused(Refusal::PeerPrimary) => "peer-primary",
            CommandError::Refused(Refusal::PeerUnknown) => "peer-unknown",
            CommandError::Refused(Refusal::NoQuorum) => "no-quorum",
            CommandError::Refused(Refusal::Busy) => "busy",
            CommandError::Refused(Refusal::Disk) | CommandError::Late | CommandError::Io(_) => "io",
        };
        Self::new(code, error)
    }
}

impl Volume {
    pub(super) fn command(
        &self,
        make: impl FnOnce(RequestId) -> Event<Buffer>,
    ) -> Result<(), CommandError> {
        let (reply, answer) = sync_channel(1);
        let mut core = self.lock();
        let id = core.id();
        core.replies.insert(id, reply);
        self.drive(core, Some(make(id)));
        match answer.recv_timeout(COMMAND) {
            Ok(result) => Ok(result?),
            Err(_) => {
                self.lock().replies.remove(&id);
                Err(CommandError::Late)
            }
        }
    }

    /// Holds all writes and empties the activity log, for the next worker.
    pub(crate) fn quiesce(&self) -> Result<(), CommandError> {
        self.command(|id| Event::Quiesce { id })
    }

    fn mask(&self, names: &[String]) -> u32 {
        let spec = self.spec();
        let at = |name: &String| spec.replicas.iter().position(|r| r.node == *name);
        names.iter().filter_map(at).fold(0, |mask, i| mask | 1 << i)
    }

    pub(super) fn names(&self, mask: u32) -> Vec<String> {
        let spec = self.spec();
        let chosen = spec.replicas.iter().enumerate().filter(|(i, _)| mask >> i & 1 == 1);
        chosen.map(|(_, r)| r.node.clone()).collect()
    }

    /// Makes this replica primary. `lost` names the peers that are known to be gone.
    pub(crate) fn promote(&self, lost: &[String]) -> Result<(), CommandError> {
        let lost = self.mask(lost);
        let was_primary = self.lock().engine.is_primary();
        self.command(|id| Event::Promote { id, lost })?;
        if !was_primary {
            self.note_promotion();
        }
        Ok(())
    }

    /// Makes this replica primary with all its peers, for no application.
    pub(crate) fn promote_unseen(&self) -> Result<(), CommandError> {
        self.command(|id| Event::Promote { id, lost: 0 })
    }

    /// Stores the time for the rules of a split brain. A failover must not wait for that.
    fn note_promotion(&self) {
        let now = crm_host::wall_ms();
        self.promoted_ms.store(now, Ordering::Relaxed);
        let warn = |volume: &Self, error: io::Error| {
            tracing::warn!(volume = volume.name, %error, "cannot store the time of the promotion");
        };
        let store = move |volume: &Self| {
            volume.places.note_promotion(&volume.name, now).unwrap_or_else(|e| warn(volume, e));
        };
        self.spawn(store).unwrap_or_else(|error| warn(self, error));
    }

    /// Makes this replica secondary.
    pub(crate) fn demote(&self) -> Result<(), CommandError> {
        self.command(|id| Event::Demote { id })
    }

    /// Declares that this replica holds the first data of the volume.
    pub(crate) fn begin(&self) -> Result<(), CommandError> {
        self.command(|id| Event::Begin { id })
    }

    /// Declares, by an administrator's decision, that the data of this replica is the data of the
    /// volume.
    pub(crate) fn trust(&self) -> Result<(), CommandError> {
        let view = self.lock().engine.view();
        // The disk may have been changed by hand, or by a resync that is now given up.
        if !view.primary && view.disk != Disk::Diskless {
            self.with_ledger(|ledger, _| ledger.void())?;
        }
        self.command(|id| Event::Trust { id })?;
        self.data()?.pin_something(self.spec().size_bytes);
        Ok(())
    }

    /// Confirms that the cluster log has recorded the loss of this replica's disk.
    pub(crate) fn recorded(&self) {
        self.drive(self.lock(), Some(Event::Recorded));
    }

    /// Excludes this replica: the recorded set of in-sync replicas does not contain it.
    pub(crate) fn exclude(&self) {
        self.drive(self.lock(), Some(Event::Exclude));
    }

    /// Takes note that the data of `peers` counts, and that the data here may differ.
    pub(crate) fn doubt(&self, peers: &[String]) {
        let peers = self.mask(peers);
        self.drive(self.lock(), Some(Event::Doubt { peers }));
    }

    /// Discards the changes that only this replica has.
    pub(crate) fn discard(&self) -> Result<(), CommandError> {
        self.command(|id| Event::Discard { id })
    }

    /// Continues without `peers`: record `epoch` of the cluster log allows it.
    pub(crate) fn drop_peers(&self, peers: &[String], epoch: u64) {
        let peers = self.mask(peers);
        self.drive(self.lock(), Some(Event::Drop { peers, epoch }));
    }

    /// Detaches the volume cleanly.
    pub(crate) fn down(&self) -> Result<(), CommandError> {
        self.command(|id| Event::Down { id })?;
        self.stop();
        if let Err(error) = self.places.drop_note(&self.name) {
            tracing::warn!(volume = self.name, %error, "cannot remove the state of this run");
        }
        Ok(())
    }

    /// Closes the connections and the disk. It stores nothing.
    pub(super) fn stop(&self) {
        let mut core = self.lock();
        core.stopped = true;
        core.links.iter_mut().filter_map(|link| link.out.take()).for_each(|out| out.close());
        self.stopping.store(true, Ordering::Release);
        drop(core);
        self.timer.wake();
        self.ended.notify_all();
        self.end_metadata();
        let data = self.data.write().unwrap_or_else(PoisonError::into_inner).take();
        let Some(disk) = data.map(|data| Arc::clone(&data.disk)) else { return };
        // Whoever can still write data or metadata holds the disk open, so that no volume can use
        // either until that has ended.
        let until = Instant::now() + LAST_REQUESTS;
        while Arc::strong_count(&disk) > 1 {
            if self.watch.is_stalled() || Instant::now() > until {
                tracing::warn!(volume = self.name, "the disk has not answered all requests yet");
                return;
            }
            drop(self.ended.wait_timeout(self.lock(), LOOK));
        }
    }

    /// Returns whether the volume has been detached.
    pub(crate) fn is_stopped(&self) -> bool {
        self.stopping.load(Ordering::Acquire)
    }
}
