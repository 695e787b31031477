//! `crm snapshot`.

use super::snapshot_mount::{mount, unmount};
use super::talk::{self, about, ask, local};
use crate::args::{Format, SnapshotCmd};
use crate::fail::Fail;
use crate::job;
use crate::mount_points::free_directory;
use crate::question::agrees;
use crate::shell::Shell;
use crate::ui::table;
use crm_core::cib::{pool_of, show_size};
use crm_core::operation::Operation;
use crm_operations::storage::snapshots::{dated, find};
use crm_operations::storage::view;
use crm_operations::{named, time};
use crm_proto::local::StatusReply;
use crm_proto::storage::{SCRATCH, StorageRequest};
use std::fs;
use std::path::Path;

/// How long a command waits for a clone or a rollback, in milliseconds.
const JOB_MS: u64 = 600_000;

pub(crate) fn run(shell: &mut Shell<'_>, command: SnapshotCmd) -> Result<(), Fail> {
    let status = talk::status(shell)?;
    let said = match command {
        SnapshotCmd::Create { volumes, name, keep } => {
            let name = name.unwrap_or_else(|| dated("snap", status.now_ms));
            ask(shell, StorageRequest::Snapshot { volumes, name, keep_ms: keep, received: None })?
        }
        SnapshotCmd::List { volume, output } => return list(shell, volume.as_deref(), output),
        SnapshotCmd::Mount { snapshot, directory } => {
            local(&status, &snapshot)?;
            // The service could not start on this node.
            let place = std::path::absolute(&directory).map_err(about(Path::new(&directory)))?;
            free_directory(&status.state.cib, &place.to_string_lossy())?;
            mount(shell, &status.me, &snapshot, &directory)?
        }
        SnapshotCmd::Umount { directory } => unmount(shell, &directory)?,
        SnapshotCmd::Clone { snapshot, name } => {
            let command = format!("crm snapshot clone {snapshot} {name}");
            let said = format!("volume {name} has the data of {snapshot}");
            let operation = Operation::Clone { snapshot, volume: name.clone() };
            job::begin(shell, operation, &command, false)?.finish(shell, JOB_MS)?;
            match named::volume(&shell.daemon.cib()?.1, &name)?.replicas.as_slice() {
                [one] => format!(
                    "{said}; it has only one replica, on {}: `crm volume add-replica` adds another",
                    one.node
                ),
                all => format!("{said}, and {} replicas", all.len()),
            }
        }
        SnapshotCmd::Rollback { snapshot, yes } => {
            let found = find(&status.state, &snapshot)?;
            let (volume, when) = (&found.volume, time::sortable(found.when_ms, &shell.zone));
            shell.ui.say(&format!("{volume} goes back to {when}, and the services on it restart"));
            if !(yes || shell.force || agrees(shell, &status.state, "roll it back?")?) {
                shell.ui.say("nothing was changed");
                return Ok(());
            }
            if let Some(volume) = status.state.cib.volume(volume)
                && volume.options.auto_promote()
            {
                crate::status::replica_reports::last_user(shell, volume)?;
            }
            let command = format!("crm snapshot rollback {snapshot}");
            let begun = job::begin(shell, Operation::RollBack { snapshot }, &command, true)?;
            return begun.finish(shell, JOB_MS).map(drop);
        }
        SnapshotCmd::Delete { mut snapshots } => {
            snapshots.sort();
            snapshots.dedup();
            snapshots.iter().try_for_each(|key| find(&status.state, key).map(drop))?;
            snapshots
                .iter()
                .filter(|_| !shell.force)
                .try_for_each(|key| deletable(&status, key))?;
            let each =
                snapshots.into_iter().map(|snapshot| StorageRequest::DeleteSnapshot { snapshot });
            each.map(|request| ask(shell, request)).collect::<Result<Vec<_>, _>>()?.join("\n")
        }
    };
    shell.ui.say(&said);
    Ok(())
}

/// Returns the name of a node, with a mark if its copy of a snapshot is in a pool that has failed.
fn copy(status: &StatusReply, key: &str, node: &str) -> String {
    let state = &status.state;
    let path = state.storage.snapshots.get(key).and_then(|one| one.copies.get(node));
    let pool = path.and_then(|path| pool_of(&state.cib.pools, node, path));
    let report = pool.and_then(|(pool, _)| state.pool_report(&pool.name, node));
    report
        .and_then(|r| r.problem)
        .map_or_else(|| node.to_owned(), |_| format!("{node}(pool-fault)"))
}

/// Refuses a snapshot that is mounted on this node.
fn deletable(status: &StatusReply, key: &str) -> Result<(), Fail> {
    let own = find(&status.state, key)?.copies.get(&status.me);
    let scratch = own.and_then(|path| fs::canonicalize(format!("{path}{SCRATCH}")).ok());
    if scratch.is_none() {
        return Ok(());
    }
    Err(Fail::with_remedy(
        format!("{key} is mounted on {}, or was not unmounted with crm", status.me),
        format!("crm snapshot umount DIRECTORY, or: crm -F snapshot delete {key}"),
    ))
}

fn list(shell: &mut Shell<'_>, only: Option<&str>, output: Format) -> Result<(), Fail> {
    let status = shell.daemon.status()?;
    let mut all = view::snapshots(&status);
    all.retain(|one| only.is_none_or(|name| name == one.volume));
    // A deleted volume may still have snapshots.
    if let Some(name) = only.filter(|_| all.is_empty()) {
        named::volume(&status.state.cib, name)?;
    }
    if output == Format::Json {
        return shell.json(&serde_json::json!(all));
    }
    let head = ["SNAPSHOT", "TAKEN", "SIZE", "CAUSE", "EXPIRES", "NODES"];
    let mut rows = vec![head.map(str::to_owned).to_vec()];
    let when = |ms| time::sortable(ms, &shell.zone);
    for one in all {
        let nodes = Vec::from_iter(one.nodes.iter().map(|node| copy(&status, &one.snapshot, node)));
        let (expires, size) =
            (one.expires_ms.map_or_else(|| "-".to_owned(), when), show_size(one.size_bytes));
        let cause = one.cause + if one.volume_deleted { " (deleted volume)" } else { "" };
        rows.push(vec![one.snapshot, when(one.when_ms), size, cause, expires, nodes.join(" ")]);
    }
    if rows.len() == 1 {
        shell.ui.say("there are no snapshots");
    } else {
        shell.ui.data(&table(&rows, ""));
    }
    Ok(())
}
