//! What all kinds of jobs share: their records, their steps, and what they read from the status.

pub(crate) mod work;

use crm_core::cib::{Cib, Role};
use crm_core::operation::{End, Held, Job, Progress, Step, Task};
use crm_core::plan::ActionKind;
use crm_core::refusal::{Code, Refusal};
use crm_core::report::StatusReply;
use crm_core::status::split_key;
use crm_core::store::{Command, Edit, JOBS_KEPT, JobEntry, State};
use work::Work;

const ROLE: &str = "target-role";
const STOPPED: &str = "Stopped";

/// Who asks for a change.
#[derive(Debug, Clone, Copy)]
pub struct Asker<'a> {
    /// The user.
    pub author: &'a str,
    /// The command, for the history.
    pub command: &'a str,
    /// Wall clock, milliseconds since the epoch.
    pub now_ms: u64,
}

impl Asker<'_> {
    pub(crate) fn edit(self, edits: Vec<Edit>) -> Command {
        let (author, message) = (self.author.to_owned(), self.command.to_owned());
        Command::Edit { edits, author, message, when_ms: self.now_ms }
    }

    /// Returns the command that replaces the configuration of `state`.
    #[must_use]
    pub fn commit(self, state: &State, cib: Cib) -> Command {
        let (author, message) = (self.author.to_owned(), self.command.to_owned());
        let cib = state.prepared(cib);
        Command::CommitCib { base: state.version, cib, author, message, when_ms: self.now_ms }
    }
}

/// The cluster, as the one who drives a job sees it.
#[derive(Debug, Clone, Copy)]
pub struct Seen<'a> {
    /// A status that has all changes of the job.
    pub status: &'a StatusReply,
    /// After those changes, and before that status, the cluster had nothing left to do.
    pub idle: bool,
    /// Wall clock, milliseconds since the epoch.
    pub now_ms: u64,
}

/// What a job does next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Next {
    /// Nothing, until the status changes or time has passed.
    Wait,
    /// A node has to do something.
    Work(Work),
    /// It makes a step.
    Go(Advance),
}

/// A step of a job.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Advance {
    /// What it changes.
    pub changes: Vec<Command>,
    /// How far the job is afterwards.
    pub progress: Progress,
}

impl Advance {
    pub(crate) fn to(job: &Job, step: Step, now_ms: u64) -> Self {
        let progress = Progress { step, since_ms: now_ms, attempts: 0, ..job.progress.clone() };
        Self { changes: Vec::new(), progress }
    }

    pub(crate) fn end(job: &Job, end: End, now_ms: u64) -> Self {
        let mut last = Self::to(job, job.progress.step, now_ms);
        last.progress.end = Some(end);
        last
    }

    /// Notes why the job does not finish. The first reason stays the main one.
    pub(crate) fn because(mut self, trouble: Refusal) -> Self {
        match self.progress.trouble {
            Some(_) => self.progress.notes.push(trouble.why),
            None => self.progress.trouble = Some(trouble),
        }
        self
    }

    pub(crate) fn saying(mut self, note: impl Into<String>) -> Self {
        self.progress.notes.push(note.into());
        self
    }

    pub(crate) fn with(mut self, changes: impl IntoIterator<Item = Command>) -> Self {
        self.changes.extend(changes);
        self
    }

    /// Returns the entry for the log.
    #[must_use]
    pub fn command(self, job: &Job) -> Command {
        let entry =
            JobEntry::Advance { id: job.id, turn: job.turn, progress: Box::new(self.progress) };
        Command::All(self.changes.into_iter().chain([Command::Job(entry)]).collect())
    }
}

/// How a job begins.
pub(crate) struct Opening {
    pub(crate) task: Task,
    pub(crate) step: Step,
    pub(crate) changes: Vec<Command>,
}

/// Refuses if a job works on one of these resources or volumes.
pub(crate) fn unclaimed(state: &State, claims: &[&str]) -> Result<(), Refusal> {
    for other in state.jobs.open() {
        if let Some(object) = other.task.claims().into_iter().find(|id| claims.contains(id)) {
            let why = format!("job {} still works on {object}: {}", other.id, other.command);
            let remedy = format!("crm job wait {0}, or crm job cancel {0}", other.id);
            return Err(Refusal::new(Code::Busy, why).about(object).remedy(remedy));
        }
    }
    Ok(())
}

/// Makes the record of a new job. Refuses if another one works on the same object.
pub(crate) fn begin(
    state: &State,
    asker: Asker<'_>,
    task: Task,
    step: Step,
) -> Result<Job, Refusal> {
    unclaimed(state, &task.claims())?;
    if state.jobs.open().count() >= JOBS_KEPT {
        let why = format!("{JOBS_KEPT} jobs are open already");
        return Err(Refusal::new(Code::Busy, why).remedy("see `crm job list`"));
    }
    let Asker { author, command, now_ms } = asker;
    Ok(Job {
        id: state.jobs.next(),
        author: author.to_owned(),
        command: command.to_owned(),
        began_ms: now_ms,
        task,
        progress: Progress {
            step,
            since_ms: now_ms,
            attempts: 0,
            wrote: false,
            trouble: None,
            notes: Vec::new(),
            end: None,
        },
        turn: 0,
        cancelled: false,
        versions: Vec::new(),
    })
}

/// Returns the nodes on which a primitive is active. A lost node counts until it is fenced.
#[must_use]
pub fn active_on<'a>(state: &'a State, id: &str) -> Vec<&'a str> {
    let nodes = state.status.nodes.iter().filter(|(_, node)| {
        let numbered = node.resources.with_prefix(format!("{id}:"));
        let mut all = numbered.map(|(_, history)| history).chain(node.resources.get(id));
        all.any(|history| history.role.is_some_and(|role| role != Role::Stopped))
    });
    nodes.map(|(name, _)| name.as_str()).collect()
}

pub(crate) fn role<'a>(cib: &'a Cib, id: &str) -> Option<&'a str> {
    let meta = cib.resource(id).map(|resource| resource.meta());
    meta.or_else(|| cib.primitive(id).map(|primitive| &primitive.meta))?.get(ROLE)
}

pub(crate) fn is_stopped(role: Option<&str>) -> bool {
    role.is_some_and(|role| role.eq_ignore_ascii_case(STOPPED))
}

fn set_role(resource: &str, role: Option<&str>) -> Edit {
    Edit::Meta {
        resource: resource.to_owned(),
        name: ROLE.to_owned(),
        value: role.map(str::to_owned),
    }
}

/// Returns the present roles of resources, and the change that stops them.
pub(crate) fn hold(cib: &Cib, asker: Asker<'_>, ids: &[&str]) -> (Vec<Held>, Command) {
    let held =
        |id: &&str| Held { resource: (*id).to_owned(), role: role(cib, id).map(str::to_owned) };
    let stop = asker.edit(ids.iter().map(|id| set_role(id, Some(STOPPED))).collect());
    (ids.iter().map(held).collect(), stop)
}

/// A job at one moment.
#[derive(Clone, Copy)]
pub(crate) struct At<'a> {
    pub(crate) job: &'a Job,
    pub(crate) seen: Seen<'a>,
}

impl<'a> At<'a> {
    pub(crate) const fn state(self) -> &'a State {
        &self.seen.status.state
    }

    pub(crate) fn asker(self) -> Asker<'a> {
        Asker { author: &self.job.author, command: &self.job.command, now_ms: self.seen.now_ms }
    }

    /// Returns the change that commits a configuration, with a word on the step in the history.
    pub(crate) fn commit(self, cib: Cib, what: &str) -> Command {
        let command = format!("{}: {what}", self.job.command);
        Asker { command: &command, ..self.asker() }.commit(self.state(), cib)
    }

    /// Returns how long the present step has lasted.
    pub(crate) const fn age_ms(self) -> u64 {
        self.seen.now_ms.saturating_sub(self.job.progress.since_ms)
    }

    pub(crate) fn to(self, step: Step) -> Advance {
        Advance::to(self.job, step, self.seen.now_ms)
    }

    pub(crate) fn end(self, end: End) -> Advance {
        Advance::end(self.job, end, self.seen.now_ms)
    }

    /// Returns the reason of a job that was cancelled.
    pub(crate) fn cancelled(self) -> Option<Refusal> {
        let why = || Refusal::new(Code::Cancelled, format!("job {} was cancelled", self.job.id));
        self.job.cancelled.then(why)
    }

    /// Returns the change that gives held resources their roles back, if they are still stopped.
    pub(crate) fn release(self, held: &[Held]) -> Option<Command> {
        let stopped =
            held.iter().filter(|held| is_stopped(role(&self.state().cib, &held.resource)));
        let edits: Vec<Edit> =
            stopped.map(|held| set_role(&held.resource, held.role.as_deref())).collect();
        (!edits.is_empty()).then(|| self.asker().edit(edits))
    }

    /// Returns whether these primitives have stopped; an error if one will not.
    pub(crate) fn stopped(self, primitives: &[String]) -> Result<bool, Refusal> {
        let Some(id) = primitives.iter().find(|id| !active_on(self.state(), id).is_empty()) else {
            // The log does not show a start that is under way. A stop since the job began rules
            // that out, and so does an idle cluster.
            let stopped = |id: &String| {
                let nodes = self.state().status.nodes.values();
                let mut results = nodes.filter_map(|node| node.resources.get(id)?.last.as_ref());
                results.any(|last| last.op == "stop" && last.when_ms >= self.job.began_ms)
            };
            return Ok(self.seen.idle || primitives.iter().all(stopped));
        };
        if !self.seen.idle {
            return Ok(false);
        }
        let why = format!("{id} does not stop on {}", active_on(self.state(), id).join(" and "));
        Err(Refusal::new(Code::Failed, why).about(id).remedy(format!("crm why {id}")))
    }

    /// Returns whether these primitives run; the first one that will not.
    pub(crate) fn started(self, primitives: &'a [String]) -> Result<bool, &'a str> {
        let status = self.seen.status;
        let online = |node: &&str| status.nodes.get(*node).is_none_or(|line| line.online);
        let down = primitives.iter().find(|id| !active_on(self.state(), id).iter().any(online));
        let planned = status.plan.actions.iter().any(|action| {
            matches!(&action.kind, ActionKind::Op(spec) if primitives.iter().any(|id| id == split_key(&spec.resource).0))
        });
        match down {
            Some(id) if self.seen.idle => Err(id),
            Some(_) => Ok(false),
            None => Ok(self.seen.idle || !planned),
        }
    }
}
