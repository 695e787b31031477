//! `crm_node`: names, ids and membership of the nodes.

use crate::Tool;
use crate::answer::{Answer, Call};
use crate::cluster::Cluster;
use crate::fail::Fail;
use crate::options::{Opt, flag, refused, value};
use crm_proto::local::StatusReply;

pub(crate) const TOOL: Tool = Tool {
    name: "crm_node",
    about: "Shows names, ids and membership of the nodes.",
    options: OPTIONS,
    formats: false,
    run,
};

const OPTIONS: &[Opt] = &[
    flag("-n --name", "Show the name of this node"),
    flag("-i --cluster-id", "Show the id of this node"),
    flag("-l --list", "List all nodes: id, name, and whether it is a member now"),
    flag("-p --partition", "Show the names of the members"),
    flag("-q --quorum", "Show 1 if this node has quorum, else 0"),
    value("-N --name-for-id", "ID", "Show the name of the node with this id"),
    flag("-Q --quiet", "Accepted"),
    refused("-R --remove", "use `crm cluster remove NODE`"),
    refused("-f --force", "it only belongs to --remove"),
];

fn run(call: &Call, cluster: &mut Cluster<'_>) -> Result<Answer, Fail> {
    let options = &call.options;
    let commands = ["name", "cluster-id", "list", "partition", "quorum", "name-for-id"];
    let text = match options.last_of(&commands) {
        Some("name") => cluster.me()?,
        Some(command) => {
            let status = cluster.daemon.status()?;
            answer(command, options.get("name-for-id"), &status)?
        }
        None => {
            return Err(Fail::usage(
                "what is to be shown? (--name, --list, --partition, --quorum)",
            ));
        }
    };
    Ok(Answer::Whole(format!("{}\n", text.trim_end_matches('\n'))))
}

fn answer(command: &str, id: Option<&str>, status: &StatusReply) -> Result<String, Fail> {
    let nodes = &status.state.cib.nodes;
    let alive = |name: &str| status.nodes.get(name).is_some_and(|node| node.alive);
    Ok(match command {
        "cluster-id" => {
            let me = status.state.cib.node(&status.me);
            me.map(|node| node.id.to_string())
                .ok_or_else(|| Fail::no_such(format!("`{}` is no configured node", status.me)))?
        }
        "list" => {
            let state = |name: &str| if alive(name) { "member" } else { "lost" };
            let line =
                |n: &crm_core::cib::Node| format!("{} {} {}\n", n.id, n.name, state(&n.name));
            nodes.iter().map(line).collect()
        }
        "partition" => {
            let names = nodes.iter().map(|node| node.name.as_str()).filter(|name| alive(name));
            names.collect::<Vec<_>>().join(" ")
        }
        "quorum" => u8::from(status.may_run()).to_string(),
        _ => {
            let id = id.unwrap_or_default();
            let found = nodes.iter().find(|node| node.id.to_string() == id);
            found
                .map(|node| node.name.clone())
                .ok_or_else(|| Fail::no_such(format!("no node has the id `{id}`")))?
        }
    })
}
