//! How a replica starts from its stored metadata, also after a crash.

use super::far::{Distance, Trailing};
use super::peer::Peer;
use super::quiesce::Quiesce;
use super::state::{Backing, Quorum, Role};
use super::{After, Engine};
use crate::Config;
use crate::activity::{ActivityLog, EXTENT_BLOCKS};
use crate::event::{Resume, Shape};
use crate::ids::ReplicaId;
use crate::lineage::{Disk, NEVER};
use crate::meta::{self, MetaError, Source};
use std::collections::{BTreeMap, VecDeque};

use super::{checkpoint, compare as comparing, effects, flush, locks, log, pace, role, status};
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
        let Config { size, replicas, free, far, renewed, assume_clean, room, .. } = config;
        let shape = Shape { size, replicas, free, far, renewed, assume_clean, room };
        (config.size, config.replicas) =
            (stored.head.size, u8::try_from(stored.bitmaps.len()).unwrap_or(replicas));
        let mut resume = resume.unwrap_or_default();
        // A primary whose requests failed at the end, because it had no disk or was excluded, must
        // not continue as if nothing had happened.
        resume.primary &= resume.up_to_date;
        let mut al = ActivityLog::new(config.hot);
        al.load(&stored.hot, stored.shift, stored.suspects);
        let peers = stored.bitmaps.into_iter().map(Peer::new).collect();
        let mut engine = Self {
            now,
            random: seed,
            al,
            logging: log::Logging::new(stored.log_seq),
            peers,
            disk: Disk::Diskless,
            backing: Backing::Local,
            role: if resume.primary { Role::Primary } else { Role::Secondary },
            quorum: Quorum::Held,
            crashed: !stored.head.clean && stored.head.primary && !resume.primary,
            attached: false,
            ops: BTreeMap::new(),
            queue: VecDeque::new(),
            blocked: Vec::new(),
            pump: false,
            locks: locks::Locks::default(),
            flush: flush::Flushes::default(),
            out: effects::Effects::new(),
            change: role::Change::default(),
            asked: 0,
            grace_until: if resume.primary { now + config.grace_ms } else { 0 },
            reported: status::Reported::default(),
            comparisons: BTreeMap::new(),
            unreadable: comparing::Unreadable::default(),
            rewrites: BTreeMap::new(),
            checkpoints: checkpoint::Checkpoints::default(),
            fill: None,
            follow_until: None,
            layout: stored.layout,
            damaged: stored.damaged,
            pace: pace::Pace::default(),
            quiesce: Quiesce::No,
            hold: None,
            consent: super::consent::Consent::Unneeded,
            distance: Distance::Near,
            trailing: Trailing::default(),
            head: stored.head,
            config,
        };
        for (block, loss) in engine.head.lost_blocks.clone() {
            engine.unreadable.add_lost(block, loss, engine.retry_at());
        }
        engine.disk = engine.first_disk_state(resume);
        engine.set_far(engine.wants_to_be_far());
        engine.store(completion, After::Nothing);
        for (at, peer) in engine.peers.iter_mut().enumerate() {
            // A primary has met each peer or left it behind. A secondary may have done neither.
            peer.known = resume.primary && !engine.head.behind(at);
        }
        if !engine.head.clean {
            engine.recover(&stored.hot, stored.suspects);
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

    /// Returns whether all other near replicas are known to lack something. So none can have
    /// gone on without this one.
    fn is_only_copy(&self) -> bool {
        let at = |p: ReplicaId| usize::from(p);
        self.near().all(|p| self.head.behind(at(p)) || p.is_in(self.config.renewed))
    }

    /// Marks what a crash may have left different: the `hot` extents, for the replicas in
    /// `suspects`.
    fn recover(&mut self, hot: &[u32], suspects: u32) {
        for p in self.others() {
            let at = usize::from(p);
            for first in hot.iter().map(|extent| u64::from(*extent) * EXTENT_BLOCKS) {
                let end = meta::blocks(self.head.size).min(first + EXTENT_BLOCKS);
                if suspects & p.bit() != 0 {
                    self.mark(p, first, end);
                } else {
                    // It was the primary and has marks of its own, unless it is restored.
                    self.peers[at].recent.add(first, end);
                }
            }
            self.peers[at].current = !self.head.behind(at);
            self.peers[at].resends = self.is_primary() && !self.head.behind(at);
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
            self.head.disk = self.fresh_number();
        }
        self.store_head(After::Attached);
        // A peer that the in-sync record does not name may be consistent in this generation. Then a
        // new one is needed.
        let unsettled = self.head.base != NEVER || self.others().any(|p| self.is_left(p));
        if self.is_primary() && unsettled {
            self.want_rotation();
        }
        self.settle();
    }

    pub(super) fn attached_now(&mut self) {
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
}
