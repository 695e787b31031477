//! `crm cluster crash_test`: causes a failure, and waits until all services run again.

use crate::args::{CrashTestArgs, FenceAction, FenceArgs};
use crate::cluster::services;
use crate::fail::Fail;
use crate::fence;
use crate::files::source::confirmed;
use crate::shell::Shell;
use crate::status::picture::Picture;
use crate::status::replica_reports;
use crm_operations::problem;
use std::time::Instant;

/// Time limit for the fencing, and then for the recovery, in milliseconds.
const LIMIT_MS: u64 = 300_000;

/// Carries out the command. Refuses while the cluster could not survive the failure.
pub(crate) fn run(shell: &mut Shell<'_>, args: CrashTestArgs) -> Result<(), Fail> {
    let status = shell.daemon.status()?;
    let picture = Picture::new(&status);
    let found = [problem::services(&picture), problem::volumes(&picture)].concat();
    let mut found: Vec<String> = found.into_iter().map(|problem| problem.text).collect();
    let away = status.nodes.iter().filter(|(_, line)| !line.online);
    found.extend(away.map(|(node, _)| format!("{node} is offline")));
    if !found.is_empty() {
        let why = format!("nothing was tested: {}", found.join("; "));
        return Err(Fail::with_remedy(why, "repair that first; see `crm cluster health`"));
    }
    let question = match &args.fence_node {
        Some(node) => format!("reboot {node} without a shutdown?"),
        None => format!("kill crmd on {}?", status.me),
    };
    if !args.force && !shell.force && !confirmed(&question, "--force")? {
        shell.ui.say("nothing was changed");
        return Ok(());
    }
    let start = Instant::now();
    if let Some(node) = args.fence_node {
        let action = Some(FenceAction::Reboot);
        fence::node(shell, FenceArgs { node, action, confirm: false, timeout: LIMIT_MS })?;
    } else {
        services::kill_crmd(shell)?;
    }
    let recovered = replica_reports::until(shell, LIMIT_MS, |status| {
        let idle = !status.busy && status.plan.is_empty();
        (idle && problem::services(&Picture::new(status)).is_empty()).then_some(())
    })?;
    recovered
        .ok_or_else(|| Fail::with_remedy("some services did not recover", "see `crm status`"))?;
    shell.ui.say(&format!("all services run after {:.1} s", start.elapsed().as_secs_f64()));
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::test_bed::Bed;

    #[test]
    fn it_needs_a_healthy_cluster_and_a_confirmation() {
        let (code, _, words) = Bed::seeded().crm(&["cluster", "crash_test", "--kill-crmd", "-f"]);
        assert!(code == 1 && words.contains("resource nfs: not running"), "{words}");
        let (code, _, words) = Bed::new().crm(&["cluster", "crash_test", "--fence-node", "delta"]);
        assert!(code == 1 && words.contains("again with --force"), "{words}");
    }
}
