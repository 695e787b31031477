//! Waits until no volume in use needs a node, and shows how far the copies have come.

use crate::args::WaitArgs;
use crate::fail::Fail;
use crate::shell::Shell;
use crate::volume::words::bytes;
use crm_core::cib::Volume;
use crm_operations::safety::Gap;
use crm_operations::safety::last_copy::{Lacking, lacking, remedy, why};
use crm_proto::block::{Connection, VolumeStatus};
use crm_proto::local::{Reply, Request};
use std::time::{Duration, Instant};

/// How long a drain waits for services that are about to start, in milliseconds.
const STARTS_MS: u64 = 30_000;
/// How long the speed of a copy is measured before a refusal.
const MEASURE: Duration = Duration::from_secs(1);
/// How long a refusal waits for a connection. A start ends as soon as it has met one good peer.
const CONNECT: Duration = Duration::from_secs(3);

/// With `--wait`, lets the cluster finish its plan while a replica is not up to date. A volume
/// whose service is only about to start would otherwise count as unused, and nobody would wait for
/// its copy.
pub(crate) fn await_starts(shell: &mut Shell<'_>, wait: WaitArgs) -> Result<(), Fail> {
    let status = shell.daemon.status()?;
    let state = &status.state;
    let copied = |volume: &Volume| state.up_to_date(&volume.name).len() < volume.near().count();
    let planned = status.busy || !status.plan.actions.is_empty();
    if wait.wait && planned && state.cib.volumes.iter().any(copied) {
        // A cluster that stays busy is drained all the same: that may be what it needs.
        shell.daemon.wait_idle(state.version, wait.timeout.min(STARTS_MS))?;
    }
    Ok(())
}

/// Refuses to put `node` into standby if that takes away a last copy. With `--wait`, waits until it
/// does not.
pub(crate) fn check(shell: &mut Shell<'_>, node: &str, wait: WaitArgs) -> Result<(), Fail> {
    match need(shell, node, wait)? {
        None => Ok(()),
        Some(need) => Err(Fail::with_remedy(why(node, &need), remedy(node))),
    }
}

/// Returns which volumes in use need `node`: a line for each replica that cannot take over. `None`
/// if the node can be drained. With `--wait`, waits until it can.
pub(crate) fn need(
    shell: &mut Shell<'_>,
    node: &str,
    wait: WaitArgs,
) -> Result<Option<String>, Fail> {
    let mut left = lacking(&*shell.daemon.confirmed_status()?, node);
    if left.is_empty() {
        return Ok(None);
    }
    let (start, first) = (Instant::now(), seen(shell)?);
    let limit = if wait.wait {
        shell.ui.say(&format!(
            "waiting until no volume in use needs {node}:{}",
            words(&left, node, &first, None)
        ));
        Duration::from_millis(wait.timeout)
    } else if left.iter().all(|lacking| lacking.gap == Gap::Unconnected) {
        CONNECT
    } else if left.iter().any(|lacking| copied(&first, lacking, node).is_some()) {
        MEASURE
    } else {
        Duration::ZERO
    };
    shell.daemon.stream(&Request::Watch, Some(start + limit), &mut |reply| {
        if let Reply::Status(status) = reply {
            left = lacking(&status, node);
        }
        !left.is_empty()
    })?;
    if left.is_empty() {
        return Ok(None);
    }
    let now = seen(shell)?;
    Ok(Some(words(&left, node, &now, Some((&first, start.elapsed())))))
}

/// Returns the volumes as blockd on this node reports them. If blockd does not respond, the refusal
/// lacks only the progress.
fn seen(shell: &mut Shell<'_>) -> Result<Vec<VolumeStatus>, Fail> {
    match shell.daemon.volumes() {
        Err(fail @ Fail::Refused { .. }) => {
            shell.ui.say(&fail.words());
            Ok(Vec::new())
        }
        seen => seen,
    }
}

/// Returns a line for each replica: what it lacks, and how long that will take.
fn words(
    all: &[Lacking],
    from: &str,
    now: &[VolumeStatus],
    before: Option<(&[VolumeStatus], Duration)>,
) -> String {
    let line = |lacking: &Lacking| {
        let Lacking { volume, node, gap } = lacking;
        let Some((done, todo)) = copied(now, lacking, from).filter(|_| *gap == Gap::Behind) else {
            return format!("\n  {}", lacking.words());
        };
        let percent = done.saturating_mul(100) / done.saturating_add(todo).max(1);
        let earlier = before.and_then(|(seen, took)| Some((copied(seen, lacking, from)?.1, took)));
        let time = earlier.and_then(|(earlier, took)| remaining(earlier, todo, took));
        let time = time.map_or_else(String::new, |time| format!(", about {time}"));
        format!(
            "\n  {volume}: {node} is still copying, {percent} % done, {} left{time}",
            bytes(todo)
        )
    };
    all.iter().map(line).collect()
}

/// Returns the bytes that a replica has copied and those that it still lacks, if this node takes
/// part in the copy.
fn copied(seen: &[VolumeStatus], lacking: &Lacking, from: &str) -> Option<(u64, u64)> {
    let volume = seen.iter().find(|volume| volume.name == lacking.volume)?;
    let copies = [Connection::SyncSource, Connection::SyncTarget];
    let peer = volume.peers.iter().find(|peer| {
        copies.contains(&peer.connection) && (peer.node == lacking.node || peer.node == from)
    })?;
    Some((peer.resynced_bytes, peer.out_of_sync_bytes))
}

/// Returns how long the rest of a copy takes at its present speed; `None` if there is no progress.
fn remaining(earlier: u64, todo: u64, took: Duration) -> Option<String> {
    let copied = u128::from(earlier.checked_sub(todo).filter(|bytes| *bytes > 0)?);
    let seconds = u128::from(todo) * took.as_millis() / copied / 1000;
    Some(match seconds {
        0..90 => format!("{} s", seconds.max(1)),
        90..5400 => format!("{} min", (seconds + 30) / 60),
        _ => format!("{} h", (seconds + 1800) / 3600),
    })
}

#[cfg(test)]
mod tests {
    use super::remaining;
    use crate::test_bed::{Bed, Scratch};
    use crate::tests::resource::report;
    use crm_core::cib::Role;
    use crm_core::report::ReplicaReport;
    use crm_core::store::Command;
    use crm_proto::block::{Connection, Counters, DiskState, PeerStatus, VolumeStatus};
    use std::time::Duration;

    const TEXT: &str = "\
property stonith-enabled=false
volume r0 size=1GiB replica=alpha:/a replica=delta:/d
primitive disk ocf:linbit:drbd params drbd_resource=r0
ms ms_disk disk
commit
";

    /// alpha has the only up-to-date copy, and delta copies it.
    fn bed() -> Bed {
        let mut bed = Bed::new();
        let file = Scratch::new("copy.crm", TEXT);
        let (code, _, words) = bed.crm(&["configure", "-f", &file.path()]);
        assert_eq!(code, 0, "{words}");
        assert_eq!(bed.state.volumes["r0"].in_sync.iter().collect::<Vec<_>>(), ["alpha"]);
        bed.runs("alpha", "disk", Role::Promoted);
        bed.runs("delta", "disk", Role::Started);
        bed.volumes = vec![copying(600 << 20, 400 << 20)];
        bed
    }

    fn copying(done: u64, todo: u64) -> VolumeStatus {
        let peer = PeerStatus {
            lag: None,
            links: Vec::new(),
            node: "delta".to_owned(),
            connection: Connection::SyncSource,
            primary: false,
            disk: DiskState::Inconsistent,
            out_of_sync_bytes: todo,
            written_alone_bytes: 0,
            promoted_again: false,
            resynced_bytes: done,
            resync_rate: 0,
            verified_ms: None,
            why: None,
        };
        VolumeStatus {
            name: "r0".to_owned(),
            up: true,
            primary: true,
            disk: DiskState::UpToDate,
            device: None,
            front: None,
            suspended: None,
            generation: String::new(),
            epoch: 1,
            score: None,
            disk_id: None,
            empty: false,
            disk_bytes: 0,
            verify: None,
            problem: None,
            checkpoint: 0,
            confirmed_checkpoint: 0,
            metadata: None,
            lost_blocks: Vec::new(),
            unprotected: None,
            write_error: None,
            disk_path: None,
            owner: None,
            replaced: false,
            day0: 0,
            promoted_ms: None,
            counters: Counters::default(),
            peers: vec![peer],
        }
    }

    fn standby(bed: &Bed, node: &str) -> bool {
        bed.state.cib.node(node).unwrap().attributes.flag("standby") == Some(true)
    }

    #[test]
    fn the_last_copy_stays_in_service_unless_it_is_forced_away() {
        for words in [&["node", "standby", "alpha"][..], &["node", "standby"]] {
            let mut bed = bed();
            let (code, _, said) = bed.crm(words);
            assert!(code == 1 && !standby(&bed, "alpha"), "{said}");
            assert!(
                said.contains("r0: delta is still copying, 60 % done, 400.0 MiB left"),
                "{said}"
            );
            assert!(said.contains("--wait") && said.contains("--force"), "{said}");
        }
        for words in [["node", "standby", "alpha", "--force"], ["-F", "node", "standby", "alpha"]] {
            let mut bed = bed();
            let (code, _, said) = bed.crm(&words);
            assert!(code == 0 && standby(&bed, "alpha"), "{said}");
        }
    }

    #[test]
    fn a_replica_that_waits_for_another_disk_cannot_take_over() {
        let mut bed = bed();
        let in_sync = ["alpha", "delta"].map(str::to_owned).into();
        bed.state.apply(Command::VolumeInSync {
            volume: "r0".to_owned(),
            epoch: 2,
            in_sync,
            day0: 0,
        });
        let good = ReplicaReport::new(DiskState::UpToDate, bed.state.cib.volumes[0].day0);
        for (node, primary) in [("alpha", true), ("delta", false)] {
            let report = ReplicaReport { primary, refused: !primary, ..good.clone() };
            let attrs = vec![(ReplicaReport::attribute("r0"), serde_json::to_string(&report).ok())];
            bed.state.apply(Command::SetAttrs { node: node.to_owned(), session: None, attrs });
        }
        let (code, _, said) = bed.crm(&["node", "standby", "alpha"]);
        assert!(code == 1 && !standby(&bed, "alpha"), "{said}");
    }

    #[test]
    fn with_wait_the_drain_begins_when_the_other_copy_is_up_to_date() {
        let mut bed = bed();
        let all = ["alpha", "delta"].map(str::to_owned).into();
        bed.later = vec![Command::VolumeInSync {
            volume: "r0".to_owned(),
            epoch: 2,
            in_sync: all,
            day0: 0,
        }];
        let (code, _, said) = bed.crm(&["node", "standby", "alpha", "--wait"]);
        assert!(said.contains("waiting until no volume in use needs alpha"), "{said}");
        assert!(standby(&bed, "alpha"), "{code} {said}");
        // It never comes: nothing is drained.
        let mut bed = self::bed();
        let (code, _, said) = bed.crm(&["node", "standby", "alpha", "--wait", "--timeout", "10ms"]);
        assert!(code == 1 && !standby(&bed, "alpha"), "{said}");
    }

    #[test]
    fn with_wait_a_volume_whose_service_is_about_to_start_counts_as_in_use() {
        let mut bed = bed();
        bed.runs("alpha", "disk", Role::Stopped);
        bed.retouch = |status| status.busy = true;
        bed.later = vec![report("alpha", 1, "disk", "start", 0)];
        let (code, _, said) = bed.crm(&["node", "standby", "alpha", "--wait", "--timeout", "10ms"]);
        assert!(said.contains("waiting until no volume in use needs alpha"), "{said}");
        assert!(code == 1 && !standby(&bed, "alpha"), "{said}");
    }

    #[test]
    fn a_drain_that_takes_no_last_copy_away_goes_ahead() {
        // The node whose copy is old.
        let mut bed = bed();
        assert_eq!(bed.crm(&["node", "standby", "delta"]).0, 0);
        // All others are in standby: the whole cluster is being drained.
        assert_eq!(bed.crm(&["node", "standby", "alpha"]).0, 0);
        // Again: it is in standby already.
        assert_eq!(bed.crm(&["node", "standby", "alpha"]).0, 0);
        // Nothing uses the volume.
        let mut bed = self::bed();
        bed.runs("alpha", "disk", Role::Stopped);
        assert_eq!(bed.crm(&["node", "standby", "alpha"]).0, 0);
    }

    #[test]
    fn a_replica_that_is_away_cannot_take_over() {
        let mut bed = bed();
        let all = ["alpha", "delta"].map(str::to_owned).into();
        bed.state.apply(Command::VolumeInSync {
            volume: "r0".to_owned(),
            epoch: 2,
            in_sync: all,
            day0: 0,
        });
        bed.away = Some("delta".to_owned());
        let (code, _, said) = bed.crm(&["node", "standby", "alpha"]);
        assert!(code == 1 && said.contains("r0: delta is offline"), "{said}");
        // The dead node itself can be put into standby.
        assert_eq!(bed.crm(&["node", "standby", "delta"]).0, 0);
    }

    #[test]
    fn of_three_replicas_two_stay_in_service() {
        let mut bed = Bed::new();
        let text = format!("node gamma\n{TEXT}").replace("=delta:/d", "=delta:/d replica=gamma:/g");
        let file = Scratch::new("three.crm", &text);
        assert_eq!(bed.crm(&["configure", "-f", &file.path()]).0, 0);
        let all = ["alpha", "delta", "gamma"].map(str::to_owned).into();
        bed.state.apply(Command::VolumeInSync {
            volume: "r0".to_owned(),
            epoch: 2,
            in_sync: all,
            day0: 0,
        });
        bed.runs("alpha", "disk", Role::Promoted);
        bed.runs("delta", "disk", Role::Started);
        // alpha has an up-to-date copy, but alone it is no majority.
        let (code, _, said) = bed.crm(&["node", "standby", "delta"]);
        assert!(code == 1 && said.contains("r0: gamma is offline"), "{said}");
    }

    #[test]
    fn the_time_that_is_left_comes_from_the_speed() {
        let second = Duration::from_secs(1);
        assert_eq!(remaining(130 << 20, 120 << 20, second).as_deref(), Some("12 s"));
        assert_eq!(remaining(1210 << 20, 1200 << 20, second).as_deref(), Some("2 min"));
        assert_eq!(remaining(72_010 << 20, 72_000 << 20, second).as_deref(), Some("2 h"));
        assert_eq!(remaining(5, 5, second), None);
    }
}
