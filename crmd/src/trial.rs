//! Takes a change back that was not confirmed in time. Every node tries it, so it does not depend
//! on the node or the terminal from which the change came. The log accepts the first attempt.

use crm_core::store::{Command, Outcome, State};
use crm_membership::Handle;
use std::time::Duration;

/// Pause after an attempt that has failed.
const AGAIN: Duration = Duration::from_secs(10);

pub(crate) async fn watch(handle: Handle) {
    let (mut states, mut not_before_ms) = (handle.state(), 0);
    loop {
        let state = states.borrow_and_update().clone();
        if state.trial.is_none() {
            not_before_ms = 0;
        }
        let due = state.trial.as_ref().map(|trial| trial.until_ms.max(not_before_ms));
        let left =
            Duration::from_millis(due.unwrap_or_default().saturating_sub(crm_host::wall_ms()));
        tokio::select! {
            biased;
            () = tokio::time::sleep(left), if due.is_some() => if let Err(why) = revert(&handle, &state).await {
                tracing::error!(why, "cannot take back the change that was not confirmed");
                not_before_ms = crm_host::wall_ms() + AGAIN.as_secs() * 1000;
            },
            changed = states.changed() => if changed.is_err() { return },
        }
    }
}

async fn revert(handle: &Handle, state: &State) -> Result<(), String> {
    let command = Command::Trial(state.reverting(crm_host::wall_ms())?);
    if let Some(why) = crate::change::invalid(state.clone().into(), command.clone()).await {
        return Err(why);
    }
    match handle.propose(command).await.map_err(|error| error.to_string())? {
        Outcome::Done { version } => {
            tracing::warn!(version, "a change was not confirmed and is taken back");
        }
        Outcome::Refused { why } => return Err(why),
        Outcome::Outdated { .. } | Outcome::Stale => {}
    }
    Ok(())
}
