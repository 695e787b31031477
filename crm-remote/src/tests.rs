//! Both ends of a connection, over loopback.

use crate::{Connections, Server};
use crm_core::plan::OpSpec;
use crm_core::status::{ExecStatus, rc};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;

struct Remote {
    dir: tempfile::TempDir,
    port: u16,
}

impl Remote {
    async fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        for (name, bytes) in [("key", &[1; 32][..]), ("other", &[2; 32]), ("short", b"word")] {
            std::fs::write(dir.path().join(name), bytes).unwrap();
        }
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (port, socket) = (listener.local_addr().unwrap().port(), dir.path().join("socket"));
        let server = Server::new(dir.path().join("key"), dir.path()).unwrap();
        tokio::spawn(async move { server.run(listener, &socket).await.unwrap() });
        Self { dir, port }
    }

    fn member(&self, key: &str) -> (Connections, mpsc::UnboundedReceiver<String>) {
        let (lost, losses) = mpsc::unbounded_channel();
        (Connections::new(self.dir.path().join(key), self.dir.path().join("none"), lost), losses)
    }

    /// Returns an operation that fits both the connection and a resource on the node.
    fn spec(&self, op: &str) -> OpSpec {
        let params = [("server", "127.0.0.1".to_owned()), ("port", self.port.to_string())];
        OpSpec {
            node: "far".to_owned(),
            resource: "far".to_owned(),
            agent: "ocf:nobody:nothing".to_owned(),
            op: op.to_owned(),
            interval_ms: 0,
            timeout_ms: 30_000,
            expected_rc: rc::OK,
            params: params.into_iter().map(|(name, value)| (name.to_owned(), value)).collect(),
            digest: 0,
        }
    }
}

#[tokio::test]
async fn only_the_newest_member_runs_operations() {
    let remote = Remote::start().await;
    let ((old, mut losses), (new, _)) = (remote.member("key"), remote.member("key"));
    let [start, monitor, stop] = ["start", "monitor", "stop"].map(|op| remote.spec(op));
    assert_eq!(old.operate(&monitor, 1).await.rc, rc::NOT_RUNNING);
    assert_eq!(old.operate(&start, 2).await.reason, "");
    assert_eq!(old.forward(&start, 3).await.status, ExecStatus::NotInstalled);
    assert_eq!(new.operate(&start, 1).await.rc, rc::OK);
    assert_eq!(losses.recv().await.unwrap(), "far");
    assert_eq!(old.operate(&monitor, 4).await.rc, rc::ERR_GENERIC);
    assert_eq!(old.forward(&start, 5).await.status, ExecStatus::Cancelled);
    assert_eq!(new.operate(&monitor, 2).await.rc, rc::OK);
    assert_eq!(new.operate(&stop, 3).await.rc, rc::OK);
    assert_eq!(new.forward(&start, 4).await.status, ExecStatus::Cancelled);
}

#[tokio::test]
async fn without_the_key_nobody_gets_in_or_disturbs_the_member() {
    let remote = Remote::start().await;
    let (member, _) = remote.member("key");
    assert_eq!(member.operate(&remote.spec("start"), 1).await.rc, rc::OK);
    for (key, why) in
        [("other", "with the key"), ("short", "too short"), ("missing", "cannot read")]
    {
        let result = remote.member(key).0.operate(&remote.spec("start"), 1).await;
        assert!(result.failed() && result.reason.contains(why), "{result:?}");
    }
    let mut plain = TcpStream::connect(("127.0.0.1", remote.port)).await.unwrap();
    plain.write_all(b"{\"Question\":[1,\"Ready\"]}\n").await.unwrap();
    let mut said = Vec::new();
    plain.read_to_end(&mut said).await.unwrap();
    assert!(!String::from_utf8_lossy(&said).contains("Answer"));
    assert_eq!(member.operate(&remote.spec("monitor"), 2).await.rc, rc::OK);
}

#[tokio::test]
async fn a_new_member_waits_for_the_operations_of_the_old_one() {
    let remote = Remote::start().await;
    let ((old, _), (new, _)) = (remote.member("key"), remote.member("key"));
    let start = remote.spec("start");
    assert_eq!(old.operate(&start, 1).await.rc, rc::OK);
    // The operation reads its secret from a pipe, so it runs until the test closes that.
    let pipe = remote.dir.path().join("pipe");
    nix::unistd::mkfifo(&pipe, nix::sys::stat::Mode::S_IRWXU).unwrap();
    let mut slow = start.clone();
    slow.params
        .insert("password".to_owned(), format!("secret:command:/bin/cat {}", pipe.display()));
    tokio::spawn(async move { old.forward(&slow, 2).await });
    let held = tokio::fs::File::create(&pipe).await.unwrap();
    assert!(new.operate(&OpSpec { timeout_ms: 1_000, ..start.clone() }, 1).await.failed());
    drop(held);
    assert_eq!(new.operate(&start, 2).await.rc, rc::OK);
}

#[tokio::test]
async fn silent_callers_make_room_for_the_member() {
    let remote = Remote::start().await;
    let mut silent = Vec::new();
    for _ in 0..crm_host::lobby::ROOM * 2 {
        silent.push(TcpStream::connect(("127.0.0.1", remote.port)).await.unwrap());
    }
    assert_eq!(remote.member("key").0.operate(&remote.spec("start"), 1).await.rc, rc::OK);
    let is_open = |stream: TcpStream| stream.into_std().unwrap().peek(&mut [0]).is_err();
    let open = silent.into_iter().map(is_open).filter(|open| *open).count();
    assert!(open <= crm_host::lobby::ROOM, "{open}");
}
