//! A volume with leases on a node that may use it (ADR-0048). Its device does not depend on the
//! role of a replica: requests go to the server that the lease names, here or on another node.

use crate::front::{Buffer, Completion, Front, Io, Target};
use crate::keeper::KeeperHandle;
use crate::loops::Handle;
use crate::peers::Peers;
use crate::peers::line::{Bell, Boot};
use crate::store::{Places, random};
use crate::volume::Bus;
use crm_proto::block::lease::{Pass, Right, Share, Standing, Tenure, Wish};
use crm_proto::block::{self as proto, Event, Usage};
use crm_replica::RequestId;
use crm_replica::bitmap::number;
use crm_replica::client::{Answered, Client, Content, FLUSH_BYTES, Op};
use fnv::FnvHashMap;
use host::{Guest, Host};
use serde::{Deserialize, Serialize};
use std::io;
use std::ops::Range;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

mod device;
mod expectation;
mod host;
mod pump;
mod serving;

/// How long a use waits for another node to stop writing. That node may just have unmounted.
const HANDOVER: Duration = Duration::from_secs(2);
/// How long requests wait for a lease and a server before they fail.
const PATIENCE: Duration = Duration::from_secs(30);
/// The same with several writers. Their server is replaced only after its fencing, which may take
/// a minute, and after an error OCFS2 resets the node that has survived.
const SHARED_PATIENCE: Duration = Duration::from_secs(120);

/// What an attachment needs of its daemon.
#[derive(Clone)]
pub(crate) struct Surroundings {
    pub(crate) places: Places,
    pub(crate) peers: Arc<Peers>,
    pub(crate) keeper: KeeperHandle,
    pub(crate) bus: Bus,
}

/// What the next worker needs. It is stored before it takes effect, and ends with a reboot.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Note {
    spec: proto::Attachment,
    up: bool,
    tenure: Option<Tenure>,
    /// Why all requests of this use fail.
    failed: Option<String>,
    /// A program has announced a guest that migrates here. It holds until that has its right.
    #[serde(default)]
    expects: bool,
    /// When that ends at the latest, as time since the boot.
    #[serde(default)]
    expects_until: Duration,
    /// A server on another node has answered writes in this boot, which may not be flushed. The
    /// next worker cannot repeat them.
    #[serde(default)]
    unflushed: Option<Boot>,
    /// It only waits for its device to be closed. Its name may be that of another volume by now.
    #[serde(default)]
    left_over: bool,
}

impl Note {
    /// Returns the path of the device.
    pub(crate) fn device(&self) -> &str {
        &self.spec.device
    }

    /// Returns how a use that begins now stands to the others.
    const fn share(&self) -> Share {
        match self.spec.share {
            Share::Alone if self.expects => Share::Heir,
            share => share,
        }
    }

    /// Makes the use an heir if a guest has been announced since `before`.
    fn follow_invitation(&mut self, before: Share) {
        let invited = before != Share::Heir && self.share() == Share::Heir;
        self.tenure.iter_mut().filter(|_| invited).for_each(Tenure::invite);
    }
}

/// One use of the device: from a promotion or the first request, until it is demoted or closed.
struct Use {
    client: Client<Buffer>,
    completions: FnvHashMap<RequestId, Completion>,
    standing: Standing,
    began: Instant,
    /// When the last request was made or answered.
    active: Instant,
    /// The smallest range with all requests since the last look for openers.
    touched: Option<Range<u64>>,
    /// Since when requests have waited without an answer or a connection.
    stuck: Option<Instant>,
    route: Option<Route>,
    /// Why the last attempt to reach the server has failed.
    trouble: Option<String>,
    /// Wakes the thread that keeps the connection.
    bell: Arc<Bell>,
    /// [`Note::unflushed`] of the last worker, until that server has flushed.
    inherited: Option<Boot>,
    /// When the last answer found unflushed writes.
    unflushed_at: Option<Instant>,
}

/// A connection to the server.
struct Route {
    /// Answers on an earlier one do not count.
    number: u64,
    pass: Pass,
    way: Way,
    /// That of a server on another node.
    boot: Option<Boot>,
}

/// How requests reach the server.
enum Way {
    /// It is on this node.
    Here(Arc<Guest>),
    /// Over a line, which this wakes.
    Line(Handle),
}

struct State {
    note: Note,
    /// There is one while the note has a tenure.
    current: Option<Use>,
    routes: u64,
    /// The driver of the device, while that exists.
    shown: Option<&'static str>,
    /// Why there is no device although there should be one.
    unshown: Option<String>,
    /// The volume has grown, and the device could not.
    outgrown: bool,
    detached: bool,
    reported: Option<Usage>,
}

pub(crate) struct Attachment {
    this: Weak<Self>,
    name: String,
    around: Surroundings,
    state: Mutex<State>,
    /// Wakes those who wait for a connection, or for the end of all requests.
    changed: Condvar,
    /// Held while the device is made, looked at or removed, which may all wait for requests.
    front: Mutex<Option<Box<dyn Front>>>,
    host: Arc<Host>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Use {
    fn new(inherited: Option<Boot>) -> io::Result<Self> {
        Ok(Self {
            client: Client::new(FLUSH_BYTES),
            completions: FnvHashMap::default(),
            standing: Standing::Waits,
            began: Instant::now(),
            active: Instant::now(),
            touched: None,
            stuck: None,
            route: None,
            trouble: None,
            bell: Arc::new(Bell::new()?),
            inherited,
            unflushed_at: None,
        })
    }

    fn touch(&mut self, op: &Op<Buffer>) {
        // Only a read can be the one that looks for openers.
        let at = if let Op::Read(at) = op { at.clone() } else { 0..u64::MAX };
        let old = self.touched.get_or_insert_with(|| at.clone());
        *old = old.start.min(at.start)..old.end.max(at.end);
        self.active = Instant::now();
    }

    fn disconnect(&mut self) {
        if self.route.is_some() {
            self.wake();
            self.route = None;
            self.client.disconnected();
        }
    }

    /// Has whatever moves the requests look at them, once the state is unlocked.
    fn wake(&self) {
        match &self.route {
            Some(Route { way: Way::Line(handle), .. }) => handle.wake(),
            Some(Route { way: Way::Here(_), .. }) | None => self.bell.ring(),
        }
    }
}

impl State {
    /// Returns another node that keeps this one from writing.
    fn rival(&self) -> Option<&String> {
        let Note { spec, tenure, .. } = &self.note;
        let share = tenure.map_or(spec.share, |tenure| tenure.wish.share);
        let entitled = spec.lease.users.get(&spec.me).is_some_and(|own| own.right != Right::Stale);
        spec.lease.rival(&spec.me).filter(|_| share == Share::Alone && !entitled)
    }

    /// Returns the pass with which requests may be sent now.
    fn pass(&self) -> Option<Pass> {
        let granted = self.current.as_ref()?.standing == Standing::Granted;
        let spec = &self.note.spec;
        spec.lease.pass(&spec.me).filter(|_| granted && self.note.failed.is_none())
    }

    fn wish(&self) -> Option<Wish> {
        let tenure = self.note.tenure.filter(|_| self.note.failed.is_none())?;
        // A node that reads now could not write afterwards.
        let early = self.current.as_ref()?.began.elapsed() < HANDOVER;
        let waits = early && !tenure.wish.write && !tenure.has_begun() && self.rival().is_some();
        (!waits).then_some(tenure.wish)
    }

    /// Checks whether a flush can succeed without a server. Each `sync` on this node sends one, and
    /// must not end the use of an idle mount.
    fn has_nothing_to_flush(&self) -> bool {
        let is_flushed = self.current.as_ref().is_some_and(|own| !own.client.needs_flush());
        self.note.tenure.is_none_or(|tenure| !tenure.wish.write)
            || is_flushed && self.note.failed.is_none()
    }

    /// Gives up the read that looks for openers, if nothing else of a writer waits for a server. It
    /// may have begun before the server was missed, and must not end the use of an idle mount.
    fn drop_probe(&mut self) -> Option<Completion> {
        self.note.tenure.filter(|tenure| tenure.wish.write && self.note.spec.auto_promote)?;
        let is_probe = |at: &Range<u64>| at.end - at.start <= crate::front::probed_bytes();
        let current = self.current.as_mut().filter(|own| {
            own.standing == Standing::Granted
                && own.route.is_none()
                && own.touched.as_ref().is_some_and(is_probe)
        })?;
        let id = current.client.withdraw_only_read()?;
        current.stuck = None;
        current.completions.remove(&id)
    }

    /// Returns what [`Note::unflushed`] has to be now.
    fn holder_of_unflushed(&self) -> Option<Boot> {
        let Some(current) = self.current.as_ref().filter(|own| own.inherited.is_none()) else {
            return self.note.unflushed;
        };
        match &current.route {
            _ if !current.client.keeps_writes() => None,
            Some(route) if current.client.is_repaired() => route.boot,
            Some(_) | None => self.note.unflushed,
        }
    }

    fn why_unserved(&self) -> String {
        let granted = self.current.as_ref().filter(|own| own.standing == Standing::Granted);
        match (granted, &self.note.spec.lease.server) {
            (None, _) => "the cluster gives no lease: does this node have a quorum?".to_owned(),
            (Some(_), None) => "no replica that is up to date can serve it".to_owned(),
            (Some(own), Some(server)) => {
                let why = own.trouble.as_deref().unwrap_or("it reaches too few replicas");
                format!("{} does not serve it: {why}", server.node)
            }
        }
    }

    /// Follows the lease and the clock. Returns why the use has to fail.
    fn review(&mut self) -> Option<String> {
        let (rival, Note { spec, tenure, .. }) = (self.rival().cloned(), &mut self.note);
        let (tenure, current) = tenure.as_mut().zip(self.current.as_mut())?;
        current.standing = tenure.follow(&spec.lease, &spec.me);
        let shut_out =
            tenure.wish.write && !tenure.wish.forced && current.began.elapsed() > HANDOVER;
        let patience = if spec.share == Share::Many { SHARED_PATIENCE } else { PATIENCE };
        let late = current.stuck.is_some_and(|since| since.elapsed() > patience)
            && current.route.is_none();
        let why = match (current.standing, rival) {
            (Standing::Revoked, _) => "this node has lost its lease".to_owned(),
            (Standing::Outdated, Some(node)) => format!("{node} writes to it"),
            (Standing::Waits, Some(node)) if shut_out => format!("{node} writes to it"),
            (Standing::Outdated, None) => "another node has written since it was opened".to_owned(),
            _ if late => self.why_unserved(),
            (Standing::Waits | Standing::Granted, _) => return None,
        };
        Some(why)
    }
}

impl Attachment {
    /// Starts with the first definition.
    pub(crate) fn new(spec: proto::Attachment, around: Surroundings) -> io::Result<Arc<Self>> {
        let (up, tenure, failed, expects, expects_until, unflushed) = Default::default();
        let note =
            Note { spec, up, tenure, failed, expects, expects_until, unflushed, left_over: false };
        Self::resume(note, around)
    }

    /// Goes on where the last worker was.
    pub(crate) fn resume(note: Note, around: Surroundings) -> io::Result<Arc<Self>> {
        let name = note.spec.volume.clone();
        around.places.keep_attachment(&name, &note)?;
        let host = Arc::new(Host::new(&note.spec, Arc::clone(&around.peers)));
        let (current, shown, unshown, outgrown, detached, reported) = Default::default();
        let state =
            State { note, current, routes: 0, shown, unshown, outgrown, detached, reported };
        let (state, changed, front) = (Mutex::new(state), Condvar::new(), Mutex::default());
        let own = Arc::new_cyclic(|this| Self {
            this: Weak::clone(this),
            name,
            around,
            state,
            changed,
            front,
            host,
        });
        let mut state = own.lock();
        if let Some(tenure) = state.note.tenure {
            own.begin(&mut state, tenure)?;
        }
        own.settle(state);
        Ok(own)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn spec(&self) -> proto::Attachment {
        self.lock().note.spec.clone()
    }

    /// Takes a newer definition. An older lease than the known one is left aside.
    pub(crate) fn update(&self, mut spec: proto::Attachment) -> io::Result<()> {
        let mut state = self.lock();
        if spec.lease.epoch < state.note.spec.lease.epoch {
            spec.lease = state.note.spec.lease.clone();
        }
        let mut note = Note { spec, left_over: false, ..state.note.clone() };
        note.follow_invitation(state.note.share());
        if let Some(tenure) = &mut note.tenure {
            tenure.follow(&note.spec.lease, &note.spec.me);
        }
        note.expects &= !note.spec.lease.grants(&note.spec.me, Right::Write);
        self.around.places.keep_attachment(&self.name, &note)?;
        self.host.follow(&note.spec);
        if std::mem::replace(&mut state.note, note).left_over {
            // crmd has forgotten the last report, and with it the epoch that a lease has to reach.
            state.reported = None;
        }
        state.current.iter().for_each(Use::wake);
        self.settle(state);
        Ok(())
    }

    /// Notes whether a resource has started the volume.
    pub(crate) fn set_up(&self, up: bool) -> io::Result<()> {
        let mut state = self.lock();
        state.note.up = up;
        self.around.places.keep_attachment(&self.name, &state.note)
    }

    /// Stops the replica here with `stop`, after the last requests of its users.
    pub(crate) fn while_leaving<T>(&self, stop: impl FnOnce() -> T) -> T {
        self.host.set_closed(true);
        self.settle(self.lock());
        let outcome = stop();
        self.host.set_closed(false);
        self.settle(self.lock());
        outcome
    }

    pub(crate) fn usage(&self) -> Usage {
        self.usage_in(&self.lock())
    }

    fn usage_in(&self, state: &State) -> Usage {
        let Note { spec, up, failed, expects, .. } = &state.note;
        Usage {
            volume: self.name.clone(),
            day0: spec.day0,
            auto_promote: Some(spec.auto_promote),
            epoch: spec.lease.epoch,
            up: *up,
            client: !spec.replicas.contains_key(&spec.me),
            leaving: self.host.is_closed(),
            wish: state.wish(),
            device: state.shown.map(|_| spec.device.clone()),
            front: state.shown.map(str::to_owned),
            problem: failed.as_ref().or(state.unshown.as_ref()).cloned(),
            rival: state.rival().cloned(),
            unused: spec.lease.users.is_empty(),
            guests: self.host.guests(),
            expects: *expects,
        }
    }

    /// Draws the consequences of a change, and reports it.
    fn settle(&self, mut state: MutexGuard<'_, State>) {
        let mut probe = None;
        if let Some(why) = state.review().filter(|_| state.note.failed.is_none()) {
            match state.drop_probe() {
                Some(done) => probe = Some((done, why)),
                None => self.fail(&mut state, why),
            }
        }
        let (pass, failed, mut ended) = (state.pass(), state.note.failed.clone(), Vec::new());
        if let Some(current) = &mut state.current {
            if current.route.as_ref().is_some_and(|route| Some(route.pass) != pass) {
                current.disconnect();
            }
            if failed.is_some() {
                current.client = Client::new(FLUSH_BYTES);
                ended.extend(current.completions.drain().map(|(_, done)| done));
            } else if current.route.is_none() && !current.completions.is_empty() {
                current.stuck.get_or_insert_with(Instant::now);
            }
        }
        self.note_unflushed(&mut state);
        let usage = self.usage_in(&state);
        if !state.detached && state.reported.as_ref() != Some(&usage) {
            state.reported = Some(usage.clone());
            (self.around.bus)(Event::Used(Box::new(usage)));
        }
        drop(state);
        self.changed.notify_all();
        if let Some((done, why)) = probe {
            done(Err(io::Error::other(why)));
        }
        for done in ended {
            done(Err(io::Error::other(failed.clone().unwrap_or_default())));
        }
    }

    fn fail(&self, state: &mut State, why: String) {
        // The source of a migration loses its lease, and has nothing left to write.
        if state.current.as_ref().is_some_and(|current| current.client.is_settled()) {
            tracing::info!(volume = self.name, why, "the device serves no more requests");
        } else {
            tracing::error!(
                volume = self.name,
                why,
                "all requests fail until the device is closed"
            );
        }
        state.note.failed = Some(why);
        self.store(state);
    }

    /// Stores the note, and returns whether that has worked. If the end of a use is not stored, the
    /// next worker finds that it has lost its lease.
    fn store(&self, state: &State) -> bool {
        let stored = self.around.places.keep_attachment(&self.name, &state.note);
        if let Err(error) = &stored {
            tracing::warn!(volume = self.name, %error, "cannot store the state of this run");
        }
        stored.is_ok()
    }

    /// Stores which server has the writes that are not flushed. If that fails, the note keeps what
    /// the next worker would find.
    fn note_unflushed(&self, state: &mut State) {
        let before = state.note.unflushed;
        state.note.unflushed = state.holder_of_unflushed();
        if state.note.unflushed != before && !self.store(state) {
            state.note.unflushed = before;
        }
    }

    /// Begins a use, with its threads.
    fn begin(&self, state: &mut State, tenure: Tenure) -> io::Result<()> {
        let current = Use::new(state.note.unflushed)?;
        let id = tenure.wish.id;
        let own = self.this.upgrade().ok_or_else(|| io::Error::other("the volume is detached"))?;
        if state.note.spec.auto_promote {
            let own = Arc::clone(&own);
            crate::workers::run(move || own.mind(id))?;
        }
        let bell = Arc::clone(&current.bell);
        crate::workers::run(move || own.pump(id, &bell))?;
        (state.current, state.note.tenure) = (Some(current), Some(tenure));
        Ok(())
    }

    /// Ends the use. No request may be open.
    fn end(&self, mut state: MutexGuard<'_, State>) {
        state.current.take().iter().for_each(Use::wake);
        (state.note.tenure, state.note.failed, state.note.unflushed) = (None, None, None);
        self.store(&state);
        self.settle(state);
    }

    /// Returns the state while the use with this id lasts.
    fn during(&self, id: u64) -> Option<MutexGuard<'_, State>> {
        Some(self.lock()).filter(|state| state.note.tenure.is_some_and(|t| t.wish.id == id))
    }

    /// Takes the answer to a request that was sent on a route. `None`: the server cannot serve.
    fn answered(&self, route: u64, id: RequestId, answer: Option<io::Result<Option<Buffer>>>) {
        let mut state = self.lock();
        let on_route =
            |current: &&mut Use| current.route.as_ref().is_some_and(|r| r.number == route);
        let Some(current) = state.current.as_mut().filter(on_route) else { return };
        let Some(mut result) = answer else { return current.disconnect() };
        (current.active, current.stuck) = (Instant::now(), None);
        if current.client.keeps_writes() {
            current.unflushed_at = Some(current.active);
        }
        let (outcome, done) =
            (current.client.answered(id, result.is_ok()), current.completions.remove(&id));
        if current.client.has_more() {
            current.wake();
        }
        if outcome == Answered::Broken {
            self.fail(&mut state, "answered writes could not be made durable".to_owned());
            return self.settle(state);
        }
        let has_inherited = current.inherited.take_if(|_| current.client.has_flushed()).is_some();
        // A flush leaves the note until writes pause, or a database would store it all the time.
        if has_inherited || current.client.keeps_writes() {
            self.note_unflushed(&mut state);
            let is_noted =
                state.holder_of_unflushed().is_none_or(|b| state.note.unflushed == Some(b));
            if !is_noted && matches!(result, Ok(None)) {
                // The next worker would not notice the loss of these writes.
                result = Err(io::Error::other("unflushed writes cannot be noted in /run"));
            }
        }
        drop(state);
        done.into_iter().zip([result]).for_each(|(done, result)| done(result));
    }

    /// Queues a request. Returns whether it has changed what this node wants.
    fn admit(&self, state: &mut State, op: &Op<Buffer>) -> io::Result<bool> {
        let write = matches!(op, Op::Change { .. });
        if let Some(why) = &state.note.failed {
            return Err(io::Error::other(why.clone()));
        }
        match &mut state.note.tenure {
            Some(tenure) => Ok(write && !std::mem::replace(&mut tenure.wish.write, true)),
            None if state.note.left_over => Err(io::Error::other("the device is left over")),
            None if state.note.spec.auto_promote && !state.detached => {
                let wish = Wish { id: random()?, write, forced: false, share: state.note.share() };
                self.begin(state, Tenure::new(wish)).map(|()| true)
            }
            None => Err(io::Error::other("the volume is not promoted here")),
        }
    }
}

impl Target for Attachment {
    fn submit(&self, io: Io, done: Completion) {
        let range = |offset: u64, len: u64| offset..offset.saturating_add(len);
        let mut op = match io {
            Io::Read { offset, len } => Op::Read(range(offset, len.into())),
            Io::Write { offset, data, fua } => {
                let at = range(offset, number(data.len()));
                Op::Change { at, to: Content::Data(data, offset), fua }
            }
            Io::Flush => Op::Flush,
            Io::Discard { offset, len, fua } => {
                Op::Change { at: range(offset, len), to: Content::Discard, fua }
            }
            Io::Zero { offset, len, fua } => {
                Op::Change { at: range(offset, len), to: Content::Zero, fua }
            }
        };
        let mut state = self.lock();
        if let (Op::Change { fua, .. }, Share::Many) = (&mut op, state.note.spec.share) {
            // A write that is kept and sent again could replace a later one of another node.
            *fua = true;
        }
        let admitted = match &op {
            Op::Flush if state.has_nothing_to_flush() => Ok(None),
            Op::Read(at) | Op::Change { at, .. } if at.end > state.note.spec.size_bytes => {
                Err(io::Error::other(crm_replica::Failure::Range))
            }
            _ => self.admit(&mut state, &op).map(Some),
        };
        let (Ok(Some(wishes)), Some(current)) = (&admitted, &mut state.current) else {
            drop(state);
            return done(admitted.map(|_| None));
        };
        current.touch(&op);
        current.completions.insert(current.client.submit(op), done);
        if *wishes {
            self.settle(state);
        } else {
            self.send(state);
        }
    }

    fn size_bytes(&self) -> u64 {
        self.lock().note.spec.size_bytes
    }

    fn answers_reads(&self) -> bool {
        let state = self.lock();
        state.note.failed.is_some() || state.current.as_ref().is_some_and(|own| own.route.is_some())
    }

    fn punches_holes(&self) -> bool {
        // The server may change, and with it the answer.
        false
    }
}
