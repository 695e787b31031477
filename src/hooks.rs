//! Functions that `crm` needs from packages on which it may not depend.

use anyhow::Context;
use crm_agents::{fence, secret};
use crm_cli::{FenceAgent, FenceParameter, FenceTrial, InitArgs, JoinArgs, NodeSettings};
use crm_core::check::AgentCatalog;
use crm_core::cib::AgentName;
use crm_core::cib::FIRST_VOLUME_PORT;
use crm_core::fencing::{Call, Params, Verb, is_own_parameter};
use crm_core::store::MemberRole;
use crm_membership::bootstrap::{self, Newcomer};
use crm_membership::{Addresses, Dirs, Settings, SettingsError};
use std::collections::{BTreeMap, BTreeSet};

/// Time limit for the test of a fence device, in milliseconds.
const TRIAL_LIMIT_MS: u64 = 60_000;

pub(crate) fn agent_catalog() -> Box<dyn AgentCatalog> {
    Box::new(crm_agents::catalog::Catalog::installed())
}

pub(crate) fn agent_metadata(agent: &AgentName) -> anyhow::Result<String> {
    let found = crm_agents::catalog::metadata(agent);
    found.with_context(|| format!("`{agent}` is not installed here, or does not describe itself"))
}

fn runtime() -> anyhow::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_current_thread().enable_all().build().context("start a runtime")
}

pub(crate) fn fence_agents() -> Vec<(String, String)> {
    let mut names: Vec<String> = fence::installed(&fence::dir()).collect();
    names.sort();
    let Ok(runtime) = runtime() else { return Vec::new() };
    let about = |name: String| {
        let found = runtime.block_on(fence::metadata(&fence::dir(), &name));
        let words =
            found.map_or_else(|_| "(does not describe itself)".to_owned(), |found| found.about);
        (name, words)
    };
    names.into_iter().map(about).collect()
}

pub(crate) fn fence_agent(agent: &str) -> anyhow::Result<FenceAgent> {
    let found = runtime()?.block_on(fence::metadata(&fence::dir(), agent))?;
    let fit = found.params.into_iter().filter(|(_, p)| !p.deprecated && !p.by_cluster);
    let params = fit.map(|(name, p)| FenceParameter {
        name,
        required: p.required,
        about: p.about,
        default: p.default,
    });
    Ok(FenceAgent { about: found.about, params: params.collect() })
}

pub(crate) fn fence_try(
    agent: &str,
    params: &BTreeMap<String, String>,
) -> anyhow::Result<FenceTrial> {
    let runtime = runtime()?;
    let metadata = runtime.block_on(fence::metadata(&fence::dir(), agent))?;
    let wrong = metadata.validate(agent, &Params(params.clone()));
    if !wrong.is_empty() {
        return Ok(FenceTrial::Wrong(wrong));
    }
    let own = params.clone().into_iter().filter(|(name, _)| !is_own_parameter(name));
    let call = Call {
        agent: agent.to_owned(),
        verb: Verb::Monitor,
        action: Verb::Monitor.word().to_owned(),
        params: Params(own.collect()),
        limit_ms: TRIAL_LIMIT_MS,
    };
    let answer = runtime.block_on(fence::run(&fence::dir(), &call));
    Ok(match (answer.exit, answer.message.as_str()) {
        (Some(0), _) => FenceTrial::Works,
        (Some(code), "") => FenceTrial::Silent(format!("exit code {code}")),
        _ => FenceTrial::Silent(answer.message),
    })
}

pub(crate) fn secret_check(resource: &str, name: &str, value: &str) -> anyhow::Result<()> {
    runtime()?.block_on(secret::check(resource, name, value)).map_err(anyhow::Error::msg)
}

pub(crate) fn node_settings() -> anyhow::Result<Option<NodeSettings>> {
    let settings = match Settings::load(&Settings::path()) {
        Ok(settings) => settings,
        Err(SettingsError::Missing { .. }) => return Ok(None),
        Err(error) => return Err(error.into()),
    };
    Ok(Some(NodeSettings {
        addresses: settings.addresses().all().cloned().collect(),
        watchdog: settings.watchdog.as_ref().map(|w| w.device.display().to_string()),
        witness: settings.role.is_witness(),
    }))
}

pub(crate) fn cluster_init(args: InitArgs) -> anyhow::Result<String> {
    let addresses = Addresses { address: args.address, links: args.links };
    let settings = bootstrap::init(&Dirs::usual(), &args.name, &args.node, addresses)?;
    Ok(format!(
        "cluster {} founded by {} at {}\nopen ports:  {}",
        settings.cluster.name,
        settings.name,
        words_of(&settings),
        ports_of(&settings)
    ))
}

/// Returns the ports that a firewall has to open for the other members.
fn ports_of(settings: &Settings) -> String {
    let addresses = settings.addresses();
    let ports = addresses.all().filter_map(|address| Some(address.rsplit_once(':')?.1));
    let ports = ports.collect::<BTreeSet<_>>().into_iter().collect::<Vec<_>>().join(", ");
    let volumes = match settings.role {
        MemberRole::Node => format!("; TCP {FIRST_VOLUME_PORT} for the data of volumes"),
        MemberRole::Witness => String::new(),
    };
    format!("TCP and UDP {ports}{volumes}")
}

/// Returns the addresses of a node as text.
fn words_of(settings: &Settings) -> String {
    let all: Vec<String> = settings.addresses().all().cloned().collect();
    all.join(" and ")
}

pub(crate) fn cluster_join(args: JoinArgs) -> anyhow::Result<String> {
    let addresses = Addresses { address: args.address, links: args.links };
    let runtime = runtime()?;
    let dirs = Dirs::usual();
    let role = if args.witness { MemberRole::Witness } else { MemberRole::Node };
    let newcomer = Newcomer { name: &args.node, addresses, role };
    let joined = bootstrap::join(&dirs, newcomer, Some(&args.peer), &args.token);
    let settings = runtime.block_on(joined)?;
    let how = match role {
        MemberRole::Node => "",
        MemberRole::Witness => " as a witness: it votes and runs nothing",
    };
    Ok(format!(
        "{} has joined cluster {}{how}\nopen ports:  {}",
        settings.name,
        settings.cluster.name,
        ports_of(&settings)
    ))
}

struct NfsProbe(crm_nfs_client::Records);

impl crm_cli::Probe for NfsProbe {
    fn write(&mut self, number: u64) -> Result<(), String> {
        self.0.write(number).map_err(|trouble| trouble.to_string())
    }

    fn finish(&mut self, acknowledged: u64) -> Result<Option<u64>, String> {
        self.0.finish(acknowledged).map(Some).map_err(|trouble| trouble.to_string())
    }
}

pub(crate) fn nfs_probe(
    ip: std::net::IpAddr,
    export: &str,
    name: &str,
) -> anyhow::Result<Box<dyn crm_cli::Probe>> {
    Ok(Box::new(NfsProbe(crm_nfs_client::Records::new(ip, export, name)?)))
}
