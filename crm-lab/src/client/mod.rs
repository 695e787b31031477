//! The NFS client of the lab. It appends checksummed records to a file on the export, waits until
//! the server acknowledges each as stable, and at the end verifies that every acknowledged record
//! is there unchanged.
//!
//! It behaves like a hard mount: an operation without a reply is sent again over a new connection
//! until it is acknowledged. It counts the records sent, acknowledged and found, the retries, the
//! errors (replies that a program would have seen as a failure), and the longest time between two
//! acknowledgements.

mod record;
mod tally;
mod volume;
mod worker;

pub use record::RECORD_BYTES;
pub use tally::{Gap, Question, Tally};
pub(crate) use worker::{Options, run};

use crate::lab::Lab;
use crate::ns::{self, CLIENT};
use crate::{shell, wait};
use anyhow::{Context, Result, bail};
use crm_proto::connection::DaemonConnection;
use std::process::Stdio;
use std::time::Duration;

/// How long the client may take to mount and write its first record.
const FIRST_LIMIT: Duration = Duration::from_secs(60);
/// Time limit of a request to the client. The longest one reads all records back.
const CALL_LIMIT: Duration = Duration::from_secs(300);

/// Sends a request to the running client and returns its counters.
///
/// # Errors
/// When the client does not run or does not reply.
pub fn ask(lab: &Lab, question: Question) -> Result<Tally> {
    let socket = lab.client_dir().join("sock");
    DaemonConnection::call(&socket, Some(CALL_LIMIT), &question).context("ask the NFS client")
}

/// Starts the client in its namespace and waits for its first acknowledged record.
///
/// # Errors
/// When it cannot mount or write within a minute. The message contains its last error.
pub fn start(lab: &Lab, export: &str) -> Result<()> {
    let log = ns::open_log(&lab.client_dir().join("client.log"))?;
    let error = log.try_clone().context("share the log")?;
    let mut command = ns::inside(lab, CLIENT)?;
    command.arg(lab.executable()).args(["demo", "client", "--export", export, "--dir"]);
    command.arg(lab.dir()).stdin(Stdio::null()).stdout(log).stderr(error);
    command.spawn().with_context(|| format!("start `{}`", shell::words(&command)))?;
    let first = wait::until("the NFS client's first record", FIRST_LIMIT, || {
        let tally = ask(lab, Question::Tally)?;
        if tally.acknowledged == 0 && !tally.last_error.is_empty() {
            bail!("{}", tally.last_error);
        }
        Ok((tally.acknowledged > 0).then_some(()))
    });
    first.context("start the NFS client")
}
