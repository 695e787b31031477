//! Writes a stream to the draft that a job has made for it. The job then gives the volume that
//! data.

use super::READY_MS;
use super::former_data::{base_of, loses_nothing, lost_nothing};
use super::note::{Note, Stream, check, fill, gapless};
use crate::args::Placing;
use crate::fail::Fail;
use crate::job::{self, Begun};
use crate::shell::{Shell, Waiting};
use crate::status::replica_reports::{in_sync, until};
use crate::storage::placing::place;
use crate::storage::talk::{self, about, ask};
use crate::volume::change::promote_here;
use crate::volume::plain_volume;
use crm_backup::{Header, Target};
use crm_core::cib::{Volume, pool_of};
use crm_core::operation::{Arrival, Job, JobId, Operation, Step};
use crm_core::refusal::Code;
use crm_core::store::plain_name;
use crm_operations::drafts::{receiving, whole};
use crm_operations::named;
use crm_operations::status::replicas::up_to_date;
use crm_proto::block;
use crm_proto::client::ClientError;
use crm_proto::local::{Reply, Request, StatusReply};
use crm_proto::storage::StorageRequest;
use std::fs::{self, File};
use std::ops::Range;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// How long the snapshot waits for replicas that are not in sync, in milliseconds.
const SYNC_MS: u64 = 5000;

pub(super) fn receive(
    shell: &mut Shell<'_>,
    name: &str,
    how: &Placing,
    stream: &mut Stream,
    header: &Header,
) -> Result<String, Fail> {
    plain_name(name).and_then(|()| plain_name(&header.snapshot.name)).map_err(Fail::refused)?;
    let directory = crm_host::paths::data_dir().join("receiving");
    fs::create_dir_all(&directory).map_err(about(&directory))?;
    let [path, lock] = ["json", "lock"].map(|ending| directory.join(format!("{name}.{ending}")));
    let alone = File::create(&lock).map_err(about(&lock))?;
    alone.try_lock().map_err(|_| {
        Fail::with_remedy(format!("another command receives {name} here"), "wait until it ends")
    })?;
    let (id, resumed) = match resume(shell, name, header, &path)? {
        Some((id, note)) => (id, Some(note)),
        None => (begin(shell, name, how, header)?, None),
    };
    let draft = ready(shell, id, name)?;
    let blank = resumed.is_none() && header.base.is_none() && draft.assume_clean;
    let added = if resumed.is_none() {
        added_space(&*talk::status(shell)?, name, &draft, header)
    } else {
        0..0
    };
    let mut note = resumed.unwrap_or_else(|| Note::of(header, draft.day0));
    promote_here(shell, &draft, false)?;
    let device = Path::new(&draft.device);
    // A device that is mounted cannot be opened exclusively.
    let file = File::options().write(true).custom_flags(nix::libc::O_EXCL).open(device);
    let filled = file.map_err(about(device)).and_then(|file| {
        let target = Target { file, blank };
        target.clear(added).map_err(about(device))?;
        fill(shell, (stream, header), &target, &mut note, &path)
    });
    let kept = filled.map(|()| keep(shell, (name, &draft), stream, header));
    let freed = shell.daemon.order(block::Request::Demote { volume: draft.name.clone() });
    // After a stream that is cut or damaged, the job waits for the rest.
    let kept = kept?.and_then(|said| freed.map(|()| said));
    fs::remove_file(&path).map_err(about(&path))?;
    match kept {
        Ok(said) => {
            ask(shell, StorageRequest::Received { job: id })?;
            Begun::Recorded(id).finish(shell, READY_MS)?;
            if draft.name != name {
                lost_nothing(shell, id, name, header)?;
            }
            let volume = named::volume(&shell.daemon.cib()?.1, name)?.clone();
            until(shell, SYNC_MS, |status| in_sync(status, &volume, None).then_some(()))?;
            Ok(said)
        }
        Err(fail) => cancel(shell, id).and(Err(fail)),
    }
}

/// Returns the part of a draft that its base did not have. It may hold former metadata, and has to
/// be zero: snapshots with one id can differ in size, and an increment to one must fit them all.
fn added_space(status: &StatusReply, name: &str, draft: &Volume, header: &Header) -> Range<u64> {
    base_of(status, name, header).map_or(0..0, |base| base.size_bytes..draft.size_bytes)
}

/// Returns the job that waits for the rest of this stream, and what it has. One that waits here for
/// another stream is given up: no command feeds it.
fn resume(
    shell: &mut Shell<'_>,
    name: &str,
    header: &Header,
    path: &Path,
) -> Result<Option<(JobId, Note)>, Fail> {
    let status = talk::status(shell)?;
    let own = receiving(&status.state, name).filter(|(job, arrival, _)| {
        arrival.node == status.me && matches!(job.progress.step, Step::Attach | Step::Fill)
    });
    let fits = |note: &Note| note.awaits(header) && own.is_some_and(|(.., v)| v.day0 == note.day0);
    let note = Note::read(path)?.filter(fits);
    gapless(header, note.as_ref().map_or(0, |note| note.done))?;
    match (own, note) {
        (Some((job, ..)), Some(note)) if !job.cancelled => return Ok(Some((job.id, note))),
        (Some((job, arrival, draft)), _) => {
            // A script may go on with the increment to the stream that broke off.
            if header.base.is_some() && base_of(&status, name, header).is_none() {
                whole(&status.state, &draft.name)?;
            }
            shell.ui.say(&format!("the part of {} that has arrived is given up", arrival.label));
            cancel(shell, job.id)?;
        }
        (None, _) => {}
    }
    gapless(header, 0).map(|()| None)
}

fn cancel(shell: &mut Shell<'_>, id: JobId) -> Result<(), Fail> {
    shell.daemon.call(&Request::CancelJob(id))?;
    let ended = |status: &StatusReply| !status.state.jobs.get(id).is_some_and(Job::is_open);
    until(shell, READY_MS, |status| ended(status).then_some(())).map(drop)
}

/// Begins the job.
fn begin(shell: &mut Shell<'_>, name: &str, how: &Placing, header: &Header) -> Result<JobId, Fail> {
    let status = talk::status(shell)?;
    let volume = match (status.state.cib.volume(name), &header.base) {
        (Some(present), _) => {
            // The job says why a draft takes no other stream, and why none is taken twice.
            let key = format!("{name}@{}", header.snapshot.name);
            let known = status.state.storage.snapshots.contains_key(&key);
            if receiving(&status.state, name).is_none() && !known {
                loses_nothing(shell, &status, present, header)?;
            }
            present.clone()
        }
        (None, None) => {
            let cib = &status.state.cib;
            let size = header.size_bytes;
            let mut new = plain_volume(cib, shell.ports(), name, size, Vec::new())?;
            new.small_sectors = header.small_sectors;
            place(shell, &mut new, how, true).map(|()| new)?
        }
        (None, Some(base)) => {
            let why =
                format!("this is an increment to {}, and there is no volume {name}", base.name);
            return Err(Fail::with_remedy(why, "receive the full stream first"));
        }
    };
    let arrival = Arrival {
        volume,
        node: status.me.clone(),
        label: header.snapshot.name.clone(),
        id: header.snapshot.id,
        base: header.base.as_ref().map(|base| base.id),
        size_bytes: header.size_bytes,
        small_sectors: header.small_sectors,
    };
    // This job cannot go on without its client.
    shell.options.waiting = Waiting::default();
    let command = format!("crm volume receive {name}");
    match job::begin(shell, Operation::Receive(Box::new(arrival)), &command, false)? {
        Begun::Recorded(id) => Ok(id),
        Begun::Unrecorded(_) => Err(Fail::with_remedy("crmd here is too old", "restart it")),
    }
}

/// Waits until the job has made its draft.
fn ready(shell: &mut Shell<'_>, id: JobId, name: &str) -> Result<Volume, Fail> {
    let draft = until(shell, READY_MS, |status| {
        let Some((job, _, draft)) = receiving(&status.state, name) else {
            return status.state.jobs.get(id).map(|_| None);
        };
        (job.progress.step == Step::Fill).then(|| status.state.cib.volume(&draft.name).cloned())
    })?;
    draft.flatten().ok_or_else(|| Begun::Recorded(id).finish(shell, 0).err().unwrap_or(Fail::Said))
}

/// Checks the data of the draft, and takes the snapshot that the next increment needs.
fn keep(
    shell: &mut Shell<'_>,
    (name, draft): (&str, &Volume),
    stream: &Stream,
    header: &Header,
) -> Result<String, Fail> {
    let said = format!("{name} has the data of {}@{}", header.volume, header.snapshot.name);
    let me = shell.daemon.status()?.me;
    let own = &draft.replicas[named::replica(draft, &me)?];
    let checked = check(stream, header, Path::new(&own.disk));
    let status = shell.daemon.status()?;
    if checked.is_err() && !up_to_date(&status, &draft.name, &me) {
        let why = format!("the disk of {} on {me} has failed, or its pool is full", draft.name);
        return Err(Fail::with_remedy(why, "see `crm pool status`, then receive the stream again"));
    }
    checked?;
    let pool = pool_of(&status.state.cib.pools, &me, &own.disk);
    let report = pool.and_then(|(pool, _)| status.state.pool_report(&pool.name, &me));
    if !report.is_some_and(|report| report.snapshots) {
        return Ok(format!("{said}; its pool has no snapshots, so it takes no increments"));
    }
    // A replica that is away gets no copy, and does not hold this up for long.
    until(shell, SYNC_MS, |status| in_sync(status, draft, None).then_some(()))?;
    let volumes = vec![draft.name.clone()];
    let label = header.snapshot.name.clone();
    let received = Some(header.snapshot.id);
    let request = StorageRequest::Snapshot { volumes, name: label, keep_ms: None, received };
    let taken = match shell.daemon.call(&Request::Storage(request))? {
        Reply::Said(taken) => taken.replace(&draft.name, name),
        // A restore must not depend on the time that a pool needs for a snapshot.
        Reply::Denied(no) if no.code == Code::Busy => too_slow(name, draft, &me, &no.why),
        Reply::Denied(no) => return Err(no.into()),
        Reply::Refused { why, remedy } => return Err(Fail::with_remedy(why, remedy)),
        _ => return Err(Fail::unexpected()),
    };
    if draft.name != name {
        // Somebody may have written to the volume while the stream arrived.
        let status = shell.daemon.status()?;
        loses_nothing(shell, &status, named::volume(&status.state.cib, name)?, header)?;
    }
    Ok(format!("{said}\n{taken}"))
}

/// Says what follows if the pool has not taken the snapshot of a draft.
fn too_slow(name: &str, draft: &Volume, me: &str, why: &str) -> String {
    let result = if draft.name == name {
        format!(
            "{name} takes no increments. For those, make a volume with `crm volume create`, and \
             receive all streams into it"
        )
    } else {
        format!("the snapshot has one copy, on {me}. Other replicas copy all data from there")
    };
    format!("warning: the pool is too slow, so {result}\n  {why}")
}
