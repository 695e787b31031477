//! Faults, and how they are repaired.

use super::{HANGS_MS, Item, World, pair};
use crate::block::medium::Fail;
use crate::block::node::Node;
use crate::block::units::{BLOCK, EXTENT_BLOCKS, bit};
use crm_replica::bitmap::{index, number};
use crm_replica::{Disk, Event, RequestId};

/// Time without faults, in milliseconds, after which the cluster must have settled.
const SETTLED_MS: u64 = 4000;
/// Kinds of faults that a run may favour.
pub(super) const BAD_BLOCKS: u64 = 20;
pub(super) const RESTORE_SOON: u64 = 32;

impl World {
    pub(super) fn fault(&mut self) -> Result<(), String> {
        if self.calm || self.pools.as_ref().is_some_and(|pools| pools.undisturbed) {
            return Ok(());
        }
        let delay = 20 + self.dice(if self.variant.mild { 800 } else { 500 });
        self.at(delay, Item::Fault);
        // Every other fault is injected when a write is on its way to the peers.
        self.armed = !self.armed && self.primary.is_some() && self.dice(2) == 0;
        if self.armed { Ok(()) } else { self.strike() }
    }

    pub(super) fn strike(&mut self) -> Result<(), String> {
        if self.calm {
            return Ok(());
        }
        self.outcome.faults += 1;
        let count = number(self.nodes.len());
        // Faults of the primary are the most dangerous.
        let node = match self.primary.filter(|_| self.dice(3) == 0) {
            Some(primary) => primary,
            None => index(self.dice(count)),
        };
        let other = (node + 1 + index(self.dice(count - 1))) % self.nodes.len();
        if self.dice(3) == 0 {
            self.take_snapshot(other);
        }
        // Mild runs have the faults up to 13, and those from 30 on.
        let kind = match self.dice(if self.variant.mild { 20 } else { 36 }) {
            kind @ 14.. if self.variant.mild => kind + 16,
            kind => kind,
        };
        let kind = self.favoured.filter(|_| self.dice(2) == 0).unwrap_or(kind);
        self.tell(|| format!("fault {kind} of node {node}, other {other}"));
        if self.variant.distant && self.dice(8) == 0 {
            self.change_distance(other);
        }
        match kind {
            0..3 => self.unlink(node, other, None),
            3 => {
                self.cut.insert(pair(node, other));
                self.unlink(node, other, None);
            }
            4 | 5 => self.kill(node),
            6 => self.reload(node)?,
            7..9 => self.power_loss(node),
            9 => (0..self.nodes.len()).for_each(|node| self.power_loss(node)),
            10 => self.hand_over()?,
            11 => self.isolate(self.primary.unwrap_or(node)),
            12 => self.isolate(node),
            13 => self.clean_stop(node)?,
            14 => self.control_starts(node),
            15..20 => self.disk_fault(node),
            BAD_BLOCKS | 21 => self.bad_blocks(node),
            22 | 23 => self.swap_disk(node),
            24 | 25 => self.damage_metadata(node),
            26 => self.nodes[node].stores = self.how_often(node),
            27 if self.is_spare(node) => self.replace_machine(node),
            27 => {}
            28 => self.add_replica(),
            29 | 30 => self.grow(),
            31 => self.restore_snapshot(),
            RESTORE_SOON => self.restore_soon(node),
            33 => self.nodes[node].meta_hangs_until = self.now + self.dice(4 * HANGS_MS),
            34 => self.pause(node),
            _ => self.verify_soon()?,
        }
        if self.dice(3) == 0 {
            self.cut.clear();
        }
        Ok(())
    }

    /// Returns whether another replica has the data too.
    pub(super) fn has_copy(&self, node: usize) -> bool {
        let named = self.named() & !bit(node);
        let whole = |n: &Node| n.disk() >= Some(Disk::Consistent) && !n.restored;
        self.nodes.iter().enumerate().any(|(at, n)| named & bit(at) != 0 && whole(n))
    }

    /// Returns whether a fault may destroy a replica. Now and then that is the last copy.
    fn is_spare(&mut self, node: usize) -> bool {
        self.has_copy(node) || self.dice(16) == 0
    }

    // ---- roles and links

    fn hand_over(&mut self) -> Result<(), String> {
        match self.primary {
            Some(node) if self.isolated != Some(node) && !self.waits_for(node) => self.demote(node),
            _ => Ok(()),
        }
    }

    /// Replaces the process, whether or not it has quiesced by then.
    fn reload(&mut self, node: usize) -> Result<(), String> {
        let (life, delay) = (self.nodes[node].life, self.dice(150));
        self.at(delay, Item::Kill { node, life });
        self.event(node, Event::Quiesce { id: RequestId(0) })
    }

    fn clean_stop(&mut self, at: usize) -> Result<(), String> {
        let idle = self.nodes[at].engine.as_ref().is_some_and(|e| !e.is_primary());
        if idle && self.asked.is_none() { self.stop(at) } else { Ok(()) }
    }

    /// Cuts a node off from its peers and from the control plane.
    fn isolate(&mut self, node: usize) {
        if self.isolated.is_some() || self.asked.is_some() {
            return;
        }
        (self.isolated, self.isolated_at) = (Some(node), self.now);
        for other in (0..self.nodes.len()).filter(|o| *o != node) {
            self.unlink(node, other, None);
        }
        let delay = 100 + self.dice(4500);
        self.at(delay, Item::Rejoin { node });
    }

    pub(super) fn rejoin(&mut self, node: usize) {
        if self.isolated != Some(node) {
            return;
        }
        self.isolated = None;
        self.control_starts(node);
    }

    /// Stops a machine for a while. Its peers give up their connections if that takes long.
    fn pause(&mut self, node: usize) {
        // The primary would be replaced meanwhile, as in `isolate`.
        let primary = self.nodes[node].engine.as_ref().is_none_or(crm_replica::Engine::is_primary);
        if primary || self.nodes[node].paused.is_some() || self.asked.is_some() {
            return;
        }
        self.nodes[node].paused = Some(Vec::new());
        let delay = 1 + self.dice(2 * HANGS_MS);
        if delay > HANGS_MS / 2 {
            (0..self.nodes.len()).filter(|o| *o != node).for_each(|o| self.unlink(node, o, None));
        }
        self.at(delay, Item::Wake { node });
    }

    pub(super) fn wake(&mut self, node: usize) -> Result<(), String> {
        let (life, backlog) = (self.nodes[node].life, self.nodes[node].paused.take());
        for event in backlog.unwrap_or_default() {
            if self.nodes[node].life == life {
                self.event(node, event)?;
            }
        }
        Ok(())
    }

    pub(super) fn verify_soon(&mut self) -> Result<(), String> {
        if self.dice(2) == 0 {
            self.hand_over()?; // secondaries compare only while there is no primary
        }
        let delay = self.dice(60);
        self.at(delay, Item::Verify);
        Ok(())
    }

    /// Has all nodes compare the same blocks at once. Each of them has to answer in the end.
    pub(super) fn verify_everywhere(&mut self) -> Result<(), String> {
        let offset = self.dice(5) * EXTENT_BLOCKS * BLOCK;
        for node in 0..self.nodes.len() {
            if self.nodes[node].engine.is_some() {
                self.nodes[node].verifying += 1;
                self.event(node, Event::Verify { id: RequestId(0), offset, len: 16 * BLOCK })?;
            }
        }
        Ok(())
    }

    // ---- disks

    fn how_often(&mut self, node: usize) -> Fail {
        if self.dice(3) == 0 && self.is_spare(node) { Fail::Always } else { Fail::Once }
    }

    fn disk_fault(&mut self, node: usize) {
        let how = self.how_often(node);
        let id = self.nodes[node].medium;
        let kind = self.dice(5);
        let medium = &mut self.media[id];
        match kind {
            0 => medium.writes = how,
            1 => medium.flushes = how,
            2 => medium.reads = how,
            3 => medium.slow = true,
            _ => medium.hangs = true,
        }
        let delay = 50 + self.dice(5 * HANGS_MS);
        self.at(delay, Item::Repair { medium: id });
    }

    /// Repairs a disk, or replaces it by an empty one as the operator would.
    pub(super) fn repair(&mut self, id: usize) {
        let medium = &mut self.media[id];
        let fails = |fail| fail == Fail::Always;
        let broken = fails(medium.writes) || fails(medium.reads) || fails(medium.flushes);
        (medium.writes, medium.reads, medium.flushes) = (Fail::Never, Fail::Never, Fail::Never);
        (medium.slow, medium.hangs) = (false, false);
        let node = self.nodes.iter().position(|n| n.medium == id);
        if let Some(node) = node.filter(|_| broken) {
            self.power_loss(node);
            self.replace_disk(node, None);
        }
    }

    /// Makes some blocks unreadable: the disk has lost them, or their checksums differ.
    fn bad_blocks(&mut self, node: usize) {
        let first = self.dice(self.size() / EXTENT_BLOCKS) * EXTENT_BLOCKS;
        let (from, count) = (self.dice(10), 1 + self.dice(4));
        // Often it hits the block that was written last, which may have no other copy.
        let (first, from) = if self.dice(2) == 0 { (self.client.last(), 0) } else { (first, from) };
        let medium = self.nodes[node].medium;
        self.media[medium].bad.extend(first + from..first + from + count);
    }

    /// Replaces the disk while the machine is off: by a blank one, one that was taken out of some
    /// machine, or a copy of the disk of another replica.
    fn swap_disk(&mut self, node: usize) {
        if !self.is_spare(node) {
            return;
        }
        self.power_loss(node);
        let other = index(self.dice(number(self.media.len())));
        let used = self.nodes.iter().position(|n| n.medium == other);
        match used {
            _ if self.dice(2) == 0 => self.replace_disk(node, None),
            Some(holder) if holder == node => {}
            Some(_) => {
                let copy = self.media[other].copy();
                self.replace_disk(node, Some(copy));
            }
            None => (self.nodes[node].medium, self.nodes[node].wrecked) = (other, true),
        }
    }

    // ---- metadata

    /// Loses or damages the metadata while the machine is off.
    fn damage_metadata(&mut self, node: usize) {
        let kind = self.dice(5);
        // Two damages could hit both copies of the newest superblock.
        if std::mem::replace(&mut self.nodes[node].damaged, true)
            || kind < 2 && !self.is_spare(node)
        {
            return;
        }
        self.power_loss(node);
        let at = self.dice(4);
        let (page, cut) = (self.dice(8), self.dice(40_000));
        let Node { file: Some(file), spec, wrecked, .. } = &mut self.nodes[node] else { return };
        let layout = spec.layout();
        match kind {
            0 => {
                (self.nodes[node].file, self.nodes[node].wrecked) = (None, true);
            }
            1 => {
                file.truncate(index(cut));
                *wrecked = true;
            }
            // One of the two copies of one superblock or log.
            2 => damage(file, 4096 * at, 4096),
            3 => damage(file, layout.length() - 4096 * (at + 1), 4096),
            _ => {
                // A page of a bitmap is zeroed or damaged.
                let from = 16384 + 4096 * (page / 2);
                let end = index(from + 4096).min(file.len());
                if page % 2 == 0 {
                    file[index(from).min(end)..end].fill(0);
                } else {
                    damage(file, from, 4096);
                }
            }
        }
    }

    // ---- the end

    /// Ends the faults and repairs everything, but keeps one machine off. No request of the
    /// application to the others may wait for it forever.
    pub(super) fn go_on_without(&mut self, absent: usize) -> Result<(), String> {
        self.absent = Some(absent);
        self.power_loss(absent);
        self.heal();
        self.until(self.now + SETTLED_MS)?;
        let asked = self.asked_of_primary();
        self.until(self.now + SETTLED_MS)?;
        self.absent = None;
        match self.asked_of_primary().into_iter().find(|id| asked.contains(id)) {
            Some(id) => Err(format!("request {id} waits for machine {absent}, which stays away")),
            None => Ok(()),
        }
    }

    /// Ends the faults, repairs everything and starts all machines.
    pub(super) fn heal(&mut self) {
        self.calm = true;
        self.cut.clear();
        if let Some(node) = self.isolated {
            self.rejoin(node);
        }
        for medium in 0..self.media.len() {
            self.repair(medium);
        }
        for node in 0..self.nodes.len() {
            self.nodes[node].stores = Fail::Never;
            self.at(10, Item::Start { node });
        }
    }
}

fn damage(file: &mut [u8], from: u64, len: u64) {
    let end = index(from + len).min(file.len());
    if let Some(part) = file.get_mut(index(from)..end) {
        for byte in part.iter_mut().step_by(97) {
            *byte ^= 0x55;
        }
    }
}
