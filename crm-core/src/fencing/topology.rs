//! The fencing levels of a node: from the topology if it has a rule for the node, else by priority.

use super::device::{Action, Config, Kind, Rule};
use crate::cib::{FencingRule, FencingTarget};

/// Devices that must all succeed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Level {
    /// Number of the level in the topology, from 1; `None` when no topology applies.
    pub number: Option<usize>,
    /// Ids of the devices.
    pub devices: Vec<String>,
}

impl Config {
    /// Returns the topology rule for a node: the one with its name, else the first matching pattern
    /// or attribute in document order, else the rule for every node. (Among patterns and
    /// attributes, Pacemaker uses the order of a hash table.)
    pub(super) fn rule(&self, target: &str) -> Option<&FencingRule> {
        let attributes = self.nodes.get(target);
        let class = |rule: &&Rule| match &rule.rule.target {
            FencingTarget::Node(name) => name.eq_ignore_ascii_case(target).then_some(0),
            FencingTarget::Pattern(_) => {
                rule.regex.as_ref().is_some_and(|r| r.is_match(target)).then_some(1)
            }
            FencingTarget::Attribute { name, value } => {
                attributes.is_some_and(|set| set.get(name) == Some(value)).then_some(1)
            }
            FencingTarget::Every => Some(2),
        };
        let ranked = self.rules.iter().filter_map(|rule| Some((class(&rule)?, rule)));
        // Take the first rule of the lowest class.
        ranked.min_by_key(|(class, _)| *class).map(|(_, rule)| &rule.rule)
    }

    /// Returns the levels to try for a node, in order. Without a topology, each device is a level
    /// of its own, ordered by priority and then by id; whether it reaches the node is checked when
    /// its turn comes. For `on`, all devices that require unfencing form a single level.
    #[must_use]
    pub fn levels(&self, target: &str, action: Action) -> Vec<Level> {
        if action == Action::On {
            let guards = self.devices.values().filter(|d| d.unfences);
            let devices: Vec<String> = guards.map(|d| d.id.clone()).collect();
            if !devices.is_empty() {
                return vec![Level { number: None, devices }];
            }
        }
        if let Some(rule) = self.rule(target) {
            let numbered = rule.levels.iter().zip(1..);
            return numbered
                .map(|(devices, n)| Level { number: Some(n), devices: devices.clone() })
                .collect();
        }
        let able = |kind: Kind| kind == Kind::Agent || action.fences();
        let mut devices: Vec<_> = self.devices.values().filter(|d| able(d.kind)).collect();
        devices.sort_by_key(|d| (std::cmp::Reverse(d.priority), &d.id));
        let level = |id: &String| Level { number: None, devices: vec![id.clone()] };
        devices.into_iter().map(|d| level(&d.id)).collect()
    }
}
