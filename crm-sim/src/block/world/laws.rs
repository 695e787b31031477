//! Checks: what must always hold, and what must hold after everything is repaired.

use super::{Item, World, pair};
use crate::block::node::Node;
use crate::block::units::{Data, EXTENT_BLOCKS, MOST_LAG, bit, replica};
use crm_replica::bitmap::{Bitmap, number};
use crm_replica::lineage::NEVER;
use crm_replica::progress::Progress;
use crm_replica::{Disk, Engine, Generation, ReplicaId, meta};
use std::collections::BTreeSet;

/// The state in which a replica records its differences from others.
enum Knows<'a> {
    /// It is up.
    Live(&'a Engine<Data>),
    /// It is down: its stored state.
    Stored {
        bitmaps: Vec<Bitmap>,
        full: Vec<bool>,
        hot: BTreeSet<u32>,
        suspects: u32,
        progress: Progress,
        current: Generation,
    },
}

impl Knows<'_> {
    fn progress(&self) -> &Progress {
        match self {
            Self::Live(engine) => engine.progress(),
            Self::Stored { progress, .. } => progress,
        }
    }

    /// Returns whether this replica would find that another one was restored, and copy everything.
    fn reveals(&self, peer: usize, other: &Self) -> bool {
        let (mine, theirs) = (self.progress(), other.progress());
        let current = match self {
            Self::Live(engine) => engine.view().current,
            Self::Stored { current, .. } => *current,
        };
        // One that went on alone has new checkpoints, but it left this generation too early.
        let left_early = theirs.end_of(current).is_some_and(|end| end < mine.confirmed);
        left_early || theirs.checkpoint < mine.floor(replica(peer))
    }

    /// Returns whether a difference from the peer in this block would be found.
    fn suspects(&self, peer: usize, block: u64) -> bool {
        match self {
            Self::Live(engine) => engine.suspects(replica(peer), block),
            Self::Stored { bitmaps, full, hot, suspects, progress, .. } => {
                let extent = u32::try_from(block / EXTENT_BLOCKS).unwrap_or(u32::MAX);
                let is_hot = hot.contains(&extent) && suspects & bit(peer) != 0;
                let marked =
                    bitmaps.get(peer).is_none_or(|bits| block >= bits.blocks() || bits.get(block));
                is_hot
                    || marked
                    || block >= progress.filled / super::BLOCK
                    || full.get(peer) == Some(&true)
            }
        }
    }
}

impl World {
    pub(super) fn check_one_primary(&self) -> Result<(), String> {
        let is = |n: &Node| n.engine.as_ref().is_some_and(Engine::is_primary);
        let named = self.nodes.iter().enumerate().filter(|(i, _)| !self.deposed.contains(i));
        let primaries = named.filter(|(_, n)| is(n)).count();
        if primaries > 1 { Err(format!("{primaries} primaries")) } else { Ok(()) }
    }

    pub(super) fn check(&mut self) -> Result<(), String> {
        let delay = 10 + self.dice(20);
        self.at(delay, Item::Check);
        self.check_holds(delay)?;
        self.check_differences()
    }

    /// Returns the recorded differences of a replica, if its data counts as usable.
    fn usable(&self, at: usize) -> Option<Knows<'_>> {
        let node = &self.nodes[at];
        let name = node.tenant.to_string();
        let given_up = self.log.replicas.values().any(|r| r.given_up.contains(&name));
        if given_up || node.given_up || node.restored || self.members() & bit(at) == 0 {
            return None;
        }
        if let Some(engine) = &node.engine {
            let usable = engine.disk() > Disk::Inconsistent && !engine.is_empty();
            return usable.then_some(Knows::Live(engine));
        }
        let stored = meta::read(&node.config(at), node.file.as_ref()?).ok()?;
        let head = &stored.head;
        let medium = &self.media[node.medium];
        let own = medium.label.map(|label| label.disk) == Some(head.disk);
        if !own || medium.copied || head.lost || !head.consistent || head.current == NEVER {
            return None;
        }
        let hot = stored.hot.into_iter().collect();
        // After a crash a secondary also suspects the primary, which may have been restored.
        let suspects = if head.clean { stored.suspects } else { u32::MAX };
        let meta::Super { full, progress, current, .. } = stored.head;
        Some(Knows::Stored { bitmaps: stored.bitmaps, full, hot, suspects, progress, current })
    }

    /// Returns the mask of the replicas that this primary counts as equal, apart from writes in
    /// flight.
    pub(super) fn equals(&self, at: usize) -> u32 {
        let engine = self.nodes[at].engine.as_ref();
        let linked = (0..self.nodes.len()).filter(|n| self.links.contains_key(&pair(at, *n)));
        let linked = linked.fold(0, |mask, n| mask | bit(n));
        engine.map_or(0, |e| e.questions().1) & linked
    }

    /// Checks that a write with FUA that ends now would survive a power cut of all: it is durable
    /// on the primary and on each replica that it counts as in sync.
    pub(super) fn check_fua(&self, primary: usize, id: u64) -> Result<(), String> {
        let own = self.nodes[primary].disk() > Some(Disk::Diskless);
        let holders = self.equals(primary) | if own { bit(primary) } else { 0 };
        for at in (0..self.nodes.len()).filter(|at| holders & bit(*at) != 0) {
            if let Some(block) = self.client.volatile(id, &self.media[self.nodes[at].medium]) {
                return Err(format!(
                    "write {id} has FUA, but block {block} is not durable on {at}"
                ));
            }
        }
        Ok(())
    }

    /// Checks that no far replica lacks more answered writes than it may.
    pub(super) fn check_lag(&mut self, primary: usize) -> Result<(), String> {
        let engine = self.nodes[primary].engine.as_ref().filter(|_| self.variant.distant);
        let peers = engine.into_iter().flat_map(|engine| engine.view().peers);
        let lag = peers.filter_map(|peer| Some(peer.lag?.bytes)).max().unwrap_or(0);
        self.outcome.trailing += u64::from(lag > 0);
        if lag > MOST_LAG { Err(format!("a far replica lacks {lag} bytes")) } else { Ok(()) }
    }

    /// Checks that at least one of two usable replicas has recorded each block in which they
    /// differ. For a replica that a primary counts as in sync, the primary must have recorded it.
    fn check_differences(&self) -> Result<(), String> {
        let known: Vec<Option<Knows<'_>>> = (0..self.nodes.len()).map(|n| self.usable(n)).collect();
        let size = (0..self.nodes.len()).map(|n| self.nodes[n].spec.size).min().unwrap_or(0);
        for (a, knows_a) in known.iter().enumerate() {
            for (b, knows_b) in known.iter().enumerate().take(a) {
                let (Some(knows_a), Some(knows_b)) = (knows_a, knows_b) else { continue };
                let (leads_a, leads_b) =
                    (self.equals(a) & bit(b) != 0, self.equals(b) & bit(a) != 0);
                let restored = knows_a.reveals(b, knows_b) || knows_b.reveals(a, knows_a);
                if restored && !leads_a && !leads_b {
                    continue;
                }
                let unknown = |block: &u64| {
                    self.differ(a, b, *block)
                        && (leads_b || !knows_a.suspects(b, *block))
                        && (leads_a || !knows_b.suspects(a, *block))
                };
                if let Some(block) = self.different(a, b, size / super::BLOCK).find(unknown) {
                    let values = [a, b].map(|n| self.value(n, block));
                    return Err(format!(
                        "nodes {a} and {b} differ in block {block}, and neither knows it: {values:?}"
                    ));
                }
            }
        }
        Ok(())
    }

    pub(super) fn value(&self, node: usize, block: u64) -> u64 {
        self.media[self.nodes[node].medium].value(block)
    }

    fn differ(&self, a: usize, b: usize, block: u64) -> bool {
        let bad = |n: usize| self.media[self.nodes[n].medium].is_bad(block);
        self.value(a, block) != self.value(b, block) && !bad(a) && !bad(b)
    }

    /// Returns the blocks in which the disks of two nodes differ.
    fn different(&self, a: usize, b: usize, size: u64) -> impl Iterator<Item = u64> {
        let [a, b] = [a, b].map(|n| self.media[self.nodes[n].medium].values(0, size));
        let chunks = a.chunks(64).zip(b.chunks(64)).enumerate();
        chunks.filter(|(_, (a, b))| a != b).flat_map(|(chunk, (a, b))| {
            let pairs = a.iter().zip(b).enumerate();
            pairs.filter(|(_, (a, b))| a != b).map(move |(at, _)| number(chunk * 64 + at))
        })
    }

    /// Checks the state after everything is repaired: there is one primary, all replicas are equal,
    /// and the near ones are up to date.
    pub(super) fn check_end(&self) -> Result<(), String> {
        let Some(primary) = self.primary else {
            let disks: Vec<_> = self.nodes.iter().map(Node::disk).collect();
            let (named, asked) = (self.named(), &self.asked);
            return Err(format!(
                "no primary at the end: disks {disks:?}, record {named:b}, promotion {asked:?}"
            ));
        };
        let far = self.far_replicas();
        let best = |at: ReplicaId| if at.is_in(far) { Disk::Outdated } else { Disk::UpToDate };
        for (i, node) in self.nodes.iter().enumerate() {
            let Some(engine) = &node.engine else { return Err(format!("node {i} is down")) };
            let view = engine.view();
            let torn = view.disk != best(replica(i))
                || view.peers.iter().any(|p| p.disk != Some(best(p.index)));
            if torn || view.suspended.is_some() || engine.unfilled() > 0 || node.verifying > 0 {
                return Err(format!("node {i} is not in sync at the end: {view:#?}"));
            }
        }
        if self.named() != self.members() & !far {
            return Err(format!("the record names only {:b}", self.named()));
        }
        if let Some(asks) = self.client.waiting() {
            return Err(format!("requests of the application are not answered at the end: {asks}"));
        }
        if let Some(block) = self.media[self.nodes[primary].medium].first_bad(self.size()) {
            return Err(format!("block {block} of the primary cannot be read at the end"));
        }
        for other in (0..self.nodes.len()).filter(|n| *n != primary) {
            let mut blocks = self.different(primary, other, self.size());
            if let Some(block) = blocks.find(|b| self.differ(primary, other, *b)) {
                let values = [primary, other].map(|n| self.value(n, block));
                return Err(format!("block {block} differs at the end: {values:?}"));
            }
        }
        Ok(())
    }
}
