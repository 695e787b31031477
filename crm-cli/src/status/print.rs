//! Prints the status once, or again after every change.

use super::patience::ask;
use super::picture::Picture;
use super::text::{Grouping, render};
use super::{attributes, check, json};
use crate::args::{Format, StatusArgs, StatusWord};
use crate::fail::Fail;
use crate::shell::Shell;
use crate::ui::Ui;
use crm_proto::local::{Reply, Request, StatusReply};

/// `crm status`.
pub(crate) fn run(shell: &mut Shell<'_>, args: &StatusArgs) -> Result<(), Fail> {
    args.supported()?;
    if args.check {
        check::run(shell);
        return Ok(());
    }
    let reply = ask(shell)?;
    let by_node = args.by_node || args.words.contains(&StatusWord::Bynode);
    let grouping = if by_node { Grouping::ByNode } else { Grouping::ByResource };
    show(shell, &reply, grouping, args.output)?;
    if args.attributes && args.output == Format::Text {
        shell.ui.data(&attributes::section(&reply));
    }
    Ok(())
}

/// `status` inside a session.
pub(crate) fn print(shell: &mut Shell<'_>) -> Result<(), Fail> {
    let reply = ask(shell)?;
    show(shell, &reply, Grouping::ByResource, Format::Text)
}

fn show(
    shell: &mut Shell<'_>,
    reply: &StatusReply,
    grouping: Grouping,
    output: Format,
) -> Result<(), Fail> {
    let picture = Picture::new(reply);
    match output {
        Format::Json => shell.json(&json::render(&picture)),
        Format::Text => {
            let text = render(&picture, grouping, &shell.zone);
            shell.ui.data(&text);
            Ok(())
        }
    }
}

/// Prints the status after every change. A terminal is redrawn; other output gets one status after
/// the other (JSON: one document a line).
pub(crate) fn monitor(shell: &mut Shell<'_>, output: Format) -> Result<(), Fail> {
    let (terminal, zone) = (shell.ui.out_is_terminal(), shell.zone.clone());
    follow(shell, |ui, reply| {
        let picture = Picture::new(reply);
        match output {
            Format::Json => ui.data(&json::render(&picture).to_string()),
            Format::Text if terminal => ui.screen(&render(&picture, Grouping::ByResource, &zone)),
            Format::Text => {
                ui.data(&format!("{}\n", render(&picture, Grouping::ByResource, &zone)));
            }
        }
    })
}

/// Has `print` show the status, now and after every change.
pub(crate) fn follow(
    shell: &mut Shell<'_>,
    mut print: impl FnMut(&mut Ui, &StatusReply),
) -> Result<(), Fail> {
    let ui = &mut *shell.ui;
    let mut refused = None;
    shell.daemon.stream(&Request::Watch, None, &mut |reply| {
        match reply {
            Reply::Status(reply) => print(ui, &reply),
            Reply::Refused { why, remedy } => refused = Some(Fail::Refused { why, remedy }),
            Reply::Denied(refusal) => refused = Some(refusal.into()),
            _ => {}
        }
        refused.is_none() && !ui.closed()
    })?;
    refused.map_or_else(
        || {
            if shell.ui.closed() {
                return Ok(());
            }
            Err(Fail::Broken(anyhow::anyhow!("crmd ended the stream (was it stopped?)")))
        },
        Err,
    )
}
