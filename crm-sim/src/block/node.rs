//! A machine with a replica, and a snapshot of one.

use super::checksums::{Checksums, Shelf};
use super::control::Control;
use super::medium::{self, Medium};
use super::units::{Data, replica};
use crm_replica::bitmap::index;
use crm_replica::meta::{Layout, Piece};
use crm_replica::{Config, Disk, Engine, Event, Generation, Resume, Token, Widening};
use std::collections::{BTreeMap, VecDeque};

/// The definition of the volume that a node has.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Spec {
    pub(super) size: u64,
    /// The machine of each replica index; 0 = not in use.
    pub(super) tenants: Vec<u64>,
    /// Mask of the far replicas.
    pub(super) far: u8,
    pub(super) assume_clean: bool,
    /// The metadata has a fixed layout with this room, and its activity log may widen.
    pub(super) room: Option<u64>,
}

impl Spec {
    /// Returns the mask of the replica indexes for which the condition holds.
    fn mask(&self, so: impl Fn(usize, u64) -> bool) -> u8 {
        let all = self.tenants.iter().enumerate();
        all.filter(|(i, tenant)| so(*i, **tenant)).fold(0, |mask, (i, _)| mask | 1 << i)
    }

    pub(super) fn layout(&self) -> Layout {
        self.room.map_or_else(|| Layout::new(self.size, self.tenants.len()), Layout::fixed)
    }

    pub(super) fn free(&self) -> u8 {
        self.mask(|_, tenant| tenant == 0)
    }

    /// Returns the mask of the replica indexes that belong to another machine than in `old`.
    pub(super) fn renewed(&self, old: &Self) -> u8 {
        self.mask(|i, tenant| tenant != 0 && old.tenants.get(i) != Some(&tenant))
    }
}

/// A write of metadata.
#[derive(Debug)]
pub(super) struct MetaJob {
    pub(super) token: Token,
    /// It replaces all metadata, with this layout.
    pub(super) moves: Option<Layout>,
    pub(super) pieces: Vec<Piece>,
}

/// A running machine at one moment: its disk, its metadata and its definition of the volume.
#[derive(Debug)]
pub(super) struct Snapshot {
    /// Which disk it had.
    pub(super) medium: usize,
    pub(super) content: Medium,
    pub(super) file: Vec<u8>,
    pub(super) sums: Shelf,
    pub(super) spec: Spec,
    pub(super) renewed: u8,
    pub(super) checkpoint: u64,
    /// The epoch of the record, if the replica was in sync.
    pub(super) in_sync: Option<u64>,
    /// How far each block was flushed.
    pub(super) flushed: BTreeMap<u64, usize>,
}

/// A machine.
#[expect(clippy::struct_excessive_bools, reason = "independent facts, not states of one thing")]
#[derive(Debug)]
pub(super) struct Node {
    /// Identity of the machine. Another machine may take its replica index.
    pub(super) tenant: u64,
    pub(super) engine: Option<Engine<Data>>,
    /// Counts the processes. What an earlier one has started does not affect the present one.
    pub(super) life: u64,
    pub(super) medium: usize,
    /// The metadata file; `None` = lost.
    pub(super) file: Option<Vec<u8>>,
    pub(super) sums: Checksums,
    pub(super) meta: VecDeque<MetaJob>,
    /// No write of metadata ends before this time.
    pub(super) meta_hangs_until: u64,
    /// The machine stands still. These events wait for it.
    pub(super) paused: Option<Vec<Event<Data>>>,
    pub(super) snapshot: Option<Snapshot>,
    /// The data is from a snapshot that lacks confirmed writes, and no resync has replaced it yet.
    pub(super) restored: bool,
    /// Number of comparisons that this process has not answered.
    pub(super) verifying: u32,
    pub(super) stores: medium::Fail,
    /// A write of the metadata has failed.
    pub(super) mute: bool,
    pub(super) note: Option<Resume>,
    pub(super) tick: u64,
    pub(super) closing: bool,
    pub(super) spec: Spec,
    /// Mask of the replica indexes that went to another machine while the volume was down here.
    pub(super) renewed: u8,
    /// The operator or the log has decided that the replica starts without data.
    pub(super) given_up: bool,
    /// Acknowledged writes that were not flushed may be missing here, because a cache was lost.
    pub(super) lossy: bool,
    /// Another replica has resynced this one.
    pub(super) synced: bool,
    /// The metadata was damaged while the machine was off.
    pub(super) damaged: bool,
    /// A fault has destroyed the data of this replica.
    pub(super) wrecked: bool,
    /// Since when a hold is complete, if the replica has not written since.
    pub(super) still: Option<u64>,
    /// The replica has asked before a resync, and must wait until this time.
    pub(super) waits_until: Option<u64>,
    /// The event in hand came before that time, and the disk was whole.
    pub(super) guarded: bool,
    pub(super) control: Control,
}

impl Node {
    pub(super) fn new(tenant: u64, medium: usize, spec: Spec) -> Self {
        Self {
            tenant,
            engine: None,
            life: 0,
            medium,
            file: None,
            sums: Checksums::default(),
            meta: VecDeque::new(),
            meta_hangs_until: 0,
            paused: None,
            snapshot: None,
            restored: false,
            verifying: 0,
            stores: medium::Fail::Never,
            mute: false,
            note: None,
            tick: 0,
            closing: false,
            spec,
            renewed: 0,
            given_up: false,
            lossy: false,
            synced: false,
            damaged: false,
            wrecked: false,
            still: None,
            waits_until: None,
            guarded: false,
            control: Control::default(),
        }
    }

    /// Returns whether a machine may connect as replica `number`.
    pub(super) fn knows(&self, number: usize, tenant: u64) -> bool {
        self.spec.tenants.get(number) == Some(&tenant)
    }

    pub(super) fn disk(&self) -> Option<Disk> {
        self.engine.as_ref().map(Engine::disk)
    }

    pub(super) fn config(&self, at: usize) -> Config {
        Config {
            index: replica(at),
            replicas: u8::try_from(self.spec.tenants.len()).unwrap_or(u8::MAX),
            size: self.spec.size,
            day0: Generation(7),
            first_generation: Generation(7),
            first_checkpoint: 0,
            assume_clean: self.spec.assume_clean,
            recorded: true,
            free: self.spec.free(),
            far: self.spec.far,
            renewed: self.renewed,
            hot: if self.spec.room.is_some() { 2 } else { 3 },
            widening: Widening { shift: 2, cool_ms: 40 },
            grace_ms: 50,
            checkpoint_ms: 120,
            room: self.spec.room,
        }
    }

    pub(super) fn carry_out(&mut self, job: &MetaJob) {
        if let (Some(layout), Some(file)) = (job.moves, &mut self.file) {
            *file = vec![0; index(layout.length())];
        }
        self.store(&job.pieces);
    }

    /// Writes pieces into the metadata file.
    pub(super) fn store(&mut self, pieces: &[Piece]) {
        let Some(file) = &mut self.file else { return };
        for (offset, bytes) in pieces {
            let at = index(*offset);
            if file.len() < at + bytes.len() {
                file.resize(at + bytes.len(), 0);
            }
            file[at..at + bytes.len()].copy_from_slice(bytes);
        }
    }
}
