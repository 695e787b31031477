//! The steps of an adoption in our own cluster.

use super::old::STEP_LIMIT;
use crate::fail::{Fail, version_of};
use crate::shell::Shell;
use crm_core::cib::Cib;
use crm_core::status::Status;
use crm_policy::adopt::{Running, running};
use crm_policy::simulate::Policy;
use crm_proto::local::Request;

/// The time limit of a step.
pub(super) const STEP_MS: u64 = STEP_LIMIT.as_secs() * 1000;

/// Changes the configuration.
pub(super) fn change(
    shell: &mut Shell<'_>,
    what: &str,
    change: impl Fn(&mut Cib),
) -> Result<(), Fail> {
    let (base, mut cib) = shell.daemon.cib()?;
    change(&mut cib);
    match shell.daemon.change(&Request::Commit {
        base,
        cib: Box::new(cib),
        message: format!("adoption: {what}"),
    })? {
        // An agent has set an attribute meanwhile.
        crm_core::store::Outcome::Outdated { .. } => self::change(shell, what, change),
        outcome => version_of(outcome).map(drop),
    }
}

/// Waits until the cluster has nothing to do, and returns what runs.
pub(super) fn settled(shell: &mut Shell<'_>) -> Result<Running, Fail> {
    let (version, _) = shell.daemon.cib()?;
    if !shell.daemon.wait_idle(version, STEP_MS)? {
        return Err(Fail::refused("the cluster is still busy: see `crm status`"));
    }
    Ok(running(&crate::scene::of_reply(&*shell.daemon.status()?), Policy::Crm))
}

/// Deletes what is known of resources. Those that are configured are probed again.
pub(super) fn forget<'a>(
    shell: &mut Shell<'_>,
    ids: impl IntoIterator<Item = &'a String>,
) -> Result<(), Fail> {
    ids.into_iter().try_for_each(|id| {
        version_of(
            shell.daemon.change(&Request::Cleanup { resource: Some(id.clone()), node: None })?,
        )
        .map(drop)
    })
}

/// Returns the transient attributes that the other cluster needs: node, name and value. Without
/// their promotion scores and `pingd`, it would stop services.
pub(super) fn attributes<'a>(cib: &Cib, status: &'a Status) -> Vec<[&'a String; 3]> {
    let own = |name: &str| {
        let scored = name.strip_prefix("master-").and_then(|id| cib.primitive(id));
        crm_core::xml::is_internal(name)
            || scored.is_some_and(crm_policy::adopt::is_volume)
            || ["fail-count-", "last-failure-", "shutdown", "terminate"]
                .iter()
                .any(|head| name.starts_with(head))
    };
    let all = status.nodes.iter().flat_map(|(node, status)| {
        status.attrs.iter().map(move |(name, value)| [node, name, value])
    });
    all.filter(|[_, name, _]| !own(name)).collect()
}

/// Lists what runs, for a message.
pub(super) fn words(running: &Running) -> String {
    let one = |(id, node, promoted): &(String, String, bool)| {
        format!("{id} on {node}{}", if *promoted { " (promoted)" } else { "" })
    };
    if running.is_empty() {
        "nothing".to_owned()
    } else {
        Vec::from_iter(running.iter().map(one)).join(", ")
    }
}
