//! Runs the handlers that were written for DRBD, on the node of a replica.

use crate::self_check::volumes;
use crm_agents::exec::{self, Ended, Job};
use crm_core::alarm::Medium;
use crm_core::store::State;
use crm_membership::Handle;
use crm_operations::handlers::{Trigger, triggers};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Pause between two looks at the replicas.
const PACE: Duration = Duration::from_secs(2);
/// How long a handler may run.
const LIMIT: Duration = Duration::from_secs(300);
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Looks at the replicas while there are handlers, as long as the daemon runs.
pub(super) async fn run(handle: Handle) {
    let (mut states, mut known) = (handle.state(), BTreeSet::new());
    let any = |state: &Arc<State>| {
        state.alerts.channels.values().any(|channel| matches!(channel.medium, Medium::Handler(_)))
    };
    while let Ok(state) = states.wait_for(any).await.map(|state| Arc::clone(&state)) {
        if let Ok(Ok(volumes)) = timeout(PACE, volumes()).await {
            let before = std::mem::replace(&mut known, triggers(&volumes));
            for trigger in known.difference(&before) {
                call(&state, handle.name(), trigger).await;
            }
        }
        sleep(PACE).await;
    }
}

/// Runs the handlers of a hook. Returns whether all have succeeded.
pub(crate) async fn call(
    state: &State,
    me: &str,
    Trigger { hook, volume, peer }: &Trigger,
) -> bool {
    let mut all = true;
    let device = state.cib.volume(volume).map(|volume| volume.device.as_str());
    let minor = device.and_then(|path| path.strip_prefix("/dev/drbd")).unwrap_or("0");
    let env = [
        ("PATH", PATH),
        ("DRBD_RESOURCE", volume),
        ("DRBD_VOLUME", "0"),
        ("DRBD_MINOR", minor),
        ("DRBD_PEER", peer.as_deref().unwrap_or(me)),
    ];
    for channel in state.alerts.channels.values().filter(|c| c.medium == Medium::Handler(*hook)) {
        // As in DRBD, a handler is a command line.
        let (program, args) = ("/bin/sh".to_owned(), vec!["-c".to_owned(), channel.shown.clone()]);
        let env =
            env.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        let outcome = exec::run(&Job { program, args, env, leashed: true }, LIMIT).await;
        all &= matches!(outcome.ended, Ended::Exit(0));
        match outcome.ended {
            Ended::Exit(0) => tracing::info!(%hook, volume, "a handler has run"),
            ended => tracing::warn!(%hook, volume, ?ended, outcome.stderr, "a handler has failed"),
        }
    }
    all
}
