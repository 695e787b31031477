//! The `crm` command: sessions, one-shot commands, status and YAML files. It sends requests to
//! `crmd` over its local socket and makes no cluster decisions itself.

mod accounts;
mod adopt;
mod alert;
mod args;
mod change;
mod clock;
mod cluster;
mod completion;
mod configure;
mod create;
mod doctor;
mod drill;
mod fail;
mod fence;
mod files;
mod help;
mod inspect;
mod job;
mod mount_points;
mod named;
mod networks;
mod node;
mod prompt;
mod question;
mod ra;
mod resource;
mod scene;
mod shell;
mod simulate;
mod status;
mod storage;
mod top;
mod ui;
mod verbs;
mod volume;
mod web;

#[cfg(test)]
mod test_bed;
#[cfg(test)]
mod tests;

pub use shell::{
    FenceAgent, FenceParameter, FenceTrial, Hooks, InitArgs, JoinArgs, NodeSettings, Probe,
};

use crate::args::{CibCmd, Cmd};
use crate::completion::complete_words;
use crate::fail::Fail;
use crate::help::{abbreviations, manual, unknown};
use crate::shell::{Options, Shell};
use crate::ui::Ui;
use clap::{CommandFactory, FromArgMatches};
use crm_proto::client::Socket;
use std::ffi::OsString;
use std::process::ExitCode;

/// Returns a simulation in the format of `crm_simulate -S`.
#[must_use]
pub fn pacemaker_style(run: &crm_policy::simulate::Run) -> String {
    simulate::pacemaker_style(run)
}

/// Runs the command. `args` begins with the program's own name. The exit code is 0 for success, 1
/// for a refusal and 2 for a failure.
#[must_use]
pub fn main(args: Vec<OsString>, hooks: Hooks) -> ExitCode {
    let mut ui = Ui::process();
    let mut socket = Socket::here();
    let code = {
        let mut shell = Shell {
            daemon: &mut socket,
            ui: &mut ui,
            hooks: &hooks,
            zone: clock::local_zone(),
            force: false,
            options: Options { runner: Some(run), ..Options::of_process() },
        };
        run(&mut shell, args)
    };
    if let Err(error) = ui.finish() {
        // Standard output has failed for another reason than a closed pipe. Only the exit code can
        // still report that.
        let _unsaid = error;
        return ExitCode::from(2);
    }
    ExitCode::from(code)
}

/// Parses and carries out a command line, and returns the exit code.
pub(crate) fn run(shell: &mut Shell<'_>, mut args: Vec<OsString>) -> u8 {
    // For the shells' completion, and for the manual page of the package.
    match args.get(1).and_then(|word| word.to_str()) {
        Some("__complete") => {
            let words = args.get(2..).unwrap_or_default();
            complete_words::print(shell, &args::Cli::command(), words);
            return 0;
        }
        Some("__manual") => {
            shell.ui.data(&manual::page(args::Cli::command()));
            return 0;
        }
        Some("__commands") => {
            shell.ui.data(&manual::table(args::Cli::command()));
            return 0;
        }
        _ => {}
    }
    // It takes about a millisecond to make the tree of commands.
    let tree = args::Cli::command();
    match abbreviations::expand(&tree, args.get(1..).unwrap_or_default()) {
        Ok(words) => {
            args.truncate(1);
            args.extend(words);
        }
        Err(fail) => {
            shell.ui.say(&fail.words());
            return fail.code();
        }
    }
    if let Some(help) = help::asked(args::Cli::command, args.get(1..).unwrap_or_default()) {
        args.splice(1.., help);
    }
    let matches = help::groups::if_asked(tree, &args).try_get_matches_from(&args);
    let cli = match matches.and_then(|mut matches| args::Cli::from_arg_matches_mut(&mut matches)) {
        Ok(cli) => cli,
        Err(error) => {
            let words = args.get(1..).unwrap_or_default();
            return unknown::usage(shell, &error, args::Cli::command, words);
        }
    };
    shell.force = cli.force;
    cli.global.set(&mut shell.options);
    let result = match (cli.file, cli.command) {
        (None, Some(Cmd::Cib(CibCmd::Use { shadow, .. }))) if shadow != "live" => {
            Err(Fail::with_remedy(
                "`cib use` ends with this command: the next one would change the cluster itself",
                format!("crm -c {shadow} COMMAND, or type `cib use` at the prompt of `crm`"),
            ))
        }
        (None, Some(command)) => prompt::command(shell, command),
        (None, None) => prompt::interactive(shell),
        (Some(file), None) => prompt::script(shell, &file),
        (Some(_), Some(_)) => Err(Fail::with_remedy(
            "`-f FILE` cannot be combined with a command",
            "crm -f FILE, or crm configure -f FILE",
        )),
    };
    match result {
        Ok(()) => shell.options.exit,
        Err(fail) => {
            shell.ui.say(&fail.words());
            fail.code()
        }
    }
}
