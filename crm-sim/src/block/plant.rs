//! Deliberate mistakes, to test that the checks notice them.

use super::{Data, Item, World, bit, replica};
use crm_replica::blocks::PageImage;
use crm_replica::{Event, Msg, meta};

/// A deliberate mistake.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Plant {
    /// Nothing.
    Nothing,
    /// The activity log is forgotten in a crash.
    ForgetHot,
    /// Only the primary keeps an activity log.
    NoSecondaryLog,
    /// Flushes of the disk do nothing.
    LazyFlush,
    /// New metadata claims to hold the data of the volume.
    FreshClaims,
    /// A blank disk counts as the one that was there before.
    BlankCounts,
    /// A primary whose disk failed removes its good peer from the record.
    PeerThrownOut,
    /// A replica forgets its recorded differences from others when it is resynced.
    DoubtsForgotten,
    /// A damaged page of a bitmap counts as empty.
    DamagedPagesEmpty,
    /// An older superblock is used.
    OlderSuperblock,
    /// A write of an earlier process reaches the disk while the next process uses it.
    LateWrites,
    /// Reads go to the local disk although the primary is cut off.
    ReadsAlone,
    /// A primary that is cut off does not notice it before the others continue.
    BlindMinority,
    /// A primary whose disk failed acknowledges writes although neither the log nor its peers have
    /// left that disk behind.
    AckedTooEarly,
    /// The activity log reaches the disk after the data.
    LogAfterData,
    /// What a peer has acknowledged counts as durable there before it is flushed.
    BitsClearedTooEarly,
    /// A block of a resync overwrites a newer write of the application.
    SyncOvertaken,
    /// Zeroes of a resync are rounded to larger ranges.
    RoundedZeroes,
    /// A new generation counts although the peer has not stored it.
    UnstoredGeneration,
    /// Replicas of the same generation count as equal, whatever their bitmaps say.
    EqualGenerations,
    /// A replica is promoted whether the record names it or not.
    AnyReplica,
    /// The data plane never gets the permission to continue without a lost peer.
    WaitsForGood,
    /// Replicas do not compare their checkpoints when they meet.
    CheckpointsIgnored,
    /// The log does not record checkpoints.
    CheckpointsNotLogged,
    /// A replica that has booted says that it was not restored since it last saw its peer.
    RecentWritesTrusted,
    /// A checkpoint counts although the peer has not stored it.
    UnstoredCheckpoint,
    /// A block that no replica can supply is skipped, and the target keeps its old data.
    LostBlockSkipped,
    /// Added space counts as equal although it was not sent.
    FillSkipped,
    /// A replica never refuses to compare a range, not even while it waits for the one that asks.
    VerifyWaits,
    /// The checksums of hot extents count as certain after a crash.
    HintsCertain,
    /// Checksums and pins are stored without a flush of their data.
    ChecksumsBeforeData,
}

impl World {
    /// Changes a message in flight, or answers it in place of the receiver.
    pub(super) fn tamper(&mut self, from: usize, to: usize, msg: Msg<Data>) -> Option<Msg<Data>> {
        let forgets = self.plant == Plant::DoubtsForgotten && self.nodes[from].synced;
        match (self.plant, msg) {
            (_, Msg::PromoteAns { id, ok, .. }) if forgets => {
                Some(Msg::PromoteAns { id, ok, hot: Vec::new() })
            }
            (_, Msg::OutOfSync { .. }) if forgets => None,
            (_, Msg::Bits { last, .. }) if forgets || self.plant == Plant::EqualGenerations => {
                Some(Msg::Bits { runs: Vec::new(), last })
            }
            (Plant::UnstoredGeneration, Msg::NewGen { id, .. }) => {
                self.answer_for(to, from, Msg::GenAck { id })
            }
            (Plant::AckedTooEarly, Msg::NewGen { id, behind, .. }) if behind & bit(from) != 0 => {
                self.answer_for(to, from, Msg::GenAck { id })
            }
            (Plant::BitsClearedTooEarly, Msg::Flush { id }) => {
                self.answer_for(to, from, Msg::FlushAck { id })
            }
            (Plant::CheckpointsIgnored | Plant::RecentWritesTrusted, Msg::Hello(mut hello)) => {
                if let Some(trail) = &mut hello.trail {
                    trail.unbroken |= self.plant == Plant::RecentWritesTrusted;
                    if self.plant == Plant::CheckpointsIgnored {
                        let progress = &mut trail.progress;
                        (progress.checkpoint, progress.confirmed) = (1 << 20, 0);
                        progress.floors.fill(0);
                    }
                }
                Some(Msg::Hello(hello))
            }
            (Plant::UnstoredCheckpoint, Msg::Checkpoint { id, .. }) => {
                self.answer_for(to, from, Msg::CheckpointAck { id, before: 0 })
            }
            (Plant::LostBlockSkipped, Msg::SyncLost { id, .. }) => {
                self.answer_for(to, from, Msg::SyncAck { id })
            }
            (Plant::FillSkipped, Msg::Fill { id, .. }) => {
                self.answer_for(to, from, Msg::WriteAck { id })
            }
            (Plant::VerifyWaits, Msg::Checks { blocks, .. }) if blocks.is_empty() => None,
            (_, msg) => Some(msg),
        }
    }

    /// Answers a message in place of its receiver, who never gets it.
    fn answer_for(&mut self, receiver: usize, sender: usize, msg: Msg<Data>) -> Option<Msg<Data>> {
        let (life, event) =
            (self.nodes[sender].life, Event::PeerMsg { peer: replica(receiver), msg });
        self.at(1, Item::Tell { node: sender, life, event });
        None
    }

    /// Changes the metadata of a replica that is about to start.
    pub(super) fn spoil(&mut self, at: usize) {
        let config = self.nodes[at].config(at);
        let Some(file) = &self.nodes[at].file else { return };
        let Ok(stored) = meta::read(&config, file) else { return };
        let layout = meta::Layout::new(stored.head.size, stored.head.bitmap.len());
        let pieces = match self.plant {
            Plant::ForgetHot => forget(layout, stored.log_seq),
            Plant::NoSecondaryLog if !stored.head.primary => forget(layout, stored.log_seq),
            Plant::DamagedPagesEmpty => {
                // Each crash damages all of them.
                let empty = |replica| layout.bits(replica, [(0..1, PageImage::Empty)]);
                let replicas = 0..stored.head.bitmap.len();
                replicas.filter(|_| !stored.head.clean).flat_map(empty).collect()
            }
            Plant::OlderSuperblock => {
                let slot = stored.head.seq % 2 * 4096;
                let copy = layout.length() - 4 * 4096 + slot;
                vec![(slot, vec![1; 4096]), (copy, vec![1; 4096])]
            }
            _ => return,
        };
        self.nodes[at].store(&pieces);
    }
}

/// Returns writes that replace the activity log by an empty one.
fn forget(layout: meta::Layout, seq: u64) -> Vec<meta::Piece> {
    let empty = |seq| meta::encode_log(layout, seq, &[], 0);
    [empty(seq + 1), empty(seq + 2)].concat()
}
