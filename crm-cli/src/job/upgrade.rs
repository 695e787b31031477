//! `crm upgrade`: writes the scripts for the members, begins the job, and watches it.

use super::begin;
use crate::args::{Reboot, UpgradeArgs, UpgradeCmd};
use crate::fail::{Fail, version_of};
use crate::shell::Shell;
use anyhow::Context;
use crm_core::operation::{Operation, Task, Upgrade};
use crm_operations::action::quoted;
use crm_operations::job::{Asker, start};
use crm_proto::local::Request;

const APT: &str = "apt-get -qq -y -o DPkg::Lock::Timeout=300 -o Dpkg::Options::=--force-confold";
/// Succeeds if the machine needs a reboot. Debian's kernels do not always leave the file.
const NEEDS_REBOOT: &str = r#"{ [ -e /run/reboot-required ] || { [ -e "/boot/vmlinuz-$(uname -r)" ] && [ "$(ls -v /boot/vmlinuz-* | tail -n 1)" != "/boot/vmlinuz-$(uname -r)" ]; }; }"#;

/// Runs the command.
pub(crate) fn run(shell: &mut Shell<'_>, args: &UpgradeArgs) -> Result<(), Fail> {
    let status = shell.daemon.status()?;
    if let Some(control) = args.control {
        let job = status.state.jobs.open().find(|job| matches!(job.task, Task::Upgrade { .. }));
        let id = job.ok_or_else(|| Fail::with_remedy("no upgrade runs", "crm job list"))?.id;
        let pause = control == UpgradeCmd::Pause;
        version_of(shell.daemon.change(&Request::PauseJob { id, pause })?)?;
        let how = if pause {
            "waits before its next member, until `crm upgrade resume`"
        } else {
            "goes on"
        };
        shell.ui.say(&format!("job {id} {how}"));
        return Ok(());
    }
    let (wish, command) = scripts(args)?;
    let (operation, force) = (Operation::Upgrade(wish), args.force || shell.force);
    let asker = Asker { author: "", command: &command, now_ms: status.now_ms };
    let checked = shell.judge(force, |facts| start(operation.clone(), &status, asker, facts))?;
    if let Task::Upgrade { upgrade, .. } = checked.job.task {
        shell.ui.say(&format!("one after the other: {}", upgrade.members.join(", ")));
        if args.dry_run {
            let reboot = upgrade.reboot_if.as_deref().unwrap_or("never");
            shell.ui.data(&format!(
                "look: {}\ninstall: {}\nreboot: {reboot}",
                upgrade.look, upgrade.install
            ));
            shell.ui.say("nothing was changed (--dry-run)");
            return Ok(());
        }
    }
    begin(shell, operation, &command, force)?.finish(shell, args.timeout).map(drop)
}

/// Returns the scripts, and the command for the history.
fn scripts(args: &UpgradeArgs) -> Result<(Upgrade, String), Fail> {
    let nothing = Upgrade::NOTHING;
    if args.command.as_ref().is_some_and(|command| command.trim().is_empty()) {
        return Err(Fail::refused("--command is empty"));
    }
    let mut seen = std::collections::BTreeSet::new();
    if let Some(twice) = args.members.iter().find(|member| !seen.insert(*member)) {
        return Err(Fail::refused(format!("--node {twice} is given twice")));
    }
    let reboot = if args.reboot_only { Reboot::Always } else { args.reboot };
    let needed = match reboot {
        Reboot::Auto => NEEDS_REBOOT,
        Reboot::Always => "true",
        Reboot::Never => "false",
    };
    // The packages are fetched before the drain, so that the node is away for a short time.
    let apt = |first: &str, what: &str| {
        let look = format!(
            r#"set -e; {first}plan=$(apt-get -s {what}); case $plan in *"Inst "*) {APT} -d {what} ;; *) {needed} || exit {nothing} ;; esac"#
        );
        (look, format!("{APT} {what}"))
    };
    let ((look, install), words) = match (&args.package, &args.command) {
        (Some(file), _) => {
            let file = std::path::absolute(file).context("find the current directory")?;
            if !file.is_file() || file.extension().is_none_or(|ending| ending != "deb") {
                return Err(Fail::refused(format!(
                    "`{}` is missing, or its name does not end in .deb",
                    file.display()
                )));
            }
            let file = quoted(&file.to_string_lossy());
            let there = format!(
                "[ -f {file} ] || {{ echo {file} is missing: see crm cluster copy; exit 1; }}; "
            );
            (apt(&there, &format!("install {file}")), format!(" --package {file}"))
        }
        (None, Some(command)) => (("true".to_owned(), command.clone()), " --command ..".to_owned()),
        (None, None) if args.reboot_only => {
            (("true".to_owned(), "true".to_owned()), " --reboot-only".to_owned())
        }
        (None, None) => (
            apt("apt-get -qq -o APT::Update::Error-Mode=any update; ", "dist-upgrade"),
            String::new(),
        ),
    };
    let reboot_if = (reboot != Reboot::Never).then(|| format!("{needed} || exit {nothing}"));
    Ok((
        Upgrade { members: args.members.clone(), look, install, reboot_if },
        format!("crm upgrade{words}"),
    ))
}
