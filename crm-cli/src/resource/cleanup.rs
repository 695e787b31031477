//! `crm resource cleanup` and `failcount`: show and forget failures.

use super::lookup::{known, primitives};
use crate::args::{AttributeVerb, WaitArgs};
use crate::fail::{Fail, version_of};
use crate::named::known_node;
use crate::shell::Shell;
use crate::status::wait::idle;
use crm_core::cib::Cib;
use crm_proto::local::Request;

/// `crm resource cleanup [RESOURCE..] [NODE]`.
pub(super) fn run(shell: &mut Shell<'_>, words: &[String], wait: WaitArgs) -> Result<(), Fail> {
    let (_, cib) = shell.daemon.cib()?;
    let (ids, node) = split(&cib, words)?;
    let mut targets: Vec<Option<String>> = Vec::new();
    for id in ids {
        known(&cib, id)?;
        let implied = cib.implicit_primitives().into_iter().filter(|(by, _)| by == id);
        for primitive in primitives(&cib, id).into_iter().chain(implied.map(|(_, p)| p.id)) {
            let target = Some(primitive);
            if !targets.contains(&target) {
                targets.push(target);
            }
        }
    }
    if ids.is_empty() {
        targets.push(None);
    }
    let version = forget(shell, targets, node)?;
    if wait.wait {
        idle(shell, version, wait)?;
    }
    Ok(())
}

/// Splits the words into resources and a node. As in crmsh, the second of two words is a node; the
/// last of several is one if no resource has this name.
fn split<'a>(cib: &Cib, words: &'a [String]) -> Result<(&'a [String], Option<&'a str>), Fail> {
    let Some((last, ids)) = words.split_last().filter(|(_, ids)| !ids.is_empty()) else {
        return Ok((words, None));
    };
    if cib.node(last).is_none() && known(cib, last).is_ok() {
        return Ok((words, None));
    }
    known_node(cib, last)?;
    Ok((ids, Some(last)))
}

/// Deletes the failures of primitives (`None` = of all that have failed), on all nodes or one.
/// Returns the version of the CIB.
fn forget(
    shell: &mut Shell<'_>,
    targets: Vec<Option<String>>,
    node: Option<&str>,
) -> Result<u64, Fail> {
    let at = node.unwrap_or("all nodes");
    let mut version = 0;
    for target in targets {
        let said = match &target {
            Some(id) => format!("Cleaned up {id} on {at}"),
            None => format!("Cleaned up all failed resources on {at}"),
        };
        let request = Request::Cleanup { resource: target, node: node.map(str::to_owned) };
        version = version_of(shell.daemon.change(&request)?)?;
        shell.ui.say(&said);
    }
    Ok(version)
}

/// `crm resource failcount RESOURCE set|show|delete NODE [VALUE]`.
pub(super) fn failcount(
    shell: &mut Shell<'_>,
    id: &str,
    node: &str,
    verb: AttributeVerb,
    value: Option<&str>,
) -> Result<(), Fail> {
    let (_, cib) = shell.daemon.cib()?;
    known(&cib, id)?;
    known_node(&cib, node)?;
    let delete = format!("crm resource failcount {id} delete {node}");
    match (verb, value) {
        (AttributeVerb::Show, None) => show(shell, &primitives(&cib, id), node),
        (AttributeVerb::Delete, None) | (AttributeVerb::Set, Some("0")) => {
            let targets = primitives(&cib, id).into_iter().map(Some).collect();
            forget(shell, targets, Some(node)).map(drop)
        }
        (AttributeVerb::Set, None) => {
            Err(Fail::with_remedy("the new fail count is missing", delete))
        }
        (AttributeVerb::Set, Some(_)) => Err(Fail::with_remedy(
            "a fail count counts the failures that a node has reported: it can only be deleted",
            format!("{delete}; to keep `{id}` off {node}: crm resource ban {id} {node}"),
        )),
        (AttributeVerb::Show | AttributeVerb::Delete, Some(value)) => {
            let usage = format!("crm resource failcount {id} show|delete {node}");
            Err(Fail::with_remedy(format!("`{value}` is one word too many"), usage))
        }
    }
}

/// Prints the fail count of each primitive in the format of `crm_failcount`.
fn show(shell: &mut Shell<'_>, primitives: &[String], node: &str) -> Result<(), Fail> {
    let status = shell.daemon.status()?;
    let seen = status.state.status.nodes.get(node);
    let mut text = String::new();
    for id in primitives {
        let history = seen.and_then(|node| node.resources.get(id));
        let count = match history {
            Some(history) if history.start_failed => "INFINITY".to_owned(),
            Some(history) => history.fail_count.to_string(),
            None => "0".to_owned(),
        };
        text.push_str(&format!("scope=status  name=fail-count-{id} value={count}\n"));
    }
    shell.ui.data(&text);
    Ok(())
}
