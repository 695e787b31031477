//! Spells the parts of Pacemaker's objects that both pcs and Ansible describe.

use super::text::{Pairs, capitalised, line, remove, section, word};
use crate::input::Mapped;

const OPERATION_FIELDS: &str = "interval timeout role on-fail enabled start-delay interval-origin \
    record-pending requires description";

pub(crate) const RECIPIENT_DETAIL: &str = "a recipient has no id or description in crm text";

pub(crate) fn operation(name: &str, mut pairs: Pairs) -> String {
    remove(&mut pairs, "id");
    if !pairs.iter().any(|(key, _)| key == "interval") {
        // These are the defaults of pcs.
        pairs.insert(0, ("interval".into(), if name == "monitor" { "60s" } else { "0s" }.into()));
    }
    for (_, role) in pairs.iter_mut().filter(|(key, _)| key == "role") {
        *role = capitalised(role);
    }
    // The grammar wants the fields of the operation before its parameters.
    pairs.sort_by_key(|(key, _)| !OPERATION_FIELDS.split(' ').any(|field| field == key));
    section(&format!("op {}", word(name)), &pairs)
}

pub(crate) struct Bundle {
    pub(crate) engine: String,
    pub(crate) container: Pairs,
    pub(crate) network: Pairs,
    pub(crate) ports: Vec<Pairs>,
    pub(crate) storage: Vec<Pairs>,
}

impl Bundle {
    pub(crate) fn parts(&self) -> Mapped<Vec<String>> {
        if !matches!(self.engine.as_str(), "docker" | "podman") || self.container.is_empty() {
            return Err("a bundle needs an image for docker or podman".into());
        }
        let mut parts = vec![section(&self.engine, &self.container)];
        if !self.network.is_empty() || !self.ports.is_empty() {
            parts.push(line(&["network", &section("", &self.network)]));
        }
        parts.extend(self.ports.iter().map(|pairs| section("port-mapping", pairs)));
        if !self.storage.is_empty() {
            parts.push("storage".into());
        }
        parts.extend(self.storage.iter().map(|pairs| section("storage-mapping", pairs)));
        Ok(parts)
    }
}
