//! A note that distinguishes a new data directory from an emptied one. `bootstrap` writes it, and
//! it is removed when raft has written its first data. An empty log without this note means that
//! votes were lost, so the node must not start.

use crm_host::durable;
use std::io;
use std::path::Path;

pub(crate) const FILE: &str = "birth";

/// How the node became a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Birth {
    /// It founded the cluster.
    Founded,
    /// It joined, and gets its data from the leader.
    Joined,
}

/// Writes the note.
pub(crate) fn note(dir: &Path, birth: Birth) -> io::Result<()> {
    let word = match birth {
        Birth::Founded => "founded",
        Birth::Joined => "joined",
    };
    durable::replace(&dir.join(FILE), word.as_bytes(), 0o600)
}

/// Returns whether to found the cluster; `None` if the log is empty but should not be.
pub(crate) fn check(dir: &Path, log_is_new: bool) -> io::Result<Option<bool>> {
    if !log_is_new {
        return Ok(Some(false));
    }
    match std::fs::read_to_string(dir.join(FILE)) {
        Ok(word) if word == "founded" => Ok(Some(true)),
        Ok(word) if word == "joined" => Ok(Some(false)),
        Ok(_) => Ok(None),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Removes the note.
pub(crate) fn done(dir: &Path) -> io::Result<()> {
    durable::remove(&dir.join(FILE))
}
