//! The state machine of one replica.
//!
//! # Terms
//!
//! - *In-sync record*: the replicas that may be promoted. The cluster log holds it, and the
//!   controller changes it (`crm-controller/src/volumes.rs`). The engine only asks and reports.
//! - *Generation*: a random id for one stretch of the data's history ([`crate::lineage`]).
//! - *Extent*: 4 MiB of the volume. A *bitmap* has one bit for each block that a peer may lack.
//! - *Acknowledged* means what it means for a disk. A completed write survives the loss of the
//!   primary. It survives a power cut of all nodes once a flush has completed after it, or if it
//!   has the FUA flag. A flush waits for the peers as a write does (`flush.rs`). FUA goes down to
//!   each disk. Where it cannot, a flush follows the write.
//!
//! # Why it is safe
//!
//! The promise: a replica that may become primary has every acknowledged write. Five rules keep it.
//!
//! 1. **One primary orders all writes.** It locks the range, sends the write to all connected
//!    peers, and acknowledges it when all disks have it. Overlapping writes never run side by side,
//!    so they land in the same order everywhere (`io.rs`). A promotion needs the consent of every
//!    connected peer, and the control plane must have left the others behind (`promotion.rs`). A
//!    far replica is not waited for, and so may never become primary (`far.rs`).
//! 2. **Nobody is left behind in silence.** When a peer is lost, writes wait. They go on when it is
//!    back. Or the control plane takes it out of the in-sync record, and the others store a new
//!    *generation*; of three or more replicas, they must be a majority. The record keeps the peer
//!    from being promoted. The generation tells later which side is newer, or that both went on (a
//!    split brain, which only a person resolves).
//!    [`Effect::MayIDrop`] is the question, and `generation.rs` handles the answer.
//! 3. **Every difference is written down before it can arise.** The *activity log* names an extent
//!    before data goes there. The *bitmap* for a peer is stored before that extent leaves the log.
//!    So after any crash, log and bitmaps of the two sides together cover all differing blocks.
//! 4. **A target is inconsistent first.** It stores that before it gets the first block of a
//!    resync, and takes over the generation only when the last block is durable on both sides.
//! 5. **Stored state does not go back unnoticed.** Rules 2 to 4 trust the metadata, and a restored
//!    snapshot breaks that trust. *Checkpoints* restore it ([`crate::progress`]).
//!
//! Without rule 1, two writes to one block could land in a different order on two disks.
//! Without rule 2, a primary that is cut off would acknowledge writes that its successor lacks.
//! Without rule 3, a write that reached one disk before a power cut would leave two replicas that
//! differ and both count as up to date. Without rule 4, a crash in a resync would leave a mix of
//! old and new blocks that can be promoted. Without rule 5, a replica that was restored would still
//! be in the record, and could be promoted with old data.
//!
//! # An example
//!
//! Alpha is primary in generation G. Beta loses power during a write.
//!
//! | step | alpha | cluster log |
//! |---|---|---|
//! | 1 | marks the write and beta's unflushed blocks, holds the acknowledgement, asks | |
//! | 2 | | records that only alpha is in sync |
//! | 3 | stores generation H, and that its bitmap for beta counts from G; acknowledges | |
//! | 4 | beta returns with G and a high enough checkpoint; alpha sends the marked blocks | |
//! | 5 | beta stores H; alpha stores that beta may be named again, and reports it | |
//! | 6 | | records both as in sync |
//!
//! If alpha dies at any step from 2 to 5, beta is not promoted. It may lack a write, and the record
//! says so. If alpha dies at step 1, beta may be promoted: the write was never acknowledged.

mod checkpoint;
mod compare;
mod consent;
mod demotion;
mod effects;
mod failure;
mod far;
mod fill;
mod flush;
mod generation;
mod handshake;
mod hold;
mod invariants;
mod io;
mod link;
mod locks;
mod log;
mod pace;
mod peer;
mod position;
mod promotion;
mod quiesce;
mod read;
mod recent;
mod rewrite;
mod role;
mod shape;
mod split;
mod start;
mod state;
mod status;
mod storing;
mod sweep;
mod sync;
mod unflushed;

pub use state::QUORUM_FAIL_MS;

use crate::Config;
use crate::activity::{ActivityLog, EXTENT_BLOCKS};
use crate::event::{Effect, Event, Failure, Refusal};
use crate::ids::{Connection, OpId, ReplicaId, RequestId, RoundId, Token};
use crate::lineage::Disk;
use crate::meta::{self, Layout, NOBODY, Super};
use crate::wire::Msg;
use peer::{Peer, Stage, Sync};
use state::{Backing, Quorum, Role};
use std::collections::{BTreeMap, VecDeque};

/// One volume on one node.
#[derive(Debug)]
pub struct Engine<D> {
    /// The definition of the volume and the number of this replica.
    config: Config,
    /// Monotonic time of the last event, in milliseconds.
    now: u64,
    /// State of the generator of random ids.
    random: u64,
    /// The superblock as it is stored, or is about to be.
    head: Super,
    /// Extents that may differ between replicas after a crash.
    al: ActivityLog,
    /// The work of storing that log.
    logging: log::Logging,
    /// One entry for each replica number, also for this one.
    peers: Vec<Peer>,
    /// State of the disk here.
    disk: Disk,
    /// Whether the disk here is in use.
    backing: Backing,
    role: Role,
    quorum: Quorum,
    /// This replica was primary when its machine died.
    crashed: bool,
    /// The first metadata of this run is stored: requests and connections are accepted.
    attached: bool,
    /// Requests in progress, by id.
    ops: BTreeMap<OpId, io::Op<D>>,
    /// Requests that wait for a lock, for room in the log, or for a peer.
    queue: VecDeque<OpId>,
    /// The ranges of the queued requests that were looked at. It is kept only for its memory.
    blocked: Vec<(u64, u64)>,
    /// Something has changed that may let queued requests continue.
    pump: bool,
    locks: locks::Locks,
    /// Flushes of the whole replica set.
    flush: flush::Flushes,
    out: effects::Effects<D>,
    /// Changes of role and generation in progress.
    change: role::Change,
    /// Peers about which [`Effect::MayIDrop`] has asked.
    asked: u32,
    /// Until this time, a restarted primary waits for its peers before it asks to leave them
    /// behind.
    grace_until: u64,
    reported: status::Reported,
    /// Ranges that are being compared and repaired, by the id of their request.
    comparisons: BTreeMap<OpId, compare::Comparison>,
    /// Blocks that no replica could supply.
    unreadable: compare::Unreadable,
    /// Requests that replace blocks which the superblock may list, with the range of each.
    rewrites: BTreeMap<OpId, (u64, u64)>,
    /// Checkpoints that are due or in progress.
    checkpoints: checkpoint::Checkpoints,
    /// The pass that makes added space equal on all replicas.
    fill: Option<fill::Fill>,
    /// Until this time, peers may take to follow a resize.
    follow_until: Option<u64>,
    /// Where the parts of the stored metadata are.
    layout: Layout,
    /// Bitmap pages that were damaged when the volume was attached.
    damaged: usize,
    /// The speed limit of resyncs.
    pace: pace::Pace,
    /// The preparation for the end of this process.
    quiesce: quiesce::Quiesce,
    /// The snapshot for which writes wait.
    hold: Option<hold::Hold>,
    consent: consent::Consent,
    /// What this replica tells its peers. It follows the definition, except on a primary.
    distance: far::Distance,
    trailing: far::Trailing,
}

/// What to do when a flush or a write of metadata is done.
#[derive(Debug, Clone)]
enum After {
    Nothing,
    Attached,
    Group,
    EvictFlush(Vec<u32>, u64),
    EvictBits(Vec<u32>, u64),
    Log,
    Rewritten(OpId),
    Unlisted(OpId),
    Marked(OpId),
    Outvoted(OpId),
    Cold(Vec<u32>, u64),
    PeerFlush { peer: ReplicaId, conn: Connection, id: RoundId },
    Ready { peer: ReplicaId, conn: Connection },
    Started { peer: ReplicaId, conn: Connection },
    SyncedIn { peer: ReplicaId, conn: Connection, disk: Disk },
    GenStored { peer: ReplicaId, conn: Connection, id: RoundId },
    Rotated(RoundId),
    Committed(RoundId),
    Named(u32),
    CheckpointFlushed(checkpoint::Job),
    CheckpointStored(checkpoint::Job),
    PeerFlushStored { peer: ReplicaId, conn: Connection, id: RoundId },
    SourceReady { peer: ReplicaId, conn: Connection },
    Trusted(RequestId),
    Barrier(OpId),
    Far,
    DemoteFlush,
    Demoted,
    DownFlush,
    Closed,
}

impl After {
    /// Returns whether a primary has to take this step even if it goes on without its disk.
    fn is_awaited(&self) -> bool {
        matches!(self, Self::Rotated(_) | Self::Committed(_) | Self::Named(_))
    }
}

impl<D: Clone> Engine<D> {
    /// Processes an event.
    pub fn handle(&mut self, now: u64, event: Event<D>) {
        self.now = now;
        match event {
            Event::PeerUp { peer, features } => {
                self.peer_down(peer);
                if let Some(p) = self.peers.get_mut(usize::from(peer)) {
                    p.features = features;
                }
                self.peer_up(peer);
            }
            Event::PeerDown { peer } => self.peer_down(peer),
            Event::PeerMsg { peer, msg } => self.message(peer, msg),
            Event::Write { id, offset, len, data, fua } => {
                self.write(id, (offset, len), data.into(), fua);
            }
            Event::Trim { id, offset, len, fua } => self.trim(id, (offset, len), fua),
            Event::Read { id, offset, len } => self.read(id, (offset, len)),
            Event::Certify { offset, sums } => self.certify(offset, sums),
            Event::Verify { id, offset, len } => self.verify(id, (offset, len)),
            Event::Summed { op, blocks } => self.summed(op, blocks),
            Event::Probed { op, hole } => self.probed(op, hole),
            Event::Flush { id } => self.app_flush(id),
            Event::DiskDone { op, ok } => self.disk_ended(op, ok),
            Event::ReadDone { op, data } => self.read_done(op, data),
            Event::Stored { token, ok } => self.stored(token, ok),
            Event::Promote { id, lost } => self.promote(id, lost),
            Event::Demote { id } => self.demote(id),
            Event::Down { id } => self.down(id),
            Event::Quiesce { id } => self.quiesce(id),
            Event::Hold { id, key } => self.hold(id, key),
            Event::Release { id, key } => self.release(id, key),
            Event::Consent { given } => self.consent(given),
            Event::Drop { peers, epoch } => self.drop_peers(peers, epoch),
            Event::Discard { id } => self.discard(id),
            Event::Begin { id } => self.begin_data(id),
            Event::Trust { id } => self.trust(id),
            Event::Exclude => self.exclude(),
            Event::Doubt { peers } => self.doubt(peers),
            Event::Reshape(shape) => self.reshape(shape),
            Event::Recorded => self.recorded(),
            Event::DiskHangs => self.disk_hangs(),
            Event::Tick => {}
        }
        self.settle();
        while let Some(after) = self.out.next_skipped() {
            self.continue_after(after);
            self.settle();
        }
        if cfg!(debug_assertions) {
            self.check_invariants();
        }
    }

    /// Returns the next effect.
    pub fn poll(&mut self) -> Option<Effect<D>> {
        self.out.pop()
    }

    /// Returns when to send [`Event::Tick`].
    #[must_use]
    pub fn deadline(&self) -> Option<u64> {
        let quorum = self.quorum.deadline();
        let grace = (self.is_primary() && self.grace_until > self.now).then_some(self.grace_until);
        let (retry, checkpoint) = (self.unreadable.retry_at(), self.checkpoints.deadline(self.now));
        let cooling = self.logging.deadline(self.now);
        let all =
            [quorum, grace, retry, checkpoint, cooling, self.follow_until, self.pace.resume_at];
        let all = all.into_iter().chain([self.hold.map(|hold| hold.until)]);
        all.chain(self.others().map(|p| self.patience_ends(p))).flatten().min()
    }

    /// Sets how many blocks per second a resync may copy from here; `None` = as many as it can.
    pub fn set_resync_limit(&mut self, blocks_per_s: Option<u64>) {
        self.pace.set_limit(blocks_per_s);
    }

    /// Records that the application reads the disk directly, so that resyncs slow down.
    pub fn app_reads(&mut self, now: u64) {
        self.pace.app_works(now);
    }

    /// Checks whether the application may read and write here.
    ///
    /// # Errors
    /// Returns the reason if it may not.
    pub fn readable(&self) -> Result<(), Failure> {
        if !self.is_primary() || self.change.is_demoting() {
            Err(Failure::NotPrimary)
        } else if self.role == Role::Excluded {
            Err(Failure::Excluded)
        } else if self.disk == Disk::Diskless && !self.backing.is_remote() {
            Err(Failure::Disk)
        } else if self.quorum == Quorum::Failed {
            Err(Failure::NoQuorum)
        } else {
            Ok(())
        }
    }

    /// Returns whether reads may go to the local disk directly. Otherwise they have to be sent as
    /// [`Event::Read`].
    #[must_use]
    pub fn reads_locally(&self) -> bool {
        self.disk != Disk::Diskless
            && self.suspended().is_none()
            && !self.judges_a_suspect()
            && !self.unreadable.has_damage(0, u64::MAX)
    }

    fn stored(&mut self, token: Token, ok: bool) {
        let Some(after) = self.out.ended(token) else { return };
        if !ok {
            match after {
                After::Group if self.is_last_copy() => {
                    self.flush_failed();
                    self.group_local_done();
                }
                After::EvictFlush(extents, stamp) if self.is_last_copy() => {
                    self.flush_failed();
                    self.evict_unflushed(extents, stamp);
                }
                After::CheckpointFlushed(_) if self.is_last_copy() => {
                    self.flush_failed();
                    self.abort_checkpoint();
                }
                After::Rewritten(id) if self.is_last_copy() => {
                    self.flush_failed();
                    self.rewrite_unflushed(id);
                }
                After::Group
                | After::Rewritten(_)
                | After::CheckpointFlushed(_)
                | After::EvictFlush(..)
                | After::Cold(..)
                | After::PeerFlush { .. }
                | After::Barrier(_)
                | After::DemoteFlush
                | After::DownFlush => self.disk_failed(),
                After::Trusted(id) => {
                    self.metadata_failed();
                    self.reply(id, Err(Refusal::Disk));
                }
                _ => {
                    self.metadata_failed();
                    if self.backing.is_remote() && after.is_awaited() {
                        self.out.skip(after);
                    }
                }
            }
            return;
        }
        self.continue_after(after);
    }

    fn continue_after(&mut self, after: After) {
        match after {
            After::Nothing | After::Far => {}
            After::Barrier(op) => self.barrier_passed(op),
            After::Attached => self.attached_now(),
            After::Group => self.group_local_done(),
            After::EvictFlush(extents, stamp) => self.evict_bits(extents, stamp),
            After::EvictBits(extents, stamp) => self.evicted(&extents, stamp),
            After::Log => self.log_written(),
            After::Rewritten(op) => self.rewrite_flushed(op),
            After::Unlisted(op) => self.rewrite_stored(op),
            After::Marked(op) => self.issue(op),
            After::Outvoted(op) => self.outvoted_stored(op),
            After::Cold(extents, stamp) => self.cold_done(&extents, stamp),
            After::PeerFlush { peer, conn, id } => self.flushed_for(peer, conn, id),
            After::PeerFlushStored { peer, conn, id } => {
                self.send_if(peer, conn, Msg::FlushAck { id });
            }
            After::CheckpointFlushed(job) => self.checkpoint_flushed(job),
            After::CheckpointStored(job) => self.checkpoint_stored(job),
            After::SourceReady { peer, conn } => {
                if self.peers[usize::from(peer)].conn == conn {
                    self.once_told(peer);
                }
            }
            After::Ready { peer, conn } => self.ready_stored(peer, conn),
            After::Started { peer, conn } => self.send_if(peer, conn, Msg::SyncStarted),
            After::SyncedIn { peer, conn, disk } => self.synced_in(peer, conn, disk),
            After::GenStored { peer, conn, id } => self.send_if(peer, conn, Msg::GenAck { id }),
            After::Rotated(id) => self.rotation_stored(id),
            After::Committed(id) => self.rotation_committed(id),
            After::Named(peers) => self.named(peers),
            After::Trusted(id) => self.reply(id, Ok(())),
            After::DemoteFlush => self.demote_store(),
            After::Demoted => self.demoted(),
            After::DownFlush => self.down_store(),
            After::Closed => self.closed(),
        }
    }

    // ---- helpers

    fn others(&self) -> impl Iterator<Item = ReplicaId> + use<D> {
        let all = (1 << self.config.replicas) - 1;
        ReplicaId::each(all & !self.config.index.bit() & !u32::from(self.config.free))
    }

    /// Returns a random number that is not 0.
    fn fresh_number(&mut self) -> u64 {
        loop {
            self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
            let mut z = self.random;
            z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
            z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
            z ^= z >> 31;
            if z != 0 {
                return z;
            }
        }
    }

    fn send(&mut self, peer: ReplicaId, msg: Msg<D>) {
        self.out.push(Effect::Send { peer, msg });
    }

    fn send_if(&mut self, peer: ReplicaId, conn: Connection, msg: Msg<D>) {
        let p = &self.peers[usize::from(peer)];
        if p.conn == conn && p.stage != Stage::Down {
            self.send(peer, msg);
        }
    }

    fn established(&self, peer: ReplicaId) -> bool {
        self.peers[usize::from(peer)].stage == Stage::Established
    }

    /// Returns whether the peer is connected and lacks nothing.
    fn in_sync(&self, peer: ReplicaId) -> bool {
        let p = &self.peers[usize::from(peer)];
        // Two secondaries stay connected also if one was left behind. That one has no mark of it.
        let alike = self.is_primary() || p.primary || p.generation == self.head.current;
        self.established(peer)
            && p.sync == Sync::None
            && !self.head.behind(usize::from(peer))
            && p.disk == Some(Disk::UpToDate)
            && alike
    }

    /// Returns the mask of the connected peers that run a build without checkpoints.
    fn old_builds(&self) -> u32 {
        self.mask_of(|p| self.established(p) && !self.peers[usize::from(p)].features.checkpoints)
    }

    fn mask_of(&self, test: impl Fn(ReplicaId) -> bool) -> u32 {
        self.others().filter(|p| test(*p)).fold(0, |m, p| m | p.bit())
    }

    fn sees_primary(&self) -> Option<ReplicaId> {
        self.others().find(|p| self.established(*p) && self.peers[usize::from(*p)].primary)
    }

    fn mark(&mut self, peer: ReplicaId, first: u64, end: u64) {
        self.peers[usize::from(peer)].bits.set(first, end);
    }

    fn mark_extent(&mut self, peer: ReplicaId, extent: u32) {
        let first = u64::from(extent) * EXTENT_BLOCKS;
        self.mark(peer, first, first + EXTENT_BLOCKS);
    }

    /// Returns whether a connected peer has every acknowledged write.
    fn has_spare(&self) -> bool {
        self.others().any(|p| self.in_sync(p))
    }

    /// Returns whether the application uses the only good copy. Disk errors are then passed on to
    /// it, as with any disk.
    fn is_last_copy(&self) -> bool {
        self.is_primary() && !self.has_spare()
    }

    /// Returns whether this replica is primary and can use its own disk or those of its peers.
    fn serves(&self) -> bool {
        self.is_primary() && (self.disk != Disk::Diskless || self.backing.is_remote())
    }

    /// Returns the replicas that the in-sync record names, or may name, but that are not connected.
    /// Acknowledgements wait for them. This includes a replica that is marked as behind: it may
    /// have stored the end of its resync although its confirmation has not arrived here.
    fn lost(&self) -> u32 {
        if self.serves() {
            self.mask_of(|p| !self.established(p) && !self.head.left(usize::from(p)))
        } else {
            0
        }
    }

    fn majority(&self) -> bool {
        let n = 1 + self.near().count();
        n < 3 || 1 + self.near().filter(|p| self.established(*p)).count() > n / 2
    }

    fn suspended(&self) -> Option<&'static str> {
        if !self.is_primary() {
            None
        } else if !self.attached {
            Some("attaching")
        } else if self.backing.is_leaving() {
            Some("the disk failed, and the cluster has not recorded it yet")
        } else if self.change.rotation.is_some() || (self.rotation_due() && self.lost() == 0) {
            Some("a new generation is being stored")
        } else if self.lost() != 0 {
            Some("waiting for permission to continue without a lost peer")
        } else if !self.majority() {
            Some("the majority of replicas is not connected")
        } else {
            None
        }
    }

    fn watch_quorum(&mut self) {
        let before = self.quorum;
        self.quorum = before.next(!self.is_primary() || self.majority(), self.now);
        match self.quorum {
            _ if self.quorum == before => {}
            Quorum::Held => self.pump = true,
            Quorum::Failed => self.fail_app(Failure::NoQuorum),
            Quorum::LostAt(_) => {}
        }
    }

    /// Does everything that follows from the changed state.
    fn settle(&mut self) {
        self.watch_quorum();
        self.far_step();
        self.advance_commands();
        self.hold_step();
        if std::mem::take(&mut self.pump) {
            self.pump_queue();
        }
        self.quiesce_step();
        self.log_step();
        self.flush_step();
        self.retry_unreadable();
        self.drop_stragglers();
        self.sync_all();
        self.fill_step();
        self.checkpoint_step();
        self.retry_waiting();
        self.begin_together();
        let lost = self.lost();
        if lost == 0 {
            self.asked = 0;
        } else if lost != self.asked && self.now >= self.grace_until && self.role != Role::Excluded
        {
            // Ask also when there are fewer than before, because the control plane answers for all
            // of them or none.
            self.asked = lost;
            self.out.push(Effect::MayIDrop { peers: lost });
        }
        self.tell();
    }
}

const _: () = assert!(NOBODY.0 as usize > meta::MOST_REPLICAS);
