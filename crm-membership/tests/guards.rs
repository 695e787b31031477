//! Tests what strangers and other users get: silent connections to the cluster port, and the files
//! of the data directory.
#![expect(clippy::unwrap_used, reason = "tests fail by panicking")]
#![expect(clippy::panic, reason = "tests fail by panicking")]

mod world;

use crm_membership::bootstrap::{self, Newcomer};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint};
use world::*;

#[tokio::test(flavor = "multi_thread")]
async fn silent_connections_are_closed_for_newer_ones_and_a_node_still_joins() {
    let world = World::new();
    let one = world.found().await;
    let mut open = FuturesUnordered::new();
    for _ in 0..2000 {
        let mut stream = TcpStream::connect(world.address(1)).await.unwrap();
        open.push(async move { stream.read(&mut [0]).await });
        // If only their time limit closed them, this would take minutes.
        if open.len() > 128 {
            let limit = std::time::Duration::from_secs(4);
            let _closed = within(limit, "room for a new connection", open.next()).await;
        }
    }
    let two = world.join(&one, 2).await;
    within(LIMIT, "the end of the last ones", open.count()).await;
    two.propose(attr("n1", "red")).await.unwrap();
    for node in [one, two] {
        node.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_connection_without_a_certificate_is_closed_after_its_handshake() {
    let world = World::new();
    let one = world.found().await;
    // The connection goes through this test, which sees its end.
    let relay = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let ca = fs::read(world.dirs("n1").tls.join("ca.pem")).unwrap();
    let tls = ClientTlsConfig::new().ca_certificate(Certificate::from_pem(ca)).domain_name("n1");
    let endpoint = Endpoint::from_shared(format!("https://{}", relay.local_addr().unwrap()));
    let endpoint = endpoint.unwrap().tls_config(tls).unwrap();
    let relayed = async {
        let (mut client, _) = relay.accept().await.unwrap();
        let mut server = TcpStream::connect(world.address(1)).await.unwrap();
        tokio::io::copy_bidirectional(&mut client, &mut server).await
    };
    let both = futures::future::join(endpoint.connect(), relayed);
    let (channel, _ended) = within(LIMIT, "the end of the connection", both).await;
    channel.unwrap();
    one.shutdown().await;
}

fn mode(path: &Path) -> u32 {
    fs::metadata(path).unwrap().permissions().mode() & 0o777
}

fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn other_users_cannot_read_the_log_of_a_new_or_an_old_installation() {
    let world = World::new();
    let data = world.dirs("n1").data;
    let (log, disks) = (data.join("raft.redb"), data.join("disks"));
    fs::create_dir_all(&disks).unwrap();
    set_mode(&disks, 0o755);
    for _ in 0..2 {
        set_mode(&data, 0o755);
        let one = if log.exists() { starts(&world, "n1").await } else { world.found().await };
        assert_eq!([mode(&data), mode(&log), mode(&disks)], [0o700, 0o600, 0o755]);
        one.shutdown().await;
        set_mode(&log, 0o644);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_join_needs_no_port() {
    let world = World::new();
    let one = world.found().await;
    let (token, newcomer) = (one.make_token(TTL).unwrap(), Newcomer::node("n2", &world.address(2)));
    bootstrap::join(&world.dirs("n2"), newcomer, Some("127.0.0.1"), &token).await.unwrap();
    one.shutdown().await;
}
