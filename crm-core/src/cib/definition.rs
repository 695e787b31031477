//! The objects beside resources and constraints: templates, tags, alerts and access rules.

use super::{Acl, NvSet, Primitive};
use serde::{Deserialize, Serialize};

/// An object that is neither a resource nor a constraint.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Definition {
    /// `rsc_template`: what several primitives have in common.
    Template(Box<Primitive>),
    /// `tag`: a name for several objects.
    Tag {
        /// Id.
        id: String,
        /// The ids of the objects.
        members: Vec<String>,
    },
    /// `alert`.
    Alert(Box<Alert>),
    /// `role`, `acl_target`, `acl_group` or `user`.
    Acl(Acl),
}

/// A program that is run for events of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Alert {
    /// Id.
    pub id: String,
    /// The program, with the settings for all recipients.
    pub agent: AlertPart,
    /// The kinds of events, of [`Self::KINDS`]. Without any, all but `attributes` are selected.
    pub select: Vec<String>,
    /// The node attributes whose changes are events. Without any, all are.
    pub watched: Vec<String>,
    /// The program is run once for each.
    pub recipients: Vec<AlertPart>,
}

/// The program of an alert, or one of its recipients.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct AlertPart {
    /// The path of the program, or what the program takes as a recipient.
    pub value: String,
    /// Free text.
    pub description: Option<String>,
    /// Environment variables for the program.
    pub attributes: NvSet,
    /// `timeout`, `timestamp-format` and `enabled`.
    pub meta: NvSet,
}

impl Alert {
    /// The kinds of events.
    pub const KINDS: [&str; 4] = ["nodes", "fencing", "resources", "attributes"];
}

impl Definition {
    /// Returns the id.
    #[must_use]
    pub fn id(&self) -> &str {
        match self {
            Self::Template(template) => &template.id,
            Self::Tag { id, .. } => id,
            Self::Alert(alert) => &alert.id,
            Self::Acl(acl) => &acl.id,
        }
    }

    /// Same as [`Self::id`], mutable.
    pub fn id_mut(&mut self) -> &mut String {
        match self {
            Self::Template(template) => &mut template.id,
            Self::Tag { id, .. } => id,
            Self::Alert(alert) => &mut alert.id,
            Self::Acl(acl) => &mut acl.id,
        }
    }

    /// Returns a name that is unique in the configuration. A user may have the name of a resource.
    #[must_use]
    pub fn key(&self) -> String {
        if let Self::Acl(acl) = self { acl.kind.key(&acl.id) } else { self.id().to_owned() }
    }
}
