//! Has a resync wait for the control plane before it overwrites whole data. The control plane takes
//! a snapshot first, or runs a handler.
//!
//! The replica waits by closing the connection, which is safe at any time. If nobody answers, it
//! goes on by itself: a replica must be able to catch up while the control plane is down.

use super::Engine;
use crate::config::CONSENT_MS;
use crate::event::Effect;
use crate::ids::{Generation, ReplicaId};
use crate::lineage::NEVER;

/// Whether the next resync may begin.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Consent {
    /// Nobody wants to be asked.
    Unneeded,
    /// It has to ask.
    Needed,
    /// It has asked, and may begin at this time. That holds only for the data that it has asked
    /// about: its generation, and whether changes are discarded. The peer is the source.
    From(u64, (Generation, bool), ReplicaId),
}

impl<D: Clone> Engine<D> {
    /// Sets whether a resync sends [`Effect::MayIResync`] first.
    pub fn ask_before_resync(&mut self, ask: bool) {
        if ask == (self.consent == Consent::Unneeded) {
            self.consent = if ask { Consent::Needed } else { Consent::Unneeded };
        }
    }

    /// Returns whether a resync from this peer has to wait.
    pub(super) fn awaits_consent(&mut self, peer: ReplicaId) -> bool {
        if !self.head.consistent || self.head.current == NEVER {
            return false;
        }
        let about = (self.head.current, peer.is_in(self.change.discard));
        match self.consent {
            Consent::Unneeded => false,
            Consent::From(at, asked, _) if asked == about => self.now < at,
            Consent::Needed | Consent::From(..) => {
                self.consent = Consent::From(self.now + CONSENT_MS, about, peer);
                self.out
                    .push(Effect::MayIResync { peer, discards: peer.is_in(self.change.discard) });
                true
            }
        }
    }

    /// Returns whether this replica has asked and waits. No other resync may overwrite it
    /// meanwhile.
    pub(super) fn has_asked(&self) -> bool {
        self.waiting_resync().is_some()
    }

    /// Returns the `peer` and `discards` of an [`Effect::MayIResync`] that has no answer yet. After
    /// a boot, the question comes before the control plane listens.
    #[must_use]
    pub fn waiting_resync(&self) -> Option<(ReplicaId, bool)> {
        let Consent::From(at, (_, discards), peer) = self.consent else { return None };
        (self.now < at).then_some((peer, discards))
    }

    pub(super) fn consent(&mut self, given: bool) {
        if let Consent::From(at, ..) = &mut self.consent {
            *at = if given { self.now } else { self.now + CONSENT_MS };
        }
    }

    /// Has the next resync ask again.
    pub(super) fn use_consent(&mut self) {
        if let Consent::From(..) = self.consent {
            self.consent = Consent::Needed;
        }
    }
}
