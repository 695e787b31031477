//! Writes attribute sets and rules. Each element gets the id that crmsh would give it.

use crate::cib::{Block, Cib, NvSet, Rule, Score, Term, element_of, numbered};
use crate::known::DATE_FIELDS;
use crate::xml::Tag;
use std::collections::BTreeSet;

/// The ids that are taken.
pub(super) struct Ids(BTreeSet<String>);

/// Returns an element with these attributes.
pub(super) fn element(name: &str, attrs: &NvSet) -> Tag {
    attrs.pairs.iter().fold(Tag::new(name), |tag, nv| tag.maybe(&nv.name, nv.value.as_ref()))
}

impl Ids {
    /// Returns the ids that are configured. They are written as they are.
    pub(super) fn of(cib: &Cib) -> Self {
        Self(cib.links().0.into_iter().map(|link| link.id).chain(cib.ids()).collect())
    }

    /// Returns an id that is not taken, as near to `wanted` as possible.
    pub(super) fn new_one(&mut self, wanted: &str) -> String {
        let valid = |c: char| c.is_alphanumeric() || matches!(c, '-' | '_' | '.');
        let mut id: String = wanted.chars().map(|c| if valid(c) { c } else { '.' }).collect();
        if !id.starts_with(|c: char| c.is_alphabetic() || c == '_') {
            id.insert_str(0, "num-");
        }
        (0..)
            .map(|index| numbered(id.clone(), index))
            .find(|id| self.0.insert(id.clone()))
            .unwrap_or(id)
    }

    fn given_or(&mut self, id: Option<&String>, default: &str) -> String {
        id.cloned().unwrap_or_else(|| self.new_one(default))
    }

    /// Writes the blocks of a set with this keyword.
    pub(super) fn set(&mut self, keyword: &str, owner: &str, set: &NvSet) -> Vec<Tag> {
        let kind = element_of(keyword);
        self.named(kind, &format!("{owner}-{kind}"), set)
    }

    /// Writes the blocks of a set as elements `kind`, with a default id.
    pub(super) fn named(&mut self, kind: &str, id: &str, set: &NvSet) -> Vec<Tag> {
        set.blocks().iter().map(|block| self.block(kind, id, block)).collect()
    }

    pub(super) fn block(&mut self, kind: &str, id: &str, block: &Block) -> Tag {
        if let Some(id) = &block.reference {
            return Tag::new(kind).with("id-ref", id);
        }
        let id = self.given_or(block.id.as_ref(), id);
        let mut out = Tag::new(kind).with("id", &id).maybe("score", block.score.map(score));
        out.children = self.rules(&id, &block.rules);
        for pair in &block.pairs {
            let tag =
                Tag::new("nvpair").maybe("name", Some(&pair.name).filter(|name| !name.is_empty()));
            out.children.push(match &pair.reference {
                Some(id) => tag.with("id-ref", id),
                None => tag
                    .maybe("value", pair.value.as_ref())
                    .with("id", self.given_or(pair.id.as_ref(), &format!("{id}-{}", pair.name))),
            });
        }
        out
    }

    pub(super) fn rules(&mut self, owner: &str, rules: &[Rule]) -> Vec<Tag> {
        rules.iter().map(|rule| self.rule(owner, rule)).collect()
    }

    fn rule(&mut self, owner: &str, rule: &Rule) -> Tag {
        if let Some(id) = &rule.reference {
            return Tag::new("rule").with("id-ref", id);
        }
        let id = self.given_or(rule.id.as_ref(), &format!("{owner}-rule"));
        let sign = if rule.score.as_deref() == Some("+inf") { "+" } else { "" };
        let fixed = rule.score.as_deref().map_or(Some(Score::INF), Score::parse);
        Tag::new("rule")
            .with("id", &id)
            .maybe("role", rule.role.as_ref())
            .maybe("score", fixed.map(|fixed| format!("{sign}{}", score(fixed))))
            .maybe("score-attribute", rule.score.as_ref().filter(|_| fixed.is_none()))
            .maybe("boolean-op", rule.any.then_some("or"))
            .containing(rule.terms.iter().map(|term| self.term(&id, term)))
    }

    fn term(&mut self, owner: &str, term: &Term) -> Tag {
        let mut tag = match term {
            Term::Nested(rule) => return self.rule(owner, rule),
            Term::Attribute(set) => element("expression", set),
            Term::Agent(set) => element("rsc_expression", set),
            Term::Operation(set) => element("op_expression", set),
            Term::Date(set) => element("date_expression", set),
        };
        let id = self.new_one(&format!("{owner}-expression"));
        let field = |(name, _): &mut (String, String)| DATE_FIELDS.contains(&name.as_str());
        let attributes: Vec<_> = tag.attributes.extract_if(.., field).collect();
        if !attributes.is_empty() {
            let name =
                if tag.get("operation") == Some("date_spec") { "date_spec" } else { "duration" };
            tag.children.push(
                Tag { attributes, ..Tag::new(name) }
                    .with("id", self.new_one(&format!("{id}-{name}"))),
            );
        }
        tag.with("id", id)
    }
}

/// Returns a score as Pacemaker writes it.
#[must_use]
pub(crate) fn score(score: Score) -> String {
    match score {
        Score::INF => "INFINITY".to_owned(),
        Score::NEG_INF => "-INFINITY".to_owned(),
        other => other.value().to_string(),
    }
}
