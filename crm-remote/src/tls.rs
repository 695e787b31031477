//! TLS between two ends that share a key file. Both derive the same certificate authority from it,
//! and each signs a certificate for itself.

use anyhow::{Context, Result, ensure};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use ring::hmac;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use std::path::Path;
use std::sync::Arc;
use tokio_rustls::{TlsAcceptor, TlsConnector};

/// The name in all certificates.
pub(crate) const NAME: &str = "remote.crm.invalid";
/// Shorter keys could be guessed from a certificate.
const KEY_BYTES_MIN: usize = 32;
/// What comes before the 32 bytes of an Ed25519 key in PKCS #8 (RFC 8410, section 7).
const PKCS8: [u8; 16] = [0x30, 0x2e, 2, 1, 0, 0x30, 5, 6, 3, 0x2b, 0x65, 0x70, 4, 0x22, 4, 0x20];

struct Identity {
    roots: RootCertStore,
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
}

fn identity(file: &Path) -> Result<Identity> {
    let name = file.display();
    let shared = crm_host::input::read(file).with_context(|| {
        format!("cannot read {name}, the key that all nodes need for remote nodes and bundles")
    })?;
    ensure!(
        shared.len() >= KEY_BYTES_MIN,
        "{name} is too short: it needs {KEY_BYTES_MIN} random bytes or more"
    );
    let seed = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &shared), NAME.as_bytes());
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.distinguished_name.push(DnType::CommonName, "crm remote nodes");
    let authority =
        CertifiedIssuer::self_signed(params, KeyPair::try_from([&PKCS8, seed.as_ref()].concat())?)?;
    let key = KeyPair::generate()?;
    let own = CertificateParams::new([NAME.to_owned()])?.signed_by(&key, &authority)?;
    let mut roots = RootCertStore::empty();
    roots.add(authority.der().clone())?;
    Ok(Identity {
        roots,
        chain: vec![own.into()],
        key: PrivateKeyDer::Pkcs8(key.serialize_der().into()),
    })
}

/// Returns the end of a member.
pub(crate) fn connector(key_file: &Path) -> Result<TlsConnector> {
    let Identity { roots, chain, key } = identity(key_file)?;
    let config =
        ClientConfig::builder().with_root_certificates(roots).with_client_auth_cert(chain, key)?;
    Ok(Arc::new(config).into())
}

/// Returns the end of a remote node. It accepts only members that have the same key.
pub(crate) fn acceptor(key_file: &Path) -> Result<TlsAcceptor> {
    let Identity { roots, chain, key } = identity(key_file)?;
    let members = WebPkiClientVerifier::builder(roots.into()).build()?;
    let config =
        ServerConfig::builder().with_client_cert_verifier(members).with_single_cert(chain, key)?;
    Ok(Arc::new(config).into())
}
