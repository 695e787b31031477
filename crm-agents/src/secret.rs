//! Reads the secrets to which parameters refer, just before an agent is started (ADR-0024), and
//! removes secrets from what agents say.

use crate::exec::plain_environment;
use crate::exec::{self, Ended, Job, OUTPUT_MAX};
use crm_core::cib::parse_bool;
use crm_core::secret::{Reference, locate, passwords};
use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Time limit for all commands of one call together.
pub(crate) const LIMIT: Duration = Duration::from_secs(10);

/// The secrets that were read last, by reference. With them a running service can be monitored and
/// stopped, and a node can be fenced, while the source of a secret does not answer.
static LAST: Mutex<BTreeMap<String, String>> = Mutex::new(BTreeMap::new());

fn last() -> MutexGuard<'static, BTreeMap<String, String>> {
    LAST.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The secrets of one call. It has no `Debug`, which would show them.
#[derive(Default)]
pub(crate) struct Secrets {
    /// The secrets that the agent gets, by reference or in plain text, for [`hide`].
    pub(crate) known: Vec<String>,
    /// Why secrets could not be read now.
    unread: Vec<String>,
    /// One of them was never read before, so its parameter is missing.
    pub(crate) incomplete: bool,
}

impl Secrets {
    /// Replaces the references among the parameters by the secrets. One that cannot be read now is
    /// replaced by its last value. Without one, the parameter is removed.
    pub(crate) async fn read(params: &mut BTreeMap<String, String>, limit: Duration) -> Self {
        let until = Instant::now() + limit;
        let mut secrets = Self::default();
        let parse = |(name, value): (&String, &String)| {
            Reference::parse(value).map(|reference| (name.clone(), reference))
        };
        let references: Vec<(String, Reference)> = params.iter().filter_map(parse).collect();
        for (name, reference) in references {
            let left = until.saturating_duration_since(Instant::now());
            let source = reference.to_string();
            let secret = match content(&reference, left).await {
                Ok(secret) => {
                    last().insert(source, secret.clone());
                    Some(secret)
                }
                Err(why) => {
                    let old = last().get(&source).cloned();
                    let why = format!("cannot read the secret `{name}`: {why}");
                    tracing::warn!(last_value_used = old.is_some(), "{why}");
                    secrets.unread.push(why);
                    secrets.incomplete |= old.is_none();
                    old
                }
            };
            match secret {
                Some(secret) => {
                    secrets.known.push(secret.clone());
                    params.insert(name, secret);
                }
                None => {
                    params.remove(&name);
                }
            }
        }
        let plain = params.iter().flat_map(|(name, value)| passwords(name, value));
        // Some switches are named like passwords, such as `check_passwd_use_empty`.
        secrets.known.extend(plain.filter(|value| parse_bool(value).is_none()).map(str::to_owned));
        secrets
    }

    /// Returns why secrets could not be read now; `None` if all could.
    pub(crate) fn problem(&self) -> Option<String> {
        (!self.unread.is_empty()).then(|| self.unread.join("; "))
    }
}

/// Checks that this node can read the secret to which a parameter of a resource refers.
///
/// # Errors
/// It cannot be read. The text says why.
pub async fn check(resource: &str, name: &str, value: &str) -> Result<(), String> {
    let mut params = BTreeMap::from([(name.to_owned(), value.to_owned())]);
    locate(resource, &mut params);
    Secrets::read(&mut params, LIMIT).await.problem().map_or(Ok(()), Err)
}

/// Reads a secret, without its last line end. Errors never contain any of it, nor what a command
/// has said.
async fn content(reference: &Reference, limit: Duration) -> Result<String, String> {
    let (source, text) = match reference {
        Reference::File(path) => (path, file(path)?),
        Reference::Command { program, args } => (program, output(program, args, limit).await?),
    };
    let line = text.strip_suffix('\n').unwrap_or(&text);
    let secret = line.strip_suffix('\r').unwrap_or(line);
    let wrong = if secret.is_empty() {
        "is empty"
    } else if text.len() >= OUTPUT_MAX {
        "has 64 KiB or more"
    } else if secret.contains(['\0', char::REPLACEMENT_CHARACTER]) {
        "is not text in UTF-8"
    } else {
        return Ok(secret.to_owned());
    };
    Err(format!("the content of {source} {wrong}"))
}

/// Reads a file that only root (or the user of this process) can read.
fn file(path: &str) -> Result<String, String> {
    let failed = |error: std::io::Error| format!("{path}: {error}");
    let about = std::fs::metadata(path).map_err(failed)?;
    if !about.is_file() {
        return Err(format!("{path} is not a regular file"));
    }
    if usize::try_from(about.len()).unwrap_or(usize::MAX) >= OUTPUT_MAX {
        return Err(format!("{path} has 64 KiB or more"));
    }
    if about.uid() != 0 && about.uid() != nix::unistd::geteuid().as_raw() {
        return Err(format!("{path} does not belong to root: chown root {path}"));
    }
    if about.mode() & 0o077 != 0 {
        return Err(format!("{path} is open to other users: chmod 600 {path}"));
    }
    let bytes = std::fs::read(path).map_err(failed)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Runs a program and returns its output.
async fn output(program: &str, args: &[String], limit: Duration) -> Result<String, String> {
    let mut env = plain_environment();
    env.insert("HOME".to_owned(), "/root".to_owned());
    let job = Job { program: program.to_owned(), args: args.to_vec(), env, leashed: true };
    let outcome = exec::run(&job, limit).await;
    match outcome.ended {
        Ended::Exit(0) => Ok(outcome.stdout),
        Ended::Exit(code) => Err(format!("{program} ended with exit code {code}")),
        Ended::Timeout => Err(format!("{program} did not end in time")),
        Ended::NotStarted(error) => Err(format!("{program} could not be started: {error}")),
    }
}

/// Replaces secrets in a text, also where they are quoted for a shell.
pub(crate) fn hide(mut text: String, secrets: &[String]) -> String {
    let mut secrets: Vec<&String> = secrets.iter().filter(|secret| !secret.is_empty()).collect();
    // One secret may contain another, so the longest comes first.
    secrets.sort_by_key(|secret| std::cmp::Reverse(secret.len()));
    for secret in secrets {
        for form in [secret.clone(), secret.replace('\'', "'\"'\"'"), secret.replace('\'', "'\\''")]
        {
            text = text.replace(&form, "(hidden)");
        }
    }
    text
}
