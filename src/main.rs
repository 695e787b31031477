//! The only executable. The subcommand, or the name under which it is called, selects `crm`, `crmd`
//! (`crm daemon`), `crm-blockd` (`crm blockd`), `crm remote`, a native agent, or one of Pacemaker's
//! tools.

mod help;
mod hooks;

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

fn main() -> ExitCode {
    let args: Vec<OsString> = std::env::args_os().collect();
    let called = args.first().map(Path::new).and_then(Path::file_name);
    let called = called.and_then(|n| n.to_str()).unwrap_or("crm").to_owned();
    if let Some(answer) = help::answer(&called, &text(&args, 1)) {
        return answer;
    }
    if crm_proto::tools::NAMES.contains(&called.as_str()) {
        return crm_tools::main(&called, &text(&args, 1), command_line);
    }
    let first = args.get(1).and_then(|a| a.to_str()).unwrap_or_default();
    match (called.as_str(), first) {
        ("fence_lab", _) => crm_lab::power::agent(),
        // For the scripts of the package.
        (_, "__tools") => help::print(&crm_proto::tools::NAMES.join("\n")),
        (_, "__deliver") => crm_notify::main(),
        (_, "web") if args.len() == 2 => crm_web::main(),
        ("crmd", _) | (_, "daemon") => crmd::main(),
        ("crm-blockd", _) => crm_block::main(text(&args, 1)),
        (_, "blockd") => crm_block::main(text(&args, 2)),
        (_, "agent") => {
            let words = text(&args, 2);
            let word = |n: usize| words.get(n).map(String::as_str).unwrap_or_default();
            crm_agents::native::main(word(0), word(1))
        }
        ("pacemaker-remoted", "") | (_, "remote") => crmd::remote(),
        (_, "demo") => crm_lab::main(args.into_iter().skip(2).collect()),
        _ => command_line(args),
    }
}

/// Runs a command line of `crm`.
fn command_line(args: Vec<OsString>) -> ExitCode {
    crm_cli::main(
        args,
        crm_cli::Hooks {
            agent_catalog: hooks::agent_catalog,
            agent_metadata: hooks::agent_metadata,
            cluster_init: hooks::cluster_init,
            cluster_join: hooks::cluster_join,
            fence_agents: hooks::fence_agents,
            fence_agent: hooks::fence_agent,
            fence_try: hooks::fence_try,
            run_program: crm_agents::exec::call,
            node_settings: hooks::node_settings,
            secret_check: hooks::secret_check,
            check_destination: crm_notify::check,
            prepare_web: crm_web::prepare,
            nfs_probe: hooks::nfs_probe,
        },
    )
}

/// Returns the arguments from `skip` on as text. Bytes that are not UTF-8 are replaced, because no
/// argument needs them.
fn text(args: &[OsString], skip: usize) -> Vec<String> {
    args.iter().skip(skip).map(|a| a.to_string_lossy().into_owned()).collect()
}
