//! Options and value formats that several commands share.

use clap::{Args, ValueEnum};

/// Output formats.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
pub(crate) enum Format {
    /// Text for people.
    #[default]
    Text,
    /// JSON for programs.
    Json,
}

/// Explains which state is not part of a file.
pub(super) const TEMPORARY: &str = "Temporary state is not part of a file: standby and maintenance of nodes; is-managed, maintenance and \
    target-role=Stopped of resources. `export` and `configure save` leave it out. `apply` and `configure load` do not \
    change it, unless the file sets it.";

/// Options to wait for the cluster.
#[derive(Debug, Clone, Copy, Args)]
pub(crate) struct WaitArgs {
    /// Wait until the cluster has carried out the change.
    #[arg(long)]
    pub(crate) wait: bool,
    /// How long to wait at most.
    #[arg(long, value_parser = duration_ms, default_value = "60s", value_name = "TIME")]
    pub(crate) timeout: u64,
}

pub(super) fn duration_ms(text: &str) -> Result<u64, String> {
    crm_core::cib::parse_duration_ms(text)
        .ok_or_else(|| format!("`{text}` is not a duration (examples: 60s, 500ms, 5min, 1h)"))
}

pub(super) fn yes_or_no(text: &str) -> Result<bool, String> {
    crm_core::cib::parse_bool(text).ok_or_else(|| format!("`{text}` is neither yes nor no"))
}

pub(super) fn replica(text: &str) -> Result<crm_core::cib::Replica, String> {
    match text.split_once(':') {
        Some((node, disk)) if !node.is_empty() && disk.starts_with('/') => {
            Ok(crm_core::cib::Replica { node: node.to_owned(), disk: disk.to_owned() })
        }
        _ => Err(format!("`{text}` is not NODE:DISK (example: alpha:/dev/sdb1)")),
    }
}
