//! Warns before one more near replica can take the majority from a volume in use.

use crate::fail::Fail;
use crate::question::warn;
use crate::shell::Shell;
use crm_operations::safety::last_copy::depends_on_new_replica;
use crm_operations::status::replicas::{Condition, condition};

/// Warns if a volume in use would stop unless the replica that is to be near on `node` connects.
pub(super) fn warn_of_majority(
    shell: &mut Shell<'_>,
    (name, node): (&str, &str),
    remedy: &str,
    force: bool,
) -> Result<(), Fail> {
    if shell.options.shadow.is_some() {
        return Ok(());
    }
    let status = shell.daemon.status()?;
    // The command itself refuses a volume that does not exist.
    let Some(volume) = status.state.cib.volume(name) else { return Ok(()) };
    let is_known = volume.near().any(|replica| replica.node == node)
        || matches!(condition(&status, name, node), Condition::Follows | Condition::CatchesUp);
    if is_known || !depends_on_new_replica(&status, volume) {
        return Ok(());
    }
    let is_user = volume.options.has_leases() && status.state.needs_device(name, node);
    // A far node has no device, so one that uses the volume cannot wait as a far one.
    let remedy = if is_user { "check that port first" } else { remedy };
    let warning = format!(
        "{name} is in use and lacks a replica, so it stops if {node} cannot connect to port {}\n  to be safe, {remedy}",
        volume.port
    );
    warn(shell, &warning, force || shell.force).map(drop)
}
