//! `crm resource move`, `ban` and `clear`: they make and delete locations with crmsh's names.
//!
//! `move` deletes its location when the resource has arrived, unless the resource would then leave
//! again.

use super::forecast::{Places, Subject, consequences, document, stopped};
use super::lookup::known;
use crate::args::{BanArgs, MoveArgs, PlaceArgs, WaitArgs};
use crate::clock;
use crate::fail::Fail;
use crate::named::{known_node, no_witness};
use crate::shell::Shell;
use crate::wait::settled;
use crm_core::cib::{Cib, Constraint, Location, LocationTarget, Role, Score, parse_duration_ms};
use crm_policy::simulate::Mind;
use crm_policy::why::{Answer, Facts, Standing, why};
use crm_proto::local::{Reply, Request, StatusReply};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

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

/// A move in progress.
#[derive(Debug)]
struct Move {
    subject: Subject,
    goal: Goal,
    /// The location that makes the resource move.
    location: Location,
    /// The location stays after the move.
    keep: bool,
    /// The command, for the log.
    message: String,
}

/// How a move has ended.
#[derive(Debug)]
enum End {
    /// The resource is where it is to be. This is the status then.
    Arrived(Box<StatusReply>),
    /// The cluster no longer plans to move it, for this reason.
    Impossible(Fail),
    /// The time is up.
    Late,
}

/// `crm resource move`.
pub(super) fn relocate(shell: &mut Shell<'_>, args: &MoveArgs) -> Result<(), Fail> {
    let status = shell.daemon.status()?;
    let cib: &Cib = &status.state.cib;
    let id = args.place.resource.as_str();
    known(cib, id)?;
    args.place.node.iter().try_for_each(|word| no_witness(&status.state, word))?;
    let (node, force) = rest(cib, &args.place)?;
    let subject = Subject::of(cib, id);
    let present = document(&status, cib);
    let before = Facts::new(&present, Mind::Crm);
    let places = Places::of(&before, &subject);
    let goal = match node {
        Some(node) if places.now.len() <= 1 => Goal::To(node.to_owned()),
        // This refuses what runs on several nodes.
        Some(_) | None => Goal::AwayFrom(sole(&subject, &places.now)?),
    };
    if places.settled && goal.met(&places.now) && !args.keep {
        shell.ui.say(&format!("{} already", arrived(&subject, &places.now)));
        return Ok(());
    }
    let location = location(&subject, &goal);
    let target = node.map_or_else(String::new, |node| format!(" {node}"));
    let step = Move {
        keep: args.keep || cib.constraints.contains(&Constraint::Location(location.clone())),
        message: format!("crm resource move {id}{target}"),
        subject,
        goal,
        location,
    };
    let mut wanted = cib.clone();
    step.put(&mut wanted);
    let future = document(&status, &wanted);
    step.check(&before, &Facts::new(&future, Mind::Crm), force || shell.force)?;
    let version = shell.daemon.amend(step.message.clone(), |cib| {
        step.put(cib);
        Ok(())
    })?;
    if shell.options.shadow.is_some() {
        // A shadow configuration moves nothing, so the location has to stay.
        shell.ui.say(&step.stays());
        return Ok(());
    }
    let done = match step.watch(shell, version, args.timeout) {
        Ok(end) => step.finish(shell, end, args.timeout),
        Err(fail) => Err(fail),
    };
    if let Err(Fail::Broken(_)) = &done {
        shell.ui.say(&step.stays());
    }
    done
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
    fn check(&self, before: &Facts<'_>, after: &Facts<'_>, force: bool) -> Result<(), Fail> {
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
            return Err(Fail::with_remedy(
                format!(
                    "not moved: `{id}` cannot be promoted on {node} now, because its agent sets no promotion score there"
                ),
                format!("crm why {id} {node}"),
            ));
        }
        spare(before, after)
    }

    /// Returns why the cluster does not move the resource.
    fn obstacle(&self, facts: &Facts<'_>) -> Fail {
        let id = &self.subject.id;
        let about = match &self.goal {
            Goal::To(node) => Some(node.as_str()),
            Goal::AwayFrom(_) => None,
        };
        let Some(answer) = why(facts, id, about) else {
            return Fail::with_remedy(format!("`{id}` cannot be moved"), format!("crm why {id}"));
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
        Fail::with_remedy(format!("`{id}` was not moved: {text}"), self.remedy(&answer))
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

    /// Waits until the resource has arrived.
    fn watch(&self, shell: &mut Shell<'_>, version: u64, timeout: u64) -> Result<End, Fail> {
        let until = Instant::now() + Duration::from_millis(timeout);
        let mut end = End::Late;
        shell.daemon.stream(&Request::Watch, Some(until), &mut |reply| {
            let Reply::Status(status) = reply else { return true };
            if status.state.version < version {
                return true;
            }
            let seen = document(&status, &status.state.cib);
            let facts = Facts::new(&seen, Mind::Crm);
            let places = Places::of(&facts, &self.subject);
            if places.settled && self.goal.met(&places.now) {
                end = End::Arrived(status);
                return false;
            }
            if !self.goal.met(&places.next) {
                end = End::Impossible(self.obstacle(&facts));
                return false;
            }
            true
        })?;
        Ok(end)
    }

    /// Deletes the location, unless it has to stay, and says how the move has ended.
    fn finish(&self, shell: &mut Shell<'_>, end: End, timeout: u64) -> Result<(), Fail> {
        let id = &self.subject.id;
        match end {
            End::Late => Err(Fail::with_remedy(
                format!(
                    "`{id}` has not moved within {}; the cluster continues",
                    clock::span(timeout)
                ),
                format!("see `crm status`; {}", self.stays()),
            )),
            End::Impossible(reason) if self.keep => {
                shell.ui.say(&self.stays());
                Err(reason)
            }
            End::Impossible(reason) => {
                self.release(shell)?;
                Err(reason)
            }
            End::Arrived(status) => {
                let arrived = arrived(&self.subject, &self.places(&status).now);
                if self.keep {
                    shell.ui.say(&format!("{arrived} now; {}", self.stays()));
                    return Ok(());
                }
                if let Some(reason) = self.leaves_again(&status) {
                    shell.ui.say(&format!(
                        "{arrived} now, and would leave again without the location {}: {reason}\n{}",
                        self.location.id,
                        self.stays()
                    ));
                    return Ok(());
                }
                self.release(shell)?;
                shell.ui.say(&format!("{arrived} now"));
                Ok(())
            }
        }
    }

    fn places(&self, status: &StatusReply) -> Places {
        let seen = document(status, &status.state.cib);
        Places::of(&Facts::new(&seen, Mind::Crm), &self.subject)
    }

    /// Returns why the resource would leave its new node without the location; `None` if it stays.
    fn leaves_again(&self, status: &StatusReply) -> Option<String> {
        let mut cib = Cib::clone(&status.state.cib);
        self.take_back(&mut cib);
        let free = document(status, &cib);
        let facts = Facts::new(&free, Mind::Crm);
        if self.goal.met(&Places::of(&facts, &self.subject).next) {
            return None;
        }
        let answer = why(&facts, &self.subject.id, None);
        Some(answer.map_or_else(String::new, |answer| answer.answer))
    }

    fn take_back(&self, cib: &mut Cib) {
        cib.constraints.retain(|c| c.id() != self.location.id);
    }

    /// Deletes the location.
    fn release(&self, shell: &mut Shell<'_>) -> Result<(), Fail> {
        let message = format!("{}: ended", self.message);
        let done = shell.daemon.amend(message, |cib| {
            self.take_back(cib);
            Ok(())
        });
        if let Err(Fail::Refused { .. }) = &done {
            shell.ui.say(&self.stays());
        }
        done.map(drop)
    }

    fn stays(&self) -> String {
        let (id, made) = (&self.subject.id, &self.location.id);
        format!("the location {made} stays until: crm resource clear {id}")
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
fn sole(subject: &Subject, nodes: &BTreeSet<String>) -> Result<String, Fail> {
    let id = &subject.id;
    let names: Vec<&str> = nodes.iter().map(String::as_str).collect();
    match names.as_slice() {
        [node] => Ok((*node).to_owned()),
        [] => Err(Fail::with_remedy(
            format!("`{id}` {} nowhere", subject.verb()),
            format!("name a node; `crm why {id}` says why it is stopped"),
        )),
        _ => Err(Fail::with_remedy(
            format!("{}, not on a single node", arrived(subject, nodes)),
            format!("to keep it off one of them: crm resource ban {id} NODE"),
        )),
    }
}

/// Refuses a change after which resources would stop.
fn spare(before: &Facts<'_>, after: &Facts<'_>) -> Result<(), Fail> {
    let stopped = stopped(before, after);
    let Some(first) = stopped.first() else { return Ok(()) };
    let reason = why(after, first, None).map_or_else(String::new, |a| format!("\n  {}", a.answer));
    Err(Fail::with_remedy(
        format!("refused, because this would stop {}{reason}", stopped.join(", ")),
        "to stop it all the same, repeat the command with `force` as its last word",
    ))
}

/// Reads what crmsh accepts after the resource: a node, a lifetime, `force`. Returns the node, and
/// whether `force` was there.
fn rest<'a>(cib: &Cib, args: &'a PlaceArgs) -> Result<(Option<&'a str>, bool), Fail> {
    let (mut node, mut force) = (None, false);
    for word in args.node.iter().chain(&args.more) {
        if node.is_none() && (cib.node(word).is_some() || cib.is_remote_node(word)) {
            node = Some(word.as_str());
        } else if word == "force" {
            force = true;
        } else if parse_duration_ms(word).is_some() {
            return Err(Fail::with_remedy(
                format!(
                    "`{word}`: this command takes no lifetime; a location with `rule .. date lt TIME` ends by itself"
                ),
                format!("leave it out, and later: crm resource clear {}", args.resource),
            ));
        } else if node.is_some() {
            let usage = "after the resource: [NODE] [force]";
            return Err(Fail::with_remedy(format!("`{word}` is not understood here"), usage));
        } else {
            known_node(cib, word)?;
        }
    }
    Ok((node, force))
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

/// `crm resource ban`.
pub(super) fn ban(shell: &mut Shell<'_>, args: &BanArgs) -> Result<(), Fail> {
    let status = shell.daemon.status()?;
    let cib: &Cib = &status.state.cib;
    known(cib, &args.place.resource)?;
    let (node, force) = rest(cib, &args.place)?;
    let subject = Subject::of(cib, &args.place.resource);
    let present = document(&status, cib);
    let before = Facts::new(&present, Mind::Crm);
    let node = match node {
        Some(node) => node.to_owned(),
        None => sole(&subject, &Places::of(&before, &subject).now)?,
    };
    let goal = Goal::AwayFrom(node.clone());
    // Unlike a move, a ban holds for all instances of a clone.
    let location = Location { role: None, ..location(&subject, &goal) };
    let id = &subject.id;
    if cib.constraints.contains(&Constraint::Location(location.clone())) {
        shell.ui.say(&format!("`{id}` is banned from {node} already; crm resource clear {id}"));
        return Ok(());
    }
    let put = |cib: &mut Cib| {
        cib.constraints.retain(|c| c.id() != location.id);
        cib.constraints.push(Constraint::Location(location.clone()));
    };
    let mut wanted = cib.clone();
    put(&mut wanted);
    if !force && !shell.force {
        let future = document(&status, &wanted);
        spare(&before, &Facts::new(&future, Mind::Crm))?;
    }
    let version = shell.daemon.amend(format!("crm resource ban {id} {node}"), |cib| {
        put(cib);
        Ok(())
    })?;
    let done = format!("`{id}` is banned from {node} until: crm resource clear {id}");
    settled(shell, version, args.wait, &done)
}

/// `crm resource clear`.
pub(super) fn clear(shell: &mut Shell<'_>, id: &str, wait: WaitArgs) -> Result<(), Fail> {
    let status = shell.daemon.status()?;
    let cib: &Cib = &status.state.cib;
    known(cib, id)?;
    let subject = Subject::of(cib, id);
    let left = |c: &Constraint| made_for(c, id) || made_for(c, &subject.id);
    let ids: Vec<&str> = cib.constraints.iter().filter(|c| left(c)).map(Constraint::id).collect();
    if ids.is_empty() {
        shell.ui.say(&format!("`{id}` has no location of `move` or `ban`"));
        return Ok(());
    }
    let mut wanted = cib.clone();
    wanted.constraints.retain(|c| !left(c));
    shell.ui.say(&consequences(&status, &wanted));
    let version = shell.daemon.amend(format!("crm resource clear {id}"), |cib| {
        cib.constraints.retain(|c| !left(c));
        Ok(())
    })?;
    settled(shell, version, wait, &format!("deleted: {}", ids.join(", ")))
}

/// Returns whether `move` or `ban` has made the constraint for this resource.
fn made_for(constraint: &Constraint, id: &str) -> bool {
    let Constraint::Location(location) = constraint else { return false };
    matches!(&location.target, LocationTarget::Resource(target) if target == id)
        && (location.id == prefer(id) || location.id == banned(id, &location.node))
}
