//! `crm cluster run` and `copy`: run a command on the members and copy files to them, through ssh
//! and scp.

use crate::fail::Fail;
use crate::shell::Shell;
use crate::ui::Ui;
use anyhow::Context;
use crm_core::check::nearest;
use std::ffi::OsString;
use std::io::{BufRead, BufReader, Read};
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{self, Sender};
use std::thread;

/// Options of ssh and scp: ask no questions, and do not wait long for a member that is off.
pub(crate) const OPTIONS: [&str; 4] = ["-o", "BatchMode=yes", "-o", "ConnectTimeout=10"];

/// A program that runs on this machine and acts on one member.
#[derive(Debug)]
struct Job {
    member: String,
    program: &'static str,
    args: Vec<OsString>,
}

/// What a job has said or how it has ended.
#[derive(Debug)]
enum News {
    Output(String),
    Message(String),
    Ended(std::io::Result<ExitStatus>),
}

/// `crm cluster run`.
pub(crate) fn run(shell: &mut Shell<'_>, command: &str, only: &[String]) -> Result<(), Fail> {
    let members = members(shell, only, true)?;
    let me = shell.daemon.status()?.me;
    let here = |member| Job { member, program: "sh", args: vec!["-c".into(), command.into()] };
    let job = |(m, host): (String, String)| if m == me { here(m) } else { ssh(m, &host, command) };
    let jobs: Vec<Job> = members.into_iter().map(job).collect();
    carry_out(shell.ui, &jobs)
}

/// `crm cluster copy`.
pub(crate) fn copy(shell: &mut Shell<'_>, file: &Path, only: &[String]) -> Result<(), Fail> {
    // A colon in an absolute path does not make scp look for another machine.
    let file = std::path::absolute(file).context("find the current directory")?;
    if !file.is_file() {
        return Err(Fail::refused(format!("there is no file `{}`", file.display())));
    }
    let members = receivers(shell, only)?;
    let jobs: Vec<Job> = members.into_iter().map(|(m, host)| scp(m, &host, &file)).collect();
    carry_out(shell.ui, &jobs)?;
    let names: Vec<&str> = jobs.iter().map(|job| job.member.as_str()).collect();
    shell.ui.say(&format!("{} is copied to {}", file.display(), names.join(", ")));
    Ok(())
}

/// Returns the members that get a copy. A witness gets one only if it is named: it runs no service,
/// and the file may be a secret.
fn receivers(shell: &mut Shell<'_>, only: &[String]) -> Result<Vec<(String, String)>, Fail> {
    let state = shell.daemon.status()?.state;
    let mut chosen = members(shell, only, false)?;
    chosen.retain(|(name, _)| only.contains(name) || !state.is_witness(name));
    if chosen.is_empty() {
        return Err(Fail::with_remedy(
            "this cluster has no other node that runs resources",
            "name the witness if it needs the file: crm cluster copy FILE NODE",
        ));
    }
    Ok(chosen)
}

/// Returns the chosen members, each with the host of its address. By default all of them, without
/// this one unless `here` is set.
pub(crate) fn members(
    shell: &mut Shell<'_>,
    only: &[String],
    here: bool,
) -> Result<Vec<(String, String)>, Fail> {
    let status = shell.daemon.status()?;
    let all = &status.state.members;
    if let Some(unknown) = only.iter().find(|name| !all.contains_key(*name)) {
        let names = || all.keys().map(String::as_str);
        let remedy = match nearest(unknown, names()) {
            Some(near) => format!("did you mean `{near}`?"),
            None => format!("the members are: {}", names().collect::<Vec<_>>().join(", ")),
        };
        return Err(Fail::with_remedy(format!("there is no member `{unknown}`"), remedy));
    }
    let chosen = |name: &String| match only {
        [] => here || *name != status.me,
        only => only.contains(name),
    };
    let chosen = all.iter().filter(|(name, _)| chosen(name));
    let chosen: Vec<(String, String)> =
        chosen.map(|(name, member)| (name.clone(), host(&member.address).to_owned())).collect();
    if chosen.is_empty() {
        return Err(Fail::refused("this cluster has no other member"));
    }
    Ok(chosen)
}

/// Returns `HOST:PORT` without the port. An IPv6 address keeps its brackets.
fn host(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}

/// Returns the job that runs a command. The member's own shell reads it.
fn ssh(member: String, host: &str, command: &str) -> Job {
    let host = host.trim_matches(['[', ']']);
    let args = OPTIONS.into_iter().chain(["--", host, command]).map(OsString::from);
    Job { member, program: "ssh", args: args.collect() }
}

/// Returns the job that copies a file to the same path, with its mode and times. SFTP (`-s`) takes
/// the path as it is; the older protocol passes it to a shell.
fn scp(member: String, host: &str, file: &Path) -> Job {
    let mut args: Vec<OsString> =
        OPTIONS.into_iter().chain(["-s", "-q", "-p", "--"]).map(OsString::from).collect();
    let mut target = OsString::from(format!("{host}:"));
    target.push(file);
    args.extend([file.as_os_str().to_owned(), target]);
    Job { member, program: "scp", args }
}

/// Runs all jobs at the same time and prints what they say, each line after the member's name.
/// Refuses (exit code 1) if any fails.
fn carry_out(ui: &mut Ui, jobs: &[Job]) -> Result<(), Fail> {
    let (tell, news) = mpsc::channel();
    let mut failed = Vec::new();
    thread::scope(|scope| {
        for job in jobs {
            let tell = tell.clone();
            scope.spawn(move || follow(job, &tell));
        }
        // The loop ends when the last thread has dropped its sender.
        drop(tell);
        for (job, news) in news {
            let member = &job.member;
            match news {
                News::Output(line) => ui.data(&format!("{member}: {line}")),
                News::Message(line) => ui.say(&format!("{member}: {line}")),
                News::Ended(Ok(status)) if status.success() => {}
                News::Ended(Ok(status)) => failed.push(format!("{member} ({status})")),
                News::Ended(Err(error)) => {
                    failed.push(format!("{member} ({}: {error})", job.program));
                }
            }
        }
    });
    if failed.is_empty() {
        return Ok(());
    }
    failed.sort();
    Err(Fail::refused(format!("failed on {}", failed.join(", "))))
}

/// Runs a job to its end and reports what it says.
fn follow<'j>(job: &'j Job, tell: &Sender<(&'j Job, News)>) {
    let ended = start(job).and_then(|mut child| {
        let (output, messages) = (child.stdout.take(), child.stderr.take());
        thread::scope(|scope| {
            scope.spawn(|| pass_on(job, messages, News::Message, tell));
            pass_on(job, output, News::Output, tell);
        });
        child.wait()
    });
    report(job, News::Ended(ended), tell);
}

#[expect(clippy::disallowed_methods, reason = "ssh needs the user's environment and no time limit")]
fn start(job: &Job) -> std::io::Result<Child> {
    let mut command = Command::new(job.program);
    command.args(&job.args).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command.spawn()
}

/// Reports each line of a stream. A stream that breaks counts as ended: the exit code decides.
fn pass_on<'j>(
    job: &'j Job,
    stream: Option<impl Read>,
    news: fn(String) -> News,
    tell: &Sender<(&'j Job, News)>,
) {
    let lines = stream.into_iter().flat_map(|stream| BufReader::new(stream).split(b'\n'));
    for line in lines.map_while(Result::ok) {
        let line = String::from_utf8_lossy(&line);
        report(job, news(line.trim_end_matches('\r').to_owned()), tell);
    }
}

fn report<'j>(job: &'j Job, news: News, tell: &Sender<(&'j Job, News)>) {
    let sent = tell.send((job, news));
    debug_assert!(sent.is_ok(), "the receiver waits for all senders");
}

#[cfg(test)]
mod tests {
    use super::{Job, carry_out, scp, ssh};
    use crate::test_bed::{Bed, Scratch};
    use crate::ui::Ui;
    use crm_core::store::MemberRole;
    use std::path::Path;

    fn words(job: &Job) -> Vec<&str> {
        let args = job.args.iter().map(|arg| arg.to_str().unwrap());
        [job.program].into_iter().chain(args).skip_while(|word| *word != "--").skip(1).collect()
    }

    #[test]
    fn commands_and_files_stay_one_argument_each() {
        let job = ssh("alpha".to_owned(), "10.0.0.1", "-x; echo 'a b'");
        assert_eq!((job.program, words(&job)), ("ssh", vec!["10.0.0.1", "-x; echo 'a b'"]));
        assert_eq!(words(&ssh("alpha".to_owned(), "[fd00::1]", "id")), ["fd00::1", "id"]);
        let job = scp("alpha".to_owned(), "[fd00::1]", Path::new("/tmp/a b:c"));
        assert_eq!(words(&job), ["/tmp/a b:c", "[fd00::1]:/tmp/a b:c"]);
    }

    #[test]
    fn every_line_has_the_name_and_one_failure_is_enough() {
        let job = |member: &str, script: &str| Job {
            member: member.to_owned(),
            program: "sh",
            args: vec!["-c".into(), script.into()],
        };
        let mut ui = Ui::memory();
        let good = job("alpha", "echo one; echo; echo two >&2");
        carry_out(&mut ui, std::slice::from_ref(&good)).unwrap();
        assert_eq!(ui.taken(), ("alpha: one\nalpha: \n".to_owned(), "alpha: two\n".to_owned()));
        let jobs = [good, job("delta", "exit 3"), job("beta", "exit 1")];
        let fail = carry_out(&mut ui, &jobs).unwrap_err();
        assert_eq!(fail.code(), 1);
        assert_eq!(fail.words(), "crm: failed on beta (exit status: 1), delta (exit status: 3)");
    }

    #[test]
    fn a_witness_gets_no_copy_unless_it_is_named() {
        let mut bed = Bed::new();
        let delta = bed.state.members.get_mut("delta").unwrap();
        (delta.role, delta.address) = (MemberRole::Witness, "127.0.0.1:1".to_owned());
        let file = Scratch::new("copied", "text");
        let (code, _, said) = bed.crm(&["cluster", "copy", &file.path()]);
        assert!(code == 1 && said.contains("no other node that runs resources"), "{said}");
    }

    #[test]
    fn an_unknown_member_and_a_missing_file_are_refused() {
        let mut bed = Bed::new();
        for (words, why) in [
            (&["cluster", "run", "id", "detla"][..], "did you mean `delta`?"),
            (&["cluster", "copy", "/nowhere/file"], "there is no file `/nowhere/file`"),
        ] {
            let (code, _, said) = bed.crm(words);
            assert!(code == 1 && said.contains(why), "{said}");
        }
    }
}
