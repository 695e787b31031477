//! `crm volume recover`: brings back the volumes that the disks hold, after the log was lost.

use super::change::followed;
use crate::args::{DiskPlace, VolumeRecover};
use crate::fail::Fail;
use crate::files::source::confirmed;
use crate::named::known_node;
use crate::shell::Shell;
use crate::ui::table;
use crm_core::cib::{Cib, Ports, Replica, Volume, show_size};
use crm_core::recovery::{Doubt, newest};
use crm_core::store::{Edit, Recovered};
use crm_operations::admission::newest::lineage;
use crm_operations::drafts::ENDING;
use crm_operations::storage::kept;
use crm_proto::block::{FoundReplica, ReplicaSpec};
use crm_proto::local::StatusReply;
use std::collections::{BTreeMap, BTreeSet};

/// The advice for a disk that holds the replica of another node.
const RENAME: &str = "give the nodes the names that they had";

/// A replica, and the disk on which it was found.
#[derive(Debug, Clone)]
struct Sighting {
    place: Replica,
    found: FoundReplica,
}

/// The replicas of one volume, by node.
type Sightings = BTreeMap<String, Sighting>;

pub(super) fn run(shell: &mut Shell<'_>, args: &VolumeRecover) -> Result<(), Fail> {
    let status = shell.daemon.status()?;
    super::room::needs_level_5(&status, "recovery")?;
    let mut cib = Cib::clone(&status.state.cib);
    let seen = search(shell, &status, &args.disks)?;
    args.without.iter().try_for_each(|node| had_replica(&seen, node))?;
    let mut all = Vec::new();
    for name in seen.iter().map(|s| &s.found.volume).collect::<BTreeSet<_>>() {
        let own: Vec<&Sighting> = seen.iter().filter(|s| s.found.volume == *name).collect();
        match cib.volume(name) {
            Some(known) if own.iter().all(|s| s.found.day0 == known.day0) => {
                shell.ui.say(&format!("{name} is in the configuration already"));
            }
            Some(_) => return Err(ambiguous(name, "another volume of this name exists", &own)),
            None if own.iter().all(|s| s.found.device.ends_with(ENDING)) => shell.ui.say(&format!(
                "{name} has only a part of a stream, and is left out: receive the backup again"
            )),
            None => {
                let replicas = gather(shell, &cib, &own, &args.without)?;
                let recovered = decide(&cib, shell.ports(), name, &replicas)?;
                shell.ui.data(&preview(&recovered, &replicas));
                cib.volumes.push(recovered.volume.clone());
                all.push(recovered);
            }
        }
    }
    if !all.is_empty() {
        shell.ui.say("what was written to these disks without the cluster is lost: copy it first");
    }
    if all.is_empty() || args.dry_run || !(args.yes || confirmed("recover?", "--yes")?) {
        shell.ui.say("nothing was changed");
        return Ok(());
    }
    let edits = all.iter().cloned().map(Edit::RecoverVolume).collect();
    shell.daemon.edit(edits, "crm volume recover".to_owned())?;
    for Recovered { volume, .. } in &all {
        followed(shell, volume, 0).map_err(|fail| match fail {
            Fail::Refused { why, .. } => Fail::with_remedy(
                format!("{} is in the configuration again, but {why}", volume.name),
                format!("crm volume status {}", volume.name),
            ),
            Fail::Said | Fail::Detached | Fail::Broken(_) => fail,
        })?;
        shell.ui.say(&format!("{} is back", volume.name));
    }
    shell.ui.say("next, apply the saved configuration: crm apply FILE");
    Ok(())
}

/// Returns the replicas on the given disks, or on the block devices of this node and on the disks
/// that were found in pools.
fn search(
    shell: &mut Shell<'_>,
    status: &StatusReply,
    disks: &[DiskPlace],
) -> Result<Vec<Sighting>, Fail> {
    let mut places = BTreeSet::new();
    for DiskPlace { node, disk } in disks {
        match node {
            Some(node) => {
                known_node(&status.state.cib, node)?;
                places.insert((node.clone(), disk.clone()));
            }
            None => places.extend(status.nodes.keys().map(|node| (node.clone(), disk.clone()))),
        }
    }
    if disks.is_empty() {
        let list = ["--list", "--noheadings", "--paths", "--output", "NAME"];
        let names = (shell.hooks.run_program)("lsblk", &list).map_err(|e| {
            Fail::with_remedy(e.to_string(), "name the disks: crm volume recover DISK")
        })?;
        // The devices of pools have other names there, and may be snapshots.
        let own = names.lines().map(str::trim).filter(|disk| !is_pooled(status, disk));
        places.extend(own.map(|disk| (status.me.clone(), disk.to_owned())));
        places.extend(kept::select(&status.state, |_, _, disk| disk.is_stray()));
    }
    let (mut seen, mut reasons) = (Vec::new(), String::new());
    let mut advice = "name a disk: crm volume recover NODE:DISK. A volume that had its metadata under /var comes back with `crm apply`: see \"Back up and restore\" in the manual";
    for (node, disk) in places {
        let named = disks.iter().any(|d| d.node.as_ref() == Some(&node) && d.disk == disk);
        match look(shell, Replica { node, disk }) {
            Ok(sighting) if !named && is_copy(status, &sighting) => {}
            Ok(sighting) => seen.push(sighting),
            // A node need not have a disk that was named for all, and a drive may have no medium.
            Err(Fail::Refused { why, remedy }) if !named => {
                reasons += &format!("\n  {why}");
                if remedy == RENAME {
                    advice = RENAME;
                }
            }
            Err(fail) => return Err(fail),
        }
    }
    if seen.is_empty() {
        return Err(Fail::with_remedy(format!("no volume was found:{reasons}"), advice));
    }
    Ok(seen)
}

/// Returns whether a block device of this node is a disk in a pool.
fn is_pooled(status: &StatusReply, device: &str) -> bool {
    let device = std::fs::canonicalize(device).ok();
    let mut disks = status.state.storage.disks_of(&status.me);
    device.is_some() && disks.any(|(path, _)| std::fs::canonicalize(path).ok() == device)
}

/// Returns whether a disk in a pool is a snapshot. Its metadata names the disk that it is a copy
/// of.
fn is_copy(status: &StatusReply, Sighting { place, found }: &Sighting) -> bool {
    status.state.storage.disk(&place.node, &place.disk).is_some()
        && found.replicas.iter().any(|own| own.node == place.node && own.disk != place.disk)
}

/// Refuses a name of a node that none of the volumes has a replica on.
fn had_replica(seen: &[Sighting], node: &str) -> Result<(), Fail> {
    let replicas = seen.iter().flat_map(|sighting| &sighting.found.replicas);
    let nodes: BTreeSet<&str> =
        replicas.map(|r| r.node.as_str()).filter(|n| !n.is_empty()).collect();
    if nodes.contains(node) {
        return Ok(());
    }
    Err(Fail::with_remedy(
        format!("--without {node}: no volume that was found has a replica there"),
        format!("their replicas are on: {}", Vec::from_iter(nodes).join(", ")),
    ))
}

/// Returns the replica on a disk. Refuses if it has none, or one of another node.
fn look(shell: &mut Shell<'_>, place: Replica) -> Result<Sighting, Fail> {
    let Replica { node, disk } = &place;
    match shell.daemon.inspect(node, disk)?.replica {
        Some(found) if found.node == *node => Ok(Sighting { place, found }),
        Some(found) => Err(Fail::with_remedy(
            format!("{disk} on {node} holds the replica of {}", found.node),
            RENAME,
        )),
        None => Err(Fail::refused(format!("{disk} on {node} holds no metadata of a volume"))),
    }
}

fn ambiguous(name: &str, why: &str, seen: &[&Sighting]) -> Fail {
    let places: Vec<String> =
        seen.iter().map(|s| format!("{}:{}", s.place.node, s.place.disk)).collect();
    Fail::with_remedy(
        format!("{name} on {}: {why}", places.join(", ")),
        "name only the disks to use: crm volume recover NODE:DISK ..",
    )
}

/// Says which disks belong together. The checkpoints of two such sets say nothing of their age.
fn namesakes(seen: &[&Sighting]) -> String {
    let mut out = "these are different volumes, or some are from before a rollback".to_owned();
    for day0 in BTreeSet::from_iter(seen.iter().map(|s| s.found.day0)) {
        let set = Vec::from_iter(seen.iter().filter(|s| s.found.day0 == day0));
        let is_whole = set.iter().any(|one| {
            let mut named = one.found.replicas.iter().filter(|r| !r.node.is_empty());
            named.all(|r| set.iter().any(|s| s.place.node == r.node))
        });
        let kind = if is_whole { "all replicas of one" } else { "only some replicas of one" };
        let places = set.iter().map(|s| format!("{}:{}", s.place.node, s.place.disk));
        out += &format!("\n  {kind}: {}", Vec::from_iter(places).join(" "));
    }
    out
}

/// Returns all replicas of a volume, from those that were seen and the disks that these name.
fn gather(
    shell: &mut Shell<'_>,
    cib: &Cib,
    seen: &[&Sighting],
    without: &[String],
) -> Result<Sightings, Fail> {
    let mut replicas = Sightings::new();
    for sighting in seen.iter().filter(|s| !without.contains(&s.place.node)) {
        let (name, node) = (&sighting.found.volume, &sighting.place.node);
        if seen.iter().any(|other| other.found.day0 != sighting.found.day0) {
            return Err(ambiguous(name, &namesakes(seen), seen));
        }
        // A partition at the end of a disk shows the same metadata as the whole disk.
        let own = under_old_name(shell, sighting)?;
        if seen.iter().any(|other| other.place.node == *node && other.found != own.found)
            || replicas.get(node).is_some_and(|other| other.place != own.place)
        {
            return Err(ambiguous(name, "a node has it on several disks", seen));
        }
        replicas.insert(node.clone(), own);
    }
    // An old replica may name one that was removed since. Only the latest list counts.
    loop {
        let Some(latest) = latest(&replicas).cloned() else { return Ok(replicas) };
        if let Some(newer) = successor(shell, &replicas)? {
            replicas.insert(newer.place.node.clone(), newer);
            continue;
        }
        let open = |node: &String| {
            !node.is_empty() && !without.contains(node) && !replicas.contains_key(node)
        };
        let Some(next) = latest.replicas.iter().find(|replica| open(&replica.node)) else {
            replicas.retain(|node, _| latest.replicas.iter().any(|r| r.node == *node));
            return Ok(replicas);
        };
        let (name, node) = (&latest.volume, &next.node);
        let missing = |why: String| {
            Fail::with_remedy(
                format!("the replica of {name} on {node} may be the newest, and is missing: {why}"),
                format!(
                    "let {node} join, or name its disk as {node}:DISK; if that replica is lost for good, add --without {node}"
                ),
            )
        };
        if cib.node(node).is_none() {
            return Err(missing(format!("{node} is no node of this cluster")));
        }
        match look(shell, Replica { node: node.clone(), disk: next.disk.clone() }) {
            Ok(s) if (&s.found.volume, s.found.day0) == (name, latest.day0) => {
                replicas.insert(node.clone(), s);
            }
            Ok(_) => return Err(missing(format!("{} holds another volume", next.disk))),
            Err(Fail::Refused { why, .. }) => return Err(missing(why)),
            Err(fail @ (Fail::Said | Fail::Detached | Fail::Broken(_))) => return Err(fail),
        }
    }
}

/// Returns a replica that has replaced one of these. A disk that was replaced keeps its metadata,
/// and only the other replicas know of the new one. Refuses if that one is missing.
fn successor(shell: &mut Shell<'_>, replicas: &Sightings) -> Result<Option<Sighting>, Fail> {
    let mut missing = None;
    for Sighting { found: peer, .. } in replicas.values() {
        for ReplicaSpec { node, disk, .. } in &peer.replicas {
            let Some(known) = replicas.get(node).filter(|s| s.place.disk != *disk) else {
                continue;
            };
            let why = match look(shell, Replica { node: node.clone(), disk: disk.clone() }) {
                Ok(s) if s.found.day0 != known.found.day0 => format!("{disk} holds another volume"),
                Ok(s) if age(&s.found) > age(&known.found) => return Ok(Some(s)),
                Ok(_) => continue,
                Err(Fail::Refused { why, .. }) => why,
                Err(fail @ (Fail::Said | Fail::Detached | Fail::Broken(_))) => return Err(fail),
            };
            let is_renamed =
                known.found.replicas.iter().any(|r| r.node == *node && r.disk == *disk);
            // An exchange of disks alone makes no replica older.
            if !is_renamed && age(peer) >= age(&known.found) {
                missing = Some(replaced(&known.place, peer, &why));
            }
        }
    }
    missing.map_or(Ok(None), Err)
}

fn replaced(Replica { node, disk }: &Replica, peer: &FoundReplica, why: &str) -> Fail {
    let FoundReplica { volume, node: other, .. } = peer;
    Fail::with_remedy(
        format!(
            "the replica of {volume} on {other} says that {disk} on {node} was replaced, and the new disk is missing: {why}"
        ),
        format!(
            "each node may have a newer disk: name those that the volume had last (`crm pool status`, `lsblk`). Then add --without {node} if its new disk is lost for good, or --without {other} if that has missed changes"
        ),
    )
}

/// Returns the sighting with the path that the replica had, if that still leads to it. Such a path
/// was chosen to be stable, and the saved configuration has it.
fn under_old_name(shell: &mut Shell<'_>, sighting: &Sighting) -> Result<Sighting, Fail> {
    let node = &sighting.place.node;
    let old = sighting.found.replicas.iter().find(|r| r.node == *node);
    let Some(old) = old else { return Ok(sighting.clone()) };
    match look(shell, Replica { node: node.clone(), disk: old.disk.clone() }) {
        Ok(same) if same.found == sighting.found => Ok(same),
        Ok(_) | Err(Fail::Refused { .. }) => Ok(sighting.clone()),
        Err(fail @ (Fail::Said | Fail::Detached | Fail::Broken(_))) => Err(fail),
    }
}

/// Returns the replica that has the latest definition of the volume.
fn latest(replicas: &Sightings) -> Option<&FoundReplica> {
    replicas.values().map(|sighting| &sighting.found).max_by_key(|found| age(found))
}

/// Returns what grows in the life of a replica.
fn age(found: &FoundReplica) -> (u64, usize, u64, usize) {
    (found.checkpoint, found.history.len(), found.size_bytes, found.replicas.len())
}

/// Returns the volume as it comes back. Refuses if no replica is certainly the newest.
fn decide(cib: &Cib, ports: Ports, name: &str, replicas: &Sightings) -> Result<Recovered, Fail> {
    let latest = latest(replicas)
        .ok_or_else(|| Fail::refused(format!("--without leaves no replica of {name}")))?;
    let lineages = replicas.iter().map(|(node, s)| Ok((node.clone(), lineage(&s.found)?)));
    let in_sync = match newest(&lineages.collect::<Result<_, Fail>>()?) {
        Ok(nodes) => nodes,
        // The empty record keeps the volume from being promoted until a person chooses.
        Err(Doubt::Incomplete) => BTreeSet::new(),
        Err(Doubt::Diverged) => {
            return Err(Fail::with_remedy(
                format!(
                    "the replicas of {name} have diverged: each may have writes that another one lacks\n{}",
                    rows(replicas, &BTreeSet::new()).trim_end()
                ),
                "leave out the replica whose changes may be lost: add --without NODE",
            ));
        }
    };
    let kept =
        |node: &String| if replicas.contains_key(node) { node.clone() } else { String::new() };
    let numbers: Vec<String> = latest.replicas.iter().map(|r| kept(&r.node)).collect();
    let own = latest.replicas.iter().find(|r| r.node == latest.node);
    let port = own.and_then(|r| r.address.rsplit_once(':')?.1.parse().ok());
    let free = |port: &u16| ports == Ports::Shared || cib.volumes.iter().all(|v| v.port != *port);
    let port = port.filter(free).or_else(|| ports.defaults(&cib.volumes).next());
    let sizes = replicas.values().map(|s| s.found.size_bytes);
    let volume = Volume {
        name: name.to_owned(),
        size_bytes: sizes.fold(latest.size_bytes, u64::max),
        device: latest.device.clone(),
        replicas: numbers.iter().filter_map(|n| Some(replicas.get(n)?.place.clone())).collect(),
        port: port.ok_or_else(|| Fail::refused("no TCP port is free for the volume"))?,
        day0: latest.day0,
        assume_clean: false,
        small_sectors: latest.small_sectors,
        options: crm_core::cib::VolumeOptions::default(),
        far: BTreeSet::new(),
    };
    Ok(Recovered { volume, numbers, in_sync })
}

fn rows(replicas: &Sightings, newest: &BTreeSet<String>) -> String {
    let mut rows =
        vec![["NODE", "DISK", "GENERATION", "CHECKPOINT", "DATA"].map(str::to_owned).to_vec()];
    for (node, Sighting { place, found }) in replicas {
        let data = match (newest.contains(node), newest.is_empty(), found.consistent) {
            (true, ..) => "newest",
            (false, false, _) => "gets a copy of the newest",
            (false, true, true) => "may lack writes",
            (false, true, false) => "incomplete",
        };
        let (generation, checkpoint) = (found.generation.clone(), found.checkpoint.to_string());
        rows.push(vec![node.clone(), place.disk.clone(), generation, checkpoint, data.to_owned()]);
    }
    table(&rows, "  ")
}

fn preview(Recovered { volume, in_sync, .. }: &Recovered, replicas: &Sightings) -> String {
    let (name, size) = (&volume.name, show_size(volume.size_bytes));
    let mut out = format!("{name}  {size}  {}\n{}", volume.device, rows(replicas, in_sync));
    if in_sync.is_empty() {
        out += &format!(
            "  no replica has all writes. Afterwards, run on the node whose data is to be used: crm volume promote {name} --force\n"
        );
    }
    out
}
