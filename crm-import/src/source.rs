//! A file to import: its text, its kind, and why it cannot be read.

use std::fmt;

/// One file to import.
#[derive(Clone, Copy, Debug)]
pub struct Source<'a> {
    /// The name to show in messages.
    pub name: &'a str,
    /// The decoded content, with `\n` line ends.
    pub text: &'a str,
}

impl Source<'_> {
    pub(crate) fn error(
        &self,
        line: usize,
        what: impl Into<String>,
        expected: &'static str,
    ) -> Error {
        Error { file: self.name.to_owned(), line, what: what.into(), expected }
    }
}

/// Why a file cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{file}:{line}: {what}; expected {expected}")]
pub struct Error {
    file: String,
    line: usize,
    what: String,
    expected: &'static str,
}

/// The program that a file belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The output of `pcs config`.
    Pcs,
    /// `corosync.conf`.
    Corosync,
    /// `drbd.conf`, the files that it includes, or the output of `drbdadm dump`.
    Drbd,
    /// `resources.cfg`, `groups.cfg` or `rules.cfg`.
    Proxmox,
    /// Variables of the role `ha_cluster`.
    Ansible,
    /// `haproxy.cfg`.
    Haproxy,
    /// `keepalived.conf`.
    Keepalived,
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Pcs => "the output of `pcs config`",
            Self::Corosync => "a configuration of Corosync",
            Self::Drbd => "a configuration of DRBD",
            Self::Proxmox => "a configuration of Proxmox HA",
            Self::Ansible => "a configuration of Ansible's ha_cluster role",
            Self::Haproxy => "a configuration of HAProxy",
            Self::Keepalived => "a configuration of keepalived",
        })
    }
}

/// Returns the size in bytes of a volume, given its name and its pairs of node and disk.
pub type Size<'a> = dyn Fn(&str, &[(&str, &str)]) -> Option<u64> + 'a;
