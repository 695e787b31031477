//! Puts the replicas of volumes into pools, moves them, and sets the options of volumes.

use super::talk;
use crate::args::{Placing, VolumeMove};
use crate::fail::Fail;
use crate::job;
use crate::shell::Shell;
use crm_core::cib::{Replica, Volume, VolumeOptions, pool_of};
use crm_core::operation::Operation;
use crm_operations::named;
use crm_operations::storage::placing::{Placed, Request, replicas};
use crm_proto::local::StatusReply;

/// Sets options. An empty value takes one back.
fn put(options: &mut VolumeOptions, given: &[(String, String)]) {
    options.0.extend(given.iter().cloned());
    options.0.retain(|_, value| !value.is_empty());
}

/// Refuses a schedule for a volume that has no disk in a pool.
fn unscheduled(name: &str, given: &[(String, String)]) -> Result<(), Fail> {
    if given.iter().all(|(option, value)| option != "snapshot-every" || value.is_empty()) {
        return Ok(());
    }
    Err(Fail::with_remedy(
        format!("{name} has no disk in a pool, and so can have no snapshots"),
        "leave out snapshot-every until it is in one; `crm volume move` takes it there",
    ))
}

/// Gives its options to a new volume whose disks were named.
pub(crate) fn beside_disks(volume: &mut Volume, how: &Placing) -> Result<(), Fail> {
    if how.count.is_some() || how.pool.is_some() || !how.nodes.is_empty() {
        return Err(Fail::with_remedy(
            "disks are named, so --replicas, --pool and --node have nothing to choose",
            "leave out the one or the other",
        ));
    }
    unscheduled(&volume.name, &how.options)?;
    put(&mut volume.options, &how.options);
    Ok(())
}

/// Gives a new volume its options and its replicas in a pool, and says why other nodes get none.
/// With `here`, the first one is on this node.
pub(crate) fn place(
    shell: &mut Shell<'_>,
    volume: &mut Volume,
    how: &Placing,
    here: bool,
) -> Result<(), Fail> {
    let status = shell.daemon.status()?;
    if volume.size_bytes == 0 {
        return Err(Fail::with_remedy("`max` needs disks", "give a size such as 200G"));
    }
    put(&mut volume.options, &how.options);
    let usual =
        if how.nodes.is_empty() { status.state.nodes().count().min(2) } else { how.nodes.len() };
    let count = how.count.map_or(usual, usize::from);
    let ask =
        |count, nodes| Request { count, pool: how.pool.as_deref(), nodes, ..Request::default() };
    let mut placed = replicas(&status, volume, ask(count, how.nodes.clone()))?;
    if here && placed.replicas.iter().all(|replica| replica.node != status.me) {
        let allowed = how.nodes.is_empty() || how.nodes.contains(&status.me);
        let own =
            replicas(&status, volume, ask(1, vec![status.me.clone()])).ok().filter(|_| allowed);
        let own = own.ok_or_else(|| elsewhere(&status, &placed))?;
        let with_own = Volume { replicas: own.replicas.clone(), ..volume.clone() };
        placed = replicas(&status, &with_own, ask(count - 1, how.nodes.clone()))?;
        placed.left_out.remove(&status.me);
        placed.replicas.extend(own.replicas);
        placed.thin &= own.thin;
    }
    placed.replicas.sort_by_key(|replica| here && replica.node != status.me);
    for (node, reason) in &placed.left_out {
        shell.ui.say(&format!("not on {node}: {reason}"));
    }
    // Old data on a thick disk differs from node to node.
    (volume.replicas, volume.assume_clean) = (placed.replicas, placed.thin);
    Ok(())
}

fn elsewhere(status: &StatusReply, placed: &Placed) -> Fail {
    let why = placed.left_out.get(&status.me).map(ToString::to_string).unwrap_or_default();
    let nodes = Vec::from_iter(placed.replicas.iter().map(|replica| replica.node.as_str()));
    Fail::with_remedy(
        format!("the volume is filled on this node, and {} gets no replica: {why}", status.me),
        format!("run the command on {}", nodes.join(" or ")),
    )
}

/// Gives a path to a replica that was written as `NODE:@POOL`.
pub(crate) fn named_pool(shell: &mut Shell<'_>, name: &str, new: Replica) -> Result<Replica, Fail> {
    let Some(pool) = new.disk.strip_prefix('@') else { return Ok(new) };
    let status = talk::status(shell)?;
    let mut volume = named::volume(&status.state.cib, name)?.clone();
    // A person has chosen the node, which may have the replica that is replaced.
    volume.replicas.clear();
    let ask =
        Request { count: 1, pool: Some(pool), nodes: vec![new.node.clone()], ..Request::default() };
    Ok(replicas(&status, &volume, ask)?.replicas.remove(0))
}

/// `crm volume set`.
pub(crate) fn set(
    shell: &mut Shell<'_>,
    name: &str,
    given: &[(String, String)],
) -> Result<(), Fail> {
    let status = talk::status(shell)?;
    let words = Vec::from_iter(given.iter().map(|(name, value)| format!("{name}={value}")));
    let (base, mut cib) = shell.daemon.cib()?;
    let mut replicas = named::volume(&cib, name)?.replicas.iter();
    if replicas.all(|r| pool_of(&cib.pools, &r.node, &r.disk).is_none()) {
        unscheduled(name, given)?;
    }
    let own = cib.volumes.iter_mut().filter(|volume| volume.name == name);
    own.for_each(|volume| put(&mut volume.options, given));
    if given.iter().any(|(option, _)| option == "clients") {
        cib = crm_operations::job::with_clients(&status.state, &cib, named::volume(&cib, name)?);
    }
    // Who says how many snapshots stay means that the others go.
    let force =
        shell.force || given.iter().any(|(option, n)| option == "snapshot-keep" && !n.is_empty());
    let message = format!("crm volume set {name} {}", words.join(" "));
    crm_proto::client::version_of(shell.daemon.commit(base, cib, message, force)?).map(drop)
}

/// `crm volume move`.
pub(crate) fn relocate(shell: &mut Shell<'_>, args: VolumeMove) -> Result<(), Fail> {
    talk::status(shell)?;
    let VolumeMove { name, from, to, pool, timeout } = args;
    let command = format!("crm volume move {name} {from}");
    let operation = Operation::MoveReplica { volume: name, from, to, pool };
    job::begin(shell, operation, &command, false)?.finish(shell, timeout).map(drop)
}

/// `crm node evacuate`.
pub(crate) fn evacuate(shell: &mut Shell<'_>, node: &str, timeout_ms: u64) -> Result<(), Fail> {
    talk::status(shell)?;
    let operation = Operation::Evacuate { node: node.to_owned() };
    job::begin(shell, operation, &format!("crm node evacuate {node}"), false)?
        .finish(shell, timeout_ms)?;
    shell.ui.say(&format!(
        "to remove it: crm node standby {node} --wait && crm cluster remove {node}\n\
         to use it again: crm node attribute {node} delete evacuated"
    ));
    Ok(())
}
