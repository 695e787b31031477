//! `crm_resource`: where resources run, their values, and what an operator does with them.

mod listing;
mod values;

use crate::Tool;
use crate::answer::{Answer, Call};
use crate::attribute::primitive_of;
use crate::cluster::Cluster;
use crate::fail::Fail;
use crate::options::{Opt, Options, flag, refused, value};
use crm_core::cib::{Cib, Resource, parse_duration_ms};
use crm_proto::local::Request;

pub(crate) const TOOL: Tool = Tool {
    name: "crm_resource",
    about: "Shows and changes resources.",
    options: OPTIONS,
    formats: true,
    run,
};

const OPTIONS: &[Opt] = &[
    value("-r --resource", "RESOURCE", "The resource"),
    value("-N --node -H --host-uname", "NODE", "The node"),
    flag("-L --list", "List all resources with their status (default)"),
    flag("-l --list-raw", "List the ids of all primitives"),
    flag("-O --list-operations", "List the last operations"),
    flag("-o --list-all-operations", "The same"),
    flag("-W --locate", "Show where the resource runs"),
    flag("-q --query-xml", "Show the configuration of the resource as XML"),
    flag("-w --query-xml-raw", "The same"),
    value("-g --get-parameter", "NAME", "Show a parameter"),
    value("-p --set-parameter", "NAME", "Set a parameter (with --parameter-value)"),
    value("-v --parameter-value", "VALUE", "The value"),
    value("-d --delete-parameter", "NAME", "Delete a parameter"),
    flag("-m --meta", "A meta attribute instead of a parameter"),
    flag("-z --utilization", "A capacity that the resource needs instead of a parameter"),
    flag("-C --cleanup", "Forget failures and check again what runs"),
    flag("-R --refresh", "Check again what runs"),
    flag("-M --move --migrate", "As `crm resource move --keep`"),
    flag("-B --ban", "As `crm resource ban`"),
    flag("-U --clear --un-migrate --un-move", "As `crm resource clear`"),
    flag("-a --constraints", "As `crm resource constraints`"),
    flag("-Y --why", "As `crm why`"),
    flag("--restart", "As `crm resource restart`"),
    flag("--wait", "Wait until the cluster has nothing left to do"),
    value("-T --timeout", "TIME", "How long to wait at most; default: 1h"),
    flag("-Q --quiet", "Show only values and names"),
    flag("-f --force", "Accept that `--move` and `--ban` stop resources"),
    value("-s --set-name", "SET", "Accepted; each resource has one set of a kind"),
    refused("-i --nvpair", "name the parameter"),
    refused("-A --stack", "use --constraints"),
    refused("-n --operation", "all failures of a resource are deleted together"),
    refused("-I --interval", "all failures of a resource are deleted together"),
    refused("-u --lifetime", "delete the location with --clear"),
    refused("--promoted --master", "`crm resource move` moves the promoted instance by itself"),
    refused("--expired", ""),
    refused("--recursive", ""),
    refused("-F --fail", ""),
    refused("-D --delete", "use `crm configure delete RESOURCE`"),
    refused("-t --resource-type", ""),
    refused("--list-standards", "use `crm ra classes`"),
    refused("--list-ocf-providers", "use `crm ra list ocf`"),
    refused("--list-agents", "use `crm ra list ocf`"),
    refused("--list-ocf-alternatives", "use `crm ra list ocf`"),
    refused("--show-metadata", "use `crm ra info AGENT`"),
    refused("--validate", "use `crm verify`"),
    refused("--class", ""),
    refused("--agent", ""),
    refused("--provider", ""),
    refused("--option", ""),
    refused("--digests", ""),
    refused("--force-start", "it would bypass the cluster"),
    refused("--force-stop", "it would bypass the cluster"),
    refused("--force-promote", "it would bypass the cluster"),
    refused("--force-demote", "it would bypass the cluster"),
    refused("--force-check", "use --refresh"),
];

const COMMANDS: &[&str] = &[
    "list",
    "list-raw",
    "list-operations",
    "list-all-operations",
    "locate",
    "query-xml",
    "query-xml-raw",
    "get-parameter",
    "set-parameter",
    "delete-parameter",
    "cleanup",
    "refresh",
    "move",
    "ban",
    "clear",
    "constraints",
    "why",
    "restart",
    "wait",
];

fn run(call: &Call, cluster: &mut Cluster<'_>) -> Result<Answer, Fail> {
    let options = &call.options;
    let command = options.last_of(COMMANDS).unwrap_or("list");
    let id = options.get("resource").map(primitive_of);
    let needed = || id.ok_or_else(|| Fail::usage("which resource? (--resource RESOURCE)"));
    match command {
        "list" | "list-raw" => listing::all(cluster, command == "list-raw"),
        "list-operations" | "list-all-operations" => {
            listing::operations(cluster, id, options.get("node"))
        }
        "locate" => listing::locate(cluster, needed()?, options.has("quiet")),
        "query-xml" | "query-xml-raw" => listing::configuration(cluster, needed()?),
        "get-parameter" => values::show(options, cluster, needed()?),
        "set-parameter" => {
            let value = options.needed("parameter-value").map_err(Fail::usage)?;
            values::set(options, cluster, needed()?, Some(value))
        }
        "delete-parameter" => values::set(options, cluster, needed()?, None),
        "cleanup" | "refresh" => clean(options, cluster, id, command == "refresh"),
        "wait" => wait(options, cluster),
        _ => {
            let (_, cib) = cluster.daemon.cib()?;
            known(&cib, needed()?)?;
            Ok(as_crm(command, needed()?, options))
        }
    }
}

/// Returns the command of `crm` that does the same.
fn as_crm(command: &str, id: &str, options: &Options) -> Answer {
    let node = options.get("node");
    let force = options.has("force").then_some("--force");
    let words: &[&str] = match command {
        "why" => &["why", id],
        "move" => &["resource", "move", "--keep", id],
        other => &["resource", other, id],
    };
    let node = node.filter(|_| matches!(command, "why" | "move" | "ban"));
    Answer::crm(force.into_iter().chain(words.iter().copied()).chain(node))
}

/// Checks that a resource is configured.
fn known(cib: &Cib, id: &str) -> Result<(), Fail> {
    match cib.top_of(id) {
        Some(_) => Ok(()),
        None => Err(Fail::no_such(format!("no resource is called `{id}`"))),
    }
}

/// Returns the primitives in a resource.
fn primitives(cib: &Cib, id: &str) -> Result<Vec<String>, Fail> {
    known(cib, id)?;
    if cib.primitive(id).is_some() {
        return Ok(vec![id.to_owned()]);
    }
    let mut out = Vec::new();
    if let Some(resource) = outer(cib, id) {
        resource.collect_primitives(&mut out);
    }
    Ok(out.into_iter().map(|primitive| primitive.id.clone()).collect())
}

/// Has the cluster check resources again. Without a resource, a cleanup concerns those with
/// failures, and a refresh all.
fn clean(
    options: &Options,
    cluster: &mut Cluster<'_>,
    id: Option<&str>,
    refresh: bool,
) -> Result<Answer, Fail> {
    let (_, cib) = cluster.daemon.cib()?;
    let node = options.get("node");
    let node = node.map(|node| crate::cluster::known(&cib, node)).transpose()?;
    let resources: Vec<Option<String>> = match id {
        Some(id) => primitives(&cib, id)?.into_iter().map(Some).collect(),
        None if refresh => cib.primitives().iter().map(|p| Some(p.id.clone())).collect(),
        None => vec![None],
    };
    for resource in resources {
        cluster.change(&Request::Cleanup { resource, node: node.map(str::to_owned) })?;
    }
    Ok(Answer::silent())
}

fn wait(options: &Options, cluster: &mut Cluster<'_>) -> Result<Answer, Fail> {
    let text = options.get("timeout").unwrap_or("1h");
    let timeout_ms = parse_duration_ms(text)
        .ok_or_else(|| Fail::usage(format!("`{text}` is no time: use for example 60s")))?;
    if cluster.daemon.wait_idle(0, timeout_ms)? {
        Ok(Answer::silent())
    } else {
        Err(Fail::timeout(format!("the cluster still has something to do after {text}")))
    }
}

/// Returns a resource that is not a member of a group, or what contains it.
fn outer<'c>(cib: &'c Cib, id: &str) -> Option<&'c Resource> {
    cib.resource(id).or_else(|| cib.top_of(id))
}
