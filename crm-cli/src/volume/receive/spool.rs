//! Keeps an increment in a file until all of it has arrived. It overwrites its image in place, and
//! its sender may be lost half way.

use super::note::{Stream, broken_off, gapless};
use crate::fail::Fail;
use crate::shell::Shell;
use crate::storage::send::progress;
use crate::storage::talk::about;
use crm_backup::{Header, Reader, Writer};
use std::fs::File;
use std::io::{BufReader, Read, Seek, SeekFrom};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

fn from_start(header: &Header) -> Header {
    Header { from: 0, ..header.clone() }
}

/// Removes the file if it has this stream. Another one may be the last copy of its data.
pub(super) fn remove(path: &Path, header: &Header) -> Result<(), Fail> {
    let begun = File::open(path).ok().and_then(|file| Reader::begin(file).ok());
    let is_spent = begun.is_some_and(|(_, found)| found == from_start(header));
    if is_spent { std::fs::remove_file(path).map_err(about(path)) } else { Ok(()) }
}

/// Adds a stream to what a file has of it. All of it is durable then. Another whole stream in the
/// file stays, and this one is refused.
pub(super) fn collect(
    shell: &mut Shell<'_>,
    path: &Path,
    stream: &mut Stream,
    header: &Header,
) -> Result<(), Fail> {
    let open =
        File::options().read(true).write(true).create(true).truncate(false).mode(0o600).open(path);
    let file = open.map_err(about(path))?;
    match Writer::reopen(&file, &file, &from_start(header)).map_err(about(path))? {
        Some(mut out) => {
            gapless(header, out.offset())?;
            let added = out.append(stream, &mut |done| progress(shell, done, header));
            added.map_err(|error| match header.copy {
                Some(_) => {
                    Fail::with_remedy(format!("not all was received: {error}"), "receive it again")
                }
                None => broken_off(&error, header, out.offset()),
            })?;
        }
        None => stream.skip().map_err(|error| broken_off(&error, header, stream.offset()))?,
    }
    file.sync_all().map_err(about(path))
}

/// Opens the stream that begins at an offset of a file.
pub(super) fn open(path: &Path, start: u64) -> Result<Stream, Fail> {
    let mut file = File::open(path).map_err(about(path))?;
    file.seek(SeekFrom::Start(start)).map_err(about(path))?;
    let input: Box<dyn Read> = Box::new(file);
    Ok(Reader::begin(BufReader::new(input)).map_err(about(path))?.0)
}
