//! Service quorum by the options of the CIB (ADR-0019), in addition to raft's majority. A node
//! without service quorum runs no resources, even if it has a leader. A node with service quorum
//! but without a leader keeps its running resources.

use crm_quorum::mode;
use std::collections::BTreeSet;

/// The result of the service quorum options on this node.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Votes {
    /// This node may run resources and fence.
    pub quorate: bool,
    /// The reason, as text for the operator.
    pub words: String,
    /// Peers that were counted as present.
    pub seen: BTreeSet<String>,
}

impl Votes {
    /// Returns the result as the decider needs it. It is outdated if it counts a peer that is no
    /// longer heard.
    pub(crate) fn counted(&self, heard: impl Fn(&str) -> bool) -> mode::Votes {
        mode::Votes { quorate: self.quorate, outdated: !self.seen.iter().all(|node| heard(node)) }
    }

    /// Explains the votes to the operator.
    pub(crate) fn explain(&self) -> String {
        if self.quorate {
            format!(
                "no leader, because raft has no majority here, but there is service quorum ({}): resources keep running, nothing new is started",
                self.words
            )
        } else {
            format!("no service quorum: {}", self.words)
        }
    }
}
