//! `crm volume send`: writes a snapshot, or what differs from an earlier one, as a stream.

use super::talk::{self, about, local, on_pool};
use crate::args::VolumeSend;
use crate::fail::Fail;
use crate::shell::Shell;
use crm_backup::{Error, Header, Image, Mark, Writer};
use crm_core::report::StatusReply;
use crm_core::storage::{Cause, Snapshot};
use crm_operations::storage::snapshots::find;
use crm_proto::storage::PoolWork;
use std::fs::File;
use std::io::{BufWriter, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// Opens this node's copy of a snapshot.
pub(crate) fn open(shell: &mut Shell<'_>, me: &str, snapshot: &Snapshot) -> Result<Image, Fail> {
    let path = on_pool(shell, me, PoolWork::Open(snapshot.key()))?;
    Image::open(Path::new(&path), snapshot.size_bytes).map_err(about(Path::new(&path)))
}

/// Opens the base of an increment with its checksums, so that a bad block is not taken for equal.
fn open_base(shell: &mut Shell<'_>, me: &str, base: &Snapshot) -> Result<Image, Fail> {
    let mut image = open(shell, me, base)?;
    image.check_as(base.id, base.cause.is_left_by_volume()).map_err(|error| {
        let why = format!("the base {} cannot be read: {error}", base.key());
        Fail::with_remedy(why, "send a full stream, without --base")
    })?;
    Ok(image)
}

/// Shows how far a stream has come.
pub(crate) fn progress(shell: &mut Shell<'_>, done: u64, header: &Header) {
    let mebibytes = |bytes: u64| usize::try_from(bytes >> 20).unwrap_or(usize::MAX);
    shell.ui.progress((mebibytes(done), mebibytes(header.size_bytes)), &header.snapshot.name);
}

/// Returns the snapshot and its base, if this node can send the one as an increment to the other.
fn chosen<'a>(
    status: &'a StatusReply,
    args: &VolumeSend,
) -> Result<(&'a Snapshot, Option<&'a Snapshot>), Fail> {
    let snapshot = find(&status.state, &args.snapshot)?;
    let key = |name: &String| {
        if name.contains('@') { name.clone() } else { format!("{}@{name}", snapshot.volume) }
    };
    let base = args.base.as_ref().map(|name| find(&status.state, &key(name))).transpose()?;
    if base.is_some_and(|base| base.copies.keys().all(|node| !snapshot.copies.contains_key(node))) {
        let why = format!("no node has both {} and its base", args.snapshot);
        return Err(Fail::with_remedy(why, "send a full stream, without --base"));
    }
    for one in [snapshot].into_iter().chain(base) {
        local(status, &one.key())?;
    }
    if base.is_some_and(|base| base.size_bytes > snapshot.size_bytes || base.id == snapshot.id) {
        return Err(Fail::with_remedy(
            "the base is the same snapshot, or a larger one",
            "name an earlier one",
        ));
    }
    Ok((snapshot, base))
}

pub(crate) fn run(shell: &mut Shell<'_>, args: &VolumeSend) -> Result<(), Fail> {
    let status = talk::status(shell)?;
    let (snapshot, base) = chosen(&status, args)?;
    if args.resume > snapshot.size_bytes || !args.resume.is_multiple_of(4096) {
        let why = format!("{} is no offset of a block in {}", args.resume, args.snapshot);
        return Err(Fail::with_remedy(why, "give the one that `crm volume receive` has named"));
    }
    if args.to.is_none() && shell.ui.out_is_terminal() {
        return Err(Fail::with_remedy(
            "a stream is not for a terminal",
            "add --to FILE, or a pipe",
        ));
    }
    let mut new = open(shell, &status.me, snapshot)?;
    if shell.force {
        shell.ui.say(
            "warning: this copy is not checked; if it is damaged, make the next stream a full one",
        );
    } else {
        new.check_as(snapshot.id, snapshot.cause.is_left_by_volume())
            .map_err(|error| damaged(&args.snapshot, &error.into()))?;
    }
    let may_differ = snapshot.cause == Cause::Rollback || !new.is_checked();
    // A copy that needs `--force` is failing, so it may even differ from what it was an hour ago.
    let copy = match shell.force {
        true => Some(format!("{} at {}", status.me, status.now_ms)),
        false => may_differ.then(|| status.me.clone()),
    };
    let mark = |of: &Snapshot| Mark { name: of.name.clone(), id: of.id };
    let header = Header {
        volume: snapshot.volume.clone(),
        snapshot: mark(snapshot),
        base: base.map(mark),
        size_bytes: snapshot.size_bytes,
        small_sectors: snapshot.small_sectors,
        from: args.resume,
        copy,
    };
    // The copies that a rollback leaves may differ, and the receiver may have another one.
    let base = base.filter(|base| base.cause != Cause::Rollback);
    let base = base.map(|base| open_base(shell, &status.me, base)).transpose()?;
    let mut send = |stream: Writer<&mut dyn Write>| {
        crm_backup::send(stream, &new, base.as_ref(), &mut |done| progress(shell, done, &header))
    };
    let Some(path) = &args.to else {
        return to_stdout(&header, &mut send).map_err(|error| match error.is_of_snapshot() {
            true => damaged(&args.snapshot, &error),
            false => Fail::refused(format!("{} was not sent: {error}", args.snapshot)),
        });
    };
    if path.symlink_metadata().is_ok() {
        return Err(Fail::with_remedy(
            format!("{} exists already", path.display()),
            "choose another name",
        ));
    }
    if let Some(above) = path.parent().filter(|dir| *dir != Path::new("") && !dir.is_dir()) {
        let why = format!("there is no directory {}", above.display());
        return Err(Fail::with_remedy(why, "make or mount it"));
    }
    to_file(path, &header, &mut send).map_err(|error| {
        if error.is_of_snapshot() {
            return damaged(&args.snapshot, &error);
        }
        Fail::with_remedy(
            format!("{}.part: {error}", path.display()),
            "when that is mended, the same command goes on from there",
        )
    })?;
    shell.ui.say(&format!("{} is in {}", args.snapshot, path.display()));
    Ok(())
}

fn damaged(snapshot: &str, error: &Error) -> Fail {
    Fail::with_remedy(
        format!("{snapshot} was not sent, because its copy on this node is bad: {error}"),
        "send it from another node that has it; `crm --force volume send` sends it as it is",
    )
}

fn to_stdout(
    header: &Header,
    send: &mut impl FnMut(Writer<&mut dyn Write>) -> Result<(), Error>,
) -> Result<(), Error> {
    let file = File::from(std::io::stdout().as_fd().try_clone_to_owned()?);
    let out: &mut dyn Write = &mut BufWriter::new(file);
    send(Writer::begin(out, header)?)
}

/// Writes to `PATH.part`, behind the good frames that an earlier run has left there. The file gets
/// its name only when it is whole.
fn to_file(
    path: &Path,
    header: &Header,
    send: &mut impl FnMut(Writer<&mut dyn Write>) -> Result<(), Error>,
) -> Result<(), Error> {
    let part = path.with_added_extension("part");
    let file = File::options()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600)
        .open(&part)?;
    file.try_lock().map_err(std::io::Error::from)?;
    let out: &mut dyn Write = &mut BufWriter::new(&file);
    Writer::reopen(&file, out, header)?.map_or(Ok(()), send)?;
    file.sync_all()?;
    Ok(crm_host::durable::rename_new(&part, path)?)
}
