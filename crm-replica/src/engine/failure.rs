//! What happens when the local disk or the metadata fails or hangs.
//!
//! The replica stores nothing from then on. So its stored state is that of a crash at this moment,
//! and it later returns like any replica that crashed: through the bitmaps, without a full copy.
//!
//! A secondary disconnects. A primary continues with the disks of its peers, if one of them has
//! every acknowledged write. It acknowledges nothing until two things are stored elsewhere. First,
//! the cluster log names other replicas and not this one. Then the peers begin a generation that
//! leaves the disk here behind, and mark what it misses. The order matters: until the log names
//! another replica, the disk may hold the only valid data.

use super::io::{Body, Kind, Op};
use super::peer::Sync;
use super::state::Backing;
use super::{After, Engine};
use crate::event::{Effect, Failure};
use crate::lineage::Disk;

impl<D: Clone> Engine<D> {
    /// Handles a failure of the data disk that cannot be passed on to the application.
    pub(super) fn disk_failed(&mut self) {
        self.fail(Failure::Disk);
    }

    /// Handles metadata that cannot be stored. Without it the disk cannot be used safely.
    pub(super) fn metadata_failed(&mut self) {
        self.fail(Failure::Metadata);
    }

    /// Handles a disk that does not answer. If it may have the only good copy, requests wait for
    /// it.
    pub(super) fn disk_hangs(&mut self) {
        let served = self.peers.iter().any(|p| matches!(p.sync, Sync::Target { .. }));
        if self.has_spare() || served {
            self.disk_failed();
        }
    }

    fn fail(&mut self, failure: Failure) {
        if self.disk == Disk::Diskless {
            return;
        }
        self.disk = Disk::Diskless;
        self.backing = Backing::Failed(failure);
        let supplied = self.others().any(|p| self.can_supply(p));
        // A service must not start on a node that could not even store its promotion.
        let unstored = failure == Failure::Metadata && self.change.is_promoting();
        let changing = self.change.is_demoting() || unstored;
        if self.is_primary() && supplied && !changing {
            self.go_on_remotely(failure);
        } else {
            self.give_up(failure);
        }
    }

    fn give_up(&mut self, failure: Failure) {
        self.fail_app(failure);
        self.drop_disk_work();
        self.others().for_each(|p| self.hang_up(p));
        self.abort_commands();
    }

    /// Ends the requests that read the local disk. The disk may never answer, and writes must not
    /// wait for their locks. Reads of the application go to a peer.
    fn drop_disk_work(&mut self) {
        self.comparisons.clear();
        self.rewrites.clear();
        self.unreadable.forget(0, u64::MAX);
        self.fill = None;
        self.abort_checkpoint();
        let ops: Vec<_> = self.ops.iter().map(|(id, op)| (*id, op.kind, op.begun())).collect();
        for (id, kind, begun) in ops {
            match kind {
                Kind::Read { from: None, .. } if begun => {
                    // It gets a new id, because replies for its comparison may still arrive.
                    let range = self.ops.get(&id).map(|op| (op.offset, op.len));
                    self.finish(id);
                    if let Some(range) = range {
                        self.add(Op::new(kind, range, Body::Read));
                    }
                }
                Kind::App { .. } | Kind::Read { .. } => {}
                Kind::Verify { id: Some(request) } => {
                    self.finish(id);
                    self.out.push(Effect::Verified { id: request, found: None });
                }
                Kind::Serve { peer, conn, wid } => {
                    self.finish(id);
                    self.send_if(peer, conn, crate::Msg::ReadFail { id: wid });
                }
                Kind::Sum { .. } => self.summed(id, Vec::new()),
                _ => self.finish(id),
            }
        }
    }

    fn go_on_remotely(&mut self, failure: Failure) {
        let disk = self.fresh_number();
        self.backing = Backing::Unrecorded { failure, disk };
        // Writes of metadata that are under way may never end. Those that others wait for count as
        // done.
        self.out.skip_pending(After::is_awaited);
        self.drop_disk_work();
        for p in self.others() {
            let source =
                matches!(self.peers[usize::from(p)].sync, Sync::Starting | Sync::Source { .. });
            if source || self.meets(p) {
                self.hang_up(p); // there is nothing to copy from any more
            }
        }
        for op in self.ops.values_mut().filter(|op| matches!(op.kind, Kind::App { .. })) {
            (op.local, op.durable) = (true, false);
        }
        self.group_local_done();
    }

    /// Fails every request until the volume is demoted, because no connected peer has the data of
    /// this primary any more. What was acknowledged and not flushed may be lost with the peer, so
    /// requests fail even after a peer is back.
    pub(super) fn last_supplier_lost(&mut self) {
        self.backing.give_up();
        self.out.forget_skipped();
        self.give_up(Failure::Disk);
    }

    /// Has the peers leave the disk here behind, after the cluster log has recorded its failure.
    pub(super) fn recorded(&mut self) {
        if let Backing::Unrecorded { failure, disk } = self.backing {
            self.backing = Backing::Recorded(failure);
            (self.head.disk, self.head.lost) = (disk, true);
            self.want_rotation();
        }
    }

    /// Continues the requests that waited until the log and the peers had recorded the failure.
    pub(super) fn own_disk_left_behind(&mut self) {
        let Backing::Recorded(failure) = self.backing else { return };
        self.backing = Backing::Remote(failure);
        // Requests that waited for the activity log do not need it any more.
        for id in self.logging.take_waiting() {
            self.issue(id);
        }
        self.pump = true;
        self.finish_what_waited();
    }
}
