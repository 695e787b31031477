//! Logs the decisions of this node: a line for each resource that is to change, with the cause.

use crm_core::xml::Document;
use crm_policy::simulate::Policy;
use crm_policy::why::Facts;
use std::collections::BTreeSet;
use tokio::sync::watch;

/// Most lines that are logged of one plan.
const LINES_MAX: usize = 20;

/// Sends plans to the task that explains them. That takes a second plan with its scores, so the
/// daemon does not wait for it. Of plans that follow each other quickly, the last one is explained.
#[derive(Debug)]
pub(crate) struct Decisions {
    newest: Option<(u64, u64)>,
    documents: watch::Sender<Option<Document>>,
}

impl Decisions {
    pub(crate) fn new() -> Self {
        let (documents, mut seen) = watch::channel(None);
        tokio::spawn(async move {
            let mut known = BTreeSet::new();
            while seen.changed().await.is_ok() {
                let Some(document) = seen.borrow_and_update().clone() else { continue };
                let explained = tokio::task::spawn_blocking(move || explain(&document)).await;
                match explained {
                    Ok(lines) => {
                        tell(&known, &lines);
                        known = lines.into_iter().collect();
                    }
                    Err(error) => tracing::error!(%error, "cannot explain a decision"),
                }
            }
        });
        Self { newest: None, documents }
    }

    /// Explains the plan `id` unless it is known. `document` returns what it was made from.
    pub(crate) fn note(&mut self, id: Option<(u64, u64)>, document: impl FnOnce() -> Document) {
        if id.is_some() && id != self.newest {
            self.newest = id;
            self.documents.send_replace(Some(document()));
        }
    }
}

fn explain(document: &Document) -> Vec<String> {
    Facts::new(document, Policy::Crm).changes()
}

/// Logs the lines that the last plan did not have.
fn tell(known: &BTreeSet<String>, lines: &[String]) {
    let new: Vec<&String> = lines.iter().filter(|line| !known.contains(*line)).collect();
    for line in new.iter().take(LINES_MAX) {
        tracing::info!("decision: {line}");
    }
    if let Some(more) = new.len().checked_sub(LINES_MAX).filter(|more| *more > 0) {
        tracing::info!("decision: {more} more resources change; `crm status` shows them");
    }
}
