//! Writes nodes, volumes and resources.

use super::words::{JOIN, blocks, line, option, ordered, pairs, statement, value, word};
use crate::cib::{
    Bundle, CloneResource, Group, Node, Notation, NvSet, Pool, Primitive, Volume, show_size,
};
use std::fmt::Write as _;

pub(super) fn node(node: &Node, notation: &Notation) -> String {
    let id = match node.uuid() {
        id if id == node.name && node.id == 0 => String::new(),
        id if value(&id) == id => format!(" {id}:"),
        id => option("$id", Some(id)),
    };
    let kind = node.details.get("type").map(|kind| format!(":{kind}")).unwrap_or_default();
    let sections =
        [blocks("attributes", &node.attributes), blocks("utilization", &node.utilization)];
    statement(
        format!("node{id} {}{kind}", node.name),
        node.details.get("description"),
        ordered(notation, &sections),
    )
}

pub(super) fn volume(v: &Volume) -> String {
    let mut out = format!(
        "volume {}{JOIN}size={} device={}",
        v.name,
        if v.size_bytes == 0 { "auto".to_owned() } else { show_size(v.size_bytes) },
        value(&v.device)
    );
    if v.port != 0 {
        let _ = write!(out, " port={}", v.port);
    }
    if v.day0 != 0 {
        let _ = write!(out, " day0={:016X}", v.day0);
    }
    if v.small_sectors {
        out.push_str(" small-sectors=true");
    }
    if v.assume_clean {
        out.push_str(" assume-clean=true");
    }
    if let Some((count, pool)) = v.unplaced() {
        let _ = write!(out, " replica-count={count} pool={}", value(pool));
    }
    for replica in v.replicas.iter().filter(|replica| !replica.node.is_empty()) {
        let _ =
            write!(out, "{JOIN}replica={}", value(&format!("{}:{}", replica.node, replica.disk)));
    }
    for node in &v.far {
        let _ = write!(out, "{JOIN}far={}", value(node));
    }
    for (name, text) in &v.options.0 {
        let _ = write!(out, "{JOIN}{name}={}", value(text));
    }
    out
}

pub(super) fn pool(pool: &Pool) -> String {
    let sites =
        pool.sites.iter().map(|(node, site)| format!("{node}={}", value(&site.to_string())));
    Vec::from_iter(std::iter::once(format!("pool {}", pool.name)).chain(sites)).join(JOIN)
}

pub(super) fn primitive(keyword: &str, p: &Primitive) -> String {
    let agent =
        p.shared.template.as_ref().map_or_else(|| p.agent.to_string(), |id| format!("@{id}"));
    let agent = word(agent.strip_prefix("ocf:heartbeat:").unwrap_or(&agent));
    let sections = p.sections().into_iter().flat_map(|section| match p.set_of(section) {
        Some(set) => blocks(section.word(), set),
        None => operations(p),
    });
    statement(format!("{keyword} {} {agent}", p.id), p.description.as_deref(), sections.collect())
}

fn operations(p: &Primitive) -> Vec<String> {
    // crmsh prints two blanks here.
    let mut out = Vec::from_iter(
        p.shared.ops_reference.as_ref().map(|id| format!("operations  $id-ref={id}")),
    );
    out.extend(p.shared.ops_id.as_ref().map(|id| format!("operations $id={id}")));
    for op in &p.ops {
        let (own, params) = op.parts();
        out.push(line(&["op ", &op.name], own.pairs.iter().filter(|nv| nv.value.is_some())));
        out.extend(blocks("op_params", &params));
        out.extend(blocks("op_meta", &op.meta));
    }
    out
}

pub(super) fn group(g: &Group, notation: &Notation) -> String {
    let members: Vec<&str> = g.members.iter().map(|member| member.id.as_str()).collect();
    let sections = ordered(notation, &[blocks("params", &g.params), blocks("meta", &g.meta)]);
    let members = if members.is_empty() && sections.is_empty() {
        "( )".to_owned()
    } else {
        members.join(" ")
    };
    statement(format!("group {} {members}", g.id), g.description.as_deref(), sections)
}

pub(super) fn clone(c: &CloneResource, notation: &Notation) -> String {
    let keyword = if c.ms { "ms" } else { "clone" };
    let sections = ordered(notation, &[blocks("params", &c.params), blocks("meta", &c.meta)]);
    statement(format!("{keyword} {} {}", c.id, c.child.id()), c.description.as_deref(), sections)
}

pub(super) fn bundle(b: &Bundle, notation: &Notation) -> String {
    // crmsh shows a default id last.
    let mapping = |keyword: &str, id: &str, attrs: &NvSet| match id
        .strip_prefix(&b.id)
        .is_some_and(|number| number.parse::<i32>().is_ok())
    {
        true => format!(" {keyword}{} id={id}", pairs(attrs)),
        false => format!(" {keyword} id={}{}", value(id), pairs(attrs)),
    };
    let mut lines = vec![format!("{}{}", b.container.engine.name(), pairs(&b.container.attrs))];
    if let Some(network) = &b.network {
        let ports = network.ports.iter();
        let ports: String = ports.map(|p| mapping("port-mapping", &p.id, &p.attrs)).collect();
        lines.push(format!("network{}{ports}", pairs(&network.attrs)));
    }
    if !b.storage.is_empty() {
        let all = b.storage.iter().map(|s| mapping("storage-mapping", &s.id, &s.attrs));
        lines.push(format!("storage{}", all.collect::<String>()));
    }
    lines.extend(b.child.as_ref().map(|child| format!("primitive {}", child.id)));
    let sections = ordered(notation, &[lines, blocks("meta", &b.meta)]);
    statement(format!("bundle {}", b.id), b.description.as_deref(), sections)
}
