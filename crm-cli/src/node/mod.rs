//! `crm node`: standby, online and maintenance. They edit the replicated configuration, so they
//! also work for nodes that do not respond.

pub(crate) mod attributes;
pub(crate) mod maintenance;

use crate::args::{FenceArgs, NodeArgs, NodeCmd, StandbyArgs, WaitArgs};
use crate::cluster::admin;
use crate::fail::{Fail, version_of};
use crate::files::source::confirmed;
use crate::inspect::safe;
use crate::named::{known_node, no_witness};
use crate::shell::Shell;
use crate::status::picture::{Picture, Tree, role_word};
use crate::status::replica_reports;
use crate::status::wait::{idle, settled};
use crate::volume::last_copy;
use attributes::Kind;
use crm_core::operation::Operation;
use crm_core::store::Edit;
use crm_operations::safety::last_copy::{
    check as check_copies, served_in_standby, stuck_in_standby,
};
use crm_operations::safety::{Way, stopped_since};
use crm_proto::local::{Reply, Request, StatusReply};
use std::time::{Duration, Instant};

/// How long this node may take to see a change that the log has, in milliseconds.
const FOLLOW_MS: u64 = 10_000;
/// The cluster is idle for a moment while it waits for a new promotion score. A service may arrive
/// this much later.
const LATE: Duration = Duration::from_secs(5);

/// Carries out one command.
pub(crate) fn run(shell: &mut Shell<'_>, command: NodeCmd) -> Result<(), Fail> {
    match command {
        NodeCmd::Standby(args) => standby(shell, args),
        NodeCmd::Evacuate { node, timeout } => {
            crate::storage::placing::evacuate(shell, &node, timeout)
        }
        NodeCmd::Online(args) => online(shell, &args),
        NodeCmd::Maintenance(args) => {
            let nodes = named(shell, &args)?;
            let version = set(shell, &nodes, "maintenance", "on", "maintenance")?;
            settled(shell, version, args.wait, &each(&nodes, "is in maintenance"))
        }
        NodeCmd::Ready(args) => {
            let nodes = named(shell, &args)?;
            let version = set(shell, &nodes, "maintenance", "off", "ready")?;
            settled(shell, version, args.wait, &each(&nodes, "is managed again"))
        }
        NodeCmd::Fence(args) => crate::fence::node(shell, args),
        NodeCmd::Clearstate { node } => clear_state(shell, node),
        NodeCmd::Show { node } => show(shell, node.as_deref()),
        NodeCmd::Attribute(args) => attributes::run(shell, Kind::Permanent, args),
        NodeCmd::Utilization(args) => attributes::run(shell, Kind::Capacity, args),
        NodeCmd::StatusAttr(args) => attributes::run(shell, Kind::Transient, args),
        NodeCmd::Delete { node, force } => admin::remove(shell, node, force),
    }
}

/// Does what `crm node fence --confirm` does, after a question as in crmsh.
fn clear_state(shell: &mut Shell<'_>, node: String) -> Result<(), Fail> {
    let question = format!("have you seen that {node} is off? If it runs, data is destroyed.");
    if !shell.force
        && !confirmed(&question, "`crm --force`, or use `crm node fence NODE --confirm`")?
    {
        shell.ui.say("nothing was changed");
        return Ok(());
    }
    crate::fence::node(shell, FenceArgs { node, action: None, confirm: true, timeout: 120_000 })
}

/// Puts nodes into standby, unless that takes away the last copy of a volume in use.
fn standby(shell: &mut Shell<'_>, args: StandbyArgs) -> Result<(), Fail> {
    let StandbyArgs { force, mut args } = args;
    let lifetime = args.nodes.pop_if(|word| matches!(word.as_str(), "forever" | "reboot"));
    let nodes = named(shell, &args)?;
    if !force && !shell.force {
        last_copy::await_starts(shell, args.wait)?;
        for node in &nodes {
            last_copy::check(shell, node, args.wait)?;
        }
    }
    let before = shell.daemon.status()?;
    let names: Vec<&str> = nodes.iter().map(String::as_str).collect();
    let agreed = safe::consent(shell, &before, &names, Way::Standby, force || shell.force)?;
    let warnings = [served_in_standby(&before, &names), stuck_in_standby(&before, &names)];
    for warning in warnings.into_iter().flatten() {
        shell.ui.say(&format!("warning: {warning}"));
    }
    let version = if lifetime.as_deref() == Some("reboot") {
        until_restart(shell, &nodes)?
    } else {
        let (operation, command) = (
            Operation::Drain { nodes: nodes.clone() },
            format!("crm node standby {}", nodes.join(" ")),
        );
        let force = force || shell.force;
        if let Err(refusal) = crate::job::begin(shell, operation.clone(), &command, force) {
            // A volume may have come into use since the check above.
            let status = shell.daemon.status()?;
            if force || !args.wait.wait || check_copies(&status, &names).is_ok() {
                return Err(refusal);
            }
            nodes.iter().try_for_each(|node| last_copy::check(shell, node, args.wait))?;
            crate::job::begin(shell, operation, &command, force)?;
        }
        shell.daemon.cib()?.0
    };
    for node in &nodes {
        drained(shell, node, version, args.wait)?;
    }
    if args.wait.wait { arrived(shell, &before, &agreed) } else { Ok(()) }
}

/// Fails if a service that ran before a drain runs nowhere now. The operator may have `agreed` to
/// that, or have drained all nodes.
fn arrived(shell: &mut Shell<'_>, before: &StatusReply, agreed: &[String]) -> Result<(), Fail> {
    let missing = |now: &StatusReply| {
        let mut stopped = stopped_since(before, now);
        stopped.retain(|id| !agreed.contains(id) && !now.nodes.values().all(|line| line.standby));
        stopped
    };
    let mut stopped = missing(&*shell.daemon.status()?);
    if !stopped.is_empty() {
        shell.daemon.stream(&Request::Watch, Some(Instant::now() + LATE), &mut |reply| {
            if let Reply::Status(now) = reply {
                stopped = missing(&now);
            }
            !stopped.is_empty()
        })?;
    }
    let Some(first) = stopped.first() else { return Ok(()) };
    Err(Fail::with_remedy(
        format!("the standby stays, but these services do not run now: {}", stopped.join(", ")),
        format!("see `crm why {first}`; `crm node online NODE` lets them return"),
    ))
}

/// Puts nodes into a standby that ends when their crmd starts again. Returns the CIB's version.
fn until_restart(shell: &mut Shell<'_>, nodes: &[String]) -> Result<u64, Fail> {
    let status = shell.daemon.status()?;
    let away = |node: &&String| !status.nodes.get(*node).is_some_and(|line| line.online);
    if let Some(node) = nodes.iter().find(away) {
        return Err(Fail::with_remedy(
            format!(
                "{node} is offline: a standby until its crmd starts again would have no effect"
            ),
            format!("crm node standby {node}, later crm node online {node}"),
        ));
    }
    let mut version = 0;
    for node in nodes {
        version = hold(shell, node, Some("on"))?;
    }
    // A permanent standby would outlast the restart.
    let permanent = |node: &&String| {
        let configured = status.state.cib.node(node);
        configured.and_then(|n| n.attributes.flag("standby")) == Some(true)
    };
    let permanent: Vec<String> = nodes.iter().filter(permanent).cloned().collect();
    if !permanent.is_empty() {
        version = set(shell, &permanent, "standby", "off", "standby reboot")?;
    }
    let seen = replica_reports::until(shell, FOLLOW_MS, |status| {
        nodes.iter().all(|node| status.state.in_standby(node)).then_some(())
    })?;
    match seen {
        Some(()) => shell.ui.say(&each(nodes, "runs services again when its crmd starts again")),
        None => shell.ui.say("this node does not see the change yet: see `crm cluster status`"),
    }
    Ok(version)
}

/// Ends every standby of these nodes.
fn online(shell: &mut Shell<'_>, args: &NodeArgs) -> Result<(), Fail> {
    let nodes = named(shell, args)?;
    let status = shell.daemon.status()?;
    // This comes first, so that a node that has the new version of the CIB has this, too.
    for node in nodes.iter().filter(|node| status.state.transient_standby(node).is_some()) {
        hold(shell, node, None)?;
    }
    let version = set(shell, &nodes, "standby", "off", "online")?;
    settled(shell, version, args.wait, &each(&nodes, "is online"))
}

/// Sets or removes the transient `standby` of a node. Returns the CIB's version.
fn hold(shell: &mut Shell<'_>, node: &str, value: Option<&str>) -> Result<u64, Fail> {
    version_of(shell.daemon.change(&Request::SetNodeAttr {
        node: node.to_owned(),
        name: "standby".to_owned(),
        value: value.map(str::to_owned),
    })?)
}

/// Sets an attribute of nodes, and returns the new version.
fn set(
    shell: &mut Shell<'_>,
    nodes: &[String],
    name: &str,
    value: &str,
    verb: &str,
) -> Result<u64, Fail> {
    let edit = |node: &String| Edit::NodeAttr {
        node: node.clone(),
        name: name.to_owned(),
        value: Some(value.to_owned()),
    };
    let edits = nodes.iter().map(edit).collect();
    shell.daemon.edit(edits, format!("crm node {verb} {}", nodes.join(" ")))
}

/// Returns the given nodes, or this one if none is given. Refuses a node that is not configured.
fn named(shell: &mut Shell<'_>, args: &NodeArgs) -> Result<Vec<String>, Fail> {
    let (_, cib) = shell.daemon.cib()?;
    if args.all && !args.nodes.is_empty() {
        return Err(Fail::refused("give either --all or the names of nodes"));
    }
    if args.all {
        return Ok(cib.nodes.iter().map(|node| node.name.clone()).collect());
    }
    let nodes = match args.nodes.as_slice() {
        [] => vec![shell.daemon.status()?.me],
        nodes => nodes.to_vec(),
    };
    for node in nodes.iter().filter(|node| cib.node(node).is_none()) {
        no_witness(&shell.daemon.status()?.state, node)?;
        known_node(&cib, node)?;
    }
    Ok(nodes)
}

/// Says the same of each node, a line each.
fn each(nodes: &[String], what: &str) -> String {
    nodes.iter().map(|node| format!("{node} {what}")).collect::<Vec<_>>().join("\n")
}

/// With `--wait`: waits until nothing runs on `node`.
fn drained(shell: &mut Shell<'_>, node: &str, version: u64, wait: WaitArgs) -> Result<(), Fail> {
    if !wait.wait {
        shell.ui.say(&format!("{node} is standby; the cluster moves what runs there"));
        return Ok(());
    }
    idle(shell, version, wait)?;
    let status = shell.daemon.status()?;
    let picture = Picture::new(&status);
    let left: Vec<String> = picture
        .resources
        .iter()
        .flat_map(Tree::prims)
        .filter_map(|p| p.role_on(node).map(|r| format!("{} ({})", p.primitive.id, role_word(r))))
        .collect();
    if left.is_empty() {
        shell.ui.say(&format!("{node} is standby; nothing runs on it"));
        return Ok(());
    }
    let mut why = format!("{node} is standby, but it still runs: {}", left.join(", "));
    for reason in &status.plan.reasons {
        if reason.node.as_deref().is_none_or(|n| n == node) {
            why.push_str(&format!("\n  {}: {}", reason.resource, reason.text));
        }
    }
    Err(Fail::with_remedy(why, "see `crm status` and `crm why RESOURCE`"))
}

fn show(shell: &mut Shell<'_>, only: Option<&str>) -> Result<(), Fail> {
    let (_, cib) = shell.daemon.cib()?;
    if let Some(name) = only {
        known_node(&cib, name)?;
    }
    let mut text = String::new();
    for node in cib.nodes.iter().filter(|n| only.is_none_or(|o| o == n.name)) {
        text.push_str(&format!("{}({}): member\n", node.name, node.id));
        for pair in &node.attributes.pairs {
            let value = pair.value.as_deref().unwrap_or_default();
            text.push_str(&format!("\t{}={value}\n", pair.name));
        }
    }
    shell.ui.data(&text);
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::test_bed::Bed;

    fn done(bed: &mut Bed, line: &str) {
        let (code, _, said) = bed.crm(&line.split(' ').collect::<Vec<_>>());
        assert_eq!(code, 0, "{line}: {said}");
    }

    fn refused(bed: &mut Bed, line: &str) -> String {
        let (code, _, said) = bed.crm(&line.split(' ').collect::<Vec<_>>());
        assert_eq!(code, 1, "{line}: {said}");
        said
    }

    #[test]
    fn a_standby_lasts_until_online_or_until_the_restart() {
        let mut bed = Bed::new();
        let held = |bed: &Bed| {
            let permanent = bed.state.cib.node("delta").unwrap().attributes.flag("standby");
            (permanent, bed.state.transient_standby("delta"))
        };
        done(&mut bed, "node standby delta forever");
        assert_eq!(held(&bed), (Some(true), None));
        done(&mut bed, "node standby delta reboot");
        assert_eq!(held(&bed), (Some(false), Some(true)));
        done(&mut bed, "node standby delta");
        assert_eq!(held(&bed), (Some(true), Some(true)));
        done(&mut bed, "node online delta");
        assert_eq!(held(&bed), (Some(false), None));
        bed.away = Some("delta".to_owned());
        assert!(refused(&mut bed, "node standby delta reboot").contains("delta is offline"));
        assert_eq!(held(&bed), (Some(false), None));
    }

    #[test]
    fn several_nodes_are_one_change_or_none() {
        let mut bed = Bed::new();
        let drained = |bed: &Bed| ["alpha", "delta"].map(|node| bed.state.in_standby(node));
        assert!(refused(&mut bed, "node standby alpha detla").contains("did you mean `delta`?"));
        assert_eq!(drained(&bed), [false, false]);
        let version = bed.state.version;
        done(&mut bed, "node standby alpha delta");
        assert_eq!((drained(&bed), bed.state.version), ([true, true], version + 1));
        refused(&mut bed, "node online alpha --all");
        done(&mut bed, "node online --all");
        assert_eq!(drained(&bed), [false, false]);
    }
}
