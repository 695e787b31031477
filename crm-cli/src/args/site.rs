//! Arguments of `crm site`.

use clap::{Subcommand, ValueEnum};

/// The commands for a cluster that is one of several sites.
#[derive(Debug, Subcommand)]
pub(crate) enum SiteCmd {
    /// Grant, revoke or show a ticket. Nothing checks that only one site has it.
    Ticket {
        /// What to do.
        #[arg(value_enum)]
        verb: TicketVerb,
        /// The name of the ticket.
        ticket: String,
    },
}

/// What can be done with a ticket.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum TicketVerb {
    /// Let its resources run here.
    Grant,
    /// Take it away. The loss policy decides what happens.
    Revoke,
    /// Stop its resources in order, and keep it.
    Standby,
    /// End the standby.
    Activate,
    /// Show its state.
    Show,
}
