//! Keeps a standby from taking away the last up-to-date copy of a volume in use.

use super::Way;
use super::majority::{Gap, Replicas};
use crate::problem::few;
use crate::status::leases::is_client;
use crate::status::node_report::lacks_device;
use crate::status::picture::{Picture, Prim, Tree};
use crate::status::replicas;
use crm_core::cib::{Role, Volume, volume_of};
use crm_core::report::StatusReply;
use std::collections::{BTreeMap, BTreeSet};

/// A replica that cannot take over from the node that is drained.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Lacking {
    /// The volume.
    pub volume: String,
    /// The node of the replica.
    pub node: String,
    /// Why it cannot.
    pub gap: Gap,
}

/// Why a node cannot be put into standby: a volume in use needs it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Needed {
    /// The node.
    pub node: String,
    /// The replicas that cannot take over. There is at least one.
    pub lacking: Vec<Lacking>,
}

impl Lacking {
    /// Returns what is wrong with the replica.
    #[must_use]
    pub fn words(&self) -> String {
        let how = match self.gap {
            Gap::Offline => "is offline",
            Gap::Behind => "is not up to date",
            Gap::Unconnected => "is not connected",
        };
        format!("{}: {} {how}", self.volume, self.node)
    }
}

impl Needed {
    /// Returns the reason of the refusal, with a line for each replica.
    #[must_use]
    pub fn why(&self) -> String {
        let lines = self.lacking.iter().map(|lacking| format!("\n  {}", lacking.words()));
        why(&self.node, &lines.collect::<Vec<_>>().concat())
    }

    /// Returns what to do.
    #[must_use]
    pub fn remedy(&self) -> String {
        remedy(&self.node)
    }
}

/// Returns the reason of the refusal, for a caller that knows more about the replicas.
#[must_use]
pub fn why(node: &str, lines: &str) -> String {
    format!("{node} was not put into standby: a volume in use still needs it{lines}")
}

/// Returns what to do about the refusal.
#[must_use]
pub fn remedy(node: &str) -> String {
    format!(
        "crm node standby {node} --wait --timeout 1h waits until it is safe; --force stops what uses the volume"
    )
}

/// Checks that every volume in use can go on when these nodes are put into standby.
///
/// Replicas on nodes in standby do not count, nor do those of the other `nodes`, nor does a volume
/// that has no other replica. Waiting would not help, and so the whole cluster can be drained.
///
/// # Errors
/// Returns the first node that a volume in use still needs.
pub fn check(status: &StatusReply, nodes: &[&str]) -> Result<(), Needed> {
    let picture = Picture::new(status);
    nodes.iter().try_for_each(|node| match lacking_in(&picture, node, nodes) {
        lacking if lacking.is_empty() => Ok(()),
        lacking => Err(Needed { node: (*node).to_owned(), lacking }),
    })
}

/// Returns the replicas that keep `node` from being drained; none if every volume in use can go on
/// without it. For that another copy must be up to date and, of three or more replicas, most must
/// be in service.
#[must_use]
pub fn lacking(status: &StatusReply, node: &str) -> Vec<Lacking> {
    lacking_in(&Picture::new(status), node, &[node])
}

/// Returns whether a volume in use needs `node` until another replica has connected or caught up.
#[must_use]
pub fn copying(status: &StatusReply, node: &str) -> bool {
    lacking(status, node).iter().any(|lacking| lacking.gap != Gap::Offline)
}

pub(super) fn lacking_in(picture: &Picture<'_>, node: &str, drained: &[&str]) -> Vec<Lacking> {
    let status = picture.reply;
    let serves = |name: &str| status.nodes.get(name).is_some_and(|n| n.online && !n.standby);
    let standby = |name: &str| status.nodes.get(name).is_some_and(|n| n.standby);
    if !serves(node) || status.state.cib.volumes.is_empty() {
        return Vec::new();
    }
    let used = used_on(picture, node);
    let mut out = Vec::new();
    let needs = |volume: &&Volume| used.contains(&volume.name) && !is_client(volume, node);
    for volume in status.state.cib.volumes.iter().filter(needs) {
        let others = volume.near().map(|replica| replica.node.as_str());
        let others = Vec::from_iter(others.filter(|it| !drained.contains(it) && !standby(it)));
        let replicas = Replicas::of(status, volume);
        let helping = replicas.together(&others);
        let last = replicas.is_good(node) && !helping.iter().any(|it| replicas.follows(node, it));
        let minority = !replicas.is_majority(&helping);
        out.extend(others.into_iter().filter_map(|name| {
            let gap = match helping.contains(&name) {
                true => last.then_some(Gap::Behind),
                false => (last || minority).then(|| replicas.gap(name).unwrap_or(Gap::Unconnected)),
            };
            Some(Lacking { volume: volume.name.clone(), node: name.to_owned(), gap: gap? })
        }));
    }
    out
}

/// Returns the volumes that too few replicas are left for without these nodes. The planner does not
/// see that: a client keeps its promotion score, and so does a replica without a majority.
pub(super) fn unserved<'p>(picture: &'p Picture<'_>, without: &[&str], way: Way) -> Vec<&'p str> {
    let status = picture.reply;
    let managers = managers(picture);
    let is_unserved = |volume: &&Volume| {
        let manager = managers.get(volume.name.as_str());
        let options = &volume.options;
        let near = Vec::from_iter(volume.near().map(|replica| replica.node.as_str()));
        // Otherwise the planner sees by the scores that no replica is left.
        let matters = match manager.filter(|_| !options.auto_promote()) {
            Some(own) => {
                own.active.iter().any(|(_, role)| *role == Role::Promoted)
                    && (options.has_leases() || near.len() >= 3)
            }
            None => options.has_leases(),
        };
        // No resource stops the replicas of a volume with `auto-promote` in standby.
        let leaves = |node: &&str| {
            without.contains(node) && !(way == Way::Standby && options.auto_promote())
        };
        if !matters || !near.iter().any(leaves) {
            return false;
        }
        let runs = |node: &&str| {
            options.auto_promote()
                || status.nodes.get(*node).is_some_and(|line| !line.standby)
                    && manager.is_none_or(|own| own.role_on(node).is_some())
        };
        let replicas = Replicas::of(status, volume);
        let left = Vec::from_iter(near.into_iter().filter(|node| runs(node) && !leaves(node)));
        let left = replicas.together(&left);
        let can_serve = |node: &&str| {
            replicas.is_good(node) && !lacks_device(&status.state, node, &volume.name)
        };
        !replicas.is_majority(&left) || !left.iter().any(can_serve)
    };
    status.state.cib.volumes.iter().filter(is_unserved).map(|it| it.name.as_str()).collect()
}

/// Returns a warning if volumes in use would stop when these nodes, and those in standby already,
/// are switched off. Their standby does not show that: replicas with `auto-promote` run on.
#[must_use]
pub fn served_in_standby(status: &StatusReply, nodes: &[&str]) -> Option<String> {
    let picture = Picture::new(status);
    let resting = status.nodes.iter().filter(|(_, line)| line.standby);
    let all = Vec::from_iter(resting.map(|(name, _)| name.as_str()).chain(nodes.iter().copied()));
    // A volume is not in use for long if no node is left for its service.
    status.nodes.iter().find(|(name, line)| line.online && !all.contains(&name.as_str()))?;
    let unserved = unserved(&picture, &all, Way::Stop);
    let is_served = |volume: &&Volume| {
        volume.options.auto_promote()
            && unserved.contains(&volume.name.as_str())
            && volume.near().any(|replica| nodes.contains(&replica.node.as_str()))
            && replicas::user(status, volume).is_some()
    };
    let served =
        Vec::from_iter(status.state.cib.volumes.iter().filter(is_served).map(|it| &it.name));
    (!served.is_empty()).then(|| {
        format!(
            "do not switch off {} yet: these volumes are in use, and need nodes in standby: {} (see `crm safe`)",
            nodes.join(" or "),
            few(&served)
        )
    })
}

/// Returns a warning if stopped volumes cannot start while these nodes are in standby, because the
/// replicas on all other nodes lack writes.
#[must_use]
pub fn stuck_in_standby(status: &StatusReply, nodes: &[&str]) -> Option<String> {
    let state = &status.state;
    let picture = Picture::new(status);
    let managers = managers(&picture);
    let rests = |node: &str| nodes.contains(&node) || state.in_standby(node);
    let is_stuck = |volume: &&Volume| {
        let good = state.up_to_date(&volume.name);
        managers.get(volume.name.as_str()).is_some_and(|own| own.active.is_empty())
            && good.iter().any(|node| nodes.contains(&node.as_str()))
            && good.iter().all(|node| rests(node))
            && volume.near().any(|replica| !rests(&replica.node))
    };
    let stuck = Vec::from_iter(state.cib.volumes.iter().filter(is_stuck).map(|it| &it.name));
    (!stuck.is_empty()).then(|| {
        format!(
            "no other node has the newest data of these stopped volumes, so they cannot start before `crm node online`: {}",
            few(&stuck)
        )
    })
}

/// Checks whether a volume in use would have no majority with one more near replica, as long as
/// that one cannot connect.
#[must_use]
pub fn depends_on_new_replica(status: &StatusReply, volume: &Volume) -> bool {
    let replicas = Replicas::of(status, volume);
    let near = volume.near().map(|replica| replica.node.as_str());
    let serving = replicas.together(&Vec::from_iter(near.filter(|node| replicas.is_good(node))));
    replicas::user(status, volume).is_some() && !replicas.with_one_more().is_majority(&serving)
}

/// Returns the primitive that manages each volume.
fn managers<'p>(picture: &'p Picture<'_>) -> BTreeMap<&'p str, &'p Prim<'p>> {
    let managed = |prim: &'p Prim<'p>| {
        let own = &prim.primitive;
        Some((volume_of(&own.agent.to_string(), |key| own.params.get(key))?, prim))
    };
    picture.resources.iter().flat_map(Tree::prims).filter_map(managed).collect()
}

/// Returns the volumes that an active resource on `node` manages, or has as its disks.
fn used_on(picture: &Picture<'_>, node: &str) -> BTreeSet<String> {
    let prims = picture.resources.iter().flat_map(Tree::prims);
    let here = prims.filter(|prim| prim.role_on(node).is_some()).map(|prim| &prim.primitive);
    let used = here
        .flat_map(|p| p.disks().chain(volume_of(&p.agent.to_string(), |name| p.params.get(name))));
    used.map(str::to_owned).collect()
}
