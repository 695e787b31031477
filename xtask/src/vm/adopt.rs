//! A running cluster of Pacemaker, Corosync and DRBD 8.4 is taken over and handed back, while the
//! kernel's NFS client writes to its share.

use super::install::{NODES, SLOW, places};
use super::play::Play;

const UP_TO_DATE: &str = "drbdadm dstate r0 | grep UpToDate/UpToDate";
const ONLINE: &str = "crmx status | grep 'Online: . alpha delta'";
const BOOTED: &str = "systemctl is-system-running --wait; export SYSTEMD_PAGER= LC_ALL=C; \
    mount -o ro /dev/vdc /opt";
const BYSTANDER: &str = "systemctl show -p MainPID bystander";

/// Runs the whole test.
pub(super) fn run(play: &mut Play) -> Result<(), String> {
    old_cluster(play)?;
    let (here, _) = places(play)?;
    let drain = timed(
        play,
        "drain by Pacemaker",
        here,
        "crm_standby -v on && crm_resource --wait && crm_standby -v off && crm_resource --wait",
    )?;
    play.until("alpha", UP_TO_DATE)?;
    let process = play.tell("alpha", BYSTANDER)?;
    play.scene("crm watches, and forms a cluster beside the old one");
    for node in NODES {
        play.tell(node, "crmx adopt shadow")?;
    }
    play.tell("alpha", "crmx cluster init --name new --start")?;
    let token = play.quiet("alpha", "crmx cluster token")?;
    let token = token.split_whitespace().last().ok_or("no token is shown")?;
    play.quiet("delta", &format!("crmx cluster join 192.168.7.123:7631 --token {token} --start"))?;
    play.until("alpha", ONLINE)?;
    play.tell("alpha", "crmx adopt take-over --dry-run")?;
    let takeover = timed(play, "takeover", "alpha", "crmx adopt take-over --yes >/dev/null")?;
    play.tell(
        "alpha",
        "sleep 60; crmx status --check && ! systemctl is-active pacemaker corosync",
    )?;
    let (here, _) = places(play)?;
    play.tell(here, "crmx volume verify r0 --wait --timeout 10m")?;
    timed(play, "move by crm", "alpha", "crmx resource move share")?;
    let (here, _) = places(play)?;
    timed(play, "hand-back", "alpha", "crmx adopt hand-back --yes")?;
    play.tell(here, "mountpoint /srv")?;
    play.until("alpha", UP_TO_DATE)?;
    play.tell("alpha", "sleep 60; crm_mon -1 && drbdadm verify r0")?;
    play.until("alpha", "dmesg | grep 'Online verify *done'")?;
    play.tell("alpha", "grep 'oos:0$' /proc/drbd")?;
    if play.tell("alpha", BYSTANDER)? != process || process.ends_with("=0") {
        return Err("the service without DRBD has not kept running".to_owned());
    }
    interrupted(play)?;
    play.until("client", "pkill python3; test -s /tmp/count")?;
    let (count, (here, _)) = (play.tell("client", "cat /tmp/count")?, places(play)?);
    play.tell(here, &format!("seq {count} | cmp - /srv/lines && (cd /srv && sha256sum -c sum)"))?;
    play.find("data", format!("all {count} acknowledged lines and the old file are intact"));
    if takeover > drain { Err("the takeover took longer than a drain".to_owned()) } else { Ok(()) }
}

/// A takeover fails when one node has lost DRBD's metadata, and then that node loses power. After
/// the way back, the takeover is repeated.
fn interrupted(play: &mut Play) -> Result<(), String> {
    play.tell("delta", "printf '#!/bin/sh\\ncase $* in *wipe-md*) exit 1;; esac; exec /usr/sbin/drbdadm \"$@\"' >/usr/local/sbin/drbdadm; chmod +x /usr/local/sbin/drbdadm")?;
    play.scene("a takeover fails half way, and the power is cut");
    play.tell("alpha", "sync; ! crmx adopt take-over --yes </dev/null >/dev/null")?;
    play.switch("off", "alpha")?;
    play.switch_on("alpha")?;
    play.quiet("alpha", BOOTED)?;
    play.until("alpha", ONLINE)?;
    let back = "! crmx adopt finish && crmx adopt hand-back --yes";
    timed(play, "hand-back after the power cut", "alpha", back)?;
    play.tell("delta", "rm /usr/local/sbin/drbdadm")?;
    // The power cut has deleted this transient attribute, which the service without DRBD needs.
    play.tell("alpha", "attrd_updater --name uplink --update 1")?;
    play.until("alpha", "systemctl is-active bystander && crm_resource --wait")?;
    timed(play, "takeover for good", "alpha", "crmx adopt take-over --yes >/dev/null")?;
    play.tell("alpha", "crmx adopt finish && ! crmx adopt hand-back --yes && sleep 60")?;
    let (here, _) = places(play)?;
    play.tell(here, "crmx status --check && crmx volume verify r0 --wait --timeout 10m").map(drop)
}

fn old_cluster(play: &mut Play) -> Result<(), String> {
    play.scene("Pacemaker serves a share on DRBD");
    for node in NODES {
        play.quiet(node, BOOTED)?;
        play.quiet(
            node,
            &format!(
                "install /opt/fence_strip /usr/sbin && {SLOW} && dpkg -i /opt/*.deb </dev/null"
            ),
        )?;
        play.quiet(node, "bash /opt/old_cluster.sh node </dev/null")?;
    }
    play.until("alpha", "crm_mon -1 | grep 'Online: . alpha delta'")?;
    play.tell("alpha", "bash /opt/old_cluster.sh services </dev/null && crm_resource --wait && crm_mon -1 && cat /proc/drbd")?;
    play.tell(
        "client",
        "mount -o ro /dev/vdc /opt && mount -t nfs -o vers=4.2 192.168.7.200:/srv /mnt",
    )?;
    play.tell("client", "(cd /mnt && head -c 8M /dev/urandom >old && sha256sum old >sum)")?;
    play.tell(
        "client",
        "(python3 /opt/nfs_writer.py </dev/null >>/tmp/waits.log 2>/tmp/errors.log &)",
    )
    .map(drop)
}

/// Runs a command, and returns the client's longest wait in seconds.
fn timed(play: &mut Play, title: &'static str, node: &str, line: &str) -> Result<f64, String> {
    play.scene(title);
    play.quiet("client", ": >/tmp/waits.log")?;
    play.tell(node, &format!("({line}) </dev/null"))?;
    let (here, _) = places(play)?;
    play.quiet(here, "lines=$(wc -l </srv/lines)")?;
    play.tell("client", "ls /mnt && ! grep . /tmp/errors.log")?;
    play.until(here, "test $(wc -l </srv/lines) -gt $((lines + 2))")?;
    let waits = play.tell("client", "cat /tmp/waits.log && ! grep . /tmp/errors.log")?;
    let longest = waits.lines().filter_map(|line| line.trim().parse().ok()).fold(0.0, f64::max);
    play.find(title, format!("the client waits {longest:.1} s, without an error"));
    Ok(longest)
}
