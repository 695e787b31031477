//! What a target has received so far. With it, a stream that broke off can go on.

use crate::fail::Fail;
use crate::shell::Shell;
use crate::storage::send::progress;
use crate::storage::talk::about;
use crm_backup::{Header, Image, Mark, Reader, Target};
use serde::{Deserialize, Serialize};
use std::fs;
use std::io::{self, BufReader, Read};
use std::path::Path;

pub(super) type Stream = Reader<BufReader<Box<dyn Read>>>;

/// What a target has received.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Note {
    /// The snapshot that it gets, or has.
    pub(super) snapshot: Mark,
    pub(super) base: Option<Mark>,
    /// It has the data of that snapshot up to this offset.
    pub(super) done: u64,
    pub(super) whole: bool,
    /// The first generation of the volume that is written; 0 for an image.
    pub(super) day0: u64,
    /// The size and the fingerprint of an image that is whole.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) content: Option<(u64, Vec<u8>)>,
}

impl Note {
    pub(super) fn of(header: &Header, day0: u64) -> Self {
        Self {
            snapshot: header.snapshot.clone(),
            base: header.base.clone(),
            done: 0,
            whole: false,
            day0,
            content: None,
        }
    }

    pub(super) fn read(path: &Path) -> Result<Option<Self>, Fail> {
        match fs::read(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            read => serde_json::from_slice(&read.map_err(about(path))?).map_err(|_| {
                Fail::with_remedy(
                    format!("{} is needed for a note, and holds something else", path.display()),
                    "rename that file, or choose another name for the target",
                )
            }),
        }
    }

    pub(super) fn write(&self, path: &Path) -> io::Result<()> {
        crm_host::durable::replace(&std::path::absolute(path)?, &serde_json::to_vec(self)?, 0o600)
    }

    /// Returns whether this stream is the one that was interrupted.
    pub(super) fn awaits(&self, header: &Header) -> bool {
        !self.whole && (&self.snapshot, &self.base) == (&header.snapshot, &header.base)
    }
}

/// Returns the command that sends the rest of a stream.
fn rest(header: &Header, done: u64) -> String {
    let base =
        header.base.as_ref().map_or_else(String::new, |base| format!(" --base {}", base.name));
    format!("crm volume send {}@{}{base} --resume {done}", header.volume, header.snapshot.name)
}

/// Refuses a stream that would leave a gap.
pub(super) fn gapless(header: &Header, done: u64) -> Result<(), Fail> {
    let why = format!("the stream begins at {}, and only {done} bytes were received", header.from);
    if header.from <= done { Ok(()) } else { Err(Fail::with_remedy(why, rest(header, done))) }
}

/// Writes the frames, and keeps the note true.
pub(super) fn fill(
    shell: &mut Shell<'_>,
    (stream, header): (&mut Stream, &Header),
    target: &Target,
    note: &mut Note,
    path: &Path,
) -> Result<(), Fail> {
    note.write(path).map_err(about(path))?;
    let received = crm_backup::receive(stream, target, &mut |done| {
        progress(shell, done, header);
        note.done = note.done.max(done);
        note.write(path)
    });
    received.map_err(|error| broken_off(&error, header, note.done))
}

/// Says how to go on with a stream that has arrived up to `done`.
pub(super) fn broken_off(error: &crm_backup::Error, header: &Header, done: u64) -> Fail {
    let remedy = format!("receive it again, or only the rest: {}", rest(header, done));
    Fail::with_remedy(format!("not all was received: {error}"), remedy)
}

pub(super) fn fingerprint(header: &Header, written: &Path) -> Result<Vec<u8>, Fail> {
    let image = Image::open(written, header.size_bytes);
    image.and_then(|image| image.fingerprint()).map_err(about(written))
}

/// Reads back what was written, and compares it with what the sender had. Returns its fingerprint.
pub(super) fn check(stream: &Stream, header: &Header, written: &Path) -> Result<Vec<u8>, Fail> {
    let found = fingerprint(header, written)?;
    if stream.fingerprint().is_none_or(|sent| sent == found) {
        return Ok(found);
    }
    Err(Fail::with_remedy(
        format!("what was received is not the data of {}@{}", header.volume, header.snapshot.name),
        "the target was changed meanwhile, its disk is faulty, or a stream is from a damaged copy: receive a full stream",
    ))
}
