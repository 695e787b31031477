//! Resyncs that ask before they overwrite a replica, and a control plane that answers soon, late or
//! never.

use super::{Item, World};
use crate::block::plant::Plant;
use crate::block::units::Data;
use crm_replica::{CONSENT_MS, Disk, Event};

/// How often the control plane tells a replica to wait longer, in milliseconds.
const REMIND_MS: u64 = 3000;

impl World {
    pub(super) fn asks_consent(&mut self, node: usize) {
        self.outcome.consents += 1;
        self.nodes[node].waits_until = Some(self.now + CONSENT_MS);
        let life = self.nodes[node].life;
        let answer = |given| Item::Consent { node, life, given };
        let (reminders, given) = match self.dice(24) {
            _ if self.plant == Plant::ConsentWithoutDeadline => (100, None),
            0 => (0, None),
            1 => (1, None),
            2 => (2, Some(CONSENT_MS + 1000)),
            3..8 => (0, Some(self.dice(2000))),
            _ => (0, Some(self.dice(100))),
        };
        (1..=reminders).for_each(|count| self.at(count * REMIND_MS, answer(false)));
        if let Some(delay) = given {
            self.at(delay, answer(true));
        }
        if self.plant == Plant::ConsentAssumed {
            self.at(0, Item::Tell { node, life, event: Event::Consent { given: true } });
        }
    }

    pub(super) fn consent(&mut self, node: usize, life: u64, given: bool) -> Result<(), String> {
        if self.nodes[node].life != life {
            return Ok(());
        }
        self.event(node, Event::Consent { given })
    }

    /// Notes an event when the replica gets it. That is later if its machine stands still.
    pub(super) fn note_consent(&mut self, at: usize, event: &Event<Data>) {
        let (now, node) = (self.now, &mut self.nodes[at]);
        if let (Event::Consent { given }, Some(until)) = (event, &mut node.waits_until)
            && self.plant != Plant::ConsentAssumed
        {
            *until = if *given { now } else { now + CONSENT_MS };
        }
        node.guarded = node.waits_until.is_some_and(|until| now < until)
            && node.disk() > Some(Disk::Inconsistent);
    }

    /// Checks that a replica that has asked stays whole until it may be overwritten.
    pub(super) fn check_consent(&mut self, at: usize) -> Result<(), String> {
        let node = &mut self.nodes[at];
        if node.disk() != Some(Disk::Inconsistent) {
            return Ok(());
        }
        node.waits_until = None;
        if node.guarded { Err(format!("node {at} is overwritten without consent")) } else { Ok(()) }
    }
}
