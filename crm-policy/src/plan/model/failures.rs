//! The fail counts in a node's attributes.

use std::collections::BTreeMap;

/// Failures under one name on a node: their number, and the time of the last one in milliseconds.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Count {
    pub(crate) count: u32,
    pub(crate) last_ms: u64,
}

/// Failures counted on a node, by resource name with and without instance number.
#[derive(Debug, Default)]
pub(crate) struct Failures {
    pub(crate) exact: BTreeMap<String, Count>,
    pub(crate) alike: BTreeMap<String, Count>,
}

const INFINITE: u32 = 1_000_000;

impl Failures {
    /// Reads `fail-count-RSC#op_interval` or `fail-count-RSC`, and the times of the last failures.
    pub(crate) fn of(attrs: &BTreeMap<String, String>) -> Self {
        let mut out = Self::default();
        for (name, value) in attrs {
            let count = name.strip_prefix("fail-count-");
            let Some(rest) = count.or_else(|| name.strip_prefix("last-failure-")) else { continue };
            let id = rest.split('#').next().unwrap_or_default();
            let mut entry = Count::default();
            if count.is_some() {
                let infinite = value.eq_ignore_ascii_case("INFINITY");
                entry.count = if infinite { INFINITE } else { value.parse().unwrap_or(0) };
            } else {
                entry.last_ms = value.parse::<u64>().unwrap_or(0).saturating_mul(1000);
            }
            let base = match id.rsplit_once(':') {
                Some((base, number)) if number.parse::<u32>().is_ok() => base,
                Some(_) | None => id,
            };
            for (map, key) in [(&mut out.exact, id), (&mut out.alike, base)] {
                let known = map.entry(key.to_owned()).or_default();
                known.count = known.count.saturating_add(entry.count).min(INFINITE);
                known.last_ms = known.last_ms.max(entry.last_ms);
            }
        }
        out
    }
}
