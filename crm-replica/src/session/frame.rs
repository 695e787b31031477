//! The frames of a session. Each begins with an envelope of 36 bytes. Numbers are little endian.
//!
//! | offset | what |
//! |---|---|
//! | 0 | type u8 |
//! | 1 | length of the volume's name u8 |
//! | 2 | zero u16 |
//! | 4 | features, or whether a route is on u32 |
//! | 8 | frames that have arrived on this path u64 |
//! | 16 | channel u64 |
//! | 24 | number of the item, the accepting side's channel, or the crc32c of the name u64 |
//! | 32 | crc32c of bytes 0..32 u32 |
//!
//! The name of the volume follows the envelope of [`Packet::Open`]. A message in the format of
//! [`crate::wire`] follows that of [`Item::Message`].

use crate::wire::Bad;

/// Size of an envelope in bytes.
pub const ENVELOPE: usize = 36;

/// Names a channel on one side of its session.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ChannelId(pub u64);

/// What travels on a path. `M` is a message of a volume.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Frame<M> {
    /// Number of frames that have arrived on this path, without [`Packet::Ack`].
    pub got: u64,
    /// Its content.
    pub packet: Packet<M>,
}

/// The content of a frame.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Packet<M> {
    /// Nothing. It is not counted, and so never confirmed.
    Ack,
    /// Keeps the path alive, and tests the way to the peer.
    Ping,
    /// A volume has come up on the called side.
    Invite,
    /// The caller asks for a channel.
    Open {
        /// The caller's id for it.
        from: ChannelId,
        /// What the caller's replica can do.
        features: u32,
        /// Name of the volume, of 255 bytes at most.
        volume: String,
    },
    /// The caller chooses this path for a channel, or makes it a spare.
    Route {
        /// The receiver's id of the channel.
        to: ChannelId,
        /// Whether the path is chosen.
        on: bool,
    },
    /// The sender has no channel with this id of its own.
    Gone(ChannelId),
    /// A part of the ordered stream of a channel.
    Item {
        /// The receiver's id of the channel.
        to: ChannelId,
        /// Its place in the stream, from 0.
        number: u64,
        /// The part.
        item: Item<M>,
    },
}

/// A part of the ordered stream of a channel.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Item<M> {
    /// The called side accepts the channel. This is always its first item.
    Accept {
        /// Its id for the channel.
        from: ChannelId,
        /// What its replica can do.
        features: u32,
    },
    /// A message of the volume.
    Message(M),
    /// The last item.
    Close,
}

/// The start of a frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Envelope {
    kind: u8,
    name: u8,
    word: u32,
    got: u64,
    channel: u64,
    number: u64,
}

const OPEN: u8 = 3;
const MESSAGE: u8 = 7;

fn name_sum(name: &[u8]) -> u64 {
    crc32c::crc32c(name).into()
}

impl Envelope {
    /// Returns the envelope of a frame.
    #[must_use]
    pub fn of<M>(frame: &Frame<M>) -> Self {
        let plain =
            |kind: u8, channel: u64| Self { kind, channel, got: frame.got, ..Self::default() };
        match &frame.packet {
            Packet::Ack => plain(0, 0),
            Packet::Ping => plain(1, 0),
            Packet::Invite => plain(2, 0),
            Packet::Open { from, features, volume } => Self {
                name: u8::try_from(volume.len()).unwrap_or(u8::MAX),
                word: *features,
                number: name_sum(volume.as_bytes()),
                ..plain(OPEN, from.0)
            },
            Packet::Route { to, on } => Self { word: u32::from(*on), ..plain(4, to.0) },
            Packet::Gone(channel) => plain(5, channel.0),
            Packet::Item { to, number, item } => match item {
                Item::Accept { from, features } => {
                    Self { word: *features, number: from.0, ..plain(6, to.0) }
                }
                Item::Message(_) => Self { number: *number, ..plain(MESSAGE, to.0) },
                Item::Close => Self { number: *number, ..plain(8, to.0) },
            },
        }
    }

    /// Returns its bytes.
    #[must_use]
    pub fn bytes(&self) -> [u8; ENVELOPE] {
        let mut b = [0; ENVELOPE];
        b[..2].copy_from_slice(&[self.kind, self.name]);
        b[4..8].copy_from_slice(&self.word.to_le_bytes());
        b[8..32].copy_from_slice(
            [self.got, self.channel, self.number].map(u64::to_le_bytes).as_flattened(),
        );
        let crc = crc32c::crc32c(&b[..32]);
        b[32..].copy_from_slice(&crc.to_le_bytes());
        b
    }

    /// Reads an envelope.
    ///
    /// # Errors
    /// When it is damaged.
    pub fn parse(b: &[u8; ENVELOPE]) -> Result<Self, Bad> {
        if b[32..] != crc32c::crc32c(&b[..32]).to_le_bytes() {
            return Err(Bad::HeadSum);
        }
        let word = u32::from_le_bytes(std::array::from_fn(|i| b[4 + i]));
        let long = |at: usize| u64::from_le_bytes(std::array::from_fn(|i| b[at + i]));
        Ok(Self { kind: b[0], name: b[1], word, got: long(8), channel: long(16), number: long(24) })
    }

    /// Returns whether a message follows. Then use [`Self::with_message`], else
    /// [`Self::with_name`].
    #[must_use]
    pub fn has_message(&self) -> bool {
        self.kind == MESSAGE
    }

    /// Returns the length of the name that follows.
    #[must_use]
    pub fn name_len(&self) -> usize {
        self.name.into()
    }

    /// Returns the frame with its message.
    #[must_use]
    pub fn with_message<M>(&self, message: M) -> Frame<M> {
        let (to, number) = (ChannelId(self.channel), self.number);
        Frame { got: self.got, packet: Packet::Item { to, number, item: Item::Message(message) } }
    }

    /// Returns a frame that has no message. Most have an empty name.
    ///
    /// # Errors
    /// When the name is damaged, or the type is unknown.
    pub fn with_name<M>(&self, name: &[u8]) -> Result<Frame<M>, Bad> {
        let (to, features, number) = (ChannelId(self.channel), self.word, self.number);
        let packet = match self.kind {
            0 => Packet::Ack,
            1 => Packet::Ping,
            2 => Packet::Invite,
            OPEN if name_sum(name) != number => return Err(Bad::BodySum),
            OPEN => {
                let volume = String::from_utf8(name.to_vec()).map_err(|_| Bad::Body)?;
                Packet::Open { from: to, features, volume }
            }
            4 => Packet::Route { to, on: self.word != 0 },
            5 => Packet::Gone(to),
            6 => Packet::Item {
                to,
                number: 0,
                item: Item::Accept { from: ChannelId(number), features },
            },
            8 => Packet::Item { to, number, item: Item::Close },
            other => return Err(Bad::Type(other)),
        };
        Ok(Frame { got: self.got, packet })
    }
}
