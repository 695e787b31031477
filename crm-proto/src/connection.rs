//! Sends and receives JSON lines over a Unix socket: one request line, then reply lines. This is
//! the blocking client of `crm`, the resource agents and their helper commands.

use serde::Serialize;
use serde::de::DeserializeOwned;
use std::io::{self, BufRead, BufReader, Read as _, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

/// Longest line that either side accepts, in bytes.
pub const LINE_MAX: usize = 64 << 20;

/// Why a call failed.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    /// Nothing listens on the socket (the daemon is not running), or access was denied.
    #[error("connect to {path}")]
    Connect {
        /// Socket path.
        path: String,
        /// Cause.
        #[source]
        source: io::Error,
    },
    /// The connection broke or timed out.
    #[error("talk to the daemon")]
    Io(#[from] io::Error),
    /// The daemon closed the connection without a reply.
    #[error("the daemon closed the connection without an answer")]
    Closed,
    /// The reply cannot be decoded by this version.
    #[error("understand the daemon's answer")]
    Decode(#[from] serde_json::Error),
}

/// A connection to a daemon's socket.
#[derive(Debug)]
pub struct DaemonConnection {
    stream: BufReader<UnixStream>,
}

impl DaemonConnection {
    /// Connects. `timeout` limits each later read and write (`None` = no limit).
    ///
    /// # Errors
    /// [`CallError::Connect`] when the socket does not accept the connection.
    pub fn connect(path: &Path, timeout: Option<Duration>) -> Result<Self, CallError> {
        let stream = UnixStream::connect(path)
            .map_err(|source| CallError::Connect { path: path.display().to_string(), source })?;
        stream.set_read_timeout(timeout)?;
        stream.set_write_timeout(timeout)?;
        Ok(Self { stream: BufReader::new(stream) })
    }

    /// Limits the duration of later reads. `limit` must not be zero.
    ///
    /// # Errors
    /// When the socket refuses the limit.
    pub fn limit_reads(&self, limit: Duration) -> Result<(), CallError> {
        Ok(self.stream.get_ref().set_read_timeout(Some(limit))?)
    }

    /// Sends one message.
    ///
    /// # Errors
    /// When the message cannot be written.
    pub fn send<T: Serialize>(&mut self, message: &T) -> Result<(), CallError> {
        let mut bytes = serde_json::to_vec(message)?;
        bytes.push(b'\n');
        let Err(error) = self.stream.get_mut().write_all(&bytes) else { return Ok(()) };
        // A daemon that turns a client away says why, and closes at once.
        let closed = error.kind() == io::ErrorKind::BrokenPipe;
        let told = closed && self.stream.fill_buf().is_ok_and(|said| !said.is_empty());
        if told { Ok(()) } else { Err(error.into()) }
    }

    /// Receives one message.
    ///
    /// # Errors
    /// [`CallError::Closed`] at the end of the stream; otherwise when the message cannot be read or
    /// decoded.
    pub fn receive<T: DeserializeOwned>(&mut self) -> Result<T, CallError> {
        let line = read(&mut self.stream, LINE_MAX)?.ok_or(CallError::Closed)?;
        Ok(serde_json::from_slice(&line)?)
    }

    /// Sends one request on a new connection and returns the reply.
    ///
    /// # Errors
    /// As [`Self::connect`], [`Self::send`], [`Self::receive`].
    pub fn call<Q: Serialize, R: DeserializeOwned>(
        path: &Path,
        timeout: Option<Duration>,
        request: &Q,
    ) -> Result<R, CallError> {
        let mut line = Self::connect(path, timeout)?;
        line.send(request)?;
        line.receive()
    }
}

/// Reads one line of at most `most` bytes, its newline included; `None` at the end of the stream.
/// Does not check for UTF-8: the caller does, and can report the error.
///
/// # Errors
/// When the stream cannot be read, or the line is too long ([`io::ErrorKind::InvalidData`]). The
/// rest of a long line stays in the stream.
pub fn read(stream: &mut impl BufRead, most: usize) -> io::Result<Option<Vec<u8>>> {
    let mut line = Vec::new();
    // One extra byte distinguishes a line that exactly fills the limit from a longer one.
    let limit = u64::try_from(most).unwrap_or(u64::MAX).saturating_add(1);
    if stream.take(limit).read_until(b'\n', &mut line)? == 0 {
        return Ok(None);
    }
    if line.len() > most {
        return Err(too_long(most));
    }
    Ok(Some(line))
}

/// Returns the error for a line that exceeds the limit.
#[must_use]
pub fn too_long(most: usize) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("the line is longer than {most} bytes"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_is_read_although_the_daemon_has_closed_before_the_request() {
        for said in ["\"no\"\n", ""] {
            let (client, mut daemon) = UnixStream::pair().unwrap();
            daemon.write_all(said.as_bytes()).unwrap();
            drop(daemon);
            let mut line = DaemonConnection { stream: BufReader::new(client) };
            let reply = line.send(&"Status").and_then(|()| line.receive::<String>());
            assert_eq!(reply.ok().as_deref(), (!said.is_empty()).then_some("no"));
        }
    }

    #[test]
    fn a_line_without_an_end_is_read_up_to_the_limit_only() {
        let mut stream = &b"short\nlonger than that\n"[..];
        assert_eq!(read(&mut stream, 6).unwrap().as_deref(), Some(&b"short\n"[..]));
        assert!(read(&mut stream, 8).is_err());
        assert_eq!(read(&mut &b""[..], 8).unwrap(), None);
    }
}
