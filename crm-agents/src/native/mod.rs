//! Native agents: part of this executable, and run as a child process like any other agent (`crm
//! agent ocf:crm:NAME ACTION`).
//!
//! They follow the OCF resource agent API 1.1: parameters in the environment, the result in the
//! exit code, and one line with the reason on stderr.

mod announce;
pub mod carrier;
mod connections;
mod container;
mod container_init;
mod container_network;
mod context;
mod dummy;
mod etab;
mod export;
mod export_options;
mod exports_table;
pub mod ext4;
pub mod filesystem;
mod fsck;
mod fuse2fs;
mod guest;
mod holders;
mod interfaces;
mod iscsi;
mod lvm;
pub(crate) mod metadata;
mod mmp;
mod mount_copies;
mod mounts;
mod nfs;
mod nfs_clients;
mod nfs_ganesha;
mod nfs_kernel;
mod nfs_own;
mod nfs_own_export;
mod nfs_process;
mod nfs_settings;
mod nfs_tree;
mod nfsd_holds;
mod o2cb;
mod o2cb_kernel;
mod o2cb_nodes;
pub mod probe;
mod rpc;
mod smb;
mod transient;
mod vip;
pub mod volume;

pub use context::Param;

use context::{Context, Failure};
use crm_core::status::rc;
use std::collections::BTreeMap;
use std::process::ExitCode;

/// A native agent.
#[derive(Debug)]
pub struct Agent {
    /// Name after `ocf:crm:`.
    pub name: &'static str,
    /// Agents whose resources it can run, also where they are not installed.
    pub replaces: &'static [&'static str],
    /// Description in one line.
    pub about: &'static str,
    /// Can be promoted.
    pub promotable: bool,
    /// Supports live migration. `migrate_from` does what `start` does. Except for a guest,
    /// `migrate_to` does what `stop` does.
    pub migratable: bool,
    /// Parameters.
    pub params: &'static [Param],
    run: fn(&Context, Action) -> Result<i32, Failure>,
}

/// Actions that an agent implements itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Action {
    /// start
    Start,
    /// stop
    Stop,
    /// monitor
    Monitor,
    /// promote
    Promote,
    /// demote
    Demote,
    /// notify
    Notify,
}

const fn param(name: &'static str, required: bool, about: &'static str) -> Param {
    Param { name, required, about, only: None, reloadable: false }
}

/// A parameter of Debian's agent of which the native one supports only some values.
const fn limited(name: &'static str, only: &'static [&'static str], about: &'static str) -> Param {
    Param { name, required: false, about, only: Some(only), reloadable: false }
}

/// The ways to write "no".
const NO: &[&str] = &["false", "no", "off", "0"];

impl Agent {
    /// Returns whether it does everything that these parameters ask for.
    pub(crate) fn supports(&self, given: &BTreeMap<String, String>) -> bool {
        self.params.iter().all(|param| match (param.only, given.get(param.name)) {
            (Some(only), Some(value)) if !value.is_empty() => only.contains(&value.as_str()),
            // Debian's agent may have a default.
            (Some(_), _) => !param.required,
            (None, _) => true,
        })
    }
}

/// All native agents.
pub static AGENTS: &[&Agent] = &[
    &volume::AGENT,
    &filesystem::AGENT,
    &vip::AGENT,
    &nfs::AGENT,
    &export::AGENT,
    &smb::AGENT,
    &container::AGENT,
    &lvm::AGENT,
    &iscsi::AGENT,
    &guest::AGENT,
    &o2cb::AGENT,
    &dummy::DUMMY,
    &dummy::STATEFUL,
];

/// Returns the native agent that can run the resources of `ocf:provider:kind`.
pub(crate) fn instead_of(provider: &str, kind: &str) -> Option<&'static Agent> {
    let name = format!("ocf:{provider}:{kind}");
    AGENTS.iter().copied().find(|agent| agent.replaces.contains(&name.as_str()))
}

/// Returns the native agent of this name (after `ocf:crm:`).
pub(crate) fn find(name: &str) -> Option<&'static Agent> {
    AGENTS.iter().copied().find(|a| a.name == name)
}

/// Runs one action of a native agent; `agent` is `ocf:crm:NAME` or `NAME`.
#[must_use]
pub fn main(agent: &str, action: &str) -> ExitCode {
    if let Err(error) = crate::exec::enter_session() {
        context::say(&format!("cannot enter a new session: {error}"));
        return exit(rc::ERR_GENERIC);
    }
    let name = agent.rsplit(':').next().unwrap_or_default();
    let Some(found) = find(name) else {
        context::say(&format!("there is no native agent called `{agent}`"));
        return exit(rc::ERR_INSTALLED);
    };
    match action {
        "meta-data" => {
            context::print(&metadata::xml(found));
            return exit(rc::OK);
        }
        "validate-all" => {
            return exit(finish(
                Context::read(found.params).and_then(|c| c.check().map(|()| rc::OK)),
            ));
        }
        nfs_own::SERVE if std::ptr::eq(found, &raw const nfs::AGENT) => {
            return exit(finish(nfs_own::serve(found)));
        }
        "migrate_to" if std::ptr::eq(found, &raw const guest::AGENT) => {
            return exit(finish(Context::read(found.params).and_then(|c| guest::migrate(&c))));
        }
        nfs_clients::CALL if std::ptr::eq(found, &raw const nfs::AGENT) => {
            return exit(finish(Context::read(found.params).and_then(|c| nfs_clients::call(&c))));
        }
        _ => {}
    }
    let action = match action {
        "start" => Action::Start,
        // Reloadable parameters are read anew by each action.
        "reload-agent" if found.params.iter().any(|p| p.reloadable) => return exit(rc::OK),
        "stop" => Action::Stop,
        "monitor" | "status" => Action::Monitor,
        "promote" => Action::Promote,
        "demote" => Action::Demote,
        "notify" => Action::Notify,
        "migrate_to" if found.migratable => {
            let running = finish(act(found, Action::Monitor));
            if running != rc::OK {
                context::say("what does not run cannot move");
                return exit(running);
            }
            Action::Stop
        }
        "migrate_from" if found.migratable => Action::Start,
        other => {
            context::say(&format!("`{other}` is not an action of {agent}"));
            return exit(rc::ERR_UNIMPLEMENTED);
        }
    };
    exit(finish(act(found, action)))
}

fn act(agent: &'static Agent, action: Action) -> Result<i32, Failure> {
    let context = Context::read(agent.params)?;
    if action == Action::Notify {
        return Ok(rc::OK);
    }
    if matches!(action, Action::Promote | Action::Demote) && !agent.promotable {
        return Err(Failure::new(rc::ERR_UNIMPLEMENTED, "cannot be promoted"));
    }
    if matches!(action, Action::Start | Action::Promote) {
        context.check()?;
    }
    (agent.run)(&context, action)
}

fn finish(result: Result<i32, Failure>) -> i32 {
    match result {
        Ok(code) => code,
        Err(failure) => {
            context::say(&failure.why);
            failure.code
        }
    }
}

fn exit(code: i32) -> ExitCode {
    ExitCode::from(u8::try_from(code).unwrap_or(1))
}
