//! The context of every command: the daemon, the output, and functions of other packages.

use crate::fail::Fail;
use crate::ui::Ui;
use anyhow::Context;
use crm_core::alarm::{Destination, Medium};
use crm_core::check::AgentCatalog;
use crm_core::cib::{AgentName, Ports, Replica};
use crm_core::refusal::Refusal;
use crm_core::report::NoReport;
use crm_host::paths;
use crm_operations::admission::Facts;
use crm_proto::client::Daemon;
use crm_proto::local::Request;
use crm_proto::peer::DiskWork;
use jiff::tz::TimeZone;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::net::IpAddr;
use std::path::PathBuf;

/// Functions of packages on which this one may not depend.
#[derive(Debug, Clone, Copy)]
pub struct Hooks {
    /// Returns the agents known on this node. Called only when a configuration is checked.
    pub agent_catalog: fn() -> Box<dyn AgentCatalog>,
    /// Returns the metadata of an agent: what its `meta-data` action prints.
    pub agent_metadata: fn(&AgentName) -> anyhow::Result<String>,
    /// Creates a cluster on this node and returns the text to show.
    pub cluster_init: fn(InitArgs) -> anyhow::Result<String>,
    /// Joins this node to a cluster and returns the text to show.
    pub cluster_join: fn(JoinArgs) -> anyhow::Result<String>,
    /// Returns the fence agents installed on this node, each with a description.
    pub fence_agents: fn() -> Vec<(String, String)>,
    /// Returns the metadata of a fence agent.
    pub fence_agent: fn(&str) -> anyhow::Result<FenceAgent>,
    /// Checks parameters against the agent's metadata, then tests whether the device responds.
    pub fence_try: fn(&str, &BTreeMap<String, String>) -> anyhow::Result<FenceTrial>,
    /// Runs a program with these arguments and returns its standard output. An exit code other than
    /// 0 is an error with the last lines of standard error.
    pub run_program: fn(&str, &[&str]) -> std::io::Result<String>,
    /// Returns the settings of this node (`node.yaml`), or `None` if it is in no cluster.
    pub node_settings: fn() -> anyhow::Result<Option<NodeSettings>>,
    /// Checks that this node can read a secret: that of a resource, its parameter and the reference
    /// in it.
    pub secret_check: fn(&str, &str, &str) -> anyhow::Result<()>,
    /// Checks where alerts are to go, and returns what everybody may know of that.
    pub check_destination: fn(Medium, &Destination) -> anyhow::Result<String>,
    /// Checks the settings of `crm web`, and makes its certificate. Returns lines about that.
    pub prepare_web: fn(&crm_proto::web::Settings) -> anyhow::Result<String>,
    /// Returns a client that writes to a file: by the server, its export, and the file's name.
    pub nfs_probe: fn(IpAddr, &str, &str) -> anyhow::Result<Box<dyn Probe>>,
}

/// The client of a drill.
pub trait Probe: Send {
    /// Writes the record with this number. It may be called again with the same one.
    ///
    /// # Errors
    /// The service has not acknowledged it.
    fn write(&mut self, number: u64) -> Result<(), String>;

    /// Returns how many of the acknowledged records are lost, and removes them all. `None` if this
    /// client stores nothing.
    ///
    /// # Errors
    /// They cannot be read.
    fn finish(&mut self, acknowledged: u64) -> Result<Option<u64>, String>;
}

/// The settings of this node that `crm doctor` checks.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeSettings {
    /// `HOST:PORT` of each link.
    pub addresses: Vec<String>,
    /// The watchdog's device, if the node has one.
    pub watchdog: Option<String>,
    /// The node is a witness: it votes, and has neither resources nor volumes.
    pub witness: bool,
}

/// Metadata of a fence agent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FenceAgent {
    /// One-line description.
    pub about: String,
    /// Parameters that an operator can set, without those that the cluster sets.
    pub params: Vec<FenceParameter>,
}

/// A parameter of a fence agent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FenceParameter {
    /// Name.
    pub name: String,
    /// Whether it must be set.
    pub required: bool,
    /// One-line description.
    pub about: String,
    /// Default value, if there is one.
    pub default: Option<String>,
}

/// Result of testing a fence device.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FenceTrial {
    /// The device responds.
    Works,
    /// The parameters do not fit the agent. Contains the problems.
    Wrong(Vec<String>),
    /// The device was asked and did not report success. Contains the reason.
    Silent(String),
}

/// Arguments of `crm cluster init`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InitArgs {
    /// The cluster's name.
    pub name: String,
    /// This node's name.
    pub node: String,
    /// `HOST:PORT` at which the other nodes reach this one.
    pub address: String,
    /// `HOST:PORT` of each further link.
    pub links: Vec<String>,
}

/// Arguments of `crm cluster join`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinArgs {
    /// `HOST:PORT` of a member.
    pub peer: String,
    /// Token made on a member.
    pub token: String,
    /// This node's name.
    pub node: String,
    /// `HOST:PORT` at which the other nodes reach this one.
    pub address: String,
    /// Join as a witness, which only votes.
    pub witness: bool,
    /// `HOST:PORT` of each further link.
    pub links: Vec<String>,
}

/// The context of every command.
pub(crate) struct Shell<'a> {
    /// The daemon that answers requests.
    pub(crate) daemon: &'a mut dyn Daemon<Fail>,
    /// Output.
    pub(crate) ui: &'a mut Ui,
    /// Functions of other packages.
    pub(crate) hooks: &'a Hooks,
    /// Time zone in which times are shown.
    pub(crate) zone: TimeZone,
    /// Carry out changes even if they stop services (`crm --force`).
    pub(crate) force: bool,
    /// The environment, and the other options before the command.
    pub(crate) options: Options,
}

/// Whether commands wait for the cluster.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Waiting {
    /// Each command has its own way.
    #[default]
    AsUsual,
    /// After a change, they wait until the cluster has carried it out.
    Always,
    /// They end as soon as they have begun a job.
    Never,
}

/// What the environment and the options before the command set.
#[derive(Debug, Clone, Default)]
pub(crate) struct Options {
    /// Whether commands wait for the cluster.
    pub(crate) waiting: Waiting,
    /// Runs a whole command line, for a command that offers others.
    pub(crate) runner: Option<fn(&mut Shell<'_>, Vec<OsString>) -> u8>,
    /// Leave `configure` without asking whether to commit.
    pub(crate) no: bool,
    /// The shadow configuration in use; `None` is the cluster's own.
    pub(crate) shadow: Option<String>,
    /// The directory of the shadow configurations.
    pub(crate) shadows: PathBuf,
    /// Folder for copies of them in XML. It is used if it exists and Pacemaker is not installed.
    pub(crate) xml_shadows: Option<PathBuf>,
    /// The directory of this node's settings, which also gets the secrets.
    pub(crate) settings: PathBuf,
    /// The command that edits a file.
    pub(crate) editor: String,
    /// The exit code after success. `status --check` sets it.
    pub(crate) exit: u8,
    /// The next commit is taken back unless it is confirmed within this time.
    pub(crate) trial_ms: Option<u64>,
}

impl Options {
    /// Reads the environment.
    pub(crate) fn of_process() -> Self {
        let (data, settings) = (paths::data_dir(), paths::settings_dir());
        let editor = std::env::var("EDITOR").ok().filter(|editor| !editor.trim().is_empty());
        let editor = editor.unwrap_or_else(|| "vi".to_owned());
        let xml_shadows = Some(PathBuf::from("/var/lib/pacemaker/cib"));
        Self { shadows: data.join("shadow"), xml_shadows, settings, editor, ..Self::default() }
    }

    /// Returns whether `--wait` stands before the command.
    pub(crate) fn waits(&self) -> bool {
        self.waiting == Waiting::Always
    }

    /// Returns the name of the configuration in use, as the prompt shows it.
    pub(crate) fn cib(&self) -> &str {
        self.shadow.as_deref().unwrap_or("live")
    }
}

impl Shell<'_> {
    /// Returns how new volumes get their ports. Without a cluster to ask, each gets its own, which
    /// every cluster accepts.
    pub(crate) fn ports(&mut self) -> Ports {
        self.daemon.status().map_or(Ports::OneEach, |status| status.state.ports())
    }

    /// Runs a guard here, for a preview or for a cluster whose daemons are too old to run it.
    pub(crate) fn judge<T>(
        &mut self,
        force: bool,
        guard: impl FnOnce(&mut Facts<'_>) -> Result<T, Refusal>,
    ) -> Result<T, Fail> {
        let catalog = (self.hooks.agent_catalog)();
        let mut inspect = |Replica { node, disk }: &Replica| {
            let work = DiskWork::Inspect { disk: disk.clone() };
            let reply = self.daemon.ask(&Request::OnDisk { node: node.clone(), work });
            reply.map_err(|error| NoReport::Silent(error.to_string()))?.disk_report(node)
        };
        Ok(guard(&mut Facts { catalog: catalog.as_ref(), inspect: &mut inspect, force })?)
    }

    /// Prints a JSON document.
    pub(crate) fn json(&mut self, value: &serde_json::Value) -> Result<(), Fail> {
        let text = serde_json::to_string_pretty(value).context("write JSON")?;
        self.ui.data(&text);
        Ok(())
    }
}
