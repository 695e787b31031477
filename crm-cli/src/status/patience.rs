//! Asks for the status, and does not wait long for a daemon that hangs.

use crate::fail::Fail;
use crate::shell::Shell;
use crm_proto::local::{Reply, Request, StatusReply};
use std::time::{Duration, Instant};

/// How long a person or a monitoring system waits for the status. NRPE gives up after 10 s.
const PATIENCE: Duration = Duration::from_secs(8);

/// Returns the status, or says soon that crmd does not answer.
pub(crate) fn ask(shell: &mut Shell<'_>) -> Result<Box<StatusReply>, Fail> {
    if shell.options.shadow.is_some() {
        return shell.daemon.status();
    }
    let mut answer = None;
    shell.daemon.stream(&Request::Status, Some(Instant::now() + PATIENCE), &mut |reply| {
        answer = Some(reply);
        false
    })?;
    match answer {
        Some(Reply::Status(status)) => Ok(status),
        Some(Reply::Refused { why, remedy }) => Err(Fail::Refused { why, remedy }),
        Some(Reply::Denied(refusal)) => Err(refusal.into()),
        Some(_) | None => Err(Fail::Broken(anyhow::anyhow!(
            "crmd on this node has sent no status within {} s: ask another node, and see `journalctl -u crmd`",
            PATIENCE.as_secs()
        ))),
    }
}
