//! The rules for volumes. Every client and the daemon check them here.

use super::{Check, Finding};
use crate::cib::{REPLICAS_MAX, Volume, volume_of};
use crate::diagnostic::Severity;
use crate::nearest::nearest;
use std::collections::{BTreeMap, BTreeSet};

/// The size of a volume is a multiple of this.
const BLOCK: u64 = 4096;

/// What only one volume may have.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Claim<'a> {
    Name(&'a str),
    Device(&'a str),
    Disk { node: &'a str, path: &'a str },
}

impl Check<'_> {
    pub(super) fn volumes(&mut self) {
        let cib = self.cib;
        let mut owners = BTreeMap::new();
        for volume in &cib.volumes {
            self.shape(volume);
            self.nodes_of(volume);
            self.far_nodes(volume);
            let named = volume.replicas.iter().filter(|r| !r.disk.starts_with('@'));
            let disks = named.map(|r| Claim::Disk { node: &r.node, path: &r.disk });
            let own = [Claim::Name(&volume.name), Claim::Device(&volume.device)];
            for claim in own.into_iter().chain(disks).collect::<BTreeSet<_>>() {
                match owners.get(&claim).copied() {
                    Some(other) => self.taken(volume, &claim, other),
                    None => drop(owners.insert(claim, volume.name.as_str())),
                }
            }
        }
        for volume in &cib.volumes {
            let as_disk = |node| owners.get(&Claim::Disk { node, path: &volume.device });
            if let Some(other) = volume.replicas.iter().find_map(|r| as_disk(&r.node)) {
                let why = format!("its device {} is a disk of `{other}`", volume.device);
                self.wrong(volume, "device", &why, "choose another device, or leave it out");
            }
        }
        self.managers();
        self.writers();
    }

    pub(super) fn wrong(&mut self, volume: &Volume, part: &str, why: &str, help: &str) {
        let (object, message) =
            (format!("volume:{}", volume.name), format!("volume `{}`: {why}", volume.name));
        self.add(Severity::Error, Finding::new("CRM0025", &object, part, message).help(help));
    }

    fn taken(&mut self, volume: &Volume, claim: &Claim<'_>, other: &str) {
        let (part, what) = match claim {
            Claim::Name(_) => (String::new(), "this name".to_owned()),
            Claim::Device(device) => ("device".to_owned(), format!("the device {device}")),
            Claim::Disk { node, path } => (format!("replica/{node}"), format!("{path} on {node}")),
        };
        self.wrong(volume, &part, &format!("volume `{other}` uses {what}"), "choose another one");
    }

    fn shape(&mut self, volume: &Volume) {
        // The name becomes a part of paths.
        let odd = |c: char| c == '/' || c.is_control();
        if matches!(volume.name.as_str(), "" | "." | "..") || volume.name.contains(odd) {
            self.wrong(volume, "", "this is not a name", "use letters, digits, `_`, `-` and `.`");
        }
        if !volume.size_bytes.is_multiple_of(BLOCK) {
            let why = format!("{} bytes are no multiple of {BLOCK}", volume.size_bytes);
            self.wrong(volume, "size", &why, "write a size such as 256MiB or 1GiB");
        }
    }

    fn nodes_of(&mut self, volume: &Volume) {
        let count = volume.replicas.len();
        if !(1..=REPLICAS_MAX).contains(&count) {
            let help = format!("give it 1 to {REPLICAS_MAX}");
            self.wrong(volume, "", &format!("it has {count} replicas"), &help);
        }
        let mut nodes = BTreeSet::new();
        for node in volume.replicas.iter().map(|replica| &replica.node) {
            let (object, part) = (format!("volume:{}", volume.name), format!("replica/{node}"));
            if self.cib.node(node).is_none() {
                let near = nearest(node, self.cib.nodes.iter().map(|n| n.name.as_str()));
                let message =
                    format!("there is no node `{node}` (in the volume `{}`)", volume.name);
                self.add(
                    Severity::Error,
                    Finding::new("CRM0013", &object, &part, message).near(near),
                );
            }
            if !nodes.insert(node) {
                let why = format!("node `{node}` has two replicas");
                self.wrong(volume, &part, &why, "give each node one replica at most");
            }
        }
    }

    fn far_nodes(&mut self, volume: &Volume) {
        let nodes = Vec::from_iter(volume.replicas.iter().map(|replica| replica.node.as_str()));
        for node in volume.far.iter().filter(|node| !nodes.contains(&node.as_str())) {
            let help = format!("`far` takes nodes of its replicas: {}", nodes.join(", "));
            self.wrong(volume, "far", &format!("it has no replica on `{node}`"), &help);
        }
        if !nodes.is_empty() && volume.near().next().is_none() {
            self.wrong(volume, "far", "all its replicas are far", "only a near one can be used");
        }
    }

    /// Warns about resources whose volume is missing.
    fn managers(&mut self) {
        let volumes: BTreeSet<&str> = self.cib.volumes.iter().map(|v| v.name.as_str()).collect();
        let automatic = self.cib.volumes.iter().filter(|volume| volume.options.auto_promote());
        let automatic = BTreeMap::from_iter(automatic.map(|v| (v.name.as_str(), v)));
        for p in self.cib.primitives().into_iter().filter(|_| !volumes.is_empty()) {
            let volume = volume_of(&p.agent.to_string(), |name| p.params.get(name));
            if let Some(own) = volume.and_then(|name| automatic.get(name)) {
                let why = format!("it has `auto-promote`, and the resource `{}` manages it", p.id);
                self.wrong(own, "auto-promote", &why, "for a resource, set only `clients`");
            }
            let Some(volume) = volume.filter(|volume| !volumes.contains(volume)) else { continue };
            let near = nearest(volume, volumes.iter().copied());
            let message = format!("there is no volume `{volume}` yet (for `{}`)", p.id);
            let name = if p.params.get("volume").is_some() { "volume" } else { "drbd_resource" };
            let part = format!("params/{name}");
            let mut finding = Finding::new("CRM0032", &p.id, &part, message).near(near);
            if near.is_none() {
                finding = finding.help(format!("make it with `crm volume create {volume} ...`"));
            }
            self.add(Severity::Warning, finding);
        }
    }
}
