//! Completes a status that Pacemaker has recorded with what our own nodes would know as well.

use crm_core::cib::{Primitive, Role};
use crm_core::link::{Link, LinkState};
use crm_core::status::{NodeView, Removed, ResourceHistory, split_key};
use crm_core::xml::Document;
use std::collections::BTreeSet;

/// Prepares a folded document for the daemon's rules: remote nodes get their links, and resources
/// that are no longer configured get a definition, so that they can be stopped.
pub fn adopt_status(document: &mut Document) {
    removed(document);
    promotion_scores(document);
    lost_nodes(document);
    let configured = document.cib.remote_nodes().into_iter().map(|(name, _)| name);
    let deleted = document.status.removed.values().map(|removed| &removed.primitive);
    let deleted = deleted.filter(|p| crm_core::cib::is_connection(&p.agent)).map(|p| p.id.clone());
    for node in Vec::from_iter(configured.chain(deleted)) {
        link(document, &node);
    }
}

fn active(history: &ResourceHistory) -> bool {
    history.role.is_some_and(|role| role != Role::Stopped)
}

/// As in the controller: with fencing, a silent node that may run something is lost. Without, it
/// counts as off.
fn lost_nodes(document: &mut Document) {
    let fencing = document.cib.fencing_enabled();
    for (name, view) in document.nodes.iter_mut().filter(|(_, v)| !v.online && !v.pending) {
        let status = document.status.nodes.get(name);
        let runs = status.is_some_and(|status| status.resources.values().any(active));
        *view = if fencing && (runs || !view.clean) { NodeView::LOST } else { NodeView::GONE };
    }
}

fn removed(document: &mut Document) {
    let implicit = document.cib.implicit_primitives().into_iter().map(|(_, p)| p.id);
    let written = document.cib.primitives().into_iter().map(|p| p.id.clone());
    let known: BTreeSet<String> = written.chain(implicit).collect();
    let histories = document.status.nodes.values().flat_map(|node| &node.resources);
    for (key, history) in histories.filter(|(_, history)| active(history)) {
        let gone = !known.contains(key) && !known.contains(split_key(key).0);
        let Some(agent) = history.agent.clone().filter(|_| gone) else { continue };
        let primitive = Primitive { id: key.clone(), agent, ..Primitive::default() };
        let removed = Removed { primitive, cloned: false, promotable: false, needs: Vec::new() };
        document.status.removed.entry(key.clone()).or_insert(removed);
    }
}

/// Old agents name the promotion score of an anonymous instance with its number, as in its history.
fn promotion_scores(document: &mut Document) {
    for node in &document.records {
        let Some(status) = document.status.nodes.get_mut(&node.name) else { continue };
        for record in &node.resources {
            let (id, number) = split_key(&record.id);
            if number.is_none() || document.cib.is_globally_unique(id) {
                continue;
            }
            for prefix in ["master-", "promotion-"] {
                if let Some(score) = status.attrs.get(&format!("{prefix}{}", record.id)).cloned() {
                    status.attrs.entry(format!("{prefix}{id}")).or_insert(score);
                }
            }
        }
    }
}

/// Gives a remote or guest node the link that the history of its connection shows.
fn link(document: &mut Document, node: &str) {
    // Membership knows nothing of such a node.
    document.nodes.remove(node);
    let online = |member: &str| document.nodes.get(member).is_none_or(|view| view.online);
    let members = document.status.nodes.iter();
    let holders = members.filter_map(|(member, status)| {
        let history = status.resources.get(node).filter(|history| active(history))?;
        Some((member, status.session, history))
    });
    let holder =
        holders.max_by_key(|(member, _, history)| (online(member), history.failure.is_none()));
    let link = holder.map(|(member, session, history)| {
        let state = if history.failure.is_some() { LinkState::Broken } else { LinkState::Open };
        Link { member: member.clone(), session, state }
    });
    let status = document.status.nodes.entry(node.to_owned()).or_default();
    if link.is_none() {
        // Pacemaker keeps the histories of a node that was disconnected in good order.
        status.resources.retain(|_, history| !active(history));
    }
    let closed = Link { member: String::new(), session: 0, state: LinkState::Closed };
    status.link = Some(link.unwrap_or(closed));
}
