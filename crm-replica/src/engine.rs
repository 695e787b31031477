//! The state machine: its state, how it starts, and how it dispatches events.

mod checkpoint;
mod compare;
mod failure;
mod fill;
mod io;
mod link;
mod log;
mod pace;
mod read;
mod role;
mod shape;
mod sweep;
mod sync;

pub use compare::Found;
pub use shape::Shape;

use crate::Config;
use crate::activity::{ActivityLog, EXTENT_BLOCKS};
use crate::bitmap::{BLOCK, Bitmap};
use crate::blocks::BlockSet;
use crate::event::{Effect, Event, Failure, Features, Link, PeerView, Refusal, Resume, View};
use crate::lineage::{Disk, Hello, NEVER, Verdict, Why};
use crate::meta::{self, Layout, MetaError, NOBODY, Piece, Source, Super};
use crate::progress::Progress;
use crate::wire::Msg;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// How long, in milliseconds, a primary may be without a majority before it fails its I/O.
pub const QUORUM_FAIL_MS: u64 = 3000;

/// One volume on one node.
#[expect(clippy::struct_excessive_bools, reason = "independent facts, not states of one thing")]
#[derive(Debug)]
pub struct Engine<D> {
    /// The definition of the volume and the number of this replica.
    config: Config,
    /// Monotonic time of the last event, in milliseconds.
    now: u64,
    /// State of the generator of generation ids.
    random: u64,
    /// The superblock as it is stored, or is about to be.
    head: Super,
    /// Number of the last activity log written.
    log_seq: u64,
    /// Extents that may differ between replicas after a crash.
    al: ActivityLog,
    /// What the engine is doing with the activity log.
    al_busy: log::Busy,
    /// The activity log is full, and a write waits for room.
    want_evict: bool,
    /// The stored activity log has extents that are not hot any more.
    log_stale: bool,
    /// Extents that this secondary evicted from its log before the primary reported them as equal
    /// on all replicas. Their blocks are marked in the bitmaps.
    cooled: BTreeSet<u32>,
    /// One entry for each replica number, also for this one.
    peers: Vec<Peer>,
    /// State of the disk here.
    disk: Disk,
    /// This replica is primary: the application uses the volume on this node.
    primary: bool,
    /// This replica was primary when its machine died.
    crashed: bool,
    /// The first metadata of this run is stored: requests and connections are accepted.
    attached: bool,
    /// Requests in progress, by id.
    ops: BTreeMap<u64, io::Op<D>>,
    /// Requests that wait for a lock, for room in the log, or for a peer.
    queue: VecDeque<u64>,
    /// Something has changed that may let queued requests continue.
    pump: bool,
    /// Requests that wait until the activity log is stored.
    log_waiting: Vec<u64>,
    /// Locked ranges: first block, then end and request id.
    locks: BTreeMap<u64, (u64, u64)>,
    /// Last id that was given to a request or token.
    next: u64,
    /// Flushes of the whole replica set.
    flush: io::Flushes,
    /// What to do when a flush or a write of metadata ends, by its token.
    after: BTreeMap<u64, After>,
    /// Effects for the caller, in order.
    out: VecDeque<Effect<D>>,
    /// Changes of role and generation in progress.
    change: role::Change,
    /// Peers about which [`Effect::MayIDrop`] has asked.
    asked: u32,
    /// Until this time, a restarted primary waits for its peers before it asks to leave them
    /// behind.
    grace_until: u64,
    /// When the connection to the majority of replicas was lost.
    quorum_lost: Option<u64>,
    /// Requests fail because the majority was away for longer than [`QUORUM_FAIL_MS`].
    quorum_failed: bool,
    /// The state that was last sent to the peers.
    told: Option<ReportedState>,
    /// The state at the last [`Effect::Changed`].
    seen: Vec<u64>,
    /// The in-sync record names other replicas and not this one: all I/O fails until the volume is
    /// demoted.
    excluded: bool,
    /// The disk of this primary failed, and it uses the disks of its peers.
    remote: bool,
    /// Why the disk here is not used any more.
    failure: Option<Failure>,
    /// Set while the failure of this primary's disk is not recorded everywhere yet.
    leaving: Option<failure::Leaving>,
    /// Ranges that are being compared and repaired, by the id of their request.
    comparisons: BTreeMap<u64, compare::Comparison>,
    /// Blocks that no replica could supply.
    unreadable: compare::Unreadable,
    /// Checkpoints that are due or in progress.
    checkpoints: checkpoint::Checkpoints,
    /// The pass that makes added space equal on all replicas.
    fill: Option<fill::Fill>,
    /// Until this time, peers may take to follow a resize.
    follow_until: Option<u64>,
    /// Where the parts of the stored metadata are.
    layout: Layout,
    /// Writes of metadata that a primary without a disk has skipped. They end at once.
    skipped: VecDeque<After>,
    /// Bitmap pages that were damaged when the volume was attached.
    damaged: usize,
    /// The speed limit of resyncs.
    pace: pace::Pace,
}

type ReportedState = (Disk, bool, Option<u8>, u64, u64);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Down,
    Hello,
    Bits,
    Ready,
    Established,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Sync {
    None,
    Starting,
    Source { sweep: sweep::Sweep, wanted: Option<u64>, done: bool },
    Target { done: bool },
}

#[expect(clippy::struct_excessive_bools, reason = "independent facts, not states of one thing")]
#[derive(Debug)]
struct Peer {
    /// Counts the connections. Work that was started on an earlier one is ignored.
    conn: u64,
    /// Progress of the handshake.
    stage: Stage,
    /// It connected before this replica was attached.
    waiting: bool,
    /// The state that this replica sent in the handshake.
    mine: Option<Hello>,
    /// The state that the peer sent.
    theirs: Option<Hello>,
    /// Result of comparing the two.
    verdict: Option<Verdict>,
    /// This replica will be resynced from the peer.
    target: bool,
    /// Whether this side and the peer have stored what the handshake decided.
    ready: (bool, bool),
    /// The peer is primary.
    primary: bool,
    /// State of its disk, while it is connected.
    disk: Option<Disk>,
    /// The primary that it is connected to.
    sees_primary: Option<u8>,
    /// Blocks that it may lack.
    bits: Bitmap,
    /// Blocks that it has acknowledged but not flushed.
    unflushed: BlockSet,
    /// Number of writes in `unflushed`.
    unflushed_writes: usize,
    /// Blocks that it has acknowledged and is flushing now.
    flushing: BlockSet,
    /// Blocks that it got after its last confirmed checkpoint.
    recent: checkpoint::Recent,
    /// Id of the last round of a checkpoint that ended with it.
    checkpointed: u64,
    /// Size of the volume there in bytes, while it is connected.
    size: u64,
    /// This machine has been connected to it since it booted.
    known: bool,
    /// It had every acknowledged write when this replica crashed, and has missed none since.
    current: bool,
    /// Number of the last flush that it has acknowledged.
    flushed: u64,
    /// State of the resync with it.
    sync: Sync,
    /// The resync waits until the stored activity log says that this peer may differ after a crash.
    untold: bool,
    /// Its bits mark only unacknowledged writes that it may lack, because the process of this
    /// primary died. They are sent again as ordinary writes, and the peer stays up to date.
    resends: bool,
    /// What it can do.
    features: Features,
    /// The bits that were exchanged cover all extents in which the two may differ.
    compared: bool,
    /// Blocks copied since the resync began.
    resynced: u64,
    /// Why it was refused.
    why: Option<Why>,
}

/// What to do when a flush or a write of metadata is done.
#[derive(Debug, Clone)]
enum After {
    Nothing,
    Attached,
    Group,
    EvictFlush(Vec<u32>, u64),
    EvictBits(Vec<u32>, u64),
    Log(Vec<u32>, u32),
    Cold(Vec<u32>, u64),
    PeerFlush { peer: u8, conn: u64, id: u64 },
    Ready { peer: u8, conn: u64 },
    Started { peer: u8, conn: u64 },
    SyncedIn { peer: u8, conn: u64, disk: Disk },
    GenStored { peer: u8, conn: u64, id: u64 },
    Rotated(u64),
    Committed(u64),
    Named(u32),
    CheckpointFlushed(checkpoint::Job),
    CheckpointStored(checkpoint::Job),
    PeerFlushStored { peer: u8, conn: u64, id: u64 },
    SourceReady { peer: u8, conn: u64 },
    Trusted(u64),
    DemoteFlush,
    Demoted,
    DownFlush,
    Closed,
}

fn bit(peer: u8) -> u32 {
    1 << peer
}

impl<D: Clone> Engine<D> {
    /// Starts the engine from the stored metadata. `seed` starts the generator of
    /// generation ids.
    ///
    /// # Errors
    /// When the metadata is damaged or belongs to another definition.
    pub fn attach(
        config: Config,
        source: &(impl Source + ?Sized),
        resume: Option<Resume>,
        seed: u64,
        now: u64,
    ) -> Result<Self, MetaError> {
        let stored = meta::read(&config, source)?;
        Ok(Self::start(config, stored, resume, seed, now))
    }

    /// Like [`Self::attach`], with metadata that was read for this `config`.
    #[must_use]
    pub fn start(
        mut config: Config,
        mut stored: meta::Stored,
        resume: Option<Resume>,
        seed: u64,
        now: u64,
    ) -> Self {
        let completion = std::mem::take(&mut stored.completion);
        let Config { size, replicas, free, renewed, assume_clean, room, .. } = config;
        let shape = Shape { size, replicas, free, renewed, assume_clean, room };
        (config.size, config.replicas) =
            (stored.head.size, u8::try_from(stored.bitmaps.len()).unwrap_or(replicas));
        let mut resume = resume.unwrap_or_default();
        // A primary whose requests failed at the end, because it had no disk or was excluded, must
        // not continue as if nothing had happened.
        resume.primary &= resume.up_to_date;
        let mut al = ActivityLog::new(config.hot);
        al.load(&stored.hot, stored.doubt);
        let peers = stored.bitmaps.into_iter().map(Peer::new).collect();
        let mut engine = Self {
            now,
            random: seed,
            log_seq: stored.log_seq,
            al,
            al_busy: log::Busy::Idle,
            want_evict: false,
            log_stale: false,
            cooled: BTreeSet::new(),
            peers,
            disk: Disk::Diskless,
            primary: resume.primary,
            crashed: !stored.head.clean && stored.head.primary && !resume.primary,
            attached: false,
            ops: BTreeMap::new(),
            queue: VecDeque::new(),
            pump: false,
            log_waiting: Vec::new(),
            locks: BTreeMap::new(),
            next: 1,
            flush: io::Flushes::default(),
            after: BTreeMap::new(),
            out: VecDeque::new(),
            change: role::Change::default(),
            asked: 0,
            grace_until: if resume.primary { now + config.grace_ms } else { 0 },
            quorum_lost: None,
            quorum_failed: false,
            told: None,
            seen: Vec::new(),
            excluded: false,
            remote: false,
            failure: None,
            leaving: None,
            comparisons: BTreeMap::new(),
            unreadable: compare::Unreadable::default(),
            checkpoints: checkpoint::Checkpoints::default(),
            fill: None,
            follow_until: None,
            layout: stored.layout,
            skipped: VecDeque::new(),
            damaged: stored.damaged,
            pace: pace::Pace::default(),
            head: stored.head,
            config,
        };
        engine.disk = engine.first_disk_state(resume);
        engine.store(completion, After::Nothing);
        for (at, peer) in engine.peers.iter_mut().enumerate() {
            peer.known = resume.up_to_date && !engine.head.behind(at);
        }
        if !engine.head.clean {
            engine.recover(&stored.hot, stored.doubt);
        }
        engine.begin(shape);
        engine
    }

    fn first_disk_state(&self, resume: Resume) -> Disk {
        if !self.head.consistent {
            Disk::Inconsistent
        } else if !self.head.up_to_date {
            Disk::Outdated
        } else if resume.up_to_date || self.is_only_copy() {
            Disk::UpToDate
        } else {
            Disk::Consistent
        }
    }

    /// Returns whether all other replicas are known to lack something. So none of them can have
    /// gone on without this one.
    fn is_only_copy(&self) -> bool {
        let at = |p: u8| usize::from(p);
        self.others().all(|p| self.head.behind(at(p)) || self.config.renewed >> p & 1 == 1)
    }

    /// Marks what a crash may have left different: the `hot` extents, for the replicas in `doubt`.
    fn recover(&mut self, hot: &[u32], doubt: u32) {
        for p in self.others() {
            let at = usize::from(p);
            for first in hot.iter().map(|extent| u64::from(*extent) * EXTENT_BLOCKS) {
                let end = meta::blocks(self.head.size).min(first + EXTENT_BLOCKS);
                if doubt & bit(p) != 0 {
                    self.mark(p, first, end);
                } else {
                    // It was the primary and has marks of its own, unless it is restored.
                    self.peers[at].recent.add(first, end);
                }
            }
            self.peers[at].current = !self.head.behind(at);
            self.peers[at].resends = self.primary && !self.head.behind(at);
        }
        // The extents stay hot, because their last writes may still be in the cache of the disk.
        self.al.noted();
    }

    fn begin(&mut self, shape: Shape) {
        self.head.summed = true;
        self.fit(shape);
        if self.disk == Disk::Inconsistent && self.head.current != NEVER {
            // Only the source of an interrupted resync knows which blocks were copied.
            for p in self
                .others()
                .filter(|p| *p != self.head.sync_from && self.others().count() > 1)
                .collect::<Vec<_>>()
            {
                self.mark(p, 0, u64::MAX);
            }
        }
        self.store_changed_bits();
        self.head.clean = false;
        self.head.checkpoints = true;
        if self.head.disk == 0 {
            self.head.disk = self.fresh_generation();
        }
        self.store_head(After::Attached);
        // A peer that the in-sync record does not name may be consistent in this generation. Then a
        // new one is needed.
        let unsettled = self.head.base != 0 || self.others().any(|p| self.is_left(p));
        if self.primary && unsettled {
            self.want_rotation();
        }
        self.settle();
    }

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
            Event::Verify { id, offset, len } => self.verify(id, (offset, len)),
            Event::Summed { op, blocks } => self.summed(op, blocks),
            Event::Probed { op, hole } => self.probed(op, hole),
            Event::Flush { id } => self.app_flush(id),
            Event::DiskDone { op, ok } => self.disk_done(op, ok),
            Event::ReadDone { op, data } => self.read_done(op, data),
            Event::Stored { token, ok } => self.stored(token, ok),
            Event::Promote { id, lost } => self.promote(id, lost),
            Event::Demote { id } => self.demote(id),
            Event::Down { id } => self.down(id),
            Event::Drop { peers, epoch } => self.drop_peers(peers, epoch),
            Event::Discard { id } => self.discard(id),
            Event::Begin { id } => self.begin_data(id),
            Event::Trust { id } => self.trust(id),
            Event::Exclude => self.exclude(),
            Event::Reshape(shape) => self.reshape(shape),
            Event::Recorded => self.recorded(),
            Event::DiskHangs => self.disk_hangs(),
            Event::Tick => {}
        }
        self.settle();
        while let Some(after) = self.skipped.pop_front() {
            self.continue_after(after);
            self.settle();
        }
    }

    /// Returns the next effect.
    pub fn poll(&mut self) -> Option<Effect<D>> {
        self.out.pop_front()
    }

    /// Returns when to send [`Event::Tick`].
    #[must_use]
    pub fn deadline(&self) -> Option<u64> {
        let quorum = self.quorum_lost.filter(|_| !self.quorum_failed).map(|at| at + QUORUM_FAIL_MS);
        let grace = (self.primary && self.grace_until > self.now).then_some(self.grace_until);
        let (retry, checkpoint) = (self.unreadable.retry_at(), self.checkpoints.deadline(self.now));
        let all = [quorum, grace, retry, checkpoint, self.follow_until, self.pace.resume_at];
        all.into_iter().flatten().min()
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
        if !self.primary || self.change.is_demoting() {
            Err(Failure::NotPrimary)
        } else if self.excluded {
            Err(Failure::Excluded)
        } else if self.disk == Disk::Diskless && !self.remote {
            Err(Failure::Disk)
        } else if self.quorum_failed {
            Err(Failure::NoQuorum)
        } else {
            Ok(())
        }
    }

    /// Returns whether reads may go to the local disk directly. Otherwise they have to be sent as
    /// [`Event::Read`].
    #[must_use]
    pub fn reads_locally(&self) -> bool {
        self.disk != Disk::Diskless && self.suspended().is_none()
    }

    fn stored(&mut self, token: u64, ok: bool) {
        let Some(after) = self.after.remove(&token) else { return };
        if !ok {
            match after {
                After::Group if self.is_last_copy() => self.group_failed(),
                After::EvictFlush(extents, stamp) if self.is_last_copy() => {
                    self.evict_unflushed(extents, stamp);
                }
                After::CheckpointFlushed(_) if self.is_last_copy() => self.abort_checkpoint(),
                After::Group
                | After::CheckpointFlushed(_)
                | After::EvictFlush(..)
                | After::Cold(..)
                | After::PeerFlush { .. }
                | After::DemoteFlush
                | After::DownFlush => self.disk_failed(),
                After::Trusted(id) => {
                    self.metadata_failed();
                    self.reply(id, Err(Refusal::Disk));
                }
                _ => {
                    // A primary that goes on without its disk still has to take this step.
                    self.after.insert(token, after);
                    self.metadata_failed();
                    self.after.remove(&token);
                }
            }
            return;
        }
        self.continue_after(after);
    }

    fn continue_after(&mut self, after: After) {
        match after {
            After::Nothing => {}
            After::Attached => self.attached_now(),
            After::Group => self.group_local_done(),
            After::EvictFlush(extents, stamp) => self.evict_bits(extents, stamp),
            After::EvictBits(extents, stamp) => self.evicted(&extents, stamp),
            After::Log(extents, doubt) => self.log_written(&extents, doubt),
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

    fn attached_now(&mut self) {
        self.attached = true;
        self.pump = true;
        for p in self.others().collect::<Vec<_>>() {
            if std::mem::take(&mut self.peers[usize::from(p)].waiting) {
                self.peer_up(p);
            }
        }
        for id in std::mem::take(&mut self.change.begins) {
            self.begin_data(id);
        }
        if let Some((id, lost)) = self.change.early.take() {
            self.promote(id, lost);
        }
    }

    // ---- helpers

    fn others(&self) -> impl Iterator<Item = u8> + use<D> {
        let me = self.config.index;
        let free = self.config.free;
        (0..self.config.replicas).filter(move |p| *p != me && free >> p & 1 == 0)
    }

    fn id(&mut self) -> u64 {
        self.next += 1;
        self.next
    }

    fn fresh_generation(&mut self) -> u64 {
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

    fn send(&mut self, peer: u8, msg: Msg<D>) {
        self.out.push_back(Effect::Send { peer, msg });
    }

    fn send_if(&mut self, peer: u8, conn: u64, msg: Msg<D>) {
        let p = &self.peers[usize::from(peer)];
        if p.conn == conn && p.stage != Stage::Down {
            self.send(peer, msg);
        }
    }

    fn established(&self, peer: u8) -> bool {
        self.peers[usize::from(peer)].stage == Stage::Established
    }

    /// Returns whether the peer is connected and lacks nothing.
    fn in_sync(&self, peer: u8) -> bool {
        self.established(peer)
            && self.peers[usize::from(peer)].sync == Sync::None
            && !self.head.behind(usize::from(peer))
            && self.peers[usize::from(peer)].disk == Some(Disk::UpToDate)
    }

    /// Returns the mask of the connected peers that run a build without checkpoints.
    fn old_builds(&self) -> u32 {
        self.mask_of(|p| self.established(p) && !self.peers[usize::from(p)].features.checkpoints)
    }

    fn mask_of(&self, test: impl Fn(u8) -> bool) -> u32 {
        self.others().filter(|p| test(*p)).fold(0, |m, p| m | bit(p))
    }

    fn sees_primary(&self) -> Option<u8> {
        self.others().find(|p| self.established(*p) && self.peers[usize::from(*p)].primary)
    }

    fn mark(&mut self, peer: u8, first: u64, end: u64) {
        self.peers[usize::from(peer)].bits.set(first, end);
    }

    fn mark_extent(&mut self, peer: u8, extent: u32) {
        let first = u64::from(extent) * EXTENT_BLOCKS;
        self.mark(peer, first, first + EXTENT_BLOCKS);
    }

    /// Writes metadata. After a failure of the disk nothing is stored any more, so that the stored
    /// state is that of a crash at this moment.
    fn store(&mut self, pieces: Vec<Piece>, after: After) {
        if self.disk == Disk::Diskless {
            self.skipped.extend(self.remote.then_some(after));
        } else if !pieces.is_empty() || !matches!(after, After::Nothing) {
            let token = self.id();
            self.after.insert(token, after);
            self.out.push_back(Effect::MetaWrite { token, pieces });
        }
    }

    fn store_head(&mut self, after: After) {
        let pieces = self.head.next_write(self.layout);
        self.store(pieces, after);
    }

    fn log_pieces(&mut self) -> Vec<Piece> {
        self.log_seq += 1;
        let doubt = self.al.doubt();
        meta::encode_log(self.layout, self.log_seq, &self.al.extents(), doubt)
    }

    fn disk_flush(&mut self, after: After) {
        let token = self.id();
        self.after.insert(token, after);
        self.out.push_back(Effect::DiskFlush { token });
    }

    /// Returns the pieces that store some pages of the bitmap for a peer. What the peer could lose
    /// in a crash or a restore counts as marked.
    fn pages(&mut self, peer: usize, pages: impl IntoIterator<Item = u64>) -> Vec<Piece> {
        let Peer { bits, unflushed, flushing, recent, .. } = &mut self.peers[peer];
        let extra = [&*unflushed, &*flushing, recent.parts()[0], recent.parts()[1]];
        self.layout.bits(peer, pages.into_iter().map(|page| (page, bits.take_page(page, &extra))))
    }

    /// Stores the bitmap pages that have changed.
    fn store_changed_bits(&mut self) {
        let mut pieces = Vec::new();
        for peer in 0..self.peers.len() {
            pieces.extend(self.pages(peer, self.peers[peer].bits.dirty_pages().clone()));
        }
        self.store(pieces, After::Nothing);
    }

    /// Stores the bitmaps so that they are complete without the activity log.
    fn store_all_bits(&mut self) {
        let mut pieces = Vec::new();
        for peer in 0..self.peers.len() {
            let mut pages = self.peers[peer].bits.dirty_pages().clone();
            pages.extend(self.peers[peer].unsafe_blocks().into_iter().flat_map(BlockSet::pages));
            pieces.extend(self.pages(peer, pages));
        }
        self.store(pieces, After::Nothing);
    }

    /// Returns whether a connected peer has every acknowledged write.
    fn has_spare(&self) -> bool {
        self.others().any(|p| self.in_sync(p))
    }

    /// Returns whether the application uses the only good copy. Disk errors are then passed on to
    /// it, as with any disk.
    fn is_last_copy(&self) -> bool {
        self.primary && !self.has_spare()
    }

    /// Returns whether this replica is primary and can use its own disk or those of its peers.
    fn serves(&self) -> bool {
        self.primary && (self.disk != Disk::Diskless || self.remote)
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
        let n = 1 + self.others().count();
        let there = 1 + self.others().filter(|p| self.established(*p)).count();
        n < 3 || there > n / 2
    }

    fn suspended(&self) -> Option<&'static str> {
        if !self.primary {
            None
        } else if !self.attached {
            Some("attaching")
        } else if self.leaving.is_some() {
            Some("the disk failed, and the cluster has not recorded it yet")
        } else if self.change.rotation.is_some() || (self.rotation_due() && self.lost() == 0) {
            Some("a new generation is being stored")
        } else if self.lost() != 0 {
            Some("a peer is lost and nobody has said that it may be left behind")
        } else if !self.majority() {
            Some("the majority of replicas is not connected")
        } else {
            None
        }
    }

    /// Does everything that follows from the changed state.
    fn settle(&mut self) {
        self.watch_quorum();
        self.advance_commands();
        if std::mem::take(&mut self.pump) {
            self.pump_queue();
        }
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
        } else if lost != self.asked && self.now >= self.grace_until && !self.excluded {
            // Ask also when there are fewer than before, because the control plane answers for all
            // of them or none.
            self.asked = lost;
            self.out.push_back(Effect::MayIDrop { peers: lost });
        }
        self.tell();
    }

    fn watch_quorum(&mut self) {
        if !self.primary || self.majority() {
            if self.quorum_lost.take().is_some() {
                self.pump = true;
            }
            self.quorum_failed = false;
            return;
        }
        let since = *self.quorum_lost.get_or_insert(self.now);
        if !self.quorum_failed && self.now >= since + QUORUM_FAIL_MS {
            self.quorum_failed = true;
            self.fail_app(Failure::NoQuorum);
        }
    }

    /// Sends the changed state to the peers, and reports [`Effect::Changed`].
    fn tell(&mut self) {
        let told =
            (self.disk, self.primary, self.sees_primary(), self.head.current, self.head.epoch);
        if self.told != Some(told) {
            self.told = Some(told);
            for p in self.others().filter(|p| self.established(*p)).collect::<Vec<_>>() {
                self.send_state(p);
            }
        }
        let mut seen =
            vec![told.3, told.4, u64::from(told.1), u64::from(self.suspended().is_some())];
        let progress = &self.head.progress;
        seen.extend([self.disk as u64, progress.checkpoint, progress.confirmed, self.unreadable()]);
        for p in &self.peers {
            seen.extend([
                p.stage as u64,
                p.disk.map_or(9, |d| d as u64),
                u64::from(p.primary),
                u64::from(p.why.is_some()),
            ]);
            seen.push(match p.sync {
                Sync::None => 0,
                Sync::Starting => 1,
                Sync::Source { .. } => 2,
                Sync::Target { .. } => 3,
            });
        }
        if self.seen != seen {
            self.seen = seen;
            self.out.push_back(Effect::Changed);
        }
    }

    fn send_state(&mut self, peer: u8) {
        let msg = Msg::State {
            disk: self.disk,
            primary: self.primary,
            sees_primary: self.sees_primary(),
            current: self.head.current,
        };
        self.send(peer, msg);
    }

    // ---- queries

    /// Returns the peers that writes wait for, and the peers that are in sync. A controller that
    /// has just started needs both. Zero when not primary.
    #[must_use]
    pub fn questions(&self) -> (u32, u32) {
        let said = |p: u8| self.in_sync(p) && !self.head.left(usize::from(p));
        let in_sync = if self.primary { self.mask_of(said) } else { 0 };
        (self.asked & self.lost(), in_sync)
    }

    /// Returns the epoch of the newest in-sync record under which this replica continued without
    /// others. Only the control plane of this node sets it, because a permission for a peer says
    /// nothing about this replica.
    #[must_use]
    pub fn epoch(&self) -> u64 {
        self.head.epoch
    }

    /// Returns the state of the disk here.
    #[must_use]
    pub fn disk(&self) -> Disk {
        self.disk
    }

    /// Returns why the disk here is not used any more: it failed, or the metadata cannot be stored.
    #[must_use]
    pub fn failure(&self) -> Option<Failure> {
        self.failure
    }

    /// Returns whether a difference between the disk here and that of a peer would be found in this
    /// block: the peer may lack something there, or the extent is hot.
    #[must_use]
    pub fn doubts(&self, peer: u8, block: u64) -> bool {
        let Some(p) = self.peers.get(usize::from(peer)) else { return true };
        p.bits.get(block)
            || self.head.full[usize::from(peer)]
            || self.al.is_hot(block / EXTENT_BLOCKS)
            || block >= self.head.progress.filled / BLOCK
            || p.unsafe_blocks().iter().any(|blocks| blocks.contains(block))
    }

    /// Returns the identity of the data disk. Each disk that this replica starts on gets a new one.
    #[must_use]
    pub fn disk_id(&self) -> u64 {
        self.leaving.map_or(self.head.disk, |leaving| leaving.disk)
    }

    /// Returns whether the replica has never held data, or lost it with its disk or its metadata.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.head.current == NEVER || self.head.lost || self.leaving.is_some()
    }

    /// Returns the number of blocks that the disk here cannot read and no peer could supply.
    #[must_use]
    pub fn unreadable(&self) -> u64 {
        self.unreadable.count()
    }

    /// Returns the numbers of these blocks, ascending.
    pub fn lost_blocks(&self) -> impl Iterator<Item = u64> {
        self.unreadable.blocks()
    }

    /// Returns what this replica knows about checkpoints.
    #[must_use]
    pub fn progress(&self) -> &Progress {
        &self.head.progress
    }

    /// Returns the last checkpoint that this replica has stored.
    #[must_use]
    pub fn checkpoint(&self) -> u64 {
        self.head.progress.checkpoint
    }

    /// Returns the last checkpoint that all replicas in sync are known to have stored.
    #[must_use]
    pub fn confirmed_checkpoint(&self) -> u64 {
        self.head.progress.confirmed
    }

    /// Returns how many bytes that a resize has added are not equal on all replicas yet.
    #[must_use]
    pub fn unfilled(&self) -> u64 {
        self.config.size - self.head.progress.filled
    }

    /// Returns whether the disk of a connected peer gains something from a discard.
    #[must_use]
    pub fn peer_discards(&self) -> bool {
        self.others().any(|p| self.established(p) && self.peers[usize::from(p)].features.discards)
    }

    /// Returns the number of bitmap pages that were missing or damaged when the volume was
    /// attached. They count as full.
    #[must_use]
    pub fn damaged_pages(&self) -> usize {
        self.damaged
    }

    /// Returns whether a resync with the peer is in progress.
    #[must_use]
    pub fn syncs(&self, peer: u8) -> bool {
        self.peers.get(usize::from(peer)).is_some_and(|p| p.sync != Sync::None)
    }

    /// Returns whether this replica is primary.
    #[must_use]
    pub fn is_primary(&self) -> bool {
        self.primary
    }

    /// Returns the state that the next process needs if it starts in the same boot of the machine.
    #[must_use]
    pub fn resume(&self) -> Resume {
        Resume { primary: self.primary, up_to_date: self.disk == Disk::UpToDate }
    }

    /// Returns the state to show to people and programs.
    #[must_use]
    pub fn view(&self) -> View {
        let all_known = self.others().all(|p| self.established(p));
        let score = match (self.primary, self.disk) {
            // The service runs better on a node that has the data.
            (true, Disk::Diskless) => Some(5),
            (true, _) => Some(10_000),
            (false, Disk::UpToDate) => Some(if all_known { 10_000 } else { 1000 }),
            (false, Disk::Diskless | Disk::Inconsistent | Disk::Outdated | Disk::Consistent) => {
                None
            }
        };
        View {
            primary: self.primary,
            disk: self.disk,
            suspended: self.suspended().map(str::to_owned),
            current: self.head.current,
            epoch: self.head.epoch,
            score,
            peers: self.others().map(|p| self.peer_view(p)).collect(),
        }
    }

    fn peer_view(&self, peer: u8) -> PeerView {
        let p = &self.peers[usize::from(peer)];
        let link = match (p.stage, p.sync) {
            (Stage::Established, Sync::None) => Link::Connected,
            (Stage::Established, Sync::Starting | Sync::Source { .. }) => Link::SyncSource,
            (Stage::Established, Sync::Target { .. }) => Link::SyncTarget,
            (Stage::Down | Stage::Hello | Stage::Bits | Stage::Ready, _)
                if p.why.is_some_and(|why| !why.passes()) =>
            {
                Link::StandAlone
            }
            (Stage::Down | Stage::Hello | Stage::Bits | Stage::Ready, _) => Link::Connecting,
        };
        PeerView {
            index: peer,
            link,
            primary: p.primary && p.stage == Stage::Established,
            disk: p.disk.filter(|_| p.stage == Stage::Established),
            out_of_sync: p.bits.count(),
            resynced: p.resynced,
            why: p.why.map(|w| w.to_string()),
        }
    }
}

impl Peer {
    /// Returns the blocks that it has, but could lose in a crash or a restore.
    fn unsafe_blocks(&self) -> [&BlockSet; 4] {
        [&self.unflushed, &self.flushing, self.recent.parts()[0], self.recent.parts()[1]]
    }

    fn new(bits: Bitmap) -> Self {
        Self {
            conn: 0,
            stage: Stage::Down,
            waiting: false,
            mine: None,
            theirs: None,
            verdict: None,
            target: false,
            ready: (false, false),
            primary: false,
            disk: None,
            sees_primary: None,
            bits,
            unflushed: BlockSet::default(),
            unflushed_writes: 0,
            flushing: BlockSet::default(),
            recent: checkpoint::Recent::default(),
            checkpointed: 0,
            size: 0,
            known: false,
            current: false,
            flushed: 0,
            sync: Sync::None,
            untold: false,
            resends: false,
            features: Features::default(),
            compared: false,
            resynced: 0,
            why: None,
        }
    }
}

const _: () = assert!(NOBODY as usize > meta::MOST_REPLICAS);
