//! Delivers the messages of alerts. Each channel has a task, so a slow one delays only itself. A
//! child process talks to the server.

use super::{Reporting, record};
use crate::change::{Client, refused};
use crm_agents::exec::{self, Ended, Job};
use crm_core::alarm::{AlertEntry, Channel, Medium, Message};
use crm_core::store::Command;
use crm_proto::local::{Reply, Request};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, sleep_until};

/// How long one attempt may take.
const ATTEMPT_LIMIT: Duration = Duration::from_secs(25);
/// The pause after the first failure, and the longest one. Each is twice the one before.
const BACKOFF: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(60)];
/// How often a heartbeat URL is called.
const HEARTBEAT: Duration = Duration::from_secs(60);

/// Keeps a task for each channel, as long as the daemon runs.
pub(super) async fn run(shared: Reporting, client: Client) {
    let (mut states, mut tasks) = (client.handle.state(), BTreeMap::new());
    loop {
        let state = states.borrow_and_update().clone();
        let channels = state.alerts.channels.iter();
        let wanted = channels.filter(|(_, c)| !matches!(c.medium, Medium::Handler(_)));
        let wanted: BTreeMap<_, _> = wanted.map(|(name, c)| (name.clone(), c.medium)).collect();
        tasks.retain(|name, (medium, task): &mut (Medium, JoinHandle<()>)| {
            let stays = wanted.get(name) == Some(medium);
            if !stays {
                task.abort();
            }
            stays
        });
        for (name, medium) in wanted {
            let courier = Courier {
                shared: shared.clone(),
                client: client.clone(),
                name: name.clone(),
                medium,
            };
            tasks.entry(name).or_insert_with(|| (medium, tokio::spawn(courier.run())));
        }
        if states.wait_for(|new| new.alerts.channels != state.alerts.channels).await.is_err() {
            return;
        }
    }
}

struct Courier {
    shared: Reporting,
    client: Client,
    name: String,
    medium: Medium,
}

impl Courier {
    fn leads(&self) -> bool {
        let leadership = self.client.handle.leadership().borrow().clone();
        leadership.me_leader && leadership.quorate
    }

    async fn run(self) {
        if self.medium == Medium::Heartbeat {
            return self.beat().await;
        }
        let (mut states, mut leaders) =
            (self.client.handle.state(), self.client.handle.leadership());
        let (mut ledgers, mut pause, mut sent) = (self.shared.ledger.subscribe(), BACKOFF[0], None);
        loop {
            leaders.borrow_and_update();
            let own = ledgers.borrow_and_update().next_for(&self.name).cloned();
            let logged = states.borrow_and_update().alerts.ledger.next_for(&self.name).cloned();
            let Some(message) = own.clone().or_else(|| logged.filter(|_| self.leads())) else {
                let changed = tokio::select! {
                    biased;
                    changed = ledgers.changed() => changed,
                    changed = leaders.changed() => changed,
                    changed = states.changed() => changed,
                };
                if changed.is_err() {
                    return;
                }
                continue;
            };
            // The log may not have taken the note that it was sent.
            let again = sent.as_ref() == Some(&message.id);
            let result =
                if again { Ok(()) } else { deliver(&self.name, self.medium, Some(&message)).await };
            if result.is_ok() && own.is_some() {
                self.shared.amend(|ledger| ledger.strike(&self.name, Some(&message.id))).await;
            }
            let id = own.is_none().then(|| message.id.clone());
            let noted = note(&self.client, &self.name, id, result.clone().err()).await;
            sent = result.is_ok().then_some(message.id);
            if result.is_ok() && (noted || own.is_some()) {
                pause = BACKOFF[0];
            } else {
                sleep(pause).await;
                pause = (pause * 2).min(BACKOFF[1]);
            }
        }
    }

    /// Calls the URL while this node leads. A new leader calls it at once.
    async fn beat(&self) {
        let mut leaders = self.client.handle.leadership();
        while leaders.wait_for(|now| now.me_leader && now.quorate).await.is_ok() {
            let next = Instant::now() + HEARTBEAT;
            let failure = deliver(&self.name, self.medium, None).await.err();
            note(&self.client, &self.name, None, failure).await;
            sleep_until(next).await;
        }
    }
}

/// Records an attempt in the log, if that is news. Returns whether the log knows of it.
async fn note(client: &Client, name: &str, id: Option<String>, failure: Option<String>) -> bool {
    let state = client.handle.state().borrow().clone();
    let failing = state.alerts.channels.get(name).is_some_and(|channel| channel.failing.is_some());
    if failing == failure.is_some() && (failing || id.is_none()) {
        return true;
    }
    record(client, Command::Alert(AlertEntry::Tried { channel: name.to_owned(), id, failure }))
        .await
}

async fn deliver(name: &str, medium: Medium, message: Option<&Message>) -> Result<(), String> {
    let file = crm_host::paths::settings_dir().join(Channel::file(name));
    let input = serde_json::to_string(&(medium, file, message)).map_err(|e| e.to_string())?;
    let trust = ["SSL_CERT_FILE", "SSL_CERT_DIR"].into_iter();
    let env = trust.filter_map(|name| Some((name.to_owned(), std::env::var(name).ok()?))).collect();
    let (program, args) = ("/proc/self/exe".to_owned(), vec!["__deliver".to_owned()]);
    let outcome =
        exec::run_with(&Job { program, args, env, leashed: true }, input, ATTEMPT_LIMIT).await;
    let why = match outcome.ended {
        Ended::Exit(0) => return Ok(()),
        Ended::Exit(_) => exec::last_message(&outcome.stderr).chars().take(300).collect(),
        Ended::Timeout => format!("no answer within {} s", ATTEMPT_LIMIT.as_secs()),
        Ended::NotStarted(error) => format!("cannot start the delivery: {error}"),
    };
    tracing::warn!(channel = name, why, "an alert was not delivered");
    Err(why)
}

impl Client {
    /// Sends a test message from this node.
    pub(crate) async fn test_channel(&self, name: &str, by: &str) -> Reply {
        let status = match self.ask_daemon(Request::Status).await {
            Reply::Status(status) => status,
            other => return other,
        };
        let medium = match status.state.alerts.channels.get(name).map(|channel| channel.medium) {
            _ if status.state.is_witness(&status.me) => {
                return refused("a witness sends no alerts", "run it on a node");
            }
            None => return refused(&format!("there is no channel `{name}`"), "crm alert list"),
            Some(Medium::Handler(_)) => {
                return refused("a handler gets no messages", "run its program by hand");
            }
            Some(medium) => medium,
        };
        let message = crm_operations::alarm::test_message(&status, by);
        if let Err(why) = deliver(name, medium, Some(&message)).await {
            note(self, name, None, Some(why.clone())).await;
            let remedy =
                format!("repair that, or replace the channel: crm alert add .. --name {name}");
            return refused(&format!("{name} was not reached from {}: {why}", status.me), &remedy);
        }
        note(self, name, None, None).await;
        Reply::Said(format!("{name} has taken a test from {}", status.me))
    }
}
