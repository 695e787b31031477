//! Finds out whether the others keep their quorum without some members.

use super::Way;
use crate::status::picture::{Picture, Tree};
use crm_core::report::StatusReply;
use crm_policy::plan::WithoutQuorum;
use crm_quorum::TieNode;
use crm_quorum::dynamic::Presence;
use crm_quorum::mode::{Decider, Facts, Running, Votes};
use crm_quorum::takeover::Service;
use std::collections::BTreeSet;

/// A time at which all grace periods of a decision have ended, in milliseconds.
const SETTLED_MS: u64 = 3_600_000;

/// What the others do after they have lost their quorum.
pub(super) struct NoQuorum {
    /// What overrides `no-quorum-policy`.
    pub(super) rule: Option<WithoutQuorum>,
    /// What runs on them goes on.
    pub(super) keeps_running: bool,
    /// The count of the votes.
    pub(super) text: String,
}

/// Returns the members that are alive: the nodes, then the witnesses.
pub(super) fn alive(reply: &StatusReply) -> Vec<&str> {
    let nodes = reply.nodes.iter().map(|(name, line)| (name, line.alive));
    let all = nodes.chain(reply.witnesses.iter().map(|(name, alive)| (name, *alive)));
    all.filter(|(_, alive)| *alive).map(|(name, _)| name.as_str()).collect()
}

/// Returns `None` if the others may go on as before.
pub(super) fn without(picture: &Picture<'_>, gone: &[&str], way: Way) -> Option<NoQuorum> {
    let reply = picture.reply;
    let (state, alive) = (&reply.state, alive(reply));
    let left: BTreeSet<&str> = alive.iter().copied().filter(|name| !gone.contains(name)).collect();
    if way == Way::Standby || left.len() == alive.len() || left.is_empty() {
        return None;
    }
    let voters = voters_after(picture, gone, way);
    let voters: BTreeSet<&str> = voters.iter().map(String::as_str).collect();
    let have = voters.intersection(&left).count();
    let policy = state.cib.properties.get("no-quorum-policy");
    let facts = Facts {
        superseded: None,
        majority: have * 2 > voters.len(),
        leads: true,
        last_two_voters: voters.len() == 2,
        service: Service::Full,
        since_boot: true,
        votes: carried(reply, &left).map(|quorate| Votes { quorate, outdated: false }),
        members: state.members.len(),
        silent: left.len() == 1,
        witness: left.iter().all(|name| state.is_witness(name)),
        peer_runs: state.nodes().any(|name| !left.contains(name.as_str())),
        fencing: state.cib.fencing_enabled(),
        ignores: policy == Some("ignore"),
    };
    let mut decider = Decider::new(0);
    decider.decide(0, &facts);
    let decision = Some(decider.decide(SETTLED_MS, &facts)).filter(|d| !d.may_start())?;
    let (rule, keeps_running) = match decision.running {
        Running::Policy => (None, matches!(policy, Some("freeze" | "ignore"))),
        Running::Keep => (Some(WithoutQuorum::Freeze), true),
        Running::Stop => (Some(WithoutQuorum::Stop), false),
    };
    let away: Vec<&str> = voters.iter().copied().filter(|name| !alive.contains(name)).collect();
    let away =
        if away.is_empty() { String::new() } else { format!(" (offline: {})", away.join(", ")) };
    let text = format!("no quorum: only {have} of {} members would be left{away}", voters.len());
    Some(NoQuorum { rule, keeps_running, text })
}

/// Returns who votes afterwards. A member that stops cleanly may give up its vote (ADR-0033).
fn voters_after(picture: &Picture<'_>, gone: &[&str], way: Way) -> BTreeSet<String> {
    let (reply, alive) = (picture.reply, alive(picture.reply));
    let known = Some(reply.voters.clone()).filter(|voters| !voters.is_empty());
    let voters = known.unwrap_or_else(|| reply.state.members.keys().cloned().collect());
    if way != Way::Stop || !reply.quorate {
        return voters;
    }
    reply.state.wanted_voters(&voters, |name| match (alive.contains(&name), gone.contains(&name)) {
        (true, false) => Presence::Staying,
        (true, true) if !keeps_something(picture, name) => Presence::Leaving,
        (true, true) | (false, _) => Presence::Away,
    })
}

/// Returns whether a resource goes on running on a node after its daemon has stopped.
fn keeps_something(picture: &Picture<'_>, node: &str) -> bool {
    let reply = picture.reply;
    let hands_off = picture.flag("maintenance-mode", false)
        || reply.state.disarmed_at(reply.now_ms).is_some()
        || picture.nodes.iter().any(|row| row.name == node && row.maintenance);
    let prims = picture.resources.iter().flat_map(Tree::prims);
    let mut here = prims.filter(|prim| prim.role_on(node).is_some());
    here.any(|prim| hands_off || !prim.flags.managed || prim.flags.maintenance)
}

/// Returns whether these members have enough votes, if the configuration sets options of quorum.
fn carried(reply: &StatusReply, left: &BTreeSet<&str>) -> Option<bool> {
    let policy = reply.state.cib.quorum_policy().ok()??;
    let members = reply.state.quorum_members();
    let rules = policy.rules(&members);
    let is_struck = |name: &String| reply.votes.as_ref().is_some_and(|v| v.struck.contains(name));
    let (struck, counted): (Vec<_>, Vec<_>) = members.iter().partition(|m| is_struck(&m.name));
    let expected = rules.expected.saturating_sub(struck.iter().map(|m| u64::from(m.votes)).sum());
    let here = counted.iter().filter(|member| left.contains(member.name.as_str()));
    let have: u64 = here.map(|member| u64::from(member.votes)).sum();
    let tie = rules.tie.as_ref().and_then(|tie| match tie {
        TieNode::Lowest => counted.iter().min_by_key(|member| member.id),
        TieNode::Highest => counted.iter().max_by_key(|member| member.id),
        TieNode::List(names) => names.iter().find_map(|n| counted.iter().find(|m| m.name == *n)),
    });
    let wins_tie = have * 2 == expected && tie.is_some_and(|m| left.contains(m.name.as_str()));
    Some(have * 2 > expected || wins_tie || rules.two_node && have > 0)
}
