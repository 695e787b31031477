//! Says in plain words which bound of the YAML parser a document exceeds. The bounds are the
//! parser's defaults, and docs/reference/limits.md lists them.

use serde_saphyr::budget::BudgetBreach;
use serde_saphyr::{Budget, Error};

const SPLIT: &str = "split it into several files, or write it as crm text";
const SPELL_OUT: &str = "write the values out, or use a template";

/// Returns the problem and its remedy; `None` if the error is not about a bound.
#[expect(clippy::wildcard_enum_match_arm, reason = "the parser's enums are open")]
pub(super) fn exceeded(error: &Error) -> Option<(String, &'static str)> {
    let most = Budget::default();
    let repeats = || ("the aliases of the document repeat too much".to_owned(), SPELL_OUT);
    let breach = match error {
        Error::Budget { breach, .. } => breach,
        Error::AliasError { error, .. } => return exceeded(error),
        Error::AliasReplayLimitExceeded { .. } | Error::AliasReplayStackDepthExceeded { .. } => {
            return Some(repeats());
        }
        _ => return None,
    };
    let (number, what, remedy) = match breach {
        BudgetBreach::Depth { .. } => {
            (most.max_depth, "levels", "check the indentation and the brackets")
        }
        BudgetBreach::Nodes { .. } | BudgetBreach::Events { .. } => {
            (most.max_nodes, "keys and values", SPLIT)
        }
        BudgetBreach::ScalarBytes { .. } => {
            (most.max_total_scalar_bytes >> 20, "MiB of keys and values", SPLIT)
        }
        BudgetBreach::Aliases { .. } => (most.max_aliases, "aliases", SPELL_OUT),
        BudgetBreach::Anchors { .. } => (most.max_anchors, "anchors", SPELL_OUT),
        BudgetBreach::MergeKeys { .. } => (most.max_merge_keys, "merge keys (`<<`)", SPELL_OUT),
        BudgetBreach::AliasAnchorRatio { .. } => {
            (most.alias_anchor_ratio_multiplier, "aliases for each anchor", SPELL_OUT)
        }
        BudgetBreach::RecordedAnchorEvents { .. } | BudgetBreach::RecordedAnchorBytes { .. } => {
            return Some(repeats());
        }
        _ => return Some(("the document is too large".to_owned(), SPLIT)),
    };
    Some((format!("the document has more than {number} {what}"), remedy))
}
