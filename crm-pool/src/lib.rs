//! Makes, grows, copies and removes disks in a pool: a volume group of LVM, a thin pool, a dataset
//! of ZFS, or a directory.
//!
//! Every call blocks, has a time limit, and can be repeated after it was interrupted at any point.
//! The caller makes one call at a time for each pool.

mod blank;
mod devices;
mod directory;
mod limit;
mod lvm;
mod name;
mod tool;
mod zfs;

/// Returns the pool of plain logical volumes in a volume group. A disk is `/dev/GROUP/NAME`.
#[must_use]
pub fn lvm(group: &str) -> Box<dyn Pool> {
    Box::new(lvm::Lvm::new(group, None))
}

/// Returns a thin pool of LVM. A disk is `/dev/GROUP/NAME`.
#[must_use]
pub fn lvm_thin(group: &str, pool: &str) -> Box<dyn Pool> {
    Box::new(lvm::Lvm::new(group, Some(pool)))
}

/// Returns the pool of zvols in a dataset of ZFS. A disk is `/dev/zvol/DATASET/NAME`.
#[must_use]
pub fn zfs(dataset: &str) -> Box<dyn Pool> {
    Box::new(zfs::Zfs::new(dataset))
}

/// Returns the pool of sparse files in a directory. A disk is `PATH/NAME`.
#[must_use]
pub fn directory(path: &str) -> Box<dyn Pool> {
    Box::new(directory::Directory::new(path))
}

/// Why a call has failed: what, where, and what to do, in one sentence.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Error(pub String);

/// Returns the function that words the failure of a system call: `cannot VERB PATH: REASON`.
fn cannot<E: std::fmt::Display>(verb: &str, path: &std::path::Path) -> impl Fn(E) -> Error {
    move |error| Error(format!("cannot {verb} {}: {error}", path.display()))
}

impl Error {
    /// Adds the failure of the attempt to clean up after this one.
    fn after(self, cleanup: Result<(), Self>) -> Self {
        match cleanup {
            Ok(()) => self,
            Err(second) => Self(format!("{self}; cleaning up failed too: {second}")),
        }
    }
}

/// The node that uses a pool.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Owner {
    /// The uuid of its cluster.
    pub cluster: String,
    /// Its name.
    pub node: String,
}

/// How full a pool is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Space {
    /// Its capacity in bytes.
    pub total_bytes: u64,
    /// What is left of that.
    pub free_bytes: u64,
    /// How much of the metadata space of a thin pool of LVM is used.
    pub metadata_percent: Option<u8>,
    /// It can take snapshots.
    pub snapshots: bool,
}

/// A pool on this machine. Its disks and snapshots have names of at most 100 letters, digits, `_`,
/// `.` and `-` that begin with `crm-`. Each can be removed without harm to the others.
pub trait Pool: std::fmt::Debug + Send + Sync {
    /// Checks that [`Self::found`] or, without `blank`, [`Self::adopt`] would work. It changes
    /// nothing.
    ///
    /// # Errors
    /// A tool is missing, the disk holds something, or the pool is missing or somebody else's.
    fn check(&self, blank: Option<&str>) -> Result<(), Error>;

    /// Makes the pool on a blank block device.
    ///
    /// # Errors
    /// As [`Self::check`], or a tool fails. The disk is then blank again.
    fn found(&self, blank: &str) -> Result<(), Error>;

    /// Takes a pool that exists into use. What it holds stays.
    ///
    /// # Errors
    /// As [`Self::check`].
    fn adopt(&self) -> Result<(), Error>;

    /// Notes who uses the pool, or checks that nobody else does. Only a directory is easily seen by
    /// two nodes, and only it can tell. With `take_over`, this node gets what it had in an earlier
    /// cluster.
    ///
    /// # Errors
    /// It is missing, or belongs to another node or cluster.
    fn claim(&self, _owner: &Owner, _take_over: bool) -> Result<(), Error> {
        Ok(())
    }

    /// Returns how full it is.
    ///
    /// # Errors
    /// It is missing, or does not answer.
    fn space(&self) -> Result<Space, Error>;

    /// Returns the names of its disks and snapshots.
    ///
    /// # Errors
    /// As [`Self::space`].
    fn names(&self) -> Result<Vec<String>, Error>;

    /// Makes a disk that nobody has used yet, of at least this size, and makes it usable. It is
    /// blank, or a copy of the snapshot `origin`.
    ///
    /// # Errors
    /// There is no room, or a tool fails.
    fn make(&self, name: &str, bytes: u64, origin: Option<&str>) -> Result<(), Error>;

    /// Gives a disk at least this size, also while it is in use.
    ///
    /// # Errors
    /// It is missing, there is no room, or a tool fails.
    fn grow(&self, name: &str, bytes: u64) -> Result<(), Error>;

    /// Makes the path of a disk or a snapshot usable. It never makes a missing one.
    ///
    /// # Errors
    /// It is missing, or a tool fails.
    fn activate(&self, name: &str) -> Result<(), Error>;

    /// Takes a snapshot of a disk that is in use. Writes wait meanwhile, so it has to be quick.
    /// The snapshot survives a power cut when this returns.
    ///
    /// # Errors
    /// The pool cannot do that, the name is taken, or a tool fails.
    fn snapshot(&self, disk: &str, name: &str) -> Result<(), Error>;

    /// Removes a disk or a snapshot, and what an interrupted call has left of it. One that is
    /// missing counts as removed, if the pool is there.
    ///
    /// # Errors
    /// It is in use, the pool is missing, or a tool fails.
    fn remove(&self, name: &str) -> Result<(), Error>;
}
