//! Keeps a standby from taking away the last up-to-date copy of a volume in use.

use crate::status::leases::is_client;
use crate::status::picture::{Picture, Tree};
use crate::status::replicas;
use crm_core::cib::{Role, Volume, volume_of};
use crm_core::report::{DiskState, StatusReply};
use std::collections::{BTreeMap, BTreeSet};

/// A replica that cannot take over from the node that is drained.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Lacking {
    /// The volume.
    pub volume: String,
    /// The node of the replica.
    pub node: String,
    /// The node is offline. Otherwise its copy is not up to date.
    pub away: bool,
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
        let how = if self.away { "is offline" } else { "is not up to date" };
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

/// Returns whether a volume in use needs `node` until a copy that is under way has ended.
#[must_use]
pub fn copying(status: &StatusReply, node: &str) -> bool {
    lacking(status, node).iter().any(|lacking| !lacking.away)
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
        let mut good = status.state.up_to_date(&volume.name);
        // A replica that waits for its next start to take another disk will lose what it has.
        let waits =
            |name: &str| replicas::of(status, &volume.name, name).is_some_and(|r| r.refused);
        if replicas::of(status, &volume.name, node).is_some_and(|report| report.primary) {
            good.retain(|name| name == node || !waits(name));
        }
        let others = volume.near().map(|replica| replica.node.as_str());
        let others: Vec<&str> =
            others.filter(|name| !drained.contains(name) && !standby(name)).collect();
        // The other side of a split brain does not connect, so it adds nothing to a majority.
        let is_apart = |name: &str| {
            let own = replicas::of(status, &volume.name, name);
            !good.contains(name) && own.is_some_and(|own| !own.split_brain.is_empty())
        };
        let helps = |name: &str| serves(name) && !is_apart(name) && has_disk(status, volume, name);
        let serving: Vec<&str> = others.iter().copied().filter(|name| helps(name)).collect();
        let last = good.contains(node) && !serving.iter().any(|name| good.contains(*name));
        let replicas = volume.near().count();
        let minority = replicas >= 3 && serving.len() <= replicas / 2;
        let lacks =
            |name: &&str| (last || minority) && !helps(name) || last && !good.contains(*name);
        out.extend(others.into_iter().filter(lacks).map(|name| Lacking {
            volume: volume.name.clone(),
            node: name.to_owned(),
            away: !serves(name),
        }));
    }
    out
}

/// Returns the volumes with leases that no replica can serve without these nodes. The planner does
/// not see that, because a client keeps its promotion score.
pub(super) fn unserved<'s>(status: &'s StatusReply, without: &[&str]) -> Vec<&'s str> {
    let unserved = |volume: &&Volume| {
        // No resource stops the replicas of a volume with `auto-promote` in standby.
        let stays = |node: &&String| {
            let line = status.nodes.get(*node).filter(|_| !without.contains(&node.as_str()));
            line.is_some_and(|line| line.online && (!line.standby || volume.options.auto_promote()))
                && has_disk(status, volume, node)
        };
        let left = Vec::from_iter(volume.near().map(|replica| &replica.node).filter(stays));
        let (all, good) = (volume.near().count(), status.state.up_to_date(&volume.name));
        volume.near().any(|replica| without.contains(&replica.node.as_str()))
            && (all >= 3 && left.len() <= all / 2 || !left.iter().any(|node| good.contains(*node)))
    };
    let leased = status.state.cib.volumes.iter().filter(|volume| volume.options.has_leases());
    leased.filter(unserved).map(|volume| volume.name.as_str()).collect()
}

/// Returns the promoted volumes whose running replicas cannot go on without these nodes. A replica
/// that is stopped, as in standby or by a ban, still counts among those that a majority is of.
pub(super) fn outnumbered<'p>(picture: &'p Picture<'_>, without: &[&str]) -> Vec<&'p str> {
    let state = &picture.reply.state;
    // Otherwise the planner sees by the scores that no replica is left.
    let matters = |volume: &&Volume| volume.near().count() >= 3 || volume.options.has_leases();
    let volumes = state.cib.volumes.iter().filter(matters);
    let volumes: BTreeMap<&str, &Volume> = volumes.map(|it| (it.name.as_str(), it)).collect();
    let prims = picture.resources.iter().flat_map(Tree::prims).filter(|_| !volumes.is_empty());
    let promoted = prims.filter(|prim| prim.active.iter().any(|(_, role)| *role == Role::Promoted));
    let short = promoted.filter_map(|prim| {
        let own = &prim.primitive;
        let volume = *volumes.get(volume_of(&own.agent.to_string(), |key| own.params.get(key))?)?;
        let nodes = volume.near().map(|replica| replica.node.as_str());
        let (leaving, left): (Vec<&str>, Vec<&str>) = nodes
            .filter(|node| prim.role_on(node).is_some() && has_disk(picture.reply, volume, node))
            .partition(|node| without.contains(node));
        let all = volume.near().count();
        let is_short = left.is_empty() || all >= 3 && left.len() <= all / 2;
        (is_short && !leaving.is_empty()).then_some(volume.name.as_str())
    });
    short.collect()
}

/// Checks that no failure of a replica's disk is known. Without its disk it does not connect.
fn has_disk(status: &StatusReply, volume: &Volume, node: &str) -> bool {
    let own = replicas::of(status, &volume.name, node);
    own.is_none_or(|own| own.disk != DiskState::Diskless || own.problem.is_none())
}

/// Returns the volumes that an active resource on `node` manages, or has as its disks.
fn used_on(picture: &Picture<'_>, node: &str) -> BTreeSet<String> {
    let prims = picture.resources.iter().flat_map(Tree::prims);
    let here = prims.filter(|prim| prim.role_on(node).is_some()).map(|prim| &prim.primitive);
    let used = here
        .flat_map(|p| p.disks().chain(volume_of(&p.agent.to_string(), |name| p.params.get(name))));
    used.map(str::to_owned).collect()
}
