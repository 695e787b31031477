//! TLS 1.3 between two nodes. Each side must show exactly the certificate that the cluster's log
//! has for it. That says more than a signature of the cluster's CA, and needs no clock.

use super::roster::Keys;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::ring::{cipher_suite, default_provider};
use rustls::crypto::{CryptoProvider, verify_tls13_signature};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    ClientConfig, ClientConnection, DigitallySignedStruct, DistinguishedName, Error, ServerConfig,
    ServerConnection, SignatureScheme,
};
use std::io;
use std::net::IpAddr;
use std::sync::{Arc, LazyLock};

/// Only AES-128-GCM: the processors of servers do it fastest.
static PROVIDER: LazyLock<Arc<CryptoProvider>> = LazyLock::new(|| {
    let cipher_suites = vec![cipher_suite::TLS13_AES_128_GCM_SHA256];
    Arc::new(CryptoProvider { cipher_suites, ..default_provider() })
});

/// Returns the SHA-256 of a certificate in hexadecimal.
pub(super) fn fingerprint(certificate: &[u8]) -> String {
    let digest = ring::digest::digest(&ring::digest::SHA256, certificate);
    digest.as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Reads this node's certificate and key. A renewal replaces the files, so each call reads them.
fn identity(keys: &Keys) -> io::Result<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>)> {
    let (certificate, key) = (keys.dir.join("node.pem"), keys.dir.join("node.key"));
    let named =
        |path: &std::path::Path, error| io::Error::other(format!("{}: {error}", path.display()));
    Ok((
        vec![CertificateDer::from_pem_file(&certificate).map_err(|e| named(&certificate, e))?],
        PrivateKeyDer::from_pem_file(&key).map_err(|e| named(&key, e))?,
    ))
}

pub(super) fn client(keys: &Keys, peer: IpAddr) -> io::Result<ClientConnection> {
    let (certificate, key) = identity(keys)?;
    let make = || {
        let mut config = ClientConfig::builder_with_provider(Arc::clone(&PROVIDER))
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(Pinned(keys.theirs.clone())))
            .with_client_auth_cert(certificate, key)?;
        config.resumption = rustls::client::Resumption::disabled();
        ClientConnection::new(Arc::new(config), ServerName::from(peer))
    };
    make().map_err(io::Error::other)
}

pub(super) fn server(keys: &Keys) -> io::Result<ServerConnection> {
    let (certificate, key) = identity(keys)?;
    let make = || {
        let mut config = ServerConfig::builder_with_provider(Arc::clone(&PROVIDER))
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .with_client_cert_verifier(Arc::new(Pinned(keys.theirs.clone())))
            .with_single_cert(certificate, key)?;
        config.send_tls13_tickets = 0;
        ServerConnection::new(Arc::new(config))
    };
    make().map_err(io::Error::other)
}

/// Accepts the certificate with this fingerprint, from somebody who has its key.
#[derive(Debug)]
struct Pinned(String);

type Signed = Result<HandshakeSignatureValid, Error>;

impl Pinned {
    fn check(&self, shown: &CertificateDer<'_>) -> Result<(), Error> {
        let why = "the other side has another certificate than the cluster knows for it";
        (fingerprint(shown) == self.0).then_some(()).ok_or_else(|| Error::General(why.to_owned()))
    }
}

fn signed(message: &[u8], by: &CertificateDer<'_>, signature: &DigitallySignedStruct) -> Signed {
    verify_tls13_signature(message, by, signature, &PROVIDER.signature_verification_algorithms)
}

fn only_tls13() -> Signed {
    Err(rustls::PeerIncompatible::Tls12NotOffered.into())
}

impl ServerCertVerifier for Pinned {
    fn verify_server_cert(
        &self,
        shown: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.check(shown).map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Signed {
        only_tls13()
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        by: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Signed {
        signed(message, by, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        PROVIDER.signature_verification_algorithms.supported_schemes()
    }
}

impl ClientCertVerifier for Pinned {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        shown: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.check(shown).map(|()| ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Signed {
        only_tls13()
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        by: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Signed {
        signed(message, by, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        PROVIDER.signature_verification_algorithms.supported_schemes()
    }
}
