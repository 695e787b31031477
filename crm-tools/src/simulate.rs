//! `crm_simulate` and `crm_verify`, which call `crm simulate` and `crm verify`.

use crate::Tool;
use crate::answer::{Answer, Call};
use crate::cluster::Cluster;
use crate::fail::Fail;
use crate::given;
use crate::options::{Opt, flag, refused, value};
use crm_core::xml::read;

pub(crate) const SIMULATE: Tool = Tool {
    name: "crm_simulate",
    about: "Shows what the cluster would do, as `crm simulate --style pacemaker`.",
    options: SIMULATE_OPTIONS,
    formats: false,
    run: simulate,
};

/// The options. Each has the same name in `crm simulate`, except those in [`RENAMED`].
const SIMULATE_OPTIONS: &[Opt] = &[
    flag("-L --live-check", "The running cluster (default)"),
    value("-x --xml-file", "FILE", "A CIB in a file"),
    flag("-p --xml-pipe", "A CIB from standard input"),
    flag("-R --run", "Show the actions"),
    flag("-S --simulate", "Show the actions and their result"),
    flag("-s --show-scores", "Show the scores"),
    value("-u --node-up", "NODE", "As if the node were up"),
    value("-d --node-down", "NODE", "As if the node had shut down"),
    value("-f --node-fail", "NODE", "As if the node were lost"),
    value("-i --op-inject", "OPERATION", "As if the operation had ended like this"),
    value("-F --op-fail", "OPERATION", "As if the operation ended like this when it is run"),
    value("-t --set-datetime", "TIME", "As if it were this time"),
    value("-q --quorum", "yes|no", "As if the cluster had quorum or not"),
    value("-g --ticket-grant", "TICKET", "As if the ticket were granted"),
    value("-r --ticket-revoke", "TICKET", "As if the ticket were revoked"),
    value("-b --ticket-standby", "TICKET", "As if the ticket were in standby"),
    value("-e --ticket-activate", "TICKET", "As if the ticket were not in standby"),
    value("-G --save-graph", "FILE", "Write the actions as XML"),
    value("-D --save-dotfile", "FILE", "Write the actions for graphviz"),
    flag("-Q --quiet", "Accepted"),
    refused("-X --in-place", ""),
    refused("-A --show-attrs", "use `crm status -A`"),
    refused("-c --show-failcounts", "use `crm status`"),
    refused("-U --show-utilization", ""),
    refused("-P --profile", ""),
    refused("-N --repeat", ""),
    refused("-w --watchdog", ""),
    refused("-I --save-input", "use `cibadmin --query`"),
    refused("-O --save-output", ""),
    refused("-a --all-actions", ""),
    refused("--output-as", "use `crm simulate --output json`"),
];

/// Options that `crm simulate` has under another name.
const RENAMED: &[(&str, &str)] = &[
    ("xml-file", "cib"),
    ("show-scores", "scores"),
    ("node-fail", "node-lost"),
    ("op-inject", "op"),
    ("op-fail", "op-result"),
    ("set-datetime", "at"),
    ("save-graph", "graph"),
    ("save-dotfile", "dot"),
];

fn simulate(call: &Call, _: &mut Cluster<'_>) -> Result<Answer, Fail> {
    let options = &call.options;
    let mut words = vec!["simulate".to_owned(), "--style=pacemaker".to_owned()];
    if !options.has("simulate") && !options.has("op-fail") {
        words.push("--plan-only".to_owned());
    }
    for (name, value) in options.all() {
        if matches!(name, "quiet" | "verbose") {
            continue;
        }
        let renamed = RENAMED.iter().find(|(own, _)| *own == name).map_or(name, |(_, new)| new);
        words.push(match value {
            Some(value) => format!("--{renamed}={value}"),
            None => format!("--{renamed}"),
        });
    }
    Ok(Answer::Crm(words))
}

pub(crate) const VERIFY: Tool = Tool {
    name: "crm_verify",
    about: "Checks whether a configuration is valid.",
    options: &[
        flag("-L --live-check", "The running cluster, as `crm verify`"),
        value("-x --xml-file", "FILE", "A CIB in a file"),
        flag("-p --xml-pipe", "A CIB from standard input"),
        value("-X --xml-text", "XML", "A CIB"),
        flag("-q --quiet", "Accepted"),
        refused("-S --save-xml", "use `cibadmin --query`"),
    ],
    formats: true,
    run: verify,
};

fn verify(call: &Call, _: &mut Cluster<'_>) -> Result<Answer, Fail> {
    let options = &call.options;
    if options.has("live-check") {
        return Ok(Answer::crm(["verify"]));
    }
    let given = given::xml(options)?;
    let (name, text) =
        given.ok_or_else(|| Fail::usage("which configuration? (--live-check, --xml-file FILE)"))?;
    let now_ms = crm_host::wall_ms();
    let lines = |problems: &[crm_core::xml::Problem], kind: &str| {
        let line = |problem: &crm_core::xml::Problem| format!("{kind}: {name}:{problem}\n");
        problems.iter().map(line).collect::<String>()
    };
    match read(&text, now_ms) {
        Ok(document) if options.has("verbose") => {
            let text = lines(&document.warnings, "warning");
            Ok(Answer::Both { text, xml: Vec::new() })
        }
        Ok(_) => Ok(Answer::silent()),
        Err(problems) => {
            let found = lines(&problems, "error");
            Err(Fail::config(format!("the configuration is not valid\n{}", found.trim_end())))
        }
    }
}
