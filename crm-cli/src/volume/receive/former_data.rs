//! Makes sure that a stream replaces no data that would then be lost.

use super::READY_MS;
use crate::fail::Fail;
use crate::job;
use crate::shell::Shell;
use crate::status::replica_reports::until;
use crate::storage::send::open;
use crate::storage::talk::{self, about, ask, local};
use crm_backup::{Frame, Header, Image, differences};
use crm_core::cib::Volume;
use crm_core::operation::{JobId, Operation};
use crm_core::report::DiskState;
use crm_core::storage::Snapshot;
use crm_core::store::State;
use crm_operations::job::receive::{replaced, unused};
use crm_operations::named;
use crm_operations::status::replicas::{self, up_to_date};
use crm_proto::local::StatusReply;
use crm_proto::storage::StorageRequest;
use std::collections::BTreeSet;
use std::path::Path;

/// Returns the snapshot of a volume that is the base of an increment.
pub(super) fn base_of<'a>(
    status: &'a StatusReply,
    name: &str,
    header: &Header,
) -> Option<&'a Snapshot> {
    let id = header.base.as_ref()?.id;
    status.state.own_snapshots(name).into_iter().find(|one| one.id == id)
}

/// Checks that a volume holds nothing but the base of an increment. For a full stream it has to be
/// empty, as a restored configuration leaves it.
pub(super) fn loses_nothing(
    shell: &mut Shell<'_>,
    status: &StatusReply,
    volume: &Volume,
    header: &Header,
) -> Result<(), Fail> {
    let name = &volume.name;
    let me = &status.me;
    let found = header.base.as_ref().map(|base| {
        base_of(status, name, header).ok_or_else(|| {
            let why =
                format!("this is an increment to {}, which {name} has not received", base.name);
            Fail::with_remedy(why, format!("send it with a base from: crm snapshot list {name}"))
        })
    });
    let found = found.transpose()?;
    let disk = Path::new(&volume.replicas[named::replica(volume, me)?].disk);
    if !up_to_date(status, name, me) {
        let why = format!("{name} is stopped, or not up to date here");
        let remedy =
            format!("start only the resource of the volume; see `crm volume status {name}`");
        return Err(Fail::with_remedy(why, remedy));
    }
    let size = status.state.storage.usable_size(volume);
    let same = has_only(shell, status, &Image::open(disk, size).map_err(about(disk))?, found)?;
    match found.filter(|_| !same) {
        _ if same => Ok(()),
        Some(base) => Err(Fail::with_remedy(
            format!("{name} has changed since {}", base.key()),
            format!("crm snapshot rollback {}", base.key()),
        )),
        None => Err(Fail::with_remedy(
            format!("the volume {name} exists already, and is not empty"),
            "choose another name, or send an increment with --base",
        )),
    }
}

/// Returns whether an image has the data of `base`, and otherwise only zeroes.
fn has_only(
    shell: &mut Shell<'_>,
    status: &StatusReply,
    image: &Image,
    base: Option<&Snapshot>,
) -> Result<bool, Fail> {
    let old = base.map(|base| open(shell, &status.me, local(status, &base.key())?)).transpose()?;
    let known = base.map_or(0, |base| base.size_bytes);
    let mut same = true;
    let compared = differences(image, old.as_ref(), 0, &mut |frame| {
        same &= matches!(frame, Frame::Zero(offset, _) if offset >= known);
        Ok(same)
    });
    compared.map_err(|error| {
        Fail::refused(format!("cannot compare the data that the stream replaces: {error}"))
    })?;
    // Damage to the base is no change of the volume. A rollback to it would spread the damage.
    if let Some((base, mut old)) = base.zip(old).filter(|_| !same) {
        let read = old.check_as(base.id, base.cause.is_left_by_volume());
        read.and_then(|()| old.fingerprint()).map_err(|error| {
            Fail::with_remedy(
                format!("the copy of {} on this node is bad: {error}", base.key()),
                "run it on another node that has a copy, or receive all streams into a new volume",
            )
        })?;
    }
    Ok(same)
}

/// Checks the data that the job has replaced, and gives it back if somebody has written to it. The
/// volume could be used during the earlier checks, but this data no longer changes. It is kept
/// until it has been checked.
pub(super) fn lost_nothing(
    shell: &mut Shell<'_>,
    id: JobId,
    name: &str,
    header: &Header,
) -> Result<(), Fail> {
    let status = talk::status(shell)?;
    let key = format!("{name}@{}", header.snapshot.name);
    let Some(before) = replaced(&status.state, id, &key) else { return Ok(()) };
    let base = base_of(&status, name, header);
    let snapshot = before.key();
    let mut image = open(shell, &status.me, local(&status, &snapshot)?)?;
    // Damage to this copy must not hide what the others have.
    image.check_as(before.id, true).map_err(about(Path::new(&snapshot)))?;
    let is_spare = has_only(shell, &status, &image, base).inspect_err(|_| {
        shell
            .ui
            .say(&format!("{name} has the data of the stream; what it had before is {snapshot}"));
    })?;
    if is_spare && !image.is_checked() {
        shell.ui.say(&format!("{snapshot} stays until you delete it: it has no checksums here"));
        return Ok(());
    }
    drop(image);
    if is_spare {
        let volume = named::volume(&status.state.cib, name)?;
        // Without a base, the volume was empty.
        if base.is_some()
            && let Some(node) = still_needed_by(shell, before, volume, &key)?
        {
            let why = format!("{node} may have no other whole copy of {name}");
            shell.ui.say(&format!("{snapshot} stays until you delete it: {why}"));
            return Ok(());
        }
        return ask(shell, StorageRequest::DeleteSnapshot { snapshot }).map(drop);
    }
    let command = format!("crm snapshot rollback {snapshot}");
    shell.ui.say(&format!("{name} was written while the stream arrived: {command}"));
    unused(&talk::status(shell)?.state, name)?;
    job::begin(shell, Operation::RollBack { snapshot }, &command, true)?.finish(shell, READY_MS)?;
    Err(Fail::with_remedy(
        format!("{name} was written while the stream arrived, and keeps that data"),
        format!("to take the stream instead: crm snapshot rollback {key}"),
    ))
}

/// Returns a node that may have no whole data without its copy of `before`. It has no copy of the
/// snapshot `key`, and no good replica of `volume`. Waits for a replica that is being copied.
fn still_needed_by(
    shell: &mut Shell<'_>,
    before: &Snapshot,
    volume: &Volume,
    key: &str,
) -> Result<Option<String>, Fail> {
    let name = &volume.name;
    // After another rollback, the reports are about other data.
    let is_same = |state: &State| state.cib.volume(name).is_some_and(|v| v.day0 == volume.day0);
    let lacking = |StatusReply { state, .. }: &StatusReply| {
        let new = state.storage.snapshots.get(key).into_iter();
        let copies = new.flat_map(|one| state.storage.copies(one)).map(|(node, _)| node);
        let good = volume.near().filter(|own| is_same(state) && state.has_good_copy(volume, own));
        let safe = BTreeSet::from_iter(copies.chain(good.map(|own| &own.node)));
        before.copies.keys().find(|node| !safe.contains(node)).cloned()
    };
    let is_copied = |status: &StatusReply, node: &str| {
        is_same(&status.state)
            && status.nodes.get(node).is_some_and(|line| line.online)
            && replicas::of(status, name, node).is_some_and(|own| {
                own.disk != DiskState::Diskless
                    && own.problem.is_none()
                    && own.lost_blocks.is_empty()
            })
    };
    if let Some(node) = lacking(&*shell.daemon.status()?) {
        shell.ui.say(&format!("{name} has the data of the stream; {node} has to copy all of it"));
        until(shell, READY_MS, |now| {
            lacking(now).is_none_or(|node| !is_copied(now, &node)).then_some(())
        })?;
    }
    Ok(lacking(&*shell.daemon.status()?))
}
