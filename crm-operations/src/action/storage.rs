//! The previews of the actions on pools and snapshots. They ask the guards that the commands ask.

use super::{Action, NewVolume, Preview, begin};
use crate::problem::few;
use crate::status::replicas;
use crate::storage::placing::{self, Request};
use crate::storage::snapshots::{self, Occasion, dated, find};
use crate::time::measured;
use crate::{named, preview};
use crm_core::cib::{Resource, Volume, VolumeOptions, parse_duration_ms, parse_size, show_size};
use crm_core::operation::{Operation, Relocation, Task};
use crm_core::refusal::{Code, Refusal};
use crm_core::report::StatusReply;
use crm_core::storage::{Cause, Snapshot};
use crm_core::store::{Command, State, plain_name};
use std::collections::BTreeSet;

/// Adds the steps and warnings of an action on pools or snapshots.
pub(super) fn describe(
    action: &Action,
    status: &StatusReply,
    out: &mut Preview,
) -> Result<(), Refusal> {
    match action.clone() {
        Action::CreateVolume(new) => create(status, new, out)?,
        Action::MoveReplica { volume, from, to, pool } => {
            relocate(status, Operation::MoveReplica { volume, from, to, pool }, out)?;
        }
        Action::Evacuate { node } => evacuate(status, &node, out)?,
        Action::Snapshot { volume, name, keep } => {
            let name = name.unwrap_or_else(|| dated("snap", status.now_ms));
            take(status, &volume, &name, keep.as_deref(), out)?;
        }
        Action::DeleteSnapshot { snapshot } => {
            let nodes = nodes(find(&status.state, &snapshot)?);
            out.steps.push(format!("Remove the copies of {snapshot} on {nodes}"));
        }
        Action::Rollback { snapshot } => roll_back(status, &snapshot, out)?,
        Action::Clone { snapshot, name } => {
            unused_name(&status.state, &name)?;
            let said = format!("Give {name} the data of {snapshot}. No service uses it yet");
            let begun = begin(status, Operation::Clone { snapshot, volume: name })?;
            out.steps = preview::disks(&status.state, &after(status, begun.changes).cib);
            out.steps.push(said);
        }
        _ => {}
    }
    Ok(())
}

fn invalid(why: String) -> Refusal {
    Refusal::new(Code::Invalid, why)
}

fn nodes(snapshot: &Snapshot) -> String {
    Vec::from_iter(snapshot.copies.keys().map(String::as_str)).join(", ")
}

fn after(status: &StatusReply, changes: Vec<Command>) -> State {
    let mut then = status.state.clone();
    for change in changes {
        then.apply(change);
    }
    then
}

fn unused_name(state: &State, name: &str) -> Result<(), Refusal> {
    plain_name(name).map_err(invalid)?;
    state.cib.volume(name).map_or(Ok(()), |_| {
        Err(invalid(format!("the volume `{name}` exists already")).remedy("choose another name"))
    })
}

fn create(status: &StatusReply, new: NewVolume, out: &mut Preview) -> Result<(), Refusal> {
    let (state, NewVolume { name, size, replicas, pool }) = (&status.state, new);
    unused_name(state, &name)?;
    let size_bytes = parse_size(&size)
        .ok_or_else(|| invalid(format!("`{size}` is not a size, such as 200G")))?;
    let count = replicas.map_or_else(|| state.nodes().count().min(2), usize::from);
    if !(1..=8).contains(&count) {
        return Err(invalid("a volume has 1 to 8 replicas".to_owned()));
    }
    let mut volume = Volume {
        name,
        size_bytes,
        device: String::new(),
        replicas: Vec::new(),
        port: 0,
        day0: 0,
        assume_clean: false,
        small_sectors: false,
        far: [].into(),
        options: VolumeOptions::default(),
    };
    let ask = Request { count, pool: pool.as_deref(), ..Request::default() };
    let placed = placing::replicas(status, &volume, ask)?;
    volume.replicas = placed.replicas;
    let mut cib = crm_core::cib::Cib::clone(&state.cib);
    cib.volumes.push(volume);
    out.steps = preview::disks(state, &cib);
    out.steps.extend(placed.left_out.iter().map(|(node, why)| format!("None on {node}: {why}")));
    if !placed.thin && count > 1 {
        out.steps.push("Copy the first disk to the others in the background".to_owned());
    }
    Ok(())
}

/// Describes the move of a replica, and returns its first changes.
fn relocate(
    status: &StatusReply,
    operation: Operation,
    out: &mut Preview,
) -> Result<Vec<Command>, Refusal> {
    let begun = begin(status, operation)?;
    if let Task::MoveReplica(Relocation { volume, from, to }) = &begun.job.task {
        let size = show_size(named::volume(&status.state.cib, volume)?.size_bytes);
        let (from, to) = (&from.node, &to.node);
        out.steps.push(format!("Copy {volume} ({size}) to {to}, and remove its replica on {from}"));
        if replicas::of(status, volume, from).is_some_and(|report| report.primary) {
            out.warnings.push(format!(
                "{volume} is in use on {from}: its services are interrupted when the copy is done"
            ));
        }
    }
    Ok(begun.changes)
}

fn evacuate(status: &StatusReply, node: &str, out: &mut Preview) -> Result<(), Refusal> {
    let state = &status.state;
    begin(status, Operation::Evacuate { node: node.to_owned() })?;
    out.steps.push(format!("Give {node} no new replicas"));
    // Each move takes room from the next one.
    let mut future = status.clone();
    for volume in state.cib.volumes.iter().filter(|v| named::replica(v, node).is_ok()) {
        let (volume, from) = (volume.name.clone(), node.to_owned());
        let operation = Operation::MoveReplica { volume, from, to: None, pool: None };
        future.state = after(&future, relocate(&future, operation, out)?);
    }
    let only = state.storage.snapshots.values().filter(|one| one.copies.keys().eq([node]));
    let only = Vec::from_iter(only.map(Snapshot::key));
    if !only.is_empty() {
        out.warnings.push(format!("These snapshots stay, and are only on {node}: {}", few(&only)));
    }
    Ok(())
}

fn take(
    status: &StatusReply,
    volume: &str,
    name: &str,
    keep: Option<&str>,
    out: &mut Preview,
) -> Result<(), Refusal> {
    let time = |text| {
        parse_duration_ms(text)
            .ok_or_else(|| invalid(format!("`{text}` is not a duration, such as 12h")))
    };
    let (keep_ms, now_ms) = (keep.map(time).transpose()?, status.now_ms);
    let occasion = Occasion { name, cause: Cause::Person, now_ms, keep_ms, unique: 0 };
    let snapshot = snapshots::plan(status, volume, occasion)?.snapshot;
    out.steps.push(format!("Hold the writes to {volume}, for at most 2 s"));
    out.steps.push(format!("Take the snapshot on {}", nodes(&snapshot)));
    out.steps.extend(keep_ms.map(|ms| format!("Delete it after {}", measured(ms))));
    let near = named::volume(&status.state.cib, volume)?.near();
    let without = near.filter(|replica| !snapshot.copies.contains_key(&replica.node));
    out.warnings.extend(without.map(|replica| format!("{} gets no copy of it", replica.node)));
    Ok(())
}

fn roll_back(status: &StatusReply, key: &str, out: &mut Preview) -> Result<(), Refusal> {
    let (cib, Snapshot { volume, when_ms, .. }) = (&status.state.cib, find(&status.state, key)?);
    let begun = begin(status, Operation::RollBack { snapshot: key.to_owned() })?;
    let stopped = preview::future(status, &after(status, begun.changes).cib).downtime;
    // Clients do not use the resource that manages the volume.
    let manager = named::manager(cib, volume);
    let served = stopped.keys().filter(|id| Some(id.as_str()) != manager);
    let services = BTreeSet::from_iter(served.filter_map(|id| cib.top_of(id).map(Resource::id)));
    let age = measured(status.now_ms.saturating_sub(*when_ms));
    out.warnings.push(format!("{volume} goes back by {age}: it loses what was written since"));
    out.warnings.extend(services.iter().map(|id| format!("{id} is down during the rollback")));
    out.steps.extend(services.iter().map(|id| format!("Stop {id}")));
    out.steps.push(format!("Keep the present data of {volume} as a snapshot, for 7 days"));
    out.steps.push(format!("Give {volume} the data of {key}"));
    out.steps.extend(services.iter().map(|id| format!("Start {id} again")));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::explain;
    use crate::overview::{Health, Overview};
    use crate::test_cluster::{Cluster, NODES, create};
    use crm_core::cib::{Cib, Pool, Site};
    use crm_core::storage::{Made, PoolReport, StorageEntry};
    use serde_json::{Value, json};
    use std::sync::Arc;

    fn report(cluster: &mut Cluster, node: &str, free_mib: u64) {
        let (total_bytes, free_bytes) = (100 << 20, free_mib << 20);
        let all = PoolReport { total_bytes, free_bytes, snapshots: true, ..PoolReport::default() };
        let attrs = &mut cluster.state.status.nodes.get_mut(node).unwrap().attrs;
        attrs.insert(PoolReport::attribute("files"), json!(all).to_string());
    }

    /// Returns a cluster with the pool `files`, and the service `db` on this many replicas in it.
    fn pooled(replicas: usize) -> Cluster {
        let (mut cluster, site) = (Cluster::new(), Site::parse("directory:/pool").unwrap());
        let mut cib = Cib::clone(&cluster.state.cib);
        let sites = NODES.map(|node| (node.to_owned(), site.clone())).into();
        cib.pools.push(Pool { name: "files".to_owned(), sites });
        cluster.commit(cib, false).unwrap();
        report(&mut cluster, "alpha", 90);
        report(&mut cluster, "delta", 50);
        let Operation::Create(mut service) = create() else { panic!("another operation") };
        let volume = service.volume.as_mut().unwrap();
        volume.replicas.truncate(replicas);
        volume.replicas.iter_mut().for_each(|r| r.disk = site.new_disk(&r.node, "db-data", [7, 7]));
        if replicas == 1 {
            service.statements += "location db-disks-not-on-delta db-disks -inf: delta\n";
        }
        cluster.begin(Operation::Create(service), false).unwrap();
        cluster.settle();
        cluster
    }

    fn shown(cluster: &Cluster, action: Value) -> String {
        match serde_json::from_value::<Action>(action).unwrap().preview(&cluster.status()) {
            Ok(p) => [vec![p.command], p.warnings, p.steps].concat().join("\n"),
            Err(refusal) => refusal.why,
        }
    }

    #[track_caller]
    fn has(text: &str, parts: &[&str]) {
        assert!(parts.iter().all(|part| text.contains(part)), "{text}");
    }

    #[test]
    fn a_snapshot_does_not_count_if_its_head_left_the_record_meanwhile() {
        let mut cluster = pooled(2);
        let at = Occasion { name: "a", cause: Cause::Person, now_ms: 0, keep_ms: None, unique: 1 };
        let plan = snapshots::plan(&cluster.status(), "db-data", at).unwrap();
        assert!(plan.holds(&cluster.state));
        let all = cluster.state.volumes["db-data"].in_sync.clone();
        let others = all.iter().filter(|node| **node != plan.head).cloned().collect();
        for in_sync in [others, all] {
            let (volume, epoch) =
                ("db-data".to_owned(), cluster.state.volumes["db-data"].epoch + 1);
            cluster.state.apply(Command::VolumeInSync { volume, epoch, in_sync, day0: 0 });
            assert!(!plan.holds(&cluster.state));
        }
    }

    #[test]
    fn a_snapshot_does_not_count_if_its_volume_has_other_data_or_has_grown() {
        let cluster = pooled(2);
        let at = Occasion { name: "a", cause: Cause::Person, now_ms: 0, keep_ms: None, unique: 1 };
        let plan = snapshots::plan(&cluster.status(), "db-data", at).unwrap();
        let changes: [fn(&mut State); 3] = [
            |state| Arc::make_mut(&mut state.cib).volumes[0].day0 += 1,
            |state| state.replicas.get_mut("db-data").unwrap().id.0 += 1,
            |state| {
                Arc::make_mut(&mut state.cib).volumes[0].size_bytes *= 2;
                let all = Arc::make_mut(&mut state.storage).disks.values_mut().flatten();
                all.for_each(|(_, disk)| disk.made = Made::For(2 * disk.size_bytes));
            },
        ];
        for change in changes {
            let mut state = cluster.state.clone();
            change(&mut state);
            assert!(!plan.holds(&state));
        }
    }

    #[test]
    fn a_rollback_names_the_service_that_it_stops() {
        let mut cluster = pooled(2);
        let take = json!({ "action": "snapshot", "volume": "db-data", "name": "a", "keep": "1h" });
        has(&shown(&cluster, take.clone()), &["db-data --name a --keep 1h", "on alpha, delta"]);
        let at = Occasion { name: "a", cause: Cause::Person, now_ms: 0, keep_ms: None, unique: 1 };
        let one = snapshots::plan(&cluster.status(), "db-data", at).unwrap().snapshot;
        let (snapshot, id, nodes) = (one.key(), one.id, one.copies.keys().cloned().collect());
        cluster.state.apply(Command::Storage(StorageEntry::Begin(Box::new(one))));
        cluster.state.apply(Command::Storage(StorageEntry::Confirm { snapshot, id, nodes }));
        has(&shown(&cluster, take), &["db-data@a exists already"]);
        let back = shown(&cluster, json!({ "action": "rollback", "snapshot": "db-data@a" }));
        has(&back, &["rollback db-data@a --yes", "db is down", "Stop db\nKeep", "Start db again"]);
        let clone = |name| json!({ "action": "clone", "snapshot": "db-data@a", "name": name });
        has(&shown(&cluster, clone("b")), &["Make a disk of 1MiB for b on delta"]);
        has(&shown(&cluster, clone("db-data")), &["exists already"]);
    }

    #[test]
    fn a_replica_goes_where_there_is_room_and_a_full_pool_is_the_reason_against() {
        let mut cluster = pooled(1);
        let new =
            |n| json!({ "action": "create-volume", "name": "b", "size": "8M", "replicas": n });
        let evacuate = json!({ "action": "evacuate", "node": "alpha" });
        let why = |cluster: &Cluster| explain::volume(&cluster.status(), "db-data").unwrap();
        has(&shown(&cluster, new(1)), &["8M --replicas 1", "b on alpha", "None on delta: others"]);
        has(&shown(&cluster, new(0)), &["1 to 8"]);
        has(&shown(&cluster, evacuate.clone()), &["db-data (1MiB) to delta", "in use on alpha"]);
        assert_eq!(why(&cluster).next.as_deref(), Some("delta"));

        report(&mut cluster, "delta", 4);
        has(&shown(&cluster, new(2)), &["delta: its pool is 96 % full"]);
        has(&shown(&cluster, evacuate), &["delta: its pool is 96 % full"]);
        let why = why(&cluster);
        assert_eq!((why.next, &*why.nodes[1].text), (None, "its pool is 96 % full"));
        let pool = Overview::new(&cluster.status(), &jiff::tz::TimeZone::UTC).pools.remove(0);
        let each = Vec::from_iter(pool.nodes.iter().map(|site| site.health));
        assert_eq!((pool.health, each), (Health::Critical, vec![Health::Good, Health::Critical]));
    }

    #[test]
    fn a_change_of_the_configuration_tells_what_becomes_of_each_disk() {
        let mut cluster = pooled(2);
        let old = Cib::clone(&cluster.state.cib);
        assert_eq!(preview::disks(&cluster.state, &old), [""; 0]);
        let mut new = old.clone();
        new.volumes[0].size_bytes *= 2;
        new.volumes[0].replicas.pop();
        let lines = [
            "Enlarge the disk of db-data on alpha from 1MiB to 2MiB",
            "Keep the disk of db-data on delta for a day, then remove it",
        ];
        assert_eq!(preview::disks(&cluster.state, &new), lines);
        new.volumes[0].size_bytes /= 2;
        cluster.state.apply(crate::test_cluster::ASKER.commit(&cluster.state, new));
        let again = ["Use the disk of db-data again that delta has kept"];
        assert_eq!(preview::disks(&cluster.state, &old), again);
    }

    #[test]
    fn a_rollback_needs_no_dead_node_and_a_snapshot_is_no_disk_of_a_replica() {
        let mut cluster = pooled(2);
        let at = Occasion { name: "a", cause: Cause::Person, now_ms: 0, keep_ms: None, unique: 1 };
        let one = snapshots::plan(&cluster.status(), "db-data", at).unwrap().snapshot;
        let (snapshot, id, nodes) = (one.key(), one.id, one.copies.keys().cloned().collect());
        let mut stale = Cib::clone(&cluster.state.cib);
        stale.volumes[0].replicas[0].disk.clone_from(&one.copies["alpha"]);
        cluster.state.apply(Command::Storage(StorageEntry::Begin(Box::new(one))));
        cluster.state.apply(Command::Storage(StorageEntry::Confirm { snapshot, id, nodes }));
        has(&preview::room(&cluster.state, &stale).unwrap_err().remedy, &["`@POOL`"]);
        cluster.cut("delta");
        cluster.begin(Operation::RollBack { snapshot: "db-data@a".to_owned() }, true).unwrap();
    }

    #[test]
    fn a_missing_file_of_a_replica_is_a_problem() {
        let mut cluster = pooled(2);
        let disks = &mut Arc::make_mut(&mut cluster.state.storage).disks;
        disks.get_mut("delta").unwrap().values_mut().for_each(|disk| disk.missing = true);
        let pool = Overview::new(&cluster.status(), &jiff::tz::TimeZone::UTC).pools.remove(0);
        assert_ne!(pool.health, Health::Good);
    }
}
