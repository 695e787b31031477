//! Converts the changed XML back to the configuration.

use crate::fail::Fail;
use crm_core::cib::{Cib, Ports};
use crm_core::text::{complete, from_xml};
use crm_core::xml::Tag;

/// Reads the configuration. Keeps what `old` has and XML does not.
///
/// # Errors
/// The document is not valid.
pub(super) fn read(old: &Cib, root: &Tag) -> Result<Cib, Fail> {
    let loaded = from_xml(&root.to_string()).map_err(|problems| {
        let words: Vec<&str> = problems.iter().map(|problem| problem.text.as_str()).collect();
        Fail::config(format!("the configuration would not be valid: {}", words.join("; ")))
    })?;
    let mut cib = loaded.cib;
    // Only `crm cluster remove` removes a node. Its number may be another one in the document.
    for node in &mut cib.nodes {
        node.id = old.node(&node.name).map_or(node.id, |old| old.id);
    }
    // No random number is needed, because the document has no volumes.
    complete(old, &mut cib, Ports::OneEach, &mut || 1);
    cib.volumes.clone_from(&old.volumes);
    for (key, notation) in old.notation.iter().filter(|(_, old)| !old.comments.is_empty()) {
        cib.notation.entry(key.clone()).or_default().comments.clone_from(&notation.comments);
    }
    cib.link();
    Ok(cib)
}
