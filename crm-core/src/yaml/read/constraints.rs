//! Reads constraints and fencing levels.

use super::Reader;
use crate::cib::{
    Cib, Colocation, Constraint, FencingRule, FencingTarget, Location, LocationTarget, LossPolicy,
    NvSet, Order, OrderAction, OrderKind, ResourceSet, Role, RscTicket, Rule, Score, SetMember,
};
use crate::diagnostic::Place;
use crate::known::FENCING;
use crate::text::parser::{is_id, order_kind, set_option};
use crate::yaml::placed::Spanned;
use crate::yaml::raw::{self, Word};

impl Reader<'_> {
    fn score(&mut self, text: &Word) -> Score {
        Score::parse(&text.value).unwrap_or_else(|| {
            let place = self.word(text);
            let message = format!("`{}` is not a score", text.value);
            self.bad("CRM0006", &place, message, "a number, `inf` or `-inf`");
            Score::ZERO
        })
    }

    fn role(&mut self, word: &str, place: &Place) -> Option<Role> {
        let role = Role::parse(word);
        if role.is_none() {
            let message = format!("`{word}` is not a role");
            self.bad("CRM0007", place, message, "started, stopped, promoted, unpromoted");
        }
        role
    }

    fn action(&mut self, word: &str, place: &Place) -> Option<OrderAction> {
        let action = OrderAction::parse(word);
        if action.is_none() {
            let message = format!("`{word}` is not an action");
            self.bad("CRM0008", place, message, "start, stop, promote, demote");
        }
        action
    }

    /// Reads `ID` or `ID:WORD`.
    pub(super) fn member(&mut self, owner: &str, text: &Word) -> (String, Option<String>) {
        let (id, word) = match text.value.split_once(':') {
            Some((id, word)) => (id.to_owned(), Some(word.trim().to_owned())),
            None => (text.value.clone(), None),
        };
        let place = self.at(text, id.chars().count());
        if !is_id(&id) {
            self.bad("CRM0024", &place, format!("`{id}` is not an id"), "the id of a resource");
        }
        self.spans.note(format!("{owner}/ref/{id}"), place);
        (id, word)
    }

    fn sets(&mut self, owner: &str, sets: Vec<Spanned<raw::Set>>) -> Vec<ResourceSet> {
        let mut out = Vec::new();
        for spanned in sets {
            let at = self.at(&spanned, 1);
            let set = spanned.value;
            if set.resources.is_empty() {
                self.bad("CRM0004", &at, "the set is empty".to_owned(), "`resources: [a, b]`");
            }
            let mut members = Vec::new();
            for resource in &set.resources {
                let (resource, _) = self.member(owner, resource);
                members.push(SetMember { resource });
            }
            let role = set.role.and_then(|r| self.role(&r.value, &self.word(&r).clone()));
            let action = set.action.and_then(|a| self.action(&a.value, &self.word(&a).clone()));
            let mut options = NvSet::default();
            for (name, word) in
                ResourceSet::OPTIONS.into_iter().zip([set.kind, set.ordering, set.score])
            {
                let Some(word) = word else { continue };
                match set_option(name, &word.value) {
                    Some(value) => options.set(name, &value),
                    None => {
                        let message = format!("`{}` is not a valid value for `{name}`", word.value);
                        self.bad("CRM0031", &self.word(&word), message, "see `crm explain sets`");
                    }
                }
            }
            out.push(ResourceSet {
                id: None,
                members,
                sequential: set.sequential.unwrap_or(true),
                require_all: set.require_all.unwrap_or(true),
                role,
                action,
                options,
            });
        }
        out
    }

    pub(super) fn constraint(&mut self, spanned: Spanned<raw::Constraint>, cib: &mut Cib) {
        let place = self.at(&spanned, 1);
        cib.constraints.extend(match spanned.value {
            raw::Constraint::Location(c) => self.location(c, &place).map(Constraint::Location),
            raw::Constraint::Colocate(c) => self.colocation(c, &place).map(Constraint::Colocation),
            raw::Constraint::Order(c) => self.order(c, &place).map(Constraint::Order),
            raw::Constraint::Ticket(c) => return cib.rsc_tickets.push(self.ticket(c, &place)),
        });
    }

    fn ticket(&mut self, raw: raw::Ticket, place: &Place) -> RscTicket {
        let id = self.constraint_id(
            raw.id.as_ref(),
            "ticket",
            [Some(&raw.name), raw.resource.as_ref()],
            place,
        );
        let mut out = RscTicket {
            ticket: raw.name.value,
            sets: self.sets(&id, raw.sets),
            id,
            ..RscTicket::default()
        };
        if raw.resource.is_some() != out.sets.is_empty() {
            let message = format!("`{}` does not say what needs the ticket", out.id);
            self.bad("CRM0040", place, message, "`resource:` or `sets:`");
        }
        if let Some(resource) = raw.resource {
            (out.rsc, out.role, _) = self.single(&out.id, &resource, Self::role);
        }
        out.loss = out.default_loss();
        if let Some(word) = raw.loss_policy {
            match LossPolicy::parse(&word.value) {
                Some(loss) => out.loss = loss,
                None => self.bad(
                    "CRM0008",
                    &self.word(&word),
                    format!("`{}` is not a loss policy", word.value),
                    "stop, demote, fence, freeze",
                ),
            }
        }
        out
    }

    /// Reads a resource with the role, action or instance number after its colon.
    fn single<T>(
        &mut self,
        owner: &str,
        text: &Word,
        read: fn(&mut Self, &str, &Place) -> Option<T>,
    ) -> (String, Option<T>, Option<u32>) {
        let ((id, word), place) = (self.member(owner, text), self.word(text));
        let instance = word.as_ref().and_then(|word| word.parse().ok());
        (
            id,
            word.filter(|_| instance.is_none()).and_then(|word| read(self, &word, &place)),
            instance,
        )
    }

    fn all_rules(&mut self, texts: &[Word]) -> Vec<Rule> {
        texts.iter().flat_map(|text| self.rules(&text.value, &self.word(text))).collect()
    }

    /// Returns the given id, or one made from the kind and the two names.
    fn constraint_id(
        &mut self,
        given: Option<&Word>,
        kind: &str,
        names: [Option<&Word>; 2],
        place: &Place,
    ) -> String {
        if let Some(id) = given {
            self.starts.entry(place.line).or_insert_with(|| id.value.clone());
            return self.id(id);
        }
        let mut id = kind.to_owned();
        for name in names.into_iter().flatten() {
            id.push('-');
            id.push_str(name.value.split(':').next().unwrap_or_default());
        }
        self.begins(&id, place.clone());
        id
    }

    fn location(&mut self, raw: raw::Location, place: &Place) -> Option<Location> {
        let names = [raw.resource.as_ref().or(raw.pattern.as_ref()), raw.node.as_ref()];
        let id = self.constraint_id(raw.id.as_ref(), "location", names, place);
        let target = match (&raw.resource, &raw.pattern, raw.sets.is_empty()) {
            (Some(resource), None, true) => LocationTarget::Resource(self.member(&id, resource).0),
            (None, Some(pattern), true) => LocationTarget::Pattern(pattern.value.clone()),
            (None, None, false) => LocationTarget::Sets(self.sets(&id, raw.sets)),
            _ => {
                let message = format!("`{id}` does not say whose preference it is");
                self.bad("CRM0040", place, message, "`resource:`, `pattern:` or `sets:`");
                return None;
            }
        };
        let mut out = Location { id, target, discovery: raw.discovery, ..Location::default() };
        match (raw.node, raw.score, raw.rules.is_empty()) {
            (Some(node), Some(score), true) => {
                self.spans.note(format!("{}/node/{}", out.id, node.value), self.word(&node));
                (out.node, out.score) = (node.value, self.score(&score));
            }
            (None, None, false) => out.rules = self.all_rules(&raw.rules),
            _ => {
                let message = format!("`{}` does not say which nodes get which score", out.id);
                self.bad("CRM0040", place, message, "`node:` and `score:`, or `rules:`");
            }
        }
        out.role = raw.role.and_then(|r| self.role(&r.value, &self.word(&r)));
        out.legacy.lifetime = self.all_rules(&raw.lifetime);
        Some(out)
    }

    fn colocation(&mut self, raw: raw::Colocate, place: &Place) -> Option<Colocation> {
        let names = [raw.follower.as_ref(), raw.leader.as_ref()];
        let id = self.constraint_id(raw.id.as_ref(), "colocate", names, place);
        let score = raw.score.as_ref().map_or(Score::INF, |score| self.score(score));
        let mut out = Colocation {
            score,
            node_attribute: raw.node_attribute,
            influence: raw.influence,
            sets: self.sets(&id, raw.sets),
            id,
            ..Colocation::default()
        };
        out.legacy.lifetime = self.all_rules(&raw.lifetime);
        match (raw.follower, raw.leader, out.sets.is_empty()) {
            (Some(follower), Some(leader), true) => {
                (out.rsc, out.rsc_role, out.legacy.instances[0]) =
                    self.single(&out.id, &follower, Self::role);
                (out.with, out.with_role, out.legacy.instances[1]) =
                    self.single(&out.id, &leader, Self::role);
            }
            (None, None, false) => {}
            _ => {
                let message = format!("`{}` does not say who follows whom", out.id);
                self.bad("CRM0040", place, message, "`follower:` and `leader:`, or `sets:`");
                return None;
            }
        }
        Some(out)
    }

    pub(super) fn fencing(&mut self, spanned: Spanned<raw::Fencing>) -> Option<FencingRule> {
        let place = self.at(&spanned, 1);
        let raw::Fencing { node, pattern, attribute, levels } = spanned.value;
        let target = match (node, pattern, attribute.map(|a| a.0)) {
            (None, None, None) => FencingTarget::Every,
            (Some(node), None, None) => {
                let at = self.word(&node);
                self.spans.note(format!("{FENCING}/node/{}", node.value), at);
                FencingTarget::Node(node.value)
            }
            (None, Some(pattern), None) => {
                let at = self.word(&pattern);
                self.spans.note(format!("{FENCING}/pattern/{}", pattern.value), at);
                FencingTarget::Pattern(pattern.value)
            }
            (None, None, Some(pairs)) if pairs.len() == 1 => {
                let (name, value) = pairs.into_iter().next()?;
                FencingTarget::Attribute { name: name.value, value }
            }
            _ => {
                let message = "these levels have more than one target".to_owned();
                self.bad("CRM0040", &place, message, "`node:`, `pattern:` or `attribute: {A: B}`");
                return None;
            }
        };
        if levels.is_empty() || levels.iter().any(Vec::is_empty) {
            self.bad("CRM0004", &place, "a level is empty".to_owned(), "`levels: [[a, b], [c]]`");
        }
        let mut device = |id: &Word| self.member(FENCING, id).0;
        let levels = levels.iter().map(|l| l.iter().map(&mut device).collect()).collect();
        Some(FencingRule { target, levels })
    }

    fn order(&mut self, raw: raw::Order, place: &Place) -> Option<Order> {
        let names = [raw.first.as_ref(), raw.then.as_ref()];
        let id = self.constraint_id(raw.id.as_ref(), "order", names, place);
        let kind = raw.kind.map_or(OrderKind::Mandatory, |kind| {
            order_kind(&kind.value).unwrap_or_else(|| {
                let at = self.word(&kind);
                let message = format!("`{}` is not a kind of order", kind.value);
                self.bad("CRM0008", &at, message, "mandatory, optional, serialize");
                OrderKind::Mandatory
            })
        });
        let mut out = Order {
            kind,
            symmetrical: raw.symmetrical,
            sets: self.sets(&id, raw.sets),
            id,
            ..Order::default()
        };
        out.legacy.lifetime = self.all_rules(&raw.lifetime);
        out.legacy.require_all = raw.all_instances;
        match (raw.first, raw.then, out.sets.is_empty()) {
            (Some(first), Some(then), true) => {
                (out.first, out.first_action, out.legacy.instances[0]) =
                    self.single(&out.id, &first, Self::action);
                (out.then, out.then_action, out.legacy.instances[1]) =
                    self.single(&out.id, &then, Self::action);
            }
            (None, None, false) => {}
            _ => {
                let message = format!("`{}` does not say what comes first", out.id);
                self.bad("CRM0040", place, message, "`first:` and `then:`, or `sets:`");
                return None;
            }
        }
        Some(out)
    }
}
