//! Decides when the programs of alerts hear of volumes and of the quorum, and when the handlers
//! run that were written for DRBD.

use crm_core::alarm::Hook;
use crm_core::alert::Occasion;
use crm_core::report::{Change, ChangeKind, DiskState, VolumeStatus};
use std::collections::BTreeSet;

/// Returns what the programs of alerts on this node hear of a change.
///
/// Each node reports its own quorum. Only the leader reports volumes, or a node that is alone.
#[must_use]
pub fn occasion(change: &Change, me: &str, speaks: bool) -> Option<Occasion> {
    let (code, subject) =
        change.name.split_once(' ').filter(|_| change.kind == ChangeKind::Problem)?;
    let desc = match (&change.state, &change.before) {
        (Some(text), _) => text.clone(),
        (None, before) => format!("ended: {}", before.as_deref().unwrap_or(code)),
    };
    let rc = if change.state.is_some() { "1" } else { "0" };
    let about = match subject.strip_prefix("volume:") {
        Some(volume) if speaks => vec![("kind", "volume"), ("volume", volume)],
        None if code == "no-quorum" => vec![("kind", "quorum")],
        Some(_) | None => return None,
    };
    let common = [("node", me), ("task", code), ("rc", rc), ("desc", &desc)];
    Some(about.into_iter().chain(common).map(|(name, value)| (name, value.to_owned())).collect())
}

/// A state of a replica on this node for which a handler runs once.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Trigger {
    /// The kind of handler.
    pub hook: Hook,
    /// The name of the volume.
    pub volume: String,
    /// The other node, if there is one.
    pub peer: Option<String>,
}

/// Returns those states of the replicas on this node.
#[must_use]
pub fn triggers(volumes: &[VolumeStatus]) -> BTreeSet<Trigger> {
    let mut out = BTreeSet::new();
    for volume in volumes {
        let mut add = |hook, peer: Option<&String>| {
            out.insert(Trigger { hook, volume: volume.name.clone(), peer: peer.cloned() });
        };
        for peer in volume.peers.iter().filter(|peer| peer.is_split_brain()) {
            add(Hook::SplitBrain, Some(&peer.node));
        }
        let ended = volume.verify.iter().filter(|verify| !verify.running);
        for (node, _) in ended.flat_map(|verify| &verify.wrong_blocks).filter(|(_, n)| **n > 0) {
            add(Hook::OutOfSync, Some(node));
        }
        if volume.up && volume.disk == DiskState::Diskless && volume.problem.is_some() {
            add(Hook::LocalIoError, None);
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn programs_hear_of_the_own_quorum_and_once_of_a_volume() {
        let heard = |name: &str, state: Option<&str>, speaks| {
            let change = Change {
                before: Some("was".to_owned()),
                kind: ChangeKind::Problem,
                name: name.to_owned(),
                node: None,
                state: state.map(str::to_owned),
                time_ms: 0,
            };
            occasion(&change, "alpha", speaks)
                .map(|o| format!("{} {} {}", o["kind"], o["rc"], o["desc"]))
        };
        assert_eq!(heard("no-quorum cluster", Some("none"), false).unwrap(), "quorum 1 none");
        assert_eq!(heard("split-brain volume:r0", None, true).unwrap(), "volume 0 ended: was");
        assert_eq!(heard("split-brain volume:r0", None, false), None);
        assert_eq!(heard("node-lost node:delta", Some("lost"), true), None);
    }
}
