//! Serves the web page of a node of the lab on this machine's loopback address.

use crate::lab::{Lab, is_rootless};
use crate::{loopback, node, ns, pid, wait};
use anyhow::{Context, Result};
use nix::sched::{CloneFlags, setns};
use std::fs::File;
use std::io;
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::process::Stdio;
use std::thread;
use std::time::Duration;

/// The port of the page, and that of the metrics.
pub const PORTS: [u16; 2] = [7640, 7641];
/// How long the server may take to listen.
const START_LIMIT: Duration = Duration::from_secs(20);

/// Connects to a port of a node, from that node's own network.
///
/// # Errors
/// When the node is off, or nothing listens there.
pub fn connect(lab: &Lab, node: &str, port: u16) -> Result<TcpStream> {
    if lab.is_loopback() {
        return Ok(TcpStream::connect((loopback::address(node)?, port))?);
    }
    let network = File::open(format!("/proc/{}/ns/net", pid::get(lab, node)?))?;
    // A socket stays in the network of the thread that has made it.
    let dial = thread::spawn(move || {
        setns(network, CloneFlags::CLONE_NEWNET)?;
        TcpStream::connect(("127.0.0.1", port))
    });
    Ok(dial.join().map_err(|_| anyhow::anyhow!("a thread has crashed"))??)
}

/// Starts `crm web` on a node, unless it runs. It ends with the node.
///
/// # Errors
/// When it does not listen in time.
pub fn start(lab: &Lab, node: &str) -> Result<()> {
    if connect(lab, node, PORTS[0]).is_ok() {
        return Ok(());
    }
    // A user namespace has no other user.
    let user = if is_rootless() { "root" } else { "nobody" };
    let own = if lab.is_loopback() { loopback::address(node)? } else { "127.0.0.1" };
    let all = if lab.is_loopback() { own } else { "0.0.0.0" };
    // The lab has no systemd, and that of the machine must not be asked.
    let crm = lab.executable_of(node).display().to_string();
    node::exec(
        lab,
        node,
        &["env", "PATH=", &crm, "web", "enable", "--user", user, "--listen", own, "--metrics", all],
    )?;
    let log = ns::open_log(&lab.node_dir(node).join("log/web.log"))?;
    let mut command = ns::inside(lab, node)?;
    command
        .args(["setsid", "--fork", &crm, "web"])
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log);
    anyhow::ensure!(
        command.status().context("start `crm web`")?.success(),
        "`crm web` has not started"
    );
    wait::until("`crm web` to listen", START_LIMIT, || connect(lab, node, PORTS[0]).map(Some))
        .map(drop)
}

/// Passes the connections to a free port of this machine on to a port of a node, as long as this
/// process runs. Returns the address of that port.
///
/// # Errors
/// When no port is free.
pub fn forward(lab: &Lab, node: &str, port: u16) -> Result<SocketAddr> {
    let listener = TcpListener::bind("127.0.0.1:0").context("listen on loopback")?;
    let (address, lab, node) = (listener.local_addr()?, lab.clone(), node.to_owned());
    thread::spawn(move || {
        for outer in listener.incoming().filter_map(Result::ok) {
            // The client sees a closed connection while the node is off.
            let Ok(inner) = connect(&lab, &node, port) else { continue };
            let Ok((outer_too, inner_too)) =
                outer.try_clone().and_then(|o| Ok((o, inner.try_clone()?)))
            else {
                continue;
            };
            thread::spawn(move || pass(outer, &inner));
            thread::spawn(move || pass(inner_too, &outer_too));
        }
    });
    Ok(address)
}

fn pass(mut from: TcpStream, mut to: &TcpStream) -> io::Result<()> {
    let copied = to.set_nodelay(true).and_then(|()| io::copy(&mut from, &mut to));
    let closed = to.shutdown(Shutdown::Write);
    copied.and(closed)
}

/// Serves the page of a node as long as this process runs. Returns a link that logs in.
///
/// # Errors
/// When the node is off.
pub fn link(lab: &Lab, node: &str) -> Result<String> {
    start(lab, node)?;
    let address = forward(lab, node, PORTS[0])?;
    let printed = node::exec(lab, node, &["crm", "web", "login"])?;
    let secret = printed.trim().rsplit_once('#').context("`crm web login` has printed no link")?.1;
    Ok(format!("http://{address}/login#{secret}"))
}
