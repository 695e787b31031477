//! `crm status -A`: the attributes of nodes, in the layout of `crm_mon`.

use crate::printable;
use crm_core::report::StatusReply;
use std::collections::BTreeMap;

/// Returns the section with the attributes of all nodes. Those that the cluster itself sets are
/// left out.
#[must_use]
pub fn section(reply: &StatusReply) -> String {
    let mut text = String::from("\nNode Attributes:\n");
    for node in &reply.state.cib.nodes {
        let pairs = node.attributes.pairs.iter();
        let permanent = pairs.map(|nv| (nv.name.as_str(), nv.value.as_deref().unwrap_or_default()));
        let transient = reply.state.status.nodes.get(&node.name).into_iter();
        let transient =
            transient.flat_map(|status| &status.attrs).map(|(name, value)| (&**name, &**value));
        let all: BTreeMap<&str, &str> = permanent
            .chain(transient)
            .filter(|(name, _)| {
                !name.starts_with('#') && !matches!(*name, "standby" | "maintenance")
            })
            .collect();
        if all.is_empty() {
            continue;
        }
        text.push_str(&format!("  * Node: {}:\n", node.name));
        for (name, value) in all {
            let (name, value) = (printable::line(name), printable::line(value));
            text.push_str(&format!("    * {name:<32}\t: {value:<10}\n"));
        }
    }
    text
}
