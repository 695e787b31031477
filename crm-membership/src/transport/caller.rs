//! Identifies callers by their certificates, and handles the refusal that tells this node that it
//! was removed (ADR-0014).
//!
//! The replicated state stores the raft ids of removed nodes and the fingerprints of their
//! certificates. The first call of a removed node is refused, and the refusal names its raft id.
//! Its heartbeats are ignored.

use super::node_context::NodeContext;
use crate::identity::certificate::fingerprint_of;
use crate::identity::pedigree;
use rustls::pki_types::CertificateDer;
use tonic::Status;

/// Metadata key of a refusal: the raft id of the removed caller.
const DEPARTED: &str = "crm-departed";

/// Returns the raft id of the caller with this chain of certificates, or the refusal.
pub(crate) fn judge(context: &NodeContext, chain: &[CertificateDer<'_>]) -> Result<u64, Status> {
    let certificate =
        chain.first().ok_or_else(|| Status::unauthenticated("a member certificate is needed"))?;
    let name = context
        .keys
        .name_in(certificate)
        .ok_or_else(|| Status::unauthenticated("the certificate is not of this cluster"))?;
    let shown = fingerprint_of(certificate);
    let members = context.members();
    let states = context.machine.states();
    let state = states.borrow();
    // Raft's membership changes after the state. Until then the removed node is still needed for
    // the change, so it is not refused.
    let mut gone = state.departed.iter().rev().filter(|(id, _)| !members.contains_key(id));
    let known = members.iter().rev().find(|(_, peer)| peer.name == name).map(|(id, _)| *id);
    let revoked = gone.clone().find(|(_, d)| d.certificate.as_ref() == Some(&shown));
    let departed = revoked.or_else(|| gone.find(|(_, d)| known.is_none() && d.name == name));
    if let Some((id, departed)) = departed {
        let cluster = &context.settings.cluster.name;
        let mut refusal = Status::permission_denied(format!(
            "{} was removed from cluster {cluster} by {}",
            departed.name, departed.by
        ));
        refusal.metadata_mut().insert(DEPARTED, (*id).into());
        return Err(refusal);
    }
    if state.revoked.contains(&shown) {
        return Err(Status::permission_denied(format!("this certificate of {name} is revoked")));
    }
    let id = known.ok_or_else(|| Status::permission_denied(format!("`{name}` is not a member")))?;
    // A new member applies the log from its start, and meets earlier members of the same names.
    let has = |name: &str, id| state.members.get(name).is_some_and(|member| member.raft_id == id);
    let current = has(&context.settings.name, context.settings.raft_id) && has(&name, id);
    // While raft still has a removed member, only its last certificate counts.
    let last = state.departed.get(&id).and_then(|departed| departed.certificate.as_deref());
    let pinned = state.pinned(&name).filter(|_| current).or(last);
    if pinned.is_some_and(|pinned| !pedigree::descends(chain, pinned)) {
        return Err(Status::permission_denied(format!("this is not the certificate of {name}")));
    }
    Ok(id)
}

/// Handles a member's refusal: records it if it says that this node was removed.
pub(crate) fn heed(context: &NodeContext, refusal: &Status) {
    let id = refusal.metadata().get(DEPARTED).and_then(|v| v.to_str().ok()?.parse().ok());
    if id != Some(context.settings.raft_id) {
        return;
    }
    context.expelled.send_if_modified(|known| {
        let news = known.is_none();
        if news {
            tracing::error!("{}", refusal.message());
            *known = Some(refusal.message().to_owned());
        }
        news
    });
}
