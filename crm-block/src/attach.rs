//! Brings the data disk and the metadata of a replica together before the volume goes up, and
//! checks that they belong together. Also creates and releases them.

use crate::added;
use crate::area::{self, DiskArea};
use crate::data::Data;
use crate::disk::Disk;
use crate::files;
use crate::identity::{self, Expected, Label, replica_name};
use crate::inherit;
use crate::ledger::{Home, Ledger};
use crate::misplaced;
use crate::pins::{self, PinFile};
use crate::refusal::Refused;
use crate::region::Region;
use crate::samples::Samples;
use crate::store::{self, Memory, Places, own_disk};
use crate::sums::{Shelf, Sums};
use crm_host::durable;
use crm_proto::block::{VolumeSpec, disk_bytes_for};
use crm_replica::identity::{Pins, Verdict};
use crm_replica::lineage::NEVER;
use crm_replica::meta::{self, Layout, MetaError, Stored};
use crm_replica::stamp::Stamp;
use crm_replica::{Config, Generation};
use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// How long a disk may stay in use after it was closed. A child that another thread is starting has
/// a copy of each open file until it runs its program.
const INHERITED: Duration = Duration::from_secs(1);

const FROM_BEFORE: &str = "it holds data from before the volume was deleted";

/// A replica that is ready to go up.
#[derive(Debug)]
pub(crate) struct Attachment {
    pub(crate) data: Arc<Data>,
    pub(crate) ledger: Ledger,
    /// Its size is the stored one if the area has to move before the volume can grow.
    pub(crate) config: Config,
    pub(crate) stored: Stored,
}

/// Metadata that was found.
struct Found {
    home: Home,
    meta: Region,
    stored: Stored,
}

/// The open disk of a replica, and what this node knows about it.
struct Site<'a> {
    places: &'a Places,
    spec: &'a VolumeSpec,
    config: Config,
    disk: Arc<Disk>,
    memory: Memory,
}

/// Which layout a replica gets when it starts without data on a disk that has no area of it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Choice {
    /// Files, because it has them.
    Files,
    /// An area if there is room, and the definition allows it.
    Free,
}

/// Fails unless the disk holds `size` bytes. A file that this daemon has created is enlarged.
pub(crate) fn need_length(disk: &Disk, memory: &Memory, size: u64) -> Result<(), Refused> {
    if memory.has_created(disk) {
        disk.extend(size)?;
    }
    let there = disk.length()?;
    if there < size {
        return Err(Refused::new(
            "disk",
            format!("has {there} bytes, and the volume needs {size}"),
        ));
    }
    Ok(())
}

/// Prepares a volume that this node does not know, or whose disk an administrator has decided to
/// use. A replica that is found in its area goes on, unless it is to start `anew`.
pub(crate) fn prepare(places: &Places, spec: &VolumeSpec, anew: bool) -> Result<(), Refused> {
    let path = Path::new(own_disk(spec));
    let named = |e: io::Error| Refused::new("disk", format!("{}: {e}", path.display()));
    if !path.is_absolute() {
        let why = format!("disk `{}` is not an absolute path", path.display());
        return Err(Refused::new("invalid", why));
    }
    let size = spec.size_bytes;
    let length = if spec.metadata_in_files { size } else { disk_bytes_for(size) };
    let created = spec.create && Disk::create_missing(path, length).map_err(named)?;
    let prepared = Site::open(places, spec).and_then(|mut site| {
        if created {
            site.memory = Memory { created, hardware: site.disk.hardware(), ..Memory::default() };
        }
        site.prepare(anew)
    });
    if prepared.is_err() && created {
        durable::remove(path).map_err(named)?;
    }
    prepared
}

/// Fails if the stored metadata of a volume that is down contradicts a definition, or if the disk
/// cannot hold its new size. Whatever else is wrong shows when the volume goes up.
pub(crate) fn check(places: &Places, spec: &VolumeSpec) -> Result<(), Refused> {
    let config = store::config(spec).map_err(|why| Refused::new("invalid", why))?;
    let memory = places.memory(&spec.name);
    if memory.area_end.is_none() {
        let meta = files::open_meta(&places.meta(&spec.name))?;
        return meta.map_or(Ok(()), |meta| read(&meta, &config).map(drop));
    }
    let Ok(disk) = Disk::open(Path::new(own_disk(spec))) else { return Ok(()) };
    let site = Site { places, spec, config, disk: Arc::new(disk), memory };
    site.find()?;
    site.need_length()
}

/// Opens the disk and the metadata. A replica that has lost either starts without data, and gets
/// all of it from an up-to-date replica.
pub(crate) fn open(places: &Places, spec: &VolumeSpec) -> Result<Attachment, Refused> {
    let mut site = Site::open(places, spec)?;
    let why = match site.find()? {
        Some(found) => match site.attach(found)? {
            Ok(attachment) => return Ok(attachment),
            Err(why) => why,
        },
        None => site.without_metadata()?,
    };
    tracing::error!(
        volume = spec.name,
        path = own_disk(spec),
        why,
        "this replica has lost its data"
    );
    let blank = site.disk.used_blocks(spec.size_bytes).next().is_none();
    site.renew(if blank { Choice::Free } else { site.as_before() }, true)?;
    let found =
        site.find()?.ok_or_else(|| Refused::new("io", "the new metadata cannot be read"))?;
    site.attach(found)?.map_err(|why| Refused::new("io", why))
}

/// Discards the data of this replica. Refuses a disk that holds something else.
pub(crate) fn invalidate(places: &Places, spec: &VolumeSpec) -> Result<(), Refused> {
    let mut site = Site::open(places, spec)?;
    match site.recognise() {
        Err(foreign @ Refused { code: "foreign-disk", .. }) => Err(foreign),
        // The reset is what mends metadata that cannot be used.
        Ok(_) | Err(_) => site.renew(site.as_before(), false),
    }
}

/// Returns whether the replica cannot start because of what its disk holds.
pub(crate) fn is_refused(places: &Places, spec: &VolumeSpec) -> Result<bool, Refused> {
    match Site::open(places, spec)?.recognise() {
        Err(Refused { code: "foreign-disk" | "invalid", .. }) => Ok(true),
        other => other.map(|_| false),
    }
}

/// Returns whether the disk at the path of a replica has its whole data. While the replica is
/// stopped, the log does not learn of a new disk. It does know those in pools.
///
/// Fails if the disk holds something else, or cannot be opened.
pub(crate) fn has_data(places: &Places, spec: &VolumeSpec) -> Result<bool, Refused> {
    if spec.thin {
        return Ok(true);
    }
    let site = Site::open(places, spec)?;
    // A node that was off at the deletion comes here later. The disk may have a new use by then.
    if let Ok(Some(Found { home: Home::Area(area), stored, .. })) = site.find() {
        site.refuse_written(&area, &stored)?;
    }
    let is_same = site.memory.hardware.is_none() || site.memory.hardware == site.disk.hardware();
    match site.recognise() {
        Err(Refused { code: "invalid", .. }) => Ok(false),
        whole => whole.map(|whole| whole && is_same),
    }
}

/// Returns whether a replica has ever held data of its volume. Fails if its disk cannot be read.
pub(crate) fn has_generation(places: &Places, spec: &VolumeSpec) -> Result<bool, Refused> {
    let found = Site::open(places, spec)?.find()?;
    Ok(found.is_some_and(|found| found.stored.head.current != Generation::NONE))
}

/// Returns whether a disk lacks writes up to a checkpoint. Of one that cannot be read, that is not
/// known. The target of a resync stores checkpoints before it has their data.
pub(crate) fn is_below(places: &Places, spec: &VolumeSpec, checkpoint: u64) -> bool {
    let has_all = |Found { stored: Stored { head, .. }, .. }| {
        head.consistent && head.progress.checkpoint >= checkpoint
    };
    let found = Site::open(places, spec).and_then(|site| site.find());
    found.is_ok_and(|found| !found.is_some_and(has_all))
}

/// Removes the label or the area of a deleted volume, so that other volumes can use the disk.
pub(crate) fn release(places: &Places, spec: &VolumeSpec) -> Result<(), Refused> {
    let site = Site::open(places, spec)?;
    let found = site.find();
    site.own_area()?.as_ref().map(DiskArea::release_for_good).transpose()?;
    // Outside the thin pools a person may write to the disk, which is no damage.
    if spec.thin
        && let Ok(Some(Found { home: Home::Area(area), stored, .. })) = found
        && let Err(error) = inherit::leave(&site.disk, &area, &stored, spec.size_bytes)
    {
        tracing::warn!(volume = spec.name, %error, "its checksums end with this volume");
    }
    Ok(Label::remove(&site.disk, spec.size_bytes, &spec.name)?)
}

/// Writes the label to its new place when the volume grows. A disk without a label does not get
/// one.
pub(crate) fn relabel(
    places: &Places,
    spec: &VolumeSpec,
    disk: &Disk,
    id: u64,
) -> Result<(), Refused> {
    let label = Label::of(spec, id);
    if places.memory(&spec.name).labelled
        && Label::read(disk, spec.size_bytes)?.as_ref() != Some(&label)
    {
        // Until the metadata has the new size, the label is still read from its old place.
        let labelled = label.write(disk, spec.size_bytes)?;
        places.remember(&spec.name, |memory| memory.labelled = labelled)?;
    }
    Ok(())
}

/// Notes that the metadata is in an area that ends at `end`, and removes what it leaves behind.
pub(crate) fn settle_in(
    places: &Places,
    spec: &VolumeSpec,
    disk: &Disk,
    end: u64,
) -> io::Result<()> {
    places.remove_metadata(&spec.name)?;
    places.remember(&spec.name, |memory| {
        memory.created = memory.has_created(disk);
        (memory.labelled, memory.area_end, memory.hardware) = (false, Some(end), disk.hardware());
    })
}

/// Reads metadata; `None` = it has no valid superblock.
fn read(meta: &Region, config: &Config) -> Result<Option<Stored>, Refused> {
    match meta.metadata(config)? {
        Ok(stored) => Ok(Some(stored)),
        Err(MetaError::NoSuperblock) => Ok(None),
        Err(error @ (MetaError::Version(_) | MetaError::Contradicts(_))) => {
            Err(Refused::new("invalid", error))
        }
    }
}

impl<'a> Site<'a> {
    fn open(places: &'a Places, spec: &'a VolumeSpec) -> Result<Self, Refused> {
        let config = store::config(spec).map_err(|why| Refused::new("invalid", why))?;
        let path = own_disk(spec);
        let disk = Disk::open_within(Path::new(path), INHERITED)
            .map_err(|e| Refused::new("disk", format!("{path} {e}")))?;
        let site =
            Self { places, spec, config, disk: disk.into(), memory: places.memory(&spec.name) };
        site.need_length()?;
        Ok(site)
    }

    fn need_length(&self) -> Result<(), Refused> {
        let named = |refused: Refused| Refused {
            why: format!("{} {refused}", own_disk(self.spec)),
            ..refused
        };
        need_length(&self.disk, &self.memory, self.spec.size_bytes).map_err(named)
    }

    fn area(&self) -> io::Result<Option<DiskArea>> {
        // Without a note, a disk that was enlarged may once have had just the size for the volume.
        let fitted = disk_bytes_for(self.spec.size_bytes);
        DiskArea::find(&self.disk, self.memory.area_end.or(Some(fitted)))
    }

    fn own_area(&self) -> io::Result<Option<DiskArea>> {
        Ok(self.area()?.filter(|area| area.definition.is_of(self.spec)))
    }

    fn as_before(&self) -> Choice {
        if self.places.meta(&self.spec.name).exists() { Choice::Files } else { Choice::Free }
    }

    fn in_files(&self) -> Result<Option<Found>, Refused> {
        let path = self.places.meta(&self.spec.name);
        let Some(meta) = files::open_meta(&path)? else { return Ok(None) };
        Ok(read(&meta, &self.config)?.map(|stored| Found { home: Home::Files(path), meta, stored }))
    }

    /// Finds the metadata; `None` = it is missing or has no valid superblock.
    fn find(&self) -> Result<Option<Found>, Refused> {
        let area = match self.own_area() {
            Ok(Some(area)) => area,
            // A bad sector at the end of the disk is damage to the data of such a replica.
            Err(_) if self.as_before() == Choice::Files => return self.in_files(),
            Ok(None) => return self.in_files(),
            Err(error) => return Err(error.into()),
        };
        let (meta, room) = (area.meta(), area.place().room);
        let stored = read(&meta, &Config { room: Some(room), ..self.config.clone() })?;
        // Files are left over from before the move to the area. Or an earlier build, which knows
        // no areas, has started the replica again: then they are newer.
        if let Ok(Some(files)) = self.in_files() {
            let head = &files.stored.head;
            let labelled = Label::read(&self.disk, head.size)?.is_some_and(|l| l.disk == head.disk);
            let moved = stored.as_ref().is_some_and(|stored| stored.head.disk == head.disk);
            if !moved && (labelled || head.size > room) {
                self.give_up(&area)?;
                return Ok(Some(files));
            }
        }
        Ok(stored.map(|stored| Found { home: Home::Area(area), meta, stored }))
    }

    fn is_from_before(&self, Stored { head, .. }: &Stored) -> bool {
        self.config.is_from_before(head.current, head.progress.checkpoint)
    }

    /// Releases an area, unless its labels are data of the volume now.
    fn give_up(&self, area: &DiskArea) -> io::Result<()> {
        if area.place().trailer().start < self.spec.size_bytes { Ok(()) } else { area.release() }
    }

    fn prepare(&mut self, anew: bool) -> Result<(), Refused> {
        let spec = self.spec;
        let area = self.area()?;
        let own_area = area.as_ref().is_some_and(|area| area.definition.is_of(spec));
        if own_area && !anew {
            match self.find() {
                Ok(Some(found)) if self.is_from_before(&found.stored) => {
                    if !spec.force {
                        return self.refuse(FROM_BEFORE);
                    }
                }
                Ok(Some(Found { home: Home::Area(area), stored, .. }))
                    if let Some(refused) = added::refusal(spec, &self.disk, &area, &stored) =>
                {
                    if !spec.force {
                        return Err(refused);
                    }
                }
                Ok(Some(Found { home: Home::Area(area), stored, .. })) => {
                    misplaced::refuse(self.places, spec, &self.disk)?;
                    self.refuse_replaced()?;
                    self.refuse_written(&area, &stored)?;
                    tracing::info!(volume = spec.name, "the replica was found on its disk");
                    return Ok(settle_in(self.places, spec, &self.disk, area.place().end)?);
                }
                Err(Refused { code: "invalid", why }) if !spec.force => {
                    let why = format!("{} holds this volume, but its {why}", own_disk(spec));
                    return Err(Refused::new("foreign-disk", why));
                }
                Ok(_) | Err(Refused { code: "invalid", .. }) => {}
                Err(no) => return Err(no),
            }
        }
        self.refuse_touched()?;
        let label = Label::read(&self.disk, spec.size_bytes)?;
        // A label does not say that another disk has this data, nor that the volume has not grown.
        let is_labelled =
            !spec.must_be_blank && label.as_ref().is_some_and(|label| label.is_of(spec));
        if !(spec.force || own_area || is_labelled) {
            let in_area = area.map(|area| (area.definition.volume, area.definition.node));
            // A deletion removes both. So a namesake may be all that is left of a lost cluster.
            let found = match in_area.or_else(|| label.map(|label| (label.volume, label.node))) {
                Some((volume, node)) => Some(replica_name(spec, &volume, &node)),
                None => self.content(spec.must_be_blank)?,
            };
            let place = area::place(self.disk.length()?, spec.size_bytes);
            let room =
                place.filter(|_| !spec.metadata_in_files).map_or(spec.size_bytes, |p| p.room);
            let deleted =
                crate::released::at_risk(self.places, spec, &self.disk, room, found.is_some());
            if let Some(what) =
                found.into_iter().chain(deleted).reduce(|a, b| format!("{a}, and {b}"))
            {
                return Err(Refused::new(
                    "foreign-disk",
                    format!("{} holds {what}", own_disk(spec)),
                ));
            }
        }
        self.refuse_replaced()?;
        self.renew(Choice::Free, false)?;
        if self.memory.area_end.is_none() {
            files::open_sums(&self.places.sums(&spec.name), spec.size_bytes)?;
        }
        Ok(())
    }

    /// Names the signature on the disk. If it `must_be_blank`, other data counts too.
    fn content(&self, must_be_blank: bool) -> io::Result<Option<String>> {
        if let Some(signature) = identity::signature(Path::new(own_disk(self.spec)))? {
            return Ok(Some(format!("a {signature}")));
        }
        let is_used = must_be_blank && identity::is_used(&self.disk, self.spec.size_bytes)?;
        Ok(is_used.then(|| "data without a signature".to_owned()))
    }

    /// Refuses a disk that was chosen for the data of a deleted volume, and no longer has it.
    fn refuse_touched(&self) -> Result<(), Refused> {
        let path = own_disk(self.spec);
        if !self.spec.must_be_untouched || crate::released::untouched(self.places, path).is_some() {
            return Ok(());
        }
        let VolumeSpec { name, me, .. } = self.spec;
        let why = format!(
            "{path} has changed since it was chosen for {name}, and may be another disk. Bring \
             the former one back, or take this one: crm volume replace {name} {me} --force"
        );
        Err(Refused::new("foreign-disk", why))
    }

    /// Refuses a disk that a replica has left with its metadata, unless a person has chosen it.
    fn refuse_replaced(&self) -> Result<(), Refused> {
        let path = own_disk(self.spec);
        let is_blank = || self.disk.used_blocks(self.spec.size_bytes).next().is_none();
        if self.spec.force || !crate::replaced::was_left(self.places, path)? || is_blank() {
            return Ok(());
        }
        let why = format!("{path} was left by a replica, and may hold other data by now");
        Err(Refused::new("foreign-disk", why))
    }

    /// Refuses a plain disk that has the metadata of this replica, and was used without it.
    fn refuse_written(&self, area: &DiskArea, stored: &Stored) -> Result<(), Refused> {
        let spec = self.spec;
        if spec.force || spec.thin || !crate::replaced::is_written(&self.disk, area, stored) {
            return Ok(());
        }
        let VolumeSpec { name, me, .. } = spec;
        let why = format!(
            "{} was written to without the cluster, or is damaged. Copy what you need from it; \
             `crm volume replace {name} {me} --force` then takes it. The changed blocks are \
             replaced from another replica, or else cannot be read",
            own_disk(spec)
        );
        Err(Refused::new("foreign-disk", why))
    }

    /// Checks an area on another disk than the one that the replica had last.
    fn check_other_disk(&self, area: &DiskArea, stored: &Stored) -> Result<(), Refused> {
        // The area may be left from before another volume got the disk.
        if self.memory.hardware != self.disk.hardware() {
            misplaced::refuse(self.places, self.spec, &self.disk)?;
        }
        added::refusal(self.spec, &self.disk, area, stored).map_or(Ok(()), Err)?;
        let is_former = self.memory.disk_id.is_some_and(|id| id != stored.head.disk);
        if is_former { self.refuse_written(area, stored) } else { Ok(()) }
    }

    /// Returns the size for new metadata. Replicas that start as equal are so only up to the size
    /// that the volume had at first. The rest is added space, which a primary has to fill.
    fn first_size(&self, had_area: bool) -> Result<u64, Refused> {
        match (had_area && self.spec.assume_clean).then(|| self.find()) {
            Some(Ok(Some(found))) => Ok(found.stored.head.progress.filled.min(self.config.size)),
            // Without valid metadata, nothing tells of an earlier size.
            Some(Ok(None) | Err(Refused { code: "invalid", .. })) | None => Ok(self.config.size),
            Some(Err(unread)) => Err(unread),
        }
    }

    fn stamp(&self) -> Option<Stamp> {
        inherit::find(self.places, self.spec, &self.disk).unwrap_or_else(|error| {
            tracing::warn!(volume = self.spec.name, %error, "the replica starts without checksums");
            None
        })
    }

    /// Resets this replica to one without data. After a crash between these steps, the disk is
    /// taken for another one, never for this one.
    fn renew(&mut self, choice: Choice, replaced: bool) -> Result<(), Refused> {
        let (places, spec, id) = (self.places, self.spec, store::random()?);
        let old = self.area()?;
        let had_area = old.as_ref().is_some_and(|old| old.definition.is_of(spec));
        let created = self.memory.has_created(&self.disk);
        if !(created || had_area && self.memory.hardware == self.disk.hardware()) {
            misplaced::refuse(places, spec, &self.disk)?;
        }
        let size = self.first_size(had_area)?;
        let wanted = had_area || choice == Choice::Free && !spec.metadata_in_files;
        let place = area::place(self.disk.length()?, spec.size_bytes).filter(|_| wanted);
        let area = place.map(|place| DiskArea::new(&self.disk, place, spec)).transpose()?;
        places.drop_note(&spec.name)?;
        places.remove_metadata(&spec.name)?;
        let is_new = spec.thin && !had_area && !replaced;
        let stamp = is_new.then(|| self.stamp()).flatten();
        old.map(|old| self.give_up(&old)).transpose()?;
        let hardware = self.disk.hardware();
        let former = self.memory.unlabelled().filter(|id| Some(*id) != hardware.as_ref());
        let former = former.cloned().collect();
        self.memory = Memory { hardware, former, created, replaced, ..Memory::default() };
        if let Some(mut area) = area {
            if Label::read(&self.disk, spec.size_bytes)?.is_some() {
                self.disk.write(spec.size_bytes, &[0; 4096])?;
            }
            let config = Config { room: Some(area.place().room), size, ..self.config.clone() };
            if spec.thin {
                inherit::pass(&self.disk, stamp.as_ref(), &mut area, spec.size_bytes)?;
            }
            area.meta().store(&meta::format(&config, id), &|| {})?;
            area.take_over(None)?;
            self.memory.area_end = Some(area.place().end);
        } else {
            let pieces = meta::format(&self.config, id);
            files::replace_meta(&places.meta(&spec.name), Layout::of(&self.config), &pieces)?;
            self.memory.labelled = Label::of(spec, id).write(&self.disk, spec.size_bytes)?;
            if !self.memory.labelled {
                self.memory.prepared = Some(Samples::of(&self.disk, spec.size_bytes));
            }
        }
        Ok(places.remember(&spec.name, |memory| memory.clone_from(&self.memory))?)
    }

    /// Opens the checksum file. Without room for it the volume runs without checksums, so the old
    /// ones must be gone first.
    fn sums_in_files(&self) -> io::Result<Option<Shelf>> {
        let (volume, path) = (&self.spec.name, self.places.sums(&self.spec.name));
        files::open_sums(&path, self.spec.size_bytes).map(Some).or_else(|error| {
            tracing::warn!(volume, %error, "no checksums: damaged blocks will not be found");
            durable::remove(&path).map(|()| None)
        })
    }

    /// Returns why the data on the disk is lost, if it is. Refuses a disk that holds other data.
    fn judge(
        &self,
        stored: Option<&Stored>,
        sums: &Sums,
        pins: Option<&Pins>,
    ) -> Result<Option<&'static str>, Refused> {
        let Self { spec, memory, .. } = self;
        // An area inside of the volume may be data: that of a guest which keeps volumes itself.
        let outside = |area: &DiskArea| area.place().trailer().start >= spec.size_bytes;
        let other = self.area().ok().flatten().filter(outside).map(|area| area.definition);
        let verdict = match other.filter(|other| !other.is_of(spec)) {
            Some(other) => Verdict::Foreign(format!(
                "it holds {}",
                replica_name(spec, &other.volume, &other.node)
            )),
            None => Expected { spec, memory, stored, sums, pins }.recognise(&self.disk)?,
        };
        match verdict {
            Verdict::Own => Ok(None),
            Verdict::Lost(why) => Ok(Some(why)),
            Verdict::Foreign(what) => self.refuse(&what),
        }
    }

    /// Refuses a disk that holds something else, and says how to go on.
    fn refuse<T>(&self, what: &str) -> Result<T, Refused> {
        misplaced::refuse(self.places, self.spec, &self.disk)?;
        let VolumeSpec { name, me, .. } = self.spec;
        let (what, effect) = match self.disk.hardware() {
            Some(id) if self.memory.former.contains(&id) => (
                "the replica has had another one meanwhile",
                "takes it again. Its data stays until another replica fills it",
            ),
            _ => (what, "overwrites it, or copies it to the others if it is to be their source"),
        };
        let verdict = match self.memory {
            Memory { labelled: false, hardware: None, area_end: None, .. } => {
                "has no label or serial number, so look whether it is"
            }
            _ => "is not",
        };
        let why = format!(
            "{} {verdict} the disk of this replica: {what}; \
             `crm volume replace {name} {me} --force` {effect}",
            own_disk(self.spec)
        );
        Err(Refused::new("foreign-disk", why))
    }

    /// Checks the disk of a replica that no copy has begun on. If it is not the one that was
    /// prepared, nobody has chosen it. So it must be blank, and counts as lost.
    fn judge_empty(&self) -> Result<Option<&'static str>, Refused> {
        let Self { spec, memory, disk, .. } = self;
        let is_prepared = if memory.labelled {
            Label::read(disk, spec.size_bytes)?.is_some_and(|label| label.is_of(spec))
        } else if let (None, Some(samples)) = (&memory.hardware, &memory.prepared) {
            samples.are_on(disk)
                || samples.are_blank() && disk.used_blocks(spec.size_bytes).next().is_none()
        } else {
            memory.hardware.is_none() || memory.hardware == disk.hardware()
        };
        if !is_prepared && let Some(found) = self.content(true)? {
            return self.refuse(&format!("it holds {found}"));
        }
        misplaced::refuse(self.places, spec, disk)?;
        Ok((!is_prepared).then_some("it is not the disk that was prepared"))
    }

    /// Returns whether the replica would start with consistent data. Fails if a start would.
    fn recognise(&self) -> Result<bool, Refused> {
        match self.find()? {
            Some(found) => Ok(self.attach(found)?.is_ok_and(|own| own.stored.head.consistent)),
            None => self.without_metadata().map(|_| false),
        }
    }

    /// Checks the disk of a replica whose metadata is gone, and returns what has happened.
    fn without_metadata(&self) -> Result<&'static str, Refused> {
        const LOST: &str = "its metadata is lost";
        if self.own_area()?.is_some() {
            return Ok(LOST);
        }
        let has_sums = self.places.sums(&self.spec.name).exists();
        let shelf = if has_sums { self.sums_in_files()? } else { None };
        let why = self.judge(None, &Sums::new(shelf, BTreeSet::new()), None)?;
        Ok(why.filter(|_| self.memory.area_end.is_some()).unwrap_or(LOST))
    }

    /// Attaches with the metadata that was found. `Ok(Err)` says why it does not describe the disk.
    fn attach(&self, found: Found) -> Result<Result<Attachment, &'static str>, Refused> {
        let Found { home, meta, mut stored } = found;
        if self.is_from_before(&stored) {
            return self.refuse(FROM_BEFORE);
        }
        if let Home::Area(area) = &home {
            self.check_other_disk(area, &stored)?;
        }
        let hot = stored.logged.clone();
        let doubted = if stored.head.clean { BTreeSet::new() } else { hot.clone() };
        let mut config = Config { renewed: self.memory.renewed, ..self.config.clone() };
        let shelf = match &home {
            Home::Area(area) => Some(area.shelf()),
            Home::Files(_) => self.sums_in_files()?,
        };
        let data = Data::new(Arc::clone(&self.disk), Sums::new(shelf, doubted), config.day0.0);
        let head = &stored.head;
        // Earlier builds stored no progress of a resync, which may have changed any block.
        let mut void = !(head.clean || head.consistent || head.checkpoints);
        if let Home::Area(area) = &home {
            let place = area.place();
            config.room = Some(place.room);
            config.size = if config.size > place.room { head.size } else { config.size };
            config.renewed |= store::renewed(&area.definition.replicas, &self.spec.replicas);
            Label::remove(&self.disk, head.size, &self.spec.name)?;
            let note_id = |memory: &mut Memory| memory.disk_id = Some(head.disk);
            let settled = settle_in(self.places, self.spec, &self.disk, place.end);
            if let Err(error) =
                settled.and_then(|()| self.places.remember(&self.spec.name, note_id))
            {
                tracing::warn!(volume = self.spec.name, %error, "cannot note where the area is");
            }
        } else {
            // Nothing describes the disk of a replica that no copy has begun on.
            let empty = head.current == NEVER && head.copies.iter().all(|copy| *copy == 0);
            void |= empty;
            if let Some(why) = self.adopt(&data, &mut stored, empty)? {
                return Ok(Err(why));
            }
            if let Region::File(file) = &meta {
                store::reserve(file, stored.layout.length())?;
            }
        }
        let data = Arc::new(data);
        let mut ledger = Ledger::new(Arc::clone(&data), home, meta, hot);
        if void {
            ledger.void()?;
        } else if !stored.head.clean {
            data.recall(&stored.head.lost_blocks);
        }
        data.pin_something(stored.head.size);
        Ok(Ok(Attachment { data, ledger, config, stored }))
    }

    /// Checks the disk against metadata in files, unless the replica is `empty`, and brings what
    /// this node stores about the disk up to date. Returns why its data is lost, if it is.
    fn adopt(
        &self,
        data: &Data,
        stored: &mut Stored,
        empty: bool,
    ) -> Result<Option<&'static str>, Refused> {
        let (places, volume) = (self.places, &self.spec.name);
        let path = places.pins(volume);
        // Earlier builds write to pinned blocks without removing the pins.
        let pins = pins::read(&path, stored.head.disk).filter(|_| stored.head.checkpoints);
        let lost = if empty {
            self.judge_empty()?
        } else {
            let failed = stored.head.lost.then_some("the disk failed when the volume was up last");
            self.judge(Some(stored), &data.sums, pins.as_ref())?.or(failed)
        };
        if lost.is_some() {
            return Ok(lost);
        }
        if stored.head.disk == 0 {
            stored.head.disk = store::random()?; // the first release gave disks no identity
        }
        relabel(places, self.spec, &self.disk, stored.head.disk)?;
        if (&self.memory.hardware, self.memory.area_end) != (&self.disk.hardware(), None) {
            places.remember(volume, |memory| {
                (memory.hardware, memory.area_end) = (self.disk.hardware(), None);
                memory.created = false;
            })?;
        }
        // Earlier builds took no samples. And a crash leaves written blocks without a checksum,
        // which would pass for unwritten ones that differ.
        if let Memory { labelled: false, prepared, .. } = places.memory(volume)
            && (prepared.is_none() || !stored.head.clean && !stored.logged.is_empty())
        {
            let samples = Samples::of(&self.disk, stored.head.size);
            if let Err(error) = places.remember(volume, |memory| memory.prepared = Some(samples)) {
                tracing::warn!(volume, %error, "no samples: another disk may pass for this one");
            }
        }
        match PinFile::open(&path, stored.head.disk, pins) {
            Ok(file) => data.set_pins(Some(file)),
            Err(error) => {
                tracing::warn!(volume, %error, "no pins: a restored snapshot may go unnoticed");
                durable::remove(&path)?;
            }
        }
        Ok(None)
    }
}
