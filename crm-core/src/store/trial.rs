//! A change on trial is taken back unless somebody confirms it in time (`commit --confirm`).

use super::{Command, Outcome, State};
use crate::cib::Cib;
use crate::merge::{Choices, Side, merge};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A change that waits for its confirmation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trial {
    /// The version that the change makes.
    pub version: u64,
    /// When it is taken back: wall clock, milliseconds since the epoch.
    pub until_ms: u64,
    /// The configuration before and after it.
    pub change: [Arc<Cib>; 2],
}

/// A step of a trial in the log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum TrialStep {
    /// Makes a change on trial.
    Begin {
        /// The command that changes the configuration.
        commit: Box<Command>,
        /// When the change is taken back.
        until_ms: u64,
    },
    /// Keeps the change.
    Confirm,
    /// Takes the change back.
    Revert {
        /// The version that `cib` was made from.
        base: u64,
        /// The configuration without the change.
        cib: Box<Cib>,
        /// Wall clock of the proposer, milliseconds.
        when_ms: u64,
    },
}

impl State {
    /// Returns the step that takes the change on trial back. Later changes of other objects stay.
    ///
    /// # Errors
    /// Later changes depend on it.
    pub fn reverting(&self, when_ms: u64) -> Result<TrialStep, String> {
        let [before, after] = &self.trial.as_ref().ok_or(NONE)?.change;
        let choices = Choices { prefer: Some(Side::Theirs), ..Choices::default() };
        let mut cib = merge(Some(after), &self.cib, before, &choices).map_err(|e| e.to_string())?;
        crate::temporary::keep_newer(after, &self.cib, &mut cib);
        Ok(TrialStep::Revert { base: self.version, cib: Box::new(cib), when_ms })
    }

    pub(super) fn trial_step(&mut self, step: TrialStep) -> Outcome {
        match (step, self.trial.as_ref().map(|trial| trial.version)) {
            (TrialStep::Begin { .. }, Some(version)) => {
                return Outcome::Refused {
                    why: format!("version {version} still waits for `crm confirm`"),
                };
            }
            (TrialStep::Begin { commit, until_ms }, None) => {
                let before = Arc::clone(&self.cib);
                let outcome = self.apply(*commit);
                if let Outcome::Done { version } = outcome {
                    self.trial =
                        Some(Trial { version, until_ms, change: [before, Arc::clone(&self.cib)] });
                }
                return outcome;
            }
            (TrialStep::Revert { .. }, None) => return Outcome::Stale,
            (TrialStep::Confirm, None) => return Outcome::Refused { why: NONE.to_owned() },
            (TrialStep::Confirm, Some(_)) => self.trial = None,
            (TrialStep::Revert { base, cib, when_ms }, Some(version)) => {
                let message = format!("version {version} was not confirmed and is taken back");
                let outcome = self.commit(base, *cib, "cluster".to_owned(), message, when_ms);
                self.trial.take_if(|_| matches!(outcome, Outcome::Done { .. }));
                return outcome;
            }
        }
        self.done()
    }
}

const NONE: &str = "no change waits for a confirmation";
