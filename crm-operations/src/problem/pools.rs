//! The problems of pools and snapshots.

use super::{Code, Problem, Subject};
use crate::status::picture::Picture;
use crm_core::cib::PoolKind;
use crm_core::report::StatusReply;
use crm_core::storage::{Cause, DiskTask, Purpose, WARN_PERCENT};
use std::collections::BTreeMap;

/// From this share of a thin pool on, writes are about to fail.
const CRITICAL_PERCENT: u64 = 95;

pub(super) fn pools(picture: &Picture<'_>) -> Vec<Problem> {
    let (state, mut out) = (&picture.reply.state, Vec::new());
    for pool in &state.cib.pools {
        let name = &pool.name;
        for (node, site) in &pool.sites {
            let Some(report) = state.pool_report(name, node) else { continue };
            let problem = |code, what: String| {
                let subject = Subject::Pool(format!("{name}@{node}"));
                Problem::new(code, subject, format!("pool {name} on {node}: {what}"))
            };
            let used = report.used_percent();
            let missing = state.storage.disks_of(node).find(|(_, d)| d.missing && d.site == *site);
            let stuck = state.storage.disks_of(node).find_map(|(path, disk)| {
                let verb = match disk.task().filter(|_| disk.site == *site)? {
                    DiskTask::Make(_) => "make",
                    DiskTask::Grow(_) => "enlarge",
                    DiskTask::Remove => "remove",
                };
                Some(format!("cannot {verb} {path}: {}", disk.trouble.as_ref()?))
            });
            if let Some(why) = report.problem.or(stuck) {
                out.push(problem(Code::PoolFault, why).remedy("mend that; the node tries again"));
            } else if let Some((path, disk)) = missing {
                let volume = &disk.volume;
                let kind = if site.kind == PoolKind::Directory { "file" } else { "disk" };
                let mut all = state.storage.snapshots.values();
                let (what, remedy) = match all.find(|one| one.copies.get(node) == Some(path)) {
                    Some(one) => (
                        format!("the last copy of {} is missing", one.key()),
                        format!("bring {path} back, or: crm snapshot delete {}", one.key()),
                    ),
                    None => (
                        format!("the {kind} of {volume} is missing"),
                        match state.up_to_date(volume).iter().any(|other| other != node) {
                            true => {
                                format!("crm volume replace {volume} {node} --with {node}:@{name}")
                            }
                            false => format!(
                                "it has the only good copy: while it runs, add a replica; or else bring {path} back, or use a snapshot or a backup"
                            ),
                        },
                    ),
                };
                out.push(problem(Code::PoolFault, what).remedy(remedy));
            }
            if site.kind.is_thin() && used >= WARN_PERCENT {
                let remedy = format!("enlarge {site}, or free space: crm pool status {name}");
                let full = problem(Code::PoolFilling, format!("{used} % full")).remedy(remedy);
                out.push(full.critical_if(used >= CRITICAL_PERCENT));
            }
        }
    }
    out.extend(kept(picture.reply));
    out.extend(late(picture.reply));
    out
}

/// Returns the disks that would stay for ever: their time is over, and no volume has their data.
fn kept(reply: &StatusReply) -> impl Iterator<Item = Problem> {
    let state = &reply.state;
    let mut nodes = BTreeMap::<_, Vec<String>>::new();
    for (node, _, disk) in state.storage.all_disks() {
        let over = matches!(disk.purpose, Purpose::Kept(until) if until <= reply.now_ms);
        let id = disk.volume_id;
        let alone = disk.ahead || id.is_unknown() || state.volume_id(&disk.volume) != id;
        if over && alone && disk.exists() && !disk.abandoned {
            nodes.entry(node).or_default().push(disk.volume.clone());
        }
    }
    nodes.into_iter().map(|(node, volumes)| {
        let text = format!("{node} keeps disks that no volume uses: {}", super::few(&volumes));
        Problem::new(Code::DiskUnused, Subject::Node(node.clone()), text).remedy(
            "`crm pool status` lists them; save one with `crm pool recover NODE:PATH`, or remove it with `crm pool discard NODE:PATH`",
        )
    })
}

/// Returns the volumes whose schedule has missed two snapshots.
fn late(reply: &StatusReply) -> impl Iterator<Item = Problem> {
    let state = &reply.state;
    state.cib.volumes.iter().filter_map(|volume| {
        let (name, (every, _)) = (&volume.name, volume.options.schedule()?);
        let taken = state.own_snapshots(name).into_iter();
        let last = taken.filter(|one| one.cause == Cause::Schedule).map(|one| one.when_ms).max();
        let same = |r: &&std::sync::Arc<crm_core::cib::Revision>| {
            r.cib
                .volume(name)
                .is_some_and(|then| then.options.schedule() == volume.options.schedule())
        };
        let set = state.revisions.iter().rev().take_while(same).map(|r| r.when_ms).last();
        let due = last.max(set)?.saturating_add(every.saturating_mul(2)).saturating_add(60_000);
        (reply.now_ms > due).then(|| {
            let text = format!("volume {name}: its scheduled snapshots are not taken");
            Problem::new(Code::SnapshotLate, Subject::Volume(name.clone()), text)
                .remedy(format!("`crm snapshot create {name}` says why"))
                .since(due)
        })
    })
}
