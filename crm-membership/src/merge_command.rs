//! Carries out `crm cluster merge` on a node of the side that is kept (ADR-0016).

use crate::handle::Handle;
use crate::lifecycle::merge::{MergeError, disown, line, parley};
use crate::surrender::{NOTE, Surrender};
use crm_host::durable;
use crm_proto::peer::{DivergedSide, Parley, ParleyAnswer};
use crm_quorum::takeover::Refused;
use std::io;

impl Handle {
    /// Returns both sides of a diverged cluster, this node's first, and the number of generations
    /// that they have in common.
    ///
    /// # Errors
    /// When the cluster has not diverged, or the other side cannot be reached.
    pub async fn lines(&self) -> Result<(DivergedSide, DivergedSide, usize), MergeError> {
        let proposer = &self.0.proposer;
        let context = &proposer.context;
        let foreign = context.succession.foreign().ok_or(Refused::NotDiverged)?;
        let node = context.name_of(foreign.peer).unwrap_or_default();
        match parley(context, foreign.peer, &Parley::Tell).await? {
            ParleyAnswer::Line(theirs) => {
                Ok((line(context, &proposer.raft), *theirs, foreign.common))
            }
            ParleyAnswer::Refused { why } => Err(MergeError::There { node, why }),
            ParleyAnswer::GivingUp | ParleyAnswer::Seat { .. } => {
                let why = "an answer to another question".to_owned();
                Err(MergeError::There { node, why })
            }
        }
    }

    /// Keeps this side: orders the other side to give up its history. When this returns, the other
    /// side has stored the order and will carry it out even after failures. `version` is the other
    /// side's configuration version when it was last read.
    ///
    /// # Errors
    /// When the cluster has not diverged, or the other side cannot be reached or refuses. Nothing
    /// is given up then.
    pub async fn merge(&self, version: u64, by: &str, when_ms: u64) -> Result<(), MergeError> {
        let context = &self.0.proposer.context;
        let foreign = context.succession.foreign().ok_or(Refused::NotDiverged)?;
        let node = context.name_of(foreign.peer).unwrap_or_default();
        let head = context.succession.generations().last().copied().ok_or(Refused::NotDiverged)?;
        let (winner, by) = (head.to_string(), by.to_owned());
        let order = Parley::GiveUp { winner, version, by, when_ms };
        match parley(context, foreign.peer, &order).await? {
            ParleyAnswer::GivingUp => Ok(disown(context)?),
            ParleyAnswer::Refused { why } => Err(MergeError::There { node, why }),
            ParleyAnswer::Line(_) | ParleyAnswer::Seat { .. } => {
                let why = "an answer to another question".to_owned();
                Err(MergeError::There { node, why })
            }
        }
    }

    /// Waits until this node has given up its history and has a membership in the cluster that is
    /// kept. The daemon must then shut down, call `settle` and start again.
    pub async fn given_up(&self) {
        let mut known = self.0.proposer.context.surrender.subscribe();
        let over = known.wait_for(|s| s.as_ref().is_some_and(Surrender::is_over)).await;
        if over.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// Cancels giving up this side's history, by an operator's order. Nothing is lost until the
    /// daemon restarts.
    pub(crate) fn stand_up_again(&self) -> io::Result<()> {
        let context = &self.0.proposer.context;
        durable::remove(&context.settings.data_dir.join(NOTE))?;
        context.surrender.send_replace(None);
        Ok(())
    }
}
