#!/bin/bash
# The first process in the machine of guest.sh. It runs /opt/command, writes the status to the
# second serial port, and switches the machine off.
set -eu
export PATH=/usr/sbin:/usr/bin:/sbin:/bin CRM_POOL_GUEST=1
mount -t proc proc /proc
mount -t sysfs sysfs /sys
mount -t tmpfs tmpfs /run
ln -s /proc/self/fd /dev/fd
modprobe -a dm-mod dm-thin-pool loop
/lib/systemd/systemd-udevd --daemon
udevadm trigger --subsystem-match=block --action=add
udevadm settle
mkdir /out
status=0
bash /opt/command || status=$?
tar -C /out -c . | dd of=/dev/vdg bs=1M conv=fsync status=none
echo "$status" >/dev/ttyS1
echo o >/proc/sysrq-trigger
# The kernel panics if its first process ends before the power is off.
exec sleep infinity
