//! Digest of instance attributes, to detect that a running resource was started with other
//! parameters.

use fnv::FnvHasher;
use std::collections::BTreeMap;
use std::hash::Hasher;

/// Returns the FNV-1a hash of names and values in name order, without `CRM_meta_*` and
/// per-operation `OCF_*` parameters. Never zero.
#[must_use]
pub fn digest(params: &BTreeMap<String, String>) -> u64 {
    let mut hash = FnvHasher::default();
    let mut eat = |bytes: &[u8]| {
        hash.write(bytes);
        // A byte that never occurs in UTF-8 makes ("ab","c") and ("a","bc") differ.
        hash.write(&[0xff]);
    };
    for (name, value) in params {
        if name.starts_with("CRM_meta_") || name.starts_with("OCF_") {
            continue;
        }
        eat(name.as_bytes());
        eat(value.as_bytes());
    }
    hash.finish().max(1)
}

#[cfg(test)]
mod tests {
    use super::digest;
    use std::collections::BTreeMap;

    fn map(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
        pairs.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect()
    }

    /// Digests are stored. Another value would restart every resource after an upgrade.
    #[test]
    fn the_digest_is_that_of_released_versions() {
        assert_eq!(digest(&map(&[("a", "b")])), 0xd2b3_7181_9297_f98a);
    }

    #[test]
    fn digest_separates_names_from_values_and_ignores_meta() {
        assert_ne!(digest(&map(&[("ab", "c")])), digest(&map(&[("a", "bc")])));
        assert_eq!(
            digest(&map(&[("a", "b")])),
            digest(&map(&[("a", "b"), ("CRM_meta_timeout", "20000"), ("OCF_CHECK_LEVEL", "10")]))
        );
        assert_ne!(digest(&map(&[])), 0);
    }

    #[test]
    fn digest_is_stable_across_versions() {
        assert_eq!(digest(&map(&[("device", "/dev/drbd0")])), 0x5ed8_929f_6172_a8e0);
    }
}
