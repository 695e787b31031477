//! `crm_master`: the promotion score of the resource whose agent calls it.

use crate::Tool;
use crate::answer::{Answer, Call};
use crate::attribute::{Place, by_lifetime, score_of, set, shown};
use crate::cluster::Cluster;
use crate::fail::Fail;
use crate::options::{Opt, flag, refused, value};

pub(crate) const TOOL: Tool = Tool {
    name: "crm_master",
    about: "Reads and sets the promotion score of the resource in OCF_RESOURCE_INSTANCE.",
    options: OPTIONS,
    formats: false,
    run,
};

const OPTIONS: &[Opt] = &[
    flag("-G --query --get-value", "Show the score (default)"),
    value("-v --update --attr-value", "SCORE", "Set the score"),
    flag("-D --delete --delete-attr", "Delete the score"),
    value("-l --lifetime", "reboot|forever", "Until when it lasts; default: reboot"),
    value("-N --node -U --uname", "NODE", "The node; default: this one"),
    value("-r --resource --resource-id", "RESOURCE", "The resource"),
    flag("-q --quiet -Q", "Show only the score"),
    refused("-i --id --attr-id", "name the resource with --resource"),
];

fn run(call: &Call, cluster: &mut Cluster<'_>) -> Result<Answer, Fail> {
    let options = &call.options;
    let resource = options.get("resource").or(call.resource.as_deref());
    let resource = resource.ok_or_else(|| {
        Fail::usage("which resource? An agent has it in OCF_RESOURCE_INSTANCE (or use --resource)")
    })?;
    let node = cluster.node_or_me(options)?;
    let place = by_lifetime(options, &node)?.unwrap_or_else(|| Place::Transient(node.clone()));
    let name = score_of(resource);
    let value = match options.last_of(&["query", "update", "delete"]) {
        Some("update") => options.get("update"),
        Some("delete") => None,
        _ => return query(call, cluster, &place, &node, &name),
    };
    set(cluster, &place, &name, value).map(|()| Answer::silent())
}

/// Shows the score. The one that counts is that of the daemon's session, else the permanent one.
fn query(
    call: &Call,
    cluster: &mut Cluster<'_>,
    place: &Place,
    node: &str,
    name: &str,
) -> Result<Answer, Fail> {
    let permanent = |cluster: &mut Cluster<'_>| -> Result<Option<String>, Fail> {
        let (_, cib) = cluster.daemon.cib()?;
        Ok(cib.node(node).and_then(|n| n.attributes.get(name)).map(str::to_owned))
    };
    let transient = cluster.daemon.transient(node, name)?;
    let (scope, value) = match (place, transient) {
        (Place::Transient(_), Some(value)) => ("status", Some(value)),
        (_, other) => match permanent(cluster)? {
            Some(value) => ("nodes", Some(value)),
            None => ("status", other),
        },
    };
    let value = value.ok_or_else(|| Fail::no_such(format!("`{name}` has no value on {node}")))?;
    Ok(shown(scope, &[(name.to_owned(), value)], call.options.has("quiet")))
}
