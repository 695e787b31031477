//! `cibadmin`: reads and changes the configuration as Pacemaker's XML.

mod change;
pub(crate) mod diff;
mod patch;
mod store;
mod xpath;

use crate::Tool;
use crate::answer::{Answer, Call};
use crate::cluster::Cluster;
use crate::fail::Fail;
use crate::given;
use crate::options::{Opt, Options, flag, refused, value};
use crm_core::cib::Cib;
use crm_core::xml::{Document, Tag, write};
use crm_operations::status::scene;
use crm_operations::time;
use crm_proto::local::StatusReply;

pub(crate) const TOOL: Tool = Tool {
    name: "cibadmin",
    about: "Shows and changes the configuration as Pacemaker's XML.",
    options: OPTIONS,
    formats: false,
    run,
};

const OPTIONS: &[Opt] = &[
    flag("-Q --query", "Show the CIB, or a part of it"),
    flag("-C --create", "Add an object"),
    flag("-M --modify", "Change an object: set the given attributes, add what is not there"),
    flag("-R --replace", "Replace an object, a section or the whole configuration"),
    flag("-D --delete", "Delete the first object that fits"),
    flag("-d --delete-all", "Delete all objects that fit (with --xpath)"),
    flag("-P --patch", "Apply a patch of crm_diff"),
    flag("-a --empty", "Show an empty CIB"),
    flag("-u --upgrade", "Accepted: the CIB always has the newest schema"),
    value("-o --scope --obj_type", "SECTION", "Only this section, for example resources"),
    value("-A --xpath", "XPATH", "Only the objects that this expression selects"),
    flag("-e --node-path", "Show the paths of the objects instead (with --xpath)"),
    flag("-n --no-children", "Show objects without their children"),
    flag("-c --allow-create", "Let --modify add the object if it is not there"),
    value("-X --xml-text", "XML", "The object"),
    value("-x --xml-file", "FILE", "A file with the object"),
    flag("-p --xml-pipe", "Read the object from standard input"),
    flag("-l --local", "Accepted"),
    flag("-s --sync-call", "Accepted; the tool always waits for the result"),
    flag("-f --force", "Accepted"),
    value("-t --timeout", "SECONDS", "Accepted"),
    refused("-E --erase", "use `crm configure erase`"),
    refused("-B --bump", "the version grows with each change"),
    refused("-N --node --host", "all nodes have the same CIB"),
    refused("-U --user", "use the rights of the calling user"),
    refused("-5 --md5-sum", ""),
    refused("-6 --md5-sum-versioned", ""),
    refused("-S --show-access", ""),
];

const COMMANDS: &[&str] =
    &["query", "create", "modify", "replace", "delete", "delete-all", "patch", "empty", "upgrade"];

fn run(call: &Call, cluster: &mut Cluster<'_>) -> Result<Answer, Fail> {
    let options = &call.options;
    match options.last_of(COMMANDS) {
        Some("query") => match &call.cib_file {
            Some(path) => query(options, &given::cib(path)?),
            None => query(options, &live(&*cluster.daemon.status()?)),
        },
        Some("empty") => {
            let empty = Document { quorate: true, ..Document::default() };
            Ok(Answer::Whole(write(&empty).to_string()))
        }
        Some("upgrade") => Ok(Answer::silent()),
        Some(command) => {
            let input = input(options, command)?;
            if let Some(path) = &call.cib_file {
                let mut root = given::cib(path)?;
                let version = root.get("epoch").and_then(|epoch| epoch.parse().ok()).unwrap_or(0);
                change::apply(&mut root, command, options, input.as_ref(), version)?;
                std::fs::write(path, root.to_string())
                    .map_err(|e| Fail::refused(format!("{path}: {e}")))?;
                return Ok(Answer::silent());
            }
            cluster.amend_at(|version, cib| {
                let (before, mut after) = (tree(cib, version), tree(cib, version));
                change::apply(&mut after, command, options, input.as_ref(), version)?;
                if after != before {
                    *cib = store::read(cib, &after)?;
                }
                Ok(())
            })?;
            Ok(Answer::silent())
        }
        None => Err(Fail::usage("what is to be done? (--query, --create, --modify, --delete ..)")),
    }
}

/// Returns the configuration without a status, as the changes work on it.
fn tree(cib: &Cib, version: u64) -> Tag {
    let mut root = write(&Document { cib: cib.clone(), quorate: true, ..Document::default() });
    root.children.retain(|section| section.name == "configuration");
    root.set("epoch", &version.to_string());
    root
}

/// Returns the object that the call gives, if the command needs one.
fn input(options: &Options, command: &str) -> Result<Option<Tag>, Fail> {
    match given::xml(options)? {
        Some((name, text)) => {
            let parsed = Tag::parse(&text);
            parsed.map(Some).map_err(|problem| Fail::config(format!("{name}:{problem}")))
        }
        None if options.has("xpath") && matches!(command, "delete" | "delete-all") => Ok(None),
        None => Err(Fail::usage("the object is missing (--xml-text, --xml-file, --xml-pipe)")),
    }
}

/// Returns the CIB of the running cluster with its status.
fn live(reply: &StatusReply) -> Tag {
    let mut root = write(&scene::of_reply(reply));
    root.set("epoch", &reply.state.version.to_string());
    if let Some(last) = reply.state.revisions.last() {
        if last.when_ms > 0 {
            root.set("cib-last-written", &time::long(last.when_ms, &jiff::tz::TimeZone::system()));
        }
        let (user, origin) = last.author.split_once('@').unwrap_or((&last.author, ""));
        root.set("update-origin", origin);
        root.set("update-client", last.message.split(' ').next().unwrap_or_default());
        root.set("update-user", user);
    }
    root
}

fn query(options: &Options, root: &Tag) -> Result<Answer, Fail> {
    let mut found: Vec<xpath::Way> = match (options.get("xpath"), options.get("scope")) {
        (Some(expression), _) => xpath::find(root, expression).map_err(Fail::usage)?,
        (None, Some(section)) => vec![change::section(root, section)?],
        (None, None) => vec![Vec::new()],
    };
    if found.is_empty() {
        let expression = options.get("xpath").unwrap_or_default();
        return Err(Fail::no_such(format!("nothing in the CIB fits `{expression}`")));
    }
    if options.has("node-path") {
        let paths = found.iter().map(|way| format!("{}\n", path(root, way)));
        return Ok(Answer::Whole(paths.collect()));
    }
    let shown = |way: &xpath::Way| {
        let mut tag = xpath::at(root, way).cloned().unwrap_or_default();
        if options.has("no-children") {
            tag.children.clear();
        }
        tag
    };
    if found.len() == 1 {
        let only = found.pop().unwrap_or_default();
        return Ok(Answer::Whole(shown(&only).to_string()));
    }
    let all = Tag::new("xpath-query").containing(found.iter().map(shown));
    Ok(Answer::Whole(all.to_string()))
}

/// Returns the path of an element, with the ids on the way.
fn path(root: &Tag, way: &[usize]) -> String {
    let mut out = format!("/{}", root.name);
    for end in 1..=way.len() {
        if let Some(tag) = way.get(..end).and_then(|way| xpath::at(root, way)) {
            out.push_str(&format!("/{}", tag.name));
            if let Some(id) = tag.get("id") {
                out.push_str(&format!("[@id='{id}']"));
            }
        }
    }
    out
}

#[cfg(test)]
mod tests;
