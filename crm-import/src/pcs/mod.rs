//! Converts the output of `pcs config`, from version 0.9 to 0.12.

mod constraints;
mod outline;
mod resources;
mod sets;

pub(crate) use outline::{is_heading, read};

use crate::corosync;
use crate::input::{Item, Mapped};
use crate::output::Output;
use crate::output::objects::RECIPIENT_DETAIL;
use crate::output::text::{Pairs, line, section, word};

pub(crate) fn convert(sections: &[&Item], out: &mut Output) {
    for section in sections {
        match section.key.as_str() {
            "Cluster Name" if !section.value.is_empty() => {
                section.settle(out.property("cluster-name", &section.value));
            }
            "Resources Defaults" => defaults(section, "rsc_defaults", out),
            "Operations Defaults" => defaults(section, "op_defaults", out),
            "Cluster Properties" if section.find("Rule").is_some() => {
                section.settle(named_set(section, "property", out));
            }
            "UID/GID" => section.skip(corosync::ACCESS),
            key if is_heading(&format!("{key}:")) => {
                section.take();
                section.children.iter().for_each(|item| entry(key, item, out));
            }
            _ => _ = resources::resource(section, out),
        }
    }
}

/// Takes a line such as `No alerts defined`.
fn says_none(item: &Item) -> bool {
    let none = matches!(&*item.value, "No alerts defined" | "No tags defined" | "No defaults set");
    if none {
        item.take();
    }
    none
}

fn entry(heading: &str, item: &Item, out: &mut Output) {
    match (heading, item.key.as_str()) {
        _ if says_none(item) => {}
        ("Corosync Nodes" | "Pacemaker Nodes", "") => {
            item.take().split_whitespace().for_each(|name| _ = out.node(name));
        }
        ("Fencing Levels" | "Stonith Devices", key)
            if key == "Node" || key.starts_with("Target") =>
        {
            levels(item, out);
        }
        ("Resources" | "Stonith Devices", _) => _ = resources::resource(item, out),
        ("Alerts", "Alert") => _ = item.settle(alert(item, out)),
        ("Tags", "") if !item.children.is_empty() => {
            if let Some(id) = item.settle(out.define(&item.value)) {
                let members: Vec<_> = item.all("").map(|member| out.id(member.take())).collect();
                out.write(&format!("tag {id}: {}", line(&members)), &[]);
            }
        }
        ("Cluster Properties", _) => {
            for (name, value) in setting(item) {
                item.settle(out.property(&name, &value));
            }
        }
        ("Node Attributes" | "Node Utilization", name) if !name.is_empty() => {
            node(item, heading == "Node Attributes", out);
        }
        ("Quorum", "Device") => item.skip(corosync::DEVICE),
        ("Quorum", "Options") => {
            item.take();
            for option in &item.children {
                option.settle(corosync::quorum_option(&option.key, &option.value, out));
            }
        }
        _ => {
            if let Some(relation) = constraints::relation(heading) {
                constraints::convert(item, relation, out);
            }
        }
    }
}

/// Takes `NAME: VALUE` or `NAME=VALUE`.
fn setting(item: &Item) -> Pairs {
    if item.key.is_empty() || item.key.contains(' ') {
        return sets::pair_line(item);
    }
    vec![(item.key.clone(), item.take().to_owned())]
}

fn node(item: &Item, are_attributes: bool, out: &mut Output) {
    if item.key == "Node" {
        let node = out.node(item.take());
        node.attributes.extend(item.all("Attributes").flat_map(sets::pairs_below));
        node.utilization.extend(item.all("Utilization").flat_map(sets::pairs_below));
    } else {
        let node = out.node(&item.key);
        let pairs = if are_attributes { &mut node.attributes } else { &mut node.utilization };
        pairs.extend(sets::only_pairs(item, &item.value));
    }
}

fn defaults(list: &Item, keyword: &str, out: &mut Output) {
    list.take();
    let mut pairs = Pairs::new();
    for item in list.children.iter().filter(|item| !says_none(item)) {
        match item.key.as_str() {
            "Meta Attrs" | "Meta Attributes" => _ = item.settle(named_set(item, keyword, out)),
            "Attributes" => item.skip("defaults can only be meta attributes"),
            _ => pairs.extend(setting(item)),
        }
    }
    if !pairs.is_empty() {
        out.write(&section(keyword, &pairs), &[]);
    }
}

fn named_set(item: &Item, keyword: &str, out: &mut Output) -> Mapped {
    let set = sets::set(item)?;
    out.named_set(keyword, set.id.as_deref(), &set.condition, &set.pairs)
}

fn levels(item: &Item, out: &mut Output) {
    let name = &item.value;
    // In the old layout, only the text shows which kind of target it is.
    let target = match item.key.as_str() {
        "Target (regexp)" => format!("pattern:{name}"),
        _ if name.contains('=') => format!("attr:{name}"),
        "Target" if name.contains(|c| "*+?[(|^$\\".contains(c)) => format!("pattern:{name}"),
        _ => format!("{name}:"),
    };
    for level in &item.children {
        let words = level.key.split(' ').chain(level.value.split([' ', ',']));
        let words: Vec<_> = words.filter(|word| !matches!(*word, "" | "-")).collect();
        if let ["Level", number, devices @ ..] = words.as_slice() {
            level.settle(out.level(&target, number, devices));
        }
    }
}

/// Reads `ID (FIELD=VALUE)`, or `ID` with `Field: VALUE` below it.
fn id_and_field<'a>(item: &'a Item, field: &str) -> Mapped<(&'a str, String)> {
    let name = field.to_ascii_lowercase();
    let inline = item.value.strip_suffix(')').and_then(|t| t.split_once(&format!(" ({name}=")));
    let found = inline.or_else(|| Some((&item.value, item.get(field)?)));
    found.map(|(id, value)| (id, word(value))).ok_or_else(|| format!("the {name} is missing"))
}

fn alert(item: &Item, out: &mut Output) -> Mapped {
    let attributes = |item| {
        [sets::sections(item, &["Options", "Attributes"], "attributes"), sets::meta(item)].concat()
    };
    let (name, path) = id_and_field(item, "Path")?;
    let id = out.define(name)?;
    let mut parts = [sets::description(item), attributes(item)].concat();
    let mut events = Vec::new();
    for event in item.inside("Receives") {
        if event.key == "attributes" {
            let names = event.take().split(", ").map(|name| word(name.trim_matches('\'')));
            events.push(format!("attributes {{ {} }}", line(&names.collect::<Vec<_>>())));
        } else if event.value == "attributes" {
            events.push(format!("{} {{ }}", event.take()));
        } else if matches!(&*event.value, "nodes" | "fencing" | "resources") {
            events.push(event.take().to_owned());
        }
    }
    if !events.is_empty() {
        parts.push(format!("select {}", line(&events)));
    }
    for recipient in item.inside("Recipients") {
        recipient.otherwise(RECIPIENT_DETAIL);
        if let Some((_, value)) = recipient.settle(id_and_field(recipient, "Value")) {
            parts.push(line(&["to {", &value, &line(&attributes(recipient)), "}"]));
        }
    }
    out.write(&format!("alert {id} {path}"), &parts);
    Ok(())
}
