//! Makes an unused volume primary for a moment, so that the control plane hears which peers are in
//! sync.

use super::{Daemon, Entry, lock};
use crate::refusal::Refused;
use crate::volume::Volume;
use std::sync::Arc;
use std::time::Duration;

/// How long the volume is primary. If that is too short, it is asked again.
const MOMENT: Duration = Duration::from_millis(500);

fn pause() {
    #[expect(clippy::disallowed_methods, reason = "it must end also if nobody answers")]
    std::thread::sleep(MOMENT);
}

impl Daemon {
    /// Returns when the volume is secondary again, or has found a user. Nothing else would demote
    /// it, and no other node could be promoted.
    pub(crate) fn rouse(&self, name: &str) -> Result<(), Refused> {
        let (entry, volume) = self.live(name)?;
        let mut serial = lock(&entry.serial);
        if !is_hidden(&entry, &volume) || self.server(name).is_some() {
            return Ok(());
        }
        let promoted = volume.promote_unseen();
        if promoted.is_ok() {
            pause();
        }
        // A primary that has just lost a peer is busy until the cluster has left that peer behind.
        while let Err(error) = volume.demote() {
            tracing::debug!(volume = name, %error, "the unused volume is still primary");
            drop(serial);
            pause();
            serial = lock(&entry.serial);
            if !is_hidden(&entry, &volume) || self.server(name) == Some(volume.spec().me.clone()) {
                break;
            }
        }
        Ok(promoted?)
    }

    /// Returns the node that serves the lease of a volume.
    fn server(&self, name: &str) -> Option<String> {
        Some(self.attachment(name)?.spec().lease.server?.node)
    }
}

/// Returns whether a replica is up, and has no device.
fn is_hidden(entry: &Entry, volume: &Arc<Volume>) -> bool {
    lock(&entry.live).as_ref().is_some_and(|live| Arc::ptr_eq(live, volume))
        && lock(&entry.front).is_none()
}
