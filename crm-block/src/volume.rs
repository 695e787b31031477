//! A volume that is up: the state machine, and what it needs to carry out its effects on the disk
//! and the connections to the peers.

use crate::attach::Attachment;
use crate::data::Data;
use crate::front::{Buffer, Completion};
use crate::loops::{self, Handle, Lane};
use crate::refusal::Refused;
use crate::ring::Ring;
use crate::store::{Places, random};
use crm_proto::block::{self as proto, VolumeSpec};
use crm_replica::area::Area;
use crm_replica::{Engine, Features, Found, Refusal, RequestId, Resume, bitmap};
use std::collections::{BTreeMap, HashMap};
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64};
use std::sync::mpsc::SyncSender;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError, RwLock, Weak};
use std::time::{Duration, Instant};

mod commands;
mod direct;
mod drive;
mod hints;
mod jobs;
pub(crate) mod links;
mod metadata;
mod pool;
mod reads;
mod requests;
mod shape;
mod snapshots;
pub(crate) mod status;
mod timer;
mod verify;
mod watch;

/// Sends an event to the watchers of the control socket.
pub(crate) type Bus = Arc<dyn Fn(proto::Event) + Send + Sync>;

/// A reference that does not keep the volume alive.
pub(crate) type WeakVolume = Weak<Volume>;

struct Core {
    engine: Engine<Buffer>,
    links: Vec<links::Link>,
    apps: HashMap<RequestId, Completion>,
    /// Since when some of those have been under way, and none has ended.
    waiting: u64,
    /// When each of those began that is a write with data.
    writing: HashMap<RequestId, Instant>,
    /// The number of those writes that have ended, and the sum of their durations.
    timed: (u64, Duration),
    pieces: requests::Pieces,
    replies: HashMap<RequestId, SyncSender<Result<(), Refusal>>>,
    comparisons: HashMap<RequestId, SyncSender<Option<Found>>>,
    next: u64,
    /// Value of `Volume::read` at the last event, to tell the state machine about new reads.
    read: u64,
    /// When the timer runs by itself.
    wakes: u64,
    /// When the state machine last had an event.
    active: u64,
    /// Where the metadata is on the disk; `None` = it is in files.
    area: Option<Area>,
    noted: Option<Resume>,
    has_note_failed: bool,
    stopped: bool,
}

impl Core {
    /// Returns a new id for a request to the state machine.
    const fn id(&mut self) -> RequestId {
        self.next += 1;
        RequestId(self.next)
    }
}

/// A volume that is up.
pub(crate) struct Volume {
    this: WeakVolume,
    name: String,
    spec: RwLock<Arc<VolumeSpec>>,
    places: Places,
    boot: String,
    /// When the volume was defined on this node, in milliseconds since the epoch.
    created_ms: u64,
    /// It has found its disk in place of its own.
    replaced: bool,
    /// When it was last promoted here, in the same way; 0 = not known.
    promoted_ms: AtomicU64,
    /// `None` when the volume is down.
    data: RwLock<Option<Arc<Data>>>,
    features: Features,
    /// When it went up, in the time of the loops.
    start: u64,
    ring: Option<&'static Ring>,
    core: Mutex<Core>,
    timer: Handle,
    /// Wakes all who wait when the volume stops.
    ended: Condvar,
    metadata: Mutex<metadata::Metadata>,
    pool: pool::Pool<jobs::Job>,
    reads: Mutex<reads::Reads>,
    watch: watch::Watch,
    trouble: Mutex<jobs::Trouble>,
    /// A [`requests::Gate`].
    gate: AtomicU8,
    written: AtomicU64,
    read: AtomicU64,
    sent: AtomicU64,
    received: AtomicU64,
    bus: Bus,
    shown: Mutex<Option<&'static str>>,
    stopping: AtomicBool,
    verifying: Mutex<Option<verify::Run>>,
    /// When each replica was last compared with this one, by node: milliseconds since the epoch.
    verified: Mutex<BTreeMap<String, u64>>,
}

impl std::fmt::Debug for Volume {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Volume({})", self.name)
    }
}

/// Gives the state machine the limits of a definition.
fn set_limits(engine: &mut Engine<Buffer>, spec: &VolumeSpec) {
    engine.set_resync_limit(spec.resync_rate.map(|bytes| bytes / bitmap::BLOCK));
    engine.set_most_lag(spec.max_lag.unwrap_or(crm_replica::MOST_LAG));
    engine.ask_before_resync(spec.asks_before_resync);
}

impl Volume {
    /// Starts the state machine with the stored metadata.
    pub(crate) fn attach(
        spec: VolumeSpec,
        places: &Places,
        attachment: Attachment,
        bus: Bus,
    ) -> Result<Arc<Self>, Refused> {
        let Attachment { data, ledger, config, stored } = attachment;
        let (wanted, spec) = (spec.clone(), VolumeSpec { size_bytes: config.size, ..spec });
        let doubted = Vec::from_iter(stored.logged.iter().copied().filter(|_| !stored.head.clean));
        let mut engine = Engine::start(config, stored, places.resume(&spec.name)?, random()?, 0);
        set_limits(&mut engine, &spec);
        let (volume, pages) = (&spec.name, engine.damaged_pages());
        if pages > 0 {
            tracing::warn!(volume, pages, "damaged bitmap pages: their blocks are copied again");
        }
        data.disk.skip_flushes(spec.skip_flushes);
        data.disk.set_thin(spec.thin);
        let core = Core {
            engine,
            links: spec.replicas.iter().map(|_| links::Link::default()).collect(),
            apps: HashMap::new(),
            waiting: 0,
            writing: HashMap::new(),
            timed: (0, Duration::ZERO),
            pieces: requests::Pieces::default(),
            replies: HashMap::new(),
            comparisons: HashMap::new(),
            next: 0,
            read: 0,
            wakes: 0,
            active: 0,
            area: ledger.area(),
            noted: None,
            has_note_failed: false,
            stopped: false,
        };
        let (zeroes_cheaply, discards) = (data.disk.zeroes_cheaply(), data.disk.discards());
        let (boot, lane) = (crm_host::boot_id()?, Lane::of(&spec.name));
        let timer = lane.handle()?;
        let volume = Arc::new_cyclic(|this| Self {
            this: Weak::clone(this),
            places: places.clone(),
            boot,
            created_ms: places.created_ms(&spec.name),
            promoted_ms: AtomicU64::new(places.promoted_ms(&spec.name)),
            data: RwLock::new(Some(data)),
            features: Features { zeroes_cheaply, discards, ..Features::ALL },
            start: loops::now(),
            ring: Ring::of(lane),
            core: Mutex::new(core),
            timer,
            ended: Condvar::new(),
            metadata: Mutex::new(metadata::Metadata::new(ledger)),
            pool: pool::Pool::default(),
            reads: Mutex::default(),
            watch: watch::Watch::default(),
            trouble: Mutex::default(),
            gate: AtomicU8::new(requests::Gate::NotPrimary as u8),
            written: AtomicU64::new(0),
            read: AtomicU64::new(0),
            sent: AtomicU64::new(0),
            received: AtomicU64::new(0),
            bus,
            shown: Mutex::new(None),
            stopping: AtomicBool::new(false),
            verifying: Mutex::new(None),
            replaced: places.memory(&spec.name).replaced,
            verified: Mutex::new(places.memory(&spec.name).verified),
            name: spec.name.clone(),
            spec: RwLock::new(Arc::new(spec)),
        });
        volume.begin_work(wanted).inspect_err(|_| volume.stop())?;
        volume.confirm_hints(doubted);
        Ok(volume)
    }

    /// Starts the work. If the volume has outgrown its area while it was down, it grows now.
    fn begin_work(self: &Arc<Self>, wanted: VolumeSpec) -> Result<(), Refused> {
        self.timer.start(timer::Timer::new(Arc::clone(self), random()?));
        self.drive(self.lock(), None);
        if wanted != *self.spec() {
            return self.reshape(wanted, 0);
        }
        self.describe();
        Ok(())
    }

    /// Starts work that may wait, on another thread. It keeps the volume alive.
    fn spawn(&self, work: impl FnOnce(&Self) + Send + 'static) -> io::Result<()> {
        let volume = self.this.upgrade().ok_or_else(is_down)?;
        crate::workers::run(move || work(&volume))
    }

    /// Returns when the state machine has been free for a moment.
    pub(crate) fn wait_for_lock(&self) {
        drop(self.lock());
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn spec(&self) -> Arc<VolumeSpec> {
        Arc::clone(&self.spec.read().unwrap_or_else(PoisonError::into_inner))
    }

    fn data(&self) -> io::Result<Arc<Data>> {
        self.data.read().unwrap_or_else(PoisonError::into_inner).clone().ok_or_else(is_down)
    }

    fn lock(&self) -> MutexGuard<'_, Core> {
        self.core.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn now(&self) -> u64 {
        loops::now() - self.start
    }
}

fn is_down() -> io::Error {
    io::Error::other("the volume is down")
}

#[cfg(test)]
mod tests;
