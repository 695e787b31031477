//! Pools as configured, and the names of the disks in them (ADR-0045).

use crate::digest::digest;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// How many characters of a volume's name the name of its disk has at most.
const LABEL_MAX: usize = 60;
/// The name of a disk ends with this many hexadecimal digits.
const TAG_DIGITS: usize = 12;

/// Space on several nodes, from which the cluster makes the disks of volumes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pool {
    /// Name.
    pub name: String,
    /// Where the space is, by node.
    pub sites: BTreeMap<String, Site>,
}

/// What makes the disks of a pool.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PoolKind {
    /// A volume group.
    Lvm,
    /// A thin pool in a volume group.
    LvmThin,
    /// A dataset of ZFS.
    Zfs,
    /// A directory with sparse files.
    Directory,
}

impl PoolKind {
    /// All of them.
    pub const ALL: [Self; 4] = [Self::Lvm, Self::LvmThin, Self::Zfs, Self::Directory];

    /// Returns its name in the configuration.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Lvm => "lvm",
            Self::LvmThin => "lvm-thin",
            Self::Zfs => "zfs",
            Self::Directory => "directory",
        }
    }

    /// Returns whether a new disk reads as zeroes, and takes space only when it is written.
    #[must_use]
    pub const fn is_thin(self) -> bool {
        !matches!(self, Self::Lvm)
    }
}

/// The part of a pool on one node.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Site {
    /// Its kind.
    pub kind: PoolKind,
    /// `GROUP`, `GROUP/POOL`, the dataset, or the path of the directory.
    pub source: String,
}

impl fmt::Display for Site {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.kind.word(), self.source)
    }
}

fn is_plain(c: char) -> bool {
    c.is_ascii_alphanumeric() || "_.-".contains(c)
}

impl Site {
    /// The forms that [`Self::parse`] takes.
    pub const FORMS: &str = "lvm:GROUP, lvm-thin:GROUP/POOL, zfs:DATASET or directory:/PATH";

    /// Reads `KIND:SOURCE`.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (word, source) = text.split_once(':')?;
        let kind = PoolKind::ALL.into_iter().find(|kind| kind.word() == word)?;
        let source = source.strip_suffix('/').unwrap_or(source);
        Some(Self { kind, source: source.to_owned() }).filter(Self::is_valid)
    }

    /// Returns whether the source has the form of its kind. No tool takes it for an option then.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        let parts: Vec<&str> = self.source.split('/').collect();
        let named = |part: &&str| !matches!(*part, "" | "." | "..");
        let plain =
            |part: &&str| named(part) && !part.starts_with('-') && part.chars().all(is_plain);
        match (self.kind, parts.as_slice()) {
            (PoolKind::Lvm, [_]) | (PoolKind::LvmThin, [_, _]) | (PoolKind::Zfs, _) => {
                parts.iter().all(plain)
            }
            (PoolKind::Directory, ["", rest @ ..]) => {
                rest.first().is_some_and(|top| *top != "dev")
                    && rest.iter().all(named)
                    && !self.source.contains(char::is_control)
            }
            (PoolKind::Lvm | PoolKind::LvmThin | PoolKind::Directory, _) => false,
        }
    }

    /// Returns the directory in which its disks appear.
    #[must_use]
    pub fn directory(&self) -> String {
        match self.kind {
            PoolKind::Lvm | PoolKind::LvmThin => {
                format!("/dev/{}", self.source.split('/').next().unwrap_or_default())
            }
            PoolKind::Zfs => format!("/dev/zvol/{}", self.source),
            PoolKind::Directory => self.source.clone(),
        }
    }

    /// Returns the path of a new disk, which is also its id. `unique` must differ from that of each
    /// earlier disk with this label, so that a late request about an old disk never hits a new one.
    /// Two nodes that see the same source get different paths.
    #[must_use]
    pub fn new_disk(&self, node: &str, label: &str, unique: [u64; 2]) -> String {
        // LVM keeps some words with `_` for itself.
        let safe = |c: char| if is_plain(c) && c != '_' { c } else { '.' };
        let short: String = label.chars().take(LABEL_MAX).map(safe).collect();
        let place = format!("{node} {unique:?}");
        let facts = [("label".to_owned(), label.to_owned()), (String::new(), place)];
        let tag = digest(&facts.into()) >> (64 - 4 * TAG_DIGITS);
        format!("{}/crm-{short}-{tag:0TAG_DIGITS$x}", self.directory())
    }

    /// Returns the label in the path of a disk: the name of its volume, or `VOLUME.SNAPSHOT`.
    #[must_use]
    pub fn label(path: &str) -> Option<&str> {
        Some(path.rsplit_once("/crm-")?.1.rsplit_once('-')?.0)
    }

    /// Returns whether only one name gives this label. `a.b` is also that of `a_b` and of `a@b`.
    #[must_use]
    pub fn is_whole_name(label: &str) -> bool {
        !label.contains('.') && label.len() < LABEL_MAX
    }

    /// Returns whether a path is that of a disk in this site.
    #[must_use]
    pub fn holds(&self, path: &str) -> bool {
        let Some((directory, name)) = path.rsplit_once('/') else { return false };
        let tag = name.strip_prefix("crm-").and_then(|rest| rest.rsplit_once('-'));
        tag.is_some_and(|(label, tag)| {
            label.len() <= LABEL_MAX
                && label.chars().all(is_plain)
                && tag.len() == TAG_DIGITS
                && tag.chars().all(|c| c.is_ascii_hexdigit())
        }) && directory == self.directory()
    }
}

/// Returns the pool that a disk of a node is in, with its site there.
#[must_use]
pub fn pool_of<'a>(pools: &'a [Pool], node: &str, path: &str) -> Option<(&'a Pool, &'a Site)> {
    pools.iter().find_map(|pool| Some((pool, pool.sites.get(node).filter(|s| s.holds(path))?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_source_has_the_form_of_its_kind() {
        for good in ["lvm:vg0", "lvm-thin:vg0/thin", "zfs:tank/a/b", "directory:/srv/my pool"] {
            assert_eq!(Site::parse(good).unwrap().to_string(), good);
        }
        let bad = "lvm:a/b lvm:-f lvm: lvm-thin:a zfs:/a zfs:a@b directory:a directory:/ \
                   directory:/a/../b directory:/dev/shm dir:/a";
        assert_eq!(Vec::from_iter(bad.split(' ').filter_map(Site::parse)), []);
    }

    #[test]
    fn a_site_holds_only_the_disks_that_it_has_named() {
        let site = Site::parse("lvm-thin:vg/thin").unwrap();
        for label in ["r0", "a_tmeta", "größe", &"x".repeat(300)] {
            let path = site.new_disk("a", label, [1, 2]);
            assert!(site.holds(&path) && path.len() < 100 && !path.contains('_'), "{path}");
            assert_ne!(path, site.new_disk("a", label, [1, 3]));
            assert_ne!(path, site.new_disk("b", label, [1, 2]));
        }
        for other in ["/dev/vg/crm-r0", "/dev/vg/root", "/dev/vg2/crm-r0-0123456789ab"] {
            assert!(!site.holds(other), "{other}");
        }
    }
}
