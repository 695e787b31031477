//! Feeds the state machine and hands its effects to those who carry them out.

use super::jobs::Job;
use super::metadata::MetaJob;
use super::requests::Gate;
use super::{Core, Volume};
use crate::aligned::AlignedBuf;
use crate::carrier::wire_bytes;
use crate::data::Reader;
use crate::front::{Buffer, Completion};
use crm_proto::block as proto;
use crm_replica::event::Read;
use crm_replica::{Effect, Event, ReplicaId, Resume, bitmap};
use std::collections::VecDeque;
use std::io;
use std::sync::atomic::Ordering;
use std::sync::{Arc, MutexGuard};
use std::time::Instant;

/// Work to do after the lock on [`Core`] has been released.
enum Later {
    Job(Job),
    Done(Completion, io::Result<Option<Buffer>>),
}

impl Volume {
    /// Passes an event to the state machine and carries out the effects.
    pub(super) fn drive(&self, core: MutexGuard<'_, Core>, event: Option<Event<Buffer>>) {
        let mut todo = VecDeque::new();
        self.step(core, event, &mut todo);
        for later in todo {
            match later {
                Later::Done(done, result) => done(result),
                Later::Job(job) => self.post(job),
            }
        }
    }

    fn step(
        &self,
        mut guard: MutexGuard<'_, Core>,
        mut event: Option<Event<Buffer>>,
        todo: &mut VecDeque<Later>,
    ) {
        let (core, now) = (&mut *guard, self.now());
        core.active = now;
        let read = self.read.load(Ordering::Relaxed);
        if std::mem::replace(&mut core.read, read) != read {
            core.engine.app_reads(now);
        }
        loop {
            if let Some(event) = event {
                core.engine.handle(now, event);
            }
            while let Some(effect) = core.engine.poll() {
                self.effect(core, effect, todo);
            }
            event = core.pieces.next();
            if event.is_none() {
                break;
            }
        }
        self.gate.store(Gate::of(&core.engine, &core.pieces) as u8, Ordering::Release);
        let due = core.pieces.take_due().into_iter().filter_map(|id| self.release(core, id));
        todo.extend(due.map(|done| Later::Done(done, Ok(None))));
        for (link, peer) in core.links.iter_mut().zip((0..).map(ReplicaId)) {
            if core.engine.syncs(peer) {
                link.syncs.get_or_insert_with(Instant::now);
            } else {
                link.syncs = None;
            }
        }
        let resume = core.engine.resume();
        if core.noted != Some(resume) && !core.stopped {
            self.keep_note(core, resume);
        }
        if let Some(at) = core.engine.deadline().filter(|at| *at < core.wakes) {
            core.wakes = at;
            self.timer.wake();
        }
    }

    /// Stores the state for the next worker. After a failure, each turn tries again.
    fn keep_note(&self, core: &mut Core, resume: Resume) {
        let stored = self.places.keep_note(&self.name, &self.boot, resume);
        if let Err(error) = &stored
            && !core.has_note_failed
        {
            tracing::error!(volume = self.name, %error, "cannot store the state of this run");
        }
        core.has_note_failed = stored.is_err();
        core.noted = stored.is_ok().then_some(resume);
    }

    #[expect(clippy::too_many_lines, reason = "one line for each effect")]
    fn effect(&self, core: &mut Core, effect: Effect<Buffer>, todo: &mut VecDeque<Later>) {
        let name = || self.name.clone();
        let mut job = |job: Job| todo.push_back(Later::Job(job));
        match effect {
            Effect::Send { peer, msg } => {
                if let Some(out) = &core.links[usize::from(peer)].out {
                    self.sent.fetch_add(wire_bytes(&msg), Ordering::Relaxed);
                    out.send(msg);
                }
            }
            Effect::Disconnect { peer } => {
                if let Some(out) = core.links[usize::from(peer)].out.take() {
                    out.part();
                }
            }
            Effect::MetaWrite { token, pieces } => {
                self.post_metadata(MetaJob::Store { token, layout: None, pieces });
            }
            Effect::MetaMove { token, layout, pieces } => {
                self.post_metadata(MetaJob::Store { token, layout: Some(layout), pieces });
            }
            Effect::DiskWrite { op, offset, data, fua } => {
                job(Job::Write { op, offset, data, fua });
            }
            Effect::DiskZero { op, offset, len } => job(Job::Zero { op, at: offset..offset + len }),
            Effect::DiskDiscard { op, offset, len } => {
                job(Job::Discard { op, at: offset..offset + len });
            }
            Effect::DiskLose { op, offset } => job(Job::Lose { op, offset }),
            Effect::DiskRecall { op, block, loss } => job(Job::Recall { op, block, loss }),
            Effect::DiskCertify { op, offset, sums } => job(Job::Certify { op, offset, sums }),
            Effect::DiskProbe { op, offset, len } => {
                job(Job::Probe { op, at: offset..offset + len });
            }
            Effect::DiskRead { op, offset, len, strict } => {
                let by = if strict { Reader::Strict } else { Reader::Lenient };
                job(Job::Read { op, offset, len, by });
            }
            Effect::DiskSum { op, offset, len } => job(Job::Sum { op, at: offset..offset + len }),
            Effect::DiskFlush { token } => job(Job::Flush { token }),
            Effect::Complete { id, result } => {
                core.pieces.ended(id);
                if let Some(began) = core.writing.remove(&id) {
                    core.timed = (core.timed.0 + 1, core.timed.1 + began.elapsed());
                }
                if let Some(done) = self.release(core, id) {
                    todo.push_back(Later::Done(
                        done,
                        result.map(|()| None).map_err(io::Error::other),
                    ));
                }
            }
            Effect::Verified { id, found } => {
                if let Some(reply) = core.comparisons.remove(&id)
                    && reply.send(found).is_err()
                {
                    tracing::debug!(
                        volume = self.name,
                        "a comparison ended after its request was given up"
                    );
                }
            }
            Effect::CompleteRead { id, len, data } => {
                if let Some(done) = self.release(core, id) {
                    let bytes = match data {
                        Read::Data(data) => data,
                        Read::Zero => Arc::new(AlignedBuf::zeroed(bitmap::index(len))),
                    };
                    todo.push_back(Later::Done(done, Ok(Some(bytes))));
                }
            }
            Effect::Reply { id, result } => {
                if let Some(reply) = core.replies.remove(&id)
                    && reply.send(result).is_err()
                {
                    tracing::warn!(
                        volume = self.name,
                        "a command was answered after its client had stopped waiting"
                    );
                }
            }
            Effect::MayIDrop { peers } => {
                let peers = self.names(peers);
                tracing::warn!(volume = self.name, ?peers, "writes wait for lost peers");
                (self.bus)(proto::Event::MayIDrop {
                    volume: name(),
                    peers,
                    epoch: core.engine.epoch(),
                });
            }
            Effect::MayIResync { peer, discards } => {
                let peer = self.names(peer.bit()).concat();
                (self.bus)(proto::Event::MayIResync { volume: name(), peer, discards });
            }
            Effect::InSync { peers } => {
                let peers = self.names(peers);
                (self.bus)(proto::Event::InSync {
                    volume: name(),
                    peers,
                    epoch: core.engine.epoch(),
                });
            }
            Effect::Changed => (self.bus)(proto::Event::Changed(Box::new(self.status_of(core)))),
        }
    }
}
