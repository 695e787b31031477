//! Reads what a person names as input. It may be endless, as `/dev/zero` is, so it has a bound.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// Largest input, in MiB.
const MIB_MAX: usize = 256;

/// A reader that fails when its input exceeds the bound.
#[derive(Debug)]
pub struct Bounded<R> {
    inner: R,
    left: usize,
}

impl<R> Bounded<R> {
    /// Puts the bound on a reader.
    pub const fn new(inner: R) -> Self {
        Self { inner, left: MIB_MAX << 20 }
    }
}

impl<R: Read> Read for Bounded<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.inner.read(buffer)?;
        self.left = self.left.checked_sub(count).ok_or_else(|| {
            io::Error::new(io::ErrorKind::FileTooLarge, format!("it has more than {MIB_MAX} MiB"))
        })?;
        Ok(count)
    }
}

/// Reads a whole file.
///
/// # Errors
/// It cannot be read, or exceeds the bound.
pub fn read(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    Bounded::new(File::open(path)?).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Reads a whole text file.
///
/// # Errors
/// It cannot be read, exceeds the bound, or is not UTF-8.
pub fn read_to_string(path: impl AsRef<Path>) -> io::Result<String> {
    io::read_to_string(Bounded::new(File::open(path)?))
}
