//! Far replicas: `crm volume far`, `crm volume near`, and their lines in the status.

use super::change::synced;
use super::majority::warn_of_majority;
use super::words::bytes;
use crate::args::WaitArgs;
use crate::fail::Fail;
use crate::named;
use crate::shell::Shell;
use crm_core::cib::Volume;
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
