//! Rules: conditions on node attributes, the time, agents and operations. `xml/rule.rs` evaluates
//! them.

use super::nv::NvSet;
use serde::{Deserialize, Serialize};

/// A rule as written.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Rule {
    /// The id by which other rules refer to it.
    pub id: Option<String>,
    /// The id of the rule that it stands for. It then has no terms.
    pub reference: Option<String>,
    /// The role that a location applies to.
    pub role: Option<String>,
    /// A score, or the node attribute that holds one. `None` means infinity.
    pub score: Option<String>,
    /// One true term is enough.
    pub any: bool,
    /// The conditions.
    pub terms: Vec<Term>,
}

/// A condition of a rule. The names in its sets are those of the attributes in XML.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Term {
    /// On a node attribute: `operation`, `attribute`, `type`, `value`, `value-source`.
    Attribute(NvSet),
    /// On the time: `operation`, `start`, `end`, and the fields of a duration or calendar pattern.
    Date(NvSet),
    /// On the agent: `class`, `provider`, `type`.
    Agent(NvSet),
    /// On the operation: `name`, `interval`.
    Operation(NvSet),
    /// A rule in parentheses.
    Nested(Rule),
}

impl Rule {
    /// Calls `visit` for this rule and all rules inside it.
    pub fn walk<'a>(&'a self, visit: &mut dyn FnMut(&'a Self)) {
        visit(self);
        for term in &self.terms {
            if let Term::Nested(rule) = term {
                rule.walk(visit);
            }
        }
    }

    /// Sets the score from its text.
    pub fn set_score(&mut self, text: &str) {
        self.score = match super::Score::parse(text) {
            Some(super::Score::INF) => text.starts_with('+').then(|| "+inf".to_owned()),
            Some(score) => Some(score.to_string()),
            None => Some(text.to_owned()),
        };
    }
}
