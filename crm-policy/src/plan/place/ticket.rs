//! Tickets: a resource that depends on a ticket runs only while the cluster holds it.

use crate::plan::model::{Model, RscIx};
use crm_core::cib::{LossPolicy, Role, RscTicket, Score};
use crm_core::status::Ticket;

/// Applies the states of the tickets. A ticket without a known state is not granted.
pub(crate) fn apply(model: &mut Model<'_>) {
    let (cib, status) = (model.cib, model.status);
    for constraint in &cib.rsc_tickets {
        let unknown = Ticket { granted: false, standby: false };
        let ticket = status.tickets.get(&constraint.ticket).copied().unwrap_or(unknown);
        let Some(r) = model.constrained(&constraint.rsc) else { continue };
        if constraint.role == Some(Role::Promoted) && (!ticket.granted || ticket.standby) {
            model.rscs[r].no_promotion = true;
        }
        for leaf in model.leaves(r) {
            leaf_ticket(model, leaf, constraint, ticket);
        }
    }
}

fn leaf_ticket(model: &mut Model<'_>, r: RscIx, c: &RscTicket, ticket: Ticket) {
    let promoted_only = c.role == Some(Role::Promoted);
    let active = !model.rscs[r].active.is_empty();
    if !ticket.granted && active {
        match c.loss {
            LossPolicy::Stop => forbid(model, r, c),
            LossPolicy::Demote if promoted_only => {}
            LossPolicy::Demote => forbid(model, r, c),
            LossPolicy::Fence => fence(model, r, c),
            LossPolicy::Freeze if in_role(model, r, c) => {
                model.rscs[r].frozen = true;
                model.rscs[r].now.held = true;
            }
            LossPolicy::Freeze => {}
        }
    } else if (!ticket.granted || ticket.standby) && (!promoted_only || c.loss == LossPolicy::Stop)
    {
        forbid(model, r, c);
    }
}

/// Returns whether it is now in the role that needs the ticket.
fn in_role(model: &Model<'_>, r: RscIx, c: &RscTicket) -> bool {
    let active = &model.rscs[r].active;
    match c.role {
        None | Some(Role::Started | Role::Stopped) => true,
        Some(role) => active.iter().any(|a| a.role == role),
    }
}

fn forbid(model: &mut Model<'_>, r: RscIx, c: &RscTicket) {
    model.rscs[r].scores.fill(Score::NEG_INF);
    let text = format!("needs ticket {}, which is not here ({})", c.ticket, c.id);
    model.because(r, None, "ticket", text).scored(Score::NEG_INF).by(&c.ticket);
}

fn fence(model: &mut Model<'_>, r: RscIx, c: &RscTicket) {
    if !in_role(model, r, c) {
        return;
    }
    forbid(model, r, c);
    if !model.props.fencing {
        return;
    }
    // A ticket that this site never had was not lost. Its constraint is new, and a stop is enough.
    let spared = !model.status.tickets.contains_key(&c.ticket) || !model.managed(r);
    let id = model.rscs[r].id;
    let why = || format!("{id} runs there without ticket {} (loss-policy=fence)", c.ticket);
    for seen in model.rscs[r].active.clone() {
        let (predicts, node) = (model.predicts(), &mut model.nodes[seen.node]);
        if predicts {
            node.fence.get_or_insert_with(|| "deadman ticket was lost".to_owned());
        } else if spared {
            continue;
        } else if let Some(container) = node.kind.container() {
            model.recover_container(container, &why());
        } else if node.online {
            model.fences.entry(node.name).or_insert_with(why);
        }
    }
}
