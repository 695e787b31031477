//! A log of the events of one run, to find the cause of a failure.

use super::{Item, World};
use crate::block::units::Data;
use crm_replica::{Effect, Engine, Msg};

impl World {
    /// Adds a line to the log, if it is enabled.
    pub(super) fn tell(&mut self, what: impl FnOnce() -> String) {
        if let Some(story) = &mut self.story {
            story.push(format!("{:6} {}", self.now, what()));
        }
    }

    pub(super) fn narrate(&mut self, item: &Item) {
        let told = match item {
            Item::Deliver { msg, .. } => {
                !matches!(msg, Msg::SyncData { .. } | Msg::SyncZero { .. } | Msg::SyncAck { .. })
            }
            Item::LinkLost { .. }
            | Item::Tell { .. }
            | Item::Start { .. }
            | Item::Kill { .. }
            | Item::Commit { .. }
            | Item::Rejoin { .. }
            | Item::Newcomer { .. }
            | Item::Snapshot(_)
            | Item::Consent { .. }
            | Item::Repair { .. } => true,
            _ => false,
        };
        if told {
            self.tell(|| format!("{item:?}").chars().take(900).collect());
        }
    }

    pub(super) fn narrate_effect(&mut self, node: usize, effect: &Effect<Data>) {
        if self.story.is_none() {
            return;
        }
        match effect {
            Effect::Changed => {
                let Some(view) = self.nodes[node].engine.as_ref().map(Engine::view) else { return };
                let peers = view.peers.iter();
                let peers = peers.map(|p| (p.index, p.link, p.disk, p.out_of_sync));
                let peers: Vec<_> = peers.collect();
                let state = (view.disk, view.current, view.suspended);
                self.tell(|| format!("node {node}: primary {} {state:?} {peers:?}", view.primary));
            }
            Effect::MayIDrop { .. }
            | Effect::MayIResync { .. }
            | Effect::InSync { .. }
            | Effect::Reply { .. } => {
                self.tell(|| format!("node {node}: {effect:?}"));
            }
            _ => {}
        }
    }
}
