//! How a replica starts and stores its metadata, and what a crash leaves of it.

use super::{HANGS_MS, Item, World, roll};
use crate::block::medium::{Label, Medium};
use crate::block::node::MetaJob;
use crate::block::plant::Plant;
use crate::block::units::MOST_LAG;
use crm_replica::bitmap::index;
use crm_replica::identity::Verdict;
use crm_replica::meta::{self, Layout, MetaError, Piece, Stored};
use crm_replica::{Config, Engine, Event, Token};

/// What a replica finds when it starts.
enum Found {
    /// Its own disk and metadata.
    Own,
    /// Nothing of use.
    Lost,
    /// A disk with other data: nothing on it is changed.
    Foreign,
}

impl World {
    fn store_checksums(&mut self, at: usize, pieces: &[Piece]) {
        let node = &mut self.nodes[at];
        node.sums.store_for(pieces, &mut self.media[node.medium], self.plant);
    }

    fn recognise(&mut self, at: usize, stored: &Stored) -> Verdict {
        let node = &mut self.nodes[at];
        node.sums.recognise(stored, &self.media[node.medium], node.tenant, self.plant)
    }

    fn check_checksums(&mut self, at: usize, stored: &Stored) -> Result<(), String> {
        let node = &mut self.nodes[at];
        let checked = node.sums.check_at_start(stored, &self.media[node.medium]);
        checked.map_err(|what| format!("node {at} starts with {what}"))
    }

    // ---- metadata

    pub(super) fn meta_write(
        &mut self,
        at: usize,
        token: Token,
        moves: Option<Layout>,
        mut pieces: Vec<Piece>,
    ) {
        let life = self.nodes[at].life;
        if self.plant == Plant::LogAfterData
            && moves.is_none()
            && pieces.iter().any(|p| meta::logged(p).is_some())
        {
            let pieces = std::mem::take(&mut pieces);
            self.at(60, Item::LateMeta { node: at, life, pieces });
        }
        self.nodes[at].meta.push_back(MetaJob { token, moves, pieces });
        if self.nodes[at].meta.len() == 1 {
            let delay = 1 + self.dice(3);
            self.at(delay, Item::Meta { node: at, life });
        }
    }

    pub(super) fn meta_done(&mut self, at: usize, life: u64) -> Result<(), String> {
        let node = &mut self.nodes[at];
        if node.life != life {
            return Ok(());
        }
        if node.meta_hangs_until > self.now {
            let wait = HANGS_MS.min(node.meta_hangs_until - self.now);
            self.at(wait, Item::Meta { node: at, life });
            if wait == HANGS_MS {
                self.at(wait, Item::Tell { node: at, life, event: Event::DiskHangs });
            }
            return Ok(());
        }
        let Some(job) = node.meta.pop_front() else { return Ok(()) };
        let token = job.token;
        // After a failed write, no other one is tried until the replica starts again.
        let ok = !node.mute && !node.stores.strikes();
        node.mute = !ok;
        if ok {
            self.store_checksums(at, &job.pieces);
            self.nodes[at].carry_out(&job);
        }
        if !self.nodes[at].meta.is_empty() {
            let delay = 1 + self.dice(3);
            self.at(delay, Item::Meta { node: at, life });
        }
        self.event(at, Event::Stored { token, ok })
    }

    // ---- start

    pub(super) fn start(&mut self, at: usize) -> Result<(), String> {
        if self.nodes[at].engine.is_some() || self.absent == Some(at) {
            return Ok(());
        }
        let medium = self.nodes[at].medium;
        let in_use = self.media[medium].jobs.values().any(|job| job.node == at);
        if in_use && self.plant != Plant::LateWrites {
            // Requests of an earlier process keep the disk open.
            self.at(HANGS_MS / 10, Item::Start { node: at });
            return Ok(());
        }
        self.spoil(at);
        match self.found_at(at)? {
            Found::Own => {}
            Found::Lost => self.renew(at),
            Found::Foreign => {
                // The operator notices it, and replaces the disk by an empty one.
                let delay = 100 + self.dice(500);
                self.replace_disk(at, None);
                self.at(delay, Item::Start { node: at });
                return Ok(());
            }
        }
        let seed = self.dice(u64::MAX);
        let (config, now) = (self.nodes[at].config(at), self.now);
        let node = &mut self.nodes[at];
        node.life += 1;
        (node.closing, node.mute, node.damaged) = (false, false, false);
        (node.renewed, node.tick) = (0, 0);
        let file = node.file.as_deref().unwrap_or_default();
        let mut engine = Engine::attach(config, file, node.note, seed, now)
            .map_err(|e| format!("node {at} does not attach: {e}"))?;
        engine.set_most_lag(MOST_LAG);
        engine.ask_before_resync(self.pools.is_some());
        node.engine = Some(engine);
        self.effects(at)?;
        self.settle_question(at)?;
        self.resubmit(at)
    }

    /// Decides whether the replica may continue with the disk and the metadata that it finds.
    fn found_at(&mut self, at: usize) -> Result<Found, String> {
        let node = &self.nodes[at];
        let Medium { label, copied, .. } = self.media[node.medium];
        let foreign = label.is_some_and(|label| label.owner != node.tenant);
        let stored = match node.file.as_ref().map(|file| meta::read(&node.config(at), file)) {
            Some(Err(error @ (MetaError::Version(_) | MetaError::Contradicts(_)))) => {
                return Err(format!("node {at} refuses its metadata: {error}"));
            }
            _ if node.given_up => return Ok(Found::Lost),
            Some(Ok(stored)) => stored,
            None | Some(Err(MetaError::NoSuperblock)) if foreign => return Ok(Found::Foreign),
            None | Some(Err(MetaError::NoSuperblock)) => return Ok(Found::Lost),
        };
        self.outcome.wide += u64::from(stored.shift > 0);
        let own = !copied && label.is_some_and(|label| label.disk == stored.head.disk);
        match self.recognise(at, &stored) {
            _ if self.plant == Plant::BlankCounts && !foreign => Ok(Found::Own),
            Verdict::Own if own => self.check_checksums(at, &stored).map(|()| Found::Own),
            refused if own => Err(format!("node {at} does not know its own disk: {refused:?}")),
            Verdict::Foreign(_) => Ok(Found::Foreign),
            // Only pins can tell a copy from another time, and the newest writes have none. The
            // snapshots of whole machines test what follows from that.
            Verdict::Own | Verdict::Lost(_) => Ok(Found::Lost),
        }
    }

    /// Starts the replica without data. Nothing on its disk is kept.
    fn renew(&mut self, at: usize) {
        let disk = 1 + self.dice(u64::MAX - 1);
        let config = Config { renewed: 0, ..self.nodes[at].config(at) };
        let claims = self.plant == Plant::FreshClaims && self.outcome.renewed >= 2;
        let node = &mut self.nodes[at];
        node.file = Some(vec![0; index(Layout::of(&config).length())]);
        node.store(&meta::format(&config, disk));
        (node.note, node.renewed, node.given_up) = (None, 0, false);
        (node.snapshot, node.restored) = (None, false);
        let medium = &mut self.media[node.medium];
        (medium.label, medium.copied) = (Some(Label { owner: node.tenant, disk }), false);
        self.outcome.renewed += 1;
        node.sums.void();
        if let Ok(stored) = meta::read(&config, node.file.as_deref().unwrap_or_default()) {
            self.recognise(at, &stored);
        }
        if claims {
            self.change_head(at, |head| {
                head.current = head.day0;
                (head.consistent, head.up_to_date) = (true, true);
            });
        }
    }

    /// Changes the stored superblock.
    pub(super) fn change_head(&mut self, at: usize, change: impl FnOnce(&mut meta::Super)) {
        let config = self.nodes[at].config(at);
        let node = &mut self.nodes[at];
        let Some(Ok(stored)) = node.file.as_ref().map(|file| meta::read(&config, file)) else {
            return;
        };
        let mut head = stored.head;
        change(&mut head);
        let layout = stored.layout;
        for _ in 0..2 {
            let pieces = head.next_write(layout);
            node.store(&pieces);
        }
    }

    /// Replaces the disk of the machine, by a blank or used one if none is given.
    pub(super) fn replace_disk(&mut self, at: usize, medium: Option<Medium>) {
        let waste = (self.dice(3) != 0).then_some(self.media.len() as u64);
        let medium = medium.unwrap_or_else(|| Medium::new(self.room(), waste));
        self.media.push(medium);
        self.nodes[at].medium = self.media.len() - 1;
        self.nodes[at].wrecked = true;
    }

    // ---- crashes

    /// Kills the process. The requests that it has started continue, and keep the disk in use until
    /// they end.
    pub(super) fn kill(&mut self, at: usize) {
        if self.nodes[at].engine.take().is_none() {
            return;
        }
        self.end_life(at);
        let delay = 5 + self.dice(150);
        self.at(delay, Item::Start { node: at });
    }

    pub(super) fn end_life(&mut self, at: usize) {
        for other in (0..self.nodes.len()).filter(|o| *o != at) {
            self.unlink(at, other, Some(at));
        }
        let node = &mut self.nodes[at];
        let (life, medium) = (node.life, node.medium);
        node.life += 1;
        (node.engine, node.paused, node.verifying) = (None, None, 0);
        (node.still, node.waits_until, node.guarded) = (None, None, false);
        if self.plant == Plant::LateWrites {
            let due = self.now + 3 * HANGS_MS;
            self.media[medium].jobs.values_mut().for_each(|job| job.due = due);
        } else {
            let random = &mut self.random;
            self.media[medium].cancel(at, life, |sides| roll(random, sides));
        }
        let begun = std::mem::take(&mut self.nodes[at].meta).pop_front();
        let begun = begun.filter(|_| self.dice(4) != 0);
        begun.iter().for_each(|job| self.store_checksums(at, &job.pieces));
        match begun {
            Some(job) if job.moves.is_none() => {
                for piece in job.pieces {
                    if self.dice(2) == 0 {
                        self.nodes[at].store(&[piece]);
                    }
                }
            }
            Some(job) if self.dice(2) == 0 => self.nodes[at].carry_out(&job),
            _ => {}
        }
    }

    /// Cuts the power of the machine. Any part of what was not flushed may be lost.
    pub(super) fn power_loss(&mut self, at: usize) {
        self.end_life(at);
        let (node, random) = (&mut self.nodes[at], &mut self.random);
        (node.note, node.lossy) = (None, true);
        self.media[node.medium].lose_power(|sides| roll(random, sides));
        self.client.abandon(at);
        self.deposed.remove(&at);
        if self.primary == Some(at) {
            self.primary = None;
        }
        self.asked = self.asked.take().filter(|asked| asked.node != at);
        let delay = 5 + self.dice(900);
        self.at(delay, Item::Start { node: at });
    }
}
