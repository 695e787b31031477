//! Completes the timeline of this node with what only others have seen: what happened while it was
//! down or without a quorum, and what they saw while they had none.

use super::Timeline;
use crm_core::report::{Event, Mode, StatusReply};
use crm_membership::Handle;
use crm_proto::peer::{Question, Response};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::sync::watch;

/// How long another node may take to answer.
const ANSWER_LIMIT: Duration = Duration::from_secs(10);
/// A node counts as online before its connection works, so a question is repeated.
const TRIES: usize = 5;
const RETRY: Duration = Duration::from_secs(1);

/// The nodes that this one can ask.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Company {
    /// The other nodes that are online, while this one has a quorum.
    online: BTreeSet<String>,
    /// Since when this node has not seen what the cluster does.
    blind_ms: Option<u64>,
    /// The last time of that kind which has ended.
    missed: Option<(u64, u64)>,
}

impl Company {
    pub(super) fn after_start(stopped_ms: Option<u64>) -> Self {
        Self { blind_ms: Some(stopped_ms.unwrap_or(0)), ..Self::default() }
    }

    /// Takes a status. Returns whether anything has changed.
    pub(super) fn update(&mut self, status: &StatusReply) -> bool {
        let before = self.clone();
        match status.mode {
            Mode::Joining => {}
            Mode::Alone | Mode::NoQuorum => {
                self.online.clear();
                self.blind_ms.get_or_insert(status.now_ms);
            }
            Mode::Leader | Mode::Follower => {
                let others =
                    status.nodes.iter().filter(|(n, line)| line.online && **n != status.me);
                self.online = others.map(|(name, _)| name.clone()).collect();
                self.missed = self.blind_ms.take().map(|ms| (ms, status.now_ms)).or(self.missed);
            }
        }
        *self != before
    }
}

/// Asks each node that comes online, as long as the daemon runs.
pub(super) async fn run(timeline: Timeline, handle: Handle, mut company: watch::Receiver<Company>) {
    let (mut asked, mut filled) = (BTreeSet::new(), None);
    while company.changed().await.is_ok() {
        let Company { online, missed, .. } = company.borrow_and_update().clone();
        for node in &online {
            if let Some((after_ms, until_ms)) = missed.filter(|_| missed != filled) {
                let question = Question::Events { after_ms, until_ms, alone: false };
                // A node that was down too has nothing to tell.
                if fetch(&timeline, &handle, node, question).await {
                    filled = missed;
                }
            }
            if !asked.contains(node) {
                let (after_ms, until_ms) = (timeline.fetched_ms(node), u64::MAX);
                fetch(
                    &timeline,
                    &handle,
                    node,
                    Question::Events { after_ms, until_ms, alone: true },
                )
                .await;
            }
        }
        asked = online;
    }
}

/// Adds the events that a node answers with. Returns whether there were any.
async fn fetch(timeline: &Timeline, handle: &Handle, node: &str, question: Question) -> bool {
    for _ in 0..TRIES {
        match tokio::time::timeout(ANSWER_LIMIT, handle.inquire(node, question.clone())).await {
            Ok(Ok(Response::Events(events))) if !events.is_empty() => {
                let signed = |event| Event { seen_by: Some(node.to_owned()), ..event };
                timeline.add(events.into_iter().map(signed).collect()).await;
                return true;
            }
            Ok(Ok(_)) => return false,
            Ok(Err(error)) => tracing::info!(node, %error, "cannot ask for events"),
            Err(_) => tracing::info!(node, "no answer to the question for events"),
        }
        tokio::time::sleep(RETRY).await;
    }
    false
}
