//! What a problem consists of.

use crate::printable;
use schemars::JsonSchema;
use serde::Serialize;

/// How bad a problem is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Severity {
    /// A person should know it, but it is no reason for an alarm.
    Notice,
    /// All services run, but something needs attention.
    Warning,
    /// A service does not work, or the cluster cannot tell or cannot recover it.
    Critical,
}

/// The kind of a problem. `docs/reference/status.md` explains each.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
#[expect(missing_docs, reason = "the reference has the table")]
pub enum Code {
    NoQuorum,
    FencingFailed,
    FencingOff,
    FencingGap,
    Disarmed,
    Maintenance,
    Unconfirmed,
    JobOpen,
    Waiting,
    NodeLost,
    NodePending,
    NodeOffline,
    NodeStandby,
    WitnessOffline,
    LogBehind,
    LinkDown,
    ResourceUnknown,
    ResourceStopped,
    ResourceUnpromoted,
    ResourceCrashing,
    ResourceFailed,
    SplitBrain,
    DataMissing,
    VolumeSuspended,
    VolumeFailing,
    VolumeUnserved,
    VolumeIncomplete,
    ReplicaBehind,
    ReplicaNotLoaded,
    ReplicaFault,
    PoolFault,
    DiskUnused,
    PoolFilling,
    SnapshotLate,
    DaemonSilent,
    NoSpace,
    FileSystemDamaged,
    AddressMissing,
    SecretMissing,
    AlertMissing,
    AlertFailing,
    Settings,
    Units,
    Clock,
    Network,
    Versions,
    Disk,
    Kernel,
    Watchdog,
    OtherCrm,
    Accounts,
}

/// Returns the name that a value without fields has in JSON.
fn name_of(value: impl Serialize) -> String {
    let json = serde_json::to_value(value).unwrap_or_default();
    json.as_str().unwrap_or_default().to_owned()
}

impl Severity {
    /// Returns its name for programs.
    #[must_use]
    pub fn name(self) -> String {
        name_of(self)
    }
}

impl Subject {
    /// Returns it as one word, such as `node:alpha`.
    #[must_use]
    pub fn word(&self) -> String {
        match self {
            Self::Cluster => "cluster".to_owned(),
            Self::Machine => "machine".to_owned(),
            Self::Node(name) => format!("node:{name}"),
            Self::Resource(id) => format!("resource:{id}"),
            Self::Pool(name) => format!("pool:{name}"),
            Self::Volume(name) => format!("volume:{name}"),
            Self::Channel(name) => format!("channel:{name}"),
        }
    }
}

impl Code {
    /// Returns its name for programs.
    #[must_use]
    pub fn name(self) -> String {
        name_of(self)
    }

    /// Returns whether an operator has asked for this state.
    #[must_use]
    pub const fn is_chosen(self) -> bool {
        matches!(self, Self::Maintenance | Self::NodeStandby)
    }

    /// Returns whether the cause is on the machine of the node that the problem is about.
    #[must_use]
    pub const fn is_of_machine(self) -> bool {
        matches!(
            self,
            Self::DaemonSilent
                | Self::NoSpace
                | Self::FileSystemDamaged
                | Self::AddressMissing
                | Self::SecretMissing
                | Self::AlertMissing
        )
    }
}

/// What a problem is about.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "kebab-case", tag = "kind", content = "name")]
pub enum Subject {
    /// The whole cluster.
    Cluster,
    /// The machine on which the command runs. It may be in no cluster.
    Machine,
    /// A node or a witness.
    Node(String),
    /// A primitive.
    Resource(String),
    /// A volume.
    Volume(String),
    /// A channel of alerts.
    Channel(String),
    /// A pool on a node, as `POOL@NODE`.
    Pool(String),
}

/// Something that needs attention.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Problem {
    /// Its kind.
    pub code: Code,
    /// How bad it is.
    pub severity: Severity,
    /// What it is about.
    pub subject: Subject,
    /// When it began, in milliseconds since the epoch, if that is known.
    pub since_ms: Option<u64>,
    /// What is wrong. It names the subject.
    pub text: String,
    /// What to do; empty if only waiting helps.
    pub remedy: String,
}

impl Problem {
    /// Creates a warning without a remedy.
    pub fn new(code: Code, subject: Subject, text: impl Into<String>) -> Self {
        let (severity, remedy) = (Severity::Warning, String::new());
        Self { code, severity, subject, since_ms: None, text: text.into(), remedy }
    }

    /// Adds what to do.
    #[must_use]
    pub fn remedy(self, remedy: impl Into<String>) -> Self {
        Self { remedy: remedy.into(), ..self }
    }

    pub(super) fn severity(self, severity: Severity) -> Self {
        Self { severity, ..self }
    }

    pub(super) fn critical_if(self, critical: bool) -> Self {
        if critical { self.severity(Severity::Critical) } else { self }
    }

    pub(super) fn since(self, since_ms: impl Into<Option<u64>>) -> Self {
        Self { since_ms: since_ms.into(), ..self }
    }

    /// Returns the problem and its remedy as one line.
    #[must_use]
    pub fn line(&self) -> String {
        let line = match self.remedy.as_str() {
            "" => self.text.clone(),
            remedy => format!("{}; do this: {remedy}", self.text),
        };
        printable::line(&line).into_owned()
    }
}

/// Joins names, and gives only the number of those after the first few.
pub(crate) fn few<S: AsRef<str>>(names: &[S]) -> String {
    const SHOWN: usize = 8;
    let first: Vec<&str> = names.iter().take(SHOWN).map(AsRef::as_ref).collect();
    match names.len().saturating_sub(SHOWN) {
        0 => first.join(", "),
        more => format!("{} and {more} more", first.join(", ")),
    }
}
