//! A member's connections to remote nodes. This is the agent `ocf:pacemaker:remote`, and the way of
//! all operations that run on such a node.

use crate::settings::PORT;
use crate::tls;
use crate::wire::{self, Answer, Asker, Question, SILENCE};
use anyhow::{Context, Result, bail};
use crm_core::plan::OpSpec;
use crm_core::status::{ExecStatus, OpResult, rc};
use crm_proto::connection::DaemonConnection;
use crm_proto::local::{Reply, Request};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// Pause between two attempts to reach a node that may be booting.
const AGAIN: Duration = Duration::from_millis(250);

/// A connection. Dropping it ends the tasks that serve it.
#[derive(Debug)]
struct Link {
    asker: Asker,
    _tasks: JoinSet<()>,
}

/// The connections of this member.
#[derive(Debug)]
pub struct Connections {
    key_file: PathBuf,
    /// This member's own socket, which answers the agents of remote nodes.
    socket: PathBuf,
    links: Mutex<BTreeMap<String, Link>>,
    lost: mpsc::UnboundedSender<String>,
}

impl Connections {
    /// Starts without connections. The name of each node whose connection breaks is sent to `lost`.
    #[must_use]
    pub fn new(key_file: PathBuf, socket: PathBuf, lost: mpsc::UnboundedSender<String>) -> Self {
        Self { key_file, socket, links: Mutex::default(), lost }
    }

    fn links(&self) -> MutexGuard<'_, BTreeMap<String, Link>> {
        self.links.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn ask(&self, node: &str, question: Question) -> Option<Answer> {
        let asker = self.links().get(node)?.asker.clone();
        Some(asker.ask(question).await)
    }

    /// Runs an operation on the remote node that it names. Without an answer, the result is
    /// `Cancelled`: the operation may have run or not.
    pub async fn forward(&self, spec: &OpSpec, call_id: u64) -> OpResult {
        let started = Instant::now();
        let why = match self.ask(&spec.node, Question::Run(Box::new(spec.clone()), call_id)).await {
            // Failures expire by the clocks of the members.
            Some(Answer::Run(result)) => {
                return OpResult { when_ms: crm_host::wall_ms(), ..*result };
            }
            Some(Answer::Failed(why)) => why,
            _ => format!("no connection to {}", spec.node),
        };
        crm_agents::result_of(spec, call_id, started, (ExecStatus::Cancelled, rc::ERR_GENERIC, why))
    }

    /// Runs an operation of a connection. Its resource has the name of the remote node.
    pub async fn operate(&self, spec: &OpSpec, call_id: u64) -> OpResult {
        let started = Instant::now();
        let (code, why) = match spec.op.as_str() {
            "start" | "migrate_from" => match self.start(spec).await {
                Ok(()) => (rc::OK, String::new()),
                Err(error) => (rc::ERR_GENERIC, format!("{error:#}")),
            },
            "stop" | "migrate_to" => {
                self.links().remove(&spec.resource);
                (rc::OK, String::new())
            }
            "monitor" => match self.ask(&spec.resource, Question::Ready).await {
                None => (rc::NOT_RUNNING, String::new()),
                Some(Answer::Ready) => (rc::OK, String::new()),
                Some(_) => (rc::ERR_GENERIC, "the connection is broken".to_owned()),
            },
            other => (rc::ERR_UNIMPLEMENTED, format!("a connection has no operation {other}")),
        };
        crm_agents::result_of(spec, call_id, started, (ExecStatus::Complete, code, why))
    }

    /// Connects, and tries again until the time limit of the operation.
    async fn start(&self, spec: &OpSpec) -> Result<()> {
        let (node, params) = (&spec.resource, &spec.params);
        self.links().remove(node);
        let host = params.get("server").or_else(|| params.get("addr")).unwrap_or(node);
        let port =
            params.get("port").map_or(Ok(PORT), |port| port.parse()).context("read `port`")?;
        let connector = tls::connector(&self.key_file)?;
        let mut last = "no answer".to_owned();
        let attempts = async {
            loop {
                match Box::pin(self.connect(node, (host, port), &connector)).await {
                    Ok(link) => return Ok(link),
                    Err(error) if is_other_key(&error) => {
                        bail!(
                            "{host}:{port} does not run `crm remote` with the key {} ({error})",
                            self.key_file.display()
                        );
                    }
                    Err(error) => last = format!("{error:#}"),
                }
                tokio::time::sleep(AGAIN).await;
            }
        };
        let Ok(link) = timeout(Duration::from_millis(spec.timeout_ms), attempts).await else {
            bail!("cannot connect to {host}:{port}: {last}");
        };
        self.links().insert(node.clone(), link?);
        Ok(())
    }

    async fn connect(
        &self,
        node: &str,
        to: (&str, u16),
        tls: &tokio_rustls::TlsConnector,
    ) -> Result<Link> {
        let stream = timeout(SILENCE, TcpStream::connect(to)).await??;
        stream.set_nodelay(true)?;
        let stream = timeout(SILENCE, tls.connect(tls::NAME.try_into()?, stream)).await??;
        let (name, socket) = (node.to_owned(), self.socket.clone());
        let (asker, serve) = wire::open(stream, move |question| {
            let (name, socket) = (name.clone(), socket.clone());
            let answer = tokio::task::spawn_blocking(move || answer_tool(&socket, name, question));
            async move { answer.await.unwrap_or_else(|error| Answer::Failed(error.to_string())) }
        });
        let mut serve = Box::pin(serve);
        tokio::select! {
            biased;
            ended = &mut serve => bail!("the connection has ended at once: {ended:?}"),
            _ready = asker.ask(Question::Ready) => {}
        }
        let (node, lost, mut tasks) = (node.to_owned(), self.lost.clone(), JoinSet::new());
        tasks.spawn(async move {
            let Err(error) = serve.await else { return };
            tracing::warn!(
                node,
                why = format!("{error:#}"),
                "the connection to a remote node is lost"
            );
            if lost.send(node).is_err() {
                tracing::debug!("the daemon has ended before the connection");
            }
        });
        Ok(Link { asker, _tasks: tasks })
    }
}

/// Returns whether TLS has refused the other end. A further attempt would not help.
fn is_other_key(error: &anyhow::Error) -> bool {
    error
        .downcast_ref::<std::io::Error>()
        .is_some_and(|e| e.kind() == std::io::ErrorKind::InvalidData)
}

/// Answers a request of an agent on a remote node, as a daemon there would.
fn answer_tool(socket: &Path, node: String, question: Question) -> Answer {
    let Question::Tool(request) = question else {
        return Answer::Failed("this is a member".to_owned());
    };
    let request = match *request {
        Request::SetAttr { name, value } => {
            Request::SetNodeAttr { node: node.clone(), name, value }
        }
        Request::GetAttr { node: of, name, transient } => {
            Request::GetAttr { node: of.or_else(|| Some(node.clone())), name, transient }
        }
        same @ (Request::Status
        | Request::Cib
        | Request::SetNodeAttr { .. }
        | Request::Edit { .. }
        | Request::Commit { .. }
        | Request::Cleanup { .. }
        | Request::WaitIdle { .. }) => same,
        _ => return Answer::Failed("this command works on members only".to_owned()),
    };
    match DaemonConnection::call(socket, None, &request) {
        Ok(mut reply) => {
            if let Reply::Status(status) = &mut reply {
                status.me = node;
            }
            Answer::Tool(Box::new(reply))
        }
        Err(error) => Answer::Failed(error.to_string()),
    }
}
