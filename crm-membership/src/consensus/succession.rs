//! Runs `crm_quorum::takeover` on this node (ADR-0010). Stores what it requests before anything
//! that follows is visible to other nodes, passes its steps on to raft, and provides the greeting
//! for every call.
//!
//! Writes two files: `takeover.json` in the data directory, and `mark.json` in the run directory,
//! which a reboot empties.

use crm_host::durable;
use crm_quorum::lineage::{Evidence, Generation, GenerationId, RaftId};
use crm_quorum::takeover::{
    BootId, Call, Durable, Effect, Event, Foreign, Greeting, Identity, Mark, Order, Refusal,
    Refused, Service, State, Takeover, Voters,
};
use serde::de::DeserializeOwned;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use tokio::sync::{mpsc, watch};
use uuid::Uuid;

pub(crate) const FILE: &str = "takeover.json";
pub(crate) const MARK: &str = "mark.json";
/// The mark of the first release. It has the id of a boot in which the node was in a quorum.
const FIRST_MARK: &str = "current";

/// The takeover's decisions that the other parts of the node depend on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Brief {
    pub(crate) service: Service,
    pub(crate) stale: bool,
    pub(crate) may_elect: bool,
    pub(crate) since_boot: bool,
}

/// This node's takeover state and the generations of the cluster, for people.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Standing {
    /// The takeover state.
    pub state: State,
    /// The generations in the log, oldest first.
    pub generations: Vec<Generation>,
    /// The generations as text, one sentence each.
    pub told: Vec<String>,
}

#[derive(Debug)]
struct Inside {
    core: Takeover,
    /// Why a decision could not be stored. Nothing that depends on it may happen then.
    broken: Option<String>,
}

/// The takeover of this node, with its files.
#[derive(Debug)]
pub(crate) struct Succession {
    inside: Mutex<Inside>,
    raft_id: RaftId,
    incarnation: u64,
    durable: PathBuf,
    mark: PathBuf,
    brief: watch::Sender<Brief>,
    effects: mpsc::UnboundedSender<Effect>,
    failure: watch::Sender<Option<String>>,
}

/// What [`Succession::open`] needs.
pub(crate) struct Begin<'a> {
    pub(crate) data_dir: &'a Path,
    pub(crate) run_dir: &'a Path,
    pub(crate) raft_id: RaftId,
    pub(crate) incarnation: u64,
    pub(crate) cluster: GenerationId,
    /// The last membership in the log or the snapshot.
    pub(crate) effective: Voters,
    /// The generations in the log and the snapshot, and the index of the last one.
    pub(crate) logged: (Vec<Generation>, u64),
    pub(crate) failure: watch::Sender<Option<String>>,
}

fn read<T: DeserializeOwned>(path: &Path) -> io::Result<Option<T>> {
    match std::fs::read(path) {
        Ok(bytes) => {
            let bad = |e| io::Error::other(format!("`{}` is damaged: {e}", path.display()));
            serde_json::from_slice(&bytes).map(Some).map_err(bad)
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

fn boot_id() -> io::Result<BootId> {
    let id: GenerationId = crm_host::boot_id()?.parse().map_err(io::Error::other)?;
    Ok(BootId(id.0))
}

/// Replaces the mark of the first release, if there is one, by one of today. Without it, a node
/// that is upgraded in a minority would keep its resources, as if it had just booted.
fn adopt_first_mark(
    run_dir: &Path,
    raft_id: RaftId,
    boot: BootId,
    stored: &Durable,
) -> io::Result<Option<Mark>> {
    let first = run_dir.join(FIRST_MARK);
    let text = match std::fs::read_to_string(&first) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    let in_this_boot = text.trim().parse::<GenerationId>().is_ok_and(|id| id.0 == boot.0);
    let head = stored.lineage.ids().last().copied().filter(|_| in_this_boot);
    let mark = head.map(|head| Mark::without_peer(boot, head));
    if let Some(mark) = &mark {
        durable::replace(&run_dir.join(MARK), &serde_json::to_vec(&(raft_id, mark))?, 0o600)?;
    }
    durable::remove(&first)?;
    Ok(mark)
}

/// Returns a new random identifier for a generation.
pub(crate) fn new_id() -> GenerationId {
    GenerationId(*Uuid::new_v4().as_bytes())
}

impl Succession {
    /// Starts the takeover with its stored state. A damaged mark is ignored; a damaged
    /// `takeover.json` is an error.
    pub(crate) fn open(begin: Begin<'_>) -> io::Result<(Self, mpsc::UnboundedReceiver<Effect>)> {
        let (durable, mark) = (begin.data_dir.join(FILE), begin.run_dir.join(MARK));
        let stored = read(&durable)?.unwrap_or_else(|| Durable::new(begin.cluster));
        // A mark from an earlier membership of this machine does not count.
        let found: Option<(RaftId, Mark)> = read(&mark).unwrap_or_else(|error| {
            tracing::warn!(%error, "no mark");
            None
        });
        let boot = boot_id()?;
        let found = match found.filter(|(id, _)| *id == begin.raft_id) {
            Some((_, mark)) => {
                durable::remove(&begin.run_dir.join(FIRST_MARK))?;
                Some(mark)
            }
            None => adopt_first_mark(begin.run_dir, begin.raft_id, boot, &stored)?,
        };
        let me = Identity { id: begin.raft_id, incarnation: begin.incarnation, boot };
        let (core, out) = Takeover::start(me, stored, found, begin.effective);
        let (effects, queue) = mpsc::unbounded_channel();
        let brief = watch::Sender::new(brief_of(&core));
        let failure = begin.failure;
        let inside = Mutex::new(Inside { core, broken: None });
        let (raft_id, incarnation) = (begin.raft_id, begin.incarnation);
        let succession =
            Self { inside, raft_id, incarnation, durable, mark, brief, effects, failure };
        succession.act(|_| ((), out));
        let (generations, at) = begin.logged;
        succession.handle(Event::Logged { generations, at });
        Ok((succession, queue))
    }

    fn inside(&self) -> MutexGuard<'_, Inside> {
        self.inside.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs `f` on the takeover and carries out its effects. Everything that has to be stored is
    /// stored when this returns.
    fn act<T>(&self, f: impl FnOnce(&mut Takeover) -> (T, Vec<Effect>)) -> T {
        let mut inside = self.inside();
        let (result, out) = f(&mut inside.core);
        for effect in out {
            if inside.broken.is_some() {
                break;
            }
            let done = match effect {
                Effect::Store(durable) => self.put(&self.durable, &*durable),
                Effect::Mark(Some(mark)) => self.put(&self.mark, &(self.raft_id, mark)),
                Effect::Mark(None) => durable::remove(&self.mark),
                other => {
                    if self.effects.send(other).is_err() {
                        tracing::debug!("the membership ends");
                    }
                    Ok(())
                }
            };
            if let Err(error) = done {
                let why = format!("cannot store how this node stands with its peer: {error}");
                tracing::error!(why);
                self.failure.send_replace(Some(why.clone()));
                inside.broken = Some(why);
            }
        }
        let mut next = brief_of(&inside.core);
        if inside.broken.is_some() {
            next.service = Service::Denied;
            next.may_elect = false;
        }
        self.brief.send_if_modified(|shown| std::mem::replace(shown, next) != next);
        result
    }

    fn put<T: serde::Serialize>(&self, path: &Path, value: &T) -> io::Result<()> {
        durable::replace(path, &serde_json::to_vec(value)?, 0o600)
    }

    pub(crate) fn handle(&self, event: Event) {
        self.act(|core| ((), core.handle(event)));
    }

    pub(crate) fn order(&self, order: Order) -> Result<(), Refused> {
        self.act(|core| match core.order(order) {
            Ok(out) => (Ok(()), out),
            Err(refused) => (Err(refused), Vec::new()),
        })
    }

    pub(crate) fn greeting(&self, to: RaftId) -> Greeting {
        self.inside().core.greeting(to)
    }

    /// Checks whether a call may be served.
    pub(crate) fn receive(
        &self,
        call: Call,
        from: RaftId,
        greeting: &Greeting,
    ) -> Result<(), Refusal> {
        let verdict = self.act(|core| core.receive(call, from, greeting));
        if self.inside().broken.is_some() { Err(Refusal::NotNow) } else { verdict }
    }

    /// Returns whether an answer may be used.
    pub(crate) fn answered(&self, call: Call, from: RaftId, greeting: &Greeting) -> bool {
        self.act(|core| core.answered(call, from, greeting)) && self.inside().broken.is_none()
    }

    /// Returns whether this node answers raft's calls in place of `peer`, which is off.
    pub(crate) fn is_simulated(&self, peer: RaftId) -> bool {
        let inside = self.inside();
        inside.broken.is_none() && inside.core.simulated_peers().contains(&peer)
    }

    pub(crate) fn brief(&self) -> Brief {
        *self.brief.borrow()
    }

    pub(crate) fn briefs(&self) -> watch::Receiver<Brief> {
        self.brief.subscribe()
    }

    /// Returns the incarnation of this daemon.
    pub(crate) const fn incarnation(&self) -> u64 {
        self.incarnation
    }

    /// Returns the newest known incarnation of a peer.
    pub(crate) fn heard_of(&self, peer: RaftId) -> u64 {
        self.inside().core.heard_of(peer)
    }

    /// Records the confirmation, by a device or a person, that a peer was off.
    pub(crate) fn confirmed(&self, evidence: Evidence) {
        self.handle(Event::Confirmed { evidence, id: new_id() });
    }

    pub(crate) fn standing(&self, name: impl Fn(RaftId) -> String) -> Standing {
        let inside = self.inside();
        let generations = inside.core.durable().lineage.generations().to_vec();
        let told = generations.iter().map(|g| g.words(&name)).collect();
        Standing { state: inside.core.state(name), generations, told }
    }

    /// Returns the other side, if the cluster has diverged.
    pub(crate) fn foreign(&self) -> Option<Foreign> {
        self.inside().core.durable().diverged.clone()
    }

    /// Returns the generations of this node's history, oldest first.
    pub(crate) fn generations(&self) -> Vec<GenerationId> {
        self.inside().core.durable().lineage.ids()
    }

    /// Returns whether a takeover is decided but not complete. Until it is, this node also casts
    /// the vote of the peer that is off.
    pub(crate) fn is_taking_over(&self) -> bool {
        self.inside().core.step().is_some()
    }

    pub(crate) fn busy(&self) -> bool {
        let core = &self.inside().core;
        core.step().is_some() || core.wants_rejoin().is_some()
    }
}

fn brief_of(core: &Takeover) -> Brief {
    Brief {
        service: core.service(),
        stale: core.is_stale(),
        may_elect: core.may_elect(),
        since_boot: core.since_boot(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether a node of three knows, after its start, that it was in a quorum since it
    /// booted.
    fn starts(dir: &Path) -> bool {
        let cluster = GenerationId([7; 16]);
        let begin = Begin {
            data_dir: dir,
            run_dir: dir,
            raft_id: 1,
            incarnation: 1,
            cluster,
            effective: Voters { sets: vec![[1, 2, 3].into()], at: 1 },
            logged: (Vec::new(), 0),
            failure: watch::Sender::new(None),
        };
        Succession::open(begin).unwrap().0.brief().since_boot
    }

    #[test]
    fn the_mark_of_the_first_release_counts_after_an_upgrade() {
        let dir = tempfile::tempdir().unwrap();
        let first = dir.path().join(FIRST_MARK);
        assert!(!starts(dir.path()));
        std::fs::write(&first, "00000000-0000-0000-0000-000000000001").unwrap();
        assert!(!starts(dir.path()), "written before a reboot");
        std::fs::write(&first, crm_host::boot_id().unwrap() + "\n").unwrap();
        assert!(starts(dir.path()));
        assert!(!first.exists() && starts(dir.path()), "it became a mark of today");
    }
}
