//! Runs the commands of the manual as they are written. Each test brings about the situation that
//! its page is for, and checks the service and its data in the end.

use crate::reader::{DOCS, Reader};
use anyhow::{Result, ensure};
use crm_integration::machines::Machines;
use crm_integration::manual::all_commands;

/// The volume of the pages, and that of the share which the start page makes.
const VOLUME: (&str, &str) = (" r0", " nfs-data");

/// Boots machines with the package. Their power strip answers to the name of the IPMI agent.
fn fresh(test: &str, more: &[&str]) -> Result<Machines> {
    let names = [&["alpha", "delta"], more].concat();
    let machines = Machines::boot(test, &names)?;
    machines.install(&names)?;
    for name in names {
        machines.run(name, "ln -s fence_power /usr/sbin/fence_ipmilan")?;
    }
    Ok(machines)
}

/// Follows the start page up to a command.
fn started(test: &str, more: &[&str], command: &str) -> Result<Machines> {
    let machines = fresh(test, more)?;
    Reader::open(&machines, "start.md", &[])?.up_to(command)?;
    Ok(machines)
}

/// Makes the share of the start page, on alpha, with a file in it.
fn share(test: &str, more: &[&str]) -> Result<Machines> {
    let machines = started(test, more, "mount -t nfs")?;
    write(&machines)?;
    Ok(machines)
}

fn write(machines: &Machines) -> Result<()> {
    machines.healthy("alpha")?;
    machines.run("alpha", "mountpoint /srv; echo kept >/srv/file; sync /srv/file").map(drop)
}

/// Checks that alpha and `other` can both serve the file.
fn whole(machines: &Machines, other: &str) -> Result<()> {
    for node in [other, "alpha"] {
        machines.healthy(node)?;
        machines.run(
            node,
            &format!(
                "mountpoint /srv || crm resource move nfs {node} || {{ crm status; false; }}; \
                 grep kept /srv/file"
            ),
        )?;
    }
    Ok(())
}

/// Cuts the power of delta while the fence devices cannot confirm it.
fn lose_delta(machines: &Machines) -> Result<()> {
    machines.run("alpha", "ln -sf /bin/false /usr/sbin/fence_ipmilan")?;
    machines.control(&["off", "delta"])?;
    machines
        .until("alpha", "crm status | grep 'delta.*UNCLEAN'; crm status | grep 'not confirmed off'")
        .map(drop)
}

fn repair_fencing(machines: &Machines) -> Result<()> {
    machines
        .run("alpha", "ln -sf fence_power /usr/sbin/fence_ipmilan; crm resource cleanup")
        .map(drop)
}

#[test]
fn every_page_with_commands_has_a_test() -> Result<()> {
    let tests = [
        include_str!("manual.rs"),
        include_str!("recipes.rs"),
        include_str!("remote.rs"),
        include_str!("migration.rs"),
        include_str!("own_data.rs"),
    ]
    .concat();
    // These tests run in the lab or in virtual machines, and name their page by a path.
    let in_the_lab = [
        include_str!("../by_hand.rs"),
        include_str!("../far.rs"),
        include_str!("../pools/adopt.rs"),
        include_str!("../pools/manual.rs"),
        include_str!("../pools/clients.rs"),
        include_str!("../pools/linstor.rs"),
        include_str!("../pools/pacemaker_nfs.rs"),
        include_str!("../pools/proxmox.rs"),
        include_str!("../../../../xtask/src/vm/ocfs2.rs"),
    ]
    .concat();
    let tests = tests + &in_the_lab.replace("../", "").replace("\"docs/", "\"");
    for folder in ["", "concepts/", "tasks/", "reference/", "setups/"] {
        for entry in std::fs::read_dir(format!("{DOCS}/{folder}"))? {
            let entry = entry?;
            if entry.path().extension().is_some_and(|ending| ending == "md")
                && !all_commands(&std::fs::read_to_string(entry.path())?).is_empty()
            {
                let page = format!("\"{folder}{}\"", entry.file_name().display());
                ensure!(tests.contains(&page), "no test types the commands of {page}");
            }
        }
    }
    Ok(())
}

#[test]
#[ignore = "cargo xtask machines"]
fn start() -> Result<()> {
    let machines = fresh("start", &["gamma"])?;
    let mut page = Reader::open(&machines, "start.md", &[])?;
    // This needs a kernel of its own: `cargo xtask vm-install`.
    page.skip("mount -t nfs")?;
    write(&machines)?;
    page.up_to("crm fence test")?;
    machines.healthy("alpha")?;
    page.finish()?;
    whole(&machines, "delta")
}

#[test]
#[ignore = "cargo xtask machines"]
fn everyday_work() -> Result<()> {
    let machines = share("everyday", &["gamma"])?;
    let instead = [
        (" web delta", " nfs delta"),
        ("web set port 8080", "nfs-export set fsid 3"),
        ("--package /root/crm_0.2.0_amd64.deb", "--package /lab/crm.deb"),
    ];
    for page in [
        "concepts/witness.md",
        "tasks/drain.md",
        "tasks/upgrade.md",
        "reference/node.yaml.md",
        "reference/pacemaker-tools.md",
        "reference/resource.md",
    ] {
        Reader::open(&machines, page, &instead)?.finish()?;
        whole(&machines, "delta")?;
    }
    let mut page = Reader::open(&machines, "tasks/monitoring.md", &[])?;
    for endless in ["crm monitor", "crm volume events", "crm events -f", "journalctl -f"] {
        page.interrupt(endless)?;
    }
    machines.run("alpha", "crm cluster crash_test --fence-node delta --force")?;
    machines.healthy("alpha")?;
    page.finish()?;
    machines
        .run("alpha", "crm cluster crash_test --kill-crmd --force; crm cluster rename files")?;
    machines.run(
        "delta",
        "crm cluster status | grep '^cluster files'; crm history node delta | grep fence",
    )?;
    let log = machines.run("alpha", "crm history log")?;
    ensure!(log.contains("decision: ") && !log.contains("WARN openraft"), "{log}");
    whole(&machines, "delta")
}

#[test]
#[ignore = "cargo xtask machines"]
fn alerts_the_page_and_a_drill() -> Result<()> {
    let machines = share("reporting", &[])?;
    let smtp = r"printf '220 ready\r\n'; while read -r word _; do case $word in
        DATA*) echo 354 go; sed -u '/^\.\r$/q' >>/lab/mail; echo 250 taken ;; QUIT*) echo 221 bye ;; *) echo 250 ok ;;
        esac | sed -u 's/$/\r/'; done";
    std::fs::write(machines.shared("smtp.sh"), smtp)?;
    // Not on alpha: the drill reboots that.
    machines
        .run("delta", "systemd-run systemd-socket-activate -l 2525 -a --inetd bash /lab/smtp.sh")?;
    machines.until("delta", "ss -ltn | grep :2525")?;
    let instead = [("smtp://mail.example.org", "smtp://delta:2525")];
    Reader::open(&machines, "tasks/alerts.md", &instead)?.finish()?;
    machines.run("alpha", "grep TEST /lab/mail")?;
    Reader::open(&machines, "tasks/web.md", &[])?.finish()?;
    machines.run("alpha", "[ $(ps -o user= $(systemctl show -P MainPID crm-web)) = crm-web ]")?;
    machines.run("delta", "curl -fsSk https://alpha:7640/login")?;
    machines.run("delta", ": >/lab/mail")?;
    Reader::open(&machines, "tasks/incidents.md", &[])?.finish()?;
    machines.until("delta", "grep '^Subject:' /lab/mail")?;
    whole(&machines, "delta")
}

#[test]
#[ignore = "cargo xtask machines"]
fn install_and_remove() -> Result<()> {
    let machines = share("install", &[])?;
    let server = || machines.run("alpha", "pidof ganesha.nfsd");
    let daemon = || machines.run("alpha", "systemctl show -p MainPID crmd");
    let (before, old_daemon) = (server()?, daemon()?);
    let mut page = Reader::open(&machines, "tasks/install.md", &[])?;
    // It opens an editor.
    page.skip("systemctl edit")?;
    ensure!(daemon()? != old_daemon, "the old daemon still runs");
    ensure!(server()? == before, "the installation over a running version restarted the service");
    page.finish()?;
    machines.until("delta", "grep kept /srv/file").map(drop)
}

#[test]
#[ignore = "cargo xtask machines"]
fn add_and_remove_a_node() -> Result<()> {
    let machines = share("add-node", &["omega"])?;
    let mut page = Reader::open(&machines, "tasks/add-node.md", &[])?;
    page.up_to("crm node standby omega")?;
    whole(&machines, "omega")?;
    page.finish()?;
    whole(&machines, "delta")
}

#[test]
#[ignore = "cargo xtask machines"]
fn fencing() -> Result<()> {
    let machines = started("fencing", &[], "crm fence setup")?;
    let instead = [("ipmi strip1,strip2", "fence_ipmilan")];
    let mut page = Reader::open(&machines, "tasks/fencing.md", &instead)?;
    for command in ["--yes", "crm node fence delta", "--action off"] {
        page.up_to(command)?;
        machines.healthy("alpha")?;
    }
    page.up_to("--confirm")?;
    // A confirmation is refused until the heartbeats and the volume's connection have timed out.
    machines.until("alpha", "crm node fence delta --confirm")?;
    page.finish()?;
    ensure!(machines.run("delta", "true").is_err(), "delta did not stay off");
    machines.control(&["on", "delta"])?;
    machines.healthy("alpha")
}

#[test]
#[ignore = "cargo xtask machines"]
fn a_person_confirms_that_a_node_is_off() -> Result<()> {
    let machines = share("confirm", &[])?;
    for (page, restart) in [("concepts/fencing.md", false), ("concepts/quorum.md", true)] {
        lose_delta(&machines)?;
        if restart {
            machines.control(&["off", "alpha"])?;
            machines.control(&["on", "alpha"])?;
            // For its first three seconds a daemon listens whether the peer is alive after all.
            machines.until("alpha", "crm status | grep WAITING; [ $(ps -o etimes= $(systemctl show -P MainPID crmd)) -gt 4 ]")?;
        }
        Reader::open(&machines, page, &[])?.finish()?;
        machines.until("alpha", "grep kept /srv/file")?;
        repair_fencing(&machines)?;
        machines.control(&["on", "delta"])?;
        whole(&machines, "delta")?;
    }
    Ok(())
}

#[test]
#[ignore = "cargo xtask machines"]
fn networks() -> Result<()> {
    let machines = fresh("networks", &["gamma"])?;
    machines.run("alpha", "ip address add 10.0.0.1/24 dev eth0")?;
    machines.run("delta", "ip address add 10.0.0.2/24 dev eth0")?;
    let instead = [("TOKEN", "$(cat /lab/token)")];
    let mut page = Reader::open(&machines, "tasks/replication-link.md", &instead)?;
    page.next()?;
    machines.run("alpha", "crm cluster start; crm cluster token >/lab/token")?;
    page.next()?;
    machines.run("delta", "crm cluster start")?;
    page.up_to("crm cluster address")?;
    Reader::open(&machines, "tasks/replace-cable.md", &[])?.finish()?;
    machines.run("alpha", "crm configure load update /lab/fencing.crm")?;
    Reader::open(&machines, "reference/recipes.md", &[])?.next()?;
    write(&machines)?;
    page.finish()?;
    whole(&machines, "delta")
}

#[test]
#[ignore = "cargo xtask machines"]
fn replace_and_grow_a_disk() -> Result<()> {
    let machines = share("disk", &[])?;
    machines.run("alpha", "crm configure property stonith-action=off")?;
    for action in ["off", "new-disk"] {
        machines.control(&[action, "delta"])?;
    }
    machines.until("alpha", "crm status | grep 'OFFLINE.*delta'")?;
    machines.control(&["on", "delta"])?;
    whole(&machines, "delta")?;
    machines.run("delta", "truncate -s 512M /root/disk")?;
    let mut page =
        Reader::open(&machines, "tasks/replace-disk.md", &[VOLUME, ("/dev/vg2/r0", "/root/disk")])?;
    for command in ["--force", "standby", "promote"] {
        page.up_to(command)?;
        machines.healthy("alpha")?;
    }
    // Delta goes on alone, and then loses its disk.
    machines.run("delta", "crm node standby alpha --wait; touch /srv/lost; sync /srv")?;
    machines.run("delta", "rm /root/disk; truncate -s 512M /root/disk")?;
    machines.control(&["off", "delta"])?;
    machines.until("alpha", "crm status | grep 'OFFLINE.*delta'; crm node online alpha --wait")?;
    page.next()?;
    machines.control(&["on", "delta"])?;
    machines.healthy("alpha")?;
    page.finish()?;
    whole(&machines, "delta")?;
    let grow =
        "crm volume resize nfs-data 256M --wait; blockdev --getsize64 /dev/crm/by-name/nfs-data";
    ensure!(machines.run("alpha", grow)? == (256 << 20).to_string(), "the device has not grown");
    whole(&machines, "delta")
}

#[test]
#[ignore = "cargo xtask machines"]
fn replace_a_machine() -> Result<()> {
    // The second half of the page is played on the machine that came in the first half.
    let machines = share("machine", &["omega"])?;
    let instead = [
        VOLUME,
        (
            "remove-replica nfs-data delta\n    alpha# crm cluster remove delta",
            "remove-replica nfs-data omega\n    alpha# crm cluster remove omega",
        ),
    ];
    let mut page = Reader::open(&machines, "tasks/replace-machine.md", &instead)?;
    machines.run("delta", "crm cluster disable; sync -f /etc")?;
    lose_delta(&machines)?;
    page.up_to("remove-replica")?;
    repair_fencing(&machines)?;
    machines.run("alpha", "crm configure load update /lab/fencing.crm")?;
    whole(&machines, "omega")?;
    machines.run("alpha", "crm node fence omega")?;
    machines.control(&["new-disk", "delta"])?;
    machines.control(&["on", "delta"])?;
    machines.run("delta", "rm -r /etc/crm /var/lib/crm")?;
    page.finish()?;
    whole(&machines, "delta")
}

const RESTORE: &str = "tasks/back-up-and-restore.md";

/// Moves the passwords of the fence devices to files, and saves them with the configuration.
fn back_up(machines: &Machines) -> Result<Reader<'_>> {
    let set = "crm lint | grep -o 'crm resource secret .*' | sed 's/$/ SECRET --wait/' | bash -e";
    machines.run("alpha", set)?;
    let mut page = Reader::open(machines, RESTORE, &[("crm log 12", "crm log 6")])?;
    page.up_to("share.tar")?;
    Ok(page)
}

/// Makes a new cluster on the machines, and restores the secrets. `between` are the actions of
/// `machines.sh` on each machine. Both get the saved files.
fn begin_anew(machines: &Machines, page: &mut Reader<'_>, between: &[&str]) -> Result<()> {
    machines.run("alpha", "cp /root/*.tar /lab")?;
    for node in ["delta", "alpha"] {
        let wipe = "crm cluster disable; crm --force cluster stop; rm -r /etc/crm /var/lib/crm";
        machines.run(node, &format!("cp /lab/*.tar /root; {wipe}"))?;
        between.iter().try_for_each(|action| machines.control(&[action, node]).map(drop))?;
    }
    Reader::open(machines, "start.md", &[])?.up_to("crm fence setup")?;
    page.leave_out_before("-xPf secrets.tar");
    page.next()
}

/// Restores a service of `crm create` on new disks.
fn restore(machines: &Machines, mut page: Reader<'_>, service: &str) -> Result<()> {
    begin_anew(machines, &mut page, &["off", "new-disk", "on"])?;
    page.leave_out_before("--stopped");
    page.next()?;
    let promoted = format!(r"crm resource status {service}-disks | grep -Po '\w+(?= Promoted)'");
    machines.until("alpha", &promoted)?;
    page.leave_out_before(&format!("unmanage {service}-disks"));
    page.up_to("mkfs.ext4")?;
    let prompt = format!("{}# ", machines.run("alpha", &promoted)?);
    let mut page = Reader::open(machines, RESTORE, &[("alpha# ", &prompt)])?;
    page.leave_out_before(&format!("mkfs.ext4 -q /dev/crm/by-name/{service}-data"));
    page.up_to("crm resource start")?;
    page.next()?;
    machines.healthy("alpha")?;
    for node in ["alpha", "delta"] {
        let log = machines.run(node, "journalctl -b -u crmd")?;
        ensure!(!log.contains("operation failed"), "{log}");
    }
    machines.run("delta", "[ $(cat /etc/crm/secret.* | grep -cx SECRET) = 2 ]").map(drop)
}

#[test]
#[ignore = "cargo xtask machines"]
fn back_up_and_restore() -> Result<()> {
    let machines = share("restore", &[])?;
    let mut page = back_up(&machines)?;
    page.skip("pg_basebackup")?;
    page.up_to("-xPf secrets.tar")?;
    restore(&machines, page, "nfs")?;
    machines.run("alpha", "crm resource move nfs alpha")?;
    whole(&machines, "delta")
}

#[test]
#[ignore = "cargo xtask machines"]
fn restore_postgresql() -> Result<()> {
    let machines = started("restore-postgres", &[], "crm create")?;
    let disks = "--disk alpha:/dev/sdb --disk delta:/dev/sdb";
    machines.run("alpha", &format!("crm create postgres 256M --ip 192.168.7.200 {disks} --yes"))?;
    let sql = |text: &str| format!("runuser -u postgres -- psql -Atc \"{text}\"");
    machines.run("alpha", &sql("create table t as select 'kept' as word"))?;
    let mut page = back_up(&machines)?;
    page.leave_out_before("pg_basebackup");
    page.next()?;
    restore(&machines, page, "postgres")?;
    let node = machines.place("alpha", "postgres-server")?;
    ensure!(machines.run(&node, &sql("select word from t"))? == "kept", "the row is gone");
    Ok(())
}

#[test]
#[ignore = "cargo xtask machines"]
fn restore_from_disks_that_survived() -> Result<()> {
    let machines = share("restore-disks", &[])?;
    let mut page = back_up(&machines)?;
    begin_anew(&machines, &mut page, &["off", "on"])?;
    page.up_to("--stopped")?;
    whole(&machines, "delta")
}

#[test]
#[ignore = "cargo xtask machines"]
fn secrets() -> Result<()> {
    let machines = started("secrets", &[], "crm create")?;
    machines
        .run("alpha", "crm configure primitive db stonith:fence_power meta target-role=Stopped")?;
    let instead = [("set password", "set password <<<hidden")];
    let mut page = Reader::open(&machines, "tasks/secrets.md", &instead)?;
    page.next()?;
    machines.run("delta", "grep hidden /etc/crm/secret.db.password; ! crm export | grep hidden")?;
    for node in ["alpha", "delta"] {
        machines.run(node, "bash /lab/ssh.sh")?;
    }
    machines.run("alpha", "umask 077; echo x >/etc/crm/bmc")?;
    page.finish()?;
    machines.run("delta", "grep x /etc/crm/bmc").map(drop)
}

#[test]
#[ignore = "cargo xtask machines"]
fn a_volume_and_a_split_brain() -> Result<()> {
    let machines = started("split", &[], "crm fence setup")?;
    machines.run("alpha", "crm configure property stonith-enabled=false")?;
    Reader::open(&machines, "tasks/volumes.md", &[])?.finish()?;
    let resource = "crm configure <<END
        primitive disk ocf:linbit:drbd params drbd_resource=r0
        ms disks disk meta notify=true resource-stickiness=100
        property no-quorum-policy=ignore
        commit\nEND";
    machines.run("alpha", resource)?;
    machines.healthy("delta")?;
    machines.control(&["unplug", "delta"])?;
    for node in ["alpha", "delta"] {
        machines.until(node, "mount /dev/drbd0 /srv; hostname >/srv/file; umount /srv")?;
        machines.run(node, "crm cluster force --accept-divergence")?;
        machines.until(node, &format!("crm node attribute {node} set was alone"))?;
    }
    machines.run("delta", "crm resource demote disks --wait")?;
    machines.control(&["plug", "delta"])?;
    machines.until(
        "alpha",
        "crm cluster status | grep DIVERGED; crm volume status | grep StandAlone",
    )?;
    let mut page =
        Reader::open(&machines, "tasks/split-brain.md", &[("--keep alpha", "--keep alpha --yes")])?;
    page.up_to("resolve")?;
    machines.until(
        "delta",
        "crm status | grep 'Unpromoted: . alpha delta'; crm volume status | grep StandAlone",
    )?;
    page.finish()?;
    machines.healthy("delta")?;
    machines
        .run("delta", "crm resource promote disks --wait; crm node standby alpha --wait; mount /dev/drbd0 /srv; grep alpha /srv/file")
        .map(drop)
}

#[test]
#[ignore = "cargo xtask machines"]
fn coming_from_pacemaker_and_drbd() -> Result<()> {
    let machines = started("coming", &[], "crm create")?;
    for node in ["alpha", "delta"] {
        machines.run(node, "bash /lab/ssh.sh")?;
    }
    machines.run("alpha", "echo kept >/srv/file")?;
    // DRBD needs a kernel of its own.
    Reader::open(&machines, "tasks/coming-from-drbd.md", &[("drbdadm down r0 && ", "")])?
        .finish()?;
    Reader::open(&machines, "tasks/coming-from-pacemaker.md", &[("old# ", "alpha# ")])?.finish()?;
    machines.healthy("alpha")?;
    machines
        .run("alpha", "crm volume promote r0; mount /dev/crm/by-name/r0 /mnt; grep kept /mnt/file")
        .map(drop)
}

#[test]
#[ignore = "cargo xtask machines"]
fn recipes() -> Result<()> {
    let machines = started("recipes", &[], "crm create")?;
    let mut page = Reader::open(&machines, "reference/recipes.md", &[])?;
    page.skip("mount -t nfs")?;
    page.up_to("/srv/more")?;
    machines.run("alpha", "! crm configure show | grep nfs")?;
    Reader::open(&machines, "reference/jobs.md", &[])?.finish()?;
    machines.run("alpha", "crm undo --wait && crm delete nfs --force --wipe")?;
    Reader::open(&machines, "reference/recipes.md", &[])?.next()?;
    write(&machines)?;
    page.finish()?;
    whole(&machines, "delta")
}

#[test]
#[ignore = "cargo xtask machines"]
fn habits_from_crmsh() -> Result<()> {
    let machines = share("habits", &[])?;
    for node in ["alpha", "delta"] {
        machines.run(node, "bash /lab/ssh.sh")?;
    }
    for line in [
        "crm report -f 4pm /tmp/a; crm report -f '2020/1/2 8:15' -t '03jan20 9:00' -u root /tmp/b",
        "crm report -f 0:00 -l /etc/hosts -p 'user.*' /tmp/c; tar xOf /tmp/c | grep -F 'username=***'",
        "crm ra info cluster | grep batch-limit; crm ra info stonith:power | grep plug",
        "printf 'primitive d Dummy\\nedit changed\\nshow\\nrefresh\\n' | EDITOR='sed -i s/ve.d/\\&2/' crm configure | grep 'd2 Dummy'",
        "crm -w resource ban nfs delta; crm resource move nfs delta",
        "[ $(crm cluster run hostname | wc -l) = 2 ]",
        "crm cluster restart delta",
    ] {
        machines.run("alpha", line)?;
    }
    machines.healthy("alpha")?;
    machines.run("alpha", "crm cluster restart --all")?;
    whole(&machines, "delta")?;
    machines.run("alpha", "! crm events | grep fencing").map(drop)
}

#[test]
#[ignore = "cargo xtask machines"]
fn git() -> Result<()> {
    let machines = share("git", &[])?;
    let mut page = Reader::open(&machines, "tasks/git.md", &[])?;
    page.up_to("--confirm")?;
    machines.run("delta", "! crm configure show extra")?;
    page.finish()?;
    machines.run("delta", "crm resource status extra | grep -Ei 'running on|started'")?;
    whole(&machines, "delta")
}
