//! Recognises the kind of a file by its content.

use crate::input::{has_content, ini};
use crate::source::Kind;
use crate::{haproxy, pcs, proxmox};

const CRM_STATEMENTS: &str = "node primitive rsc_template group clone ms master bundle location \
    colocation collocation order rsc_ticket property rsc_defaults op_defaults fencing_topology tag \
    role acl_target acl_group user alert volume monitor xml configure crm";

/// Returns the kind of a file. Returns `None` for crm text, XML, crm's YAML and unknown files.
#[must_use]
pub fn recognise(text: &str) -> Option<Kind> {
    let mut lines = text.lines().filter(|line| has_content(line) || line.trim() == "{");
    let mut line = lines.next()?;
    let first = line.split_whitespace().next()?;
    // Some headings of pcs start like a statement: `Location Constraints:`.
    if pcs::is_heading(line) {
        return Some(Kind::Pcs);
    }
    if first.starts_with('<') || CRM_STATEMENTS.split(' ').any(|s| s.eq_ignore_ascii_case(first)) {
        return None;
    }
    if ini::is_inventory(text) {
        return Some(Kind::Ansible);
    }
    if proxmox::SECTIONS.iter().any(|section| first.starts_with(section))
        && !line.trim_end().ends_with(':')
    {
        return Some(Kind::Proxmox);
    }
    // Users choose the names below the keys of crm's YAML, so these names prove nothing.
    let mut in_own_yaml = false;
    let mut in_yaml = false;
    let mut continued = false;
    loop {
        let next = lines.next();
        if !line.starts_with([' ', '\t', '-']) {
            let keys = ["cluster:", "defaults:", "nodes:", "resources:", "volumes:"];
            in_own_yaml = keys.iter().any(|key| line.starts_with(key));
            in_yaml |= in_own_yaml;
        }
        // An inventory may have a group that is called `cluster` or `nodes`.
        in_own_yaml &= !matches!(line.trim(), "hosts:" | "vars:");
        in_yaml |= line.starts_with("- ");
        if !in_own_yaml && is_role_variable(line) {
            return Some(Kind::Ansible);
        }
        if !in_yaml
            && !continued
            && let Some(kind) = of_line(line.trim(), next.unwrap_or_default().trim())
        {
            return Some(kind);
        }
        // A continued line of crm text may start with any name.
        continued = line.trim_end().ends_with('\\');
        line = next?;
    }
}

fn is_role_variable(line: &str) -> bool {
    line.trim_start_matches([' ', '-', '"', '\'', '{']).split_once(':').is_some_and(|(key, _)| {
        key == "ha_cluster" || key.starts_with("ha_cluster_") && !key.contains([' ', '='])
    })
}

fn of_line(line: &str, next: &str) -> Option<Kind> {
    let line = line.split('#').next()?;
    let first = line.split([' ', '\t', '{']).next()?;
    let is_resource = first == "Resource:" && line.contains("class=")
        || first == "Bundle:" && next.contains("image=");
    if is_resource || pcs::is_heading(line) {
        return Some(Kind::Pcs);
    }
    if first == "include" && line.trim_end().ends_with(';') {
        return (line.contains("drbd") || line.contains(".res")).then_some(Kind::Drbd);
    }
    if first == "include" && line.contains("keepalived") {
        return Some(Kind::Keepalived);
    }
    if !(line.contains('{') && !line.contains("${") || next.starts_with('{')) {
        return haproxy::SECTIONS.iter().take(5).any(|s| *s == first).then_some(Kind::Haproxy);
    }
    match first {
        "totem" | "nodelist" | "quorum" | "service" | "uidgid" | "logging" => Some(Kind::Corosync),
        "resource" | "global" | "common" => Some(Kind::Drbd),
        "global_defs" | "virtual_server" | "static_ipaddress" => Some(Kind::Keepalived),
        _ => first.starts_with("vrrp_").then_some(Kind::Keepalived),
    }
}
