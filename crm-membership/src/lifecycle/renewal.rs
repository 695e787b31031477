//! Renews the key and the certificate of a running node (ADR-0014). A node with the CA's key signs
//! the certificate. The files are written so that a crash at any time leaves a matching pair. New
//! connections use the new certificate at once. The cluster is informed and revokes the old one.

use crate::authority::proposer::{ProposeError, Proposer};
use crate::consensus::Peer;
use crate::identity::tls::{CA_KEY, NEXT_KEY, NODE_CERT, NODE_KEY};
use crate::lifecycle::admission::{AdmitError, node_parameters, sign};
use crate::transport::node_context::NodeContext;
use crm_core::store::{Command, Outcome};
use crm_host::durable;
use crm_proto::pb;
use crm_quorum::takeover::Call;
use rcgen::KeyPair;
use std::io;
use std::path::Path;
use std::time::Duration;
use thiserror::Error;

/// How long another node may take to sign a certificate, or to renew its own.
const LIMIT: Duration = Duration::from_secs(20);

/// Why a renewal failed or is incomplete. Except for [`RenewError::Tell`], the old certificate
/// stays in use.
#[derive(Debug, Error)]
pub enum RenewError {
    /// The key or the request could not be made.
    #[error("cannot make a key")]
    Key(#[from] rcgen::Error),
    /// A file cannot be written.
    #[error("cannot write `{dir}`")]
    Write {
        /// Directory of the file.
        dir: String,
        /// Why.
        #[source]
        source: io::Error,
    },
    /// No reachable node can sign the certificate.
    #[error("no node that can be reached has the CA's key (`ca.key`): {why}")]
    NoSigner {
        /// The answers of the nodes that were asked.
        why: String,
    },
    /// Signing on this node failed.
    #[error(transparent)]
    Sign(#[from] AdmitError),
    /// The cluster was not informed. The node uses the new certificate and reports it as soon as it
    /// can.
    #[error(
        "the new certificate is in use, but the cluster does not know yet, so the old one is not revoked"
    )]
    Tell(#[from] ProposeError),
    /// Another node did not renew its own.
    #[error("{node}: {why}")]
    There {
        /// The node.
        node: String,
        /// Why.
        why: String,
    },
}

/// Stores the key under a temporary name, then the certificate, then the key under its final name.
fn store(dir: &Path, chain: &str, key: &str) -> io::Result<()> {
    let next = dir.join(NEXT_KEY);
    durable::replace(&next, key.as_bytes(), 0o600)?;
    durable::replace(&dir.join(NODE_CERT), chain.as_bytes(), 0o644)?;
    durable::replace(&dir.join(NODE_KEY), key.as_bytes(), 0o600)?;
    durable::remove(&next)
}

/// Signs a member's certificate. Only possible on a node with the CA's key.
pub(crate) fn sign_for(context: &NodeContext, name: &str, csr: &str) -> Result<String, RenewError> {
    let settings = &context.settings;
    if !settings.tls_dir.join(CA_KEY).exists() {
        let why = format!("{} has none", settings.name);
        return Err(RenewError::NoSigner { why });
    }
    Ok(sign(&settings.tls_dir, name, &settings.cluster.uuid, csr)?)
}

/// Renews the certificate of this node and returns the fingerprint of the new one.
pub(crate) async fn renew(proposer: &Proposer) -> Result<String, RenewError> {
    let context = &proposer.context;
    let settings = &context.settings;
    let _alone = context.keys.renewing.lock().await;
    let key = KeyPair::generate()?;
    let csr = node_parameters(&settings.name, &settings.cluster.uuid)?;
    let csr = csr.serialize_request(&key)?.pem()?;
    let chain = match sign_for(context, &settings.name, &csr) {
        Err(RenewError::NoSigner { why }) => ask_signers(context, &csr, why).await?,
        signed => signed?,
    };
    let chain = context.keys.vouch(&chain, &key)?;
    let key = key.serialize_pem();
    store(&settings.tls_dir, &chain, &key).map_err(|source| {
        let dir = settings.tls_dir.display().to_string();
        RenewError::Write { dir, source }
    })?;
    context.keys.adopt(chain, key);
    context.drop_channels();
    let certificate = context.certificate();
    let fingerprint = certificate.fingerprint.clone();
    let (node, raft_id) = (settings.name.clone(), settings.raft_id);
    let told = proposer.propose(&Command::Certificate { node, raft_id, certificate }).await?;
    match told {
        Outcome::Done { .. } => tracing::info!(fingerprint, "this node has a new certificate"),
        other => tracing::error!(?other, "the cluster refuses our new certificate"),
    }
    Ok(fingerprint)
}

async fn ask_signers(
    context: &NodeContext,
    csr: &str,
    mut why: String,
) -> Result<String, RenewError> {
    let signers: Vec<String> = {
        let states = context.machine.states();
        let state = states.borrow();
        let sign = state.certificates.iter().filter(|(_, c)| c.signs);
        sign.map(|(name, _)| name.clone()).collect()
    };
    for name in signers {
        match certify(context, &name, csr).await {
            Ok(chain) => return Ok(chain),
            Err(said) => why = format!("{why}; {name}: {said}"),
        }
    }
    Err(RenewError::NoSigner { why })
}

/// Makes another node renew its certificate.
pub(crate) async fn have_renewed(context: &NodeContext, node: &str) -> Result<(), RenewError> {
    let done = certify(context, node, "").await;
    done.map(|_| ()).map_err(|why| RenewError::There { node: node.to_owned(), why })
}

async fn certify(context: &NodeContext, node: &str, csr: &str) -> Result<String, String> {
    let found: Option<(u64, Peer)> = context.members().into_iter().find(|(_, p)| p.name == node);
    let (raft_id, peer) = found.ok_or_else(|| "it is no member".to_owned())?;
    let channel = context.channel(raft_id, &peer).map_err(|e| e.to_string())?;
    let mut client = pb::peer_client::PeerClient::new(channel);
    let said = |status: tonic::Status| status.message().to_owned();
    let question = pb::Certify { csr_pem: csr.to_owned() };
    let call = client.certify(context.greet(raft_id, question).map_err(said)?);
    let reply = match tokio::time::timeout(LIMIT, call).await {
        Ok(reply) => context.met(Call::Order, raft_id, reply).map_err(said)?,
        Err(_) => return Err("no answer in time".to_owned()),
    };
    if reply.why.is_empty() { Ok(reply.certificate_pem) } else { Err(reply.why) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::tls::load;

    fn pair(name: &str) -> (String, String) {
        let key = KeyPair::generate().unwrap();
        let certificate = node_parameters(name, "u").unwrap().self_signed(&key).unwrap();
        (certificate.pem(), key.serialize_pem())
    }

    #[test]
    fn a_crash_during_a_renewal_leaves_a_pair_that_fits() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        let (old, new) = (pair("n1"), pair("n1"));
        store(dir.path(), &old.0, &old.1).unwrap();
        // A crash before the certificate was written leaves the old pair.
        std::fs::write(at(NEXT_KEY), &new.1).unwrap();
        assert_eq!(load(dir.path()).unwrap(), old);
        assert!(!at(NEXT_KEY).exists());
        // A crash after it leaves the new pair.
        std::fs::write(at(NEXT_KEY), &new.1).unwrap();
        std::fs::write(at(NODE_CERT), &new.0).unwrap();
        assert_eq!(load(dir.path()).unwrap(), new);
        assert_eq!(load(dir.path()).unwrap(), new);
        assert!(!at(NEXT_KEY).exists());
    }
}
