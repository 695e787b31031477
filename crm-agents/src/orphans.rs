//! Agents that have outlived the daemon that started them (ADR-0052).
//!
//! A probe beside a start that is still under way finds nothing, and the resource would be started
//! on another node too. So each agent that changes a resource has a file while it runs, and the
//! next daemon waits for it.

use crate::exec;
use crm_core::plan::OpSpec;
use futures::future::join_all;
use nix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;
use std::{fs, io};
use tokio::sync::Mutex;

/// The content of the file of a running agent.
#[derive(Debug, Serialize, Deserialize)]
struct Record {
    resource: String,
    op: String,
    pid: i32,
    /// Tells the process from a later one with its id.
    start_time: u64,
    /// Its time limit, on the monotonic clock.
    until: Duration,
}

fn now() -> io::Result<Duration> {
    Ok(clock_gettime(ClockId::CLOCK_MONOTONIC)?.into())
}

fn changes_the_resource(spec: &OpSpec) -> bool {
    !matches!(spec.op.as_str(), "monitor" | "notify")
}

/// How an agent of an earlier daemon has ended. Its exit code is lost.
#[derive(Debug)]
pub(crate) struct Ended {
    pub(crate) op: String,
    /// It was killed at its time limit.
    pub(crate) timed_out: bool,
}

/// The agents of an earlier daemon.
#[derive(Debug, Default)]
struct Left {
    unwatched: Vec<Record>,
    /// By resource, until its next operation.
    ended: BTreeMap<String, Ended>,
}

/// The files of running agents, and those that an earlier daemon has left.
#[derive(Debug)]
pub(crate) struct Orphans {
    dir: PathBuf,
    left: Mutex<Left>,
}

impl Orphans {
    /// Reads the files in `dir`.
    pub(crate) fn find(dir: PathBuf) -> io::Result<Self> {
        fs::create_dir_all(&dir)?;
        let mut left = Left::default();
        for entry in fs::read_dir(&dir)? {
            let path = entry?.path();
            match serde_json::from_slice(&fs::read(&path)?) {
                Ok(record) => left.unwatched.push(record),
                Err(error) => {
                    tracing::warn!(?path, %error, "the record of an agent is incomplete");
                    fs::remove_file(path)?;
                }
            }
        }
        Ok(Self { dir, left: Mutex::new(left) })
    }

    fn file(&self, pid: i32) -> PathBuf {
        self.dir.join(pid.to_string())
    }

    /// Writes the file of an agent that has just been started, if it needs one. A failure does not
    /// end the operation: a full `/run` must not keep a resource from stopping.
    pub(crate) fn began(&self, spec: &OpSpec, pid: i32, limit: Duration) {
        let write = || {
            let Some(start_time) = exec::start_time(pid) else { return Ok(()) };
            let resource = spec.resource.clone();
            let until = now()? + limit;
            let record = Record { resource, op: spec.op.clone(), pid, start_time, until };
            fs::write(self.file(pid), serde_json::to_vec(&record)?)
        };
        if changes_the_resource(spec)
            && let Err(error) = write()
        {
            tracing::warn!(resource = spec.resource, %error, "cannot record a running agent");
        }
    }

    /// Removes the file of an agent that has ended, if it has one.
    pub(crate) fn ended(&self, pid: i32) {
        if let Err(error) = fs::remove_file(self.file(pid))
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(pid, %error, "cannot remove the record of an agent");
        }
    }

    /// Waits until all agents of an earlier daemon have ended, because a resource may have had
    /// another id then. Returns the one of this resource, once.
    pub(crate) async fn wait(&self, resource: &str) -> Option<Ended> {
        let mut left = self.left.lock().await;
        let ended = join_all(left.unwatched.iter().map(|record| self.watch(record))).await;
        left.unwatched.clear();
        left.ended.extend(ended);
        left.ended.remove(resource)
    }

    async fn watch(&self, record: &Record) -> (String, Ended) {
        let Record { resource, op, pid, start_time, until } = record;
        tracing::info!(resource, op, pid, "waiting for an agent that the last daemon started");
        // Without a clock there is no time left: the agent must not run beside the next one.
        let limit = now().map_or(Duration::ZERO, |now| until.saturating_sub(now));
        let in_time = exec::watch_orphan(*pid, *start_time, limit).await;
        self.ended(*pid);
        (resource.clone(), Ended { op: op.clone(), timed_out: !in_time })
    }
}
