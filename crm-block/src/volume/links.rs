//! The connections of a volume to its peers.

use super::{Here, Volume};
use crate::link::{Inbox, Outbox, tune};
use crm_replica::{Event, Features, ReplicaId};
use std::io;
use std::net::TcpStream;
use std::sync::Arc;
use std::time::Instant;

/// The connection to one peer.
#[derive(Default)]
pub(super) struct Link {
    number: u64,
    pub(super) out: Option<Arc<Outbox>>,
    pub(super) features: Features,
    /// When the running resync was first noticed.
    pub(super) syncs: Option<Instant>,
}

impl Volume {
    /// Returns what this replica can do, for the greeting of a connection.
    pub(crate) fn features(&self) -> u32 {
        self.features.bits()
    }

    /// Serves an authenticated connection to replica `peer` until it ends.
    pub(crate) fn serve(
        self: &Arc<Self>,
        peer: ReplicaId,
        features: u32,
        socket: TcpStream,
    ) -> io::Result<()> {
        tune(&socket)?;
        let out = Arc::new(Outbox::new(socket.try_clone()?));
        let mut core = self.lock();
        if core.stopped {
            return Ok(());
        }
        let Some(link) = core.links.get_mut(usize::from(peer)) else { return Ok(()) };
        link.number += 1;
        let number = link.number;
        if let Some(old) = link.out.replace(Arc::clone(&out)) {
            old.close();
        }
        let features = Features::from_bits(features);
        link.features = features;
        self.drive(core, Some(Event::PeerUp { peer, features }), Here::Pool);
        let writer = {
            let (volume, out) = (Arc::clone(self), Arc::clone(&out));
            std::thread::spawn(move || {
                crate::front::mark_io_thread();
                out.write_all(&volume.sent);
            })
        };
        crate::front::mark_io_thread();
        let ended = self.listen(peer, number, &mut Inbox::new(socket));
        out.heard_all();
        let core = self.lock();
        if core.links[usize::from(peer)].number == number
            && core.links[usize::from(peer)].out.is_some()
        {
            let mut core = core;
            core.links[usize::from(peer)].out = None;
            self.drive(core, Some(Event::PeerDown { peer }), Here::Pool);
        } else {
            drop(core);
        }
        if writer.join().is_err() {
            tracing::error!("a writer thread panicked");
        }
        ended
    }

    fn listen(&self, peer: ReplicaId, number: u64, inbox: &mut Inbox) -> io::Result<()> {
        loop {
            let msg = inbox.read(&self.received)?;
            if matches!(msg, crm_replica::Msg::Ping) {
                continue;
            }
            let here = if inbox.more() { Here::Pool } else { Here::Inline };
            let core = self.lock();
            let link = &core.links[usize::from(peer)];
            if link.number != number || link.out.is_none() {
                return Ok(());
            }
            self.drive(core, Some(Event::PeerMsg { peer, msg }), here);
        }
    }
}
