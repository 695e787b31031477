//! Identity and trust: keys, certificates, join tokens.

pub(crate) mod certificate;
pub(crate) mod hex;
pub(crate) mod pedigree;
pub(crate) mod tls;
pub(crate) mod token;
pub(crate) mod trust;
