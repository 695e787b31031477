//! Help for the daemons and agents in this executable. It is handled before everything else, so
//! that a request for help never starts one of them.

use std::io::Write;
use std::process::ExitCode;

const DAEMON: &str = "\
The cluster's daemon. It runs until it is stopped.

Usage: crm daemon (or crmd)

It takes no arguments. `crm cluster init` and `crm cluster join` write its settings.";

const BLOCKD: &str = "\
The daemon of the replicated volumes. It runs until it is stopped.

Usage: crm blockd (or crm-blockd)

It takes no arguments. The cluster's daemon defines the volumes.";

const REMOTE: &str = "\
The daemon of a remote node. It runs the resources that the cluster sends, until it is stopped.

Usage: crm remote

It takes no arguments. It needs the cluster's key in /etc/pacemaker/authkey, and TCP port 3121.";

const AGENT: &str = "\
Runs one action of an agent that is built in, with the parameters in OCF_RESKEY_NAME variables.

Usage: crm agent NAME start|stop|monitor|promote|demote|notify|validate-all|meta-data";

const FENCE_LAB: &str = "\
The fence agent of `crm demo`. It reads NAME=VALUE lines from standard input.

Usage: fence_lab";

/// Prints the help if it is requested, and refuses arguments after the name of a daemon.
///
/// Returns `None` when the command has to be run, or when it is for `crm` or `crm demo`, which have
/// their own help.
pub(crate) fn answer(called: &str, words: &[String]) -> Option<ExitCode> {
    let first = words.first().map(String::as_str).unwrap_or_default();
    let (text, rest) = match (called, first) {
        ("fence_lab", _) => (FENCE_LAB, words),
        ("crmd", _) => (DAEMON, words),
        ("crm-blockd", _) => (BLOCKD, words),
        (_, "daemon") => (DAEMON, words.get(1..)?),
        (_, "blockd") => (BLOCKD, words.get(1..)?),
        (_, "remote") => (REMOTE, words.get(1..)?),
        (_, "agent") => (AGENT, words.get(1..)?),
        _ => return None,
    };
    if rest.iter().any(|word| matches!(word.as_str(), "--help" | "-h")) {
        return Some(print(text));
    }
    // `crm daemon stop` must not start a second daemon.
    let word = rest.first().filter(|_| text == DAEMON || text == REMOTE)?;
    let name = if text == DAEMON { "daemon" } else { first };
    let why = format!("crm {name}: it takes no arguments, but got `{word}`; nothing was started");
    Some(match writeln!(std::io::stderr(), "{why}") {
        Ok(()) => ExitCode::from(1),
        Err(_) => ExitCode::from(2),
    })
}

/// Prints a text to standard output.
pub(crate) fn print(text: &str) -> ExitCode {
    match writeln!(std::io::stdout(), "{text}") {
        Ok(()) => ExitCode::SUCCESS,
        Err(_) => ExitCode::from(2),
    }
}
