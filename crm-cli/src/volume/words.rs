//! Formats amounts of data, links and the results of verifications.

use crate::clock;
use crm_proto::block::{LinkStatus, VerifyStatus};

/// Describes the links to a peer.
pub(crate) fn links(links: &[LinkStatus]) -> String {
    let words = |link: &LinkStatus| match (link.up, link.encrypted) {
        (false, _) => format!("{} DOWN", link.host),
        (true, false) => format!("{} up, not encrypted", link.host),
        (true, true) => format!("{} up, encrypted", link.host),
    };
    Vec::from_iter(links.iter().map(words)).join("; ")
}

/// Describes a verification in one sentence.
pub(crate) fn verified(verify: &VerifyStatus) -> String {
    let wrong: Vec<String> =
        verify.wrong_blocks.iter().map(|(node, n)| format!("{n} on {node}")).collect();
    let mut out = if verify.running {
        let percent = verify.done_bytes * 100 / verify.total_bytes.max(1);
        let left = verify.total_bytes.saturating_sub(verify.done_bytes) / verify.rate.max(1);
        let left = clock::span(left * 1000);
        format!("verifying: {percent} %, {}/s, {left} left", bytes(verify.rate))
    } else if let Some(problem) = &verify.problem {
        format!("verification stopped: {problem}")
    } else {
        "verified".to_owned()
    };
    if wrong.is_empty() {
        out.push_str("; no differences");
    } else {
        out.push_str(&format!("; wrong blocks, repaired: {}", wrong.join(", ")));
    }
    if verify.lost_blocks > 0 {
        out.push_str(&format!("; DAMAGED ON ALL REPLICAS: {} blocks", verify.lost_blocks));
    }
    out
}

/// Formats a number of bytes: `0 B`, `12.5 MiB`.
pub(crate) fn bytes(number: u64) -> String {
    const UNITS: [(&str, u32); 4] = [("TiB", 40), ("GiB", 30), ("MiB", 20), ("KiB", 10)];
    for (unit, shift) in UNITS {
        let whole = number >> shift;
        if whole > 0 {
            let tenths = ((number >> (shift - 10)) & 0x3ff) * 10 / 1024;
            return format!("{whole}.{tenths} {unit}");
        }
    }
    format!("{number} B")
}

#[cfg(test)]
mod tests {
    use super::{LinkStatus, bytes, links};

    #[test]
    fn bytes_are_short() {
        assert_eq!(bytes(0), "0 B");
        assert_eq!(bytes(1536), "1.5 KiB");
        assert_eq!(bytes(256 << 20), "256.0 MiB");
        assert_eq!(bytes(u64::MAX), "16777215.9 TiB");
    }

    #[test]
    fn a_link_is_down_or_says_whether_it_is_encrypted() {
        let link = |host: &str, up, encrypted| LinkStatus { host: host.to_owned(), up, encrypted };
        let all = [link("a", true, true), link("b", true, false), link("c", false, false)];
        assert_eq!(links(&all), "a up, encrypted; b up, not encrypted; c DOWN");
    }
}
