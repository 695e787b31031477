//! Files of the data plane: definitions, metadata, and run notes, which survive this process but
//! not a reboot.

use crate::disk::Disk;
use crm_host::{boot_id, durable, paths};
use crm_proto::block::{ReplicaSpec, VolumeSpec};
use crm_replica::bitmap::number;
use crm_replica::{Config, Generation, Resume, meta};
use ring::rand::{SecureRandom, SystemRandom};
use rustix::fs::FallocateFlags;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// Permissions of the files. They hold no secrets.
pub(crate) const MODE: u32 = 0o644;
/// How long a resumed primary waits for its peers before it asks whether it may continue without
/// them, in milliseconds.
const GRACE_MS: u64 = 2000;

/// The data and run directories.
#[derive(Debug, Clone)]
pub(crate) struct Places {
    data: PathBuf,
    run: PathBuf,
}

/// The volumes that this node has stored.
#[derive(Debug, Default)]
pub(crate) struct Definitions {
    /// Each with whether it is to be up.
    pub(crate) read: Vec<(VolumeSpec, bool)>,
    /// The names of the others, with the errors. Their disks may hold data all the same.
    pub(crate) unreadable: BTreeMap<String, String>,
}

/// What this node stores about the disk besides the metadata.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Memory {
    /// The disk has a label behind the volume.
    pub(crate) labelled: bool,
    /// The hardware id of the disk.
    pub(crate) hardware: Option<String>,
    /// Those of earlier disks that had no label. One of them may have the last copy.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) former: BTreeSet<String>,
    /// Mask of replicas that belong to another node than when the volume was last up.
    #[serde(default)]
    pub(crate) renewed: u8,
    /// When each replica was last compared with this one, in milliseconds since the epoch, by node.
    #[serde(default)]
    pub(crate) verified: BTreeMap<String, u64>,
    /// Where the area with the metadata ends. It finds the area on a disk that was enlarged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) area_end: Option<u64>,
    /// The disk is a file that this daemon has created, and it grows with the volume.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) created: bool,
    /// The replica has found this disk, or this state of it, in place of its own.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) replaced: bool,
    /// The id that the area gave its disk. A copy has it too, and a former disk has another one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) disk_id: Option<u64>,
    /// What a disk without a label held when it was prepared, or after the last crash. Only written
    /// blocks get checksums.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) prepared: Option<crate::samples::Samples>,
}

impl Memory {
    /// Returns the ids of the replica's present and earlier disks that have no label.
    pub(crate) fn unlabelled(&self) -> impl Iterator<Item = &String> {
        let is_bare = !self.labelled && self.area_end.is_none();
        self.hardware.iter().filter(move |_| is_bare).chain(&self.former)
    }

    /// Returns whether `disk` is a file that this daemon has created.
    pub(crate) fn has_created(&self, disk: &Disk) -> bool {
        self.created && self.hardware == disk.hardware()
    }
}

#[derive(Debug, Serialize, Deserialize)]
struct RunNote {
    boot: String,
    primary: bool,
    up_to_date: bool,
}

impl Places {
    /// Takes the directories from `CRM_DATA_DIR` and `CRM_RUN_DIR`, with their defaults.
    pub(crate) fn from_environment() -> Self {
        Self { data: paths::data_dir(), run: paths::run_dir() }
    }

    /// Uses the given directories.
    #[cfg(test)]
    pub(crate) fn at(data: PathBuf, run: PathBuf) -> Self {
        Self { data, run }
    }

    /// Creates the directories.
    pub(crate) fn prepare(&self) -> io::Result<()> {
        for dir in [self.data.join("volumes"), self.data.join("block"), self.run.join("block")] {
            fs::create_dir_all(dir)?;
        }
        Ok(())
    }

    pub(crate) fn run_dir(&self) -> &Path {
        &self.run
    }

    pub(crate) fn key(&self) -> PathBuf {
        self.data.join("data.key")
    }

    /// Returns the path of the list of the cluster's members.
    pub(crate) fn members(&self) -> PathBuf {
        self.data.join("block").join("members.json")
    }

    /// Returns the path of the notes about the disks of deleted volumes.
    pub(crate) fn released(&self) -> PathBuf {
        self.data.join("block").join("released.json")
    }

    pub(crate) fn replaced(&self) -> PathBuf {
        self.data.join("block").join("replaced-disks")
    }

    fn definition(&self, volume: &str) -> PathBuf {
        self.data.join("volumes").join(format!("{volume}.json"))
    }

    fn draft(&self, volume: &str) -> PathBuf {
        self.data.join("volumes").join(format!("{volume}.draft"))
    }

    fn up_mark(&self, volume: &str) -> PathBuf {
        self.data.join("volumes").join(format!("{volume}.up"))
    }

    pub(crate) fn meta(&self, volume: &str) -> PathBuf {
        self.data.join("block").join(format!("{volume}.meta"))
    }

    /// Returns the path of the checksum file.
    pub(crate) fn sums(&self, volume: &str) -> PathBuf {
        self.data.join("block").join(format!("{volume}.sums"))
    }

    /// Returns the path of the file with the pins.
    pub(crate) fn pins(&self, volume: &str) -> PathBuf {
        self.data.join("block").join(format!("{volume}.pins"))
    }

    fn memory_of_disk(&self, volume: &str) -> PathBuf {
        self.data.join("block").join(format!("{volume}.disk"))
    }

    /// Reads what this node stores about the data disk; empty when nothing was stored.
    pub(crate) fn memory(&self, volume: &str) -> Memory {
        let path = self.memory_of_disk(volume);
        let read = fs::read(&path).map(|bytes| serde_json::from_slice(&bytes));
        match read {
            Ok(Ok(memory)) => memory,
            Ok(Err(error)) => {
                let what = "cannot read the identity of the disk: it is recognised without it";
                tracing::warn!(path = %path.display(), %error, "{what}");
                Memory::default()
            }
            Err(_) => Memory::default(),
        }
    }

    /// Changes what this node stores about the data disk.
    pub(crate) fn remember(
        &self,
        volume: &str,
        change: impl FnOnce(&mut Memory),
    ) -> io::Result<()> {
        let mut memory = self.memory(volume);
        change(&mut memory);
        replace(&self.memory_of_disk(volume), &serde_json::to_vec(&memory)?)
    }

    /// Returns the lasting file and the run note about the last `--force` for a volume.
    pub(crate) fn permits(&self, volume: &str) -> [PathBuf; 2] {
        let block = |dir: &Path, ending| dir.join("block").join(format!("{volume}.{ending}"));
        [block(&self.data, "forced"), block(&self.run, "force")]
    }

    fn note(&self, volume: &str) -> PathBuf {
        self.run.join("block").join(format!("{volume}.run"))
    }

    /// Reads all definitions.
    pub(crate) fn definitions(&self) -> io::Result<Definitions> {
        let mut all = Definitions::default();
        for entry in fs::read_dir(self.data.join("volumes"))? {
            let path = entry?.path();
            if path.extension().is_some_and(|e| e == "json") {
                match read_definition(&path) {
                    Ok(spec) => {
                        let up = self.up_mark(&spec.name).exists();
                        all.read.push((spec, up));
                    }
                    Err(error) => {
                        let name = path.file_stem().unwrap_or_default().to_string_lossy();
                        let why = format!("{}: {error}", path.display());
                        all.unreadable.insert(name.into_owned(), why);
                    }
                }
            }
        }
        all.read.sort_by(|a, b| a.0.name.cmp(&b.0.name));
        Ok(all)
    }

    pub(crate) fn save(&self, spec: &VolumeSpec) -> io::Result<()> {
        replace(&self.definition(&spec.name), &serde_json::to_vec_pretty(spec)?)
    }

    /// Stores a definition if `apply` succeeds. It is written first, so nothing is applied that
    /// there is no room to store.
    pub(crate) fn save_after<E: From<io::Error>>(
        &self,
        spec: &VolumeSpec,
        apply: impl FnOnce() -> Result<(), E>,
    ) -> Result<(), E> {
        let path = self.definition(&spec.name);
        let bytes = serde_json::to_vec_pretty(spec).map_err(io::Error::from)?;
        if fs::read(&path).is_ok_and(|there| there == bytes) {
            return apply();
        }
        let draft = self.draft(&spec.name);
        durable::replace(&draft, &bytes, MODE)?;
        if let Err(no) = apply() {
            remove(&draft)?;
            return Err(no);
        }
        fs::rename(&draft, &path)?;
        Ok(durable::sync_dir(&path)?)
    }

    pub(crate) fn mark_up(&self, volume: &str, up: bool) -> io::Result<()> {
        if up { replace(&self.up_mark(volume), b"") } else { remove(&self.up_mark(volume)) }
    }

    /// Returns when the volume was defined on this node, in milliseconds since the epoch; 0 = not
    /// known.
    pub(crate) fn created_ms(&self, volume: &str) -> u64 {
        let created = fs::metadata(self.definition(volume)).and_then(|m| m.created()).ok();
        let since = created.and_then(|at| at.duration_since(std::time::UNIX_EPOCH).ok());
        since.and_then(|since| u64::try_from(since.as_millis()).ok()).unwrap_or(0)
    }

    fn promotion(&self, volume: &str) -> PathBuf {
        self.data.join("block").join(format!("{volume}.promoted"))
    }

    /// Returns when the volume was last promoted here, as [`Self::created_ms`] does.
    pub(crate) fn promoted_ms(&self, volume: &str) -> u64 {
        let text = fs::read_to_string(self.promotion(volume));
        text.ok().and_then(|text| text.parse().ok()).unwrap_or(0)
    }

    pub(crate) fn note_promotion(&self, volume: &str, ms: u64) -> io::Result<()> {
        replace(&self.promotion(volume), ms.to_string().as_bytes())
    }

    /// Returns whether the volume is to be up.
    pub(crate) fn is_up(&self, volume: &str) -> bool {
        self.up_mark(volume).exists()
    }

    /// Removes all files of a volume.
    pub(crate) fn forget(&self, volume: &str) -> io::Result<()> {
        let files = [
            self.up_mark(volume),
            self.draft(volume),
            self.definition(volume),
            self.memory_of_disk(volume),
            self.note(volume),
            self.promotion(volume),
        ];
        let others = self.permits(volume).into_iter().chain([self.meta(volume)]);
        let unfinished = others.chain(files.clone()).map(|path| durable::unfinished(&path));
        unfinished.filter(|path| path.is_file()).try_for_each(|path| remove(&path))?;
        files.iter().try_for_each(|path| remove(path))?;
        self.remove_metadata(volume)
    }

    /// Removes the files with the metadata, the checksums and the pins of a volume.
    pub(crate) fn remove_metadata(&self, volume: &str) -> io::Result<()> {
        let files = [self.meta(volume), self.sums(volume), self.pins(volume)];
        files.iter().filter(|path| path.exists()).try_for_each(|path| durable::remove(path))
    }

    /// Returns the state that the previous process left, if it ran since the last boot.
    pub(crate) fn resume(&self, volume: &str) -> io::Result<Option<Resume>> {
        let bytes = match fs::read(self.note(volume)) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error),
        };
        let Ok(note) = serde_json::from_slice::<RunNote>(&bytes) else {
            tracing::warn!(volume, "cannot read the state of the last run: assuming a reboot");
            return Ok(None);
        };
        let resume = Resume { primary: note.primary, up_to_date: note.up_to_date };
        Ok((note.boot == boot_id()?).then_some(resume))
    }

    pub(crate) fn keep_note(&self, volume: &str, boot: &str, resume: Resume) -> io::Result<()> {
        let note = RunNote {
            boot: boot.to_owned(),
            primary: resume.primary,
            up_to_date: resume.up_to_date,
        };
        replace_note(&self.note(volume), serde_json::to_vec(&note)?)
    }

    fn attachment(&self, volume: &str) -> PathBuf {
        self.run.join("block").join(format!("{volume}.lease"))
    }

    /// Stores the state of a volume with leases for the next process, until the next boot.
    pub(crate) fn keep_attachment(&self, volume: &str, note: &impl Serialize) -> io::Result<()> {
        replace_note(&self.attachment(volume), serde_json::to_vec(&(boot_id()?, note))?)
    }

    /// Returns all of those. One that cannot be read is left out, as after a boot.
    pub(crate) fn attachments<T: serde::de::DeserializeOwned>(&self) -> io::Result<Vec<T>> {
        let (boot, mut all) = (boot_id()?, Vec::new());
        for entry in fs::read_dir(self.run.join("block"))? {
            let path = entry?.path();
            if path.extension().is_some_and(|ending| ending == "lease") {
                match serde_json::from_slice::<(String, T)>(&fs::read(&path)?) {
                    Ok((of, note)) => all.extend((of == boot).then_some(note)),
                    Err(error) => tracing::warn!(?path, %error, "cannot read a lease"),
                }
            }
        }
        Ok(all)
    }

    pub(crate) fn drop_attachment(&self, volume: &str) -> io::Result<()> {
        remove(&self.attachment(volume))
    }

    pub(crate) fn drop_note(&self, volume: &str) -> io::Result<()> {
        remove(&self.note(volume))
    }
}

fn read_definition(path: &Path) -> io::Result<VolumeSpec> {
    Ok(serde_json::from_slice(&fs::read(path)?)?)
}

/// Fails unless the file system of `file` has `bytes` free.
pub(crate) fn need_space(file: &File, bytes: u64) -> io::Result<()> {
    let system = rustix::fs::fstatvfs(file)?;
    let free = system.f_bfree.saturating_mul(system.f_frsize);
    if system.f_blocks > 0 && free < bytes {
        let why = format!("it needs {} KiB more, and {} KiB are free", bytes >> 10, free >> 10);
        return Err(io::Error::new(io::ErrorKind::StorageFull, why));
    }
    Ok(())
}

/// Allocates the first `len` bytes of a file, so that a full file system never stops a volume.
/// Takes no space if it fails.
pub(crate) fn reserve(file: &File, len: u64) -> io::Result<()> {
    let before = file.metadata()?.len();
    need_space(file, len.saturating_sub(before))?;
    match rustix::fs::fallocate(file, FallocateFlags::empty(), 0, len) {
        Err(rustix::io::Errno::OPNOTSUPP) if before < len => file.set_len(len),
        Ok(()) | Err(rustix::io::Errno::OPNOTSUPP) => Ok(()),
        Err(error) => file.set_len(before).and_then(|()| Err(error.into())),
    }
}

fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Replaces a file unless it has this content, so that a repeated request needs no free space.
pub(crate) fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    if fs::read(path).is_ok_and(|there| there == bytes) {
        return Ok(());
    }
    durable::replace(path, bytes, MODE)
}

/// Replaces a run note. If `/run` is full, it is written over the old one, whose last page mostly
/// has room. The next worker would else trust an old state.
fn replace_note(path: &Path, mut json: Vec<u8>) -> io::Result<()> {
    let new = durable::unfinished(path);
    match fs::write(&new, &json).and_then(|()| fs::rename(&new, path)) {
        Err(error) if error.kind() == io::ErrorKind::StorageFull && path.exists() => {
            let file = File::options().write(true).open(path)?;
            let old_len = usize::try_from(file.metadata()?.len()).map_err(io::Error::other)?;
            json.resize(json.len().max(old_len), b' ');
            // If there is no room, this fails before a byte of the old note has changed.
            rustix::fs::fallocate(&file, FallocateFlags::KEEP_SIZE, 0, number(json.len()))?;
            file.write_all_at(&json, 0)
        }
        other => other,
    }
}

/// Returns the mask of the replicas for which `so` holds.
pub(crate) fn mask(spec: &VolumeSpec, so: impl Fn(&ReplicaSpec) -> bool) -> u8 {
    let all = spec.replicas.iter().take(meta::MOST_REPLICAS).enumerate();
    all.filter(|(_, r)| so(r)).fold(0, |mask, (i, _)| mask | 1 << i)
}

/// Returns the mask of the replica numbers that `new` gives to another node than `old`.
pub(crate) fn renewed(old: &[ReplicaSpec], new: &[ReplicaSpec]) -> u8 {
    let is_new = |i: usize, r: &ReplicaSpec| {
        !r.node.is_empty() && old.get(i).is_none_or(|then| then.node != r.node)
    };
    let all = new.iter().take(meta::MOST_REPLICAS).enumerate();
    all.filter(|(i, r)| is_new(*i, r)).fold(0, |mask, (i, _)| mask | 1 << i)
}

/// Returns the path of the data disk on this node.
pub(crate) fn own_disk(spec: &VolumeSpec) -> &str {
    spec.replicas.iter().find(|r| r.node == spec.me).map_or("", |r| &r.disk)
}

/// Makes the state machine's configuration from a definition. `Err` says what is wrong with the
/// definition.
pub(crate) fn config(spec: &VolumeSpec) -> Result<Config, String> {
    let good = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    if spec.name.is_empty() || spec.name.starts_with('.') || !spec.name.chars().all(good) {
        return Err(format!(
            "volume name `{}` has other characters than letters, digits, `-`, `_`, `.`",
            spec.name
        ));
    }
    if spec.size_bytes == 0 || !spec.size_bytes.is_multiple_of(4096) {
        return Err(format!("a size of {} bytes is not a multiple of 4096", spec.size_bytes));
    }
    if spec.day0 == 0 {
        return Err("day-0 generation is zero".to_owned());
    }
    let count = spec.replicas.len();
    let me = spec.replicas.iter().position(|r| r.node == spec.me);
    let mut names: Vec<&str> = spec.replicas.iter().map(|r| r.node.as_str()).collect();
    names.retain(|name| !name.is_empty()); // unused replica numbers
    let nodes = names.len();
    names.sort_unstable();
    names.dedup();
    if names.len() != nodes || nodes == 0 || count > meta::MOST_REPLICAS {
        let most = meta::MOST_REPLICAS;
        return Err(format!("{count} replicas: 1 to {most} are possible, each on its own node"));
    }
    let me = me.ok_or_else(|| format!("node `{}` has no replica of this volume", spec.me))?;
    Ok(Config {
        index: crm_replica::ReplicaId(u8::try_from(me).map_err(|e| e.to_string())?),
        replicas: u8::try_from(count).map_err(|e| e.to_string())?,
        size: spec.size_bytes,
        first_generation: Generation(spec.first_generation.map_or(spec.day0, u64::from)),
        first_checkpoint: spec.first_checkpoint,
        assume_clean: spec.assume_clean,
        recorded: spec.recorded,
        free: mask(spec, |r| r.node.is_empty()),
        far: mask(spec, |r| spec.far.contains(&r.node)),
        ..plain_config(spec.day0)
    })
}

/// Returns the configuration of a volume without size and replicas.
pub(crate) const fn plain_config(day0: u64) -> Config {
    Config {
        index: crm_replica::ReplicaId(0),
        replicas: 0,
        size: 0,
        day0: Generation(day0),
        first_generation: Generation(day0),
        first_checkpoint: 0,
        assume_clean: false,
        recorded: false,
        free: 0,
        far: 0,
        renewed: 0,
        hot: crm_replica::activity::MOST_HOT,
        widening: crm_replica::Widening::USUAL,
        grace_ms: GRACE_MS,
        checkpoint_ms: crm_replica::CHECKPOINT_MS,
        room: None,
    }
}

/// Returns a random number that is not zero.
pub(crate) fn random() -> io::Result<u64> {
    let mut bytes = [0; 8];
    SystemRandom::new().fill(&mut bytes).map_err(|_| io::Error::other("no random bytes"))?;
    Ok(u64::from_le_bytes(bytes).max(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_forgotten_volume_leaves_no_unfinished_file() {
        let dir = tempfile::tempdir().unwrap();
        let places = Places::at(dir.path().join("data"), dir.path().join("run"));
        places.prepare().unwrap();
        let files = ["block/r0.disk", "block/r0.meta", "block/r0.forced", "volumes/r0.json"];
        let files = files.map(|name| places.data.join(format!("{name}.new")));
        for file in &files {
            fs::write(file, b"left by a crash").unwrap();
        }
        // The longest name that fits has no room for another ending.
        places.forget(&"r".repeat(246)).unwrap();
        assert!(files.iter().all(|file| file.exists()));
        places.forget("r0").unwrap();
        assert_eq!(files.iter().find(|file| file.exists()), None);
    }
}
