//! `crm node standby`: puts nodes into standby, and ends when nothing runs on them.

use super::unmanaged;
use crate::named;
use crate::record::{Asker, At, Next, Opening};
use crate::safety::last_copy;
use crm_core::cib::Role;
use crm_core::operation::{End, Step, Task};
use crm_core::refusal::{Code, Refusal};
use crm_core::report::StatusReply;
use crm_core::store::{Command, Edit};

fn standby(asker: Asker<'_>, nodes: &[String], value: &str) -> Command {
    let edit = |node: &String| Edit::NodeAttr {
        node: node.clone(),
        name: "standby".to_owned(),
        value: Some(value.to_owned()),
    };
    asker.edit(nodes.iter().map(edit).collect())
}

pub(super) fn open(
    status: &StatusReply,
    asker: Asker<'_>,
    nodes: Vec<String>,
    force: bool,
) -> Result<Opening, Refusal> {
    nodes.iter().try_for_each(|node| named::node(&status.state.cib, node))?;
    if !force
        && let Err(needed) =
            last_copy::check(status, &Vec::from_iter(nodes.iter().map(String::as_str)))
    {
        return Err(Refusal::new(Code::WouldStop, needed.why())
            .about(&needed.node)
            .remedy(needed.remedy()));
    }
    if !force {
        nodes.iter().try_for_each(|node| unmanaged::may_drain(status, node))?;
    }
    let served = nodes.iter().filter(|node| !status.state.in_standby(node)).cloned().collect();
    let changes = vec![standby(asker, &nodes, "on")];
    Ok(Opening { task: Task::Drain { nodes, served }, step: Step::Move, changes })
}

pub(super) fn next(at: At<'_>, nodes: &[String], served: &[String]) -> Next {
    let state = at.state();
    if let Some(trouble) = at.cancelled() {
        let back: Vec<String> =
            served.iter().filter(|node| state.in_standby(node)).cloned().collect();
        let command = format!("crm node online {}", back.join(" "));
        let online = standby(Asker { command: &command, ..at.asker() }, &back, "off");
        return Next::Go(at.end(End::Undone).because(trouble).with([online]));
    }
    let drained: Vec<&String> = nodes.iter().filter(|node| state.in_standby(node)).collect();
    if drained.is_empty() {
        let why = format!("the standby of {} was ended", nodes.join(" and "));
        return Next::Go(at.end(End::Undone).because(Refusal::new(Code::Cancelled, why)));
    }
    let left = drained.iter().find_map(|node| {
        let mut all = state.status.nodes.get(*node)?.resources.iter();
        let (id, _) =
            all.find(|(_, history)| history.role.is_some_and(|role| role != Role::Stopped))?;
        Some((node, id))
    });
    Next::Go(match left {
        None => at.end(End::Finished).saying(format!("nothing runs on {}", nodes.join(" and "))),
        Some((node, id)) if at.seen.idle => {
            let why = format!("{node} is standby, but it still runs {id}");
            at.end(End::Failed)
                .because(Refusal::new(Code::Failed, why).about(id).remedy(format!("crm why {id}")))
        }
        Some(_) => return Next::Wait,
    })
}
