//! Accepts connections, and bounds what they can take.

use axum::Router;
use axum::extract::ConnectInfo;
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;
use tokio_rustls::TlsAcceptor;

/// How many connections a listener keeps.
const CONNECTIONS_MAX: usize = 256;
/// How long a client may take for the handshake, and for the head of a request.
const HEAD_LIMIT: Duration = Duration::from_secs(10);
/// The largest head of a request, in bytes.
const HEAD_MAX: usize = 32 << 10;
/// Pause after the system has refused a connection.
const AGAIN: Duration = Duration::from_millis(100);

/// Serves for ever.
pub(crate) async fn run(
    listener: TcpListener,
    tls: Option<TlsAcceptor>,
    routes: Router,
) -> Infallible {
    let mut open: Vec<(IpAddr, JoinHandle<()>)> = Vec::new();
    loop {
        match listener.accept().await {
            Ok((stream, from)) => {
                make_room(&mut open);
                open.push((
                    from.ip(),
                    tokio::spawn(connection(stream, from, tls.clone(), routes.clone())),
                ));
            }
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection");
                tokio::time::sleep(AGAIN).await;
            }
        }
    }
}

/// Ends the oldest connection of the address that has the most, so a flood only pushes out its own.
fn make_room(open: &mut Vec<(IpAddr, JoinHandle<()>)>) {
    open.retain(|(_, task)| !task.is_finished());
    if open.len() < CONNECTIONS_MAX {
        return;
    }
    let mut counts: BTreeMap<IpAddr, usize> = BTreeMap::new();
    open.iter().for_each(|(from, _)| *counts.entry(*from).or_default() += 1);
    let busiest = counts.into_iter().max_by_key(|(_, count)| *count).map(|(from, _)| from);
    if let Some(oldest) = open.iter().position(|(from, _)| Some(*from) == busiest) {
        open.remove(oldest).1.abort();
    }
}

async fn connection(stream: TcpStream, from: SocketAddr, tls: Option<TlsAcceptor>, routes: Router) {
    let serve = async {
        stream.set_nodelay(true)?;
        match tls {
            Some(tls) => {
                talk(tokio::time::timeout(HEAD_LIMIT, tls.accept(stream)).await??, from, routes)
                    .await
            }
            None => talk(stream, from, routes).await,
        }
    };
    if let Err(error) = Box::pin(serve).await {
        tracing::debug!(%from, error = format!("{error:#}"), "a connection has ended");
    }
}

async fn talk(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    from: SocketAddr,
    routes: Router,
) -> anyhow::Result<()> {
    let routes = TowerToHyperService::new(routes);
    let service = service_fn(|mut request: hyper::Request<hyper::body::Incoming>| {
        request.extensions_mut().insert(ConnectInfo(from));
        routes.call(request)
    });
    let mut builder = http1::Builder::new();
    builder.timer(TokioTimer::new()).header_read_timeout(HEAD_LIMIT).max_buf_size(HEAD_MAX);
    Ok(builder.serve_connection(TokioIo::new(stream), service).await?)
}
