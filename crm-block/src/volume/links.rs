//! The connections of a volume to its peers.

use super::Volume;
use crate::carrier::{Carrier, wire_bytes};
use crate::front::Buffer;
use crm_replica::{Event, Features, Msg, ReplicaId};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

/// The connection to one peer.
#[derive(Default)]
pub(super) struct Link {
    /// How many there have been.
    pub(super) number: u64,
    pub(super) out: Option<Arc<dyn Carrier>>,
    pub(super) features: Features,
    /// When the running resync was first noticed.
    pub(super) syncs: Option<Instant>,
}

/// Names one connection. What comes with the ticket of an earlier one is ignored.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Ticket {
    peer: ReplicaId,
    number: u64,
}

impl Link {
    fn is(&self, ticket: Ticket) -> bool {
        self.number == ticket.number && self.out.is_some()
    }
}

impl Volume {
    /// Returns what this replica can do, for the greeting of a connection.
    pub(crate) fn features(&self) -> u32 {
        self.features.bits()
    }

    /// Takes an authenticated connection to replica `peer`, in place of the one before. Returns
    /// `None` if the volume has no use for it.
    pub(crate) fn connect(
        &self,
        peer: ReplicaId,
        features: u32,
        out: Arc<dyn Carrier>,
    ) -> Option<Ticket> {
        let mut core = self.lock();
        let stopped = core.stopped;
        let link = core.links.get_mut(usize::from(peer)).filter(|_| !stopped)?;
        if let Some(old) = link.out.replace(out) {
            old.close();
        }
        let features = Features::from_bits(features);
        (link.number, link.features) = (link.number + 1, features);
        let ticket = Ticket { peer, number: link.number };
        self.drive(core, Some(Event::PeerUp { peer, features }));
        Some(ticket)
    }

    /// Takes a message of a peer. Returns whether its connection still counts.
    pub(crate) fn receive(&self, ticket: Ticket, msg: Msg<Buffer>) -> bool {
        self.received.fetch_add(wire_bytes(&msg), Ordering::Relaxed);
        let core = self.lock();
        let counts = core.links[usize::from(ticket.peer)].is(ticket);
        if counts {
            self.drive(core, Some(Event::PeerMsg { peer: ticket.peer, msg }));
        }
        counts
    }

    /// Notes that a connection has ended.
    pub(crate) fn disconnect(&self, ticket: Ticket) {
        let mut core = self.lock();
        let link = &mut core.links[usize::from(ticket.peer)];
        if link.is(ticket) {
            link.out = None;
            self.drive(core, Some(Event::PeerDown { peer: ticket.peer }));
        }
    }
}
