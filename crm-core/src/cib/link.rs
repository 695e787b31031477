//! Follows references and templates, so that `agent` and `pairs` hold what applies (ADR-0027).

use super::configuration::Cib;
use super::nv::by_precedence;
use super::{Block, Constraint, Notation, Nv, NvSet, Options, Pair, Primitive, Rule, element_of};
use std::collections::{BTreeMap, BTreeSet};

/// A part of an object that has an id or refers to one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Link {
    /// The id of the object.
    pub object: String,
    /// The XML element of the part.
    pub element: &'static str,
    /// The id.
    pub id: String,
}

/// Finds the parts that references mean without naming their id: by the id of their object, or by
/// the id that they get in XML.
struct Namer {
    /// By element and reference: the id of the part, once it is found.
    open: BTreeMap<(&'static str, String), Option<String>>,
}

impl Namer {
    /// Gives a part its default id if a reference means it. Returns the id that it has in XML.
    fn name(
        &mut self,
        element: &'static str,
        object: &str,
        default: String,
        id: &mut Option<String>,
    ) -> String {
        let own = id.clone().unwrap_or(default);
        for wanted in [object, &own] {
            if let Some(found @ None) = self.open.get_mut(&(element, wanted.to_owned())) {
                *found = Some(own.clone());
                *id = Some(own.clone());
            }
        }
        own
    }

    fn follow(&self, element: &'static str, reference: &mut Option<String>) {
        if let Some(Some(id)) = reference.clone().and_then(|id| self.open.get(&(element, id))) {
            *reference = Some(id.clone());
        }
    }

    fn rules(&mut self, object: &str, owner: &str, rules: &mut [Rule]) {
        rules.iter_mut().for_each(|rule| self.follow("rule", &mut rule.reference));
        for (at, rule) in rules.iter_mut().filter(|rule| rule.reference.is_none()).enumerate() {
            self.name("rule", object, numbered(format!("{owner}-rule"), at), &mut rule.id);
        }
    }

    fn blocks(&mut self, object: &str, keyword: &str, blocks: &mut [Block]) {
        let element = element_of(keyword);
        blocks.iter_mut().for_each(|block| self.follow(element, &mut block.reference));
        for (at, block) in blocks.iter_mut().filter(|block| block.reference.is_none()).enumerate() {
            let id = match Options::ALL.iter().find(|options| options.word() == keyword) {
                Some(options) => options.name_of(block),
                None => self.name(
                    element,
                    object,
                    numbered(format!("{object}-{element}"), at),
                    &mut block.id,
                ),
            };
            self.rules(object, &id, &mut block.rules);
            for pair in block.pairs.iter_mut().filter(|pair| pair.reference.is_none()) {
                self.name("nvpair", "", format!("{id}-{}", pair.name), &mut pair.id);
            }
        }
    }

    fn visit(&mut self, cib: &mut Cib) {
        for (object, keyword, set) in cib.sets_mut().into_iter().filter(|set| set.1 != "op") {
            set.change(|blocks| self.blocks(object, keyword, blocks));
        }
        for constraint in &mut cib.constraints {
            if let Constraint::Location(c) = constraint {
                self.rules(&c.id, &c.id, &mut c.rules);
            }
        }
        for p in cib.primitives_mut() {
            self.follow("operations", &mut p.shared.ops_reference);
            if !p.ops.is_empty() {
                self.name(
                    "operations",
                    &p.id,
                    format!("{}-operations", p.id),
                    &mut p.shared.ops_id,
                );
            }
        }
    }
}

/// Returns the default id of the first, second, .. part with the same name.
pub(crate) fn numbered(id: String, index: usize) -> String {
    match index.checked_sub(1) {
        Some(number) => format!("{id}-{number}"),
        None => id,
    }
}

/// The blocks and pairs that have an id.
#[derive(Default)]
struct Targets {
    blocks: BTreeMap<String, Block>,
    pairs: BTreeMap<String, Nv>,
}

impl Targets {
    fn of(cib: &Cib) -> Self {
        let mut out = Self::default();
        for (object, keyword, set) in cib.sets() {
            for block in set.blocks().iter() {
                out.blocks.extend(block_id(object, keyword, block).map(|id| (id, block.clone())));
                out.pairs.extend(block.pairs.iter().filter_map(|p| Some((p.id.clone()?, p.nv()))));
            }
        }
        out
    }

    fn pair(&self, pair: &Pair) -> Option<Nv> {
        let Some(id) = &pair.reference else { return Some(pair.nv()) };
        let target = self.pairs.get(id)?.clone();
        Some(if pair.name.is_empty() { target } else { Nv { name: pair.name.clone(), ..target } })
    }

    fn resolve(&self, keyword: &str, set: &mut NvSet) {
        let Some(written) = set.written.take() else { return };
        *set = NvSet::of_blocks(written.clone());
        let target = |block: &Block| self.blocks.get(block.reference.as_ref()?);
        let mut blocks = by_precedence(written.iter().map(|block| target(block).unwrap_or(block)));
        // The cluster's own set of properties wins over all others.
        blocks.sort_by_key(|block| keyword == "property" && block.id.is_some());
        set.pairs.clear();
        set.fill(blocks.iter().flat_map(|block| &block.pairs).filter_map(|pair| self.pair(pair)));
    }
}

fn is_option(keyword: &str) -> bool {
    Options::ALL.iter().any(|options| options.word() == keyword)
}

fn block_id(object: &str, keyword: &str, block: &Block) -> Option<String> {
    let by_object = is_option(keyword) && block.reference.is_none();
    block.id.clone().or_else(|| by_object.then(|| object.to_owned()))
}

fn inherit(p: &mut Primitive, template: &Primitive) {
    p.agent = template.agent.clone();
    for (own, more) in [
        (&mut p.params, &template.params),
        (&mut p.meta, &template.meta),
        (&mut p.utilization, &template.utilization),
    ] {
        own.written = Some(own.blocks().into_owned());
        own.id = None;
        own.fill(more.pairs.iter().cloned());
    }
}

impl Cib {
    /// Returns the parts of objects that have an id, and the references to such parts and to
    /// templates.
    #[must_use]
    pub fn links(&self) -> (Vec<Link>, Vec<Link>) {
        let (mut ids, mut references) = (Vec::new(), Vec::new());
        let mut add = |object: &str, element, id: &Option<String>, reference: &Option<String>| {
            let link = |id| Link { object: object.to_owned(), element, id };
            ids.extend(id.clone().map(link));
            references.extend(reference.clone().map(link));
        };
        for (object, keyword, set) in self.sets() {
            if set.written.is_none() && set.id.is_none() && !is_option(keyword) {
                continue;
            }
            let plain = Block { id: set.id.clone(), ..Block::default() };
            let plain = (set.written.is_none() && !set.is_blank()).then_some(&plain);
            for block in set.written.iter().flatten().chain(plain) {
                add(
                    object,
                    element_of(keyword),
                    &block_id(object, keyword, block),
                    &block.reference,
                );
                block.pairs.iter().for_each(|p| add(object, "nvpair", &p.id, &p.reference));
            }
        }
        for (object, rule) in self.rules() {
            add(object, "rule", &rule.id, &rule.reference);
        }
        self.templates().for_each(|t| add(&t.id, "template", &Some(t.id.clone()), &None));
        for p in self.primitives().into_iter().chain(self.templates()) {
            add(&p.id, "operations", &p.shared.ops_id, &p.shared.ops_reference);
            add(&p.id, "template", &None, &p.shared.template);
        }
        (ids, references)
    }

    /// Returns the references that lead nowhere.
    #[must_use]
    pub fn dangling(&self) -> Vec<Link> {
        let (ids, mut references) = self.links();
        let ids: BTreeSet<_> = ids.iter().map(|link| (link.element, link.id.as_str())).collect();
        references.retain(|link| !ids.contains(&(link.element, &link.id)));
        references
    }

    /// Returns the pairs that a set has only while a rule holds, also through references.
    #[must_use]
    pub fn conditional_pairs(&self, set: &NvSet) -> Vec<Nv> {
        let mut blocks: Vec<&Block> = set.conditional().collect();
        for own in set.written.iter().flatten().filter(|own| own.reference.is_some()) {
            let all = self.sets().into_iter().flat_map(|(_, _, set)| set.conditional());
            blocks.extend(all.filter(|other| other.id == own.reference));
        }
        blocks
            .iter()
            .flat_map(|block| &block.pairs)
            .filter(|pair| !pair.name.is_empty())
            .map(Pair::nv)
            .collect()
    }

    /// Returns a copy without the values that [`Self::link`] derives from other objects.
    pub(crate) fn unlinked(&self) -> Self {
        let mut out = self.clone();
        out.sets_mut()
            .into_iter()
            .filter(|set| set.2.written.is_some())
            .for_each(|(_, _, set)| set.change(|_| ()));
        for p in out.primitives_mut().into_iter().filter(|p| p.shared.template.is_some()) {
            p.agent = super::AgentName::default();
        }
        out
    }

    /// Brings the derived values up to date after a change. It does not change a configuration
    /// that a version without references could hold.
    pub fn link(&mut self) {
        let open = self.dangling().into_iter().map(|link| ((link.element, link.id), None));
        let mut namer = Namer { open: open.collect() };
        if !namer.open.is_empty() {
            // The second visit finds the references that come before their targets.
            namer.visit(self);
            namer.visit(self);
        }
        for options in Options::ALL {
            let blocks = options.of_mut(self).written.iter_mut().flatten();
            let unnamed = blocks.filter(|block| block.id.is_none() && block.reference.is_none());
            for block in unnamed.skip(1) {
                let name = block.pairs.first().map_or("more", |pair| &pair.name);
                block.id = Some(format!("{}-for-{name}", options.default_id()));
            }
        }
        if self.sets().iter().any(|(_, _, set)| set.written.is_some()) {
            let targets = Targets::of(self);
            self.sets_mut().into_iter().for_each(|(_, keyword, set)| targets.resolve(keyword, set));
        }
        // A set that others share stays a block, so that a new value gets a block of its own.
        let shared: BTreeSet<String> = self.links().1.into_iter().map(|link| link.id).collect();
        for (_, _, set) in self
            .sets_mut()
            .into_iter()
            .filter(|s| s.2.id.as_ref().is_some_and(|id| shared.contains(id)))
        {
            (set.written, set.id) = (Some(set.blocks().into_owned()), None);
        }
        let templates: Vec<Primitive> = self.templates().cloned().collect();
        for p in self.primitives_mut() {
            if let Some(template) =
                templates.iter().find(|t| p.shared.template.as_ref() == Some(&t.id))
            {
                inherit(p, template);
            }
        }
        if !self.notation.is_empty() {
            let keys: BTreeSet<String> = self.keys().into_iter().collect();
            self.notation.retain(|key, _| key == Notation::END || keys.contains(key));
        }
    }
}
