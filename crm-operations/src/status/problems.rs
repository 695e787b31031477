//! Finds resources that do not run as they should, and replicas that are not up to date.

use super::picture::{Picture, Prim, Tree};
use super::replicas;
use super::volume_troubles;
use crm_core::cib::Role;

/// Returns the resources that should run and do not, or that are promoted nowhere.
pub fn services(picture: &Picture<'_>) -> Vec<String> {
    let cib = &picture.reply.state.cib;
    if picture.flag("maintenance-mode", false) {
        return Vec::new();
    }
    let wanted = |prim: &&Prim<'_>| {
        let flags = prim.flags;
        let device = prim.primitive.agent.class == "stonith";
        flags.managed
            && !flags.disabled
            && !flags.maintenance
            && !prim.orphaned
            && (cib.fencing_enabled() || !device)
    };
    let mut out = Vec::new();
    for top in &picture.resources {
        let promotable = matches!(top, Tree::Clone(row) if row.clone.promotable());
        for prim in top.prims().filter(wanted) {
            let promoted = prim.active.iter().any(|(_, role)| *role == Role::Promoted);
            let kept = prim.target_role.is_some_and(|role| {
                role.eq_ignore_ascii_case("unpromoted") || role.eq_ignore_ascii_case("slave")
            });
            if prim.active.is_empty() {
                out.push(format!("resource {}: not running", prim.primitive.id));
            } else if promotable && !promoted && !kept {
                out.push(format!("resource {}: promoted nowhere", prim.primitive.id));
            }
        }
    }
    out
}

/// Returns the replicas that are not up to date.
pub fn replicas(picture: &Picture<'_>) -> Vec<String> {
    let mut out = Vec::new();
    for volume in &picture.reply.state.cib.volumes {
        let troubles = volume_troubles::all(picture.reply, volume);
        out.extend(
            troubles.iter().map(|t| format!("volume {}: {} ({})", volume.name, t.what, t.remedy)),
        );
        for replica in &volume.replicas {
            let node = &replica.node;
            let report = replicas::of(picture.reply, &volume.name, node);
            let problem = report.and_then(|report| report.problem);
            let good = replicas::up_to_date(picture.reply, &volume.name, node);
            match problem {
                Some(problem) => out.push(format!("volume {}: {node}: {problem}", volume.name)),
                None if good || picture.reply.state.is_behind(&volume.name, node) => {}
                None => out.push(format!("volume {}: {node} is not up to date", volume.name)),
            }
        }
    }
    out
}
