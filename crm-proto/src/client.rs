//! The one client of `crmd`, for `crm` and for Pacemaker's tools. Each of them has its own type of
//! error, because their exit codes differ.
//!
//! Every call fails in the same ways: the daemon cannot be reached, it refuses, or its reply is of
//! another kind.
#![expect(clippy::missing_errors_doc, reason = "all calls have the errors that the header names")]

use crate::connection::{CallError, DaemonConnection};
use crate::local::{Divergence, Reply, Request, StatusReply};
use crate::peer::DiskWork;
use crm_core::cib::Cib;
use crm_core::fencing::{Answer, Coverage, History, Record, Task};
use crm_core::operation::Operation;
use crm_core::secret::Content;
use crm_core::store::{Edit, FenceRequest, Outcome, Revision};
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// Time limit for a reply that does not wait for the cluster. A commit needs a majority of the
/// nodes to write it.
const ANSWER_LIMIT: Duration = Duration::from_secs(30);

/// How long a fence device may take to report its state, in milliseconds.
const DEVICE_LIMIT_MS: u64 = 30_000;

/// The error of a client.
pub trait ClientError: From<CallError> {
    /// The daemon has refused a request. The remedy may be empty.
    fn refusal(why: String, remedy: String) -> Self;
    /// The reply does not answer the request.
    fn unexpected() -> Self;
}

/// Answers requests: crmd, or what stands in for it. `E` is the error of the calls on top of it.
pub trait Daemon<E> {
    /// Sends a request and returns its reply.
    fn call(&mut self, request: &Request) -> Result<Reply, CallError>;
    /// Sends a request whose reply is a stream. Reads it until the time `until`, or until `each`
    /// returns false.
    fn stream(
        &mut self,
        request: &Request,
        until: Option<Instant>,
        each: &mut dyn FnMut(Reply) -> bool,
    ) -> Result<(), CallError>;
}

/// The connection to `crmd` through its socket.
#[derive(Debug)]
pub struct Socket {
    path: PathBuf,
    token: Option<Content>,
}

impl Socket {
    /// Returns the socket of this node's daemon.
    #[must_use]
    pub fn here() -> Self {
        let token = std::env::var(crate::web::TOKEN_VARIABLE).ok().map(Content);
        Self { path: crate::local::socket_path(), token }
    }

    /// Connects, logs in if there is a token, and sends a request. If the token is refused, the
    /// daemon closes the connection, and its refusal is the reply.
    fn send(
        &self,
        limit: Option<Duration>,
        request: &Request,
    ) -> Result<(DaemonConnection, Option<Reply>), CallError> {
        let mut line = DaemonConnection::connect(&self.path, limit)?;
        if let Some(token) = &self.token {
            line.send(&Request::Login(token.clone()))?;
            let reply = line.receive()?;
            if !matches!(reply, Reply::Caller { .. }) {
                return Ok((line, Some(reply)));
            }
        }
        line.send(request)?;
        Ok((line, None))
    }
}

impl<E> Daemon<E> for Socket {
    fn call(&mut self, request: &Request) -> Result<Reply, CallError> {
        let extra = match request {
            Request::WaitIdle { timeout_ms, .. } | Request::Fence { timeout_ms, .. } => {
                Duration::from_millis(*timeout_ms)
            }
            Request::FenceCheck { timeout_ms, .. } => Duration::from_millis(*timeout_ms),
            Request::Events { wait_ms, .. } => Duration::from_millis(*wait_ms),
            Request::TestChannel { .. } => ANSWER_LIMIT,
            // The guards may wait for the disks of other nodes.
            Request::Operate { .. } | Request::Commit { .. } => 2 * ANSWER_LIMIT,
            _ => Duration::ZERO,
        };
        let (mut line, refusal) = self.send(Some(ANSWER_LIMIT + extra), request)?;
        refusal.map_or_else(|| line.receive(), Ok)
    }

    fn stream(
        &mut self,
        request: &Request,
        until: Option<Instant>,
        each: &mut dyn FnMut(Reply) -> bool,
    ) -> Result<(), CallError> {
        let (mut line, refusal) = self.send(None, request)?;
        if let Some(refusal) = refusal {
            each(refusal);
            return Ok(());
        }
        loop {
            if let Some(until) = until {
                let left = until.saturating_duration_since(Instant::now());
                if left.is_zero() {
                    return Ok(());
                }
                line.limit_reads(left)?;
            }
            match line.receive() {
                Ok(reply) => {
                    if !each(reply) {
                        return Ok(());
                    }
                }
                Err(CallError::Closed) => return Ok(()),
                Err(CallError::Io(error))
                    if until.is_some()
                        && matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) =>
                {
                    return Ok(());
                }
                Err(error) => return Err(error),
            }
        }
    }
}

impl<E: ClientError> dyn Daemon<E> + '_ {
    /// Sends a request. A refusal becomes an error.
    pub fn ask(&mut self, request: &Request) -> Result<Reply, E> {
        match self.call(request)? {
            Reply::Refused { why, remedy } => Err(E::refusal(why, remedy)),
            Reply::Denied(refusal) => Err(E::refusal(refusal.why, refusal.remedy)),
            reply => Ok(reply),
        }
    }

    /// Returns the cluster's status.
    pub fn status(&mut self) -> Result<Box<StatusReply>, E> {
        match self.ask(&Request::Status)? {
            Reply::Status(status) => Ok(status),
            _ => Err(E::unexpected()),
        }
    }

    /// Returns a status that does not take a node that has just died for alive, unless the daemon
    /// is too old for that.
    pub fn confirmed_status(&mut self) -> Result<Box<StatusReply>, E> {
        match self.call(&Request::ConfirmedStatus)? {
            Reply::Status(status) => Ok(status),
            _ => self.status(),
        }
    }

    /// Returns the CIB and its version.
    pub fn cib(&mut self) -> Result<(u64, Cib), E> {
        match self.ask(&Request::Cib)? {
            Reply::Cib { version, cib } => Ok((version, std::sync::Arc::unwrap_or_clone(cib))),
            _ => Err(E::unexpected()),
        }
    }

    /// Returns a revision of the CIB, if it is still stored.
    pub fn revision(&mut self, version: u64) -> Result<Option<Box<Revision>>, E> {
        match self.ask(&Request::Revision { version })? {
            Reply::Revision(revision) => Ok(revision),
            _ => Err(E::unexpected()),
        }
    }

    /// Returns the timeline of this node. It is empty if the daemon is too old to keep one.
    pub fn timeline(&mut self) -> Result<Vec<crm_core::report::Change>, E> {
        match self.call(&Request::Timeline)? {
            Reply::Timeline(changes) => Ok(changes),
            // An older daemon refuses what it does not know without a code.
            Reply::Refused { .. } => Ok(Vec::new()),
            Reply::Denied(refusal) => Err(E::refusal(refusal.why, refusal.remedy)),
            _ => Err(E::unexpected()),
        }
    }

    /// Returns the incidents, the oldest first. There are none if the daemon is too old.
    pub fn incidents(&mut self) -> Result<Vec<crm_core::incident::Incident>, E> {
        match self.call(&Request::Incidents)? {
            Reply::Incidents(incidents) => Ok(incidents),
            Reply::Refused { .. } => Ok(Vec::new()),
            Reply::Denied(refusal) => Err(E::refusal(refusal.why, refusal.remedy)),
            _ => Err(E::unexpected()),
        }
    }

    /// Sends a request that changes something, and returns its outcome.
    pub fn change(&mut self, request: &Request) -> Result<Outcome, E> {
        match self.ask(request)? {
            Reply::Outcome(outcome) => Ok(outcome),
            _ => Err(E::unexpected()),
        }
    }

    /// Replaces the configuration of version `base`.
    pub fn commit(
        &mut self,
        base: u64,
        cib: Cib,
        message: String,
        force: bool,
    ) -> Result<Outcome, E> {
        let cib = Box::new(cib);
        if force {
            let operation = Operation::Configure { base, cib: cib.clone() };
            match self.call(&Request::Operate { operation, force, message: message.clone() })? {
                Reply::Outcome(outcome) => return Ok(outcome),
                Reply::Denied(refusal) => return Err(E::refusal(refusal.why, refusal.remedy)),
                // Older daemons and shadows do not know the request, and need no force.
                _ => {}
            }
        }
        self.change(&Request::Commit { base, cib, message })
    }

    /// Gives an order to blockd on this node.
    pub fn order(&mut self, request: crate::block::Request) -> Result<(), E> {
        match self.block(&Request::Block(request))? {
            crate::block::Reply::Refused { code, why } => Err(refused(format!("{why} ({code})"))),
            _ => Ok(()),
        }
    }

    /// Makes small edits and returns the new version.
    pub fn edit(&mut self, edits: Vec<Edit>, message: String) -> Result<u64, E> {
        version_of(self.change(&Request::Edit { edits, message })?)
    }

    /// Changes the present CIB with `change`, commits it, and returns the new version.
    pub fn amend(
        &mut self,
        message: String,
        change: impl FnOnce(&mut Cib) -> Result<(), E>,
    ) -> Result<u64, E> {
        let (base, mut cib) = self.cib()?;
        change(&mut cib)?;
        version_of(self.change(&Request::Commit { base, cib: Box::new(cib), message })?)
    }

    /// Waits until the cluster is idle at `version` or later. Returns false if the time is up.
    pub fn wait_idle(&mut self, version: u64, timeout_ms: u64) -> Result<bool, E> {
        match self.ask(&Request::WaitIdle { version, timeout_ms })? {
            Reply::Waited { idle } => Ok(idle),
            _ => Err(E::unexpected()),
        }
    }

    /// Fences a node, or confirms that it is off. Returns `None` if that takes longer than
    /// `timeout_ms`.
    pub fn fence(&mut self, request: FenceRequest, timeout_ms: u64) -> Result<Option<Record>, E> {
        match self.ask(&Request::Fence { request, timeout_ms })? {
            Reply::Fenced(record) => Ok(Some(*record)),
            Reply::Waited { .. } => Ok(None),
            _ => Err(E::unexpected()),
        }
    }

    /// Returns which devices cover which nodes, the nodes that are being fenced, and the fencing
    /// history.
    pub fn fencing(&mut self) -> Result<(Coverage, BTreeSet<String>, History), E> {
        match self.ask(&Request::Fencing)? {
            Reply::Fencing { coverage, pending, history } => Ok((coverage, pending, *history)),
            _ => Err(E::unexpected()),
        }
    }

    /// Sends a fence device a harmless request, such as for its status.
    pub fn check_device(&mut self, task: Task) -> Result<Answer, E> {
        match self.ask(&Request::FenceCheck { task, timeout_ms: DEVICE_LIMIT_MS })? {
            Reply::FenceAnswer(answer) => Ok(answer),
            _ => Err(E::unexpected()),
        }
    }

    /// Sends a request whose reply is a text, and returns that.
    pub fn done(&mut self, request: &Request) -> Result<String, E> {
        match self.ask(request)? {
            Reply::Said(words) => Ok(words),
            _ => Err(E::unexpected()),
        }
    }

    /// Returns both sides of a diverged cluster.
    pub fn divergence(&mut self) -> Result<Box<Divergence>, E> {
        match self.ask(&Request::Divergence)? {
            Reply::Divergence(lines) => Ok(lines),
            _ => Err(E::unexpected()),
        }
    }

    /// Returns the volumes as blockd on this node reports them.
    pub fn volumes(&mut self) -> Result<Vec<crate::block::VolumeStatus>, E> {
        match self.block(&Request::Volumes)? {
            crate::block::Reply::Status(volumes) => Ok(volumes),
            crate::block::Reply::Ok
            | crate::block::Reply::Disk(_)
            | crate::block::Reply::Held(_)
            | crate::block::Reply::Usage(_) => Ok(Vec::new()),
            crate::block::Reply::Refused { why, .. } => Err(refused(why)),
        }
    }

    /// Sends a request for blockd and returns its reply.
    pub fn block(&mut self, request: &Request) -> Result<crate::block::Reply, E> {
        match self.ask(request)? {
            Reply::Block(reply) => Ok(reply),
            _ => Err(E::unexpected()),
        }
    }

    /// Returns the reply of the blockd of a node. Its refusal becomes an error that names the node.
    pub fn on_disk(&mut self, node: &str, work: DiskWork) -> Result<crate::block::Reply, E> {
        match self.block(&Request::OnDisk { node: node.to_owned(), work })? {
            crate::block::Reply::Refused { why, .. } => Err(refused(format!("{node}: {why}"))),
            reply => Ok(reply),
        }
    }

    /// Returns what a disk of a node holds.
    pub fn inspect(&mut self, node: &str, disk: &str) -> Result<crate::block::DiskReport, E> {
        match self.on_disk(node, DiskWork::Inspect { disk: disk.to_owned() })? {
            crate::block::Reply::Disk(report) => Ok(*report),
            _ => Err(E::unexpected()),
        }
    }

    /// Returns an attribute of a node that is gone when the node's daemon starts again.
    pub fn transient(&mut self, node: &str, name: &str) -> Result<Option<String>, E> {
        let (node, name) = (Some(node.to_owned()), name.to_owned());
        match self.ask(&Request::GetAttr { node, name, transient: true })? {
            Reply::Attr(value) => Ok(value),
            _ => Err(E::unexpected()),
        }
    }

    /// Creates a token with which a node can join.
    pub fn token(&mut self, ttl_s: u64) -> Result<String, E> {
        match self.ask(&Request::Token { ttl_s })? {
            Reply::Token(token) => Ok(token),
            _ => Err(E::unexpected()),
        }
    }
}

/// Returns the version that a change has created, or the reason why it was not made.
pub fn version_of<E: ClientError>(outcome: Outcome) -> Result<u64, E> {
    match outcome {
        Outcome::Done { version } => Ok(version),
        Outcome::Outdated { version } => Err(E::refusal(
            format!("the configuration has changed meanwhile (it is at version {version} now)"),
            "run the command again".to_owned(),
        )),
        Outcome::Refused { why } => Err(refused(why)),
        Outcome::Stale => Err(refused("the change was overtaken by a newer one".to_owned())),
    }
}

fn refused<E: ClientError>(why: String) -> E {
    E::refusal(why, String::new())
}
