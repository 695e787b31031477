//! The bytes of a stream: `CRMSEND1`, a frame with the header as JSON, frames of data and of
//! zeroes, and a last frame. That has the fingerprint of the whole snapshot; in streams of earlier
//! releases it is empty.
//!
//! A frame is its kind (1 byte), an offset and a length (8 bytes each, big-endian), its content,
//! and a SHA-256. That covers the SHA-256 before it, so a frame that is missing or out of place
//! shows.

use crate::{Error, Header};
use ring::digest::{Context, SHA256};
use std::fs::File;
use std::io::{self, BufReader, ErrorKind, Read, Seek, SeekFrom, Write};

const MAGIC: &[u8; 8] = b"CRMSEND1";
/// The longest content of a frame.
pub(crate) const CONTENT_MAX: u64 = 1 << 20;
const HEAD: usize = 17;

const HEADER: u8 = b'H';
const DATA: u8 = b'D';
const ZERO: u8 = b'Z';
const END: u8 = b'E';

type Sum = [u8; 32];

/// A part of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Frame {
    /// These bytes, from this offset on.
    Data(u64, Vec<u8>),
    /// From this offset on, so many zeroes.
    Zero(u64, u64),
}

impl Frame {
    /// Returns what it has from an offset on.
    fn since(self, start: u64) -> Option<Self> {
        match self {
            Self::Data(offset, _) | Self::Zero(offset, _) if offset >= start => Some(self),
            Self::Data(offset, bytes) => {
                let rest = bytes.get(usize::try_from(start - offset).ok()?..)?;
                (!rest.is_empty()).then(|| Self::Data(start, rest.to_vec()))
            }
            Self::Zero(offset, len) => {
                (offset + len > start).then(|| Self::Zero(start, offset + len - start))
            }
        }
    }
}

fn sum(before: &Sum, head: &[u8], content: &[u8]) -> Sum {
    let (mut context, mut sum) = (Context::new(&SHA256), Sum::default());
    [before, head, content].into_iter().for_each(|part| context.update(part));
    sum.copy_from_slice(context.finish().as_ref());
    sum
}

/// Writes a stream.
#[derive(Debug)]
pub struct Writer<W> {
    out: W,
    sum: Sum,
    offset: u64,
}

impl<W: Write> Writer<W> {
    /// Begins a stream.
    ///
    /// # Errors
    /// It cannot be written.
    pub fn begin(mut out: W, header: &Header) -> io::Result<Self> {
        out.write_all(MAGIC)?;
        let (mut writer, json) =
            (Self { out, sum: Sum::default(), offset: header.from }, serde_json::to_vec(header)?);
        writer.put(HEADER, (0, json.len() as u64), &json)?;
        Ok(writer)
    }

    /// Goes on behind the last good frame of a stream. `out` must be at [`Reader::length`].
    pub(crate) const fn resume<R>(out: W, read: &Reader<R>) -> Self {
        Self { out, sum: read.sum, offset: read.offset }
    }

    /// Goes on with what a file has of a stream. A part of another stream is dropped. `out` writes
    /// to that file. Returns `None` if the stream is whole.
    ///
    /// # Errors
    /// The file cannot be read or written, or it holds something else.
    pub fn reopen(mut file: &File, out: W, header: &Header) -> io::Result<Option<Self>> {
        let taken = |what: &str| {
            io::Error::new(ErrorKind::AlreadyExists, format!("it holds {what}: move it away"))
        };
        let mut earlier = match Reader::begin(BufReader::new(file)) {
            Err(Error::Io(error)) => return Err(error),
            Err(Error::Foreign) => return Err(taken("something else than a stream")),
            begun => begun.ok(),
        };
        let is_whole = match earlier.as_mut().map(|(read, _)| read.skip()) {
            Some(Err(Error::Io(error))) => return Err(error),
            end => end.is_some_and(|end| end.is_ok()),
        };
        if let Some((_, other)) = earlier.take_if(|(_, found)| found != header)
            && is_whole
        {
            return Err(taken(&format!(
                "a whole stream of {}@{}",
                other.volume, other.snapshot.name
            )));
        }
        let earlier = earlier.map(|(read, _)| read);
        file.set_len(earlier.as_ref().map_or(0, Reader::length))?;
        file.seek(SeekFrom::End(0))?;
        match earlier {
            Some(_) if is_whole => Ok(None),
            Some(read) => Ok(Some(Self::resume(out, &read))),
            None => Self::begin(out, header).map(Some),
        }
    }

    /// Returns the offset in the snapshot up to which the stream has come.
    pub const fn offset(&self) -> u64 {
        self.offset
    }

    fn put(&mut self, kind: u8, (offset, len): (u64, u64), content: &[u8]) -> io::Result<()> {
        let head = [&[kind][..], &offset.to_be_bytes(), &len.to_be_bytes()].concat();
        self.sum = sum(&self.sum, &head, content);
        [&head, content, &self.sum].into_iter().try_for_each(|part| self.out.write_all(part))
    }

    pub(crate) fn write(&mut self, frame: &Frame) -> io::Result<()> {
        let (kind, offset, len, content) = match frame {
            Frame::Data(offset, bytes) => (DATA, *offset, bytes.len() as u64, bytes.as_slice()),
            Frame::Zero(offset, len) => (ZERO, *offset, *len, &[][..]),
        };
        self.put(kind, (offset, len), content)?;
        self.offset = offset + len;
        Ok(())
    }

    /// Takes what it lacks from another stream of the same data, and ends with that one. The other
    /// one must not begin behind [`Self::offset`].
    ///
    /// # Errors
    /// That stream is damaged or short, or this one cannot be written.
    pub fn append(
        &mut self,
        rest: &mut Reader<impl Read>,
        progress: &mut dyn FnMut(u64),
    ) -> Result<(), Error> {
        while let Some(frame) = rest.read()? {
            frame.since(self.offset).map_or(Ok(()), |frame| self.write(&frame))?;
            progress(self.offset);
        }
        Ok(self.finish(&rest.fingerprint)?)
    }

    pub(crate) fn finish(&mut self, fingerprint: &[u8]) -> io::Result<()> {
        self.put(END, (0, fingerprint.len() as u64), fingerprint)?;
        self.out.flush()
    }
}

/// Reads a stream, and checks each frame.
#[derive(Debug)]
pub struct Reader<R> {
    input: R,
    sum: Sum,
    /// The good frames reach this offset in the snapshot, and have so many bytes.
    offset: u64,
    length: u64,
    size: u64,
    /// The content of the last frame.
    fingerprint: Vec<u8>,
}

impl<R: Read> Reader<R> {
    /// Reads the beginning of a stream.
    ///
    /// # Errors
    /// It is none, or is damaged.
    pub fn begin(input: R) -> Result<(Self, Header), Error> {
        let sum = Sum::default();
        let fingerprint = Vec::new();
        let mut reader = Self { input, sum, offset: 0, length: 8, size: 0, fingerprint };
        let mut magic = [0; 8];
        reader.fill(&mut magic)?;
        if magic != *MAGIC {
            return Err(Error::Foreign);
        }
        let (HEADER, _, _, json) = reader.take()? else { return Err(Error::Damaged) };
        let header: Header = serde_json::from_slice(&json).map_err(|_| Error::Foreign)?;
        (reader.offset, reader.size) = (header.from, header.size_bytes);
        Ok((reader, header))
    }

    /// Returns the offset in the snapshot up to which the good frames reach.
    pub const fn offset(&self) -> u64 {
        self.offset
    }

    /// Returns how many bytes of the stream are good.
    pub const fn length(&self) -> u64 {
        self.length
    }

    /// Returns the [`crate::Image::fingerprint`] of the snapshot, if the stream has ended with one.
    pub fn fingerprint(&self) -> Option<&[u8]> {
        Some(self.fingerprint.as_slice()).filter(|bytes| !bytes.is_empty())
    }

    /// Returns the input. Another stream may follow in it.
    pub fn into_input(self) -> R {
        self.input
    }

    fn fill(&mut self, bytes: &mut [u8]) -> Result<(), Error> {
        self.input.read_exact(bytes).map_err(|error| match error.kind() {
            ErrorKind::UnexpectedEof => Error::Short,
            _ => error.into(),
        })
    }

    fn take(&mut self) -> Result<(u8, u64, u64, Vec<u8>), Error> {
        let (mut head, mut sent) = ([0; HEAD], Sum::default());
        self.fill(&mut head)?;
        let number =
            |at: usize| head[at..at + 8].iter().fold(0, |n, byte| n << 8 | u64::from(*byte));
        let (kind, offset, len) = (head[0], number(1), number(9));
        let follows = if kind == ZERO { 0 } else { len };
        let follows = usize::try_from(follows).ok().filter(|_| follows <= CONTENT_MAX);
        let mut content = vec![0; follows.ok_or(Error::Damaged)?];
        self.fill(&mut content)?;
        self.fill(&mut sent)?;
        if sent != sum(&self.sum, &head, &content) {
            return Err(Error::Damaged);
        }
        self.sum = sent;
        self.length += (HEAD + content.len() + sent.len()) as u64;
        Ok((kind, offset, len, content))
    }

    /// Checks all frames that are left.
    ///
    /// # Errors
    /// The stream is damaged or short.
    pub fn skip(&mut self) -> Result<(), Error> {
        while self.read()?.is_some() {}
        Ok(())
    }

    /// Returns the next frame, or `None` after the last one.
    ///
    /// # Errors
    /// The stream is damaged or short.
    pub fn read(&mut self) -> Result<Option<Frame>, Error> {
        let (kind, offset, len, content) = self.take()?;
        if kind == END {
            (self.offset, self.fingerprint) = (self.size, content);
            return Ok(None);
        }
        let end = offset.checked_add(len).filter(|end| offset >= self.offset && *end <= self.size);
        let frame = match kind {
            DATA => Frame::Data(offset, content),
            ZERO => Frame::Zero(offset, len),
            _ => return Err(Error::Damaged),
        };
        self.offset = end.ok_or(Error::Damaged)?;
        Ok(Some(frame))
    }
}
