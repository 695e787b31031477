//! Reads constraints. A location with rules becomes one location for each node on which the rule
//! holds.

use super::attributes::Sets;
use super::document::{SetWords, kind_of};
use super::reader::Reader;
use super::rule::About;
use super::tree::Element;
use super::write;
use crate::cib::{
    Colocation, Constraint, Location, LocationTarget, LossPolicy, NvSet, Order, OrderAction,
    OrderKind, Resource, ResourceSet, Role, RscTicket, Score, SetMember, kind_word,
};
use crate::known::ROLES;
use crate::nearest::nearest;
use std::collections::BTreeMap;

/// Highest number of resource pairs that one constraint may expand to.
const PAIRS_MAX: usize = 1_000_000;

impl<'a> Reader<'a> {
    pub(super) fn constraints(&mut self, configuration: Element<'a>) {
        let tags = tags(configuration);
        let Some(section) = configuration.child("constraints") else { return };
        for element in section.children() {
            if !self.lives(element) {
                continue;
            }
            match element.name() {
                "rsc_location" => self.location(element, &tags),
                "rsc_colocation" => self.colocation(element, &tags),
                "rsc_order" => self.order(element, &tags),
                "rsc_ticket" => self.ticket(element, &tags),
                _ => self.unknown(element, "constraints"),
            }
        }
    }

    /// Returns whether a constraint is active. If it has a lifetime, one of the lifetime's rules
    /// must hold. These rules are evaluated without a node.
    fn lives(&mut self, constraint: Element<'a>) -> bool {
        let Some(lifetime) = constraint.child("lifetime") else { return true };
        let rules: Vec<Element<'a>> = lifetime.named("rule").collect();
        rules.is_empty() || rules.into_iter().any(|rule| self.rule(rule, &About::default()))
    }

    pub(super) fn role(&mut self, at: Element<'a>, name: &str) -> Option<Role> {
        let word = at.attr(name)?;
        let role = Role::parse(word);
        if role.is_none() {
            let roles = ROLES;
            self.note(|| {
                at.problem_of(name, "CRM0007", format!("`{word}` is not a role"))
                    .expecting(roles.join(", "))
                    .near(nearest(word, roles.iter().copied()))
            });
        }
        role
    }

    pub(super) fn score(&mut self, at: Element<'a>, name: &str) -> Option<Score> {
        let word = at.attr(name)?;
        let score = Score::parse(word).or_else(|| Score::leading(word));
        if score.is_none() {
            self.note(|| {
                at.problem_of(name, "CRM0006", format!("`{word}` is no score"))
                    .expecting("a whole number, INFINITY or -INFINITY")
            });
        }
        score
    }

    fn location(&mut self, element: Element<'a>, tags: &Tags<'a>) {
        let role = self.role(element, "role");
        let mut targets: Vec<Target> = Vec::new();
        if let Some(pattern) = element.attr("rsc-pattern") {
            targets.push((LocationTarget::Pattern(pattern.to_owned()), role, Vec::new()));
        }
        if let Some(id) = element.attr("rsc") {
            let ids = self.members(id, tags);
            let of = |id| (LocationTarget::Resource(id), role, Vec::new());
            targets.extend(ids.into_iter().map(of));
        }
        for set in element.named("resource_set") {
            for set in self.set(set, tags) {
                let role = set.role.or(role);
                let of = |m: SetMember| (LocationTarget::Resource(m.resource), role, Vec::new());
                targets.extend(set.members.into_iter().map(of));
            }
        }
        let id = element.word("id").to_owned();
        let discovery = element.attr("resource-discovery").map(str::to_owned);
        let mut named: Vec<(String, Score)> = Vec::new();
        if let Some(node) = element.attr("node") {
            let score = self.score(element, "score").unwrap_or_default();
            named.push((node.to_owned(), score));
        }
        let rules: Vec<Element<'a>> = element.named("rule").collect();
        if rules.iter().any(|rule| asks_the_resource(*rule)) {
            targets = targets.into_iter().flat_map(|t| self.spelled_out(t)).collect();
        }
        for (target, role, captures) in targets {
            let of = |(node, score): &(String, Score)| (node.clone(), *score, role);
            let mut nodes: Vec<(String, Score, Option<Role>)> = named.iter().map(of).collect();
            // The constraint's own role applies only to the node that it names. Each rule has its
            // own role, or none.
            for rule in &rules {
                nodes.extend(self.located(*rule, &target, &captures));
            }
            if nodes.is_empty() && discovery.as_deref() == Some("exclusive") {
                // No rule holds on any node, so the resource is not probed anywhere.
                nodes.push((String::new(), Score::ZERO, None));
            }
            for (node, score, role) in nodes {
                self.out.cib.constraints.push(Constraint::Location(Location {
                    id: id.clone(),
                    target: target.clone(),
                    score,
                    node,
                    role,
                    discovery: discovery.clone(),
                    ..Location::default()
                }));
            }
        }
    }

    /// Expands a pattern to the resources that it matches, each with the matched groups.
    fn spelled_out(&self, target: Target) -> Vec<Target> {
        let (LocationTarget::Pattern(pattern), role, _) = &target else { return vec![target] };
        let Some(matches) = crate::cib::matches(pattern) else { return Vec::new() };
        let tops = self.out.cib.resources.iter().map(Resource::id);
        let found = tops.filter_map(|id| Some((id, matches(id)?)));
        found.map(|(id, parts)| (LocationTarget::Resource(id.to_owned()), *role, parts)).collect()
    }

    /// Returns a resource's parameters and meta attributes on one node, because rules may change
    /// the parameters there.
    fn values_on(
        &mut self,
        values: Option<(NvSet, NvSet)>,
        target: &LocationTarget,
        facts: &BTreeMap<String, String>,
    ) -> Option<(NvSet, NvSet)> {
        let (params, meta) = values?;
        let LocationTarget::Resource(id) = target else { return Some((params, meta)) };
        let ruled = self.ids.get(id.as_str()).copied().filter(|e| {
            e.named("instance_attributes").any(|set| set.named("rule").next().is_some())
        });
        let Some(element) = ruled else { return Some((params, meta)) };
        let about = About { node: Some(facts), ..About::default() };
        let mut own = self.attributes(element, "instance_attributes", Sets::Of(about));
        own.pairs.extend(params.pairs);
        Some((own, meta))
    }

    /// Returns the nodes on which a rule holds, each with its score.
    fn located(
        &mut self,
        rule: Element<'a>,
        target: &LocationTarget,
        captures: &[String],
    ) -> Vec<(String, Score, Option<Role>)> {
        let Some(rule) = self.resolve(rule) else {
            self.wrong(rule, format!("no rule has the id `{}`", rule.word("id-ref")));
            return Vec::new();
        };
        let role = self.role(rule, "role");
        let fixed = self.score(rule, "score");
        let values: Option<(NvSet, NvSet)> = match target {
            LocationTarget::Resource(id) => {
                let prim = self.index.primitive(&self.out.cib, id);
                prim.map(|p| (p.params.clone(), p.meta.clone()))
            }
            LocationTarget::Pattern(_) | LocationTarget::Sets(_) => None,
        };
        let mut out = Vec::new();
        for node in self.all_nodes() {
            let facts = self.node_facts(&node);
            let values = self.values_on(values.clone(), target, &facts);
            let about = About {
                node: Some(&facts),
                values: values.as_ref().map(|(p, m)| (p, m)),
                captures,
                ..About::default()
            };
            if !self.rule(rule, &about) {
                continue;
            }
            let read = |name| {
                let value = facts.get(&super::rule::expand(name, captures));
                value.map_or(Some(Score::NEG_INF), |v| Score::parse(v))
            };
            let score = fixed.or_else(|| rule.attr("score-attribute").and_then(read));
            if let Some(score) = score {
                out.push((node.name, score, role));
            }
        }
        out
    }

    /// Returns whether both resources exist. Otherwise Pacemaker ignores the constraint and logs an
    /// error.
    fn known(&self, rsc: &str, other: &str) -> bool {
        self.knows(rsc) && self.knows(other)
    }

    /// Reads a colocation without its resources.
    pub(super) fn bare_colocation(&mut self, element: Element<'a>) -> Colocation {
        Colocation {
            id: element.word("id").to_owned(),
            score: self.score(element, "score").unwrap_or_default(),
            rsc_role: self.role(element, "rsc-role"),
            with_role: self.role(element, "with-rsc-role"),
            node_attribute: element.owned("node-attribute"),
            influence: element.flag("influence"),
            ..Colocation::default()
        }
    }

    fn colocation(&mut self, element: Element<'a>, tags: &Tags<'a>) {
        let mut base = self.bare_colocation(element);
        base.sets = element.named("resource_set").flat_map(|s| self.set(s, tags)).collect();
        self.pairs(element, &base.sets, base.score < Score::ZERO);
        if !base.sets.is_empty() {
            self.out.cib.constraints.push(Constraint::Colocation(base));
            return;
        }
        let (rsc, with) = (element.word("rsc"), element.word("with-rsc"));
        if [rsc, with].iter().all(|id| !self.knows(id) && tags.contains_key(id)) {
            // Pacemaker ignores it: two tags or templates cannot be colocated.
            return;
        }
        for rsc in self.members(rsc, tags) {
            for with in self.members(with, tags) {
                if self.known(&rsc, &with) {
                    let one = Colocation { rsc: rsc.clone(), with, ..base.clone() };
                    self.out.cib.constraints.push(Constraint::Colocation(one));
                }
            }
        }
    }

    /// Refuses sets that expand to more than [`PAIRS_MAX`] pairs of members.
    fn pairs(&mut self, element: Element<'a>, sets: &[ResourceSet], apart: bool) {
        // With a negative score, each member of a set is kept apart from all others. Order sets are
        // connected by their ends only if `sequential=true` is written.
        let chained = |s: &ResourceSet| match (&s.id, element.name()) {
            (Some(id), "rsc_order") => self.out.sets.get(id).is_some_and(|words| words.chain),
            _ => s.sequential,
        };
        let inside = |s: &ResourceSet| match s.members.len() {
            all if apart && s.sequential => all * all / 2,
            all => all,
        };
        let ends = |s: &ResourceSet| if chained(s) { 1 } else { s.members.len() };
        let across = sets.windows(2).filter_map(|two| match two {
            [a, b] => Some(ends(a) * ends(b)),
            _ => None,
        });
        let pairs = sets.iter().map(inside).sum::<usize>() + across.sum::<usize>();
        if pairs > PAIRS_MAX {
            let id = element.word("id");
            let text = format!("the sets of `{id}` stand for {pairs} pairs, more than {PAIRS_MAX}");
            let help = "say it with sequential=true, or with a resource between the sets that all of one wait for";
            self.note(|| element.problem("CRM0050", text).helping(help));
        }
    }

    pub(super) fn action(&mut self, at: Element<'a>, name: &str) -> Option<OrderAction> {
        match at.attr(name)? {
            "start" => Some(OrderAction::Start),
            "stop" => Some(OrderAction::Stop),
            "promote" => Some(OrderAction::Promote),
            "demote" => Some(OrderAction::Demote),
            other => {
                let known = ["start", "stop", "promote", "demote"];
                self.note(|| {
                    at.problem_of(name, "CRM0008", format!("`{other}` is no action of orders"))
                        .expecting(known.join(", "))
                        .near(nearest(other, known))
                });
                None
            }
        }
    }

    /// Reads an order without its resources.
    pub(super) fn bare_order(&mut self, element: Element<'a>) -> Order {
        let score = self.score(element, "score");
        let kind = match element.attr("kind").map(kind_of) {
            Some(kind) => kind,
            // All other scores, including negative ones, are Mandatory.
            None if score == Some(Score::ZERO) => OrderKind::Optional,
            None => OrderKind::Mandatory,
        };
        Order {
            id: element.word("id").to_owned(),
            kind,
            first_action: self.action(element, "first-action"),
            then_action: self.action(element, "then-action"),
            symmetrical: element.flag("symmetrical"),
            ..Order::default()
        }
    }

    fn order(&mut self, element: Element<'a>, tags: &Tags<'a>) {
        let sets = element.named("resource_set").flat_map(|s| self.set(s, tags)).collect();
        let base = Order { sets, ..self.bare_order(element) };
        self.pairs(element, &base.sets, false);
        if !base.sets.is_empty() {
            self.out.cib.constraints.push(Constraint::Order(base));
            return;
        }
        for first in self.members(element.word("first"), tags) {
            for then in self.members(element.word("then"), tags) {
                if self.known(&first, &then) {
                    let one = Order { first: first.clone(), then, ..base.clone() };
                    self.out.cib.constraints.push(Constraint::Order(self.any_of(element, one)));
                }
            }
        }
    }

    /// Converts an order of two resources with `require-all=false` to sets with one member each.
    fn any_of(&self, element: Element<'_>, order: Order) -> Order {
        let clone =
            matches!(self.index.resource(&self.out.cib, &order.first), Some(Resource::Clone(_)));
        if element.flag("require-all") != Some(false) || !clone {
            return order;
        }
        let set = |resource: &str, action, require_all| ResourceSet {
            id: None,
            members: vec![SetMember { resource: resource.to_owned() }],
            sequential: false,
            require_all,
            role: None,
            action,
            ..ResourceSet::default()
        };
        let sets = vec![
            set(&order.first, order.first_action, false),
            set(&order.then, order.then_action.or(order.first_action), true),
        ];
        Order { sets, first: String::new(), then: String::new(), ..order }
    }

    fn set(&mut self, element: Element<'a>, tags: &Tags<'a>) -> Vec<ResourceSet> {
        let Some(element) = self.resolve(element) else {
            self.wrong(element, format!("no set has the id `{}`", element.word("id-ref")));
            return Vec::new();
        };
        let mut members = Vec::new();
        for child in element.children() {
            if child.name() == "resource_ref" {
                let ids = self.members(child.word("id"), tags);
                members.extend(ids.into_iter().map(|resource| SetMember { resource }));
            } else {
                self.unknown(child, "resource_set");
            }
        }
        members.retain(|m| self.knows(&m.resource));
        let bare = self.bare_set(element);
        let words = SetWords {
            chain: element.flag("sequential") == Some(true),
            ..SetWords::of(&bare.options)
        };
        if let Some(id) = element.attr("id").filter(|_| words != SetWords::default()) {
            self.out.sets.insert(id.to_owned(), words);
        }
        vec![ResourceSet { id: element.owned("id"), members, ..bare }]
    }

    /// Reads a set without its id and members.
    pub(super) fn bare_set(&mut self, element: Element<'a>) -> ResourceSet {
        let score = self.score(element, "score").map(write::score);
        let kind = element.attr("kind").map(|word| kind_word(kind_of(word)));
        ResourceSet {
            sequential: element.flag("sequential").unwrap_or(true),
            require_all: element.flag("require-all").unwrap_or(true),
            role: self.role(element, "role"),
            action: self.action(element, "action"),
            options: NvSet::of(&[
                ("kind", kind),
                ("ordering", element.attr("ordering")),
                ("score", score.as_deref()),
            ]),
            ..ResourceSet::default()
        }
    }

    /// Reads a ticket constraint without its resources.
    pub(super) fn bare_ticket(&mut self, element: Element<'a>) -> RscTicket {
        let (id, ticket) = (element.word("id").to_owned(), element.word("ticket").to_owned());
        let out =
            RscTicket { id, ticket, role: self.role(element, "rsc-role"), ..RscTicket::default() };
        let word = element.attr("loss-policy").unwrap_or_else(|| out.default_loss().word());
        let Some(loss) = LossPolicy::parse(word) else {
            let known = LossPolicy::ALL.map(|(_, word)| word);
            self.note(|| {
                let text = format!("`{word}` is not a valid value for `loss-policy`");
                element
                    .problem_of("loss-policy", "CRM0031", text)
                    .expecting(known.join(", "))
                    .near(nearest(word, known))
            });
            return out;
        };
        RscTicket { loss, ..out }
    }

    fn ticket(&mut self, element: Element<'a>, tags: &Tags<'a>) {
        let mut base = self.bare_ticket(element);
        if base.loss == LossPolicy::Fence && !self.fencing() {
            base.loss = LossPolicy::Stop;
        }
        let role = base.role;
        let mut targets: Vec<(String, Option<Role>)> = Vec::new();
        if let Some(id) = element.attr("rsc") {
            targets.extend(self.members(id, tags).into_iter().map(|id| (id, role)));
        }
        for set in element.named("resource_set") {
            for set in self.set(set, tags) {
                targets.extend(set.members.into_iter().map(|m| (m.resource, set.role)));
            }
        }
        for (rsc, role) in targets {
            self.out.cib.rsc_tickets.push(RscTicket { rsc, role, ..base.clone() });
        }
    }

    /// Returns the resources that an id stands for: those of a tag or template, or the resource
    /// itself.
    fn members(&self, id: &str, tags: &Tags<'a>) -> Vec<String> {
        if self.knows(id) {
            return vec![id.to_owned()];
        }
        if let Some(of) = tags.get(id) {
            return of.iter().map(|m| (*m).to_owned()).collect();
        }
        vec![id.split(':').next().filter(|base| self.knows(base)).unwrap_or(id).to_owned()]
    }
}

/// The target of a location: the resource or pattern, the role, and the matched groups of a
/// pattern.
type Target = (LocationTarget, Option<Role>, Vec<String>);

/// Returns whether the result of a rule depends on the resource that it is evaluated for.
fn asks_the_resource(rule: Element<'_>) -> bool {
    let about = |e: Element<'_>| {
        let names = [e.attr("attribute"), e.attr("score-attribute")];
        e.attr("value-source").is_some_and(|s| s != "literal")
            || names.into_iter().flatten().any(|name| name.contains('%'))
    };
    about(rule) || rule.descendants().any(about)
}

/// The resources of each tag and template.
type Tags<'a> = BTreeMap<&'a str, Vec<&'a str>>;

fn tags<'a>(configuration: Element<'a>) -> Tags<'a> {
    let mut out: Tags<'a> = BTreeMap::new();
    for tag in configuration.child("tags").into_iter().flat_map(|t| t.named("tag")) {
        let refs = tag.named("obj_ref").filter_map(|r| r.attr("id"));
        out.entry(tag.word("id")).or_default().extend(refs);
    }
    for element in configuration.descendants().filter(|e| e.name() == "primitive") {
        if let (Some(template), Some(id)) = (element.attr("template"), element.attr("id")) {
            out.entry(template).or_default().push(id);
        }
    }
    out
}
