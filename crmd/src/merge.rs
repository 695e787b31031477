//! Serves `crm cluster merge`: describes the two sides of a diverged cluster and merges them
//! (ADR-0016).

use crate::change::{Client, invalid, refused};
use crm_core::cib::Cib;
use crm_core::merge::{base, volumes_of_theirs};
use crm_core::store::{Command, Outcome, VolumeRecord};
use crm_operations::admission::may_merge;
use crm_proto::local::{Divergence, Reply};

const LOOK_AGAIN: &str = "crm cluster merge";

fn in_sync((volume, VolumeRecord { epoch, in_sync }): (String, VolumeRecord)) -> Command {
    Command::VolumeInSync { volume, epoch, in_sync, day0: 0 }
}

impl Client {
    /// Returns both sides and their last common configuration.
    pub(crate) async fn divergence(&self) -> Reply {
        match self.handle.lines().await {
            Ok((ours, theirs, common)) => {
                let state = self.handle.state().borrow().clone();
                let base = base(&state.revisions, &theirs.revisions).cloned();
                Reply::Divergence(Box::new(Divergence { ours, theirs, common, base }))
            }
            Err(error) => refused(&error.to_string(), "crm cluster status"),
        }
    }

    /// Keeps this side with the merged configuration. `base` and `version` are the configuration
    /// versions of this side and of the other one that were merged.
    pub(crate) async fn merge(
        &self,
        base: u64,
        version: u64,
        cib: Box<Cib>,
        message: String,
        by: String,
    ) -> Reply {
        let (ours, theirs) = match self.handle.lines().await {
            Ok((ours, theirs, _)) => (ours, theirs),
            Err(error) => return refused(&error.to_string(), "crm cluster status"),
        };
        if theirs.version != version {
            let why = format!(
                "the configuration of {} has changed meanwhile (it is at version {} now)",
                theirs.node, theirs.version
            );
            return refused(&why, LOOK_AGAIN);
        }
        let when_ms = crm_host::wall_ms();
        let new = *cib != ours.cib;
        let state = self.handle.state().borrow().clone();
        let sides = [&ours, &theirs].map(|side| (side.node.as_str(), side.data.as_deref()));
        if let Err(refusal) = may_merge(&state, sides, &cib) {
            return refused(&refusal.why, &refusal.remedy);
        }
        let volumes = volumes_of_theirs(&ours.cib, &theirs.volumes, &cib);
        let commit = Command::CommitCib { base, cib, author: by.clone(), message, when_ms };
        if let Some(why) = invalid(state, commit.clone()).await.filter(|_| new) {
            return refused(&why, LOOK_AGAIN);
        }
        let commit = new.then_some(commit);
        let entries = match ours.data.and(theirs.data) {
            Some(records) => {
                let node = theirs.node.clone();
                vec![Command::Reunite { node, records, commit: commit.map(Box::new) }]
            }
            // An older cluster takes only the in-sync records of new volumes. They come first, or a
            // replica on this side could be taken for a good one.
            None => volumes.into_iter().map(in_sync).chain(commit).collect(),
        };
        for entry in entries {
            // A volume that only this side has deleted is not restored: it lives on the other one.
            match self.append(entry).await {
                Ok(Outcome::Done { .. } | Outcome::Stale) => {}
                Ok(Outcome::Refused { why }) => return refused(&why, LOOK_AGAIN),
                Ok(Outcome::Outdated { .. }) => {
                    return refused("the configuration has changed meanwhile", LOOK_AGAIN);
                }
                Err(refusal) => return refused(&refusal.why, &refusal.remedy),
            }
        }
        match self.handle.merge(version, &by, when_ms).await {
            Ok(()) => Reply::Said(format!(
                "{0} gives up its state: it stops its resources, saves a copy in given-up/ of its data directory, and joins again; see `crm cluster status`",
                theirs.node
            )),
            Err(error) => refused(
                &format!(
                    "{error}; the merged configuration is committed here, but {} still runs separately",
                    theirs.node
                ),
                LOOK_AGAIN,
            ),
        }
    }
}
