//! The hardware of a virtual machine that `crm create vm` makes.

use crate::args::VmArgs;
use crate::fail::Fail;
use crm_core::cib::show_size;

const MIB: u64 = 1 << 20;
/// The part of a volume that is left for files, after the tables of ext4.
const USABLE_PERCENT: u64 = 95;
/// Further room for the journal of a small file system, and for the description.
const SPARE_MIB: u64 = 64;

/// Returns the size of the disk that fits into a volume. Refuses if the image is larger.
pub(super) fn disk_bytes(volume: u64, image: u64) -> Result<u64, Fail> {
    let disk = (volume / MIB * USABLE_PERCENT / 100).saturating_sub(SPARE_MIB) * MIB;
    if disk >= image {
        return Ok(disk);
    }
    let needed = ((image.div_ceil(MIB) + SPARE_MIB) * 100).div_ceil(USABLE_PERCENT);
    Err(Fail::with_remedy(
        format!("the image has {}, and the volume holds {}", show_size(image), show_size(disk)),
        format!("give a size of at least {needed}M"),
    ))
}

/// Returns the description for libvirt. It has a fixed uuid and MAC address, because libvirt would
/// choose new ones on each node.
pub(super) fn domain(name: &str, disk: &str, args: &VmArgs, unique: u64) -> String {
    let VmArgs { memory, cpus, .. } = args;
    let (kind, cpu) = if args.emulate { ("qemu", "maximum") } else { ("kvm", "host-model") };
    let uuid = format!("{:08x}-0000-4000-8000-{:012x}", unique >> 32, unique & 0xffff_ffff);
    let [a, b, c, ..] = unique.to_le_bytes();
    let card = args.bridge.as_ref().map_or_else(String::new, |bridge| {
        format!(
            "
    <interface type='bridge'>
      <mac address='52:54:00:{a:02x}:{b:02x}:{c:02x}'/>
      <source bridge='{bridge}'/>
      <model type='virtio'/>
    </interface>"
        )
    });
    format!(
        "<domain type='{kind}'>
  <name>{name}</name>
  <uuid>{uuid}</uuid>
  <memory unit='bytes'>{memory}</memory>
  <vcpu>{cpus}</vcpu>
  <cpu mode='{cpu}'/>
  <os><type arch='x86_64'>hvm</type></os>
  <features><acpi/><apic/></features>
  <devices>
    <disk type='file' device='disk'>
      <driver name='qemu' type='raw' cache='none'/>
      <source file='{disk}'/>
      <target dev='vda' bus='virtio'/>
    </disk>{card}
    <serial type='pty'/>
    <graphics type='vnc'><listen type='socket'/></graphics>
  </devices>
</domain>
"
    )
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
