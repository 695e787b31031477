//! The errors of a command: refused (exit code 1) or failed (exit code 2).

use crm_core::refusal::{Code, Refusal};
use crm_core::store::Outcome;
use crm_proto::client::{self, ClientError};
use crm_proto::connection::CallError;
use std::fmt::Write as _;

/// Why a command did not succeed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Fail {
    /// Refused, because of bad input or because it is not possible now. Nothing was changed.
    #[error("{why}")]
    Refused {
        /// The reason; may have several lines (diagnostics).
        why: String,
        /// What to do instead, if known.
        remedy: String,
    },
    /// The errors have already been printed. Only the exit code is left to set.
    #[error("refused")]
    Said,
    /// No failure: the command has begun a job, and `--detach` ends it there.
    #[error("detached")]
    Detached,
    /// The command has failed, for example because crmd or a file could not be reached.
    #[error("{0:#}")]
    Broken(#[from] anyhow::Error),
}

impl Fail {
    /// Creates a refusal without a remedy.
    pub(crate) fn refused(why: impl Into<String>) -> Self {
        Self::Refused { why: why.into(), remedy: String::new() }
    }

    /// Creates a refusal with a remedy.
    pub(crate) fn with_remedy(why: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self::Refused { why: why.into(), remedy: remedy.into() }
    }

    /// Returns the refusal that this is; any other error stays one.
    pub(crate) fn into_refusal(self) -> Result<Refusal, Self> {
        let Self::Refused { why, remedy } = self else { return Err(self) };
        Ok(Refusal::new(Code::Failed, why).remedy(remedy))
    }

    /// Returns the exit code.
    pub(crate) const fn code(&self) -> u8 {
        match self {
            Self::Refused { .. } | Self::Said => 1,
            Self::Broken(_) => 2,
            Self::Detached => 0,
        }
    }

    /// Returns the message for standard error.
    pub(crate) fn words(&self) -> String {
        match self {
            Self::Said | Self::Detached => String::new(),
            Self::Refused { why, remedy } => {
                let mut text = format!("crm: {why}");
                if !remedy.is_empty() {
                    let _infallible = write!(text, "\n  do this: {remedy}");
                }
                text
            }
            Self::Broken(error) => format!("crm: {error:#}"),
        }
    }
}

impl From<Refusal> for Fail {
    fn from(Refusal { why, remedy, .. }: Refusal) -> Self {
        Self::Refused { why, remedy }
    }
}

impl From<CallError> for Fail {
    fn from(error: CallError) -> Self {
        let connect = matches!(error, CallError::Connect { .. });
        let error = anyhow::Error::new(error);
        Self::Broken(if connect {
            error.context(
                "no answer from crmd on this node (are you root? `crm cluster start` runs `crm daemon`)",
            )
        } else {
            error
        })
    }
}

/// Returns the version that a change has created, or the reason why it was not made.
pub(crate) fn version_of(outcome: Outcome) -> Result<u64, Fail> {
    client::version_of(outcome)
}

impl ClientError for Fail {
    fn refusal(why: String, remedy: String) -> Self {
        Self::Refused { why, remedy }
    }

    fn unexpected() -> Self {
        Self::Broken(anyhow::anyhow!(
            "crmd gave an answer of another kind: do crm and crmd have the same version?"
        ))
    }
}
