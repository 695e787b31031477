//! Reads attribute sets and rules as written.

use super::Loader;
use crate::cib::{Block, NvSet, Pair, Rule, Score, Term};
use crate::xml::bundle::attrs;
use crate::xml::tree::Element;

/// Returns these attributes of an element, in this order.
fn chosen(element: Element<'_>, names: &[&str]) -> NvSet {
    NvSet::of(&names.iter().map(|name| (*name, element.attr(name))).collect::<Vec<_>>())
}

impl<'a> Loader<'a> {
    fn kept_id(&self, element: Element<'a>) -> Option<String> {
        element
            .owned("id")
            .filter(|id| self.kept.contains(id.as_str()) && element.attr("id-ref").is_none())
    }

    pub(super) fn block(&mut self, element: Element<'a>) -> Block {
        let mut out = Block { reference: element.owned("id-ref"), ..Block::default() };
        if out.reference.is_some() {
            return out;
        }
        (out.id, out.score) = (self.kept_id(element), element.attr("score").and_then(Score::parse));
        out.rules = self.rules(element);
        let mut names = std::collections::BTreeSet::new();
        for pair in element.named("nvpair") {
            let (name, reference) = (pair.word("name").to_owned(), pair.owned("id-ref"));
            let value = pair.owned("value").filter(|_| reference.is_none());
            if name.is_empty() && reference.is_none() {
                self.reader.wrong(pair, "`nvpair` without a name".to_owned());
            } else if value.as_deref() == Some("#default") && self.kept_id(pair).is_none() {
                self.left_out(pair, &format!("`{name}=#default`"));
            } else if !name.is_empty() && !names.insert(name.clone()) {
                self.left_out(pair, &format!("the second `{name}` of this set"));
            } else {
                out.pairs.push(Pair { id: self.kept_id(pair), reference, name, value });
            }
        }
        out
    }

    pub(super) fn rules(&mut self, owner: Element<'a>) -> Vec<Rule> {
        owner.named("rule").map(|rule| self.rule(rule)).collect()
    }

    fn rule(&mut self, element: Element<'a>) -> Rule {
        let mut out = Rule { reference: element.owned("id-ref"), ..Rule::default() };
        if out.reference.is_some() {
            return out;
        }
        out.id = self.kept_id(element);
        out.role = self.reader.role(element, "role").and_then(|_| element.owned("role"));
        match self.reader.score(element, "score") {
            Some(Score::INF) if element.word("score").starts_with('+') => out.set_score("+inf"),
            Some(score) => out.set_score(&score.to_string()),
            None => out.score = element.owned("score-attribute"),
        }
        out.terms = element.children().map(|part| self.term(part)).collect();
        out.any = element.attr("boolean-op") == Some("or") && out.terms.len() > 1;
        if out.terms.is_empty() {
            self.reader.wrong(element, "this rule has no expression".to_owned());
        }
        out
    }

    fn term(&mut self, part: Element<'a>) -> Term {
        match (part.name(), part.word("operation")) {
            ("rule", _) => Term::Nested(self.rule(part)),
            ("rsc_expression", _) => Term::Agent(chosen(part, &["class", "provider", "type"])),
            ("op_expression", _) => Term::Operation(chosen(part, &["name", "interval"])),
            ("date_expression", "lt") => Term::Date(chosen(part, &["operation", "end"])),
            ("date_expression", "gt") => Term::Date(chosen(part, &["operation", "start"])),
            ("date_expression", operation) => {
                let mut set =
                    NvSet::of(&[("operation", part.attr("operation").or(Some("in_range")))]);
                set.fill(
                    chosen(part, if operation == "date_spec" { &[] } else { &["start", "end"] })
                        .pairs,
                );
                set.fill(part.children().flat_map(|fields| attrs(fields).pairs));
                Term::Date(set)
            }
            (_, "defined" | "not_defined") => {
                Term::Attribute(chosen(part, &["operation", "attribute"]))
            }
            _ => {
                let mut set =
                    chosen(part, &["operation", "attribute", "type", "value", "value-source"]);
                if set.get("value-source") == Some("literal") {
                    set.unset("value-source");
                }
                Term::Attribute(set)
            }
        }
    }
}
