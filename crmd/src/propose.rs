//! Proposes the controller's commands to the log, one after another in their order. Each is retried
//! until its outcome is known. Reports that have gathered meanwhile go into one entry.

use crate::change::new_leadership;
use crate::input::Input;
use crm_controller::Event;
use crm_core::store::{Command, LEVEL_OF_REPORTS, Outcome};
use crm_membership::{Handle, ProposeError};
use std::collections::VecDeque;
use tokio::sync::{mpsc, watch};

/// An entry of the queue: the generation that it belongs to, and the command.
pub(crate) type Entry = (u64, Command);

/// The most reports in one entry of the log.
const REPORTS_MAX: usize = 256;

/// Processes the queue. The controller has given up entries whose generation is older than
/// `generation`, so they are skipped.
pub(crate) async fn run(
    handle: Handle,
    mut queue: mpsc::UnboundedReceiver<Entry>,
    generation: watch::Receiver<u64>,
    events: mpsc::UnboundedSender<Input>,
) {
    let mut waiting = VecDeque::new();
    loop {
        if waiting.is_empty() {
            waiting.extend(queue.recv().await);
        }
        waiting.extend(std::iter::from_fn(|| queue.try_recv().ok()));
        let level = handle.state().borrow().feature_level();
        let Some(((of, command), count)) = next(&mut waiting, level) else { return };
        loop {
            if *generation.borrow() != of {
                break;
            }
            match handle.propose(command.clone()).await {
                Ok(outcome) => {
                    if let Outcome::Refused { why } = &outcome {
                        tracing::warn!(why, "the log refused a proposal of this node");
                    }
                    let refused = matches!(outcome, Outcome::Refused { .. });
                    for _ in (0..count).filter(|_| *generation.borrow() == of) {
                        let settled = if refused { Event::Refused } else { Event::Proposed };
                        if events.send(Input::Event(settled)).is_err() {
                            return;
                        }
                    }
                    break;
                }
                Err(error) => {
                    log_failure(&error);
                    new_leadership(&handle).await;
                }
            }
        }
    }
}

/// Takes what goes into the next entry of the log. Returns it with its number of proposals.
fn next(waiting: &mut VecDeque<Entry>, level: u32) -> Option<(Entry, usize)> {
    let generation = waiting.front()?.0;
    let joins = |(of, command): &&Entry| *of == generation && command.is_report();
    let count = waiting.iter().take(REPORTS_MAX).take_while(joins).count();
    if count < 2 || level < LEVEL_OF_REPORTS {
        return Some((waiting.pop_front()?, 1));
    }
    let reports = waiting.drain(..count).map(|(_, report)| report).collect();
    Some(((generation, Command::Reports(reports)), count))
}

fn log_failure(error: &ProposeError) {
    tracing::debug!(%error, "proposal not settled, will try again");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiting_reports_of_one_generation_share_an_entry_in_their_order() {
        let report =
            |n| Command::SetAttrs { node: "a".to_owned(), session: Some(n), attrs: vec![] };
        let other = Command::NodeGone { node: "b".to_owned(), session: 1 };
        let mut all = VecDeque::from_iter((0..300).map(|n| (1, report(n))));
        all.extend([(1, other), (1, report(300)), (2, report(301)), (2, report(302))]);
        let entries = |level| {
            let mut waiting = all.clone();
            Vec::from_iter(std::iter::from_fn(|| next(&mut waiting, level)))
        };
        let batched = entries(LEVEL_OF_REPORTS);
        assert_eq!(Vec::from_iter(batched.iter().map(|(_, count)| *count)), [256, 44, 1, 1, 2]);
        assert_eq!(batched[4].0, (2, Command::Reports(vec![report(301), report(302)])));
        assert!(entries(LEVEL_OF_REPORTS - 1).into_iter().map(|(entry, _)| entry).eq(all.clone()));
    }
}
