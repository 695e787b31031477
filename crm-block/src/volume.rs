//! A volume that is up: runs the state machine and carries out its effects on the disk and the
//! connections to the peers.

use crate::aligned::AlignedBuf;
use crate::attach::Attachment;
use crate::disk::Disk as BackingDisk;
use crate::front::{Buffer, Completion};
use crate::link::{Inbox, Outbox, tune};
use crate::store::{Places, config, random, write_meta};
use crate::sums::Sums;
use crm_proto::block::{self as proto, VolumeSpec};
use crm_replica::bitmap;
use crm_replica::event::Read;
use crm_replica::{Disk, Effect, Engine, Event, Failure, Found, Refusal, Resume, Shape, meta};
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::fs::File;
use std::io;
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, Sender, SyncSender, channel, sync_channel};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError, RwLock, Weak};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

mod requests;
pub(crate) mod status;
mod verify;

/// Number of disk threads of a volume.
const WORKERS: usize = 12;
/// After this time a disk request counts as hanging. The disk is then given up if another replica
/// has the data.
const HANGS: Duration = Duration::from_secs(10);
/// Interval between two checks whether a scheduled verification is due.
const SCHEDULE: Duration = Duration::from_secs(60);
/// Pause between two checks whether the last disk requests of a volume that is stopped have ended.
const LAST: Duration = Duration::from_millis(20);
/// Interval at which checksums of recently written blocks are stored as hints
/// ([`Sums::store_hints`]).
const HINTS: Duration = Duration::from_secs(2);
/// Time limit for a command to the state machine.
const COMMAND: Duration = Duration::from_secs(20);

/// Sends an event to the watchers of the control socket.
pub(crate) type Bus = Arc<dyn Fn(proto::Event) + Send + Sync>;

/// Why a command failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CommandError {
    /// The state machine refused it.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The state machine did not reply in time.
    #[error("no answer within {} s", COMMAND.as_secs())]
    Late,
}

/// A job for the disk threads.
enum Job {
    Write {
        op: u64,
        offset: u64,
        data: Buffer,
    },
    Zero {
        op: u64,
        offset: u64,
        len: u64,
    },
    Read {
        op: u64,
        offset: u64,
        len: u64,
    },
    /// Computes the checksum of each block in a range.
    Sum {
        op: u64,
        offset: u64,
        len: u64,
    },
    /// Reads for the application.
    AppRead {
        offset: u64,
        len: u32,
        done: Completion,
    },
    Flush {
        token: u64,
    },
    Stop,
}

enum MetaJob {
    Write { token: u64, pieces: Vec<(u64, Vec<u8>)> },
    Stop,
}

/// Work to do after the lock on [`Core`] has been released.
enum Later {
    Job(Job),
    Done(Completion, io::Result<Option<Buffer>>),
}

#[derive(Default)]
struct Link {
    number: u64,
    out: Option<Arc<Outbox>>,
    /// When the running resync was first noticed.
    syncs: Option<Instant>,
}

struct Core {
    engine: Engine<Buffer>,
    links: Vec<Link>,
    apps: HashMap<u64, Completion>,
    replies: HashMap<u64, SyncSender<Result<(), Refusal>>>,
    comparisons: HashMap<u64, SyncSender<Option<Found>>>,
    next: u64,
    /// Value of `Volume::read` at the last event, to tell the state machine about new reads.
    read: u64,
    noted: Option<Resume>,
    stopped: bool,
}

/// A volume that is up.
pub(crate) struct Volume {
    name: String,
    spec: RwLock<Arc<VolumeSpec>>,
    places: Places,
    boot: String,
    /// `None` when the volume is down.
    disk: RwLock<Option<Arc<BackingDisk>>>,
    sums: Option<Sums>,
    start: Instant,
    core: Mutex<Core>,
    timer: Condvar,
    meta: Sender<MetaJob>,
    jobs: Sender<Job>,
    gate: AtomicU8,
    written: AtomicU64,
    read: AtomicU64,
    sent: AtomicU64,
    received: AtomicU64,
    bus: Bus,
    shown: Mutex<Option<&'static str>>,
    stopping: AtomicBool,
    threads: Mutex<Vec<JoinHandle<()>>>,
    /// Start times of the disk requests in progress, by request number.
    flying: Mutex<BTreeMap<u64, Instant>>,
    requests: AtomicU64,
    verifying: Mutex<Option<verify::Run>>,
    /// When each replica was last compared with this one, by node: milliseconds since the epoch.
    verified: Mutex<BTreeMap<String, u64>>,
}

impl std::fmt::Debug for Volume {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Volume({})", self.name)
    }
}

/// Which thread carries out disk requests.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Here {
    /// The calling thread carries out one disk request, the disk threads the others.
    Inline,
    /// The disk threads carry out all of them.
    Pool,
}

/// Value of `Volume::gate` when reads have to go through the state machine.
const ASK: u8 = 5;

fn eio(failure: Failure) -> io::Error {
    io::Error::other(failure)
}

/// Returns how many blocks per second a resync may copy; `None` = no limit.
fn resync_limit(spec: &VolumeSpec) -> Option<u64> {
    spec.resync_rate.map(|bytes| bytes / bitmap::BLOCK)
}

fn gate_code(engine: &Engine<Buffer>) -> u8 {
    match engine.readable() {
        Ok(()) if !engine.reads_locally() => ASK,
        Ok(()) => 0,
        Err(Failure::NotPrimary | Failure::Range) => 1,
        Err(Failure::Disk | Failure::Metadata) => 2,
        Err(Failure::NoQuorum) => 3,
        Err(Failure::Excluded) => 4,
    }
}

impl Volume {
    /// Starts the state machine with the stored metadata, and the threads of the volume.
    pub(crate) fn attach(
        spec: VolumeSpec,
        places: &Places,
        attachment: Attachment,
        bus: Bus,
    ) -> io::Result<Arc<Self>> {
        let mut config =
            config(&spec).map_err(|why| io::Error::new(io::ErrorKind::InvalidInput, why))?;
        let Attachment { disk, sums, file, bytes, hot, renewed } = attachment;
        config.renewed = renewed;
        let resume = places.resume(&spec.name)?;
        let replicas = spec.replicas.len();
        let mut engine = Engine::attach(config, &bytes, resume, random()?, 0)
            .map_err(|e| io::Error::new(io::ErrorKind::InvalidData, e))?;
        engine.set_resync_limit(resync_limit(&spec));
        if engine.damaged_pages() > 0 {
            let pages = engine.damaged_pages();
            tracing::warn!(
                volume = spec.name,
                pages,
                "damaged bitmap pages: their blocks are copied again"
            );
        }
        let (meta, meta_jobs) = channel();
        let (jobs, job_queue) = channel();
        let core = Core {
            engine,
            links: (0..replicas).map(|_| Link::default()).collect(),
            apps: HashMap::new(),
            replies: HashMap::new(),
            comparisons: HashMap::new(),
            next: 0,
            read: 0,
            noted: None,
            stopped: false,
        };
        let volume = Arc::new(Self {
            places: places.clone(),
            boot: crm_host::boot_id()?,
            disk: RwLock::new(Some(Arc::new(disk))),
            sums,
            start: Instant::now(),
            core: Mutex::new(core),
            timer: Condvar::new(),
            meta,
            jobs,
            gate: AtomicU8::new(1),
            written: AtomicU64::new(0),
            read: AtomicU64::new(0),
            sent: AtomicU64::new(0),
            received: AtomicU64::new(0),
            bus,
            shown: Mutex::new(None),
            stopping: AtomicBool::new(false),
            threads: Mutex::new(Vec::new()),
            flying: Mutex::default(),
            requests: AtomicU64::new(0),
            verifying: Mutex::new(None),
            verified: Mutex::new(places.memory(&spec.name).verified),
            name: spec.name.clone(),
            spec: RwLock::new(Arc::new(spec)),
        });
        volume.start_threads((file, hot), meta_jobs, job_queue);
        volume.drive(volume.lock(), None, Here::Pool);
        Ok(volume)
    }

    fn start_threads(
        self: &Arc<Self>,
        (file, hot): (File, BTreeSet<u32>),
        meta_jobs: Receiver<MetaJob>,
        jobs: Receiver<Job>,
    ) {
        let jobs = Arc::new(Mutex::new(jobs));
        let mut threads = self.threads.lock().unwrap_or_else(PoisonError::into_inner);
        for _ in 0..WORKERS {
            let (volume, jobs) = (Arc::clone(self), Arc::clone(&jobs));
            threads.push(std::thread::spawn(move || volume.work(&jobs)));
        }
        let volume = Arc::clone(self);
        threads.push(std::thread::spawn(move || volume.keep_meta(&file, hot, &meta_jobs)));
        let volume = Arc::clone(self);
        threads.push(std::thread::spawn(move || volume.keep_time()));
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn spec(&self) -> Arc<VolumeSpec> {
        Arc::clone(&self.spec.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Returns the size of the data disk in bytes; 0 = not known.
    pub(crate) fn disk_bytes(&self) -> u64 {
        self.disk().and_then(|disk| disk.length()).unwrap_or(0)
    }

    fn disk(&self) -> io::Result<Arc<BackingDisk>> {
        let disk = self.disk.read().unwrap_or_else(PoisonError::into_inner).clone();
        disk.ok_or_else(|| io::Error::other("the volume is down"))
    }

    /// Applies a new definition that changes only the resync rate or the verification interval.
    pub(crate) fn set_spec(&self, spec: VolumeSpec) {
        self.lock().engine.set_resync_limit(resync_limit(&spec));
        *self.spec.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(spec);
    }

    /// Applies a changed definition while the volume is up. `renewed` is the mask of replicas that
    /// belong to other nodes than before.
    pub(crate) fn reshape(&self, spec: VolumeSpec, renewed: u8) -> io::Result<()> {
        let size = spec.size_bytes;
        let there = self.disk()?.length()?;
        if there < size {
            let why = format!("the disk here has {there} bytes, and the volume needs {size}");
            return Err(io::Error::new(io::ErrorKind::InvalidInput, why));
        }
        if let Some(sums) = &self.sums {
            sums.grow(size)?;
        }
        if size > self.spec().size_bytes {
            let id = self.lock().engine.disk_id();
            let relabelled = crate::attach::relabel(&self.places, &spec, &*self.disk()?, id);
            relabelled.map_err(|no| io::Error::other(no.to_string()))?;
        }
        let replicas = u8::try_from(spec.replicas.len()).map_err(io::Error::other)?;
        let free = crate::store::mask(&spec, |r| r.node.is_empty());
        let assume_clean = spec.assume_clean;
        let mut core = self.lock();
        core.engine.set_resync_limit(resync_limit(&spec));
        core.links.resize_with(spec.replicas.len(), Link::default);
        *self.spec.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(spec);
        let shape = Shape { size, replicas, free, renewed, assume_clean };
        self.drive(core, Some(Event::Reshape(shape)), Here::Pool);
        Ok(())
    }

    fn lock(&self) -> MutexGuard<'_, Core> {
        self.core.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn now(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// Passes an event to the state machine and carries out the effects.
    fn drive(&self, core: MutexGuard<'_, Core>, event: Option<Event<Buffer>>, here: Here) {
        let mut todo = VecDeque::new();
        self.step(core, event, &mut todo);
        let mut inline = here == Here::Inline;
        while let Some(later) = todo.pop_front() {
            match later {
                Later::Done(done, result) => done(result),
                Later::Job(Job::Flush { token }) => self.post(Job::Flush { token }),
                Later::Job(job) if inline => {
                    // This thread carries out one disk request; the disk threads take the others.
                    inline = false;
                    while let Some(more) = todo.pop_front() {
                        match more {
                            Later::Job(job) => self.post(job),
                            Later::Done(done, result) => done(result),
                        }
                    }
                    if let Some(event) = self.perform(job) {
                        self.step(self.lock(), Some(event), &mut todo);
                    }
                }
                Later::Job(job) => self.post(job),
            }
        }
    }

    fn post(&self, job: Job) {
        if self.jobs.send(job).is_err() {
            tracing::error!(volume = self.name, "the disk threads have ended");
        }
    }

    fn step(
        &self,
        mut guard: MutexGuard<'_, Core>,
        event: Option<Event<Buffer>>,
        todo: &mut VecDeque<Later>,
    ) {
        let core = &mut *guard;
        if let Some(event) = event {
            let now = self.now();
            let read = self.read.load(Ordering::Relaxed);
            if std::mem::replace(&mut core.read, read) != read {
                core.engine.app_reads(now);
            }
            core.engine.handle(now, event);
        }
        let before = core.engine.deadline();
        while let Some(effect) = core.engine.poll() {
            self.effect(core, effect, todo);
        }
        self.gate.store(gate_code(&core.engine), Ordering::Release);
        for (link, peer) in core.links.iter_mut().zip(0..) {
            if core.engine.syncs(peer) {
                link.syncs.get_or_insert_with(Instant::now);
            } else {
                link.syncs = None;
            }
        }
        let resume = core.engine.resume();
        if core.noted != Some(resume) && !core.stopped {
            core.noted = Some(resume);
            if let Err(error) = self.places.keep_note(&self.name, &self.boot, resume) {
                tracing::error!(volume = self.name, %error, "cannot store the state of this run");
            }
        }
        if before.is_some() {
            self.timer.notify_one();
        }
    }

    #[expect(clippy::too_many_lines, reason = "one line for each effect")]
    fn effect(&self, core: &mut Core, effect: Effect<Buffer>, todo: &mut VecDeque<Later>) {
        let name = || self.name.clone();
        match effect {
            Effect::Send { peer, msg } => {
                if let Some(out) = &core.links[usize::from(peer)].out {
                    out.push(msg);
                }
            }
            Effect::Disconnect { peer } => {
                if let Some(out) = core.links[usize::from(peer)].out.take() {
                    out.part();
                }
            }
            Effect::MetaWrite { token, pieces } => {
                if self.meta.send(MetaJob::Write { token, pieces }).is_err() {
                    tracing::error!(volume = self.name, "the metadata thread has ended");
                }
            }
            Effect::DiskWrite { op, offset, data } => {
                todo.push_back(Later::Job(Job::Write { op, offset, data }));
            }
            Effect::DiskZero { op, offset, len } => {
                todo.push_back(Later::Job(Job::Zero { op, offset, len }));
            }
            Effect::DiskRead { op, offset, len } => {
                todo.push_back(Later::Job(Job::Read { op, offset, len }));
            }
            Effect::DiskFlush { token } => todo.push_back(Later::Job(Job::Flush { token })),
            Effect::Complete { id, result } => {
                if let Some(done) = core.apps.remove(&id) {
                    todo.push_back(Later::Done(done, result.map(|()| None).map_err(eio)));
                }
            }
            Effect::DiskSum { op, offset, len } => {
                todo.push_back(Later::Job(Job::Sum { op, offset, len }));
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
                if let Some(done) = core.apps.remove(&id) {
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

    /// Carries out a disk job and records when it started, so that a hanging disk is noticed.
    /// Returns the event that reports the outcome to the state machine.
    fn perform(&self, job: Job) -> Option<Event<Buffer>> {
        let request = self.requests.fetch_add(1, Ordering::Relaxed);
        self.flying().insert(request, Instant::now());
        let event = self.carry_out(job);
        self.flying().remove(&request);
        event
    }

    fn flying(&self) -> MutexGuard<'_, BTreeMap<u64, Instant>> {
        self.flying.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns whether the oldest disk request has taken longer than [`HANGS`].
    fn hangs(&self) -> bool {
        self.flying().values().next().is_some_and(|began| began.elapsed() > HANGS)
    }

    fn carry_out(&self, job: Job) -> Option<Event<Buffer>> {
        let warn = |what: &str, error: &io::Error| {
            tracing::error!(volume = self.name, %error, "{what} of the backing disk failed");
        };
        match job {
            Job::Write { op, offset, data } => {
                let result = self.disk().and_then(|disk| disk.write(offset, &data));
                if let (Ok(()), Some(sums)) = (&result, &self.sums) {
                    sums.wrote(offset, &data);
                }
                result.as_ref().err().iter().for_each(|e| warn("write", e));
                Some(Event::DiskDone { op, ok: result.is_ok() })
            }
            Job::Zero { op, offset, len } => {
                let result = self.disk().and_then(|disk| disk.zero(offset, len));
                if let (Ok(()), Some(sums)) = (&result, &self.sums) {
                    sums.zeroed(offset, len);
                }
                result.as_ref().err().iter().for_each(|e| warn("zeroing", e));
                Some(Event::DiskDone { op, ok: result.is_ok() })
            }
            Job::Read { op, offset, len } => {
                let result = self.read_checked(offset, bitmap::index(len));
                result.as_ref().err().iter().for_each(|e| warn("read", e));
                let data = result.map_err(|_| ()).map(|buf| {
                    let zero = buf.iter().all(|b| *b == 0);
                    if zero { Read::Zero } else { Read::Data(Arc::new(buf)) }
                });
                Some(Event::ReadDone { op, data })
            }
            Job::Sum { op, offset, len } => {
                Some(Event::Summed { op, sums: self.sums_of(offset, len) })
            }
            Job::AppRead { offset, len, done } => {
                match self.read_checked(offset, bitmap::index(u64::from(len))) {
                    Ok(buf) => done(Ok(Some(Arc::new(buf)))),
                    Err(error) => {
                        warn("read", &error);
                        self.ask_for(offset, len, done);
                    }
                }
                None
            }
            Job::Flush { token } => {
                let result = self.disk().and_then(|disk| disk.flush());
                result.as_ref().err().iter().for_each(|e| warn("flush", e));
                Some(Event::Stored { token, ok: result.is_ok() })
            }
            Job::Stop => None,
        }
    }

    fn work(&self, jobs: &Mutex<Receiver<Job>>) {
        crate::front::mark_io_thread();
        loop {
            let job = jobs.lock().unwrap_or_else(PoisonError::into_inner).recv();
            let Ok(job) = job else { return };
            if matches!(job, Job::Stop) {
                return;
            }
            if let Some(event) = self.perform(job) {
                self.drive(self.lock(), Some(event), Here::Pool);
            }
        }
    }

    /// Writes metadata in order. `hot` is the set of extents in the stored activity log.
    fn keep_meta(&self, file: &File, mut hot: BTreeSet<u32>, jobs: &Receiver<MetaJob>) {
        crate::front::mark_io_thread();
        while let Ok(MetaJob::Write { token, pieces }) = jobs.recv() {
            let result = self.keep_sums(&mut hot, &pieces).and_then(|()| write_meta(file, &pieces));
            if let Err(error) = &result {
                tracing::error!(volume = self.name, %error, "metadata cannot be written");
            }
            self.drive(self.lock(), Some(Event::Stored { token, ok: result.is_ok() }), Here::Pool);
        }
    }

    /// Stores checksums before metadata is written that relies on them. A new activity log no
    /// longer names some extents, and a new superblock may record that a resync has ended: both
    /// need the checksums of all changed extents outside the activity log.
    fn keep_sums(&self, hot: &mut BTreeSet<u32>, pieces: &[meta::Piece]) -> io::Result<()> {
        let Some(sums) = &self.sums else { return Ok(()) };
        let logged = pieces.iter().find_map(meta::logged);
        if logged.is_none() && !pieces.iter().any(meta::is_head) {
            return Ok(());
        }
        if let Some(extents) = logged {
            *hot = extents.into_iter().collect();
        }
        if pieces.iter().any(meta::is_clean_head) {
            return sums.store_cold(&BTreeSet::new()); // the next start relies on all checksums
        }
        sums.store_cold(hot)
    }

    fn keep_time(self: &Arc<Self>) {
        let (mut hinted, mut looked) = (Instant::now(), Instant::now());
        let mut core = self.lock();
        while !self.stopping.load(Ordering::Acquire) {
            if self.hangs() && core.engine.view().disk != Disk::Diskless {
                let limit = HANGS.as_secs();
                tracing::error!(volume = self.name, limit, "the disk does not answer");
                self.drive(core, Some(Event::DiskHangs), Here::Pool);
                core = self.lock();
            }
            if hinted.elapsed() >= HINTS {
                hinted = Instant::now();
                drop(core);
                if let Some(Err(error)) = self.sums.as_ref().map(Sums::store_hints) {
                    tracing::warn!(volume = self.name, %error, "checksums cannot be stored");
                }
                core = self.lock();
            }
            if looked.elapsed() >= SCHEDULE {
                looked = Instant::now();
                drop(core);
                self.verify_if_due();
                core = self.lock();
            }
            let now = self.now();
            match core.engine.deadline() {
                Some(at) if at <= now => {
                    self.drive(core, Some(Event::Tick), Here::Pool);
                    core = self.lock();
                }
                at => {
                    let wait =
                        at.map_or(Duration::from_secs(1), |at| Duration::from_millis(at - now));
                    core = self
                        .timer
                        .wait_timeout(core, wait)
                        .unwrap_or_else(PoisonError::into_inner)
                        .0;
                }
            }
        }
    }

    // ---- peers

    /// Serves an authenticated connection to replica `peer` until it ends.
    pub(crate) fn serve(
        self: &Arc<Self>,
        peer: u8,
        features: u32,
        socket: TcpStream,
    ) -> io::Result<()> {
        tune(&socket)?;
        let out = Arc::new(Outbox::new(socket.try_clone()?));
        let mut core = self.lock();
        if core.stopped {
            return Ok(());
        }
        let Some(link) = core.links.get_mut(usize::from(peer)) else { return Ok(()) };
        link.number += 1;
        let number = link.number;
        if let Some(old) = link.out.replace(Arc::clone(&out)) {
            old.close();
        }
        let supplies = features & crate::auth::SUPPLIES != 0;
        self.drive(core, Some(Event::PeerUp { peer, supplies }), Here::Pool);
        let writer = {
            let (volume, out) = (Arc::clone(self), Arc::clone(&out));
            std::thread::spawn(move || {
                crate::front::mark_io_thread();
                out.write_all(&volume.sent);
            })
        };
        crate::front::mark_io_thread();
        let ended = self.listen(peer, number, &mut Inbox::new(socket));
        out.heard_all();
        let core = self.lock();
        if core.links[usize::from(peer)].number == number
            && core.links[usize::from(peer)].out.is_some()
        {
            let mut core = core;
            core.links[usize::from(peer)].out = None;
            self.drive(core, Some(Event::PeerDown { peer }), Here::Pool);
        } else {
            drop(core);
        }
        if writer.join().is_err() {
            tracing::error!("a writer thread panicked");
        }
        ended
    }

    fn listen(&self, peer: u8, number: u64, inbox: &mut Inbox) -> io::Result<()> {
        loop {
            let msg = inbox.read(&self.received)?;
            if matches!(msg, crm_replica::Msg::Ping) {
                continue;
            }
            let here = if inbox.more() { Here::Pool } else { Here::Inline };
            let core = self.lock();
            let link = &core.links[usize::from(peer)];
            if link.number != number || link.out.is_none() {
                return Ok(());
            }
            self.drive(core, Some(Event::PeerMsg { peer, msg }), here);
        }
    }

    // ---- commands

    fn command(&self, make: impl FnOnce(u64) -> Event<Buffer>) -> Result<(), CommandError> {
        let (reply, answer) = sync_channel(1);
        let mut core = self.lock();
        core.next += 1;
        let id = core.next;
        core.replies.insert(id, reply);
        self.drive(core, Some(make(id)), Here::Pool);
        match answer.recv_timeout(COMMAND) {
            Ok(result) => Ok(result?),
            Err(_) => {
                self.lock().replies.remove(&id);
                Err(CommandError::Late)
            }
        }
    }

    fn mask(&self, names: &[String]) -> u32 {
        let spec = self.spec();
        let at = |name: &String| spec.replicas.iter().position(|r| r.node == *name);
        names.iter().filter_map(at).fold(0, |mask, i| mask | 1 << i)
    }

    fn names(&self, mask: u32) -> Vec<String> {
        let spec = self.spec();
        let chosen = spec.replicas.iter().enumerate().filter(|(i, _)| mask >> i & 1 == 1);
        chosen.map(|(_, r)| r.node.clone()).collect()
    }

    /// Makes this replica primary. `lost` names the peers that are known to be gone.
    pub(crate) fn promote(&self, lost: &[String]) -> Result<(), CommandError> {
        let lost = self.mask(lost);
        self.command(|id| Event::Promote { id, lost })
    }

    /// Makes this replica secondary.
    pub(crate) fn demote(&self) -> Result<(), CommandError> {
        self.command(|id| Event::Demote { id })
    }

    /// Declares that this replica holds the first data of the volume.
    pub(crate) fn begin(&self) -> Result<(), CommandError> {
        self.command(|id| Event::Begin { id })
    }

    /// Declares, by an administrator's decision, that the data of this replica is the data of the
    /// volume.
    pub(crate) fn trust(&self) -> Result<(), CommandError> {
        self.command(|id| Event::Trust { id })
    }

    /// Confirms that the cluster log has recorded the loss of this replica's disk.
    pub(crate) fn recorded(&self) {
        self.drive(self.lock(), Some(Event::Recorded), Here::Pool);
    }

    /// Excludes this replica: the recorded set of in-sync replicas does not contain it.
    pub(crate) fn exclude(&self) {
        self.drive(self.lock(), Some(Event::Exclude), Here::Pool);
    }

    /// Discards the changes that only this replica has.
    pub(crate) fn discard(&self) -> Result<(), CommandError> {
        self.command(|id| Event::Discard { id })
    }

    /// Continues without `peers`: record `epoch` of the cluster log allows it.
    pub(crate) fn drop_peers(&self, peers: &[String], epoch: u64) {
        let peers = self.mask(peers);
        self.drive(self.lock(), Some(Event::Drop { peers, epoch }), Here::Pool);
    }

    /// Detaches the volume cleanly and ends its threads.
    pub(crate) fn down(&self) -> Result<(), CommandError> {
        self.command(|id| Event::Down { id })?;
        let mut core = self.lock();
        core.stopped = true;
        for link in &mut core.links {
            if let Some(out) = link.out.take() {
                out.close();
            }
        }
        drop(core);
        if let Err(error) = self.places.drop_note(&self.name) {
            tracing::warn!(volume = self.name, %error, "cannot remove the state of this run");
        }
        self.stop();
        Ok(())
    }

    fn stop(&self) {
        let core = self.lock();
        self.stopping.store(true, Ordering::Release);
        drop(core);
        self.timer.notify_all();
        for _ in 0..WORKERS {
            self.post(Job::Stop);
        }
        if self.meta.send(MetaJob::Stop).is_err() {
            tracing::debug!("the metadata thread has ended");
        }
        let threads =
            std::mem::take(&mut *self.threads.lock().unwrap_or_else(PoisonError::into_inner));
        let mut core = self.lock();
        while !self.flying().is_empty() && !self.hangs() {
            let (back, _) =
                self.timer.wait_timeout(core, LAST).unwrap_or_else(PoisonError::into_inner);
            core = back;
        }
        drop(core);
        // Hanging requests keep the disk open. No volume can use it until they end.
        let hang = !self.flying().is_empty();
        *self.disk.write().unwrap_or_else(PoisonError::into_inner) = None;
        if hang {
            tracing::warn!(volume = self.name, "the disk has not answered all requests yet");
            return;
        }
        for thread in threads {
            if thread.join().is_err() {
                tracing::error!(volume = self.name, "a thread panicked");
            }
        }
    }

    /// Stops without detaching, like a process that is killed.
    #[cfg(test)]
    fn vanish(&self) {
        let mut core = self.lock();
        core.stopped = true;
        for link in &mut core.links {
            if let Some(out) = link.out.take() {
                out.close();
            }
        }
        drop(core);
        self.stop();
    }

    /// Returns whether the volume has been detached.
    pub(crate) fn is_stopped(&self) -> bool {
        self.stopping.load(Ordering::Acquire)
    }
}

#[cfg(test)]
mod tests;

/// A reference that does not keep the volume alive.
pub(crate) type WeakVolume = Weak<Volume>;
