//! The roles of users, and the tokens that give programs a role (ADR-0015, ADR-0044).

use crate::cib::Cib;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The role of a user. Roles are ordered: each includes the rights of the lower ones.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    /// May read everything except passwords.
    ReadOnly,
    /// May also use standby, maintenance, start, stop and cleanup.
    Operator,
    /// May do everything.
    Admin,
}

impl Role {
    /// All roles, the lowest first.
    pub const ALL: [Self; 3] = [Self::ReadOnly, Self::Operator, Self::Admin];

    /// Returns the property that lists the groups with this role, separated by blanks or commas.
    #[must_use]
    pub const fn property(self) -> &'static str {
        match self {
            Self::ReadOnly => "acl-read-only-groups",
            Self::Operator => "acl-operator-groups",
            Self::Admin => "acl-admin-groups",
        }
    }

    /// Returns the highest role that the configuration gives to a member of these groups.
    #[must_use]
    pub fn of(cib: &Cib, groups: &[String]) -> Option<Self> {
        let named = |role: &Self| {
            let value = cib.properties.get(role.property()).unwrap_or_default();
            let mut words = value.split([' ', ',', '\t']).filter(|word| !word.is_empty());
            words.any(|word| groups.iter().any(|group| group == word))
        };
        Self::ALL.into_iter().rev().find(named)
    }

    /// Returns whether any group has a role. If so, users other than root may connect.
    #[must_use]
    pub fn given(cib: &Cib) -> bool {
        Self::ALL.iter().any(|role| cib.properties.get(role.property()).is_some())
            || cib.properties.flag("enable-acl") == Some(true)
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::ReadOnly => "read-only",
            Self::Operator => "operator",
            Self::Admin => "admin",
        })
    }
}

/// A token of the HTTP API, or a login to the web page. The secret itself is never stored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// SHA-256 of the secret, hex.
    pub hash: String,
    /// What it allows.
    pub role: Role,
    /// Who has created it.
    pub by: String,
    /// When it expires, in milliseconds since the epoch.
    pub until_ms: u64,
}
