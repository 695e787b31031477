//! The state machine of raft. It applies commands to `crm_core::store::State`, publishes the state
//! after each batch, and keeps one snapshot file.
//!
//! Format of the file: `magic (8) | crc32c (4, little endian) | postcard of Image`.

use super::types::{LogId, Reply, Snapshot, SnapshotData, SnapshotMeta, StoredMembership, Types};
use crate::consensus::succession::Succession;
use crm_core::store::{Command, LEVEL, Outcome, State};
use crm_host::durable;
use crm_quorum::lineage::Generation;
use crm_quorum::takeover::Event;
use futures::{Stream, TryStreamExt};
use openraft::EntryPayload;
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use tokio::sync::watch;
use uuid::Uuid;

/// Number of stored outcomes. A repeated proposal gets its first outcome again, so this must exceed
/// the number of proposals in flight.
const OUTCOMES_KEPT: usize = 512;
/// Name of the snapshot's file in the data directory.
pub(crate) const FILE: &str = "raft.snapshot";
const MAGIC: &[u8; 8] = b"CRMSNAP\x01";

/// The content of a snapshot. The state is JSON so that its format can grow, like that of the
/// commands.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct Image {
    applied: Option<LogId>,
    membership: StoredMembership,
    /// The generations, with the indexes of their entries.
    generations: Vec<(u64, Generation)>,
    outcomes: VecDeque<(Uuid, Outcome)>,
    state: Vec<u8>,
}

#[derive(Debug)]
struct Inside {
    applied: Option<LogId>,
    membership: StoredMembership,
    generations: Vec<(u64, Generation)>,
    outcomes: VecDeque<(Uuid, Outcome)>,
    state: Arc<State>,
    snapshot: Option<(SnapshotMeta, Vec<u8>)>,
}

/// Where the snapshot is stored. After a failure, either the new or the previous one is complete.
#[derive(Debug, Clone)]
pub(crate) enum Shelf {
    File(PathBuf),
    #[cfg(test)]
    Memory(Arc<Mutex<Option<Vec<u8>>>>),
}

impl Shelf {
    fn read(&self) -> io::Result<Option<Vec<u8>>> {
        match self {
            Self::File(path) => match std::fs::read(path) {
                Ok(bytes) => Ok(Some(bytes)),
                Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
                Err(error) => Err(error),
            },
            #[cfg(test)]
            Self::Memory(file) => Ok(file.lock().unwrap_or_else(PoisonError::into_inner).clone()),
        }
    }

    async fn replace(&self, bytes: Vec<u8>) -> io::Result<()> {
        match self {
            Self::File(path) => {
                let path = path.clone();
                let write = move || durable::replace(&path, &bytes, 0o600);
                tokio::task::spawn_blocking(write).await.map_err(broken)?
            }
            #[cfg(test)]
            Self::Memory(file) => {
                *file.lock().unwrap_or_else(PoisonError::into_inner) = Some(bytes);
                Ok(())
            }
        }
    }
}

/// Raft with our types, log and state machine.
pub(crate) type Raft = openraft::Raft<Types, Machine>;

/// The state machine of one node. Clones share it.
#[derive(Debug, Clone)]
pub(crate) struct Machine {
    inside: Arc<Mutex<Inside>>,
    shelf: Shelf,
    states: watch::Sender<Arc<State>>,
    applied: watch::Sender<u64>,
    succession: Arc<OnceLock<Arc<Succession>>>,
}

fn broken(error: impl std::fmt::Display) -> io::Error {
    io::Error::other(error.to_string())
}

impl Machine {
    /// Opens the state from the last snapshot in `dir`, or an empty one.
    pub(crate) fn open(dir: &Path) -> io::Result<Self> {
        Self::on(Shelf::File(dir.join(FILE)))
    }

    /// Opens the state from the stored snapshot, or an empty one.
    pub(crate) fn on(shelf: Shelf) -> io::Result<Self> {
        let mut inside = Inside {
            applied: None,
            membership: StoredMembership::default(),
            generations: Vec::new(),
            outcomes: VecDeque::new(),
            state: Arc::new(State::default()),
            snapshot: None,
        };
        if let Some(bytes) = shelf.read()? {
            inside.adopt(unwrap_file(&shelf, &bytes)?)?;
        }
        let states = watch::Sender::new(Arc::clone(&inside.state));
        let applied = watch::Sender::new(inside.applied.as_ref().map_or(0, |id| id.index));
        Ok(Self {
            inside: Arc::new(Mutex::new(inside)),
            shelf,
            states,
            applied,
            succession: Arc::default(),
        })
    }

    /// Returns the state, updated after each batch.
    pub(crate) fn states(&self) -> watch::Receiver<Arc<State>> {
        self.states.subscribe()
    }

    /// Returns the index of the last entry applied on this node.
    pub(crate) fn applied(&self) -> watch::Receiver<u64> {
        self.applied.subscribe()
    }

    /// Returns the id of the last applied entry.
    pub(crate) fn last_applied(&self) -> Option<LogId> {
        self.inside().applied
    }

    /// Returns the generations in the state, with the indexes of their entries.
    pub(crate) fn generations(&self) -> Vec<(u64, Generation)> {
        self.inside().generations.clone()
    }

    /// Returns the last applied membership.
    pub(crate) fn membership(&self) -> StoredMembership {
        self.inside().membership.clone()
    }

    /// Reports the generations of an installed snapshot to `succession`, before the snapshot is
    /// acknowledged.
    pub(crate) fn report_to(&self, succession: &Arc<Succession>) {
        if self.succession.set(Arc::clone(succession)).is_err() {
            tracing::error!("the state machine has a listener for its generations already");
        }
    }

    fn inside(&self) -> MutexGuard<'_, Inside> {
        self.inside.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn publish(&self) {
        let (state, index) = {
            let inside = self.inside();
            (Arc::clone(&inside.state), inside.applied.as_ref().map_or(0, |id| id.index))
        };
        self.states.send_if_modified(|shown| {
            let news = !Arc::ptr_eq(shown, &state);
            *shown = state;
            news
        });
        self.applied.send_replace(index);
    }

    async fn persist(&self, image: Vec<u8>) -> io::Result<Vec<u8>> {
        let mut file = MAGIC.to_vec();
        file.extend_from_slice(&crc32c::crc32c(&image).to_le_bytes());
        file.extend_from_slice(&image);
        self.shelf.replace(file).await?;
        Ok(image)
    }
}

fn unwrap_file<'a>(shelf: &Shelf, bytes: &'a [u8]) -> io::Result<&'a [u8]> {
    let place = match shelf {
        Shelf::File(path) => path.as_path(),
        #[cfg(test)]
        Shelf::Memory(_) => Path::new("memory"),
    };
    let damaged = |why: &str| {
        broken(format!("snapshot `{}` is damaged: {why}; rejoin this node", place.display()))
    };
    let rest = bytes.strip_prefix(MAGIC.as_slice()).ok_or_else(|| damaged("unknown format"))?;
    let (sum, image) = rest.split_first_chunk::<4>().ok_or_else(|| damaged("too short"))?;
    if u32::from_le_bytes(*sum) != crc32c::crc32c(image) {
        return Err(damaged("checksum does not match"));
    }
    Ok(image)
}

fn read_image(bytes: &[u8]) -> io::Result<(Image, State)> {
    let image: Image = postcard::from_bytes(bytes).map_err(broken)?;
    let state = serde_json::from_slice(&image.state).map_err(broken)?;
    Ok((image, state))
}

impl Inside {
    fn adopt(&mut self, bytes: &[u8]) -> io::Result<()> {
        let (image, state) = read_image(bytes)?;
        self.state = Arc::new(state);
        self.applied = image.applied;
        self.membership = image.membership;
        self.generations = image.generations;
        self.outcomes = image.outcomes;
        self.snapshot = Some((self.meta(), bytes.to_vec()));
        Ok(())
    }

    fn meta(&self) -> SnapshotMeta {
        SnapshotMeta { last_log_id: self.applied, last_membership: self.membership.clone() }
    }

    fn image(&self) -> io::Result<Vec<u8>> {
        let image = Image {
            applied: self.applied,
            membership: self.membership.clone(),
            generations: self.generations.clone(),
            outcomes: self.outcomes.clone(),
            state: serde_json::to_vec(&*self.state).map_err(broken)?,
        };
        postcard::to_stdvec(&image).map_err(broken)
    }

    /// Records a new generation. A repeated proposal of it changes nothing.
    fn begin(&mut self, at: u64, generation: &Generation) {
        if self.generations.iter().any(|(_, known)| known.id == generation.id) {
            return;
        }
        self.generations.push((at, generation.clone()));
        Arc::make_mut(&mut self.state).note_takeover(generation.by, at);
        if generation.cause.may_lack_history() {
            Arc::make_mut(&mut self.state).begin_forced(generation.by);
        }
    }

    /// Applies a command once. A repeated one gets the outcome of the first time.
    fn apply(&mut self, request: &super::Request) -> io::Result<Outcome> {
        if let Some((_, outcome)) = self.outcomes.iter().rev().find(|(id, _)| *id == request.id) {
            return Ok(outcome.clone());
        }
        // If the log needs a newer crm, stop here: even commands that can be decoded may have
        // another meaning.
        self.state.may_run(LEVEL).map_err(broken)?;
        let command: Command = serde_json::from_slice(&request.command).map_err(|e| {
            broken(format!("a committed command is unknown to this version of crm: {e}"))
        })?;
        let state = Arc::make_mut(&mut self.state);
        let had_ids = state.has_ids();
        let outcome = state.apply(command);
        let was_forced = || self.generations.iter().any(|(_, one)| one.cause.may_lack_history());
        if !had_ids && state.has_ids() && was_forced() {
            state.recall_forced();
        }
        self.outcomes.push_back((request.id, outcome.clone()));
        if self.outcomes.len() > OUTCOMES_KEPT {
            self.outcomes.pop_front();
        }
        Ok(outcome)
    }
}

impl RaftSnapshotBuilder<Types> for Machine {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let (meta, image) = {
            let inside = self.inside();
            (inside.meta(), inside.image()?)
        };
        let image = self.persist(image).await?;
        self.inside().snapshot = Some((meta.clone(), image.clone()));
        Ok(Snapshot { meta, snapshot: io::Cursor::new(image) })
    }
}

impl RaftStateMachine<Types> for Machine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let inside = self.inside();
        Ok((inside.applied, inside.membership.clone()))
    }

    /// Applies a batch. Replies are sent after the new state is published, so that a proposer finds
    /// its change in the state.
    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + openraft::OptionalSend,
    {
        let mut answers = Vec::new();
        while let Some((entry, responder)) = entries.try_next().await? {
            let outcome = {
                let mut inside = self.inside();
                inside.applied = Some(entry.log_id);
                match &entry.payload {
                    EntryPayload::Blank => None,
                    EntryPayload::Normal(request) => match &request.generation {
                        Some(generation) => {
                            inside.begin(entry.log_id.index, generation);
                            None
                        }
                        None => Some(inside.apply(request)?),
                    },
                    EntryPayload::Membership(membership) => {
                        inside.membership =
                            StoredMembership::new(Some(entry.log_id), membership.clone());
                        None
                    }
                }
            };
            if let Some(responder) = responder {
                answers.push((responder, Reply { outcome }));
            }
        }
        self.publish();
        for (responder, reply) in answers {
            responder.send(reply);
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(
        &mut self,
        _meta: &SnapshotMeta,
        snapshot: SnapshotData,
    ) -> io::Result<()> {
        let image = snapshot.into_inner();
        // Decode it first, so that a damaged snapshot does not replace a good one.
        read_image(&image)?;
        let image = self.persist(image).await?;
        self.inside().adopt(&image)?;
        if let Some(succession) = self.succession.get() {
            let found = self.generations();
            let at = found.last().map_or(0, |(at, _)| *at);
            let generations = found.into_iter().map(|(_, g)| g).collect();
            succession.handle(Event::Logged { generations, at });
        }
        self.publish();
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        let kept = self.inside().snapshot.clone();
        Ok(kept.map(|(meta, image)| Snapshot { meta, snapshot: io::Cursor::new(image) }))
    }
}

#[cfg(test)]
mod formats;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::consensus::Request;
    use crm_core::cib::Site;
    use crm_core::storage::{DUE, Made, PoolDisk};
    use crm_core::store::{Build, LEVEL_OF_IDS, Member};
    use crm_quorum::lineage::{Cause, GenerationId};

    fn found(id: u128) -> Request {
        let command = Command::Found { name: "lab".into(), uuid: "u".into() };
        let command = serde_json::to_vec(&command).unwrap();
        Request { id: Uuid::from_u128(id), ..Request::of(command) }
    }

    #[test]
    fn repeated_proposal_gets_its_first_answer() {
        let dir = tempfile::tempdir().unwrap();
        let machine = Machine::open(dir.path()).unwrap();
        let mut inside = machine.inside();
        let first = inside.apply(&found(1)).unwrap();
        assert!(matches!(first, Outcome::Done { .. }));
        assert_eq!(inside.apply(&found(1)).unwrap(), first);
        assert!(matches!(inside.apply(&found(2)).unwrap(), Outcome::Refused { .. }));
    }

    #[test]
    fn unknown_command_stops_the_node_instead_of_being_skipped() {
        let dir = tempfile::tempdir().unwrap();
        let machine = Machine::open(dir.path()).unwrap();
        let request = Request::of(b"{\"Dance\":{}}".to_vec());
        assert!(machine.inside().apply(&request).unwrap_err().to_string().contains("unknown"));
    }

    #[test]
    fn nothing_is_applied_beyond_the_level_that_this_build_knows() {
        let dir = tempfile::tempdir().unwrap();
        let machine = Machine::open(dir.path()).unwrap();
        let apply = |command: &Command| {
            let request = Request::of(serde_json::to_vec(command).unwrap());
            machine.inside().apply(&request)
        };
        let (node, member) = ("n1".to_owned(), Member::new(1, "n1:1".into()));
        apply(&Command::SetMember { name: node.clone(), member }).unwrap();
        let build = Build { level: LEVEL + 1, version: "9".into() };
        apply(&Command::Build { node, raft_id: 1, build }).unwrap();
        let refused = apply(&Command::Disarm { disarmed: None }).unwrap_err().to_string();
        assert!(refused.contains("this crm knows"), "{refused}");
    }

    /// The deletion may have been undone in the history that the forced log lacks.
    #[test]
    fn a_forced_generation_keeps_deleted_disks_as_soon_as_the_level_allows_it() {
        for level in [LEVEL_OF_IDS - 1, LEVEL_OF_IDS] {
            let dir = tempfile::tempdir().unwrap();
            let machine = Machine::open(dir.path()).unwrap();
            let apply = |command: &Command| {
                let request = Request::of(serde_json::to_vec(command).unwrap());
                machine.inside().apply(&request).unwrap()
            };
            let build = |level| Command::Build {
                node: "n1".to_owned(),
                raft_id: 1,
                build: Build { level, version: "9".into() },
            };
            let member = Member::new(1, "n1:1".into());
            apply(&Command::SetMember { name: "n1".to_owned(), member });
            apply(&build(level));
            let disk = PoolDisk::new(Site::parse("directory:/p").unwrap(), "r0", DUE, 1);
            let disk = PoolDisk { abandoned: true, made: Made::For(1), ..disk };
            let disks = [("n1".to_owned(), [("/p/r0".to_owned(), disk)].into())].into();
            Arc::make_mut(&mut Arc::make_mut(&mut machine.inside().state).storage).disks = disks;
            let is_spare = || machine.inside().state.is_spare("n1", "/p/r0", &[].into());

            let cause = Cause::Forced { operator: "root".to_owned() };
            let id = GenerationId([1; 16]);
            let forced = Generation { number: 1, id, by: 1, evicted: [].into(), cause, at_ms: 0 };
            machine.inside().begin(9, &forced);
            assert_eq!(is_spare(), level < LEVEL_OF_IDS);
            apply(&build(LEVEL_OF_IDS));
            assert!(!is_spare(), "forced at level {level}");
        }
    }

    #[tokio::test]
    async fn snapshot_survives_a_restart_and_damage_is_noticed() {
        let dir = tempfile::tempdir().unwrap();
        let mut machine = Machine::open(dir.path()).unwrap();
        machine.inside().apply(&found(1)).unwrap();
        machine.build_snapshot().await.unwrap();
        let again = Machine::open(dir.path()).unwrap();
        assert_eq!(again.states().borrow().cluster_name, "lab");
        // The outcome from before the snapshot is still stored.
        assert!(matches!(again.inside().apply(&found(1)).unwrap(), Outcome::Done { .. }));

        let path = dir.path().join(FILE);
        let mut bytes = std::fs::read(&path).unwrap();
        let last = bytes.len() - 1;
        bytes[last] ^= 1;
        std::fs::write(&path, &bytes).unwrap();
        let refused = Machine::open(dir.path()).unwrap_err().to_string();
        assert!(refused.contains("checksum"), "{refused}");
    }
}
