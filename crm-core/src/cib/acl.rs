//! Pacemaker's access rules. `crm-proto/src/role.rs` enforces them through roles.

use serde::{Deserialize, Serialize};

/// A role, or the user or group that has roles.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Acl {
    /// What it is.
    pub kind: AclKind,
    /// Id.
    pub id: String,
    /// The name of the user or group, if it differs from the id.
    pub name: Option<String>,
    /// Free text.
    pub description: Option<String>,
    /// The ids of its roles.
    pub roles: Vec<String>,
    /// Its own permissions.
    pub permissions: Vec<Permission>,
}

/// The kind of an [`Acl`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum AclKind {
    /// A list of permissions.
    #[default]
    Role,
    /// A Unix user.
    Target,
    /// A Unix group.
    Group,
    /// A Unix user, in the form before Pacemaker 1.1.12.
    User,
}

impl AclKind {
    /// All kinds.
    pub const ALL: [Self; 4] = [Self::Role, Self::Target, Self::Group, Self::User];

    /// Returns its statement and its XML element.
    #[must_use]
    pub const fn names(self) -> (&'static str, &'static str) {
        match self {
            Self::Role => ("role", "acl_role"),
            Self::Target => ("acl_target", "acl_target"),
            Self::Group => ("acl_group", "acl_group"),
            Self::User => ("user", "acl_user"),
        }
    }

    /// Returns the unique name of an object of this kind.
    #[must_use]
    pub fn key(self, id: &str) -> String {
        if self == Self::Role { id.to_owned() } else { format!("{}:{id}", self.names().0) }
    }
}

/// A right to a part of the CIB.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Permission {
    /// One of [`Self::RIGHTS`].
    pub right: String,
    /// Free text.
    pub description: Option<String>,
    /// The elements, by path.
    pub xpath: Option<String>,
    /// The element with this id.
    pub reference: Option<String>,
    /// The elements with this name.
    pub element: Option<String>,
    /// Only elements with this attribute.
    pub attribute: Option<String>,
}

/// Short names for paths. Each argument fills the `%` of one more step.
const SHORT_NAMES: [(&str, &[&str]); 10] = [
    ("cib", &["/cib"]),
    ("status", &["/cib/status"]),
    ("property", &["//crm_config/cluster_property_set", PAIR]),
    ("node", &["//nodes/node", "[@uname='%']"]),
    ("nodeattr", &["//nodes/node/instance_attributes", PAIR]),
    ("nodeutil", &["//nodes/node/utilization", "[@uname='%']"]),
    ("params", &["//primitive[@id='%']/instance_attributes", PAIR]),
    ("meta", &["//primitive[@id='%']/meta_attributes", PAIR]),
    ("utilization", &["//primitive[@id='%']/utilization"]),
    ("location", &["//rsc_location[@id='cli-prefer-%' and @rsc='%']"]),
];
const PAIR: &str = "/nvpair[@name='%']";

impl Permission {
    /// The rights.
    pub const RIGHTS: [&str; 3] = ["read", "write", "deny"];

    /// Returns the path for a short name such as `meta:web:target-role`.
    #[must_use]
    pub fn expand(short: &str) -> Option<String> {
        let mut words = short.split(':');
        let name = words.next()?;
        let mut path = String::new();
        for step in SHORT_NAMES.iter().find(|(known, _)| *known == name)?.1 {
            let Some(word) = (if step.contains('%') { words.next() } else { Some("") }) else {
                break;
            };
            path.push_str(&step.replace('%', word));
        }
        (!path.is_empty() && words.next().is_none()).then_some(path)
    }

    /// Returns the short name of its path, if it has one.
    #[must_use]
    pub fn short(&self) -> Option<String> {
        let path = self.xpath.as_deref()?;
        let quoted = path.split('\'').skip(1).step_by(2);
        let words: Vec<&str> = quoted.filter(|word| !word.starts_with("cli-prefer-")).collect();
        let mut all = SHORT_NAMES.iter().map(|(name, _)| [&[*name], &words[..]].concat().join(":"));
        all.find(|short| Self::expand(short).as_deref() == Some(path))
    }

    /// Returns the meta or node attributes that it covers, as `meta:ID:[NAME:]` or
    /// `nodeattr:[NAME:]`.
    #[must_use]
    pub fn attributes(&self) -> Option<String> {
        let short =
            self.short().or_else(|| self.reference.as_ref().map(|id| format!("meta:{id}")))? + ":";
        (self.attribute.is_none() && (short.starts_with("meta:") || short.starts_with("nodeattr:")))
            .then_some(short)
    }

    /// Returns whether it covers the whole configuration.
    #[must_use]
    pub fn covers_all(&self) -> bool {
        let name = self.xpath.as_deref().or(self.element.as_deref()).unwrap_or_default();
        let whole = matches!(
            name.trim_start_matches('/'),
            "cib" | "*" | "configuration" | "cib/configuration"
        );
        whole && self.attribute.is_none() && self.reference.is_none()
    }
}
