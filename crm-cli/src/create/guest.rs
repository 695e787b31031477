//! The virtual machine that `crm create vm` makes.

use super::recipe::{
    ClusterView, NewVolume, Recipe, SERVICE_META, free_name, new_volume, on_volume, strings,
};
use crate::args::VmArgs;
use crate::fail::Fail;
use crm_core::cib::{Volume, show_size};
use crm_core::domain::Domain;
use crm_core::operation::Files;
use crm_core::store::{LEVEL_OF_SHARING, State};

const MIB: u64 = 1 << 20;
/// The part of a volume that is left for files, after the tables of ext4.
const USABLE_PERCENT: u64 = 95;
/// Further room for the journal of a small file system, and for the description.
const SPARE_MIB: u64 = 64;

/// Returns the size of the disk that fits into a volume. Refuses if the image is larger.
fn disk_bytes(volume: u64, image: u64) -> Result<u64, Fail> {
    let disk = (volume / MIB * USABLE_PERCENT / 100).saturating_sub(SPARE_MIB) * MIB;
    if disk >= image {
        return Ok(disk);
    }
    let needed = ((image.div_ceil(MIB) + SPARE_MIB) * 100).div_ceil(USABLE_PERCENT);
    Err(too_small(image, disk, needed))
}

fn too_small(image: u64, disk: u64, needed_mib: u64) -> Fail {
    Fail::with_remedy(
        format!("the image has {}, and the volume holds {}", show_size(image), show_size(disk)),
        format!("give a size of at least {needed_mib}M"),
    )
}

/// Says why a new guest cannot migrate live in this cluster.
pub(super) fn obstacle(state: &State) -> Option<&'static str> {
    let cib = &state.cib;
    let goes_on_alone = cib.properties.get("no-quorum-policy") == Some("ignore");
    if state.feature_level() < LEVEL_OF_SHARING {
        Some("not all members have this version of crm")
    } else if state.members.len() == 2 && !cib.fencing_enabled() && goes_on_alone {
        // The survivor has no log, and so could not get the lease.
        Some("two nodes need fencing or a witness for that")
    } else {
        None
    }
}

/// Returns the recipe of a virtual machine. `image_bytes` is the size of the disk in the image.
pub(super) fn recipe(
    view: ClusterView<'_>,
    args: &VmArgs,
    image_bytes: u64,
    live: bool,
) -> Result<Recipe, Fail> {
    let name = free_name(view.cib, args.common.name.as_deref(), "vm")?;
    let command = format!("crm create vm {} --image {}", args.storage.size, args.image);
    let mut volume = new_volume(view, &args.storage, &name, None, &command)?;
    // The daemon copies the image, and has another current directory.
    let image = std::path::absolute(&args.image)
        .map_err(|e| Fail::refused(format!("{}: {e}", args.image)))?;
    let machine = Machine { view, args, name: &name, image: &image.to_string_lossy(), image_bytes };
    let make = if live { Machine::on_device } else { Machine::in_file };
    let (statements, hardware) = make(machine, &mut volume)?;
    let usage = format!("on the node that runs it: virsh console {name}\n{hardware}");
    Ok(Recipe { name, command, volume: Some(volume), statements, usage })
}

/// A machine to create. Both of its forms fill in the files of the volume, and return the
/// statements, and a line on where its hardware is.
#[derive(Clone, Copy)]
struct Machine<'a> {
    view: ClusterView<'a>,
    args: &'a VmArgs,
    name: &'a str,
    image: &'a str,
    image_bytes: u64,
}

impl Machine<'_> {
    /// The volume is its disk, and its hardware is in the configuration. It migrates live.
    fn on_device(self, volume: &mut NewVolume) -> Result<(String, String), Fail> {
        let Self { view, args, name, image, image_bytes } = self;
        if view.size < image_bytes {
            return Err(too_small(image_bytes, view.size, image_bytes.div_ceil(MIB)));
        }
        let copy = ["qemu-img", "convert", "-n", "-tnone", "-Oraw", "--", image, &volume.device()];
        volume.files = Some(Files { directory: String::new(), fill: vec![strings(&copy)] });
        let (disk, memory, cpus) = (&volume.name, show_size(args.memory), args.cpus);
        let bridge = args.bridge.as_ref().map_or_else(String::new, |own| format!("bridge={own}"));
        let (emulate, serial) = (if args.emulate { "emulate=true" } else { "" }, view.unique);
        let statements = format!(
            "primitive {name} ocf:crm:guest \
               params disks={disk} memory={memory} cpus={cpus} {bridge} {emulate} serial={serial:016x} \
               meta allow-migrate=true {SERVICE_META} \
               op start timeout=120s op stop timeout=120s op monitor interval=10s timeout=60s \
               op migrate_to timeout=10min op migrate_from timeout=120s\n"
        );
        Ok((statements, format!("its hardware is in the configuration: crm configure edit {name}")))
    }

    /// A file system on the volume has the disk and the description for libvirt. So no file has to
    /// be copied to the other nodes. It moves by a restart.
    fn in_file(self, volume: &mut NewVolume) -> Result<(String, String), Fail> {
        let Self { view, args, name, image, image_bytes } = self;
        let size = disk_bytes(view.size, image_bytes)?.to_string();
        let directory = format!("/var/lib/libvirt/images/{name}");
        let (disk, config) = (format!("{directory}/disk.img"), format!("{directory}/domain.xml"));
        let domain = Domain {
            name,
            unique: view.unique,
            memory_bytes: args.memory,
            cpus: args.cpus,
            emulate: args.emulate,
            bridge: args.bridge.as_deref(),
            disks: std::slice::from_ref(&disk),
        };
        let fill = vec![
            strings(&["install", "-m", "600", "/dev/null", &disk]),
            strings(&["fallocate", "-l", &size, &disk]),
            strings(&[
                "qemu-img",
                "convert",
                "-n",
                "--target-is-zero",
                "-Oraw",
                "--",
                image,
                &disk,
            ]),
            strings(&["sh", "-c", r#"printf %s "$1" >"$0""#, &config, &domain.xml()]),
        ];
        volume.files = Some(Files { directory, fill });
        // Without `autoset_*`, the agent would change the configuration at its first monitor.
        let primitives = format!(
            "primitive {name}-guest ocf:heartbeat:VirtualDomain \
               params config=\"{config}\" hypervisor=\"qemu:///system\" autoset_utilization_cpu=false \
               autoset_utilization_host_memory=false autoset_utilization_hv_memory=false \
               op start timeout=120s op stop timeout=120s op monitor interval=10s timeout=60s\n"
        );
        let statements = on_volume(name, volume, &primitives, &["guest"], None);
        Ok((statements, format!("its hardware is in {config}")))
    }
}

/// Gives a volume what the disk of a guest needs. Images are made for sectors of 512 bytes.
pub(super) fn fit_disk(volume: &mut Volume) {
    volume.small_sectors = true;
    volume.options.0.insert("auto-promote".to_owned(), "true".to_owned());
}

#[cfg(test)]
mod tests {
    use super::{MIB, disk_bytes};

    #[test]
    fn the_size_that_a_refusal_names_is_the_smallest_that_fits() {
        for image in [512, 100 * MIB + 1, 2 << 30, 5 << 40] {
            let words = disk_bytes(image, image).unwrap_err().words();
            let needed: u64 =
                words.rsplit(' ').next().unwrap().trim_end_matches('M').parse().unwrap();
            assert!(disk_bytes(needed * MIB, image).unwrap() >= image);
            assert!(disk_bytes((needed - 1) * MIB, image).is_err());
        }
    }
}
