//! Far replicas: `crm volume far`, `crm volume near`, and their lines in the status.

use super::change::synced;
use super::words::bytes;
use crate::args::WaitArgs;
use crate::fail::Fail;
use crate::inspect::safe;
use crate::named;
use crate::shell::Shell;
use crm_core::cib::Volume;
use crm_operations::safety::last_copy::depends_on_new_replica;
use crm_operations::status::replicas::{Condition, condition};
use crm_proto::block::{Lag, VolumeStatus};
use crm_proto::local::StatusReply;

/// Makes a replica far or near.
pub(super) fn set(
    shell: &mut Shell<'_>,
    name: &str,
    node: &str,
    far: bool,
    wait: WaitArgs,
) -> Result<(), Fail> {
    if !far {
        let (_, cib) = shell.daemon.cib()?;
        crm_operations::named::replica(named::volume(&cib, name)?, node)?;
        warn_of_majority(shell, (name, node), &format!("wait until {node} follows"), false)?;
    }
    let word = if far { "far" } else { "near" };
    shell.daemon.amend(format!("crm volume {word} {name} {node}"), |cib| {
        crm_operations::named::replica(named::volume(cib, name)?, node)?;
        for volume in cib.volumes.iter_mut().filter(|volume| volume.name == name) {
            volume.far.retain(|other| other != node);
            volume.far.extend(far.then(|| node.to_owned()));
        }
        Ok(())
    })?;
    let (_, cib) = shell.daemon.cib()?;
    let mut done = format!("the replica of {name} on {node} is {word}");
    if far && named::volume(&cib, name)?.near().count() == 1 {
        done.push_str("\nWARNING: one near replica is left, so its services cannot fail over");
    }
    synced(shell, (name, Some(node)), wait, &done)
}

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
    safe::warn(shell, &warning, force || shell.force).map(drop)
}

/// Returns a line for each far replica. Only the primary knows the lag.
pub(super) fn lines(status: &StatusReply, volume: &Volume, here: Option<&VolumeStatus>) -> String {
    let line = |node: &String| {
        let peer = here.and_then(|here| here.peers.iter().find(|peer| peer.node == *node));
        let state = match (condition(status, &volume.name, node), peer.and_then(|peer| peer.lag)) {
            (Condition::Follows, Some(Lag { bytes: lag, ms })) => {
                format!("it follows with a lag of {} and {ms} ms", bytes(lag))
            }
            (Condition::Follows, None) => "it follows".to_owned(),
            (Condition::CatchesUp, _) => "it catches up, and cannot be used until then".to_owned(),
            _ => "it gets no data".to_owned(),
        };
        format!("  {node} is far: {state}\n")
    };
    volume.far.iter().map(line).collect()
}
