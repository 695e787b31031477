//! `crm_attribute`: reads and sets cluster properties, defaults, and attributes of nodes.

use crate::Tool;
use crate::answer::{Answer, Call};
use crate::cluster::{Cluster, known};
use crate::fail::Fail;
use crate::options::{Opt, Options, flag, maybe, refused, value};
use crm_core::cib::{Cib, NvSet, matches};
use crm_core::xml::{Tag, is_internal};
use std::collections::BTreeMap;

pub(crate) const TOOL: Tool = Tool {
    name: "crm_attribute",
    about: "Reads and sets cluster properties and attributes of nodes.",
    options: OPTIONS,
    formats: true,
    run,
};

const OPTIONS: &[Opt] = &[
    value("-n --name --attr-name", "NAME", "The attribute or property"),
    value("-P --pattern", "REGEX", "All whose name matches"),
    maybe("-p --promotion", "RESOURCE", "The promotion score of a resource"),
    flag("-G --query --get-value", "Show the value (default)"),
    value("-v --update --attr-value", "VALUE", "Set the value"),
    flag("-D --delete --delete-attr", "Delete it"),
    value("-N --node -U --uname", "NODE", "The node; default: this one"),
    value("-l --lifetime", "reboot|forever", "Until when an attribute of a node lasts"),
    value("-t --type", "SECTION", "crm_config, nodes, status, rsc_defaults or op_defaults"),
    value("-s --set-name", "SET", "Accepted; each section has one set"),
    flag("-z --utilization", "A capacity of the node"),
    value("-d --default", "VALUE", "What to show if there is no value"),
    flag("-q --quiet -Q", "Show only the value"),
    refused("-i --id --attr-id", "name the attribute with --name"),
];

/// Where an attribute is kept.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Place {
    /// A cluster property.
    Property,
    /// A default of resources.
    RscDefault,
    /// A default of operations.
    OpDefault,
    /// An attribute of a node that lasts.
    Permanent(String),
    /// A capacity of a node.
    Utilization(String),
    /// An attribute of a node until its daemon starts again.
    Transient(String),
}

impl Place {
    /// Returns the section of Pacemaker's CIB, which the output names.
    const fn scope(&self) -> &'static str {
        match self {
            Self::Property => "crm_config",
            Self::RscDefault => "rsc_defaults",
            Self::OpDefault => "op_defaults",
            Self::Permanent(_) | Self::Utilization(_) => "nodes",
            Self::Transient(_) => "status",
        }
    }

    /// Returns the set of the configuration that has the attribute, unless it is transient.
    fn set_in<'c>(&self, cib: &'c mut Cib) -> Option<&'c mut NvSet> {
        match self {
            Self::Property => Some(&mut cib.properties),
            Self::RscDefault => Some(&mut cib.rsc_defaults),
            Self::OpDefault => Some(&mut cib.op_defaults),
            Self::Permanent(node) => cib.node_mut(node).map(|node| &mut node.attributes),
            Self::Utilization(node) => cib.node_mut(node).map(|node| &mut node.utilization),
            Self::Transient(_) => None,
        }
    }
}

/// Returns where the attribute is, by Pacemaker's rules: without a node and a section it is a
/// cluster property, and an attribute of a node lasts unless the call says otherwise.
fn place(options: &Options, cluster: &mut Cluster<'_>) -> Result<Place, Fail> {
    let section = match (options.get("type"), options.get("lifetime")) {
        (None, None) if options.has("promotion") => "status",
        (None, None) if options.has("node") || options.has("utilization") => "nodes",
        (None, None) => "crm_config",
        // As in Pacemaker, the section takes precedence.
        (Some(word), _) | (None, Some(word)) => word,
    };
    match section {
        "crm_config" => return Ok(Place::Property),
        "rsc_defaults" => return Ok(Place::RscDefault),
        "op_defaults" => return Ok(Place::OpDefault),
        "nodes" | "forever" | "status" | "reboot" => {}
        "tickets" => return Err(Fail::usage("tickets are not supported")),
        other => {
            return Err(Fail::usage(format!(
                "`{other}` is neither a section (crm_config, nodes, status, rsc_defaults, op_defaults) nor a lifetime (reboot, forever)"
            )));
        }
    }
    let node = cluster.node_or_me(options)?;
    let lasts = matches!(section, "nodes" | "forever");
    match (options.has("utilization"), lasts) {
        (true, true) => Ok(Place::Utilization(node)),
        (true, false) => Err(Fail::usage("a capacity lasts: use `--lifetime forever`")),
        (false, true) => Ok(Place::Permanent(node)),
        (false, false) => Ok(Place::Transient(node)),
    }
}

/// Returns where an attribute of a node is by `--lifetime`, if the call has this option.
pub(crate) fn by_lifetime(options: &Options, node: &str) -> Result<Option<Place>, Fail> {
    match options.get("lifetime") {
        None => Ok(None),
        Some("reboot") => Ok(Some(Place::Transient(node.to_owned()))),
        Some("forever") => Ok(Some(Place::Permanent(node.to_owned()))),
        Some(other) => {
            Err(Fail::usage(format!("`{other}` is not a lifetime: use reboot or forever")))
        }
    }
}

/// Returns the primitive that an agent means by its instance: `db` for `db:1`. All instances of an
/// anonymous clone share the name, history and promotion score of their primitive.
pub(crate) fn primitive_of(instance: &str) -> &str {
    instance.split(':').next().unwrap_or(instance)
}

/// Returns the name of the attribute that has the promotion score of a resource.
pub(crate) fn score_of(resource: &str) -> String {
    format!("master-{}", primitive_of(resource))
}

fn run(call: &Call, cluster: &mut Cluster<'_>) -> Result<Answer, Fail> {
    let options = &call.options;
    let place = place(options, cluster)?;
    let mut name = options.get("name").map(str::to_owned);
    if options.has("promotion") {
        let resource = options.get("promotion").or(call.resource.as_deref());
        let resource = resource.ok_or_else(|| {
            Fail::usage("`--promotion` needs a resource, because OCF_RESOURCE_INSTANCE is not set")
        })?;
        name = Some(score_of(resource));
    }
    let command = options.last_of(&["query", "update", "delete"]).unwrap_or("query");
    if command == "query" {
        return query(options, cluster, &place, name.as_deref());
    }
    let value = options.get("update").filter(|_| command == "update");
    let names = match (name, options.get("pattern")) {
        (Some(name), _) => vec![name],
        (None, Some(pattern)) => {
            let matches = regex(pattern)?;
            let all = values(cluster, &place)?.into_keys();
            all.filter(|name| matches(name).is_some()).collect()
        }
        (None, None) => return Err(Fail::usage("which attribute? (--name NAME)")),
    };
    for name in names {
        set(cluster, &place, &name, value)?;
    }
    Ok(Answer::silent())
}

fn regex(pattern: &str) -> Result<impl Fn(&str) -> Option<Vec<String>>, Fail> {
    let why = || Fail::usage(format!("`{pattern}` is not a valid regular expression"));
    matches(pattern).ok_or_else(why)
}

/// Sets or deletes an attribute.
pub(crate) fn set(
    cluster: &mut Cluster<'_>,
    place: &Place,
    name: &str,
    value: Option<&str>,
) -> Result<(), Fail> {
    if is_internal(name) {
        return Err(Fail::usage(format!("`{name}` is an attribute that only the cluster sets")));
    }
    match place {
        Place::Permanent(node) => cluster.set_permanent(node, name, value),
        Place::Transient(node) => cluster.set_transient(node, name, value),
        _ => cluster.amend(|cib| {
            if let Place::Utilization(node) = place {
                known(cib, node)?;
            }
            if let Some(set) = place.set_in(cib) {
                put(set, name, value);
            }
            Ok(())
        }),
    }
}

/// Sets a value, or removes it.
pub(crate) fn put(set: &mut NvSet, name: &str, value: Option<&str>) {
    match value {
        Some(value) => set.set(name, value),
        None => {
            set.unset(name);
        }
    }
}

/// Returns all attributes at a place.
fn values(cluster: &mut Cluster<'_>, place: &Place) -> Result<BTreeMap<String, String>, Fail> {
    if let Place::Transient(node) = place {
        let status = cluster.daemon.status()?;
        known(&status.state.cib, node)?;
        let attrs = status.state.status.nodes.get(node).map(|status| status.attrs.clone());
        let mut attrs = attrs.unwrap_or_default();
        attrs.retain(|name, _| !is_internal(name));
        return Ok(attrs);
    }
    let (_, mut cib) = cluster.daemon.cib()?;
    if let Place::Permanent(node) | Place::Utilization(node) = place {
        known(&cib, node)?;
    }
    let set = place.set_in(&mut cib).map(std::mem::take).unwrap_or_default();
    Ok(set.pairs.into_iter().filter_map(|pair| Some((pair.name, pair.value?))).collect())
}

fn query(
    options: &Options,
    cluster: &mut Cluster<'_>,
    place: &Place,
    name: Option<&str>,
) -> Result<Answer, Fail> {
    let found: Vec<(String, String)> = match (name, place) {
        // An agent's question must not need the whole status.
        (Some(name), Place::Transient(node)) => {
            let value = cluster.daemon.transient(node, name)?;
            value.map(|value| (name.to_owned(), value)).into_iter().collect()
        }
        (Some(name), _) => values(cluster, place)?.remove_entry(name).into_iter().collect(),
        (None, _) => {
            let all = values(cluster, place)?.into_iter();
            match options.get("pattern").map(regex).transpose()? {
                Some(matches) => all.filter(|(name, _)| matches(name).is_some()).collect(),
                None => all.collect(),
            }
        }
    };
    let default = name.zip(options.get("default"));
    let found = match default.filter(|_| found.is_empty()) {
        Some((name, default)) => vec![(name.to_owned(), default.to_owned())],
        None => found,
    };
    if found.is_empty() {
        let what = name.map_or_else(|| "no attribute".to_owned(), |name| format!("no `{name}`"));
        return Err(Fail::no_such(format!("there is {what} in {}", place.scope())));
    }
    Ok(shown(place.scope(), &found, options.has("quiet")))
}

/// Returns values as this tool shows them.
pub(crate) fn shown(scope: &str, found: &[(String, String)], quiet: bool) -> Answer {
    let line = |(name, value): &(String, String)| match quiet {
        true => format!("{value}\n"),
        false => format!("scope={scope}  name={name} value={value}\n"),
    };
    let tag = |(name, value): &(String, String)| {
        Tag::new("attribute").with("name", name).with("value", value).with("scope", scope)
    };
    Answer::Both { text: found.iter().map(line).collect(), xml: found.iter().map(tag).collect() }
}
