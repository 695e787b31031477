#!/bin/bash
# Starts libvirt without the parts that a container does not allow, and makes /lab/guest.img.
set -eu
printf '%s\n' 'security_driver = "none"' 'cgroup_controllers = []' 'namespaces = []' \
    'remember_owner = 0' >>/etc/libvirt/qemu.conf
# libvirt refuses a migration between machines that seem to have the same hardware.
echo "host_uuid = \"$(cat /proc/sys/kernel/random/uuid)\"" >>/etc/libvirt/libvirtd.conf
systemctl -q enable --now libvirtd
[ ! -e /lab/guest.img ] || exit 0
as --32 -o /tmp/guest.o /lab/guest.s
ld -m elf_i386 -Ttext 0x7c00 --oformat binary -o /lab/guest.img /tmp/guest.o
truncate -s 1M /lab/guest.img
