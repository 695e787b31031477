//! Brings secrets to this node, gives them to other nodes, and reports those that are missing
//! (ADR-0036).

mod files;

use crate::change::{Client, refused};
use crate::input::Input;
use crm_controller::Event;
use crm_core::plan::OpSpec;
use crm_core::secret::{self, Content, MISSING_ATTRIBUTE, Reference};
use crm_core::store::{Command, LEVEL_OF_SECRETS, Outcome, State};
use crm_membership::{Handle, SecretQuery};
use crm_proto::local::Reply;
use files::{Files, Offer};
use futures::future::{join_all, select_ok};
use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, mpsc};
use tokio::time::timeout;

/// How long an operation, or a request of another node, waits for a secret that is on its way.
const ARRIVAL_LIMIT: Duration = Duration::from_secs(3);
/// How long another node may take to answer.
const ANSWER_LIMIT: Duration = Duration::from_secs(5);
/// Time between two looks at the files. No event tells that a person has written or removed one.
const AGAIN: Duration = Duration::from_secs(1);

/// The secrets of this node. Clones share them.
#[derive(Debug, Clone)]
pub(crate) struct Secrets {
    handle: Handle,
    raft_id: u64,
    files: Arc<Files>,
    /// Held while a secret is set, because a file has one offer at a time.
    setting: Arc<Mutex<()>>,
    events: mpsc::UnboundedSender<Input>,
}

impl Secrets {
    /// Starts the tasks that fetch secrets and answer other nodes.
    pub(crate) fn start(
        handle: Handle,
        raft_id: u64,
        data_dir: &Path,
        events: mpsc::UnboundedSender<Input>,
    ) -> anyhow::Result<Self> {
        let taken = || anyhow::anyhow!("the secret queries are taken already");
        let queries = handle.secret_queries().ok_or_else(taken)?;
        let files = Arc::new(Files::open(crm_host::paths::settings_dir(), data_dir, raft_id));
        let secrets = Self { handle, raft_id, files, setting: Arc::default(), events };
        tokio::spawn(secrets.clone().serve(queries));
        tokio::spawn(secrets.clone().follow());
        Ok(secrets)
    }

    async fn on_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Files) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let files = Arc::clone(&self.files);
        tokio::task::spawn_blocking(move || work(&files)).await?
    }

    fn state(&self) -> Arc<State> {
        self.handle.state().borrow().clone()
    }

    fn name_of<'a>(&self, path: &'a str) -> Option<&'a str> {
        secret::shared_name(self.files.dir.to_str()?, path)
    }

    /// Returns the other nodes that run resources: those that are alive, and the rest.
    fn others(&self, state: &State) -> (Vec<String>, Vec<String>) {
        let peers = self.handle.peers().borrow().clone();
        let others = state.nodes().filter(|node| *node != self.handle.name()).cloned();
        others.partition(|node| peers.get(node).is_some_and(|peer| peer.alive))
    }

    /// Returns this node's offer, if the log names it.
    fn accepted_offer(&self, state: &State, name: &str) -> Option<Content> {
        let offer = self.files.record.borrow().offers.get(name)?.clone();
        (offer.id == state.secrets.get(name)?.id).then_some(offer.content)
    }

    fn is_outdated(&self, state: &State, name: &str) -> bool {
        let held = self.files.record.borrow().versions.get(name).cloned();
        state.secrets.get(name).is_some_and(|logged| logged.replaces(held.as_ref()))
            || self.accepted_offer(state, name).is_some()
    }

    /// Returns those of these files that do not exist or are outdated.
    async fn lacking(&self, state: &State, paths: &[String]) -> Vec<String> {
        let mut out = Vec::new();
        for path in paths {
            let file = path.clone();
            if self.name_of(path).is_some_and(|name| self.is_outdated(state, name))
                || !matches!(self.on_disk(move |_| Path::new(&file).try_exists()).await, Ok(true))
            {
                out.push(path.clone());
            }
        }
        out
    }

    /// Keeps the files and the node attribute up to date, as long as the daemon runs.
    async fn follow(self) {
        let (mut states, mut reported) = (self.handle.state(), false);
        loop {
            let state = states.borrow_and_update().clone();
            let is_node = state.may_have_secrets(self.raft_id);
            let differs = |new: &Arc<State>| {
                new.version != state.version
                    || new.secrets != state.secrets
                    || new.feature_level() != state.feature_level()
                    || new.may_have_secrets(self.raft_id) != is_node
            };
            tokio::select! {
                biased;
                ended = async { states.wait_for(differs).await.is_err() } => if ended { return },
                () = self.keep_up(&state, &mut reported), if is_node => return,
            }
        }
    }

    /// Fetches what a state needs, and reports what stays missing. Returns when the daemon ends.
    async fn keep_up(&self, state: &State, reported: &mut bool) {
        let paths: Vec<String> = secret::files(&state.cib).into_keys().collect();
        loop {
            if state.feature_level() >= LEVEL_OF_SECRETS {
                // A new secret arrives before the configuration refers to it.
                let logged = state.secrets.keys().filter(|name| self.is_outdated(state, name));
                let lacking = self.lacking(state, &paths).await;
                let referred = lacking.iter().filter_map(|path| self.name_of(path));
                let names: BTreeSet<&str> = logged.map(String::as_str).chain(referred).collect();
                join_all(names.into_iter().map(|name| self.fetch(state, name))).await;
            }
            let lacking = self.lacking(state, &paths).await;
            let words: Vec<String> =
                lacking.iter().map(|path| path.replace(' ', "\\040")).collect();
            let value = (!words.is_empty()).then(|| words.join(" "));
            if std::mem::replace(reported, value.is_some()) || value.is_some() {
                let event = Event::SetAttr { name: MISSING_ATTRIBUTE.to_owned(), value };
                if self.events.send(Input::Event(event)).is_err() {
                    return;
                }
            }
            if paths.is_empty() && state.secrets.is_empty() {
                std::future::pending::<()>().await;
            }
            tokio::time::sleep(AGAIN).await;
        }
    }

    /// Gets a file in the version that the log names. If it names none, a person has written the
    /// file, and any copy will do.
    async fn fetch(&self, state: &State, name: &str) {
        let version = state.secrets.get(name).cloned();
        let content = match self.accepted_offer(state, name) {
            Some(content) => content,
            None => {
                let (id, nodes) = (version.as_ref().map(|v| v.id.as_str()), self.others(state).0);
                if nodes.is_empty() {
                    return;
                }
                match select_ok(nodes.iter().map(|node| Box::pin(self.ask(node, name, id)))).await {
                    Ok((content, _)) => content,
                    Err(why) => return tracing::debug!(name, why, "no node has given this secret"),
                }
            }
        };
        let file = name.to_owned();
        match self.on_disk(move |files| files.install(file, version, &content)).await {
            Ok(()) => tracing::info!(name, "this node has the secret now"),
            Err(error) => tracing::warn!(name, %error, "cannot store the secret"),
        }
    }

    async fn ask(&self, node: &str, name: &str, id: Option<&str>) -> Result<Content, String> {
        let answer = timeout(ANSWER_LIMIT, self.handle.secret(node, name, id)).await;
        answer.map_err(|_| format!("{node} has not answered in time"))?.map_err(|e| e.to_string())
    }

    async fn serve(self, mut queries: mpsc::Receiver<SecretQuery>) {
        while let Some(SecretQuery { file, id, reply }) = queries.recv().await {
            let secrets = self.clone();
            tokio::spawn(async move {
                if reply.send(secrets.content(file, id.as_deref()).await).is_err() {
                    tracing::debug!("a node did not wait for a secret");
                }
            });
        }
    }

    /// Returns the content of a file of this node, as soon as it has the version `id`.
    async fn content(&self, name: String, id: Option<&str>) -> Result<Content, String> {
        let mut record = self.files.record.subscribe();
        let arrived = record.wait_for(|record| {
            id.is_none_or(|id| record.versions.get(&name).is_some_and(|held| held.id == id))
        });
        if !timeout(ARRIVAL_LIMIT, arrived).await.is_ok_and(|seen| seen.is_ok()) {
            return Err("this node does not have that version of the secret".to_owned());
        }
        self.on_disk(move |files| files.read(&name)).await.map_err(|error| error.to_string())
    }

    /// Waits for the secrets of an operation, if they are on their way. Otherwise a node that has
    /// just joined or come back could start a service without its password, or with an old one.
    /// Stops and recurring monitors never wait.
    pub(crate) async fn arrived(&self, spec: &OpSpec) {
        let shared = |value: &String| match Reference::parse(value)? {
            Reference::File(path) if self.name_of(&path).is_some() => Some(path),
            Reference::File(_) | Reference::Command { .. } => None,
        };
        let paths: Vec<String> = spec.params.values().filter_map(shared).collect();
        if spec.op == "stop"
            || spec.interval_ms > 0
            || self.state().feature_level() < LEVEL_OF_SECRETS
        {
            return;
        }
        let mut record = self.files.record.subscribe();
        let all = async {
            while !self.lacking(&self.state(), &paths).await.is_empty()
                && record.changed().await.is_ok()
            {}
        };
        if timeout(ARRIVAL_LIMIT, all).await.is_err() {
            tracing::warn!(resource = spec.resource, ?paths, "a secret has not arrived");
        }
    }

    /// Sets a secret, and waits until all nodes that are alive have it.
    pub(crate) async fn set(&self, name: String, content: Content) -> Reply {
        if !self.state().may_have_secrets(self.raft_id) {
            return refused("this member holds no secrets", "run it on a node that runs resources");
        }
        if let Err(why) = content.check() {
            return refused(why, "give a text of less than 64 KiB");
        }
        let _setting = self.setting.lock().await;
        let id = uuid::Uuid::new_v4().to_string();
        let (file, offer) = (name.clone(), Offer { id: id.clone(), content });
        if let Err(error) = self.on_disk(move |files| files.offer(file, Some(offer))).await {
            return refused(&format!("cannot store the secret: {error}"), "crm doctor");
        }
        let client = Client { handle: self.handle.clone(), events: self.events.clone() };
        match client.change(Command::Secret { file: name.clone(), id: id.clone() }).await {
            Reply::Outcome(Outcome::Done { .. }) => self.spread(&name, &id).await,
            Reply::Outcome(Outcome::Refused { why }) => {
                if let Err(error) = self.on_disk(move |files| files.offer(name, None)).await {
                    tracing::warn!(%error, "cannot withdraw a secret that was refused");
                }
                refused(&why, "correct that, then set the secret again")
            }
            // The log may still get the entry, so the offer stays.
            other => other,
        }
    }

    /// Waits until this node and the others that are alive have a version.
    async fn spread(&self, name: &str, id: &str) -> Reply {
        let (alive, away) = self.others(&self.state());
        let own = self.content(name.to_owned(), Some(id)).await;
        let theirs = join_all(alive.iter().map(|node| self.ask(node, name, Some(id)))).await;
        let answers =
            alive.iter().map(String::as_str).zip(theirs).chain([(self.handle.name(), own)]);
        let late: Vec<&str> =
            answers.filter(|(_, has)| has.is_err()).map(|(node, _)| node).collect();
        let path = self.files.dir.join(name).display().to_string();
        if !late.is_empty() {
            return refused(
                &format!("the new secret has not reached {path} on {} yet", late.join(", ")),
                "see the log of crmd there, then run the command again",
            );
        }
        Reply::Said(match away.join(", ") {
            none if none.is_empty() => {
                format!("the secret is in {path} on all members that run resources")
            }
            away => format!("the secret is in {path}; it reaches {away} when that is online again"),
        })
    }
}
