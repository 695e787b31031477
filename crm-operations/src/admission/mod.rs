//! Decides whether a change may be written to the log. `crmd` passes every change of the
//! configuration through [`admit`], whoever has sent it, so all clients get the same refusals.
//!
//! The log checks again what it needs for its own consistency, because two changes that were each
//! admitted may contradict each other.

pub mod losses;
pub mod newest;
pub mod restore;
pub(crate) mod source;
mod volumes;
pub mod wishes;

pub use volumes::refused_far;

use crm_core::check::{AgentCatalog, AgentInfo, Diagnostic, Findings, Spans, findings};
use crm_core::cib::{AgentName, Cib, Replica, Volume};
use crm_core::refusal::{Code, Refusal};
use crm_core::report::replicas::{SizeRefusal, refused_size, resized};
use crm_core::report::{DiskReport, NoReport};
use crm_core::store::{Command, JobEntry, LEVEL_OF_JOBS, State};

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
/// deleted by a job, afterwards. A deleted volume that comes back goes on with its newest data. A
/// replica that is to be on another node is moved by a job.
///
/// # Errors
/// The first guard that refuses it.
pub fn admit(
    state: &State,
    mut command: Command,
    facts: &mut Facts<'_>,
) -> Result<Command, Refusal> {
    // Jobs change volumes in entries of several commands, and have their own guards.
    let mut moves = Vec::new();
    let mut namesakes = Ok(());
    let mut wished = Ok(());
    if let Command::CommitCib { base, cib, .. } = &mut command
        && *base == state.version
        && state.feature_level() >= LEVEL_OF_JOBS
    {
        if cib.volumes != state.cib.volumes {
            valid(state, cib, facts.catalog).map_err(|why| Refusal::new(Code::Invalid, why))?;
            if !facts.force {
                namesakes = source::keep_namesakes(state, cib, facts.inspect);
            } else if spends_force(state, cib) {
                source::keep_namesakes(state, cib, facts.inspect).map_err(|no| no.remedy(APART))?;
            }
            moves = wishes::defer_moves(state, cib);
        }
        wished = wishes::check(state, cib, facts);
        cib.follow_replicas();
    }
    match (wished.and_then(|()| checked(state, command, facts)), namesakes) {
        (Ok(command), Ok(())) => volumes::arranged(state, command, moves),
        (Err(first), Err(more)) => Err(joined(first, "the earlier volume", more)),
        (Err(refusal), _) | (_, Err(refusal)) => Err(refusal),
    }
}

/// Returns a refusal that gives both reasons, because one `--force` holds for both.
fn joined(
    mut all: Refusal,
    subject: &str,
    Refusal { why, remedy, objects, .. }: Refusal,
) -> Refusal {
    all.why = format!("{}. Also, {}", all.why, why.trim_start_matches("nothing was changed: "));
    all.remedy = format!("{}. For {subject}: {remedy}", all.remedy);
    all.objects.extend(objects);
    all
}

/// The remedy for a change that would need `--force` for two reasons.
const APART: &str = "first delete the volume in use, in a change of its own";

/// A `--force` that is needed for a volume in use may not be meant for the data of another.
fn spends_force(state: &State, cib: &Cib) -> bool {
    volumes::deleted_in_use(state, cib, false).is_err()
}

fn checked(state: &State, command: Command, facts: &mut Facts<'_>) -> Result<Command, Refusal> {
    let wrong = state.refused_removal(&command).or_else(|| state.refused_quorum(&command));
    if let Some(why) = wrong {
        return Err(Refusal::new(Code::Invalid, why));
    }
    let Some(cib) = state.cib_after(&command) else { return Ok(command) };
    // The agents of a job were checked when it began. The leader need not have them.
    let advances = |command: &Command| matches!(command, Command::Job(JobEntry::Advance { .. }));
    let step = matches!(&command, Command::All(all) if all.iter().any(advances));
    valid(state, &cib, if step { &AnyAgent } else { facts.catalog })
        .map_err(|why| Refusal::new(Code::Invalid, why))?;
    if cib.volumes == state.cib.volumes {
        return Ok(command);
    }
    crate::storage::placing::room(state, &cib)?;
    let in_use = volumes::deleted_in_use(state, &cib, facts.force)?;
    let is_spent = facts.force && spends_force(state, &cib);
    let force = facts.force && !is_spent;
    for old in &state.cib.volumes {
        let Some(new) = cib.volume(&old.name) else { continue };
        newest::keep(state, old, new, facts.inspect)?;
        source::keep_order(state, old, new, force, facts.inspect)?;
    }
    let added =
        Vec::from_iter(cib.volumes.iter().filter(|new| state.cib.volume(&new.name).is_none()));
    for new in &added {
        restore::is_closed(state, &new.name)?;
    }
    let Command::CommitCib { .. } = command else { return Ok(command) };
    for new in &added {
        source::delete_first(state, &cib, new, facts.inspect)?;
    }
    let more = first_data(state, &added, force, facts.inspect)
        .map_err(|no| if is_spent && no.code == Code::DataLoss { no.remedy(APART) } else { no })?;
    let mut all = volumes::deferred(state, command, in_use)?;
    all.extend(more);
    Ok(one_entry(state, all))
}

/// Returns the decisions about the data with which new volumes start. A refusal speaks of all
/// volumes that are refused, because one `--force` holds for them all.
fn first_data(
    state: &State,
    added: &[&Volume],
    force: bool,
    inspect: Inspect<'_>,
) -> Result<Vec<Command>, Refusal> {
    let mut decisions = Vec::new();
    let mut refusals = Vec::new();
    for new in added {
        let decided = restore::decisions(state, new, force, inspect).and_then(|restored| {
            if !force {
                newest::adopt(state, new, &restored, inspect)?;
            }
            Ok(restored)
        });
        match decided {
            Ok(restored) => decisions.extend(restored),
            Err(refusal) => refusals.push((&new.name, refusal)),
        }
    }
    let mut refusals = refusals.into_iter();
    let Some((_, first)) = refusals.next() else { return Ok(decisions) };
    Err(refusals.fold(first, |all, (name, more)| joined(all, name, more)))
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
