//! Writes a stream to a raw image. `FILE.crm` beside it says what it has.

use super::note::{Note, Stream, check, fill, gapless};
use crate::fail::Fail;
use crate::shell::Shell;
use crate::storage::talk::about;
use crm_backup::{Header, Image, Target};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::Path;

/// Returns whether an image still has the data that its note tells of. A mount alone changes it.
fn is_unchanged(path: &Path, beside: &Path, note: &Note) -> io::Result<bool> {
    match &note.content {
        Some((size, _)) if fs::metadata(path)?.len() != *size => Ok(false),
        Some((size, fingerprint)) => Ok(Image::open(path, *size)?.fingerprint()? == *fingerprint),
        // The note of an earlier release has no fingerprint. It was written last.
        None => Ok(fs::metadata(path)?.modified()? <= fs::metadata(beside)?.modified()?),
    }
}

/// Returns the note of a stream that broke off, if the file is still the one that it was written
/// to.
fn resumed(path: &Path, note: Note) -> Result<Note, Fail> {
    let now = fs::metadata(path).map_err(about(path))?;
    let modified = now.modified().map_err(about(path))?;
    // A copy that keeps the time is as good as the file.
    let is_same = match note.modified {
        Some(then) => then == modified,
        None => note.inode.is_none_or(|inode| inode == now.ino()),
    };
    if !is_same {
        return Err(Fail::with_remedy(
            format!("{} was replaced or changed after its stream broke off", path.display()),
            "receive a full stream into a new image",
        ));
    }
    Ok(Note { modified: None, ..note })
}

/// `read_ahead` checks the whole stream, if it can. An increment overwrites the image in place.
pub(super) fn receive(
    shell: &mut Shell<'_>,
    path: &Path,
    stream: &mut Stream,
    header: &Header,
    read_ahead: impl FnOnce() -> Result<(), Fail>,
) -> Result<(), Fail> {
    let beside = path.with_added_extension("crm");
    let name = path.display();
    let known = Note::read(&beside)?.filter(|_| path.is_file());
    let mut note = match (known, &header.base) {
        (Some(note), _) if note.awaits(header) => resumed(path, note)?,
        (None, None) if !path.exists() => Note::of(header, 0),
        (Some(note), Some(base)) if note.whole && note.snapshot.id == base.id => {
            if !is_unchanged(path, &beside, &note).map_err(about(path))? {
                return Err(Fail::with_remedy(
                    format!("{name} has changed since it got {}; was it mounted?", base.name),
                    "receive a full stream into a new image; to get a file, mount a copy",
                ));
            }
            read_ahead()?;
            Note::of(header, 0)
        }
        (_, None) => {
            return Err(Fail::with_remedy(format!("{name} exists already"), "choose another name"));
        }
        (known, Some(base)) => {
            let has = known.map_or_else(
                || "no snapshot".to_owned(),
                |note| match note.whole {
                    true => note.snapshot.name,
                    false => format!("a part of {}", note.snapshot.name),
                },
            );
            let why = format!("this is an increment to {}, and {name} has {has}", base.name);
            return Err(Fail::with_remedy(why, "receive the streams in their order"));
        }
    };
    gapless(header, note.done)?;
    let file = File::options().write(true).create(true).truncate(false).mode(0o600).open(path);
    let target = Target { file: file.map_err(about(path))?, blank: header.base.is_none() };
    target.file.try_lock().map_err(about(path))?;
    target.file.set_len(header.size_bytes).map_err(about(path))?;
    note.inode = Some(target.file.metadata().map_err(about(path))?.ino());
    if let Err(fail) = fill(shell, (stream, header), &target, &mut note, &beside) {
        note.modified = target.file.metadata().and_then(|now| now.modified()).ok();
        if let Err(error) = note.write(&beside) {
            shell.ui.say(&format!("warning: {}: {error}", beside.display()));
        }
        return Err(fail);
    }
    let content = Some((header.size_bytes, check(stream, header, path)?));
    Note { whole: true, content, inode: None, ..note }.write(&beside).map_err(about(&beside))
}
