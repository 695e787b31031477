//! The settings that a node reads at its start, `node.yaml`. `bootstrap` writes the file, the
//! daemon reads it.

use crm_core::cib::parse_duration_ms;
use crm_core::store::MemberRole;
use crm_host::{durable, paths};
use crm_quorum::Failover;
use serde::{Deserialize, Serialize};
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;
use thiserror::Error;

/// Port of the peer API (TCP) and of the heartbeats (UDP).
pub const PORT: u16 = 7631;
/// Maximum number of a node's addresses, one per link (the same as in knet).
pub const LINKS_MAX: usize = 8;

/// Why the settings cannot be used.
#[derive(Debug, Error)]
pub enum SettingsError {
    /// The file does not exist: the node is not in a cluster.
    #[error("`{path}` does not exist; run `crm cluster init` or `crm cluster join` first")]
    Missing {
        /// The file.
        path: PathBuf,
    },
    /// The file cannot be read.
    #[error("cannot read `{path}`")]
    Read {
        /// The file.
        path: PathBuf,
        /// Why.
        #[source]
        source: io::Error,
    },
    /// The file cannot be written.
    #[error("cannot write `{path}`")]
    Write {
        /// The file.
        path: PathBuf,
        /// Why.
        #[source]
        source: io::Error,
    },
    /// The file's content is not valid.
    #[error("`{path}` is not valid: {why}")]
    Invalid {
        /// The file.
        path: PathBuf,
        /// Why.
        why: String,
    },
}

/// The cluster's name and identity.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Cluster {
    /// Name for people.
    pub name: String,
    /// Identity, used in certificates, tokens and the lineage.
    pub uuid: String,
}

/// The addresses of a node, one per link. Link i of a node connects to link i of another node. A
/// link that only one of the two has is not used between them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Addresses {
    /// `HOST:PORT` of the first link.
    pub address: String,
    /// `HOST:PORT` of each further link.
    pub links: Vec<String>,
}

impl From<&str> for Addresses {
    fn from(address: &str) -> Self {
        Self { address: address.to_owned(), links: Vec::new() }
    }
}

impl From<&String> for Addresses {
    fn from(address: &String) -> Self {
        Self::from(address.as_str())
    }
}

impl Addresses {
    /// Returns all addresses, in link order.
    pub fn all(&self) -> impl Iterator<Item = &String> {
        std::iter::once(&self.address).chain(&self.links)
    }

    /// Checks whether these can be a node's addresses.
    ///
    /// # Errors
    /// With the reason, in one clause.
    pub fn check(&self) -> Result<(), String> {
        let mut known = std::collections::BTreeSet::new();
        for address in self.all() {
            check_address(address)?;
            if !known.insert(address) {
                return Err(format!(
                    "`{address}` is given twice: each link has an address of its own"
                ));
            }
        }
        if known.len() > LINKS_MAX {
            return Err(format!("a node has {LINKS_MAX} links at most, not {}", known.len()));
        }
        Ok(())
    }
}

/// A member at the time when this node joined. Later members come through the log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Seat {
    /// Node name.
    pub name: String,
    /// Raft id.
    pub raft_id: u64,
    /// `HOST:PORT` of the peer API.
    pub address: String,
    /// `HOST:PORT` of each further link.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub links: Vec<String>,
}

impl Seat {
    /// Returns the member's addresses.
    #[must_use]
    pub fn addresses(&self) -> Addresses {
        Addresses { address: self.address.clone(), links: self.links.clone() }
    }
}

/// The node's watchdog (ADR-0013).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Watchdog {
    /// The device.
    #[serde(default = "default_device")]
    pub device: PathBuf,
    /// Timeout: the watchdog resets the machine if it was not fed for this long. Whole seconds
    /// (`5s`).
    #[serde(default = "default_timeout")]
    pub timeout: String,
    /// Without a device, allow the kernel to reboot the machine at once when the node must fence
    /// itself (`no-quorum-policy=suicide`).
    #[serde(default)]
    pub reboot: bool,
}

impl Watchdog {
    /// Returns [`Watchdog::timeout`] as a duration, if it is valid: at least 2 s, in whole seconds
    /// (the kernel's unit).
    #[must_use]
    pub fn limit(&self) -> Option<Duration> {
        let ms = parse_duration_ms(&self.timeout)?;
        (ms >= 2_000 && ms.is_multiple_of(1_000)).then(|| Duration::from_millis(ms))
    }
}

fn default_device() -> PathBuf {
    PathBuf::from("/dev/watchdog")
}

fn default_timeout() -> String {
    "5s".to_owned()
}

/// Contents of `node.yaml`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Settings {
    /// Name of this node.
    pub name: String,
    /// `HOST:PORT` at which the other members reach this node.
    pub address: String,
    /// `HOST:PORT` of each further link, in link order. Heartbeats use all links; everything else
    /// uses the first one that is up.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub links: Vec<String>,
    /// `IP:PORT` to listen on if it differs from `address`. The further links listen on their own
    /// addresses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub listen: Option<SocketAddr>,
    /// Raft log, snapshots, data key.
    #[serde(default = "default_data_dir")]
    pub data_dir: PathBuf,
    /// Certificates and keys.
    #[serde(default = "default_tls_dir")]
    pub tls_dir: PathBuf,
    /// Raft id of this node; never reused.
    pub raft_id: u64,
    /// Role of this member: `node`, or `witness` (votes only).
    #[serde(default, skip_serializing_if = "MemberRole::is_node")]
    pub role: MemberRole,
    /// The cluster.
    pub cluster: Cluster,
    /// Timing profile: how fast failures are detected.
    #[serde(default)]
    pub profile: Failover,
    /// Run the heartbeat thread with real-time priority and lock memory, where permitted.
    #[serde(default = "default_realtime")]
    pub realtime: bool,
    /// The node's watchdog; `None` = no watchdog is armed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub watchdog: Option<Watchdog>,
    /// Members at the time of joining, this node included.
    pub seats: Vec<Seat>,
}

fn default_data_dir() -> PathBuf {
    PathBuf::from(paths::DATA_DIR)
}

fn default_tls_dir() -> PathBuf {
    Path::new(paths::SETTINGS_DIR).join("tls")
}

const fn default_realtime() -> bool {
    true
}

impl Settings {
    /// Returns this node's addresses.
    #[must_use]
    pub fn addresses(&self) -> Addresses {
        Addresses { address: self.address.clone(), links: self.links.clone() }
    }

    /// Returns the path of the settings: the file that `CRM_CONFIG` names, or the default.
    #[must_use]
    pub fn path() -> PathBuf {
        paths::settings_file()
    }

    /// Reads the settings.
    ///
    /// # Errors
    /// When the file is missing, unreadable or not valid.
    pub fn load(path: &Path) -> Result<Self, SettingsError> {
        let text = std::fs::read_to_string(path).map_err(|source| {
            let path = path.to_owned();
            if source.kind() == io::ErrorKind::NotFound {
                SettingsError::Missing { path }
            } else {
                SettingsError::Read { path, source }
            }
        })?;
        let invalid = |why: String| SettingsError::Invalid { path: path.to_owned(), why };
        let settings: Self = serde_saphyr::from_str(&text).map_err(|e| invalid(e.to_string()))?;
        check_name(&settings.name).map_err(invalid)?;
        settings.addresses().check().map_err(invalid)?;
        for seat in &settings.seats {
            seat.addresses().check().map_err(invalid)?;
        }
        let wildcard = settings.listen.filter(|listen| listen.ip().is_unspecified());
        if let Some(listen) = wildcard.filter(|_| !settings.links.is_empty()) {
            return Err(invalid(format!(
                "`listen: {listen}` takes the port of every link: name an address"
            )));
        }
        if let Some(watchdog) = settings.watchdog.as_ref().filter(|w| w.limit().is_none()) {
            let why = format!("watchdog timeout `{}` is not 2s or more", watchdog.timeout);
            return Err(invalid(why));
        }
        Ok(settings)
    }

    /// Writes the settings.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub fn save(&self, path: &Path) -> Result<(), SettingsError> {
        let text = serde_saphyr::to_string(self)
            .map_err(|e| SettingsError::Invalid { path: path.to_owned(), why: e.to_string() })?;
        durable::replace(path, text.as_bytes(), 0o644)
            .map_err(|source| SettingsError::Write { path: path.to_owned(), source })
    }
}

/// Checks a node name. It must be a valid DNS name, because the certificate contains it.
pub(crate) fn check_name(name: &str) -> Result<(), String> {
    let fits = name.len() <= 128
        && name.split('.').all(|label| {
            (1..=63).contains(&label.len())
                && label.chars().all(|c| c.is_ascii_alphanumeric() || c == '-' || c == '_')
                && !label.starts_with('-')
                && !label.ends_with('-')
        });
    if fits {
        return Ok(());
    }
    Err(format!("node name `{name}` is not a host name (letters, digits, `-`, `_`, `.`)"))
}

/// Checks that an address has the form `HOST:PORT`.
pub(crate) fn check_address(address: &str) -> Result<(), String> {
    let port = address.rsplit_once(':').and_then(|(host, port)| {
        let odd = |c: char| c.is_whitespace() || c.is_control();
        (!host.is_empty() && !host.contains(odd)).then_some(())?;
        port.parse::<u16>().ok()
    });
    port.map(|_| ()).ok_or_else(|| format!("`{address}` is not HOST:PORT"))
}

/// The directories and files of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Dirs {
    /// The settings file.
    pub settings: PathBuf,
    /// Raft log, snapshots, data key.
    pub data: PathBuf,
    /// Certificates and keys.
    pub tls: PathBuf,
}

impl Dirs {
    /// Returns the default paths. `CRM_CONFIG` changes the settings file and, with it, the
    /// directory of the certificates beside it; `CRM_DATA_DIR` changes the data directory.
    #[must_use]
    pub fn usual() -> Self {
        let tls = paths::settings_dir().join("tls");
        Self { settings: Settings::path(), data: paths::data_dir(), tls }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_survive_the_file_and_unknown_fields_are_refused() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("node.yaml");
        let settings = Settings {
            name: "n1".into(),
            address: "10.0.0.1:7631".into(),
            links: vec!["10.1.0.1:7631".into()],
            listen: None,
            data_dir: "/var/lib/crm".into(),
            tls_dir: "/etc/crm/tls".into(),
            raft_id: 1,
            role: MemberRole::Node,
            cluster: Cluster { name: "lab".into(), uuid: "u".into() },
            profile: Failover::Fast,
            realtime: true,
            watchdog: None,
            seats: vec![Seat {
                name: "n1".into(),
                raft_id: 1,
                address: "10.0.0.1:7631".into(),
                links: vec!["10.1.0.1:7631".into()],
            }],
        };
        settings.save(&path).unwrap();
        assert_eq!(Settings::load(&path).unwrap(), settings);
        let wildcard = Settings { listen: "0.0.0.0:7631".parse().ok(), ..settings.clone() };
        wildcard.save(&path).unwrap();
        assert!(matches!(Settings::load(&path), Err(SettingsError::Invalid { .. })));
        let plain = Settings { links: Vec::new(), ..settings.clone() };
        plain.save(&path).unwrap();
        let first = std::fs::read_to_string(&path).unwrap();
        assert!(!first.lines().any(|line| line.starts_with("links:")), "{first}");
        assert_eq!(Settings::load(&path).unwrap(), plain);
        let saved_elsewhere = format!("\u{feff}{}", first.replace('\n', "\r\n"));
        std::fs::write(&path, saved_elsewhere).unwrap();
        assert_eq!(Settings::load(&path).unwrap(), plain);
        settings.save(&path).unwrap();
        let mut text = std::fs::read_to_string(&path).unwrap();
        assert!(text.contains("\nprofile: fast\n") && !text.contains("role"), "{text}");
        let witness = Settings { role: MemberRole::Witness, ..settings };
        witness.save(&path).unwrap();
        assert!(std::fs::read_to_string(&path).unwrap().contains("\nrole: witness\n"));
        assert_eq!(Settings::load(&path).unwrap(), witness);
        text.push_str("colour: red\n");
        std::fs::write(&path, text).unwrap();
        assert!(matches!(Settings::load(&path), Err(SettingsError::Invalid { .. })));
        assert!(matches!(
            Settings::load(&dir.path().join("none")),
            Err(SettingsError::Missing { .. })
        ));
    }

    #[test]
    fn a_watchdog_has_defaults_and_a_timeout_of_whole_seconds() {
        let read = |text: &str| serde_saphyr::from_str::<Watchdog>(text);
        let plain = read("{}").unwrap();
        let known = (plain.device.as_path(), plain.limit(), plain.reboot);
        assert_eq!(known, (Path::new("/dev/watchdog"), Some(Duration::from_secs(5)), false));
        let limit = |text: &str| read(&format!("timeout: {text}")).unwrap().limit();
        assert_eq!(limit("10s"), Some(Duration::from_secs(10)));
        assert_eq!(["1s", "2500ms", "soon"].map(limit), [None; 3]);
    }

    #[test]
    fn names_and_addresses_are_checked() {
        assert!(check_name("node-1").is_ok());
        assert!(check_name("node-1.lan").is_ok());
        assert!(check_name("a..b").is_err());
        assert!(check_name("a b").is_err());
        assert!(check_name("").is_err());
        assert!(check_address("h:7631").is_ok());
        assert!(check_address("h").is_err());
        assert!(check_address(":1").is_err());
        assert!(check_address("a\0b:1").is_err());
        let of = |links: &[&str]| Addresses {
            address: "a:1".into(),
            links: links.iter().map(|link| (*link).to_owned()).collect(),
        };
        assert!(of(&["b:1", "a:2"]).check().is_ok());
        assert!(of(&["b:1", "a:1"]).check().unwrap_err().contains("twice"));
        assert!(of(&["b"]).check().is_err());
        let many: Vec<String> = (0..8).map(|n| format!("b{n}:1")).collect();
        assert!(
            Addresses { links: many, ..of(&[]) }.check().unwrap_err().contains("8 links at most")
        );
    }
}
