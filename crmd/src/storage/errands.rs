//! Sends errands to members, and does those that this member gets.

use super::tools::{Tools, name_of, scratch};
use crate::block::Link;
use crate::change::Client;
use crm_core::storage::{Purpose, Snapshot};
use crm_core::store::State;
use crm_membership::Handle;
use crm_operations::storage::snapshots::find;
use crm_proto::block::{Reply, Request, disk_bytes_for};
use crm_proto::peer::{Question, Response};
use crm_proto::storage::{Errand, PoolWork};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// How long this member waits for the entry of a snapshot.
const LOG_LIMIT: Duration = Duration::from_secs(5);
/// How long a snapshot waits for its checksums. Writes are held meanwhile.
const STAMP_LIMIT: Duration = Duration::from_millis(200);

/// The words of an answer, or why the errand has failed.
pub(super) type Answer = Result<Vec<String>, String>;

/// Has a member do an errand. An error names the member.
pub(super) async fn send(client: &Client, node: &str, errand: Errand, limit: Duration) -> Answer {
    match timeout(limit, client.handle.inquire(node, Question::Errand(errand))).await {
        Ok(Ok(Response::Errand(answer))) => answer.map_err(|why| format!("{node}: {why}")),
        Ok(Ok(_)) => Err(format!("{node} has answered another question")),
        Ok(Err(error)) => Err(error.to_string()),
        Err(_) => Err(format!("{node} has not answered in time")),
    }
}

/// Does an errand here.
pub(crate) async fn run(handle: &Handle, tools: &Tools, errand: Errand) -> Answer {
    match errand {
        Errand::Pool(work) => on_pool(handle, tools, work).await.map(Vec::from_iter),
        Errand::Hold(volume, key) => block(Request::Hold { volume, key }).await,
        Errand::Release(volume, key) => block(Request::Release { volume, key }).await,
        Errand::Rouse(volume) => block(Request::Rouse { volume }).await,
        Errand::Prepare(key, id) => {
            let mut states = handle.state();
            let known = |state: &Arc<State>| pending(state, &key, id).is_ok();
            let waited = timeout(LOG_LIMIT, async { states.wait_for(known).await.is_ok() }).await;
            let state = states.borrow().clone();
            let path = pending(&state, &key, id)?.copies.get(handle.name());
            let disk = path.and_then(|path| state.storage.disk(handle.name(), path));
            let disk = disk.filter(|_| waited.is_ok()).ok_or("its replica is not up to date")?;
            drop(tools.turn(&disk.site).await);
            Ok(Vec::new())
        }
        Errand::Snapshot(key, id) => snapshot(handle, tools, &key, id).await.map(|()| Vec::new()),
        Errand::Survey(site) => super::survey::run(handle, tools, &site).await.map(|()| Vec::new()),
        Errand::Flush(device) => flush(device).await.map(|()| Vec::new()),
        Errand::Clock => Ok(vec![crm_host::wall_ms().to_string()]),
    }
}

/// A child does it, so that a file system that hangs blocks no thread of the daemon. The device may
/// be mounted under another of its names, which its number shows. Btrfs has other numbers, so
/// the name that the kernel gives it is tried too.
async fn flush(device: String) -> Result<(), String> {
    let script = r#"place() { LC_ALL=C.UTF-8 findmnt --first-only --noheadings --output TARGET --source "$1"; }
        [ -b "$0" ] || exit 0
        at=$(place "$0" || place "$(lsblk -dnpo NAME "$0")" || place "$(mountpoint --devno "$0")") || exit 0
        exec sync --file-system -- "$at""#;
    crate::jobs::program(&vec!["sh".to_owned(), "-c".to_owned(), script.to_owned(), device]).await
}

/// Fails if the replica here runs on another disk than this one, which would then be copied in its
/// place. A replica keeps its disk until it is stopped.
async fn runs_on(volume: &str, disk: &str) -> Result<(), String> {
    let asked = Link::new().call(Request::Status { volume: Some(volume.to_owned()) }).await;
    let Reply::Status(all) = asked.map_err(|error| format!("{error:#}"))? else {
        return Err("it has no such replica".to_owned());
    };
    let other = all.into_iter().filter_map(|status| status.disk_path).find(|open| open != disk);
    other.map_or(Ok(()), |open| Err(format!("its replica still runs on {open}")))
}

pub(super) async fn block(request: Request) -> Answer {
    match Link::new().call(request).await.map_err(|error| format!("{error:#}"))? {
        Reply::Refused { why, .. } => Err(why),
        Reply::Held(equal) => Ok(equal),
        Reply::Ok | Reply::Status(_) | Reply::Disk(_) | Reply::Usage(_) => Ok(Vec::new()),
    }
}

fn pending<'a>(state: &'a State, key: &str, id: u64) -> Result<&'a Snapshot, String> {
    let found = state.storage.snapshots.get(key).filter(|one| one.id == id && !one.complete);
    found.ok_or_else(|| format!("it does not know the snapshot {key}"))
}

async fn snapshot(handle: &Handle, tools: &Tools, key: &str, id: u64) -> Result<(), String> {
    let (me, state) = (handle.name(), handle.state().borrow().clone());
    let snapshot = pending(&state, key, id)?;
    let volume = state.cib.volume(&snapshot.volume).into_iter();
    let own = volume.flat_map(|volume| &volume.replicas).find(|replica| replica.node == me);
    let (own, path) = own.zip(snapshot.copies.get(me)).ok_or("it has no such replica")?;
    let stamp = block(Request::Stamp { volume: snapshot.volume.clone(), snapshot: id });
    if let Err(why) = timeout(STAMP_LIMIT, stamp).await.unwrap_or_else(|late| Err(late.to_string()))
    {
        tracing::info!(snapshot = key, why, "the copy here may lack checksums");
    }
    let turn =
        tools.turn(&state.storage.disk(me, &own.disk).ok_or("it has no such disk")?.site).await;
    // A copy that is made after the removal of its record would stay for ever. The removal needs
    // the turn, too.
    let now = handle.state().borrow().clone();
    if now.storage.disk(me, path).is_none_or(|disk| disk.purpose != Purpose::Snapshot) {
        return Err(format!("the snapshot {key} was given up"));
    }
    runs_on(&snapshot.volume, &own.disk).await?;
    let (disk, name) = (name_of(&own.disk), name_of(path));
    turn.call(move |pool| pool.snapshot(&disk, &name)).await
}

async fn on_pool(handle: &Handle, tools: &Tools, work: PoolWork) -> Result<Option<String>, String> {
    if let PoolWork::Check(_, Some(blank)) | PoolWork::Found(_, blank) = &work {
        let state = handle.state().borrow().clone();
        super::aliases::of_blank(&state, handle.name(), blank).await?;
    }
    let key = match &work {
        PoolWork::Check(site, blank) => {
            let blank = blank.clone();
            return tools
                .turn(site)
                .await
                .call(move |p| p.check(blank.as_deref()))
                .await
                .map(|()| None);
        }
        PoolWork::Found(site, blank) => {
            let blank = blank.clone();
            return tools
                .turn(site)
                .await
                .call(move |pool| pool.found(&blank))
                .await
                .map(|()| None);
        }
        PoolWork::Open(key) | PoolWork::Scratch(key) | PoolWork::DropScratch(key) => key,
    };
    let copy = |state: &State| {
        let snapshot = find(state, key).map_err(|refusal| refusal.why)?;
        let path = snapshot.copies.get(handle.name()).ok_or("it has no copy of that snapshot")?;
        let disk = state.storage.disk(handle.name(), path).ok_or("it has no such disk")?;
        Ok::<_, String>((path.clone(), disk.site.clone(), disk_bytes_for(snapshot.size_bytes)))
    };
    let (_, site, _) = copy(&handle.state().borrow().clone())?;
    let turn = tools.turn(&site).await;
    // The snapshot may have been removed while this waited for its turn.
    let (path, _, bytes) = copy(&handle.state().borrow().clone())?;
    let name = name_of(&path);
    turn.call(move |pool| {
        if matches!(work, PoolWork::Open(_)) {
            return pool.activate(&name).map(|()| Some(path));
        }
        pool.remove(&scratch(&name))?;
        if matches!(work, PoolWork::DropScratch(_)) {
            return Ok(None);
        }
        pool.make(&scratch(&name), bytes, Some(&name)).map(|()| Some(scratch(&path)))
    })
    .await
}
