//! One `--force` holds for a whole change. So a refusal names everything that it would override.

use super::volumes::deletes_in_use;
use crm_core::refusal::{Code, Refusal};
use crm_core::store::{Command, State};

/// Whether a person accepts that data is given up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Force {
    Absent,
    /// It is needed to delete a volume in use, and may not be meant for the data of another.
    Spent,
    Given,
}

/// Runs the guards that `--force` overrides, and collects their refusals.
#[derive(Debug)]
pub(super) struct Consent {
    force: Force,
    warnings: Vec<Refusal>,
}

impl Consent {
    pub(super) fn new(state: &State, command: &Command, force: bool) -> Self {
        let deletes = || state.cib_after(command).is_some_and(|cib| deletes_in_use(state, &cib));
        let force = match force {
            false => Force::Absent,
            true if deletes() => Force::Spent,
            true => Force::Given,
        };
        Self { force, warnings: Vec::new() }
    }

    /// Runs a guard that is told whether the change is forced. If only force is lacking, this
    /// returns what force would do, so that the next guards can judge that.
    pub(super) fn decide<T>(
        &mut self,
        mut guard: impl FnMut(bool) -> Result<T, Refusal>,
    ) -> Result<T, Refusal> {
        let warning = match guard(self.force == Force::Given) {
            Err(warning) if self.force != Force::Given => warning,
            verdict => return verdict,
        };
        let Ok(forced) = guard(true) else { return Err(warning) };
        self.warnings.push(warning);
        Ok(forced)
    }

    /// Runs a guard that force switches off.
    pub(super) fn check(&mut self, guard: impl FnOnce() -> Result<(), Refusal>) {
        if self.force != Force::Given {
            self.warnings.extend(guard().err());
        }
    }

    /// Refuses with all warnings and what the other guards have said, if there is any of these.
    pub(super) fn verdict<T>(self, others: Result<T, Refusal>) -> Result<T, Refusal> {
        let Some(mut all) = self.warnings.into_iter().reduce(joined) else { return others };
        if self.force == Force::Spent && all.code == Code::DataLoss {
            all = all.remedy("first delete the volume in use, in a change of its own");
        }
        Err(others.err().into_iter().fold(all, joined))
    }
}

fn joined(mut all: Refusal, Refusal { why, remedy, mut objects, .. }: Refusal) -> Refusal {
    let why = why.trim_start_matches("nothing was changed: ");
    if all.why.contains(why) {
        return all;
    }
    all.why = format!("{}. Also, {why}", all.why);
    if !all.remedy.contains(&remedy) {
        let subject = objects.first().map_or("the rest", String::as_str);
        all.remedy = format!("{}. For {subject}: {remedy}", all.remedy);
    }
    objects.retain(|object| !all.objects.contains(object));
    all.objects.extend(objects);
    all
}
