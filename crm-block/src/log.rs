//! The log on stderr. Its reader may stand still, so an event loop leaves the writing to a thread.

use std::io::{self, Write};
use std::sync::LazyLock;
use std::sync::mpsc::{SyncSender, sync_channel};

/// Number of lines of the loops that may wait. Further ones are lost.
const WAITING: usize = 4096;

static LINES: LazyLock<Option<SyncSender<Vec<u8>>>> = LazyLock::new(|| {
    let (lines, taken) = sync_channel::<Vec<u8>>(WAITING);
    // A line that cannot be written cannot be reported either.
    let body = move || taken.iter().for_each(|line| drop(io::stderr().write_all(&line)));
    std::thread::Builder::new().name("log".to_owned()).spawn(body).ok().map(|_| lines)
});

struct Stderr;

impl Write for Stderr {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        match crate::loops::is_current().then(|| LINES.as_ref()).flatten() {
            Some(lines) => lines.try_send(line.to_vec()).map_err(io::Error::other)?,
            None => io::stderr().write_all(line)?,
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub(crate) fn to_stderr() {
    let filter = tracing_subscriber::EnvFilter::try_from_env("CRM_LOG")
        .unwrap_or_else(|_| tracing_subscriber::EnvFilter::new("info"));
    let log = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(|| Stderr)
        .with_ansi(false)
        .with_target(false)
        // Errors of the log go to stderr too. If its reader is gone, they would end the thread.
        .log_internal_errors(false);
    if let Err(error) = log.try_init() {
        tracing::debug!(%error, "a log is there already");
    }
}
