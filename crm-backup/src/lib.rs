//! The stream of `crm volume send` and `crm volume receive` (ADR-0047).
//!
//! It has the data of a snapshot, or what differs from an earlier one, in the order of the offsets.
//! Each frame is checked before it is written, so a stream that is damaged or cut short leaves
//! correct data up to some offset, and the next one can begin there.

mod damage;
mod frames;
mod image;
#[cfg(test)]
mod tests;

pub use frames::{Frame, Reader, Writer};
pub use image::{Image, Target, differences};

use serde::{Deserialize, Serialize};
use std::io::{self, Read, Write};

/// How many bytes are written between two notes of the progress.
const NOTE_BYTES: u64 = 256 << 20;

/// Why a stream cannot be read or written.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file, a pipe or a disk has failed.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// It does not begin as a stream does.
    #[error("this is no stream of `crm volume send`, or one of a newer version")]
    Foreign,
    /// A frame is not what was sent.
    #[error("the stream is damaged")]
    Damaged,
    /// The last frame is missing.
    #[error("the stream ends too early")]
    Short,
}

impl Error {
    /// Returns whether the snapshot that was read differs from its checksums.
    #[must_use]
    pub fn is_of_snapshot(&self) -> bool {
        matches!(self, Self::Io(error) if damage::is_cause_of(error))
    }
}

/// Names a snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark {
    /// Its name without the volume.
    pub name: String,
    /// The id of its data.
    pub id: u64,
}

/// What a stream contains.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Header {
    /// The name of the volume at the sender.
    pub volume: String,
    /// The snapshot.
    pub snapshot: Mark,
    /// The snapshot that the receiver must have. `None`: the stream has all data.
    pub base: Option<Mark>,
    /// The size of the snapshot.
    pub size_bytes: u64,
    /// The volume has sectors of 512 bytes.
    pub small_sectors: bool,
    /// The stream begins at this offset. The receiver must have what lies before it.
    pub from: u64,
    /// Names the copy that is sent, if the copies of the snapshot may differ. Parts of the streams
    /// of two such copies must not be joined.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copy: Option<String>,
}

/// Writes the rest of a stream. `progress` gets each offset that is reached.
///
/// # Errors
/// A snapshot cannot be read, or the stream cannot be written.
pub fn send(
    mut stream: Writer<impl Write>,
    snapshot: &Image,
    base: Option<&Image>,
    progress: &mut dyn FnMut(u64),
) -> Result<(), Error> {
    let from = stream.offset();
    let rest = image::scan(snapshot, base, from, &mut |frame| {
        stream.write(&frame)?;
        progress(stream.offset());
        Ok(true)
    })?;
    let whole = if from == 0 { rest } else { snapshot.fingerprint()? };
    Ok(stream.finish(&whole)?)
}

/// Writes the frames of a stream to a target. `stored` gets offsets up to which the target is
/// durable: from time to time, at the end, and before an error of the stream is returned.
///
/// # Errors
/// The stream is damaged or short, or the target fails.
pub fn receive(
    stream: &mut Reader<impl Read>,
    target: &Target,
    stored: &mut dyn FnMut(u64) -> io::Result<()>,
) -> Result<(), Error> {
    let mut written = 0;
    let ended = loop {
        match stream.read() {
            Ok(Some(frame)) => written += target.write(&frame)?,
            Ok(None) => break Ok(()),
            Err(error) => break Err(error),
        }
        if written >= NOTE_BYTES {
            target.flush()?;
            stored(stream.offset())?;
            written = 0;
        }
    };
    target.flush()?;
    stored(stream.offset())?;
    ended
}
