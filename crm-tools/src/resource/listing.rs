//! Lists of resources and their operations.

use super::{known, outer, primitives};
use crate::answer::Answer;
use crate::cluster::Cluster;
use crate::fail::Fail;
use crate::mon::xml;
use crm_core::cib::Role;
use crm_core::lrm::{Exec, OpRecord};
use crm_core::xml::{Tag, configuration as written};
use crm_operations::show::text;
use crm_operations::status::picture::{Picture, Tree, role_word};
use crm_operations::status::scene;
use crm_operations::time::long as time;
use jiff::tz::TimeZone;
use std::collections::BTreeMap;

/// Lists all resources, with their status or only the ids of the primitives.
pub(super) fn all(cluster: &mut Cluster<'_>, raw: bool) -> Result<Answer, Fail> {
    let reply = cluster.daemon.status()?;
    let picture = Picture::new(&reply);
    if raw {
        let ids = picture.resources.iter().flat_map(Tree::prims);
        let ids: Vec<&str> = ids.map(|prim| prim.primitive.id.as_str()).collect();
        return Ok(list("Resources", &ids));
    }
    let text = format!("Full List of Resources:\n{}", text::resources(&picture));
    let xml = Tag::new("resources").containing(xml::resources(&picture));
    Ok(Answer::Both { text, xml: vec![xml] })
}

fn list(name: &str, items: &[&str]) -> Answer {
    let item = |text: &&str| Tag::new("item").saying(*text);
    let xml = Tag::new("list").with("name", name).with("count", items.len());
    Answer::Both {
        text: items.iter().map(|item| format!("{item}\n")).collect(),
        xml: vec![xml.containing(items.iter().map(item))],
    }
}

/// Shows the nodes on which a resource runs.
pub(super) fn locate(cluster: &mut Cluster<'_>, id: &str, quiet: bool) -> Result<Answer, Fail> {
    let reply = cluster.daemon.status()?;
    let ids = primitives(&reply.state.cib, id)?;
    let picture = Picture::new(&reply);
    let mut nodes: BTreeMap<&str, Role> = BTreeMap::new();
    let prims = picture.resources.iter().flat_map(Tree::prims);
    for prim in prims.filter(|prim| ids.contains(&prim.primitive.id)) {
        for (node, role) in &prim.active {
            let best = nodes.entry(node).or_insert(*role);
            *best = (*best).max(*role);
        }
    }
    let mut text = String::new();
    let mut xml = Tag::new("nodes").with("resource", id);
    for (node, role) in &nodes {
        let promoted = *role == Role::Promoted;
        let word = if promoted { " Promoted" } else { "" };
        text.push_str(&match quiet {
            true => format!("{node}\n"),
            false => format!("resource {id} is running on: {node}{word}\n"),
        });
        let node = Tag::new("node").maybe("state", promoted.then_some("promoted")).saying(*node);
        xml.children.push(node);
    }
    if nodes.is_empty() && !quiet {
        text = format!("resource {id} is NOT running\n");
    }
    Ok(Answer::Both { text, xml: vec![xml] })
}

/// Shows the configuration of a resource as XML.
pub(super) fn configuration(cluster: &mut Cluster<'_>, id: &str) -> Result<Answer, Fail> {
    let reply = cluster.daemon.status()?;
    known(&reply.state.cib, id)?;
    let picture = Picture::new(&reply);
    let root = written(&reply.state.cib);
    let found = find(&root, id).ok_or_else(|| Fail::no_such(format!("no resource `{id}`")))?;
    let prims = picture.resources.iter().flat_map(Tree::prims);
    let prim = { prims }.find(|prim| prim.primitive.id == id);
    let nodes = prim.map(|prim| {
        let on = prim.active.iter().map(|(node, role)| format!("{} {node}", role_word(*role)));
        on.collect::<Vec<_>>().join(", ")
    });
    let state = nodes.filter(|nodes| !nodes.is_empty()).unwrap_or_else(|| "Stopped".to_owned());
    let agent = prim.map(|prim| format!("\t({}):\t {state}", prim.primitive.agent));
    let text = format!("{id}{}\nResource XML:\n{found}", agent.unwrap_or_default());
    let top = outer(&reply.state.cib, id).map(crm_core::cib::Resource::id);
    let tree = picture.resources.iter().find(|tree| Some(tree.id()) == top || tree.id() == id);
    let mut config = Tag::new("resource_config");
    config.children.extend(tree.map(|tree| xml::resource(&picture, tree)));
    config.children.push(Tag::new("xml").saying(found.to_string()));
    Ok(Answer::Both { text, xml: vec![config] })
}

fn find<'t>(tag: &'t Tag, id: &str) -> Option<&'t Tag> {
    const RESOURCES: [&str; 5] = ["primitive", "group", "clone", "master", "bundle"];
    if RESOURCES.contains(&tag.name.as_str()) && tag.get("id") == Some(id) {
        return Some(tag);
    }
    tag.children.iter().find_map(|child| find(child, id))
}

/// Lists the last operations of a resource or of all, on a node or on all.
pub(super) fn operations(
    cluster: &mut Cluster<'_>,
    id: Option<&str>,
    node: Option<&str>,
) -> Result<Answer, Fail> {
    let reply = cluster.daemon.status()?;
    let cib = &reply.state.cib;
    let ids = id.map(|id| primitives(cib, id)).transpose()?;
    if let Some(node) = node {
        crate::cluster::known(cib, node)?;
    }
    let zone = TimeZone::system();
    let mut text = String::new();
    let mut list = Tag::new("operations");
    for record in scene::of_reply(&reply).records {
        if node.is_some_and(|node| node != record.name) {
            continue;
        }
        for resource in &record.resources {
            if ids.as_ref().is_some_and(|ids| !ids.contains(&resource.id)) {
                continue;
            }
            let role = reply.state.status.nodes.get(&record.name);
            let role = role.and_then(|n| n.resources.get(&resource.id)?.role);
            let state = role.map_or("Stopped", role_word);
            for op in &resource.ops {
                let changed = op.changed_s.filter(|at| *at > 0).map(|at| time(at * 1000, &zone));
                let when = changed.map(|at| format!(", last-rc-change='{at}'")).unwrap_or_default();
                text.push_str(&format!(
                    "{}\t({}):\t {state}: {} (node={}, call={}, rc={}{when}): {}\n",
                    resource.id,
                    resource.agent,
                    op.key,
                    record.name,
                    op.call_id,
                    op.rc,
                    ended(op)
                ));
                let tag = Tag::new("operation")
                    .with("op", &op.key)
                    .with("node", &record.name)
                    .with("call", op.call_id)
                    .with("rc", op.rc)
                    .with("status", ended(op))
                    .with("rsc", &resource.id)
                    .with("agent", &resource.agent);
                list.children.push(tag);
            }
        }
    }
    let xml = if list.children.is_empty() { Vec::new() } else { vec![list] };
    Ok(Answer::Both { text, xml })
}

/// Returns how an operation ended.
const fn ended(op: &OpRecord) -> &'static str {
    match op.exec {
        Exec::Pending => "pending",
        Exec::Done => "complete",
        Exec::Cancelled => "Cancelled",
        Exec::Timeout => "Timed Out",
        Exec::NotSupported => "NOT SUPPORTED",
        Exec::Error | Exec::ErrorHard | Exec::ErrorFatal => "Error",
        Exec::NotInstalled => "Not installed",
        Exec::NotConnected => "Internal communication failure",
        Exec::Invalid => "Cannot execute now",
    }
}
