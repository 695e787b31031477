//! Runs fsck before a mount, and refuses to mount what it could not repair.

use super::context::{Context, Failure, note};
use crate::exec;
use crm_core::status::rc;
use std::io::ErrorKind;

/// Errors were left uncorrected. fsck(8) adds up its exit codes. 1 (errors corrected) and 2
/// (reboot, for a file system in use) are fine before a mount; every other code is 4 or more.
const UNCORRECTED: i32 = 4;
/// The exit code of timeout(1) when it has ended the program.
const TIMED_OUT: i32 = 124;

/// Checks the file system on `device` with `program args.. device` and lets it repair what is safe.
///
/// # Errors
/// The file system is damaged or could not be checked: it must not be mounted.
pub(super) fn repair(
    context: &Context,
    program: &str,
    args: &[&str],
    device: &str,
) -> Result<(), Failure> {
    let all = [args, &[device]].concat();
    let (code, said) = exec::call_for_code(program, &all).map_err(|error| match error.kind() {
        ErrorKind::NotFound => Failure::new(
            rc::ERR_INSTALLED,
            format!("{program} is not installed, so {device} cannot be checked before the mount"),
        ),
        _ => Failure::io(&format!("check {device}"), &error),
    })?;
    if code < UNCORRECTED {
        return Ok(());
    }
    let found = if code & UNCORRECTED == 0 { "could not be checked" } else { "is damaged" };
    // The command comes first: the status shows the beginning of a long reason.
    let why = format!(
        "{device} {found} and was not mounted: run `fsck {device}`, then `crm resource cleanup {}`. \
         {program} ended with code {code}: {}",
        context.instance,
        words(&said)
    );
    Err(Failure::new(rc::ERR_GENERIC, why))
}

/// Repairs an ext3 or ext4 in which the kernel has recorded an error, as a boot would. Replaying
/// the journal does not mend that. The service must still start, so this takes at most half of the
/// time that is left, and a file system that needs a person is mounted as it is.
pub(super) fn mend_recorded_errors(context: &Context, device: &str) {
    let limit = format!("{:.1}", (context.left() / 2).as_secs_f64().max(0.1));
    let why = match exec::call_for_code("timeout", &[&limit, "e2fsck", "-p", device]) {
        Ok((code, said)) if code < UNCORRECTED => return note(&words(&said)),
        Ok((TIMED_OUT, _)) => format!("the check takes more than {limit} s"),
        Ok((_, said)) => words(&said),
        Err(error) => error.to_string(),
    };
    note(&format!("{device} has errors: stop {} and run fsck. {why}", context.instance));
}

/// Returns what fsck printed as one line, without its banner.
fn words(said: &str) -> String {
    let lines = said.lines().map(str::trim);
    let lines = lines.filter(|line| !line.is_empty() && !line.starts_with("fsck from util-linux"));
    let all: Vec<&str> = lines.collect();
    if all.is_empty() { "no message".to_owned() } else { all.join(" ") }
}

#[cfg(test)]
mod tests {
    use super::words;

    #[test]
    fn the_message_keeps_every_finding() {
        let said = "fsck from util-linux 2.38.1\n/dev/x: Inode 12 has illegal block(s).  \n\n\n\
                    /dev/x: UNEXPECTED INCONSISTENCY; RUN fsck MANUALLY.\n\t(i.e., without -a)\n";
        assert_eq!(
            words(said),
            "/dev/x: Inode 12 has illegal block(s). \
             /dev/x: UNEXPECTED INCONSISTENCY; RUN fsck MANUALLY. (i.e., without -a)"
        );
        assert_eq!(words("fsck from util-linux 2.38.1\n"), "no message");
    }
}
