//! Deletes the keys of an ended membership and moves its other files aside, after the node was
//! removed (ADR-0014).

use super::first_start;
use crate::authority::votes;
use crate::consensus::{log, machine, succession};
use crate::identity::tls::{CA_KEY, DATA_KEY, HEARTBEAT_KEY, NEXT_KEY, NODE_KEY};
use crate::identity::token;
use crate::settings::Dirs;
use crate::surrender;
use crm_host::durable;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// File in the data directory of a removed node. It contains a message for people.
const NOTE: &str = "departed";
/// Files in the data directory that belong to a membership. `incarnation` stays, because it must
/// keep increasing.
pub(crate) const OWN: [&str; 8] = [
    succession::FILE,
    log::FILE,
    machine::FILE,
    first_start::FILE,
    token::FILE,
    votes::FILE,
    DATA_KEY,
    // Written by `crmd`.
    "volume-records.json",
];

/// Records that this membership has ended.
pub(crate) fn note(data: &Path, words: &str) -> io::Result<()> {
    durable::replace(&data.join(NOTE), words.as_bytes(), 0o600)
}

/// Returns the message for people, if this membership has ended.
pub(crate) fn noted(data: &Path) -> io::Result<Option<String>> {
    match fs::read_to_string(data.join(NOTE)) {
        Ok(words) => Ok(Some(words)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

fn aside(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".departed");
    PathBuf::from(name)
}

/// Deletes the keys of an ended membership, and those that earlier versions have put aside.
pub(crate) fn delete_keys(data: &Path, tls: &Path) -> io::Result<()> {
    for name in [CA_KEY, NODE_KEY, NEXT_KEY, HEARTBEAT_KEY] {
        durable::remove(&tls.join(name))?;
        durable::remove(&aside(tls).join(name))?;
    }
    durable::remove(&data.join(DATA_KEY))?;
    durable::remove(&aside(&data.join(DATA_KEY)))
}

/// Moves the files of an ended membership aside, so that the node can join again. They replace
/// those of an earlier one. Does nothing if the membership has not ended.
pub(crate) fn put_aside(dirs: &Dirs) -> io::Result<()> {
    if noted(&dirs.data)?.is_none() {
        return Ok(());
    }
    delete_keys(&dirs.data, &dirs.tls)?;
    let own = OWN.iter().map(|name| dirs.data.join(name));
    let also = [dirs.settings.clone(), dirs.tls.clone(), dirs.data.join(surrender::NOTE)];
    for path in own.chain(also) {
        let to = aside(&path);
        let found = fs::symlink_metadata(&path);
        if found.as_ref().is_err_and(|e| e.kind() == io::ErrorKind::NotFound) {
            continue;
        }
        if found?.is_dir() && to.exists() {
            fs::remove_dir_all(&to)?;
        }
        fs::rename(&path, &to)?;
    }
    durable::remove(&dirs.data.join(NOTE))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_membership_is_put_aside_only_when_it_is_over() {
        let root = tempfile::tempdir().unwrap();
        let dirs = Dirs {
            settings: root.path().join("node.yaml"),
            data: root.path().join("data"),
            tls: root.path().join("tls"),
        };
        let fill = |word: &str| {
            for dir in [&dirs.data, &dirs.tls] {
                fs::create_dir_all(dir).unwrap();
            }
            let files = [
                dirs.settings.clone(),
                dirs.tls.join("node.key"),
                dirs.tls.join("node.pem"),
                dirs.data.join("raft.redb"),
                dirs.data.join("quorum.json"),
                dirs.data.join("incarnation"),
            ];
            for file in files {
                fs::write(file, word).unwrap();
            }
        };
        fill("first");
        put_aside(&dirs).unwrap();
        assert!(dirs.settings.exists(), "a membership that goes on was put aside");
        for word in ["first", "second"] {
            fill(word);
            note(&dirs.data, "n1 was removed").unwrap();
            assert_eq!(noted(&dirs.data).unwrap().as_deref(), Some("n1 was removed"));
            put_aside(&dirs).unwrap();
            assert!(!dirs.settings.exists() && !dirs.tls.exists());
            assert!(!dirs.data.join("raft.redb").exists());
            assert!(!dirs.data.join("quorum.json").exists(), "a damaged one would survive");
            assert!(dirs.data.join("incarnation").exists(), "it must go on counting");
            assert_eq!(noted(&dirs.data).unwrap(), None);
            let kept = fs::read_to_string(root.path().join("tls.departed/node.pem")).unwrap();
            assert!(!root.path().join("tls.departed/node.key").exists());
            assert_eq!(kept, word);
        }
    }
}
