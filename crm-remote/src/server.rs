//! The daemon of a remote node. It runs the operations that one member sends, and passes the
//! requests of agents on to that member. Its only file is the socket `crmd.sock`.

use crate::settings::{PORT, key_file};
use crate::tls;
use crate::wire::{self, Answer, Asker, Question, SILENCE};
use anyhow::{Context, Result, ensure};
use crm_agents::{Executor, ExecutorConfig};
use crm_host::lobby::{Lobby, Place};
use crm_proto::local::{Reply, socket_path};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::BufReader;
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};
use tokio::sync::{Mutex, OnceCell, watch};

/// Pause after a connection could not be accepted for lack of descriptors or memory.
const PAUSE: Duration = Duration::from_millis(50);

/// What all connections share.
#[derive(Debug)]
pub struct Server {
    key_file: PathBuf,
    executor: Executor,
    /// The connection of the member that is served now.
    member: watch::Sender<Option<Asker>>,
    /// Held by a connection until its last operation has ended. So the probes of the next member
    /// cannot miss a start that is under way.
    turn: Arc<Mutex<()>>,
}

/// Runs `crm remote`. `PCMK_remote_port` sets the port.
///
/// # Errors
/// The key cannot be used, or the port or the socket cannot be opened.
pub async fn serve() -> Result<()> {
    let port = std::env::var("PCMK_remote_port").map_or(Ok(PORT), |port| port.parse());
    let port = port.context("PCMK_remote_port is not a port")?;
    let server = Server::new(key_file(), &crm_host::paths::run_dir())?;
    let any: [SocketAddr; 2] =
        [(Ipv6Addr::UNSPECIFIED, port).into(), (Ipv4Addr::UNSPECIFIED, port).into()];
    let members =
        TcpListener::bind(&any[..]).await.with_context(|| format!("listen on port {port}"))?;
    tracing::info!(port, "this remote node waits for the cluster");
    server.run(members, &socket_path()).await
}

impl Server {
    /// Prepares the directory for agents.
    ///
    /// # Errors
    /// The key cannot be used, or the directory cannot be written.
    pub fn new(key_file: PathBuf, run_dir: &Path) -> Result<Arc<Self>> {
        tls::acceptor(&key_file)?;
        let executor = Executor::new(ExecutorConfig::new(run_dir))?;
        Ok(Arc::new(Self {
            key_file,
            executor,
            member: watch::Sender::new(None),
            turn: Arc::default(),
        }))
    }

    /// Serves members, and agents at `socket`.
    ///
    /// # Errors
    /// The socket cannot be opened.
    pub async fn run(self: Arc<Self>, members: TcpListener, socket: &Path) -> Result<()> {
        ensure!(
            UnixStream::connect(socket).await.is_err(),
            "another daemon of crm runs on this machine"
        );
        crm_host::durable::remove(socket)?;
        let tools =
            UnixListener::bind(socket).with_context(|| format!("open {}", socket.display()))?;
        std::fs::set_permissions(socket, std::fs::Permissions::from_mode(0o600))?;
        let lobby = Arc::new(Lobby::default());
        loop {
            let server = Arc::clone(&self);
            let taken = tokio::select! {
                biased;
                accepted = tools.accept() => accepted.map(|(stream, _)| {
                    tokio::spawn(logged("an agent".to_owned(), server.tool(stream)))
                }),
                accepted = members.accept() => accepted.and_then(|(stream, from)| {
                    let place = lobby.enter(&stream)?;
                    Ok(tokio::spawn(logged(from.to_string(), server.member(stream, place))))
                }),
            };
            match taken {
                Err(error) if error.kind() != std::io::ErrorKind::NotConnected => {
                    tracing::warn!(%error, "a connection could not be accepted");
                    tokio::time::sleep(PAUSE).await;
                }
                // Lets a connection that was pushed out of the lobby end before the next arrives.
                Ok(_) | Err(_) => tokio::task::yield_now().await,
            }
        }
    }

    async fn member(self: Arc<Self>, stream: TcpStream, place: Place) -> Result<()> {
        stream.set_nodelay(true)?;
        // A caller that says nothing is worth neither a new certificate nor a line in the log.
        if !matches!(tokio::time::timeout(SILENCE, stream.peek(&mut [0])).await, Ok(Ok(1..))) {
            return Ok(());
        }
        let stream =
            tokio::time::timeout(SILENCE, tls::acceptor(&self.key_file)?.accept(stream)).await??;
        drop(place);
        let turn = Arc::new(OnceCell::new());
        let (asker, serve) = wire::open(Box::new(stream), |question| {
            let (server, turn) = (Arc::clone(&self), Arc::clone(&turn));
            async move {
                turn.get_or_init(|| Arc::clone(&server.turn).lock_owned()).await;
                match question {
                    Question::Ready => Answer::Ready,
                    Question::Run(spec, id) => {
                        Answer::Run(Box::new(Box::pin(server.executor.run(&spec, id)).await))
                    }
                    Question::Tool(_) => Answer::Failed("this is a remote node".to_owned()),
                }
            }
        });
        tracing::info!("a member has connected");
        // This drops the asker of the member before, which ends its connection.
        self.member.send_replace(Some(asker));
        serve.await
    }

    async fn tool(self: Arc<Self>, stream: UnixStream) -> Result<()> {
        ensure!(
            stream.peer_cred()?.uid() == nix::unistd::geteuid().as_raw(),
            "it is of another user"
        );
        let mut stream = BufReader::new(stream);
        while let Some(request) = wire::read::<Box<crm_proto::local::Request>>(&mut stream).await? {
            let member = self.member.borrow().clone();
            let answer = match member {
                // An older member could not read this request. The client then asks for the CIB.
                Some(_) if *request == crm_proto::local::Request::Text => {
                    Some(Answer::Failed("this request works on members only".to_owned()))
                }
                Some(member) => Some(member.ask(Question::Tool(request)).await),
                None => None,
            };
            let remedy = "see `crm status` on a member".to_owned();
            let reply = match answer {
                Some(Answer::Tool(reply)) => *reply,
                Some(Answer::Failed(why)) => Reply::Refused { why, remedy },
                _ => Reply::Refused {
                    why: "no member is connected to this remote node".to_owned(),
                    remedy,
                },
            };
            wire::write(&mut stream, reply).await?;
        }
        Ok(())
    }
}

async fn logged(from: String, connection: impl Future<Output = Result<()>>) {
    if let Err(error) = connection.await {
        tracing::info!(from, why = format!("{error:#}"), "a connection has ended");
    }
}
