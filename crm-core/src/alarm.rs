//! What the owner has been told about problems, and what is still to be delivered (ADR-0043).
//! These are only the records. `crm-operations` decides what is told, and when.

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

/// How many messages wait for their delivery at most. The oldest makes room.
pub const OUTBOX_MAX: usize = 64;
/// How many channels a cluster can have.
pub const CHANNELS_MAX: usize = 32;

/// How a channel reaches the owner.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Medium {
    /// Mail through an SMTP server.
    Mail,
    /// Signed JSON to a URL.
    Webhook,
    /// A topic of an ntfy server.
    Ntfy,
    /// A URL that is called while the cluster lives. It gets no messages.
    Heartbeat,
    /// A program that runs on the node of a replica. It gets no messages.
    Handler(Hook),
}

/// What a handler is run for. The names are those of DRBD.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Hook {
    /// The replica and a peer have different writes.
    SplitBrain,
    /// A verification has found blocks that differ.
    OutOfSync,
    /// The disk of the replica has failed.
    LocalIoError,
    /// A resync is about to overwrite the replica. It waits until the handler has succeeded.
    BeforeResyncTarget,
}

impl Hook {
    /// All of them.
    pub const ALL: [Self; 4] =
        [Self::SplitBrain, Self::OutOfSync, Self::LocalIoError, Self::BeforeResyncTarget];
}

impl fmt::Display for Hook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::SplitBrain => "split-brain",
            Self::OutOfSync => "out-of-sync",
            Self::LocalIoError => "local-io-error",
            Self::BeforeResyncTarget => "before-resync-target",
        })
    }
}

impl Medium {
    /// Returns whether it carries the messages about problems.
    #[must_use]
    pub const fn takes_messages(self) -> bool {
        matches!(self, Self::Mail | Self::Webhook | Self::Ntfy)
    }
}

impl fmt::Display for Medium {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Mail => f.write_str("mail"),
            Self::Webhook => f.write_str("webhook"),
            Self::Ntfy => f.write_str("ntfy"),
            Self::Heartbeat => f.write_str("heartbeat"),
            Self::Handler(hook) => write!(f, "handler {hook}"),
        }
    }
}

/// A way to the owner. Its [`Destination`] is a secret, because many URLs are passwords.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Channel {
    /// Its kind.
    pub medium: Medium,
    /// What everybody may know of the destination. Of a handler: its command line.
    pub shown: String,
    /// Why the last delivery has failed; `None` after one that has succeeded.
    pub failing: Option<String>,
}

impl Channel {
    /// Returns the name of the file with the destination of a channel.
    #[must_use]
    pub fn file(name: &str) -> String {
        format!("secret.alert@{name}")
    }
}

/// Where the messages of a channel go.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Destination {
    /// The URL. For mail, that of the server.
    pub url: String,
    /// The key of a webhook's signature, the token for ntfy, or the password for mail.
    pub secret: Option<String>,
    /// The addresses that get the mail.
    pub to: Vec<String>,
    /// The sender of the mail.
    pub from: Option<String>,
    /// The address of the web page, to which messages link.
    pub page: Option<String>,
}

impl fmt::Debug for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(hidden)")
    }
}

/// A time in which no new problem is told.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Silence {
    /// When it ends, in milliseconds since the epoch.
    pub until_ms: u64,
    /// Who has asked for it.
    pub by: String,
}

/// What a message means for its reader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Tone {
    /// Somebody tries the channel.
    Test,
    /// Problems have ended.
    Resolved,
    /// Something needs attention.
    Warning,
    /// A service or its data is in danger.
    Critical,
}

/// The problems of one node, service or volume that the owner knows of.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Alarm {
    /// The codes of the problems that were told.
    pub codes: BTreeSet<String>,
    /// [`Tone::Warning`] or [`Tone::Critical`].
    pub tone: Tone,
    /// The worst problem, as it was told.
    pub text: String,
    /// When it began, in milliseconds since the epoch.
    pub since_ms: u64,
}

/// One message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Message {
    /// It stays the same if the message is sent again.
    pub id: String,
    /// What it means.
    pub tone: Tone,
    /// One line.
    pub title: String,
    /// The problems, each with its remedy.
    pub text: String,
    /// The codes of the problems.
    pub codes: BTreeSet<String>,
    /// What they are about, such as `volume:r0`.
    pub topics: Vec<String>,
    /// The number of the incident that it is about.
    pub incident: Option<u64>,
    /// When it was written, in milliseconds since the epoch.
    pub time_ms: u64,
}

/// A message that some channels have not taken yet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Letter {
    /// The message.
    pub message: Message,
    /// The names of those channels.
    pub channels: BTreeSet<String>,
}

/// The open alarms and the undelivered messages. The log has one ledger. Each node has another,
/// for what it has said without a quorum.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ledger {
    /// Counts the [`Telling`]s. One that was decided on an older ledger is ignored.
    pub turn: u64,
    /// The open alarms by topic.
    pub open: BTreeMap<String, Alarm>,
    /// The number of the last incident that was told or passed over.
    pub incident: u64,
    /// The oldest first.
    pub outbox: Vec<Arc<Letter>>,
}

/// Alarms that begin, get worse or end, with the message about them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Telling {
    /// The turn of the ledger that this was decided on.
    pub turn: u64,
    /// The alarms by topic; `None` ends one.
    pub alarms: BTreeMap<String, Option<Alarm>>,
    /// `None` if the owner knows already.
    pub letter: Option<Letter>,
    /// The number of the incident that this deals with, or 0.
    pub incident: u64,
}

impl Ledger {
    /// Records a telling. Returns false if another one came first.
    pub fn tell(&mut self, Telling { turn, alarms, letter, incident }: Telling) -> bool {
        if turn != self.turn {
            return false;
        }
        (self.turn, self.incident) = (turn + 1, self.incident.max(incident));
        for (topic, alarm) in alarms {
            match alarm {
                Some(alarm) => self.open.insert(topic, alarm),
                None => self.open.remove(&topic),
            };
        }
        self.outbox.extend(letter.filter(|letter| !letter.channels.is_empty()).map(Arc::new));
        self.outbox.drain(..self.outbox.len().saturating_sub(OUTBOX_MAX));
        true
    }

    /// Returns the oldest message that a channel has not taken.
    #[must_use]
    pub fn next_for(&self, channel: &str) -> Option<&Message> {
        let letter = self.outbox.iter().find(|letter| letter.channels.contains(channel));
        letter.map(|letter| &letter.message)
    }

    /// Takes a channel off one message, or off all.
    pub fn strike(&mut self, channel: &str, id: Option<&str>) {
        for letter in self.outbox.iter_mut().filter(|l| id.is_none_or(|id| id == l.message.id)) {
            Arc::make_mut(letter).channels.remove(channel);
        }
        self.outbox.retain(|letter| !letter.channels.is_empty());
    }
}

/// All that the log has about alerts.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Alerts {
    /// The channels by name.
    pub channels: BTreeMap<String, Channel>,
    /// The last silence. It may have ended.
    pub silence: Option<Silence>,
    /// What the leaders have told.
    pub ledger: Ledger,
}

impl Alerts {
    /// Returns the silence, if it lasts at this time.
    #[must_use]
    pub fn silence_at(&self, now_ms: u64) -> Option<&Silence> {
        self.silence.as_ref().filter(|silence| now_ms < silence.until_ms)
    }

    /// Returns whether nothing was ever set up.
    #[must_use]
    pub fn is_unused(&self) -> bool {
        *self == Self::default()
    }
}

/// A change of [`Alerts`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum AlertEntry {
    /// Adds, replaces or removes a channel.
    Channel {
        /// Its name.
        name: String,
        /// `None` removes it, with the messages that wait for it.
        channel: Option<Channel>,
    },
    /// Begins or ends a silence.
    Silence(Option<Silence>),
    /// Changes the alarms.
    Tell(Box<Telling>),
    /// Records an attempt of a delivery.
    Tried {
        /// The name of the channel.
        channel: String,
        /// The id of the message; `None` for a heartbeat or a test.
        id: Option<String>,
        /// Why it has failed.
        failure: Option<String>,
    },
}
