//! A guest that another program migrates to this node (ADR-0049). While it is expected, any write
//! here takes the volume from its writer. So an expectation ends by itself.

use super::{Attachment, Note, State};
use crate::refusal::Refused;
use crm_proto::block::lease::{Right, Share, Tenure, User};
use crm_replica::client::Op;
use nix::time::{ClockId, clock_gettime};
use std::io;
use std::sync::PoisonError;
use std::time::Duration;

/// How long a guest may take to open the device.
const LIMIT: Duration = Duration::from_secs(crm_proto::block::EXPECTATION_S);
/// How long a use without a future may take to end after its last close.
const CLOSING: Duration = Duration::from_secs(3);

/// Returns the time since the boot, which is the same for all workers.
fn uptime() -> io::Result<Duration> {
    Ok(clock_gettime(ClockId::CLOCK_BOOTTIME)?.into())
}

impl Note {
    /// Returns whether the use here has failed, or is about to: it has asked to write beside
    /// another writer. Whoever opens the device before that use has ended shares its fate.
    fn is_hopeless(&self) -> bool {
        let lease = &self.spec.lease;
        let me = &self.spec.me;
        let is_refused = |Tenure { wish, .. }: Tenure| {
            wish.write
                && wish.share == Share::Alone
                && lease.users.get(me).is_none_or(|own| own.right == Right::Stale)
                && lease.rival(me).is_some()
        };
        self.failed.is_some() || self.tenure.is_some_and(is_refused)
    }

    /// Returns whether the use here is that of an expected guest, while the node that it comes from
    /// still has the volume. A guest that has arrived may be an heir too, until it writes.
    fn may_take_over(&self) -> bool {
        let lease = &self.spec.lease;
        let me = &self.spec.me;
        let Some(Tenure { wish, .. }) = self.tenure else { return false };
        let own = lease.users.get(me).filter(|own| own.id == wish.id);
        let is_source = |user: &User| {
            user.right == Right::Write
                || user.right == Right::Heir && own.is_none_or(|own| user.since < own.since)
        };
        self.spec.share == Share::Alone
            && self.failed.is_none()
            && !wish.write
            && (wish.share == Share::Heir || own.is_some_and(|own| own.right == Right::Heir))
            && lease.users.iter().any(|(node, user)| node != me && is_source(user))
    }
}

impl Attachment {
    /// Notes whether a guest is about to migrate here.
    pub(crate) fn set_expects(&self, expects: bool) -> Result<(), Refused> {
        let expects_until = if expects { uptime()? + LIMIT } else { Duration::ZERO };
        let waits = |state: &mut State| expects && state.note.is_hopeless();
        let mut state = self.wait_while(self.lock(), CLOSING, waits);
        if waits(&mut state) {
            let why = format!(
                "a program that may not write still has {} open, so a guest could not write \
                 either: end that program first",
                state.note.device()
            );
            return Err(Refused::new("busy", why));
        }
        let mut note = Note { expects, expects_until, ..state.note.clone() };
        note.follow_invitation(state.note.share());
        // It cannot look before the state is unlocked.
        self.watch_expectation(&note)?;
        self.around.places.keep_attachment(&self.name, &note)?;
        let wish = note.tenure.map(|tenure| tenure.wish).filter(|_| note.spec.auto_promote);
        state.note = note;
        if !expects && state.note.may_take_over() {
            self.fail(&mut state, "the migration to this node was cancelled".to_owned());
        }
        let is_hopeless = state.note.is_hopeless();
        self.settle(state);
        // A use outlasts the last close by a moment. The next opener would inherit it.
        if let Some(last) = wish.filter(|wish| !expects && (!wish.write || is_hopeless)) {
            self.end_if_closed(last.id)?;
        }
        Ok(())
    }

    /// Sees to it that the expectation in a note ends in time.
    pub(super) fn watch_expectation(&self, note: &Note) -> io::Result<()> {
        let Some(own) = self.this.upgrade().filter(|_| note.expects) else { return Ok(()) };
        let until = note.expects_until;
        let left = until.saturating_sub(uptime()?);
        crate::workers::run(move || own.expire(until, left))
    }

    fn expire(&self, until: Duration, left: Duration) {
        let waited = self.changed.wait_timeout_while(self.lock(), left, |state| {
            state.note.expects && state.note.expects_until == until && !state.detached
        });
        let (mut state, waited) = waited.unwrap_or_else(PoisonError::into_inner);
        if !waited.timed_out() {
            return;
        }
        // A guest may have the device open for hours before its first request. A use that begins
        // now is an heir, and lasts as long as the device is open.
        if let Err(error) = self.admit(&mut state, &Op::Flush) {
            tracing::debug!(volume = self.name, %error, "no use can inherit the volume");
        }
        tracing::info!(volume = self.name, "a guest is expected only if it has the device open");
        state.note.expects = false;
        self.store(&state);
        self.settle(state);
    }
}
