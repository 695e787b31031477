//! The scripts of an upgrade: the leader asks for them, and each member runs its own.
//!
//! A script may restart this daemon, so it runs in a session of its own and leaves its result in a
//! file. These files do not outlast a boot.

use crate::change::Client;
use crm_agents::exec;
use crm_core::operation::Job;
use crm_operations::job::upgrade::{Report, chore, reported};
use crm_proto::peer::{Question, Response};
use nix::unistd::Pid;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// Pause between two questions. A member that reboots sends no event.
const PACE: Duration = Duration::from_millis(300);
/// How long a member may take to answer.
const ANSWER_LIMIT: Duration = Duration::from_secs(5);
/// The exit code of a script that was killed.
const KILLED: i32 = 137;
/// Runs the script `$2` with files that begin with `$1`.
const WRAPPER: &str = r#"
env -i PATH="$PATH" HOME=/root LC_ALL=C.UTF-8 DEBIAN_FRONTEND=noninteractive sh -c "$2" >"$1.out" 2>&1
code=$?
{ echo "--- $(date): ${1##*/} has ended with $code"; cat "$1.out"; } >>/var/log/crm-upgrade.log
echo $code >"$1.new" && mv "$1.new" "$1.code"
"#;

/// Asks a member about the script of a job until the job can make its next step, and makes it.
pub(super) async fn follow(client: Client, job: Job) {
    let Some(chore) = chore(&job) else { return };
    let mut heard = Instant::now();
    loop {
        let current =
            client.handle.state().borrow().jobs.get(job.id).is_some_and(|j| j.turn == job.turn);
        if !current || !client.handle.leadership().borrow().me_leader {
            return;
        }
        let (name, script) = (chore.name.clone(), chore.script.to_owned());
        let asked =
            client.handle.inquire(chore.member, Question::Chore { name, script, boot: chore.boot });
        let report = match timeout(ANSWER_LIMIT, asked).await {
            Ok(Ok(Response::Chore { boot, end })) => {
                heard = Instant::now();
                end.map_or(Report::Running(boot), |(code, output)| Report::Ended {
                    boot,
                    code,
                    output,
                })
            }
            _ => Report::Silent(u64::try_from(heard.elapsed().as_millis()).unwrap_or(u64::MAX)),
        };
        if let Some(step) = reported(&job, &report, crm_host::wall_ms())
            && client.advance(&client.state(), &job, step).await.is_ok()
        {
            return;
        }
        sleep(PACE).await;
    }
}

/// Starts a script unless it was started before, or this is not its `boot`. Returns how far it is.
pub(crate) fn look(
    dir: &Path,
    name: &str,
    script: &str,
    boot: Option<u64>,
) -> io::Result<Response> {
    static STARTING: Mutex<()> = Mutex::new(());
    let _starting = STARTING.lock().unwrap_or_else(PoisonError::into_inner);
    crm_core::store::plain_name(name).map_err(io::Error::other)?;
    let now = crm_core::digest::digest(&[(String::new(), crm_host::boot_id()?)].into());
    if boot.is_some_and(|boot| boot != now) {
        return Ok(Response::Chore { boot: now, end: None });
    }
    let read = |ending: &str| match fs::read(dir.join(format!("{name}.{ending}"))) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        other => other.map(|bytes| Some(String::from_utf8_lossy(&bytes).into_owned())),
    };
    let Some(pid) = read("pid")? else {
        start(dir, name, script)?;
        return Ok(Response::Chore { boot: now, end: None });
    };
    // The process is looked for first, because it writes the code before it ends.
    let command = fs::read(format!("/proc/{}/cmdline", pid.trim())).unwrap_or_default();
    let runs = String::from_utf8_lossy(&command).contains(name);
    let code = read("code")?.map(|code| code.trim().parse().unwrap_or(KILLED));
    let code = code.or_else(|| (!runs).then_some(KILLED));
    let output = exec::last_message(&read("out")?.unwrap_or_default()).chars().take(400).collect();
    Ok(Response::Chore { boot: now, end: code.map(|code| (code, output)) })
}

fn start(dir: &Path, name: &str, script: &str) -> io::Result<()> {
    fs::create_dir_all(dir)?;
    // If the daemon dies now, the script counts as killed, and does not run twice.
    fs::write(dir.join(format!("{name}.pid")), "0")?;
    let files = dir.join(name).display().to_string();
    let pid = exec::detach(Path::new("/bin/sh"), &["-c", WRAPPER, "sh", &files, script], None)?;
    let child = Pid::from_raw(i32::try_from(pid).map_err(io::Error::other)?);
    std::thread::spawn(move || nix::sys::wait::waitpid(child, None));
    fs::write(dir.join(format!("{name}.pid")), pid.to_string())
}
