//! Has a resync wait for the control plane before it overwrites whole data. The control plane takes
//! a snapshot first, or runs a handler.
//!
//! The replica waits by closing the connection, which is safe at any time. If nobody answers, it
//! goes on by itself: a replica must be able to catch up while the control plane is down.

use super::Engine;
use crate::event::Effect;
use crate::ids::ReplicaId;
use crate::lineage::NEVER;

/// How long a resync waits for an answer, in milliseconds.
pub const CONSENT_MS: u64 = 10_000;

/// Whether the next resync may begin.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Consent {
    /// Nobody wants to be asked.
    Unneeded,
    /// It has to ask.
    Needed,
    /// It has asked, and may begin at this time.
    From(u64),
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
        match self.consent {
            Consent::Unneeded => false,
            Consent::From(at) => self.now < at,
            Consent::Needed => {
                self.consent = Consent::From(self.now + CONSENT_MS);
                self.out.push(Effect::MayIResync { peer, discards: self.change.discard });
                true
            }
        }
    }

    pub(super) fn consent(&mut self, given: bool) {
        if let Consent::From(at) = &mut self.consent {
            *at = if given { self.now } else { self.now + CONSENT_MS };
        }
    }

    /// Has the next resync ask again.
    pub(super) fn use_consent(&mut self) {
        if let Consent::From(_) = self.consent {
            self.consent = Consent::Needed;
        }
    }
}
