//! Converts primitives, groups, clones and bundles.

use super::sets::{self, split, without_bare_id};
use crate::input::{Item, Mapped};
use crate::output::Output;
use crate::output::objects::{Bundle, operation};
use crate::output::text::{line, remove, word};

/// Writes the item if it is a resource, and returns its id.
pub(super) fn resource(item: &Item, out: &mut Output) -> Option<String> {
    item.settle(match item.key.as_str() {
        "Resource" => primitive(item, out),
        "Group" => parent("group", item, out),
        "Clone" => parent("clone", item, out),
        "Master" => parent("ms", item, out),
        "Bundle" => bundle(item, out),
        _ => return None,
    })
}

fn attributes(item: &Item) -> Vec<String> {
    [sets::description(item), sets::sections(item, &["Attributes"], "params"), sets::meta(item)]
        .concat()
}

fn primitive(item: &Item, out: &mut Output) -> Mapped<String> {
    let (name, agent) = item.value.split_once('(').unwrap_or_default();
    let (_, mut agent) = split(agent.trim_end_matches(')'));
    let fields = ["class", "provider", "type"].into_iter().filter_map(|f| remove(&mut agent, f));
    let agent: Vec<_> = fields.filter(|field| !field.is_empty()).collect();
    if agent.len() < 2 {
        return Err("pcs does not show the agent of this resource; import the CIB".into());
    }
    let id = out.define(name.trim())?;
    let mut parts = attributes(item);
    parts.extend(sets::sections(item, &["Utilization"], "utilization"));
    for list in item.all("Operations") {
        parts.extend(one_line_operation(list));
        for entry in &list.children {
            if entry.key.is_empty() {
                parts.extend(one_line_operation(entry));
            } else if !entry.children.is_empty() {
                parts.push(operation(&entry.key, sets::pairs_below(entry)));
            }
        }
    }
    out.write(&format!("primitive {id} {}", word(&agent.join(":"))), &parts);
    Ok(id)
}

fn one_line_operation(item: &Item) -> Option<String> {
    match split(without_bare_id(&item.value)) {
        (name, pairs) if name.len() == 1 && !pairs.is_empty() => {
            item.take();
            Some(operation(&line(&name), pairs))
        }
        _ => None,
    }
}

fn parent(keyword: &str, item: &Item, out: &mut Output) -> Mapped<String> {
    let id = out.define(&item.value)?;
    let most = if keyword == "group" { usize::MAX } else { 1 };
    let members: Vec<_> =
        item.children.iter().filter_map(|c| resource(c, out)).take(most).collect();
    if members.is_empty() {
        return Err("no resource that can be imported is indented below this".into());
    }
    out.write(&format!("{keyword} {id} {}", line(&members)), &attributes(item));
    Ok(id)
}

fn bundle(item: &Item, out: &mut Output) -> Mapped<String> {
    item.otherwise("a bundle has no such setting in crm text");
    let pairs = |key| item.find(key).map(|i| sets::only_pairs(i, &i.value)).unwrap_or_default();
    let mappings =
        |key| item.inside(key).map(|m| sets::only_pairs(m, without_bare_id(&m.value))).collect();
    let engine = if item.find("Docker").is_some() { "Docker" } else { "Podman" };
    let bundle = Bundle {
        engine: engine.to_ascii_lowercase(),
        container: pairs(engine),
        network: pairs("Network"),
        ports: mappings("Port Mapping"),
        storage: mappings("Storage Mapping"),
    };
    let mut parts = [bundle.parts()?, sets::meta(item)].concat();
    let id = out.define(&item.value)?;
    let inner = item.find("Resource").and_then(|inner| resource(inner, out));
    parts.extend(inner.map(|inner| format!("primitive {inner}")));
    out.write(&format!("bundle {id}"), &parts);
    Ok(id)
}
