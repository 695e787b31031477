//! Verifies servers that this node connects to. The certificate chain must end in the cluster's CA,
//! and the certificate must name the called member, must not be revoked (ADR-0014), and must be the
//! one that the member has reported or a renewal of it (ADR-0034).

use super::certificate::fingerprint_of;
use super::pedigree;
use crm_core::store::State;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{CertificateError, DigitallySignedStruct, RootCertStore, SignatureScheme};
use std::sync::Arc;
use tokio::sync::watch;

/// The cluster's CA.
#[derive(Debug)]
pub(crate) struct Anchor(Arc<WebPkiServerVerifier>);

impl Anchor {
    /// Reads the CA's certificate. Returns the reason if it is not valid.
    pub(crate) fn new(ca_pem: &str) -> Result<Self, String> {
        let mut roots = RootCertStore::empty();
        for certificate in CertificateDer::pem_slice_iter(ca_pem.as_bytes()) {
            let certificate = certificate.map_err(|e| e.to_string())?;
            roots.add(certificate).map_err(|e| e.to_string())?;
        }
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let built = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider).build();
        built.map(Self).map_err(|e| e.to_string())
    }
}

/// Verifies a server's certificate, and checks in the replicated state at each handshake that it is
/// not revoked.
#[derive(Debug)]
pub(crate) struct Unrevoked {
    chain: Arc<WebPkiServerVerifier>,
    name: String,
    states: watch::Receiver<Arc<State>>,
}

impl Unrevoked {
    /// Creates the verifier for calls to the member `name`.
    pub(crate) fn new(anchor: &Anchor, name: &str, states: &watch::Receiver<Arc<State>>) -> Self {
        Self { chain: Arc::clone(&anchor.0), name: name.to_owned(), states: states.clone() }
    }
}

impl ServerCertVerifier for Unrevoked {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let verified = self.chain.verify_server_cert(
            end_entity,
            intermediates,
            server_name,
            ocsp_response,
            now,
        )?;
        let shown = fingerprint_of(end_entity);
        if self.states.borrow().is_revoked(&self.name, &shown) {
            let name = &self.name;
            tracing::error!(
                name,
                "the server that answers for this member has a revoked certificate"
            );
            return Err(rustls::Error::InvalidCertificate(CertificateError::Revoked));
        }
        let chain = [std::slice::from_ref(end_entity), intermediates].concat();
        let state = Arc::clone(&self.states.borrow());
        if state.pinned(&self.name).is_some_and(|pinned| !pedigree::descends(&chain, pinned)) {
            let name = &self.name;
            tracing::error!(
                name,
                "the server that answers for this member has another certificate"
            );
            return Err(CertificateError::ApplicationVerificationFailure.into());
        }
        Ok(verified)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.chain.verify_tls12_signature(message, cert, dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.chain.verify_tls13_signature(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chain.supported_verify_schemes()
    }
}
