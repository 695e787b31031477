//! The header of an NBD request.

pub(super) const REQUEST_MAGIC: u32 = 0x2560_9513;

pub(super) const REQUEST_BYTES: usize = 28;

pub(super) const READ: u16 = 0;

pub(super) const WRITE: u16 = 1;

pub(super) const DISCONNECT: u16 = 2;

pub(super) const FLUSH: u16 = 3;

pub(super) const TRIM: u16 = 4;

pub(super) const WRITE_ZEROES: u16 = 6;

/// A request header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Request {
    pub(super) flags: u16,
    pub(super) command: u16,
    /// Opaque: see [`super::in_flight`].
    pub(super) cookie: [u8; 8],
    pub(super) offset: u64,
    pub(super) len: u32,
}

impl Request {
    /// Returns whether the request changes the content of the volume.
    pub(super) fn changes_bytes(&self) -> bool {
        matches!(self.command, WRITE | TRIM | WRITE_ZEROES)
    }

    /// Returns whether both requests are the same except for their cookies.
    pub(super) fn asks_the_same(&self, other: &Self) -> bool {
        Self { cookie: other.cookie, ..*self } == *other
    }

    /// Returns whether the ranges of both requests overlap.
    pub(super) fn overlaps(&self, other: &Self) -> bool {
        let end = |request: &Self| request.offset.saturating_add(request.len.into());
        self.offset < end(other) && other.offset < end(self)
    }

    pub(super) fn parse(head: &[u8; REQUEST_BYTES]) -> Option<Self> {
        let (magic, rest) = head.split_first_chunk::<4>()?;
        let (flags, rest) = rest.split_first_chunk::<2>()?;
        let (command, rest) = rest.split_first_chunk::<2>()?;
        let (cookie, rest) = rest.split_first_chunk::<8>()?;
        let (offset, rest) = rest.split_first_chunk::<8>()?;
        let (len, _) = rest.split_first_chunk::<4>()?;
        (u32::from_be_bytes(*magic) == REQUEST_MAGIC).then_some(Self {
            flags: u16::from_be_bytes(*flags),
            command: u16::from_be_bytes(*command),
            cookie: *cookie,
            offset: u64::from_be_bytes(*offset),
            len: u32::from_be_bytes(*len),
        })
    }
}
