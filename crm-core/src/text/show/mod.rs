//! Writes the CIB as configure text, in the layout of crmsh 4.4.1.

mod constraint;
mod definition;
mod resource;
mod words;

use crate::cib::{AclKind, Cib, Definition, Notation, Options, Resource};
use crate::known;
use std::collections::BTreeSet;
use std::fmt;

pub(crate) use definition::permission;
pub(crate) use words::{pair, rules};

/// One object as a statement. It is displayed with its comments and a final line feed.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Object<'a> {
    /// The rank of its kind, and its place among those.
    order: (u8, String),
    /// Its id or name.
    pub name: String,
    /// Its unique name ([`Cib::keys`]).
    pub key: String,
    /// The statement.
    pub text: String,
    /// The comment lines above it.
    pub comments: &'a [String],
}

impl fmt::Display for Object<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.comments.iter().chain([&self.text]).try_for_each(|line| writeln!(f, "{line}"))
    }
}

/// Returns all objects as configure statements. The text is empty for an empty CIB, and otherwise
/// ends with a line feed.
#[must_use]
pub fn show(cib: &Cib) -> String {
    let all = listed(cib);
    let lines = all.iter().flat_map(|object| object.comments.iter().chain([&object.text]));
    lines
        .chain(&cib.notation_of(Notation::END).comments)
        .flat_map(|line| [line.as_str(), "\n"])
        .collect()
}

/// Returns the object with this name as one statement, without comments and the final line feed.
#[must_use]
pub fn show_object(cib: &Cib, id: &str) -> Option<String> {
    objects(cib).into_iter().find(|(name, _)| name == id).map(|(_, text)| text)
}

/// Returns the name and statement of every object, in the order in which it is shown.
#[must_use]
pub fn objects(cib: &Cib) -> Vec<(String, String)> {
    listed(cib).into_iter().map(|object| (object.name, object.text)).collect()
}

/// Returns every object, in the order in which it is shown.
#[must_use]
pub fn listed(cib: &Cib) -> Vec<Object<'_>> {
    let mut list = List { cib, objects: Vec::new() };
    for node in &cib.nodes {
        let key = format!("node:{}", node.name);
        list.keyed((0, node.uuid()), &node.name, key, |notation| resource::node(node, notation));
    }
    for pool in &cib.pools {
        let key = format!("pool:{}", pool.name);
        list.keyed((1, String::new()), &pool.name, key, |_| resource::pool(pool));
    }
    for v in &cib.volumes {
        list.keyed((1, "volume".to_owned()), &v.name, format!("volume:{}", v.name), |_| {
            resource::volume(v)
        });
    }
    cib.primitives()
        .iter()
        .for_each(|p| list.add(3, &p.id, |_| resource::primitive("primitive", p)));
    cib.resources.iter().for_each(|resource| list.holder(resource));
    cib.constraints
        .iter()
        .for_each(|c| list.add(9, c.id(), |notation| constraint::constraint(c, notation)));
    cib.rsc_tickets
        .iter()
        .for_each(|c| list.add(10, &c.id, |notation| constraint::ticket(c, notation)));
    if !cib.fencing.is_empty() {
        list.add(10, known::FENCING, |_| constraint::fencing(&cib.fencing));
    }
    for (rank, kind) in (11..).zip(Options::ALL) {
        let blocks = kind.of(cib).blocks();
        // Of two sets with the same name the later one wins, so their order has to stay.
        let mut names = BTreeSet::new();
        let free = blocks
            .iter()
            .all(|b| b.reference.is_none() && b.pairs.iter().all(|p| names.insert(&p.name)));
        for (at, block) in blocks.iter().enumerate() {
            let (name, order) = (kind.name_of(block), format!("{:09}", if free { 0 } else { at }));
            list.keyed((rank, order), &name, name.clone(), |_| definition::options(kind, block));
        }
    }
    for one in &cib.definitions {
        let rank = match one {
            Definition::Template(_) => 2,
            Definition::Tag { .. } => 8,
            Definition::Acl(acl) => 14 + u8::from(acl.kind != AclKind::Role),
            Definition::Alert(_) => 16,
        };
        list.keyed((rank, String::new()), one.id(), one.key(), |notation| {
            definition::definition(one, notation)
        });
    }
    list.objects.sort();
    list.objects
}

struct List<'a> {
    cib: &'a Cib,
    objects: Vec<Object<'a>>,
}

impl List<'_> {
    fn keyed(
        &mut self,
        order: (u8, String),
        name: &str,
        key: String,
        text: impl Fn(&Notation) -> String,
    ) {
        let notation = self.cib.notation_of(&key);
        let (name, text, comments) = (name.to_owned(), text(notation), &notation.comments);
        self.objects.push(Object { order, name, key, text, comments });
    }

    fn add(&mut self, rank: u8, id: &str, text: impl Fn(&Notation) -> String) {
        self.keyed((rank, String::new()), id, id.to_owned(), text);
    }

    fn holder(&mut self, resource: &Resource) {
        match resource {
            Resource::Primitive(_) => {}
            Resource::Bundle(b) => self.add(4, &b.id, |notation| resource::bundle(b, notation)),
            Resource::Group(g) => self.add(5, &g.id, |notation| resource::group(g, notation)),
            Resource::Clone(c) => {
                self.holder(&c.child);
                self.add(if c.ms { 6 } else { 7 }, &c.id, |notation| resource::clone(c, notation));
            }
        }
    }
}
