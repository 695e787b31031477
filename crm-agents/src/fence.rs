//! Runs fence agents unmodified: parameters are `name=value` lines on stdin, and the exit code is
//! the result (the fence agent API of the fence-agents project).
//!
//! Passwords are passed only on the agent's stdin, not in its arguments or environment, and are
//! removed from its output. A parameter may refer to a secret of this node.

use crate::exec::{self, Ended, Job};
use crate::secret::{self, Secrets, hide};
use crm_core::check::nearest;
use crm_core::cib::Cib;
use crm_core::fencing::{Abilities, Answer, Call, Params, Verb, is_own_parameter};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Directory of Debian's fence agents.
pub const DIR: &str = "/usr/sbin";
/// Returns the directory in use: `CRM_FENCE_DIR`, else [`DIR`].
#[must_use]
pub fn dir() -> PathBuf {
    std::env::var_os("CRM_FENCE_DIR").map_or_else(|| PathBuf::from(DIR), PathBuf::from)
}

/// The device type that runs no agent ([`crm_core::fencing::Kind::Watchdog`]).
pub const WATCHDOG: &str = "fence_watchdog";

/// What an agent reads on stdin when it is to describe itself.
pub(crate) const ASK_METADATA: &str = "action=metadata\n";
/// Time limit for an agent's `metadata` action.
const METADATA_LIMIT: Duration = Duration::from_secs(30);
/// Number of lines at the end of an agent's output that become its message.
const LINES_MAX: usize = 4;

/// An agent's metadata of one parameter.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Parameter {
    /// Must be given, under this or another of its names.
    pub required: bool,
    /// Other names of the parameter, older or newer.
    pub aliases: BTreeSet<String>,
    /// Is an older name of another parameter.
    pub deprecated: bool,
    /// The cluster sets it: the action and the machine.
    pub by_cluster: bool,
    /// Description in one line.
    pub about: String,
    /// Default value, if there is one.
    pub default: Option<String>,
}

/// An agent's metadata.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Metadata {
    /// Description in one line.
    pub about: String,
    /// Parameters by name.
    pub params: BTreeMap<String, Parameter>,
    /// Abilities of the agent.
    pub abilities: Abilities,
}

/// Why metadata could not be read.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Not the name of a fence agent.
    #[error("`{0}` is not the name of a fence agent (fence_NAME)")]
    Name(String),
    /// The agent's `metadata` action failed.
    #[error("{agent} does not describe itself: {message}")]
    Silent {
        /// Agent.
        agent: String,
        /// Its message.
        message: String,
    },
    /// The output is not metadata.
    #[error("the description of the agent cannot be read: {0}")]
    Xml(String),
}

/// Returns the path of an agent; `None` if `agent` is not a valid name.
#[must_use]
pub fn path(dir: &Path, agent: &str) -> Option<PathBuf> {
    let word = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '-');
    let good = agent.starts_with("fence_") && agent.chars().all(word);
    good.then(|| dir.join(agent))
}

/// Returns the names of the agents in a directory.
pub fn installed(dir: &Path) -> impl Iterator<Item = String> {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    names.filter(|name| path(Path::new(""), name).is_some())
}

impl Metadata {
    /// Parses the output of the `metadata` action.
    ///
    /// # Errors
    /// The text is not the metadata of an agent.
    pub fn parse(text: &str) -> Result<Self, Error> {
        // Some agents print warnings first.
        let from = text.find("<?xml").or_else(|| text.find("<resource-agent")).unwrap_or(0);
        let text = text.get(from..).unwrap_or_default();
        let document = roxmltree::Document::parse(text).map_err(|e| Error::Xml(e.to_string()))?;
        let root = document.root_element();
        if !root.has_tag_name("resource-agent") {
            return Err(Error::Xml(format!("it begins with `{}`", root.tag_name().name())));
        }
        let all = |name: &'static str| root.descendants().filter(move |n| n.has_tag_name(name));
        let mut params: BTreeMap<String, Parameter> = BTreeMap::new();
        for node in all("parameter") {
            let Some(name) = node.attribute("name") else { continue };
            let child = |name: &str| node.children().find(|n| n.has_tag_name(name));
            let default = child("content").and_then(|n| n.attribute("default"));
            let about = child("shortdesc").and_then(|n| n.text()).unwrap_or_default();
            let entry = params.entry(name.to_owned()).or_default();
            entry.required = is_true(node.attribute("required"));
            entry.deprecated = is_true(node.attribute("deprecated"));
            entry.by_cluster = matches!(name, "action" | "plug" | "port" | "nodename");
            about.trim().clone_into(&mut entry.about);
            entry.default = default.map(str::to_owned);
            if let Some(old) = node.attribute("obsoletes") {
                entry.aliases.insert(old.to_owned());
                params.entry(old.to_owned()).or_default().aliases.insert(name.to_owned());
            }
        }
        let actions = all("action").filter_map(|n| n.attribute("name")).map(str::to_owned);
        let on = || all("action").filter(|n| n.attribute("name") == Some("on"));
        let host = ["plug", "port"].into_iter().find(|name| params.contains_key(*name));
        let abilities = Abilities {
            actions: actions.collect(),
            on_target: on().any(|n| is_true(n.attribute("on_target"))),
            unfences: on().any(|n| is_true(n.attribute("automatic"))),
            host_parameter: host.map(str::to_owned),
        };
        let about = root.attribute("shortdesc").unwrap_or_default().to_owned();
        Ok(Self { about, params, abilities })
    }

    /// Returns what is wrong with the parameters of a device, without their values. `pcmk_*`
    /// parameters belong to the cluster and are accepted.
    #[must_use]
    pub fn validate(&self, agent: &str, params: &Params) -> Vec<String> {
        let mut wrong = Vec::new();
        for (name, value) in &params.0 {
            if value.contains(['\n', '\r', '\0']) {
                wrong.push(format!("the value of `{name}` has a line break in it"));
            }
            if self.params.contains_key(name) || is_own_parameter(name) {
                continue;
            }
            let near = nearest(name, self.params.keys().map(String::as_str));
            let hint = near.map(|near| format!("; did you mean `{near}`?")).unwrap_or_default();
            wrong.push(format!("{agent} has no parameter `{name}`{hint}"));
        }
        for (name, parameter) in &self.params {
            let given = std::iter::once(name).chain(&parameter.aliases);
            let given = given.into_iter().any(|name| params.0.contains_key(name));
            if parameter.required && !parameter.by_cluster && !parameter.deprecated && !given {
                wrong.push(format!("{agent} needs `{name}`: {}", parameter.about));
            }
        }
        wrong
    }
}

fn is_true(word: Option<&str>) -> bool {
    matches!(word, Some("1" | "true" | "yes"))
}

/// Runs the `metadata` action of an agent.
///
/// # Errors
/// The agent is not installed, or its output cannot be read.
pub async fn metadata(dir: &Path, agent: &str) -> Result<Metadata, Error> {
    let path = path(dir, agent).ok_or_else(|| Error::Name(agent.to_owned()))?;
    let outcome = exec::run_with(&job(&path), ASK_METADATA.to_owned(), METADATA_LIMIT).await;
    match outcome.ended {
        Ended::Exit(0) => Metadata::parse(&outcome.stdout),
        Ended::Exit(_) | Ended::Timeout | Ended::NotStarted(_) => {
            let answer = told(outcome, &[], METADATA_LIMIT);
            Err(Error::Silent { agent: agent.to_owned(), message: answer.message })
        }
    }
}

/// Returns the abilities of the agents of all configured devices, for
/// [`crm_core::fencing::Config::read`]. An agent whose metadata cannot be read is left out with a
/// warning. It then counts as an ordinary one.
pub async fn abilities(dir: &Path, cib: &Cib) -> BTreeMap<String, Abilities> {
    let devices = cib.primitives().into_iter().filter(|p| p.agent.class == "stonith");
    let agents: BTreeSet<&str> = devices.map(|p| p.agent.kind.as_str()).collect();
    let mut out = BTreeMap::new();
    for agent in agents.into_iter().filter(|agent| *agent != WATCHDOG) {
        match metadata(dir, agent).await {
            Ok(found) => {
                out.insert(agent.to_owned(), found.abilities);
            }
            Err(error) => tracing::warn!(%error, "fence agent"),
        }
    }
    out
}

/// Runs an agent to its end. At its time limit, its whole process group is killed and waited for.
pub async fn run(dir: &Path, call: &Call) -> Answer {
    let refused = |message: String| Answer { exit: None, stdout: String::new(), message };
    let Some(path) = path(dir, &call.agent) else {
        return refused(Error::Name(call.agent.clone()).to_string());
    };
    let (begun, limit) = (Instant::now(), Duration::from_millis(call.limit_ms));
    let mut params = call.params.0.clone();
    let secrets = Secrets::read(&mut params, secret::LIMIT.min(limit / 2)).await;
    if let Some(why) = secrets.problem().filter(|_| secrets.incomplete) {
        return refused(why);
    }
    let mut input = format!("action={}\n", call.action);
    for (name, value) in &params {
        // A line break would start another parameter.
        if [name, value].iter().any(|text| text.contains(['\n', '\r', '\0'])) {
            return refused(format!("the value of `{name}` has a line break in it"));
        }
        input.push_str(&format!("{name}={value}\n"));
    }
    tracing::debug!(agent = call.agent, action = call.action, params = ?call.params, "fence agent");
    let left = limit.saturating_sub(begun.elapsed());
    let mut outcome = exec::run_with(&job(&path), input, left).await;
    let hidden = secrets.known;
    let list = std::mem::take(&mut outcome.stdout);
    if call.verb == Verb::List {
        return Answer { stdout: list, ..told(outcome, &hidden, limit) };
    }
    outcome.stdout = list;
    told(outcome, &hidden, limit)
}

fn job(path: &Path) -> Job {
    let env = [("PATH", "/usr/sbin:/usr/bin:/sbin:/bin"), ("LC_ALL", "C")];
    let env = env.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    Job { program: path.display().to_string(), args: Vec::new(), env, leashed: true }
}

/// Turns the outcome into an answer for the fencer. The message is the end of stderr, else of
/// stdout, without secrets.
fn told(outcome: exec::Outcome, secrets: &[String], limit: Duration) -> Answer {
    let said = [&outcome.stderr, &outcome.stdout].map(|text| last_lines(text));
    let said = said.into_iter().find(|text| !text.is_empty()).unwrap_or_default();
    let said = hide(said, secrets);
    let (exit, message) = match outcome.ended {
        Ended::Exit(code) => (Some(code), said),
        Ended::Timeout if said.is_empty() => {
            (None, format!("it did not end within {} ms and was killed", limit.as_millis()))
        }
        Ended::Timeout => {
            let after = limit.as_millis();
            (None, format!("it did not end within {after} ms and was killed; it had said: {said}"))
        }
        Ended::NotStarted(error) => (None, format!("it could not be started: {error}")),
    };
    Answer { exit, stdout: String::new(), message }
}

/// Returns the last non-empty lines, without repetitions, joined to one line.
fn last_lines(text: &str) -> String {
    let mut lines: Vec<&str> = Vec::new();
    for line in text.lines().map(str::trim).filter(|line| !line.is_empty()).rev() {
        // Agents log each message to stderr twice, once with the time before it.
        let known = lines.iter().any(|seen| seen.ends_with(line) || line.ends_with(*seen));
        if !known {
            lines.push(line);
        }
        if lines.len() == LINES_MAX {
            break;
        }
    }
    lines.reverse();
    lines.join("; ")
}
