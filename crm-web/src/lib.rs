//! `crm web`: the web page, the HTTP API, the metrics and the health URLs (ADR-0044).
//!
//! It is a process of its own, without privileges, so that nothing here can move a service. By
//! itself it may only read. For more it passes the caller's token on, which `crmd` checks.

mod actions;
mod api;
mod app;
mod crmd;
mod feed;
mod guard;
mod health;
mod metrics;
mod page;
mod problem;
mod serve;
mod start;
mod tls;
mod traffic;

use std::process::ExitCode;

pub use start::prepare;

/// Serves until the process is ended.
#[must_use]
pub fn main() -> ExitCode {
    let filter = tracing_subscriber::EnvFilter::try_from_env("CRM_LOG");
    let filter = filter.unwrap_or_else(|_| tracing_subscriber::EnvFilter::new("info"));
    tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(std::io::stderr)
        .with_ansi(false)
        .init();
    let Err(error) = start::run();
    tracing::error!(error = format!("{error:#}"), "crm web ends");
    ExitCode::from(2)
}
