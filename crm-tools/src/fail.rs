//! Why a tool did not succeed, with Pacemaker's exit codes. Scripts and agents tell errors apart by
//! these codes.

use crm_core::store::Outcome;
use crm_proto::client::ClientError;
use crm_proto::connection::CallError;

/// Any other error.
const ERROR: u8 = 1;
/// The command line is wrong.
const USAGE: u8 = 64;
/// The configuration is not valid.
const CONFIG: u8 = 78;
/// The daemon does not answer.
const DISCONNECTED: u8 = 102;
/// The change is based on an older configuration.
const OLD: u8 = 103;
/// The object does not exist.
const NO_SUCH: u8 = 105;
/// The object exists already.
const EXISTS: u8 = 108;
/// The time is up.
const TIMEOUT: u8 = 124;

/// An error, with the exit code of the tool.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Fail {
    pub(crate) code: u8,
    pub(crate) why: String,
}

impl Fail {
    const fn new(code: u8, why: String) -> Self {
        Self { code, why }
    }

    /// The command line is wrong.
    pub(crate) fn usage(why: impl Into<String>) -> Self {
        Self::new(USAGE, why.into())
    }

    /// The object does not exist.
    pub(crate) fn no_such(why: impl Into<String>) -> Self {
        Self::new(NO_SUCH, why.into())
    }

    /// The object exists already.
    pub(crate) fn exists(why: impl Into<String>) -> Self {
        Self::new(EXISTS, why.into())
    }

    /// The change is based on an older configuration.
    pub(crate) fn old(why: impl Into<String>) -> Self {
        Self::new(OLD, why.into())
    }

    /// The time is up.
    pub(crate) fn timeout(why: impl Into<String>) -> Self {
        Self::new(TIMEOUT, why.into())
    }

    /// The configuration is not valid.
    pub(crate) fn config(why: impl Into<String>) -> Self {
        Self::new(CONFIG, why.into())
    }

    /// The request was refused, or failed for another reason.
    pub(crate) fn refused(why: impl Into<String>) -> Self {
        Self::new(ERROR, why.into())
    }
}

impl ClientError for Fail {
    fn refusal(why: String, remedy: String) -> Self {
        Self::refused(if remedy.is_empty() { why } else { format!("{why}; do this: {remedy}") })
    }

    fn unexpected() -> Self {
        Self::refused(
            "crmd gave an answer of another kind: do this tool and crmd have the same version?",
        )
    }
}

impl From<CallError> for Fail {
    fn from(error: CallError) -> Self {
        let cause = std::error::Error::source(&error);
        let cause = cause.map(|cause| format!(": {cause}")).unwrap_or_default();
        let why = format!("no answer from crmd on this node: {error}{cause}; is it running?");
        Self::new(DISCONNECTED, why)
    }
}

/// Returns the version that a change has created. `None` if the configuration has changed since it
/// was read.
///
/// # Errors
/// The change was refused.
pub(crate) fn settled(outcome: Outcome) -> Result<Option<u64>, Fail> {
    match outcome {
        Outcome::Done { version } => Ok(Some(version)),
        Outcome::Outdated { .. } => Ok(None),
        Outcome::Refused { why } => Err(Fail::refused(why)),
        Outcome::Stale => Err(Fail::refused(
            "the cluster ignored the change, because its feature level is too low or this node has just restarted: try again",
        )),
    }
}
