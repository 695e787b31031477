//! Converts a CIB to YAML.

use super::tree::{Map, Tree};
use crate::cib::{
    Acl, Alert, AlertPart, Block, Bundle, Cib, CloneResource, Constraint, FencingRule,
    FencingTarget, Group, LocationTarget, Node, Notation, NvSet, Op, OrderAction, OrderKind,
    Primitive, Resource, ResourceSet, Role, RscTicket, Rule, Score, Volume, kind_word, show_size,
};
use crate::text::show;

/// Returns the CIB as a YAML document. An empty CIB gives `{}`.
///
/// # Panics
/// Never: text keys and scalars can always be written to a string.
#[must_use]
pub fn to_yaml(cib: &Cib) -> String {
    let mut out = Map::default();
    out.put("cluster", set(&cib.properties));
    let mut defaults = Map::default();
    defaults.put("resources", set(&cib.rsc_defaults));
    defaults.put("operations", set(&cib.op_defaults));
    out.put("defaults", defaults.tree());
    out.put("nodes", Tree::Map(cib.nodes.iter().map(node).collect()));
    let able = cib.nodes.iter().filter(|n| !n.utilization.is_blank());
    let able = able.map(|n| (n.name.clone(), set(&n.utilization)));
    out.put("capacities", Tree::Map(able.collect()));
    let pools = cib.pools.iter().map(|pool| {
        let sites =
            pool.sites.iter().map(|(node, site)| (node.clone(), Tree::text(site.to_string())));
        (pool.name.clone(), Tree::Map(sites.collect()))
    });
    out.put("pools", Tree::Map(pools.collect()));
    let volumes = cib.volumes.iter().map(|v| (v.name.clone(), volume(v)));
    out.put("volumes", Tree::Map(volumes.collect()));
    let templates = cib.templates().map(|template| settings("template", template));
    out.put("resources", Tree::List(templates.chain(cib.resources.iter().map(resource)).collect()));
    let constraints =
        cib.constraints.iter().map(constraint).chain(cib.rsc_tickets.iter().map(ticket));
    out.put("constraints", Tree::List(constraints.collect()));
    out.put("fencing", Tree::List(cib.fencing.iter().map(fencing).collect()));
    let (mut tags, mut notations) = (Map::default(), Map::default());
    cib.tags().for_each(|(id, members)| tags.list(id, members));
    out.put("tags", tags.tree());
    out.put("alerts", Tree::Map(cib.alerts().map(alert).collect()));
    out.put("access", Tree::List(cib.acls().map(access).collect()));
    cib.notation.iter().for_each(|(key, one)| notations.put(key, notation(one)));
    out.put("notation", notations.tree());
    let text = serde_saphyr::to_string(&out.tree())
        .expect("maps with text keys, lists and scalars can all be written to a string");
    // The reader knows in which line each object begins.
    let commented = cib.notation.values().any(|notation| !notation.comments.is_empty());
    match commented.then(|| super::read::placed("", &text, None)) {
        Some(Ok((_, _, starts))) => super::comments::insert(&text, &starts, cib),
        Some(Err(_)) | None => text,
    }
}

fn notation(notation: &Notation) -> Tree {
    let mut out = Map::default();
    out.flag("new-roles", notation.new_roles.then_some(true));
    out.flag("implied", notation.implied.then_some(true));
    out.list("sections", &notation.sections);
    out.tree()
}

fn node(node: &Node) -> (String, Tree) {
    let mut own = Map::default();
    own.option("$id", Some(node.uuid()).filter(|id| node.id != 0 || *id != node.name).as_deref());
    own.option("$type", node.details.get("type"));
    own.option("$description", node.details.get("description"));
    let blocks = node.attributes.blocks();
    let blocks = blocks.iter().map(block);
    let tree = match node.attributes.written.is_none() && node.attributes.id.is_none() {
        true => Tree::Map(own.0.into_iter().chain(blocks.flat_map(|map| map.0)).collect()),
        false => Tree::List([own].into_iter().chain(blocks).map(Map::tree).collect()),
    };
    (node.name.clone(), tree)
}

/// Returns rules as in the configure text, without the first `rule`.
fn rules(all: &[Rule]) -> Option<String> {
    show::rules(all, " ").strip_prefix(" rule ").map(str::to_owned)
}

fn block(block: &Block) -> Map {
    let mut out = Map::default();
    out.option("$id", block.id.as_deref());
    out.option("$id-ref", block.reference.as_deref());
    out.option("$score", block.score.map(|score| score.to_string()).as_deref());
    out.option("$rule", rules(&block.rules).as_deref());
    block.pairs.iter().for_each(|pair| out.put(&pair.key(), Tree::Scalar(pair.value.clone())));
    out
}

fn set(set: &NvSet) -> Tree {
    match &*set.blocks() {
        [] => Tree::Map(Vec::new()),
        [one] if *one != Block::default() => block(one).tree(),
        all => Tree::List(all.iter().map(|one| block(one).tree()).collect()),
    }
}

fn alert(alert: &Alert) -> (String, Tree) {
    let part = |name: &str, part: &AlertPart| {
        let mut out = Map::default();
        out.text(name, &part.value);
        out.option("description", part.description.as_deref());
        out.put("attributes", set(&part.attributes));
        out.put("meta", set(&part.meta));
        out
    };
    let mut out = part("path", &alert.agent);
    out.list("select", &alert.select);
    out.list("watched", &alert.watched);
    out.put(
        "to",
        Tree::List(alert.recipients.iter().map(|one| part("value", one).tree()).collect()),
    );
    (alert.id.clone(), out.tree())
}

fn access(acl: &Acl) -> Tree {
    let mut out = Map::default();
    out.text(["role", "user", "group", "old-user"][acl.kind as usize], &acl.id);
    out.option("name", acl.name.as_deref());
    out.option("description", acl.description.as_deref());
    out.list("roles", &acl.roles);
    out.list("permissions", acl.permissions.iter().map(show::permission));
    out.tree()
}

fn volume(v: &Volume) -> Tree {
    let mut out = Map::default();
    out.text("size", if v.size_bytes == 0 { "auto".to_owned() } else { show_size(v.size_bytes) });
    out.text("device", &v.device);
    if v.port != 0 {
        out.text("port", v.port.to_string());
    }
    if v.day0 != 0 {
        out.text("day0", format!("{:016X}", v.day0));
    }
    if v.small_sectors {
        out.text("small-sectors", "true");
    }
    if v.assume_clean {
        out.text("assume-clean", "true");
    }
    let replica = |r: &crate::cib::Replica| (r.node.clone(), Tree::text(&r.disk));
    let named = v.replicas.iter().filter(|replica| !replica.node.is_empty());
    out.put("replicas", Tree::Map(named.map(replica).collect()));
    if let Some((count, pool)) = v.unplaced() {
        out.text("replica-count", count.to_string());
        out.text("pool", pool);
    }
    if !v.far.is_empty() {
        out.list("far", &v.far);
    }
    let options = v.options.0.iter().map(|(name, text)| (name.clone(), Tree::text(text)));
    out.put("options", Tree::Map(options.collect()));
    out.tree()
}

fn fencing(rule: &FencingRule) -> Tree {
    let mut out = Map::default();
    match &rule.target {
        FencingTarget::Every => {}
        FencingTarget::Node(name) => out.text("node", name),
        FencingTarget::Pattern(regex) => out.text("pattern", regex),
        FencingTarget::Attribute { name, value } => {
            out.put("attribute", Tree::Map(vec![(name.clone(), Tree::text(value))]));
        }
    }
    let level = |level: &Vec<String>| Tree::List(level.iter().map(Tree::text).collect());
    out.put("levels", Tree::List(rule.levels.iter().map(level).collect()));
    out.tree()
}

fn resource(resource: &Resource) -> Tree {
    match resource {
        Resource::Primitive(p) => primitive(p),
        Resource::Group(g) => group(g),
        Resource::Clone(c) => clone(c),
        Resource::Bundle(b) => bundle(b),
    }
}

fn primitive(p: &Primitive) -> Tree {
    settings("primitive", p)
}

fn settings(kind: &str, p: &Primitive) -> Tree {
    let mut out = Map::default();
    out.text(kind, &p.id);
    out.text(
        "agent",
        p.shared.template.as_ref().map_or_else(|| p.agent.to_string(), |id| format!("@{id}")),
    );
    out.option("description", p.description.as_deref());
    for section in p.sections() {
        let operations = || Tree::List(p.ops.iter().map(operation).collect());
        out.put(section.word(), p.set_of(section).map_or_else(operations, set));
    }
    out.option("operations-id", p.shared.ops_id.as_deref());
    out.option("operations-of", p.shared.ops_reference.as_deref());
    out.list("layout", p.layout.iter().map(|section| section.word()));
    out.tree()
}

fn operation(op: &Op) -> Tree {
    let mut out = Map(vec![(op.name.clone(), set(&op.attrs))]);
    out.put("op_params", set(&op.params));
    out.put("op_meta", set(&op.meta));
    out.tree()
}

fn group(g: &Group) -> Tree {
    let mut out = Map::default();
    out.text("group", &g.id);
    out.option("description", g.description.as_deref());
    out.put("params", set(&g.params));
    out.put("meta", set(&g.meta));
    out.0.push(("members".to_owned(), Tree::List(g.members.iter().map(primitive).collect())));
    out.tree()
}

fn bundle(b: &Bundle) -> Tree {
    let mut out = Map::default();
    out.text("bundle", &b.id);
    out.option("description", b.description.as_deref());
    out.put(b.container.engine.name(), set(&b.container.attrs));
    if let Some(network) = &b.network {
        out.0.push(("network".to_owned(), set(&network.attrs)));
        let port = |p: &crate::cib::PortMapping| (p.id.clone(), set(&p.attrs));
        out.put("ports", Tree::Map(network.ports.iter().map(port).collect()));
    }
    let mapping = |s: &crate::cib::StorageMapping| (s.id.clone(), set(&s.attrs));
    out.put("storage", Tree::Map(b.storage.iter().map(mapping).collect()));
    out.put("meta", set(&b.meta));
    if let Some(child) = &b.child {
        out.put("of", primitive(child));
    }
    out.tree()
}

fn clone(c: &CloneResource) -> Tree {
    let mut out = Map::default();
    out.text(if c.ms { "promotable" } else { "clone" }, &c.id);
    out.option("description", c.description.as_deref());
    out.put("params", set(&c.params));
    out.put("meta", set(&c.meta));
    out.put("of", resource(&c.child));
    out.tree()
}

const fn role_word(role: Role) -> &'static str {
    match role {
        Role::Stopped => "stopped",
        Role::Started => "started",
        Role::Unpromoted => "unpromoted",
        Role::Promoted => "promoted",
    }
}

fn member(id: &str, word: Option<&str>, instance: Option<u32>) -> String {
    let word = word.map(str::to_owned).or_else(|| instance.map(|number| number.to_string()));
    word.map_or_else(|| id.to_owned(), |word| format!("{id}:{word}"))
}

fn sets(sets: &[ResourceSet]) -> Tree {
    let one = |set: &ResourceSet| {
        let mut out = Map::default();
        let members = set.members.iter().map(|m| Tree::text(&m.resource));
        out.put("resources", Tree::List(members.collect()));
        out.option("role", set.role.map(role_word));
        out.option("action", set.action.map(OrderAction::word));
        set.options.pairs.iter().for_each(|nv| out.option(&nv.name, nv.value.as_deref()));
        if !set.sequential {
            out.text("sequential", "false");
        }
        if !set.require_all {
            out.text("require-all", "false");
        }
        out.tree()
    };
    Tree::List(sets.iter().map(one).collect())
}

fn constraint(constraint: &Constraint) -> Tree {
    let mut out = Map::default();
    out.text("id", constraint.id());
    let kind = match constraint {
        Constraint::Location(c) => {
            match &c.target {
                LocationTarget::Resource(id) => out.text("resource", id),
                LocationTarget::Pattern(regex) => out.text("pattern", regex),
                LocationTarget::Sets(all) => out.put("sets", sets(all)),
            }
            out.option("role", c.role.map(role_word));
            if c.rules.is_empty() {
                out.text("node", &c.node);
                out.text("score", c.score.to_string());
            }
            out.list("rules", c.rules.chunks(1).filter_map(rules));
            out.option("discovery", c.discovery.as_deref());
            "location"
        }
        Constraint::Colocation(c) => {
            if c.sets.is_empty() {
                out.text(
                    "follower",
                    member(&c.rsc, c.rsc_role.map(role_word), c.legacy.instances[0]),
                );
                out.text(
                    "leader",
                    member(&c.with, c.with_role.map(role_word), c.legacy.instances[1]),
                );
            }
            if c.score != Score::INF {
                out.text("score", c.score.to_string());
            }
            out.option("node-attribute", c.node_attribute.as_deref());
            out.flag("influence", c.influence);
            out.put("sets", sets(&c.sets));
            "colocate"
        }
        Constraint::Order(c) => {
            if c.kind != OrderKind::Mandatory {
                out.text("kind", kind_word(c.kind).to_ascii_lowercase());
            }
            if c.sets.is_empty() {
                out.text(
                    "first",
                    member(&c.first, c.first_action.map(OrderAction::word), c.legacy.instances[0]),
                );
                out.text(
                    "then",
                    member(&c.then, c.then_action.map(OrderAction::word), c.legacy.instances[1]),
                );
            }
            out.flag("symmetrical", c.symmetrical);
            out.flag("all-instances", c.legacy.require_all);
            out.put("sets", sets(&c.sets));
            "order"
        }
    };
    out.list("lifetime", constraint.legacy().lifetime.chunks(1).filter_map(rules));
    Tree::Map(vec![(kind.to_owned(), out.tree())])
}

fn ticket(c: &RscTicket) -> Tree {
    let mut out = Map::default();
    out.text("id", &c.id);
    out.text("name", &c.ticket);
    if c.sets.is_empty() {
        out.text("resource", member(&c.rsc, c.role.map(role_word), None));
    }
    out.put("sets", sets(&c.sets));
    out.text("loss-policy", c.loss.word());
    Tree::Map(vec![("ticket".to_owned(), out.tree())])
}
