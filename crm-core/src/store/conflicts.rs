//! Finds resources that a returning node still runs although they were started elsewhere meanwhile.

use super::state::State;
use crate::cib::{Role, is_connection};
use crate::status::{NodeStatus, ResourceHistory, split_key};
use std::collections::BTreeMap;

fn is_active(history: &ResourceHistory) -> bool {
    matches!(history.role, Some(Role::Started | Role::Unpromoted | Role::Promoted))
}

impl State {
    /// Returns the active resources of `status` that another node runs as well, although they may
    /// run on one node only. `node` has to stop them before its status is accepted: a planner that
    /// sees both instances would stop both. Sessions in `gone` have ended, so what they ran is
    /// ignored.
    #[must_use]
    pub fn conflicts(
        &self,
        node: &str,
        status: &NodeStatus,
        gone: &BTreeMap<String, u64>,
    ) -> Vec<String> {
        let active = status.resources.iter().filter(|(_, history)| {
            // A live migration has the resource on two nodes for a time.
            is_active(history) && history.migrated_to.is_none() && history.pending.is_none()
        });
        let counts = |name: &String, session: u64| {
            name != node && session != 0 && gone.get(name) != Some(&session)
        };
        // The status of a remote node is current only while another member reports it.
        let current = |name: &str, status: &NodeStatus| {
            let held = self.status.holder(name).is_some();
            status.link.as_ref().is_none_or(|link| held && counts(&link.member, link.session))
        };
        let others = || {
            self.status.nodes.iter().filter(|(name, s)| counts(name, s.session) && current(name, s))
        };
        let runs_elsewhere = |id: &str, history: &ResourceHistory| {
            let Some(definition) = self.last_definition(id) else { return false };
            if is_connection(&definition.primitive.agent) && !self.has_old_members() {
                return false; // the newer connection has ended the older one
            }
            let promoted = Some(Role::Promoted);
            others().filter_map(|(_, other)| other.resources.get(id)).any(|there| {
                let moving = there.migrated_to.is_some() || there.pending.is_some();
                let both = if definition.cloned && split_key(id).1.is_none() {
                    definition.promotable && history.role == promoted && there.role == promoted
                } else {
                    is_active(there)
                };
                both && !moving && !there.outdated
            })
        };
        active.filter(|(id, h)| runs_elsewhere(id, h)).map(|(id, _)| id.clone()).collect()
    }
}
