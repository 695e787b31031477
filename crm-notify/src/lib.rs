//! Delivers one message of an alert: as mail, to a webhook, or to ntfy (ADR-0043).
//!
//! `crmd` starts a process for each attempt, so that no server can block or crash it. The process
//! reads the order from standard input, and says on standard error why it has failed.

mod http;
mod mail;

use anyhow::Context;
use crm_core::alarm::{Destination, Medium, Message};
use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;

/// Carries out one order.
#[must_use]
pub fn main() -> ExitCode {
    let Err(error) = deliver() else { return ExitCode::SUCCESS };
    ExitCode::from(if writeln!(std::io::stderr(), "{}", explained(&format!("{error:#}"))).is_ok() {
        1
    } else {
        2
    })
}

/// Replaces what the libraries say about common mistakes.
fn explained(error: &str) -> String {
    [
        ("received corrupt message of type InvalidContentType", "this port does not speak TLS"),
        ("Resource temporarily unavailable (os error 11)", "the server does not answer in time"),
        ("internal client error: ", ""),
    ]
    .into_iter()
    .fold(error.to_owned(), |text, (theirs, ours)| text.replace(theirs, ours))
}

fn deliver() -> anyhow::Result<()> {
    let (medium, file, message): (Medium, PathBuf, Option<Message>) =
        serde_json::from_reader(std::io::stdin()).context("read the order")?;
    let bytes = std::fs::read(&file).with_context(|| format!("read {}", file.display()))?;
    // The parser's message might quote the secret.
    let to: Destination = serde_json::from_slice(&bytes)
        .ok()
        .with_context(|| format!("{} is damaged", file.display()))?;
    match (medium, message) {
        (Medium::Mail, Some(message)) => mail::send(&to, &message),
        (Medium::Webhook, Some(message)) => http::send(http::webhook(&to, &message)?),
        (Medium::Ntfy, Some(message)) => http::send(http::ntfy(&to, &message)?),
        (Medium::Heartbeat, _) => http::send(http::heartbeat(&to)?),
        (medium, _) => anyhow::bail!("there is nothing to deliver by {medium}"),
    }
}

/// Checks a destination before it is stored. Returns what everybody may know of it.
///
/// # Errors
/// Says what is wrong with it.
pub fn check(medium: Medium, to: &Destination) -> anyhow::Result<String> {
    if let Some(page) = &to.page {
        http::address(page).context("--page")?;
    }
    if medium == Medium::Mail {
        return mail::check(to);
    }
    let url = http::address(&to.url)?;
    http::heartbeat(to)?;
    anyhow::ensure!(
        medium != Medium::Ntfy || url.path() != "/",
        "the URL has no topic: write https://SERVER/TOPIC"
    );
    // The path of a webhook or a topic is as good as a password.
    let port = url.port().map(|port| format!(":{port}")).unwrap_or_default();
    Ok(format!("{}://{}{port}/..", url.scheme(), url.host_str().unwrap_or_default()))
}

/// Returns the address of the page that tells more about a message.
fn link(to: &Destination, message: &Message) -> Option<String> {
    let page = to.page.as_ref()?.trim_end_matches('/');
    Some(message.incident.map_or_else(|| format!("{page}/"), |n| format!("{page}/incidents/{n}")))
}
