//! Work that other nodes request from this one.

use crm_core::fencing::Answer;
use crm_core::secret::Content;
use crm_proto::{block, peer};
use std::sync::Mutex;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

/// How long a member may take to apply a change that is committed.
pub(crate) const SPREAD_LIMIT: Duration = Duration::from_secs(1);
/// How long the controller may take to accept an order. After that it counts as refused.
const ORDER_LIMIT: Duration = Duration::from_secs(5);
/// Maximum length of each queue. What exceeds it is refused.
const WAITING: usize = 256;

/// An order for this node, with the channel for its reply: accepted, or the reason for the refusal.
#[derive(Debug)]
pub struct Incoming {
    /// The order.
    pub order: peer::Order,
    /// Receives whether the order is accepted.
    pub reply: oneshot::Sender<Result<(), String>>,
}

/// A run of a fence agent that another node requests. It is cancelled when the receiver of the
/// reply is dropped.
#[derive(Debug)]
pub struct FenceWork {
    /// Device, action and target.
    pub call: peer::FenceCall,
    /// Receives the result.
    pub reply: oneshot::Sender<Answer>,
}

/// A question of a node: which of these agents are not installed on this one?
#[derive(Debug)]
pub struct AgentQuery {
    /// Names as in the configuration.
    pub agents: Vec<String>,
    /// Receives those that are missing.
    pub reply: oneshot::Sender<Vec<String>>,
}

/// A request of a node to the blockd of this one.
#[derive(Debug)]
pub struct DiskQuery {
    /// The request.
    pub work: peer::DiskWork,
    /// Receives blockd's reply, or why there is none.
    pub reply: oneshot::Sender<Result<block::Reply, String>>,
}

/// A question of a member to the daemon of this one.
#[derive(Debug)]
pub struct Inquiry {
    /// The question.
    pub question: peer::Question,
    /// Receives the answer, or why there is none.
    pub reply: oneshot::Sender<Result<peer::Response, String>>,
}

/// A request of a node for the content of a secret's file.
#[derive(Debug)]
pub struct SecretQuery {
    /// Name of the file.
    pub file: String,
    /// Id of the version; `None` for any.
    pub id: Option<String>,
    /// Receives the content, or why there is none.
    pub reply: oneshot::Sender<Result<Content, String>>,
}

/// The queues of work for this node. They are filled here, and the daemon empties them.
#[derive(Debug, Clone)]
pub(crate) struct Inbox {
    orders: mpsc::Sender<Incoming>,
    pub(crate) fencing: mpsc::Sender<FenceWork>,
    agent_queries: mpsc::Sender<AgentQuery>,
    disk_queries: mpsc::Sender<DiskQuery>,
    secret_queries: mpsc::Sender<SecretQuery>,
    inquiries: mpsc::Sender<Inquiry>,
}

/// The other ends of an [`Inbox`]'s queues. The daemon takes each of them once.
#[derive(Debug)]
pub(crate) struct Queues {
    pub(crate) orders: Mutex<Option<mpsc::Receiver<Incoming>>>,
    pub(crate) fencing: Mutex<Option<mpsc::Receiver<FenceWork>>>,
    pub(crate) agent_queries: Mutex<Option<mpsc::Receiver<AgentQuery>>>,
    pub(crate) disk_queries: Mutex<Option<mpsc::Receiver<DiskQuery>>>,
    pub(crate) secret_queries: Mutex<Option<mpsc::Receiver<SecretQuery>>>,
    pub(crate) inquiries: Mutex<Option<mpsc::Receiver<Inquiry>>>,
}

impl Inbox {
    /// Creates the queues.
    pub(crate) fn open() -> (Self, Queues) {
        let (orders, for_controller) = mpsc::channel(WAITING);
        let (fencing, for_fence_agents) = mpsc::channel(WAITING);
        let (agent_queries, for_executor) = mpsc::channel(WAITING);
        let (disk_queries, for_blockd) = mpsc::channel(WAITING);
        let (secret_queries, for_secrets) = mpsc::channel(WAITING);
        let (inquiries, for_daemon) = mpsc::channel(WAITING);
        let queues = Queues {
            inquiries: Mutex::new(Some(for_daemon)),
            orders: Mutex::new(Some(for_controller)),
            fencing: Mutex::new(Some(for_fence_agents)),
            agent_queries: Mutex::new(Some(for_executor)),
            disk_queries: Mutex::new(Some(for_blockd)),
            secret_queries: Mutex::new(Some(for_secrets)),
        };
        (Self { orders, fencing, agent_queries, disk_queries, secret_queries, inquiries }, queues)
    }

    /// Passes an order to this node's controller and waits until it accepts or refuses.
    pub(crate) async fn give(&self, order: peer::Order) -> Result<(), String> {
        let (reply, answer) = oneshot::channel();
        self.orders
            .try_send(Incoming { order, reply })
            .map_err(|_| "the node is not ready to take orders".to_owned())?;
        match tokio::time::timeout(ORDER_LIMIT, answer).await {
            Ok(Ok(answer)) => answer,
            Ok(Err(_)) => Err("the node dropped the order".to_owned()),
            Err(_) => Err("the node did not say whether it takes the order".to_owned()),
        }
    }

    /// Returns the reply of this node's blockd.
    pub(crate) async fn on_disk(&self, work: peer::DiskWork) -> Result<block::Reply, String> {
        let (reply, answer) = oneshot::channel();
        self.disk_queries
            .try_send(DiskQuery { work, reply })
            .map_err(|_| "the node is not ready to look at disks".to_owned())?;
        answer.await.map_err(|_| "the node's daemon ends".to_owned())?
    }

    /// Returns the answer of this node's daemon.
    pub(crate) async fn inquire(&self, question: peer::Question) -> Result<peer::Response, String> {
        let (reply, answer) = oneshot::channel();
        self.inquiries
            .try_send(Inquiry { question, reply })
            .map_err(|_| "the node is not ready for questions".to_owned())?;
        answer.await.map_err(|_| "the node's daemon ends".to_owned())?
    }

    /// Returns the content of a secret's file on this node.
    pub(crate) async fn secret(&self, file: String, id: Option<String>) -> Result<Content, String> {
        let (reply, answer) = oneshot::channel();
        self.secret_queries
            .try_send(SecretQuery { file, id, reply })
            .map_err(|_| "the node is not ready to share secrets".to_owned())?;
        answer.await.map_err(|_| "the node's daemon ends".to_owned())?
    }

    /// Returns those of these agents that are not installed on this node.
    pub(crate) async fn missing_agents(&self, agents: Vec<String>) -> Result<Vec<String>, String> {
        let (reply, answer) = oneshot::channel();
        self.agent_queries
            .try_send(AgentQuery { agents, reply })
            .map_err(|_| "the node is not ready to look for agents".to_owned())?;
        answer.await.map_err(|_| "the node's daemon ends".to_owned())
    }
}
