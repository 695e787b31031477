//! Writes a `volume` statement for each volume of DRBD.

use std::collections::BTreeSet;

use super::layout::{self, Layout, Origin};
use super::{Host, options};
use crate::Size;
use crate::input::{Item, Mapped};
use crate::output::Output;
use crate::output::text::{self, line, pair};

/// LINSTOR writes this in place of the disks of the other nodes.
const UNKNOWN_DISK: &str = "/dev/drbd/this/is/not/used";

struct Writer<'a> {
    size: &'a Size<'a>,
    out: &'a mut Output,
    resources: BTreeSet<String>,
    ports: BTreeSet<u16>,
    devices: BTreeSet<String>,
}

pub(crate) fn convert(items: &[&Item], size: &Size<'_>, out: &mut Output) {
    let common: Vec<_> = items.iter().copied().filter(|item| item.key == "common").collect();
    let (resources, ports, devices) = Default::default();
    let mut writer = Writer { size, out, resources, ports, devices };
    for item in items {
        options::explain(item);
        if item.key == "resource" {
            item.settle(writer.resource(item, &common));
        }
    }
    options::rate(&common, out);
}

impl Writer<'_> {
    fn resource(&mut self, item: &Item, common: &[&Item]) -> Mapped {
        if item.find("stacked-on-top-of").is_some() {
            return Err("volumes are not stacked; add a replica to the lower volume".into());
        }
        let layouts = layout::of(item, common)?;
        for Layout { volume, .. } in &layouts {
            if !volume
                .hosts
                .iter()
                .any(|host| host.disk.starts_with('/') && host.disk != UNKNOWN_DISK)
            {
                return Err(format!("no host has a disk for volume {}", volume.number));
            }
        }
        if !self.resources.insert(item.value.clone()) {
            return Err("a resource of this name is already defined".into());
        }
        let devices = layouts.iter().filter_map(Layout::device);
        if let Some(device) = devices.clone().find(|device| self.devices.contains(*device)) {
            return Err(format!("another resource has {device}; each volume needs its own device"));
        }
        self.devices.extend(devices.map(str::to_owned));
        for layout in &layouts {
            let name = match layouts.len() {
                1 => self.out.fresh(&item.value),
                _ => self.out.fresh(&format!("{}-{}", item.value, layout.volume.number)),
            };
            self.volume(&name, layout);
        }
        Ok(())
    }

    fn volume(&mut self, name: &str, layout: &Layout<'_>) {
        let hosts = || layout.volume.hosts.iter().zip(&layout.origins);
        let (Some((first, _)), Some(device)) = (hosts().next(), layout.device()) else { return };
        let port = first.port.filter(|port| self.ports.insert(*port));
        let mut replicas: Vec<(String, &str)> = Vec::new();
        for (host, origin) in hosts() {
            let node = self.node(host, origin);
            if !origin.disk.take().starts_with('/') {
                origin.disk.skip("a node without a disk gets no replica");
            } else if host.disk == UNKNOWN_DISK {
                origin.disk.skip("LINSTOR hides the disk of this node; add its `replica=` by hand");
            } else if replicas.iter().any(|(known, _)| *known == node) {
                origin.section.skip("this node already has a replica");
            } else {
                replicas.push((node, &host.disk));
            }
            origin.device.take();
            if host.device != first.device {
                origin.device.skip("a volume has the same device on all nodes");
            }
            if let Some(address) = origin.address.filter(|_| host.port == port) {
                address.take();
            }
            options::rate(&origin.scopes, self.out);
        }
        let replicas: Vec<_> = replicas.iter().map(|(node, disk)| (node.as_str(), *disk)).collect();
        let size = (self.size)(name, &replicas).map_or_else(|| "auto".into(), options::bytes);
        let head = [
            format!("volume {name} size={size}"),
            pair("device", device),
            port.map(|port| format!("port={port}")).unwrap_or_default(),
        ];
        let parts = replicas.iter().map(|(node, disk)| pair("replica", &format!("{node}:{disk}")));
        if layout.volume.dual_primary {
            self.out.comment("DRBD allowed two primaries here. A volume has one at a time.");
        }
        self.out.comment("The data of the FIRST replica is copied to the others. Check the order.");
        self.out.write(&line(&head), &parts.collect::<Vec<_>>());
    }

    /// Declares the node of a host. Only Corosync's node list has the name of a floating host.
    fn node(&mut self, host: &Host, origin: &Origin<'_>) -> String {
        origin.section.take();
        let mut name = host.node.clone();
        if origin.section.key == "floating" {
            name = self.out.node_with_alias(&name).unwrap_or_else(|| {
                let placeholder = text::id(&format!("node-{name}"));
                self.out.comment(&format!("Replace {placeholder} with the name of that node."));
                placeholder
            });
        }
        self.out.node(&name);
        name
    }
}
