//! The share of the start page with the kernel's own clients, when its node loses power: how long
//! they wait, and whether they keep their locks. Then the same share under Debian's agents.

use super::install::{self, places};
use super::play::Play;

/// The nodes, a client that measures, and one that dies together with a node.
pub(super) const MACHINES: [(&str, &str); 4] =
    [install::MACHINES[0], install::MACHINES[1], install::MACHINES[2], ("client2", "192.168.7.8")];
/// The resources of the share that have a built-in agent, and Debian's agent for each.
const AGENTS: [(&str, &str); 4] =
    [("files", "Filesystem"), ("server", "nfsserver"), ("export", "exportfs"), ("ip", "IPaddr2")];

/// Runs the whole test.
pub(super) fn run(play: &mut Play) -> Result<(), String> {
    install::first_hour(play)?;
    play.scene("a client holds locks of NFS 4 and NFS 3, writes, and opens files");
    play.quiet(
        "client",
        "mount -o ro /dev/vdc /opt && mkdir -p /run/rpcbind && rpcbind && rpc.statd",
    )?;
    play.tell("client", "mount -t nfs -o vers=3 192.168.7.200:/srv /srv")?;
    play.tell(
        "client",
        "(python3 /opt/nfs_client.py </dev/null >>/tmp/waits.log 2>/tmp/errors.log &)",
    )?;
    power_cut(play, "all clients live", None)?;
    play.tell("client2", "mount -t nfs -o vers=4.2 192.168.7.200:/srv /mnt && exec 8>/mnt/other")?;
    power_cut(play, "one client is dead", Some("client2"))?;
    drain(play)?;
    play.find("drain", "both locks are kept");
    debians_agents(play)
}

/// Waits until the cluster is whole, and checks that the client works and has both locks.
fn settled(play: &mut Play) -> Result<(&'static str, &'static str), String> {
    play.until("alpha", "crm status --check")?;
    let (here, other) = places(play)?;
    play.quiet(here, "touch /run/mark")?;
    play.until(here, "test /srv/held -nt /run/mark")?;
    for file in ["held", "held3"] {
        play.until(here, &format!("grep \"POSIX.*:$(stat -c %i /srv/{file}) \" /proc/locks"))?;
    }
    play.tell("client", "! grep . /tmp/errors.log")?;
    Ok((here, other))
}

fn power_cut(play: &mut Play, title: &'static str, dead: Option<&str>) -> Result<(), String> {
    let (here, _) = settled(play)?;
    // The monitor records the connections of the kernel, which have ports below 1024.
    let ports =
        play.quiet("client", "ss -Htn 'dport = 2049 and sport < 1024' | awk '{print $4}'")?;
    for port in ports.lines() {
        play.until(here, &format!("grep -q ' {port}$' /srv/.nfs/connections"))?;
    }
    play.scene(&format!("{here} has the share and loses power: {title}"));
    play.quiet("client", ": >/tmp/waits.log")?;
    play.switch("off", here)?;
    if let Some(name) = dead {
        play.cut(name);
    }
    play.until("client", "test $(cut -d' ' -f1 /tmp/waits.log | sort -u | wc -l) = 4")?;
    let waits = play.tell("client", "cat /tmp/waits.log")?;
    let end = |kind: &str| {
        let time =
            waits.lines().find_map(|line| line.strip_prefix(kind)?.trim().parse::<f64>().ok());
        time.ok_or_else(|| format!("the client has not waited for `{kind}`"))
    };
    let address = end("address")?;
    let [write, lock, open] =
        [end("write")?, end("lock")?, end("open")?].map(|time| time - address);
    play.find(title, format!("after the address answers: write {write:.1} s, write under a lock {lock:.1} s, new open {open:.1} s"));
    play.switch_on(here)
}

fn drain(play: &mut Play) -> Result<(), String> {
    let (here, other) = settled(play)?;
    play.scene(&format!("drain {here}"));
    play.tell(here, "crm node standby --wait --timeout 5min && crm node online")?;
    match settled(play)? {
        (now, _) if now == other => Ok(()),
        _ => Err(format!("the share has stayed on {here}")),
    }
}

/// Drains a node with Debian's scripts. Only they write a trace of the shell.
fn debians_agents(play: &mut Play) -> Result<(), String> {
    play.scene("the same share under Debian's agents");
    play.tell("client", "pkill python3; umount -l /srv")?;
    play.tell(
        "alpha",
        "crm resource stop nfs --wait && crm resource meta nfs set crm-native false",
    )?;
    play.tell("alpha", "crm configure op_defaults timeout=120s")?;
    for (part, _) in AGENTS {
        play.tell("alpha", &format!("crm resource trace nfs-{part} start"))?;
    }
    for node in ["alpha", "delta"] {
        play.quiet(
            node,
            "mkdir /run/files && mount -o ro /dev/vdc /run/files && sh /run/files/nfsdcld.sh",
        )?;
        play.quiet(
            node,
            r"printf '[nfsd]\ngrace-time=10\nlease-time=10\n' >/etc/nfs.conf.d/short.conf",
        )?;
    }
    play.tell("alpha", "crm resource start nfs --wait --timeout 5min")?;
    install::write(play, "before")?;
    let (here, other) = places(play)?;
    play.tell(here, "crm node standby --wait --timeout 5min && crm node online")?;
    install::write(play, "after")?;
    play.tell("client", "grep before /mnt/before")?;
    for (part, agent) in AGENTS {
        play.tell(other, &format!("ls /var/lib/heartbeat/trace_ra/{agent}/nfs-{part}.start.*"))?;
    }
    play.until(other, "crm status --check")?;
    play.find("Debian's agents", "all four scripts ran, and the share has moved with its data");
    Ok(())
}
