//! Under `no-quorum-policy=ignore`, a node that is cut off may write on. The log notes that when it
//! knows that the node is away. Right after a takeover it does not know that yet.

use super::Inspect;
use crm_core::cib::{Cib, Replica};
use crm_core::refusal::{Code, Refusal};
use crm_core::report::NoReport;
use crm_core::store::State;

fn ignores_quorum(cib: &Cib) -> bool {
    cib.properties.get("no-quorum-policy") == Some("ignore")
}

/// Refuses to give up a replica, or that policy, while a silent node still counts as present.
pub(super) fn are_known(state: &State, new: &Cib, inspect: Inspect<'_>) -> Result<(), Refusal> {
    if !(state.has_ids() && ignores_quorum(&state.cib)) {
        return Ok(());
    }
    let stays = |own: &Replica| new.volumes.iter().any(|volume| volume.replicas.contains(own));
    let is_present = |node: &str| state.status.nodes.get(node).is_some_and(|it| it.session != 0);
    let all = state.cib.volumes.iter().flat_map(|volume| &volume.replicas);
    let mut asked = Vec::from_iter(all.filter(|own| !(ignores_quorum(new) && stays(own))));
    asked.sort_by_key(|own| &own.node);
    asked.dedup_by_key(|own| &own.node);
    asked.retain(|own| is_present(&own.node));
    let silent = asked.into_iter().find(|own| matches!(inspect(own), Err(NoReport::Silent(_))));
    silent.map_or(Ok(()), |Replica { node, .. }| {
        let why =
            format!("nothing was changed: {node} does not answer, and may have written alone");
        let remedy = format!("try again when {node} answers, or `crm status` shows it as offline");
        Err(Refusal::new(Code::Unavailable, why).about(node).remedy(remedy))
    })
}
