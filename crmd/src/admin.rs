//! Carries out an administrator's requests to the cluster: remove a node, leave, change addresses,
//! renew certificates, suspend fencing and recovery.

use crate::change::{Client, refused};
use crm_core::store::{Command, Disarmed, NotRemoved, Outcome};
use crm_membership::{Addresses, Settings};
use crm_proto::local::Reply;
use std::collections::BTreeSet;
use std::time::Duration;

/// How long raft's membership may take to change after the state.
const FOLLOW_LIMIT: Duration = Duration::from_secs(15);

impl Client {
    /// Removes a node permanently: first from the state, then from raft's membership.
    pub(crate) async fn remove(&self, node: String, force: bool, by: String) -> Reply {
        self.handle.confirm_peers().await;
        let state = self.handle.state().borrow().clone();
        let voters = self.handle.leadership().borrow().voters.clone();
        let raft_id = match state.removal(&node, force, &voters, &self.alive()) {
            Ok(raft_id) => raft_id,
            Err(NotRemoved { why, remedy }) => return refused(&why, &remedy),
        };
        if node == self.handle.name() {
            // The leader must be a node that stays in the cluster.
            self.handle.step_down().await;
        }
        let name = node.clone();
        let command =
            Command::RemoveMember { name, raft_id, force, by, when_ms: crm_host::wall_ms() };
        match self.change(command).await {
            Reply::Outcome(Outcome::Done { .. }) => {}
            other => return other,
        }
        if node == self.handle.name() {
            return self.wait_to_be_told().await;
        }
        if self.handle.without(raft_id, FOLLOW_LIMIT).await {
            Reply::Said(format!(
                "{node} is removed; its certificate is no longer accepted, and it can join again only with a new token. Wipe the machine before you give it away: it holds passwords, and may hold keys"
            ))
        } else {
            refused(
                &format!("{node} is removed, but its vote is still counted"),
                "the leader keeps trying: see `crm cluster status` when all other nodes are up",
            )
        }
    }

    /// Returns the members whose heartbeats arrive, and this node.
    pub(crate) fn alive(&self) -> BTreeSet<String> {
        let peers = self.handle.peers();
        let peers = peers.borrow();
        let heard = peers.iter().filter(|(_, p)| p.alive).map(|(name, _)| name.clone());
        heard.chain([self.handle.name().to_owned()]).collect()
    }

    /// Removes this node. The daemon ends when another member has confirmed the removal.
    pub(crate) async fn leave(&self, by: String) -> Reply {
        let me = self.handle.name().to_owned();
        self.remove(me, false, by).await
    }

    async fn wait_to_be_told(&self) -> Reply {
        let me = self.handle.name();
        let mut expelled = self.handle.expelled();
        let told = tokio::time::timeout(FOLLOW_LIMIT, expelled.wait_for(Option::is_some)).await;
        if let Ok(Ok(_)) = told {
            Reply::Said(format!(
                "{me} has left the cluster, and its crmd ends. To join again: `crm cluster join` with a new token"
            ))
        } else {
            refused(
                &format!("{me} is removed, but no other member has confirmed this to it yet"),
                "leave crmd running: it ends when it receives the confirmation",
            )
        }
    }

    /// Changes this node's addresses.
    pub(crate) async fn relocate(&self, node: &str, to: Addresses) -> Reply {
        let me = self.handle.name();
        if node != me {
            let why =
                format!("this is {me}: the addresses of a node can only be changed on that node");
            return refused(&why, &format!("run it on {node}"));
        }
        let words = to.all().cloned().collect::<Vec<_>>().join(" and ");
        match self.handle.relocate(to, &Settings::path()).await {
            Ok(()) => Reply::Said(format!("{node} now has the address {words}")),
            Err(error) => {
                let why = format!("{:#}", anyhow::Error::new(error));
                refused(&why, "nothing has changed; see `crm cluster status`")
            }
        }
    }

    /// Gives a node a new key and certificate.
    pub(crate) async fn renew(&self, node: &str) -> Reply {
        match self.handle.renew(node).await {
            Ok(()) => {
                Reply::Said(format!("{node} has a new key and certificate; the old one is revoked"))
            }
            Err(error) => {
                let why = format!("{:#}", anyhow::Error::new(error));
                refused(
                    &why,
                    "repair the cause, then try again; unless the message says otherwise, nothing has changed",
                )
            }
        }
    }

    /// Suspends fencing and recovery for a limited time, or resumes them (`None`).
    pub(crate) async fn disarm(&self, for_ms: Option<u64>, reason: String, by: String) -> Reply {
        let since_ms = crm_host::wall_ms();
        let disarmed = for_ms.map(|for_ms| {
            let until_ms = since_ms.saturating_add(for_ms);
            Disarmed { until_ms, since_ms, by, reason }
        });
        self.change(Command::Disarm { disarmed }).await
    }
}
