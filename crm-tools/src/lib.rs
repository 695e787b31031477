//! Pacemaker's command line tools under their own names, for the agents, monitoring systems and
//! scripts that call them. Each has the options of Pacemaker 2.1.5 that such programs use. Others
//! are refused by name.

mod answer;
mod attrd;
mod attribute;
mod cib;
mod cluster;
mod coordinator;
mod fail;
mod fence;
mod given;
mod mon;
mod node;
mod options;
mod resource;
mod score;
mod simulate;
mod standby;

#[cfg(test)]
mod fake;
#[cfg(test)]
mod schema_test;

use answer::{Answer, Call, Format};
use cluster::Cluster;
use crm_core::xml::Tag;
use crm_operations::printable;
use crm_proto::client::{Daemon, Socket};
use fail::Fail;
use options::{COMMON, OUTPUT, Opt, Options};
use std::ffi::OsString;
use std::io::{ErrorKind, IsTerminal, Write};
use std::process::ExitCode;

/// A tool.
struct Tool {
    name: &'static str,
    /// What it does, in one line.
    about: &'static str,
    options: &'static [Opt],
    /// It has the options for other formats of the output.
    formats: bool,
    run: fn(&Call, &mut Cluster<'_>) -> Result<Answer, Fail>,
}

const TOOLS: &[Tool] = &[
    attrd::TOOL,
    cib::TOOL,
    attribute::TOOL,
    cib::diff::TOOL,
    standby::FAILCOUNT,
    score::TOOL,
    mon::TOOL,
    node::TOOL,
    resource::TOOL,
    simulate::SIMULATE,
    standby::TOOL,
    simulate::VERIFY,
    coordinator::TOOL,
    fence::TOOL,
];

/// Variables that make Pacemaker's tools work on something else than the running cluster.
const ELSEWHERE: [&str; 3] = ["CIB_file", "CIB_shadow", "CIB_server"];

/// Runs the tool `name`, one of [`crm_proto::tools::NAMES`]. `crm` runs a command line of `crm`,
/// for the tools that do the same as one of its commands.
#[must_use]
pub fn main(name: &str, args: &[String], crm: fn(Vec<OsString>) -> ExitCode) -> ExitCode {
    let set = |name| std::env::var_os(name).filter(|value| !value.is_empty());
    let me = std::env::var("CRM_NODE").ok().filter(|me| !me.is_empty());
    let resource = std::env::var("OCF_RESOURCE_INSTANCE").ok();
    let elsewhere =
        ELSEWHERE.into_iter().find_map(|name| Some((name, set(name)?.to_string_lossy().into())));
    let done = run(name, args, (me, resource, elsewhere), &mut Socket::here());
    if let Some(words) = done.crm {
        return crm(std::iter::once("crm".to_owned()).chain(words).map(OsString::from).collect());
    }
    let out = if std::io::stdout().is_terminal() {
        printable::text(&done.out)
    } else {
        (&done.out).into()
    };
    let written = match &done.file {
        Some(path) => std::fs::write(path, &done.out).map_err(|e| format!("{path}: {e}")),
        None => match std::io::stdout().write_all(out.as_bytes()) {
            // The reader has enough (`| head`).
            Err(error) if error.kind() != ErrorKind::BrokenPipe => Err(error.to_string()),
            _ => Ok(()),
        },
    };
    let mut err = done.err;
    let mut code = done.code;
    if let Err(why) = written {
        err.push_str(&format!("{name}: cannot write the output: {why}\n"));
        code = code.max(1);
    }
    match std::io::stderr().write_all(printable::text(&err).as_bytes()) {
        Ok(()) => ExitCode::from(code),
        Err(_) => ExitCode::from(code.max(1)),
    }
}

/// What a tool has done.
#[derive(Debug, Default)]
struct Done {
    out: String,
    err: String,
    code: u8,
    /// The file for the output; `None` is standard output.
    file: Option<String>,
    /// The command of `crm` to run instead.
    crm: Option<Vec<String>>,
}

/// What the environment says: this node's name, the resource of the calling agent, and a variable
/// that names another cluster than the running one, with its value.
type Environment = (Option<String>, Option<String>, Option<(&'static str, String)>);

/// Returns the file that a tool works on instead of the cluster.
fn cib_file(
    tool: &str,
    by_agent: bool,
    elsewhere: Option<(&str, String)>,
) -> Result<Option<String>, Fail> {
    match elsewhere {
        None => Ok(None),
        Some(("CIB_file", path)) if matches!(tool, "cibadmin" | "crm_diff") => Ok(Some(path)),
        // Debian's agents pipe `cibadmin -Q` into `crm_mon`, which spares Pacemaker a validation.
        Some(("CIB_file", path))
            if tool == "crm_mon" && by_agent && path.starts_with("/dev/fd/") =>
        {
            given::cib(&path).map(|_| None)
        }
        Some((variable, _)) => Err(Fail::usage(format!(
            "`{variable}` is set, but this tool works on the running cluster only: unset it"
        ))),
    }
}

fn run(
    name: &str,
    args: &[String],
    environment: Environment,
    daemon: &mut dyn Daemon<Fail>,
) -> Done {
    let Some(tool) = TOOLS.iter().find(|tool| tool.name == name) else {
        let err = format!("{name}: no tool has this name\n");
        return Done { err, code: 1, ..Done::default() };
    };
    let outputs = if tool.formats { OUTPUT } else { &[] };
    let tables = [tool.options, outputs, COMMON];
    let failed = |fail: &Fail| Done {
        err: format!("{name}: {}\n", fail.why),
        code: fail.code,
        ..Done::default()
    };
    let options = match Options::read(&tables, args) {
        Ok(options) => options,
        Err(why) => return failed(&Fail::usage(why)),
    };
    if options.has("help") {
        let list = options::describe(&tables);
        let out = format!(
            "{}\n\nUsage: {name} [OPTION ...]\n\nOptions:\n{list}\nOther options of Pacemaker's {name} are refused.\n",
            tool.about
        );
        return Done { out, ..Done::default() };
    }
    if options.has("version") {
        let version = env!("CARGO_PKG_VERSION");
        let out = format!("crm {version}, in place of Pacemaker 2.1.5\n");
        return Done { out, ..Done::default() };
    }
    if let Some(word) = options.words.first() {
        return failed(&Fail::usage(format!("unexpected word `{word}`")));
    }
    let (me, resource, elsewhere) = environment;
    let cib_file = match cib_file(name, resource.is_some(), elsewhere) {
        Ok(file) => file,
        Err(fail) => return failed(&fail),
    };
    let file = options.get("output-to").filter(|file| *file != "-").map(str::to_owned);
    let format = match Format::of(&options) {
        Ok(format) => format,
        Err(fail) => return failed(&fail),
    };
    let call = Call { options, format, resource, cib_file };
    let mut cluster = Cluster::new(daemon, me, tool.name);
    let request = || [name].into_iter().chain(args.iter().map(String::as_str)).collect::<Vec<_>>();
    let document = |code: u8, inner: Vec<Tag>, why: Option<&str>| {
        answer::document(&request().join(" "), inner, code, why).to_string()
    };
    match (tool.run)(&call, &mut cluster) {
        Ok(Answer::Crm(words)) => Done { crm: Some(words), ..Done::default() },
        Ok(Answer::Warning(words)) => {
            Done { err: format!("{name}: warning: {words}\n"), ..Done::default() }
        }
        Ok(Answer::Differs(out)) => Done { out, code: 1, ..Done::default() },
        Ok(Answer::Whole(out)) => Done { out, file, ..Done::default() },
        Ok(Answer::Both { xml, .. }) if format == Format::Xml => {
            Done { out: document(0, xml, None), file, ..Done::default() }
        }
        Ok(Answer::Both { text, .. }) => Done { out: text, file, ..Done::default() },
        Err(fail) if format == Format::Xml => {
            let out = document(fail.code, Vec::new(), Some(&fail.why));
            Done { out, file, code: fail.code, ..Done::default() }
        }
        Err(fail) => failed(&fail),
    }
}

#[cfg(test)]
mod tests;
