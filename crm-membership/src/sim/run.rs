//! Runs one simulation: a cluster of 2, 3 or 5 nodes forms, has faults for some seconds, and
//! recovers. The invariants are checked all the time.

use super::claims::{Claim, Claims, Limits};
use super::lab::{Node, World, founder, ip, live, name, newcomer};
use super::{Dice, clock, mixed};
use crate::settings::Settings;
use crm_core::store::State;
use crm_quorum::Timing;
use crm_quorum::reversion::Recovery;
use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Duration of the faults in milliseconds.
const FAULTS: u64 = 5_000;
/// Maximum time between two faults in milliseconds.
const PACE: u64 = 400;
/// Time limit for forming the cluster, and for its recovery, in milliseconds.
const PATIENCE: u64 = 30_000;
/// An election within this many milliseconds after a clock jump may have been caused by it.
const AFTERWARDS: u64 = 100;
/// Maximum delay of a message, and maximum duration of one turn of a node, in milliseconds.
const DELAY: u64 = 240;
const TURN: u64 = 5;
/// Number of restores in a run.
const RESTORES: u64 = 3;
/// Steps between two comparisons of the logs.
const LOOK: u64 = 25;

/// The kind of a run. Some build a defect into the nodes, to test that the simulation detects it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Plan {
    /// No defect.
    Honest,
    /// The disks report successful syncs without syncing.
    Lying,
    /// A node trusts raft's view of the leader, without recent evidence.
    Dateless,
    /// No defect. Instead of the other faults, nodes are restored from snapshots.
    Restoring,
}

/// The state of a run.
struct Run<'a> {
    sim: turmoil::Sim<'a>,
    world: Arc<World>,
    dice: Dice,
    size: u8,
    step: u64,
    down: BTreeSet<u8>,
    /// Interrupted connections: from, to.
    cut: BTreeSet<(u8, u8)>,
    leaders: BTreeMap<u64, u64>,
    entries: BTreeMap<u64, String>,
    /// Index up to which each node's log was compared.
    compared: BTreeMap<u8, u64>,
    faults: u64,
    plan: Plan,
    claims: Claims,
    /// Number of clock jumps.
    leaps: u64,
    /// Time of the last jump.
    leaped: Option<u64>,
    /// Number of terms whose leader was elected soon after a jump.
    elected: u64,
}

/// Runs a seed. Returns a summary, or the invariant that was violated.
pub(super) fn run(seed: u64, plan: Plan) -> Result<String, String> {
    let filter = tracing_subscriber::EnvFilter::from_default_env();
    drop(tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr).try_init());
    let root = tempfile::tempdir().unwrap();
    let mut sim = turmoil::Builder::new()
        .rng_seed(seed)
        .simulation_duration(Duration::from_secs(600))
        .tick_duration(Duration::from_millis(1))
        .min_message_latency(Duration::from_millis(1))
        .max_message_latency(Duration::from_millis(6))
        .tcp_capacity(4096)
        .build();
    let world = Arc::new(World::default());
    let size = [2, 3, 5, 2, 3][usize::try_from(seed % 5).unwrap()];
    // Every other cluster of three or five has a witness.
    let witness = (size > 2 && seed / 5 % 2 == 1).then_some(size);
    *world.witness.lock().unwrap() = witness;
    let first = founder(root.path());
    host(&mut sim, &world, 1, Node::new(first.clone()), seed, (2..=size).collect());
    let mut run = Run {
        sim,
        world,
        dice: Dice(mixed(seed)),
        size,
        step: 0,
        down: BTreeSet::new(),
        cut: BTreeSet::new(),
        leaders: BTreeMap::new(),
        entries: BTreeMap::new(),
        compared: BTreeMap::new(),
        faults: 0,
        plan,
        claims: Claims::new(limits(&first)),
        leaps: 0,
        leaped: None,
        elected: 0,
    };
    run.until("the cluster forms", |run| {
        let admitted = std::mem::take(&mut *run.world.admitted.lock().unwrap());
        for (number, raft_id) in admitted {
            let node =
                Node::new(newcomer(root.path(), &first, number, (raft_id, run.world.role(number))));
            host(&mut run.sim, &run.world, number, node, seed, Vec::new());
            run.update_heartbeats();
        }
        run.lives()
            .iter()
            .filter(|h| h.leadership().borrow().voters.len() == usize::from(size))
            .count()
            == usize::from(size)
    })?;
    if plan == Plan::Lying {
        run.world.nodes.lock().unwrap().values().for_each(|node| node.disk.lie());
    }
    *run.world.writing.lock().unwrap() = true;
    if plan == Plan::Restoring {
        (0..RESTORES).try_for_each(|_| run.restore_one())?;
    } else {
        run.break_things()?;
    }
    run.heal();
    run.settle()?;
    if plan == Plan::Honest && run.lives().iter().any(|node| !node.reversions().is_empty()) {
        return Err("a sound log is said to have gone back".to_owned());
    }
    let written = run.world.acknowledged.lock().unwrap().len();
    Ok(run.summary(written))
}

/// Returns the limits for outdated claims, from the nodes' timing and the maximum delay of a
/// message.
fn limits(settings: &Settings) -> Limits {
    let Timing { lease_ms, dead_after_ms, .. } = settings.profile.timing();
    let look = 1 + TURN;
    let leads = lease_ms + look;
    Limits { leads, quorate: leads + DELAY + dead_after_ms + look }
}

fn host(
    sim: &mut turmoil::Sim<'_>,
    world: &Arc<World>,
    number: u8,
    node: Node,
    seed: u64,
    admit: Vec<u8>,
) {
    world.nodes.lock().unwrap().insert(number, Arc::new(node));
    let (world, lives) = (Arc::clone(world), std::cell::Cell::new(0));
    sim.host(ip(number), move || {
        lives.set(lives.get() + 1);
        let seed = mixed(seed << 16 | u64::from(number) << 8 | lives.get());
        live(Arc::clone(&world), number, seed, admit.clone())
    });
}

/// Returns the term in which this node leads according to raft, and its id.
fn leads(handle: &crate::Handle) -> Option<(u64, u64)> {
    let metrics = handle.0.proposer.raft.metrics();
    let seen = metrics.borrow_watched();
    // The state alone can be out of date: a leader that has just voted for another node does not
    // lead the new term.
    let own = seen.vote.leader_id.term == seen.current_term
        && seen.vote.leader_id.voted_for == seen.id
        && seen.vote.committed;
    (seen.state == ServerState::Leader && own).then_some((seen.current_term, seen.id))
}

impl Run<'_> {
    fn summary(&self, written: usize) -> String {
        let kind =
            if self.world.witness.lock().unwrap().is_some() { " (one a witness)" } else { "" };
        let Self { size, faults, leaps, elected, .. } = self;
        let (terms, (leads, quorum)) = (self.leaders.len(), self.claims.longest);
        let trace = self.world.hash();
        format!(
            "{size} nodes{kind}, {faults} faults, {leaps} leaps of clocks, {terms} leaders, {elected} just after a leap, \
             claims that outlived their term {leads} ms (of a quorum {quorum} ms), {written} writes, trace {trace:016x}"
        )
    }

    fn lives(&self) -> Vec<crate::Handle> {
        self.world.nodes.lock().unwrap().values().filter_map(|node| node.life()).collect()
    }

    fn until(&mut self, what: &str, mut done: impl FnMut(&mut Self) -> bool) -> Result<(), String> {
        for _ in 0..PATIENCE {
            if done(self) {
                return Ok(());
            }
            self.step()?;
        }
        let seen: Vec<String> =
            self.lives().iter().map(|h| format!("{:?}", h.leadership().borrow())).collect();
        Err(format!("not within {PATIENCE} ms: {what}; {seen:?}"))
    }

    /// Simulates one millisecond, then checks the invariants.
    fn step(&mut self) -> Result<(), String> {
        for node in self.world.nodes.lock().unwrap().values() {
            node.clock.now(self.step + 1);
        }
        self.sim.step().map_err(|e| format!("at {} ms: {e}", self.step))?;
        self.step += 1;
        for handle in self.lives() {
            let Some((term, id)) = leads(&handle) else { continue };
            match self.leaders.insert(term, id) {
                Some(other) if other != id => return Err(format!("two leaders in term {term}")),
                Some(_) => {}
                None => {
                    let after = self.leaped.is_some_and(|at| self.step - at < AFTERWARDS);
                    self.elected += u64::from(after);
                }
            }
        }
        self.hear_claims()?;
        if self.step.is_multiple_of(LOOK) { self.compare() } else { Ok(()) }
    }

    /// Compares the nodes' claims about the leadership.
    fn hear_claims(&mut self) -> Result<(), String> {
        let nodes = self.world.nodes.lock().unwrap().clone();
        let claim = |(number, node): (u8, Arc<Node>)| {
            let handle = node.life()?;
            let told = handle.leadership();
            let told = told.borrow();
            let (term, quorate) = (told.term, told.quorate);
            let me_leader = match self.plan {
                Plan::Honest | Plan::Lying | Plan::Restoring => told.me_leader,
                Plan::Dateless => leads(&handle).is_some_and(|(its, _)| its == term),
            };
            Some(Claim { number, term, me_leader, quorate, own: node.clock.own() })
        };
        let claims: Vec<Claim> = nodes.into_iter().filter_map(claim).collect();
        self.claims.look(self.step, &claims)
    }

    /// Checks that all nodes have applied the same entry at each index.
    fn compare(&mut self) -> Result<(), String> {
        let nodes = self.world.nodes.lock().unwrap().clone();
        for (number, node) in nodes {
            let Some(handle) = node.life() else { continue };
            let applied = *handle.0.proposer.context.machine.applied().borrow();
            let from = self.compared.get(&number).copied().unwrap_or(0);
            for index in from + 1..=applied {
                let Some(entry) = handle.0.log.entry(index) else { continue };
                let known = self.entries.entry(index).or_insert_with(|| entry.clone());
                if *known != entry {
                    return Err(format!("entry {index} is {entry} on n{number}, was {known}"));
                }
            }
            self.compared.insert(number, applied.max(from));
        }
        Ok(())
    }

    /// Updates the simulated heartbeats after crashes and cuts.
    fn update_heartbeats(&self) {
        let nodes = self.world.nodes.lock().unwrap().clone();
        for (to, node) in &nodes {
            for from in nodes.keys().filter(|from| *from != to) {
                let cut = self.cut.contains(&(*from, *to)) || self.cut.contains(&(*to, *from));
                node.hears(&name(*from), !cut && !self.down.contains(from));
            }
        }
    }

    fn any(&mut self) -> u8 {
        1 + u8::try_from(self.dice.below(u64::from(self.size))).unwrap()
    }

    fn crash(&mut self, number: u8) {
        if !self.down.insert(number) {
            return;
        }
        let node = self.world.node(number);
        node.disk.fail(&mut self.dice);
        *node.life.lock().unwrap() = None;
        self.compared.remove(&number);
        self.sim.crash(ip(number));
    }

    fn restart_all(&mut self) {
        for number in std::mem::take(&mut self.down) {
            self.sim.bounce(ip(number));
        }
    }

    fn mend(&mut self) {
        for (from, to) in std::mem::take(&mut self.cut) {
            self.sim.repair_oneway(ip(from), ip(to));
        }
        self.sim.set_max_message_latency(Duration::from_millis(6));
        for node in self.world.nodes.lock().unwrap().values() {
            node.clock.too_fast_by(0);
        }
    }

    /// Makes clocks jump: one, all others, or all but the leader's. In the last case the leader is
    /// also cut off at the same time, so that a new leader is elected while the old one's lease is
    /// still valid by its own clock.
    fn leap(&mut self, one: u8) {
        let kind = self.dice.below(3);
        let one = if kind == 2 { self.leader().unwrap_or(one) } else { one };
        if kind == 2 {
            self.isolate(one);
        }
        for number in 1..=self.size {
            if (number == one) == (kind == 0) && !self.down.contains(&number) {
                self.world.node(number).clock.leap(clock::leap(&mut self.dice));
                self.leaps += 1;
            }
        }
        self.leaped = Some(self.step);
    }

    fn leader(&self) -> Option<u8> {
        let nodes = self.world.nodes.lock().unwrap();
        let leads = |node: &Node| node.life().is_some_and(|h| h.leadership().borrow().me_leader);
        nodes.iter().find(|(_, node)| leads(node)).map(|(number, _)| *number)
    }

    fn isolate(&mut self, one: u8) {
        for number in (1..=self.size).filter(|number| *number != one) {
            self.sim.partition(ip(one), ip(number));
            self.cut.extend([(one, number), (number, one)]);
        }
    }

    /// Makes one clock up to twice as fast as the others, or down to half as fast.
    fn drift(&mut self, one: u8) {
        let (slow, excess) = (self.dice.below(2) == 0, 10 + self.dice.below(91));
        for number in 1..=self.size {
            let fast = (number == one) != slow;
            self.world.node(number).clock.too_fast_by(if fast { excess } else { 0 });
        }
    }

    fn fault(&mut self) {
        let (one, other) = (self.any(), self.any());
        let kind = self.dice.below(10);
        self.world.note(&format!("fault {kind} at {}: {one} {other}", self.step));
        match kind {
            0 | 1 => self.crash(one),
            2 => self.restart_all(),
            3 if one != other => {
                self.sim.partition_oneway(ip(one), ip(other));
                self.cut.insert((one, other));
            }
            4 => self.isolate(one),
            5 => {
                let longest = 40 + self.dice.below(DELAY - 40);
                self.sim.set_max_message_latency(Duration::from_millis(longest));
            }
            6 if self.dice.below(3) == 0 => (1..=self.size).for_each(|number| self.crash(number)),
            8 => self.leap(one),
            9 => self.drift(one),
            _ => {
                self.mend();
                self.restart_all();
            }
        }
        self.faults += 1;
        self.update_heartbeats();
    }

    fn break_things(&mut self) -> Result<(), String> {
        let end = self.step + FAULTS;
        while self.step < end {
            for _ in 0..50 + self.dice.below(PACE) {
                self.step()?;
            }
            self.fault();
        }
        Ok(())
    }

    /// Waits for this many more acknowledged writes.
    fn write(&mut self, more: u64) -> Result<(), String> {
        let count = |run: &Self| run.world.acknowledged.lock().unwrap().len() as u64;
        let goal = count(self) + more;
        self.until("writes go on", |run| count(run) >= goal)
    }

    /// Takes a snapshot of a node, lets the cluster go on, and puts the snapshot back. The leader
    /// may change in between, and all nodes may lose power. The node must notice it and catch up.
    fn restore_one(&mut self) -> Result<(), String> {
        let one = self.any();
        let one = self.leader().filter(|_| self.dice.below(3) == 0).unwrap_or(one);
        let backup = self.world.node(one).back_up();
        if let Some(leader) = self.leader().filter(|_| self.dice.below(2) == 0) {
            self.crash(leader);
            self.pause()?;
        }
        let more = 20 + self.dice.below(80);
        self.write(more)?;
        // The node has to take part in what it will forget.
        let applied = |run: &Self, number| {
            let life = run.world.node(number).life();
            life.map_or(0, |node| *node.0.proposer.context.machine.applied().borrow())
        };
        let goal = (1..=self.size).map(|number| applied(self, number)).max().unwrap_or(0) + 5;
        self.until("the node keeps up", |run| applied(run, one) >= goal)?;
        let recovery = |run: &Self| run.world.node(one).life()?.reversions().remove(&name(one));
        let before = recovery(self);
        if self.dice.below(3) == 0 {
            (1..=self.size).for_each(|number| self.crash(number));
        }
        self.crash(one);
        self.world.node(one).restore(backup);
        self.faults += 1;
        self.pause()?;
        self.until(
            "the restored node notices it and catches up",
            |run| matches!(recovery(run), now @ Some(Recovery::CaughtUp(_)) if now != before),
        )
    }

    /// Lets some time pass, then starts the nodes that are down.
    fn pause(&mut self) -> Result<(), String> {
        self.update_heartbeats();
        for _ in 0..self.dice.below(3 * PACE) {
            self.step()?;
        }
        self.heal();
        Ok(())
    }

    fn heal(&mut self) {
        self.mend();
        self.restart_all();
        self.update_heartbeats();
        self.world.note("healed");
    }

    /// Ends the faults, and checks that every node can write again and that no acknowledged write
    /// is missing on any node.
    fn settle(&mut self) -> Result<(), String> {
        let size = usize::from(self.size);
        let written = |run: &Self| {
            let acknowledged = run.world.acknowledged.lock().unwrap();
            let who = acknowledged.iter().filter_map(|key| key.split('-').next());
            who.fold(BTreeMap::<String, usize>::new(), |mut all, who| {
                *all.entry(who.to_owned()).or_default() += 1;
                all
            })
        };
        let before = written(self);
        let nodes = size - usize::from(self.world.witness.lock().unwrap().is_some());
        self.until("each node gets a write done", |run| {
            let now = written(run);
            now.len() == nodes
                && now.iter().all(|(who, count)| before.get(who).is_none_or(|old| count > old))
        })?;
        *self.world.writing.lock().unwrap() = false;
        let state = |handle: &crate::Handle| -> Arc<State> { Arc::clone(&handle.state().borrow()) };
        self.until("all nodes have the same state", |run| {
            let states: Vec<Arc<State>> = run.lives().iter().map(state).collect();
            states.len() == size && states.windows(2).all(|two| two[0] == two[1])
        })?;
        self.compare()?;
        let witness = self.world.witness.lock().unwrap().map(name);
        self.until("one leads that is no witness", |run| {
            let lives = run.lives();
            let leader = lives.iter().find(|handle| handle.leadership().borrow().me_leader);
            leader.is_some_and(|leader| Some(leader.name()) != witness.as_deref())
        })?;
        let all = state(&self.lives()[0]);
        let attrs = &all.status.nodes[&name(1)].attrs;
        let acknowledged = self.world.acknowledged.lock().unwrap();
        match acknowledged.iter().find(|key| !attrs.contains_key(*key)) {
            Some(lost) => Err(format!("acknowledged write {lost} is lost")),
            None => Ok(()),
        }
    }
}
