//! `crm_standby` and `crm_failcount`.

use crate::Tool;
use crate::answer::{Answer, Call};
use crate::attribute::{Place, by_lifetime, primitive_of, set, shown};
use crate::cluster::{Cluster, known};
use crate::fail::Fail;
use crate::options::{Opt, flag, refused, value};
use crm_core::cib::{parse_bool, parse_duration_ms};
use crm_core::status::ResourceHistory;
use crm_operations::safety::{Safety, Way};
use crm_operations::status::picture::Picture;
use crm_proto::local::{Request, StatusReply};

pub(crate) const TOOL: Tool = Tool {
    name: "crm_standby",
    about: "Shows and sets whether a node is in standby: then it runs no resources.",
    options: &[
        flag("-G --query --get-value", "Show the value (default)"),
        value("-v --update --attr-value", "on|off", "Begin or end the standby"),
        flag("-D --delete --delete-attr", "End the standby"),
        value("-l --lifetime", "reboot|forever", "Until when it lasts; default: forever"),
        value("-N --node -U --uname", "NODE", "The node; default: this one"),
        flag("-q --quiet -Q", "Show only the value"),
        refused("-i --id --attr-id", ""),
    ],
    formats: false,
    run: standby,
};

pub(crate) const FAILCOUNT: Tool = Tool {
    name: "crm_failcount",
    about: "Shows and deletes the fail count of a resource.",
    options: FAILCOUNT_OPTIONS,
    formats: false,
    run: failcount,
};

const FAILCOUNT_OPTIONS: &[Opt] = &[
    flag("-G --query --get-value", "Show the fail count (default)"),
    flag("-D --delete --delete-attr", "Delete the resource's failures"),
    value("-r --resource --resource-id", "RESOURCE", "The resource"),
    value("-n --operation", "OPERATION", "Only failures of this operation"),
    value("-I --interval", "TIME", "Its interval"),
    value("-N --node -U --uname", "NODE", "The node; default: this one"),
    flag("-q --quiet -Q", "Show only the value"),
    refused("-v --attr-value", "a fail count can only be deleted"),
    refused("-l --lifetime", ""),
    refused("-i --attr-id", ""),
];

fn standby(call: &Call, cluster: &mut Cluster<'_>) -> Result<Answer, Fail> {
    const NAME: &str = "standby";
    const COMMANDS: &[&str] = &["query", "update", "delete"];
    let options = &call.options;
    let node = cluster.node_or_me(options)?;
    let forever = Place::Permanent(node.clone());
    let chosen = by_lifetime(options, &node)?;
    if options.last_of(COMMANDS) == Some("update") {
        let value = options.get("update");
        let drains = value.and_then(parse_bool) == Some(true);
        let warning = if drains { stops(&*cluster.daemon.status()?, &node) } else { None };
        set(cluster, chosen.as_ref().unwrap_or(&forever), NAME, value)?;
        return Ok(warning.map_or_else(Answer::silent, Answer::Warning));
    }
    let both = || vec![forever, Place::Transient(node.clone())];
    let places = chosen.map_or_else(both, |place| vec![place]);
    match options.last_of(COMMANDS) {
        Some("delete") => {
            for place in &places {
                set(cluster, place, NAME, None)?;
            }
            Ok(Answer::silent())
        }
        _ => {
            let (_, cib) = cluster.daemon.cib()?;
            known(&cib, &node)?;
            let permanent = cib.node(&node).and_then(|n| n.attributes.get(NAME));
            for place in &places {
                let (scope, value) = match place {
                    Place::Permanent(_) => ("nodes", permanent.map(str::to_owned)),
                    _ => ("status", cluster.daemon.transient(&node, NAME)?),
                };
                if let Some(value) = value {
                    return Ok(shown(scope, &[(NAME.to_owned(), value)], options.has("quiet")));
                }
            }
            let off = [(NAME.to_owned(), "off".to_owned())];
            Ok(shown("status", &off, options.has("quiet")))
        }
    }
}

/// Says which services stop without a node. Scripts expect that the tool goes on all the same.
fn stops(status: &StatusReply, node: &str) -> Option<String> {
    let picture = Picture::new(status);
    let answer = Safety::new(&picture)?.without(&[node], Way::Standby);
    (!answer.is_safe()).then(|| format!("without {node}, this stops {}", answer.words()))
}

fn failcount(call: &Call, cluster: &mut Cluster<'_>) -> Result<Answer, Fail> {
    let options = &call.options;
    let resource = options.needed("resource").map_err(Fail::usage)?;
    let node = cluster.node_or_me(options)?;
    let status = cluster.daemon.status()?;
    known(&status.state.cib, &node)?;
    let id = primitive_of(resource);
    if status.state.cib.primitive(id).is_none() {
        return Err(Fail::no_such(format!("no primitive is called `{resource}`")));
    }
    if options.last_of(&["query", "delete"]) == Some("delete") {
        let (resource, node) = (Some(id.to_owned()), Some(node));
        cluster.change(&Request::Cleanup { resource, node })?;
        return Ok(Answer::silent());
    }
    let interval = match options.get("interval") {
        Some(text) => parse_duration_ms(text)
            .ok_or_else(|| Fail::usage(format!("`{text}` is no time: use for example 10s")))?,
        None => 0,
    };
    let wanted = options.get("operation").map(|op| (op, interval));
    let history = status.state.status.nodes.get(&node).and_then(|n| n.resources.get(id));
    let count = history.map_or_else(|| "0".to_owned(), |history| count(history, wanted));
    let suffix = wanted.map(|(op, ms)| format!("#{op}_{ms}")).unwrap_or_default();
    let name = format!("fail-count-{resource}{suffix}");
    Ok(shown("status", &[(name, count)], options.has("quiet")))
}

/// Returns the fail count as Pacemaker writes it. All failures are counted for the operation that
/// failed last.
fn count(history: &ResourceHistory, wanted: Option<(&str, u64)>) -> String {
    let last = history.failure.as_ref().or(history.last_failure.as_ref());
    let other = wanted.is_some_and(|(op, interval_ms)| {
        last.is_none_or(|last| last.op != op || last.interval_ms != interval_ms)
    });
    match history.fail_count {
        0 => "0".to_owned(),
        _ if other => "0".to_owned(),
        _ if history.start_failed => "INFINITY".to_owned(),
        count => count.to_string(),
    }
}
