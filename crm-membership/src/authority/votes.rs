//! Counts votes with `crm_quorum::votes` (ADR-0019). The options come from the CIB, the peers'
//! votes from their heartbeats. State that must survive a restart is stored before this node sends
//! a vote that depends on it.
//!
//! Writes `quorum.json` in the data directory while an option of quorum is set.

use crate::transport::heartbeat::packet::WORD_MAX;
use crate::transport::heartbeat::{Heartbeats, Payloads};
use crate::transport::node_context::NodeContext;
use crm_core::store::State;
use crm_host::durable;
use crm_quorum::votes::{Event, Memory, Quorum, VoteMessage};
use crm_quorum::{Member, Policy};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

pub(crate) const FILE: &str = "quorum.json";

/// The result of service quorum on this node, while one of its options is set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Votes {
    /// This node may run resources and fence.
    pub quorate: bool,
    /// This node waits for `wait_for_all`.
    pub waiting: bool,
    /// Reason for the result, for people.
    pub words: String,
    /// Members whose votes are not counted now (`last_man_standing`, `auto_tie_breaker`).
    pub struck: BTreeSet<String>,
    /// Peers whose votes were received when this was counted.
    pub seen: BTreeSet<String>,
}

/// An administrator's action that affects the votes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Act {
    /// Ends the wait of `wait_for_all`.
    CancelWait,
    /// This node leaves cleanly.
    Leave,
}

/// The stored state. There is no file while no option is set.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Stored {
    /// Raft id of this node. A file with another id is from an earlier membership and is ignored.
    raft_id: u64,
    policy: Policy,
    memory: Memory,
    /// Log index at which the options were read. Older states do not change them.
    at: u64,
}

/// The vote counter and its phase.
enum Core {
    /// No option is set.
    None,
    /// The options were set while the cluster ran. The members are counted without them until this
    /// node is quorate, or until `until`.
    Forming {
        core: Box<Quorum>,
        policy: Policy,
        until: Instant,
    },
    Full {
        core: Box<Quorum>,
        policy: Policy,
    },
}

/// Counts the votes for this node.
pub(crate) struct Counter {
    context: Arc<NodeContext>,
    path: PathBuf,
    core: Core,
    stored: Option<Stored>,
    /// Peers whose votes are in the newest view.
    seen: BTreeSet<String>,
    began: Instant,
    tell: watch::Sender<Option<Votes>>,
    failure: watch::Sender<Option<String>>,
}

fn load(path: &Path) -> io::Result<Option<Stored>> {
    match std::fs::read(path) {
        Ok(bytes) => serde_json::from_slice(&bytes).map(Some).map_err(|e| {
            io::Error::other(format!(
                "`{}` is damaged ({e}): it says who may break a tie; restore it, or remove this node from the cluster and join again",
                path.display()
            ))
        }),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

impl Counter {
    /// Starts with the stored state.
    pub(crate) fn open(
        context: Arc<NodeContext>,
        failure: watch::Sender<Option<String>>,
    ) -> io::Result<(Self, watch::Receiver<Option<Votes>>)> {
        let path = context.settings.data_dir.join(FILE);
        let stored = load(&path)?.filter(|stored| stored.raft_id == context.settings.raft_id);
        let core = stored.as_ref().map_or(Core::None, |Stored { policy, memory, .. }| {
            let core = Quorum::new(
                &context.settings.name,
                policy.clone(),
                &memory.members,
                memory.clone(),
            );
            Core::Full { core: Box::new(core), policy: policy.clone() }
        });
        let (tell, told) = watch::channel(None);
        let (began, seen) = (Instant::now(), BTreeSet::new());
        let mut counter = Self { context, path, core, stored, seen, began, tell, failure };
        counter.publish();
        Ok((counter, told))
    }

    /// Counts until the membership ends.
    pub(crate) async fn count(
        mut self,
        heartbeats: Arc<Heartbeats>,
        mut acts: mpsc::UnboundedReceiver<Act>,
    ) {
        let mut states = self.context.machine.states();
        let mut payloads = heartbeats.payloads();
        loop {
            let index = *self.context.machine.applied().borrow();
            let state = Arc::clone(&states.borrow_and_update());
            self.adopt(&state, index);
            let view = read(&payloads.borrow_and_update());
            self.seen = view.keys().cloned().collect();
            self.apply(Event::View(view));
            if let Err(error) = self.store(index) {
                let why = format!("cannot store how the votes stand: {error}");
                tracing::error!(why);
                // Without stored state, this node must not claim a quorum.
                self.tell.send_replace(Some(Votes {
                    quorate: false,
                    waiting: false,
                    words: why.clone(),
                    struck: BTreeSet::new(),
                    seen: BTreeSet::new(),
                }));
                self.failure.send_replace(Some(why));
                return;
            }
            heartbeats.set_payload(self.message());
            self.publish();
            let wake = self.wake();
            let pause = async {
                match wake {
                    Some(at) => tokio::time::sleep_until(at).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                act = acts.recv() => match act {
                    Some(Act::CancelWait) => self.apply(Event::CancelWait),
                    Some(Act::Leave) => self.apply(Event::Leave),
                    None => return,
                },
                change = states.changed() => if change.is_err() { return },
                change = payloads.changed() => if change.is_err() { return },
                () = pause => self.apply(Event::Tick),
            }
        }
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    fn apply(&mut self, event: Event) {
        let now_ms = self.now_ms();
        match &mut self.core {
            Core::None => {}
            Core::Forming { core, .. } | Core::Full { core, .. } => {
                core.apply(now_ms, event);
            }
        }
        let over =
            |until: Instant, core: &Quorum| core.verdict().quorate || Instant::now() >= until;
        let core = std::mem::replace(&mut self.core, Core::None);
        self.core = match core {
            Core::Forming { mut core, policy, until } if over(until, &core) => {
                core.apply(now_ms, Event::Policy(policy.clone()));
                Core::Full { core, policy }
            }
            other => other,
        };
    }

    /// Uses the options and members of the state, unless the state is older than the stored
    /// options.
    fn adopt(&mut self, state: &State, index: u64) {
        let at = self.stored.as_ref().map_or(0, |stored| stored.at);
        if state.cluster_uuid.is_empty() || index < at {
            return;
        }
        let members = state.quorum_members();
        // Invalid options were refused when they were written, so this should not happen.
        let policy = state.cib.quorum_policy().unwrap_or_else(|error| {
            tracing::error!(%error, "cannot read the quorum options: votes are not counted by them");
            None
        });
        let Some(policy) = policy else {
            self.core = Core::None;
            return;
        };
        if matches!(self.core, Core::None) {
            self.core = self.form(policy, &members);
            return;
        }
        self.apply(Event::Members(members));
        let now_ms = self.now_ms();
        match &mut self.core {
            Core::Forming { policy: later, .. } => *later = policy,
            Core::Full { core, policy: now } if *now != policy => {
                now.clone_from(&policy);
                core.apply(now_ms, Event::Policy(policy));
            }
            Core::Full { .. } | Core::None => {}
        }
    }

    /// Starts to count with options that were set while the cluster runs, so that a node that is
    /// quorate without them stays quorate.
    fn form(&self, policy: Policy, members: &[Member]) -> Core {
        tracing::info!(?policy, "votes are counted by these options from now on");
        let settings = &self.context.settings;
        let core = Quorum::new(&settings.name, Policy::default(), members, Memory::default());
        let patience = Duration::from_millis(2 * settings.profile.timing().dead_after_ms);
        Core::Forming { core: Box::new(core), policy, until: Instant::now() + patience }
    }

    fn full(&self) -> Option<(&Quorum, &Policy)> {
        match &self.core {
            Core::Full { core, policy } => Some((core, policy)),
            Core::None | Core::Forming { .. } => None,
        }
    }

    /// Stores the state if it has changed.
    fn store(&mut self, index: u64) -> io::Result<()> {
        let next = self.full().map(|(core, policy)| (policy.clone(), core.memory()));
        let Some((policy, memory)) = next else {
            if matches!(self.core, Core::None) && self.stored.take().is_some() {
                durable::remove(&self.path)?;
            }
            return Ok(());
        };
        let known = self.stored.as_ref().map(|stored| (&stored.policy, &stored.memory));
        if known == Some((&policy, &memory)) {
            return Ok(());
        }
        let at = self.stored.as_ref().map_or(0, |stored| stored.at).max(index);
        let stored = Stored { raft_id: self.context.settings.raft_id, policy, memory, at };
        durable::replace(&self.path, &serde_json::to_vec(&stored)?, 0o600)?;
        self.stored = Some(stored);
        Ok(())
    }

    /// Returns this node's vote message for its heartbeats.
    fn message(&self) -> Arc<[u8]> {
        let message = match &self.core {
            Core::None => return Arc::default(),
            Core::Forming { core, .. } | Core::Full { core, .. } => core.message(),
        };
        match postcard::to_stdvec(&message) {
            Ok(bytes) if bytes.len() <= WORD_MAX => bytes.into(),
            Ok(bytes) => {
                let length = bytes.len();
                tracing::error!(length, "the vote message does not fit into a heartbeat");
                Arc::default()
            }
            Err(error) => {
                tracing::error!(%error, "cannot encode the vote message");
                Arc::default()
            }
        }
    }

    fn wake(&self) -> Option<Instant> {
        let at = |ms| self.began.checked_add(Duration::from_millis(ms));
        match &self.core {
            Core::None => None,
            Core::Forming { until, .. } => Some(*until),
            Core::Full { core, .. } => core.wake_ms().and_then(at),
        }
    }

    /// Publishes the result to the controller.
    fn publish(&mut self) {
        let next = self.full().map(|(core, _)| {
            let verdict = core.verdict();
            let (memory, message) = (core.memory(), core.message());
            // Several ballots may be in force. A node is counted if one of them counts it.
            let counted: BTreeSet<&String> =
                message.ballots.iter().flat_map(|b| &b.counted).collect();
            let names = memory.members.iter().map(|m| &m.name);
            let struck = names.filter(|name| !counted.contains(name)).cloned().collect();
            let words = verdict.reason.to_string();
            let (quorate, waiting, seen) = (verdict.quorate, verdict.waiting, self.seen.clone());
            Votes { quorate, waiting, words, struck, seen }
        });
        self.tell.send_if_modified(|shown| {
            let news = *shown != next;
            if let Some(votes) = next.as_ref().filter(|_| news) {
                tracing::info!(quorate = votes.quorate, why = votes.words, "service quorum");
            }
            *shown = next;
            news
        });
    }
}

/// Decodes the peers' vote messages. A peer whose message cannot be read is not counted.
fn read(payloads: &Payloads) -> BTreeMap<String, VoteMessage> {
    let read =
        |(name, bytes): (&String, &Arc<[u8]>)| match postcard::from_bytes::<VoteMessage>(bytes) {
            Ok(message) => Some((name.clone(), message)),
            Err(error) => {
                tracing::warn!(%error, peer = name, "cannot read the vote message of a peer");
                None
            }
        };
    payloads.iter().filter_map(read).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Written by 81924d0. It has the options of an arbiter, which no longer exist.
    const RELEASED: &str = r#"{"raft_id":1,"policy":{"expected_votes":null,"two_node":false,"wait_for_all":true,"last_man_standing":true,"last_man_standing_window":null,"auto_tie_breaker":true,"auto_tie_breaker_node":"lowest","allow_downscale":false,"expected_votes_tracking":false,"arbiter":null,"arbiter_votes":null},"memory":{"ballots":[{"version":0,"counted":["n1"],"total":1,"tie":"n1"}],"members":[{"name":"n1","id":1,"votes":1}],"tracked":1},"at":6}"#;

    #[test]
    fn the_file_of_a_released_build_is_read() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(FILE);
        std::fs::write(&path, RELEASED).unwrap();
        let stored = load(&path).unwrap().unwrap();
        assert!(stored.policy.last_man_standing && stored.policy.auto_tie_breaker);
        assert_eq!((stored.memory.tracked, stored.at), (1, 6));
        assert_eq!(stored.memory.ballots[0].tie.as_deref(), Some("n1"));
    }
}
