//! The settings of `crm web`, and the socket through which it reaches `crmd` (ADR-0044).

use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

/// The variable with the token that `crm` shows to `crmd`.
pub const TOKEN_VARIABLE: &str = "CRM_TOKEN";
/// The name of the file with the [`Settings`], in the settings directory.
pub const SETTINGS_FILE: &str = "web.json";

/// Returns the socket for `crm web`, beside the usual one. Whoever reaches it may read. Its
/// directory belongs to root until `crm web` takes it for its own user.
#[must_use]
pub fn socket_path() -> PathBuf {
    let usual = crate::local::socket_path();
    usual.parent().unwrap_or_else(|| Path::new("")).join("web/crmd.sock")
}

/// What `crm web enable` writes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Settings {
    /// The address of the page and the API.
    pub listen: SocketAddr,
    /// The address of the metrics and the health URLs.
    pub metrics: SocketAddr,
    /// The user that serves them.
    pub user: String,
    /// The files of the certificate and its key. `None`: one is generated if TLS is needed.
    pub certificate: Option<(PathBuf, PathBuf)>,
    /// Host names by which browsers reach the page, besides that of the machine.
    pub names: Vec<String>,
}

impl Settings {
    /// Returns whether the page and the API use TLS.
    #[must_use]
    pub const fn uses_tls(&self) -> bool {
        self.certificate.is_some() || !self.listen.ip().is_loopback()
    }

    /// Returns the address of the page. `own` names this machine.
    #[must_use]
    pub fn url(&self, own: &str) -> String {
        let scheme = if self.uses_tls() { "https" } else { "http" };
        match self.names.first().map(String::as_str) {
            None if !self.listen.ip().is_unspecified() => format!("{scheme}://{}", self.listen),
            name => format!("{scheme}://{}:{}", name.unwrap_or(own), self.listen.port()),
        }
    }
}
