//! The rules for pools, and for the options of volumes.

use super::{Check, Finding};
use crate::cib::{Pool, Site, Victim, Volume, VolumeOptions};
use crate::diagnostic::Severity;
use crate::names::plain_name;
use crate::nearest::nearest;
use std::collections::BTreeMap;

impl Check<'_> {
    pub(super) fn pools(&mut self) {
        let (cib, mut owners) = (self.cib, BTreeMap::new());
        for (at, pool) in cib.pools.iter().enumerate() {
            if let Err(why) = plain_name(&pool.name) {
                self.wrong_pool(pool, "", &why, "choose another name");
            }
            if cib.pools[..at].iter().any(|other| other.name == pool.name) {
                self.wrong_pool(pool, "", "it is defined twice", "list all its nodes in one");
            }
            if pool.sites.is_empty() {
                self.wrong_pool(pool, "", "it is on no node", "name a node, or delete the pool");
            }
            for (node, site) in &pool.sites {
                if cib.node(node).is_none() {
                    let near = nearest(node, cib.nodes.iter().map(|n| n.name.as_str()));
                    let object = format!("pool:{}", pool.name);
                    let message =
                        format!("there is no node `{node}` (in the pool `{}`)", pool.name);
                    let finding = Finding::new("CRM0013", &object, node, message);
                    self.add(Severity::Error, finding.near(near));
                }
                if !site.is_valid() {
                    let help = format!("write {}", Site::FORMS);
                    self.wrong_pool(pool, node, &format!("`{site}` is not a source"), &help);
                }
                // The path of a disk has to tell its pool.
                if let Some(other) = owners.insert((node, site.directory()), &pool.name) {
                    let why = format!("the pool `{other}` has {} on {node}", site.directory());
                    let help = "give each pool a volume group, dataset or directory of its own";
                    self.wrong_pool(pool, node, &why, help);
                }
            }
        }
        cib.volumes.iter().for_each(|volume| self.pooled(volume));
    }

    fn wrong_pool(&mut self, pool: &Pool, part: &str, why: &str, help: &str) {
        let (object, message) =
            (format!("pool:{}", pool.name), format!("pool `{}`: {why}", pool.name));
        self.add(Severity::Error, Finding::new("CRM0025", &object, part, message).help(help));
    }

    fn pooled(&mut self, volume: &Volume) {
        if let Some((count, pool)) = volume.unplaced() {
            let why = format!("there is no pool `{pool}` on {count} nodes");
            self.wrong(volume, "replica-count", &why, "see `crm pool list`");
        }
        for replica in volume.replicas.iter().filter(|replica| !replica.node.is_empty()) {
            let node = &replica.node;
            if let Some(name) = replica.disk.strip_prefix('@')
                && self.cib.site(name, node).is_none()
            {
                let why = format!("{node} has no pool `{name}`");
                self.wrong(volume, &format!("replica/{node}"), &why, "see `crm pool list`");
            }
        }
        for (name, value) in &volume.options.0 {
            if !VolumeOptions::NAMES.contains(&name.as_str()) {
                let help = nearest(name, VolumeOptions::NAMES).map_or_else(
                    || format!("the options are: {}", VolumeOptions::NAMES.join(", ")),
                    |near| format!("did you mean `{near}`?"),
                );
                self.wrong(volume, name, &format!("there is no option `{name}`"), &help);
            } else if let Err(takes) = VolumeOptions::check(name, value) {
                let why = format!("`{value}` is not a valid value for `{name}`");
                self.wrong(volume, name, &why, &format!("it takes {takes}"));
            }
        }
        let unknown = |node: &&str| !["all", ""].contains(node) && self.cib.node(node).is_none();
        if let Some(node) = volume.options.clients().find(unknown) {
            let why = format!("there is no node `{node}`");
            self.wrong(volume, "clients", &why, "name members of the cluster, or write `all`");
        }
        if let (Victim::Node(node), _) = volume.options.after_split_brain()
            && self.cib.node(node).is_none()
        {
            let why = format!("there is no node `{node}`");
            self.wrong(volume, "after-sb-0pri", &why, "name a node with a replica");
        }
    }
}
