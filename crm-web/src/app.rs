//! What all requests share.

use crate::feed::Feed;
use crate::traffic::Traffic;
use crm_proto::web::Settings;
use std::sync::Arc;

/// The state of the server.
#[derive(Debug)]
pub(crate) struct App {
    pub(crate) settings: Settings,
    pub(crate) feed: Feed,
    pub(crate) traffic: Traffic,
}

/// How handlers get it.
pub(crate) type Shared = Arc<App>;

impl App {
    /// Starts the tasks that follow the cluster.
    pub(crate) fn start(settings: Settings) -> Self {
        let (feed, traffic) = (Feed::default(), Traffic::default());
        tokio::spawn(feed.clone().run());
        tokio::spawn(traffic.clone().run(feed.clone()));
        Self { settings, feed, traffic }
    }
}
