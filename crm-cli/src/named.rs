//! Finds nodes and volumes by name, and suggests similar names.

use crate::fail::Fail;
use crm_core::check::nearest;
use crm_core::cib::{Cib, Volume};
use crm_core::store::State;

/// Refuses a node that is not configured.
pub(crate) fn known_node(cib: &Cib, node: &str) -> Result<(), Fail> {
    if cib.node(node).is_some() || cib.is_remote_node(node) {
        return Ok(());
    }
    let names: Vec<&str> = cib.nodes.iter().map(|n| n.name.as_str()).collect();
    let remedy = match nearest(node, names.iter().copied()) {
        Some(near) => format!("did you mean `{near}`?"),
        None => format!("the nodes are: {}", names.join(", ")),
    };
    Err(Fail::with_remedy(format!("there is no node `{node}`"), remedy))
}

/// Refuses a witness where a node for resources is needed.
pub(crate) fn no_witness(state: &State, name: &str) -> Result<(), Fail> {
    if !state.is_witness(name) {
        return Ok(());
    }
    let names: Vec<&str> = state.nodes().map(String::as_str).collect();
    Err(Fail::with_remedy(
        format!("{name} is a witness: it only votes, and runs no resources"),
        format!("name one of the nodes: {}", names.join(", ")),
    ))
}

/// Refuses a volume that is not configured.
pub(crate) fn volume<'a>(cib: &'a Cib, name: &str) -> Result<&'a Volume, Fail> {
    cib.volume(name).ok_or_else(|| {
        let names = cib.volumes.iter().map(|v| v.name.as_str());
        let remedy = nearest(name, names).map(|n| format!("did you mean `{n}`?"));
        Fail::with_remedy(format!("there is no volume `{name}`"), remedy.unwrap_or_default())
    })
}
