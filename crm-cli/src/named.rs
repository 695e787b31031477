//! Finds nodes, volumes and other objects by name, and suggests similar names.

use crate::fail::Fail;
use crm_core::check::nearest;
use crm_core::cib::{Cib, Volume};
use crm_core::text::{objects, show_object};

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

/// Refuses a volume that is not configured.
pub(crate) fn volume<'a>(cib: &'a Cib, name: &str) -> Result<&'a Volume, Fail> {
    cib.volume(name).ok_or_else(|| {
        let names = cib.volumes.iter().map(|v| v.name.as_str());
        let remedy = nearest(name, names).map(|n| format!("did you mean `{n}`?"));
        Fail::with_remedy(format!("there is no volume `{name}`"), remedy.unwrap_or_default())
    })
}

/// Returns the statements of the given objects, in the given order.
pub(crate) fn statements<'i>(
    cib: &Cib,
    ids: impl Iterator<Item = &'i str>,
) -> Result<String, Fail> {
    let mut text = String::new();
    for id in ids {
        let Some(statement) = show_object(cib, id) else {
            let known: Vec<String> = objects(cib).into_iter().map(|(name, _)| name).collect();
            let remedy = nearest(id, known.iter().map(String::as_str))
                .map(|near| format!("did you mean `{near}`?"));
            return Err(Fail::with_remedy(
                format!("there is no object `{id}`"),
                remedy.unwrap_or_default(),
            ));
        };
        text.push_str(&statement);
        text.push('\n');
    }
    Ok(text)
}
