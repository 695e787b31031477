//! Makes the deliberate mistakes that change messages and metadata.

use super::{Item, World};
use crate::block::plant::Plant;
use crate::block::units::{Data, bit, replica};
use crm_replica::blocks::PageImage;
use crm_replica::{Event, Msg, meta};

impl World {
    /// Changes a message in flight, or answers it in place of the receiver.
    pub(super) fn tamper(&mut self, from: usize, to: usize, msg: Msg<Data>) -> Option<Msg<Data>> {
        let forgets = self.plant == Plant::DivergenceForgotten && self.nodes[from].synced;
        match (self.plant, msg) {
            (_, Msg::PromoteAns { id, ok, .. }) if forgets => {
                Some(Msg::PromoteAns { id, ok, hot: Vec::new() })
            }
            (_, Msg::OutOfSync { .. }) if forgets => None,
            (_, Msg::Bits { last, .. }) if forgets || self.plant == Plant::EqualGenerations => {
                Some(Msg::Bits { runs: Vec::new(), last })
            }
            (Plant::FuaIgnored, Msg::Write { id, offset, len, mask, data, .. }) => {
                Some(Msg::Write { id, offset, len, mask, data, fua: false })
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
        let layout = stored.layout;
        let pieces = match self.plant {
            Plant::ForgetHot => forget(layout, stored.log_seq),
            Plant::NoSecondaryLog if !stored.head.primary => forget(layout, stored.log_seq),
            Plant::ZonesNarrowed => {
                let firsts = stored.hot.iter().filter(|extent| *extent % (1 << stored.shift) == 0);
                let firsts: Vec<u32> = firsts.copied().collect();
                meta::encode_log(layout, stored.log_seq + 1, &firsts, stored.suspects)
            }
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
