//! The problems of pools and snapshots.

use super::{Code, Problem, Subject};
use crate::status::picture::Picture;
use crate::storage::view::missing_attribute;
use crm_core::report::StatusReply;
use crm_core::storage::{Cause, DiskTask, WARN_PERCENT};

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
            let own = state.status.nodes.get(node);
            let missing = own.and_then(|own| own.attrs.get(&missing_attribute(name)));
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
            } else if let Some(volume) = missing {
                let remedy = format!("crm volume replace {volume} {node} --with {node}:@{name}");
                let what = format!("the file of {volume} is missing");
                out.push(problem(Code::PoolFault, what).remedy(remedy));
            }
            if site.kind.is_thin() && used >= WARN_PERCENT {
                let remedy = format!("enlarge {site}, or free space: crm pool status {name}");
                let full = problem(Code::PoolFilling, format!("{used} % full")).remedy(remedy);
                out.push(full.critical_if(used >= CRITICAL_PERCENT));
            }
        }
    }
    out.extend(late(picture.reply));
    out
}

/// Returns the volumes whose schedule has missed two snapshots.
fn late(reply: &StatusReply) -> impl Iterator<Item = Problem> {
    let state = &reply.state;
    state.cib.volumes.iter().filter_map(|volume| {
        let (name, (every, _)) = (&volume.name, volume.options.schedule()?);
        let taken = state.storage.snapshots_of(name).into_iter();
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
