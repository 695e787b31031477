//! Writes files that must survive a crash: to a new file first, which is synced and renamed; then
//! the directory is synced.

use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// Replaces or creates `path` with `bytes` and the permissions `mode`. After a crash, the file has
/// either its old or its new content.
///
/// # Errors
/// The file or its directory cannot be written.
pub fn replace(path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    replace_with(path, mode, |file| file.write_all(bytes))
}

/// Like [`replace`], with the content that `fill` writes.
///
/// # Errors
/// Those of [`replace`] and of `fill`.
pub fn replace_with(
    path: &Path,
    mode: u32,
    fill: impl FnOnce(&mut fs::File) -> io::Result<()>,
) -> io::Result<()> {
    let beside = unfinished(path);
    if let Err(error) = fs::remove_file(&beside)
        && error.kind() != io::ErrorKind::NotFound
    {
        return Err(error);
    }
    let mut file = fs::OpenOptions::new().write(true).create_new(true).mode(mode).open(&beside)?;
    let written = fill(&mut file).and_then(|()| file.sync_all());
    if let Err(error) = written.and_then(|()| fs::rename(&beside, path)) {
        return Err(match fs::remove_file(&beside) {
            Ok(()) => error,
            Err(also) => {
                io::Error::new(error.kind(), format!("{error}; {}: {also}", beside.display()))
            }
        });
    }
    sync_dir(path)
}

/// Returns the file that a crash during [`replace`] leaves behind.
#[must_use]
pub fn unfinished(path: &Path) -> PathBuf {
    path.with_added_extension("new")
}

/// Removes a file. A missing file is not an error.
///
/// # Errors
/// Its directory cannot be written.
pub fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Ok(()) => sync_dir(path),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}

/// Makes the name of a new file durable.
///
/// # Errors
/// Its directory cannot be synced.
pub fn sync_dir(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), |dir| fs::File::open(dir)?.sync_all())
}

/// Gives a file a name that is free. That is checked first, because NFS cannot refuse to replace.
///
/// # Errors
/// The name is taken, or the file system fails.
pub fn rename_new(from: &Path, to: &Path) -> io::Result<()> {
    if to.symlink_metadata().is_ok() {
        let why = format!("{} exists already", to.display());
        return Err(io::Error::new(io::ErrorKind::AlreadyExists, why));
    }
    fs::rename(from, to)?;
    sync_dir(&std::path::absolute(to)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn an_interrupted_write_keeps_the_old_content_and_does_not_affect_the_next() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("node.key");
        replace(&path, b"old", 0o644).unwrap();
        let half = |file: &mut fs::File| {
            file.write_all(b"half").and_then(|()| Err(io::Error::other("full")))
        };
        assert!(replace_with(&path, 0o644, half).is_err());
        assert_eq!(fs::read(&path).unwrap(), b"old");
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
        fs::write(dir.path().join("node.key.new"), b"left by a crash").unwrap();
        replace(&path, b"new", 0o600).unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"new");
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        remove(&path).unwrap();
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
        fs::create_dir(&path).unwrap();
        assert!(replace(&path, b"cannot be renamed", 0o600).is_err());
        assert!(!unfinished(&path).exists());
    }
}
