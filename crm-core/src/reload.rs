//! Which changes of its parameters a resource can take over without a restart.

use crate::digest::digest;
use crate::metadata::AgentMetadata;
use crate::op_spec::OpSpec;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

pub use crate::op_spec::RELOAD as OP;

/// What the agent of a running resource can reload.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reloadable {
    /// The parameters that a reload applies.
    pub names: BTreeSet<String>,
    /// Digest of all other parameters.
    pub others: u64,
}

/// Returns the action with which an agent applies new parameters, if it has one. Since OCF 1.1,
/// `reload` concerns the service's own configuration, so it counts for older agents only.
#[must_use]
pub fn action(agent: &AgentMetadata) -> Option<&'static str> {
    let has = |name: &&str| agent.operations.iter().any(|op| op.name == *name);
    let version = agent.standard.split('.').map(|part| part.parse::<u32>().unwrap_or(0));
    let old = version.lt([1, 1]);
    Some(OP).filter(has).or_else(|| old.then_some("reload").filter(has))
}

impl Reloadable {
    /// Returns the value for the result of `spec`. `None` if the agent cannot reload, or the
    /// operation does not set the parameters that the resource runs with.
    #[must_use]
    pub fn of(agent: &AgentMetadata, spec: &OpSpec) -> Option<Self> {
        let marked = action(agent).filter(|_| spec.sets_parameters())? == OP;
        let able =
            agent.parameters.iter().filter(|p| if marked { p.reloadable } else { !p.unique });
        let names = able.map(|p| p.name.clone()).collect();
        Some(Self { others: digest_without(&spec.params, &names), names })
    }

    /// Returns whether a reload is enough to get to these parameters.
    #[must_use]
    pub fn reaches(&self, params: &BTreeMap<String, String>) -> bool {
        digest_without(params, &self.names) == self.others
    }
}

fn digest_without(params: &BTreeMap<String, String>, names: &BTreeSet<String>) -> u64 {
    let mut others = params.clone();
    others.retain(|name, _| !names.contains(name));
    digest(&others)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the action of such an agent, and the parameters that it reloads.
    fn reloads(version: &str, offered: &str) -> Option<String> {
        let agent = AgentMetadata::parse(&format!(
            "<resource-agent><version>{version}</version><parameter name='a' unique='1'/>\
             <parameter name='b' reloadable='1'/><parameter name='c'/>\
             <action name='{offered}'/></resource-agent>"
        ))
        .unwrap();
        let spec = OpSpec { op: "start".to_owned(), ..OpSpec::default() };
        let names: String = Reloadable::of(&agent, &spec)?.names.into_iter().collect();
        Some(format!("{} {names}", action(&agent)?))
    }

    #[test]
    fn only_an_agent_from_before_ocf_1_1_reloads_what_is_not_unique() {
        assert_eq!(reloads("1.1", OP).as_deref(), Some("reload-agent b"));
        assert_eq!(reloads("1.0", OP).as_deref(), Some("reload-agent b"));
        assert_eq!(reloads("1.0", "reload").as_deref(), Some("reload bc"));
        assert_eq!(reloads("", "reload").as_deref(), Some("reload bc"));
        assert_eq!(reloads("1.1", "reload"), None);
        assert_eq!(reloads("1.0", "start"), None);
    }
}
