//! The tools' requests to `crmd`.

use crate::fail::{Fail, settled};
use crate::options::Options;
use crm_core::cib::Cib;
use crm_core::fencing::{Coverage, Record};
use crm_core::store::{Edit, FenceRequest};
use crm_proto::connection::{CallError, DaemonConnection};
use crm_proto::local::{self, Reply, Request, StatusReply};
use std::time::Duration;

/// Time limit for a reply that does not wait for the cluster.
const LIMIT: Duration = Duration::from_secs(30);
/// How often a change of the configuration is made again after others have changed it meanwhile.
const ATTEMPTS: usize = 20;

/// Sends a request and returns the reply: `crmd`, or its replacement in tests.
pub(crate) type Ask<'a> = &'a mut dyn FnMut(&Request) -> Result<Reply, CallError>;

/// Sends a request to the daemon of this node.
pub(crate) fn daemon(request: &Request) -> Result<Reply, CallError> {
    let extra = match request {
        Request::Fence { timeout_ms, .. } | Request::WaitIdle { timeout_ms, .. } => {
            Duration::from_millis(*timeout_ms)
        }
        _ => Duration::ZERO,
    };
    DaemonConnection::call(&local::socket_path(), Some(LIMIT + extra), request)
}

/// The cluster, as a tool sees it.
pub(crate) struct Cluster<'a> {
    ask: Ask<'a>,
    /// The name of this node, if an agent calls the tool.
    me: Option<String>,
    /// The tool, for the log of changes.
    tool: &'static str,
}

impl<'a> Cluster<'a> {
    pub(crate) fn new(ask: Ask<'a>, me: Option<String>, tool: &'static str) -> Self {
        Self { ask, me, tool }
    }

    fn ask(&mut self, request: &Request) -> Result<Reply, Fail> {
        match (self.ask)(request)? {
            Reply::Refused { why, remedy } if remedy.is_empty() => Err(Fail::refused(why)),
            Reply::Refused { why, remedy } => {
                Err(Fail::refused(format!("{why}; do this: {remedy}")))
            }
            reply => Ok(reply),
        }
    }

    /// Returns the name of this node.
    pub(crate) fn me(&mut self) -> Result<String, Fail> {
        if let Some(me) = &self.me {
            return Ok(me.clone());
        }
        let me = self.status()?.me;
        self.me = Some(me.clone());
        Ok(me)
    }

    /// Returns the node that a call names, or else this one.
    pub(crate) fn node_or_me(&mut self, options: &Options) -> Result<String, Fail> {
        options.get("node").map_or_else(|| self.me(), |node| Ok(node.to_owned()))
    }

    /// Returns the status of the cluster.
    pub(crate) fn status(&mut self) -> Result<Box<StatusReply>, Fail> {
        match self.ask(&Request::Status)? {
            Reply::Status(status) => Ok(status),
            _ => Err(unexpected()),
        }
    }

    /// Returns the configuration and its version.
    pub(crate) fn cib(&mut self) -> Result<(u64, Cib), Fail> {
        match self.ask(&Request::Cib)? {
            Reply::Cib { version, cib } => Ok((version, std::sync::Arc::unwrap_or_clone(cib))),
            _ => Err(unexpected()),
        }
    }

    /// Changes the configuration. If others change it at the same time, `change` is called again
    /// with the new one. Nothing is written if `change` leaves it as it is.
    pub(crate) fn amend(
        &mut self,
        mut change: impl FnMut(&mut Cib) -> Result<(), Fail>,
    ) -> Result<(), Fail> {
        self.amend_at(|_, cib| change(cib))
    }

    /// As [`Self::amend`], with the version of the configuration.
    pub(crate) fn amend_at(
        &mut self,
        mut change: impl FnMut(u64, &mut Cib) -> Result<(), Fail>,
    ) -> Result<(), Fail> {
        for _ in 0..ATTEMPTS {
            let (base, before) = self.cib()?;
            let mut cib = before.clone();
            change(base, &mut cib)?;
            if cib == before {
                return Ok(());
            }
            let message = self.tool.to_owned();
            let request = Request::Commit { base, cib: Box::new(cib), message };
            match self.ask(&request)? {
                Reply::Outcome(outcome) if settled(outcome.clone())?.is_some() => return Ok(()),
                Reply::Outcome(_) => {}
                _ => return Err(unexpected()),
            }
        }
        Err(Fail::refused(format!(
            "others have changed the configuration {ATTEMPTS} times meanwhile: try again"
        )))
    }

    /// Sets or removes a permanent attribute of a node.
    pub(crate) fn set_permanent(
        &mut self,
        node: &str,
        name: &str,
        value: Option<&str>,
    ) -> Result<(), Fail> {
        let (node, name, value) = (node.to_owned(), name.to_owned(), value.map(str::to_owned));
        let edits = vec![Edit::NodeAttr { node, name, value }];
        self.change(&Request::Edit { edits, message: self.tool.to_owned() })
    }

    /// Sets or removes an attribute that is gone when the node's daemon starts again.
    pub(crate) fn set_transient(
        &mut self,
        node: &str,
        name: &str,
        value: Option<&str>,
    ) -> Result<(), Fail> {
        let (name, value) = (name.to_owned(), value.map(str::to_owned));
        let request = if self.me()? == node {
            Request::SetAttr { name, value }
        } else {
            // The log accepts any name here.
            let (_, cib) = self.cib()?;
            Request::SetNodeAttr { node: known(&cib, node)?.to_owned(), name, value }
        };
        self.change(&request)
    }

    /// Returns an attribute of a node that is gone when the node's daemon starts again.
    pub(crate) fn transient(&mut self, node: &str, name: &str) -> Result<Option<String>, Fail> {
        let (node, name) = (Some(node.to_owned()), name.to_owned());
        match self.ask(&Request::GetAttr { node, name, transient: true })? {
            Reply::Attr(value) => Ok(value),
            _ => Err(unexpected()),
        }
    }

    /// Sends a request that changes something.
    pub(crate) fn change(&mut self, request: &Request) -> Result<(), Fail> {
        match self.ask(request)? {
            Reply::Outcome(outcome) => settled(outcome).map(drop),
            // The reply to `SetAttr`.
            Reply::Waited { .. } | Reply::Attr(_) => Ok(()),
            _ => Err(unexpected()),
        }
    }

    /// Waits until the cluster has nothing left to do. Returns false if the time is up.
    pub(crate) fn idle(&mut self, timeout_ms: u64) -> Result<bool, Fail> {
        match self.ask(&Request::WaitIdle { version: 0, timeout_ms })? {
            Reply::Waited { idle } => Ok(idle),
            _ => Err(unexpected()),
        }
    }

    /// Fences a node, or confirms that it is off. Returns `None` if the time is up.
    pub(crate) fn fence(
        &mut self,
        request: FenceRequest,
        timeout_ms: u64,
    ) -> Result<Option<Record>, Fail> {
        match self.ask(&Request::Fence { request, timeout_ms })? {
            Reply::Fenced(record) => Ok(Some(*record)),
            Reply::Waited { .. } => Ok(None),
            _ => Err(unexpected()),
        }
    }

    /// Returns which fence devices reach which nodes.
    pub(crate) fn coverage(&mut self) -> Result<Coverage, Fail> {
        match self.ask(&Request::Fencing)? {
            Reply::Fencing { coverage, .. } => Ok(coverage),
            _ => Err(unexpected()),
        }
    }
}

fn unexpected() -> Fail {
    Fail::refused(
        "crmd gave an answer of another kind: do this tool and crmd have the same version?",
    )
}

/// Returns the name of a configured node.
///
/// # Errors
/// No node has this name.
pub(crate) fn known<'n>(cib: &Cib, name: &'n str) -> Result<&'n str, Fail> {
    let found = (cib.node(name).is_some() || cib.is_remote_node(name)).then_some(name);
    found.ok_or_else(|| {
        let names: Vec<&str> = cib.nodes.iter().map(|node| node.name.as_str()).collect();
        Fail::no_such(format!("no node is called `{name}`; there are {}", names.join(", ")))
    })
}
