//! Tests that logs written by released builds can still be read. Each file is named after the
//! commit of its build.

use super::Machine;
use crate::consensus::Request;
use crate::consensus::log::LogStore;
use crm_core::store::{Command, Outcome, State};
use openraft::EntryPayload;
use openraft::storage::RaftLogReader;
use std::process::Command as Process;
use std::sync::Arc;

/// Applies the log of a build, which node 1 of this cluster wrote. Returns the resulting state.
#[expect(clippy::disallowed_methods, reason = "unpacks a file")]
async fn replay(build: &str, cluster: &str) -> Arc<State> {
    let dir = tempfile::tempdir().unwrap();
    let packed = format!("{}/tests/formats/{build}-raft.redb.gz", env!("CARGO_MANIFEST_DIR"));
    let unpacked = Process::new("gzip").args(["-dc", &packed]).output().unwrap();
    std::fs::write(dir.path().join("raft.redb"), unpacked.stdout).unwrap();
    let mut log = LogStore::open(dir.path(), &format!("1 of cluster {cluster}")).unwrap();
    let machine = Machine::open(dir.path()).unwrap();
    let requests = log.try_get_log_entries(..).await.unwrap().into_iter().filter_map(|entry| {
        if let EntryPayload::Normal(request) = entry.payload { Some(request) } else { None }
    });
    let mut outcomes = Vec::new();
    for request in requests.filter(|r| !r.command.is_empty()) {
        outcomes.push(machine.inside().apply(&request).unwrap());
    }
    assert!(outcomes.iter().filter(|o| matches!(o, Outcome::Done { .. })).count() > 20);
    let state = Arc::clone(&machine.inside().state);
    // New entries of this build can be added.
    let command = Command::Found { name: "nas".to_owned(), uuid: "another".to_owned() };
    let request = Request::of(serde_json::to_vec(&command).unwrap());
    assert!(matches!(machine.inside().apply(&request).unwrap(), Outcome::Refused { .. }));
    log.close();
    state
}

/// Written by the first of two nodes with a volume, a service and a witness.
#[tokio::test]
async fn the_log_of_81924d0_opens() {
    let state = replay("81924d0", "4bdc5eec-8d2d-47ad-bd0a-81774895a0b9").await;
    assert_eq!(state.members.keys().collect::<Vec<_>>(), ["alpha", "beta", "gamma"]);
    assert_eq!(state.cib.volume("r0").unwrap().size_bytes, 192 << 20);
    assert_eq!(state.volumes["r0"].in_sync.iter().collect::<Vec<_>>(), ["alpha"]);
}

/// The same cluster with three volumes, at feature level 4.
#[tokio::test]
async fn the_log_of_8f64f37_opens() {
    let state = replay("8f64f37", "69ba8728-1849-4e89-a4af-acbea3fd76d5").await;
    assert_eq!((state.feature_level(), state.cib.volumes.len()), (4, 3));
    assert_eq!(Vec::from_iter(state.up_to_date("r1")), ["alpha", "beta"]);
    assert_eq!((state.volumes["r0"].epoch, state.checkpoint("r0")), (3, 0));
    // A snapshot of that build has no checkpoints.
    let snapshot = serde_json::to_string(&*state).unwrap().replace(",\"checkpoint\":0", "");
    assert!(!snapshot.contains("checkpoint"));
    assert_eq!(serde_json::from_str::<State>(&snapshot).unwrap().replicas, state.replicas);
}
