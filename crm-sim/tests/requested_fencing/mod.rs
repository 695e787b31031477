//! Fencing that an operator asks for.

use super::{Cluster, FENCED, MEMBERS};
use crm_core::store::{Command, FenceRequest};
use crm_sim::cluster::Fault;

const RUNS: &str = "primitive vm Dummy\n";

impl Cluster {
    fn is_asked_to_fence(&mut self, target: &str) {
        let by = "root".to_owned();
        let request = FenceRequest { target: target.to_owned(), action: None, by, confirm: false };
        self.0.command(Command::AskFencing { request });
    }
}

#[test]
fn one_request_is_one_fencing_also_of_the_leader_and_with_a_slow_device() {
    for members in [&MEMBERS[..], &MEMBERS[..2]] {
        for target in ["alpha", "bravo"] {
            // The slow device answers when the node is back.
            for delay_ms in [0, 12_000] {
                let mut cluster = Cluster::of(1, members, &[FENCED, RUNS]);
                assert_eq!(cluster.0.leader(), Some("alpha"));
                cluster.0.inject(&Fault::SlowDevice(delay_ms));
                cluster.is_asked_to_fence(target);
                cluster.wait(90_000);
                assert_eq!(cluster.0.fencings(), [target], "{members:?}, {delay_ms} ms");
                assert_eq!(cluster.places("vm").len(), 1, "{}", cluster.0.describe());
            }
        }
    }
}

#[test]
fn a_leader_finishes_the_fencing_of_another_node_before_its_own() {
    let mut cluster = Cluster::new(&[FENCED, RUNS]);
    cluster.0.inject(&Fault::SlowDevice(12_000));
    for target in ["bravo", "alpha"] {
        cluster.is_asked_to_fence(target);
        cluster.wait(8_000);
    }
    cluster.wait(60_000);
    assert_eq!(cluster.0.fencings(), ["bravo", "alpha"]);
}
