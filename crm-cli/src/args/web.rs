//! Arguments of `crm web` and `crm api-token`.

use super::options::{Format, duration_ms};
use clap::{Args, Subcommand};
use crm_core::access::Role;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

/// `crm web`.
#[derive(Debug, Subcommand)]
pub(crate) enum WebCmd {
    /// Serve the page, the API and the metrics on this node, now and after each boot.
    #[command(after_help = "Each call replaces all settings of the one before.\n\
        Example: crm web enable --listen 0.0.0.0 --metrics 0.0.0.0")]
    Enable(EnableArgs),
    /// Stop serving them on this node.
    Disable,
    /// Print a link that logs a browser in with your role. It works once, within a minute.
    Login,
}

/// `crm web enable`.
#[derive(Debug, Args)]
pub(crate) struct EnableArgs {
    /// The address of the page and the API. Beyond loopback, they use TLS.
    #[arg(long, value_name = "ADDRESS[:PORT]", default_value = "127.0.0.1:7640", value_parser = |text: &str| socket(text, 7640))]
    pub(crate) listen: SocketAddr,
    /// The address of the metrics and the health URLs. They need no login and use no TLS.
    #[arg(long, value_name = "ADDRESS[:PORT]", default_value = "127.0.0.1:7641", value_parser = |text: &str| socket(text, 7641))]
    pub(crate) metrics: SocketAddr,
    /// Your own certificate with its chain, as PEM. Default: a generated one.
    #[arg(long, value_name = "FILE", requires = "key")]
    pub(crate) certificate: Option<PathBuf>,
    /// Its key, as PEM.
    #[arg(long, value_name = "FILE", requires = "certificate")]
    pub(crate) key: Option<PathBuf>,
    /// Another host name by which browsers reach this node. It can be repeated.
    #[arg(long = "name", value_name = "HOST", value_parser = host)]
    pub(crate) names: Vec<String>,
    /// The user that serves.
    #[arg(long, default_value = "crm-web")]
    pub(crate) user: String,
}

/// `crm api-token`.
#[derive(Debug, Subcommand)]
pub(crate) enum TokenCmd {
    /// Create a token, and print it this once. It works on every member.
    Create {
        /// Its name, which `crm log` shows.
        name: String,
        /// `read-only`, `operator` or `admin`. An admin can run programs as root.
        #[arg(long, value_parser = role, default_value = "read-only")]
        role: Role,
        /// Its lifetime: `12h`, `90d`.
        #[arg(long = "for", value_parser = lifetime_ms, default_value = "90d", value_name = "TIME")]
        span: u64,
    },
    /// List the tokens.
    List {
        /// Output format.
        #[arg(short, long, value_enum, default_value_t)]
        output: Format,
    },
    /// Revoke a token.
    Revoke {
        /// Its name.
        name: String,
    },
}

fn socket(text: &str, port: u16) -> Result<SocketAddr, String> {
    let bare = text.trim_matches(['[', ']']).parse().map(|ip: IpAddr| SocketAddr::new(ip, port));
    let found = text.parse().or(bare).ok().filter(|address: &SocketAddr| address.port() != 0);
    found.ok_or_else(|| format!("write an IP address, such as 0.0.0.0 or 192.168.7.10:{port}"))
}

fn host(text: &str) -> Result<String, String> {
    let plain =
        !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "-.".contains(c));
    plain
        .then(|| text.to_ascii_lowercase())
        .ok_or_else(|| "write a host name alone, such as nas.example.org".to_owned())
}

fn role(text: &str) -> Result<Role, String> {
    let found = Role::ALL.into_iter().find(|role| role.to_string() == text);
    found.ok_or_else(|| "the roles are read-only, operator and admin".to_owned())
}

/// Reads a duration that may also be in days.
pub(super) fn lifetime_ms(text: &str) -> Result<u64, String> {
    let days = text.strip_suffix('d').and_then(|days| days.parse::<u64>().ok());
    match days.map_or_else(|| duration_ms(text), |days| Ok(days.saturating_mul(86_400_000)))? {
        ms @ 1..=3_153_600_000_000 => Ok(ms),
        _ => Err("the time has to be above 0 and below 100 years".to_owned()),
    }
}
