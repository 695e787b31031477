//! What both ends have to agree on: the port and the key.

use std::path::PathBuf;

/// The port of a remote node, unless another is configured.
pub(crate) const PORT: u16 = 3121;

/// Returns the file with the key that members and remote nodes share. Path and variable are those
/// of Pacemaker, so that existing keys stay where they are.
#[must_use]
pub fn key_file() -> PathBuf {
    std::env::var_os("PCMK_authkey_location")
        .map_or_else(|| "/etc/pacemaker/authkey".into(), PathBuf::from)
}
