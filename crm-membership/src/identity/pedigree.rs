//! Proves that a renewed certificate belongs to the member that had the old one (ADR-0034).
//!
//! The CA's signature does not prove it: a removed node may have kept the CA's key. The fingerprint
//! in the state does not suffice: a member that was off has to accept a leader that has renewed
//! its certificate since. So the old key signs the new one. A node's chain is its certificate, the
//! CA's, and for each renewal, newest first, that signature and the replaced certificate.

use super::certificate::fingerprint_of;
use rcgen::{CertificateParams, Issuer, KeyPair};
use ring::signature::{ECDSA_P256_SHA256_ASN1, UnparsedPublicKey};
use rustls::pki_types::CertificateDer;
use x509_parser::parse_x509_certificate;

/// Number of renewals that a chain proves.
const RENEWALS: usize = 16;
const END: &str = "-----END CERTIFICATE-----";

/// Returns the new chain with the proof that it follows the old one.
pub(crate) fn extend(
    new_chain: &str,
    new_key: &KeyPair,
    old_chain: &str,
    old_key: &str,
) -> Result<String, rcgen::Error> {
    let issuer = Issuer::new(CertificateParams::default(), KeyPair::from_pem(old_key)?);
    let signature = CertificateParams::default().signed_by(new_key, &issuer)?.pem();
    let old = old_chain.split_inclusive(END).filter(|block| block.ends_with(END)).enumerate();
    let without_ca = old.filter(|(at, _)| *at != 1).map(|(_, block)| format!("{}\n", block.trim()));
    Ok([new_chain.to_owned(), signature]
        .into_iter()
        .chain(without_ca.take(2 * RENEWALS - 1))
        .collect())
}

/// Checks that the first certificate has this fingerprint, or was renewed from one that has.
pub(crate) fn descends(chain: &[CertificateDer<'_>], pinned: &str) -> bool {
    let mut chain = chain.iter().take(2 + 2 * RENEWALS);
    let Some(mut newer) = chain.next() else { return false };
    let mut renewals = chain.skip(1);
    while fingerprint_of(newer) != pinned {
        match (renewals.next(), renewals.next()) {
            (Some(signature), Some(older)) if vouches(older, signature, newer) => newer = older,
            _ => return false,
        }
    }
    true
}

/// Checks that `signature` is a certificate for the key of `newer`, made with the key of `older`.
fn vouches(older: &[u8], signature: &[u8], newer: &[u8]) -> bool {
    let [Ok((_, older)), Ok((_, signature)), Ok((_, newer))] =
        [older, signature, newer].map(parse_x509_certificate)
    else {
        return false;
    };
    let key = &older.public_key().subject_public_key.data;
    let signed = UnparsedPublicKey::new(&ECDSA_P256_SHA256_ASN1, key)
        .verify(signature.tbs_certificate.as_ref(), &signature.signature_value.data);
    signed.is_ok() && signature.public_key().raw == newer.public_key().raw
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::certificate::fingerprint;
    use rustls::pki_types::pem::PemObject as _;

    /// Returns a chain of two certificates, and the key of the first.
    fn fresh() -> (String, KeyPair) {
        let [key, ca] = [(); 2].map(|()| KeyPair::generate().unwrap());
        let pem = |key| CertificateParams::default().self_signed(key).unwrap().pem();
        (pem(&key) + &pem(&ca), key)
    }

    fn renewed(chain: &str, key: &KeyPair) -> (String, KeyPair) {
        let (new_chain, new_key) = fresh();
        (extend(&new_chain, &new_key, chain, &key.serialize_pem()).unwrap(), new_key)
    }

    fn follows(chain: &str, older: &str) -> bool {
        let chain: Vec<_> = CertificateDer::pem_slice_iter(chain.as_bytes()).flatten().collect();
        descends(&chain, &fingerprint(older).unwrap())
    }

    #[test]
    fn a_chain_proves_the_last_renewals() {
        let mut all = vec![fresh()];
        for at in 0..=RENEWALS {
            all.push(renewed(&all[at].0, &all[at].1));
        }
        let last = &all[RENEWALS + 1].0;
        assert!(all[1..].iter().all(|(older, _)| follows(last, older)));
        assert!(!follows(last, &all[0].0) && !follows(&all[1].0, last));
    }

    #[test]
    fn a_copy_of_the_certificate_proves_nothing_without_its_key() {
        let ((member, key), (other, other_key)) = (fresh(), fresh());
        assert!(!follows(&other, &member));
        assert!(!follows(&renewed(&member, &other_key).0, &member));
        let (next, _) = renewed(&member, &key);
        let proof: String = next.split_inclusive(END).skip(2).collect();
        assert!(!follows(&(other + &proof), &member));
    }
}
