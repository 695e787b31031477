//! Takes snapshots: records them, holds the writes, has each pool make its copy, lets the writes go
//! on, and confirms the copies that count (ADR-0046).
//!
//! This may die at any point. Each hold ends by itself, and the leader gives up a snapshot that is
//! not confirmed.

use super::errands::{Answer, send};
use crate::change::Client;
use crm_core::cib::Volume;
use crm_core::operation::Operation;
use crm_core::refusal::{Code, Refusal};
use crm_core::storage::{Cause, StorageEntry};
use crm_core::store::{Command, Outcome, State};
use crm_operations::drafts::whole;
use crm_operations::named;
use crm_operations::status::replicas::{living, up_to_date, user};
use crm_operations::storage::snapshots::{Occasion, Planned, plan, plan_one};
use crm_proto::storage::Errand;
use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How many volumes one snapshot may have.
const VOLUMES_MAX: usize = 32;
/// How often a snapshot is tried.
const ATTEMPTS: usize = 3;
/// How long a file system may take to write what it has in memory.
const FLUSH_LIMIT: Duration = Duration::from_secs(20);
/// How long a node may take to get ready.
const READY_LIMIT: Duration = Duration::from_secs(10);
/// How long a node may take to hold or release, and to make its copies. Together they are less than
/// a hold lasts, so that a slow node does not spoil the copies of the others.
const HOLD_LIMIT: Duration = Duration::from_millis(1500);
const WATCH_LIMIT: Duration = Duration::from_millis(300);
const COPY_LIMIT: Duration = Duration::from_millis(1200);

/// What is asked for.
#[derive(Debug, Clone, Copy)]
pub(super) struct Wish<'a> {
    pub(super) name: &'a str,
    pub(super) cause: Cause,
    pub(super) keep_ms: Option<u64>,
    /// The id of the snapshot that the volume has received.
    pub(super) received: Option<u64>,
}

impl<'a> Wish<'a> {
    /// Refuses a volume that has got its name since the state `asked`, or has a part of a stream.
    fn check(self, name: &str, asked: &State, now: &State) -> Result<(), Refusal> {
        let id = asked.volume_id(name);
        if !id.is_unknown() && id != now.volume_id(name) {
            let why = format!("no snapshot was taken: {name} was deleted meanwhile");
            return Err(Refusal::new(Code::NotFound, why).about(name).remedy("crm volume list"));
        }
        // Only the client that writes a stream knows when all of it is there.
        if self.received.is_some() { Ok(()) } else { whole(now, name) }
    }

    async fn occasion(self, client: &Client) -> Occasion<'a> {
        let Self { name, cause, mut keep_ms, .. } = self;
        let (now_ms, unique) = (crm_host::wall_ms(), uuid::Uuid::new_v4().as_u64_pair().1);
        // It is kept that long by the clock of each member.
        if let Some(ms) = &mut keep_ms {
            *ms = ms.saturating_add(super::clocks::range(client).await.1.saturating_sub(now_ms));
        }
        Occasion { name, cause, now_ms, keep_ms, unique }
    }
}

/// Takes a snapshot of these volumes at one instant. Returns a sentence for each.
pub(super) async fn take(
    client: &Client,
    volumes: &[String],
    wish: Wish<'_>,
) -> Result<String, Refusal> {
    let volumes = BTreeSet::from_iter(volumes);
    if !(1..=VOLUMES_MAX).contains(&volumes.len()) {
        return Err(Refusal::new(Code::Invalid, format!("name 1 to {VOLUMES_MAX} volumes")));
    }
    let asked = client.handle.state().borrow().clone();
    let check = |now: &State| volumes.iter().try_for_each(|name| wish.check(name, &asked, now));
    check(&asked)?;
    let unflushed = flush(client, &volumes).await?;
    level(client, &volumes).await?;
    let mut attempt = 1;
    loop {
        let occasion = wish.occasion(client).await;
        let status = client.status().await?;
        check(&status.state)?;
        let plans = volumes.iter().map(|volume| plan(&status, volume, occasion));
        let mut plans = plans.collect::<Result<Vec<_>, _>>()?;
        for Planned { snapshot, .. } in &mut plans {
            snapshot.id = wish.received.unwrap_or(snapshot.id);
        }
        match attempt_all(client, &plans, occasion.unique).await {
            Err(refusal) if refusal.code == Code::Busy && attempt < ATTEMPTS => attempt += 1,
            done => return done.map(|said| said + &unflushed),
        }
    }
}

/// Has the users of these volumes flush their file systems, so that a snapshot has the files that
/// were written before it. Returns a line for each that has not: the snapshot is still sound.
async fn flush(client: &Client, volumes: &BTreeSet<&String>) -> Result<String, Refusal> {
    let status = client.status().await?;
    let mut asked = Vec::new();
    let state = &status.state;
    for volume in volumes.iter().filter_map(|name| state.cib.volume(name)) {
        let writers = state.leases.get(&volume.name).into_iter().flat_map(|lease| lease.writers());
        let nodes = BTreeSet::from_iter(writers.map(String::as_str).chain(user(&status, volume)));
        for node in nodes.into_iter().filter(|_| state.has_ids()) {
            asked.push(async move {
                let done = send(client, node, Errand::Flush(volume.device.clone()), FLUSH_LIMIT);
                let name = &volume.name;
                done.await
                    .err()
                    .map(|why| format!("\nwarning: {name} was not flushed first: {why}"))
            });
        }
    }
    Ok(join_all(asked).await.into_iter().flatten().collect())
}

/// Makes the replicas of idle volumes equal, so that each gets a copy. After a resize or a crash,
/// only a primary does that. If it fails, the snapshot says which copies it lacks.
async fn level(client: &Client, volumes: &BTreeSet<&String>) -> Result<(), Refusal> {
    let status = client.status().await?;
    let cib = &status.state.cib;
    let idle = |volume: &&Volume| {
        user(&status, volume).is_none() && named::manager(cib, &volume.name).is_none()
    };
    let mut asked = Vec::new();
    for volume in volumes.iter().filter_map(|name| cib.volume(name)).filter(idle) {
        let name = &volume.name;
        let good = living(&status, volume).into_iter().filter(|n| up_to_date(&status, name, n));
        let good = Vec::from_iter(good);
        asked.push(async move {
            let Some((head, others)) = good.split_first().filter(|_| good.len() > 1) else {
                return Ok(());
            };
            let key = uuid::Uuid::new_v4().as_u64_pair().1;
            let equal = send(client, head, Errand::Hold(name.clone(), key), HOLD_LIMIT).await?;
            send(client, head, Errand::Release(name.clone(), key), HOLD_LIMIT).await?;
            if others.iter().any(|other| !equal.iter().any(|node| node == other)) {
                send(client, head, Errand::Rouse(name.clone()), READY_LIMIT).await?;
            }
            Ok::<_, String>(())
        });
    }
    for why in join_all(asked).await.into_iter().filter_map(Result::err) {
        tracing::info!(why, "cannot make the replicas equal before a snapshot");
    }
    Ok(())
}

/// Takes a snapshot of what the replica on this node holds.
pub(super) async fn take_own(
    client: &Client,
    volume: &str,
    wish: Wish<'_>,
) -> Result<String, Refusal> {
    let occasion = wish.occasion(client).await;
    let state = client.handle.state().borrow().clone();
    let plan = plan_one(&state, volume, client.handle.name(), occasion)?;
    attempt_all(client, &[plan], occasion.unique).await
}

/// If an operation starts from a snapshot, has each node look whether its copy is still there.
pub(crate) async fn survey_for(client: &Client, operation: &Operation) {
    let (Operation::RollBack { snapshot: key } | Operation::Clone { snapshot: key, .. }) =
        operation
    else {
        return;
    };
    let state = client.handle.state().borrow().clone();
    let alive = client.alive();
    let copies = state.storage.snapshots.get(key).into_iter().flat_map(|one| &one.copies);
    let ask = |(node, path): (&String, &String)| {
        let disk =
            state.storage.disk(node, path).filter(|_| state.has_ids() && alive.contains(node))?;
        let node = node.clone();
        let errand = Errand::Survey(disk.site.clone());
        Some(async move { send(client, &node, errand, READY_LIMIT).await })
    };
    for why in join_all(copies.filter_map(ask)).await.into_iter().filter_map(Result::err) {
        tracing::warn!(snapshot = key.as_str(), why, "cannot check a copy");
    }
}

/// Each copy that still counts: the index of its plan, and its node.
type Copies = BTreeSet<(usize, String)>;

/// One attempt.
struct Round<'a> {
    client: &'a Client,
    plans: &'a [Planned],
    copies: Copies,
    /// Why the other copies do not count.
    reasons: BTreeMap<(usize, String), String>,
}

impl Round<'_> {
    /// Sends an errand for each of these copies at once. Those for which it fails no longer count.
    async fn ask(
        &mut self,
        these: Copies,
        limit: Duration,
        errand: impl Fn(&Planned) -> Errand,
    ) -> Vec<Answer> {
        let sent =
            these.iter().map(|(at, node)| send(self.client, node, errand(&self.plans[*at]), limit));
        let answers = join_all(sent).await;
        for (copy, answer) in these.into_iter().zip(&answers) {
            if let Err(why) = answer {
                self.give_up(copy, why.clone());
            }
        }
        answers
    }

    fn give_up(&mut self, copy: (usize, String), why: String) {
        self.copies.remove(&copy);
        self.reasons.entry(copy).or_insert(why);
    }

    fn heads(&self) -> Copies {
        self.plans.iter().map(|plan| plan.head.clone()).enumerate().collect()
    }

    fn has_heads(&self) -> bool {
        self.heads().is_subset(&self.copies)
    }

    /// Gives up each head whose copy may not be what was planned.
    async fn check_heads(&mut self) -> Result<(), Refusal> {
        // After an entry of its own, this node knows all earlier ones.
        self.client.append(Command::All(Vec::new())).await?;
        let state = self.client.handle.state().borrow().clone();
        for (at, Planned { head, .. }) in self.plans.iter().enumerate() {
            if !self.plans[at].holds(&state) {
                let why =
                    format!("{head}: the volume or its replicas in sync have changed meanwhile");
                self.give_up((at, head.clone()), why);
            }
        }
        Ok(())
    }

    /// Makes the copies. `key` tells its holds from those of any other attempt.
    async fn play(&mut self, key: u64) {
        let hold = |plan: &Planned| Errand::Hold(plan.snapshot.volume.clone(), key);
        let prepare = |plan: &Planned| Errand::Prepare(plan.snapshot.key(), plan.snapshot.id);
        self.ask(self.copies.clone(), READY_LIMIT, prepare).await;
        if !self.has_heads() {
            return;
        }
        let copy = |plan: &Planned| Errand::Snapshot(plan.snapshot.key(), plan.snapshot.id);
        if self.plans.iter().all(|plan| plan.is_at_rest) {
            self.ask(self.copies.clone(), COPY_LIMIT, copy).await;
            return;
        }
        let mut held = self.heads();
        let equal = self.ask(held.clone(), HOLD_LIMIT, hold).await;
        if self.has_heads() {
            // A secondary is watched only from now on, when the writes that had begun have ended.
            let others = &self.copies - &held;
            held.extend(others.clone());
            let answers = self.ask(others.clone(), WATCH_LIMIT, hold).await;
            let names = |answer: &Answer, node| answer.as_ref().is_ok_and(|all| all.contains(node));
            for ((at, node), answer) in others.iter().zip(&answers) {
                // Only one of the two may know of a difference.
                if !(names(&equal[*at], node) && names(answer, &self.plans[*at].head)) {
                    let why = format!("{node}: its replica may differ at this moment");
                    self.give_up((*at, node.clone()), why);
                }
            }
            self.ask(self.copies.clone(), COPY_LIMIT, copy).await;
        }
        // The secondaries first: once the primary is released, its next write reaches them.
        let (release, heads) =
            (|p: &Planned| Errand::Release(p.snapshot.volume.clone(), key), self.heads());
        self.ask(&held - &heads, WATCH_LIMIT, release).await;
        self.ask(heads, HOLD_LIMIT, release).await;
    }
}

async fn attempt_all(client: &Client, plans: &[Planned], key: u64) -> Result<String, Refusal> {
    let entries = |entry: &dyn Fn(usize, &Planned) -> StorageEntry| {
        Command::All(
            plans.iter().enumerate().map(|(at, p)| Command::Storage(entry(at, p))).collect(),
        )
    };
    client.append(entries(&|_, plan| StorageEntry::Begin(Box::new(plan.snapshot.clone())))).await?;
    let nodes = plans
        .iter()
        .enumerate()
        .flat_map(|(at, plan)| plan.snapshot.copies.keys().map(move |node| (at, node.clone())));
    let mut round = Round { client, plans, copies: nodes.collect(), reasons: BTreeMap::new() };
    round.play(key).await;
    round.check_heads().await?;
    let taken = round.has_heads();
    let nodes = |at: usize| {
        let own = round.copies.iter().filter(|(of, _)| taken && *of == at);
        BTreeSet::from_iter(own.map(|(_, node)| node.clone()))
    };
    let confirm = entries(&|at, Planned { snapshot, .. }| StorageEntry::Confirm {
        snapshot: snapshot.key(),
        id: snapshot.id,
        nodes: nodes(at),
    });
    let confirmed = matches!(client.append(confirm).await?, Outcome::Done { .. });
    // The next attempt, or the next command on any node, has to see this.
    client.handle.spread().await;
    let reason = |((at, _), why): (&(usize, String), &String)| {
        format!("{} on {why}", plans[*at].snapshot.volume)
    };
    let mut reasons = Vec::from_iter(round.reasons.iter().map(reason));
    for Planned { snapshot, left_out, .. } in plans {
        reasons.extend(left_out.iter().map(|why| format!("{} on {why}", snapshot.volume)));
    }
    if !(taken && confirmed) {
        let why = if taken { "it took too long".to_owned() } else { reasons.join("; ") };
        let remedy = "try again; `crm pool status` and `crm volume status` show what is wrong";
        return Err(
            Refusal::new(Code::Busy, format!("no snapshot was taken: {why}")).remedy(remedy)
        );
    }
    let lines = plans.iter().enumerate().map(|(at, plan)| {
        format!("{} is on {}", plan.snapshot.key(), Vec::from_iter(nodes(at)).join(", "))
    });
    Ok(Vec::from_iter(lines.chain(reasons.iter().map(|why| format!("no copy of {why}"))))
        .join("\n"))
}
