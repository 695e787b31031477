//! What volumes and threads have for the session with one peer.

use super::auth::AuthError;
use super::greeting::Greeted;
use crate::carrier::Carrier;
use crate::front::Buffer;
use crate::loops::Mailbox;
use crm_proto::block::LinkStatus;
use crm_replica::Msg;
use crm_replica::session::ChannelId;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The way to a session.
pub(super) type Orders = Arc<Mailbox<Order>>;

pub(super) enum Order {
    Send(ChannelId, Msg<Buffer>),
    Close(ChannelId),
    /// The peer has called.
    Path(Greeted),
    /// A call to this host has ended. `None` = the peer may run an earlier build.
    Called(String, Result<Option<Greeted>, AuthError>),
    /// The connection of this volume to a peer of an earlier build has ended.
    Released(String),
    /// This volume has come up, has changed, or is down.
    Volume(String),
    /// The members have changed.
    Members,
    /// Whether the heartbeats of the peer have stopped.
    Unheard(bool),
}

/// A channel, as its volume holds it.
pub(super) struct Line {
    orders: Orders,
    channel: ChannelId,
    links: Mutex<Vec<LinkStatus>>,
}

impl Line {
    pub(super) fn new(orders: &Orders, channel: ChannelId, links: Vec<LinkStatus>) -> Arc<Self> {
        Arc::new(Self { orders: Arc::clone(orders), channel, links: Mutex::new(links) })
    }

    fn lock(&self) -> MutexGuard<'_, Vec<LinkStatus>> {
        self.links.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets the state of the links. Returns whether it has changed.
    pub(super) fn set_links(&self, links: &[LinkStatus]) -> bool {
        std::mem::replace(&mut *self.lock(), links.to_vec()) != links
    }
}

impl Carrier for Line {
    fn send(&self, msg: Msg<Buffer>) {
        self.orders.post(Order::Send(self.channel, msg));
    }

    fn part(&self) {
        self.close();
    }

    fn close(&self) {
        self.orders.post(Order::Close(self.channel));
    }

    fn links(&self) -> Vec<LinkStatus> {
        self.lock().clone()
    }
}
