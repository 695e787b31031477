//! Why a request of the control socket was not carried out.

use crate::front::FrontError;
use crm_proto::block::Reply;
use std::{fmt, io};

/// A refused request: a code and the reason, for the client.
#[derive(Debug)]
pub(crate) struct Refused {
    pub(crate) code: &'static str,
    pub(crate) why: String,
}

impl Refused {
    pub(crate) fn new(code: &'static str, why: impl fmt::Display) -> Self {
        Self { code, why: why.to_string() }
    }
}

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.why)
    }
}

impl From<io::Error> for Refused {
    fn from(error: io::Error) -> Self {
        let full = error.kind() == io::ErrorKind::StorageFull;
        Self::new(if full { "no-space" } else { "io" }, error)
    }
}

/// Turns the outcome of a request into a reply.
pub(crate) fn reply(outcome: Result<(), Refused>) -> Reply {
    match outcome {
        Ok(()) => Reply::Ok,
        Err(Refused { code, why }) => Reply::Refused { code: code.to_owned(), why },
    }
}

impl From<FrontError> for Refused {
    fn from(error: FrontError) -> Self {
        let code = if matches!(error, FrontError::Busy { .. } | FrontError::OfOther { .. }) {
            "busy"
        } else {
            "io"
        };
        let mut why = error.to_string();
        let mut source = std::error::Error::source(&error);
        while let Some(cause) = source {
            why = format!("{why}: {cause}");
            source = cause.source();
        }
        Self::new(code, why)
    }
}
