//! The leases of volumes in the log (ADR-0048).

use super::command::{Command, Edit, Outcome, TrialStep};
use super::replica_reports::report;
use super::state::State;
use crate::cib::{Cib, Primitive, Volume};
use crate::lease::{LEVEL_OF_EXPECTING, Lease, Right};

/// The feature level from which guests migrate on their volumes, and a volume may have several
/// writers (ADR-0049).
pub const LEVEL_OF_SHARING: u32 = 9;

/// Returns whether a command has something that needs [`LEVEL_OF_SHARING`].
pub(super) fn shares(command: &Command) -> bool {
    let opted = |volume: &Volume| volume.options.get("allow-two-primaries").is_some();
    let adds = |edit: &Edit| matches!(edit, Edit::AddVolume(volume) if opted(volume));
    let has_guest = |cib: &Cib| cib.primitives().iter().any(|p| p.disks().next().is_some());
    matches!(command, Command::All(all) if all.iter().any(shares))
        || matches!(command, Command::Trial(TrialStep::Begin { commit, .. }) if shares(commit))
        || matches!(command, Command::Edit { edits, .. } if edits.iter().any(adds))
        || matches!(command, Command::CommitCib { cib, .. }
            if cib.volumes.iter().any(opted) || has_guest(cib))
        || matches!(command, Command::Lease { lease, .. }
            if lease.users.values().any(|user| user.right == Right::Heir))
}

impl State {
    /// Checks whether a guest is migrating to a node now.
    #[must_use]
    pub fn is_arriving(&self, guest: &str, node: &str) -> bool {
        let mut histories = self.status.nodes.values().filter_map(|on| on.resources.get(guest));
        histories.any(|one| one.pending.is_some() && one.migrated_to.as_deref() == Some(node))
    }

    /// Checks whether a node has a lease of a volume, or a guest with that disk migrates there.
    #[must_use]
    pub fn needs_device(&self, volume: &str, node: &str) -> bool {
        let Some(lease) = self.leases.get(volume) else { return false };
        let arrives =
            |p: &&Primitive| p.disks().any(|d| d == volume) && self.is_arriving(&p.id, node);
        lease.users.contains_key(node) || self.cib.primitives().iter().any(arrives)
    }

    /// Returns the node that uses a volume now: the one that writes, or else one that reads.
    #[must_use]
    pub fn user_of<'a>(&'a self, volume: &'a Volume) -> Option<&'a String> {
        if volume.options.has_leases() {
            let lease = self.leases.get(&volume.name)?;
            return lease.writer().or_else(|| lease.users.keys().next());
        }
        let mut nodes = volume.replicas.iter().map(|replica| &replica.node);
        nodes.find(|node| report(self, &volume.name, node).is_some_and(|report| report.primary))
    }

    pub(super) fn set_lease(&mut self, name: String, day0: u64, base: u64, new: Lease) -> Outcome {
        let fits = |volume: &&Volume| volume.day0 == day0 && volume.options.has_leases();
        let Some(volume) = self.cib.volume(&name).filter(fits) else { return Outcome::Stale };
        let attached = new.users.keys().all(|node| volume.is_attached(node));
        let epoch = self.leases.get(&name).map_or(0, |lease| lease.epoch);
        let crowded = new.writers().count() > 1 && !volume.options.several_writers();
        if base != epoch || new.epoch <= epoch || !attached || crowded {
            return Outcome::Stale;
        }
        self.leases.insert(name, new);
        self.done()
    }

    /// Ends all uses of a volume whose data is set back: what its users have cached is wrong now.
    pub(super) fn revoke_lease(&mut self, volume: &str) {
        if let Some(lease) = self.leases.get_mut(volume) {
            *lease = Lease { epoch: lease.epoch + 1, ..Lease::default() };
        }
    }

    /// Returns why a configuration is refused because it takes a device from a node that uses it.
    pub(super) fn refused_lease(&self, cib: &Cib) -> Option<String> {
        let leased = |volume: &Volume| volume.options.has_leases();
        if !self.cib.volumes.iter().chain(&cib.volumes).any(leased) {
            return None;
        }
        self.cib.volumes.iter().find_map(|old| {
            let name = &old.name;
            let new = cib.volume(name).filter(|new| new.day0 == old.day0)?;
            let node = self.user_of(old).filter(|node| cib.node(node).is_some())?;
            let way = |volume: &Volume| (leased(volume), volume.options.auto_promote());
            if old.options.several_writers() != new.options.several_writers() {
                return Some(format!(
                    "volume `{name}` is in use on {node}: stop that before you turn `allow-two-primaries` on or off"
                ));
            }
            if way(old) != way(new) {
                return Some(format!(
                    "volume `{name}` is in use on {node}: stop that before you turn `clients` or `auto-promote` on or off"
                ));
            }
            let loses = |node: &&String| old.is_attached(node) && !new.is_attached(node);
            let mut losers = cib.nodes.iter().map(|node| &node.name).filter(loses);
            let other = losers.find(|node| self.needs_device(name, node));
            let node = other.filter(|_| self.feature_level() >= LEVEL_OF_SHARING).unwrap_or(node);
            (leased(new) && !new.is_attached(node)).then(|| {
                format!("volume `{name}` is in use on {node}: stop that first, or add {node} to its `clients`")
            })
        })
    }

    /// Updates the leases for a configuration that is about to replace the present one.
    pub(super) fn adopt_leases(&mut self, cib: &Cib) {
        let before = &self.cib;
        // A lease that was asked for before `auto-promote` changed is for a device that has to go.
        let is_switched = |new: &&Volume| {
            let differs = |old: &Volume| old.options.auto_promote() != new.options.auto_promote();
            new.options.has_leases()
                && before
                    .volume(&new.name)
                    .is_some_and(|old| old.options.has_leases() && differs(old))
        };
        if self.feature_level() >= LEVEL_OF_EXPECTING {
            for volume in cib.volumes.iter().filter(is_switched) {
                self.leases.entry(volume.name.clone()).or_default().epoch += 1;
            }
        }
        self.leases.retain(|name, lease| {
            let (Some(old), Some(new)) = (before.volume(name), cib.volume(name)) else {
                return false;
            };
            let known = lease.clone();
            lease.users.retain(|node, _| cib.node(node).is_some() && new.is_attached(node));
            lease.expecting.retain(|node| cib.node(node).is_some() && new.is_attached(node));
            lease.server.take_if(|server| new.near().all(|replica| replica.node != server.node));
            lease.epoch += u64::from(*lease != known);
            old.day0 == new.day0 && new.options.has_leases()
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cib::VolumeOptions;
    use std::sync::Arc;

    fn with_auto_promote(value: &str) -> Cib {
        let options = [("clients", "all"), ("auto-promote", value)];
        let volume = Volume {
            name: "r0".to_owned(),
            size_bytes: 4096,
            device: "/dev/drbd0".to_owned(),
            replicas: Vec::new(),
            port: 7789,
            day0: 7,
            assume_clean: true,
            small_sectors: false,
            options: VolumeOptions(options.map(|(k, v)| (k.to_owned(), v.to_owned())).into()),
            far: [].into(),
        };
        Cib { volumes: vec![volume], ..Cib::default() }
    }

    #[test]
    fn a_lease_that_was_asked_for_before_auto_promote_changed_is_not_granted() {
        for (level, value, is_granted) in [
            (LEVEL_OF_EXPECTING, "true", true),
            (LEVEL_OF_EXPECTING, "false", false),
            // An earlier build reads the same log, and must come to the same state.
            (LEVEL_OF_SHARING, "false", true),
        ] {
            let cib = Arc::new(with_auto_promote("true"));
            let mut state = State { level, cib, ..State::default() };
            state.adopt_leases(&with_auto_promote(value));
            let lease = Lease { epoch: 1, ..Lease::default() };
            let outcome = state.set_lease("r0".to_owned(), 7, 0, lease);
            assert_eq!(!matches!(outcome, Outcome::Stale), is_granted, "{level} {value}");
        }
    }
}
