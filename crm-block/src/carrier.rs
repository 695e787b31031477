//! What a volume needs of its connection to a peer.

use crate::front::Buffer;
use crm_proto::block::LinkStatus;
use crm_replica::Msg;
use crm_replica::bitmap::number;
use crm_replica::wire::HEAD;

/// The sending side of a connection. No method waits, or calls the volume.
pub(crate) trait Carrier: Send + Sync {
    /// Sends a message, after all earlier ones.
    fn send(&self, msg: Msg<Buffer>);
    /// Ends the connection. At least its first messages are still sent: they let a peer that is
    /// refused find the reason itself.
    fn part(&self);
    /// Ends the connection.
    fn close(&self);
    /// Returns the state of its links.
    fn links(&self) -> Vec<LinkStatus>;
}

/// Returns the blocks that a message carries.
pub(crate) const fn payload(msg: &Msg<Buffer>) -> Option<&Buffer> {
    match msg {
        Msg::Write { data, .. }
        | Msg::SyncData { data, .. }
        | Msg::ReadData { data, .. }
        | Msg::Fill { data: Some(data), .. } => Some(data),
        _ => None,
    }
}

/// Returns the bytes of a message's header and blocks.
pub(crate) fn wire_bytes(msg: &Msg<Buffer>) -> u64 {
    number(HEAD + payload(msg).map_or(0, |data| data.len()))
}
