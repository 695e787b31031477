//! What a witness may write to the log (ADR-0034).

use super::command::Command;
use super::state::State;

/// The feature level from which a witness that joins is restricted.
const LEVEL_OF_RESTRICTION: u32 = 5;

impl State {
    /// Returns whether a witness that joins now is restricted.
    #[must_use]
    pub fn restricts_witnesses(&self) -> bool {
        self.feature_level() >= LEVEL_OF_RESTRICTION
    }

    /// Returns whether a member is a witness that may change nothing.
    #[must_use]
    pub fn is_restricted(&self, name: &str) -> bool {
        self.members.get(name).is_some_and(|member| member.restricted)
    }
}

impl Command {
    /// Returns whether a restricted witness may propose this command: it may report on itself, and
    /// may leave.
    #[must_use]
    pub fn is_open_to(&self, witness: &str) -> bool {
        matches!(self,
            Self::Certificate { node, .. }
            | Self::Build { node, .. }
            | Self::Stopping { node, .. }
            | Self::SetAddresses { name: node, .. }
            | Self::RemoveMember { name: node, .. } if node == witness)
    }
}
