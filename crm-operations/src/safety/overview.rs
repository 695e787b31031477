//! Says in one line which members the services depend on.

use super::{Safety, Way, fencing, last_copy, parts, votes};
use crate::problem::few;
use crate::status::picture::Picture;
use crm_core::report::StatusReply;
use std::sync::Arc;

/// The line makes two plans for each member only while members times instances is at most this.
const PLANNED_MAX: usize = 1_000;

/// The members whose clean stop, and those whose sudden loss, would stop a service.
pub(crate) struct Needed<'p> {
    pub(crate) stop: Vec<&'p str>,
    pub(crate) loss: Vec<&'p str>,
    /// The planner was asked. Otherwise only votes, fencing and copies were counted.
    planned: bool,
}

pub(crate) fn needed<'p>(picture: &'p Picture<'p>) -> Option<Needed<'p>> {
    let reply = picture.reply;
    parts(picture).find(|(_, prim)| prim.serving().next().is_some())?;
    let members = votes::alive(reply);
    let planned = members.len() * picture.instances().0 <= PLANNED_MAX;
    let safety = if planned { Some(Safety::new(picture)?) } else { None };
    if !planned && !reply.may_run() {
        return None;
    }
    let stops = |member: &str, way| match &safety {
        Some(safety) => !safety.stopping(&[member], way).0.is_empty(),
        None => {
            votes::without(picture, &[member], way).is_some()
                || !last_copy::lacking_in(picture, member, &[member]).is_empty()
                || !last_copy::unserved(picture, &[member], way).is_empty()
                || way == Way::Loss && fencing::lack(picture, member).is_some()
        }
    };
    let of = |way| members.iter().copied().filter(|member| stops(member, way)).collect();
    Some(Needed { stop: of(Way::Stop), loss: of(Way::Loss), planned })
}

impl Needed<'_> {
    /// Returns `None` if no member is needed.
    fn words(&self) -> Option<String> {
        let only_loss: Vec<&str> =
            self.loss.iter().copied().filter(|m| !self.stop.contains(m)).collect();
        let cases = [(&self.stop, "without"), (&only_loss, "after a sudden loss of")];
        let cases = cases.into_iter().filter(|(members, _)| !members.is_empty());
        let cases: Vec<String> = cases
            .map(|(members, how)| match members.as_slice() {
                [one] => format!("{how} {one}"),
                several => format!("{how} one of {}", few(several)),
            })
            .collect();
        (!cases.is_empty())
            .then(|| format!("services stop {} (see `crm safe`)", cases.join(", and ")))
    }
}

/// Returns the line of `crm status`; `None` if no service is known to run.
#[must_use]
pub fn line(picture: &Picture<'_>) -> Option<String> {
    let needed = needed(picture)?;
    Some(match needed.words() {
        Some(words) => format!("Safe: NO, {words}"),
        None if needed.planned => "Safe: yes, any one member can stop or fail".to_owned(),
        None => {
            "Safe: votes, fencing and copies are enough; `crm safe` checks the placement".to_owned()
        }
    })
}

/// Returns which members the services depend on after this one is removed, if any.
#[must_use]
pub fn after_removal(reply: &StatusReply, member: &str) -> Option<String> {
    let mut then = reply.clone();
    then.voters.remove(member);
    then.nodes.remove(member);
    then.witnesses.remove(member);
    then.state.members.remove(member);
    then.state.status.nodes.remove(member);
    Arc::make_mut(&mut then.state.cib).nodes.retain(|node| node.name != member);
    if let Some(situation) = &mut then.situation {
        situation.nodes.remove(member);
    }
    needed(&Picture::new(&then))?.words()
}
