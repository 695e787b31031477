//! This node's keys and certificates, and the TLS settings for connections. A member is identified
//! by the name `NAME.CLUSTER-UUID` in its certificate.

use super::certificate;
use super::hex::unhex;
use super::pedigree;
use super::trust::{Anchor, Unrevoked};
use crm_core::store::State;
use crm_host::durable;
use rcgen::{KeyPair, PublicKeyData as _};
use ring::hmac;
use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;
use thiserror::Error;
use tokio::sync::watch;
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint, Identity, ServerTlsConfig};

pub(crate) const CA_CERT: &str = "ca.pem";
pub(crate) const CA_KEY: &str = "ca.key";
pub(crate) const NODE_CERT: &str = "node.pem";
pub(crate) const NODE_KEY: &str = "node.key";
pub(crate) const HEARTBEAT_KEY: &str = "heartbeat.key";
/// Length of the heartbeat key and of the data key in bytes.
pub(crate) const KEY_BYTES: usize = 32;

/// File in the data directory with the key for the volumes' replication traffic.
pub const DATA_KEY: &str = "data.key";
/// File with the key of the next certificate. It exists until that certificate is written.
pub(crate) const NEXT_KEY: &str = "node.key.next";
/// Maximum size of a call's metadata in bytes. A greeting grows by 22 bytes with each generation.
pub(crate) const METADATA_MAX: u32 = 1 << 20;

/// Why the keys cannot be used.
#[derive(Debug, Error)]
pub enum TlsError {
    /// A file cannot be read.
    #[error("cannot read `{path}`")]
    Read {
        /// The file.
        path: PathBuf,
        /// Why.
        #[source]
        source: std::io::Error,
    },
    /// A file's content is not valid.
    #[error("`{path}` is not valid: {why}")]
    Invalid {
        /// The file.
        path: PathBuf,
        /// Why.
        why: String,
    },
}

/// The keys of this node.
#[derive(Debug)]
pub(crate) struct Keys {
    cluster_uuid: String,
    ca_pem: String,
    anchor: Anchor,
    /// Certificate chain and key of this node. A renewal replaces them.
    own: RwLock<(String, String)>,
    renewed: watch::Sender<u64>,
    /// Locked during a renewal. Of two at once, one would not follow the other.
    pub(crate) renewing: tokio::sync::Mutex<()>,
    heartbeat: hmac::Key,
}

pub(crate) fn read(path: &Path) -> Result<String, TlsError> {
    std::fs::read_to_string(path).map_err(|source| TlsError::Read { path: path.to_owned(), source })
}

impl Keys {
    pub(crate) fn load(dir: &Path, cluster_uuid: &str) -> Result<Self, TlsError> {
        let heartbeat = read_key(&dir.join(HEARTBEAT_KEY))?;
        let path = dir.join(CA_CERT);
        let ca_pem = read(&path)?;
        let anchor = Anchor::new(&ca_pem).map_err(|why| TlsError::Invalid { path, why })?;
        Ok(Self {
            cluster_uuid: cluster_uuid.to_owned(),
            ca_pem,
            anchor,
            own: RwLock::new(load(dir)?),
            renewed: watch::Sender::new(0),
            renewing: tokio::sync::Mutex::new(()),
            heartbeat: hmac::Key::new(hmac::HMAC_SHA256, &heartbeat),
        })
    }

    pub(crate) const fn heartbeat(&self) -> &hmac::Key {
        &self.heartbeat
    }

    fn identity(&self) -> Identity {
        let own = self.own.read().unwrap_or_else(PoisonError::into_inner);
        Identity::from_pem(&own.0, &own.1)
    }

    /// Returns the number of renewals of this node's certificate, as a value to watch.
    pub(crate) fn renewals(&self) -> watch::Receiver<u64> {
        self.renewed.subscribe()
    }

    /// Returns a new chain with the proof that it follows this node's present one.
    pub(crate) fn vouch(&self, chain: &str, key: &KeyPair) -> Result<String, rcgen::Error> {
        let own = self.own.read().unwrap_or_else(PoisonError::into_inner);
        pedigree::extend(chain, key, &own.0, &own.1)
    }

    /// Uses this chain and key for new connections. Open connections continue.
    pub(crate) fn adopt(&self, chain: String, key: String) {
        *self.own.write().unwrap_or_else(PoisonError::into_inner) = (chain, key);
        self.renewed.send_modify(|n| *n += 1);
    }

    /// Returns the SHA-256 of this node's certificate in hexadecimal. It is empty if the file
    /// contains no certificate; then no member accepts this node either.
    pub(crate) fn fingerprint(&self) -> String {
        let own = self.own.read().unwrap_or_else(PoisonError::into_inner);
        certificate::fingerprint(&own.0).unwrap_or_default()
    }

    /// Returns the TLS settings of the server. Clients may connect without a certificate, to join;
    /// the peer service checks for one itself.
    pub(crate) fn server(&self) -> ServerTlsConfig {
        ServerTlsConfig::new()
            .identity(self.identity())
            .client_ca_root(Certificate::from_pem(&self.ca_pem))
            .client_auth_optional(true)
            .timeout(Duration::from_secs(5))
    }

    /// Returns the endpoint of the member `name` at `address`. The connection fails if the server's
    /// certificate names another member, or is revoked in the state at that time.
    pub(crate) fn endpoint(
        &self,
        name: &str,
        address: &str,
        states: &watch::Receiver<Arc<State>>,
    ) -> Result<Endpoint, tonic::transport::Error> {
        let tls = ClientTlsConfig::new()
            .domain_name(format!("{name}.{}", self.cluster_uuid))
            .identity(self.identity());
        let verifier = Unrevoked::new(&self.anchor, name, states);
        Ok(Endpoint::from_shared(format!("https://{address}"))?
            .tls_config_with_verifier(tls, Arc::new(verifier))?
            .connect_timeout(Duration::from_millis(500))
            .tcp_nodelay(true)
            .http2_max_header_list_size(METADATA_MAX)
            .http2_keep_alive_interval(Duration::from_millis(500))
            .keep_alive_timeout(Duration::from_millis(1000)))
    }

    /// Returns the node that a client certificate names, if the certificate is of this cluster.
    pub(crate) fn name_in(&self, certificate: &[u8]) -> Option<String> {
        let (_, parsed) = x509_parser::parse_x509_certificate(certificate).ok()?;
        let names = parsed.subject_alternative_name().ok()??;
        names.value.general_names.iter().find_map(|name| match name {
            x509_parser::extensions::GeneralName::DNSName(dns) => dns
                .strip_suffix(self.cluster_uuid.as_str())
                .and_then(|rest| rest.strip_suffix('.'))
                .map(str::to_owned),
            _ => None,
        })
    }
}

/// Reads the certificate chain and the key of this node. An interrupted renewal is completed or
/// discarded.
pub(crate) fn load(dir: &Path) -> Result<(String, String), TlsError> {
    let (pem, next) = (read(&dir.join(NODE_CERT))?, dir.join(NEXT_KEY));
    if let Ok(key) = std::fs::read_to_string(&next) {
        let finished = if belongs(&pem, &key) {
            durable::replace(&dir.join(NODE_KEY), key.as_bytes(), 0o600)
        } else {
            Ok(())
        };
        finished
            .and_then(|()| durable::remove(&next))
            .map_err(|source| TlsError::Read { path: next, source })?;
    }
    Ok((pem, read(&dir.join(NODE_KEY))?))
}

/// Returns whether the first certificate of the chain belongs to this key.
pub(crate) fn belongs(chain: &str, key: &str) -> bool {
    let Ok(key) = KeyPair::from_pem(key) else { return false };
    let Ok((_, parsed)) = x509_parser::pem::parse_x509_pem(chain.as_bytes()) else { return false };
    parsed.parse_x509().is_ok_and(|c| c.public_key().raw == key.subject_public_key_info())
}

/// Reads a key of 32 bytes in hex.
pub(crate) fn read_key(path: &Path) -> Result<[u8; KEY_BYTES], TlsError> {
    let text = read(path)?;
    unhex(text.trim()).and_then(|bytes| bytes.try_into().ok()).ok_or_else(|| TlsError::Invalid {
        path: path.to_owned(),
        why: "not 64 hexadecimal digits".to_owned(),
    })
}
