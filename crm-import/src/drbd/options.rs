//! Maps the options of DRBD, or gives the reason why they have no counterpart.

use crate::input::{Item, Mapped};
use crate::output::Output;
use crate::output::text::is_false;

/// Sets `resync-rate` from the first scope that has a limit. `c-max-rate` comes first, because the
/// other rates are only where DRBD's controller starts.
pub(super) fn rate(scopes: &[&Item], out: &mut Output) {
    let options = || scopes.iter().flat_map(|s| s.inside("disk").chain(s.inside("syncer")));
    let find = |name: &str| options().find(|option| option.key == name);
    let fixed = find("c-plan-ahead").is_some_and(|option| option.value == "0");
    let most = find("c-max-rate").filter(|_| !fixed);
    if let Some(rate) = most.or_else(|| find("resync-rate")).or_else(|| find("rate")) {
        rate.settle(set_rate(&rate.value, out));
    }
}

fn set_rate(text: &str, out: &mut Output) -> Mapped {
    let digits = text.trim_end_matches(char::is_alphabetic);
    let factor = match text.strip_prefix(digits) {
        Some("" | "k" | "K") => 1 << 10,
        Some("m" | "M") => 1 << 20,
        Some("g" | "G") => 1 << 30,
        _ => return Err("the unit of a rate is K, M or G".into()),
    };
    match digits.parse::<u32>().map_err(|_| "the rate is not a number")? {
        0 => Ok(()),
        count => out.property("resync-rate", &bytes((u64::from(count) * factor).max(4096))),
    }
}

/// Spells a size, rounded down to whole blocks.
pub(super) fn bytes(count: u64) -> String {
    let count = count - count % 4096;
    let unit = [(30, "GiB"), (20, "MiB")].into_iter().find(|(s, _)| count.trailing_zeros() >= *s);
    let (shift, unit) = unit.unwrap_or((10, "KiB"));
    format!("{}{unit}", count >> shift)
}

/// Gives each item its reason, for the case that no volume uses it.
pub(super) fn explain(item: &Item) {
    match item.key.as_str() {
        "skip" => item.skip("DRBD skips this section too"),
        "protocol" if item.value.eq_ignore_ascii_case("c") => _ = item.take(),
        "allow-two-primaries" if is_false(&item.value) => _ = item.take(),
        "disk" | "device" if !item.value.is_empty() => item.otherwise("no host inherits this"),
        key => reason(key).into_iter().for_each(|reason| item.otherwise(reason)),
    }
    item.children.iter().for_each(explain);
}

fn reason(key: &str) -> Option<&'static str> {
    Some(match key {
        "include" | "template-file" => "other files are not opened; use `drbdadm dump`",
        "global" => "this configures DRBD's tools and kernel module",
        "common" => "no setting in this section is needed",
        "protocol" => "writes are always synchronous, as with protocol C",
        "allow-two-primaries" => "a volume has one primary at a time",
        "meta-disk" | "flexible-meta-disk" => "a volume does not use DRBD's metadata",
        "node-id" => "replicas are known by the name of their node",
        "address" | "connection" | "connection-mesh" => {
            "replicas connect over the addresses of their nodes, on one port for each volume"
        }
        "fencing" | "fence-peer" | "unfence-peer" | "outdate-peer" => {
            "the cluster records which replicas are in sync, and promotes no other"
        }
        "handlers" => "a volume runs no handlers; see `crm volume events`",
        "startup" | "auto-promote" => "the cluster starts and promotes volumes",
        "quorum" | "on-no-quorum" | "tiebreaker" => "the quorum of a volume is built in",
        "shared-secret" | "cram-hmac-alg" => "crm manages the keys of the cluster",
        "after-sb-0pri" | "after-sb-1pri" | "after-sb-2pri" | "rr-conflict" => {
            "a split brain is resolved with `crm volume resolve`"
        }
        "verify-alg" | "csums-alg" | "data-integrity-alg" => "checksums are built in",
        "rate" | "resync-rate" | "c-max-rate" => "another line decides the one `resync-rate`",
        "size" => "the size is taken from the disks; change `size=` to use less",
        "on-io-error" => "the handling of failed disks is built in",
        "proxy" => "crm has no counterpart of DRBD Proxy",
        "net" => "this tunes DRBD's network protocol",
        "disk" | "syncer" | "options" => "this tunes DRBD's kernel module",
        _ => return None,
    })
}
