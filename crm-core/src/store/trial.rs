//! A change on trial is taken back unless somebody confirms it in time (`commit --confirm`).

use super::{Command, Outcome, State};
use crate::check::{AgentCatalog, Spans, findings};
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

impl Trial {
    /// Returns a copy for the status. It lacks the configurations, which contain passwords.
    #[must_use]
    pub fn brief(&self) -> Self {
        Self { change: Default::default(), ..*self }
    }

    /// Returns the configuration `now` without this change.
    fn taken_back(&self, now: &Cib) -> Result<Cib, String> {
        let [before, after] = &self.change;
        let choices = Choices { prefer: Some(Side::Theirs), ..Choices::default() };
        let mut cib = merge(Some(after), now, before, &choices).map_err(|e| e.to_string())?;
        crate::temporary::keep_newer(after, now, &mut cib);
        Ok(cib)
    }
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
        let cib = self.trial.as_ref().ok_or(NONE)?.taken_back(&self.cib)?;
        Ok(TrialStep::Revert { base: self.version, cib: Box::new(cib), when_ms })
    }

    /// Returns a refusal if the change on trial could not be taken back after `next`.
    #[must_use]
    pub fn refused_on_trial(&self, next: &Cib, catalog: &dyn AgentCatalog) -> Option<String> {
        let trial = self.trial.as_ref()?;
        let obstacle = |now: &Cib| match trial.taken_back(now) {
            Ok(back) => {
                let errors = findings(now, &back, &Spans::new(), catalog).errors;
                let unfenced =
                    || back.unfenced_storage().filter(|_| now.unfenced_storage().is_none());
                errors.into_iter().next().map(|error| error.message).or_else(unfenced)
            }
            Err(why) => Some(why),
        };
        let why = obstacle(next).filter(|_| obstacle(&self.cib).is_none())?;
        let version = trial.version;
        Some(format!(
            "this change needs version {version}, so run `crm confirm` first. Without it: {why}"
        ))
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
