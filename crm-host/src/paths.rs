//! The directories of a node, and the environment variables that move them.

use std::path::{Path, PathBuf};

/// Default directory of settings, certificates and secrets.
pub const SETTINGS_DIR: &str = "/etc/crm";
/// Default directory of the state that survives a reboot.
pub const DATA_DIR: &str = "/var/lib/crm";
/// The udev rules of the package, which hide what is inside volumes.
pub const UDEV_RULES: &str = "/usr/lib/udev/rules.d/64-20-crm.rules";
/// The udev rules that list the disks of volumes. `crm-blockd` writes them.
pub const UDEV_DISKS: &str = "/etc/udev/rules.d/64-10-crm-disks.rules";

fn from_environment(variable: &str, default: PathBuf) -> PathBuf {
    std::env::var_os(variable).map_or(default, PathBuf::from)
}

/// Returns the file with the settings of this node: `CRM_CONFIG`, else `node.yaml`.
#[must_use]
pub fn settings_file() -> PathBuf {
    from_environment("CRM_CONFIG", Path::new(SETTINGS_DIR).join("node.yaml"))
}

/// Returns the directory of [`settings_file`].
#[must_use]
pub fn settings_dir() -> PathBuf {
    settings_file().parent().map_or_else(|| SETTINGS_DIR.into(), Path::to_owned)
}

/// Returns the directory of the state that survives a reboot: `CRM_DATA_DIR`, else [`DATA_DIR`].
#[must_use]
pub fn data_dir() -> PathBuf {
    from_environment("CRM_DATA_DIR", DATA_DIR.into())
}

/// Returns the directory of the state that ends with a reboot: `CRM_RUN_DIR`, else `/run/crm`.
#[must_use]
pub fn run_dir() -> PathBuf {
    from_environment("CRM_RUN_DIR", "/run/crm".into())
}

/// Returns the file that the keeper of `crm-blockd` locks as long as it runs.
#[must_use]
pub fn keeper_lock() -> PathBuf {
    run_dir().join("keeper.lock")
}
