//! Uses volumes on nodes without a replica, while their servers fail.

use crate::bed::Bed;
use crate::manual::follow;
use anyhow::{Context, Result, ensure};
use crm_core::lease::Lease;
use crm_core::store::State;
use crm_lab::{net, node};

const CLIENTS: &str = include_str!("../../../../docs/tasks/clients.md");
const DEVICE: &str = "/dev/crm/by-name/shared";

fn bed(name: &str) -> Result<Option<Bed>> {
    let Some(bed) = Bed::new(name, 3, 8 << 30)? else { return Ok(None) };
    bed.lab().nodes()?.iter().try_for_each(|node| bed.sh(node, "mkdir /run/m").map(drop))?;
    Ok(Some(bed))
}

fn lease(state: &State, volume: &str) -> Lease {
    state.leases.get(volume).cloned().unwrap_or_default()
}

fn server(bed: &Bed) -> Result<String> {
    Ok(lease(&bed.state()?, "shared").server.context("no server")?.node)
}

/// Starts a process that appends numbers to a file, and notes each one after its `fsync`.
fn count(bed: &Bed, on: &str) -> Result<()> {
    let each = "echo $i | dd of=/run/m/n oflag=append conv=notrunc,fsync status=none || exit";
    let all = format!("i=0; while :; do i=$((i+1)); {each}; echo $i >>/run/acks; done");
    bed.sh(on, &format!("touch /run/acks; setsid -f sh -c '{all}' >/run/count.log 2>&1 </dev/null"))
        .map(drop)
}

/// Waits until more numbers have been written.
fn goes_on(bed: &Bed, on: &str) -> Result<()> {
    let before = bed.sh(on, "wc -l </run/acks")?;
    bed.soon(
        on,
        &format!("cat /run/count.log; [ $(wc -l </run/acks) -gt $(({} + 5)) ]", before.trim()),
    )
    .map(drop)
}

#[test]
fn a_volume_is_mounted_anywhere_and_carries_a_service_there() -> Result<()> {
    let Some(bed) = bed("clients")? else { return Ok(()) };
    let page = CLIENTS.replace("/mnt", "/run/m");
    let said = follow(&bed, &page, "## Mount it anywhere")?;
    ensure!(said.contains("clients: [ gamma ]  auto-promote  gamma writes, served by"), "{said}");
    bed.sh("gamma", &format!("mount {DEVICE} /run/m && touch /run/m/second && sync -f /run/m"))?;
    bed.sh("alpha", &format!("! mount {DEVICE} /run/m"))?;
    bed.sh("delta", &format!("! dd if=/dev/zero of={DEVICE} bs=4k count=1 oflag=direct"))?;
    bed.refuses("alpha", "crm volume set shared auto-promote=false", "is in use on gamma")?;
    bed.refuses("alpha", "crm volume set shared clients=nobody", "there is no node `nobody`")?;
    bed.sh("gamma", "crm snapshot create shared --name one && rm /run/m/second")?;
    bed.refuses("alpha", "crm snapshot rollback shared@one --yes", "on gamma")?;
    bed.sh("gamma", "umount /run/m && crm snapshot rollback shared@one --yes")?;
    bed.sh("alpha", &format!("mount {DEVICE} /run/m && ls /run/m/second && umount /run/m"))?;
    // Each node has the first block in its page cache before the other one writes it.
    for (turn, name) in ["gamma", "delta", "gamma", "alpha"].into_iter().enumerate() {
        let last = if turn == 0 { String::new() } else { (turn - 1).to_string() };
        let read = format!("[ \"$(head -c 1 {DEVICE} | tr -d '\\0')\" = '{last}' ]");
        bed.sh(name, &format!("{read} && printf {turn} | dd of={DEVICE} conv=notrunc,fsync"))?;
    }
    bed.until("the end of all uses", |state| lease(state, "shared").users.is_empty())?;
    follow(&bed, CLIENTS, "## Promote it by hand")?;

    bed.sh("alpha", "crm volume create web-data 32M --node alpha --node delta")?;
    bed.using("alpha", "web-data", "mkfs.ext4 -q $D")?;
    bed.sh(
        "alpha",
        "crm configure <<E\nprimitive web-disk ocf:crm:volume params volume=web-data\n\
         ms web-disks web-disk meta clone-max=2\nlocation web-not-on-gamma web-disks -inf: gamma\n\
         primitive web Filesystem params device=/dev/crm/by-name/web-data directory=/run/m fstype=ext4\n\
         colocation with inf: web web-disks:Promoted\n\
         order after Mandatory: web-disks:promote web:start\ncommit\nE",
    )?;
    follow(&bed, CLIENTS, "## Run a service on a client")?;
    bed.soon("gamma", "mountpoint /run/m && touch /run/m/there && sync -f /run/m")?;
    bed.soon("alpha", "crm status --check || crm status | grep -q 'web .*gamma'")?;
    let first = lease(&bed.state()?, "web-data").server.context("no server")?.node;
    bed.sh("gamma", &format!("crm node standby {first} --wait && touch /run/m/later && sync /run/m/later && mountpoint /run/m"))?;
    bed.sh("gamma", &format!("crm node online {first} --wait"))?;
    node::kill(bed.lab(), "gamma")?;
    bed.soon("alpha", "crm resource clear web")?;
    bed.until("a writer with a replica", |state| {
        let lease = lease(state, "web-data");
        lease.writer().is_some_and(|node| lease.is_server(node))
    })?;
    let writer = lease(&bed.state()?, "web-data").writer().cloned().context("no writer")?;
    bed.soon(&writer, "ls /run/m/there /run/m/later").map(drop)
}

/// The data plane hears of an option by another way than of an order.
#[test]
fn an_order_does_not_overtake_the_option_that_was_set_before_it() -> Result<()> {
    let Some(bed) = bed("orders")? else { return Ok(()) };
    let options = "--option clients=all --option auto-promote=true";
    bed.sh("alpha", &format!("crm volume create shared 32M --node alpha --node delta {options}"))?;
    bed.soon("gamma", &format!("test -b {DEVICE}"))?;
    // Both reach a data plane that is paused, and so it gets them at the same time.
    node::signal(bed.lab(), "gamma", "blockd", "STOP")?;
    bed.sh("gamma", "crm volume set shared auto-promote=false")?;
    let promote = "crm volume promote shared >/run/said 2>&1; echo $? >/run/code";
    bed.sh("gamma", &format!("setsid -f sh -c '{promote}' >/dev/null 2>&1 </dev/null; sleep 1"))?;
    node::signal(bed.lab(), "gamma", "blockd", "CONT")?;
    let code = bed.soon("gamma", "grep . /run/code")?;
    let said = bed.sh("gamma", "cat /run/said")?;
    ensure!(code.trim() == "0" && said.contains("is promoted on gamma"), "{said}");
    bed.sh("gamma", "crm volume demote shared").map(drop)
}

#[test]
fn a_client_loses_no_write_while_its_servers_fail() -> Result<()> {
    let Some(bed) = bed("servers")? else { return Ok(()) };
    let options = "--option clients=all --option auto-promote=true";
    bed.sh("alpha", &format!("crm volume create shared 64M --node alpha --node delta {options}"))?;
    bed.sh("gamma", &format!("mkfs.ext4 -q {DEVICE} && mount {DEVICE} /run/m"))?;
    count(&bed, "gamma")?;
    goes_on(&bed, "gamma")?;
    // The first writes may come before the second replica has connected.
    bed.is_whole()?;
    let first = server(&bed)?;
    node::kill(bed.lab(), &first)?;
    goes_on(&bed, "gamma")?;
    bed.restart(&first)?;
    bed.sh(&first, "mkdir -p /run/m")?;
    bed.is_whole()?;
    // The worker of each end is replaced.
    for name in [server(&bed)?.as_str(), "gamma"] {
        node::signal(bed.lab(), name, "blockd", "HUP")?;
        goes_on(&bed, "gamma")?;
    }
    // The role of primary moves under the open device, to a replica that is new.
    bed.sh("alpha", "crm volume add-replica shared gamma:@main")?;
    bed.until("the server on gamma", |state| lease(state, "shared").is_server("gamma"))?;
    goes_on(&bed, "gamma")?;
    bed.is_whole()?;

    net::cut(bed.lab(), "gamma")?;
    bed.soon(
        "alpha",
        &format!(
            "mount {DEVICE} /run/m && cp /run/m/n /run/n && echo new >/run/m/n && sync -f /run/m"
        ),
    )?;
    net::mend(bed.lab(), "gamma")?;
    bed.soon("gamma", "grep . /run/count.log")?;
    let (acknowledged, found) = (bed.sh("gamma", "cat /run/acks")?, bed.sh("alpha", "cat /run/n")?);
    ensure!(found.starts_with(&acknowledged), "{acknowledged} is not in {found}");
    bed.sh("gamma", "umount /run/m")?;
    bed.sh("alpha", "umount /run/m")?;
    bed.is_whole()?;
    let said = bed
        .soon("gamma", &format!("e2fsck -fn {DEVICE} && mount {DEVICE} /run/m && cat /run/m/n"))?;
    ensure!(said.ends_with("new\n"), "{said}");
    bed.sh("gamma", "umount /run/m && crm volume delete shared --yes")?;
    bed.is_whole()
}

#[test]
fn an_heir_takes_over_with_its_first_write_and_another_reader_never_does() -> Result<()> {
    let Some(bed) = bed("heirs")? else { return Ok(()) };
    let options = "--option clients=all --option auto-promote=true";
    bed.sh("alpha", &format!("crm volume create shared 32M --node alpha --node delta {options}"))?;
    let write = |word| format!("echo {word} | dd of={DEVICE} bs=4k conv=sync,notrunc oflag=direct");
    let read = format!("dd if={DEVICE} bs=4k count=1 iflag=direct status=none | head -1");
    // As a guest does, this keeps the device open.
    let open = format!("test -e {DEVICE} && setsid -f sleep 1h <{DEVICE} >/dev/null 2>&1");
    bed.soon("alpha", &open)?;
    bed.sh("alpha", &write("one"))?;
    bed.soon("gamma", &open)?;
    bed.soon("delta", "crm volume expect shared")?;
    bed.soon("alpha", "crm volume status shared | grep 'delta expects a guest.*--cancel'")?;
    bed.soon("delta", "crm volume expect shared --cancel")?;
    bed.soon("alpha", "! crm volume status shared | grep 'expects a guest'")?;
    bed.soon("delta", &format!("crm volume expect shared && {open}"))?;
    ensure!(bed.sh("delta", &read)?.trim() == "one");
    bed.sh("alpha", &write("two"))?;
    // The writer is not the only user that keeps its device.
    bed.sh("gamma", &read)?;
    bed.refuses("gamma", "crm volume set shared clients=delta", "is in use on gamma")?;
    bed.sh("gamma", &format!("{read} && ! {}", write("wrong")))?;
    ensure!(bed.sh("delta", &read)?.trim() == "two");
    bed.sh("delta", &write("three"))?;
    bed.sh("alpha", &format!("! {}", write("late")))?;
    bed.until("the server to follow", |state| lease(state, "shared").is_server("delta"))?;
    ensure!(bed.sh("delta", &read)?.trim() == "three");
    Ok(())
}

#[test]
fn a_copy_of_the_mounts_in_another_namespace_does_not_hold_up_a_demotion() -> Result<()> {
    let Some(bed) = Bed::new("mount-copy", 2, 1 << 30)? else { return Ok(()) };
    bed.sh("alpha", "crm volume create shared 32M --replicas 2")?;
    bed.soon("alpha", "crm volume promote shared")?;
    bed.sh("alpha", "unshare --mount setsid -f sleep 1h >/dev/null 2>&1 </dev/null")?;
    bed.sh("alpha", "timeout 30 crm volume demote shared").map(drop)
}
