//! `attrd_updater`: attributes of nodes that last until their daemon starts again.

use crate::Tool;
use crate::answer::{Answer, Call};
use crate::cluster::{Cluster, known};
use crate::fail::Fail;
use crate::options::{Opt, flag, value};
use crm_core::xml::{Tag, is_internal};

pub(crate) const TOOL: Tool = Tool {
    name: "attrd_updater",
    about: "Reads and sets attributes of nodes that last until the node's daemon starts again.",
    options: OPTIONS,
    formats: true,
    run,
};

const OPTIONS: &[Opt] = &[
    value("-n --name", "NAME", "The attribute"),
    value("-U --update -v", "VALUE", "Set the value"),
    value("-B --update-both", "VALUE", "The same"),
    flag("-Y --update-delay", "Accepted; there is no delay"),
    flag("-D --delete", "Delete the attribute"),
    flag("-Q --query", "Show the value"),
    flag("-R --refresh", "Accepted; the cluster always has all values"),
    value("-N --node", "NODE", "The node; default: this one"),
    flag("-A --all", "All nodes (with --query)"),
    flag("-p --private", "Do not show it in the cluster's status"),
    value("-d --delay", "SECONDS", "Accepted; values are set at once"),
    value("-l --lifetime", "LIFETIME", "Accepted, as in Pacemaker, and ignored"),
    value("-s --set -S", "SET", "Accepted; there is one set"),
    flag("-q --quiet", "Accepted"),
];

/// Begins the names of private attributes. Like all attributes that only the cluster sets, they are
/// left out of the status.
const PRIVATE: &str = "#private-";

fn run(call: &Call, cluster: &mut Cluster<'_>) -> Result<Answer, Fail> {
    let options = &call.options;
    let commands = ["update", "update-both", "update-delay", "delete", "query", "refresh"];
    let command = options.last_of(&commands);
    if command == Some("refresh") {
        return Ok(Answer::silent());
    }
    let name = options.needed("name").map_err(Fail::usage)?;
    if is_internal(name) {
        return Err(Fail::usage(format!("`{name}` is an attribute that only the cluster sets")));
    }
    let value = match command {
        Some(word @ ("update" | "update-both")) => options.get(word),
        Some("delete") => None,
        Some("query") => return query(call, cluster, name),
        Some(_) => return Ok(Answer::silent()),
        None => return Err(Fail::usage("what is to be done? (--update, --delete or --query)")),
    };
    let node = cluster.node_or_me(options)?;
    let private = format!("{PRIVATE}{name}");
    // An attribute stays private. Debian's agent for MariaDB deletes its own without saying so.
    let is_private = options.has("private") || cluster.daemon.transient(&node, &private)?.is_some();
    cluster.set_transient(&node, if is_private { &private } else { name }, value)?;
    Ok(Answer::silent())
}

fn query(call: &Call, cluster: &mut Cluster<'_>, name: &str) -> Result<Answer, Fail> {
    let nodes = match call.options.get("node") {
        _ if call.options.has("all") => {
            let (_, cib) = cluster.daemon.cib()?;
            cib.nodes.into_iter().map(|node| node.name).collect()
        }
        Some(node) => {
            let (_, cib) = cluster.daemon.cib()?;
            vec![known(&cib, node)?.to_owned()]
        }
        None => vec![cluster.me()?],
    };
    let mut text = String::new();
    let mut xml = Vec::new();
    for node in &nodes {
        let private = format!("{PRIVATE}{name}");
        let found = match cluster.daemon.transient(node, name)? {
            Some(value) => Some(value),
            None => cluster.daemon.transient(node, &private)?,
        };
        let Some(value) = found else { continue };
        // Agents give this line to `eval`.
        text.push_str(&format!("name=\"{name}\" host=\"{node}\" value=\"{}\"\n", quoted(&value)));
        xml.push(Tag::new("attribute").with("name", name).with("value", &value).with("host", node));
    }
    if xml.is_empty() {
        let nodes = nodes.join(", ");
        return Err(Fail::no_such(format!("the attribute `{name}` has no value on {nodes}")));
    }
    Ok(Answer::Both { text, xml })
}

/// Escapes what a shell would expand between double quotes.
fn quoted(value: &str) -> String {
    let mut out = String::new();
    for c in value.chars() {
        if matches!(c, '"' | '$' | '`' | '\\') {
            out.push('\\');
        }
        out.push(c);
    }
    out
}
