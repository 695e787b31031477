//! The random numbers of a run, which follow from its seed.

/// Returns a random number below `sides`.
pub(crate) fn roll(random: &mut u64, sides: u64) -> u64 {
    *random = random.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let mut z = *random;
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    (z ^ (z >> 31)) % sides
}

/// Returns a number from the environment.
#[cfg(test)]
#[expect(clippy::disallowed_methods, reason = "people and `./x accept` choose how much is run")]
pub(crate) fn wanted(name: &str, default: u64) -> u64 {
    std::env::var(name).ok().and_then(|text| text.parse().ok()).unwrap_or(default)
}
