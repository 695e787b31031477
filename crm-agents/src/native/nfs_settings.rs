//! The ports and parameters that all NFS servers share.

use super::context::{Context, Failure};
use crm_core::status::rc;
use std::path::{Path, PathBuf};

/// Port of NFS.
pub(super) const PORT: u16 = 2049;

/// Port of the mount protocol: fixed, so that clients need no port mapper.
pub(super) const MOUNT_PORT: u16 = 20_048;

/// Returns a parameter in seconds; default 10.
pub(super) fn seconds(context: &Context, name: &str) -> u64 {
    context.get(name).and_then(|v| v.parse().ok()).unwrap_or(10)
}

/// Returns the name under which NFS 4 clients know the service, on whatever node it runs (scope and
/// owner, RFC 8881 section 8.4.2.1). If a client finds another name after a move, it considers its
/// locks lost. No other service may have the same name, so it is random, and is stored with the
/// service's other state. `None` = there is no shared state, so clients cannot reclaim locks.
pub(super) fn scope(context: &Context) -> Result<Option<String>, Failure> {
    let shared = context.get("nfs_shared_infodir").map(PathBuf::from);
    let plain = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    if context.get("nfs_server_scope").is_some_and(|s| s.len() > 64 || !s.chars().all(plain)) {
        let why = "nfs_server_scope: at most 64 letters, digits, `-`, `_`, `.`";
        return Err(Failure::new(rc::ERR_CONFIGURED, why));
    }
    scope_in(context.get("nfs_server_scope"), shared.as_deref())
}

fn scope_in(given: Option<String>, shared: Option<&Path>) -> Result<Option<String>, Failure> {
    let (None, Some(shared)) = (&given, shared) else { return Ok(given) };
    let file = shared.join("server-scope");
    match std::fs::read_to_string(&file) {
        Ok(kept) if !kept.trim().is_empty() => return Ok(Some(kept.trim().to_owned())),
        Ok(_empty) => {}
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => {}
        Err(e) => return Err(Failure::io("read the service's name", &e)),
    }
    let made = std::fs::read_to_string("/proc/sys/kernel/random/uuid")
        .map_err(|e| Failure::io("make a name for the service", &e))?;
    std::fs::create_dir_all(shared)
        .and_then(|()| crm_host::durable::replace(&file, made.as_bytes(), 0o644))
        .map_err(|e| Failure::io("keep the service's name", &e))?;
    Ok(Some(made.trim().to_owned()))
}

/// The directory in which the server keeps what it knows of its clients.
pub(super) const STATE: &str = "/var/lib/nfs";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_node_serves_under_the_name_that_the_first_one_made() {
        let shared = tempfile::tempdir().unwrap();
        let first = scope_in(None, Some(shared.path())).unwrap().unwrap();
        assert!((1..=64).contains(&first.len()), "fits into a host name: {first}");
        assert_eq!(scope_in(None, Some(shared.path())).unwrap(), Some(first));
        let given = Some("files".to_owned());
        assert_eq!(scope_in(given.clone(), Some(shared.path())).unwrap(), given);
        assert_eq!(scope_in(None, None).unwrap(), None);
    }
}
