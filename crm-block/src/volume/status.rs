//! The status of a volume, as the control socket reports it.

use super::{Core, Volume};
use crate::store::own_disk;
use crm_proto::block::{
    self as proto, Connection, Counters, DiskState, MetadataPlace, PeerStatus, VolumeStatus,
};
use crm_replica::bitmap::{BLOCK, number};
use crm_replica::{Disk, Failure, Link, PeerView};
use std::sync::PoisonError;
use std::sync::atomic::Ordering;

/// Number of lost blocks that the status lists, and that its problem names.
const LOST_LISTED: usize = 16;
const LOST_NAMED: usize = 3;

fn lost_offsets(core: &Core) -> Vec<u64> {
    core.engine.lost_blocks().take(LOST_LISTED).map(|block| block * BLOCK).collect()
}

fn disk(disk: Disk) -> DiskState {
    match disk {
        Disk::Diskless => DiskState::Diskless,
        Disk::Inconsistent => DiskState::Inconsistent,
        Disk::Outdated => DiskState::Outdated,
        Disk::Consistent => DiskState::Consistent,
        Disk::UpToDate => DiskState::UpToDate,
    }
}

fn connection(link: Link) -> Connection {
    match link {
        Link::StandAlone => Connection::StandAlone,
        Link::Connecting => Connection::Connecting,
        Link::Connected => Connection::Connected,
        Link::SyncSource => Connection::SyncSource,
        Link::SyncTarget => Connection::SyncTarget,
    }
}

/// Returns the status of a volume that is defined but down.
pub(crate) fn down(spec: &proto::VolumeSpec, problem: Option<String>) -> VolumeStatus {
    VolumeStatus {
        name: spec.name.clone(),
        up: false,
        primary: false,
        disk: DiskState::Diskless,
        device: None,
        front: None,
        suspended: None,
        generation: String::new(),
        epoch: 0,
        score: None,
        disk_id: None,
        disk_bytes: 0,
        empty: false,
        verify: None,
        problem,
        write_error: None,
        disk_path: None,
        owner: None,
        replaced: false,
        day0: spec.day0,
        promoted_ms: None,
        checkpoint: 0,
        confirmed_checkpoint: 0,
        metadata: None,
        lost_blocks: Vec::new(),
        unprotected: crate::protection::missing(),
        counters: Counters::default(),
        peers: Vec::new(),
    }
}

impl Volume {
    /// Returns the current status.
    pub(crate) fn status(&self) -> VolumeStatus {
        self.status_of(&self.lock())
    }

    /// Returns the events that a new watcher needs besides the status: questions that are still
    /// open.
    pub(crate) fn questions(&self) -> Vec<proto::Event> {
        let core = self.lock();
        let (lost, in_sync) = core.engine.questions();
        let resync = core.engine.waiting_resync();
        let epoch = core.engine.epoch();
        drop(core);
        let volume = || self.name.clone();
        let mut events = Vec::new();
        if lost != 0 {
            events.push(proto::Event::MayIDrop {
                volume: volume(),
                peers: self.names(lost),
                epoch,
            });
        }
        if in_sync != 0 {
            events.push(proto::Event::InSync {
                volume: volume(),
                peers: self.names(in_sync),
                epoch,
            });
        }
        if let Some((peer, discards)) = resync {
            let peer = self.names(peer.bit()).concat();
            events.push(proto::Event::MayIResync { volume: volume(), peer, discards });
        }
        events
    }

    /// Records which kind of front end shows the device; `None` = no device.
    pub(crate) fn set_shown(&self, kind: Option<&'static str>) {
        *self.shown.lock().unwrap_or_else(PoisonError::into_inner) = kind;
    }

    pub(super) fn status_of(&self, core: &Core) -> VolumeStatus {
        let view = core.engine.view();
        let shown = *self.shown.lock().unwrap_or_else(PoisonError::into_inner);
        VolumeStatus {
            day0: self.spec().day0,
            promoted_ms: Some(self.promoted_ms.load(Ordering::Relaxed)).filter(|ms| *ms > 0),
            name: self.name.clone(),
            up: !core.stopped,
            primary: view.primary,
            disk: disk(view.disk),
            device: shown.map(|_| self.spec().device.clone()),
            front: shown.map(str::to_owned),
            suspended: view.suspended,
            generation: format!("{:016x}", view.current),
            epoch: view.epoch,
            score: view.score,
            disk_id: Some(format!("{:016x}", core.engine.disk_id())),
            empty: core.engine.is_empty(),
            replaced: self.replaced,
            disk_bytes: self.data().and_then(|data| data.disk.length()).unwrap_or(0),
            verify: self.verify_status(),
            problem: self.problem(core),
            write_error: self.write_error().filter(|_| view.disk != Disk::Diskless),
            // `Daemon::redefine` gives a volume that is up no definition with another disk.
            disk_path: (!core.stopped && view.disk != Disk::Diskless)
                .then(|| own_disk(&self.spec()).to_owned()),
            owner: Some(self.spec().owner.map_or(0, u64::from)),
            checkpoint: core.engine.checkpoint(),
            confirmed_checkpoint: core.engine.confirmed_checkpoint(),
            metadata: Some(core.area.map_or(MetadataPlace::Files, |_| MetadataPlace::Disk)),
            lost_blocks: lost_offsets(core),
            unprotected: crate::protection::missing(),
            counters: Counters {
                written: self.written.load(Ordering::Relaxed),
                read: self.read.load(Ordering::Relaxed),
                sent: self.sent.load(Ordering::Relaxed),
                received: self.received.load(Ordering::Relaxed),
                writes: core.timed.0,
                write_us: u64::try_from(core.timed.1.as_micros()).unwrap_or(u64::MAX),
            },
            peers: view.peers.iter().map(|p| self.peer(core, p)).collect(),
        }
    }

    /// Returns why the volume does not work as well as it should, if so.
    fn problem(&self, core: &Core) -> Option<String> {
        let spec = self.spec();
        let (disk, unreadable) = (own_disk(&spec), core.engine.unreadable());
        if core.engine.disk() == Disk::Diskless {
            let metadata = core.engine.failure() == Some(Failure::Metadata);
            Some(if core.area.is_none() && (metadata || self.watch.files_have_stalled()) {
                "the metadata in /var/lib/crm/block cannot be written".to_owned()
            } else {
                format!("{disk} failed")
            })
        } else if self.watch.is_stalled() {
            let files = core.area.is_none() && self.watch.files_have_stalled();
            let what = if files { "the file system of /var/lib/crm/block" } else { disk };
            Some(format!("{what} does not answer, and requests wait for it"))
        } else if let Some(error) = self.write_error() {
            Some(format!("writes to {disk} fail: {error}"))
        } else if unreadable > 0 {
            let offsets: Vec<String> = lost_offsets(core).iter().map(u64::to_string).collect();
            let shown = &offsets[..offsets.len().min(LOST_NAMED)];
            let more = if unreadable > number(shown.len()) { ", .." } else { "" };
            let blocks = if unreadable == 1 { "block" } else { "blocks" };
            Some(format!(
                "{unreadable} {blocks} of {disk} cannot be read, at byte {}{more}: \
                 before any fsck or restore, see \"Blocks are lost\" in the manual",
                shown.join(", ")
            ))
        } else {
            let without = self.data().is_ok_and(|data| data.sums.shelf().is_none());
            without.then(|| "no room for checksums in /var/lib/crm/block".to_owned())
        }
    }

    fn peer(&self, core: &Core, view: &PeerView) -> PeerStatus {
        let link = core.links.get(usize::from(view.index));
        let (since, out) =
            (link.and_then(|link| link.syncs), link.and_then(|link| link.out.as_ref()));
        let seconds = since.map_or(0, |since| since.elapsed().as_secs().max(1));
        let spec = self.spec();
        let node = spec.replicas.get(usize::from(view.index)).map(|r| r.node.clone());
        let node = node.unwrap_or_default();
        let verified = self.verified.lock().unwrap_or_else(PoisonError::into_inner);
        PeerStatus {
            links: out.map(|out| out.links()).unwrap_or_default(),
            verified_ms: verified.get(&node).copied(),
            node,
            connection: connection(view.link),
            primary: view.primary,
            disk: view.disk.map_or(DiskState::Unknown, disk),
            out_of_sync_bytes: view.out_of_sync * BLOCK,
            written_alone_bytes: view.written_alone * BLOCK,
            promoted_again: view.promoted_again,
            resynced_bytes: view.resynced * BLOCK,
            resync_rate: (view.resynced * BLOCK).checked_div(seconds).unwrap_or(0),
            lag: view.lag.map(|lag| proto::Lag { bytes: lag.bytes, ms: lag.ms }),
            why: view.why.clone(),
        }
    }
}
