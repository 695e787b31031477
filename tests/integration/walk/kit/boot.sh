#!/bin/bash
# boot.sh DIR NAME TAG: the first process of a machine, in new namespaces. It builds the machine's
# root, prints its own process id on the host, and lives until its standard input is closed.
set -euo pipefail
dir=$1 name=$2 tag=$3
home=$dir/$name
root=$home/top/$tag
read -r outside _ </proc/self/stat
echo "$name" >/proc/sys/kernel/hostname

# The root is a directory of the namespace, and not its top. So the host sees the tag in the path
# of each file that the machine has put under a loop device, and knows whose device that is.
mount -t tmpfs top "$home/top"
mkdir "$root" "$home/top/old"
for link in bin sbin lib lib64 usr etc proc; do ln -s "$tag/$link" "$home/top/$link"; done
mount -t overlay "$name" -o "lowerdir=$dir/base:/,upperdir=$home/upper,workdir=$home/work" "$root"

cd "$root"
mount -t proc proc proc
mount -t sysfs sysfs sys
for place in run tmp dev; do mount -t tmpfs tmpfs "$place"; done
mkdir -p lab disks data var/lib/crm dev/shm run/lock run/resource-agents
mount --bind "$dir/lab" lab
mount --bind "$home/disks" disks
cp -a "$dir/dev/." dev
ln -s /proc/self/fd dev/fd
# Each boot has an id of its own, as on a real machine.
cat proc/sys/kernel/random/uuid >run/boot_id
mount --bind run/boot_id proc/sys/kernel/random/boot_id

cd "$home/top"
pivot_root . old
umount --lazy /old
# The shell stays, because it collects the orphans.
exec chroot "/$tag" bash -c "echo $outside; cat >/dev/null; exit"
