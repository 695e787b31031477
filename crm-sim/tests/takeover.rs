//! Simulates two nodes with the real takeover core (ADR-0010) over time: heartbeats, elections,
//! calls that take a while, and fencing that takes effect late, with thousands of random events.
//! The model in `crm-quorum` covers all short sequences of events, and this test covers a few long
//! ones. The same is done with three nodes, where the leader removes a silent voter
//! (`last_man_standing`). The last of the other two may then continue alone.
//!
//! A simulated peer is an evicted one for which a node answers: votes count as granted, and appends
//! as stored.
#![expect(clippy::unwrap_used, reason = "tests fail by panicking")]
#![expect(clippy::print_stdout, reason = "names the seed that breaks")]

use crm_quorum::lineage::{Evidence, Generation, GenerationId, How, RaftId, Relation, relation};
use crm_quorum::takeover::{
    Alarm, BootId, Call, Durable, Effect, Event, Greeting, Identity, Mark, Service, Step, Takeover,
    Voters,
};
use std::collections::{BTreeMap, BTreeSet};

/// Milliseconds between two steps of the simulation.
const TICK: u64 = 10;
const BEAT: u64 = 100;
const DEAD: u64 = 900;
const LEASE: u64 = 400;
/// One of three nodes loses its vote after this many milliseconds of silence, counted from when it
/// was taken for dead.
const WINDOW: u64 = 1_000;
/// Faults are more frequent for this many milliseconds after a change of the members has started.
const MOMENT: u64 = 100;
/// Faults are injected for `FAULTS` milliseconds. Then the cluster has to recover within
/// `PATIENCE`.
const FAULTS: u64 = 60_000;
const PATIENCE: u64 = 60_000;

#[derive(Debug, Clone, PartialEq)]
enum Content {
    Blank,
    Write(u64),
    Begin(Box<Generation>),
    /// The voters, and the nodes that lost their vote and are learners now.
    Members(Vec<BTreeSet<RaftId>>, BTreeSet<RaftId>),
}

#[derive(Debug, Clone, PartialEq)]
struct Entry {
    term: u64,
    content: Content,
}

#[derive(Debug, Clone)]
enum Body {
    Beat,
    Rejoin,
    Vote { term: u64, last: (u64, usize) },
    Voted { term: u64, granted: bool },
    Append { term: u64, log: Vec<Entry>, commit: usize, serves: bool },
    Appended { term: u64, matched: usize },
    Refused,
}

#[derive(Debug, Clone)]
struct Letter {
    due: u64,
    from: RaftId,
    to: RaftId,
    /// The run of the receiver to which it was sent. A heartbeat reaches any run.
    life: Option<u64>,
    call: Call,
    answers: bool,
    greeting: Greeting,
    body: Body,
}

/// A scheduled event.
#[derive(Debug, Clone)]
enum Later {
    Boot(RaftId),
    /// The device switches a node off: the node that requested it, the run of that node, the
    /// target, and its incarnation.
    Fence(RaftId, u64, RaftId, u64),
    Confirm(RaftId, u64, RaftId, u64),
    Stopped(RaftId, u64),
}

struct Node {
    id: RaftId,
    /// All nodes of the cluster.
    all: BTreeSet<RaftId>,
    up: bool,
    boot: u8,
    life: u64,
    // On its disk.
    term: u64,
    voted: RaftId,
    log: Vec<Entry>,
    stored: Durable,
    // In /run.
    mark: Option<Mark>,
    // In memory.
    core: Takeover,
    leads: bool,
    candidate: bool,
    commit: usize,
    granted: BTreeSet<RaftId>,
    matched: BTreeMap<RaftId, usize>,
    learners: BTreeSet<RaftId>,
    acked: BTreeMap<RaftId, u64>,
    heard: BTreeMap<RaftId, u64>,
    missed: BTreeSet<RaftId>,
    /// When this node last heard from a leader that serves.
    signed: u64,
    /// When an election was last postponed.
    stood: u64,
    patience: u64,
    open: BTreeSet<u64>,
}

/// State for the checks that cover all nodes and the whole run.
#[derive(Default)]
struct Laws {
    line: Vec<GenerationId>,
    committed: Vec<Entry>,
    acknowledged: BTreeSet<u64>,
    takeovers: usize,
    fenced: usize,
    /// Takeovers after the third node lost its vote.
    last_man: usize,
    /// Those of them in which that change of the members was not known to be complete.
    cut_short: usize,
}

/// A deliberate fault in the simulation, which the checks have to notice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Flaw {
    /// The device reports success before the node is off.
    Lies,
    /// The core learns that a membership is committed when it is only in the log.
    Hasty,
    /// A leader changes the members even while it does not serve, with simulated votes.
    Eager,
}

struct World {
    now: u64,
    nodes: BTreeMap<RaftId, Node>,
    letters: Vec<Letter>,
    later: Vec<(u64, Later)>,
    /// Pairs of sender and receiver between which nothing arrives.
    cut: BTreeSet<(RaftId, RaftId)>,
    flaw: Option<Flaw>,
    /// Until this time faults are more frequent, because a change of the members has just started
    /// (of three nodes). Otherwise few faults would happen during such a change.
    moment: u64,
    random: u64,
    laws: Laws,
    writes: u64,
}

fn voters(sets: &[BTreeSet<RaftId>], at: usize) -> Voters {
    Voters { sets: sets.to_vec(), at: at as u64 }
}

impl Node {
    fn new(id: RaftId, all: BTreeSet<RaftId>) -> Self {
        let content = Content::Members(vec![all.clone()], BTreeSet::new());
        let founding = Entry { term: 0, content };
        let stored = Durable::new(GenerationId([0; 16]));
        let me = Identity { id, incarnation: 0, boot: BootId([0; 16]) };
        Self {
            id,
            all,
            up: false,
            boot: 0,
            life: 0,
            term: 0,
            voted: 0,
            log: vec![founding],
            stored: stored.clone(),
            mark: None,
            core: Takeover::start(me, stored, None, Voters::default()).0,
            leads: false,
            candidate: false,
            commit: 0,
            granted: BTreeSet::new(),
            matched: BTreeMap::new(),
            learners: BTreeSet::new(),
            acked: BTreeMap::new(),
            heard: BTreeMap::new(),
            missed: BTreeSet::new(),
            signed: 0,
            stood: 0,
            patience: 0,
            open: BTreeSet::new(),
        }
    }

    fn others(&self) -> Vec<RaftId> {
        self.all.iter().copied().filter(|id| *id != self.id).collect()
    }

    /// Returns the last membership in the first `end` entries, and its position.
    fn members(&self, end: usize) -> (Vec<BTreeSet<RaftId>>, usize) {
        let found = self.log[..end].iter().enumerate().rev().find_map(|(at, e)| match &e.content {
            Content::Members(sets, _) => Some((sets.clone(), at + 1)),
            Content::Blank | Content::Write(_) | Content::Begin(_) => None,
        });
        found.unwrap_or_default()
    }

    /// Returns the learners of the last membership.
    fn struck(&self) -> BTreeSet<RaftId> {
        let found = self.log.iter().rev().find_map(|e| match &e.content {
            Content::Members(_, learners) => Some(learners.clone()),
            Content::Blank | Content::Write(_) | Content::Begin(_) => None,
        });
        found.unwrap_or_default()
    }

    /// Returns the nodes to which a leader sends its log: voters and learners that are not
    /// simulated.
    fn called(&self) -> Vec<RaftId> {
        let (sets, _) = self.members(self.log.len());
        let (struck, simulated) = (self.struck(), self.core.simulated_peers());
        let known = |id: &RaftId| {
            sets.iter().any(|s| s.contains(id)) || struck.contains(id) || self.learners.contains(id)
        };
        self.others().into_iter().filter(|id| known(id) && !simulated.contains(id)).collect()
    }

    /// Returns whether this node, its simulated peers and the nodes in `with` are a majority of
    /// every set of voters.
    fn majority(&self, with: &BTreeSet<RaftId>) -> bool {
        let mut have = self.core.simulated_peers();
        have.insert(self.id);
        have.extend(with);
        let (sets, _) = self.members(self.log.len());
        !sets.is_empty() && sets.iter().all(|s| s.intersection(&have).count() * 2 > s.len())
    }

    fn alone(&self) -> bool {
        self.majority(&BTreeSet::new())
    }

    /// Returns when a majority last acknowledged anything to this leader.
    fn proof(&self) -> u64 {
        let since = |time: u64| {
            let with = self.acked.iter().filter(|(_, at)| **at >= time).map(|(id, _)| *id);
            self.majority(&with.collect())
        };
        self.acked.values().copied().filter(|time| since(*time)).max().unwrap_or(0)
    }

    fn lineage(&self) -> Vec<GenerationId> {
        self.core.greeting(self.id).lineage
    }

    fn serves(&self) -> bool {
        self.up && self.core.service() == Service::Full
    }

    fn see_term(&mut self, term: u64) {
        if term > self.term {
            (self.term, self.voted) = (term, 0);
            (self.leads, self.candidate) = (false, false);
            self.learners.clear();
            self.open.clear();
        }
    }

    fn last(&self) -> (u64, usize) {
        (self.log.last().map_or(0, |e| e.term), self.log.len())
    }

    fn power_off(&mut self) {
        let fresh = Self::new(self.id, self.all.clone());
        let old = std::mem::replace(self, fresh);
        (self.boot, self.life, self.stored) = (old.boot, old.life, old.stored);
        (self.term, self.voted, self.log) = (old.term, old.voted, old.log);
    }
}

impl World {
    fn new(size: u64, seed: u64) -> Self {
        let all: BTreeSet<RaftId> = (1..=size).collect();
        let mut world = Self {
            now: 0,
            nodes: all.iter().map(|id| (*id, Node::new(*id, all.clone()))).collect(),
            letters: Vec::new(),
            later: Vec::new(),
            cut: BTreeSet::new(),
            flaw: None,
            moment: 0,
            random: seed,
            laws: Laws::default(),
            writes: 0,
        };
        for id in all {
            world.start(id, true);
        }
        world
    }

    fn ids(&self) -> Vec<RaftId> {
        self.nodes.keys().copied().collect()
    }

    /// Returns a random number below `limit` (splitmix64).
    const fn below(&mut self, limit: u64) -> u64 {
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let z = (self.random ^ (self.random >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (z ^ (z >> 31)) % limit
    }

    fn node(&mut self, id: RaftId) -> &mut Node {
        self.nodes.get_mut(&id).unwrap()
    }

    fn start(&mut self, id: RaftId, boots: bool) {
        let now = self.now;
        let patience = 300 + self.below(100);
        let node = self.node(id);
        if boots {
            node.boot = node.boot.wrapping_add(1);
            node.mark = None;
        }
        node.life += 1;
        node.up = true;
        (node.stood, node.patience) = (now, patience);
        node.heard = node.others().into_iter().map(|id| (id, now)).collect();
        let me = Identity { id, incarnation: node.life, boot: BootId([node.boot; 16]) };
        let (sets, at) = node.members(node.log.len());
        let (core, out) =
            Takeover::start(me, node.stored.clone(), node.mark.clone(), voters(&sets, at));
        node.core = core;
        self.carry_out(id, out);
        self.tell_logged(id, 0);
        self.tell_raft(id);
    }

    fn tell(&mut self, id: RaftId, event: Event) {
        let out = self.node(id).core.handle(event);
        self.carry_out(id, out);
    }

    /// Passes the generations in the log entries from a position on to the core.
    fn tell_logged(&mut self, id: RaftId, from: usize) {
        let log = self.node(id).log.clone();
        for (at, entry) in log.into_iter().enumerate().skip(from) {
            if let Content::Begin(generation) = entry.content {
                self.tell(id, Event::Logged { generations: vec![*generation], at: at as u64 + 1 });
            }
        }
    }

    fn tell_raft(&mut self, id: RaftId) {
        let (now, hasty) = (self.now, self.flaw == Some(Flaw::Hasty));
        let node = self.node(id);
        let proof = if node.leads { node.proof() } else { 0 };
        let leads = node.leads && (node.alone() || now - proof <= LEASE);
        let quorate = leads || now - proof.max(node.signed) <= DEAD;
        let (sets, at) = node.members(node.log.len());
        let (known, known_at) = node.members(if hasty { node.log.len() } else { node.commit });
        let (effective, committed) = (voters(&sets, at), voters(&known, known_at));
        self.tell(id, Event::Voters { effective, committed });
        self.tell(id, Event::Leadership { leads, quorate });
    }

    /// Counts a takeover that a node has just decided on.
    fn note_takeover(&mut self, id: RaftId) {
        let node = &self.nodes[&id];
        let (sets, at) = node.members(node.log.len());
        let change = if sets.len() == 1 { node.members(at - 1).0 } else { sets };
        let sizes: Vec<usize> = change.iter().map(BTreeSet::len).collect();
        let complete = node.core.durable().committed.sets.len() == 1;
        self.laws.takeovers += 1;
        self.laws.last_man += usize::from(sizes == [3, 2]);
        self.laws.cut_short += usize::from(sizes == [3, 2] && !complete);
    }

    fn carry_out(&mut self, id: RaftId, out: Vec<Effect>) {
        for effect in out {
            let soon = self.now + self.below(500);
            let life = self.node(id).life;
            match effect {
                Effect::Store(durable) => {
                    let begins = durable.intent.is_some() && self.node(id).stored.intent.is_none();
                    self.node(id).stored = *durable;
                    if begins {
                        self.note_takeover(id);
                    }
                }
                Effect::Mark(mark) => self.node(id).mark = mark,
                Effect::Fence { peer, incarnation } => {
                    self.later.push((soon, Later::Fence(id, life, peer, incarnation)));
                }
                Effect::Yield { .. } => self.later.push((soon, Later::Stopped(id, life))),
                Effect::AskRejoin { of } => {
                    if of != id {
                        self.send(id, of, Call::Rejoin { empty: false }, Body::Rejoin);
                    }
                }
                Effect::AddLearner(peer) => {
                    let node = self.node(id);
                    if node.learners.insert(peer) {
                        node.matched.remove(&peer);
                    }
                }
                Effect::ChangeMembers(ids) => self.change_members(id, &ids),
                // The simulation asks the core for them when it needs them.
                Effect::SimulatePeers(whom) => {
                    assert_eq!(whom, self.nodes[&id].core.simulated_peers());
                }
                // Steps are carried out with the next heartbeat.
                Effect::Do(_) => {}
                Effect::GiveUp { .. } | Effect::Alarm(_) => {
                    // A late heartbeat also raises doubts about the device.
                    let doubt = matches!(effect, Effect::Alarm(Alarm::FencingDoubtful(_)));
                    assert!(doubt, "a human is asked for: {effect:?}");
                }
            }
        }
    }

    fn change_members(&mut self, id: RaftId, new: &BTreeSet<RaftId>) {
        let node = self.node(id);
        let (sets, at) = node.members(node.log.len());
        if !node.leads || at > node.commit || sets.last() == Some(new) {
            return;
        }
        let mut learners = node.struck();
        learners.retain(|other| !new.contains(other));
        let joint = sets.into_iter().next_back().into_iter().chain([new.clone()]).collect();
        self.append(id, Content::Members(joint, learners));
    }

    /// Starts the second half of a change of the members once the first half is committed.
    fn complete_change(&mut self, id: RaftId) {
        let node = self.node(id);
        let (sets, at) = node.members(node.log.len());
        if let [_, last] = &sets[..]
            && node.leads
            && at <= node.commit
        {
            let (last, learners) = (vec![last.clone()], node.struck());
            self.append(id, Content::Members(last, learners));
        }
    }

    /// Changes the members as a leader that serves does in `crm-membership`. A learner that has
    /// caught up gets its vote back, and one of three voters loses its vote if it is gone.
    fn lead_members(&mut self, id: RaftId) {
        let (now, eager) = (self.now, self.flaw == Some(Flaw::Eager));
        let node = self.node(id);
        let (sets, at) = node.members(node.log.len());
        let [voters] = &sets[..] else { return };
        let may = node.serves() || eager;
        if !node.leads || !may || at > node.commit {
            return;
        }
        let caught_up = |other: &RaftId| {
            let nearly = node.matched.get(other).is_some_and(|m| m + 64 > node.log.len());
            nearly && !node.missed.contains(other) && !voters.contains(other)
        };
        if let Some(other) = node.called().into_iter().find(caught_up) {
            let more = voters.iter().copied().chain([other]).collect();
            return self.change_members(id, &more);
        }
        let gone = |other: &RaftId| now - node.heard[other] > DEAD + WINDOW;
        let gone = node.others().into_iter().find(|other| voters.contains(other) && gone(other));
        if let Some(gone) = gone.filter(|_| voters.len() == 3) {
            let two: BTreeSet<RaftId> = voters.iter().copied().filter(|id| *id != gone).collect();
            let learners = node.struck().into_iter().chain([gone]).collect();
            let joint = vec![voters.clone(), two];
            self.append(id, Content::Members(joint, learners));
        }
    }

    fn append(&mut self, id: RaftId, content: Content) {
        if matches!(content, Content::Members(..)) && self.nodes.len() > 2 {
            self.moment = self.now + MOMENT;
        }
        let node = self.node(id);
        let at = node.log.len();
        node.log.push(Entry { term: node.term, content });
        self.tell_logged(id, at);
        self.advance(id);
    }

    /// Commits what a majority has stored, if this node is the leader.
    fn advance(&mut self, id: RaftId) {
        let node = self.node(id);
        let have = |end: usize| {
            let with = node.matched.iter().filter(|(_, matched)| **matched >= end);
            with.map(|(id, _)| *id).collect()
        };
        let has = |end: usize| node.log[end - 1].term == node.term && node.majority(&have(end));
        let Some(end) = (node.commit + 1..=node.log.len()).rev().find(|end| has(*end)) else {
            return;
        };
        if !node.leads {
            return;
        }
        node.commit = end;
        let (line, prefix) = (node.lineage(), node.log[..end].to_vec());
        let done: BTreeSet<u64> = std::mem::take(&mut node.open);
        assert!(line.starts_with(&self.laws.line), "two generations commit");
        self.laws.line = line;
        let common = prefix.len().min(self.laws.committed.len());
        assert_eq!(prefix[..common], self.laws.committed[..common], "two histories are committed");
        if prefix.len() > common {
            self.laws.committed = prefix;
        }
        let has =
            |number: &u64| self.laws.committed.iter().any(|e| e.content == Content::Write(*number));
        let (yes, no): (BTreeSet<u64>, BTreeSet<u64>) = done.into_iter().partition(has);
        self.laws.acknowledged.extend(yes);
        self.node(id).open = no;
    }

    fn campaign(&mut self, id: RaftId) {
        let patience = 300 + self.below(300);
        let now = self.now;
        let node = self.node(id);
        (node.stood, node.patience) = (now, patience);
        node.term += 1;
        node.voted = id;
        (node.leads, node.candidate) = (false, true);
        node.granted.clear();
        let (term, last) = (node.term, node.last());
        if node.alone() {
            return self.lead(id);
        }
        for other in node.called() {
            self.send(id, other, Call::Vote, Body::Vote { term, last });
        }
    }

    fn lead(&mut self, id: RaftId) {
        let now = self.now;
        let node = self.node(id);
        (node.leads, node.candidate) = (true, false);
        node.matched.clear();
        node.learners.clear();
        node.acked = std::mem::take(&mut node.granted).into_iter().map(|id| (id, now)).collect();
        self.append(id, Content::Blank);
        self.tell_raft(id);
    }

    fn send(&mut self, from: RaftId, to: RaftId, call: Call, body: Body) {
        let (now, way) = (self.now, 1 + self.below(30));
        // Now and then a message takes long.
        let due = now + if self.below(20) == 0 { way * 40 } else { way };
        let life = (call != Call::Heartbeat).then(|| self.nodes[&to].life);
        let greeting = self.nodes[&from].core.greeting(to);
        self.letters.push(Letter { due, from, to, life, call, answers: false, greeting, body });
    }

    fn deliver(&mut self) {
        let now = self.now;
        let (due, under_way) =
            std::mem::take(&mut self.letters).into_iter().partition(|l| l.due <= now);
        self.letters = under_way;
        let due: Vec<Letter> = due;
        for letter in due {
            let node = &self.nodes[&letter.to];
            let other_life = letter.life.is_some_and(|life| life != node.life);
            if !node.up || other_life || self.cut.contains(&(letter.from, letter.to)) {
                continue;
            }
            if letter.answers { self.take_answer(&letter) } else { self.serve(letter) }
        }
    }

    fn serve(&mut self, letter: Letter) {
        let (id, from, now) = (letter.to, letter.from, self.now);
        let node = self.node(id);
        let late = letter.greeting.incarnation < node.core.heard_of(from);
        let (verdict, out) = node.core.receive(letter.call, from, &letter.greeting);
        if letter.call == Call::Heartbeat && !late {
            node.heard.insert(from, now);
            node.missed.remove(&from);
        }
        self.carry_out(id, out);
        if !late {
            self.stale_yields(id, &letter.greeting);
        }
        let said =
            if verdict.is_ok() { self.answer(id, from, letter.body) } else { Some(Body::Refused) };
        self.tell_raft(id);
        let Some(body) = said else { return };
        let greeting = self.nodes[&id].core.greeting(from);
        let due = now + 1 + self.below(30);
        let life = Some(letter.greeting.incarnation);
        self.letters.push(Letter {
            due,
            from: id,
            to: from,
            life,
            call: letter.call,
            answers: true,
            greeting,
            body,
        });
    }

    fn answer(&mut self, id: RaftId, from: RaftId, body: Body) -> Option<Body> {
        let now = self.now;
        let node = self.node(id);
        match body {
            Body::Vote { term, last } => {
                node.see_term(term);
                let granted = term == node.term
                    && (node.voted == 0 || node.voted == from)
                    && last >= node.last();
                if granted {
                    (node.voted, node.stood) = (from, now);
                }
                Some(Body::Voted { term: node.term, granted })
            }
            Body::Append { term, log, commit, serves } => {
                node.see_term(term);
                if term < node.term {
                    return Some(Body::Appended { term: node.term, matched: 0 });
                }
                (node.leads, node.candidate, node.voted, node.stood) = (false, false, from, now);
                node.signed = if serves { now } else { node.signed };
                let same = node.log.iter().zip(&log).take_while(|(a, b)| a == b).count();
                let matched = log.len();
                if same < log.len() {
                    assert!(same >= node.commit, "a committed entry is replaced");
                    node.log = log;
                }
                node.commit = node.commit.max(commit.min(matched));
                if same < matched {
                    self.tell_logged(id, same);
                }
                Some(Body::Appended { term, matched })
            }
            Body::Beat
            | Body::Rejoin
            | Body::Voted { .. }
            | Body::Appended { .. }
            | Body::Refused => None,
        }
    }

    fn take_answer(&mut self, letter: &Letter) {
        let (id, from, now) = (letter.to, letter.from, self.now);
        let node = self.node(id);
        let late = letter.greeting.incarnation < node.core.heard_of(from);
        let (used, out) = node.core.answered(letter.call, from, &letter.greeting);
        self.carry_out(id, out);
        if !late {
            self.stale_yields(id, &letter.greeting);
        }
        let node = self.node(id);
        match letter.body {
            Body::Voted { term, granted } if used => {
                node.see_term(term);
                if granted && term == node.term && node.candidate {
                    node.granted.insert(from);
                    if node.majority(&node.granted) {
                        self.lead(id);
                    }
                }
            }
            Body::Appended { term, matched } if used => {
                node.see_term(term);
                if node.leads && term == node.term {
                    let known = node.matched.entry(from).or_insert(0);
                    *known = matched.max(*known);
                    let up_to_date = *known == node.log.len() && node.learners.contains(&from);
                    node.acked.insert(from, now);
                    self.advance(id);
                    if up_to_date {
                        self.tell(id, Event::CaughtUp { peer: from });
                    }
                }
            }
            _ => {}
        }
        self.tell_raft(id);
    }

    /// Checks, independently of the core, that a node that has just seen a newer lineage does not
    /// serve any more.
    fn stale_yields(&self, id: RaftId, theirs: &Greeting) {
        let node = &self.nodes[&id];
        let stale = relation(&node.lineage(), &theirs.lineage) == Relation::MineStale;
        assert!(!stale || node.core.service() == Service::Denied, "n{id} goes on from a stale log");
    }

    fn come(&mut self, what: &Later) {
        let living = |world: &Self, id, life| {
            let node: &Node = &world.nodes[&id];
            node.up && node.life == life
        };
        match *what {
            Later::Boot(id) => {
                if !self.nodes[&id].up {
                    self.start(id, true);
                }
            }
            Later::Fence(by, life, peer, incarnation) => {
                // The device acts even if the node that requested it is off by now.
                if self.flaw != Some(Flaw::Lies) {
                    self.off(peer);
                    self.laws.fenced += 1;
                }
                let at = self.now + self.below(300);
                self.later.push((at, Later::Confirm(by, life, peer, incarnation)));
            }
            Later::Confirm(by, life, peer, incarnation) if living(self, by, life) => {
                let mut id = [0; 16];
                id[..8].copy_from_slice(&self.now.to_le_bytes());
                id[8] = u8::try_from(by).unwrap();
                let how = How::Device { agent: "fence_sim".to_owned(), device: "d".to_owned() };
                let evidence = Evidence { peer, incarnation, how, at_ms: self.now };
                self.tell(by, Event::Confirmed { evidence, id: GenerationId(id) });
            }
            Later::Stopped(id, life) if living(self, id, life) => self.tell(id, Event::Stopped),
            Later::Confirm(..) | Later::Stopped(..) => {}
        }
    }

    fn off(&mut self, id: RaftId) {
        self.node(id).power_off();
        let at = self.now + 500 + self.below(6_000);
        self.later.push((at, Later::Boot(id)));
    }

    fn fault(&mut self) {
        let ids = self.ids();
        let size = ids.len() as u64;
        let id = 1 + self.below(size);
        let ways = |from: RaftId| ids.iter().map(move |to| (from, *to));
        // With three nodes, one is cut off more often, so that the others take its vote away.
        match self.below(if size == 2 { 12 } else { 16 }) {
            0 | 12 => self.off(id),
            1 => ids.iter().for_each(|id| self.off(*id)),
            2 | 3 if self.nodes[&id].up => {
                // Only the daemon restarts: /run is kept.
                let mark = self.node(id).mark.clone();
                self.node(id).power_off();
                self.node(id).mark = mark;
                self.start(id, false);
            }
            4 | 5 => self.cut.extend(ids.iter().flat_map(|from| ways(*from))),
            6 => self.cut.extend(ways(id)),
            13 | 14 => self.cut.extend(ways(id).flat_map(|(from, to)| [(from, to), (to, from)])),
            15 => drop(self.cut.insert((id, 1 + id % size))),
            7..=10 => self.cut.clear(),
            _ => {}
        }
    }

    /// Returns the average number of ticks between two faults.
    const fn calm(&self) -> u64 {
        if self.now <= self.moment { 10 } else { 60 }
    }

    fn tick(&mut self) {
        self.now += TICK;
        let now = self.now;
        let (due, later) =
            std::mem::take(&mut self.later).into_iter().partition(|(at, _)| *at <= now);
        self.later = later;
        let due: Vec<(u64, Later)> = due;
        due.into_iter().for_each(|(_, what)| self.come(&what));
        self.deliver();
        for id in self.ids() {
            if self.nodes[&id].up {
                self.turn(id);
            }
        }
        self.look();
    }

    /// Runs the timers of a node.
    fn turn(&mut self, id: RaftId) {
        let now = self.now;
        if now.is_multiple_of(BEAT) {
            for other in self.node(id).others() {
                self.send(id, other, Call::Heartbeat, Body::Beat);
            }
            self.tell(id, Event::Tick);
            self.take_step(id);
        }
        let node = self.node(id);
        for peer in node.others() {
            let node = self.node(id);
            if now - node.heard[&peer] > DEAD && node.missed.insert(peer) {
                self.tell(id, Event::Lost { peer });
            }
        }
        let node = self.node(id);
        // As in the daemon, a leader that has lost its vote hands over (ADR-0033).
        let (sets, at) = node.members(node.log.len());
        node.leads &= at > node.commit || sets.iter().any(|voters| voters.contains(&id));
        let acked = node.acked.values().copied().max().unwrap_or(0);
        let silent = now - acked.max(node.stood) > node.patience;
        if !node.leads && silent && node.core.may_elect() && node.core.step().is_none() {
            self.campaign(id);
        }
        if self.nodes[&id].leads && now.is_multiple_of(BEAT / 2) {
            self.replicate(id);
        }
        self.tell_raft(id);
    }

    /// Does the periodic work of a leader.
    fn replicate(&mut self, id: RaftId) {
        self.complete_change(id);
        self.lead_members(id);
        let node = self.node(id);
        let (term, log, commit) = (node.term, node.log.clone(), node.commit);
        let serves = node.serves();
        for other in node.called() {
            let log = log.clone();
            self.send(id, other, Call::Append, Body::Append { term, log, commit, serves });
        }
        if self.below(4) == 0 {
            self.writes += 1;
            let number = self.writes;
            self.node(id).open.insert(number);
            self.append(id, Content::Write(number));
        }
    }

    fn take_step(&mut self, id: RaftId) {
        match self.node(id).core.step() {
            Some(Step::Elect) => self.campaign(id),
            Some(Step::Propose(generation)) => {
                self.append(id, Content::Begin(Box::new(generation)));
            }
            Some(Step::Alone) => {
                self.advance(id);
                self.change_members(id, &BTreeSet::from([id]));
            }
            None => {}
        }
    }

    /// Checks each pair of nodes that serve.
    fn look(&self) {
        let serving: Vec<&Node> = self.nodes.values().filter(|n| n.serves()).collect();
        for one in &serving {
            let (sets, _) = one.members(one.log.len());
            let alone = sets == [BTreeSet::from([one.id])];
            for other in serving.iter().filter(|n| n.id != one.id) {
                let (a, b) = (one.id, other.id);
                assert!(one.lineage() == other.lineage(), "n{a} and n{b} both serve, apart");
                assert!(!alone, "n{a} serves alone, and n{b} serves");
            }
        }
    }

    fn is_well(&self) -> bool {
        let all = vec![self.nodes.keys().copied().collect::<BTreeSet<RaftId>>()];
        let leads = |n: &Node| n.leads && n.commit >= self.laws.committed.len();
        let line = self.nodes[&1].lineage();
        let well = |n: &Node| n.serves() && n.lineage() == line && n.members(n.commit).0 == all;
        self.nodes.values().all(well) && self.nodes.values().any(leads)
    }

    fn told(&self) -> String {
        let node = |n: &Node| {
            let (up, end, service) = (n.up, n.log.len(), n.core.service());
            let line = n.lineage().len();
            format!(
                "n{} up {up} leads {} t{} log {end}/{} gen {line} {service:?} members {:?}",
                n.id,
                n.leads,
                n.term,
                n.commit,
                n.members(end)
            )
        };
        self.nodes.values().map(node).collect::<Vec<_>>().join("; ")
    }

    /// Runs a minute of faults, and then waits until the cluster has recovered.
    fn run(&mut self) {
        while self.now < FAULTS {
            self.tick();
            let calm = self.calm();
            if self.below(calm) == 0 {
                self.fault();
            }
        }
        self.cut.clear();
        let end = self.now + PATIENCE;
        while !self.is_well() {
            assert!(self.now < end, "no way back: {}", self.told());
            self.tick();
        }
        let held = |number: &u64| {
            let write = Content::Write(*number);
            self.nodes.values().any(|n| n.log[..n.commit].iter().any(|e| e.content == write))
        };
        let lost = self.laws.acknowledged.iter().find(|number| !held(number));
        assert_eq!(lost, None, "an acknowledged write is lost");
    }
}

fn sweep(size: u64, seeds: std::ops::Range<u64>) -> Laws {
    let mut all = Laws::default();
    let mut writes = 0;
    for seed in seeds.clone() {
        println!("{size} nodes, seed {seed}");
        let mut world = World::new(size, seed);
        world.run();
        all.takeovers += world.laws.takeovers;
        all.fenced += world.laws.fenced;
        all.last_man += world.laws.last_man;
        all.cut_short += world.laws.cut_short;
        writes += world.laws.acknowledged.len();
    }
    let Laws { takeovers, fenced, last_man, cut_short, .. } = all;
    println!(
        "{size} nodes, {seeds:?}: {fenced} fencings, {takeovers} takeovers ({last_man} after one was struck out, {cut_short} of these in the middle of that), {writes} acknowledged writes"
    );
    assert!(takeovers > 0 && writes > 0);
    all
}

/// Returns whether one of a few seeds detects a deliberate fault.
fn is_found_out(size: u64, flaw: Flaw) -> bool {
    let broken = |seed| {
        let run = move || {
            let mut world = World { flaw: Some(flaw), ..World::new(size, seed) };
            world.run();
        };
        std::panic::catch_unwind(run).is_err()
    };
    (0..100).any(broken)
}

#[test]
fn two_nodes_keep_one_line_through_crashes_cuts_fencings_and_returns() {
    sweep(2, 0..200);
}

#[test]
fn three_nodes_of_which_the_last_one_may_go_on_keep_one_line() {
    let laws = sweep(3, 0..300);
    assert!(laws.last_man > 0, "nobody went on after one was struck out");
    assert!(laws.cut_short > 0, "nobody went on in the middle of striking one out");
}

#[test]
#[ignore = "cargo xtask accept --all"]
fn wide_takeovers() {
    sweep(2, 1_000..6_000);
    let laws = sweep(3, 1_000..6_000);
    assert!(laws.last_man > 0 && laws.cut_short > 0);
}

#[test]
fn a_device_that_lies_is_found_out() {
    assert!(is_found_out(2, Flaw::Lies));
    assert!(is_found_out(3, Flaw::Lies));
}

/// Until the first half of the change is committed, the other two nodes may decide otherwise.
#[test]
fn who_goes_on_before_one_is_struck_out_for_certain_is_found_out() {
    assert!(is_found_out(3, Flaw::Hasty));
}

/// A third node that gets its vote back through a simulated vote could outvote the last node,
/// together with the node whose vote was simulated.
#[test]
fn who_changes_the_members_while_it_goes_on_is_found_out() {
    assert!(is_found_out(3, Flaw::Eager));
}
