//! Splits a configuration into objects that refer to each other by name, and builds a configuration
//! from such objects.

use crate::cib::{
    Block, Cib, CloneResource, Constraint, Definition, FencingRule, Group, Node, Nv, Options, Pool,
    Primitive, Resource, RscTicket, Volume,
};
use crate::known::FENCING;
use crate::text::show::pair;
use crate::text::{BundleStatement, CloneStatement, GroupStatement, listed};
use std::collections::{BTreeMap, BTreeSet};

/// Namespaces of objects, in the order in which objects are shown.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Space {
    Node,
    Pool,
    Volume,
    /// Resources, constraints, definitions, and option sets that are merged as a whole.
    Object,
    Fencing,
    /// The id of an option set.
    SetId,
    Option(Options),
}

/// The unique name of an object.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    space: Space,
    id: String,
}

impl Key {
    fn new(space: Space, id: &str) -> Self {
        Self { space, id: id.to_owned() }
    }

    /// Returns the name as users write it.
    pub(super) fn name(&self) -> String {
        match self.space {
            Space::Option(set @ (Options::RscDefaults | Options::OpDefaults)) => {
                format!("{}.{}", set.word(), self.id)
            }
            Space::SetId => format!("{}.id", self.id),
            Space::Option(Options::Property)
            | Space::Node
            | Space::Pool
            | Space::Volume
            | Space::Object
            | Space::Fencing => self.id.clone(),
        }
    }
}

/// An object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Piece {
    Node(Node),
    Pool(Pool),
    Volume(Volume),
    Primitive(Primitive),
    Group(GroupStatement),
    Clone(CloneStatement),
    Bundle(Box<BundleStatement>),
    Constraint(Constraint),
    Ticket(RscTicket),
    Fencing(Vec<FencingRule>),
    SetId(String),
    Option(Nv),
    Block(Options, Block),
    Definition(Definition),
}

/// All objects of a configuration, in document order.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Flat {
    pub(super) order: Vec<Key>,
    pub(super) pieces: BTreeMap<Key, Piece>,
}

impl Flat {
    pub(super) fn of(cib: &Cib) -> Self {
        // An object does not change when one changes that it takes values from.
        let cib = &cib.unlinked();
        let mut out = Self::default();
        for node in &cib.nodes {
            out.add(Space::Node, &node.name, Piece::Node(node.clone()));
        }
        for pool in &cib.pools {
            out.add(Space::Pool, &pool.name, Piece::Pool(pool.clone()));
        }
        for volume in &cib.volumes {
            out.add(Space::Volume, &volume.name, Piece::Volume(volume.clone()));
        }
        for resource in &cib.resources {
            out.resource(resource);
        }
        for constraint in &cib.constraints {
            out.add(Space::Object, constraint.id(), Piece::Constraint(constraint.clone()));
        }
        for ticket in &cib.rsc_tickets {
            out.add(Space::Object, &ticket.id, Piece::Ticket(ticket.clone()));
        }
        if !cib.fencing.is_empty() {
            out.add(Space::Fencing, FENCING, Piece::Fencing(cib.fencing.clone()));
        }
        for one in &cib.definitions {
            out.add(Space::Object, &one.key(), Piece::Definition(one.clone()));
        }
        for set in Options::ALL {
            let (options, others) = split(cib, set);
            if let Some(id) = &options.id {
                out.add(Space::SetId, set.word(), Piece::SetId(id.clone()));
            }
            for nv in &options.pairs {
                out.add(Space::Option(set), &nv.name, Piece::Option(nv.clone()));
            }
            for block in others {
                out.add(Space::Object, &set.name_of(&block), Piece::Block(set, block));
            }
        }
        out
    }

    fn add(&mut self, space: Space, id: &str, piece: Piece) {
        let key = Key::new(space, id);
        self.order.push(key.clone());
        self.pieces.insert(key, piece);
    }

    fn resource(&mut self, resource: &Resource) {
        let piece = match resource {
            Resource::Primitive(primitive) => Piece::Primitive(primitive.clone()),
            Resource::Group(group) => {
                for member in &group.members {
                    self.add(Space::Object, &member.id, Piece::Primitive(member.clone()));
                }
                Piece::Group(GroupStatement {
                    id: group.id.clone(),
                    description: group.description.clone(),
                    members: group.members.iter().map(|m| m.id.clone()).collect(),
                    params: group.params.clone(),
                    meta: group.meta.clone(),
                })
            }
            Resource::Clone(clone) => {
                self.resource(&clone.child);
                Piece::Clone(CloneStatement {
                    id: clone.id.clone(),
                    description: clone.description.clone(),
                    child: clone.child.id().to_owned(),
                    ms: clone.ms,
                    params: clone.params.clone(),
                    meta: clone.meta.clone(),
                })
            }
            Resource::Bundle(bundle) => {
                let mut bundle = (**bundle).clone();
                let child = bundle.child.take();
                if let Some(child) = &child {
                    self.add(Space::Object, &child.id, Piece::Primitive(child.clone()));
                }
                let child = child.map(|child| child.id);
                Piece::Bundle(Box::new(BundleStatement { bundle, child }))
            }
        };
        self.add(Space::Object, resource.id(), piece);
    }
}

/// Returns the options that are merged one by one, and the other sets. The former are those of
/// the cluster's own set of properties, or else of the first set, if it is plain.
fn split(cib: &Cib, kind: Options) -> (crate::cib::NvSet, Vec<Block>) {
    let mut blocks = kind.of(cib).blocks().into_owned();
    let own = blocks
        .iter()
        .position(|block| kind == Options::Property && block.id.is_none())
        .unwrap_or(0);
    let plain = blocks.get(own).is_some_and(Block::is_plain).then(|| blocks.remove(own));
    (crate::cib::NvSet::of_blocks(Vec::from_iter(plain)), blocks)
}

/// Returns the statements of all objects, as configure text.
pub(super) fn texts(cib: &Cib) -> BTreeMap<Key, String> {
    let mut out = BTreeMap::new();
    for object in listed(cib) {
        let key = match object.text.split(' ').next().unwrap_or_default() {
            "node" => Key::new(Space::Node, &object.name),
            "pool" => Key::new(Space::Pool, &object.name),
            "volume" => Key::new(Space::Volume, &object.name),
            FENCING => Key::new(Space::Fencing, FENCING),
            _ => Key::new(Space::Object, &object.key),
        };
        out.insert(key, object.text);
    }
    for set in Options::ALL {
        let (options, _) = split(cib, set);
        let word = set.word();
        if let Some(id) = &options.id {
            out.insert(Key::new(Space::SetId, word), format!("{word} {id}:"));
        }
        for nv in &options.pairs {
            let text = format!("{word} {}", pair(nv));
            out.insert(Key::new(Space::Option(set), &nv.name), text);
        }
    }
    out
}

/// Returns the ids of all resources that are inside another one. Adds resources with two parents
/// to `faults`.
fn inside(pieces: &BTreeMap<Key, Piece>, faults: &mut Vec<String>) -> BTreeSet<String> {
    let mut holders: BTreeMap<&str, &str> = BTreeMap::new();
    for (key, piece) in pieces {
        let names: Vec<&str> = match piece {
            Piece::Group(group) => group.members.iter().map(String::as_str).collect(),
            Piece::Clone(clone) => vec![&clone.child],
            Piece::Bundle(bundle) => bundle.child.iter().map(String::as_str).collect(),
            Piece::Node(_)
            | Piece::Pool(_)
            | Piece::Volume(_)
            | Piece::Primitive(_)
            | Piece::Constraint(_)
            | Piece::Ticket(_)
            | Piece::Fencing(_)
            | Piece::Block(..)
            | Piece::Definition(_)
            | Piece::SetId(_)
            | Piece::Option(_) => Vec::new(),
        };
        for name in names {
            if let Some(other) = holders.insert(name, &key.id) {
                faults.push(format!("{name} would be in {other} and in {}", key.id));
            }
        }
    }
    holders.into_keys().map(str::to_owned).collect()
}

/// Builds resources, and removes from `pieces` the objects that it has used.
struct Builder {
    pieces: BTreeMap<Key, Piece>,
    faults: Vec<String>,
}

impl Builder {
    fn take(&mut self, id: &str) -> Option<Piece> {
        self.pieces.remove(&Key::new(Space::Object, id))
    }

    fn primitive(&mut self, holder: &str, id: &str) -> Option<Primitive> {
        match self.take(id) {
            Some(Piece::Primitive(primitive)) => return Some(primitive),
            Some(_) => self.faults.push(format!("{id} in {holder} is no primitive")),
            None => self.faults.push(format!("{holder} holds {id}, which is not there")),
        }
        None
    }

    fn group(&mut self, statement: GroupStatement) -> Group {
        let GroupStatement { id, description, members, params, meta } = statement;
        let members = members.iter().filter_map(|m| self.primitive(&id, m)).collect();
        Group { id, description, members, params, meta }
    }

    fn clone_of(&mut self, statement: CloneStatement) -> Option<CloneResource> {
        let CloneStatement { id, description, child, ms, params, meta } = statement;
        let child = match self.take(&child) {
            Some(Piece::Primitive(primitive)) => Resource::Primitive(primitive),
            Some(Piece::Group(group)) => Resource::Group(self.group(group)),
            Some(_) => {
                self.faults.push(format!("{child} in {id} is neither primitive nor group"));
                return None;
            }
            None => {
                self.faults.push(format!("{id} holds {child}, which is not there"));
                return None;
            }
        };
        Some(CloneResource { id, description, child: Box::new(child), ms, params, meta })
    }

    fn place(&mut self, cib: &mut Cib, space: Space, piece: Piece) {
        match (space, piece) {
            (_, Piece::Node(node)) => cib.nodes.push(node),
            (_, Piece::Pool(pool)) => cib.pools.push(pool),
            (_, Piece::Volume(volume)) => cib.volumes.push(volume),
            (_, Piece::Primitive(primitive)) => {
                cib.resources.push(Resource::Primitive(primitive));
            }
            (_, Piece::Group(group)) => {
                let group = self.group(group);
                cib.resources.push(Resource::Group(group));
            }
            (_, Piece::Clone(clone)) => {
                cib.resources.extend(self.clone_of(clone).map(Resource::Clone));
            }
            (_, Piece::Bundle(statement)) => {
                let BundleStatement { mut bundle, child } = *statement;
                bundle.child = child.and_then(|child| self.primitive(&bundle.id, &child));
                cib.resources.push(Resource::Bundle(Box::new(bundle)));
            }
            (_, Piece::Constraint(constraint)) => cib.constraints.push(constraint),
            (_, Piece::Ticket(ticket)) => cib.rsc_tickets.push(ticket),
            (_, Piece::Fencing(rules)) => cib.fencing = rules,
            (Space::Option(set), Piece::Option(nv)) => set.of_mut(cib).pairs.push(nv),
            (_, Piece::Definition(one)) => cib.definitions.push(one),
            (_, Piece::Block(set, block)) => set.of_mut(cib).change(|blocks| blocks.push(block)),
            (_, Piece::SetId(_) | Piece::Option(_)) => {}
        }
    }
}

/// Builds a configuration from the objects, in this order. Fails with a list of the objects that do
/// not fit.
pub(super) fn build(order: &[Key], pieces: BTreeMap<Key, Piece>) -> Result<Cib, Vec<String>> {
    let mut faults = Vec::new();
    let held = inside(&pieces, &mut faults);
    if !faults.is_empty() {
        return Err(faults);
    }
    let mut builder = Builder { pieces, faults };
    let mut cib = Cib::default();
    // Single options go into the first set, so they come before whole sets.
    let mut order = Vec::from_iter(order);
    order.sort_by_key(|key| matches!(builder.pieces.get(key), Some(Piece::Block(..))));
    for key in order {
        if key.space == Space::Object && held.contains(&key.id) {
            continue;
        }
        match builder.pieces.remove(key) {
            Some(Piece::SetId(id)) => {
                for set in Options::ALL.into_iter().filter(|set| set.word() == key.id) {
                    set.of_mut(&mut cib).id = Some(id.clone());
                }
            }
            Some(piece) => builder.place(&mut cib, key.space, piece),
            None => {}
        }
    }
    if builder.faults.is_empty() { Ok(cib) } else { Err(builder.faults) }
}
