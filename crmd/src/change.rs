//! Admits the changes that clients of the local socket request, and writes them to the log.

use crate::input::{Call, Input};
use crm_agents::catalog::Catalog;
use crm_core::cib::Replica;
use crm_core::refusal::{Code, Refusal};
use crm_core::report::{DiskReport, NoReport};
use crm_core::store::{Command, Outcome, State};
use crm_membership::{Handle, ProposeError};
use crm_operations::admission::{Facts, admit, valid};
use crm_operations::named::owner;
use crm_proto::local::{self, Reply, Request};
use crm_proto::peer::DiskWork;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout_at;

/// How often a change is checked again because others have changed the cluster meanwhile.
pub(crate) const ATTEMPTS: usize = 20;
/// How long a change of the configuration may wait for a leader.
const CHANGE_LIMIT: Duration = Duration::from_secs(10);
/// How long a command waits for a volume that may be primary only for a moment.
const FREE_LIMIT: Duration = Duration::from_secs(3);
/// Longest pause before a change is tried again while there is no leader.
pub(crate) const AGAIN: Duration = Duration::from_millis(50);

/// Returns the refusal after the last of the [`ATTEMPTS`].
pub(crate) fn overtaken() -> Refusal {
    let why = format!("others have changed the cluster {ATTEMPTS} times meanwhile");
    Refusal::new(Code::Outdated, why).remedy("run the command again")
}

fn silent(error: impl std::error::Error) -> NoReport {
    NoReport::Silent(error.to_string())
}

/// Carries out the requests of a client of the local socket.
#[derive(Clone)]
pub(crate) struct Client {
    pub(crate) handle: Handle,
    pub(crate) events: mpsc::UnboundedSender<Input>,
}

impl Client {
    /// Returns the state as this node has it now.
    pub(crate) fn state(&self) -> Arc<State> {
        self.handle.state().borrow().clone()
    }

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

    /// Runs a guard on a thread of its own, because it may take a while: agents are asked for their
    /// parameters, and nodes for their disks.
    pub(crate) async fn judge<T: Send + 'static>(
        &self,
        force: bool,
        guard: impl FnOnce(&mut Facts<'_>) -> Result<T, Refusal> + Send + 'static,
    ) -> Result<T, Refusal> {
        let (questions, mut asked) = mpsc::channel(1);
        let verdict = tokio::task::spawn_blocking(move || {
            let mut inspect = |replica: &Replica| {
                let (answer, answered) = oneshot::channel();
                questions.blocking_send((replica.clone(), answer)).map_err(silent)?;
                answered.blocking_recv().map_err(silent)?
            };
            guard(&mut Facts { catalog: &Catalog::installed(), inspect: &mut inspect, force })
        });
        while let Some((replica, answer)) = asked.recv().await {
            if answer.send(self.inspect(replica).await).is_err() {
                tracing::debug!("a guard did not wait for the answer about a disk");
            }
        }
        verdict.await.map_err(|error| Refusal::new(Code::Unavailable, error.to_string()))?
    }

    pub(crate) async fn inspect(
        &self,
        Replica { node, disk }: Replica,
    ) -> Result<DiskReport, NoReport> {
        self.on_disk(&node, DiskWork::Inspect { disk }).await.disk_report(&node)
    }

    /// Repeats a command for a short time while it is refused because a volume without a resource
    /// is in use. The cluster itself makes such a volume primary for a moment, and the report of a
    /// demotion may be late.
    pub(crate) async fn when_free<T, F: Future<Output = Result<T, Refusal>>>(
        &self,
        attempt: impl Fn() -> F,
    ) -> Result<T, Refusal> {
        let mut states = self.handle.state();
        let until = tokio::time::Instant::now() + FREE_LIMIT;
        loop {
            let cib = Arc::clone(&states.borrow_and_update().cib);
            let refusal = match attempt().await {
                Err(refusal) if refusal.code == Code::InUse => refusal,
                other => return other,
            };
            let unowned = |name: &String| cib.volume(name).is_some() && owner(&cib, name).is_none();
            let may_end =
                refusal.objects.first().is_some_and(unowned) && tokio::time::Instant::now() < until;
            if !may_end || !matches!(timeout_at(until, states.changed()).await, Ok(Ok(()))) {
                return Err(refusal);
            }
        }
    }

    /// Admits a change and writes it to the log. Waits for a leader, up to a time limit. The
    /// outcome is never a refusal.
    pub(crate) async fn write(&self, command: Command, force: bool) -> Result<Outcome, Refusal> {
        for _ in 0..ATTEMPTS {
            let outcome = self.write_once(command.clone(), force).await?;
            // Replicas have changed while the guards ran. They judge the new state.
            if outcome != Outcome::Stale || !matches!(command, Command::CommitCib { .. }) {
                return Ok(outcome);
            }
        }
        Err(overtaken())
    }

    /// The guards get the state of the log. That in a status lacks the history and the trial.
    async fn write_once(&self, command: Command, force: bool) -> Result<Outcome, Refusal> {
        let state = self.state();
        let seen = Arc::clone(&state);
        let command = self.judge(force, move |facts| admit(&seen, command, facts)).await?;
        if let Some(why) = self.unknown_unit(&state, &command).await {
            return Err(Refusal::new(Code::Invalid, why));
        }
        self.append(command).await
    }

    /// Writes a change to the log that has been checked.
    pub(crate) async fn append(&self, command: Command) -> Result<Outcome, Refusal> {
        let until = Instant::now() + CHANGE_LIMIT;
        loop {
            match self.handle.propose(command.clone()).await {
                Ok(Outcome::Refused { why }) => return Err(Refusal::new(Code::Invalid, why)),
                Ok(outcome) => return Ok(outcome),
                Err(ProposeError::NoLeader { .. }) if Instant::now() < until => {
                    self.has_hope().await?;
                    new_leadership(&self.handle).await;
                }
                Err(error @ ProposeError::Invalid { .. }) => {
                    return Err(Refusal::new(Code::Unavailable, error.to_string())
                        .remedy("see `crm cluster status`"));
                }
                Err(error) => {
                    let status = self.ask_daemon(Request::Status).await;
                    return Err(
                        Refusal::new(Code::Unavailable, error.to_string()).remedy(remedy(&status))
                    );
                }
            }
        }
    }

    /// As [`Self::write`], for the requests whose replies have no code.
    pub(crate) async fn change(&self, command: Command) -> Reply {
        reply_of(self.write(command, false).await)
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

    /// Refuses if this node knows that there will be no leader soon.
    async fn has_hope(&self) -> Result<(), Refusal> {
        let Reply::Status(status) = self.ask_daemon(Request::Status).await else { return Ok(()) };
        match status.mode {
            local::Mode::Alone | local::Mode::NoQuorum => {
                let why = status.waiting.clone().unwrap_or_else(|| "no quorum".to_owned());
                Err(Refusal::new(Code::Unavailable, why).remedy(remedy(&Reply::Status(status))))
            }
            local::Mode::Joining | local::Mode::Leader | local::Mode::Follower => Ok(()),
        }
    }
}

/// Returns the errors in the configuration that the cluster itself is about to commit.
pub(crate) async fn invalid(state: Arc<State>, command: Command) -> Option<String> {
    let check = move || {
        let cib = state.cib_after(&command)?;
        let wrong = state.refused_nodes(&command).or_else(|| state.refused_quorum(&command));
        wrong.or_else(|| valid(&state, &cib, &Catalog::installed()).err())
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

/// Returns the reply to a change, for the requests whose replies have no code.
pub(crate) fn reply_of(written: Result<Outcome, Refusal>) -> Reply {
    match written {
        Ok(outcome) => Reply::Outcome(outcome),
        Err(Refusal { why, remedy, .. }) if remedy.is_empty() => {
            Reply::Outcome(Outcome::Refused { why })
        }
        Err(Refusal { why, remedy, .. }) => refused(&why, &remedy),
    }
}

pub(crate) fn refused(why: &str, remedy: &str) -> Reply {
    Reply::Refused { why: why.to_owned(), remedy: remedy.to_owned() }
}
