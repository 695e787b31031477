//! Copies the CA's key to every node that runs resources, so that new nodes can join even if some
//! nodes are lost. A node without a copy requests one from a node that has it.

use crate::authority::proposer::Proposer;
use crate::consensus::Peer;
use crate::identity::tls::{self, CA_CERT, CA_KEY, belongs};
use crate::transport::node_context::NodeContext;
use crm_core::store::State;
use crm_host::durable;
use crm_proto::pb;
use crm_quorum::takeover::Call;
use std::time::Duration;
use tonic::Status;

/// How long another node may take to answer.
const LIMIT: Duration = Duration::from_secs(10);
/// Shortest and longest pause between attempts to get the key. The first pauses are short, because
/// the only node with the key may be lost at any time. Later ones are long, because nodes of an
/// older version never send it.
const AGAIN: [Duration; 2] = [Duration::from_millis(200), Duration::from_secs(30)];

/// Requests the key if this node should have a copy. Ends when it is stored.
pub(crate) async fn inherit(proposer: Proposer) {
    let context = &proposer.context;
    let settings = &context.settings;
    let path = settings.tls_dir.join(CA_KEY);
    let mut states = context.machine.states();
    let mut pause = AGAIN[0];
    while !settings.role.is_witness() && !path.exists() {
        let holders = holders(&states.borrow_and_update().clone(), &settings.name);
        let mut why = None;
        for name in &holders {
            match ask(context, name).await {
                Ok(()) => return tracing::info!(from = name, "this node has the CA's key now"),
                Err(error) => why = Some(error),
            }
        }
        if let Some(why) = why {
            tracing::debug!(why, "no copy of the CA's key yet");
            // No event tells when the other node has learned of this one. A change of the state may
            // mean it.
            if let Ok(Err(_)) = tokio::time::timeout(pause, states.changed()).await {
                return;
            }
            pause = (2 * pause).min(AGAIN[1]);
        } else if states.changed().await.is_err() {
            return;
        }
    }
}

/// Returns the other members that have the key; none until the state contains this node.
fn holders(state: &State, me: &str) -> Vec<String> {
    if !state.members.contains_key(me) {
        return Vec::new();
    }
    let others = state.certificates.iter().filter(|(name, c)| c.signs && *name != me);
    others.map(|(name, _)| name.clone()).collect()
}

async fn ask(context: &NodeContext, node: &str) -> Result<(), String> {
    let found: Option<(u64, Peer)> = context.members().into_iter().find(|(_, p)| p.name == node);
    let (raft_id, peer) = found.ok_or_else(|| format!("{node} is no member"))?;
    let channel = context.channel(raft_id, &peer).map_err(|e| e.to_string())?;
    let mut client = pb::peer_client::PeerClient::new(channel);
    let said = |status: Status| format!("{node}: {}", status.message());
    let call = client.share_ca_key(context.greet(raft_id, pb::ShareCaKey {}).map_err(said)?);
    let reply = match tokio::time::timeout(LIMIT, call).await {
        Ok(reply) => context.met(Call::Order, raft_id, reply).map_err(said)?,
        Err(_) => return Err(format!("{node}: no answer in time")),
    };
    let dir = &context.settings.tls_dir;
    let ca = tls::read(&dir.join(CA_CERT)).map_err(|e| e.to_string())?;
    if !belongs(&ca, &reply.key_pem) {
        return Err(format!("{node} sent a key that is not that of the cluster's CA"));
    }
    durable::replace(&dir.join(CA_KEY), reply.key_pem.as_bytes(), 0o600).map_err(|e| e.to_string())
}

/// Returns the key for a member that runs resources.
pub(crate) fn share(context: &NodeContext, caller: u64) -> Result<pb::CaKey, Status> {
    let name = context.name_of(caller);
    let name = name.ok_or_else(|| Status::permission_denied("not a member any more"))?;
    if !context.machine.states().borrow().nodes().any(|node| *node == name) {
        return Err(Status::permission_denied("only a node gets a copy of the CA's key"));
    }
    let key = tls::read(&context.settings.tls_dir.join(CA_KEY));
    let key_pem = key.map_err(|e| Status::failed_precondition(e.to_string()))?;
    Ok(pb::CaKey { key_pem })
}
