//! Changes this node's addresses while it runs. The node first listens on the new addresses, the
//! other members test them, node.yaml is written and the cluster is informed. Only then are the old
//! addresses closed. After any failure everything is as before.

use crate::authority::proposer::{ProposeError, Proposer};
use crate::settings::{Addresses, Settings, SettingsError};
use crate::transport::address_probe;
use crate::transport::heartbeat::Heartbeats;
use crate::transport::listen::Ears;
use crate::transport::listen::ListenError;
use crm_core::store::{Command, Outcome};
use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::Arc;
use thiserror::Error;
use tokio::sync::{Mutex, mpsc};

/// Why a node's addresses were not changed. Nothing has changed then.
#[derive(Debug, Error)]
pub enum MoveError {
    /// The addresses are not allowed.
    #[error("{why}")]
    Refused {
        /// Why.
        why: String,
    },
    /// The node cannot listen on them.
    #[error(transparent)]
    Listen(#[from] ListenError),
    /// The sockets cannot be duplicated.
    #[error("cannot use the new sockets")]
    Sockets(#[from] io::Error),
    /// The settings file cannot be read or written.
    #[error(transparent)]
    File(#[from] SettingsError),
    /// The cluster was not informed, or the outcome is unknown. This node then reports its old
    /// addresses again.
    #[error("the cluster was not told")]
    Tell(#[from] ProposeError),
}

/// The sockets on which this node listens, and the means to change them.
#[derive(Debug)]
pub(crate) struct Doors {
    ears: Mutex<Ears>,
    /// Sends the listeners that replace the present ones.
    serve: mpsc::UnboundedSender<Vec<tokio::net::TcpListener>>,
}

impl Doors {
    pub(crate) fn new(
        ears: Ears,
        serve: mpsc::UnboundedSender<Vec<tokio::net::TcpListener>>,
    ) -> Self {
        Self { ears: Mutex::new(ears), serve }
    }

    /// Closes the sockets, because the node shuts down.
    pub(crate) async fn close(&self) {
        *self.ears.lock().await = Ears::default();
    }

    fn serve(&self, listeners: Vec<tokio::net::TcpListener>) {
        if self.serve.send(listeners).is_err() {
            tracing::debug!("the cluster port is not served any more");
        }
    }

    /// Changes this node's addresses; `file` is its node.yaml.
    pub(crate) async fn relocate(
        &self,
        proposer: &Proposer,
        heartbeats: &Arc<Heartbeats>,
        to: Addresses,
        file: &Path,
    ) -> Result<(), MoveError> {
        let context = &proposer.context;
        let refused = |why| Err(MoveError::Refused { why });
        if let Err(why) = to.check() {
            return refused(why);
        }
        if let Some(listen) = context.settings.listen {
            return refused(format!(
                "node.yaml says `listen: {listen}`: change both there and restart crmd"
            ));
        }
        let _moving = context.moving.lock().await;
        let name = &context.settings.name;
        let state = context.machine.states().borrow().clone();
        if let Err(why) = state.may_move(name, &to.address, &to.links) {
            return refused(why);
        }
        let mut ears = self.ears.lock().await;
        let new = ears.elsewhere(&to).await?;
        // Listen on both the old and the new addresses from here on: each member changes over when
        // it applies the command.
        let (wanted, sockets) = (new.listeners()?, new.sockets()?);
        let old = ears.listeners()?;
        self.serve(ears.listeners()?.into_iter().chain(new.listeners()?).collect());
        let told = match address_probe::unreached(context, &alive(heartbeats), &to).await {
            Some(why) => refused(why),
            None => announce(proposer, file, &to).await,
        };
        if let Err(error) = told {
            self.serve(old);
            return Err(error);
        }
        self.serve(wanted);
        heartbeats.adopt(sockets);
        *ears = new;
        tracing::info!(addresses = ?to, "this node has moved");
        context.moved(to);
        Ok(())
    }
}

/// Returns the names of the live peers.
fn alive(heartbeats: &Heartbeats) -> BTreeSet<String> {
    let peers = heartbeats.peers();
    let peers = peers.borrow();
    peers.iter().filter(|(_, health)| health.alive).map(|(name, _)| name.clone()).collect()
}

/// Writes the file, then informs the cluster. Restores the file if that fails.
async fn announce(proposer: &Proposer, file: &Path, to: &Addresses) -> Result<(), MoveError> {
    let (settings, before) = (&proposer.context.settings, Settings::load(file)?);
    let mut after = before.clone();
    (after.address, after.links) = (to.address.clone(), to.links.clone());
    for seat in after.seats.iter_mut().filter(|seat| seat.raft_id == settings.raft_id) {
        (seat.address, seat.links) = (to.address.clone(), to.links.clone());
    }
    after.save(file)?;
    let command = Command::SetAddresses {
        name: settings.name.clone(),
        raft_id: settings.raft_id,
        address: to.address.clone(),
        links: to.links.clone(),
    };
    let why = match proposer.propose(&command).await {
        Ok(Outcome::Done { .. }) => return Ok(()),
        Ok(Outcome::Refused { why }) => MoveError::Refused { why },
        Ok(outcome) => MoveError::Refused { why: format!("{outcome:?}") },
        Err(error) => error.into(),
    };
    before.save(file)?;
    Err(why)
}
