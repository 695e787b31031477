//! The client of `crmd`: sends requests over its socket or, in tests, to the replicated state
//! itself.

use crate::fail::{Fail, version_of};
use crm_core::cib::Cib;
use crm_core::fencing::{Answer, Coverage, History, Record, Task};
use crm_core::operation::Operation;
use crm_core::store::{Edit, FenceRequest, Outcome, Revision};
use crm_proto::connection::{CallError, DaemonConnection};
use crm_proto::local::{Divergence, Reply, Request, StatusReply};
use crm_proto::peer::DiskWork;
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// Time limit for a reply that does not wait for the cluster. A commit needs a majority of the
/// nodes to write it.
const ANSWER_LIMIT: Duration = Duration::from_secs(30);

/// How long a fence device may take to report its state, in milliseconds.
const DEVICE_LIMIT_MS: u64 = 30_000;

/// Answers requests: crmd, or a replacement in tests.
pub(crate) trait Daemon {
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
pub(crate) struct Socket {
    path: PathBuf,
}

impl Socket {
    /// Returns the socket of this node's daemon.
    pub(crate) fn here() -> Self {
        Self { path: crm_proto::local::socket_path() }
    }
}

impl Daemon for Socket {
    fn call(&mut self, request: &Request) -> Result<Reply, CallError> {
        let extra = match request {
            Request::WaitIdle { timeout_ms, .. } | Request::Fence { timeout_ms, .. } => {
                Duration::from_millis(*timeout_ms)
            }
            Request::FenceCheck { timeout_ms, .. } => Duration::from_millis(*timeout_ms),
            // The guards may wait for the disks of other nodes.
            Request::Operate { .. } | Request::Commit { .. } => 2 * ANSWER_LIMIT,
            _ => Duration::ZERO,
        };
        DaemonConnection::call(&self.path, Some(ANSWER_LIMIT + extra), request)
    }

    fn stream(
        &mut self,
        request: &Request,
        until: Option<Instant>,
        each: &mut dyn FnMut(Reply) -> bool,
    ) -> Result<(), CallError> {
        let mut line = DaemonConnection::connect(&self.path, None)?;
        line.send(request)?;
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

impl dyn Daemon + '_ {
    /// Sends a request. A refusal becomes an error.
    pub(crate) fn ask(&mut self, request: &Request) -> Result<Reply, Fail> {
        match self.call(request)? {
            Reply::Refused { why, remedy } => Err(Fail::Refused { why, remedy }),
            Reply::Denied(refusal) => Err(refusal.into()),
            reply => Ok(reply),
        }
    }

    /// Returns the cluster's status.
    pub(crate) fn status(&mut self) -> Result<Box<StatusReply>, Fail> {
        match self.ask(&Request::Status)? {
            Reply::Status(status) => Ok(status),
            other => Err(unexpected(&other)),
        }
    }

    /// Returns the CIB and its version.
    pub(crate) fn cib(&mut self) -> Result<(u64, Cib), Fail> {
        match self.ask(&Request::Cib)? {
            Reply::Cib { version, cib } => Ok((version, std::sync::Arc::unwrap_or_clone(cib))),
            other => Err(unexpected(&other)),
        }
    }

    /// Returns a revision of the CIB, if it is still stored.
    pub(crate) fn revision(&mut self, version: u64) -> Result<Option<Box<Revision>>, Fail> {
        match self.ask(&Request::Revision { version })? {
            Reply::Revision(revision) => Ok(revision),
            other => Err(unexpected(&other)),
        }
    }

    /// Sends a request that changes something, and returns its outcome.
    pub(crate) fn change(&mut self, request: &Request) -> Result<Outcome, Fail> {
        match self.ask(request)? {
            Reply::Outcome(outcome) => Ok(outcome),
            other => Err(unexpected(&other)),
        }
    }

    /// Replaces the configuration of version `base`.
    pub(crate) fn commit(
        &mut self,
        base: u64,
        cib: Cib,
        message: String,
        force: bool,
    ) -> Result<Outcome, Fail> {
        let cib = Box::new(cib);
        if force {
            let operation = Operation::Configure { base, cib: cib.clone() };
            match self.call(&Request::Operate { operation, force, message: message.clone() })? {
                Reply::Outcome(outcome) => return Ok(outcome),
                Reply::Denied(refusal) => return Err(refusal.into()),
                // Older daemons and shadows do not know the request, and need no force.
                _ => {}
            }
        }
        self.change(&Request::Commit { base, cib, message })
    }

    /// Gives an order to blockd on this node.
    pub(crate) fn order(&mut self, request: crm_proto::block::Request) -> Result<(), Fail> {
        match self.block(&Request::Block(request))? {
            crm_proto::block::Reply::Refused { code, why } => {
                Err(Fail::refused(format!("{why} ({code})")))
            }
            _ => Ok(()),
        }
    }

    /// Makes small edits and returns the new version.
    pub(crate) fn edit(&mut self, edits: Vec<Edit>, message: String) -> Result<u64, Fail> {
        version_of(self.change(&Request::Edit { edits, message })?)
    }

    /// Changes the present CIB with `change`, commits it, and returns the new version.
    pub(crate) fn amend(
        &mut self,
        message: String,
        change: impl FnOnce(&mut Cib) -> Result<(), Fail>,
    ) -> Result<u64, Fail> {
        let (base, mut cib) = self.cib()?;
        change(&mut cib)?;
        version_of(self.change(&Request::Commit { base, cib: Box::new(cib), message })?)
    }

    /// Waits until the cluster is idle at `version` or later. Returns false if the time is up.
    pub(crate) fn wait_idle(&mut self, version: u64, timeout_ms: u64) -> Result<bool, Fail> {
        match self.ask(&Request::WaitIdle { version, timeout_ms })? {
            Reply::Waited { idle } => Ok(idle),
            other => Err(unexpected(&other)),
        }
    }

    /// Fences a node, or confirms that it is off. Returns `None` if that takes longer than
    /// `timeout_ms`.
    pub(crate) fn fence(
        &mut self,
        request: FenceRequest,
        timeout_ms: u64,
    ) -> Result<Option<Record>, Fail> {
        match self.ask(&Request::Fence { request, timeout_ms })? {
            Reply::Fenced(record) => Ok(Some(*record)),
            Reply::Waited { .. } => Ok(None),
            other => Err(unexpected(&other)),
        }
    }

    /// Returns which devices cover which nodes, the nodes that are being fenced, and the fencing
    /// history.
    pub(crate) fn fencing(&mut self) -> Result<(Coverage, BTreeSet<String>, History), Fail> {
        match self.ask(&Request::Fencing)? {
            Reply::Fencing { coverage, pending, history } => Ok((coverage, pending, *history)),
            other => Err(unexpected(&other)),
        }
    }

    /// Sends a fence device a harmless request, such as for its status.
    pub(crate) fn check_device(&mut self, task: Task) -> Result<Answer, Fail> {
        match self.ask(&Request::FenceCheck { task, timeout_ms: DEVICE_LIMIT_MS })? {
            Reply::FenceAnswer(answer) => Ok(answer),
            other => Err(unexpected(&other)),
        }
    }

    /// Sends a request whose reply is a text, and returns that.
    pub(crate) fn done(&mut self, request: &Request) -> Result<String, Fail> {
        match self.ask(request)? {
            Reply::Said(words) => Ok(words),
            other => Err(unexpected(&other)),
        }
    }

    /// Returns both sides of a diverged cluster.
    pub(crate) fn divergence(&mut self) -> Result<Box<Divergence>, Fail> {
        match self.ask(&Request::Divergence)? {
            Reply::Divergence(lines) => Ok(lines),
            other => Err(unexpected(&other)),
        }
    }

    /// Returns the volumes as blockd on this node reports them.
    pub(crate) fn volumes(&mut self) -> Result<Vec<crm_proto::block::VolumeStatus>, Fail> {
        match self.block(&Request::Volumes)? {
            crm_proto::block::Reply::Status(volumes) => Ok(volumes),
            crm_proto::block::Reply::Ok | crm_proto::block::Reply::Disk(_) => Ok(Vec::new()),
            crm_proto::block::Reply::Refused { why, .. } => Err(Fail::refused(why)),
        }
    }

    /// Sends a request for blockd and returns its reply.
    pub(crate) fn block(&mut self, request: &Request) -> Result<crm_proto::block::Reply, Fail> {
        match self.ask(request)? {
            Reply::Block(reply) => Ok(reply),
            other => Err(unexpected(&other)),
        }
    }

    /// Returns the reply of the blockd of a node. Its refusal becomes an error that names the node.
    pub(crate) fn on_disk(
        &mut self,
        node: &str,
        work: DiskWork,
    ) -> Result<crm_proto::block::Reply, Fail> {
        match self.block(&Request::OnDisk { node: node.to_owned(), work })? {
            crm_proto::block::Reply::Refused { why, .. } => {
                Err(Fail::refused(format!("{node}: {why}")))
            }
            reply => Ok(reply),
        }
    }

    /// Returns what a disk of a node holds.
    pub(crate) fn inspect(
        &mut self,
        node: &str,
        disk: &str,
    ) -> Result<crm_proto::block::DiskReport, Fail> {
        match self.on_disk(node, DiskWork::Inspect { disk: disk.to_owned() })? {
            crm_proto::block::Reply::Disk(report) => Ok(*report),
            other => Err(unexpected(&Reply::Block(other))),
        }
    }

    /// Creates a token with which a node can join.
    pub(crate) fn token(&mut self, ttl_s: u64) -> Result<String, Fail> {
        match self.ask(&Request::Token { ttl_s })? {
            Reply::Token(token) => Ok(token),
            other => Err(unexpected(&other)),
        }
    }
}

fn unexpected(reply: &Reply) -> Fail {
    let kind = match reply {
        Reply::Status(_) => "a status",
        Reply::Cib { .. } => "a CIB",
        Reply::Outcome(_) => "an outcome",
        Reply::Waited { .. } => "the end of a wait",
        Reply::Attr(_) => "an attribute",
        Reply::Token(_) => "a token",
        Reply::Revision(_) => "a revision",
        Reply::Fenced(_) => "a result of fencing",
        Reply::Fencing { .. } => "the state of fencing",
        Reply::FenceAnswer(_) => "a fence device's answer",
        Reply::Divergence(_) => "a divergence",
        Reply::MissingAgents(_) => "missing agents",
        Reply::AddressOwner(_) => "the owner of an address",
        Reply::Said(_) => "a text",
        Reply::Block(_) => "blockd's answer",
        Reply::Job(_) => "a job",
        Reply::Refused { .. } | Reply::Denied(_) => "a refusal",
    };
    Fail::Broken(anyhow::anyhow!(
        "crmd sent {kind}, which does not answer the request (do crm and crmd have the same version?)"
    ))
}
