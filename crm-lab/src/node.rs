//! Controls one node of the lab: its power, requests to its daemons, commands inside it.

use crate::lab::{Lab, PARTS};
use crate::{loopback, loops, net, ns, pid, shell, wait};
use anyhow::{Context, Result, bail};
use crm_proto::connection::DaemonConnection;
use crm_proto::local::StatusReply;
use crm_proto::{block, local};
use nix::fcntl::{Flock, FlockArg};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Time limit of one request to a daemon.
const CALL_LIMIT: Duration = Duration::from_secs(20);
/// How long a daemon may take until its socket answers.
const DAEMON_LIMIT: Duration = Duration::from_secs(20);

/// Powers a node on: starts its namespaces and connects its link. If the node is a cluster member,
/// its supervisor then starts the daemons.
///
/// # Errors
/// When it is no node of the lab, or its namespaces cannot be made.
pub fn start(lab: &Lab, node: &str) -> Result<()> {
    lab.check_node(node)?;
    let _turn = turn(lab, node)?;
    let loopback = lab.is_loopback();
    if pid::find(lab, node).is_none() {
        if !loopback {
            loops::free_orphan_loops()?;
        }
        ns::start(lab, node, "node-init")?;
    }
    if loopback { Ok(()) } else { net::plug(lab, node) }
}

/// Takes the lock for switching a node. An operator and the power strip may switch the same node at
/// once, and connecting a link removes an existing one.
fn turn(lab: &Lab, node: &str) -> Result<Flock<File>> {
    let path = lab.dir().join(format!("{node}.switch"));
    let file = File::create(&path).with_context(|| format!("open {}", path.display()))?;
    Flock::lock(file, FlockArg::LockExclusive)
        .map_err(|(_, error)| error)
        .context("wait for another switch of this node to end")
}

/// Kills a node as a power cut does: cuts its link and kills all its processes. Its files stay.
///
/// # Errors
/// When the node is no node of the lab, or does not die.
pub fn kill(lab: &Lab, node: &str) -> Result<()> {
    lab.check_node(node)?;
    let _turn = turn(lab, node)?;
    let Some(first) = pid::find(lab, node) else { return Ok(()) };
    if lab.is_loopback() {
        return loopback::kill(lab, node);
    }
    net::cut(lab, node)?;
    pid::destroy_node(first)
}

/// Whether the node is powered on.
#[must_use]
pub fn is_on(lab: &Lab, node: &str) -> bool {
    pid::find(lab, node).is_some()
}

/// Runs a command inside the node and returns its output. An exit code other than 0 is an error.
///
/// # Errors
/// When the node is off or the command fails.
pub fn exec(lab: &Lab, node: &str, words: &[&str]) -> Result<String> {
    shell::run(ns::inside(lab, node)?.args(words))
}

/// Like [`exec`], with `input` on standard input.
///
/// # Errors
/// When the node is off or the command fails.
pub fn exec_with_input(lab: &Lab, node: &str, words: &[&str], input: &str) -> Result<String> {
    shell::run_with_input(ns::inside(lab, node)?.args(words), input)
}

/// Returns the path, on the host, of a file inside the node. The node must be on.
///
/// # Errors
/// When the node is off.
pub fn path(lab: &Lab, node: &str, inside: &str) -> Result<PathBuf> {
    Ok(PathBuf::from(format!("/proc/{}/root{inside}", pid::get(lab, node)?)))
}

/// Returns the path of one of the node's sockets. `inside` is its path inside the node's
/// namespaces; on loopback addresses only the file name counts.
fn socket(lab: &Lab, node: &str, inside: &str) -> Result<PathBuf> {
    if !lab.is_loopback() {
        return path(lab, node, inside);
    }
    pid::get(lab, node)?;
    let name = Path::new(inside).file_name().context("a socket has a name")?;
    Ok(loopback::run_dir(lab, node).join(name))
}

/// Sends a request to the node's crmd and returns the reply.
///
/// # Errors
/// When it does not answer.
pub fn call(lab: &Lab, node: &str, request: &local::Request) -> Result<local::Reply> {
    let socket = socket(lab, node, local::SOCKET)?;
    DaemonConnection::call(&socket, Some(CALL_LIMIT), request)
        .with_context(|| format!("ask crmd on {node}"))
}

/// Sends a request to the node's blockd and returns the reply.
///
/// # Errors
/// When it does not answer.
pub fn call_block(lab: &Lab, node: &str, request: &block::Request) -> Result<block::Reply> {
    let socket = socket(lab, node, block::SOCKET)?;
    DaemonConnection::call(&socket, Some(CALL_LIMIT), request)
        .with_context(|| format!("ask blockd on {node}"))
}

/// Returns the cluster's status as this node reports it.
///
/// # Errors
/// When its crmd does not reply with a status.
pub fn status(lab: &Lab, node: &str) -> Result<StatusReply> {
    match call(lab, node, &local::Request::Status)? {
        local::Reply::Status(picture) => Ok(*picture),
        local::Reply::Refused { why, remedy } => bail!("crmd on {node}: {why} ({remedy})"),
        other => bail!("crmd on {node} answered {other:?} to a question for its status"),
    }
}

/// Returns the volume's status on this node; `None` if its blockd does not have the volume.
///
/// # Errors
/// When its blockd does not answer.
pub fn volume(lab: &Lab, node: &str) -> Result<Option<block::VolumeStatus>> {
    let request = block::Request::Status { volume: Some(crate::lab::VOLUME.to_owned()) };
    match call_block(lab, node, &request)? {
        block::Reply::Status(mut all) => Ok(all.pop()),
        block::Reply::Refused { code, .. } if code == "unknown-volume" => Ok(None),
        other => bail!("blockd on {node} answered {other:?}"),
    }
}

/// Sends a request to blockd that must succeed.
///
/// # Errors
/// When it refuses or does not answer.
pub fn order_block(lab: &Lab, node: &str, request: &block::Request) -> Result<()> {
    match call_block(lab, node, request)? {
        block::Reply::Ok => Ok(()),
        block::Reply::Refused { code, why } => {
            bail!("blockd on {node}: {request:?}: {code}: {why}")
        }
        other => bail!("blockd on {node} answered {other:?} to {request:?}"),
    }
}

/// Removes the stored state of a node that is off, as a new installation does. Its disks in
/// `/dev/vg` stay.
///
/// # Errors
/// When it is on, or its files cannot be removed.
pub fn reinstall(lab: &Lab, node: &str) -> Result<()> {
    lab.check_node(node)?;
    if is_on(lab, node) {
        bail!("{node} is on: it cannot be installed again");
    }
    let base = lab.node_dir(node);
    for part in PARTS {
        let top = part.split('/').next().unwrap_or(part);
        let dir = base.join(top);
        std::fs::remove_dir_all(&dir).with_context(|| format!("empty {}", dir.display()))?;
        let dir = base.join(part);
        std::fs::create_dir_all(&dir).with_context(|| format!("make {}", dir.display()))?;
    }
    Ok(())
}

/// Installs another executable for the daemons of one node. `None` returns the node to the
/// executable that all nodes share. The daemons use it from their next start.
///
/// # Errors
/// When it is no node of the lab, or the executable cannot be copied.
pub fn install(lab: &Lab, node: &str, executable: Option<&Path>) -> Result<()> {
    lab.check_node(node)?;
    let own = lab.own_executable(node);
    match executable {
        Some(from) => {
            // Copied beside the old file and renamed: the old executable may be running.
            let fresh = own.with_extension("new");
            std::fs::copy(from, &fresh).with_context(|| format!("copy {}", from.display()))?;
            std::fs::rename(&fresh, &own).with_context(|| format!("install {}", own.display()))
        }
        None if own.exists() => {
            std::fs::remove_file(&own).with_context(|| format!("remove {}", own.display()))
        }
        None => Ok(()),
    }
}

/// Waits until both daemons of a node answer.
///
/// # Errors
/// When they do not in time.
pub fn wait_for_daemons(lab: &Lab, node: &str) -> Result<()> {
    wait::until(&format!("the daemons of {node}"), DAEMON_LIMIT, || {
        call_block(lab, node, &block::Request::Status { volume: None })?;
        call(lab, node, &local::Request::Status).map(|_| Some(()))
    })
}

/// Sends a signal (`KILL`, `TERM`, ..) to one of the node's daemons and its helper processes. A
/// process that has just ended is no error.
///
/// # Errors
/// When none runs.
pub fn signal(lab: &Lab, node: &str, word: &str, signal: &str) -> Result<()> {
    let which = format!("-{signal}");
    exec(lab, node, &["pkill", &which, "-f", "--", &pattern(lab, node, word)]).map(drop)
}

/// Returns a pattern for the start of a daemon's command line.
fn pattern(lab: &Lab, node: &str, word: &str) -> String {
    format!("^{}(-{node})? {word}", lab.executable().display())
}

/// Returns the pids (in the node's pid namespace) of one of its daemons and its helper processes,
/// newest last.
///
/// # Errors
/// When none runs.
pub fn daemon_pids(lab: &Lab, node: &str, word: &str) -> Result<Vec<String>> {
    let text = exec(lab, node, &["pgrep", "-f", "--", &pattern(lab, node, word)])?;
    Ok(text.lines().map(str::to_owned).collect())
}
