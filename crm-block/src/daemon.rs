//! The daemon: keeps the volumes of this node by name, and carries out the requests of the control
//! socket.

use crate::attach;
use crate::attachment::{Attachment, Note};
use crate::disk::Disk;
use crate::front::{self, Front, FrontSpec};
use crate::keeper::KeeperHandle;
use crate::peers::Peers;
use crate::permit;
use crate::refusal::Refused;
use crate::store::{self, Places};
use crate::volume::status::down as down_status;
use crate::volume::{Bus, Volume};
use crm_proto::block::{DiskReport, Event, Members, VolumeSpec, VolumeStatus};
use std::collections::BTreeMap;
use std::io;
use std::num::NonZeroU64;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

mod leased;
mod revive;
mod rouse;

/// Number of volumes that are attached at once when the daemon starts.
const STARTERS: usize = 16;
/// How long the disk of a worker that has died may stay in use.
const LAST_REQUESTS: Duration = Duration::from_secs(30);

/// All volumes of this node.
pub(crate) struct Daemon {
    places: Places,
    peers: Arc<Peers>,
    keeper: KeeperHandle,
    volumes: Mutex<BTreeMap<String, Arc<Entry>>>,
    /// Held while a volume that is not in `volumes` is defined.
    defining: Mutex<()>,
    watchers: Arc<Mutex<Vec<Sender<Event>>>>,
    attachments: Mutex<BTreeMap<String, Arc<Attachment>>>,
    /// Held while one of those is added, changed or removed.
    attaching: Mutex<()>,
    /// [`store::Definitions::unreadable`] at the start. Such a volume is not taken for a new one.
    unreadable: BTreeMap<String, String>,
}

/// A volume. Commands that change it lock `serial` first. Queries do not wait for them.
struct Entry {
    serial: Mutex<()>,
    spec: Mutex<VolumeSpec>,
    live: Mutex<Option<Arc<Volume>>>,
    /// Held from before the first report of a replica that starts until it is in `live`.
    starting: Mutex<()>,
    front: Mutex<Option<Box<dyn Front>>>,
    /// Why the volume is down although it should be up.
    problem: Mutex<Option<String>>,
    revival: Mutex<revive::Attempts>,
    /// Its removal has begun. Its name may be that of another volume by now, as after a rollback.
    /// Or it is from another cluster, and must not start.
    is_deleted: AtomicBool,
    /// It has refused a definition with a new peer.
    lacks_a_peer: AtomicBool,
}

impl Entry {
    /// Promotes the replica, unless it would write without a peer that it does not know. The
    /// in-sync record may name that one.
    fn promote(&self, volume: &Volume, lost: &[String]) -> Result<(), Refused> {
        if self.lacks_a_peer.load(Ordering::Relaxed) && !volume.status().primary {
            let why = "this node could not take the definition with the newest replica yet";
            return Err(Refused::new("old-definition", why));
        }
        Ok(volume.promote(lost)?)
    }
}

/// A volume that could not be taken down.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Left {
    pub(crate) volume: String,
    pub(crate) why: String,
    /// Its device is in use, for example mounted.
    pub(crate) in_use: bool,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns `old` with those settings of `new` that need no change of the data or its layout.
fn tuned(old: &VolumeSpec, new: &VolumeSpec) -> VolumeSpec {
    let VolumeSpec { verify_every_s, resync_rate, metadata_in_files, skip_flushes, .. } = *new;
    VolumeSpec {
        verify_every_s,
        resync_rate,
        metadata_in_files,
        skip_flushes,
        max_lag: new.max_lag,
        thin: new.thin,
        owner: new.owner,
        membership: new.membership,
        added: new.added.clone(),
        owes_proof: new.owes_proof,
        asks_before_resync: new.asks_before_resync,
        ..old.clone()
    }
}

impl Daemon {
    /// Loads the definitions and attaches the volumes that were up before.
    pub(crate) fn start(keeper: KeeperHandle) -> io::Result<Arc<Self>> {
        let places = Places::from_environment();
        places.prepare()?;
        let store::Definitions { read: defined, unreadable } = places.definitions()?;
        for (volume, why) in &unreadable {
            tracing::error!(volume, why, "cannot read the definition, so the volume stays down");
        }
        let notes = places.attachments::<Note>()?;
        let devices = defined.iter().map(|(spec, _)| spec.device.as_str());
        let devices = Vec::from_iter(devices.chain(notes.iter().map(Note::device)).map(Into::into));
        if let Err(error) = front::clean_stale(places.run_dir(), &devices, &keeper) {
            tracing::warn!(
                why = Refused::from(error).why,
                "cannot remove devices of an earlier run"
            );
        }
        let daemon = Arc::new(Self {
            peers: Peers::new(places.clone())?,
            places,
            keeper,
            volumes: Mutex::default(),
            defining: Mutex::default(),
            watchers: Arc::default(),
            attachments: Mutex::default(),
            attaching: Mutex::default(),
            unreadable,
        });
        daemon.load_attachments(notes)?;
        let entries = defined.into_iter().map(|(spec, up)| (daemon.remember(spec), up));
        daemon.bring_all_up(entries.filter_map(|(entry, up)| up.then_some(entry)).collect());
        daemon.show_attachments();
        daemon.drop_orphans();
        let watcher = Arc::clone(&daemon);
        std::thread::Builder::new().name("revive".into()).spawn(move || watcher.revive())?;
        Ok(daemon)
    }

    /// Attaches volumes in parallel, because the applications of a worker that was replaced wait.
    fn bring_all_up(&self, entries: Vec<Arc<Entry>>) {
        let (threads, entries) = (entries.len().min(STARTERS), Mutex::new(entries));
        let next = || lock(&entries).pop();
        std::thread::scope(|scope| {
            for _ in 0..threads {
                scope.spawn(|| {
                    while let Some(entry) = next() {
                        self.wait_for_disk(&entry);
                        if let Err(Refused { code, why }) = self.bring_up(&entry) {
                            let volume = lock(&entry.spec).name.clone();
                            tracing::error!(volume, code, why, "cannot start the volume");
                        }
                    }
                });
            }
        });
    }

    /// Waits until the last requests of a worker that has died have ended. Until then the kernel
    /// keeps its disk open, and so no old write can land after a new one.
    fn wait_for_disk(&self, entry: &Entry) {
        let spec = lock(&entry.spec).clone();
        if matches!(self.places.resume(&spec.name), Ok(Some(_)))
            && let Err(error) = Disk::open_within(Path::new(store::own_disk(&spec)), LAST_REQUESTS)
        {
            tracing::warn!(volume = spec.name, %error, "cannot open the disk of the last worker");
        }
    }

    fn remember(&self, spec: VolumeSpec) -> Arc<Entry> {
        let entry = Arc::new(Entry {
            serial: Mutex::new(()),
            spec: Mutex::new(spec.clone()),
            live: Mutex::new(None),
            starting: Mutex::new(()),
            front: Mutex::new(None),
            problem: Mutex::new(None),
            revival: Mutex::default(),
            is_deleted: AtomicBool::new(false),
            lacks_a_peer: AtomicBool::new(false),
        });
        lock(&self.volumes).insert(spec.name, Arc::clone(&entry));
        entry
    }

    /// Removes devices that the keeper holds for volumes that are not primary any more.
    fn drop_orphans(&self) {
        for deposit in self.keeper.inherited() {
            let Some(spec) = front::deposited_spec(&deposit) else { continue };
            let entry = lock(&self.volumes).get(&spec.name).cloned();
            let used = entry.is_some_and(|e| lock(&e.front).is_some())
                || self.any_attachment(&spec.name).is_some_and(|own| own.is_shown());
            if !used && let Err(error) = front::abandon(&deposit, &self.keeper) {
                let why = Refused::from(error).why;
                tracing::warn!(
                    label = deposit.label,
                    why,
                    "cannot remove the device of a volume that is not primary"
                );
            }
        }
    }

    fn entry(&self, name: &str) -> Result<Arc<Entry>, Refused> {
        let known = lock(&self.volumes).get(name).cloned();
        known.ok_or_else(|| {
            Refused::new("unknown-volume", format!("volume `{name}` is not defined here"))
        })
    }

    fn live(&self, name: &str) -> Result<(Arc<Entry>, Arc<Volume>), Refused> {
        let entry = self.entry(name)?;
        // The request may be the answer to the first report, and is not sent again.
        drop(lock(&entry.starting));
        let live = lock(&entry.live).clone();
        let live =
            live.ok_or_else(|| Refused::new("invalid", format!("volume `{name}` is down")))?;
        Ok((entry, live))
    }

    /// Returns a volume that is up.
    pub(crate) fn volume(&self, name: &str) -> Result<Arc<Volume>, Refused> {
        self.live(name).map(|(_, volume)| volume)
    }

    fn bus(&self) -> Bus {
        let watchers = Arc::clone(&self.watchers);
        Arc::new(move |event| lock(&watchers).retain(|w| w.send(event.clone()).is_ok()))
    }

    /// Keeps the reason why a replica cannot start for its status, and tells the watchers.
    fn note_problem(&self, entry: &Entry, spec: &VolumeSpec, problem: Option<String>) {
        lock(&entry.problem).clone_from(&problem);
        if problem.is_some() {
            self.bus()(Event::Changed(Box::new(down_status(spec, problem))));
        }
    }

    fn bring_up(&self, entry: &Entry) -> Result<(), Refused> {
        let spec = lock(&entry.spec).clone();
        if entry.is_deleted.load(Ordering::Relaxed) {
            let why = format!("this node has yet to remove an earlier volume `{}`", spec.name);
            return Err(Refused::new("unknown-volume", why));
        }
        let attached = attach::open(&self.places, &spec).and_then(|attachment| {
            let _starting = lock(&entry.starting);
            let volume = Volume::attach(spec.clone(), &self.places, attachment, self.bus())?;
            *lock(&entry.live) = Some(Arc::clone(&volume));
            Ok(volume)
        });
        self.note_problem(entry, &spec, attached.as_ref().err().map(|no| no.why.clone()));
        let volume = attached?;
        if self.places.memory(&spec.name).renewed != 0 {
            volume.wait_for_metadata()?;
            self.places.remember(&spec.name, |memory| memory.renewed = 0)?;
        }
        if volume.status().primary && self.attachment(&spec.name).is_none() {
            self.show_again(entry, &volume)?;
        }
        self.peers.join(&volume)?;
        Ok(())
    }

    fn show(&self, entry: &Entry, volume: &Arc<Volume>) -> Result<(), Refused> {
        let spec = front_spec(&volume.spec());
        let shown = front::open(spec, Arc::clone(volume) as _, &self.keeper)?;
        volume.set_shown(Some(shown.kind()));
        *lock(&entry.front) = Some(shown);
        Ok(())
    }

    /// Restores the device of a volume whose previous worker died while the volume was primary.
    fn show_again(&self, entry: &Entry, volume: &Arc<Volume>) -> Result<(), Refused> {
        let kept =
            front::take_over(&front_spec(&volume.spec()), Arc::clone(volume) as _, &self.keeper);
        let Some(shown) = kept? else {
            // The keeper has died too, and the device with it, so whatever is mounted on it is
            // dead. Becomes secondary: the monitor then reports a failed primary, and the cluster
            // stops what used the device and promotes the volume again. A new device would hide the
            // failure.
            tracing::warn!(
                volume = volume.name(),
                "the device was lost with the last keeper: the volume is secondary now"
            );
            return Ok(volume.demote()?);
        };
        volume.set_shown(Some(shown.kind()));
        *lock(&entry.front) = Some(shown);
        tracing::info!(volume = volume.name(), "device taken over from the last worker");
        Ok(())
    }

    /// Stores the checksums that are only in memory, as hints.
    pub(crate) fn store_hints(&self) {
        let entries: Vec<_> = lock(&self.volumes).values().cloned().collect();
        for volume in entries.iter().filter_map(|entry| lock(&entry.live).clone()) {
            if let Err(error) = volume.store_hints() {
                tracing::warn!(volume = volume.name(), %error, "checksums cannot be stored");
            }
        }
    }

    /// Leaves the devices as a worker of any build expects them.
    pub(crate) fn let_devices_go(&self) {
        let entries: Vec<_> = lock(&self.volumes).values().cloned().collect();
        for entry in entries {
            lock(&entry.front).iter().for_each(|front| front.let_go());
        }
        self.all_attachments().iter().for_each(|own| own.let_go());
    }

    /// Returns when each volume and each event loop has shown that it is not stuck.
    pub(crate) fn wait_for_all(&self) {
        let entries: Vec<_> = lock(&self.volumes).values().cloned().collect();
        entries
            .iter()
            .filter_map(|entry| lock(&entry.live).clone())
            .for_each(|v| v.wait_for_lock());
        crate::loops::wait_for_a_turn();
    }

    /// Holds the writes of all volumes and empties their activity logs. The worker must end next.
    pub(crate) fn quiesce(&self) {
        let entries: Vec<_> = lock(&self.volumes).values().cloned().collect();
        for volume in entries.iter().filter_map(|entry| lock(&entry.live).clone()) {
            if let Err(error) = volume.quiesce() {
                tracing::warn!(volume = volume.name(), %error, "the hot extents are copied again");
            }
        }
    }

    // ---- requests

    pub(crate) fn set_members(&self, members: Members) -> Result<(), Refused> {
        Ok(self.peers.set_members(members)?)
    }

    pub(crate) fn set_unheard(&self, nodes: Vec<String>) {
        self.peers.set_unheard(nodes);
    }

    pub(crate) fn define(&self, spec: &VolumeSpec) -> Result<(), Refused> {
        store::config(spec).map_err(|why| Refused::new("invalid", why))?;
        if let Some(why) = self.unreadable.get(&spec.name) {
            let why = format!("{why}. Restore or remove that file, and reload crm-blockd");
            return Err(Refused::new("io", why));
        }
        let force = permit::holds(&self.places, spec)?;
        let told = &VolumeSpec { force, force_if_refused: false, ..spec.clone() };
        let resets = spec.force;
        let spec = &VolumeSpec {
            create: true,
            force: false,
            force_if_refused: false,
            must_be_blank: false,
            must_be_untouched: false,
            force_number: None,
            cloned_from: None,
            ..spec.clone()
        };
        self.make_way(told)?;
        let defining = lock(&self.defining);
        let known = lock(&self.volumes).get(&spec.name).cloned();
        let Some(entry) = known else { return self.define_new(told, spec) };
        drop(defining);
        let _serial = lock(&entry.serial);
        self.stop_left_over(&entry, spec, told.force)?;
        let live = lock(&entry.live).clone();
        let has_new_peers = store::renewed(&lock(&entry.spec).replicas, &spec.replicas) != 0;
        entry.lacks_a_peer.store(has_new_peers, Ordering::Relaxed);
        let has_new_owner = lock(&entry.spec).owner != spec.owner;
        // A change is applied only once. A new peer is left behind without asking the in-sync
        // record, which may name it by the second time.
        self.places.save_after(spec, || {
            self.redefine(&entry, spec, told.force)?;
            if live.is_none() && told.force {
                if resets || attach::is_refused(&self.places, spec)? {
                    // An administrator has decided to use this disk, whatever it holds.
                    attach::prepare(&self.places, told, true)?;
                }
                permit::end(&self.places, told)?;
            }
            let old = lock(&entry.spec).clone();
            if store::own_disk(&old) != store::own_disk(spec) {
                crate::replaced::note(&self.places, Some(&old), Some(spec))?;
            }
            *lock(&entry.spec) = spec.clone();
            Ok::<_, Refused>(())
        })?;
        entry.is_deleted.store(false, Ordering::Relaxed);
        entry.lacks_a_peer.store(false, Ordering::Relaxed);
        match live {
            Some(volume) => {
                // The log may have passed over its reports under the former owner.
                if has_new_owner {
                    volume.report();
                }
                Ok(self.peers.join(&volume)?)
            }
            None if self.places.is_up(&spec.name) => self.bring_up(&entry),
            None => Ok(()),
        }
    }

    /// Stops a replica that is from a time when this node was in another cluster. The caller holds
    /// `serial` until `new` is stored, so that nothing starts it by the old definition again.
    fn stop_left_over(&self, entry: &Entry, new: &VolumeSpec, force: bool) -> Result<(), Refused> {
        let old = lock(&entry.spec).clone();
        if !crate::added::is_left_over(&old, new) {
            return Ok(());
        }
        self.keep_down(&new.name, entry)?;
        let [before, now] = [&old, new].map(store::own_disk);
        let is_same_disk = before == now || crm_host::are_aliases(before, now);
        // Metadata in files names no owner. Only the old definition does, so that has to stay.
        if !force && is_same_disk && self.places.meta(&new.name).exists() {
            let refused = crate::added::foreign(new);
            entry.is_deleted.store(true, Ordering::Relaxed);
            self.note_problem(entry, &old, Some(refused.why.clone()));
            return Err(refused);
        }
        Ok(())
    }

    /// Removes an earlier volume of the same name; its disk keeps the data. After a rollback, the
    /// new one has another disk in a pool. After a deletion that this node has missed, it has a
    /// higher first checkpoint. If the earlier one never started, only the first generation
    /// differs. Its disk may have been accepted as the source, and has to be judged again.
    fn make_way(&self, new: &VolumeSpec) -> Result<(), Refused> {
        let Ok(entry) = self.entry(&new.name) else { return Ok(()) };
        let old = lock(&entry.spec).clone();
        if crate::added::starts_over(&old, new) {
            self.down(&new.name)?;
            return self.forget(&new.name, |old| Ok(self.leave(old)?));
        }
        if crate::added::is_left_over(&old, new) {
            // Only its disk shows whether it has data. One that runs may have lost that disk.
            self.down(&new.name)?;
        }
        let is_earlier = match old.day0 == new.day0 {
            true if old.first_checkpoint < new.first_checkpoint => true,
            true => old.first_generation != new.first_generation && self.is_unused(&entry, new)?,
            false => new.thin && store::own_disk(&old) != store::own_disk(new),
        };
        if !is_earlier {
            return Ok(());
        }
        self.down(&new.name)?;
        self.undefine(&new.name, None, new.membership)
    }

    /// Returns whether the replica that `new` follows has never had data. While its disk cannot be
    /// read, that is not known, and neither of them starts on it.
    fn is_unused(&self, entry: &Entry, new: &VolumeSpec) -> Result<bool, Refused> {
        let _serial = lock(&entry.serial);
        let live = lock(&entry.live).clone();
        if let Some(volume) = live {
            return Ok(volume.status().empty);
        }
        entry.is_deleted.store(true, Ordering::Relaxed);
        let old = lock(&entry.spec).clone();
        match attach::has_generation(&self.places, &old) {
            // The new one does not touch that disk, and `release` leaves it as it is.
            Err(_) if store::own_disk(&old) != store::own_disk(new) => Ok(true),
            found => Ok(!found?),
        }
    }

    /// Defines a volume that this node does not know. Leaves no files behind if it is refused.
    fn define_new(&self, told: &VolumeSpec, spec: &VolumeSpec) -> Result<(), Refused> {
        if self.places.meta(&spec.name).exists() {
            attach::check(&self.places, spec)?;
            self.places.save(spec)?;
        } else {
            let prepared = attach::prepare(&self.places, told, false);
            let saved = || {
                crate::replaced::note(&self.places, None, Some(spec))?;
                permit::end(&self.places, told)?;
                self.places.save(spec)
            };
            if let Err(no) = prepared.and_then(|()| Ok(saved()?)) {
                self.places.forget(&spec.name)?;
                return Err(no);
            }
        }
        self.remember(spec.clone());
        Ok(())
    }

    /// Applies a changed definition, also while the volume is up.
    fn redefine(&self, entry: &Entry, new: &VolumeSpec, force: bool) -> Result<(), Refused> {
        let old = lock(&entry.spec).clone();
        if old == *new {
            return Ok(());
        }
        let refused =
            |why: &str| Err(Refused::new("invalid", format!("volume `{}`: {why}", new.name)));
        if old.day0 != new.day0 || old.me != new.me {
            return refused(
                "this node still has an earlier volume of this name; \
                 if that one is deleted, remove this replica and add it again",
            );
        }
        if new.size_bytes < old.size_bytes || new.replicas.len() < old.replicas.len() {
            return refused("it cannot shrink");
        }
        let own = |spec: &VolumeSpec| spec.replicas.iter().position(|r| r.node == spec.me);
        if own(&old) != own(new) {
            return refused("the number of the replica on this node has changed");
        }
        let renewed = store::renewed(&old.replicas, &new.replicas);
        let live = lock(&entry.live).clone();
        if tuned(&old, new) == *new {
            if let Some(volume) = live {
                volume.set_spec(new.clone());
                volume.describe();
            }
            return Ok(());
        }
        let disk = |spec: &VolumeSpec| own(spec).map(|i| spec.replicas[i].disk.clone());
        // Only a primary has a device.
        let renamed = old.device != new.device && lock(&entry.front).is_some();
        if live.is_some() && (disk(&old) != disk(new) || renamed) {
            return Err(Refused::new(
                "busy",
                "the volume is up: its disk or device changes when it is stopped and started here",
            ));
        }
        match live {
            Some(volume) => {
                volume.reshape(new.clone(), renewed)?;
                if new.size_bytes > old.size_bytes
                    && let Some(front) = lock(&entry.front).as_ref()
                    && let Err(error) = front.grow(new.size_bytes)
                {
                    let why = Refused::from(error).why;
                    tracing::warn!(
                        volume = new.name,
                        why,
                        "the device keeps its old size until the volume is started again"
                    );
                }
            }
            None => {
                if !force {
                    attach::check(&self.places, new)?;
                }
                self.places.remember(&new.name, |memory| memory.renewed |= renewed)?;
            }
        }
        Ok(())
    }

    pub(crate) fn undefine(
        &self,
        name: &str,
        checkpoint: Option<u64>,
        membership: Option<NonZeroU64>,
    ) -> Result<(), Refused> {
        self.forget(name, |spec| {
            let is_from_before =
                membership.zip(spec.membership).is_some_and(|(now, then)| now != then);
            // A pool guards its disks itself.
            if is_from_before && !spec.thin {
                Ok(self.leave(spec)?)
            } else {
                self.release(spec, checkpoint)
            }
        })
    }

    /// Forgets a volume that is down, once `give_up` has dealt with its disk.
    fn forget(
        &self,
        name: &str,
        give_up: impl FnOnce(&VolumeSpec) -> Result<(), Refused>,
    ) -> Result<(), Refused> {
        let entry = self.entry(name)?;
        let _serial = lock(&entry.serial);
        if lock(&entry.live).is_some() {
            return Err(Refused::new("busy", "the volume is up"));
        }
        let spec = lock(&entry.spec).clone();
        entry.is_deleted.store(true, Ordering::Relaxed);
        give_up(&spec)?;
        self.places.forget(name)?;
        permit::forget(&self.places, name)?;
        lock(&self.volumes).remove(name);
        Ok(())
    }

    /// Leaves the plain disk of a replica from before this node joined, or was added again. It may
    /// have the only copy of some writes. Metadata on the disk guards those, as after a new
    /// installation. Metadata in files goes with the definition, so notes take its place.
    fn leave(&self, spec: &VolumeSpec) -> io::Result<()> {
        let volume = &spec.name;
        tracing::warn!(volume, "the disk is left as it is: its replica is from an earlier time");
        if !self.places.meta(volume).exists() {
            return Ok(());
        }
        crate::released::note(&self.places, spec, None, None)?;
        crate::replaced::note(&self.places, Some(spec), None)
    }

    /// Frees the disk of a deleted volume for other uses, and notes what it holds. Only that note
    /// can bring the volume back, so the disk keeps its metadata while it cannot be stored.
    fn release(&self, spec: &VolumeSpec, checkpoint: Option<u64>) -> Result<(), Refused> {
        let volume = &spec.name;
        let seen = attach::has_data(&self.places, spec);
        let went_back = checkpoint.is_some_and(|last| attach::is_below(&self.places, spec, last));
        let has_data = seen.as_ref().ok().map(|whole| *whole && !went_back);
        let note = || crate::released::note(&self.places, spec, has_data, checkpoint);
        note()?;
        if let Err(Refused { why, .. }) = seen.and_then(|_| attach::release(&self.places, spec)) {
            tracing::warn!(volume, why, "the disk of the deleted volume is left as it is");
            crate::replaced::note(&self.places, Some(spec), None)?;
        }
        // The fingerprint may cover the old metadata of a volume that has grown.
        Ok(note()?)
    }

    /// Reports what a disk holds. It only reads.
    pub(crate) fn inspect(&self, disk: &str) -> Result<DiskReport, Refused> {
        // The disk of a stopped replica may have been enlarged.
        let name = self.user_of(disk).map(|entry| lock(&entry.spec).name.clone());
        let last_end = name.and_then(|name| self.places.memory(&name).area_end);
        let report = crate::area::inspect(disk, last_end)?;
        let (untouched, lacks_data) = crate::released::untouched(&self.places, disk).unzip();
        let lacks_data = lacks_data == Some(true) || self.is_unfilled_spare(disk, &report);
        let was_left = crate::replaced::was_left(&self.places, disk)?;
        // Only samples tell a new disk from one that has lost its metadata.
        let may_be_blank = |entry: &Entry| {
            let live = lock(&entry.live).clone();
            live.map_or_else(|| !lock(&entry.spec).thin, |volume| volume.status().empty)
        };
        let content = match self.user_of(disk) {
            None if report.replica.is_none() => Some(crate::identity::content(disk.as_ref())?),
            Some(entry) if may_be_blank(&entry) => {
                let spec = lock(&entry.spec).clone();
                crate::identity::blank_replica(&spec)?
            }
            None | Some(_) => None,
        };
        Ok(DiskReport { untouched, lacks_data, was_left, content, ..report })
    }

    fn user_of(&self, disk: &str) -> Option<Arc<Entry>> {
        let entries: Vec<Arc<Entry>> = lock(&self.volumes).values().cloned().collect();
        entries.into_iter().find(|entry| store::own_disk(&lock(&entry.spec)) == disk)
    }

    /// Returns whether a disk was found in place of a replica's own, and has no data yet.
    fn is_unfilled_spare(&self, disk: &str, report: &DiskReport) -> bool {
        if let Some(found) = &report.replica {
            return !found.consistent && self.places.memory(&found.volume).replaced;
        }
        // Its metadata may be in files.
        let live = self.user_of(disk).and_then(|entry| lock(&entry.live).clone());
        live.map(|volume| volume.status()).is_some_and(|status| status.replaced && status.empty)
    }

    pub(crate) fn up(&self, name: &str) -> Result<(), Refused> {
        if let Some(own) = self.attachment(name) {
            own.set_up(true)?;
            if own.usage().client {
                return Ok(());
            }
        }
        let entry = self.entry(name)?;
        let _serial = lock(&entry.serial);
        if lock(&entry.live).is_none() {
            self.bring_up(&entry)?;
        }
        Ok(self.places.mark_up(name, true)?)
    }

    pub(crate) fn down(&self, name: &str) -> Result<(), Refused> {
        let attachment = self.attachment(name);
        let entry = match (self.entry(name), attachment) {
            (Err(_), Some(client)) => return Ok(client.set_up(false)?),
            (entry, _) => entry?,
        };
        let _serial = lock(&entry.serial);
        self.keep_down(name, &entry)
    }

    /// Stops a replica, also beyond the next start of this process. The caller holds `serial`.
    fn keep_down(&self, name: &str, entry: &Entry) -> Result<(), Refused> {
        self.take_down(entry)?;
        if let Err(error) = self.places.mark_up(name, false) {
            // The volume is down. If the stop failed here, the service could not start on another
            // node.
            let then = "the next start of this process attaches it again";
            tracing::warn!(volume = name, %error, "cannot store that the volume is down: {then}");
        }
        Ok(())
    }

    fn take_down(&self, entry: &Entry) -> Result<(), Refused> {
        let Some(volume) = lock(&entry.live).clone() else { return Ok(()) };
        let stop = || self.stop(entry, &volume);
        self.attachment(volume.name()).map_or_else(stop, |own| own.while_leaving(stop))
    }

    fn stop(&self, entry: &Entry, volume: &Volume) -> Result<(), Refused> {
        hide(entry, volume)?;
        volume.down()?;
        *lock(&entry.live) = None;
        self.peers.leave(volume.name());
        self.bus()(Event::Changed(Box::new(down_status(&volume.spec(), None))));
        Ok(())
    }

    pub(crate) fn promote(&self, name: &str, lost: &[String]) -> Result<(), Refused> {
        if let Some(own) = self.attachment(name) {
            return own.promote(false);
        }
        let (entry, volume) = self.live(name)?;
        let _serial = lock(&entry.serial);
        self.refuse_left_over(name)?;
        if self.attachment(name).is_some() {
            return Err(Refused::new("busy", "the volume has just got leases"));
        }
        entry.promote(&volume, lost)?;
        if lock(&entry.front).is_some() {
            return Ok(());
        }
        if let Err(no) = self.show(&entry, &volume) {
            tracing::error!(
                volume = name,
                why = no.why,
                "cannot create the device: the volume is secondary again"
            );
            volume.demote()?;
            return Err(no);
        }
        self.bus()(Event::Changed(Box::new(volume.status())));
        Ok(())
    }

    pub(crate) fn demote(&self, name: &str) -> Result<(), Refused> {
        if let Some(own) = self.attachment(name) {
            return own.demote();
        }
        let (entry, volume) = self.live(name)?;
        let _serial = lock(&entry.serial);
        hide(&entry, &volume)
    }

    /// Lets a volume continue without lost peers. Does not lock `serial`, because the command that
    /// holds it may be waiting for this request.
    pub(crate) fn drop_peers(
        &self,
        name: &str,
        peers: &[String],
        epoch: u64,
    ) -> Result<(), Refused> {
        let (_, volume) = self.live(name)?;
        volume.drop_peers(peers, epoch);
        Ok(())
    }

    /// Discards the data of the replica on this node.
    pub(crate) fn invalidate(&self, name: &str) -> Result<(), Refused> {
        let entry = self.entry(name)?;
        let _serial = lock(&entry.serial);
        let live = lock(&entry.live).clone();
        if live.is_some_and(|volume| volume.status().primary) {
            return Err(Refused::new("busy", format!("volume `{name}` is primary here")));
        }
        let was_up = lock(&entry.live).is_some();
        self.take_down(&entry)?;
        let spec = lock(&entry.spec).clone();
        attach::invalidate(&self.places, &spec)?;
        if was_up || self.places.is_up(name) { self.bring_up(&entry) } else { Ok(()) }
    }

    pub(crate) fn verify(&self, name: &str) -> Result<(), Refused> {
        let (_, volume) = self.live(name)?;
        volume.verify().map_err(|why| Refused::new("busy", why))
    }

    /// Moves the metadata of a volume from files to its disk.
    pub(crate) fn migrate(&self, name: &str) -> Result<(), Refused> {
        let (entry, volume) = self.live(name)?;
        let _serial = lock(&entry.serial);
        volume.migrate()
    }

    pub(crate) fn trust(&self, name: &str) -> Result<(), Refused> {
        let (entry, volume) = self.live(name)?;
        let _serial = lock(&entry.serial);
        Ok(volume.trust()?)
    }

    /// Declares that this replica holds the first data. Does not lock `serial`, because a promotion
    /// may be waiting for this request.
    pub(crate) fn begin(&self, name: &str) -> Result<(), Refused> {
        let (_, volume) = self.live(name)?;
        Ok(volume.begin()?)
    }

    pub(crate) fn recorded(&self, name: &str) -> Result<(), Refused> {
        let (_, volume) = self.live(name)?;
        volume.recorded();
        Ok(())
    }

    /// Excludes the replica on this node. Does not lock `serial`, because a stop that holds it
    /// waits for I/O requests that this request ends.
    pub(crate) fn exclude(&self, name: &str) -> Result<(), Refused> {
        let (_, volume) = self.live(name)?;
        volume.exclude();
        Ok(())
    }

    pub(crate) fn doubt(&self, name: &str, peers: &[String]) -> Result<(), Refused> {
        let (_, volume) = self.live(name)?;
        volume.doubt(peers);
        Ok(())
    }

    pub(crate) fn discard(&self, name: &str) -> Result<(), Refused> {
        let (entry, volume) = self.live(name)?;
        let _serial = lock(&entry.serial);
        Ok(volume.discard()?)
    }

    pub(crate) fn status(&self, name: Option<&str>) -> Result<Vec<VolumeStatus>, Refused> {
        let entries = match name {
            Some(name) => vec![self.entry(name)?],
            None => lock(&self.volumes).values().cloned().collect(),
        };
        let state = |entry: Arc<Entry>| {
            let live = lock(&entry.live).clone();
            let down = || down_status(&lock(&entry.spec), lock(&entry.problem).clone());
            live.map_or_else(down, |v| v.status())
        };
        Ok(entries.into_iter().map(state).collect())
    }

    /// Registers a watcher. Returns its events from now on, and first the open questions of all
    /// volumes.
    pub(crate) fn watch(&self) -> (Receiver<Event>, Vec<Event>) {
        let (sender, events) = channel();
        lock(&self.watchers).push(sender);
        let entries: Vec<Arc<Entry>> = lock(&self.volumes).values().cloned().collect();
        let live = entries.iter().filter_map(|e| lock(&e.live).clone());
        let used = self.usage(None).into_iter().map(|usage| Event::Used(Box::new(usage)));
        (events, live.flat_map(|v| v.questions()).chain(used).collect())
    }

    /// Takes down every volume whose device is free. Returns the others.
    pub(crate) fn end(&self) -> Vec<Left> {
        let mut left = Vec::new();
        let entries: Vec<(String, Arc<Entry>)> =
            lock(&self.volumes).iter().map(|(n, e)| (n.clone(), Arc::clone(e))).collect();
        for own in self.all_attachments() {
            if let Err(Refused { code, why }) = own.close() {
                left.push(Left { volume: own.name().to_owned(), why, in_use: code == "busy" });
            }
        }
        for (volume, entry) in entries {
            if left.iter().any(|left| left.volume == volume) {
                continue;
            }
            let _serial = lock(&entry.serial);
            let Err(Refused { code, why }) = self.take_down(&entry) else { continue };
            // If the device could not be closed, it still exists.
            let in_use = code == "busy" && lock(&entry.front).is_some();
            left.push(Left { volume, why, in_use });
        }
        left
    }
}

fn front_spec(spec: &VolumeSpec) -> FrontSpec {
    FrontSpec {
        name: spec.name.clone(),
        device: PathBuf::from(&spec.device),
        size_bytes: spec.size_bytes,
        small_sectors: spec.small_sectors,
    }
}

/// Removes the device and makes the volume secondary.
fn hide(entry: &Entry, volume: &Volume) -> Result<(), Refused> {
    let mut front = lock(&entry.front);
    if let Some(shown) = front.as_ref() {
        shown.close()?;
    }
    *front = None;
    drop(front);
    volume.set_shown(None);
    Ok(volume.demote()?)
}
