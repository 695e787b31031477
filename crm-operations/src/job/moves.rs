//! `crm resource move`: adds a location with crmsh's name, and deletes it when the resource has
//! arrived, unless the resource would then leave again.

use super::unmanaged;
use crate::named;
use crate::placement::{Places, Subject, document, stopped};
use crate::record::{Asker, At, Next, Opening, unclaimed};
use crm_core::cib::{Cib, Constraint, Location, LocationTarget, Role, Score};
use crm_core::operation::{End, Step, Task};
use crm_core::refusal::{Code, Refusal};
use crm_core::report::StatusReply;
use crm_policy::simulate::Policy;
use crm_policy::why::{Answer, Facts, Standing, why};
use std::collections::BTreeSet;

/// How long a move waits for a node that is alive to report, in milliseconds.
const REPORT_MS: u64 = 60_000;

/// Where a moved resource is to be.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Goal {
    /// On this node.
    To(String),
    /// On any other node than this one.
    AwayFrom(String),
}

impl Goal {
    fn met(&self, nodes: &BTreeSet<String>) -> bool {
        match self {
            Self::To(node) => nodes.len() == 1 && nodes.contains(node),
            Self::AwayFrom(node) => !nodes.is_empty() && !nodes.contains(node),
        }
    }
}

/// What a person has asked for.
#[derive(Clone, Copy)]
pub(super) struct Wish<'a> {
    pub(super) resource: &'a str,
    pub(super) node: Option<&'a str>,
    pub(super) keep: bool,
}

/// A move in progress.
struct Move {
    subject: Subject,
    goal: Goal,
    /// The location that makes the resource move.
    location: Location,
}

fn no(why: String, remedy: impl Into<String>) -> Refusal {
    Refusal::new(Code::NoPlace, why).remedy(remedy)
}

/// Returns a sentence if a resource is on a node already, and stays there.
#[must_use]
pub fn already(status: &StatusReply, id: &str, node: &str) -> Option<String> {
    let (subject, present) =
        (Subject::of(&status.state.cib, id), document(status, &status.state.cib));
    let places = Places::of(&Facts::new(&present, Policy::Crm), &subject);
    let there = places.settled && Goal::To(node.to_owned()).met(&places.now);
    there.then(|| format!("{} already", arrived(&subject, &places.now)))
}

pub(super) fn open(
    status: &StatusReply,
    asker: Asker<'_>,
    wish: Wish<'_>,
    force: bool,
) -> Result<Opening, Refusal> {
    let cib: &Cib = &status.state.cib;
    named::resource(cib, wish.resource)?;
    let whole = cib.top_of(wish.resource).map_or(wish.resource, |top| top.id());
    unclaimed(&status.state, &[wish.resource, whole])?;
    wish.node.map_or(Ok(()), |node| named::node(cib, node))?;
    let (subject, present) = (Subject::of(cib, wish.resource), document(status, cib));
    let before = Facts::new(&present, Policy::Crm);
    let places = Places::of(&before, &subject);
    let goal = match wish.node {
        Some(node) if places.now.len() <= 1 => Goal::To(node.to_owned()),
        // This refuses what runs on several nodes.
        Some(_) | None => Goal::AwayFrom(sole(&subject, &places.now)?),
    };
    let leaves = |node: &str| !matches!(&goal, Goal::To(to) if to == node);
    unmanaged::may_move(status, whole, leaves)?;
    let step = Move { location: location(&subject, &goal), subject, goal };
    let mut wanted = cib.clone();
    step.put(&mut wanted);
    let future = document(status, &wanted);
    step.check(&before, &Facts::new(&future, Policy::Crm), force)
        .map_err(|no| no.about(wish.resource))?;
    // A location that was there before is not this job's to delete, unless it is that of a job.
    let lent = status.state.jobs.open().any(|job| {
        matches!(&job.task, Task::Move { location, keep: false, .. } if **location == step.location)
    });
    let keep = wish.keep || step.is_in(cib) && !lent;
    let task = Task::Move { resource: step.subject.id, location: Box::new(step.location), keep };
    Ok(Opening { task, step: Step::Move, changes: vec![asker.commit(&status.state, wanted)] })
}

pub(super) fn next(at: At<'_>, id: &str, location: &Location, keep: bool) -> Next {
    let (status, cib) = (at.seen.status, &at.state().cib);
    let node = location.node.clone();
    let goal = if location.score == Score::INF { Goal::To(node) } else { Goal::AwayFrom(node) };
    let step = Move { subject: Subject::of(cib, id), goal, location: location.clone() };
    let mut free = Cib::clone(cib);
    free.constraints.retain(|c| c.id() != location.id);
    let release = || step.is_in(cib).then(|| at.commit(free.clone(), "ended"));
    if let Some(trouble) = at.cancelled() {
        return Next::Go(at.end(End::Undone).because(trouble).with(release()));
    }
    // Where a node has not reported yet, as after a change of the leader, the plan says nothing.
    if status.nodes.values().any(|line| line.alive && !line.online) && at.age_ms() < REPORT_MS {
        return Next::Wait;
    }
    // Nor does it during a live migration, whose end it does not know.
    let primitives = named::primitives(cib, id);
    let histories = at.state().status.nodes.values().map(|node| &node.resources);
    let mut histories = histories.flat_map(|all| primitives.iter().filter_map(|id| all.get(id)));
    if histories.any(|history| history.migrated_to.is_some() && history.failure.is_none()) {
        return Next::Wait;
    }
    let seen = document(status, cib);
    let facts = Facts::new(&seen, Policy::Crm);
    let places = Places::of(&facts, &step.subject);
    let stays = format!("the location {} stays until: crm resource clear {id}", location.id);
    let there = places.settled && step.goal.met(&places.now);
    let arrived = format!("{} now", arrived(&step.subject, &places.now));
    Next::Go(match (there, step.is_in(cib)) {
        (true, false) => at.end(End::Finished).saying(arrived),
        (true, true) if keep => at.end(End::Finished).saying(format!("{arrived}; {stays}")),
        (true, true) => match step.leaves_again(status, &free) {
            None => at.end(End::Finished).saying(arrived).with(release()),
            Some(reason) => {
                let note = format!(
                    "{arrived}, and would leave again without the location {}: {reason}",
                    location.id
                );
                at.end(End::Finished).saying(note).saying(stays)
            }
        },
        (false, false) => {
            let why = format!("`{id}` was not moved: the location {} was changed", location.id);
            at.end(End::Undone).because(Refusal::new(Code::Cancelled, why).about(id))
        }
        (false, true) if step.goal.met(&places.next) => return Next::Wait,
        (false, true) if keep => at.end(End::Failed).because(step.obstacle(&facts)).saying(stays),
        (false, true) => at.end(End::Undone).because(step.obstacle(&facts)).with(release()),
    })
}

/// Returns the location that keeps a resource off a node, by default off its present one.
///
/// # Errors
/// Without `force`, if resources would stop.
pub fn ban(
    status: &StatusReply,
    id: &str,
    node: Option<&str>,
    force: bool,
) -> Result<Location, Refusal> {
    let cib: &Cib = &status.state.cib;
    let (subject, present) = (Subject::of(cib, id), document(status, cib));
    let before = Facts::new(&present, Policy::Crm);
    let node = match node {
        Some(node) => node.to_owned(),
        None => sole(&subject, &Places::of(&before, &subject).now)?,
    };
    if !force {
        unmanaged::may_move(status, id, |on| on == node)?;
    }
    // Unlike a move, a ban holds for all instances of a clone.
    let location = Location { role: None, ..location(&subject, &Goal::AwayFrom(node)) };
    if !force {
        let mut wanted = cib.clone();
        wanted.constraints.retain(|c| c.id() != location.id);
        wanted.constraints.push(Constraint::Location(location.clone()));
        spare(&before, &Facts::new(&document(status, &wanted), Policy::Crm))?;
    }
    Ok(location)
}

impl Move {
    /// Adds the location to a configuration. It replaces that of an earlier move.
    fn put(&self, cib: &mut Cib) {
        let earlier = prefer(&self.subject.id);
        cib.constraints.retain(|c| c.id() != earlier && c.id() != self.location.id);
        if let Goal::To(node) = &self.goal {
            // As in crmsh, a move to a node ends a ban from it.
            let ban = location(&self.subject, &Goal::AwayFrom(node.clone())).id;
            cib.constraints.retain(|c| c.id() != ban);
        }
        cib.constraints.push(Constraint::Location(self.location.clone()));
    }

    /// Refuses a move that the cluster would not carry out, or that stops other resources.
    fn check(&self, before: &Facts<'_>, after: &Facts<'_>, force: bool) -> Result<(), Refusal> {
        if !self.goal.met(&Places::of(after, &self.subject).next) {
            return Err(self.obstacle(after));
        }
        if force {
            return Ok(());
        }
        // The location would allow the promotion of an instance that its agent does not rate.
        if let Goal::To(node) = &self.goal
            && self.subject.promotable
            && !self.subject.can_be_promoted(before, node)
        {
            let id = &self.subject.id;
            return Err(no(
                format!(
                    "not moved: `{id}` cannot be promoted on {node} now, because its agent sets no promotion score there"
                ),
                format!("crm why {id} {node}"),
            ));
        }
        spare(before, after)
    }

    /// Returns why the cluster does not move the resource.
    fn obstacle(&self, facts: &Facts<'_>) -> Refusal {
        let id = &self.subject.id;
        let about = match &self.goal {
            Goal::To(node) => Some(node.as_str()),
            Goal::AwayFrom(_) => None,
        };
        let Some(answer) = why(facts, id, about) else {
            return no(format!("`{id}` cannot be moved"), format!("crm why {id}"));
        };
        let text = match &self.goal {
            // The node could run it, so the reason is where it is now.
            Goal::To(node) if possible(&answer, node) => {
                why(facts, id, None).map_or_else(String::new, |answer| answer.answer)
            }
            Goal::AwayFrom(node) if Places::of(facts, &self.subject).next.is_empty() => {
                let others = answer.nodes.iter().filter(|v| v.node != *node);
                let others: Vec<String> =
                    others.map(|v| format!("{}: {}", v.node, v.text)).collect();
                format!("only {node} can run it ({})", others.join("; "))
            }
            Goal::To(_) | Goal::AwayFrom(_) => answer.answer.clone(),
        };
        no(format!("`{id}` was not moved: {text}"), self.remedy(&answer))
    }

    /// Returns the command that removes the first obstacle.
    fn remedy(&self, answer: &Answer) -> String {
        let (id, made) = (&self.subject.id, self.location.id.as_str());
        let commands = answer.remedies.iter().map(|remedy| remedy.command.as_str());
        let commands: Vec<&str> =
            commands.filter(|c| !c.is_empty() && !c.ends_with(made)).collect();
        // Old failures are listed first, even if they do not forbid the node.
        let other = commands.iter().find(|c| !c.starts_with("crm resource cleanup"));
        match other.or_else(|| commands.first()) {
            Some(command) if command.contains(" cli-") => format!("crm resource clear {id}"),
            Some(command) => (*command).to_owned(),
            None => format!("crm why {id}"),
        }
    }

    /// Returns why the resource would leave its new node in the configuration `free`; `None` if it
    /// stays.
    fn leaves_again(&self, status: &StatusReply, free: &Cib) -> Option<String> {
        let free = document(status, free);
        let facts = Facts::new(&free, Policy::Crm);
        if self.goal.met(&Places::of(&facts, &self.subject).next) {
            return None;
        }
        let answer = why(&facts, &self.subject.id, None);
        Some(answer.map_or_else(String::new, |answer| answer.answer))
    }

    fn is_in(&self, cib: &Cib) -> bool {
        cib.constraints.iter().any(|c| {
            matches!(c, Constraint::Location(l) if l.id == self.location.id && l.node == self.location.node)
        })
    }
}

/// Returns whether a node could run the resource, although another one does.
fn possible(answer: &Answer, node: &str) -> bool {
    answer.nodes.iter().any(|v| v.node == node && v.standing == Standing::Possible)
}

/// Says where the resource is.
fn arrived(subject: &Subject, nodes: &BTreeSet<String>) -> String {
    let nodes: Vec<&str> = nodes.iter().map(String::as_str).collect();
    format!("{} {} on {}", subject.id, subject.verb(), nodes.join(" and "))
}

/// Returns the only node of a resource.
fn sole(subject: &Subject, nodes: &BTreeSet<String>) -> Result<String, Refusal> {
    let id = &subject.id;
    let names: Vec<&str> = nodes.iter().map(String::as_str).collect();
    match names.as_slice() {
        [node] => Ok((*node).to_owned()),
        [] => Err(no(
            format!("`{id}` {} nowhere", subject.verb()),
            format!("name a node; `crm why {id}` says why it is stopped"),
        )),
        _ => Err(no(
            format!("{}, not on a single node", arrived(subject, nodes)),
            format!("to keep it off one of them: crm resource ban {id} NODE"),
        )),
    }
}

/// Refuses a change after which resources would stop.
fn spare(before: &Facts<'_>, after: &Facts<'_>) -> Result<(), Refusal> {
    let stopped = stopped(before, after);
    let Some(first) = stopped.first() else { return Ok(()) };
    let reason = why(after, first, None).map_or_else(String::new, |a| format!("\n  {}", a.answer));
    let why = format!("refused, because this would stop {}{reason}", stopped.join(", "));
    let remedy = "to stop it all the same, repeat the command with `force` as its last word";
    Err(stopped
        .iter()
        .copied()
        .fold(Refusal::new(Code::WouldStop, why).remedy(remedy), Refusal::about))
}

/// Returns the id of the location with which a resource was moved to a node.
fn prefer(id: &str) -> String {
    format!("cli-prefer-{id}")
}

/// Returns the id of the location that keeps a resource off a node.
fn banned(id: &str, node: &str) -> String {
    format!("cli-ban-{id}-on-{node}")
}

/// Returns the location that leads to the goal.
fn location(subject: &Subject, goal: &Goal) -> Location {
    let id = &subject.id;
    let (name, score, node) = match goal {
        Goal::To(node) => (prefer(id), Score::INF, node),
        Goal::AwayFrom(node) => (banned(id, node), Score::NEG_INF, node),
    };
    Location {
        id: name,
        target: LocationTarget::Resource(id.clone()),
        score,
        node: node.clone(),
        role: subject.promotable.then_some(Role::Promoted),
        discovery: None,
        ..Location::default()
    }
}

/// Returns the constraints that `move` or `ban` have made for a resource.
#[must_use]
pub fn made_for<'a>(cib: &'a Cib, id: &str) -> Vec<&'a str> {
    let placed = Subject::of(cib, id).id;
    let made = |constraint: &&Constraint| {
        let Constraint::Location(location) = constraint else { return false };
        let LocationTarget::Resource(target) = &location.target else { return false };
        (target == id || *target == placed)
            && (location.id == prefer(target) || location.id == banned(target, &location.node))
    };
    cib.constraints.iter().filter(made).map(Constraint::id).collect()
}
