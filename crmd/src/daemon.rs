//! The daemon's main task: it passes events to the controller and carries out the resulting
//! effects. All other tasks send it events or work for it.

use crate::change::Client;
use crate::decisions::Decisions;
use crate::fencing::{Agents, Runs};
use crate::input::{FenceWaiter, Input, Waiter};
use crate::operations::Operations;
use crate::pace::Pace;
use crate::proposed::Proposed;
use crate::reporting::Reporting;
use crate::secrets::Secrets;
use crate::socket::{self, Answers};
use crate::storage::Resyncs;
use crate::watchdog::Feeder;
use crate::{block, boot, missing_agents, propose};
use anyhow::Context;
use crm_agents::{Executor, ExecutorConfig};
use crm_controller::{Controller, Effect, Event, LocalVolumes, Start};
use crm_core::cib::parse_bool;
use crm_core::fencing::{Evidence, Means, Record};
use crm_core::status::Token;
use crm_core::store::{Outcome, State};
use crm_membership::{Handle, Settings};
use crm_policy::plan::ActionKind;
use crm_proto::block as wire;
use crm_proto::notify::ServiceManager;
use crm_proto::peer::{Order, PlanId, Work};
use crm_quorum::lineage::How;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{mpsc, oneshot, watch};

/// Maximum time between two ticks of the controller.
const TICK: Duration = Duration::from_secs(5);

/// How long the daemon waits at its end for clients to read their replies.
const LAST_WORDS: Duration = Duration::from_secs(2);

/// How long the daemon waits at its end for its last proposal to be committed.
const LEAVE_LIMIT: Duration = Duration::from_secs(2);
/// How long a daemon that fails waits for its resources to stop.
const STOP_LIMIT: Duration = Duration::from_secs(60);

/// The state of the daemon's main task.
pub(crate) struct Daemon {
    pub(crate) me: String,
    /// Raft id of this node. It is never reused for another member.
    raft_id: u64,
    sessions: boot::Sessions,
    pub(crate) handle: Handle,
    pub(crate) controller: Controller,
    pub(crate) waiters: Vec<Waiter>,
    /// How often it is checked for them whether the cluster is idle. That takes a plan.
    pub(crate) idle_checks: Pace,
    pub(crate) fence_waiters: Vec<FenceWaiter>,
    pub(crate) proposed: Proposed,
    /// The replicated state that the controller has.
    pub(crate) adopted: Arc<State>,
    answers: Answers,
    data_dir: PathBuf,
    tls_dir: PathBuf,
    /// The error after which no more effects may be carried out. The daemon then ends.
    broken: Option<anyhow::Error>,
    /// Set after a fatal failure. The node first stops its resources, then the daemon ends.
    failing: Option<Failing>,
    operations: Operations,
    pub(crate) secrets: Secrets,
    pub(crate) agents: Agents,
    runs: Runs,
    feeder: Feeder,
    manager: ServiceManager,
    start: Instant,
    events: mpsc::UnboundedSender<Input>,
    proposals: mpsc::UnboundedSender<propose::Entry>,
    generation: watch::Sender<u64>,
    volumes: watch::Sender<LocalVolumes>,
    resyncs: Resyncs,
    blockd: block::Link,
    changes: watch::Sender<u64>,
    replies: BTreeMap<u64, oneshot::Sender<Result<(), String>>>,
    next_reply: u64,
    decisions: Decisions,
    alerts: crate::alerts::Alerts,
    zone: jiff::tz::TimeZone,
    /// Nodes that are being fenced, each with the newest known incarnation of its daemon when the
    /// fencing began.
    fencing_of: BTreeMap<String, u64>,
}

/// A fatal failure, while the daemon waits for the resources to stop.
struct Failing {
    error: anyhow::Error,
    until: Instant,
}

/// Why the daemon ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ending {
    /// It got a signal, or its node is no longer a member.
    Over,
    /// Its node gave up its history after a divergence. The daemon starts again with an empty log
    /// (ADR-0016).
    Anew,
}

/// Runs the daemon until it ends.
///
/// # Errors
/// When the daemon cannot start, or membership has failed permanently.
#[expect(clippy::too_many_lines, reason = "one line for each task and each field")]
pub(crate) async fn run() -> anyhow::Result<Ending> {
    crm_membership::settle(&Settings::path()).context("archive the discarded history")?;
    let settings = Settings::load(&Settings::path()).context("read the node's settings")?;
    let (me, data_dir) = (settings.name.clone(), settings.data_dir.clone());
    let (raft_id, tls_dir) = (settings.raft_id, std::path::absolute(&settings.tls_dir)?);
    let feeder = Feeder::new(settings.watchdog.clone());
    let self_check = crate::self_check::SelfCheck::new(&settings);
    let run_dir = crm_host::paths::run_dir();
    std::fs::create_dir_all(&run_dir).with_context(|| format!("create {}", run_dir.display()))?;
    let handle =
        crm_membership::start(settings, run_dir.clone()).await.context("start membership")?;
    let (events, inputs) = mpsc::unbounded_channel();
    let (proposals, queue) = mpsc::unbounded_channel();
    let (generation, generation_seen) = watch::channel(0);
    let (changes, changes_seen) = watch::channel(0);
    let executor =
        Arc::new(Executor::new(ExecutorConfig::new(&run_dir)).context("set up the executor")?);
    tokio::spawn(propose::run(handle.clone(), queue, generation_seen, events.clone()));
    let (blockd, volumes) = reach_blockd(&handle, &events);
    let client = watch_the_log(&handle, &events);
    let reporting = report(&data_dir, client, raft_id, changes_seen.clone())?;
    tokio::spawn(self_check.run(handle.clone(), events.clone()));
    forward(&handle, &events)?;
    let agents = Agents::new(handle.clone(), me.clone());
    tokio::spawn(agents.clone().watch(events.clone()));
    serve_queries(&handle, &agents, &executor, &volumes)?;
    let secrets = Secrets::start(handle.clone(), raft_id, &data_dir, events.clone())?;
    let answers = Answers::default();
    socket::listen(handle.clone(), events.clone(), changes_seen, answers.clone(), reporting)
        .context("open the local socket")?;
    let start = Instant::now();
    let controller = new_controller(&me, &data_dir)?;
    tracing::info!(node = me, "crmd is up");
    let daemon = Daemon {
        operations: Operations::new(&me, executor, secrets.clone(), events.clone()),
        secrets,
        me,
        raft_id,
        sessions: boot::Sessions::load()?,
        answers,
        data_dir,
        tls_dir,
        broken: None,
        failing: None,
        handle,
        controller,
        waiters: Vec::new(),
        idle_checks: Pace::default(),
        fence_waiters: Vec::new(),
        proposed: Proposed::default(),
        adopted: Arc::default(),
        resyncs: Resyncs::default(),
        agents,
        runs: Runs::new(),
        feeder,
        manager: boot::service_manager(),
        start,
        events,
        proposals,
        generation,
        volumes,
        blockd,
        changes,
        replies: BTreeMap::new(),
        next_reply: 0,
        decisions: Decisions::new(),
        alerts: crate::alerts::Alerts::new(),
        zone: jiff::tz::TimeZone::system(),
        fencing_of: BTreeMap::new(),
    };
    daemon.work(inputs).await
}

/// Starts the task that keeps the data plane up to date. Returns the ways to its orders and to its
/// volumes.
fn reach_blockd(
    handle: &Handle,
    events: &mpsc::UnboundedSender<Input>,
) -> (block::Link, watch::Sender<LocalVolumes>) {
    let (volumes, volumes_seen) = watch::channel(LocalVolumes::default());
    let (unheard, unheard_seen) = watch::channel(Vec::new());
    let (link, mut peers) = (block::Link::new(), handle.peers());
    tokio::spawn(block::run(link.clone(), volumes_seen, unheard_seen, events.clone()));
    tokio::spawn(async move {
        loop {
            let all = peers.borrow_and_update().clone().into_iter();
            // A node without a session was never heard: this daemon may just have started.
            let stopped = all.filter(|(_, health)| !health.alive && health.session != 0);
            let nodes: Vec<String> = stopped.map(|(node, _)| node).collect();
            unheard.send_if_modified(|known| std::mem::replace(known, nodes) != *known);
            if peers.changed().await.is_err() {
                return;
            }
        }
    });
    (link, volumes)
}

/// Answers the questions of other nodes about the agents and disks of this one.
fn serve_queries(
    handle: &Handle,
    agents: &Agents,
    executor: &Arc<Executor>,
    volumes: &watch::Sender<LocalVolumes>,
) -> anyhow::Result<()> {
    let wanted = handle.fencing().context("the fence agents are asked for already")?;
    tokio::spawn(agents.clone().serve(wanted));
    let queries = handle.agent_queries().context("the agent queries are taken already")?;
    tokio::spawn(missing_agents::serve(Arc::clone(executor), queries));
    let queries = handle.disk_queries().context("the disk queries are taken already")?;
    tokio::spawn(crate::disks::serve(volumes.clone(), queries));
    Ok(())
}

/// Starts the tasks that act on the replicated state by themselves. Returns a client for more.
fn watch_the_log(handle: &Handle, events: &mpsc::UnboundedSender<Input>) -> Client {
    tokio::spawn(crate::trial::watch(handle.clone()));
    let client = Client { handle: handle.clone(), events: events.clone() };
    tokio::spawn(crate::cleanups::watch(client.clone()));
    tokio::spawn(crate::jobs::run(client.clone()));
    client
}

/// Starts the tasks that report to the owner, look after pools, and answer other members.
fn report(
    data_dir: &Path,
    client: Client,
    raft_id: u64,
    steps: watch::Receiver<u64>,
) -> anyhow::Result<Reporting> {
    let reporting = Reporting::new(data_dir);
    let inquiries = client.handle.inquiries().context("the inquiries are taken already")?;
    let (timeline, tools) = (reporting.timeline.clone(), crate::storage::start(&client, raft_id));
    tokio::spawn(crate::inquiries::serve(client.handle.clone(), timeline, tools, inquiries));
    tokio::spawn(reporting.clone().run(client, steps));
    Ok(reporting)
}

fn new_controller(me: &str, data_dir: &Path) -> anyhow::Result<Controller> {
    let records = boot::kept_records(data_dir).context("read this node's volume records")?;
    let (session, dice) = (crm_host::wall_ms(), boot::dice());
    Ok(Controller::new(Start { me: me.to_owned(), session, records, dice, now_ms: 0 }))
}

fn forward_votes(handle: &Handle, events: &mpsc::UnboundedSender<Input>) {
    let (to, mut votes) = (events.clone(), handle.votes());
    tokio::spawn(async move {
        loop {
            let now = votes.borrow_and_update().clone();
            let now = now.map(|v| {
                let (quorate, words, seen) = (v.quorate, v.words, v.seen);
                crm_controller::Votes { quorate, words, seen }
            });
            if to.send(Input::Event(Event::Votes(now))).is_err() || votes.changed().await.is_err() {
                return;
            }
        }
    });
}

/// Forwards the changes that membership publishes to the main task, as events.
fn forward(handle: &Handle, events: &mpsc::UnboundedSender<Input>) -> anyhow::Result<()> {
    let (to, mut states) = (events.clone(), handle.state());
    tokio::spawn(async move {
        loop {
            let state = states.borrow_and_update().clone();
            if to.send(Input::Event(Event::State(state))).is_err()
                || states.changed().await.is_err()
            {
                return;
            }
        }
    });
    let (to, mut leaders) = (events.clone(), handle.leadership());
    tokio::spawn(async move {
        loop {
            let now = leaders.borrow_and_update().clone();
            let event = Event::Leadership(crm_controller::Leadership {
                leader: now.leader,
                term: now.term,
                quorate: now.quorate,
                me_leader: now.me_leader,
                voters: now.voters,
                stale: now.stale,
                service: now.service,
                since_boot: now.since_boot,
            });
            if to.send(Input::Event(event)).is_err() || leaders.changed().await.is_err() {
                return;
            }
        }
    });
    forward_votes(handle, events);
    let (to, mut expelled) = (events.clone(), handle.expelled());
    tokio::spawn(async move {
        let words = expelled.wait_for(Option::is_some).await.ok().and_then(|words| words.clone());
        if let Some(words) = words
            && to.send(Input::Event(Event::Expelled(words))).is_err()
        {
            tracing::debug!("the daemon ended before it was told that it is removed");
        }
    });
    let (to, mut peers) = (events.clone(), handle.peers());
    tokio::spawn(async move {
        loop {
            let now = peers.borrow_and_update().clone();
            let seen = now.into_iter().map(|(node, health)| {
                (node, crm_controller::Peer { alive: health.alive, session: health.session })
            });
            let event = Event::Peers(seen.collect());
            if to.send(Input::Event(event)).is_err() || peers.changed().await.is_err() {
                return;
            }
        }
    });
    let (to, mut orders) =
        (events.clone(), handle.orders().context("the orders are taken already")?);
    tokio::spawn(async move {
        while let Some(order) = orders.recv().await {
            if to.send(Input::Order(order)).is_err() {
                return;
            }
        }
    });
    Ok(())
}

impl Daemon {
    async fn work(mut self, mut inputs: mpsc::UnboundedReceiver<Input>) -> anyhow::Result<Ending> {
        let mut terminate = signal(SignalKind::terminate()).context("watch SIGTERM")?;
        let mut interrupt = signal(SignalKind::interrupt()).context("watch SIGINT")?;
        let mut failure = self.handle.failure();
        let handle = self.handle.clone();
        let mut given_up = std::pin::pin!(handle.given_up());
        // Reports of the data plane may be first in the queue, and mean nothing without a state.
        self.catch_up();
        self.manager.ready();
        loop {
            self.manager.alive();
            let input = tokio::select! {
                biased;
                _ = terminate.recv() => break,
                _ = interrupt.recv() => break,
                () = &mut given_up => return self.start_anew().await,
                failed = failure.wait_for(Option::is_some), if self.failing.is_none() => {
                    let why = failed.ok().and_then(|f| f.clone()).unwrap_or_default();
                    self.broken = Some(anyhow::anyhow!("membership failed: {why}"));
                    Input::Event(Event::Tick)
                }
                input = inputs.recv() => input.context("all event sources are gone")?,
                () = tokio::time::sleep(self.until_deadline()) => Input::Event(Event::Tick),
            };
            self.take(input);
            while let Ok(input) = inputs.try_recv() {
                self.take(input);
            }
            if let Some(error) = self.broken.take() {
                self.fail(error)?;
            }
            self.answer_waiters();
            self.tend_watchdog();
            let may_go = self.controller.may_go().map(str::to_owned);
            let over = |f: &mut Failing| may_go.is_some() || f.until <= Instant::now();
            if let Some(Failing { error, .. }) = self.failing.take_if(over) {
                tracing::error!(all_stopped = may_go.is_some(), "crmd ends");
                return Err(error);
            }
            if let Some(words) = may_go.filter(|_| self.failing.is_none()) {
                // Requests that are still in the queue get the answer that crmd is stopping.
                drop(inputs);
                return self.lay_down(&words).await.map(|()| Ending::Over);
            }
        }
        tracing::info!("crmd stops; the resources keep running");
        self.manager.stopping();
        let witness = self.adopted.is_witness(&self.me);
        let nothing_runs = witness || self.controller.farewell().is_some();
        self.take_leave().await;
        if nothing_runs {
            self.handle.resign().await;
        }
        self.handle.shutdown().await;
        Ok(Ending::Over)
    }

    /// Stops this node's resources after a fatal error, because the other nodes will start them as
    /// soon as this daemon is gone.
    ///
    /// # Errors
    /// Returns `error` if resources must be left alone, or if no other node could take them over.
    /// The daemon then ends at once, and the resources keep running.
    fn fail(&mut self, error: anyhow::Error) -> anyhow::Result<()> {
        if self.failing.is_some() {
            tracing::warn!(error = format!("{error:#}"), "another error while crmd stops");
            return Ok(());
        }
        let state = self.handle.state().borrow().clone();
        let maintenance = state.cib.properties.get("maintenance-mode").and_then(parse_bool);
        let hands_off =
            maintenance == Some(true) || state.disarmed_at(crm_host::wall_ms()).is_some();
        if hands_off || !self.controller.has_successor() {
            return Err(error);
        }
        tracing::error!(error = format!("{error:#}"), "this node stops what it runs");
        self.step(Event::Expelled(format!("{error:#}")));
        self.failing = Some(Failing { error, until: Instant::now() + STOP_LIMIT });
        Ok(())
    }

    /// Shuts down for a restart with an empty log. The node has given up its history, has stopped
    /// its resources, and has a membership in the cluster that is kept.
    async fn start_anew(&mut self) -> anyhow::Result<Ending> {
        self.feeder.disarm();
        self.handle.shutdown().await;
        Ok(Ending::Anew)
    }

    /// Ends the membership after this node was removed and has stopped its resources.
    async fn lay_down(&mut self, words: &str) -> anyhow::Result<()> {
        self.handle.lay_down(words).context("note that this node was removed")?;
        self.feeder.disarm();
        tracing::error!("{words}; crmd ends. To join again: `crm cluster join` with a new token");
        self.dismiss_waiters();
        // A client that requested the removal on this node must get its reply before the daemon
        // ends.
        if !self.answers.written(LAST_WORDS).await {
            tracing::warn!("some clients did not read their reply before shutdown");
        }
        self.handle.shutdown().await;
        Ok(())
    }

    /// Feeds the watchdog, if the controller allows it.
    fn tend_watchdog(&mut self) {
        let decided = Instant::now();
        let lease = self.handle.lease().is_some_and(|until| decided < until);
        let feed = self.controller.feeding(lease);
        if let Some(event) = self.feeder.turn(feed, decided, self.handle.lease_lag()) {
            self.step(event);
        }
    }

    async fn take_leave(&mut self) {
        let farewell = self.controller.farewell();
        let nothing_runs = farewell.is_some();
        let relied_on = self.controller.disarming().filter(|_| self.feeder.armed());
        let Some(command) = farewell.or(relied_on) else { return self.feeder.disarm() };
        match tokio::time::timeout(LEAVE_LIMIT, self.handle.propose(command)).await {
            Ok(Ok(Outcome::Done { .. })) => {
                tracing::info!(nothing_runs, "told the other nodes that crmd stops here");
                self.feeder.disarm();
            }
            Ok(Ok(outcome)) => tracing::warn!(
                ?outcome,
                nothing_runs,
                "cannot tell the other nodes that crmd stops here"
            ),
            Ok(Err(error)) => {
                tracing::warn!(%error, nothing_runs, "cannot tell the other nodes that crmd stops here");
            }
            Err(_) => tracing::warn!(
                nothing_runs,
                "no reply: the other nodes may not know that crmd stops here"
            ),
        }
        if self.controller.disarming().is_none() {
            self.feeder.disarm();
        }
        if self.feeder.armed() {
            tracing::warn!(
                "the watchdog stays armed: this node is reset unless crmd is back in time"
            );
        }
    }

    fn until_deadline(&self) -> Duration {
        let now = boot::since_ms(self.start);
        let due = self.controller.deadline().map(|at| at.saturating_sub(now));
        let paces =
            [self.feeder.pace(), self.manager.pace(), self.idle_checks.due_in(Instant::now())];
        let longest = paces.into_iter().flatten().fold(TICK, Duration::min);
        due.map_or(longest, Duration::from_millis).min(longest)
    }

    fn take(&mut self, input: Input) {
        match input {
            // The state may have changed again since it was sent.
            Input::Event(Event::State(_)) => self.catch_up(),
            // The data plane reports on all volumes when one of them is defined. A value that is
            // known changes nothing, also while it is still on its way to the log.
            Input::Event(Event::SetAttr { name, value })
                if self.controller.own_status().attrs.get(&name) == value.as_ref() => {}
            Input::Event(event) => {
                if matches!(event, Event::Proposed | Event::Refused) {
                    self.proposed.settled();
                }
                self.step(event);
            }
            Input::Volume(mut seen, day0) => {
                // What an earlier volume of this name has says nothing about the present one.
                if day0 != 0 && self.adopted.cib.volume(&seen.name).is_some_and(|v| v.day0 != day0)
                {
                    (seen.disk, seen.score, seen.checkpoint) = (None, None, None);
                    (seen.undecided, seen.confirmed_checkpoint, seen.earlier) = (false, 0, true);
                }
                self.step(Event::Volume(seen));
            }
            Input::Order(incoming) => {
                self.next_reply += 1;
                self.replies.insert(self.next_reply, incoming.reply);
                let Order { plan, session, action, work } = incoming.order;
                let token = Token { term: plan.term, plan: plan.number, action };
                let work = match work {
                    Work::Run(spec) => ActionKind::Op(spec),
                    Work::CancelMonitor { resource, interval_ms, remote } => {
                        let node = remote.unwrap_or_else(|| self.me.clone());
                        ActionKind::CancelMonitor { node, resource, interval_ms }
                    }
                };
                self.step(Event::Ordered { reply: self.next_reply, session, token, work });
            }
            Input::Occasion(occasion) => self.alerts.announce(&self.me, &[occasion]),
            Input::Resync { volume, peer, discards } => {
                let client = Client { handle: self.handle.clone(), events: self.events.clone() };
                self.resyncs.ask(client, self.volumes.subscribe(), (volume, peer, discards));
            }
            Input::Save { volume, attempt } => {
                let client = Client { handle: self.handle.clone(), events: self.events.clone() };
                tokio::spawn(async move {
                    crate::storage::keep_replica(&client, &volume, true).await;
                    drop(attempt);
                });
            }
            Input::Call(call) => self.call(call),
        }
    }

    /// Passes the replicated state to the controller, if it has changed.
    pub(crate) fn catch_up(&mut self) {
        let state = self.handle.state().borrow().clone();
        if !Arc::ptr_eq(&state, &self.adopted) {
            self.adopted = Arc::clone(&state);
            let own = self.controller.own_status().session;
            if state.status.nodes.get(&self.me).is_some_and(|logged| logged.session == own) {
                self.sessions.note(own);
            }
            self.define_volumes(&state);
            self.step(Event::State(state));
        }
    }

    pub(crate) fn step(&mut self, event: Event) {
        let before = self.controller.mode();
        let is_of_peers = matches!(event, Event::Peers(_));
        self.alerts.observe(&self.me, &event);
        self.controller.set_utc_offset(self.zone.to_offset(jiff::Timestamp::now()).seconds());
        self.controller.handle(boot::since_ms(self.start), crm_host::wall_ms(), event);
        let mode = self.controller.mode();
        if mode != before {
            let waiting = self.controller.waiting();
            tracing::info!(from = ?before, to = ?mode, waiting, "mode");
        }
        while let Some(effect) = self.controller.poll() {
            if self.broken.is_none() {
                self.run_effect(effect);
            }
        }
        let controller = &self.controller;
        if is_of_peers || controller.is_caught_up() && !self.volumes.borrow().is_current {
            self.define_volumes(&self.adopted);
        }
        // A fencing that was cancelled says nothing about the next one.
        self.fencing_of.retain(|node, _| controller.fencing_now().contains(node));
        self.decisions.note(controller.active_plan_id(), || controller.document());
        self.changes.send_modify(|n| *n += 1);
    }

    /// Sends a tick at this time, so that the main task checks its waiting clients.
    pub(crate) fn wake_at(&self, at: Instant) {
        let events = self.events.clone();
        tokio::spawn(async move {
            tokio::time::sleep_until(at.into()).await;
            if events.send(Input::Event(Event::Tick)).is_err() {
                tracing::debug!("the daemon ended before a waiter's time");
            }
        });
    }

    fn define_volumes(&self, state: &State) {
        let is_current = self.volumes.borrow().is_current || self.controller.is_caught_up();
        let peers = self.handle.peers().borrow().clone();
        let heard = peers.into_iter().filter(|(_, health)| health.alive).map(|(node, _)| node);
        let heard = is_current.then(|| heard.collect());
        let sessions = self.sessions.all();
        let wanted = LocalVolumes::of(
            state,
            &self.me,
            self.raft_id,
            &self.tls_dir,
            heard.as_ref(),
            sessions,
        );
        self.volumes.send_if_modified(|known| {
            let changed = *known != wanted;
            *known = wanted;
            changed
        });
    }

    fn run_effect(&mut self, effect: Effect) {
        match effect {
            Effect::Propose(command) => {
                let entry = (*self.generation.borrow(), *command);
                self.proposed.sent();
                if self.proposals.send(entry).is_err() {
                    tracing::error!("the proposal queue has ended");
                }
            }
            Effect::ForgetProposals => {
                self.proposed.forgotten();
                self.generation.send_modify(|n| *n += 1);
            }
            Effect::SetSession(session) => self.handle.set_session(session),
            Effect::HandOver { to, why } => self.hand_over(to, &why),
            Effect::Order { node, session, token, work } => self.order(node, session, token, work),
            Effect::AnswerOrder { reply, result } => {
                if let Some(to) = self.replies.remove(&reply)
                    && to.send(result).is_err()
                {
                    tracing::debug!("the planner did not wait for the answer to its order");
                }
            }
            Effect::Run { call_id, spec } => self.operations.start(call_id, spec),
            Effect::KeepRecords(records) => {
                let kept = boot::keep_records(&self.data_dir, &records);
                self.broken = kept.context("keep this node's volume records").err();
            }
            Effect::DropPeers { volume, peers, epoch } => self.drop_peers(volume, peers, epoch),
            Effect::BeginVolume { volume } => {
                tracing::info!(volume, "the replica on this node holds the data of the volume");
                self.blockd.order(wire::Request::Begin { volume });
            }
            Effect::DoubtVolume { volume, peers } => self.doubt(volume, peers),
            Effect::VolumeRecorded { volume } => {
                tracing::error!(
                    volume,
                    "the disk on this node failed: the volume uses the disks of its peers"
                );
                self.blockd.order(wire::Request::Recorded { volume });
            }
            Effect::ExcludeVolume { volume } => {
                tracing::error!(
                    volume,
                    "this node may not use the volume any more: all requests fail here"
                );
                self.blockd.order(wire::Request::Exclude { volume });
            }
            Effect::Serve { volume, lost, epoch } => {
                let lost = lost.into_iter().collect();
                self.blockd.order(wire::Request::Serve { volume, lost, epoch });
            }
            Effect::Resign { volume } => self.blockd.order(wire::Request::Resign { volume }),
            Effect::Fence { call, node, task, limit_ms } => {
                self.fencing_begins(task.target.as_deref());
                let work = crm_proto::peer::FenceCall { task, limit_ms };
                self.agents.begin(&mut self.runs, self.events.clone(), call, node, work);
            }
            Effect::CancelFence { call, node } => {
                if let Some(run) = self.runs.remove(&call) {
                    tracing::info!(node, "fencing cancelled");
                    run.abort();
                }
            }
            Effect::Suicide { why } => self.feeder.die(&why),
            Effect::Fenced { record, off } => self.fenced(&record, off),
            Effect::Yielded => {
                tracing::info!("no resource runs here any more");
                self.handle.stopped();
            }
        }
    }

    fn doubt(&self, volume: String, peers: BTreeSet<String>) {
        let peers = Vec::from_iter(peers);
        tracing::debug!(volume, ?peers, "the replica here may have writes that do not count");
        self.blockd.order(wire::Request::Doubt { volume, peers });
    }

    fn drop_peers(&self, volume: String, peers: BTreeSet<String>, epoch: u64) {
        let peers: Vec<String> = peers.into_iter().collect();
        if !peers.is_empty() {
            let peers = peers.join(" ");
            tracing::warn!(volume, peers, epoch, "the volume continues without these peers");
        }
        self.blockd.order(wire::Request::Drop { volume, peers, epoch });
    }

    fn hand_over(&self, to: String, why: &str) {
        tracing::warn!(to, why, "this node hands the leadership over");
        let handle = self.handle.clone();
        tokio::spawn(async move { handle.hand_over(Some(&to)).await });
    }

    fn fencing_begins(&mut self, target: Option<&str>) {
        let Some(target) = target else { return };
        let heard = self.handle.incarnation_of(target);
        self.fencing_of.entry(target.to_owned()).or_insert(heard);
    }

    /// Logs the end of a fencing. If the target is off, this may allow one of two nodes to continue
    /// alone.
    fn fenced(&mut self, record: &Record, off: bool) {
        let sentence = record.sentence();
        if record.evidence().is_some() {
            tracing::warn!("{sentence}");
        } else {
            tracing::error!("{sentence}");
        }
        let target = &record.target;
        let heard =
            self.fencing_of.remove(target).unwrap_or_else(|| self.handle.incarnation_of(target));
        if let Some(evidence) = record.evidence().filter(|_| off) {
            let how = self.how(evidence);
            self.handle.confirmed_off(target, heard, how, evidence.at_ms);
        }
    }

    fn how(&self, evidence: &Evidence) -> How {
        if evidence.means == Means::Hand {
            return How::Hand { operator: evidence.by.join(", ") };
        }
        let state = self.handle.state();
        let state = state.borrow();
        let agents: BTreeSet<String> = (evidence.devices.iter())
            .filter_map(|id| state.cib.primitive(id))
            .map(|device| device.agent.to_string())
            .collect();
        let agent = agents.into_iter().collect::<Vec<_>>().join(", ");
        How::Device { agent, device: evidence.devices.join(", ") }
    }

    fn order(&self, node: String, session: u64, token: Token, work: ActionKind) {
        let work = match work {
            ActionKind::Op(spec) => Work::Run(spec),
            ActionKind::CancelMonitor { node: on, resource, interval_ms } => {
                Work::CancelMonitor { resource, interval_ms, remote: (on != node).then_some(on) }
            }
            ActionKind::Cluster(what) => {
                tracing::error!(?what, "received an order for an internal action");
                return;
            }
            ActionKind::Pseudo { name } => {
                tracing::error!(name, "received an order for a pseudo action");
                return;
            }
        };
        let plan = PlanId { term: token.term, number: token.plan };
        let order = Order { plan, session, action: token.action, work };
        let (handle, events) = (self.handle.clone(), self.events.clone());
        tokio::spawn(async move {
            let sent = handle.execute(&node, &order).await;
            if let Err(error) = &sent {
                tracing::warn!(node, %error, "order refused");
            }
            let event = Event::OrderAnswered { token, accepted: sent.is_ok() };
            if events.send(Input::Event(event)).is_err() {
                tracing::debug!("the daemon ended before an answer");
            }
        });
    }
}
