//! The device of an attachment: when it exists, and when its use begins and ends.

use super::{Attachment, Note, PATIENCE, State, Use, lock};
use crate::front::{self, Front, FrontError, FrontSpec, Io, Target};
use crate::refusal::Refused;
use crate::store::random;
use crm_proto::block::lease::{Lease, Tenure, Wish};
use std::ops::Range;
use std::path::PathBuf;
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;

/// How long a promotion waits for the lease and the server.
const PROMOTION: Duration = Duration::from_secs(15);
/// After this time without requests, a device is checked for having been closed. No event tells.
const QUIET: Duration = Duration::from_millis(100);
/// Pause after such a check has failed.
const UNSURE: Duration = Duration::from_secs(1);
/// Pause before another attempt to make the device.
const AGAIN: Duration = Duration::from_secs(5);

impl Attachment {
    fn front_spec(&self) -> FrontSpec {
        let spec = self.spec();
        let (device, size_bytes) = (PathBuf::from(spec.device), spec.size_bytes);
        FrontSpec { name: spec.volume, device, size_bytes, small_sectors: spec.small_sectors }
    }

    fn target(&self) -> Result<Arc<dyn Target>, Refused> {
        let own =
            self.this.upgrade().ok_or_else(|| Refused::new("io", "the volume is detached"))?;
        Ok(own)
    }

    pub(super) fn wait_while<'a>(
        &self,
        state: MutexGuard<'a, State>,
        limit: Duration,
        waits: impl FnMut(&mut State) -> bool,
    ) -> MutexGuard<'a, State> {
        self.changed
            .wait_timeout_while(state, limit, waits)
            .unwrap_or_else(PoisonError::into_inner)
            .0
    }

    fn shows(&self, front: &mut Option<Box<dyn Front>>, new: Option<Box<dyn Front>>) {
        *front = new;
        let mut state = self.lock();
        (state.shown, state.unshown) = (front.as_ref().map(|front| front.kind()), None);
        self.settle(state);
    }

    /// Checks whether the device exists.
    pub(crate) fn is_shown(&self) -> bool {
        self.lock().shown.is_some()
    }

    /// Takes over the device of the last worker. If it was lost, its use has ended.
    pub(crate) fn show_again(&self) -> Result<(), Refused> {
        let mut front = lock(&self.front);
        let kept = front::take_over(&self.front_spec(), self.target()?, &self.around.keeper);
        let outcome = match kept {
            Ok(Some(shown)) => {
                self.shows(&mut front, Some(shown));
                Ok(())
            }
            lost => {
                self.end(self.lock());
                lost.map(drop)
            }
        };
        drop(front);
        self.watch_expectation(&self.lock().note)?;
        Ok(outcome?)
    }

    /// Makes the device follow a new definition. That happens on another thread, because the kernel
    /// reads from a new device, and so waits for the next lease.
    pub(crate) fn fit_device(
        self: &Arc<Self>,
        before: Option<&crm_proto::block::Attachment>,
    ) -> Result<(), Refused> {
        let (own, spec) = (Arc::clone(self), self.spec());
        if before.is_some_and(|old| old.size_bytes < spec.size_bytes) {
            let grown =
                lock(&self.front).as_ref().map_or(Ok(()), |front| front.grow(spec.size_bytes));
            if let Err(Refused { why, .. }) = grown.map_err(Refused::from) {
                tracing::warn!(volume = self.name, why, "the device keeps its old size for now");
                if spec.auto_promote {
                    self.lock().outgrown = true;
                    let own = Arc::clone(self);
                    crate::workers::run(move || own.keep_replacing())?;
                }
            }
        }
        if spec.auto_promote && before.is_none() {
            crate::workers::run(move || own.keep_showing())?;
        }
        Ok(())
    }

    /// Goes on until the device has been closed, and so could be replaced.
    fn keep_replacing(&self) {
        let due = |state: &mut State| state.outgrown && !state.detached;
        while due(&mut self.lock()) {
            self.replace_device(lock(&self.front).as_deref());
            drop(self.wait_while(self.lock(), AGAIN, due));
        }
    }

    /// Makes a device anew that could not grow, unless it is open.
    fn replace_device(&self, front: Option<&dyn Front>) {
        let size_bytes = self.size_bytes();
        let renewed = front.map_or(Ok(true), |front| front.renew(size_bytes));
        let done = renewed.map_err(Refused::from).unwrap_or_else(|Refused { why, .. }| {
            tracing::warn!(volume = self.name, why, "the device keeps its old size");
            true
        });
        let mut state = self.lock();
        state.outgrown &= !done || state.note.spec.size_bytes > size_bytes;
    }

    fn keep_showing(&self) {
        let show = || self.show(&mut lock(&self.front));
        while let Err(Refused { why, .. }) = show() {
            let mut state = self.lock();
            if state.unshown.replace(why.clone()).as_ref() != Some(&why) {
                tracing::error!(volume = self.name, why, "cannot create the device");
            }
            self.settle(state);
            drop(self.wait_while(self.lock(), AGAIN, |state| !state.detached));
        }
    }

    fn show(&self, front: &mut Option<Box<dyn Front>>) -> Result<(), Refused> {
        if front.is_none() && !self.lock().detached {
            let shown = front::open(self.front_spec(), self.target()?, &self.around.keeper)?;
            self.shows(front, Some(shown));
        }
        Ok(())
    }

    /// Takes the right to write, and creates the device.
    pub(crate) fn promote(&self, forced: bool) -> Result<(), Refused> {
        if self.spec().auto_promote {
            let why = format!("volume `{}` is promoted by its use: just mount it", self.name);
            return Err(Refused::new("invalid", why));
        }
        let mut front = lock(&self.front);
        let mut state = self.lock();
        if front.is_some() {
            return state.note.failed.as_ref().map_or(Ok(()), |why| Err(Refused::new("io", why)));
        }
        let wish = Wish { id: random()?, write: true, forced, share: state.note.spec.share };
        self.begin(&mut state, Tenure::new(wish))?;
        self.settle(state);
        let connected = |state: &State| state.current.as_ref().is_some_and(|c| c.route.is_some());
        let waits = |state: &mut State| state.note.failed.is_none() && !connected(state);
        let state = self.wait_while(self.lock(), PROMOTION, waits);
        let outcome = match &state.note.failed {
            _ if connected(&state) => Ok(()),
            Some(why) => Err(Refused::new("in-use", format!("volume `{}`: {why}", self.name))),
            None => Err(Refused::new("no-server", state.why_unserved())),
        };
        drop(state);
        outcome.and_then(|()| self.show(&mut front)).inspect_err(|_| self.end(self.lock()))
    }

    /// Removes a device that [`Self::promote`] has made, and returns the right to write.
    pub(crate) fn demote(&self) -> Result<(), Refused> {
        if self.spec().auto_promote { Ok(()) } else { self.hide(false) }
    }

    /// Removes the device, because the daemon ends.
    pub(crate) fn close(&self) -> Result<(), Refused> {
        self.hide(false)
    }

    /// Fails a use that nobody will serve any more. The removal of the device would wait for its
    /// requests, and all other volumes for their leases meanwhile.
    pub(crate) fn give_up(&self) {
        let mut state = self.lock();
        if state.current.is_some() && state.note.failed.is_none() {
            self.fail(&mut state, "this node may no longer use the volume".to_owned());
        }
        if !std::mem::replace(&mut state.note.left_over, true) {
            self.store(&state);
        }
        self.settle(state);
    }

    /// Checks whether a use has got its lease, and has not failed.
    pub(crate) fn has_lease(&self) -> bool {
        let Note { tenure, failed, .. } = &self.lock().note;
        tenure.is_some_and(|tenure| tenure.has_begun()) && failed.is_none()
    }

    /// Checks whether it was given up.
    pub(crate) fn is_left_over(&self) -> bool {
        self.lock().note.left_over
    }

    /// Removes the device for good, and serves nobody any more.
    pub(crate) fn detach(&self) -> Result<(), Refused> {
        self.hide(true)?;
        self.host.follow(&crm_proto::block::Attachment { lease: Lease::default(), ..self.spec() });
        Ok(self.around.places.drop_attachment(&self.name)?)
    }

    fn hide(&self, for_good: bool) -> Result<(), Refused> {
        let mut front = lock(&self.front);
        front.as_ref().map_or(Ok(()), |shown| shown.close())?;
        self.lock().detached |= for_good;
        self.flush();
        self.shows(&mut front, None);
        let mut state = self.lock();
        if state.current.as_ref().is_some_and(|current| !current.completions.is_empty()) {
            self.fail(&mut state, "the server does not answer".to_owned());
        }
        self.settle(state);
        self.end(self.lock());
        Ok(())
    }

    /// Makes all writes durable before the lease ends: afterwards nobody can repeat them.
    fn flush(&self) {
        if self.lock().current.as_ref().is_none_or(|current| current.client.is_settled()) {
            return;
        }
        let (done, answer) = std::sync::mpsc::channel();
        let tell = move |result| {
            drop(done.send(result).inspect_err(|_| tracing::debug!("a flush was late")));
        };
        self.submit(Io::Flush, Box::new(tell));
        if !matches!(answer.recv_timeout(PATIENCE), Ok(Ok(_))) {
            tracing::warn!(volume = self.name, "the last writes could not be flushed");
        }
    }

    pub(crate) fn let_go(&self) {
        lock(&self.front).iter().for_each(|front| front.let_go());
    }

    /// Ends a use of a volume with `auto-promote` when nobody has its device open any more.
    pub(super) fn mind(&self, id: u64) {
        let mut pause = QUIET;
        let same = |state: &mut State| state.note.tenure.is_some_and(|own| own.wish.id == id);
        let quiet = |own: &Use| own.completions.is_empty() && own.active.elapsed() >= QUIET;
        loop {
            let mut state =
                self.wait_while(self.lock(), std::mem::replace(&mut pause, QUIET), same);
            if !same(&mut state) {
                return;
            }
            let quiet = state.current.as_ref().is_some_and(quiet);
            drop(state);
            if quiet && let Err(error) = self.end_if_closed(id) {
                let why = Refused::from(error).why;
                tracing::warn!(volume = self.name, why, "cannot tell whether the device is open");
                pause = UNSURE;
            }
        }
    }

    pub(super) fn end_if_closed(&self, id: u64) -> Result<(), FrontError> {
        // The check may read. A read that waits too long for a server would fail the use.
        if !self.answers_reads() {
            return Ok(());
        }
        let front = lock(&self.front);
        let is_open = || {
            self.lock().current.iter_mut().for_each(|current| current.touched = None);
            front.as_ref().map_or(Ok(false), |front| front.is_open())
        };
        if is_open()? {
            return Ok(());
        }
        // This comes before the end of the use, after which the next one may open the device.
        if self.lock().outgrown {
            self.replace_device(front.as_deref());
            return Ok(());
        }
        if self.lock().current.as_ref().is_some_and(|current| !current.client.is_settled()) {
            self.flush();
            if is_open()? {
                return Ok(());
            }
        }
        // Whoever has opened the device since, and has cached anything, keeps the use alive.
        let only_probed = |at: &Range<u64>| at.end - at.start <= front::probed_bytes();
        let unused = |own: &Use| {
            own.completions.is_empty()
                && own.client.is_settled()
                && own.touched.as_ref().is_none_or(only_probed)
        };
        if let Some(state) = self.during(id).filter(|s| s.current.as_ref().is_some_and(unused)) {
            self.end(state);
        }
        drop(front);
        Ok(())
    }
}
