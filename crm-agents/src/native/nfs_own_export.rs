//! An export of the built-in NFS server.

use super::context::Failure;
use super::export_options::{Access, Options};
use crm_core::status::rc;
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};

/// An exported directory, as stored in a file below [`super::nfs_own::exports_dir`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Export {
    /// Directory.
    pub(super) directory: PathBuf,
    /// Number of the export, the same on every node.
    pub(super) id: u64,
    /// Refuse writes.
    pub(super) read_only: bool,
}

impl Export {
    /// Makes an export. Refuses options that this server does not support: it does not distinguish
    /// clients or users.
    pub(super) fn new(
        directory: &str,
        clients: &str,
        options: &str,
        id: u16,
    ) -> Result<Self, Failure> {
        let options = Options::parse(options)?;
        let refuse = |why: &str| Err(Failure::new(rc::ERR_CONFIGURED, why));
        if clients != "*" {
            return refuse(
                "the NFS server of a user namespace serves all clients: clientspec=\"*\"",
            );
        }
        if options.root_squash || options.all_squash {
            return refuse("the NFS server of a user namespace has one user: no_root_squash");
        }
        let read_only = options.access != Access::Write;
        Ok(Self { directory: PathBuf::from(directory), id: u64::from(id), read_only })
    }

    /// Writes the export to `file`. The server reads the directory of exports at every request.
    pub(super) fn write(&self, file: &Path) -> Result<(), Failure> {
        let fail = |e: &dyn std::fmt::Display| Failure::io("write the export", e);
        if let Some(parent) = file.parent() {
            std::fs::create_dir_all(parent).map_err(|e| fail(&e))?;
        }
        let text = serde_json::to_string(self).map_err(|e| fail(&e))?;
        // The rename ensures that the server never reads a partial file.
        let fresh = file.with_added_extension("new");
        std::fs::write(&fresh, text).map_err(|e| fail(&e))?;
        std::fs::rename(&fresh, file).map_err(|e| fail(&e))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_cannot_be_kept_is_refused() {
        let export = Export::new("/srv", "*", "rw,no_root_squash", 7).unwrap();
        assert_eq!((export.id, export.read_only), (7, false));
        assert!(Export::new("/srv", "*", "no_root_squash", 7).unwrap().read_only);
        assert!(Export::new("/srv", "10.0.0.0/8", "rw,no_root_squash", 7).is_err());
        assert!(Export::new("/srv", "*", "rw", 7).is_err());
    }
}
