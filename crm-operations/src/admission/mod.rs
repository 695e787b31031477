//! Decides whether a change may be written to the log. `crmd` passes every change of the
//! configuration through [`admit`], whoever has sent it, so all clients get the same refusals.
//!
//! The log checks again what it needs for its own consistency, because two changes that were each
//! admitted may contradict each other.

mod absent;
mod consent;
mod copied;
mod former;
mod left;
pub mod losses;
mod merge;
pub mod newest;
mod paths;
pub mod preconditions;
pub mod restore;
pub(crate) mod source;
pub(crate) mod unknown;
mod volumes;
pub mod wishes;

pub use merge::may_merge;
pub use volumes::{deletes_in_use, refused_far};

use consent::Consent;
use crm_core::check::{AgentCatalog, AgentInfo, Diagnostic, Findings, Spans, findings};
use crm_core::cib::{AgentName, Cib, Replica};
use crm_core::refusal::{Code, Refusal};
use crm_core::report::replicas::{SizeRefusal, refused_size, resized};
use crm_core::report::{DiskReport, NoReport};
use crm_core::store::{Command, JobEntry, LEVEL_OF_JOBS, State};
use std::collections::BTreeMap;

/// Asks a node what one of its disks holds.
pub type Inspect<'a> = &'a mut dyn FnMut(&Replica) -> Result<DiskReport, NoReport>;

/// What a guard may look at besides the state.
pub struct Facts<'a> {
    /// The agents of this node.
    pub catalog: &'a dyn AgentCatalog,
    /// The disks of all nodes.
    pub inspect: Inspect<'a>,
    /// The person accepts that services stop or data is given up.
    pub force: bool,
}

impl std::fmt::Debug for Facts<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Facts").field("force", &self.force).finish_non_exhaustive()
    }
}

/// Takes every agent as installed, with any parameters.
#[derive(Debug)]
struct AnyAgent;

impl AgentCatalog for AnyAgent {
    fn agent(&self, _: &AgentName) -> Option<AgentInfo> {
        Some(AgentInfo::undescribed())
    }

    fn names(&self) -> Vec<String> {
        Vec::new()
    }
}

/// Returns the entry for the log that carries out a command.
///
/// That is the command itself, with three exceptions. A volume whose resource still has to stop is
/// deleted by a job, afterwards. A deleted volume that comes back goes on with its newest data, and
/// gets new paths for the disks that its pools lack. A replica that is to be on another node is
/// moved by a job.
///
/// An entry that gives up a copy of a volume is stale if its replicas get worse after `state`.
///
/// # Errors
/// The reasons that `--force` would override, and the first one that it would not.
pub fn admit(state: &State, command: Command, facts: &mut Facts<'_>) -> Result<Command, Refusal> {
    let mut consent = Consent::new(state, &command, facts.force);
    // All guards judge one view of each disk. What one of them finds, another one relies on.
    let mut seen = BTreeMap::new();
    let inspect = &mut |own: &Replica| {
        let place = (own.node.clone(), own.disk.clone());
        seen.entry(place).or_insert_with(|| (facts.inspect)(own)).clone()
    };
    let facts = &mut Facts { catalog: facts.catalog, inspect, force: facts.force };
    let entry = wished(state, command, facts, &mut consent);
    preconditions::added(state, consent.verdict(entry)?, facts.inspect)
}

fn wished(
    state: &State,
    mut command: Command,
    facts: &mut Facts<'_>,
    consent: &mut Consent,
) -> Result<Command, Refusal> {
    // Jobs change volumes in entries of several commands, and have their own guards.
    let mut moves = Vec::new();
    if let Command::CommitCib { base, cib, .. } = &mut command
        && *base == state.version
        && state.feature_level() >= LEVEL_OF_JOBS
    {
        if cib.volumes != state.cib.volumes {
            valid(state, cib, facts.catalog).map_err(|why| Refusal::new(Code::Invalid, why))?;
            consent.check(|| source::keep_deleted(state, &cib.volumes, facts.inspect));
            for new in &cib.volumes {
                consent.check(|| former::refuse(state, new, facts.inspect));
            }
            let wanted = Cib::clone(cib);
            moves = wishes::defer_moves(state, cib);
            // The later checks do not see the disks that a job is going to add.
            for new in moves.iter().filter_map(|one| wanted.volume(&one.volume)) {
                paths::no_pool_disk_by_alias(state, &wanted, new, facts.inspect)?;
                source::delete_first(state, &wanted, new, facts.inspect)?;
            }
        }
        wishes::check(state, cib, consent, facts.inspect)?;
        cib.follow_replicas();
    }
    volumes::arranged(state, checked(state, command, facts, consent)?, moves)
}

fn checked(
    state: &State,
    command: Command,
    facts: &mut Facts<'_>,
    consent: &mut Consent,
) -> Result<Command, Refusal> {
    let wrong = state.refused_nodes(&command).or_else(|| state.refused_quorum(&command));
    if let Some(why) = wrong {
        return Err(Refusal::new(Code::Invalid, why));
    }
    let Some(cib) = state.cib_after(&command) else { return Ok(command) };
    // The agents of a job were checked when it began. The leader need not have them.
    let advances = |command: &Command| matches!(command, Command::Job(JobEntry::Advance { .. }));
    let step = matches!(&command, Command::All(all) if all.iter().any(advances));
    valid(state, &cib, if step { &AnyAgent } else { facts.catalog })
        .map_err(|why| Refusal::new(Code::Invalid, why))?;
    absent::are_known(state, &cib, facts.inspect)?;
    if cib.volumes == state.cib.volumes {
        return Ok(command);
    }
    crate::storage::placing::room(state, &cib)?;
    let in_use = volumes::deleted_in_use(state, &cib, facts.force)?;
    for old in &state.cib.volumes {
        let Some(new) = cib.volume(&old.name) else { continue };
        newest::keep(state, old, new, facts.inspect)?;
        consent.check(|| copied::refuse(state, old, new, facts.inspect));
        consent.decide(|force| source::keep_order(state, old, new, force, facts.inspect))?;
    }
    let added =
        Vec::from_iter(cib.volumes.iter().filter(|new| state.cib.volume(&new.name).is_none()));
    for new in &added {
        restore::is_closed(state, &new.name)?;
    }
    let changed =
        Vec::from_iter(cib.volumes.iter().filter(|v| state.cib.volume(&v.name) != Some(v)));
    changed
        .iter()
        .try_for_each(|new| paths::no_pool_disk_by_alias(state, &cib, new, facts.inspect))?;
    let Command::CommitCib { .. } = command else {
        left::refuse_recovery(state, &command)?;
        return paths::devices_are_free(state, &cib).map(|()| command);
    };
    let mut more = Vec::new();
    for new in &changed {
        source::delete_first(state, &cib, new, facts.inspect)?;
        if state.cib.volume(&new.name).is_some() {
            more.extend(unknown::decisions(state, new, &[], facts.inspect));
        }
    }
    for new in &added {
        let restored = restore::decisions(state, &cib, new, consent, facts.inspect)?;
        consent.check(|| newest::adopt(state, new, &restored, facts.inspect));
        consent.check(|| source::keep_identity(state, new, facts.inspect));
        more.extend(restored);
    }
    paths::devices_are_free(state, &cib)?;
    let mut commit = command.clone();
    if let Command::CommitCib { cib, .. } = &mut commit {
        paths::renew_missing(state, cib, facts.inspect);
    }
    let mut all = volumes::deferred(state, commit, in_use)?;
    all.extend(more);
    let entry = one_entry(state, all);
    for new in changed {
        unknown::order_holds(state, &entry, new, facts.inspect)?;
    }
    Ok(entry)
}

/// Returns one entry for these commands. Only [`Command::All`] drops the in-sync records of deleted
/// volumes, which must not pass to a new volume of the same name.
fn one_entry(state: &State, mut all: Vec<Command>) -> Command {
    let stale = state.feature_level() >= LEVEL_OF_JOBS
        && state.volumes.keys().any(|name| state.cib.volume(name).is_none());
    let alone = all.len() == 1 && !stale;
    all.pop_if(|_| alone).unwrap_or(Command::All(all))
}

/// Checks a configuration for errors that the present one does not have.
///
/// # Errors
/// They are rendered as text.
pub fn valid(state: &State, cib: &Cib, catalog: &dyn AgentCatalog) -> Result<(), String> {
    if let Some(volume) = cib.volumes.iter().find(|volume| volume.size_bytes == 0) {
        return Err(format!(
            "the new volume `{}` needs a size: only an existing one can have `auto`",
            volume.name
        ));
    }
    let size = resized(&state.cib, cib).find_map(|(old, to)| refused_size(state, old, to));
    if let Some(SizeRefusal { why, remedy }) = size {
        return Err(format!("{why}: {remedy}"));
    }
    state.refused_port(cib).or_else(|| refused_far(state, cib)).map_or(Ok(()), Err)?;
    let Findings { errors, .. } = findings(&state.cib, cib, &Spans::new(), catalog);
    if errors.is_empty() {
        return state.refused_on_trial(cib, catalog).map_or(Ok(()), Err);
    }
    let words: Vec<String> = errors.iter().map(Diagnostic::render).collect();
    Err(words.concat().trim_end().to_owned())
}
