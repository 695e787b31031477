//! Writes the changes that clients of the local socket request to the log.

use crate::input::{Call, Input};
use crm_agents::catalog::Catalog;
use crm_core::check::{Diagnostic, Findings, Spans, findings};
use crm_core::report::replicas::{SizeRefusal, refused_size, resized};
use crm_core::store::{Command, Outcome, State};
use crm_membership::{Handle, ProposeError};
use crm_proto::local::{self, Reply, Request};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, oneshot};

/// How long a change of the configuration may wait for a leader.
const CHANGE_LIMIT: Duration = Duration::from_secs(10);
/// Longest pause before a change is tried again while there is no leader.
pub(crate) const AGAIN: Duration = Duration::from_millis(50);

/// Carries out the requests of a client of the local socket.
pub(crate) struct Client {
    pub(crate) handle: Handle,
    pub(crate) events: mpsc::UnboundedSender<Input>,
}

impl Client {
    /// Passes a request to the daemon's task and returns the reply.
    pub(crate) async fn ask_daemon(&self, request: Request) -> Reply {
        let (reply, answer) = oneshot::channel();
        let sent = self.events.send(Input::Call(Call { request, reply }));
        let answered = match sent {
            Ok(()) => answer.await.ok(),
            Err(_) => None,
        };
        answered.unwrap_or_else(|| refused("crmd is stopping", "try again when it runs again"))
    }

    /// Writes a change to the log. Waits for a leader, up to a time limit.
    pub(crate) async fn change(&self, command: Command) -> Reply {
        let state = self.handle.state().borrow().clone();
        let wrong = state.refused_removal(&command).or_else(|| state.refused_quorum(&command));
        if let Some(why) = wrong {
            return Reply::Outcome(Outcome::Refused { why });
        }
        if let Some(why) = invalid(Arc::clone(&state), command.clone()).await {
            return Reply::Outcome(Outcome::Refused { why });
        }
        if let Some(why) = self.unknown_unit(&state, &command).await {
            return Reply::Outcome(Outcome::Refused { why });
        }
        let until = Instant::now() + CHANGE_LIMIT;
        loop {
            match self.handle.propose(command.clone()).await {
                Ok(outcome) => return Reply::Outcome(outcome),
                Err(ProposeError::NoLeader { .. }) if Instant::now() < until => {
                    if let Some(refusal) = self.read_only().await {
                        return refusal;
                    }
                    new_leadership(&self.handle).await;
                }
                Err(error) => {
                    let state = self.ask_daemon(Request::Status).await;
                    return refused(&error.to_string(), &remedy(&state));
                }
            }
        }
    }

    /// Writes a change to the log, and waits until the other nodes have it, too: an agent may have
    /// set an attribute that agents elsewhere read at once.
    pub(crate) async fn spread(&self, command: Command) -> Reply {
        let reply = self.change(command).await;
        if matches!(reply, Reply::Outcome(Outcome::Done { .. })) {
            self.handle.spread().await;
        }
        reply
    }

    /// Returns a refusal if this node knows that there will be no leader soon.
    async fn read_only(&self) -> Option<Reply> {
        let Reply::Status(status) = self.ask_daemon(Request::Status).await else { return None };
        match status.mode {
            local::Mode::Alone | local::Mode::NoQuorum => Some(refused(
                &status.waiting.clone().unwrap_or_else(|| "no quorum".to_owned()),
                &remedy(&Reply::Status(status)),
            )),
            local::Mode::Joining | local::Mode::Leader | local::Mode::Follower => None,
        }
    }
}

/// Returns the errors in the configuration that a command would create. This may take a while,
/// because agents may have to be asked for their parameters.
pub(crate) async fn invalid(state: Arc<State>, command: Command) -> Option<String> {
    let check = move || {
        let cib = state.cib_after(&command)?;
        if let Some(volume) = cib.volumes.iter().find(|volume| volume.size_bytes == 0) {
            return Some(format!(
                "the new volume `{}` needs a size: only an existing one can have `auto`",
                volume.name
            ));
        }
        let size = resized(&state.cib, &cib).find_map(|(old, to)| refused_size(&state, old, to));
        if let Some(SizeRefusal { why, remedy }) = size {
            return Some(format!("{why}: {remedy}"));
        }
        if let Some(why) = state.refused_port(&cib) {
            return Some(why);
        }
        let catalog = Catalog::installed();
        let Findings { errors, .. } = findings(&state.cib, &cib, &Spans::new(), &catalog);
        if errors.is_empty() {
            return state.refused_on_trial(&cib, &catalog);
        }
        let words: Vec<String> = errors.iter().map(Diagnostic::render).collect();
        Some(words.concat().trim_end().to_owned())
    };
    tokio::task::spawn_blocking(check).await.unwrap_or_else(|error| Some(error.to_string()))
}

/// Waits until the leadership changes, for [`AGAIN`] at most: a leader may also become able to
/// write without a change.
pub(crate) async fn new_leadership(handle: &Handle) {
    let mut leadership = handle.leadership();
    leadership.borrow_and_update();
    // The result does not matter: either way it is time to try again.
    let _changed = tokio::time::timeout(AGAIN, leadership.changed()).await;
}

fn remedy(reply: &Reply) -> String {
    let Reply::Status(status) = reply else { return "try again".to_owned() };
    let gone: Vec<&str> =
        status.nodes.iter().filter(|(_, n)| !n.alive).map(|(n, _)| n.as_str()).collect();
    if gone.is_empty() {
        "try again in a moment: a leader is being elected".to_owned()
    } else {
        format!("bring {} back, then run the command again", gone.join(", "))
    }
}

pub(crate) fn refused(why: &str, remedy: &str) -> Reply {
    Reply::Refused { why: why.to_owned(), remedy: remedy.to_owned() }
}
