//! A pass over many blocks that reads them in pieces and skips holes. Resyncs use it, and so does
//! the filling of added space.

use super::Engine;
use super::io::{Body, Kind, Op};
use super::peer::Sync;
use super::position::Sweep;
use crate::activity::EXTENT_BLOCKS;
use crate::bitmap::BLOCK;
use crate::event::{Effect, Read};
use crate::ids::OpId;

/// Maximum number of blocks in one read: 256 KiB.
const CHUNK: u64 = 64;
/// The same while the application is busy: 64 KiB.
const BUSY_CHUNK: u64 = 16;
/// Maximum number of blocks in one hole while the application works: 64 MiB. Its writes there wait
/// until the peer has made the range zero.
const POLITE_HOLE: u64 = 1 << 14;
/// The same while it is idle: 16 GiB. So terabytes of holes take few messages, and an application
/// that wakes up still does not wait long.
const HOLE: u64 = 1 << 22;
/// With a limit on the rate, a hole is at most this part of the volume. So the limit also slows the
/// zeroing on the target, and the holes of a huge volume still do not take days.
const STEPS: u64 = 4096;
/// Where there is data, this many blocks are read before the next look for a hole.
const DATA: u64 = 1024;

impl<D: Clone> Engine<D> {
    /// Returns the pass to which a request belongs; `None` = that pass is over.
    pub(super) fn sweep_of(&mut self, kind: Kind) -> Option<&mut Sweep> {
        match kind {
            Kind::SyncOut { peer, conn } => {
                let p = &mut self.peers[usize::from(peer)];
                match &mut p.sync {
                    Sync::Source { sweep, .. } if p.conn == conn => Some(sweep),
                    _ => None,
                }
            }
            Kind::FillOut { pass } => self.fill.as_mut()?.sweep_of(pass),
            _ => None,
        }
    }

    /// Returns how many pieces may be in progress for a peer, and how many blocks each may read.
    /// The application does not wait for a far peer, whose link needs many pieces on their way.
    pub(super) fn stride(&self, far: bool) -> (u32, u64) {
        if far {
            return (self.pace.far_window(self.now), CHUNK);
        }
        (self.pace.window(self.now), if self.pace.is_busy(self.now) { BUSY_CHUNK } else { CHUNK })
    }

    /// Returns how many blocks a piece that starts at `first` may have. `holes` says that the
    /// receivers make a range zero cheaply. Without a hole, it has `read` blocks.
    pub(super) fn longest_piece(&self, sweep: &Sweep, first: u64, holes: bool, read: u64) -> u64 {
        if !holes || first < sweep.probe_from {
            return read;
        }
        let most = if self.pace.is_polite(self.now) { POLITE_HOLE } else { HOLE };
        let share = (self.config.size / BLOCK / STEPS).clamp(CHUNK, most);
        let most = if self.pace.is_limited() { share } else { most };
        // The receivers store checksums for each extent in which a hole begins or ends.
        if most < EXTENT_BLOCKS { most } else { most - (first + most) % EXTENT_BLOCKS }
    }

    /// Returns the request for the piece `first..end`. One that is too long to read looks for a
    /// hole. It costs as much of the rate as one read.
    pub(super) fn next_piece(
        &mut self,
        sweep: &mut Sweep,
        kind: Kind,
        first: u64,
        end: u64,
    ) -> Op<D> {
        self.pace.spend(CHUNK.min(end - first));
        (sweep.cursor, sweep.flying, sweep.probing) = (end, sweep.flying + 1, end - first > CHUNK);
        let body = if sweep.probing { Body::Probe } else { Body::Read };
        Op::new(kind, (first * BLOCK, (end - first) * BLOCK), body)
    }

    /// Shortens a piece to its hole and sends that, or else to one read.
    pub(super) fn probed(&mut self, id: OpId, hole: u64) {
        let Some(op) = self.ops.get(&id) else { return };
        let (kind, offset, hole) = (op.kind, op.offset, hole.min(op.len) / BLOCK);
        let Some(sweep) = self.sweep_of(kind) else { return self.finish(id) };
        let blocks = if hole > 0 { hole } else { CHUNK };
        (sweep.cursor, sweep.probing) = (offset / BLOCK + blocks, false);
        if hole < CHUNK {
            sweep.probe_from = sweep.cursor + DATA;
        }
        self.shorten(id, blocks);
        if hole > 0 {
            self.read_done(id, Ok(Read::Zero));
        } else {
            self.out.push(Effect::DiskRead { op: id, offset, len: CHUNK * BLOCK, strict: true });
        }
    }
}
