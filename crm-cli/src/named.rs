//! Refuses names that the configuration does not have.

use crate::fail::Fail;
use crm_core::cib::{Cib, Volume};
use crm_core::store::State;
use crm_operations::named;

/// Refuses a node that is not configured.
pub(crate) fn known_node(cib: &Cib, node: &str) -> Result<(), Fail> {
    Ok(named::node(cib, node)?)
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
    Ok(named::volume(cib, name)?)
}
