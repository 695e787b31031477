//! Operations of several steps end without their client, and without the leader that began them.

use anyhow::{Context, Result, bail, ensure};
use crm_core::cib::{Replica, Volume};
use crm_core::operation::{End, Files, Job, JobId, Operation, Service};
use crm_core::refusal::Code;
use crm_integration::{Stage, TWO, Wish, say};
use crm_lab::{Lab, cluster, node, wait};
use crm_proto::connection::DaemonConnection;
use crm_proto::local::{self, Reply, Request};
use std::time::Duration;

const SOON: Duration = Duration::from_secs(90);

fn sh(lab: &Lab, on: &str, line: &str) -> Result<String> {
    node::exec(lab, on, &["sh", "-c", line])
}

fn formed(name: &str, wish: Wish) -> Result<Option<Stage>> {
    let Some(stage) = Stage::bare(name, wish)? else { return Ok(None) };
    cluster::form(&stage.lab, &stage.lab.nodes()?)?;
    cluster::configure(
        &stage.lab,
        "property stonith-enabled=false\nrsc_defaults resource-stickiness=100\ncommit\n",
    )?;
    wait::until("feature level 5", SOON, || {
        Ok((node::status(&stage.lab, "alpha")?.state.feature_level() >= 5).then_some(()))
    })?;
    Ok(Some(stage))
}

/// Returns the command that creates a share on new disks of all nodes.
fn create(lab: &Lab, disk: &str) -> Result<String> {
    let disks = lab
        .nodes()?
        .iter()
        .map(|node| format!(" --disk {node}:/var/lib/crm/disks/{disk}"))
        .collect::<Vec<_>>();
    Ok(format!("crm create nfs /srv 32M --ip 192.168.7.200/24 --yes{}", disks.concat()))
}

fn ended(lab: &Lab, on: &str, id: JobId) -> Result<Job> {
    wait::until(&format!("the end of job {id}"), SOON, || {
        Ok(node::status(lab, on)?.state.jobs.get(id).filter(|job| !job.is_open()).cloned())
    })
}

/// Runs a command on a follower. Kills it as soon as its job is in the log, and cuts the power of
/// the leader as soon as the job has made `steps` steps. Returns the job when it has ended, with
/// the leader still off, and whether it was open at the cut.
fn interrupt(lab: &Lab, command: &str, steps: u64) -> Result<(Job, bool)> {
    let nodes = lab.nodes()?;
    let status = node::status(lab, "alpha")?;
    let (id, leader) = (status.state.jobs.next(), status.leader.context("no leader")?);
    let other = nodes.iter().find(|node| **node != leader).context("no follower")?;
    let mut watch = DaemonConnection::connect(&node::path(lab, other, local::SOCKET)?, Some(SOON))?;
    watch.send(&Request::Watch)?;
    let client = sh(lab, other, &format!("{command} >/run/client.log 2>&1 & echo $!"))?;
    let mut until = |steps: u64| loop {
        let said = || format!("{command}: {:?}", sh(lab, other, "cat /run/client.log"));
        let Reply::Status(status) = watch.receive().with_context(said)? else { bail!("no status") };
        if let Some(job) =
            status.state.jobs.get(id).filter(|job| job.turn >= steps || !job.is_open())
        {
            return Ok(job.clone());
        }
    };
    until(0)?;
    // The client of a short job may have ended already.
    sh(lab, other, &format!("kill -KILL {} || true", client.trim()))?;
    let then = if steps == 0 {
        node::status(lab, other)?.state.jobs.get(id).cloned().context("no job")?
    } else {
        until(steps)?
    };
    node::kill(lab, &leader)?;
    let job = ended(lab, other, id)?;
    say(&format!(
        "{command}: cut at {:?}, {:?} {:?}",
        then.progress.step, job.progress.end, job.progress.trouble
    ));
    node::start(lab, &leader)?;
    cluster::wait_for_members(lab, &nodes)?;
    cluster::wait_idle(lab, other)?;
    ensure!(job.progress.end != Some(End::Failed), "{job:?}");
    let text = sh(lab, other, "crm configure show")?;
    ensure!(!text.contains("Stopped") && !text.contains("cli-"), "{command} left:\n{text}");
    ensure!(
        text.contains("volume nfs-data") == text.contains("group nfs"),
        "{command} left:\n{text}"
    );
    sh(lab, other, "crm resource status --check")?;
    Ok((job, then.is_open()))
}

#[test]
#[ignore = "cargo xtask accept"]
fn create_and_delete_end_whenever_the_leader_is_lost() -> Result<()> {
    let Some(stage) = formed("jobs-create", Wish { nodes: 3, ..TWO })? else { return Ok(()) };
    let (lab, delete) = (&stage.lab, "crm delete nfs --force --wipe");
    for steps in 0.. {
        let (job, creating) = interrupt(lab, &create(lab, &format!("share{steps}"))?, steps)?;
        if job.progress.end == Some(End::Undone) {
            sh(lab, "alpha", &create(lab, &format!("again{steps}"))?)?;
        }
        let (job, deleting) = interrupt(lab, delete, steps)?;
        ensure!(job.progress.end == Some(End::Finished), "{job:?}");
        for name in lab.nodes()? {
            ensure!(!sh(lab, &name, "findmnt /srv || true")?.contains("ext4"), "mounted on {name}");
        }
        // The disks are wiped one after the other, all in the same way.
        if !creating && (!deleting || steps >= 3) {
            break;
        }
    }
    Ok(())
}

#[test]
fn the_other_jobs_end_whenever_the_leader_is_lost() -> Result<()> {
    let Some(stage) = formed("jobs-other", Wish { nodes: 3, debian_agents: true })? else {
        return Ok(());
    };
    let lab = &stage.lab;
    // Its operations take a second each, so that the leader is lost in the middle of them.
    let slow = "ocf:heartbeat:Delay params startdelay=1 stopdelay=1 mondelay=0";
    sh(lab, "alpha", &format!("crm --wait configure primitive web {slow}"))?;
    let replicas = "--replica alpha:/var/lib/crm/disks/a --replica delta:/var/lib/crm/disks/a";
    sh(lab, "alpha", &format!("crm volume create r1 8M {replicas} --assume-clean --wait"))?;
    interrupt(lab, "crm resource restart web", 0)?;
    interrupt(lab, "crm resource restart web", 1)?;
    interrupt(lab, "crm resource move web", 0)?;
    interrupt(lab, "crm node standby $(crm resource status web | awk '{print $NF}') --wait", 0)?;
    interrupt(lab, "crm volume replace r1 delta --with gamma:/var/lib/crm/disks/b", 0)?;
    for name in ["alpha:/var/lib/crm/disks/a", "gamma:/var/lib/crm/disks/b"] {
        let (name, disk) = name.split_once(':').context("a disk")?;
        sh(lab, name, &format!("truncate -s 64M {disk}"))?;
    }
    interrupt(lab, "crm volume resize r1 16M", 0)?;
    ensure!(
        sh(lab, "alpha", "crm volume list")?.contains("16MiB  /dev/crm/by-name/r1  alpha gamma")
    );
    Ok(())
}

/// Begins to create a volume whose file system is filled until `/run/full` exists on alpha.
fn fill_slowly(lab: &Lab) -> Result<JobId> {
    let replica =
        |node: &str| Replica { node: node.to_owned(), disk: "/var/lib/crm/disks/slow".to_owned() };
    let volume = Volume {
        name: "slow".to_owned(),
        size_bytes: 16 << 20,
        device: "/dev/crm/by-name/slow".to_owned(),
        replicas: vec![replica("alpha"), replica("delta")],
        port: 7799,
        day0: node::status(lab, "alpha")?.now_ms,
        assume_clean: false,
        small_sectors: false,
        options: crm_core::cib::VolumeOptions::default(),
        far: [].into(),
    };
    let fill = "echo >>/run/begun; until test -e /run/full; do sleep 0.1; done";
    let fill = vec![["sh", "-c", fill].map(str::to_owned).to_vec()];
    let (name, statements) = ("web".to_owned(), "primitive web Dummy\n".to_owned());
    let files = Some(Files { directory: "/srv".to_owned(), fill });
    let operation =
        Operation::Create(Box::new(Service { name, statements, volume: Some(volume), files }));
    sh(lab, "alpha", "rm -f /run/begun")?;
    let reply = node::call(
        lab,
        "delta",
        &Request::Operate { operation, force: false, message: "test".to_owned() },
    )?;
    let Reply::Job(id) = reply else { bail!("{reply:?}") };
    wait::until("the file system to be filled", SOON, || {
        sh(lab, "alpha", "cat /run/begun").map(Some)
    })?;
    Ok(id)
}

#[test]
fn a_new_file_system_is_left_unmounted_after_a_cancel_and_after_a_crash() -> Result<()> {
    let Some(stage) = formed("jobs-fill", Wish { nodes: 3, ..TWO })? else { return Ok(()) };
    let lab = &stage.lab;
    let id = fill_slowly(lab)?;
    ensure!(sh(lab, "delta", "crm job list")?.contains("making the file system"));
    sh(lab, "delta", &format!("crm job cancel {id}"))?;
    ensure!(sh(lab, "alpha", "! findmnt -t ext4 /srv && crm volume list")?.lines().count() == 1);
    // The same disks are taken again without --force.
    let id = fill_slowly(lab)?;
    node::signal(lab, "alpha", "daemon", "KILL")?;
    sh(lab, "alpha", "touch /run/full")?;
    let job = ended(lab, "delta", id)?;
    let made = sh(lab, "delta", "crm volume list")?.contains("slow");
    ensure!(job.progress.end == Some(if made { End::Finished } else { End::Undone }), "{job:?}");
    wait::until("/srv to be free", SOON, || sh(lab, "alpha", "! findmnt -t ext4 /srv").map(Some))?;
    Ok(())
}

#[test]
fn the_wrong_file_deletes_no_volume_and_undo_brings_the_newest_data_back() -> Result<()> {
    let Some(stage) = formed("jobs-undo", TWO)? else { return Ok(()) };
    let lab = &stage.lab;
    let taken = sh(lab, "alpha", &create(lab, "share")?.replace(".200/", ".9/"));
    ensure!(format!("{taken:?}").contains("another machine has the address"), "{taken:?}");
    sh(lab, "alpha", &create(lab, "share")?)?;
    ensure!(sh(lab, "delta", "crm job wait 1 && crm job show 1")?.contains("state: finished"));
    // Only delta gets this file, and alpha is the first replica.
    sh(lab, "delta", "crm node standby alpha --wait && echo kept >/srv/file && sync /srv/file")?;
    sh(
        lab,
        "alpha",
        "printf 'property stonith-enabled=false\\nprimitive extra Dummy\\n' >/run/extra.crm",
    )?;
    let refused = sh(lab, "alpha", "! crm apply /run/extra.crm 2>&1")?;
    ensure!(refused.contains("the volume nfs-data is in use"), "{refused}");
    let Reply::Cib { version: base, .. } = node::call(lab, "alpha", &Request::Cib)? else {
        bail!("no CIB")
    };
    let mut cib = Box::new(crm_core::cib::Cib::clone(&node::status(lab, "alpha")?.state.cib));
    cib.volumes.clear();
    let operation = Operation::Configure { base, cib };
    let raw = node::call(
        lab,
        "alpha",
        &Request::Operate { operation, force: false, message: String::new() },
    )?;
    ensure!(
        matches!(&raw, Reply::Denied(no) if no.code == Code::InUse && no.objects == ["nfs-data"]),
        "{raw:?}"
    );
    let gone = || {
        let status = sh(lab, "delta", "crm status | grep -v 'Last change'")?;
        ensure!(!status.contains("nfs") && !status.contains("Failed"), "{status}");
        anyhow::Ok(())
    };
    sh(lab, "alpha", "crm apply /run/extra.crm --force --wait")?;
    gone()?;
    sh(lab, "alpha", "crm undo --wait && crm node online alpha --wait")?;
    // The drain waits until alpha has a copy.
    sh(lab, "alpha", "crm node standby delta --wait && crm node online delta --wait")?;
    ensure!(sh(lab, "alpha", "cat /srv/file")?.trim() == "kept");
    sh(lab, "alpha", "! crm delete nfs && crm delete nfs --force")?;
    gone()?;
    sh(lab, "alpha", "crm undo --wait && crm resource move nfs alpha && grep kept /srv/file")?;
    sh(lab, "alpha", "crm delete nfs --force --wipe")?;
    let wiped = sh(lab, "alpha", "! crm undo 2>&1")?;
    ensure!(wiped.contains("no disk with all of its data is unchanged"), "{wiped}");
    sh(lab, "alpha", &create(lab, "share")?).map(drop)
}
