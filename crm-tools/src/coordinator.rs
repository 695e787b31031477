//! `crmadmin`: who leads the cluster, and what its daemons do.

use crate::Tool;
use crate::answer::{Answer, Call};
use crate::cluster::{Cluster, known};
use crate::fail::Fail;
use crate::options::{flag, maybe, refused, value};
use crm_core::xml::Tag;

pub(crate) const TOOL: Tool = Tool {
    name: "crmadmin",
    about: "Shows which node leads the cluster, and the state of a node's daemon.",
    options: &[
        flag("-D --dc_lookup", "Show the node that leads the cluster"),
        value("-S --status", "NODE", "Show the state of a node's daemon"),
        maybe("-N --nodes", "TYPE", "List the nodes"),
        flag("-q --quiet", "Show only the names"),
        value("-t --timeout", "TIME", "Accepted"),
        refused("-B --bash-export", ""),
        refused("-P --pacemakerd", "use `crm status`"),
        refused("-i --ipc-name", ""),
    ],
    formats: true,
    run,
};

fn run(call: &Call, cluster: &mut Cluster<'_>) -> Result<Answer, Fail> {
    let options = &call.options;
    let quiet = options.has("quiet");
    let command = options.last_of(&["dc_lookup", "status", "nodes"]);
    let command = command
        .ok_or_else(|| Fail::usage("what is to be shown? (--dc_lookup, --status, --nodes)"))?;
    let reply = cluster.daemon.status()?;
    let leader = reply.leader.as_deref();
    match command {
        "dc_lookup" => {
            let dc = leader.ok_or_else(|| Fail::no_such("no node leads the cluster now"))?;
            let words = if quiet { "" } else { "Designated Controller is: " };
            let xml = vec![Tag::new("dc").with("node_name", dc)];
            Ok(Answer::Both { text: format!("{words}{dc}\n"), xml })
        }
        "status" => {
            let node = known(&reply.state.cib, options.get("status").unwrap_or_default())?;
            if !reply.nodes.get(node).is_some_and(|line| line.alive) {
                return Err(Fail::timeout(format!("no answer from crmd on {node}")));
            }
            let state = match leader {
                Some(dc) if dc == node && reply.busy => "S_TRANSITION_ENGINE",
                Some(dc) if dc == node => "S_IDLE",
                Some(_) => "S_NOT_DC",
                None => "S_PENDING",
            };
            let text = match quiet {
                true => format!("{state}\n"),
                false => format!("Controller on {node} in state {state}: ok\n"),
            };
            let xml = Tag::new("crmd").with("node_name", node).with("state", state);
            Ok(Answer::Both { text, xml: vec![xml.with("result", "ok")] })
        }
        _ => {
            // There are no remote or guest nodes.
            let wanted = options.get("nodes").is_none_or(|kinds| {
                kinds.split(',').any(|kind| matches!(kind, "all" | "cluster" | "member"))
            });
            let nodes = reply.state.cib.nodes.iter().filter(|_| wanted);
            let mut text = String::new();
            let mut xml = Tag::new("nodes");
            for node in nodes {
                text.push_str(&match quiet {
                    true => format!("{}\n", node.name),
                    false => format!("cluster node: {} ({})\n", node.name, node.id),
                });
                let tag = Tag::new("node").with("type", "member");
                xml.children.push(tag.with("name", &node.name).with("id", node.id));
            }
            Ok(Answer::Both { text, xml: vec![xml] })
        }
    }
}
