//! Asks `crmd`, through the socket that it keeps for this process.

use crate::problem::Problem;
use crm_core::incident::Incident;
use crm_core::refusal::Code;
use crm_core::report::Event;
use crm_core::secret::Content;
use crm_core::store::Revision;
use crm_proto::local::{Cursor, Reply, Request};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use tokio::sync::Semaphore;

/// How long crmd may take to answer.
const LIMIT: Duration = Duration::from_secs(8);
/// The requests that crmd gets at a time on behalf of clients. A flood waits here.
static TURNS: Semaphore = Semaphore::const_new(4);

pub(crate) fn unexpected() -> Problem {
    Problem::new(Code::Unavailable, "crmd gave an answer of another kind")
        .remedy("systemctl restart crm-web")
}

/// Waits for something, but no longer than `limit`, in whole seconds. A pause of this process
/// counts as one second, because crmd is not to blame for it.
pub(crate) async fn within<T>(limit: Duration, work: impl Future<Output = T>) -> Option<T> {
    let mut work = std::pin::pin!(work);
    for _ in 0..limit.as_secs() {
        if let Ok(done) = tokio::time::timeout(Duration::from_secs(1), &mut work).await {
            return Some(done);
        }
    }
    None
}

/// Sends requests on one connection, and returns the last reply as it was written.
pub(crate) async fn exchange(requests: &[Request]) -> Result<Vec<u8>, Problem> {
    let talk = async {
        let mut stream = BufReader::new(UnixStream::connect(crm_proto::web::socket_path()).await?);
        let mut line = Vec::new();
        for request in requests {
            line = serde_json::to_vec(request)?;
            line.push(b'\n');
            stream.write_all(&line).await?;
            line.clear();
            stream.read_until(b'\n', &mut line).await?;
        }
        std::io::Result::Ok(line)
    };
    let silent = |how: String| {
        let why = format!("crmd on this node does not answer ({how})");
        Problem::new(Code::Unavailable, why)
            .remedy("use another node, and see `systemctl status crmd`")
    };
    match within(LIMIT, talk).await {
        Some(Ok(line)) if line.ends_with(b"\n") => Ok(line),
        Some(Ok(_)) => Err(silent("it has closed the connection".to_owned())),
        Some(Err(error)) => Err(silent(error.to_string())),
        None => Err(silent(format!("for {} s", LIMIT.as_secs()))),
    }
}

/// Reads a reply. A refusal becomes an error.
pub(crate) fn decode(line: &[u8]) -> Result<Reply, Problem> {
    match serde_json::from_slice(line).map_err(|_| unexpected())? {
        Reply::Denied(refusal) => Err(refusal.into()),
        Reply::Refused { why, remedy } => Err(Problem::new(Code::Unavailable, why).remedy(&remedy)),
        reply => Ok(reply),
    }
}

/// Sends requests on behalf of a client, and returns the last reply.
pub(crate) async fn ask(requests: &[Request]) -> Result<Reply, Problem> {
    let busy = || Problem::new(Code::Unavailable, "crm web is too busy").remedy("try again");
    let _turn = within(LIMIT, TURNS.acquire()).await.ok_or_else(busy)?;
    decode(&exchange(requests).await?)
}

pub(crate) fn login(token: &str) -> Request {
    Request::Login(Content(token.to_owned()))
}

/// Returns events, and the ids of the first and the last one that the timeline has.
pub(crate) async fn events(from: Cursor) -> Result<(Vec<Event>, (u64, u64)), Problem> {
    let Reply::Events { events, kept } = ask(&[Request::Events { from, wait_ms: 0 }]).await? else {
        return Err(unexpected());
    };
    Ok((events, kept))
}

/// Returns the incidents, the newest first.
pub(crate) async fn incidents() -> Result<Vec<Incident>, Problem> {
    let Reply::Incidents(all) = ask(&[Request::Incidents]).await? else { return Err(unexpected()) };
    Ok(all.into_iter().rev().collect())
}

/// Returns up to `count` revisions from this version back.
pub(crate) async fn revisions(newest: u64, count: usize) -> Result<Vec<Revision>, Problem> {
    let mut all = Vec::new();
    for version in (0..=newest).rev().take(count) {
        let Reply::Revision(Some(revision)) = ask(&[Request::Revision { version }]).await? else {
            break;
        };
        all.push(*revision);
    }
    Ok(all)
}
