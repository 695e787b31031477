//! A pool of sparse files in a directory. Snapshots and copies are reflinks.

use crate::devices::Device;
use crate::limit::{USUAL, within};
use crate::{Error, Owner, Pool, Space, cannot, name, tool};
use crm_host::durable;
use rustix::fs::{Access, Mode, OFlags, XattrFlags, fgetxattr, fsetxattr, ioctl_ficlone};
use rustix::io::Errno;
use std::fs::{self, File, TryLockError};
use std::io::ErrorKind;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// An empty file. Without it, a file system that is not mounted would look like an empty pool.
const MARK: &str = ".crm-pool";
/// The extended attribute of that file with `CLUSTER NODE`.
const OWNER: &str = "user.crm.owner";
/// The magic numbers of tmpfs and ramfs.
const IN_MEMORY: [u32; 2] = [0x0102_1994, 0x8584_58f6];
/// How long the reflink of a snapshot may take. Reads and writes of the disk wait meanwhile.
const SNAPSHOT_LIMIT: Duration = Duration::from_secs(1);
/// The same for a new disk, whose origin nobody uses. It has to end also when the call is late.
const COPY_LIMIT: Duration = Duration::from_secs(24 * 3600);
/// The exit code of `timeout` for a program that it has ended.
const TIMED_OUT: i32 = 124;

/// The pool in this directory.
#[derive(Debug)]
pub(crate) struct Directory(PathBuf);

impl Directory {
    pub(crate) fn new(path: &str) -> Self {
        Self(path.into())
    }

    /// Runs `work` on the directory, if it has the mark.
    fn marked<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Path) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        within(USUAL, &self.0, |dir| {
            if !exists(&dir.join(MARK))? {
                let dir = dir.display();
                return Err(Error(format!(
                    "{dir} has no file {MARK}: mount its file system; if the pool was made before \
                     the mount and has no disks, run `mkdir -p {dir} && touch {dir}/{MARK}` after it"
                )));
            }
            work(dir)
        })
    }

    fn file(&self, name: &str) -> Result<PathBuf, Error> {
        name::check(name).map(|()| self.0.join(name))
    }
}

impl Pool for Directory {
    fn check(&self, blank: Option<&str>) -> Result<(), Error> {
        blank.map_or_else(|| within(USUAL, &self.0, suitable), |blank| self.found(blank))
    }

    fn found(&self, blank: &str) -> Result<(), Error> {
        Err(Error(format!(
            "a directory pool takes no disk: run `mkfs.xfs {blank}`, mount it at {} for good, and \
             create the pool without the disk",
            self.0.display()
        )))
    }

    fn adopt(&self) -> Result<(), Error> {
        within(USUAL, &self.0, |dir| {
            suitable(dir)?;
            if !exists(dir)? {
                fs::DirBuilder::new().mode(0o700).create(dir).map_err(cannot("make", dir))?;
            }
            durable::sync_dir(dir).map_err(cannot("sync", dir))?;
            let mark = dir.join(MARK);
            sync(&open(&mark, OFlags::CREATE)?, &mark)
        })
    }

    fn claim(&self, owner: &Owner, take_over: bool) -> Result<(), Error> {
        let owner = owner.clone();
        self.marked(move |dir| claim(dir, &owner, take_over))
    }

    fn space(&self) -> Result<Space, Error> {
        self.marked(|dir| {
            let found = rustix::fs::statvfs(dir).map_err(cannot("measure", dir))?;
            Ok(Space {
                total_bytes: found.f_blocks.saturating_mul(found.f_frsize),
                free_bytes: found.f_bavail.saturating_mul(found.f_frsize),
                metadata_percent: None,
                snapshots: has_reflinks(dir)?,
            })
        })
    }

    fn names(&self) -> Result<Vec<String>, Error> {
        self.marked(names)
    }

    fn make(&self, name: &str, bytes: u64, origin: Option<&str>) -> Result<(), Error> {
        let (path, bytes) = (self.file(name)?, name::size(bytes, 1)?);
        let origin = origin.map(|origin| self.file(origin)).transpose()?;
        self.marked(move |_| {
            if exists(&path)? {
                grow(&path, bytes)
            } else {
                create(&path, bytes, origin.as_deref().map(|origin| (origin, COPY_LIMIT)))
            }
        })
    }

    fn grow(&self, name: &str, bytes: u64) -> Result<(), Error> {
        let (path, bytes) = (self.file(name)?, name::size(bytes, 1)?);
        self.marked(move |_| grow(&path, bytes))
    }

    fn activate(&self, name: &str) -> Result<(), Error> {
        let path = self.file(name)?;
        self.marked(move |_| open(&path, OFlags::empty()).map(drop))
    }

    fn snapshot(&self, disk: &str, name: &str) -> Result<(), Error> {
        let (disk, path) = (self.file(disk)?, self.file(name)?);
        self.marked(move |_| {
            if exists(&path)? {
                return Err(Error(format!("{} exists: choose another name", path.display())));
            }
            create(&path, 0, Some((&disk, SNAPSHOT_LIMIT)))
        })
    }

    fn remove(&self, name: &str) -> Result<(), Error> {
        let path = self.file(name)?;
        self.marked(move |_| {
            // Whoever has the file open would go on writing to a disk that is gone.
            if exists(&path)? && is_open(&path)? {
                return Err(Error(format!("{} is in use", path.display())));
            }
            discard(&unfinished(&path))?;
            discard(&path)?;
            // An interrupted call may have removed it without a sync.
            durable::sync_dir(&path).map_err(cannot("sync", &path))
        })
    }
}

/// Refuses a place that cannot keep replicas.
fn suitable(dir: &Path) -> Result<(), Error> {
    let refuse = |why: &str| Err(Error(format!("{} {why}", dir.display())));
    if !dir.is_absolute() {
        return refuse("is not an absolute path: begin with `/`");
    }
    let place = if exists(dir)? { dir } else { dir.parent().unwrap_or(dir) };
    if !exists(place)? {
        return refuse("and the directory above it are missing: mount or make that one");
    }
    let found = fs::metadata(place).map_err(cannot("use", place))?;
    if !found.is_dir() {
        return refuse("is not a directory: name one");
    }
    let kind = rustix::fs::statfs(place).map_err(cannot("use", place))?.f_type;
    if u32::try_from(kind).is_ok_and(|kind| IN_MEMORY.contains(&kind)) {
        return refuse("is in memory (tmpfs): name a directory on a disk");
    }
    if Device::numbered(found.dev()).map_or(Ok(false), |device| device.is_on_volume())? {
        return refuse("is on a volume or a network disk: name a directory on a local disk");
    }
    rustix::fs::access(place, Access::WRITE_OK).map_err(cannot("write to", place))
}

/// Writes the owner on the mark, unless it has one. A file system without extended attributes, or
/// without room for one, is taken as it is.
fn claim(dir: &Path, Owner { cluster, node }: &Owner, take_over: bool) -> Result<(), Error> {
    let path = dir.join(MARK);
    let mine = format!("{cluster} {node}");
    let (mark, mut bytes) = (open(&path, OFlags::empty())?, [0; 512]);
    let flags = match fgetxattr(&mark, OWNER, &mut bytes[..]) {
        Err(Errno::OPNOTSUPP) => return Ok(()),
        Err(Errno::NODATA) => XattrFlags::CREATE,
        read => {
            let theirs = String::from_utf8_lossy(&bytes[..read.map_err(cannot("read", &path))?]);
            let (their_cluster, their_node) = theirs.split_once(' ').unwrap_or_default();
            if theirs == mine {
                return Ok(());
            }
            if !take_over || their_node != node || has_open_disk(dir)? {
                let of = if their_cluster == cluster { "" } else { " of another cluster" };
                return Err(Error(format!(
                    "{} is the pool of the node {their_node}{of}: give each node a directory of its \
                     own; if that node is gone, run `rm {1} && touch {1}`",
                    dir.display(),
                    path.display()
                )));
            }
            XattrFlags::REPLACE
        }
    };
    match fsetxattr(&mark, OWNER, mine.as_bytes(), flags) {
        Err(Errno::OPNOTSUPP | Errno::NOSPC | Errno::DQUOT) => Ok(()),
        set => set.map_err(cannot("write to", &path)).and_then(|()| sync(&mark, &path)),
    }
}

/// Returns whether a replica uses a disk in this directory.
fn has_open_disk(dir: &Path) -> Result<bool, Error> {
    names(dir)?.iter().try_fold(false, |found, name| Ok(found || is_open(&dir.join(name))?))
}

fn is_open(path: &Path) -> Result<bool, Error> {
    match open(path, OFlags::empty())?.try_lock() {
        Err(TryLockError::WouldBlock) => Ok(true),
        locked => locked.map(|()| false).map_err(cannot("lock", path)),
    }
}

fn names(dir: &Path) -> Result<Vec<String>, Error> {
    let mut names = Vec::new();
    for entry in fs::read_dir(dir).map_err(cannot("list", dir))? {
        let entry = entry.map_err(cannot("list", dir))?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if name::is_ours(&name) && entry.file_type().map_err(cannot("list", dir))?.is_file() {
            names.push(name);
        }
    }
    names.sort();
    Ok(names)
}

/// Clones the empty mark onto itself. That needs no space, so it also works in a full pool.
fn has_reflinks(dir: &Path) -> Result<bool, Error> {
    let mark = open(&dir.join(MARK), OFlags::empty())?;
    match ioctl_ficlone(&mark, &mark) {
        Err(Errno::OPNOTSUPP | Errno::NOTTY | Errno::INVAL | Errno::XDEV) => Ok(false),
        cloned => cloned.map(|()| true).map_err(cannot("try a reflink in", dir)),
    }
}

fn exists(path: &Path) -> Result<bool, Error> {
    match fs::symlink_metadata(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        found => found.map(|_| true).map_err(cannot("use", path)),
    }
}

fn open(path: &Path, more: OFlags) -> Result<File, Error> {
    let flags = OFlags::RDWR | OFlags::NOFOLLOW | OFlags::CLOEXEC | more;
    rustix::fs::open(path, flags, Mode::RUSR | Mode::WUSR)
        .map(File::from)
        .map_err(cannot("open", path))
}

fn sync(file: &File, path: &Path) -> Result<(), Error> {
    file.sync_all().and_then(|()| durable::sync_dir(path)).map_err(cannot("sync", path))
}

fn discard(path: &Path) -> Result<(), Error> {
    durable::remove(path).map_err(cannot("remove", path))
}

/// Returns where a file is until it is complete. No disk can have that name.
fn unfinished(path: &Path) -> PathBuf {
    path.with_file_name(format!(".{}.new", path.file_name().unwrap_or_default().display()))
}

fn lengthen(file: &File, bytes: u64) -> std::io::Result<()> {
    if file.metadata()?.len() < bytes { file.set_len(bytes) } else { Ok(()) }
}

fn grow(path: &Path, bytes: u64) -> Result<(), Error> {
    let file = open(path, OFlags::empty())?;
    lengthen(&file, bytes).map_err(cannot("grow", path))?;
    sync(&file, path)
}

/// Gives the empty file `copy` the blocks of `origin`.
///
/// The kernel locks `origin` for a time that grows with its extents, and gives up only when the
/// caller is killed. So a child does it, and its limit holds also if this process dies or hangs.
fn reflink(origin: &Path, copy: &Path, limit: Duration) -> Result<(), Error> {
    let length = |path| {
        open(path, OFlags::empty())?.metadata().map(|it| it.len()).map_err(cannot("measure", path))
    };
    let (whole, from, to) = (length(origin)?, origin.to_string_lossy(), copy.to_string_lossy());
    if !has_reflinks(origin.parent().unwrap_or(origin))? {
        return Err(Error(format!(
            "the file system of {from} has no reflinks: use XFS or Btrfs for snapshots"
        )));
    }
    let seconds = limit.as_secs().to_string();
    let words = ["--", &seconds, "cp", "--reflink=always", "--", &from, &to];
    let ended = tool::output("timeout", &words, limit + USUAL)?;
    if ended.status.code() == Some(TIMED_OUT) {
        return Err(Error(format!(
            "the reflink of {from} takes more than {seconds} s: check its disk; if it has too many \
             extents, move the volume to a pool on LVM thin"
        )));
    }
    ended.text().map_err(|Error(why)| Error(format!("cannot clone {from}: {why}")))?;
    // Some kernels report success when a reflink fails half way.
    if length(copy)? < whole {
        return Err(Error(format!("only a part of {from} was copied: check the pool's space")));
    }
    Ok(())
}

/// Makes a file that appears complete or not at all. An origin comes with a time limit.
fn create(path: &Path, bytes: u64, origin: Option<(&Path, Duration)>) -> Result<(), Error> {
    let beside = unfinished(path);
    discard(&beside)?;
    let fill = || {
        let file = open(&beside, OFlags::CREATE | OFlags::EXCL)?;
        if let Some((origin, limit)) = origin {
            reflink(origin, &beside, limit)?;
        }
        lengthen(&file, bytes)
            .and_then(|()| file.sync_all())
            .and_then(|()| fs::rename(&beside, path))
            .and_then(|()| durable::sync_dir(path))
            .map_err(cannot("make", path))
    };
    fill().map_err(|error| error.after(discard(&beside)))
}
