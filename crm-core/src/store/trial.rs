//! A change on trial is taken back unless somebody confirms it in time (`commit --confirm`).

use super::command::{Outcome, TrialStep};
use super::records::Trial;
use super::state::State;
use crate::catalog::AgentCatalog;
use crate::check::findings;
use crate::cib::{Cib, pool_of};
use crate::diagnostic::Spans;
use crate::merge::{Choices, Side, merge};
use std::sync::Arc;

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

/// Names a volume that would no longer be in its pool.
fn lost_pool(now: &Cib, back: &Cib) -> Option<String> {
    let mut all = now.volumes.iter().flat_map(|v| v.replicas.iter().map(move |own| (&v.name, own)));
    all.find_map(|(name, own)| {
        let (pool, _) = pool_of(&now.pools, &own.node, &own.disk)?;
        let is_lost = pool_of(&back.pools, &own.node, &own.disk).is_none();
        is_lost.then(|| format!("the volume {name} has no pool {} on {}", pool.name, own.node))
    })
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
                let error = errors.into_iter().next().map(|error| error.message);
                error.or_else(unfenced).or_else(|| lost_pool(now, &back))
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
