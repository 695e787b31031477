//! Who may connect: the volumes that are up, the members of the cluster, and the peers that have to
//! wait.

use super::history::History;
use crate::store::{self, Places};
use crate::volume::{Volume, WeakVolume};
use crm_proto::block::{Connection, Encryption, Members};
use crm_replica::ReplicaId;
use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

pub(super) struct Roster {
    places: Places,
    state: Mutex<State>,
    /// Held while the members are changed and stored.
    storing: Mutex<()>,
}

#[derive(Default)]
struct State {
    volumes: BTreeMap<String, WeakVolume>,
    /// `None` = no control plane has ever named them.
    members: Option<Arc<Members>>,
    /// By volume and node.
    histories: BTreeMap<(String, String), History>,
    /// Calls that did not get through the handshake.
    strangers: History,
}

/// On which terms this node talks to one other.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Terms {
    /// It was removed from the cluster, or never belonged to it.
    pub(super) barred: bool,
    pub(super) encryption: Encryption,
    /// `None` = it has reported no certificate.
    pub(super) keys: Option<Keys>,
}

/// What a TLS connection to one node is made with.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Keys {
    pub(super) dir: PathBuf,
    /// The fingerprints of the certificates of both nodes.
    pub(super) own: String,
    pub(super) theirs: String,
}

impl Terms {
    pub(super) fn allow_plain(&self) -> bool {
        !self.barred && self.encryption != Encryption::Required
    }

    /// Returns the keys with which this node would rather call; `None` = without TLS.
    pub(super) fn wanted(&self) -> Option<&Keys> {
        self.keys.as_ref().filter(|_| self.encryption != Encryption::Off)
    }
}

/// How a connection has ended.
#[derive(Debug)]
pub(super) enum Ending {
    Here,
    Silent,
    Lost(String),
}

/// Returns the number of the replica of `node`.
pub(super) fn replica_of(volume: &Volume, node: &str) -> Option<ReplicaId> {
    let index = volume.spec().replicas.iter().position(|replica| replica.node == node)?;
    u8::try_from(index).ok().map(ReplicaId)
}

impl Roster {
    pub(super) fn new(places: Places) -> Self {
        let path = places.members();
        let members = match std::fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            // Without members nobody connects, until the control plane names them again.
            read => Some(Arc::new(
                read.and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)).unwrap_or_else(
                    |error| {
                        tracing::error!(path = %path.display(), %error, "cannot read the members");
                        Members::default()
                    },
                ),
            )),
        };
        let state = Mutex::new(State { members, ..State::default() });
        Self { places, state, storing: Mutex::default() }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the path of the key that all nodes share.
    pub(super) fn key(&self) -> PathBuf {
        self.places.key()
    }

    pub(super) fn add(&self, volume: &Arc<Volume>) {
        self.lock().volumes.insert(volume.name().to_owned(), Arc::downgrade(volume));
    }

    pub(super) fn remove(&self, volume: &str) {
        let mut state = self.lock();
        state.volumes.remove(volume);
        state.histories.retain(|(name, _), _| name != volume);
    }

    /// Returns a volume that is up.
    pub(super) fn volume(&self, name: &str) -> Option<Arc<Volume>> {
        self.lock().volumes.get(name)?.upgrade().filter(|volume| !volume.is_stopped())
    }

    /// Returns a volume if node `from` is the one that has to call for it.
    pub(super) fn expected(&self, name: &str, from: &str) -> Option<Arc<Volume>> {
        let volume =
            self.volume(name).filter(|volume| !from.is_empty() && *from < *volume.spec().me)?;
        replica_of(&volume, from).map(|_| volume)
    }

    /// Returns whether a volume here expects a call of `from` to `to`.
    pub(super) fn expects(&self, from: &str, to: &str) -> bool {
        let names: Vec<String> = self.lock().volumes.keys().cloned().collect();
        let mut called = names.iter().filter_map(|name| self.expected(name, from));
        called.any(|volume| volume.spec().me == to)
    }

    pub(super) fn set_members(&self, members: Members) -> io::Result<()> {
        let _storing = self.storing.lock().unwrap_or_else(PoisonError::into_inner);
        let bytes = serde_json::to_vec_pretty(&members)?;
        self.lock().members = Some(Arc::new(members));
        store::replace(&self.places.members(), &bytes)
    }

    pub(super) fn terms(&self, me: &str, node: &str) -> Terms {
        let Some(members) = self.lock().members.clone() else { return Terms::default() };
        let Members { tls_dir, certificates, encryption } = &*members;
        let keys = certificates.get(node).filter(|theirs| !theirs.is_empty()).map(|theirs| Keys {
            dir: tls_dir.clone(),
            own: certificates.get(me).cloned().unwrap_or_default(),
            theirs: theirs.clone(),
        });
        Terms { barred: !certificates.contains_key(node), encryption: *encryption, keys }
    }

    fn history<T>(&self, volume: &Volume, node: &str, work: impl FnOnce(&mut History) -> T) -> T {
        work(self.lock().histories.entry((volume.name().to_owned(), node.to_owned())).or_default())
    }

    /// Logs what is wrong with a peer, once. A machine that is off gives several errors in turn.
    pub(super) fn log(&self, volume: &Volume, node: &str, what: &str, why: &str) {
        if self.history(volume, node, |history| history.is_news(&format!("{what}: {why}"))) {
            tracing::warn!(volume = volume.name(), peer = node, why, "{what}");
        }
    }

    pub(super) fn log_stranger(&self, error: &str) {
        if self.lock().strangers.is_news(error) {
            tracing::info!(error, "a call was not taken");
        }
    }

    /// Returns whether a peer has to wait, because its connections keep falling silent. Only a
    /// primary that works without the peer has something to lose by trying.
    pub(super) fn keeps_out(&self, volume: &Volume, node: &str) -> bool {
        let out = self.history(volume, node, |history| history.keeps_out(Instant::now())) && {
            let status = volume.status();
            status.primary && status.suspended.is_none()
        };
        if out {
            let why = "its connections keep falling silent, and each holds up the writes";
            self.log(volume, node, "the peer is tried less often", why);
        }
        out
    }

    /// Records how a connection has ended.
    pub(super) fn ended(&self, volume: &Volume, node: &str, lasted: Duration, ending: Ending) {
        if volume.is_stopped() {
            return;
        }
        let silent = matches!(ending, Ending::Silent);
        self.history(volume, node, |history| history.ended(Instant::now(), lasted, silent));
        let mut peers = volume.status().peers.into_iter();
        let refused = peers.find(|p| p.node == node && p.connection == Connection::StandAlone);
        let (what, why) = match (refused.and_then(|p| p.why), ending) {
            (Some(why), _) => ("the peer is refused", why),
            (None, Ending::Here) => ("connection ended", "closed by this node".to_owned()),
            (None, Ending::Silent) => ("connection lost", "the peer fell silent".to_owned()),
            (None, Ending::Lost(why)) => ("connection lost", why),
        };
        self.log(volume, node, what, &why);
    }
}
