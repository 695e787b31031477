//! `crm volume`: the commands that change a volume.

use super::majority::warn_of_majority;
use super::words::verified;
use crate::args::WaitArgs;
use crate::fail::{Fail, version_of};
use crate::job::{self, Begun};
use crate::named;
use crate::question::agrees;
use crate::shell::Shell;
use crate::status::replica_reports;
use crate::storage::talk;
use crm_core::cib::{Cib, Replica, Volume};
use crm_core::operation::{Job, JobId, Operation, Task};
use crm_core::report::NodeLine;
use crm_core::report::replicas::{refused_size, report, resized};
use crm_core::storage::Purpose;
use crm_core::store::Decision;
use crm_operations::admission::refused_far;
use crm_operations::job::{acceptance, may_invalidate, may_promote};
use crm_operations::named::{end_of_use, manager};
use crm_operations::status::replicas;
use crm_proto::block;
use crm_proto::local::{Request, StatusReply};
use crm_proto::storage::StorageRequest;
use std::time::{Duration, Instant};

/// How long the nodes may take to apply a change, in milliseconds.
const FOLLOW_MS: u64 = 15_000;
/// How long a command waits for a job that changes a volume, in milliseconds. The job ends before
/// the data is copied.
pub(super) const JOB_MS: u64 = 600_000;
/// How long a demotion waits for its report, in milliseconds.
const REPORT_MS: u64 = 1000;
/// How long a promotion waits for replicas to connect.
const MEET: Duration = Duration::from_secs(10);
/// How long a promotion waits for the start of a far replica, in milliseconds.
const START_MS: u64 = 60_000;

fn names(volume: &Volume) -> String {
    volume.replicas.iter().map(|r| r.node.as_str()).collect::<Vec<_>>().join(", ")
}

/// Waits until all live nodes have accepted the volume. Returns an error that names a node that
/// refuses it; refusals within the first `patience_ms` do not count.
pub(super) fn followed(
    shell: &mut Shell<'_>,
    volume: &Volume,
    patience_ms: u64,
) -> Result<(), Fail> {
    let end = Instant::now() + Duration::from_millis(patience_ms);
    let outcome = replica_reports::until(shell, FOLLOW_MS.max(patience_ms), |status| {
        match acceptance(status, volume) {
            Err(_) if Instant::now() < end => None,
            Ok(false) => None,
            verdict => Some(verdict),
        }
    })?;
    match outcome {
        Some(verdict) => Ok(verdict.map(drop)?),
        None => {
            shell.ui.say("some nodes have not answered yet: see `crm volume status`");
            Ok(())
        }
    }
}

/// With `--wait`, waits until the near replicas are in sync, and the one on `node`.
pub(super) fn synced(
    shell: &mut Shell<'_>,
    (name, node): (&str, Option<&str>),
    wait: WaitArgs,
    done: &str,
) -> Result<(), Fail> {
    shell.ui.say(done);
    if !wait.wait {
        return Ok(());
    }
    let (_, cib) = shell.daemon.cib()?;
    let volume = named::volume(&cib, name)?.clone();
    let ready = replica_reports::until(shell, wait.timeout, |status| {
        replica_reports::in_sync(status, &volume, node).then_some(())
    })?;
    if ready.is_some() {
        return Ok(());
    }
    let status = shell.daemon.status()?;
    let nodes = volume.near().map(|replica| replica.node.as_str());
    let behind = Vec::from_iter(nodes.filter(|node| !replicas::up_to_date(&status, name, node)));
    let mut why =
        format!("{name} is not in sync after {} s; the sync continues", wait.timeout / 1000);
    if !behind.is_empty() {
        why = format!("{why}\n  not up to date: {}", behind.join(", "));
    }
    Err(Fail::with_remedy(why, format!("crm volume status {name}")))
}

/// `crm volume delete`.
pub(super) fn delete(shell: &mut Shell<'_>, name: &str, yes: bool) -> Result<(), Fail> {
    let status = shell.daemon.status()?;
    let volume = named::volume(&status.state.cib, name)?;
    if let Some(user) = crm_operations::named::owner(&status.state.cib, name) {
        let top = status.state.cib.top_of(user).map_or(user, |top| top.id());
        return Err(Fail::with_remedy(
            format!("the resource `{user}` manages `{name}`"),
            format!(
                "`crm delete SERVICE` deletes a service with its volume; or: crm resource stop {top} --wait && crm configure delete {top}"
            ),
        ));
    }
    if let Some(node) = replica_reports::last_user(shell, volume)? {
        return Err(Fail::with_remedy(
            format!("`{name}` is primary on {node}"),
            end_of_use(volume),
        ));
    }
    let storage = &status.state.storage;
    let pooled = volume.replicas.iter().any(|r| storage.disk(&r.node, &r.disk).is_some());
    let question = format!("remove the disks of {name}, with all its data?");
    if pooled && !(yes || shell.force || agrees(shell, &status.state, &question)?) {
        shell.ui.say("nothing was changed");
        return Ok(());
    }
    let gone = remove(shell, name, pooled)?;
    if !storage.snapshots_of(name).is_empty() {
        shell.ui.say(&format!("its snapshots stay: crm snapshot list {name}"));
    }
    shell.ui.say(if gone {
        "deleted; the disks are free"
    } else {
        "deleted; nodes that are offline remove their replica when they return"
    });
    Ok(())
}

/// Removes a volume from the configuration. Returns whether all nodes have released their disks.
fn remove(shell: &mut Shell<'_>, name: &str, pooled: bool) -> Result<bool, Fail> {
    if pooled {
        talk::ask(shell, StorageRequest::DeleteVolume { volume: name.to_owned() })?;
    } else {
        shell.daemon.amend(format!("crm volume delete {name}"), |cib| {
            cib.volumes.retain(|v| v.name != name);
            Ok(())
        })?;
    }
    let attribute = block::ReplicaReport::attribute(name);
    let gone = replica_reports::until(shell, FOLLOW_MS, |status| {
        let holds = |n: &crm_core::status::NodeStatus| n.attrs.contains_key(&attribute);
        // The next command may need their room.
        let removes = |(node, line): (&String, &NodeLine)| {
            let mut disks = status.state.storage.disks_of(node);
            line.alive && disks.any(|(_, d)| d.volume == name && d.purpose == Purpose::Doomed)
        };
        let busy =
            status.state.status.nodes.values().any(holds) || status.nodes.iter().any(removes);
        (!busy).then_some(())
    })?;
    Ok(gone.is_some())
}

/// Checks that all disks of a volume are large enough for a new size.
pub(super) fn can_resize(status: &StatusReply, volume: &Volume, size: u64) -> Result<(), Fail> {
    let refusal = refused_size(&status.state, volume, size);
    refusal.map_or(Ok(()), |refusal| Err(Fail::with_remedy(refusal.why, refusal.remedy)))
}

/// Refuses a configuration that gives a volume a size that it cannot get, or a far primary.
pub(crate) fn check_change(shell: &mut Shell<'_>, base: &Cib, cib: &Cib) -> Result<(), Fail> {
    let further = |new: &Volume| base.volume(&new.name).is_some_and(|v| !new.far.is_subset(&v.far));
    if shell.options.shadow.is_none()
        && cib.volumes.iter().any(further)
        && let Some(why) = refused_far(&shell.daemon.status()?.state, cib)
    {
        return Err(Fail::refused(why));
    }
    resized(base, cib).try_for_each(|(old, size)| can_resize(&*shell.daemon.status()?, old, size))
}

/// Waits until the nodes have applied the volumes that a commit has created or changed. Returns the
/// reason if a node refuses one.
pub(crate) fn follow(shell: &mut Shell<'_>, base: &Cib, cib: &Cib) -> Result<(), Fail> {
    if shell.options.shadow.is_some() {
        return Ok(()); // The nodes do not see a shadow configuration.
    }
    let deleted = |name: &&str| base.volume(name).is_some() && cib.volume(name).is_none();
    if base.volumes.iter().any(|volume| deleted(&&*volume.name)) {
        let jobs = shell.daemon.status()?.state.jobs;
        let deletions = jobs.open().filter(|job| matches!(job.task, Task::Delete(_)));
        for job in deletions.filter(|job| job.task.claims().iter().any(deleted)) {
            shell.ui.say(&format!(
                "job {} deletes the volumes when their resources have stopped",
                job.id
            ));
            // The commit is made, whatever becomes of that.
            if let Err(fail) = Begun::Recorded(job.id).finish(shell, 4 * FOLLOW_MS) {
                shell.ui.say(&fail.words());
            }
        }
    }
    let changed = |v: &&Volume| base.volume(&v.name).is_none_or(|old| old.replicas != v.replicas);
    for wished in cib.volumes.iter().filter(changed) {
        let status = shell.daemon.status()?;
        let moves = |job: &&Job| matches!(&job.task, Task::Arrange(all) if all.iter().any(|one| one.volume == wished.name));
        if let Some(Job { id, .. }) = status.state.jobs.open().find(moves) {
            let name = &wished.name;
            shell.ui.say(&format!("job {id} moves the replicas of {name}: crm job wait {id}"));
            continue;
        }
        let Some(volume) = status.state.cib.volume(&wished.name) else { continue };
        // A node may still report its refusal of the old definition, which does not count.
        let stale = acceptance(&status, volume).is_err();
        followed(shell, volume, if stale { FOLLOW_MS / 3 } else { 0 })?;
    }
    Ok(())
}

/// Returns the job that moves replicas because of the commit that has made this version.
pub(crate) fn moving(shell: &mut Shell<'_>, version: u64) -> Result<Option<JobId>, Fail> {
    if shell.options.shadow.is_some() {
        return Ok(None);
    }
    let jobs = shell.daemon.status()?.state.jobs;
    let own = |job: &&Job| matches!(job.task, Task::Arrange(_)) && job.versions.contains(&version);
    Ok(jobs.all.iter().map(AsRef::as_ref).find(own).map(|job| job.id))
}

/// `crm volume add-replica`.
pub(super) fn add_replica(
    shell: &mut Shell<'_>,
    name: &str,
    new: Replica,
    far: bool,
    force: bool,
    wait: WaitArgs,
) -> Result<(), Fail> {
    let node = new.node.clone();
    if !far {
        let remedy =
            format!("add it with --far; when it follows, run: crm volume near {name} {node}");
        warn_of_majority(shell, (name, &node), &remedy, force)?;
    }
    let operation = Operation::AddReplica { volume: name.to_owned(), replica: new, far };
    job::begin(shell, operation, &format!("crm volume add-replica {name} {node}"), force)?
        .finish(shell, JOB_MS)?;
    synced(shell, (name, Some(&node)), wait, "")
}

/// `crm volume remove-replica`.
pub(super) fn remove_replica(shell: &mut Shell<'_>, name: &str, node: &str) -> Result<(), Fail> {
    let operation = Operation::RemoveReplica { volume: name.to_owned(), node: node.to_owned() };
    job::begin(shell, operation, &format!("crm volume remove-replica {name} {node}"), false)?
        .finish(shell, JOB_MS)
        .map(drop)
}

/// `crm volume replace`: another disk on the same node, or another node.
pub(super) fn replace(
    shell: &mut Shell<'_>,
    name: &str,
    node: &str,
    with: Option<Replica>,
    force: bool,
    wait: WaitArgs,
) -> Result<(), Fail> {
    let command = format!("crm volume replace {name} {node}");
    let new = with.as_ref().map_or(node, |new| &new.node).to_owned();
    let operation = Operation::Replace { volume: name.to_owned(), node: node.to_owned(), with };
    job::begin(shell, operation, &command, force)?.finish(shell, JOB_MS)?;
    synced(shell, (name, Some(&new)), wait, "")
}

/// Records a decision about a replica in the replicated log.
pub(super) fn decide(
    shell: &mut Shell<'_>,
    volume: &str,
    node: &str,
    decision: Decision,
) -> Result<(), Fail> {
    let (volume, node) = (volume.to_owned(), node.to_owned());
    version_of(shell.daemon.change(&Request::DecideReplica { volume, node, decision })?).map(drop)
}

fn on_this_node(shell: &mut Shell<'_>, name: &str, verb: &str) -> Result<Volume, Fail> {
    let status = shell.daemon.status()?;
    let volume = named::volume(&status.state.cib, name)?.clone();
    if volume.replicas.iter().any(|r| r.node == status.me) {
        return Ok(volume);
    }
    Err(Fail::with_remedy(
        format!("{name} has no replica on {}", status.me),
        format!("run it on one of {}: crm volume {verb} {name}", names(&volume)),
    ))
}

/// `crm volume verify`.
pub(super) fn verify(shell: &mut Shell<'_>, name: &str, wait: WaitArgs) -> Result<(), Fail> {
    let volume = on_this_node(shell, name, "verify")?;
    shell.daemon.order(block::Request::Verify { volume: name.to_owned() })?;
    if !wait.wait {
        shell.ui.say(&format!("comparing the replicas of {name}: see `crm volume status {name}`"));
        return Ok(());
    }
    let end = Instant::now() + Duration::from_millis(wait.timeout);
    loop {
        let all = shell.daemon.volumes()?;
        let seen =
            all.into_iter().find(|v| v.name == name).and_then(|v| v.verify.zip(Some(v.peers)));
        let Some((seen, peers)) = seen else { return Err(Fail::refused("the volume was stopped")) };
        if !seen.running {
            let mut words = verified(&seen);
            let best = |peer: &block::PeerStatus| match peer.disk {
                block::DiskState::Outdated => volume.far.contains(&peer.node),
                disk => disk == block::DiskState::UpToDate,
            };
            for peer in peers.iter().filter(|peer| !best(peer)) {
                words = format!("{words}; NOT COMPARED: {} is not in sync", peer.node);
            }
            let bad = seen.problem.is_some() || seen.lost_blocks > 0;
            if bad {
                return Err(Fail::refused(words));
            }
            shell.ui.say(&words);
            return Ok(());
        }
        let mebibytes = |bytes: u64| usize::try_from(bytes >> 20).unwrap_or(usize::MAX);
        shell.ui.progress((mebibytes(seen.done_bytes), mebibytes(seen.total_bytes)), "comparing");
        if Instant::now() >= end {
            return Err(Fail::with_remedy(
                format!("not done yet; {}", verified(&seen)),
                format!("see `crm volume status {name}`; the verification continues"),
            ));
        }
        crate::clock::pause(Duration::from_millis(200));
    }
}

/// `crm volume invalidate`: discards the data of the replica on this node and copies all data
/// again.
pub(super) fn invalidate(shell: &mut Shell<'_>, name: &str, wait: WaitArgs) -> Result<(), Fail> {
    on_this_node(shell, name, "invalidate")?;
    let status = shell.daemon.status()?;
    // The daemon checks this, too, unless it is older than this program.
    may_invalidate(&status, name, &status.me)?;
    shell.daemon.order(block::Request::Invalidate { volume: name.to_owned() })?;
    let mut done = format!("all data of {name} is copied to {} again", status.me);
    if let Some(problem) = report(&status.state, name, &status.me).and_then(|own| own.problem) {
        done = format!("{done}, if its disk can be used. The last problem there: {problem}");
    }
    synced(shell, (name, Some(&status.me)), wait, &done)
}

/// `crm volume promote`: makes the volume primary on this node, with `--force` even if its data is
/// not up to date.
pub(super) fn promote(shell: &mut Shell<'_>, name: &str, force: bool) -> Result<(), Fail> {
    if !force && let Some(volume) = super::clients::attached(shell, name)? {
        return super::clients::promote(shell, &volume);
    }
    let far = on_this_node(shell, name, "promote")?.far;
    let mut status = shell.daemon.status()?;
    if force && far.contains(&status.me) {
        *status = started(shell, name)?;
    }
    if force {
        let operation = Operation::Trust { volume: name.to_owned(), node: status.me.clone() };
        job::begin(shell, operation, &format!("crm volume promote {name} --force"), force)?
            .finish(shell, JOB_MS)?;
    } else {
        // crmd cannot tell a person from the command that fills a draft.
        crm_operations::drafts::whole(&status.state, name)?;
        may_promote(&status, name, &status.me)?;
        if went_back(shell, &status, name)? {
            return Err(Fail::with_remedy(
                format!("the replica of {name} on {} lacks acknowledged writes", status.me),
                format!("if no better one is left: crm volume promote {name} --force"),
            ));
        }
    }
    if let Some(volume) = super::clients::attached(shell, name)? {
        return super::clients::promote(shell, &volume);
    }
    if manager(&status.state.cib, name).is_some() {
        shell.ui.say("the cluster promotes it on the node that runs its resources");
        return Ok(());
    }
    let (_, cib) = shell.daemon.cib()?;
    let volume = named::volume(&cib, name)?;
    promote_here(shell, volume, force)?;
    shell.ui.say(&format!("{name} is primary on {}: {}", status.me, volume.device));
    Ok(())
}

/// Makes a volume that no resource manages primary here. With `alone`, it waits for no peer.
pub(super) fn promote_here(
    shell: &mut Shell<'_>,
    volume: &Volume,
    alone: bool,
) -> Result<(), Fail> {
    let status = shell.daemon.status()?;
    let name = &volume.name;
    let cib = &status.state.cib;
    let good = status.state.up_to_date(name);
    let lost = volume.replicas.iter().map(|r| r.node.clone());
    let lost = lost.filter(|n| *n != status.me && (alone || !good.contains(n))).collect();
    let request = block::Request::Promote { volume: name.clone(), lost };
    let (soon, end) = (Instant::now() + MEET / 5, Instant::now() + MEET);
    loop {
        match shell.daemon.block(&Request::Block(request.clone()))? {
            // Replicas of a new or restarted volume connect within a second or two.
            block::Reply::Refused { code, .. }
                if code == "peer-unknown" && Instant::now() < end =>
            {
                crate::clock::pause(Duration::from_millis(200));
            }
            // The cluster may have made a peer primary for a moment, to record a resync.
            block::Reply::Refused { code, .. }
                if code == "peer-primary" && !cib.pools.is_empty() && Instant::now() < soon =>
            {
                crate::clock::pause(Duration::from_millis(200));
            }
            block::Reply::Refused { code, why } => {
                return Err(not_promoted(name, &code, &why));
            }
            block::Reply::Ok
            | block::Reply::Status(_)
            | block::Reply::Disk(_)
            | block::Reply::Held(_)
            | block::Reply::Usage(_) => return Ok(()),
        }
    }
}

fn not_promoted(name: &str, code: &str, why: &str) -> Fail {
    let remedy = match code {
        "peer-unknown" => format!(
            "bring back the replica that `crm volume status {name}` shows as not connected, or \
             give it up: crm volume remove-replica {name} NODE"
        ),
        "peer-primary" => format!("run on that node: crm volume demote {name}"),
        _ => String::new(),
    };
    Fail::with_remedy(format!("{why} ({code})"), remedy)
}

/// Waits until the replica here runs. Its resource was stopped without the quorum, and starts again
/// some time after `crm cluster force`.
fn started(shell: &mut Shell<'_>, name: &str) -> Result<StatusReply, Fail> {
    let runs = |status: &StatusReply| {
        let report = replica_reports::of(status, name, &status.me);
        let attached = report.is_some_and(|report| report.disk != block::DiskState::Diskless);
        (status.quorate && attached).then(|| status.clone())
    };
    replica_reports::until(shell, START_MS, runs)?.ok_or_else(|| {
        Fail::with_remedy(
            format!("the replica of {name} does not run here with a quorum; nothing was changed"),
            "see `crm status`; if the other nodes are lost, `crm cluster force` comes first",
        )
    })
}

/// Checks whether the replica here is below the recorded checkpoint. blockd is asked after the log
/// was read, so a sound replica is never below it.
fn went_back(shell: &mut Shell<'_>, status: &StatusReply, name: &str) -> Result<bool, Fail> {
    if status.quorate && !status.nodes.get(&status.me).is_some_and(|me| me.online) {
        return Err(Fail::with_remedy(
            format!("{} has not read the newest entries of the cluster's log yet", status.me),
            "try again when `crm status` shows it as online",
        ));
    }
    let recorded = status.state.checkpoint(name);
    let below =
        |v: &block::VolumeStatus| v.name == name && v.up && !v.primary && v.checkpoint < recorded;
    Ok(recorded > 0 && shell.daemon.volumes()?.iter().any(below))
}

/// `crm volume demote`.
pub(super) fn demote(shell: &mut Shell<'_>, name: &str) -> Result<(), Fail> {
    let attached = super::clients::attached(shell, name)?;
    if attached.is_none() {
        on_this_node(shell, name, "demote")?;
    }
    let (_, cib) = shell.daemon.cib()?;
    if manager(&cib, name).is_some() {
        return Err(Fail::with_remedy(
            format!("a resource manages {name}: it would be promoted again"),
            "crm node standby NODE --wait, or crm resource stop RESOURCE",
        ));
    }
    if let Some(volume) = attached {
        return super::clients::demote(shell, &volume);
    }
    shell.daemon.order(block::Request::Demote { volume: name.to_owned() })?;
    // The next command may need a volume that is not in use, and looks at the reports.
    replica_reports::until(shell, REPORT_MS, |status| {
        replica_reports::of(status, name, &status.me).is_none_or(|own| !own.primary).then_some(())
    })?;
    shell.ui.say(&format!("{name} is secondary"));
    Ok(())
}
