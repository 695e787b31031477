//! Turns the status into the input of the planner.

use crm_core::report::{Mode, StatusReply};
use crm_core::store::State;
use crm_core::xml::Document;
use crm_policy::plan::{NodeView, Situation};

/// Converts the daemon's status to a document.
#[must_use]
pub fn of_reply(reply: &StatusReply) -> Document {
    let State { cib, status, .. } = &reply.state;
    let document = crm_policy::simulate::live(cib, status, situation(reply), reply.now_ms);
    Document { coordinator: reply.leader.clone(), ..document }
}

/// Returns the input that the daemon gives to its planner. Older daemons do not send it, so it is
/// derived from their status.
pub fn situation(reply: &StatusReply) -> Situation {
    if let Some(situation) = &reply.situation {
        // A witness that answers counts itself among the nodes.
        let mut situation = situation.clone();
        situation.nodes.retain(|name, _| !reply.state.is_witness(name));
        return situation;
    }
    let fencing = reply.state.cib.fencing_enabled();
    let views = reply.nodes.iter().map(|(name, line)| {
        let session = reply.state.status.nodes.get(name).map_or(0, |s| s.session);
        let view = match (line.online, line.alive) {
            (true, _) => NodeView::ONLINE,
            (false, true) => NodeView::PENDING,
            (false, false) if session != 0 && fencing => NodeView::LOST,
            (false, false) => NodeView::GONE,
        };
        (name.clone(), view)
    });
    let quorate = match reply.mode {
        Mode::Alone => true,
        Mode::Leader | Mode::Follower => reply.may_run(),
        Mode::NoQuorum | Mode::Joining => false,
    };
    Situation { nodes: views.collect(), quorate, ..Situation::default() }
}
