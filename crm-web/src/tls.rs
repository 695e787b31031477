//! The certificate of the page. It is never that of the cluster: its key is in a process that
//! talks to strangers.

use anyhow::Context;
use crm_proto::web::Settings;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::path::Path;
use std::sync::Arc;
use tokio_rustls::TlsAcceptor;

/// The generated certificate with its key, in the settings directory.
const GENERATED: &str = "web.pem";

pub(crate) fn host_name() -> String {
    nix::unistd::gethostname().unwrap_or_default().to_string_lossy().to_ascii_lowercase()
}

fn names(settings: &Settings) -> Vec<String> {
    let address =
        Some(settings.listen.ip()).filter(|ip| !ip.is_unspecified()).map(|ip| ip.to_string());
    settings
        .names
        .iter()
        .cloned()
        .chain([host_name(), "localhost".to_owned()])
        .chain(address)
        .collect()
}

/// Generates a certificate, unless the one in the file has these names. Browsers remember it.
fn generate(path: &Path, names: Vec<String>) -> anyhow::Result<()> {
    let heading = format!("# {}\n", names.join(" "));
    if std::fs::read_to_string(path).is_ok_and(|text| text.starts_with(&heading)) {
        return Ok(());
    }
    let (key, mut params) = (rcgen::KeyPair::generate()?, rcgen::CertificateParams::new(names)?);
    params.distinguished_name.push(rcgen::DnType::CommonName, format!("crm on {}", host_name()));
    let text = heading + &params.self_signed(&key)?.pem() + &key.serialize_pem();
    Ok(crm_host::durable::replace(path, text.as_bytes(), 0o600)?)
}

/// Returns the server side of TLS and the certificate's fingerprint; `None` without TLS.
pub(crate) fn load(settings: &Settings) -> anyhow::Result<Option<(TlsAcceptor, String)>> {
    let (chain, key) = match settings.certificate.clone() {
        Some(files) => files,
        None if !settings.uses_tls() => return Ok(None),
        None => {
            let path = crm_host::paths::settings_dir().join(GENERATED);
            generate(&path, names(settings))
                .with_context(|| format!("generate {}", path.display()))?;
            (path.clone(), path)
        }
    };
    let read =
        CertificateDer::pem_file_iter(&chain).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    let certificates = read.with_context(|| format!("read the certificate {}", chain.display()))?;
    let first = certificates
        .first()
        .with_context(|| format!("{} has no certificate in PEM", chain.display()))?;
    let digest = ring::digest::digest(&ring::digest::SHA256, first);
    let print: Vec<String> = digest.as_ref().iter().map(|byte| format!("{byte:02X}")).collect();
    let secret = PrivateKeyDer::from_pem_file(&key)
        .with_context(|| format!("read the key {}", key.display()))?;
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = rustls::ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?;
    let config = config.with_no_client_auth().with_single_cert(certificates, secret);
    let config = config
        .with_context(|| format!("{} is not the key of {}", key.display(), chain.display()))?;
    Ok(Some((TlsAcceptor::from(Arc::new(config)), print.join(":"))))
}
