//! The handshake: two replicas compare their state, exchange their bitmaps, and store what follows.
//!
//! Both sides decide from the same two [`Hello`]s, so they agree without a further message. If the
//! state of one side changes before the end, it hangs up and the two begin again.

use super::peer::{Follower, Stage, Sync};
use super::{After, Engine};
use crate::blocks::BlockSet;
use crate::ids::{Connection, Generation, ReplicaId};
use crate::lineage::{Direction, Disk, Extent, Hello, NEVER, Trail, Verdict, Why, compare};
use crate::wire::{MOST_RUNS, Msg};

/// Returns blocks as the lists of `(first, length)` that messages carry.
pub(super) fn run_lists(blocks: &BlockSet) -> Vec<Vec<(u64, u64)>> {
    let runs: Vec<(u64, u64)> = blocks.runs().map(|(first, end)| (first, end - first)).collect();
    runs.chunks(MOST_RUNS).map(<[_]>::to_vec).collect()
}

impl<D: Clone> Engine<D> {
    /// Returns the state to send to a peer.
    pub(super) fn hello_for(&mut self, peer: ReplicaId) -> Hello {
        let at = usize::from(peer);
        let trail = Trail {
            progress: self.head.progress.clone(),
            copy: self.head.copies[at],
            offer: self.fresh_number(),
            unbroken: self.peers[at].known,
            in_doubt: self.peers[at].lost_as_primary || self.head.split != 0,
            far: self.is_far(),
        };
        Hello { trail: self.peers[at].features.checkpoints.then_some(trail), ..self.hello(peer) }
    }

    /// Returns the state that must not change during a handshake.
    fn hello(&self, peer: ReplicaId) -> Hello {
        let target_of =
            self.others().find(|p| matches!(self.peers[usize::from(*p)].sync, Sync::Target { .. }));
        Hello {
            index: self.config.index,
            size: self.config.size,
            day0: self.config.day0,
            current: self.head.current,
            bitmap: self.head.bitmap.clone(),
            history: self.head.history.clone(),
            disk: self.disk,
            primary: self.is_primary(),
            crashed: self.crashed,
            discard: peer.is_in(self.change.discard),
            sees_primary: self.sees_primary(),
            target_of,
            goal: self.head.goal,
            base: self.head.base,
            trail: None,
        }
    }

    pub(super) fn met(&mut self, peer: ReplicaId, theirs: &Hello) {
        let Some(mine) = self.peers[usize::from(peer)].mine.clone() else { return };
        if !self.may_compare(peer, theirs) {
            self.hang_up(peer);
            return;
        }
        let verdict = if theirs.index != peer {
            Verdict::Refuse(Why::Definition)
        } else if self.starts_equal(&mine, theirs) {
            Verdict::Wait
        } else {
            compare(&mine, theirs)
        };
        let asks = matches!(verdict, Verdict::Differ(Direction::Target, _));
        if (asks && self.awaits_consent(peer)) || self.cannot_vouch(verdict, &mine, theirs) {
            self.hang_up(peer);
            return;
        }
        let sink = verdict.direction() == Some(Direction::Target);
        if let Some(source) = mine.target_of.filter(|source| sink && *source != peer) {
            // What the present source still sends would arrive after this replica has sent which
            // blocks may differ.
            self.hang_up(source);
            self.hang_up(peer);
            return;
        }
        let p = &mut self.peers[usize::from(peer)];
        p.primary = theirs.primary;
        p.disk = Some(theirs.disk);
        p.sees_primary = theirs.sees_primary;
        p.generation = theirs.current;
        p.size = theirs.size;
        p.far = theirs.is_far().then(Follower::default);
        p.verdict = Some(verdict);
        p.compared = false;
        p.resynced = 0;
        p.stage = Stage::Bits;
        p.why = None;
        p.resends &= verdict == Verdict::Equal(Direction::Source) && p.disk == Some(Disk::UpToDate);
        // A peer that has booted may have lost writes that were not flushed. That matters only if
        // they are still here. It is up to date after a boot too, if the record names only it.
        let booted = theirs.trail.as_ref().is_some_and(|trail| !trail.unbroken);
        let kept = (theirs.disk == Disk::UpToDate && !booted) || mine.disk != Disk::UpToDate;
        // The confirmation of the last checkpoint may not have been stored here. So a peer that
        // lacks that checkpoint may be from a snapshot.
        let level = theirs.trail.as_ref().zip(mine.trail.as_ref());
        let level = level
            .is_none_or(|(theirs, mine)| theirs.progress.checkpoint >= mine.progress.checkpoint);
        p.current &= matches!(verdict, Verdict::Equal(_))
            && theirs.disk >= Disk::Consistent
            && kept
            && level;
        p.theirs = Some(theirs.clone());
        if let Verdict::Refuse(why) = verdict {
            self.hang_up(peer);
            self.peers[usize::from(peer)].why = Some(why);
            if self.config.recorded && !why.passes() && why != Why::Definition {
                self.note_split(peer, true);
            }
            return;
        }
        self.mark_differences(verdict, &mine, theirs);
        let p = &self.peers[usize::from(peer)];
        if verdict != Verdict::Wait && !p.resends {
            for runs in run_lists(p.bits.marked()) {
                self.send(peer, Msg::Bits { runs, last: false });
            }
        }
        self.send(peer, Msg::Bits { runs: Vec::new(), last: true });
    }

    /// Stores what the state of a peer shows about this replica. Returns whether the two can be
    /// compared on this connection.
    fn may_compare(&mut self, peer: ReplicaId, theirs: &Hello) -> bool {
        let same_volume = theirs.index == peer && theirs.day0 == self.config.day0;
        let checkpoint = theirs.trail.as_ref().map_or(0, |trail| trail.progress.checkpoint);
        if same_volume && self.config.is_from_before(theirs.current, checkpoint) {
            // Its node has missed the deletion, and releases the disk when it learns of it.
            return false;
        }
        if same_volume && self.settle_generation(theirs) {
            // The peers were sent a state in which the generation was not settled.
            self.others().filter(|p| *p != peer).for_each(|p| self.hang_up(p));
            return false;
        }
        !(self.may_have_gone_on(peer, theirs) || same_volume && self.finds_itself_restored(theirs))
    }

    /// Returns whether this replica must not resync a restored peer, because a third one may have
    /// gone on as primary. The in-sync record may still name the peer, and only its old checkpoint
    /// keeps it from being promoted. The next handshake of the two ends in waiting.
    fn cannot_vouch(&mut self, verdict: Verdict, mine: &Hello, theirs: &Hello) -> bool {
        let source = verdict.direction() == Some(Direction::Source);
        let restored = theirs.current != NEVER && theirs.went_back(mine) && !theirs.discard;
        let unsure = !mine.primary && self.peers.iter().any(|p| p.lost_as_primary);
        let refuses = source && restored && unsure;
        if refuses {
            self.peers[usize::from(theirs.index)].lost_as_primary = true;
        }
        refuses
    }

    /// Makes this replica outdated if the peer shows that it was restored and is the older one.
    /// Returns whether it did. The two then have to connect again.
    fn finds_itself_restored(&mut self, theirs: &Hello) -> bool {
        // A third replica may have resynced this one since it sent its own state.
        let mine = self.hello_for(theirs.index);
        let same = mine.current == theirs.current;
        let older = [&theirs.history, &theirs.bitmap].iter().any(|all| all.contains(&mine.current));
        let restored =
            if same { mine.lacks_writes_of(theirs) } else { older && mine.went_back(theirs) };
        if !restored || theirs.discard || self.is_primary() || self.disk <= Disk::Outdated {
            return false;
        }
        self.disk = Disk::Outdated;
        self.head.up_to_date = false;
        self.store_head(After::Nothing);
        true
    }

    /// Marks the blocks in which the two may differ, as far as this side knows.
    fn mark_differences(&mut self, verdict: Verdict, mine: &Hello, theirs: &Hello) {
        let (peer, at) = (theirs.index, usize::from(theirs.index));
        let equal = matches!(verdict, Verdict::Equal(_));
        self.distrust_recent(theirs);
        if verdict == Verdict::Wait {
            return;
        }
        // A build without checkpoints cannot show that it still has those that it had.
        let source = verdict.direction() == Some(Direction::Source);
        let downgraded = source && theirs.trail.is_none() && self.head.progress.floor(peer) != 0;
        let restored = downgraded || mine.went_back(theirs) || theirs.went_back(mine);
        let full = self.head.full[at] || matches!(verdict, Verdict::Differ(_, Extent::Full));
        // A replica that was far may lack answered writes, and is about to become up to date.
        let was_far = [mine, theirs].iter().any(|h| h.disk == Disk::Outdated && !h.is_far());
        let p = &mut self.peers[at];
        if restored || (full && resumed_copy(mine, theirs).is_none()) {
            (p.compared, p.resends, p.current) = (true, false, false);
            p.bits.set(0, u64::MAX);
        } else if !equal || mine.primary || theirs.primary || was_far {
            // An earlier primary may have been lost. Which of its last writes each side has is not
            // known. Two secondaries leave these extents to the next primary, which marks them.
            p.compared = true;
            self.al
                .suspect_extents(peer)
                .into_iter()
                .for_each(|extent| self.mark_extent(peer, extent));
        }
        if theirs.trail.is_none() {
            self.fill_by_resync();
        }
    }

    /// Returns whether a peer without data may have been primary without this replica before it
    /// lost the data. Only the in-sync record can tell, and it may name the peer. Until the record
    /// excludes the peer, this primary treats it as lost.
    fn may_have_gone_on(&self, peer: ReplicaId, theirs: &Hello) -> bool {
        let filled_here = theirs.goal == self.head.current
            || theirs.goal != NEVER && self.head.history.contains(&theirs.goal);
        let empty = theirs.current == NEVER && !filled_here;
        self.is_primary() && self.config.recorded && empty && !self.head.left(usize::from(peer))
    }

    /// Returns whether one of two replicas that start with the same data has not started yet. It
    /// needs no copy now. Either the control plane is about to confirm its data
    /// ([`crate::Event::Begin`]), or the next primary resyncs it.
    fn starts_equal(&self, mine: &Hello, theirs: &Hello) -> bool {
        let new = |h: &Hello| h.current == NEVER && h.goal == NEVER;
        let started = |h: &Hello| h.current == self.config.first_generation && !h.primary;
        self.config.assume_clean
            && self.config.recorded
            && mine.sees_primary.is_none()
            && ((new(mine) && started(theirs)) || (new(theirs) && started(mine)))
    }

    pub(super) fn bits(&mut self, peer: ReplicaId, runs: &[(u64, u64)], last: bool) {
        if !runs.is_empty() && std::mem::take(&mut self.peers[usize::from(peer)].resends) {
            // The peer has marked more blocks. Repeat the handshake with all bits.
            self.hang_up(peer);
            return;
        }
        for (first, len) in runs {
            self.mark(peer, *first, first.saturating_add(*len));
        }
        if !last {
            return;
        }
        let now = self.hello(peer);
        let p = &self.peers[usize::from(peer)];
        let (Some(verdict), Some(mine), Some(theirs)) =
            (p.verdict, p.mine.clone(), p.theirs.clone())
        else {
            return;
        };
        if now != (Hello { trail: None, ..mine.clone() }) {
            // The state on which the decision was based has changed. Repeat the handshake.
            self.hang_up(peer);
            return;
        }
        let empty = p.bits.count() == 0 || p.resends;
        let flow = match verdict {
            Verdict::Equal(d) => {
                let sink = if d == Direction::Target { self.disk } else { theirs.disk };
                (!empty || sink == Disk::Inconsistent).then_some(d)
            }
            Verdict::Differ(d, _) => Some(d),
            Verdict::Wait | Verdict::Refuse(_) => None,
        };
        if flow == Some(Direction::Target) && self.has_asked() {
            self.hang_up(peer);
            return;
        }
        let p = &mut self.peers[usize::from(peer)];
        p.stage = Stage::Ready;
        p.target = flow == Some(Direction::Target);
        p.sync = Sync::None;
        let source = flow == Some(Direction::Source);
        if source {
            p.sync = Sync::Starting;
        }
        let (conn, target) = (p.conn, p.target);
        let full = matches!(verdict, Verdict::Differ(_, Extent::Full));
        let copy = if full { copy_id(&mine, &theirs) } else { 0 };
        if target {
            // Nothing is acknowledged in a generation that is not settled, so parts of it are worth
            // as much as parts of the previous one.
            let goal = if theirs.base == NEVER { theirs.current } else { theirs.base };
            self.become_target(peer, &theirs, goal);
            self.head.copies[usize::from(peer)] = copy;
            self.store_head(After::Ready { peer, conn });
        } else if source {
            self.al.source_of(peer);
            // The target may get these writes, and its last answer may be lost.
            self.head.written_alone[usize::from(peer)] = 0;
            // From now on the target stores checkpoints, so it cannot show again what it lacked.
            self.store_changed_bits();
            self.head.copies[usize::from(peer)] = copy;
            if let Some(trail) = &theirs.trail {
                self.outrank(&trail.progress, &theirs);
            }
            self.store_head(After::SourceReady { peer, conn });
        } else {
            self.ready_stored(peer, conn);
        }
    }

    /// Marks this replica as inconsistent until the resync from `peer` ends.
    pub(super) fn become_target(&mut self, peer: ReplicaId, theirs: &Hello, goal: Generation) {
        // A replica that changes sides is no longer equal to those that it was connected to.
        let discards = peer.is_in(self.change.discard);
        for q in self.others().filter(|q| *q != peer).collect::<Vec<_>>() {
            if discards || self.meets(q) || self.peers[usize::from(q)].sync != Sync::None {
                self.hang_up(q);
            }
        }
        self.use_consent();
        if discards {
            self.change.discard = 0;
            // From here on this counts as an old replica, also after a crash during the resync.
            let parent = self.head.bitmap[usize::from(peer)];
            let tracked = parent != NEVER
                && theirs.bitmap.get(usize::from(self.config.index)) == Some(&parent);
            self.head.current = if theirs.current == self.head.current {
                self.head.current
            } else if tracked {
                parent
            } else {
                NEVER
            };
            self.head.bitmap[usize::from(peer)] = NEVER;
            self.head.progress.confirmed = 0;
            if let Some(mine) = &mut self.peers[usize::from(peer)].mine {
                mine.current = self.head.current;
            }
        }
        // If another replica has to finish the resync, it must copy these blocks too.
        let lacking = self.peers[usize::from(peer)].bits.marked().clone();
        for q in self.others().filter(|q| *q != peer) {
            self.peers[usize::from(q)].bits.set_all(&lacking);
        }
        self.store_changed_bits();
        self.fill = None;
        self.peers.iter_mut().for_each(|p| p.current = false);
        self.head.copies.fill(0);
        self.head.consistent = false;
        self.head.up_to_date = false;
        self.head.sync_from = peer;
        self.head.goal = goal;
        self.disk = Disk::Inconsistent;
        self.peers[usize::from(peer)].sync = Sync::Target { done: false };
    }

    pub(super) fn ready_stored(&mut self, peer: ReplicaId, conn: Connection) {
        let p = &mut self.peers[usize::from(peer)];
        if p.conn != conn || p.stage != Stage::Ready {
            return;
        }
        p.ready.0 = true;
        let target = p.target;
        self.send(peer, Msg::Ready { target });
        self.establish(peer);
    }

    pub(super) fn ready_received(&mut self, peer: ReplicaId, target: bool) {
        let p = &mut self.peers[usize::from(peer)];
        if p.stage != Stage::Ready || target != (p.sync == Sync::Starting) || p.ready.1 {
            self.hang_up(peer);
            return;
        }
        p.ready.1 = true;
        self.establish(peer);
    }

    fn establish(&mut self, peer: ReplicaId) {
        let p = &mut self.peers[usize::from(peer)];
        if p.ready != (true, true) {
            return;
        }
        if p.mine.as_ref().is_none_or(|mine| mine.current != self.head.current) {
            self.hang_up(peer); // the two were compared with another generation
            return;
        }
        (p.stage, p.known) = (Stage::Established, true);
        let far = p.far.is_some();
        let waits = p.verdict == Some(Verdict::Wait);
        p.lost_as_primary &= waits;
        if p.sync == Sync::Starting {
            p.disk = Some(Disk::Inconsistent);
            self.source_now(peer);
        }
        if !waits {
            self.note_split(peer, false);
        }
        if far && self.is_primary() {
            // It cannot be promoted, whatever the in-sync record says.
            self.head.left |= 1 << peer.0;
        }
        self.checkpoint_peer_up(peer);
        let p = &self.peers[usize::from(peer)];
        let equal = matches!(p.verdict, Some(Verdict::Equal(_)));
        let calm = p.sync == Sync::None;
        let fresh = p.disk == Some(Disk::UpToDate);
        if equal && calm {
            if (self.disk == Disk::Consistent || self.disk == Disk::Outdated) && fresh {
                self.become_up_to_date();
            }
            self.equal_again(peer);
        }
        self.judge();
        let absent = self.others().any(|q| self.is_left(q) && !self.established(q));
        if self.is_primary() && absent && !far {
            // The peer may have resynced that replica in the meantime. Continue in another
            // generation. A far peer can only have made it outdated.
            self.want_rotation();
        }
        self.back(peer);
        self.send_state(peer);
        self.tell_lacks(peer);
        if self.is_primary() {
            // Writes may have been issued since the bits were exchanged.
            self.sync_again(peer);
        }
        if self.announces() {
            self.announce(peer.bit());
        }
    }

    /// Clears what was recorded against a peer that has the same generation and no marked blocks.
    pub(super) fn equal_again(&mut self, peer: ReplicaId) {
        let at = usize::from(peer);
        if self.head.behind(at) {
            let old = std::mem::take(&mut self.head.bitmap[at]);
            self.head.remember(old);
            self.head.full[at] = false;
            self.head.copies[at] = 0;
            self.store_head(After::Nothing);
        }
    }

    /// Marks this replica as up to date if all near ones are connected and have the same or older
    /// data. A replica that was emptied or restored does not count, because it may have been the
    /// newest.
    pub(super) fn judge(&mut self) {
        let older = |p: ReplicaId| {
            let peer = &self.peers[usize::from(p)];
            self.established(p)
                && !self.has_forgotten(p)
                && !matches!(peer.sync, Sync::Target { .. })
        };
        let best = self.disk == Disk::Consistent && self.near().all(older);
        if best {
            self.become_up_to_date();
        }
    }

    /// Returns whether the peer is connected, and could not tell in the handshake what it has held.
    pub(super) fn has_forgotten(&self, peer: ReplicaId) -> bool {
        let p = &self.peers[usize::from(peer)];
        let (Some(mine), Some(theirs)) = (&p.mine, &p.theirs) else { return false };
        self.established(peer) && theirs.has_forgotten(mine) && !self.same_data(peer)
    }

    /// Reconnects to a peer that could not resync this replica at the handshake, or did not have
    /// to, and may be able to now.
    pub(super) fn retry_waiting(&mut self) {
        let torn = self.disk < Disk::UpToDate
            && self.disk != Disk::Diskless
            && self.sees_primary().is_none();
        let served = self.peers.iter().any(|p| matches!(p.sync, Sync::Target { .. }));
        if !torn || served {
            return;
        }
        for q in self.others() {
            let p = &self.peers[usize::from(q)];
            let (Some(mine), Some(theirs)) = (&p.mine, &p.theirs) else { continue };
            let passing = mine.target_of.is_some()
                || mine.sees_primary.is_some()
                || theirs.sees_primary.is_some()
                || theirs.disk < Disk::UpToDate;
            // Two new replicas start together, without a copy.
            let starts =
                self.config.assume_clean && self.head.current == NEVER && theirs.current == NEVER;
            let waits = !starts
                && p.stage == Stage::Established
                && p.verdict == Some(Verdict::Wait)
                && p.sync == Sync::None;
            // It was inconsistent at the handshake, and is consistent now.
            let mended = self.head.current != NEVER
                && theirs.disk <= Disk::Inconsistent
                && p.disk > Some(Disk::Inconsistent);
            let helps = (passing && p.disk == Some(Disk::UpToDate)) || mended;
            // The two were equal, before a resync from a third replica began here and broke off.
            let was_equal = !self.head.consistent
                && p.stage == Stage::Established
                && p.sync == Sync::None
                && matches!(p.verdict, Some(Verdict::Equal(_)))
                && p.disk > Some(Disk::Inconsistent);
            if (waits && helps || was_equal) && p.sees_primary.is_none() {
                self.hang_up(q);
            }
        }
    }
}

/// Returns the identity of the full copy that the two have begun, if they both know of it.
fn resumed_copy(mine: &Hello, theirs: &Hello) -> Option<u64> {
    let (mine, theirs) = (mine.trail.as_ref()?.copy, theirs.trail.as_ref()?.copy);
    (mine == theirs && mine != 0).then_some(mine)
}

/// Returns the identity of the full copy between the two. Both sides get the same.
fn copy_id(mine: &Hello, theirs: &Hello) -> u64 {
    let fresh = || Some(mine.trail.as_ref()?.offer ^ theirs.trail.as_ref()?.offer);
    resumed_copy(mine, theirs).or_else(fresh).unwrap_or(0)
}
