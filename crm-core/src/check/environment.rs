//! Checks that an agent can be started with its parameters. It gets them in its environment, for
//! which the kernel has limits (execve(2)). Beyond them even a stop fails, and the node is fenced.

use super::{Check, Finding};
use crate::cib::{Bundle, Nv, Options, Resource};
use crate::diagnostic::Severity;
use std::collections::BTreeMap;

/// Bytes of one name and its value. The kernel allows 128 KiB, with a prefix.
const PAIR_MAX: usize = 130_000;
/// Bytes of all pairs of a resource. The kernel allows 2 MiB with the usual size of the stack.
const TOTAL_MAX: usize = 1 << 20;
/// What a pair takes besides its text: the prefix, `=`, its end, and a pointer.
const OVERHEAD: usize = 30;
/// Bytes of the id of a resource.
const ID_MAX: usize = 1000;

const USE_A_FILE: &str = "put long or binary data into a file, and give the agent its path";

fn bytes(nv: &Nv) -> usize {
    nv.name.len() + nv.value.as_ref().map_or(0, String::len)
}

impl Check<'_> {
    /// The messages have no sizes, so that a stored mistake stays the same one while it shrinks.
    pub(super) fn environments(&mut self) {
        let cib = self.cib;
        let mut sizes: BTreeMap<&str, usize> = BTreeMap::new();
        for (object, keyword, set) in cib.sets() {
            let of_node = keyword == "attributes" && cib.node(object).is_some();
            if of_node || matches!(keyword, "property" | "utilization") {
                continue;
            }
            for nv in set.pairs.iter().chain(&cib.conditional_pairs(set)) {
                self.pair(object, keyword, nv);
                *sizes.entry(object).or_default() += bytes(nv) + OVERHEAD;
            }
        }
        let defaults = [Options::RscDefaults, Options::OpDefaults].map(Options::default_id);
        let defaults = defaults.iter().filter_map(|id| sizes.get(id)).sum();
        for resource in &cib.resources {
            self.totals(resource, defaults, &sizes);
        }
    }

    fn pair(&mut self, object: &str, keyword: &str, nv: &Nv) {
        let wrong = if bytes(nv) > PAIR_MAX {
            format!("is longer than {PAIR_MAX} bytes")
        } else if nv.value.as_ref().is_some_and(|value| value.contains('\0')) {
            "contains the character NUL".to_owned()
        } else if nv.name.contains(['=', '\0']) {
            "has `=` or NUL in its name".to_owned()
        } else {
            return;
        };
        let name: String = nv.name.escape_debug().take(64).collect();
        let message = format!("`{name}` of `{object}` {wrong}: no agent can be started with it");
        let part = format!("{keyword}/{}", nv.name);
        self.add(Severity::Error, Finding::new("CRM0033", object, &part, message).help(USE_A_FILE));
    }

    /// Checks the sum of what each primitive has and inherits.
    fn totals(&mut self, resource: &Resource, inherited: usize, sizes: &BTreeMap<&str, usize>) {
        let size = |id: &str| sizes.get(id).copied().unwrap_or(0);
        let outer = inherited + size(resource.id());
        self.id_length(resource.id());
        let members = match resource {
            Resource::Primitive(p) => return self.total(&p.id, outer),
            Resource::Clone(clone) => return self.totals(&clone.child, outer, sizes),
            Resource::Group(group) => group.members.as_slice(),
            Resource::Bundle(bundle) => {
                self.container(bundle);
                bundle.child.as_slice()
            }
        };
        for member in members {
            self.id_length(&member.id);
            self.total(&member.id, outer + size(&member.id));
        }
    }

    fn total(&mut self, id: &str, bytes: usize) {
        if bytes > TOTAL_MAX {
            let message = format!(
                "the parameters and attributes of `{id}` are more than 1 MiB together: no agent can be started with them"
            );
            self.add(Severity::Error, Finding::new("CRM0033", id, "", message).help(USE_A_FILE));
        }
    }

    fn id_length(&mut self, id: &str) {
        if id.len() > ID_MAX {
            let start: String = id.chars().take(32).collect();
            let message = format!("the id `{start}..` is longer than {ID_MAX} bytes");
            self.add(Severity::Error, Finding::new("CRM0033", id, "", message));
        }
    }

    /// The settings of a bundle's containers become one parameter of the engine's agent.
    fn container(&mut self, bundle: &Bundle) {
        let ports = bundle.network.iter().flat_map(|network| &network.ports);
        let sets = std::iter::once(&bundle.container.attrs)
            .chain(bundle.network.iter().map(|network| &network.attrs))
            .chain(ports.map(|port| &port.attrs))
            .chain(bundle.storage.iter().map(|storage| &storage.attrs));
        let values = sets.flat_map(|set| &set.pairs);
        let text =
            values.flat_map(|nv| [nv.name.as_str(), nv.value.as_deref().unwrap_or_default()]);
        let all = Nv { name: "options".to_owned(), value: Some(text.collect()) };
        self.pair(&bundle.id, "", &all);
    }
}
