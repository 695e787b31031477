//! What the web page, the API and `crm top` can do (ADR-0044).
//!
//! An action is a command line of `crm`. The person sees it with its preview, and then exactly that
//! command runs. So all clients have the same checks and the same effects.

mod storage;

use crate::admission::Facts;
use crate::job::{self, Asker, Start};
use crate::overview::missing;
use crate::status::picture::Picture;
use crate::status::volume_troubles;
use crate::{named, preview};
use crm_core::access::Role;
use crm_core::check::ListedAgents;
use crm_core::operation::{JobId, Operation};
use crm_core::refusal::{Code, Refusal};
use crm_core::report::{NoReport, StatusReply};
use crm_core::store::{Command, Edit};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// An action. Its fields are the arguments of its command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "action", rename_all = "kebab-case", deny_unknown_fields)]
#[expect(missing_docs, reason = "`Action::words` has the command of each")]
pub enum Action {
    Standby { node: String },
    Online { node: String },
    Move { resource: String, node: Option<String> },
    Start { resource: String },
    Stop { resource: String },
    Restart { resource: String },
    Cleanup { resource: String },
    Verify { volume: String },
    Resolve { volume: String, discard: String },
    Create(NewService),
    CreateVolume(NewVolume),
    MoveReplica { volume: String, from: String, to: Option<String>, pool: Option<String> },
    Evacuate { node: String },
    Snapshot { volume: String, name: Option<String>, keep: Option<String> },
    DeleteSnapshot { snapshot: String },
    Rollback { snapshot: String },
    Clone { snapshot: String, name: String },
    Apply { text: String, version: u64, confirm: Option<String> },
    Undo { version: u64 },
    Confirm {},
    Cancel { job: u64 },
    Test { channel: String },
    Silence { time: String },
    Revoke { token: String },
}

/// A recipe of `crm create`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Recipe {
    /// An NFS share.
    Nfs,
    /// A `PostgreSQL` server.
    Postgres,
    /// An iSCSI disk.
    Iscsi,
    /// A service address alone.
    Vip,
    /// A load balancer.
    Haproxy,
}

/// The arguments of `crm create`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewService {
    /// What is created.
    pub recipe: Recipe,
    /// The address that clients use, such as `192.168.7.200/24`.
    pub ip: String,
    /// The name of the service. Default: that of the recipe.
    pub name: Option<String>,
    /// The directory of an NFS share.
    pub directory: Option<String>,
    /// The size of the volume, such as `200G` or `max`.
    pub size: Option<String>,
    /// The disks of the volume, each as `NODE:DISK`. Without any, they are made in a pool.
    #[serde(default)]
    pub disks: Vec<String>,
    /// That pool. Default: the only one, or the one called `default`.
    pub pool: Option<String>,
}

/// The arguments of `crm volume create` for a volume in a pool.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewVolume {
    /// Its name.
    pub name: String,
    /// Its size, such as `200G`.
    pub size: String,
    /// The number of its replicas. Default: 2.
    #[schemars(range(min = 1, max = 8))]
    pub replicas: Option<u8>,
    /// The pool. Default: the only one, or the one called `default`.
    pub pool: Option<String>,
}

/// What an action would do.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Preview {
    /// The command that does it.
    pub command: String,
    /// What the cluster would do.
    pub steps: Vec<String>,
    /// By service: the expected interruption in milliseconds. Null if it stays stopped.
    pub downtime_ms: BTreeMap<String, Option<u64>>,
    /// What a person should know first.
    pub warnings: Vec<String>,
}

impl NewService {
    fn words(&self) -> Vec<&str> {
        let (recipe, stores) = match self.recipe {
            Recipe::Nfs => ("nfs", true),
            Recipe::Postgres => ("postgres", true),
            Recipe::Iscsi => ("iscsi", true),
            Recipe::Vip => ("vip", false),
            Recipe::Haproxy => ("haproxy", false),
        };
        let mut words = vec!["create", recipe];
        words.extend(self.directory.as_deref().filter(|_| self.recipe == Recipe::Nfs));
        if stores {
            words.extend([self.size.as_deref().unwrap_or("max"), "--ip"]);
        }
        words.push(&self.ip);
        words.extend(self.disks.iter().filter(|_| stores).flat_map(|disk| ["--disk", disk]));
        words.extend(option("--pool", self.pool.as_deref().filter(|_| stores)));
        words.extend(option("--name", self.name.as_deref()));
        words.push("--yes");
        words
    }
}

/// Returns an option with its value; nothing without a value.
fn option<'a>(name: &'a str, value: Option<&'a str>) -> Vec<&'a str> {
    value.map(|value| vec![name, value]).unwrap_or_default()
}

/// Returns whether a text in a value would be taken for an option.
fn has_option(value: &serde_json::Value) -> bool {
    match value {
        serde_json::Value::String(text) => text.starts_with('-') || text.contains(char::is_control),
        serde_json::Value::Array(all) => all.iter().any(has_option),
        serde_json::Value::Object(all) => all.iter().any(|(key, v)| key != "text" && has_option(v)),
        _ => false,
    }
}

impl Action {
    /// Returns the arguments of `crm`.
    ///
    /// # Errors
    /// A value would be taken for an option.
    pub fn words(&self) -> Result<Vec<String>, Refusal> {
        if serde_json::to_value(self).as_ref().is_ok_and(has_option) {
            let why = "a name or value may neither begin with `-` nor have a control character";
            return Err(Refusal::new(Code::Invalid, why));
        }
        let number = match self {
            Self::Apply { version: n, .. }
            | Self::Undo { version: n }
            | Self::Cancel { job: n } => *n,
            Self::CreateVolume(new) => new.replicas.map_or(0, u64::from),
            _ => 0,
        };
        let number = &*number.to_string();
        let words = match self {
            Self::Standby { node } => vec!["node", "standby", node],
            Self::Online { node } => vec!["node", "online", node],
            Self::Move { resource, node } => {
                ["resource", "move", resource].into_iter().chain(node.as_deref()).collect()
            }
            Self::Start { resource } => vec!["resource", "start", resource],
            Self::Stop { resource } => vec!["resource", "stop", resource],
            Self::Restart { resource } => vec!["resource", "restart", resource],
            Self::Cleanup { resource } => vec!["resource", "cleanup", resource],
            Self::Verify { volume } => vec!["volume", "verify", volume],
            Self::Resolve { volume, discard } => {
                vec!["volume", "resolve", volume, "--discard", discard, "--from-here"]
            }
            Self::Create(service) => service.words(),
            Self::CreateVolume(NewVolume { name, size, replicas, pool }) => {
                let count = option("--replicas", replicas.and(Some(number)));
                let pool = option("--pool", pool.as_deref());
                [vec!["volume", "create", name, size], count, pool].concat()
            }
            Self::MoveReplica { volume, from, to, pool } => {
                let words = ["volume", "move", volume, from].into_iter().chain(to.as_deref());
                words.chain(option("--pool", pool.as_deref())).collect()
            }
            Self::Evacuate { node } => vec!["node", "evacuate", node],
            Self::Snapshot { volume, name, keep } => {
                let name = option("--name", name.as_deref());
                let keep = option("--keep", keep.as_deref());
                [vec!["snapshot", "create", volume], name, keep].concat()
            }
            Self::DeleteSnapshot { snapshot } => vec!["snapshot", "delete", snapshot],
            Self::Rollback { snapshot } => vec!["snapshot", "rollback", snapshot, "--yes"],
            Self::Clone { snapshot, name } => vec!["snapshot", "clone", snapshot, name],
            Self::Apply { confirm, .. } => {
                let trial = confirm.iter().flat_map(|time| ["--confirm", time]);
                ["apply", "-", "--base", number].into_iter().chain(trial).collect()
            }
            Self::Undo { .. } => vec!["undo", number],
            Self::Confirm {} => vec!["confirm"],
            Self::Cancel { .. } => vec!["job", "cancel", number],
            Self::Test { channel } => vec!["alert", "test", channel],
            Self::Silence { time } if time == "0" => vec!["alert", "silence", "--end"],
            Self::Silence { time } => vec!["alert", "silence", "--for", time],
            Self::Revoke { token } => vec!["api-token", "revoke", token],
        };
        Ok(words.into_iter().map(str::to_owned).collect())
    }

    /// Returns the standard input of the command.
    #[must_use]
    pub fn input(&self) -> &str {
        if let Self::Apply { text, .. } = self { text } else { "" }
    }

    /// Returns the lowest role that may do it.
    #[must_use]
    pub const fn role(&self) -> Role {
        match self {
            Self::Standby { .. }
            | Self::Online { .. }
            | Self::Move { .. }
            | Self::Start { .. }
            | Self::Stop { .. }
            | Self::Restart { .. }
            | Self::Cleanup { .. }
            | Self::Test { .. }
            | Self::Silence { .. } => Role::Operator,
            Self::Verify { .. }
            | Self::Resolve { .. }
            | Self::Create(_)
            | Self::CreateVolume(_)
            | Self::MoveReplica { .. }
            | Self::Evacuate { .. }
            | Self::Snapshot { .. }
            | Self::DeleteSnapshot { .. }
            | Self::Rollback { .. }
            | Self::Clone { .. }
            | Self::Apply { .. }
            | Self::Undo { .. }
            | Self::Confirm {}
            | Self::Cancel { .. }
            | Self::Revoke { .. } => Role::Admin,
        }
    }

    /// Returns what it is called.
    #[must_use]
    pub fn title(&self) -> String {
        match self {
            Self::Standby { node } => format!("Drain {node}"),
            Self::Online { node } => format!("Bring {node} back"),
            Self::Move { resource, node: Some(node) } => format!("Move {resource} to {node}"),
            Self::Move { resource, node: None } => format!("Move {resource} away"),
            Self::Start { resource } => format!("Start {resource}"),
            Self::Stop { resource } => format!("Stop {resource}"),
            Self::Restart { resource } => format!("Restart {resource}"),
            Self::Cleanup { resource } => format!("Forget the failures of {resource}"),
            Self::Verify { volume } => format!("Verify {volume}"),
            Self::Resolve { volume, discard } => {
                format!("Discard the changes of {discard} to {volume}")
            }
            Self::Create(_) => "Create the service".to_owned(),
            Self::CreateVolume(new) => format!("Create the volume {}", new.name),
            Self::MoveReplica { volume, from, .. } => format!("Move {volume} off {from}"),
            Self::Evacuate { node } => format!("Evacuate {node}"),
            Self::Snapshot { volume, .. } => format!("Take a snapshot of {volume}"),
            Self::DeleteSnapshot { snapshot } => format!("Delete {snapshot}"),
            Self::Rollback { snapshot } => format!("Roll back to {snapshot}"),
            Self::Clone { snapshot, .. } => format!("Clone {snapshot}"),
            Self::Apply { .. } => "Apply the configuration".to_owned(),
            Self::Undo { version } => format!("Undo version {version}"),
            Self::Confirm {} => "Keep the change".to_owned(),
            Self::Cancel { job } => format!("Cancel job {job}"),
            Self::Test { channel } => format!("Send a test to {channel}"),
            Self::Silence { time } if time == "0" => "End the silence".to_owned(),
            Self::Silence { time } => format!("Silence alerts for {time}"),
            Self::Revoke { token } => format!("Revoke the token {token}"),
        }
    }

    /// Returns the name that a person has to type first, because the action destroys data.
    #[must_use]
    pub fn victim(&self) -> Option<&str> {
        match self {
            Self::Resolve { discard: name, .. } | Self::DeleteSnapshot { snapshot: name } => {
                Some(name)
            }
            _ => None,
        }
    }

    /// Returns whether the steps of its preview are what its command prints with `--dry-run`.
    #[must_use]
    pub const fn has_dry_run(&self) -> bool {
        matches!(self, Self::Create(_) | Self::Apply { .. } | Self::Undo { .. })
    }

    /// Returns what the action would do.
    ///
    /// # Errors
    /// It would be refused.
    pub fn preview(&self, status: &StatusReply) -> Result<Preview, Refusal> {
        let words: Vec<String> = self.words()?.iter().map(|word| quoted(word)).collect();
        let mut preview =
            Preview { command: format!("crm {}", words.join(" ")), ..Preview::default() };
        let (mut then, changes) = (status.state.clone(), self.changes(status)?);
        if changes.is_empty() {
            preview.steps.extend(self.effect(status)?);
            storage::describe(self, status, &mut preview)?;
            return Ok(preview);
        }
        for change in changes {
            then.apply(change);
        }
        let future = preview::future(status, &then.cib);
        let picture = Picture::new(status);
        for top in &picture.resources {
            let times = top.prims().filter_map(|prim| future.downtime.get(&prim.primitive.id));
            let times = times.map(|time| time.map(|time| time.expected_ms));
            let longest = times.max_by_key(|ms| ms.unwrap_or(u64::MAX));
            preview.downtime_ms.extend(longest.map(|ms| (top.id().to_owned(), ms)));
        }
        preview.steps = future.actions.iter().map(|line| squeezed(line)).collect();
        if let Self::Restart { resource } = self {
            preview.downtime_ms.clear();
            preview.steps.push(format!("Start {resource} again, with what depends on it"));
        } else {
            let known = preview::future(status, &status.state.cib).unplaced;
            let new = future.unplaced.into_iter().filter(|(id, _)| !known.contains_key(id));
            let copies = named::managers(&status.state.cib);
            let new = new.filter(|(id, _)| copies.iter().all(|(_, manager)| manager != id));
            preview.warnings = new.map(|(_, why)| why).collect();
        }
        Ok(preview)
    }

    /// Returns how the action changes the configuration, as far as the planner has to know.
    fn changes(&self, status: &StatusReply) -> Result<Vec<Command>, Refusal> {
        let (cib, asker) =
            (&status.state.cib, Asker { author: "", command: "", now_ms: status.now_ms });
        let operation = match self.clone() {
            Self::Standby { node } => Operation::Drain { nodes: vec![node] },
            Self::Move { resource, node } => Operation::Move { resource, node, keep: false },
            Self::Restart { resource } => Operation::Restart { resources: vec![resource] },
            Self::Online { node } => {
                named::node(cib, &node)?;
                let (name, value) = ("standby".to_owned(), Some("off".to_owned()));
                return Ok(vec![asker.edit(vec![Edit::NodeAttr { node, name, value }])]);
            }
            Self::Start { resource } | Self::Stop { resource } => {
                named::resource(cib, &resource)?;
                let role = if matches!(self, Self::Stop { .. }) { "Stopped" } else { "Started" };
                let (name, value) = ("target-role".to_owned(), Some(role.to_owned()));
                let resource = named::carrier(cib, &resource).to_owned();
                return Ok(vec![asker.edit(vec![Edit::Meta { resource, name, value }])]);
            }
            _ => return Ok(Vec::new()),
        };
        Ok(begin(status, operation)?.changes)
    }

    /// Describes an action that moves no service.
    fn effect(&self, status: &StatusReply) -> Result<Option<String>, Refusal> {
        let state = &status.state;
        Ok(Some(match self {
            Self::Cleanup { resource } => {
                named::resource(&state.cib, resource)?;
                format!("Probe {resource} again. It may then run where it has failed")
            }
            Self::Verify { volume } => {
                named::volume(&state.cib, volume)?;
                "Compare all replicas in the background, and repair what differs".to_owned()
            }
            Self::Resolve { volume, discard } => {
                let volume = named::volume(&state.cib, volume)?;
                named::replica(volume, discard)?;
                let whole =
                    || Refusal::new(Code::Invalid, format!("{} has no split brain", volume.name));
                volume_troubles::split_brain(status, volume).ok_or_else(whole)?;
                format!(
                    "Overwrite what was written on {discard} since the split with the data of its peer"
                )
            }
            Self::Cancel { job } => {
                let job = job::find(state, JobId(*job))?;
                job::may_cancel(job)?;
                format!("Take back: {}", job.command)
            }
            Self::Test { channel } => {
                let found = state
                    .alerts
                    .channels
                    .get(channel)
                    .ok_or_else(|| missing("channel", channel))?;
                format!("Send a test message to {}", found.shown)
            }
            Self::Revoke { token } => {
                state.tokens.get(token).ok_or_else(|| missing("token", token))?;
                "Refuse every request with this token from now on".to_owned()
            }
            Self::Silence { time } if time == "0" => "Tell the problems that still last".to_owned(),
            Self::Silence { .. } => "Tell no new problem until the time is up".to_owned(),
            Self::Confirm {} => "Keep the change that is on trial".to_owned(),
            _ => return Ok(None),
        }))
    }
}

/// Returns how an operation would begin. It must look neither at agents nor at disks.
fn begin(status: &StatusReply, operation: Operation) -> Result<Start, Refusal> {
    let catalog = ListedAgents(BTreeMap::new());
    let mut inspect = |_: &_| Err(NoReport::Silent("no disk is looked at".to_owned()));
    // The preview is the question that `--yes` answers.
    let force = matches!(operation, Operation::RollBack { .. });
    let mut facts = Facts { catalog: &catalog, inspect: &mut inspect, force };
    let asker = Asker { author: "", command: "", now_ms: status.now_ms };
    job::start(operation, status, asker, &mut facts)
}

/// Returns a line of the planner without the blanks that align it.
fn squeezed(line: &str) -> String {
    line.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Quotes a word for a shell, if it needs that.
#[must_use]
pub fn quoted(word: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || "-_./:=@,".contains(c);
    if !word.is_empty() && word.chars().all(plain) {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_cluster::Cluster;

    #[test]
    fn the_preview_of_a_drain_has_its_command_its_steps_and_its_downtime() {
        let cluster = Cluster::with_service();
        let node = cluster.place("db-server").unwrap().to_owned();
        let preview = Action::Standby { node: node.clone() }.preview(&cluster.status()).unwrap();
        assert_eq!(preview.command, format!("crm node standby {node}"));
        assert!(preview.steps.iter().any(|step| step.starts_with("Move db-server")), "{preview:?}");
        assert!(matches!(preview.downtime_ms.get("db"), Some(Some(_))), "{preview:?}");
        let stop = Action::Stop { resource: "db".to_owned() }.preview(&cluster.status()).unwrap();
        assert_eq!(stop.downtime_ms.get("db"), Some(&None));
    }

    #[test]
    fn a_value_never_becomes_an_option_or_a_second_word() {
        let status = Cluster::new().status();
        let code = |node: &str| {
            Action::Online { node: node.to_owned() }.preview(&status).unwrap_err().code
        };
        assert_eq!(
            [code("--all"), code("a\nb"), code("nobody")],
            [Code::Invalid, Code::Invalid, Code::NotFound]
        );
        let silence = Action::Silence { time: "1h; rm 'x' y".to_owned() }.preview(&status).unwrap();
        assert_eq!(silence.command, r"crm alert silence --for '1h; rm '\''x'\'' y'");
    }
}
