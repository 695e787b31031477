//! Bounds the connections to the cluster port that have not identified themselves, so that they
//! cannot use up the daemon's open files.
//!
//! A connection identifies itself by a call with a member's certificate, or by a valid token. A new
//! connection is never refused: an older one is closed for it. Otherwise silent connections could
//! keep a member out.

use futures::future::BoxFuture;
use futures::{FutureExt, Stream, StreamExt};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tonic::transport::server::{Connected, TcpConnectInfo};

/// How long a connection may take to identify itself.
const DEADLINE: Duration = Duration::from_secs(5);
/// Maximum number of unidentified connections.
const TOTAL: usize = 96;
/// Maximum number of them from one address.
const PER_SOURCE: usize = 32;
/// Maximum number of further ones that are being closed.
const CLOSING: usize = 32;
/// Pause after a connection could not be accepted, for example for lack of open files.
const PAUSE: Duration = Duration::from_millis(100);

#[derive(Debug)]
struct Stranger {
    from: SocketAddr,
    /// It has sent something.
    spoke: bool,
    /// Keeps the connection open if it is used, and closes it if it is dropped.
    welcome: oneshot::Sender<()>,
}

#[derive(Debug, Default)]
struct Waiting {
    /// Oldest first.
    strangers: Vec<Stranger>,
    /// The addresses of the members.
    preferred: BTreeSet<IpAddr>,
}

impl Waiting {
    /// Closes a connection if there is no room for one more from `source`. Members' addresses go
    /// last. Among the others, the address with the most connections loses its oldest silent one.
    fn make_room(&mut self, source: IpAddr) {
        self.strangers.retain(|stranger| !stranger.welcome.is_closed());
        let mut counts: BTreeMap<IpAddr, usize> = BTreeMap::new();
        for stranger in &self.strangers {
            *counts.entry(stranger.from.ip()).or_default() += 1;
        }
        let crowded = counts.get(&source).is_some_and(|count| *count >= PER_SOURCE);
        if !crowded && self.strangers.len() < TOTAL {
            return;
        }
        let candidates =
            self.strangers.iter().enumerate().filter(|(_, s)| !crowded || s.from.ip() == source);
        let first = candidates.min_by_key(|(_, stranger)| {
            let ip = stranger.from.ip();
            let member = self.preferred.contains(&ip.to_canonical());
            (member, std::cmp::Reverse(counts.get(&ip)), stranger.spoke)
        });
        if let Some((at, _)) = first {
            self.strangers.remove(at);
        }
    }

    fn enter(&mut self, from: SocketAddr) -> oneshot::Receiver<()> {
        self.make_room(from.ip());
        let (welcome, welcomed) = oneshot::channel();
        self.strangers.push(Stranger { from, spoke: false, welcome });
        welcomed
    }
}

/// The unidentified connections of a node.
#[derive(Debug, Default)]
pub(crate) struct Strangers(Mutex<Waiting>);

impl Strangers {
    fn waiting(&self) -> MutexGuard<'_, Waiting> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets the addresses of the members.
    pub(crate) fn prefer(&self, members: impl Iterator<Item = IpAddr>) {
        self.waiting().preferred = members.map(|ip| ip.to_canonical()).collect();
    }

    /// Lets the connection from this address stay.
    pub(crate) fn identified(&self, from: Option<SocketAddr>) {
        let mut waiting = self.waiting();
        for stranger in waiting.strangers.extract_if(.., |stranger| Some(stranger.from) == from) {
            if stranger.welcome.send(()).is_err() {
                tracing::debug!(?from, "a connection identified itself too late");
            }
        }
    }

    fn spoke(&self, from: SocketAddr) {
        let mut waiting = self.waiting();
        waiting.strangers.iter_mut().filter(|s| s.from == from).for_each(|s| s.spoke = true);
    }

    /// Returns the accepted connections, which close unless they identify themselves.
    pub(crate) fn watch(
        self: Arc<Self>,
        accepted: impl Stream<Item = io::Result<TcpStream>> + Send + 'static,
    ) -> impl Stream<Item = io::Result<Connection>> + Send + 'static {
        let begun = (self, Box::pin(accepted), Arc::new(Semaphore::new(TOTAL + CLOSING)));
        futures::stream::unfold(begun, |(strangers, mut accepted, room)| async move {
            let place = Arc::clone(&room).acquire_owned().await.ok()?;
            let mut warned = false;
            loop {
                match accepted.next().await? {
                    // Without an address, the other side has closed the connection already.
                    Ok(stream) => {
                        let Ok(from) = stream.peer_addr() else { continue };
                        let connection = Connection::new(stream, from, &strangers, place);
                        return Some((Ok(connection), (strangers, accepted, room)));
                    }
                    Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                    Err(error) => {
                        if !std::mem::replace(&mut warned, true) {
                            tracing::warn!(%error, "cannot accept connections to the cluster port");
                        }
                        tokio::time::sleep(PAUSE).await;
                    }
                }
            }
        })
    }
}

/// What is known about the other side of a connection.
enum Standing {
    /// The future tells whether it has identified itself.
    Unknown(BoxFuture<'static, bool>),
    Identified,
    Dismissed,
}

/// A connection to the cluster port. Reads and writes fail once it has to close.
pub(crate) struct Connection {
    stream: TcpStream,
    from: SocketAddr,
    standing: Standing,
    /// Who has to learn of the first byte.
    silent: Option<Arc<Strangers>>,
}

impl Connection {
    fn new(
        stream: TcpStream,
        from: SocketAddr,
        strangers: &Arc<Strangers>,
        place: OwnedSemaphorePermit,
    ) -> Self {
        let welcomed = tokio::time::timeout(DEADLINE, strangers.waiting().enter(from));
        let verdict = welcomed.map(move |welcomed| {
            drop(place);
            matches!(welcomed, Ok(Ok(())))
        });
        let standing = Standing::Unknown(verdict.boxed());
        Self { stream, from, standing, silent: Some(Arc::clone(strangers)) }
    }

    fn open(&mut self, cx: &mut Context<'_>) -> io::Result<Pin<&mut TcpStream>> {
        if let Standing::Unknown(verdict) = &mut self.standing
            && let Poll::Ready(identified) = verdict.poll_unpin(cx)
        {
            self.standing = if identified { Standing::Identified } else { Standing::Dismissed };
        }
        match self.standing {
            Standing::Unknown(_) | Standing::Identified => Ok(Pin::new(&mut self.stream)),
            Standing::Dismissed => Err(io::Error::other("the caller has not identified itself")),
        }
    }
}

impl Connected for Connection {
    type ConnectInfo = TcpConnectInfo;

    fn connect_info(&self) -> TcpConnectInfo {
        self.stream.connect_info()
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = self.open(cx)?.poll_read(cx, buf);
        if let Some(strangers) = self.silent.take_if(|_| read.is_ready()) {
            strangers.spoke(self.from);
        }
        read
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.open(cx)?.poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.open(cx)?.poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::sync::oneshot::error::TryRecvError;

    fn from(host: u8, port: u16) -> SocketAddr {
        SocketAddr::from(([127, 0, 9, host], port))
    }

    fn waits(welcomed: &mut oneshot::Receiver<()>) -> bool {
        welcomed.try_recv() == Err(TryRecvError::Empty)
    }

    #[test]
    fn a_crowd_from_many_addresses_does_not_push_a_member_out() {
        let strangers = Strangers::default();
        strangers.prefer([from(0, 0).ip()].into_iter());
        let mut member = strangers.waiting().enter(from(0, 1));
        let mut crowd: Vec<_> = (1..=255).map(|n| strangers.waiting().enter(from(n, 1))).collect();
        assert!(waits(&mut member));
        assert_eq!(crowd.iter_mut().map(waits).filter(|waits| *waits).count(), TOTAL - 1);
    }

    #[test]
    fn a_crowd_from_one_address_pushes_out_only_its_own_silent_connections() {
        let strangers = Strangers::default();
        let [mut other, mut speaker] = [1, 2].map(|n| strangers.waiting().enter(from(n, 0)));
        strangers.spoke(from(2, 0));
        let mut crowd: Vec<_> = (1..500).map(|n| strangers.waiting().enter(from(2, n))).collect();
        assert!(waits(&mut other) && waits(&mut speaker));
        assert_eq!(crowd.iter_mut().map(waits).filter(|waits| *waits).count(), PER_SOURCE - 1);
    }

    #[tokio::test]
    async fn errors_of_accept_are_waited_out() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).await;
        let full = || Err(io::Error::from(nix::errno::Errno::EMFILE));
        let accepted = futures::stream::iter([full(), full(), stream]);
        let begun = tokio::time::Instant::now();
        let watched: Vec<_> = Arc::new(Strangers::default()).watch(accepted).collect().await;
        assert!(matches!(watched.as_slice(), [Ok(_)]));
        assert!(begun.elapsed() >= 2 * PAUSE);
    }
}
