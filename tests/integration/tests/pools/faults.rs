//! Nodes die, hang and return while pools and snapshots are in use.

use crate::bed::{Bed, SOON};
use anyhow::{Context, Result, anyhow, bail, ensure};
use crm_core::report::replicas::report;
use crm_core::storage::Cause;
use crm_core::store::State;
use crm_integration::say;
use crm_lab::disk::POOL;
use crm_lab::{cluster, net, node};
use crm_proto::connection::DaemonConnection;
use crm_proto::local::{self, Reply, Request};

fn snapshot_by(state: &State, cause: Cause) -> Option<String> {
    let all = state.storage.snapshots_of("r0");
    all.into_iter().find(|one| one.cause == cause).map(crm_core::storage::Snapshot::key)
}

/// Returns what a snapshot of r0 begins with, once there is one for this cause.
fn kept(bed: &Bed, cause: Cause, on: &str) -> Result<String> {
    bed.until("the automatic snapshot", |state| snapshot_by(state, cause).is_some())?;
    let (state, name) = (bed.state()?, format!("{cause:?}"));
    bed.sh(
        on,
        &format!("crm snapshot clone {} {name}", snapshot_by(&state, cause).context("gone")?),
    )?;
    let word = bed.read(on, &name)?;
    bed.sh(on, &format!("crm volume delete -y {name}"))?;
    Ok(word)
}

#[test]
fn a_resync_waits_for_its_snapshot_and_handler_and_a_lost_replica_is_rebuilt() -> Result<()> {
    let Some(bed) = Bed::new("pools-resync", 3, 1 << 30)? else { return Ok(()) };
    bed.sh("alpha", "crm volume create r0 16M --node alpha --node delta")?;
    bed.sh("alpha", "crm volume create r1 16M --node alpha --node delta")?;
    // It tells the test that it runs, and ends when the test has looked at the replica.
    let handler = "/bin/sh -c \"echo \\$DRBD_PEER >/run/asked; flock /var/lib/crm/gate true\"";
    bed.sh("alpha", &format!("crm alert add handler before-resync-target '{handler}'"))?;
    bed.write("alpha", "r0", "old")?;
    bed.soon("alpha", "crm volume promote r0")?;
    node::kill(bed.lab(), "delta")?;
    bed.write("alpha", "r0", "new")?;
    bed.sh("alpha", "crm volume delete -y r1")?;
    let gate = std::fs::File::create(bed.lab().node_dir("delta").join("lib-crm/gate"))?;
    gate.lock()?;
    bed.restart("delta")?;
    ensure!(bed.soon("delta", "grep . /run/asked")?.trim() == "alpha");
    ensure!(kept(&bed, Cause::Resync, "delta")? == "old");
    ensure!(!bed.state()?.up_to_date("r0").contains("delta"), "the resync has not waited");
    drop(gate);
    bed.is_whole()?;
    ensure!(bed.read("delta", "r0")? == "new");

    bed.sh("alpha", "crm volume set r0 rebuild-after=1s")?;
    node::kill(bed.lab(), "alpha")?;
    bed.until("the new replica", |state| state.up_to_date("r0").contains("gamma"))?;
    ensure!(bed.read("gamma", "r0")? == "new");
    bed.restart("alpha")?;
    bed.is_whole()
}

#[test]
fn a_rule_ends_a_split_brain_and_the_loser_keeps_a_snapshot() -> Result<()> {
    let Some(bed) = Bed::new("pools-split", 3, 1 << 30)? else { return Ok(()) };
    let rule = "--option after-sb-0pri=discard-younger-primary";
    bed.sh("alpha", &format!("crm volume create r0 16M --node alpha --node delta {rule}"))?;
    bed.soon("alpha", "crm volume promote r0")?;
    net::cut(bed.lab(), "delta")?;
    bed.write("alpha", "r0", "elder")?;
    let (volume, lost) = ("r0".to_owned(), vec!["alpha".to_owned()]);
    let promote = crm_proto::block::Request::Promote { volume, lost };
    crm_lab::wait::until("a second primary", SOON, || {
        node::order_block(bed.lab(), "delta", &promote).map(Some)
    })?;
    bed.sh("delta", "echo younger | dd of=/dev/crm/by-name/r0 bs=4k conv=sync,notrunc,fsync")?;
    bed.soon("delta", "crm volume demote r0")?;
    net::mend(bed.lab(), "delta")?;
    ensure!(kept(&bed, Cause::SplitBrain, "delta")? == "younger");
    bed.is_whole()?;
    ensure!(bed.read("delta", "r0")? == "elder");
    Ok(())
}

#[test]
fn a_volume_that_the_cluster_makes_primary_for_a_moment_is_not_in_use() -> Result<()> {
    let Some(bed) = Bed::new("pools-roused", 2, 1 << 30)? else { return Ok(()) };
    bed.sh("alpha", "crm volume create r0 16M")?;
    bed.write("alpha", "r0", "first")?;
    bed.sh("alpha", "crm snapshot create r0 --name first")?;
    for command in ["crm snapshot rollback -y r0@first", "crm volume delete -y r0"] {
        bed.is_whole()?;
        let rouse = crm_proto::block::Request::Rouse { volume: "r0".to_owned() };
        let is_primary = |state: &State| report(state, "r0", "alpha").is_some_and(|r| r.primary);
        std::thread::scope(|scope| {
            let roused = scope.spawn(|| node::call_block(bed.lab(), "alpha", &rouse));
            bed.until("the promotion", |state| is_primary(state) || roused.is_finished())?;
            bed.sh("alpha", command)?;
            roused.join().map_err(|_| anyhow!("the request has panicked"))?.map(drop)
        })?;
    }
    bed.is_whole()
}

#[test]
fn a_pool_that_hangs_or_fills_holds_no_write_and_loses_none() -> Result<()> {
    let Some(bed) = Bed::new("pools-full", 2, 400 << 20)? else { return Ok(()) };
    bed.sh("alpha", "crm volume create r0 1G")?;
    bed.soon("alpha", "crm volume promote r0")?;
    let write = |word: &str| {
        bed.sh(
            "alpha",
            &format!("echo {word} | dd of=/dev/crm/by-name/r0 bs=4k conv=sync,notrunc,fsync"),
        )
    };
    write("first")?;
    // Nobody releases this hold.
    let hold = crm_proto::block::Request::Hold { volume: "r0".to_owned(), key: 1 };
    node::call_block(bed.lab(), "alpha", &hold)?;
    write("second")?;
    bed.sh("delta", &format!("fsfreeze --freeze {POOL}"))?;
    let said = bed.sh("alpha", "crm snapshot create r0 --name half");
    bed.sh("delta", &format!("fsfreeze --unfreeze {POOL}"))?;
    ensure!(said?.contains("no copy of r0 on delta") && bed.copies("r0@half")? == 1);
    bed.is_whole()?;

    bed.sh("delta", &format!("cat /dev/zero >{POOL}/ballast; true"))?;
    // A report from the middle of that write already warns, but still allows new volumes.
    bed.soon("alpha", "crm status | grep -E 'pool main on delta: (9[0-9]|100) % full'")?;
    bed.refuses("alpha", "crm volume create r1 1M", "% full")?;
    bed.sh(
        "alpha",
        "yes third | dd of=/dev/crm/by-name/r0 bs=1M count=40 iflag=fullblock conv=fsync",
    )?;
    ensure!(!bed.state()?.up_to_date("r0").contains("delta"), "the full pool has taken 40 MiB");
    bed.sh("delta", &format!("rm {POOL}/ballast"))?;
    bed.is_whole()?;
    bed.sh("alpha", "crm volume demote r0")?;
    ensure!(bed.using("delta", "r0", "head -c 40M $D | grep -cx third")? == "6990506");
    Ok(())
}

#[test]
fn a_pool_that_is_missing_after_a_power_cut_holds_no_service_up_and_may_come_late() -> Result<()> {
    let Some(bed) = Bed::new("pools-late", 2, 1 << 30)? else { return Ok(()) };
    bed.sh("alpha", "crm volume create r0 16M")?;
    bed.sh("alpha", "crm configure primitive disk ocf:linbit:drbd params drbd_resource=r0")?;
    bed.sh("alpha", "crm configure ms disks disk")?;
    bed.soon("alpha", "crm volume status r0 | grep Primary")?;
    bed.sh("delta", &format!("cd {POOL} && mkdir away && mv crm-* away"))?;
    bed.soon("alpha", "crm status | grep 'the file of r0 is missing'")?;
    bed.sh("delta", &format!("cd {POOL} && mv .crm-pool away && sync -f ."))?;
    let nodes = bed.lab().nodes()?;
    nodes.iter().try_for_each(|name| node::kill(bed.lab(), name))?;
    nodes.iter().try_for_each(|name| node::start(bed.lab(), name))?;
    bed.soon("alpha", "crm volume status r0 | grep 'alpha  *Primary'")?;
    bed.soon("alpha", "crm status | grep 'mount its file system'")?;
    bed.sh("delta", &format!("cd {POOL} && mv away/crm-* away/.crm-pool ."))?;
    bed.soon("alpha", "crm resource cleanup")?;
    bed.is_whole()
}

/// Runs a command on gamma, and cuts the power of a node when jobs and pools have made so many
/// steps. Returns whether the command had steps left.
fn interrupt(bed: &Bed, command: &str, victim: &str, steps: usize) -> Result<bool> {
    let lab = bed.lab();
    let mut watch =
        DaemonConnection::connect(&node::path(lab, "gamma", local::SOCKET)?, Some(SOON))?;
    watch.send(&Request::Watch)?;
    let seen = |state: &State| (std::sync::Arc::clone(&state.storage), state.jobs.clone());
    let (mut last, mut made) = (seen(&bed.state()?), 0);
    // The attribute wakes the watcher when the command has ended.
    let ended = "crm node status-attr gamma set ended yes";
    bed.sh("gamma", "crm node status-attr gamma set ended no")?;
    node::exec(
        lab,
        "gamma",
        &["sh", "-c", &format!("({command}; {ended}) >/run/client.log 2>&1 &")],
    )?;
    let mut began = false;
    let early = loop {
        let Reply::Status(status) = watch.receive()? else { bail!("no status") };
        let word = status.state.status.nodes.get("gamma").and_then(|node| node.attrs.get("ended"));
        began |= word.is_some_and(|word| word == "no");
        made += usize::from(std::mem::replace(&mut last, seen(&status.state)) != last);
        if made >= steps || began && word.is_some_and(|word| word == "yes") {
            break made >= steps;
        }
    };
    let leader = node::status(lab, "gamma")?.leader.context("no leader")?;
    let victim = if victim == "leader" { &leader } else { victim };
    node::kill(lab, victim)?;
    let other = cluster::any_on(lab)?;
    crm_lab::wait::until("the loss of the node", SOON, || {
        let status = node::status(lab, &other)?;
        Ok((status.quorate && !status.nodes[victim].alive).then_some(()))
    })?;
    bed.restart(victim)?;
    bed.until("the end of all jobs", |state| state.jobs.open().next().is_none())?;
    say(&format!("{command}: {victim} was cut at step {steps}"));
    Ok(early)
}

/// Interrupts a command at each of its steps. `check` also restores the state before it.
fn at_each_step(bed: &Bed, command: &str, check: impl Fn() -> Result<()>) -> Result<()> {
    for victim in ["leader", "alpha", "gamma"] {
        for steps in 1.. {
            let early = interrupt(bed, command, victim, steps)?;
            check()
                .with_context(|| format!("{command}, after {victim} was cut at step {steps}"))?;
            bed.is_whole()?;
            if !early {
                break;
            }
        }
    }
    Ok(())
}

#[test]
#[ignore = "cargo xtask accept"]
fn each_operation_ends_whichever_node_dies_at_whichever_step() -> Result<()> {
    let Some(bed) = Bed::new("pools-steps", 3, 1 << 30)? else { return Ok(()) };
    let create = "crm volume create r0 16M --node alpha --node delta";
    let has = |name: &str| Ok::<_, anyhow::Error>(bed.state()?.cib.volume(name).is_some());
    at_each_step(&bed, create, || {
        bed.is_whole()?;
        if has("r0")? {
            bed.write("alpha", "r0", "any")?;
            bed.sh("alpha", "crm volume delete -y r0")?;
        }
        Ok(())
    })?;
    bed.sh("alpha", create)?;
    bed.write("alpha", "r0", "old")?;
    at_each_step(&bed, "crm snapshot create r0 --name s", || {
        bed.write("alpha", "r0", "old")?;
        bed.is_whole()?;
        if bed.state()?.storage.snapshots.contains_key("r0@s") {
            bed.copies("r0@s")?;
            bed.sh("alpha", "crm snapshot delete r0@s")?;
        }
        Ok(())
    })?;
    bed.sh("alpha", "crm snapshot create r0 --name s")?;
    bed.write("alpha", "r0", "new")?;
    let day0 = || Ok::<_, anyhow::Error>(bed.state()?.cib.volume("r0").context("r0")?.day0);
    let before = std::cell::Cell::new(day0()?);
    at_each_step(&bed, "crm snapshot rollback r0@s --yes", || {
        bed.is_whole()?;
        let wanted = if before.replace(day0()?) == day0()? { "new" } else { "old" };
        ensure!(bed.read("alpha", "r0")? == wanted && bed.read("delta", "r0")? == wanted);
        bed.write("alpha", "r0", "new")
    })?;
    at_each_step(&bed, "crm volume move r0 alpha", || {
        bed.is_whole()?;
        let nodes = bed.nodes("r0")?;
        ensure!(nodes.len() == 2 && bed.read(&nodes[1], "r0")? == "new", "{nodes:?}");
        if nodes.contains(&"gamma".to_owned()) {
            bed.sh("alpha", "crm volume move r0 gamma")?;
        }
        Ok(())
    })?;
    at_each_step(&bed, "crm volume delete -y r0", || {
        bed.is_whole()?;
        if has("r0")? { Ok(()) } else { bed.sh("alpha", create).map(drop) }
    })
}
