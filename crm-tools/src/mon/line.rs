//! `crm_mon -s`: one line for monitoring systems.

use crm_operations::status::picture::{NodeState, Picture};

/// Returns the line. As in Pacemaker, it is about the nodes only: `crm status --check` also looks
/// at resources, volumes and quorum.
pub(super) fn of(picture: &Picture<'_>) -> String {
    let mut warnings = Vec::new();
    if picture.reply.leader.is_none() {
        warnings.push("No DC".to_owned());
    }
    let (mut online, mut standby, mut maintenance) = (0_usize, 0_usize, 0_usize);
    for node in &picture.nodes {
        match node.state {
            NodeState::Online if node.standby => standby += 1,
            NodeState::Online if node.maintenance => maintenance += 1,
            NodeState::Online => online += 1,
            NodeState::Pending | NodeState::Unclean | NodeState::Offline => {
                warnings.push(format!("offline node: {}", node.name));
            }
        }
    }
    if !warnings.is_empty() {
        return format!("CLUSTER WARN: {}\n", warnings.join(", "));
    }
    let count = |number: usize, noun: &str| match number {
        1 => format!("1 {noun}"),
        _ => format!("{number} {noun}s"),
    };
    let mut words = vec![format!("{} online", count(online, "node"))];
    for (number, noun) in [(standby, "standby node"), (maintenance, "maintenance node")] {
        if number > 0 {
            words.push(count(number, noun));
        }
    }
    words.push(format!("{} configured", count(picture.instances().0, "resource instance")));
    format!("CLUSTER OK: {}\n", words.join(", "))
}
