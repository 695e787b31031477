//! `crm adopt hand-back`. It works from every stage of a takeover, and can be run again.

use super::old::{Old, STEP_LIMIT, until};
use super::ours::{self, STEP_MS, words};
use super::record::{Record, Stage};
use crate::fail::Fail;
use crate::files::source;
use crate::shell::Shell;
use crate::status::replica_reports;
use crm_core::cib::Cib;
use crm_core::status::NodeView;
use crm_core::store::State;
use crm_policy::adopt::{is_volume, running};
use crm_policy::simulate::Policy;

pub(super) fn run(shell: &mut Shell<'_>, yes: bool) -> Result<(), Fail> {
    let (mut record, old) = (Record::open(shell)?, Old::all(shell)?);
    let state = shell.daemon.status()?.state;
    check(&record, &state)?;
    let question = "Services on volumes stop once. Pacemaker goes on with the configuration that it had. Go back?";
    if !yes && !source::confirmed(question, "--yes")? {
        return Err(Fail::refused("nothing was changed"));
    }
    carry_out(shell, &old, &mut record, &state).map_err(|fail| {
        Fail::with_remedy(
            format!("the way back has stopped: {fail}"),
            "correct that, and run `crm adopt hand-back` again",
        )
    })?;
    record.remove()?;
    let now = words(&running(&old.cib()?.0, Policy::Pacemaker));
    shell.ui.say(&format!(
        "Pacemaker runs {now}\n`drbdadm status` shows when both disks are up to date"
    ));
    Ok(())
}

/// Refuses what DRBD and Pacemaker could not go on with.
fn check(record: &Record, state: &State) -> Result<(), Fail> {
    let copy = "copy the data back by hand";
    for volume in &state.cib.volumes {
        let mut known = record.disks.iter().map(|disk| &disk.volume);
        // DRBD's metadata would overwrite the end of a volume that has grown.
        if !known.any(|old| {
            (&old.name, old.size_bytes, &old.replicas)
                == (&volume.name, volume.size_bytes, &volume.replicas)
        }) {
            return Err(Fail::with_remedy(
                format!("the volume {} is new, has grown, or has other disks", volume.name),
                copy,
            ));
        }
    }
    if record.stage == Stage::Adopted && state.cib.volumes.len() != record.disks.len() {
        return Err(Fail::with_remedy(
            "a volume was deleted, so it is not known which disk has its data",
            copy,
        ));
    }
    if let Some(node) = state.nodes().find(|node| !record.units.contains_key(*node)) {
        return Err(Fail::with_remedy(
            format!("Pacemaker does not know {node}"),
            format!("crm cluster remove {node}"),
        ));
    }
    match state.cib.primitives().iter().find(|p| !record.primitives.contains(&p.id)) {
        Some(p) => Err(Fail::with_remedy(
            format!("Pacemaker does not know {}", p.id),
            "stop and delete it first",
        )),
        None => Ok(()),
    }
}

fn carry_out(
    shell: &mut Shell<'_>,
    old: &Old,
    record: &mut Record,
    state: &State,
) -> Result<(), Fail> {
    shell.ui.say("1/4 Pacemaker starts, without managing anything");
    old.on_all(|_| "systemctl start corosync pacemaker".to_owned())?;
    until(STEP_LIMIT, || {
        let (document, _) = old.cib()?;
        let whole = document.coordinator.is_some()
            && document.nodes.values().all(|view| *view == NodeView::ONLINE);
        if whole {
            old.settle()
        } else {
            Err(Fail::refused("not all nodes of Pacemaker are online"))
        }
    })?;
    let managed = state.cib.properties.flag("maintenance-mode") != Some(true);
    if managed && record.stage != Stage::Drbd {
        give_attributes(old, state)?;
    }
    shell.ui.say("2/4 crm stops the services on volumes");
    stop(shell, record)?;
    ours::change(shell, "hand back", |cib| {
        *cib = Cib { nodes: cib.nodes.clone(), ..Cib::default() };
        cib.properties.set("maintenance-mode", "true");
    })?;
    // Otherwise crm would stop them as deleted resources when the maintenance ends.
    ours::settled(shell)?;
    ours::forget(shell, &record.primitives)?;
    if record.stage != Stage::Drbd {
        shell.ui.say("3/4 DRBD gets new metadata, and copies all data to the second disk");
        let used = |status: &crm_proto::local::StatusReply| {
            record.disks.iter().any(|d| {
                d.volume
                    .replicas
                    .iter()
                    .any(|r| replica_reports::of(status, &d.volume.name, &r.node).is_some())
            })
        };
        replica_reports::until(shell, STEP_MS, |status| (!used(status)).then_some(()))?
            .ok_or_else(|| Fail::refused("a node has not released its disk"))?;
        let fresh = "modprobe drbd && drbdadm down \"$r\" && drbdadm -- --force create-md \"$r\" && drbdadm up \"$r\"";
        old.on_all(|node| record.for_each(|disk| disk.is_on(node), fresh))?;
        let trusted = "drbdadm primary --force \"$r\" && drbdadm secondary \"$r\"";
        old.on_all(|node| record.for_each(|disk| disk.source == node, trusted))?;
        record.enter(Stage::Drbd)?;
    }
    shell.ui.say("4/4 Pacemaker manages the services again");
    record.clones.iter().try_for_each(|(id, role)| old.target_role(id, role))?;
    if old.cib()?.0.cib.properties.flag("maintenance-mode") == Some(true) {
        old.call("crm_resource", &["--refresh"])?;
        old.settle()?;
        old.maintenance(false)?;
    }
    old.on_all(|node| {
        format!("for unit in{}; do systemctl -q enable $unit || exit; done", record.units[node])
    })?;
    old.settle()?;
    until(std::time::Duration::from_secs(60), || old.connected(record))
}

/// Gives Pacemaker the node attributes and the values that agents have set since the takeover.
fn give_attributes(old: &Old, state: &State) -> Result<(), Fail> {
    let set = |place: &[&str], name: &str, value: &str| {
        old.call(
            "crm_attribute",
            &[place, &[&format!("--name={name}"), &format!("--update={value}")]].concat(),
        )
        .map(drop)
    };
    for [node, name, value] in ours::attributes(&state.cib, &state.status) {
        set(&["--node", node, "--lifetime", "reboot"], name, value)?;
    }
    for node in &state.cib.nodes {
        let mut pairs = node.attributes.pairs.iter();
        pairs.try_for_each(|nv| {
            set(
                &["--node", &node.name, "--lifetime", "forever"],
                &nv.name,
                nv.value.as_deref().unwrap_or_default(),
            )
        })?;
    }
    let mut own = state.cib.properties.pairs.iter().filter(crm_core::temporary::of_agent);
    own.try_for_each(|nv| set(&[], &nv.name, nv.value.as_deref().unwrap_or_default()))
}

/// Ends all writes to our volumes, and records for each DRBD resource a node with all of them.
fn stop(shell: &mut Shell<'_>, record: &mut Record) -> Result<(), Fail> {
    if shell.daemon.cib()?.1.volumes.is_empty() {
        return Ok(());
    }
    let status = shell.daemon.status()?;
    ours::change(shell, "demote the volumes", |cib| {
        for id in record.clones.keys() {
            cib.resource_mut(id)
                .into_iter()
                .for_each(|clone| clone.meta_mut().set("target-role", "Unpromoted"));
        }
    })?;
    let (mut left, state) = (ours::settled(shell)?, shell.daemon.status()?.state);
    left.retain(|(id, _, promoted)| *promoted && state.cib.primitive(id).is_some_and(is_volume));
    if !left.is_empty() {
        return Err(Fail::refused(format!(
            "crm has not demoted {}: see `crm why ID`",
            words(&left)
        )));
    }
    let all = record.disks.clone();
    for disk in &mut record.disks {
        // A volume without a record was never written to.
        let current = |node: &&String| {
            let own = all.iter().filter(|other| other.resource == disk.resource);
            own.filter_map(|other| state.volumes.get(&other.volume.name))
                .all(|known| known.in_sync.contains(*node))
        };
        // Pacemaker promotes the source, so the services stay on their node.
        let was_primary = |node: &&String| {
            replica_reports::of(&status, &disk.volume.name, node)
                .is_some_and(|report| report.primary)
        };
        let nodes = disk.volume.replicas.iter().map(|replica| &replica.node);
        let source = nodes.filter(current).max_by_key(was_primary);
        disk.source = source.cloned().ok_or_else(|| {
            Fail::refused(format!("no node has all data of {}: wait for the resync", disk.resource))
        })?;
    }
    record.enter(Stage::Between)
}
