//! Puts the definition of a volume into a configuration, and finds out whether its nodes took it.

use crate::status::replicas::{living, of};
use crm_core::cib::{Cib, Volume, show_size};
use crm_core::refusal::{Code, Refusal};
use crm_core::report::StatusReply;
use crm_core::storage::Made;

/// How long the nodes may take to apply a change, in milliseconds.
pub(super) const FOLLOW_MS: u64 = 15_000;

/// Returns whether all live nodes of a volume have taken its definition.
///
/// # Errors
/// A node refuses it. The code is [`Code::DataLoss`] if that is because of what its disk holds.
pub fn acceptance(status: &StatusReply, volume: &Volume) -> Result<bool, Refusal> {
    let (name, mut all) = (&volume.name, true);
    for node in living(status, volume) {
        let own = volume.replicas.iter().find(|replica| replica.node == node);
        let disk = own.and_then(|replica| status.state.storage.disk(node, &replica.disk));
        if let Some(why) = disk.and_then(|disk| disk.trouble.as_ref()) {
            let refusal = Refusal::new(Code::Disk, format!("{node}: {why}"));
            return Err(refusal.about(name).about(node).remedy("crm pool status"));
        }
        // Until the pool has made the disk, a report is about the one before.
        let made = disk.is_none_or(|disk| matches!(disk.made, Made::For(_)));
        let Some(report) = of(status, name, node).filter(|_| made) else {
            all = false;
            continue;
        };
        all &= report.size_bytes.is_none_or(|size| size >= volume.size_bytes);
        if !report.refused {
            continue;
        }
        let again = format!("crm volume replace {name} {node}");
        let is_source = Vec::from_iter(status.state.up_to_date(name)) == [node];
        let (code, remedy) = if report.is_about_content() && is_source {
            let kept = "is to hold the data on that disk, and the other replicas a copy of it";
            let size = show_size(volume.size_bytes);
            let remedy = format!(
                "check that the data ends within {size}, because the rest may be overwritten; for another size, `crm configure delete {name}` and define it again. Then, if {name} {kept}: {again} --force && crm resource cleanup"
            );
            (Code::DataLoss, remedy)
        } else if report.is_about_content() {
            (Code::DataLoss, format!("if the data on that disk may be lost: {again} --force"))
        } else if report.code.as_deref() == Some("busy") {
            (
                Code::InUse,
                format!("crm node standby {node} --wait && {again} && crm node online {node}"),
            )
        } else {
            (Code::Disk, format!("when that is mended: {again}"))
        };
        let why = format!("{node}: {}", report.problem.unwrap_or_default());
        return Err(Refusal::new(code, why).about(name).about(node).remedy(remedy));
    }
    Ok(all)
}

pub(super) fn with_volume(cib: &Cib, new: Volume) -> Cib {
    let mut cib = cib.clone();
    if let Some(old) = cib.volumes.iter_mut().find(|old| old.name == new.name) {
        *old = new;
    }
    cib
}
