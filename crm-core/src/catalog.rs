//! Information about agents. It is read through a trait, because this package does not access
//! files.

use crate::cib::{AgentName, Cib, Primitive};
use crate::nearest::nearest;
use std::collections::BTreeMap;
use std::fmt;

/// The parts of an agent's metadata that the checks use.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct AgentInfo {
    /// Parameters by name; true = required.
    pub params: BTreeMap<String, bool>,
    /// The agent is installed, but its metadata cannot be read. Its parameters are unknown.
    pub undescribed: bool,
}

impl AgentInfo {
    /// An agent with these parameters; true = required.
    #[must_use]
    pub const fn new(params: BTreeMap<String, bool>) -> Self {
        Self { params, undescribed: false }
    }

    /// An agent that is installed, but whose metadata cannot be read.
    #[must_use]
    pub const fn undescribed() -> Self {
        Self { params: BTreeMap::new(), undescribed: true }
    }
}

/// The agents of the cluster.
pub trait AgentCatalog: fmt::Debug + Send + Sync {
    /// Returns information about an agent; `None` when there is no such agent.
    fn agent(&self, name: &AgentName) -> Option<AgentInfo>;
    /// Returns the full names of all known agents, e.g. `ocf:heartbeat:Filesystem`.
    fn names(&self) -> Vec<String>;
}

/// A catalog in memory, by the agents' full names.
#[derive(Debug, Clone, Default)]
pub struct ListedAgents(pub BTreeMap<String, AgentInfo>);

impl AgentCatalog for ListedAgents {
    fn agent(&self, name: &AgentName) -> Option<AgentInfo> {
        self.0.get(&name.to_string()).cloned()
    }

    fn names(&self) -> Vec<String> {
        self.0.keys().cloned().collect()
    }
}

/// Returns the agent that a type without a provider stands for. The providers are tried in the
/// order heartbeat, crm, pacemaker; heartbeat is also the default.
#[must_use]
pub fn resolve(kind: &str, catalog: &dyn AgentCatalog) -> AgentName {
    let name = |provider: &str| AgentName {
        class: "ocf".to_owned(),
        provider: Some(provider.to_owned()),
        kind: kind.to_owned(),
    };
    ["heartbeat", "crm", "pacemaker"]
        .into_iter()
        .map(name)
        .find(|agent| catalog.agent(agent).is_some())
        .unwrap_or_else(|| name("heartbeat"))
}

/// Returns the primitives that use an agent for the first time, by the agent's name.
#[must_use]
pub fn new_agents<'a>(base: &Cib, cib: &'a Cib) -> BTreeMap<String, Vec<&'a Primitive>> {
    let mut agents: BTreeMap<String, Vec<&Primitive>> = BTreeMap::new();
    let old: BTreeMap<_, _> = base.primitives().iter().map(|p| (&p.id, &p.agent)).collect();
    for primitive in cib.primitives() {
        if old.get(&primitive.id) != Some(&&primitive.agent) {
            agents.entry(primitive.agent.to_string()).or_default().push(primitive);
        }
    }
    agents
}

/// Returns the nearest known agent: one of the same type, else one with a similar name.
pub(crate) fn nearest_agent(agent: &AgentName, catalog: &dyn AgentCatalog) -> Option<String> {
    let names = catalog.names();
    if let Some(plug_in) = agent.kind.strip_prefix("external/").filter(|_| agent.class == "stonith")
    {
        let same = format!("stonith:fence_{plug_in}");
        return instead_of(plug_in)
            .map(str::to_owned)
            .or_else(|| names.into_iter().find(|n| *n == same));
    }
    let full = agent.to_string();
    let kind = |name: &str| name.rsplit(':').next().unwrap_or_default().to_owned();
    let same_type = names.iter().find(|n| kind(n) == agent.kind);
    if let Some(name) =
        same_type.map(String::as_str).or_else(|| nearest(&full, names.iter().map(String::as_str)))
    {
        return Some(name.to_owned());
    }
    let kinds: Vec<String> = names.iter().map(|n| kind(n)).collect();
    let near = nearest(&agent.kind, kinds.iter().map(String::as_str))?;
    names.iter().find(|n| kind(n) == near).cloned()
}

/// Returns the fence agent that does what a plug-in of cluster-glue did (`external/NAME`).
fn instead_of(plug_in: &str) -> Option<&'static str> {
    match plug_in {
        "ec2" => Some("stonith:fence_aws"),
        "ipmi" => Some("stonith:fence_ipmilan"),
        "libvirt" => Some("stonith:fence_virsh"),
        "rackpdu" => Some("stonith:fence_apc_snmp"),
        "riloe" => Some("stonith:fence_ilo"),
        "sbd" => Some("stonith:fence_sbd"),
        "vcenter" => Some("stonith:fence_vmware_soap"),
        _ => None,
    }
}

/// Returns the fence agent that replaces a plug-in of cluster-glue.
pub(super) fn successor(agent: &AgentName) -> Option<&'static str> {
    let name = agent.kind.strip_prefix("external/");
    Some(match name.unwrap_or(&agent.kind) {
        _ if agent.class != "stonith" => return None,
        "sbd" => "fence_sbd",
        "ipmi" => "fence_ipmilan",
        "libvirt" => "fence_virsh",
        "vcenter" | "vmware" => "fence_vmware_rest",
        "ec2" => "fence_aws",
        "riloe" => "fence_ilo",
        "drac5" => "fence_drac5",
        "apcmastersnmp" | "rackpdu" => "fence_apc_snmp",
        _ => name.map(|_| "fence_..")?,
    })
}
