//! `crm resource trace` and `untrace`: set the parameter `trace_ra` on operations. The shell
//! functions of resource-agents then write what the agent does to a file.

use super::lookup::known;
use super::values::change;
use crate::args::TraceArgs;
use crate::fail::Fail;
use crate::shell::Shell;
use crm_core::check::nearest;
use crm_core::cib::{Cib, NvSet, Op, Primitive, Resource};

const PARAMETER: &str = "trace_ra";
/// Directory of the traces, unless the parameter `trace_dir` names another one.
const DIRECTORY: &str = "/var/lib/heartbeat/trace_ra";
/// Actions that every agent has, and those of promotable ones.
const ACTIONS: [&str; 3] = ["start", "stop", "monitor"];
const PROMOTION: [&str; 2] = ["promote", "demote"];
/// Agents that crm replaces by its own, which write no traces.
const BUILT_IN: &[&str] = &[
    "ocf:heartbeat:Dummy",
    "ocf:heartbeat:Filesystem",
    "ocf:heartbeat:IPaddr2",
    "ocf:heartbeat:exportfs",
    "ocf:heartbeat:nfsserver",
    "ocf:linbit:drbd",
    "ocf:pacemaker:Dummy",
    "ocf:pacemaker:Stateful",
];

/// `crm resource trace`.
pub(super) fn begin(shell: &mut Shell<'_>, args: &TraceArgs) -> Result<(), Fail> {
    let id = args.resource.as_str();
    let (_, cib) = shell.daemon.cib()?;
    let agent = &traceable(&cib, id)?.agent;
    let actions = actions(&cib, id, args.op.as_deref())?;
    change(shell, &command("trace", args), |cib| {
        let Some(primitive) = cib.primitive_mut(id) else { return known(cib, id) };
        for action in &actions {
            trace(primitive, action);
        }
        Ok(())
    })?;
    let files = format!("{DIRECTORY}/{}/{id}.ACTION.TIME", agent.kind);
    shell.ui.say(&format!("traces: {files}, on the node that runs the action"));
    if actions.contains(&"monitor") {
        shell.ui.say(&format!(
            "a monitor that runs already is traced after the next start: crm resource restart {id}"
        ));
    }
    if BUILT_IN.contains(&agent.to_string().as_str()) {
        shell.ui.say(&format!(
            "warning: crm has its own agent for {agent}, which writes no traces; CRM_NATIVE=0 in the environment of crmd prefers the script"
        ));
    }
    Ok(())
}

/// `crm resource untrace`.
pub(super) fn end(shell: &mut Shell<'_>, args: &TraceArgs) -> Result<(), Fail> {
    let id = args.resource.as_str();
    let (_, cib) = shell.daemon.cib()?;
    traceable(&cib, id)?;
    let actions = actions(&cib, id, args.op.as_deref())?;
    change(shell, &command("untrace", args), |cib| {
        let Some(primitive) = cib.primitive_mut(id) else { return known(cib, id) };
        primitive.ops.retain_mut(|op| {
            let traced = actions.contains(&op.name.as_str()) && op.attrs.unset(PARAMETER);
            // `trace` adds operations that have no other attributes.
            let bare =
                op.interval_ms() == 0 && op.attrs.pairs.iter().all(|nv| nv.name == "interval");
            !(traced && bare)
        });
        Ok(())
    })
    .map(drop)
}

fn command(verb: &str, args: &TraceArgs) -> String {
    let op = args.op.as_ref().map_or_else(String::new, |op| format!(" {op}"));
    format!("{verb} {}{op}", args.resource)
}

/// Returns the primitive, if its agent can write traces.
fn traceable<'a>(cib: &'a Cib, id: &str) -> Result<&'a Primitive, Fail> {
    known(cib, id)?;
    let primitive = cib.primitive(id).ok_or_else(|| {
        let inside = super::lookup::primitives(cib, id).join(", ");
        Fail::with_remedy(
            format!("`{id}` has no agent of its own"),
            format!("name one of: {inside}"),
        )
    })?;
    let agent = &primitive.agent;
    if agent.class != "ocf" || agent.provider.as_deref() == Some("crm") {
        return Err(Fail::with_remedy(
            format!("{agent} writes no traces: only the shell scripts of resource-agents can"),
            "`crm status` and the log of crmd have the messages of a failed action",
        ));
    }
    Ok(primitive)
}

/// Returns the named action, or all actions that the cluster runs for the primitive.
fn actions<'a>(cib: &Cib, id: &str, only: Option<&'a str>) -> Result<Vec<&'a str>, Fail> {
    let promotable = matches!(cib.top_of(id), Some(Resource::Clone(c)) if c.promotable());
    let monitored = cib.primitive(id).is_some_and(|p| p.ops.iter().any(|op| op.name == "monitor"));
    let promotion = PROMOTION.into_iter().filter(|_| promotable);
    let known: Vec<&'static str> = ACTIONS.into_iter().chain(promotion).collect();
    match only {
        None => Ok(known.into_iter().filter(|name| monitored || *name != "monitor").collect()),
        Some("monitor") if !monitored => Err(Fail::with_remedy(
            format!("`{id}` has no monitor"),
            format!("crm configure monitor {id} 10s"),
        )),
        Some(name) if known.contains(&name) => Ok(vec![name]),
        Some(name) => {
            let remedy = match nearest(name, known.iter().copied()) {
                Some(near) => format!("did you mean `{near}`?"),
                None => format!("the actions are: {}", known.join(", ")),
            };
            Err(Fail::with_remedy(format!("`{id}` has no action `{name}`"), remedy))
        }
    }
}

/// Sets the parameter on all operations of an action. Adds the operation if none is configured.
fn trace(primitive: &mut Primitive, action: &str) {
    if !primitive.ops.iter().any(|op| op.name == action) {
        let mut attrs = NvSet::default();
        attrs.set("interval", "0");
        primitive.ops.push(Op { name: action.to_owned(), attrs, ..Op::default() });
    }
    for op in primitive.ops.iter_mut().filter(|op| op.name == action) {
        op.attrs.set(PARAMETER, "1");
    }
}
