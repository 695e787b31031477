//! Feature levels let nodes with different versions of crm work together during a rolling upgrade
//! (ADR-0017).
//!
//! Each build has a level, which its member reports to the log. The cluster's level is the lowest
//! level of its members, and never falls. A command that needs a higher level, or that changed its
//! meaning at a higher level, is written to the log only once the cluster has that level. From then
//! on, a member with a lower level is refused.

use super::command::{Command, Edit, JobEntry, Outcome, TrialStep};
use super::commit::apply_edit;
use super::records::Build;
use super::state::State;
use super::{Decision, LEVEL_OF_CHECKPOINTS};
use crate::alarm::{AlertEntry, Hook, Medium};
use crate::cib::{Cib, Resource, Volume};
use crate::operation::Task;

/// The feature level of this build. It is increased with each change that an older build would not
/// understand or would apply differently.
///
/// 2: the log records the replicas of volumes with their disks ([`super::Replicas`]).
///
/// 3: the cluster can be renamed. Nodes carry out reloads, globally unique clones, remote nodes and
/// bundles.
///
/// 4: the configuration has rules, references, templates, tags, tickets, alerts, access rules and
/// comments. Changes can be on trial.
///
/// 5: the log records checkpoints of volumes. New replicas keep their metadata on their disk,
/// from which a volume can be recovered. Members announce a clean stop, a new witness changes
/// nothing, and certificates are compared with the reported ones. Operations of several steps are
/// jobs in the log.
///
/// 6: see [`super::LEVEL_OF_SESSIONS`] and [`LEVEL_OF_REPORTS`].
///
/// 7: see [`super::LEVEL_OF_REPORTING`].
///
/// 8: see [`super::LEVEL_OF_POOLS`].
///
/// 9: see [`super::LEVEL_OF_SHARING`].
///
/// 10: see [`super::LEVEL_OF_IDS`].
pub const LEVEL: u32 = 10;

/// The feature level from which one entry of the log may hold several reports.
pub const LEVEL_OF_REPORTS: u32 = 6;

impl Build {
    /// Returns the description of this build.
    #[must_use]
    pub fn this() -> Self {
        Self { level: LEVEL, version: env!("CARGO_PKG_VERSION").to_owned() }
    }
}

/// The level of a member, and of a cluster, before the first report.
const FIRST: u32 = 1;

impl Command {
    /// Returns the feature level that a cluster needs before this command may be written to its
    /// log.
    #[must_use]
    pub fn level(&self) -> u32 {
        let recovers = |edit: &Edit| matches!(edit, Edit::RecoverVolume(_));
        if super::identity::needs_ids(self) {
            super::LEVEL_OF_IDS
        } else if super::leases::shares(self) {
            super::LEVEL_OF_SHARING
        } else if uses_pools(self) {
            super::LEVEL_OF_POOLS
        } else if matches!(self, Self::Edit { edits, .. } if edits.iter().any(recovers))
            || matches!(
                self,
                Self::VolumeCheckpoints { .. }
                    | Self::All(_)
                    | Self::Job(_)
                    | Self::DecideReplica { decision: Decision::Discard | Decision::Source, .. }
            )
        {
            LEVEL_OF_CHECKPOINTS
        } else if matches!(self, Self::Alert(_) | Self::Token { .. } | Self::Incident(_)) {
            super::LEVEL_OF_REPORTING
        } else if matches!(self, Self::Reports(_)) {
            LEVEL_OF_REPORTS
        } else if matches!(self, Self::Stopping { .. }) {
            super::voting::LEVEL_OF_STOPS
        } else if matches!(self, Self::Secret { .. }) {
            super::LEVEL_OF_SECRETS
        } else if matches!(self, Self::VolumeDisk { .. } | Self::DecideReplica { .. }) {
            super::volumes::LEVEL_OF_REPLICAS
        } else if matches!(self, Self::Rename { .. } | Self::SyncRemote { .. }) {
            3
        } else if matches!(self, Self::Trial(_) | Self::Ticket { .. }) {
            4
        } else {
            FIRST
        }
    }
}

/// Returns whether a command has something that came with pools.
fn uses_pools(command: &Command) -> bool {
    let opted = |volume: &Volume| !volume.options.is_empty();
    let adds = |edit: &Edit| matches!(edit, Edit::AddVolume(volume) if opted(volume));
    matches!(command, Command::Storage(_) | Command::Lease { .. })
        || matches!(command, Command::All(all) if all.iter().any(uses_pools))
        || matches!(command, Command::Trial(TrialStep::Begin { commit, .. }) if uses_pools(commit))
        || matches!(command, Command::Edit { edits, .. } if edits.iter().any(adds))
        || matches!(command, Command::CommitCib { cib, .. }
            if !cib.pools.is_empty() || cib.volumes.iter().any(opted))
        || matches!(command, Command::Job(JobEntry::Begin(job))
            if matches!(job.task, Task::Evacuate { .. }))
        || matches!(command, Command::Alert(AlertEntry::Channel { channel: Some(channel), .. })
            if channel.medium == Medium::Handler(Hook::BeforeResyncTarget))
}

fn has_far_replica(command: &Command) -> bool {
    let adds = |edit: &Edit| matches!(edit, Edit::AddVolume(volume) if !volume.far.is_empty());
    matches!(command, Command::Edit { edits, .. } if edits.iter().any(adds))
        || matches!(command, Command::CommitCib { cib, .. }
            if cib.volumes.iter().any(|volume| !volume.far.is_empty()))
}

/// Names the parts of a configuration that need level 3.
fn of_level_3(cib: &Cib) -> Vec<String> {
    let bundles = cib.resources.iter().filter(|r| matches!(r, Resource::Bundle(_)));
    let mut out: Vec<String> = bundles.map(|b| format!("the bundle `{}`", b.id())).collect();
    out.extend(cib.remote_nodes().iter().map(|(name, _)| format!("the remote node `{name}`")));
    let unique = cib.primitives().into_iter().filter(|p| cib.is_globally_unique(&p.id));
    out.extend(unique.map(|p| format!("the globally unique clone of `{}`", p.id)));
    out
}

impl Cib {
    /// Checks that a member below level 4 can carry out the configuration.
    ///
    /// # Errors
    /// Names what it would not carry out.
    pub fn fits_level_3(&self) -> Result<(), &'static str> {
        let options =
            self.constraints.iter().flat_map(|c| c.sets()).any(|set| !set.options.is_empty());
        if options
            || self.needs_evaluation()
            || !self.definitions.is_empty()
            || !self.rsc_tickets.is_empty()
            || !self.links().1.is_empty()
        {
            return Err(
                "a configuration with rules, references, templates, tags, tickets, alerts or access rules",
            );
        }
        if self.volumes.iter().any(|volume| volume.small_sectors) {
            return Err("a volume with small sectors");
        }
        Ok(())
    }

    /// Returns the configuration as a member below level 4 can hold it: without comments and
    /// spelling, and with one set of each kind.
    ///
    /// # Errors
    /// As [`Self::fits_level_3`].
    pub fn for_level_3(&self) -> Result<Self, &'static str> {
        self.fits_level_3()?;
        let mut out = self.clone();
        out.notation.clear();
        out.sets_mut().into_iter().for_each(|(_, _, set)| set.written = None);
        out.nodes.iter_mut().for_each(|node| node.details.pairs.clear());
        out.primitives_mut().into_iter().for_each(|p| p.shared.ops_id = None);
        Ok(out)
    }
}

impl State {
    /// Completes a configuration that a client has sent, so that all members store the same.
    #[must_use]
    pub fn prepared(&self, mut cib: Cib) -> Box<Cib> {
        cib.link();
        Box::new(if self.feature_level() < 4 { cib.for_level_3().unwrap_or(cib) } else { cib })
    }

    /// Returns whether members may run a version without reloads, numbered instances, remote nodes
    /// and bundles.
    #[must_use]
    pub fn has_old_members(&self) -> bool {
        self.feature_level() < 3
    }

    /// Names what a command adds to the configuration that old members would not carry out.
    fn too_new(&self, command: &Command) -> Option<String> {
        let wanted = if !self.has_old_members() {
            return None;
        } else if let Command::CommitCib { cib, .. } = command {
            of_level_3(cib)
        } else if let Command::Edit { edits, .. } = command {
            let mut cib = Cib::clone(&self.cib);
            // The log refuses edits that cannot be applied, and says why.
            edits.iter().try_for_each(|edit| apply_edit(&mut cib, edit)).ok()?;
            of_level_3(&cib)
        } else {
            return None;
        };
        let present = of_level_3(&self.cib);
        wanted.into_iter().find(|part| !present.contains(part))
    }

    /// Checks that the cluster's feature level allows a command.
    ///
    /// # Errors
    /// Names the members that have to be upgraded first, in one clause.
    pub fn may_propose(&self, command: &Command) -> Result<(), String> {
        let level = self.feature_level();
        let (what, needed) = match self.too_new(command) {
            Some(part) => (part, 3),
            None if let (..4, Command::CommitCib { cib, .. }) = (level, command)
                && let Err(part) = cib.fits_level_3() =>
            {
                (part.to_owned(), 4)
            }
            None if has_far_replica(command) => {
                ("a far replica".to_owned(), super::LEVEL_OF_SESSIONS)
            }
            None => ("this".to_owned(), command.level()),
        };
        if needed <= level {
            return Ok(());
        }
        let behind = self.members.keys().filter(|name| self.level_of(name) < needed);
        let behind: Vec<&str> = behind.map(String::as_str).collect();
        let behind = behind.join(", ");
        Err(format!(
            "{what} needs feature level {needed}, and the cluster has {level}: upgrade crm on {behind} first"
        ))
    }

    /// Checks that a build of this level may be a member.
    ///
    /// # Errors
    /// Returns the reason, in one clause.
    pub fn may_run(&self, level: u32) -> Result<(), String> {
        let has = self.feature_level();
        if level >= has {
            return Ok(());
        }
        Err(format!(
            "the cluster has feature level {has}, and this crm knows {level} only: install a newer one"
        ))
    }

    /// Returns the cluster's feature level.
    #[must_use]
    pub fn feature_level(&self) -> u32 {
        self.level.max(FIRST)
    }

    /// Returns the level of a member's build, or the first level if the member has not reported
    /// one.
    #[must_use]
    pub fn level_of(&self, name: &str) -> u32 {
        self.builds.get(name).map_or(FIRST, |build| build.level)
    }

    pub(super) fn build(&mut self, node: &str, raft_id: u64, build: Build) -> Outcome {
        if self.members.get(node).is_none_or(|m| m.raft_id != raft_id) {
            return Outcome::Stale;
        }
        if let Err(why) = self.may_run(build.level) {
            return Outcome::Refused { why };
        }
        self.builds.insert(node.to_owned(), build);
        self.raise_level();
        self.done()
    }

    /// Raises the cluster's level if possible, after a change of the members or their builds.
    pub(super) fn raise_level(&mut self) {
        let members = &self.members;
        self.builds.retain(|name, _| members.contains_key(name));
        let lowest = self.members.keys().map(|name| self.level_of(name)).min();
        let had_ids = self.has_ids();
        self.level = self.level.max(lowest.unwrap_or(FIRST));
        if self.has_ids() && !had_ids {
            self.give_ids();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::records::Member;

    fn told(state: &mut State, node: &str, raft_id: u64, level: u32) -> Outcome {
        let build = Build { level, version: format!("0.{level}") };
        state.apply(Command::Build { node: node.to_owned(), raft_id, build })
    }

    fn joins(state: &mut State, name: &str, raft_id: u64) {
        let member = Member::new(raft_id, format!("{name}:1"));
        state.apply(Command::SetMember { name: name.to_owned(), member });
    }

    #[test]
    fn the_level_is_the_lowest_of_all_members_and_never_falls() {
        let mut state = State::default();
        assert_eq!(state.feature_level(), 1);
        joins(&mut state, "alpha", 1);
        joins(&mut state, "delta", 2);
        told(&mut state, "alpha", 1, 3);
        assert_eq!(state.level, 1, "delta has not told");
        told(&mut state, "delta", 2, 2);
        assert_eq!(state.level, 2);
        // A downgrade is refused, and nothing changes.
        assert!(matches!(told(&mut state, "delta", 2, 1), Outcome::Refused { .. }));
        assert_eq!((state.level, state.level_of("delta")), (2, 2));
        assert_eq!(told(&mut state, "delta", 9, 3), Outcome::Stale);
        // A new member counts at once, but does not lower the level.
        joins(&mut state, "gamma", 7);
        assert_eq!((state.level, state.level_of("gamma")), (2, 1));
        // When the last member with an older build leaves, the level rises.
        told(&mut state, "delta", 2, 3);
        assert_eq!(state.level, 2);
        let (name, by) = ("gamma".to_owned(), "root".to_owned());
        state.apply(Command::RemoveMember { name, raft_id: 7, force: true, by, when_ms: 1 });
        assert_eq!(state.level, 3);
        let why = state.may_run(2).unwrap_err();
        assert!(why.contains("feature level 3") && why.contains("knows 2 only"), "{why}");
    }

    #[test]
    fn what_an_old_member_would_not_carry_out_is_not_configured() {
        for text in [
            "primitive far ocf:pacemaker:remote",
            "primitive vm Dummy meta remote-node=guest",
            "bundle b podman image=i",
            "primitive d Dummy\nclone c d meta globally-unique=true",
        ] {
            let mut state = State::default();
            joins(&mut state, "alpha", 1);
            let mut session = crate::text::Session::new(Cib::default(), 0);
            crate::text::read("t", text, &mut session).unwrap();
            let (cib, author, message) =
                (session.cib().clone().into(), String::new(), String::new());
            let commit = Command::CommitCib { base: 1, cib, author, message, when_ms: 0 };
            assert!(state.may_propose(&commit).unwrap_err().contains("` needs feature level 3"));
            told(&mut state, "alpha", 1, 3);
            assert_eq!(state.may_propose(&commit), Ok(()));
        }
    }

    #[test]
    fn what_an_old_member_would_not_understand_is_not_proposed() {
        let mut state = State::default();
        joins(&mut state, "alpha", 1);
        joins(&mut state, "delta", 2);
        told(&mut state, "alpha", 1, 2);
        let (volume, node, disk) = ("r0".to_owned(), "alpha".to_owned(), "1".to_owned());
        let new = Command::VolumeDisk {
            volume,
            node,
            disk,
            empty: true,
            day0: 0,
            path: None,
            replaced: false,
            owner: None,
        };
        let why = state.may_propose(&new).unwrap_err();
        assert!(why.contains("upgrade crm on delta first"), "{why}");
        assert_eq!(state.apply(new.clone()), Outcome::Stale);
        told(&mut state, "delta", 2, 2);
        assert_eq!(state.may_propose(&new), Ok(()));
    }

    #[test]
    fn reports_are_applied_each_by_itself_from_their_level() {
        let set = |session, name: &str| {
            let attrs = vec![(name.to_owned(), Some(String::new()))];
            Command::SetAttrs { node: "alpha".to_owned(), session, attrs }
        };
        let reports = Command::Reports(vec![set(None, "a"), set(Some(9), "stale"), set(None, "b")]);
        let mut state = State { level: 5, ..State::default() };
        assert!(state.may_propose(&reports).is_err());
        assert_eq!(state.apply(reports.clone()), Outcome::Stale);
        state.level = LEVEL_OF_REPORTS;
        let other = Command::Reports(vec![Command::Rename { name: "new".to_owned() }]);
        assert_eq!(state.apply(other), Outcome::Stale);
        assert_eq!(state.apply(reports), state.done());
        assert_eq!(Vec::from_iter(state.status.nodes["alpha"].attrs.keys()), ["a", "b"]);
    }
}
