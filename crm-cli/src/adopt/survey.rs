//! Reads the old cluster, and checks all that can be checked before a service stops.

use super::old::Old;
use super::record::{Disk, Record};
use crate::args::FileFormat;
use crate::fail::{Fail, version_of};
use crate::files::text_file::{fill_in, read};
use crate::shell::Shell;
use crm_core::cib::{Cib, Replica, Volume};
use crm_core::store::Command;
use crm_core::xml::Document;
use crm_import::{Source, drbd};
use crm_policy::adopt::{drbd_clones, drbd_resource, obstacles, running, use_volumes};
use crm_policy::simulate::Policy;

/// Prints the units of the old cluster that start at boot. It fails if Pacemaker does not run.
const UNITS: &str = "systemctl -q is-active pacemaker || { echo Pacemaker does not run >&2; exit 1; }; \
    for unit in pacemaker corosync corosync-qdevice drbd; do \
    if [ \"$(systemctl is-enabled $unit 2>/dev/null)\" = enabled ]; then printf ' %s' $unit; fi; done";

/// Fills the record. Returns the old cluster, and our configuration for it.
pub(super) fn survey(
    shell: &mut Shell<'_>,
    old: &Old,
    record: &mut Record,
) -> Result<(Document, Cib), Fail> {
    let mut state = shell.daemon.status()?.state;
    if !state.cib.resources.is_empty() || !state.cib.volumes.is_empty() {
        return Err(Fail::with_remedy(
            "crm has resources or volumes already",
            "adopt into an empty cluster",
        ));
    }
    record.units = old.on_all(|_| UNITS.to_owned())?;
    let (document, text) = old.cib()?;
    let found = obstacles(&document, &state.nodes().collect());
    if !found.is_empty() {
        return Err(Fail::refused(format!(
            "nothing was changed, because:\n  {}",
            found.join("\n  ")
        )));
    }
    let (mut cib, spans) = read(shell, ("<Pacemaker's CIB>", &text), FileFormat::Xml)?;
    let active = running(&document, Policy::Pacemaker);
    for (p, name) in cib.primitives().into_iter().filter_map(|p| Some((p, drbd_resource(p)?))) {
        let best =
            active.iter().filter(|(id, ..)| *id == p.id).max_by_key(|(.., promoted)| promoted);
        let (_, node, _) = best.ok_or_else(|| {
            Fail::refused(format!("{} has to run, so that its disks can be compared", p.id))
        })?;
        record.disks.extend(disks(old, name, node)?);
    }
    for id in drbd_clones(&cib) {
        let meta = |name| cib.resource(&id)?.meta().get(name);
        if meta("promoted-max").or_else(|| meta("master-max")).is_some_and(|max| max != "1") {
            return Err(Fail::refused(format!("{id} has two primaries: a volume has one")));
        }
        record.clones.insert(id.clone(), meta("target-role").unwrap_or("Started").to_owned());
    }
    for name in [
        "dc-version",
        "cluster-infrastructure",
        "have-watchdog",
        "last-lrm-refresh",
        "maintenance-mode",
    ] {
        cib.properties.unset(name);
    }
    // What was set here before, such as options of the quorum, stays.
    let own = state.cib.properties.pairs.iter().filter(|nv| {
        nv.name != "maintenance-mode" && document.cib.properties.get(&nv.name).is_none()
    });
    own.for_each(|nv| cib.properties.put(nv.clone()));
    cib.nodes.iter_mut().for_each(|node| node.id = 0);
    cib.volumes = record.disks.iter().map(|disk| disk.volume.clone()).collect();
    use_volumes(&mut cib).iter().for_each(|line| shell.ui.say(&format!("left out: {line}")));
    fill_in(&state.cib, &mut cib, state.ports())?;
    crate::change::apply::verify(shell, &state.cib, &cib, &spans)?;
    let (base, author, message) = (state.version, String::new(), String::new());
    version_of(state.apply(Command::CommitCib {
        base,
        cib: Box::new(cib.clone()),
        author,
        message,
        when_ms: 0,
    }))?;
    record.primitives = cib.primitives().iter().map(|p| p.id.clone()).collect();
    Ok((document, cib))
}

/// Returns the volumes of a DRBD resource that is up on `node`.
fn disks(old: &Old, name: &str, node: &str) -> Result<Vec<Disk>, Fail> {
    let wrong =
        |why: &str| Fail::refused(format!("the DRBD resource {name} cannot be taken over: {why}"));
    let text = old.on(node, "drbdadm dump all")?;
    let mut all = drbd::volumes(&Source { name: "<drbdadm dump>", text: &text })
        .map_err(|e| wrong(&e.to_string()))?;
    all.retain(|volume| volume.resource == name);
    let mut out = Vec::new();
    for one in &all {
        // `drbdadm dstate` does not show a third disk.
        let (false, [first, second]) = (one.stacked, one.hosts.as_slice()) else {
            return Err(wrong("it is stacked, or not on two nodes"));
        };
        let minor =
            first.device.strip_prefix("/dev/drbd").and_then(|minor| minor.parse::<u32>().ok());
        let minor = minor
            .filter(|_| first.device == second.device)
            .ok_or_else(|| wrong("its device differs between the nodes"))?;
        let sectors =
            old.on(node, &format!("cat /sys/block/drbd{minor}/size"))?.trim().parse::<u64>().ok();
        let sectors = sectors
            .filter(|n| *n > 0 && n % 8 == 0)
            .ok_or_else(|| wrong("its size is no multiple of 4096 bytes"))?;
        let mut replicas = [first, second]
            .map(|host| Replica { node: host.node.clone(), disk: host.disk.clone() });
        replicas.sort_by_key(|replica| replica.node != node);
        let volume = Volume {
            name: if all.len() == 1 { name.to_owned() } else { format!("{name}-{}", one.number) },
            size_bytes: sectors * 512,
            device: first.device.clone(),
            replicas: replicas.into(),
            // Firewalls have DRBD's port open.
            port: first.port.filter(|_| out.is_empty()).unwrap_or(0),
            day0: 0,
            assume_clean: true,
            far: [].into(),
            options: crm_core::cib::VolumeOptions::default(),
            // File systems and partition tables depend on the size of a sector.
            small_sectors: match old
                .on(node, &format!("cat /sys/block/drbd{minor}/queue/logical_block_size"))?
                .trim()
            {
                "512" => true,
                "4096" => false,
                _ => return Err(wrong("its sectors have neither 512 nor 4096 bytes")),
            },
        };
        out.push(Disk { resource: name.to_owned(), volume, source: node.to_owned() });
    }
    if out.is_empty() { Err(wrong("`drbdadm dump` does not show it")) } else { Ok(out) }
}
