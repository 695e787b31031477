//! The quorum options in the CIB (ADR-0019): cluster properties with votequorum's names, and a node
//! attribute for votes.

use super::configuration::Cib;
use crm_quorum::{Policy, PolicyError};

/// Cluster properties that are quorum options.
pub const QUORUM_OPTIONS: &[&str] = &[
    "allow_downscale",
    "auto_tie_breaker",
    "auto_tie_breaker_node",
    "expected_votes",
    "expected_votes_tracking",
    "last_man_standing",
    "last_man_standing_window",
    "two_node",
    "wait_for_all",
];
/// The permanent node attribute that sets the number of votes; the default is 1.
pub const QUORUM_VOTES: &str = "quorum_votes";

impl Cib {
    /// Returns the quorum policy that the properties configure. `None` when no quorum option is
    /// set: then only raft's majority counts (and the survivor of two nodes, ADR-0010).
    ///
    /// # Errors
    /// When an option has an invalid value.
    pub fn quorum_policy(&self) -> Result<Option<Policy>, PolicyError> {
        let weighted = self.nodes.iter().any(|node| node.attributes.get(QUORUM_VOTES).is_some());
        let mut policy = weighted.then(Policy::default);
        for pair in &self.properties.pairs {
            if QUORUM_OPTIONS.contains(&pair.name.as_str()) {
                let value = pair.value.as_deref().unwrap_or_default();
                policy.get_or_insert_default().set(&pair.name, value)?;
            }
        }
        Ok(policy)
    }

    /// Returns the votes of a member: its node's attribute, or 1 without one.
    ///
    /// # Errors
    /// When the attribute is not a number from 0 to 1000, with a message for the user.
    pub fn quorum_votes(&self, name: &str) -> Result<u32, String> {
        let value = self.node(name).and_then(|node| node.attributes.get(QUORUM_VOTES));
        value.map_or(Ok(1), |value| {
            let votes = value.parse().ok().filter(|votes| *votes <= 1000);
            votes.ok_or_else(|| {
                format!("`{QUORUM_VOTES}={value}` of node `{name}` is no number of votes: give 0 to 1000")
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::QUORUM_OPTIONS;
    use crate::known::PROPERTIES;

    #[test]
    fn each_option_of_service_quorum_is_a_property() {
        let options = crm_quorum::options::OPTIONS.map(|(name, _)| name);
        let mut ours = QUORUM_OPTIONS.to_vec();
        let mut theirs = options.to_vec();
        ours.sort_unstable();
        theirs.sort_unstable();
        assert_eq!(ours, theirs);
        for name in options {
            assert!(PROPERTIES.contains(&name), "{name}");
        }
    }
}
