//! `crm site ticket`: grants and revokes the tickets that `rsc_ticket` constraints need.

use crate::args::TicketVerb;
use crate::fail::{Fail, version_of};
use crate::shell::Shell;
use crm_core::status::Ticket;
use crm_proto::local::Request;

pub(crate) fn run(shell: &mut Shell<'_>, verb: TicketVerb, name: &str) -> Result<(), Fail> {
    let state = shell.daemon.status()?.state;
    let known = state.status.tickets.get(name).copied();
    if known.is_none() && !state.cib.rsc_tickets.iter().any(|c| c.ticket == name) {
        return Err(Fail::with_remedy(
            format!("no resource needs a ticket `{name}`"),
            "crm configure show type:rsc_ticket",
        ));
    }
    let old = known.unwrap_or(Ticket { granted: false, standby: false });
    let ticket = match verb {
        TicketVerb::Grant | TicketVerb::Revoke => {
            Ticket { granted: verb == TicketVerb::Grant, ..old }
        }
        TicketVerb::Standby | TicketVerb::Activate => {
            Ticket { standby: verb == TicketVerb::Standby, ..old }
        }
        TicketVerb::Show => old,
    };
    if verb != TicketVerb::Show {
        let version =
            version_of(shell.daemon.change(&Request::Ticket { name: name.to_owned(), ticket })?)?;
        crate::status::wait::wait_if_asked(shell, version)?;
    }
    let (granted, standby) = (
        if ticket.granted { "granted" } else { "revoked" },
        if ticket.standby { ", in standby" } else { "" },
    );
    shell.ui.data(&format!("ticket {name} is {granted}{standby}"));
    Ok(())
}
