//! The secrets with which people and programs use `crm web` (ADR-0044).
//!
//! A token of the API is in the log, so it works on every member. A login to the page is a file on
//! one node, so it works without a quorum. Only hashes are stored.

use crm_core::access::{Grant, Role};
use crm_core::secret::Content;
use crm_core::store::State;
use ring::rand::SecureRandom;
use std::fmt::Write as _;
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;

/// How long a link is good.
const LINK_MS: u64 = 60_000;
/// How long a login lasts.
const SESSION_MS: u64 = 12 * 3_600_000;
/// How many links, and how many sessions, a node keeps.
const FILES_MAX: usize = 1_000;

/// What a secret in a file is good for.
#[derive(Debug, Clone, Copy)]
enum Kind {
    Link,
    Session,
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        let _infallible = write!(text, "{byte:02x}");
        text
    })
}

pub(crate) fn hash(secret: &Content) -> String {
    hex(ring::digest::digest(&ring::digest::SHA256, secret.0.as_bytes()).as_ref())
}

/// Returns a new secret, and the record that stands for it.
pub(crate) fn grant(role: Role, by: &str, for_ms: u64) -> io::Result<(String, Grant)> {
    let mut bytes = [0; 32];
    ring::rand::SystemRandom::new()
        .fill(&mut bytes)
        .map_err(|_| io::Error::other("no random bytes"))?;
    let secret = Content(format!("crm_{}", hex(&bytes)));
    let (hash, until_ms) = (hash(&secret), crm_host::wall_ms().saturating_add(for_ms));
    Ok((secret.0, Grant { hash, role, by: by.to_owned(), until_ms }))
}

impl Kind {
    /// The files are in memory, so reading them does not block.
    fn dir(self) -> PathBuf {
        crm_host::paths::run_dir().join(if matches!(self, Self::Link) {
            "links"
        } else {
            "sessions"
        })
    }

    fn read(self, hash: &str) -> Option<Grant> {
        let grant: Grant = serde_json::from_slice(&fs::read(self.dir().join(hash)).ok()?).ok()?;
        (crm_host::wall_ms() < grant.until_ms).then_some(grant)
    }

    fn create(self, role: Role, by: &str, for_ms: u64) -> io::Result<String> {
        DirBuilder::new().recursive(true).mode(0o700).create(self.dir())?;
        let mut count = 0;
        for entry in fs::read_dir(self.dir())? {
            let entry = entry?;
            match self.read(&entry.file_name().to_string_lossy()) {
                Some(_) => count += 1,
                None => fs::remove_file(entry.path())?,
            }
        }
        if count >= FILES_MAX {
            return Err(io::Error::other(format!("this node has {FILES_MAX} logins already")));
        }
        let (secret, grant) = grant(role, by, for_ms)?;
        crm_host::durable::replace(
            &self.dir().join(&grant.hash),
            &serde_json::to_vec(&grant)?,
            0o600,
        )?;
        Ok(secret)
    }
}

/// Returns the secret of a new link.
pub(crate) fn link(role: Role, by: &str) -> io::Result<String> {
    Kind::Link.create(role, by, LINK_MS)
}

/// Uses a link up, and returns the secret of a new session; `None` if the link is not good.
pub(crate) fn redeem(secret: &Content) -> io::Result<Option<String>> {
    let hash = hash(secret);
    let Some(Grant { role, by, .. }) = Kind::Link.read(&hash) else { return Ok(None) };
    // Of two who come at once, only one can remove the file.
    fs::remove_file(Kind::Link.dir().join(hash))?;
    Kind::Session.create(role, &by, SESSION_MS).map(Some)
}

/// Ends a session. A token of the API stays.
pub(crate) fn end(hash: &str) -> io::Result<()> {
    Kind::Session.read(hash).map_or(Ok(()), |_| fs::remove_file(Kind::Session.dir().join(hash)))
}

/// Returns the name and the role that a secret with this hash has now.
pub(crate) fn holder(state: &State, hash: &str) -> Option<(String, Role)> {
    match state.tokens.iter().find(|(_, grant)| grant.hash == hash) {
        Some((name, grant)) => {
            (crm_host::wall_ms() < grant.until_ms).then(|| (format!("token {name}"), grant.role))
        }
        None => Kind::Session.read(hash).map(|grant| (format!("{} (web)", grant.by), grant.role)),
    }
}
