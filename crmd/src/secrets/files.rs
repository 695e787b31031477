//! The files of the secrets that the nodes share, and the record of their versions.

use crm_core::secret::{Content, is_shared};
use crm_core::store::SecretVersion;
use crm_host::durable;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use tokio::sync::watch;

/// A secret that was set on this node. It is stored before the log names it, so that the log never
/// names a version that no node has. It replaces the file only after that.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Offer {
    pub(super) id: String,
    pub(super) content: Content,
}

/// What this node has, by the name of the file.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Record {
    /// Versions of an earlier membership belong to another log, and do not count.
    raft_id: u64,
    pub(super) versions: BTreeMap<String, SecretVersion>,
    pub(super) offers: BTreeMap<String, Offer>,
}

/// The secrets on the disk of this node. The methods block.
#[derive(Debug)]
pub(super) struct Files {
    pub(super) dir: PathBuf,
    /// Always equal to what `record_file` holds.
    pub(super) record: watch::Sender<Record>,
    record_file: PathBuf,
    writing: Mutex<()>,
}

impl Files {
    /// Reads the record. Without one, this node gets all secrets again.
    pub(super) fn open(dir: PathBuf, data_dir: &Path, raft_id: u64) -> Self {
        let record_file = data_dir.join("secrets.json");
        let read = std::fs::read(&record_file);
        let record = match read.and_then(|bytes| Ok(serde_json::from_slice::<Record>(&bytes)?)) {
            Ok(record) if record.raft_id == raft_id => record,
            other => {
                if let Some(error) = other.err().filter(|e| e.kind() != io::ErrorKind::NotFound) {
                    tracing::warn!(error = %error.kind(), "cannot read {}", record_file.display());
                }
                Record { raft_id, ..Record::default() }
            }
        };
        Self { dir, record: watch::Sender::new(record), record_file, writing: Mutex::new(()) }
    }

    fn change(&self, change: impl FnOnce(&mut Record) -> io::Result<()>) -> io::Result<()> {
        let _writing = self.writing.lock().unwrap_or_else(PoisonError::into_inner);
        let mut record = self.record.borrow().clone();
        change(&mut record)?;
        durable::replace(&self.record_file, &serde_json::to_vec(&record)?, 0o600)?;
        self.record.send_replace(record);
        Ok(())
    }

    /// Stores an offer, or withdraws it.
    pub(super) fn offer(&self, name: String, offer: Option<Offer>) -> io::Result<()> {
        self.change(|record| {
            match offer {
                Some(offer) => record.offers.insert(name, offer),
                None => record.offers.remove(&name),
            };
            Ok(())
        })
    }

    /// Writes a file, and then its version. So the record never claims more than the file has.
    pub(super) fn install(
        &self,
        name: String,
        version: Option<SecretVersion>,
        content: &Content,
    ) -> io::Result<()> {
        self.change(|record| {
            let offered = record.offers.get(&name).map(|offer| &offer.id);
            let own = version.as_ref().is_some_and(|version| offered == Some(&version.id));
            // A newer one may have come while this one was on its way.
            let overtaken = record.versions.get(&name).is_some_and(|held| {
                version.as_ref().is_none_or(|version| version.serial < held.serial)
            });
            let path = self.dir.join(&name);
            if overtaken && !own && path.exists() {
                return Ok(());
            }
            durable::replace(&path, content.0.as_bytes(), 0o600)?;
            if own {
                record.offers.remove(&name);
            }
            match version {
                Some(version) => record.versions.insert(name, version),
                None => record.versions.remove(&name),
            };
            Ok(())
        })
    }

    /// Reads a file for another node.
    pub(super) fn read(&self, name: &str) -> io::Result<Content> {
        let path = self.dir.join(name);
        if !is_shared(name) || !path.is_file() {
            return Err(io::Error::other("this node has no such secret"));
        }
        let content = Content(crm_host::input::read_to_string(path)?);
        content.check().map_err(io::Error::other)?;
        Ok(content)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn version(serial: u64, id: &str) -> Option<SecretVersion> {
        Some(SecretVersion { serial, id: id.to_owned() })
    }

    #[test]
    fn an_offer_survives_a_restart_and_leaves_the_file_alone_until_it_is_installed() {
        let dir = tempfile::tempdir().unwrap();
        let open = |raft_id| Files::open(dir.path().to_owned(), dir.path(), raft_id);
        let (name, [old, new]) = ("secret.a", ["old", "new"].map(|text| Content(text.to_owned())));
        let files = open(1);
        files.install(name.to_owned(), version(1, "x"), &old).unwrap();
        files
            .offer(name.to_owned(), Some(Offer { id: "y".to_owned(), content: new.clone() }))
            .unwrap();
        let files = open(1);
        assert_eq!(files.read(name).unwrap().0, "old");
        let offer = files.record.borrow().offers[name].clone();
        files.install(name.to_owned(), version(2, &offer.id), &offer.content).unwrap();
        files.install(name.to_owned(), version(1, "x"), &old).unwrap();
        assert_eq!(files.read(name).unwrap().0, "new");
        assert!(!std::fs::read_to_string(&files.record_file).unwrap().contains("new"));
        assert!(files.read("secrets.json").is_err(), "another file was given out");
        assert!(open(2).record.borrow().versions.is_empty());
    }
}
