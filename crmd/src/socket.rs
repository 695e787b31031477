//! Serves the local socket: JSON lines of `crm_proto::local`. The requests of a connection are
//! answered in order. [`Caller`] checks their permissions.

use crate::caller::{self, Caller};
use crate::change::{AGAIN, Client, refused};
use crate::input::Input;
use crate::reporting::Reporting;
use crate::seats::{Seat, Seats};
use crate::watching;
use anyhow::Context;
use crm_core::alarm::AlertEntry;
use crm_core::cib::Cib;
use crm_core::store::{Command, TrialStep};
use crm_membership::{Addresses, Handle};
use crm_operations::job::Asker;
use crm_proto::local::{self, Reply, Request};
use crm_proto::peer::DiskWork;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::Path;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{mpsc, watch};

/// Counts the unfinished replies on the local socket, so that the daemon does not end while one is
/// being written.
#[derive(Debug, Clone, Default)]
pub(crate) struct Answers(watch::Sender<usize>);

/// Counts as an unfinished reply until it is dropped.
#[derive(Debug)]
struct UnderWay(Answers);

impl Answers {
    fn begin(&self) -> UnderWay {
        self.0.send_modify(|count| *count += 1);
        UnderWay(self.clone())
    }

    /// Waits until all replies are written. Returns false after the time limit. Streams of
    /// [`Request::Watch`] do not count, because they have no end.
    pub(crate) async fn written(&self, limit: Duration) -> bool {
        let mut count = self.0.subscribe();
        let none = count.wait_for(|count| *count == 0);
        tokio::time::timeout(limit, none).await.is_ok_and(|seen| seen.is_ok())
    }
}

impl Drop for UnderWay {
    fn drop(&mut self) {
        self.0.0.send_modify(|count| *count -= 1);
    }
}

/// Opens the sockets and serves them as long as the daemon runs.
///
/// # Errors
/// When a socket cannot be created.
pub(crate) fn listen(
    handle: Handle,
    events: mpsc::UnboundedSender<Input>,
    changes: watch::Receiver<u64>,
    answers: Answers,
    reporting: Reporting,
) -> anyhow::Result<()> {
    let (path, for_web) = (local::socket_path(), crm_proto::web::socket_path());
    let listener = bind(&path, 0o600)?;
    tokio::spawn(caller::guard(path, handle.state()));
    let first =
        Connection { client: Client { handle, events }, changes, answers, reporting, web: false };
    if let Some(dir) = for_web.parent() {
        let made = std::fs::DirBuilder::new().recursive(true).mode(0o700).create(dir);
        made.with_context(|| format!("create {}", dir.display()))?;
    }
    tokio::spawn(accept(bind(&for_web, 0o666)?, Connection { web: true, ..first.clone() }));
    tokio::spawn(accept(listener, first));
    Ok(())
}

fn bind(path: &Path, mode: u32) -> anyhow::Result<UnixListener> {
    match std::fs::remove_file(path) {
        Ok(()) => {}
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
        Err(error) => {
            return Err(error).with_context(|| format!("remove the old {}", path.display()));
        }
    }
    let listener = UnixListener::bind(path).with_context(|| format!("bind {}", path.display()))?;
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode))
        .context("restrict the socket")?;
    Ok(listener)
}

async fn accept(listener: UnixListener, pattern: Connection) {
    let seats = Seats::default();
    loop {
        match listener.accept().await {
            Ok((mut stream, _)) => match seat(&seats, &stream) {
                Ok(seat) => {
                    let connection = pattern.clone();
                    tokio::spawn(async move {
                        connection.serve(stream).await;
                        drop(seat);
                    });
                }
                Err(why) => turn_away(&mut stream, &why).await,
            },
            Err(error) => {
                tracing::warn!(%error, "accept on the local socket");
                tokio::time::sleep(AGAIN).await;
            }
        }
    }
}

/// Counts the connection among those of its user. Root always gets in.
fn seat(seats: &Seats, stream: &UnixStream) -> Result<Option<Seat>, String> {
    let uid = stream.peer_cred().map_err(|error| error.to_string())?.uid();
    if caller::is_master(uid) { Ok(None) } else { seats.take(uid).map(Some) }
}

/// Tells a client that there is no room for it. The line fits into the buffer of a new connection,
/// so this does not wait for the client.
async fn turn_away(stream: &mut UnixStream, why: &str) {
    if let Err(error) = send(stream, &refused(why, "close some of them, or run it as root")).await {
        tracing::debug!(error = format!("{error:#}"), "a local client went away");
    }
}

/// A client of the local socket.
#[derive(Clone)]
struct Connection {
    client: Client,
    changes: watch::Receiver<u64>,
    answers: Answers,
    reporting: Reporting,
    /// It has come through the socket of `crm web`.
    web: bool,
}

impl Connection {
    async fn serve(mut self, stream: UnixStream) {
        if let Err(error) = self.talk(stream).await {
            tracing::debug!(error = format!("{error:#}"), "a local client went away");
        }
    }

    async fn talk(&mut self, stream: UnixStream) -> anyhow::Result<()> {
        let (credentials, node) = (stream.peer_cred()?, self.client.handle.name().to_owned());
        // The database of users may be on the network.
        let mut caller = if self.web {
            Caller::web(&node)
        } else {
            let asked = tokio::task::spawn_blocking(move || Caller::of(credentials, &node));
            asked.await?.context("ask who the client is")?
        };
        let (read, mut write) = stream.into_split();
        let stranger = caller.without_role(&self.client.handle.state().borrow().clone());
        if let Some(refusal) = stranger {
            return send(&mut write, &refusal).await;
        }
        let mut lines = BufReader::new(read);
        loop {
            let most = caller.line_max(&self.client.handle.state().borrow().clone());
            let Some(line) = next_line(&mut lines, most).await? else { return Ok(()) };
            let under_way = self.answers.begin();
            let request = match line {
                Ok(line) => serde_json::from_slice::<Request>(&line),
                Err(why) => {
                    send(&mut write, &refused(&why.to_string(), "use the crm of the same version"))
                        .await?;
                    // The rest of the line must not be read as a request.
                    return Err(why.into());
                }
            };
            match request {
                Ok(Request::Login(secret)) => {
                    let state = self.client.handle.state().borrow().clone();
                    send(&mut write, &caller.log_in(&state, &secret)).await?;
                }
                Ok(mut request) => {
                    let state = self.client.handle.state().borrow().clone();
                    let refusal = caller.refusal(&state, &request);
                    let refusal = refusal.or_else(|| caller.reveal(&state, &mut request));
                    if refusal.is_none() && request == Request::Watch {
                        drop(under_way);
                        return self.watch(&mut write, &caller).await;
                    }
                    let as_text = request == Request::Text;
                    let mut reply = match refusal {
                        Some(refusal) => refusal,
                        None => self.answer(request, &caller).await,
                    };
                    caller.blind(&state, &mut reply);
                    // Only now, when the passwords are hidden.
                    if as_text && let Reply::Cib { cib, .. } = &reply {
                        reply = Reply::Said(crm_core::text::show(cib));
                    }
                    send(&mut write, &reply).await?;
                }
                Err(error) => {
                    let why = format!("not a request this version knows: {error}");
                    send(&mut write, &refused(&why, "use the crm of the same version")).await?;
                }
            }
        }
    }

    async fn watch(&mut self, write: &mut OwnedWriteHalf, caller: &Caller) -> anyhow::Result<()> {
        loop {
            self.changes.borrow_and_update();
            let state = self.client.handle.state().borrow().clone();
            if let Some(refusal) = caller.refusal(&state, &Request::Watch) {
                return send(write, &refusal).await;
            }
            let mut reply = self.client.ask_daemon(Request::Status).await;
            caller.blind(&state, &mut reply);
            send(write, &reply).await?;
            self.changes.changed().await.context("the daemon ends")?;
        }
    }

    fn token(&self, ttl: Duration) -> Reply {
        match self.client.handle.make_token(ttl) {
            Ok(token) => Reply::Token(token),
            Err(error) => refused(&error.to_string(), "run it on another node that runs resources"),
        }
    }

    fn force(&self, by: &str, accept_divergence: bool) -> Reply {
        match self.client.handle.force(by, accept_divergence) {
            Ok(()) => Reply::Said(self.client.handle.standing().state.to_string()),
            Err(error) => refused(&error.to_string(), "crm cluster status"),
        }
    }

    async fn commit(
        &self,
        base: u64,
        cib: Cib,
        by: &str,
        message: String,
        trial_ms: Option<u64>,
    ) -> Reply {
        let (state, when_ms) = (self.client.handle.state().borrow().clone(), crm_host::wall_ms());
        if trial_ms.is_some() && base == state.version && !cib.has_volumes_of(&state.cib) {
            return refused(
                "a change of volumes cannot be taken back",
                "commit it without --confirm",
            );
        }
        let mut command = Command::CommitCib {
            base,
            cib: state.prepared(cib),
            author: by.to_owned(),
            message,
            when_ms,
        };
        if let Some(until_ms) = trial_ms.map(|ms| when_ms.saturating_add(ms)) {
            command = Command::Trial(TrialStep::Begin { commit: Box::new(command), until_ms });
        }
        self.client.change(command).await
    }

    #[expect(clippy::too_many_lines, reason = "one table, which has to name every request")]
    async fn answer(&self, request: Request, caller: &Caller) -> Reply {
        let (by, timeline) = (caller.name.as_str(), &self.reporting.timeline);
        match request {
            Request::Timeline => watching::history(timeline).await,
            Request::Events { from, wait_ms } => watching::events(timeline, from, wait_ms).await,
            Request::ConfirmedStatus => {
                self.client.handle.confirm_peers().await;
                self.client.ask_daemon(Request::Status).await
            }
            Request::Incidents => Reply::Incidents(self.reporting.incidents(&self.client)),
            Request::Changed { after, wait_ms } => {
                watching::changed(self.changes.clone(), after, wait_ms).await
            }
            Request::VolumesOf { node } => self.client.on_disk(&node, DiskWork::Status).await,
            Request::SetChannel { name, channel } => {
                self.client.spread(Command::Alert(AlertEntry::Channel { name, channel })).await
            }
            Request::TestChannel { name } => self.client.test_channel(&name, by).await,
            Request::Silence { for_ms } => self.client.silence(for_ms, by).await,
            Request::PauseJob { id, pause } => self.client.pause_job(id, pause).await,
            Request::CreateApiToken { name, role, for_ms } => {
                self.client.create_api_token(name, role, for_ms, by).await
            }
            Request::RevokeApiToken { name } => {
                self.client.spread(Command::Token { name, grant: None }).await
            }
            Request::LoginLink => {
                watching::login_link(caller.role(&self.client.handle.state().borrow().clone()), by)
            }
            Request::Redeem(secret) => watching::redeem(&secret),
            Request::Logout => watching::logout(caller.token()),
            Request::Commit { base, cib, message } => {
                self.commit(base, *cib, by, message, None).await
            }
            Request::CommitOnTrial { base, cib, message, for_ms } => {
                self.commit(base, *cib, by, message, Some(for_ms)).await
            }
            Request::Operate { operation, force, message } => {
                let asker = Asker { author: by, command: &message, now_ms: crm_host::wall_ms() };
                crate::storage::survey_for(&self.client, &operation).await;
                let attempt = || self.client.operate(operation.clone(), force, asker);
                self.client.when_free(attempt).await.unwrap_or_else(Reply::Denied)
            }
            Request::Storage(request) => {
                self.client.storage(request, by).await.unwrap_or_else(Reply::Denied)
            }
            Request::CancelJob(id) => {
                self.client.cancel_job(id).await.unwrap_or_else(Reply::Denied)
            }
            Request::Confirm => self.client.change(Command::Trial(TrialStep::Confirm)).await,
            Request::Ticket { name, ticket } => {
                self.client.spread(Command::Ticket { name, ticket }).await
            }
            Request::Edit { edits, message } => {
                let (author, when_ms) = (by.to_owned(), crm_host::wall_ms());
                self.client.spread(Command::Edit { edits, author, message, when_ms }).await
            }
            Request::Cleanup { resource, node } => {
                self.client.change(Command::Cleanup { resource, node }).await
            }
            Request::Token { ttl_s } => self.token(Duration::from_secs(ttl_s)),
            Request::Force { accept_divergence } => self.force(by, accept_divergence),
            Request::Rename { name } => self.client.spread(Command::Rename { name }).await,
            Request::Divergence => self.client.divergence().await,
            Request::Merge { base, theirs, cib, message } => {
                self.client.merge(base, theirs, cib, message, by.to_owned()).await
            }
            Request::RemoveNode { node, force } => {
                self.client.remove(node, force, by.to_owned()).await
            }
            Request::Leave => self.client.leave(by.to_owned()).await,
            Request::Renew { node } => self.client.renew(&node).await,
            Request::Relocate { node, address, links } => {
                self.client.relocate(&node, Addresses { address, links }).await
            }
            Request::CancelWait => {
                self.client.handle.cancel_wait();
                Reply::Said("this node no longer waits for missing nodes".to_owned())
            }
            Request::Disarm { for_ms, reason } => {
                self.client.disarm(for_ms, reason, by.to_owned()).await
            }
            Request::DecideReplica { volume, node, decision } => {
                self.client.decide(volume, node, decision).await
            }
            Request::SetNodeAttr { node, name, value } => {
                let attrs = vec![(name, value)];
                self.client.spread(Command::SetAttrs { node, session: None, attrs }).await
            }
            Request::MissingAgents { agents } => self.client.missing_agents(agents).await,
            Request::Accounts { names } => self.client.accounts(names).await,
            Request::Volumes => {
                self.client
                    .order_block(crm_proto::block::Request::Status { volume: None }, by)
                    .await
            }
            Request::OnDisk { node, work } => self.client.order_disk(&node, work).await,
            Request::Block(request) => self.client.order_block(request, by).await,
            Request::ProbeAddress { address } => address_owner(&address).await,
            // This need not wait for the daemon's task, which is busy during a large transition.
            Request::Cib | Request::Text => {
                let state = self.client.handle.state().borrow().clone();
                Reply::Cib { version: state.version, cib: std::sync::Arc::clone(&state.cib) }
            }
            Request::Status
            | Request::WaitIdle { .. }
            | Request::SetAttr { .. }
            | Request::GetAttr { .. }
            | Request::Revision { .. }
            | Request::Fence { .. }
            | Request::Login(_)
            | Request::Fencing
            | Request::FenceCheck { .. }
            | Request::SetSecret { .. }
            | Request::Watch => self.client.ask_daemon(request).await,
        }
    }
}

async fn address_owner(address: &str) -> Reply {
    let Ok(ip) = address.parse() else {
        return refused(
            &format!("{address:?} is not an IP address"),
            "leave the prefix length out",
        );
    };
    match crm_agents::native::probe::owner(ip).await {
        Ok(owner) => Reply::AddressOwner(owner),
        Err(why) => refused(&format!("cannot ask who has {ip}: {why}"), "see the log of crmd"),
    }
}

/// Returns the next line, or the error if it is too long; `None` at the end of the stream. Does not
/// check for UTF-8: the decoder does, so that the client gets a reply.
async fn next_line(
    stream: &mut BufReader<OwnedReadHalf>,
    most: usize,
) -> anyhow::Result<Option<std::io::Result<Vec<u8>>>> {
    let mut line = Vec::new();
    let limit = u64::try_from(most)?.saturating_add(1);
    if stream.take(limit).read_until(b'\n', &mut line).await? == 0 {
        return Ok(None);
    }
    let fits = line.len() <= most;
    Ok(Some(if fits { Ok(line) } else { Err(crm_proto::connection::too_long(most)) }))
}

async fn send(write: &mut (impl AsyncWrite + Unpin), reply: &Reply) -> anyhow::Result<()> {
    let mut bytes = serde_json::to_vec(reply).context("encode the reply")?;
    bytes.push(b'\n');
    write.write_all(&bytes).await.context("send the reply")
}

#[cfg(test)]
mod tests;
