//! `stonith_admin`: fences nodes, and shows the history of fencing.

use crate::Tool;
use crate::answer::{Answer, Call};
use crate::cluster::{Cluster, known};
use crate::fail::Fail;
use crate::mon::xml;
use crate::options::{Opt, Options, flag, refused, value};
use crm_core::cib::parse_duration_ms;
use crm_core::fencing::{Action, Reached};
use crm_core::store::FenceRequest;
use crm_core::xml::Tag;
use crm_operations::status::picture::Picture;
use crm_operations::time::long as time;
use crm_proto::local::StatusReply;
use jiff::tz::TimeZone;

pub(crate) const TOOL: Tool = Tool {
    name: "stonith_admin",
    about: "Fences nodes, and shows fence devices and the history of fencing.",
    options: OPTIONS,
    formats: true,
    run,
};

const OPTIONS: &[Opt] = &[
    value("-F --fence", "NODE", "Switch a node off"),
    value("-B --reboot", "NODE", "Reboot a node"),
    value("-U --unfence", "NODE", "Give a node back its access or its power"),
    value("-C --confirm", "NODE", "Confirm that a node is off"),
    value("-H --history", "NODE", "Show the results of fencing; `*` for all nodes"),
    value("-h --last", "NODE", "Show when a node was last fenced"),
    value("-l --list", "NODE", "List the devices that reach a node"),
    flag("-L --list-registered", "List all devices"),
    value("-t --timeout", "SECONDS", "How long to wait at most; default: 120"),
    value("--tolerance", "SECONDS", "Do nothing if that was done less than this time ago"),
    value("-T --tag", "TAG", "Who asks, for the log"),
    flag("-b --broadcast", "Accepted; all nodes have the same history"),
    flag("-q --quiet", "Show only names and times"),
    refused("-y --delay", "use the parameter pcmk_delay_base of the device"),
    refused("-c --cleanup", "the history is kept"),
    refused("-n --as-node-id", ""),
    refused("-R --register", "configure the device: `crm fence setup`"),
    refused("-D --deregister", "use `crm configure delete DEVICE`"),
    refused("-r --register-level", "use `crm configure fencing_topology`"),
    refused("-d --deregister-level", "use `crm configure fencing_topology`"),
    refused("-I --list-installed", "use `crm ra list stonith`"),
    refused("-s --list-targets", "use `crm fence status`"),
    refused("-M --metadata", "use `crm ra info stonith:AGENT`"),
    refused("-Q --query", "use `crm fence test`"),
    refused("-K --validate", "use `crm fence test`"),
    refused("-a --agent", ""),
    refused("-o --option", ""),
    refused("-e --env-option", ""),
    refused("-v --device", ""),
    refused("-i --index", ""),
];

const COMMANDS: &[&str] =
    &["fence", "reboot", "unfence", "confirm", "history", "last", "list", "list-registered"];

fn run(call: &Call, cluster: &mut Cluster<'_>) -> Result<Answer, Fail> {
    let options = &call.options;
    let command = options.last_of(COMMANDS);
    let command = command.ok_or_else(|| {
        Fail::usage("what is to be done? (--fence, --reboot, --confirm, --history ..)")
    })?;
    let reply = cluster.daemon.status()?;
    let node = options.get(command).unwrap_or_default();
    if node != "*" && command != "list-registered" {
        known(&reply.state.cib, node)?;
    }
    match command {
        "history" => Ok(history(&reply, node)),
        "last" => last(&reply, node),
        "list" | "list-registered" => devices(cluster, &reply, (command == "list").then_some(node)),
        _ => fence(options, cluster, &reply, command, node),
    }
}

/// Returns a time in seconds as milliseconds.
fn seconds(options: &Options, name: &str) -> Result<Option<u64>, Fail> {
    let Some(text) = options.get(name) else { return Ok(None) };
    let ms = parse_duration_ms(text);
    let why = || Fail::usage(format!("`{text}` is no time for `--{name}`: use for example 60"));
    ms.map(Some).ok_or_else(why)
}

fn fence(
    options: &Options,
    cluster: &mut Cluster<'_>,
    reply: &StatusReply,
    command: &str,
    node: &str,
) -> Result<Answer, Fail> {
    let action = match command {
        "fence" => Some(Action::Off),
        "reboot" => Some(Action::Reboot),
        "unfence" => Some(Action::On),
        _ => None,
    };
    let limit = seconds(options, "timeout")?.unwrap_or(120_000);
    if let Some(tolerance) = seconds(options, "tolerance")? {
        let since = reply.now_ms.saturating_sub(tolerance);
        let mut records = reply.state.fencing.history.records();
        let done = records.any(|record| {
            record.target == node
                && Some(record.action) == action
                && record.evidence().is_some()
                && record.ended_ms >= since
        });
        if done {
            return Ok(Answer::silent());
        }
    }
    let by = options.get("tag").unwrap_or("stonith_admin").to_owned();
    let confirm = command == "confirm";
    let request = FenceRequest { target: node.to_owned(), action, by, confirm };
    match cluster.daemon.fence(request, limit)? {
        Some(record) if record.evidence().is_some() => Ok(Answer::silent()),
        Some(record) => Err(Fail::refused(record.sentence())),
        None => Err(Fail::timeout(format!("{node} is not fenced after {} s", limit / 1000))),
    }
}

fn history(reply: &StatusReply, node: &str) -> Answer {
    let (picture, zone) = (Picture::new(reply), TimeZone::system());
    let records = reply.state.fencing.history.records().rev();
    let records = records.filter(|record| node == "*" || record.target == node);
    let line = |record: &crm_core::fencing::Record| {
        format!("{}: {}\n", time(record.ended_ms, &zone), record.sentence())
    };
    let events = xml::fencing(&picture, node, &zone);
    let xml = vec![Tag::new("fence_history").with("status", 0).containing(events)];
    Answer::Both { text: records.map(line).collect(), xml }
}

fn last(reply: &StatusReply, node: &str) -> Result<Answer, Fail> {
    let mut records = reply.state.fencing.history.records().rev();
    let done = records.find(|r| r.target == node && r.action.fences() && r.evidence().is_some());
    let done = done.ok_or_else(|| Fail::no_such(format!("{node} was never fenced")))?;
    let when = time(done.ended_ms, &TimeZone::system());
    let xml = vec![Tag::new("last-fenced").with("target", node).with("when", &when)];
    Ok(Answer::Both { text: format!("Node {node} last fenced at: {when}\n"), xml })
}

/// Lists all fence devices, or those that reach a node.
fn devices(
    cluster: &mut Cluster<'_>,
    reply: &StatusReply,
    node: Option<&str>,
) -> Result<Answer, Fail> {
    let mut names: Vec<String> = Vec::new();
    match node {
        None => {
            let devices = reply.state.cib.primitives().into_iter();
            names.extend(devices.filter(|p| p.agent.class == "stonith").map(|p| p.id.clone()));
        }
        Some(node) => {
            let coverage = cluster.daemon.fencing()?.0;
            let nodes = coverage.nodes.into_iter().filter(|covered| covered.node == node);
            for (device, reached) in nodes.flat_map(|n| n.levels).flat_map(|level| level.devices) {
                if !matches!(reached, Reached::No(_)) && !names.contains(&device) {
                    names.push(device);
                }
            }
        }
    }
    if names.is_empty() {
        return Err(Fail::no_such("there is no fence device"));
    }
    let text = names.iter().map(|name| format!("{name}\n")).collect();
    let items = names.iter().map(|name| Tag::new("item").saying(name));
    let list = Tag::new("list").with("name", "Registered fence devices");
    Ok(Answer::Both { text, xml: vec![list.with("count", names.len()).containing(items)] })
}
